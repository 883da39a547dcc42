#include "cli/exercise/view.h"

#include "cli/common/cli.h"
#include "cli/common/usable_nodes.h"
#include "common/mem.h"

#include <stdlib.h>
#include <string.h>

static const char *const states[] = {[VIEW_READY] = "ready",
                                     [VIEW_CORDONED] = "cordoned",
                                     [VIEW_DRAINING] = "draining",
                                     [VIEW_AWAY] = "suspect",
                                     [VIEW_LOST] = "lost"};

const char *view_state_name(enum view_state state)
{
    return states[state];
}

const char *target_strip(const char *target, const char *prefix)
{
    return strncmp(target, prefix, strlen(prefix)) == 0 ? target + strlen(prefix) : nullptr;
}

static void name_copy(struct name *out, const struct record *row)
{
    (void)snprintf(out->text, sizeof out->text, "%s", record_value(row, "name"));
}

/* list: "NAME=STATE,NAME=STATE". */
static void gateways_take(struct view *v, const char *list)
{
    v->gateways_count = 0;
    for (const char *at = list; *at != '\0' && v->gateways_count < VIEW_GATEWAYS_MAX;) {
        struct view_gateway *g = &v->gateways[v->gateways_count++];
        const size_t size = strcspn(at, "=,");
        (void)snprintf(g->name.text, sizeof g->name.text, "%.*s", (int)size, at);
        g->is_ready = strncmp(at + size, "=ready", strlen("=ready")) == 0;
        at += strcspn(at, ",");
        at += *at == ',';
    }
}

static void schedulers_take(struct view *v, const struct health *h)
{
    v->health = h->state;
    memcpy(v->why, h->why, sizeof v->why);
    for (size_t i = 0; i < h->rows.rows_count && i < CLIENT_ADDRESSES_MAX; i++) {
        const struct record *row = &h->rows.rows[i];
        struct view_scheduler *s = &v->schedulers[v->schedulers_count++];
        *s = (struct view_scheduler){.voter = record_is(row, "role", "voter"),
                                     .answered = record_is(row, "answered", "true"),
                                     .connected = record_is(row, "connected", "true"),
                                     .has_code = record_is(row, "has_code", "true"),
                                     .unsafe = record_is(row, "storage", "full") ||
                                               record_is(row, "storage", "incomplete"),
                                     .applied = record_number(row, "applied_index")};
        name_copy(&s->name, row);
        (void)snprintf(s->address, sizeof s->address, "%s", record_value(row, "address"));
        if (s->answered && record_is(row, "leader", "true")) {
            v->leader = s->name;
            v->term = record_number(row, "term");
            v->commit = h->commit;
            gateways_take(v, record_value(row, "gateways"));
        }
    }
}

static void node_take(void *data, const struct record *row)
{
    struct view_node n = {.state = VIEW_AWAY,
                          .instances = record_number(row, "instances"),
                          .cpu = record_number(row, "cpu_millis"),
                          .cpu_reserved = record_number(row, "cpu_reserved_millis"),
                          .memory = record_number(row, "memory_bytes"),
                          .memory_reserved = record_number(row, "memory_reserved_bytes")};
    name_copy(&n.name, row);
    for (enum view_state s = VIEW_READY; s <= VIEW_LOST; s++) {
        n.state = record_is(row, "state", states[s]) ? s : n.state;
    }
    (void)mem_must(status_is_ok(buffer_append(data, &n, sizeof n)) ? data : nullptr);
}

/* A node begins with its name. */
static int node_compare(const void *a, const void *b)
{
    return strcmp(a, b);
}

struct status view_read(struct view *v, struct leader_link *link, uint32_t timeout_ms,
                        bool with_nodes, struct errmsg *msg)
{
    struct health h;
    view_close(v);
    health_ask(&h, link->client, timeout_ms, 0);
    schedulers_take(v, &h);
    health_close(&h);
    if (v->leader.text[0] == '\0') {
        return status_fail(msg, v->health == HEALTH_DENIED ? STATUS_DENIED : STATUS_UNAVAILABLE,
                           "%s", v->why);
    }
    if (!with_nodes) {
        return status_ok();
    }
    TRY(leader_link_rows(link, (struct query){.what = "nodes", .name = ""}, timeout_ms, node_take,
                         &v->nodes_memory, msg));
    v->nodes_known = true;
    v->nodes = (void *)v->nodes_memory.data;
    v->nodes_count = v->nodes_memory.size / sizeof *v->nodes;
    if (v->nodes_count > 0) {
        qsort(v->nodes, v->nodes_count, sizeof *v->nodes, node_compare);
    }
    return status_ok();
}

struct labels_reading {
    struct arena *arena;
    struct view_node *node;
};

static void labels_take(void *data, const struct record *row)
{
    const struct labels_reading *r = data;
    const char *labels = node_labels_of(row, r->arena);
    const size_t size = strlen(labels) + sizeof ",,";
    char *text = mem_must(arena_alloc(r->arena, size));
    (void)snprintf(text, size, ",%s,", labels);
    r->node->labels = text;
}

struct status view_labels_read(struct view *v, struct leader_link *link, struct errmsg *msg)
{
    for (size_t i = 0; i < v->nodes_count; i++) {
        struct labels_reading r = {.arena = &v->arena, .node = &v->nodes[i]};
        TRY(leader_link_rows(link, (struct query){.what = "node", .name = r.node->name.text},
                             CLIENT_CONNECT_MS, labels_take, &r, msg));
    }
    return status_ok();
}

void view_close(struct view *v)
{
    buffer_close(&v->nodes_memory);
    arena_close(&v->arena);
    *v = (struct view){.health = HEALTH_UNKNOWN};
}

const struct view_scheduler *view_scheduler_find(const struct view *v, const char *name)
{
    for (size_t i = 0; name != nullptr && i < v->schedulers_count; i++) {
        if (strcmp(v->schedulers[i].name.text, name) == 0) {
            return &v->schedulers[i];
        }
    }
    return nullptr;
}

const struct view_node *view_node_find(const struct view *v, const char *name)
{
    return name == nullptr || v->nodes_count == 0
               ? nullptr
               : bsearch(name, v->nodes, v->nodes_count, sizeof *v->nodes, node_compare);
}

const struct view_gateway *view_gateway_find(const struct view *v, const char *name)
{
    for (size_t i = 0; name != nullptr && i < v->gateways_count; i++) {
        if (strcmp(v->gateways[i].name.text, name) == 0) {
            return &v->gateways[i];
        }
    }
    return nullptr;
}

bool view_scheduler_counts(const struct view_scheduler *s)
{
    return s->voter && !s->unsafe && s->answered && s->connected;
}

bool view_is_leader(const struct view *v, const char *name)
{
    return name != nullptr && name[0] != '\0' && strcmp(v->leader.text, name) == 0;
}
