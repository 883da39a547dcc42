#include "simulations/tamper.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/state/pools.h"
#include "simulations/agents.h"
#include "simulations/canaries.h"
#include "simulations/errands.h"
#include "simulations/writers.h"

#include <endian.h>
#include <string.h>

enum { FRAME_HEAD_BYTES = 4, CLOCK_AHEAD_MS = 25 * 3600 * 1000 };
enum { FLAP_US = 8000000, LARGE_CPU_MILLIS = 2000 };

static bool is(const struct scheduler *s, enum simulation_bug bug)
{
    return s->world->bug == bug;
}

/* ---- Out of the core ---- */

static void show_last_success(struct scheduler *s, struct message *m)
{
    const struct errand *e = errand_find(s->world->errands, m->outcome.invocation);
    if (e != nullptr && m->outcome.state == INVOCATION_DONE) {
        errand_last_output(e, s->tampered, sizeof s->tampered);
        m->outcome.output = bytes_of(s->tampered, sizeof s->tampered);
    }
}

static void kill_a_call(const struct scheduler *s, uint64_t peer, struct stop *m)
{
    const char *node = network_peer(s->world->network, peer)->name;
    const struct instance_run *i = agents_find(s->world->agents, node)->instances;
    for (; i != nullptr; i = i->next) {
        if (i->runs != nullptr && i->runs->call != nullptr && !i->stopping) {
            m->instance = i->id;
            m->kill = true;
        }
    }
}

/* The rows are the core's own, and it sends them only once. */
static void why_change(const struct scheduler *s, const struct record *row)
{
    for (struct pair *p = row->fields; p < row->fields + row->fields_count; p++) {
        char *bound = is(s, SIMULATION_BUG_WHY_GUESS) ? strstr(p->value, "has at most ") : nullptr;
        if (bound != nullptr) {
            memcpy(bound + strlen("has at most "), "1 ", strlen("1 "));
        } else if (is(s, SIMULATION_BUG_WHY_MEMORY) && strcmp(p->key, "checks") == 0) {
            p->value = "memory";
        }
    }
}

bool tamper_send(struct scheduler *s, uint64_t peer, struct message *m)
{
    for (size_t i = 0; m->type == MESSAGE_RECORDS && i < m->records.rows_count; i++) {
        why_change(s, &m->records.rows[i]);
    }
    if (m->type == MESSAGE_STOP && is(s, SIMULATION_BUG_KILL_CALLS)) {
        kill_a_call(s, peer, &m->stop);
    }
    if (m->type == MESSAGE_OUTCOME && is(s, SIMULATION_BUG_DOUBLE_ACCEPT)) {
        show_last_success(s, m);
    }
    for (uint32_t i = 0; i < s->early_count && m->type == MESSAGE_SPAWN_REPLY; i++) {
        if (s->early[i].peer == peer && s->early[i].request == m->request) {
            return true; /* it has been sent */
        }
    }
    struct errand *e = m->type == MESSAGE_INVOKE && m->invoke.durable
                           ? errand_find(s->world->errands, m->invoke.invocation)
                           : nullptr;
    if (e == nullptr) {
        return false;
    }
    e->sent_attempt = m->invoke.attempt;
    e->sent_term = m->term;
    e->sent_instance = m->invoke.instance;
    if (is(s, SIMULATION_BUG_ATTEMPT_RESET)) {
        m->invoke.attempt = 1;
    }
    return false;
}

/* ---- Into the core ---- */

/* A result of whatever attempt is taken for one of the attempt that runs now. */
static void take_for_current(struct scheduler *s, uint64_t *peer, struct result *r)
{
    const struct errand *e = errand_find(s->world->errands, r->invocation);
    const char *node;
    uint64_t runs_at = e == nullptr ? 0 : core_instance_peer(s->core, e->sent_instance, &node);
    if (runs_at != 0 && r->code == STATUS_OK) {
        *peer = runs_at;
        r->attempt = e->sent_attempt;
        r->attempt_term = e->sent_term;
        r->instance = e->sent_instance;
    }
}

/* Whoever is asked answers from its own state, leader or not. */
static void answer_stale(struct scheduler *s, uint64_t peer, const struct message *m)
{
    const struct job_table *t = &core_catalog(s->core)->jobs;
    const struct job *j = jobs_find(t, m->outcome_query.invocation);
    struct message answer = {.type = MESSAGE_OUTCOME, .request = m->request};
    struct arena a = {};
    struct state_job content = {.output = {}};
    if (j == nullptr) {
        answer.outcome = (struct outcome){.code = STATUS_NOT_FOUND};
    } else {
        jobs_content(t, j, &a, &content);
        answer.outcome = (struct outcome){.invocation = j->id,
                                          .state = j->state,
                                          .result_code = content.code,
                                          .result_message = content.message,
                                          .output = content.output};
    }
    scheduler_send(s, peer, &answer);
    arena_close(&a);
}

bool tamper_request(struct scheduler *s, uint64_t peer, const struct message *m)
{
    if (m->type != MESSAGE_OUTCOME_QUERY || !is(s, SIMULATION_BUG_STALE_READ)) {
        return false;
    }
    answer_stale(s, peer, m);
    return true;
}

static void misread_node(const struct scheduler *s, struct node_register *r)
{
    if (is(s, SIMULATION_BUG_LARGE_NODE)) {
        r->cpu_millis *= 2;
        r->memory_bytes *= 2;
    }
    if (is(s, SIMULATION_BUG_CUT_CALLS)) {
        r->answers_former = false;
    }
    if (is(s, SIMULATION_BUG_NO_GPUS)) {
        r->gpu_count = 0;
    }
    if (r->instances_count > 0 && (is(s, SIMULATION_BUG_LOST_HOLDING) ||
                                   (is(s, SIMULATION_BUG_SHORT_REPORT) && s->world->steady))) {
        r->instances_count--;
    }
}

static void misread_gpus(const struct scheduler *s, struct gpu_inventory *inventory)
{
    for (size_t k = 0; k < inventory->gpus_count && is(s, SIMULATION_BUG_GPU_MILD); k++) {
        if (inventory->gpus[k].health == GPU_HEALTH_FAILED) {
            inventory->gpus[k].health = GPU_HEALTH_DEGRADED;
        }
    }
}

static void list_shorten(const struct scheduler *s, struct admin *report)
{
    size_t kept = 0;
    for (size_t i = 0; i < report->args_count; i++) {
        char name[NAME_BYTES_MAX + 1];
        const struct pair *p = &report->args[i];
        (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(p->value, " "), p->value);
        if (strcmp(p->key, "machine") != 0 ||
            catalog_machine_find(core_catalog(s->core), name) != nullptr) {
            report->args[kept++] = *p;
        }
    }
    report->args_count = kept;
}

bool tamper_receive(struct scheduler *s, uint64_t *peer, struct message *m)
{
    s->asker = *peer;
    s->asked = m->request;
    if (m->type == MESSAGE_NODE_REGISTER) {
        misread_node(s, &m->node_register);
    }
    if (m->type == MESSAGE_HEARTBEAT && m->heartbeat.gpu_count > 0) {
        misread_gpus(s, m->heartbeat.gpu);
    }
    if (m->type == MESSAGE_RESULT && m->result.durable && is(s, SIMULATION_BUG_ANY_ATTEMPT)) {
        take_for_current(s, peer, &m->result);
    }
    if (m->type == MESSAGE_ADMIN && strcmp(m->admin.action, "node.drain") == 0 &&
        is(s, SIMULATION_BUG_DRAIN_LOST)) {
        m->admin.action = "node.cordon";
    }
    if (m->type == MESSAGE_ADMIN && strcmp(m->admin.action, "pool.report") == 0 &&
        is(s, SIMULATION_BUG_SHORT_LIST)) {
        list_shorten(s, &m->admin);
    }
    if (m->type == MESSAGE_ADMIN && strcmp(m->admin.action, "invocation.cancel") == 0 &&
        core_is_leader(s->core) && world_bug(s->world, SIMULATION_BUG_CANCEL_LOST, 3)) {
        const struct message answer = {.type = MESSAGE_REPLY, .request = m->request};
        scheduler_send(s, *peer, &answer);
        return true;
    }
    return false;
}

/* ---- Into the log ---- */

static void acknowledge_early(struct scheduler *s, const struct command_spawn *spawn)
{
    const struct message m = {.type = MESSAGE_SPAWN_REPLY,
                              .request = s->asked,
                              .spawn_reply = {.invocation = spawn->invocation}};
    scheduler_send(s, s->asker, &m);
    CHECK(s->early_count < EARLY_MAX);
    s->early[s->early_count].peer = s->asker;
    s->early[s->early_count++].request = s->asked;
}

static void audit_acknowledge(struct world *, void *data, uint64_t ticket)
{
    struct scheduler *s = data;
    if (s->core != nullptr) {
        core_proposed(s->core, scheduler_time(s), ticket, status_ok(), s->applied);
    }
}

void tamper_acknowledge(struct scheduler *s, uint64_t ticket, const struct command *c)
{
    if (c->type == COMMAND_AUDIT && is(s, SIMULATION_BUG_AUDIT_EARLY)) {
        world_after(s->world, 0, audit_acknowledge, s, ticket);
    }
}

static void propose_again(struct scheduler *s, const struct command *c)
{
    struct buffer bytes = {};
    struct command twin = *c;
    twin.command_spawn.invocation.low ^= UINT64_C(1) << 40;
    if (status_is_ok(command_encode(&twin, &bytes))) {
        struct status ignored =
            replica_propose(s->replica, UINT64_MAX, bytes_of(bytes.data, bytes.size));
        (void)ignored;
    }
    buffer_close(&bytes);
}

static void pool_change(const struct scheduler *s, struct command *c)
{
    if (c->type == COMMAND_POOL_PUT && is(s, SIMULATION_BUG_HIGH_MAX)) {
        c->command_pool_put.spec->max += 2;
    } else if (c->type == COMMAND_POOL_PUT && is(s, SIMULATION_BUG_SHORT_LIFE)) {
        c->command_pool_put.spec->max_age_ms = UINT64_C(25) * 60 * 1000;
    } else if (c->type == COMMAND_MACHINE_MOVE && is(s, SIMULATION_BUG_NO_DRAIN) &&
               c->command_machine_move.state == MACHINE_LEAVING) {
        c->command_machine_move.state = MACHINE_REMOVING;
    }
}

void tamper_propose(struct scheduler *s, struct command *c)
{
    pool_change(s, c);
    canaries_tamper(s, c);
    if (c->type == COMMAND_AUDIT && is(s, SIMULATION_BUG_AUDIT_BATCH)) {
        c->command_audit.entries_count = 1;
    }
    struct world *w = s->world;
    if (c->type == COMMAND_EXPIRE && is(s, SIMULATION_BUG_EXPIRE_EARLY)) {
        c->time_ms += CLOCK_AHEAD_MS;
    }
    if (c->type == COMMAND_DEPLOY && is(s, SIMULATION_BUG_NO_LIMIT)) {
        c->command_deploy.spec->running_max = 0;
    }
    if (c->type == COMMAND_DEPLOY && is(s, SIMULATION_BUG_NO_AFFINITY)) {
        c->command_deploy.spec->anti_affinity_count = 0;
    }
    if (c->type == COMMAND_DEPLOY && is(s, SIMULATION_BUG_LONG_GRACE)) {
        c->command_deploy.spec->stream_grace_ms = 600000;
    }
    if (c->type == COMMAND_DEPLOY && is(s, SIMULATION_BUG_NO_SPREAD)) {
        c->command_deploy.spec->spread = "";
    }
    if (c->type == COMMAND_DEPLOY && is(s, SIMULATION_BUG_LONE_RELEASE)) {
        c->command_deploy.application = c->command_deploy.functions = 0;
    }
    if (c->type != COMMAND_SPAWN) {
        return;
    }
    if (c->command_spawn.lineage_count > 0 && is(s, SIMULATION_BUG_LOW_CHILD)) {
        c->command_spawn.priority = SPAWN_PRIORITY_DEFAULT;
    }
    if (is(s, SIMULATION_BUG_NO_DELAY)) {
        c->command_spawn.not_before_ms = 0;
    }
    if (is(s, SIMULATION_BUG_NO_KEY)) {
        c->command_spawn.key = "";
    }
    if (c->command_spawn.key[0] != '\0') {
        return;
    }
    if (world_bug(w, SIMULATION_BUG_SPAWN_TWICE, 20)) {
        propose_again(s, c);
    }
    if (is(s, SIMULATION_BUG_ACK_EARLY)) {
        acknowledge_early(s, &c->command_spawn);
    }
}

/* ---- Out of the log ---- */

static void setting_change(const struct scheduler *s, struct command_setting *setting)
{
    const char *word = strrchr(setting->key, '.') + 1;
    if (is(s, SIMULATION_BUG_OTHER_WEIGHT) && strcmp(word, "weight") == 0) {
        setting->value = strcmp(setting->value, "1") == 0 ? "2" : "1";
    } else if (is(s, SIMULATION_BUG_RECLAIM_EARLY) && strcmp(word, "reclaim_after") == 0) {
        setting->value = "1s";
    } else if (is(s, SIMULATION_BUG_NO_QUOTA) && strcmp(word, "cpu") == 0) {
        setting->value = "1000";
    }
}

static void spec_change(const struct scheduler *s, struct function_spec *spec)
{
    if (is(s, SIMULATION_BUG_LARGE_REQUEST)) {
        spec->cpu_millis *= 2;
    } else if (is(s, SIMULATION_BUG_SMALL_REQUEST)) {
        spec->cpu_millis /= 2;
    } else if (is(s, SIMULATION_BUG_LOW_PRIORITY) && spec->cpu_millis >= LARGE_CPU_MILLIS) {
        spec->priority = 1;
    } else if (is(s, SIMULATION_BUG_FALSE_MIN)) {
        spec->scale_min += 3;
        spec->scale_max += 3;
    } else if (is(s, SIMULATION_BUG_LOW_MAX) && spec->name[1] == '0' && spec->scale_min <= 1) {
        spec->scale_max = 1;
    }
}

void tamper_apply(const struct scheduler *s, struct command *c)
{
    if (c->type == COMMAND_SETTING && strchr(c->command_setting.key, '.') != nullptr) {
        setting_change(s, &c->command_setting);
    } else if (c->type == COMMAND_DEPLOY) {
        spec_change(s, c->command_deploy.spec);
    }
}

/* ---- Inside the core ---- */

void tamper_tick(const struct scheduler *s)
{
    const bool forgets = is(s, SIMULATION_BUG_FORGET_STARTS);
    struct function_state *f = s->core->functions;
    for (; f != nullptr && (forgets || is(s, SIMULATION_BUG_WEIGHTS_FLAP)); f = f->hh.next) {
        const uint64_t phase = world_now(s->world) / FLAP_US + (uint8_t)f->name[1];
        if (forgets) {
            f->times.start_us = 0;
        } else {
            f->space->quota.weight = phase % 2 == 0 ? 1 : 4;
        }
    }
}

/* ---- Between schedulers ---- */

bool tamper_stranger(const struct scheduler *s, const struct scheduler *sender)
{
    const struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, sender->name, known);
    return is(s, SIMULATION_BUG_STRANGERS) && known == nullptr &&
           sender->number >= s->world->schedulers->founders;
}

void tamper_members(const struct scheduler *s, struct core_member *members, size_t count)
{
    for (size_t i = 0; i < count && is(s, SIMULATION_BUG_EARLY_VERSION); i++) {
        members[i].reads = s->reads;
        members[i].connected = true;
    }
}

/* ---- To the disk ---- */

/* The frames of jobs, with a part of them changed: u32 size | protobuf. The first is the state. */
static void forget_keys(struct parts *parts)
{
    struct parts changed = {};
    struct arena a = {};
    bool first = true;
    for (size_t i = 0; i < parts->count; i++) {
        struct reader r = reader_of(bytes_of(parts->items[i].data, parts->items[i].size));
        while (r.rest.size > 0) {
            struct bytes frame = reader_blob(&r, UINT32_MAX);
            struct state_job job;
            struct errmsg msg;
            struct buffer bytes = {};
            CHECK(!r.failed);
            if (!first && status_is_ok(state_job_decode(frame, &a, &job, &msg))) {
                job.key = "";
                job.key_check = 0;
                CHECK(status_is_ok(state_job_encode(&job, &bytes)));
                frame = bytes_of(bytes.data, bytes.size);
            }
            first = false;
            struct buffer *to = mem_must(parts_next(&changed));
            uint32_t size = htole32((uint32_t)frame.size);
            CHECK(status_is_ok(buffer_append(to, &size, sizeof size)));
            CHECK(status_is_ok(buffer_append(to, frame.data, frame.size)));
            buffer_close(&bytes);
        }
    }
    arena_close(&a);
    parts_close(parts);
    *parts = changed;
}

static void miss_last(struct parts *parts)
{
    struct buffer *last = &parts->items[parts->count - 1];
    size_t at = 0, frame = 0;
    while (at < last->size) {
        uint32_t size;
        memcpy(&size, last->data + at, sizeof size);
        frame = at;
        at += FRAME_HEAD_BYTES + le32toh(size);
    }
    last->size = frame != 0 || parts->count > 1 ? frame : last->size;
}

void tamper_snapshot(struct scheduler *s, struct parts *parts)
{
    if (is(s, SIMULATION_BUG_SNAPSHOT_KEY)) {
        forget_keys(parts);
    }
    if (is(s, SIMULATION_BUG_SNAPSHOT_JOB)) {
        miss_last(parts);
    }
}

/* ---- Into an agent's core ---- */

void tamper_agent(struct world *w, const struct agent_core *core, uint64_t *peer, struct message *m)
{
    uint64_t term = agent_core_stats(core).term;
    if (w->bug == SIMULATION_BUG_KEEP_RESULTS && m->type == MESSAGE_LEAD) {
        m->lead.retention_ms = 0;
    }
    for (size_t k = 0; m->type == MESSAGE_LEASE_RENEWAL && k < m->lease_renewal.attempts_count;
         k++) {
        uint64_t *lease_us = &m->lease_renewal.attempts[k].lease_us;
        if (w->bug == (*lease_us != 0 ? SIMULATION_BUG_LONG_LEASE : SIMULATION_BUG_ANY_LEASE)) {
            *lease_us = *lease_us != 0 ? *lease_us + WRITERS_LEASE_MS * MS_US * 2 : UINT64_MAX;
        }
    }
    if (w->bug == SIMULATION_BUG_OLD_LEADER && m->term != 0 && m->term < term &&
        agent_core_leader(core) != 0) {
        m->term = term;
        *peer = agent_core_leader(core);
    }
}
