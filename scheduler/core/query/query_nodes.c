/* Questions about nodes: their state, isolation checks, GPUs and drains. */
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/nodes/isolation.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/drain.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pools.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static const char *node_state(const struct core *c, const struct catalog_node *k)
{
    const struct node *n = node_find(c, k->name);
    if (n == nullptr || n->lost) {
        return "lost";
    }
    if (n->peer == 0 || n->agent_stops || n->silent) {
        return "suspect";
    }
    if (!n->registered || (k->mode == NODE_MODE_NORMAL && n->no_cells[0] != '\0')) {
        return "joining";
    }
    return k->mode == NODE_MODE_CORDONED   ? "cordoned"
           : k->mode == NODE_MODE_DRAINING ? "draining"
                                           : "ready";
}

static bool gpu_whole(const struct gpu_report *g)
{
    return g->parent[0] == '\0';
}

/* How many GPUs the node has, MIG instances not counted, and of which model. */
static void put_gpus(struct table *t, const struct node *n)
{
    const char *model = "";
    uint64_t count = 0;
    for (size_t i = 0; n != nullptr && i < n->gpu.gpus_count; i++) {
        const struct gpu_report *g = &n->gpu.gpus[i];
        if (gpu_whole(g)) {
            model = count == 0 || strcmp(model, g->model) == 0 ? g->model : "mixed";
            count++;
        }
    }
    char text[GPU_TEXT_BYTES + 16];
    bool simulated = n != nullptr && n->gpu.state == GPU_STATE_SIMULATED;
    (void)snprintf(text, sizeof text, "%s%s", model, simulated ? " (simulated)" : "");
    put_number(t, "gpu_count", count);
    put(t, "gpu_model", VALUE_TEXT, text);
}

static void node_row(const struct core *c, struct table *t, const struct catalog_node *k)
{
    const struct node *n = node_find(c, k->name);
    row_begin(t);
    put(t, "name", VALUE_TEXT, k->name);
    put(t, "state", VALUE_TEXT, node_state(c, k));
    put(t, "reason", VALUE_TEXT, k->reason);
    put_number(t, "instances", n == nullptr ? 0 : n->instances_count);
    put_number(t, "cpu_millis", n == nullptr ? 0 : n->cpu_millis);
    put_number(t, "cpu_reserved_millis", n == nullptr ? 0 : fleet_node_use(n->placed).cpu_millis);
    put_number(t, "cpu_used_millis", n == nullptr ? 0 : n->beat.cpu_used_millis);
    put_number(t, "memory_bytes", n == nullptr ? 0 : n->memory_bytes);
    put_number(t, "memory_reserved_bytes",
               n == nullptr ? 0 : fleet_node_use(n->placed).memory_bytes);
    put_number(t, "memory_used_bytes", n == nullptr ? 0 : n->beat.memory_used_bytes);
    bool draining = n != nullptr && k->mode == NODE_MODE_DRAINING;
    put_bool(t, "drained", draining && drain_is_over(n));
    put_number(t, "instances_left", draining ? n->instances_count : 0);
    put_number(t, "instances_forced", draining ? n->drain.forced : 0);
    if (n != nullptr && node_ready(n) && n->no_cells[0] != '\0') {
        put(t, "cells_why", VALUE_TEXT, n->no_cells);
    }
    if (n != nullptr && node_ready(n) && n->disk.low) {
        put(t, "disk_state", VALUE_TEXT, n->disk.full ? "full" : "low");
    }
    put(t, "build", VALUE_TEXT, n == nullptr ? "" : n->build);
    bool said = n != nullptr && n->encryption.method[0] != '\0';
    put(t, "encryption", VALUE_TEXT, said ? n->encryption.method : "unknown");
    const struct catalog_pool *pool = catalog_pool_of(&c->catalog, k->name);
    if (pool != nullptr) {
        put(t, "pool", VALUE_TEXT, pool->name);
    }
    const struct name owner = reserved_nodes_owner(c->reservations, &c->catalog, k->name);
    if (owner.text[0] != '\0') {
        put(t, "reserved_for", VALUE_TEXT, owner.text);
        put_number(t, "instances_of_others",
                   n == nullptr ? 0 : n->instances_count - reserved_nodes_instances(n, owner.text));
    }
}

struct status ask_nodes(const struct core *c, const struct query *, struct table *t,
                        struct errmsg *)
{
    for (struct catalog_node *k = c->catalog.nodes; k != nullptr; k = k->hh.next) {
        node_row(c, t, k);
        put_gpus(t, node_find(c, k->name));
    }
    return status_ok();
}

static void put_disk(struct table *t, const struct disk_report *d)
{
    if (d->total_bytes == 0) {
        return;
    }
    put(t, "disk_path", VALUE_TEXT, d->path);
    put_number(t, "disk_total_bytes", d->total_bytes);
    put_number(t, "disk_floor_bytes", d->floor_bytes);
    put_number(t, "disk_evictable_bytes", d->evictable_bytes);
    put_number(t, "disk_code_bytes", d->code_bytes);
    put_number(t, "disk_image_bytes", d->image_bytes);
    put_number(t, "disk_snapshot_bytes", d->snapshot_bytes);
    put_number(t, "disk_volume_bytes", d->volume_bytes);
}

/* "all", or which walls of cells are not there. */
static void put_walls(struct table *t, const struct node *n)
{
    char text[WALLS_TEXT_BYTES + 16];
    (void)snprintf(text, sizeof text, "%s%s",
                   n->walls_not_needed[0] == '\0' ? "all" : "not needed: ", n->walls_not_needed);
    put(t, "walls", VALUE_TEXT, n->walls_known ? text : "unknown");
}

static void list_add(struct buffer *b, const char *separator, const struct node_label *l,
                     const char *note)
{
    const struct status added =
        buffer_printf(b, "%s%s=%s%s", b->size == 0 ? "" : separator, l->key, l->value, note);
    (void)mem_must(status_is_ok(added) ? b : nullptr);
}

static void put_buffer(struct table *t, const char *key, struct buffer *b)
{
    (void)mem_must(status_is_ok(buffer_append(b, "", 1)) ? b : nullptr);
    put(t, key, VALUE_TEXT, (const char *)b->data);
    buffer_close(b);
}

/* The labels that count, and all labels with who set them. n may be NULL. */
static void put_labels(const struct core *c, struct table *t, const char *name,
                       const struct node *n)
{
    static const char *const sources[] = {[LABEL_OF_OPERATOR] = " (operator)",
                                          [LABEL_OF_POOL] = " (pool)",
                                          [LABEL_OF_AGENT] = " (agent)",
                                          [LABEL_IGNORED] = " (agent, ignored)"};
    struct arena a = {};
    struct buffer labels = {}, sourced = {};
    size_t count;
    const struct node_label *all =
        node_labels_list(&c->catalog, name, n == nullptr ? nullptr : n->claims,
                         n == nullptr ? 0 : n->claims_count, &a, &count);
    for (size_t i = 0; i < count; i++) {
        const struct node_label *l = &all[i];
        list_add(&sourced, ", ", l, sources[l->source]);
        if (l->source != LABEL_IGNORED) {
            list_add(&labels, ",", l, "");
        }
    }
    put_buffer(t, "labels", &labels);
    put_buffer(t, "label_sources", &sourced);
    arena_close(&a);
}

struct status ask_node(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg)
{
    const struct catalog_node *k = catalog_node_find(&c->catalog, q->name);
    if (k == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           q->name);
    }
    node_row(c, t, k);
    const struct node *n = node_find(c, k->name);
    if (n == nullptr) {
        put_labels(c, t, k->name, n);
        put_gpus(t, n);
        return status_ok();
    }
    /* Differs at each start of the agent. A text, because JSON numbers have fewer bits. */
    char boot[17];
    (void)snprintf(boot, sizeof boot, "%016" PRIx64, n->boot);
    put(t, "boot", VALUE_TEXT, n->boot == 0 ? "" : boot);
    char silence[REASON_BYTES_MAX];
    if (node_silence_explain(t->now, n, silence)) {
        put(t, "silence", VALUE_TEXT, silence);
    }
    put_number(t, "load1_milli", n->beat.load1_milli);
    put_number(t, "psi_cpu_milli", n->beat.psi_cpu_milli);
    put_number(t, "psi_memory_milli", n->beat.psi_memory_milli);
    put_number(t, "psi_io_milli", n->beat.psi_io_milli);
    put_number(t, "disk_free_bytes", n->beat.disk_free_bytes);
    put_disk(t, &n->disk);
    put_node_volumes(t, n);
    put_labels(c, t, k->name, n);
    put_walls(t, n);
    if (n->interruptible) {
        put(t, "sentry", VALUE_TEXT,
            "interruptible: before Linux 5.19, mounts confine file calls without Landlock");
    }
    put_bool(t, "egress", n->egress);
    put(t, "egress_why", VALUE_TEXT, n->egress_why);
    put(t, "gateways", VALUE_TEXT, n->peer != 0 ? n->gateways : "");
    put(t, "gvisor", VALUE_TEXT, n->gvisor[0] != '\0' ? n->gvisor : "none");
    put(t, "gvisor_why", VALUE_TEXT, n->gvisor_why);
    put(t, "python", VALUE_TEXT, n->python);
    put_bool(t, "images", n->no_images[0] == '\0');
    put(t, "images_why", VALUE_TEXT, n->no_images);
    put_bool(t, "writable_root", n->writable_root);
    put(t, "writable_root_why", VALUE_TEXT, n->writable_root ? "" : n->writable_root_why);
    put(t, "encryption_why", VALUE_TEXT, n->encryption.why);
    put(t, "plaintext", VALUE_TEXT, n->encryption.plaintext);
    put_gpus(t, n);
    if (n->gpu_said) {
        put(t, "gpu_state", VALUE_TEXT, gpu_state_name(n->gpu.state));
        put(t, "gpu_why", VALUE_TEXT, n->gpu.why);
        put(t, "gpu_driver", VALUE_TEXT, n->gpu.driver);
        put(t, "gpu_cuda", VALUE_TEXT, n->gpu.cuda);
        put_bool(t, "gpu_shared", n->gpu.shared);
    }
    return status_ok();
}

/* ---- Isolation checks ---- */

static const char *isolation_state(const struct node *n)
{
    const struct node_isolation *i = &n->isolation;
    return i->waiting || i->wanted ? "running"
           /* lint: allow words: a value of the JSON field checks */
           : i->report_ms == 0    ? (i->probe ? "not checked yet" : "no canary")
           : i->failed[0] != '\0' ? "breached"
           : i->code != STATUS_OK ? "not run"
                                  : "held";
}

static uint64_t verdicts_of(const struct node *n, enum isolation_verdict verdict)
{
    uint64_t count = 0;
    for (size_t k = 0; k < n->isolation.results_count; k++) {
        count += n->isolation.results[k].verdict == verdict;
    }
    return count;
}

/* Within two intervals: a round may be under way, or wait for its turn. */
static bool passed_recently(const struct core *c, const struct node *n, uint64_t unix_ms)
{
    const struct node_isolation *i = &n->isolation;
    return i->report_ms != 0 && i->failed[0] == '\0' && i->code == STATUS_OK &&
           unix_ms < i->report_ms + 2 * isolation_interval_ms(c);
}

/* The last round of one node, or of all. */
struct status ask_isolation(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    if (q->name[0] != '\0' && node_find(c, q->name) == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           q->name);
    }
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (q->name[0] != '\0' && strcmp(q->name, n->name) != 0) {
            continue;
        }
        const struct catalog_node *k = catalog_node_find(&c->catalog, n->name);
        row_begin(t);
        put(t, "node", VALUE_TEXT, n->name);
        put(t, "isolation", VALUE_TEXT, "cell");
        put(t, "checks", VALUE_TEXT, isolation_state(n));
        put_number(t, "held", verdicts_of(n, ISOLATION_HELD));
        put_number(t, "breached", verdicts_of(n, ISOLATION_BREACHED));
        put_number(t, "not_applicable", verdicts_of(n, ISOLATION_NOT_APPLICABLE));
        put_number(t, "not_run", verdicts_of(n, ISOLATION_NOT_RUN));
        put_number(t, "off", verdicts_of(n, ISOLATION_OFF));
        put_number(t, "time_ms", n->isolation.report_ms);
        put_number(t, "round", n->isolation.round);
        put(t, "failed", VALUE_TEXT, n->isolation.failed);
        put(t, "why", VALUE_TEXT, n->isolation.message);
        put(t, "node_state", VALUE_TEXT, k == nullptr ? "joining" : node_state(c, k));
        put_number(t, "interval_ms", isolation_interval_ms(c));
        put_bool(t, "passed_recently", passed_recently(c, n, t->now.unix_ms));
    }
    return status_ok();
}

/* The single checks of a node's last round. */
struct status ask_isolation_checks(const struct core *c, const struct query *q, struct table *t,
                                   struct errmsg *msg)
{
    const struct node *n = node_find(c, q->name);
    if (n == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           q->name);
    }
    for (size_t k = 0; k < n->isolation.results_count; k++) {
        const struct isolation_result *r = &n->isolation.results[k];
        row_begin(t);
        put(t, "check", VALUE_TEXT, r->check);
        put(t, "verdict", VALUE_TEXT, isolation_verdict_name(r->verdict));
        put(t, "detail", VALUE_TEXT, r->detail);
    }
    return status_ok();
}

/* ---- GPUs ---- */

/* What the driver has not told is left out. */
static void put_known(struct table *t, const struct gpu_report *g, uint32_t known, const char *key,
                      uint64_t value)
{
    if ((g->known & known) != 0) {
        put_number(t, key, value);
    }
}

static void gpu_row(struct table *t, const struct node *n, const struct gpu_report *g)
{
    bool silent = n->gpu.state == GPU_STATE_SILENT;
    char text[32];
    if (gpu_whole(g)) {
        (void)snprintf(text, sizeof text, "%u", g->index);
    } else {
        (void)snprintf(text, sizeof text, "%u:%u", g->index, g->mig_index);
    }
    row_begin(t);
    put(t, "node", VALUE_TEXT, n->name);
    put(t, "gpu", VALUE_TEXT, text);
    put(t, "uuid", VALUE_TEXT, g->uuid);
    put(t, "parent", VALUE_TEXT, g->parent);
    put(t, "model", VALUE_TEXT, g->model);
    put(t, "mig_profile", VALUE_TEXT, g->profile);
    put_bool(t, "mig", g->mig);
    put(t, "pci", VALUE_TEXT, g->pci);
    put_bool(t, "simulated", g->simulated);
    put(t, "health", VALUE_TEXT, silent ? "unknown" : gpu_health_name(g->health));
    put(t, "why", VALUE_TEXT, silent ? n->gpu.why : g->why);
    put_known(t, g, GPU_KNOWS_MEMORY, "memory_bytes", g->memory_bytes);
    put_known(t, g, GPU_KNOWS_MEMORY, "memory_used_bytes", g->memory_used_bytes);
    put_known(t, g, GPU_KNOWS_BUSY, "busy_percent", g->busy_percent);
    put_known(t, g, GPU_KNOWS_TEMPERATURE, "temperature_c", g->temperature_c);
    put_known(t, g, GPU_KNOWS_POWER, "power_w", (g->power_mw + 500) / 1000);
    put_known(t, g, GPU_KNOWS_PROCESSES, "processes", g->processes);
    put_known(t, g, GPU_KNOWS_ECC, "ecc_uncorrected", g->ecc_uncorrected);
    put_known(t, g, GPU_KNOWS_ROWS, "rows_remapped", g->rows_remapped);
    put_known(t, g, GPU_KNOWS_PAGES, "pages_retired", g->pages_retired);
    put_known(t, g, GPU_KNOWS_XID, "xid_count", g->xid_count);
    if (g->xid_count > 0) {
        put_known(t, g, GPU_KNOWS_XID, "xid", g->xid);
        put_known(t, g, GPU_KNOWS_XID, "xid_time_ms", g->xid_time_ms);
    }
    char used_by[ID_STRING_BYTES] = "";
    const struct gpu_users users = node_gpu_users(n, g->uuid);
    if (users.first != nullptr) {
        id_format(users.first->id, INSTANCE_PREFIX, used_by);
    }
    put(t, "used_by", VALUE_TEXT, used_by);
    put(t, "dirty", VALUE_TEXT, g->dirty);
    put_number(t, "holders", users.count);
    put_number(t, "held_millis", users.millis);
    put(t, "fix", VALUE_TEXT, silent ? "" : g->fix);
    put_known(t, g, GPU_KNOWS_PROCESSES, "graphics_processes", g->graphics);
}

/* Of one node, or of all. */
struct status ask_gpus(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg)
{
    if (q->name[0] != '\0' && catalog_node_find(&c->catalog, q->name) == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           q->name);
    }
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        bool asked = q->name[0] == '\0' || strcmp(q->name, n->name) == 0;
        for (size_t i = 0; asked && i < n->gpu.gpus_count; i++) {
            gpu_row(t, n, &n->gpu.gpus[i]);
        }
    }
    return status_ok();
}

/* ---- Drains ---- */

/* What a drain waits for: the instances that are left, or what the agent has to say. */
struct status ask_drain(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg)
{
    const struct node *n = node_find(c, q->name);
    if (n == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           q->name);
    }
    for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        char text[2 * REASON_BYTES_MAX];
        drain_explain(i, t->now, text, sizeof text);
        row_begin(t);
        put_id(t, "instance", i->id, INSTANCE_PREFIX);
        put(t, "function", VALUE_TEXT, i->function->name);
        put_number(t, "running", i->inflight + i->foreign);
        put(t, "waits", VALUE_TEXT, text);
    }
    if (n->instances_count == 0 && !drain_is_over(n)) {
        row_begin(t);
        put(t, "waits", VALUE_TEXT,
            n->beat.results_kept > 1 ? "the agent holds results that are not acknowledged"
                                     : "the agent has not yet reported that it is empty");
    }
    return status_ok();
}

enum { VERSIONS_MAX = 16 };

/* The nodes' versions of Python, the most common first. Returns their number. */
static size_t pythons_list(const struct core *c, const char *out[VERSIONS_MAX])
{
    const char *versions[VERSIONS_MAX];
    size_t nodes[VERSIONS_MAX] = {}, count = 0;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        size_t i = 0;
        while (i < count && strcmp(versions[i], n->python) != 0) {
            i++;
        }
        if (n->python[0] != '\0' && i < VERSIONS_MAX) {
            versions[i] = n->python;
            nodes[i]++;
            count += i == count;
        }
    }
    for (size_t row = 0; row < count; row++) {
        size_t best = 0;
        for (size_t i = 1; i < count; i++) {
            if (nodes[i] > nodes[best] ||
                (nodes[i] == nodes[best] && strcmp(versions[i], versions[best]) > 0)) {
                best = i;
            }
        }
        out[row] = versions[best];
        nodes[best] = 0;
    }
    return count;
}

const char *nodes_usual_python(const struct core *c)
{
    const char *versions[VERSIONS_MAX];
    return pythons_list(c, versions) > 0 ? versions[0] : "";
}

/* A deploy installs packages for these versions. */
struct status ask_pythons(const struct core *c, const struct query *, struct table *t,
                          struct errmsg *)
{
    const char *versions[VERSIONS_MAX];
    const size_t count = pythons_list(c, versions);
    for (size_t i = 0; i < count; i++) {
        row_begin(t);
        put(t, "python", VALUE_TEXT, versions[i]);
    }
    return status_ok();
}
