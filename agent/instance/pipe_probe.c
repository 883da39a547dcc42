#include "agent/instance/pipe_probe.h"

#include "common/check.h"
#include "common/mem.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <uv.h>

enum {
    WAIT_NS_MAX = 250 * 1000 * 1000,
    TIME_PART = 4, /* The caller waits for at most this part of its time, after a burst. */
    BURST_NS = 500 * 1000 * 1000,
};

struct pipe_probe {
    uv_mutex_t lock;
    uv_cond_t changed;
    int fd; /* to measure; -1: answered */
    int bytes;
    bool abandoned; /* The thread frees the probe. */
};

static struct pipe_probe *current;
static uint64_t repaid_ns; /* when the waits so far are down to their part of the time */

static void probe_free(struct pipe_probe *p)
{
    uv_cond_destroy(&p->changed);
    uv_mutex_destroy(&p->lock);
    mem_free(p);
}

static void *probe_run(void *data)
{
    struct pipe_probe *p = data;
    uv_mutex_lock(&p->lock);
    while (!p->abandoned) {
        int fd = p->fd, bytes = 0;
        if (fd < 0) {
            uv_cond_wait(&p->changed, &p->lock);
            continue;
        }
        uv_mutex_unlock(&p->lock);
        (void)ioctl(fd, FIONREAD, &bytes);
        uv_mutex_lock(&p->lock);
        p->bytes = bytes;
        p->fd = -1;
        uv_cond_signal(&p->changed);
    }
    uv_mutex_unlock(&p->lock);
    probe_free(p);
    return nullptr;
}

/* Signals are for the program's other threads. */
static struct pipe_probe *probe_new(void)
{
    sigset_t all, before;
    pthread_t thread;
    struct pipe_probe *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return nullptr;
    }
    p->fd = -1;
    CHECK(uv_mutex_init(&p->lock) == 0 && uv_cond_init(&p->changed) == 0);
    CHECK(sigfillset(&all) == 0 && pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    int error = pthread_create(&thread, nullptr, probe_run, p);
    CHECK(pthread_sigmask(SIG_SETMASK, &before, nullptr) == 0);
    if (error != 0) {
        probe_free(p);
        return nullptr;
    }
    CHECK(pthread_detach(thread) == 0);
    return p;
}

/* False: no answer came, and the probe is no longer the caller's. */
static bool probe_ask(struct pipe_probe *p, int fd, uint64_t *bytes)
{
    uv_mutex_lock(&p->lock);
    p->fd = fd;
    uv_cond_signal(&p->changed);
    while (p->fd >= 0 && uv_cond_timedwait(&p->changed, &p->lock, WAIT_NS_MAX) == 0) {
    }
    bool answered = p->fd < 0;
    *bytes = answered ? (uint64_t)p->bytes : 0;
    p->abandoned = !answered;
    uv_mutex_unlock(&p->lock);
    return answered;
}

struct status pipe_probe_measure(int pipe_fd, uint64_t *bytes)
{
    struct pollfd readable = {.fd = pipe_fd, .events = POLLIN};
    *bytes = 0;
    if (poll(&readable, 1, 0) >= 0 && (readable.revents & POLLIN) == 0) {
        return status_ok(); /* poll(2) takes no lock. */
    }
    const uint64_t begun_ns = uv_hrtime();
    if (repaid_ns > begun_ns + (uint64_t)TIME_PART * BURST_NS) {
        return status_of(STATUS_LIMIT);
    }
    if (current == nullptr && (current = probe_new()) == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    current = probe_ask(current, pipe_fd, bytes) ? current : nullptr;
    repaid_ns =
        (repaid_ns > begun_ns ? repaid_ns : begun_ns) + TIME_PART * (uv_hrtime() - begun_ns);
    return status_of(current != nullptr ? STATUS_OK : STATUS_TIMEOUT);
}
