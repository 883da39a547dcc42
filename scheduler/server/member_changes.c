/* Changes of the schedulers' membership and leadership. A removal waits for the parts that store
 * data, so this file is above them. */
#include "common/log.h"
#include "common/mem.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/core/cluster/shutdown.h"
#include "scheduler/payloads/payloads.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/archive/backups.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/members_policy.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { REMOVAL_WAITS_MS = 30 * 1000 }; /* for payloads and calls; clients wait a minute */

/* ---- Role ---- */

static void on_recorded(void *data, struct status status, const char *message, uint64_t index)
{
    struct server *s = data;
    (void)index;
    s->recording--;
    if (!status_is_ok(status)) {
        LOG_WARN("cannot record a scheduler's address", LOG_STR("code", status_name(status.code)),
                 LOG_STR("why", message));
    }
}

static void record(struct server *s, const char *name, const char *address)
{
    struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, name, known);
    if (known != NULL && strcmp(known->value, address) == 0) {
        return;
    }
    const struct command cmd = {.type = COMMAND_SCHEDULER_PUT,
                                .by = "scheduler",
                                .command_scheduler_put = {.name = name, .address = address}};
    s->recording++;
    core_submit(s->core, server_now(s), &cmd, on_recorded, s);
}

/* Every leader sees to it that the catalog knows all members, itself last: once the leader is in
 * the list, the list is whole, and only then do agents hear it (lead_messages.c). */
static void record_members(struct server *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    s->recorded_us = server_now(s).mono_us;
    /* Before the first scheduler is in the catalog nothing else is: the log has this first. */
    if (HASH_COUNT(core_catalog(s->core)->schedulers) == 0) {
        backups_founded(s);
    }
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        const char *name = members_name(s, members[i].id);
        if (name[0] != '\0' && strcmp(name, s->config->id.text) != 0) {
            record(s, name, members[i].address);
        }
    }
    record(s, s->config->id.text, s->config->advertise);
}

/* A removal would cut this scheduler off from the agents that run its calls, so the other members
 * hear whether there are any. */
static void calls_tell(struct server *s)
{
    const bool any = shutdown_former_calls(s->core) > 0;
    if (any == s->told_has_calls) {
        return;
    }
    s->told_has_calls = any;
    for (struct session *p = s->schedulers; p != NULL; p = p->scheduler_next) {
        session_hello(s, p, p->told_index, bytes_of(NULL, 0));
    }
}

static bool has_calls(const struct server *s, const char *name)
{
    const struct session *p = s->schedulers;
    while (p != NULL && !(p->has_calls && strcmp(p->who.name.text, name) == 0)) {
        p = p->scheduler_next;
    }
    return p != NULL;
}

void members_role(struct server *s)
{
    struct replica_status st = replica_status(s->replica);
    const char *name = st.leader ? s->config->id.text : members_name(s, st.leader_id);
    LOG_INFO("role", LOG_BOOL("leader", st.leader), LOG_UINT("term", st.term),
             LOG_STR("leader_name", name));
    core_role(s->core, server_now(s), st.leader, st.term, name, members_leader_address(s));
    calls_tell(s);
    versions_tell(s); /* A new cluster gets its version before anything else is written. */
    if (st.leader) {
        record_members(s);
    }
}

/* A change of membership on its way. */
struct change_job {
    struct server *server;
    uint64_t client, request;
    char name[NAME_BYTES_MAX + 1];
    bool add;
    bool policy;       /* nobody asked: the policy does it */
    bool force;        /* a removal may leave no majority that answers */
    bool forget;       /* take the scheduler's address out of the catalog once it is removed */
    uint64_t until_us; /* a removal waits so long */
    struct change_job *prev, *next;
};

static void on_changed(void *data, struct status status, const char *message);

/* ---- Members that are dead for good: the setting schedulers.dead_after ---- */

static uint64_t dead_after_ms(struct server *s)
{
    const char *text = catalog_setting_find(core_catalog(s->core), "schedulers.dead_after", "0s");
    uint64_t ms = 0;
    if (!status_is_ok(unit_parse(UNIT_DURATION, text, strlen(text), &ms, NULL)) || ms == 0) {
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
    int dead = s->removing_dead ? -1 : members_policy_dead(states, count, dead_after_ms(s));
    const char *name = dead < 0 ? "" : members_name(s, members[dead].id);
    struct change_job *job = name[0] == '\0' ? NULL : mem_zalloc(1, sizeof *job);
    if (job == NULL) {
        return;
    }
    LOG_WARN("removing a scheduler that is dead", LOG_STR("name", name),
             LOG_UINT("silent_s", states[dead].silent_ms / 1000));
    *job = (struct change_job){.server = s, .forget = true, .policy = true};
    (void)snprintf(job->name, sizeof job->name, "%s", name);
    s->removing_dead = true;
    replica_remove_carefully(s->replica, members[dead].id, on_changed, job);
}

static void removals_step(struct server *s);

void members_maintain(struct server *s)
{
    members_dial(s);
    versions_tell(s);
    core_voters(s->core, members_voters(s));
    nonmembers_tick(s);
    calls_tell(s);
    removals_step(s);
    if (core_is_leader(s->core)) {
        /* What was refused is tried again: the disk may have been full. */
        if (s->recording == 0 &&
            server_now(s).mono_us - s->recorded_us > (uint64_t)RECORD_MS * 1000) {
            record_members(s);
        }
        remove_dead(s);
        return;
    }
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        s->outbound[i].silent_since_us = 0; /* a new leader counts anew */
    }
}

/* ---- Operators ---- */

static void change_done(struct change_job *job, struct status status, const char *message)
{
    if (job->policy) {
        job->server->removing_dead = false;
        LOG_INFO("removed a dead scheduler", LOG_STR("name", job->name),
                 LOG_STR("outcome", status_name(status.code)), LOG_STR("why", message));
    }
    session_reply_detail(job->server, job->client, job->request, status, message, 0,
                         bytes_of(NULL, 0));
    mem_free(job);
}

static void on_forgotten(void *data, struct status status, const char *message, uint64_t index)
{
    (void)index;
    change_done(data, status, message);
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

/* Of a removal that would take the majority away: who is dead was hardly meant to stay. */
static void refuse_removal(struct change_job *job, const char *message)
{
    char silent[ERRMSG_BYTES_MAX / 4], text[ERRMSG_BYTES_MAX];
    silent_voters(job->server, job->name, silent, sizeof silent);
    (void)snprintf(text, sizeof text,
                   "without %s the cluster would lose quorum: %s; no answer comes from %s. Remove "
                   "dead schedulers first, or give --force",
                   job->name, message, silent);
    change_done(job, status_of(STATUS_CONFLICT), text);
}

static void on_changed(void *data, struct status status, const char *message)
{
    struct change_job *job = data;
    struct server *s = job->server;
    if (job->forget && !job->force && status.code == STATUS_FAILED) {
        refuse_removal(job, message);
        return;
    }
    if (job->add && !status_is_ok(status) && status.code != STATUS_EXISTS) {
        char text[ERRMSG_BYTES_MAX];
        (void)snprintf(
            text, sizeof text,
            "%s; check that it is running and reachable, or remove it with skep cluster remove %s",
            message, job->name);
        change_done(job, status, text);
        return;
    }
    /* Raft may not know a name of the catalog: after a recovery, or an add that was refused. */
    bool gone = status_is_ok(status) || status.code == STATUS_NOT_FOUND;
    if (!job->forget || !gone) {
        change_done(job, status, message);
        return;
    }
    const struct command cmd = {.type = COMMAND_SCHEDULER_REMOVE,
                                .by = "operator",
                                .command_scheduler_remove = {.name = job->name}};
    core_submit(s->core, server_now(s), &cmd, on_forgotten, job);
}

static void remove_now(struct change_job *job)
{
    uint64_t id = member_id_of(job->name);
    if (job->force) {
        replica_remove(job->server->replica, id, on_changed, job);
    } else {
        replica_remove_carefully(job->server->replica, id, on_changed, job);
    }
}

static bool calls_delay(const struct change_job *job)
{
    return !job->force && has_calls(job->server, job->name);
}

/* Who is removed may be the last to have a payload or audit records: this scheduler fetches what it
 * lacks first. A former leader finishes its calls first. One that is not connected gives nothing
 * any more. */
static void remove_member(struct change_job *job)
{
    struct server *s = job->server;
    uint64_t id = member_id_of(job->name);
    if (id != member_id_of(s->config->id.text) && members_is_connected(s, id) &&
        (payloads_fetching(s->payloads) || audit_files_fetching(s) || calls_delay(job))) {
        job->until_us = server_now(s).mono_us + (uint64_t)REMOVAL_WAITS_MS * 1000;
        DL_APPEND(s->removals, job);
    } else {
        remove_now(job);
    }
}

static void removals_step(struct server *s)
{
    if (s->removals == NULL) {
        return;
    }
    bool leads = core_is_leader(s->core), payloads = payloads_fetching(s->payloads);
    bool fetching = payloads || audit_files_fetching(s);
    uint64_t now_us = server_now(s).mono_us;
    struct change_job *job, *next;
    DL_FOREACH_SAFE(s->removals, job, next) {
        if (leads && (fetching || calls_delay(job)) && now_us < job->until_us) {
            continue;
        }
        DL_DELETE(s->removals, job);
        if (!leads) {
            change_done(job, status_of(STATUS_NOT_LEADER),
                        "this scheduler is no longer the leader");
        } else if (fetching) {
            char text[ERRMSG_BYTES_MAX];
            (void)snprintf(text, sizeof text,
                           "%s may be the last to have %s that the leader still fetches; "
                           "try again when its %s is 0",
                           job->name, payloads ? "a payload" : "audit records",
                           payloads ? "skep_payloads_missing" : "skep_audit_records_missing");
            change_done(job, status_of(STATUS_UNAVAILABLE), text);
        } else if (calls_delay(job)) {
            char text[ERRMSG_BYTES_MAX];
            (void)snprintf(text, sizeof text,
                           "calls that %s took as the leader still run; try again when they have "
                           "ended, or give --force to fail them",
                           job->name);
            change_done(job, status_of(STATUS_UNAVAILABLE), text);
        } else {
            remove_now(job);
        }
    }
}

void members_close(struct server *s)
{
    struct change_job *job, *next;
    DL_FOREACH_SAFE(s->removals, job, next) {
        mem_free(job);
    }
    s->removals = NULL;
}

static void add_member(struct change_job *job);

static void on_put_then_add(void *data, struct status status, const char *message, uint64_t index)
{
    (void)index;
    struct change_job *job = data;
    if (status_is_ok(status)) {
        add_member(job);
    } else {
        change_done(job, status, message);
    }
}

static void add_member(struct change_job *job)
{
    struct server *s = job->server;
    struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, job->name, known);
    if (known == NULL) {
        change_done(job, status_of(STATUS_NOT_FOUND), "the scheduler was removed meanwhile");
        return;
    }
    struct replica_member m = {.id = member_id_of(job->name), .role = REPLICA_VOTER};
    (void)snprintf(m.address, sizeof m.address, "%s", known->value);
    nonmembers_tell_named(s, job->name);
    replica_add(s->replica, &m, on_changed, job);
    members_dial(s);
}

/* What Raft would refuse must not reach the catalog: a wrong address there leads everybody astray
 * who looks for that scheduler. */
static struct status check_add(struct server *s, const char *name, const char *address,
                               struct errmsg *msg)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        bool same = members[i].id == member_id_of(name),
             there = strcmp(members[i].address, address) == 0;
        if (same && !there) {
            return status_fail(msg, STATUS_EXISTS,
                               "%s is a member at %s; remove it before it is added at another "
                               "address",
                               name, members[i].address);
        }
        if (there && !same) {
            return status_fail(msg, STATUS_EXISTS, "%s is the address of scheduler %s", address,
                               members_name(s, members[i].id));
        }
    }
    if (!members_has(s, member_id_of(name)) && count >= REPLICA_MEMBERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the cluster has %d schedulers, which is the limit",
                           REPLICA_MEMBERS_MAX);
    }
    return status_ok();
}

static struct status check_name(const struct admin *a, struct errmsg *msg)
{
    struct name name;
    return name_parse("scheduler name", a->name, strlen(a->name), &name, msg);
}

static struct status check_new(struct server *s, const struct admin *a, struct errmsg *msg)
{
    TRY(check_name(a, msg));
    TRY(versions_check_known(s, a->name, msg));
    TRY(address_check(arg_find(a, "address"), 1, msg));
    return check_add(s, a->name, arg_find(a, "address"), msg);
}

static struct status check_known(struct server *s, const struct admin *a, struct errmsg *msg)
{
    TRY(check_name(a, msg));
    struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, a->name, known);
    return known != NULL
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND,
                             "no scheduler is named %.80s; see skep cluster status", a->name);
}

/* check may be NULL. Returns NULL when the client was answered with an error. */
static struct change_job *job_new(struct server *s, struct session *from, const struct message *m,
                                  struct status (*check)(struct server *, const struct admin *,
                                                         struct errmsg *))
{
    struct errmsg msg = {.text = ""};
    struct status status = check == NULL ? status_ok() : check(s, &m->admin, &msg);
    struct change_job *job = status_is_ok(status) ? mem_zalloc(1, sizeof *job) : NULL;
    if (job == NULL) {
        session_reply(s, from, m->request, status_is_ok(status) ? STATUS_NOMEM : status.code,
                      msg.text);
        return NULL;
    }
    *job = (struct change_job){.server = s, .client = from->handle, .request = m->request};
    (void)snprintf(job->name, sizeof job->name, "%s", m->admin.name);
    return job;
}

void members_add(struct server *s, struct session *from, const struct message *m)
{
    struct change_job *job = job_new(s, from, m, check_new);
    if (job != NULL) {
        const struct command cmd = {
            .type = COMMAND_SCHEDULER_PUT,
            .by = "operator",
            .command_scheduler_put = {.name = job->name,
                                      .address = arg_find(&m->admin, "address")}};
        job->add = true;
        core_submit(s->core, server_now(s), &cmd, on_put_then_add, job);
    }
}

void members_promote(struct server *s, struct session *from, const struct message *m)
{
    struct change_job *job = job_new(s, from, m, check_known);
    if (job != NULL) {
        job->add = true;
        add_member(job); /* adding again continues where it was given up */
    }
}

void members_remove(struct server *s, struct session *from, const struct message *m)
{
    struct change_job *job = job_new(s, from, m, check_known);
    if (job != NULL) {
        job->force = arg_find(&m->admin, "force")[0] != '\0';
        job->forget = true;
        remove_member(job);
    }
}

/* Without a name, Raft chooses the new leader. */
void members_transfer(struct server *s, struct session *from, const struct message *m)
{
    bool any = m->admin.name[0] == '\0';
    struct change_job *job = job_new(s, from, m, any ? NULL : check_known);
    if (job != NULL) {
        replica_transfer(s->replica, any ? 0 : member_id_of(job->name), on_changed, job);
    }
}
