/* When a scheduler looks for missing chunks, whom it asks, and when its store counts as complete.
 * The server has a loop, two other members and no links. */
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "tests/unit/config/folder.h"
#include "tests/unit/scheduler/world.h"

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

static struct fixture {
    struct world *world;
    struct folder folder;
    uv_loop_t loop;
    struct server server;
    struct session peers[2];
    struct digest chunk; /* of function "f" */
    char path[PATH_BYTES];
    uint64_t now_us;
    bool no_space, essential;
    uint64_t asked, request; /* the peer and the number of the open request; 0: none */
} f;

/* The linker puts these in the place of the server's functions. */
struct core_time test_now(const struct server *s) __asm__("__wrap_server_now");
void test_send(struct server *s, struct session *to,
               const struct message *m) __asm__("__wrap_session_send");
void test_put(struct server *s, uint64_t peer, uint64_t request, const struct digest *digest,
              struct bytes data, bool essential) __asm__("__wrap_chunk_queue_put");

struct core_time test_now(const struct server *)
{
    return (struct core_time){.mono_us = f.now_us};
}

void test_send(struct server *, struct session *to, const struct message *m)
{
    assert_memory_equal(&m->chunk_get.digest, &f.chunk, sizeof f.chunk);
    f.asked = to->handle;
    f.request = m->request;
}

void test_put(struct server *s, uint64_t, uint64_t, const struct digest *digest, struct bytes data,
              bool essential)
{
    f.essential = essential;
    (void)!status_is_ok(chunk_store_put(s->chunks, digest, data, nullptr));
}

static int setup(void **state)
{
    const struct bytes data = bytes_of("code", 4);
    char hex[DIGEST_STRING_BYTES];
    (void)world_setup_led(state);
    f = (struct fixture){.world = *state, .server = {.loop = &f.loop, .schedulers = f.peers}};
    f.server.core = f.world->core;
    assert_int_equal(uv_loop_init(&f.loop), 0);
    folder_open(&f.folder);
    folder_path(&f.folder, "chunks", f.path);
    assert_int_equal(chunk_store_open(&f.server.chunks, f.path, 1 << 20, nullptr).code, STATUS_OK);
    assert_int_equal(chunk_pull_open(&f.server, nullptr).code, STATUS_OK);
    assert_int_equal(digest_of(&data, 1, &f.chunk).code, STATUS_OK);
    test_put(&f.server, 0, 0, &f.chunk, data, false);
    digest_format(&f.chunk, hex);
    (void)snprintf(f.path, sizeof f.path, "%s/chunks/%.2s/%s", f.folder.path, hex, hex + 2);
    f.world->spec.chunks = bytes_of(&f.chunk, sizeof f.chunk);
    world_deploy(f.world, "f", 2);
    for (size_t i = 0; i < 2; i++) {
        struct session *p = &f.peers[i];
        *p = (struct session){.handle = i + 1, .hello = true};
        HASH_ADD(hh, f.server.sessions, handle, sizeof p->handle, p);
        f.server.outbound[i] = (struct outbound){.used = true, .sessions = {p, p}};
    }
    return 0;
}

static int teardown(void **state)
{
    HASH_CLEAR(hh, f.server.sessions);
    chunk_pull_close(&f.server);
    chunk_store_close(f.server.chunks);
    folder_close(&f.folder);
    assert_int_equal(uv_loop_close(&f.loop), 0);
    return world_teardown(state);
}

static uint64_t applied(void)
{
    return core_catalog(f.server.core)->index;
}

static struct member_report report(void)
{
    struct member_report r = {.complete_index = applied()};
    chunk_pull_report(&f.server, &r);
    return r;
}

/* Returns whether the store is complete after so many seconds and a scan, if one is due. */
static bool complete_after(uint64_t seconds)
{
    f.now_us += seconds * 1000000;
    chunk_pull_tick(&f.server, applied(), !f.no_space);
    (void)uv_run(&f.loop, UV_RUN_DEFAULT);
    return report().complete_index == applied();
}

static void answer(uint64_t peer, enum status_code code, const char *data)
{
    assert_int_equal(f.asked, peer);
    f.asked = 0;
    const struct message m = {
        .type = MESSAGE_CHUNK_DATA,
        .request = f.request,
        .chunk_data = {.code = code, .digest = f.chunk, .data = bytes_of(data, strlen(data))}};
    chunk_pull_receive(&f.server, &m);
}

static void only_commands_that_name_chunks_cause_a_scan(void **state)
{
    assert_int_equal(report().complete_index, 0);
    assert_true(complete_after(0));
    assert_int_equal(unlink(f.path), 0);
    user_spawn(*state, 1, 1, &(struct spawn){.function = "f"});
    assert_true(complete_after(2));
    const uint64_t before = applied();
    world_deploy(*state, "g", 3);
    assert_int_equal(report().complete_index, before);
    assert_false(complete_after(0));
    assert_int_equal(report().complete_index, before);
    answer(1, STATUS_OK, "code");
    assert_true(complete_after(0));
}

static void a_replaced_state_is_scanned_in_full(void **)
{
    assert_true(complete_after(0));
    assert_int_equal(unlink(f.path), 0);
    chunk_pull_restored(&f.server);
    assert_int_equal(report().complete_index, 0);
    assert_false(complete_after(0));
    assert_int_equal(report().chunks_missing, 1);
}

static void a_deleted_file_is_noticed_within_an_hour(void **)
{
    assert_true(complete_after(0));
    assert_int_equal(unlink(f.path), 0);
    assert_true(complete_after(3599));
    assert_false(complete_after(1));
}

static void a_damaged_chunk_comes_from_any_member(void **)
{
    struct buffer data = {};
    assert_true(complete_after(0));
    assert_int_equal(truncate(f.path, 1), 0);
    assert_int_equal(chunk_store_get(f.server.chunks, &f.chunk, &data, nullptr).code,
                     STATUS_CORRUPT);
    buffer_close(&data);
    assert_false(complete_after(2));
    answer(1, STATUS_OK, "wrong");
    assert_false(complete_after(2));
    answer(1, STATUS_NOT_FOUND, "");
    answer(2, STATUS_OK, "code");
    assert_true(complete_after(2));
    assert_int_equal(report().chunks_missing, 0);
}

static void a_chunk_is_lost_once_all_members_have_said_so(void **)
{
    assert_int_equal(unlink(f.path), 0);
    assert_false(complete_after(0));
    assert_false(complete_after(20)); /* The first member does not answer. */
    answer(2, STATUS_NOT_FOUND, "");
    assert_false(complete_after(2));
    answer(1, STATUS_NOT_FOUND, "");
    answer(2, STATUS_CORRUPT, "");
    assert_true(complete_after(2));
    assert_int_equal(report().chunks_lost, 1);
    assert_non_null(strstr(chunk_pull_lost_owners(&f.server), "function f (revision "));
    const struct digests *lost = chunk_pull_lost_revisions(&f.server);
    assert_non_null(digests_find(lost, &core_catalog(f.server.core)->functions->current));
    answer(1, STATUS_OK, "code");
    assert_true(complete_after(5));
    assert_int_equal(lost->count, 0);
    assert_int_equal(report().chunks_lost, 0);
}

static void without_space_only_chunk_lists_are_stored(void **state)
{
    struct image_spec image = {
        .name = "a", .workdir = "", .bytes = 1, .lists = bytes_of(&f.chunk, sizeof f.chunk)};
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}};
    f.no_space = true;
    assert_int_equal(unlink(f.path), 0);
    assert_false(complete_after(0));
    answer(1, STATUS_OK, "code");
    assert_false(chunk_store_has(f.server.chunks, &f.chunk));
    assert_int_equal(world_apply(*state, &put).code, STATUS_OK);
    assert_false(complete_after(2));
    answer(1, STATUS_OK, "code");
    assert_true(f.essential && chunk_store_has(f.server.chunks, &f.chunk));
}

/* Reading a directory gives an I/O error. */
static void an_unreadable_chunk_is_fetched_and_its_file_stays(void **)
{
    struct buffer data = {};
    assert_true(unlink(f.path) == 0 && mkdir(f.path, 0700) == 0);
    assert_true(complete_after(0));
    assert_int_equal(chunk_store_get(f.server.chunks, &f.chunk, &data, nullptr).code,
                     STATUS_CORRUPT);
    buffer_close(&data);
    assert_false(complete_after(2));
    assert_int_equal(rmdir(f.path), 0);
    answer(1, STATUS_OK, "code");
    assert_true(complete_after(2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_commands_that_name_chunks_cause_a_scan),
        TEST(without_space_only_chunk_lists_are_stored),
        TEST(an_unreadable_chunk_is_fetched_and_its_file_stays),
        TEST(a_replaced_state_is_scanned_in_full),
        TEST(a_deleted_file_is_noticed_within_an_hour),
        TEST(a_damaged_chunk_comes_from_any_member),
        TEST(a_chunk_is_lost_once_all_members_have_said_so),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
