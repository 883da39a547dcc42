/* How an instance begins: what it is made of, from a snapshot or not, and what it waits for. */
#include "agent/instance/instance_table.h"

#include "agent/core/agent_core.h"
#include "agent/instance/gvisor_probe.h"
#include "agent/instance/image_settings.h"
#include "agent/instance/instance.h"
#include "agent/instance/instance_root.h"
#include "agent/instance/log_class.h"
#include "agent/instance/stack_place.h"
#include "agent/instance/workstation_spec.h"
#include "agent/runners/runner_args.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/manifest_limits.h"
#include "common/manifest/root.h"
#include "common/manifest/sizes.h"
#include "common/retention.h"
#include "proto/gpu_part.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

/* ---- Starting ---- */

static void on_snapshot(void *data);

void instance_part_came(struct agent_instance *i, struct status s, const char *message)
{
    struct errmsg msg = {};
    if (status_is_ok(s)) {
        if (i->code_waiting || i->image_waiting || i->net_waiting || i->snapshot_waiting ||
            i->volumes_waiting || i->phase != PHASE_FETCHING) {
            return;
        }
        if (i->snapshot_came) {
            i->snapshot_came = false;
            on_snapshot(i);
            return;
        }
        s = instance_launch_in_turn(i, &msg);
        message = msg.text;
    }
    if (!status_is_ok(s)) {
        instance_waits_forget(i);
        instance_end_soon(i, s.code, message);
    }
}

static void on_net(void *data, struct status s, const char *message)
{
    struct agent_instance *i = data;
    i->net_waiting = false;
    i->has_net = status_is_ok(s);
    instance_part_came(i, s, message);
}

static struct status net_begin(struct agent_instance *i, const struct function_spec *spec,
                               struct errmsg *msg)
{
    i->lacks_interfaces = !spec->interfaces && spec->gpu_count == 0;
    if (spec->egress_count == 0) {
        i->egress_fell_back = spec->egress_optional;
        return status_ok();
    }
    if (i->table->config.egress == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED, "no network egress on this node");
    }
    i->net_wait = (struct egress_wait){.done = on_net, .data = i};
    AUTO_CLOSE int netns_fd = prewarmed_cell_netns(&i->blank);
    const struct egress_wish wish = {.netns_fd = netns_fd,
                                     .function = spec->name,
                                     .rules = spec->egress,
                                     .count = spec->egress_count};
    TRY(egress_add(i->table->config.egress, i->id, &wish, &i->net_wait, msg));
    i->net_waiting = true;
    i->has_net = true;
    return status_ok();
}

static bool uid_is_taken(const struct instance_table *t, uint32_t uid)
{
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (i->meta.uid == uid) {
            return true;
        }
    }
    return prewarm_has_uid(t->prewarm, uid);
}

/* A user that no other cell of ours has, and lately none had: an instance keeps its own until its
 * process is gone. LIMIT. */
static struct status uid_choose(struct instance_table *t, uint32_t *uid, struct errmsg *msg)
{
    *uid = 0;
    if (t->config.uid_count == 0) {
        return status_ok();
    }
    for (uint32_t n = 0; n < t->config.uid_count; n++) {
        t->uid_last = (t->uid_last + 1) % t->config.uid_count;
        if (!uid_is_taken(t, t->config.uid_first + t->uid_last)) {
            *uid = t->config.uid_first + t->uid_last;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_LIMIT, "all %u user IDs of cells.uids are in use",
                       t->config.uid_count);
}

/* TIMEOUT and IO would count against the revision, although the node or its link is at fault. */
void instance_part_fetched(struct agent_instance *i, struct status s, const char *message)
{
    if (status_is_ok(s)) {
        instance_fetch_came(i);
    }
    const bool of_node = s.code == STATUS_TIMEOUT || s.code == STATUS_IO;
    instance_part_came(i, of_node ? status_of(STATUS_UNAVAILABLE) : s, message);
}

static void on_code(void *data, struct status s, const char *message)
{
    struct agent_instance *i = data;
    i->code_waiting = false;
    i->code_held = status_is_ok(s);
    instance_part_fetched(i, s, message);
}

/* Refuses an isolation that this agent does not know, which would otherwise run as a native
 * cell. */
static struct status isolation_of(const struct start *s, bool *gvisor, struct errmsg *msg)
{
    const char *text = s->spec->isolation == nullptr ? "" : s->spec->isolation;
    *gvisor = strcmp(text, "gvisor") == 0;
    return *gvisor || text[0] == '\0' || strcmp(text, "cell") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "isolation: \"%.40s\" is not cell or gvisor",
                             text);
}

/* The program that is to keep the instance. */
static struct status program_choose(struct agent_instance *i, const struct start *s,
                                    struct errmsg *msg)
{
    const struct instance_table *t = i->table;
    TRY(isolation_of(s, &i->gvisor, msg));
    i->program = i->gvisor ? t->config.gvisor_program : t->config.cell_program;
    if (!i->gvisor) {
        return status_ok();
    }
    if (s->gpus_count > 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, "gVisor does not support GPUs");
    }
    return gvisor_platform(t->config.gvisor)[0] != '\0'
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED, "no gVisor on this node: %s",
                             gvisor_why(t->config.gvisor));
}

/* ---- Pre-warmed cells ---- */

static void mount_describe(struct cell_mount *m, const char *source, const char *target)
{
    (void)snprintf(m->source, sizeof m->source, "%s", source);
    (void)snprintf(m->target, sizeof m->target, "%s", target);
}

/* What belongs to the network of an instance; both are "" without one. */
static void net_paths(const struct instance_table *t, struct id128 instance, bool has_net,
                      char netns[EGRESS_PATH_BYTES_MAX], char resolv[EGRESS_PATH_BYTES_MAX])
{
    netns[0] = '\0';
    resolv[0] = '\0';
    if (has_net && t->config.egress != nullptr) {
        egress_paths(t->config.egress, instance, netns, resolv);
    }
}

static void net_paths_of(const struct agent_instance *i, const struct function_spec *spec,
                         char netns[EGRESS_PATH_BYTES_MAX], char resolv[EGRESS_PATH_BYTES_MAX])
{
    net_paths(i->table, i->id, spec->egress_count > 0, netns, resolv);
    if (resolv[0] != '\0' &&
        !egress_has_names(i->table->config.egress, spec->egress, spec->egress_count)) {
        resolv[0] = '\0';
    }
}

/* What instance_files.c writes for a native cell without devices; the code's place holds the
 * runners until there is code. */
struct status instance_blank_describe(void *data, const struct prewarm_kind *kind,
                                      struct cell_spec *spec, struct errmsg *msg)
{
    struct instance_table *t = data;
    enum { MOUNTS_MAX = 3 };
    char netns[EGRESS_PATH_BYTES_MAX];
    char resolv[EGRESS_PATH_BYTES_MAX];
    CHECK(spec->mounts_count >= MOUNTS_MAX);
    spec->mounts_count = 0;
    if (kind->writable_root) { /* The start decides whether code hides the image's /app. */
        spec->writable_root = 1;
        spec->id_ranges_first = t->config.id_ranges_first;
        spec->id_ranges_count = t->config.id_ranges_count;
    } else {
        mount_describe(&spec->mounts[spec->mounts_count++], t->config.runners, RUNNER_APP_FOLDER);
    }
    mount_describe(&spec->mounts[spec->mounts_count++], t->config.runners, RUNNER_FILES_FOLDER);
    net_paths(t, (struct id128){}, kind->resolves, netns, resolv);
    if (resolv[0] != '\0') {
        mount_describe(&spec->mounts[spec->mounts_count++], resolv, INSTANCE_RESOLV_FILE);
    }
    (void)snprintf(spec->root, sizeof spec->root, "%s", kind->root);
    (void)snprintf(spec->etc, sizeof spec->etc, "%s",
                   t->config.etc != nullptr ? t->config.etc : "");
    struct function_spec usual = {.memory_bytes = MANIFEST_MEMORY_BYTES_DEFAULT,
                                  .cpu_millis = MANIFEST_CPU_MILLIS_DEFAULT};
    spec_sizes_default(&usual, SIZE_MEMORY | SIZE_TMP | SIZE_PROCESSES);
    instance_sizes_fill(spec, &usual, (struct node_size){.memory_bytes = t->config.memory_bytes});
    spec->memory_request_bytes = 0; /* A blank cell does not grow, and frees nothing if it dies. */
    spec->memory_default = 0;
    spec->pids_max = usual.processes_max;
    spec->walls_not_needed = t->config.walls_not_needed;
    spec->io_bps = t->config.io_bps;
    return uid_choose(t, &spec->uid, msg);
}

/* The instance's user and group: those of a pre-warmed cell where one of its kind is there. */
static struct status place_choose(struct agent_instance *i, const struct start *s, const char *root,
                                  char *cgroup, size_t cgroup_size, uint32_t *uid,
                                  struct errmsg *msg)
{
    struct instance_table *t = i->table;
    bool has_net = s->spec->egress_count > 0;
    char netns[EGRESS_PATH_BYTES_MAX];
    char resolv[EGRESS_PATH_BYTES_MAX];
    net_paths_of(i, s->spec, netns, resolv);
    const struct prewarm_kind kind = {.root = root,
                                      .resolves = resolv[0] != '\0',
                                      .has_net = has_net,
                                      .writable_root = i->writable_root};
    /* A snapshot adds a layer to a writable root, and the root of a check is temporary. A read-only
     * pre-warmed cell has covered the image's /app, and has no other place for code. */
    const bool root_fits = i->writable_root
                               ? !i->own && !i->restoring
                               : !image_settings_keep_app(s, false) && !spec_code_is_apart(s->spec);
    if (root_fits && !i->gvisor && s->gpus_count == 0 && !spec_has_secret_files(s->spec) &&
        s->spec->layers_count == 0 && s->image_below_count == 0 && !spec_has_volumes(s->spec) &&
        s->spec->builder == 0 && !i->gpu_files &&
        !(i->writable_root && workstation_spec_applies(s)) &&
        prewarm_take(t->prewarm, &kind, &i->blank)) {
        (void)snprintf(cgroup, cgroup_size, "%s", i->blank.cgroup);
        *uid = i->blank.uid;
        return status_ok();
    }
    if (t->config.cgroups) {
        char text[ID_STRING_BYTES];
        id_format(i->id, INSTANCE_PREFIX, text);
        (void)snprintf(cgroup, cgroup_size, "%s/%s", t->cgroups, text);
    }
    return uid_choose(t, uid, msg);
}

/* ---- Files ---- */

static void root_of(const struct agent_instance *i, char out[CELL_STRING_BYTES_MAX])
{
    const struct instance_table *t = i->table;
    if (digest_is_zero(&i->meta.image)) {
        (void)snprintf(out, CELL_STRING_BYTES_MAX, "%s", i->root);
    } else {
        image_store_root(t->config.images, &i->meta.image, out);
    }
}

static bool is_phi(const struct function_spec *s)
{
    return s->data_class != nullptr && strcmp(s->data_class, "phi") == 0;
}

static struct node_size node_size_of(const struct instance_table *t, const struct start *s)
{
    struct node_size node = {.memory_bytes = t->config.memory_bytes,
                             .cpu_millis = t->config.cpu_millis};
    if (t->config.gpus != nullptr) {
        node.gpu_part = gpu_part_of_node(agent_gpus_inventory(t->config.gpus), s->gpus,
                                         s->gpus_count, s->spec->gpu_share_millis);
    }
    return node;
}

/* Writes what its cell is made of, also for a second time. */
static struct status spec_write(struct agent_instance *i, const struct start *s, const char *code,
                                const struct gpu_edits *gpu, struct errmsg *msg)
{
    const struct instance_table *t = i->table;
    struct logring_seal seal;
    bool sealed = is_phi(s->spec) || log_keys_of_cluster(t->log_keys);
    char netns[EGRESS_PATH_BYTES_MAX];
    char resolv[EGRESS_PATH_BYTES_MAX];
    char root[CELL_STRING_BYTES_MAX];
    net_paths_of(i, s->spec, netns, resolv);
    root_of(i, root);
    instance_spec_close(i);
    TRY(instance_secrets_write(i, s, msg));
    if (sealed) {
        TRY(log_keys_make(t->log_keys, &seal, msg));
    }
    if (sealed && !is_phi(s->spec)) {
        log_class_set_ordinary(i->folder);
    }
    struct instance_place place = {
        .code = code,
        .runners = t->config.runners,
        .root = root,
        .etc = t->config.etc,
        .node = t->config.node,
        .cgroup = i->meta.cgroup,
        .walls_not_needed = t->config.walls_not_needed,
        .io_bps = t->config.io_bps,
        .node_size = node_size_of(t, s),
        .netns = netns,
        .resolv = resolv,
        .runsc = i->gvisor ? t->config.runsc : "",
        .platform = i->gvisor ? gvisor_platform(t->config.gvisor) : "",
        .gpu = gpu,
        .gpu_files = i->gpu_files,
        .park = i->park,
        .cpu_later = !i->own,
        .restore = i->restoring,
        .secrets_follow = i->secrets_fd >= 0,
        .secrets_watched = i->secrets_watch_fd >= 0,
        .log_seal = sealed ? &seal : nullptr,
    };
    i->meta.restored = i->restoring;
    struct instance_meta meta = i->meta;
    if (i->own) {
        meta.revision = (struct digest){};
    }
    struct arena stacks = {};
    struct status written = instance_volumes_place(i, s->spec, &place);
    written = status_is_ok(written) ? instance_images_place(i, s->spec, &place) : written;
    if (status_is_ok(written)) {
        instance_root_place(i, s->spec, &place);
        written = stack_place_fill(t->config.images, s, &stacks, &place, msg);
    }
    if (status_is_ok(written)) {
        written = instance_files_write(i->folder, s, &place, &meta, &i->spec_fd, msg);
    }
    arena_close(&stacks);
    mem_wipe(&seal, sizeof seal);
    return written;
}

static struct status files_write(struct agent_instance *i, const struct start *s, const char *code,
                                 const struct gpu_edits *gpu, struct errmsg *msg)
{
    char attempts[INSTANCE_PATH_BYTES_MAX + 16];
    char root[CELL_STRING_BYTES_MAX];
    uint32_t uid;
    instance_meta_of(s, "", &i->meta);
    TRY(instance_volumes_get(i, s, msg));
    root_of(i, root);
    TRY(place_choose(i, s, root, i->meta.cgroup, sizeof i->meta.cgroup, &uid, msg));
    i->meta.uid = uid;
    TRY(instance_folder_make(i->folder, true, msg));
    TRY(instance_volumes_record(i, msg));
    TRY(spec_write(i, s, code, gpu, msg));
    (void)snprintf(attempts, sizeof attempts, "%s/attempts", i->folder);
    const bool may_be_held = s->hold != HOLD_NONE || i->standby;
    const uint32_t slots =
        i->meta.concurrency + (may_be_held && i->meta.concurrency < ATTEMPT_FILE_SLOTS_MAX);
    TRY(attempt_file_create(&i->attempts, attempts, slots, msg));
    attempt_file_set_startup(&i->attempts, s->spec->startup_timeout_ms);
    return status_ok();
}

/* Asks for code and image; *here: both are there already. */
static struct status parts_get(struct agent_instance *i, const struct start *s, bool *here,
                               struct errmsg *msg)
{
    struct instance_table *t = i->table;
    *here = false;
    TRY(instance_images_get(i, s, msg));
    code_store_doubt(t->config.code, &s->revision, s->restarted_ms);
    TRY(code_store_get(t->config.code, &s->revision, s->spec->chunks, &i->wait, here, msg));
    i->code_waiting = !*here;
    i->code_held = *here;
    *here = *here && !i->image_waiting;
    instance_fetch_begin(i);
    return status_ok();
}

/* ---- From a snapshot ---- */

/* Asks for the revision's snapshot: restoring is set while there is hope for one. */
static void snapshot_ask(struct agent_instance *i)
{
    struct snapshots *all = i->table->config.snapshots;
    i->snapshot_wait = (struct snapshot_wait){.done = on_snapshot, .data = i};
    enum snapshot_answer answer = SNAPSHOT_ANSWER_COLD;
    if (instance_gpus_fit(i)) {
        answer =
            snapshots_get(all, &i->start.revision, &i->snapshot_wait, &i->files, i->origin_why);
    }
    i->snapshot_waiting = answer == SNAPSHOT_ANSWER_WAIT;
    i->restoring = answer != SNAPSHOT_ANSWER_COLD;
    i->origin = i->restoring ? "restored" : "cold";
    if (i->restoring) {
        (void)snprintf(i->origin_why, sizeof i->origin_why, "no instance was on standby");
    }
}

static bool asks_for_snapshot(const struct instance_table *t, const struct start *s)
{
    return t->config.snapshots != nullptr && s->spec->snapshot != nullptr &&
           strcmp(s->spec->snapshot, "memory") == 0;
}

/* Does the start ask for a snapshot, and can it be had for such an instance? */
static struct status snapshot_begin(struct agent_instance *i, const struct start *s,
                                    struct errmsg *msg)
{
    if (i->own || !asks_for_snapshot(i->table, s)) {
        return status_ok();
    }
    if (i->gvisor && s->gpus_count > 0) {
        (void)snprintf(i->origin_why, sizeof i->origin_why,
                       "gVisor snapshots cannot contain GPU memory");
        return status_ok();
    }
    if (!status_is_ok(start_copy(&i->arena, s, &i->start))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    snapshots_check_rotation(i->table->config.snapshots, s);
    snapshot_ask(i);
    return status_ok();
}

/* What its cell needs for its devices. */
static struct status gpus_get(const struct agent_instance *i, const struct start *s,
                              struct gpu_edits *out, struct errmsg *msg)
{
    const struct instance_table *t = i->table;
    *out = (struct gpu_edits){.libraries = false};
    return t->config.gpus != nullptr ? agent_gpus_inject(t->config.gpus, s, out, msg) : status_ok();
}

static struct status spec_rewrite(struct agent_instance *i, const struct start *start,
                                  struct errmsg *msg)
{
    char code[CODE_STORE_PATH_BYTES_MAX];
    struct gpu_edits gpu;
    if (i->left_behind) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the node's code cache moved during the start");
    }
    code_store_folder(i->table->config.code, &start->revision, code);
    TRY(gpus_get(i, start, &gpu, msg));
    struct status s = spec_write(i, start, code, &gpu, msg);
    gpu_edits_close(&gpu);
    return s;
}

/* It has been opened, or cannot be. */
static void on_snapshot(void *data)
{
    struct agent_instance *i = data;
    struct errmsg msg = {};
    struct status s = status_ok();
    snapshot_ask(i);
    if (i->snapshot_waiting) {
        return;
    }
    if (i->restoring != i->meta.restored) {
        s = spec_rewrite(i, &i->start, &msg);
    }
    instance_part_came(i, s, msg.text);
}

uint64_t instance_startup_ms(const struct agent_instance *i)
{
    uint64_t ms = i->start.spec != nullptr ? i->start.spec->startup_timeout_ms : 0;
    return ms != 0 ? ms : STARTUP_TIMEOUT_MS_DEFAULT;
}

/* Half of startup_timeout, so that a caller who waits has time for a cold start afterwards. */
static uint64_t restore_ms_of(const struct start *s, const struct instance_how *how)
{
    uint64_t startup_ms = s->spec->startup_timeout_ms;
    if (startup_ms == 0) {
        startup_ms = STARTUP_TIMEOUT_MS_DEFAULT;
    }
    const bool is_trial = how->own && !how->standby;
    if (is_trial && startup_ms / 2 < RESTORE_TRIAL_MS_MIN) {
        return RESTORE_TRIAL_MS_MIN;
    }
    return startup_ms / 2;
}

void instance_restore_watch(struct agent_instance *i, uv_timer_cb late)
{
    const uint64_t used_ms = (instance_now_us() - i->launched_us) / 1000;
    const uint64_t left_ms = used_ms < i->restore_ms ? i->restore_ms - used_ms : 0;
    (void)uv_timer_start(&i->end_timer, late, left_ms, 0);
}

/* The core ends what is not ready in time (startup_timeout, from a moment earlier): then the
 * snapshot is to blame, and the next start is cold. */
static bool is_late(const struct agent_instance *i)
{
    uint64_t most_ms = instance_startup_ms(i);
    return (instance_now_us() - i->begun_us - i->fetch_us - i->line_us) / 1000 >=
           most_ms - most_ms / 20;
}

/* HOOK: the function's own code has failed, which need not be the snapshot's fault. */
enum restore_failure { FAILURE_SNAPSHOT, FAILURE_HOOK, FAILURE_STALE };

/* A move to other GPUs can fail in any step, and says nothing about the snapshot's own GPUs. */
static void failure_report(struct agent_instance *i, enum restore_failure failure, const char *why)
{
    struct snapshots *all = i->table->config.snapshots;
    if (failure == FAILURE_STALE) {
        snapshots_outdated(all, &i->start.revision, why);
    } else if (instance_gpus_move(i)) {
        char plain[SNAPSHOT_TEXT_BYTES];
        (void)snprintf(plain, sizeof plain, "%s", why);
        (void)quote_erase(plain, sizeof plain);
        snapshots_move_failed(all, &i->start.revision, plain);
    } else if (failure == FAILURE_HOOK) {
        snapshots_hook_failed(all, &i->start, i->begun_us, why);
    } else {
        snapshots_failed(all, &i->start.revision, why);
    }
}

static void restore_give_up(struct agent_instance *i, enum restore_failure failure, const char *why)
{
    if (!i->restoring) {
        return;
    }
    i->restoring = false;
    instance_turn_end(i);
    instance_files_close(i);
    instance_gpus_forget(i);
    if (i->own || i->stop_asked) {
        if (!i->own && is_late(i)) {
            failure_report(i, FAILURE_SNAPSHOT,
                           "an instance was not restored within startup_timeout");
        }
        instance_end_soon(i, i->own ? STATUS_CRASHED : STATUS_OK, why);
    } else {
        i->again = true;
        i->origin = "cold";
        (void)snprintf(i->origin_why, sizeof i->origin_why, "its snapshot %s: %s",
                       failure == FAILURE_STALE ? "is stale" : "failed", why);
        failure_report(i, failure, why);
    }
    instance_signal(i, true);
}

void instance_restore_failed(struct agent_instance *i, const char *why)
{
    restore_give_up(i, FAILURE_SNAPSHOT, why);
}

void instance_hook_failed(struct agent_instance *i, const char *why)
{
    restore_give_up(i, FAILURE_HOOK, why);
}

void instance_restore_stale(struct agent_instance *i)
{
    restore_give_up(i, FAILURE_STALE,
                    "a cache is new, or a file that the code has used in a volume has changed");
}

/* The next cell waits for another network: runsc has taken the addresses off the link of this one
 * (agent/gvisor/network.h). */
static struct status net_renew(struct agent_instance *i, struct errmsg *msg)
{
    egress_remove(i->table->config.egress, i->id);
    i->has_net = false;
    i->phase = PHASE_FETCHING;
    return net_begin(i, i->start.spec, msg);
}

/* The time of the cold cell counts as a wait for the snapshot. */
static void switch_begin(struct agent_instance *i)
{
    i->restoring = true;
    i->origin = "restored";
    (void)snprintf(i->origin_why, sizeof i->origin_why, "its snapshot arrived during a cold start");
    i->fetch_us = instance_now_us() - i->begun_us - i->line_us;
}

void instance_start_again(struct agent_instance *i)
{
    const struct instance_table_config *config = &i->table->config;
    struct errmsg msg = {};
    i->again = false;
    instance_reset(i);
    if (i->stop_asked) {
        instance_end_soon(i, STATUS_OK, "stopped before it was started");
        return;
    }
    if (i->files.state_fd >= 0) {
        switch_begin(i);
    }
    if (config->turn != nullptr) { /* startup_timeout begins anew. */
        config->turn(config->turn_data, i->id, TURN_RUNS);
    }
    struct status s = spec_rewrite(i, &i->start, &msg);
    if (status_is_ok(s)) {
        s = i->gvisor && i->has_net ? net_renew(i, &msg) : instance_launch_in_turn(i, &msg);
    }
    if (!status_is_ok(s)) {
        instance_end_soon(i, s.code, msg.text);
    }
}

/* An instance with its folder written. On failure there is none. how: what it is to be. */
static struct status instance_make(struct instance_table *t, const struct start *s,
                                   const char *code, const struct instance_how *how,
                                   struct agent_instance **out, struct errmsg *msg)
{
    if (s->spec->concurrency == 0 ||
        (uint64_t)s->spec->concurrency + s->spec->web_connections > ATTEMPT_FILE_SLOTS_MAX) {
        return status_fail(msg, STATUS_INVALID, "concurrency must be 1 to %d",
                           ATTEMPT_FILE_SLOTS_MAX);
    }
    TRY(instance_images_check(s, msg));
    struct agent_instance *i = instance_find(t, s->instance);
    if (i != nullptr) {
        return status_fail(msg, STATUS_EXISTS,
                           "an earlier process of this instance has not exited");
    }
    i = instance_new(t, s->instance);
    if (i == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->begun_us = instance_now_us();
    i->restore_ms = restore_ms_of(s, how);
    i->own = how->own;
    i->root = how->root != nullptr ? how->root : i->root;
    /* skep needs the host's libraries, and a step without an image has an empty root. */
    i->root = s->spec->builder != 0 ? "" : i->root;
    i->park = how->park;
    i->gpu_files = how->gpu_files;
    i->standby = how->standby;
    i->journal = s->journal;
    if (how->files != nullptr) {
        i->restoring = true;
        i->origin = "restored";
        i->files.state_fd = fcntl(how->files->state_fd, F_DUPFD_CLOEXEC, 0);
        i->files.memory_fd = fcntl(how->files->memory_fd, F_DUPFD_CLOEXEC, 0);
    }
    struct gpu_edits gpu = {.libraries = false};
    struct status status = program_choose(i, s, msg);
    if (status_is_ok(status)) {
        status = instance_root_choose(i, s->spec, msg);
    }
    if (status_is_ok(status)) {
        status = snapshot_begin(i, s, msg);
    }
    if (status_is_ok(status)) {
        status = gpus_get(i, s, &gpu, msg);
    }
    if (status_is_ok(status)) {
        status = files_write(i, s, code, &gpu, msg);
    }
    gpu_edits_close(&gpu);
    if (!status_is_ok(status)) {
        instance_free(i);
        return status;
    }
    *out = i;
    return status_ok();
}

static struct status disk_check(const struct instance_table *t, const struct start *s,
                                const struct instance_how *how, struct errmsg *msg)
{
    if (how->standby && disk_budget_is_pressed(t->config.budget, s->spec->name)) {
        return status_fail(msg, STATUS_LIMIT, "other instances need the disk space");
    }
    TRY(instance_images_check(s, msg));
    return instance_images_expect(t, s, msg);
}

struct status instance_start_as(struct instance_table *t, const struct start *s,
                                const struct instance_how *how, struct errmsg *msg)
{
    char code[CODE_STORE_PATH_BYTES_MAX];
    struct agent_instance *i;
    code_store_folder(t->config.code, &s->revision, code);
    TRY(disk_check(t, s, how, msg));
    TRY(instance_make(t, s, code, how, &i, msg));
    i->wait =
        (struct code_store_wait){.done = on_code, .data = i, .function = i->meta.function.text};
    bool here = false;
    struct status status = net_begin(i, s->spec, msg);
    if (status_is_ok(status)) {
        status = parts_get(i, s, &here, msg);
    }
    if (status_is_ok(status) && here && !i->net_waiting && !i->snapshot_waiting &&
        !i->volumes_waiting) {
        status = instance_launch_in_turn(i, msg);
    }
    if (!status_is_ok(status)) {
        instance_free(i);
    }
    return status;
}

struct status instance_table_start(struct instance_table *t, const struct start *s,
                                   struct errmsg *msg)
{
    return instance_start_as(t, s, &(struct instance_how){.own = false}, msg);
}

struct status instance_table_start_trial(struct instance_table *t, const struct start *s,
                                         const struct cell_restore *files, struct errmsg *msg)
{
    const struct instance_how how = {.own = true, .park = files == nullptr, .files = files};
    return instance_start_as(t, s, &how, msg);
}

struct status instance_table_start_own(struct instance_table *t, const struct start *s,
                                       const struct instance_own *own, struct errmsg *msg)
{
    const struct instance_how how = {.own = true,
                                     .park = own->park,
                                     .root = own->root,
                                     .files = own->files,
                                     .gpu_files = own->gpu_files};
    struct agent_instance *i;
    TRY(instance_make(t, s, own->code, &how, &i, msg));
    if (own->gpus_made != nullptr) {
        (void)snprintf(i->gpus_made, sizeof i->gpus_made, "%s", own->gpus_made);
    }
    struct status status = net_begin(i, s->spec, msg);
    if (status_is_ok(status) && !i->net_waiting && !i->volumes_waiting) {
        status = instance_launch_in_turn(i, msg);
    }
    if (!status_is_ok(status)) {
        instance_free(i);
    }
    return status;
}
