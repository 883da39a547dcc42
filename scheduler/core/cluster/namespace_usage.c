#include "scheduler/core/cluster/namespace_usage.h"

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"
#include "scheduler/core/cluster/image_space.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/scaling/namespace_capacity.h"
#include "scheduler/state/jobs/jobs_uploads.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void usage_row(struct table *t, const char *resource, uint64_t used, uint64_t limit)
{
    row_begin(t);
    put(t, "resource", VALUE_TEXT, resource);
    put_number(t, "used", used);
    put_number(t, "limit", limit);
}

static void limit_row(struct table *t, const char *resource, struct share_use use, uint64_t limit)
{
    usage_row(t, resource, use.own, share_bound(use, limit));
}

static uint64_t capacity_bound(const struct core *c, struct share_use use, uint64_t capacity)
{
    return namespaces_are_shared(c) ? share_bound_within(use, capacity) : capacity;
}

static void calls_rows(const struct core *c, struct table *t, const char *function)
{
    const struct namespace_state *n = namespace_state_find(c, function);
    const struct call_load own = n == nullptr ? (struct call_load){} : n->calls;
    limit_row(t, "calls", (struct share_use){own.count, c->calls.count}, c->config.calls_max);
    limit_row(t, "call_bytes", (struct share_use){own.bytes, c->calls.bytes}, c->payload_bytes_max);
}

/* Shows the lower of the two bounds on the bytes of invocations. */
static void invocation_bytes_row(const struct core *c, struct table *t, struct share_use count,
                                 struct share_use bytes)
{
    const struct share_use memory = memory_use(count, bytes);
    const uint64_t in_memory = capacity_bound(c, memory, c->work_bytes_max);
    const uint64_t in_state = capacity_bound(c, bytes, CORE_WORK_BYTES_MAX);
    const bool by_memory = in_memory < in_state + (memory.own - bytes.own);
    usage_row(t, "invocation_bytes", by_memory ? memory.own : bytes.own,
              by_memory ? in_memory : in_state);
}

static void invocations_rows(const struct core *c, struct table *t, const char *function)
{
    static const struct job_namespace none;
    const struct job_table *all = &c->catalog.jobs;
    const struct job_namespace *n = jobs_namespace_find(all, function);
    n = n == nullptr ? &none : n;
    const struct share_use count = {n->jobs, HASH_COUNT(all->jobs)};
    const struct share_use files = {n->file_bytes, all->file_bytes};
    usage_row(t, "invocations", count.own, capacity_bound(c, count, JOBS_MAX));
    invocation_bytes_row(c, t, count, (struct share_use){n->bytes, all->bytes});
    usage_row(t, "payload_file_bytes", files.own,
              capacity_bound(c, files, c->config.payload_files_bytes_max));
    limit_row(t, "uploads", (struct share_use){n->uploads, jobs_uploads_count(all)}, UPLOADS_MAX);
    limit_row(t, "tenants", (struct share_use){n->tenants_count, HASH_COUNT(all->tenants)},
              WORK_TENANTS_MAX);
    limit_row(t, "outcome_waits", (struct share_use){n->waiters, c->waiters_count},
              CORE_OUTCOME_WAITS_MAX);
}

static void metrics_row(const struct core *c, struct table *t, const char *space)
{
    const struct usage_share *share;
    HASH_FIND_STR(c->usages.shares, space, share);
    const struct share_use use = {.own = share == nullptr ? 0 : share->named,
                                  .total = c->usages.named};
    limit_row(t, "function_metrics", use, USAGE_NAMED_MAX);
}

static void quota_row(struct table *t, const char *resource, uint64_t used, uint64_t quota)
{
    if (quota != CAPACITY_NO_QUOTA) {
        usage_row(t, resource, used, quota);
    }
}

static void quota_rows(const struct core *c, struct table *t, const char *space)
{
    const struct namespace_capacity n = namespace_capacity_of(c, space);
    quota_row(t, "cpu_millis", n.cpu_millis, n.cpu_quota_millis);
    quota_row(t, "memory_bytes", n.memory_bytes, n.memory_quota_bytes);
    quota_row(t, "gpu_millis", n.gpu_millis, n.gpu_quota_millis);
}

struct status ask_namespace_usage(const struct core *c, const struct query *q, struct table *t,
                                  struct errmsg *msg)
{
    const char *space = q->name;
    struct access_scope scope;
    if (!access_has_namespace(&c->catalog.access, space) ||
        !status_is_ok(access_scope_parse(space, &scope, nullptr)) ||
        !gate_may(c, RIGHTS_ALL, &scope)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %.80s; see skep namespace list", space);
    }
    char function[CATALOG_TEXT_BYTES_MAX]; /* These tables are searched by a function's name. */
    (void)snprintf(function, sizeof function, "%s/f", space);
    calls_rows(c, t, function);
    invocations_rows(c, t, function);
    for (enum stored kind = 0; kind < STORED_KINDS; kind++) {
        const struct stored_use use = namespace_use(&c->catalog, kind, space);
        usage_row(t, use.name, use.used, use.bound);
    }
    const struct stored_use code = uploads_use(c, t->now, space);
    usage_row(t, code.name, code.used, code.bound);
    const struct stored_use images = image_space_use(c, space);
    usage_row(t, images.name, images.used, images.bound);
    metrics_row(c, t, space);
    quota_rows(c, t, space);
    return status_ok();
}

struct namespace_usage_pass {
    struct core *core;
    struct core_time now;
};

static void raise_full(void *data, const char *space, const struct stored_use *use)
{
    const struct namespace_usage_pass *p = data;
    const struct alert_found full = {.kind = ALERT_NAMESPACE_FULL,
                                     .object = space,
                                     .command = "skep namespace usage",
                                     .options = ""};
    alert_raise(p->core, p->now, &full, "it has %" PRIu64 " %s, and its limit is %" PRIu64,
                use->used, use->noun, use->bound);
}

void namespace_usage_alert(struct core *c, struct core_time now)
{
    struct namespace_usage_pass p = {c, now};
    for (enum stored kind = 0; kind < STORED_KINDS; kind++) {
        namespaces_full(&c->catalog, kind, raise_full, &p);
    }
    uploads_full(c, now, raise_full, &p);
}
