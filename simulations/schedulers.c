#include "simulations/schedulers.h"

#include "proto/need.h"
#include "proto/nested.h"
#include "proto/version.h"
#include "scheduler/core/model/migration.h"
#include "simulations/backups.h"
#include "simulations/canaries.h"
#include "simulations/checks.h"
#include "simulations/console.h"
#include "simulations/fairness.h"
#include "simulations/gateways.h"
#include "simulations/handlers.h"
#include "simulations/keepers.h"
#include "simulations/manifests.h"
#include "simulations/pool_cloud.h"
#include "simulations/reads.h"
#include "simulations/replacements.h"
#include "simulations/replay/round_checks.h"
#include "simulations/stores.h"
#include "simulations/tamper.h"
#include "simulations/versions.h"
#include "simulations/writers.h"

#include <string.h>

enum { ELECTION_TIMEOUT_MS = 300, HEARTBEAT_MS = 30, SNAPSHOT_TRAILING = 32, TELL_MS = 250 };
enum { SLOW_ELECTION_TIMEOUT_MS = 500, SLOW_HEARTBEAT_MS = 125, SLOW_TICK_MS = 50 };
enum { VERY_SLOW_ELECTION_TIMEOUT_MS = 1000, VERY_SLOW_TICK_MS = 250 };
enum { REDIAL_MS = 40 };
enum { MIGRATION_TICKET = 0 }; /* The core's tickets begin at 1. */

static const struct replica_config replica_defaults = {.election_timeout_ms = ELECTION_TIMEOUT_MS,
                                                       .heartbeat_ms = HEARTBEAT_MS,
                                                       .snapshot_trailing = SNAPSHOT_TRAILING};

struct core_time scheduler_time(const struct scheduler *s)
{
    uint64_t now = world_now(s->world);
    return (struct core_time){
        .mono_us = now + s->clock_offset_us + now / 1000000 * s->clock_rate_ppm,
        .unix_ms = (uint64_t)((int64_t)world_unix_ms(s->world) + s->clock_ahead_ms)};
}

/* ---- The core's environment ---- */

void scheduler_send(struct scheduler *s, uint64_t peer, const struct message *m)
{
    if (console_receive(s, peer, m)) {
        return;
    }
    s->encode.size = 0;
    struct status encoded = message_encode(m, &s->encode);
    CHECK(status_is_ok(encoded));
    (void)network_send(s->world->network, peer & ~GATEWAY_SESSION,
                       bytes_of(s->encode.data, s->encode.size));
}

static void env_send(void *data, uint64_t peer, const struct message *m)
{
    struct scheduler *s = data;
    struct message sent = *m;
    if (m->type == MESSAGE_INVOKE && m->invoke.durable) {
        checks_sends(s->world->checks, s, m->invoke.invocation);
    }
    reads_sent(s->world->reads, s, peer, m);
    canaries_sent(s, m);
    /* Not up: it is being taken down. */
    if (!s->endpoint->up || tamper_send(s, peer, &sent) ||
        (s->store != nullptr && store_send(s->store, peer, &sent))) {
        return;
    }
    fairness_sends(s, peer, &sent);
    scheduler_send(s, peer, &sent);
}

static void env_dropped(void *data, const struct digest *payload)
{
    const struct scheduler *s = data;
    if (s->store != nullptr) {
        store_dropped(s->store, payload);
    }
}

static struct status env_propose(void *data, uint64_t ticket, const struct command *c)
{
    struct scheduler *s = data;
    struct buffer bytes = {};
    struct command proposed = *c;
    canaries_proposed(s, c);
    tamper_propose(s, &proposed);
    tamper_acknowledge(s, ticket, c);
    versions_check(s, &proposed);
    struct status status = command_encode(&proposed, &bytes);
    if (status_is_ok(status)) {
        status = replica_propose(s->replica, ticket, bytes_of(bytes.data, bytes.size));
    }
    buffer_close(&bytes);
    return status;
}

static uint64_t env_random(void *data)
{
    const struct scheduler *s = data;
    return world_random(s->world);
}

/* ---- The replica's events ---- */

static void apply(struct scheduler *s, uint64_t index, struct command *cmd)
{
    struct errmsg msg = {.text = ""};
    checks_applies(s->world->checks, s, index, cmd);
    canaries_applies(s, cmd);
    fairness_applies(s, index, cmd);
    tamper_apply(s, cmd);
    struct status applied = core_apply(s->core, scheduler_time(s), index, cmd, &msg);
    checks_moved(s->world->checks, s, index, cmd);
    manifests_applied(s, cmd);
    cloud_applied(s, cmd, applied);
    reads_applied(s->world->reads, s);
    if (s->store != nullptr) {
        store_applied(s->store, cmd, applied);
    }
    if (core_cluster_version(s->core) > s->world->schedulers->version) {
        s->world->schedulers->version = core_cluster_version(s->core);
    }
    world_trace(s->world, "%s applied %llu %s %s", s->name, (unsigned long long)index,
                command_type_name(cmd->type), status_name(applied.code));
}

static void on_stopped(struct world *, void *data, uint64_t epoch)
{
    struct scheduler *s = data;
    if (s->core != nullptr && s->endpoint->epoch == epoch) {
        scheduler_crash(s);
    }
}

/* A program that was put back after the cluster's version has risen stops here; no other one may
 * get that far. */
static bool can_read(struct scheduler *s, uint32_t version)
{
    if (version <= s->reads) {
        return true;
    }
    s->unreadable = true;
    world_trace(s->world, "%s reads version %u, and finds %u", s->name, s->reads, version);
    if (s->returned) {
        world_after(s->world, 0, on_stopped, s, s->endpoint->epoch);
    } else {
        world_fail(s->world, "%s reads version %u and is given version %u", s->name, s->reads,
                   version);
    }
    return false;
}

static void on_apply(void *data, uint64_t index, uint64_t, struct bytes bytes)
{
    struct scheduler *s = data;
    struct arena a = {};
    if (s->unreadable) {
        return;
    }
    struct command cmd;
    struct errmsg msg = {.text = ""};
    struct status decoded = command_decode(bytes, &a, &cmd, &msg);
    if (!status_is_ok(decoded)) {
        world_fail(s->world, "%s cannot read command %llu: %s", s->name, (unsigned long long)index,
                   msg.text);
    } else if (!can_read(s, command_need(&cmd).version)) {
        arena_close(&a);
        return;
    } else if (s->number != 1 || !world_bug(s->world, SIMULATION_BUG_SKIP_APPLY, 10)) {
        struct keepers *keepers = s->world->keepers;
        if (keepers != nullptr) {
            keepers_before(keepers, s, &cmd);
        }
        apply(s, index, &cmd);
        if (keepers != nullptr) {
            keepers_after(keepers, s, &cmd);
        }
        if (s->number == 1 && world_bug(s->world, SIMULATION_BUG_APPLY_TWICE, 10)) {
            apply(s, index, &cmd);
        }
    }
    arena_close(&a);
    s->applied = index;
    checks_applied(s->world->checks, s->name, index, catalog_digest(core_catalog(s->core)));
}

static void ignore_outcome(void *, struct status, const char *, uint64_t)
{
}

static void record(struct scheduler *s, const struct scheduler *whom)
{
    struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, whom->name, known);
    if (known != nullptr && strcmp(known->value, whom->address) == 0) {
        return;
    }
    const struct command cmd = {
        .type = COMMAND_SCHEDULER_PUT,
        .by = "scheduler",
        .command_scheduler_put = {.name = whom->name, .address = whom->address}};
    core_submit(s->core, scheduler_time(s), &cmd, ignore_outcome, nullptr);
}

/* The core hears that it leads only after a migration that is due. */
static void role_tell(struct scheduler *s, const struct replica_status *st)
{
    struct world *w = s->world;
    struct schedulers *all = w->schedulers;
    struct command migration;
    s->awaits_migration = st->leader && migration_is_due(s->core, scheduler_time(s), &migration);
    if (s->awaits_migration) {
        s->migration_busy =
            s->migration_busy || status_is_ok(env_propose(s, MIGRATION_TICKET, &migration));
        return;
    }
    uint64_t leader_id = st->leader ? s->id : st->leader_id;
    const char *name = leader_id == 0 ? "" : all->each[leader_id - 1].name;
    const char *address = leader_id == 0 ? "" : all->each[leader_id - 1].address;
    world_trace(w, "%s %s in term %llu, leader %s", s->name, st->leader ? "leads" : "follows",
                (unsigned long long)st->term, name);
    if (st->leader) {
        fairness_leads(s);
        world_disturb(w);
    }
    uint64_t term = w->bug == SIMULATION_BUG_STALE_TERM ? 1 : st->term;
    core_role(s->core, scheduler_time(s), st->leader, term, name, address);
    versions_tell(s);
    for (uint32_t i = 0; st->leader && i < all->count; i++) {
        record(s, &all->each[i]);
    }
}

static void migration_continue(struct scheduler *s)
{
    if (s->awaits_migration && !s->unreadable) {
        const struct replica_status st = replica_status(s->replica);
        role_tell(s, &st);
    }
}

static void on_role(void *data, const struct replica_status *st)
{
    struct scheduler *s = data;
    if (s->unreadable) {
        return;
    }
    if (st->leader) {
        checks_leads(s->world->checks, s->number, st->term);
    }
    role_tell(s, st);
}

static void on_proposed(void *data, uint64_t ticket, struct status status, uint64_t index)
{
    struct scheduler *s = data;
    struct command migration;
    if (ticket != MIGRATION_TICKET) {
        core_proposed(s->core, scheduler_time(s), ticket, status, index);
        return;
    }
    s->migration_busy = false;
    if (s->endpoint->up && !migration_is_due(s->core, scheduler_time(s), &migration)) {
        migration_continue(s);
    }
}

static void *on_snapshot_pin(void *data)
{
    struct scheduler *s = data;
    s->pinned = catalog_digest(core_catalog(s->core));
    return core_pin(s->core);
}

static struct status on_snapshot_encode(void *data, const void *pin, struct parts *out)
{
    struct scheduler *s = data;
    struct status status = core_pin_encode(pin, out);
    tamper_snapshot(s, out);
    checks_stored(s->world->checks, s, out);
    world_trace(s->world, "%s snapshot: %zu bytes", s->name, parts_size(out));
    return status;
}

static void on_snapshot_unpin(void *data, void *pin)
{
    struct scheduler *s = data;
    core_unpin(s->core, pin);
}

static struct status on_restore(void *data, struct bytes bytes)
{
    struct scheduler *s = data;
    struct errmsg msg = {.text = ""};
    backups_stop(s->world->backups, s);
    struct status status = core_restore(s->core, scheduler_time(s), bytes, &msg);
    if (!status_is_ok(status)) {
        world_fail(s->world, "%s cannot restore: %s", s->name, msg.text);
        return status;
    }
    const struct catalog *c = core_catalog(s->core);
    s->applied = c->index;
    if (s->store != nullptr) {
        store_restored(s->store);
    }
    if (!can_read(s, core_cluster_version(s->core))) {
        return status_ok();
    }
    world_trace(s->world, "%s restored %llu", s->name, (unsigned long long)c->index);
    checks_applied(s->world->checks, s->name, c->index, catalog_digest(c));
    return status_ok();
}

/* A replica stops when its disk fails, and for no other reason. */
static void on_fatal(void *data, const char *why)
{
    struct scheduler *s = data;
    world_trace(s->world, "%s stops: %s", s->name, why);
    if (s->disk_fails) {
        world_after(s->world, 0, on_stopped, s, s->endpoint->epoch);
    } else {
        world_fail(s->world, "replica %s stopped: %s", s->name, why);
    }
}

static void on_replica_send(void *data, uint64_t member_id, const char *, bool,
                            struct bytes message)
{
    struct scheduler *s = data;
    const struct message m = {.type = MESSAGE_RAFT, .raft = {.data = message}};
    s->encode.size = 0;
    struct status encoded = message_encode(&m, &s->encode);
    CHECK(status_is_ok(encoded));
    network_packet(s->world->network, s->endpoint,
                   s->world->schedulers->each[member_id - 1].endpoint,
                   bytes_of(s->encode.data, s->encode.size));
}

/* ---- The network's events ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct scheduler *s = data;
    if (peer->role == ROLE_SCHEDULER) {
        const struct scheduler *other = peer->owner;
        s->links[other->number] = handle;
        s->reports[other->number].received_us = 0;
        return;
    }
    struct identity who = {.cluster = {"sim"}, .role = peer->role};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s", peer->name);
    reads_opened(s->world->reads, handle, peer);
    core_peer_open(s->core, scheduler_time(s), handle, &who);
    core_agent_speaks(s->core, handle, VERSION_LATEST);
    if (peer->role == ROLE_WEB) {
        gateways_opened(s, handle);
    }
}

static void on_closed(void *data, uint64_t handle)
{
    struct scheduler *s = data;
    for (uint32_t i = 0; i < SCHEDULERS_MAX; i++) {
        if (s->links[i] == handle) {
            s->links[i] = 0;
            s->redial_us[i] = world_now(s->world) + REDIAL_MS * MS_US;
            if (s->replica != nullptr &&
                replica_member_closed(s->replica, s->world->schedulers->each[i].id)) {
                world_trace(s->world, "%s has lost its connections to the leader", s->name);
            }
            return;
        }
    }
    if (s->world->gateways != nullptr) {
        core_peer_close(s->core, scheduler_time(s), handle | GATEWAY_SESSION);
    }
    core_peer_close(s->core, scheduler_time(s), handle);
}

static bool decode(struct scheduler *s, struct bytes payload, struct message *m)
{
    struct errmsg msg = {.text = ""};
    arena_reset(&s->decode);
    struct status decoded = message_decode(payload, &s->decode, m, &msg);
    if (!status_is_ok(decoded)) {
        world_fail(s->world, "%s cannot read a message: %s", s->name, msg.text);
    }
    return status_is_ok(decoded);
}

static void env_admitted(void *data, uint64_t handle, const struct message *admitted)
{
    struct scheduler *s = data;
    struct message m = *admitted;
    fairness_receives(s, handle, &m);
    if (tamper_receive(s, &handle, &m) ||
        (s->store != nullptr && store_receive(s->store, handle, &m))) {
        return;
    }
    core_receive(s->core, scheduler_time(s), handle, &m);
    if (world_bug(s->world, SIMULATION_BUG_DOUBLE_MESSAGE, 10)) {
        core_receive(s->core, scheduler_time(s), handle, &m);
    }
}

void scheduler_receive(struct scheduler *s, uint64_t peer, struct bytes payload)
{
    struct message m;
    if (decode(s, payload, &m) && core_admit(s->core, scheduler_time(s), peer, &m)) {
        env_admitted(s, peer, &m);
    }
}

static void on_message(void *data, uint64_t handle, struct endpoint *peer, struct bytes payload)
{
    struct scheduler *s = data;
    struct message m;
    if (peer->revoked || !decode(s, payload, &m)) {
        return;
    }
    if (m.type == MESSAGE_MEMBER_REPORT) {
        const struct scheduler *from = peer->owner;
        member_storage_put(&s->reports[from->number], &m.member_report, scheduler_time(s).mono_us);
        return;
    }
    if (m.type != MESSAGE_HEARTBEAT && m.type != MESSAGE_WEB_LIST_GET) {
        world_trace(s->world, "%s < %s %s %llu", s->name, peer->name, message_type_name(m.type),
                    (unsigned long long)m.request);
    }
    if (peer->role == ROLE_WEB) {
        gateways_forward(s, handle, &m);
        return;
    }
    if (m.type == MESSAGE_RESULT && m.result.code == STATUS_LIMIT &&
        s->world->gateways == nullptr) {
        world_fail(s->world, "%s has sent %s a call for a slot that is taken", s->name, peer->name);
    }
    if (tamper_request(s, handle, &m)) {
        return;
    }
    const struct core_time now = scheduler_time(s);
    if (peer->role == ROLE_USER
            ? core_admit(s->core, now, handle, &m)
            : message_caller(&m) == nullptr || core_admit_nested(s->core, now, handle, &m)) {
        env_admitted(s, handle, &m);
    }
}

static void on_packet(void *data, struct endpoint *from, struct bytes payload)
{
    struct scheduler *s = data;
    const struct scheduler *sender = from->owner;
    struct message m;
    if (world_now(s->world) < s->redial_us[sender->number] || !decode(s, payload, &m)) {
        return;
    }
    CHECK(m.type == MESSAGE_RAFT);
    if (!versions_meet(s, sender) || tamper_stranger(s, sender)) {
        return;
    }
    struct status received = replica_receive(s->replica, sender->id, sender->address, m.raft.data);
    if (!status_is_ok(received) && received.code != STATUS_UNAVAILABLE) {
        world_fail(s->world, "%s refused a Raft message of %s: %s", s->name, sender->name,
                   status_name(received.code));
    }
}

/* ---- Life ---- */

static void on_tick(struct world *w, void *data, uint64_t epoch)
{
    struct scheduler *s = data;
    if (!s->endpoint->up || s->endpoint->epoch != epoch) {
        return;
    }
    if (scheduler_paused(s)) {
        world_at(w, s->endpoint->paused_until_us, on_tick, s, epoch);
        return;
    }
    (world_has_many_jobs(w) ? round_checks_tick_unchecked : core_tick)(s->core, scheduler_time(s));
    tamper_tick(s);
    if (s->store != nullptr) {
        store_tick(s->store);
    }
    const uint32_t tick_ms = world_is_very_slow(w) ? VERY_SLOW_TICK_MS
                             : world_is_slow(w)    ? SLOW_TICK_MS
                                                   : CORE_TICK_MS;
    if (s->ticks++ % (TELL_MS / tick_ms) == 0) {
        migration_continue(s);
        versions_tell(s);
        replacements_tick(s);
    }
    world_after(w, tick_ms * MS_US, on_tick, s, epoch);
}

void scheduler_start(struct scheduler *s)
{
    struct world *w = s->world;
    CHECK(s->core == nullptr);
    const struct core_env env = {.data = s,
                                 .send = env_send,
                                 .propose = env_propose,
                                 .random = env_random,
                                 .payload_dropped = env_dropped,
                                 .admitted = env_admitted};
    struct core_config core_config = {.silence_ms = network_silence_ms(w->network),
                                      .pause_ms = CORE_PAUSE_MS,
                                      .attempt_lease_ms = WRITERS_LEASE_MS,
                                      .payload_files_bytes_max =
                                          world_has(w, FEATURE_PARTS) ? HANDLERS_STORE_BYTES : 0};
    reads_configure(w->reads, &core_config);
    s->core = mem_must(core_new(&env, &core_config));
    s->clock_offset_us = world_below(w, 1000 * SECOND_US);
    s->clock_rate_ppm = world_below(w, 300);
    s->applied = 0;
    s->member = true;
    s->unreadable = s->awaits_migration = s->migration_busy = false;
    memset(s->heard, 0, sizeof s->heard);
    memset(s->consoles, 0, sizeof s->consoles);
    world_trace(w, "%s starts", s->name);
    struct replica_config config = replica_defaults;
    config.snapshot_age_ms = 4000; /* a run lasts a minute */
    if (world_is_very_slow(w)) {
        config.election_timeout_ms = VERY_SLOW_ELECTION_TIMEOUT_MS;
        config.heartbeat_ms = VERY_SLOW_TICK_MS;
        config.snapshot_age_ms = 400000;
    } else if (world_is_slow(w)) {
        config.election_timeout_ms = SLOW_ELECTION_TIMEOUT_MS;
        config.heartbeat_ms = SLOW_HEARTBEAT_MS;
        config.snapshot_age_ms = 40000;
    }
    config.free_bytes_min = REPLACEMENTS_FREE_BYTES_MIN;
    config.id = s->id;
    config.catch_up_index = s->catch_up_index;
    config.address = s->address;
    config.random_seed = world_random(w);
    config.snapshot_threshold = w->snapshot_threshold;
    const struct replica_events events = {.data = s,
                                          .send = on_replica_send,
                                          .on_apply = on_apply,
                                          .on_proposed = on_proposed,
                                          .on_role = on_role,
                                          .snapshot_pin = on_snapshot_pin,
                                          .snapshot_encode = on_snapshot_encode,
                                          .snapshot_unpin = on_snapshot_unpin,
                                          .restore = on_restore,
                                          .on_fatal = on_fatal};
    struct errmsg msg = {.text = ""};
    network_up(w->network, s->endpoint);
    if (s->store != nullptr) {
        store_start(s->store);
    }
    for (uint32_t i = s->number + 1; i < w->schedulers->count; i++) {
        network_dial(w->network, s->endpoint, w->schedulers->each[i].endpoint);
    }
    struct status opened = replica_open_sim(&s->replica, w->raft, &config, &events, &msg);
    if (!status_is_ok(opened)) {
        world_fail(w, "%s cannot start: %s", s->name, msg.text);
        return;
    }
    world_after(w, world_between(w, 1, CORE_TICK_MS * MS_US), on_tick, s, s->endpoint->epoch);
}

void scheduler_crash(struct scheduler *s)
{
    world_trace(s->world, "%s crashes", s->name);
    world_disturb(s->world);
    network_down(s->world->network, s->endpoint, false);
    backups_stop(s->world->backups, s);
    sim_raft_crash(s->world->raft, s->id);
    if (s->store != nullptr) {
        store_stop(s->store);
    }
    memset(s->links, 0, sizeof s->links);
    s->replica = nullptr;
    core_free(s->core);
    s->core = nullptr;
}

void scheduler_replace(struct scheduler *s, uint32_t version)
{
    if (s->core != nullptr) {
        scheduler_crash(s);
    }
    world_trace(s->world, "%s is replaced: it reads version %u", s->name, version);
    s->reads = version;
    s->returned = version < s->world->schedulers->version;
    scheduler_start(s);
}

bool scheduler_paused(const struct scheduler *s)
{
    return endpoint_paused(s->world->network, s->endpoint);
}

static void pause_ends(struct world *w, void *data, uint64_t epoch)
{
    struct scheduler *s = data;
    if (s->core != nullptr && s->endpoint->epoch == epoch) {
        sim_raft_pause(w->raft, s->id, false);
    }
}

void scheduler_pause(struct scheduler *s, uint64_t for_us)
{
    network_pause(s->world->network, s->endpoint, for_us);
    sim_raft_pause(s->world->raft, s->id, true);
    world_after(s->world, for_us, pause_ends, s, s->endpoint->epoch);
}

void scheduler_retire(struct scheduler *s)
{
    world_trace(s->world, "%s is no member any more", s->name);
    s->member = false;
    if (s->core != nullptr) {
        scheduler_crash(s);
    }
    sim_raft_wipe(s->world->raft, s->id);
    if (s->store != nullptr) {
        store_erase(s->store);
    }
}

struct schedulers *schedulers_new(struct world *w, uint32_t founders, uint32_t spares)
{
    uint32_t count = founders + spares;
    CHECK(count <= SCHEDULERS_MAX);
    struct schedulers *all = mem_must(mem_zalloc(1, sizeof *all));
    all->world = w;
    all->count = count;
    all->founders = founders;
    for (uint32_t i = 0; i < count; i++) {
        struct scheduler *s = &all->each[i];
        s->world = w;
        s->number = i;
        s->id = i + 1;
        s->reads = world_has(w, FEATURE_UPGRADE) ? VERSION_OLDEST : VERSION_LATEST;
        s->clock_ahead_ms = (int64_t)world_below(w, 1000);
        (void)snprintf(s->name, sizeof s->name, "s%u", i + 1);
        (void)snprintf(s->address, sizeof s->address, "s%u:7000", i + 1);
        const struct endpoint_events events = {.data = s,
                                               .opened = on_opened,
                                               .closed = on_closed,
                                               .message = on_message,
                                               .packet = on_packet};
        s->endpoint = network_endpoint(w->network, s->name, ROLE_SCHEDULER, &events, s);
        s->store = world_has(w, FEATURE_PAYLOADS) ? store_new(s) : nullptr;
    }
    return all;
}

void schedulers_free(struct schedulers *all)
{
    for (uint32_t i = 0; i < all->count; i++) {
        struct scheduler *s = &all->each[i];
        if (s->core != nullptr) {
            scheduler_crash(s);
        }
        if (s->store != nullptr) {
            store_free(s->store);
        }
        arena_close(&s->decode);
        buffer_close(&s->encode);
    }
    buffer_close(&all->rows);
    mem_free(all);
}

void schedulers_start(struct schedulers *all)
{
    struct replica_member members[SCHEDULERS_MAX] = {{.id = 0}};
    for (uint32_t i = 0; i < all->founders; i++) {
        members[i] = (struct replica_member){.id = all->each[i].id, .role = REPLICA_VOTER};
        (void)snprintf(members[i].address, sizeof members[i].address, "%s", all->each[i].address);
    }
    for (uint32_t i = 0; i < all->founders; i++) {
        struct replica_config config = replica_defaults;
        struct errmsg msg = {.text = ""};
        config.id = all->each[i].id;
        config.address = all->each[i].address;
        struct status founded =
            sim_raft_bootstrap(all->world->raft, &config, members, all->founders, &msg);
        CHECK(status_is_ok(founded));
    }
    for (uint32_t i = 0; i < all->founders; i++) {
        scheduler_start(&all->each[i]);
        core_founded(all->each[i].core);
    }
}

struct scheduler *schedulers_leader(struct schedulers *all)
{
    struct scheduler *leader = nullptr;
    uint64_t term = 0;
    for (uint32_t i = 0; i < all->count; i++) {
        struct scheduler *s = &all->each[i];
        if (s->core != nullptr && !scheduler_paused(s) && core_is_leader(s->core)) {
            struct replica_status st = replica_status(s->replica);
            if (st.term >= term) {
                term = st.term;
                leader = s;
            }
        }
    }
    return leader;
}

void schedulers_transferred(void *data, struct status s, const char *message)
{
    world_trace(data, "transfer: %s %s", status_name(s.code), message);
}

void schedulers_transfer(struct world *w, void *, uint64_t)
{
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    if (leader != nullptr) {
        const struct scheduler *to =
            &w->schedulers->each[(leader->number + 1) % w->schedulers->count];
        world_trace(w, "transfer from %s to %s", leader->name, to->name);
        replica_transfer(leader->replica, to->id, schedulers_transferred, w);
    }
}

struct scheduler *schedulers_find(struct schedulers *all, const char *address)
{
    for (uint32_t i = 0; i < all->count; i++) {
        if (strcmp(all->each[i].address, address) == 0) {
            return &all->each[i];
        }
    }
    return nullptr;
}
