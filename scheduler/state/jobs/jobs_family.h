/* The jobs that functions have spawned, by their parents. All of it derives from the lineage in the
 * jobs' frames. A parent may be a call, or a job that is gone.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_JOBS_JOBS_FAMILY_H
#define SCHEDULER_STATE_JOBS_JOBS_FAMILY_H

#include "scheduler/state/jobs/jobs.h"
#include "scheduler/state/values/release_tag.h"

struct job_child {
    struct job *job;
    struct job_family *family;
    uint32_t depth;
    bool detached;
    uint32_t weight; /* as in lineage, like the next two */
    uint64_t turn;
    struct release_tag tag;
    struct job_child *prev, *next; /* in the family's attached or others */
};

/* The unfinished children of one namespace's functions. */
struct job_family_space {
    struct name name;
    uint64_t families, queued;
    UT_hash_handle hh;
};

struct job_family {
    struct id128 parent;
    struct name function;       /* the parent's */
    struct job_child *attached; /* QUEUED and not detached: a cancel of the parent reaches these */
    struct job_child *others;
    uint32_t count, queued;
    struct job_family_space *space;
    UT_hash_handle hh;
};

struct job_families {
    struct job_family *all;
    struct job_family_space *spaces;
    uint64_t queued;
};

/* NULL: the invocation has no spawned children. */
struct job_family *job_family_find(const struct job_table *t, struct id128 parent);
/* The unfinished children of all functions in that function's namespace. */
uint64_t job_families_queued(const struct job_table *t, const char *function);

/* For jobs.c. A job joins before it is first counted, and leaves after it is last uncounted. */
void job_family_join(struct job_table *t, struct job *j, const struct lineage *l);
void job_family_count(struct job_table *t, const struct job *j, bool in);
void job_family_leave(struct job_table *t, struct job *j);

#endif
