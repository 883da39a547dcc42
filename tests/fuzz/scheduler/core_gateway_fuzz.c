/* The world of core_world.h with a gateway, the holders of tokens, anonymous callers and builders,
 * which may all say anything. The steps of that world follow those of this file, from CLUSTER + 1
 * on. Besides that world's invariants, these must hold:
 * - A call is admitted, and a permit is valid, only for a live token in its scope, or for an
 *   anonymous caller of a public function. No permit outlasts its token.
 * - A builder acts only through its own node, and only in its namespace.
 *
 * The functions `forward` and `builder_says` take the steps of scheduler/server/forwards.c and
 * builder_sessions.c, which need connections. */
#include "common/manifest/web.h"
#include "common/runner/item_kind.h"
#include "proto/builders.h"
#include "proto/holds.h"
#include "proto/public_caller.h"
#include "proto/routed.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/values/function_spec.h"
#include "tests/fuzz/scheduler/core_world_internal.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/lib/fuzz_steps.h"
#include "tests/unit/proto/values.h"

#include <stdio.h>

enum credential { ANONYMOUS, INVOKER, DEVELOPER, OUTSIDER, CREDENTIALS };
/* Who sends a message, besides the holders of credentials. */
enum { FROM_GATEWAY = CREDENTIALS, FROM_AGENT, FROM_BUILDER, SENDERS };
enum { AGENT = WORLD_USERS + 1, GATEWAY = REPLICA_PEER + 1, BUILDER, SESSIONS };
enum function { PRIVATE, PUBLIC, DEPLOYER, INSTALLER, FOREIGN, FUNCTIONS };
enum step { SAY, CALL, PERMIT, RECORD, FOLLOW, TOKEN, DEPLOY, HOLD, READY, EXEC };
enum { CLUSTER = EXEC, STEP_KINDS = CLUSTER + STEP_COUNT_ };
static_assert(SESSIONS + CREDENTIALS <= WORLD_HANDLES, "each session needs a handle");

static const char *const functions[FUNCTIONS] = {"team/api", "team/site", "team/skep.deploy",
                                                 "team/skep.install", "f"};

static struct observed {
    const struct permits_get *asked;
    struct identity holders[CREDENTIALS]; /* of the open sessions */
    struct builder_owner owner;           /* of the builder's session */
    unsigned grants, permits, builder_requests;
} seen;

static struct digest hash_of(unsigned credential)
{
    return (struct digest){{(uint8_t)credential}};
}

static bool is_within(const char *function, const char *scope)
{
    struct name space;
    qname_namespace(function, &space);
    return strcmp(space.text, scope) == 0;
}

/* ---- Invariants ---- */

/* Users may create further tokens, of which only the lifetime is checked. */
static void right_check(const struct core_world *w, const struct permit_key *key, uint64_t for_ms)
{
    const struct catalog *c = core_catalog(w->core);
    const uint64_t at_ms = core_wall_ms(w->core, w->now) + for_ms;
    const struct access_token *k = access_token_shown(&c->access, &key->token, at_ms);
    const struct catalog_function *f = catalog_function_find(c, key->function);
    if (digest_is_zero(&key->token)) {
        CHECK(f != nullptr && spec_is_public(&catalog_current(f)->spec));
    } else if (k == nullptr) {
        CHECK(personal_token_shown(&c->access, &key->token, at_ms) != nullptr);
    } else if (f != nullptr && access_has_namespace(&c->access, k->scope.text)) {
        CHECK(is_within(f->name, k->scope.text));
    }
}

static void observe(struct core_world *w, uint64_t peer, const struct message *m)
{
    if (m->type == MESSAGE_SLOT_GRANT) {
        const struct invoke *v = m->slot_grant.invoke;
        CHECK(peer >= SESSIONS && !v->durable && id_is_zero(v->hold));
        w->invokes[w->invokes_count++ % SEEN] = (struct sent){.peer = AGENT,
                                                              .term = w->term,
                                                              .instance = v->instance,
                                                              .invocation = v->invocation,
                                                              .attempt = v->attempt};
        seen.grants++;
    }
    CHECK_IMPLIES(m->type == MESSAGE_PERMITS || m->type == MESSAGE_ROUTE_UPDATE ||
                      m->type == MESSAGE_WEB_LIST,
                  peer == GATEWAY);
    for (size_t i = 0; m->type == MESSAGE_PERMITS && i < m->permits.permits_count; i++) {
        CHECK(seen.asked != nullptr && m->permits.permits_count == seen.asked->keys_count);
        if (m->permits.permits[i].valid_ms > 0) {
            right_check(w, &seen.asked->keys[i], m->permits.permits[i].valid_ms - 1);
            seen.permits++;
        }
    }
}

static void builder_message_check(const struct message *m, const char *builder)
{
    struct name space;
    qname_namespace(builder, &space);
    CHECK(roles_may_send(ROLE_USER, m->type) && m->type != MESSAGE_SECRET_PUT);
    CHECK_IMPLIES(m->type == MESSAGE_DEPLOY, is_within(m->deploy.spec->name, space.text));
    CHECK_IMPLIES(m->type == MESSAGE_IMAGE_PUT, strcmp(m->image_put.spec->space, space.text) == 0);
    CHECK_IMPLIES(m->type == MESSAGE_ADMIN, strcmp(m->admin.action, BUILDER_ACTION) == 0 ||
                                                strcmp(m->admin.action, "invocation.cancel") == 0);
    if (m->type == MESSAGE_CALL || m->type == MESSAGE_SPAWN) {
        const char *callee = m->type == MESSAGE_CALL ? m->call.function : m->spawn.function;
        CHECK(is_within(callee, space.text) && builder_installs(builder_named(callee)));
    }
}

/* ---- Senders ---- */

static void session_close(struct core_world *w, uint64_t peer)
{
    core_peer_close(w->core, w->now, peer);
    w->connected[peer] = false;
}

static bool is_same_holder(const struct identity *a, const struct identity *b)
{
    return strcmp(a->name.text, b->name.text) == 0 && a->not_after_s == b->not_after_s;
}

static void forward(struct core_world *w, unsigned credential, struct message m)
{
    const uint64_t peer = SESSIONS + credential;
    const struct digest hash = hash_of(credential);
    struct identity who = {.role = ROLE_USER, .name = {PUBLIC_USER}};
    if (!w->connected[GATEWAY] || !core_is_leader(w->core) || !roles_may_send(ROLE_USER, m.type) ||
        (credential != ANONYMOUS && !token_holder_find(&core_catalog(w->core)->access, &hash,
                                                       core_wall_ms(w->core, w->now), &who))) {
        return;
    }
    if (!w->connected[peer] || !is_same_holder(&who, &seen.holders[credential])) {
        session_close(w, peer);
        core_token_open(w->core, peer, &who, &hash);
        core_peer_carry(w->core, peer, GATEWAY);
        w->connected[peer] = true;
        seen.holders[credential] = who;
    }
    m.request = ++w->request;
    if (!core_admit(w->core, w->now, peer, &m)) {
        return;
    }
    CHECK(credential != ANONYMOUS || m.type == MESSAGE_CALL || m.type == MESSAGE_CALL_CANCEL);
    if (m.type == MESSAGE_CALL || m.type == MESSAGE_SPAWN) {
        right_check(w,
                    &(struct permit_key){
                        hash, m.type == MESSAGE_CALL ? m.call.function : m.spawn.function, ""},
                    0);
    }
    core_world_admitted(w, peer, &m);
}

static void builder_says(struct core_world *w, const struct sent *builder, const struct message *m)
{
    const struct builder_owner *found =
        builder_owner_find(w->core, w->now, builder->peer, builder->instance);
    struct errmsg msg = {.text = ""};
    if (found == nullptr) {
        return;
    }
    const struct builder_owner owner = *found;
    CHECK(builder_owner_find(w->core, w->now, builder->peer + 1, builder->instance) == nullptr);
    if (!status_is_ok(builder_request_check(w->core, builder->instance, m, &msg))) {
        CHECK(msg.text[0] != '\0');
        return;
    }
    builder_message_check(m, builder->function);
    if (!w->connected[BUILDER] || digest_compare(&owner.token, &seen.owner.token) != 0 ||
        !is_same_holder(&owner.who, &seen.owner.who)) {
        session_close(w, BUILDER);
        if (digest_is_zero(&owner.token)) {
            core_peer_open(w->core, w->now, BUILDER, &owner.who);
        } else {
            core_token_open(w->core, BUILDER, &owner.who, &owner.token);
        }
        w->connected[BUILDER] = true;
        seen.owner = owner;
    }
    if (core_admit(w->core, w->now, BUILDER, m)) {
        seen.builder_requests++;
        core_world_admitted(w, BUILDER, m);
    }
}

static void gateway_says(struct core_world *w, const struct message *m)
{
    if (w->connected[GATEWAY] &&
        (m->type == MESSAGE_PERMITS_GET || m->type == MESSAGE_WEB_LIST_GET ||
         m->type == MESSAGE_WEB_REPORT)) {
        seen.asked = m->type == MESSAGE_PERMITS_GET ? &m->permits_get : nullptr;
        core_receive(w->core, w->now, GATEWAY, m);
        seen.asked = nullptr;
    }
}

/* a: the sender, and above it the builder's instance; b: as in core_world_aim, or 0. */
static void say(struct core_world *w, uint8_t a, uint8_t b, struct message *m)
{
    static char id[ID_STRING_BYTES];
    if (b != 0 && m->type == MESSAGE_ADMIN && strcmp(m->admin.action, "invocation.cancel") == 0) {
        id_format(w->spawned[b % SEEN], INVOCATION_PREFIX, id);
        m->admin.name = id;
    } else if (b != 0) {
        core_world_aim(w, m, b);
    }
    if (a % SENDERS < CREDENTIALS) {
        forward(w, a % SENDERS, *m);
    } else if (a % SENDERS == FROM_GATEWAY) {
        gateway_says(w, m);
    } else if (a % SENDERS == FROM_BUILDER) {
        builder_says(w, &w->starts[a / SENDERS % SEEN], m);
    } else if (m->type == MESSAGE_CALL_RECORDS && w->connected[AGENT]) {
        for (size_t i = 0; b != 0 && i < m->call_records.records_count; i++) {
            m->call_records.records[i].instance = w->starts[b % SEEN].instance;
        }
        core_receive(w->core, w->now, AGENT, m);
    }
}

/* ---- Steps ---- */

/* For steps whose `a` is a credential and a function. */
#define AS(credential, function) ((int)(credential) + CREDENTIALS * (int)(function))

static const char *function_of(uint8_t a)
{
    return functions[a / CREDENTIALS % FUNCTIONS];
}

static void step_call(struct core_world *w, uint8_t a, uint8_t b)
{
    forward(w, a % CREDENTIALS,
            (struct message){.type = MESSAGE_CALL,
                             .call = {.function = function_of(a),
                                      .kind = (b & 4) != 0 ? ITEM_KIND_NONE : ITEM_KIND_HTTP,
                                      .stream = STREAM_ALL,
                                      .revision = "",
                                      .routing = b % 4U % 3,
                                      .is_get = (b & 8) != 0,
                                      .session = a / 128U,
                                      .claims = b % 4 == 3 ? w->invokes[b / SEEN].invocation
                                                           : (struct id128){}}});
}

static void step_permit(struct core_world *w, uint8_t a, uint8_t b)
{
    struct permit_key keys[] = {{hash_of(a % CREDENTIALS), function_of(a), ""},
                                {hash_of(b % CREDENTIALS), function_of(b), ""}};
    gateway_says(w, &(struct message){.type = MESSAGE_PERMITS_GET,
                                      .request = ++w->request,
                                      .permits_get = {keys, 2}});
}

/* a: a slot that the leader has assigned, or from 128 on a try; b: the events. */
static void step_record(struct core_world *w, uint8_t a, uint8_t b)
{
    static const uint32_t codes[] = {STATUS_OK, STATUS_LIMIT, STATUS_CRASHED, STATUS_TIMEOUT};
    const struct sent *s = &w->invokes[a % SEEN];
    struct call_record r = {.invocation = a < 128 ? s->invocation : (struct id128){0, a % SEEN},
                            .attempt = a < 128 ? s->attempt : 1,
                            .instance = a < 128 ? s->instance : w->starts[a / 4 % 4].instance,
                            .events = b,
                            .age_us = 1000,
                            .user = "user/u1",
                            .kind = ITEM_KIND_HTTP,
                            .stream = STREAM_ALL,
                            .timeout_ms = 2000,
                            .is_get = (a & 64) != 0,
                            .http_status = 200,
                            .code = codes[a / SEEN % 4],
                            .message = "m",
                            .function = functions[PRIVATE],
                            .count = 1};
    say(w, FROM_AGENT, 0, &(struct message){.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}});
}

/* The gateway asks for a list, or with an odd `a` disconnects. */
static void step_follow(struct core_world *w, uint8_t a, uint8_t b)
{
    struct web_gateway said = {.domain = "fn.test",
                               .port = 443,
                               .certificate = "",
                               .disk_low = "",
                               .router = (a & 2) != 0 ? "" : "127.0.0.1:2"};
    if (a % 2 != 0) {
        for (unsigned n = 0; n < CREDENTIALS; n++) {
            session_close(w, SESSIONS + n);
        }
        session_close(w, GATEWAY);
    } else if (!w->connected[GATEWAY]) {
        core_peer_open(w->core, w->now, GATEWAY,
                       &(struct identity){.role = ROLE_WEB, .name = {"w1"}});
        w->connected[GATEWAY] = true;
    }
    gateway_says(w, &(struct message){
                        .type = MESSAGE_WEB_LIST_GET,
                        .request = ++w->request,
                        .web_list_get = {
                            .domains = (a & 4) != 0, .index = b, .after = "", .gateway = &said}});
}

/* Creates a token for b minutes, or with 0 revokes it. */
static void step_token(struct core_world *w, uint8_t a, uint8_t b)
{
    static const char *const names[CREDENTIALS] = {"", "invoker", "developer", "owner"};
    const unsigned n = a % CREDENTIALS;
    const char *scope = n == OUTSIDER ? "default" : "team";
    const struct command put = {.type = COMMAND_API_TOKEN_PUT,
                                .command_api_token_put = {.name = names[n],
                                                          .hash = hash_of(n),
                                                          .role = names[n],
                                                          .scope = scope,
                                                          .for_ms = b * UINT64_C(60000)}};
    const struct command end = {.type = COMMAND_API_TOKEN_END,
                                .command_api_token_end = {.name = names[n], .scope = scope}};
    if (n != ANONYMOUS) {
        core_world_submit(w, b != 0 ? put : end);
    }
}

/* a: the function; b: a set of properties. */
static void step_deploy(struct core_world *w, uint8_t a, uint8_t b)
{
    const enum builder_kind builder = builder_named(functions[a % FUNCTIONS]);
    const bool web = builder == BUILDER_NONE;
    struct function_spec spec = core_world_spec(0, b & 3);
    spec.name = functions[a % FUNCTIONS];
    spec.builder = builder;
    spec.idle_ms = spec.timeout_ms = 30000;
    spec.web = web;
    spec.web_login = web && (b & 4) != 0 ? "none" : "";
    spec.web_affinity = web && (b & 8) != 0;
    spec.web_connections = web && (b & 16) != 0;
    core_world_admitted(w, 1, &(struct message){.type = MESSAGE_DEPLOY, .deploy.spec = &spec});
}

static void step_hold(struct core_world *w, uint8_t a, uint8_t b)
{
    forward(w, a % CREDENTIALS,
            (struct message){.type = MESSAGE_SPAWN,
                             .spawn = {.function = function_of(a),
                                       .key = b % 2 != 0 ? "k" : "",
                                       .upload = "",
                                       .hold = HOLD_EXEC}});
}

/* The instance is ready, and has accepted the hold that it was sent. */
static void step_ready(struct core_world *w, uint8_t a, uint8_t b)
{
    const struct sent *s = &w->starts[a % SEEN];
    struct instance_report r = {.instance = s->instance,
                                .revision = s->revision,
                                .function = s->function,
                                .state = INSTANCE_READY,
                                .concurrency = 2,
                                .message = "",
                                .origin = "cold",
                                .origin_why = "",
                                .key = s->hold == HOLD_NONE ? b : 0,
                                .hold = s->hold};
    for (const struct sent *v = w->invokes; v < w->invokes + SEEN && s->hold != HOLD_NONE; v++) {
        r.holder =
            v->durable && id_compare(v->instance, s->instance) == 0 ? v->invocation : r.holder;
    }
    core_world_admitted(w, s->peer,
                        &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                          .term = w->term,
                                          .instance_event.report = &r});
}

/* Calls the hold that was sent as invoke b. */
static void step_exec(struct core_world *w, uint8_t a, uint8_t b)
{
    const struct sent *s = &w->invokes[b % SEEN];
    forward(w, a % CREDENTIALS,
            (struct message){.type = MESSAGE_CALL,
                             .call = {.function = function_of(a),
                                      .revision = "",
                                      .hold = s->invocation,
                                      .instance = s->instance}});
}

static struct core_world *begin(void)
{
    struct core_world *w = core_world_new();
    seen = (struct observed){};
    w->observe = observe;
    core_world_submit(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                                          .command_namespace_put = {.name = "team", .owner = ""}});
    core_world_do(w, STEP_REGISTER, 0, 1);
    for (unsigned n = INVOKER; n < CREDENTIALS; n++) {
        step_token(w, (uint8_t)n, 60);
    }
    for (unsigned n = 0; n < FUNCTIONS; n++) {
        step_deploy(w, (uint8_t)n, n == PUBLIC ? 4 : 0);
    }
    step_follow(w, 0, 0);
    core_world_settle(w);
    core_world_do(w, STEP_WAIT, 0, 40);
    CHECK(HASH_COUNT(core_catalog(w->core)->functions) == FUNCTIONS);
    return w;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const steps[STEP_KINDS])(struct core_world *, uint8_t, uint8_t) = {
        [CALL] = step_call,     [PERMIT] = step_permit, [RECORD] = step_record,
        [FOLLOW] = step_follow, [TOKEN] = step_token,   [DEPLOY] = step_deploy,
        [HOLD] = step_hold,     [READY] = step_ready,   [EXEC] = step_exec,
    };
    struct core_world *w = begin();
    struct reader in = reader_of(bytes_of(data, size));
    for (unsigned i = 0; i < FUZZ_STEPS_MAX && in.rest.size >= 3; i++) {
        const uint8_t kind = reader_u8(&in) % STEP_KINDS, a = reader_u8(&in), b = reader_u8(&in);
        struct arena arena = {};
        struct message m;
        if (kind > CLUSTER) {
            core_world_do(w, (enum world_step)(kind - CLUSTER), a, b);
            continue;
        }
        if (kind != SAY) {
            steps[kind](w, a, b);
        } else if (step_message_read(&in, &arena, &m)) {
            say(w, a, b, &m);
        }
        arena_close(&arena);
        core_world_settle(w);
    }
    core_world_end(w);
    return 0;
}

/* ---- Seeds ---- */

#ifdef FUZZ_SEEDS
#define WAIT {CLUSTER + STEP_WAIT, 0, 30}
#define GRANTED {CALL, AS(INVOKER, PRIVATE), ROUTING_ASK}, WAIT, {READY, 0, 1}
#define BUILDING                                                                                   \
    {HOLD, AS(DEVELOPER, DEPLOYER), 0}, WAIT, {READY, 0, 0}, {READY, 0, 0},                        \
        {EXEC, AS(DEVELOPER, DEPLOYER), 0}

/* Plays the seed too, so that `seen` tells whether it still does what its name says. */
static void seed_end(const char *group, const char *name, struct buffer *steps)
{
    char file[64];
    (void)snprintf(file, sizeof file, "%s_%s", group, name);
    (void)LLVMFuzzerTestOneInput(steps->data, steps->size);
    seed_put(file, bytes_of(steps->data, steps->size));
    buffer_close(steps);
}

static void builder_seeds(void)
{
    struct function_spec own = core_world_spec(0, 0), other = own;
    struct image_spec layer = {.space = "team", .name = "packages.python"};
    own.name = "team/new";
    const struct message messages[] = {
        {.type = MESSAGE_DEPLOY, .deploy.spec = &own},
        {.type = MESSAGE_IMAGE_PUT, .image_put.spec = &layer},
        {.type = MESSAGE_QUERY, .query = {.what = "function", .name = "team/api"}},
        {.type = MESSAGE_LOGS, .logs.selector = "team/api"},
        {.type = MESSAGE_ADMIN, .admin = {.action = "invocation.cancel"}},
        {.type = MESSAGE_OUTCOME_QUERY},
        {.type = MESSAGE_CALL, .call = {.function = functions[INSTALLER], .hold = {1, 1}}},
    };
    const struct message install = {.type = MESSAGE_SPAWN,
                                    .request = 1,
                                    .spawn = {.function = functions[INSTALLER], .hold = HOLD_EXEC}};
    struct buffer out = {};
    for (const struct message *m = messages; m < messages + sizeof messages / sizeof *m; m++) {
        STEPS(&out, BUILDING);
        step_message_put(&out, FROM_BUILDER, 0, &install);
        step_message_put(&out, FROM_BUILDER,
                         m->type == MESSAGE_OUTCOME_QUERY || m->type == MESSAGE_ADMIN, m);
        STEPS(&out, WAIT, {TOKEN, DEVELOPER, 0}, WAIT);
        seed_end("builder", message_type_name(m->type), &out);
        CHECK(seen.builder_requests == 2);
    }
    STEPS(&out, BUILDING);
    step_message_put(&out, FROM_BUILDER, 0, &install);
    step_message_put(&out, FROM_BUILDER, 0,
                     &(struct message){.type = MESSAGE_DEPLOY, .deploy.spec = &other});
    seed_end("builder", "elsewhere", &out);
    CHECK(seen.builder_requests == 1);
}

void seeds_make(void)
{
    struct buffer out = {};
    STEPS(&out, GRANTED, {RECORD, 0, CALL_BEGUN}, {RECORD, 0, CALL_ENDED},
          {CALL, AS(INVOKER, PRIVATE), ROUTING_ASK}, {CALL, AS(INVOKER, PRIVATE), SEEN + 3},
          {RECORD, 193, CALL_BEGUN | CALL_TRIED | CALL_STREAMS}, WAIT, {RECORD, 193, CALL_LEFT},
          {CLUSTER + STEP_LEAD, 0, 0}, {CLUSTER + STEP_LEAD, 0, 0}, {CLUSTER + STEP_REGISTER, 0, 0},
          {FOLLOW, 0, 0}, WAIT, {FOLLOW, 1, 0});
    seed_end("gateway", "calls", &out);
    CHECK(seen.grants == 2);
    STEPS(&out, {PERMIT, AS(INVOKER, PRIVATE), AS(ANONYMOUS, PUBLIC)},
          {PERMIT, AS(OUTSIDER, PRIVATE), AS(ANONYMOUS, PRIVATE)},
          {CALL, AS(ANONYMOUS, PUBLIC), ROUTING_ASK}, WAIT, {READY, 0, 1}, {TOKEN, INVOKER, 0},
          {DEPLOY, PUBLIC, 0}, {PERMIT, AS(INVOKER, PRIVATE), AS(ANONYMOUS, PUBLIC)}, WAIT);
    seed_end("gateway", "permits", &out);
    CHECK(seen.permits == 2 && seen.grants == 1);
    for (int type = MESSAGE_NONE + 1; type < MESSAGE_TYPE_COUNT_; type++) {
        struct arena a = {};
        const struct message m = value_message(&a, (enum message_type)type);
        const bool of_user = roles_may_send(ROLE_USER, m.type),
                   records = m.type == MESSAGE_CALL_RECORDS;
        if (of_user || records || roles_may_send(ROLE_WEB, m.type)) {
            STEPS(&out, GRANTED);
            step_message_put(&out,
                             of_user   ? DEVELOPER
                             : records ? FROM_AGENT
                                       : FROM_GATEWAY,
                             3 * SEEN, &m);
            STEPS(&out, WAIT);
            seed_end("message", message_type_name(m.type), &out);
        }
        arena_close(&a);
    }
    builder_seeds();
}
#endif
