/* The table of instances: stop, invoke, and the order in which an instance ends. instance_start.c
 * begins them, instance_adopt.c finds those of a former agent. */
#include "agent/instance/instance_table.h"

#include "agent/instance/instance.h"
#include "agent/instance/log_ages.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/log.h"
#include "proto/http_caller.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct agent_instance *instance_find(const struct instance_table *t, struct id128 id)
{
    struct agent_instance *i;
    HASH_FIND(hh, t->all, &id, sizeof id, i);
    return i;
}

struct agent_instance *instance_new(struct instance_table *t, struct id128 id)
{
    struct agent_instance *i = mem_zalloc(1, sizeof *i);
    if (i == nullptr) {
        return nullptr;
    }
    i->id = id;
    i->table = t;
    i->pidfd = -1;
    i->client.fd = -1;
    i->files = (struct cell_restore){-1, -1};
    i->spec_fd = -1;
    i->secrets_fd = -1;
    i->secrets_watch_fd = -1;
    i->secrets_links_fd = -1;
    i->origin = "cold";
    i->root = t->config.root != nullptr ? t->config.root : "";
    instance_folder(t, id, i->folder);
    HASH_ADD(hh, t->all, id, sizeof i->id, i);
    if (i->hh.tbl == nullptr) {
        mem_free(i);
        return nullptr;
    }
    return i;
}

/* ---- Ending ---- */

static void on_soon(uv_timer_t *timer);

void instance_end_soon(struct agent_instance *i, enum status_code code, const char *message)
{
    if (i->phase == PHASE_ENDING) {
        return;
    }
    struct instance_table *t = i->table;
    instance_turn_end(i);
    i->phase = PHASE_ENDING;
    i->end_code = code;
    (void)snprintf(i->end_message, sizeof i->end_message, "%s", message);
    i->end_listed = true;
    DL_APPEND2(t->ends, i, end_prev, end_next);
    (void)uv_timer_start(&t->soon, on_soon, 0, 0);
}

void instance_table_settle(struct instance_table *t)
{
    if (!t->closing || t->all != nullptr || t->works > 0 || !t->soon_closed || !t->turns_closed ||
        !t->fetches_closed || !t->prewarm_closed) {
        return;
    }
    packet_batch_close(&t->batch);
    log_keys_close(t->log_keys);
    void (*closed)(void *data) = t->closed;
    void *data = t->closed_data;
    mem_free(t);
    closed(data);
}

/* What it still waits for is not told any more. */
void instance_waits_forget(struct agent_instance *i)
{
    if (i->code_waiting) {
        code_store_forget(i->table->config.code, &i->meta.revision, &i->wait);
        i->code_waiting = false;
    }
    instance_images_forget(i);
    instance_volumes_forget(i);
    if (i->net_waiting) {
        egress_forget(i->table->config.egress, &i->net_wait);
        i->net_waiting = false;
    }
    if (i->snapshot_waiting) {
        snapshots_forget(i->table->config.snapshots, &i->start.revision, &i->snapshot_wait);
        i->snapshot_waiting = false;
    }
}

void instance_files_close(struct agent_instance *i)
{
    cleanup_close(&i->files.state_fd);
    cleanup_close(&i->files.memory_fd);
    i->files = (struct cell_restore){-1, -1};
}

void instance_spec_close(struct agent_instance *i)
{
    cleanup_close(&i->spec_fd);
    i->spec_fd = -1;
}

void instance_free(struct agent_instance *i)
{
    struct instance_table *t = i->table;
    CHECK(i->handles == 0);
    instance_waits_forget(i);
    instance_turn_end(i);
    prewarmed_cell_end(&i->blank);
    if (i->end_listed) {
        DL_DELETE2(t->ends, i, end_prev, end_next);
    }
    if (!i->left_alone) {
        const bool keeps_log = !i->own || i->keeps_log;
        instance_folder_remove(t, i->id, i->folder, keeps_log ? i->meta.function.text : nullptr);
        if (i->code_held) {
            code_store_put(t->config.code, &i->meta.revision);
        }
        instance_images_put(i);
        instance_volumes_put(i);
    }
    if (i->has_net && !i->left_alone) {
        egress_remove(t->config.egress, i->id);
    }
    attempt_file_close(&i->attempts);
    log_spans_close(&i->spans);
    loggauge_close(&i->gauge);
    instance_files_close(i);
    instance_spec_close(i);
    instance_secrets_close(i);
    cleanup_close(&i->secrets_watch_fd);
    cleanup_close(&i->secrets_links_fd);
    logmask_close(&i->mask);
    arena_close(&i->arena);
    HASH_DEL(t->all, i);
    mem_free(i);
    instance_table_settle(t);
}

void instance_settle(struct agent_instance *i)
{
    if (i->group_left && !i->left_alone) {
        return;
    }
    if (i->again && !i->left_alone && !i->table->closing) {
        if (i->process_gone || i->pidfd < 0) {
            instance_let_go(i);
            if (i->handles == 0) {
                instance_start_again(i);
            }
        }
        return;
    }
    bool done = i->left_alone || (i->end_told && (i->process_gone || i->pidfd < 0));
    if (!done) {
        return;
    }
    instance_let_go(i);
    if (i->handles == 0) {
        instance_free(i);
    }
}

/* Without the function's own text: nothing deletes the agent's log at the retention limit. */
static void end_log(const struct agent_instance *i)
{
    char id[ID_STRING_BYTES], why[INSTANCE_MESSAGE_BYTES_MAX];
    id_format(i->id, INSTANCE_PREFIX, id);
    (void)snprintf(why, sizeof why, "%.*s", (int)(strlen(i->end_message) - i->end_quote_bytes),
                   i->end_message);
    LOG_INFO("instance ended", LOG_STR("instance", id), LOG_STR("status", status_name(i->end_code)),
             LOG_STR("why", why));
}

/* Tells the ends that have come up, from the loop. */
static void on_soon(uv_timer_t *timer)
{
    struct instance_table *t = timer->data;
    while (t->ends != nullptr) {
        struct agent_instance *i = t->ends;
        DL_DELETE2(t->ends, i, end_prev, end_next);
        i->end_listed = false;
        i->end_told = true;
        instance_scrape_fail(i, STATUS_NOT_FOUND, "the instance has ended");
        if (!i->own) {
            end_log(i);
        }
        if (!i->standby) {
            t->events.ended(t->events.data, i->id, i->end_code, i->end_message);
        }
        instance_settle(i);
    }
}

void instance_table_keep_log(struct instance_table *t, struct id128 instance)
{
    struct agent_instance *i = instance_find(t, instance);
    if (i != nullptr) {
        i->keeps_log = true;
    }
}

int instance_table_cell_pid(const struct instance_table *t, struct id128 instance)
{
    const struct agent_instance *i = instance_find(t, instance);
    return i == nullptr ? 0 : (int)i->process.pid;
}

int instance_table_runner_pid(const struct instance_table *t, struct id128 instance)
{
    const struct agent_instance *i = instance_find(t, instance);
    return i == nullptr ? 0 : i->runner_pid;
}

void instance_table_stop(struct instance_table *t, struct id128 instance, bool kill)
{
    struct agent_instance *i = instance_find(t, instance);
    if (i == nullptr || i->phase == PHASE_ENDING) {
        return;
    }
    i->stop_asked = true;
    if (i->again && i->process_gone) {
        i->again = false;
        instance_end_soon(i, STATUS_OK, "stopped before it was started");
        return;
    }
    if (i->phase == PHASE_RUNNING) {
        instance_signal(i, kill);
        return;
    }
    instance_waits_forget(i);
    instance_end_soon(i, STATUS_OK, "stopped before it was started");
}

/* ---- Invocations ---- */

/* Leaves out what the runner does not take. */
static struct bytes trace_of(const struct agent_instance *i, const struct invoke *v,
                             uint8_t room[RUNNER_TRACE_BYTES_MAX])
{
    const uint8_t features = attempt_file_features(&i->attempts);
    const struct runner_trace trace = {
        .context = trace_context_checked(v->trace),
        .queue_us = v->queue_us,
        .cold = v->cold,
        .scheduled_ms = (features & RUNNER_HAS_SCHEDULED_TIME) != 0 ? v->scheduled_ms : 0};
    return (features & RUNNER_HAS_TRACE) != 0 ? runner_trace_encode(&trace, room)
                                              : bytes_of(nullptr, 0);
}

static struct status invoke_pass(struct instance_table *t, const struct invoke *v, uint64_t term,
                                 struct errmsg *msg)
{
    struct agent_instance *i = instance_find(t, v->instance);
    if (i != nullptr && i->phase == PHASE_RUNNING && !i->channel_open && !i->end_asked) {
        /* Found alive by a new agent, it has not said hello yet: soon it will take work. */
        return status_fail(msg, STATUS_LIMIT, "the instance's runner is not connected yet");
    }
    if (i == nullptr || i->phase != PHASE_RUNNING || !i->channel_open) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the instance has no runner");
    }
    uint8_t flags = 0;
    if (v->stream != STREAM_OFF || v->kind != ITEM_KIND_NONE || v->overflows) {
        TRY(instance_invoke_flags(i, v, &flags, msg));
    }
    const bool is_hold = v->durable && i->meta.hold != HOLD_NONE;
    TRY(v->durable && !is_hold ? instance_parts_flags(i, v, &flags, msg) : status_ok());
    const uint64_t input_bytes = htole64(v->payload_bytes);
    uint64_t token;
    uint64_t due_ms = clock_unix_ms(clock_real()) + v->timeout_ms;
    if (!status_is_ok(attempt_file_put(&i->attempts, v->invocation, v->attempt,
                                       v->durable ? term : 0, due_ms, &token))) {
        return status_fail(msg, STATUS_LIMIT, "the instance is at its concurrency limit");
    }
    struct attempt_slot *slot = attempt_file_find(&i->attempts, token);
    slot->flags =
        (v->kind == ITEM_KIND_HTTP ? ATTEMPT_IS_HTTP : 0) | (v->key != 0 ? ATTEMPT_IS_ROUTED : 0);
    if (is_hold) { /* Only the next agent process and the readers of the log need to know. */
        instance_span_begin(i, v->invocation, v->attempt);
        slot->sent = ATTEMPT_SENT;
        return status_ok();
    }
    struct runner_frame frame = {
        .type = RUNNER_INVOKE,
        .flags = flags,
        .status = (uint16_t)(v->attempt < UINT16_MAX ? v->attempt : UINT16_MAX),
        .id = token,
        .arg = v->timeout_ms,
        .data = (flags & RUNNER_FLAG_INPUT_IN_PARTS) != 0 && !v->body_follows
                    ? bytes_of(&input_bytes, sizeof input_bytes)
                    : v->payload,
    };
    if (attempt_file_version(&i->attempts) > 0) {
        frame.invocation = v->invocation;
    }
    uint8_t trace[RUNNER_TRACE_BYTES_MAX];
    if ((v->trace.size > 0 || v->scheduled_ms != 0) && !id_is_zero(frame.invocation)) {
        frame.trace = trace_of(i, v, trace);
    }
    instance_span_begin(i, v->invocation, v->attempt);
    bool queued = false;
    bool bundles = attempt_file_version(&i->attempts) >= RUNNER_VERSION_BUNDLES;
    struct status s = bundles ? runner_channel_gather(&i->channel, &frame, &queued)
                              : runner_channel_send(&i->channel, &frame, &queued);
    if (!status_is_ok(s)) {
        instance_span_end(i, v->invocation, v->attempt);
        attempt_file_remove(&i->attempts, token);
        return status_fail(msg, s.code,
                           s.code == STATUS_LIMIT ? "the runner is not reading its input"
                                                  : "the runner is gone");
    }
    if (!queued) {
        slot->sent = ATTEMPT_SENT;
    }
    return status_ok();
}

struct status instance_table_invoke(struct instance_table *t, const struct invoke *v, uint64_t term,
                                    struct errmsg *msg)
{
    if (v->kind != ITEM_KIND_HTTP) {
        return invoke_pass(t, v, term, msg);
    }
    struct buffer request = {};
    struct invoke named = *v;
    struct status s = http_caller_write(v, &request, msg);
    named.payload = bytes_of(request.data, request.size);
    s = status_is_ok(s) ? invoke_pass(t, &named, term, msg) : s;
    buffer_close(&request);
    return s;
}

void instance_table_cancel(struct instance_table *t, struct id128 instance, struct id128 invocation,
                           uint32_t attempt)
{
    struct agent_instance *i = instance_find(t, instance);
    if (i == nullptr || !i->channel_open) {
        return;
    }
    const struct runner_frame frame = {.type = RUNNER_CANCEL,
                                       .id = attempt_file_token(&i->attempts, invocation, attempt)};
    bool queued;
    if (frame.id != 0) {
        (void)!status_is_ok(runner_channel_send(&i->channel, &frame, &queued)); /* best effort */
    }
}

void instance_table_renew(struct instance_table *t, const struct attempt_report *hold,
                          uint32_t left_ms)
{
    const struct agent_instance *i = instance_find(t, hold->instance);
    const uint64_t token = i == nullptr || i->phase != PHASE_RUNNING
                               ? 0
                               : attempt_file_token(&i->attempts, hold->invocation, hold->attempt);
    if (token != 0) {
        attempt_file_find(&i->attempts, token)->due_unix_ms = clock_unix_ms(clock_real()) + left_ms;
    }
}

/* ---- Looking ---- */

void instance_table_prewarmed(const struct instance_table *t, struct prewarm_counts *out)
{
    prewarm_count(t->prewarm, out);
}

bool instance_table_has(const struct instance_table *t, struct id128 instance)
{
    return instance_find(t, instance) != nullptr;
}

struct status instance_table_unlock(const struct instance_table *t, struct logring *log,
                                    struct errmsg *msg)
{
    return log_keys_unlock(t->log_keys, log, msg);
}

void instance_table_leave_behind(struct instance_table *t)
{
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        i->left_behind = i->left_behind || i->code_held;
        i->code_held = false;
        for (size_t k = 0; k < INSTANCE_IMAGES; k++) {
            i->images[k].held = false;
        }
        for (size_t k = 0; k < i->stacked_count; k++) {
            i->stacked[k].held = false;
        }
    }
    instance_table_end_standbys(t, nullptr);
}

struct status instance_table_left_behind(const struct instance_table *t, struct buffer *digests)
{
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (i->left_behind) {
            TRY(buffer_append(digests, &i->meta.revision, sizeof i->meta.revision));
            TRY(buffer_append(digests, &i->meta.image, sizeof i->meta.image));
            TRY(buffer_append(digests, i->meta.layers,
                              i->meta.layers_count * sizeof i->meta.layers[0]));
            for (size_t k = 0; k < i->stacked_count; k++) {
                TRY(buffer_append(digests, &i->stacked[k].digest, sizeof(struct digest)));
            }
        }
    }
    return status_ok();
}

void instance_table_secrets(struct instance_table *t, const struct agent_secrets *m)
{
    struct errmsg msg = {};
    struct status s = log_keys_take(t->log_keys, m, &msg);
    if (!status_is_ok(s)) {
        LOG_ERROR("functions with an encrypted log cannot start on this node",
                  LOG_STR("status", status_name(s.code)), LOG_STR("why", msg.text));
    } else if (log_keys_are_aging(t->log_keys)) {
        log_ages_rewrap(t->config.data, t->log_keys);
    }
}

void instance_table_tick(struct instance_table *t)
{
    instance_images_tick(t);
    instance_logs_look(t);
    instance_scrapes_tick(t);
}

void instance_table_cells(const struct instance_table *t,
                          void (*fn)(void *arg, struct id128 instance, const char *cgroup,
                                     size_t attempts),
                          void *arg)
{
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (i->phase == PHASE_RUNNING && !i->own) {
            fn(arg, i->id, i->meta.cgroup,
               attempt_file_slots(&i->attempts) - i->attempts.free_count);
        }
    }
}

/* ---- Opening and closing ---- */

struct status instance_table_open(struct instance_table **out,
                                  const struct instance_table_config *config,
                                  const struct instance_table_events *events, struct errmsg *msg)
{
    /* Room for the deepest path below: instances/ID/cell.sock, with what skep-cell adds. */
    if (strlen(config->data) + ID_STRING_BYTES + 64 > INSTANCE_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "data: path is too long");
    }
    struct instance_table *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    t->config = *config;
    t->events = *events;
    (void)snprintf(t->folder, sizeof t->folder, "%s/instances", config->data);
    (void)snprintf(t->ended_folder, sizeof t->ended_folder, "%s/ended", config->data);
    struct status s = instance_folder_make(t->folder, false, msg);
    if (status_is_ok(s)) {
        s = instance_folder_make(t->ended_folder, false, msg);
    }
    if (config->cgroups && status_is_ok(s)) {
        s = cgroup_mounts_find(&t->mounts, msg);
        cgroup_mounts_drop(&t->mounts, config->walls_not_needed);
        /* The group has a memory limit, and another cluster's agent may have the same name. */
        struct stat data = {};
        (void)stat(config->data, &data);
        (void)snprintf(t->cgroups, sizeof t->cgroups, "skep/%s/cells-%llx", config->node,
                       (unsigned long long)data.st_ino);
    }
    const struct prewarm_config prewarm = {
        .loop = config->loop,
        .program = config->cell_program,
        .root = config->root != nullptr ? config->root : "",
        .count = geteuid() == 0 ? config->prewarm : 0, /* Mounts can be handed over by root only. */
        .age_ms = PREWARM_AGE_MS,
        .cgroups = t->cgroups,
        .owner = config->data,
        .data = t,
        .describe = instance_blank_describe,
    };
    if (status_is_ok(s)) {
        s = log_keys_open(&t->log_keys, config->data, msg);
    }
    if (status_is_ok(s)) {
        char path[INSTANCE_PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/received", config->data);
        s = packet_batch_open(&t->batch, path);
    }
    if (status_is_ok(s)) {
        s = prewarm_open(&t->prewarm, &prewarm, msg);
        if (!status_is_ok(s)) {
            packet_batch_close(&t->batch);
        }
    }
    if (!status_is_ok(s)) {
        log_keys_close(t->log_keys);
        mem_free(t);
        return s;
    }
    /* Not those that a former agent gave out last. */
    t->uid_last = config->uid_count == 0 ? 0 : (uint32_t)(uv_hrtime() / 1000 % config->uid_count);
    CHECK(uv_timer_init(config->loop, &t->soon) == 0);
    CHECK(uv_timer_init(config->loop, &t->turns) == 0);
    t->soon.data = t;
    t->turns.data = t;
    CHECK(uv_timer_init(config->loop, &t->fetches) == 0);
    t->fetches.data = t;
    start_line_init(&t->line, config->processors);
    *out = t;
    return status_ok();
}

static void on_soon_closed(uv_handle_t *handle)
{
    struct instance_table *t = handle->data;
    t->soon_closed = true;
    instance_table_settle(t);
}

static void on_fetches_closed(uv_handle_t *handle)
{
    struct instance_table *t = handle->data;
    t->fetches_closed = true;
    instance_table_settle(t);
}

static void on_turns_closed(uv_handle_t *handle)
{
    struct instance_table *t = handle->data;
    t->turns_closed = true;
    instance_table_settle(t);
}

static void on_prewarm_closed(void *data)
{
    struct instance_table *t = data;
    t->prewarm_closed = true;
    instance_table_settle(t);
}

/* A runner can be ready a moment before its skep-cell has written down where the next agent finds
 * it; a cell whose agent goes before that ends itself. The log is the last that it makes. */
static void settled_await(const struct instance_table *t)
{
    int left_ms = SETTLE_MS_MAX;
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        char path[INSTANCE_PATH_BYTES_MAX + 8];
        (void)snprintf(path, sizeof path, "%s/log", i->folder);
        while (i->phase == PHASE_RUNNING && !i->own && !i->process_gone && left_ms > 0 &&
               access(path, F_OK) != 0) {
            (void)usleep(1000);
            left_ms--;
        }
    }
}

void instance_table_close(struct instance_table *t, void (*closed)(void *data), void *data)
{
    t->closing = true;
    t->closed = closed;
    t->closed_data = data;
    settled_await(t);
    struct agent_instance *i;
    struct agent_instance *tmp;
    HASH_ITER(hh, t->all, i, tmp) {
        instance_waits_forget(i);
        instance_streams_hand_over(i);
        /* What has not begun is over; what runs goes on; what has ended leaves its folder to the
         * next agent. */
        i->left_alone = i->pidfd >= 0 || i->group_left;
        i->end_told = true;
        instance_settle(i);
    }
    prewarm_close(t->prewarm, on_prewarm_closed, t);
    uv_close((uv_handle_t *)&t->soon, on_soon_closed);
    uv_close((uv_handle_t *)&t->turns, on_turns_closed);
    uv_close((uv_handle_t *)&t->fetches, on_fetches_closed);
}
