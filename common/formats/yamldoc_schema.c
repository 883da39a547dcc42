/* Checks a document against a libcyaml schema, and loads and saves the struct that it describes. */
#include "common/formats/yamldoc.h"

#include "common/check.h"
#include "common/formats/yamldoc_internal.h"
#include "common/mem.h"
#include "common/nearest.h"

#include <inttypes.h>
#include <string.h>

/* ---- The schema ---- */

static struct status check_value(const struct yamldoc *d, const struct yamlnode *n,
                                 const cyaml_schema_value_t *schema, struct errmsg *msg);

static const cyaml_schema_field_t *field_find(const cyaml_schema_field_t *fields, const char *key)
{
    for (; fields->key != NULL; fields++) {
        if (strcmp(fields->key, key) == 0) {
            return fields;
        }
    }
    return NULL;
}

static bool has_child(const struct yamlnode *n, const char *key)
{
    for (const struct yamlnode *c = n->first; c != NULL; c = c->next) {
        if (strcmp(c->key, key) == 0) {
            return true;
        }
    }
    return false;
}

static struct status check_map(const struct yamldoc *d, const struct yamlnode *n,
                               const cyaml_schema_field_t *fields, struct errmsg *msg)
{
    if (n->kind != YAMLNODE_MAP) {
        return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "must be a mapping of keys to values");
    }
    for (const struct yamlnode *c = n->first; c != NULL; c = c->next) {
        const cyaml_schema_field_t *field = field_find(fields, c->key);
        if (field == NULL) {
            struct nearest near = nearest_to(c->key);
            for (field = fields; field->key != NULL; field++) {
                nearest_offer(&near, field->key);
            }
            return yamldoc_unknown_key(d, c, near.name, msg);
        }
        if (c->empty && (field->value.flags & CYAML_FLAG_OPTIONAL) == 0) {
            return yamldoc_fail_node(d, c, STATUS_INVALID, msg, "has no value");
        }
        if (!c->empty) {
            TRY(check_value(d, c, &field->value, msg));
        }
    }
    for (; fields->key != NULL; fields++) {
        if ((fields->value.flags & CYAML_FLAG_OPTIONAL) == 0 && !has_child(n, fields->key)) {
            char path[YAMLDOC_PATH_BYTES];
            yamlnode_path(n, path);
            return status_fail(msg, STATUS_INVALID, "%s:%" PRIu32 ": %s%s%s: is missing", d->name,
                               n->line, path, path[0] != '\0' ? "." : "", fields->key);
        }
    }
    return status_ok();
}

static struct status check_text(const struct yamldoc *d, const struct yamlnode *n,
                                const cyaml_schema_value_t *schema, struct errmsg *msg)
{
    if (n->kind != YAMLNODE_SCALAR) {
        return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "must be a single value");
    }
    size_t size = strlen(n->text);
    if (size < schema->string.min) {
        return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "is empty");
    }
    if (size > schema->string.max) {
        return yamldoc_fail_node(d, n, STATUS_LIMIT, msg,
                                 "has %zu bytes, at most %" PRIu32 " are allowed", size,
                                 schema->string.max);
    }
    return status_ok();
}

static struct status check_list(const struct yamldoc *d, const struct yamlnode *n,
                                const cyaml_schema_value_t *schema, struct errmsg *msg)
{
    if (n->kind != YAMLNODE_LIST) {
        return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "must be a list");
    }
    if (n->count < schema->sequence.min || n->count > schema->sequence.max) {
        return yamldoc_fail_node(d, n, STATUS_LIMIT, msg,
                                 "has %" PRIu32 " entries; %" PRIu32 " to %" PRIu32 " are allowed",
                                 n->count, schema->sequence.min, schema->sequence.max);
    }
    for (const struct yamlnode *c = n->first; c != NULL; c = c->next) {
        TRY(check_value(d, c, schema->sequence.entry, msg));
    }
    return status_ok();
}

/* What the schema leaves to others has free keys: there a missing value is a mistake. */
static struct status check_free(const struct yamldoc *d, const struct yamlnode *n,
                                struct errmsg *msg)
{
    for (const struct yamlnode *c = n->first; c != NULL; c = c->next) {
        if (c->empty) {
            return yamldoc_fail_node(d, c, STATUS_INVALID, msg, "has no value");
        }
        TRY(check_free(d, c, msg));
    }
    return status_ok();
}

static struct status check_value(const struct yamldoc *d, const struct yamlnode *n,
                                 const cyaml_schema_value_t *schema, struct errmsg *msg)
{
    switch (schema->type) {
    case CYAML_MAPPING:
        return check_map(d, n, schema->mapping.fields, msg);
    case CYAML_SEQUENCE:
        return check_list(d, n, schema, msg);
    case CYAML_STRING:
        return check_text(d, n, schema, msg);
    default:
        CHECK(schema->type == CYAML_IGNORE);
        return check_free(d, n, msg);
    }
}

/* ---- Keys without a value, which are as good as not there ---- */

/* Takes them out of the maps; false: there are none. */
static bool empty_drop(struct yamlnode *n)
{
    bool any = false;
    struct yamlnode *last = NULL;
    for (struct yamlnode *c = n->first, *next; c != NULL; c = next) {
        next = c->next;
        if (!c->empty) {
            any = empty_drop(c) || any;
            last = c;
            continue;
        }
        *(last != NULL ? &last->next : &n->first) = next;
        n->count--;
        c->next = NULL;
        c->parent = NULL;
        yamlnode_free(c);
        any = true;
    }
    n->last = last;
    return any;
}

static struct status text_write(const char *text, struct buffer *out)
{
    TRY(buffer_append(out, "\"", 1));
    for (const unsigned char *at = (const unsigned char *)text; *at != '\0';) {
        /* C1, line and paragraph separators, the byte-order mark: only escaped are they what they
         * were. All others stand as they are. */
        if (*at == '"' || *at == '\\') {
            TRY(buffer_printf(out, "\\%c", *at++));
        } else if (*at == '\n' || *at == '\t') {
            TRY(buffer_printf(out, "\\%c", *at++ == '\n' ? 'n' : 't'));
        } else if (at[0] == 0xC2 && at[1] < 0xA0) {
            TRY(buffer_printf(out, "\\x%02x", at[1]));
            at += 2;
        } else if (at[0] == 0xE2 && at[1] == 0x80 && (at[2] == 0xA8 || at[2] == 0xA9)) {
            TRY(buffer_printf(out, "\\u20%x", at[2] - 0x80U));
            at += 3;
        } else if (at[0] == 0xEF && at[1] == 0xBB && at[2] == 0xBF) {
            TRY(buffer_printf(out, "\\ufeff"));
            at += 3;
        } else {
            TRY(buffer_append(out, at++, 1));
        }
    }
    return buffer_append(out, "\"", 1);
}

/* The tree as YAML on one line; its depth is bounded. */
static struct status tree_write(const struct yamlnode *n, struct buffer *out)
{
    if (n->kind == YAMLNODE_SCALAR) {
        return text_write(n->text, out);
    }
    bool map = n->kind == YAMLNODE_MAP;
    TRY(buffer_append(out, map ? "{" : "[", 1));
    for (const struct yamlnode *c = n->first; c != NULL; c = c->next) {
        if (map) {
            TRY(text_write(c->key, out));
            TRY(buffer_append(out, ": ", 2));
        }
        TRY(tree_write(c, out));
        TRY(buffer_append(out, ", ", c->next != NULL ? 2 : 0));
    }
    return buffer_append(out, map ? "}" : "]", 1);
}

/* libcyaml reads the bytes again: they must say the same. */
static struct status empty_forget(struct yamldoc *d)
{
    struct buffer text = {0};
    if (!empty_drop(d->root)) {
        return status_ok();
    }
    struct status s = tree_write(d->root, &text);
    if (!status_is_ok(s)) {
        buffer_close(&text);
        return s;
    }
    mem_free(d->bytes);
    d->bytes = text.data;
    d->size = text.size;
    return status_ok();
}

/* ---- libcyaml ---- */

static void *cyaml_memory(void *ctx, void *p, size_t size)
{
    (void)ctx;
    if (size == 0) {
        mem_free(p);
        return NULL;
    }
    return mem_realloc(p, size);
}

static const cyaml_config_t cyaml_settings = {
    .mem_fn = cyaml_memory,
    .log_level = CYAML_LOG_ERROR,
    .flags = CYAML_CFG_NO_ALIAS,
};

struct status yamldoc_load(struct yamldoc *d, const cyaml_schema_value_t *schema, void **out,
                           struct errmsg *msg)
{
    CHECK(schema->type == CYAML_MAPPING);
    if (d->root == NULL) {
        return status_fail(msg, STATUS_INVALID, "%s: is empty", d->name);
    }
    TRY(check_value(d, d->root, schema, msg));
    TRY(empty_forget(d));
    if (d->root->count == 0) {
        return status_fail(msg, STATUS_INVALID, "%s: is empty", d->name);
    }
    cyaml_data_t *loaded = NULL;
    cyaml_err_t error = cyaml_load_data(d->bytes, d->size, &cyaml_settings, schema, &loaded, NULL);
    if (error != CYAML_OK || loaded == NULL) {
        enum status_code code = error == CYAML_ERR_OOM ? STATUS_NOMEM : STATUS_INVALID;
        return status_fail(msg, code, "%s: %s", d->name,
                           code == STATUS_NOMEM ? status_text(code) : cyaml_strerror(error));
    }
    *out = loaded;
    return status_ok();
}

void yamldoc_unload(const cyaml_schema_value_t *schema, void *loaded)
{
    if (loaded != NULL) {
        cyaml_err_t error = cyaml_free(&cyaml_settings, schema, loaded, 0);
        CHECK(error == CYAML_OK);
    }
}

struct status yamldoc_save(const cyaml_schema_value_t *schema, const void *from, struct buffer *out)
{
    char *text = NULL;
    size_t size = 0;
    cyaml_err_t error = cyaml_save_data(&text, &size, &cyaml_settings, schema, from, 0);
    if (error != CYAML_OK) {
        return status_of(error == CYAML_ERR_OOM ? STATUS_NOMEM : STATUS_INVALID);
    }
    struct status s =
        size > YAMLDOC_BYTES_MAX ? status_of(STATUS_LIMIT) : buffer_append(out, text, size);
    mem_free(text);
    return s;
}

/* ---- Amounts ---- */

static struct status number_take(const struct yamldoc *d, const struct yamldoc_number *row,
                                 const char *text, uint8_t *out, struct errmsg *msg)
{
    uint64_t value;
    struct status s = unit_parse(row->unit, text, strlen(text), &value, msg);
    if (!status_is_ok(s)) {
        return yamldoc_blame(d, row->path, s, msg);
    }
    if (value < row->min || value > row->max) {
        char min[UNIT_STRING_BYTES];
        char max[UNIT_STRING_BYTES];
        unit_format(row->unit, row->min, min);
        unit_format(row->unit, row->max, max);
        return yamldoc_fail(d, row->path, STATUS_LIMIT, msg,
                            "%s is out of range; %s to %s are allowed", text, min, max);
    }
    if (row->out_size == sizeof(uint32_t)) {
        CHECK(row->max <= UINT32_MAX);
        uint32_t narrow = (uint32_t)value;
        memcpy(out, &narrow, sizeof narrow);
    } else {
        CHECK(row->out_size == sizeof value);
        memcpy(out, &value, sizeof value);
    }
    return status_ok();
}

struct status yamldoc_numbers(const struct yamldoc *d, const struct yamldoc_number *rows,
                              size_t count, const void *raw, void *out, struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        const char *text;
        memcpy(&text, (const uint8_t *)raw + rows[i].text_offset, sizeof text);
        if (text != NULL) {
            TRY(number_take(d, &rows[i], text, (uint8_t *)out + rows[i].out_offset, msg));
        }
    }
    return status_ok();
}
