/* Durable invocations ("jobs"), as replicated state: made by command_spawn, ended by
 * command_finish, command_invocation_cancel or command_expire, forgotten at their expiry.
 *
 *     QUEUED (delayed -> in a lane -> busy) -> DONE | DEAD | CANCELED -> gone
 *     DEAD -> QUEUED by command_redrive; busy -> QUEUED again when an attempt fails with retries
 *     left
 *
 * Each job's whole content is a frame, the encoded StateJob, that is never changed, only replaced;
 * what scheduling reads often is kept beside it. Frames hang in pages that are copied on write
 * while a snapshot is pinned, so that pinning costs one pointer per JOB_PAGE_SLOTS jobs.
 *
 * Which jobs are busy, and the order in lanes, is the leader's business: it is not part of the
 * replicated state and not in the digest. Waiting jobs of a function lie in lanes, one per priority
 * and tenant; the most urgent priority is served first, tenants within it in weighted turns
 * (deficit round robin: Shreedhar and Varghese, SIGCOMM 1995, with every job of cost 1). Children
 * have a lane for each tenant of their roots, and for each side of a release.
 *
 * Thread: the core's, but for jobs_pin_encode. */
#ifndef SCHEDULER_STATE_JOBS_JOBS_H
#define SCHEDULER_STATE_JOBS_JOBS_H

#include "common/hash.h"
#include "common/parts.h"
#include "common/retention.h"
#include "common/status.h"
#include "proto/holds.h"
#include "proto/message.h"
#include "scheduler/state/values/job_bucket.h"

#include <bsd/sys/tree.h>

enum {
    JOBS_MAX = 4000000,
    JOB_PAGE_SLOTS = 512,
    JOB_ATTEMPTS_MAX = 1000, /* also of attempts that were lost with their node */
    JOB_MESSAGE_BYTES_MAX = 4096,
    JOB_POISON_DEFAULT = 3,
    JOB_EXPIRE_MAX = 1000, /* of one command_expire */
    JOB_MARKERS_MAX = 16,
    JOB_FILE_EXTRA_BYTES = 128, /* at least what encryption adds to a payload file */
    JOB_TENANT_NAME_BYTES = NAME_BYTES_MAX + 16,
};
/* Function and tenant of markers (common/retention.h), and a name that nobody can have. A marker is
 * a job that is DONE from its spawn on. No list shows it, and no backup holds it. */
#define JOB_MARKER_NAME ".marker"
/* The tenant in the content of invocations that schedules spawn; see jobs_tenant_name. */
#define JOB_SCHEDULES_TENANT "schedules"
constexpr uint64_t JOBS_BYTES_MAX = UINT64_C(8) << 30; /* of all frames */

struct job_frame {
    struct job_frame *next; /* while it waits to be freed */
    uint32_t size;
    uint8_t bytes[];
};

/* Of a limit that functions share: others leave one start to the named function until then. */
struct job_turn {
    uint64_t until_us;
    char function[NAME_BYTES_MAX + 1];
    uint8_t hold; /* enum hold_kind */
};

struct job_tenant {
    char name[JOB_TENANT_NAME_BYTES];
    uint64_t jobs, queued;
    /* Of the leader. */
    uint32_t running, running_max, weight;
    uint64_t queued_max, rate_nano;
    struct job_bucket bucket;
    struct job_turn turn;
    uint64_t counted; /* only within jobs_startable */
    UT_hash_handle hh;
};

/* The sums of the functions of one namespace. */
struct job_namespace {
    struct name name;
    uint64_t functions, jobs, queued;
    uint64_t bytes, queued_bytes;          /* of frames: all; those of QUEUED jobs */
    uint64_t file_bytes, input_file_bytes; /* of payload files: all; inputs */
    struct job_file_use *files;
    struct job_tenant_use *tenants;
    uint32_t tenants_count;
    uint32_t uploads; /* jobs_uploads.h */
    /* Of the leader. */
    uint32_t running, running_max, waiters;
    uint32_t parents;            /* running attempts of functions that may call others */
    uint32_t parents_depth;      /* the most that those need for their descendants */
    struct job_turn parent_turn; /* No other function starts a root that may have children. */
    uint64_t queued_max;
    struct job_turn turn;
    UT_hash_handle hh;
};

struct job;
struct function_state;
struct waiter;

/* The waiting jobs of one function, priority and tenant, oldest first. */
struct job_lane {
    struct job_lane_key {
        struct job_lane **ring; /* of the function and priority */
        struct job_tenant *tenant;
        uint64_t turn, release, canary; /* as in job_child */
    } key;
    uint32_t weight; /* of the roots' tenant; the larger of the two counts */
    struct job *jobs;
    uint32_t count;
    uint32_t served; /* in its turn */
    struct job_lane *prev, *next;
    UT_hash_handle hh;
};

/* A function's jobs by state, so that a change of all of them does not search the table. Each list
 * is in the order of arrival in that state, which is not replicated. */
enum job_list {
    JOB_LIST_QUEUED,
    JOB_LIST_DEAD,
    JOB_LIST_KEPT,      /* DONE and OUTPUT_KEPT */
    JOB_LIST_EVICTABLE, /* DONE and OUTPUT_EVICTABLE */
    JOB_LIST_RELEASED,  /* DONE and OUTPUT_DELETED */
    JOB_LIST_CANCELED,
    JOB_LISTS
};

/* The holds of a function are filed apart, in one further entry for each kind. Such an entry has
 * the function's name, and is not in the table: see jobs_function_next. */
struct job_function {
    char name[NAME_BYTES_MAX + 1];
    enum hold_kind hold;
    struct job_function *base;              /* of an entry for holds: the function's own */
    struct job_function *holds[HOLD_KINDS]; /* NULL: there is no such entry */
    uint64_t jobs, queued, waiting, dead;   /* all; QUEUED; in lanes; DEAD */
    uint64_t queued_once, dead_once;        /* those with job.once */
    uint64_t tagged[2]; /* QUEUED children on the old side of any release, and on the canary's */
    uint32_t uploads;
    struct job_namespace *space;
    struct job_lane *lanes[SPAWN_PRIORITY_MAX + 1];
    struct job *lists[JOB_LISTS];
    /* Of the leader. */
    uint32_t running;
    struct function_state *state; /* which points here; NULL: there is none */
    struct waiter *awaited;       /* the waits of running parents for its jobs */
    struct job_bucket bucket;
    UT_hash_handle hh;
};

/* Tells whether a key comes with the same input again. keyed: it needed the table's secret; else it
 * was made before the cluster had one. */
enum { JOB_TAG_BYTES = 16, JOB_SECRET_BYTES = 32 };
struct job_tag {
    uint8_t v[JOB_TAG_BYTES];
    bool keyed;
};

struct job_key {
    struct job *job;
    struct job_tag tag;
    UT_hash_handle hh;
    char text[]; /* function NUL tenant NUL key NUL */
};

struct job_payload {
    struct digest digest;
    uint64_t refs;
    uint32_t upload_refs; /* of those */
    bool marker;          /* a marker's */
    UT_hash_handle hh;
};

struct attempt;

struct job {
    struct id128 id;
    uint64_t index; /* of its command_spawn: the order */
    uint64_t created_ms, not_before_ms;
    uint64_t end_ms; /* QUEUED: the deadline; otherwise when it is forgotten */
    uint32_t slot, frame_bytes, attempts, crashes, failures;
    uint8_t state;   /* enum invocation_state */
    uint8_t release; /* enum output_release */
    uint8_t priority;
    bool delayed; /* in the tree of those that wait for their time */
    bool busy;    /* an attempt runs, or its end is being committed */
    bool marker;
    bool once;        /* Its spawner waits for it, and then deletes it. */
    bool has_options; /* it is a hold that needs a dedicated instance */
    bool uploads;     /* an attempt may have an upload */
    struct job_function *function;
    struct job_tenant *tenant;
    struct job_key *key;
    struct job_child *child; /* jobs_family.h; NULL: no function has spawned it */
    struct job_lane *lane;   /* while it waits there */
    struct job *prev, *next;
    struct job *list_prev, *list_next; /* in function->lists */
    RB_ENTRY(job) by_end, by_wake;
    /* Of the leader. */
    uint32_t attempt;      /* the last one sent */
    bool avoids_canary;    /* an attempt has failed on one */
    bool parked;           /* it is busy only because an earlier attempt may still run */
    bool is_parent;        /* its attempt counts in job_namespace.parents */
    bool has_held;         /* a hold whose owner may know its instance */
    uint8_t failed_starts; /* of instances that were dedicated to this hold */
    uint8_t gpu_excuses;   /* attempts that ended with their GPU, and used no retry */
    bool has_strays;       /* an agent has reported an attempt that was not taken over */
    bool is_covered;       /* only within hold_starts.c */
    struct attempt *running;
    struct waiter *waiters;
    UT_hash_handle hh;
};

RB_HEAD(job_ends, job);
RB_HEAD(job_wakes, job);

struct job_page;
struct job_pin;

enum job_change { JOB_QUEUED, JOB_ENDED, JOB_GONE };

struct job_schedule {
    char key[2 * NAME_BYTES_MAX + 2]; /* function/schedule */
    uint64_t fired_ms;
    UT_hash_handle hh;
};

/* All zeros is a valid empty table. */
struct job_table {
    struct job *jobs;
    struct job_ends ends;
    struct job_wakes wakes;
    struct job_function *functions;
    struct job_tenant *tenants;
    struct job_namespace *namespaces;
    struct job_key *keys;
    struct job_lane *lanes;
    struct job_payload *payloads;
    struct job_schedule *schedules;
    struct job_families *families; /* jobs_family.h; NULL while no job has a parent */
    struct job_uploads *uploads;   /* jobs_uploads.h; NULL while there is none */
    struct job_page **pages;
    uint32_t pages_count, slots_count;
    uint32_t *slots_free;
    uint32_t slots_free_count, slots_free_capacity;
    uint64_t bytes, late, sum;
    uint64_t file_bytes;                  /* the sum over the namespaces */
    uint32_t cluster_version;             /* the catalog's; frames hold nothing later */
    uint64_t retention_ms;                /* the catalog's setting; 0: it has none */
    uint64_t retention_began_ms;          /* of a state that was migrated from version 1; or 0 */
    struct job *markers[JOB_MARKERS_MAX]; /* in no order */
    uint32_t markers_count;
    uint8_t secret[JOB_SECRET_BYTES];
    bool has_secret;
    bool pinned;
    struct job_frame *garbage; /* not freed while a pin may read it */
    /* Reports changes, from inside the calls below; JOB_GONE before the job is freed. May be
     * NULL. */
    void (*changed)(void *data, struct job *j, enum job_change change);
    /* A function of which no job was in a lane has one there. May be NULL. */
    void (*waits)(void *data, const struct job_function *f);
    void (*payload_dropped)(void *data, const struct digest *payload);
    void *data;
};

void jobs_close(struct job_table *t);

/* Applying. spec is the current revision's, NULL when the function is gone. Outcomes: EXISTS when
 * the key (or the schedule's time) has its job already, CONFLICT when the key was used for another
 * payload or the invocation has ended, NOT_FOUND, LIMIT. */
struct status jobs_spawn(struct job_table *t, uint64_t index, uint64_t time_ms,
                         const struct command_spawn *s, const struct function_spec *spec,
                         struct errmsg *msg);
struct status jobs_finish(struct job_table *t, uint64_t time_ms, const struct command_finish *f,
                          const struct function_spec *spec, struct errmsg *msg);
struct status jobs_cancel(struct job_table *t, uint64_t time_ms,
                          const struct command_invocation_cancel *k, struct errmsg *msg);
struct status jobs_renew(struct job_table *t, uint64_t time_ms, const struct command_hold_renew *r,
                         struct errmsg *msg);
struct status jobs_tags_set(struct job_table *t, const struct command_hold_tags *m,
                            struct errmsg *msg);
struct status jobs_redrive(struct job_table *t, uint64_t time_ms, const struct command_redrive *r,
                           const struct function_spec *spec, struct errmsg *msg);
struct status jobs_purge(struct job_table *t, const struct command_purge *p, struct errmsg *msg);
/* Lists up to JOB_EXPIRE_MAX finished jobs of the namespace as concatenated IDs, which borrow from
 * `words`. Replicas may choose different jobs, so the leader's list goes into the command. */
struct bytes jobs_finished_list(const struct job_table *t, const char *space,
                                uint64_t words[2 * JOB_EXPIRE_MAX]);
/* Deletes the jobs of such a list. Skips those that are unfinished or in another namespace. */
void jobs_purge_list(struct job_table *t, const char *space, struct bytes ids);
/* Counts all jobs of the function, also its holds. */
uint64_t jobs_function_count(const struct job_table *t, const char *function);
/* As jobs_finished_list, for all jobs of one function. The unfinished jobs come first. */
struct bytes jobs_function_list(const struct job_table *t, const char *function,
                                uint64_t words[2 * JOB_EXPIRE_MAX]);
/* Cancels and deletes the listed jobs of the function, and all others if at most JOB_EXPIRE_MAX are
 * left then. Returns whether the function has no jobs any more. */
bool jobs_function_discard(struct job_table *t, uint64_t time_ms, const char *function,
                           struct bytes ids);
/* The invocation and its key stay until their time is over, so a repeated spawn does not run it
 * again. A repeated release is OK. CONFLICT: the invocation is not DONE. With r->forget, as
 * jobs_purge. */
struct status jobs_release_output(struct job_table *t, const struct command_release *r,
                                  struct errmsg *msg);
/* Ends invocations whose deadline has passed and forgets those whose time is over, oldest first, at
 * most e->max. */
struct status jobs_expire(struct job_table *t, uint64_t time_ms, const struct command_expire *e);
/* Forgets the times of schedules that the function's specification no longer names; of all its
 * schedules when spec is NULL. */
void jobs_schedules_keep(struct job_table *t, const char *function,
                         const struct function_spec *spec);
void jobs_fired(struct job_table *t, const char *function, const char *schedule, uint64_t at_ms);
uint64_t jobs_last_fired(const struct job_table *t, const char *function, const char *schedule);

struct job *jobs_find(const struct job_table *t, struct id128 id);
/* NOT_FOUND, as a command about an invocation that is not there is answered. */
struct status jobs_unknown(struct id128 id, struct errmsg *msg);
/* Takes the secret that inputs are compared under, unless there is one: the first counts. Empty is
 * none; CORRUPT. */
struct status jobs_secret_take(struct job_table *t, struct bytes secret);
/* Finds the job that was made with the same key; NULL when there is none, or no key. */
struct job *jobs_spawned_before(const struct job_table *t, const struct command_spawn *s);
/* Whether the turn is f's, or was. */
bool jobs_turn_is_of(const struct job_turn *turn, const struct job_function *f);
/* Decodes the job's content into the arena. */
void jobs_content(const struct job_table *t, const struct job *j, struct arena *a,
                  struct state_job *out);
/* Whether a failure that is proposed at that time may make the job a dead letter. */
bool jobs_failure_may_end(const struct job_table *t, const struct job *j,
                          const struct function_spec *spec, uint64_t time_ms);
struct job_function *jobs_function_find(const struct job_table *t, const char *name);
struct job_function *jobs_function_get(struct job_table *t, const char *name, enum hold_kind hold);
/* Iterates over all entries from job_table.functions; those for holds follow their function's. */
struct job_function *jobs_function_next(const struct job_function *f);
/* The unfinished holds of the function, which may be NULL. */
uint64_t jobs_holds_queued(const struct job_function *f);
/* Frees the function's entry when nothing needs it any more. */
void jobs_function_release(struct job_table *t, struct job_function *f);
/* That of a function's name; NULL while the table has no function there. */
struct job_namespace *jobs_namespace_find(const struct job_table *t, const char *function);
/* Whether a schedule spawned the job. */
bool job_is_scheduled(const struct job *j);
/* Writes the name under which a job's tenant is counted. The schedules of each namespace are a
 * tenant of their own, qualified as a function's name is: shop/schedules. */
void jobs_tenant_name(const char *function, const char *tenant, char out[JOB_TENANT_NAME_BYTES]);
/* Finds a tenant by such a name. */
struct job_tenant *jobs_tenant_find(const struct job_table *t, const char *name);
bool jobs_namespace_has_tenant(const struct job_namespace *n, const struct job_tenant *tenant);
/* Returns what a payload of that size counts in file_bytes. */
uint64_t jobs_file_bytes(uint64_t payload_bytes);
/* Returns by how much file_bytes falls when the job drops its input. */
uint64_t jobs_input_file_bytes(const struct job_table *t, const struct job *j);
/* LIMIT when the function's limits.queue is reached. jobs_spawn checks it too. */
struct status jobs_queue_check(const struct job_table *t, const char *function,
                               const struct function_spec *spec, struct errmsg *msg);
/* The same for sandbox.max. */
struct status jobs_holds_check(const struct job_table *t, const char *function,
                               const struct function_spec *spec, struct errmsg *msg);

/* ---- How long they stay ---- */
/* The times that follow from the setting retention.payloads. */
struct retention jobs_retention(const struct job_table *t);
/* From when the age of a job counts that was spawned then. */
uint64_t jobs_retained_since_ms(const struct job_table *t, uint64_t created_ms);
/* When the state forgets such a job, at the latest. */
uint64_t jobs_gone_ms(const struct job_table *t, uint64_t created_ms);
/* Whether the job's times were set under a longer limit than there is: command_expire cuts them. */
bool jobs_outlives(const struct job_table *t, const struct job *j, uint64_t now_ms);
/* How many there are, without markers. */
uint64_t jobs_count(const struct job_table *t);
/* Finds the job that was spawned first, no marker; NULL: there is none. */
const struct job *jobs_oldest(const struct job_table *t);
/* What this cluster's markers begin with, which no user can know; empty before its first spawn. */
void jobs_marker_needle(const struct job_table *t, char out[MARKER_NEEDLE_BYTES]);

/* For the leader. */
/* Moves delayed jobs whose time has come into their lanes, at most max; returns how many. */
size_t jobs_wake(struct job_table *t, uint64_t now_ms, size_t max);
/* Returns when the next job is due to end or to be forgotten; UINT64_MAX: never. */
uint64_t jobs_next_end(const struct job_table *t);
/* Says of the first job of a lane whether the lane's jobs may start. */
struct job_filter {
    bool (*passes)(const void *data, const struct job *j);
    const void *data;
};
/* Takes the next job of f out of its lane and marks it as busy. NULL: none may start at the
 * moment. filter may be NULL. */
struct job *jobs_pick(struct job_table *t, struct job_function *f, uint64_t now_us,
                      const struct job_filter *filter);
/* Marks the job as not busy, and puts it back to where it waits, first in its lane when `first`. */
void jobs_unbusy(struct job_table *t, struct job *j, uint64_t now_ms, bool first);
/* Marks the job as busy, and takes it from where it waits. */
void jobs_take(struct job_table *t, struct job *j);

/* ---- Limits: how many attempts may start. UINT64_MAX: there is no limit. ---- */
/* max 0: no limit. */
uint64_t jobs_running_allowance(uint32_t running, uint32_t max);
uint64_t jobs_namespace_allowance(const struct job_function *f, uint64_t now_us);
/* If one attempt may start now, the result includes what the rate adds within horizon_us. */
uint64_t jobs_tenant_allowance(const struct job_tenant *n, const struct job_function *f,
                               uint64_t now_us, uint64_t horizon_us);
/* How many of f's waiting jobs the limits of their tenants and namespace allow. */
uint64_t jobs_startable(const struct job_function *f, uint64_t now_us, uint64_t horizon_us);
/* Counts a start of f against the tenant's rate. False: a limit of the tenant forbids it. */
bool jobs_tenant_take(struct job_tenant *n, const struct job_function *f, uint64_t now_us);

/* ---- Snapshots ---- */
struct job_pin *jobs_pin(struct job_table *t);
/* Any thread: appends one frame (u32 size | bytes) a job. */
struct status jobs_pin_encode(const struct job_pin *p, struct parts *out);
/* The same without the markers, of which there are jobs_pin_markers. */
struct status jobs_pin_encode_work(const struct job_pin *p, struct parts *out);
uint32_t jobs_pin_markers(const struct job_pin *p);
void jobs_unpin(struct job_table *t, struct job_pin *p);
/* Frees up to max frames that no pin reads. */
void jobs_collect(struct job_table *t, size_t max);
/* Adds a job from its frame. CORRUPT. */
struct status jobs_load(struct job_table *t, struct bytes frame, uint64_t now_ms,
                        struct errmsg *msg);
/* Sorts the table and the lanes by their spawns, after jobs were loaded in another order. */
void jobs_order(struct job_table *t);
/* Compares two jobs by that order. */
int jobs_compare_spawns(const struct job *a, const struct job *b);

/* Forgets all jobs; schedules and functions stay. */
void jobs_clear(struct job_table *t);

void jobs_check(const struct job_table *t);

#endif
