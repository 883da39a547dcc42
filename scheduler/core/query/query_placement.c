/* Why a function's next instance has no place: every check that each node fails, nodes that fail
 * alike in one row, and the cheapest change that would place it. The answer is made when somebody
 * asks, and has at most GROUPS_SHOWN + 3 rows, and a row for each pool. */
#include "common/units.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/obstacles.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    GROUPS_MAX = 256,
    GROUPS_SHOWN = 12,
    NAMES_SHOWN = 5,
    COST_SHORT = 400, /* of lacking all of the CPU, or all of the memory */
};

/* name: in JSON. cost: of the change that passes it; a command is less than another manifest, and
 * that less than another machine. */
static const struct {
    const char *name;
    uint32_t cost;
} checks[FLEET_CHECKS] = {
    [FLEET_CHECK_READY] = {"ready", 250},
    [FLEET_CHECK_MODE] = {"mode", 100},
    [FLEET_CHECK_RESERVED] = {"reserved", 1500},
    [FLEET_CHECK_CONFINED] = {"confined", 1200},
    [FLEET_CHECK_VERSION] = {"version", 600},
    [FLEET_CHECK_LABELS] = {"labels", 500},
    [FLEET_CHECK_NETWORK] = {"network", 800},
    [FLEET_CHECK_GVISOR] = {"gvisor", 800},
    [FLEET_CHECK_IMAGES] = {"images", 800},
    [FLEET_CHECK_WRITABLE_ROOT] = {"writable_root", 800},
    [FLEET_CHECK_ENCRYPTION] = {"encryption", 800},
    [FLEET_CHECK_DIRECTORY] = {"directory", 500},
    [FLEET_CHECK_DIRECTORY_DOWN] = {"directory_down", 250},
    [FLEET_CHECK_CPU] = {"cpu", 300},
    [FLEET_CHECK_MEMORY] = {"memory", 300},
    [FLEET_CHECK_DISK] = {"disk", 400},
    [FLEET_CHECK_DISK_SHARE] = {"disk_share", 400},
    [FLEET_CHECK_GPU] = {"gpu", 700},
    [FLEET_CHECK_GPU_DIRTY] = {"gpu_dirty", 200},
    [FLEET_CHECK_GPU_SHARED] = {"gpu_shared", 400},
    [FLEET_CHECK_ANTI_AFFINITY] = {"anti_affinity", 400},
};

/* Nodes that fail the same checks. */
struct failing_node_group {
    uint32_t failing, lasting;
    uint32_t count;
    const struct node *named[NAMES_SHOWN];
};

struct matrix {
    struct failing_node_group groups[GROUPS_MAX];
    size_t groups_count;
    uint32_t nodes, possible; /* possible: without a lasting obstacle */
    const struct node *cheapest;
    uint64_t cost;
};

void line_say(struct line *l, const char *format, ...)
{
    if (l->used < sizeof l->text) {
        va_list args;
        va_start(args, format);
        l->used += (size_t)vsnprintf(l->text + l->used, sizeof l->text - l->used, format, args);
        va_end(args);
    }
}

static bool has(uint32_t set, enum fleet_check check)
{
    return (set & 1u << check) != 0;
}

static uint64_t left_of(uint64_t all, uint64_t used)
{
    return all > used ? all - used : 0;
}

/* ---- The matrix ---- */

static uint64_t lack_cost(uint64_t wanted, uint64_t left)
{
    return left >= wanted ? 0
                          : (uint64_t)((unsigned __int128)(wanted - left) * COST_SHORT / wanted);
}

static uint64_t cost_of(const struct node *n, const struct function_state *f, uint32_t failing,
                        uint32_t lasting)
{
    const struct fleet_use use = fleet_node_use(n->placed);
    uint64_t cost =
        lack_cost(function_next_spec(f)->cpu_millis, left_of(n->cpu_millis, use.cpu_millis)) +
        lack_cost(revision_state_memory(f->next), left_of(n->memory_bytes, use.memory_bytes));
    for (enum fleet_check k = 0; k < FLEET_CHECKS; k++) {
        cost += has(failing, k) ? checks[k].cost : 0;
    }
    return cost + (has(lasting, FLEET_CHECK_GPU) && !node_gpus_are_unhealthy(n)
                       ? 2 * checks[FLEET_CHECK_GPU].cost
                       : 0);
}

static void matrix_add(struct matrix *m, const struct node *n, const struct function_state *f)
{
    uint32_t lasting = obstacles_lasting(n, f);
    /* Of a node that has never reported nothing else is known. */
    uint32_t failing = n->cpu_millis == 0 ? 1u << FLEET_CHECK_READY
                                          : fleet_failing(f->group, n->placed, nullptr, 0);
    uint64_t cost = n->cpu_millis == 0 ? UINT32_MAX : cost_of(n, f, failing, lasting);
    m->nodes++;
    m->possible += lasting == 0;
    if (m->cheapest == nullptr || cost < m->cost ||
        (cost == m->cost && strcmp(n->name, m->cheapest->name) < 0)) {
        m->cheapest = n;
        m->cost = cost;
    }
    struct failing_node_group *g = m->groups;
    while (g < m->groups + m->groups_count && (g->failing != failing || g->lasting != lasting)) {
        g++;
    }
    if (g == m->groups + GROUPS_MAX) {
        return;
    }
    if (g == m->groups + m->groups_count) {
        *g = (struct failing_node_group){.failing = failing, .lasting = lasting};
        m->groups_count++;
    }
    if (g->count < NAMES_SHOWN) {
        g->named[g->count] = n;
    }
    g->count++;
}

/* What can pass before what cannot, then the largest. */
static int by_interest(const void *a, const void *b)
{
    const struct failing_node_group *x = a, *y = b;
    if ((x->lasting == 0) != (y->lasting == 0)) {
        return x->lasting == 0 ? -1 : 1;
    }
    if (x->count != y->count) {
        return x->count > y->count ? -1 : 1;
    }
    return strcmp(x->named[0]->name, y->named[0]->name);
}

/* ---- Rows ---- */

void line_row(struct table *t, const char *subject, const char *kind, const struct line *l)
{
    row_begin(t);
    put_number(t, "time_ms", t->now.unix_ms);
    put(t, "subject", VALUE_TEXT, subject);
    put(t, "decision", VALUE_TEXT, l->text);
    put(t, "kind", VALUE_TEXT, kind);
}

static void put_checks(struct table *t, const char *key, uint32_t set)
{
    struct line l = {.text = ""};
    for (enum fleet_check k = 0; k < FLEET_CHECKS; k++) {
        if (has(set, k)) {
            line_say(&l, "%s%s", l.used == 0 ? "" : ",", checks[k].name);
        }
    }
    put(t, key, VALUE_TEXT, l.text);
}

static const char *check_text(enum fleet_check k, bool lasting)
{
    return lasting && k == FLEET_CHECK_CPU      ? "with less CPU than requested"
           : lasting && k == FLEET_CHECK_MEMORY ? "with less memory than requested"
           : lasting && k == FLEET_CHECK_DISK   ? "with less disk than requested"
           : lasting && k == FLEET_CHECK_GPU    ? "without such GPUs"
                                                : obstacle_text(k);
}

static void group_row(struct table *t, const char *subject, const struct failing_node_group *g)
{
    struct line l = {.text = ""}, names = {.text = ""};
    uint32_t named = g->count < NAMES_SHOWN ? g->count : NAMES_SHOWN;
    line_say(&l, "%s: %u node%s", g->lasting != 0 ? "never" : "not now", g->count,
             g->count == 1 ? "" : "s");
    const char *separator = " ";
    for (enum fleet_check k = 0; k < FLEET_CHECKS; k++) {
        if (has(g->failing | g->lasting, k)) {
            line_say(&l, "%s%s", separator, check_text(k, has(g->lasting, k)));
            separator = ", ";
        }
    }
    line_say(&l, "%s (", g->failing == 0 ? " with capacity, unless " OBSTACLE_RESERVED : "");
    for (uint32_t k = 0; k < named; k++) {
        line_say(&l, "%s%s", k == 0 ? "" : ", ", g->named[k]->name);
        line_say(&names, "%s%s", k == 0 ? "" : ",", g->named[k]->name);
    }
    if (g->count > named) {
        line_say(&l, " and %u more", g->count - named);
    }
    line_say(&l, ")");
    line_row(t, subject, "nodes", &l);
    put(t, "fits", VALUE_TEXT, g->lasting != 0 ? "never" : "not_now");
    put_checks(t, "checks", g->failing | g->lasting);
    put_checks(t, "checks_lasting", g->lasting);
    put_number(t, "nodes_count", g->count);
    put(t, "nodes", VALUE_TEXT, names.text);
}

/* ---- The cheapest change ---- */

static void say_amount(struct line *l, enum fleet_check k, uint64_t amount)
{
    char text[UNIT_STRING_BYTES];
    if (k == FLEET_CHECK_CPU) {
        unit_format(UNIT_CPU, amount, text);
    } else {
        /* As a manifest takes it. */
        unit_format(UNIT_BYTES, amount < 1 << 20 ? amount : amount >> 20 << 20, text);
    }
    line_say(l, "%s", text);
}

static void say_size(struct line *l, enum fleet_check k, uint64_t wanted, uint64_t all,
                     uint64_t used)
{
    const char *key = k == FLEET_CHECK_CPU ? "cpu" : "memory";
    uint64_t left = left_of(all, used), lack = wanted - left, mib = (1 << 20) - 1;
    if (left > 0) {
        line_say(l, "lower resources.%s to ", key);
        say_amount(l, k, left);
    }
    if (wanted <= all) {
        line_say(l, "%s", left > 0 ? " or free " : "free ");
        say_amount(l, k, k == FLEET_CHECK_MEMORY && lack > mib ? lack + mib : lack);
        line_say(l, " of its %s", k == FLEET_CHECK_CPU ? "CPU" : "memory");
    } else if (left == 0) {
        line_say(l, "empty it and lower resources.%s to ", key);
        say_amount(l, k, all);
    }
}

static void say_labels(struct line *l, const struct node *n, const struct function_spec *spec)
{
    line_say(l, "give it the label");
    for (size_t r = 0; r < spec->require_count; r++) {
        const struct pair *p = &spec->require[r];
        if (!node_has_label(n, p)) {
            line_say(l, " %.40s=%.40s", p->key, p->value);
        }
    }
    line_say(l, " or remove that from placement.require");
}

static void say_cure(const struct core *c, struct line *l, enum fleet_check k, const struct node *n,
                     const struct function_state *f)
{
    static const char *const cures[FLEET_CHECKS] = {
        [FLEET_CHECK_READY] = "restart its agent",
        [FLEET_CHECK_RESERVED] = "ask an operator to change its reservation",
        [FLEET_CHECK_VERSION] = "upgrade its agent",
        [FLEET_CHECK_NETWORK] = "enable egress there, or drop network.egress",
        [FLEET_CHECK_GVISOR] = "install gVisor there",
        [FLEET_CHECK_IMAGES] = "enable image mounts there",
        [FLEET_CHECK_ENCRYPTION] = "encrypt what skep key status lists as unencrypted",
        [FLEET_CHECK_GPU] = "free the GPUs that instances hold there",
        [FLEET_CHECK_GPU_DIRTY] = "kill the processes that keep its GPUs dirty (skep node show)",
        [FLEET_CHECK_GPU_SHARED] = "set gpu.shared in its agent.yaml",
        [FLEET_CHECK_ANTI_AFFINITY] = "stop the instance that anti_affinity excludes",
    };
    const struct function_spec *spec = function_next_spec(f);
    const struct fleet_use use = fleet_node_use(n->placed);
    if (k == FLEET_CHECK_MODE) {
        line_say(l, "run skep node uncordon %s", n->name);
    } else if (k == FLEET_CHECK_READY && node_ready(n)) {
        line_say(l, "make its cells start (skep node show %s)", n->name);
    } else if (k == FLEET_CHECK_GPU && node_gpus_are_unhealthy(n)) {
        line_say(l, "repair its GPUs (skep node show %s), or request other GPUs", n->name);
    } else if (k == FLEET_CHECK_GPU_DIRTY && node_gpus_await_check(n)) {
        line_say(l, "wait for the CUDA check of its GPUs");
    } else if (k == FLEET_CHECK_WRITABLE_ROOT) {
        line_say(l, "enable writable roots there (%s)", n->writable_root_why);
    } else if (k == FLEET_CHECK_CONFINED) {
        line_say(l, "ask an operator to add it to the setting namespace.%s.nodes",
                 f->space->name.text);
    } else if (k == FLEET_CHECK_LABELS) {
        say_labels(l, n, spec);
    } else if (k == FLEET_CHECK_CPU) {
        say_size(l, k, spec->cpu_millis, n->cpu_millis, use.cpu_millis);
    } else if (k == FLEET_CHECK_MEMORY) {
        say_size(l, k, revision_state_memory(f->next), n->memory_bytes, use.memory_bytes);
    } else if (k == FLEET_CHECK_DIRECTORY || k == FLEET_CHECK_DIRECTORY_DOWN) {
        why_directories(c, l, n, spec, k == FLEET_CHECK_DIRECTORY_DOWN);
    } else if (k == FLEET_CHECK_DISK || k == FLEET_CHECK_DISK_SHARE) {
        why_disk(l, n, k == FLEET_CHECK_DISK_SHARE);
    } else if (k == FLEET_CHECK_GPU && has(obstacles_lasting(n, f), k)) {
        line_say(l, "give it the GPUs that resources.gpu requests, or request other GPUs");
    } else {
        line_say(l, "%s", cures[k]);
    }
}

static void change_row(const struct core *c, struct table *t, const char *subject,
                       const struct node *n, const struct function_state *f)
{
    struct line l = {.text = ""};
    uint32_t failing = n == nullptr         ? 0
                       : n->cpu_millis == 0 ? 1u << FLEET_CHECK_READY
                                            : fleet_failing(f->group, n->placed, nullptr, 0);
    if (n == nullptr) {
        line_say(&l, "the cheapest change: start an agent");
    } else if (failing == 0) {
        line_say(&l, "no change is needed: %s has capacity", n->name);
    } else {
        line_say(&l, "the cheapest change, for %s", n->name);
    }
    const char *separator = ": ";
    for (enum fleet_check k = 0; k < FLEET_CHECKS; k++) {
        if (has(failing, k)) {
            line_say(&l, "%s", separator);
            say_cure(c, &l, k, n, f);
            separator = "; and ";
        }
    }
    line_row(t, subject, "change", &l);
    put(t, "node", VALUE_TEXT, n == nullptr ? "" : n->name);
    put_checks(t, "checks", failing);
}

/* The first few nodes whose cells, or whose GPUs if the function lacks GPUs there, do not work. */
static void unusable_rows(const struct core *c, const struct function_state *f, const char *subject,
                          struct table *t)
{
    unsigned shown = 0;
    for (const struct node *n = c->nodes; n != nullptr && shown < NAMES_SHOWN; n = n->hh.next) {
        shown += why_unusable(
            n, has(fleet_failing(f->group, n->placed, nullptr, 0), FLEET_CHECK_GPU), subject, t);
    }
}

void why_no_place(const struct core *c, const struct function_state *f, const char *subject,
                  struct table *t)
{
    if (f == nullptr || f->current == nullptr || f->pending_us == 0 || f->obstacles.quota) {
        return;
    }
    struct matrix *m = mem_must(mem_zalloc(1, sizeof *m));
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        matrix_add(m, n, f);
    }
    qsort(m->groups, m->groups_count, sizeof m->groups[0], by_interest);
    /* An admitted node that this leader has not heard of may have anything. */
    uint32_t unheard = HASH_COUNT(c->catalog.nodes) - c->nodes_admitted;
    const struct pool_prospect pools = pool_prospect_of(c, f);
    bool never = m->possible == 0 && !pools.fits && (m->nodes > 0 || pools.some);
    struct line l = {.text = ""};
    line_say(&l, "the next instance of %s %s: %u of %u nodes could take it later", f->name,
             never ? "never fits" : "does not fit now", m->possible, m->nodes);
    if (unheard > 0) {
        line_say(&l, "; %u more %s not reported to this leader", unheard,
                 unheard == 1 ? "has" : "have");
    }
    line_row(t, subject, "placement", &l);
    put(t, "fits", VALUE_TEXT, never ? "never" : "not_now");
    put_number(t, "nodes_count", m->nodes);
    put_number(t, "waiting_ms", (t->now.mono_us - f->pending_us) / 1000);
    uint32_t rest = m->nodes;
    for (size_t k = 0; k < m->groups_count && k < GROUPS_SHOWN; k++) {
        group_row(t, subject, &m->groups[k]);
        rest -= m->groups[k].count;
    }
    if (rest > 0) {
        l = (struct line){.text = ""};
        line_say(&l, "%u more node%s in other ways", rest, rest == 1 ? " fails" : "s fail");
        line_row(t, subject, "nodes_other", &l);
        put_number(t, "nodes_count", rest);
    }
    if (gate_may(c, MAY(CLUSTER_READ), &access_cluster)) { /* The causes name paths and UUIDs. */
        unusable_rows(c, f, subject, t);
    }
    why_pools_for(c, f, subject, t);
    if (pools.wait_ms == 0 && (m->nodes > 0 || !pools.some)) {
        change_row(c, t, subject, m->cheapest, f);
    }
    mem_free(m);
}
