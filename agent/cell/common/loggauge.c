/* The word holds an offset, and below it the size of the read that is under way, or 0. */
#include "agent/cell/common/loggauge.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SIZE_BITS = 17, LOOKS_MAX = 8 };

static uint64_t waiting_bytes(int pipe_fd)
{
    int size = 0;
    return ioctl(pipe_fd, FIONREAD, &size) == 0 && size > 0 ? (uint64_t)size : 0;
}

static bool word_map(struct loggauge *g, int fd, int protection)
{
    void *at = mmap(nullptr, sizeof *g->word, protection, MAP_SHARED, fd, 0);
    g->word = at == MAP_FAILED ? nullptr : at;
    return g->word != nullptr;
}

int loggauge_share(struct loggauge *g)
{
    if (g->word == nullptr) {
        AUTO_CLOSE int fd = memfd_create("loggauge", MFD_CLOEXEC | MFD_ALLOW_SEALING);
        if (fd < 0 || ftruncate(fd, sizeof *g->word) != 0 ||
            fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK) != 0 ||
            !word_map(g, fd, PROT_READ | PROT_WRITE)) {
            return -1;
        }
        g->fd = fd_steal(&fd);
        loggauge_set(g, g->offset);
    }
    return g->fd;
}

void loggauge_set(struct loggauge *g, uint64_t offset)
{
    g->offset = offset;
    if (g->word != nullptr) {
        atomic_store(g->word, offset << SIZE_BITS);
    }
}

ssize_t loggauge_read(struct loggauge *g, int pipe_fd, void *to, size_t size)
{
    if (g->word != nullptr) {
        uint64_t waiting = waiting_bytes(pipe_fd);
        size = size < LOGGAUGE_READ_BYTES_MAX ? size : LOGGAUGE_READ_BYTES_MAX;
        size = waiting == 0 ? 1 : waiting < size ? (size_t)waiting : size; /* 1 finds the end. */
        atomic_store(g->word, g->offset << SIZE_BITS | size);
    }
    ssize_t got = read(pipe_fd, to, size);
    loggauge_set(g, g->offset + (got > 0 ? (uint64_t)got : 0));
    return got;
}

struct status loggauge_open(struct loggauge *g, int pipe_fd, int memory_fd)
{
    AUTO_CLOSE int pipe_end = pipe_fd;
    AUTO_CLOSE int memory = memory_fd;
    struct stat st;
    int seals = fcntl(memory, F_GET_SEALS);
    loggauge_close(g);
    if (seals < 0 || (seals & F_SEAL_SHRINK) == 0 || fstat(memory, &st) != 0 ||
        st.st_size < (off_t)sizeof *g->word) {
        return status_of(STATUS_INVALID);
    }
    if (!word_map(g, memory, PROT_READ)) {
        return status_of(STATUS_NOMEM);
    }
    g->fd = fd_steal(&pipe_end);
    return status_ok();
}

/* During a read, fewer waiting bytes than it takes prove that it has happened. More prove nothing,
 * since the cell may have printed as much again. */
struct loggauge_reading loggauge_look(struct loggauge *g, loggauge_measure measure)
{
    struct loggauge_reading r = {};
    for (int i = 0; i < LOOKS_MAX && !r.certain; i++) {
        uint64_t word = atomic_load(g->word), waiting = 0;
        const struct status s = g->locked ? status_of(STATUS_TIMEOUT) : measure(g->fd, &waiting);
        if (!status_is_ok(s)) {
            g->locked = s.code == STATUS_TIMEOUT;
            return (struct loggauge_reading){.offset = word >> SIZE_BITS};
        }
        uint64_t reading = word & ((1U << SIZE_BITS) - 1);
        r.offset = (word >> SIZE_BITS) + waiting + (waiting < reading ? reading : 0);
        r.certain = (reading == 0 || waiting < reading) && atomic_load(g->word) == word;
    }
    return r;
}

void loggauge_close(struct loggauge *g)
{
    if (g->word != nullptr) {
        (void)munmap((void *)g->word, sizeof *g->word);
        (void)close(g->fd);
    }
    *g = (struct loggauge){};
}
