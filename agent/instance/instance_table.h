/* The instances of this node as processes: one skep-cell each, with its folder, its channel to
 * the runner, its end.
 *
 *     start: folder -> code (fetched when it must be), network (when it has one) -> its turn ->
 *     skep-cell -> HELLO, channel -> READY
 *     end:   EXITED or the process's end -> what the channel still holds is read
 *            -> ended -> folder removed, log kept
 *
 * Instances outlive the agent: instance_table_close lets them run, and instance_table_adopt finds
 * them again.
 *
 * Thread: the loop's. Events come from the loop, never from inside start, stop, invoke or
 * cancel. */
#ifndef AGENT_INSTANCE_INSTANCE_TABLE_H
#define AGENT_INSTANCE_INSTANCE_TABLE_H

#include "agent/artifact/code_store.h"
#include "agent/artifact/image_store.h"
#include "agent/egress/egress.h"
#include "agent/gpu/agent_gpus.h"
#include "agent/instance/prewarm.h"
#include "agent/snapshot/snapshots.h"
#include "agent/volume/volume_store.h"
#include "common/runner/runner_ask.h"
#include "common/status.h"
#include "common/wall.h"
#include "proto/message.h"

#include <uv.h>

enum {
    ENDED_LOGS_LOOK_MS = 10 * 1000, /* between two looks at the age of ended logs */
    ENDED_LOGS_NEW_MAX = 32,        /* after so many the look comes earlier */
    ENDED_LOGS_RECENT_MAX = 256,    /* that instance_table_logs finds without reading the disk */
    /* those of phi functions are kept for no longer, whatever the configuration says */
    PHI_LOGS_KEEP_MS_MAX = 7 * 24 * 60 * 60 * 1000,
    INSTANCE_MESSAGE_BYTES_MAX = 384,
    LAST_WORDS_BYTES_MAX = 512,    /* of the log, looked at for the reason of a failed start */
    RUNNER_ERROR_BYTES_MAX = 4096, /* of an error text of a runner that is passed on */
    /* from a kill through skep-cell to a kill by the agent itself */
    KILL_GRACE_MS = 5 * 1000,
    /* beyond a function's stop_grace, for its runner to tell how it ended */
    STOP_MARGIN_MS = 500,
    CGROUP_SWEEP_MS_MAX = 100, /* the loop waits: only after a pre-warmed cell was killed */
    /* until the loop looks at a control group again that is not empty yet */
    CGROUP_AGAIN_MS = 100,
    CHANNEL_END_GRACE_MS = 2000, /* from the end of the channel to a kill */
    SETTLE_MS_MAX = 500,         /* the loop waits: only at the agent's end */
    /* for the restore of the agent's own instance, which has only its requested CPU */
    RESTORE_TRIAL_MS_MIN = 10 * 1000,
};

struct gvisor;
struct instance_table;

enum { INSTANCE_PHASES_MAX = 5 };

/* How an instance became ready. */
struct instance_made {
    uint32_t concurrency;
    uint64_t startup_us;
    /* cell_usage_own_memory */
    uint64_t memory_bytes;
    const char *origin; /* "cold", "restored", "standby": restored before anybody asked */
    const char *why;    /* why the instance was not restored; "" where no snapshot was asked for */
    const char *notice; /* of the runner, for the deployer */
    struct start_phase phases[INSTANCE_PHASES_MAX];
    size_t phases_count;
    /* The start, where the function asks for a snapshot and could have one; NULL elsewhere. */
    const struct start *start;
};

struct instance_table_events {
    void *data;
    void (*ready)(void *data, struct id128 instance, const struct instance_made *made);
    /* An instance of instance_table_start_trial waits to be frozen; pid is its process 1. When it
     * cannot be frozen, pid is 0 and why has the reason. UNSUPPORTED: another try would end
     * alike. */
    void (*parked)(void *data, struct id128 instance, int pid, struct status s, const char *why);
    void (*ended)(void *data, struct id128 instance, enum status_code code, const char *message);
    void (*result)(void *data, const struct result *r);
    /* An instance asks something of another function, as in agent_core_ask; see
     * instance_table_answer. */
    void (*ask)(void *data, const struct attempt_report *of, const struct runner_ask *ask);
    /* As agent_core_item, agent_core_credit and agent_core_stream_lost. */
    void (*item)(void *data, const struct items *m);
    void (*credit)(void *data, const struct credit *k);
    void (*stream_lost)(void *data, const struct attempt_report *r);
    /* As agent_core_stream_is_settled, when the table closes. May be NULL. */
    bool (*is_settled)(void *data, struct id128 invocation, uint32_t attempt);
    void (*busy)(void *data, struct id128 instance); /* as agent_core_instance_busy */
    /* result: of common/runner/probe_result.h. May be NULL. */
    void (*probed)(void *data, struct id128 instance, uint32_t result);
    /* The answer to a request of instance_scrapes.h. */
    void (*scraped)(void *data, uint64_t peer, const char *function, const struct message *answer);
    /* As agent_core_entry_exited. */
    void (*exited)(void *data, struct id128 instance, uint32_t code, struct bytes output);
    /* As agent_core_instance_background. May be NULL. */
    void (*background)(void *data, struct id128 instance, uint64_t left_ms);
    /* As agent_core_instance_listens. May be NULL. */
    void (*listens)(void *data, struct id128 instance, struct bytes listeners);
};

/* Texts are borrowed for the life of the module. */
struct instance_table_config {
    uv_loop_t *loop;
    const char *data; /* instances/ and ended/ are made below it */
    const char *node;
    const char *cell_program; /* skep-cell */
    /* skep-gvisor and runsc, which work where gvisor names a platform */
    const char *gvisor_program;
    const char *runsc;
    const struct gvisor *gvisor;
    const char *runners; /* folder mounted at /opt/skep */
    const char *root;    /* of cells, or NULL */
    const char *etc;     /* as in cell_spec, or NULL */
    size_t prewarm;      /* pre-warmed cells kept ready; 0: none */
    uint32_t processors; /* of the machine: so many instances start at a time (start_line.h) */
    /* Called, as events are, when a start has to wait, when its turn has come, and when it gives
     * the turn back early. May be NULL. */
    void (*turn)(void *data, struct id128 instance, enum instance_turn turn);
    /* Called with turn_data about once a second while a start waits for its code or image, and with
     * bytes 0 when both have arrived, as events are. May be NULL. */
    void (*fetch)(void *data, struct id128 instance, const struct fetch_progress *progress);
    void *turn_data;
    /* Called with the answer to instance_table_update_secrets, as events are. May be NULL. */
    void (*secrets_held)(void *data, const struct secrets_held *held);
    void *secrets_data;
    uint64_t memory_bytes; /* the capacity of the node; 0: unknown */
    uint32_t cpu_millis;   /* likewise */
    bool cgroups;
    wall_set walls_not_needed; /* as in cell_spec, like io_bps */
    uint64_t io_bps;
    /* Outside users of cells: each living cell has one of its own. count 0: cells run as the
     * agent's user. */
    uint32_t uid_first, uid_count;
    uint32_t id_ranges_first, id_ranges_count; /* as in cell_spec */
    /* Why the node offers no writable root, with the remedy. NULL or empty: it offers one. */
    const char *no_writable_root;
    struct code_store *code;
    struct egress *egress; /* NULL: no instance has a network */
    struct image_store *images;
    struct volume_store *volumes;  /* NULL: no instance has volumes */
    struct disk_budget *budget;    /* NULL: a full disk refuses no start */
    const struct agent_gpus *gpus; /* NULL: starts with GPUs get variables only */
    struct snapshots *snapshots;   /* NULL: every start is a cold one */
    const char *gpu_program;       /* skep-gpu, for snapshots of instances with GPUs */
    uint64_t logs_keep_ms;         /* logs of ended instances, counted from their end */
};

/* An instance that was found alive at the agent's start. */
struct instance_found {
    struct id128 instance;
    struct digest revision;
    const char *function;
    bool ready;
    uint32_t concurrency;
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    uint64_t ready_memory_bytes; /* measured again */
    uint64_t timeout_ms;
    uint64_t startup_us;
    uint64_t startup_ms; /* that one may take that is not ready; 0: not known */
    uint64_t stop_grace_ms;
    uint32_t hold; /* with idle_ms, as in instance_meta */
    uint64_t idle_ms;
    struct text gpus[GPUS_MAX]; /* uuids of the devices that it holds */
    size_t gpus_count;
    uint32_t gpu_share_millis;
    const char *origin; /* "cold", or "restored", also for a former standby instance */
};
struct instance_table_adoption {
    void *data;
    /* Called for each instance found. False: kill the instance. */
    bool (*found)(void *data, const struct instance_found *f);
    void (*attempt)(void *data, const struct attempt_report *a, uint32_t left_ms, bool is_http);
};

/* As agent_env.lease. An instance that has ended needs none. IO. */
struct status instance_table_lease(struct instance_table *t, struct id128 id, uint64_t until_us);

/* Opens the module, and makes its folders. NOMEM, IO. */
struct status instance_table_open(struct instance_table **out,
                                  const struct instance_table_config *config,
                                  const struct instance_table_events *events, struct errmsg *msg);
/* Releases all instances, which run on. `closed` is called from the loop, once the module is
 * freed. */
void instance_table_close(struct instance_table *t, void (*closed)(void *data), void *data);

/* Goes through DATA/instances: connects to living instances again, and removes dead ones. IO when
 * the folder cannot be read. */
struct status instance_table_adopt(struct instance_table *t,
                                   const struct instance_table_adoption *a, struct errmsg *msg);

/* The functions of agent_env (agent/core/agent_core.h). term: of the leader that sent the
 * invoke. */
struct status instance_table_start(struct instance_table *t, const struct start *s,
                                   struct errmsg *msg);
/* What instance_table_start_own starts. */
struct instance_own {
    const char *code; /* a directory of this machine */
    /* instead of the configured root; "": the host's; NULL: no change. Borrowed for the instance's
     * life. */
    const char *root;
    bool park;                        /* it waits for a snapshot (events.parked) */
    const struct cell_restore *files; /* the snapshot that it restores, or NULL */
    /* the devices of that snapshot (agent/gpu/parked.h), if they are not the instance's; or NULL */
    const char *gpus_made;
    bool gpu_files; /* a GPU cell's /proc and /sys, without a device */
};
/* Starts an instance of the agent's own, whose code is a folder of this machine. A later agent does
 * not adopt it but ends it, and its log is not kept. s->revision is ignored. */
struct status instance_table_start_own(struct instance_table *t, const struct start *s,
                                       const struct instance_own *own, struct errmsg *msg);
/* Starts an instance of the agent's own from the code of a revision: to make a snapshot of it
 * (files NULL: its runner says when it is ready for that, events.parked) or to try one. The
 * instance is not adopted, and its log is kept only after instance_table_keep_log. */
struct status instance_table_start_trial(struct instance_table *t, const struct start *s,
                                         const struct cell_restore *files, struct errmsg *msg);
/* Keeps the log of such an instance among its function's. May be called until events.ended has
 * returned. */
void instance_table_keep_log(struct instance_table *t, struct id128 instance);
/* Whether an instance that is to be frozen has looked for a secret since the last call; path is the
 * file or the directory then. May be called until events.ended has returned. */
bool instance_table_secret_wanted(struct instance_table *t, struct id128 instance,
                                  char path[SNAPSHOT_TEXT_BYTES]);
/* Starts a restored instance that waits for the next start of the revision (standbys.h). It is in
 * no list, and its end is not reported. */
struct status instance_table_start_standby(struct instance_table *t, const struct start *s,
                                           const struct cell_restore *files, struct errmsg *msg);
/* Starts an instance by giving it a standby instance of the revision, instead of
 * instance_table_start. False: there is none. */
bool instance_table_take_standby(struct instance_table *t, const struct start *s);
/* Counts the standby instances of a revision; revision NULL: of all. */
size_t instance_table_standbys(const struct instance_table *t, const struct digest *revision);
void instance_table_end_standbys(struct instance_table *t, const struct digest *revision);
/* Ends the standby instances whose disk space other starts need. */
void instance_table_free_disk(struct instance_table *t);
/* Returns the process of the instance's skep-cell; 0: none. */
int instance_table_cell_pid(const struct instance_table *t, struct id128 instance);
/* Returns the host's PID of the instance's process 1; 0 if it is not known. */
int instance_table_runner_pid(const struct instance_table *t, struct id128 instance);
void instance_table_stop(struct instance_table *t, struct id128 instance, bool kill);
struct status instance_table_invoke(struct instance_table *t, const struct invoke *i, uint64_t term,
                                    struct errmsg *msg);
void instance_table_cancel(struct instance_table *t, struct id128 instance, struct id128 invocation,
                           uint32_t attempt);
struct status instance_table_stream(struct instance_table *t, struct id128 instance,
                                    const struct message *m);
/* Passes an answer to the instance's runner, if the channel takes it. */
bool instance_table_answer(struct instance_table *t, struct id128 instance,
                           const struct runner_answer *a);

/* The path of the log of an instance that lives or ended lately. NOT_FOUND. *alive says which. */
struct status instance_table_log(const struct instance_table *t, struct id128 instance, char *path,
                                 size_t size, bool *alive);
/* Calls fn for each running instance, and for those that have ended since the last call with that
 * *ends; with `all`, for every log that is kept. */
void instance_table_logs(const struct instance_table *t, bool all, uint64_t *ends,
                         void (*fn)(void *arg, struct id128 instance, const char *function,
                                    bool running),
                         void *arg);
/* The function of that log; empty: not known. */
struct name instance_table_log_function(const struct instance_table *t, struct id128 instance);
/* Makes a log readable that was opened at that path. Errors of log_keys_unlock. */
struct status instance_table_unlock(const struct instance_table *t, struct logring *log,
                                    struct errmsg *msg);
/* Call it when the code and image stores have moved: instances keep what they use of the old
 * directories, and standbys end. */
void instance_table_leave_behind(struct instance_table *t);
/* Appends the digests of the revisions and images that instances may use there. NOMEM. */
struct status instance_table_left_behind(const struct instance_table *t, struct buffer *digests);
/* Takes what encrypts the keys of logs, as the leader sends it. */
void instance_table_secrets(struct instance_table *t, const struct agent_secrets *m);
/* Hands a running instance its secrets anew. Where that fails no answer comes, and the leader asks
 * again. */
void instance_table_update_secrets(struct instance_table *t, const struct secrets_update *m);
/* Removes logs that have been kept for long enough. Call it about once a second. */
void instance_table_tick(struct instance_table *t);
/* Whether an image or a layer of that start may still turn out to be damaged. */
bool instance_table_is_scrubbing(const struct instance_table *t, const struct start *s);
/* The revision's snapshot has come from another node: its cold starts switch to it. */
void instance_table_snapshot_came(struct instance_table *t, const struct digest *revision);
/* Calls fn for each of the leader's instances that mounts an outgrown cache, a damaged volume, a
 * replaced filesystem or unreadable code, and ends such instances of the agent's own. */
void instance_table_obsolete(struct instance_table *t,
                             void (*fn)(void *arg, struct id128 instance, const char *why),
                             void *arg);
/* Ends the starts and pre-warmed cells that use the old vault; call it before the stores move.
 * Ready instances continue if the old vault is readable, and otherwise become obsolete. */
void instance_table_vault_replaced(struct instance_table *t, bool readable);
/* Call it from `ended`. Returns whether the instance failed before it was ready. Its code is then
 * verified before the next start, at most once a minute. */
bool instance_table_start_failed(struct instance_table *t, struct id128 instance);
/* Calls fn for each instance with a cell, with the path of its control group ("" without), and
 * the number of its attempts. */
void instance_table_cells(const struct instance_table *t,
                          void (*fn)(void *arg, struct id128 instance, const char *cgroup,
                                     size_t attempts),
                          void *arg);

/* Reports how many pre-warmed cells wait, and how many starts found one. */
void instance_table_prewarmed(const struct instance_table *t, struct prewarm_counts *out);

/* Whether there is an instance of this id. */
bool instance_table_has(const struct instance_table *t, struct id128 instance);

/* Kills the cells of a data folder whose agent has ended, waits for their end, and removes their
 * networks. *count: how many. IO; TIMEOUT when a cell does not end. */
struct status instance_table_kill_all(const char *data, size_t *count, struct errmsg *msg);
/* Stores that the hold times out after left_ms. */
void instance_table_renew(struct instance_table *t, const struct attempt_report *hold,
                          uint32_t left_ms);

#endif
