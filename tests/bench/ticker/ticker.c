/* The function of stream_bench.py. Its input is `ITEMS INTERVAL_US BYTES`; each item is its number,
 * right-aligned in a line of that size. */
#include <skep_runner.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static int tick(struct skep_call *call)
{
    char text[64], *rest = text;
    (void)snprintf(text, sizeof text, "%.*s", (int)call->input_size, (const char *)call->input);
    const long items = strtol(rest, &rest, 10), interval_us = strtol(rest, &rest, 10);
    const int bytes = (int)strtol(rest, &rest, 10);
    struct timespec next;
    (void)clock_gettime(CLOCK_MONOTONIC, &next);
    for (long n = 0; n < items; n++) {
        if (skep_printf(call, "%*ld\n", bytes - 1, n) != 0 || skep_flush(call) != 0) {
            return -1;
        }
        next.tv_nsec += interval_us * 1000;
        next.tv_sec += next.tv_nsec / 1000000000;
        next.tv_nsec %= 1000000000;
        /* lint: allow sleep-in-test: the pace of the load */
        (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &next, nullptr);
    }
    return 0;
}

int main(void)
{
    return skep_run(&(struct skep_runner){.handler = tick});
}
