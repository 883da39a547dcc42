/* Makes commands the kernel's victims when a workstation runs out of memory, and finds the command
 * that a kill belongs to. The kernel only counts its kills, so a command's exit code decides.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_MEMORY_KILLS_H
#define AGENT_RUNNERS_EXEC_MEMORY_KILLS_H

#include "common/runner/workstation.h"

#include <sys/types.h>

/* All zeros: the runner has no supervisor to ask. */
struct memory_kills {
    bool supervised;
    bool alone;   /* the runner is the only process */
    int score_fd; /* its own oom_score_adj */
    struct workstation_memory memory;
    uint64_t reported; /* the count at the last kill that a command has reported */
};

/* Takes the descriptors of workstation.h, and hides them from other processes. Sets errno. */
bool memory_kills_open(struct memory_kills *k);
/* Returns the number of kills so far. */
uint64_t memory_kills_count(struct memory_kills *k);
/* Counts a kill by the runner itself, where it has no supervisor to ask. */
void memory_kills_note(struct memory_kills *k, const char *reason);
/* Whether a kill explains the exit code of a command that started at the count `before`. */
bool memory_kills_explain(struct memory_kills *k, uint64_t before, uint32_t code);

/* A runner that is alone takes the score of a command. Otherwise, when its files fill the node, the
 * kernel would first kill instances that are within their requests. */
void memory_kills_set_alone(struct memory_kills *k, bool alone);
/* As fork(2), but the child runs only once it has the score of a command. k may be NULL. */
pid_t memory_kills_fork(const struct memory_kills *k);

#endif
