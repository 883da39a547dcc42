/* Any bytes as a secret with variables: the result fits its buffer and is well formed, a mere check
 * agrees, and the log's mask takes the secret. */
#include "agent/cell/common/logmask.h"
#include "common/check.h"
#include "common/function/variable_set.h"
#include "common/mem.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes text = bytes_of(data, size);
    char *out = mem_must(mem_alloc(size + 1));
    struct errmsg msg = {""};
    size_t used, checked;
    const struct status s = variable_set_parse(text, (uint8_t *)out, &used, &msg);
    CHECK(variable_set_parse(text, nullptr, &checked, nullptr).code == s.code && checked == used);
    CHECK(status_is_ok(s) || strncmp(msg.text, "line ", 5) == 0);
    CHECK(used == 0 || out[used - 1] == '\0');
    for (const char *at = out; at < out + used; at += strlen(at) + 1) {
        CHECK(at[0] != '=' && strchr(at, '=') != nullptr);
    }
    mem_free(out);
    char names[VARIABLE_SET_NAMES_BYTES];
    if (variable_set_find_references(text, names)) {
        CHECK(status_is_ok(s));
        CHECK(strpbrk(names, "$={") == nullptr);
    }
    struct logmask m = {.count = 0};
    CHECK(status_is_ok(logmask_add(&m, text)) || size > LOGMASK_VALUE_BYTES_MAX);
    logmask_close(&m);
    return 0;
}
