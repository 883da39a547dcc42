/* What a namespace's uploads and deploys may take of a scheduler. The server here has no links,
 * so no deploy finds its majority until a test gives it one. */
#include "common/store/image_name.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/chunk_sweep.h"
#include "scheduler/server/deploy/open_uploads.h"
#include "tests/unit/config/folder.h"
#include "tests/unit/scheduler/five_members.h"
#include "tests/unit/scheduler/namespace_kit.h"

enum { BYTES = 1000, LONG_AGO_S = 1 };

static struct fixture {
    struct world *world;
    struct folder folder;
    struct scheduler_config config;
    uv_loop_t loop; /* for the threads that work on chunks */
    struct server server;
    struct session user;
    enum status_code code; /* of the last reply, with its text in msg; UNKNOWN: none yet */
} f;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(server_now) __wrap_server_now;
__typeof__(session_send) __wrap_session_send;
__typeof__(session_reply) __wrap_session_reply;
__typeof__(session_reply_detail) __wrap_session_reply_detail;

/* The world's time lies before that of any file that the store writes or renews. */
struct core_time __wrap_server_now(const struct server *)
{
    return f.world->now;
}

void __wrap_session_send(struct server *, struct session *, const struct message *m)
{
    assert_int_equal(m->type, MESSAGE_CHUNK_MISSING);
    f.code = m->chunk_missing.digests.size == 0 ? STATUS_OK : STATUS_NOT_FOUND;
}

void __wrap_session_reply(struct server *, struct session *, uint64_t request,
                          enum status_code code, const char *text)
{
    note_done(&f.code, status_of(code), text, request);
}

void __wrap_session_reply_detail(struct server *s, uint64_t, uint64_t request, struct status status,
                                 const char *text, uint64_t, struct bytes)
{
    __wrap_session_reply(s, nullptr, request, status.code, text);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static int setup_server(void **state)
{
    char path[PATH_BYTES];
    (void)setup(state);
    f = (struct fixture){.world = *state,
                         .config = {.chunk_bytes_max = STORE_CHUNKS * BYTES},
                         .user = {.handle = 1, .who = {.role = ROLE_USER, .name = {"user1"}}}};
    f.server.core = f.world->core;
    f.server.config = &f.config;
    f.server.replica = five_members_new();
    assert_int_equal(uv_loop_init(&f.loop), 0);
    f.server.loop = f.server.chunk_lookups.loop = &f.loop;
    assert_int_equal(chunk_queue_open(&f.server, nullptr).code, STATUS_OK);
    assert_int_equal(chunk_pull_open(&f.server, nullptr).code, STATUS_OK);
    folder_open(&f.folder);
    assert_int_equal(chunk_store_open(&f.server.chunks, folder_path(&f.folder, "chunks", path),
                                      f.config.chunk_bytes_max, nullptr)
                         .code,
                     STATUS_OK);
    return 0;
}

static void threads_finish(void)
{
    const struct server *s = &f.server;
    while (s->proofs.running != nullptr || s->chunk_lookups.batch_count > 0 ||
           (s->collector.sweep != nullptr && s->collector.sweep->running)) {
        (void)uv_run(&f.loop, UV_RUN_ONCE);
    }
}

static int teardown_server(void **state)
{
    deploys_tick(&f.server, UINT64_MAX);
    five_members_free(f.server.replica);
    open_uploads_close(&f.server);
    HASH_CLEAR(hh, f.server.sessions);
    chunk_pull_close(&f.server);
    chunk_queue_close(&f.server);
    assert_int_equal(uv_loop_close(&f.loop), 0);
    chunk_store_close(f.server.chunks);
    folder_close(&f.folder);
    return world_teardown(state);
}

/* ---- Chunks ---- */

/* Good until the next call. */
static struct chunk_put chunk_n(const char *space, unsigned n)
{
    static char data[BYTES];
    struct chunk_put put = {.data = bytes_of(data, sizeof data),
                            .function = name_of(space, "/", n)};
    memset(data, 0, sizeof data);
    (void)snprintf(data, sizeof data, "%s", put.function);
    assert_int_equal(digest_of(&put.data, 1, &put.digest).code, STATUS_OK);
    return put;
}

static enum status_code chunk_put(struct world *w, const char *space, unsigned n)
{
    chunks_receive(&f.server, &f.user,
                   &(struct message){.type = MESSAGE_CHUNK_PUT, .chunk_put = chunk_n(space, n)});
    (void)uv_run(&f.loop, UV_RUN_DEFAULT);
    world_commit(w);
    return f.code;
}

static enum status_code chunk_query(struct world *, const char *space, unsigned n)
{
    const struct digest d = chunk_n(space, n).digest;
    chunks_receive(
        &f.server, &f.user,
        &(struct message){.type = MESSAGE_CHUNK_QUERY,
                          .chunk_query = {.digests = bytes_of(&d, sizeof d), .function = ""}});
    threads_finish();
    return f.code;
}

/* Lets so much time pass that the first chunks of shop no longer count, and can be collected. */
static void shop_ages(struct world *w, unsigned count)
{
    const struct timespec old[2] = {{.tv_sec = LONG_AGO_S}, {.tv_sec = LONG_AGO_S}};
    for (unsigned n = 0; n < count; n++) {
        const struct digest d = chunk_n("shop", n).digest;
        char hex[DIGEST_STRING_BYTES], name[128], path[PATH_BYTES];
        digest_format(&d, hex);
        (void)snprintf(name, sizeof name, "chunks/%.2s/%s", hex, hex + 2);
        assert_int_equal(utimensat(AT_FDCWD, folder_path(&f.folder, name, path), old, 0), 0);
    }
    world_tick(w, 2 * UPLOADS_GRACE_MS);
}

static void collector_run(void)
{
    chunk_collector_tick(&f.server, 1, f.world->now.mono_us);
    threads_finish();
}

/* A pass that would remove the first chunk of shop has copied the catalog. */
static struct chunk_sweep *sweep_begin(struct world *w)
{
    shop_ages(w, 1);
    struct chunk_sweep *sweep = mem_must(chunk_sweep_new(f.server.chunks, w->now.unix_ms));
    assert_int_equal(chunk_sweep_copy(sweep, catalog(w)).code, STATUS_OK);
    return sweep;
}

static void sweep_finish(struct chunk_sweep *sweep)
{
    chunk_sweep_run(sweep);
    assert_true(sweep->unnamed.count > 0);
    chunk_sweep_free(sweep);
}

static void collect(struct world *w)
{
    assert_int_equal(apply(w, (struct command){.type = COMMAND_IMAGE_GC}), STATUS_OK);
    collector_run();
}

static void user_is_of_shop(struct world *w)
{
    const struct identity who = {.role = ROLE_USER, .name = {"token.shop-n0"}};
    const struct digest hash = digest_n("shop", 0);
    assert_int_equal(add_api_token(w, "shop", 0), STATUS_OK);
    f.user.handle = 2;
    HASH_ADD(hh, f.server.sessions, handle, sizeof f.user.handle, &f.user);
    core_token_open(w->core, 2, &who, &hash);
}

static void renewed_chunks_go_on_counting(void **state)
{
    struct world *w = *state;
    enum status_code (*const renew[])(struct world *, const char *, unsigned) = {chunk_query,
                                                                                 chunk_put};
    user_is_of_shop(w);
    assert_int_equal(fill(w, "shop", chunk_put), 30);
    for (size_t k = 0; k < 2; k++) {
        shop_ages(w, 30);
        for (unsigned n = 0; n < 60; n++) {
            assert_int_equal(renew[k](w, "shop", n / 2), STATUS_OK);
        }
        assert_int_equal(chunk_put(w, "shop", 30), STATUS_LIMIT);
        collect(w);
        assert_int_equal(chunk_store_bytes(f.server.chunks), 30 * BYTES);
    }
}

static void no_more_is_renewed_than_the_namespace_may_have(void **state)
{
    struct world *w = *state;
    user_is_of_shop(w);
    assert_int_equal(fill(w, "shop", chunk_put), 30);
    shop_ages(w, 30);
    for (unsigned n = 30; n < 37; n++) {
        assert_int_equal(chunk_put(w, "shop", n), STATUS_OK);
    }
    for (unsigned n = 0; n < 30; n++) {
        assert_int_equal(chunk_query(w, "shop", n), STATUS_OK);
    }
    collect(w);
    assert_in_range(chunk_store_bytes(f.server.chunks), 7 * BYTES, 30 * BYTES);
}

/* ---- Deploys ---- */

/* OK: the deploy is in progress. */
static enum status_code deploy_begin(struct world *, const char *space, unsigned n)
{
    const struct digest d = chunk_n("shop", 0).digest;
    struct function_spec spec = {.name = name_of(space, "/", n),
                                 .runtime = "python",
                                 .handler = "f.py:f",
                                 .cpu_millis = 500,
                                 .memory_bytes = 256 << 20,
                                 .processes_max = 64,
                                 .scale_max = 1,
                                 .concurrency = 1,
                                 .idle_ms = 60000,
                                 .queue_max = 1000,
                                 .timeout_ms = 300000,
                                 .startup_timeout_ms = 60000,
                                 .chunks = bytes_of(&d, sizeof d),
                                 .package_bytes = BYTES};
    f.code = STATUS_UNKNOWN;
    deploys_receive(&f.server, &f.user,
                    &(struct message){.type = MESSAGE_DEPLOY, .deploy = {.spec = &spec}});
    threads_finish();
    return f.code == STATUS_UNKNOWN ? STATUS_OK : f.code;
}

static void a_majority_gets_the_code(struct world *w)
{
    f.server.outbound[2] = (struct outbound){.used = true, .member_id = 2};
    for (struct deploy_job *job = f.server.deploys; job != nullptr; job = job->hh.next) {
        job->peers[2].have = job->digests.count;
    }
    deploys_tick(&f.server, 0);
    world_commit(w);
    assert_null(f.server.deploys);
}

static void deploys_in_progress_leave_capacity(void **state)
{
    struct world *w = *state;
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    assert_int_equal(fill(w, "shop", deploy_begin), DEPLOYS_MAX);
    said("64 deploys are in progress in namespace shop");
    assert_int_equal(fill(w, "bank", deploy_begin), DEPLOYS_MAX / 2);
    a_majority_gets_the_code(w);
    assert_non_null(catalog_function_find(catalog(w), "bank/n31"));
    assert_int_equal(deploy_begin(w, "shop", 99), STATUS_OK);
}

/* Of the largest size, in the smallest chunks. CONFLICT: it is admitted, and lacks its chunks. */
static enum status_code largest_image_begin(const char *space)
{
    static const struct digest lists[IMAGE_CONTENT_LISTS_MAX];
    struct image_spec spec = {.name = "big",
                              .space = space,
                              .workdir = "",
                              .digest = {{1}},
                              .bytes = IMAGE_SMALL_BYTES_MAX,
                              .content_lists = bytes_of(lists, sizeof lists),
                              .content_chunks = IMAGE_CONTENT_CHUNKS_MAX};
    f.code = STATUS_UNKNOWN;
    image_put_receive(
        &f.server, &f.user,
        &(struct message){.type = MESSAGE_IMAGE_PUT, .image_put = {.spec = &spec, .function = ""}});
    if (f.code == STATUS_UNKNOWN) {
        threads_finish();
    }
    return f.code;
}

static void no_client_puts_a_step_or_a_saved_sandbox(void **)
{
    struct image_spec specs[] = {{.name = LAYER_STEP_NAME, .space = "shop"},
                                 {.name = LAYER_SAVED_NAME, .space = "shop"}};
    for (size_t k = 0; k < 2; k++) {
        const struct message m = {.type = MESSAGE_IMAGE_PUT,
                                  .image_put = {.spec = &specs[k], .function = ""}};
        image_put_receive(&f.server, &f.user, &m);
        assert_int_equal(f.code, STATUS_INVALID);
        assert_non_null(strstr(msg.text, "is reserved"));
    }
}

static void chunks_in_progress_leave_capacity(void **state)
{
    struct world *w = *state;
    assert_int_equal(largest_image_begin("shop"), STATUS_CONFLICT);
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    assert_int_equal(deploy_begin(w, "shop", 0), STATUS_OK);
    while (f.server.deploys->digests.count <= IMAGE_CONTENT_CHUNKS_MAX) {
        CHECK(status_is_ok(digests_add(&f.server.deploys->digests, &(struct digest){{1}})));
    }
    assert_int_equal(largest_image_begin("shop"), STATUS_LIMIT);
    said("too many chunks of images");
    assert_int_equal(largest_image_begin("bank"), STATUS_CONFLICT);
}

static struct digest list_of_one(struct digest chunk, bool by_content)
{
    struct image_chunk only = {.digest = chunk, .size = BYTES};
    struct buffer list = {};
    struct digest d;
    assert_int_equal(
        image_map_list(&(struct image_map){BYTES, by_content, &only, 1}, 0, &list).code, STATUS_OK);
    const struct bytes data = bytes_of(list.data, list.size);
    assert_int_equal(digest_of(&data, 1, &d).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f.server.chunks, &d, data, nullptr).code, STATUS_OK);
    buffer_close(&list);
    return d;
}

/* No reply comes before the loop turns. */
static void image_begin(const struct digest *list, uint64_t bytes, uint32_t chunks)
{
    const struct digest fixed = list_of_one(chunk_n("shop", 0).digest, false);
    struct digest lists[IMAGE_CONTENT_LISTS_MAX];
    const size_t count = (chunks - 1) / IMAGE_CONTENT_LIST_CHUNKS + 1;
    for (size_t i = 0; i < count; i++) {
        lists[i] = *list;
    }
    struct image_spec spec = {.name = "a",
                              .space = "shop",
                              .workdir = "",
                              .digest = chunk_n("shop", 0).digest,
                              .bytes = bytes,
                              .lists = bytes_of(&fixed, chunks == 1 ? sizeof fixed : 0),
                              .content_lists = bytes_of(lists, count * sizeof lists[0]),
                              .content_chunks = chunks};
    f.code = STATUS_UNKNOWN;
    image_put_receive(
        &f.server, &f.user,
        &(struct message){.type = MESSAGE_IMAGE_PUT, .image_put = {.spec = &spec, .function = ""}});
    assert_int_equal(f.code, STATUS_UNKNOWN);
}

static void the_lists_of_an_image_are_read_off_the_loop(void **)
{
    const struct digest list = list_of_one(chunk_n("shop", 0).digest, true);
    image_begin(&list, IMAGE_SMALL_BYTES_MAX, IMAGE_CONTENT_CHUNKS_MAX);
    image_begin(&list, BYTES + 1, 1);
    assert_int_equal(largest_image_begin("shop"), STATUS_LIMIT);
    threads_finish();
    assert_null(f.server.deploys);
    said("the image's chunk lists do not fit its size");
}

static enum status_code newer_form_put(const char *name, bool named_by_lists)
{
    struct image_chunk only = {.digest = chunk_n("shop", 0).digest, .size = BYTES};
    const struct digest list = list_of_one(only.digest, true);
    struct image_spec spec = {.name = name,
                              .space = "shop",
                              .workdir = "",
                              .digest = only.digest,
                              .bytes = BYTES,
                              .content_lists = bytes_of(&list, sizeof list),
                              .content_chunks = 1};
    if (named_by_lists) {
        const struct image_map map = {BYTES, true, &only, 1};
        assert_int_equal(image_name_of_map(&map, &spec.digest).code, STATUS_OK);
    }
    image_put_receive(
        &f.server, &f.user,
        &(struct message){.type = MESSAGE_IMAGE_PUT, .image_put = {.spec = &spec, .function = ""}});
    threads_finish();
    return f.code;
}

/* CONFLICT means that the leader waits for the chunk. */
static void an_image_needs_no_chunks_of_fixed_size(void **)
{
    assert_int_equal(newer_form_put("a", false), STATUS_CONFLICT);
    assert_int_equal(newer_form_put(LAYER_NAME_PREFIX "python", false), STATUS_CONFLICT);
    assert_int_equal(newer_form_put(LAYER_NAME_PREFIX "python", true), STATUS_CONFLICT);
}

static void a_damaged_list_is_removed(void **)
{
    char hex[DIGEST_STRING_BYTES], name[128], path[PATH_BYTES];
    const struct digest list = list_of_one(chunk_n("shop", 0).digest, true);
    digest_format(&list, hex);
    (void)snprintf(name, sizeof name, "chunks/%.2s/%s", hex, hex + 2);
    assert_int_equal(truncate(folder_path(&f.folder, name, path), 1), 0);
    image_begin(&list, BYTES, 1);
    threads_finish();
    assert_int_equal(f.code, STATUS_CONFLICT);
    assert_false(chunk_store_has(f.server.chunks, &list));
}

static void a_collection_under_way_spares_an_image_once_it_is_listed(void **state)
{
    struct world *w = *state;
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    const struct digest chunk = chunk_n("shop", 0).digest, list = list_of_one(chunk, true);
    struct chunk_sweep *sweep = sweep_begin(w);
    image_begin(&list, BYTES, 1);
    threads_finish();
    sweep_finish(sweep);
    assert_true(chunk_store_has(f.server.chunks, &chunk));
}

static void only_the_same_file_replaces_the_chunks_of_a_shared_image(void **state)
{
    struct world *w = *state;
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    assert_int_equal(chunk_put(w, "shop", 1), STATUS_OK);
    const struct digest file = chunk_n("shop", 0).digest, fixed = list_of_one(file, false);
    struct image_spec spec = {.name = "base",
                              .space = "",
                              .workdir = "",
                              .digest = file,
                              .bytes = BYTES,
                              .lists = bytes_of(&fixed, sizeof fixed)};
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}}),
        STATUS_OK);
    for (unsigned n = 2; n-- > 0;) {
        const struct digest content = list_of_one(chunk_n("shop", n).digest, true);
        spec.content_lists = bytes_of(&content, sizeof content);
        spec.content_chunks = 1;
        f.code = STATUS_UNKNOWN;
        image_put_receive(&f.server, &f.user,
                          &(struct message){.type = MESSAGE_IMAGE_PUT,
                                            .image_put = {.spec = &spec, .function = ""}});
        threads_finish();
        assert_int_equal(f.code, n == 0 ? STATUS_UNKNOWN : STATUS_INVALID);
    }
    a_majority_gets_the_code(w);
    assert_int_equal(f.code, STATUS_OK);
}

static void a_deploy_does_not_reach_a_later_namespace_of_the_same_name(void **state)
{
    struct world *w = *state;
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    assert_int_equal(deploy_begin(w, "shop", 0), STATUS_OK);
    assert_int_equal(apply(w, (struct command){.type = COMMAND_NAMESPACE_END,
                                               .command_namespace_end = {.name = "shop"}}),
                     STATUS_OK);
    world_tick(w, 1);
    create(w, "shop");
    a_majority_gets_the_code(w);
    assert_int_equal(f.code, STATUS_CONFLICT);
    assert_null(catalog(w)->functions);
}

static void a_collection_under_way_spares_a_deploy_in_progress(void **state)
{
    struct world *w = *state;
    assert_int_equal(chunk_put(w, "shop", 0), STATUS_OK);
    struct chunk_sweep *sweep = sweep_begin(w);
    assert_int_equal(deploy_begin(w, "shop", 0), STATUS_OK);
    sweep_finish(sweep);
    assert_int_equal(chunk_store_bytes(f.server.chunks), BYTES);
}

/* A collection spares chunks that were renewed, even if that renewal added nothing to the count. */
static void a_repeated_renewal_keeps_the_chunks_counted(void **state)
{
    struct world *w = *state;
    user_is_of_shop(w);
    assert_int_equal(fill(w, "shop", chunk_put), 30);
    world_tick(w, 10);
    assert_int_equal(chunk_query(w, "shop", 0), STATUS_OK);
    uploads_collected(w->core, w->now.unix_ms);
    assert_int_equal(chunk_put(w, "shop", 30), STATUS_LIMIT);
}

/* ---- A clock that steps back ---- */

enum { STEP_MS = 60000 };

/* Stores a chunk of shop that nothing names, as if it had been put at that Unix time. */
static struct digest chunk_put_at(unsigned n, uint64_t unix_ms)
{
    const struct chunk_put put = chunk_n("shop", n);
    const struct timespec at = {.tv_sec = (time_t)(unix_ms / 1000)};
    char hex[DIGEST_STRING_BYTES], name[128], path[PATH_BYTES];
    assert_int_equal(chunk_store_put(f.server.chunks, &put.digest, put.data, nullptr).code,
                     STATUS_OK);
    digest_format(&put.digest, hex);
    (void)snprintf(name, sizeof name, "chunks/%.2s/%s", hex, hex + 2);
    assert_int_equal(
        utimensat(AT_FDCWD, folder_path(&f.folder, name, path), (struct timespec[]){at, at}, 0), 0);
    return put.digest;
}

/* Puts a chunk two seconds after the step, and expects a collection to remove only an older one. */
static void expect_new_chunk_to_stay(struct world *w)
{
    const struct digest old = chunk_put_at(0, LONG_AGO_S * 1000);
    const struct digest fresh = chunk_put_at(1, w->now.unix_ms + 2000);
    w->now.unix_ms += 5000;
    w->now.mono_us += 5000000;
    collector_run();
    assert_false(chunk_store_has(f.server.chunks, &old));
    assert_true(chunk_store_has(f.server.chunks, &fresh));
}

static void a_clock_step_back_lowers_the_cutoff_of_a_waiting_order(void **state)
{
    struct world *w = *state;
    world_follow(w, "");
    chunk_collector_hear(&f.server, &(struct chunk_query){.term = 1,
                                                          .collect_index = w->index + 1,
                                                          .collect_before_ms = UINT64_MAX});
    w->now.unix_ms -= STEP_MS;
    collector_run();
    world_deploy(w, "g", 3);
    expect_new_chunk_to_stay(w);
}

static void an_upload_from_before_a_clock_step_back_keeps_its_chunks(void **state)
{
    struct world *w = *state;
    const struct chunk_query begin = {.upload = 1, .function = ""};
    assert_int_equal(open_uploads_query(&f.server, &f.user, &begin, nullptr).code, STATUS_OK);
    w->now.unix_ms -= STEP_MS;
    chunk_collector_request(&f.server);
    expect_new_chunk_to_stay(w);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup_server, teardown_server)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(renewed_chunks_go_on_counting),
        TEST(no_more_is_renewed_than_the_namespace_may_have),
        TEST(deploys_in_progress_leave_capacity),
        TEST(chunks_in_progress_leave_capacity),
        TEST(no_client_puts_a_step_or_a_saved_sandbox),
        TEST(the_lists_of_an_image_are_read_off_the_loop),
        TEST(a_damaged_list_is_removed),
        TEST(an_image_needs_no_chunks_of_fixed_size),
        TEST(a_collection_under_way_spares_an_image_once_it_is_listed),
        TEST(only_the_same_file_replaces_the_chunks_of_a_shared_image),
        TEST(a_deploy_does_not_reach_a_later_namespace_of_the_same_name),
        TEST(a_collection_under_way_spares_a_deploy_in_progress),
        TEST(a_repeated_renewal_keeps_the_chunks_counted),
        TEST(a_clock_step_back_lowers_the_cutoff_of_a_waiting_order),
        TEST(an_upload_from_before_a_clock_step_back_keeps_its_chunks),
    };
    return cmocka_run_group_tests_name("uploads", tests, nullptr, nullptr);
}
