/* Deleting the files of an unpacked image while it is packed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/image/image_loose.h"
#include "cli/image/image_saved.h"
#include "cli/image/tree_drain.h"
#include "tests/unit/config/folder.h"

#include <sys/statvfs.h>

/* Drains a tree with one large file, and offers an image whose file has `packed_bytes`. */
static enum status_code drain_run(off_t packed_bytes)
{
    char path[PATH_BYTES], tree[PATH_BYTES], entry[PATH_BYTES];
    struct folder folder;
    struct errmsg msg = {.text = ""};
    folder_open(&folder);
    folder_put(&folder, "entry");
    folder_put(&folder, "packed");
    folder_put(&folder, "packed/lib");
    text_put(&folder, "packed/lib/large", "");
    assert_int_equal(truncate(folder_path(&folder, "packed/lib/large", path), packed_bytes), 0);
    const struct image_recipe recipe = {.source = folder_path(&folder, "packed", tree),
                                        .folder = folder_path(&folder, "entry", entry)};
    struct image_built image;
    assert_int_equal(image_loose_build(&recipe, &image, &msg).code, STATUS_OK);
    image_built_close(&image);

    /* A sparse file makes any disk too small. */
    struct statvfs disk;
    struct owners owners = {};
    folder_put(&folder, "tree");
    text_put(&folder, "tree/large", "");
    assert_int_equal(statvfs(folder_path(&folder, "tree/large", path), &disk), 0);
    assert_int_equal(truncate(path, (off_t)(disk.f_blocks * disk.f_frsize)), 0);
    assert_int_equal(owners_put(&owners, AT_FDCWD, path, (struct file_owner){}, &msg).code,
                     STATUS_OK);
    struct tree_drain *drain = tree_drain_start(folder_path(&folder, "tree", tree), &owners);
    assert_non_null(drain);
    assert_int_equal(close(open(path, O_RDONLY | O_CLOEXEC)), 0);
    const struct status s =
        tree_drain_finish(drain, folder_path(&folder, "entry/" IMAGE_SAVED_FILE, entry), &msg);
    struct stat st;
    const bool has_placeholder = stat(path, &st) == 0 && st.st_size == 0;
    assert_int_equal(has_placeholder, status_is_ok(s));
    owners_close(&owners);
    folder_close(&folder);
    return s.code;
}

static void a_packed_file_leaves_a_placeholder(void **)
{
    assert_int_equal(drain_run(1 << 20), STATUS_OK);
}

static void an_image_that_lacks_a_deleted_file_is_refused(void **)
{
    assert_int_equal(drain_run(0), STATUS_CONFLICT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_packed_file_leaves_a_placeholder),
        cmocka_unit_test(an_image_that_lacks_a_deleted_file_is_refused),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
