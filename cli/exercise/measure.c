#include "cli/exercise/measure.h"

#include "cli/exercise/conductor.h"
#include "cli/exercise/workload.h"
#include "cli/load/load.h"
#include "common/check.h"
#include "common/mem.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    GRACE_MS = LOAD_PATIENCE_MS + 2000,
    CHECK_S = 55,
    CHECK_GRACE_MS = 10000,
    CHECK_OUTSTANDING = 256,
    SLOTS_MIN = 64,
    TTL_SPARE_MS = 15 * 60 * 1000, /* how much longer than the planned run results are kept */
    JOURNAL_BYTES_MAX = 1 << 30,
};

/* Spawns, or calls. */
struct measured_stream {
    struct measure *measure;
    struct samples *samples;
    struct load_options options;
    struct load *load;
    pthread_t thread;
    bool running;
    uint64_t tick_us, reached_us; /* the last tick; the last tick that was not isolated */
};

struct measure {
    struct client *client;
    const struct exercise_trial *trial;
    struct context context;
    struct measured_stream spawns, calls;
    FILE *journal; /* in memory, so that a killed run leaves no file */
    atomic_bool stopping;
    pthread_mutex_t lock; /* of what follows, while the streams run */
    struct findings findings;
    uint64_t last_ok_us;
};

/* ---- The streams' threads ---- */

static void sample_update(struct sample *r, enum load_news news, uint64_t at_us, uint64_t now_us)
{
    switch (news) {
    case LOAD_BEGUN:
        break;
    case LOAD_SUCCEEDED:
        r->succeeded = true;
        r->sent_us = at_us;
        r->answered_us = now_us;
        break;
    case LOAD_LIMITED:
        r->limited = true;
        break;
    case LOAD_ATTEMPT_FAILED:
        r->injected = true;
        break;
    case LOAD_FINISHED:
        r->finished_us = now_us;
        break;
    case LOAD_FAILED:
        r->failed = true;
        r->answered_us = r->succeeded ? r->answered_us : now_us;
        break;
    }
}

static void on_news(void *data, uint64_t number, enum load_news news, uint64_t at_us)
{
    struct measured_stream *s = data;
    struct measure *m = s->measure;
    uint64_t now_us = trial_now_us(m->trial), began_us = m->trial->began_monotonic_us;
    pthread_mutex_lock(&m->lock);
    if (news == LOAD_BEGUN && !samples_add(s->samples, at_us - began_us)) {
        m->findings.overflowed = true;
        atomic_store(&m->stopping, true);
    }
    if (number < s->samples->count) {
        sample_update(&s->samples->items[number], news, at_us - began_us, now_us);
    }
    if (news == LOAD_SUCCEEDED && now_us > m->last_ok_us) {
        m->last_ok_us = now_us;
    }
    pthread_mutex_unlock(&m->lock);
}

static bool on_tick(void *data, uint64_t monotonic_us, bool isolated)
{
    struct measured_stream *s = data;
    struct measure *m = s->measure;
    uint64_t now_us = monotonic_us - m->trial->began_monotonic_us;
    bool stalled = now_us - s->tick_us > STALL_US;
    s->reached_us = isolated && !stalled ? s->reached_us : now_us;
    if (stalled || now_us - s->reached_us > ISOLATION_US) {
        pthread_mutex_lock(&m->lock);
        findings_gap(&m->findings,
                     (struct gap){stalled ? s->tick_us : s->reached_us, now_us, stalled});
        pthread_mutex_unlock(&m->lock);
    }
    s->tick_us = now_us;
    return !atomic_load(&m->stopping);
}

static void *stream_run(void *data)
{
    struct measured_stream *s = data;
    load_run(s->load);
    return nullptr;
}

/* ---- Starting ---- */

static struct status stream_start(struct measured_stream *s, struct load_options o,
                                  struct errmsg *msg)
{
    struct measure *m = s->measure;
    if (o.rate_milli == 0) {
        return status_ok();
    }
    uint64_t slots = SLOTS_MIN + o.rate_milli * LOAD_PATIENCE_MS / 1000000;
    o.function = PROBE_FUNCTION;
    o.outstanding = (uint32_t)(slots < LOAD_SLOTS_MAX ? slots : LOAD_SLOTS_MAX);
    o.grace_ms = GRACE_MS;
    o.observer = (struct load_observer){.data = s, .on_news = on_news, .on_tick = on_tick};
    s->options = o;
    s->tick_us = s->reached_us = trial_now_us(m->trial);
    TRY(load_open(&s->load, &m->context, &o, msg));
    int error = pthread_create(&s->thread, nullptr, stream_run, s);
    s->running = error == 0;
    return s->running ? status_ok()
                      : status_fail(msg, STATUS_IO, "cannot start a thread: %s", strerror(error));
}

/* What has no answer by now has failed. */
static void stream_stop(struct measured_stream *s)
{
    if (s->running) {
        CHECK(pthread_join(s->thread, nullptr) == 0);
        s->running = false;
    }
    load_close(s->load);
    s->load = nullptr;
    for (size_t i = 0; i < s->samples->count; i++) {
        struct sample *r = &s->samples->items[i];
        if (!r->succeeded && !r->failed) {
            sample_update(r, LOAD_FAILED, 0, trial_now_us(s->measure->trial));
        }
    }
}

static void streams_stop(struct measure *m)
{
    atomic_store(&m->stopping, true);
    stream_stop(&m->spawns);
    stream_stop(&m->calls);
}

static uint64_t ttl_ms_of(const struct exercise *e)
{
    const uint64_t ms = TTL_SPARE_MS + exercise_length_ms(e);
    return ms < SPAWN_TTL_MS_MAX ? ms : SPAWN_TTL_MS_MAX;
}

static struct status streams_start(struct measure *m, struct exercise_trial *t, struct errmsg *msg)
{
    const struct exercise_load *load = &t->exercise->load;
    int fd = memfd_create("journal", MFD_CLOEXEC);
    if (fd < 0) {
        return status_fail(msg, STATUS_IO, "cannot create the journal: %s", strerror(errno));
    }
    m->journal = mem_must(fdopen(fd, "a"));
    (void)setvbuf(m->journal, nullptr, _IOLBF, 0);
    const uint32_t payload = (uint32_t)load->payload_bytes, least = sizeof PROBE_HOLD - 1;
    m->findings.from_us = m->last_ok_us = trial_now_us(t);
    TRY(stream_start(&m->spawns,
                     (struct load_options){.mode = LOAD_FINISH,
                                           .rate_milli = load->spawns_milli,
                                           .keys = trial_text(t, PROBE_HOLD "%s", t->id),
                                           .payload_bytes = payload > least ? payload : least,
                                           .ttl_ms = ttl_ms_of(t->exercise),
                                           .journal = m->journal},
                     msg));
    return stream_start(&m->calls,
                        (struct load_options){.mode = LOAD_CALL,
                                              .rate_milli = load->calls_milli,
                                              .payload_bytes = payload,
                                              .journal = m->journal},
                        msg);
}

struct status measure_start(struct measure **out, struct exercise_stage *stage, struct errmsg *msg)
{
    struct exercise_trial *t = &stage->trial;
    TRY(probe_deploy(stage->cli, stage->client, t, msg));
    struct measure *m = mem_must(mem_zalloc(1, sizeof *m));
    m->client = stage->client;
    m->context = stage->context;
    if (m->context.schedulers_count > LOAD_SERVERS_MAX) {
        m->context.schedulers_count = LOAD_SERVERS_MAX;
    }
    m->findings.schedulers = stage->view.schedulers_count;
    m->trial = t;
    m->spawns = (struct measured_stream){.measure = m, .samples = &m->findings.spawns};
    m->calls = (struct measured_stream){.measure = m, .samples = &m->findings.calls};
    CHECK(pthread_mutex_init(&m->lock, nullptr) == 0);
    const struct status s = streams_start(m, t, msg);
    if (!status_is_ok(s)) {
        measure_close(m);
        return s;
    }
    *out = m;
    return status_ok();
}

void measure_window(struct measure *m, uint64_t from_us, uint64_t to_us, struct measure_window *out)
{
    pthread_mutex_lock(&m->lock);
    *out = (struct measure_window){.spawns = samples_count(&m->findings.spawns, from_us, to_us),
                                   .calls = samples_count(&m->findings.calls, from_us, to_us),
                                   .last_ok_us = m->last_ok_us};
    pthread_mutex_unlock(&m->lock);
}

bool measure_may_recover(struct measure *m, struct span span)
{
    if (m == nullptr) {
        return false;
    }
    const struct bound limit = m->trial->exercise->criteria[CRITERION_RTO];
    const struct samples *spawns = &m->findings.spawns, *calls = &m->findings.calls;
    pthread_mutex_lock(&m->lock);
    const bool may = (spawns->count > 0 && subject_may_recover(spawns, span, limit, 0)) ||
                     (calls->count > 0 && subject_may_recover(calls, span, limit, 0));
    pthread_mutex_unlock(&m->lock);
    return may;
}

/* ---- Finishing ---- */

static struct status promises_check(struct measure *m, struct exercise_trial *t,
                                    const struct load_promises *promises, struct errmsg *msg)
{
    const struct load_options *spawned = &m->spawns.options;
    const struct load_options o = {.mode = LOAD_CHECK,
                                   .function = PROBE_FUNCTION,
                                   .keys = spawned->keys,
                                   .payload_bytes = spawned->payload_bytes,
                                   .ttl_ms = spawned->ttl_ms,
                                   .outstanding = CHECK_OUTSTANDING,
                                   .seconds = CHECK_S,
                                   .grace_ms = CHECK_GRACE_MS,
                                   .promises = promises};
    struct load *load = nullptr;
    TRY(load_open(&load, &m->context, &o, msg));
    load_run(load);
    const struct load_totals *n = load_totals(load);
    uint64_t unchecked = promises->count - n->started + n->open + n->failed;
    m->findings.recheck = (struct recheck){.acknowledged = promises->count,
                                           .done = n->done,
                                           .dead = n->dead + n->canceled,
                                           .lost = n->missing,
                                           .twice = n->changed + n->other_id,
                                           .unchecked = unchecked,
                                           .complete = unchecked == 0};
    if (n->first_failure[0] != '\0') {
        trial_note(t, "The first failure of the check: %s.", n->first_failure);
    }
    load_close(load);
    return status_ok();
}

static struct status journal_check(struct measure *m, struct exercise_trial *t, struct errmsg *msg)
{
    if (fflush(m->journal) != 0 || ferror(m->journal) != 0) {
        return status_fail(msg, STATUS_IO, "the journal could not be written");
    }
    const char *path = trial_text(t, "/proc/self/fd/%d", fileno(m->journal));
    TRY(input_read(path, JOURNAL_BYTES_MAX, &m->findings.journal, msg));
    struct load_promises promises = {.count = 0};
    struct status s = load_journal_read(path, &promises, msg);
    if (s.code == STATUS_INVALID) {
        m->findings.recheck.twice = 1; /* The journal contradicts itself. */
    }
    m->findings.recheck.complete = status_is_ok(s) && promises.count == 0;
    if (status_is_ok(s) && promises.count > 0) {
        s = promises_check(m, t, &promises, msg);
    }
    load_promises_close(&promises);
    return s;
}

void measure_finish(struct measure *m, struct exercise_trial *t)
{
    uint64_t to_us = trial_now_us(t);
    streams_stop(m);
    m->findings.to_us = to_us;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(journal_check(m, t, &msg))) {
        trial_note(t, "The check of the journal stopped: %s.", msg.text);
    }
    findings_apply(&m->findings, t);
}

const struct findings *measure_findings(const struct measure *m)
{
    return m == nullptr ? nullptr : &m->findings;
}

void measure_close(struct measure *m)
{
    if (m == nullptr) {
        return;
    }
    streams_stop(m);
    probe_remove(m->client, m->trial->id);
    if (m->journal != nullptr) {
        (void)fclose(m->journal);
    }
    findings_close(&m->findings);
    pthread_mutex_destroy(&m->lock);
    mem_free(m);
}
