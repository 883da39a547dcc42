#include "common/config/config_values.h"

#include "common/fault_kind.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/seal/wrap.h"

#include <stdio.h>
#include <string.h>

struct status path_check(const char *text, struct errmsg *msg)
{
    size_t size = strlen(text);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    if (size > CONFIG_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a path has at most %d bytes, this has %zu",
                           CONFIG_PATH_BYTES_MAX, size);
    }
    if (text[0] != '/') {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not an absolute path", quoted);
    }
    return status_ok();
}

static struct status text_take(const struct text_row *row, char **text, void *out,
                               struct errmsg *msg)
{
    switch (row->kind) {
    case TEXT_NAME:
        return name_parse("the name", *text, strlen(*text), out, msg);
    case TEXT_PATH:
        TRY(path_check(*text, msg));
        break;
    case TEXT_ADDRESS:
    case TEXT_LISTEN:
        TRY(address_check(*text, row->kind == TEXT_LISTEN ? 0 : 1, msg));
        break;
    case TEXT_KEY:
        TRY(cluster_key_check(*text, msg));
        break;
    case TEXT_BACKUP:
        TRY(backup_to_check(*text, msg));
        break;
    case TEXT_ENDPOINT:
        TRY(backup_endpoint_check(*text, msg));
        break;
    case TEXT_REGION:
        TRY(backup_region_check(*text, msg));
        break;
    }
    memcpy(out, text, sizeof *text);
    *text = NULL;
    return status_ok();
}

struct status config_texts_take(const struct yamldoc *d, const struct text_row *rows, size_t count,
                                void *raw, void *out, struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        char **text = (char **)(void *)((uint8_t *)raw + rows[i].text_offset);
        if (*text != NULL) {
            struct status s = text_take(&rows[i], text, (uint8_t *)out + rows[i].out_offset, msg);
            TRY(yamldoc_blame(d, rows[i].path, s, msg));
        }
    }
    return status_ok();
}

struct status config_word_take(const struct yamldoc *d, const char *path, const char *const *words,
                               const char *text, unsigned *out, struct errmsg *msg)
{
    char all[QUOTE_STRING_BYTES] = "";
    if (text == NULL) {
        return status_ok();
    }
    for (unsigned i = 0; words[i] != NULL; i++) {
        if (strcmp(words[i], text) == 0 || (strcmp(words[i], "off") == 0 && yamldoc_off(text))) {
            *out = i;
            return status_ok();
        }
        size_t used = strlen(all);
        (void)snprintf(all + used, sizeof all - used, "%s%s", used > 0 ? ", " : "", words[i]);
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return yamldoc_fail(d, path, STATUS_INVALID, msg, "\"%s\" is not one of %s", quoted, all);
}

struct status config_bool_take(const struct yamldoc *d, const char *path, const char *text,
                               bool *out, struct errmsg *msg)
{
    if (text == NULL || yamldoc_bool(text, out)) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return yamldoc_fail(d, path, STATUS_INVALID, msg, "\"%s\" is not true or false", quoted);
}

const cyaml_schema_field_t config_log_fields[] = {
    YAMLDOC_TEXT("level", struct raw_log, level),
    YAMLDOC_TEXT("format", struct raw_log, format),
    CYAML_FIELD_END,
};

struct status config_log_take(const struct yamldoc *d, const struct raw_log *raw,
                              struct config_log *out, struct errmsg *msg)
{
    static const char *const levels[] = {"debug", "info", "warn", "error", NULL};
    static const char *const formats[] = {"kv", "json", NULL};
    unsigned level = LOG_LEVEL_INFO;
    unsigned format = LOG_FORMAT_KV;
    TRY(config_word_take(d, "log.level", levels, raw->level, &level, msg));
    TRY(config_word_take(d, "log.format", formats, raw->format, &format, msg));
    *out = (struct config_log){(enum log_level)level, (enum log_format)format};
    return status_ok();
}

enum { DRILL_ALLOW_MAX = 32 };

static const cyaml_schema_value_t fault_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 0, YAMLDOC_BYTES_MAX)};

const cyaml_schema_field_t config_drill_fields[] = {
    CYAML_FIELD_SEQUENCE("allow", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_drill, allow,
                         &fault_schema, 0, DRILL_ALLOW_MAX),
    CYAML_FIELD_END,
};

struct status config_drill_take(const struct yamldoc *d, const struct raw_drill *raw,
                                struct config_drill *out, struct errmsg *msg)
{
    for (uint32_t i = 0; i < raw->allow_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        const char *name = raw->allow[i];
        (void)snprintf(path, sizeof path, "drill.allow[%u]", i);
        TRY(yamldoc_blame(d, path, fault_set_add(&out->allow, name, strlen(name), msg), msg));
    }
    return status_ok();
}

void config_warn_without_value(const struct yamldoc *d, const char *const *paths)
{
    for (; *paths != NULL; paths++) {
        const struct yamlnode *n = yamldoc_find(d, *paths);
        if (n != NULL && n->empty) {
            LOG_WARN("a key has no value, so its default applies", LOG_STR("file", d->name),
                     LOG_UINT("line", n->line), LOG_STR("key", *paths));
        }
    }
}

struct status config_nomem_named(const struct yamldoc *d, struct status s, struct errmsg *msg)
{
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "%s: out of memory", d->name)
                                  : s;
}
