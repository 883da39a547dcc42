#include "scheduler/core/access/revision_rights.h"

#include "common/manifest/keys.h"
#include "common/manifest/web.h"
#include "proto/nested.h"
#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/values/function_spec.h"

#include <string.h>

/* Secrets always count: an earlier revision may print a secret that the current one only uses. */
uint32_t revision_rights(const struct function_spec *to, const struct function_spec *current)
{
    bool raises = spec_priority(to) > MANIFEST_PRIORITY_DEFAULT &&
                  (current == nullptr || spec_priority(to) > spec_priority(current));
    return (raises ? MAY(PLACEMENT_PRIORITY) : 0) |
           (to->secrets_count > 0 ? MAY(SECRET_WRITE) : 0) |
           (spec_is_public(to) ? MAY(FUNCTION_PUBLISH) : 0);
}

static bool uses_secret(const struct function_spec *spec, const char *name)
{
    for (size_t i = 0; i < spec->secrets_count; i++) {
        if (strcmp(spec->secrets[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

static bool uses_volume(const struct function_spec *spec, const struct volume_use *wanted)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        const struct volume_use *v = &spec->volumes[i];
        if (strcmp(v->cache, wanted->cache) == 0 && strcmp(v->directory, wanted->directory) == 0 &&
            strcmp(v->shared, wanted->shared) == 0 && (v->write || !wanted->write) &&
            (!volume_has_subdirectory(v) ||
             (volume_has_subdirectory(wanted) &&
              volume_is_per_owner(v) == volume_is_per_owner(wanted)))) {
            return true;
        }
    }
    return false;
}

static bool has_all(const struct text *have, size_t have_count, const struct text *wanted,
                    size_t wanted_count)
{
    size_t found = 0;
    for (size_t i = 0; i < wanted_count; i++) {
        size_t k = 0;
        while (k < have_count && strcmp(have[k].text, wanted[i].text) != 0) {
            k++;
        }
        found += k < have_count;
    }
    return found == wanted_count;
}

/* Paths count only on custom hosts, which a function shares with others. */
static bool gains_route(const struct function_spec *to, const struct function_spec *current)
{
    size_t wanted_count, have_count;
    const struct text *wanted = spec_web_paths(to, &wanted_count);
    const struct text *have = spec_web_paths(current, &have_count);
    return to->web_hosts_count > 0 && (!has_all(current->web_hosts, current->web_hosts_count,
                                                to->web_hosts, to->web_hosts_count) ||
                                       !has_all(have, have_count, wanted, wanted_count));
}

const char *revision_gain(const struct function_spec *to, const struct function_spec *current)
{
    for (size_t i = 0; i < to->secrets_count; i++) {
        if (!uses_secret(current, to->secrets[i].name)) {
            return "another secret";
        }
    }
    for (size_t i = 0; i < to->volumes_count; i++) {
        if (!uses_volume(current, &to->volumes[i])) {
            return "another volume";
        }
    }
    for (size_t i = 0; i < to->calls_count; i++) {
        struct name callee;
        if (status_is_ok(nested_callee(to->name, to->calls[i].text, &callee, nullptr)) &&
            !nested_names(current, callee.text)) {
            return "another function in calls";
        }
    }
    if (nested_has_application(to) && !nested_share_application(to, current)) {
        return "another application";
    }
    if ((revision_rights(to, current) & MAY(PLACEMENT_PRIORITY)) != 0) {
        return "a higher priority";
    }
    if (spec_is_public(to) && !spec_is_public(current)) {
        return "public access";
    }
    if (spec_admits_invokers(to) && !spec_admits_invokers(current)) {
        return "sandboxes for invokers";
    }
    if (gains_route(to, current)) {
        return "another host or path";
    }
    const bool weaker = (isolation_is_gvisor(current) && !isolation_is_gvisor(to)) ||
                        (to->tmp_exec && !current->tmp_exec) ||
                        (to->terminal && !current->terminal) ||
                        (to->interfaces && !current->interfaces);
    return weaker ? "weaker isolation" : nullptr;
}

bool revision_is_named(const struct digest *revision, const char *prefix)
{
    char text[DIGEST_STRING_BYTES];
    digest_format(revision, text);
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

struct status revision_choose(const struct core *c, const struct catalog_function *f,
                              const char *wanted, const struct catalog_revision **out,
                              struct errmsg *msg)
{
    const struct catalog_revision *found =
        wanted[0] != '\0'              ? nullptr
        : catalog_canary(f) != nullptr ? catalog_current(f) /* That ends the release. */
                                       : revision_previous(function_state_find(c, f->name), f);
    for (const struct catalog_revision *r = f->revisions; r != nullptr && wanted[0] != '\0';
         r = r->next) {
        if (revision_is_named(&r->id, wanted)) {
            if (found != nullptr) {
                return status_fail(msg, STATUS_INVALID,
                                   "revision %.20s is ambiguous; give more digits", wanted);
            }
            found = r;
        }
    }
    if (found == nullptr && wanted[0] == '\0' && f->revisions != catalog_current(f)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "each earlier revision of %s failed to start or was rolled back; name a "
                           "revision from skep function history %s",
                           f->name, f->name);
    }
    if (found == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "function %s has no %s; see skep function history %s", f->name,
                           wanted[0] == '\0' ? "earlier revision" : "such revision", f->name);
    }
    *out = found;
    return status_ok();
}

/* Unlike revision_previous, it does not prefer a revision that has served: the functions must go
 * back to the same deploy, also those that nobody has invoked, or whose starts failed then. */
static const struct catalog_revision *previous_of(const struct core *c,
                                                  const struct catalog_function *k)
{
    const struct function_state *f = function_state_find(c, k->name);
    const struct catalog_revision *found = nullptr, *current = catalog_current(k);
    for (const struct catalog_revision *r = k->revisions; r != current; r = r->next) {
        found = revision_is_rolled_back(f, r) ? found : r;
    }
    return found;
}

/* A revision that is deployed again moves to the end of the history, and so leaves no record of
 * which revision it preceded. One without an order has never been current. */
static bool has_lost_previous(const struct catalog_function *k)
{
    const struct catalog_revision *current = catalog_current(k), *r = current->next;
    while (r != nullptr && (r->index >= current->index || r->order == 0)) {
        r = r->next;
    }
    return r != nullptr;
}

void revision_choose_all(const struct core *c, const struct catalog_function *named,
                         struct rollback_choice *out)
{
    const struct catalog_function *last = previous_of(c, named) != nullptr ? named : nullptr;
    struct release_members open = {.count = 0};
    out->count = 0;
    out->unknown = nullptr;
    releases_members(&c->catalog, named, &open);
    for (const struct catalog_function *f = named->application == 0 ? nullptr
                                                                    : c->catalog.functions;
         f != nullptr && open.count == 0; f = f->hh.next) {
        if (f->application == named->application) {
            releases_members(&c->catalog, f, &open);
            last = previous_of(c, f) != nullptr &&
                           (last == nullptr ||
                            catalog_current(f)->deployed_ms > catalog_current(last)->deployed_ms)
                       ? f
                       : last;
        }
    }
    if (open.count > 0 || last == nullptr) {
        out->items[0] = (struct rollback_item){
            open.items[0], open.count > 0 ? catalog_current(open.items[0]) : nullptr};
        out->count = open.count > 0;
        return;
    }
    /* A manifest that is deployed again has its earlier ID, as have revisions that stayed. */
    const uint64_t deploy = catalog_current(last)->application;
    out->items[out->count++] = (struct rollback_item){last, previous_of(c, last)};
    for (const struct catalog_function *f = deploy == 0 ? nullptr : c->catalog.functions;
         f != nullptr && out->count < RELEASE_MEMBERS_MAX; f = f->hh.next) {
        if (f->application != named->application || catalog_current(f)->application != deploy ||
            (f != last && catalog_current(f)->deployed_ms <= out->items[0].to->deployed_ms)) {
            continue;
        }
        out->unknown = has_lost_previous(f) ? f : out->unknown;
        if (f != last && previous_of(c, f) != nullptr) {
            out->items[out->count++] = (struct rollback_item){f, previous_of(c, f)};
        }
    }
}

bool revision_wants_all(const struct admin *a)
{
    const char *all = arg_find(a, "application");
    return all[0] != '\0' && strcmp(all, "false") != 0;
}

/* The index of the last change also counts a deploy that changed nothing, which is certain only
 * for a function with a single revision. */
bool revision_changed_since(const struct catalog *c, const struct job *j)
{
    const struct catalog_function *f = catalog_function_find(c, j->function->name);
    if (f == nullptr) {
        return false;
    }
    const struct catalog_revision *r = catalog_current(f);
    bool single = f->revisions->next == nullptr;
    return r->time_ms > j->created_ms || (single ? r->index : f->index) > j->index;
}
