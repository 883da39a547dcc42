#include "scheduler/core/model/log_owners.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/applications.h"
#include "scheduler/core/model/instances.h"

#include <string.h>

/* Empty for a text that is too long. */
static struct name name_of(const char *text)
{
    struct name name = {.text = ""};
    if (strlen(text) <= NAME_BYTES_MAX) {
        memcpy(name.text, text, strlen(text));
    }
    return name;
}

static struct log_subject application_subject(const struct core *c, const char *name)
{
    struct arena a = {};
    const struct application application = application_find(&c->catalog, name, &a);
    const struct log_subject s = {
        .function = name_of(application.count > 0 ? application.functions[0]->name : name),
        .functions = application.count};
    arena_close(&a);
    return s;
}

struct log_subject log_subject_of(const struct core *c, const struct logs *request)
{
    if (request->application) {
        return application_subject(c, request->selector);
    }
    struct log_subject s = {.instance = request->instance, .invocation = request->invocation};
    bool asked = !id_is_zero(s.instance) || !id_is_zero(s.invocation);
    bool by_id =
        status_is_ok(id_parse(request->selector, INSTANCE_PREFIX, &s.instance, nullptr)) ||
        status_is_ok(id_parse(request->selector, INVOCATION_PREFIX, &s.invocation, nullptr));
    const char *known = "";
    if (!id_is_zero(s.instance)) {
        s.invocation = (struct id128){};
        known = instance_function_name(c, s.instance);
    } else {
        const struct job *j = jobs_find(&c->catalog.jobs, s.invocation);
        known = j == nullptr ? "" : j->function->name;
    }
    s.function = name_of(known[0] != '\0' || by_id ? known : request->selector);
    if (known[0] == '\0' && (!id_is_zero(s.instance) || !id_is_zero(s.invocation))) {
        s.unknown = !asked;
        s.unconfirmed = asked;
    }
    return s;
}

/* 0 for the namespace default, and for a namespace that does not exist. */
static uint64_t created_ms(const struct core *c, const char *function)
{
    struct name space;
    const struct access_namespace *n;
    qname_namespace(function, &space);
    HASH_FIND_STR(c->catalog.access.namespaces, space.text, n);
    return n == nullptr ? 0 : n->time_ms;
}

bool log_predates_namespace(const struct core *c, const char *function, struct id128 instance)
{
    return instance.high >> 16 < created_ms(c, function);
}

/* An older function has no creation time, but its first revision has until it is forgotten. */
static uint64_t function_created_ms(const struct core *c, const char *name)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    uint64_t ms = f == nullptr ? 0 : f->created_ms, first_ms = UINT64_MAX,
             space_ms = created_ms(c, name);
    size_t count = 0;
    for (const struct catalog_revision *r = f == nullptr ? nullptr : f->revisions; r != nullptr;
         r = r->next) {
        first_ms = r->time_ms < first_ms ? r->time_ms : first_ms;
        count++;
    }
    ms = ms == 0 && count > 0 && count < CATALOG_REVISIONS_MAX ? first_ms : ms;
    return ms > space_ms ? ms : space_ms;
}

struct log_members log_members_of(const struct core *c, const struct logs *request, struct arena *a)
{
    if (!request->application) {
        return (struct log_members){.count = 0};
    }
    struct arena scratch = {};
    const struct application found = application_find(&c->catalog, request->selector, &scratch);
    const struct log_members all = {
        .functions = mem_must(arena_zalloc(a, found.count + 1, sizeof *all.functions)),
        .floors_ms = mem_must(arena_zalloc(a, found.count + 1, sizeof *all.floors_ms)),
        .count = found.count};
    for (size_t k = 0; k < found.count; k++) {
        const char *name = found.functions[k]->name;
        all.functions[k].text = mem_must(arena_text(a, name, strlen(name)));
        all.floors_ms[k] = function_created_ms(c, name);
    }
    arena_close(&scratch);
    return all;
}

/* The gate judges a single instance. */
uint64_t log_floor_ms(const struct core *c, const struct log_subject *subject)
{
    return !id_is_zero(subject->instance)     ? 0
           : !id_is_zero(subject->invocation) ? created_ms(c, subject->function.text)
                                              : function_created_ms(c, subject->function.text);
}

uint64_t log_start_ms(const struct core *c, struct core_time now, const char *function)
{
    uint64_t wall_ms = core_wall_ms(c, now), least_ms = function_created_ms(c, function);
    uint64_t ms = now.unix_ms < wall_ms ? now.unix_ms : wall_ms;
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    least_ms = f != nullptr && f->restarted_ms > least_ms ? f->restarted_ms : least_ms;
    return ms > least_ms ? ms : least_ms;
}
