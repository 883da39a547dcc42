#include "cli/cluster_file/changes.h"

#include "common/mem.h"
#include "scheduler/state/access.h"
#include "scheduler/state/settings.h"

#include <stdcountof.h>
#include <string.h>
#include <utlist.h>

#define TEXT(c, ...) entries_text(&(c)->file->entries, __VA_ARGS__)

static const struct {
    const char *add, *change, *remove; /* verbs; the noun is the kind's name */
    bool replaces;                     /* the command resets the options that it is not given */
} verbs[ENTRY_KINDS] = {
    [ENTRY_ROLE] = {"create", "create", "delete", true},
    [ENTRY_NAMESPACE] = {"create", "set", "delete", false},
    [ENTRY_SSO] = {"set", "set", nullptr, false},
    [ENTRY_BINDING] = {"grant", nullptr, "revoke", false},
    [ENTRY_SETTING] = {"set", "set", "set", false},
    [ENTRY_DOMAIN] = {"add", "add", "remove", true},
    [ENTRY_POOL] = {"set", "set", "delete", false},
    [ENTRY_BACKUP] = {"schedule", "schedule", nullptr, false},
    [ENTRY_WEBHOOK] = {"set", "set", "remove", true},
};

struct cluster_file_change *changes_note(struct cluster_file_changes *c, const char *action,
                                         const char *kind, const char *name, const char *detail)
{
    struct cluster_file_change *row =
        mem_must(arena_zalloc(&c->file->entries.arena, 1, sizeof *row));
    *row = (struct cluster_file_change){.action = action,
                                        .kind = kind,
                                        .name = TEXT(c, "%s", name),
                                        .detail = TEXT(c, "%s", detail),
                                        .differs = c->prune || strcmp(action, "keep") != 0};
    DL_APPEND(c->list, row);
    return row;
}

/* ---- Commands ---- */

struct change_draft {
    const char **words;
    size_t count;
    const char *detail;
};

static size_t fields_count(const struct entry *e)
{
    size_t count = 0;
    for (const struct entry_field *f = e != nullptr ? e->fields : nullptr; f != nullptr;
         f = f->next) {
        count++;
    }
    return count;
}

static struct change_draft draft_of(struct cluster_file_changes *c, const struct entry *e,
                                    const char *verb, const struct entry *live)
{
    enum { FIXED_WORDS_MAX = 8 };
    struct change_draft d = {
        .words = mem_must(arena_zalloc(&c->file->entries.arena,
                                       fields_count(e) + fields_count(live) + FIXED_WORDS_MAX,
                                       sizeof *d.words)),
        .count = 2,
        .detail = ""};
    d.words[0] = entry_kind_name(e->kind);
    d.words[1] = verb;
    return d;
}

/* A pair's option is its key in the singular. */
static void option_add(struct cluster_file_changes *c, struct change_draft *d,
                       const struct field_row *row, const char *given, bool is_flag)
{
    char *option = TEXT(c, "--%.*s", (int)strlen(row->key) - (row->type == FIELD_PAIRS), row->key);
    for (char *at = strchr(option, '_'); at != nullptr; at = strchr(at, '_')) {
        *at = '-';
    }
    if (!is_flag || strcmp(given, "yes") == 0) {
        d->words[d->count++] = is_flag ? option : TEXT(c, "%s=%s", option, given);
    } else if (strcmp(row->key, "no_payloads") == 0) {
        d->words[d->count++] = "--payloads";
    }
}

static void field_add(struct cluster_file_changes *c, struct change_draft *d, const struct entry *e,
                      const struct entry_field *f)
{
    const bool is_argument = e->kind == ENTRY_SETTING || strcmp(f->key, "to") == 0;
    const bool creates = e->kind == ENTRY_NAMESPACE && strcmp(d->words[1], verbs[e->kind].add) == 0;
    if (!is_argument && f->given != nullptr) {
        option_add(c, d, f->row, f->given, f->row->type == FIELD_FLAG || creates);
    }
}

static void arguments_add(struct cluster_file_changes *c, struct change_draft *d,
                          const struct entry *e)
{
    if (e->kind == ENTRY_BINDING) {
        d->words[d->count++] = TEXT(c, "--in=%s", e->scope);
    }
    d->words[d->count++] = "--";
    if (e->kind == ENTRY_BINDING) {
        d->words[d->count++] = strchr(e->node->text, '@') != nullptr &&
                                       strncmp(e->user, "group.", strlen("group.")) != 0
                                   ? e->node->text
                                   : e->user;
        d->words[d->count++] = e->role;
    } else if (e->kind != ENTRY_SSO) {
        d->words[d->count++] = e->kind == ENTRY_BACKUP ? entry_field(e, "to")->given : e->name;
    }
    if (e->kind == ENTRY_SETTING) {
        d->words[d->count++] = e->fields->given;
    }
}

static void detail_add(struct cluster_file_changes *c, struct change_draft *d, const char *key,
                       const char *from, const char *to)
{
    const bool named = strcmp(key, "value") != 0;
    d->detail =
        TEXT(c, "%s%s%s%s%s%s%s", d->detail, d->detail[0] != '\0' ? ", " : "", named ? key : "",
             named ? " " : "", from != nullptr ? from : "", from != nullptr ? " -> " : "", to);
}

/* ---- Entries of the file ---- */

static bool field_differs(const struct entry_field *wanted, const struct entry_field *has)
{
    if (has != nullptr &&
        (has->value == nullptr || (wanted->given == nullptr && has->value[0] != '\0'))) {
        return false;
    }
    return has == nullptr || strcmp(wanted->value, has->value) != 0;
}

static struct status file_missing(const struct cluster_file_changes *c, const struct yamlnode *n,
                                  const char *key, struct errmsg *msg)
{
    return c->only_plan
               ? status_ok()
               : yamldoc_fail_node(
                     c->file->doc, n, STATUS_INVALID, msg,
                     "this change needs the file of the key %s, and there is no such file", key);
}

static bool is_bucket(const struct entry *e)
{
    return strncmp(entry_field(e, "to")->given, "s3://", strlen("s3://")) == 0;
}

/* Gives a command that replaces the entry what the file omits. */
static struct status rest_add(struct cluster_file_changes *c, struct change_draft *d,
                              const struct entry *wanted, const struct entry *live,
                              struct errmsg *msg)
{
    for (const struct entry_field *has = live->fields; has != nullptr; has = has->next) {
        const struct entry_field *own = entry_field(wanted, has->key);
        if (has->given == nullptr || (own != nullptr && own->given != nullptr)) {
            continue;
        }
        if (has->row->type == FIELD_FILE) {
            TRY(file_missing(c, wanted->node, has->key, msg));
        } else {
            field_add(c, d, wanted, has);
        }
    }
    return status_ok();
}

static void pairs_prune(struct cluster_file_changes *c, struct change_draft *d,
                        const struct entry *wanted, const struct entry *live)
{
    for (const struct entry_field *has = live->fields; has != nullptr; has = has->next) {
        if (has->row->type != FIELD_PAIRS ||
            yamlnode_child(wanted->node, has->row->key) == nullptr ||
            entry_field(wanted, has->key) != nullptr) {
            continue;
        }
        if (c->prune) {
            option_add(c, d, has->row, TEXT(c, "%s=", has->key + strlen(has->row->key) + 1), false);
            detail_add(c, d, has->key, has->value, "none");
        } else {
            (void)changes_note(c, "keep", entry_kind_name(live->kind), live->name,
                               TEXT(c, "%s is not in the file; --prune removes it", has->key));
        }
    }
}

/* The leader does not say whether it has this content, so the file is sent at each run. */
static void resend_add(struct cluster_file_changes *c, const struct entry *e,
                       const struct entry_field *f)
{
    struct change_draft d = draft_of(c, e, verbs[e->kind].change, nullptr);
    struct cluster_file_change *row =
        changes_note(c, "keep", entry_kind_name(e->kind), e->name,
                     TEXT(c,
                          e->kind == ENTRY_SSO ? "%s is sent again at each run"
                                               : "%s is stored; the leader cannot compare it",
                          f->key));
    field_add(c, &d, e, f);
    row->words = e->kind == ENTRY_SSO ? d.words : nullptr;
    row->differs = false;
}

static struct status wanted_compare(struct cluster_file_changes *c, const struct entry *wanted,
                                    const struct entry *live, struct errmsg *msg)
{
    struct change_draft d = draft_of(
        c, wanted, live == nullptr ? verbs[wanted->kind].add : verbs[wanted->kind].change, live);
    for (const struct entry_field *f = wanted->fields; f != nullptr; f = f->next) {
        const struct entry_field *has = entry_field(live, f->key);
        const bool differs = field_differs(f, has);
        if (differs) {
            TRY(f->given == nullptr ? file_missing(c, f->node, f->key, msg) : status_ok());
            detail_add(c, &d, f->key,
                       has == nullptr          ? nullptr
                       : has->value[0] != '\0' ? has->value
                                               : "none",
                       f->row->type == FIELD_AMOUNT ? f->given : f->value);
        }
        if (!differs && live != nullptr && f->row->type == FIELD_FILE && f->given != nullptr &&
            wanted->kind != ENTRY_DOMAIN && wanted->kind != ENTRY_WEBHOOK &&
            strcmp(f->value, FIELD_STORED) == 0) {
            resend_add(c, wanted, f);
        }
        /* The leader may not have compared a bucket's files, so they go with every change. */
        if (differs || verbs[wanted->kind].replaces || wanted->kind == ENTRY_BACKUP ||
            strcmp(f->key, "max") == 0 || strcmp(f->key, "external") == 0) {
            field_add(c, &d, wanted, f);
        }
    }
    if (live != nullptr) {
        pairs_prune(c, &d, wanted, live);
    }
    if (live != nullptr && d.detail[0] == '\0') {
        return status_ok();
    }
    TRY(live != nullptr && verbs[wanted->kind].replaces ? rest_add(c, &d, wanted, live, msg)
                                                        : status_ok());
    if (wanted->kind == ENTRY_POOL && live == nullptr && d.count == 2) {
        d.words[d.count++] = "--external";
    }
    arguments_add(c, &d, wanted);
    struct cluster_file_change *row =
        changes_note(c, live == nullptr ? "add" : "change", entry_kind_name(wanted->kind),
                     wanted->name, d.detail);
    row->words = d.words;
    row->entry = wanted;
    return status_ok();
}

static bool exists(const struct cluster_file_changes *c, const struct entries *live,
                   enum entry_kind kind, const char *name)
{
    return entries_find(&c->file->entries, kind, name) != nullptr ||
           entries_find(live, kind, name) != nullptr;
}

static bool is_built_in(const char *role)
{
    size_t i = 0;
    while (access_role_built_in(i) != nullptr && strcmp(access_role_built_in(i)->name, role) != 0) {
        i++;
    }
    return access_role_built_in(i) != nullptr;
}

static bool lacks_credentials(const struct entry *e, const struct entry *has)
{
    const struct entry_field *role = entry_field(e, "instance_role"),
                             *keys = entry_field(has, "credentials");
    if (entry_field(e, "credentials") != nullptr || (keys != nullptr && keys->given != nullptr)) {
        return false;
    }
    return role != nullptr ? strcmp(role->value, "yes") != 0 : has == nullptr || !is_bucket(has);
}

/* What the leader would refuse, given what the cluster has. */
static const char *conflict_of(const struct cluster_file_changes *c, const struct entry *e,
                               const struct entries *live)
{
    const struct entry *has = entries_find(live, e->kind, e->name);
    const struct entry_field *in = entry_field(e, "in"), *external = entry_field(e, "external");
    if (e->kind == ENTRY_DOMAIN && has != nullptr && in != nullptr &&
        field_differs(in, entry_field(has, "in"))) {
        return "belongs to another namespace; remove the domain first";
    }
    if (e->kind == ENTRY_POOL && has != nullptr && external != nullptr &&
        strcmp(external->value, "no") == 0 &&
        field_differs(external, entry_field(has, "external")) &&
        strcmp(entry_field(has, "max")->value, "none") != 0) {
        return "is external and has a max; first apply max: none";
    }
    if (e->kind == ENTRY_BACKUP && is_bucket(e) && lacks_credentials(e, has)) {
        return "a bucket needs the key credentials or instance_role";
    }
    return e->kind == ENTRY_BINDING && has == nullptr && strchr(e->node->text, '@') != nullptr &&
                   strncmp(e->user, "group.", strlen("group.")) != 0 &&
                   !exists(c, live, ENTRY_SSO, "")
               ? "an email address needs single sign-on"
               : nullptr;
}

static struct status references_check(const struct cluster_file_changes *c,
                                      const struct entries *live, const struct entry *e,
                                      struct errmsg *msg)
{
    const struct entry_field *in = e->kind == ENTRY_DOMAIN ? entry_field(e, "in") : nullptr;
    const char *conflict = conflict_of(c, e, live);
    if (conflict != nullptr) {
        return yamldoc_fail_node(c->file->doc, e->node, STATUS_INVALID, msg, "%s", conflict);
    }
    if (e->kind == ENTRY_BINDING && !is_built_in(e->role) &&
        !exists(c, live, ENTRY_ROLE, e->role)) {
        return yamldoc_fail_node(c->file->doc, e->node, STATUS_INVALID, msg,
                                 "no role is named %s; see skep role list", e->role);
    }
    if (e->kind == ENTRY_ROLE && is_built_in(e->name) &&
        entries_find(live, ENTRY_ROLE, e->name) == nullptr) {
        return yamldoc_fail_node(c->file->doc, e->node, STATUS_INVALID, msg, "is a built-in role");
    }
    return in == nullptr || exists(c, live, ENTRY_NAMESPACE, in->value)
               ? status_ok()
               : yamldoc_fail_node(c->file->doc, in->node, STATUS_INVALID, msg,
                                   "no namespace is named %s", in->value);
}

/* ---- Entries that only the cluster has ---- */

/* A role can go only after all its bindings. */
static const char *role_stays(const struct cluster_file_changes *c, const struct entries *live,
                              const struct entry *role)
{
    for (const struct entry *b = live->of_kind[ENTRY_BINDING]; b != nullptr; b = b->next) {
        if (strcmp(b->role, role->name) == 0 &&
            (b->stays != nullptr || !cluster_file_covers(c->file, b))) {
            return "it is bound";
        }
    }
    for (const struct entry *b = c->file->entries.of_kind[ENTRY_BINDING]; b != nullptr;
         b = b->next) {
        if (strcmp(b->role, role->name) == 0) {
            return "it is bound";
        }
    }
    return role->stays;
}

static void surplus_add(struct cluster_file_changes *c, const struct entries *live,
                        const struct entry *e)
{
    const char *stays = e->kind == ENTRY_ROLE ? role_stays(c, live, e) : e->stays;
    if (stays == nullptr && !cluster_file_covers(c->file, e)) {
        stays = "the file has no section for it";
    }
    const char *target = e->kind != ENTRY_BINDING ? e->name : e->id != nullptr ? e->id : "BINDING";
    struct change_draft d = draft_of(c, e, verbs[e->kind].remove, nullptr);
    if (e->kind == ENTRY_DOMAIN || e->kind == ENTRY_POOL || e->kind == ENTRY_WEBHOOK) {
        d.words[d.count++] = "--yes";
    }
    d.words[d.count++] = TEXT(c, "%s", target);
    d.words[d.count] = e->kind == ENTRY_SETTING ? "" : nullptr;
    const bool removes = c->prune && stays == nullptr;
    const bool is_token = e->is_unlisted && e->id == nullptr;
    const char *detail =
        stays == nullptr ? removes ? "not in the file" : "not in the file; --prune removes it"
        : is_token ? TEXT(c, "not in the file, but %s; see skep token list", stays)
                   : TEXT(c, "not in the file, but %s; see skep %s %s %s%s", stays, d.words[0],
                          d.words[1], target, e->kind == ENTRY_SETTING ? " ''" : "");
    struct cluster_file_change *row =
        changes_note(c, removes ? "remove" : "keep", entry_kind_name(e->kind), e->name, detail);
    row->words = removes ? d.words : nullptr;
    if (e->kind == ENTRY_BINDING) {
        row->differs = stays == nullptr || (c->prune && !e->is_expected);
    }
}

/* A plan lists everyone else's access, also outside the file's sections. */
static bool is_compared(const struct cluster_file_changes *c, const struct live_entries *live,
                        const struct entry *e)
{
    return cluster_file_covers(c->file, e) ||
           (e->kind == ENTRY_BINDING && strcmp(e->user, live->caller) != 0);
}

/* The leader omits the bindings that the caller may not read. parent: has the key access. */
static void unseen_note(struct cluster_file_changes *c, const struct live_entries *live,
                        const char *scope, const struct yamlnode *parent)
{
    if (!live_entries_sees_access(live, scope)) {
        changes_note(c, "keep", entry_kind_name(ENTRY_BINDING), TEXT(c, "everyone in %s", scope),
                     "not compared, because you lack the permission access.read there")
            ->differs = c->prune || yamlnode_child(parent, "access") != nullptr;
    }
}

/* A namespace that becomes private loses its export of logs, so the file must set that again. */
static const struct entry *counterpart(const struct cluster_file_changes *c,
                                       const struct entries *live, const struct entry *e)
{
    struct name space;
    if (e->kind == ENTRY_SETTING && setting_logs_subject(e->name, &space)) {
        const struct entry_field *wanted = entry_field(
                                     entries_find(&c->file->entries, ENTRY_NAMESPACE, space.text),
                                     "private"),
                                 *has = entry_field(entries_find(live, ENTRY_NAMESPACE, space.text),
                                                    "private");
        if (wanted != nullptr && strcmp(wanted->value, "yes") == 0 && field_differs(wanted, has)) {
            return nullptr;
        }
    }
    return entries_find(live, e->kind, e->name);
}

struct status changes_find(struct cluster_file_changes *c, const struct live_entries *live,
                           struct errmsg *msg)
{
    const struct entries *has = &live->entries;
    for (enum entry_kind kind = 0; kind < ENTRY_KINDS; kind++) {
        for (const struct entry *e = c->file->entries.of_kind[kind]; e != nullptr; e = e->next) {
            TRY(references_check(c, has, e, msg));
            const bool is_repeated =
                kind == ENTRY_BINDING && entries_find(&c->file->entries, kind, e->name) != e;
            TRY(is_repeated ? status_ok() : wanted_compare(c, e, counterpart(c, has, e), msg));
        }
    }
    for (enum entry_kind kind = ENTRY_KINDS; kind-- > 0;) {
        for (const struct entry *e = has->of_kind[kind];
             e != nullptr && verbs[kind].remove != nullptr; e = e->next) {
            const bool is_default =
                kind == ENTRY_NAMESPACE && strcmp(e->name, NAMESPACE_DEFAULT) == 0;
            if (!is_default && is_compared(c, live, e) &&
                entries_find(&c->file->entries, kind, e->name) == nullptr) {
                surplus_add(c, has, e);
            }
        }
    }
    if (yamlnode_child(c->file->doc->root, "access") != nullptr) {
        unseen_note(c, live, access_cluster.text, c->file->doc->root);
    }
    for (const struct entry *e = c->file->entries.of_kind[ENTRY_NAMESPACE]; e != nullptr;
         e = e->next) {
        unseen_note(c, live, e->name, e->node);
    }
    return status_ok();
}

/* ---- Running ---- */

static struct status command_run(struct cluster_view *v, const char *const *words,
                                 struct errmsg *msg)
{
    struct child child = {.pid = 0};
    const struct status s = cluster_view_command(v->cli, &child, words, -1, msg);
    const int code = child.code;
    child_close(&child);
    return status_is_ok(s) || code != CLI_DENIED ? s : status_of(STATUS_DENIED);
}

static bool has_created(const struct cluster_file_changes *c, const char *space)
{
    const struct cluster_file_change *row = c->list;
    while (row != nullptr && !(row->entry != nullptr && row->entry->kind == ENTRY_NAMESPACE &&
                               strcmp(row->action, "add") == 0 && strcmp(row->name, space) == 0)) {
        row = row->next;
    }
    return row != nullptr;
}

/* Creating a namespace makes the caller its owner. */
static bool is_implied(const struct cluster_file_changes *c, const struct entry *e,
                       const char *caller)
{
    return e != nullptr && e->kind == ENTRY_BINDING && strcmp(e->user, caller) == 0 &&
           strcmp(e->role, "owner") == 0 && has_created(c, e->scope);
}

static bool names_owner(const struct cluster_file_changes *c, const char *space, const char *user)
{
    const struct entry *e = c->file->entries.of_kind[ENTRY_BINDING];
    while (e != nullptr && (strcmp(e->scope, space) != 0 || strcmp(e->role, "owner") != 0 ||
                            (user != nullptr && strcmp(e->user, user) != 0))) {
        e = e->next;
    }
    return e != nullptr;
}

/* The caller needs that ownership to set a private namespace up, and must not keep it if the file
 * names other owners. */
static struct status ownerships_end(struct cluster_file_changes *c, struct cluster_view *v,
                                    const char *caller, struct errmsg *msg)
{
    struct records own = {.rows_count = 0};
    TRY(c->file->entries.of_kind[ENTRY_NAMESPACE] != nullptr
            ? live_entries_ask(&c->file->entries, v, "bindings", caller, &own, msg)
            : status_ok());
    for (const struct record *b = own.rows; b < own.rows + own.rows_count; b++) {
        const char *space = record_value(b, "scope");
        if (record_is(b, "user", caller) && record_is(b, "role", "owner") &&
            has_created(c, space) && names_owner(c, space, nullptr) &&
            !names_owner(c, space, caller)) {
            TRY(status_prefix(
                msg,
                command_run(v, (const char *[]){"access", "revoke", record_value(b, "id"), nullptr},
                            msg),
                "end your ownership of %s", space));
        }
    }
    return status_ok();
}

struct status changes_run(struct cluster_file_changes *c, struct cluster_view *v,
                          struct errmsg *msg)
{
    struct records me;
    TRY(live_entries_ask(&c->file->entries, v, "whoami", "", &me, msg));
    const char *caller = me.rows_count > 0 ? record_value(me.rows, "user") : "";
    for (const struct cluster_file_change *row = c->list; row != nullptr; row = row->next) {
        if (row->words == nullptr || is_implied(c, row->entry, caller)) {
            continue;
        }
        /* A user who may not change the entry can still apply the rest of the file. */
        if (strcmp(row->action, "keep") == 0) {
            if (!status_is_ok(command_run(v, row->words, msg))) {
                rolling_say(row->kind, "warning: the cluster keeps its stored value: %s",
                            msg->text);
            }
            continue;
        }
        rolling_say(row->kind, "%s%s%s", row->action, row->name[0] != '\0' ? " " : "", row->name);
        const struct status s = command_run(v, row->words, msg);
        if (!status_is_ok(s)) {
            /* The next run does not know who has created a namespace. */
            if (row->entry == nullptr || row->entry->kind > ENTRY_BINDING) {
                status_ignore(ownerships_end(c, v, caller, &(struct errmsg){.text = ""}));
            }
            return row->entry != nullptr
                       ? yamldoc_blame_node(c->file->doc, row->entry->node, s, msg)
                       : status_prefix(msg, s, "%s %s %s", row->action, row->kind, row->name);
        }
    }
    return ownerships_end(c, v, caller, msg);
}

int changes_print(const struct cluster_file_changes *c, bool json)
{
    static const char *const columns[] = {"action", "kind", "name", "detail", nullptr};
    struct arena *a = &c->file->entries.arena;
    struct records r = {.rows_count = 0};
    const struct cluster_file_change *row;
    bool differs = false;
    DL_COUNT(c->list, row, r.rows_count);
    struct record *next = r.rows = mem_must(arena_zalloc(a, r.rows_count + 1, sizeof *r.rows));
    DL_FOREACH(c->list, row) {
        const struct pair fields[] = {{"action", row->action, 0},
                                      {"kind", row->kind, 0},
                                      {"name", row->name, 0},
                                      {"detail", row->detail, 0}};
        *next++ = (struct record){
            .fields = memcpy(mem_must(arena_alloc(a, sizeof fields)), fields, sizeof fields),
            .fields_count = countof(fields)};
        differs = differs || row->differs;
    }
    const int code = r.rows_count == 0 && !json
                         ? (puts("no differences") < 0 ? CLI_FAILED : CLI_DONE)
                         : output_list(json, &r, columns, "");
    return code == CLI_DONE && c->only_plan && differs ? CLI_FAILED : code;
}
