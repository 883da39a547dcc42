/* skep-restore: becomes the process that was frozen, and its children. It has no C library, since
 * the memory of the process replaces everything but the program itself, which stays where nobody
 * else is (SNAPSHOT_WINDOW_START). The order:
 *
 *   main.c     finds the state (descriptor 4) and the memory (descriptor 5)
 *   memory.c   drops every map but its own, makes the process's, moves the kernel's pages
 *   files.c    makes the descriptors
 *   tcp.c      makes those that are TCP sockets
 *   program.c  sets /proc/self/exe
 *   threads.c  signals, timers, threads, and the jump into the frozen program
 *   tree.c     children: each is a fork that takes the same way, from memory.c on
 *   common.c   what they share
 *
 * Assembly and registers are behind processor.h.
 *
 * It runs in the cell, as its user, under its filter: a state that lies can harm that cell alone.
 * What cannot be done ends the process with one line on descriptor 2 and one of the exit codes.
 *
 * Thread: each process's first one until threads.c has made the others. */
#ifndef AGENT_SNAPSHOT_RESTORE_RESTORE_H
#define AGENT_SNAPSHOT_RESTORE_RESTORE_H

#include "agent/snapshot/format/layout.h"

enum restore_exit {
    RESTORE_EXIT_STALE = SNAPSHOT_EXIT_STALE,
    RESTORE_EXIT_STATE = 120, /* the state cannot be used */
    RESTORE_EXIT_MEMORY = 121,
    RESTORE_EXIT_FILES = 122,
    RESTORE_EXIT_PROCESS = 123, /* signals, timers, limits of the address space */
    RESTORE_EXIT_THREADS = 124,
};

enum { RESTORE_STATE_FD = 4, RESTORE_MEMORY_FD = 5 };

/* The window's parts beside the state; the program itself is at its start. */
#define RESTORE_TREE_AT (SNAPSHOT_WINDOW_START + (UINT64_C(48) << 20))
#define RESTORE_STACKS_AT (SNAPSHOT_WINDOW_START + (UINT64_C(64) << 20))
#define RESTORE_PARK_AT (SNAPSHOT_WINDOW_START + (UINT64_C(240) << 20))

/* The memory that the processes of a tree share while they are made. */
struct restore_tree {
    uint32_t last;     /* the highest number that was given to a thread or process */
    uint32_t arrivals; /* of processes at restore_meet */
    uint32_t complete; /* processes whose threads are all restored */
    uint32_t failed;   /* a process could not be made */
};

/* The state, mapped and checked for magic and version. */
struct restore {
    const struct snapshot_header *header; /* of this process */
    const struct snapshot_header *first;  /* process 1's */
    const struct snapshot_header *end;    /* behind the last one's part */
    struct restore_tree *tree;            /* NULL: process 1 is alone */
    /* a number above those of all the processes' descriptors */
    int memory_fd;
    int log_fd;    /* the same; only while descriptors are made */
    uint64_t vdso; /* where the vdso is in this process; 0: nowhere */
    uint64_t page_bytes;
    uint64_t user_end; /* of the address space */
};

static inline const void *restore_rows(const struct restore *r, enum snapshot_section_kind section)
{
    return (const char *)r->header + r->header->sections[section].offset;
}

static inline uint32_t restore_count(const struct restore *r, enum snapshot_section_kind section)
{
    return r->header->sections[section].count;
}

static inline const struct snapshot_header *restore_next_part(const struct snapshot_header *h)
{
    return (const void *)((const char *)h + h->part_bytes);
}

/* Whether there is no process but process 1. */
static inline bool restore_is_alone(const struct restore *r)
{
    return r->first->processes == 1;
}

/* Ends the process with "skep-restore: WHAT: error N". */
__attribute__((noreturn)) void restore_fail(enum restore_exit code, const char *what, long result);

/* Returns result, or ends the process when it is an error. */
static inline long restore_must(long result, enum restore_exit code, const char *what)
{
    if (result < 0 && result > -4096) {
        restore_fail(code, what, result);
    }
    return result;
}

void restore_memory(const struct restore *r);
/* Sets where the heap ends, and what /proc/self shows of the arguments, the environment and the
 * program (UINT32_MAX: unchanged). Returns 0 or -errno. */
long restore_fields(const struct restore *r, uint32_t program_fd);
/* Replaces the maps of skep-restore's own file with a copy. */
void restore_leave_file(void);
/* Calls restore_fields with the process's program, before any other file is mapped. */
void restore_program(const struct restore *r);
/* Drops CAP_CHECKPOINT_RESTORE in the calling thread. */
void restore_drop_capability(void);
/* Makes the descriptors and the working folder. Closes 4 and 5 and keeps the memory elsewhere,
 * until restore_common_close. */
void restore_files(struct restore *r);
/* Makes the threads and jumps into the frozen program; never returns. */
__attribute__((noreturn)) void restore_threads(struct restore *r);

/* Does everything from memory to threads, on a new stack, since the old one may be another
 * process's. */
__attribute__((noreturn)) void restore_process(struct restore *r);

/* ---- For processes with children, or shared memory ---- */

/* Makes a child's descriptors out of those that process 1 has made for it. */
void restore_inherited(const struct restore *r);
/* Maps shared memory. */
void restore_shares(const struct restore *r);
/* Seals memfds, once all shared memory is mapped: a seal may forbid that. */
void restore_seals(const struct restore *r);
/* Closes the descriptors that were made for other processes. */
void restore_common_close(struct restore *r);
/* Fills a new file with content of the memory; holes stay holes. */
void restore_fill_file(const struct restore *r, uint64_t fd, uint64_t offset, uint64_t bytes);
/* Adds the descriptors that the process's epoll descriptors watch. */
void restore_watches(const struct restore *r);
/* Enters the process's working folder. */
void restore_place(const struct restore *r);

/* Tells the other processes, which wait for this one, that the restore has failed. */
void restore_give_up(struct restore_tree *t);
/* Makes this process the leader of a process group, if it was one. */
void restore_lead(const struct restore *r);
/* Makes the threads and children of this process when it is their turn. Returns when the whole tree
 * is there. */
void restore_tree(struct restore *r);
/* Says that all threads of this process are restored, and waits until that is so in all others. */
void restore_await_processes(const struct restore *r);
/* Thread `index` of this process: waits until all of its threads are restored. */
long restore_start_thread(const struct restore *r, uint32_t index);
/* Uses up the process numbers from..to-1. */
void restore_skip_numbers(uint32_t from, uint32_t to);
/* Sets this process's action for a signal. */
void restore_action(const struct restore *r, uint32_t signal);

#endif
