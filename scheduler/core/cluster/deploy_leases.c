#include "scheduler/core/cluster/deploy_leases.h"

#include "proto/stored_versions.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/values/deploy_lease.h"

#include <stdio.h>
#include <string.h>

enum {
    PASS_US = 1000000,
    STALL_US = 15 * PASS_US, /* A leader without a tick for so long has missed renewals too. */
    PROPOSALS_MAX = 32,
    BATCHES_MAX = 4, /* of those, for functions whose deletion has begun */
};

struct deploy_lease {
    struct name name; /* with its namespace */
    /* They differ only after an end by a user who may not delete secrets. */
    uint64_t functions_until_us, secrets_until_us;
    uint64_t shared_until_us; /* It outlasts its deployer's right, for the sandboxes of others. */
    char by[2 * NAME_BYTES_MAX];       /* who has ended it; empty: nobody */
    uint64_t peer, request, answer_us; /* the lease.end that waits; peer 0: none */
    bool has_members, has_deletions;   /* as of the last pass */
    UT_hash_handle hh;
};

struct deploy_leases {
    struct deploy_lease *all;
    bool complete;  /* This leader has seen every lease of the state. */
    bool is_marked; /* No function has changed since in_use_secrets_mark. */
    uint64_t pass_us, tick_us;
    uint32_t pending;
};

/* ---- The table ---- */

static struct deploy_leases *table_get(struct core *c)
{
    if (c->deploy_leases == nullptr) {
        c->deploy_leases = mem_must(mem_zalloc(1, sizeof *c->deploy_leases));
    }
    return c->deploy_leases;
}

static struct deploy_lease *lease_find(const struct core *c, const struct name *name)
{
    struct deploy_lease *l = nullptr;
    if (c->deploy_leases != nullptr) {
        HASH_FIND_STR(c->deploy_leases->all, name->text, l);
    }
    return l;
}

static struct name lease_name(const char *object, const char *lease)
{
    struct name name;
    CHECK(status_is_ok(deploy_lease_qualify(object, lease, &name, nullptr)));
    return name;
}

static void lease_begin(struct deploy_lease *l, struct core_time now)
{
    l->functions_until_us = l->secrets_until_us = now.mono_us + DEPLOY_LEASE_MS * UINT64_C(1000);
    l->by[0] = '\0';
}

/* Returns the lease of a function or secret; NULL if the object is permanent. */
static struct deploy_lease *lease_get(struct core *c, struct core_time now, const char *object,
                                      const char *lease)
{
    if (lease == nullptr || lease[0] == '\0') {
        return nullptr;
    }
    const struct name name = lease_name(object, lease);
    struct deploy_lease *l = lease_find(c, &name);
    if (l == nullptr) {
        struct deploy_leases *t = table_get(c);
        l = mem_must(mem_zalloc(1, sizeof *l));
        l->name = name;
        lease_begin(l, now);
        HASH_ADD_STR(t->all, name.text, l);
    }
    return l;
}

/* Returns false if the lease has ended: its deletions may be in the log already. */
static bool lease_renew(struct deploy_lease *l, struct core_time now)
{
    const bool lives = now.mono_us < l->functions_until_us;
    if (lives) {
        lease_begin(l, now);
    }
    return lives;
}

static void lease_answer(struct core *c, struct deploy_lease *l)
{
    if (l->peer != 0 && c->leader) {
        send_reply(c, l->peer, l->request, STATUS_OK, l->has_deletions ? "ending" : "ended");
    } else if (l->peer != 0) {
        send_not_leader(c, l->peer,
                        &(struct message){.type = MESSAGE_ADMIN, .request = l->request});
    }
    l->peer = 0;
}

static void lease_free(struct core *c, struct deploy_lease *l)
{
    HASH_DEL(c->deploy_leases->all, l);
    mem_free(l);
}

/* ---- A pass over the functions and secrets ---- */

/* Copies, since a proposal may change the state. */
struct deletions {
    struct lease_deletion {
        struct name object, lease;
        char by[2 * NAME_BYTES_MAX];
        bool is_secret;
    } items[PROPOSALS_MAX];
    size_t count, batches;
};

static void deletion_add(struct deletions *d, const struct deploy_lease *l, const char *object,
                         const struct name *lease, bool is_secret)
{
    if (d->count < PROPOSALS_MAX) {
        struct lease_deletion *item = &d->items[d->count++];
        *item = (struct lease_deletion){.lease = *lease, .is_secret = is_secret};
        (void)snprintf(item->object.text, sizeof item->object.text, "%s", object);
        (void)snprintf(item->by, sizeof item->by, "%s", l->by[0] != '\0' ? l->by : "scheduler");
    }
}

/* What schedules spawn does not count, because that would never end. */
static bool has_work(const struct core *c, const struct catalog_function *f)
{
    const struct job_function *jobs = jobs_function_find(&c->catalog.jobs, f->name);
    const struct job *j = jobs != nullptr ? jobs->lists[JOB_LIST_QUEUED] : nullptr;
    while (j != nullptr && job_is_scheduled(j)) {
        j = j->list_next;
    }
    const struct function_state *soft = function_state_find(c, f->name);
    uint64_t attempts = soft != nullptr ? soft->queued : 0;
    for (const struct instance *i = soft != nullptr ? soft->instances : nullptr; i != nullptr;
         i = i->next) {
        attempts += i->inflight + i->foreign;
    }
    return j != nullptr || jobs_holds_queued(jobs) > 0 ||
           attempts > (jobs != nullptr ? jobs->running : 0);
}

/* Unlike a sandbox, a detached run outlasts the certificate or login that began it. A deletion
 * cannot be undone, so no unconfirmed jump of the clock counts. */
static bool may_deploy(const struct core *c, struct core_time now, const char *user,
                       const char *function)
{
    const struct access *a = &c->catalog.access;
    const struct access_scope scope = access_scope_of(function);
    const uint64_t wall_ms = core_wall_ms(c, now);
    if (strncmp(user, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) == 0) {
        const struct access_token *k = access_token_find(a, user);
        return (access_token_rights(a, k, &scope, wall_ms) & MAY(FUNCTION_DEPLOY)) != 0;
    }
    const struct access_user *u = access_user_find(a, user);
    if (access_user_revoked(&c->catalog, user) || (u != nullptr && u->suspended)) {
        return false;
    }
    return (!gate_enforces(c) && !access_is_private(a, &scope)) ||
           access_binding_giving(a, u, MAY(FUNCTION_DEPLOY), &scope, wall_ms) != nullptr;
}

static bool has_sandbox_of_another(const struct core *c, const char *function, const char *user)
{
    const struct job_function *jobs = jobs_function_find(&c->catalog.jobs, function);
    for (enum hold_kind kind = HOLD_NONE + 1; jobs != nullptr && kind < HOLD_KINDS; kind++) {
        const struct job_function *holds = jobs->holds[kind];
        for (const struct job *j = holds != nullptr ? holds->lists[JOB_LIST_QUEUED] : nullptr;
             j != nullptr; j = j->list_next) {
            if (strcmp(j->tenant->name, user) != 0) {
                return true;
            }
        }
    }
    return false;
}

static void deployer_check(struct core *c, struct core_time now, const struct catalog_function *f,
                           struct deploy_lease *l)
{
    if (catalog_cluster_version(&c->catalog) < VERSION_22) {
        return; /* A revision names only its first deployer. */
    }
    const char *user = function_changes_author(catalog_current(f)->by);
    if (user[0] == '\0' || now.mono_us >= l->functions_until_us ||
        may_deploy(c, now, user, f->name)) {
        return;
    }
    if (has_sandbox_of_another(c, f->name, user)) {
        l->shared_until_us = now.mono_us + DEPLOY_LEASE_MS * UINT64_C(1000);
    } else if (now.mono_us >= l->shared_until_us) {
        l->functions_until_us = 0;
        decisions_of(c, now, ABOUT(.function = f->name),
                     "its run is ended, because the access of %s has ended", user);
    }
}

static void functions_check(struct core *c, struct core_time now, struct deletions *d)
{
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        struct deploy_lease *l = lease_get(c, now, f->name, f->lease.text);
        if (l == nullptr) {
            continue;
        }
        l->has_members = true;
        deployer_check(c, now, f, l);
        if (f->deleting || now.mono_us >= l->functions_until_us) {
            l->has_deletions = true;
            if (!f->deleting || d->batches++ < BATCHES_MAX) {
                deletion_add(d, l, f->name, &f->lease, false);
            }
        } else if (f->lease_detached && has_work(c, f)) {
            lease_begin(l, now);
        }
    }
}

/* Applications' secrets outlive their leases for good, so a pass trusts an earlier mark that keeps
 * a secret. Only a new mark deletes one. */
static void secrets_check(struct core *c, struct core_time now, struct deletions *d)
{
    struct deploy_leases *t = c->deploy_leases;
    bool marked = false;
    for (const struct secret *s = c->catalog.secrets.secrets; s != nullptr; s = s->hh.next) {
        struct deploy_lease *l = lease_get(c, now, s->name, s->lease.text);
        if (l == nullptr) {
            continue;
        }
        l->has_members = true;
        if (now.mono_us < l->secrets_until_us) {
            continue;
        }
        if (!marked && !(t->is_marked && s->in_use)) {
            in_use_secrets_mark(c);
            t->is_marked = marked = true;
        }
        if (!s->in_use) {
            l->has_deletions = true;
            deletion_add(d, l, s->name, &s->lease, true);
        }
    }
}

/* After a failure, the next periodic pass tries again. */
static void on_deleted(void *data, struct status s, const char *, uint64_t)
{
    struct deploy_leases *t = data;
    t->pending--;
    t->pass_us = status_is_ok(s) ? 0 : t->pass_us;
}

static void deletion_propose(struct core *c, struct core_time now, const struct lease_deletion *d)
{
    uint64_t words[2 * JOB_EXPIRE_MAX];
    const char *name = d->object.text;
    struct command cmd = {.by = d->by};
    if (d->is_secret) {
        cmd.type = COMMAND_SECRET_DELETE;
        cmd.command_secret_delete =
            (struct command_secret_delete){.name = name, .lease = d->lease.text};
    } else {
        const struct catalog_function *f = catalog_function_find(&c->catalog, name);
        cmd.type = COMMAND_FUNCTION_DELETE;
        cmd.command_function_delete =
            (struct command_function_delete){.name = name, .lease = d->lease.text};
        if (f != nullptr && f->deleting) {
            cmd.command_function_delete.invocations =
                jobs_function_list(&c->catalog.jobs, name, words);
        }
    }
    c->deploy_leases->pending++;
    core_submit_end(c, now, &cmd, on_deleted, c->deploy_leases);
}

static void pass(struct core *c, struct core_time now)
{
    struct deploy_leases *t = table_get(c);
    struct deletions d = {.count = 0};
    struct deploy_lease *l, *next;
    t->pass_us = now.mono_us + PASS_US;
    t->complete = true;
    for (l = t->all; l != nullptr; l = l->hh.next) {
        l->has_members = l->has_deletions = false;
    }
    functions_check(c, now, &d);
    secrets_check(c, now, &d);
    HASH_ITER(hh, t->all, l, next) {
        if (!l->has_deletions || now.mono_us >= l->answer_us) {
            lease_answer(c, l);
        }
        if (!l->has_members) {
            lease_free(c, l);
        }
    }
    for (size_t i = 0, count = t->pending == 0 ? d.count : 0; i < count; i++) {
        deletion_propose(c, now, &d.items[i]);
    }
}

/* ---- Events ---- */

static void stall_forgive(struct deploy_leases *t, struct core_time now)
{
    if (now.mono_us > t->tick_us + STALL_US) {
        for (struct deploy_lease *l = t->all; l != nullptr; l = l->hh.next) {
            if (t->tick_us < l->functions_until_us) {
                lease_begin(l, now);
            }
        }
    }
    t->tick_us = now.mono_us;
}

void deploy_leases_tick(struct core *c, struct core_time now)
{
    struct deploy_leases *t = table_get(c);
    stall_forgive(t, now);
    if (now.mono_us >= t->pass_us) {
        pass(c, now);
    }
}

void deploy_leases_applied(struct core *c, struct core_time now, const struct command *cmd)
{
    struct deploy_lease *l = nullptr;
    if (!c->leader) {
        return;
    }
    if (command_function(cmd) != nullptr) {
        table_get(c)->is_marked = false;
    }
    if (cmd->type == COMMAND_DEPLOY) {
        l = lease_get(c, now, cmd->command_deploy.spec->name, cmd->command_deploy.lease);
    } else if (cmd->type == COMMAND_SECRET_PUT) {
        l = lease_get(c, now, cmd->command_secret_put.name, cmd->command_secret_put.lease);
    } else if (cmd->type == COMMAND_RESTORE) {
        table_get(c)->complete = false;
    } else if (c->catalog.rights_index == c->catalog.index && table_get(c)->all != nullptr) {
        c->deploy_leases->pass_us = 0; /* A rotation of secrets may follow a removal at once. */
    }
    if (l != nullptr) {
        lease_begin(l, now);
    }
}

void deploy_leases_role_lost(struct core *c)
{
    struct deploy_leases *t = table_get(c);
    while (t->all != nullptr) {
        lease_answer(c, t->all);
        lease_free(c, t->all);
    }
    t->complete = t->is_marked = false;
    t->pass_us = 0;
}

void deploy_leases_close(struct core *c)
{
    while (c->deploy_leases != nullptr && c->deploy_leases->all != nullptr) {
        lease_free(c, c->deploy_leases->all);
    }
    mem_free(c->deploy_leases);
    c->deploy_leases = nullptr;
}

uint64_t deploy_leases_left_ms(const struct core *c, struct core_time now,
                               const struct catalog_function *f)
{
    const struct name name = lease_name(f->name, f->lease.text);
    const struct deploy_lease *l = lease_find(c, &name);
    if (f->deleting || (l != nullptr && now.mono_us >= l->functions_until_us)) {
        return 0;
    }
    return l != nullptr ? (l->functions_until_us - now.mono_us) / 1000 : DEPLOY_LEASE_MS;
}

/* ---- Requests ---- */

/* NULL: the request has been answered, because its lease is invalid or does not exist. */
static struct deploy_lease *requested(struct core *c, struct core_time now, uint64_t peer,
                                      const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct name name;
    const char *text = qname_strip_default(m->admin.name);
    const struct status s = qname_parse("lease", text, strlen(text), &name, &msg);
    stall_forgive(table_get(c), now);
    if (!c->deploy_leases->complete) {
        pass(c, now);
    }
    struct deploy_lease *l = status_is_ok(s) ? lease_find(c, &name) : nullptr;
    if (l == nullptr) {
        send_reply(c, peer, m->request, s.code, msg.text);
    }
    return l;
}

void deploy_leases_renew(struct core *c, struct core_time now, uint64_t peer,
                         const struct message *m)
{
    struct deploy_lease *l = requested(c, now, peer, m);
    if (l != nullptr) {
        send_reply(c, peer, m->request, STATUS_OK, lease_renew(l, now) ? "renewed" : "");
    }
}

void deploy_leases_end(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    const struct peer *from = peer_find(c, peer);
    struct deploy_lease *l = from != nullptr ? requested(c, now, peer, m) : nullptr;
    if (l == nullptr) {
        return;
    }
    const struct access_scope named = access_scope_of(l->name.text);
    const struct access_scope space = access_scope_namespace(&named);
    l->functions_until_us = 0;
    l->secrets_until_us = gate_may(c, MAY(SECRET_WRITE), &space) ? 0 : l->secrets_until_us;
    (void)snprintf(l->by, sizeof l->by, "%s", from->by);
    l->has_deletions = true;
    lease_answer(c, l); /* Only the last request waits. */
    l->peer = peer;
    l->request = m->request;
    l->answer_us = now.mono_us + DEPLOY_LEASE_END_WAIT_MS * UINT64_C(1000);
    c->deploy_leases->pass_us = 0;
}
