/* Packs the upper directory of a real overlay, and lets the kernel mount the layer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/layer/layer_mount.h"
#include "agent/layer/layer_pack.h"
#include "common/cleanup.h"
#include "common/formats/layer_image.h"
#include "common/mem.h"

#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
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
        (void)execl("/bin/bash", "bash", "-ec", script, nullptr);
        _exit(1);
    }
    assert_int_equal(waitpid(child, &ended, 0), child);
    assert_int_equal(ended, 0);
}

/* Each test gets a new tmpfs, in the program's own mount namespace. */
static int setup(void **)
{
    return mount("tmpfs", "/mnt", "tmpfs", 0, nullptr) == 0 && chdir("/mnt") == 0
               ? mkdir("upper", 0755)
               : -1;
}

static enum status_code pack(uint32_t first_id, uint64_t bytes_max, int *image)
{
    struct errmsg msg = {""};
    AUTO_CLOSE int upper = open("upper", O_RDONLY | O_CLOEXEC);
    cleanup_close(image);
    *image = memfd_create("layer", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    const struct layer_packing how = {
        .upper = upper, .image = *image, .ids = {.first = first_id}, .bytes_max = bytes_max};
    return layer_pack(&how, &msg).code;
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

static void the_stacked_layer_shows_what_the_overlay_showed(void **)
{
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

/* Each generation changes a tree with few names at random, and becomes the layer of its number. */
#define GENERATIONS                                                                                \
    "mkdir -p 0/{a,b,c}/{a,b,c}/{a,b} before; lowers=0; names=(a b c)\n"                           \
    "for d in 0/* 0/*/* 0/*/*/*; do echo $d > $d/f; done\n"                                        \
    "pick() { p=.; for ((d = RANDOM %% 3; d >= 0; d--)); do p+=/${names[RANDOM %% 3]}; done; }\n"  \
    "RANDOM=%u; for n in 1 2 3 4 5; do mkdir $n w$n\n"                                             \
    "  mount -t overlay o before -o lowerdir=$lowers,upperdir=$n,workdir=w$n,"                     \
    "index=off,metacopy=off,redirect_dir=on; cd before\n"                                          \
    "  for i in {1..6}; do pick; from=$p; pick; case $((RANDOM %% 6)) in\n"                        \
    "    0) rm -rf $p/f $from;; 1) mkdir -p $p && echo $n$i >> $p/f;; 2) echo $n > $p;;\n"         \
    "    *) mv -T $from ${from}x && { mv -T $p $from; mv -T ${from}x $p; };;\n"                    \
    "  esac 2>&- || true; done\n"                                                                  \
    "  cd ..; lowers=$n:$lowers; ((n == 5)) || umount before; done"

static void merged_layers_show_what_their_stack_showed(void **state)
{
    for (unsigned seed = 1; seed <= 6; seed++) {
        char text[sizeof GENERATIONS + 16];
        struct errmsg msg = {""};
        int layers[6];
        assert_int_equal(setup(state), 0);
        (void)snprintf(text, sizeof text, GENERATIONS, seed);
        shell(text);
        for (int k = 0; k < 6; k++) {
            layers[k] = open((char[]){(char)('5' - k), '\0'}, O_RDONLY | O_CLOEXEC);
        }
        AUTO_CLOSE int image = memfd_create("layer", MFD_CLOEXEC | MFD_ALLOW_SEALING);
        const struct layer_packing how = {.upper = layers[0],
                                          .image = image,
                                          .bytes_max = MIB,
                                          .lowers = layers + 1,
                                          .lowers_count = 5,
                                          .merged = 2 + seed % 3};
        assert_int_equal(layer_pack(&how, &msg).code, STATUS_OK);
        mount_at(image, "layer");
        (void)snprintf(text, sizeof text, "redirect_dir=follow,lowerdir=layer:%s",
                       &"2:1:0"[2 * (seed % 3)]);
        assert_int_equal(mount("overlay", "upper", "overlay", 0, text), 0);
        shell("diff -r before upper");
        for (int k = 0; k < 6; k++) {
            cleanup_close(&layers[k]);
        }
    }
}

static void a_working_directory_replaces_app_without_its_mounts(void **)
{
    struct errmsg msg = {""};
    uint64_t needed = 0;
    shell("mkdir -p {upper,lower}/app/hidden work/volume after; seq 400000 > work/file\n"
          "mount -t tmpfs t work/volume; touch work/volume/data");
    AUTO_CLOSE int upper = open("upper", O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int app = open("work", O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int image = memfd_create("layer", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    struct layer_packing how = {
        .upper = upper, .image = image, .bytes_max = MIB, .app = &app, .needed_bytes = &needed};
    assert_int_equal(layer_pack(&how, &msg).code, STATUS_LIMIT);
    how.bytes_max = needed;
    assert_int_equal(layer_pack(&how, &msg).code, STATUS_OK);
    assert_in_range(lseek(image, 0, SEEK_END), MIB, needed);
    mount_at(image, "layer");
    assert_int_equal(mount("overlay", "after", "overlay", 0, "lowerdir=layer:lower"), 0);
    shell("test $(ls after/app) = file; cmp work/file after/app/file");
}

static void owners_are_those_inside_the_cell(void **)
{
    AUTO_CLOSE int image = -1;
    shell("touch upper/{a,b}; chown 100033:165535 upper/a; chown 7:165537 upper/b");
    assert_int_equal(pack(100000, 0, &image), STATUS_OK);
    mount_at(image, "layer");
    shell("test $(stat --printf %u:%g, layer/{a,b}) = 33:65535,0:0,");
}

static void only_mounts_of_the_same_file_share_a_device(void **)
{
    AUTO_CLOSE int image = -1;
    assert_int_equal(pack(0, 0, &image), STATUS_OK);
    mount_at(image, "one");
    mount_at(image, "two");
    assert_int_equal(pack(0, 0, &image), STATUS_OK);
    mount_at(image, "other");
    shell("test one -ef two; test ! one -ef other");
}

static void a_forged_or_unsealed_layer_is_not_mounted(void **)
{
    /* The superblock, the zeros, the listing, the root's inode, and the zeros at the end. */
    enum { LISTING = LAYER_STRIDE_BYTES };
    static const off_t places[] = {1104, 4096, LISTING + 8, LISTING + 4160, 3 * LISTING - 1};
    for (size_t i = 0; i < countof(places); i++) {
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

static void an_invalid_listing_gives_no_image(void **)
{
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
    for (size_t i = 0; i < countof(last); i++) {
        struct errmsg msg = {""};
        struct layer_entry all[] = {{.mode = S_IFDIR}, {.name = A, .mode = S_IFDIR}, last[i]};
        const struct layer_listing listing = {.entries = {.data = (void *)all, .size = sizeof all},
                                              .text = {.data = text, .size = sizeof text}};
        AUTO_CLOSE int image = memfd_create("layer", MFD_CLOEXEC);
        assert_int_equal(layer_image_write(image, &listing, &msg).code,
                         i == 0 ? STATUS_OK : STATUS_CORRUPT);
    }
}

static void size_and_depth_are_bounded(void **)
{
    AUTO_CLOSE int image = -1;
    shell("truncate -s 1M upper/a; mkdir -p upper/$(printf 'd/%.0s' {1..256})");
    assert_int_equal(pack(0, MIB, &image), STATUS_OK);
    assert_int_equal(pack(0, MIB - 1, &image), STATUS_LIMIT);
    shell("mkdir upper/e; mv upper/d upper/e");
    assert_int_equal(pack(0, MIB, &image), STATUS_UNSUPPORTED);
}

static void each_allocation_may_fail(void **)
{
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
        cmocka_unit_test(merged_layers_show_what_their_stack_showed),
        cmocka_unit_test_setup(a_working_directory_replaces_app_without_its_mounts, setup),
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
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
        return 1;
    }
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
