/* Names of functions that people type: which ones mean something, and what a slip means. */
#include "scheduler/core/access/function_names.h"

#include "common/nearest.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

#include <string.h>

enum { NAMES_COMPARED_MAX = 1000 }; /* so that slips cost the loop little, however many there are */

bool function_is_known(const struct core *c, const char *name)
{
    return catalog_function_find(&c->catalog, name) != nullptr ||
           jobs_function_find(&c->catalog.jobs, name) != nullptr ||
           function_state_find(c, name) != nullptr || decisions_exist(c, name);
}

struct status function_unknown(const struct core *c, const char *name, const char *otherwise,
                               struct errmsg *msg)
{
    struct nearest n = nearest_to(name);
    const char *elsewhere = nullptr; /* the same name in a namespace */
    unsigned count = 0;
    for (const struct catalog_function *f = c->catalog.functions;
         f != nullptr && count < NAMES_COMPARED_MAX; f = f->hh.next, count++) {
        if (gate_sees(c, f->name)) {
            const char *slash = strchr(f->name, '/');
            elsewhere = slash != nullptr && strcmp(slash + 1, name) == 0 ? f->name : elsewhere;
            nearest_offer(&n, f->name);
        }
    }
    const char *meant = elsewhere != nullptr ? elsewhere : n.name;
    if (meant[0] == '\0') {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s%s", name, otherwise);
    }
    return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s; did you mean %s?", name,
                       meant);
}

struct status function_name_check(const struct core *c, const char *name, struct errmsg *msg)
{
    return name[0] == '\0' || function_is_known(c, name)
               ? status_ok()
               : function_unknown(c, name, SEE_FUNCTION_LIST, msg);
}
