/* Packs the upper directory of a real overlay, and lets the kernel mount the layer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/layer/layer_image.h"
#include "agent/layer/layer_mount.h"
#include "agent/layer/layer_pack.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MIB = 1 << 20, SEALS = F_SEAL_SHRINK | F_SEAL_WRITE };

static void shell(const char *script)
{
    int ended = 0;
    const pid_t child = fork();
    if (child == 0) {
        (void)execl("/bin/bash", "bash", "-ec", script, NULL);
        _exit(1);
    }
    assert_int_equal(waitpid(child, &ended, 0), child);
    assert_int_equal(ended, 0);
}

/* Each test gets a new tmpfs, in the program's own mount namespace. */
static int setup(void **state)
{
    (void)state;
    return mount("tmpfs", "/mnt", "tmpfs", 0, NULL) == 0 && chdir("/mnt") == 0
               ? mkdir("upper", 0755)
               : -1;
}

static enum status_code pack(uint32_t first_id, uint64_t bytes_max, int *image)
{
    struct errmsg msg = {""};
    AUTO_CLOSE int upper = open("upper", O_RDONLY | O_CLOEXEC);
    cleanup_close(image);
    *image = memfd_create("layer", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    return layer_pack(&(struct layer_packing){upper, *image, first_id, bytes_max}, &msg).code;
}

static void mount_at(int image, const char *path)
{
    struct errmsg msg = {""};
    AUTO_CLOSE int tree = -1;
    assert_int_equal(fcntl(image, F_ADD_SEALS, SEALS), 0);
    if (!status_is_ok(layer_mount(image, &tree, &msg))) {
        fail_msg("%s", msg.text);
    }
    assert_int_equal(mkdir(path, 0700), 0);
    assert_int_equal(move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH), 0);
}

static void the_stacked_layer_shows_what_the_overlay_showed(void **state)
{
    (void)state;
    AUTO_CLOSE int image = -1;
    shell("mkdir -p lower/{emptied,moved,renamed,gone,kept}/sub work before after\n"
          "for d in lower/*; do echo $d > $d/a; echo $d > $d/sub/b; done");
    assert_int_equal(
        mount("overlay", "before", "overlay", 0,
              "lowerdir=lower,upperdir=upper,workdir=work,index=off,metacopy=off,redirect_dir=on"),
        0);
    shell("cd before; rm -r emptied gone kept/a; mkdir emptied many; echo more >> kept/sub/b\n"
          "mv moved kept/here; mv renamed other; rm other/a; mkfifo pipe\n"
          "seq 400000 > large; ln large kept/twin; chown 33:65535 large; chmod 6750 large\n"
          "truncate -s 9M sparse; echo end >> sparse; touch -d 1960-01-01 old\n"
          "for n in 1 4031 4032 4095; do ln -s $(printf %0${n}d 0) link$n; done\n"
          "touch many/{1..900} many/{+,.-,..a,$'\\xff'} many/$(printf %0255d 0)");
    assert_int_equal(pack(0, UINT32_MAX, &image), STATUS_OK);
    mount_at(image, "layer");
    assert_int_equal(
        mount("overlay", "after", "overlay", 0, "lowerdir=layer:lower,redirect_dir=follow"), 0);
    shell("list() { find $1 -printf '%P %M %U %G %T@ %l' -type f -printf '%s %n\\n' -o -printf "
          "'\\n' | sort; }\n"
          "diff <(list before) <(list after); diff -r --no-dereference -x pipe before after\n"
          "test after/large -ef after/kept/twin");
    struct stat file;
    assert_int_equal(fstat(image, &file), 0);
    assert_in_range(file.st_blocks * S_BLKSIZE, 2 * MIB, 8 * MIB);
}

static void owners_are_those_inside_the_cell(void **state)
{
    (void)state;
    AUTO_CLOSE int image = -1;
    shell("touch upper/{a,b}; chown 100033:165535 upper/a; chown 7:165537 upper/b");
    assert_int_equal(pack(100000, 0, &image), STATUS_OK);
    mount_at(image, "layer");
    shell("test $(stat --printf %u:%g, layer/{a,b}) = 33:65535,0:0,");
}

static void only_mounts_of_the_same_file_share_a_device(void **state)
{
    (void)state;
    AUTO_CLOSE int image = -1;
    assert_int_equal(pack(0, 0, &image), STATUS_OK);
    mount_at(image, "one");
    mount_at(image, "two");
    assert_int_equal(pack(0, 0, &image), STATUS_OK);
    mount_at(image, "other");
    shell("test one -ef two; test ! one -ef other");
}

static void a_forged_or_unsealed_layer_is_not_mounted(void **state)
{
    (void)state;
    /* The superblock, the zeros, the listing, the root's inode, and the zeros at the end. */
    enum { LISTING = LAYER_STRIDE_BYTES };
    static const off_t places[] = {1104, 4096, LISTING + 8, LISTING + 4160, 3 * LISTING - 1};
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        struct errmsg msg = {""};
        AUTO_CLOSE int image = -1;
        int tree = -1;
        uint8_t byte = 0;
        assert_int_equal(pack(0, 0, &image), STATUS_OK);
        assert_int_equal(layer_mount(image, &tree, &msg).code, STATUS_INVALID);
        assert_int_equal(pread(image, &byte, 1, places[i]), 1);
        byte ^= 2;
        assert_int_equal(pwrite(image, &byte, 1, places[i]), 1);
        assert_int_equal(fcntl(image, F_ADD_SEALS, SEALS), 0);
        assert_int_equal(layer_mount(image, &tree, &msg).code, STATUS_CORRUPT);
    }
}

static void an_invalid_listing_gives_no_image(void **state)
{
    (void)state;
    static uint8_t text[] = "\0a\0b\0..\0/a/..";
    enum { A = 1, B = 3, DOTS = 5, PATH = 8 };
    static const struct layer_entry last[] = {
        {.name = B, .mode = S_IFREG}, /* the only valid one */
        {.name = A, .mode = S_IFREG},
        {.name = DOTS, .mode = S_IFREG, .parent = 1},
        {.name = PATH, .mode = S_IFREG, .parent = 1},
        {.name = sizeof text, .mode = S_IFREG},
        {.name = B, .mode = S_IFBLK},
        {.name = B, .mode = S_IFLNK},
        {.name = B, .mode = S_IFDIR, .parent = 2},
        {.name = B, .mode = S_IFDIR, .first = 1},
        {.name = B, .mode = S_IFDIR, .target = PATH},
        {.name = B, .mode = S_IFREG, .bytes = LAYER_CONTENT_BYTES_MAX},
    };
    for (size_t i = 0; i < sizeof last / sizeof last[0]; i++) {
        struct errmsg msg = {""};
        struct layer_entry all[] = {{.mode = S_IFDIR}, {.name = A, .mode = S_IFDIR}, last[i]};
        const struct layer_listing listing = {.entries = {.data = (void *)all, .size = sizeof all},
                                              .text = {.data = text, .size = sizeof text}};
        AUTO_CLOSE int image = memfd_create("layer", MFD_CLOEXEC);
        assert_int_equal(layer_image_write(image, &listing, &msg).code,
                         i == 0 ? STATUS_OK : STATUS_CORRUPT);
    }
}

static void size_and_depth_are_bounded(void **state)
{
    (void)state;
    AUTO_CLOSE int image = -1;
    shell("truncate -s 1M upper/a; mkdir -p upper/$(printf 'd/%.0s' {1..256})");
    assert_int_equal(pack(0, MIB, &image), STATUS_OK);
    assert_int_equal(pack(0, MIB - 1, &image), STATUS_LIMIT);
    shell("mkdir upper/e; mv upper/d upper/e");
    assert_int_equal(pack(0, MIB, &image), STATUS_UNSUPPORTED);
}

static void each_allocation_may_fail(void **state)
{
    (void)state;
    AUTO_CLOSE int image = -1;
    shell("mkdir upper/d; echo a > upper/a; ln upper/a upper/d; ln -s a upper/l");
    enum status_code code = STATUS_NOMEM;
    for (unsigned n = 0; code != STATUS_OK; n++) {
        struct errmsg msg = {""};
        uint64_t bytes = 0;
        mem_fault(n, 1);
        code = pack(0, MIB, &image);
        code = code == STATUS_OK ? layer_image_verify(image, &bytes, &msg).code : code;
        assert_int_equal(code, mem_fault_clear() > 0 ? STATUS_NOMEM : STATUS_OK);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(the_stacked_layer_shows_what_the_overlay_showed, setup),
        cmocka_unit_test_setup(owners_are_those_inside_the_cell, setup),
        cmocka_unit_test_setup(only_mounts_of_the_same_file_share_a_device, setup),
        cmocka_unit_test_setup(a_forged_or_unsealed_layer_is_not_mounted, setup),
        cmocka_unit_test(an_invalid_listing_gives_no_image),
        cmocka_unit_test_setup(size_and_depth_are_bounded, setup),
        cmocka_unit_test_setup(each_allocation_may_fail, setup),
    };
    if (geteuid() != 0) {
        return 0; /* Mounting needs root. */
    }
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0) {
        return 1;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
