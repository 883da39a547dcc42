#include "cli/exercise/exercise_value.h"

#include "common/mem.h"
#include "common/nearest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { WORDS_TEXT_BYTES = 256 };

/* False: the text is none of the words. *near then has the word that was probably meant. */
static bool word_find(const char *text, const char *const *words, size_t *at, struct nearest *near)
{
    *near = nearest_to(text);
    for (size_t i = 0; words[i] != nullptr; i++) {
        if (strcmp(words[i], text) == 0) {
            *at = i;
            return true;
        }
        nearest_offer(near, words[i]);
    }
    return false;
}

static void words_join(const char *const *words, char out[WORDS_TEXT_BYTES])
{
    out[0] = '\0';
    for (size_t i = 0, used = 0; words[i] != nullptr && used < WORDS_TEXT_BYTES; i++) {
        used += (size_t)snprintf(out + used, WORDS_TEXT_BYTES - used, "%s%s", used == 0 ? "" : ", ",
                                 words[i]);
    }
}

const struct yamlnode *value_child(const struct yamlnode *map, const char *key)
{
    if (map == nullptr || map->kind != YAMLNODE_MAP) {
        return nullptr;
    }
    const struct yamlnode *n = map->first;
    while (n != nullptr && strcmp(n->key, key) != 0) {
        n = n->next;
    }
    return n;
}

struct status value_mapping(const struct exercise_reader *r, const struct yamlnode *n,
                            const char *const *keys)
{
    char known[WORDS_TEXT_BYTES];
    words_join(keys, known);
    if (n != nullptr && n->kind != YAMLNODE_MAP) {
        return VALUE_FAIL(r, n, "expected a mapping with keys among: %s", known);
    }
    for (const struct yamlnode *c = n == nullptr ? nullptr : n->first; c != nullptr; c = c->next) {
        struct nearest near;
        size_t at;
        if (!word_find(c->key, keys, &at, &near)) {
            return near.name[0] != '\0' || c->empty
                       ? yamldoc_unknown_key(r->doc, c, near.name, r->msg)
                       : VALUE_FAIL(r, c, "unknown key; the keys here are: %s", known);
        }
        if (c->empty) {
            return VALUE_FAIL(r, c, "has no value");
        }
    }
    return status_ok();
}

const struct yamlnode *value_first(const struct yamlnode *n)
{
    return n != nullptr && n->kind == YAMLNODE_LIST ? n->first : n;
}

const struct yamlnode *value_next(const struct yamlnode *n, const struct yamlnode *item)
{
    return item == n ? nullptr : item->next;
}

struct status value_text(const struct exercise_reader *r, const struct yamlnode *n,
                         const char **out)
{
    if (n == nullptr) {
        return status_ok();
    }
    if (n->kind != YAMLNODE_SCALAR) {
        return VALUE_FAIL(r, n, "expected a single value");
    }
    if (n->empty || n->text[0] == '\0') {
        return VALUE_FAIL(r, n, "has no value");
    }
    *out = mem_must(arena_text(r->arena, n->text, strlen(n->text)));
    return status_ok();
}

struct status value_word(const struct exercise_reader *r, const struct yamlnode *n,
                         const char *const *words, size_t *out)
{
    const char *text = nullptr;
    struct nearest near;
    TRY(value_text(r, n, &text));
    if (text == nullptr || word_find(text, words, out, &near)) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES], known[WORDS_TEXT_BYTES];
    text_quote(text, strlen(text), quoted);
    words_join(words, known);
    return near.name[0] != '\0'
               ? VALUE_FAIL(r, n, "unknown value \"%s\"; did you mean %s?", quoted, near.name)
               : VALUE_FAIL(r, n, "unknown value \"%s\"; expected: %s", quoted, known);
}

struct status value_number(const struct exercise_reader *r, const struct yamlnode *n,
                           enum unit unit, uint64_t min, uint64_t max, uint64_t *out)
{
    const char *text = nullptr;
    uint64_t value;
    TRY(value_text(r, n, &text));
    if (text == nullptr) {
        return status_ok();
    }
    struct status s = unit_parse(unit, text, strlen(text), &value, r->msg);
    if (!status_is_ok(s)) {
        return yamldoc_blame_node(r->doc, n, s, r->msg);
    }
    if (value < min || value > max) {
        char given[UNIT_STRING_BYTES], bound[UNIT_STRING_BYTES];
        unit_format(unit, value, given);
        unit_format(unit, value < min ? min : max, bound);
        return VALUE_FAIL(r, n, "%s is too %s; at %s %s", given, value < min ? "little" : "much",
                          value < min ? "least" : "most", bound);
    }
    *out = value;
    return status_ok();
}

struct status value_bound(const struct exercise_reader *r, const struct yamlnode *n,
                          enum amount amount, struct bound *out)
{
    if (n == nullptr) {
        return status_ok();
    }
    out->set = true;
    if (amount != AMOUNT_SHARE) {
        return value_number(r, n, amount == AMOUNT_MS ? UNIT_DURATION : UNIT_COUNT, 0,
                            UINT64_MAX / 1000000, &out->value);
    }
    const char *text = "";
    TRY(value_text(r, n, &text));
    struct status s = share_parse(text, &out->value, r->msg);
    return status_is_ok(s) ? s : yamldoc_blame_node(r->doc, n, s, r->msg);
}

struct status share_parse(const char *text, uint64_t *out, struct errmsg *msg)
{
    enum { PER_MILLI_PERCENT = SHARE_WHOLE / 100 / 1000 };
    const size_t size = strlen(text);
    const bool percent = size > 0 && text[size - 1] == '%';
    uint64_t milli;
    if (!status_is_ok(unit_parse(UNIT_FACTOR, text, size - percent, &milli, nullptr)) ||
        (!percent && milli != 0) || milli > SHARE_WHOLE / PER_MILLI_PERCENT) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(text, size, quoted);
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" is not a percentage from 0%% to 100%%, such as 2.5%%", quoted);
    }
    *out = milli * PER_MILLI_PERCENT;
    return status_ok();
}

void amount_format(enum amount amount, uint64_t value, char out[AMOUNT_TEXT_BYTES])
{
    if (amount == AMOUNT_SHARE) {
        (void)snprintf(out, AMOUNT_TEXT_BYTES, "%.4g%%", (double)value * 100 / SHARE_WHOLE);
    } else if (amount == AMOUNT_MS) {
        unit_format(UNIT_DURATION, value, out);
    } else {
        (void)snprintf(out, AMOUNT_TEXT_BYTES, "%" PRIu64, value);
    }
}
