/* Uploads: the parts of a large payload (proto/part_list.h) on their way in. They are replicated
 * state, so they survive a leader change, and their parts count as named payloads of the function's
 * namespace. Backups do not hold them.
 *
 *     command_part ... -> command_spawn or command_finish moves the parts to the invocation
 *
 * The upload of an input belongs to a function and a tenant, under a name that the client chooses.
 * It is deleted when it gets no new part for UPLOAD_IDLE_MS, or with its function. The upload of an
 * output belongs to one attempt. It is deleted when that attempt fails, a later attempt uploads a
 * part, or the invocation ends.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_JOBS_JOBS_UPLOADS_H
#define SCHEDULER_STATE_JOBS_JOBS_UPLOADS_H

#include "proto/part_list.h"
#include "scheduler/state/jobs/jobs.h"

enum {
    UPLOADS_MAX = 1024, /* by share.h, of one namespace */
    UPLOAD_IDLE_MS = 15 * 60 * 1000,
};

struct job_upload;

/* Applies the command. A repeated part is OK, and so is a drop of an unknown upload. CONFLICT: the
 * part has other content, a later attempt is uploading, or the invocation has ended. NOT_FOUND
 * without a spec; INVALID. */
struct status jobs_part(struct job_table *t, uint64_t time_ms, const struct command_part *p,
                        const struct function_spec *spec, struct errmsg *msg);
/* INVALID unless the key is that of an input, with a valid name, or that of an output. */
struct status upload_key_check(const struct upload_key *key, struct errmsg *msg);

/* NULL: there is none, or the key is invalid. */
struct job_upload *jobs_upload_find(const struct job_table *t, const struct upload_key *key);
/* The upload's list, borrowed until the next command; empty for NULL. */
struct bytes job_upload_parts(const struct job_upload *u);
uint32_t jobs_uploads_count(const struct job_table *t);
/* When the next idle upload is due to be deleted; UINT64_MAX: never. */
uint64_t jobs_uploads_next_end(const struct job_table *t);
void jobs_uploads_forget_function(struct job_table *t, const char *function);

/* out->uploads borrows from the table and the arena. NOMEM. */
struct status jobs_uploads_export(const struct job_table *t, struct arena *a, struct state *out);
/* Before the jobs are loaded. CORRUPT. */
struct status jobs_uploads_import(struct job_table *t, const struct state *s, struct errmsg *msg);
/* Continues the state's digest. */
uint64_t jobs_uploads_digest(const struct job_table *t, uint64_t h);

#endif
