/* What the owner of a call sends after its payload. While the call's agent restarts, that waits
 * here, and the next agent process is told where the stream stands. If the old one has lost
 * anything, the offsets show it. */
#include "scheduler/router/router_internal.h"

#include "proto/items.h"

#include <string.h>

/* The data lies behind it. The runner's credit bounds these. */
struct router_input {
    struct stream_item item;
    uint64_t offset;
    struct router_input *prev, *next;
};

static void link_tell(struct router *r, struct router_call *c, const struct message *m)
{
    const char *lane = m->type != MESSAGE_ITEMS ? "" : c->key.function.text;
    c->broken = c->broken || !r->env.send(r->env.data, c->link->handle, lane, m);
    r->has_broken = r->has_broken || c->broken;
}

static void credit_send(struct router *r, struct router_call *c)
{
    const uint64_t until = item_flow_until(&c->output);
    const uint64_t extra = c->output.extended > until ? c->output.extended - until : 0;
    link_tell(r, c,
              &(struct message){.type = MESSAGE_CREDIT,
                                .credit = {.invocation = c->id,
                                           .attempt = c->attempt,
                                           .until = until,
                                           .extra = (uint32_t)extra}});
}

static void items_send(struct router *r, struct router_call *c, struct items items)
{
    items.invocation = c->id;
    items.attempt = c->attempt;
    link_tell(r, c, &(struct message){.type = MESSAGE_ITEMS, .items = items});
}

static void items_hold(struct router_call *c, const struct items *items)
{
    uint64_t offset = items->offset;
    for (const struct stream_item *item = items->items; item < items->items + items->items_count;
         item++) {
        struct router_input *held = mem_must(mem_alloc(sizeof *held + item->data.size));
        *held = (struct router_input){.item = *item, .offset = offset};
        held->item.data = bytes_of(held + 1, item->data.size);
        if (item->data.size > 0) {
            memcpy(held + 1, item->data.data, item->data.size);
        }
        offset += item_cost(item->data.size);
        DL_APPEND(c->held, held);
    }
}

void router_call_tell(struct router *r, struct router_call *c, const struct message *m)
{
    if (!c->committed || c->broken) {
        return;
    }
    if (m->type == MESSAGE_CREDIT) {
        const bool adds = item_flow_credit(&c->output, m->credit.until);
        (void)item_flow_extend(&c->output, m->credit.extra);
        if (adds && !c->link->stopping) {
            credit_send(r, c);
        }
        return;
    }
    (void)item_flow_extend(&c->input, STREAM_WINDOW_EXTRA_MAX); /* The agent knows the extra. */
    if (!items_take(&c->input, &m->items)) {
        c->broken = r->has_broken = true;
    } else if (c->link->stopping) {
        items_hold(c, &m->items);
    } else {
        items_send(r, c, m->items);
    }
}

void router_stream_free(struct router_call *c)
{
    struct router_input *held, *next;
    DL_FOREACH_SAFE(c->held, held, next) {
        mem_free(held);
    }
    c->held = nullptr;
}

void router_stream_release(struct router *r, struct router_call *c)
{
    for (struct router_input *held = c->held; held != nullptr; held = held->next) {
        items_send(r, c,
                   (struct items){.offset = held->offset, .items = &held->item, .items_count = 1});
    }
    router_stream_free(c);
    if (c->committed) {
        credit_send(r, c);
    }
}

void router_stream_resume(struct router *r, struct router_time now, struct router_call *c)
{
    struct stream_handover state = {.output_offset = c->output.offset,
                                    .output_until = item_flow_until(&c->output),
                                    .input_offset =
                                        c->held != nullptr ? c->held->offset : c->input.offset,
                                    .input_until = item_flow_until(&c->input),
                                    .body_asked = c->body_asked,
                                    .is_get = c->is_get,
                                    .lasts = c->lasts,
                                    .http_status = c->http_status,
                                    .age_ms = (now.mono_us - c->sent_us) / MS_US,
                                    .timeout_ms = c->timeout_ms};
    link_tell(r, c,
              &(struct message){.type = MESSAGE_INVOKE,
                                .invoke = {.invocation = c->id,
                                           .attempt = c->attempt,
                                           .instance = c->instance,
                                           .resumes = true,
                                           .streamed = &state,
                                           .streamed_count = 1}});
    if (!c->link->stopping) {
        router_stream_release(r, c);
    }
}
