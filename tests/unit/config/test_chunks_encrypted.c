/* A chunk store with data keys: what its files give away, conversion, rotation and damage. */
#include "common/mem.h"
#include "common/seal/payload_name.h"
#include "common/store/chunks.h"
#include "tests/unit/config/folder.h"

#include <glob.h>

enum { MANY = 2 * CHUNK_BATCH_MAX + 5, TEXT_BYTES = 32, OLD_S = 1000 };

struct fixture {
    struct folder folder;
    char path[PATH_BYTES];
    struct keyring *ring;
    struct payload_names names;
    struct chunk_store *store;
    struct chunk_key_rule rule;
};

static void key_add(struct fixture *f, uint32_t id, uint8_t value)
{
    assert_int_equal(keyring_put(f->ring, id, &(struct seal_key){{value}}).code, STATUS_OK);
}

/* As a restart with an empty keyring. */
static void reopen(struct fixture *f, uint64_t bytes_max)
{
    chunk_store_close(f->store);
    payload_names_close(&f->names);
    keyring_free(f->ring);
    f->ring = keyring_new();
    payload_names_init(&f->names, f->ring);
    assert_int_equal(chunk_store_open(&f->store, f->path, bytes_max, nullptr).code, STATUS_OK);
    chunk_store_use_keys(f->store, &f->names);
}

static int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    folder_open(&f->folder);
    folder_path(&f->folder, "chunks", f->path);
    reopen(f, 1 << 20);
    key_add(f, 1, 1);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    chunk_store_close(f->store);
    payload_names_close(&f->names);
    keyring_free(f->ring);
    folder_close(&f->folder);
    mem_free(f);
    return 0;
}

static struct chunk_write write_of(unsigned n, char text[TEXT_BYTES])
{
    struct chunk_write w = {
        .data = bytes_of(text, (size_t)snprintf(text, TEXT_BYTES, "marker %03u", n))};
    assert_int_equal(digest_of(&w.data, 1, &w.digest).code, STATUS_OK);
    return w;
}

static struct digest put(struct fixture *f, unsigned n)
{
    char text[TEXT_BYTES];
    const struct chunk_write w = write_of(n, text);
    assert_int_equal(chunk_store_put(f->store, &w.digest, w.data, nullptr).code, STATUS_OK);
    return w.digest;
}

static enum status_code get(struct fixture *f, unsigned n)
{
    char text[TEXT_BYTES];
    struct buffer got = {};
    const struct chunk_write w = write_of(n, text);
    const struct status s = chunk_store_get(f->store, &w.digest, &got, nullptr);
    assert_int_equal(got.size, status_is_ok(s) ? w.data.size : 0);
    assert_true(got.size == 0 || memcmp(got.data, text, got.size) == 0);
    buffer_close(&got);
    return s.code;
}

static glob_t files(const struct fixture *f)
{
    char pattern[PATH_BYTES + 8];
    glob_t found = {};
    (void)snprintf(pattern, sizeof pattern, "%s/*/*", f->path);
    (void)glob(pattern, 0, nullptr, &found);
    return found;
}

static size_t files_with_marker(const struct fixture *f)
{
    glob_t all = files(f);
    size_t count = 0;
    for (size_t i = 0; i < all.gl_pathc; i++) {
        char content[128];
        const int fd = open(all.gl_pathv[i], O_RDONLY | O_CLOEXEC);
        const ssize_t size = read(fd, content, sizeof content);
        assert_true(size > 0 && close(fd) == 0);
        count += memmem(content, (size_t)size, "marker", 6) != nullptr;
    }
    globfree(&all);
    return count;
}

static void expect_census(const struct fixture *f, uint64_t all, uint64_t plain, uint64_t old_key)
{
    const struct chunk_census c = chunk_store_census(f->store);
    assert_int_equal(c.chunks, all);
    assert_int_equal(c.plain, plain);
    assert_int_equal(c.old_key, old_key);
}

static enum status_code convert(struct fixture *f, bool cancel)
{
    const atomic_bool canceled = cancel;
    return chunk_store_convert(f->store, f->rule, &canceled, nullptr).code;
}

static bool keep_this(void *data, const struct digest *digest)
{
    return digest_compare(data, digest) == 0;
}

static void neither_name_nor_content_confirms_a_guess(void **state)
{
    struct fixture *f = *state;
    char hex[DIGEST_STRING_BYTES];
    chunk_store_encrypt(f->store);
    const struct digest d = put(f, 0);
    digest_format(&d, hex);
    glob_t all = files(f);
    assert_int_equal(all.gl_pathc, 1);
    assert_null(strstr(all.gl_pathv[0], hex + 2));
    globfree(&all);
    assert_int_equal(files_with_marker(f), 0);
    assert_int_equal(get(f, 0), STATUS_OK);
    assert_int_equal(chunk_store_bytes(f->store), strlen("marker 000"));
    expect_census(f, 1, 0, 0); /* Without a count, too: no key is older than the first. */
}

static void a_full_store_is_converted_and_keeps_its_renewal_times(void **state)
{
    struct fixture *f = *state;
    struct digest last;
    for (unsigned n = 0; n < MANY; n++) {
        last = put(f, n);
    }
    glob_t all = files(f);
    for (size_t i = 0; i < all.gl_pathc; i++) {
        const struct timespec old[] = {{OLD_S, 0}, {OLD_S, 0}};
        assert_int_equal(utimensat(AT_FDCWD, all.gl_pathv[i], old, 0), 0);
    }
    globfree(&all);
    const uint64_t bytes = chunk_store_bytes(f->store);
    reopen(f, bytes);
    key_add(f, 1, 1);
    chunk_store_encrypt(f->store);
    assert_int_equal(convert(f, true), STATUS_CANCELED);
    assert_false(chunk_store_is_converted(f->store, f->rule));
    assert_int_equal(files_with_marker(f), MANY);
    expect_census(f, MANY, MANY, 0);

    assert_int_equal(convert(f, false), STATUS_OK);
    assert_true(chunk_store_is_converted(f->store, f->rule));
    assert_int_equal(files_with_marker(f), 0);
    expect_census(f, MANY, 0, 0);
    assert_int_equal(chunk_store_bytes(f->store), bytes);
    assert_true(chunk_store_bytes_before(f->store, &last, (OLD_S + 1) * 1000) > 0);
    for (unsigned n = 0; n < MANY; n++) {
        assert_int_equal(get(f, n), STATUS_OK);
    }
}

static void after_a_rotation_no_chunk_needs_the_retired_key(void **state)
{
    struct fixture *f = *state;
    key_add(f, 2, 2);
    chunk_store_encrypt(f->store);
    (void)put(f, 0);
    assert_int_equal(convert(f, false), STATUS_OK);
    key_add(f, 3, 3);
    f->rule.requested_below = 3;
    assert_false(chunk_store_is_converted(f->store, f->rule));
    expect_census(f, 1, 0, 1);
    assert_int_equal(convert(f, false), STATUS_OK);
    expect_census(f, 1, 0, 0);
    reopen(f, 1 << 20);
    key_add(f, 1, 1);
    assert_int_equal(get(f, 0), STATUS_UNAVAILABLE); /* The chunk stays until its key arrives. */
    key_add(f, 3, 3);
    assert_int_equal(get(f, 0), STATUS_OK);
}

static void only_an_expiring_key_is_left_and_a_restart_remembers_it(void **state)
{
    struct fixture *f = *state;
    chunk_store_encrypt(f->store);
    for (uint8_t id = 1; id <= 3; id++) {
        (void)put(f, id);
        key_add(f, id + 1U, (uint8_t)(id + 1));
        assert_int_equal(convert(f, false), STATUS_OK);
        expect_census(f, id, 0, id);
    }
    f->rule.expiring_below = 3;
    assert_int_equal(convert(f, false), STATUS_OK);
    reopen(f, 1 << 20);
    key_add(f, 1, 1);
    key_add(f, 4, 4);
    assert_int_equal(get(f, 2), STATUS_OK);
    assert_int_equal(get(f, 3), STATUS_UNAVAILABLE);
    chunk_store_encrypt(f->store);
    assert_true(chunk_store_is_converted(f->store, f->rule));
    expect_census(f, 3, 0, 2);
    key_add(f, 5, 5);
    assert_int_equal(convert(f, true), STATUS_OK); /* A pass would end with CANCELED. */
}

static void neither_a_put_nor_a_conversion_goes_below_the_floor(void **state)
{
    struct fixture *f = *state;
    char text[TEXT_BYTES];
    const struct chunk_write w = write_of(1, text);
    (void)put(f, 0);
    chunk_store_encrypt(f->store);
    chunk_store_use_floor(f->store, UINT64_C(1) << 60);
    assert_int_equal(chunk_store_put(f->store, &w.digest, w.data, nullptr).code, STATUS_LIMIT);
    assert_int_equal(convert(f, false), STATUS_LIMIT);
    expect_census(f, 1, 1, 0);
    chunk_store_use_floor(f->store, 0);
    assert_int_equal(convert(f, false), STATUS_OK);
    expect_census(f, 1, 0, 0);
}

static void expect_only_essential_puts(struct fixture *f, unsigned n)
{
    char texts[2][TEXT_BYTES];
    struct chunk_write w[] = {write_of(n, texts[0]), write_of(n + 1, texts[1])};
    w[1].essential = true;
    chunk_store_put_all(f->store, w, 2);
    assert_int_equal(w[0].status.code, STATUS_LIMIT);
    assert_int_equal(get(f, n), STATUS_NOT_FOUND);
    assert_int_equal(w[1].status.code, STATUS_OK);
    assert_int_equal(get(f, n + 1), STATUS_OK);
}

static void an_essential_chunk_passes_the_floor_and_the_limit(void **state)
{
    struct fixture *f = *state;
    chunk_store_use_floor(f->store, UINT64_C(1) << 60);
    expect_only_essential_puts(f, 0);
    reopen(f, 1);
    expect_only_essential_puts(f, 2);
}

static void a_file_cannot_stand_in_for_another(void **state)
{
    struct fixture *f = *state;
    chunk_store_encrypt(f->store);
    (void)put(f, 0);
    (void)put(f, 1);
    glob_t all = files(f);
    assert_int_equal(
        renameat2(AT_FDCWD, all.gl_pathv[0], AT_FDCWD, all.gl_pathv[1], RENAME_EXCHANGE), 0);
    globfree(&all);
    assert_int_equal(get(f, 0), STATUS_CORRUPT);
    assert_int_equal(get(f, 0), STATUS_NOT_FOUND);
    key_add(f, 2, 2);
    f->rule.requested_below = 2;
    assert_int_equal(convert(f, false), STATUS_OK);
    assert_int_equal(chunk_store_misses(f->store), 3);
    expect_census(f, 0, 0, 0);
}

static void collection_removes_an_earlier_cluster_and_waits_for_the_key(void **state)
{
    struct fixture *f = *state;
    chunk_store_encrypt(f->store);
    (void)put(f, 0);
    reopen(f, 1 << 20);
    struct digest kept = {};
    assert_int_equal(chunk_store_collect(f->store, keep_this, &kept, nullptr, nullptr).code,
                     STATUS_OK);
    assert_int_equal(chunk_store_census(f->store).chunks, 1);
    key_add(f, 1, 99);
    chunk_store_encrypt(f->store);
    kept = put(f, 1);
    (void)put(f, 2);
    assert_int_equal(chunk_store_collect(f->store, keep_this, &kept, nullptr, nullptr).code,
                     STATUS_OK);
    assert_int_equal(chunk_store_census(f->store).chunks, 1);
    assert_int_equal(get(f, 1), STATUS_OK);
}

static void each_chunk_of_a_batch_has_its_own_result(void **state)
{
    struct fixture *f = *state;
    char texts[5][TEXT_BYTES];
    struct chunk_write w[] = {write_of(0, texts[0]), write_of(0, texts[1]), write_of(1, texts[2]),
                              write_of(2, texts[3]), write_of(3, texts[4])};
    const enum status_code codes[] = {STATUS_OK, STATUS_OK, STATUS_CORRUPT, STATUS_OK,
                                      STATUS_LIMIT};
    texts[2][0] = 'M';
    reopen(f, 3 * w[0].data.size);
    key_add(f, 1, 1);
    chunk_store_encrypt(f->store);
    chunk_store_put_all(f->store, w, 5);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(w[i].status.code, codes[i]);
    }
    assert_int_equal(chunk_store_bytes(f->store), 2 * w[0].data.size);
    (void)put(f, 3);
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(neither_name_nor_content_confirms_a_guess),
        TEST(a_full_store_is_converted_and_keeps_its_renewal_times),
        TEST(after_a_rotation_no_chunk_needs_the_retired_key),
        TEST(only_an_expiring_key_is_left_and_a_restart_remembers_it),
        TEST(neither_a_put_nor_a_conversion_goes_below_the_floor),
        TEST(an_essential_chunk_passes_the_floor_and_the_limit),
        TEST(a_file_cannot_stand_in_for_another),
        TEST(collection_removes_an_earlier_cluster_and_waits_for_the_key),
        TEST(each_chunk_of_a_batch_has_its_own_result),
    };
    return cmocka_run_group_tests_name("encrypted chunks", tests, nullptr, nullptr);
}
