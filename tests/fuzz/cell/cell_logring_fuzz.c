/* A log file from a hostile writer: the first 8 bytes of the input are the reader's offset, the
 * rest is the file, padded with a hole to the size its header claims so that the deeper checks are
 * reached. Sealed ones open where their key is all zeros. The same bytes are the file of times. */
#include "agent/cell/common/logring.h"
#include "common/check.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PLAIN_HEAD_BYTES = 64, SEALED_HEAD_BYTES = 128, READ_MAX = 1 << 16, MARKS_MAX = 8 };

static void read_some(const char *path, uint64_t offset)
{
    struct logring ring = {};
    struct buffer out = {};
    struct errmsg msg = {""};
    uint64_t missed = 0;
    if (!status_is_ok(logring_open(&ring, path, &msg))) {
        return;
    }
    const uint8_t key[LOGRING_KEY_BYTES] = {};
    if (logring_is_locked(&ring) && !status_is_ok(logring_unlock(&ring, key))) {
        logring_close(&ring);
        return;
    }
    struct logring_mark marks[MARKS_MAX];
    size_t count = logring_marks(&ring, offset, offset + READ_MAX, marks, MARKS_MAX);
    CHECK(count <= MARKS_MAX);
    for (size_t i = 1; i < count; i++) {
        CHECK(marks[i - 1].offset <= marks[i].offset);
    }
    uint64_t end = logring_end(&ring);
    if (status_is_ok(logring_read(&ring, &offset, READ_MAX, &out, &missed))) {
        CHECK(out.size <= READ_MAX && offset <= end);
    }
    buffer_close(&out);
    logring_close(&ring);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char path[] = "/tmp/skep-logring-fuzz-XXXXXX";
    uint64_t offset = 0;
    if (size < sizeof offset) {
        return 0;
    }
    memcpy(&offset, data, sizeof offset);
    data += sizeof offset;
    size -= sizeof offset;
    int fd = mkstemp(path);
    CHECK(fd >= 0);
    CHECK(write(fd, data, size) == (ssize_t)size);
    char times[sizeof path + sizeof LOGRING_TIMES_SUFFIX];
    (void)snprintf(times, sizeof times, "%s" LOGRING_TIMES_SUFFIX, path);
    int times_fd = open(times, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    CHECK(times_fd >= 0 && write(times_fd, data, size) == (ssize_t)size);
    (void)close(times_fd);
    read_some(path, offset);
    uint64_t ring_bytes = 0;
    if (size >= 16) {
        memcpy(&ring_bytes, data + 8, sizeof ring_bytes);
        uint64_t head_bytes = data[7] == '2' ? SEALED_HEAD_BYTES : PLAIN_HEAD_BYTES;
        if (ring_bytes <= LOGRING_BYTES_MAX &&
            ftruncate(fd, (off_t)(head_bytes + ring_bytes)) == 0) {
            read_some(path, offset);
        }
    }
    (void)close(fd);
    (void)unlink(path);
    (void)unlink(times);
    return 0;
}
