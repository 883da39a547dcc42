#include "scheduler/placement/gpu_fit.h"

#include "common/function/gpu_names.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static bool in_word(char c)
{
    return isalnum((unsigned char)c) != 0 || c == '.';
}

/* A wanted hyphen also matches a space. */
static bool begins_with(const char *text, const char *wanted)
{
    while (*wanted != '\0' && (tolower((unsigned char)*text) == tolower((unsigned char)*wanted) ||
                               (*wanted == '-' && *text == ' '))) {
        text++;
        wanted++;
    }
    return *wanted == '\0';
}

/* Do the wanted words stand in text, whole? to_end: as its last ones. */
static bool words_match(const char *text, const char *wanted, bool to_end)
{
    size_t size = strlen(wanted), all = strlen(text);
    for (size_t at = 0; at + size <= all; at++) {
        bool begins = at == 0 || !in_word(text[at - 1]);
        bool ends = at + size == all || (!to_end && !in_word(text[at + size]));
        if (begins && ends && begins_with(text + at, wanted)) {
            return true;
        }
    }
    return false;
}

/* For a name such as A100-80GB, whose parts are apart in "A100-SXM4-80GB". A model that does not
 * name its memory has up to a tenth more or less than that size. */
static bool model_and_size_match(const struct gpu_report *g, struct gpu_name wanted)
{
    char *size = strrchr(wanted.text, '-'), *unit;
    if (size == nullptr || size == wanted.text) {
        return false;
    }
    *size++ = '\0';
    const double bytes = (double)strtoul(size, &unit, 10) * (1 << 30);
    const double has = (double)g->memory_bytes;
    return unit != size && strcasecmp(unit, "GB") == 0 &&
           words_match(g->model, wanted.text, false) &&
           (words_match(g->model, size, false) || (has > 0.9 * bytes && has < 1.1 * bytes));
}

static bool name_matches(const struct gpu_report *g, const struct gpu_name *wanted)
{
    if (strcasecmp(wanted->text, GPU_ANY) == 0) {
        return true;
    }
    if (g->parent[0] == '\0') {
        return words_match(g->model, wanted->text, false) || model_and_size_match(g, *wanted);
    }
    char name[2 * GPU_TEXT_BYTES];
    (void)snprintf(name, sizeof name, "%s %s", g->model, g->profile);
    return g->profile[0] != '\0' && words_match(name, wanted->text, true);
}

bool gpu_is_of_kind(const struct gpu_report *g, const struct function_spec *spec)
{
    if (g->mig || (spec->gpu_memory_bytes > 0 && g->memory_bytes < spec->gpu_memory_bytes)) {
        return false;
    }
    struct gpu_name wanted;
    bool matches = spec->gpu_model == nullptr || spec->gpu_model[0] == '\0';
    for (const char *at = spec->gpu_model; !matches && gpu_name_next(&at, &wanted);) {
        matches = wanted.text[0] != '\0' && name_matches(g, &wanted);
    }
    return matches;
}
