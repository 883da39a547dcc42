#include "cli/cluster_file/entries.h"

#include "common/mem.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <utlist.h>

const struct field_row field_rows[] = {
    {ENTRY_ROLE, "may", .type = FIELD_LIST},
    {ENTRY_NAMESPACE, "private", .type = FIELD_SWITCH},
    {ENTRY_NAMESPACE, "gvisor", .type = FIELD_SWITCH},
    {ENTRY_SSO, "issuer", .type = FIELD_TEXT},
    {ENTRY_SSO, "client", .type = FIELD_TEXT},
    {ENTRY_SSO, "url", .type = FIELD_TEXT},
    {ENTRY_SSO, "client_secret_file", FIELD_FILE, .shown = "client_secret"},
    {ENTRY_SSO, "ca", .type = FIELD_FILE},
    {ENTRY_SSO, "strong", .type = FIELD_LIST},
    {ENTRY_SSO, "strength_claim", .type = FIELD_TEXT},
    {ENTRY_SSO, "max_age", FIELD_AMOUNT, .unit = UNIT_DURATION},
    {ENTRY_SSO, "valid", FIELD_AMOUNT, .unit = UNIT_DURATION},
    {ENTRY_SSO, "name_claim", .type = FIELD_TEXT},
    {ENTRY_SSO, "groups_claim", .type = FIELD_TEXT},
    {ENTRY_SSO, "scopes", .type = FIELD_LIST},
    {ENTRY_SSO, "port", FIELD_AMOUNT, .unit = UNIT_COUNT},
    {ENTRY_SETTING, "value", .type = FIELD_TEXT},
    {ENTRY_DOMAIN, "in", FIELD_TEXT, .shown = "namespace"},
    {ENTRY_DOMAIN, "certificate", .type = FIELD_FILE},
    {ENTRY_DOMAIN, "key", FIELD_FILE, .shown = "certificate"},
    {ENTRY_POOL, "min", FIELD_AMOUNT, .unit = UNIT_COUNT},
    {ENTRY_POOL, "max", FIELD_AMOUNT, .unit = UNIT_COUNT},
    {ENTRY_POOL, "external", .type = FIELD_FLAG},
    {ENTRY_POOL, "spare", .type = FIELD_TEXT},
    {ENTRY_POOL, "idle", FIELD_AMOUNT, "idle_ms", .unit = UNIT_DURATION},
    {ENTRY_POOL, "boot_max", FIELD_AMOUNT, "boot_max_ms", .unit = UNIT_DURATION},
    {ENTRY_POOL, "max_age", FIELD_AMOUNT, "max_age_ms", .unit = UNIT_DURATION},
    {ENTRY_POOL, "labels", .type = FIELD_PAIRS},
    {ENTRY_POOL, "options", .type = FIELD_PAIRS},
    {ENTRY_POOL, "cpu", FIELD_AMOUNT, "cpu_millis", UNIT_CPU, .of_size = true},
    {ENTRY_POOL, "memory", FIELD_AMOUNT, "memory_bytes", UNIT_BYTES, .of_size = true},
    {ENTRY_POOL, "gpus", FIELD_AMOUNT, nullptr, UNIT_COUNT, .of_size = true},
    {ENTRY_POOL, "gpu_model", FIELD_TEXT, .of_size = true},
    {ENTRY_POOL, "gpu_memory", FIELD_AMOUNT, "gpu_memory_bytes", UNIT_BYTES, .of_size = true},
    {ENTRY_POOL, "gvisor", FIELD_SWITCH, .of_size = true},
    {ENTRY_POOL, "images", FIELD_SWITCH, .of_size = true},
    {ENTRY_POOL, "egress", FIELD_SWITCH, .of_size = true},
    {ENTRY_POOL, "provider", .type = FIELD_OF_HOSTS},
    {ENTRY_POOL, "archive_url", .type = FIELD_OF_HOSTS},
    {ENTRY_POOL, "archive_sha256", .type = FIELD_OF_HOSTS},
    {ENTRY_POOL, "allow_faults", .type = FIELD_OF_HOSTS},
    {ENTRY_BACKUP, "to", .type = FIELD_TEXT},
    {ENTRY_BACKUP, "every", FIELD_AMOUNT, "every_ms", .unit = UNIT_DURATION},
    {ENTRY_BACKUP, "keep", FIELD_AMOUNT, .unit = UNIT_COUNT},
    {ENTRY_BACKUP, "no_payloads", .type = FIELD_FLAG},
    {ENTRY_BACKUP, "credentials", .type = FIELD_FILE},
    {ENTRY_BACKUP, "instance_role", .type = FIELD_FLAG},
    {ENTRY_BACKUP, "endpoint", .type = FIELD_TEXT},
    {ENTRY_BACKUP, "endpoint_ca", .type = FIELD_FILE},
    {ENTRY_BACKUP, "region", .type = FIELD_TEXT},
    {ENTRY_WEBHOOK, "url_file", .type = FIELD_FILE},
    {ENTRY_WEBHOOK, "ca", .type = FIELD_FILE},
    {.key = nullptr},
};

const char *entry_kind_name(enum entry_kind kind)
{
    static const char *const names[ENTRY_KINDS] = {
        "role", "namespace", "sso", "access", "setting", "domain", "pool", "backup", "webhook"};
    return names[kind];
}

void entries_close(struct entries *all)
{
    arena_close(&all->arena);
    *all = (struct entries){.of_kind = {nullptr}};
}

char *entries_text(struct entries *all, const char *format, ...)
{
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    const size_t size = (size_t)vsnprintf(nullptr, 0, format, args) + 1;
    char *text = mem_must(arena_alloc(&all->arena, size));
    (void)vsnprintf(text, size, format, again);
    va_end(again);
    va_end(args);
    return text;
}

struct entry *entries_add(struct entries *all, enum entry_kind kind, const char *name)
{
    struct entry *e = mem_must(arena_zalloc(&all->arena, 1, sizeof *e));
    e->kind = kind;
    e->name = entries_text(all, "%s", name);
    DL_APPEND(all->of_kind[kind], e);
    return e;
}

void entry_set_user(struct entries *all, struct entry *e, const char *user)
{
    e->user = entries_text(all, "%s", user);
    e->name = entries_text(all, "%s as %s in %s", user, e->role, e->scope);
}

struct entry *entries_add_binding(struct entries *all, const char *user, const char *role,
                                  const char *scope)
{
    struct entry *e = entries_add(all, ENTRY_BINDING, "");
    e->role = entries_text(all, "%s", role);
    e->scope = entries_text(all, "%s", scope);
    entry_set_user(all, e, user);
    return e;
}

struct entry *entries_find(const struct entries *all, enum entry_kind kind, const char *name)
{
    struct entry *e = all->of_kind[kind];
    while (e != nullptr && strcmp(e->name, name) != 0) {
        e = e->next;
    }
    return e;
}

const struct field_row *field_row_find(enum entry_kind kind, const char *key)
{
    const struct field_row *row = field_rows;
    while (row->key != nullptr && (row->kind != kind || strcmp(row->key, key) != 0)) {
        row++;
    }
    return row->key != nullptr ? row : nullptr;
}

struct entry_field *entry_put(struct entries *all, struct entry *e, const struct field_row *row,
                              const char *value, const char *given)
{
    struct entry_field *f = mem_must(arena_zalloc(&all->arena, 1, sizeof *f));
    *f = (struct entry_field){.row = row, .key = row->key, .value = value, .given = given};
    DL_APPEND(e->fields, f);
    return f;
}

struct entry_field *entry_field(const struct entry *e, const char *key)
{
    struct entry_field *f = e != nullptr ? e->fields : nullptr;
    while (f != nullptr && strcmp(f->key, key) != 0) {
        f = f->next;
    }
    return f;
}

const char *entries_amount(struct entries *all, enum unit unit, uint64_t amount)
{
    char text[UNIT_STRING_BYTES];
    unit_format(unit, amount, text);
    return entries_text(all, "%s", text);
}
