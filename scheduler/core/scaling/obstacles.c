/* The line counts each node by the first check that it fails; query_placement.c has all of them.
 * Going through the nodes is paid from the core's effort, and done again only after a change. */
#include "scheduler/core/scaling/obstacles.h"

#include "common/units.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/scaling/function_waits.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <stdio.h>
#include <string.h>

enum {
    AGAIN_US_A_NODE = 1000,
    CHECKS_SIZE = 1u << FLEET_CHECK_CPU | 1u << FLEET_CHECK_MEMORY | 1u << FLEET_CHECK_GPU,
    CHECKS_DISK = 1u << FLEET_CHECK_DISK | 1u << FLEET_CHECK_DISK_SHARE,
};

static const char *const texts[FLEET_CHECKS] = {
    [FLEET_CHECK_READY] = "not ready",
    [FLEET_CHECK_MODE] = "cordoned or draining",
    [FLEET_CHECK_RESERVED] = "reserved for another namespace",
    [FLEET_CHECK_CONFINED] = "outside the nodes to which its namespace is confined",
    [FLEET_CHECK_VERSION] = "with an agent that is too old",
    [FLEET_CHECK_LABELS] = "without the required labels",
    [FLEET_CHECK_NETWORK] = "without network egress",
    [FLEET_CHECK_GVISOR] = "without gVisor",
    [FLEET_CHECK_IMAGES] = "that cannot mount images",
    [FLEET_CHECK_WRITABLE_ROOT] = "that cannot mount a writable root",
    [FLEET_CHECK_ENCRYPTION] = "without the encryption that data_class phi needs",
    [FLEET_CHECK_DIRECTORY] = "without a directory or shared filesystem that volumes names",
    [FLEET_CHECK_DIRECTORY_DOWN] = "where a directory is unavailable",
    [FLEET_CHECK_CPU] = "with too little CPU left",
    [FLEET_CHECK_MEMORY] = "with too little memory left",
    [FLEET_CHECK_DISK] = "with too little disk left",
    [FLEET_CHECK_DISK_SHARE] = "where the namespace would exceed its share of the disk",
    [FLEET_CHECK_GPU] = "without a free GPU that fits",
    [FLEET_CHECK_GPU_DIRTY] = "with GPUs that are dirty",
    [FLEET_CHECK_GPU_SHARED] = "without gpu.shared",
    [FLEET_CHECK_ANTI_AFFINITY] = "with an instance that anti_affinity excludes",
};

const char *obstacle_text(enum fleet_check check)
{
    return texts[check];
}

/* "1.5 GiB" */
static void obstacle_bytes(uint64_t bytes, char out[UNIT_STRING_BYTES])
{
    const uint64_t gib = UINT64_C(1) << 30, mib = UINT64_C(1) << 20;
    uint64_t unit = bytes >= gib ? gib : mib;
    if (bytes < mib) {
        unit_format(UNIT_BYTES, bytes, out);
    } else {
        (void)snprintf(out, UNIT_STRING_BYTES, "%llu.%llu %s", (unsigned long long)(bytes / unit),
                       (unsigned long long)(bytes % unit * 10 / unit), unit == gib ? "GiB" : "MiB");
    }
}

/* The GPUs of a node that is away are forgotten, and a driver may be silent for a while. */
static bool is_unknown(const struct node *n, const struct function_spec *spec)
{
    return n->cpu_millis == 0 ||
           (spec->gpu_count > 0 && (!node_ready(n) || n->gpu.state == GPU_STATE_SILENT));
}

uint32_t obstacles_lasting(const struct node *n, const struct function_state *f)
{
    const uint32_t passing = 1u << FLEET_CHECK_READY | 1u << FLEET_CHECK_MODE;
    return is_unknown(n, function_next_spec(f))
               ? 0
               : fleet_failing_empty(f->group, n->placed) & ~passing;
}

bool obstacles_exclude(const struct core *c, const char *function, const struct catalog_revision *r)
{
    struct revision_state side = {.revision = r};
    const struct function_state f = {
        .current = r, .next = &side, .group = fleet_group_new(c->fleet, function)};
    fleet_group_reach(f.group, reserved_nodes_reach(&c->catalog, function));
    fleet_group_ask(c->fleet, f.group, &r->spec, &r->id, nullptr);
    const struct node *n = c->nodes;
    while (n != nullptr && obstacles_lasting(n, &f) != 0) {
        n = n->hh.next;
    }
    const struct pool_prospect pools = pool_prospect_of(c, &f);
    fleet_group_free(c->fleet, f.group);
    return n == nullptr && !pools.fits && (c->nodes != nullptr || pools.some);
}

struct obstacle_census {
    uint32_t first[FLEET_CHECKS];
    uint32_t reserved;    /* pass all checks, while room is made there for another function */
    uint32_t refused;     /* for their architecture */
    uint32_t disk_passes; /* lack disk space only until instances end */
    bool gpus_free;       /* on a node that could take it later */
    bool possible;        /* on some node, some time */
    bool node_fits;
    /* the largest of the nodes that have nothing against them but their size */
    bool small;
    uint32_t cpu_millis;
    uint64_t memory_bytes;
};

static void count(struct obstacle_census *s, const struct node *n, const struct function_state *f)
{
    if (n->refused) {
        s->refused++;
        return;
    }
    uint32_t failing = fleet_failing(f->group, n->placed, nullptr, 0);
    if (failing != 0) {
        s->first[__builtin_ctz(failing)]++;
    } else {
        s->reserved++;
    }
    if (failing != 0 && (failing & -failing & CHECKS_DISK) != 0 && obstacles_lasting(n, f) == 0) {
        s->disk_passes++;
    }
    const uint32_t gpu_checks = 1u << FLEET_CHECK_GPU | 1u << FLEET_CHECK_GPU_DIRTY;
    s->gpus_free = s->gpus_free || ((failing & gpu_checks) == 0 && obstacles_lasting(n, f) == 0);
    s->node_fits = s->node_fits || fleet_failing_empty(f->group, n->placed) == 0;
    if (s->possible) {
        return;
    }
    uint32_t lasting = obstacles_lasting(n, f);
    s->possible = lasting == 0;
    if (lasting != 0 && (1u << __builtin_ctz(lasting) & CHECKS_SIZE) != 0) {
        s->small = true;
        s->cpu_millis = n->cpu_millis > s->cpu_millis ? n->cpu_millis : s->cpu_millis;
        s->memory_bytes = n->memory_bytes > s->memory_bytes ? n->memory_bytes : s->memory_bytes;
    }
}

static void never_write(const struct obstacle_census *s, const struct function_spec *spec,
                        char *out, size_t out_size)
{
    char wanted[UNIT_STRING_BYTES], there[UNIT_STRING_BYTES];
    if (spec->cpu_millis > s->cpu_millis) {
        unit_format(UNIT_CPU, spec->cpu_millis, wanted);
        unit_format(UNIT_CPU, s->cpu_millis, there);
        (void)snprintf(out, out_size,
                       "; it never fits: it requests %s of CPU, the largest node has %s", wanted,
                       there);
    } else if (spec->memory_bytes > s->memory_bytes) {
        obstacle_bytes(spec->memory_bytes, wanted);
        obstacle_bytes(s->memory_bytes, there);
        (void)snprintf(out, out_size,
                       "; it never fits: it requests %s of memory, the largest node has %s", wanted,
                       there);
    } else {
        (void)snprintf(out, out_size, "; it never fits: no node has the %s that it requests",
                       spec->gpu_count > 0 ? "GPUs" : "CPU and the memory");
    }
}

/* "2 nodes: 1 cordoned or draining, 1 with too little memory left" */
static void line_write(const struct obstacle_census *s, uint32_t nodes,
                       const struct function_spec *spec, char out[REASON_BYTES_MAX])
{
    size_t used =
        (size_t)snprintf(out, REASON_BYTES_MAX, "%u node%s", nodes, nodes == 1 ? "" : "s");
    const char *separator = ": ";
    for (size_t k = 0; k < FLEET_CHECKS && used < REASON_BYTES_MAX; k++) {
        if (s->first[k] > 0) {
            used += (size_t)snprintf(out + used, REASON_BYTES_MAX - used, "%s%u %s", separator,
                                     s->first[k], texts[k]);
            separator = ", ";
        }
    }
    if (s->refused > 0 && used < REASON_BYTES_MAX) {
        used += (size_t)snprintf(out + used, REASON_BYTES_MAX - used,
                                 "%s%u of another architecture than the cluster", separator,
                                 s->refused);
        separator = ", ";
    }
    if (s->reserved > 0 && used < REASON_BYTES_MAX) {
        used += (size_t)snprintf(out + used, REASON_BYTES_MAX - used, "%s%u " OBSTACLE_RESERVED,
                                 separator, s->reserved);
    }
    if (!s->possible && s->small && used < REASON_BYTES_MAX) {
        never_write(s, spec, out + used, REASON_BYTES_MAX - used);
    }
}

/* True: the line is another than before. */
static bool explain(struct core *c, struct core_time now, struct function_state *f)
{
    struct obstacle_census s = {.possible = false};
    uint32_t nodes = HASH_COUNT(c->nodes);
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        count(&s, n, f);
    }
    const struct pool_prospect pools = pool_prospect_of(c, f);
    s.possible = s.possible || pools.fits;
    effort_spend(&c->effort, nodes);
    uint64_t pause_us = nodes > EFFORT_STEPS_FREE ? (uint64_t)nodes * AGAIN_US_A_NODE : 0;
    f->obstacles =
        (struct obstacles){.known = true,
                           .never = !s.possible && (nodes > 0 || pools.some),
                           .node_fits = s.node_fits,
                           .pool_fits = pools.fits,
                           .unmounted = nodes > 0 && s.first[FLEET_CHECK_DIRECTORY_DOWN] == nodes,
                           .gpus = !s.gpus_free && function_next_spec(f)->gpu_count > 0,
                           .booting = pools.booting,
                           .boot_ms = pools.wait_ms,
                           .changes = c->fleet_changes,
                           .next_us = now.mono_us + pause_us};
    f->pending_for_good = s.reserved + s.first[FLEET_CHECK_READY] + s.first[FLEET_CHECK_CPU] +
                                  s.first[FLEET_CHECK_MEMORY] + s.first[FLEET_CHECK_GPU] +
                                  s.first[FLEET_CHECK_GPU_DIRTY] +
                                  s.first[FLEET_CHECK_DIRECTORY_DOWN] + s.disk_passes +
                                  s.first[FLEET_CHECK_ANTI_AFFINITY] ==
                              0 &&
                          pools.wait_ms == 0;
    char text[REASON_BYTES_MAX];
    const struct function_spec sized = function_next_sized(f);
    line_write(&s, nodes, &sized, text);
    if (s.reserved > 0 && f->headroom.callee.text[0] != '\0') {
        (void)snprintf(text, sizeof text, "the free capacity is left for %s, which it calls",
                       decisions_other(f->name, f->headroom.callee.text));
    }
    if (pools.some) {
        const size_t used = strlen(text);
        (void)snprintf(text + used, sizeof text - used, "; %.*s", REASON_BYTES_MAX - 3, pools.text);
    }
    bool other = strcmp(text, f->pending_why) != 0;
    memcpy(f->pending_why, text, sizeof text);
    return other;
}

/* The text changes with each start in the namespace, so only the first is a decision. */
static void quota_note(struct core *c, struct core_time now, struct function_state *f, bool news)
{
    f->pending_for_good = quota_explain(c, f, f->pending_why);
    if (news || !f->obstacles.quota) {
        decisions_of(c, now, ABOUT(.function = f->name), "an instance waits: %s", f->pending_why);
    }
    const struct resources none[HOLDINGS] = {};
    f->obstacles = (struct obstacles){.never = f->pending_for_good,
                                      .node_fits = !f->pending_for_good,
                                      .quota = true,
                                      .gpus = quota_exceeded(f, none) == QUOTA_GPUS};
}

void obstacles_note(struct core *c, struct core_time now, struct function_state *f)
{
    const struct obstacles *o = &f->obstacles;
    bool news = f->pending_us == 0;
    f->pending_us = news ? now.mono_us : f->pending_us;
    if (!quota_allows(c, f)) {
        quota_note(c, now, f, news);
        return;
    }
    f->lacked_us = now.mono_us;
    if (o->quota) {
        f->obstacles = (struct obstacles){.known = false};
        news = true;
    }
    bool stale = !o->known || (o->changes != c->fleet_changes && now.mono_us >= o->next_us);
    if (stale && effort_allows(&c->effort, true)) {
        news = explain(c, now, f) || news;
    } else if (news && !o->known) {
        f->pending_for_good = false;
        (void)snprintf(f->pending_why, sizeof f->pending_why, "%u nodes, none of which fits",
                       HASH_COUNT(c->nodes));
    }
    if (news && o->known) {
        decisions_of(c, now, ABOUT(.function = f->name), "no node fits an instance: %s",
                     f->pending_why);
    }
}

uint64_t function_lacked_node_us(const struct core *c, const char *function)
{
    const struct function_state *f = function_state_find(c, function);
    return f == nullptr ? 0 : f->lacked_us;
}
