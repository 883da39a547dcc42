#include "cli/cluster_file/live_entries.h"

#include "cli/cluster_file/entry_checks.h"
#include "cli/common/backup_source.h"
#include "cli/common/webhook_files.h"
#include "cli/remote/host_setup.h"
#include "cli/remote/up_storage.h"
#include "common/dates.h"
#include "common/mem.h"
#include "proto/probe.h"
#include "proto/volumes.h"
#include "scheduler/backup/s3.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/cluster_architecture.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"

#include <string.h>

struct live_entries_reading {
    struct live_entries *live;
    struct entries *all;
    struct cluster_view *view;
    struct cluster_file *file;
    struct records own; /* the bindings of the caller, also through groups */
    int code;
};

struct status live_entries_ask(struct entries *keeper, struct cluster_view *v, const char *what,
                               const char *name, struct records *out, struct errmsg *msg)
{
    struct arena a = {};
    struct records got = {.rows_count = 0};
    const struct status s = cli_records_ask(v->link.client, what, name, &a, &got, msg);
    *out = (struct records){.rows_count = status_is_ok(s) ? got.rows_count : 0};
    out->rows = mem_must(arena_zalloc(&keeper->arena, out->rows_count + 1, sizeof *out->rows));
    for (size_t i = 0; i < out->rows_count; i++) {
        struct record *row = &out->rows[i];
        row->fields_count = got.rows[i].fields_count;
        row->fields =
            mem_must(arena_zalloc(&keeper->arena, row->fields_count + 1, sizeof *row->fields));
        for (size_t k = 0; k < row->fields_count; k++) {
            row->fields[k] = got.rows[i].fields[k];
            row->fields[k].key = entries_text(keeper, "%s", row->fields[k].key);
            row->fields[k].value = entries_text(keeper, "%s", row->fields[k].value);
        }
    }
    arena_close(&a);
    return s;
}

static bool ask(struct live_entries_reading *r, const char *what, const char *name,
                struct records *out)
{
    struct errmsg msg = {.text = ""};
    const struct status s = live_entries_ask(r->all, r->view, what, name, out, &msg);
    r->code = status_is_ok(s) ? r->code : cli_fail(s, msg.text);
    return status_is_ok(s);
}

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* ---- Fields ---- */

/* A record has an amount as a number if its key names the unit. */
static const char *amount_of(struct entries *all, const struct field_row *row, const char *text,
                             bool *is_zero)
{
    uint64_t amount = 0;
    status_ignore(unit_parse(row->shown != nullptr ? UNIT_COUNT : row->unit, text, strlen(text),
                             &amount, nullptr));
    *is_zero = amount == 0;
    return entries_amount(all, row->unit, amount);
}

static void fields_take(struct entries *all, struct entry *e, const struct record *from)
{
    for (const struct field_row *row = field_rows; row->key != nullptr; row++) {
        const char *text = record_value(from, row->shown != nullptr ? row->shown : row->key);
        const bool yes = strcmp(text, "true") == 0;
        bool is_default = text[0] == '\0';
        if (row->kind != e->kind || row->type == FIELD_OF_HOSTS || row->type == FIELD_PAIRS) {
            continue;
        }
        if (row->type == FIELD_FILE) {
            const char *stem =
                e->name[0] == '\0' ? entry_kind_name(e->kind) : e->name + strspn(e->name, "*.");
            entry_put(all, e, row, yes ? FIELD_STORED : "",
                      yes ? entries_text(all, "%s.%s", stem, row->key) : nullptr);
        } else if (row->type == FIELD_SWITCH || row->type == FIELD_FLAG) {
            text = yes ? "yes" : "no";
            entry_put(all, e, row, text, yes != (strcmp(row->key, "images") == 0) ? text : nullptr);
        } else {
            text = row->type == FIELD_AMOUNT ? amount_of(all, row, text, &is_default) : text;
            entry_put(all, e, row, text, is_default ? nullptr : text);
        }
    }
}

static void field_set(struct entry *e, const char *key, const char *value, const char *given)
{
    entry_field(e, key)->value = value;
    entry_field(e, key)->given = given;
}

static void flag_set(struct entry *e, const char *key, bool yes)
{
    field_set(e, key, yes ? "yes" : "no", yes ? "yes" : nullptr);
}

static struct entry *entry_take(struct live_entries_reading *r, enum entry_kind kind,
                                const char *name, const struct record *from)
{
    struct entry *e = entries_add(r->all, kind, name);
    fields_take(r->all, e, from);
    return e;
}

/* ---- Kinds ---- */

static void role_take(struct live_entries_reading *r, const struct record *row)
{
    if (!record_is(row, "built_in", "true")) {
        (void)entry_take(r, ENTRY_ROLE, record_value(row, "role"), row);
    }
}

static bool is_listed(const struct live_entries_reading *r, enum entry_kind kind, const char *name)
{
    return r->file != nullptr && entries_find(&r->file->entries, kind, name) != nullptr;
}

static void namespace_take(struct live_entries_reading *r, const struct record *row)
{
    const char *name = record_value(row, "namespace");
    if (strcmp(name, PROBE_NAMESPACE) != 0 || is_listed(r, ENTRY_NAMESPACE, name)) {
        entry_take(r, ENTRY_NAMESPACE, name, row)->stays = "it may hold data";
    }
}

static void sso_take(struct live_entries_reading *r, const struct record *row)
{
    const char *port = strrchr(record_value(row, "redirect_uri"), ':');
    if (record_is(row, "enabled", "true") && port != nullptr) {
        struct entry *e = entry_take(r, ENTRY_SSO, "", row);
        port = entries_text(r->all, "%.*s", (int)strcspn(port + 1, "/"), port + 1);
        field_set(e, "port", port, port);
        const struct sso_options defaults = {{nullptr}};
        for (enum sso_option i = 0; i < SSO_OPTION_COUNT_; i++) {
            struct entry_field *f = entry_field(e, sso_option_key(i));
            if (f != nullptr && strcmp(f->value, sso_option_get(&defaults, i)) == 0) {
                f->given = nullptr;
            }
        }
    }
}

/* Why Skep itself has made the binding; NULL: a user has. */
static const char *automatic_reason(const struct entry *e, const struct record *row)
{
    const bool is_timer = begins(e->user, SERVICE_EXERCISE_USER);
    if (strcmp(e->scope, PROBE_NAMESPACE) == 0) {
        return "it is for exercises";
    }
    if ((is_timer || begins(e->user, SERVICE_POOL_USER)) && strcmp(e->role, "operator") == 0) {
        return "a service of a host has it";
    }
    return begins(e->user, ACCESS_CALLER_PREFIX) && strcmp(e->role, "invoker") == 0 &&
                   begins(record_value(row, "reason"), "calls of ")
               ? "a deploy has made it"
               : nullptr;
}

/* A file has only permanent bindings, so the name of a temporary binding matches none of them. */
static struct entry *access_take(struct live_entries_reading *r, const struct record *row)
{
    char date[DATE_STRING_BYTES];
    struct entry *e = entries_add_binding(r->all, record_value(row, "user"),
                                          record_value(row, "role"), record_value(row, "scope"));
    if (record_number(row, "until_ms") != 0) {
        date_format(record_number(row, "until_ms"), date);
        e->name = entries_text(r->all, "%s until %s", e->name, date);
        e->is_unlisted = true;
    }
    return e;
}

static void binding_take(struct live_entries_reading *r, const struct record *row)
{
    struct entry *e = access_take(r, row);
    const char *automatic = automatic_reason(e, row);
    e->id = record_value(row, "id");
    const bool is_own = records_find(&r->own, "id", e->id) != nullptr;
    e->stays = automatic != nullptr                    ? automatic
               : is_own                                ? "it is your own"
               : e->is_unlisted                        ? "it is temporary"
               : begins(e->user, ACCESS_CALLER_PREFIX) ? "a function has it"
                                                       : nullptr;
    e->is_expected = automatic != nullptr || is_own;
    e->is_unlisted =
        e->is_unlisted || automatic != nullptr || begins(e->scope, PROBE_NAMESPACE "/");
}

static bool reads_access(const struct record *permissions)
{
    return strstr(record_value(permissions, "may"), "access.read") != nullptr;
}

bool live_entries_sees_access(const struct live_entries *l, const char *scope)
{
    const struct record *own = records_find(&l->permissions, "scope", scope);
    return l->permissions.rows_count == 0 ||
           reads_access(own != nullptr ? own : l->permissions.rows);
}

static bool tokens_read(struct live_entries_reading *r)
{
    struct records tokens = {.rows_count = 0}, *permissions = &r->live->permissions;
    bool may = false;
    if (!ask(r, "permissions", "", permissions)) {
        return false;
    }
    for (size_t i = 0; i < permissions->rows_count; i++) {
        may = may || reads_access(&permissions->rows[i]);
    }
    if (may && !ask(r, "api_tokens", "", &tokens)) {
        return false;
    }
    for (size_t i = 0; i < tokens.rows_count; i++) {
        if (!record_is(&tokens.rows[i], "state", "expired")) {
            struct entry *e = access_take(r, &tokens.rows[i]);
            e->stays = "it is an API token";
            e->is_expected = true;
        }
    }
    return true;
}

static void setting_take(struct live_entries_reading *r, const struct record *row)
{
    const char *key = record_value(row, "key");
    /* The leader or skep cluster up sets these values, so no file has to. */
    const bool is_own =
        strcmp(key, ARCHITECTURE_SETTING) == 0 || strcmp(key, GATEWAY_NAMES_SETTING) == 0 ||
        strncmp(key, GATEWAY_SETTINGS, strlen(GATEWAY_SETTINGS)) == 0 ||
        (strcmp(key, SHARED_SETTING) == 0 && record_is(row, "value", LOCAL_VOLUMES));
    if (is_own && r->file != nullptr && !is_listed(r, ENTRY_SETTING, key)) {
        return;
    }
    if (entry_checks_allow_setting(key) &&
        status_is_ok(setting_check(key, record_value(row, "value"), nullptr))) {
        entry_take(r, ENTRY_SETTING, key, row)->stays =
            setting_guards_retention(key)                ? "it decides how data is kept"
            : strcmp(key, "cluster.finalize_after") == 0 ? "without it, an upgrade becomes final"
                                                         : nullptr;
    }
}

static void domain_take(struct live_entries_reading *r, const struct record *row)
{
    char date[DATE_STRING_BYTES];
    struct entry *e = entry_take(r, ENTRY_DOMAIN, record_value(row, "name"), row);
    date_format(record_number(row, "expires_ms"), date);
    if (record_is(row, "certificate", "true")) {
        entry_field(e, "certificate")->value = entries_text(r->all, "until %s", date);
    }
    if (record_is(row, "namespace", NAMESPACE_DEFAULT)) {
        entry_field(e, "in")->given = nullptr;
    }
    e->stays = record_number(row, "functions") > 0 ? "functions use it" : nullptr;
}

static void pairs_take(struct live_entries_reading *r, struct entry *e, const char *key,
                       const struct records *pairs)
{
    for (const struct record *p = pairs->rows; p < pairs->rows + pairs->rows_count; p++) {
        if (record_is(p, "of", key)) {
            const char *value = record_value(p, "value");
            entry_put(r->all, e, field_row_find(ENTRY_POOL, key), value, value)->key =
                entries_text(r->all, "%s.%s", key, record_value(p, "key"));
        }
    }
}

static void pool_take(struct live_entries_reading *r, const struct record *listed)
{
    struct records whole, pairs;
    if (record_is(listed, "state", "deleting") ||
        !ask(r, "pool", record_value(listed, "name"), &whole) || whole.rows_count == 0 ||
        !ask(r, "pool_pairs", record_value(listed, "name"), &pairs)) {
        return;
    }
    const struct record *row = whole.rows;
    struct entry *e = entry_take(r, ENTRY_POOL, record_value(row, "name"), row);
    const bool is_managed = record_is(row, "kind", "managed");
    flag_set(e, "external", !is_managed);
    if (record_number(row, "max") == 0) {
        field_set(e, "max", is_managed ? "0" : "none", is_managed ? "0" : nullptr);
    }
    if (record_is(row, "boot_max_auto", "true")) {
        field_set(e, "boot_max", entries_amount(r->all, UNIT_DURATION, 0), nullptr);
    }
    if (record_is(row, "spare", "95%")) {
        entry_field(e, "spare")->given = nullptr;
    }
    for (struct entry_field *f = e->fields; f != nullptr && record_is(row, "size_from", "node");
         f = f->next) {
        f->value = f->row->of_size ? nullptr : f->value;
        f->given = f->row->of_size ? nullptr : f->given;
    }
    pairs_take(r, e, "labels", &pairs);
    pairs_take(r, e, "options", &pairs);
    e->stays = record_number(row, "machines") > 0 ? "it has machines" : nullptr;
}

/* Asks whether the cluster has the content of the file with that key. The leader does not say if
 * its configuration names the credentials, and both values then stay FIELD_STORED. */
static void bucket_file_compare(struct live_entries_reading *r, struct entry *e, const char *key)
{
    struct entry_field *has = entry_field(e, key);
    struct entry_field *wanted =
        r->file != nullptr ? entry_field(r->file->entries.of_kind[ENTRY_BACKUP], key) : nullptr;
    if (wanted == nullptr || wanted->given == nullptr) {
        return;
    }
    wanted->value = FIELD_STORED; /* The cluster may have changed since an earlier reading. */
    const bool is_ca = strcmp(key, "endpoint_ca") == 0;
    struct config_backup b = {.to = nullptr};
    struct errmsg msg;
    if (has->given != nullptr &&
        status_is_ok(backup_files_read(is_ca ? nullptr : wanted->given,
                                       is_ca ? wanted->given : nullptr, &b, &msg))) {
        char fingerprint[S3_FINGERPRINT_BYTES];
        struct records found;
        s3_fingerprint(is_ca ? b.endpoint_ca_text : b.credentials_text, fingerprint);
        if (ask(r, "backup_schedule", fingerprint, &found) && found.rows_count > 0 &&
            !record_is(found.rows, "matches", "")) {
            wanted->value = wanted->given;
            has->value = record_is(found.rows, "matches", "true") ? wanted->value : has->value;
        }
    }
    config_backup_close(&b);
}

/* A schedule that a restore has brought is not active until it is set again. */
static void backup_take(struct live_entries_reading *r, const struct record *row)
{
    struct entry *e = entry_take(r, ENTRY_BACKUP, "", row);
    const bool by_role = record_is(row, "credentials", "(instance role)");
    flag_set(e, "no_payloads", record_is(row, "payloads", "no"));
    flag_set(e, "instance_role", by_role);
    if (!by_role && !record_is(row, "credentials", "")) {
        field_set(e, "credentials", FIELD_STORED, "backup.credentials");
    }
    bucket_file_compare(r, e, "credentials");
    bucket_file_compare(r, e, "endpoint_ca");
    if (!record_is(row, "active", "true")) {
        entry_field(e, "to")->value = "(not active)";
    }
}

/* Asks whether the cluster has the URL and the CA of these files. */
static bool webhook_matches(struct live_entries_reading *r, const char *name, const char *url_path,
                            const char *ca_path)
{
    struct webhook_files f = {.url = {}};
    struct errmsg msg;
    char fingerprint[DIGEST_STRING_BYTES];
    struct records found;
    const bool asked = status_is_ok(webhook_files_read(&f, url_path, ca_path, &msg)) &&
                       status_is_ok(webhook_fingerprint((const char *)f.url.data,
                                                        (const char *)f.ca.data, fingerprint)) &&
                       ask(r, "webhooks", fingerprint, &found);
    webhook_files_close(&f);
    const struct record *row = asked ? records_find(&found, "name", name) : nullptr;
    return row != nullptr && record_is(row, "matches", "true");
}

/* The URL and its CA are replaced together, so a file that omits the CA removes it. */
static void webhook_take(struct live_entries_reading *r, const struct record *row)
{
    if (record_is(row, "state", "unset")) {
        return;
    }
    struct entry *e = entry_take(r, ENTRY_WEBHOOK, record_value(row, "name"), row);
    field_set(e, "url_file", FIELD_STORED, entries_text(r->all, "%s.url", e->name));
    const struct entry *wanted =
        r->file != nullptr ? entries_find(&r->file->entries, ENTRY_WEBHOOK, e->name) : nullptr;
    const struct entry_field *url = entry_field(wanted, "url_file"),
                             *ca = entry_field(wanted, "ca");
    if (url == nullptr || url->given == nullptr) {
        return;
    }
    /* The URL cannot be compared without its CA's file, so the change asks for that file. */
    const bool lacks_ca = ca != nullptr && ca->given == nullptr;
    if (!lacks_ca) {
        entry_field(e, "ca")->given = nullptr;
    }
    if (lacks_ca || !webhook_matches(r, e->name, url->given, ca != nullptr ? ca->given : nullptr)) {
        entry_field(e, "url_file")->value = record_is(row, "state", "paused") ? "paused" : "other";
    }
}

static const struct {
    const char *query;
    void (*take)(struct live_entries_reading *r, const struct record *row);
    const char *sections[2]; /* of a file that needs the query */
} kinds[ENTRY_KINDS] = {
    [ENTRY_ROLE] = {"roles", role_take, {"roles"}},
    [ENTRY_NAMESPACE] = {"namespaces", namespace_take, {"namespaces", "domains"}},
    [ENTRY_SSO] = {"sso", sso_take, {"sso"}},
    [ENTRY_BINDING] = {"bindings", binding_take, {"access", "namespaces"}},
    [ENTRY_SETTING] = {"settings", setting_take, {"settings", "namespaces"}},
    [ENTRY_DOMAIN] = {"domains", domain_take, {"domains"}},
    [ENTRY_POOL] = {"pools", pool_take, {"pools"}},
    [ENTRY_BACKUP] = {"backup_schedule", backup_take, {"backup"}},
    [ENTRY_WEBHOOK] = {"webhooks", webhook_take, {"webhooks"}},
};

static bool is_needed(const struct cluster_file *file, enum entry_kind kind)
{
    const char *const *sections = kinds[kind].sections;
    return file == nullptr || yamlnode_child(file->doc->root, sections[0]) != nullptr ||
           (sections[1] != nullptr && yamlnode_child(file->doc->root, sections[1]) != nullptr) ||
           ((kind == ENTRY_ROLE || kind == ENTRY_SSO) &&
            file->entries.of_kind[ENTRY_BINDING] != nullptr) ||
           (kind == ENTRY_BINDING && yamlnode_child(file->doc->root, "roles") != nullptr);
}

static bool kind_read(struct live_entries_reading *r, enum entry_kind kind)
{
    struct records found = {.rows_count = 0};
    struct errmsg msg = {.text = ""};
    if (kind == ENTRY_BACKUP) { /* There may be no schedule. */
        const struct status s =
            live_entries_ask(r->all, r->view, kinds[kind].query, "", &found, &msg);
        r->code = status_is_ok(s) || s.code == STATUS_NOT_FOUND ? CLI_DONE : cli_fail(s, msg.text);
    } else if (!ask(r, kinds[kind].query, "", &found)) {
        return false;
    }
    for (size_t i = 0; i < found.rows_count && r->code == CLI_DONE; i++) {
        kinds[kind].take(r, &found.rows[i]);
    }
    return r->code == CLI_DONE;
}

/* The leader grants a role to the user who has logged in with an address, or to the name that such
 * a login will get. */
static bool addresses_resolve(struct live_entries_reading *r)
{
    struct records users = {.rows = nullptr};
    bool asked = false;
    for (struct entry *e = r->file != nullptr ? r->file->entries.of_kind[ENTRY_BINDING] : nullptr;
         e != nullptr; e = e->next) {
        if (strchr(e->user, '@') == nullptr) {
            continue;
        }
        if (!asked && !ask(r, "sso_users", "", &users)) {
            return false;
        }
        asked = true;
        struct name name = sso_user_name(e->user);
        const char *user = name.text;
        for (size_t i = 0; i < users.rows_count; i++) {
            user = strcasecmp(record_value(&users.rows[i], "email"), e->user) == 0
                       ? record_value(&users.rows[i], "user")
                       : user;
        }
        entry_set_user(&r->file->entries, e, user);
    }
    return true;
}

bool live_entries_read(struct live_entries *l, struct cluster_view *v, struct cluster_file *file,
                       int *code)
{
    struct live_entries_reading r = {.live = l, .all = &l->entries, .view = v, .file = file};
    struct records me;
    l->permissions = (struct records){.rows_count = 0};
    bool good = ask(&r, "whoami", "", &me) && addresses_resolve(&r);
    l->caller = good && me.rows_count > 0 ? record_value(me.rows, "user") : "";
    good = good && (!is_needed(file, ENTRY_BINDING) || ask(&r, "bindings", l->caller, &r.own));
    for (enum entry_kind kind = 0; kind < ENTRY_KINDS && good; kind++) {
        good = !is_needed(file, kind) || kind_read(&r, kind);
    }
    good = good && (!is_needed(file, ENTRY_BINDING) || tokens_read(&r));
    *code = r.code;
    return good;
}

void live_entries_of_new(struct live_entries *l, const char *root)
{
    l->caller = entries_text(&l->entries, "%s", root);
    fields_take(&l->entries, entries_add(&l->entries, ENTRY_NAMESPACE, NAMESPACE_DEFAULT),
                &(struct record){.fields_count = 0});
    struct entry *own = entries_add_binding(&l->entries, root, "root", access_cluster.text);
    own->stays = "it is your own";
    own->is_expected = true;
}
