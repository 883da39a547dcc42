/* Instances: starting within the machine's capacity, stopping, ending. The agent is the last
 * judge of its own machine. */
#include "agent/core/core_internal.h"

#include "common/check.h"
#include "common/manifest/root.h"
#include "common/share.h"

#include <stdio.h>
#include <string.h>

struct core_instance *core_instance_find(const struct agent_core *c, struct id128 id)
{
    struct core_instance *i;
    HASH_FIND(hh, c->instances, &id, sizeof id, i);
    return i;
}

uint32_t core_instance_timeout_ms(const struct core_instance *i, uint64_t asked_ms)
{
    uint64_t ms = asked_ms != 0 ? asked_ms : i->timeout_ms;
    return ms == 0 || ms > ATTEMPT_TIMEOUT_MS_MAX ? ATTEMPT_TIMEOUT_MS_MAX : (uint32_t)ms;
}

void core_instance_report(const struct core_instance *i, struct instance_report *out)
{
    *out = (struct instance_report){
        .instance = i->id,
        .revision = i->revision,
        .function = i->function.text,
        .state = i->state,
        .concurrency = i->concurrency + (i->hold != HOLD_NONE),
        .inflight = i->inflight,
        .cpu_millis = i->cpu_millis,
        .memory_bytes = i->memory_bytes,
        .ready_memory_bytes = i->ready_memory_bytes,
        .startup_us = i->startup_us,
        .message = i->message,
        .gpus = i->gpus,
        .gpus_count = i->gpus_count,
        .gpu_share_millis = i->gpu_share_millis,
        .fetch_bytes = i->fetch_bytes,
        .fetched_bytes = i->fetched_bytes,
        .fetch_source = i->fetch_source.text,
        .turn = i->state == INSTANCE_STARTING ? i->turn : TURN_RUNS,
        .key = i->key,
        .hold = i->hold,
        .holder = i->holder,
        .background = i->background.is_reported,
    };
    if (i->state == INSTANCE_STARTING) {
        out->listeners = bytes_of(i->listeners, i->listeners_size);
    }
    if (i->start != nullptr) {
        out->origin = i->start->origin;
        out->origin_why = i->start->why;
        out->phases = i->start->phases;
        out->phases_count = i->start->phases_count;
    }
}

/* Without memory for it nothing is said of how the instance was made. */
static void start_keep(struct core_instance *i, const struct instance_report *how)
{
    if (how == nullptr || how->origin == nullptr) {
        return;
    }
    i->ready_memory_bytes = how->ready_memory_bytes;
    if (i->start == nullptr) {
        i->start = mem_zalloc(1, sizeof *i->start);
    }
    if (i->start != nullptr) {
        instance_start_keep(i->start, how);
    }
}

static void event_send(struct agent_core *c, struct instance_report *report, enum status_code code)
{
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT,
        .instance_event = {.report = report, .code = (uint32_t)code},
    };
    core_send_all(c, &m);
}

static void instance_event(struct agent_core *c, const struct core_instance *i,
                           enum status_code code)
{
    struct instance_report report;
    core_instance_report(i, &report);
    event_send(c, &report, code);
}

/* A start that comes to nothing, or a stop of what is not here. */
static void absent_event(struct agent_core *c, const struct start *s, struct id128 instance,
                         enum status_code code, const char *message)
{
    struct instance_report report = {
        .instance = instance,
        .function = s != nullptr ? s->spec->name : "",
        .state = INSTANCE_ENDED,
        .message = message,
    };
    if (s != nullptr) {
        report.revision = s->revision;
    }
    event_send(c, &report, code);
}

uint64_t core_cpu_reserved(const struct agent_core *c)
{
    uint64_t cpu_millis = 0;
    for (const struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        const bool starts = i->state == INSTANCE_STARTING && i->requests.count == 0;
        const bool works = i->inflight > i->waiting || i->background.is_reported;
        cpu_millis += starts || works ? i->cpu_millis : 0;
    }
    return cpu_millis;
}

static bool fits(const struct agent_core *c, uint32_t cpu_millis, uint64_t memory_bytes,
                 uint64_t cpu_taken, struct errmsg *msg)
{
    uint64_t cpu_free = cpu_taken < c->config.cpu_millis ? c->config.cpu_millis - cpu_taken : 0;
    uint64_t memory_free = c->memory_bytes_used < c->config.memory_bytes
                               ? c->config.memory_bytes - c->memory_bytes_used
                               : 0;
    if (cpu_millis > cpu_free) {
        status_ignore(status_fail(msg, STATUS_LIMIT, "cpu: %um requested, %llum of %um free",
                                  cpu_millis, (unsigned long long)cpu_free, c->config.cpu_millis));
        return false;
    }
    if (memory_bytes > memory_free) {
        status_ignore(status_fail(msg, STATUS_LIMIT,
                                  "memory: %llu bytes requested, %llu of %llu free",
                                  (unsigned long long)memory_bytes, (unsigned long long)memory_free,
                                  (unsigned long long)c->config.memory_bytes));
        return false;
    }
    return true;
}

static uint32_t concurrency_of(uint32_t wanted)
{
    if (wanted == 0) {
        return 1;
    }
    return wanted < AGENT_CONCURRENCY_MAX ? wanted : AGENT_CONCURRENCY_MAX;
}

/* Enters a new instance into the table and the sum. cpu_taken: what it has to fit beside. NOMEM,
 * LIMIT (with a message). */
static struct status instance_new(struct agent_core *c, const struct instance_report *r,
                                  uint64_t cpu_taken, struct core_instance **out,
                                  struct errmsg *msg)
{
    if (HASH_COUNT(c->instances) >= AGENT_INSTANCES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the node already has %d instances",
                           AGENT_INSTANCES_MAX);
    }
    if (!fits(c, r->cpu_millis, r->memory_bytes, cpu_taken, msg)) {
        return status_of(STATUS_LIMIT);
    }
    struct core_instance *i = mem_zalloc(1, sizeof *i);
    if (i == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->id = r->instance;
    i->hold = (enum hold_kind)r->hold;
    i->used = r->state == INSTANCE_READY;
    i->key = c->env.random != nullptr && i->hold == HOLD_NONE ? c->env.random(c->env.data) : 0;
    i->revision = r->revision;
    (void)snprintf(i->function.text, sizeof i->function.text, "%s", r->function);
    i->state = r->state;
    i->concurrency = concurrency_of(r->concurrency);
    i->cpu_millis = r->cpu_millis;
    i->memory_bytes = r->memory_bytes;
    i->gpu_share_millis = r->gpu_share_millis;
    i->startup_us = r->startup_us;
    i->due_us = NEVER_US;
    HASH_ADD(hh, c->instances, id, sizeof i->id, i);
    if (!HASH_IN(i)) {
        mem_free(i);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (!status_is_ok(core_gpus_hold(c, i, r->gpus, r->gpus_count))) {
        HASH_DEL(c->instances, i);
        mem_free(i);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    c->memory_bytes_used += i->memory_bytes;
    *out = i;
    return status_ok();
}

static void instance_free(struct agent_core *c, struct core_instance *i)
{
    CHECK(i->attempts == nullptr);
    CHECK(c->memory_bytes_used >= i->memory_bytes);
    c->memory_bytes_used -= i->memory_bytes;
    core_gpus_let_go(c, i);
    HASH_DEL(c->instances, i);
    mem_free(i->start);
    mem_free(i);
}

static void instance_startup_due(struct agent_core *c, uint64_t now_us, struct core_instance *i,
                                 uint64_t ms)
{
    if (ms == 0) {
        ms = STARTUP_TIMEOUT_MS_DEFAULT;
    }
    if (ms > STARTUP_TIMEOUT_MS_MAX) {
        ms = STARTUP_TIMEOUT_MS_MAX;
    }
    i->startup_ms = ms;
    i->due_us = after_ms(now_us, ms);
    core_due(c, i->due_us);
}

/* Tiny instances could otherwise take the node's whole table, or all of its ID ranges. */
static struct status share_check(const struct agent_core *c, const struct function_spec *f,
                                 struct errmsg *msg)
{
    const bool takes_range = c->config.id_ranges > 0 && spec_root_wants_writable(f);
    struct share_use all = {1, 1}, ranges = {1, 1};
    struct name space, other;
    qname_namespace(f->name, &space);
    for (const struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        qname_namespace(i->function.text, &other);
        const bool own = strcmp(space.text, other.text) == 0;
        all.total++;
        all.own += own;
        ranges.total += i->has_id_range;
        ranges.own += own && i->has_id_range;
    }
    if (all.own > 1 && !share_fits_within(all, AGENT_INSTANCES_MAX)) {
        return status_fail(msg, STATUS_LIMIT,
                           "the namespace %s has its share of the node's %d instances", space.text,
                           AGENT_INSTANCES_MAX);
    }
    if (takes_range && ranges.own > 1 && !share_fits_within(ranges, c->config.id_ranges)) {
        return status_fail(msg, STATUS_LIMIT,
                           "the namespace %s has its share of the node's %u cells.id_ranges",
                           space.text, c->config.id_ranges);
    }
    return status_ok();
}

void core_start(struct agent_core *c, uint64_t now_us, const struct start *s)
{
    struct core_instance *i = core_instance_find(c, s->instance);
    if (i != nullptr) {
        instance_event(c, i, STATUS_OK);
        return;
    }
    if (s->spec == nullptr || s->hold >= HOLD_KINDS) {
        c->stats.messages_unexpected++;
        return;
    }
    if (!agent_core_has_lease(c, now_us)) {
        c->stats.starts_refused++;
        absent_event(c, s, s->instance, STATUS_UNAVAILABLE, "the agent's lease has expired");
        return;
    }
    const struct instance_report report = {
        .instance = s->instance,
        .revision = s->revision,
        .function = s->spec->name,
        .state = INSTANCE_STARTING,
        .concurrency = s->spec->concurrency + s->spec->web_connections,
        .cpu_millis = s->spec->cpu_millis,
        .memory_bytes = s->spec->memory_bytes,
        .gpus = s->gpus,
        .gpus_count = s->gpus_count,
        .gpu_share_millis = s->spec->gpu_share_millis,
        .hold = s->hold,
    };
    struct errmsg msg = {};
    struct status status = core_gpus_check(c, s, &msg);
    if (status_is_ok(status) && s->disk_shared) {
        status = share_check(c, s->spec, &msg);
    }
    if (status_is_ok(status)) {
        status = instance_new(c, &report, core_cpu_reserved(c), &i, &msg);
    }
    if (!status_is_ok(status)) {
        c->stats.starts_refused++;
        c->gpu_changes += s->gpus_count > 0;
        absent_event(c, s, s->instance, status.code, msg.text);
        return;
    }
    status = c->env.start(c->env.data, s, &msg);
    if (!status_is_ok(status)) {
        c->stats.starts_failed++;
        core_gpus_doubt(c, i);
        instance_free(c, i);
        absent_event(c, s, s->instance, status.code, msg.text);
        return;
    }
    c->stats.starts++;
    i->has_id_range = spec_root_wants_writable(s->spec);
    i->timeout_ms = s->spec->timeout_ms;
    i->stop_grace_ms = s->spec->stop_grace_ms;
    i->idle_ms = s->spec->sandbox_idle_ms;
    instance_startup_due(c, now_us, i, s->spec->startup_timeout_ms);
}

struct status agent_core_adopt(struct agent_core *c, uint64_t now_us,
                               const struct instance_report *r, uint64_t timeout_ms)
{
    if (r->state != INSTANCE_READY && r->state != INSTANCE_STARTING) {
        return status_of(STATUS_INVALID);
    }
    if (core_instance_find(c, r->instance) != nullptr) {
        return status_of(STATUS_EXISTS);
    }
    struct core_instance *i;
    TRY(instance_new(c, r, 0, &i, nullptr)); /* The leader corrects an overbooked node. */
    start_keep(i, r);
    i->timeout_ms = timeout_ms;
    i->background.answered_us = now_us;
    if (i->state == INSTANCE_STARTING) {
        instance_startup_due(c, now_us, i, STARTUP_TIMEOUT_MS_DEFAULT);
    }
    return status_ok();
}

void agent_core_instance_startup(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                 uint64_t startup_ms)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr && i->state == INSTANCE_STARTING) {
        instance_startup_due(c, now_us, i, startup_ms);
    }
}

void agent_core_instance_grace(struct agent_core *c, struct id128 instance, uint64_t stop_grace_ms)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr) {
        i->stop_grace_ms = stop_grace_ms;
    }
}

void core_instance_kill(struct agent_core *c, struct core_instance *i, enum status_code code,
                        const char *message)
{
    if (i->killed) {
        return;
    }
    i->killed = true;
    i->due_us = NEVER_US;
    i->end_code = code;
    if (message[0] != '\0') {
        (void)snprintf(i->message, sizeof i->message, "%s", message);
    }
    if (i->state != INSTANCE_STOPPING) {
        i->state = INSTANCE_STOPPING;
        instance_event(c, i, STATUS_OK);
    }
    c->env.stop(c->env.data, i->id, true);
}

void core_instance_tell(struct agent_core *c, const struct core_instance *i)
{
    instance_event(c, i, STATUS_OK);
}

static void overrun_announce(struct agent_core *c, struct core_instance *i)
{
    if (i->state != INSTANCE_STOPPING) {
        (void)snprintf(i->message, sizeof i->message, "%s",
                       "its handler did not stop after a timeout or cancellation");
        i->state = INSTANCE_STOPPING;
        instance_event(c, i, STATUS_OK);
    }
}

void core_instance_overrun(struct agent_core *c, uint64_t now_us, struct core_instance *i)
{
    i->overrun = true;
    if (core_attempts_go_on(i)) {
        overrun_announce(c, i);
    }
    core_instance_idle(c, now_us, i);
}

void core_instance_shut(struct agent_core *c, struct core_instance *i)
{
    if (i->state == INSTANCE_READY) {
        (void)snprintf(i->message, sizeof i->message, "%s",
                       "its runner accepts no more invocations");
        i->state = INSTANCE_STOPPING;
        instance_event(c, i, STATUS_OK);
    }
}

static void overrun_kill(struct agent_core *c, struct core_instance *i)
{
    c->stats.kills++;
    core_instance_kill(c, i, STATUS_TIMEOUT,
                       "killed: its handler did not stop after a timeout or cancellation");
}

void core_instance_idle(struct agent_core *c, uint64_t now_us, struct core_instance *i)
{
    if (i->overrun && !i->killed && !core_attempts_go_on(i)) {
        /* The leader fails a call whose result the instance's end overtakes, so wait a moment. */
        if (!core_held_of(c, i->id)) {
            overrun_kill(c, i);
        } else if (i->due_us == NEVER_US) {
            i->due_us = after_ms(now_us, ATTEMPT_GRACE_MS);
            core_due(c, i->due_us);
            overrun_announce(c, i);
        }
        return;
    }
    const bool works = i->inflight > 0 || i->background.until_us != 0;
    if (i->state != INSTANCE_STOPPING || i->stop_passed || i->killed || works) {
        return;
    }
    i->stop_passed = true;
    i->due_us = after_ms(now_us, STOP_GRACE_MS + i->stop_grace_ms);
    core_due(c, i->due_us);
    c->env.stop(c->env.data, i->id, false);
}

void core_stop(struct agent_core *c, uint64_t now_us, const struct stop *s)
{
    struct core_instance *i = core_instance_find(c, s->instance);
    if (i == nullptr) {
        absent_event(c, nullptr, s->instance, STATUS_NOT_FOUND, "not on this node");
        return;
    }
    if (!i->stop_asked && !i->killed) {
        (void)snprintf(i->message, sizeof i->message, "stopped: %s", s->reason);
    }
    i->stop_asked = true;
    if (s->kill) {
        core_instance_kill(c, i, STATUS_OK, "");
        return;
    }
    if (i->state != INSTANCE_STOPPING) {
        i->state = INSTANCE_STOPPING;
        i->due_us = NEVER_US;
        instance_event(c, i, STATUS_OK);
    }
    core_background_advance(c, now_us, i);
    core_attempts_hurry(c, now_us, i);
    core_instance_idle(c, now_us, i);
}

void agent_core_instance_retire(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                const char *reason)
{
    const struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr && i->state == INSTANCE_READY) {
        core_stop(c, now_us, &(struct stop){.instance = instance, .reason = reason});
    }
}

void agent_core_instance_probed(struct agent_core *c, struct id128 instance, uint32_t result)
{
    const struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr && i->state == INSTANCE_READY) {
        struct instance_report report;
        core_instance_report(i, &report);
        report.probe = result;
        event_send(c, &report, STATUS_OK);
    }
}

void agent_core_instance_listens(struct agent_core *c, struct id128 instance,
                                 struct bytes listeners)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr || i->state != INSTANCE_STARTING ||
        i->listeners_reports == LISTENERS_REPORTS_MAX) {
        return;
    }
    struct listeners ports = listeners_decode(listeners);
    if (++i->listeners_reports == LISTENERS_REPORTS_MAX) {
        ports.count = 0; /* No later report could withdraw the ports. */
    }
    i->listeners_size = (uint8_t)listeners_encode(&ports, i->listeners).size;
    instance_event(c, i, STATUS_OK);
}

void agent_core_instance_turn(struct agent_core *c, uint64_t now_us, struct id128 instance,
                              enum instance_turn turn)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr || i->state != INSTANCE_STARTING) {
        return;
    }
    i->turn = turn;
    if (turn != TURN_RETURNED) {
        instance_startup_due(c, now_us, i, i->startup_ms);
    }
    instance_event(c, i, STATUS_OK); /* The leader has a clock of its own for starts. */
}

void agent_core_instance_fetch(struct agent_core *c, uint64_t now_us, struct id128 instance,
                               uint64_t done_bytes, uint64_t bytes, const char *source)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr || i->state != INSTANCE_STARTING || (bytes == 0 && i->fetch_bytes == 0)) {
        return;
    }
    if (bytes == 0) {
        i->fetched_bytes = 0;
        instance_startup_due(c, now_us, i, i->startup_ms);
    } else if (i->fetch_bytes == 0 || done_bytes > i->fetched_bytes) {
        i->fetched_bytes = done_bytes;
        i->due_us = after_ms(now_us, FETCH_STALL_MS_MAX);
        core_due(c, i->due_us);
    }
    i->fetch_bytes = bytes;
    (void)snprintf(i->fetch_source.text, sizeof i->fetch_source.text, "%s", source);
    instance_event(c, i, STATUS_OK); /* Each report restarts the leader's clock for the start. */
}

void agent_core_instance_ready(struct agent_core *c, uint64_t, struct id128 instance,
                               uint32_t concurrency, uint64_t startup_us,
                               const struct instance_report *how)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr || i->state != INSTANCE_STARTING) {
        return;
    }
    concurrency = concurrency_of(concurrency);
    if (concurrency < i->concurrency) {
        i->concurrency = concurrency;
    }
    i->state = INSTANCE_READY;
    i->startup_us = startup_us;
    start_keep(i, how);
    i->due_us = NEVER_US;
    struct instance_report report;
    core_instance_report(i, &report);
    report.notice = how != nullptr ? how->notice : nullptr;
    event_send(c, &report, STATUS_OK);
}

void agent_core_instance_ended(struct agent_core *c, uint64_t now_us, struct id128 instance,
                               enum status_code code, const char *message)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr) {
        return;
    }
    bool ours = i->killed && (i->end_code != STATUS_OK || i->stop_asked);
    if (ours) {
        const char *quote = strstr(message, ": ");
        if (code == STATUS_TIMEOUT && i->end_code == STATUS_TIMEOUT && quote != nullptr) {
            const size_t used = strlen(i->message);
            (void)snprintf(i->message + used, sizeof i->message - used, "%s", quote);
        }
        /* The signal that the cell died of is ours. */
        code = i->end_code;
    } else if (!(i->stop_asked && code == STATUS_OK)) {
        (void)snprintf(i->message, sizeof i->message, "%s", message);
        c->stats.crashes++;
        i->crowded_out = code == STATUS_NOMEM && i->state != INSTANCE_STARTING;
        if (code == STATUS_OK || i->crowded_out) {
            code = STATUS_CRASHED;
        }
    }
    i->state = INSTANCE_ENDED;
    core_attempts_crash(c, now_us, i, ours, i->message);
    CHECK(i->inflight == 0);
    core_requests_instance_end(c, i);
    if (!i->stop_asked || i->last_failed) {
        core_gpus_doubt(c, i);
    }
    instance_event(c, i, code);
    instance_free(c, i);
}

uint64_t core_instances_tick(struct agent_core *c, uint64_t now_us)
{
    uint64_t next_us = NEVER_US;
    struct core_instance *i;
    struct core_instance *tmp;
    HASH_ITER(hh, c->instances, i, tmp) {
        if (i->due_us > now_us) {
            next_us = i->due_us < next_us ? i->due_us : next_us;
        } else if (i->state == INSTANCE_STARTING && i->fetch_bytes > 0) {
            core_instance_kill(c, i, STATUS_UNAVAILABLE, "the fetch of its code and image stalled");
        } else if (i->state == INSTANCE_STARTING && i->turn == TURN_WAITS) {
            core_instance_kill(c, i, STATUS_UNAVAILABLE,
                               "too many other instances are starting on the node");
        } else if (i->state == INSTANCE_STARTING) {
            core_instance_kill(c, i, STATUS_TIMEOUT, "not ready within the startup timeout");
        } else if (i->overrun && !core_attempts_go_on(i)) {
            overrun_kill(c, i);
        } else {
            core_instance_kill(c, i, STATUS_OK, "");
        }
    }
    return next_us;
}

void core_instances_free(struct agent_core *c)
{
    struct core_instance *i;
    struct core_instance *tmp;
    HASH_ITER(hh, c->instances, i, tmp) {
        instance_free(c, i);
    }
}

void agent_core_instances(const struct agent_core *c,
                          void (*fn)(void *arg, const struct instance_report *r), void *arg)
{
    for (const struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        struct instance_report report;
        core_instance_report(i, &report);
        fn(arg, &report);
    }
}
