/* When a scheduler looks for chunks that it lacks, and how it removes those that nothing names. The
 * server here has no links and no loop. */
#include "scheduler/server/deploy/image_chunks.h"
#include "scheduler/server/deploy/image_proof.h"
#include "tests/unit/config/folder.h"
#include "tests/unit/scheduler/five_members.h"
#include "tests/unit/scheduler/world.h"

struct fixture {
    struct world *world;
    struct folder folder;
    struct server server;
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
    folder_open(&f->folder);
    folder_path(&f->folder, "chunks", path);
    assert_int_equal(chunk_store_open(&f->server.chunks, path, 16 << 20, NULL).code, STATUS_OK);
    const struct bytes data = bytes_of("code", 4);
    assert_int_equal(digest_of(&data, 1, &f->chunk).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &f->chunk, data, NULL).code, STATUS_OK);
    f->world->spec.chunks = bytes_of(&f->chunk, sizeof f->chunk);
    world_deploy(f->world, "f", 2);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    void *world = f->world;
    collection_close(&f->server.collection);
    chunk_pull_close(&f->server.pull);
    fixed_chunks_close(&f->server.fixed_chunks);
    chunk_store_close(f->server.chunks);
    folder_close(&f->folder);
    (void)world_teardown(&world);
    mem_free(f);
    return 0;
}

static void chunk_path(const struct fixture *f, char out[PATH_BYTES])
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(&f->chunk, hex);
    (void)snprintf(out, PATH_BYTES, "%s/chunks/%.2s/%s", f->folder.path, hex, hex + 2);
}

/* Does a pull find that the chunk is not there? */
static bool pull_sees_the_loss(struct fixture *f)
{
    uint64_t before = f->server.pull_turn;
    chunks_pull(&f->server);
    return f->server.pull_turn != before;
}

static void lose_the_chunk(const struct fixture *f)
{
    char path[PATH_BYTES];
    chunk_path(f, path);
    assert_int_equal(unlink(path), 0);
}

static void only_commands_that_name_chunks_cause_a_look(void **state)
{
    struct fixture *f = *state;
    assert_false(pull_sees_the_loss(f));
    lose_the_chunk(f);
    user_spawn(f->world, 1, 1, &(struct spawn){.function = "f"});
    user_admin(f->world, 2, "function.delete", "nobody", "", "");
    assert_false(pull_sees_the_loss(f));
    world_deploy(f->world, "g", 3);
    assert_true(pull_sees_the_loss(f));
    assert_true(pull_sees_the_loss(f)); /* Until it is there. */
}

static void a_start_from_a_snapshot_causes_a_look(void **state)
{
    struct fixture *f = *state;
    struct buffer whole = {0};
    lose_the_chunk(f);
    world_snapshot(f->world, &whole);
    const struct core_config config = {0};
    struct world *other = world_new(&config);
    const struct bytes bytes = bytes_of(whole.data, whole.size);
    assert_int_equal(core_restore(other->core, other->now, bytes, NULL).code, STATUS_OK);
    f->server.core = other->core;
    assert_true(pull_sees_the_loss(f));
    void *closed = other;
    (void)world_teardown(&closed);
    buffer_close(&whole);
}

static void a_damaged_chunk_causes_a_look(void **state)
{
    struct fixture *f = *state;
    char path[PATH_BYTES];
    struct buffer data = {0};
    assert_false(pull_sees_the_loss(f));
    chunk_path(f, path);
    assert_int_equal(truncate(path, 1), 0);
    assert_false(pull_sees_the_loss(f));
    assert_int_equal(chunk_store_get(f->server.chunks, &f->chunk, &data, NULL).code,
                     STATUS_CORRUPT);
    assert_true(pull_sees_the_loss(f));
    const struct bytes again = bytes_of("code", 4);
    assert_int_equal(chunk_store_put(f->server.chunks, &f->chunk, again, NULL).code, STATUS_OK);
    assert_false(pull_sees_the_loss(f));
    buffer_close(&data);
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

static void chunks_go_a_part_at_a_time(void **state)
{
    struct fixture *f = *state;
    unsigned before = CHUNK_FOLDERS * FOLDER_CHUNKS, turns = 0;
    fill_store(f);
    chunks_collect(&f->server);
    assert_int_equal(left(f), before); /* There was no gc. */
    collect(f);
    while (before > 0 && turns < CHUNK_FOLDERS) {
        chunks_collect(&f->server);
        unsigned now = left(f);
        assert_true(now < before);
        assert_true(before - now < 256 + FOLDER_CHUNKS);
        before = now;
        turns++;
    }
    assert_int_equal(turns, FOLDER_CHUNKS);
    assert_true(chunk_store_has(f->server.chunks, &f->chunk));
    fill_store(f);
    chunks_collect(&f->server);
    assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS); /* Once for each gc. */
}

static void what_is_named_meanwhile_stays(void **state)
{
    struct fixture *f = *state;
    const struct digest last = filled(CHUNK_FOLDERS - 1);
    fill_store(f);
    collect(f);
    chunks_collect(&f->server);
    f->world->spec.chunks = bytes_of(&last, sizeof last);
    world_deploy(f->world, "g", 3);
    for (unsigned i = 0; i < FOLDER_CHUNKS; i++) {
        chunks_collect(&f->server);
    }
    assert_int_equal(left(f), 1);
    assert_true(chunk_store_has(f->server.chunks, &last));
}

/* It may belong to an upload. */
static void what_was_put_lately_stays(void **state)
{
    struct fixture *f = *state;
    const struct bytes data = bytes_of("new", 3);
    struct digest d;
    assert_int_equal(digest_of(&data, 1, &d).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &d, data, NULL).code, STATUS_OK);
    collect(f);
    chunks_collect(&f->server);
    assert_int_equal(f->server.collection.done_index, f->world->index);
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
    struct status s = image_proof_step(p, f->server.chunks, NULL);
    assert_false(image_proof_is_complete(p));
    if (status_is_ok(s)) {
        s = image_proof_step(p, f->server.chunks, NULL);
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
    assert_int_equal(chunk_store_put(f->server.chunks, &list, data, NULL).code, STATUS_OK);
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
    struct digest list, chunks[2];
    const struct bytes parts[] = {bytes_of("ab", 2), bytes_of("cd", 2)};
    const struct bytes data = bytes_of(chunks, sizeof chunks);
    struct image_spec spec = {.name = "a", .bytes = 4, .lists = bytes_of(&list, sizeof list)};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(digest_of(&parts[i], 1, &chunks[i]).code, STATUS_OK);
        assert_int_equal(chunk_store_put(f->server.chunks, &chunks[i], parts[i], NULL).code,
                         STATUS_OK);
    }
    assert_int_equal(digest_of(parts, 2, &spec.digest).code, STATUS_OK);
    assert_int_equal(digest_of(&data, 1, &list).code, STATUS_OK);
    assert_int_equal(chunk_store_put(f->server.chunks, &list, data, NULL).code, STATUS_OK);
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
    assert_int_equal(chunk_store_put(f->server.chunks, &d, data, NULL).code, STATUS_OK);
    return d;
}

static struct digest list_stored(struct fixture *f, struct image_map m)
{
    struct buffer list = {0};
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

static void older_agents_get_fixed_size_chunks(void **state)
{
    struct fixture *f = *state;
    struct server *s = &f->server;
    struct both_forms *b = both_forms_new(f);
    struct buffer out = {0};
    image_put(f, &b->spec);
    const struct image_table *images = &core_catalog(s->core)->images;
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(
            fixed_chunks_get(&s->fixed_chunks, s->chunks, images, &b->fixed[i].digest, &out).code,
            STATUS_OK);
        assert_int_equal(out.size, i == 0 ? IMAGE_CHUNK_BYTES : IMAGE_BYTES - IMAGE_CHUNK_BYTES);
        assert_memory_equal(out.data, b->data + i * IMAGE_CHUNK_BYTES, out.size);
    }
    assert_int_equal(fixed_chunks_get(&s->fixed_chunks, s->chunks, images, &f->chunk, &out).code,
                     STATUS_NOT_FOUND);
    buffer_close(&out);
    mem_free(b);
}

/* Images of over 40,000 chunks each, which differ in the last. */
static void large_images_are_listed_one_in_a_turn_before_any_chunk_goes(void **state)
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
    for (unsigned turn = 1; turn < IMAGES; turn++) {
        chunks_collect(&f->server);
        assert_int_equal(left(f), CHUNK_FOLDERS * FOLDER_CHUNKS);
    }
    for (unsigned turn = 0; turn <= FOLDER_CHUNKS; turn++) {
        chunks_collect(&f->server);
    }
    assert_int_equal(left(f), IMAGES + 1);
    /* A backup lists the same: the code's chunk, the images', and their different lists. */
    struct image_copies copies;
    struct digests all = {.count = 0};
    assert_int_equal(image_copies_make(&copies, core_catalog(f->server.core), 0).code, STATUS_OK);
    assert_int_equal(image_copies_digests(f->server.chunks, &copies, &all).code, STATUS_OK);
    assert_int_equal(all.count, 1 + 2 * (IMAGES + 1));
    arena_close(&copies.arena);
    digests_close(&all);
    mem_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CHUNKS(only_commands_that_name_chunks_cause_a_look),
        CHUNKS(an_image_must_have_the_digest_and_size_that_it_claims),
        CHUNKS(only_the_last_chunk_of_an_image_may_be_short),
        CHUNKS(both_forms_of_an_image_must_be_the_same_file),
        CHUNKS(older_agents_get_fixed_size_chunks),
        CHUNKS(large_images_are_listed_one_in_a_turn_before_any_chunk_goes),
        CHUNKS(a_start_from_a_snapshot_causes_a_look),
        CHUNKS(a_damaged_chunk_causes_a_look),
        CHUNKS(only_voters_count_towards_the_majority_with_the_code),
        CHUNKS(chunks_go_a_part_at_a_time),
        CHUNKS(what_is_named_meanwhile_stays),
        CHUNKS(what_was_put_lately_stays),
    };
    return cmocka_run_group_tests_name("chunks", tests, NULL, NULL);
}
