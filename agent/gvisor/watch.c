#include "agent/gvisor/watch.h"

#include "agent/cell/common/cell_oom.h"
#include "agent/cell/common/cell_usage.h"
#include "agent/cell/common/lease_watch.h"
#include "agent/cell/common/log_journal.h"
#include "agent/cell/volume_tree.h"
#include "agent/gvisor/launcher.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/runner/memory_socket.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/oom.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    US_PER_MS = 1000,
    OOM_LOOK_MS = 1000,
    OOM_LOOK_STEP_MS = 1,
    SHELL_SIGNAL = 128, /* runsc's exit code for a signal is this and its number */
    SIGNALS_MAX = 64,
};

uint64_t watch_clock_us(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* runsc is process 1 of its namespace and takes all of that with it. */
static void kill_sandbox(struct gvisor_watch *w)
{
    /* ESRCH: it has ended, and the loop is about to see it. */
    (void)syscall(SYS_pidfd_send_signal, w->sandbox.pidfd, SIGKILL, nullptr, 0);
    w->kill_sent = true;
    w->kill_deadline_us = 0;
}

static void stop_sandbox(struct gvisor_watch *w, uint64_t now_us)
{
    if (w->stop_asked) {
        return;
    }
    w->stop_asked = true;
    if (w->state == WATCH_STARTING) {
        kill_sandbox(w); /* Nothing of the function runs that could be asked. */
        return;
    }
    uint32_t stop_ms = w->spec->stop_ms != 0 ? w->spec->stop_ms : WATCH_STOP_MS_DEFAULT;
    w->kill_deadline_us = now_us + (uint64_t)stop_ms * US_PER_MS;
    sandbox_terminate(&w->sandbox, w->spec);
}

__attribute__((format(printf, 2, 3))) static void say(struct gvisor_watch *w, const char *format,
                                                      ...)
{
    size_t used = strlen(w->event.message);
    if (used > 0 && used + 3 < sizeof w->event.message) {
        memcpy(w->event.message + used, "; ", 3);
        used += 2;
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(w->event.message + used, sizeof w->event.message - used, format, args);
    va_end(args);
}

/* ---- The ear ---- */

static void started(struct gvisor_watch *w)
{
    w->state = WATCH_RUNNING;
    w->event.startup_us = watch_clock_us() - w->born_us;
    struct cell_event event = w->event;
    event.kind = CELL_EVENT_STARTED;
    if (w->agent != nullptr) {
        agent_channel_tell(w->agent, &event);
    }
}

/* Keeps the last words: half of what is there goes when they become too many. */
static void words_add(struct gvisor_watch *w, char byte)
{
    if (w->words_size == WATCH_WORDS_BYTES_MAX) {
        w->words_size /= 2;
        memmove(w->words, w->words + WATCH_WORDS_BYTES_MAX - w->words_size, w->words_size);
    }
    bool plain = (byte >= ' ' && byte < 0x7F) || byte == '\n';
    byte = byte == '"' ? '\'' : byte; /* "?" in exit.json otherwise */
    w->words[w->words_size++] = plain ? byte : '?';
}

/* A restored sandbox has no launcher: runsc says its process id there instead, in digits, before it
 * reads the memory. Other words of runsc begin with a letter. */
static bool is_pid(const struct gvisor_watch *w, char byte)
{
    bool begins = w->words_size == 0 || w->words[w->words_size - 1] == '\n';
    return w->spec->restore != 0 && begins && isdigit((unsigned char)byte);
}

static void ear_take(struct gvisor_watch *w, char byte)
{
    if (is_pid(w, byte)) {
        if (w->state == WATCH_STARTING) {
            started(w);
        }
    } else if (byte == LAUNCHER_READY && w->state == WATCH_STARTING) {
        started(w);
    } else if (byte == MEMORY_SOCKET_ANSWER) {
        w->memory.asked = false;
    } else if (byte == LAUNCHER_FAILED && !w->not_run) {
        w->not_run = true;
        w->words_size = 0;
    } else {
        words_add(w, byte);
    }
}

/* False when nothing was there. */
static bool ear_read(struct gvisor_watch *w)
{
    char chunk[4096];
    ssize_t size = w->sandbox.ear_fd < 0 ? -1 : read(w->sandbox.ear_fd, chunk, sizeof chunk);
    for (ssize_t i = 0; i < size; i++) {
        ear_take(w, chunk[i]);
    }
    w->ear_bytes += size > 0 ? (size_t)size : 0;
    if (size == 0 || (size > 0 && w->ear_bytes > WATCH_EAR_BYTES_MAX)) {
        (void)close(w->sandbox.ear_fd);
        w->sandbox.ear_fd = -1;
    }
    return size > 0;
}

/* The last line that runsc or the launcher said; "" without. */
static const char *last_words(struct gvisor_watch *w)
{
    while (w->words_size > 0 && w->words[w->words_size - 1] <= ' ') {
        w->words_size--;
    }
    w->words[w->words_size] = '\0';
    const char *line = strrchr(w->words, '\n');
    return line == nullptr ? w->words : line + 1;
}

/* ---- Memory ---- */

/* The event says that the limit was hit somewhere at or above our group, a moment before a process
 * is killed: the group's own counter is the proof, looked at until it moves or the moment has
 * passed. */
static void on_oom_event(struct gvisor_watch *w, uint64_t now_us)
{
    uint64_t ignored = 0;
    if ((w->oom_events & POLLIN) != 0) {
        (void)!read(w->oom_fd, &ignored, sizeof ignored);
    } else {
        char text[512];
        (void)!pread(w->oom_fd, text, sizeof text, 0); /* Re-arms the poll of a kernfs file. */
    }
    w->oom_look_until_us = now_us + OOM_LOOK_MS * US_PER_MS;
}

static void oom_look(struct gvisor_watch *w, uint64_t now_us)
{
    struct cgroup_counters counters;
    cgroup_count(w->cgroup, &counters);
    if (counters.oom_kills > 0) {
        w->out_of_memory = true;
        w->oom_look_until_us = 0;
        kill_sandbox(w);
    } else if (now_us >= w->oom_look_until_us) {
        w->oom_look_until_us = 0;
    }
}

static void memory_open(struct gvisor_watch *w)
{
    AUTO_CLOSE int cpu_fd = -1;
    w->memory_fd = -1;
    w->memory.limit_bytes = w->spec->memory_bytes + SANDBOX_MEMORY_BYTES;
    if (w->spec->workstation != 0) {
        cgroup_usage_open(w->cgroup, &w->memory_fd, &cpu_fd);
    }
}

static bool memory_is_watched(const struct gvisor_watch *w)
{
    return w->memory_fd >= 0 && w->state == WATCH_RUNNING && !w->kill_sent;
}

/* The memory of the sandbox's processes is shared memory to the host. */
static uint64_t memory_used(const struct gvisor_watch *w)
{
    char text[4096] = "";
    uint64_t anonymous = 0, shared = 0;
    (void)!pread(w->memory_fd, text, sizeof text - 1, 0);
    (void)(cell_usage_find(text, "anon", &anonymous) || cell_usage_find(text, "rss", &anonymous));
    (void)cell_usage_find(text, "shmem", &shared);
    return anonymous + shared;
}

/* Nobody has reserved the margin. If the node runs out of memory, a sandbox that uses it must die
 * before the instances within their reservation. runsc's first process takes all others with it. */
static void oom_score_update(const struct gvisor_watch *w, bool above)
{
    char path[48];
    (void)snprintf(path, sizeof path, "/proc/%d/oom_score_adj", (int)w->sandbox.pid);
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)dprintf(fd, "%d", above ? OOM_SCORE_ADJ_MAX : cell_oom_score(w->spec));
    }
}

static void memory_check(struct gvisor_watch *w, uint64_t now_us)
{
    const bool was_above = w->memory.above_since_us != 0;
    const enum memory_action action = memory_watch_step(&w->memory, memory_used(w), now_us);
    const bool above = w->memory.above_since_us != 0;
    if (above != was_above) {
        oom_score_update(w, above);
    }
    if (action == MEMORY_KILL_PROCESS) {
        char text[CELL_MESSAGE_BYTES_MAX];
        cell_oom_explain(w->spec, &(struct cgroup_counters){.memory_limit_hits = 1}, text);
        (void)send(w->sandbox.ear_fd, text, strnlen(text, MEMORY_SOCKET_REASON_BYTES - 1),
                   MSG_NOSIGNAL);
    } else if (action == MEMORY_KILL_SANDBOX) {
        w->out_of_memory = w->stayed_above_limit = true;
        kill_sandbox(w);
    }
}

/* ---- The end ---- */

static void say_memory(struct gvisor_watch *w)
{
    struct cgroup_counters counters;
    cgroup_count(w->cgroup, &counters);
    w->event.memory_peak_bytes = counters.memory_peak_bytes;
    w->event.pids_limit_hits = counters.pids_limit_hits;
    if (counters.oom_kills == 0 && !w->out_of_memory) {
        return;
    }
    w->out_of_memory = true;
    char text[CELL_MESSAGE_BYTES_MAX];
    counters.memory_limit_hits += w->stayed_above_limit ? 1 : 0;
    cell_oom_explain(w->spec, &counters, text);
    say(w, "%s", text);
}

/* One that could not start, or that nobody let start. */
static void say_not_started(struct gvisor_watch *w)
{
    const char *words = last_words(w);
    w->event.end = w->stop_asked && !w->not_run ? CELL_END_STOPPED : CELL_END_SETUP;
    if (w->event.end == CELL_END_STOPPED) {
        say(w, "stopped while being set up");
    } else if (w->too_late) {
        w->event.detail = ETIMEDOUT;
        say(w, "step runsc: took longer than %d ms", WATCH_SETUP_MS_MAX);
    } else if (w->not_run) {
        say(w, "step exec: %.200s", words);
    } else {
        say(w, "step runsc: %.200s", words[0] != '\0' ? words : "exited before the runner started");
    }
}

static void say_end(struct gvisor_watch *w, const siginfo_t *info)
{
    bool exited = info->si_code == CLD_EXITED;
    int code = exited ? info->si_status : SHELL_SIGNAL + info->si_status;
    bool by_signal = code > SHELL_SIGNAL && code <= SHELL_SIGNAL + SIGNALS_MAX;
    w->event.detail = code;
    if (w->out_of_memory) {
        w->event.end = CELL_END_OOM;
    } else if (w->state == WATCH_STARTING || w->not_run) {
        w->event.detail = 0;
        say_not_started(w);
    } else if (w->stop_asked) {
        w->event.end = CELL_END_STOPPED;
        say(w, "stopped on request%s", w->kill_sent ? ", by force" : "");
    } else if (by_signal) {
        w->event.end = CELL_END_SIGNAL;
        w->event.detail = code - SHELL_SIGNAL;
        say(w, "signal %d: %s", w->event.detail, strsignal(w->event.detail));
    } else if (code == SHELL_SIGNAL || (w->spec->restore != 0 && last_words(w)[0] != '\0')) {
        /* What runsc says of itself, not of the function. */
        w->event.end = CELL_END_EXIT;
        say(w, "the sandbox exited: %.200s", last_words(w));
    } else {
        w->event.end = CELL_END_EXIT;
        say(w, "exit code %d", code);
    }
}

static void on_end(struct gvisor_watch *w)
{
    siginfo_t info = {};
    if (waitid(P_PIDFD, (id_t)w->sandbox.pidfd, &info, WEXITED | WNOHANG) != 0 ||
        info.si_pid == 0) {
        return;
    }
    while (ear_read(w)) {
    }
    logpump_close(&w->log);
    say_memory(w);
    say_end(w, &info);
    w->event.kind = CELL_EVENT_EXITED;
    w->state = WATCH_ENDED;
}

/* ---- The loop ---- */

enum {
    POLL_SANDBOX,
    POLL_LOG,
    POLL_EAR,
    POLL_OOM,
    POLL_SIGNAL,
    POLL_LISTEN,
    POLL_AGENT,
    POLL_GATE,
    POLLS
};

static void polls_set(const struct gvisor_watch *w, struct pollfd polls[POLLS])
{
    polls[POLL_SANDBOX] = (struct pollfd){.fd = w->sandbox.pidfd, .events = POLLIN};
    polls[POLL_LOG] = (struct pollfd){.fd = logpump_poll_fd(&w->log), .events = POLLIN};
    polls[POLL_EAR] = (struct pollfd){.fd = w->sandbox.ear_fd, .events = POLLIN};
    polls[POLL_OOM] = (struct pollfd){.fd = w->oom_fd, .events = w->oom_events};
    polls[POLL_SIGNAL] = (struct pollfd){.fd = w->signal_fd, .events = POLLIN};
    polls[POLL_GATE] = (struct pollfd){.fd = w->sandbox.gate.fd, .events = POLLIN};
    int listen_fd = w->agent == nullptr ? -1 : w->agent->listen_fd;
    int agent_fd = w->agent == nullptr ? -1 : w->agent->agent_fd;
    polls[POLL_LISTEN] = (struct pollfd){.fd = listen_fd, .events = POLLIN};
    polls[POLL_AGENT] = (struct pollfd){.fd = agent_fd, .events = POLLIN};
}

static int timeout_ms(const struct gvisor_watch *w, uint64_t now_us)
{
    uint64_t until = UINT64_MAX;
    if (w->state == WATCH_STARTING && !w->kill_sent) {
        until = w->setup_deadline_us;
    }
    if (w->kill_deadline_us != 0 && w->kill_deadline_us < until) {
        until = w->kill_deadline_us;
    }
    if (memory_is_watched(w) && w->memory.next_us < until) {
        until = w->memory.next_us;
    }
    int ms = -1;
    if (until != UINT64_MAX) {
        ms = until > now_us ? (int)((until - now_us + US_PER_MS - 1) / US_PER_MS) : 0;
    }
    if (logpump_pauses(&w->log) && (ms < 0 || ms > LOGPUMP_PAUSE_MS)) {
        ms = LOGPUMP_PAUSE_MS;
    }
    if (w->oom_look_until_us != 0 && (ms < 0 || ms > OOM_LOOK_STEP_MS)) {
        ms = OOM_LOOK_STEP_MS;
    }
    return ms;
}

static void deadlines_check(struct gvisor_watch *w, uint64_t now_us)
{
    if (w->state == WATCH_STARTING && !w->kill_sent && now_us >= w->setup_deadline_us) {
        w->too_late = true;
        kill_sandbox(w);
    }
    if (w->kill_deadline_us != 0 && now_us >= w->kill_deadline_us) {
        kill_sandbox(w);
    }
    if (w->oom_look_until_us != 0 && w->state != WATCH_ENDED) {
        oom_look(w, now_us);
    }
    if (memory_is_watched(w) && now_us >= w->memory.next_us) {
        memory_check(w, now_us);
    }
}

static void on_signal(struct gvisor_watch *w, uint64_t now_us)
{
    struct signalfd_siginfo info;
    if (read(w->signal_fd, &info, sizeof info) == (ssize_t)sizeof info) {
        stop_sandbox(w, now_us);
    }
}

static void on_agent(struct gvisor_watch *w, uint64_t now_us)
{
    bool stop = false;
    bool kill = false;
    agent_channel_receive(w->agent, &stop, &kill);
    if (stop) {
        stop_sandbox(w, now_us);
    }
    if (kill) {
        w->stop_asked = true;
        kill_sandbox(w);
    }
}

static void turn(struct gvisor_watch *w, const struct pollfd polls[POLLS], uint64_t now_us)
{
    if (polls[POLL_OOM].revents != 0) {
        on_oom_event(w, now_us);
    }
    if (polls[POLL_EAR].revents != 0) {
        (void)ear_read(w);
    }
    if (polls[POLL_LOG].revents != 0) {
        (void)logpump_move(&w->log);
    }
    if (polls[POLL_GATE].revents != 0) {
        set_id_gate_serve(&w->sandbox.gate, polls[POLL_GATE].revents);
    }
    if (polls[POLL_SIGNAL].revents != 0) {
        on_signal(w, now_us);
    }
    if (polls[POLL_AGENT].revents != 0) {
        on_agent(w, now_us);
    }
    if (polls[POLL_LISTEN].revents != 0) {
        agent_channel_accept(w->agent);
    }
    if (polls[POLL_SANDBOX].revents != 0) {
        on_end(w);
    }
}

void watch_run(struct gvisor_watch *w)
{
    uint64_t now_us = watch_clock_us();
    w->state = WATCH_STARTING;
    w->setup_deadline_us = now_us + (uint64_t)WATCH_SETUP_MS_MAX * US_PER_MS;
    w->oom_look_until_us = now_us + 1; /* The watch began after the sandbox did. */
    w->event.pid = (uint32_t)w->sandbox.pid;
    memory_open(w);
    struct log_journal journal;
    log_journal_open(&journal, w->spec, w->log.log);
    struct lease_watch lease = {.group =
                                    volume_directory_is_written(w->spec) ? w->cgroup : nullptr};
    while (w->state != WATCH_ENDED) {
        struct pollfd polls[POLLS];
        polls_set(w, polls);
        int n = poll(
            polls, POLLS,
            log_journal_step(&journal, now_us, lease_watch_timeout(&lease, timeout_ms(w, now_us))));
        CHECK(n >= 0 || (errno != EINVAL && errno != EFAULT));
        now_us = watch_clock_us();
        logpump_tick(&w->log, now_us);
        if (n > 0) {
            turn(w, polls, now_us);
        }
        deadlines_check(w, now_us);
        if (!w->kill_sent && !lease_watch_step(&lease, now_us)) {
            say(w, LEASE_WATCH_KILLED);
            kill_sandbox(w);
        }
    }
    log_journal_close(&journal);
    cleanup_close(&w->sandbox.pidfd);
    cleanup_close(&w->sandbox.ear_fd);
    cleanup_close(&w->sandbox.gate.fd);
    cleanup_close(&w->oom_fd);
    cleanup_close(&w->memory_fd);
}
