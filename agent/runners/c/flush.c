/* skep_flush: the output that a handler has gathered leaves as items, within the caller's
 * credit. */
#include "agent/runners/c/call.h"

#include <pthread.h>
#include <time.h>

enum { WAIT_MS_MAX = 1000 };

/* Under the lock. */
static void news_take(struct skep_call_state *s, struct channel_news news)
{
    (void)item_flow_allow(&s->flow, news.until);
    s->unread = s->unread || news.ended;
    if (news.canceled) {
        atomic_store(&s->canceled, true);
    }
}

bool skep_canceled(const struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    /* The thread that holds the lock is checking already. */
    if (!atomic_load(&s->canceled) && s->send_lock == nullptr &&
        pthread_mutex_trylock(&s->lock) == 0) {
        news_take(s, channel_look(s->channel, call->id, 0));
        (void)pthread_mutex_unlock(&s->lock);
    }
    return atomic_load(&s->canceled);
}

void call_wait(struct skep_call *call, uint64_t ms_max)
{
    struct skep_call_state *s = call->state;
    const uint64_t left_ms = skep_left_ms(call);
    ms_max = ms_max < WAIT_MS_MAX ? ms_max : WAIT_MS_MAX;
    const uint64_t ms = left_ms < ms_max ? left_ms : ms_max;
    if (s->send_lock == nullptr) {
        news_take(s, channel_look(s->channel, call->id, (int)ms));
        return;
    }
    const uint64_t until_ms = clock_ms() + ms;
    const struct timespec until = {(time_t)(until_ms / 1000), (long)(until_ms % 1000) * 1000000};
    (void)pthread_cond_timedwait(&s->news, &s->lock, &until);
}

enum status_code call_over_code(const struct skep_call *call)
{
    return atomic_load(&call->state->canceled) ? STATUS_CANCELED
           : skep_left_ms(call) == 0           ? STATUS_TIMEOUT
                                               : STATUS_OK;
}

/* Waits for credit, and counts an item of that size. */
static enum status_code item_begin(struct skep_call *call, size_t size, uint64_t *offset)
{
    struct skep_call_state *s = call->state;
    (void)pthread_mutex_lock(&s->lock);
    while (call_over_code(call) == STATUS_OK && !item_flow_is_open(&s->flow) && !s->unread) {
        call_wait(call, WAIT_MS_MAX);
    }
    enum status_code code = call_over_code(call);
    if (code == STATUS_OK && !item_flow_is_open(&s->flow)) {
        code = STATUS_CANCELED;
    }
    *offset = s->flow.offset;
    s->flow.offset += code == STATUS_OK ? item_cost(size) : 0;
    (void)pthread_mutex_unlock(&s->lock);
    return code;
}

bool call_send(struct skep_call_state *s, const struct runner_frame *frame)
{
    if (s->send_lock != nullptr) {
        (void)pthread_mutex_lock(s->send_lock);
    }
    const struct status sent = channel_send(s->channel, frame);
    if (s->send_lock != nullptr) {
        (void)pthread_mutex_unlock(s->send_lock);
    }
    return status_is_ok(sent);
}

static enum status_code item_send(struct skep_call *call, struct bytes data, bool more)
{
    struct skep_call_state *s = call->state;
    struct runner_frame item = {.type = RUNNER_ITEM,
                                .status = ITEM_KIND_NONE | (more ? RUNNER_ITEM_MORE : 0),
                                .id = call->id,
                                .data = data};
    const enum status_code code = item_begin(call, data.size, &item.arg);
    if (code != STATUS_OK) {
        return code;
    }
    return call_send(s, &item) ? STATUS_OK : STATUS_CANCELED;
}

int skep_flush(struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    if (s->output_error != STATUS_OK) {
        return -1;
    }
    enum status_code code = skep_canceled(call) ? STATUS_CANCELED : call_over_code(call);
    for (size_t at = 0; s->takes_items && code == STATUS_OK && at < s->output.size;) {
        const size_t rest = s->output.size - at, size = rest < ITEM_DATA_MAX ? rest : ITEM_DATA_MAX;
        code = item_send(call, bytes_of(s->output.data + at, size), size < rest);
        at += size;
    }
    if (code != STATUS_OK) {
        return call_output_failed(s, code);
    }
    if (s->takes_items) {
        s->output.size = 0;
    }
    return 0;
}

void call_notify(struct skep_call_state *s, struct channel_news news)
{
    (void)pthread_mutex_lock(&s->lock);
    news_take(s, news);
    (void)pthread_cond_signal(&s->news);
    (void)pthread_mutex_unlock(&s->lock);
}
