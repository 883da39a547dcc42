/* How an image is divided into chunks, and how its lists are read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/image/image_cutting.h"
#include "cli/image/image_saved.h"
#include "cli/image/work_folder.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { NOISE_BYTES = (9 << 20) + 123, MIN = IMAGE_CONTENT_BYTES_MIN, MAX = IMAGE_CHUNK_BYTES };

static uint8_t *noise(void)
{
    uint8_t *data = mem_must(mem_alloc(NOISE_BYTES));
    uint64_t x = 1;
    for (size_t i = 0; i < NOISE_BYTES; i++) {
        x = x * UINT64_C(6364136223846793005) + 1442695040888963407;
        data[i] = (uint8_t)(x >> 56);
    }
    return data;
}

static struct image_built cut(const uint8_t *data, size_t size)
{
    struct image_built b = {.fd = memfd_create("image", MFD_CLOEXEC), .bytes = size};
    assert_int_equal(write(b.fd, data, size), size);
    assert_int_equal(image_cutting_run(&b, nullptr).code, STATUS_OK);
    return b;
}

static void digest_expect(const uint8_t *data, size_t size, const struct digest *expected)
{
    struct digest actual;
    assert_int_equal(digest_of(&(struct bytes){data, size}, 1, &actual).code, STATUS_OK);
    assert_memory_equal(&actual, expected, sizeof actual);
}

/* Writes the map's list and reads it again. */
static enum status_code read_again(const struct image_map *m, struct image_map *out)
{
    static const struct digest any;
    const struct image_lists lists = {m->bytes, m->by_content ? m->count : 0,
                                      bytes_of(&any, sizeof any)};
    struct buffer list = {};
    assert_int_equal(image_map_list(m, 0, &list).code, STATUS_OK);
    assert_int_equal(image_map_open(out, &lists).code, STATUS_OK);
    assert_int_equal(image_map_take_list(out, 0, bytes_of(list.data, list.size - 1)).code,
                     STATUS_CORRUPT);
    assert_int_equal(image_map_take_list(out, 0, bytes_of(list.data, list.size)).code, STATUS_OK);
    buffer_close(&list);
    return image_map_finish(out).code;
}

/* The form of images that earlier releases have stored. */
static struct image_map fixed_cut(const uint8_t *data, size_t size)
{
    struct image_map m = {.bytes = size, .count = image_chunks_count(size)};
    m.chunks = mem_must(mem_zalloc(m.count, sizeof *m.chunks));
    for (uint32_t i = 0; i < m.count; i++) {
        struct image_chunk *c = &m.chunks[i];
        c->offset = (uint64_t)i * MAX;
        c->size = size - c->offset < MAX ? size - c->offset : MAX;
        const struct bytes part = bytes_of(data + c->offset, c->size);
        assert_int_equal(digest_of(&part, 1, &c->digest).code, STATUS_OK);
    }
    return m;
}

static void both_forms_cover_the_file_and_survive_their_lists(void **)
{
    uint8_t *data = noise();
    const size_t sizes[] = {1, MIN, MAX, MAX + 1, 16 * MAX, NOISE_BYTES};
    for (size_t k = 0; k < countof(sizes); k++) {
        struct image_built b = cut(data, sizes[k]);
        digest_expect(data, sizes[k], &b.digest);
        struct image_map fixed = fixed_cut(data, sizes[k]);
        for (unsigned form = 0; form < 2; form++) {
            const struct image_map *m = form == 0 ? &b.content : &fixed;
            struct image_map again;
            assert_int_equal(read_again(m, &again), STATUS_OK);
            assert_memory_equal(again.chunks, m->chunks, m->count * sizeof *m->chunks);
            for (uint32_t i = 0; i < m->count; i++) {
                const struct image_chunk *c = &m->chunks[i];
                digest_expect(data + c->offset, c->size, &c->digest);
                assert_int_equal(image_map_find(m, c->offset), i);
                assert_int_equal(image_map_find(m, c->offset + c->size - 1), i);
            }
            image_map_close(&again);
        }
        image_map_close(&fixed);
        image_built_close(&b);
    }
    mem_free(data);
}

static void data_that_moves_by_blocks_keeps_its_chunks(void **)
{
    uint8_t *data = noise();
    struct image_built a = cut(data, NOISE_BYTES);
    struct image_built b = cut(data + 3 * 4096, NOISE_BYTES - 3 * 4096);
    uint32_t same = 0;
    while (same < b.content.count &&
           digest_compare(&a.content.chunks[a.content.count - 1 - same].digest,
                          &b.content.chunks[b.content.count - 1 - same].digest) == 0) {
        same++;
    }
    assert_in_range(b.content.count - same, 1, 4);
    assert_int_equal(a.content.count, 71); /* Other cuts would share nothing with stored images. */
    image_built_close(&a);
    image_built_close(&b);
    mem_free(data);
}

static void sizes_in_a_list_must_be_in_range_and_add_up(void **)
{
    static const struct {
        uint64_t first, second;
        enum status_code code;
    } rows[] = {{MAX, 1, STATUS_OK},
                {MIN, MAX + 1 - MIN, STATUS_OK},
                {MIN - 1, MAX + 2 - MIN, STATUS_CORRUPT},
                {MAX + 1, 0, STATUS_CORRUPT},
                {MAX, 2, STATUS_CORRUPT},
                {UINT32_MAX, MAX + 2, STATUS_CORRUPT}};
    for (size_t i = 0; i < countof(rows); i++) {
        struct image_chunk chunks[] = {{.size = rows[i].first}, {.size = rows[i].second}};
        struct image_map again;
        assert_int_equal(read_again(&(struct image_map){MAX + 1, true, chunks, 2}, &again),
                         rows[i].code);
        image_map_close(&again);
    }
}

static void an_image_has_at_most_a_million_chunks(void **)
{
    static const uint8_t digests[IMAGE_CONTENT_LISTS_MAX * DIGEST_BYTES];
    struct image_lists l = {IMAGE_BYTES_MAX, IMAGE_CONTENT_CHUNKS_MAX,
                            bytes_of(digests, sizeof digests)};
    assert_int_equal(image_lists_check(&l, nullptr).code, STATUS_OK);
    l.content_chunks++;
    assert_int_equal(image_lists_check(&l, nullptr).code, STATUS_LIMIT);
    l.content_chunks--;
    l.bytes++;
    assert_int_equal(image_lists_check(&l, nullptr).code, STATUS_LIMIT);
    l = (struct image_lists){MAX + 1, 1, bytes_of(digests, DIGEST_BYTES)};
    assert_int_equal(image_lists_check(&l, nullptr).code, STATUS_INVALID);
}

static void a_saved_image_is_hashed_only_if_its_lists_are_damaged(void **)
{
    char folder[] = "/tmp/skep-saved.XXXXXX";
    uint8_t *data = noise();
    struct image_built b = cut(data, NOISE_BYTES), read = {.digest = b.digest};
    assert_true(work_folder_make(folder));
    AUTO_CLOSE int dir = open(folder, O_RDONLY | O_CLOEXEC);
    data[0]++;
    assert_true(file_write_path(dir, IMAGE_SAVED_FILE, O_CREAT, 0600, bytes_of(data, NOISE_BYTES)));
    assert_int_equal(image_saved_write(folder, &b, nullptr).code, STATUS_OK);
    assert_int_equal(image_saved_open(folder, &read, nullptr).code, STATUS_OK);
    assert_memory_equal(read.content.chunks, b.content.chunks,
                        b.content.count * sizeof *b.content.chunks);
    image_built_close(&read);

    assert_true(file_write_path(dir, "content-lists", 0, 0, bytes_of("damage", 6)));
    read.digest = b.digest;
    assert_int_equal(image_saved_open(folder, &read, nullptr).code, STATUS_CORRUPT);
    image_built_close(&read);
    image_built_close(&b);
    mem_free(data);
    assert_true(work_folder_remove());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_saved_image_is_hashed_only_if_its_lists_are_damaged),
        cmocka_unit_test(both_forms_cover_the_file_and_survive_their_lists),
        cmocka_unit_test(data_that_moves_by_blocks_keeps_its_chunks),
        cmocka_unit_test(sizes_in_a_list_must_be_in_range_and_add_up),
        cmocka_unit_test(an_image_has_at_most_a_million_chunks),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
