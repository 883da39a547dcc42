#include "scheduler/state/cluster_architecture.h"

#include "proto/builders.h"

const struct architecture *cluster_architecture_named(const char *name)
{
    if (name == nullptr || name[0] == '\0') {
        return &ARCHITECTURE_X86_64;
    }
    return architecture_find(name);
}

const struct architecture *cluster_architecture_get(const struct catalog *c)
{
    const struct architecture *found =
        architecture_find(catalog_setting_find(c, ARCHITECTURE_SETTING, ""));
    return found != nullptr ? found : &ARCHITECTURE_X86_64;
}

bool cluster_architecture_is_decided(const struct catalog *c)
{
    return c->nodes != nullptr || c->functions != nullptr || c->images.images != nullptr ||
           c->pools != nullptr || catalog_setting_find(c, ARCHITECTURE_SETTING, nullptr) != nullptr;
}

/* A builder has no code of its own, so it runs on either architecture. */
static const struct catalog_function *function_with_code(const struct catalog *c)
{
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        if (catalog_current(f)->spec.builder == BUILDER_NONE) {
            return f;
        }
    }
    return nullptr;
}

struct status cluster_architecture_check_change(const struct catalog *c, const char *value,
                                                struct errmsg *msg)
{
    const struct architecture *present = cluster_architecture_get(c);
    const struct architecture *wanted = cluster_architecture_named(value);
    if (wanted == nullptr) {
        return status_fail(msg, STATUS_INVALID, ARCHITECTURE_SETTING ": write x86-64 or arm64");
    }
    if (wanted == present) {
        return status_ok();
    }
    const struct catalog_function *function = function_with_code(c);
    const char *kind, *name;
    if (c->nodes != nullptr) {
        kind = "node";
        name = c->nodes->name;
    } else if (function != nullptr) {
        kind = "function";
        name = function->name;
    } else if (c->images.images != nullptr) {
        kind = "image";
        name = c->images.images->spec.name;
    } else {
        return status_ok();
    }
    return status_fail(msg, STATUS_CONFLICT,
                       "the %s %.80s is for %s; remove all nodes, functions and images before you "
                       "change the cluster to %s",
                       kind, name, present->name, wanted->name);
}

struct status cluster_architecture_check_restore(const struct catalog *c,
                                                 const struct catalog *backup, struct errmsg *msg)
{
    const struct architecture *own = cluster_architecture_get(c);
    const struct architecture *saved = cluster_architecture_get(backup);
    const bool has_programs =
        function_with_code(backup) != nullptr || backup->images.images != nullptr;
    if (own == saved || !has_programs || !cluster_architecture_is_decided(c)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_CONFLICT,
                       "the backup's functions and images are for %s, but this cluster is %s; "
                       "restore the backup into a cluster with %s agents",
                       saved->name, own->name, saved->name);
}
