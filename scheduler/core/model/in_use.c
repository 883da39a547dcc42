#include "scheduler/core/model/in_use.h"

#include "proto/builders.h"
#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/revision_history.h"

#include <string.h>

const char *in_use_name(enum in_use how)
{
    static const char *const names[] = {"", "unknown", "running", "serving", "canary", "current"};
    return names[how];
}

/* ---- Revisions ---- */

/* r NULL: of a revision that is not stored. */
static bool runs_work(const struct core *c, const char *function, const struct catalog_revision *r)
{
    const struct catalog_function *stored = catalog_function_find(&c->catalog, function);
    for (const struct function_state *f = function_state_find(c, function); f != nullptr;
         f = function_holds_next(f)) {
        for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
            if (i->inflight + i->foreign > 0 &&
                r == (stored == nullptr ? nullptr : catalog_revision_find(stored, &i->side->id))) {
                return true;
            }
        }
    }
    return false;
}

/* How long the leader waits for a silent node's attempts to resume, as in attempt_leases.c. */
static uint64_t resume_us(const struct core *c)
{
    return c->config.attempt_lease_ms * UINT64_C(1000) * 3 / 2;
}

void in_use_note_lost(const struct core *c, struct core_time now, const struct instance *i)
{
    struct function_state *f = i->function->base != nullptr ? i->function->base : i->function;
    if (i->inflight + i->foreign > 0) {
        f->lost_work_until_us = now.mono_us + resume_us(c);
    }
}

static bool awaits_reports(const struct core *c, struct core_time now, const char *function)
{
    const struct function_state *f = function_state_find(c, function);
    return c->nodes_reported < HASH_COUNT(c->catalog.nodes) &&
           (now.mono_us < c->usage_since_us + resume_us(c) ||
            (f != nullptr && now.mono_us < f->lost_work_until_us));
}

enum in_use in_use_revision(const struct core *c, struct core_time now,
                            const struct catalog_function *f, const struct catalog_revision *r)
{
    return r == catalog_current(f)            ? IN_USE_CURRENT
           : r == catalog_canary(f)           ? IN_USE_CANARY
           : revision_history_may_serve(f, r) ? IN_USE_SERVING
           : runs_work(c, f->name, r)         ? IN_USE_RUNNING
           : awaits_reports(c, now, f->name)  ? IN_USE_UNKNOWN
                                              : IN_USE_NO;
}

bool in_use_unstored(const struct core *c, const struct function_state *f)
{
    return runs_work(c, f->name, nullptr);
}

struct bytes in_use_list(const struct core *c, struct core_time now, const char *function,
                         struct digest out[CATALOG_REVISIONS_MAX])
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    size_t count = 0;
    for (const struct catalog_revision *r = f == nullptr ? nullptr : f->revisions; r != nullptr;
         r = r->next) {
        if (in_use_revision(c, now, f, r) > IN_USE_UNKNOWN) {
            CHECK(count < CATALOG_REVISIONS_MAX);
            out[count++] = r->id;
        }
    }
    return bytes_of(out, count * sizeof out[0]);
}

/* ---- What revisions name ---- */

typedef bool spec_test(const struct catalog *c, const struct function_spec *spec,
                       const void *object);

static struct in_use_by user_find(const struct core *c, struct core_time now, spec_test *names,
                                  const void *object)
{
    struct in_use_by found = {.how = IN_USE_NO};
    for (const struct catalog_function *f = c->catalog.functions;
         f != nullptr && found.how != IN_USE_CURRENT; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            const enum in_use how =
                names(&c->catalog, &r->spec, object) ? in_use_revision(c, now, f, r) : IN_USE_NO;
            found = how > found.how ? (struct in_use_by){how, r} : found;
        }
    }
    return found;
}

static bool names_secret(const struct catalog *, const struct function_spec *spec,
                         const void *secret)
{
    for (size_t k = 0; k < spec->secrets_count; k++) {
        if (secret_is_used_by(secret, spec->name, &spec->secrets[k])) {
            return true;
        }
    }
    return false;
}

static bool names_image(const struct catalog *c, const struct function_spec *spec,
                        const void *image)
{
    const bool idle = spec->builder == BUILDER_STEP &&
                      jobs_holds_queued(jobs_function_find(&c->jobs, spec->name)) == 0;
    return !idle && image_is_in_spec(&c->images, spec, image);
}

bool spec_mounts_cache(const struct function_spec *spec, const char *name)
{
    for (size_t k = 0; k < spec->volumes_count; k++) {
        struct name own;
        if (volume_is_cache(&spec->volumes[k]) &&
            status_is_ok(cache_qualify(spec->name, spec->volumes[k].cache, &own, nullptr)) &&
            strcmp(own.text, name) == 0) {
            return true;
        }
    }
    return false;
}

static bool names_cache(const struct catalog *, const struct function_spec *spec, const void *name)
{
    return spec_mounts_cache(spec, name);
}

struct in_use_by in_use_image(const struct core *c, struct core_time now,
                              const struct catalog_image *image)
{
    return user_find(c, now, names_image, image);
}

struct in_use_by in_use_cache(const struct core *c, struct core_time now, const char *name)
{
    return user_find(c, now, names_cache, name);
}

static void revision_secrets_mark(struct secret_table *t, const struct function_spec *spec)
{
    for (size_t k = 0; k < spec->secrets_count; k++) {
        struct secret *s = secrets_find_for(t, spec->name, spec->secrets[k].name);
        if (s != nullptr) {
            s->in_use = true;
        }
    }
}

void in_use_secrets_mark(struct core *c)
{
    for (struct secret *s = c->catalog.secrets.secrets; s != nullptr; s = s->hh.next) {
        s->in_use = false;
    }
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            revision_secrets_mark(&c->catalog.secrets, &r->spec);
        }
    }
}

/* ---- Deletions ---- */

static struct status unused_check(struct in_use_by by, const char *kind, const char *name,
                                  struct errmsg *msg)
{
    char id[DIGEST_STRING_BYTES];
    if (by.revision == nullptr) {
        return status_ok();
    }
    const char *function = by.revision->spec.name;
    if (by.how == IN_USE_UNKNOWN) {
        return status_fail(msg, STATUS_CONFLICT,
                           "function %s may still use %s %s on a node that has not reported to the "
                           "leader; try again in 30 seconds",
                           function, kind, name);
    }
    if (by.how >= IN_USE_CANARY) {
        return status_fail(msg, STATUS_CONFLICT,
                           "function %s uses %s %s; deploy it without the %s, or delete it",
                           function, kind, name, kind);
    }
    digest_format(&by.revision->id, id);
    return status_fail(
        msg, STATUS_CONFLICT, "function %s uses %s %s in revision %.12s, which still %s %s",
        function, kind, name, id,
        by.how == IN_USE_SERVING ? "serves; see skep why" : "runs work; see skep ps", function);
}

struct status in_use_secret_check(const struct core *c, struct core_time now, const char *name,
                                  struct errmsg *msg)
{
    const struct secret *s = secrets_find(&c->catalog.secrets, name);
    return s == nullptr ? status_ok()
                        : unused_check(user_find(c, now, names_secret, s), "secret", name, msg);
}

struct status in_use_image_check(const struct core *c, struct core_time now, const char *name,
                                 struct errmsg *msg)
{
    struct image_ref ref;
    if (!status_is_ok(image_ref_parse(name, &ref, nullptr))) {
        return status_ok(); /* The command reports the invalid name. */
    }
    image_uses_mark(&c->catalog, nullptr);
    for (const struct catalog_image *i = c->catalog.images.images; i != nullptr; i = i->hh.next) {
        TRY(i->needed_ms == IMAGE_NEEDED_NOW && image_matches(i, &ref)
                ? unused_check(in_use_image(c, now, i), "image", i->ref, msg)
                : status_ok());
    }
    return status_ok();
}
