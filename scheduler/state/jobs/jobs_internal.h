/* State and functions that the files of the job table share. */
#ifndef SCHEDULER_STATE_JOBS_JOBS_INTERNAL_H
#define SCHEDULER_STATE_JOBS_JOBS_INTERNAL_H

#include "common/arena.h"
#include "scheduler/state/jobs/jobs.h"

/* jobs_tag.c */
/* The tag of a spawn's input under the table's secret, or without one. */
struct job_tag job_tag_make(const struct job_table *t, const struct command_spawn *s);
/* Is it the input that the key came with first? */
bool job_tag_fits(const struct job_table *t, const struct job_tag *first,
                  const struct command_spawn *s);
/* Reads and writes the two fields of a job's content. */
struct job_tag job_tag_of(const struct state_job *s);
void job_tag_put(const struct job_tag *tag, struct state_job *out);

/* jobs.c: the places where a job lies, by its state and times. */
struct job *job_new(struct job_table *t, const struct state_job *s, uint64_t now_ms);
void job_free(struct job_table *t, struct job *j);
/* Puts the job where it waits: by its state, its time, and whether it is busy. */
void job_file(struct job_table *t, struct job *j, uint64_t now_ms, bool first);
void job_unfile(struct job_table *t, struct job *j);
/* Takes the job's state and release from s, changes the time of its end, and updates the counts. */
void job_set(struct job_table *t, struct job *j, const struct state_job *s, uint64_t end_ms);
struct job_key *job_key_find(const struct job_table *t, const char *function, const char *tenant,
                             const char *key);
void job_changed(struct job_table *t, struct job *j, enum job_change change);
/* Returns the job's part of the table's digest. */
uint64_t job_sum(const struct job *j);

struct job *jobs_first_end(struct job_table *t);
struct job_payload *jobs_payload_find(const struct job_table *t, const struct digest *d);
/* Counts a reference of the namespace to an input or an output; a zero digest is none. */
void jobs_payload_ref(struct job_table *t, struct job_namespace *n, const struct digest *d,
                      uint64_t bytes, bool input);
void jobs_payload_unref(struct job_table *t, struct job_namespace *n, const struct digest *d);
/* The same for each entry of a list of parts. */
void jobs_parts_ref(struct job_table *t, struct job_namespace *n, struct bytes list, bool input);
void jobs_parts_unref(struct job_table *t, struct job_namespace *n, struct bytes list);

/* jobs_labels.c. CONFLICT if an open hold has the name that the spawn asks for. */
struct status jobs_name_check(const struct job_table *t, const struct command_spawn *s,
                              struct errmsg *msg);

/* jobs_uploads.c */
struct job_upload;
void job_upload_free(struct job_table *t, struct job_upload *u);
/* Whether an attempt after the one that f finishes has begun to upload its output. */
bool job_uploads_supersede(const struct job_table *t, const struct job *j,
                           const struct command_finish *f);
void job_uploads_expire(struct job_table *t, uint64_t time_ms);
/* Deletes the uploads of the job's attempts up to that number. */
void job_uploads_forget(struct job_table *t, const struct job *j, uint32_t attempt_max);
void job_uploads_clear(struct job_table *t);

/* jobs_usage.c: the sums of the job's namespace. */
/* Adds or subtracts the job and its frame, by its present state. */
void job_usage_count(const struct job *j, bool in);
void job_usage_file_add(struct job_table *t, struct job_namespace *n, const struct digest *d,
                        uint64_t payload_bytes, bool input);
void job_usage_file_remove(struct job_table *t, struct job_namespace *n, const struct digest *d);
void job_usage_tenant_add(const struct job *j);
void job_usage_tenant_remove(const struct job *j);
void jobs_usage_check(const struct job_table *t);

/* jobs_retention.c */
bool job_is_marker(const struct job_table *t, const char *function);
/* Notes a new job as a marker; there must be room for one. */
void job_marker_add(struct job_table *t, struct job *j, const struct digest *payload);
void job_marker_remove(struct job_table *t, const struct job *j);

enum { REASON_TEXT = 320 };

/* jobs_snapshot.c: frames by slot. */
uint32_t slot_take(struct job_table *t);
void slot_release(struct job_table *t, uint32_t slot);
const struct job_frame *slot_frame(const struct job_table *t, uint32_t slot);
/* Encodes the content as the job's frame, in place of the old frame. */
void slot_put(struct job_table *t, struct job *j, const struct state_job *s);
void pages_close(struct job_table *t);

#endif
