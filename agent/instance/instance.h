/* An instance as a process: private to instance_table.c (the table) and instance.c (the live side).
 *
 * FETCHING -> RUNNING -> ENDING: the end is known and told from the loop; the process may still
 * be going -> closed and freed */
#ifndef AGENT_INSTANCE_INSTANCE_H
#define AGENT_INSTANCE_INSTANCE_H

#include "agent/cell/common/cell_client.h"
#include "agent/cell/common/cgroup.h"
#include "agent/cell/common/loggauge.h"
#include "agent/cell/common/logmask.h"
#include "agent/core/start_line.h"
#include "agent/gpu/parked.h"
#include "agent/instance/attempt_file.h"
#include "agent/instance/instance_files.h"
#include "agent/instance/instance_scrapes.h"
#include "agent/instance/instance_table.h"
#include "agent/instance/log_keys.h"
#include "agent/instance/log_spans.h"
#include "agent/instance/prewarm.h"
#include "agent/instance/runner_channel.h"
#include "common/arena.h"
#include "common/mem.h"

#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>
#include <utlist.h>

enum instance_phase { PHASE_FETCHING, PHASE_RUNNING, PHASE_ENDING };

/* How an instance is to be made. */
struct instance_how {
    bool gpu_files;
    bool own, park, standby;
    const char *root;                 /* as in instance_own */
    const struct cell_restore *files; /* NULL: none, or what the function's snapshot gives */
};

enum { INSTANCE_IMAGES = LAYERS_MAX + 1 }; /* the layers of instance_meta, then the root */

struct instance_image {
    struct agent_instance *instance;
    struct digest digest; /* only in `stacked` */
    struct image_wait wait;
    bool waiting, held;
    struct fetch_progress fetch; /* at the last report */
};

struct agent_instance {
    struct id128 id;
    struct instance_table *table;
    struct instance_meta meta;
    char folder[INSTANCE_PATH_BYTES_MAX];
    enum instance_phase phase;
    struct instance_edge { /* the last look at the end of its log */
        uint64_t offset, at_ms, receives;
        uint32_t flags;
    } edge;
    const char *program; /* skep-cell or skep-gvisor; NULL: adopted */
    struct code_store_wait wait;
    bool code_waiting;
    bool code_held;
    struct volume_wait volumes_wait;
    bool volumes_waiting, volumes_held; /* those of meta.volumes */
    /* The mount that each directory was on at the start, by the manifest's order of volumes. The
     * file `mounts` holds a copy for the next agent process. */
    struct instance_mount {
        uint64_t id; /* 0: the volume is not a directory */
        struct name directory;
    } mounts[VOLUMES_MAX];
    uint64_t namespace_ms; /* as in its start, if it has volumes */
    struct egress_wait net_wait;
    bool lacks_interfaces; /* it may not list its network interfaces */
    bool egress_fell_back; /* the leader has left out its optional egress */
    bool net_waiting;
    bool has_net;     /* asked for, or made */
    bool left_behind; /* its code and images may be in a directory that the stores have left */
    bool unreadable;  /* that directory's filesystem refuses reads */
    struct instance_image images[INSTANCE_IMAGES];
    /* The images below the root, and those of a build step's mounts; in the arena. The file
     * `stacked` holds their digests for the next agent process. */
    struct instance_image *stacked;
    size_t stacked_count;
    bool image_waiting;               /* for any of them */
    struct fetch_progress code_fetch; /* at the last report */
    uint64_t fetch_us;                /* how long it waited for code and images */
    bool gvisor;                      /* the kind of its cell; false: adopted */
    const char *root;                 /* unless it has an image; "": the host's */
    bool writable_root;               /* false: adopted */
    bool root_fell_back;              /* the node lacks the writable root that is its default */
    bool own;       /* of the agent itself: not adopted, in no list, no log kept */
    bool keeps_log; /* although it is the agent's own */
    bool park;      /* its runner is to say when it can be frozen */
    /* its runner waits to be frozen, and skep-cell has not reported the process yet */
    bool parked;
    bool journal; /* as in its start */
    bool standby; /* restored, and not given to a start yet: its runner has not heard RESTORED */
    /* The instance is being restored, until its runner has taken up. `start` holds the
     * specification for a cold start, should the restore fail. */
    bool restoring;
    uint64_t restore_ms;  /* how long a restore may take, from the launch of its cell */
    int spec_fd;          /* what its cell is made of, until the cell has it; -1: none */
    int secrets_fd;       /* its first secrets, likewise */
    int secrets_watch_fd; /* with `park`: for the supervisor, see cell_secrets_begin; -1: none */
    int secrets_links_fd; /* the other end, if that is a socket (secret_links.h); -1: none */
    bool secrets_waiting; /* a standby was sent them: its runner hears RESTORED after the answer */
    struct logmask mask;  /* for the error messages of its runner */
    bool mask_awaited;    /* it was adopted, and its cell has not sent the values yet */
    struct cell_restore files;
    /* the devices of its snapshot, where the instance has others */
    char gpus_made[PARKED_TEXT_BYTES];
    /* its device memory has to come back; its runner has answered WARM */
    bool gpus_waiting, gpus_warm;
    struct gpu_resume *gpus_resume; /* the process that brings it back, or NULL */
    struct snapshot_wait snapshot_wait;
    bool snapshot_waiting;
    struct arena arena;
    struct start start;
    bool snapshot_came; /* from another node, after it began to start cold */
    /* Another cell follows this one: restored if `files` are open, else cold. */
    bool again;
    bool served; /* an invocation has ended in it; of restored ones only */
    bool stop_asked;
    const char *origin;
    char origin_why[SNAPSHOT_TEXT_BYTES];
    uint64_t launched_us, cell_us; /* when skep-cell was started, and how long it took */
    int runner_pid;
    bool gpu_files; /* as in instance_own */
    struct start_turn turn;
    bool turn_told;   /* that it waits */
    uint64_t turn_us; /* since when it waits, or starts */
    uint64_t line_us; /* how long it waited */
    /* The last look at what its runner wants of the processors. */
    uint64_t looked_us, wanted_us;
    struct prewarmed_cell blank; /* reserved for it, until it is started */
    struct cell_process process; /* pid 0: none of ours to reap */
    int pidfd;                   /* -1: no process */
    bool process_gone;
    bool group_left; /* the process is gone, but not yet every process that it had started */
    struct cell_client client;
    uv_poll_t client_poll;
    uv_poll_t process_poll;
    uv_timer_t end_timer; /* kills, and kills harder */
    bool end_asked;       /* it has heard SIGTERM */
    bool kill_sent;
    struct runner_channel channel;
    bool client_polled, process_polled, timer_open, channel_open;
    unsigned handles; /* of libuv that are open or closing */
    struct attempt_file attempts;
    struct instance_scrape scrape;
    struct log_spans spans;
    struct loggauge gauge;
    uint64_t begun_us;
    uint64_t took_up_us; /* how long its restored runner took to take up */
    bool exit_known;
    struct cell_event exit;
    enum status_code end_code;
    char end_message[INSTANCE_MESSAGE_BYTES_MAX];
    size_t end_quote_bytes; /* at the end of the message: the last line of its log */
    char not_ready[INSTANCE_MESSAGE_BYTES_MAX / 2]; /* its runner's last NOT_READY, printable */
    bool end_told;
    bool closing;
    bool left_alone;                            /* the agent ends and leaves the instance running */
    struct agent_instance *end_prev, *end_next; /* in table->ends: its end is to be reported */
    bool end_listed;
    UT_hash_handle hh;
};

struct instance_table {
    struct instance_table_config config;
    struct instance_table_events events;
    char folder[INSTANCE_PATH_BYTES_MAX];
    char ended_folder[INSTANCE_PATH_BYTES_MAX];
    struct agent_instance *all; /* oldest first */
    struct agent_instance *ends;
    struct log_keys *log_keys;
    uint64_t logs_looked_us; /* at the age of logs */
    uint32_t logs_new;       /* since then */
    bool logs_looking;
    struct {
        struct id128 instance;
        struct name function;
    } logs_ended[ENDED_LOGS_RECENT_MAX]; /* a ring */
    uint64_t logs_ended_count;
    unsigned works;    /* of instance_folders.c that are under way */
    uint32_t uid_last; /* the user given out last, from 0 */
    struct prewarm *prewarm;
    struct cgroup_mounts mounts;        /* zeros without control groups */
    char cgroups[PREWARM_CGROUP_BYTES]; /* the group above those of instances; "": without */
    struct packet_batch batch;
    uv_timer_t soon; /* tells ends from the loop */
    struct start_line line;
    uv_timer_t turns; /* lets the next of the line start */
    uint64_t turns_looked_us;
    uv_timer_t fetches; /* reports their progress */
    bool closing;
    bool soon_closed, turns_closed, fetches_closed, prewarm_closed;
    void (*closed)(void *data);
    void *closed_data;
};

/* ---- instance.c ---- */
/* Starts the cell; the code is there. On failure nothing runs. */
struct status instance_launch(struct agent_instance *i, struct errmsg *msg);
/* Connects to the cell that a former agent started. On failure nothing is open. */
struct status instance_attach(struct agent_instance *i, struct errmsg *msg);
/* Asks the cell to end. */
void instance_signal(struct agent_instance *i, bool kill);
/* Removes the control group that a killed skep-cell left, and parents that are empty then. Waits up
 * to ms_max for the last processes in the group to end; false: some still run. "": nothing to
 * do. */
bool instance_cgroup_sweep(const char *cgroup, int ms_max);
/* Removes the control group of an instance whose skep-cell is gone, from the loop. Until the group
 * is empty the instance stays in the table, and keeps its user, and its folder for the next agent.
 * Its timer must be open. */
void instance_group_end(struct agent_instance *i);
void instance_timer_open(struct agent_instance *i);
/* For end_timer: the instance's time is over, and it is killed. */
void instance_on_end_timer(uv_timer_t *timer);
/* Takes all that the cell has to say now. False once the connection has ended. */
bool instance_cell_read(struct agent_instance *i);
/* Closes descriptors and handles; the instance is freed when the last is closed. */
void instance_let_go(struct agent_instance *i);
/* Clears the state and the files of a cell that is gone, so that another cell can start in the same
 * folder. All handles are closed. */
void instance_reset(struct agent_instance *i);

/* ---- instance_runner.c ---- */
/* Takes fd, the runner's channel, on success. IO. */
struct status instance_channel_open(struct agent_instance *i, int fd, struct errmsg *msg);
/* For an instance that has exited in a batch: answers the durable attempts that had not begun, so
 * that the crash does not count against them. */
void instance_waiting_hand_back(struct agent_instance *i);
/* Limits the processor time of an instance that is ready: its start had all that was left. False
 * when that fails, and the instance is ended. */
bool instance_quota_set(struct agent_instance *i);
/* remedy_find with the facts of the instance. */
const char *instance_remedy_find(const struct agent_instance *i, struct bytes text);
/* Tells the owner that the runner, whose process is known, waits for its snapshot. */
void instance_parked_tell(struct agent_instance *i, const char *why);
/* Has a restored runner that waits to be used touch its memory. */
void instance_warm_ask(struct agent_instance *i);
/* Tells a restored runner its instance's id; the runner's answer makes the instance ready. */
void instance_take_up(struct agent_instance *i);

/* ---- instance_fetch.c ---- */

/* instance_images.c. A start whose images this agent cannot name is INVALID: the cell would run
 * without them. After a failed get, the images that were asked for remain to be released. */
struct status instance_images_check(const struct start *s, struct errmsg *msg);
struct status instance_images_get(struct agent_instance *i, const struct start *s,
                                  struct errmsg *msg);
/* Sets the place's layers, which then lie in the instance's arena. NOMEM. */
struct status instance_images_place(struct agent_instance *i, const struct function_spec *spec,
                                    struct instance_place *place);
/* Keeps the start's code and images from being evicted for each other. Errors as
 * disk_budget_expect. */
struct status instance_images_expect(const struct instance_table *t, const struct start *s,
                                     struct errmsg *msg);
/* An image that has arrived counts in full. */
struct fetch_progress instance_images_progress(struct agent_instance *i);
void instance_images_forget(struct agent_instance *i);
/* For an adopted instance. NOT_FOUND if an image is not mounted; then none is held. */
struct status instance_images_hold(struct agent_instance *i);
void instance_images_put(struct agent_instance *i);
/* Lets the image store scrub, and ends the instances of an image that it finds damaged. */
void instance_images_tick(struct instance_table *t);
/* Called when the code or an image has arrived, or cannot be fetched. */
void instance_part_fetched(struct agent_instance *i, struct status s, const char *message);

/* Called when the instance has asked for its code and image, and when either has arrived. */
void instance_fetch_begin(struct agent_instance *i);
void instance_fetch_came(struct agent_instance *i);

/* ---- instance_volumes.c ---- */
/* Holds the start's volumes, sets meta.volumes, and waits for those that are not ready. Errors as
 * volume_store_get. */
struct status instance_volumes_get(struct agent_instance *i, const struct start *s,
                                   struct errmsg *msg);
/* Sets the place's volumes, which then lie in the instance's arena. NOMEM. */
struct status instance_volumes_place(struct agent_instance *i, const struct function_spec *spec,
                                     struct instance_place *place);
/* Writes the file `mounts` if the instance has a directory. */
struct status instance_volumes_record(const struct agent_instance *i, struct errmsg *msg);
/* For an adopted instance. NOT_FOUND if a volume is not mounted; then none is held. */
struct status instance_volumes_hold(struct agent_instance *i);
void instance_volumes_forget(struct agent_instance *i);
void instance_volumes_put(struct agent_instance *i);
/* The lease that the former agent process has left, or 0. Without a durable attempt it is
 * removed. */
uint64_t instance_lease_adopt(const struct agent_instance *i, bool runs_durable);

/* ---- instance_switch.c ---- */
/* Switches the cold starts that are due. Returns whether others are due later. */
bool instance_switches_look(struct instance_table *t);
/* Whether it has neither become ready nor ended. */
bool instance_is_starting(const struct agent_instance *i);

/* ---- instance_spans.c ---- */
/* Called with the cell's HELLO. */
void instance_spans_open(struct agent_instance *i);
/* Called once the attempt has its slot and before the runner gets it, and with its result. */
void instance_span_begin(struct agent_instance *i, struct id128 invocation, uint32_t attempt);
void instance_span_end(struct agent_instance *i, struct id128 invocation, uint32_t attempt);

/* ---- instance_turn.c ---- */
/* Starts the cell as instance_launch does, once few enough others start. */
struct status instance_launch_in_turn(struct agent_instance *i, struct errmsg *msg);
/* The instance is ready, or its start is over: another may begin. Safe at any time. */
void instance_turn_end(struct agent_instance *i);
/* Lets the next start go ahead, if this instance is starting and holds a turn. */
void instance_turn_return(struct agent_instance *i);

/* ---- instance_gpus.c ---- */
/* Whether the snapshot's device memory can go to the instance's own devices. If not, origin_why has
 * the reason. */
bool instance_gpus_fit(struct agent_instance *i);
/* Whether a function's instance is restored on other devices than those of its snapshot. */
bool instance_gpus_move(const struct agent_instance *i);
/* Called when a restored instance has its channel. True when the instance has devices: its runner
 * hears RESTORED only once their memory is back. */
bool instance_gpus_wait(struct agent_instance *i);
/* Called when the runner of a restored instance has answered WARM. */
void instance_gpus_warm(struct agent_instance *i);
/* Brings the device memory back, once the runner has answered WARM and skep-cell has reported the
 * process; either may be first. */
void instance_gpus_resume(struct agent_instance *i);
/* Ends the process that brings device memory back, and clears that state. */
void instance_gpus_forget(struct agent_instance *i);

/* ---- instance_secrets.c ---- */
/* Sets secrets_fd, where the instance is to begin with secrets. INVALID when the start lacks some;
 * LIMIT, UNSUPPORTED, NOMEM, IO. */
struct status instance_secrets_write(struct agent_instance *i, const struct start *s,
                                     struct errmsg *msg);
void instance_secrets_close(struct agent_instance *i);
/* Called when a start has taken a standby instance. True when it has secrets: its runner hears
 * RESTORED only once they are in place. */
bool instance_secrets_wait(struct agent_instance *i);
/* Asks the cell of an adopted instance for the values to hide, if the instance has secrets. */
void instance_secrets_adopt(struct agent_instance *i);
/* Called with the cell's answer. Takes fd. */
void instance_secrets_adopted(struct agent_instance *i, int fd);
/* Writes an error message of the runner, cut to fit, without the instance's secrets. */
void instance_secrets_hide(struct agent_instance *i, struct bytes error,
                           char out[RUNNER_ERROR_BYTES_MAX + 1]);
/* Returns a copy of a failure's output in `out`, with the instance's secrets overwritten. The
 * result is empty if the output is too large, or if the secrets are not known. */
struct bytes instance_secrets_hide_in_output(struct agent_instance *i, struct bytes output,
                                             uint8_t out[RUNNER_FAILURE_OUTPUT_BYTES_MAX]);
/* Called with its cell's CELL_EVENT_SECRETS. */
void instance_secrets_taken(struct agent_instance *i, const struct cell_event *e);

/* ---- instance_start.c ---- */
struct status instance_start_as(struct instance_table *t, const struct start *s,
                                const struct instance_how *how, struct errmsg *msg);
/* Called when something that the start waits for is there, or cannot be had. */
void instance_part_came(struct agent_instance *i, struct status s, const char *message);
/* Returns the time for the whole start: startup_timeout. */
uint64_t instance_startup_ms(const struct agent_instance *i);
/* Calls `late` when the time for the whole restore is over. */
void instance_restore_watch(struct agent_instance *i, uv_timer_cb late);
/* Gives the restore up. A cold start of the same instance follows, unless the instance is the
 * agent's own trial or is being stopped. */
void instance_restore_failed(struct agent_instance *i, const char *why);
/* The same after a file in a volume has changed: the snapshot is stale, and is made anew. */
void instance_restore_stale(struct agent_instance *i);
/* The same after the function's restore hook has failed: the snapshot may stay in use. */
void instance_hook_failed(struct agent_instance *i, const char *why);
/* Starts the instance's next cell, once the one before is gone and all handles are closed. */
void instance_start_again(struct agent_instance *i);
/* Describes a native cell without devices for pre-warming (prewarm.h), as
 * instance_files.c writes it. */
struct status instance_blank_describe(void *data, const struct prewarm_kind *kind,
                                      struct cell_spec *spec, struct errmsg *msg);

/* ---- instance_table.c ---- */
static inline uint64_t instance_now_us(void)
{
    return uv_hrtime() / 1000;
}
/* Finds an instance; NULL when there is none. */
struct agent_instance *instance_find(const struct instance_table *t, struct id128 id);
/* Adds an instance to the table, with its folder's path. NULL when out of memory. */
struct agent_instance *instance_new(struct instance_table *t, struct id128 id);
void instance_free(struct agent_instance *i);
/* Cancels everything that the instance waits for: code, image, network, snapshot. */
void instance_waits_forget(struct agent_instance *i);
/* Closes the descriptors of the instance's snapshot. */
void instance_files_close(struct agent_instance *i);
/* Closes the specification. */
void instance_spec_close(struct agent_instance *i);
/* Notes the end of an instance; the loop reports it. Only the first code and message count. */
void instance_end_soon(struct agent_instance *i, enum status_code code, const char *message);
/* Goes on with the end of an instance: its process is gone, or a handle has been closed. */
void instance_settle(struct agent_instance *i);
/* Goes on with the closing of the table: something that it waits for may have ended. */
void instance_table_settle(struct instance_table *t);

/* ---- instance_folders.c ---- */
void instance_folder(const struct instance_table *t, struct id128 id,
                     char out[INSTANCE_PATH_BYTES_MAX]);
/* Makes the folder. fresh: EXISTS when the folder is there already. */
struct status instance_folder_make(const char *path, bool fresh, struct errmsg *msg);
/* Removes the instance's folder, soon. Its log stays among those of ended instances, as a log
 * of that function; empty: not known; NULL: the log goes too. */
void instance_folder_remove(struct instance_table *t, struct id128 id, const char *folder,
                            const char *function);
/* Removes logs of ended instances that are too old or too many, when it is time to look. */
void instance_logs_look(struct instance_table *t);

/* instance_asks.c */
void instance_ask_take(struct agent_instance *i, const struct runner_frame *f);

/* instance_parts.c */
/* Adds the flags of a durable attempt. UNSUPPORTED: the runner takes no large input; UNAVAILABLE:
 * that of a new instance may. */
struct status instance_parts_flags(const struct agent_instance *i, const struct invoke *v,
                                   uint8_t *flags, struct errmsg *msg);

/* instance_streams.c */
/* The flags of the INVOKE that the runner knows. UNSUPPORTED: it cannot take that kind of input. */
struct status instance_invoke_flags(const struct agent_instance *i, const struct invoke *v,
                                    uint8_t *flags, struct errmsg *msg);
/* Takes an ITEM or a CREDIT. */
void instance_stream_take(struct agent_instance *i, const struct runner_frame *f);
/* Reports the streams that a former agent process has left. */
void instance_streams_lost(struct agent_instance *i);
/* Before the agent exits: lets the next one continue the streams of gateways, if the runner has all
 * input. */
void instance_streams_hand_over(struct agent_instance *i);

/* ---- instance_damage.c ---- */
/* Kills an instance for a fault of the node, which does not count against its revision. */
void instance_abandon(struct agent_instance *i, const char *why);

#endif
