#include "cli/image/meter.h"

#include "common/readable.h"
#include "common/terminal_filter.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { PIPE_PERIOD_S = 10 };

static struct {
    char subject[128];
    _Atomic(const char *) activity;
    _Atomic uint64_t done;
    uint64_t total;
    bool running;
    sem_t ended;
    pthread_t thread;
} phase;

static void line_print(unsigned seconds, bool terminal)
{
    char done[READABLE_BYTES], total[READABLE_BYTES];
    const bool known = phase.total > 0;
    readable_bytes(known && phase.done > phase.total ? phase.total : phase.done, done);
    readable_bytes(phase.total, total);
    (void)fprintf(stderr, "%s: %s, %s%s%s, %u s%s", phase.subject, atomic_load(&phase.activity),
                  done, known ? " of " : "", known ? total : "", seconds, terminal ? "" : "\n");
    terminal_filter_bypass(stderr, terminal ? "\033[K\r" : "");
}

static void *lines_print(void *unused)
{
    const bool terminal = isatty(STDERR_FILENO) != 0;
    const unsigned period_s = terminal ? 1 : PIPE_PERIOD_S;
    for (unsigned seconds = period_s;; seconds += period_s) {
        struct timespec until;
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec += period_s;
        if (TEMP_FAILURE_RETRY(sem_clockwait(&phase.ended, CLOCK_MONOTONIC, &until)) == 0) {
            terminal_filter_bypass(stderr, terminal && seconds > period_s ? "\033[K" : "");
            return unused;
        }
        line_print(seconds, terminal);
    }
}

void meter_begin(const char *subject, const char *activity, uint64_t total_bytes)
{
    meter_end();
    (void)snprintf(phase.subject, sizeof phase.subject, "%s", subject);
    phase.activity = activity;
    phase.done = 0;
    phase.total = total_bytes;
    phase.running = sem_init(&phase.ended, 0, 0) == 0 &&
                    pthread_create(&phase.thread, NULL, lines_print, NULL) == 0;
}

void meter_add(uint64_t bytes)
{
    phase.done += bytes;
}

void meter_activity(const char *activity)
{
    phase.activity = activity;
}

void meter_end(void)
{
    if (phase.running) {
        (void)sem_post(&phase.ended);
        (void)pthread_join(phase.thread, NULL);
        (void)sem_destroy(&phase.ended);
        phase.running = false;
    }
}
