#include "common/injector/injector.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/disk_fault.h"
#include "common/injector/fault_order.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/link_fault.h"
#include "proto/drill.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>
#include <uv.h>

enum {
    START_MS = 10,    /* from the order to the fault: the answer leaves meanwhile */
    DISK_TURN_MS = 2, /* the replica starts a delayed append in the first turn after it is due */
};

/* UNUSED -> ORDERED -> ACTIVE -> ENDED; ORDERED -> ENDED by a stop; ENDED -> ORDERED for a new
 * step, oldest first. */
enum step_state { STEP_UNUSED, STEP_ORDERED, STEP_ACTIVE, STEP_ENDED };

struct injector_step {
    enum step_state state;
    struct id128 run;
    uint32_t number;
    enum fault_kind kind;
    uint32_t hold_ms, delay_ms;
    uint64_t ordered_us, started_us;
    uint64_t total_before;   /* the fault's counter at the start */
    uint64_t held_us, count; /* once it has ended */
};

struct injector {
    struct injector_config config;
    uv_timer_t timer;
    struct injector_step steps[INJECTOR_STEPS_MAX];
    struct fault_order taken;   /* the latest drill */
    struct fault_order network; /* of the network fault that is ordered or active */
    struct link_fault link;
    uint64_t paused_ms;
    bool marked; /* FAULT_EXERCISED_FILE was created */
    struct errmsg message;
};

static uint64_t now_us(void)
{
    return uv_hrtime() / 1000;
}

static void stop_run(struct injector *j, struct id128 run, const char *why);

/* ---- The faults ---- */

static void mark_path(const struct injector *j, const char *name, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s", j->config.data, name);
}

static bool mark_create(const struct injector *j, const char *name)
{
    char path[PATH_MAX];
    mark_path(j, name, path);
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return fd >= 0;
}

static void kill_start(struct injector *j, const struct injector_step *)
{
    (void)mark_create(j, FAULT_KILLED_FILE);
    (void)kill(getpid(), SIGKILL);
}

/* Blocks the loop. A signal, such as that of `systemctl stop`, ends the pause early. The exit of an
 * agent's child must not. */
static void pause_start(struct injector *j, const struct injector_step *s)
{
    const struct timespec hold = {.tv_sec = s->hold_ms / 1000,
                                  .tv_nsec = (long)(s->hold_ms % 1000) * 1000000};
    sigset_t child, before;
    (void)sigemptyset(&child);
    (void)sigaddset(&child, SIGCHLD);
    (void)pthread_sigmask(SIG_BLOCK, &child, &before);
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &hold, nullptr);
    (void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
    j->paused_ms += (now_us() - s->started_us) / 1000;
    uv_update_time(j->timer.loop);
}

static uint64_t pause_total(const struct injector *j)
{
    return j->paused_ms;
}

static bool network_affects(void *data, const struct identity *peer)
{
    const struct injector *j = data;
    return fault_order_affects(&j->network, peer);
}

static void network_recalled(void *data)
{
    struct injector *j = data;
    stop_run(j, j->link.run, "stopped");
}

static void clients_cut(const struct injector *j, bool is_cut)
{
    if (j->network.cuts_clients && j->config.cut_clients != nullptr) {
        j->config.cut_clients(j->config.owner, is_cut);
    }
}

static void network_start(struct injector *j, const struct injector_step *s)
{
    j->link.run = s->run;
    j->link.delay_ms = s->delay_ms;
    j->link.started_ms = (int64_t)uv_now(j->timer.loop);
    link_fault_start(&j->link);
    clients_cut(j, true);
}

static void network_end(struct injector *j)
{
    link_fault_end();
    clients_cut(j, false);
}

static uint64_t network_total(const struct injector *j)
{
    return j->link.frames;
}

/* Below raft.free_min a leader refuses writes; below half of it a follower would drop entries. */
static void full_start(struct injector *j, const struct injector_step *)
{
    disk_fault_set_free(j->config.free_bytes_min - j->config.free_bytes_min / 4);
}

static void full_end(struct injector *)
{
    disk_fault_set_free(0);
}

static uint64_t full_total(const struct injector *)
{
    return disk_fault_full_total();
}

static void slow_start(struct injector *, const struct injector_step *s)
{
    disk_fault_set_delay(s->delay_ms);
}

static void slow_end(struct injector *)
{
    disk_fault_set_delay(0);
}

static uint64_t slow_total(const struct injector *)
{
    return disk_fault_delayed_total();
}

/* Faults with the same start exclude each other. */
static const struct fault_row {
    void (*start)(struct injector *j, const struct injector_step *s);
    void (*end)(struct injector *j);             /* NULL: the fault is over when start returns */
    uint64_t (*total)(const struct injector *j); /* rises while the fault has an effect */
} rows[FAULT_KINDS_COUNT_] = {
    [FAULT_PROCESS_KILL] = {kill_start, nullptr, nullptr},
    [FAULT_PROCESS_PAUSE] = {pause_start, nullptr, pause_total},
    [FAULT_NET_CUT] = {network_start, network_end, network_total},
    [FAULT_NET_SLOW] = {network_start, network_end, network_total},
    [FAULT_DISK_FULL] = {full_start, full_end, full_total},
    [FAULT_DISK_SLOW] = {slow_start, slow_end, slow_total},
};

/* ---- Steps ---- */

static bool is_open(const struct injector_step *s)
{
    return s->state == STEP_ORDERED || s->state == STEP_ACTIVE;
}

static uint64_t total_of(const struct injector *j, const struct injector_step *s)
{
    return rows[s->kind].total != nullptr ? rows[s->kind].total(j) : 0;
}

static void step_measure(const struct injector *j, struct injector_step *s)
{
    if (s->state == STEP_ACTIVE) {
        s->held_us = now_us() - s->started_us;
        s->count = total_of(j, s) - s->total_before;
    }
}

static void step_end(struct injector *j, struct injector_step *s, const char *why)
{
    char run[ID_STRING_BYTES];
    step_measure(j, s);
    if (s->state == STEP_ACTIVE && rows[s->kind].end != nullptr) {
        rows[s->kind].end(j);
    }
    s->state = STEP_ENDED;
    id_format(s->run, EXERCISE_RUN_PREFIX, run);
    LOG_WARN("exercise fault ended", LOG_STR("fault", fault_kind_name(s->kind)),
             LOG_STR("run", run), LOG_UINT("step", s->number), LOG_STR("why", why),
             LOG_UINT("held_ms", s->held_us / 1000), LOG_UINT("count", s->count));
}

static void step_start(struct injector *j, struct injector_step *s)
{
    char run[ID_STRING_BYTES];
    id_format(s->run, EXERCISE_RUN_PREFIX, run);
    LOG_WARN("exercise fault started", LOG_STR("fault", fault_kind_name(s->kind)),
             LOG_STR("run", run), LOG_UINT("step", s->number), LOG_UINT("hold_ms", s->hold_ms));
    s->state = STEP_ACTIVE;
    s->started_us = now_us();
    s->total_before = total_of(j, s);
    rows[s->kind].start(j, s);
    if (rows[s->kind].end == nullptr) {
        step_end(j, s, "expired");
    }
}

static uint64_t step_due_us(const struct injector_step *s)
{
    if (s->state == STEP_ORDERED) {
        return s->ordered_us + (uint64_t)START_MS * 1000;
    }
    return s->state == STEP_ACTIVE ? s->started_us + (uint64_t)s->hold_ms * 1000 : UINT64_MAX;
}

static void on_timer(uv_timer_t *timer);

static void timer_arm(struct injector *j)
{
    uint64_t due_us = UINT64_MAX, now = now_us();
    for (const struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        due_us = step_due_us(s) < due_us ? step_due_us(s) : due_us;
    }
    if (due_us == UINT64_MAX) {
        return;
    }
    /* At least 1 ms: the loop sends what is queued before the timer fires. */
    uint64_t wait_ms = due_us > now ? (due_us - now) / 1000 + 1 : 1;
    if (disk_fault_delay_ms() != 0 && wait_ms > DISK_TURN_MS) {
        wait_ms = DISK_TURN_MS;
    }
    CHECK(uv_timer_start(&j->timer, on_timer, wait_ms, 0) == 0);
}

static void on_timer(uv_timer_t *timer)
{
    struct injector *j = timer->data;
    for (struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        if (step_due_us(s) > now_us()) {
            continue;
        }
        if (s->state == STEP_ORDERED) {
            step_start(j, s);
        } else {
            step_end(j, s, "expired");
        }
    }
    timer_arm(j);
}

static void stop_run(struct injector *j, struct id128 run, const char *why)
{
    for (struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        if (is_open(s) && (id_is_zero(run) || id_compare(s->run, run) == 0)) {
            step_end(j, s, why);
        }
    }
}

static struct injector_step *step_find(struct injector *j, const struct drill *d)
{
    for (struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        if (s->state != STEP_UNUSED && s->number == d->step && id_compare(s->run, d->run) == 0) {
            return s;
        }
    }
    return nullptr;
}

/* ---- Orders ---- */

static struct status order_check(struct injector *j, const struct drill *d, struct errmsg *msg)
{
    TRY(fault_order_parse(d, &j->taken, msg));
    enum fault_kind kind = j->taken.kind;
    if ((kind == FAULT_DISK_FULL || kind == FAULT_DISK_SLOW) && !j->config.has_log) {
        return status_fail(msg, STATUS_UNSUPPORTED, "%s applies only to schedulers", d->fault);
    }
    if ((j->config.allow >> kind & 1) == 0) {
        return status_fail(
            msg, STATUS_DENIED,
            "%s is not in drill.allow of %s, which allow_faults in a cluster file sets", d->fault,
            j->config.file);
    }
    if (kind == FAULT_DISK_FULL && j->config.free_bytes_min == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "disk.full would have no effect: raft.free_min is 0 in %s",
                           j->config.file);
    }
    for (const struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        if (is_open(s) && rows[s->kind].start == rows[kind].start) {
            return status_fail(msg, STATUS_CONFLICT, "%s of step %u is still active",
                               fault_kind_name(s->kind), s->number);
        }
    }
    return status_ok();
}

/* Records the order that order_check has accepted, in place of the oldest step that has ended. */
static struct injector_step *order_accept(struct injector *j, const struct drill *d)
{
    static_assert(INJECTOR_STEPS_MAX > (int)FAULT_KINDS_COUNT_, "some step is not open");
    struct injector_step *oldest = nullptr;
    for (struct injector_step *s = j->steps; s < j->steps + INJECTOR_STEPS_MAX; s++) {
        if (!is_open(s) && (oldest == nullptr || s->ordered_us < oldest->ordered_us)) {
            oldest = s;
        }
    }
    CHECK(oldest != nullptr);
    *oldest = (struct injector_step){.state = STEP_ORDERED,
                                     .run = d->run,
                                     .number = d->step,
                                     .kind = j->taken.kind,
                                     .hold_ms = j->taken.hold_ms,
                                     .delay_ms = j->taken.delay_ms,
                                     .ordered_us = now_us()};
    if (rows[oldest->kind].start == network_start) {
        j->network = j->taken;
    }
    uv_update_time(j->timer.loop);
    timer_arm(j);
    return oldest;
}

void injector_take(struct injector *j, const struct drill *d, struct drill_state *out)
{
    *out = (struct drill_state){.run = d->run, .step = d->step, .message = ""};
    if (j == nullptr) {
        out->state = DRILL_REFUSED;
        out->message = "the daemon is stopping";
        return;
    }
    if (!j->marked && j->config.allow != 0) {
        j->marked = mark_create(j, FAULT_EXERCISED_FILE);
    }
    if (d->stop) {
        stop_run(j, d->run, "stopped");
    }
    /* A repeated order finds its step, and so prolongs nothing. */
    struct injector_step *s = d->check ? nullptr : step_find(j, d);
    if (s == nullptr && !d->stop && !d->status) {
        j->message.text[0] = '\0';
        bool able = status_is_ok(order_check(j, d, &j->message));
        out->state = able ? DRILL_ABLE : DRILL_REFUSED;
        out->message = j->message.text;
        s = able && !d->check ? order_accept(j, d) : nullptr;
    }
    if (s != nullptr) {
        step_measure(j, s);
        out->state = is_open(s) ? DRILL_ACTIVE : DRILL_ENDED;
        out->held_us = s->held_us;
        out->count = s->count;
    }
}

struct injector *injector_new(uv_loop_t *loop, const struct injector_config *config)
{
    char path[PATH_MAX];
    struct injector *j = mem_zalloc(1, sizeof *j);
    if (j == nullptr) {
        return nullptr;
    }
    j->config = *config;
    j->link =
        (struct link_fault){.data = j, .affects = network_affects, .on_recall = network_recalled};
    CHECK(uv_timer_init(loop, &j->timer) == 0);
    j->timer.data = j;
    mark_path(j, FAULT_KILLED_FILE, path);
    if (unlink(path) == 0) {
        LOG_INFO("restarted after the exercise fault process.kill");
    }
    return j;
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void injector_close(struct injector *j)
{
    if (j != nullptr) {
        stop_run(j, (struct id128){}, "the daemon is stopping");
        uv_close((uv_handle_t *)&j->timer, on_closed);
    }
}
