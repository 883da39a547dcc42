/* How a scheduler verifies chunks, and how it removes those that nothing names. The
 * server here has no links. */
#include "common/file.h"
#include "common/store/chunk_store_internal.h"
#include "scheduler/server/deploy/chunk_encryption.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/deploy/chunk_sweep.h"
#include "scheduler/server/deploy/image_chunks.h"
#include "scheduler/server/deploy/image_proof.h"
#include "scheduler/server/deploy/open_uploads.h"
#include "tests/unit/config/folder.h"
#include "tests/unit/scheduler/five_members.h"
#include "tests/unit/scheduler/world.h"

#include <openssl/evp.h>

struct fixture {
    struct world *world;
    struct folder folder;
    struct server server;
    uv_loop_t loop;
    struct scheduler_config config;
    uint64_t ahead_us;   /* of the time that ticks are told */
    struct digest chunk; /* of function "f" */
};

static int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    char path[PATH_BYTES];
    void *world;
    (void)world_setup_led(&world);
    f->world = world;
    f->server.core = f->world->core;
    assert_int_equal(uv_loop_init(&f->loop), 0);
    f->server.loop = &f->loop;
    f->config.chunk_bytes_max = 16 << 20;
    f->server.config = &f->config;
    assert_int_equal(chunk_pull_open(&f->server, nullptr).code, STATUS_OK);
    folder_open(&f->folder);
    folder_path(&f->folder, "chunks", path);
    assert_int_equal(chunk_store_open(&f->server.chunks, path, 16 << 20, nullptr).code, STATUS_OK);
    const struct bytes data = bytes_of("code", 4);
    assert_int_equal(digest_of(&data, 1, &f->chunk).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &f->chunk, data, nullptr).code, STATUS_OK);
    f->world->spec.chunks = bytes_of(&f->chunk, sizeof f->chunk);
    world_deploy(f->world, "f", 2);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    void *world = f->world;
    open_uploads_close(&f->server);
    chunk_pull_close(&f->server);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    chunk_store_close(f->server.chunks);
    folder_close(&f->folder);
    (void)world_teardown(&world);
    mem_free(f);
    return 0;
}

/* ---- Deploys ---- */

/* Scheduler n of the five has all of the code. The leader is the first. */
static void given(struct server *s, struct deploy_job *job, size_t n)
{
    s->outbound[n] = (struct outbound){.used = true, .member_id = n};
    job->peers[n].have = job->digests.count;
}

static void only_voters_count_towards_the_majority_with_the_code(void **state)
{
    struct fixture *f = *state;
    struct deploy_job *job = mem_must(mem_zalloc(1, sizeof *job));
    job->server = &f->server;
    job->deadline_us = UINT64_MAX;
    job->spec = f->world->spec;
    job->spec.name = "h";
    assert_int_equal(digests_add(&job->digests, &f->chunk).code, STATUS_OK);
    HASH_ADD(hh, f->server.deploys, id, sizeof job->id, job);
    f->server.replica = five_members_new();
    f->world->hold = true;
    for (size_t n = 5; n >= 3; n--) {
        deploys_tick(&f->server, 0);
        assert_int_equal(f->world->pending_count, 0);
        given(&f->server, job, n);
    }
    deploys_tick(&f->server, 0);
    assert_int_equal(f->world->pending_count, 1);
    world_commit(f->world);
    assert_null(f->server.deploys);
    five_members_free(f->server.replica);
}

/* ---- Chunks that nothing names ---- */

enum { FOLDER_CHUNKS = 3 };

/* Makes FOLDER_CHUNKS old chunks in each of the store's folders, by name alone: their digests are
 * all zeros but for the first and the last byte. */
static void fill_store(const struct fixture *f)
{
    const struct timespec old[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
    for (unsigned i = 0; i < CHUNK_FOLDERS * FOLDER_CHUNKS; i++) {
        char name[32], path[PATH_BYTES];
        (void)snprintf(name, sizeof name, "chunks/%02x", i % CHUNK_FOLDERS);
        (void)mkdir(folder_path(&f->folder, name, path), 0700);
        size_t used = strlen(path);
        (void)snprintf(path + used, sizeof path - used, "/%062x", i / CHUNK_FOLDERS);
        int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        assert_true(fd >= 0);
        assert_int_equal(futimens(fd, old), 0);
        assert_int_equal(close(fd), 0);
    }
}

static struct digest filled(unsigned i)
{
    struct digest d = {{(uint8_t)(i % CHUNK_FOLDERS)}};
    d.v[DIGEST_BYTES - 1] = (uint8_t)(i / CHUNK_FOLDERS);
    return d;
}

static unsigned left(const struct fixture *f)
{
    unsigned count = 0;
    for (unsigned i = 0; i < CHUNK_FOLDERS * FOLDER_CHUNKS; i++) {
        const struct digest d = filled(i);
        count += chunk_store_has(f->server.chunks, &d);
    }
    return count;
}

static void collect(struct fixture *f)
{
    const struct command gc = {.type = COMMAND_IMAGE_GC, .time_ms = f->world->now.unix_ms};
    assert_int_equal(world_apply(f->world, &gc).code, STATUS_OK);
}

/* Waits until the files that were just written are older than the present. */
static void next_milliseconds(struct fixture *f)
{
    const uint64_t until_ms = server_now(&f->server).unix_ms + 3;
    while (server_now(&f->server).unix_ms < until_ms) {
        (void)sched_yield();
    }
}

/* One tick, ten seconds after the last, and the thread that it starts. */
static void collector_run(struct fixture *f)
{
    next_milliseconds(f);
    f->ahead_us += 10 * UINT64_C(1000000);
    chunk_collector_tick(&f->server, 1, server_now(&f->server).mono_us + f->ahead_us);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
}

static void chunks_go_once_for_each_gc(void **state)
{
    struct fixture *f = *state;
    fill_store(f);
    collector_run(f);
    assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS);
    collect(f);
    collector_run(f);
    assert_int_equal(left(f), 0);
    assert_true(chunk_store_has(f->server.chunks, &f->chunk));
    fill_store(f);
    collector_run(f);
    assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS);
}

static void what_is_named_meanwhile_stays_or_is_missed(void **state)
{
    struct fixture *f = *state;
    const struct catalog *c = core_catalog(f->server.core);
    const struct digest named[] = {filled(0), filled(CHUNK_FOLDERS - 1)};
    struct chunk_sweep *w = mem_must(chunk_sweep_new(f->server.chunks, UINT64_MAX));
    fill_store(f);
    assert_int_equal(chunk_sweep_copy(w, c).code, STATUS_OK);
    f->world->spec.chunks = bytes_of(named, sizeof named);
    world_deploy(f->world, "g", 3);
    w->outdated = true;
    chunk_sweep_run(w);
    assert_false(chunk_sweep_is_finished(w, c));
    assert_int_equal(chunk_sweep_copy(w, c).code, STATUS_OK);
    chunk_sweep_run(w);
    assert_true(chunk_sweep_is_finished(w, c));
    assert_int_equal(left(f), 1);
    assert_true(chunk_store_has(f->server.chunks, &named[1]));
    assert_int_equal(chunk_store_misses(f->server.chunks), 1);
    chunk_sweep_free(w);
}

/* It may belong to an upload. */
static void what_was_put_lately_stays(void **state)
{
    struct fixture *f = *state;
    const struct bytes data = bytes_of("new", 3);
    struct digest d;
    assert_int_equal(digest_of(&data, 1, &d).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &d, data, nullptr).code, STATUS_OK);
    collect(f);
    collector_run(f);
    assert_int_equal(f->server.collector.gc_index, f->world->index);
    assert_true(chunk_store_has(f->server.chunks, &d));
}

#define CHUNKS(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static enum status_code proof_of(struct fixture *f, const struct image_spec *spec)
{
    struct image_proof *p;
    struct image_spec owned = *spec;
    owned.name = "shop/a";
    owned.space = "shop";
    assert_int_equal(image_proof_new(&owned, &p).code, STATUS_OK);
    struct status s = image_proof_step(p, f->server.chunks, nullptr);
    assert_false(image_proof_is_complete(p));
    if (status_is_ok(s)) {
        s = image_proof_step(p, f->server.chunks, nullptr);
        assert_int_equal(image_proof_is_complete(p), status_is_ok(s));
    }
    image_proof_free(p);
    return s.code;
}

static void an_image_must_have_the_digest_and_size_that_it_claims(void **state)
{
    struct fixture *f = *state;
    struct digest list;
    const struct bytes data = bytes_of(&f->chunk, sizeof f->chunk);
    assert_int_equal(digest_of(&data, 1, &list).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &list, data, nullptr).code, STATUS_OK);
    struct image_spec spec = {
        .name = "a", .digest = f->chunk, .bytes = 4, .lists = bytes_of(&list, sizeof list)};
    assert_int_equal(proof_of(f, &spec), STATUS_OK);
    spec.bytes = 3;
    assert_int_equal(proof_of(f, &spec), STATUS_INVALID);
    spec.bytes = 5;
    assert_int_equal(proof_of(f, &spec), STATUS_INVALID);
    spec.bytes = 4;
    spec.digest = list;
    assert_int_equal(proof_of(f, &spec), STATUS_INVALID);
}

static void only_the_last_chunk_of_an_image_may_be_short(void **state)
{
    struct fixture *f = *state;
    struct digest list = {}, chunks[2] = {};
    const struct bytes parts[] = {bytes_of("ab", 2), bytes_of("cd", 2)};
    const struct bytes data = bytes_of(chunks, sizeof chunks);
    struct image_spec spec = {.name = "a", .bytes = 4, .lists = bytes_of(&list, sizeof list)};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(digest_of(&parts[i], 1, &chunks[i]).code, STATUS_OK);
        assert_int_equal(chunk_store_put(f->server.chunks, &chunks[i], parts[i], nullptr).code,
                         STATUS_OK);
    }
    assert_int_equal(digest_of(parts, 2, &spec.digest).code, STATUS_OK);
    assert_int_equal(digest_of(&data, 1, &list).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &list, data, nullptr).code, STATUS_OK);
    assert_int_equal(proof_of(f, &spec), STATUS_INVALID);
}

/* ---- Images in content-defined chunks ---- */

enum { PART_BYTES = 100 << 10, PARTS = 3, IMAGE_BYTES = PARTS * PART_BYTES };

/* Three content-defined chunks, or two of the fixed size, of which only the lists are stored. */
struct both_forms {
    uint8_t data[IMAGE_BYTES];
    struct image_chunk content[PARTS], fixed[2];
    struct digest content_list, fixed_list;
    struct image_spec spec;
};

static struct digest stored(struct fixture *f, struct bytes data)
{
    struct digest d;
    assert_int_equal(digest_of(&data, 1, &d).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &d, data, nullptr).code, STATUS_OK);
    return d;
}

static struct digest list_stored(struct fixture *f, struct image_map m)
{
    struct buffer list = {};
    assert_int_equal(image_map_list(&m, 0, &list).code, STATUS_OK);
    const struct digest d = stored(f, bytes_of(list.data, list.size));
    buffer_close(&list);
    return d;
}

static struct both_forms *both_forms_new(struct fixture *f)
{
    struct both_forms *b = mem_must(mem_zalloc(1, sizeof *b));
    for (size_t i = 0; i < IMAGE_BYTES; i++) {
        b->data[i] = (uint8_t)(i % 251);
    }
    for (size_t i = 0; i < PARTS; i++) {
        b->content[i].digest = stored(f, bytes_of(b->data + i * PART_BYTES, PART_BYTES));
        b->content[i].size = PART_BYTES;
    }
    const struct bytes halves[] = {
        bytes_of(b->data, IMAGE_CHUNK_BYTES),
        bytes_of(b->data + IMAGE_CHUNK_BYTES, IMAGE_BYTES - IMAGE_CHUNK_BYTES)};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(digest_of(&halves[i], 1, &b->fixed[i].digest).code, STATUS_OK);
    }
    b->content_list = list_stored(f, (struct image_map){IMAGE_BYTES, true, b->content, PARTS});
    b->fixed_list = list_stored(f, (struct image_map){IMAGE_BYTES, false, b->fixed, 2});
    b->spec = (struct image_spec){.name = "a",
                                  .workdir = "",
                                  .bytes = IMAGE_BYTES,
                                  .lists = bytes_of(&b->fixed_list, DIGEST_BYTES),
                                  .content_lists = bytes_of(&b->content_list, DIGEST_BYTES),
                                  .content_chunks = PARTS};
    assert_int_equal(digest_of(halves, 2, &b->spec.digest).code, STATUS_OK);
    return b;
}

static void image_put(struct fixture *f, struct image_spec *spec)
{
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = spec}};
    assert_int_equal(world_apply(f->world, &put).code, STATUS_OK);
}

/* Otherwise its fixed-size list could make older agents fetch another namespace's chunks. */
static void both_forms_of_an_image_must_be_the_same_file(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    assert_int_equal(proof_of(f, &b->spec), STATUS_OK);
    b->fixed[1].digest = f->chunk;
    b->fixed_list = list_stored(f, (struct image_map){IMAGE_BYTES, false, b->fixed, 2});
    assert_int_equal(proof_of(f, &b->spec), STATUS_INVALID);
    mem_free(b);
}

/* The client uploads a damaged chunk again, but gives up on an invalid image. */
static void a_proof_tells_a_damaged_chunk_from_a_false_digest(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    struct chunk_file files[2];
    (void)chunk_files_of(f->server.chunks, &b->content[1].digest, files);
    assert_int_equal(unlinkat(f->server.chunks->folder, files[0].name, 0), 0);
    assert_true(file_write_path(f->server.chunks->folder, files[0].name, O_CREAT, 0600,
                                bytes_of(b->data, PART_BYTES)));
    assert_int_equal(proof_of(f, &b->spec), STATUS_CORRUPT);
    mem_free(b);
}

static void name_by_lists(struct fixture *f, struct both_forms *b)
{
    const struct image_map map = {IMAGE_BYTES, true, b->content, PARTS};
    b->content_list = list_stored(f, map);
    b->spec.lists = bytes_of(nullptr, 0);
    assert_int_equal(image_name_of_map(&map, &b->spec.digest).code, STATUS_OK);
}

static void chunk_replace(struct fixture *f, const struct digest *chunk, struct bytes data)
{
    struct chunk_file files[2];
    (void)chunk_files_of(f->server.chunks, chunk, files);
    assert_int_equal(unlinkat(f->server.chunks->folder, files[0].name, 0), 0);
    assert_true(file_write_path(f->server.chunks->folder, files[0].name, O_CREAT, 0600, data));
}

static void a_digest_of_lists_is_proved_without_reading_chunks(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    name_by_lists(f, b);
    chunk_replace(f, &b->content[1].digest, bytes_of(b->data, PART_BYTES));
    assert_int_equal(proof_of(f, &b->spec), STATUS_OK);
    chunk_replace(f, &b->content[1].digest, bytes_of(b->data, PART_BYTES - 1));
    assert_int_equal(proof_of(f, &b->spec), STATUS_CORRUPT);
    mem_free(b);
}

static void a_digest_of_lists_fits_no_other_lists_or_sizes(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    name_by_lists(f, b);
    b->spec.lists = bytes_of(&b->fixed_list, DIGEST_BYTES);
    assert_int_equal(proof_of(f, &b->spec), STATUS_INVALID);
    name_by_lists(f, b);
    b->content[0] = b->content[1];
    b->content_list = list_stored(f, (struct image_map){IMAGE_BYTES, true, b->content, PARTS});
    assert_int_equal(proof_of(f, &b->spec), STATUS_INVALID);
    name_by_lists(f, b);
    assert_int_equal(proof_of(f, &b->spec), STATUS_OK);
    b->content[0].size++;
    b->content[1].size--;
    name_by_lists(f, b);
    assert_int_equal(proof_of(f, &b->spec), STATUS_INVALID);
    mem_free(b);
}

static void the_text_that_names_a_layer_is_no_image_with_its_digest(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    struct buffer text = {};
    struct digest name;
    name_by_lists(f, b);
    assert_int_equal(buffer_append(&text, "skep layer 1\n", 13).code, STATUS_OK);
    assert_int_equal(buffer_put_u64(&text, IMAGE_BYTES).code, STATUS_OK);
    assert_int_equal(buffer_put_u32(&text, PARTS).code, STATUS_OK);
    assert_int_equal(buffer_append(&text, &b->content_list, DIGEST_BYTES).code, STATUS_OK);
    assert_int_equal(EVP_Digest(text.data, text.size, name.v, nullptr, EVP_sha512_256(), nullptr),
                     1);
    assert_memory_equal(&name, &b->spec.digest, sizeof name);
    struct image_chunk only = {stored(f, bytes_of(text.data, text.size)), 0, text.size};
    b->content_list = list_stored(f, (struct image_map){text.size, true, &only, 1});
    b->spec.bytes = text.size;
    b->spec.content_chunks = 1;
    assert_int_equal(proof_of(f, &b->spec), STATUS_INVALID);
    b->spec.digest = only.digest;
    assert_int_equal(proof_of(f, &b->spec), STATUS_OK);
    buffer_close(&text);
    mem_free(b);
}

/* Nodes would keep its chunks under the digest of a namespace's layer. */
static void a_shared_image_cannot_claim_a_digest(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    struct image_proof *p;
    b->spec.digest.v[0]++;
    assert_int_equal(image_proof_new(&b->spec, &p).code, STATUS_OK);
    assert_int_equal(image_proof_step(p, f->server.chunks, nullptr).code, STATUS_OK);
    assert_int_equal(image_proof_step(p, f->server.chunks, nullptr).code, STATUS_INVALID);
    image_proof_free(p);
    mem_free(b);
}

/* Images of over 40,000 chunks each, which differ in the last. */
static void large_images_are_listed_before_any_chunk_goes(void **state)
{
    enum { IMAGES = 3, LISTS = 6, COUNT = LISTS * IMAGE_CONTENT_LIST_CHUNKS };
    struct fixture *f = *state;
    struct digest lists[LISTS];
    struct image_chunk *c = mem_must(mem_zalloc(COUNT, sizeof *c));
    fill_store(f);
    for (unsigned i = 0; i < COUNT; i++) {
        c[i] = (struct image_chunk){filled(0), 0, IMAGE_CONTENT_BYTES_MIN};
    }
    for (unsigned k = 1; k <= IMAGES; k++) {
        c[COUNT - 1].digest = filled(k);
        for (size_t i = 0; i < LISTS; i++) {
            lists[i] = list_stored(f, (struct image_map){0, true, c + i * IMAGE_CONTENT_LIST_CHUNKS,
                                                         IMAGE_CONTENT_LIST_CHUNKS});
        }
        struct image_spec spec = {.name = (const char *[]){"", "a", "b", "c"}[k],
                                  .workdir = "",
                                  .digest = {{(uint8_t)k}},
                                  .bytes = (uint64_t)COUNT * IMAGE_CONTENT_BYTES_MIN,
                                  .lists = bytes_of(&f->chunk, DIGEST_BYTES),
                                  .content_lists = bytes_of(lists, sizeof lists),
                                  .content_chunks = COUNT};
        image_put(f, &spec);
    }
    collect(f);
    collector_run(f);
    assert_int_equal(left(f), IMAGES + 1);
    mem_free(c);
}

static void a_missing_list_stops_the_collection_until_it_is_known_to_be_lost(void **state)
{
    struct fixture *f = *state;
    struct both_forms *b = both_forms_new(f);
    b->content_list.v[0] ^= 1;
    image_put(f, &b->spec);
    fill_store(f);
    collect(f);
    collector_run(f);
    assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS);
    assert_int_equal(chunk_store_misses(f->server.chunks), 1);
    f->ahead_us += 24 * UINT64_C(3600000000);
    collector_run(f);
    assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS);
    chunk_pull_tick(&f->server, f->world->index, true); /* There is no other scheduler to ask. */
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    collector_run(f);
    assert_int_equal(left(f), 0);
    mem_free(b);
}

static void a_backup_keeps_only_its_own_chunks_until_it_ends(void **state)
{
    struct fixture *f = *state;
    struct chunk_collector *g = &f->server.collector;
    const struct digest read = filled(0);
    struct chunk_owner deleted = {.name = "function g", .code = bytes_of(&read, sizeof read)};
    struct chunk_scan backup = {.owners = &deleted};
    fill_store(f);
    chunk_collector_pin(g, &backup);
    collect(f);
    collector_run(f);
    assert_int_equal(left(f), 1);
    assert_true(chunk_store_has(f->server.chunks, &read));
    chunk_collector_unpin(g, &backup);
    collector_run(f);
    assert_int_equal(left(f), 0);
}

static void a_follower_collects_for_the_current_leader_once_it_has_the_entry(void **state)
{
    struct fixture *f = *state;
    struct server *s = &f->server;
    world_follow(f->world, "");
    const struct digest before = stored(f, bytes_of("old", 3));
    next_milliseconds(f);
    const struct chunk_query order = {.term = 5,
                                      .collect_index = f->world->index + 1,
                                      .collect_before_ms = server_now(s).unix_ms};
    const struct digest confirmed = stored(f, bytes_of("new", 3));
    next_milliseconds(f);
    chunk_collector_hear(s, &order);
    chunk_collector_hear(
        s, &(struct chunk_query){.term = 4, .collect_index = 1, .collect_before_ms = UINT64_MAX});
    collector_run(f);
    assert_true(chunk_store_has(s->chunks, &before));
    world_deploy(f->world, "g", 3);
    collector_run(f);
    assert_false(chunk_store_has(s->chunks, &before));
    assert_true(chunk_store_has(s->chunks, &confirmed));
}

/* ---- Uploads ---- */

static enum status_code upload_query(struct fixture *f, struct chunk_query query)
{
    const struct session user = {.handle = 1, .who = {.role = ROLE_USER, .name = {"ann"}}};
    query.function = "";
    return open_uploads_query(&f->server, &user, &query, nullptr).code;
}

static void a_reservation_counts_until_its_client_is_gone(void **state)
{
    struct fixture *f = *state;
    const struct chunk_query first = {.upload = 1, .reserve_bytes = 9 << 20};
    const struct chunk_query second = {.upload = 2, .reserve_bytes = 9 << 20};
    assert_int_equal(upload_query(f, first), STATUS_OK);
    assert_int_equal(upload_query(f, first), STATUS_OK);
    assert_int_equal(upload_query(f, second), STATUS_UNAVAILABLE);
    collector_run(f);
    assert_int_equal(upload_query(f, second), STATUS_LIMIT);
    open_uploads_tick(&f->server, 0);
    assert_int_equal(f->server.chunk_space.reserved_bytes, first.reserve_bytes);
    open_uploads_tick(&f->server, (uint64_t)OPEN_UPLOAD_RECONNECT_MS * 1000);
    assert_int_equal(upload_query(f, second), STATUS_OK);
}

static void an_open_upload_keeps_its_chunks_until_it_ends(void **state)
{
    struct fixture *f = *state;
    const struct digest before = stored(f, bytes_of("old", 3));
    next_milliseconds(f);
    assert_int_equal(upload_query(f, (struct chunk_query){.upload = 1}), STATUS_OK);
    const struct digest uploaded = stored(f, bytes_of("new", 3));
    chunk_collector_request(&f->server);
    collector_run(f);
    assert_false(chunk_store_has(f->server.chunks, &before));
    assert_true(chunk_store_has(f->server.chunks, &uploaded));
    assert_int_equal(upload_query(f, (struct chunk_query){.upload = 1, .ends = true}), STATUS_OK);
    collector_run(f);
    assert_false(chunk_store_has(f->server.chunks, &uploaded));
}

static void uploads_are_bounded_in_number_and_size(void **state)
{
    struct fixture *f = *state;
    struct chunk_query query = {.upload = 1};
    for (; query.upload <= OPEN_UPLOADS_MAX; query.upload++) {
        assert_int_equal(upload_query(f, query), STATUS_OK);
    }
    assert_int_equal(upload_query(f, query), STATUS_LIMIT);
    query.reserve_bytes = UINT64_MAX;
    assert_int_equal(upload_query(f, query), STATUS_INVALID);
}

static void chunks_leave_a_key_some_rotations_before_it_is_dropped(void **)
{
    struct data_key newest = {.id = 2};
    const struct key_table keys = {&newest, 1};
    for (; newest.id < 4 * KEYS_MAX; newest.id++) {
        const struct chunk_key_rule rule = chunk_encryption_rule(&keys);
        assert_int_equal(rule.requested_below, 0);
        assert_true(newest.id - rule.expiring_below < KEYS_MAX - 8);
        assert_true(rule.expiring_below == 0 || newest.id - rule.expiring_below > KEYS_MAX / 2);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CHUNKS(an_image_must_have_the_digest_and_size_that_it_claims),
        CHUNKS(only_the_last_chunk_of_an_image_may_be_short),
        CHUNKS(a_digest_of_lists_is_proved_without_reading_chunks),
        CHUNKS(a_digest_of_lists_fits_no_other_lists_or_sizes),
        CHUNKS(the_text_that_names_a_layer_is_no_image_with_its_digest),
        CHUNKS(a_shared_image_cannot_claim_a_digest),
        CHUNKS(both_forms_of_an_image_must_be_the_same_file),
        CHUNKS(a_proof_tells_a_damaged_chunk_from_a_false_digest),
        CHUNKS(large_images_are_listed_before_any_chunk_goes),
        CHUNKS(only_voters_count_towards_the_majority_with_the_code),
        CHUNKS(chunks_go_once_for_each_gc),
        CHUNKS(what_is_named_meanwhile_stays_or_is_missed),
        CHUNKS(a_missing_list_stops_the_collection_until_it_is_known_to_be_lost),
        CHUNKS(a_follower_collects_for_the_current_leader_once_it_has_the_entry),
        CHUNKS(a_reservation_counts_until_its_client_is_gone),
        CHUNKS(an_open_upload_keeps_its_chunks_until_it_ends),
        CHUNKS(uploads_are_bounded_in_number_and_size),
        CHUNKS(chunks_leave_a_key_some_rotations_before_it_is_dropped),
        CHUNKS(a_backup_keeps_only_its_own_chunks_until_it_ends),
        CHUNKS(what_was_put_lately_stays),
    };
    return cmocka_run_group_tests_name("chunks", tests, nullptr, nullptr);
}
