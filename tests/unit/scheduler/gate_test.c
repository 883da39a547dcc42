/* The gate, by loops over the whole access table: a row that is added is tested with the others. */
#include "tests/unit/scheduler/gate_world.h"

#include <stdcountof.h>

static void a_person_without_a_binding_is_refused_everywhere(void **state)
{
    struct world *w = *state;
    unsigned open = 0;
    for (size_t n = 0; n < 2 * REQUESTS; n++) {
        struct any r;
        const struct access_row *row = any_fill(&r, n / 2, n % 2 == 0 ? "" : "a/f", "");
        if (pass(w, NOBODY, &r.m)) {
            assert_non_null(
                strstr("whoami renew call_cancel credit items sso.logout personal_token.end "
                       "invitation.accept",
                       row->name));
            open++;
        } else if (r.m.type == MESSAGE_QUERY || r.m.type == MESSAGE_ADMIN) {
            assert_non_null(strstr(w->text, "DENIED"));
            assert_non_null(strstr(w->text, "alice"));
            assert_null(strstr(w->text, " root --in")); /* No refusal advises that role. */
        }
    }
    assert_int_equal(open, 16);
    assert_false(call(w, NOBODY, 7, "a/f"));
    expect(w, "u3 call_reply 7 DENIED nobody lacks function.call in a; an owner of the namespace "
              "or alice can grant it: skep access grant nobody invoker --in a\n");
    assert_false(ask(w, ALICE, "no-such", ""));
    expect(w, "u1 records 7 INVALID rows=0 no such question: no-such\n");
}

#define ROW_HANDLER(name, permission, object, audit, handler) #handler,
static const char *const handlers[] = {QUERIES(ROW_HANDLER) ACTIONS(ROW_HANDLER)};

static void the_core_runs_its_own_handlers_and_refuses_the_servers(void **state)
{
    struct world *w = *state;
    for (size_t n = 0; n < countof(questions) + countof(actions); n++) {
        struct any r;
        const struct access_row *row = any_fill(&r, n, "a/f", "");
        assert_true(pass(w, ALICE, &r.m));
        bool of_server =
            strncmp(handlers[n], "SERVER(", 7) == 0 || strncmp(handlers[n], "LOCAL(", 6) == 0;
        bool refused = strstr(w->text, "no such question") != nullptr ||
                       strstr(w->text, "no such action") != nullptr;
        if (strstr(w->text, "u1 re") == nullptr || refused != of_server) {
            fail_msg("%s: %s", row->name, w->text);
        }
    }
}

static void a_follower_runs_no_handler_of_the_core(void **state)
{
    struct world *w = *state;
    world_follow(w, "elsewhere:1");
    for (size_t n = 0; n < countof(questions) + countof(actions); n++) {
        struct any r;
        const struct access_row *row = any_fill(&r, n, "a/f", "");
        (void)pass(w, ALICE, &r.m);
        if (strstr(w->text, " 7 NOT_LEADER") == nullptr) {
            fail_msg("%s: %s", row->name, w->text);
        }
    }
}

/* What was sent, with the name blanked out wherever it stands. */
static void answer_of(struct world *w, const struct message *m, const char *name, char *out,
                      size_t size)
{
    bool passed = pass(w, OLGA, m);
    (void)snprintf(out, size, "%d %.4000s%.4000s", passed, w->text, w->records);
    for (char *at; name[0] != '\0' && (at = strstr(out, name)) != nullptr;) {
        memset(at, '#', strlen(name));
    }
}

static void what_is_of_another_namespace_is_as_what_is_not_there(void **state)
{
    struct world *w = *state;
    char ids[5][ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, ids[0]);
    id_format(invocation_n(w, 2), INVOCATION_PREFIX, ids[1]);
    id_format(instance_n(w, 1), INSTANCE_PREFIX, ids[2]);
    id_format(id_make(w->now.unix_ms, 2, 3), INVOCATION_PREFIX, ids[3]);
    id_format(id_make(w->now.unix_ms, 2, 3), INSTANCE_PREFIX, ids[4]);
    char begins[2][ID_STRING_BYTES] = {""};
    memcpy(begins[0], ids[0], 20);
    memcpy(begins[1], ids[3], 20);
    /* What is there, what is not, and the word by which each shows in an answer. */
    const char *const pairs[][4] = {{"hidden/f", "absent/f", "hidden", "absent"},
                                    {"hidden/g", "absent/g", "hidden", "absent"},
                                    {"hidden", "absent", "hidden", "absent"},
                                    {"hidden-token", "absent-token", "hidden", "absent"},
                                    {ids[0], ids[3], ids[0], ids[3]},
                                    {ids[1], ids[3], ids[1], ids[3]},
                                    {ids[2], ids[4], ids[2], ids[4]},
                                    {begins[0], begins[1], begins[0], begins[1]}};
    for (size_t n = 0; n < REQUESTS * (countof(pairs) + 1); n++) {
        static char answers[2][8100];
        bool all_of = n / REQUESTS == countof(pairs); /* --function */
        const char *const *pair = pairs[all_of ? 0 : n / REQUESTS];
        const struct access_row *row = nullptr;
        for (size_t k = 0; k < 2; k++) {
            struct any r;
            row = any_fill(&r, n % REQUESTS, all_of ? "" : pair[k], all_of ? pair[k] : "a/f");
            if (r.m.type == MESSAGE_LOGS) { /* As it returns once no agent has named a function. */
                status_ignore(id_parse(pair[k], INSTANCE_PREFIX, &r.m.logs.instance, nullptr));
                status_ignore(id_parse(pair[k], INVOCATION_PREFIX, &r.m.logs.invocation, nullptr));
            }
            answer_of(w, &r.m, pair[2 + k], answers[k], sizeof answers[k]);
        }
        /* The gate answers for an invocation that is there, and the log for one that is not. */
        size_t from = row->object == OBJECT_OWN || row->object == OBJECT_INVOCATION ||
                      row->object == OBJECT_REDRIVE;
        if (strcmp(answers[0] + from, answers[1] + from) != 0 ||
            strstr(answers[0], "hidden") != nullptr) {
            fail_msg("%s of %s:\n%s\n%s", row->name, pair[0], answers[0], answers[1]);
        }
    }
    assert_true(ask(w, ALICE, "invocations", "hidden/f"));
    expect_records(w, "state=dead");
    expect_records(w, "state=running");
}

static void no_list_tells_of_another_namespace(void **state)
{
    struct world *w = *state;
    static const char *const names[] = {"",  "a/f", "a/hidde", "hidde/f",    "n1",
                                        "v", "f",   "cluster", "log.read a", "log.read"};
    for (size_t n = 0; n < countof(questions) * countof(names); n++) {
        (void)ask(w, OLGA, questions[n % countof(questions)], names[n / countof(questions)]);
        if (strstr(w->text, "hidden") != nullptr || strstr(w->records, "hidden") != nullptr) {
            fail_msg("%s: %s%s", questions[n % countof(questions)], w->text, w->records);
        }
    }
    assert_true(ask(w, OLGA, "functions", ""));
    expect(w, "u2 records 7 OK rows=1\n");
}

static void an_operator_sees_states_but_no_words_of_functions(void **state)
{
    struct world *w = *state;
    grant(w, "nobody", "operator", "cluster");
    for (size_t n = 0; n < 2 * countof(questions); n++) {
        (void)ask(w, NOBODY, questions[n / 2], n % 2 == 0 ? "" : "hidden/f");
        if (strstr(w->records, "hidden-error") != nullptr ||
            strstr(w->records, "hidden-key") != nullptr) {
            fail_msg("%s: %s", questions[n / 2], w->records);
        }
    }
    assert_false(read_outcome(w, NOBODY, 1, 0));
    assert_non_null(strstr(w->text, "DENIED nobody lacks payload.read;"));
    assert_true(ask(w, ALICE, "why", ""));
    expect_records(w, "hidden-error");
}

static void settings_need_both_permissions_and_hold_no_digest(void **state)
{
    struct world *w = *state;
    static char too_long[(32 << 10) + 2];
    assert_false(ask(w, OLGA, "function_settings", "hidden/f"));
    ALICE_DOES(w, ROLE_PUT, role_put, .name = "pusher", .may = &(struct text){"function.deploy"},
               .may_count = 1);
    grant(w, "nobody", "pusher", "a");
    (void)ask(w, NOBODY, "function_settings", "a/f");
    assert_non_null(strstr(w->text, "DENIED"));
    assert_string_equal(w->records, "");
    grant(w, "nobody", "viewer", "a");
    assert_true(ask(w, NOBODY, "function_settings", "a/f"));
    expect_records(w, "key=code value= sensitive=true");
    memset(too_long, 'x', sizeof too_long - 1);
    const struct query q = {.what = "function_settings", .name = "a/f", .after = too_long};
    (void)pass(w, NOBODY, &(struct message){.type = MESSAGE_QUERY, .request = 7, .query = q});
    assert_non_null(strstr(w->text, "INVALID"));
}

static void a_reservation_needs_the_permissions_for_settings_and_nodes(void **state)
{
    static const char *const keys[] = {"namespace.shop.cpu", "namespace.shop.nodes",
                                       "namespace.shop.confined"};
    struct world *w = *state;
    struct text may[] = {{"setting.change"}, {"node.change"}};
    for (size_t count = 1; count <= countof(may); count++) {
        const char *role = count == 1 ? "tuner" : "planner";
        const struct command put = {
            .type = COMMAND_ROLE_PUT,
            .by = "user/alice",
            .command_role_put = {.name = role, .may = may, .may_count = count}};
        assert_int_equal(world_apply(w, &put).code, STATUS_OK);
        grant(w, "nobody", role, "cluster");
        for (size_t i = 0; i < countof(keys); i++) {
            const struct message m = {.type = MESSAGE_ADMIN,
                                      .request = 7,
                                      .admin = {.action = "setting.set", .name = keys[i]}};
            assert_int_equal(pass(w, NOBODY, &m), i == 0 || count == countof(may));
        }
    }
}

static void an_operator_does_not_say_how_long_things_are_kept(void **state)
{
    static const char *const keys[] = {"isolation.interval", "retention.payloads", "audit.keep",
                                       "audit.sign_every",   "backup.since",       "backup.stored"};
    struct world *w = *state;
    grant(w, "nobody", "operator", "cluster");
    for (size_t i = 0; i < countof(keys); i++) {
        const struct message m = {.type = MESSAGE_ADMIN,
                                  .request = 7,
                                  .admin = {.action = "setting.set", .name = keys[i]}};
        assert_int_equal(pass(w, NOBODY, &m), i == 0);
        assert_true(pass(w, ALICE, &m));
    }
}

static void neither_an_operator_nor_a_reader_of_backups_redirects_them(void **state)
{
    static const char *const changes[] = {"backup.schedule", "backup.unschedule"};
    struct world *w = *state;
    struct text may = {"backup.read"};
    assert_int_equal(world_apply(w, &(struct command){.type = COMMAND_ROLE_PUT,
                                                      .by = "user/alice",
                                                      .command_role_put = {.name = "saver",
                                                                           .may = &may,
                                                                           .may_count = 1}})
                         .code,
                     STATUS_OK);
    grant(w, "nobody", "operator", "cluster");
    grant(w, "nobody", "saver", "cluster");
    for (size_t i = 0; i < countof(changes); i++) {
        const struct message m = {.type = MESSAGE_ADMIN,
                                  .request = 7,
                                  .admin = {.action = changes[i], .name = "file:/b"}};
        assert_false(pass(w, NOBODY, &m));
        assert_non_null(strstr(w->text, "access.change"));
        assert_true(pass(w, ALICE, &m));
    }
}

static void an_invoker_reads_and_cancels_his_own_alone(void **state)
{
    struct world *w = *state;
    char id[ID_STRING_BYTES];
    const struct message cancel = {
        .type = MESSAGE_ADMIN, .request = 7, .admin = {.action = "invocation.cancel", .name = id}};
    grant(w, "nobody", "invoker", "hidden");
    assert_true(pass(w, NOBODY,
                     &(struct message){.type = MESSAGE_SPAWN,
                                       .request = 7,
                                       .spawn = {.function = "hidden/f", .key = ""}}));
    assert_true(read_outcome(w, NOBODY, 3, 0));
    assert_false(read_outcome(w, NOBODY, 2, 0));
    id_format(invocation_n(w, 2), INVOCATION_PREFIX, id);
    assert_false(pass(w, NOBODY, &cancel));
    id_format(invocation_n(w, 3), INVOCATION_PREFIX, id);
    assert_true(pass(w, NOBODY, &cancel));
    expect(w, "u3 reply 7 OK\n");
}

static void a_wait_does_not_outlive_its_right(void **state)
{
    struct world *w = *state;
    struct errmsg msg;
    grant(w, "olga", "owner", "hidden");
    uint64_t binding = w->index;
    assert_true(read_outcome(w, OLGA, 2, 5000));
    assert_true(status_is_ok(core_may_follow(w->core, w->now, OLGA, "hidden/f", &msg)));
    ALICE_DOES(w, BINDING_END, binding_end, .id = binding);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "hidden-output");
    assert_non_null(strstr(w->text, "u2 outcome 7 DENIED"));
    assert_null(strstr(w->text, "hidden-output"));
    assert_int_equal(core_may_follow(w->core, w->now, OLGA, "hidden/f", &msg).code, STATUS_DENIED);
}

static void a_read_is_judged_again_after_its_record(void **state)
{
    struct world *w = *state;
    grant(w, "olga", "owner", "hidden");
    uint64_t binding = w->index;
    w->hold = true;
    assert_false(read_outcome(w, OLGA, 1, 0));
    expect(w, "");
    ALICE_DOES(w, BINDING_END, binding_end, .id = binding);
    world_commit(w);
    assert_non_null(strstr(w->text, "u2 outcome 7 NOT_FOUND"));
}

static void a_deploy_needs_more_to_push_others_aside_or_to_name_secrets(void **state)
{
    struct world *w = *state;
    struct text away[] = {{"a/g"}};
    struct secret_use secret = {.name = "db", .env = ""};
    struct function_spec spec = {
        .name = "a/f", .priority = 5, .anti_affinity = away, .anti_affinity_count = 1};
    const struct message m = {.type = MESSAGE_DEPLOY, .request = 7, .deploy.spec = &spec};
    assert_true(pass(w, OLGA, &m));
    away[0].text = "g"; /* No permission allows it: function_spec_check refuses it to all. */
    assert_true(pass(w, OLGA, &m));
    spec = (struct function_spec){.name = "a/f", .priority = 6};
    assert_false(pass(w, OLGA, &m));
    assert_non_null(strstr(w->text, "lacks placement.priority"));
    assert_true(pass(w, ALICE, &m));
    grant(w, "nobody", "developer", "a/f");
    spec = (struct function_spec){.name = "a/f"};
    assert_true(pass(w, NOBODY, &m));
    spec = (struct function_spec){.name = "a/f", .secrets = &secret, .secrets_count = 1};
    assert_false(pass(w, NOBODY, &m));
    const struct message put = {.type = MESSAGE_SECRET_PUT, .request = 8, .secret_put.name = "a/f"};
    assert_false(pass(w, NOBODY, &put)); /* The secret is not the function of its name. */
    assert_true(pass(w, OLGA, &put));
}

static void a_token_is_held_to_its_role_in_every_mode_and_its_use_is_noted(void **state)
{
    struct world *w = *state;
    const struct identity who = {.role = ROLE_USER, .name = {"token.hidden-token"}};
    core_token_open(w->core, TOKEN, &who, &(struct digest){{9}});
    assert_true(call(w, TOKEN, 7, "hidden/f"));
    assert_false(call(w, TOKEN, 8, "a/f"));
    assert_non_null(
        strstr(w->text, "token hidden-token, invoker in hidden, lacks function.call in a"));
    world_tick(w, 10);
    assert_int_not_equal(core_catalog(w->core)->access.tokens->used_ms, 0);
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "hidden-token");
    assert_false(call(w, TOKEN, 9, "hidden/f"));
}

#define TOKEN_REFUSED "reply 7 DENIED the token is unknown, expired or revoked"

/* The peer spawns v3 and waits for it. v2 has ended, so v3 runs. */
static void wait_for_own(struct world *w, uint64_t peer, uint32_t wait_ms)
{
    const struct identity who = {.role = ROLE_USER, .name = {"token.hidden-token"}};
    core_token_open(w->core, TOKEN, &who, &(struct digest){{9}});
    user_spawn(w, peer, 3, &(struct spawn){.function = "hidden/f"});
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "two");
    assert_true(read_outcome(w, peer, 3, wait_ms));
    expect(w, "");
}

static void a_wait_whose_token_was_revoked_is_refused_as_a_new_request(void **state)
{
    struct world *w = *state;
    wait_for_own(w, TOKEN, 5000);
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "hidden-token");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "three");
    assert_non_null(strstr(w->text, TOKEN_REFUSED));
    assert_null(strstr(w->text, "three"));
}

static void a_wait_that_outlasts_its_token_is_refused_as_a_new_request(void **state)
{
    struct world *w = *state;
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "hidden-token");
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "hidden-token", .hash = {{9}},
               .role = "invoker", .scope = "hidden", .for_ms = 100);
    wait_for_own(w, TOKEN, 200);
    world_run(w, 300);
    assert_non_null(strstr(w->text, TOKEN_REFUSED));
}

static void a_read_whose_token_ends_before_its_record_is_refused_as_a_new_request(void **state)
{
    struct world *w = *state;
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "reader", .hash = {{8}}, .role = "owner",
               .scope = "hidden", .for_ms = 100000);
    const struct identity who = {.role = ROLE_USER, .name = {"token.reader"}};
    core_token_open(w->core, TOKEN, &who, &(struct digest){{8}});
    w->hold = true;
    assert_false(read_outcome(w, TOKEN, 1, 0));
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "reader");
    world_commit(w);
    assert_non_null(strstr(w->text, TOKEN_REFUSED));
}

static void an_own_invocation_does_not_look_gone_when_a_binding_ends(void **state)
{
    struct world *w = *state;
    grant(w, "olga", "invoker", "hidden");
    const uint64_t binding = w->index;
    wait_for_own(w, OLGA, 5000);
    ALICE_DOES(w, BINDING_END, binding_end, .id = binding);
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "three");
    assert_non_null(strstr(w->text, "u2 outcome 7 DENIED your permission"));
    assert_false(read_outcome(w, OLGA, 3, 0));
    assert_non_null(strstr(w->text, "u2 outcome 7 DENIED"));
}

static void an_output_above_the_askers_limit_is_left_out(void **state)
{
    struct world *w = *state;
    struct message m = {
        .type = MESSAGE_OUTCOME_QUERY,
        .request = 7,
        .outcome_query = {.invocation = invocation_n(w, 2), .wait_ms = 5000, .output_max = 2}};
    assert_true(pass(w, ALICE, &m));
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "two");
    assert_non_null(strstr(w->text, "u1 outcome 7 done, 3 bytes left out\n"));
    assert_true(pass(w, ALICE, &m));
    expect(w, "u1 outcome 7 done, 3 bytes left out\n");
    m.outcome_query.output_max = 3;
    assert_true(pass(w, ALICE, &m));
    expect(w, "u1 outcome 7 v2 done OK two\n");
}

static void report_tells_once_and_adopt_proposes_what_was_used(void **state)
{
    struct world *w = *state;
    assert_true(call(w, NOBODY, 7, "hidden/f"));
    expect(w, "u3 notice\n");
    assert_true(call(w, NOBODY, 8, "hidden/f"));
    expect(w, "");
    assert_int_equal(core_stats(w->core).access_would_deny[PERMISSION_FUNCTION_CALL], 2);
    assert_true(ask(w, NOBODY, "nodes", ""));
    world_run(w, 1100);
    assert_true(ask(w, ALICE, "access_adopt", "30"));
    assert_string_equal(w->records,
                        "user=nobody role=invoker scope=hidden used=function.call "
                        "unused=function.read,invocation.spawn\nuser=nobody role=viewer "
                        "scope=cluster used=cluster.read unused=function.read,metrics.read\n");
    ALICE_DOES(w, USER_PUT, user_put, .name = "nobody", .change = USER_SUSPEND);
    assert_false(ask(w, NOBODY, "nodes", ""));
}

static void the_leader_records_a_holder_at_the_first_request(void **state)
{
    struct world *w = *state;
    assert_false(ask(w, NOBODY, "nodes", ""));
    world_run(w, 10);
    ALICE_DOES(w, REVOKE, revoke, .what = "user/olga", .reason = "");
    ALICE_DOES(w, REVOKE, revoke, .what = "user/unseen", .reason = "");
    assert_true(ask(w, ALICE, "users", ""));
    expect_records(w, "user=nobody kind=person state=active");
    expect_records(w, "user=olga kind=person state=revoked");
    expect_records(w, "user=unseen kind=person state=revoked");
}

static void a_newcomer_gets_neither_the_former_holders_results_nor_company(void **state)
{
    struct world *w = *state;
    grant(w, "nobody", "invoker", "a");
    user_spawn(w, NOBODY, 3, &(struct spawn){.function = "a/f"});
    assert_true(read_outcome(w, NOBODY, 3, 0));
    world_run(w, 10);
    ALICE_DOES(w, USER_PUT, user_put, .name = "nobody", .change = USER_REMOVE);
    ALICE_DOES(w, TOKEN_CREATE, token_create, .id = "1", .role = "user", .name = "nobody",
               .grant = "invoker@a", .expires_ms = w->now.unix_ms + 1000);
    ALICE_DOES(w, TOKEN_USE, token_use, .id = "1", .role = "user", .name = "nobody",
               .family = "4111111111111111");
    assert_true(ask(w, NOBODY, "functions", ""));
    assert_false(read_outcome(w, NOBODY, 3, 0));
    const struct identity former = {.role = ROLE_USER, .name = {"nobody"}, .not_before_s = 1};
    core_peer_open(w->core, w->now, TOKEN, &former);
    assert_false(ask(w, TOKEN, "functions", ""));
}

static void ci_open(struct world *w, uint8_t hash)
{
    core_peer_close(w->core, w->now, TOKEN);
    core_token_open(w->core, TOKEN, &(struct identity){.role = ROLE_USER, .name = {"token.ci"}},
                    &(struct digest){{hash}});
}

static void ci_create(struct world *w, uint8_t hash)
{
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{hash}}, .role = "invoker",
               .scope = "a", .for_ms = 60000);
    ci_open(w, hash);
}

static void the_results_of_a_token_survive_a_rotation_but_not_a_revocation(void **state)
{
    struct world *w = *state;
    ci_create(w, 1);
    user_spawn(w, TOKEN, 3, &(struct spawn){.function = "a/f"});
    world_run(w, 10);
    ALICE_DOES(w, API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "", .hash = {{2}});
    ci_open(w, 2);
    assert_true(read_outcome(w, TOKEN, 3, 0));
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "ci", .scope = "");
    ci_create(w, 3);
    assert_false(read_outcome(w, TOKEN, 3, 0));
    user_spawn(w, TOKEN, 4, &(struct spawn){.function = "a/f"});
    assert_true(read_outcome(w, TOKEN, 4, 0));
}

static void a_certificate_that_is_no_longer_accepted_can_finish_its_calls(void **state)
{
    struct world *w = *state;
    a_newcomer_gets_neither_the_former_holders_results_nor_company(state);
    assert_false(call(w, TOKEN, 7, "a/f"));
    const enum message_type going_on[] = {MESSAGE_CREDIT, MESSAGE_ITEMS, MESSAGE_CALL_CANCEL};
    for (size_t k = 0; k < countof(going_on); k++) {
        assert_true(pass(w, TOKEN, &(struct message){.type = going_on[k]}));
    }
}

static bool alerts_have(struct world *w, const char *id)
{
    assert_true(ask(w, ALICE, "alerts", ""));
    return strstr(w->records, id) != nullptr;
}

static void an_emergency_and_a_lowered_mode_stay_alerts(void **state)
{
    struct world *w = *state;
    ALICE_DOES(w, USER_PUT, user_put, .name = "alice", .change = USER_EMERGENCY);
    ALICE_DOES(w, ACCESS_EMERGENCY, access_emergency, .reason = "fire");
    grant(w, "alice", "root", "cluster");
    assert_true(alerts_have(w, "emergency/alice"));
    assert_false(alerts_have(w, "access_lowered"));
    ALICE_DOES(w, ACCESS_MODE, access_mode, .mode = ACCESS_OFF);
    w->now.unix_ms += ACCESS_EMERGENCY_MS;
    w->now.mono_us += ACCESS_EMERGENCY_MS * UINT64_C(1000);
    assert_false(alerts_have(w, "emergency/alice"));
    assert_true(alerts_have(w, "access_lowered"));
}

static void a_caller_cancels_his_own_call_alone(void **state)
{
    struct world *w = *state;
    const struct message cancel = {.type = MESSAGE_CALL_CANCEL, .call_cancel.call = 8};
    assert_true(call(w, ALICE, 7, "hidden/f"));
    assert_true(call(w, ALICE, 8, "hidden/f"));
    assert_true(pass(w, OLGA, &cancel));
    assert_int_equal(core_stats(w->core).queued, 2);
    assert_true(pass(w, ALICE, &cancel));
    expect(w, "");
    assert_int_equal(core_stats(w->core).queued, 1);
}

static void a_new_cluster_is_open_to_nobody_else_before_it_has_its_roots(void **state)
{
    struct world *w = *state;
    struct function_spec spec = {.name = "f"};
    const struct message deploy = {.type = MESSAGE_DEPLOY, .request = 7, .deploy.spec = &spec};
    assert_false(ask(w, NOBODY, "nodes", ""));
    assert_true(ask(w, ALICE, "nodes", ""));
    assert_false(pass(w, ALICE, &deploy));
    assert_non_null(strstr(w->text, "NOT_LEADER"));
    world_tick(w, 10);
    assert_true(pass(w, ALICE, &deploy));
    world_follow(w, "127.0.0.1:2");
    assert_false(ask(w, NOBODY, "cluster", ""));
    assert_string_equal(w->last.leader, "127.0.0.1:2");
}

static void an_emergency_is_an_alert(void **state)
{
    struct world *w = *state;
    struct pair reason = {"reason", "fire", 0};
    ALICE_DOES(w, USER_PUT, user_put, .name = "nobody", .change = USER_EMERGENCY);
    assert_false(ask(w, NOBODY, "alerts", ""));
    assert_true(pass(w, NOBODY,
                     &(struct message){.type = MESSAGE_ADMIN,
                                       .request = 7,
                                       .admin = {"access.emergency", "", &reason, 1}}));
    assert_true(ask(w, NOBODY, "alerts", ""));
    expect_records(w, "kind=emergency object=nobody");
}

static void why_a_start_failed_is_told_to_readers_of_the_log_alone(void **state)
{
    struct world *w = *state;
    char id[ID_STRING_BYTES];
    grant(w, "nobody", "operator", "cluster");
    user_spawn(w, ALICE, 3, &(struct spawn){.function = "a/f"});
    for (unsigned instance = 2; instance < 5; instance++) {
        world_run(w, 2100);
        agent_ended(w, 1, instance, STATUS_CRASHED, "exit 1: last-words");
    }
    id_format(invocation_n(w, 3), INVOCATION_PREFIX, id);
    const char *const names[] = {"", "a/f", id};
    unsigned told = 0;
    for (size_t n = 0; n < countof(names) * countof(questions); n++) {
        const char *what = questions[n / countof(names)], *name = names[n % countof(names)];
        (void)ask(w, NOBODY, what, name);
        if (strstr(w->records, "last-words") != nullptr) {
            fail_msg("%s: %s", what, w->records);
        }
        (void)ask(w, ALICE, what, name);
        told += strstr(w->records, "last-words") != nullptr;
    }
    assert_in_range(told, 8, 20);
}

static void a_token_of_another_namespace_is_not_described(void **state)
{
    struct world *w = *state;
    assert_true(ask(w, OLGA, "access_can", "token.hidden-token log.read a"));
    expect_records(w, "why=token.hidden-token is not a token with that permission;");
    assert_true(ask(w, ALICE, "access_can", "token.hidden-token log.read a"));
    expect_records(w, "invoker in hidden");
}

static void the_next_owner_of_a_name_learns_nothing_of_its_past(void **state)
{
    struct world *w = *state;
    char id[ID_STRING_BYTES];
    const struct message logs = {.type = MESSAGE_LOGS, .request = 7, .logs.selector = id};
    assert_true(call(w, OLGA, 7, "a/f"));
    world_run(w, 100);
    agent_ended(w, 1, 2, STATUS_CRASHED, "last-words");
    id_format(instance_n(w, 2), INSTANCE_PREFIX, id);
    assert_true(pass(w, OLGA, &logs));
    assert_true(ask(w, OLGA, "why", ""));
    expect_records(w, "last-words");
    world_tick(w, 10);
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/f");
    ALICE_DOES(w, NAMESPACE_END, namespace_end, .name = "a");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "nobody");
    assert_false(read_log(w, NOBODY, "a/f", instance_n(w, 2)));
    assert_true(ask(w, NOBODY, "why", ""));
    assert_null(strstr(w->records, "last-words"));
}

static void a_rollback_brings_no_higher_priority_back(void **state)
{
    struct world *w = *state;
    const struct message back = {.type = MESSAGE_ADMIN,
                                 .request = 7,
                                 .admin = {.action = "function.rollback", .name = "a/f"}};
    w->spec.priority = MANIFEST_PRIORITY_DEFAULT + 1;
    world_deploy(w, "a/f", 3);
    world_deploy(w, "a/f", 4);
    (void)pass(w, OLGA, &back);
    assert_non_null(strstr(w->text, "reply 7 OK"));
    w->spec.priority = 0;
    world_deploy(w, "a/f", 5);
    (void)pass(w, OLGA, &back);
    assert_non_null(strstr(w->text, "DENIED olga lacks placement.priority"));
    (void)pass(w, ALICE, &back);
    assert_non_null(strstr(w->text, "reply 7 OK"));
}

static bool act(struct world *w, uint64_t peer, const char *action, const char *name,
                struct pair arg)
{
    return pass(
        w, peer,
        &(struct message){.type = MESSAGE_ADMIN, .request = 7, .admin = {action, name, &arg, 1}});
}

static void scaling_needs_the_permission_for_the_priority(void **state)
{
    struct world *w = *state;
    const struct pair min = {"min", "1", 0};
    assert_false(act(w, NOBODY, "function.scale", "a/f", min));
    assert_true(act(w, OLGA, "function.scale", "a/f", min));
    w->spec.priority = MANIFEST_PRIORITY_DEFAULT + 1;
    world_deploy(w, "a/f", 3);
    assert_false(act(w, OLGA, "function.scale", "a/f", min));
    assert_non_null(strstr(w->text, "DENIED olga lacks placement.priority"));
}

static void a_rollback_to_secrets_needs_what_their_deploy_needs(void **state)
{
    struct world *w = *state;
    struct secret_use secret = {.name = "db", .env = ""};
    const struct pair previous = {"revision", "", 0};
    grant(w, "nobody", "developer", "a/f");
    ALICE_DOES(w, SECRET_PUT, secret_put, .name = "a/db", .value = bytes_of("x", 1));
    w->spec.secrets = &secret;
    w->spec.secrets_count = 1;
    world_deploy(w, "a/f", 3);
    world_deploy(w, "a/f", 4);
    assert_false(act(w, NOBODY, "function.rollback", "a/f", previous));
    w->spec.secrets_count = 0;
    world_deploy(w, "a/f", 5);
    assert_false(act(w, NOBODY, "function.rollback", "a/f", previous));
    assert_non_null(strstr(w->text, "DENIED nobody lacks secret.write in a"));
    assert_true(act(w, OLGA, "function.rollback", "a/f", previous));
    assert_non_null(strstr(w->text, "reply 7 OK"));
}

static void a_promotion_needs_what_the_deploy_of_the_canary_needs(void **state)
{
    struct world *w = *state;
    struct secret_use secret = {.name = "db", .env = ""};
    struct release_step step = {100};
    const struct pair any = {"revision", "", 0};
    grant(w, "nobody", "developer", "a/f");
    ALICE_DOES(w, SECRET_PUT, secret_put, .name = "a/db", .value = bytes_of("x", 1));
    w->spec.name = "a/f";
    w->spec.secrets = &secret;
    w->spec.secrets_count = 1;
    ALICE_DOES(w, DEPLOY, deploy, .spec = &w->spec, .revision = world_revision(3), .steps = &step,
               .steps_count = 1);
    assert_false(act(w, NOBODY, "release.promote", "a/f", any));
    assert_non_null(strstr(w->text, "DENIED nobody lacks secret.write in a"));
    assert_true(act(w, OLGA, "release.promote", "a/f", (struct pair){"step", "true", 0}));
    assert_true(act(w, NOBODY, "release.abort", "a/f", any));
}

static void a_deployer_gives_no_input_of_others_to_new_code(void **state)
{
    struct world *w = *state;
    const struct pair all = {"function", "hidden/f", 0}, none = {"function", "", 0};
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    const struct message one = {.type = MESSAGE_ADMIN, .request = 7, .admin = {"dead.redrive", id}};
    grant(w, "nobody", "developer", "hidden");
    assert_true(core_admit(w->core, w->now, NOBODY, &one));
    world_deploy(w, "hidden/f", 3);
    assert_false(act(w, NOBODY, "dead.redrive", id, none));
    assert_non_null(strstr(w->text, "DENIED nobody lacks payload.read"));
    assert_false(act(w, NOBODY, "dead.redrive", "", all));
    grant(w, "olga", "owner", "hidden");
    assert_true(act(w, OLGA, "dead.redrive", "", all));
}

static void a_log_is_judged_by_the_function_that_its_agent_names(void **state)
{
    struct world *w = *state;
    const struct id128 unknown = id_make(w->now.unix_ms, 2, 3), none = {};
    char id[ID_STRING_BYTES];
    id_format(unknown, INSTANCE_PREFIX, id);
    assert_false(read_log(w, NOBODY, id, none));
    assert_true(read_log(w, OLGA, id, none)); /* The agents are asked, and nothing is read. */
    assert_true(read_log(w, OLGA, "a/f", unknown));
    assert_false(read_log(w, OLGA, "hidden/f", unknown));
    assert_non_null(strstr(w->text, "log_data"));
    assert_false(read_log(w, OLGA, id, unknown));
    assert_true(read_log(w, ALICE, id, unknown));
    assert_false(read_log(w, OLGA, "a/f", instance_n(w, 1))); /* It is of hidden/f. */
}

static void a_log_of_a_deleted_namespace_is_not_its_successors(void **state)
{
    struct world *w = *state;
    const struct id128 old = id_make(w->now.unix_ms, 2, 3);
    assert_true(read_log(w, OLGA, "a/f", old));
    world_tick(w, 10);
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/f");
    ALICE_DOES(w, NAMESPACE_END, namespace_end, .name = "a");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "nobody");
    assert_false(read_log(w, NOBODY, "a/f", old));
    assert_false(read_log(w, ALICE, "a/f", old));
    assert_true(read_log(w, NOBODY, "a/f", id_make(w->now.unix_ms, 2, 3)));
}

static void who_has_a_permission_includes_narrower_scopes(void **state)
{
    struct world *w = *state;
    grant(w, "otto", "owner", "a/f");
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{7}}, .role = "owner",
               .scope = "a/f", .for_ms = 100000);
    assert_true(ask(w, OLGA, "access_who", "payload.read a"));
    expect_records(w, "user=otto role=owner scope=a/f");
    expect_records(w, "user=token.ci role=owner scope=a/f");
    assert_true(ask(w, OLGA, "access_who", "payload.read a/g"));
    assert_null(strstr(w->records, "otto"));
    assert_true(ask(w, ALICE, "access_who", "payload.read"));
    expect_records(w, "user=hidden-owner");
    assert_true(ask(w, ALICE, "access_who", "cluster.read"));
    assert_null(strstr(w->records, "otto"));
}

static void a_token_lets_nobody_join(void **state)
{
    struct world *w = *state;
    struct pair role = {"role", "agent", 0};
    const struct message m = {
        .type = MESSAGE_ADMIN, .request = 7, .admin = {"token.create", "", &role, 1}};
    const struct identity who = {.role = ROLE_USER, .name = {"token.ops"}};
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "ops", .hash = {{8}}, .role = "operator",
               .scope = "cluster", .for_ms = 100000);
    core_token_open(w->core, TOKEN, &who, &(struct digest){{8}});
    grant(w, "nobody", "operator", "cluster");
    assert_true(pass(w, NOBODY, &m));
    assert_false(pass(w, TOKEN, &m));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup, a_person_without_a_binding_is_refused_everywhere),
        WITH(setup, the_core_runs_its_own_handlers_and_refuses_the_servers),
        WITH(setup, a_follower_runs_no_handler_of_the_core),
        WITH(setup, what_is_of_another_namespace_is_as_what_is_not_there),
        WITH(setup, no_list_tells_of_another_namespace),
        WITH(setup, an_operator_sees_states_but_no_words_of_functions),
        WITH(setup, a_reservation_needs_the_permissions_for_settings_and_nodes),
        WITH(setup, an_operator_does_not_say_how_long_things_are_kept),
        WITH(setup, neither_an_operator_nor_a_reader_of_backups_redirects_them),
        WITH(setup, an_invoker_reads_and_cancels_his_own_alone),
        WITH(setup, a_wait_does_not_outlive_its_right),
        WITH(setup, a_read_is_judged_again_after_its_record),
        WITH(setup, a_deploy_needs_more_to_push_others_aside_or_to_name_secrets),
        WITH(setup, settings_need_both_permissions_and_hold_no_digest),
        WITH(setup_report, a_token_is_held_to_its_role_in_every_mode_and_its_use_is_noted),
        WITH(setup_report, report_tells_once_and_adopt_proposes_what_was_used),
        WITH(setup, the_leader_records_a_holder_at_the_first_request),
        WITH(setup, a_newcomer_gets_neither_the_former_holders_results_nor_company),
        WITH(setup, the_results_of_a_token_survive_a_rotation_but_not_a_revocation),
        WITH(setup, a_certificate_that_is_no_longer_accepted_can_finish_its_calls),
        WITH(setup, an_emergency_and_a_lowered_mode_stay_alerts),
        WITH(setup, a_caller_cancels_his_own_call_alone),
        WITH(setup_founding, a_new_cluster_is_open_to_nobody_else_before_it_has_its_roots),
        WITH(setup, an_emergency_is_an_alert),
        WITH(setup, why_a_start_failed_is_told_to_readers_of_the_log_alone),
        WITH(setup, a_token_of_another_namespace_is_not_described),
        WITH(setup, the_next_owner_of_a_name_learns_nothing_of_its_past),
        WITH(setup, a_rollback_brings_no_higher_priority_back),
        WITH(setup, scaling_needs_the_permission_for_the_priority),
        WITH(setup, a_rollback_to_secrets_needs_what_their_deploy_needs),
        WITH(setup, a_promotion_needs_what_the_deploy_of_the_canary_needs),
        WITH(setup, a_deployer_gives_no_input_of_others_to_new_code),
        WITH(setup, a_log_is_judged_by_the_function_that_its_agent_names),
        WITH(setup, a_log_of_a_deleted_namespace_is_not_its_successors),
        WITH(setup, who_has_a_permission_includes_narrower_scopes),
        WITH(setup, a_token_lets_nobody_join),
        WITH(setup, a_wait_whose_token_was_revoked_is_refused_as_a_new_request),
        WITH(setup, a_wait_that_outlasts_its_token_is_refused_as_a_new_request),
        WITH(setup, a_read_whose_token_ends_before_its_record_is_refused_as_a_new_request),
        WITH(setup, an_own_invocation_does_not_look_gone_when_a_binding_ends),
        WITH(setup, an_output_above_the_askers_limit_is_left_out),
    };
    return cmocka_run_group_tests_name("gate", tests, nullptr, nullptr);
}
