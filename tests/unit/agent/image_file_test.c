/* Files of images on a node, and their mounts. The mounts need root and erofs in the kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/image_file.h"
#include "cli/image/image.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

struct fixture {
    char around[40], folder[64], source[64];
    struct image_built image;
    bool *missing;
    struct errmsg msg;
};

static int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    char path[96];
    (void)snprintf(f->around, sizeof f->around, "/tmp/skep-image-file.XXXXXX");
    assert_non_null(mkdtemp(f->around));
    (void)snprintf(f->folder, sizeof f->folder, "%s/images", f->around);
    (void)snprintf(f->source, sizeof f->source, "%s/source", f->around);
    assert_int_equal(mkdir(f->folder, 0700) | mkdir(f->source, 0755), 0);
    for (unsigned i = 0; i < 3; i++) {
        (void)snprintf(path, sizeof path, "%s/file%u", f->source, i);
        int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
        uint8_t *bytes = mem_must(mem_alloc(IMAGE_CHUNK_BYTES));
        memset(bytes, 'a' + (int)i, IMAGE_CHUNK_BYTES);
        assert_int_equal(write(fd, bytes, IMAGE_CHUNK_BYTES), IMAGE_CHUNK_BYTES);
        mem_free(bytes);
        (void)close(fd);
    }
    struct status s =
        image_build(f->source, IMAGE_IMPORTED, architecture_own(), &f->image, &f->msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", f->msg.text);
    }
    f->missing = mem_must(mem_zalloc(f->image.content.count, sizeof *f->missing));
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    size_t count;
    assert_int_equal(image_files_unmount_all(f->around, &count, &f->msg).code, STATUS_OK);
    image_built_close(&f->image);
    assert_int_equal(package_remove(f->around, &f->msg).code, STATUS_OK);
    mem_free(f->missing);
    mem_free(f);
    return 0;
}

static uint32_t scan(struct fixture *f)
{
    uint32_t count = 0;
    bool resumed;
    struct buffer scratch = {};
    assert_int_equal(
        image_file_prepare(f->folder, &f->image.digest, f->image.bytes, &resumed, &f->msg).code,
        STATUS_OK);
    for (uint32_t i = 0; i < f->image.content.count; i++) {
        f->missing[i] = !resumed || !image_file_part_has(f->folder, &f->image.digest,
                                                         &f->image.content.chunks[i], &scratch);
        count += f->missing[i];
    }
    buffer_close(&scratch);
    return count;
}

static enum status_code finish(struct fixture *f)
{
    assert_int_equal(image_file_flush(f->folder, &f->image.digest, &f->msg).code, STATUS_OK);
    return image_file_finish(f->folder, &f->image.digest, &f->msg).code;
}

static void fill(struct fixture *f)
{
    struct buffer chunk = {};
    for (uint32_t i = 0; i < f->image.content.count; i++) {
        const struct image_chunk *c = &f->image.content.chunks[i];
        if (f->missing[i]) {
            assert_int_equal(image_built_chunk(&f->image, c, &chunk, &f->msg).code, STATUS_OK);
            assert_int_equal(image_file_put(f->folder, &f->image.digest, c,
                                            bytes_of(chunk.data, chunk.size), &f->msg)
                                 .code,
                             STATUS_OK);
        }
    }
    buffer_close(&chunk);
    assert_int_equal(finish(f), STATUS_OK);
}

static void damage(struct fixture *f, const char *suffix, off_t at)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(f->folder, &f->image.digest, suffix, path);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(pwrite(fd, "?", 1, at), 1);
    (void)close(fd);
}

static void what_is_there_is_not_fetched_again(void **state)
{
    struct fixture *f = *state;
    assert_true(f->image.content.count >= 3);
    assert_int_equal(scan(f), f->image.content.count);
    fill(f);
    assert_int_equal(scan(f), 0);
}

static void a_damaged_chunk_alone_is_missing(void **state)
{
    struct fixture *f = *state;
    (void)scan(f);
    fill(f);
    damage(f, "erofs", (off_t)f->image.content.chunks[1].offset + 5);
    assert_int_equal(scan(f), 1);
    assert_true(f->missing[1]);
    fill(f);
}

static void a_chunk_with_other_bytes_is_refused(void **state)
{
    struct fixture *f = *state;
    (void)scan(f);
    assert_int_equal(image_file_put(f->folder, &f->image.digest, &f->image.content.chunks[0],
                                    bytes_of("x", 1), &f->msg)
                         .code,
                     STATUS_CORRUPT);
}

static void a_reservation_takes_its_space_or_is_refused(void **state)
{
    struct fixture *f = *state;
    struct stat st;
    int fd;
    assert_int_equal(ephemeral_fs_reserve(f->folder, 1 << 20, &fd, &f->msg).code, STATUS_OK);
    assert_int_equal(fstat(fd, &st), 0);
    assert_true(st.st_blocks * 512 >= 1 << 20 && st.st_nlink == 0);
    (void)close(fd);
    assert_int_equal(ephemeral_fs_reserve(f->folder, UINT64_C(1) << 60, &fd, &f->msg).code,
                     STATUS_LIMIT);
    assert_int_equal(fd, -1);
}

static void needs_mounts(struct fixture *f)
{
    if (geteuid() != 0) {
        skip();
    }
    (void)scan(f);
    fill(f);
    if (image_file_mount(f->folder, &f->image.digest, &f->msg).code == STATUS_UNSUPPORTED) {
        skip();
    }
}

static void mount_holds(struct fixture *, const char *at)
{
    char path[IMAGE_FILE_PATH_BYTES + 8];
    struct stat st;
    (void)snprintf(path, sizeof path, "%s/file2", at);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_size, IMAGE_CHUNK_BYTES);
    assert_int_equal(st.st_uid, 0);
    assert_true(open(path, O_WRONLY | O_CLOEXEC) < 0);
}

static void it_is_mounted_once_and_unmounted_without_a_trace(void **state)
{
    struct fixture *f = *state;
    char at[IMAGE_FILE_PATH_BYTES];
    needs_mounts(f);
    image_file_path(f->folder, &f->image.digest, "mnt", at);
    assert_true(image_file_mounted(f->folder, &f->image.digest));
    assert_int_equal(image_file_mount(f->folder, &f->image.digest, &f->msg).code, STATUS_OK);
    mount_holds(f, at);
    assert_int_equal(image_file_unmount(f->folder, &f->image.digest, &f->msg).code, STATUS_OK);
    assert_false(image_file_mounted(f->folder, &f->image.digest));
    assert_int_not_equal(access(at, F_OK), 0);
    assert_int_equal(image_file_unmount(f->folder, &f->image.digest, &f->msg).code, STATUS_OK);
}

static void a_loop_device_does_where_files_cannot_be_mounted(void **state)
{
    struct fixture *f = *state;
    char at[IMAGE_FILE_PATH_BYTES];
    char file[IMAGE_FILE_PATH_BYTES];
    needs_mounts(f);
    assert_int_equal(image_file_unmount(f->folder, &f->image.digest, &f->msg).code, STATUS_OK);
    image_file_path(f->folder, &f->image.digest, "mnt", at);
    image_file_path(f->folder, &f->image.digest, "erofs", file);
    assert_int_equal(mkdir(at, 0700), 0);
    struct status s = image_file_mount_loop(file, at, &f->msg);
    if (s.code == STATUS_UNSUPPORTED) {
        skip(); /* no loop devices here */
    }
    assert_int_equal(s.code, STATUS_OK);
    mount_holds(f, at);
}

/* What an agent says of its machine when it registers: a mount would say the same. */
static void whether_images_can_be_mounted_is_known_before(void **state)
{
    struct fixture *f = *state;
    struct errmsg why = {""};
    if (!status_is_ok(image_file_able(&why))) {
        (void)scan(f);
        fill(f);
        struct status s = image_file_mount(f->folder, &f->image.digest, &f->msg);
        assert_int_equal(s.code, STATUS_UNSUPPORTED);
        assert_string_equal(f->msg.text, why.text);
    }
    pid_t pid = fork();
    if (pid == 0) { /* Whatever the machine: an ordinary user cannot. */
        bool ordinary = geteuid() != 0 || setresuid(65534, 65534, 65534) == 0;
        _exit(ordinary && image_file_able(&why).code == STATUS_UNSUPPORTED ? 0 : 1);
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(what_is_there_is_not_fetched_again),
        TEST(a_damaged_chunk_alone_is_missing),
        TEST(a_chunk_with_other_bytes_is_refused),
        TEST(a_reservation_takes_its_space_or_is_refused),
        TEST(it_is_mounted_once_and_unmounted_without_a_trace),
        TEST(a_loop_device_does_where_files_cannot_be_mounted),
        TEST(whether_images_can_be_mounted_is_known_before),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
