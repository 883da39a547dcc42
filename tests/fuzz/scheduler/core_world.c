#include "tests/fuzz/scheduler/core_world_internal.h"

#include "common/check.h"
#include "common/manifest/release.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/core/stats/activity_copies.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/values/function_spec.h"
#include "tests/lib/fuzz_steps.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { PIECE_BYTES = 1000, REPLICA_LATE_MS = 7000 };

/* Peers 1 to WORLD_USERS are users, the others agents. */
static bool is_agent(uint64_t peer)
{
    return peer > WORLD_USERS;
}

/* ---- The core's environment ---- */

static void keep_sent(struct core_world *w, uint64_t peer, const struct message *m)
{
    if (m->type == MESSAGE_START) {
        struct sent *s = &w->starts[w->starts_count++ % SEEN];
        *s = (struct sent){.peer = peer,
                           .instance = m->start.instance,
                           .revision = m->start.revision,
                           .hold = m->start.hold};
        (void)snprintf(s->function, sizeof s->function, "%s", m->start.spec->name);
    } else if (m->type == MESSAGE_INVOKE) {
        w->invokes[w->invokes_count++ % SEEN] = (struct sent){.peer = peer,
                                                              .term = m->term,
                                                              .instance = m->invoke.instance,
                                                              .invocation = m->invoke.invocation,
                                                              .attempt = m->invoke.attempt,
                                                              .durable = m->invoke.durable};
    } else if (m->type == MESSAGE_SPAWN_REPLY && !id_is_zero(m->spawn_reply.invocation)) {
        w->spawned[w->spawned_count++ % SEEN] = m->spawn_reply.invocation;
    } else if (m->type == MESSAGE_SNAPSHOT_ORDER) {
        w->order = m->request;
    }
}

static void env_send(void *data, uint64_t peer, const struct message *m)
{
    struct core_world *w = data;
    CHECK(peer <= REPLICA_PEER || (w->observe != nullptr && peer < WORLD_HANDLES));
    w->encoded.size = 0;
    CHECK(status_is_ok(message_encode(m, &w->encoded)));
    keep_sent(w, peer, m);
    if (w->observe != nullptr) {
        w->observe(w, peer, m);
    }
    if (peer == REPLICA_PEER) {
        core_receive(w->replica, w->now, peer, m);
        CHECK(core_stats(w->replica).messages_refused == 0);
    }
}

static bool env_room(void *data, uint64_t peer, uint64_t, bool durable)
{
    const struct core_world *w = data;
    CHECK(peer <= REPLICA_PEER || (w->observe != nullptr && peer < WORLD_HANDLES));
    return durable || !w->no_room;
}

static struct status env_propose(void *data, uint64_t ticket, const struct command *c)
{
    struct core_world *w = data;
    if (w->refusing || w->pending_count == PENDING_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct proposal *p = &w->pending[w->pending_count++];
    *p = (struct proposal){.ticket = ticket};
    return command_encode(c, &p->command);
}

static uint64_t env_random(void *data)
{
    struct core_world *w = data;
    return ++w->random * UINT64_C(0x9e3779b97f4a7c15);
}

static void env_isolation_failed(void *, const char *node, const char *check, const char *detail)
{
    CHECK(strlen(node) <= NAME_BYTES_MAX && strlen(check) < ISOLATION_CHECK_BYTES);
    CHECK(strlen(detail) < ISOLATION_DETAIL_BYTES);
}

static void env_payload_dropped(void *, const struct digest *payload)
{
    CHECK(!digest_is_zero(payload));
}

/* What was proposed is committed: every replica reads and applies it. */
static void commit(struct core_world *w)
{
    struct core_time late = {w->now.mono_us, w->now.unix_ms + REPLICA_LATE_MS};
    for (size_t i = 0; i < w->pending_count; i++) {
        struct proposal p = w->pending[i];
        struct arena a = {};
        struct command c;
        CHECK(status_is_ok(
            command_decode(bytes_of(p.command.data, p.command.size), &a, &c, nullptr)));
        w->index++;
        struct status here = core_apply(w->core, w->now, w->index, &c, nullptr);
        struct status there = core_apply(w->replica, late, w->index, &c, nullptr);
        CHECK(here.code == there.code);
        core_proposed(w->core, w->now, p.ticket, status_ok(), w->index);
        arena_close(&a);
        buffer_close(&p.command);
    }
    w->pending_count = 0;
}

void core_world_settle(struct core_world *w)
{
    if (!w->held) {
        commit(w);
    }
    core_check(w->core);
}

/* ---- What there is to speak of ---- */

/* One of the functions that there are, or one that there is not. */
static const char *function_of(const struct core_world *w, uint8_t n)
{
    const struct catalog_function *f = core_catalog(w->core)->functions;
    unsigned count = HASH_COUNT(f);
    for (unsigned i = n % (count + 1); f != nullptr && i > 0; i--) {
        f = f->hh.next;
    }
    return f == nullptr ? "nothing" : f->name;
}

/* A function, node, user, invocation or instance, as people write them. */
static const char *name_of(const struct core_world *w, uint8_t n, char id[ID_STRING_BYTES])
{
    static const char *const names[] = {"", "n3", "n4", "n5", "u1", "user/u1", "agent/n3", "i"};
    if (n < 64) {
        return function_of(w, n);
    }
    if (n < 128) {
        return names[n % 8];
    }
    bool job = n < 192;
    id_format(job ? w->spawned[n % SEEN] : w->starts[n % SEEN].instance,
              job ? INVOCATION_PREFIX : INSTANCE_PREFIX, id);
    return id;
}

static void receive(struct core_world *w, uint64_t peer, const struct message *m)
{
    if (peer != 0 && w->connected[peer]) {
        core_receive(w->core, w->now, peer, m);
    }
}

/* ---- Deploys, as scheduler/server/deploy/deploys.c takes them ---- */

static void deployed(void *, struct status s, const char *message, uint64_t)
{
    CHECK(status_is_ok(s) || message[0] != '\0');
}

void core_world_submit(struct core_world *w, struct command c)
{
    c.by = "user/u1";
    core_submit(w->core, w->now, &c, deployed, nullptr);
    core_world_settle(w);
}

static struct status deploy_submit(struct core_world *w, struct function_spec *spec,
                                   uint64_t check_index, struct errmsg *msg)
{
    TRY(function_spec_check(spec, MANIFEST_NEW, msg));
    TRY(isolation_allow(core_catalog(w->core), spec, "u1", msg));
    if (spec->image[0] != '\0') {
        const struct catalog_image *image;
        TRY(images_resolve(&core_catalog(w->core)->images, spec->image, &image, msg));
        spec->image = image->ref;
    }
    struct command c = {.type = COMMAND_DEPLOY,
                        .by = "user/u1",
                        .command_deploy = {.spec = spec, .check_index = check_index}};
    struct release_step steps[RELEASE_STEPS_MAX];
    CHECK(status_is_ok(spec_release_steps(spec, steps, &c.command_deploy.steps_count, nullptr)));
    c.command_deploy.steps = steps;
    c.command_deploy.hold = spec->release_hold;
    if (strcmp(spec->name, "h") == 0) {
        c.command_deploy.lease = spec->name;
        c.command_deploy.lease_detached = spec->scale_min == 0;
    }
    spec_release_clear(spec);
    w->encoded.size = 0;
    CHECK(status_is_ok(function_spec_encode(spec, &w->encoded)));
    const struct bytes all = bytes_of(w->encoded.data, w->encoded.size);
    CHECK(status_is_ok(digest_of(&all, 1, &c.command_deploy.revision)));
    core_submit(w->core, w->now, &c, deployed, nullptr);
    return status_ok();
}

static struct status image_submit(struct core_world *w, struct image_spec *spec, struct errmsg *msg)
{
    TRY(image_spec_check(spec, msg));
    const struct command c = {
        .type = COMMAND_IMAGE_PUT, .by = "user/u1", .command_image_put = {.spec = spec}};
    core_submit(w->core, w->now, &c, deployed, nullptr);
    return status_ok();
}

/* ---- Messages ---- */

/* What decoded may speak of anything: here it speaks of what there is. */
static void aim_register(const struct core_world *w, struct node_register *r, uint8_t aim)
{
    for (size_t i = 0; i < r->instances_count; i++) {
        const struct sent *s = &w->starts[(aim + i) % SEEN];
        r->instances[i].instance = s->instance;
        r->instances[i].revision = s->revision;
        r->instances[i].function = s->function;
    }
    for (size_t i = 0; i < r->attempts_count; i++) {
        const struct sent *s = &w->invokes[(aim + i) % SEEN];
        r->attempts[i] = (struct attempt_report){.invocation = s->invocation,
                                                 .attempt = s->attempt,
                                                 .instance = s->instance,
                                                 .attempt_term = s->term,
                                                 .durable = s->durable};
    }
}

void core_world_aim(struct core_world *w, struct message *m, uint8_t aim)
{
    const struct sent *start = &w->starts[aim % SEEN], *invoke = &w->invokes[aim % SEEN];
    m->term = w->term;
    switch (m->type) {
    case MESSAGE_NODE_REGISTER:
        aim_register(w, &m->node_register, aim);
        break;
    case MESSAGE_HEARTBEAT:
        for (size_t i = 0; i < m->heartbeat.instances_count; i++) {
            m->heartbeat.instances[i].instance = w->starts[(aim + i) % SEEN].instance;
        }
        break;
    case MESSAGE_INSTANCE_EVENT:
        m->instance_event.report->instance = start->instance;
        break;
    case MESSAGE_RESULT:
        m->result.invocation = invoke->invocation;
        m->result.instance = invoke->instance;
        m->result.attempt = invoke->attempt;
        m->result.attempt_term = invoke->term;
        break;
    case MESSAGE_ITEMS:
        m->items.invocation = invoke->invocation;
        m->items.attempt = invoke->attempt;
        break;
    case MESSAGE_CREDIT:
        m->credit.invocation = invoke->invocation;
        m->credit.attempt = invoke->attempt;
        break;
    case MESSAGE_OUTCOME_QUERY:
        m->outcome_query.invocation = w->spawned[aim % SEEN];
        break;
    case MESSAGE_ISOLATION_REPORT:
        m->isolation_report.round = aim % SEEN;
        break;
    case MESSAGE_REPLY:
        m->request = w->order;
        break;
    case MESSAGE_CALL:
        m->call.function = function_of(w, aim);
        break;
    case MESSAGE_SPAWN:
        m->spawn.function = function_of(w, aim);
        break;
    case MESSAGE_PART_PUT:
        m->part_put.function = aim % 2 == 0 ? "" : function_of(w, aim / 2);
        m->part_put.attempt = invoke->attempt;
        m->part_put.attempt_term = invoke->term;
        for (size_t i = 0; i < m->part_put.caller_count; i++) {
            m->part_put.caller[i].invocation = invoke->invocation;
            m->part_put.caller[i].instance = invoke->instance;
        }
        break;
    case MESSAGE_DEPLOY:
        m->deploy.spec->name = function_of(w, aim);
        break;
    default:
        break;
    }
}

bool core_world_takes(enum message_type type)
{
    switch (type) { /* scheduler/server/requests.c */
    case MESSAGE_REPLY:
    case MESSAGE_SPAWN:
    case MESSAGE_PART_PUT:
    case MESSAGE_OUTCOME_QUERY:
    case MESSAGE_CALL:
    case MESSAGE_CALL_CANCEL:
    case MESSAGE_ITEMS:
    case MESSAGE_CREDIT:
    case MESSAGE_DEPLOY:
    case MESSAGE_IMAGE_PUT:
    case MESSAGE_QUERY:
    case MESSAGE_ADMIN:
    case MESSAGE_NODE_REGISTER:
    case MESSAGE_HEARTBEAT:
    case MESSAGE_INSTANCE_EVENT:
    case MESSAGE_RESULT:
    case MESSAGE_ISOLATION_REPORT:
        return true;
    default:
        return false;
    }
}

/* What names a payload is for scheduler/payloads to write. */
static void hand_on(struct core_world *w, uint64_t peer, struct message *m)
{
    struct errmsg msg = {.text = ""};
    if (m->type == MESSAGE_DEPLOY) {
        CHECK(status_is_ok(deploy_submit(w, m->deploy.spec, m->deploy.check_index, &msg)) ||
              msg.text[0] != '\0');
        return;
    }
    if (m->type == MESSAGE_IMAGE_PUT) {
        CHECK(status_is_ok(image_submit(w, m->image_put.spec, &msg)) || msg.text[0] != '\0');
        return;
    }
    if (m->type == MESSAGE_SPAWN) {
        m->spawn.payload_ref = (struct digest){};
        m->spawn.payload_bytes = 0;
    } else if (m->type == MESSAGE_RESULT) {
        m->result.output_ref = (struct digest){};
        m->result.output_bytes = 0;
    }
    receive(w, peer, m);
}

void core_world_admitted(void *world, uint64_t peer, const struct message *admitted)
{
    struct message m = *admitted;
    if (core_world_takes(m.type)) {
        hand_on(world, peer, &m);
    }
}

static void say(struct core_world *w, struct reader *in)
{
    uint64_t peer = 1 + reader_u8(in) % WORLD_PEERS;
    uint8_t aim = reader_u8(in);
    struct arena a = {};
    struct message m;
    if (step_message_read(in, &a, &m) &&
        roles_may_send(is_agent(peer) ? ROLE_AGENT : ROLE_USER, m.type)) {
        if (aim != 0) {
            core_world_aim(w, &m, aim);
        }
        if (is_agent(peer) || core_admit(w->core, w->now, peer, &m)) {
            core_world_admitted(w, peer, &m);
        }
    }
    arena_close(&a);
}

/* ---- Steps ---- */

static void step_heartbeat(struct core_world *w, uint8_t a, uint8_t b)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .request = ++w->request,
                              .heartbeat = {.sequence = b, .gvisor = "", .gvisor_why = ""}};
    receive(w, WORLD_USERS + 1 + a % WORLD_AGENTS, &m);
}

/* Up to a minute, or two days; when a is even the nodes are heard meanwhile. */
static void step_wait(struct core_world *w, uint8_t a, uint8_t b)
{
    uint64_t ms = (uint64_t)b * b * (a < 250 ? 1 : 3600) + a;
    w->now.mono_us += ms * 1000;
    w->now.unix_ms += ms;
    for (uint8_t n = 0; n < WORLD_AGENTS && a % 2 == 0; n++) {
        step_heartbeat(w, n, 0);
    }
    core_activity_followers(w->core, &(uint64_t){REPLICA_PEER}, 1);
    core_tick(w->core, w->now);
}

static void step_call(struct core_world *w, uint8_t a, uint8_t b)
{
    const struct message m = {.type = MESSAGE_CALL,
                              .request = ++w->request,
                              .call = {.function = function_of(w, a),
                                       .payload = bytes_of("in", 2),
                                       .timeout_ms = b * 10U}};
    receive(w, 1 + (b & 1), &m);
}

static void step_spawn(struct core_world *w, uint8_t a, uint8_t b)
{
    static const char *const keys[] = {"", "", "a", "b"};
    const struct message m = {.type = MESSAGE_SPAWN,
                              .request = ++w->request,
                              .spawn = {.function = function_of(w, a),
                                        .payload = bytes_of("in", 2),
                                        .key = keys[b % 4],
                                        .priority = b / 4 % 16,
                                        .delay_ms = b >= 128 ? a * 20U : 0,
                                        .deadline_ms = b >= 192 ? a * 30U : 0,
                                        .timeout_ms = a >= 128 ? 10 : 0}};
    receive(w, 1 + (b & 1), &m);
}

static void instance_event(struct core_world *w, uint8_t n, uint32_t state, uint32_t code)
{
    const struct sent *s = &w->starts[n % SEEN];
    struct instance_report r = {.instance = s->instance,
                                .revision = s->revision,
                                .function = s->function,
                                .state = state,
                                .concurrency = 1 + n / SEEN,
                                .message = "m",
                                .origin = "cold",
                                .origin_why = ""};
    const struct message m = {.type = MESSAGE_INSTANCE_EVENT,
                              .term = w->term,
                              .instance_event = {.report = &r, .code = code}};
    receive(w, s->peer, &m);
}

static void step_ready(struct core_world *w, uint8_t a, uint8_t b)
{
    instance_event(w, a, b == 0 ? INSTANCE_STARTING : INSTANCE_READY, STATUS_OK);
}

static void step_ended(struct core_world *w, uint8_t a, uint8_t b)
{
    instance_event(w, a, b >= 240 ? INSTANCE_STOPPING : INSTANCE_ENDED, b % 32);
}

static void step_result(struct core_world *w, uint8_t a, uint8_t b)
{
    const struct sent *s = &w->invokes[a % SEEN];
    const struct message m = {.type = MESSAGE_RESULT,
                              .request = ++w->request,
                              .term = w->term,
                              .result = {.invocation = s->invocation,
                                         .attempt = s->attempt,
                                         .instance = s->instance,
                                         .code = b % 32,
                                         .message = "m",
                                         .output = bytes_of("out", 3),
                                         .attempt_term = s->term,
                                         .durable = s->durable}};
    if (s->peer != 0 && w->connected[s->peer] && b >= 224 && s->durable) {
        /* Payloads outside the log that are lost, or not stored yet. */
        (b & 1) != 0   ? core_input_lost(w->core, w->now, s->peer, &m.result)
        : (b & 2) != 0 ? core_output_refused(w->core, w->now, s->peer, &m.result, "full")
                       : core_output_waits(w->core, w->now, s->peer, &m.result, "later");
        return;
    }
    receive(w, s->peer, &m);
}

/* a: the request; b: the function. */
static void release_ask(struct core_world *w, uint8_t a, uint8_t b)
{
    const char *name = function_of(w, b);
    const struct catalog_function *f = catalog_function_find(core_catalog(w->core), name);
    char revision[DIGEST_STRING_BYTES] = "0";
    if (f != nullptr) {
        digest_format((a & 8) != 0 && f->release != nullptr ? &f->revisions->prev->id : &f->current,
                      revision);
    }
    struct pair step = {.key = "step", .value = (a & 8) != 0 ? "true" : ""};
    const struct message all[] = {
        {.type = MESSAGE_CALL, .call = {.function = name, .revision = revision}},
        {.type = MESSAGE_QUERY, .query = {.what = "release", .name = name}},
        {.type = MESSAGE_QUERY, .query = {.what = "releases", .name = ""}},
        {.type = MESSAGE_ADMIN, .admin = {"release.promote", name, &step, 1}},
        {.type = MESSAGE_ADMIN, .admin = {.action = "release.abort", .name = name}}};
    struct message m = all[a % 8 % (countof(all))];
    m.request = ++w->request;
    receive(w, 1, &m);
}

/* a: the query, and from 192 on a request about a release. */
static void step_ask(struct core_world *w, uint8_t a, uint8_t b)
{
    static const char *const questions[] = {"functions",  "images",
                                            "image",      "function",
                                            "history",    "nodes",
                                            "node",       "gpus",
                                            "instances",  "isolation",
                                            "tokens",     "isolation_checks",
                                            "snapshots",  "revoked",
                                            "snapshot",   "snapshot_why",
                                            "why",        "invocations",
                                            "invocation", "dead",
                                            "schedules",  "tenants",
                                            "settings",   "alerts",
                                            "recent",     "recent_functions",
                                            "failures",   "attempts",
                                            "changes"};
    if (a >= 192) {
        release_ask(w, a, b);
        return;
    }
    char id[ID_STRING_BYTES];
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = ++w->request,
                              .query = {.what = questions[a % (countof(questions))],
                                        .name = name_of(w, b, id),
                                        .range_ms = (uint64_t)b * b * 10000}};
    receive(w, 1, &m);
}

static void step_admin(struct core_world *w, uint8_t a, uint8_t b)
{
    static const struct {
        const char *action, *key, *value;
    } actions[] = {{"function.delete", "", ""},
                   {"function.rollback", "revision", ""},
                   {"function.scale", "max", "1"},
                   {"function.scale", "min", "2"},
                   {"function.scale", "buffer", "1"},
                   {"function.scale", "reset", "true"},
                   {"image.delete", "", ""},
                   {"image.gc", "", ""},
                   {"node.cordon", "reason", "r"},
                   {"node.uncordon", "", ""},
                   {"node.drain", "reason", "r"},
                   {"node.remove", "", ""},
                   {"ca.revoke", "reason", "r"},
                   {"isolation.run", "", ""},
                   {"snapshot.delete", "", ""},
                   {"snapshot.verify", "", ""},
                   {"snapshot.renew", "node", "n3"},
                   {"invocation.cancel", "", ""},
                   {"dead.redrive", "", ""},
                   {"dead.purge", "", ""},
                   {"invocation.release", "lazy", "yes"},
                   {"cluster.finalize", "", ""},
                   {"invocation.release", "function", nullptr},
                   {"invocation.cancel", "function", nullptr},
                   {"dead.redrive", "function", nullptr},
                   {"dead.purge", "function", nullptr},
                   {"setting.set", "value", "1"},
                   {"setting.set", "value", ""},
                   /* Seeds name rows by number: add new ones last. */
                   {"function.restart", "", ""},
                   {"lease.renew", "", ""},
                   {"lease.end", "", ""}};
    static const char *const settings[] = {"tenant.u1.running",      "tenant.u1.rate",
                                           "tenant.u2.queued",       "tenant.default.weight",
                                           "isolation.interval",     "namespace.default.cpu",
                                           "namespace.default.gpus", "namespace.default.running"};
    enum { ACTIONS = countof(actions), MANY = 18, SETTINGS = 26, LATER = 28 };
    unsigned which = a % ACTIONS;
    char id[ID_STRING_BYTES];
    const char *name = which < MANY || which >= LATER ? name_of(w, b, id)
                       : which >= SETTINGS            ? settings[b % 8]
                                                      : "";
    const char *value = actions[which].value == nullptr ? function_of(w, b) : actions[which].value;
    struct pair arg = {.key = actions[which].key, .value = value};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .request = ++w->request,
        .admin = {.action = actions[which].action, .name = name, .args = &arg, .args_count = 1}};
    receive(w, 1, &m);
}

struct function_spec core_world_spec(uint8_t a, uint8_t b)
{
    static const char *const names[] = {"f", "g", "h"};
    struct function_spec spec = {.name = names[a % 3],
                                 .runtime = "python",
                                 .handler = "f.py:f",
                                 .cpu_millis = 100,
                                 .memory_bytes = MANIFEST_MEMORY_BYTES_MIN,
                                 .processes_max = 10,
                                 .scale_min = (b & 1) != 0,
                                 .scale_max = 4,
                                 .concurrency = (b & 2) != 0 ? 3 : 1,
                                 .idle_ms = 1000,
                                 .idle_auto = (a & 8) != 0,
                                 .queue_max = 3,
                                 .timeout_ms = 2000,
                                 .startup_timeout_ms = 5000,
                                 .retries_max = (b & 4) != 0 ? 2 : 0,
                                 .retry_backoff_ms = 100,
                                 .retry_factor_milli = 2000,
                                 .retry_cap_ms = 1000,
                                 .poison_max = 2,
                                 .chunks = bytes_of("0123456789abcdef0123456789abcdef", 32),
                                 .package_bytes = 10,
                                 .running_max = (b & 8) != 0,
                                 .data_class = "",
                                 .image = "",
                                 .isolation = (b & 32) != 0 ? "gvisor" : "",
                                 .gpu_count = (b & 64) != 0,
                                 .gpu_model = "",
                                 .snapshot = (b & 128) != 0 ? "memory" : ""};
    return spec;
}

/* a: the name, and from 128 on a canary release; b: a set of properties. */
static void step_deploy(struct core_world *w, uint8_t a, uint8_t b)
{
    struct schedule_spec schedule = {.name = "s", .cron = "@every 1m", .catch_up = b % 4};
    struct function_spec spec = core_world_spec(a, b);
    spec.schedules = &schedule;
    spec.schedules_count = (b & 16) != 0;
    if (a >= 128) {
        spec_release_default(&spec);
        spec.release_hold = a >= 192;
    }
    struct errmsg msg = {.text = ""};
    CHECK(status_is_ok(deploy_submit(w, &spec, 0, &msg)) || msg.text[0] != '\0');
}

/* The node says what runs on it: what the core has sent there, or (b odd) nothing. */
static void step_register(struct core_world *w, uint8_t a, uint8_t b)
{
    uint64_t peer = WORLD_USERS + 1 + a % WORLD_AGENTS;
    struct instance_report instances[SEEN];
    struct attempt_report attempts[SEEN];
    struct gpu_report gpu = {.uuid = "GPU-1",
                             .model = "H100",
                             .pci = "",
                             .parent = "",
                             .profile = "",
                             .why = "",
                             .dirty = "",
                             .known = GPU_KNOWS_MEMORY,
                             .memory_bytes = 1 << 30};
    struct gpu_inventory gpus = {.state = GPU_STATE_OK,
                                 .why = "",
                                 .driver = "1",
                                 .cuda = "12",
                                 .gpus = &gpu,
                                 .gpus_count = 1};
    struct message m = {.type = MESSAGE_NODE_REGISTER,
                        .request = ++w->request,
                        .term = w->term,
                        .node_register = {.boot = 1 + b / 128,
                                          .cpu_millis = 1000,
                                          .memory_bytes = 5 * MANIFEST_MEMORY_BYTES_MIN,
                                          .instances = instances,
                                          .attempts = attempts,
                                          .gpu = &gpus,
                                          .gpu_count = (b & 2) != 0,
                                          .egress = true,
                                          .processors = b / 32 % 2,
                                          .answers_former = (b & 64) == 0,
                                          .gvisor = (b & 4) != 0 ? "kvm" : "",
                                          .gvisor_why = "",
                                          .probe = (b & 8) != 0,
                                          .no_images = "",
                                          .address = "127.0.0.1:1"}};
    for (unsigned i = 0; i < SEEN && (b & 1) == 0; i++) {
        const struct sent *s = &w->starts[i], *v = &w->invokes[i];
        if (s->peer == peer) {
            instances[m.node_register.instances_count++] =
                (struct instance_report){.instance = s->instance,
                                         .revision = s->revision,
                                         .function = s->function,
                                         .state = INSTANCE_READY,
                                         .concurrency = 1,
                                         .cpu_millis = 100,
                                         .memory_bytes = MANIFEST_MEMORY_BYTES_MIN,
                                         .message = "",
                                         .origin = "",
                                         .origin_why = ""};
        }
        if (v->peer == peer) {
            attempts[m.node_register.attempts_count++] =
                (struct attempt_report){.invocation = v->invocation,
                                        .attempt = v->attempt,
                                        .instance = v->instance,
                                        .attempt_term = v->term,
                                        .durable = v->durable};
        }
    }
    receive(w, peer, &m);
}

static void step_connect(struct core_world *w, uint8_t a, uint8_t b)
{
    uint64_t peer = 1 + a % WORLD_PEERS;
    if (w->connected[peer]) {
        core_peer_close(w->core, w->now, peer);
    } else {
        struct identity who = {.role = is_agent(peer) ? ROLE_AGENT : ROLE_USER};
        (void)snprintf(who.name.text, sizeof who.name.text, "%c%u", is_agent(peer) ? 'n' : 'u',
                       (unsigned)peer);
        core_peer_open(w->core, w->now, peer, &who);
        if (is_agent(peer)) {
            core_agent_speaks(w->core, peer, b % 2 == 0 ? VERSION_LATEST : VERSION_OLDEST);
        }
    }
    w->connected[peer] = !w->connected[peer];
}

/* Another leads for a while; proposals on their way then end as UNKNOWN. */
static void step_lead(struct core_world *w, uint8_t a, uint8_t b)
{
    bool leads = core_is_leader(w->core);
    w->term += 1 + b / 128U;
    core_role(w->core, w->now, !leads, w->term, leads ? "s2" : "s1", "127.0.0.1:1");
    for (size_t i = 0; leads && a >= 128 && i < w->pending_count; i++) {
        core_proposed(w->core, w->now, w->pending[i].ticket, status_of(STATUS_UNKNOWN), 0);
    }
}

static void step_trouble(struct core_world *w, uint8_t a, uint8_t)
{
    w->held = (a & 1) != 0;
    w->no_room = (a & 2) != 0;
    w->refusing = (a & 12) == 12;
}

void core_world_do(struct core_world *w, enum world_step kind, uint8_t a, uint8_t b)
{
    static void (*const steps[STEP_COUNT_])(struct core_world *, uint8_t,
                                            uint8_t) = {[STEP_WAIT] = step_wait,
                                                        [STEP_CALL] = step_call,
                                                        [STEP_SPAWN] = step_spawn,
                                                        [STEP_READY] = step_ready,
                                                        [STEP_ENDED] = step_ended,
                                                        [STEP_RESULT] = step_result,
                                                        [STEP_ASK] = step_ask,
                                                        [STEP_ADMIN] = step_admin,
                                                        [STEP_DEPLOY] = step_deploy,
                                                        [STEP_REGISTER] = step_register,
                                                        [STEP_HEARTBEAT] = step_heartbeat,
                                                        [STEP_CONNECT] = step_connect,
                                                        [STEP_LEAD] = step_lead,
                                                        [STEP_TROUBLE] = step_trouble};
    steps[kind](w, a, b);
    core_world_settle(w);
}

void core_world_step(struct core_world *w, struct reader *in)
{
    enum world_step kind = reader_u8(in) % STEP_COUNT_;
    if (kind == STEP_SAY) {
        say(w, in);
        core_world_settle(w);
        return;
    }
    uint8_t a = reader_u8(in);
    uint8_t b = reader_u8(in);
    if (!in->failed) {
        core_world_do(w, kind, a, b);
    }
}

/* ---- Beginning and end ---- */

static void silent_send(void *, uint64_t, const struct message *)
{
    CHECK(!"only the leader speaks");
}

struct core_world *core_world_new(void)
{
    struct core_world *w = mem_must(mem_zalloc(1, sizeof *w));
    const struct core_env env = {.data = w,
                                 .send = env_send,
                                 .room = env_room,
                                 .propose = env_propose,
                                 .random = env_random,
                                 .payload_dropped = env_payload_dropped,
                                 .isolation_failed = env_isolation_failed,
                                 .admitted = core_world_admitted};
    const struct core_env silent = {.send = silent_send, .payload_dropped = env_payload_dropped};
    const struct core_config config = {};
    w->core = mem_must(core_new(&env, &config));
    w->replica = mem_must(core_new(&silent, &config));
    w->now = (struct core_time){10000000, 1700000000000};
    w->term = 1;
    const struct command raise = {.type = COMMAND_CLUSTER_VERSION,
                                  .by = "scheduler",
                                  .time_ms = w->now.unix_ms,
                                  .command_cluster_version.version = VERSION_LATEST};
    w->index++;
    CHECK(status_is_ok(core_apply(w->core, w->now, w->index, &raise, nullptr)));
    CHECK(status_is_ok(core_apply(w->replica, w->now, w->index, &raise, nullptr)));
    core_role(w->core, w->now, true, w->term, "s1", "127.0.0.1:1");
    for (unsigned peer = 0; peer < WORLD_PEERS; peer++) {
        core_world_do(w, STEP_CONNECT, (uint8_t)peer, 0);
    }
    return w;
}

const struct core *core_world_core(const struct core_world *w)
{
    return w->core;
}

void core_world_begin(struct core_world *w)
{
    core_world_do(w, STEP_REGISTER, 0, 1 | 2 | 8);
    core_world_do(w, STEP_DEPLOY, 0, 2);
    core_world_do(w, STEP_DEPLOY, 1, 1 | 4 | 16);
    core_world_do(w, STEP_DEPLOY, 2, 64 | 128);
    CHECK(HASH_COUNT(core_catalog(w->core)->functions) == 3);
}

struct status core_world_restore(struct core_world *w, struct bytes state, struct errmsg *msg)
{
    struct status s = status_ok();
    for (size_t at = 0; at < state.size && status_is_ok(s); at += PIECE_BYTES) {
        size_t left = state.size - at;
        const struct command c = {
            .type = COMMAND_RESTORE,
            .time_ms = core_wall_ms(w->core, w->now),
            .by = "user/u1",
            .command_restore = {
                .restore = {1, 2},
                .kind = (uint32_t)(state.size % RESTORE_KINDS),
                .offset = at,
                .total = state.size,
                .data = bytes_of(state.data + at, left < PIECE_BYTES ? left : PIECE_BYTES)}};
        TRY(core_restore_judge(w->core, &c.command_restore, msg));
        w->index++;
        s = core_apply(w->core, w->now, w->index, &c, msg);
        CHECK(core_apply(w->replica, w->now, w->index, &c, nullptr).code == s.code);
    }
    core_world_settle(w);
    return s;
}

void core_world_snapshot(const struct core_world *w, struct buffer *out)
{
    struct core_pin *pin = mem_must(core_pin(w->core));
    struct parts parts = {};
    CHECK(status_is_ok(core_pin_encode(pin, &parts)));
    core_unpin(w->core, pin);
    for (size_t i = 0; i < parts.count; i++) {
        CHECK(status_is_ok(buffer_append(out, parts.items[i].data, parts.items[i].size)));
    }
    parts_close(&parts);
}

void core_world_example(struct buffer *out)
{
    static const struct {
        enum world_step kind;
        uint8_t a, b;
    } steps[] = {{STEP_REGISTER, 0, 11}, {STEP_DEPLOY, 0, 2},   {STEP_DEPLOY, 1, 21},
                 {STEP_DEPLOY, 1, 29},   {STEP_DEPLOY, 2, 192}, {STEP_ADMIN, 20, 0},
                 {STEP_ADMIN, 20, 1},    {STEP_ADMIN, 8, 69},   {STEP_SPAWN, 0, 2},
                 {STEP_SPAWN, 1, 3},     {STEP_SPAWN, 0, 130},  {STEP_SPAWN, 2, 0},
                 {STEP_WAIT, 0, 40},     {STEP_READY, 0, 1},    {STEP_READY, 1, 1},
                 {STEP_RESULT, 0, 0},    {STEP_RESULT, 1, 8},   {STEP_ADMIN, 13, 131},
                 {STEP_WAIT, 0, 250},    {STEP_WAIT, 2, 250},   {STEP_DEPLOY, 192, 0}};
    struct core_world *w = core_world_new();
    for (size_t i = 0; i < countof(steps); i++) {
        core_world_do(w, steps[i].kind, steps[i].a, steps[i].b);
    }
    core_world_snapshot(w, out);
    core_world_end(w);
}

static void count_payload(void *data, const struct digest *)
{
    unsigned *count = data;
    (*count)++;
}

/* How many payloads the state names: others are deleted. */
static unsigned payloads_of(const struct core *c)
{
    unsigned count = 0;
    core_payloads(c, count_payload, &count);
    return count;
}

/* The replica has the same state; so has one that takes in the snapshot. */
static void compare(struct core_world *w)
{
    const struct catalog *there = core_catalog(w->replica);
    uint64_t digest = catalog_digest(core_catalog(w->core));
    CHECK(catalog_digest(there) == digest);
    struct buffer snapshot = {};
    core_world_snapshot(w, &snapshot);
    CHECK(status_is_ok(
        core_restore(w->replica, w->now, bytes_of(snapshot.data, snapshot.size), nullptr)));
    CHECK(catalog_digest(there) == digest);
    CHECK(payloads_of(w->replica) == payloads_of(w->core));
    core_check(w->replica);
    buffer_close(&snapshot);
}

void core_world_end(struct core_world *w)
{
    compare(w);
    core_free(w->core);
    core_free(w->replica);
    for (size_t i = 0; i < w->pending_count; i++) {
        buffer_close(&w->pending[i].command);
    }
    buffer_close(&w->encoded);
    mem_free(w);
}
