/* Processes of the fake libcuda.so.1 that depend on each other, as the ranks of NCCL do. Each calls
 * fakeCudaRank with the path of the same file. From then on:
 *
 *   - a checkpoint hangs if it begins before all ranks are locked;
 *   - a checkpoint or restore waits until that of each rank has begun;
 *   - an unlock fails while the memory of any rank is parked. */
#include "tests/unit/gpu/fake_cuda.h"

#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <unistd.h>

static struct ranks {
    atomic_uint count, locked, parked;
    atomic_uint copies_begun; /* checkpoints and restores, of all ranks */
} *ranks;

FUNCTION(fakeCudaRank, const char *path)
{
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        return OPERATING_SYSTEM;
    }
    void *shared = MAP_FAILED;
    if (ftruncate(fd, sizeof *ranks) == 0) {
        shared = mmap(nullptr, sizeof *ranks, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    }
    (void)close(fd);
    if (shared == MAP_FAILED) {
        return OPERATING_SYSTEM;
    }
    ranks = shared;
    ranks->count++;
    return SUCCESS;
}

static void others_await(void)
{
    const unsigned round = ranks->copies_begun++ / ranks->count;
    while (ranks->copies_begun < (round + 1) * ranks->count) {
        (void)poll(nullptr, 0, 1);
    }
}

int fake_ranks_before(enum verb verb)
{
    if (ranks == nullptr) {
        return SUCCESS;
    }
    if (verb == CHECKPOINT && ranks->locked < ranks->count) {
        fake_hang();
    }
    if (verb == CHECKPOINT || verb == RESTORE) {
        others_await();
    }
    return verb == UNLOCK && ranks->parked > 0 ? ILLEGAL_STATE : SUCCESS;
}

void fake_ranks_after(enum verb verb)
{
    if (ranks == nullptr) {
        return;
    }
    switch (verb) {
    case LOCK:
        ranks->locked++;
        break;
    case CHECKPOINT:
        ranks->parked++;
        break;
    case RESTORE:
        ranks->parked--;
        break;
    case UNLOCK:
        ranks->locked--;
        break;
    }
}
