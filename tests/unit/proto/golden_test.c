/* Bytes that released builds speak. A failure here means that the wire format changed: old and
 * new programs would not understand each other, and logs and snapshots on disk could not be
 * read. Never change a row to make a test pass. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/codec.h"
#include "tests/unit/proto/golden.h"
#include "tests/unit/proto/values.h"

#include <stdio.h>
#include <string.h>

/* Compares the bytes with hex; prints what they are when they differ. */
static void expect_bytes(const struct buffer *made, const char *hex)
{
    char *text = mem_must(mem_alloc(2 * made->size + 1));
    for (size_t i = 0; i < made->size; i++) {
        (void)snprintf(text + 2 * i, 3, "%02x", made->data[i]);
    }
    assert_string_equal(text, hex);
    mem_free(text);
}

static struct buffer bytes_from(const char *hex)
{
    struct buffer b = {};
    for (size_t i = 0; hex[i] != '\0'; i += 2) {
        unsigned byte = 0;
        assert_int_equal(sscanf(hex + i, "%2x", &byte), 1);
        assert_int_equal(buffer_put_u8(&b, (uint8_t)byte).code, STATUS_OK);
    }
    return b;
}

static void gpus_as_released(struct gpu_inventory *inventory)
{
    inventory->no_cdi = false;
    for (size_t i = 0; i < inventory->gpus_count; i++) {
        inventory->gpus[i].graphics = 0;
        inventory->gpus[i].fix = "";
    }
}

static void snapshots_as_released(struct snapshot_inventory *inventory)
{
    for (size_t i = 0; i < inventory->snapshots_count; i++) {
        inventory->snapshots[i].faulty = false;
    }
}

static void instance_as_released(struct instance_report *report)
{
    report->fetch_bytes = 0; /* A zero adds no bytes. */
    report->fetched_bytes = 0;
    report->fetch_source = "";
    report->turn = 0;
    report->key = 0;
    report->hold = 0;
    report->ready_memory_bytes = 0;
    report->notice = "";
    report->probe = 0;
    report->holder = (struct id128){};
    report->background = false;
    report->listeners = bytes_of(nullptr, 0);
}

static void message_is(enum message_type type, const char *hex)
{
    struct arena a = {};
    struct buffer made = {}, golden = bytes_from(hex);
    struct message m = value_message(&a, type), back;
    if (type == MESSAGE_NODE_REGISTER) {
        m.node_register.finished_count = 0; /* A list that is empty adds no bytes. */
        for (size_t i = 0; i < m.node_register.instances_count; i++) {
            instance_as_released(&m.node_register.instances[i]);
        }
        for (size_t i = 0; i < m.node_register.gpu_count; i++) {
            gpus_as_released(&m.node_register.gpu[i]);
        }
        for (size_t i = 0; i < m.node_register.snapshots_count; i++) {
            snapshots_as_released(&m.node_register.snapshots[i]);
        }
        for (size_t i = 0; i < m.node_register.attempts_count; i++) {
            m.node_register.attempts[i].stream = m.node_register.attempts[i].connection = false;
            m.node_register.attempts[i].routed = false;
            m.node_register.attempts[i].canceled = false;
            m.node_register.attempts[i].lease_us = 0;
        }
        m.node_register.no_cells = "";
        m.node_register.python = "";
        m.node_register.architecture = "";
        m.node_register.interruptible = false;
        m.node_register.processors = 0;
        m.node_register.clock_us = 0;
        m.node_register.idle_frees_cpu = false;
        m.node_register.answers_former = false;
        m.node_register.encryption = "";
        m.node_register.encryption_why = "";
        m.node_register.plaintext = "";
        m.node_register.writable_root = false;
        m.node_register.writable_root_why = "";
        m.node_register.volumes_count = m.node_register.stopped_calls_count = 0;
    }
    if (type == MESSAGE_HELLO) {
        m.hello.has_calls = false;
        m.hello.chunks = 0;
        m.hello.chunks_plain = 0;
        m.hello.chunks_old_key = 0;
        m.hello.machine = 0;
    }
    if (type == MESSAGE_CALL) {
        m.call.caller_count = m.call.trace.size = 0;
        m.call.kind = m.call.stream = 0;
        m.call.revision = m.call.link = "";
        m.call.instance = (struct id128){};
        m.call.session = 0;
        m.call.body_follows = m.call.overflows = m.call.opens_page = false;
        m.call.release_tokens = (struct bytes){};
        m.call.routing = 0;
        m.call.is_get = false;
        m.call.claims = m.call.hold = (struct id128){};
    }
    if (type == MESSAGE_CALL_REPLY) {
        m.call_reply.function = "";
        m.call_reply.kind = 0;
        m.call_reply.offset = 0;
        m.call_reply.unserved = false;
        m.call_reply.release_token = 0;
        m.call_reply.notice = "";
        m.call_reply.ends_in_ms = 0;
    }
    if (type == MESSAGE_INVOKE) {
        m.invoke.kind = m.invoke.stream = m.invoke.depth = 0;
        m.invoke.trace.size = m.invoke.queue_us = 0;
        m.invoke.cold = m.invoke.body_follows = m.invoke.overflows = false;
        m.invoke.origin = (struct bytes){};
        m.invoke.slots = 0;
        m.invoke.key = m.invoke.index = 0;
        m.invoke.assigned = m.invoke.resumes = false;
        m.invoke.user = "";
        m.invoke.parent_count = 0;
        m.invoke.streamed_count = 0;
        m.invoke.lease_us = m.invoke.scheduled_ms = 0;
        m.invoke.hold = (struct id128){};
    }
    if (type == MESSAGE_RESULT) {
        m.result.kind = m.result.hold_end = m.result.exit_code = 0;
        m.result.log = m.result.revision = bytes_of(nullptr, 0);
        m.result.offset = m.result.upload_bytes = 0;
    }
    assert_int_equal(message_encode(&m, &made).code, STATUS_OK);
    expect_bytes(&made, hex);
    assert_int_equal(message_decode(bytes_of(golden.data, golden.size), &a, &back, nullptr).code,
                     STATUS_OK);
    assert_true(message_equal(&m, &back));
    arena_close(&a);
    buffer_close(&made);
    buffer_close(&golden);
}

static void command_is(const struct command *c, const char *hex)
{
    struct arena a = {};
    struct buffer made = {};
    struct command back;
    assert_int_equal(command_encode(c, &made).code, STATUS_OK);
    expect_bytes(&made, hex);
    assert_int_equal(command_decode(bytes_of(made.data, made.size), &a, &back, nullptr).code,
                     STATUS_OK);
    assert_true(command_equal(c, &back));
    arena_close(&a);
    buffer_close(&made);
}

static void hello_keeps_its_bytes(void **)
{
    message_is(MESSAGE_HELLO, golden_hello);
}

static void a_hello_without_a_word_on_members_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_hello_before);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_string_equal(m.hello.address, "address-6");
    assert_int_equal(m.hello.outside_index, 0);
    assert_int_equal(m.hello.keys.size, 0);
    arena_close(&a);
    buffer_close(&before);
}

static void a_hello_without_a_cluster_id_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_hello_without_id);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_int_equal(m.hello.keys.size, 4);
    assert_int_equal(m.hello.cluster_count, 0);
    arena_close(&a);
    buffer_close(&before);
}

static void call_keeps_its_bytes(void **)
{
    message_is(MESSAGE_CALL, golden_call);
}

static void call_reply_keeps_its_bytes(void **)
{
    message_is(MESSAGE_CALL_REPLY, golden_call_reply);
}

static void invoke_keeps_its_bytes(void **)
{
    message_is(MESSAGE_INVOKE, golden_invoke);
}

static void result_keeps_its_bytes(void **)
{
    message_is(MESSAGE_RESULT, golden_result);
}

static void a_result_that_cannot_be_final_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_result_before);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_true(m.result.durable);
    assert_false(m.result.final);
    arena_close(&a);
    buffer_close(&before);
}

static void node_register_keeps_its_bytes(void **)
{
    message_is(MESSAGE_NODE_REGISTER, golden_node_register);
}

static void a_registration_without_gpus_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_node_register_before);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_int_equal(m.node_register.instances_count, 2);
    assert_int_equal(m.node_register.gpu_count, 0);
    arena_close(&a);
    buffer_close(&before);
}

static void a_registration_without_a_word_on_images_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_node_register_images);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_true(m.node_register.probe);
    assert_string_equal(m.node_register.no_images, "");
    arena_close(&a);
    buffer_close(&before);
}

static void a_registration_without_a_clock_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_node_register_clock);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_string_not_equal(m.node_register.address, "");
    assert_int_equal(m.node_register.unix_ms, 0);
    arena_close(&a);
    buffer_close(&before);
}

static void a_registration_without_shares_is_read(void **)
{
    struct arena a = {};
    struct message m;
    struct buffer before = bytes_from(golden_node_register_shares);
    assert_int_equal(message_decode(bytes_of(before.data, before.size), &a, &m, nullptr).code,
                     STATUS_OK);
    assert_int_not_equal(m.node_register.unix_ms, 0);
    assert_false(m.node_register.gpu[0].shared);
    assert_int_equal(m.node_register.instances[0].gpu_share_millis, 0);
    arena_close(&a);
    buffer_close(&before);
}

static void command_deploy_keeps_its_bytes(void **)
{
    struct arena a = {};
    const struct command c = value_deploy_first(&a);
    command_is(&c, golden_command_deploy);
    arena_close(&a);
}

static void state_keeps_its_bytes(void **)
{
    struct arena a = {};
    struct buffer made = {}, golden = bytes_from(golden_state);
    struct state s = value_state_first(&a), back;
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made, golden_state);
    assert_int_equal(state_decode(bytes_of(golden.data, golden.size), &a, &back, nullptr).code,
                     STATUS_OK);
    assert_true(state_equal(&s, &back));
    arena_close(&a);
    buffer_close(&made);
    buffer_close(&golden);
}

static void a_state_of_version_2_says_so_and_is_the_same_otherwise(void **)
{
    struct arena a = {};
    struct buffer made = {}, golden = bytes_from(golden_state), version = bytes_from("800102");
    struct state s = value_state_first(&a);
    s.cluster_version = 2;
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    assert_int_equal(buffer_append(&golden, version.data, version.size).code, STATUS_OK);
    assert_int_equal(made.size, golden.size);
    assert_memory_equal(made.data, golden.data, made.size);
    arena_close(&a);
    buffer_close(&made);
    buffer_close(&golden);
    buffer_close(&version);
}

static void commands_of_version_6_keep_their_bytes(void **)
{
    static const struct {
        enum command_type type;
        const char *hex;
    } rows[] = {
        {COMMAND_RELEASE, golden_command_release},
        {COMMAND_BACKUP_SCHEDULE, golden_command_backup_schedule},
        {COMMAND_TOKEN_CREATE, golden_command_token_create},
        {COMMAND_API_TOKEN_END, golden_command_api_token_end},
        {COMMAND_IMAGE_GC, golden_command_image_gc},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct arena a = {};
        struct command c = value_command(&a, rows[i].type);
        if (c.type == COMMAND_RELEASE) { /* Version 21 added it. */
            c.command_release.forget = false;
        }
        if (c.type == COMMAND_IMAGE_GC) { /* Version 20 added these. */
            c.command_image_gc.evict_bytes = 0;
            c.command_image_gc.evict_space = "";
        }
        if (c.type == COMMAND_TOKEN_CREATE) { /* Version 7 added these. */
            c.command_token_create.pool = "";
            c.command_token_create.uses = 0;
        }
        for (size_t k = 0;
             c.type == COMMAND_BACKUP_SCHEDULE && k < c.command_backup_schedule.spec_count; k++) {
            c.command_backup_schedule.spec[k].instance_role = false; /* Version 11 added it. */
        }
        command_is(&c, rows[i].hex);
        arena_close(&a);
    }
}

/* Only the fields that version 6 added, each with a value of its own. */
static void a_state_of_version_6_keeps_its_bytes(void **)
{
    struct state_token token = {.family = "a", .ended = "b"};
    struct state_user user = {.holder_ms = 1,
                              .since_ms = 2,
                              .family = "c",
                              .invited_by = "d",
                              .emergency_ms = 3,
                              .emergency_reason = "e"};
    struct state_api_token api_token = {.short_name = "f", .delegated = true};
    struct pair token_user = {.key = "g", .value = "h"};
    struct backup_spec backup = {.to = "i"};
    const struct state s = {.cluster_version = 6,
                            .tokens = &token,
                            .tokens_count = 1,
                            .users = &user,
                            .users_count = 1,
                            .api_tokens = &api_token,
                            .api_tokens_count = 1,
                            .token_users = &token_user,
                            .token_users_count = 1,
                            .backup = &backup,
                            .backup_count = 1,
                            .access_lowered_ms = 4,
                            .schedulers_most = 5};
    struct buffer made = {}, job = {};
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made, golden_state_6);
    assert_int_equal(state_job_encode(&(struct state_job){.release = 2}, &job).code, STATUS_OK);
    expect_bytes(&job, golden_state_job_6);
    buffer_close(&made);
    buffer_close(&job);
}

static void commands_of_version_7_keep_their_bytes(void **)
{
    struct scale_override override = {.bound = 1, .value = 2, .until_ms = 3};
    const struct digest digest = {{1}};
    const struct command scale = {
        .type = COMMAND_FUNCTION_SCALE,
        .command_function_scale = {
            .name = "a", .reset = true, .overrides = &override, .overrides_count = 1}};
    const struct command record = {
        .type = COMMAND_REVISION_RECORD,
        .command_revision_record = {
            .name = "a", .revision = digest, .proof = 2, .finished_order = 3}};
    const struct command rotate = {
        .type = COMMAND_API_TOKEN_ROTATE,
        .command_api_token_rotate = {
            .name = "a", .scope = "b", .hash = digest, .for_ms = 2, .overlap_ms = 3}};
    command_is(&scale, golden_command_function_scale);
    command_is(&record, golden_command_revision_record);
    command_is(&rotate, golden_command_api_token_rotate);
}

static void restarts_keep_their_bytes(void **)
{
    command_is(
        &(struct command){.type = COMMAND_FUNCTION_RESTART, .command_function_restart = {"a"}},
        "b20e030a0161");
}

static void invitations_keep_their_bytes(void **)
{
    command_is(&(struct command){.type = COMMAND_INVITATION_ACCEPT,
                                 .command_invitation_accept = {{{1}}, {{2}}, 3}},
               "d22346"
               "0a200100000000000000000000000000000000000000000000000000000000000000"
               "12200200000000000000000000000000000000000000000000000000000000000000"
               "1803");
}

static void release_moves_keep_their_bytes(void **)
{
    struct release_figures figures[] = {{1, 2, 3, 4}, {5, 6, 7, 8}};
    command_is(&(struct command){.type = COMMAND_RELEASE_MOVE,
                                 .command_release_move = {"a", 9, 2, 4, 1, 3, "b", figures, 2}},
               "820f240a0161100918022004280130033a01624208080110021803200442080805100618072008");
}

static void pools_and_machines_keep_their_bytes(void **)
{
    struct pair pair = {.key = "k", .value = "v"};
    struct machine_size size = {1, 2, 3, "a", 4, true, true, true, &pair, 1, .reads = 0};
    struct pool_spec spec = {"b", true, 5, 6, 7, 8, 9, 10, &size, &pair, 1, &pair, 1};
    struct state_pool pool = {&spec, &size, 1, 1, 2, true, true, 3, 4, 5};
    struct state_machine machine = {"c", "b", 1, 2, 3, true, 4, 5, 6, "d", "e"};
    command_is(&(struct command){.type = COMMAND_POOL_PUT, .command_pool_put = {&spec, 11}},
               golden_command_pool_put);
    command_is(&(struct command){.type = COMMAND_POOL_CHANGE, .command_pool_change = {"b", 2}},
               golden_command_pool_change);
    command_is(
        &(struct command){.type = COMMAND_POOL_LEARN, .command_pool_learn = {"b", 12, &size}},
        golden_command_pool_learn);
    command_is(&(struct command){.type = COMMAND_MACHINE_MOVE,
                                 .command_machine_move = {"c", "b", 2, 3, "d", "e", true}},
               golden_command_machine_move);
    const struct state s = {.cluster_version = 7,
                            .pools = &pool,
                            .pools_count = 1,
                            .machines = &machine,
                            .machines_count = 1};
    struct buffer made = {};
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made, golden_state_pools);
    buffer_close(&made);
}

static void pool_joins_and_labels_keep_their_bytes(void **)
{
    struct pair label = {.key = "b", .value = "c"};
    command_is(
        &(struct command){.type = COMMAND_NODE_LABEL, .command_node_label = {"a", &label, 1}},
        "b2040b0a016112060a0162120163");
    command_is(&(struct command){.type = COMMAND_TOKEN_CREATE,
                                 .command_token_create = {.pool = "a", .uses = 2}},
               "b201053a01614002");
    command_is(&(struct command){.type = COMMAND_TOKEN_USE, .command_token_use = {.join_key = "a"}},
               "ba01032a0161");
    struct state_node node = {.labels = &label, .labels_count = 1};
    struct state_token token = {.pool = "a", .uses = 1, .uses_max = 2};
    struct state_pool_certificate certificate = {.name = "a", .family = 3, .join_key = "b"};
    const struct state s = {.cluster_version = 7,
                            .nodes = &node,
                            .nodes_count = 1,
                            .tokens = &token,
                            .tokens_count = 1,
                            .pool_certificates = &certificate,
                            .pool_certificates_count = 1,
                            .pool_family_first = 3,
                            .pool_family_next = 4};
    struct buffer made = {};
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made,
                 "220852060a01621201632a07520161580160028001079203080a016110031a0162980303a00304");
    buffer_close(&made);
}

/* Only the fields that version 7 added. */
static void a_state_of_version_7_keeps_its_bytes(void **)
{
    struct schedule_spec schedule = {.zone_exceptions = "b"};
    struct function_spec spec = {.idle_auto = true,
                                 .warm = "a",
                                 .scale_buffer = 6,
                                 .schedules = &schedule,
                                 .schedules_count = 1};
    struct state_revision revision = {.spec = &spec, .proof = 3, .order = 5, .rolled_back = true};
    struct scale_override override = {.bound = 1, .value = 3, .until_ms = 4};
    struct state_function function = {.revisions = &revision,
                                      .revisions_count = 1,
                                      .finished_order = 1,
                                      .created_ms = 2,
                                      .overrides = &override,
                                      .overrides_count = 1};
    struct state_api_token api_token = {.replaced = true};
    const struct state s = {.cluster_version = 7,
                            .functions = &function,
                            .functions_count = 1,
                            .api_tokens = &api_token,
                            .api_tokens_count = 1};
    struct buffer made = {};
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made, golden_state_7);
    buffer_close(&made);
}

static void access_commands_of_version_8_keep_their_bytes(void **)
{
    const struct digest digest = {{1}};
    struct pair pair = {.key = "k", .value = "v"};
    struct text text = {.text = "t"};
    command_is(&(struct command){.type = COMMAND_NAMESPACE_PUT,
                                 .command_namespace_put = {.is_private = true, .gvisor = true}},
               "c2020418012001");
    command_is(
        &(struct command){.type = COMMAND_NAMESPACE_SET, .command_namespace_set = {"a", "b", "c"}},
        "b20a090a01611201621a0163");
    command_is(
        &(struct command){.type = COMMAND_ACCESS_KEEP, .command_access_keep = {2, "a", "b", true}},
        "ba0a0a08021201611a01622001");
    command_is(
        &(struct command){.type = COMMAND_SSO_SET, .command_sso_set = {&pair, 1, &pair, 1, true}},
        "8a04120a060a016b12017612060a016b1201761801");
    command_is(&(struct command){.type = COMMAND_SSO_USER, .command_sso_user = {"a", 2, "b"}},
               "9204080a016110021a0162");
    command_is(
        &(struct command){.type = COMMAND_SSO_LOGIN,
                          .command_sso_login = {"a", "b", &text, 1, "c", digest, "d", 2, "e"}},
        "9a04380a01611201621a030a01742201632a20010000000000000000000000000000000000000000"
        "00000000000000000000003201643802420165");
}

static void vulnerability_commands_keep_their_bytes(void **)
{
    const struct digest digest = {{1}};
    const struct bytes bytes = bytes_of("i", 1);
    struct vuln_match match = {"a", "b", "c", "d", "e", "f", 2, true};
    struct vuln_report report = {digest, &match, 1, 3, true, 4};
    command_is(&(struct command){.type = COMMAND_NODE_INVENTORY,
                                 .command_node_inventory = {"a", digest, bytes}},
               "b209280a016112200100000000000000000000000000000000000000000000000000000000000000"
               "1a0169");
    command_is(&(struct command){.type = COMMAND_VULN_REPORT, .command_vuln_report = {&report}},
               "ba09420a400a20010000000000000000000000000000000000000000000000000000000000000012"
               "160a01611201621a01632201642a016532016638024001180320012804");
    command_is(&(struct command){.type = COMMAND_VULN_SCAN, .command_vuln_scan = {"a"}},
               "c209030a0161");
    command_is(&(struct command){.type = COMMAND_VULN_DECISION,
                                 .command_vuln_decision = {"a", "b", "c", true, 2, 3, "d"}},
               "ca09120a01611201621a01632001280230033a0164");
}

/* Only the fields that version 8 added. */
static void layers_and_lineages_keep_their_bytes(void **)
{
    struct pair pair = {.key = "k", .value = "v"};
    struct text text = {.text = "t"};
    const struct bytes bytes = bytes_of("i", 1);
    struct text python = {.text = "p"}, conda = {.text = "c"}, debian = {.text = "d"},
                npm = {.text = "n"};
    struct function_spec spec = {.packages_python = &python,
                                 .packages_python_count = 1,
                                 .packages_conda = &conda,
                                 .packages_conda_count = 1,
                                 .packages_debian = &debian,
                                 .packages_debian_count = 1,
                                 .packages_npm = &npm,
                                 .packages_npm_count = 1,
                                 .layers = &pair,
                                 .layers_count = 1,
                                 .calls = &text,
                                 .calls_count = 1};
    struct image_spec image = {.space = "a"};
    struct lineage lineage = {.function = "a", .depth = 3, .detached = true};
    memset(&lineage.parent, 2, sizeof lineage.parent);
    command_is(&(struct command){.type = COMMAND_DEPLOY,
                                 .command_deploy = {.spec = &spec, .inventory = bytes}},
               "82012c0a279203030a01709a03030a0163a203030a0164aa03030a016eb203060a016b120176ba03"
               "030a0174520169");
    command_is(&(struct command){.type = COMMAND_IMAGE_PUT,
                                 .command_image_put = {.spec = &image, .inventory = bytes}},
               "a202080a03420161520169");
    command_is(&(struct command){.type = COMMAND_SPAWN,
                                 .command_spawn = {.lineage = &lineage, .lineage_count = 1}},
               "e2011c8201190a100202020202020202020202020202020212016118032001");
    struct buffer job = {};
    assert_int_equal(
        state_job_encode(&(struct state_job){.lineage = &lineage, .lineage_count = 1}, &job).code,
        STATUS_OK);
    expect_bytes(&job, "8a02190a100202020202020202020202020202020212016118032001");
    buffer_close(&job);
}

/* Only the fields that version 8 added. */
static void a_state_of_version_8_keeps_its_bytes(void **)
{
    const struct digest digest = {{1}};
    struct pair pair = {.key = "k", .value = "v"};
    struct text text = {.text = "t"};
    const struct bytes bytes = bytes_of("i", 1);
    struct state_namespace space = {
        .is_private = true, .gvisor = true, .opened_ms = 2, .opened = "a"};
    struct state_binding binding = {.used_ms = 3, .reviewed_ms = 4, .reviewed_by = "b"};
    struct state_api_token token = {.reviewed_ms = 5, .reviewed_by = "c"};
    struct state_use use = {.binding = 6};
    struct state_sso_user user = {"a", "b", "c", &text, 1, "d", "e", 2, 3, nullptr, 0};
    struct state_sso_nonce nonce = {digest, 4};
    struct state_sso sso = {&pair, 1, 7, &user, 1, &nonce, 1};
    struct state_inventory inventory = {bytes, "a", 2, true, 3, 4};
    struct state_inventory_use subject = {2, "a", digest, "b", digest, 3};
    struct state_finding finding = {"a", "b", "c", "d",  "e", "f", "g", "h",  bytes,
                                    2,   3,   4,   true, 5,   6,   7,   true, 8,
                                    "j", 9,   "k", 10,   "l", "m", 0};
    struct state_vulns vulns = {&inventory, 1, &subject, 1, &finding, 1, 2, "a", "b", 3};
    const struct state s = {.cluster_version = 8,
                            .access_reviews_ms = 9,
                            .namespaces = &space,
                            .namespaces_count = 1,
                            .bindings = &binding,
                            .bindings_count = 1,
                            .api_tokens = &token,
                            .api_tokens_count = 1,
                            .uses = &use,
                            .uses_count = 1,
                            .sso = &sso,
                            .sso_count = 1,
                            .vulns = &vulns,
                            .vulns_count = 1};
    struct buffer made = {};
    assert_int_equal(state_encode(&s, &made).code, STATUS_OK);
    expect_bytes(&made,
                 "800108aa0109180120012802320161ba0107480350045a0162ca010560056a0163d201022806d002"
                 "09ea024a0a060a016b12017610071a180a01611201621a016322030a01742a016432016538024003"
                 "22240a2001000000000000000000000000000000000000000000000000000000000000001004b209"
                 "b2010a0e0a01691201611802200128033004124e08021201611a2001000000000000000000000000"
                 "000000000000000000000000000000000000002201622a2001000000000000000000000000000000"
                 "0000000000000000000000000000000030031a460a01611201621a01632201642a01653201663a01"
                 "674201684a01695002580360046801700578068001078801019001089a01016aa00109aa01016bb0"
                 "010aba01016cc201016d20022a01613201623803");
    buffer_close(&made);
}

/* The numbers of an envelope of nothing but a hello, as the protobuf specification says they
 * are. */
static void a_plain_hello_is_as_the_specification_says(void **)
{
    struct buffer made = {};
    const struct message m = {.type = MESSAGE_HELLO,
                              .request = 5,
                              .hello = {.version_min = 1, .version_max = 1, .build = "b"}};
    assert_int_equal(message_encode(&m, &made).code, STATUS_OK);
    expect_bytes(&made, "0801"     /* version 1 */
                        "1005"     /* request 5 */
                        "820107"   /* field 16, 7 bytes */
                        "08011001" /* version_min 1, version_max 1 */
                        "1a0162"); /* build "b" */
    buffer_close(&made);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hello_keeps_its_bytes),
        cmocka_unit_test(a_hello_without_a_word_on_members_is_read),
        cmocka_unit_test(a_hello_without_a_cluster_id_is_read),
        cmocka_unit_test(call_keeps_its_bytes),
        cmocka_unit_test(call_reply_keeps_its_bytes),
        cmocka_unit_test(invoke_keeps_its_bytes),
        cmocka_unit_test(result_keeps_its_bytes),
        cmocka_unit_test(a_result_that_cannot_be_final_is_read),
        cmocka_unit_test(node_register_keeps_its_bytes),
        cmocka_unit_test(a_registration_without_gpus_is_read),
        cmocka_unit_test(a_registration_without_a_word_on_images_is_read),
        cmocka_unit_test(a_registration_without_a_clock_is_read),
        cmocka_unit_test(a_registration_without_shares_is_read),
        cmocka_unit_test(command_deploy_keeps_its_bytes),
        cmocka_unit_test(state_keeps_its_bytes),
        cmocka_unit_test(a_state_of_version_2_says_so_and_is_the_same_otherwise),
        cmocka_unit_test(commands_of_version_6_keep_their_bytes),
        cmocka_unit_test(a_state_of_version_6_keeps_its_bytes),
        cmocka_unit_test(commands_of_version_7_keep_their_bytes),
        cmocka_unit_test(restarts_keep_their_bytes),
        cmocka_unit_test(invitations_keep_their_bytes),
        cmocka_unit_test(release_moves_keep_their_bytes),
        cmocka_unit_test(pools_and_machines_keep_their_bytes),
        cmocka_unit_test(pool_joins_and_labels_keep_their_bytes),
        cmocka_unit_test(a_state_of_version_7_keeps_its_bytes),
        cmocka_unit_test(access_commands_of_version_8_keep_their_bytes),
        cmocka_unit_test(vulnerability_commands_keep_their_bytes),
        cmocka_unit_test(layers_and_lineages_keep_their_bytes),
        cmocka_unit_test(a_state_of_version_8_keeps_its_bytes),
        cmocka_unit_test(a_plain_hello_is_as_the_specification_says),
    };
    return cmocka_run_group_tests_name("proto golden bytes", tests, nullptr, nullptr);
}
