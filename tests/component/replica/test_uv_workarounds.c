/* The patches of libraft, and the operations that replace raft_uv's. `no_context` is not an AIO
 * context, so the kernel refuses it. */
#include "common/write_back.h"
#include "scheduler/replica/uv_host.h"
#include "scheduler/replica/uv_workarounds.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

static const unsigned long no_context = 0x5345;

static void a_context_is_noted_and_ends(void **)
{
    struct uv_workarounds ends = {.contexts_count = 0};
    uv_workarounds_enter();
    assert_int_equal(uv_workarounds_io_destroy(no_context), 0);
    uv_workarounds_leave();
    assert_true(uv_workarounds_take(&ends));
    assert_int_equal(ends.contexts_count, 1);
    assert_int_equal(ends.contexts[0], no_context);
    assert_false(uv_workarounds_take(&ends));
    errno = 0;
    uv_workarounds_finish(&ends);
    assert_int_equal(errno, EINVAL); /* the kernel was asked */
}

static void without_a_host_the_kernel_is_asked_at_once(void **)
{
    struct uv_workarounds ends;
    assert_int_equal(uv_workarounds_io_destroy(no_context), -EINVAL);
    assert_false(uv_workarounds_take(&ends));
}

static void over_the_limit_the_kernel_is_asked_at_once(void **)
{
    struct uv_workarounds ends;
    uv_workarounds_enter();
    for (unsigned i = 0; i < UV_WORKAROUNDS_MAX; i++) {
        assert_int_equal(uv_workarounds_io_destroy(no_context), 0);
    }
    assert_int_equal(uv_workarounds_io_destroy(no_context), -EINVAL);
    uv_workarounds_leave();
    assert_true(uv_workarounds_take(&ends));
    assert_int_equal(ends.contexts_count, UV_WORKAROUNDS_MAX);
}

static unsigned pieces;
static int piece_error;

/* In the place of libc's: counts, and fails when it is told to. */
int sync_file_range(int, off64_t, off64_t count, unsigned)
{
    assert_int_equal(count, WRITE_BACK_PIECE_BYTES);
    pieces++;
    errno = piece_error;
    return piece_error == 0 ? 0 : -1;
}

static unsigned advices;

/* Likewise: this one takes no advice. */
int posix_fadvise(int, off_t, off_t, int advice)
{
    assert_int_equal(advice, POSIX_FADV_DONTNEED);
    advices++;
    return EINVAL;
}

static int make_file(char path[])
{
    int fd = mkostemp(path, O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, "x", 1), 1);
    return fd;
}

static void a_large_file_is_written_back_piece_by_piece(void **)
{
    char path[] = "/tmp/skep-ends.XXXXXX";
    int fd = make_file(path);
    pieces = 0;
    assert_int_equal(uv_workarounds_fsync(fd), 0);
    assert_int_equal(pieces, 0);
    assert_int_equal(ftruncate(fd, 2 * WRITE_BACK_PIECE_BYTES + 1), 0);
    assert_int_equal(uv_workarounds_fsync(fd), 0);
    assert_int_equal(pieces, 3);
    piece_error = EIO;
    assert_int_equal(uv_workarounds_fsync(fd), -EIO);
    piece_error = ENOSYS;
    assert_int_equal(uv_workarounds_fsync(fd), 0);
    piece_error = 0;
    (void)close(fd);
    assert_int_equal(uv_workarounds_fsync(fd), -EBADF);
    assert_int_equal(unlink(path), 0);
}

static void what_is_allocated_for_a_segment_is_written(void **)
{
    char path[] = "/tmp/skep-ends.XXXXXX";
    static uint8_t data[UV_WORKAROUNDS_SEGMENT_BYTES], zeros[UV_WORKAROUNDS_SEGMENT_BYTES];
    const off_t bytes = UV_WORKAROUNDS_SEGMENT_BYTES;
    int fd = mkostemp(path, O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(uv_workarounds_fallocate(fd, 0, bytes), 0);
    assert_int_equal(lseek(fd, 0, SEEK_DATA), 0); /* Not a hole, nor unwritten. */
    assert_int_equal(lseek(fd, 0, SEEK_HOLE), bytes);
    assert_int_equal(lseek(fd, 0, SEEK_END), bytes);
    assert_int_equal(pread(fd, data, sizeof data, 0), sizeof data);
    assert_memory_equal(data, zeros, sizeof data);
    assert_int_equal(advices, 1);
    piece_error = EIO;
    assert_int_equal(uv_workarounds_fallocate(fd, 0, 2 * WRITE_BACK_PIECE_BYTES), -EIO);
    piece_error = 0;
    (void)close(fd);
    assert_int_equal(uv_workarounds_fallocate(fd, 0, bytes), -EBADF);
    assert_int_equal(unlink(path), 0);
}

static void on_appended(struct raft_io_append *request, int status)
{
    *(int *)request->data = status;
}

static void raft_uv_uses_the_replacements(void **)
{
    char folder[] = "/tmp/skep-ends.XXXXXX", path[64];
    uv_loop_t loop;
    struct raft_io io = {};
    struct raft_uv_transport transport;
    uint64_t word = 1;
    const struct raft_entry entry = {.term = 1, .type = RAFT_COMMAND, .buf = {&word, sizeof word}};
    int status = -1;
    struct raft_io_append request = {.data = &status};
    struct uv_workarounds ends;
    assert_non_null(mkdtemp(folder));
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(uv_disk_init(&io, &transport, &loop, folder), 0);
    raft_uv_set_segment_size(&io, UV_WORKAROUNDS_SEGMENT_BYTES);
    assert_int_equal(io.init(&io, 1, "h:1"), 0);
    advices = 0;
    uv_workarounds_enter();
    assert_int_equal(io.append(&io, &request, &entry, 1, on_appended), 0);
    while (status < 0 && uv_run(&loop, UV_RUN_ONCE) != 0) {
    }
    io.close(&io, nullptr);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    uv_workarounds_leave();
    raft_uv_close(&io);
    assert_int_equal(uv_loop_close(&loop), 0);
    (void)snprintf(path, sizeof path, "%s/%016d-%016d", folder, 1, 1);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(folder), 0);
    assert_int_equal(status, 0);
    assert_true(advices > 0); /* A segment was filled. */
    assert_true(uv_workarounds_take(&ends));
    uv_workarounds_finish(&ends);
}

/* libraft reads every file with this function. */
/* NOLINTNEXTLINE(readability-identifier-naming) */
int UvFsReadInto(uv_file fd, struct raft_buffer *buf, char *errmsg);

/* The kernel returns a file of 2 GiB in parts. So does this socket, with far less memory. */
static void a_read_continues_until_the_buffer_is_full(void **)
{
    char text[5] = "", errmsg[RAFT_ERRMSG_BUF_SIZE];
    struct raft_buffer buf = {text, 4};
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds), 0);
    for (const char *at = "abcdef"; *at != '\0'; at += 2) {
        assert_int_equal(write(fds[1], at, 2), 2);
    }
    (void)close(fds[1]);
    assert_int_equal(UvFsReadInto(fds[0], &buf, errmsg), 0);
    assert_string_equal(text, "abcd");
    assert_int_equal(UvFsReadInto(fds[0], &buf, errmsg), RAFT_IOERR);
    assert_string_equal(errmsg, "short read: 2 bytes instead of 4");
    (void)close(fds[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_context_is_noted_and_ends),
        cmocka_unit_test(without_a_host_the_kernel_is_asked_at_once),
        cmocka_unit_test(over_the_limit_the_kernel_is_asked_at_once),
        cmocka_unit_test(a_large_file_is_written_back_piece_by_piece),
        cmocka_unit_test(what_is_allocated_for_a_segment_is_written),
        cmocka_unit_test(raft_uv_uses_the_replacements),
        cmocka_unit_test(a_read_continues_until_the_buffer_is_full),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
