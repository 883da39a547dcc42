/* What the core writes into the audit log, what waits for it, and the log as replicated state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/hex.h"
#include "proto/stored_versions.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/state/audit_rows.h"
#include "scheduler/state/settings.h"
#include "tests/unit/proto/values.h"
#include "tests/unit/scheduler/audit_kit.h"

#include <stdio.h>
#include <string.h>

/* Both users are roots, and user 1 has spawned v1, which was canceled. */
static struct world *in_mode(void **state, enum access_mode mode)
{
    struct world *w = *state;
    struct text roots[] = {{"user1"}, {"user2"}};
    apply(w, (struct command){
                 .type = COMMAND_ACCESS_FOUND,
                 .command_access_found = {.mode = mode, .roots = roots, .roots_count = 2}});
    const struct spawn later = {.delay_ms = 600000};
    user_spawn(w, 1, 7, &later);
    user_on_invocation(w, 8, "invocation.cancel", 1);
    forget_lines(w);
    return w;
}

static bool admits(struct world *w, uint64_t user, uint64_t request)
{
    const struct message m = {.type = MESSAGE_OUTCOME_QUERY,
                              .request = request,
                              .outcome_query = {.invocation = invocation_n(w, 1)}};
    return core_admit(w->core, w->now, user, &m);
}

static void proposal_fails(struct world *w, enum status_code code)
{
    assert_int_equal(w->pending_count, 1);
    w->pending_count = 0;
    buffer_close(&w->pending[0].command);
    core_proposed(w->core, w->now, w->pending[0].ticket, status_of(code), 0);
}

#define READ "\"action\":\"outcome_query\""
#define STOPPED                                                                                    \
    "UNAVAILABLE other users' data cannot be read while the audit log cannot be written: "

/* ---- Changes ---- */

static void nothing_is_recorded_before_version_5(void **state)
{
    (void)world_teardown(state);
    struct world *w = *state = world_new_empty(&(struct core_config){});
    world_deploy(w, "f", 1);
    assert_int_equal(chain(w)->number, 0);
    world_raise(w, VERSION_5);
    assert_int_equal(chain(w)->number, 1);
    assert_int_equal(times(w, "\"action\":\"cluster.finalize\",\"object\":\"5\""), 1);
}

static void a_log_of_version_5_records_each_change_with_its_outcome(void **state)
{
    struct world *w = *state;
    world_replay_as(w, VERSION_5);
    user_admin(w, 7, "function.delete", "f", nullptr, nullptr);
    user_admin(w, 8, "setting.set", HOLD_SETTING, "value", "a free text");
    const struct command again = {.type = COMMAND_FUNCTION_DELETE,
                                  .by = "user/user2",
                                  .command_function_delete = {.name = "f"}};
    assert_int_equal(world_apply(w, &again).code, STATUS_NOT_FOUND);
    assert_int_equal(times(w, "\"who\":\"user/user1\",\"serial\":\"\",\"address\":\"\",\"action\":"
                              "\"function.delete\",\"object\":\"f\",\"detail\":\"\",\"code\":\"OK"),
                     1);
    assert_int_equal(times(w, "\"object\":\"f\",\"detail\":\"\",\"code\":\"NOT_FOUND\""), 1);
    assert_int_equal(times(w, HOLD_SETTING), 1);
    assert_int_equal(times(w, "a free text"), 0);
}

static void refusals_that_take_no_permission_are_counted(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    const struct command join = {
        .type = COMMAND_TOKEN_USE,
        .by = "alice",
        .command_token_use = {.id = "5d1e", .role = "user", .name = "alice", .family = ""}};
    const struct command emergency = {.type = COMMAND_ACCESS_EMERGENCY,
                                      .by = "user/user2",
                                      .command_access_emergency = {.reason = "fire"}};
    uint64_t before = chain(w)->number;
    for (int i = 0; i < 7; i++) {
        assert_int_equal(world_apply(w, &join).code, STATUS_DENIED);
        assert_int_equal(world_apply(w, &emergency).code, STATUS_DENIED);
    }
    assert_int_equal(chain(w)->number, before);
    audit_flush(w->core, w->now);
    world_commit(w);
    assert_int_equal(times(w, "\"code\":\"DENIED\",\"count\":7}"), 2);
    assert_int_equal(times(w, "\"who\":\"join/5d1e\""), 1);
    assert_int_equal(times(w, "\"who\":\"user/alice\""), 0);
}

/* Each text of these commands begins with its field's name, and all their bytes with 00 ff. */
static void only_these_texts_of_commands_reach_a_record(void **)
{
    static const char *const named[] = {
        "name",  "what",       "key",      "value",      "address",      "role",
        "grant", "owner",      "text",     "user",       "scope",        "reason",
        "by",    "to",         "endpoint", "pool",       "space",        "scanner",
        "id",    "package",    "subject",  "strength",   "host",         "function",
        "saved", "saved_name", "saved_by", "saved_from", "subdirectory", "evict_space",
        "lease", "revision",   "ports"};
    struct arena a = {};
    struct catalog c = {.cluster_version = VERSION_5};
    for (int type = COMMAND_NONE + 1; type < COMMAND_TYPE_COUNT_; type++) {
        const struct command cmd = value_command(&a, (enum command_type)type);
        struct audit_record record;
        audit_record_of(&c, &cmd, &record);
        if (record.action != nullptr) {
            const struct audit_entry e = audit_record_entry(&record, STATUS_OK);
            audit_chain_add(&c, &e);
        }
    }
    struct buffer *lines = &c.audit.segments->lines;
    assert_int_equal(buffer_put_u8(lines, 0).code, STATUS_OK);
    const char *all = (const char *)lines->data;
    assert_null(strchr(all, '?'));
    size_t reasons = 0;
    for (const char *dash = strchr(all, '-'); dash != nullptr; dash = strchr(dash + 1, '-')) {
        const char *word = dash;
        while (strchr("\"=, /", word[-1]) == nullptr) {
            word--;
        }
        bool known = strncmp(word, "v-", 2) == 0;
        for (size_t i = 0; i < countof(named); i++) {
            known = known || (strlen(named[i]) == (size_t)(dash - word) &&
                              strncmp(word, named[i], strlen(named[i])) == 0);
        }
        if (!known) {
            fail_msg("a record holds %.30s", word);
        }
        reasons += strncmp(word, "reason-", strlen("reason-")) == 0;
    }
    assert_int_equal(reasons, 4); /* grant, confirmation, emergency, vulnerability */
    catalog_close(&c);
    arena_close(&a);
}

static void no_hash_of_a_token_reaches_a_record(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    const struct command token = value_command(&a, COMMAND_API_TOKEN_PUT);
    char hash[DIGEST_STRING_BYTES];
    hex_format(bytes_of(token.command_api_token_put.hash.v, 4), hash);
    status_ignore(world_apply(w, &token));
    audit_flush(w->core, w->now);
    world_commit(w);
    assert_int_equal(times(w, "api_token.create"), 1);
    assert_int_equal(times(w, hash), 0);
    arena_close(&a);
}

/* ---- Reads ---- */

static void a_read_of_others_data_waits_for_its_record(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    assert_true(admits(w, 1, 9));
    assert_false(admits(w, 2, 10));
    assert_false(admits(w, 2, 11));
    assert_false(admits(w, 2, 12));
    expect(w, "");
    assert_int_equal(w->pending_count, 1);
    uint64_t index = w->index;
    world_commit(w);
    assert_int_equal(w->index - index, 2); /* The later two share a command. */
    assert_int_equal(times(w, READ), 3);
    assert_non_null(strstr(w->text, "u2 outcome 10 v1 canceled"));
    assert_non_null(strstr(w->text, "u2 outcome 12 v1 canceled"));
}

static void a_read_whose_record_is_not_committed_gets_nothing(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    w->propose_code = STATUS_LIMIT;
    assert_false(admits(w, 2, 9));
    expect(w, "u2 outcome 9 " STOPPED "limit reached\n");
    w->propose_code = STATUS_OK;
    assert_false(admits(w, 2, 10));
    assert_false(admits(w, 2, 11));
    world_follow(w, "s2:1");
    proposal_fails(w, STATUS_UNKNOWN);
    world_tick(w, 10);
    assert_non_null(strstr(w->text, "u2 outcome 10 NOT_LEADER"));
    assert_non_null(strstr(w->text, "u2 outcome 11 NOT_LEADER"));
    assert_int_equal(audit_stats(w->core).reads_refused, 1);
}

static void a_reader_who_is_gone_leaves_his_record(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    assert_false(admits(w, 2, 9));
    user_close(w, 2);
    user_open(w, 2);
    world_commit(w);
    expect(w, "");
    assert_int_equal(times(w, READ), 1);
}

static void reads_beyond_the_queue_are_refused(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    for (uint64_t i = 1; i <= AUDIT_QUEUED_MAX; i++) {
        assert_false(admits(w, 2, i));
    }
    expect(w, "");
    assert_false(admits(w, 2, 9));
    expect(w, "u2 outcome 9 " STOPPED "too many audit records are pending; try again\n");
}

static void without_files_only_reads_of_others_data_stop(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    const struct message get = {.type = MESSAGE_AUDIT_GET, .request = 5};
    audit_files_fail(w->core, "no space");
    assert_false(admits(w, 2, 9));
    expect(w, "u2 outcome 9 " STOPPED "no space\n");
    assert_true(admits(w, 1, 10));
    assert_true(core_admit(w->core, w->now, 2, &get));
    audit_files_fail(w->core, nullptr);
    fill(w, AUDIT_UNSTORED_BYTES_MAX);
    assert_false(admits(w, 2, 11));
    expect(w, "u2 outcome 11 " STOPPED "its files are not stored on a quorum of schedulers\n");
    audit_apply(w, (struct command_audit){.stored = chain(w)->number});
    assert_false(admits(w, 2, 12));
    world_commit(w);
    assert_non_null(strstr(w->text, "u2 outcome 12 v1 canceled"));
}

static void in_mode_off_no_read_waits(void **state)
{
    struct world *w = in_mode(state, ACCESS_OFF);
    const struct message stale = {.type = MESSAGE_BACKUP_GET, .backup_get = {.stale = true}};
    audit_files_fail(w->core, "no space");
    assert_true(admits(w, 2, 9));
    world_tick(w, 10);
    assert_int_equal(times(w, READ), 1);
    world_follow(w, "");
    assert_true(core_admit(w->core, w->now, 2, &stale));
}

static void under_enforce_a_follower_gives_no_backup(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    const struct message stale = {
        .type = MESSAGE_BACKUP_GET, .request = 9, .backup_get = {.stale = true}};
    world_follow(w, "10.0.0.2:7400");
    forget_lines(w);
    assert_false(core_admit(w->core, w->now, 2, &stale));
    expect(w, "u2 backup_data\n");
}

static void without_a_leader_only_who_may_gets_a_stale_backup(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    const struct message stale = {.type = MESSAGE_BACKUP_GET, .backup_get = {.stale = true}};
    user_open(w, 3);
    world_follow(w, "");
    assert_true(core_admit(w->core, w->now, 2, &stale));
    assert_false(core_admit(w->core, w->now, 2, &(struct message){.type = MESSAGE_BACKUP_GET}));
    assert_false(core_admit(w->core, w->now, 3, &stale));
    assert_false(admits(w, 2, 9));
}

/* ---- Counts ---- */

static void calls_and_spawns_are_one_record_a_minute(void **state)
{
    struct world *w = *state;
    const uint64_t before = chain(w)->number;
    const struct spawn later = {.delay_ms = 600000};
    for (uint64_t i = 1; i <= 3; i++) {
        audit_count(w->core, "user/user1", "call", "f", STATUS_OK);
        user_spawn(w, 2, i, &later);
    }
    world_run(w, AUDIT_COUNT_MS);
    assert_int_equal(chain(w)->number, before);
    world_run(w, 100);
    assert_int_equal(chain(w)->number, before + 2);
    assert_int_equal(times(w,
                           "\"who\":\"user/user2\",\"serial\":\"\",\"address\":\"\",\"action\":"
                           "\"spawn\",\"object\":\"f\",\"detail\":\"since=2023-11-14T22:13:20Z\""),
                     1);
    assert_int_equal(times(w, "\"code\":\"OK\",\"count\":3}"), 2);
}

static void made_up_names_fill_no_disk(void **state)
{
    struct world *w = *state;
    const uint64_t before = chain(w)->number;
    for (unsigned i = 0; i < AUDIT_REFUSED_OBJECTS_MAX + 100; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "f%u", i);
        audit_count(w->core, "user/user1", "logs", name, STATUS_DENIED);
        audit_count(w->core, "user/user1", "call", name, STATUS_OK);
    }
    audit_flush(w->core, w->now);
    world_commit(w);
    assert_int_equal(chain(w)->number, before + 2 * (AUDIT_REFUSED_OBJECTS_MAX + 1));
    assert_int_equal(times(w, "\"object\":\"*\""), 2);
    assert_int_equal(times(w, "\"count\":100}"), 2);
}

static void nothing_is_lost_beyond_the_table_of_counts(void **state)
{
    struct world *w = *state;
    enum { USERS = 2 * AUDIT_COUNTS_MAX + 10 };
    for (unsigned i = 0; i < USERS; i++) {
        char who[16];
        (void)snprintf(who, sizeof who, "user/u%u", i);
        audit_count(w->core, who, "call", "f", STATUS_OK);
    }
    uint64_t sums = 0, total = 0;
    for (size_t count = 1; count > 0; sums += count) {
        struct arena a = {};
        struct audit_entry *entries;
        count = audit_counts_take(w->core, &a, &entries);
        for (size_t i = 0; i < count; i++) {
            total += entries[i].count;
        }
        arena_close(&a);
    }
    assert_int_equal(total, USERS);
    assert_int_equal(sums, 2 * AUDIT_COUNTS_MAX); /* All that share_fits allows, and "*". */
}

static void a_note_that_is_not_committed_goes_to_the_next_leader(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct audit_entry *entries;
    audit_note(w->core, w->now, "user/user1", "cluster.transfer", "s2", STATUS_OK);
    world_follow(w, "s2:1");
    world_tick(w, 10);
    assert_int_equal(audit_counts_take(w->core, &a, &entries), 1);
    world_lead(w, WORLD_TERM + 1);
    audit_counts_add(w->core, entries, 1);
    audit_flush(w->core, w->now);
    world_commit(w);
    assert_int_equal(times(w, "\"action\":\"cluster.transfer\",\"object\":\"s2\""), 1);
    arena_close(&a);
}

/* ---- Scopes and floods ---- */

static struct world *enforced(void **state)
{
    struct world *w = in_mode(state, ACCESS_ENFORCE);
    audit_flush(w->core, w->now);
    world_commit(w);
    return w;
}

/* Commits the counts; returns how many records there are beyond `before`. */
static uint64_t records_since(struct world *w, uint64_t before)
{
    audit_flush(w->core, w->now);
    world_commit(w);
    return chain(w)->number - before;
}

static void token_put(struct world *w, const char *name, uint8_t hash, const char *scope)
{
    apply(w, (struct command){.type = COMMAND_API_TOKEN_PUT,
                              .command_api_token_put = {.name = name,
                                                        .hash = {{hash}},
                                                        .role = "owner",
                                                        .scope = scope,
                                                        .for_ms = 900000}});
}

static void a_record_names_the_scope_of_what_it_ends(void **state)
{
    struct world *w = enforced(state);
    assert_int_equal(times(w, "in=default/f"), 1); /* The cancel. */
    user_on_invocation(w, 9, "dead.purge", 1);
    assert_int_equal(times(w, "\"detail\":\"in=default/f\",\"code\":\"OK"), 2);
    apply(w, (struct command){
                 .type = COMMAND_BINDING_PUT,
                 .command_binding_put = {
                     .user = "otto", .role = "viewer", .scope = "default", .reason = ""}});
    apply(w, (struct command){.type = COMMAND_BINDING_END, .command_binding_end.id = w->index});
    assert_int_equal(times(w, "user=otto role=viewer in=default"), 1);
    token_put(w, "ci", 1, "default/f");
    apply(w, (struct command){.type = COMMAND_API_TOKEN_END,
                              .command_api_token_end = {.name = "ci", .scope = ""}});
    assert_int_equal(times(w, "\"role=owner in=default/f\""), 1);
    apply(w, (struct command){.type = COMMAND_TOKEN_CREATE,
                              .command_token_create = {.id = "5d1e",
                                                       .role = "user",
                                                       .name = "kim",
                                                       .expires_ms = UINT64_MAX / 2,
                                                       .grant = "viewer@default",
                                                       .family = ""}});
    apply(w, (struct command){
                 .type = COMMAND_TOKEN_USE,
                 .command_token_use = {.id = "5d1e", .role = "user", .name = "kim", .family = ""}});
    assert_int_equal(times(w, "token=5d1e role=user grant=viewer@default by=user1"), 1);
}

static void commands_that_change_nothing_are_counted(void **state)
{
    static const char *const actions[] = {"invocation.cancel", "dead.redrive",
                                          "dead.purge",        "function.delete",
                                          "secret.delete",     "function.rollback"};
    enum { ACTIONS = countof(actions), TRIES = 108 };
    struct world *w = enforced(state);
    uint64_t before = chain(w)->number;
    for (unsigned i = 0; i < ACTIONS * TRIES; i++) {
        char id[ID_STRING_BYTES];
        id_format(id_make(1, 2, i), INVOCATION_PREFIX, id);
        user_admin(w, 9, actions[i % ACTIONS], id, nullptr, nullptr);
    }
    assert_int_equal(records_since(w, before), ACTIONS * (AUDIT_REFUSED_OBJECTS_MAX + 1));
    assert_int_equal(times(w, "\"code\":\"NOT_FOUND\",\"count\":100}"), ACTIONS);
    before = chain(w)->number;
    for (unsigned i = 0; i < 51; i++) {
        user_admin(w, 9, "node.cordon", "n1", nullptr, nullptr);
        user_admin(w, 9, "setting.set", HOLD_SETTING, "value", "why");
        world_deploy(w, "f", 2);
        apply(w, (struct command){
                     .type = COMMAND_BINDING_PUT,
                     .command_binding_put = {
                         .user = "otto", .role = "viewer", .scope = "default", .reason = ""}});
    }
    assert_int_equal(chain(w)->number - before, 4);
    assert_int_equal(records_since(w, before), 8);
    assert_int_equal(times(w, "\"code\":\"OK\",\"count\":50}"), 4);
}

static void repeated_reads_and_notes_are_counted(void **state)
{
    struct world *w = enforced(state);
    uint64_t before = chain(w)->number;
    for (unsigned i = 1; i <= AUDIT_REPEATS_MAX + 100; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "g%u", i);
        audit_note(w->core, w->now, "user/user1", "snapshot.delete", name, STATUS_OK);
        assert_false(admits(w, 2, i));
    }
    world_commit(w);
    assert_int_equal(w->admitted, AUDIT_REPEATS_MAX + 100);
    assert_int_equal(times(w, READ), AUDIT_REPEATS_MAX);
    assert_int_equal(records_since(w, before),
                     2 * (AUDIT_REPEATS_MAX + 1) + AUDIT_REFUSED_OBJECTS_MAX);
    assert_int_equal(times(w, "\"count\":100}"), 1);
    world_run(w, AUDIT_COUNT_MS + 100);
    assert_false(admits(w, 2, 9));
    world_commit(w);
    assert_int_equal(times(w, READ), AUDIT_REPEATS_MAX + 2);
}

static void a_read_is_no_repeat_of_reads_that_were_not_recorded(void **state)
{
    struct world *w = enforced(state);
    w->propose_code = STATUS_LIMIT;
    for (unsigned i = 1; i <= AUDIT_REPEATS_MAX; i++) {
        assert_false(admits(w, 2, i));
    }
    w->propose_code = STATUS_OK;
    assert_false(admits(w, 2, 9));
    world_commit(w);
    assert_int_equal(times(w, READ), 1);
}

static void a_full_share_of_the_queue_stops_no_other_reader(void **state)
{
    struct world *w = enforced(state);
    const struct message get = {.type = MESSAGE_BACKUP_GET, .request = 5};
    for (uint64_t i = 0; i <= AUDIT_QUEUED_MAX; i++) {
        assert_false(admits(w, 2, 9));
    }
    expect(w, "u2 outcome 9 " STOPPED "too many audit records are pending; try again\n");
    assert_false(core_admit(w->core, w->now, 1, &get));
    expect(w, "");
}

static void the_tokens_of_a_namespace_share_its_counts(void **state)
{
    struct world *w = enforced(state);
    for (unsigned i = 0; i < 3 * AUDIT_COUNTS_MAX; i++) {
        char text[32], action[16];
        (void)snprintf(text, sizeof text, "user/token.t%u", i % 4);
        (void)snprintf(action, sizeof action, "a%u", i);
        if (i < 4) {
            token_put(w, text + strlen("user/token."), (uint8_t)(i + 1), "default");
        }
        audit_count(w->core, text, i < AUDIT_COUNTS_MAX + 9 ? action : "call", "f", STATUS_OK);
    }
    audit_count(w->core, "user/user2", "call", "f", STATUS_OK);
    size_t tokens = 0, others = 0;
    for (size_t count = 1; count > 0;) {
        struct arena a = {};
        struct audit_entry *e;
        count = audit_counts_take(w->core, &a, &e);
        for (size_t i = 0; i < count; i++) {
            tokens += strstr(e[i].who, "token.") != nullptr;
            others += strcmp(e[i].who, "user/user2") == 0 && strcmp(e[i].object, "f") == 0;
        }
        arena_close(&a);
    }
    assert_int_equal(tokens, AUDIT_COUNTS_MAX);
    assert_int_equal(others, 1);
}

static void only_a_long_run_of_changes_is_counted_while_the_files_fall_behind(void **state)
{
    enum { RUN = AUDIT_REPEATS_MAX + 5 };
    struct world *w = enforced(state);
    const struct spawn later = {.delay_ms = 600000};
    for (unsigned n = 2; n <= RUN + 2; n++) {
        user_spawn(w, 1, 7, &later);
    }
    fill(w, AUDIT_UNSTORED_BYTES_MAX / 2);
    audit_apply(w, (struct command_audit){.cut = true});
    uint64_t before = chain(w)->number;
    for (unsigned n = 2; n <= RUN + 1; n++) {
        user_on_invocation(w, 9, "invocation.cancel", n);
    }
    assert_int_equal(chain(w)->number - before, AUDIT_REPEATS_MAX);
    const struct command of_another = {
        .type = COMMAND_INVOCATION_CANCEL,
        .by = "user/user2",
        .command_invocation_cancel = {.invocation = invocation_n(w, RUN + 2), .reason = ""}};
    assert_int_equal(world_apply(w, &of_another).code, STATUS_OK);
    user_on_invocation(w, 9, "dead.purge", 1);
    assert_int_equal(chain(w)->number - before, AUDIT_REPEATS_MAX + 2);
    (void)records_since(w, before);
    assert_int_equal(times(w, "\"action\":\"invocation.cancel\",\"object\":\"f\""), 1);
    assert_int_equal(times(w, " in=default/f\",\"code\":\"OK\",\"count\":5}"), 1);
}

static void a_repeated_drain_is_recorded(void **state)
{
    struct world *w = enforced(state);
    user_admin(w, 9, "node.drain", "n1", nullptr, nullptr);
    user_admin(w, 9, "node.drain", "n1", nullptr, nullptr);
    assert_int_equal(times(w, "node.drain"), 2);
}

static void growth_that_fills_the_disk_in_a_week_raises_an_alert(void **state)
{
    struct world *w = enforced(state);
    struct audit_disk disk = {
        .day_bytes = 100 << 20, .free_bytes = 899 << 20, .free_bytes_min = 200 << 20};
    audit_disk_set(w->core, disk);
    user_query(w, 9, "alerts", "");
    expect_records(w, "audit_fills_disk/cluster");
    expect_records(w, "about 100 MiB in 24 hours, and the leader's disk has 699 MiB left");
    disk.free_bytes = 900 << 20;
    audit_disk_set(w->core, disk);
    user_query(w, 9, "alerts", "");
    assert_null(strstr(w->records, "audit_fills_disk"));
}

static void a_count_keeps_its_start_across_a_leader_change(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct audit_entry *entries;
    audit_count(w->core, "user/user1", "call", "f", STATUS_OK);
    world_tick(w, 10);
    world_follow(w, "s2:1");
    world_tick(w, 20000);
    assert_int_equal(audit_counts_take(w->core, &a, &entries), 1);
    world_lead(w, WORLD_TERM + 1);
    audit_counts_add(w->core, entries, 1);
    (void)records_since(w, 0);
    assert_int_equal(times(w, "\"object\":\"f\",\"detail\":\"since=2023-11-14T22:13:20Z\""), 1);
    arena_close(&a);
}

/* ---- The state ---- */

/* A leader whose chain has one record. */
static struct world *founded(void **state)
{
    (void)world_teardown(state);
    (void)world_setup(state);
    world_lead(*state, WORLD_TERM);
    return *state;
}

static void only_closed_segments_that_are_stored_leave_the_state(void **state)
{
    struct world *w = founded(state);
    audit_apply(w, (struct command_audit){.stored = 1});
    assert_non_null(chain(w)->segments);
    audit_apply(w, (struct command_audit){.cut = true});
    world_deploy(w, "g", 1);
    const struct digest head = chain(w)->segments->span.head;
    audit_apply(w, (struct command_audit){.cut = true, .stored = 1});
    assert_int_equal(chain(w)->segments->span.first, 2);
    assert_memory_equal(&chain(w)->segments->span.before, &head, sizeof head);
    audit_apply(w, (struct command_audit){.stored = 2, .first = 2});
    assert_int_equal(chain(w)->first, 2);
    assert_int_equal(times(w, "\"action\":\"audit.trim\",\"object\":\"\",\"detail\":\"first=2\""),
                     1);
    const struct command beyond = {.type = COMMAND_AUDIT, .command_audit = {.first = 5}};
    assert_int_equal(world_apply(w, &beyond).code, STATUS_INVALID);
}

static void the_state_holds_no_more_than_its_limit(void **state)
{
    struct world *w = *state;
    fill(w, AUDIT_HELD_BYTES_MAX);
    assert_in_range(chain(w)->bytes, AUDIT_HELD_BYTES_MAX - AUDIT_SEGMENT_BYTES_MAX,
                    AUDIT_HELD_BYTES_MAX);
    assert_true(chain(w)->segments->span.first > 1);
}

static void a_snapshot_brings_the_chain_and_refuses_a_changed_record(void **state)
{
    struct world *w = *state;
    struct buffer snapshot = {};
    fill(w, AUDIT_SEGMENT_BYTES);
    uint64_t digest = catalog_digest(core_catalog(w->core));
    world_snapshot(w, &snapshot);
    const struct bytes bytes = bytes_of(snapshot.data, snapshot.size);
    assert_int_equal(core_restore(w->core, w->now, bytes, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    assert_int_equal(times(w, "cluster.finalize"), 1);
    *(char *)memmem(snapshot.data, snapshot.size, "cluster.finalize", 16) = 'C';
    assert_int_equal(core_restore(w->core, w->now, bytes, nullptr).code, STATUS_CORRUPT);
    buffer_close(&snapshot);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nothing_is_recorded_before_version_5),
        TEST(a_log_of_version_5_records_each_change_with_its_outcome),
        TEST(refusals_that_take_no_permission_are_counted),
        TEST(only_these_texts_of_commands_reach_a_record),
        TEST(no_hash_of_a_token_reaches_a_record),
        TEST(a_read_of_others_data_waits_for_its_record),
        TEST(a_read_whose_record_is_not_committed_gets_nothing),
        TEST(a_reader_who_is_gone_leaves_his_record),
        TEST(reads_beyond_the_queue_are_refused),
        TEST(without_files_only_reads_of_others_data_stop),
        TEST(in_mode_off_no_read_waits),
        TEST(under_enforce_a_follower_gives_no_backup),
        TEST(without_a_leader_only_who_may_gets_a_stale_backup),
        TEST(calls_and_spawns_are_one_record_a_minute),
        TEST(made_up_names_fill_no_disk),
        TEST(nothing_is_lost_beyond_the_table_of_counts),
        TEST(a_note_that_is_not_committed_goes_to_the_next_leader),
        TEST(a_record_names_the_scope_of_what_it_ends),
        TEST(commands_that_change_nothing_are_counted),
        TEST(repeated_reads_and_notes_are_counted),
        TEST(a_read_is_no_repeat_of_reads_that_were_not_recorded),
        TEST(a_full_share_of_the_queue_stops_no_other_reader),
        TEST(the_tokens_of_a_namespace_share_its_counts),
        TEST(only_a_long_run_of_changes_is_counted_while_the_files_fall_behind),
        TEST(a_repeated_drain_is_recorded),
        TEST(growth_that_fills_the_disk_in_a_week_raises_an_alert),
        TEST(a_count_keeps_its_start_across_a_leader_change),
        TEST(only_closed_segments_that_are_stored_leave_the_state),
        TEST(the_state_holds_no_more_than_its_limit),
        TEST(a_snapshot_brings_the_chain_and_refuses_a_changed_record),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
