#include "cli/cluster_file/entry_checks.h"

#include "cli/common/backup_source.h"
#include "cli/common/webhook_files.h"
#include "cli/exercise/exercise_source.h"
#include "common/function/web_address.h"
#include "common/mem.h"
#include "scheduler/core/actions/pool_changes.h"
#include "scheduler/state/access.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/node_selectors.h"
#include "scheduler/state/values/sso_options.h"

#include <stdcountof.h>
#include <string.h>

static const char *given(const struct entry *e, const char *key)
{
    const struct entry_field *field = entry_field(e, key);
    return field != nullptr ? field->given : nullptr;
}

static bool is_yes(const struct entry *e, const char *key)
{
    return given(e, key) != nullptr && strcmp(given(e, key), "yes") == 0;
}

static struct status role_check(struct cluster_file *f, struct entry *e, struct errmsg *msg)
{
    struct name name;
    uint32_t rights = 0;
    char text[ACCESS_RIGHTS_TEXT_BYTES];
    TRY(name_parse("role", e->name, strlen(e->name), &name, msg));
    for (char *rest = entries_text(&f->entries, "%s", e->fields->given); rest != nullptr;) {
        enum permission p = PERMISSION_COUNT_;
        TRY(permission_parse(strsep(&rest, ","), &p, msg));
        rights |= UINT32_C(1) << p;
    }
    rights_text(rights, text);
    e->fields->value = e->fields->given = entries_text(&f->entries, "%s", text);
    return status_ok();
}

static struct status namespace_check(struct cluster_file *, struct entry *e, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("namespace", e->name, strlen(e->name), &name, msg));
    if (strcmp(e->name, access_cluster.text) == 0 || strlen(e->name) + 2 > NAME_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "no namespace can have this name");
    }
    return strcmp(e->name, NAMESPACE_DEFAULT) == 0 && (is_yes(e, "private") || is_yes(e, "gvisor"))
               ? status_fail(msg, STATUS_INVALID,
                             "the namespace default cannot be private or require gVisor")
               : status_ok();
}

static struct status sso_check(struct cluster_file *, struct entry *e, struct errmsg *msg)
{
    struct sso_options options = {{nullptr}};
    struct status s = given(e, "issuer") != nullptr && given(e, "client") != nullptr
                          ? status_ok()
                          : status_fail(msg, STATUS_INVALID, "needs issuer and client");
    for (const struct entry_field *field = e->fields; field != nullptr && status_is_ok(s);
         field = field->next) {
        s = field->row->type == FIELD_FILE
                ? s
                : sso_options_put(&options, field->key, field->given, msg);
        e->node = status_is_ok(s) ? e->node : field->node;
    }
    sso_options_close(&options);
    return s;
}

bool entry_checks_allow_setting(const char *key)
{
    static const char *const events[] = {HOLD_SETTING, REPLACE_SETTING, BACKUP_SINCE_SETTING,
                                         BACKUP_STORED_SETTING, GATEWAY_DOMAIN_SETTING};
    for (size_t i = 0; i < countof(events); i++) {
        if (strcmp(key, events[i]) == 0) {
            return false;
        }
    }
    return true;
}

/* YAML tools turn yes into true. */
static struct status setting_take(struct cluster_file *f, struct entry *e, struct errmsg *msg)
{
    struct entry_field *field = e->fields;
    char written[UNIT_STRING_BYTES];
    bool yes = false;
    if (!entry_checks_allow_setting(e->name)) {
        return status_fail(
            msg, STATUS_INVALID,
            "records an event, so it has no place in this file; use skep setting set");
    }
    struct name space;
    if (!setting_of_namespace(e->name, RESERVED_NODES_WORD, &space) &&
        yamldoc_bool(field->given, &yes) && status_is_ok(setting_check(e->name, "yes", nullptr))) {
        field->given = yes ? "yes" : "no";
    }
    TRY(setting_check(e->name, field->given, msg));
    field->value = entries_text(&f->entries, "%s", setting_written(e->name, field->given, written));
    return status_ok();
}

static struct status domain_check(struct cluster_file *f, struct entry *e, struct errmsg *msg)
{
    struct entry_field *chain = entry_field(e, "certificate");
    struct name space;
    TRY(web_domain_check(e->name, msg));
    TRY(given(e, "in") != nullptr
            ? name_parse("in", given(e, "in"), strlen(given(e, "in")), &space, msg)
            : status_ok());
    if ((chain == nullptr) != (entry_field(e, "key") == nullptr)) {
        return status_fail(msg, STATUS_INVALID, "give both certificate and key, or neither");
    }
    if (given(e, "certificate") != nullptr && given(e, "key") != nullptr) {
        return cluster_file_certificate(f, chain->given, given(e, "key"), e->name, &chain->value,
                                        msg);
    }
    if (chain != nullptr) {
        chain->given = nullptr; /* A repository may have the certificate without its key. */
    }
    return status_ok();
}

static struct status pool_check(struct cluster_file *f, struct entry *e, struct errmsg *msg)
{
    size_t count = 0;
    for (const struct entry_field *field = e->fields; field != nullptr; field = field->next) {
        count++;
    }
    struct pair *args = mem_must(arena_zalloc(&f->entries.arena, count + 1, sizeof *args));
    struct pool_spec spec;
    count = 0;
    for (const struct entry_field *field = e->fields; field != nullptr; field = field->next) {
        const bool is_pair = field->row->type == FIELD_PAIRS;
        args[count++] = (struct pair){.key = !is_pair               ? field->key
                                             : field->key[0] == 'l' ? "label"
                                                                    : "option",
                                      .value = field->given};
    }
    TRY(pool_changes_parse(&(struct admin){.name = e->name, .args = args, .args_count = count},
                           &f->entries.arena, &spec, msg));
    struct entry_field *spare = entry_field(e, "spare"), *model = entry_field(e, "gpu_model"),
                       *external = entry_field(e, "external");
    const uint32_t milli = spec.spare_milli != 0 ? spec.spare_milli : POOL_SPARE_MILLI_DEFAULT;
    if (spare != nullptr) {
        spare->value = entries_text(&f->entries, "%g%%", milli / 10.0);
    }
    if (model != nullptr) {
        model->value = spec.size->gpu_model;
    }
    if (external != nullptr && !is_yes(e, "external") && !spec.managed) {
        return status_fail(msg, STATUS_INVALID, "a pool that is not external needs the key max");
    }
    if (external != nullptr) {
        external->value = spec.managed ? "no" : "yes";
    }
    return status_ok();
}

/* A missing file may stand for keys that the cluster has. */
static struct status backup_check(struct cluster_file *, struct entry *e, struct errmsg *msg)
{
    if (given(e, "to") == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "needs the key to, such as file:/PATH or s3://BUCKET/PREFIX");
    }
    const bool is_bucket = strncmp(given(e, "to"), "s3://", strlen("s3://")) == 0;
    const struct options o = {.credentials = (char *)(uintptr_t)given(e, "credentials"),
                              .endpoint = (char *)(uintptr_t)given(e, "endpoint"),
                              .endpoint_ca = (char *)(uintptr_t)given(e, "endpoint_ca"),
                              .region = (char *)(uintptr_t)given(e, "region"),
                              .instance_role = is_yes(e, "instance_role") ||
                                               (is_bucket && given(e, "credentials") == nullptr)};
    struct config_backup b;
    const char *every = given(e, "every"), *keep = given(e, "keep");
    uint64_t count = CONFIG_BACKUP_KEEP_DEFAULT;
    struct status s = backup_target_read(&o, given(e, "to"), &b, msg);
    s = status_is_ok(s) ? duration_of("every", every, b.every_ms, &b.every_ms, msg) : s;
    s = status_is_ok(s) && keep != nullptr ? unit_parse(UNIT_COUNT, keep, strlen(keep), &count, msg)
                                           : s;
    b.keep = count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
    s = status_is_ok(s) ? config_backup_check(&b, msg) : s;
    config_backup_close(&b);
    return s;
}

/* A missing file may stand for the URL that the cluster has. */
static struct status webhook_entry_check(struct cluster_file *, struct entry *e, struct errmsg *msg)
{
    enum webhook_kind kind = WEBHOOK_ALERTS;
    TRY(webhook_parse(e->name, &kind, msg));
    if (entry_field(e, "url_file") == nullptr) {
        return status_fail(msg, STATUS_INVALID, "needs the key url_file");
    }
    struct webhook_files files = {.url = {}};
    const struct status s =
        given(e, "url_file") != nullptr
            ? webhook_files_read(&files, given(e, "url_file"), given(e, "ca"), msg)
            : status_ok();
    webhook_files_close(&files);
    return s;
}

struct status entry_check(struct cluster_file *f, struct entry *e, struct errmsg *msg)
{
    static struct status (*const checks[ENTRY_KINDS])(struct cluster_file *, struct entry *,
                                                      struct errmsg *) = {
        [ENTRY_ROLE] = role_check,     [ENTRY_NAMESPACE] = namespace_check,
        [ENTRY_SSO] = sso_check,       [ENTRY_SETTING] = setting_take,
        [ENTRY_DOMAIN] = domain_check, [ENTRY_POOL] = pool_check,
        [ENTRY_BACKUP] = backup_check, [ENTRY_WEBHOOK] = webhook_entry_check};
    const struct status s = checks[e->kind](f, e, msg);
    return status_is_ok(s) ? s
                           : yamldoc_blame_node(f->doc, e->node, status_of(STATUS_INVALID), msg);
}

/* The value of an option among words that blanks separate; NULL: it is not given. */
static const char *option_find(struct cluster_file *f, const char *words, const char *option)
{
    const size_t size = strlen(option);
    for (const char *at = words; *at != '\0'; at += strspn(at, " ")) {
        if (strncmp(at, option, size) == 0 && (at[size] == ' ' || at[size] == '=')) {
            return entries_text(&f->entries, "%.*s", (int)strcspn(at + size + 1, " "),
                                at + size + 1);
        }
        at += strcspn(at, " ");
    }
    return nullptr;
}

/* The function that the exercise's record names; NULL: none. */
static const char *function_of(struct cluster_file *f, const struct exercise *e,
                               const char *options)
{
    const char *function = exercise_function(e), *in = option_find(f, options, "--in");
    const char *chosen = option_find(f, options, "--function");
    if (function != nullptr && chosen != nullptr) {
        function = in != nullptr && strchr(chosen, '/') == nullptr
                       ? entries_text(&f->entries, "%s/%s", in, chosen)
                       : chosen;
    }
    return function != nullptr ? entries_text(&f->entries, "%s", qname_strip_default(function))
                               : nullptr;
}

struct status entry_check_exercise(struct cluster_file *f, const char *name, const char *options,
                                   struct entry_exercise *out, struct errmsg *msg)
{
    struct name parsed;
    TRY(name_parse("exercise", name, strlen(name), &parsed, msg));
    struct exercise e = {};
    const struct status s = exercise_load(&e, name, msg);
    if (status_is_ok(s)) {
        *out = (struct entry_exercise){.function = function_of(f, &e, options),
                                       .has_steps = e.procedure == PROCEDURE_STEPS,
                                       .opens_backup = e.procedure == PROCEDURE_RESTORE_BACKUP};
    }
    exercise_close(&e);
    return s;
}
