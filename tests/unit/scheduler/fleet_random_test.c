/* Random operations on a fleet, beside books that the test keeps in its own plain way. Each
 * decision is compared with a scan of these books over all nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/version.h"
#include "scheduler/placement/fleet.h"

#include <stdio.h>
#include <string.h>

#ifdef SKEP_CHECK_SLOW
enum { OPERATIONS = 12000 };
#else
enum { OPERATIONS = 250000 }; /* in each scene */
#endif

enum {
    NODES_MAX = 120,
    FUNCTIONS_MAX = 100,
    HOLDS_MAX = 40, /* of a node */
    DEVICES_MAX = 8,
    KEYS = 3,
    VALUES_MAX = 24,
    REVISIONS = 2,
    IMAGES = 2,
    MODELS = 3,
    RANK_PARTS = 8,
    RANK_PARTS_OF_TIER = 4, /* those that come before a policy's cost */
    CHECK_EVERY = 500,
};

static const char *const keys[KEYS] = {"zone", "disk", "rack"};
static const size_t values_of[KEYS] = {3, 2, VALUES_MAX};
static const char *const models[MODELS] = {"T4", "A10", "H100"};
static const char *const uuids[DEVICES_MAX] = {"a", "b", "c", "d", "e", "f", "g", "h"};
static const char letters[VALUES_MAX][2] = {"a", "b", "c", "d", "e", "f", "g", "h",
                                            "i", "j", "k", "l", "m", "n", "o", "p",
                                            "q", "r", "s", "t", "u", "v", "w", "x"};

struct scene {
    size_t nodes, functions;
    size_t gpu_nodes_percent;
    bool asks_gpus, alike; /* alike: nodes of nearly one size, and few wishes */
    bool reserves;
};

struct function;

struct hold {
    struct fleet_hold *hold;
    const struct function *function;
    size_t revision;
    uint64_t cpu_millis, memory_bytes;
    uint32_t devices, millis; /* bits by uuids; of each */
};

struct node {
    struct fleet_node *node;
    char name[48];
    struct fleet_facts facts;
    struct pair labels[KEYS];
    const char *values[KEYS]; /* NULL: it lacks the label */
    struct gpu_inventory inventory;
    struct gpu_report reports[DEVICES_MAX];
    struct hold holds[HOLDS_MAX];
    size_t holds_count;
    bool snapshots[FUNCTIONS_MAX][REVISIONS], images[IMAGES];
    uint64_t avoided_until_us[FUNCTIONS_MAX];
};

struct function {
    struct fleet_group *group;
    size_t number, revision, image; /* IMAGES: none */
    char name[16];
    const char *space;
    enum fleet_reach reach;
    struct function_spec spec;
    struct pair require[1], prefer[2];
    struct text shuns[1], egress;
    size_t spread; /* a key; KEYS: over nodes; above: none */
};

struct world {
    const struct scene *scene;
    uint64_t seed, now_us;
    struct fleet *fleet;
    struct node nodes[NODES_MAX];
    struct function functions[FUNCTIONS_MAX];
    uint64_t trail; /* a hash of all decisions */
    size_t placed, refused;
};

static size_t draw(struct world *w, size_t below)
{
    w->seed = w->seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (size_t)(w->seed >> 33) % below;
}

static bool one_in(struct world *w, size_t count)
{
    return draw(w, count) == 0;
}

static struct digest digest_of(size_t number, size_t revision)
{
    return (struct digest){{(uint8_t)number, (uint8_t)revision}};
}

/* ---- The books ---- */

static bool has_label(const struct node *n, const struct pair *label)
{
    for (size_t i = 0; i < n->facts.labels_count; i++) {
        if (n->labels[i].key == label->key && n->labels[i].value == label->value) {
            return true;
        }
    }
    return false;
}

static bool is_own(const struct node *n, const struct function *f)
{
    return f->reach != FLEET_REACH_COMMON && n->facts.reserved_for == f->space;
}

static bool is_device(const struct node *n, size_t i)
{
    return n->inventory.state == GPU_STATE_OK && n->reports[i].health == GPU_HEALTH_OK;
}

/* Whether the device is free for the function, dirty or not. */
static bool is_free(const struct node *n, size_t i, const struct function *f)
{
    const struct gpu_report *g = &n->reports[i];
    uint32_t millis = f->spec.gpu_share_millis == 0 ? 1000 : f->spec.gpu_share_millis;
    for (size_t k = 0; k < n->holds_count; k++) {
        if (n->holds[k].devices >> i & 1) {
            millis += n->holds[k].function == f ? n->holds[k].millis : 1000;
        }
    }
    return is_device(n, i) && millis <= 1000 && g->memory_bytes >= f->spec.gpu_memory_bytes &&
           (f->spec.gpu_model == nullptr || f->spec.gpu_model == g->model);
}

static uint32_t failing_gpus(const struct node *n, const struct function *f)
{
    uint32_t devices = 0, clean = 0, all = 0;
    for (size_t i = 0; f->spec.gpu_count > 0 && i < n->inventory.gpus_count; i++) {
        const bool free = is_free(n, i, f);
        devices += is_device(n, i);
        all += free;
        clean += free && n->reports[i].dirty == nullptr;
    }
    const bool whole_only = f->spec.gpu_share_millis > 0 && devices > 0 && !n->inventory.shared;
    const uint32_t shared = (uint32_t)whole_only << FLEET_CHECK_GPU_SHARED;
    if (clean >= f->spec.gpu_count) {
        return shared;
    }
    return shared | 1U << (all >= f->spec.gpu_count ? FLEET_CHECK_GPU_DIRTY : FLEET_CHECK_GPU);
}

static bool names(const struct function *f, const struct function *other)
{
    return f->spec.anti_affinity_count > 0 && f->shuns[0].text == other->name;
}

static uint32_t failing(const struct node *n, const struct function *f)
{
    const struct function_spec *s = &f->spec;
    uint64_t cpu = s->cpu_millis, memory = s->memory_bytes;
    bool clash = false;
    for (size_t k = 0; k < n->holds_count; k++) {
        const struct hold *h = &n->holds[k];
        cpu += h->cpu_millis;
        memory += h->memory_bytes;
        clash |= h->function == f ? names(f, f) && h->revision == f->revision
                                  : names(f, h->function) || names(h->function, f);
    }
    const bool fails[FLEET_CHECKS] = {
        [FLEET_CHECK_READY] = !n->facts.ready,
        [FLEET_CHECK_MODE] = n->facts.mode != NODE_MODE_NORMAL,
        [FLEET_CHECK_RESERVED] = n->facts.reserved_for != nullptr && !is_own(n, f),
        [FLEET_CHECK_CONFINED] =
            n->facts.reserved_for == nullptr && f->reach == FLEET_REACH_OWN_ONLY,
        [FLEET_CHECK_VERSION] = s->spread != nullptr && n->facts.reads == VERSION_OLDEST,
        [FLEET_CHECK_LABELS] = s->require_count > 0 && !has_label(n, f->require),
        [FLEET_CHECK_NETWORK] = s->egress_count > 0 && !n->facts.egress,
        [FLEET_CHECK_GVISOR] = s->isolation != nullptr && !n->facts.gvisor,
        [FLEET_CHECK_IMAGES] = s->image != nullptr && n->facts.no_images,
        [FLEET_CHECK_CPU] = cpu > n->facts.cpu_millis,
        [FLEET_CHECK_MEMORY] = memory > n->facts.memory_bytes,
        [FLEET_CHECK_ANTI_AFFINITY] = clash,
    };
    uint32_t bits = failing_gpus(n, f);
    for (size_t i = 0; i < FLEET_CHECKS; i++) {
        bits |= (uint32_t)fails[i] << i;
    }
    return bits;
}

static uint64_t instances_on(const struct node *n, const struct function *f)
{
    uint64_t count = 0;
    for (size_t k = 0; k < n->holds_count; k++) {
        count += n->holds[k].function == f && n->holds[k].revision == f->revision;
    }
    return count;
}

struct crowds {
    uint64_t by_value[VALUES_MAX];
};

static struct crowds crowds_of(const struct world *w, const struct function *f)
{
    struct crowds c = {};
    for (size_t i = 0; f->spread < KEYS && i < w->scene->nodes; i++) {
        const char *value = w->nodes[i].values[f->spread];
        if (value != nullptr) {
            c.by_value[value[0] - 'a'] += instances_on(&w->nodes[i], f);
        }
    }
    return c;
}

static uint64_t crowd_on(const struct node *n, const struct function *f, const struct crowds *c)
{
    if (f->spread >= KEYS) {
        return f->spread == KEYS ? instances_on(n, f) : 0;
    }
    return n->values[f->spread] == nullptr ? UINT64_MAX
                                           : c->by_value[n->values[f->spread][0] - 'a'];
}

struct rank {
    uint64_t parts[RANK_PARTS];
};

static struct rank rank_of(const struct world *w, const struct node *n, const struct function *f,
                           const struct crowds *crowds)
{
    uint64_t cpu = n->facts.cpu_millis - f->spec.cpu_millis, missed = 0, devices = 0;
    uint64_t memory = n->facts.memory_bytes - f->spec.memory_bytes;
    for (size_t k = 0; k < n->holds_count; k++) {
        cpu -= n->holds[k].cpu_millis;
        memory -= n->holds[k].memory_bytes;
    }
    for (size_t i = 0; i < f->spec.prefer_count; i++) {
        missed += !has_label(n, &f->prefer[i]);
    }
    for (size_t i = 0; i < n->inventory.gpus_count; i++) {
        devices += is_device(n, i);
    }
    missed += f->reach == FLEET_REACH_OWN_FIRST && !is_own(n, f);
    const uint64_t until_us = n->avoided_until_us[f->number];
    const uint64_t free =
        (cpu * 1000000 / n->facts.cpu_millis + memory * 1000000 / n->facts.memory_bytes) / 2;
    return (struct rank){{until_us > w->now_us ? until_us : 0, missed, crowd_on(n, f, crowds),
                          devices > 0, devices, !n->snapshots[f->number][f->revision],
                          UINT64_MAX - free, f->image == IMAGES || !n->images[f->image]}};
}

static int rank_compare(const struct rank *a, const struct rank *b, size_t parts)
{
    for (size_t i = 0; i < parts; i++) {
        if (a->parts[i] != b->parts[i]) {
            return a->parts[i] < b->parts[i] ? -1 : 1;
        }
    }
    return 0;
}

static const struct node *scan(const struct world *w, const struct function *f,
                               const struct crowds *crowds, struct rank *best_rank)
{
    const struct node *best = nullptr;
    for (const struct node *n = w->nodes; n < w->nodes + w->scene->nodes; n++) {
        if (failing(n, f) != 0) {
            continue;
        }
        const struct rank rank = rank_of(w, n, f, crowds);
        const int order = best == nullptr ? -1 : rank_compare(&rank, best_rank, RANK_PARTS);
        if (order < 0 || (order == 0 && strcmp(n->name, best->name) < 0)) {
            best = n;
            *best_rank = rank;
        }
    }
    return best;
}

/* ---- Operations ---- */

static void gpus_draw(struct world *w, struct node *n)
{
    const bool some = draw(w, 100) < w->scene->gpu_nodes_percent, mixed = one_in(w, 4);
    const size_t usual = draw(w, MODELS);
    n->inventory = (struct gpu_inventory){.state = one_in(w, 20) ? GPU_STATE_SILENT : GPU_STATE_OK,
                                          .gpus = n->reports,
                                          .gpus_count = some ? 1 + draw(w, DEVICES_MAX) : 0,
                                          .shared = !one_in(w, 4)};
    for (size_t i = 0; i < n->inventory.gpus_count; i++) {
        const size_t model = mixed ? draw(w, MODELS) : usual;
        n->reports[i] =
            (struct gpu_report){.uuid = uuids[i],
                                .model = models[model],
                                .parent = "",
                                .profile = "",
                                .memory_bytes = 16 * (model + 1),
                                .health = one_in(w, 20) ? GPU_HEALTH_FAILED : GPU_HEALTH_OK,
                                .dirty = one_in(w, 15) ? "a process" : nullptr};
    }
}

static void node_describe(struct world *w, struct node *n)
{
    const bool alike = w->scene->alike;
    n->facts = (struct fleet_facts){.labels = n->labels, .gpus = &n->inventory};
    n->facts.ready = !one_in(w, 15);
    n->facts.mode = one_in(w, 15) ? NODE_MODE_CORDONED : NODE_MODE_NORMAL;
    n->facts.cpu_millis = alike ? 8000 : UINT64_C(2000) << draw(w, 4);
    n->facts.memory_bytes = UINT64_C(8) << 30 << (alike ? 0 : draw(w, 3));
    n->facts.memory_bytes -= 4096 * draw(w, alike ? 8 : 2);
    n->facts.reads = one_in(w, 8) ? VERSION_OLDEST : VERSION_LATEST;
    n->facts.gvisor = !one_in(w, 3);
    n->facts.no_images = one_in(w, 8);
    n->facts.egress = !one_in(w, 3);
    for (size_t k = 0; k < KEYS; k++) {
        n->values[k] = one_in(w, 8) ? nullptr : letters[draw(w, values_of[k])];
        if (n->values[k] != nullptr) {
            n->labels[n->facts.labels_count++] = (struct pair){keys[k], n->values[k], 0};
        }
    }
    if (w->scene->reserves && one_in(w, 2)) { /* Only the first namespace has many nodes. */
        n->facts.reserved_for = letters[one_in(w, 5)];
    }
    gpus_draw(w, n);
    fleet_node_describe(w->fleet, n->node, &n->facts);
}

static void node_add(struct world *w, struct node *n)
{
    *n = (struct node){};
    const size_t number = draw(w, 1000);
    (void)snprintf(n->name, sizeof n->name, "%s%zu-%td",
                   one_in(w, 2) ? "n" : "a-long-common-prefix-", number, n - w->nodes);
    n->node = fleet_node_add(w->fleet, n->name, n);
    node_describe(w, n);
}

static void give(struct world *w, struct node *n, size_t at)
{
    fleet_give(w->fleet, n->holds[at].hold);
    n->holds[at] = n->holds[--n->holds_count];
}

static void node_remove(struct world *w, struct node *n)
{
    while (n->holds_count > 0) {
        give(w, n, 0);
    }
    fleet_node_remove(w->fleet, n->node);
}

static struct pair label_draw(struct world *w)
{
    const size_t k = draw(w, KEYS);
    return (struct pair){keys[k], letters[draw(w, values_of[k])], 0};
}

static void wishes_draw(struct world *w, struct function *f)
{
    const size_t rarely = w->scene->alike ? 12 : 4;
    f->require[0] = label_draw(w);
    f->prefer[0] = label_draw(w);
    f->prefer[1] = label_draw(w);
    f->shuns[0].text = one_in(w, 3) ? f->name : w->functions[draw(w, w->scene->functions)].name;
    f->spread = draw(w, 2 * rarely);
    f->image = one_in(w, 3) ? draw(w, IMAGES) : IMAGES;
    f->spec.require_count = one_in(w, rarely);
    f->spec.prefer_count = one_in(w, rarely) ? 1 + draw(w, 2) : 0;
    f->spec.anti_affinity_count = one_in(w, 2 * rarely);
    f->spec.egress_count = one_in(w, 2 * rarely);
    f->spec.isolation = one_in(w, 2 * rarely) ? "gvisor" : nullptr;
    f->spec.image = f->image < IMAGES ? "debian" : nullptr;
    f->spec.spread = f->spread < KEYS ? keys[f->spread] : f->spread == KEYS ? "node" : nullptr;
}

static void ask(struct world *w, struct function *f)
{
    static const uint32_t shares[] = {1, 250, 333, 500, 810, 999};
    f->egress.text = "10.0.0.0/8:443/tcp";
    f->spec = (struct function_spec){.require = f->require,
                                     .prefer = f->prefer,
                                     .anti_affinity = f->shuns,
                                     .egress = &f->egress};
    f->spec.cpu_millis = 250U << draw(w, 6);
    f->spec.memory_bytes = UINT64_C(256) << 20 << draw(w, 6);
    wishes_draw(w, f);
    if (w->scene->asks_gpus && !one_in(w, 4)) {
        f->spec.gpu_count = one_in(w, 4) ? 2 + (uint32_t)draw(w, 4) : 1;
        f->spec.gpu_share_millis = f->spec.gpu_count == 1 && !one_in(w, 3) ? shares[draw(w, 6)] : 0;
        f->spec.gpu_model = one_in(w, 3) ? models[draw(w, MODELS)] : nullptr;
        f->spec.gpu_memory_bytes = one_in(w, 4) ? 20 : 0;
    }
    if (w->scene->reserves) {
        f->reach = (enum fleet_reach)draw(w, 3);
        fleet_group_reach(f->group, f->reach);
    }
    const size_t before = f->revision;
    f->revision = draw(w, REVISIONS);
    for (size_t i = 0; f->revision != before && i < w->scene->nodes; i++) {
        w->nodes[i].avoided_until_us[f->number] = 0;
    }
    const struct digest revision = digest_of(f->number, f->revision),
                        image = digest_of(f->image, 0);
    fleet_group_ask(w->fleet, f->group, &f->spec, &revision, f->image < IMAGES ? &image : nullptr);
}

static void take(struct world *w, struct function *f, struct node *n, uint32_t devices)
{
    const struct digest revision = digest_of(f->number, f->revision);
    struct text gpus[DEVICES_MAX];
    struct fleet_claim claim = {.revision = &revision,
                                .cpu_millis = f->spec.cpu_millis,
                                .memory_bytes = f->spec.memory_bytes,
                                .gpus = gpus,
                                .gpu_share_millis = f->spec.gpu_share_millis};
    for (size_t i = 0; i < DEVICES_MAX; i++) {
        if (devices >> i & 1) {
            gpus[claim.gpus_count++].text = uuids[i];
        }
    }
    if (n->holds_count == HOLDS_MAX) {
        give(w, n, 0);
    }
    n->holds[n->holds_count++] =
        (struct hold){.hold = fleet_take(w->fleet, f->group, n->node, &claim),
                      .function = f,
                      .revision = f->revision,
                      .cpu_millis = claim.cpu_millis,
                      .memory_bytes = claim.memory_bytes,
                      .devices = devices,
                      .millis = claim.gpu_share_millis == 0 ? 1000 : claim.gpu_share_millis};
}

static uint32_t devices_checked(const struct node *n, const struct function *f, const size_t *gpus)
{
    uint32_t devices = 0;
    for (size_t i = 0; i < f->spec.gpu_count; i++) {
        assert_true(gpus[i] < n->inventory.gpus_count && (devices >> gpus[i] & 1) == 0);
        assert_true(is_free(n, gpus[i], f) && n->reports[gpus[i]].dirty == nullptr);
        devices |= 1U << gpus[i];
    }
    return devices;
}

static void place(struct world *w, struct function *f)
{
    const struct crowds crowds = crowds_of(w, f);
    struct rank best_rank = {};
    struct fleet_choice choice;
    const struct node *best = scan(w, f, &crowds, &best_rank);
    assert_int_equal(fleet_choose(w->fleet, f->group, w->now_us, &choice), best != nullptr);
    if (best == nullptr) {
        w->refused++;
        return;
    }
    struct node *n = fleet_node_owner(choice.node);
    assert_int_equal(failing(n, f), 0);
    const struct rank rank = rank_of(w, n, f, &crowds);
    assert_int_equal(rank_compare(&rank, &best_rank, RANK_PARTS_OF_TIER), 0);
    if (!w->scene->asks_gpus || best_rank.parts[RANK_PARTS_OF_TIER - 1] == 0) {
        assert_string_equal(n->name, best->name);
    }
    assert_int_equal(choice.avoided, rank.parts[0] != 0);
    assert_int_equal(choice.snapshot, n->snapshots[f->number][f->revision]);
    const uint32_t devices = devices_checked(n, f, choice.gpus);
    w->trail = w->trail * 1000003 + (uint64_t)(n - w->nodes) * 256 + devices;
    w->placed++;
    take(w, f, n, devices);
}

static void stock(struct world *w, struct node *n, const struct function *f, bool has)
{
    const bool image = one_in(w, 8);
    const size_t which = draw(w, image ? IMAGES : REVISIONS);
    const struct digest id = image ? digest_of(which, 0) : digest_of(f->number, which);
    *(image ? &n->images[which] : &n->snapshots[f->number][which]) = has;
    fleet_node_stock(w->fleet, n->node, image ? FLEET_STOCK_IMAGE : FLEET_STOCK_SNAPSHOT, &id, has);
}

static void disturb(struct world *w, struct node *n, struct function *f)
{
    const size_t what = draw(w, 32);
    if (what < 6) {
        node_describe(w, n);
    } else if (what < 7) {
        node_remove(w, n);
        node_add(w, n);
    } else if (what < 12) {
        ask(w, f);
    } else if (what < 16) { /* An agent reports an instance, whether it fits or not. */
        take(w, f, n, f->spec.gpu_count == 0 ? 0 : 1U << draw(w, DEVICES_MAX));
    } else if (what < 26) {
        n->avoided_until_us[f->number] = one_in(w, 5) ? 0 : w->now_us + draw(w, 3000);
        fleet_group_avoid(w->fleet, f->group, n->node, n->avoided_until_us[f->number]);
    } else if (what < 31) {
        fleet_node_describe(w->fleet, n->node, &n->facts);
    } else if (one_in(w, 20)) {
        fleet_policy_set(w->fleet, (enum fleet_policy)draw(w, 3));
    } else {
        fleet_tick(w->fleet);
    }
}

/* The fleet fills up and runs empty in turn. */
static void step(struct world *w)
{
    struct node *n = &w->nodes[draw(w, w->scene->nodes)];
    struct function *f = &w->functions[draw(w, w->scene->functions)];
    const size_t what = draw(w, 100), places = w->now_us++ / 4000 % 2 == 0 ? 60 : 20;
    if (what < places) {
        place(w, f);
    } else if (what < 75 && n->holds_count > 0) {
        give(w, n, draw(w, n->holds_count));
    } else if (what < 85) {
        stock(w, n, f, one_in(w, 3));
    } else if (what < 92) {
        disturb(w, n, f);
    } else {
        assert_int_equal(fleet_failing(f->group, n->node, nullptr, 0), failing(n, f));
    }
}

/* Returns the trail of its decisions. */
static uint64_t play(const struct scene *scene, uint64_t seed, size_t operations)
{
    struct world *w = mem_must(mem_zalloc(1, sizeof *w));
    w->scene = scene;
    w->seed = seed;
    w->fleet = fleet_new();
    for (size_t i = 0; i < scene->nodes; i++) {
        node_add(w, &w->nodes[i]);
    }
    for (size_t i = 0; i < scene->functions; i++) {
        (void)snprintf(w->functions[i].name, sizeof w->functions[i].name, "%c/f%u",
                       letters[i % 2][0], (unsigned)i);
    }
    for (size_t i = 0; i < scene->functions; i++) {
        struct function *f = &w->functions[i];
        f->number = i;
        f->space = letters[i % 2];
        f->group = fleet_group_new(w->fleet, f->name);
        ask(w, f);
        for (size_t k = i % 4 * scene->nodes / 2; k > 0; k--) {
            stock(w, &w->nodes[draw(w, scene->nodes)], f, true);
        }
    }
    for (size_t i = 0; i < operations; i++) {
        step(w);
        if (i % CHECK_EVERY == 0) {
            fleet_check(w->fleet);
        }
    }
    assert_true(w->placed > operations / 20 && w->refused > 0);
    for (size_t i = 0; i < scene->nodes; i++) {
        node_remove(w, &w->nodes[i]);
    }
    for (size_t i = 0; i < scene->functions; i++) {
        fleet_group_free(w->fleet, w->functions[i].group);
    }
    fleet_free(w->fleet);
    const uint64_t trail = w->trail;
    mem_free(w);
    return trail;
}

static void the_index_equals_a_scan_among_nodes_that_are_alike(void **)
{
    (void)play(&(struct scene){.nodes = 100, .functions = 8, .alike = true}, 1, OPERATIONS);
}

static void the_index_equals_a_scan_while_nobody_asks_for_gpus(void **)
{
    (void)play(&(struct scene){.nodes = 90, .functions = 6, .gpu_nodes_percent = 40}, 2,
               OPERATIONS);
}

static void the_index_equals_a_scan_with_more_tags_than_marks(void **)
{
    (void)play(&(struct scene){.nodes = NODES_MAX, .functions = FUNCTIONS_MAX}, 3, OPERATIONS);
}

static void the_index_equals_a_scan_with_reserved_nodes(void **)
{
    (void)play(&(struct scene){.nodes = 100, .functions = 8, .reserves = true}, 6, OPERATIONS);
}

static const struct scene gpus = {
    .nodes = 100, .functions = 12, .gpu_nodes_percent = 80, .asks_gpus = true};

static void gpus_are_given_within_capacity_and_constraints(void **)
{
    (void)play(&gpus, 4, OPERATIONS);
}

static void so_they_are_where_nodes_come_into_the_lists_and_leave_them(void **)
{
    (void)play(
        &(struct scene){.nodes = 44, .functions = 5, .gpu_nodes_percent = 90, .asks_gpus = true}, 5,
        OPERATIONS);
}

static void equal_calls_give_equal_decisions_at_other_addresses(void **)
{
    enum { OBSTACLES = 4000, SHORT = 6000 };
    static void *obstacles[OBSTACLES];
    const uint64_t first = play(&gpus, 6, SHORT);
    for (size_t i = 0; i < OBSTACLES; i++) {
        obstacles[i] = mem_must(mem_alloc(16 + i % 64 * 16));
    }
    for (size_t i = 0; i < OBSTACLES; i += 3) {
        mem_free(obstacles[i]);
        obstacles[i] = nullptr;
    }
    assert_int_equal(play(&gpus, 6, SHORT), first);
    for (size_t i = 0; i < OBSTACLES; i++) {
        mem_free(obstacles[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_index_equals_a_scan_among_nodes_that_are_alike),
        cmocka_unit_test(the_index_equals_a_scan_while_nobody_asks_for_gpus),
        cmocka_unit_test(the_index_equals_a_scan_with_more_tags_than_marks),
        cmocka_unit_test(the_index_equals_a_scan_with_reserved_nodes),
        cmocka_unit_test(gpus_are_given_within_capacity_and_constraints),
        cmocka_unit_test(so_they_are_where_nodes_come_into_the_lists_and_leave_them),
        cmocka_unit_test(equal_calls_give_equal_decisions_at_other_addresses),
    };
    return cmocka_run_group_tests_name("fleet_random", tests, nullptr, nullptr);
}
