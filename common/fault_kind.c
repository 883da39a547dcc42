#include "common/fault_kind.h"

#include "common/units.h"

#include <stdio.h>
#include <string.h>

static const char *const names[FAULT_KINDS_COUNT_] = {
    [FAULT_PROCESS_KILL] = "process.kill", [FAULT_PROCESS_PAUSE] = "process.pause",
    [FAULT_NET_CUT] = "net.cut",           [FAULT_NET_SLOW] = "net.slow",
    [FAULT_DISK_FULL] = "disk.full",       [FAULT_DISK_SLOW] = "disk.slow",
};

const char *fault_kind_name(enum fault_kind kind)
{
    return names[kind];
}

static bool is_word(const char *text, size_t size, const char *word)
{
    return strlen(word) == size && memcmp(text, word, size) == 0;
}

struct status fault_kind_find(const char *name, size_t size, enum fault_kind *out,
                              struct errmsg *msg)
{
    for (enum fault_kind kind = 0; kind < FAULT_KINDS_COUNT_; kind++) {
        if (is_word(name, size, names[kind])) {
            *out = kind;
            return status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES], all[FAULT_SET_TEXT_BYTES];
    text_quote(name, size, quoted);
    fault_set_format(FAULT_SET_ALL, all);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not one of %s", quoted, all);
}

struct status fault_set_add(uint32_t *set, const char *name, size_t size, struct errmsg *msg)
{
    enum fault_kind kind = FAULT_KINDS_COUNT_;
    if (is_word(name, size, "all")) {
        *set = FAULT_SET_ALL;
        return status_ok();
    }
    TRY(fault_kind_find(name, size, &kind, msg));
    *set |= UINT32_C(1) << kind;
    return status_ok();
}

struct status fault_set_parse(const char *text, uint32_t *out, struct errmsg *msg)
{
    uint32_t set = 0;
    for (bool more = strcmp(text, "none") != 0; more;) {
        text += strspn(text, " ");
        size_t size = strcspn(text, ",");
        TRY(fault_set_add(&set, text, size, msg));
        more = text[size] == ',';
        text += size + 1;
    }
    *out = set;
    return status_ok();
}

void fault_set_format(uint32_t set, char out[FAULT_SET_TEXT_BYTES])
{
    out[0] = '\0';
    for (enum fault_kind kind = 0; kind < FAULT_KINDS_COUNT_; kind++) {
        size_t used = strlen(out);
        if ((set >> kind & 1) != 0) {
            (void)snprintf(out + used, FAULT_SET_TEXT_BYTES - used, "%s%s", used > 0 ? ", " : "",
                           names[kind]);
        }
    }
}
