/* skep cluster export: prints what the cluster has as a cluster file. Secrets appear as the names
 * of files that need not exist. */
#include "cli/cluster_file/file_hosts.h"
#include "cli/cluster_file/file_labels.h"
#include "common/formats/yaml_write.h"
#include "common/mem.h"
#include "scheduler/state/access.h"
#include "scheduler/state/settings.h"

#include <string.h>

struct export {
    const struct live_entries *live;
    struct entries *all;
    struct cluster_view *view;
    struct status status; /* of the questions about labels */
    struct errmsg why;
    struct buffer text;
};

static void must(struct export *x, struct status s)
{
    (void)mem_must(status_is_ok(s) ? x : nullptr);
}

/* value NULL: lines of a deeper level follow. */
static void line_add(struct export *x, int level, const char *key, const char *value)
{
    must(x, buffer_printf(&x->text, "%*s", 2 * level, ""));
    must(x, yaml_write_scalar(&x->text, key));
    must(x, buffer_printf(&x->text, value != nullptr ? ": " : ":"));
    must(x, value != nullptr ? yaml_write_scalar(&x->text, value) : status_ok());
    must(x, buffer_printf(&x->text, "\n"));
}

static void list_add(struct export *x, int level, const char *key, const char *items)
{
    line_add(x, level, key, nullptr);
    x->text.size--;
    must(x, buffer_printf(&x->text, " ["));
    for (char *rest = entries_text(x->all, "%s", items); rest != nullptr && rest[0] != '\0';) {
        must(x, yaml_write_scalar(&x->text, strsep(&rest, ",")));
        must(x, buffer_printf(&x->text, rest != nullptr ? ", " : ""));
    }
    must(x, buffer_printf(&x->text, "]\n"));
}

static void agent_add(struct export *x, const char *name, char *labels)
{
    must(x, buffer_printf(&x->text, labels[0] != '\0' ? "    - {host: " : "    - "));
    must(x, yaml_write_scalar(&x->text, name));
    for (char *rest = labels[0] != '\0' ? labels : nullptr; rest != nullptr;) {
        must(x, buffer_printf(&x->text, rest == labels ? ", labels: {" : ", "));
        char *value = strsep(&rest, ",");
        must(x, yaml_write_scalar(&x->text, strsep(&value, "=")));
        must(x, buffer_printf(&x->text, ": "));
        must(x, yaml_write_scalar(&x->text, value != nullptr ? value : ""));
        must(x, buffer_printf(&x->text, "%s", rest == nullptr ? "}}" : ""));
    }
    must(x, buffer_printf(&x->text, "\n"));
}

/* Without any labels, the list takes one line. */
static void agents_add(struct export *x, const char *names)
{
    const size_t before = x->text.size;
    bool has_labels = false;
    line_add(x, 1, file_hosts_key(HOST_AGENT), nullptr);
    for (char *rest = entries_text(x->all, "%s", names);
         rest != nullptr && rest[0] != '\0' && status_is_ok(x->status);) {
        const char *name = strsep(&rest, ",");
        char *labels = nullptr;
        x->status = file_labels_read(x->all, x->view, name, &labels, &x->why);
        if (status_is_ok(x->status)) {
            has_labels = has_labels || labels[0] != '\0';
            agent_add(x, name, labels);
        }
    }
    if (!has_labels) {
        x->text.size = before;
        list_add(x, 1, file_hosts_key(HOST_AGENT), names);
    }
}

static void fields_add(struct export *x, int level, const struct entry *e)
{
    for (const struct entry_field *f = e->fields; f != nullptr; f = f->next) {
        if (f->row->type == FIELD_PAIRS) {
            if (f == e->fields || f->prev->row != f->row) {
                line_add(x, level, f->row->key, nullptr);
            }
            line_add(x, level + 1, f->key + strlen(f->row->key) + 1, f->given);
        } else if (f->given != nullptr && f->row->type == FIELD_LIST) {
            list_add(x, level, f->key, f->given);
        } else if (f->given != nullptr) {
            line_add(x, level, f->key, f->given);
        }
    }
}

static void access_add(struct export *x, int level, const char *scope)
{
    const struct entry *first = x->all->of_kind[ENTRY_BINDING];
    if (strchr(scope, '/') == nullptr && !live_entries_sees_access(x->live, scope)) {
        must(x, buffer_printf(&x->text, "%*s# Incomplete: exported without access.read.\n",
                              2 * level, ""));
        (void)fprintf(stderr, "warning: the export lacks the access in %s: you need access.read\n",
                      scope);
    }
    line_add(x, level, "access", nullptr);
    for (const struct entry *e = first; e != nullptr; e = e->next) {
        if (e->is_unlisted || strcmp(e->scope, scope) != 0) {
            continue;
        }
        const char *users = "";
        const struct entry *earliest = nullptr;
        for (const struct entry *k = first; k != nullptr && (earliest == nullptr || earliest == e);
             k = k->next) {
            if (!k->is_unlisted && strcmp(k->scope, scope) == 0 && strcmp(k->role, e->role) == 0 &&
                entries_find(x->all, ENTRY_BINDING, k->name) == k) {
                users =
                    entries_text(x->all, "%s%s%s", users, earliest == nullptr ? "" : ",", k->user);
                earliest = earliest == nullptr ? k : earliest;
            }
        }
        if (earliest == e) {
            list_add(x, level + 1, e->role, users);
        }
    }
}

static bool is_first_of_scope(const struct export *x, const struct entry *e)
{
    const struct entry *k = x->all->of_kind[ENTRY_BINDING];
    while (k != e && (k->is_unlisted || strcmp(k->scope, e->scope) != 0)) {
        k = k->next;
    }
    return k == e && !e->is_unlisted;
}

static void functions_add(struct export *x, int level, const char *space)
{
    const size_t size = strlen(space);
    line_add(x, level, "functions", nullptr);
    for (const struct entry *e = x->all->of_kind[ENTRY_BINDING]; e != nullptr; e = e->next) {
        if (strncmp(e->scope, space, size) == 0 && e->scope[size] == '/' &&
            is_first_of_scope(x, e)) {
            line_add(x, level + 1, e->scope + size + 1, nullptr);
            access_add(x, level + 2, e->scope);
        }
    }
}

static void unlisted_add(struct export *x)
{
    const char *heading = "# Access that this file does not manage:\n";
    for (const struct entry *e = x->all->of_kind[ENTRY_BINDING]; e != nullptr; e = e->next) {
        if (e->is_unlisted) {
            must(x, buffer_printf(&x->text, "%s#   %s\n", heading, e->name));
            heading = "";
        }
    }
}

/* space NULL: the settings that no listed namespace has. */
static void settings_add(struct export *x, int level, const char *space)
{
    for (const struct entry *e = x->all->of_kind[ENTRY_SETTING]; e != nullptr; e = e->next) {
        struct name own;
        const bool is_listed = setting_subject(e->name, NAMESPACE_SETTINGS, &own) &&
                               entries_find(x->all, ENTRY_NAMESPACE, own.text) != nullptr;
        if (space == nullptr ? !is_listed : is_listed && strcmp(own.text, space) == 0) {
            line_add(x, level, space == nullptr ? e->name : strrchr(e->name, '.') + 1,
                     e->fields->given);
        }
    }
}

static void section_add(struct export *x, const char *key, enum entry_kind kind)
{
    const struct entry *e = x->all->of_kind[kind];
    const bool is_single = kind == ENTRY_SSO || kind == ENTRY_BACKUP;
    if (e != nullptr || (!is_single && kind != ENTRY_WEBHOOK)) {
        line_add(x, 0, key, nullptr);
    }
    for (; e != nullptr; e = e->next) {
        if (kind == ENTRY_ROLE) {
            list_add(x, 1, e->name, e->fields->value);
            continue;
        }
        if (!is_single) {
            line_add(x, 1, e->name, nullptr);
        }
        fields_add(x, is_single ? 1 : 2, e);
        if (kind == ENTRY_NAMESPACE) {
            settings_add(x, 2, e->name);
            access_add(x, 2, e->name);
            functions_add(x, 2, e->name);
        }
    }
}

static void text_make(struct export *x, const char *cluster, const struct live_hosts *hosts)
{
    line_add(x, 0, "cluster", cluster);
    if (!hosts->is_local) {
        line_add(x, 0, "hosts", nullptr);
        list_add(x, 1, file_hosts_key(HOST_SCHEDULER), hosts->names[HOST_SCHEDULER]);
        agents_add(x, hosts->names[HOST_AGENT]);
        list_add(x, 1, file_hosts_key(HOST_WEB), hosts->web_hosts);
    }
    line_add(x, 0, "settings", nullptr);
    settings_add(x, 1, nullptr);
    section_add(x, "roles", ENTRY_ROLE);
    section_add(x, "sso", ENTRY_SSO);
    access_add(x, 0, access_cluster.text);
    section_add(x, "namespaces", ENTRY_NAMESPACE);
    section_add(x, "domains", ENTRY_DOMAIN);
    section_add(x, "pools", ENTRY_POOL);
    section_add(x, "backup", ENTRY_BACKUP);
    section_add(x, "webhooks", ENTRY_WEBHOOK);
    unlisted_add(x);
}

int verb_cluster_export(struct cli *cli)
{
    struct cluster_view view;
    struct live_entries live = {.caller = nullptr};
    struct live_hosts hosts;
    struct export x = {.live = &live, .all = &live.entries, .view = &view};
    int code = CLI_DONE;
    if (cluster_view_open(&view, cli, &code) && live_entries_read(&live, &view, nullptr, &code) &&
        live_hosts_read(&hosts, &view, &live.entries, &code)) {
        text_make(&x, hosts.cluster, &hosts);
        code = status_is_ok(x.status) ? CLI_DONE : cli_fail(x.status, x.why.text);
        (void)fwrite(x.text.data, 1, code == CLI_DONE ? x.text.size : 0, stdout);
    }
    buffer_close(&x.text);
    entries_close(&live.entries);
    cluster_view_close(&view);
    return code;
}
