/* What an instance's runner says and is told: results, readiness, and its part of a snapshot. */
#include "agent/instance/instance.h"

#include "agent/cell/common/cell_usage.h"
#include "common/clock.h"
#include "common/function/remedy.h"
#include "common/manifest/sizes.h"
#include "common/runner/probe_result.h"
#include "proto/hold_ends.h"

#include <stdio.h>
#include <string.h>

/* ---- What the runner says ---- */

/* Codes that a runner may give; others would make the leader believe something of the agent, as
 * LIMIT, with which an agent refuses what it has not begun. */
static enum status_code code_of_runner(uint16_t wire)
{
    enum status_code code = status_from_wire(wire);
    switch (code) {
    case STATUS_OK:
    case STATUS_INVALID:
    case STATUS_TIMEOUT:
    case STATUS_CANCELED:
    case STATUS_NOMEM:
    case STATUS_CRASHED:
    case STATUS_UNSUPPORTED:
        return code;
    default:
        return STATUS_FAILED;
    }
}

/* arg: as in a RESULT. */
static void result_tell(struct agent_instance *i, uint64_t token, enum status_code code,
                        const char *message, struct bytes output, uint64_t arg)
{
    const struct attempt_slot *slot = attempt_file_find(&i->attempts, token);
    if (slot == nullptr || i->end_told) {
        return;
    }
    const bool in_parts = code == STATUS_OK && (arg & RUNNER_KIND_MASK) == RUNNER_KIND_IN_PARTS;
    const bool has_items = code == STATUS_OK && !in_parts;
    const struct result r = {
        .invocation = slot->invocation,
        .attempt = slot->attempt,
        .instance = i->id,
        .code = (uint32_t)code,
        .message = message,
        .output = output,
        .final = code != STATUS_OK && (arg & RUNNER_KIND_MASK) == RUNNER_ARG_FINAL,
        .upload_bytes = in_parts ? arg >> RUNNER_KIND_BITS : 0,
        .kind = has_items ? arg & RUNNER_KIND_MASK : 0,
        .offset = has_items ? arg >> RUNNER_KIND_BITS : 0,
    };
    instance_span_end(i, r.invocation, r.attempt);
    attempt_file_remove(&i->attempts, token);
    i->table->events.result(i->table->events.data, &r);
}

static void begun_take(struct agent_instance *i, const struct runner_frame *f)
{
    struct reader r = reader_of(f->data);
    while (r.rest.size >= sizeof(uint64_t)) {
        struct attempt_slot *slot = attempt_file_find(&i->attempts, reader_u64(&r));
        if (slot != nullptr && slot->sent == ATTEMPT_SENT) {
            slot->sent = ATTEMPT_BEGUN;
        }
    }
}

/* Without an attempt that has begun, nobody else would pay for a failure, and it could repeat
 * without end. */
static bool has_begun_any(const struct agent_instance *i)
{
    for (uint32_t k = 0; k < attempt_file_slots(&i->attempts); k++) {
        const struct attempt_slot *slot = attempt_file_at(&i->attempts, k);
        if (slot != nullptr && slot->sent == ATTEMPT_BEGUN) {
            return true;
        }
    }
    return false;
}

static bool is_waiting_durable(const struct agent_instance *i, const struct attempt_slot *slot)
{
    return slot != nullptr && slot->sent <= ATTEMPT_SENT && i->meta.hold == HOLD_NONE &&
           attempt_file_term(&i->attempts, slot->token) != 0;
}

/* UNKNOWN makes the leader queue the invocation again without using a retry. */
static void hand_back(struct agent_instance *i, uint64_t token)
{
    result_tell(i, token, STATUS_UNKNOWN,
                "it waited for another batch and did not begin; no retry was used",
                (struct bytes){}, 0);
}

void instance_waiting_hand_back(struct agent_instance *i)
{
    if (!has_begun_any(i)) {
        return;
    }
    for (uint32_t k = 0; k < attempt_file_slots(&i->attempts); k++) {
        const struct attempt_slot *slot = attempt_file_at(&i->attempts, k);
        if (is_waiting_durable(i, slot)) {
            hand_back(i, slot->token);
        }
    }
}

const char *instance_remedy_find(const struct agent_instance *i, struct bytes text)
{
    const bool mixed = digest_is_zero(&i->meta.image) &&
                       memchr(i->meta.layer_kinds, LAYER_PYTHON, i->meta.layers_count) != nullptr;
    const bool is_read_only_image = !digest_is_zero(&i->meta.image) && !i->writable_root;
    return remedy_find(text, (is_read_only_image ? REMEDY_READ_ONLY_IMAGE : 0U) |
                                 (i->has_net ? 0U : REMEDY_NO_EGRESS) |
                                 (i->egress_fell_back ? REMEDY_EGRESS_FELL_BACK : 0U) |
                                 (i->lacks_interfaces ? REMEDY_NO_INTERFACES : 0U) |
                                 (mixed ? REMEDY_MIXED_PACKAGES : 0U) |
                                 (i->meta.tmp_exec || i->writable_root ? 0U : REMEDY_TMP_NOEXEC) |
                                 (i->root_fell_back ? REMEDY_ROOT_FELL_BACK : 0U) |
                                 (i->meta.gpus_count > 0 ? 0U : REMEDY_NO_GPU) |
                                 (i->meta.volumes.count > 0 ? REMEDY_HAS_VOLUMES : 0U));
}

static void result_take(struct agent_instance *i, const struct runner_frame *f)
{
    struct snapshots *all = i->table->config.snapshots;
    /* One that a former agent restored may live where snapshots are turned off. */
    if (all != nullptr && i->meta.restored && !i->served && i->runner_pid > 0) {
        i->served = true;
        snapshots_served(all, &i->meta.revision, i->runner_pid,
                         (instance_now_us() - i->launched_us) / 1000);
    }
    if (status_from_wire(f->status) == STATUS_UNKNOWN &&
        is_waiting_durable(i, attempt_file_find(&i->attempts, f->id)) && has_begun_any(i)) {
        hand_back(i, f->id);
        return;
    }
    enum status_code code = code_of_runner(f->status);
    if (code == STATUS_OK) {
        const bool has_items = (attempt_file_features(&i->attempts) & RUNNER_HAS_ITEMS) != 0;
        result_tell(i, f->id, code, "", f->data, has_items ? f->arg : 0);
        return;
    }
    char text[RUNNER_ERROR_BYTES_MAX + 1];
    struct bytes error = f->data;
    uint8_t masked[RUNNER_FAILURE_OUTPUT_BYTES_MAX];
    const struct bytes sent = runner_failure_output_take(&error, f->arg >> RUNNER_KIND_BITS);
    struct bytes output = bytes_of(nullptr, 0);
    if (code == STATUS_FAILED) {
        output = instance_secrets_hide_in_output(i, sent, masked);
    }
    instance_secrets_hide(i, error, text);
    if (i->meta.hold != HOLD_EXEC) {
        remedy_add(text, sizeof text, instance_remedy_find(i, bytes_of(text, strlen(text))));
    }
    result_tell(i, f->id, code, text[0] != '\0' ? text : status_text(code), output, f->arg);
}

/* The parts add up to the whole; all but the first begin where the one before ends. */
static void phases_fill(const struct agent_instance *i, struct instance_made *made)
{
    uint64_t fetch_us = i->launched_us - i->begun_us - i->line_us;
    uint64_t rest_us = made->startup_us - fetch_us - i->line_us;
    /* What the runner says is exact; a supervisor that is late counts what came after the cell. */
    uint64_t up_us = i->took_up_us < rest_us ? i->took_up_us : rest_us;
    uint64_t cell_us = i->cell_us < rest_us - up_us ? i->cell_us : rest_us - up_us;
    rest_us -= cell_us + up_us;
    made->phases[made->phases_count++] = (struct start_phase){.name = "fetch", .us = fetch_us};
    if (i->line_us > 0) {
        made->phases[made->phases_count++] = (struct start_phase){.name = "turn", .us = i->line_us};
    }
    made->phases[made->phases_count++] = (struct start_phase){.name = "cell", .us = cell_us};
    if (strcmp(i->origin, "cold") == 0) {
        made->phases[made->phases_count++] = (struct start_phase){.name = "init", .us = rest_us};
    } else {
        made->phases[made->phases_count++] = (struct start_phase){.name = "restore", .us = rest_us};
        made->phases[made->phases_count++] = (struct start_phase){.name = "init", .us = up_us};
    }
}

bool instance_quota_set(struct agent_instance *i)
{
    struct errmsg msg = {};
    const uint32_t limit =
        i->meta.cpu_limit_millis != 0 ? i->meta.cpu_limit_millis : i->meta.cpu_millis;
    struct status s = i->meta.cgroup[0] == '\0' || limit == CPU_LIMIT_NONE
                          ? status_ok()
                          : cgroup_quota_set(&i->table->mounts, i->meta.cgroup, limit, &msg);
    if (status_is_ok(s) || s.code == STATUS_NOT_FOUND) {
        return true; /* A cell that has ended says why itself. */
    }
    instance_end_soon(i, s.code, msg.text);
    instance_signal(i, true);
    return false;
}

/* version: of the protocol that the runner speaks. */
static void ready_take(struct agent_instance *i, uint64_t offered, uint64_t version,
                       uint16_t features, const char *notice)
{
    uint32_t known;
    uint64_t startup_us;
    if (attempt_file_ready(&i->attempts, &known, &startup_us) || i->phase != PHASE_RUNNING ||
        i->again) {
        return;
    }
    if (!i->own && !instance_quota_set(i)) {
        return;
    }
    struct instance_made made = {
        .concurrency = i->meta.concurrency,
        .origin = i->origin,
        .why = i->origin_why,
        .notice = notice,
        .start = i->start.spec != nullptr ? &i->start : nullptr,
    };
    if (offered > 0 && offered < made.concurrency) {
        made.concurrency = (uint32_t)offered;
    }
    if (i->begun_us != 0) {
        made.startup_us = instance_now_us() - i->begun_us;
        /* What its cell has to say of the start may still wait to be read. */
        (void)(i->runner_pid == 0 && i->client.open && instance_cell_read(i));
        phases_fill(i, &made);
    }
    made.memory_bytes = cell_usage_own_memory(&i->table->mounts, i->meta.cgroup, i->runner_pid);
    instance_turn_end(i);
    attempt_file_set_features(&i->attempts, (uint8_t)(features & RUNNER_KNOWN_FEATURES));
    attempt_file_set_ready(&i->attempts, made.concurrency, made.startup_us,
                           version < RUNNER_VERSION ? (uint32_t)version : RUNNER_VERSION);
    i->table->events.ready(i->table->events.data, i->id, &made);
}

/* Keeps the text as one line. It is cut only after its secrets have been masked. */
static void line_take(struct agent_instance *i, const struct runner_frame *f, char *line,
                      size_t size)
{
    char text[RUNNER_ERROR_BYTES_MAX + 1];
    size_t used = 0;
    instance_secrets_hide(i, f->data, text);
    for (const char *at = text; *at != '\0' && used + 1 < size; at++) {
        const unsigned char c = (unsigned char)*at;
        if (c > ' ') {
            line[used++] = c < 0x7F ? *at : '?';
        } else if (used > 0 && (unsigned char)at[1] > ' ') {
            line[used++] = ' ';
        }
    }
    line[used] = '\0';
}

static void not_ready_take(struct agent_instance *i, const struct runner_frame *f)
{
    const struct instance_table_events *events = &i->table->events;
    line_take(i, f, i->not_ready, sizeof i->not_ready);
    if (f->arg != 0 && f->arg <= PROBE_RESULT_MAX && events->probed != nullptr) {
        events->probed(events->data, i->id, (uint32_t)f->arg);
    }
}

static void busy_take(struct agent_instance *i, const struct runner_frame *f)
{
    const struct instance_table_events *events = &i->table->events;
    if (i->meta.hold != HOLD_NONE) {
        events->busy(events->data, i->id);
    } else if (events->background != nullptr) {
        events->background(events->data, i->id, f->arg);
    }
}

/* ---- Restored runners ---- */

enum { RESTORE_REQUEST = 1, ENTROPY_BYTES = 48 };

/* Adds what the runner has last said that it waits for. */
static void restore_timed_out(struct agent_instance *i, const char *what)
{
    char text[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(text, sizeof text, "%.*s", (int)sizeof text - 1, what);
    if (i->not_ready[0] != '\0') {
        const size_t used = strlen(text);
        (void)snprintf(text + used, sizeof text - used, ": %s", i->not_ready);
    }
    instance_restore_failed(i, text);
}

static void on_restore_late(uv_timer_t *timer)
{
    struct agent_instance *i = timer->data;
    char text[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(text, sizeof text,
                   "its runner did not resume within %.1f s (see startup_timeout)",
                   (double)i->restore_ms / 1000);
    restore_timed_out(i, text);
}

/* The first thing that a restored runner hears: all that came from one snapshot would draw the
 * same random numbers otherwise. */
void instance_take_up(struct agent_instance *i)
{
    uint8_t data[ENTROPY_BYTES + ID_STRING_BYTES + GPUS_MAX * GPU_TEXT_BYTES + NAME_BYTES_MAX + 1];
    char *text = (char *)data + ENTROPY_BYTES;
    id_format(i->id, INSTANCE_PREFIX, text);
    for (size_t k = 0; k < i->meta.gpus_count; k++) {
        text += strlen(text);
        (void)snprintf(text, GPU_TEXT_BYTES + 1, "%c%s", k == 0 ? ' ' : ',', i->meta.gpus[k]);
    }
    text += strlen(text) + 1;
    int node_size = snprintf(text, NAME_BYTES_MAX + 1, "%s", i->table->config.node);
    const struct runner_frame frame = {
        .type = RUNNER_RESTORED,
        .status = RUNNER_FEATURES,
        .id = RESTORE_REQUEST,
        .arg = clock_real()->unix_us(clock_real()),
        .data = bytes_of(data, (size_t)(text + node_size - (char *)data)),
    };
    bool queued;
    if (uv_random(nullptr, nullptr, data, ENTROPY_BYTES, 0, nullptr) != 0) {
        instance_restore_failed(i, "cannot notify its runner");
        return;
    }
    /* If the restore has ended already, its exit tells why. */
    (void)!status_is_ok(runner_channel_send(&i->channel, &frame, &queued));
    instance_restore_watch(i, on_restore_late);
}

void instance_warm_ask(struct agent_instance *i)
{
    const struct runner_frame warm = {.type = RUNNER_WARM, .id = RESTORE_REQUEST};
    bool queued;
    (void)!status_is_ok(runner_channel_send(&i->channel, &warm, &queued)); /* it works without */
}

static void restored_take(struct agent_instance *i, const struct runner_frame *f)
{
    if (!i->restoring || f->id != RESTORE_REQUEST) {
        return;
    }
    if (status_from_wire(f->status) != STATUS_OK) {
        char text[RUNNER_ERROR_BYTES_MAX + 1];
        char why[SNAPSHOT_TEXT_BYTES];
        instance_secrets_hide(i, f->data, text);
        (void)snprintf(why, sizeof why, "its runner could not resume%s%s",
                       text[0] != '\0' ? ": " : "", text);
        if (status_from_wire(f->status) == STATUS_FAILED) {
            instance_hook_failed(i, why);
        } else if (status_from_wire(f->status) == STATUS_TIMEOUT) {
            restore_timed_out(i, why);
        } else {
            instance_restore_failed(i, why);
        }
        return;
    }
    if (!i->own) {
        struct snapshots *all = i->table->config.snapshots;
        if (snapshots_is_rejected(all, &i->start.revision)) {
            instance_restore_failed(i, "other restored instances have failed meanwhile");
            return;
        }
        snapshots_resumed(all, &i->start.revision, instance_gpus_move(i));
    }
    i->restoring = false;
    i->not_ready[0] = '\0';
    (void)uv_timer_stop(&i->end_timer);
    struct reader r = reader_of(f->data); /* What an older runner leaves out reads as 0. */
    i->took_up_us = reader_u64(&r);
    const uint64_t version = r.failed ? 0 : 1;
    ready_take(i, f->arg, version, reader_u16(&r), "");
}

void instance_parked_tell(struct agent_instance *i, const char *why)
{
    i->parked = false;
    if (i->park && i->phase == PHASE_RUNNING) {
        i->table->events.parked(i->table->events.data, i->id, i->runner_pid, status_ok(), why);
    }
}

/* A quick runner is ready before its cell has said which process it is. */
static void parked_take(struct agent_instance *i, const struct runner_frame *f)
{
    char why[RUNNER_ERROR_BYTES_MAX + 1];
    instance_secrets_hide(i, f->data, why);
    if (status_from_wire(f->status) != STATUS_OK) {
        if (i->park && i->phase == PHASE_RUNNING) {
            i->table->events.parked(i->table->events.data, i->id, 0,
                                    status_of(status_from_wire(f->status)), why);
        }
    } else if (i->runner_pid == 0) {
        i->parked = true;
    } else {
        instance_parked_tell(i, why);
    }
}

static void on_frame(void *data, const struct runner_frame *frame)
{
    struct agent_instance *i = data;
    if (i->end_told) {
        return; /* If the agent ended the instance, its runner can write until it is killed. */
    }
    if (frame->type == RUNNER_RESULT) {
        result_take(data, frame);
    } else if (frame->type == RUNNER_ITEM || frame->type == RUNNER_CREDIT) {
        instance_stream_take(data, frame);
    } else if (frame->type == RUNNER_ASK) {
        instance_ask_take(data, frame);
    } else if (frame->type == RUNNER_BEGUN) {
        begun_take(data, frame);
    } else if (frame->type == RUNNER_READY) {
        char notice[SNAPSHOT_TEXT_BYTES];
        line_take(data, frame, notice, sizeof notice);
        ready_take(data, frame->arg, frame->id, frame->status, notice);
    } else if (frame->type == RUNNER_NOT_READY) {
        not_ready_take(i, frame);
    } else if (frame->type == RUNNER_LISTENERS && i->table->events.listens != nullptr) {
        i->table->events.listens(i->table->events.data, i->id, frame->data);
    } else if (frame->type == RUNNER_RESTORED) {
        restored_take(data, frame);
    } else if (frame->type == RUNNER_PARK) {
        parked_take(data, frame);
    } else if (frame->type == RUNNER_WARM) {
        instance_gpus_warm(data);
    } else if (frame->type == RUNNER_SCRAPE) {
        instance_scrape_take(i, frame);
    } else if (frame->type == RUNNER_BUSY) {
        busy_take(i, frame);
    } else if (frame->type == RUNNER_EXITED && i->meta.hold == HOLD_EXEC &&
               frame->arg <= HOLD_EXIT_CODE_MAX) {
        i->table->events.exited(i->table->events.data, i->id, (uint32_t)frame->arg, frame->data);
    }
}

static void on_cut(void *data, uint8_t type, uint64_t id)
{
    if (type == RUNNER_RESULT) {
        result_tell(data, id, STATUS_UNKNOWN, "the result was lost when the agent restarted",
                    (struct bytes){}, 0);
    }
}

static void on_sent(void *data, uint8_t type, uint64_t id)
{
    struct agent_instance *i = data;
    struct attempt_slot *slot =
        type == RUNNER_INVOKE ? attempt_file_find(&i->attempts, id) : nullptr;
    if (slot != nullptr) {
        slot->sent = ATTEMPT_SENT;
    }
}

/* The runner has closed its end: it exits, which the cell will report, or it is of no use any
 * more. */
static void on_channel_end(void *data)
{
    struct agent_instance *i = data;
    if (i->timer_open && !i->closing && !i->process_gone && !i->kill_sent) {
        /* One that was asked to end has its function's time to tidy up. */
        uint64_t grace_ms =
            i->end_asked ? i->meta.stop_grace_ms + STOP_MARGIN_MS : CHANNEL_END_GRACE_MS;
        (void)uv_timer_start(&i->end_timer, instance_on_end_timer, grace_ms, 0);
    }
}

struct status instance_channel_open(struct agent_instance *i, int fd, struct errmsg *msg)
{
    const struct runner_channel_events events = {i, on_frame, on_cut, on_sent, on_channel_end};
    TRY(runner_channel_open(&i->channel, i->table->config.loop, fd, i->id, &i->table->batch,
                            &events, msg));
    i->channel_open = true;
    i->handles++;
    instance_streams_lost(i);
    return status_ok();
}
