/* The rules that involve more than one manifest key. Private to common/manifest/.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_RULES_H
#define COMMON_MANIFEST_RULES_H

#include "common/manifest/check.h"

struct manifest_checker {
    enum manifest_age age;
    char *key; /* MANIFEST_KEY_BYTES: the path of the key that failed */
    struct errmsg *msg;
};

/* Every key must have passed its own row. Fails as manifest_check does. */
struct status manifest_rules_check(const struct manifest_checker *c, const struct function_spec *s);

/* The runtimes that a spec may have. "command" and "server" stand for those keys. INVALID. */
struct status manifest_runtime_check(const char *text, struct errmsg *msg);

/* Letters, digits and '_', without a digit at the start. */
bool manifest_is_identifier(const char *text);

#endif
