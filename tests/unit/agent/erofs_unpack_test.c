/* Images are unpacked where they cannot be mounted: what mkfs.erofs writes, and malformed ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/erofs_unpack.h"
#include "agent/artifact/image_file.h"
#include "common/child_spawn.h"
#include "common/file.h"
#include "common/function/package.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define IMAGE "0000000000000000000000000000000000000000000000000000000000000000"
#define PACK "mkfs.erofs --quiet " IMAGE ".erofs source "

static const struct digest image;
static char folder[32];

static void sh(const char *script)
{
    pid_t pid = 0;
    int status = -1;
    const char *const words[] = {"sh", "-ec", script, nullptr};
    assert_true(status_is_ok(
        child_spawn("/bin/sh", words, &(struct child_options){.count = 0}, &pid, nullptr)));
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/tmp/skep-erofs.XXXXXX");
    return mkdtemp(folder) == nullptr || chdir(folder) != 0;
}

static int teardown(void **)
{
    return chdir("/") != 0 || !status_is_ok(package_remove(folder, nullptr));
}

/* why: a part of the error; NULL: it succeeds. */
static void unpack(const char *why)
{
    struct errmsg msg = {""};
    struct image_copy copy = {.canceled = why != nullptr && strcmp(why, "canceled") == 0};
    const struct status s = image_file_unpack(folder, &image, folder, &copy, &msg);
    if (why == nullptr ? !status_is_ok(s) : strstr(msg.text, why) == nullptr) {
        fail_msg("unexpected result: %s", msg.text);
    }
    assert_int_equal(image_file_mounted(folder, &image), why == nullptr);
    if (why != nullptr) {
        sh("test $(ls | wc -l) = 2");
    }
}

/* Replaces the first occurrence in a small image. */
static void patch(const void *from, const void *to, size_t size)
{
    uint8_t data[16384];
    const ssize_t bytes = file_read_path(AT_FDCWD, IMAGE ".erofs", 0, data, sizeof data);
    assert_in_range(bytes, 1, sizeof data);
    uint8_t *at = memmem(data, (size_t)bytes, from, size);
    assert_non_null(at);
    memcpy(at != nullptr ? at : data, to, size);
    assert_true(file_write_path(AT_FDCWD, IMAGE ".erofs", 0, 0, bytes_of(data, (size_t)bytes)));
}

static void the_copy_equals_the_source(void **)
{
    static const char *const packs[] = {PACK "-T1000", PACK "-T1000 -Enoinline_data",
                                        PACK "-Eforce-inode-extended"};
    sh("mkdir -p source/many source/a/empty; cd source\n"
       "for n in 0 1 4064 4095 4096 4097 262144 262145; do seq 99999 | head -c $n >$n; done\n"
       "for n in $(seq 300); do echo $n >many/a-long-name-$n; done\n"
       "chmod 750 1; ln 4097 a/hard; ln -s .. a/loop; ln -s /none a/dangling\n"
       "find . -exec touch -h -d @1000 {} +");
    for (size_t k = 0; k < countof(packs); k++) {
        sh(packs[k]);
        unpack(nullptr);
        sh("list() { find $1 -printf '%P %M %n %T@\\n' | sort; }\n"
           "diff -r --no-dereference source *.mnt; test \"$(list source)\" = \"$(list *.mnt)\"");
    }
    assert_true(status_is_ok(image_file_unmount(folder, &image, nullptr)));
    sh("test $(ls | wc -l) = 2");
}

static void setuid_bits_and_special_files_are_dropped(void **)
{
    sh("mkdir source; mkfifo source/pipe; echo >source/f; chmod 6755 source/f;" PACK);
    unpack(nullptr);
    sh("test \"$(stat -c %a *.mnt/*)\" = 755");
}

static void malformed_images_leave_nothing(void **)
{
    sh("mkdir source; ln -s ../beside source/name1; echo >source/name2;" PACK);
    unpack("canceled");
    patch("name2", "name1", 5);
    unpack("a name is repeated");
    patch("name1", "../up", 5);
    unpack("a name is malformed");
    sh("head -c 1234 /dev/zero >source/name2;" PACK "-T1 -U 00000000-0000-0000-0000-000000000001");
    patch("\xd2\x04\0\0", "\xd2\x04\0\1", 4);
    unpack("larger than the image");
    sh("truncate -s 1160 *.erofs");
    unpack("beyond its end");
    sh("head -c 99999 /dev/zero >source/name2;" PACK "-zlz4");
    unpack("such as compression");
}

static void depth_is_limited(void **)
{
    assert_int_equal(EROFS_DEPTH_MAX, 128);
    sh("mkdir -p source/$(seq -s / 128);" PACK);
    unpack(nullptr);
    sh("mkdir source/$(seq -s / 129);" PACK);
    unpack("more than 128 levels");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_copy_equals_the_source),
        TEST(setuid_bits_and_special_files_are_dropped),
        TEST(malformed_images_leave_nothing),
        TEST(depth_is_limited),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
