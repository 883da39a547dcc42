#include "cli/cluster_file/cluster_file.h"

#include "cli/cluster_file/entry_checks.h"
#include "cli/common/cli.h"
#include "cli/common/webhook_files.h"
#include "common/dates.h"
#include "common/http/certificate.h"
#include "common/mem.h"
#include "common/nearest.h"
#include "common/pki/pki.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/node_selectors.h"

#include <errno.h>
#include <stdcountof.h>
#include <string.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 4 << 20, FILE_NODES_MAX = 1 << 16, ENTRY_KEYS_MAX = 64 };

static const char *const namespace_settings[] = {"cpu",         "gpus",      "images",
                                                 "logs",        "memory",    "queued",
                                                 "running",     "weight",    RESERVED_NODES_WORD,
                                                 CONFINED_WORD, EGRESS_WORD, nullptr};

/* ---- Nodes ---- */

static bool is_among(const char *const *keys, const char *key)
{
    while (*keys != nullptr && strcmp(*keys, key) != 0) {
        keys++;
    }
    return *keys != nullptr;
}

struct status cluster_file_map(const struct cluster_file *f, const struct yamlnode *n,
                               const char *const *keys, struct errmsg *msg)
{
    if (n != nullptr && !n->empty && n->kind != YAMLNODE_MAP) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "expected keys with values");
    }
    for (const struct yamlnode *k = n != nullptr && keys != nullptr ? n->first : nullptr;
         k != nullptr; k = k->next) {
        if (!is_among(keys, k->key)) {
            struct nearest near = nearest_to(k->key);
            for (const char *const *key = keys; *key != nullptr; key++) {
                nearest_offer(&near, *key);
            }
            return yamldoc_unknown_key(f->doc, k, near.name, msg);
        }
    }
    return status_ok();
}

struct status cluster_file_scalar(const struct cluster_file *f, const struct yamlnode *n,
                                  struct errmsg *msg)
{
    if (n->kind != YAMLNODE_SCALAR || strchr(n->text, '\n') != nullptr) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "expected one value on one line");
    }
    return n->empty || n->text[0] == '\0'
               ? yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "needs a value")
               : status_ok();
}

struct status cluster_file_join(struct cluster_file *f, const struct yamlnode *n,
                                const char *separator, const char **out, struct errmsg *msg)
{
    if (n->kind != YAMLNODE_LIST) {
        *out = n->text;
        return cluster_file_scalar(f, n, msg);
    }
    struct buffer text = {};
    struct status s = status_ok();
    for (const struct yamlnode *item = n->first; item != nullptr && status_is_ok(s);
         item = item->next) {
        s = cluster_file_scalar(f, item, msg);
        s = status_is_ok(s)
                ? buffer_printf(&text, "%s%s", item == n->first ? "" : separator, item->text)
                : s;
    }
    *out = entries_text(&f->entries, "%.*s", (int)text.size,
                        text.size > 0 ? (const char *)text.data : "");
    buffer_close(&text);
    return s;
}

struct status cluster_file_path(struct cluster_file *f, const struct yamlnode *n, const char **out,
                                struct errmsg *msg)
{
    TRY(cluster_file_scalar(f, n, msg));
    const char *path = entries_text(&f->entries, "%s%s",
                                    n->text[0] == '/'         ? ""
                                    : f->directory[0] != '\0' ? f->directory
                                                              : "./",
                                    n->text);
    *out = access(path, R_OK) == 0 ? path : nullptr;
    return *out != nullptr || errno == ENOENT
               ? status_ok()
               : yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "%.200s: %s", path,
                                   strerror(errno));
}

struct status cluster_file_certificate(struct cluster_file *f, const char *chain, const char *key,
                                       const char *host, const char **expiry, struct errmsg *msg)
{
    struct buffer pem[2] = {};
    struct http_certificate *c = nullptr;
    struct status s = status_ok();
    for (size_t i = 0; i < 2 && status_is_ok(s); i++) {
        s = input_read(i == 0 ? chain : key, PKI_PEM_BYTES_MAX, &pem[i], msg);
        s = status_is_ok(s) ? buffer_append(&pem[i], "", 1) : s;
    }
    s = status_is_ok(s)
            ? http_certificate_new((const char *)pem[0].data, (const char *)pem[1].data, &c, msg)
            : s;
    if (status_is_ok(s) && host != nullptr && !http_certificate_covers(c, host)) {
        s = status_fail(msg, STATUS_INVALID, "the certificate is not for %.100s", host);
    }
    if (status_is_ok(s)) {
        char date[DATE_STRING_BYTES];
        date_format((uint64_t)http_certificate_expiry_s(c) * 1000, date);
        *expiry = entries_text(&f->entries, "until %s", date);
    }
    http_certificate_free(c);
    buffer_close(&pem[0]);
    secret_close(&pem[1]);
    return s;
}

/* ---- Fields ---- */

static struct status pairs_read(struct cluster_file *f, struct entry *e,
                                const struct field_row *row, const struct yamlnode *n,
                                struct errmsg *msg)
{
    TRY(cluster_file_map(f, n, nullptr, msg));
    for (const struct yamlnode *pair = n->first; pair != nullptr; pair = pair->next) {
        TRY(cluster_file_scalar(f, pair, msg));
        struct entry_field *field =
            entry_put(&f->entries, e, row, pair->text,
                      entries_text(&f->entries, "%s=%s", pair->key, pair->text));
        field->key = entries_text(&f->entries, "%s.%s", row->key, pair->key);
        field->node = pair;
    }
    return status_ok();
}

static struct status value_read(struct cluster_file *f, const struct field_row *row,
                                const struct yamlnode *n, struct entry_field *out,
                                struct errmsg *msg)
{
    bool yes = false;
    uint64_t amount = 0;
    if (row->type == FIELD_FILE) {
        out->value = FIELD_STORED;
        if (row->kind == ENTRY_WEBHOOK && n->kind == YAMLNODE_SCALAR) {
            TRY(yamldoc_blame_node(f->doc, n, webhook_files_check_path(n->text, msg), msg));
        }
        return cluster_file_path(f, n, &out->given, msg);
    }
    if (row->type == FIELD_LIST) {
        TRY(cluster_file_join(f, n, ",", &out->value, msg));
        out->given = out->value;
        return status_ok();
    }
    TRY(cluster_file_scalar(f, n, msg));
    out->value = out->given = n->text;
    if (row->type == FIELD_SWITCH || row->type == FIELD_FLAG) {
        if (!yamldoc_bool(n->text, &yes)) {
            return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "expected yes or no");
        }
        out->value = out->given = yes ? "yes" : "no";
    } else if (row->type == FIELD_AMOUNT) {
        const bool is_word = row->kind == ENTRY_POOL &&
                             (strcmp(n->text, "none") == 0 || strcmp(n->text, "auto") == 0);
        TRY(is_word ? status_ok()
                    : yamldoc_blame_node(
                          f->doc, n, unit_parse(row->unit, n->text, strlen(n->text), &amount, msg),
                          msg));
        out->value = is_word && strcmp(row->key, "max") == 0
                         ? "none"
                         : entries_amount(&f->entries, row->unit, amount);
    }
    return status_ok();
}

static struct status field_read(struct cluster_file *f, struct entry *e,
                                const struct field_row *row, const struct yamlnode *n,
                                struct errmsg *msg)
{
    if (row->type == FIELD_PAIRS) {
        return pairs_read(f, e, row, n, msg);
    }
    if (row->type == FIELD_OF_HOSTS) {
        return status_ok();
    }
    struct entry_field *field = entry_put(&f->entries, e, row, nullptr, nullptr);
    field->node = n;
    struct name space;
    if (e->kind == ENTRY_SETTING && setting_of_namespace(e->name, RESERVED_NODES_WORD, &space)) {
        TRY(cluster_file_join(f, n, ",", &field->given, msg));
        return yamldoc_blame_node(f->doc, n, node_selectors_check(field->given, msg), msg);
    }
    return value_read(f, row, n, field, msg);
}

/* ---- Entries ---- */

static struct status entry_begin(struct cluster_file *f, enum entry_kind kind, const char *name,
                                 const struct yamlnode *n, struct entry **out, struct errmsg *msg)
{
    const struct entry *same = entries_find(&f->entries, kind, name);
    if (same != nullptr) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "line %u has this %s too",
                                 same->node->line, entry_kind_name(kind));
    }
    *out = entries_add(&f->entries, kind, name);
    (*out)->node = n;
    return status_ok();
}

/* others: further keys of the mapping, which the caller reads. */
static struct status entry_read(struct cluster_file *f, enum entry_kind kind, const char *name,
                                const struct yamlnode *n, const char *const *others,
                                struct errmsg *msg)
{
    const char *keys[ENTRY_KEYS_MAX] = {nullptr};
    size_t count = 0;
    struct entry *e = nullptr;
    for (const struct field_row *row = field_rows; row->key != nullptr; row++) {
        keys[count] = row->key;
        count += row->kind == kind;
    }
    for (keys[count] = nullptr; others != nullptr && *others != nullptr; others++) {
        keys[count++] = *others;
    }
    TRY(cluster_file_map(f, n, keys, msg));
    TRY(entry_begin(f, kind, name, n, &e, msg));
    for (const struct yamlnode *value = n->first; value != nullptr; value = value->next) {
        const struct field_row *row = field_row_find(kind, value->key);
        TRY(row != nullptr ? field_read(f, e, row, value, msg) : status_ok());
    }
    return entry_check(f, e, msg);
}

/* An entry whose node is its only value. */
static struct status single_read(struct cluster_file *f, const struct field_row *row,
                                 const char *name, const struct yamlnode *n, struct errmsg *msg)
{
    struct entry *e = nullptr;
    TRY(entry_begin(f, row->kind, name, n, &e, msg));
    TRY(field_read(f, e, row, n, msg));
    return entry_check(f, e, msg);
}

/* The provider's name of a group need not be a valid name. */
static struct status binding_read(struct cluster_file *f, const char *role, const char *scope,
                                  const struct yamlnode *n, struct errmsg *msg)
{
    struct name user;
    TRY(cluster_file_scalar(f, n, msg));
    const struct status parsed = name_parse("user", n->text, strlen(n->text), &user, msg);
    const bool is_group = strncmp(n->text, SSO_GROUP_PREFIX, strlen(SSO_GROUP_PREFIX)) == 0;
    if (!status_is_ok(parsed) && is_group) {
        user = sso_group_name(n->text + strlen(SSO_GROUP_PREFIX));
    } else if (strchr(n->text, '@') == nullptr) {
        TRY(yamldoc_blame_node(
            f->doc, n, status_is_ok(parsed) ? access_person_check(n->text, msg) : parsed, msg));
    }
    struct entry *e = entries_add_binding(&f->entries, is_group ? user.text : n->text, role, scope);
    e->node = n;
    return entries_find(&f->entries, ENTRY_BINDING, e->name) == e
               ? status_ok()
               : yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "is listed twice");
}

static struct status access_read(struct cluster_file *f, const char *scope,
                                 const struct yamlnode *n, struct errmsg *msg)
{
    TRY(cluster_file_map(f, n, nullptr, msg));
    for (const struct yamlnode *role = n != nullptr ? n->first : nullptr; role != nullptr;
         role = role->next) {
        struct name name;
        TRY(yamldoc_blame_node(f->doc, role,
                               name_parse("role", role->key, strlen(role->key), &name, msg), msg));
        TRY(role->kind != YAMLNODE_LIST ? binding_read(f, role->key, scope, role, msg)
                                        : status_ok());
        for (const struct yamlnode *user = role->first; user != nullptr; user = user->next) {
            TRY(binding_read(f, role->key, scope, user, msg));
        }
    }
    return status_ok();
}

static struct status functions_read(struct cluster_file *f, const char *space,
                                    const struct yamlnode *n, struct errmsg *msg)
{
    TRY(cluster_file_map(f, n, nullptr, msg));
    for (const struct yamlnode *function = n != nullptr ? n->first : nullptr; function != nullptr;
         function = function->next) {
        struct access_scope scope;
        const char *text = entries_text(&f->entries, "%s/%s", space, function->key);
        TRY(yamldoc_blame_node(f->doc, function, access_scope_parse(text, &scope, msg), msg));
        TRY(cluster_file_map(f, function, (const char *const[]){"access", nullptr}, msg));
        TRY(access_read(f, text, yamlnode_child(function, "access"), msg));
    }
    return status_ok();
}

static struct status namespace_read(struct cluster_file *f, const struct yamlnode *n,
                                    struct errmsg *msg)
{
    const char *others[ENTRY_KEYS_MAX] = {"access", "functions"};
    memcpy(others + 2, namespace_settings, sizeof namespace_settings);
    TRY(entry_read(f, ENTRY_NAMESPACE, n->key, n, others, msg));
    for (const struct yamlnode *value = n->first; value != nullptr; value = value->next) {
        if (is_among(namespace_settings, value->key)) {
            TRY(single_read(
                f, field_row_find(ENTRY_SETTING, "value"),
                entries_text(&f->entries, NAMESPACE_SETTINGS "%s.%s", n->key, value->key), value,
                msg));
        }
    }
    TRY(access_read(f, n->key, yamlnode_child(n, "access"), msg));
    return functions_read(f, n->key, yamlnode_child(n, "functions"), msg);
}

static const struct {
    const char *key;
    enum entry_kind kind;
} sections[] = {
    {"roles", ENTRY_ROLE},     {"namespaces", ENTRY_NAMESPACE}, {"sso", ENTRY_SSO},
    {"access", ENTRY_BINDING}, {"settings", ENTRY_SETTING},     {"domains", ENTRY_DOMAIN},
    {"pools", ENTRY_POOL},     {"backup", ENTRY_BACKUP},        {"webhooks", ENTRY_WEBHOOK}};

static struct status section_read(struct cluster_file *f, enum entry_kind kind,
                                  const struct yamlnode *n, struct errmsg *msg)
{
    if (kind == ENTRY_SSO || kind == ENTRY_BACKUP) {
        return entry_read(f, kind, "", n, nullptr, msg);
    }
    if (kind == ENTRY_BINDING) {
        return access_read(f, access_cluster.text, n, msg);
    }
    TRY(cluster_file_map(f, n, nullptr, msg));
    for (const struct yamlnode *item = n->first; item != nullptr; item = item->next) {
        TRY(kind == ENTRY_NAMESPACE ? namespace_read(f, item, msg)
            : kind == ENTRY_ROLE ? single_read(f, field_row_find(kind, "may"), item->key, item, msg)
            : kind == ENTRY_SETTING
                ? single_read(f, field_row_find(kind, "value"), item->key, item, msg)
                : entry_read(f, kind, item->key, item, nullptr, msg));
    }
    return status_ok();
}

struct status cluster_file_parse(struct cluster_file *f, const char *path, struct bytes text,
                                 struct errmsg *msg)
{
    static const char *const keys[] = {"cluster", "hosts",    "exercises", "roles",   "namespaces",
                                       "sso",     "access",   "settings",  "domains", "pools",
                                       "backup",  "webhooks", nullptr};
    const char *slash = strrchr(path, '/');
    *f = (struct cluster_file){.doc = nullptr};
    f->directory =
        entries_text(&f->entries, "%.*s", slash != nullptr ? (int)(slash + 1 - path) : 0, path);
    TRY(yamldoc_parse_within(&f->doc, path, text,
                             (struct yamldoc_limits){FILE_BYTES_MAX, FILE_NODES_MAX}, msg));
    TRY(cluster_file_map(f, f->doc->root, keys, msg));
    const struct yamlnode *name = yamlnode_child(f->doc->root, "cluster");
    if (name == nullptr) {
        return yamldoc_fail(f->doc, "cluster", STATUS_INVALID, msg,
                            "is required: the name of the cluster");
    }
    TRY(cluster_file_scalar(f, name, msg));
    TRY(yamldoc_blame_node(
        f->doc, name, name_parse("name", name->text, strlen(name->text), &f->cluster, msg), msg));
    for (size_t i = 0; i < countof(sections); i++) {
        const struct yamlnode *n = yamlnode_child(f->doc->root, sections[i].key);
        TRY(n != nullptr ? section_read(f, sections[i].kind, n, msg) : status_ok());
    }
    return status_ok();
}

struct status cluster_file_open(struct cluster_file *f, const char *path, struct errmsg *msg)
{
    struct buffer text = {};
    *f = (struct cluster_file){.doc = nullptr};
    struct status s = input_read(path, FILE_BYTES_MAX, &text, msg);
    s = status_is_ok(s) ? cluster_file_parse(f, path, bytes_of(text.data, text.size), msg) : s;
    buffer_close(&text);
    return status_is_ok(s) ? s : status_of(STATUS_INVALID);
}

void cluster_file_close(struct cluster_file *f)
{
    yamldoc_close(f->doc);
    entries_close(&f->entries);
    f->doc = nullptr;
}

bool cluster_file_covers(const struct cluster_file *f, const struct entry *e)
{
    const struct yamlnode *root = f->doc->root, *namespaces = yamlnode_child(root, "namespaces");
    struct name space;
    if (e->kind == ENTRY_SETTING && setting_subject(e->name, NAMESPACE_SETTINGS, &space)) {
        return yamlnode_child(namespaces, space.text) != nullptr;
    }
    if (e->kind == ENTRY_BINDING && strcmp(e->scope, access_cluster.text) != 0) {
        const size_t size = strcspn(e->scope, "/");
        (void)snprintf(space.text, sizeof space.text, "%.*s", (int)size, e->scope);
        const struct yamlnode *n = yamlnode_child(namespaces, space.text);
        return (e->scope[size] == '/' ? yamlnode_child(n, "functions") : n) != nullptr;
    }
    return yamlnode_child(root, sections[e->kind].key) != nullptr;
}
