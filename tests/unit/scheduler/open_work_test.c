/* Crosses each way in which a right ends with each kind of open work. The work runs in the
 * namespace shop, which olga owns, as the invocation v1 on the instance i1. */
#include "tests/unit/scheduler/rights_kit.h"

#include "proto/builders.h"
#include "proto/routed.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/open_work.h"

#include <stdcountof.h>

#define SERIAL FAMILY "0000000000000001"
#define RENEWED FAMILY "0000000000000002"
#define HASH ((struct digest){{1}})
#define OTHER_HASH ((struct digest){{2}})

enum { OWNER = 30, SUCCESSOR = 31, STEP_MS = 500, SHORT_MS = 8000 };

static char running[256]; /* names the combination */

static void require(const struct world *w, bool holds, const char *claim)
{
    if (!holds) {
        fail_msg("%s: expected %s in:\n%s", running, claim, w->text);
    }
}

static void has(const struct world *w, const char *text)
{
    require(w, strstr(w->text, text) != nullptr, text);
}

static void run(struct world *w, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += STEP_MS) {
        agent_heartbeat(w, 1, 0);
        world_tick(w, STEP_MS);
    }
}

static void secret_set(struct world *w, const char *value)
{
    OK(AS(w, "olga", SECRET_PUT, secret_put, "shop/db", bytes_of(value, strlen(value))));
}

/* ---- Rights. Each function gives the peer OWNER a right that lasts for `ms`. ---- */

static void certificate_open(struct world *w, uint64_t ms)
{
    core_peer_open(w->core, w->now, OWNER,
                   &(struct identity){.role = ROLE_USER,
                                      .name = {"kim"},
                                      .serial = SERIAL,
                                      .not_before_s = (int64_t)(w->now.unix_ms / 1000),
                                      .not_after_s = (int64_t)((w->now.unix_ms + ms) / 1000) - 1});
}

static void certificate(struct world *w, uint64_t ms)
{
    grant(w, "kim", "developer", "shop");
    certificate_open(w, ms);
}

static void binding(struct world *w, uint64_t ms)
{
    ALICE_DOES(w, BINDING_PUT, binding_put, "kim", "developer", "shop", ms, "");
    certificate_open(w, LONG_MS);
}

static void cluster_role(struct world *w, uint64_t ms)
{
    grant(w, "kim", "developer", "cluster");
    certificate_open(w, ms);
}

static void custom_role(struct world *w, uint64_t ms)
{
    struct text may[] = {
        {"function.call"}, {"invocation.spawn"}, {"function.deploy"}, {"secret.write"}};
    ALICE_DOES(w, ROLE_PUT, role_put, "custom", may, countof(may));
    grant(w, "kim", "custom", "shop");
    certificate_open(w, ms);
}

static void unenforced(struct world *w, uint64_t ms)
{
    static const char *const keepers[] = {"safe-1", "safe-2"};
    for (size_t n = 0; n < countof(keepers); n++) {
        struct state_use seen = {
            .user = keepers[n], .scope = "", .permission = "", .time_ms = w->now.unix_ms};
        ALICE_DOES(w, USER_PUT, user_put, keepers[n], USER_EMERGENCY);
        ALICE_DOES(w, ACCESS_USED, access_used, .uses = &seen, .uses_count = 1);
    }
    OK(AS(w, "safe-1", ACCESS_EMERGENCY, access_emergency, .reason = "test"));
    OK(AS(w, "safe-1", ACCESS_MODE, access_mode, ACCESS_REPORT, true));
    grant(w, "kim", "viewer", "shop");
    certificate_open(w, ms);
}

static void make_private(struct world *w)
{
    OK(AS(w, "olga", NAMESPACE_SET, namespace_set, "shop", "yes", ""));
}

static void opening(struct world *w, uint64_t ms)
{
    grant(w, "kim", "root", "cluster");
    make_private(w);
    OK(AS(w, "kim", BINDING_PUT, binding_put, "kim", "developer", "shop", ms, "incident"));
    certificate_open(w, LONG_MS);
}

static void api_token(struct world *w, uint64_t ms)
{
    grant(w, "kim", "owner", "shop");
    OK(AS(w, "kim", API_TOKEN_PUT, api_token_put, "ci", HASH, "developer", "shop", ms));
    token_open(w, OWNER, "token.ci", HASH);
}

static void personal_token(struct world *w, uint64_t ms)
{
    grant(w, "kim", "developer", "shop");
    OK(AS(w, "kim", PERSONAL_TOKEN, personal_token, HASH, FAMILY, w->now.unix_ms + ms));
    token_open(w, OWNER, "kim", HASH);
}

static void sign_on(struct world *w, uint64_t ms)
{
    struct pair options[] = {{"issuer", "https://id.invalid", 0},
                             {"client", "skep", 0},
                             {"valid", ms == SHORT_MS ? "7s" : "1h", 0}};
    ALICE_DOES(w, SSO_SET, sso_set, .options = options, .options_count = countof(options),
               .groups = &(struct pair){"team", "developer@shop", 0}, .groups_count = 1);
    grant(w, "kim", "viewer", "shop");
    ALICE_DOES(w, SSO_USER, sso_user, "kim", SSO_LINK, "kim");
    OK(login(w, "kim", "", "team", HASH));
}

static void sso_certificate(struct world *w, uint64_t ms)
{
    sign_on(w, ms);
    certificate_open(w, ms);
}

static void sso_token(struct world *w, uint64_t ms)
{
    sign_on(w, ms);
    token_open(w, OWNER, "kim", HASH);
}

/* ---- Changes ---- */

static void remove_user(struct world *w)
{
    ALICE_DOES(w, USER_PUT, user_put, "kim", USER_REMOVE);
}

static void replace_user(struct world *w)
{
    remove_user(w);
    ALICE_DOES(w, TOKEN_CREATE, token_create, .id = "t", .role = "user", .name = "kim",
               .expires_ms = w->now.unix_ms + LONG_MS, .grant = "developer@shop", .family = "",
               .pool = "");
    ALICE_DOES(w, TOKEN_USE, token_use, "t", "user", "kim", "4222222222222222", "");
}

static void suspend(struct world *w)
{
    ALICE_DOES(w, USER_PUT, user_put, "kim", USER_SUSPEND);
}

static void revoke_name(struct world *w)
{
    ALICE_DOES(w, REVOKE, revoke, "user/kim", "");
}

static void revoke_serial(struct world *w)
{
    ALICE_DOES(w, REVOKE, revoke, RENEWED, "");
}

static void revoke_other_machine(struct world *w)
{
    ALICE_DOES(w, REVOKE, revoke, "43333333333333330000000000000001", "");
}

static void unbind(struct world *w)
{
    const struct access_holding *h;
    HASH_FIND_STR(access_user_find(access_of(w), "kim")->holdings, "shop", h);
    OK(AS(w, "olga", BINDING_END, binding_end, h != nullptr ? h->bindings->id : 0));
}

static void narrow_role(struct world *w)
{
    ALICE_DOES(w, ROLE_PUT, role_put, "custom", &(struct text){"function.read"}, 1);
}

static void enforce(struct world *w)
{
    grant(w, "olga", "owner", "default");
    ALICE_DOES(w, ACCESS_MODE, access_mode, ACCESS_ENFORCE, true);
}

static void revoke_token(struct world *w)
{
    ALICE_DOES(w, API_TOKEN_END, api_token_end, "ci", "");
}

static void recreate_token(struct world *w)
{
    revoke_token(w);
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, "ci", OTHER_HASH, "developer", "shop", LONG_MS);
}

static void rotate(struct world *w)
{
    OK(AS(w, "kim", API_TOKEN_ROTATE, api_token_rotate, "ci", "", OTHER_HASH, 0, 0));
}

static void rotate_with_overlap(struct world *w)
{
    OK(AS(w, "kim", API_TOKEN_ROTATE, api_token_rotate, "ci", "", OTHER_HASH, 0, LONG_MS));
}

static void end_personal_token(struct world *w)
{
    OK(AS(w, "kim", PERSONAL_TOKEN, personal_token, HASH, FAMILY, 0));
}

static void log_out(struct world *w)
{
    ALICE_DOES(w, SSO_USER, sso_user, "kim", SSO_LOGOUT, "");
}

/* Instead of a week without a login, the time of the lapse moves. */
static void lapse_in(struct world *w, uint64_t ms)
{
    struct pair options[] = {{"issuer", "https://id.invalid", 0}, {"client", "skep", 0}};
    ALICE_DOES(w, SSO_SET, sso_set, .options = options, .options_count = countof(options));
    ALICE_DOES(w, SSO_USER, sso_user, "kim", SSO_LINK, "kim");
    access_user_find(access_of(w), "kim")->link->lapse_ms = w->now.unix_ms + ms;
}

static void lapse(struct world *w)
{
    lapse_in(w, 0);
}

static void unlink_user(struct world *w)
{
    ALICE_DOES(w, SSO_USER, sso_user, "kim", SSO_UNLINK, "");
}

static void leave_group(struct world *w)
{
    OK(login(w, "kim", "", "others", OTHER_HASH));
}

static void unmap_group(struct world *w)
{
    ALICE_DOES(w, SSO_SET, sso_set, .groups = &(struct pair){"team", "", 0}, .groups_count = 1);
}

static void sso_off(struct world *w)
{
    ALICE_DOES(w, SSO_SET, sso_set, .off = true);
}

static void log_in_again(struct world *w)
{
    ALICE_DOES(w, SSO_SET, sso_set, .options = &(struct pair){"valid", "1h", 0},
               .options_count = 1);
    OK(login(w, "kim", "", "team", OTHER_HASH));
}

static void renew(struct world *w)
{
    struct state_use shown = {.user = "kim",
                              .scope = "",
                              .permission = "",
                              .time_ms = w->now.unix_ms,
                              .serial = RENEWED,
                              .until_ms = w->now.unix_ms + LONG_MS,
                              .address = ""};
    ALICE_DOES(w, ACCESS_USED, access_used, .uses = &shown, .uses_count = 1);
}

static void expire(struct world *)
{
}

struct way {
    const char *name;
    void (*give)(struct world *w, uint64_t ms);
    void (*change)(struct world *w);
    const char *reason; /* NULL: the right stays */
    bool needs_opener;  /* The owner's name alone does not show this end. */
};
#define WAY(give, change, ...) {#give ", " #change, give, change, .reason = __VA_ARGS__}

static const struct way ways[] = {
    WAY(certificate, remove_user, "was revoked"),
    WAY(certificate, replace_user, "kim"),
    WAY(certificate, suspend, "kim is suspended"),
    WAY(certificate, revoke_name, "was revoked"),
    WAY(certificate, revoke_serial, "was revoked", true),
    WAY(certificate, expire, "has expired", true),
    WAY(certificate, revoke_other_machine, nullptr),
    WAY(certificate, renew, nullptr),
    WAY(binding, unbind, "lacks"),
    WAY(binding, expire, "lacks"),
    WAY(binding, make_private, nullptr),
    WAY(custom_role, narrow_role, "lacks"),
    WAY(cluster_role, make_private, "shop is private"),
    WAY(opening, unbind, "shop is private"),
    WAY(opening, expire, "shop is private"),
    WAY(unenforced, enforce, "lacks"),
    WAY(unenforced, make_private, "kim"),
    WAY(unenforced, suspend, "kim is suspended"),
    WAY(unenforced, remove_user, "was revoked"),
    WAY(unenforced, unbind, nullptr),
    WAY(api_token, revoke_token, "was revoked"),
    WAY(api_token, recreate_token, "was revoked"),
    WAY(api_token, expire, "has expired"),
    WAY(api_token, rotate, "has expired"),
    WAY(api_token, remove_user, "was revoked"),
    WAY(api_token, suspend, "its creator kim"),
    WAY(api_token, unbind, "its creator kim"),
    WAY(api_token, lapse, "has lapsed", true),
    WAY(api_token, rotate_with_overlap, nullptr),
    WAY(personal_token, end_personal_token, "was revoked", true),
    WAY(personal_token, expire, "has expired", true),
    WAY(personal_token, revoke_serial, "was revoked", true),
    WAY(personal_token, remove_user, "was revoked"),
    WAY(personal_token, suspend, "kim is suspended"),
    WAY(personal_token, revoke_other_machine, nullptr),
    WAY(sso_certificate, expire, "login has expired"),
    WAY(sso_certificate, log_out, "current login"),
    WAY(sso_certificate, sso_off, "current login"),
    WAY(sso_certificate, unlink_user, "was revoked"),
    WAY(sso_certificate, leave_group, "lacks"),
    WAY(sso_certificate, unmap_group, "lacks"),
    WAY(sso_certificate, log_in_again, nullptr),
    WAY(sso_token, expire, "has expired"),
    WAY(sso_token, log_out, "was revoked", true),
    WAY(sso_token, leave_group, "lacks"),
};

/* ---- Work ---- */

struct work {
    const char *name, *function;
    enum hold_kind hold; /* HOLD_NONE: a stream */
    uint32_t sandbox_max;
    bool uploads; /* a plain call whose input follows */
};

enum { STREAM, SHELL, SANDBOX };
static const struct work works[] = {
    [STREAM] = {"stream", "shop/f", HOLD_NONE, 0},
    [SHELL] = {"shell", "shop/f", HOLD_EXEC, 0},
    [SANDBOX] = {"sandbox", "shop/f", HOLD_EXEC, 1000},
    {"large call", "shop/f", HOLD_NONE, .uploads = true},
    {"held handler", "shop/f", HOLD_HANDLER, 5},
    {"build", "shop/skep.build", HOLD_EXEC, 0},
    {"installer", "shop/skep.install", HOLD_EXEC, 0},
};

static struct world *world_for(void **state, const struct work *k)
{
    static struct secret_use use = {.name = "db", .env = ""};
    begin(state, ACCESS_ENFORCE);
    struct world *w = *state;
    world_tick(w, 1000);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "shop", .owner = "olga");
    grant(w, "bob", "root", "cluster");
    secret_set(w, "old");
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.answers_former = true});
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = LONG_MS;
    w->spec.secrets = &use;
    w->spec.secrets_count = 1;
    w->spec.sandbox_max = k->sandbox_max;
    w->spec.builder = builder_named(k->function);
    world_deploy(w, k->function, 1);
    return w;
}

static struct instance_report report_of(struct world *w, const struct work *k, bool is_held)
{
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.function = k->function;
    r.hold = k->hold;
    r.concurrency = k->hold != HOLD_NONE ? 2 : 1;
    r.holder = is_held && k->hold != HOLD_NONE ? invocation_n(w, 1) : r.holder;
    return r;
}

static void ready(struct world *w, const struct work *k, bool is_held)
{
    struct instance_report r = report_of(w, k, is_held);
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
}

static void work_ask(struct world *w, const struct work *k, uint64_t peer)
{
    const struct message stream = {.type = MESSAGE_CALL,
                                   .request = 7,
                                   .call = {.function = k->function,
                                            .timeout_ms = LONG_MS,
                                            .stream = k->uploads ? STREAM_OFF : STREAM_ALL,
                                            .overflows = k->uploads,
                                            .body_follows = k->uploads}};
    const struct message hold = {
        .type = MESSAGE_SPAWN,
        .request = 7,
        .spawn = {.function = k->function, .key = "session", .hold = k->hold}};
    require(w, pass(w, peer, k->hold == HOLD_NONE ? &stream : &hold), "admission");
}

static void work_open(struct world *w, const struct work *k)
{
    work_ask(w, k, OWNER);
    run(w, STEP_MS);
    has(w, "db=old");
    ready(w, k, false);
    has(w, "invoke v1.1 i1");
    ready(w, k, true);
    if (k->hold != HOLD_NONE) {
        user_close(w, OWNER);
    }
}

static void node_report(struct world *w, const struct work *k)
{
    struct instance_report i = report_of(w, k, true);
    struct attempt_report a = {.invocation = invocation_n(w, 1),
                               .attempt = 1,
                               .attempt_term = WORLD_TERM,
                               .instance = i.instance,
                               .durable = k->hold != HOLD_NONE};
    i.inflight = 1;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_NODE_REGISTER,
                                   .term = WORLD_TERM + 1,
                                   .node_register = {.boot = 1,
                                                     .cpu_millis = WORLD_CPU,
                                                     .memory_bytes = WORLD_MEMORY,
                                                     .instances = &i,
                                                     .instances_count = 1,
                                                     .attempts = &a,
                                                     .attempts_count = 1}});
}

/* ---- The table ---- */

enum { SETS_SECRET = 1, CHANGES_LEADER = 2, WITHOUT_OPENER = 4, VARIANTS = 8 };

static void expect_end(struct world *w, const struct work *k, const char *reason)
{
    const char *end = strstr(w->text, "a1 cancel v1.1 i1"), *secret = strstr(w->text, "db=new");
    require(w, end != nullptr, "a cancel");
    /* A stream's instance goes on to serve other callers. */
    require(w, secret == nullptr || (k->hold == HOLD_NONE && secret > end), "no new secret");
    if (k->hold == HOLD_NONE) {
        has(w, "DENIED the stream was ended");
    } else {
        grant(w, "olga", "payload-reader", "shop");
        assert_true(read_outcome(w, OLGA, 1, 0));
        has(w, "its owner's access has ended");
    }
    has(w, reason);
}

static struct status (*world_propose)(void *data, uint64_t ticket, const struct command *c);

/* A hold that a release before 0.2.0 has stored has no opener. */
static struct status propose_without_opener(void *data, uint64_t ticket, const struct command *c)
{
    struct command stored = *c;
    if (stored.type == COMMAND_SPAWN) {
        stored.command_spawn.opener_count = 0;
    }
    return world_propose(data, ticket, &stored);
}

static void combination_run(const struct way *y, const struct work *k, unsigned variant)
{
    void *state;
    struct world *w = world_for(&state, k);
    if ((variant & WITHOUT_OPENER) != 0) {
        world_propose = w->core->env.propose;
        w->core->env.propose = propose_without_opener;
    }
    (void)snprintf(running, sizeof running, "%s; %s; variant %u", y->name, k->name, variant);
    const bool is_short = y->change == expire || y->change == log_in_again || y->change == renew;
    y->give(w, is_short ? SHORT_MS : LONG_MS);
    work_open(w, k);
    run(w, SHORT_MS - 2000);
    require(w, strstr(w->text, "cancel") == nullptr, "no early end");
    if ((variant & CHANGES_LEADER) != 0) {
        world_follow(w, "127.0.0.1:2");
    }
    y->change(w);
    if (y->change == expire) {
        w->now.mono_us += UINT64_C(1500000);
        w->now.unix_ms += 1500;
    }
    if ((variant & SETS_SECRET) != 0) {
        secret_set(w, "new");
    }
    if ((variant & CHANGES_LEADER) != 0) {
        world_lead(w, WORLD_TERM + 1);
        node_report(w, k);
    }
    world_tick(w, 50);
    run(w, RIGHTS_END_MS - STEP_MS);
    if (y->reason != nullptr) {
        expect_end(w, k, y->reason);
    } else {
        run(w, 2000);
        require(w, strstr(w->text, "cancel") == nullptr && strstr(w->text, "kill") == nullptr,
                "no end");
        require(w, (variant & SETS_SECRET) == 0 || strstr(w->text, "i1 db=new") != nullptr,
                "the secret");
    }
    (void)world_teardown(&state);
}

static void all_work_ends_with_its_right_and_gets_no_later_secret(void **)
{
    for (const struct way *y = ways; y < ways + countof(ways); y++) {
        for (const struct work *k = works; k < works + countof(works); k++) {
            for (unsigned v = 0; v < (y->needs_opener ? WITHOUT_OPENER : VARIANTS); v++) {
                combination_run(y, k, v);
            }
        }
    }
    running[0] = '\0';
}

/* A namespace that turns private leaves the right to upload for other namespaces. */
static void the_lanes_of_an_upload_end_with_its_right(void **)
{
    for (const struct way *y = ways; y < ways + countof(ways); y++) {
        void *state;
        struct world *w = world_for(&state, &works[STREAM]);
        (void)snprintf(running, sizeof running, "%s; upload", y->name);
        y->give(w, y->change == expire ? SHORT_MS : LONG_MS);
        require(w, gate_may_upload(w->core, w->now, OWNER), "lanes");
        y->change(w);
        run(w, SHORT_MS + 2000);
        const bool lasts = y->reason == nullptr || y->change == make_private || y->give == opening;
        require(w, gate_may_upload(w->core, w->now, OWNER) == lasts, lasts ? "lanes" : "no lanes");
        (void)world_teardown(&state);
    }
    running[0] = '\0';
}

/* ---- Single rules ---- */

static struct world *with_token(void **state, unsigned kind)
{
    struct world *w = world_for(state, &works[kind]);
    api_token(w, LONG_MS);
    work_open(w, &works[kind]);
    return w;
}

static void a_new_token_of_the_same_name_never_reaches_the_sandbox(void **state)
{
    struct world *w = with_token(state, SANDBOX);
    recreate_token(w);
    token_open(w, SUCCESSOR, "token.ci", OTHER_HASH);
    assert_true(pass(w, SUCCESSOR,
                     &(struct message){.type = MESSAGE_CALL,
                                       .request = 8,
                                       .call = {.function = "shop/f",
                                                .hold = invocation_n(w, 1),
                                                .instance = instance_n(w, 1)}}));
    has(w, "NOT_FOUND you have no sandbox");
    work_ask(w, &works[SANDBOX], SUCCESSOR);
    has(w, "spawn_reply 7 OK v2\n");
    assert_true(ask(w, OLGA, "why", "shop/f"));
    expect_records(w, "a sandbox of token.ci was ended");
}

static void a_new_token_with_the_same_hash_is_another_owner(void **state)
{
    struct world *w = with_token(state, SANDBOX);
    revoke_token(w);
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, "ci", HASH, "developer", "shop", LONG_MS);
    run(w, RIGHTS_END_MS);
    expect_end(w, &works[SANDBOX], "has a new holder");
}

static void a_lapsed_token_opens_no_work_until_its_creator_logs_in(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    const struct message spawn = {
        .type = MESSAGE_SPAWN, .request = 7, .spawn = {.function = "shop/f", .key = ""}};
    api_token(w, LONG_MS);
    lapse(w);
    assert_false(pass(w, OWNER, &spawn));
    has(w, "must run skep login");
    assert_true(ask(w, OLGA, "api_tokens", ""));
    expect_records(w, "state=lapsed");
    OK(login(w, "kim", "", "team", OTHER_HASH));
    work_ask(w, &works[SANDBOX], OWNER);
}

static void an_alert_precedes_the_lapse_of_a_token_in_use(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    struct state_use seen = {
        .user = "token.ci", .scope = "", .permission = "", .time_ms = w->now.unix_ms};
    api_token(w, LONG_MS);
    ALICE_DOES(w, ACCESS_USED, access_used, .uses = &seen, .uses_count = 1);
    lapse_in(w, LONG_MS / 2);
    run(w, SHORT_MS);
    assert_true(ask(w, ALICE, "alerts", ""));
    expect_records(w, "kim must log in");
}

static void a_waiting_hold_gets_no_instance_after_its_right(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    api_token(w, LONG_MS);
    work_ask(w, &works[SANDBOX], OWNER);
    run(w, STEP_MS);
    has(w, "a1 start i1");
    revoke_token(w);
    ready(w, &works[SANDBOX], false);
    run(w, RIGHTS_END_MS);
    assert_null(strstr(w->text, "invoke"));
    assert_int_equal(core_stats(w->core).jobs_canceled, 1);
}

static void an_invoker_loses_its_sandbox_with_the_sandbox_section(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    grant(w, "kim", "invoker", "shop");
    certificate_open(w, LONG_MS);
    work_open(w, &works[SANDBOX]);
    world_deploy(w, "shop/f", 2);
    run(w, RIGHTS_END_MS);
    assert_null(strstr(w->text, "cancel"));
    w->spec.sandbox_max = 0;
    world_deploy(w, "shop/f", 3);
    run(w, RIGHTS_END_MS);
    expect_end(w, &works[SANDBOX], "lacks function.deploy");
}

static void an_invoker_loses_its_sandbox_when_the_section_excludes_invokers(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    grant(w, "kim", "invoker", "shop");
    certificate_open(w, LONG_MS);
    work_open(w, &works[SANDBOX]);
    w->spec.sandbox_invokers = "no";
    world_deploy(w, "shop/f", 2);
    run(w, RIGHTS_END_MS);
    expect_end(w, &works[SANDBOX], "lacks function.deploy");
}

static void an_invoker_gets_no_sandbox_of_a_canary_that_excludes_invokers(void **state)
{
    struct world *w = world_for(state, &works[SANDBOX]);
    grant(w, "kim", "invoker", "shop");
    certificate_open(w, LONG_MS);
    w->spec.sandbox_invokers = "no";
    ALICE_DOES(w, DEPLOY, deploy, .spec = &w->spec, .revision = world_revision(2),
               .steps = &(struct release_step){}, .steps_count = 1, .hold = true);
    struct hold_options options = {.revision = "02"};
    const struct message hold = {.type = MESSAGE_SPAWN,
                                 .request = 7,
                                 .spawn = {.function = "shop/f",
                                           .key = "",
                                           .hold = HOLD_EXEC,
                                           .options = &options,
                                           .options_count = 1}};
    assert_false(pass(w, OWNER, &hold));
    has(w, "lacks function.deploy");
    options.revision = "01";
    assert_true(pass(w, OWNER, &hold));
}

static void a_cancel_that_the_log_refuses_is_repeated(void **state)
{
    struct world *w = with_token(state, SHELL);
    revoke_token(w);
    secret_set(w, "new");
    w->propose_code = STATUS_LIMIT;
    run(w, RIGHTS_END_MS);
    assert_null(strstr(w->text, "cancel"));
    w->propose_code = STATUS_OK;
    run(w, OPEN_WORK_CHECK_MS);
    expect_end(w, &works[SHELL], "was revoked");
}

static void more_holds_than_one_batch_end_without_a_pause(void **state)
{
    struct world *w = with_token(state, SANDBOX);
    for (uint64_t n = 1; n <= UINT64_C(2) * OPEN_WORK_CANCELS_MAX; n++) {
        OK(AS(w, "token.ci", SPAWN, spawn, .invocation = {9, n}, .function = "shop/f",
              .tenant = "token.ci", .key = "", .schedule = "", .priority = 1, .ttl_ms = LONG_MS,
              .deadline_at_ms = w->now.unix_ms + LONG_MS, .hold = HOLD_EXEC));
    }
    revoke_token(w);
    run(w, OPEN_WORK_CHECK_MS + 2 * STEP_MS);
    assert_int_equal(core_stats(w->core).jobs_canceled, 2 * OPEN_WORK_CANCELS_MAX + 1);
}

static void requests_cannot_block_the_periodic_check(void **state)
{
    struct world *w = with_token(state, SANDBOX);
    grant(w, "max", "developer", "shop");
    core_peer_open(w->core, w->now, SUCCESSOR,
                   &(struct identity){.role = ROLE_USER, .name = {"max"}, .not_after_s = 1});
    work_ask(w, &works[SANDBOX], SUCCESSOR);
    revoke_token(w);
    const struct message again = {
        .type = MESSAGE_SPAWN,
        .request = 8,
        .spawn = {.function = "shop/f", .key = "session", .hold = HOLD_EXEC}};
    core_receive(w->core, w->now, SUCCESSOR, &again); /* Its cancel is pending during the check. */
    w->now.mono_us += OPEN_WORK_CHECK_MS * UINT64_C(1000);
    core_tick(w->core, w->now);
    world_commit(w);
    expect_end(w, &works[SANDBOX], "was revoked");
}

/* A new leader, whose clock is past the token's expiry, hears no node. */
static struct world *with_unconfirmed_clock(void **state)
{
    struct world *w = with_token(state, SANDBOX);
    world_follow(w, "127.0.0.1:2");
    w->now.unix_ms += UINT64_C(2) * LONG_MS;
    world_lead(w, WORLD_TERM + 1);
    for (unsigned n = 0; n < 4; n++) {
        world_tick(w, OPEN_WORK_CHECK_MS);
    }
    assert_true(core_rights_ms(w->core, w->now) > core_wall_ms(w->core, w->now) + LONG_MS);
    return w;
}

static void an_expiry_ends_a_sandbox_only_after_a_node_confirms_the_clock(void **state)
{
    struct world *w = with_unconfirmed_clock(state);
    assert_int_equal(core_stats(w->core).jobs_canceled, 0);
    w->clocks_told = true;
    node_report(w, &works[SANDBOX]);
    run(w, RIGHTS_END_MS);
    expect_end(w, &works[SANDBOX], "has expired");
}

static void a_removal_ends_a_sandbox_under_an_unconfirmed_clock(void **state)
{
    struct world *w = with_unconfirmed_clock(state);
    const struct command removal = {.type = COMMAND_USER_PUT,
                                    .by = "user/alice",
                                    .time_ms = core_wall_ms(w->core, w->now),
                                    .command_user_put = {"kim", USER_REMOVE}};
    OK(world_apply(w, &removal).code);
    world_tick(w, OPEN_WORK_CHECK_MS);
    assert_int_equal(core_stats(w->core).jobs_canceled, 1);
    secret_set(w, "new");
    node_report(w, &works[SANDBOX]);
    run(w, STEP_MS);
    has(w, "a1 kill i1");
    assert_null(strstr(w->text, "db=new"));
}

static void routed(struct world *w, uint64_t n, uint32_t events)
{
    struct call_record r = {.invocation = {9, n},
                            .attempt = 1,
                            .instance = instance_n(w, 1),
                            .events = events,
                            .stream = STREAM_ALL,
                            .user = "user/token.ci",
                            .message = "",
                            .function = "shop/f",
                            .timeout_ms = LONG_MS};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}});
}

static struct world *with_routed_stream(void **state)
{
    struct world *w = with_token(state, STREAM);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    routed(w, 1, CALL_BEGUN | CALL_TRIED);
    secret_set(w, "new");
    run(w, STEP_MS);
    return w;
}

static void a_secret_waits_only_for_the_routed_streams_before_it(void **state)
{
    struct world *w = with_routed_stream(state);
    run(w, 5000);
    assert_null(strstr(w->text, "db=new"));
    routed(w, 1, CALL_ENDED);
    routed(w, 2, CALL_BEGUN | CALL_TRIED);
    run(w, STEP_MS);
    has(w, "i1 db=new");
}

static void each_version_waits_its_own_time_for_a_routed_stream(void **state)
{
    struct world *w = with_routed_stream(state);
    run(w, RIGHTS_END_MS - STEP_MS);
    assert_null(strstr(w->text, "db=new"));
    secret_set(w, "later");
    run(w, RIGHTS_END_MS);
    has(w, "i1 db=new");
    assert_null(strstr(w->text, "db=later"));
    for (uint64_t index = 1; index <= w->index; index++) { /* Only that of the update counts. */
        core_receive(
            w->core, w->now, AGENT,
            &(struct message){.type = MESSAGE_SECRETS_HELD,
                              .secrets_held = {.instance = instance_n(w, 1), .index = index}});
    }
    run(w, RIGHTS_END_MS + 3000);
    has(w, "i1 db=later");
}

#define TEST(name) cmocka_unit_test_teardown(name, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_work_ends_with_its_right_and_gets_no_later_secret),
        cmocka_unit_test(the_lanes_of_an_upload_end_with_its_right),
        TEST(a_new_token_of_the_same_name_never_reaches_the_sandbox),
        TEST(a_new_token_with_the_same_hash_is_another_owner),
        TEST(a_lapsed_token_opens_no_work_until_its_creator_logs_in),
        TEST(an_alert_precedes_the_lapse_of_a_token_in_use),
        TEST(a_waiting_hold_gets_no_instance_after_its_right),
        TEST(an_invoker_loses_its_sandbox_with_the_sandbox_section),
        TEST(an_invoker_loses_its_sandbox_when_the_section_excludes_invokers),
        TEST(an_invoker_gets_no_sandbox_of_a_canary_that_excludes_invokers),
        TEST(a_cancel_that_the_log_refuses_is_repeated),
        TEST(more_holds_than_one_batch_end_without_a_pause),
        TEST(requests_cannot_block_the_periodic_check),
        TEST(an_expiry_ends_a_sandbox_only_after_a_node_confirms_the_clock),
        TEST(a_removal_ends_a_sandbox_under_an_unconfirmed_clock),
        TEST(a_secret_waits_only_for_the_routed_streams_before_it),
        TEST(each_version_waits_its_own_time_for_a_routed_stream),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
