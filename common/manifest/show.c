#include "common/manifest/show.h"

#include "common/store/digest.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>

/* ---- Values ---- */

static uint64_t number_of(const struct manifest_key *k, const void *record)
{
    uint64_t value = manifest_number_get(k, record);
    return value == 0 && (k->flags & KEY_ZERO_IS_DEFAULT) != 0 ? k->default_number : value;
}

uint64_t manifest_number_show(const struct manifest_key *k, const void *record)
{
    if (k->show_number != nullptr) {
        return k->show_number(record);
    }
    if (k->kind == MANIFEST_NUMBER) {
        return number_of(k, record);
    }
    size_t count;
    (void)manifest_list_get(k, record, &count);
    return count;
}

static struct status value_append(const struct manifest_key *k, const void *record,
                                  struct buffer *out)
{
    if (k->kind == MANIFEST_NUMBER) {
        char text[UNIT_STRING_BYTES] = "none";
        uint64_t value = number_of(k, record);
        if (value != 0 || (k->flags & KEY_ZERO_IS_UNSET) == 0) {
            unit_format(k->unit, value, text);
        }
        return buffer_printf(out, "%s", text);
    }
    if (k->kind == MANIFEST_SWITCH) {
        const void *field = (const char *)record + k->offset;
        return buffer_printf(out, "%s", *(const bool *)field ? "yes" : "no");
    }
    if (k->kind == MANIFEST_TEXT || k->kind == MANIFEST_BYTES) {
        struct bytes text = manifest_text_get(k, record);
        return buffer_append(out, text.data, text.size);
    }
    size_t count;
    const void *entries = manifest_list_get(k, record, &count);
    const struct pair *pairs = entries;
    const struct text *texts = entries;
    for (size_t i = 0; i < count; i++) {
        TRY(buffer_append(out, ",", i > 0 ? 1 : 0));
        TRY(k->kind == MANIFEST_PAIRS ? buffer_printf(out, "%s=%s", pairs[i].key, pairs[i].value)
                                      : buffer_printf(out, "%s", texts[i].text));
    }
    return status_ok();
}

struct status manifest_text_show(const struct manifest_key *k, const void *record,
                                 struct buffer *out)
{
    out->size = 0;
    TRY(k->show_text != nullptr ? k->show_text(record, out) : value_append(k, record, out));
    if (out->size == 0 && k->default_text != nullptr) {
        TRY(buffer_printf(out, "%s", k->default_text));
    }
    return buffer_append(out, "", 1);
}

/* ---- Settings ---- */

struct lister {
    const struct function_spec *spec;
    struct arena *arena;
    struct buffer text;
    struct manifest_setting **end;
};

static struct status setting_add(struct lister *l, const char *path, struct bytes value,
                                 bool hidden)
{
    char hex[DIGEST_STRING_BYTES];
    if (hidden) {
        /* Equal values of two functions or keys get different digests. */
        const struct bytes parts[] = {bytes_of(l->spec->name, strlen(l->spec->name) + 1),
                                      bytes_of(path, strlen(path) + 1), value};
        struct digest digest;
        TRY(digest_of(parts, 3, &digest));
        digest_format(&digest, hex);
        value = bytes_of(hex, strlen(hex));
    }
    struct manifest_setting *s = arena_zalloc(l->arena, 1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->path = arena_text(l->arena, path, strlen(path));
    s->value = arena_text(l->arena, (const char *)value.data, value.size);
    s->hidden = hidden;
    *l->end = s;
    l->end = &s->next;
    return status_of(s->path == nullptr || s->value == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static struct status record_list(struct lister *l, const struct manifest_key *keys,
                                 const void *record, const char *prefix);

static struct status entries_list(struct lister *l, const struct manifest_key *k,
                                  const void *record, const char *path)
{
    size_t count;
    const void *entries = manifest_list_get(k, record, &count);
    for (size_t i = 0; i < count; i++) {
        char inner[2 * MANIFEST_KEY_BYTES];
        if (k->kind == MANIFEST_RECORDS) {
            (void)snprintf(inner, sizeof inner, "%s[%zu].", path, i);
            TRY(record_list(l, k->entry, (const char *)entries + i * k->size, inner));
            continue;
        }
        const struct pair *p = (const struct pair *)entries + i;
        (void)snprintf(inner, sizeof inner, "%s.%s", path, p->key);
        TRY(setting_add(l, inner, bytes_of(p->value, strlen(p->value)),
                        (k->flags & KEY_SENSITIVE) != 0));
    }
    return status_ok();
}

static struct status record_list(struct lister *l, const struct manifest_key *keys,
                                 const void *record, const char *prefix)
{
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        char path[MANIFEST_KEY_BYTES];
        const bool is_taken = keys == manifest_keys && strcmp(k->path, MANIFEST_SETTING_CODE) == 0;
        (void)snprintf(path, sizeof path, "%s%s%s", prefix, k->path, is_taken ? ".path" : "");
        if ((strncmp(path, "web.", strlen("web.")) == 0 && !l->spec->web) ||
            strncmp(path, "release.", strlen("release.")) == 0) {
            continue;
        }
        if (k->kind == MANIFEST_PAIRS || k->kind == MANIFEST_RECORDS) {
            TRY(entries_list(l, k, record, path));
        } else {
            TRY(manifest_text_show(k, record, &l->text));
            const struct bytes value = bytes_of(l->text.data, l->text.size - 1);
            TRY(value.size == 0 ? status_ok()
                                : setting_add(l, path, value, (k->flags & KEY_SENSITIVE) != 0));
        }
    }
    return status_ok();
}

struct status manifest_settings(const struct function_spec *spec, struct arena *a,
                                struct manifest_setting **out)
{
    struct manifest_setting *first = nullptr;
    struct lister l = {.spec = spec, .arena = a, .end = &first};
    struct status s = record_list(&l, manifest_keys, spec, "");
    buffer_close(&l.text);
    TRY(s);
    TRY(setting_add(&l, MANIFEST_SETTING_CODE, spec->chunks, true));
    *out = first;
    return status_ok();
}

struct status manifest_files_setting(const struct function_spec *spec, struct arena *a,
                                     struct manifest_setting **out)
{
    struct lister l = {.spec = spec, .arena = a, .end = out};
    *out = nullptr;
    return spec->files_digest.size == 0 ? status_ok()
                                        : setting_add(&l, "files", spec->files_digest, true);
}

struct status manifest_digests_write(const struct manifest_setting *settings, struct buffer *out)
{
    for (const struct manifest_setting *s = settings; s != nullptr; s = s->next) {
        TRY(s->hidden ? buffer_printf(out, "\n%s=%s", s->path, s->value) : status_ok());
    }
    return buffer_append(out, "", 1);
}

void manifest_settings_conceal(struct manifest_setting *settings, const char *digests)
{
    for (struct manifest_setting *s = settings; s != nullptr; s = s->next) {
        if (!s->hidden) {
            continue;
        }
        char start[2 * MANIFEST_KEY_BYTES + 2];
        (void)snprintf(start, sizeof start, "\n%s=", s->path);
        const char *line = strstr(digests, start);
        const char *given = line != nullptr ? line + strlen(start) : "";
        size_t size = strlen(s->value);
        if (strnlen(given, size) < size || CRYPTO_memcmp(given, s->value, size) != 0) {
            s->value = "";
        }
    }
}

/* ---- Changes ---- */

static const char *value_find(const struct manifest_setting *s, const char *path)
{
    while (s != nullptr && strcmp(s->path, path) != 0) {
        s = s->next;
    }
    return s != nullptr ? s->value : nullptr;
}

static struct status change_add(struct arena *a, struct manifest_change ***end,
                                struct manifest_change change)
{
    struct manifest_change *c = arena_alloc(a, sizeof *c);
    if (c == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *c = change;
    **end = c;
    *end = &c->next;
    return status_ok();
}

struct status manifest_diff(const struct manifest_setting *before,
                            const struct manifest_setting *after, struct arena *a,
                            struct manifest_change **out)
{
    struct manifest_change *first = nullptr, **end = &first;
    for (const struct manifest_setting *s = before; s != nullptr; s = s->next) {
        if (value_find(after, s->path) == nullptr) {
            TRY(change_add(a, &end,
                           (struct manifest_change){
                               .path = s->path, .before = s->value, .hidden = s->hidden}));
        }
    }
    for (const struct manifest_setting *s = after; s != nullptr; s = s->next) {
        const char *old = value_find(before, s->path);
        if (old == nullptr || strcmp(old, s->value) != 0) {
            TRY(change_add(
                a, &end,
                (struct manifest_change){
                    .path = s->path, .before = old, .after = s->value, .hidden = s->hidden}));
        }
    }
    *out = first;
    return status_ok();
}

void manifest_diff_drop_code(struct manifest_change **changes)
{
    for (struct manifest_change **c = changes; *c != nullptr; c = &(*c)->next) {
        if (strcmp((*c)->path, MANIFEST_SETTING_CODE) == 0) {
            *c = c == changes && (*c)->next == nullptr ? *c : (*c)->next;
            return;
        }
    }
}
