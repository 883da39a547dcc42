#include "scheduler/core/nodes/conflicts.h"

#include "scheduler/core/base/core_internal.h"

#include <stdio.h>
#include <string.h>

struct conflict_key {
    enum alert_kind kind;
    char name[NAME_BYTES_MAX + 1];
};

struct conflict {
    struct conflict_key key;
    uint64_t reported_us;
    char text[ALERT_TEXT_BYTES];
    char command[ALERT_COMMAND_BYTES];
    UT_hash_handle hh;
};

void conflicts_own_cluster(struct core *c, const struct cluster_id *own)
{
    c->cluster_id = *own;
}

bool conflicts_cluster_is_empty(const struct core *c)
{
    return c->cluster_id.kind != CLUSTER_ID_NONE && c->catalog.functions == nullptr;
}

/* NULL: this scheduler does not lead, or the table is full. */
static struct conflict *report(struct core *c, struct core_time now, enum alert_kind kind,
                               const char *name)
{
    struct conflict_key key;
    struct conflict *k;
    memset(&key, 0, sizeof key);
    key.kind = kind;
    (void)snprintf(key.name, sizeof key.name, "%s", name);
    HASH_FIND(hh, c->conflicts, &key, sizeof key, k);
    if (!c->leader || (k == nullptr && HASH_COUNT(c->conflicts) >= CONFLICTS_MAX)) {
        return nullptr;
    }
    if (k == nullptr) {
        k = mem_must(mem_zalloc(1, sizeof *k));
        k->key = key;
        HASH_ADD(hh, c->conflicts, key, sizeof k->key, k);
    }
    k->reported_us = now.mono_us;
    return k;
}

void conflicts_foreign_scheduler(struct core *c, struct core_time now, const char *name,
                                 const char *address, const struct cluster_id *other)
{
    char theirs[CLUSTER_ID_TEXT_BYTES], ours[CLUSTER_ID_TEXT_BYTES];
    struct conflict *k = report(c, now, ALERT_FOREIGN_SCHEDULER, name);
    if (k == nullptr) {
        return;
    }
    bool empty = conflicts_cluster_is_empty(c);
    cluster_id_describe(other, theirs);
    cluster_id_describe(&c->cluster_id, ours);
    (void)snprintf(k->text, sizeof k->text, "%.63s at %.100s belongs to %s, but %s leads %s: %s",
                   name, address, theirs, c->leader_name, ours,
                   empty ? "this cluster is empty, so that scheduler may have the only copy of "
                           "your data. Do not wipe it: recover from it"
                         : "unless you need its data, remove it, wipe it and add it again");
    if (empty) {
        (void)snprintf(k->command, sizeof k->command, "skep cluster recover");
    } else {
        (void)snprintf(k->command, sizeof k->command, "skep cluster remove %.63s", name);
    }
}

void conflicts_foreign_node(struct core *c, struct core_time now, const char *name,
                            const char *refusal)
{
    char ours[CLUSTER_ID_TEXT_BYTES];
    struct conflict *k = report(c, now, ALERT_FOREIGN_NODE, name);
    if (k == nullptr) {
        return;
    }
    cluster_id_describe(&c->cluster_id, ours);
    (void)snprintf(k->text, sizeof k->text, "its agent does not obey %s: %.300s", ours, refusal);
    (void)snprintf(k->command, sizeof k->command, "%s",
                   conflicts_cluster_is_empty(c) ? "skep backup restore FILE"
                                                 : "skep cluster status");
}

void conflicts_cloned_node(struct core *c, struct core_time now, const char *name,
                           const char *holder_address, const char *clone_address)
{
    struct conflict *k = report(c, now, ALERT_NODE_CLONED, name);
    if (k == nullptr) {
        return;
    }
    (void)snprintf(k->text, sizeof k->text,
                   "two agents use the name %.63s: the agent at %.100s keeps it, and the agent at "
                   "%.100s is refused. Stop that agent, and join its host under another name",
                   name, holder_address, clone_address);
    (void)snprintf(k->command, sizeof k->command, "skep ca token --role agent --name NAME");
}

void conflicts_wrong_architecture(struct core *c, struct core_time now, const char *name,
                                  const char *why)
{
    struct conflict *k = report(c, now, ALERT_WRONG_ARCHITECTURE, name);
    if (k == nullptr) {
        return;
    }
    (void)snprintf(k->text, sizeof k->text, "%s", why);
    (void)snprintf(k->command, sizeof k->command, "skep cluster status");
}

static void forget(struct core *c, struct conflict *k)
{
    HASH_DEL(c->conflicts, k);
    mem_free(k);
}

void conflicts_alert(struct core *c, struct core_time now)
{
    struct conflict *k, *next;
    HASH_ITER(hh, c->conflicts, k, next) {
        const struct alert_found found = {
            .kind = k->key.kind, .object = k->key.name, .command = k->command};
        if (now.mono_us - k->reported_us > CONFLICT_KEPT_MS * UINT64_C(1000)) {
            forget(c, k);
        } else {
            alert_raise(c, now, &found, "%s", k->text);
        }
    }
}

void conflicts_clear(struct core *c)
{
    struct conflict *k, *next;
    HASH_ITER(hh, c->conflicts, k, next) {
        forget(c, k);
    }
}
