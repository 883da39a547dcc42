/* The frames ITEM and CREDIT of an instance's runner. The core judges them (core_streams.c). */
#include "agent/instance/instance.h"

#include "common/runner/upload.h"

struct status instance_invoke_flags(const struct agent_instance *i, const struct invoke *v,
                                    uint8_t *flags, struct errmsg *msg)
{
    const bool http = v->kind == ITEM_KIND_HTTP;
    const uint8_t features = attempt_file_features(&i->attempts);
    if (v->body_follows && !http && (features & RUNNER_HAS_CALL_UPLOADS) == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           UPLOAD_UNSUPPORTED_TEXT
                           "a Python handler that has started since the node's upgrade; for other "
                           "functions, spawn takes 1 GiB");
    }
    if (v->body_follows && http && (features & RUNNER_HAS_UPLOADS) == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           UPLOAD_UNSUPPORTED_TEXT "a newer runner: restart the function");
    }
    if ((features & RUNNER_HAS_ITEMS) == 0) {
        *flags = 0;
        return http ? status_fail(msg, STATUS_UNSUPPORTED,
                                  "the function's runner is too old for HTTP requests")
                    : status_ok();
    }
    const bool is_explicit = v->stream == STREAM_OFF ? v->overflows : v->stream == STREAM_EXPLICIT;
    *flags = (uint8_t)((http ? RUNNER_FLAG_HTTP : 0) |
                       (v->body_follows ? RUNNER_FLAG_INPUT_IN_PARTS : 0) |
                       (v->stream != STREAM_OFF ? RUNNER_FLAG_ITEMS : 0) |
                       (is_explicit ? RUNNER_FLAG_EXPLICIT : 0));
    return status_ok();
}

void instance_stream_take(struct agent_instance *i, const struct runner_frame *f)
{
    const struct instance_table_events *events = &i->table->events;
    struct attempt_slot *slot = attempt_file_find(&i->attempts, f->id);
    if (slot == nullptr) {
        return;
    }
    slot->sent = ATTEMPT_STREAMS;
    slot->flags &= (uint16_t)~ATTEMPT_IS_HANDED;
    if (f->type == RUNNER_CREDIT) {
        const bool grows = (attempt_file_features(&i->attempts) & RUNNER_HAS_EXTRA) != 0;
        events->credit(events->data,
                       &(struct credit){.invocation = slot->invocation,
                                        .attempt = slot->attempt,
                                        .until = f->arg,
                                        .extra = grows ? STREAM_WINDOW_EXTRA_MAX : 0});
        return;
    }
    struct stream_item item = {.kind = f->status & RUNNER_KIND_MASK,
                               .data = f->data,
                               .more = (f->status & RUNNER_ITEM_MORE) != 0};
    events->item(events->data, &(struct items){.invocation = slot->invocation,
                                               .attempt = slot->attempt,
                                               .offset = f->arg,
                                               .items = &item,
                                               .items_count = 1});
}

void instance_streams_lost(struct agent_instance *i)
{
    for (uint32_t k = 0; k < attempt_file_slots(&i->attempts); k++) {
        const struct attempt_slot *slot = attempt_file_at(&i->attempts, k);
        if (slot != nullptr && slot->sent == ATTEMPT_STREAMS &&
            (slot->flags & ATTEMPT_IS_HANDED) == 0) {
            const struct attempt_report r = {
                .invocation = slot->invocation, .attempt = slot->attempt, .instance = i->id};
            i->table->events.stream_lost(i->table->events.data, &r);
        }
    }
}

void instance_streams_hand_over(struct agent_instance *i)
{
    const struct instance_table_events *events = &i->table->events;
    const bool has_all = !i->channel_open || i->channel.queue == nullptr;
    for (uint32_t k = 0; events->is_settled != nullptr && k < attempt_file_slots(&i->attempts);
         k++) {
        const struct attempt_slot *at = attempt_file_at(&i->attempts, k);
        if (at != nullptr && at->sent == ATTEMPT_STREAMS) {
            struct attempt_slot *slot = attempt_file_find(&i->attempts, at->token);
            const bool hands =
                has_all && events->is_settled(events->data, slot->invocation, slot->attempt);
            slot->flags =
                (slot->flags & (uint16_t)~ATTEMPT_IS_HANDED) | (hands ? ATTEMPT_IS_HANDED : 0);
        }
    }
}

static struct status items_send(struct agent_instance *i, const struct items *m)
{
    struct runner_frame frame = {.type = RUNNER_ITEM,
                                 .id = attempt_file_token(&i->attempts, m->invocation, m->attempt),
                                 .arg = m->offset};
    for (size_t k = 0; k < m->items_count; k++) {
        const struct stream_item *item = &m->items[k];
        bool queued;
        frame.status =
            (uint16_t)((item->kind & RUNNER_KIND_MASK) | (item->more ? RUNNER_ITEM_MORE : 0));
        frame.data = item->data;
        TRY(runner_channel_send(&i->channel, &frame, &queued));
        frame.arg += item_cost(item->data.size);
    }
    return status_ok();
}

static struct status credit_send(struct agent_instance *i, const struct credit *k)
{
    const struct runner_frame frame = {
        .type = RUNNER_CREDIT,
        .id = attempt_file_token(&i->attempts, k->invocation, k->attempt),
        .arg = k->until + k->extra};
    bool queued;
    return runner_channel_send(&i->channel, &frame, &queued);
}

/* A runner that is gone may have left its result in the channel; otherwise its end tells why. */
struct status instance_table_stream(struct instance_table *t, struct id128 instance,
                                    const struct message *m)
{
    struct agent_instance *i = instance_find(t, instance);
    if (i == nullptr || !i->channel_open) {
        return status_of(i != nullptr && i->phase == PHASE_RUNNING ? STATUS_UNAVAILABLE
                                                                   : STATUS_OK);
    }
    const struct status s =
        m->type == MESSAGE_CREDIT ? credit_send(i, &m->credit) : items_send(i, &m->items);
    return s.code == STATUS_UNAVAILABLE ? status_ok() : s;
}
