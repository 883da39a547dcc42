/* How each command is recorded in the audit log. A command without a row does not compile.
 *
 * Records have names, ids and numbers: no payload, secret or token, and no digest of one. What a
 * row writes goes into the head, which replicas compare, so a released row changes only with the
 * cluster's version. */
#include "scheduler/state/audit_rows.h"

#include "common/hex.h"
#include "common/vuln/vuln_terms.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void tell(struct audit_record *t, const char *action, const char *object)
{
    t->action = action;
    t->object = object;
}

/* Adds KEY=VALUE, unless the value is empty. What does not fit is cut. */
static void with(struct audit_record *t, const char *key, const char *value)
{
    size_t used = strlen(t->detail);
    if (value != nullptr && value[0] != '\0') {
        (void)snprintf(t->detail + used, sizeof t->detail - used, "%s%s=%s", used == 0 ? "" : " ",
                       key, value);
    }
}

static const char *number(struct audit_record *t, uint64_t value)
{
    (void)snprintf(t->id, sizeof t->id, "%" PRIu64, value);
    return t->id;
}

static void with_number(struct audit_record *t, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, value);
    with(t, key, value == 0 ? "" : text);
}

static const char *digest(struct audit_record *t, const struct digest *d)
{
    hex_format(bytes_of(d->v, DIGEST_BYTES), t->id);
    return t->id;
}

static const char *id(struct audit_record *t, struct id128 value)
{
    id_format(value, INVOCATION_PREFIX, t->id);
    return t->id;
}

static void with_switch(struct audit_record *t, const char *key, const char *value)
{
    with(t, key, strcmp(value, "yes") == 0 || strcmp(value, "no") == 0 ? value : "");
}

static void with_all(struct audit_record *t, const char *key, const struct text *values,
                     size_t count)
{
    char all[sizeof t->detail] = "";
    for (size_t i = 0, used = 0; i < count && used < sizeof all; i++) {
        used += (size_t)snprintf(all + used, sizeof all - used, "%s%s", i == 0 ? "" : ",",
                                 values[i].text);
    }
    with(t, key, all);
}

static bool by_user(const struct audit_record *t)
{
    return strncmp(t->who, "user/", strlen("user/")) == 0;
}

static void by_joiner(struct audit_record *t, const struct command_token_use *m)
{
    (void)snprintf(t->id, sizeof t->id, "%s/%s", m->role, m->name);
    t->who = t->id;
}

static void with_labels(struct audit_record *t, const struct command_node_label *m)
{
    for (size_t i = 0; i < m->labels_count; i++) {
        with(t, m->labels[i].key, m->labels[i].value[0] == '\0' ? "(removed)" : m->labels[i].value);
    }
}

static const char *node_action(uint32_t mode)
{
    return mode == NODE_MODE_DRAINING   ? "node.drain"
           : mode == NODE_MODE_CORDONED ? "node.cordon"
                                        : "node.uncordon";
}

static const char *user_action(uint32_t change)
{
    return change == USER_SUSPEND    ? "user.suspend"
           : change == USER_REMOVE   ? "user.remove"
           : change == USER_RESUME   ? "user.resume"
           : change == USER_ORDINARY ? "user.ordinary"
                                     : "user.emergency";
}

static const char *sso_user_action(uint32_t change)
{
    return change == SSO_LINK ? "sso.link" : change == SSO_UNLINK ? "sso.unlink" : "logout";
}

/* The client secret is a credential, and a CA is too long. */
static void tell_sso_set(struct audit_record *t, const struct command_sso_set *m)
{
    tell(t, m->off ? "sso.unset" : "sso.set", "");
    for (size_t i = 0; i < m->options_count; i++) {
        const struct pair *p = &m->options[i];
        const bool shown = strcmp(p->key, "client_secret") != 0 && strcmp(p->key, "ca") != 0;
        with(t, p->key, p->value[0] == '\0' ? "(removed)" : shown ? p->value : "(set)");
    }
    for (size_t i = 0; i < m->groups_count; i++) {
        const struct pair *p = &m->groups[i];
        with(t, p->value[0] == '\0' ? "unmap" : "map", p->key);
        with(t, "to", p->value);
    }
}

static const char *scale_action(const struct command_function_scale *m)
{
    return m->reset || m->overrides_count > 0 ? "function.scale" : "function.scale_expire";
}

static void with_overrides(struct audit_record *t, const struct command_function_scale *m)
{
    with(t, "reset", m->reset ? "true" : "");
    for (size_t i = 0; i < m->overrides_count; i++) {
        with(t, scale_bound_name(m->overrides[i].bound), number(t, m->overrides[i].value));
    }
    with_number(t, "until_ms", m->overrides_count == 0 ? 0 : m->overrides[0].until_ms);
}

static const char *pool_action(uint32_t change)
{
    return change == POOL_PAUSE    ? "pool.pause"
           : change == POOL_RESUME ? "pool.resume"
           : change == POOL_END    ? nullptr
                                   : "pool.delete";
}

/* An option's value may be a credential, so only its key is recorded. */
static void with_pool(struct audit_record *t, const struct pool_spec *spec)
{
    with_number(t, "min", spec->min);
    with(t, "max", spec->managed ? number(t, spec->max) : "none");
    for (size_t i = 0; i < spec->labels_count; i++) {
        with(t, "label", spec->labels[i].key);
        with(t, "value", spec->labels[i].value);
    }
    for (size_t i = 0; i < spec->options_count; i++) {
        with(t, "option", spec->options[i].key);
    }
}

static const char *machine_action(const struct catalog *c, const struct command_machine_move *m)
{
    const struct catalog_machine *known = c == nullptr ? nullptr : catalog_machine_find(c, m->name);
    const bool external = known != nullptr && known->external;
    return m->state == MACHINE_WANTED                                 ? "machine.add"
           : m->state == MACHINE_LEAVING                              ? "node.drain"
           : m->state == MACHINE_JOINED                               ? "node.uncordon"
           : m->state == (external ? MACHINE_GONE : MACHINE_REMOVING) ? "machine.remove"
                                                                      : nullptr;
}

static const char *mode_name(uint32_t mode)
{
    return mode == ACCESS_ENFORCE ? "enforce" : mode == ACCESS_REPORT ? "report" : "off";
}

/* ---- What the state knows about a command's object. Each does nothing without a catalog. ---- */

static void with_function(struct audit_record *t, const struct catalog *c, struct id128 invocation)
{
    const struct job *j = c == nullptr ? nullptr : jobs_find(&c->jobs, invocation);
    if (j != nullptr) {
        memcpy(t->function.text, j->function->name, sizeof t->function.text);
        with(t, "in", access_scope_of(j->function->name).text);
    }
}

static void with_revision(struct audit_record *t, const struct catalog *c, const char *function)
{
    const struct catalog_function *f = c == nullptr ? nullptr : catalog_function_find(c, function);
    if (f != nullptr && catalog_cluster_version(c) >= VERSION_20) {
        char revision[DIGEST_STRING_BYTES];
        digest_format(&f->current, revision);
        revision[AUDIT_REVISION_DIGITS] = '\0';
        with(t, "revision", revision);
    }
}

static void tell_hold(struct audit_record *t, const struct catalog *c,
                      const struct command_spawn *m)
{
    if (m->hold != HOLD_NONE) {
        tell(t, "sandbox.create", id(t, m->invocation));
        (void)snprintf(t->function.text, sizeof t->function.text, "%s", m->function);
        with(t, "kind", hold_kind_name(m->hold));
        with(t, "in", access_scope_of(t->function.text).text);
        const char *named = m->options_count > 0 ? m->options->revision : nullptr;
        if (named != nullptr && named[0] != '\0') {
            char revision[AUDIT_REVISION_DIGITS + 1];
            (void)snprintf(revision, sizeof revision, "%s", named);
            with(t, "revision", revision);
        } else {
            with_revision(t, c, m->function);
        }
        with(t, "saved", m->options_count > 0 ? m->options->saved : "");
        with(t, "subdirectory", m->options_count > 0 ? m->options->subdirectory : "");
        with(t, "ports", m->options_count > 0 ? m->options->ports : "");
    }
}

static void with_binding(struct audit_record *t, const struct catalog *c, uint64_t binding)
{
    const struct access_binding *b = nullptr;
    if (c != nullptr) {
        HASH_FIND(hh, c->access.bindings, &binding, sizeof binding, b);
    }
    if (b != nullptr) {
        with(t, "user", b->user->name);
        with(t, "role", b->role->name);
        with(t, "in", b->scope.text);
    }
}

static void with_api_token(struct audit_record *t, const struct catalog *c, const char *name,
                           const char *scope)
{
    const struct command cmd = {.by = t->who,
                                .command_api_token_end = {.name = name, .scope = scope}};
    struct access_token *k;
    if (c != nullptr && status_is_ok(access_token_named(c, &cmd, &k, nullptr))) {
        with(t, "role", k->role->name);
        with(t, "in", k->scope.text);
    }
}

static void with_token_user(struct audit_record *t, const struct catalog *c, const char *user)
{
    const struct access_token *k = c == nullptr ? nullptr : access_token_find(&c->access, user);
    if (k != nullptr) {
        with(t, "role", k->role->name);
        with(t, "in", k->scope.text);
    }
}

static void tell_invitation(struct audit_record *t, const struct catalog *c,
                            const struct command_invitation_accept *m)
{
    const struct access_token *k =
        c == nullptr ? nullptr : access_token_shown(&c->access, &m->invitation, 0);
    tell(t, "invitation.accept", k == nullptr ? "" : k->name);
    if (k != nullptr) {
        with(t, "role", k->role->name);
        with(t, "in", k->scope.text);
        with(t, "inviter", k->by);
    }
    with_number(t, "for_ms", m->for_ms);
}

static void with_join_token(struct audit_record *t, const struct catalog *c, const char *token)
{
    const struct catalog_token *k = c == nullptr ? nullptr : catalog_token_find(c, token);
    if (k != nullptr) {
        with(t, "token", k->id);
        with(t, "role", k->role);
        with(t, "grant", k->grant);
        with(t, "pool", k->pool);
        with(t, "by", k->by);
    }
}

/* space: as the command gives it; empty for the namespace that has the domain. */
static void with_domain(struct audit_record *t, const struct catalog *c, const char *host,
                        const char *space)
{
    const struct domain *d = c == nullptr || space[0] != '\0' ? nullptr : domains_find(c, host);
    with(t, "namespace", d != nullptr ? d->record.space : space);
}

static bool is_current(const struct catalog *c, const char *function, const struct digest *revision)
{
    const struct catalog_function *f = c == nullptr ? nullptr : catalog_function_find(c, function);
    return f != nullptr && digest_compare(&f->current, revision) == 0 &&
           catalog_canary(f) == nullptr;
}

static bool keeps_lease(const struct catalog *c, const struct command_deploy *m)
{
    const struct catalog_function *f =
        c == nullptr ? nullptr : catalog_function_find(c, m->spec->name);
    return f != nullptr && strcmp(f->lease.text, m->lease == nullptr ? "" : m->lease) == 0;
}

static bool is_deleting(const struct catalog *c, const char *function)
{
    const struct catalog_function *f = c == nullptr ? nullptr : catalog_function_find(c, function);
    return f != nullptr && f->deleting;
}

static void with_steps(struct audit_record *t, const struct command_deploy *m)
{
    char steps[RELEASE_STEPS_TEXT_BYTES];
    release_steps_format(m->steps, m->steps_count, steps);
    with(t, "canary", steps);
    with(t, "hold", m->hold ? "yes" : "");
}

static void tell_release_move(struct audit_record *t, const struct catalog *c,
                              const struct command_release_move *m)
{
    const struct catalog_function *f = c == nullptr ? nullptr : catalog_function_find(c, m->name);
    const struct catalog_revision *canary = f == nullptr ? nullptr : catalog_canary(f);
    const bool back = m->state == RELEASE_BACK, done = m->state == RELEASE_DONE;
    const bool unusable =
        done && canary != nullptr && !status_is_ok(catalog_spec_usable(c, &canary->spec, nullptr));
    if (m->cause == RELEASE_CAUSE_USER) {
        tell(t, back ? "release.abort" : "release.promote", m->name);
    } else if (back && canary != nullptr && f->release->record.ending == RELEASE_BACK) {
        tell(t, "release.end", m->name);
    } else {
        tell(t,
             back || unusable      ? "release.rollback"
             : done && !m->gradual ? "release.finish"
                                   : "release.step",
             m->name);
        with(t, "cause", release_cause_name(unusable ? RELEASE_CAUSE_CONFLICT : m->cause));
    }
    with(t, "revision", canary == nullptr ? "" : digest(t, &canary->id));
    with_number(t, "step", back || done ? 0 : m->step + UINT64_C(1));
    with_number(t, "other_functions", m->members_count);
}

static bool is_released(const struct catalog *c, struct id128 invocation)
{
    const struct job *j = c == nullptr ? nullptr : jobs_find(&c->jobs, invocation);
    return j != nullptr && j->release == OUTPUT_DELETED;
}

/* Whether the same user has made the same permanent grant before. */
static bool is_granted(const struct catalog *c, const char *who,
                       const struct command_binding_put *m)
{
    const struct access_user *u = c == nullptr ? nullptr : access_user_find(&c->access, m->user);
    const struct access_holding *h = nullptr;
    if (u != nullptr && m->for_ms == 0 && strchr(who, '/') != nullptr) {
        HASH_FIND_STR(u->holdings, m->scope, h);
    }
    for (const struct access_binding *b = h == nullptr ? nullptr : h->bindings; b != nullptr;
         b = b->next) {
        if (b->until_ms == 0 && strcmp(b->role->name, m->role) == 0 &&
            strcmp(b->by, strchr(who, '/') + 1) == 0 && strcmp(b->reason, m->reason) == 0) {
            return true;
        }
    }
    return false;
}

/* A repeated drain can have an earlier deadline, which the command does not show. */
static bool node_is(const struct catalog *c, const struct command_node_set *m)
{
    const struct catalog_node *n = c == nullptr ? nullptr : catalog_node_find(c, m->name);
    return n != nullptr && n->mode == m->mode && m->mode != NODE_MODE_DRAINING &&
           strcmp(n->reason, m->reason == nullptr ? "" : m->reason) == 0;
}

/* The report's digest is what `skep audit verify` vouches for, so it comes first. */
static void tell_exercise(struct audit_record *t, const struct catalog *c,
                          const struct command_exercise *m)
{
    static const char *const actions[] = {
        [EXERCISE_BEGIN] = "exercise.begin",      [EXERCISE_STEP] = "exercise.step",
        [EXERCISE_END] = "exercise.end",          [EXERCISE_STOP] = "exercise.stop",
        [EXERCISE_LAPSE] = "exercise.abandon",    [EXERCISE_FORGET] = "exercise.forget",
        [EXERCISE_RELEASE] = "exercise.release",  [EXERCISE_REFUSE] = "exercise.refuse",
        [EXERCISE_SCHEDULE] = "exercise.schedule"};
    const struct state_exercise *e = c == nullptr ? nullptr : exercise_of_run(c, m->run);
    const bool open = e != nullptr && e->verdict == EXERCISE_RUNNING;
    const uint64_t now_ms = c != nullptr && c->time_ms > t->time_ms ? c->time_ms : t->time_ms;
    if (m->change > EXERCISE_SCHEDULE ||
        (m->change == EXERCISE_LAPSE && (!open || now_ms < e->until_ms))) {
        return;
    }
    if (m->change == EXERCISE_END) {
        with(t, "sha256", digest_is_zero(&m->report) ? "" : digest(t, &m->report));
        const uint32_t verdict = e == nullptr || open ? m->verdict : e->verdict;
        with(t, "verdict",
             verdict == EXERCISE_NOT_MEASURED                 ? "not_measured"
             : verdict == EXERCISE_PASSED && m->platform_only ? "passed_platform_only"
                                                              : exercise_verdict_name(verdict));
        t->redundant = e != nullptr && !open && digest_compare(&e->report, &m->report) == 0;
    }
    t->redundant = t->redundant || (m->change == EXERCISE_BEGIN && e != nullptr);
    id_format(m->run, EXERCISE_RUN_PREFIX, t->id);
    with(t, "run", id_is_zero(m->run) ? "" : t->id);
    with(t, "function", e != nullptr ? e->function : m->function);
    with_number(t, "step", m->step);
    with(t, "fault", m->fault);
    with_number(t, "hold_ms", m->hold_ms);
    with_number(t, "share_milli", m->share_milli);
    with_number(t, "delay_ms", m->delay_ms);
    with_number(t, "most_ms", m->most_ms);
    with(t, "timer", m->change != EXERCISE_SCHEDULE ? "" : m->unattended ? "on" : "off");
    with_all(t, "targets", m->targets, m->targets_count);
    with_all(t, "failed", m->failed, m->failed_count);
    (void)snprintf(t->id, sizeof t->id, "%s",
                   e != nullptr         ? e->name
                   : m->name != nullptr ? m->name
                                        : "");
    tell(t, actions[m->change], t->id);
}

/* A row: m is the command's body, and c the state before it; NULL below version 10. */
#define ROW(type, ...)                                                                             \
    static void row_##type(struct audit_record *t, const struct catalog *c, const struct type *m)  \
    {                                                                                              \
        (void)t;                                                                                   \
        (void)c;                                                                                   \
        (void)m;                                                                                   \
        __VA_ARGS__;                                                                               \
    }
#define NO_RECORD (void)0

/* clang-format off */
ROW(command_deploy, tell(t, "function.deploy", m->spec->name),
    with(t, "revision", digest(t, &m->revision)), with_steps(t, m), with(t, "lease", m->lease),
    t->redundant = is_current(c, m->spec->name, &m->revision) && keeps_lease(c, m))
ROW(command_function_delete, tell(t, "function.delete", m->name), with(t, "lease", m->lease),
    t->redundant = is_deleting(c, m->name))
ROW(command_function_rollback, tell(t, "function.rollback", m->name),
    with(t, "revision", digest(t, &m->revision)),
    with_number(t, "other_functions", m->others_count),
    t->redundant = m->others_count == 0 && is_current(c, m->name, &m->revision))
ROW(command_function_scale, tell(t, scale_action(m), m->name), with_overrides(t, m))
ROW(command_function_restart, tell(t, "function.restart", m->name))
ROW(command_release_move, tell_release_move(t, c, m))
ROW(command_revision_record, NO_RECORD) /* No user asks for it. */
ROW(command_node_admit, tell(t, "node.admit", m->name))
ROW(command_node_set, tell(t, node_action(m->mode), m->name), t->redundant = node_is(c, m))
ROW(command_node_remove, tell(t, "node.remove", m->name))
ROW(command_node_label, tell(t, "node.label", m->name), with_labels(t, m))
ROW(command_pool_put, tell(t, "pool.set", m->spec->name), with_pool(t, m->spec))
ROW(command_pool_change, tell(t, pool_action(m->change), m->name),
    with(t, "force", m->change == POOL_FORGET ? "yes" : ""))
ROW(command_node_inventory, NO_RECORD) /* No user asks for it. */
ROW(command_vuln_report, tell(t, "vuln.report", digest(t, &m->report->inventory)),
    with_number(t, "matches", m->report->matches_count),
    with(t, "partial", m->report->partial ? "yes" : ""))
ROW(command_vuln_scan, tell(t, "vuln.scan", m->scanner))
ROW(command_vuln_decision, tell(t, m->exception ? "vuln.except" : "vuln.rate", m->id),
    with(t, "severity", vuln_severity_name(m->severity)),
    with(t, "package", m->package), with(t, "in", m->scope), with_number(t, "for_ms", m->for_ms),
    with(t, "reason", m->reason))
ROW(command_pool_learn, NO_RECORD)
ROW(command_machine_move, tell(t, machine_action(c, m), m->name), with(t, "pool", m->pool))
ROW(command_exercise, tell_exercise(t, c, m))
ROW(command_token_create, tell(t, "token.create", m->name), with(t, "role", m->role),
    with(t, "grant", m->grant), with_number(t, "expires_ms", m->expires_ms),
    with(t, "token", c == nullptr ? "" : m->id), with(t, "pool", c == nullptr ? "" : m->pool),
    with_number(t, "uses", m->uses))
ROW(command_token_use, tell(t, "token.use", m->name), by_joiner(t, m),
    with_join_token(t, c, m->id),
    t->redundant = c != nullptr && pool_certificate_of_join(c, m->join_key) != nullptr)
ROW(command_revoke, tell(t, "ca.revoke", m->what))
ROW(command_setting, tell(t, m->value[0] == '\0' ? "setting.remove" : "setting.set", m->key),
    with(t, "value", strcmp(m->key, HOLD_SETTING) == 0 ? "" : m->value),
    t->redundant = c != nullptr && strcmp(catalog_setting_find(c, m->key, ""), m->value) == 0)
ROW(command_scheduler_put, tell(t, "scheduler.put", m->name), with(t, "address", m->address))
ROW(command_scheduler_remove, tell(t, "scheduler.remove", m->name))
ROW(command_spawn, tell_hold(t, c, m)) /* The leader counts other spawns. */
ROW(command_finish, NO_RECORD)
ROW(command_part, NO_RECORD)
ROW(command_expire, NO_RECORD)
ROW(command_lease_term, NO_RECORD)
ROW(command_hold_renew, NO_RECORD) /* A program may renew at each request that it serves. */
ROW(command_hold_tags, NO_RECORD)  /* Tags may name customers, and give no access. */
ROW(command_clock, NO_RECORD)
ROW(command_usage, NO_RECORD)
ROW(command_invocation_cancel, /* A schedule may cancel each time that it fires. */
    tell(t, by_user(t) ? "invocation.cancel" : nullptr, id(t, m->invocation)),
    with_function(t, c, m->invocation))
ROW(command_redrive, tell(t, "dead.redrive", id(t, m->invocation)),
    with_function(t, c, m->invocation))
ROW(command_purge, tell(t, "dead.purge", id(t, m->invocation)),
    with_function(t, c, m->invocation))
ROW(command_release, /* A map releases each large output lazily, and `remote` forgets each call. */
    tell(t, by_user(t) && !m->lazy && !m->forget ? "invocation.release" : nullptr,
         id(t, m->invocation)),
    with_function(t, c, m->invocation), t->redundant = is_released(c, m->invocation))
ROW(command_key_put,
    tell(t, m->rewrap ? "key.rewrap" : m->reencrypts ? "key.reencrypt" : "key.rotate",
         number(t, m->key)))
ROW(command_restore, /* by its last piece */
    tell(t, m->total > 0 && m->offset + m->data.size == m->total ? "backup.restore" : nullptr,
         id(t, m->restore)),
    with_number(t, "bytes", m->total))
ROW(command_backup_schedule,
    tell(t, m->spec_count > 0 ? "backup.schedule" : "backup.unschedule",
         m->spec_count > 0 ? m->spec->to : ""),
    with(t, "endpoint", m->spec_count > 0 ? m->spec->endpoint : ""),
    with(t, "instance_role", m->spec_count > 0 && m->spec->instance_role ? "yes" : ""),
    with_number(t, "every_ms", m->spec_count > 0 ? m->spec->every_ms : 0),
    with_number(t, "keep", m->spec_count > 0 ? m->spec->keep : 0))
ROW(command_image_put,
    image_is_saved(m->spec) ? tell(t, "saved.put", m->spec->saved_name)
                            : tell(t, "image.put", m->spec->name),
    with(t, "digest", image_is_saved(m->spec) ? "" : digest(t, &m->spec->digest)),
    with(t, "namespace", m->spec->space), with(t, "user", m->spec->saved_by),
    with(t, "function", m->spec->saved_from), with_number(t, "for_ms", m->spec->saved_for_ms))
ROW(command_image_delete,
    tell(t, m->saved_by != nullptr && m->saved_by[0] != '\0' ? "saved.delete" : "image.delete",
         m->name),
    with(t, "user", m->saved_by), with(t, "expired", m->if_expired ? "yes" : ""))
ROW(command_image_gc, tell(t, "image.gc", ""), with_number(t, "evict_bytes", m->evict_bytes),
    with(t, "namespace", m->evict_space))
ROW(command_image_use, NO_RECORD)
ROW(command_cluster_version, tell(t, "cluster.finalize", number(t, m->version)))
ROW(command_audit, NO_RECORD) /* Its entries are the records. */
ROW(command_namespace_put, tell(t, "namespace.create", m->name), with(t, "owner", m->owner),
    with(t, "private", m->is_private ? "yes" : ""), with(t, "gvisor", m->gvisor ? "yes" : ""))
ROW(command_namespace_set, tell(t, "namespace.set", m->name),
    with_switch(t, "private", m->is_private), with_switch(t, "gvisor", m->gvisor))
ROW(command_namespace_end, tell(t, "namespace.delete", m->name))
ROW(command_role_put, tell(t, "role.put", m->name), with_all(t, "may", m->may, m->may_count))
ROW(command_role_end, tell(t, "role.delete", m->name))
ROW(command_binding_put, tell(t, "access.grant", m->user), with(t, "role", m->role),
    with(t, "in", m->scope), with_number(t, "for_ms", m->for_ms), with(t, "reason", m->reason),
    t->redundant = is_granted(c, t->who, m))
ROW(command_binding_end, tell(t, "access.end", number(t, m->id)), with_binding(t, c, m->id))
ROW(command_access_keep, tell(t, "access.keep", m->id != 0 ? number(t, m->id) : m->token),
    with_binding(t, c, m->id), with_token_user(t, c, m->token),
    with(t, "self", m->alone ? "yes" : ""), with(t, "reason", m->reason))
ROW(command_user_put, tell(t, user_action(m->change), m->name))
ROW(command_access_mode, tell(t, "access.mode", mode_name(m->mode)),
    with(t, "force", m->force ? "yes" : ""),
    t->redundant = c != nullptr && c->access.mode == m->mode)
ROW(command_access_found, tell(t, "access.found", mode_name(m->mode)),
    with_all(t, "root", m->roots, m->roots_count))
ROW(command_access_emergency, tell(t, "access.emergency", ""), with(t, "reason", m->reason))
ROW(command_sso_set, tell_sso_set(t, m))
ROW(command_sso_user, tell(t, sso_user_action(m->change), m->name), with(t, "subject", m->subject))
ROW(command_sso_login, tell(t, "login", m->name), with(t, "strength", m->strength),
    with(t, "from", m->address), with(t, "host", m->host), with(t, "subject", m->subject),
    with_all(t, "groups", m->groups, m->groups_count))
ROW(command_personal_token, tell(t, m->until_ms != 0 ? "personal_token.create" : "logout", ""),
    with_number(t, "until_ms", m->until_ms))
ROW(command_api_token_put, tell(t, "api_token.create", m->name), with(t, "role", m->role),
    with(t, "in", m->scope), with_number(t, "for_ms", m->for_ms),
    with_number(t, "login_ms", m->login_ms))
ROW(command_invitation_accept, tell_invitation(t, c, m))
ROW(command_api_token_end, tell(t, "api_token.end", m->name),
    with_api_token(t, c, m->name, m->scope))
ROW(command_api_token_rotate, tell(t, "api_token.rotate", m->name),
    with_api_token(t, c, m->name, m->scope),
    with_number(t, "for_ms", m->for_ms), with_number(t, "overlap_ms", m->overlap_ms))
ROW(command_access_used, NO_RECORD) /* The uses have records or counts of their own. */
ROW(command_domain_put, tell(t, "domain.add", m->host), with_domain(t, c, m->host, m->space),
    with_number(t, "expires_ms", m->expires_ms))
ROW(command_domain_delete, tell(t, "domain.remove", m->host), with_domain(t, c, m->host, ""))
ROW(command_function_port, tell(t, "function.port", m->function), with_number(t, "port", m->port))
ROW(command_gateway, tell(t, m->forget ? "gateway.remove" : "gateway.admit", m->name))
ROW(command_webhook, tell(t, m->url[0] != '\0' ? "webhook.set" : "webhook.remove", m->name))
ROW(command_alerts_posted, NO_RECORD)
ROW(command_secret_put, tell(t, "secret.set", m->name), with(t, "lease", m->lease))
ROW(command_secret_delete, tell(t, "secret.delete", m->name), with(t, "lease", m->lease))
/* clang-format on */

void audit_record_of(const struct catalog *c, const struct command *cmd, struct audit_record *out)
{
    *out = (struct audit_record){.who = cmd->by == nullptr ? "" : cmd->by, .time_ms = cmd->time_ms};
    c = catalog_cluster_version(c) >= VERSION_10 ? c : nullptr;
    switch (cmd->type) {
#define ROW_CASE(type, camel, upper)                                                               \
    case upper:                                                                                    \
        row_##type(out, c, &cmd->type);                                                            \
        break;
        COMMANDS(ROW_CASE)
#undef ROW_CASE
    case COMMAND_NONE:
    case COMMAND_TYPE_COUNT_:
        break;
    }
}

struct audit_entry audit_record_entry(const struct audit_record *r, enum status_code outcome)
{
    return (struct audit_entry){.who = r->who,
                                .action = r->action,
                                .object = r->object,
                                .detail = r->detail,
                                .code = outcome,
                                .count = 1};
}
