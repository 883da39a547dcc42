#include "agent/sweeper.h"

#include "agent/instance/log_ages.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

enum { OF_RESULTS, OF_LOGS, OF_FILES, KINDS };

/* What the thread is to do. All zeros: nothing. */
struct chores {
    bool trim;
    char marker[MARKER_TEXT_BYTES];
    uint64_t peer, round; /* of a survey; round 0: none */
    uint64_t cluster_ms, limit_ms, asked_us;
    char needle[MARKER_NEEDLE_BYTES];
};

struct sweeper {
    struct sweeper_config config;
    uint64_t retention_ms;
    uint64_t trimmed_us; /* 0: never, or under another limit */
    struct chores next;
    /* The latest, applied at every trim: an instance may still be stopping at the first. */
    struct log_deletion deletions[LOG_DELETIONS_MAX];
    size_t deletions_count; /* ever */
    bool working;
    atomic_bool closing;
    void (*closed)(void *data);
    void *closed_data;
    /* The thread's, while it works. */
    uv_work_t work;
    struct chores now;
    struct log_ages ages;
    struct finding findings[KINDS];
};

static uint64_t now_us(void)
{
    return uv_hrtime() / 1000;
}

/* Left out is what holds code and memory from before any invocation, and running instances and
 * volumes, which no marker reaches. */
static void files_search(struct sweeper *s)
{
    static const char *const skip[] = {"chunks", "code",      "gvisor-probe", "images", "instances",
                                       "netns",  "snapshots", "volumes",      nullptr};
    const struct leftovers l = {.needle = s->now.needle,
                                .now_ms = s->now.cluster_ms + (now_us() - s->now.asked_us) / 1000,
                                .skip = skip,
                                .canceled = &s->closing};
    s->findings[OF_FILES].limit_ms = log_ages_limit_ms(&s->ages, false);
    if (l.needle[0] != '\0') {
        leftovers_search(&l, s->config.folder, &s->findings[OF_FILES]);
    }
}

static void on_work(uv_work_t *work)
{
    struct sweeper *s = work->data;
    struct errmsg msg = {.text = ""};
    s->ages.now_ms = clock_unix_ms(clock_real());
    if (s->now.trim) {
        log_ages_trim(&s->ages);
    }
    if (s->now.marker[0] != '\0' && !status_is_ok(log_ages_mark(&s->ages, s->now.marker, &msg))) {
        LOG_WARN("cannot write the tracer record", LOG_STR("why", msg.text));
    }
    if (s->now.round != 0) {
        log_ages_survey(&s->ages, &s->findings[OF_LOGS]);
        files_search(s);
    }
}

static void report(struct sweeper *s)
{
    const struct agent_results results = agent_core_results(s->config.core, now_us());
    struct finding *kept = &s->findings[OF_RESULTS];
    struct retention_finding rows[KINDS];
    kept->count = results.count;
    kept->age_ms = results.age_ms;
    kept->limit_ms = s->now.limit_ms;
    if (results.count > 0) {
        id_format(results.oldest, INVOCATION_PREFIX, kept->oldest);
    }
    for (size_t i = 0; i < KINDS; i++) {
        const struct finding *f = &s->findings[i];
        rows[i] = (struct retention_finding){f->kind,     f->count,  f->oldest, f->age_ms,
                                             f->limit_ms, f->marker, f->error};
    }
    const struct message m = {
        .type = MESSAGE_RETENTION_REPORT,
        .retention_report = {.round = s->now.round, .findings = rows, .findings_count = KINDS}};
    (void)s->config.send(s->config.data, s->now.peer, &m); /* Or the leader says `unknown`. */
}

static void release(struct sweeper *s)
{
    void (*closed)(void *data) = s->closed;
    void *data = s->closed_data;
    mem_free(s);
    closed(data);
}

static void on_work_done(uv_work_t *work, int status)
{
    struct sweeper *s = work->data;
    CHECK(status == 0);
    s->working = false;
    if (atomic_load(&s->closing)) {
        release(s);
        return;
    }
    if (s->now.round != 0) {
        report(s);
    }
    sweeper_tick(s);
}

void sweeper_tick(struct sweeper *s)
{
    if (s->working) {
        return;
    }
    uint64_t step_us = retention_of(s->retention_ms).step_ms * 1000;
    s->next.trim = s->trimmed_us == 0 || now_us() - s->trimmed_us >= step_us;
    if (!s->next.trim && s->next.marker[0] == '\0' && s->next.round == 0) {
        return;
    }
    s->trimmed_us = s->next.trim ? now_us() : s->trimmed_us;
    s->now = s->next;
    s->next = (struct chores){.trim = false};
    s->ages = (struct log_ages){.data = s->config.folder,
                                .keep_ms = s->config.logs_keep_ms,
                                .retention_ms = s->retention_ms};
    memcpy(s->ages.deletions, s->deletions, sizeof s->deletions);
    s->findings[OF_RESULTS] = (struct finding){.kind = "results"};
    s->findings[OF_LOGS] = (struct finding){.kind = "logs"};
    s->findings[OF_FILES] = (struct finding){.kind = "files"};
    s->working = true;
    s->work.data = s;
    CHECK(uv_queue_work(s->config.loop, &s->work, on_work, on_work_done) == 0);
}

void sweeper_limit(struct sweeper *s, uint64_t retention_ms)
{
    s->trimmed_us = retention_ms == s->retention_ms ? s->trimmed_us : 0;
    s->retention_ms = retention_ms;
}

void sweeper_delete_logs(struct sweeper *s, const struct logs_delete *order)
{
    struct log_deletion *d = &s->deletions[s->deletions_count++ % LOG_DELETIONS_MAX];
    (void)snprintf(d->space.text, sizeof d->space.text, "%s", order->space);
    d->before_ms = order->before_ms;
    s->trimmed_us = 0;
    sweeper_tick(s);
}

void sweeper_check(struct sweeper *s, uint64_t peer, const struct retention_check *check)
{
    struct chores *c = &s->next;
    if (check->marker[0] != '\0') {
        (void)snprintf(c->marker, sizeof c->marker, "%s", check->marker);
    }
    if (check->round != 0) {
        c->peer = peer;
        c->round = check->round;
        c->cluster_ms = check->now_ms;
        c->limit_ms = check->limit_ms;
        c->asked_us = now_us();
        (void)snprintf(c->needle, sizeof c->needle, "%s", check->needle);
    }
    sweeper_tick(s);
}

struct status sweeper_open(struct sweeper **out, const struct sweeper_config *config)
{
    struct sweeper *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->config = *config;
    *out = s;
    return status_ok();
}

void sweeper_close(struct sweeper *s, void (*closed)(void *data), void *data)
{
    atomic_store(&s->closing, true);
    s->closed = closed;
    s->closed_data = data;
    if (!s->working) {
        release(s);
    }
}
