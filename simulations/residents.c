#include "simulations/residents.h"

#include "simulations/checks.h"
#include "simulations/instances.h"
#include "simulations/operators.h"

#include <string.h>

enum {
    RACKS = 8,
    WHOLE_MILLIS = 1000, /* of a GPU */
    POLL_MS = 200,
    PATIENCE_MS = 90000, /* a function that did not start backs off for up to 30 s */
    DOWN_MS = 3000,      /* of the leader at the end */
    STEADY_MS = 12000,   /* longer than an election, a lease and a new leader's wait together */
};

/* ---- Machines ---- */

void residents_give_gpus(struct sim_agent *a, size_t count)
{
    for (size_t k = 0; k < count; k++) {
        (void)snprintf(a->uuids[k], sizeof a->uuids[k], "GPU-%u-%zu", a->number, k);
        a->gpus[k] = (struct gpu_report){.index = (uint32_t)k,
                                         .uuid = a->uuids[k],
                                         .model = "Simulated",
                                         .known = GPU_KNOWS_MEMORY,
                                         .memory_bytes = UINT64_C(16) << 30,
                                         .health = GPU_HEALTH_OK};
    }
    a->inventory = (struct gpu_inventory){.state = GPU_STATE_OK,
                                          .gpus = a->gpus,
                                          .gpus_count = count,
                                          .shared = world_chance(a->world, 500)};
}

void residents_equip(struct sim_agent *a)
{
    static const char *const racks[RACKS] = {"r1", "r2", "r3", "r4", "r5", "r6", "r7", "r8"};
    struct world *w = a->world;
    const uint32_t times = UINT32_C(1) << world_below(w, 4);
    a->cpu_millis *= times;
    a->memory_bytes *= times;
    a->labels[a->labels_count++] = (struct pair){.key = "rack", .value = racks[a->number % RACKS]};
    if (world_chance(w, 100)) {
        a->labels[a->labels_count++] = (struct pair){.key = "disk", .value = "ssd"};
    }
    if (world_chance(w, 100)) {
        residents_give_gpus(a, (size_t)1 << world_below(w, 3));
    }
}

static bool has_label(const struct sim_agent *a, const char *key, const char *value)
{
    for (size_t k = 0; k < a->labels_count; k++) {
        if (strcmp(a->labels[k].key, key) == 0 && strcmp(a->labels[k].value, value) == 0) {
            return true;
        }
    }
    return false;
}

static uint32_t instances_on(const struct sim_agent *a, const struct function *f)
{
    uint32_t count = 0;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        count += !i->gone && i->function == f;
    }
    return count;
}

/* ---- What fits ---- */

static bool shuns(const struct function *f, const struct function *other)
{
    return f->shuns != nullptr && strcmp(f->shuns, other->name) == 0;
}

static bool gpu_has_room(const struct sim_agent *a, size_t gpu, const struct function *f)
{
    uint32_t millis = f->gpu_share_millis;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        if (i->gone || (i->gpus & 1U << gpu) == 0) {
            continue;
        }
        if (i->function != f || f->gpu_share_millis == 0) {
            return false;
        }
        millis += f->gpu_share_millis;
    }
    return millis <= WHOLE_MILLIS && (f->gpu_share_millis == 0 || a->inventory.shared);
}

/* What keeps another instance off the machine; NULL: nothing. gpus: which it may have, as bits. */
static const char *obstacle(const struct sim_agent *a, const struct function *f, uint32_t gpus)
{
    if (instances_cpu_heard(a) + f->cpu_millis > a->cpu_millis ||
        a->memory_used + ((uint64_t)f->memory_mib << 20) > a->memory_bytes) {
        return "above its capacity";
    }
    if ((f->zone != nullptr && !has_label(a, "zone", f->zone)) ||
        (f->disk != nullptr && !has_label(a, "disk", f->disk))) {
        return "without the label";
    }
    uint64_t disk_mib = f->disk_mib;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        disk_mib += i->gone || i->stopping ? 0 : i->function->disk_mib;
        if (!i->gone && !i->stopping && (shuns(f, i->function) || shuns(i->function, f))) {
            return "against an anti-affinity";
        }
    }
    if (disk_mib << 20 > a->volumes.disk_bytes || f->directory > a->volumes.directories_count) {
        return "without its disk or directory";
    }
    uint32_t usable = 0;
    for (size_t k = 0; k < a->inventory.gpus_count; k++) {
        usable += (gpus & 1U << k) != 0 && gpu_has_room(a, k, f);
    }
    return usable < f->gpu_count ? "without free GPUs" : nullptr;
}

void residents_check_start(const struct sim_agent *a, const struct start *s)
{
    const struct function *f = function_find(a->world, s->spec->name);
    const char *why =
        a->world->steady ? "though nothing is missing" : obstacle(a, f, agent_gpus_named(a, s));
    if (why != nullptr) {
        world_fail(a->world, "%s is told to start %s %s", a->name, f->name, why);
    }
}

/* ---- Placed ---- */

/* Does it have its instances, or all that there is room for? Otherwise why not. */
static bool is_placed(const struct world *w, const struct function *f, char *why, size_t why_size)
{
    const struct sim_agent *room = nullptr;
    uint32_t count = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        const struct sim_agent *a = &w->agents->each[n];
        count += instances_on(a, f);
        room = room == nullptr && obstacle(a, f, UINT32_MAX) == nullptr ? a : room;
    }
    bool lacks = count < f->scale_min && room != nullptr;
    (void)snprintf(why, why_size, "%s has %u instances and wants %u%s%s", f->name, count,
                   f->scale_min, lacks ? ", and there is room on " : "", lacks ? room->name : "");
    return !lacks && count <= f->scale_min;
}

static bool all_are_placed(const struct world *w, char *why, size_t why_size)
{
    for (size_t k = 0; k < RESIDENTS_COUNT; k++) {
        if (!is_placed(w, &residents[k], why, why_size)) {
            return false;
        }
    }
    return true;
}

/* Each rack has room, and no node has been lost yet. */
static void check_spread(struct world *w, const struct function *f)
{
    uint32_t counts[RACKS] = {}, least = UINT32_MAX, most = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        counts[n % RACKS] += instances_on(&w->agents->each[n], f);
    }
    for (size_t k = 0; k < RACKS; k++) {
        least = counts[k] < least ? counts[k] : least;
        most = counts[k] > most ? counts[k] : most;
    }
    if (most > least + 1) {
        world_fail(w, "%s is not spread: racks have %u to %u instances", f->name, least, most);
    }
}

/* ---- The beginning ---- */

static void wait_placed(struct world *w, void *data, uint64_t since_us)
{
    char why[SIMULATION_FAILURE_BYTES_MAX / 2] = "an operator waits";
    if (operators_busy(w->operators) || !all_are_placed(w, why, sizeof why)) {
        if (world_now(w) > since_us + PATIENCE_MS * MS_US) {
            world_fail(w, "%s", why);
        }
        world_after(w, POLL_MS * MS_US, wait_placed, data, since_us);
        return;
    }
    for (size_t k = 0; k < RESIDENTS_COUNT; k++) {
        if (residents[k].spread != nullptr) {
            check_spread(w, &residents[k]);
        }
    }
    w->calm = false;
    w->then(w, nullptr, 0);
}

static void wait_nodes(struct world *w, void *data, uint64_t since_us)
{
    char why[SIMULATION_FAILURE_BYTES_MAX / 2];
    if (!checks_converged(w->checks, why, sizeof why)) {
        if (world_now(w) > since_us + PATIENCE_MS * MS_US) {
            world_fail(w, "did not converge: %s", why);
        }
        world_after(w, POLL_MS * MS_US, wait_nodes, data, since_us);
        return;
    }
    for (size_t k = 0; k < RESIDENTS_COUNT; k++) {
        operators_deploy(w->operators, world_now(w), &residents[k], 1);
    }
    wait_placed(w, nullptr, world_now(w));
}

void residents_deploy(struct world *w, event_fn begin)
{
    w->calm = true;
    w->then = begin;
    operators_finalize(w->operators, world_now(w), true);
    world_after(w, POLL_MS * MS_US, wait_nodes, nullptr, world_now(w));
}

/* ---- The end ---- */

static uint64_t instances_all(const struct world *w)
{
    uint64_t count = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != nullptr;
             i = i->next) {
            count += !i->gone;
        }
    }
    return count;
}

static void leader_back(struct world *, void *data, uint64_t)
{
    scheduler_start(data);
}

static void steady_ends(struct world *w, void *, uint64_t instances)
{
    if (instances_all(w) != instances) {
        world_fail(w, "a new leader has ended instances though all nodes were there");
    }
    w->steady = false;
    w->then(w, nullptr, 0);
}

void residents_end(struct world *w, event_fn done)
{
    char why[SIMULATION_FAILURE_BYTES_MAX / 2] = "nobody leads after the quiet";
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (leader == nullptr || !all_are_placed(w, why, sizeof why)) {
        world_fail(w, "%s", why);
        return;
    }
    w->steady = true;
    w->then = done;
    scheduler_crash(leader);
    world_after(w, DOWN_MS * MS_US, leader_back, leader, 0);
    world_after(w, STEADY_MS * MS_US, steady_ends, nullptr, instances_all(w));
}
