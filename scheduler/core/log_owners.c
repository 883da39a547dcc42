#include "scheduler/core/log_owners.h"

#include "scheduler/core/core_internal.h"
#include "scheduler/core/instances.h"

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

struct log_subject log_subject_of(const struct core *c, const struct logs *request)
{
    struct log_subject s = {.instance = request->instance};
    bool by_id = status_is_ok(id_parse(request->selector, INSTANCE_PREFIX, &s.instance, NULL));
    const char *known = id_is_zero(s.instance) ? "" : instance_function_name(c, s.instance);
    s.function = name_of(known[0] != '\0' || by_id ? known : request->selector);
    if (known[0] == '\0' && !id_is_zero(s.instance)) {
        s.unknown = id_is_zero(request->instance);
        s.unconfirmed = !s.unknown;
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
    return n == NULL ? 0 : n->time_ms;
}

bool log_predates_namespace(const struct core *c, const char *function, struct id128 instance)
{
    return instance.high >> 16 < created_ms(c, function);
}

uint64_t log_start_ms(const struct core *c, struct core_time now, const char *function)
{
    uint64_t wall_ms = core_wall_ms(c, now), least_ms = created_ms(c, function);
    uint64_t ms = now.unix_ms < wall_ms ? now.unix_ms : wall_ms;
    return ms > least_ms ? ms : least_ms;
}
