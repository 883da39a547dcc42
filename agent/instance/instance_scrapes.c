#include "agent/instance/instance_scrapes.h"

#include "agent/instance/instance.h"
#include "common/tenant_metrics.h"

#include <inttypes.h>
#include <string.h>

enum { SECOND_US = 1000000 };

static void waiters_answer(struct agent_instance *i, enum status_code code, const char *why,
                           struct bytes text)
{
    const struct instance_table_events *events = &i->table->events;
    const struct instance_scrape scrape = i->scrape;
    i->scrape.waiters_count = 0;
    for (size_t k = 0; k < scrape.waiters_count; k++) {
        const struct message answer = {
            .type = MESSAGE_METRICS_TEXT,
            .request = scrape.waiters[k].request,
            .metrics_text = {.code = code, .message = why, .leader = "", .text = text}};
        events->scraped(events->data, scrape.waiters[k].peer, i->meta.function.text, &answer);
    }
}

void instance_scrape_fail(struct agent_instance *i, enum status_code code, const char *why)
{
    waiters_answer(i, code, why, bytes_of(nullptr, 0));
}

/* ---- Requests ---- */

static struct status limits_check(struct instance_scrape *s, uint64_t now_us, struct errmsg *msg)
{
    if (now_us - s->second_us >= SECOND_US) {
        s->second_us = now_us;
        s->second_count = 0;
    }
    if (s->second_count == SCRAPES_A_SECOND_MAX || s->waiters_count == SCRAPE_WAITERS_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "an instance takes at most %d scrapes at once, and %d in a second",
                           SCRAPE_WAITERS_MAX, SCRAPES_A_SECOND_MAX);
    }
    s->second_count++;
    return status_ok();
}

struct status instance_scrape_request(struct instance_table *t, uint64_t peer,
                                      const struct message *m, struct errmsg *msg)
{
    const struct metrics_query *q = &m->metrics_query;
    struct agent_instance *i = instance_find(t, q->instance);
    if (i == nullptr || i->own || strcmp(i->meta.function.text, q->function) != 0) {
        return status_fail(msg, STATUS_NOT_FOUND, "the instance has ended");
    }
    if (i->phase != PHASE_RUNNING || !i->channel_open || instance_is_starting(i)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the instance is not ready");
    }
    if ((attempt_file_features(&i->attempts) & RUNNER_HAS_SCRAPES) == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the instance's runner cannot read metrics; see skep function restart");
    }
    struct instance_scrape *s = &i->scrape;
    const uint64_t now_us = instance_now_us();
    TRY(limits_check(s, now_us, msg));
    if (s->waiters_count == 0) {
        const struct runner_frame frame = {
            .type = RUNNER_SCRAPE, .id = now_us, .data = bytes_of(q->path, strlen(q->path))};
        bool queued;
        if (!status_is_ok(runner_channel_send(&i->channel, &frame, &queued))) {
            return status_fail(msg, STATUS_UNAVAILABLE, "the instance takes no requests");
        }
        s->begun_us = now_us;
    }
    s->waiters[s->waiters_count++] = (struct scrape_waiter){peer, m->request};
    return status_ok();
}

void instance_scrapes_tick(struct instance_table *t)
{
    const uint64_t now_us = instance_now_us();
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (i->scrape.waiters_count > 0 &&
            now_us - i->scrape.begun_us >= TENANT_METRICS_TIMEOUT_MS * UINT64_C(1000)) {
            instance_scrape_fail(i, STATUS_TIMEOUT,
                                 "the server has not answered the path of web.metrics in time");
        }
    }
}

/* ---- Results ---- */

/* Quotes nothing that the runner has written. */
static struct status result_check(const struct runner_frame *f, struct errmsg *msg)
{
    const enum status_code code = status_from_wire(f->status);
    if (code == STATUS_LIMIT || f->data.size > TENANT_METRICS_BYTES_MAX) {
        return status_fail(msg, STATUS_FAILED, "the server's metrics are over %d bytes",
                           TENANT_METRICS_BYTES_MAX);
    }
    if (code == STATUS_FAILED) {
        return status_fail(msg, STATUS_FAILED,
                           "the path of web.metrics got status %" PRIu64 " instead of 200", f->arg);
    }
    if (code != STATUS_OK) {
        return status_fail(msg, STATUS_FAILED, "the path of web.metrics got no complete response");
    }
    return status_ok();
}

/* The mask takes a limited size, so it gets whole lines. */
static struct status secrets_hide(struct agent_instance *i, struct buffer *text, struct errmsg *msg)
{
    if (i->mask_awaited) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the agent has just restarted");
    }
    for (size_t at = 0; at < text->size;) {
        size_t size = text->size - at;
        if (size > LOGMASK_OVERWRITE_BYTES_MAX) {
            const uint8_t *end = memrchr(text->data + at, '\n', LOGMASK_OVERWRITE_BYTES_MAX);
            if (end == nullptr) {
                return status_fail(msg, STATUS_FAILED,
                                   "a line of the server's metrics is over %d bytes",
                                   LOGMASK_OVERWRITE_BYTES_MAX);
            }
            size = (size_t)(end - (text->data + at)) + 1;
        }
        logmask_overwrite(&i->mask, text->data + at, size);
        at += size;
    }
    return status_ok();
}

static struct status result_copy(struct agent_instance *i, const struct runner_frame *f,
                                 struct buffer *text, struct errmsg *msg)
{
    TRY(result_check(f, msg));
    TRY(buffer_append(text, f->data.data, f->data.size));
    return secrets_hide(i, text, msg);
}

void instance_scrape_take(struct agent_instance *i, const struct runner_frame *f)
{
    if (i->scrape.waiters_count == 0 || f->id != i->scrape.begun_us) {
        return;
    }
    struct buffer text = {};
    struct errmsg msg = {.text = ""};
    const struct status s = result_copy(i, f, &text, &msg);
    if (status_is_ok(s)) {
        waiters_answer(i, STATUS_OK, "", bytes_of(text.data, text.size));
    } else {
        instance_scrape_fail(i, s.code, msg.text);
    }
    buffer_close(&text);
}
