#include "common/manifest/check.h"

#include "common/manifest/rules.h"

#include <stdio.h>
#include <string.h>

struct status manifest_range_check(const struct manifest_key *k, struct manifest_range range,
                                   uint64_t value, const char *written, struct errmsg *msg)
{
    if (value >= range.min && value <= range.max) {
        return status_ok();
    }
    char text[UNIT_STRING_BYTES], min[UNIT_STRING_BYTES], max[UNIT_STRING_BYTES];
    unit_format(k->unit, value, text);
    unit_format(k->unit, range.min, min);
    unit_format(k->unit, range.max, max);
    if (k->kind != MANIFEST_NUMBER) {
        return status_fail(msg, STATUS_LIMIT, "has %s entries; %s to %s are allowed", text, min,
                           max);
    }
    return status_fail(msg, STATUS_LIMIT, "%s is out of range; %s to %s are allowed",
                       written != nullptr ? written : text, min, max);
}

static bool is_loose(const struct manifest_checker *c, const struct manifest_key *k)
{
    return c->age == MANIFEST_STORED && (k->flags & KEY_STORED_LOOSE) != 0;
}

static struct status amount_check(const struct manifest_checker *c, const struct manifest_key *k,
                                  uint64_t value)
{
    if (value == 0 && (k->flags & (KEY_ZERO_IS_DEFAULT | KEY_ZERO_IS_UNSET)) != 0) {
        return status_ok();
    }
    bool wider = c->age == MANIFEST_STORED && k->stored.max != 0;
    return manifest_range_check(k, wider ? k->stored : k->range, value, nullptr, c->msg);
}

static struct status size_check(const struct manifest_checker *c, const struct manifest_key *k,
                                size_t size)
{
    size_t max = is_loose(c, k) ? MANIFEST_STORED_BYTES_MAX : k->bytes_max;
    return max == 0 || size <= max
               ? status_ok()
               : status_fail(c->msg, STATUS_LIMIT, "has %zu bytes, at most %zu are allowed", size,
                             max);
}

static struct status word_check(const char *const *words, const char *text, struct errmsg *msg)
{
    char all[ERRMSG_BYTES_MAX] = "", quoted[QUOTE_STRING_BYTES];
    for (size_t i = 0; words[i] != nullptr; i++) {
        if (strcmp(words[i], text) == 0) {
            return status_ok();
        }
        size_t used = strlen(all);
        const char *last = words[i + 1] == nullptr ? " or " : ", ";
        (void)snprintf(all + used, sizeof all - used, "%s%s", i == 0 ? "" : last, words[i]);
    }
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not %s", quoted, all);
}

static struct status text_check(const struct manifest_checker *c, const struct manifest_key *k,
                                const char *text)
{
    TRY(size_check(c, k, strlen(text)));
    if (k->check != nullptr && !is_loose(c, k)) {
        TRY(k->check(text, c->msg));
    }
    return k->words != nullptr ? word_check(k->words, text, c->msg) : status_ok();
}

static struct status pair_check(const struct manifest_checker *c, const struct manifest_key *k,
                                const struct pair *pairs, size_t at)
{
    const struct pair *p = &pairs[at];
    TRY(size_check(c, k, strlen(p->value)));
    if (is_loose(c, k)) {
        return p->key[0] == '\0' || strchr(p->key, '=') != nullptr
                   ? status_fail(c->msg, STATUS_INVALID, "the key is empty or contains '='")
                   : size_check(c, k, strlen(p->key));
    }
    for (size_t i = 0; i < at; i++) {
        if (strcmp(pairs[i].key, p->key) == 0) {
            return status_fail(c->msg, STATUS_INVALID, "is set twice");
        }
    }
    return k->check_pair(p->key, p->value, c->msg);
}

static struct status record_check(const struct manifest_checker *c, const struct manifest_key *keys,
                                  const void *record);

static struct status list_check(const struct manifest_checker *c, const struct manifest_key *k,
                                const void *record)
{
    size_t count, used = strlen(c->key);
    const void *entries = manifest_list_get(k, record, &count);
    TRY(amount_check(c, k, count));
    for (size_t i = 0; i < count; i++) {
        if (k->kind == MANIFEST_PAIRS) {
            const struct pair *pairs = entries;
            char quoted[QUOTE_STRING_BYTES];
            text_quote(pairs[i].key, strlen(pairs[i].key), quoted);
            (void)snprintf(c->key + used, MANIFEST_KEY_BYTES - used, ".%s", quoted);
            TRY(pair_check(c, k, pairs, i));
            continue;
        }
        (void)snprintf(c->key + used, MANIFEST_KEY_BYTES - used, "[%zu]", i);
        if ((k->flags & KEY_KEYED) != 0) {
            char quoted[QUOTE_STRING_BYTES];
            const struct bytes key =
                manifest_text_get(k->entry, (const char *)entries + i * k->size);
            text_quote((const char *)key.data, key.size, quoted);
            (void)snprintf(c->key + used, MANIFEST_KEY_BYTES - used, ".%s", quoted);
            TRY(text_check(c, k->entry, (const char *)key.data));
        }
        TRY(k->kind == MANIFEST_TEXTS
                ? text_check(c, k, ((const struct text *)entries)[i].text)
                : record_check(c, k->entry, (const char *)entries + i * k->size));
    }
    return status_ok();
}

static struct status key_check(const struct manifest_checker *c, const struct manifest_key *k,
                               const void *record)
{
    switch (k->kind) {
    case MANIFEST_NUMBER:
        return amount_check(c, k, manifest_number_get(k, record));
    case MANIFEST_SWITCH:
        return status_ok();
    case MANIFEST_TEXT: {
        struct bytes text = manifest_text_get(k, record);
        if (text.size > 0) {
            return text_check(c, k, (const char *)text.data);
        }
        return (k->flags & KEY_REQUIRED) != 0 ? status_fail(c->msg, STATUS_INVALID, "is missing")
                                              : status_ok();
    }
    case MANIFEST_BYTES:
        return size_check(c, k, manifest_text_get(k, record).size);
    case MANIFEST_TEXTS:
    case MANIFEST_PAIRS:
    case MANIFEST_RECORDS:
        return list_check(c, k, record);
    }
    return status_ok();
}

/* c->key holds the record's own path. */
static struct status record_check(const struct manifest_checker *c, const struct manifest_key *keys,
                                  const void *record)
{
    size_t used = strlen(c->key);
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        (void)snprintf(c->key + used, MANIFEST_KEY_BYTES - used, "%s%s", used > 0 ? "." : "",
                       k->path);
        TRY(key_check(c, k, record));
    }
    return status_ok();
}

struct status manifest_check(const struct function_spec *spec, enum manifest_age age,
                             char key[MANIFEST_KEY_BYTES], struct errmsg *msg)
{
    const struct manifest_checker c = {.age = age, .key = key, .msg = msg};
    key[0] = '\0';
    TRY(record_check(&c, manifest_keys, spec));
    return manifest_rules_check(&c, spec);
}
