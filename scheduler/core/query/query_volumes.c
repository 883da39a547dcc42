/* skep cache list, and what `skep node show` and `skep why` say about volumes. */
#include "common/units.h"
#include "proto/volumes.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"

#include <string.h>

/* A cache is its namespace's: a right at a function of the same name shows none. */
static bool is_seen(const struct core *c, const struct cache_report *cache)
{
    const struct access_scope named = access_scope_of(cache->name);
    const struct access_scope space = access_scope_namespace(&named);
    return gate_may(c, MAY(FUNCTION_READ), &space);
}

/* Many nodes have the same cache, so a query searches for its user once. */
struct cache_user {
    const char *function;
    UT_hash_handle hh;
};

static const char *cache_user_get(const struct core *c, struct core_time now,
                                  struct cache_user **all, struct arena *a, const char *cache)
{
    struct cache_user *u;
    HASH_FIND_STR(*all, cache, u);
    if (u == nullptr) {
        const struct catalog_revision *r = in_use_cache(c, now, cache).revision;
        u = mem_must(arena_zalloc(a, 1, sizeof *u));
        u->function = r == nullptr ? "" : r->spec.name;
        HASH_ADD_KEYPTR(hh, *all, cache, strlen(cache), u);
    }
    return u->function;
}

struct status ask_caches(const struct core *c, const struct query *q, struct table *t,
                         struct errmsg *)
{
    struct cache_user *users = nullptr;
    struct arena a = {};
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        for (size_t k = 0; k < n->volumes.caches_count; k++) {
            const struct cache_report *cache = &n->volumes.caches[k];
            if ((q->name[0] != '\0' && strcmp(q->name, cache->name) != 0) || !is_seen(c, cache)) {
                continue;
            }
            row_begin(t);
            put(t, "name", VALUE_TEXT, cache->name);
            put(t, "node", VALUE_TEXT, n->name);
            put_number(t, "bytes", cache->bytes);
            put_number(t, "used_bytes", cache->used_bytes);
            put_number(t, "instances", cache->instances);
            put_number(t, "used_ms", cache->used_ms);
            put(t, "used_by", VALUE_TEXT, cache_user_get(c, t->now, &users, &a, cache->name));
        }
    }
    HASH_CLEAR(hh, users);
    arena_close(&a);
    return status_ok();
}

static void uses_put(struct table *t, const struct function_spec *spec, const char *revision)
{
    struct name space;
    qname_namespace(spec->name, &space);
    for (const struct volume_use *v = spec->volumes; v < spec->volumes + spec->volumes_count; v++) {
        if (volume_is_shared(v)) {
            row_begin(t);
            put(t, "volume", VALUE_TEXT, v->shared);
            put(t, "namespace", VALUE_TEXT, space.text);
            put(t, "function", VALUE_TEXT, spec->name);
            put(t, "revision", VALUE_TEXT, revision);
            put_bool(t, "writable", v->write);
            put(t, "provided_by_filesystem", VALUE_TEXT, "quotas, encryption, backups, deletion");
        }
    }
}

/* The leader knows which functions mount a volume. Only the filesystem knows which volumes
 * exist. */
struct status ask_shared_volumes(const struct core *c, const struct query *, struct table *t,
                                 struct errmsg *)
{
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = gate_sees(c, f->name) ? f->revisions : nullptr;
             r != nullptr; r = r->next) {
            const enum in_use how =
                r->spec.volumes_count == 0 ? IN_USE_NO : in_use_revision(c, t->now, f, r);
            if (how != IN_USE_NO) {
                uses_put(t, &r->spec, in_use_name(how));
            }
        }
    }
    /* A revision that is no longer stored may mount any volume. */
    for (const struct function_state *f = c->functions; f != nullptr; f = f->hh.next) {
        if ((f->current != nullptr || f->writes_shared) && gate_sees(c, f->name) &&
            in_use_unstored(c, f)) {
            struct volume_use any = {.shared = SHARED_ALL, .write = true};
            uses_put(t,
                     &(struct function_spec){.name = f->name, .volumes = &any, .volumes_count = 1},
                     in_use_name(IN_USE_RUNNING));
        }
    }
    return status_ok();
}

void put_node_volumes(struct table *t, const struct node *n)
{
    const struct volume_inventory *v = &n->volumes;
    const struct directory_report *shared = directory_find(v, SHARED_DIRECTORY);
    struct line l = {.text = ""};
    if (v->why == nullptr) {
        return; /* Its agent has no volumes. */
    }
    for (size_t k = 0; k < v->directories_count; k++) {
        const struct directory_report *d = &v->directories[k];
        if (d == shared) {
            continue;
        }
        line_say(&l, "%s%s (%s%s%s%s)", k == 0 ? "" : ", ", d->name,
                 d->write ? "writable" : "read-only", d->encrypted ? ", encrypted" : "",
                 d->problem[0] == '\0' ? "" : "; ", d->problem);
    }
    put_number(t, "disk_bytes", v->disk_bytes);
    put_number(t, "disk_reserved_bytes", fleet_node_disk(n->placed));
    put(t, "disk_why", VALUE_TEXT, v->why);
    put(t, "directories", VALUE_TEXT, l.text);
    if (shared != nullptr) {
        put(t, "shared_volumes", VALUE_TEXT,
            shared->problem[0] == '\0' ? "available" : shared->problem);
    }
    if (shared != nullptr && shared->bound_bytes != 0) {
        put_number(t, "shared_volumes_bytes", shared->bound_bytes);
        put_number(t, "shared_volumes_used_bytes", shared->used_bytes);
    }
}

/* A directory of other namespaces reads the same as one that does not exist. */
void why_directories(const struct core *c, struct line *l, const struct node *n,
                     const struct function_spec *spec, bool down)
{
    struct name space;
    const char *separator = "";
    qname_namespace(spec->name, &space);
    for (size_t k = 0; k < spec->volumes_count; k++) {
        const struct volume_use *v = &spec->volumes[k];
        const struct directory_report *d = directory_find(&n->volumes, volume_directory(v));
        const bool offered = d != nullptr && directory_admits(d, space.text, v->write);
        if (offered && !down && encryption_refuses_directory(c, n, spec, v)) {
            line_say(l, "%sencrypt its directory %s and declare encrypted: yes in its agent.yaml",
                     separator, d->name);
            separator = ", ";
        }
        if (volume_is_cache(v) || offered != down || (down && d->problem[0] == '\0')) {
            continue;
        }
        if (volume_is_shared(v) && down) {
            line_say(l, "%srepair its shared volumes (%s); see skep volume check", separator,
                     d->problem);
        } else if (volume_is_shared(v)) {
            line_say(l, "%s%s", separator,
                     catalog_setting_find(&c->catalog, SHARED_SETTING, nullptr) != nullptr
                         ? "wait until its agent has reported its shared volumes"
                         : "mount a shared filesystem, and run skep setting set " SHARED_SETTING
                           " PATH");
        } else if (down) {
            line_say(l, "%srepair its directory %s (%s)", separator, d->name, d->problem);
        } else {
            line_say(l, "%soffer the directory %s%s to the namespace %s in its agent.yaml",
                     separator, v->directory, v->write ? " with write: yes" : "", space.text);
        }
        separator = ", ";
    }
}

void why_disk(struct line *l, const struct node *n, bool share)
{
    const struct volume_inventory *v = &n->volumes;
    char all[UNIT_STRING_BYTES], held[UNIT_STRING_BYTES];
    if (v->disk_bytes == 0) {
        line_say(l, "enable caches and scratch disks there (%s)",
                 v->why == nullptr ? "its agent has not reported its disk" : v->why);
        return;
    }
    unit_format(UNIT_BYTES, v->disk_bytes, all);
    unit_format(UNIT_BYTES, fleet_node_disk(n->placed), held);
    line_say(l,
             "lower resources.disk or the sizes of caches, or raise its capacity.disk of %s, of "
             "which instances hold %s%s",
             all, held,
             share ? " (a namespace gets three quarters of what other namespaces leave)" : "");
}
