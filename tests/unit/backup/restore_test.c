/* command_restore on cores without anything around them. */
#include "common/mem.h"
#include "common/parts.h"
#include "common/store/digest.h"
#include "proto/codec.h"
#include "scheduler/core/cluster/backup_restore.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

enum { JOBS = 5, PIECE = 40 };

static const struct core_time now = {.mono_us = 1000000, .unix_ms = 1900000000000};

static void on_send(void *, uint64_t, const struct message *)
{
}

static struct status on_propose(void *, uint64_t, const struct command *)
{
    return status_of(STATUS_UNSUPPORTED);
}

static uint64_t on_random(void *)
{
    return 7;
}

struct replica_core {
    struct core *core;
    uint64_t index;
};

static struct replica_core begin(void)
{
    const struct core_env env = {.send = on_send, .propose = on_propose, .random = on_random};
    const struct core_config config = {};
    return (struct replica_core){.core = mem_must(core_new(&env, &config))};
}

static struct status apply(struct replica_core *r, struct command c, struct errmsg *msg)
{
    c.time_ms = now.unix_ms;
    c.by = "user/test";
    return core_apply(r->core, now, ++r->index, &c, msg);
}

static void deploy(struct replica_core *r, const char *name)
{
    struct function_spec spec = {.name = name,
                                 .runtime = "python",
                                 .handler = "main.py:handle",
                                 .cpu_millis = 100,
                                 .memory_bytes = 1 << 20,
                                 .scale_max = 1,
                                 .concurrency = 1,
                                 .queue_max = 10,
                                 .timeout_ms = 1000,
                                 .startup_timeout_ms = 1000,
                                 .durable_queue_max = 1000,
                                 .data_class = ""};
    const struct command c = {.type = COMMAND_DEPLOY,
                              .command_deploy = {.spec = &spec, .revision = {{1}}}};
    assert_int_equal(apply(r, c, nullptr).code, STATUS_OK);
}

static void spawn(struct replica_core *r, uint64_t n)
{
    const struct command c = {.type = COMMAND_SPAWN,
                              .command_spawn = {.invocation = {.high = n, .low = 1},
                                                .function = "f",
                                                .tenant = "t",
                                                .key = "",
                                                .payload = bytes_of("payload", 7),
                                                .priority = SPAWN_PRIORITY_DEFAULT,
                                                .deadline_at_ms = now.unix_ms + 1000,
                                                .ttl_ms = 1000,
                                                .schedule = ""}};
    assert_int_equal(apply(r, c, nullptr).code, STATUS_OK);
}

static void setting(struct replica_core *r, const char *key, const char *value)
{
    const struct command c = {.type = COMMAND_SETTING,
                              .command_setting = {.key = key, .value = value}};
    assert_int_equal(apply(r, c, nullptr).code, STATUS_OK);
}

static void admit(struct replica_core *r, const char *name)
{
    const struct command c = {.type = COMMAND_NODE_ADMIT, .command_node_admit = {.name = name}};
    assert_int_equal(apply(r, c, nullptr).code, STATUS_OK);
}

/* The encoded state, one behind the other. */
static void save_by(const struct replica_core *r,
                    struct status (*encode)(const struct core_pin *p, struct parts *out),
                    struct buffer *out)
{
    struct parts parts = {};
    struct core_pin *pin = core_pin(r->core);
    assert_non_null(pin);
    assert_int_equal(encode(pin, &parts).code, STATUS_OK);
    core_unpin(r->core, pin);
    out->size = 0;
    for (size_t i = 0; i < parts.count; i++) {
        assert_int_equal(buffer_append(out, parts.items[i].data, parts.items[i].size).code,
                         STATUS_OK);
    }
    parts_close(&parts);
}

static void save(const struct replica_core *r, struct buffer *out)
{
    save_by(r, core_pin_encode, out);
}

/* A cluster worth saving: function f, JOBS invocations, a setting, at a high index. */
static void saved(struct buffer *out)
{
    struct replica_core r = begin();
    r.index = 5000;
    deploy(&r, "f");
    for (uint64_t i = 1; i <= JOBS; i++) {
        spawn(&r, i);
    }
    setting(&r, "tenant.t.weight", "3");
    admit(&r, "oldnode");
    save(&r, out);
    core_free(r.core);
}

static struct command piece(const struct buffer *state, uint64_t id, size_t offset, size_t size)
{
    return (struct command){.type = COMMAND_RESTORE,
                            .command_restore = {.restore = {.high = id, .low = id},
                                                .offset = offset,
                                                .total = state->size,
                                                .data = bytes_of(state->data + offset, size)}};
}

static size_t piece_size(const struct buffer *state, size_t offset)
{
    return state->size - offset < PIECE ? state->size - offset : PIECE;
}

/* Gives the pieces from offset on; the answer of the last. */
static struct status restore(struct replica_core *r, const struct buffer *state, uint64_t id,
                             size_t from, struct errmsg *msg)
{
    struct status s = status_ok();
    for (size_t at = from; at < state->size && status_is_ok(s); at += PIECE) {
        s = apply(r, piece(state, id, at, piece_size(state, at)), msg);
    }
    return s;
}

static unsigned jobs_of(const struct replica_core *r)
{
    return HASH_COUNT(core_catalog(r->core)->jobs.jobs);
}

static void all_pieces_bring_the_state_back(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    admit(&r, "newnode");
    setting(&r, "own", "1");
    setting(&r, "tenant.t.weight", "9");
    struct errmsg msg = {.text = ""};
    assert_int_equal(restore(&r, &s, 1, 0, &msg).code, STATUS_OK);
    assert_string_equal(msg.text, "");
    const struct catalog *c = core_catalog(r.core);
    assert_non_null(catalog_function_find(c, "f"));
    assert_int_equal(jobs_of(&r), JOBS);
    assert_string_equal(catalog_setting_find(c, "tenant.t.weight", ""), "3");
    assert_string_equal(catalog_setting_find(c, "own", ""), "1");
    assert_non_null(catalog_node_find(c, "newnode"));
    assert_null(catalog_node_find(c, "oldnode"));
    assert_int_equal(c->index, r.index);
    assert_int_equal(c->chunks_index, r.index); /* Its code is to be fetched. */
    core_free(r.core);
    buffer_close(&s);
}

static void a_state_without_invocations_holds_no_payload(void **)
{
    struct buffer s = {};
    struct replica_core first = begin(), r = begin();
    deploy(&first, "f");
    spawn(&first, 1);
    setting(&first, "tenant.t.weight", "3");
    save(&first, &s);
    assert_non_null(memmem(s.data, s.size, "payload", 7));
    save_by(&first, core_pin_encode_idle, &s);
    assert_null(memmem(s.data, s.size, "payload", 7));
    assert_int_equal(restore(&r, &s, 1, 0, nullptr).code, STATUS_OK);
    assert_non_null(catalog_function_find(core_catalog(r.core), "f"));
    assert_string_equal(catalog_setting_find(core_catalog(r.core), "tenant.t.weight", ""), "3");
    assert_int_equal(jobs_of(&r), 0);
    core_free(first.core);
    core_free(r.core);
    buffer_close(&s);
}

static void restored_invocations_stand_before_new_ones(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(restore(&r, &s, 1, 0, nullptr).code, STATUS_OK);
    spawn(&r, 100);
    const struct job_table *t = &core_catalog(r.core)->jobs;
    const struct job *last = jobs_find(t, (struct id128){.high = 100, .low = 1});
    uint64_t n = 0;
    for (const struct job *j = t->jobs; j != nullptr && j != last; j = j->hh.next) {
        assert_int_equal(j->id.high, ++n);
        assert_true(j->index < last->index);
    }
    assert_int_equal(n, JOBS);
    core_free(r.core);
    buffer_close(&s);
}

/* ---- Keys ---- */

static void version_3(struct replica_core *r)
{
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = 3}};
    assert_int_equal(apply(r, c, nullptr).code, STATUS_OK);
}

/* Spawns with the key "k"; ref: the payload's digest travels, not the payload. secret: 0: none. */
static enum status_code spawn_keyed(struct replica_core *r, uint64_t n, const char *payload,
                                    bool ref, uint8_t secret)
{
    uint8_t secrets[JOB_SECRET_BYTES];
    memset(secrets, secret, sizeof secrets);
    struct command_spawn s = {.invocation = {.high = n, .low = 1},
                              .function = "f",
                              .tenant = "t",
                              .key = "k",
                              .payload = bytes_of(payload, strlen(payload)),
                              .priority = SPAWN_PRIORITY_DEFAULT,
                              .deadline_at_ms = now.unix_ms + 1000,
                              .ttl_ms = 1000,
                              .schedule = "",
                              .input_secret = bytes_of(secrets, secret == 0 ? 0 : sizeof secrets)};
    if (ref) {
        assert_int_equal(digest_of(&s.payload, 1, &s.payload_ref).code, STATUS_OK);
        s.payload_bytes = s.payload.size;
        s.payload = bytes_of(nullptr, 0);
    }
    return apply(r, (struct command){.type = COMMAND_SPAWN, .command_spawn = s}, nullptr).code;
}

static void a_key_knows_its_input_after_a_restore(void **)
{
    struct buffer s = {};
    struct replica_core before = begin(), r = begin();
    version_3(&before);
    deploy(&before, "f");
    assert_int_equal(spawn_keyed(&before, 1, "input", false, 5), STATUS_OK);
    assert_int_equal(spawn_keyed(&before, 2, "input", false, 9), STATUS_EXISTS);
    save(&before, &s);
    version_3(&r);
    assert_int_equal(restore(&r, &s, 1, 0, nullptr).code, STATUS_OK);
    assert_int_equal(spawn_keyed(&r, 2, "input", false, 0), STATUS_EXISTS);
    assert_int_equal(spawn_keyed(&r, 2, "other", false, 0), STATUS_CONFLICT);
    /* The function's payloads travel beside the log by now. */
    assert_int_equal(spawn_keyed(&r, 2, "input", true, 0), STATUS_EXISTS);
    assert_int_equal(spawn_keyed(&r, 2, "other", true, 0), STATUS_CONFLICT);
    core_free(before.core);
    core_free(r.core);
    buffer_close(&s);
}

static void a_key_of_before_the_secret_knows_its_input(void **)
{
    struct replica_core r = begin();
    deploy(&r, "f");
    assert_int_equal(spawn_keyed(&r, 1, "input", false, 0), STATUS_OK);
    version_3(&r);
    spawn(&r, 7);
    assert_int_equal(spawn_keyed(&r, 2, "input", false, 5), STATUS_EXISTS);
    assert_int_equal(spawn_keyed(&r, 2, "other", false, 5), STATUS_CONFLICT);
    core_free(r.core);
}

static void what_is_kept_of_an_input_differs_by_the_secret(void **)
{
    uint8_t tags[2][JOB_TAG_BYTES];
    for (uint8_t i = 0; i < 2; i++) {
        struct replica_core r = begin();
        version_3(&r);
        deploy(&r, "f");
        assert_int_equal(spawn_keyed(&r, 1, "input", false, i + 1), STATUS_OK);
        const struct job_key *k = core_catalog(r.core)->jobs.keys;
        assert_true(k->tag.keyed);
        memcpy(tags[i], k->tag.v, JOB_TAG_BYTES);
        core_free(r.core);
    }
    assert_memory_not_equal(tags[0], tags[1], JOB_TAG_BYTES);
}

static void a_cluster_with_functions_refuses(void **)
{
    struct buffer s = {};
    struct errmsg msg = {.text = ""};
    saved(&s);
    struct replica_core r = begin();
    deploy(&r, "mine");
    assert_int_equal(restore(&r, &s, 1, 0, &msg).code, STATUS_CONFLICT);
    assert_non_null(strstr(msg.text, "empty cluster"));
    assert_null(catalog_function_find(core_catalog(r.core), "f"));
    core_free(r.core);
    buffer_close(&s);
}

static void a_deploy_ends_a_restore_under_way(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    deploy(&r, "mine");
    assert_int_equal(restore(&r, &s, 1, PIECE, nullptr).code, STATUS_CONFLICT);
    core_free(r.core);
    buffer_close(&s);
}

static void pieces_out_of_order_are_refused(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, piece(&s, 1, PIECE, PIECE), nullptr).code, STATUS_CONFLICT);
    assert_int_equal(apply(&r, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    assert_int_equal(apply(&r, piece(&s, 1, 2 * PIECE, PIECE), nullptr).code, STATUS_CONFLICT);
    assert_int_equal(apply(&r, piece(&s, 2, PIECE, PIECE), nullptr).code, STATUS_CONFLICT);
    assert_int_equal(restore(&r, &s, 1, PIECE, nullptr).code, STATUS_OK);
    assert_int_equal(jobs_of(&r), JOBS);
    core_free(r.core);
    buffer_close(&s);
}

static void a_piece_given_again_is_fine(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    assert_int_equal(apply(&r, piece(&s, 1, PIECE, PIECE), nullptr).code, STATUS_OK);
    assert_int_equal(restore(&r, &s, 1, PIECE, nullptr).code, STATUS_OK);
    assert_int_equal(jobs_of(&r), JOBS);
    core_free(r.core);
    buffer_close(&s);
}

static void a_new_restore_takes_the_place_of_one_under_way(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    assert_int_equal(restore(&r, &s, 2, 0, nullptr).code, STATUS_OK);
    assert_int_equal(jobs_of(&r), JOBS);
    core_free(r.core);
    buffer_close(&s);
}

static void a_broken_state_changes_nothing(void **)
{
    struct buffer s = {};
    saved(&s);
    for (size_t i = 0; i < s.size; i += 3) {
        struct replica_core r = begin();
        admit(&r, "newnode");
        s.data[i] ^= 0xFF;
        struct status st = restore(&r, &s, 1, 0, nullptr);
        const struct catalog *c = core_catalog(r.core);
        assert_non_null(catalog_node_find(c, "newnode"));
        if (!status_is_ok(st)) {
            assert_int_equal(HASH_COUNT(c->functions), 0);
            assert_int_equal(jobs_of(&r), 0);
        }
        s.data[i] ^= 0xFF;
        core_free(r.core);
    }
    buffer_close(&s);
}

static void sizes_beyond_the_limits_are_refused(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    struct command c = piece(&s, 1, 0, PIECE);
    c.command_restore.total = (uint64_t)RESTORE_BYTES_MAX + 1;
    assert_int_equal(apply(&r, c, nullptr).code, STATUS_LIMIT);
    c = piece(&s, 1, 0, PIECE);
    c.command_restore.total = PIECE - 1;
    assert_int_equal(apply(&r, c, nullptr).code, STATUS_INVALID);
    c = piece(&s, 1, 0, 0);
    assert_int_equal(apply(&r, c, nullptr).code, STATUS_INVALID);
    core_free(r.core);
    buffer_close(&s);
}

/* A replica that gets the first pieces by a snapshot ends as the others do. */
static void pieces_travel_in_snapshots(void **)
{
    struct buffer s = {}, snapshot = {};
    saved(&s);
    struct replica_core a = begin(), b = begin();
    assert_int_equal(apply(&a, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    assert_int_equal(apply(&a, piece(&s, 1, PIECE, PIECE), nullptr).code, STATUS_OK);
    save(&a, &snapshot);
    assert_int_equal(
        core_restore(b.core, now, bytes_of(snapshot.data, snapshot.size), nullptr).code, STATUS_OK);
    b.index = a.index;
    assert_int_equal(restore(&a, &s, 1, 2 * (size_t)PIECE, nullptr).code, STATUS_OK);
    assert_int_equal(restore(&b, &s, 1, 2 * (size_t)PIECE, nullptr).code, STATUS_OK);
    assert_int_equal(jobs_of(&b), JOBS);
    assert_int_equal(catalog_digest(core_catalog(a.core)), catalog_digest(core_catalog(b.core)));
    core_free(a.core);
    core_free(b.core);
    buffer_close(&s);
    buffer_close(&snapshot);
}

static void a_pinned_snapshot_outlives_the_restore(void **)
{
    struct buffer s = {};
    struct parts parts = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, piece(&s, 1, 0, PIECE), nullptr).code, STATUS_OK);
    struct core_pin *pin = core_pin(r.core);
    assert_non_null(pin);
    assert_int_equal(restore(&r, &s, 1, PIECE, nullptr).code, STATUS_OK);
    assert_int_equal(core_pin_encode(pin, &parts).code, STATUS_OK);
    core_unpin(r.core, pin);
    assert_int_equal(jobs_of(&r), JOBS);
    parts_close(&parts);
    core_free(r.core);
    buffer_close(&s);
}

static void a_backup_of_a_later_cluster_version_is_refused(void **)
{
    const struct command version = {.type = COMMAND_CLUSTER_VERSION,
                                    .command_cluster_version = {.version = 2}};
    struct buffer s = {};
    struct errmsg msg = {.text = ""};
    struct replica_core later = begin(), r = begin();
    assert_int_equal(apply(&later, version, nullptr).code, STATUS_OK);
    deploy(&later, "f");
    save(&later, &s);
    assert_int_equal(restore(&r, &s, 1, 0, &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, "the backup is of cluster version 2, this cluster has 1: upgrade "
                                  "its schedulers, and run `skep cluster finalize`");
    assert_null(core_catalog(r.core)->functions);
    assert_int_equal(apply(&r, version, nullptr).code, STATUS_OK);
    assert_int_equal(restore(&r, &s, 2, 0, nullptr).code, STATUS_OK);
    assert_non_null(catalog_function_find(core_catalog(r.core), "f"));
    core_free(later.core);
    core_free(r.core);
    buffer_close(&s);
}

static void a_backup_of_an_earlier_one_leaves_the_version(void **)
{
    const struct command version = {.type = COMMAND_CLUSTER_VERSION,
                                    .command_cluster_version = {.version = 2}};
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    assert_int_equal(apply(&r, version, nullptr).code, STATUS_OK);
    assert_int_equal(restore(&r, &s, 1, 0, nullptr).code, STATUS_OK);
    assert_int_equal(jobs_of(&r), JOBS);
    assert_int_equal(core_cluster_version(r.core), 2);
    core_free(r.core);
    buffer_close(&s);
}

/* ---- A hold: scheduler/hold_test has what it does. ---- */

static struct status restore_held(struct replica_core *r, const struct buffer *s, const char *hold)
{
    struct status done = status_ok();
    for (size_t at = 0; at < s->size && status_is_ok(done); at += PIECE) {
        struct command c = piece(s, 1, at, piece_size(s, at));
        c.command_restore.hold = hold;
        done = apply(r, c, nullptr);
    }
    return done;
}

static void a_hold_comes_with_the_state(void **)
{
    struct buffer plain = {}, held = {};
    saved(&plain);
    struct replica_core r = begin();
    assert_int_equal(restore_held(&r, &plain, "a rehearsal").code, STATUS_OK);
    assert_string_equal(catalog_setting_find(core_catalog(r.core), "work.hold", ""), "a rehearsal");
    save(&r, &held);
    core_free(r.core);
    /* A backup's own stays, unless the restore has another one. */
    const char *const given[] = {"", "another"}, *const wanted[] = {"a rehearsal", "another"};
    for (size_t i = 0; i < 2; i++) {
        r = begin();
        assert_int_equal(restore_held(&r, &held, given[i]).code, STATUS_OK);
        assert_string_equal(catalog_setting_find(core_catalog(r.core), "work.hold", ""), wanted[i]);
        core_free(r.core);
    }
    buffer_close(&plain);
    buffer_close(&held);
}

static void a_state_that_cannot_be_held_does_not_come_back(void **)
{
    struct buffer s = {};
    saved(&s);
    struct replica_core r = begin();
    for (unsigned i = 0; i < CATALOG_SETTINGS_MAX; i++) {
        char key[8];
        (void)snprintf(key, sizeof key, "k%u", i);
        setting(&r, key, "1");
    }
    assert_int_equal(restore_held(&r, &s, "a rehearsal").code, STATUS_LIMIT);
    assert_null(core_catalog(r.core)->functions);
    assert_int_equal(jobs_of(&r), 0);
    setting(&r, "k7", "");
    assert_int_equal(restore_held(&r, &s, "a rehearsal").code, STATUS_OK);
    assert_string_equal(catalog_setting_find(core_catalog(r.core), "work.hold", ""), "a rehearsal");
    assert_int_equal(jobs_of(&r), JOBS);
    core_free(r.core);
    buffer_close(&s);
}

static void a_leader_refuses_a_reason_that_no_setting_takes(void **)
{
    struct buffer s = {};
    struct errmsg msg = {.text = ""};
    saved(&s);
    struct replica_core r = begin();
    struct command c = piece(&s, 1, 0, PIECE);
    c.command_restore.hold = "two\nlines";
    assert_int_equal(core_restore_judge(r.core, &c.command_restore, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "work.hold: write a reason"));
    core_free(r.core);
    buffer_close(&s);
}

/* A state of function f alone, as `skep backup restore` sends it. */
static void state_of(uint32_t concurrency, uint64_t time_ms, struct buffer *out)
{
    uint8_t chunk[DIGEST_BYTES] = {1};
    struct function_spec spec = {.name = "f",
                                 .runtime = "python",
                                 .handler = "main.py:handle",
                                 .cpu_millis = 100,
                                 .memory_bytes = 64 << 20,
                                 .processes_max = 10,
                                 .scale_min = 1,
                                 .scale_max = 1,
                                 .concurrency = concurrency,
                                 .idle_ms = 1000,
                                 .queue_max = 10,
                                 .timeout_ms = 1000,
                                 .startup_timeout_ms = 1000,
                                 .chunks = bytes_of(chunk, sizeof chunk),
                                 .package_bytes = 10};
    struct state_revision r = {.revision = {{1}}, .spec = &spec, .index = 1, .time_ms = 1};
    struct state_function f = {
        .name = "f", .current = {{1}}, .index = 1, .revisions = &r, .revisions_count = 1};
    const struct state all = {
        .index = 1, .time_ms = time_ms, .functions = &f, .functions_count = 1};
    struct buffer head = {};
    assert_int_equal(state_encode(&all, &head).code, STATUS_OK);
    assert_int_equal(buffer_put_blob(out, bytes_of(head.data, head.size)).code, STATUS_OK);
    buffer_close(&head);
}

/* What the leader says before it proposes the last piece, all others being applied. */
static struct status judge_last(const struct buffer *s, struct errmsg *msg)
{
    struct replica_core r = begin();
    struct status judged = status_ok();
    for (size_t at = 0; at < s->size && status_is_ok(judged); at += PIECE) {
        const struct command c = piece(s, 1, at, piece_size(s, at));
        judged = core_restore_judge(r.core, &c.command_restore, msg);
        bool last = at + PIECE >= s->size;
        assert_true(last || status_is_ok(judged));
        if (!last) {
            assert_int_equal(apply(&r, c, nullptr).code, STATUS_OK);
        }
    }
    core_free(r.core);
    return judged;
}

static void a_leader_refuses_functions_that_no_deploy_lets_in(void **)
{
    struct buffer good = {}, bad = {};
    struct errmsg msg = {.text = ""};
    state_of(1024, 1, &good); /* more than a new revision may have */
    state_of(0, 1, &bad);
    assert_int_equal(judge_last(&good, &msg).code, STATUS_OK);
    assert_int_equal(judge_last(&bad, &msg).code, STATUS_INVALID);
    assert_string_equal(
        msg.text, "function f: scaling.concurrency: 0 is out of range; 1 to 1024 are allowed");
    struct replica_core r = begin();
    const struct command whole = piece(&bad, 1, 0, bad.size);
    assert_int_equal(core_restore_judge(r.core, &whole.command_restore, nullptr).code,
                     STATUS_INVALID);
    core_free(r.core);
    buffer_close(&good);
    buffer_close(&bad);
}

static void a_leader_refuses_a_time_that_cannot_be(void **)
{
    static const uint64_t year_10000_ms = 253402300800000;
    struct buffer last = {}, after = {};
    struct errmsg msg = {.text = ""};
    state_of(1, year_10000_ms - 1, &last);
    state_of(1, year_10000_ms, &after);
    assert_int_equal(judge_last(&last, &msg).code, STATUS_OK);
    assert_int_equal(judge_last(&after, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "the backup's time is after the year 9999");
    buffer_close(&last);
    buffer_close(&after);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_pieces_bring_the_state_back),
        cmocka_unit_test(a_state_without_invocations_holds_no_payload),
        cmocka_unit_test(restored_invocations_stand_before_new_ones),
        cmocka_unit_test(a_cluster_with_functions_refuses),
        cmocka_unit_test(a_deploy_ends_a_restore_under_way),
        cmocka_unit_test(pieces_out_of_order_are_refused),
        cmocka_unit_test(a_piece_given_again_is_fine),
        cmocka_unit_test(a_new_restore_takes_the_place_of_one_under_way),
        cmocka_unit_test(a_broken_state_changes_nothing),
        cmocka_unit_test(sizes_beyond_the_limits_are_refused),
        cmocka_unit_test(pieces_travel_in_snapshots),
        cmocka_unit_test(a_pinned_snapshot_outlives_the_restore),
        cmocka_unit_test(a_key_knows_its_input_after_a_restore),
        cmocka_unit_test(a_key_of_before_the_secret_knows_its_input),
        cmocka_unit_test(what_is_kept_of_an_input_differs_by_the_secret),
        cmocka_unit_test(a_backup_of_a_later_cluster_version_is_refused),
        cmocka_unit_test(a_backup_of_an_earlier_one_leaves_the_version),
        cmocka_unit_test(a_hold_comes_with_the_state),
        cmocka_unit_test(a_state_that_cannot_be_held_does_not_come_back),
        cmocka_unit_test(a_leader_refuses_a_reason_that_no_setting_takes),
        cmocka_unit_test(a_leader_refuses_functions_that_no_deploy_lets_in),
        cmocka_unit_test(a_leader_refuses_a_time_that_cannot_be),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
