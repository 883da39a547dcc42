/* A restore builds a second catalog, and replaces the cluster's catalog only if that succeeds:
 *
 *     the backup's state -> edits[] -> catalog_import -> additions[] -> the replacement
 *
 * The additions are records that must fit a limit or another record. The result of RESTORE_DATA
 * must never change, not even in its order, because older logs are replayed with it. */
#include "scheduler/state/catalog_restore.h"

#include "common/dates.h"
#include "common/retention.h"
#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/cluster_architecture.h"
#include "scheduler/state/deployed_limits.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/log_export.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/restore/restore_merge.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- Edits ---- */

static void identity_edit(struct merge *m)
{
    m->out.index = m->own.index;
    m->out.time_ms = later(m->own.time_ms, m->backup.time_ms);
    m->out.cluster_version = m->own.cluster_version;
    m->out.retention_began_ms = later(m->own.retention_began_ms, m->backup.retention_began_ms);
    m->out.schedulers_most = m->own.schedulers_most;
    LIST_KEEP(schedulers);
    LIST_KEEP(gateways); /* The backup's gateways become members if they connect. */
    LIST_KEEP(keys);
    LIST_KEEP(audit); /* The schedulers' audit files already hold the start of this chain. */
    m->out.uploads_count = 0;
}

/* The backup's rows of these lists follow as additions. */
static void bounded_lists_edit(struct merge *m)
{
    LIST_KEEP(settings);
    LIST_KEEP(images);
    LIST_KEEP(domains);
    LIST_KEEP(machines);
    LIST_KEEP(exercises);
    m->out.lease_term = m->own.lease_term;
    m->out.leases_kept = m->own.leases_kept;
    m->out.collect_index = m->own.collect_index;
    m->out.collect_before_ms = m->own.collect_before_ms;
}

/* A drain by an exercise or by a pool is not restored, because nothing here would end it. */
static bool mode_is_restored(const struct merge *m, const struct state_node *n)
{
    const struct catalog_machine *machine = catalog_machine_find(&m->saved, n->name);
    return m->kind != RESTORE_DATA && n->mode != NODE_MODE_NORMAL && n->until_ms == 0 &&
           (machine == nullptr || machine->state != MACHINE_LEAVING);
}

/* A node without labels or a mode is admitted again when its agent connects. Its record would
 * only make a host that was lost with the cluster count as a failed node. */
static void nodes_edit(struct merge *m)
{
    LIST_BEGIN(nodes);
    LIST_ADD_IF(nodes, own, true)
    for (size_t i = 0; i < m->backup.nodes_count; i++) {
        const struct state_node *n = &m->backup.nodes[i];
        const struct state_node plain = {.name = n->name, .index = m->own.index, .reason = ""};
        if (catalog_node_find(m->cluster, n->name) == nullptr &&
            (n->labels_count > 0 || mode_is_restored(m, n))) {
            LIST_ADD(nodes, plain);
        }
    }
}

/* A namespace of both sides gets the stricter switches, and the backup's times: its creation time
 * names the directory of its volumes, and callers that are older than either time are refused. */
static void namespaces_edit(struct merge *m)
{
    LIST_BEGIN(namespaces);
    LIST_ADD_IF(namespaces, own, true)
    for (size_t i = 0; i < m->backup.namespaces_count; i++) {
        const struct state_namespace *n = &m->backup.namespaces[i];
        const struct state_namespace plain = {.name = n->name, .time_ms = n->time_ms, .opened = ""};
        if (!access_has_namespace(&m->cluster->access, n->name)) {
            LIST_ADD(namespaces, plain);
        }
    }
    for (size_t i = 0; i < m->out.namespaces_count; i++) {
        struct state_namespace *n = &m->out.namespaces[i];
        const struct access_namespace *saved = access_namespace_find(&m->saved.access, n->name);
        if (saved == nullptr) {
            continue;
        }
        n->is_private = n->is_private || saved->is_private;
        n->private_ms = later(n->private_ms, saved->private_ms);
        n->gvisor = n->gvisor || saved->gvisor;
        if (m->kind != RESTORE_DATA && m->own.cluster_version >= VERSION_20) {
            n->time_ms = saved->time_ms;
            n->private_ms = saved->is_private ? saved->private_ms : n->private_ms;
        }
        if (m->kind != RESTORE_DATA && saved->opened_ms > n->opened_ms) {
            n->opened_ms = saved->opened_ms;
            n->opened = saved->opened;
        }
    }
}

/* Instances compare a version's index with this cluster's log. */
static void secrets_edit(struct merge *m)
{
    LIST_BEGIN(secrets);
    for (size_t i = 0; i < m->backup.secrets_count; i++) {
        struct state_secret s = m->backup.secrets[i];
        s.versions = joined(m, sizeof *s.versions, s.versions, s.versions_count, nullptr, 0);
        for (size_t k = 0; k < s.versions_count; k++) {
            s.versions[k].index = m->own.index;
        }
        LIST_ADD(secrets, s);
    }
}

/* Managed pools are paused, because the backup's cluster may still use their machines. */
static void pools_edit(struct merge *m)
{
    LIST_BEGIN(pools);
    LIST_ADD_IF(pools, own, true)
    LIST_ADD_IF(pools, backup, catalog_pool_find(m->cluster, row->spec->name) == nullptr)
    for (size_t i = m->own.pools_count; i < m->out.pools_count; i++) {
        struct state_pool *p = &m->out.pools[i];
        p->index = m->own.index;
        p->paused = p->paused || p->spec->managed;
    }
}

/* The findings are the backup's, so this cluster's inventories need another scan. The backup's
 * nodes report their inventories again. */
static void vulns_edit(struct merge *m)
{
    if (m->backup.vulns_count == 0) {
        LIST_KEEP(vulns);
        return;
    }
    const struct state_vulns none = {}, *saved = m->backup.vulns;
    const struct state_vulns *own = m->own.vulns_count > 0 ? m->own.vulns : &none;
    struct state_vulns v = *saved;
    v.inventories = joined(m, sizeof *v.inventories, own->inventories, own->inventories_count,
                           saved->inventories, saved->inventories_count);
    v.inventories_count += own->inventories_count;
    for (size_t i = 0; i < own->inventories_count; i++) {
        v.inventories[i].scanned_ms = 0;
    }
    v.uses = joined(m, sizeof *v.uses, own->uses, own->uses_count, saved->uses, saved->uses_count);
    v.uses_count = own->uses_count;
    for (size_t i = 0; i < saved->uses_count; i++) {
        if (saved->uses[i].kind != SUBJECT_NODE) {
            v.uses[v.uses_count++] = saved->uses[i];
        }
    }
    LIST_BEGIN(vulns);
    LIST_ADD(vulns, v);
}

/* This cluster's schedule says where backups go, and the backup's says how often and how many. A
 * bucket's schedule lacks its credentials, and a copy under another CA must not write into the
 * target of a cluster that still runs: both stay inactive. */
static void schedule_edit(struct merge *m)
{
    const struct backup_spec *own = m->cluster->backup, *saved = m->saved.backup;
    const bool same_ca = m->kind == RESTORE_SAME_CA;
    if (saved == nullptr || (own != nullptr && m->kind == RESTORE_DATA)) {
        LIST_KEEP(backup);
        return;
    }
    const bool scheduled = own != nullptr && own->origin != BACKUP_BY_RESTORE;
    struct backup_spec k = scheduled ? *own : *saved;
    if (!scheduled) {
        const bool directory = strncmp(k.to, "file:", strlen("file:")) == 0;
        k.origin = same_ca && directory ? k.origin : BACKUP_BY_RESTORE;
        k.credentials = "";
        k.since_ms = m->own.time_ms;
    } else if (k.origin == BACKUP_BY_COMMAND && (same_ca || strcmp(k.to, saved->to) == 0)) {
        k.every_ms = saved->every_ms;
        k.keep = saved->keep;
        k.without_payloads = k.without_payloads || saved->without_payloads;
    }
    LIST_BEGIN(backup);
    LIST_ADD(backup, k);
}

/* Returns why the restored cluster holds its work; empty if it does not. */
static const char *hold_of(const struct merge *m)
{
    const char *hold = m->cmd->command_restore.hold;
    return hold != nullptr && hold[0] != '\0' ? hold
                                              : catalog_setting_find(&m->saved, HOLD_SETTING, "");
}

/* This cluster's URLs win. A copy must neither page people, nor send the heartbeat of a cluster
 * that still runs. */
static void webhooks_edit(struct merge *m)
{
    LIST_KEEP(posted_alerts);
    LIST_BEGIN(webhooks);
    LIST_ADD_IF(webhooks, own, true)
    for (size_t i = 0; i < m->backup.webhooks_count; i++) {
        struct state_webhook w = m->backup.webhooks[i];
        enum webhook_kind kind = WEBHOOK_ALERTS;
        if (status_is_ok(webhook_parse(w.name, &kind, nullptr)) &&
            m->cluster->webhooks.of[kind].url == nullptr) {
            w.index = m->own.index;
            w.pause = m->kind == RESTORE_SAME_CA ? w.pause : WEBHOOK_UNTIL_SET;
            LIST_ADD(webhooks, w);
        }
    }
    for (size_t i = 0; i < m->out.webhooks_count && hold_of(m)[0] != '\0'; i++) {
        struct state_webhook *w = &m->out.webhooks[i];
        w->pause = w->pause == WEBHOOK_ACTIVE ? WEBHOOK_UNTIL_RELEASE : w->pause;
    }
}

static void (*const edits[])(struct merge *m) = {
    identity_edit, bounded_lists_edit, nodes_edit,    namespaces_edit, secrets_edit,
    pools_edit,    vulns_edit,         schedule_edit, webhooks_edit,   restore_access_edit,
};

/* ---- Additions ---- */

static struct status unless_limit(struct status s)
{
    return s.code == STATUS_LIMIT ? status_ok() : s;
}

/* The hold comes before the other settings, which are left out when there are too many. */
static struct status hold_add(struct merge *m, struct errmsg *msg)
{
    const char *hold = hold_of(m);
    return hold[0] == '\0' ? status_ok() : catalog_setting_put(&m->next, HOLD_SETTING, hold, msg);
}

/* Where a namespace was not private, an outsider may have set where its logs go. */
static bool is_private_in(const struct catalog *c, const char *space)
{
    const struct access_namespace *n = access_namespace_find(&c->access, space);
    return n != nullptr && n->is_private;
}

/* Returns this cluster's value of a setting that the backup would replace; NULL: there is none. */
static const char *own_value(const struct merge *m, const struct pair *saved)
{
    const char *own = catalog_setting_find(m->cluster, saved->key, nullptr);
    if (m->own.cluster_version < VERSION_22 || own == nullptr || strcmp(own, saved->value) == 0) {
        return nullptr;
    }
    return own;
}

static bool own_is_stricter(const struct merge *m, const struct pair *saved)
{
    static const struct {
        const char *key, *value;
    } strictest[] = {{SEAL_SETTING, "yes"},
                     {ISOLATION_SETTING, "gvisor"},
                     {BUILT_IMAGES_SETTING, "required"},
                     {EXERCISES_SETTING, "no"}};
    const char *own = own_value(m, saved);
    if (own == nullptr) {
        return false;
    }
    for (size_t i = 0; i < countof(strictest); i++) {
        if (strcmp(saved->key, strictest[i].key) == 0) {
            return strcmp(own, strictest[i].value) == 0;
        }
    }
    if (strcmp(saved->key, RETENTION_SETTING) == 0) {
        return setting_duration_ms(own) < setting_duration_ms(saved->value);
    }
    if (strcmp(saved->key, AUDIT_KEEP_SETTING) == 0) {
        return setting_duration_ms(own) > setting_duration_ms(saved->value);
    }
    /* Of a tenant's settings, only the isolation can have this value. */
    return strncmp(saved->key, TENANT_SETTINGS, strlen(TENANT_SETTINGS)) == 0 &&
           strcmp(own, "gvisor") == 0;
}

/* Of two lists of rules, neither need be the stricter, so the operator decides. */
static struct status egress_limit_check(const struct merge *m, const struct pair *saved,
                                        struct errmsg *msg)
{
    struct name space;
    const bool is_limit = strcmp(saved->key, NAMESPACES_SETTINGS EGRESS_WORD) == 0 ||
                          setting_of_namespace(saved->key, EGRESS_WORD, &space);
    if (!is_limit || own_value(m, saved) == nullptr) {
        return status_ok();
    }
    return status_fail(msg, STATUS_CONFLICT,
                       "the backup would replace this cluster's limit of egress by \"%.200s\": "
                       "first run skep setting set %.90s \"\", and repeat the restore",
                       saved->value, saved->key);
}

static struct status settings_add(struct merge *m, struct errmsg *msg)
{
    for (size_t i = 0; i < m->out.namespaces_count; i++) {
        if (m->out.namespaces[i].is_private &&
            !is_private_in(m->cluster, m->out.namespaces[i].name)) {
            log_export_forget(&m->next, m->out.namespaces[i].name);
        }
    }
    for (size_t i = 0; i < m->backup.settings_count; i++) {
        const struct pair *p = &m->backup.settings[i];
        struct name space;
        const bool is_foreign =
            setting_logs_subject(p->key, &space) && strcmp(p->value, "journal") == 0 &&
            is_private_in(&m->next, space.text) && !is_private_in(&m->saved, space.text);
        const bool is_decided = strcmp(p->key, ARCHITECTURE_SETTING) == 0 &&
                                cluster_architecture_is_decided(m->cluster);
        TRY(egress_limit_check(m, p, msg));
        if (strcmp(p->key, HOLD_SETTING) != 0 && !is_foreign && !is_decided &&
            !own_is_stricter(m, p)) {
            TRY(unless_limit(catalog_setting_put(&m->next, p->key, p->value, msg)));
        }
    }
    return status_ok();
}

/* Settings and invocations name the users of tokens, also of tokens that do not come back. */
static struct status token_users_add(struct merge *m, struct errmsg *)
{
    const struct state *s = m->with_access ? &m->own : &m->backup;
    for (size_t i = 0; i < s->token_users_count; i++) {
        access_token_user_reserve(&m->next, s->token_users[i].key, s->token_users[i].value);
    }
    for (size_t i = 0; i < s->api_tokens_count; i++) {
        access_token_user_reserve(&m->next, s->api_tokens[i].name, s->api_tokens[i].scope);
        if (!m->with_access) {
            access_token_lost(&m->next, &s->api_tokens[i]);
        }
    }
    return status_ok();
}

static struct status nodes_add(struct merge *m, struct errmsg *msg)
{
    for (size_t i = 0; i < m->backup.nodes_count; i++) {
        const struct state_node *saved = &m->backup.nodes[i];
        struct catalog_node *n = catalog_node_find(&m->next, saved->name);
        if (n == nullptr) {
            continue;
        }
        TRY(unless_limit(node_labels_put(&m->next, n, saved->labels, saved->labels_count, msg)));
        if (n->mode == NODE_MODE_NORMAL && mode_is_restored(m, saved)) {
            n->mode = saved->mode;
            n->index = m->own.index;
            (void)snprintf(n->reason, sizeof n->reason, "%s", saved->reason);
        }
    }
    return status_ok();
}

/* A node that comes back only for its labels or its mode would make its machine JOINED, and then
 * lost and removed, although the backup's cluster may still use it. The leader adopts such a
 * machine when its node registers. */
static bool is_adopted_later(const struct merge *m, const struct catalog_machine *saved)
{
    return m->own.cluster_version >= VERSION_22 && !saved->external &&
           catalog_node_find(&m->next, saved->name) != nullptr &&
           catalog_node_find(m->cluster, saved->name) == nullptr;
}

/* A machine is JOINED only once this cluster has its node. A machine that has a certificate needs
 * its record, because the removal of the record revokes the certificate. */
static struct status machines_add(struct merge *m, struct errmsg *)
{
    for (size_t i = m->own.pools_count; i < m->out.pools_count; i++) {
        struct catalog_pool *p = catalog_pool_find(&m->next, m->out.pools[i].spec->name);
        const struct catalog_machine *saved;
        DL_FOREACH(catalog_pool_find(&m->saved, p->name)->machines, saved) {
            const bool certified = m->kind == RESTORE_SAME_CA &&
                                   pool_certificate_find(&m->next, saved->name) != nullptr;
            if ((saved->joined_ms != 0 || certified) && saved->state != MACHINE_REMOVING &&
                catalog_machine_find(&m->next, saved->name) == nullptr &&
                !is_adopted_later(m, saved)) {
                struct catalog_machine *added = machine_add(
                    &m->next, p, saved->name, p->spec.managed ? MACHINE_STRAY : MACHINE_BOOTING);
                added->generation = saved->generation;
                memcpy(added->id, saved->id, sizeof added->id);
            }
        }
    }
    return status_ok();
}

/* A user who has joined this cluster gets the saved sandboxes that the name owned in the backup,
 * except under a name that is taken here. */
static struct status images_add(struct merge *m, struct errmsg *msg)
{
    TRY(unless_limit(images_import(&m->next.images, &m->backup, msg)));
    for (const struct catalog_image *old = m->saved.images.images; old != nullptr;
         old = old->hh.next) {
        struct catalog_image *i = images_find(&m->next.images, old->ref);
        if (i == nullptr || !image_is_saved(&i->spec)) {
            continue;
        }
        const struct catalog_image *own = images_find_saved(&m->cluster->images, &i->spec);
        if (!image_has_owner(&m->saved, old) || (own != nullptr && strcmp(own->ref, i->ref) != 0)) {
            i->spec.saved_name = "";
        }
        i->used_ms = m->out.time_ms;
    }
    images_remove_orphans(&m->next);
    return status_ok();
}

static struct status records_add(struct merge *m, struct errmsg *msg)
{
    TRY(images_add(m, msg));
    for (size_t i = 0; i < m->backup.domains_count; i++) {
        domains_put_if_free(&m->next, &m->backup.domains[i]);
    }
    for (size_t i = 0; i < m->backup.exercises_count; i++) {
        struct state_exercise r = m->backup.exercises[i];
        if (r.verdict == EXERCISE_RUNNING) {
            r.verdict = EXERCISE_ABANDONED;
            r.ended_ms = m->backup.time_ms;
            r.why = "it was running when the restored backup was made";
        }
        r.faults_until_ms = 0; /* Its targets are daemons of the backup's cluster. */
        exercises_put_if_free(&m->next, &r);
    }
    usage_ledger_restore(&m->next.usage, m->cluster->usage, m->out.time_ms);
    revision_history_begin(&m->next);
    if (m->backup.vulns_count > 0) {
        inventories_sweep(&m->next);
    }
    return status_ok();
}

/* The web.yaml that had the domain may be lost. */
static struct status functions_domain_add(struct merge *m, struct errmsg *msg)
{
    const char *seen = catalog_setting_find(&m->saved, GATEWAY_DOMAIN_SETTING, "");
    char domain[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(domain, sizeof domain, "%.*s", (int)strcspn(seen, " "), seen);
    return catalog_setting_find(&m->next, FUNCTIONS_DOMAIN_SETTING, nullptr) != nullptr
               ? status_ok()
               : catalog_setting_put(&m->next, FUNCTIONS_DOMAIN_SETTING, domain, msg);
}

/* The backup does not know how many backups its cluster kept later, so the existing backups are
 * protected from deletion. Only a backup section is known to say what the operator wants now. */
static struct status backups_protect(struct merge *m, struct errmsg *msg)
{
    const struct backup_spec *own = m->cluster->backup, *saved = m->saved.backup;
    if (m->kind == RESTORE_SAME_CA && own != nullptr && saved != nullptr &&
        own->origin == BACKUP_BY_SECTION && backup_spec_equal(own, saved)) {
        return status_ok();
    }
    char date[DATE_STRING_BYTES];
    date_format(m->own.time_ms + 1000, date); /* The names of backups have whole seconds. */
    return catalog_setting_put(&m->next, BACKUP_SINCE_SETTING, date, msg);
}

/* Ties this cluster's audit log to the exports of the backup's cluster. */
static struct status audit_origin_add(struct merge *m, struct errmsg *)
{
    char head[DIGEST_STRING_BYTES], detail[DIGEST_STRING_BYTES + 64];
    digest_format(&m->saved.audit.head, head);
    (void)snprintf(detail, sizeof detail, "access=%s record=%" PRIu64 " head=%s",
                   m->with_access ? "restored" : "kept", m->saved.audit.number, head);
    audit_chain_add(
        &m->next, &(struct audit_entry){
                      .who = m->cmd->by, .action = "backup.origin", .detail = detail, .count = 1});
    return status_ok();
}

/* from: the first kind that has the step. */
static const struct {
    struct status (*run)(struct merge *m, struct errmsg *msg);
    enum restore_kind from;
} additions[] = {
    {hold_add, RESTORE_DATA},
    {token_users_add, RESTORE_DATA},
    {settings_add, RESTORE_DATA},
    {nodes_add, RESTORE_DATA},
    {machines_add, RESTORE_DATA},
    {records_add, RESTORE_DATA},
    {functions_domain_add, RESTORE_OTHER_CA},
    {backups_protect, RESTORE_OTHER_CA},
    {audit_origin_add, RESTORE_OTHER_CA},
    {restore_access_add, RESTORE_DATA},
};

/* ---- The restore ---- */

/* Nobody can confirm the clock of the backup's leader any more. */
static void clock_replace(struct merge *m)
{
    if (m->with_access && m->backup.clock_ahead_ms != 0) {
        /* This cluster's join tokens move back too. */
        m->next.clock_ahead_ms = later(m->backup.clock_ahead_ms, m->own.clock_ahead_ms);
        access_clock_withdraw(&m->next);
    }
    m->next.clock_ahead_ms = m->own.clock_ahead_ms;
    m->next.clock_since_ms = m->own.clock_since_ms;
}

static struct status next_build(struct merge *m, struct errmsg *msg)
{
    TRY(catalog_import(&m->saved, &m->backup, msg));
    TRY(cluster_architecture_check_restore(m->cluster, &m->saved, msg));
    TRY(catalog_export(m->cluster, &m->arena, &m->own));
    for (size_t i = 0; i < countof(edits); i++) {
        edits[i](m);
    }
    TRY(catalog_import(&m->next, &m->out, msg));
    clock_replace(m);
    if (m->kind != RESTORE_SAME_CA) { /* The agents need no new list of revocations. */
        m->next.revoked_index = m->cluster->revoked_index;
    }
    for (size_t i = 0; i < countof(additions); i++) {
        TRY(m->kind >= additions[i].from ? additions[i].run(m, msg) : status_ok());
    }
    deployed_limits_upgrade(&m->next, &m->saved, catalog_cluster_version(&m->saved), msg);
    return status_ok();
}

/* The table of invocations stays in place, because the leader and Raft snapshots point into it. */
static void replace(struct catalog *c, struct catalog *next, const struct state *backup)
{
    struct catalog former = *c;
    const struct job_table jobs = c->jobs;
    former.jobs = next->jobs;
    *c = *next;
    *next = former;
    c->jobs = jobs;
    c->jobs.retention_ms = former.jobs.retention_ms;
    c->jobs.retention_began_ms = former.jobs.retention_began_ms;
    c->jobs.late += backup->jobs_late;
    for (size_t i = 0; i < backup->schedules_count; i++) {
        const struct state_schedule *k = &backup->schedules[i];
        jobs_fired(&c->jobs, k->function, k->name, k->fired_ms);
    }
    if (backup->input_secret.size > 0) { /* The backup's invocations were tagged with it. */
        c->jobs.has_secret = false;
        CHECK(status_is_ok(jobs_secret_take(&c->jobs, backup->input_secret)));
    }
}

struct status catalog_restore(struct catalog *c, const struct state *backup,
                              const struct command *cmd, struct errmsg *msg)
{
    CHECK(c->functions == nullptr && c->secrets.secrets == nullptr);
    const enum restore_kind kind = (enum restore_kind)cmd->command_restore.kind;
    struct merge m = {.cmd = cmd,
                      .kind = kind,
                      .actor = kind == RESTORE_SAME_CA ? access_actor(cmd) : "",
                      .with_access =
                          kind == RESTORE_SAME_CA && backup->cluster_version >= VERSION_5,
                      .backup = *backup,
                      .out = *backup,
                      .cluster = c,
                      .arena = {.bytes_max = SIZE_MAX / 2}};
    const struct status s = next_build(&m, msg);
    if (status_is_ok(s)) {
        replace(c, &m.next, backup);
    }
    catalog_close(&m.next);
    catalog_close(&m.saved);
    arena_close(&m.arena);
    return s;
}
