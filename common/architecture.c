#include "common/architecture.h"

#include <stddef.h>
#include <strings.h>

const struct architecture ARCHITECTURE_X86_64 = {
    .name = "x86-64",
    .machine = "x86_64",
    .debian = "amd64",
    .libraries = "x86_64-linux-gnu",
};

const struct architecture ARCHITECTURE_ARM64 = {
    .name = "arm64",
    .machine = "aarch64",
    .debian = "arm64",
    .libraries = "aarch64-linux-gnu",
};

const struct architecture *architecture_own(void)
{
#if defined(__x86_64__)
    return &ARCHITECTURE_X86_64;
#elif defined(__aarch64__)
    return &ARCHITECTURE_ARM64;
#else
#error "Skep runs on x86-64 and arm64"
#endif
}

static bool is_named(const struct architecture *architecture, const char *name)
{
    return strcasecmp(name, architecture->name) == 0 ||
           strcasecmp(name, architecture->machine) == 0 ||
           strcasecmp(name, architecture->debian) == 0;
}

const struct architecture *architecture_find(const char *name)
{
    if (is_named(&ARCHITECTURE_X86_64, name)) {
        return &ARCHITECTURE_X86_64;
    }
    if (is_named(&ARCHITECTURE_ARM64, name)) {
        return &ARCHITECTURE_ARM64;
    }
    return nullptr;
}
