/* The items and the credit of a call that an instance has made (common/runner/item_kind.h). The
 * agent keeps no item: it checks the order and the credit, and passes the item on. */
#include "agent/core/core_request.h"

#include "proto/item_credit.h"

#include <endian.h>

#define UNREAD_TEXT "the stream broke off: the calling instance does not read its channel"
#define UNSENT_TEXT "the stream broke off: the node's connection is congested"

static bool answer(struct agent_core *c, const struct core_request *r, struct runner_answer a)
{
    a.id = r->id;
    a.invocation = r->invocation;
    return c->env.answer(c->env.data, r->asker.instance->id, &a);
}

static const char *items_receive(struct agent_core *c, struct core_request *r,
                                 const struct items *m)
{
    if (!items_take(&r->output, m)) {
        return "the stream broke off: an item was lost, or sent without credit";
    }
    r->invocation = m->invocation;
    for (const struct stream_item *item = m->items; item < m->items + m->items_count; item++) {
        const struct runner_answer a = {
            .state = (uint8_t)item->kind,
            .flags = item->more ? RUNNER_ANSWER_ITEM | RUNNER_ANSWER_MORE : RUNNER_ANSWER_ITEM,
            .data = item->data};
        if (!answer(c, r, a)) {
            return UNREAD_TEXT;
        }
    }
    return nullptr;
}

const char *core_request_stream_receive(struct agent_core *c, uint64_t now_us,
                                        struct core_request *r, const struct message *m)
{
    if (m->type == MESSAGE_ITEMS) {
        return items_receive(c, r, &m->items);
    }
    r->invocation = m->credit.invocation;
    (void)item_flow_credit(&r->input, m->credit.until);
    const struct window_request request =
        core_window_request(c, now_us, &r->asker.instance->function, m->credit.extra);
    const uint32_t extra = item_credit_extra(&r->input, &r->input_window, request);
    const uint64_t until = htole64(item_flow_until(&r->input) + extra);
    const struct runner_answer a = {.flags = RUNNER_ANSWER_CREDIT,
                                    .data = bytes_of(&until, sizeof until)};
    return answer(c, r, a) ? nullptr : UNREAD_TEXT;
}

const char *core_request_stream_send(struct agent_core *c, uint64_t now_us, struct core_request *r,
                                     const struct runner_ask *ask)
{
    struct stream_item item = {.kind = ask->priority, .data = ask->payload};
    struct message m = {.request = r->number};
    if (ask->kind == RUNNER_ASK_ITEM) {
        if (id_is_zero(r->invocation) ||
            !item_flow_take(&r->input, ask->delay_ms, item.data.size)) {
            return "the stream broke off: input was unexpected, or sent without credit";
        }
        m.type = MESSAGE_ITEMS;
        m.items = (struct items){
            .invocation = r->invocation, .offset = ask->delay_ms, .items = &item, .items_count = 1};
    } else if (item_credit_relay(&r->output, ask->delay_ms)) {
        m.type = MESSAGE_CREDIT;
        m.credit = (struct credit){.invocation = r->invocation,
                                   .until = item_flow_until(&r->output),
                                   .extra = core_instance_window_extend(
                                       c, now_us, r->asker.instance,
                                       (struct core_window){&r->output, &r->output_window},
                                       STREAM_WINDOW_EXTRA_MAX)};
    } else {
        return nullptr;
    }
    return core_send_for(c, r->peer, r->asker.instance->function.text, &m) ? nullptr : UNSENT_TEXT;
}

void core_request_stream_close(struct core_request *r)
{
    r->asker.instance->input_extra -= r->output_window.extra;
    stream_window_close(&r->output_window);
    stream_window_close(&r->input_window);
}
