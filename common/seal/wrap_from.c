/* Where a cluster key comes from, as text: its forms only. Nothing is opened here, so that a
 * configuration is checked without its keys. */
#include "common/seal/wrap.h"

#include <string.h>

enum { CREDENTIAL_NAME_BYTES_MAX = 255 };

const char *wrap_after(const char *text, const char *prefix)
{
    size_t size = strlen(prefix);
    return strncmp(text, prefix, size) == 0 ? text + size : nullptr;
}

struct status cluster_key_check(const char *from, struct errmsg *msg)
{
    const char *path = wrap_after(from, WRAP_FROM_FILE);
    const char *name = wrap_after(from, WRAP_FROM_CREDENTIAL);
    if (strlen(from) > WRAP_FROM_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has over %d bytes", WRAP_FROM_BYTES_MAX);
    }
    if (path != nullptr && path[0] != '/') {
        return status_fail(msg, STATUS_INVALID, "file: takes an absolute path");
    }
    if (name != nullptr && (name[0] == '\0' || name[0] == '.' || strchr(name, '/') != nullptr ||
                            strlen(name) > CREDENTIAL_NAME_BYTES_MAX)) {
        return status_fail(msg, STATUS_INVALID,
                           "credential: takes the name of a credential, not a path");
    }
    if (path == nullptr && name == nullptr && wrap_after(from, WRAP_FROM_TOKEN) == nullptr) {
        return status_fail(msg, STATUS_INVALID, "is not file:PATH, credential:NAME or pkcs11:URI");
    }
    return status_ok();
}
