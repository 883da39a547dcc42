/* How long a restored process has computed. The kernel has counted since the restore, and the
 * program has seen what it had used before its snapshot: no such time may go back. So what the
 * state says is added to the kernel's answer. Clocks can be read from here; all else the thread
 * asks for itself, in a detour (detour.h). */
#include "agent/cell/filter/restored_memory.h"
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/detour.h"
#include "agent/cell/sentry/origin.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <time.h>
#include <unistd.h>

enum { SECOND_NS = 1000000000, SECOND_US = 1000000, TICK_US = 10000 /* USER_HZ is 100 */ };

struct cpu_time_call {
    const struct sentry_call *call;
    struct origin_times before;
    uint64_t to; /* where the program wants the answer */
    int (*add)(const struct guest *g, uint64_t to, const struct origin_times *before);
};

static void time_add(struct timeval *t, uint64_t us)
{
    us += (uint64_t)t->tv_usec;
    t->tv_sec += (time_t)(us / SECOND_US);
    t->tv_usec = (suseconds_t)(us % SECOND_US);
}

static int usage_add(const struct guest *g, uint64_t to, const struct origin_times *before)
{
    struct timeval times[2] = {}; /* the first fields of struct rusage */
    int error = guest_read(g, to, times, sizeof times);
    time_add(&times[0], before->user_us);
    time_add(&times[1], before->system_us);
    return error == 0 ? guest_write(g, to, times, sizeof times) : error;
}

static int ticks_add(const struct guest *g, uint64_t to, const struct origin_times *before)
{
    clock_t ticks[2] = {}; /* the first fields of struct tms */
    int error = to == 0 ? -EFAULT : guest_read(g, to, ticks, sizeof ticks);
    ticks[0] += (clock_t)(before->user_us / TICK_US);
    ticks[1] += (clock_t)(before->system_us / TICK_US);
    return error == 0 ? guest_write(g, to, ticks, sizeof ticks) : error;
}

static int64_t ask(struct detour *d, const void *plan)
{
    const struct cpu_time_call *p = plan;
    const struct sentry_call *c = p->call;
    const uint64_t a[6] = {c->a[0], c->a[1], 0, 0, 0, RESTORED_REMAP_MARK};
    int64_t result = detour_call(d, c->number, a);
    if (result >= 0) {
        (void)p->add(&c->guest, p->to, &p->before);
    }
    return result;
}

/* What has no past, a program that was started since for example, the kernel answers alone. */
static struct answer take(struct sentry *s, const struct sentry_call *c, bool thread,
                          struct cpu_time_call p)
{
    p.call = c;
    if (!origin_times(&c->guest, thread, &p.before)) {
        return answer_go_on();
    }
    struct answer a = detour_take(s, c, ask, &p);
    return a.later ? a : answer_go_on(); /* traced by somebody else */
}

/* Of a process the kernel tells all who ask for its clock (clock_getcpuclockid(3)), of a thread its
 * place in /proc does. */
static bool clock_read(const struct guest *g, pid_t process, bool thread, uint64_t *ns)
{
    const clockid_t clock = (clockid_t)((~(unsigned)process << 3) | 2);
    struct timespec t;
    char text[64] = "";
    if (!thread) {
        bool told = syscall(SYS_clock_gettime, clock, &t) == 0;
        *ns = told ? (uint64_t)t.tv_sec * SECOND_NS + (uint64_t)t.tv_nsec : 0;
        return told;
    }
    int fd = guest_open_own(g, "schedstat", O_RDONLY);
    ssize_t got = fd >= 0 ? read(fd, text, sizeof text - 1) : -1;
    if (fd >= 0) {
        (void)close(fd);
    }
    *ns = strtoull(text, nullptr, 10);
    return got > 0 && *ns != 0;
}

struct answer call_clock_gettime(struct sentry *, const struct sentry_call *c)
{
    struct origin_times before;
    uint64_t ns = 0;
    bool thread = (clockid_t)c->a[0] == CLOCK_THREAD_CPUTIME_ID;
    if (!origin_times(&c->guest, thread, &before) ||
        !clock_read(&c->guest, before.process, thread, &ns)) {
        return answer_go_on();
    }
    ns += (before.user_us + before.system_us) * 1000;
    const struct timespec t = {.tv_sec = (time_t)(ns / SECOND_NS),
                               .tv_nsec = (long)(ns % SECOND_NS)};
    return answer(guest_write(&c->guest, c->a[1], &t, sizeof t));
}

struct answer call_getrusage(struct sentry *s, const struct sentry_call *c)
{
    bool thread = (int)c->a[0] == RUSAGE_THREAD;
    return take(s, c, thread, (struct cpu_time_call){.to = c->a[1], .add = usage_add});
}

struct answer call_times(struct sentry *s, const struct sentry_call *c)
{
    return take(s, c, false, (struct cpu_time_call){.to = c->a[0], .add = ticks_add});
}
