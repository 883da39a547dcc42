#include "agent/gpu/cuda_compat.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BRANCH_DIGITS_MAX = 4 };

uint32_t cuda_compat_branch(const char *version)
{
    const size_t digits = strspn(version, "0123456789");
    if (digits > BRANCH_DIGITS_MAX || version[digits] != '.') {
        return 0;
    }
    return (uint32_t)strtoul(version, NULL, 10);
}

bool cuda_compat_card_accepts(const char *model)
{
    static const char *const desktop_brands[] = {"GeForce", "Quadro", "RTX", "TITAN"};
    for (size_t i = 0; i < sizeof desktop_brands / sizeof desktop_brands[0]; i++) {
        if (strcasestr(model, desktop_brands[i]) != NULL) {
            return false;
        }
    }
    return true;
}

bool cuda_compat_image_accepts(const struct text *env, size_t count, uint32_t branch)
{
    static const char variable[] = "NVIDIA_REQUIRE_CUDA=";
    char wanted[32];
    (void)snprintf(wanted, sizeof wanted, "driver>=%u", branch);
    for (size_t i = 0; i < count; i++) {
        const char *text = env[i].text;
        if (strncmp(text, variable, strlen(variable)) == 0 && strstr(text, "driver>=") != NULL) {
            return strstr(text, wanted) != NULL;
        }
    }
    return true;
}
