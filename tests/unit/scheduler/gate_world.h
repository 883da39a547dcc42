/* The world of the gate's tests, and any request of the access table. alice (user 1) is root, olga
 * (2) owns the namespace a, nobody (3) has no binding. The namespace hidden has a function with an
 * instance and invocations, and every text of it holds "hidden". */
#ifndef TESTS_UNIT_SCHEDULER_GATE_WORLD_H
#define TESTS_UNIT_SCHEDULER_GATE_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/manifest_limits.h"
#include "scheduler/core/access/access_rows.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { ALICE = 1, OLGA = 2, NOBODY = 3, TOKEN = 4 };

#define ROW_NAME(name, permission, object, audit, handler) name,
#define ROW_TYPE(upper, name, permission, object, audit) MESSAGE_##upper,
static const char *const questions[] = {QUERIES(ROW_NAME)};
static const char *const actions[] = {ACTIONS(ROW_NAME)};
static const enum message_type types[] = {USER_MESSAGES(ROW_TYPE)};
#define REQUESTS (countof(questions) + countof(actions) + countof(types))

static inline void as_alice(struct world *w, struct command cmd)
{
    cmd.by = "user/alice";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}
#define ALICE_DOES(w, upper, lower, ...)                                                           \
    as_alice(w, (struct command){.type = COMMAND_##upper, .command_##lower = {__VA_ARGS__}})

static inline void grant(struct world *w, const char *user, const char *role, const char *scope)
{
    ALICE_DOES(w, BINDING_PUT, binding_put, .user = user, .role = role, .scope = scope,
               .reason = "");
}

static inline void person_open(struct world *w, uint64_t peer, const char *name)
{
    struct identity who = {.role = ROLE_USER};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s", name);
    core_peer_open(w->core, w->now, peer, &who);
    core_user_takes_notices(w->core, peer);
}

/* Returns whether the gate has let it through, at once or after its record. */
static inline bool pass(struct world *w, uint64_t peer, const struct message *m)
{
    forget_lines(w);
    w->records[0] = '\0';
    unsigned before = w->admitted;
    bool admitted = core_admit(w->core, w->now, peer, m);
    if (admitted) {
        core_receive(w->core, w->now, peer, m);
    }
    if (!w->hold) {
        world_commit(w);
    }
    return admitted || w->admitted != before;
}

static inline bool ask(struct world *w, uint64_t peer, const char *what, const char *name)
{
    return pass(w, peer,
                &(struct message){
                    .type = MESSAGE_QUERY, .request = 7, .query = {.what = what, .name = name}});
}

static inline bool call(struct world *w, uint64_t peer, uint64_t request, const char *function)
{
    return pass(w, peer,
                &(struct message){
                    .type = MESSAGE_CALL, .request = request, .call = {.function = function}});
}

static inline bool read_outcome(struct world *w, uint64_t peer, unsigned invocation,
                                uint32_t wait_ms)
{
    return pass(w, peer,
                &(struct message){.type = MESSAGE_OUTCOME_QUERY,
                                  .request = 7,
                                  .outcome_query = {.invocation = invocation_n(w, invocation),
                                                    .wait_ms = wait_ms}});
}

static inline bool read_log(struct world *w, uint64_t peer, const char *selector,
                            struct id128 instance)
{
    return pass(w, peer,
                &(struct message){.type = MESSAGE_LOGS,
                                  .request = 7,
                                  .logs = {.selector = selector, .instance = instance}});
}

static inline void begin(void **state, uint32_t mode)
{
    const struct core_config config = {
        .access = {.mode = mode, .roots = {{"alice"}}, .roots_count = 1}};
    struct world *w = world_new(&config);
    *state = w;
    world_lead(w, WORLD_TERM);
    person_open(w, ALICE, "alice");
    person_open(w, OLGA, "olga");
    person_open(w, NOBODY, "nobody");
}

static inline int setup_founding(void **state)
{
    begin(state, ACCESS_ENFORCE);
    return 0;
}

/* v1 of hidden/f is dead, v2 runs on i1. */
static inline int setup_in(void **state, uint32_t mode)
{
    begin(state, mode);
    struct world *w = *state;
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "hidden", .owner = "hidden-owner");
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "hidden-token", .hash = {{9}},
               .role = "invoker", .scope = "hidden", .for_ms = 100000);
    agent_up(w, 1);
    w->spec.scale_max = 1;
    world_deploy(w, "a/f", 1);
    world_deploy(w, "hidden/f", 2);
    user_spawn(w, ALICE, 1, &(struct spawn){.function = "hidden/f", .key = "hidden-key"});
    world_run(w, 1100);
    agent_ready(w, 1, 1);
    agent_durable_result(w, 1, 1, 1, 1, STATUS_FAILED, "hidden-error");
    user_spawn(w, ALICE, 2, &(struct spawn){.function = "hidden/f"});
    assert_non_null(strstr(w->text, "invoke v2.1 i1"));
    forget_lines(w);
    return 0;
}

static inline int setup(void **state)
{
    return setup_in(state, ACCESS_ENFORCE);
}

static inline int setup_report(void **state)
{
    return setup_in(state, ACCESS_REPORT);
}

/* The n-th request of the table, about that name in every place where a name can stand. */
struct any {
    struct message m;
    struct function_spec spec;
    struct image_spec image;
    struct pair args[6];
};

static inline const struct access_row *any_fill(struct any *r, size_t n, const char *name,
                                                const char *function)
{
    *r = (struct any){
        .m.request = 7,
        .spec.name = name,
        .args = {{"function", function, 0},
                 {"in", name, 0},
                 {"role", "viewer", 0},
                 {"for_ms", "1000", 0},
                 {"reason", "none", 0},
                 {"hash", "1111111111111111111111111111111111111111111111111111111111111111", 0}}};
    struct message *m = &r->m;
    m->type = n < countof(questions) ? MESSAGE_QUERY
              : n < countof(questions) + countof(actions)
                  ? MESSAGE_ADMIN
                  : types[n - countof(questions) - countof(actions)];
    if (m->type == MESSAGE_QUERY) {
        m->query = (struct query){.what = questions[n], .name = name};
    } else if (m->type == MESSAGE_ADMIN) {
        m->admin = (struct admin){actions[n - countof(questions)], name, r->args, countof(r->args)};
    } else if (m->type == MESSAGE_CALL) {
        m->call.function = name;
    } else if (m->type == MESSAGE_SPAWN) {
        m->spawn = (struct spawn){.function = name, .key = ""};
    } else if (m->type == MESSAGE_HOLD_SAVE) {
        m->hold_save.function = name;
    } else if (m->type == MESSAGE_PART_PUT) {
        m->part_put = (struct part_put){.function = name, .upload = "a"};
    } else if (m->type == MESSAGE_DEPLOY) {
        m->deploy.spec = &r->spec;
    } else if (m->type == MESSAGE_IMAGE_PUT) {
        m->image_put.spec = &r->image;
    } else if (m->type == MESSAGE_LOGS) {
        m->logs.selector = name;
    } else if (m->type == MESSAGE_SECRET_PUT) {
        m->secret_put.name = name;
    } else if (m->type == MESSAGE_OUTCOME_QUERY) {
        status_ignore(id_parse(name, INVOCATION_PREFIX, &m->outcome_query.invocation, nullptr));
    }
    const struct access_row *row = access_row_of(m);
    assert_non_null(row);
    return row;
}

#define WITH(begin, test) cmocka_unit_test_setup_teardown(test, begin, world_teardown)

#endif
