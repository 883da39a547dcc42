/* skep-command-runner -- COMMAND...: process 1 of the cell of a `command:` function. Starts one
 * process an invocation: input on its standard input, output from its standard output, standard
 * error to the log.
 *
 *     exit code 0                       the output
 *     exit code JOB_EXIT_FINAL          FAILED, and no other attempt is made
 *     another exit code                 FAILED, with the code and the ends of standard error
 *     ended by a signal                 CRASHED
 *     timeout passed                    the process group is told to end, TIMEOUT
 *     CANCEL, SIGTERM                   the process group is told to end, CANCELED
 *     output over its limit             the process group is killed, LIMIT, no other attempt
 *
 * For a caller that takes a command's items, the output leaves as it is read, and has no limit.
 *
 * A group that is told to end gets SIGTERM, and SIGKILL after SKEP_STOP_GRACE_MS.
 *
 * What a process leaves running in its group is killed with it; when this is process 1 and no other
 * invocation runs, so is all else in the cell, so that invocations do not meet each other's
 * leftovers. Orphans are reaped. The process finds SKEP_INVOCATION, SKEP_ATTEMPT and
 * SKEP_TIMEOUT_MS in its environment, with a trace context TRACEPARENT and TRACESTATE, and in a
 * scheduled run SKEP_SCHEDULED_TIME.
 *
 * One thread and one ppoll, during which alone signals arrive. */
#include "agent/runners/channel.h"
#include "agent/runners/command/environment.h"
#include "agent/runners/command/hub_cache.h"
#include "agent/runners/command/job.h"
#include "agent/runners/image_workdir.h"
#include "agent/runners/runner_args.h"

#include "agent/runners/variables.h"
#include "common/check.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    EXIT_STOPPED = 0,
    EXIT_CHANNEL = 1,
    EXIT_USAGE = 2,
    CONCURRENCY_MAX = 1024,
    JOB_FDS = 3,
    STOP_GRACE_MS_DEFAULT = 2000,
    STOP_GRACE_MS_MAX = 3600 * 1000,
    LINGER_LOOK_MS = 20, /* at a group whose leader has gone; its orphans may not be ours */
};

static volatile sig_atomic_t terminated;

struct command_runner {
    char **argv;
    struct channel channel;
    struct command_job *jobs;
    unsigned jobs_max;
    unsigned jobs_count; /* in use */
    struct pollfd *fds;  /* the channel, then JOB_FDS of each job */
    struct environment environment;
    sigset_t waiting; /* the signal mask during ppoll */
    uint64_t grace_ms;
    bool stopping;
    bool finished; /* a job has ended since the last sweep */
    bool lost;     /* the channel is gone: nobody wants results */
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
    if (signal == SIGTERM) {
        terminated = 1;
    }
}

static void stop_all(struct command_runner *r)
{
    for (unsigned i = 0; i < r->jobs_max; i++) {
        if (r->jobs[i].pid != 0) {
            job_stop(&r->jobs[i], STATUS_CANCELED, now_ms() + r->grace_ms);
        }
    }
}

static void channel_lost(struct command_runner *r)
{
    r->stopping = true;
    r->lost = true;
    stop_all(r);
}

static void runner_send(struct command_runner *r, const struct runner_frame *frame)
{
    if (!r->lost && !status_is_ok(channel_send(&r->channel, frame))) {
        channel_lost(r);
    }
}

static void answer(struct command_runner *r, uint64_t id, enum status_code code, const char *text)
{
    struct runner_frame result = {
        .type = RUNNER_RESULT,
        .status = (uint16_t)code,
        .id = id,
        .data = bytes_of(text, strlen(text)),
    };
    runner_send(r, &result);
}

static struct command_job *job_find(struct command_runner *r, uint64_t id)
{
    for (unsigned i = 0; i < r->jobs_max; i++) {
        if (r->jobs[i].pid != 0 && r->jobs[i].id == id) {
            return &r->jobs[i];
        }
    }
    return nullptr;
}

static struct command_job *job_free(struct command_runner *r)
{
    unsigned i = 0;
    while (i < r->jobs_max && r->jobs[i].pid != 0) {
        i++;
    }
    return i < r->jobs_max ? &r->jobs[i] : nullptr;
}

static void on_invoke(struct command_runner *r, const struct runner_frame *frame)
{
    if (job_find(r, frame->id) != nullptr) {
        channel_log("skep-runner: invocation %" PRIu64 " is already running", frame->id);
        return;
    }
    struct command_job *j = job_free(r);
    if (j == nullptr) {
        answer(r, frame->id, STATUS_LIMIT, "more concurrent invocations than the runner offered");
        return;
    }
    struct errmsg msg = {};
    struct status s = job_start(j, frame, r->argv, environment_get(&r->environment, frame), &msg);
    if (!status_is_ok(s)) {
        channel_log("skep-runner: %s", msg.text);
        answer(r, frame->id, s.code, msg.text);
        return;
    }
    r->jobs_count++;
    uint64_t now = now_ms();
    if (frame->arg > 0 && frame->arg < UINT64_MAX - now) {
        j->deadline_ms = now + frame->arg;
    }
    job_write(j);
}

/* Sends the items that the credit allows, and the result behind the last one. */
static void output_send(struct command_runner *r, struct command_job *j)
{
    struct runner_frame frame;
    while (job_item(j, &frame) || job_ask(j, now_ms(), &frame)) {
        runner_send(r, &frame);
    }
    if (job_is_done(j)) {
        frame = job_result(j);
        runner_send(r, &frame);
        job_close(j);
        r->jobs_count--;
        r->finished = true;
    }
}

static void on_credit(struct command_runner *r, const struct runner_frame *frame)
{
    struct command_job *j = job_find(r, frame->id);
    if (j != nullptr) {
        (void)item_flow_allow(&j->flow, frame->arg);
    }
}

static void on_answer(struct command_runner *r, const struct runner_frame *frame)
{
    for (unsigned i = 0;
         i < r->jobs_max && !part_transfer_answer(&r->jobs[i].parts, frame, now_ms()); i++) {
    }
}

/* Each invocation is a new process: there is nothing to reseed. */
static void on_restored(struct command_runner *r, const struct runner_frame *frame)
{
    uint8_t data[RUNNER_RESTORED_BYTES_MAX];
    const struct runner_frame answer = {.type = RUNNER_RESTORED,
                                        .id = frame->id,
                                        .arg = r->jobs_max,
                                        .data =
                                            channel_restored_data(frame, 0, RUNNER_FEATURES, data)};
    runner_send(r, &answer);
}

static void on_cancel(struct command_runner *r, uint64_t id)
{
    struct command_job *j = job_find(r, id);
    if (j != nullptr) {
        job_stop(j, STATUS_CANCELED, now_ms() + r->grace_ms);
    } else if (runner_frames_drop(&r->channel.frames, RUNNER_INVOKE, id)) {
        answer(r, id, STATUS_CANCELED, "canceled before it began");
    }
}

static void on_frame(struct command_runner *r, const struct runner_frame *frame)
{
    switch (frame->type) {
    case RUNNER_INVOKE:
        on_invoke(r, frame);
        break;
    case RUNNER_CANCEL:
        on_cancel(r, frame->id);
        break;
    case RUNNER_RESTORED:
        on_restored(r, frame);
        break;
    case RUNNER_CREDIT:
        on_credit(r, frame);
        break;
    case RUNNER_ANSWER:
        on_answer(r, frame);
        break;
    case RUNNER_STOP:
        r->stopping = true;
        break;
    default:
        channel_log("skep-runner: frame of type %u ignored", frame->type);
    }
}

static void receive(struct command_runner *r)
{
    struct runner_frame frame;
    while (!r->stopping) {
        enum channel_event event = channel_next(&r->channel, false, &frame);
        if (event == CHANNEL_IDLE) {
            return;
        }
        if (event == CHANNEL_END) {
            channel_lost(r);
            return;
        }
        on_frame(r, &frame);
    }
}

static int wait_status_of(const siginfo_t *info)
{
    if (info->si_code == CLD_EXITED) {
        return W_EXITCODE(info->si_status, 0);
    }
    return W_EXITCODE(0, info->si_status);
}

static struct command_job *job_led_by(struct command_runner *r, pid_t pid)
{
    for (unsigned i = 0; i < r->jobs_max; i++) {
        if (r->jobs[i].pid == pid && !r->jobs[i].lingers && !r->jobs[i].exited) {
            return &r->jobs[i];
        }
    }
    return nullptr;
}

/* Reaps all that has ended: the processes of jobs, and orphans that have become ours. A job's group
 * is killed while its leader is not reaped, since afterwards the number could be another's. */
static void reap(struct command_runner *r)
{
    for (;;) {
        siginfo_t info = {};
        if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid == 0) {
            return;
        }
        struct command_job *j = job_led_by(r, info.si_pid);
        if (j != nullptr && j->kill_ms != UINT64_MAX) {
            job_linger(j, wait_status_of(&info));
        } else if (j != nullptr) {
            job_exited(j, wait_status_of(&info));
        }
        (void)waitpid(info.si_pid, nullptr, 0);
    }
}

/* Sends what the jobs have. A job whose leader has gone before the time that it was given ends with
 * the last of its group, or when the time is over. */
static void answer_jobs(struct command_runner *r)
{
    for (unsigned i = 0; i < r->jobs_max; i++) {
        struct command_job *j = &r->jobs[i];
        if (j->pid != 0 && j->lingers && (job_is_empty(j) || j->kill_ms <= now_ms())) {
            job_exited(j, j->wait_status);
        }
        if (j->pid != 0) {
            output_send(r, j);
        }
    }
}

static bool owns_cell(void)
{
    return getpid() == 1 || (getppid() == 1 && getenv(RUNNER_PROXIED_VARIABLE) != nullptr);
}

/* As process 1 or its child, with no job left: ends all other processes of the cell and waits until
 * they are gone. */
static void sweep(void)
{
    (void)kill(-1, SIGKILL);
    pid_t gone = 0;
    do {
        gone = waitpid(-1, nullptr, 0);
    } while (gone > 0 || (gone < 0 && errno == EINTR));
}

/* Ends what is late; returns the milliseconds until the next deadline, -1 without one. */
static int64_t check_deadlines(struct command_runner *r)
{
    uint64_t now = now_ms();
    uint64_t next = UINT64_MAX;
    for (unsigned i = 0; i < r->jobs_max; i++) {
        struct command_job *j = &r->jobs[i];
        if (j->pid == 0) {
            continue;
        }
        if (j->deadline_ms <= now) {
            job_stop(j, STATUS_TIMEOUT, now + r->grace_ms);
            j->deadline_ms = UINT64_MAX;
        }
        if (j->kill_ms <= now && !j->lingers) {
            job_kill(j, j->killed);
            j->kill_ms = UINT64_MAX;
        }
        uint64_t look = job_is_done(j) ? now : j->lingers ? now + LINGER_LOOK_MS : j->kill_ms;
        next = j->deadline_ms < next ? j->deadline_ms : next;
        next = look < next ? look : next;
        look = j->killed == STATUS_OK ? part_transfer_due_ms(&j->parts) : UINT64_MAX;
        next = look < next ? look : next;
    }
    return next == UINT64_MAX ? -1 : next > now ? (int64_t)(next - now) : 0;
}

static nfds_t fill_fds(struct command_runner *r)
{
    r->fds[0] = (struct pollfd){.fd = r->stopping ? -1 : r->channel.fd, .events = POLLIN};
    for (unsigned i = 0; i < r->jobs_max; i++) {
        const struct command_job *j = &r->jobs[i];
        struct pollfd *p = &r->fds[1 + i * JOB_FDS];
        bool used = j->pid != 0;
        p[0] =
            (struct pollfd){.fd = used && job_has_input(j) ? j->input_fd : -1, .events = POLLOUT};
        p[1] = (struct pollfd){.fd = used && job_wants_output(j) ? j->output_fd : -1,
                               .events = POLLIN};
        p[2] = (struct pollfd){.fd = used ? j->error_fd : -1, .events = POLLIN};
    }
    return 1 + (nfds_t)r->jobs_max * JOB_FDS;
}

static void serve_jobs(struct command_runner *r)
{
    for (unsigned i = 0; i < r->jobs_max; i++) {
        const struct pollfd *p = &r->fds[1 + i * JOB_FDS];
        if (p[0].revents != 0) {
            job_write(&r->jobs[i]);
        }
        if (p[1].revents != 0) {
            (void)job_read_output(&r->jobs[i]);
        }
        if (p[2].revents != 0) {
            (void)job_read_error(&r->jobs[i]);
        }
    }
}

static void serve(struct command_runner *r)
{
    while (!r->stopping || r->jobs_count > 0) {
        int64_t left = check_deadlines(r);
        struct timespec t = {left / 1000, (left % 1000) * 1000000};
        nfds_t count = fill_fds(r);
        int ready = ppoll(r->fds, count, left < 0 ? nullptr : &t, &r->waiting);
        if (ready > 0) {
            serve_jobs(r);
        }
        if (ready > 0 && r->fds[0].revents != 0) {
            receive(r);
        }
        reap(r);
        answer_jobs(r);
        if (r->finished && r->jobs_count == 0 && owns_cell()) {
            sweep();
        }
        r->finished = false;
        if (terminated) {
            r->stopping = true;
            stop_all(r);
        }
    }
}

static void signals_open(struct command_runner *r)
{
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGCHLD);
    (void)sigaddset(&blocked, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &blocked, &r->waiting);
    (void)sigdelset(&r->waiting, SIGCHLD);
    (void)sigdelset(&r->waiting, SIGTERM);
    struct sigaction act = {.sa_handler = on_signal};
    (void)sigaction(SIGCHLD, &act, nullptr);
    (void)sigaction(SIGTERM, &act, nullptr);
    struct sigaction ignore = {.sa_handler = SIG_IGN};
    (void)sigaction(SIGPIPE, &ignore, nullptr);
}

/* Standard descriptors that are closed would be taken by pipes. */
static void descriptors_open(void)
{
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0) {
            (void)open("/dev/null", O_RDWR);
        }
    }
}

static unsigned concurrency(void)
{
    const char *text = getenv("SKEP_CONCURRENCY");
    unsigned long wanted = text == nullptr ? 1 : strtoul(text, nullptr, 10);
    if (wanted < 1) {
        return 1;
    }
    return wanted < CONCURRENCY_MAX ? (unsigned)wanted : CONCURRENCY_MAX;
}

static uint64_t grace_ms(void)
{
    const char *text = getenv("SKEP_STOP_GRACE_MS");
    unsigned long ms = text == nullptr ? STOP_GRACE_MS_DEFAULT : strtoul(text, nullptr, 10);
    return ms < STOP_GRACE_MS_MAX ? ms : STOP_GRACE_MS_MAX;
}

static void runner_open(struct command_runner *r)
{
    r->grace_ms = grace_ms();
    r->jobs_max = concurrency();
    r->jobs = mem_must(mem_zalloc(r->jobs_max, sizeof *r->jobs));
    r->fds = mem_must(mem_zalloc(1 + (size_t)r->jobs_max * JOB_FDS, sizeof *r->fds));
    environment_init(&r->environment, environ);
    signals_open(r);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* As process 1 it is that anyway. */
}

static void runner_close(struct command_runner *r)
{
    channel_close(&r->channel);
    environment_close(&r->environment);
    mem_free(r->fds);
    mem_free(r->jobs);
}

int main(int argc, char **argv)
{
    if (argc > 3 && strcmp(argv[1], RUNNER_HUB_CACHE_OPTION) == 0) {
        hub_cache_exec(argv[2], argv + 3);
        return EXIT_USAGE;
    }
    (void)image_workdir_enter();
    if (argc < 3 || strcmp(argv[1], "--") != 0) {
        channel_log("usage: skep-command-runner -- COMMAND...");
        return EXIT_USAGE;
    }
    descriptors_open();
    struct command_runner r = {.argv = argv + 2};
    struct errmsg msg = {};
    if (!status_is_ok(variables_load(&msg)) ||
        !status_is_ok(channel_open(&r.channel, RUNNER_FD, &msg))) {
        channel_log("skep-runner: %s", msg.text);
        return EXIT_USAGE;
    }
    runner_open(&r);
    struct runner_frame ready = {
        .type = RUNNER_READY, .status = RUNNER_FEATURES, .id = RUNNER_VERSION, .arg = r.jobs_max};
    runner_send(&r, &ready);
    serve(&r);
    int code = r.lost ? EXIT_CHANNEL : EXIT_STOPPED;
    runner_close(&r);
    return code;
}
