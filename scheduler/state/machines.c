/* Machine records: their moves, and what a move does to the machine's node and join tokens. A move
 * and its effects are one command, so no leader sees half of it. */
#include "scheduler/state/pools_internal.h"

#include "common/mem.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pool_joins.h"
#include "scheduler/state/values/usage_ledger.h"

#include <stdio.h>
#include <string.h>

/* The time of an `add` that took longer was spent waiting for quota or for a runner. */
enum { ADD_MS_MAX = 120 * 1000, BOOT_ESTIMATE_WEIGHT = 8, BOOT_RISE_MS = 10 * 1000 };

#define TO(state) (1u << MACHINE_##state)
/* What a command may ask for. */
static const struct {
    const char *name;
    uint32_t managed, external;
} states[MACHINE_STATES] = {
    [MACHINE_GONE] = {"gone", TO(WANTED) | TO(STRAY), 0},
    [MACHINE_WANTED] = {"wanted", TO(BOOTING) | TO(REMOVING), 0},
    [MACHINE_BOOTING] = {"booting", TO(REMOVING), TO(GONE)},
    [MACHINE_JOINED] = {"joined", TO(LEAVING) | TO(REMOVING), TO(LEAVING) | TO(GONE)},
    [MACHINE_LEAVING] = {"leaving", TO(JOINED) | TO(REMOVING), TO(GONE)},
    [MACHINE_REMOVING] = {"removing", TO(GONE), 0},
    [MACHINE_STRAY] = {"stray", TO(REMOVING) | TO(GONE), 0},
};

const char *machine_state_name(enum machine_state state)
{
    return state < MACHINE_STATES ? states[state].name : "unknown";
}

struct catalog_machine *catalog_machine_find(const struct catalog *c, const char *name)
{
    struct catalog_machine *m;
    HASH_FIND_STR(c->machines, name, m);
    return m;
}

struct catalog_pool *catalog_pool_of(const struct catalog *c, const char *node)
{
    const struct catalog_machine *m = catalog_machine_find(c, node);
    return m == nullptr ? nullptr : m->pool;
}

bool machine_name_is_of(const char *name, const struct catalog_pool *p)
{
    const size_t size = strlen(p->name);
    return strncmp(name, p->name, size) == 0 && name[size] == '-' &&
           strlen(name + size + 1) == MACHINE_SUFFIX_BYTES &&
           strspn(name + size + 1, "0123456789abcdefghijklmnopqrstuvwxyz") == MACHINE_SUFFIX_BYTES;
}

uint32_t catalog_node_mode(const struct catalog *c, const char *name)
{
    const struct catalog_node *n = catalog_node_find(c, name);
    return n != nullptr                               ? n->mode
           : catalog_machine_find(c, name) != nullptr ? NODE_MODE_CORDONED
                                                      : NODE_MODE_NORMAL;
}

/* ---- Machine hours ---- */

/* The provider may never have started a machine that is removed before it has joined. */
bool machine_is_running(const struct catalog_machine *m)
{
    return m->state != MACHINE_WANTED && (m->state != MACHINE_REMOVING || m->joined_ms != 0);
}

void machine_hours_add(struct catalog *c, const struct catalog_machine *m)
{
    if (machine_is_running(m) && catalog_cluster_version(c) >= VERSION_21) {
        usage_ledger_add_machine(&c->usage, m->pool->name, m->since_ms, c->time_ms);
    }
}

/* ---- Records ---- */

static void state_set(struct catalog *c, struct catalog_machine *m, enum machine_state state,
                      const char *why)
{
    machine_hours_add(c, m);
    m->state = state;
    m->moves++;
    m->since_ms = c->time_ms;
    (void)snprintf(m->why, sizeof m->why, "%s", why);
    if (state == MACHINE_JOINED && m->joined_ms == 0) {
        m->joined_ms = c->time_ms;
    }
    if (!m->external && (state == MACHINE_JOINED || state == MACHINE_REMOVING)) {
        machine_tokens_delete(c, m->name);
    }
}

struct catalog_machine *machine_add(struct catalog *c, struct catalog_pool *p, const char *name,
                                    enum machine_state state)
{
    struct catalog_machine *m = mem_must(mem_zalloc(1, sizeof *m));
    (void)snprintf(m->name, sizeof m->name, "%s", name);
    m->pool = p;
    m->generation = p->generation;
    m->external = !p->spec.managed;
    m->state = catalog_node_find(c, name) != nullptr ? MACHINE_JOINED : state;
    m->moves = 1;
    m->created_ms = m->since_ms = c->time_ms;
    m->joined_ms = m->state == MACHINE_JOINED ? c->time_ms : 0;
    HASH_ADD_STR(c->machines, name, m);
    DL_APPEND(p->machines, m);
    p->machines_count++;
    return m;
}

void machine_free(struct catalog *c, struct catalog_machine *m)
{
    m->pool->machines_count--;
    DL_DELETE(m->pool->machines, m);
    HASH_DEL(c->machines, m);
    mem_free(m);
}

static struct status room_check(const struct catalog *c, const struct catalog_pool *p,
                                struct errmsg *msg)
{
    if (p->machines_count >= POOL_MACHINES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "pool %s has %d machines, which is the limit",
                           p->name, POOL_MACHINES_MAX);
    }
    return HASH_COUNT(c->machines) < CATALOG_NODES_MANY_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "the pools have %d machines, which is the limit",
                             CATALOG_NODES_MANY_MAX);
}

/* ---- External pools ---- */

struct status pools_external_check(const struct catalog *c, const char *pool, const char *name,
                                   struct errmsg *msg)
{
    struct catalog_pool *p;
    TRY(pool_or_fail(c, pool, &p, msg));
    if (p->spec.managed) {
        return status_fail(msg, STATUS_CONFLICT,
                           "skep pool run adds the machines of pool %s; for a reusable token, "
                           "first skep pool set %s --external",
                           pool, pool);
    }
    if (p->deleting) {
        return status_fail(msg, STATUS_CONFLICT, "pool %s is being deleted", pool);
    }
    if (name == nullptr) {
        return status_ok();
    }
    const struct catalog_pool *other = catalog_pool_of(c, name);
    if (other == nullptr && p->spec.max != 0 && p->machines_count >= p->spec.max) {
        return status_fail(msg, STATUS_LIMIT,
                           "pool %s is at its max of %u: raise --max, or remove lost nodes", pool,
                           p->spec.max);
    }
    return other == nullptr ? room_check(c, p, msg)
           : other == p
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT, "%s is a machine of pool %s", name, other->name);
}

void pools_external_join(struct catalog *c, const char *pool, const char *name)
{
    struct catalog_machine *m = catalog_machine_find(c, name);
    if (m == nullptr) {
        (void)machine_add(c, catalog_pool_find(c, pool), name, MACHINE_BOOTING);
    } else {
        machine_hours_add(c, m);
        m->moves++; /* A removal that was proposed for the former machine is refused. */
        m->since_ms = c->time_ms;
    }
}

/* ---- Following the node ---- */

struct status machines_admit_check(const struct catalog *c, const char *name, struct errmsg *msg)
{
    const struct catalog_machine *m = catalog_machine_find(c, name);
    return m == nullptr || m->state != MACHINE_REMOVING
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "machine %s is being removed", name);
}

/* The estimate follows slower boots quickly, and faster boots slowly. One machine that was cut off
 * for minutes must not multiply boot_max. */
static void boot_measure(const struct catalog *c, const struct catalog_machine *m)
{
    struct catalog_pool *p = m->pool;
    const bool prompt = m->since_ms - m->created_ms <= ADD_MS_MAX;
    const uint64_t ms = c->time_ms - (prompt ? m->created_ms : m->since_ms);
    if (m->state == MACHINE_BOOTING || ms <= ADD_MS_MAX) {
        const uint64_t most_ms = p->boot_ms == 0 ? ms : p->boot_ms + p->boot_ms / 2 + BOOT_RISE_MS;
        p->boot_ms = ms < p->boot_ms ? p->boot_ms - (p->boot_ms - ms) / BOOT_ESTIMATE_WEIGHT
                     : ms < most_ms  ? ms
                                     : most_ms;
    }
    p->failures = 0;
}

void machines_follow_node(struct catalog *c, const char *name)
{
    struct catalog_machine *m = catalog_machine_find(c, name);
    const struct catalog_node *n = catalog_node_find(c, name);
    if (m == nullptr || (m->state == MACHINE_JOINED && n != nullptr)) {
        return;
    }
    const bool foreign = !m->external && !machine_name_is_of(name, m->pool);
    if (n == nullptr ? m->external : foreign) {
        machine_hours_add(c, m);
        machine_free(c, m); /* A provider cannot claim a node by listing its name. */
    } else if (n == nullptr) {
        state_set(c, m, MACHINE_REMOVING, "an operator removed its node");
    } else if (m->state != MACHINE_LEAVING || n->mode != NODE_MODE_DRAINING) {
        if (!m->external && (m->state == MACHINE_WANTED || m->state == MACHINE_BOOTING)) {
            boot_measure(c, m);
        }
        state_set(c, m, MACHINE_JOINED, "");
    }
}

/* ---- Moves ---- */

static struct status machine_create(struct catalog *c, struct catalog_pool *p,
                                    const struct command_machine_move *move, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("machine name", move->name, strlen(move->name), &name, msg));
    TRY(room_check(c, p, msg));
    const bool wanted = move->state == MACHINE_WANTED;
    if (catalog_node_find(c, name.text) != nullptr &&
        (wanted || !machine_name_is_of(name.text, p))) {
        return status_fail(msg, STATUS_EXISTS, "there is a node %s already", name.text);
    }
    if (wanted && (p->deleting || p->machines_count >= pool_surge_max(c, p))) {
        return status_fail(msg, STATUS_LIMIT, "pool %s may not grow", p->name);
    }
    struct catalog_machine *m = machine_add(c, p, name.text, move->state);
    (void)snprintf(m->why, sizeof m->why, "%s", m->state == MACHINE_JOINED ? "" : move->why);
    return status_ok();
}

/* A machine that has no node may have a certificate, and could register at any time. The
 * certificates of a backup's machines are not recorded. */
static bool may_have_certificate(const struct catalog *c, const struct catalog_machine *m)
{
    return pool_certificate_find(c, m->name) != nullptr ||
           catalog_node_find(c, m->name) != nullptr || m->external ||
           (m->state == MACHINE_STRAY && machine_name_is_of(m->name, m->pool));
}

static void node_mode_set(struct catalog *c, const char *name, uint32_t mode, const char *reason)
{
    struct catalog_node *n = catalog_node_find(c, name);
    if (n != nullptr) {
        n->mode = mode;
        n->until_ms = 0;
        n->index = c->index;
        (void)snprintf(n->reason, sizeof n->reason, "%.*s", MACHINE_TEXT_BYTES - 1, reason);
    }
}

static struct status machine_move(struct catalog *c, struct catalog_machine *m,
                                  const struct command_machine_move *move, struct errmsg *msg)
{
    const bool ends = move->state == (m->external ? MACHINE_GONE : MACHINE_REMOVING);
    if (ends && may_have_certificate(c, m)) {
        TRY(catalog_node_forget(c, m->name, msg));
    }
    /* Machines that were added together count as one attempt. */
    if (move->failed && (m->pool->failures == 0 || m->created_ms > m->pool->failed_ms)) {
        m->pool->failures++;
        m->pool->failed_ms = c->time_ms;
    }
    if (move->state == MACHINE_GONE) {
        machine_hours_add(c, m);
        machine_free(c, m);
        return status_ok();
    }
    if (move->state == MACHINE_LEAVING) {
        node_mode_set(c, m->name, NODE_MODE_DRAINING, move->why);
    } else if (move->state == MACHINE_JOINED) {
        node_mode_set(c, m->name, NODE_MODE_NORMAL, "");
    } else if (move->state == MACHINE_BOOTING) {
        (void)snprintf(m->id, sizeof m->id, "%s", move->id);
    }
    state_set(c, m, move->state, move->state == MACHINE_JOINED ? "" : move->why);
    return status_ok();
}

struct status machines_apply_move(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_machine_move *move = &cmd->command_machine_move;
    struct catalog_pool *p;
    TRY(pool_or_fail(c, move->pool, &p, msg));
    struct catalog_machine *m = catalog_machine_find(c, move->name);
    if (m == nullptr ? move->moves != 0 : move->moves != m->moves || m->pool != p) {
        return status_fail(msg, STATUS_CONFLICT, "machine %.80s has changed meanwhile", move->name);
    }
    if (p->paused) {
        return status_fail(msg, STATUS_CONFLICT, "pool %s is paused", p->name);
    }
    const enum machine_state from = m == nullptr ? MACHINE_GONE : m->state;
    const uint32_t legal = p->spec.managed ? states[from].managed : states[from].external;
    if (move->state >= MACHINE_STATES || (legal & 1u << move->state) == 0) {
        return status_fail(msg, STATUS_INVALID, "machine %.80s cannot move from %s to %s",
                           move->name, states[from].name, machine_state_name(move->state));
    }
    return m == nullptr ? machine_create(c, p, move, msg) : machine_move(c, m, move, msg);
}
