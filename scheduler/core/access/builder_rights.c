#include "scheduler/core/access/builder_rights.h"

#include "proto/builders.h"
#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/log_owners.h"
#include "scheduler/core/model/nodes.h"

#include <stdcountof.h>
#include <string.h>

enum { OWNER_US = 90 * 1000000 }; /* A client that follows the output calls every 20 s. */

unsigned builder_of_function(const struct core *c, const char *function)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    return f != nullptr ? catalog_current(f)->spec.builder : BUILDER_NONE;
}

struct status builder_work_check(const struct function_spec *spec, struct errmsg *msg)
{
    if (spec->builder == BUILDER_NONE) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s is a builder, which only runs deploys and build steps; it cannot be "
                       "called or spawned",
                       spec->name);
}

void builder_owner_note(const struct core *c, struct core_time now, struct instance *i,
                        const struct peer *caller)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, i->function->name);
    const struct catalog_revision *r =
        f != nullptr ? catalog_revision_find(f, &i->side->id) : nullptr;
    if (i->function->hold != HOLD_EXEC || r == nullptr || !builder_deploys(r->spec.builder)) {
        return;
    }
    i->owner = i->owner != nullptr ? i->owner : mem_must(mem_alloc(sizeof *i->owner));
    *i->owner =
        (struct builder_owner){.who = caller->who, .token = caller->token, .seen_us = now.mono_us};
    memcpy(i->owner->host, caller->host, sizeof caller->host);
}

const struct builder_owner *builder_owner_find(const struct core *c, struct core_time now,
                                               uint64_t agent, struct id128 instance)
{
    const struct instance *i = c->leader ? instance_find(c, instance) : nullptr;
    return i != nullptr && i->owner != nullptr && i->node->peer == agent &&
                   instance_takes_held_calls(i) && now.mono_us < i->owner->seen_us + OWNER_US
               ? i->owner
               : nullptr;
}

static bool is_in(const char *function, const struct name *space)
{
    struct name own;
    qname_namespace(function, &own);
    return function[0] != '\0' && strcmp(own.text, space->text) == 0;
}

static bool is_installer(const char *function, const struct name *space)
{
    return builder_installs(builder_named(function)) && is_in(function, space);
}

static bool may_hold(const char *function, const struct name *space)
{
    return is_installer(function, space) ||
           (builder_named(function) == BUILDER_STEP && is_in(function, space));
}

static bool is_build_hold(const struct core *c, struct id128 invocation, const struct name *space)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    return j != nullptr && may_hold(j->function->name, space);
}

static bool query_is_needed(const char *what)
{
    static const char *const needed[] = {
        "cluster", "function",    "function_fit", "function_settings", "functions", "history",
        "image",   "image_space", "namespace",    "pythons",           "releases",  "secrets",
        "whoami",  "why"};
    size_t i = 0;
    while (i < countof(needed) && strcmp(needed[i], what) != 0) {
        i++;
    }
    return i < countof(needed);
}

static bool action_is_needed(const struct core *c, const struct admin *a, const struct name *space)
{
    struct id128 id;
    if (strcmp(a->action, "invocation.cancel") == 0) {
        return status_is_ok(id_parse(a->name, INVOCATION_PREFIX, &id, nullptr)) &&
               is_build_hold(c, id, space);
    }
    if (strcmp(a->action, "function.delete") == 0) { /* It has left its application. */
        const struct catalog_function *f = catalog_function_find(&c->catalog, a->name);
        return is_in(a->name, space) &&
               (f == nullptr || nested_has_application(&catalog_current(f)->spec));
    }
    if (strcmp(a->action, "image.drop") == 0) {
        return is_in(a->name, space);
    }
    return strcmp(a->action, BUILDER_ACTION) == 0 && is_installer(a->name, space);
}

static bool is_needed(const struct core *c, const struct message *m, const struct name *space)
{
    switch (m->type) {
    case MESSAGE_QUERY:
        return query_is_needed(m->query.what);
    case MESSAGE_CHUNK_QUERY:
    case MESSAGE_CHUNK_PUT:
        return true;
    case MESSAGE_IMAGE_PUT:
        return strcmp(m->image_put.spec->space, space->text) == 0 &&
               layer_name_is(m->image_put.spec->name);
    case MESSAGE_DEPLOY:
        return is_in(m->deploy.spec->name, space);
    case MESSAGE_LOGS: {
        const struct log_subject subject = log_subject_of(c, &m->logs);
        return !m->logs.follow && is_in(subject.function.text, space);
    }
    case MESSAGE_ADMIN:
        return action_is_needed(c, &m->admin, space);
    case MESSAGE_SPAWN:
        return m->spawn.hold == HOLD_EXEC && may_hold(m->spawn.function, space);
    case MESSAGE_OUTCOME_QUERY:
        return is_build_hold(c, m->outcome_query.invocation, space);
    case MESSAGE_CALL:
        return !id_is_zero(m->call.hold) && may_hold(m->call.function, space);
    case MESSAGE_HOLD_SAVE:
        return builder_named(m->hold_save.function) == BUILDER_STEP &&
               is_in(m->hold_save.function, space);
    default:
        return false;
    }
}

struct status builder_request_check(const struct core *c, struct id128 instance,
                                    const struct message *m, struct errmsg *msg)
{
    struct name space;
    qname_namespace(instance_find(c, instance)->function->name, &space);
    return is_needed(c, m, &space)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "a deploy in the namespace %s cannot send this request (%s)",
                             space.text, message_type_name(m->type));
}
