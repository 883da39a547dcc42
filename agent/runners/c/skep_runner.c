/* libskep_runner's loop: READY, then frames until STOP. See skep_runner.h.
 *
 * With one invocation at a time, or with SKEP_RUNNER_INLINE, everything happens on the calling
 * thread; otherwise workers.c runs the handlers and the calling thread only receives. */
#include "agent/runners/c/skep_runner.h"

#include "agent/runners/c/orphans.h"
#include "agent/runners/c/workers.h"
#include "agent/runners/variables.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { EXIT_STOPPED = 0, EXIT_CHANNEL = 1, EXIT_USAGE = 2 };

struct loop {
    const struct skep_runner *runner;
    struct channel channel;
    unsigned concurrency;
    bool threads;
    struct workers workers;       /* with threads */
    struct skep_call_state state; /* without */
    struct skep_call call;
    struct orphans orphans;
    bool send_failed;
};

static void loop_send(struct loop *l, const struct runner_frame *frame)
{
    if (l->threads) {
        workers_send(&l->workers, frame);
    } else if (!status_is_ok(channel_send(&l->channel, frame))) {
        l->send_failed = true;
    }
}

static void on_invoke(struct loop *l, const struct runner_frame *frame)
{
    if (l->threads) {
        workers_invoke(&l->workers, frame);
        return;
    }
    call_begin(&l->call, frame, frame->data.data);
    struct runner_frame result = call_run(&l->call, l->runner->handler);
    loop_send(l, &result);
}

static void on_cancel(struct loop *l, uint64_t id)
{
    if (runner_frames_drop(&l->channel.frames, RUNNER_INVOKE, id)) {
        struct runner_frame result = call_refuse(id, STATUS_CANCELED, "canceled before it began");
        loop_send(l, &result);
    } else if (l->threads) {
        workers_notify(&l->workers, id, (struct channel_news){.canceled = true});
    }
}

static uint64_t now_us(void)
{
    struct timespec t;
    return clock_gettime(CLOCK_MONOTONIC, &t) == 0
               ? (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000
               : 0;
}

static void on_restored(struct loop *l, const struct runner_frame *frame)
{
    const uint64_t begun_us = now_us();
    struct runner_frame answer = {.type = RUNNER_RESTORED, .id = frame->id, .arg = l->concurrency};
    if (frame->data.size < SKEP_ENTROPY_BYTES) {
        channel_log("skep-runner: RESTORED without %d bytes of entropy", SKEP_ENTROPY_BYTES);
        answer.status = STATUS_INVALID;
    } else {
        unsigned seed;
        unsigned short seeds[3];
        memcpy(&seed, frame->data.data, sizeof seed);
        memcpy(seeds, frame->data.data + sizeof seed, sizeof seeds);
        srandom(seed);
        (void)seed48(seeds);
        variables_rename(frame->data);
        const struct skep_runner *r = l->runner;
        struct errmsg msg = {};
        if (!status_is_ok(variables_load(&msg))) {
            channel_log("skep-runner: %s", msg.text);
            answer.status = STATUS_FAILED;
        } else if (r->restored != nullptr &&
                   r->restored(frame->data.data, frame->arg, r->context) != 0) {
            answer.status = STATUS_FAILED;
        }
    }
    uint8_t data[RUNNER_RESTORED_BYTES_MAX];
    if (answer.status == STATUS_OK) {
        answer.data = channel_restored_data(frame, now_us() - begun_us, RUNNER_FEATURES, data);
    }
    loop_send(l, &answer);
}

/* Before it waits for the next: then nobody waits for this thread. */
static enum channel_event next(struct loop *l, struct runner_frame *frame)
{
    if (channel_is_empty(&l->channel)) {
        orphans_reap(&l->orphans);
    }
    return channel_next(&l->channel, true, frame);
}

static void loop_serve(struct loop *l)
{
    struct runner_frame frame;
    while (!l->send_failed && next(l, &frame) == CHANNEL_FRAME) {
        switch (frame.type) {
        case RUNNER_INVOKE:
            on_invoke(l, &frame);
            break;
        case RUNNER_CANCEL:
            on_cancel(l, frame.id);
            break;
        case RUNNER_CREDIT:
            if (l->threads) {
                workers_notify(&l->workers, frame.id, (struct channel_news){.until = frame.arg});
            }
            break;
        case RUNNER_ANSWER:
            if (l->threads) {
                workers_answer(&l->workers, &frame);
            }
            break;
        case RUNNER_RESTORED:
            on_restored(l, &frame);
            break;
        case RUNNER_WARM:
            loop_send(l, &(struct runner_frame){.type = RUNNER_WARM, .id = frame.id});
            break;
        case RUNNER_STOP:
            return;
        default:
            channel_log("skep-runner: frame of type %u ignored", frame.type);
        }
    }
}

static void on_sigterm(int)
{
    channel_interrupt(RUNNER_FD);
}

/* The thread sanitizer holds a signal back until a system call it knows returns; recvmmsg must then
 * not be restarted. */
#ifdef __SANITIZE_THREAD__
enum { SIGTERM_FLAGS = 0 };
#else
enum { SIGTERM_FLAGS = SA_RESTART };
#endif

static void on_sigpipe(int)
{
}

/* Process 1 of a pid namespace gets no signal that it has no handler for. With `calls`, the runner
 * is its child, and must survive a write to a closed socket all the same. */
static void signals_open(void)
{
    struct sigaction old;
    if (sigaction(SIGPIPE, nullptr, &old) == 0 && old.sa_handler == SIG_DFL) {
        const struct sigaction act = {.sa_handler = on_sigpipe, .sa_flags = SA_RESTART};
        (void)sigaction(SIGPIPE, &act, nullptr);
    }
    if (sigaction(SIGTERM, nullptr, &old) == 0 && old.sa_handler == SIG_DFL) {
        struct sigaction act = {.sa_handler = on_sigterm, .sa_flags = SIGTERM_FLAGS};
        (void)sigaction(SIGTERM, &act, nullptr);
    }
}

static unsigned concurrency_of(const struct skep_runner *r)
{
    const char *text = getenv("SKEP_CONCURRENCY");
    unsigned long wanted = text == nullptr ? 1 : strtoul(text, nullptr, 10);
    if (wanted < 1) {
        wanted = 1;
    }
    unsigned max = r->concurrency_max == 0 ? SKEP_CONCURRENCY_MAX : r->concurrency_max;
    if (max > SKEP_CONCURRENCY_MAX) {
        max = SKEP_CONCURRENCY_MAX;
    }
    return wanted < max ? (unsigned)wanted : max;
}

static bool loop_open(struct loop *l)
{
    const bool reads = (l->runner->flags & SKEP_RUNNER_READS) != 0;
    if (l->threads) {
        struct status s = workers_open(&l->workers, &l->channel, l->runner->handler,
                                       l->runner->context, l->concurrency);
        for (unsigned i = 0; status_is_ok(s) && i < l->workers.jobs_count; i++) {
            l->workers.jobs[i].state.reads = reads;
        }
        return status_is_ok(s);
    }
    l->call = (struct skep_call){.context = l->runner->context, .state = &l->state};
    const bool opened = call_state_open(&l->state, &l->channel, nullptr);
    l->state.reads = reads;
    return opened;
}

static void loop_close(struct loop *l)
{
    if (l->threads) {
        workers_close(&l->workers);
        l->send_failed = l->workers.send_failed;
    } else {
        call_state_close(&l->state);
    }
}

/* Only programs in Go and in Rust have these. Both runtimes keep generators of their own. */
extern const char crosscall2[] __attribute__((weak));
extern const char rust_eh_personality[] __attribute__((weak));

/* READY, and PARK behind it where a snapshot is wanted: nothing has run yet, so this is the moment
 * for one. */
static void loop_ready(struct loop *l)
{
    struct runner_frame ready = {.type = RUNNER_READY,
                                 .status = RUNNER_FEATURES,
                                 .id = RUNNER_VERSION,
                                 .arg = l->concurrency};
    loop_send(l, &ready);
    const char *snapshot = getenv("SKEP_SNAPSHOT");
    if (snapshot != nullptr && strcmp(snapshot, "memory") == 0) {
        static const char refused[] = "before_snapshot failed";
        static const char unseeded[] =
            "Skep cannot reseed Go or Rust; do that in the hook `restored`, which may be empty if "
            "the program draws no random numbers";
        const struct skep_runner *r = l->runner;
        struct runner_frame park = {.type = RUNNER_PARK};
        if (r->restored == nullptr && (crosscall2 != nullptr || rust_eh_personality != nullptr)) {
            park.status = STATUS_UNSUPPORTED;
            park.data = bytes_of(unseeded, sizeof unseeded - 1);
        } else if (r->before_snapshot != nullptr && r->before_snapshot(r->context) != 0) {
            park.status = STATUS_FAILED;
            park.data = bytes_of(refused, sizeof refused - 1);
        }
        loop_send(l, &park);
    }
}

int skep_run(const struct skep_runner *runner)
{
    if (runner == nullptr || runner->handler == nullptr) {
        channel_log("skep-runner: no handler");
        return EXIT_USAGE;
    }
    struct loop l = {.runner = runner, .concurrency = concurrency_of(runner)};
    l.threads = l.concurrency > 1 && (runner->flags & SKEP_RUNNER_INLINE) == 0;
    struct errmsg msg = {};
    struct status s = variables_load_at_start(&msg);
    s = status_is_ok(s) ? channel_open(&l.channel, RUNNER_FD, &msg) : s;
    if (!status_is_ok(s)) {
        channel_log("skep-runner: %s", msg.text);
        return EXIT_USAGE;
    }
    (void)fflush(stdout);
    (void)setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
    signals_open();
    orphans_open(&l.orphans, l.threads);
    if (!loop_open(&l)) {
        channel_log("skep-runner: no memory for %u concurrent invocations", l.concurrency);
        channel_close(&l.channel);
        return EXIT_CHANNEL;
    }
    loop_ready(&l);
    loop_serve(&l);
    loop_close(&l);
    channel_close(&l.channel);
    if (l.send_failed) {
        channel_log("skep-runner: the channel to the agent failed");
    }
    return l.send_failed ? EXIT_CHANNEL : EXIT_STOPPED;
}
