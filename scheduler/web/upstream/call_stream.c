#include "scheduler/web/upstream/call_stream.h"

#include "proto/item_credit.h"

static bool items_take(struct call_stream *s, const struct items *m)
{
    uint64_t offset = m->offset;
    s->invocation = m->invocation;
    for (size_t i = 0; i < m->items_count; i++) {
        if (!item_flow_take(&s->output, offset, m->items[i].data.size)) {
            return false;
        }
        offset = s->output.offset;
    }
    return true;
}

struct verdict call_stream_take(struct call_stream *s, const struct message *answer)
{
    struct verdict v = {.code = STATUS_OK, .text = "", .leader = ""};
    bool whole = true;
    if (answer->type == MESSAGE_ITEMS) {
        whole = items_take(s, &answer->items);
    } else if (answer->type == MESSAGE_CREDIT) {
        s->invocation = answer->credit.invocation;
        (void)item_flow_credit(&s->input, answer->credit.until);
        s->input_offer = answer->credit.extra;
    } else {
        v = verdict_of(answer, MESSAGE_CALL_REPLY);
    }
    if (answer->type == MESSAGE_CALL_REPLY) {
        s->invocation = answer->call_reply.invocation;
        whole = v.code != STATUS_OK || answer->call_reply.offset == s->output.offset;
    }
    if (!whole) {
        v.code = STATUS_UNKNOWN;
        v.text = "a part of the output was lost";
    }
    return v;
}

static uint32_t window_grow(const struct upstream_request *r, struct item_flow *f,
                            struct stream_window *w, uint32_t extra_max)
{
    if (r->upstream == nullptr) { /* The call has ended. */
        return 0;
    }
    struct window_request request = upstream_request_window(r);
    request.extra_max = extra_max;
    return item_credit_extra(f, w, request);
}

void call_stream_consumed(struct call_stream *s, struct upstream_request *r)
{
    if (item_flow_consume(&s->output, s->output.offset)) {
        const struct credit k = {
            .invocation = s->invocation,
            .until = item_flow_until(&s->output),
            .extra = window_grow(r, &s->output, &s->output_window, STREAM_WINDOW_EXTRA_MAX)};
        upstream_request_tell(r, &(struct message){.type = MESSAGE_CREDIT, .credit = k});
    }
}

void call_stream_close(struct call_stream *s)
{
    stream_window_close(&s->output_window);
    stream_window_close(&s->input_window);
}

static void item_send(struct call_stream *s, struct upstream_request *r, enum item_kind kind,
                      struct bytes data)
{
    struct stream_item item = {.kind = kind, .data = data};
    upstream_request_tell(r, &(struct message){.type = MESSAGE_ITEMS,
                                               .items = {.invocation = s->invocation,
                                                         .offset = s->input.offset,
                                                         .items = &item,
                                                         .items_count = 1}});
    s->input.offset += item_cost(data.size);
}

size_t call_stream_send(struct call_stream *s, struct upstream_request *r, struct bytes data)
{
    size_t sent = 0;
    if (s->input.consumed > s->input_window.consumed) {
        (void)window_grow(r, &s->input, &s->input_window, s->input_offer);
    }
    while (sent < data.size && item_flow_is_open(&s->input)) {
        size_t size = data.size - sent < ITEM_DATA_MAX ? data.size - sent : ITEM_DATA_MAX;
        item_send(s, r, ITEM_KIND_HTTP, bytes_of(data.data + sent, size));
        sent += size;
    }
    return sent;
}

bool call_stream_send_end(struct call_stream *s, struct upstream_request *r)
{
    bool open = item_flow_is_open(&s->input);
    if (open) {
        item_send(s, r, ITEM_KIND_END, bytes_of(nullptr, 0));
    }
    return open;
}
