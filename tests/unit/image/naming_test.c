/* Layers that are named by their lists: how a deployer makes them from files that stay in place,
 * and how a node verifies them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/erofs_unpack.h"
#include "agent/artifact/image_check.h"
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_sharing.h"
#include "cli/image/image_cutting.h"
#include "cli/image/image_loose.h"
#include "cli/image/image_saved.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/package_list.h"
#include "common/mem.h"
#include "common/store/image_name.h"
#include "tests/unit/config/folder.h"

/* More than one slice of a check, and no whole number of blocks. */
enum { WEIGHTS_BYTES = (17 << 20) + 123, WEIGHTS_CHUNKS = WEIGHTS_BYTES / IMAGE_CHUNK_BYTES };

struct fixture {
    struct folder folder;
    uint8_t *weights;
    struct package_list originals;
    struct image_built layer;
    char node[PATH_BYTES];
    struct errmsg msg;
};

static int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    f->weights = mem_must(mem_alloc(WEIGHTS_BYTES));
    uint64_t x = 1;
    for (size_t i = 0; i < WEIGHTS_BYTES; i++) {
        x = x * UINT64_C(6364136223846793005) + 1442695040888963407;
        f->weights[i] = (uint8_t)(x >> 56);
    }
    f->layer.fd = -1;
    folder_open(&f->folder);
    folder_put(&f->folder, "node");
    (void)folder_path(&f->folder, "node", f->node);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    image_built_close(&f->layer);
    package_list_close(&f->originals);
    folder_close(&f->folder);
    mem_free(f->weights);
    mem_free(f);
    return 0;
}

/* Makes a layer in the directory `entry` from the directory "tree". */
static enum status_code build(struct fixture *f, const char *entry, struct image_built *out)
{
    char source[PATH_BYTES], folder[PATH_BYTES];
    folder_put(&f->folder, entry);
    const struct image_recipe recipe = {.source = folder_path(&f->folder, "tree", source),
                                        .folder = folder_path(&f->folder, entry, folder),
                                        .originals = &f->originals};
    const struct status s = image_loose_build(&recipe, out, &f->msg);
    if (status_is_ok(s)) {
        assert_int_equal(image_saved_write(folder, out, nullptr).code, STATUS_OK);
    }
    return s.code;
}

static void downloaded_build(struct fixture *f)
{
    folder_put(&f->folder, "tree");
    folder_put(&f->folder, "tree/m");
    text_put(&f->folder, "tree/m/config", "{}");
    text_put(&f->folder, "tree/m/empty", "");
    file_put(&f->folder, "tree/m/run", "#!", 2, 0700);
    file_put(&f->folder, "tree/m/weights", f->weights, WEIGHTS_BYTES, 0600);
    text_put(&f->folder, "tree/m/z", "last");
    link_put(&f->folder, "tree/latest", "m/weights");
    assert_int_equal(build(f, "entry", &f->layer), STATUS_OK);
}

/* The user has the weights, and the tree a placeholder. */
static void borrowed_prepare(struct fixture *f)
{
    char path[PATH_BYTES];
    folder_put(&f->folder, "user");
    file_put(&f->folder, "user/weights", f->weights, WEIGHTS_BYTES, 0600);
    assert_int_equal(
        package_list_open(&f->originals, folder_path(&f->folder, "user", path), nullptr, nullptr)
            .code,
        STATUS_OK);
    folder_put(&f->folder, "tree");
    text_put(&f->folder, "tree/weights", "");
}

static enum status_code reopen(struct fixture *f)
{
    char folder[PATH_BYTES];
    const struct digest digest = f->layer.digest;
    image_built_close(&f->layer);
    f->layer = (struct image_built){.fd = -1, .digest = digest, .originals = &f->originals};
    return image_saved_open(folder_path(&f->folder, "entry", folder), &f->layer, &f->msg).code;
}

/* Stores the layer as a fetch does. */
static void fetch(struct fixture *f)
{
    char path[IMAGE_FILE_PATH_BYTES];
    struct buffer data = {};
    image_file_path(f->node, &f->layer.digest, "erofs", path);
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    for (uint32_t i = 0; i < f->layer.content.count; i++) {
        assert_int_equal(
            image_built_chunk(&f->layer, &f->layer.content.chunks[i], &data, nullptr).code,
            STATUS_OK);
        assert_true(file_write(fd, bytes_of(data.data, data.size)));
    }
    buffer_close(&data);
    image_sharing_offer(f->node, &f->layer.digest, &f->layer.content);
}

static struct status admit(void *, uint64_t, struct errmsg *)
{
    return status_ok();
}

static int directory_make(struct fixture *f, const char *name)
{
    char path[PATH_BYTES];
    folder_put(&f->folder, name);
    return open(folder_path(&f->folder, name, path), O_RDONLY | O_CLOEXEC);
}

/* Returns the directory with the layer's files. */
static int unpack(struct fixture *f)
{
    char path[IMAGE_FILE_PATH_BYTES];
    fetch(f);
    image_file_path(f->node, &f->layer.digest, "erofs", path);
    AUTO_CLOSE int image = open(path, O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int links = directory_make(f, "links");
    const struct erofs_unpacking how = {image, directory_make(f, "root"), links, admit, nullptr};
    assert_int_equal(erofs_unpack(&how, &f->msg).code, STATUS_OK);
    return how.root;
}

static void file_expect(int root, const char *path, const void *data, size_t size, mode_t mode)
{
    struct buffer content = {};
    struct stat st;
    AUTO_CLOSE int fd = openat(root, path, O_RDONLY | O_CLOEXEC);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_mode, S_IFREG | mode);
    assert_int_equal(st.st_mtime, IMAGE_FILES_DATE_S);
    assert_true(file_read_all(fd, SIZE_MAX / 2, &content));
    assert_int_equal(content.size, size);
    assert_true(memcmp(content.data, data, size) == 0);
    buffer_close(&content);
}

static void a_layer_has_its_files_without_a_copy(void **state)
{
    struct fixture *f = *state;
    struct stat st;
    downloaded_build(f);
    assert_int_equal(fstat(f->layer.fd, &st), 0);
    assert_in_range(st.st_blocks * 512, 1, WEIGHTS_BYTES / 8);
    assert_int_equal(reopen(f), STATUS_OK);
    AUTO_CLOSE int root = unpack(f);
    file_expect(root, "m/config", "{}", 2, 0644);
    file_expect(root, "m/empty", "", 0, 0644);
    file_expect(root, "m/run", "#!", 2, 0755);
    file_expect(root, "latest", f->weights, WEIGHTS_BYTES, 0644);
    file_expect(root, "m/z", "last", 4, 0644);
}

/* A revision includes the digests of its layers, which must not change with Skep's version. */
static void the_digest_of_a_layer_is_stable(void **state)
{
    struct fixture *f = *state;
    char hex[DIGEST_STRING_BYTES];
    downloaded_build(f);
    digest_format(&f->layer.digest, hex);
    assert_string_equal(hex, "0e30e66e957f74f67161c7ea6c0027800d482111fc3dd1ccf36f29a0b05564a2");
}

static void equal_files_share_their_chunks_wherever_they_lie(void **state)
{
    struct fixture *f = *state;
    struct image_built other;
    downloaded_build(f);
    folder_put(&f->folder, "tree");
    file_put(&f->folder, "tree/a", f->weights + 1, 700001, 0644);
    file_put(&f->folder, "tree/b", f->weights, WEIGHTS_BYTES, 0644);
    assert_int_equal(build(f, "other", &other), STATUS_OK);
    for (size_t i = 0; i < WEIGHTS_CHUNKS; i++) {
        assert_memory_equal(&f->layer.content.chunks[2 + i].digest,
                            &other.content.chunks[4 + i].digest, DIGEST_BYTES);
    }
    image_built_close(&other);
}

/* Each file is just large enough to be aligned, and ends just after a chunk. */
static void the_padding_of_many_files_is_bounded(void **state)
{
    enum { FILES = 16, FILE_BYTES = (1 << 20) + 1 };
    struct fixture *f = *state;
    folder_put(&f->folder, "tree");
    for (int i = 0; i < FILES; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "tree/%d", i);
        file_put(&f->folder, name, f->weights, FILE_BYTES, 0644);
    }
    assert_int_equal(build(f, "entry", &f->layer), STATUS_OK);
    assert_in_range(f->layer.bytes, FILES * FILE_BYTES, FILES * FILE_BYTES / 4 * 5 + (768 << 10));
}

static void a_users_file_is_read_in_place(void **state)
{
    struct fixture *f = *state;
    struct stat before, after;
    borrowed_prepare(f);
    assert_int_equal(fstatat(f->originals.root, "weights", &before, 0), 0);
    assert_int_equal(build(f, "entry", &f->layer), STATUS_OK);
    assert_int_equal(reopen(f), STATUS_OK);
    AUTO_CLOSE int root = unpack(f);
    file_expect(root, "weights", f->weights, WEIGHTS_BYTES, 0644);
    assert_int_equal(fstatat(f->originals.root, "weights", &after, 0), 0);
    assert_memory_equal(&before.st_ctim, &after.st_ctim, sizeof after.st_ctim);
}

static void a_file_that_changes_is_named(void **state)
{
    struct fixture *f = *state;
    struct buffer data = {};
    struct image_built other;
    const struct timespec times[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
    borrowed_prepare(f);
    assert_int_equal(build(f, "entry", &f->layer), STATUS_OK);
    const struct image_chunk *c = &f->layer.content.chunks[3];
    assert_int_equal(utimensat(f->originals.root, "weights", times, 0), 0);
    assert_int_equal(image_built_chunk(&f->layer, c, &data, &f->msg).code, STATUS_CONFLICT);
    assert_non_null(strstr(f->msg.text, "weights"));
    assert_non_null(strstr(f->msg.text, "changed during the deploy"));

    folder_put(&f->folder, "tree");
    text_put(&f->folder, "tree/weights", "");
    assert_int_equal(build(f, "other", &other), STATUS_CONFLICT);
    assert_int_equal(unlinkat(f->originals.root, "weights", 0), 0);
    assert_int_equal(image_built_chunk(&f->layer, c, &data, &f->msg).code, STATUS_CONFLICT);
    buffer_close(&data);
}

static void a_damaged_entry_of_the_cache_is_noticed(void **state)
{
    struct fixture *f = *state;
    char path[PATH_BYTES];
    downloaded_build(f);
    assert_int_equal(unlink(folder_path(&f->folder, "entry/content-lists", path)), 0);
    assert_int_equal(reopen(f), STATUS_OK);
    assert_int_equal(truncate(folder_path(&f->folder, "entry/files/m/weights", path), 0), 0);
    assert_int_equal(reopen(f), STATUS_CORRUPT);
    assert_int_equal(truncate(path, WEIGHTS_BYTES), 0);
    assert_int_equal(reopen(f), STATUS_CORRUPT);
}

/* ---- On a node ---- */

static enum status_code check(struct fixture *f)
{
    return image_check_all(f->node, &f->layer.digest, f->layer.bytes, &f->msg).code;
}

static enum image_check_pass first_pass(struct fixture *f)
{
    struct image_check c = {};
    assert_int_equal(image_check_step(&c, f->node, &f->layer.digest, f->layer.bytes, nullptr).code,
                     STATUS_OK);
    const enum image_check_pass pass = c.pass;
    image_check_close(&c);
    return pass;
}

static void bit_flip(struct fixture *f, const char *suffix, uint64_t offset)
{
    char path[IMAGE_FILE_PATH_BYTES];
    uint8_t byte;
    image_file_path(f->node, &f->layer.digest, suffix, path);
    AUTO_CLOSE int fd = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(file_read_at(fd, &byte, 1, offset), 1);
    byte ^= 1;
    assert_true(file_write_at(fd, bytes_of(&byte, 1), offset));
}

static void checks_run(struct fixture *f, enum image_check_pass usual)
{
    char path[IMAGE_FILE_PATH_BYTES];
    fetch(f);
    assert_int_equal(first_pass(f), usual);
    assert_int_equal(check(f), STATUS_OK);

    bit_flip(f, "chunks", 0);
    assert_int_equal(first_pass(f), IMAGE_CHECK_FILE);
    assert_int_equal(check(f), STATUS_OK);
    assert_int_equal(first_pass(f), usual);

    bit_flip(f, "erofs", f->layer.bytes - 1);
    assert_int_equal(check(f), STATUS_CORRUPT);
    image_file_path(f->node, &f->layer.digest, "chunks", path);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(check(f), STATUS_CORRUPT);
    bit_flip(f, "erofs", f->layer.bytes - 1);
    assert_int_equal(check(f), STATUS_OK);
    assert_int_equal(first_pass(f), usual);

    image_file_path(f->node, &f->layer.digest, "erofs", path);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(check(f), STATUS_NOT_FOUND);
}

static void packed_build(struct fixture *f, bool named_by_lists)
{
    f->layer =
        (struct image_built){.fd = file_in_memory("image", bytes_of(f->weights, WEIGHTS_BYTES)),
                             .bytes = WEIGHTS_BYTES,
                             .named_by_lists = named_by_lists};
    assert_int_equal(image_cutting_run(&f->layer, nullptr).code, STATUS_OK);
}

static void a_node_verifies_weights_with_or_without_their_lists(void **state)
{
    downloaded_build(*state);
    checks_run(*state, IMAGE_CHECK_CHUNKS);
}

static void a_node_verifies_a_packed_layer_with_or_without_its_lists(void **state)
{
    packed_build(*state, true);
    checks_run(*state, IMAGE_CHECK_CHUNKS);
}

static void a_node_verifies_an_imported_image_as_a_whole(void **state)
{
    packed_build(*state, false);
    checks_run(*state, IMAGE_CHECK_FILE);
}

static void lists_that_fit_a_changed_file_do_not_hide_the_change(void **state)
{
    struct fixture *f = *state;
    packed_build(f, true);
    const struct digest digest = f->layer.digest;
    image_built_close(&f->layer);
    f->weights[0] ^= 1;
    packed_build(f, true);
    f->layer.digest = digest;
    fetch(f);
    assert_int_equal(check(f), STATUS_CORRUPT);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_layer_has_its_files_without_a_copy),
        TEST(the_digest_of_a_layer_is_stable),
        TEST(equal_files_share_their_chunks_wherever_they_lie),
        TEST(the_padding_of_many_files_is_bounded),
        TEST(a_users_file_is_read_in_place),
        TEST(a_file_that_changes_is_named),
        TEST(a_damaged_entry_of_the_cache_is_noticed),
        TEST(a_node_verifies_weights_with_or_without_their_lists),
        TEST(a_node_verifies_a_packed_layer_with_or_without_its_lists),
        TEST(a_node_verifies_an_imported_image_as_a_whole),
        TEST(lists_that_fit_a_changed_file_do_not_hide_the_change),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
