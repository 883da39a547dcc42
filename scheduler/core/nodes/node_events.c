#include "scheduler/core/nodes/node_events.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempt_leases.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/gateway_routes.h"
#include "scheduler/core/invocations/instance_events.h"
#include "scheduler/core/invocations/nested_cancels.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage_levels.h"
#include "scheduler/core/nodes/conflicts.h"
#include "scheduler/core/nodes/gpu_health.h"
#include "scheduler/core/nodes/isolation.h"
#include "scheduler/core/nodes/lead_messages.h"
#include "scheduler/core/nodes/node_architecture.h"
#include "scheduler/core/nodes/node_disks.h"
#include "scheduler/core/nodes/node_volumes.h"
#include "scheduler/core/nodes/reports.h"
#include "scheduler/core/scaling/drain.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/label_updates.h"
#include "scheduler/core/scaling/prefetch.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/stats/meter.h"

#include <stdio.h>
#include <string.h>

/* A crowd of new nodes leaves room for other changes; who waits is admitted with a heartbeat. */
enum { ADMISSIONS_PENDING_MAX = CORE_PENDING_MAX / 2 };

static struct node *node_new(struct core *c, const char *name)
{
    struct node *n = mem_must(mem_zalloc(1, sizeof *n));
    (void)snprintf(n->name, sizeof n->name, "%s", name);
    n->scope.node = n;
    HASH_ADD_STR(c->nodes, name, n);
    n->placed = fleet_node_add(c->fleet, n->name, n);
    node_follow_catalog(c, n);
    return n;
}

static void lease_set(struct core *c, struct node *n, uint32_t lease_ms)
{
    wheel_remove(&n->lease);
    wheel_add(&c->leases, &n->lease, n->seen_us + (uint64_t)lease_ms * 1000 + 1);
}

static void lease_renew(struct core *c, struct core_time now, struct node *n)
{
    n->seen_us = now.mono_us;
    lease_set(c, n, c->config.lease_ms);
}

static bool runs_attempts(const struct node *n)
{
    const struct instance *i = n->instances;
    while (i != nullptr && i->attempts == nullptr) {
        i = i->node_next;
    }
    return i != nullptr;
}

/* Whether open work waits for the node beyond its lease. */
static bool is_expected(const struct node *n)
{
    return n->registered || n->redials || (n->agent_stops && runs_attempts(n));
}

/* The node has become ready, or is no longer. */
static void state_changed(struct core *c, struct node *n)
{
    node_describe(c, n);
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        instance_changed(c, i);
    }
}

/* Its instances may have served gateways meanwhile, and their starts could not report. */
static void silence_end(struct core *c, struct core_time now, struct node *n)
{
    n->silent = false;
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        i->used_us = i->start_seen_us = now.mono_us;
    }
    node_look_at(c, n, 0);
    state_changed(c, n);
}

static bool lease_has_passed(const struct core *c, struct core_time now, uint64_t since_us)
{
    return now.mono_us > since_us + (uint64_t)c->config.lease_ms * 1000;
}

static bool is_long_absent(const struct core *c, struct core_time now, const struct node *n)
{
    return n->peer == 0 && lease_has_passed(c, now, n->seen_us);
}

void nodes_note_arrival(struct core *c, struct core_time now)
{
    c->node_arrival_us = now.mono_us;
}

/* Agents connect to followers too, so a new leader knows which nodes have been absent for a lease
 * or have never come. It cannot tell while nodes arrive or none is present: this scheduler may have
 * just started, or may have been cut off itself. The result is then 0. */
static uint32_t count_awaited(const struct core *c, struct core_time now)
{
    uint32_t present = 0;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        present += !is_long_absent(c, now, n);
    }
    return lease_has_passed(c, now, c->node_arrival_us) ? present : 0;
}

void nodes_peer_open(struct core *c, struct core_time now, uint64_t peer, const char *name)
{
    struct node *n = node_find(c, name);
    if (n == nullptr || is_long_absent(c, now, n)) {
        nodes_note_arrival(c, now);
    }
    if (n == nullptr) {
        n = node_new(c, name);
    }
    c->nodes_awaited = 0; /* The count may not include this node. */
    n->peer = peer;
    n->reads = 0;
    n->agent_stops = false;
    n->answers_former = false;
    n->architecture = nullptr;
    n->refused = false;
    n->registered = false;
    lease_renew(c, now, n);
    state_changed(c, n);
    if (c->leader) {
        node_send_lead(c, n, false);
    } else if (c->leader_address[0] != '\0') {
        node_send_elsewhere(c, peer);
    }
}

void core_agent_build(struct core *c, uint64_t peer, const char *build)
{
    struct node *n = node_of_peer(c, peer);
    if (n != nullptr) {
        build_version_copy(n->build, build);
    }
}

void nodes_peer_close(struct core *c, struct core_time now, uint64_t peer)
{
    struct node *n = node_of_peer(c, peer);
    if (n == nullptr) {
        return; /* A newer connection of the same node has taken its place. */
    }
    /* An agent closes its connection to a leader that is paused, so that end is no sign of the
     * agent's death. */
    const bool has_just_woken = c->woke_us != 0 && !lease_has_passed(c, now, c->woke_us);
    n->redials = n->redials || (has_just_woken && n->registered);
    n->peer = 0;
    n->registered = false;
    /* The end of a silent connection does not prolong the silence. */
    const bool ends_sooner =
        !n->redials && now.mono_us + c->config.lease_ms * UINT64_C(1000) < n->lease.deadline_us;
    if (!c->leader || !n->silent || ends_sooner) {
        lease_renew(c, now, n);
    }
    state_changed(c, n);
    node_look_at(c, n, 0);
    if (c->leader) {
        decisions_add(c, now, n->name, "connection closed; lost in %u ms unless it returns",
                      !n->silent && is_expected(n) ? c->config.silence_ms : c->config.lease_ms);
    }
}

void nodes_begin(struct core *c, struct core_time now)
{
    c->nodes_awaited = count_awaited(c, now);
    for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        lease_renew(c, now, n);
        n->registered = false;
        n->silent = n->lost = n->redials = n->refused = false;
        n->drain = (struct drain){.on = false};
        isolation_forget(n);
        prefetch_forget(n);
        node_snapshots_forget(c, n);
        node_follow_catalog(c, n);
    }
    nodes_lead(c);
}

static void ignore_outcome(void *, struct status, const char *, uint64_t)
{
}

static void admit(struct core *c, struct core_time now, struct node *n)
{
    n->admission_waits = !n->admitted && c->changes_pending >= ADMISSIONS_PENDING_MAX;
    if (n->admitted || n->admission_waits) {
        return;
    }
    /* A certificate of role agent is the admission; this records it. The next registration tries
     * again if it fails. */
    const struct command cmd = {
        .type = COMMAND_NODE_ADMIT, .by = "scheduler", .command_node_admit = {.name = n->name}};
    core_submit(c, now, &cmd, ignore_outcome, nullptr);
}

static void keep_claims(struct node *n, const struct node_register *r)
{
    arena_reset(&n->claims_arena);
    n->claims_count = 0;
    n->claims = mem_must(arena_zalloc(&n->claims_arena, r->labels_count, sizeof n->claims[0]));
    for (size_t k = 0; k < r->labels_count; k++) {
        const struct pair *from = &r->labels[k];
        n->claims[n->claims_count++] = (struct pair){
            .key = mem_must(arena_text(&n->claims_arena, from->key, strlen(from->key))),
            .value = mem_must(arena_text(&n->claims_arena, from->value, strlen(from->value)))};
    }
}

/* Of names that we do not know only the beginning is kept. */
static void keep_walls(struct node *n, const struct node_register *r)
{
    size_t used = 0;
    n->walls_known = true;
    n->interruptible = r->interruptible;
    n->walls_not_needed[0] = '\0';
    for (size_t i = 0; i < r->walls_not_needed_count && used < sizeof n->walls_not_needed; i++) {
        used += (size_t)snprintf(n->walls_not_needed + used, sizeof n->walls_not_needed - used,
                                 "%s%.40s", i > 0 ? ", " : "", r->walls_not_needed[i].text);
    }
}

static void keep_cells(struct node *n, const char *why)
{
    (void)snprintf(n->no_cells, sizeof n->no_cells, "%s", why == nullptr ? "" : why);
}

/* Returns whether the node has gained an ability since it registered. */
static bool keep_abilities(struct node *n, const struct heartbeat *h)
{
    const bool gained = (h->has_egress && !n->egress) || (h->has_images && n->no_images[0] != '\0');
    n->egress = n->egress || h->has_egress;
    if (h->has_images) {
        n->no_images[0] = '\0';
    }
    return gained;
}

static void keep_writable_root(struct node *n, const struct node_register *r)
{
    n->writable_root = r->writable_root;
    (void)snprintf(n->writable_root_why, sizeof n->writable_root_why, "%s",
                   r->writable_root_why == nullptr ? "" : r->writable_root_why);
}

static void keep_gvisor(struct node *n, const char *platform, const char *why)
{
    (void)snprintf(n->gvisor, sizeof n->gvisor, "%s", platform == nullptr ? "" : platform);
    (void)snprintf(n->gvisor_why, sizeof n->gvisor_why, "%s", why == nullptr ? "" : why);
}

static void keep_encryption(struct node *n, const char *method, const char *why,
                            const char *plaintext)
{
    struct node_encryption *e = &n->encryption;
    (void)snprintf(e->method, sizeof e->method, "%s", method == nullptr ? "" : method);
    (void)snprintf(e->why, sizeof e->why, "%s", why == nullptr ? "" : why);
    (void)snprintf(e->plaintext, sizeof e->plaintext, "%s", plaintext == nullptr ? "" : plaintext);
}

void rounds_node_gained(struct core *c, struct core_time now)
{
    c->node_changes++;
    if (c->awake_count > AWAKE_AT_ONCE_MAX) {
        c->round_soon = true;
        return;
    }
    uint64_t attempts = c->stats.attempts_durable;
    for (struct function_state *f = c->awake; f != nullptr; f = f->awake_next) {
        if (!f->handover.finished) {
            rollout_update(c, now, f); /* An old instance that serves again is no free capacity. */
        }
        dispatch_in_pass(c, now, f, attempts);
    }
    allocation_round(c, now);
}

void nodes_register(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    struct node *n = node_of_peer(c, peer);
    /* Agents report to all schedulers; only the leader listens. A report made before the agent knew
     * this term, or a second one over the same connection, could lack calls that were sent
     * meanwhile. */
    if (!c->leader || n == nullptr || m->term != c->term) {
        return;
    }
    if (n->registered) {
        reports_take_routed(c, now, n, &m->node_register);
        return;
    }
    if (m->node_register.cpu_millis == 0 || m->node_register.memory_bytes == 0) {
        send_reply(c, peer, m->request, STATUS_INVALID,
                   "node_register: a node without CPU or memory");
        return;
    }
    if (!node_architecture_admit(c, now, n, m)) {
        return;
    }
    bool restarted = n->boot != m->node_register.boot;
    n->boot = m->node_register.boot;
    n->cpu_millis = m->node_register.cpu_millis;
    n->memory_bytes = m->node_register.memory_bytes;
    lease_renew(c, now, n);
    n->processors = m->node_register.processors;
    n->answers_former = m->node_register.answers_former;
    n->egress = m->node_register.egress;
    clock_heard(n, now, m->node_register.unix_ms);
    n->agent_clock_us = m->node_register.clock_us;
    (void)snprintf(n->address, sizeof n->address, "%s",
                   m->node_register.address == nullptr ? "" : m->node_register.address);
    keep_writable_root(n, &m->node_register);
    const char *no_images = m->node_register.no_images;
    (void)snprintf(n->no_images, sizeof n->no_images, "%s", no_images == nullptr ? "" : no_images);
    keep_claims(n, &m->node_register);
    label_updates_follow(c, n);
    keep_walls(n, &m->node_register);
    keep_cells(n, m->node_register.no_cells);
    const char *python = m->node_register.python != nullptr ? m->node_register.python : "";
    (void)snprintf(n->python, sizeof n->python, "%.*s", (int)strspn(python, "0123456789."), python);
    keep_gvisor(n, m->node_register.gvisor, m->node_register.gvisor_why);
    keep_encryption(n, m->node_register.encryption, m->node_register.encryption_why,
                    m->node_register.plaintext);
    node_describe(c, n);
    admit(c, now, n);
    core_settle_longer(c, now);
    drain_changed(n);
    if (restarted) {
        node_images_forget(c, n);
    }
    if (n->silent) {
        silence_end(c, now, n);
    }
    host_ports_register(c, now, n);
    reports_take(c, now, n, &m->node_register);
    nested_cancels_register(c, now, &m->node_register);
    if (m->node_register.gpu_count > 0) {
        node_gpus_keep(c, now, n, &m->node_register.gpu[0]);
    } else {
        node_gpus_forget(c, n);
    }
    if (m->node_register.snapshots_count > 0) {
        node_snapshots_keep(c, n, &m->node_register.snapshots[0]);
    } else if (restarted) {
        node_snapshots_forget(c, n);
    }
    node_volumes_keep(c, n,
                      m->node_register.volumes_count > 0 ? m->node_register.volumes : nullptr);
    /* Not before: what the report lacks would be replaced here and then taken for lacking too. */
    n->registered = true;
    n->lost = n->redials = false;
    isolation_registered(c, now, n, m->node_register.probe);
    node_look_at(c, n, 0); /* It may be overbooked. */
    state_changed(c, n);
    gpu_health_follow(c, now, n);
    decisions_add(c, now, n->name, "%s with %zu instances",
                  restarted ? "registered" : "registered again", m->node_register.instances_count);
    send_reply(c, peer, m->request, STATUS_OK, "");
    rounds_node_gained(c, now);
}

/* A node that was lost for its silence, but has kept its connection, must say again what runs
 * there. */
static void unregistered_answer(struct core *c, struct core_time now, struct node *n,
                                const struct message *m)
{
    if (!node_architecture_refuse_again(c, now, n, m)) {
        node_send_lead(c, n, true);
    }
}

void nodes_heartbeat(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    struct node *n = node_of_peer(c, peer);
    if (!c->leader && m->heartbeat.stopping) {
        /* The agent waits to hear that a former leader has its last results. */
        send_reply(c, peer, m->request, STATUS_NOT_LEADER, "");
    }
    if (!c->leader || n == nullptr) {
        return;
    }
    if (m->heartbeat.refusal != nullptr && m->heartbeat.refusal[0] != '\0') {
        conflicts_foreign_node(c, now, n->name, m->heartbeat.refusal);
        if (n->registered) {
            /* It has changed over to another cluster: its lease runs out, and nothing waits. */
            lease_set(c, n, c->config.lease_ms);
            return;
        }
    }
    if (!n->registered) {
        unregistered_answer(c, now, n, m);
        return;
    }
    lease_renew(c, now, n);
    clock_heard(n, now, m->heartbeat.unix_ms);
    n->agent_clock_us = m->heartbeat.clock_us;
    attempt_leases_renew(c, now, n, &m->heartbeat);
    const bool returns = n->silent;
    if (returns) {
        silence_end(c, now, n);
        decisions_add(c, now, n->name, "heard again, with %u instances", n->instances_count);
    }
    if (m->heartbeat.stopping && !n->agent_stops) {
        n->agent_stops = true;
        state_changed(c, n);
        decisions_add(c, now, n->name, "its agent is stopping; the node gets no new work");
    }
    if (n->admission_waits) {
        admit(c, now, n);
    }
    drain_heartbeat(n, &m->heartbeat);
    n->beat = m->heartbeat;
    n->beat.instances = nullptr;
    n->beat.instances_count = 0;
    n->beat.gpu = nullptr;
    n->beat.gpu_count = 0;
    n->beat.snapshots = nullptr;
    n->beat.snapshots_count = 0;
    n->beat.volumes = nullptr;
    n->beat.volumes_count = 0;
    n->beat.disk = nullptr;
    n->beat.stored = nullptr;
    n->beat.leased_attempts = nullptr;
    n->beat.leased_attempts_count = 0;
    n->beat.prefetches = nullptr;
    n->beat.prefetches_count = 0;
    n->beat.disk_count = n->beat.stored_count = 0;
    n->beat.gvisor = "";
    n->beat.refusal = n->beat.no_cells = n->beat.gateways = n->beat.egress_why = "";
    n->beat.gvisor_why = "";
    n->beat.encryption = n->beat.encryption_why = n->beat.plaintext = "";
    bool encrypted = node_encrypts(n);
    keep_encryption(n, m->heartbeat.encryption, m->heartbeat.encryption_why,
                    m->heartbeat.plaintext);
    bool had = n->gvisor[0] != '\0';
    keep_gvisor(n, m->heartbeat.gvisor, m->heartbeat.gvisor_why);
    bool has = n->gvisor[0] != '\0';
    const bool started = node_starts_cells(n);
    keep_cells(n, m->heartbeat.no_cells);
    node_disks_heartbeat(c, now, n, &m->heartbeat);
    const bool gained = keep_abilities(n, &m->heartbeat);
    if (gained || started != node_starts_cells(n) || had != has || encrypted != node_encrypts(n)) {
        node_describe(c, n);
        node_look_at(c, n, 0);
    }
    if (m->heartbeat.gpu_count > 0) {
        node_gpus_keep(c, now, n, &m->heartbeat.gpu[0]);
        gpu_health_follow(c, now, n);
    }
    if (m->heartbeat.snapshots_count > 0) {
        node_snapshots_keep(c, n, &m->heartbeat.snapshots[0]);
    }
    if (m->heartbeat.volumes_count > 0) {
        node_volumes_keep(c, n, &m->heartbeat.volumes[0]);
    }
    usage_levels_heartbeat(c, now, n, &m->heartbeat);
    prefetch_heartbeat(c, now, n, &m->heartbeat);
    (void)snprintf(n->gateways, sizeof n->gateways, "%s",
                   m->heartbeat.gateways == nullptr ? "" : m->heartbeat.gateways);
    (void)snprintf(n->egress_why, sizeof n->egress_why, "%s",
                   m->heartbeat.egress_why == nullptr ? "" : m->heartbeat.egress_why);
    gateway_routes_tell_node(c, now, n);
    host_ports_heartbeat(c, now, n);
    send_reply(c, peer, m->request, STATUS_OK, "");
    if (returns || gained || (node_starts_cells(n) && !started) || (has && !had) ||
        (node_encrypts(n) && !encrypted)) {
        rounds_node_gained(c, now);
    }
}

static void node_lose(struct core *c, struct node *n)
{
    for (struct instance *i = n->instances; i != nullptr && n->silent; i = i->node_next) {
        gateway_routes_strand(i);
    }
    n->lost = true;
    n->registered = n->redials = false;
    node_gpus_forget(c, n);
    usage_levels_node_lost(c, n);
    node_snapshots_forget(c, n);
    prefetch_forget(n);
    state_changed(c, n);
    node_look_at(c, n, 0);
}

/* The node may only seem lost because this leader was paused, and has been replaced. The next
 * leader cannot know that the callers are gone. */
static void calls_cancel(struct core *c, const struct instance *i)
{
    const struct node *n = i->node;
    for (const struct attempt *a = n->peer != 0 ? i->attempts : nullptr; a != nullptr;
         a = a->next) {
        if (a->job == nullptr && a->held == HELD_NOT && a->routed == ROUTED_NOT) {
            attempt_orphan_cancel(
                c, n->peer, c->term,
                (struct cancel){.invocation = a->id, .attempt = a->attempt, .instance = i->id});
        }
    }
}

/* Its instances are gone for us: the agent takes no new work without its leader, so nothing of them
 * runs twice under two terms. */
static void node_write_off(struct core *c, struct core_time now, struct node *n, const char *why)
{
    decisions_add(c, now, n->name, "lost: %s", why);
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "node %s was lost (%s); the call may have been done", n->name,
                   why);
    /* Removing one may scale its function and add others, never on this node. */
    while (n->instances != nullptr) {
        struct instance *i = n->instances;
        in_use_note_lost(c, now, i);
        calls_cancel(c, i);
        instance_gone(c, now, i,
                      i->state == INSTANCE_STARTING ? STATUS_UNAVAILABLE : STATUS_UNKNOWN, text);
    }
    n->silent = false;
}

static void node_free(struct core *c, struct node *n)
{
    CHECK(n->instances == nullptr);
    c->nodes_admitted -= n->admitted;
    c->nodes_reported -= n->counted;
    wheel_remove(&n->lease);
    wheel_remove(&n->look);
    claims_forget_node(c, n);
    strays_clear(n);
    prefetch_forget(n);
    meter_free(c, &n->meter);
    node_images_forget(c, n);
    node_snapshots_forget(c, n);
    fleet_node_remove(c->fleet, n->placed);
    c->fleet_changes++;
    HASH_DEL(c->nodes, n);
    arena_close(&n->claims_arena);
    arena_close(&n->labels_arena);
    arena_close(&n->gpu_arena);
    arena_close(&n->snapshots_arena);
    arena_close(&n->volumes_arena);
    arena_close(&n->isolation.arena);
    mem_free(n);
}

static void silence_begin(struct core *c, struct core_time now, struct node *n)
{
    n->silent = true;
    usage_levels_node_lost(c, n);
    lease_set(c, n, c->config.silence_ms);
    state_changed(c, n);
    decisions_add(c, now, n->name,
                  "silent: it gets no new work, and its instances are replaced; lost after %u s of "
                  "silence",
                  c->config.silence_ms / 1000);
}

/* All are lost before anything is started anew, so that nothing goes to the next of them. */
static void leases_end(struct core *c, struct core_time now)
{
    struct wheel_entry due;
    wheel_collect(&c->leases, now.mono_us, &due);
    for (struct wheel_entry *e = due.next, *next; e != &due; e = next) {
        struct node *n = WHEEL_OWNER(e, struct node, lease);
        next = e->next;
        if (n->lost) {
            wheel_remove(e);
        } else if (!n->silent && is_expected(n) &&
                   now.mono_us < n->seen_us + c->config.silence_ms * UINT64_C(1000)) {
            silence_begin(c, now, n);
        } else {
            node_lose(c, n);
        }
    }
    for (struct wheel_entry *e = wheel_next(&due); e != nullptr; e = wheel_next(&due)) {
        struct node *n = WHEEL_OWNER(e, struct node, lease);
        const char *why = n->refused ? "wrong architecture" : "no heartbeat";
        node_write_off(c, now, n, n->peer == 0 ? "not connected" : why);
    }
}

void nodes_round(struct core *c, struct core_time now)
{
    leases_end(c, now);
    isolation_follow(c);
    struct wheel_entry due;
    wheel_collect(&c->node_looks, now.mono_us, &due);
    for (struct wheel_entry *e = wheel_next(&due); e != nullptr; e = wheel_next(&due)) {
        struct node *n = WHEEL_OWNER(e, struct node, look);
        if (n->lost && n->peer == 0 && !n->admitted) {
            node_free(c, n);
        } else {
            drain_look(c, now, n);
            label_updates_look(c, now, n);
            isolation_look(c, now, n);
            idle_cpu_look_node(c, now, n);
        }
    }
}

void node_removed(struct core *c, struct core_time now, const char *name, const char *why)
{
    struct node *n = node_find(c, name);
    if (n != nullptr && c->leader && !n->lost) {
        node_lose(c, n);
        node_write_off(c, now, n, why);
    }
}

void nodes_follow_architecture(struct core *c, struct core_time now)
{
    c->architecture_chosen = nullptr;
    for (struct node *n = c->nodes; n != nullptr && c->leader; n = n->hh.next) {
        if (n->registered && node_architecture_differs(c, n)) {
            node_removed(c, now, n->name, "the cluster's architecture has changed");
        }
        if (!n->registered && n->peer != 0 && n->architecture != nullptr) {
            node_send_lead(c, n, true);
        }
    }
}

void nodes_clear(struct core *c)
{
    struct node *n, *next;
    HASH_ITER(hh, c->nodes, n, next) {
        node_free(c, n);
    }
}
