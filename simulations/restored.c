#include "simulations/restored.h"

#include "simulations/agents.h"
#include "simulations/checks.h"
#include "simulations/errands.h"
#include "simulations/faults.h"
#include "simulations/population.h"
#include "simulations/spawners.h"

#include <string.h>

enum {
    POLL_MS = 50,
    PIECES = 3,
    PIECE_BYTES_MAX = 512 << 10,
    ENDS_MS = 90000, /* a function that did not start backs off for up to 30 s */
    GAP_MS_MAX = 60000,
};

struct restorer {
    struct world *world;
    const struct world *first;
    const struct saved *saved;
    struct endpoint *endpoint;
    uint64_t handles[SCHEDULERS_MAX];
    struct scheduler *leader; /* takes all of it */
    size_t payloads_taken;
    struct id128 id;
    size_t offset; /* of the state */
    struct arena decode;
    struct buffer encode;
};

static void try_later(struct restorer *r);

/* ---- The state ---- */

static void restored(struct restorer *r);
static void piece_put(struct restorer *r);

static void next_piece(struct world *, void *data, uint64_t)
{
    piece_put(data);
}

static void on_piece(void *data, struct status status, const char *message, uint64_t)
{
    struct restorer *r = data;
    if (status_is_ok(status)) {
        world_after(r->world, 0, next_piece, r, 0);
    } else if (status.code == STATUS_NOT_LEADER || status.code == STATUS_UNKNOWN ||
               status.code == STATUS_LIMIT) {
        try_later(r);
    } else {
        world_fail(r->world, "the backup cannot be restored: %s %s", status_name(status.code),
                   message);
    }
}

static void piece_put(struct restorer *r)
{
    const struct buffer *state = &r->saved->state;
    size_t size = state->size / PIECES + 1, left = state->size - r->offset;
    if (left == 0) {
        restored(r);
        return;
    }
    size = size > PIECE_BYTES_MAX ? PIECE_BYTES_MAX : size;
    size = size > left ? left : size;
    const struct command cmd = {
        .type = COMMAND_RESTORE,
        .by = "user/operator",
        .command_restore = {.restore = r->id,
                            .offset = r->offset,
                            .total = state->size,
                            .data = bytes_of(state->data + r->offset, size)}};
    struct errmsg msg = {.text = ""};
    struct status judged = core_restore_judge(r->leader->core, &cmd.command_restore, &msg);
    if (!status_is_ok(judged)) {
        world_fail(r->world, "the backup is refused: %s", msg.text);
        return;
    }
    r->offset += size;
    core_submit(r->leader->core, scheduler_time(r->leader), &cmd, on_piece, r);
}

/* ---- The payloads ---- */

static void on_message(void *data, uint64_t handle, struct endpoint *peer, struct bytes payload)
{
    struct restorer *r = data;
    struct message m;
    struct errmsg msg = {.text = ""};
    arena_reset(&r->decode);
    struct status decoded = message_decode(payload, &r->decode, &m, &msg);
    CHECK(status_is_ok(decoded));
    if (m.type != MESSAGE_PAYLOAD_HAVE || r->leader == nullptr || peer->owner != r->leader ||
        handle != r->handles[r->leader->number]) {
        return;
    }
    if (m.payload_have.code != STATUS_OK) {
        world_fail(r->world, "%s does not take a payload of the backup: %s", peer->name,
                   status_name(status_from_wire(m.payload_have.code)));
    } else if (++r->payloads_taken == r->saved->payloads_count) {
        piece_put(r);
    }
}

static void payloads_put(struct restorer *r)
{
    uint64_t handle = r->handles[r->leader->number];
    for (size_t i = 0; i < r->saved->payloads_count; i++) {
        const struct saved_payload *p = &r->saved->payloads[i];
        const struct message m = {
            .type = MESSAGE_PAYLOAD_PUT,
            .request = i + 1,
            .payload_put = {.digest = p->digest, .data = bytes_of(p->data.data, p->data.size)}};
        r->encode.size = 0;
        CHECK(status_is_ok(message_encode(&m, &r->encode)));
        (void)network_send(r->world->network, handle, bytes_of(r->encode.data, r->encode.size));
    }
    if (r->saved->payloads_count == 0) {
        piece_put(r);
    }
}

static void try_restore(struct world *w, void *data, uint64_t)
{
    struct restorer *r = data;
    r->leader = schedulers_leader(w->schedulers);
    if (r->leader == nullptr || r->handles[r->leader->number] == 0 ||
        core_cluster_version(r->leader->core) < r->saved->version) {
        try_later(r);
        return;
    }
    r->id = (struct id128){world_random(w), world_random(w)};
    r->offset = 0;
    r->payloads_taken = 0;
    payloads_put(r);
}

static void try_later(struct restorer *r)
{
    r->leader = nullptr;
    world_after(r->world, POLL_MS * MS_US, try_restore, r, 0);
}

/* ---- The end ---- */

static void finish(struct world *w, void *, uint64_t)
{
    if (spawners_outstanding(w->spawners) > 0) {
        world_after(w, POLL_MS * MS_US, finish, nullptr, 0);
        return;
    }
    w->done = true;
}

static void wait_for_ends(struct world *w, void *, uint64_t since_us)
{
    if (checks_queued(w->checks) > 0 && world_now(w) < since_us + ENDS_MS * MS_US) {
        world_after(w, POLL_MS * MS_US, wait_for_ends, nullptr, since_us);
        return;
    }
    spawners_verify(w->spawners);
    finish(w, nullptr, 0);
}

/* All of the backup is there: the ledger goes on from its state. */
static void restored(struct restorer *r)
{
    struct world *w = r->world;
    world_trace(w, "restored");
    errands_resume(w->errands, r->first->errands, r->saved->promised, r->saved->errands,
                   core_catalog(r->leader->core));
    if (world_chance(w, 300)) {
        world_after(w, world_below(w, 2 * SECOND_US), faults_power, nullptr, 0);
    }
    wait_for_ends(w, nullptr, world_now(w));
}

/* ---- The world ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct restorer *r = data;
    const struct scheduler *s = peer->owner;
    r->handles[s->number] = handle;
}

static void on_closed(void *data, uint64_t handle)
{
    struct restorer *r = data;
    for (uint32_t i = 0; i < SCHEDULERS_MAX; i++) {
        r->handles[i] = r->handles[i] == handle ? 0 : r->handles[i];
    }
}

/* The same machines for its functions. */
static void agents_like(struct agents *all, const struct agents *first)
{
    for (uint32_t i = 0; i < all->count; i++) {
        all->each[i].cpu_millis = first->each[i].cpu_millis;
        all->each[i].memory_bytes = first->each[i].memory_bytes;
    }
}

void restored_run(struct world *first, const struct saved *saved)
{
    struct world w = {.features = FEATURE_BIT(PAYLOADS) | FEATURE_BIT(POWER_FAILURES),
                      .shape = {.schedulers = 3, .agents = first->agents->count, .spawners = 1},
                      .restored = true,
                      .calm = true,
                      .trace = first->trace,
                      .bug = first->bug};
    population_open(&w, world_random(first));
    w.unix_ahead_ms = saved->unix_ms + world_below(first, GAP_MS_MAX) - world_unix_ms(&w);
    struct restorer r = {.world = &w, .first = first, .saved = saved};
    const struct endpoint_events events = {
        .data = &r, .opened = on_opened, .closed = on_closed, .message = on_message};
    agents_like(w.agents, first->agents);
    r.endpoint = network_endpoint(w.network, "restorer", ROLE_USER, &events, nullptr);
    population_start(&w);
    spawners_stop(w.spawners);
    spawners_start(w.spawners);
    network_up(w.network, r.endpoint);
    for (uint32_t i = 0; i < w.schedulers->count; i++) {
        network_dial(w.network, r.endpoint, w.schedulers->each[i].endpoint);
    }
    try_later(&r);
    world_run(&w);
    if (w.failure[0] != '\0') {
        world_fail(first, "restored: %.480s", w.failure);
    }
    first->hash ^= w.hash;
    first->events += w.events;
    population_close(&w);
    arena_close(&r.decode);
    buffer_close(&r.encode);
}
