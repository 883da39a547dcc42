#include "scheduler/web/base/body_holders.h"

#include "common/hash.h"

#include <string.h>

uint64_t body_holder_of_token(const char *token)
{
    return hash_fnv1a(HASH_FNV1A, token, strlen(token));
}

/* An API token's `roles` is one ROLE@SCOPE. A person counts by the first role. Any owner can invite
 * users, so those without a role have a share of their own. */
static const char *scope_of(const struct records *whoami)
{
    for (size_t i = 0; whoami->rows_count > 0 && i < whoami->rows->fields_count; i++) {
        const struct pair *field = &whoami->rows->fields[i];
        if (strcmp(field->key, "roles") == 0 && strchr(field->value, '@') != nullptr) {
            return strchr(field->value, '@') + 1;
        }
    }
    return "users without a role";
}

struct status body_charge(struct http_request *r, const struct records *whoami, const char *named,
                          struct errmsg *msg)
{
    const char *scope = scope_of(whoami);
    const bool everywhere =
        bytes_equal(bytes_of(scope, strcspn(scope, ",")), bytes_of("cluster", strlen("cluster")));
    const char *space = everywhere && named[0] != '\0' ? named : scope;
    const struct bytes name = bytes_of(space, strcspn(space, "/,"));
    /* As function_namespace_hash, for which `default` is empty. */
    const bool plain = bytes_equal(name, bytes_of(NAMESPACE_DEFAULT, strlen(NAMESPACE_DEFAULT)));
    return http_body_move(r, hash_fnv1a(HASH_FNV1A, name.data, plain ? 0 : name.size))
               ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE,
                             "the uploads of %.*s have used their share of skep-web's memory; try "
                             "again",
                             (int)name.size, space);
}
