#include "scheduler/state/catalog_internal.h"

#include "proto/codec.h"
#include "proto/sandbox_link.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/cluster_architecture.h"
#include "scheduler/state/deployed_limits.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "scheduler/state/log_export.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/node_selectors.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <stdio.h>
#include <string.h>

/* ---- Lookup ---- */

bool catalog_is_empty(const struct catalog *c)
{
    return HASH_COUNT(c->functions) == 0 && jobs_count(&c->jobs) == 0 &&
           c->secrets.secrets == nullptr;
}

struct catalog_function *catalog_function_find(const struct catalog *c, const char *name)
{
    struct catalog_function *f;
    HASH_FIND_STR(c->functions, name, f);
    return f;
}

struct catalog_revision *catalog_revision_find(const struct catalog_function *f,
                                               const struct digest *id)
{
    struct catalog_revision *r;
    DL_FOREACH(f->revisions, r) {
        if (digest_compare(&r->id, id) == 0) {
            return r;
        }
    }
    return nullptr;
}

struct catalog_revision *catalog_current(const struct catalog_function *f)
{
    struct catalog_revision *r = catalog_revision_find(f, &f->current);
    CHECK(r != nullptr);
    return r;
}

struct catalog_node *catalog_node_find(const struct catalog *c, const char *name)
{
    struct catalog_node *n;
    HASH_FIND_STR(c->nodes, name, n);
    return n;
}

bool catalog_has_gateway(const struct catalog *c, const char *name)
{
    struct catalog_setting *g;
    HASH_FIND_STR(c->gateways, name, g);
    return g != nullptr;
}

struct catalog_token *catalog_token_find(const struct catalog *c, const char *id)
{
    struct catalog_token *t;
    HASH_FIND_STR(c->tokens, id, t);
    return t;
}

uint32_t catalog_cluster_version(const struct catalog *c)
{
    return c->cluster_version == 0 ? 1 : c->cluster_version;
}

const char *catalog_setting_find(const struct catalog *c, const char *key, const char *otherwise)
{
    struct catalog_setting *s;
    HASH_FIND_STR(c->settings, key, s);
    return s == nullptr ? otherwise : s->value;
}

const char *catalog_setting_after(const struct catalog *c, const char *key,
                                  const struct command_setting *change)
{
    if (change != nullptr && strcmp(change->key, key) == 0) {
        return change->value[0] != '\0' ? change->value : nullptr;
    }
    return catalog_setting_find(c, key, nullptr);
}

/* ---- Removal ---- */

#define REMOVE_ALL(table, type)                                                                    \
    do {                                                                                           \
        struct type *item, *next;                                                                  \
        HASH_ITER(hh, table, item, next) {                                                         \
            HASH_DEL(table, item);                                                                 \
            mem_free(item);                                                                        \
        }                                                                                          \
    } while (0)

void catalog_close(struct catalog *c)
{
    access_close(&c->access);
    while (c->functions != nullptr) {
        catalog_function_remove(c, c->functions);
    }
    pools_close(c);
    exercises_close(c);
    vulns_close(c);
    domains_close(c);
    port_table_close(&c->ports);
    webhook_table_close(&c->webhooks);
    usage_ledger_free(&c->usage);
    for (struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        node_labels_clear(c, n);
    }
    pool_certificates_close(c);
    REMOVE_ALL(c->nodes, catalog_node);
    REMOVE_ALL(c->tokens, catalog_token);
    REMOVE_ALL(c->revoked, catalog_revoked);
    REMOVE_ALL(c->settings, catalog_setting);
    REMOVE_ALL(c->schedulers, catalog_setting);
    REMOVE_ALL(c->gateways, catalog_setting);
    jobs_close(&c->jobs);
    keys_close(&c->keys);
    audit_chain_close(&c->audit);
    images_close(&c->images);
    lease_term_close(&c->lease_term);
    secrets_close(&c->secrets);
    backup_spec_close(c);
    *c = (struct catalog){.jobs = c->jobs}; /* Which keeps who is told of changes. */
}

/* ---- Nodes ---- */

static struct status apply_node_admit(struct catalog *c, const struct command *cmd,
                                      struct errmsg *msg)
{
    const char *text = cmd->command_node_admit.name;
    if (catalog_node_find(c, text) != nullptr) {
        return status_ok();
    }
    unsigned max =
        catalog_cluster_version(c) < VERSION_5 ? CATALOG_NODES_MAX : CATALOG_NODES_MANY_MAX;
    if (HASH_COUNT(c->nodes) >= max) {
        return status_fail(msg, STATUS_LIMIT, "the cluster has %u nodes, which is the limit", max);
    }
    struct name name;
    TRY(name_parse("node name", text, strlen(text), &name, msg));
    TRY(machines_admit_check(c, text, msg));
    struct catalog_node *n = mem_must(mem_zalloc(1, sizeof *n));
    memcpy(n->name, name.text, sizeof n->name);
    n->index = c->index;
    HASH_ADD_STR(c->nodes, name, n);
    machines_follow_node(c, text);
    return status_ok();
}

static struct status apply_node_set(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_node_set *set = &cmd->command_node_set;
    struct catalog_node *n = catalog_node_find(c, set->name);
    if (n == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", set->name);
    }
    if (set->mode > NODE_MODE_DRAINING) {
        return status_fail(msg, STATUS_INVALID, "node mode %u is not known", set->mode);
    }
    const char *reason = set->reason == nullptr ? "" : set->reason;
    if (strlen(reason) >= sizeof n->reason) {
        return status_fail(msg, STATUS_LIMIT, "a reason has at most %d bytes",
                           CATALOG_TEXT_BYTES_MAX - 1);
    }
    n->mode = set->mode;
    n->until_ms = 0;
    n->index = c->index;
    (void)snprintf(n->reason, sizeof n->reason, "%s", reason);
    machines_follow_node(c, n->name);
    return status_ok();
}

/* ---- Settings and schedulers: texts by key ---- */

struct status catalog_take_text(const char *what, const char *text, char *out, size_t out_size,
                                struct errmsg *msg)
{
    size_t size = strlen(text);
    if (size >= out_size) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu bytes, at most %zu are allowed", what, size,
                           out_size - 1);
    }
    memcpy(out, text, size + 1);
    return status_ok();
}

struct status catalog_texts_put(struct catalog_setting **table, unsigned max, const char *what,
                                const char *key, const char *value, struct errmsg *msg)
{
    struct catalog_setting s = {.key = ""};
    TRY(catalog_take_text(what, key, s.key, sizeof s.key, msg));
    TRY(catalog_take_text(key, value, s.value, sizeof s.value, msg));
    struct catalog_setting *known;
    HASH_FIND_STR(*table, key, known);
    if (known != nullptr) {
        memcpy(known->value, s.value, sizeof known->value);
        return status_ok();
    }
    if (HASH_COUNT(*table) >= max) {
        return status_fail(msg, STATUS_LIMIT, "%s: there are %u, which is the limit", what, max);
    }
    struct catalog_setting *kept = mem_must(mem_dup(&s, sizeof s));
    HASH_ADD_STR(*table, key, kept);
    return status_ok();
}

bool catalog_texts_remove(struct catalog_setting **table, const char *key)
{
    struct catalog_setting *s;
    HASH_FIND_STR(*table, key, s);
    if (s == nullptr) {
        return false;
    }
    HASH_DEL(*table, s);
    mem_free(s);
    return true;
}

/* Earlier releases apply the removal of such a key too, and must reach the same state. */
static bool is_of_gateway(const struct catalog *c, const char *key)
{
    struct name gateway;
    return catalog_cluster_version(c) >= VERSION_21 &&
           setting_subject(key, GATEWAY_SETTINGS, &gateway);
}

/* An empty value removes the setting; snapshots and backups of before may hold some. */
static struct status setting_store(struct catalog *c, unsigned max, const char *key,
                                   const char *value, struct errmsg *msg)
{
    if (value[0] == '\0') {
        (void)catalog_texts_remove(&c->settings, key);
    } else {
        TRY(catalog_texts_put(&c->settings, max, "setting", key, value, msg));
    }
    if (strcmp(key, RETENTION_SETTING) == 0) {
        c->jobs.retention_ms = setting_duration_ms(value);
    } else if (strcmp(key, FUNCTIONS_DOMAIN_SETTING) == 0 ||
               strcmp(key, SANDBOXES_DOMAIN_SETTING) == 0 ||
               strcmp(key, FUNCTIONS_PORTS_SETTING) == 0 ||
               strcmp(key, GATEWAY_NAMES_SETTING) == 0 || is_of_gateway(c, key)) {
        c->routes_index = c->index;
    }
    return status_ok();
}

struct status catalog_setting_load(struct catalog *c, const char *key, const char *value,
                                   struct errmsg *msg)
{
    return setting_store(c, CODEC_LIST_MAX, key, value, msg);
}

/* The other keys are few: the fixed ones, and some for each namespace. */
static bool setting_counts(const struct catalog *c, const char *key)
{
    struct name name;
    if (setting_subject(key, NAMESPACE_SETTINGS, &name)) {
        return !access_has_namespace(&c->access, name.text);
    }
    if (is_of_gateway(c, key)) {
        return true;
    }
    return setting_subject(key, TENANT_SETTINGS, &name) && strcmp(name.text, "default") != 0;
}

static struct status setting_fits(const struct catalog *c, const char *key, struct errmsg *msg)
{
    if (HASH_COUNT(c->settings) < CATALOG_NAMED_SETTINGS_MAX || !setting_counts(c, key) ||
        catalog_setting_find(c, key, nullptr) != nullptr) {
        return status_ok();
    }
    unsigned count = 0;
    for (const struct catalog_setting *s = c->settings; s != nullptr; s = s->hh.next) {
        count += setting_counts(c, s->key);
    }
    return count < CATALOG_NAMED_SETTINGS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "%u settings name a tenant or an unknown namespace, which is the "
                             "limit; see skep setting list",
                             count);
}

struct status catalog_setting_put(struct catalog *c, const char *key, const char *value,
                                  struct errmsg *msg)
{
    if (catalog_cluster_version(c) < VERSION_10) {
        return setting_store(c, CATALOG_SETTINGS_MAX, key, value, msg);
    }
    TRY(value[0] == '\0' ? status_ok() : setting_fits(c, key, msg));
    return catalog_setting_load(c, key, value, msg);
}

/* Removes the selectors from the other namespaces' lists, so that a node moves in one log entry.
 * No such list exists before cluster version 20. */
static struct status reserved_nodes_take(struct catalog *c, const struct command_setting *taker,
                                         struct errmsg *msg)
{
    struct catalog_setting *s, *next;
    HASH_ITER(hh, c->settings, s, next) {
        char key[CATALOG_TEXT_BYTES_MAX], kept[NODE_SELECTORS_BYTES_MAX + 1];
        struct name space;
        if (setting_of_namespace(s->key, RESERVED_NODES_WORD, &space) &&
            strcmp(s->key, taker->key) != 0 &&
            node_selectors_subtract(s->value, taker->value, kept)) {
            (void)snprintf(key, sizeof key, "%s", s->key); /* The change may free s. */
            TRY(catalog_setting_load(c, key, kept, msg));
        }
    }
    return status_ok();
}

static struct status apply_setting(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const char *key = cmd->command_setting.key;
    char before[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(before, sizeof before, "%s", catalog_setting_find(c, key, ""));
    if (strcmp(key, ARCHITECTURE_SETTING) == 0) {
        TRY(cluster_architecture_check_change(c, cmd->command_setting.value, msg));
    }
    if (strncmp(key, VULN_SETTINGS, strlen(VULN_SETTINGS)) == 0) {
        vulns_lateness_keep(c);
    }
    TRY(catalog_setting_put(c, key, cmd->command_setting.value, msg));
    struct name space;
    if (setting_of_namespace(key, RESERVED_NODES_WORD, &space)) {
        TRY(reserved_nodes_take(c, &cmd->command_setting, msg));
    }
    if (strcmp(key, FUNCTIONS_DOMAIN_SETTING) == 0) {
        domains_follow_setting(c, cmd, before);
    } else if (strcmp(key, SANDBOXES_DOMAIN_SETTING) == 0) {
        domains_follow_sandboxes(c, cmd, before);
    } else if (strcmp(key, HOLD_SETTING) == 0 && cmd->command_setting.value[0] == '\0') {
        webhook_table_release(&c->webhooks);
    }
    log_export_follow_setting(c, key, before);
    deployed_limits_follow_setting(c, &(struct command_setting){.key = key, .value = before}, msg);
    exercises_follow_setting(c, cmd->by);
    return status_ok();
}

/* A later namespace of the same name must not inherit the settings. */
static struct status apply_namespace_end(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    TRY(access_apply(c, cmd, msg));
    images_namespace_end(c, cmd->command_namespace_end.name);
    domains_namespace_end(c, cmd->command_namespace_end.name);
    port_table_forget_namespace(&c->ports, cmd->command_namespace_end.name);
    struct catalog_setting *s, *next;
    HASH_ITER(hh, c->settings, s, next) {
        struct name space;
        if (catalog_cluster_version(c) >= VERSION_10 &&
            setting_subject(s->key, NAMESPACE_SETTINGS, &space) &&
            strcmp(space.text, cmd->command_namespace_end.name) == 0) {
            HASH_DEL(c->settings, s);
            mem_free(s);
        }
    }
    return status_ok();
}

static struct status apply_scheduler_put(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    const struct command_scheduler_put *put = &cmd->command_scheduler_put;
    return catalog_texts_put(&c->schedulers, CATALOG_SCHEDULERS_MAX, "scheduler", put->name,
                             put->address, msg);
}

static struct status apply_scheduler_remove(struct catalog *c, const struct command *cmd,
                                            struct errmsg *msg)
{
    const char *name = cmd->command_scheduler_remove.name;
    if (!catalog_texts_remove(&c->schedulers, name)) {
        return status_fail(msg, STATUS_NOT_FOUND, "no scheduler is named %.80s", name);
    }
    if (catalog_cluster_version(c) >= VERSION_10 &&
        HASH_COUNT(c->schedulers) >= c->schedulers_most) {
        c->schedulers_most = HASH_COUNT(c->schedulers) + 1;
    }
    catalog_scheduler_left(c, name);
    return status_ok();
}

/* ---- The cluster's version ---- */

void catalog_version_put(struct catalog *c, uint32_t version)
{
    c->cluster_version = version;
    c->jobs.cluster_version = version;
}

/* Between an upgrade and its finalization, an operator could prepare for a version's new rules. A
 * migration leaves no such time, so it must open no port and delete no result. */
static struct status migrate(struct catalog *c, const struct command_cluster_version *cmd,
                             struct errmsg *msg)
{
    if (catalog_setting_find(c, FUNCTIONS_PORTS_SETTING, nullptr) == nullptr) {
        TRY(catalog_setting_load(c, FUNCTIONS_PORTS_SETTING, "none", msg));
    }
    c->jobs.retention_began_ms = cmd->retention_began_ms;
    return status_ok();
}

static struct status apply_cluster_version(struct catalog *c, const struct command *cmd,
                                           struct errmsg *msg)
{
    uint32_t version = cmd->command_cluster_version.version;
    if (version <= catalog_cluster_version(c)) {
        return status_fail(msg, STATUS_EXISTS, "the cluster has version %u already",
                           catalog_cluster_version(c));
    }
    const uint32_t earlier = catalog_cluster_version(c);
    if (earlier < VERSION_20 && version >= VERSION_22 && !catalog_is_empty(c)) {
        TRY(migrate(c, &cmd->command_cluster_version, msg));
    }
    catalog_version_put(c, version);
    revision_history_begin(c);
    access_reviews_begin(c);
    sso_lapses_begin(c);
    access_invitations_upgrade(c, earlier);
    access_callers_upgrade(c, earlier, msg);
    deployed_limits_upgrade(c, c, earlier, msg);
    return status_ok();
}

/* ---- Durable invocations ---- */

static const struct function_spec *spec_of(const struct catalog *c, const char *name)
{
    const struct catalog_function *f = catalog_function_find(c, name);
    return f == nullptr || f->deleting ? nullptr : &catalog_current(f)->spec;
}

/* An image may have been deleted since the leader resolved it. */
static bool hold_images_exist(const struct catalog *c, const char *function,
                              const struct hold_options *o)
{
    bool exist = (o->image[0] == '\0' && o->saved[0] == '\0') ||
                 images_find_pinned(&c->images, function, o->image) != nullptr;
    for (size_t k = 0; k < o->mounts_count && exist; k++) {
        const char *pin = o->mounts[k].image;
        exist = pin[0] == '\0' || images_find_pinned(&c->images, function, pin) != nullptr;
    }
    return exist;
}

static struct status apply_hold_renew(struct catalog *c, const struct command *cmd,
                                      struct errmsg *msg)
{
    return jobs_renew(&c->jobs, c->time_ms, &cmd->command_hold_renew, msg);
}

static struct status apply_hold_tags(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    return jobs_tags_set(&c->jobs, &cmd->command_hold_tags, msg);
}

static struct status apply_spawn(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_spawn *s = &cmd->command_spawn;
    if (s->options_count > 0 && jobs_spawned_before(&c->jobs, s) == nullptr &&
        !hold_images_exist(c, s->function, s->options)) {
        return status_fail(msg, STATUS_NOT_FOUND, "its image or saved sandbox does not exist");
    }
    return jobs_spawn(&c->jobs, c->index, c->time_ms, s, spec_of(c, s->function), msg);
}

static struct status apply_finish(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_finish *f = &cmd->command_finish;
    const struct job *j = jobs_find(&c->jobs, f->invocation);
    const struct function_spec *spec = j == nullptr ? nullptr : spec_of(c, j->function->name);
    return jobs_finish(&c->jobs, c->time_ms, f, spec, msg);
}

static struct status apply_part(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_part *p = &cmd->command_part;
    return jobs_part(&c->jobs, c->time_ms, p, spec_of(c, p->key->function), msg);
}

static struct status apply_cancel(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    return jobs_cancel(&c->jobs, c->time_ms, &cmd->command_invocation_cancel, msg);
}

static struct status apply_redrive(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_redrive *r = &cmd->command_redrive;
    const struct job *j = jobs_find(&c->jobs, r->invocation);
    const struct function_spec *spec = j == nullptr ? nullptr : spec_of(c, j->function->name);
    return jobs_redrive(&c->jobs, c->time_ms, r, spec, msg);
}

static struct status apply_purge(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    return jobs_purge(&c->jobs, &cmd->command_purge, msg);
}

static struct status apply_release(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    return jobs_release_output(&c->jobs, &cmd->command_release, msg);
}

static struct status apply_expire(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    return jobs_expire(&c->jobs, c->time_ms, &cmd->command_expire);
}

static struct status apply_key_put(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    return keys_put(&c->keys, catalog_cluster_version(c), c->index, c->time_ms,
                    &cmd->command_key_put, msg);
}

static struct status apply_image_put(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    TRY(images_put(c, &cmd->command_image_put, msg));
    c->chunks_index = c->index;
    return status_ok();
}

static struct status apply_image_delete(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg)
{
    return images_delete(c, &cmd->command_image_delete, msg);
}

static struct status apply_image_gc(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    return images_collect(c, &cmd->command_image_gc);
}

static struct status apply_lease_term(struct catalog *c, const struct command *cmd,
                                      struct errmsg *msg)
{
    return cmd->command_lease_term.term == 0
               ? status_ok()
               : lease_term_set(&c->lease_term, cmd->command_lease_term.term,
                                cmd->command_lease_term.kept, msg);
}

static struct status apply_webhook(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    return webhook_table_set(&c->webhooks, cmd, c->index, c->time_ms, msg);
}

static struct status apply_alerts_posted(struct catalog *c, const struct command *cmd,
                                         struct errmsg *)
{
    webhook_table_record(&c->webhooks, &cmd->command_alerts_posted);
    return status_ok();
}

static struct status apply_usage(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    usage_ledger_apply(&c->usage, &cmd->command_usage, c->time_ms);
    return status_ok();
}

/* The frequent commands that are known to end no right. */
static bool keeps_rights(enum command_type type)
{
    static const bool keeps[COMMAND_TYPE_COUNT_] = {[COMMAND_SPAWN] = true,
                                                    [COMMAND_FINISH] = true,
                                                    [COMMAND_INVOCATION_CANCEL] = true,
                                                    [COMMAND_HOLD_RENEW] = true,
                                                    [COMMAND_HOLD_TAGS] = true,
                                                    [COMMAND_REDRIVE] = true,
                                                    [COMMAND_PURGE] = true,
                                                    [COMMAND_EXPIRE] = true,
                                                    [COMMAND_LEASE_TERM] = true,
                                                    [COMMAND_RELEASE] = true,
                                                    [COMMAND_PART] = true,
                                                    [COMMAND_AUDIT] = true,
                                                    [COMMAND_ACCESS_USED] = true,
                                                    [COMMAND_USAGE] = true,
                                                    [COMMAND_NODE_ADMIT] = true,
                                                    [COMMAND_NODE_SET] = true,
                                                    [COMMAND_NODE_INVENTORY] = true,
                                                    [COMMAND_POOL_LEARN] = true,
                                                    [COMMAND_MACHINE_MOVE] = true,
                                                    [COMMAND_REVISION_RECORD] = true,
                                                    [COMMAND_FUNCTION_SCALE] = true,
                                                    [COMMAND_FUNCTION_PORT] = true,
                                                    [COMMAND_ALERTS_POSTED] = true,
                                                    [COMMAND_EXERCISE] = true,
                                                    [COMMAND_VULN_REPORT] = true,
                                                    [COMMAND_IMAGE_GC] = true,
                                                    [COMMAND_IMAGE_USE] = true,
                                                    [COMMAND_IMAGE_PUT] = true,
                                                    [COMMAND_IMAGE_DELETE] = true,
                                                    [COMMAND_SECRET_PUT] = true,
                                                    [COMMAND_SECRET_DELETE] = true,
                                                    [COMMAND_NODE_LABEL] = true,
                                                    [COMMAND_POOL_PUT] = true,
                                                    [COMMAND_POOL_CHANGE] = true,
                                                    [COMMAND_VULN_SCAN] = true,
                                                    [COMMAND_TOKEN_CREATE] = true,
                                                    [COMMAND_SCHEDULER_PUT] = true};
    return keeps[type];
}

static struct status (*const appliers[COMMAND_TYPE_COUNT_])(struct catalog *,
                                                            const struct command *,
                                                            struct errmsg *) = {
    [COMMAND_DEPLOY] = catalog_apply_deploy,
    [COMMAND_FUNCTION_DELETE] = catalog_apply_function_delete,
    [COMMAND_FUNCTION_ROLLBACK] = catalog_apply_function_rollback,
    [COMMAND_FUNCTION_PORT] = catalog_apply_function_port,
    [COMMAND_FUNCTION_SCALE] = scale_overrides_apply,
    [COMMAND_FUNCTION_RESTART] = revision_history_restart,
    [COMMAND_RELEASE_MOVE] = releases_apply_move,
    [COMMAND_REVISION_RECORD] = revision_history_apply,
    [COMMAND_NODE_ADMIT] = apply_node_admit,
    [COMMAND_NODE_SET] = apply_node_set,
    [COMMAND_NODE_LABEL] = node_labels_apply,
    [COMMAND_NODE_REMOVE] = catalog_apply_node_remove,
    [COMMAND_POOL_PUT] = pools_apply_put,
    [COMMAND_POOL_CHANGE] = pools_apply_change,
    [COMMAND_POOL_LEARN] = pools_apply_learn,
    [COMMAND_MACHINE_MOVE] = machines_apply_move,
    [COMMAND_EXERCISE] = exercises_apply,
    [COMMAND_NODE_INVENTORY] = inventories_apply_node,
    [COMMAND_VULN_REPORT] = vulns_apply_report,
    [COMMAND_VULN_SCAN] = vulns_apply_scan,
    [COMMAND_VULN_DECISION] = vulns_apply_decision,
    [COMMAND_TOKEN_CREATE] = catalog_apply_token_create,
    [COMMAND_TOKEN_USE] = catalog_apply_token_use,
    [COMMAND_REVOKE] = catalog_apply_revoke,
    [COMMAND_SETTING] = apply_setting,
    [COMMAND_SCHEDULER_PUT] = apply_scheduler_put,
    [COMMAND_SCHEDULER_REMOVE] = apply_scheduler_remove,
    [COMMAND_SPAWN] = apply_spawn,
    [COMMAND_PART] = apply_part,
    [COMMAND_FINISH] = apply_finish,
    [COMMAND_INVOCATION_CANCEL] = apply_cancel,
    [COMMAND_HOLD_RENEW] = apply_hold_renew,
    [COMMAND_HOLD_TAGS] = apply_hold_tags,
    [COMMAND_REDRIVE] = apply_redrive,
    [COMMAND_PURGE] = apply_purge,
    [COMMAND_RELEASE] = apply_release,
    [COMMAND_EXPIRE] = apply_expire,
    [COMMAND_LEASE_TERM] = apply_lease_term,
    [COMMAND_USAGE] = apply_usage,
    [COMMAND_CLOCK] = access_clock_apply,
    [COMMAND_KEY_PUT] = apply_key_put,
    [COMMAND_AUDIT] = audit_chain_apply,
    [COMMAND_IMAGE_PUT] = apply_image_put,
    [COMMAND_IMAGE_DELETE] = apply_image_delete,
    [COMMAND_IMAGE_GC] = apply_image_gc,
    [COMMAND_IMAGE_USE] = image_uses_apply,
    [COMMAND_BACKUP_SCHEDULE] = backup_spec_apply,
    [COMMAND_GATEWAY] = catalog_apply_gateway,
    [COMMAND_WEBHOOK] = apply_webhook,
    [COMMAND_ALERTS_POSTED] = apply_alerts_posted,
    [COMMAND_DOMAIN_PUT] = domains_apply_put,
    [COMMAND_DOMAIN_DELETE] = domains_apply_delete,
    [COMMAND_SECRET_PUT] = secrets_put,
    [COMMAND_SECRET_DELETE] = secrets_delete,
    [COMMAND_CLUSTER_VERSION] = apply_cluster_version,
    [COMMAND_NAMESPACE_PUT] = access_apply,
    [COMMAND_NAMESPACE_END] = apply_namespace_end,
    [COMMAND_NAMESPACE_SET] = access_apply,
    [COMMAND_ACCESS_KEEP] = access_apply,
    [COMMAND_ROLE_PUT] = access_apply,
    [COMMAND_ROLE_END] = access_apply,
    [COMMAND_BINDING_PUT] = access_apply,
    [COMMAND_BINDING_END] = access_apply,
    [COMMAND_USER_PUT] = access_apply,
    [COMMAND_ACCESS_MODE] = access_apply,
    [COMMAND_ACCESS_FOUND] = access_apply,
    [COMMAND_ACCESS_EMERGENCY] = access_apply,
    [COMMAND_API_TOKEN_PUT] = access_apply,
    [COMMAND_API_TOKEN_END] = access_apply,
    [COMMAND_API_TOKEN_ROTATE] = access_apply,
    [COMMAND_ACCESS_USED] = access_apply,
    [COMMAND_SSO_SET] = access_apply,
    [COMMAND_SSO_USER] = access_apply,
    [COMMAND_SSO_LOGIN] = access_apply,
    [COMMAND_INVITATION_ACCEPT] = access_apply,
    [COMMAND_PERSONAL_TOKEN] = access_apply,
};

struct status catalog_apply(struct catalog *c, uint64_t index, const struct command *cmd,
                            struct errmsg *msg)
{
    CHECK(index > c->index || (index == c->index && cmd->type == COMMAND_FUNCTION_DELETE));
    CHECK(cmd->type > COMMAND_NONE);
    CHECK(cmd->type < COMMAND_TYPE_COUNT_);
    c->index = index;
    if (cmd->time_ms > c->time_ms) {
        c->time_ms = cmd->time_ms; /* A new leader's clock may be behind the old one's. */
    }
    usage_ledger_expire(c->usage, c->time_ms);
    if (appliers[cmd->type] == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED, "no state is changed by %s",
                           command_type_name(cmd->type));
    }
    TRY(appliers[cmd->type](c, cmd, msg));
    usage_ledger_expire(c->usage, c->time_ms); /* COMMAND_CLOCK advances the time itself. */
    c->rights_index = keeps_rights(cmd->type) ? c->rights_index : index;
    access_callers_follow(c, cmd, msg);
    vulns_follow(c, cmd);
    function_changes_follow(c, cmd);
    return status_ok();
}
