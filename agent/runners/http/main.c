/* skep-server-runner DIRECTORY PROGRAM...: process 1 of the cell of a `server:` function. Starts
 * the program once, and relays each invocation to it as an HTTP request (relays.h).
 *
 * The instance is ready when the server passes the test of SKEP_READY (readiness.h), which is
 * repeated every SKEP_PROBE_MS afterwards. It ends when
 * the server does. SIGTERM goes on to the server's process group, and so does a STOP once the
 * running invocations have finished. Orphans are reaped.
 *
 * With a memory snapshot (hook.h, processes.h, start_file.h):
 *
 *     ready -> before_snapshot -> Python processes prepare -> PARK ... RESTORED -> they reseed
 *           -> SIGURG -> after_restore -> the test again -> the answer to RESTORED
 *
 * The server may call other functions (api_socket.h) from its start to its end, so every wait of
 * the runner serves that socket.
 *
 * With --calls or --processes, the program has another job: call_proxy.h, processes.h.
 *
 * One thread and one epoll set. */
#include "agent/runners/http/api_urls.h"
#include "agent/runners/http/call_proxy.h"
#include "agent/runners/http/hook.h"
#include "agent/runners/http/port_survey.h"
#include "agent/runners/http/processes.h"
#include "agent/runners/http/readiness.h"
#include "agent/runners/http/relays.h"
#include "agent/runners/http/scrape.h"
#include "agent/runners/http/start_file.h"
#include "agent/runners/runner_args.h"
#include "agent/runners/variables.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/runner/server_hooks.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { EXIT_STOPPED = 0, EXIT_CHANNEL = 1, EXIT_USAGE = 2, EXIT_SERVER = 3 };
enum {
    CONCURRENCY_MAX = 1024,
    EVENTS_MAX = 128,
    EVENT_CHANNEL = CONCURRENCY_MAX, /* lower numbers are relays */
    EVENT_SIGNAL,
    EVENT_SCRAPE,
    EVENT_BEFORE_SNAPSHOT,
    EVENT_AFTER_RESTORE,
    SURVEY_EVERY_MS = 1000,
    HOOK_LOOK_MS = 100,
    SETTLE_MS = 100, /* for the server to close the connections of before_snapshot */
    /* A restored server may fail web.ready for this part of startup_timeout. Requests wait
     * meanwhile, so a bad snapshot must not take as long as a cold start may. */
    WAKE_TIME_PART = 10,
    WAKE_MS_MIN = 5000,
};

#define STILL_STARTING_TEXT "the program is still loading, or running its enter methods"

static volatile sig_atomic_t terminated;
static int signal_fd = -1; /* an eventfd; a snapshot cannot carry a signalfd */

struct http_runner {
    struct channel channel;
    struct backend backend;
    struct readiness readiness;
    struct relays relays;
    struct scrape scrape;
    struct api_socket api;
    int api_wait_ms;      /* as api_socket_advance has returned it */
    uint64_t tick_ms;     /* when relays_tick is due */
    uint64_t deadline_ms; /* the latest of all invocations so far */
    struct hook before_snapshot, after_restore;
    uint64_t startup_ms;          /* startup_timeout; 0 unless a snapshot is taken */
    bool parks_itself;            /* The server has used the start file for its snapshot. */
    struct runner_frame restored; /* the agent's, without data; type 0: no answer is due */
    struct errmsg restore_error;  /* why the processes cannot learn of it, or empty */
    bool stopping;
    bool told_server; /* SIGTERM has gone to the server */
};

static uint64_t now_ms(void)
{
    struct timespec t;
    int failed = clock_gettime(CLOCK_MONOTONIC, &t);
    CHECK(failed == 0);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

static void on_signal(int signal)
{
    const int saved = errno;
    const uint64_t one = 1;
    terminated = terminated || signal == SIGTERM;
    (void)!write(signal_fd, &one, sizeof one);
    errno = saved;
}

static void signals_take(struct http_runner *r)
{
    uint64_t signals;
    (void)!read(signal_fd, &signals, sizeof signals);
    backend_reap(&r->backend);
}

static void frame_send(struct http_runner *r, const struct runner_frame *frame)
{
    if (!status_is_ok(channel_send(&r->channel, frame))) {
        r->relays.channel_lost = true;
    }
}

static bool wants_snapshot(void)
{
    const char *text = getenv("SKEP_SNAPSHOT");
    return text != nullptr && strcmp(text, "memory") == 0;
}

/* ---- Waiting ---- */

static void receive(struct http_runner *r);

/* -1 means no limit. */
static int sooner(int a_ms, int b_ms)
{
    return a_ms < 0 || (b_ms >= 0 && b_ms < a_ms) ? b_ms : a_ms;
}

/* What after_restore has left running may write for as long as the instance lives. */
static void hook_output_take(struct http_runner *r, struct hook *h)
{
    if (!hook_read(h)) {
        (void)epoll_ctl(r->relays.epoll_fd, EPOLL_CTL_DEL, h->output_fd, nullptr);
        hook_close(h);
    }
}

/* Waits for so long, and handles all events but the channel's. Returns whether that has one. */
static bool events_take(struct http_runner *r, int wait_ms)
{
    struct relays *relays = &r->relays;
    struct epoll_event events[EVENTS_MAX];
    const int count = epoll_wait(relays->epoll_fd, events, EVENTS_MAX, wait_ms);
    bool has_frames = false;
    relays->now_ms = now_ms();
    relays->has_yielded = false;
    api_socket_time(&r->api, relays->now_ms);
    for (int i = 0; i < count; i++) {
        if (events[i].data.u32 == EVENT_CHANNEL) {
            has_frames = true;
        } else if (events[i].data.u32 == EVENT_SIGNAL) {
            signals_take(r);
        } else if (events[i].data.u32 == EVENT_BEFORE_SNAPSHOT) {
            hook_output_take(r, &r->before_snapshot);
        } else if (events[i].data.u32 == EVENT_AFTER_RESTORE) {
            hook_output_take(r, &r->after_restore);
        } else if (events[i].data.u32 == EVENT_SCRAPE) {
            scrape_on_event(&r->scrape);
        } else if (events[i].data.u32 >= API_EVENT_FIRST) {
            api_socket_on_event(&r->api, events[i].data.u32, events[i].events);
        } else {
            relays_on_event(relays, events[i].data.u32, events[i].events);
        }
    }
    return has_frames;
}

/* A wait outside `serve`, when the epoll set does not have the channel. Reads the channel only for
 * the sake of answers. Returns whether fd is readable. */
static bool aside_wait(struct http_runner *r, int fd, int wait_ms)
{
    const bool awaits_answers = r->api.calls.open != nullptr && !r->relays.channel_lost;
    struct pollfd fds[] = {{.fd = fd, .events = POLLIN},
                           {.fd = awaits_answers ? RUNNER_FD : -1, .events = POLLIN},
                           {.fd = r->relays.epoll_fd, .events = POLLIN}};
    (void)poll(fds, countof(fds), sooner(wait_ms, r->api_wait_ms));
    (void)events_take(r, 0);
    if (fds[1].revents != 0) {
        receive(r);
    }
    r->api_wait_ms = api_socket_advance(&r->api);
    return fds[0].revents != 0;
}

/* ---- The start ---- */

static void on_ask(void *data, const struct runner_frame *frame)
{
    frame_send(data, frame);
}

/* The client comes last on PYTHONPATH, so a function's own skep.py wins. A server runs without the
 * socket if that cannot be made. */
static void api_open(struct http_runner *r, char **argv)
{
    const char *path = getenv(RUNNER_API_VARIABLE), *before = getenv("PYTHONPATH");
    struct buffer python = {};
    api_socket_init(&r->api, r->relays.epoll_fd);
    r->api.calls.data = r;
    r->api.calls.send = on_ask;
    r->api.calls.for_snapshot = wants_snapshot();
    r->api_wait_ms = -1;
    api_urls_open(&r->api, argv);
    if (path == nullptr || path[0] == '\0') {
        return;
    }
    const bool extends = before != nullptr && before[0] != '\0';
    if (status_is_ok(buffer_printf(&python, "%s%s%s/clients%c", extends ? before : "",
                                   extends ? ":" : "", RUNNER_FILES_FOLDER, '\0'))) {
        (void)setenv("PYTHONPATH", (const char *)python.data, 1);
    }
    buffer_close(&python);
}

/* Node's generators cannot be reseeded, so a preloaded file replaces them. */
static void node_options_extend(void)
{
    const char *before = getenv("NODE_OPTIONS");
    char options[2 * RUNNER_ARG_BYTES_MAX];
    (void)snprintf(options, sizeof options, "--require %s/skep_node_random.cjs %s",
                   RUNNER_FILES_FOLDER, before != nullptr ? before : "");
    (void)setenv("NODE_OPTIONS", options, 1);
}

static void on_not_ready(void *data, const char *why)
{
    frame_send(
        data, &(struct runner_frame){.type = RUNNER_NOT_READY, .data = bytes_of(why, strlen(why))});
}

static bool start_is_over(void *data)
{
    struct http_runner *r = data;
    backend_reap(&r->backend);
    return r->backend.exited || terminated;
}

static void on_wait(void *data, int fd, int ms)
{
    (void)aside_wait(data, fd, ms);
}

/* The server may create the start file, and then listen, between the first look and the probe. */
static bool server_is_ready(struct http_runner *r)
{
    return start_file_state() == START_FILE_ABSENT && readiness_probe(&r->readiness) &&
           start_file_state() == START_FILE_ABSENT;
}

/* Tells the agent and the log if the server's other ports have changed. */
static void listeners_tell(struct http_runner *r, struct listeners now)
{
    struct listeners *before = &r->readiness.elsewhere;
    if ((now.count == 0 && before->count == 0) || memcmp(&now, before, sizeof now) == 0) {
        return;
    }
    *before = now;
    uint8_t data[LISTENERS_BYTES_MAX];
    frame_send(
        r, &(struct runner_frame){.type = RUNNER_LISTENERS, .data = listeners_encode(&now, data)});
    if (now.count > 0) {
        char text[LISTENERS_TEXT_BYTES];
        listeners_describe(&now, text);
        channel_log("skep-runner: %s", text);
    }
}

/* False: the server has exited, or the runner is to. */
static bool server_wait(struct http_runner *r)
{
    struct readiness *probe = &r->readiness;
    readiness_init(probe, &r->backend, getenv("SKEP_READY"), wants_snapshot(),
                   (struct readiness_events){r, on_not_ready, start_is_over, on_wait});
    for (uint64_t survey_ms = SURVEY_EVERY_MS; !start_is_over(r);) {
        const enum start_file_state state = start_file_state();
        r->parks_itself = state == START_FILE_PARKED && wants_snapshot();
        if (r->parks_itself || server_is_ready(r)) {
            return true;
        }
        if (state != START_FILE_ABSENT) {
            readiness_note(probe, STILL_STARTING_TEXT);
        } else if (probe->listened) {
            listeners_tell(r, (struct listeners){.count = 0});
        } else if (readiness_waited_ms(probe) >= survey_ms) {
            survey_ms = readiness_waited_ms(probe) + SURVEY_EVERY_MS;
            listeners_tell(r, port_survey(&r->backend, &r->api));
        }
        readiness_pause(probe);
    }
    return false;
}

/* Runs the command, if there is one, and waits as the probes do. False: `why` has the reason. */
static bool hook_run(struct http_runner *r, struct hook *h, uint32_t event,
                     char why[HOOK_TEXT_BYTES])
{
    const struct readiness_events *events = &r->readiness.events;
    struct errmsg msg = {};
    if (!hook_exists(h)) {
        return true;
    }
    if (!status_is_ok(hook_start(h, &r->backend, &msg))) {
        (void)snprintf(why, HOOK_TEXT_BYTES, "%s", msg.text);
        return false;
    }
    struct epoll_event output = {.events = EPOLLIN, .data.u32 = event};
    if (epoll_ctl(r->relays.epoll_fd, EPOLL_CTL_ADD, h->output_fd, &output) != 0) {
        (void)snprintf(why, HOOK_TEXT_BYTES, "%s: epoll: %s", h->name, strerror(errno));
        return false;
    }
    (void)snprintf(why, HOOK_TEXT_BYTES, "%s is still running", h->name);
    on_not_ready(r, why);
    while (!events->is_over(r) && !r->backend.command.exited) {
        events->wait(r, -1, HOOK_LOOK_MS);
        backend_reap(&r->backend);
    }
    return r->backend.command.exited && hook_result(h, &r->backend, why);
}

/* Waits for the first frame after a snapshot, without epoll: in a sandbox that Debian 12's runsc
 * has restored, an epoll set gets no more events from the channel. */
static void park(struct http_runner *r)
{
    char why[HOOK_TEXT_BYTES];
    struct runner_frame frame = {.type = RUNNER_PARK};
    if (!hook_run(r, &r->before_snapshot, EVENT_BEFORE_SNAPSHOT, why)) {
        frame.status = STATUS_FAILED;
        frame.data = bytes_of(why, strlen(why));
    } else if (hook_exists(&r->before_snapshot)) {
        readiness_sleep(&r->readiness, SETTLE_MS);
    }
    if (start_is_over(r)) {
        return; /* The runner's exit tells why. */
    }
    struct errmsg msg = {};
    const bool has_hook = hook_exists(&r->after_restore) || start_file_has_hook();
    if (frame.status == STATUS_OK) {
        frame.status = (uint16_t)processes_prepare(getpid(), has_hook, &msg).code;
        frame.data = bytes_of(msg.text, strlen(msg.text));
    }
    api_socket_park(&r->api, true);
    frame_send(r, &frame);
    while (!terminated && !r->backend.exited && !aside_wait(r, RUNNER_FD, -1)) {
    }
    api_socket_park(&r->api, false);
}

/* False: the server never became ready. */
static bool become_ready(struct http_runner *r)
{
    if (!server_wait(r)) {
        return false;
    }
    r->readiness.elsewhere.count = 0;
    frame_send(r, &(struct runner_frame){.type = RUNNER_READY,
                                         .status = RUNNER_WEB_FEATURES,
                                         .id = RUNNER_VERSION,
                                         .arg = r->relays.count});
    if (wants_snapshot()) {
        park(r);
    }
    return true;
}

/* ---- Serving ---- */

/* The server may work on a canceled request until its timeout. A relay does not keep its own, so
 * the latest of all stands in for it. */
static void busy_note(struct http_runner *r, const struct runner_frame *frame)
{
    const uint64_t due_ms = r->relays.now_ms + frame->arg;
    if (frame->type == RUNNER_INVOKE && due_ms > r->deadline_ms) {
        r->deadline_ms = due_ms;
    } else if (frame->type == RUNNER_CANCEL && r->deadline_ms > r->readiness.busy_ms) {
        r->readiness.busy_ms = r->deadline_ms;
    }
}

static void on_frame(struct http_runner *r, const struct runner_frame *frame)
{
    switch (frame->type) {
    case RUNNER_INVOKE:
    case RUNNER_CANCEL:
    case RUNNER_CREDIT:
    case RUNNER_ITEM:
        busy_note(r, frame);
        relays_take(&r->relays, frame);
        break;
    case RUNNER_ANSWER:
        api_calls_answer(&r->api.calls, frame);
        break;
    case RUNNER_RESTORED:
        variables_rename(frame->data);
        status_ignore(processes_announce(frame->data, &r->restore_error));
        r->restored = *frame;
        r->restored.data = bytes_of(nullptr, 0);
        break;
    case RUNNER_WARM:
        frame_send(r, &(struct runner_frame){.type = RUNNER_WARM, .id = frame->id});
        break;
    case RUNNER_SCRAPE:
        scrape_begin(&r->scrape, frame);
        break;
    case RUNNER_STOP:
        r->stopping = true;
        break;
    default:
        channel_log("skep-runner: frame of type %u ignored", frame->type);
    }
}

/* Takes one batch: the channel is level-triggered. */
static void receive(struct http_runner *r)
{
    struct runner_frame frame;
    enum channel_event event;
    do {
        event = channel_next(&r->channel, false, &frame);
        if (event == CHANNEL_FRAME) {
            on_frame(r, &frame);
        }
    } while (event == CHANNEL_FRAME && !channel_is_empty(&r->channel));
    r->relays.channel_lost = r->relays.channel_lost || event == CHANNEL_END;
}

static void server_tell(struct http_runner *r)
{
    if (!r->told_server) {
        r->told_server = r->stopping = true;
        relays_rest(&r->relays);
        scrape_close(&r->scrape);
        backend_terminate(&r->backend);
    }
}

static bool is_over(const struct http_runner *r)
{
    return r->relays.channel_lost || r->relays.unreachable ||
           (r->stopping && r->relays.running == 0) ||
           (r->told_server ? backend_is_gone(&r->backend) : r->backend.exited);
}

/* Returns how long a wait may last, at most wait_ms. */
static int wait_limit_ms(const struct http_runner *r, int wait_ms)
{
    return sooner(sooner(r->relays.needs_tick ? RELAYS_TICK_MS : -1, r->api_wait_ms), wait_ms);
}

/* Connections come first, so that no request reuses one whose end is already known. */
static void turn(struct http_runner *r, int wait_ms)
{
    struct relays *relays = &r->relays;
    const bool ticked = relays->needs_tick, was_busy = relays->running > 0;
    if (events_take(r, wait_limit_ms(r, wait_ms))) {
        receive(r);
    }
    r->api_wait_ms = api_socket_advance(&r->api);
    if (!ticked) {
        r->tick_ms = relays->now_ms + RELAYS_TICK_MS;
    }
    if (relays->needs_tick && relays->now_ms >= r->tick_ms) {
        relays_tick(relays);
        r->tick_ms = relays->now_ms + RELAYS_TICK_MS;
    }
    if ((was_busy || relays->running > 0) && r->readiness.busy_ms < relays->now_ms) {
        r->readiness.busy_ms = relays->now_ms;
    }
    if (terminated) {
        server_tell(r);
    }
}

static bool probes_are_over(void *data)
{
    const struct http_runner *r = data;
    return r->stopping || is_over(r);
}

/* Requests go on while a probe waits. */
static void on_probe_wait(void *data, int fd, int ms)
{
    struct http_runner *r = data;
    struct pollfd fds[] = {{.fd = fd, .events = POLLIN},
                           {.fd = r->relays.epoll_fd, .events = POLLIN}};
    (void)poll(fds, countof(fds), wait_limit_ms(r, ms));
    turn(r, 0);
}

/* A snapshot cannot hold a probe's connection, so a runner that parks begins after its restore. */
static void probes_begin(struct http_runner *r)
{
    const char *text = getenv("SKEP_PROBE_MS");
    readiness_watch(&r->readiness, text == nullptr ? 0 : strtoul(text, nullptr, 10),
                    (struct readiness_events){r, nullptr, probes_are_over, on_probe_wait});
}

/* Returns whether the restored server passes web.ready in time. */
static bool server_wakes(struct http_runner *r)
{
    struct readiness *probe = &r->readiness;
    const uint64_t part_ms = r->startup_ms / WAKE_TIME_PART;
    const uint64_t wake_ms = (part_ms > WAKE_MS_MIN ? part_ms : WAKE_MS_MIN) + 2 * probe->passed_ms;
    readiness_restart(probe);
    while (!probes_are_over(r)) {
        if (server_is_ready(r)) {
            return true;
        }
        if (start_file_state() != START_FILE_ABSENT) {
            readiness_note(probe, STILL_STARTING_TEXT);
        }
        /* A server that has parked itself still has a part of its start to do. */
        if (!r->parks_itself && readiness_waited_ms(probe) >= wake_ms) {
            return false;
        }
        readiness_pause(probe);
    }
    return false;
}

/* FAILED: the command has failed, which need not be the snapshot's fault. TIMEOUT: the server fails
 * web.ready, as the last NOT_READY has described. IO. */
static struct status server_resume(struct http_runner *r, char why[HOOK_TEXT_BYTES])
{
    struct errmsg msg = r->restore_error;
    r->api.calls.for_snapshot = false;
    r->readiness.events =
        (struct readiness_events){r, on_not_ready, probes_are_over, on_probe_wait};
    if (msg.text[0] != '\0' || !status_is_ok(processes_resume(&msg)) ||
        (r->parks_itself && !status_is_ok(start_file_restored(&msg)))) {
        (void)snprintf(why, HOOK_TEXT_BYTES, "%s", msg.text);
        return status_of(STATUS_IO);
    }
    /* SIGURG does nothing to a program that does not handle it; others may reseed. */
    (void)kill(-r->backend.pid, SIGURG);
    if (!hook_run(r, &r->after_restore, EVENT_AFTER_RESTORE, why)) {
        return status_of(STATUS_FAILED);
    }
    if (!server_wakes(r)) {
        (void)snprintf(why, HOOK_TEXT_BYTES, "the restored server fails web.ready");
        return status_of(STATUS_TIMEOUT);
    }
    return status_ok();
}

/* If the server exits meanwhile, the agent gets no answer, and learns the reason from the exit. */
static void restored_answer(struct http_runner *r)
{
    char why[HOOK_TEXT_BYTES];
    uint8_t data[RUNNER_RESTORED_BYTES_MAX];
    const uint64_t begun_ms = now_ms();
    const struct status resumed = server_resume(r, why);
    struct runner_frame answer = {.type = RUNNER_RESTORED,
                                  .status = (uint16_t)resumed.code,
                                  .id = r->restored.id,
                                  .arg = r->relays.count};
    if (status_is_ok(resumed)) {
        const uint64_t took_us = (now_ms() - begun_ms) * 1000;
        answer.data = channel_restored_data(&r->restored, took_us, RUNNER_WEB_FEATURES, data);
        probes_begin(r);
    } else {
        answer.data = bytes_of(why, strlen(why));
    }
    r->restored.type = 0;
    if (!probes_are_over(r)) {
        frame_send(r, &answer);
    }
}

/* -1: no probe will be due. */
static int probe_wait_ms(const struct http_runner *r)
{
    const struct readiness *p = &r->readiness;
    return p->interval_ms == 0 || r->stopping ? -1
           : p->due_ms > r->relays.now_ms     ? (int)(p->due_ms - r->relays.now_ms)
                                              : 0;
}

static void serve(struct http_runner *r)
{
    struct relays *relays = &r->relays;
    struct epoll_event frames = {.events = EPOLLIN, .data.u32 = EVENT_CHANNEL};
    if (epoll_ctl(relays->epoll_fd, EPOLL_CTL_ADD, RUNNER_FD, &frames) != 0) {
        channel_log("skep-runner: epoll: %s", strerror(errno));
        relays->channel_lost = true;
    }
    relays->now_ms = now_ms();
    if (!wants_snapshot()) {
        probes_begin(r);
    }
    while (!is_over(r)) {
        turn(r, probe_wait_ms(r));
        if (r->restored.type == RUNNER_RESTORED) {
            restored_answer(r);
        }
        const unsigned result = probe_wait_ms(r) == 0 ? readiness_recheck(&r->readiness) : 0;
        if (result != 0) {
            frame_send(r, &(struct runner_frame){.type = RUNNER_NOT_READY, .arg = result});
        }
    }
    (void)epoll_ctl(relays->epoll_fd, EPOLL_CTL_DEL, RUNNER_FD, nullptr);
}

/* ---- The end ---- */

/* Returns the exit code. */
static int end(struct http_runner *r, bool was_ready)
{
    char text[BACKEND_TEXT_BYTES] = "the server no longer accepts connections";
    const int wait_status = r->backend.wait_status;
    if (r->backend.exited) {
        backend_exit_text(&r->backend, text);
    }
    relays_abort(&r->relays, text);
    if (!r->stopping && !terminated && r->backend.exited) {
        const char *when =
            r->readiness.listened ? " before it was ready" : " before it listened on $PORT";
        channel_log("skep-runner: %s%s%s", text, was_ready ? "" : when,
                    wait_status == 0 ? "; it must keep running in the foreground" : "");
        if (WIFSIGNALED(wait_status)) {
            return 128 + WTERMSIG(wait_status);
        }
        return wait_status != 0 ? WEXITSTATUS(wait_status) : EXIT_SERVER;
    }
    server_tell(r);
    if (r->relays.unreachable) {
        channel_log("skep-runner: %s", text);
        return EXIT_SERVER;
    }
    while (!backend_is_gone(&r->backend)) { /* The agent kills the cell after stop_grace. */
        (void)aside_wait(r, -1, RELAYS_TICK_MS);
        backend_reap(&r->backend);
    }
    return r->relays.channel_lost ? EXIT_CHANNEL : EXIT_STOPPED;
}

static unsigned concurrency(void)
{
    const char *text = getenv("SKEP_CONCURRENCY");
    const char *connections = getenv("SKEP_CONNECTIONS");
    const unsigned long wanted = (text == nullptr ? 1 : strtoul(text, nullptr, 10)) +
                                 (connections == nullptr ? 0 : strtoul(connections, nullptr, 10));
    if (wanted < 1) {
        return 1;
    }
    return wanted < CONCURRENCY_MAX ? (unsigned)wanted : CONCURRENCY_MAX;
}

static void hooks_take(struct http_runner *r)
{
    const char *startup = getenv(HOOK_STARTUP_VARIABLE);
    r->startup_ms = startup == nullptr ? 0 : strtoull(startup, nullptr, 10);
    (void)unsetenv(HOOK_STARTUP_VARIABLE);
    hook_take(&r->before_snapshot, "before_snapshot", HOOK_BEFORE_SNAPSHOT_PREFIX);
    hook_take(&r->after_restore, "after_restore", HOOK_AFTER_RESTORE_PREFIX);
}

static struct status events_open(int epoll_fd, struct errmsg *msg)
{
    struct epoll_event signals = {.events = EPOLLIN, .data.u32 = EVENT_SIGNAL};
    signal_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (epoll_ctl(epoll_fd, EPOLL_CTL_ADD, signal_fd, &signals) != 0) {
        return status_fail(msg, status_from_errno(errno), "epoll: %s", strerror(errno));
    }
    const struct sigaction act = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    (void)sigaction(SIGCHLD, &act, nullptr);
    (void)sigaction(SIGTERM, &act, nullptr);
    (void)sigaction(SIGPIPE, &ignore, nullptr);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* As process 1 it is that anyway. */
    return status_ok();
}

int main(int argc, char **argv)
{
    static struct http_runner r;
    struct errmsg msg = {};
    if (argc < 3) {
        channel_log("usage: skep-server-runner DIRECTORY PROGRAM...");
        return EXIT_USAGE;
    }
    if (strcmp(argv[1], RUNNER_CALLS_OPTION) == 0) {
        return call_proxy_run(argv + 2);
    }
    if (strcmp(argv[1], PROCESSES_OPTION) == 0) {
        return processes_run(argv[2]);
    }
    if (!status_is_ok(variables_load_at_start(&msg)) ||
        !status_is_ok(channel_open(&r.channel, RUNNER_FD, &msg))) {
        channel_log("skep-runner: %s", msg.text);
        return EXIT_USAGE;
    }
    if (wants_snapshot()) {
        node_options_extend();
        processes_expect(argv[0]);
    }
    hooks_take(&r);
    start_file_offer();
    AUTO_CLOSE int epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    r.relays = (struct relays){
        .channel = &r.channel, .backend = &r.backend, .epoll_fd = epoll_fd, .count = concurrency()};
    relays_open(&r.relays);
    r.scrape = (struct scrape){
        .channel = &r.channel, .backend = &r.backend, .epoll_fd = epoll_fd, .event = EVENT_SCRAPE};
    api_open(&r, argv + 2);
    int code = EXIT_SERVER;
    if (status_is_ok(events_open(epoll_fd, &msg)) &&
        status_is_ok(backend_start(&r.backend, argv[1], argv + 2, &msg))) {
        api_socket_raise_files_limit(); /* also for the relays */
        const bool ready = become_ready(&r);
        if (ready && !terminated) {
            serve(&r);
        }
        code = end(&r, ready);
    } else {
        channel_log("skep-runner: %s", msg.text);
    }
    hook_close(&r.before_snapshot);
    hook_close(&r.after_restore);
    api_socket_close(&r.api);
    scrape_close(&r.scrape);
    relays_close(&r.relays);
    channel_close(&r.channel);
    return code;
}
