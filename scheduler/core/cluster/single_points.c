#include "scheduler/core/cluster/single_points.h"

#include "common/mem.h"
#include "proto/builders.h"
#include "proto/volumes.h"
#include "scheduler/core/access/gateway_urls.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/applications.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { FUNCTIONS_NAMED = 3, HOST_BYTES = 256, WHAT_BYTES = 320 };

#define EVERYTHING "everything"

struct single_point_machine {
    char key[HOST_BYTES];
    const char *name;
    size_t voters, gateways;
    bool has_ca_key;
    size_t functions; /* that can run nowhere else */
    const char *function_names[FUNCTIONS_NAMED];
    struct single_point *points;
    UT_hash_handle hh;
};

struct placed_node {
    const struct node *node;
    struct single_point_machine *machine;
};

/* An address from which a machine's daemons connect. */
struct connecting_host {
    const char *address;
    struct single_point_machine *machine;
    UT_hash_handle hh;
};

struct single_points_search {
    const struct core *core;
    const struct machine_facts *facts;
    struct arena *arena;
    struct single_point_machine *machines;
    struct connecting_host *hosts;
    struct single_point_machine **of_daemon;
    struct placed_node *nodes; /* the ready ones */
    size_t nodes_count;
    struct pool_list pools;
};

/* The machines that have some thing. */
struct holders {
    struct single_point_machine *first;
    bool several;
};

static void holders_add(struct holders *h, struct single_point_machine *m)
{
    if (h->first == nullptr) {
        h->first = m;
    } else if (m != nullptr && m != h->first) {
        h->several = true;
    }
}

/* NULL: no machine has it, or several do. */
static struct single_point_machine *holders_only(const struct holders *h)
{
    return h->several ? nullptr : h->first;
}

static const char *text_copy(struct single_points_search *s, const char *text)
{
    return mem_must(arena_text(s->arena, text, strlen(text)));
}

/* Does nothing without a machine. */
static void point_add(struct single_points_search *s, struct single_point_machine *m,
                      struct single_point point)
{
    if (m == nullptr) {
        return;
    }
    struct single_point *p = mem_must(arena_zalloc(s->arena, 1, sizeof *p));
    *p = point;
    p->machine = m->name;
    p->what = text_copy(s, point.what);
    p->brief = point.brief != nullptr ? text_copy(s, point.brief) : p->what;
    DL_APPEND(m->points, p);
}

/* ---- Machines ---- */

/* Removes the port, and the brackets of an IPv6 address. */
static void host_of(const char *address, char out[HOST_BYTES])
{
    size_t size = strlen(address);
    if (address[0] == '[') {
        size = strcspn(++address, "]");
    } else if (strchr(address, ':') == strrchr(address, ':')) {
        size = strcspn(address, ":");
    }
    (void)snprintf(out, HOST_BYTES, "%.*s", (int)size, address);
}

static struct single_point_machine *machine_put(struct single_points_search *s,
                                                const struct connected_daemon *d)
{
    char key[HOST_BYTES];
    struct single_point_machine *m;
    if (d->machine != 0) {
        (void)snprintf(key, sizeof key, "#%" PRIx64, d->machine);
    } else {
        host_of(d->address, key);
    }
    HASH_FIND_STR(s->machines, key, m);
    if (m == nullptr) {
        m = mem_must(arena_zalloc(s->arena, 1, sizeof *m));
        (void)snprintf(m->key, sizeof m->key, "%s", key);
        m->name = text_copy(s, d->name);
        HASH_ADD_STR(s->machines, key, m);
    }
    return m;
}

static void host_put(struct single_points_search *s, const struct connected_daemon *d,
                     struct single_point_machine *m)
{
    char address[HOST_BYTES];
    struct connecting_host *h;
    host_of(d->address, address);
    HASH_FIND_STR(s->hosts, address, h);
    if (h == nullptr) {
        h = mem_must(arena_zalloc(s->arena, 1, sizeof *h));
        h->address = text_copy(s, address);
        h->machine = m;
        HASH_ADD_KEYPTR(hh, s->hosts, h->address, strlen(h->address), h);
    }
}

static void machines_list(struct single_points_search *s)
{
    const size_t count = s->facts->daemons_count;
    s->of_daemon =
        mem_must(arena_zalloc(s->arena, count + 1, sizeof(struct single_point_machine *)));
    s->nodes = mem_must(arena_zalloc(s->arena, count + 1, sizeof *s->nodes));
    for (size_t i = 0; i < count; i++) {
        const struct connected_daemon *d = &s->facts->daemons[i];
        const struct node *n = d->role == ROLE_AGENT ? node_find(s->core, d->name) : nullptr;
        struct single_point_machine *m = machine_put(s, d);
        s->of_daemon[i] = m;
        host_put(s, d, m);
        m->voters += d->votes;
        m->gateways += d->role == ROLE_WEB;
        m->has_ca_key = m->has_ca_key || d->has_ca_key;
        if (n != nullptr && node_ready(n)) {
            s->nodes[s->nodes_count++] = (struct placed_node){n, m};
        }
    }
}

/* own is the machine that uses the address. NULL: the address is outside the cluster. */
static struct single_point_machine *machine_at(const struct single_points_search *s,
                                               const char *address,
                                               struct single_point_machine *own)
{
    char host[HOST_BYTES];
    host_of(address, host);
    if (strncmp(host, "127.", strlen("127.")) == 0 || strcmp(host, "::1") == 0 ||
        strcmp(host, "localhost") == 0) {
        return own;
    }
    const struct connecting_host *h;
    HASH_FIND_STR(s->hosts, host, h);
    return h != nullptr ? h->machine : nullptr;
}

/* NULL: the daemon is not connected. */
static struct single_point_machine *machine_of(const struct single_points_search *s, enum role role,
                                               const char *name)
{
    for (size_t i = 0; i < s->facts->daemons_count; i++) {
        const struct connected_daemon *d = &s->facts->daemons[i];
        if (d->role == role && strcmp(d->name, name) == 0) {
            return s->of_daemon[i];
        }
    }
    return nullptr;
}

/* ---- Schedulers and gateways ---- */

static void quorum_check(struct single_points_search *s)
{
    const size_t voters = s->facts->voters;
    size_t connected = 0;
    for (const struct single_point_machine *m = s->machines; m != nullptr; m = m->hh.next) {
        connected += m->voters;
    }
    const struct single_point point = {
        .kind = "quorum",
        .what = voters == 1 ? "the scheduler" : "schedulers that the quorum needs",
        .remedy = connected < voters ? "start the schedulers that are down, or replace them"
                                     : "run three schedulers, each on a machine of its own"};
    for (struct single_point_machine *m = s->machines; m != nullptr; m = m->hh.next) {
        if (m->voters > 0 && connected - m->voters <= voters / 2) {
            point_add(s, m, point);
        }
    }
}

static void ca_key_check(struct single_points_search *s)
{
    struct holders keys = {}, voters = {};
    for (struct single_point_machine *m = s->machines; m != nullptr; m = m->hh.next) {
        holders_add(&keys, m->has_ca_key ? m : nullptr);
        holders_add(&voters, m->voters > 0 ? m : nullptr);
    }
    /* Schedulers that join get the key, so the remedy for the quorum covers a lone machine. */
    if (voters.several) {
        point_add(s, holders_only(&keys),
                  (struct single_point){
                      .kind = "ca_key",
                      .what = "the CA's key",
                      .remedy = "copy the key to the other schedulers, and set their ca_key"});
    }
}

/* Skep's clients try each gateway, but a browser knows only the host in its URL. */
static void urls_check(struct single_points_search *s)
{
    const struct core *c = s->core;
    const struct gateway *named = gateway_for_urls(c);
    const char *host = named != nullptr ? gateway_api_host(named) : nullptr;
    if (host == nullptr ||
        catalog_setting_find(&c->catalog, GATEWAY_NAMES_SETTING, nullptr) != nullptr) {
        return;
    }
    struct holders h = {};
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        const char *its_host = gateway_api_host(g);
        if (its_host != nullptr && strcmp(its_host, host) == 0) {
            holders_add(&h, machine_of(s, ROLE_WEB, g->name.text));
        }
    }
    point_add(s, holders_only(&h),
              (struct single_point){.kind = "urls",
                                    .what = "the address in URLs",
                                    .remedy = "point a DNS name at all gateways, and run skep "
                                              "setting set " GATEWAY_NAMES_SETTING " NAME"});
}

static void gateways_check(struct single_points_search *s)
{
    struct holders h = {};
    for (struct single_point_machine *m = s->machines; m != nullptr; m = m->hh.next) {
        holders_add(&h, m->gateways > 0 ? m : nullptr);
    }
    point_add(s, holders_only(&h),
              (struct single_point){.kind = "gateway",
                                    .what = "a gateway",
                                    .remedy = "run a gateway (the role web) on another machine"});
    if (h.several) {
        urls_check(s);
    }
}

/* ---- Data ---- */

/* If several machines see the volumes on a local disk, they are containers or guests that share
 * their host's directory, and the daemons cannot see that host. */
static void volumes_check(struct single_points_search *s)
{
    struct holders disks = {}, mounts = {}, nodes = {};
    for (const struct placed_node *p = s->nodes; p < s->nodes + s->nodes_count; p++) {
        const struct directory_report *d = directory_find(&p->node->volumes, SHARED_DIRECTORY);
        holders_add(&nodes, p->machine);
        if (d == nullptr || d->problem[0] != '\0') {
            continue;
        }
        holders_add(&mounts, p->machine);
        if (d->on_local_disk) {
            holders_add(&disks, p->machine);
        } else if (d->nfs_server != nullptr && d->nfs_server[0] != '\0' && disks.first == nullptr) {
            holders_add(&disks, machine_at(s, d->nfs_server, p->machine));
        }
    }
    point_add(s, holders_only(&disks),
              (struct single_point){
                  .kind = "shared_volumes",
                  .what = "the shared volumes",
                  .remedy = "move them to a network filesystem outside the cluster, mount it on "
                            "every node, and run skep volume check"});
    if (nodes.several && disks.first == nullptr) {
        point_add(
            s, holders_only(&mounts),
            (struct single_point){.kind = "shared_volumes",
                                  .what = "a mount of the shared volumes",
                                  .remedy = "mount them on every node, and run skep volume check"});
    }
}

static void backups_check(struct single_points_search *s)
{
    const struct machine_facts *f = s->facts;
    struct single_point_machine *holder = nullptr;
    if (f->backups_server != nullptr) {
        holder = machine_at(s, f->backups_server, s->machines);
    }
    if (f->backups_scheduler != nullptr) {
        holder = machine_of(s, ROLE_SCHEDULER, f->backups_scheduler);
    }
    point_add(s, holder,
              (struct single_point){.kind = "backups",
                                    .what = "the newest backups",
                                    .remedy = "store them outside the cluster: skep backup "
                                              "schedule s3://BUCKET"});
}

/* ---- Nodes ---- */

static bool takes_work(const struct node *n)
{
    return n->mode == NODE_MODE_NORMAL && !node_cells_fail(n);
}

static bool is_replaced_by_pool(const struct single_points_search *s, const struct node *n)
{
    const struct catalog_pool *p = catalog_pool_of(&s->core->catalog, n->name);
    return p != nullptr && p->spec.managed && pool_machines_max(p) > 0;
}

static bool pools_add_machines(const struct single_points_search *s, bool with_gpus)
{
    for (uint32_t i = 0; i < s->pools.count; i++) {
        const struct catalog_pool *p = s->pools.pools[i];
        if (pool_machines_max(p) > 0 && (!with_gpus || pool_size(p)->gpu_count > 0)) {
            return true;
        }
    }
    return false;
}

static void holders_add_node(const struct single_points_search *s, struct holders *h,
                             const struct placed_node *p)
{
    holders_add(h, p->machine);
    h->several = h->several || is_replaced_by_pool(s, p->node);
}

/* Returns whether one machine has all nodes, which covers each kind of node. */
static bool nodes_check(struct single_points_search *s)
{
    struct holders h = {.several = pools_add_machines(s, false)};
    for (const struct placed_node *p = s->nodes; p < s->nodes + s->nodes_count; p++) {
        holders_add(&h, takes_work(p->node) ? p->machine : nullptr);
    }
    point_add(s, holders_only(&h),
              (struct single_point){.kind = "nodes",
                                    .what = "a node that takes work",
                                    .remedy = "run a node (the role agent) on another machine"});
    return holders_only(&h) != nullptr;
}

struct gpu_model {
    const char *name;
    struct holders holders;
    UT_hash_handle hh;
};

static struct gpu_model *gpu_model_put(struct single_points_search *s, struct gpu_model **all,
                                       const char *name)
{
    struct gpu_model *m;
    HASH_FIND_STR(*all, name, m);
    if (m == nullptr) {
        m = mem_must(arena_zalloc(s->arena, 1, sizeof *m));
        m->name = name;
        HASH_ADD_KEYPTR(hh, *all, name, strlen(name), m);
    }
    return m;
}

static void gpus_check(struct single_points_search *s)
{
    struct holders any = {.several = pools_add_machines(s, true)};
    struct gpu_model *models = nullptr;
    for (const struct placed_node *p = s->nodes; p < s->nodes + s->nodes_count; p++) {
        const struct gpu_inventory *v = &p->node->gpu;
        for (size_t i = 0; i < v->gpus_count && takes_work(p->node); i++) {
            if (v->gpus[i].health != GPU_HEALTH_FAILED) {
                holders_add_node(s, &any, p);
                holders_add_node(s, &gpu_model_put(s, &models, v->gpus[i].model)->holders, p);
            }
        }
    }
    point_add(s, holders_only(&any),
              (struct single_point){
                  .kind = "gpus", .what = "GPUs", .remedy = "add a node or a pool with GPUs"});
    for (const struct gpu_model *m = any.several ? models : nullptr; m != nullptr; m = m->hh.next) {
        char what[WHAT_BYTES];
        (void)snprintf(what, sizeof what, "the GPU model %.80s", m->name);
        point_add(s, holders_only(&m->holders),
                  (struct single_point){
                      .kind = "gpu_model",
                      .what = what,
                      .brief = "a GPU model",
                      .remedy = "add a node with that model, if a function requires it"});
    }
    HASH_CLEAR(hh, models);
}

/* Build steps need a writable root, and most builds a network. 0: the node builds nothing. */
static unsigned build_rank(const struct node *n, const struct pair *label)
{
    const bool is_chosen = label->key == nullptr || node_has_label(n, label);
    if (!takes_work(n) || !is_chosen || n->reserved_for.text[0] != '\0') {
        return 0;
    }
    return 1u + n->egress + 2u * n->writable_root;
}

static void builds_check(struct single_points_search *s)
{
    const char *setting = catalog_setting_find(&s->core->catalog, BUILDER_SETTINGS "nodes", "");
    const char *equals = strchr(setting, '=');
    struct pair label = {.key = nullptr};
    if (equals != nullptr) {
        label.key = mem_must(arena_text(s->arena, setting, (size_t)(equals - setting)));
        label.value = equals + 1;
    } else if (pools_add_machines(s, false)) {
        return;
    }
    struct holders h = {};
    unsigned best = 1;
    for (const struct placed_node *p = s->nodes; p < s->nodes + s->nodes_count; p++) {
        const unsigned rank = build_rank(p->node, &label);
        if (rank > best) {
            h = (struct holders){};
            best = rank;
        }
        if (rank == best) {
            holders_add_node(s, &h, p);
        }
    }
    point_add(s, holders_only(&h),
              (struct single_point){
                  .kind = "builds",
                  .what = "a node that builds",
                  .remedy = label.key != nullptr
                                ? "give another node the label of the setting builder.nodes"
                                : "add an unreserved node with egress and a writable root; see "
                                  "skep node show"});
}

/* Runs end soon, and builds_check covers the builders. */
static bool is_deployed(const struct core *c, const struct function_state *f)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    return f->current != nullptr && k != nullptr && !function_is_internal(k) &&
           application_of(k).kind != APPLICATION_RUN;
}

static void functions_count(struct single_points_search *s)
{
    size_t checks = 0;
    for (const struct function_state *f = s->core->functions;
         f != nullptr && checks < SINGLE_POINTS_CHECKS_MAX; f = f->hh.next) {
        if (!is_deployed(s->core, f)) {
            continue;
        }
        struct holders h = {};
        for (size_t i = 0; i < s->nodes_count && !h.several; i++, checks++) {
            if (fleet_failing_empty(f->group, s->nodes[i].node->placed) == 0) {
                holders_add(&h, s->nodes[i].machine);
            }
        }
        struct single_point_machine *m = holders_only(&h);
        if (m == nullptr || pool_prospect_of(s->core, f).fits) {
            continue;
        }
        if (m->functions < FUNCTIONS_NAMED) {
            m->function_names[m->functions] = f->name;
        }
        m->functions++;
    }
}

static void functions_check(struct single_points_search *s)
{
    functions_count(s);
    for (struct single_point_machine *m = s->machines; m != nullptr; m = m->hh.next) {
        if (m->functions == 0) {
            continue;
        }
        char what[WHAT_BYTES] = "a node for", brief[64];
        for (size_t i = 0; i < m->functions && i < FUNCTIONS_NAMED; i++) {
            const size_t used = strlen(what);
            (void)snprintf(what + used, sizeof what - used, "%s %s", i == 0 ? "" : ",",
                           m->function_names[i]);
        }
        if (m->functions > FUNCTIONS_NAMED) {
            const size_t used = strlen(what);
            (void)snprintf(what + used, sizeof what - used, " and %zu more",
                           m->functions - FUNCTIONS_NAMED);
        }
        (void)snprintf(brief, sizeof brief, "a node for %zu function%s", m->functions,
                       m->functions == 1 ? "" : "s");
        point_add(s, m,
                  (struct single_point){.kind = "functions",
                                        .what = what,
                                        .brief = brief,
                                        .remedy = "give another node the size, labels, GPUs and "
                                                  "volumes that each function needs"});
    }
}

const struct single_point *single_points_find(const struct core *c,
                                              const struct machine_facts *facts, struct arena *a)
{
    struct single_points_search s = {.core = c, .facts = facts, .arena = a};
    machines_list(&s);
    pool_list_init(&s.pools, c);
    if (HASH_COUNT(s.machines) == 1) {
        point_add(&s, s.machines,
                  (struct single_point){
                      .kind = EVERYTHING, .what = EVERYTHING, .remedy = "add two machines"});
    } else {
        quorum_check(&s);
        gateways_check(&s);
        volumes_check(&s);
        backups_check(&s);
        ca_key_check(&s);
        if (!nodes_check(&s)) {
            gpus_check(&s);
            builds_check(&s);
            functions_check(&s);
        }
    }
    struct single_point *all = nullptr;
    for (struct single_point_machine *m = s.machines; m != nullptr; m = m->hh.next) {
        DL_CONCAT(all, m->points);
    }
    HASH_CLEAR(hh, s.machines);
    HASH_CLEAR(hh, s.hosts);
    return all;
}

/* ---- Texts ---- */

void single_points_put(const struct single_point *list, struct table *t)
{
    for (const struct single_point *p = list; p != nullptr; p = p->next) {
        row_begin(t);
        put(t, "machine", VALUE_TEXT, p->machine);
        put(t, "kind", VALUE_TEXT, p->kind);
        put(t, "what", VALUE_TEXT, p->what);
        put(t, "remedy", VALUE_TEXT, p->remedy);
    }
}

void single_points_name(const struct single_point *list, char *out, size_t size)
{
    size_t used = 0;
    out[0] = '\0';
    for (const struct single_point *p = list; p != nullptr; p = p->next) {
        if (used + strlen(p->kind) + strlen(p->machine) + sizeof ",=" > size) {
            return;
        }
        used += (size_t)snprintf(out + used, size - used, "%s%s=%s", used == 0 ? "" : ",", p->kind,
                                 p->machine);
    }
}

/* Writes the entry with the words that connect it to the entry before. */
static void clause_write(const struct single_point *before, const struct single_point *p,
                         char out[WHAT_BYTES])
{
    if (before == nullptr || before->machine != p->machine) {
        (void)snprintf(out, WHAT_BYTES, "%sonly %s has %s", before == nullptr ? "" : "; ",
                       p->machine, p->brief);
        return;
    }
    const bool is_last = p->next == nullptr || p->next->machine != p->machine;
    (void)snprintf(out, WHAT_BYTES, "%s %s", is_last ? " and" : ",", p->brief);
}

void single_points_describe(const struct single_point *list, char out[SINGLE_POINTS_TEXT_BYTES])
{
    static const char more[] = ", and more";
    size_t used = 0;
    out[0] = '\0';
    if (list != nullptr && strcmp(list->kind, EVERYTHING) == 0) {
        (void)snprintf(out, SINGLE_POINTS_TEXT_BYTES, "everything runs on one machine");
        return;
    }
    for (const struct single_point *p = list, *before = nullptr; p != nullptr;
         before = p, p = p->next) {
        char clause[WHAT_BYTES];
        clause_write(before, p, clause);
        const bool fits = used + strlen(clause) + sizeof more <= SINGLE_POINTS_TEXT_BYTES;
        used += (size_t)snprintf(out + used, SINGLE_POINTS_TEXT_BYTES - used, "%s",
                                 fits ? clause : more);
        if (!fits) {
            return;
        }
    }
}
