#include "agent/instance/packet_batch.h"

#include "common/cleanup.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>

/* One byte more than a packet may have: a longer one is seen as such. */
enum { SLOT_BYTES = RUNNER_PACKET_BYTES_MAX + 1 };

/* MAP_FAILED and errno on failure. */
static void *heads_map(const char *path)
{
    AUTO_CLOSE int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    /* Reserved, not only sized: a page that the disk has no room for would be a SIGBUS later. */
    int error = fd < 0 ? errno : posix_fallocate(fd, 0, sizeof(struct packet_heads));
    if (error != 0) {
        errno = error;
        return MAP_FAILED;
    }
    return mmap(nullptr, sizeof(struct packet_heads), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
}

struct status packet_batch_open(struct packet_batch *b, const char *path)
{
    void *at = heads_map(path);
    if (at == MAP_FAILED) {
        LOG_WARN("cannot track sent results: a result lost in an agent crash will time out",
                 LOG_STR("file", path), LOG_STR("why", strerror(errno)));
        at = mmap(nullptr, sizeof *b->heads, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS,
                  -1, 0);
    }
    b->heads = at == MAP_FAILED ? nullptr : at;
    b->memory = mem_alloc((size_t)PACKET_BATCH_MAX * SLOT_BYTES);
    if (b->heads == nullptr || b->memory == nullptr) {
        packet_batch_close(b);
        return status_of(STATUS_NOMEM);
    }
    b->former = *b->heads;
    return status_ok();
}

void packet_batch_close(struct packet_batch *b)
{
    if (b->heads != nullptr) {
        (void)munmap(b->heads, sizeof *b->heads);
    }
    mem_free(b->memory);
    *b = (struct packet_batch){};
}

int packet_batch_receive(struct packet_batch *b, int fd, struct id128 instance,
                         struct packet out[PACKET_BATCH_MAX])
{
    /* In this order: ids of frames are an instance's own, and must never pass for another's. */
    memset(b->heads->head, 0, sizeof b->heads->head);
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    b->heads->instance = instance;

    struct mmsghdr messages[PACKET_BATCH_MAX];
    struct iovec parts[PACKET_BATCH_MAX][2];
    for (size_t i = 0; i < PACKET_BATCH_MAX; i++) {
        parts[i][0] = (struct iovec){b->heads->head[i], RUNNER_HEADER_BYTES};
        parts[i][1] = (struct iovec){b->memory + i * SLOT_BYTES + RUNNER_HEADER_BYTES,
                                     SLOT_BYTES - RUNNER_HEADER_BYTES};
        messages[i] = (struct mmsghdr){.msg_hdr = {.msg_iov = parts[i], .msg_iovlen = 2}};
    }
    int n = recvmmsg(fd, messages, PACKET_BATCH_MAX, MSG_DONTWAIT, nullptr);
    for (int i = 0; i < n; i++) {
        uint8_t *slot = b->memory + (size_t)i * SLOT_BYTES;
        memcpy(slot, b->heads->head[i], RUNNER_HEADER_BYTES);
        out[i] = (struct packet){
            .bytes = bytes_of(slot, messages[i].msg_len),
            .descriptors = (messages[i].msg_hdr.msg_flags & MSG_CTRUNC) != 0,
        };
    }
    return n;
}

size_t packet_batch_former(const struct packet_batch *b, struct id128 instance,
                           struct runner_header out[PACKET_BATCH_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < PACKET_BATCH_MAX && id_compare(b->former.instance, instance) == 0; i++) {
        struct reader r = reader_of(bytes_of(b->former.head[i], RUNNER_HEADER_BYTES));
        struct runner_header h;
        if (status_is_ok(runner_header_read(&r, &h, nullptr)) &&
            (h.flags & RUNNER_FLAG_MORE) == 0) {
            out[count++] = h;
        }
    }
    return count;
}
