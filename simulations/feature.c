#include "simulations/feature.h"

#include "simulations/backups.h"
#include "simulations/canaries.h"
#include "simulations/changes.h"
#include "simulations/contention.h"
#include "simulations/faults.h"
#include "simulations/gpu_faults.h"
#include "simulations/handlers.h"
#include "simulations/handovers.h"
#include "simulations/keepers.h"
#include "simulations/manifests.h"
#include "simulations/owners.h"
#include "simulations/plans.h"
#include "simulations/pools.h"
#include "simulations/replacements.h"
#include "simulations/restarts.h"
#include "simulations/services.h"
#include "simulations/versions.h"

#include <stdcountof.h>
#include <string.h>

#define F(name) FEATURE_BIT(name)
#define MEMBERSHIP (F(REPLACE) | F(GROWTH) | F(MEMBERS))
#define TREES (F(SERVICES) | F(NESTED))
/* These name the functions of functions.c, or size the nodes and the load for them. */
#define FIXED_FUNCTIONS                                                                            \
    (F(CANARIES) | F(BROKEN_DEPLOYS) | F(ADMIN) | F(RESTARTS) | F(MANY_NODES) | F(MANY_CALLS) |    \
     F(CALL_FLOOD) | F(MANY_SPAWNS))
/* These choose the functions or the nodes, or are made for a run of a minute. */
#define OWN_NODES_EXCLUDE                                                                          \
    (FIXED_FUNCTIONS | MEMBERSHIP | F(SERVICES) | F(FLEET) | F(UPGRADE) | F(ACCESS) |              \
     F(PAYLOADS) | F(HANDOVERS) | F(BAD_INSTANCES))

enum effect {
    HARMLESS, /* every invocation must still succeed */
    LOSSY,    /* invocations may fail or be refused, though every component works */
    FAULT,
};

static const struct row {
    const char *name, *text;
    enum effect effect;
    uint32_t permille; /* of the seeds; for a fault, of the seeds with faults */
    uint64_t needs;    /* complete: it includes what those need */
    uint64_t excludes; /* also holds in the other direction */
    bool excludes_faults;
    bool refines;             /* it is drawn only if what it needs is drawn too */
    struct world_shape shape; /* lower bounds */
    void (*plan)(struct world *w);
} rows[FEATURE_COUNT_] = {
    [FEATURE_GPU_FAULTS] = {"gpu-faults", "GPUs fail, are degraded or disappear, and recover",
                            FAULT, 500, .needs = F(SERVICES) | F(GPUS), .refines = true,
                            .shape = {.seconds = 90, .load_seconds = 230}, .plan = gpu_faults_plan},
    [FEATURE_IMAGES] = {"images",
                        "each revision has an image, which nodes fetch before an eviction", LOSSY,
                        20, .needs = F(SERVICES) | F(CHANGES)},
    [FEATURE_FREEZES] = {"freezes", "most or all daemons stand still together, and no hold is lost",
                         FAULT, 10, .needs = F(HOLDS),
                         .excludes = FEATURE_ALL & ~(F(FREEZES) | F(HOLDS) | F(FIVE_SCHEDULERS)),
                         .shape = {.schedulers = 1, .seconds = 120}, .plan = faults_freezes},
    [FEATURE_HOLDS] = {"holds", "owners hold instances and call them, beside the ordinary work",
                       LOSSY, 300,
                       .excludes = F(SERVICES) | F(POOLS) | F(CONTENTION) | F(FLEET) | F(UPGRADE) |
                                   F(BACKUP) | F(ACCESS),
                       .plan = owners_plan},
    [FEATURE_WRITERS] = {"writers",
                         "two functions write to a shared volume, so their attempts have leases",
                         LOSSY, 300,
                         .excludes = F(SERVICES) | F(POOLS) | F(CONTENTION) | F(FLEET) |
                                     F(UPGRADE) | F(BACKUP),
                         .shape = {.seconds = 24}},
    [FEATURE_GATEWAYS] = {"gateways",
                          "most calls pass three gateways, which send them to the agents", HARMLESS,
                          300, .shape = {.clients = 4}},
    [FEATURE_CONTENTION] = {"contention", "up to 24 functions compete for a full cluster", LOSSY,
                            25, .excludes = OWN_NODES_EXCLUDE | F(POOLS) | F(STREAMS) | F(GATEWAYS),
                            .excludes_faults = true, .shape = {.load_seconds = LOAD_SECONDS},
                            .plan = contention_plan},
    [FEATURE_POOLS] = {"pools", "a node pool follows the load, while leaders and options change",
                       LOSSY, 25, .excludes = OWN_NODES_EXCLUDE | F(GATEWAYS),
                       .shape = {.seconds = 900}, .plan = pools_plan},
    [FEATURE_CLOUD_FAULTS] = {"cloud-faults", "a pool's provider, runners and machines fail", FAULT,
                              900, .needs = F(POOLS), .refines = true, .plan = pools_plan_faults},
    [FEATURE_RETENTION] = {"retention",
                           "a follower and an agent are away beyond retention.payloads", FAULT, 10,
                           .needs = F(PAYLOADS),
                           .excludes = FEATURE_ALL & ~(F(RETENTION) | F(PAYLOADS)),
                           .shape = {.agents = 3}},
    [FEATURE_FLEET] = {"fleet",
                       "160 unequal nodes with labels and GPUs; functions with constraints", LOSSY,
                       5,
                       .excludes = MEMBERSHIP | F(UPGRADE) | F(BACKUP) | F(ADMIN) | F(CANARIES) |
                                   F(BROKEN_DEPLOYS) | F(HANDOVERS) | F(RESTARTS) | F(ACCESS),
                       .shape = {.agents = 160}},
    [FEATURE_SERVICES] = {"services", "functions, nodes and load are drawn", LOSSY, 300,
                          .excludes =
                              FIXED_FUNCTIONS | F(FLEET) | F(UPGRADE) | F(ACCESS) | F(BACKUP),
                          .shape = {.seconds = 40, .load_seconds = 180}, .plan = services_plan},
    [FEATURE_LONG_HANDLERS] = {"long-handlers", "handlers run for up to their timeout", LOSSY, 800,
                               .needs = F(SERVICES), .refines = true,
                               .shape = {.load_seconds = 480}},
    [FEATURE_OPEN_STREAMS] = {"open-streams", "handlers stream as they work, and some stay open",
                              LOSSY, 600, .needs = F(SERVICES), .refines = true},
    [FEATURE_BUSY_SERVERS] =
        {"busy-servers", "every function has scaling.min and several slots, and is rarely idle",
         LOSSY, 300, .needs = F(SERVICES), .refines = true},
    [FEATURE_LATECOMER] =
        {"latecomer",
         "a function of the highest priority wakes on a cluster that is sized without it", LOSSY,
         300, .needs = F(SERVICES), .refines = true},
    [FEATURE_GPUS] = {"gpus", "some functions need a GPU, and only one node has any", LOSSY, 500,
                      .needs = F(SERVICES), .refines = true},
    [FEATURE_CHANGES] =
        {"changes", "a random operator deploys, rolls back, restarts, scales, drains and holds",
         LOSSY, 700, .needs = F(SERVICES), .refines = true, .plan = changes_plan},
    [FEATURE_NESTED] = {"nested", "handlers call, spawn and map other functions", LOSSY, 400,
                        .needs = F(SERVICES), .refines = true},
    [FEATURE_PARTS] = {"parts", "one map has inputs and outputs in parts, which crowd the stores",
                       LOSSY, 10, .needs = TREES | F(PAYLOADS),
                       .excludes = F(BAD_CALLEE) | F(MANIFESTS), .excludes_faults = true,
                       .plan = handlers_plan_parts},
    [FEATURE_QUOTAS] = {"quotas", "a namespace has quotas, and a limit of running attempts", LOSSY,
                        400, .needs = TREES, .refines = true},
    [FEATURE_BAD_CALLEE] = {"bad-callee", "a callee fails for a while, and parents are redriven",
                            LOSSY, 300, .needs = TREES, .refines = true,
                            .plan = changes_plan_bad_callee},
    [FEATURE_MANIFESTS] = {"manifests", "good and bad versions of a whole manifest are released",
                           LOSSY, 500, .needs = TREES, .refines = true,
                           .shape = {.load_seconds = 300}, .plan = manifests_plan},
    [FEATURE_UPGRADE] = {"upgrade", "schedulers of the last release are upgraded and rolled back",
                         FAULT, 100,
                         .excludes = F(GATEWAYS) | MEMBERSHIP | F(ACCESS) | F(AUDIT) | F(CANARIES) |
                                     F(ADMIN) | F(PAYLOADS) | F(BROKEN_DEPLOYS),
                         .shape = {.seconds = 24}, .plan = versions_plan},
    [FEATURE_REPLACE] = {"replace", "every scheduler is replaced in turn, while disks fill", FAULT,
                         60, .needs = F(PAYLOADS),
                         .excludes =
                             F(GROWTH) | F(MEMBERS) | F(FIVE_SCHEDULERS) | F(DAMAGED_STORES),
                         .shape = {.spares = 2, .seconds = 36}, .plan = replacements_plan},
    [FEATURE_GROWTH] = {"growth",
                        "the cluster begins with one scheduler; others join and replace it", FAULT,
                        100, .excludes = F(MEMBERS) | F(FIVE_SCHEDULERS) | F(DAMAGED_STORES),
                        .shape = {.schedulers = 1, .spares = 4, .seconds = 36},
                        .plan = plans_growth},
    [FEATURE_MEMBERS] = {"members", "two schedulers join; one leaves and comes back", FAULT, 120,
                         .excludes = F(FIVE_SCHEDULERS) | F(DAMAGED_STORES),
                         .shape = {.spares = 2, .seconds = 24}, .plan = plans_members},
    [FEATURE_STORM] = {"storm", "the other faults are three times as frequent", FAULT, 100,
                       .shape = {.seconds = 36}},
    [FEATURE_BAD_INSTANCES] = {"bad-instances",
                               "instances fail, hang, never start or ignore a stop", FAULT, 700},
    [FEATURE_PACKET_LOSS] = {"packet-loss", "Raft packets are lost, duplicated and delayed", FAULT,
                             600, .plan = faults_packet_loss},
    [FEATURE_RESETS] = {"resets", "random connections break", FAULT, 500, .plan = faults_resets},
    [FEATURE_PARTITIONS] = {"partitions", "the network partitions, also in one direction", FAULT,
                            500},
    [FEATURE_LEADER_CRASH] = {"leader-crash", "the leader crashes", FAULT, 500},
    [FEATURE_SCHEDULER_CRASHES] = {"scheduler-crashes",
                                   "schedulers crash, and the leader's connections are reset",
                                   FAULT, 600},
    [FEATURE_SCHEDULER_PAUSES] = {"scheduler-pauses", "schedulers stand still for seconds", FAULT,
                                  300},
    [FEATURE_TRANSFERS] = {"transfers", "leadership is transferred at random times", FAULT, 400},
    [FEATURE_DISK_FAILURES] = {"disk-failures", "a scheduler's disk fails or is full", FAULT, 300},
    [FEATURE_SLOW_DISKS] = {"slow-disks", "a scheduler's disk is slow", FAULT, 500},
    [FEATURE_CLOCK_JUMPS] = {"clock-jumps", "wall clocks jump by up to two minutes", FAULT, 200},
    [FEATURE_AGENT_CRASHES] = {"agent-crashes", "agents crash, and their instances live on", FAULT,
                               500},
    [FEATURE_NODE_LOSSES] = {"node-losses", "nodes vanish, and come back empty", FAULT, 400},
    [FEATURE_AGENT_PAUSES] = {"agent-pauses", "agents stand still for seconds", FAULT, 300},
    [FEATURE_SLOW_AGENTS] = {"slow-agents", "an agent's messages are delayed", FAULT, 250},
    [FEATURE_LYING_AGENTS] = {"lying-agents", "an agent sends duplicate and invented results",
                              FAULT, 250},
    [FEATURE_POWER_FAILURES] = {"power-failures", "all machines lose power at once", FAULT, 150},
    [FEATURE_FULL_STORES] = {"full-stores", "payload stores fill up", FAULT, 150,
                             .needs = F(PAYLOADS)},
    [FEATURE_DAMAGED_STORES] = {"damaged-stores", "payload files vanish or are corrupted", FAULT,
                                200, .needs = F(PAYLOADS)},
    [FEATURE_SLOW_STORES] = {"slow-stores", "some operations of the payload stores are slow", FAULT,
                             120, .needs = F(PAYLOADS)},
    [FEATURE_LOST_ITEMS] = {"lost-items", "items of streams are lost", FAULT, 100,
                            .needs = F(STREAMS)},
    [FEATURE_ACCESS] = {"access", "users grant, revoke and suspend access at random", LOSSY, 100,
                        .excludes = F(AUDIT) | F(ADMIN) | F(BACKUP) | F(GATEWAYS),
                        .plan = keepers_plan},
    [FEATURE_AUDIT] = {"audit", "users read each other's outcomes, and each read is audited",
                       HARMLESS, 120, .needs = F(MANY_SPAWNS), .excludes = F(ADMIN) | F(BACKUP)},
    [FEATURE_CANARIES] = {"canaries", "good, failing and broken revisions are released as canaries",
                          LOSSY, 100, .needs = F(CALL_FLOOD),
                          .excludes = F(ADMIN) | F(BROKEN_DEPLOYS), .shape = {.seconds = 30},
                          .plan = canaries_plan},
    [FEATURE_BROKEN_DEPLOYS] = {"broken-deploys",
                                "revisions that never start are deployed, and nodes are drained",
                                HARMLESS, 150, .needs = F(MANY_CALLS), .excludes = F(ADMIN),
                                .shape = {.seconds = 40}, .plan = plans_broken_deploys},
    [FEATURE_ADMIN] = {"admin", "limits, cordons, drains, cancels, rollbacks and competing deploys",
                       LOSSY, 400, .plan = plans_admin},
    [FEATURE_HANDOVERS] = {"handovers", "planned transfers, and orderly restarts of all daemons",
                           HARMLESS, 400, .excludes_faults = true, .shape = {.seconds = 25},
                           .plan = handovers_plan},
    [FEATURE_RESTARTS] = {"restarts", "functions are restarted one after another", HARMLESS, 400,
                          .excludes = F(ADMIN) | F(CANARIES) | F(BROKEN_DEPLOYS) | F(ACCESS),
                          .excludes_faults = true, .plan = restarts_plan},
    [FEATURE_BACKUP] = {"backup", "a backup is made under load, and restored into a new cluster",
                        HARMLESS, 250, .needs = F(PAYLOADS), .plan = backups_plan},
    [FEATURE_PAYLOADS] = {"payloads", "some functions' payloads are files outside the log",
                          HARMLESS, 200},
    [FEATURE_STREAMS] = {"streams", "calls stream their output, some to slow readers", LOSSY, 150},
    [FEATURE_FIVE_SCHEDULERS] = {"five-schedulers", "five schedulers instead of three", HARMLESS,
                                 200, .shape = {.schedulers = 5}},
    [FEATURE_MANY_NODES] = {"many-nodes", "20 nodes", HARMLESS, 200, .shape = {.agents = 20}},
    [FEATURE_MANY_CALLS] = {"many-calls", "45 calls a second instead of 5", HARMLESS, 400,
                            .shape = {.clients = 4, .calls_per_s = 45}},
    [FEATURE_CALL_FLOOD] = {"call-flood", "300 calls a second, which overflow queues", LOSSY, 80,
                            .shape = {.clients = 6, .calls_per_s = 300}},
    [FEATURE_MANY_SPAWNS] = {"many-spawns", "45 durable requests a second instead of 8", HARMLESS,
                             500, .shape = {.spawners = 4, .spawns_per_s = 45}},
};

#define LINK_FAULTS (F(RESETS) | F(PARTITIONS))
#define COMMON_FAULTS (F(BAD_INSTANCES) | F(PACKET_LOSS) | LINK_FAULTS)
#define NEW_LEADERS (F(LEADER_CRASH) | F(TRANSFERS))
#define CRASHES (NEW_LEADERS | F(SCHEDULER_CRASHES))
#define AGENT_FAULTS (F(AGENT_CRASHES) | F(NODE_LOSSES) | F(AGENT_PAUSES))
#define DURABLE_FAULTS                                                                             \
    (COMMON_FAULTS | CRASHES | AGENT_FAULTS | F(SCHEDULER_PAUSES) | F(DISK_FAILURES) |             \
     F(SLOW_DISKS) | F(SLOW_AGENTS) | F(LYING_AGENTS))
#define STORE_LOAD                                                                                 \
    (F(MANY_SPAWNS) | F(BAD_INSTANCES) | F(PACKET_LOSS) | F(SCHEDULER_CRASHES) | F(SLOW_DISKS))

/* Scripts use these names, so none is ever removed. */
static const struct {
    const char *name;
    uint64_t features;
} presets[] = {
    {"spine", COMMON_FAULTS | F(LEADER_CRASH) | F(AGENT_CRASHES) | F(NODE_LOSSES) | F(SLOW_DISKS) |
                  F(ADMIN) | F(MANY_NODES) | F(CALL_FLOOD)},
    {"quiet", F(MANY_CALLS) | F(MANY_SPAWNS)},
    {"storm",
     DURABLE_FAULTS | F(STORM) | F(ADMIN) | F(FIVE_SCHEDULERS) | F(MANY_NODES) | F(CALL_FLOOD)},
    {"durable", DURABLE_FAULTS | F(ADMIN) | F(MANY_SPAWNS)},
    {"writers", DURABLE_FAULTS | F(WRITERS) | F(STORM) | F(CLOCK_JUMPS) | F(ADMIN)},
    {"holds", DURABLE_FAULTS | F(HOLDS) | F(GATEWAYS) | F(MANY_CALLS) | F(ADMIN)},
    {"freezes", F(FREEZES)},
    {"clocks", COMMON_FAULTS | CRASHES | F(CLOCK_JUMPS) | F(AGENT_CRASHES) | F(AGENT_PAUSES) |
                   F(ADMIN) | F(MANY_SPAWNS)},
    {"members", STORE_LOAD | LINK_FAULTS | F(MEMBERS) | F(AGENT_CRASHES)},
    {"upgrade",
     STORE_LOAD | LINK_FAULTS | NEW_LEADERS | F(UPGRADE) | F(SCHEDULER_PAUSES) | F(AGENT_CRASHES)},
    {"power", STORE_LOAD | F(GROWTH) | F(RESETS) | F(POWER_FAILURES) | F(BACKUP)},
    {"payloads", STORE_LOAD | F(FULL_STORES) | F(DAMAGED_STORES) | F(BACKUP)},
    {"backup", STORE_LOAD | LINK_FAULTS | F(TRANSFERS) | F(AGENT_CRASHES) | F(ADMIN) | F(BACKUP)},
    {"releases", F(BROKEN_DEPLOYS) | F(MANY_SPAWNS)},
    {"access", COMMON_FAULTS | CRASHES | F(SLOW_DISKS) | F(ACCESS)},
    {"audit",
     STORE_LOAD | LINK_FAULTS | NEW_LEADERS | F(SCHEDULER_PAUSES) | F(DISK_FAILURES) | F(AUDIT)},
    {"fleet", COMMON_FAULTS | CRASHES | AGENT_FAULTS | F(FLEET) | F(MANY_CALLS)},
    {"servers", F(LONG_HANDLERS) | F(OPEN_STREAMS) | F(GPUS) | F(CHANGES)},
    {"prefetches", F(IMAGES) | F(GPUS) | NEW_LEADERS | F(AGENT_CRASHES)},
    {"gpu-faults", F(GPU_FAULTS) | F(LONG_HANDLERS) | F(OPEN_STREAMS) | F(CHANGES) | F(GATEWAYS) |
                       NEW_LEADERS | F(AGENT_CRASHES)},
    {"trees", F(NESTED) | F(QUOTAS) | F(BAD_CALLEE) | F(CHANGES)},
    {"applications", F(MANIFESTS) | NEW_LEADERS},
    {"contention", F(CONTENTION)},
    {"pools", F(POOLS) | F(CLOUD_FAULTS) | F(PARTITIONS) | F(LEADER_CRASH)},
    {"retention", F(RETENTION)},
    {"handover", F(HANDOVERS) | F(MANY_CALLS) | F(MANY_SPAWNS)},
    {"restart", F(HANDOVERS) | F(RESTARTS) | F(MANY_CALLS) | F(MANY_SPAWNS)},
    {"replace", STORE_LOAD | F(REPLACE) | F(STORM) | F(LEADER_CRASH) | F(RESETS) | F(SLOW_STORES)},
    {"streams",
     F(BAD_INSTANCES) | LINK_FAULTS | CRASHES | AGENT_FAULTS | F(LOST_ITEMS) | F(MANY_CALLS)},
    {"gateways",
     F(GATEWAYS) | CRASHES | F(SCHEDULER_PAUSES) | F(STORM) | F(STREAMS) | F(MANY_CALLS)},
    {"canaries",
     STORE_LOAD | LINK_FAULTS | NEW_LEADERS | F(AGENT_CRASHES) | F(NODE_LOSSES) | F(CANARIES)},
};

enum { PRESETS = countof(presets) };

/* ---- Sets ---- */

static uint64_t bit(size_t feature)
{
    return UINT64_C(1) << feature;
}

static uint64_t features_of(enum effect effect)
{
    uint64_t set = 0;
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        set |= rows[f].effect == effect ? bit(f) : 0;
    }
    return set;
}

uint64_t feature_faults(void)
{
    return features_of(FAULT);
}

bool feature_all_must_succeed(uint64_t set)
{
    return (set & ~features_of(HARMLESS)) == 0;
}

static uint64_t with_needs(uint64_t set)
{
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        set |= (set & bit(f)) != 0 ? rows[f].needs : 0;
    }
    return set;
}

struct status feature_check(uint64_t set, struct errmsg *msg)
{
    const uint64_t faults = feature_faults();
    set = with_needs(set);
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        const uint64_t clash = set & (rows[f].excludes | (rows[f].excludes_faults ? faults : 0));
        if ((set & bit(f)) != 0 && clash != 0) {
            return status_fail(msg, STATUS_INVALID, "the features %s and %s exclude each other",
                               rows[f].name, rows[__builtin_ctzll(clash)].name);
        }
    }
    return status_ok();
}

static uint64_t with_fitting(uint64_t set, uint64_t wished, uint64_t without)
{
    const uint64_t added = with_needs(wished) & ~set;
    const bool fits = (added & without) == 0 && status_is_ok(feature_check(set | added, nullptr));
    return fits ? set | added : set;
}

uint64_t feature_resolve(uint64_t wished, uint64_t with, uint64_t without)
{
    uint64_t set = with_needs(with);
    set = with_fitting(set, wished & F(FREEZES), without);
    for (size_t n = 1; n <= FEATURE_COUNT_; n++) {
        /* Holds, writers and gateways displace no other. */
        const size_t f = (n + FEATURE_GATEWAYS) % FEATURE_COUNT_;
        set = with_fitting(set, wished & bit(f), without);
    }
    return set;
}

uint64_t feature_draw(uint64_t seed)
{
    /* The streams of a world's events begin elsewhere, at a number drawn from the seed. */
    const bool faults = world_stream_start(seed, STREAM_WORLD) % 2 == 0;
    uint64_t set = 0;
    for (uint32_t n = 1; n <= FEATURE_COUNT_; n++) {
        /* The feature gpu-faults refines later ones, so it comes last. */
        const uint32_t f = (n + FEATURE_GPU_FAULTS) % FEATURE_COUNT_;
        const bool drawn = world_stream_start(seed, f) % 1000 < rows[f].permille;
        const bool lacks_base = rows[f].refines && (rows[f].needs & ~set) != 0;
        set |= drawn && !lacks_base && (faults || rows[f].effect != FAULT) ? bit(f) : 0;
    }
    return set;
}

bool feature_preset(const char *name, uint64_t *out)
{
    for (size_t i = 0; i < PRESETS; i++) {
        if (strcmp(presets[i].name, name) == 0) {
            *out = with_needs(presets[i].features);
            return true;
        }
    }
    return false;
}

/* ---- The world of a set ---- */

static void raise_to(uint32_t *value, uint32_t least)
{
    *value = *value < least ? least : *value;
}

static void default_to(uint32_t *value, uint32_t otherwise)
{
    *value = *value == 0 ? otherwise : *value;
}

struct world_shape feature_shape(uint64_t set)
{
    struct world_shape s = {
        .clients = 1, .spawners = 1, .calls_per_s = 5, .spawns_per_s = 8, .seconds = 20};
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        const struct world_shape *least = &rows[f].shape;
        if ((set & bit(f)) != 0) {
            raise_to(&s.schedulers, least->schedulers);
            raise_to(&s.spares, least->spares);
            raise_to(&s.agents, least->agents);
            raise_to(&s.clients, least->clients);
            raise_to(&s.spawners, least->spawners);
            raise_to(&s.calls_per_s, least->calls_per_s);
            raise_to(&s.spawns_per_s, least->spawns_per_s);
            raise_to(&s.seconds, least->seconds);
            raise_to(&s.load_seconds, least->load_seconds);
        }
    }
    raise_to(&s.load_seconds, s.seconds);
    default_to(&s.schedulers, 3);
    default_to(&s.agents, feature_all_must_succeed(set) ? 10 : 8);
    if ((set & F(AUDIT)) != 0) {
        s.clients = 1; /* reads.c makes only one client a root user. */
    }
    return s;
}

void feature_plan(struct world *w)
{
    for (uint32_t f = 0; f < FEATURE_COUNT_; f++) {
        if (!world_has(w, (enum feature)f)) {
            continue;
        }
        world_stream_use(w, f);
        faults_plan(w, (enum feature)f);
        if (rows[f].plan != nullptr) {
            rows[f].plan(w);
        }
    }
    world_stream_use(w, STREAM_WORLD);
}

/* ---- Names ---- */

static bool is_named(const char *name, const char *word, size_t size)
{
    return strlen(name) == size && memcmp(name, word, size) == 0;
}

static bool word_parse(const char *word, size_t size, uint64_t *set)
{
    const struct {
        const char *name;
        uint64_t features;
    } groups[] = {{"all", FEATURE_ALL}, {"faults", feature_faults()}, {"none", 0}};
    for (size_t i = 0; i < countof(groups); i++) {
        if (is_named(groups[i].name, word, size)) {
            *set |= groups[i].features;
            return true;
        }
    }
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        if (is_named(rows[f].name, word, size)) {
            *set |= bit(f);
            return true;
        }
    }
    return false;
}

struct status feature_parse(const char *list, uint64_t *out, struct errmsg *msg)
{
    uint64_t set = 0;
    do {
        const size_t size = strcspn(list, ",");
        if (!word_parse(list, size, &set)) {
            return status_fail(msg, STATUS_NOT_FOUND, "no feature is named \"%.*s\"",
                               size < 40 ? (int)size : 40, list);
        }
        list += size;
    } while (*list++ == ',');
    *out = set;
    return status_ok();
}

void feature_format(uint64_t set, char out[FEATURE_LIST_BYTES_MAX])
{
    size_t size = 0;
    (void)snprintf(out, FEATURE_LIST_BYTES_MAX, "none");
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        if ((set & bit(f)) != 0) {
            size += (size_t)snprintf(out + size, FEATURE_LIST_BYTES_MAX - size, "%s%s",
                                     size == 0 ? "" : ",", rows[f].name);
            CHECK(size < FEATURE_LIST_BYTES_MAX);
        }
    }
}

void feature_list(FILE *to)
{
    (void)fprintf(to, "features:\n");
    for (size_t f = 0; f < FEATURE_COUNT_; f++) {
        (void)fprintf(to, "  %-18s %s%s\n", rows[f].name, rows[f].effect == FAULT ? "fault: " : "",
                      rows[f].text);
    }
    (void)fprintf(to, "scenarios:\n");
    for (size_t i = 0; i < PRESETS; i++) {
        char names[FEATURE_LIST_BYTES_MAX];
        feature_format(with_needs(presets[i].features), names);
        (void)fprintf(to, "  %-18s %s\n", presets[i].name, names);
    }
}
