#include "scheduler/core/cluster/alert_queue.h"

#include "common/mem.h"
#include "common/share.h"
#include "scheduler/state/access.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Whose an alert is. Only the text of a CLUSTER alert is posted: the others may quote a function,
 * a user or a pool's provider. */
enum owner { OWNER_SHARE, OWNER_OBJECT, OWNER_CLUSTER, OWNER_CLUSTER_QUOTING };

static const enum owner owners[ALERT_KINDS] = {
    [ALERT_ISOLATION_BREACH] = OWNER_CLUSTER,
    [ALERT_KEPT_TOO_LONG] = OWNER_CLUSTER_QUOTING,
    [ALERT_EMERGENCY] = OWNER_CLUSTER_QUOTING,
    [ALERT_ACCESS_LOWERED] = OWNER_CLUSTER,
    [ALERT_PRIVATE_OPENED] = OWNER_OBJECT,
    [ALERT_NO_CLUSTER_KEY] = OWNER_CLUSTER,
    [ALERT_NODE_UNENCRYPTED] = OWNER_CLUSTER,
    [ALERT_SCHEDULER_UNENCRYPTED] = OWNER_CLUSTER,
    [ALERT_FOREIGN_SCHEDULER] = OWNER_CLUSTER,
    [ALERT_FOREIGN_NODE] = OWNER_CLUSTER,
    [ALERT_NODE_CLONED] = OWNER_CLUSTER,
    [ALERT_WRONG_ARCHITECTURE] = OWNER_CLUSTER,
    [ALERT_SCHEDULER_AWAY] = OWNER_CLUSTER,
    [ALERT_DATA_LOST] = OWNER_CLUSTER,
    [ALERT_DISK_LOW] = OWNER_CLUSTER,
    [ALERT_SCHEDULER_INCOMPLETE] = OWNER_CLUSTER,
    [ALERT_LEADER_FULL] = OWNER_CLUSTER,
    [ALERT_OUTPUTS_BLOCKED] = OWNER_OBJECT,
    [ALERT_AUDIT_UNWRITTEN] = OWNER_CLUSTER,
    [ALERT_AUDIT_FILLS_DISK] = OWNER_CLUSTER,
    [ALERT_BACKUP_OVERDUE] = OWNER_CLUSTER,
    [ALERT_BACKUP_FAILS] = OWNER_CLUSTER,
    [ALERT_BACKUP_VERSIONS_KEPT] = OWNER_CLUSTER,
    [ALERT_WEBHOOK_FAILS] = OWNER_CLUSTER,
    [ALERT_WEBHOOK_PAUSED] = OWNER_CLUSTER,
    [ALERT_NO_REDUNDANCY] = OWNER_CLUSTER,
    [ALERT_CERTIFICATE_EXPIRES] = OWNER_CLUSTER,
    [ALERT_CLOCK_APART] = OWNER_CLUSTER,
    [ALERT_GATEWAY_LOST] = OWNER_CLUSTER,
    [ALERT_NODE_LOST] = OWNER_CLUSTER,
    [ALERT_NODE_UNUSABLE] = OWNER_CLUSTER,
    [ALERT_GATEWAY_UNREACHABLE] = OWNER_CLUSTER,
    [ALERT_URL_UNAVAILABLE] = OWNER_CLUSTER,
    [ALERT_CERTIFICATE_MISSING] = OWNER_CLUSTER,
    [ALERT_EGRESS_BLOCKED] = OWNER_CLUSTER,
    [ALERT_VOLUMES_UNAVAILABLE] = OWNER_CLUSTER,
    [ALERT_VOLUMES_FULL] = OWNER_CLUSTER,
    [ALERT_VOLUMES_UNBOUNDED] = OWNER_CLUSTER,
    [ALERT_POOL_NO_RUNNER] = OWNER_CLUSTER,
    [ALERT_POOL_PROVIDER_FAILS] = OWNER_CLUSTER_QUOTING,
    [ALERT_POOL_JOIN_FAILS] = OWNER_CLUSTER,
    [ALERT_NAMESPACE_FULL] = OWNER_OBJECT,
    [ALERT_POOL_AT_MAX] = OWNER_CLUSTER,
    [ALERT_POOL_OUTDATED] = OWNER_CLUSTER,
    [ALERT_POOL_MACHINES_UNKNOWN] = OWNER_CLUSTER,
    [ALERT_GPU_UNHEALTHY] = OWNER_CLUSTER,
    [ALERT_GPU_DIRTY] = OWNER_CLUSTER,
    [ALERT_VULN_OVERDUE] = OWNER_OBJECT,
    [ALERT_VULN_DUE_SOON] = OWNER_OBJECT,
    [ALERT_VULN_SCAN_OLD] = OWNER_CLUSTER,
    [ALERT_REVIEW_OVERDUE] = OWNER_OBJECT,
    [ALERT_WORK_HELD] = OWNER_CLUSTER_QUOTING,
    [ALERT_POOL_PAUSED] = OWNER_CLUSTER,
    [ALERT_DRAIN_WAITS] = OWNER_CLUSTER,
    [ALERT_UPGRADE_OPEN] = OWNER_CLUSTER,
};

struct queue_share {
    struct name space; /* empty: the cluster */
    uint64_t count;
    uint64_t ranked; /* scratch, for alert_queue_next */
    UT_hash_handle hh;
};

struct queued_alert {
    struct alert_notice notice;
    enum alert_kind kind; /* ALERT_KINDS until this leader has seen it fire */
    bool told;
    uint64_t pass;    /* the last that found it */
    uint64_t ends_us; /* when "ended" is due; 0: it fires */
    uint64_t queued_us;
    uint64_t rank; /* scratch, for alert_queue_next */
    struct queue_share *share;
    UT_hash_handle hh;
};

/* ---- Entries ---- */

static struct queued_alert *entry_find(const struct alert_queue *q, const char *id)
{
    struct queued_alert *e;
    HASH_FIND_STR(q->entries, id, e);
    return e;
}

/* A namespace's first entry always fits. */
static bool entry_fits(const struct alert_queue *q, const struct queue_share *share)
{
    if (share == nullptr || share->space.text[0] == '\0') {
        return share == nullptr || share->count < ALERT_QUEUE_CLUSTER_MAX;
    }
    const struct share_use use = {share->count + 1, HASH_COUNT(q->entries) - q->of_cluster + 1};
    return share_fits(use, ALERT_QUEUE_SHARED_MAX);
}

/* NULL: the namespace has its share. */
static struct queued_alert *entry_add(struct alert_queue *q, const char *id, const char *space,
                                      struct core_time now)
{
    struct queue_share *share;
    HASH_FIND_STR(q->shares, space, share);
    if (!entry_fits(q, share)) {
        return nullptr;
    }
    if (share == nullptr) {
        share = mem_must(mem_zalloc(1, sizeof *share));
        (void)snprintf(share->space.text, sizeof share->space.text, "%s", space);
        HASH_ADD_STR(q->shares, space.text, share);
    }
    share->count++;
    q->of_cluster += space[0] == '\0';
    struct queued_alert *e = mem_must(mem_zalloc(1, sizeof *e));
    (void)snprintf(e->notice.id, sizeof e->notice.id, "%s", id);
    e->notice.space = share->space;
    e->kind = ALERT_KINDS;
    e->queued_us = now.mono_us;
    e->share = share;
    HASH_ADD_STR(q->entries, notice.id, e);
    return e;
}

static void entry_remove(struct alert_queue *q, struct queued_alert *e)
{
    q->of_cluster -= e->share->space.text[0] == '\0';
    if (--e->share->count == 0) {
        HASH_DEL(q->shares, e->share);
        mem_free(e->share);
    }
    HASH_DEL(q->entries, e);
    mem_free(e);
}

void alert_queue_close(struct alert_queue *q)
{
    struct queued_alert *e, *next;
    HASH_ITER(hh, q->entries, e, next) {
        entry_remove(q, e);
    }
}

void alert_queue_inherit(struct alert_queue *q, const struct webhook_table *t, struct core_time now)
{
    for (const struct posted_alert *p = t->posted; p != nullptr; p = p->hh.next) {
        struct queued_alert *e = entry_add(q, p->id, p->space.text, now);
        if (e != nullptr) {
            e->told = true;
            e->notice.since_ms = p->since_ms;
            e->ends_us = now.mono_us + ALERT_QUEUE_INHERITED_MS * UINT64_C(1000);
        }
    }
}

/* ---- Following the alerts ---- */

static const char *space_of(enum alert_kind kind, const struct alert *a)
{
    const char *space = owners[kind] == OWNER_SHARE    ? alert_namespace(a)
                        : owners[kind] == OWNER_OBJECT ? a->object
                                                       : "";
    return strcmp(space, access_cluster.text) == 0 ? "" : space;
}

static void alert_follow(struct alert_queue *q, enum alert_kind kind, const struct alert *a,
                         struct core_time now)
{
    char id[POSTED_ALERT_ID_BYTES];
    (void)snprintf(id, sizeof id, "%s/%s", alert_kind_name(kind), a->object);
    struct queued_alert *e = entry_find(q, id);
    if (e == nullptr && alert_has_lasted(kind, a->since_us, now)) {
        e = entry_add(q, id, space_of(kind, a), now);
    }
    if (e == nullptr) {
        return;
    }
    e->kind = kind;
    e->pass = a->pass;
    e->ends_us = 0;
    if (e->notice.since_ms == 0) {
        e->notice.since_ms = a->since_ms;
    }
    (void)snprintf(e->notice.text, sizeof e->notice.text, "%s",
                   owners[kind] == OWNER_CLUSTER ? a->text : "");
    memcpy(e->notice.command, a->command, sizeof e->notice.command);
}

void alert_queue_follow(struct alert_queue *q, const struct alerts *alerts, struct core_time now)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = alerts->of_kind[kind]; a != nullptr; a = a->hh.next) {
            alert_follow(q, kind, a, now);
        }
    }
    for (struct queued_alert *e = q->entries; e != nullptr; e = e->hh.next) {
        if (e->pass != alerts->pass && e->ends_us == 0) {
            e->ends_us = now.mono_us + ALERT_QUEUE_ENDS_MS * UINT64_C(1000);
        }
    }
}

/* ---- Posting ---- */

static bool is_due(const struct queued_alert *e, struct core_time now)
{
    return !e->told || (e->ends_us != 0 && now.mono_us >= e->ends_us);
}

uint64_t alert_queue_due(const struct alert_queue *q, struct core_time now)
{
    uint64_t count = 0;
    for (const struct queued_alert *e = q->entries; e != nullptr; e = e->hh.next) {
        count += is_due(e, now);
    }
    return count;
}

static int compare(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

/* The longest wait comes first. */
static int by_wait(const struct queued_alert *x, const struct queued_alert *y)
{
    const int order =
        compare(x->told ? x->ends_us : x->queued_us, y->told ? y->ends_us : y->queued_us);
    return order != 0 ? order : strcmp(x->notice.id, y->notice.id);
}

/* Beginnings come first, and the gravest of them. */
static int by_urgency(const void *a, const void *b)
{
    const struct queued_alert *x = *(struct queued_alert *const *)a;
    const struct queued_alert *y = *(struct queued_alert *const *)b;
    const int order = compare(x->told ? ALERT_KINDS : x->kind, y->told ? ALERT_KINDS : y->kind);
    return order != 0 ? order : by_wait(x, y);
}

static int by_rank(const void *a, const void *b)
{
    const struct queued_alert *x = *(struct queued_alert *const *)a;
    const struct queued_alert *y = *(struct queued_alert *const *)b;
    return x->rank != y->rank ? compare(x->rank, y->rank) : by_wait(x, y);
}

size_t alert_queue_next(const struct alert_queue *q, struct core_time now,
                        struct alert_notice out[ALERT_NOTICES_MAX])
{
    struct queued_alert **due = mem_must(mem_zalloc(HASH_COUNT(q->entries), sizeof due[0]));
    size_t count = 0;
    for (struct queued_alert *e = q->entries; e != nullptr; e = e->hh.next) {
        e->share->ranked = 0;
        if (is_due(e, now)) {
            due[count++] = e;
        }
    }
    qsort(due, count, sizeof due[0], by_urgency);
    for (size_t i = 0; i < count; i++) {
        const uint64_t place = due[i]->share->ranked++;
        due[i]->rank = due[i]->share->space.text[0] == '\0' ? place / (ALERT_NOTICES_MAX / 2) * 2
                                                            : place * 2 + 1;
    }
    qsort(due, count, sizeof due[0], by_rank);
    count = count < ALERT_NOTICES_MAX ? count : ALERT_NOTICES_MAX;
    qsort(due, count, sizeof due[0], by_urgency);
    for (size_t i = 0; i < count; i++) {
        out[i] = due[i]->notice;
        out[i].ended = due[i]->told;
    }
    mem_free(due);
    return count;
}

void alert_queue_told(struct alert_queue *q, const struct alert_notice *n)
{
    struct queued_alert *e = entry_find(q, n->id);
    if (e == nullptr) {
        return; /* A pause has emptied the queue during the post. */
    }
    if (n->ended) {
        entry_remove(q, e); /* If the alert has returned meanwhile, the next pass adds it. */
    } else {
        e->told = true;
    }
}
