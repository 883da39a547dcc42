#include "scheduler/server/member_removals.h"

#include "common/log.h"
#include "common/mem.h"
#include "common/units.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/member_reports.h"
#include "scheduler/server/members/members_policy.h"

#include <stdio.h>
#include <string.h>

enum {
    REMOVALS_MAX = 16,
    WAIT_MS = 30 * 1000, /* for data and calls; clients wait longer */
};

struct removal {
    struct server *server;
    uint64_t client, request;
    struct name name;
    enum removal_kind kind;
    uint64_t index; /* the commit index when it was requested */
    uint64_t since_us;
    bool seen_alive;       /* the member has run since the request */
    bool running;          /* Raft or the core has it */
    struct errmsg warning; /* what is at risk */
    struct removal *prev, *next;
};

static void removal_end(struct removal *r, struct status status, const char *message)
{
    struct server *s = r->server;
    const char *text = status_is_ok(status) ? r->warning.text : message;
    LOG_INFO(r->kind == REMOVE_DEAD ? "removed a dead scheduler" : "removal of a scheduler",
             LOG_STR("name", r->name.text), LOG_STR("outcome", status_name(status.code)),
             LOG_STR("why", text));
    session_reply_detail(s, r->client, r->request, status, text, 0, bytes_of(nullptr, 0));
    DL_DELETE(s->removals, r);
    mem_free(r);
}

static void on_forgotten(void *data, struct status status, const char *message, uint64_t)
{
    removal_end(data, status, message);
}

/* The names of the voters that do not answer, with commas between them. */
static void silent_voters(struct server *s, const char *but, char *out, size_t out_size)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members), used = 0;
    out[0] = '\0';
    for (size_t i = 0; i < count && used < out_size; i++) {
        const char *name = members_name(s, members[i].id);
        if (members[i].role == REPLICA_VOTER && strcmp(name, but) != 0 &&
            strcmp(name, s->config->id.text) != 0 &&
            !replica_contact(s->replica, members[i].id).answers) {
            used += (size_t)snprintf(out + used, out_size - used, "%s%s", used == 0 ? "" : ", ",
                                     name[0] == '\0' ? members[i].address : name);
        }
    }
}

static struct status quorum_refuse(const struct removal *r, struct errmsg *msg)
{
    char silent[ERRMSG_BYTES_MAX / 4];
    silent_voters(r->server, r->name.text, silent, sizeof silent);
    return status_fail(msg, STATUS_CONFLICT,
                       "without %s the cluster would lose quorum: no answer comes from %s. Remove "
                       "dead schedulers first, or give --force",
                       r->name.text, silent[0] != '\0' ? silent : "enough voters");
}

static void on_removed(void *data, struct status status, const char *message)
{
    struct removal *r = data;
    struct errmsg msg;
    const struct command cmd = {.type = COMMAND_SCHEDULER_REMOVE,
                                .by = "operator",
                                .command_scheduler_remove = {.name = r->name.text}};
    /* Raft may not know a name of the catalog: after a recovery, or an add that was refused. */
    if (status_is_ok(status) || status.code == STATUS_NOT_FOUND) {
        core_submit(r->server->core, server_now(r->server), &cmd, on_forgotten, r);
    } else if (status.code == STATUS_FAILED) {
        removal_end(r, quorum_refuse(r, &msg), msg.text);
    } else {
        removal_end(r, status, message);
    }
}

/* ---- Waiting ---- */

static bool has_calls(const struct server *s, const char *name)
{
    const struct session *p = s->schedulers;
    while (p != nullptr && !(p->has_calls && strcmp(p->who.name.text, name) == 0)) {
        p = p->scheduler_next;
    }
    return p != nullptr;
}

static void warning_put(struct removal *r, enum removal_verdict verdict, const char *why)
{
    (void)snprintf(r->warning.text, sizeof r->warning.text,
                   "warning: %s (%s). Keep the data directory of %s until skep cluster status is "
                   "healthy; adding the scheduler again brings its data back",
                   verdict == REMOVAL_AT_RISK
                       ? "code, images or payloads are at risk, since no remaining scheduler is "
                         "known to have all of them"
                       : "fewer than a quorum of the remaining schedulers are healthy",
                   why, r->name.text);
}

/* UNAVAILABLE: the removal waits. CONFLICT: it is refused. */
static struct status data_check(struct removal *r, const struct member_health *h,
                                const struct member_view *m, struct errmsg *msg)
{
    char why[MEMBER_TEXT_BYTES];
    const enum removal_verdict verdict = member_health_removal(h, m->id, r->index, why);
    /* The reports take a moment to cover the newest entries. */
    const bool settled = h->now_us - r->since_us >= MEMBER_REPORT_MS_MAX * UINT64_C(1000);
    /* A member that reconnects during the wait is not dead. */
    r->seen_alive = r->seen_alive || member_is_alive(h, m, r->since_us);
    const bool dead = !r->seen_alive && member_condition(h, m, 0) == MEMBER_UNKNOWN;
    const bool allowed = r->kind == REMOVE_FORCED ? dead || verdict != REMOVAL_AT_RISK
                                                  : dead && r->kind == REMOVE_REQUESTED;
    r->warning.text[0] = '\0';
    if (verdict == REMOVAL_SAFE) {
        return status_ok();
    }
    if (settled && allowed) {
        warning_put(r, verdict, why);
        return status_ok();
    }
    if (settled && verdict == REMOVAL_NO_QUORUM) {
        return quorum_refuse(r, msg);
    }
    return status_fail(msg, STATUS_UNAVAILABLE,
                       "%s %s: %s; try again after skep cluster status --wait", r->name.text,
                       verdict == REMOVAL_AT_RISK
                           ? "may be the last to have a payload, code or an image"
                           : "is needed until a quorum of the other schedulers is healthy",
                       why);
}

static struct status removal_check(struct removal *r, struct errmsg *msg)
{
    struct server *s = r->server;
    const struct member_health *h = member_reports_refresh(s);
    const struct member_view *m = member_health_find(h, member_id_of(r->name.text));
    if (!core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is no longer the leader");
    }
    if (m == nullptr || (m->self && members_voters(s) == 1)) {
        return status_ok(); /* Raft has the answer. */
    }
    TRY(data_check(r, h, m, msg));
    if (m->connected && !m->self && audit_files_fetching(s)) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "%s may be the last to have audit records that the leader still "
                           "fetches; try again when its skep_audit_records_missing is 0",
                           r->name.text);
    }
    if (m->connected && r->kind != REMOVE_FORCED && has_calls(s, r->name.text)) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "calls that %s took as the leader still run; try again when they have "
                           "ended, or give --force to fail them",
                           r->name.text);
    }
    return status_ok();
}

/* A verdict counts on all other members, so no removal is judged while another is running. */
static void removals_step(struct server *s)
{
    struct removal *r, *next;
    DL_FOREACH(s->removals, r) {
        if (r->running) {
            return;
        }
    }
    DL_FOREACH_SAFE(s->removals, r, next) {
        struct errmsg msg = {.text = ""};
        const struct status status = removal_check(r, &msg);
        if (status_is_ok(status)) {
            r->running = true;
            (r->kind == REMOVE_FORCED ? replica_remove : replica_remove_carefully)(
                s->replica, member_id_of(r->name.text), on_removed, r);
            return;
        }
        if (status.code != STATUS_UNAVAILABLE ||
            server_now(s).mono_us - r->since_us >= WAIT_MS * UINT64_C(1000)) {
            removal_end(r, status, msg.text);
        }
    }
}

struct status member_removal_start(struct server *s, const char *name, enum removal_kind kind,
                                   uint64_t client, uint64_t request, struct errmsg *msg)
{
    struct removal *r;
    size_t count;
    DL_COUNT(s->removals, r, count);
    if (count >= REMOVALS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "too many removals are waiting");
    }
    r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *r =
        (struct removal){.server = s,
                         .client = client,
                         .request = request,
                         .kind = kind,
                         .index = kind == REMOVE_DEAD ? 0 : replica_status(s->replica).commit_index,
                         .since_us = server_now(s).mono_us};
    (void)snprintf(r->name.text, sizeof r->name.text, "%s", name);
    DL_APPEND(s->removals, r);
    removals_step(s);
    return status_ok();
}

/* ---- The setting schedulers.dead_after ---- */

static uint64_t dead_after_ms(struct server *s)
{
    const char *text = catalog_setting_find(core_catalog(s->core), "schedulers.dead_after", "0s");
    uint64_t ms = 0;
    if (!status_is_ok(unit_parse(UNIT_DURATION, text, strlen(text), &ms, nullptr)) || ms == 0) {
        return 0;
    }
    return ms < MEMBERS_DEAD_AFTER_MS_MIN ? MEMBERS_DEAD_AFTER_MS_MIN : ms;
}

static void remove_dead(struct server *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    struct policy_member states[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    uint64_t now_us = server_now(s).mono_us;
    for (size_t i = 0; i < count; i++) {
        bool self = members[i].id == member_id_of(s->config->id.text);
        states[i] = (struct policy_member){.voter = members[i].role == REPLICA_VOTER};
        states[i].silent_ms = self ? 0 : members_silent_ms(s, members[i].id, now_us);
    }
    char why[MEMBER_TEXT_BYTES];
    int dead = s->removals != nullptr ? -1 : members_policy_dead(states, count, dead_after_ms(s));
    const char *name = dead < 0 ? "" : members_name(s, members[dead].id);
    if (name[0] != '\0' && member_health_removal(member_reports_refresh(s), members[dead].id, 0,
                                                 why) == REMOVAL_SAFE) {
        LOG_WARN("removing a scheduler that is dead", LOG_STR("name", name),
                 LOG_UINT("silent_s", states[dead].silent_ms / 1000));
        (void)!status_is_ok(member_removal_start(s, name, REMOVE_DEAD, 0, 0, nullptr));
    }
}

void member_removals_tick(struct server *s)
{
    removals_step(s);
    if (core_is_leader(s->core)) {
        remove_dead(s);
    }
}

void member_removals_close(struct server *s)
{
    struct removal *r, *next;
    DL_FOREACH_SAFE(s->removals, r, next) {
        mem_free(r);
    }
    s->removals = nullptr;
}
