/* Which certificates, users and rights a restore brings back, keeps and ends. */
#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/restore/restore_merge.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <stdio.h>
#include <string.h>

enum { POOL_FAMILIES_SKIPPED = 1 << 20 }; /* and one more for each millisecond since the backup */

static struct catalog_revoked *revocation_find(const struct catalog *c, const char *what)
{
    struct catalog_revoked *r;
    HASH_FIND_STR(c->revoked, what, r);
    return r;
}

/* ---- Edits ---- */

/* Where both sides have a record, this cluster's is the newer. The tokens of the backup's
 * schedulers are left out, because they would let those schedulers add themselves. */
static void certificates_edit(struct merge *m)
{
    const bool same_ca = m->kind == RESTORE_SAME_CA;
    m->out.personal_tokens_count = 0; /* Their users may be other people now. */
    LIST_BEGIN(certificates);
    LIST_ADD_IF(certificates, own, true)
    LIST_ADD_IF(certificates, backup, same_ca)
    LIST_BEGIN(tokens);
    LIST_ADD_IF(tokens, backup,
                same_ca && catalog_token_find(m->cluster, row->id) == nullptr &&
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
    LIST_ADD_IF(revoked, backup, same_ca && revocation_find(m->cluster, row->what) == nullptr)
    for (size_t i = 0; i < m->own.revoked_count; i++) {
        struct state_revoked r = m->own.revoked[i];
        const struct catalog_revoked *saved = revocation_find(&m->saved, r.what);
        /* The reason decides whether the record outlasts the removal of its scheduler. */
        if (same_ca && saved != nullptr && catalog_revocation_is_automatic(r.reason)) {
            r.reason = saved->reason;
        }
        LIST_ADD(revoked, r);
    }
    LIST_BEGIN(given);
    LIST_ADD_IF(given, backup, same_ca && revocation_find(m->cluster, row->key) == nullptr)
    LIST_ADD_IF(given, own, true)
}

/* A role of both sides is taken from the side whose bindings apply. */
static void roles_edit(struct merge *m)
{
    LIST_BEGIN(roles);
    LIST_ADD_IF(roles, backup,
                m->with_access || (m->kind != RESTORE_DATA &&
                                   access_role_find(&m->cluster->access, row->name) == nullptr))
    LIST_ADD_IF(roles, own,
                !m->with_access || access_role_find(&m->saved.access, row->name) == nullptr)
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
    return access_user_revoked(&m->saved, m->actor) || (u != nullptr && u->suspended);
}

static bool has_joined(const struct catalog *c, const struct access_user *u)
{
    const struct catalog_token *t = c->tokens;
    while (t != nullptr &&
           (strcmp(t->used_by, u->name) != 0 || strcmp(t->role, role_name(ROLE_USER)) != 0)) {
        t = t->hh.next;
    }
    return t != nullptr || u->since_ms != 0 || u->invited_by[0] != '\0';
}

/* Whether somebody has joined this cluster under a name of the backup, and may be another
 * person. */
static bool is_namesake(const struct merge *m, const struct access_user *own)
{
    const struct access_user *saved = access_user_find(&m->saved.access, own->name);
    if (saved == nullptr || own->link == nullptr) {
        return saved != nullptr && has_joined(m->cluster, own);
    }
    return saved->link == nullptr || strcmp(own->link->issuer, saved->link->issuer) != 0 ||
           strcmp(own->link->subject, saved->link->subject) != 0;
}

/* A bootstrap marks all break-glass users of the recovery file, including those that the backup's
 * cluster had demoted. */
static void users_edit(struct merge *m)
{
    LIST_BEGIN(users);
    LIST_ADD_IF(users, backup, true)
    LIST_ADD_IF(users, own, access_user_find(&m->saved.access, row->name) == nullptr)
    for (size_t i = 0; i < m->out.users_count; i++) {
        struct state_user *u = &m->out.users[i];
        const struct access_user *own = access_user_find(&m->cluster->access, u->name);
        if (is_actor(m, u->name)) {
            u->emergency =
                (u->emergency && !actor_is_barred(m)) || (own != nullptr && own->emergency);
            u->suspended = false;
        } else {
            u->emergency = u->emergency && i < m->backup.users_count;
            const bool namesake = own != nullptr && is_namesake(m, own);
            m->namesakes += namesake;
            u->suspended = u->suspended || namesake || (own != nullptr && own->suspended);
        }
        if (own != nullptr && own->emergency_ms > u->emergency_ms) {
            u->emergency_ms = own->emergency_ms;
            u->emergency_reason = own->emergency_reason;
        }
    }
}

static bool is_linked(const struct catalog *c, const char *name)
{
    const struct access_user *u = access_user_find(&c->access, name);
    return u != nullptr && u->link != nullptr;
}

/* This cluster's provider and logins are the newer. The backup's link of the actor would refuse
 * the actor's certificate. */
static void sso_edit(struct merge *m)
{
    if (m->backup.sso_count == 0) {
        LIST_KEEP(sso);
        return;
    }
    const struct state_sso none = {}, *saved = m->backup.sso;
    const struct state_sso *own = m->own.sso_count > 0 ? m->own.sso : &none;
    struct state_sso s = sso_options_find(&m->cluster->access) != nullptr ? *own : *saved;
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
    LIST_KEEP(lost_tokens);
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
    /* The actor is root here and keeps that role, so the stricter mode leaves an administrator. */
    if (m->own.cluster_version >= VERSION_22 && m->own.access_mode > m->out.access_mode) {
        m->out.access_mode = m->own.access_mode;
        m->out.access_lowered_ms = m->own.access_lowered_ms;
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

void restore_access_edit(struct merge *m)
{
    LIST_KEEP(former_holders); /* They describe the jobs, which a backup does not have. */
    certificates_edit(m);
    revocations_edit(m);
    roles_edit(m);
    access_edit(m);
}

/* ---- Additions ---- */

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
    for (const struct catalog_revoked *r = m->saved.revoked; r != nullptr; r = r->hh.next) {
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
    return catalog_revoked_find(m->cluster, role, name) == nullptr
               ? catalog_revoked_find(&m->next, role, name)
               : nullptr;
}

/* A host that this cluster has admitted keeps its name, as if it had joined after the restore. A
 * revoked host that has merely connected has used no token here, and stays revoked. */
static struct status hosts_keep(struct merge *m, struct errmsg *msg)
{
    for (const struct catalog_token *t = m->cluster->tokens; t != nullptr; t = t->hh.next) {
        struct catalog_revoked *r = restored_revocation(m, t->role, t->used_by);
        if (r != nullptr && t->used_family[0] != '\0' &&
            strcmp(t->role, role_name(ROLE_USER)) != 0) {
            memcpy(r->kept, t->used_family, sizeof r->kept);
        }
    }
    for (const struct catalog_setting *s = m->cluster->schedulers; s != nullptr; s = s->hh.next) {
        struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_SCHEDULER), s->key);
        char family[SERIAL_FAMILY_DIGITS + 1] = "";
        TRY(family_find(m, ROLE_SCHEDULER, s->key, family, msg));
        if (r != nullptr && family[0] == '\0') {
            return status_fail(msg, STATUS_CONFLICT,
                               "the backup has revoked certificates of scheduler %.63s, and the "
                               "leader cannot tell them from its current certificate: start or "
                               "remove that scheduler, and repeat the restore",
                               s->key);
        }
        if (r != nullptr) {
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
    m->reissued = actor_is_barred(m) || (r != nullptr && strcmp(r->kept, family) != 0) ||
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
    const struct access_holding *h = nullptr;
    if (u != nullptr) {
        HASH_FIND_STR(u->holdings, like->scope.text, h);
    }
    for (const struct access_binding *b = h == nullptr ? nullptr : h->bindings; b != nullptr;
         b = b->next) {
        if (strcmp(b->role->name, like->role->name) == 0 && b->until_ms - 1 >= like->until_ms - 1) {
            return true;
        }
    }
    return false;
}

/* The actor keeps the bindings in the cluster, which open no private namespace. */
static void actor_bindings_add(struct merge *m)
{
    const struct access *own = &m->cluster->access;
    const struct access_user *actor = access_user_find(own, m->actor);
    for (const struct access_binding *b = own->of_cluster; b != nullptr; b = b->cluster_next) {
        const struct access_gift g = {.role = access_role_find(&m->next.access, b->role->name),
                                      .scope = b->scope,
                                      .until_ms = b->until_ms};
        if (sso_binding_applies(actor, b) && !has_binding(&m->next.access, b)) {
            access_binding_make(&m->next, b->user->name, &g, b->by, b->reason);
        }
    }
}

/* Returns why the restore ends an open join token of this cluster; empty if it does not. */
static const char *join_end_reason(const struct merge *m, const struct catalog_token *t)
{
    const struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_USER), t->by);
    if (r != nullptr && strcmp(r->kept, t->family) != 0) {
        return "its creator's certificate was revoked";
    }
    return m->with_access && strcmp(t->role, role_name(ROLE_USER)) == 0
               ? "a restore replaced the users"
               : "";
}

/* Each side's revocations end the tokens that the other side brings. This cluster's token for a
 * revoked host stays, since it is meant for the name's next holder. */
static void revoked_tokens_end(struct merge *m)
{
    for (const struct catalog_revoked *r = m->cluster->revoked; r != nullptr; r = r->hh.next) {
        const char *user = access_actor(&(struct command){.by = r->what});
        if (r->kept[0] != '\0' && catalog_revocation_is_automatic(r->reason)) {
            continue;
        }
        access_joins_revoke(&m->next, r->what);
        if (m->with_access && user[0] != '\0') {
            access_user_tokens_end(&m->next, user);
        }
    }
    for (const struct catalog_token *t = m->cluster->tokens; t != nullptr; t = t->hh.next) {
        struct catalog_token *kept = catalog_token_find(&m->next, t->id);
        if (kept != nullptr && t->used_by[0] == '\0' && t->ended[0] == '\0') {
            (void)snprintf(kept->ended, sizeof kept->ended, "%s", join_end_reason(m, t));
        }
    }
    for (const struct catalog_revoked *r = m->saved.revoked; r != nullptr; r = r->hh.next) {
        if (strchr(r->what, '/') == nullptr) {
            access_joins_revoke(&m->next, r->what);
        }
    }
}

/* Whether the restore refuses the certificate that created a join token of this cluster. */
static bool creator_is_revoked(const struct merge *m, const struct catalog_token *t)
{
    const struct catalog_revoked *r = restored_revocation(m, role_name(ROLE_USER), t->by);
    if (r != nullptr && (r->kept[0] == '\0' || strcmp(r->kept, t->family) != 0)) {
        return true;
    }
    for (r = m->next.revoked; r != nullptr; r = r->hh.next) {
        if (serial_is_of(r->what, t->family) && revocation_find(m->cluster, r->what) == nullptr) {
            return true;
        }
    }
    return false;
}

/* A token that can be used several times does not record which machines used it. */
static void pool_intruders_revoke(struct merge *m, const char *name)
{
    const struct catalog_pool *pool = catalog_pool_find(m->cluster, name);
    for (const struct catalog_machine *k = pool == nullptr ? nullptr : pool->machines; k != nullptr;
         k = k->next) {
        const struct pool_certificate *own = pool_certificate_find(m->cluster, k->name),
                                      *kept = pool_certificate_find(&m->next, k->name);
        if (own != nullptr && kept != nullptr && own->family == kept->family) {
            m->intruders += pool_certificate_end(&m->next, k->name);
        }
    }
}

/* Revokes only the family where it is known, since the backup may have another holder of the
 * name. */
static struct status intruder_revoke(struct merge *m, const struct catalog_token *t,
                                     struct errmsg *msg)
{
    char what[sizeof t->role + sizeof t->used_by], family[SERIAL_FAMILY_DIGITS + 1];
    const struct catalog_setting *scheduler;
    HASH_FIND_STR(m->cluster->schedulers, t->used_by, scheduler);
    if (strcmp(t->role, role_name(ROLE_SCHEDULER)) == 0 && scheduler != nullptr &&
        t->ended[0] == '\0') {
        return status_fail(msg, STATUS_CONFLICT,
                           "scheduler %.63s joined with a token of user %.63s, whose certificate "
                           "the backup has revoked: remove that scheduler, and repeat the restore",
                           t->used_by, t->by);
    }
    TRY(family_find(m, ROLE_USER, m->actor, family, msg));
    if (strcmp(t->role, role_name(ROLE_USER)) == 0 && is_actor(m, t->used_by) &&
        (t->used_family[0] == '\0' || strcmp(t->used_family, family) == 0)) {
        return status_ok();
    }
    if (t->used_family[0] != '\0') {
        (void)snprintf(what, sizeof what, "%s%0*d", t->used_family, SERIAL_FAMILY_DIGITS, 0);
    } else {
        (void)snprintf(what, sizeof what, "%s/%s", t->role, t->used_by);
    }
    m->intruders++;
    return catalog_revocation_add(&m->next, what, "admitted by a revoked certificate", msg);
}

/* Until the restore, this cluster accepted the certificates that the backup has revoked. Tokens are
 * in the order of their creation, so one pass also reaches those whom an intruder has admitted. */
static struct status intruders_revoke(struct merge *m, struct errmsg *msg)
{
    for (const struct catalog_token *t = m->cluster->tokens; t != nullptr; t = t->hh.next) {
        if (t->used_by[0] != '\0' && creator_is_revoked(m, t)) {
            TRY(intruder_revoke(m, t, msg));
        } else if (t->uses > 0 && creator_is_revoked(m, t)) {
            pool_intruders_revoke(m, t->pool);
        }
    }
    return status_ok();
}

/* Rights in this cluster's namespace must not reach a private namespace of the same name. */
static void private_rights_end(struct merge *m)
{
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
}

static unsigned rights_ended(const struct merge *m)
{
    const uint64_t now_ms = m->next.time_ms;
    unsigned count = 0;
    for (const struct access_binding *b = m->cluster->access.bindings; b != nullptr;
         b = b->hh.next) {
        count += access_binding_live(b, now_ms) && !has_binding(&m->next.access, b);
    }
    for (const struct access_token *k = m->cluster->access.tokens; k != nullptr; k = k->hh.next) {
        count += now_ms < k->until_ms &&
                 access_token_shown(&m->next.access, &k->hash, now_ms) == nullptr;
    }
    return count;
}

static void warning_add(struct errmsg *msg, const char *verb, unsigned count, const char *what)
{
    if (count > 0 && msg != nullptr) {
        const size_t used = strlen(msg->text);
        (void)snprintf(msg->text + used, sizeof msg->text - used, "%s%s %u of this cluster's %s",
                       used > 0 ? "; " : "", verb, count, what);
    }
}

static void warning_write(const struct merge *m, struct errmsg *msg)
{
    const unsigned count = rights_ended(m);
    const char *other = m->reissued ? "the backup would have refused your certificate, which is "
                                      "now the only valid certificate of your user name"
                                    : "";
    if (count == 0) {
        status_ignore(status_fail(msg, STATUS_OK, "%s", other));
    } else {
        status_ignore(
            status_fail(msg, STATUS_OK,
                        "the restore ended %u of this cluster's own bindings and API tokens%s%s",
                        count, other[0] != '\0' ? "; " : "", other));
    }
    warning_add(msg, "suspended", m->namesakes,
                "users and their API tokens, because the backup has the same names: see skep user "
                "list and skep user resume");
    warning_add(msg, "revoked", m->intruders,
                "members, which a revoked certificate had admitted: see skep ca list");
}

struct status restore_access_add(struct merge *m, struct errmsg *msg)
{
    if (m->with_access) {
        access_invitations_upgrade(&m->next, catalog_cluster_version(&m->saved));
        sso_lapses_begin(&m->next);
    }
    if (m->kind == RESTORE_SAME_CA) {
        TRY(hosts_keep(m, msg));
        TRY(actor_keep(m, msg));
        actor_bindings_add(m);
        revoked_tokens_end(m);
        TRY(catalog_cluster_version(m->cluster) >= VERSION_19 ? intruders_revoke(m, msg)
                                                              : status_ok());
    }
    if (m->kind != RESTORE_DATA) {
        private_rights_end(m);
    }
    for (const struct catalog_revoked *r = m->next.revoked; r != nullptr; r = r->hh.next) {
        user_certificates_revoke(&m->next.access, r->what);
    }
    warning_write(m, msg);
    access_callers_adopt(&m->next, &m->saved, m->with_access, msg);
    return status_ok();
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
                                                                 &access_cluster, 0, nullptr))) {
        return status_fail(msg, STATUS_DENIED,
                           "this restore replaces the cluster's access rules, so it needs the role "
                           "root without an expiry, or a break-glass user in an emergency");
    }
    return status_ok();
}
