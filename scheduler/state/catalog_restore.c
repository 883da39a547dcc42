/* A restore builds a second catalog, and replaces the cluster's catalog only if that succeeds:
 *
 *     the backup's state -> edits[] -> catalog_import -> additions[] -> the replacement
 *
 * The additions are records that must fit a limit or another record. The result of RESTORE_DATA
 * must never change, not even in its order, because older logs are replayed with it. */
#include "scheduler/state/catalog_restore.h"

#include "common/dates.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/vulns.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { POOL_FAMILIES_SKIPPED = 1 << 20 }; /* and one more for each millisecond since the backup */

struct merge {
    const struct command *cmd;
    enum restore_kind kind;
    const char *actor;
    bool with_access;   /* the backup's users, bindings and API tokens replace the cluster's */
    bool reissued;      /* the actor's other certificates are revoked */
    unsigned namesakes; /* how many users the restore suspends */
    /* Each side as lists, and as a catalog for lookups. */
    struct state own, backup, out;
    const struct catalog *cluster;
    struct catalog saved, next;
    struct arena arena;
};

/* These macros work on the lists of a struct merge *m. */
#define LIST_KEEP(list) (m->out.list = m->own.list, m->out.list##_count = m->own.list##_count)
/* Empties a list, and makes it large enough for the rows of both sides. */
#define LIST_BEGIN(list)                                                                           \
    (m->out.list##_count = 0,                                                                      \
     m->out.list = mem_must(arena_zalloc(&m->arena, m->own.list##_count + m->backup.list##_count,  \
                                         sizeof *m->out.list)))
#define LIST_ADD(list, row) (m->out.list[m->out.list##_count++] = (row))
/* Adds the rows of a side for which the condition on `row` holds. */
#define LIST_ADD_IF(list, side, condition)                                                         \
    for (size_t at = 0; at < m->side.list##_count; at++) {                                         \
        const __typeof__(*m->out.list) *row = &m->side.list[at];                                   \
        if (condition) {                                                                           \
            LIST_ADD(list, *row);                                                                  \
        }                                                                                          \
    }

/* Returns a copy of one array followed by another. */
static void *joined(struct merge *m, size_t size, const void *first, size_t first_count,
                    const void *second, size_t second_count)
{
    char *all = mem_must(arena_zalloc(&m->arena, first_count + second_count, size));
    if (first_count > 0) {
        memcpy(all, first, first_count * size);
    }
    if (second_count > 0) {
        memcpy(all + first_count * size, second, second_count * size);
    }
    return all;
}

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static struct catalog_revoked *revocation_find(const struct catalog *c, const char *what)
{
    struct catalog_revoked *r;
    HASH_FIND_STR(c->revoked, what, r);
    return r;
}

/* ---- Edits: the cluster and its data ---- */

static void identity_edit(struct merge *m)
{
    m->out.index = m->own.index;
    m->out.time_ms = later(m->own.time_ms, m->backup.time_ms);
    m->out.cluster_version = m->own.cluster_version;
    m->out.schedulers_most = m->own.schedulers_most;
    LIST_KEEP(schedulers);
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
    m->out.collect_index = m->own.collect_index;
    m->out.collect_before_ms = m->own.collect_before_ms;
}

/* A drain by an exercise or by a pool is not restored, because nothing here would end it. */
static bool mode_is_restored(const struct merge *m, const struct state_node *n)
{
    const struct catalog_machine *machine = catalog_machine_find(&m->saved, n->name);
    return m->kind != RESTORE_DATA && n->mode != NODE_MODE_NORMAL && n->until_ms == 0 &&
           (machine == NULL || machine->state != MACHINE_LEAVING);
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
        if (catalog_node_find(m->cluster, n->name) == NULL &&
            (n->labels_count > 0 || mode_is_restored(m, n))) {
            LIST_ADD(nodes, plain);
        }
    }
}

/* A namespace of both sides gets the stricter switches. */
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
        if (saved == NULL) {
            continue;
        }
        n->is_private = n->is_private || saved->is_private;
        n->private_ms = later(n->private_ms, saved->private_ms);
        n->gvisor = n->gvisor || saved->gvisor;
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
        s.versions = joined(m, sizeof *s.versions, s.versions, s.versions_count, NULL, 0);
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
    LIST_ADD_IF(pools, backup, catalog_pool_find(m->cluster, row->spec->name) == NULL)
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
    const struct state_vulns none = {0}, *saved = m->backup.vulns;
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
    if (saved == NULL || (own != NULL && m->kind == RESTORE_DATA)) {
        LIST_KEEP(backup);
        return;
    }
    const bool scheduled = own != NULL && own->origin != BACKUP_BY_RESTORE;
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

/* ---- Edits: certificates and access ---- */

/* Where both sides have a record, this cluster's is the newer. The tokens of the backup's
 * schedulers are left out, because they would let those schedulers add themselves. */
static void certificates_edit(struct merge *m)
{
    const bool same_ca = m->kind == RESTORE_SAME_CA;
    LIST_BEGIN(tokens);
    LIST_ADD_IF(tokens, backup,
                same_ca && catalog_token_find(m->cluster, row->id) == NULL &&
                    strcmp(row->role, role_name(ROLE_SCHEDULER)) != 0)
    LIST_ADD_IF(tokens, own, true)
    if (!same_ca || m->backup.pool_family_first == 0 ||
        m->backup.pool_family_first == m->own.pool_family_first) {
        LIST_KEEP(pool_certificates);
        m->out.pool_family_first = m->own.pool_family_first;
        m->out.pool_family_next = m->own.pool_family_next;
    } else {
        /* This revokes the machines that joined after the backup, and reuses none of their
         * numbers. */
        m->out.pool_family_next += POOL_FAMILIES_SKIPPED + (m->out.time_ms - m->backup.time_ms);
    }
}

static void revocations_edit(struct merge *m)
{
    const bool same_ca = m->kind == RESTORE_SAME_CA;
    LIST_BEGIN(revoked);
    LIST_ADD_IF(revoked, backup, same_ca && revocation_find(m->cluster, row->what) == NULL)
    for (size_t i = 0; i < m->own.revoked_count; i++) {
        struct state_revoked r = m->own.revoked[i];
        const struct catalog_revoked *saved = revocation_find(&m->saved, r.what);
        /* The reason decides whether the record outlasts the removal of its scheduler. */
        if (same_ca && saved != NULL && catalog_revocation_is_automatic(r.reason)) {
            r.reason = saved->reason;
        }
        LIST_ADD(revoked, r);
    }
    LIST_BEGIN(given);
    LIST_ADD_IF(given, backup, same_ca && revocation_find(m->cluster, row->key) == NULL)
    LIST_ADD_IF(given, own, true)
}

/* A role of both sides is taken from the side whose bindings apply. */
static void roles_edit(struct merge *m)
{
    LIST_BEGIN(roles);
    LIST_ADD_IF(roles, backup,
                m->with_access || (m->kind != RESTORE_DATA &&
                                   access_role_find(&m->cluster->access, row->name) == NULL))
    LIST_ADD_IF(roles, own,
                !m->with_access || access_role_find(&m->saved.access, row->name) == NULL)
}

static bool is_actor(const struct merge *m, const char *name)
{
    return strcmp(name, m->actor) == 0;
}

/* Whether the backup has revoked or suspended the actor's name. The actor then gets nothing that
 * the name had. */
static bool actor_is_barred(const struct merge *m)
{
    const struct access_user *u = access_user_find(&m->saved.access, m->actor);
    return access_user_revoked(&m->saved, m->actor) || (u != NULL && u->suspended);
}

static bool has_joined(const struct catalog *c, const struct access_user *u)
{
    const struct catalog_token *t = c->tokens;
    while (t != NULL &&
           (strcmp(t->used_by, u->name) != 0 || strcmp(t->role, role_name(ROLE_USER)) != 0)) {
        t = t->hh.next;
    }
    return t != NULL || u->since_ms != 0 || u->invited_by[0] != '\0';
}

/* Whether somebody has joined this cluster under a name of the backup, and may be another
 * person. */
static bool is_namesake(const struct merge *m, const struct access_user *own)
{
    const struct access_user *saved = access_user_find(&m->saved.access, own->name);
    if (saved == NULL || own->link == NULL) {
        return saved != NULL && has_joined(m->cluster, own);
    }
    return saved->link == NULL || strcmp(own->link->issuer, saved->link->issuer) != 0 ||
           strcmp(own->link->subject, saved->link->subject) != 0;
}

/* A bootstrap marks all break-glass users of the recovery file, including those that the backup's
 * cluster had demoted. */
static void users_edit(struct merge *m)
{
    LIST_BEGIN(users);
    LIST_ADD_IF(users, backup, true)
    LIST_ADD_IF(users, own, access_user_find(&m->saved.access, row->name) == NULL)
    for (size_t i = 0; i < m->out.users_count; i++) {
        struct state_user *u = &m->out.users[i];
        const struct access_user *own = access_user_find(&m->cluster->access, u->name);
        if (is_actor(m, u->name)) {
            u->emergency = (u->emergency && !actor_is_barred(m)) || (own != NULL && own->emergency);
            u->suspended = false;
        } else {
            u->emergency = u->emergency && i < m->backup.users_count;
            const bool namesake = own != NULL && is_namesake(m, own);
            m->namesakes += namesake;
            u->suspended = u->suspended || namesake || (own != NULL && own->suspended);
        }
        if (own != NULL && own->emergency_ms > u->emergency_ms) {
            u->emergency_ms = own->emergency_ms;
            u->emergency_reason = own->emergency_reason;
        }
    }
}

static bool is_linked(const struct catalog *c, const char *name)
{
    const struct access_user *u = access_user_find(&c->access, name);
    return u != NULL && u->link != NULL;
}

/* This cluster's provider and logins are the newer. The backup's link of the actor would refuse
 * the actor's certificate. */
static void sso_edit(struct merge *m)
{
    if (m->backup.sso_count == 0) {
        LIST_KEEP(sso);
        return;
    }
    const struct state_sso none = {0}, *saved = m->backup.sso;
    const struct state_sso *own = m->own.sso_count > 0 ? m->own.sso : &none;
    struct state_sso s = sso_options_find(&m->cluster->access) != NULL ? *own : *saved;
    s.index = m->own.index;
    s.users =
        joined(m, sizeof *s.users, own->users, own->users_count, saved->users, saved->users_count);
    s.users_count = own->users_count;
    for (size_t i = 0; i < saved->users_count; i++) {
        if (!is_actor(m, saved->users[i].name) && !is_linked(m->cluster, saved->users[i].name)) {
            s.users[s.users_count++] = saved->users[i];
        }
    }
    LIST_BEGIN(sso);
    LIST_ADD(sso, s);
}

static void access_keep(struct merge *m)
{
    m->out.access_mode = m->own.access_mode;
    m->out.access_inherit = m->own.access_inherit;
    m->out.access_lowered_ms = m->own.access_lowered_ms;
    m->out.access_reviews_ms = m->own.access_reviews_ms;
    LIST_KEEP(users);
    LIST_KEEP(bindings);
    LIST_KEEP(api_tokens);
    LIST_KEEP(token_users);
    LIST_KEEP(uses);
    LIST_KEEP(sso);
}

static void access_edit(struct merge *m)
{
    if (!m->with_access) {
        access_keep(m);
        return;
    }
    if (m->out.access_mode == ACCESS_UNSET) {
        m->out.access_mode = ACCESS_OFF;
    }
    if (m->own.access_mode == ACCESS_ENFORCE && m->out.access_mode != ACCESS_ENFORCE &&
        m->out.access_lowered_ms == 0) {
        m->out.access_lowered_ms = m->own.time_ms; /* Raises the alert access_lowered. */
    }
    if (m->out.access_reviews_ms == 0) {
        m->out.access_reviews_ms = m->own.access_reviews_ms;
    }
    LIST_BEGIN(bindings);
    LIST_ADD_IF(bindings, backup, !is_actor(m, row->user) || !actor_is_barred(m))
    users_edit(m);
    sso_edit(m);
}

static void (*const edits[])(struct merge *m) = {
    identity_edit,     bounded_lists_edit, nodes_edit, namespaces_edit,
    secrets_edit,      pools_edit,         vulns_edit, schedule_edit,
    certificates_edit, revocations_edit,   roles_edit, access_edit,
};

/* ---- Additions: data ---- */

static struct status unless_limit(struct status s)
{
    return s.code == STATUS_LIMIT ? status_ok() : s;
}

/* The hold comes before the other settings, which are left out when there are too many. */
static struct status hold_add(struct merge *m, struct errmsg *msg)
{
    const char *hold = m->cmd->command_restore.hold;
    if (hold == NULL || hold[0] == '\0') {
        hold = catalog_setting_find(&m->saved, HOLD_SETTING, "");
    }
    return hold[0] == '\0' ? status_ok() : catalog_setting_put(&m->next, HOLD_SETTING, hold, msg);
}

static struct status settings_add(struct merge *m, struct errmsg *msg)
{
    for (size_t i = 0; i < m->backup.settings_count; i++) {
        const struct pair *p = &m->backup.settings[i];
        if (strcmp(p->key, HOLD_SETTING) != 0) {
            TRY(unless_limit(catalog_setting_put(&m->next, p->key, p->value, msg)));
        }
    }
    return status_ok();
}

/* Settings and invocations name the users of tokens, also of tokens that do not come back. */
static struct status token_users_add(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    const struct state *s = m->with_access ? &m->own : &m->backup;
    for (size_t i = 0; i < s->token_users_count; i++) {
        access_token_user_reserve(&m->next, s->token_users[i].key, s->token_users[i].value);
    }
    for (size_t i = 0; i < s->api_tokens_count; i++) {
        access_token_user_reserve(&m->next, s->api_tokens[i].name, s->api_tokens[i].scope);
    }
    return status_ok();
}

static struct status nodes_add(struct merge *m, struct errmsg *msg)
{
    for (size_t i = 0; i < m->backup.nodes_count; i++) {
        const struct state_node *saved = &m->backup.nodes[i];
        struct catalog_node *n = catalog_node_find(&m->next, saved->name);
        if (n == NULL) {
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

/* A machine is JOINED only once this cluster has its node. A machine that has a certificate needs
 * its record, because the removal of the record revokes the certificate. */
static struct status machines_add(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    for (size_t i = m->own.pools_count; i < m->out.pools_count; i++) {
        struct catalog_pool *p = catalog_pool_find(&m->next, m->out.pools[i].spec->name);
        const struct catalog_machine *saved;
        DL_FOREACH(catalog_pool_find(&m->saved, p->name)->machines, saved) {
            const bool certified =
                m->kind == RESTORE_SAME_CA && pool_certificate_find(&m->next, saved->name) != NULL;
            if ((saved->joined_ms != 0 || certified) && saved->state != MACHINE_REMOVING &&
                catalog_machine_find(&m->next, saved->name) == NULL) {
                struct catalog_machine *added = machine_add(
                    &m->next, p, saved->name, p->spec.managed ? MACHINE_STRAY : MACHINE_BOOTING);
                added->generation = saved->generation;
                memcpy(added->id, saved->id, sizeof added->id);
            }
        }
    }
    return status_ok();
}

static struct status records_add(struct merge *m, struct errmsg *msg)
{
    TRY(unless_limit(images_import(&m->next.images, &m->backup, msg)));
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
    return catalog_setting_find(&m->next, FUNCTIONS_DOMAIN_SETTING, NULL) != NULL
               ? status_ok()
               : catalog_setting_put(&m->next, FUNCTIONS_DOMAIN_SETTING, domain, msg);
}

/* The backup does not know how many backups its cluster kept later, so the existing backups are
 * protected from deletion. Only a backup section is known to say what the operator wants now. */
static struct status backups_protect(struct merge *m, struct errmsg *msg)
{
    const struct backup_spec *own = m->cluster->backup, *saved = m->saved.backup;
    if (m->kind == RESTORE_SAME_CA && own != NULL && saved != NULL &&
        own->origin == BACKUP_BY_SECTION && backup_spec_equal(own, saved)) {
        return status_ok();
    }
    char date[DATE_STRING_BYTES];
    date_format(m->own.time_ms + 1000, date); /* The names of backups have whole seconds. */
    return catalog_setting_put(&m->next, BACKUP_SINCE_SETTING, date, msg);
}

/* Ties this cluster's audit log to the exports of the backup's cluster. */
static struct status audit_origin_add(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    char head[DIGEST_STRING_BYTES], detail[DIGEST_STRING_BYTES + 64];
    digest_format(&m->saved.audit.head, head);
    (void)snprintf(detail, sizeof detail, "access=%s record=%" PRIu64 " head=%s",
                   m->with_access ? "restored" : "kept", m->saved.audit.number, head);
    audit_chain_add(
        &m->next, &(struct audit_entry){
                      .who = m->cmd->by, .action = "backup.origin", .detail = detail, .count = 1});
    return status_ok();
}

/* ---- Additions: certificates and access ---- */

/* Returns the serial that the leader saw for that name; empty if it saw none. */
static const char *serial_find(const struct merge *m, enum role role, const char *name)
{
    const struct command_restore *r = &m->cmd->command_restore;
    char who[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(who, sizeof who, "%s/%.*s", role_name(role), NAME_BYTES_MAX, name);
    for (size_t i = 0; i < r->certificates_count; i++) {
        if (strcmp(r->certificates[i].key, who) == 0) {
            return r->certificates[i].value;
        }
    }
    return "";
}

/* Writes the family of the certificate that the name uses now; empty if it is unknown. Fails if
 * the backup has revoked that very certificate. */
static struct status family_find(const struct merge *m, enum role role, const char *name,
                                 char family[SERIAL_FAMILY_DIGITS + 1], struct errmsg *msg)
{
    const char *serial = serial_find(m, role, name);
    (void)snprintf(family, SERIAL_FAMILY_DIGITS + 1, "%.*s", SERIAL_FAMILY_DIGITS,
                   serial_has_family(serial) ? serial : "");
    for (const struct catalog_revoked *r = m->saved.revoked; r != NULL; r = r->hh.next) {
        if (strcmp(r->what, serial) == 0 || (family[0] != '\0' && serial_is_of(r->what, family))) {
            return status_fail(msg, STATUS_CONFLICT,
                               "the backup has revoked the certificate that %s %.63s uses: join "
                               "with a new token, and repeat the restore",
                               role_name(role), name);
        }
    }
    return status_ok();
}

/* Finds the revocation of a name that only the backup has. */
static struct catalog_revoked *restored_revocation(const struct merge *m, const char *role,
                                                   const char *name)
{
    return catalog_revoked_find(m->cluster, role, name) == NULL
               ? catalog_revoked_find(&m->next, role, name)
               : NULL;
}

/* A host that this cluster has admitted keeps its name, as if it had joined after the restore. A
 * revoked host that has merely connected has used no token here, and stays revoked. */
static struct status hosts_keep(struct merge *m, struct errmsg *msg)
{
    for (const struct catalog_token *t = m->cluster->tokens; t != NULL; t = t->hh.next) {
        struct catalog_revoked *r = restored_revocation(m, t->role, t->used_by);
        if (r != NULL && t->used_family[0] != '\0' && strcmp(t->role, role_name(ROLE_USER)) != 0) {
            memcpy(r->kept, t->used_family, sizeof r->kept);
        }
    }
    for (const struct catalog_setting *s = m->cluster->schedulers; s != NULL; s = s->hh.next) {
        struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_SCHEDULER), s->key);
        char family[SERIAL_FAMILY_DIGITS + 1] = "";
        TRY(family_find(m, ROLE_SCHEDULER, s->key, family, msg));
        if (r != NULL && family[0] == '\0') {
            return status_fail(msg, STATUS_CONFLICT,
                               "the backup has revoked certificates of scheduler %.63s, and the "
                               "leader cannot tell them from its current certificate: start or "
                               "remove that scheduler, and repeat the restore",
                               s->key);
        }
        if (r != NULL) {
            memcpy(r->kept, family, sizeof r->kept);
        }
    }
    return status_ok();
}

/* If the backup would refuse the actor, the actor's certificate becomes the name's only valid
 * certificate. Whatever else the backup refuses stays refused. */
static struct status actor_keep(struct merge *m, struct errmsg *msg)
{
    char family[SERIAL_FAMILY_DIGITS + 1] = "";
    TRY(family_find(m, ROLE_USER, m->actor, family, msg));
    const struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_USER), m->actor);
    m->reissued = actor_is_barred(m) || (r != NULL && strcmp(r->kept, family) != 0) ||
                  (is_linked(&m->saved, m->actor) && !is_linked(m->cluster, m->actor));
    if (!m->reissued) {
        return status_ok();
    }
    if (family[0] == '\0') {
        return status_fail(msg, STATUS_CONFLICT,
                           "the backup refuses the certificate of user %.63s: join with a new "
                           "token, and repeat the restore",
                           m->actor);
    }
    if (m->with_access && actor_is_barred(m)) {
        access_user_tokens_end(&m->next, m->actor);
    }
    struct access_user *u = access_user_put(&m->next.access, m->actor);
    memcpy(u->family, family, sizeof u->family);
    return catalog_user_keep_family(&m->next, m->actor, family, msg);
}

/* Whether `a` gives the binding's user that role in that scope for at least as long. An until_ms
 * less one wraps around, so that "no end" is the latest. */
static bool has_binding(const struct access *a, const struct access_binding *like)
{
    const struct access_user *u = access_user_find(a, like->user->name);
    const struct access_holding *h = NULL;
    if (u != NULL) {
        HASH_FIND_STR(u->holdings, like->scope.text, h);
    }
    for (const struct access_binding *b = h == NULL ? NULL : h->bindings; b != NULL; b = b->next) {
        if (strcmp(b->role->name, like->role->name) == 0 && b->until_ms - 1 >= like->until_ms - 1) {
            return true;
        }
    }
    return false;
}

/* The actor keeps the bindings in the cluster, which open no private namespace. */
static struct status actor_bindings_add(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    const struct access *own = &m->cluster->access;
    const struct access_user *actor = access_user_find(own, m->actor);
    for (const struct access_binding *b = own->of_cluster; b != NULL; b = b->cluster_next) {
        const struct access_gift g = {.role = access_role_find(&m->next.access, b->role->name),
                                      .scope = b->scope,
                                      .until_ms = b->until_ms};
        if (sso_binding_applies(actor, b) && !has_binding(&m->next.access, b)) {
            access_binding_make(&m->next, b->user->name, &g, b->by, b->reason);
        }
    }
    return status_ok();
}

/* Returns why the restore ends an open join token of this cluster; empty if it does not. */
static const char *join_end_reason(const struct merge *m, const struct catalog_token *t)
{
    const struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_USER), t->by);
    if (r != NULL && strcmp(r->kept, t->family) != 0) {
        return "its creator's certificate was revoked";
    }
    return m->with_access && strcmp(t->role, role_name(ROLE_USER)) == 0
               ? "a restore replaced the users"
               : "";
}

/* Each side's revocations end the tokens that the other side brings. This cluster's token for a
 * revoked host stays, since it is meant for the name's next holder. */
static struct status revoked_tokens_end(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    for (const struct catalog_revoked *r = m->cluster->revoked; r != NULL; r = r->hh.next) {
        const char *user = access_actor(&(struct command){.by = r->what});
        if (r->kept[0] != '\0' && catalog_revocation_is_automatic(r->reason)) {
            continue;
        }
        access_joins_revoke(&m->next, r->what);
        if (m->with_access && user[0] != '\0') {
            access_user_tokens_end(&m->next, user);
        }
    }
    for (const struct catalog_token *t = m->cluster->tokens; t != NULL; t = t->hh.next) {
        struct catalog_token *kept = catalog_token_find(&m->next, t->id);
        if (kept != NULL && t->used_by[0] == '\0' && t->ended[0] == '\0') {
            (void)snprintf(kept->ended, sizeof kept->ended, "%s", join_end_reason(m, t));
        }
    }
    for (const struct catalog_revoked *r = m->saved.revoked; r != NULL; r = r->hh.next) {
        if (strchr(r->what, '/') == NULL) {
            access_joins_revoke(&m->next, r->what);
        }
    }
    return status_ok();
}

/* Rights in this cluster's namespace must not reach a private namespace of the same name. */
static struct status private_rights_end(struct merge *m, struct errmsg *msg)
{
    (void)msg;
    struct access *a = &m->next.access;
    struct access_binding *b, *next_binding;
    HASH_ITER(hh, a->bindings, b, next_binding) {
        if (!m->with_access && access_is_private(&m->saved.access, &b->scope)) {
            access_binding_end(a, b);
        }
    }
    struct access_token *k, *next_token;
    HASH_ITER(hh, a->tokens, k, next_token) {
        if (!m->with_access && access_is_private(&m->saved.access, &k->scope)) {
            access_token_end(&m->next, k);
        }
    }
    access_joins_sweep(&m->next);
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
    {hosts_keep, RESTORE_SAME_CA},
    {actor_keep, RESTORE_SAME_CA},
    {actor_bindings_add, RESTORE_SAME_CA},
    {revoked_tokens_end, RESTORE_SAME_CA},
    {private_rights_end, RESTORE_OTHER_CA},
};

/* ---- The restore ---- */

static unsigned rights_ended(const struct merge *m)
{
    const uint64_t now_ms = m->next.time_ms;
    unsigned count = 0;
    for (const struct access_binding *b = m->cluster->access.bindings; b != NULL; b = b->hh.next) {
        count += access_binding_live(b, now_ms) && !has_binding(&m->next.access, b);
    }
    for (const struct access_token *k = m->cluster->access.tokens; k != NULL; k = k->hh.next) {
        count +=
            now_ms < k->until_ms && access_token_shown(&m->next.access, &k->hash, now_ms) == NULL;
    }
    return count;
}

static void warning_write(const struct merge *m, struct errmsg *msg)
{
    const unsigned count = rights_ended(m);
    const bool old_client =
        m->kind == RESTORE_DATA && catalog_cluster_version(m->cluster) >= RESTORE_KINDS_VERSION;
    const char *other = m->reissued  ? "the backup would have refused your certificate, which is "
                                       "now the only valid certificate of your user name"
                        : old_client ? "this skep is too old to restore revocations and access"
                                     : "";
    if (count == 0) {
        (void)status_fail(msg, STATUS_OK, "%s", other);
    } else {
        (void)status_fail(msg, STATUS_OK,
                          "the restore ended %u of this cluster's own bindings and API tokens%s%s",
                          count, other[0] != '\0' ? "; " : "", other);
    }
    if (m->namesakes > 0 && msg != NULL) {
        const size_t used = strlen(msg->text);
        (void)snprintf(msg->text + used, sizeof msg->text - used,
                       "%ssuspended %u of this cluster's users and their API tokens, because the "
                       "backup has the same "
                       "names: see skep user list and skep user resume",
                       used > 0 ? "; " : "", m->namesakes);
    }
}

static struct status next_build(struct merge *m, struct errmsg *msg)
{
    TRY(catalog_import(&m->saved, &m->backup, msg));
    TRY(catalog_export(m->cluster, &m->arena, &m->own));
    for (size_t i = 0; i < sizeof edits / sizeof edits[0]; i++) {
        edits[i](m);
    }
    TRY(catalog_import(&m->next, &m->out, msg));
    if (m->kind != RESTORE_SAME_CA) { /* The agents need no new list of revocations. */
        m->next.revoked_index = m->cluster->revoked_index;
    }
    for (size_t i = 0; i < sizeof additions / sizeof additions[0]; i++) {
        TRY(m->kind >= additions[i].from ? additions[i].run(m, msg) : status_ok());
    }
    warning_write(m, msg);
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

/* The client chooses the state, so whoever restores access can give any right to anybody. */
struct status catalog_restore_check(const struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const uint32_t kind = cmd->command_restore.kind;
    if (kind >= RESTORE_KINDS) {
        return status_fail(msg, STATUS_INVALID, "kind %u of a restore is not known", kind);
    }
    if (kind == RESTORE_SAME_CA && !status_is_ok(access_may_give(c, access_actor(cmd), RIGHTS_ALL,
                                                                 &access_cluster, 0, NULL))) {
        return status_fail(msg, STATUS_DENIED,
                           "this restore replaces the cluster's access rules, so it needs the role "
                           "root without an expiry, or a break-glass user in an emergency");
    }
    return status_ok();
}

struct status catalog_restore(struct catalog *c, const struct state *backup,
                              const struct command *cmd, struct errmsg *msg)
{
    CHECK(c->functions == NULL && c->secrets.secrets == NULL);
    const enum restore_kind kind = (enum restore_kind)cmd->command_restore.kind;
    struct merge m = {.cmd = cmd,
                      .kind = kind,
                      .actor = kind == RESTORE_SAME_CA ? access_actor(cmd) : "",
                      .with_access =
                          kind == RESTORE_SAME_CA && backup->cluster_version >= ACCESS_VERSION,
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
