/* A function for the tests of libskep_runner: the first word of the input says what to do. */
#include "agent/runners/c/skep_runner.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { MEETING_SIZE = 8 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static unsigned met;

static bool is(const struct skep_call *call, const char *word)
{
    size_t size = strlen(word);
    return call->input_size >= size && memcmp(call->input, word, size) == 0;
}

/* Returns once MEETING_SIZE invocations are here at the same time. */
static int meet(struct skep_call *call)
{
    (void)pthread_mutex_lock(&lock);
    met++;
    (void)pthread_cond_broadcast(&changed);
    while (met < MEETING_SIZE) {
        (void)pthread_cond_wait(&changed, &lock);
    }
    (void)pthread_mutex_unlock(&lock);
    return skep_printf(call, "met");
}

static int wait_for_cancel(struct skep_call *call)
{
    (void)printf("waiting\n");
    struct timespec step = {0, 1000000};
    while (!skep_canceled(call)) {
        (void)nanosleep(&step, nullptr);
    }
    return skep_fail(call, "gave up");
}

static int fill(struct skep_call *call, size_t size)
{
    char block[4096];
    memset(block, 'x', sizeof block);
    while (size > 0) {
        size_t part = size < sizeof block ? size : sizeof block;
        if (skep_write(call, block, part) != 0) {
            return 0;
        }
        size -= part;
    }
    return 0;
}

/* The end of the output is not flushed. */
static int flood(struct skep_call *call)
{
    return fill(call, 500000) + skep_flush(call) + fill(call, 500000);
}

static int endless(struct skep_call *call)
{
    while (fill(call, 1000) == 0 && skep_flush(call) == 0) {
    }
    (void)printf("tidied up\n");
    return 0;
}

/* Leaves two orphans, and says how many processes have ended that nobody waits for. */
static int leave_orphans(struct skep_call *call)
{
    int zombies = 0;
    if (system("sh -c 'true & true & true'") != 0) {
        return skep_fail(call, "no shell");
    }
    for (int pid = 2; pid < 4096; pid++) {
        char path[32], state = 0;
        (void)snprintf(path, sizeof path, "/proc/%d/stat", pid);
        FILE *stat = fopen(path, "re");
        zombies += stat != nullptr && fscanf(stat, "%*d %*s %c", &state) == 1 && state == 'Z';
        if (stat != nullptr) {
            (void)fclose(stat);
        }
    }
    return skep_printf(call, "%d", zombies);
}

static int handle(struct skep_call *call)
{
    if (is(call, "orphans")) {
        return leave_orphans(call);
    }
    if (is(call, "trace")) {
        return skep_printf(call, "%s|%s|%u|%d", call->traceparent, call->tracestate,
                           (unsigned)call->queue_us, call->cold);
    }
    if (is(call, "scheduled")) {
        return skep_printf(call, "%llu", (unsigned long long)call->scheduled_ms);
    }
    if (is(call, "flood")) {
        return flood(call);
    }
    if (is(call, "endless")) {
        return endless(call);
    }
    if (is(call, "breaks")) {
        return skep_printf(call, "one") + skep_flush(call) + skep_fail(call, "broken");
    }
    if (is(call, "final")) {
        return skep_fail_final(call, "attempt %u", call->attempt);
    }
    if (is(call, "fail")) {
        return skep_fail(call, "no such thing: %d", 7);
    }
    if (is(call, "silent")) {
        return 5;
    }
    if (is(call, "crash")) {
        (void)signal(SIGSEGV, SIG_DFL);
        (void)raise(SIGSEGV);
    }
    if (is(call, "exactly")) {
        return fill(call, SKEP_OUTPUT_BYTES_MAX);
    }
    if (is(call, "too much")) {
        return fill(call, (size_t)SKEP_OUTPUT_BYTES_MAX + 1);
    }
    if (is(call, "left")) {
        return skep_printf(call, "%s", skep_left_ms(call) == UINT64_MAX ? "no limit" : "some");
    }
    if (is(call, "random")) {
        return skep_printf(call, "%ld", random());
    }
    if (is(call, "name")) {
        return skep_printf(call, "%s", call->invocation);
    }
    if (is(call, "meet")) {
        return meet(call);
    }
    if (is(call, "wait")) {
        return wait_for_cancel(call);
    }
    if (is(call, "long")) {
        return skep_printf(call, "%*d", 2000, 1);
    }
    return skep_write(call, call->input, call->input_size);
}

static int restored(const uint8_t entropy[SKEP_ENTROPY_BYTES], uint64_t unix_us, void *)
{
    const char *instance = getenv("SKEP_INSTANCE");
    const char *node = getenv("SKEP_NODE");
    (void)printf("restored with %u at %llu as %s%s%s\n", entropy[47], (unsigned long long)unix_us,
                 instance == nullptr ? "before" : instance, node == nullptr ? "" : " on ",
                 node == nullptr ? "" : node);
    if (getenv("SKEP_GPUS") != nullptr) {
        (void)printf("has %s, sees %s\n", getenv("SKEP_GPUS"), getenv("NVIDIA_VISIBLE_DEVICES"));
    }
    return entropy[47] == 0xff ? 1 : 0;
}

static int before_snapshot(void *)
{
    return getenv("HOOK_FAILS") != nullptr ? 1 : 0;
}

int main(int argc, char **argv)
{
    bool inline_mode = argc > 1 && strcmp(argv[1], "inline") == 0;
    return skep_run(&(struct skep_runner){
        .handler = handle,
        .restored = restored,
        .before_snapshot = before_snapshot,
        .flags = inline_mode ? SKEP_RUNNER_INLINE : 0,
    });
}
