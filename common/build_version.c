#include "common/build_version.h"

#include <stdio.h>
#include <string.h>

void build_version_copy(char out[BUILD_VERSION_BYTES], const char *claimed)
{
    static const char allowed[] =
        "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.+-:~";
    (void)snprintf(out, BUILD_VERSION_BYTES, "%.*s", (int)strspn(claimed, allowed), claimed);
}

void build_version_release(char out[BUILD_VERSION_BYTES], const char *version)
{
    (void)snprintf(out, BUILD_VERSION_BYTES, "%.*s", (int)strcspn(version, "+"), version);
}
