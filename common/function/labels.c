#include "common/function/labels.h"

#include "common/function/manifest_limits.h"
#include "common/ids.h"
#include "common/mem.h"
#include "common/units.h"

#include <string.h>

struct status label_check(const char *key, const char *value, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("label", key, strlen(key), &name, msg));
    size_t size = strlen(value);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(value, size, quoted);
    if (size == 0 || size > MANIFEST_LABEL_BYTES_MAX) {
        return status_fail(msg, size == 0 ? STATUS_INVALID : STATUS_LIMIT,
                           "a label's value has 1 to %d bytes, this has %zu",
                           MANIFEST_LABEL_BYTES_MAX, size);
    }
    for (size_t i = 0; i < size; i++) {
        char c = value[i];
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        if (!alnum && c != '.' && c != '_' && c != '-') {
            return status_fail(
                msg, STATUS_INVALID,
                "the label value \"%s\" may hold only letters, digits, '.', '_' and '-'", quoted);
        }
    }
    return status_ok();
}

struct status label_change_parse(const char *text, struct label_change *out, struct errmsg *msg)
{
    const char *equals = strchr(text, '=');
    const size_t size = strlen(text);
    if (equals == nullptr && (size == 0 || text[size - 1] != '-')) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(text, size, quoted);
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\": write KEY=VALUE, or KEY- to remove a label", quoted);
    }
    struct label_change change = {.value = equals == nullptr ? "" : equals + 1};
    TRY(name_parse("label", text, equals == nullptr ? size - 1 : (size_t)(equals - text),
                   &change.key, msg));
    TRY(change.value[0] == '\0' ? status_ok() : label_check(change.key.text, change.value, msg));
    *out = change;
    return status_ok();
}

void text_pairs_close(struct text_pair *pairs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(pairs[i].key);
        mem_free(pairs[i].value);
    }
    mem_free(pairs);
}

struct status text_pairs_put(struct text_pair **pairs, size_t *count, const char *key,
                             const char *value)
{
    size_t at = 0;
    while (at < *count && strcmp((*pairs)[at].key, key) < 0) {
        at++;
    }
    if (at < *count && strcmp((*pairs)[at].key, key) == 0) {
        return status_of(STATUS_EXISTS);
    }
    struct text_pair pair = {mem_strdup(key), mem_strdup(value)};
    struct text_pair *grown = pair.key != nullptr && pair.value != nullptr
                                  ? mem_realloc(*pairs, (*count + 1) * sizeof *grown)
                                  : nullptr;
    if (grown == nullptr) {
        mem_free(pair.key);
        mem_free(pair.value);
        return status_of(STATUS_NOMEM);
    }
    memmove(grown + at + 1, grown + at, (*count - at) * sizeof *grown);
    grown[at] = pair;
    *pairs = grown;
    (*count)++;
    return status_ok();
}
