#include "cli/image/meter.h"

#include "common/readable.h"
#include "common/terminal_filter.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { PIPE_FIRST_S = 30, PIPE_PERIOD_S_MAX = 300, COLUMNS_USUAL = 80, LINE_BYTES = 512 };

static struct {
    char subject[128];
    _Atomic(const char *) activity;
    _Atomic uint64_t done;
    uint64_t total;
    bool running;
    sem_t ended;
    pthread_t thread;
    pthread_mutex_t lock; /* of the next two, and of standard error */
    char detail[200];
    bool shown; /* the terminal's line has our text */
} phase = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* 0: standard error does not lead to a terminal. */
static unsigned terminal_columns(void)
{
    struct winsize size;
    if (isatty(STDERR_FILENO) == 0) {
        const char *given = getenv(METER_COLUMNS_VARIABLE);
        return given != nullptr ? (unsigned)strtoul(given, nullptr, 10) : 0;
    }
    const bool known = ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0;
    return known ? size.ws_col : COLUMNS_USUAL;
}

static void line_format(unsigned seconds, char out[LINE_BYTES])
{
    char done[READABLE_BYTES], total[READABLE_BYTES], amount[2 * READABLE_BYTES + 8] = "";
    const bool known = phase.total > 0;
    readable_bytes(known && phase.done > phase.total ? phase.total : phase.done, done);
    readable_bytes(phase.total, total);
    if (known) {
        (void)snprintf(amount, sizeof amount, "%s of %s, ", done, total);
    } else if (phase.done > 0) {
        (void)snprintf(amount, sizeof amount, "%s, ", done);
    }
    (void)snprintf(out, LINE_BYTES, "%s: %s, %s%u s%s%s", phase.subject,
                   atomic_load(&phase.activity), amount, seconds,
                   phase.detail[0] != '\0' ? ": " : "", phase.detail);
}

/* A line that wraps could not be replaced. */
static void line_print(unsigned seconds)
{
    char line[LINE_BYTES];
    const unsigned columns = terminal_columns();
    (void)pthread_mutex_lock(&phase.lock);
    line_format(seconds, line);
    if (columns == 0) {
        (void)fprintf(stderr, "%s\n", line);
    } else {
        (void)fprintf(stderr, "%.*s", (int)(columns - 1), line);
        terminal_filter_bypass(stderr, "\033[K\r");
        phase.shown = true;
    }
    (void)pthread_mutex_unlock(&phase.lock);
}

static void line_erase(void)
{
    if (phase.shown) {
        terminal_filter_bypass(stderr, "\033[K\r");
    }
    phase.shown = false;
}

static void *lines_print(void *unused)
{
    const bool terminal = terminal_columns() > 0;
    for (unsigned seconds = 0;;) {
        const unsigned doubled_s = seconds + PIPE_FIRST_S;
        const unsigned pipe_wait_s = doubled_s < PIPE_PERIOD_S_MAX ? doubled_s : PIPE_PERIOD_S_MAX;
        const unsigned wait_s = terminal ? 1 : pipe_wait_s;
        struct timespec until;
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec += wait_s;
        if (TEMP_FAILURE_RETRY(sem_clockwait(&phase.ended, CLOCK_MONOTONIC, &until)) == 0) {
            return unused;
        }
        seconds += wait_s;
        line_print(seconds);
    }
}

void meter_begin(const char *subject, const char *activity, uint64_t total_bytes)
{
    meter_end();
    (void)snprintf(phase.subject, sizeof phase.subject, "%s", subject);
    phase.activity = activity;
    phase.done = 0;
    phase.detail[0] = '\0';
    phase.total = total_bytes;
    phase.running = sem_init(&phase.ended, 0, 0) == 0 &&
                    pthread_create(&phase.thread, nullptr, lines_print, nullptr) == 0;
}

void meter_add(uint64_t bytes)
{
    phase.done += bytes;
}

void meter_activity(const char *activity)
{
    phase.activity = activity;
}

void meter_detail(const char *line)
{
    (void)pthread_mutex_lock(&phase.lock);
    (void)snprintf(phase.detail, sizeof phase.detail, "%s", line);
    (void)pthread_mutex_unlock(&phase.lock);
}

void meter_interject(const void *text, size_t size)
{
    (void)pthread_mutex_lock(&phase.lock);
    line_erase();
    (void)fwrite(text, 1, size, stderr);
    (void)fputc('\n', stderr);
    (void)pthread_mutex_unlock(&phase.lock);
}

void meter_end(void)
{
    if (phase.running) {
        (void)sem_post(&phase.ended);
        (void)pthread_join(phase.thread, nullptr);
        (void)sem_destroy(&phase.ended);
        phase.running = false;
        line_erase();
    }
}
