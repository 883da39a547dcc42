/* No field of a function needs a newer agent than VERSION_OLDEST yet. A test that links this file,
 * and wraps function_spec_need, pretends that placement.spread needs VERSION_LATEST. */
#include "proto/need.h"
#include "proto/version.h"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
struct need __wrap_function_spec_need(const struct function_spec *f);

struct need __wrap_function_spec_need(const struct function_spec *f)
{
    return f->spread != nullptr && f->spread[0] != '\0'
               ? (struct need){.version = VERSION_LATEST, .what = "placement.spread"}
               : (struct need){.version = 1, .what = ""};
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
