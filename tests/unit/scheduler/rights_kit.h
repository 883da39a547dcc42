/* Ways to reach vault/f. The namespace vault is private, and vera owns it, as does the provider's
 * group vault-team. olga owns the namespace a, where a/caller can call vault/f. The namespace spare
 * is empty. */
#ifndef TESTS_UNIT_SCHEDULER_RIGHTS_KIT_H
#define TESTS_UNIT_SCHEDULER_RIGHTS_KIT_H

#include "tests/unit/scheduler/gate_world.h"

#include "common/runner/item_kind.h"
#include "proto/version.h"
#include "scheduler/core/cluster/namespace_deletions.h"
#include "scheduler/core/invocations/streams.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"

#include <stdcountof.h>

#define CALLER "function.a.caller"
#define FAMILY "4111111111111111"
#define DAY_MS (UINT64_C(24) * 3600 * 1000)
#define OK(code) assert_int_equal(code, STATUS_OK)

enum { VERA = 20, AGENT = 101, RIGHTS_END_MS = 10000, LONG_MS = 3600 * 1000 };

static uint64_t next_request;
static unsigned next_revision;

static inline enum status_code apply_as(struct world *w, const char *user, struct command cmd)
{
    char by[2 * NAME_BYTES_MAX];
    (void)snprintf(by, sizeof by, "user/%s", user);
    cmd.by = by;
    cmd.time_ms = w->now.unix_ms;
    return world_apply(w, &cmd).code;
}
#define AS(w, user, upper, lower, ...)                                                             \
    apply_as(w, user, (struct command){.type = COMMAND_##upper, .command_##lower = {__VA_ARGS__}})

static inline const struct access *access_of(const struct world *w)
{
    return &core_catalog(w->core)->access;
}

static inline const struct access_namespace *vault(const struct world *w)
{
    return access_namespace_find(access_of(w), "vault");
}

static inline enum status_code grant_for(struct world *w, const char *user, const char *role,
                                         uint64_t for_ms)
{
    return AS(w, "vera", BINDING_PUT, binding_put, .user = user, .role = role, .scope = "vault",
              .for_ms = for_ms, .reason = "");
}

/* Ends all bindings of the user in vault. */
static inline enum status_code revoke(struct world *w, const char *user)
{
    enum status_code code = STATUS_NOT_FOUND;
    for (const struct access_binding *b = access_of(w)->bindings; b != nullptr;) {
        const bool fits =
            strcmp(b->user->name, user) == 0 && strncmp(b->scope.text, "vault", 5) == 0;
        if (fits) {
            OK(code = AS(w, "vera", BINDING_END, binding_end, .id = b->id));
        }
        b = fits ? access_of(w)->bindings : b->hh.next;
    }
    return code;
}

/* Whether the owner sees the user in skep access who function.call vault/f. */
static inline bool is_listed(struct world *w, const char *user)
{
    char field[2 * NAME_BYTES_MAX];
    (void)snprintf(field, sizeof field, "user=%s ", user);
    assert_true(ask(w, VERA, "access_who", "function.call vault/f"));
    return strstr(w->records, field) != nullptr;
}

/* The subject is the name. */
static inline enum status_code login_at(struct world *w, const char *name, const char *email,
                                        const char *group, struct digest token, const char *host)
{
    const struct name group_name = sso_group_name(group);
    struct digest nonce = {};
    memcpy(nonce.v, &w->index, sizeof w->index);
    return AS(w, name, SSO_LOGIN, sso_login, .name = name, .subject = name, .email = email,
              .groups = &(struct text){group_name.text}, .groups_count = 1, .strength = "none",
              .nonce = nonce, .family = FAMILY, .options_index = access_of(w)->sso->index,
              .address = "", .token = token, .host = host);
}

static inline enum status_code login(struct world *w, const char *name, const char *email,
                                     const char *group, struct digest token)
{
    return login_at(w, name, email, group, token, "");
}

static inline void token_open(struct world *w, uint64_t peer, const char *name, struct digest hash)
{
    const struct personal_token *own = personal_token_shown(access_of(w), &hash, 0);
    struct identity who = {.role = ROLE_USER};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s", name);
    who = own != nullptr ? personal_token_identity(own) : who;
    core_token_open(w->core, peer, &who, &hash);
}

/* vault/f fits on no node, so the stream waits until it is ended. */
static inline bool stream_open(struct world *w, uint64_t peer)
{
    return pass(w, peer,
                &(struct message){.type = MESSAGE_CALL,
                                  .request = ++next_request,
                                  .call = {.function = "vault/f",
                                           .timeout_ms = LONG_MS,
                                           .kind = ITEM_KIND_HTTP,
                                           .stream = STREAM_ALL}});
}

/* Deploys a new revision of a/caller. Its instance i1 stays, with the invocation v1. */
static inline enum status_code caller_deploy(struct world *w, const char *user)
{
    return AS(w, user, DEPLOY, deploy, .spec = &w->spec,
              .revision = world_revision(++next_revision));
}

static inline bool nested_call(struct world *w)
{
    struct caller from = {.invocation = invocation_n(w, 1), .instance = instance_n(w, 1)};
    const struct message m = {.type = MESSAGE_CALL,
                              .request = ++next_request,
                              .call = {.function = "vault/f", .caller = &from, .caller_count = 1}};
    forget_lines(w);
    return core_admit_nested(w->core, w->now, AGENT, &m);
}

static inline void directory_offer(struct world *w, bool offered)
{
    struct directory_report d = {.name = "data",
                                 .namespaces = &(struct text){offered ? "spare" : "a"},
                                 .namespaces_count = 1,
                                 .problem = ""};
    struct volume_inventory v = {.why = "", .directories = &d, .directories_count = 1};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.volumes = &v, .volumes_count = 1}});
}

/* Calls meanwhile, if it is not NULL, while the leader waits. */
static inline bool spare_delete(struct world *w, void (*meanwhile)(void))
{
    assert_true(pass(w, ALICE,
                     &(struct message){.type = MESSAGE_ADMIN,
                                       .request = 7,
                                       .admin = {.action = "namespace.delete", .name = "spare"}}));
    for (unsigned ms = 0; ms <= DELETION_WAIT_MS && access_has_namespace(access_of(w), "spare");
         ms += 500) {
        if (meanwhile != nullptr) {
            meanwhile();
        }
        world_run(w, 500);
    }
    return !access_has_namespace(access_of(w), "spare");
}

static inline int setup_rights_at(void **state, uint32_t version)
{
    static struct text callees[] = {{"vault/f"}};
    struct pair options[] = {{"issuer", "https://id.invalid", 0}, {"client", "skep", 0}};
    begin(state, ACCESS_ENFORCE);
    struct world *w = *state;
    next_request = 100;
    next_revision = 1;
    world_tick(w, 10);
    world_replay_as(w, version);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "spare", .owner = "olga");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "vault", .owner = "vera");
    ALICE_DOES(w, SSO_SET, sso_set, .options = options, .options_count = countof(options),
               .groups = &(struct pair){"vault-team", "owner@vault", 0}, .groups_count = 1);
    OK(AS(w, "vera", NAMESPACE_SET, namespace_set, "vault", "yes", ""));
    person_open(w, VERA, "vera");
    agent_up(w, 1);
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = LONG_MS;
    struct function_spec callee = w->spec;
    callee.name = "vault/f";
    callee.queue_max = 100;
    callee.memory_bytes = UINT64_C(2) * WORLD_MEMORY;
    OK(AS(w, "vera", DEPLOY, deploy, .spec = &callee, .revision = world_revision(200)));
    w->spec.name = "a/caller";
    w->spec.calls = callees;
    w->spec.calls_count = countof(callees);
    OK(caller_deploy(w, "olga"));
    user_spawn(w, OLGA, 1, &(struct spawn){.function = "a/caller"});
    world_run(w, 1100);
    agent_ready(w, 1, 1);
    assert_non_null(strstr(w->text, "invoke v1.1 i1"));
    forget_lines(w);
    return 0;
}

static inline int setup_rights(void **state)
{
    return setup_rights_at(state, VERSION_LATEST);
}

#endif
