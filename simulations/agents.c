#include "simulations/agents.h"

#include "proto/version.h"
#include "simulations/checks.h"
#include "simulations/contention.h"
#include "simulations/errands.h"
#include "simulations/gateways.h"
#include "simulations/handlers.h"
#include "simulations/instances.h"
#include "simulations/ledger.h"
#include "simulations/owners.h"
#include "simulations/residents.h"
#include "simulations/services.h"
#include "simulations/streamers.h"
#include "simulations/tamper.h"
#include "simulations/writers.h"

#include <string.h>

enum { HEARTBEAT_US = 750000, USAGES_MAX = 64 };
enum {
    LIE_PERMILLE = 200,
    LARGEST_MILLIS = 1200 /* function big beside what function warm keeps */
};

static uint64_t now_of(const struct sim_agent *a)
{
    return world_now(a->world) + a->clock_offset_us;
}

/* ---- The clock ---- */

static void on_deadline(struct world *w, void *data, uint64_t epoch);

/* A timer fires a little late. */
static void arm(struct sim_agent *a)
{
    uint64_t next_us = agent_core_next_us(a->core);
    if (next_us == NEVER_US || next_us >= a->armed_us) {
        return;
    }
    uint64_t now = now_of(a);
    uint64_t wait_us = next_us > now ? next_us - now : 0;
    a->armed_us = next_us;
    world_after(a->world, wait_us + world_below(a->world, MS_US), on_deadline, a,
                a->endpoint->epoch);
}

static void on_deadline(struct world *w, void *data, uint64_t epoch)
{
    struct sim_agent *a = data;
    if (a->core == nullptr || a->endpoint->epoch != epoch) {
        return;
    }
    if (agent_paused(a)) {
        world_at(w, a->endpoint->paused_until_us, on_deadline, a, epoch);
        return;
    }
    a->armed_us = NEVER_US;
    agent_core_tick(a->core, now_of(a));
    arm(a);
}

static uint32_t results_kept(const struct sim_agent *a)
{
    const struct agent_core_stats stats = agent_core_stats(a->core);
    return (uint32_t)(1 + stats.results_kept + stats.results_held);
}

static void beat(struct sim_agent *a)
{
    struct instance_usage usages[USAGES_MAX];
    size_t count = 0;
    struct instance_run *i;
    for (i = a->instances; i != nullptr && count < USAGES_MAX; i = i->next) {
        if (!i->gone) {
            usages[count++] = (struct instance_usage){.instance = i->id,
                                                      .memory_bytes = i->memory_bytes / 2,
                                                      .memory_peak_bytes = i->memory_bytes,
                                                      .processes = 1};
        }
    }
    /* The leader gives a device away again only once it has been told of it anew. */
    bool gpus_changed = a->gpu_changes != agent_core_gpu_changes(a->core);
    a->gpu_changes = agent_core_gpu_changes(a->core);
    struct prefetch_report prefetches[AGENT_PREFETCHES_MAX];
    const struct heartbeat h = {.cpu_used_millis = instances_cpu(a) / 2,
                                .memory_used_bytes = a->memory_used / 2,
                                .memory_total_bytes = a->memory_bytes,
                                .instances = usages,
                                .instances_count = count,
                                .gpu = &a->inventory,
                                .gpu_count = gpus_changed ? 1 : 0,
                                .prefetches = prefetches,
                                .prefetches_count = prefetches_report(a, prefetches),
                                .results_kept = results_kept(a)};
    agent_core_heartbeat(a->core, now_of(a), &h);
    arm(a);
}

static void on_beat(struct world *w, void *data, uint64_t epoch)
{
    struct sim_agent *a = data;
    if (a->core == nullptr || a->endpoint->epoch != epoch) {
        return;
    }
    if (agent_paused(a)) {
        world_at(w, a->endpoint->paused_until_us, on_beat, a, epoch);
        return;
    }
    beat(a);
    world_after(w, HEARTBEAT_US + world_below(w, 20 * MS_US), on_beat, a, epoch);
}

bool agent_exits(struct sim_agent *a)
{
    const enum agent_exit step = agent_core_exit(a->core, now_of(a));
    if (step == AGENT_EXIT_NOTIFY) {
        beat(a);
    }
    for (const struct instance_run *i = step == AGENT_EXIT_NOW ? a->instances : nullptr;
         i != nullptr; i = i->next) {
        for (struct run *r = i->runs; r != nullptr; r = r->next) {
            r->is_handed = agent_core_stream_is_settled(a->core, r->invocation, r->attempt);
        }
    }
    return step == AGENT_EXIT_NOW;
}

/* ---- The core's environment ---- */

static bool send_as_is(struct sim_agent *a, uint64_t peer, const struct message *m)
{
    a->encode.size = 0;
    struct status encoded = message_encode(m, &a->encode);
    CHECK(status_is_ok(encoded));
    return network_send(a->world->network, peer, bytes_of(a->encode.data, a->encode.size));
}

/* A result of an attempt that another node runs, or that nobody ever heard of. Of durable work it
 * says that it failed: whose a success of before its time is a leader cannot know. */
static void lie_about_result(struct sim_agent *a, uint64_t peer)
{
    struct world *w = a->world;
    struct message m = {.type = MESSAGE_RESULT};
    uint8_t nonsense[OUTPUT_BYTES] = {1};
    const struct sim_agent *other = &w->agents->each[world_below(w, w->agents->count)];
    const struct instance_run *i = other->instances;
    while (i != nullptr && (i->gone || i->runs == nullptr)) {
        i = i->next;
    }
    if (i != nullptr && other != a) {
        m.result = (struct result){.invocation = i->runs->invocation,
                                   .attempt = i->runs->attempt,
                                   .instance = i->id,
                                   .attempt_term = i->runs->attempt_term,
                                   .code = i->runs->errand != nullptr ? STATUS_FAILED : STATUS_OK,
                                   .durable = i->runs->errand != nullptr};
        if (i->runs->errand != nullptr && i->runs->attempt_term < a->term_heard &&
            other->term_heard < a->term_heard) {
            i->runs->errand->lied_about = true;
        }
    } else {
        m.result = (struct result){.invocation = {world_random(w), world_random(w)},
                                   .attempt = 1,
                                   .instance = {world_random(w), world_random(w)},
                                   .attempt_term = 1,
                                   .durable = world_chance(w, 500)};
    }
    m.result.message = "";
    m.result.output = bytes_of(nonsense, sizeof nonsense);
    world_trace(w, "%s lies about a result", a->name);
    (void)send_as_is(a, peer, &m);
}

static void on_writable(struct world *w, void *data, uint64_t epoch)
{
    struct sim_agent *a = data;
    if (a->core == nullptr || a->endpoint->epoch != epoch) {
        return;
    }
    if (agent_paused(a)) {
        world_at(w, a->endpoint->paused_until_us, on_writable, a, epoch);
        return;
    }
    agent_core_writable(a->core, now_of(a));
    arm(a);
}

static bool env_send(void *data, uint64_t peer, const struct message *m)
{
    struct sim_agent *a = data;
    struct world *w = a->world;
    if (m->type == MESSAGE_RESULT && !w->calm && world_bug(w, SIMULATION_BUG_DROP_RESULT, 50)) {
        return true;
    }
    if (m->type == MESSAGE_ITEMS && world_chance(w, 50)) {
        world_after(w, 5 * MS_US, on_writable, a, a->endpoint->epoch);
        return false; /* The connection is full. */
    }
    if (m->type == MESSAGE_INSTANCE_EVENT && m->instance_event.report->state == INSTANCE_STOPPING) {
        struct instance_run *i = instance_run_find(a, m->instance_event.report->instance);
        if (i != nullptr) {
            i->ending = true;
        }
    }
    if ((m->type == MESSAGE_CALL_RECORDS || m->type == MESSAGE_NODE_REGISTER) &&
        peer == agent_core_leader(a->core)) {
        instances_reported(a);
    }
    gpu_faults_note_sent(a, m);
    if (streamers_lose(w, m)) {
        return true;
    }
    if (!a->lies || !world_chance(w, LIE_PERMILLE)) {
        return send_as_is(a, peer, m);
    }
    struct message lie = *m;
    if (m->type == MESSAGE_HEARTBEAT) {
        lie.heartbeat.cpu_used_millis = (uint32_t)world_random(w);
        lie.heartbeat.memory_used_bytes = world_random(w);
        lie.heartbeat.instances_count = 0;
    } else if (m->type == MESSAGE_RESULT) {
        (void)send_as_is(a, peer, m);
        world_trace(w, "%s sends a result twice", a->name);
    }
    lie_about_result(a, peer);
    return send_as_is(a, peer, &lie);
}

/* Work that is begun was asked for by somebody: the leader of the message's term. */
static void check_obeyed(const struct sim_agent *a)
{
    if (a->sender != nullptr) {
        checks_obeyed(a->world->checks, a->name, a->number, a->sender->number, a->sender_term);
    }
}

static struct status env_start(void *data, const struct start *s, struct errmsg *msg)
{
    struct sim_agent *a = data;
    check_obeyed(a);
    return instance_begin(a, s, msg);
}

static void env_stop(void *data, struct id128 instance, bool kill)
{
    instance_stop(data, instance, kill);
}

static struct status env_invoke(void *data, const struct invoke *i, struct errmsg *msg)
{
    struct sim_agent *a = data;
    check_obeyed(a);
    return instance_invoke(a, i, msg);
}

static void env_cancel(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt)
{
    instance_cancel(data, instance, invocation, attempt);
}

static struct status env_stream(void *data, struct id128 instance, const struct message *m)
{
    return streamers_credit(data, instance, m);
}

static bool env_answer(void *data, struct id128 instance, const struct runner_answer *answer)
{
    handlers_answer(data, instance, answer);
    return true;
}

static uint64_t env_unix_ms(void *data)
{
    const struct sim_agent *a = data;
    return world_unix_ms(a->world);
}

static uint64_t env_random(void *data)
{
    return world_random(((struct sim_agent *)data)->world);
}

static void env_lead(void *data, uint64_t peer, uint64_t term, const struct lead *l)
{
    struct sim_agent *a = data;
    a->endpoint->followed = peer;
    a->term_heard = term;
    world_trace(a->world, "%s obeys %s in term %llu", a->name, l->leader, (unsigned long long)term);
    check_obeyed(a);
}

/* ---- The network's events ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct sim_agent *a = data;
    struct status opened = peer->role == ROLE_WEB
                               ? agent_core_gateway_open(a->core, handle)
                               : agent_core_peer_open(a->core, now_of(a), handle);
    CHECK(status_is_ok(opened));
    if (peer->role != ROLE_WEB) {
        agent_core_peer_version(a->core, handle, VERSION_LATEST);
    }
    arm(a);
}

static void on_closed(void *data, uint64_t handle)
{
    struct sim_agent *a = data;
    agent_core_gateway_close(a->core, now_of(a), handle);
    agent_core_peer_close(a->core, now_of(a), handle);
    arm(a);
}

static void on_message(void *data, uint64_t handle, struct endpoint *peer, struct bytes payload)
{
    struct sim_agent *a = data;
    struct message m;
    struct errmsg msg = {.text = ""};
    arena_reset(&a->decode);
    struct status decoded = message_decode(payload, &a->decode, &m, &msg);
    if (!status_is_ok(decoded)) {
        world_fail(a->world, "%s cannot read a message: %s", a->name, msg.text);
        return;
    }
    if (m.type != MESSAGE_REPLY) {
        world_trace(a->world, "%s < %s %s term %llu", a->name, peer->name,
                    message_type_name(m.type), (unsigned long long)m.term);
    }
    if (peer->role == ROLE_WEB) {
        agent_core_gateway_receive(a->core, now_of(a), handle, &m);
        arm(a);
        return;
    }
    if (m.type == MESSAGE_GATEWAY_LIST && m.gateway_list.dials && !a->dials_gateways) {
        a->dials_gateways = true;
        for (uint32_t k = 0; k < GATEWAYS; k++) {
            network_dial(a->world->network, a->endpoint, gateways_endpoint(a->world->gateways, k));
        }
    }
    a->sender = peer->owner;
    a->sender_term = m.term;
    tamper_agent(a->world, a->core, &handle, &m);
    if (handle == agent_core_leader(a->core)) {
        gpu_faults_note_received(a, &m);
    }
    bool obeys = handle == agent_core_leader(a->core) && m.term == a->term_heard;
    if (m.type == MESSAGE_START && obeys && a->world->contention == nullptr &&
        (world_has(a->world, FEATURE_FLEET) || a->world->ledger != nullptr)) {
        residents_check_start(a, &m.start);
    } else if (m.type == MESSAGE_PREFETCH && obeys) {
        prefetches_take(a, &m.prefetch);
    } else if (m.type == MESSAGE_STOP) {
        prefetches_check_stop(a, &m.stop);
        if (a->world->ledger != nullptr) {
            ledger_stops(a->world, instance_run_find(a, m.stop.instance), m.stop.reason);
        }
        world_trace(a->world, "%s instance %08x is to stop: %s", a->name,
                    world_short(m.stop.instance), m.stop.reason);
    }
    agent_core_receive(a->core, now_of(a), handle, &m);
    a->sender = nullptr;
    arm(a);
}

/* ---- What the instances say ---- */

/* A paused agent hears of it when it goes on, in the order in which it happened. */

static void ready_late(struct world *, void *data, uint64_t)
{
    const struct instance_run *i = data;
    if (!i->gone) {
        agent_instance_ready(i->agent, i);
    }
}

void agent_instance_ready(struct sim_agent *a, const struct instance_run *i)
{
    if (agent_paused(a)) {
        world_at(a->world, a->endpoint->paused_until_us, ready_late, (void *)i, 0);
    } else if (a->core != nullptr) {
        agent_core_instance_ready(a->core, now_of(a), i->id, i->concurrency, i->startup_us,
                                  nullptr);
        arm(a);
    }
}

static void ended_late(struct world *, void *data, uint64_t code)
{
    const struct instance_run *i = data;
    agent_instance_ended(i->agent, i, (enum status_code)code, "seen late");
}

void agent_instance_ended(struct sim_agent *a, const struct instance_run *i, enum status_code code,
                          const char *message)
{
    if (agent_paused(a)) {
        world_at(a->world, a->endpoint->paused_until_us, ended_late, (void *)i, (uint64_t)code);
    } else if (a->core != nullptr) {
        agent_core_instance_ended(a->core, now_of(a), i->id, code, message);
        arm(a);
    }
}

void agent_item(struct sim_agent *a, const struct items *m)
{
    agent_core_item(a->core, now_of(a), m);
    arm(a);
}

void agent_ask(const struct run *r, const struct runner_ask *ask)
{
    struct sim_agent *a = r->owner->agent;
    const struct attempt_report of = {
        .invocation = r->invocation, .attempt = r->attempt, .instance = r->owner->id};
    agent_core_ask(a->core, now_of(a), &of, ask);
    arm(a);
}

bool agent_result(struct sim_agent *a, const struct result *r)
{
    if (a->core == nullptr) {
        return false;
    }
    agent_core_result(a->core, now_of(a), r);
    arm(a);
    return true;
}

/* ---- Life ---- */

static void adopt_runs(struct sim_agent *a, struct instance_run *i)
{
    struct run *r;
    DL_FOREACH(i->runs, r) {
        const struct attempt_report report = {.invocation = r->invocation,
                                              .attempt = r->attempt,
                                              .instance = i->id,
                                              .attempt_term = r->attempt_term,
                                              .durable = r->errand != nullptr,
                                              .lease_us = i->lease_us,
                                              .routed = r->routed};
        uint64_t now = world_now(a->world);
        uint64_t left_ms = r->deadline_us > now ? (r->deadline_us - now) / MS_US : 0;
        struct status adopted =
            agent_core_adopt_attempt(a->core, now_of(a), &report, (uint32_t)left_ms + 1, false);
        CHECK(status_is_ok(adopted));
        if (r->flow.offset > 0 && !r->is_handed) {
            agent_core_stream_lost(a->core, now_of(a), &report);
        }
        r->is_handed = false;
    }
}

uint32_t agent_gpus_named(const struct sim_agent *a, const struct start *s)
{
    uint32_t bits = 0;
    for (size_t k = 0; k < a->inventory.gpus_count; k++) {
        for (size_t n = 0; n < s->gpus_count; n++) {
            bits |= (uint32_t)(strcmp(s->gpus[n].text, a->uuids[k]) == 0) << k;
        }
    }
    return bits;
}

static size_t gpus_held(const struct instance_run *i, struct text out[static AGENT_GPUS_MAX])
{
    size_t count = 0;
    for (size_t k = 0; k < AGENT_GPUS_MAX; k++) {
        if ((i->gpus & 1U << k) != 0) {
            out[count++].text = i->agent->uuids[k];
        }
    }
    return count;
}

static void adopt(struct sim_agent *a)
{
    struct instance_run *i;
    for (i = a->instances; i != nullptr; i = i->next) {
        if (i->gone || a->world->bug == SIMULATION_BUG_NO_ADOPT) {
            continue;
        }
        if (i->stopping || (!i->ready && world_chance(a->world, 500))) {
            instance_end(i, STATUS_CRASHED, "killed: not adopted");
            continue;
        }
        const bool forgets = a->world->bug == SIMULATION_BUG_FORGET_HOLD;
        struct digest revision = i->revision;
        struct text gpus[AGENT_GPUS_MAX];
        const struct instance_report report = {.instance = i->id,
                                               .revision = revision,
                                               .function = i->function->name,
                                               .state =
                                                   i->ready ? INSTANCE_READY : INSTANCE_STARTING,
                                               .concurrency = i->concurrency,
                                               .cpu_millis = i->cpu_millis,
                                               .memory_bytes = i->memory_bytes,
                                               .startup_us = i->startup_us,
                                               .hold = forgets ? 0 : i->hold,
                                               .gpus = gpus,
                                               .gpus_count = gpus_held(i, gpus),
                                               .gpu_share_millis = i->function->gpu_share_millis};
        struct status adopted = agent_core_adopt(a->core, now_of(a), &report, i->timeout_ms);
        if (!status_is_ok(adopted)) {
            world_fail(a->world, "%s cannot adopt: %s", a->name, status_name(adopted.code));
            return;
        }
        adopt_runs(a, i);
        owners_adopt(i, now_of(a));
    }
}

void agent_start(struct sim_agent *a)
{
    struct world *w = a->world;
    CHECK(a->core == nullptr);
    a->lost = a->dials_gateways = false;
    a->gpu_changes = 0;
    a->boot = world_random(w);
    a->armed_us = NEVER_US;
    const struct agent_env env = {.data = a,
                                  .send = env_send,
                                  .start = env_start,
                                  .stop = env_stop,
                                  .invoke = env_invoke,
                                  .cancel = env_cancel,
                                  .lease = writers_lease,
                                  .stream = env_stream,
                                  .answer = env_answer,
                                  .lead = env_lead,
                                  .unix_ms = env_unix_ms,
                                  .random = w->gateways != nullptr ? env_random : nullptr};
    const struct agent_core_config config = {.boot = a->boot,
                                             .term_heard = a->term_heard,
                                             .cpu_millis = a->cpu_millis,
                                             .memory_bytes = a->memory_bytes,
                                             .processors = a->number % 3,
                                             .labels = a->labels,
                                             .labels_count = a->labels_count};
    struct status made = agent_core_new(&a->core, &config, &env);
    CHECK(status_is_ok(made));
    if (a->inventory.state != GPU_STATE_NONE) {
        agent_core_gpus(a->core, &a->inventory);
    }
    writers_offer(a);
    if (a->volumes.disk_bytes > 0) {
        agent_core_volumes(a->core, &a->volumes);
    }
    world_trace(w, "%s starts", a->name);
    world_disturb(w);
    network_up(w->network, a->endpoint);
    adopt(a);
    arm(a);
    instances_resume(a);
    for (uint32_t s = 0; s < w->schedulers->count; s++) {
        network_dial(w->network, a->endpoint, w->schedulers->each[s].endpoint);
    }
    world_after(w, world_between(w, 1, HEARTBEAT_US), on_beat, a, a->endpoint->epoch);
}

static void down(struct sim_agent *a, bool silently)
{
    world_disturb(a->world);
    network_down(a->world->network, a->endpoint, silently);
    prefetches_interrupt(a);
    agent_core_free(a->core);
    a->core = nullptr;
}

void agent_crash(struct sim_agent *a)
{
    world_trace(a->world, "%s crashes", a->name);
    down(a, false);
}

void agent_lose(struct sim_agent *a)
{
    world_trace(a->world, "%s is lost", a->name);
    if (a->core != nullptr) {
        down(a, true);
    }
    a->lost = true;
    struct instance_run *i;
    for (i = a->instances; i != nullptr; i = i->next) {
        if (!i->gone) {
            instance_end(i, STATUS_CRASHED, "the machine is gone");
        }
    }
}

void agent_retire(struct sim_agent *a)
{
    a->retired = a->endpoint->revoked = true;
    agent_lose(a);
}

bool agent_paused(const struct sim_agent *a)
{
    return endpoint_paused(a->world->network, a->endpoint);
}

void agent_pause(struct sim_agent *a, uint64_t for_us)
{
    network_pause(a->world->network, a->endpoint, for_us);
}

struct sim_agent *agents_add(struct agents *all, const char *name)
{
    CHECK(all->count < AGENTS_MAX);
    struct sim_agent *a = &all->each[all->count];
    const struct endpoint_events events = {
        .data = a, .opened = on_opened, .closed = on_closed, .message = on_message};
    a->world = all->world;
    a->number = all->count++;
    (void)snprintf(a->name, sizeof a->name, "%s", name);
    a->endpoint = network_endpoint(all->world->network, a->name, ROLE_AGENT, &events, nullptr);
    return a;
}

void agents_start_large(struct agents *all)
{
    static struct text everyone = {"*"};
    static struct directory_report directory = {
        .name = LARGE_DIRECTORY, .namespaces = &everyone, .namespaces_count = 1, .problem = ""};
    struct sim_agent *a = agents_add(all, "large");
    a->cpu_millis = 256000;
    a->memory_bytes = UINT64_C(1) << 40;
    a->volumes = (struct volume_inventory){
        .disk_bytes = UINT64_C(1) << 40, .directories = &directory, .directories_count = 1};
    if (all->world->contention != nullptr) {
        residents_give_gpus(a, AGENT_GPUS_MAX);
        a->inventory.shared = true;
    }
    agent_start(a);
}

struct sim_agent *agents_find(struct agents *all, const char *name)
{
    for (struct sim_agent *a = all->each; a < all->each + all->count; a++) {
        if (strcmp(a->name, name) == 0) {
            return a;
        }
    }
    return nullptr;
}

struct agents *agents_new(struct world *w, uint32_t count)
{
    struct agents *all = mem_must(mem_zalloc(1, sizeof *all));
    all->world = w;
    for (uint32_t i = 0; i < count; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "n%u", i + 1);
        struct sim_agent *a = agents_add(all, name);
        a->cpu_millis = (uint32_t)world_between(w, 8, 20) * 100;
        /* Each function fits somewhere, also while one node drains. */
        bool large = i == 0 || (i == 2 && world_has(w, FEATURE_BROKEN_DEPLOYS));
        if (large && a->cpu_millis < LARGEST_MILLIS) {
            a->cpu_millis = LARGEST_MILLIS;
        }
        a->memory_bytes = world_between(w, i == 0 ? 6 : 5, 12) * (UINT64_C(100) << 20);
        a->clock_offset_us = world_below(w, 1000 * SECOND_US);
        a->labels[a->labels_count++] =
            (struct pair){.key = "zone", .value = i % 2 == 0 ? "a" : "b"};
        if (world_has(w, FEATURE_FLEET)) {
            residents_equip(a);
        } else if (w->services != nullptr) {
            services_equip(w->services, a);
        }
    }
    return all;
}

void agents_free(struct agents *all)
{
    for (uint32_t i = 0; i < all->count; i++) {
        struct sim_agent *a = &all->each[i];
        agent_core_free(a->core);
        instances_free(a);
        arena_close(&a->decode);
        buffer_close(&a->encode);
    }
    mem_free(all);
}

void agents_start(struct agents *all)
{
    for (uint32_t i = 0; i < all->count; i++) {
        agent_start(&all->each[i]);
    }
}
