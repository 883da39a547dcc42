#include "simulations/operators.h"

#include "proto/version.h"
#include "scheduler/state/revision_history.h"
#include "simulations/canaries.h"
#include "simulations/checks.h"
#include "simulations/console.h"
#include "simulations/owners.h"
#include "simulations/prefetches.h"
#include "simulations/replacements.h"
#include "simulations/versions.h"
#include "simulations/writers.h"

#include <stdarg.h>
#include <string.h>

enum { PATIENT_QUEUE_MAX = 50 };

enum { STEPS_MAX = 256, RETRY_MS = 200, PATIENCE_MS = 6000, MEMBER_PATIENCE_MS = 20000 };

enum step_kind {
    STEP_DEPLOY,
    STEP_ROLLBACK,
    STEP_RELEASE,
    STEP_ACTION,
    STEP_NODE,
    STEP_DRAINED,
    STEP_JOIN,
    STEP_LEAVE,
    STEP_REPLACE,
    STEP_FINALIZE,
    STEP_RISE,
    STEP_INSPECT,
    STEP_CALL,
};

struct operator_step {
    enum step_kind kind;
    uint64_t at_us;
    const struct function *function;
    uint32_t version; /* or the scheduler's number */
    uint32_t reads;   /* what it is to read */
    const char *action;
    char node[32];  /* or whatever else the action names */
    char args[128]; /* "KEY=VALUE KEY=VALUE" */
    event_fn done;
    struct command_deploy deploy;
};

struct operators {
    struct world *world;
    struct endpoint *endpoint;
    uint64_t handles[SCHEDULERS_MAX];
    struct operator_step steps[STEPS_MAX];
    size_t count, next;
    uint64_t try_number;              /* answers to older tries are not heard */
    uint64_t leave_term, leave_index; /* of the leader, when it was first asked for this step */
    struct arena decode;
    struct arena changes; /* asks for changes of members: a leader that ends answers none */
    struct buffer encode;
};

/* A proposal whose outcome is awaited. */
struct operator_ask {
    struct operators *operators;
    uint64_t try_number;
};

static void step_try(struct world *w, void *data, uint64_t try_number);

static void retire(struct world *w, void *, uint64_t number)
{
    scheduler_retire(&w->schedulers->each[number]);
}

static void step_schedule(struct operators *o)
{
    struct world *w = o->world;
    o->try_number++;
    if (o->next < o->count) {
        uint64_t at_us = o->steps[o->next].at_us, now = world_now(w);
        world_at(w, at_us > now ? at_us : now, step_try, o, o->try_number);
    }
}

static void step_next(struct operators *o)
{
    o->next++;
    o->leave_term = 0;
    step_schedule(o);
}

static void step_again(struct operators *o)
{
    o->try_number++;
    world_after(o->world, RETRY_MS * MS_US, step_try, o, o->try_number);
}

static void step_answered(struct operators *o, enum status_code code, const char *message,
                          uint64_t index)
{
    struct world *w = o->world;
    const struct operator_step *s = &o->steps[o->next];
    world_trace(w, "operator: step %zu %s %s", o->next, status_name(code), message);
    switch (code) {
    case STATUS_OK:
        if (index != 0 && s->kind != STEP_INSPECT) {
            checks_acknowledged(w->checks, index);
        }
        step_next(o);
        return;
    case STATUS_NOT_LEADER:
    case STATUS_UNKNOWN:
    case STATUS_LIMIT:
    case STATUS_UNAVAILABLE:
        step_again(o);
        return;
    case STATUS_CONFLICT: /* a scheduler is away, or it is being done */
    case STATUS_EXISTS:
        /* The release has ended, perhaps after an earlier try. */
        if (s->kind == STEP_RELEASE || s->deploy.application != 0) {
            step_next(o);
            return;
        }
        if (s->kind == STEP_FINALIZE) {
            step_again(o);
            return;
        }
        break;
    case STATUS_NOT_FOUND: /* a node that has not been admitted yet */
    case STATUS_TIMEOUT:
        if ((s->kind == STEP_ROLLBACK && s->version == 0) ||
            (s->kind == STEP_ACTION && strcmp(s->action, "node.remove") == 0)) {
            step_next(o);
            return;
        }
        if (s->kind == STEP_NODE || s->kind == STEP_JOIN || s->kind == STEP_LEAVE) {
            step_again(o);
            return;
        }
        break;
    default:
        break;
    }
    world_fail(w, "operator's step %zu ended %s: %s", o->next, status_name(code), message);
}

/* ---- Trying ---- */

static void on_proposed(void *data, struct status status, const char *message, uint64_t index)
{
    struct operator_ask ask = *(struct operator_ask *)data;
    mem_free(data);
    struct operators *o = ask.operators;
    if (ask.try_number == o->try_number) {
        step_answered(o, status.code, message, index);
    } else if (status_is_ok(status)) {
        checks_acknowledged(o->world->checks, index); /* nobody waits, but it was promised */
    }
}

static bool has_served(const struct scheduler *leader, const struct function *f)
{
    const struct catalog_function *k = catalog_function_find(core_catalog(leader->core), f->name);
    const struct catalog_revision *r = k == nullptr ? nullptr : k->revisions;
    while (r != nullptr && (r->rolled_back || !proof_may_have_served(r->proof))) {
        r = r->next;
    }
    return r != nullptr;
}

static void try_deploy(struct operators *o, struct scheduler *leader)
{
    /* As the gate answers, which this deploy does not pass: a cluster with functions is not
     * founded. */
    if (core_access_mode(leader->core) != core_catalog(leader->core)->access.mode) {
        step_answered(o, STATUS_NOT_LEADER, "the cluster is being founded", 0);
        return;
    }
    const struct operator_step *s = &o->steps[o->next];
    /* Only an automatic rollback repairs the function, and that needs a revision that has
     * served. */
    if (s->version == VERSION_BROKEN && s->function->drawn == nullptr &&
        !has_served(leader, s->function)) {
        step_answered(o, STATUS_OK, "is left out: no revision is known to have served", 0);
        return;
    }
    struct arena a = {};
    struct function_spec spec;
    function_spec(s->function, s->version, &a, &spec);
    const struct digest revision = function_revision(s->function, s->version);
    if (!prefetches_spec_fill(leader, &revision, &a, &spec)) {
        arena_close(&a);
        step_again(o);
        return;
    }
    writers_spec_fill(o->world, &spec);
    owners_spec_fill(o->world, &spec);
    /* Where every call must succeed, the queue holds what arrives while a function that has its
     * share waits for capacity. */
    if (o->world->all_must_succeed && spec.queue_max < PATIENT_QUEUE_MAX) {
        spec.queue_max = PATIENT_QUEUE_MAX;
    }
    spec.data_class =
        s->function->phi && world_has(o->world, FEATURE_PAYLOADS) ? "phi" : spec.data_class;
    struct command cmd = {
        .type = COMMAND_DEPLOY, .by = "user/operator", .command_deploy = s->deploy};
    cmd.command_deploy.spec = &spec;
    cmd.command_deploy.revision = revision;
    struct operator_ask *ask = mem_must(mem_zalloc(1, sizeof *ask));
    *ask = (struct operator_ask){o, o->try_number};
    core_submit(leader->core, scheduler_time(leader), &cmd, on_proposed, ask);
    arena_close(&a);
}

/* ---- Members ---- */

static bool is_member(const struct scheduler *leader, uint64_t id)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(leader->replica, members);
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == id) {
            return members[i].role == REPLICA_VOTER;
        }
    }
    return false;
}

static void on_changed(void *data, struct status status, const char *message)
{
    struct operator_ask ask = *(struct operator_ask *)data;
    struct operators *o = ask.operators;
    if (ask.try_number != o->try_number) {
        return;
    }
    const struct operator_step *s = &o->steps[o->next];
    /* Not found: an earlier try, whose outcome was not known, has done it. */
    bool left = s->kind == STEP_LEAVE && (status_is_ok(status) || status.code == STATUS_NOT_FOUND);
    if (left) {
        world_after(o->world, 0, retire, o, s->version);
    }
    step_answered(o, left ? STATUS_OK : status.code, message, 0);
}

static void try_member(struct operators *o, struct scheduler *leader)
{
    const struct operator_step *s = &o->steps[o->next];
    struct scheduler *who = &o->world->schedulers->each[s->version];
    if (s->kind == STEP_JOIN && who->core == nullptr) {
        scheduler_start(who);
    }
    if (o->leave_term != replica_status(leader->replica).term) {
        o->leave_term = replica_status(leader->replica).term;
        o->leave_index = replica_status(leader->replica).commit_index;
    }
    if (s->kind == STEP_LEAVE && !replacements_may_leave(leader, who->id, o->leave_index)) {
        step_again(o);
        return;
    }
    if (s->kind == STEP_JOIN && is_member(leader, who->id)) {
        step_answered(o, STATUS_OK, "has joined", 0);
        return;
    }
    struct operator_ask *ask = mem_must(arena_zalloc(&o->changes, 1, sizeof *ask));
    *ask = (struct operator_ask){o, o->try_number};
    if (s->kind == STEP_LEAVE) {
        replica_remove(leader->replica, who->id, on_changed, ask);
        return;
    }
    who->catch_up_index = replica_status(leader->replica).commit_index;
    if (who->replica != nullptr) {
        replica_catch_up(who->replica, who->catch_up_index);
    }
    struct replica_member m = {.id = who->id, .role = REPLICA_VOTER};
    (void)snprintf(m.address, sizeof m.address, "%s", who->address);
    replica_add(leader->replica, &m, on_changed, ask);
}

/* ---- Versions ---- */

static void try_replace(struct operators *o, const struct scheduler *leader)
{
    const struct operator_step *s = &o->steps[o->next];
    struct scheduler *who = &o->world->schedulers->each[s->version];
    if (who->reads != s->reads) {
        scheduler_replace(who, s->reads);
        step_again(o);
        return;
    }
    bool refused = s->reads < core_cluster_version(leader->core);
    if (refused || versions_knows(leader, who, s->reads)) {
        step_answered(o, STATUS_OK, "is back", 0);
    } else {
        step_again(o);
    }
}

static void try_rise(struct operators *o, const struct scheduler *leader)
{
    if (core_cluster_version(leader->core) == VERSION_LATEST) {
        step_answered(o, STATUS_OK, "the version has risen", 0);
    } else {
        step_again(o);
    }
}

static void try_message(struct operators *o, struct scheduler *leader)
{
    const struct operator_step *s = &o->steps[o->next];
    uint64_t handle = o->handles[leader->number];
    if (handle == 0) {
        step_again(o);
        return;
    }
    char text[sizeof s->args];
    struct pair args[CONSOLE_ARGS_MAX];
    struct message m = {.type = MESSAGE_ADMIN, .request = o->try_number};
    if (s->action != nullptr) {
        memcpy(text, s->args, sizeof text);
        m.admin = (struct admin){s->action, s->node, args, console_args(text, args)};
    } else {
        bool node = s->kind == STEP_DRAINED;
        m.type = MESSAGE_QUERY;
        m.query = (struct query){.what = node ? "node" : "instances", .name = s->node};
    }
    o->encode.size = 0;
    struct status encoded = message_encode(&m, &o->encode);
    CHECK(status_is_ok(encoded));
    (void)network_send(o->world->network, handle, bytes_of(o->encode.data, o->encode.size));
}

static void on_patience(struct world *, void *data, uint64_t try_number)
{
    struct operators *o = data;
    if (o->try_number == try_number) {
        step_again(o);
    }
}

static void step_try(struct world *w, void *data, uint64_t try_number)
{
    struct operators *o = data;
    if (o->try_number != try_number) {
        return;
    }
    const struct operator_step *s = &o->steps[o->next];
    if (s->kind == STEP_CALL) {
        event_fn done = s->done;
        step_next(o);
        done(w, nullptr, 0);
        return;
    }
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (leader == nullptr) {
        step_again(o);
        return;
    }
    bool member = s->kind == STEP_JOIN || s->kind == STEP_LEAVE;
    world_after(w, (member ? MEMBER_PATIENCE_MS : PATIENCE_MS) * MS_US, on_patience, o, try_number);
    if (s->kind == STEP_DEPLOY) {
        try_deploy(o, leader);
    } else if (member) {
        try_member(o, leader);
    } else if (s->kind == STEP_REPLACE) {
        try_replace(o, leader);
    } else if (s->kind == STEP_RISE) {
        try_rise(o, leader);
    } else {
        try_message(o, leader);
    }
}

/* ---- The network's events ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct operators *o = data;
    const struct scheduler *s = peer->owner;
    o->handles[s->number] = handle;
}

static void on_closed(void *data, uint64_t handle)
{
    struct operators *o = data;
    for (uint32_t i = 0; i < SCHEDULERS_MAX; i++) {
        o->handles[i] = o->handles[i] == handle ? 0 : o->handles[i];
    }
}

static void take_node(struct operators *o, const struct records *r)
{
    const struct operator_step *s = &o->steps[o->next];
    bool drained = false;
    for (size_t k = 0; r->rows_count == 1 && k < r->rows[0].fields_count; k++) {
        const struct pair *p = &r->rows[0].fields[k];
        drained = drained || (strcmp(p->key, "drained") == 0 && strcmp(p->value, "true") == 0);
    }
    if (drained) {
        checks_drained(o->world->checks, s->node);
    }
    step_answered(o, drained ? STATUS_OK : STATUS_UNAVAILABLE, drained ? "drained" : "not yet", 0);
}

static void take_records(struct operators *o, const struct message *m)
{
    struct world *w = o->world;
    if (o->steps[o->next].kind == STEP_DRAINED) {
        take_node(o, &m->records);
        return;
    }
    event_fn done = o->steps[o->next].done;
    enum status_code code = status_from_wire(m->records.code);
    if (code == STATUS_OK) {
        checks_instances(w->checks, &m->records);
    }
    step_answered(o, code, m->records.message, 0);
    if (code == STATUS_OK) {
        done(w, nullptr, 0);
    }
}

static void on_message(void *data, uint64_t, struct endpoint *peer, struct bytes payload)
{
    struct operators *o = data;
    struct message m;
    struct errmsg msg = {.text = ""};
    arena_reset(&o->decode);
    struct status decoded = message_decode(payload, &o->decode, &m, &msg);
    if (!status_is_ok(decoded)) {
        world_fail(o->world, "%s has sent the operator nonsense: %s", peer->name, msg.text);
    } else if (m.request != o->try_number || o->next >= o->count) {
        return;
    } else if (m.type == MESSAGE_REPLY) {
        step_answered(o, status_from_wire(m.reply.code), m.reply.message, m.reply.index);
    } else if (m.type == MESSAGE_RECORDS) {
        take_records(o, &m);
    }
}

/* ---- Steps ---- */

static struct operator_step *step_add(struct operators *o, enum step_kind kind, uint64_t at_us)
{
    CHECK(o->count < STEPS_MAX);
    struct operator_step *s = &o->steps[o->count++];
    s->kind = kind;
    s->at_us = at_us;
    if (o->next + 1 == o->count) { /* nothing was left to do */
        uint64_t now = world_now(o->world);
        world_at(o->world, at_us > now ? at_us : now, step_try, o, o->try_number);
    }
    return s;
}

void operators_deploy(struct operators *o, uint64_t at_us, const struct function *f,
                      uint32_t version)
{
    struct operator_step *s = step_add(o, STEP_DEPLOY, at_us);
    s->function = f;
    s->version = version;
    canaries_steps(version, &s->deploy);
}

void operators_deploy_as(struct operators *o, const struct function *f, uint32_t version,
                         const struct command_deploy *how)
{
    operators_deploy(o, world_now(o->world), f, version);
    o->steps[o->count - 1].deploy = *how;
}

static struct operator_step *action_add(struct operators *o, enum step_kind kind, uint64_t at_us,
                                        const char *action, const char *name)
{
    struct operator_step *s = step_add(o, kind, at_us);
    s->action = action;
    (void)snprintf(s->node, sizeof s->node, "%s", name);
    return s;
}

void operators_admin(struct operators *o, uint64_t at_us, const char *action, const char *name,
                     const char *format, ...)
{
    struct operator_step *s = action_add(o, STEP_ACTION, at_us, action, name);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(s->args, sizeof s->args, format, args);
    va_end(args);
}

void operators_rollback(struct operators *o, uint64_t at_us, const struct function *f,
                        uint32_t version)
{
    struct operator_step *s = action_add(o, STEP_ROLLBACK, at_us, "function.rollback", f->name);
    const struct digest revision = function_revision(f, version);
    char text[DIGEST_STRING_BYTES];
    digest_format(&revision, text);
    s->version = version;
    (void)snprintf(s->args, sizeof s->args, "%s=%s", version == 0 ? "application" : "revision",
                   version == 0 ? "true" : text);
}

void operators_release(struct operators *o, uint64_t at_us, const struct function *f,
                       const char *action)
{
    (void)action_add(o, STEP_RELEASE, at_us, action, f->name);
}

void operators_restart(struct operators *o, uint64_t at_us, const struct function *f)
{
    (void)action_add(o, STEP_ACTION, at_us, "function.restart", f->name);
}

void operators_namespace(struct operators *o, uint64_t at_us, const char *name)
{
    (void)action_add(o, STEP_ACTION, at_us, "namespace.create", name);
}

void operators_scale(struct operators *o, uint64_t at_us, const struct function *f, uint32_t min)
{
    operators_admin(o, at_us, "function.scale", f->name, "min=%u", min);
}

void operators_node(struct operators *o, uint64_t at_us, const char *action, const char *node)
{
    (void)action_add(o, STEP_NODE, at_us, action, node);
}

void operators_drain_ends(struct operators *o, uint64_t at_us, const char *node)
{
    struct operator_step *s = step_add(o, STEP_DRAINED, at_us);
    (void)snprintf(s->node, sizeof s->node, "%s", node);
}

void operators_setting(struct operators *o, uint64_t at_us, const char *key, const char *value)
{
    operators_admin(o, at_us, "setting.set", key, "value=%s", value);
}

void operators_join(struct operators *o, uint64_t at_us, uint32_t scheduler)
{
    step_add(o, STEP_JOIN, at_us)->version = scheduler;
}

void operators_leave(struct operators *o, uint64_t at_us, uint32_t scheduler)
{
    step_add(o, STEP_LEAVE, at_us)->version = scheduler;
}

void operators_replace(struct operators *o, uint64_t at_us, uint32_t scheduler, uint32_t reads)
{
    struct operator_step *s = step_add(o, STEP_REPLACE, at_us);
    s->version = scheduler;
    s->reads = reads;
}

void operators_finalize(struct operators *o, uint64_t at_us, bool by_itself)
{
    (void)action_add(o, by_itself ? STEP_RISE : STEP_FINALIZE, at_us, "cluster.finalize", "");
}

void operators_inspect(struct operators *o, uint64_t at_us, event_fn done)
{
    step_add(o, STEP_INSPECT, at_us)->done = done;
}

void operators_call(struct operators *o, uint64_t at_us, event_fn done)
{
    step_add(o, STEP_CALL, at_us)->done = done;
}

void operators_merge(struct operators *o)
{
    for (size_t i = o->next + 1; i < o->count; i++) {
        const struct operator_step moved = o->steps[i];
        size_t at = i;
        for (; at > o->next && o->steps[at - 1].at_us > moved.at_us; at--) {
            o->steps[at] = o->steps[at - 1];
        }
        o->steps[at] = moved;
    }
    step_schedule(o);
}

bool operators_busy(const struct operators *o)
{
    return o->next < o->count;
}

bool operators_drained(const struct operators *o, const char *node)
{
    bool drained = false;
    for (size_t i = 0; i < o->next; i++) {
        if (o->steps[i].kind == STEP_NODE && strcmp(o->steps[i].node, node) == 0) {
            drained = strcmp(o->steps[i].action, "node.drain") == 0;
        }
    }
    return drained;
}

/* ---- Life ---- */

struct operators *operators_new(struct world *w)
{
    struct operators *o = mem_must(mem_zalloc(1, sizeof *o));
    o->world = w;
    o->try_number = 1;
    const struct endpoint_events events = {
        .data = o, .opened = on_opened, .closed = on_closed, .message = on_message};
    o->endpoint = network_endpoint(w->network, "operator", ROLE_USER, &events, nullptr);
    return o;
}

void operators_start(struct operators *o)
{
    network_up(o->world->network, o->endpoint);
    for (uint32_t s = 0; s < o->world->schedulers->count; s++) {
        network_dial(o->world->network, o->endpoint, o->world->schedulers->each[s].endpoint);
    }
}

void operators_free(struct operators *o)
{
    arena_close(&o->decode);
    arena_close(&o->changes);
    buffer_close(&o->encode);
    mem_free(o);
}
