#include "common/manifest/release.h"

#include "common/units.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

struct status release_weight_parse(const char *text, uint32_t *out, struct errmsg *msg)
{
    const size_t size = strlen(text);
    uint64_t milli_percent = 0;
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    if (size == 0 || text[size - 1] != '%' ||
        !status_is_ok(unit_parse(UNIT_FACTOR, text, size - 1, &milli_percent, nullptr)) ||
        milli_percent % 100 != 0) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not a percentage such as 10%% or 0.5%%",
                           quoted);
    }
    if (milli_percent / 100 > RELEASE_WEIGHT_ALL) {
        return status_fail(msg, STATUS_INVALID, "%s is more than 100%%", quoted);
    }
    *out = (uint32_t)(milli_percent / 100);
    return status_ok();
}

void release_steps_format(const struct release_step *steps, size_t count,
                          char out[RELEASE_STEPS_TEXT_BYTES])
{
    out[0] = '\0';
    for (size_t k = 0, used = 0; k < count && used < RELEASE_STEPS_TEXT_BYTES; k++) {
        used += (size_t)snprintf(out + used, RELEASE_STEPS_TEXT_BYTES - used, "%s%g%%",
                                 k == 0 ? "" : ",", steps[k].weight / 10.0);
    }
}

static struct status count_check(size_t count, struct errmsg *msg)
{
    return count <= RELEASE_STEPS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "a release has at most %d steps",
                             RELEASE_STEPS_MAX);
}

struct status release_steps_check(const struct release_step *steps, size_t count,
                                  struct errmsg *msg)
{
    TRY(count_check(count, msg));
    for (size_t k = 0; k < count; k++) {
        if (steps[k].weight >= RELEASE_WEIGHT_ALL ||
            (k > 0 && steps[k].weight <= steps[k - 1].weight)) {
            return status_fail(msg, STATUS_INVALID,
                               "each step must be larger than the one before, and below 100%%");
        }
    }
    return status_ok();
}

struct status spec_release_steps(const struct function_spec *spec,
                                 struct release_step out[RELEASE_STEPS_MAX], size_t *count,
                                 struct errmsg *msg)
{
    struct function_spec whole = *spec;
    if (whole.release_hold) {
        spec_release_default(&whole);
    }
    size_t steps = whole.release_steps_count;
    TRY(count_check(steps, msg));
    for (size_t k = 0; k < steps; k++) {
        TRY(release_weight_parse(whole.release_steps[k].text, &out[k].weight, msg));
    }
    /* Every release ends at 100%, whether that is written or not. */
    if (steps > 0 && out[steps - 1].weight == RELEASE_WEIGHT_ALL && --steps == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "a canary release needs a step below 100%%, such as 10%%");
    }
    TRY(release_steps_check(out, steps, msg));
    *count = steps;
    return status_ok();
}

void spec_release_default(struct function_spec *spec)
{
    static struct text steps[] = {{"10%"}, {"50%"}};
    if (spec->release_steps_count == 0) {
        spec->release_steps = steps;
        spec->release_steps_count = countof(steps);
    }
}

void spec_release_clear(struct function_spec *spec)
{
    spec->release_steps_count = 0;
    spec->release_hold = false;
}

static bool begins_section(const uint8_t *line, size_t size)
{
    static const char key[] = "release";
    size_t at = strlen(key);
    if (size <= at || memcmp(line, key, at) != 0) {
        return false;
    }
    while (at + 1 < size && line[at] == ' ') {
        at++;
    }
    return line[at] == ':';
}

size_t release_section_cut(uint8_t *text, size_t size)
{
    size_t kept = 0, content = 0; /* Only comments and empty lines are kept behind `content`. */
    bool inside = false;
    const char line_end = size > 0 && memchr(text, '\n', size) == nullptr ? '\r' : '\n';
    for (size_t at = 0, end; at < size; at = end) {
        const uint8_t *newline = memchr(text + at, line_end, size - at);
        end = newline == nullptr ? size : (size_t)(newline - text) + 1;
        const bool continues = text[at] == ' ' || text[at] == '\t' || text[at] == '}';
        const bool neutral = text[at] == '#' || text[at] == '\n' || text[at] == '\r';
        if (!continues && !neutral) {
            inside = begins_section(text + at, end - at);
        }
        if (inside && !neutral) {
            kept = content;
        } else {
            memmove(text + kept, text + at, end - at);
            kept += end - at;
            content = neutral ? content : kept;
        }
    }
    return kept;
}
