/* The catalog's functions and their revisions: deploy, rollback and deletion. */
#include "scheduler/state/catalog_internal.h"

#include "proto/builders.h"
#include "proto/refusal_texts.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/deploy_lease.h"
#include "scheduler/state/values/function_spec.h"

#include <inttypes.h>
#include <string.h>

static void revision_free(struct catalog *c, struct catalog_function *f, struct catalog_revision *r)
{
    DL_DELETE(f->revisions, r);
    const uint64_t bytes = function_spec_bytes(&r->spec);
    c->spec_bytes -= bytes;
    f->spec_bytes -= bytes;
    arena_close(&r->arena);
    mem_free(r);
}

void catalog_function_remove(struct catalog *c, struct catalog_function *f)
{
    while (f->revisions != nullptr) {
        revision_free(c, f, f->revisions);
    }
    HASH_DEL(c->functions, f);
    mem_free(f->changes);
    mem_free(f->release);
    mem_free(f);
}

bool catalog_revision_egress_put(struct catalog *c, struct catalog_function *f,
                                 struct catalog_revision *r, const struct function_spec *from)
{
    bool is_same = r->spec.egress_count == from->egress_count;
    for (size_t i = 0; is_same && i < from->egress_count; i++) {
        is_same = strcmp(r->spec.egress[i].text, from->egress[i].text) == 0;
    }
    if (is_same) {
        return false;
    }
    struct text *rules = mem_must(arena_zalloc(&r->arena, from->egress_count + 1, sizeof *rules));
    for (size_t i = 0; i < from->egress_count; i++) {
        const char *rule = from->egress[i].text;
        rules[i].text = mem_must(arena_text(&r->arena, rule, strlen(rule)));
    }
    const uint64_t before = function_spec_bytes(&r->spec);
    r->spec.egress = rules;
    r->spec.egress_count = from->egress_count;
    r->spec.egress_optional = from->egress_optional;
    const uint64_t after = function_spec_bytes(&r->spec);
    c->spec_bytes = c->spec_bytes - before + after;
    f->spec_bytes = f->spec_bytes - before + after;
    return true;
}

void catalog_revision_put(struct catalog *c, struct catalog_function *f, const struct digest *id,
                          const struct function_spec *spec, uint64_t index, uint64_t time_ms)
{
    struct catalog_revision *r = catalog_revision_find(f, id);
    if (r != nullptr) {
        DL_DELETE(f->revisions, r); /* Deployed again: it becomes the newest. */
        DL_APPEND(f->revisions, r);
        r->spec.idle_auto = spec->idle_auto; /* It is not part of the digest. */
        /* The deployer now names the rules that deployed_limits_upgrade has taken away. */
        if (catalog_cluster_version(c) >= VERSION_22 &&
            catalog_revision_egress_put(c, f, r, spec)) {
            revision_history_restart_function(c, f);
        }
        return;
    }
    r = mem_must(mem_zalloc(1, sizeof *r));
    r->id = *id;
    r->index = index;
    r->time_ms = time_ms;
    struct status copied = function_spec_copy(&r->arena, spec, &r->spec);
    (void)mem_must(status_is_ok(copied) ? r : nullptr);
    const uint64_t bytes = function_spec_bytes(&r->spec);
    c->spec_bytes += bytes;
    f->spec_bytes += bytes;
    int count;
    struct catalog_revision *each;
    DL_COUNT(f->revisions, each, count);
    if (count >= CATALOG_REVISIONS_MAX) {
        revision_free(c, f, revision_history_expendable(c, f));
    }
    DL_APPEND(f->revisions, r);
}

void catalog_revision_deploy(struct catalog *c, struct catalog_function *f,
                             const struct command_deploy *d, bool beside)
{
    struct catalog_revision *displaced = revision_history_displaced(c, f, d, beside);
    if (displaced != nullptr) {
        image_uses_end(c, &displaced->spec);
        revision_free(c, f, displaced);
    }
    catalog_revision_put(c, f, &d->revision, d->spec, c->index, c->time_ms);
}

/* Schedules that come back with a revision of before begin anew: what they did while they were
 * gone, or were meant to do, is not made up for. */
void catalog_revision_use(struct catalog *c, struct catalog_function *f, struct catalog_revision *r)
{
    bool back = r->index != c->index && digest_compare(&f->current, &r->id) != 0;
    const struct catalog_revision *before = catalog_revision_find(f, &f->current);
    if (r->spec.web || (before == nullptr ? f->index != 0 : before->spec.web)) {
        c->routes_index = c->index;
    }
    revision_history_use(c, f, r);
    f->current = r->id;
    f->index = c->index;
    jobs_schedules_keep(&c->jobs, f->name, &r->spec);
    for (size_t i = 0; back && i < r->spec.schedules_count; i++) {
        const char *schedule = r->spec.schedules[i].name;
        if (jobs_last_fired(&c->jobs, f->name, schedule) == 0) {
            jobs_fired(&c->jobs, f->name, schedule, c->time_ms);
        }
    }
}

/* Whether a new revision fits the cluster, before version 10. f NULL: a new function. */
static struct status revision_fits_cluster(const struct catalog *c,
                                           const struct catalog_function *f,
                                           const struct function_spec *spec, struct errmsg *msg)
{
    uint64_t bytes = c->spec_bytes + function_spec_bytes(spec);
    if (bytes > CATALOG_SPEC_BYTES_MAX && catalog_cluster_version(c) >= VERSION_5) {
        return status_fail(msg, STATUS_LIMIT,
                           "the metadata of all functions and their revisions would take %" PRIu64
                           " MiB, at most %d are allowed; delete functions that are not needed",
                           bytes >> 20, CATALOG_SPEC_BYTES_MAX >> 20);
    }
    if (f == nullptr && HASH_COUNT(c->functions) >= CATALOG_FUNCTIONS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the cluster has %d functions, which is the limit",
                           CATALOG_FUNCTIONS_MAX);
    }
    return status_ok();
}

/* The revision that the new one displaces from the history does not count. */
static struct status revision_fits(const struct catalog *c, const struct catalog_function *f,
                                   const struct command_deploy *d, const char *space,
                                   struct errmsg *msg)
{
    const struct function_spec *spec = d->spec;
    if (catalog_cluster_version(c) < VERSION_10) {
        return revision_fits_cluster(c, f, spec, msg);
    }
    const uint64_t bytes = function_spec_bytes(spec);
    const struct catalog_revision *displaced =
        f == nullptr ? nullptr : revision_history_displaced(c, f, d, releases_wanted(f, d));
    const uint64_t freed = displaced == nullptr ? 0 : function_spec_bytes(&displaced->spec);
    TRY(namespace_fits(c, STORED_FUNCTIONS, space, f == nullptr, msg));
    return namespace_fits(c, STORED_SPEC_BYTES, space, bytes > freed ? bytes - freed : 0, msg);
}

struct status catalog_spec_usable(const struct catalog *c, const struct function_spec *spec,
                                  struct errmsg *msg)
{
    TRY(images_are_there(&c->images, spec, msg));
    TRY(secrets_are_there(&c->secrets, spec, msg));
    TRY(access_gvisor_check(&c->access, spec, msg));
    return domains_check_routes(c, spec, msg);
}

/* A lease deletes all invocations of its functions, so it must not inherit any. */
static struct status lease_check(const struct catalog *c, const struct catalog_function *f,
                                 const struct command_deploy *d, struct errmsg *msg)
{
    const char *name = d->spec->name;
    TRY(deploy_lease_check("function", name, f != nullptr ? &f->lease : nullptr, d->lease, msg));
    if (f != nullptr && f->deleting) {
        return status_fail(msg, STATUS_CONFLICT, "function %s is being deleted; try again", name);
    }
    if (f == nullptr && deploy_lease_of(d->lease).text[0] != '\0' &&
        jobs_function_count(&c->jobs, name) > 0) {
        return status_fail(msg, STATUS_CONFLICT,
                           "results or dead letters of a deleted function %s are still stored, so "
                           "that name cannot get a lease; choose another name",
                           name);
    }
    return status_ok();
}

struct status catalog_deploy_check(const struct catalog *c, const struct command_deploy *d,
                                   struct errmsg *msg)
{
    const struct catalog_function *f = catalog_function_find(c, d->spec->name);
    uint64_t index_now = f == nullptr ? 0 : f->index;
    bool new_only = d->check_index == CHECK_INDEX_NEW && catalog_cluster_version(c) >= VERSION_5;
    if (new_only && f != nullptr) {
        return status_fail(msg, STATUS_CONFLICT, "function %s already exists, at index %" PRIu64,
                           d->spec->name, index_now);
    }
    if (!new_only && d->check_index != 0 && d->check_index != index_now) {
        return status_fail(msg, STATUS_CONFLICT,
                           "function %s" REFUSED_STALE_INDEX "%" PRIu64 ", not at %" PRIu64,
                           d->spec->name, index_now, d->check_index);
    }
    struct name space;
    qname_namespace(d->spec->name, &space);
    if (!access_has_namespace(&c->access, space.text)) {
        return status_fail(
            msg, STATUS_NOT_FOUND,
            "no namespace is named %s; a root user can create it: skep namespace create %s",
            space.text, space.text);
    }
    if (f != nullptr && builder_named(f->name) != BUILDER_NONE &&
        catalog_current(f)->spec.builder != d->spec->builder) {
        return status_fail(msg, STATUS_CONFLICT, "the name %s is taken", f->name);
    }
    TRY(lease_check(c, f, d, msg));
    TRY(catalog_spec_usable(c, d->spec, msg));
    TRY(releases_check(c, f, d, msg));
    if (f == nullptr || catalog_revision_find(f, &d->revision) == nullptr) {
        TRY(revision_fits(c, f, d, space.text, msg));
    }
    return status_ok();
}

static void deploy_at_once(struct catalog *c, struct catalog_function *f, const struct command *cmd)
{
    const struct command_deploy *d = &cmd->command_deploy;
    const bool changes = digest_compare(&f->current, &d->revision) != 0;
    releases_yield(c, f, cmd, &d->revision);
    catalog_revision_deploy(c, f, d, false);
    struct catalog_revision *r = catalog_revision_find(f, &d->revision);
    catalog_revision_use(c, f, r);
    if (changes) {
        r->application = d->application;
        r->deployed_ms = f->application != 0 ? c->time_ms : 0;
    }
}

struct status catalog_apply_deploy(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_deploy *d = &cmd->command_deploy;
    struct catalog_function *f = catalog_function_find(c, d->spec->name);
    TRY(catalog_deploy_check(c, d, msg));
    c->chunks_index = c->index;
    const bool is_release = releases_wanted(f, d);
    if (f == nullptr) {
        struct name name;
        TRY(qname_parse("function name", d->spec->name, strlen(d->spec->name), &name, msg));
        f = mem_must(mem_zalloc(1, sizeof *f));
        memcpy(f->name, name.text, sizeof f->name);
        f->created_ms = catalog_cluster_version(c) >= VERSION_10 ? c->time_ms : 0;
        HASH_ADD_STR(c->functions, name, f);
    }
    f->application = d->application != 0 ? d->application : f->application;
    f->lease = deploy_lease_of(d->lease);
    f->lease_detached = d->lease_detached;
    (is_release ? releases_begin : deploy_at_once)(c, f, cmd);
    releases_complete(c, d);
    return status_ok();
}

static struct status function_or_fail(const struct catalog *c, const char *name,
                                      struct catalog_function **out, struct errmsg *msg)
{
    *out = catalog_function_find(c, name);
    return *out != nullptr ? status_ok()
                           : status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", name);
}

/* check_index 0 demands nothing. */
static struct status index_check(const struct catalog_function *f, uint64_t check_index,
                                 struct errmsg *msg)
{
    return check_index == 0 || check_index == f->index
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "function %s" REFUSED_STALE_INDEX "%" PRIu64 ", not at %" PRIu64,
                             f->name, f->index, check_index);
}

struct status catalog_function_idle(const struct catalog *c, const struct catalog_function *f,
                                    struct errmsg *msg)
{
    const struct job_function *jobs = jobs_function_find(&c->jobs, f->name);
    if (jobs != nullptr && jobs->queued > 0) {
        const bool one = jobs->queued == 1;
        return status_fail(msg, STATUS_CONFLICT,
                           "%" PRIu64 " durable %s of %s %s not finished; wait for %s: "
                           "skep cancel --function %s",
                           jobs->queued, one ? "invocation" : "invocations", f->name,
                           one ? "has" : "have", one ? "it or cancel it" : "them or cancel them",
                           f->name);
    }
    if (jobs_holds_queued(jobs) > 0) {
        const bool one = jobs_holds_queued(jobs) == 1;
        return status_fail(
            msg, STATUS_CONFLICT,
            "%" PRIu64 " %s of %s %s open; wait for %s: skep cancel --function %s",
            jobs_holds_queued(jobs), one ? "sandbox or shell" : "sandboxes or shells", f->name,
            one ? "is" : "are", one ? "it or cancel it" : "them or cancel them", f->name);
    }
    return status_ok();
}

struct port_user catalog_port_user(const struct catalog *c, const struct catalog_function *f)
{
    const bool is_run = f->lease.text[0] != '\0' && catalog_cluster_version(c) >= VERSION_21;
    return (struct port_user){f->name, is_run ? catalog_current(f)->by : ""};
}

/* A temporary function is deleted together with its work. */
static struct status others_check(const struct catalog *c, const struct command_function_delete *d,
                                  struct errmsg *msg)
{
    for (size_t k = 0; k < d->others_count; k++) {
        struct catalog_function *f;
        TRY(function_or_fail(c, d->others[k].text, &f, msg));
        TRY(deploy_lease_match(&f->lease, d->lease, msg));
        TRY(f->lease.text[0] != '\0' ? status_ok() : catalog_function_idle(c, f, msg));
    }
    return status_ok();
}

/* It only checks the others: core_apply then deletes them one by one, at the same index. */
struct status catalog_apply_function_delete(struct catalog *c, const struct command *cmd,
                                            struct errmsg *msg)
{
    const struct command_function_delete *d = &cmd->command_function_delete;
    struct catalog_function *f;
    TRY(function_or_fail(c, d->name, &f, msg));
    TRY(index_check(f, d->check_index, msg));
    TRY(deploy_lease_match(&f->lease, d->lease, msg));
    TRY(others_check(c, d, msg));
    if (f->lease.text[0] != '\0' &&
        !jobs_function_discard(&c->jobs, c->time_ms, f->name, d->invocations)) {
        f->deleting = true; /* The leader goes on with the next batch. */
        return status_ok();
    }
    TRY(catalog_function_idle(c, f, msg));
    releases_yield(c, f, cmd, nullptr);
    jobs_schedules_keep(&c->jobs, f->name, nullptr);
    jobs_uploads_forget_function(&c->jobs, f->name);
    exercises_forget_function(c, f->name);
    port_table_release(&c->ports, catalog_port_user(c, f), c->time_ms);
    c->routes_index = catalog_current(f)->spec.web ? c->index : c->routes_index;
    image_uses_end(c, &catalog_current(f)->spec);
    catalog_function_remove(c, f);
    return status_ok();
}

struct status catalog_apply_function_port(struct catalog *c, const struct command *cmd,
                                          struct errmsg *msg)
{
    const struct command_function_port *p = &cmd->command_function_port;
    struct catalog_function *f;
    TRY(function_or_fail(c, p->function, &f, msg));
    TRY(port_table_put(&c->ports, f->name, p->port, c->time_ms, msg));
    c->routes_index = c->index;
    return status_ok();
}

static struct status rollback_check(const struct catalog *c, const struct rollback_target *t,
                                    uint64_t check_index, struct errmsg *msg)
{
    struct catalog_function *f;
    TRY(function_or_fail(c, t->name, &f, msg));
    TRY(index_check(f, check_index, msg));
    const struct catalog_revision *to = catalog_revision_find(f, &t->revision);
    if (to == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "function %s has no such revision; see skep function history %s",
                           f->name, f->name);
    }
    const bool aborts = catalog_canary(f) != nullptr && to == catalog_current(f);
    return aborts ? status_ok() : catalog_spec_usable(c, &to->spec, msg);
}

static void roll_back(struct catalog *c, const struct command *cmd, const struct rollback_target *t)
{
    struct catalog_function *f = catalog_function_find(c, t->name);
    releases_yield(c, f, cmd, &t->revision);
    catalog_revision_use(c, f, catalog_revision_find(f, &t->revision));
    f->moved_index = c->moved_index = c->index;
}

struct status catalog_apply_function_rollback(struct catalog *c, const struct command *cmd,
                                              struct errmsg *msg)
{
    const struct command_function_rollback *r = &cmd->command_function_rollback;
    const struct rollback_target first = {.name = r->name, .revision = r->revision};
    TRY(rollback_check(c, &first, r->check_index, msg));
    for (size_t k = 0; k < r->others_count; k++) {
        TRY(rollback_check(c, &r->others[k], 0, msg));
    }
    roll_back(c, cmd, &first);
    for (size_t k = 0; k < r->others_count; k++) {
        roll_back(c, cmd, &r->others[k]);
    }
    return status_ok();
}
