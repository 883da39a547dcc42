/* The probe function of exercises and chaos tests. Its output is the start of its input and a
 * random number, so a second accepted result differs from the first.
 *
 * With HOLD_MS in the environment, an input that begins with "hold-" takes that long. Some durable
 * work is then running whenever a fault begins. */
#include "cli/exercise/probe/probes.h"

#include <skep_runner.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { HEAD_BYTES_MAX = 64 };

static unsigned long hold_ms;

static int once(struct skep_call *call)
{
    uint64_t random[2];
    char text[40];
    if (hold_ms > 0 && call->input_size >= 5 && memcmp(call->input, "hold-", 5) == 0) {
        (void)usleep((useconds_t)(hold_ms * 1000));
    }
    if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random) {
        return -1;
    }
    int size = snprintf(text, sizeof text, "%016llx%016llx", (unsigned long long)random[0],
                        (unsigned long long)random[1]);
    size_t head = call->input_size < HEAD_BYTES_MAX ? call->input_size : HEAD_BYTES_MAX;
    int code = skep_write(call, call->input, head);
    return code != 0 ? code : skep_write(call, text, (size_t)size);
}

int probe_once_run(void)
{
    const char *hold = getenv("HOLD_MS");
    hold_ms = hold == nullptr ? 0 : strtoul(hold, nullptr, 10);
    return skep_run(
        &(struct skep_runner){.handler = once, .flags = hold_ms == 0 ? SKEP_RUNNER_INLINE : 0});
}
