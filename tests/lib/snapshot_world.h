/* Processes to freeze and to bring back without a cell: each is process 1 of a pid namespace of its
 * own, with its own /proc, /tmp and /dev/shm, /dev/null as its input, a log, and a SOCK_SEQPACKET
 * channel as descriptor 3. Needs root. What cannot be done ends the program with a line on standard
 * error.
 *
 * Thread: the caller's. Every wait has a deadline. */
#ifndef TESTS_LIB_SNAPSHOT_WORLD_H
#define TESTS_LIB_SNAPSHOT_WORLD_H

#include <stddef.h>
#include <sys/types.h>

enum { WORLD_DEADLINE_MS = 60000, WORLD_TEXT_BYTES = 512 };

struct world {
    pid_t pid;
    int channel_fd;
    int log_fd; /* what it says: a pipe, as a cell has one */
};

/* A frozen process: the two files of skep-checkpoint. */
struct world_image {
    int state_fd;
    int memory_fd;
    int exit_code;               /* of skep-checkpoint */
    char said[WORLD_TEXT_BYTES]; /* on its standard output, without the line's end */
};

/* Starts the program (args ends with NULL). */
void world_start(struct world *w, char *const args[]);
/* Freezes process 1 of a namespace or cell into an image, which is complete when exit_code is 0. It
 * goes on. */
void world_checkpoint(pid_t pid, struct world_image *image);
/* Begins to, and kills skep-checkpoint as soon as it has copied some memory. */
void world_checkpoint_killed(pid_t pid);
/* Starts another one from the image. */
void world_restore(struct world *w, const struct world_image *image);
/* How many ranges of the image's pages a process made from it has written to; 0: it is not there
 * yet. */
size_t world_image_touched(const struct world_image *image, pid_t pid);
/* The same, and later ones have copies of those pages from the start, as the agent does it. */
size_t world_image_learn(const struct world_image *image, pid_t pid);
void world_image_close(struct world_image *image);

/* Sends one packet and returns the answer's size (at most size); -1: it has ended. */
ssize_t world_ask(const struct world *w, const char *question, char *answer, size_t size);
/* The next packet; -1: it has ended. */
ssize_t world_receive(const struct world *w, char *answer, size_t size);
/* What it said since the last time, ended by a zero. */
void world_log(const struct world *w, char *text, size_t size);
/* Kills it and waits; the result is waitpid's. */
int world_stop(struct world *w);

#endif
