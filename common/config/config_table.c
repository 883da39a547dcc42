#include "common/config/config_table.h"

#include "common/check.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

struct config_loader {
    const struct yamldoc *doc;
    bool partial;
    struct errmsg *msg;
};

#define REFUSE(l, node, ...)                                                                       \
    yamldoc_fail_node((l)->doc, node, STATUS_INVALID, (l)->msg, __VA_ARGS__)

/* ---- Single values ---- */

static void integer_set(void *member, size_t size, uint64_t value)
{
    if (size == sizeof(bool)) {
        *(bool *)member = value != 0;
    } else if (size == sizeof(uint32_t)) {
        CHECK(value <= UINT32_MAX);
        *(uint32_t *)member = (uint32_t)value;
    } else {
        CHECK(size == sizeof value);
        *(uint64_t *)member = value;
    }
}

static struct status number_parse(const struct config_key *k, const char *text, uint64_t *out,
                                  struct errmsg *msg)
{
    TRY(unit_parse(k->unit, text, strlen(text), out, msg));
    if (*out >= k->min && *out <= k->max) {
        return status_ok();
    }
    char min[UNIT_STRING_BYTES], max[UNIT_STRING_BYTES];
    unit_format(k->unit, k->min, min);
    unit_format(k->unit, k->max, max);
    return status_fail(msg, STATUS_LIMIT, "%s is out of range; %s to %s are allowed", text, min,
                       max);
}

static struct status word_parse(const char *const *words, const char *text, uint64_t *out,
                                struct errmsg *msg)
{
    char all[QUOTE_STRING_BYTES] = "", quoted[QUOTE_STRING_BYTES];
    for (size_t i = 0; words[i] != nullptr; i++) {
        if (strcmp(words[i], text) == 0 || (strcmp(words[i], "off") == 0 && yamldoc_off(text))) {
            *out = i;
            return status_ok();
        }
        const size_t used = strlen(all);
        (void)snprintf(all + used, sizeof all - used, "%s%s", used > 0 ? ", " : "", words[i]);
    }
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not one of %s", quoted, all);
}

struct status config_text_default(char **member, const char *text)
{
    if (*member == nullptr) {
        *member = mem_strdup(text);
    }
    return status_of(*member == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static struct status scalar_parse(const struct config_key *k, const struct yamlnode *n,
                                  void *member, struct errmsg *msg)
{
    uint64_t value = 0;
    bool on = false;
    TRY(k->check != nullptr ? k->check(n->text, msg) : status_ok());
    TRY(k->words != nullptr ? word_parse(k->words, n->text, &value, msg) : status_ok());
    switch (k->kind) {
    case CONFIG_NAME:
        return name_parse("the name", n->text, strlen(n->text), member, msg);
    case CONFIG_TEXT:
        return config_text_default(member, n->text);
    case CONFIG_PARSED:
        return k->parse(n, member, msg);
    case CONFIG_NUMBER:
        TRY(number_parse(k, n->text, &value, msg));
        break;
    case CONFIG_SWITCH:
        if (!yamldoc_bool(n->text, &on)) {
            char quoted[QUOTE_STRING_BYTES];
            text_quote(n->text, strlen(n->text), quoted);
            return status_fail(msg, STATUS_INVALID, "\"%s\" is not true or false", quoted);
        }
        value = on != k->negated;
        break;
    default:
        CHECK(k->kind == CONFIG_WORD);
    }
    integer_set(member, k->size, value);
    return status_ok();
}

static struct status default_set(const struct config_key *k, void *member, struct errmsg *msg)
{
    if (k->default_text != nullptr) {
        char text[CONFIG_PATH_BYTES_MAX + 1];
        (void)snprintf(text, sizeof text, "%s", k->default_text);
        return scalar_parse(k, &(struct yamlnode){.text = text}, member, msg);
    }
    if (k->kind == CONFIG_NUMBER && k->shape == CONFIG_ONE) {
        integer_set(member, k->size,
                    k->default_of != nullptr ? k->default_of() : k->default_number);
    }
    return status_ok();
}

/* ---- Lists and records ---- */

/* Whether an earlier entry has the same text. The node is a list entry, or a key of one. */
static bool is_repeated(const struct yamlnode *n)
{
    const struct yamlnode *entry = n->key != nullptr ? n->parent : n;
    for (const struct yamlnode *e = entry->parent->first; e != entry; e = e->next) {
        const struct yamlnode *other = n->key != nullptr ? yamlkeys_value(e, n->key) : e;
        if (other != nullptr && strcmp(other->text, n->text) == 0) {
            return true;
        }
    }
    return false;
}

static struct status record_load(const struct config_loader *l, const struct config_key *keys,
                                 const struct yamlnode *map, char *record);

static struct status value_load(const struct config_loader *l, const struct config_key *k,
                                const struct yamlnode *n, void *member)
{
    if (n->empty) {
        return REFUSE(l, n, "has no value");
    }
    if (k->kind == CONFIG_RECORD) {
        return record_load(l, k->entry, n, member);
    }
    if (n->kind != YAMLNODE_SCALAR) {
        return REFUSE(l, n, "must be a single value");
    }
    if (n->text[0] == '\0') {
        return REFUSE(l, n, "is empty");
    }
    TRY(yamldoc_blame_node(l->doc, n, scalar_parse(k, n, member, l->msg), l->msg));
    return k->unique && is_repeated(n) ? REFUSE(l, n, "%s is given twice", n->text) : status_ok();
}

static struct status list_load(const struct config_loader *l, const struct config_key *k,
                               const struct yamlnode *n, char *record)
{
    const bool fits = n->count >= k->entries_min && n->count <= k->entries_max;
    if (n->kind != (k->keyed ? YAMLNODE_MAP : YAMLNODE_LIST) || (!fits && k->expected != nullptr)) {
        const char *plain = k->keyed ? "a mapping of keys to values" : "a list";
        return REFUSE(l, n, "must be %s", k->expected != nullptr ? k->expected : plain);
    }
    if (!fits) {
        return yamldoc_fail_node(l->doc, n, STATUS_LIMIT, l->msg,
                                 "has %u entries; %u to %u are allowed", n->count, k->entries_min,
                                 k->entries_max);
    }
    char *entries = record + k->offset;
    if (k->shape == CONFIG_LIST && n->count > 0) {
        entries = mem_zalloc(n->count, k->size);
        if (entries == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        memcpy(record + k->offset, &entries, sizeof entries);
    }
    if (k->shape != CONFIG_SET) {
        integer_set(record + k->count_offset, k->count_size, n->count);
    }
    for (const struct yamlnode *e = n->first; e != nullptr; e = e->next) {
        TRY(value_load(l, k, e, entries + (k->shape == CONFIG_SET ? 0 : e->index * k->size)));
    }
    return status_ok();
}

static bool is_required(const struct config_loader *l, const struct config_key *k,
                        const struct yamlnode *map)
{
    return k->required && !(l->partial && map->parent == nullptr);
}

static struct status key_load(const struct config_loader *l, const struct config_key *k,
                              const struct yamlnode *map, char *record)
{
    const struct yamlnode *n = yamlkeys_value(map, k->path);
    const struct yamlnode *alias = k->alias != nullptr ? yamlkeys_value(map, k->alias) : nullptr;
    if (n != nullptr && alias != nullptr) {
        return REFUSE(l, alias, "is an alias of %s, which is also set; remove one of the two keys",
                      k->path);
    }
    n = n != nullptr ? n : alias;
    if (n != nullptr) {
        return k->shape == CONFIG_ONE ? value_load(l, k, n, record + k->offset)
                                      : list_load(l, k, n, record);
    }
    if (is_required(l, k, map)) {
        char path[YAMLDOC_PATH_BYTES];
        yamlnode_path(map, path);
        return status_fail(l->msg, STATUS_INVALID, "%s:%u: %s%s%s: is missing", l->doc->name,
                           map->line, path, path[0] != '\0' ? "." : "", k->path);
    }
    TRY(k->needs_value ? yamlkeys_need_value(l->doc, map, k->path, l->msg) : status_ok());
    return default_set(k, record + k->offset, l->msg);
}

static struct status record_load(const struct config_loader *l, const struct config_key *keys,
                                 const struct yamlnode *map, char *record)
{
    struct yamlkeys known = {.top = map->parent == nullptr};
    for (const struct config_key *k = keys; k->path != nullptr; k++) {
        yamlkeys_add(&known, k->path, is_required(l, k, map));
        if (k->alias != nullptr) {
            yamlkeys_add(&known, k->alias, false);
        }
    }
    TRY(yamlkeys_check(&known, l->doc, map, l->msg));
    for (const struct config_key *k = keys; k->path != nullptr; k++) {
        TRY(key_load(l, k, map, record));
    }
    return status_ok();
}

void config_record_close(const struct config_key *keys, void *record)
{
    for (const struct config_key *k = keys; k->path != nullptr; k++) {
        char *entries = (char *)record + k->offset;
        size_t count = 1;
        if (k->count_size != 0) {
            const void *at = (char *)record + k->count_offset;
            count = k->count_size == sizeof(uint32_t) ? *(const uint32_t *)at : *(const size_t *)at;
        }
        if (k->shape == CONFIG_LIST) {
            memcpy(&entries, (char *)record + k->offset, sizeof entries);
        }
        for (size_t i = 0; i < count; i++) {
            void *entry = entries + i * k->size;
            if (k->kind == CONFIG_TEXT) {
                mem_free(*(char **)entry);
            } else if (k->kind == CONFIG_RECORD) {
                config_record_close(k->entry, entry);
            }
        }
        if (k->shape == CONFIG_LIST) {
            mem_free(entries);
        }
    }
}

/* ---- The file ---- */

bool config_has_values(const struct yamlnode *map)
{
    const struct yamlnode *n = map != nullptr ? map->first : nullptr;
    while (n != nullptr && n->empty) {
        n = n->next;
    }
    return n != nullptr;
}

static struct status document_load(const struct config_table *t, const struct yamldoc *d,
                                   void *record, struct errmsg *msg)
{
    const struct config_loader l = {.doc = d, .partial = t->partial, .msg = msg};
    TRY(d->root != nullptr ? record_load(&l, t->keys, d->root, record) : status_ok());
    return config_has_values(d->root) ? t->finish(d, record, msg)
                                      : status_fail(msg, STATUS_INVALID, "%s: is empty", d->name);
}

struct status config_table_take(const struct config_table *t, struct yamldoc *d, void *out,
                                struct errmsg *msg)
{
    void *record = mem_zalloc(1, t->size);
    struct status s =
        record != nullptr ? document_load(t, d, record, msg) : status_of(STATUS_NOMEM);
    if (s.code == STATUS_NOMEM) {
        s = status_fail(msg, STATUS_NOMEM, "%s: out of memory", d->name);
    }
    yamldoc_close(d);
    if (!status_is_ok(s)) {
        config_table_free(t, record);
        return s;
    }
    memcpy(out, &record, sizeof record);
    return s;
}

void config_table_free(const struct config_table *t, void *record)
{
    if (record == nullptr) {
        return;
    }
    if (t->close != nullptr) {
        t->close(record);
    }
    config_record_close(t->keys, record);
    mem_free(record);
}
