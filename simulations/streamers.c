#include "simulations/streamers.h"

#include "simulations/instances.h"

#include <string.h>

enum { ITEMS_MAX = 100, BURST_MAX = 40, LARGE_EVERY = 23, SLOW_READ_MS = 400, LOST_PERMILLE = 2 };
enum { PACED_ITEMS_MAX = 8 };

static struct bytes item_of(const struct client_request *call, uint32_t hop, uint32_t index)
{
    static uint8_t data[ITEM_DATA_MAX];
    const uint64_t words[3] = {call->number, hop, index};
    memcpy(data, words, sizeof words);
    return bytes_of(data, (call->number + index) % LARGE_EVERY == 0 ? sizeof data : sizeof words);
}

/* ---- Callers ---- */

void streamers_plan(struct client_request *call)
{
    struct world *w = call->client->world;
    if (call->function->streams) {
        call->items = (uint32_t)world_between(w, 2, PACED_ITEMS_MAX);
        call->stays_open = world_chance(w, call->function->stays_open);
    } else if (world_has(w, FEATURE_STREAMS) && world_chance(w, 800)) {
        call->items = (uint32_t)world_between(w, 1, ITEMS_MAX);
    }
}

static void on_consumed(struct world *w, void *data, uint64_t offset)
{
    struct client_request *call = data;
    struct buffer *encode = &w->clients->encode;
    if (call->answered || !item_flow_consume(&call->flow, offset)) {
        return;
    }
    const struct message m = {
        .type = MESSAGE_CREDIT,
        .credit = {.invocation = call->invocation, .until = item_flow_until(&call->flow)}};
    encode->size = 0;
    const struct status encoded = message_encode(&m, encode);
    CHECK(status_is_ok(encoded));
    (void)network_send(w->network, call->handle, bytes_of(encode->data, encode->size));
}

void streamers_receive(struct sim_client *c, uint64_t handle, const struct message *m)
{
    struct world *w = c->world;
    struct client_request *call = c->all->calls[m->request / HOPS_MAX - 1];
    const unsigned long long number = call->number;
    if (call->answered || call->handle != handle || m->request % HOPS_MAX != call->hop) {
        world_fail(w, "call %llu got items after its answer", number);
        return;
    }
    for (size_t i = 0; i < m->items.items_count; i++) {
        const struct bytes data = m->items.items[i].data;
        if (!bytes_equal(data, item_of(call, call->hop, call->items_received++))) {
            world_fail(w, "call %llu got an item out of order", number);
        } else if (!item_flow_take(&call->flow, call->flow.offset, data.size)) {
            world_fail(w, "call %llu got an item beyond its credit", number);
        }
    }
    call->invocation = m->items.invocation;
    const bool slow = !w->calm && call->number % 3 == 0;
    world_after(w, 1 + (slow ? world_below(w, SLOW_READ_MS * MS_US) : 0), on_consumed, call,
                call->flow.offset);
}

void streamers_check_reply(const struct client_request *call, enum status_code code)
{
    if (code == STATUS_OK && call->items_received != call->items) {
        world_fail(call->client->world, "call %llu looks complete with %u of %u items",
                   (unsigned long long)call->number, call->items_received, call->items);
    }
}

/* ---- Handlers ---- */

bool streamers_send(struct run *r, uint32_t until)
{
    if (r->items_sent == until) {
        return true;
    }
    struct sim_agent *a = r->owner->agent;
    const bool reads = a->core != nullptr && !agent_paused(a);
    for (uint64_t n = reads ? world_between(a->world, 1, BURST_MAX) : 0;
         n > 0 && r->items_sent < until && item_flow_is_open(&r->flow); n--) {
        struct stream_item item = {.data = item_of(r->call, r->hop, r->items_sent++)};
        if (r->items_sent == r->call->items &&
            world_bug(a->world, SIMULATION_BUG_SHORT_STREAM, 50)) {
            break;
        }
        const struct items m = {.invocation = r->invocation,
                                .attempt = r->attempt,
                                .offset = r->flow.offset,
                                .items = &item,
                                .items_count = 1};
        r->flow.offset += item_cost(item.data.size);
        agent_item(a, &m);
    }
    return r->items_sent == until;
}

struct status streamers_credit(struct sim_agent *a, struct id128 instance, const struct message *m)
{
    CHECK(m->type == MESSAGE_CREDIT);
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        for (struct run *r = id_compare(i->id, instance) == 0 ? i->runs : nullptr; r != nullptr;
             r = r->next) {
            if (id_compare(r->invocation, m->credit.invocation) == 0) {
                (void)item_flow_credit(&r->flow, m->credit.until);
            }
        }
    }
    return status_ok();
}

bool streamers_lose(struct world *w, const struct message *m)
{
    return m->type == MESSAGE_ITEMS && world_has(w, FEATURE_LOST_ITEMS) && !w->calm &&
           world_chance(w, LOST_PERMILLE);
}
