#include "common/audit/caller_name.h"

#include "common/mem.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <string.h>

/* Only a name with a digest has two dots in a row. */
struct name access_caller_name(const char *function)
{
    struct name out = {.text = ""};
    const struct bytes name = bytes_of(function, strlen(function));
    if (strchr(function, '.') == nullptr &&
        name.size + strlen(ACCESS_CALLER_PREFIX) <= NAME_BYTES_MAX) {
        (void)snprintf(out.text, sizeof out.text, ACCESS_CALLER_PREFIX "%.54s", function);
    } else {
        struct digest d;
        char hex[DIGEST_STRING_BYTES];
        (void)mem_must(status_is_ok(digest_of(&name, 1, &d)) ? &d : nullptr);
        digest_format(&d, hex);
        (void)snprintf(out.text, sizeof out.text, ACCESS_CALLER_PREFIX "%.*s..%.24s",
                       CALLER_READABLE_BYTES, function, hex);
    }
    char *slash = strchr(out.text, '/');
    if (slash != nullptr) {
        *slash = '.';
    }
    return out;
}
