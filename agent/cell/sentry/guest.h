/* Reads from a process of the cell, and writes into it: its memory and its descriptors.
 *
 * The process may be hostile and change while the sentry looks at it: everything is copied once and
 * judged only in the copy. Numbers of processes are those that the sentry sees (of the machine).
 *
 * Thread: the sentry's only one. Functions answer 0 or a positive count, or a negative errno that
 * may be handed to the process as it is. */
#ifndef AGENT_CELL_SENTRY_GUEST_H
#define AGENT_CELL_SENTRY_GUEST_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct made;

struct guest {
    int proc_fd;       /* the machine's /proc */
    pid_t tid;         /* the thread that made the call */
    struct made *made; /* what the cell is to know of itself (made.h) */
    /* A signal may have ended the call, and the thread may use the memory for something else. */
    bool may_have_left;
    int listener;
    uint64_t call;
};

/* Copies size bytes; -EFAULT unless all are there. */
int guest_read(const struct guest *g, uint64_t address, void *out, size_t size);
int guest_write(const struct guest *g, uint64_t address, const void *data, size_t size);
/* Copies a text with its terminator; also -ENAMETOOLONG. */
int guest_read_text(const struct guest *g, uint64_t address, char *out, size_t size);

/* Opens /proc/TID/NAME of the machine's /proc: a descriptor. */
int guest_open_own(const struct guest *g, const char *name, int flags);
/* A duplicate of the descriptor fd of the process. */
int guest_take_fd(const struct guest *g, int fd);

struct guest_facts {
    pid_t process;                     /* of the machine: the thread's process */
    pid_t inner_process, inner_thread; /* as the cell numbers them */
};
/* Reads /proc/TID/status. -ESRCH when the thread has ended. */
int guest_facts_read(const struct guest *g, struct guest_facts *out);
/* Parses the text of that file; -EINVAL when a line is missing. */
int guest_facts_parse(const char *text, struct guest_facts *out);

/* Whether the capability is in the thread's effective set. */
bool guest_has_capability(const struct guest *g, int capability);

/* The thread's stack pointer, while it waits in a call. -EACCES of an undumpable process
 * (prctl(2)). */
int guest_stack_read(const struct guest *g, uint64_t *out);
/* Parses the text of /proc/TID/syscall; -EAGAIN: the thread is not in a call yet. */
int guest_stack_parse(const char *text, uint64_t *out);

#endif
