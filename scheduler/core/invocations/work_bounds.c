#include "scheduler/core/invocations/work_bounds.h"

#include "common/share.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"
#include "scheduler/core/invocations/evictions.h"
#include "scheduler/core/invocations/output_queue.h"
#include "scheduler/core/invocations/tenants.h"
#include "scheduler/core/model/blockages.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/model/work_in_flight.h"
#include "scheduler/state/jobs/jobs_uploads.h"

#include <inttypes.h>
#include <stdio.h>

enum { REFUSAL_SHOWN_US = 15000000 }; /* so that the alert does not flap while clients retry */
enum { RESERVE_FRACTION = 4, RESERVE_BYTES_MIN = 2 * PART_BYTES };

void work_bounds_note(struct namespace_state *n, struct core_time now, const char *why)
{
    if (n != nullptr) {
        n->refusal.at_us = now.mono_us;
        (void)snprintf(n->refusal.text, sizeof n->refusal.text, "%.*s", REASON_BYTES_MAX - 1, why);
    }
}

/* Remembers a refusal for the alert, and returns s. */
static struct status noted(struct namespace_state *n, struct core_time now, struct status s,
                           const struct errmsg *msg)
{
    if (!status_is_ok(s)) {
        work_bounds_note(n, now, msg->text);
    }
    return s;
}

/* ---- Calls and waiters ---- */

/* A function counts as a holder together with its namespace. A lone function reaches the limit,
 * and both the namespace's other functions and other namespaces still have capacity then. */
static bool calls_fit(uint64_t function, uint64_t space, uint64_t total, uint64_t more,
                      uint64_t limit)
{
    return share_fits((struct share_use){(function + space + 1) / 2 + more, total + more}, limit);
}

bool work_bounds_have_room(const struct core *c, const struct function_state *f)
{
    const struct call_load *own = &f->calls, *space = &f->space->calls;
    return calls_fit(own->count, space->count, c->calls.count, 1, c->config.calls_max) &&
           calls_fit(own->streams, space->streams, c->calls.streams, 1, STREAMS_MAX);
}

struct status work_bounds_call(struct core *c, struct core_time now, const struct function_state *f,
                               size_t bytes, struct errmsg *msg)
{
    const struct call_load *own = &f->calls, *space = &f->space->calls;
    bool count_fits = calls_fit(own->count, space->count, c->calls.count, 1, c->config.calls_max);
    if (count_fits &&
        calls_fit(own->bytes, space->bytes, c->calls.bytes, bytes, c->payload_bytes_max)) {
        return status_ok();
    }
    bool function = count_fits ? 2 * own->bytes > space->bytes : 2 * own->count > space->count;
    const struct call_load *held = function ? own : space;
    return noted(f->space, now,
                 status_fail(msg, STATUS_LIMIT,
                             "%s %s has reached its limit of open calls (%" PRIu64 ", with %" PRIu64
                             " MiB); try again",
                             function ? "function" : "namespace",
                             function ? f->name : f->space->name.text, held->count,
                             nearest_mib(held->bytes)),
                 msg);
}

struct status work_bounds_stream(struct core *c, struct core_time now,
                                 const struct function_state *f, const struct call *call,
                                 enum stream_mode *mode, struct errmsg *msg)
{
    const uint32_t asked = call->stream;
    if (asked == STREAM_OFF && !call->body_follows) {
        *mode = STREAM_OFF;
        return status_ok();
    }
    const uint64_t own = f->space->calls.streams;
    const bool fits = calls_fit(f->calls.streams, own, c->calls.streams, 1, STREAMS_MAX);
    if (!fits && (asked != STREAM_EXPLICIT || call->body_follows)) {
        return noted(f->space, now,
                     status_fail(msg, STATUS_LIMIT,
                                 "namespace %s has reached its limit of open streams and HTTP "
                                 "requests (%" PRIu64 "); try again",
                                 f->space->name.text, own),
                     msg);
    }
    *mode = !fits || asked == STREAM_OFF ? STREAM_OFF
            : asked == STREAM_EXPLICIT   ? STREAM_EXPLICIT
                                         : STREAM_ALL;
    return status_ok();
}

struct status work_bounds_waiter(struct core *c, struct core_time now, const struct job *j,
                                 struct errmsg *msg)
{
    const struct job_namespace *n = j->function->space;
    if (share_fits((struct share_use){n->waiters + 1, c->waiters_count + 1},
                   CORE_OUTCOME_WAITS_MAX)) {
        return status_ok();
    }
    return noted(namespace_state_find(c, j->function->name), now,
                 status_fail(msg, STATUS_LIMIT,
                             "namespace %s has reached its limit of requests that wait for "
                             "outcomes (%u); try again",
                             n->name.text, n->waiters),
                 msg);
}

/* ---- Spawns and redrives ---- */

/* What a spawn or a redrive adds to its namespace. */
struct growth {
    const struct job_namespace *stored;
    const struct namespace_state *space;
    struct core_storing storing;
    uint64_t bytes, file_bytes; /* of the input */
};

static struct status queued_check(const struct core *c, const struct growth *g, struct errmsg *msg)
{
    uint64_t max = tenants_namespace_queued_max(c, g->stored);
    uint64_t queued = g->stored->queued + g->space->pending.queuing + g->storing.own_spawns;
    if (max == 0 || queued < max) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "%" PRIu64 " invocations are queued in %s, as many as namespace.%s.queued "
                       "allows; try again",
                       queued, g->stored->name.text, g->stored->name.text);
}

static struct status stored_check(const struct core *c, const struct growth *g, struct errmsg *msg)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct work_load *own = &g->space->pending;
    const struct share_use count = {g->stored->jobs + own->queuing + 1,
                                    HASH_COUNT(t->jobs) + c->pending.queuing + 1};
    const struct share_use bytes = {g->stored->bytes + own->bytes + g->bytes,
                                    t->bytes + c->pending.bytes + g->bytes};
    if (share_fits_within(count, JOBS_MAX) && share_fits_within(bytes, CORE_WORK_BYTES_MAX) &&
        share_fits_within(memory_use(count, bytes), c->work_bytes_max)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "namespace %s has reached its limit of stored invocations (%" PRIu64
                       ", with %" PRIu64 " MiB); " FREE_RESULTS,
                       g->stored->name.text, g->stored->jobs, nearest_mib(g->stored->bytes));
}

static struct share_use files_use(const struct core *c, const struct growth *g)
{
    return (struct share_use){
        g->stored->file_bytes + g->space->pending.file_bytes + g->storing.own_bytes + g->file_bytes,
        c->catalog.jobs.file_bytes + c->pending.file_bytes + g->storing.bytes + g->file_bytes};
}

static struct status files_check(const struct core *c, const struct growth *g, struct errmsg *msg)
{
    const struct share_use use = files_use(c, g);
    if (g->file_bytes == 0 || c->config.payload_files_bytes_max == 0 ||
        share_fits_within(use, c->config.payload_files_bytes_max)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "namespace %s has reached its share of limits.payloads (%" PRIu64
                       " of %" PRIu64 " MiB)",
                       g->stored->name.text, nearest_mib(use.own - g->file_bytes),
                       nearest_mib(c->config.payload_files_bytes_max));
}

/* Keeps space for one largest output within the namespace's bound, or a quarter of a small bound. A
 * reserve that no large output fits into would be useless. */
static struct status reserve_check(const struct core *c, const struct growth *g, struct errmsg *msg)
{
    const struct share_use use = files_use(c, g);
    const uint64_t max = c->config.payload_files_bytes_max;
    const uint64_t bound = namespaces_are_shared(c) ? share_bound_within(use, max) : max;
    const uint64_t largest = PART_LIST_ENTRIES_MAX * jobs_file_bytes(PART_BYTES);
    const uint64_t reserve =
        bound / RESERVE_FRACTION < largest ? bound / RESERVE_FRACTION : largest;
    if (reserve < RESERVE_BYTES_MIN || use.own + reserve <= bound) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "namespace %s has reached its share of limits.payloads (%" PRIu64
                       " of %" PRIu64 " MiB, and %" PRIu64
                       " MiB are reserved for one large output)",
                       g->stored->name.text, nearest_mib(use.own - g->file_bytes), nearest_mib(max),
                       nearest_mib(reserve));
}

/* uploaded: the bytes of this input's stored parts. A namespace's only live input may use the
 * reserve, so that every input that fits the bound can be spawned. */
static struct status input_check(const struct core *c, const struct growth *g, uint64_t uploaded,
                                 struct errmsg *msg)
{
    if (namespaces_are_shared(c)) {
        TRY(files_check(c, g, msg));
    }
    const bool only = g->stored->input_file_bytes <= uploaded ||
                      (g->stored->queued == 0 && g->stored->uploads <= (uploaded > 0 ? 1 : 0));
    return g->file_bytes == 0 || only ? status_ok() : reserve_check(c, g, msg);
}

static struct status space_check(const struct core *c, const struct growth *g, struct errmsg *msg)
{
    if (namespaces_are_shared(c)) {
        TRY(stored_check(c, g, msg));
    }
    return input_check(c, g, 0, msg);
}

static struct status tenants_check(const struct core *c, const struct job_namespace *n,
                                   const char *tenant, struct errmsg *msg)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct share_use use = {n->tenants_count + 1, HASH_COUNT(t->tenants) + 1};
    if (!namespaces_are_shared(c) || share_fits(use, WORK_TENANTS_MAX) ||
        jobs_namespace_has_tenant(n, jobs_tenant_find(t, tenant))) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "namespace %s has reached its limit of tenants with stored invocations "
                       "(%u); spawn with fewer tokens, or let outcomes expire sooner (--ttl)",
                       n->name.text, n->tenants_count);
}

struct status work_bounds_spawn(struct core *c, struct core_time now, const struct command_spawn *s,
                                const struct core_storing *storing, struct errmsg *msg)
{
    const struct function_state *f = function_state_find(c, s->function);
    if (id_is_zero(s->renews) && jobs_spawned_before(&c->catalog.jobs, s) != nullptr) {
        return status_ok();
    }
    char tenant[JOB_TENANT_NAME_BYTES];
    jobs_tenant_name(s->function, s->tenant, tenant);
    const struct growth g = {.stored = f->jobs->space,
                             .space = f->space,
                             .storing = *storing,
                             .bytes = work_bounds_spawn_bytes(s),
                             .file_bytes = s->payload_bytes > s->payload.size &&
                                                   !payload_is_large(s->payload_bytes)
                                               ? jobs_file_bytes(s->payload_bytes)
                                               : 0};
    TRY(tenant_has_room(c, tenant, msg));
    struct status fits = queued_check(c, &g, msg);
    if (status_is_ok(fits)) {
        TRY(memory_take_work(c, s, msg));
        fits = space_check(c, &g, msg);
        if (!status_is_ok(fits)) {
            evictions_ask(c, &f->space->name);
        }
    }
    if (!status_is_ok(fits)) {
        f->space->refusal =
            (struct namespace_refusal){.spawn = true, .bytes = g.bytes, .file_bytes = g.file_bytes};
        return noted(f->space, now, fits, msg);
    }
    f->space->refusal.spawn =
        f->space->refusal.spawn && g.file_bytes < f->space->refusal.file_bytes;
    return noted(f->space, now, tenants_check(c, g.stored, tenant, msg), msg);
}

static struct status redrive_check(struct core *c, struct core_time now, struct id128 invocation,
                                   struct errmsg *msg)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    const struct function_state *f = j == nullptr ? nullptr : j->function->state;
    if (f == nullptr || j->state != INVOCATION_DEAD) {
        return status_ok(); /* Applying the command gives the error. */
    }
    const struct growth g = {.stored = j->function->space, .space = f->space};
    TRY(tenant_has_room(c, j->tenant->name, msg));
    return noted(f->space, now, queued_check(c, &g, msg), msg);
}

struct status work_bounds_request(struct core *c, struct core_time now, const struct command *cmd,
                                  const char *user, struct errmsg *msg)
{
    const struct pending_shares *all = &c->work_pending;
    size_t more = cmd->type == COMMAND_SPAWN ? work_bounds_spawn_bytes(&cmd->command_spawn) : 0;
    if (cmd->type == COMMAND_REDRIVE) {
        TRY(redrive_check(c, now, cmd->command_redrive.invocation, msg));
    }
    if (!pending_shares_fit(all, user, more)) {
        return status_fail(msg, STATUS_LIMIT,
                           "%s has reached the per-user limit of uncommitted work; try again",
                           user);
    }
    const char *function = namespaces_are_shared(c) ? work_in_flight_function(c, cmd) : nullptr;
    const struct namespace_state *n =
        function == nullptr ? nullptr : namespace_state_find(c, function);
    if (n == nullptr) {
        return status_ok();
    }
    const struct share_use count = {n->pending.requests + 1, all->count + 1};
    const struct share_use bytes = {n->pending.bytes + more, all->bytes + more};
    /* This passes with the next commit, so it raises no alert. */
    return share_fits_within(count, all->count_max) &&
                   (more == 0 || share_fits_within(bytes, all->bytes_max))
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "namespace %s has reached its limit of uncommitted work; try again",
                             n->name.text);
}

void core_submit_work(struct core *c, struct core_time now, const struct command *cmd,
                      const char *user, core_done done, void *data)
{
    if (!submit_is_allowed(c, now, cmd, done, data)) {
        return;
    }
    struct errmsg msg;
    struct status fits = work_bounds_request(c, now, cmd, user, &msg);
    if (!status_is_ok(fits)) {
        done(data, fits, msg.text, 0);
        return;
    }
    submit_admitted_work(c, now, cmd, user, done, data);
}

/* ---- Outputs ---- */

void work_bounds_round(struct core *c, const struct function_state *f)
{
    if (f->jobs->waiting > 0 && !status_is_ok(work_bounds_outputs(c, f, nullptr))) {
        evictions_ask(c, &f->space->name);
    }
}

struct output_size {
    uint64_t bytes;
    uint64_t before; /* of the parts that are stored already */
};

static struct status output_check(struct core *c, struct core_time now, const struct job *j,
                                  struct output_size size, const struct core_storing *storing,
                                  struct errmsg *msg)
{
    const struct function_state *f = j->function->state;
    if (f == nullptr || !namespaces_are_shared(c)) {
        return status_ok();
    }
    struct growth g = {.stored = j->function->space,
                       .space = f->space,
                       .storing = *storing,
                       .file_bytes = jobs_file_bytes(size.bytes)};
    uint64_t inputs = g.stored->input_file_bytes;
    if (files_use(c, &g).own - inputs <= inputs / OUTPUTS_PER_INPUTS_PART) {
        return status_ok();
    }
    uint64_t freed = jobs_input_file_bytes(&c->catalog.jobs, j);
    freed -= size.before < freed ? size.before : freed;
    g.file_bytes -= freed < g.file_bytes ? freed : g.file_bytes;
    return noted(f->space, now, files_check(c, &g, msg), msg);
}

struct status core_output_check(struct core *c, struct core_time now, struct id128 invocation,
                                uint64_t bytes, const struct core_storing *storing,
                                struct errmsg *msg)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    if (j == nullptr || j->state != INVOCATION_QUEUED) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation has already finished");
    }
    return output_check(c, now, j, (struct output_size){.bytes = bytes}, storing, msg);
}

/* ---- Parts ---- */

static uint64_t parts_file_bytes(struct bytes parts)
{
    uint64_t bytes = 0;
    for (uint32_t k = 1; k <= part_list_count(parts); k++) {
        const uint32_t part = part_list_get(parts, k).bytes;
        bytes += part > 0 ? jobs_file_bytes(part) : 0;
    }
    return bytes;
}

/* INVALID if the upload would not fit even into empty stores, so that its sender does not wait. */
static struct status upload_size_check(const struct core *c, const struct job_namespace *n,
                                       struct bytes parts, uint32_t more, struct errmsg *msg)
{
    const uint64_t max = c->config.payload_files_bytes_max;
    uint64_t bytes = parts_file_bytes(parts);
    /* Equal parts are stored once. */
    bytes = (bytes < n->file_bytes ? bytes : n->file_bytes) + jobs_file_bytes(more);
    const uint64_t bound =
        namespaces_are_shared(c) ? share_bound_within((struct share_use){}, max) : max;
    return max == 0 || bytes <= bound
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "the payload is larger than the %" PRIu64
                             " MiB that namespace %s can store; raise limits.payloads",
                             nearest_mib(bound), n->name.text);
}

struct status work_bounds_part(struct core *c, struct core_time now, const struct command_part *p,
                               const struct core_storing *storing, struct errmsg *msg)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct function_state *f = function_state_find(c, p->key->function);
    const struct job_namespace *n = f->jobs->space;
    const struct bytes parts = job_upload_parts(jobs_upload_find(t, p->key));
    const struct job *j = jobs_find(t, p->key->invocation);
    const struct share_use uploads = {n->uploads + 1, jobs_uploads_count(t) + 1};
    if (part_list_get(parts, p->number).bytes > 0) {
        return status_ok();
    }
    /* Running attempts bound the uploads of outputs. */
    if (parts.size == 0 && j == nullptr && !share_fits(uploads, UPLOADS_MAX)) {
        return noted(f->space, now,
                     status_fail(msg, STATUS_LIMIT,
                                 "namespace %s has reached its limit of unfinished uploads (%u)",
                                 n->name.text, n->uploads),
                     msg);
    }
    const struct growth g = {.stored = n,
                             .space = f->space,
                             .storing = *storing,
                             .file_bytes = jobs_file_bytes(p->bytes)};
    struct output_upload *u = output_queue_join(c, j, p->key->attempt, p->key->attempt_term);
    struct status fits = j == nullptr ? input_check(c, &g, parts_file_bytes(parts), msg)
                                      : output_queue_check(c, now, u, parts.size > 0, msg);
    if (j != nullptr && status_is_ok(fits) && !output_queue_is_first(u)) {
        fits = reserve_check(c, &g, msg);
    }
    if (j != nullptr && status_is_ok(fits)) {
        const struct output_size size = {p->bytes, (uint64_t)part_list_count(parts) * PART_BYTES};
        fits = output_check(c, now, j, size, storing, msg);
    }
    if (!status_is_ok(fits) || !namespaces_are_shared(c)) {
        TRY(upload_size_check(c, n, parts, p->bytes, msg));
    }
    if (fits.code == STATUS_LIMIT) {
        work_bounds_note(f->space, now, msg->text);
        output_queue_refused(u, now, msg->text);
        evictions_ask(c, &f->space->name);
    }
    return fits;
}

/* ---- For operators ---- */

struct status work_bounds_reached(const struct core *c, struct core_time now,
                                  const struct function_state *f, struct errmsg *msg)
{
    const struct namespace_refusal *r = &f->space->refusal;
    const struct growth g = {.stored = f->jobs->space,
                             .space = f->space,
                             .bytes = r->bytes,
                             .file_bytes = r->file_bytes};
    if (g.stored->queued > 0) {
        TRY(work_bounds_outputs(c, f, msg));
    }
    if (r->spawn) {
        TRY(queued_check(c, &g, msg));
        TRY(space_check(c, &g, msg));
    }
    return r->at_us != 0 && now.mono_us - r->at_us < REFUSAL_SHOWN_US
               ? status_fail(msg, STATUS_LIMIT, "%s", r->text)
               : status_ok();
}

void work_bounds_alert(struct core *c, struct core_time now, const struct function_state *f)
{
    struct errmsg msg;
    if (f != f->space->functions || status_is_ok(work_bounds_reached(c, now, f, &msg))) {
        return;
    }
    const struct alert_found full = {.kind = ALERT_NAMESPACE_FULL,
                                     .object = f->space->name.text,
                                     .command = "skep function list"};
    alert_raise(c, now, &full, "%s", msg.text);
}
