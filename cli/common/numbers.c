#include "cli/common/numbers.h"

#include "common/check.h"
#include "common/units.h"

#include <limits.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

static const struct number {
    size_t offset;
    const char *name;
    uint64_t min, max;
} numbers[] = {
    {offsetof(struct options, priority), "--priority", 1, SPAWN_PRIORITY_MAX},
    {offsetof(struct options, schedulers), "--schedulers", 1, INT_MAX},
    {offsetof(struct options, agents), "--agents", 0, INT_MAX},
    {offsetof(struct options, gpus), "--gpus", 0, INT_MAX},
    {offsetof(struct options, concurrency), "--concurrency", 1, INT_MAX},
    {offsetof(struct options, payload), "--payload", 0, INT_MAX},
    {offsetof(struct options, tail), "--tail", 1, INT_MAX},
    {offsetof(struct options, days), "--days", 1, 90},
    {offsetof(struct options, check_index), "--check-index", 0, INT64_MAX},
};

static int take(const struct number *n, const char *text, struct options *o)
{
    struct errmsg msg = {.text = ""};
    uint64_t value;
    struct status s = unit_parse(UNIT_COUNT, text, strlen(text), &value, &msg);
    if (!status_is_ok(s)) {
        return cli_usage("%s: %s", n->name, msg.text);
    }
    if (n->min > 0 && strcmp(text, "0") == 0) {
        return CLI_DONE; /* As if it were not given, where 0 is no number of it. */
    }
    if (value < n->min || value > n->max) {
        return n->max < INT_MAX ? cli_usage("%s: %.40s is not between %llu and %llu", n->name, text,
                                            (unsigned long long)n->min, (unsigned long long)n->max)
               : value < n->min
                   ? cli_usage("%s: at least %llu", n->name, (unsigned long long)n->min)
                   : cli_usage("%s: %.40s is too large", n->name, text);
    }
    if (n->offset == offsetof(struct options, check_index)) {
        o->check_index = (long long)value;
    } else {
        int narrow = (int)value;
        memcpy((char *)o + n->offset, &narrow, sizeof narrow);
    }
    return CLI_DONE;
}

int options_next(poptContext context, struct options *o, int *code)
{
    int got;
    while ((got = poptGetNextOpt(context)) > 0) {
        const struct number *n = NULL;
        for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
            n = NUMBER_VAL(numbers[i].offset) == got ? &numbers[i] : n;
        }
        CHECK(n != NULL);
        char *text = poptGetOptArg(context);
        int taken = take(n, text == NULL ? "" : text, o);
        free(text);
        if (taken != CLI_DONE) {
            *code = taken;
            break;
        }
    }
    return got;
}
