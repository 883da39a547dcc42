#include "simulations/stores.h"

#include "scheduler/core/invocations/payload_parts.h"
#include "scheduler/payloads/payloads.h"
#include "scheduler/state/values/function_spec.h"
#include "simulations/backups.h"
#include "simulations/console.h"
#include "simulations/errands.h"
#include "simulations/payload_disk.h"

#include <string.h>

enum { RECONCILE_MS = 15000 };

struct store {
    struct scheduler *scheduler;
    struct payload_store *disk;
    struct payloads *payloads; /* NULL while the process is down */
    bool log_known;
    uint64_t log_last; /* at the start */
};

/* ---- The environment ---- */

static uint64_t env_now_us(void *data)
{
    const struct store *st = data;
    return scheduler_time(st->scheduler).mono_us;
}

static bool env_leader(void *data)
{
    const struct store *st = data;
    return core_is_leader(st->scheduler->core);
}

static bool env_settled(void *data)
{
    struct store *st = data;
    struct replica_status now = replica_status(st->scheduler->replica);
    if (!st->log_known) {
        st->log_known = true;
        st->log_last = now.last_index;
    }
    uint64_t last = st->log_last < now.last_index ? st->log_last : now.last_index;
    return (now.leader || now.leader_id != 0) && now.applied_index >= last;
}

static uint64_t env_index(void *data)
{
    const struct store *st = data;
    return core_catalog(st->scheduler->core)->index;
}

static size_t env_majority(void *data)
{
    const struct store *st = data;
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(st->scheduler->replica, members), voters = 0;
    for (size_t i = 0; i < count; i++) {
        voters += members[i].role == REPLICA_VOTER;
    }
    return voters / 2 + 1;
}

static size_t env_others(void *data, struct payloads_other out[PAYLOADS_OTHERS_MAX])
{
    const struct store *st = data;
    const struct scheduler *s = st->scheduler;
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members), used = 0;
    for (size_t i = 0; i < count && used < PAYLOADS_OTHERS_MAX; i++) {
        uint64_t peer = members[i].id == s->id ? 0 : s->links[members[i].id - 1];
        if (members[i].id == s->id || (peer == 0 && s->world->bug == SIMULATION_BUG_LOST_EARLY)) {
            continue;
        }
        out[used++] = (struct payloads_other){
            .member = members[i].id, .peer = peer, .voter = members[i].role == REPLICA_VOTER};
    }
    return used;
}

static bool env_peer_open(void *data, uint64_t peer)
{
    const struct store *st = data;
    return peer >= CONSOLE_FIRST_PEER || network_is_open(st->scheduler->world->network, peer);
}

static uint64_t env_peer_queued(void *, uint64_t)
{
    return 0;
}

static void env_send(void *data, uint64_t peer, const struct message *m)
{
    struct store *st = data;
    scheduler_send(st->scheduler, peer, m);
}

static void env_core(void *data, uint64_t peer, const struct message *m)
{
    struct store *st = data;
    struct scheduler *s = st->scheduler;
    if (env_peer_open(st, peer)) {
        core_receive(s->core, scheduler_time(s), peer, m);
    }
}

static void env_input_sent(void *data, const struct message *m)
{
    struct store *st = data;
    struct scheduler *s = st->scheduler;
    core_input_sent(s->core, scheduler_time(s), m);
}

static void env_input_lost(void *data, uint64_t peer, const struct message *m)
{
    struct store *st = data;
    struct scheduler *s = st->scheduler;
    if (s->world->bug == SIMULATION_BUG_LOST_WAITS) {
        env_core(data, peer, m);
    } else if (env_peer_open(st, peer)) {
        core_input_lost(s->core, scheduler_time(s), peer, &m->result);
    }
}

static void env_output_waits(void *data, uint64_t peer, const struct message *m, const char *why)
{
    struct store *st = data;
    struct scheduler *s = st->scheduler;
    if (s->world->bug == SIMULATION_BUG_OUTPUT_FAILS) {
        struct message failed = *m;
        failed.result.code = STATUS_FAILED;
        failed.result.message = why;
        env_core(data, peer, &failed);
    } else if (env_peer_open(st, peer)) {
        core_output_waits(s->core, scheduler_time(s), peer, &m->result, why);
    }
}

static void env_no_space(void *data, uint64_t peer, const struct message *m, const char *why)
{
    struct store *st = data;
    struct scheduler *s = st->scheduler;
    if (m->type == MESSAGE_SPAWN) {
        core_input_refused(s->core, m->spawn.function);
    } else if (m->type == MESSAGE_PART_PUT) {
        core_input_refused(s->core, payloads_function(st->payloads, m));
        payload_parts_refused(s->core, scheduler_time(s), &m->part_put, why);
    } else if (env_peer_open(st, peer)) {
        core_output_refused(s->core, scheduler_time(s), peer, &m->result, why);
    }
}

static const char *env_leader_address(void *data)
{
    const struct store *st = data;
    struct replica_status now = replica_status(st->scheduler->replica);
    return now.leader_id == 0 ? ""
                              : st->scheduler->world->schedulers->each[now.leader_id - 1].address;
}

static enum payloads_class env_function_class(void *data, const char *function)
{
    const struct store *st = data;
    const struct catalog_function *f =
        catalog_function_find(core_catalog(st->scheduler->core), function);
    if (f == nullptr) {
        return PAYLOADS_UNKNOWN;
    }
    return spec_is_sensitive(&catalog_current(f)->spec) ? PAYLOADS_SENSITIVE : PAYLOADS_ORDINARY;
}

static bool env_names_keyed(void *)
{
    return true;
}

static bool env_invocation_sensitive(void *data, struct id128 invocation)
{
    const struct store *st = data;
    return core_invocation_sensitive(st->scheduler->core, invocation);
}

static const char *env_invocation_function(void *data, struct id128 invocation)
{
    const struct store *st = data;
    return core_invocation_function(st->scheduler->core, invocation);
}

static struct status env_check(void *data, uint64_t peer, const struct message *m,
                               const struct payloads_storing *storing, struct errmsg *msg)
{
    const struct store *st = data;
    const struct core_storing others = {storing->bytes, storing->own_bytes, storing->own_spawns};
    if (m->type == MESSAGE_PART_PUT) {
        return payload_parts_check(st->scheduler->core, scheduler_time(st->scheduler), peer,
                                   &m->part_put, &others, msg);
    }
    return m->type == MESSAGE_SPAWN
               ? core_spawn_check(st->scheduler->core, scheduler_time(st->scheduler), peer,
                                  &m->spawn, &others, msg)
               : core_output_check(st->scheduler->core, scheduler_time(st->scheduler),
                                   m->result.invocation, m->result.output_bytes, &others, msg);
}

static bool env_is_named(void *data, const struct digest *payload)
{
    const struct store *st = data;
    return core_payload_named(st->scheduler->core, payload);
}

static void env_each_named(void *data, void (*fn)(void *arg, const struct digest *payload),
                           void *arg)
{
    const struct store *st = data;
    core_payloads(st->scheduler->core, fn, arg);
}

static bool env_in_use(void *data, const struct digest *payload)
{
    const struct store *st = data;
    return backups_read(st->scheduler->world->backups, st->scheduler, payload);
}

/* ---- Life ---- */

struct store *store_new(struct scheduler *s)
{
    struct store *st = mem_must(mem_zalloc(1, sizeof *st));
    st->scheduler = s;
    st->disk = payload_disk_new(s->world, s->endpoint);
    return st;
}

void store_free(struct store *st)
{
    payload_disk_free(st->disk);
    mem_free(st);
}

void store_start(struct store *st)
{
    const struct payloads_env env = {.data = st,
                                     .now_us = env_now_us,
                                     .leader = env_leader,
                                     .settled = env_settled,
                                     .index = env_index,
                                     .majority = env_majority,
                                     .others = env_others,
                                     .peer_open = env_peer_open,
                                     .peer_queued = env_peer_queued,
                                     .send = env_send,
                                     .core = env_core,
                                     .input_sent = env_input_sent,
                                     .input_lost = env_input_lost,
                                     .output_waits = env_output_waits,
                                     .no_space = env_no_space,
                                     .leader_address = env_leader_address,
                                     .function_class = env_function_class,
                                     .invocation_sensitive = env_invocation_sensitive,
                                     .names_keyed = env_names_keyed,
                                     .invocation_function = env_invocation_function,
                                     .check = env_check,
                                     .is_named = env_is_named,
                                     .each_named = env_each_named,
                                     .in_use = env_in_use};
    const struct payloads_config config = {.reconcile_ms = RECONCILE_MS};
    st->log_known = false;
    st->payloads = mem_must(payloads_new(payload_disk_loop(st->disk), st->disk, &env, &config));
}

static void on_closed(void *data)
{
    struct store *st = data;
    st->payloads = nullptr;
}

void store_stop(struct store *st)
{
    if (st->payloads != nullptr) {
        payloads_close(st->payloads, on_closed, st);
        payload_disk_end(st->disk);
        CHECK(st->payloads == nullptr);
    }
}

void store_tick(struct store *st)
{
    payloads_tick(st->payloads);
}

/* ---- Messages and commands ---- */

bool store_receive(struct store *st, uint64_t peer, const struct message *m)
{
    switch (m->type) {
    case MESSAGE_SPAWN:
    case MESSAGE_PART_PUT:
    case MESSAGE_PAYLOAD_PUT:
    case MESSAGE_PAYLOAD_HAVE:
    case MESSAGE_PAYLOAD_GET:
    case MESSAGE_PAYLOAD_DATA:
        break;
    case MESSAGE_CALL_CANCEL:
        payloads_cancel(st->payloads, peer, m->call_cancel.call);
        return false;
    case MESSAGE_RESULT:
        if (!m->result.durable) {
            return false;
        }
        break;
    default:
        return false;
    }
    payloads_receive(st->payloads, peer, m);
    return true;
}

bool store_send(struct store *st, uint64_t peer, const struct message *m)
{
    return payloads_send(st->payloads, peer, m);
}

void store_applied(struct store *st, const struct command *cmd, struct status applied)
{
    void (*ended)(struct payloads *, const struct digest *) =
        status_is_ok(applied) ? payloads_named : payloads_refused;
    if (st->scheduler->world->bug == SIMULATION_BUG_OVERLOOKED) {
        struct member_report r = {.complete_index = 1};
        payloads_report(st->payloads, &r);
        if (r.complete_index == 0) {
            return;
        }
    }
    if (cmd->type == COMMAND_SPAWN) {
        ended(st->payloads, &cmd->command_spawn.payload_ref);
    } else if (cmd->type == COMMAND_FINISH) {
        ended(st->payloads, &cmd->command_finish.output_ref);
    } else if (cmd->type == COMMAND_PART) {
        ended(st->payloads, &cmd->command_part.ref);
    } else if (cmd->type == COMMAND_RESTORE) {
        payloads_restored(st->payloads);
    }
}

void store_restored(struct store *st)
{
    payloads_restored(st->payloads);
}

void store_dropped(struct store *st, const struct digest *payload)
{
    if (st->payloads != nullptr) {
        payloads_dropped(st->payloads, payload);
    }
}

bool store_lost(struct store *st, const struct digest *payload)
{
    return payloads_lost(st->payloads, payload);
}

void store_report(const struct store *st, struct member_report *r)
{
    payloads_report(st->payloads, r);
}

/* ---- The disk ---- */

void store_erase(struct store *st)
{
    payload_disk_erase(st->disk);
}

const struct buffer *store_find(const struct store *st, const struct digest *payload)
{
    return payload_disk_find(st->disk, payload);
}

void store_each(const struct store *st, void (*fn)(void *data, struct bytes payload), void *data)
{
    payload_disk_each(st->disk, fn, data);
}

void store_put(struct store *st, const struct digest *digest, struct bytes payload)
{
    CHECK(status_is_ok(sim_store_put(st->disk, digest, payload, nullptr)));
}

void store_pace(struct store *st, uint64_t step_ms)
{
    payloads_pace(st->payloads, step_ms);
}

void store_full(struct store *st, bool full)
{
    payload_disk_full(st->disk, full);
}

void store_harm(struct store *st, uint32_t permille, bool damaged)
{
    payload_disk_harm(st->disk, permille, damaged, errands_harmed);
}
