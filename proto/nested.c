#include "proto/nested.h"

#include <stdio.h>
#include <string.h>

struct status nested_callee(const char *own, const char *text, struct name *out, struct errmsg *msg)
{
    struct name space, name;
    char joined[2 * sizeof name];
    const char *stored = qname_strip_default(text);
    if (strchr(text, '/') == nullptr) {
        TRY(name_parse("the function's name", text, strlen(text), &name, msg));
        qname_namespace(own, &space);
        (void)snprintf(joined, sizeof joined, "%s/%s", space.text, name.text);
        stored = qname_strip_default(joined);
    }
    return qname_parse("the function's name", stored, strlen(stored), out, msg);
}

bool nested_names(const struct function_spec *spec, const char *function)
{
    for (size_t i = 0; i < spec->calls_count; i++) {
        struct name callee;
        if (status_is_ok(nested_callee(spec->name, spec->calls[i].text, &callee, nullptr)) &&
            strcmp(callee.text, function) == 0) {
            return true;
        }
    }
    return false;
}

bool nested_share_application(const struct function_spec *a, const struct function_spec *b)
{
    if (!nested_has_application(a) || !nested_has_application(b) ||
        strcmp(a->application, b->application) != 0) {
        return false;
    }
    struct name x, y;
    qname_namespace(a->name, &x);
    qname_namespace(b->name, &y);
    return strcmp(x.text, y.text) == 0;
}

bool nested_reaches(const struct function_spec *caller, const struct function_spec *callee)
{
    return nested_share_application(caller, callee) || nested_names(caller, callee->name);
}
