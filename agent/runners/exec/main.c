/* skep-exec-runner: process 1 of a held instance that runs commands instead of the function's
 * handler. Each invocation is a request of common/runner/exec_message.h. A request about a process
 * may wait for its output or its exit. Orphans are reaped, and all processes end with the runner.
 *
 * One thread and one ppoll, during which alone signals arrive. */
#include "agent/runners/channel.h"
#include "agent/runners/exec/copier.h"
#include "agent/runners/exec/deployer.h"
#include "agent/runners/exec/memory_guard.h"
#include "agent/runners/exec/process.h"
#include "agent/runners/exec/transfers.h"
#include "agent/runners/exec/visits.h"
#include "agent/runners/image_workdir.h"
#include "agent/runners/variables.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/runner/step_sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include <utlist.h>

enum {
    CALLS_MAX = 128,    /* that wait */
    OPEN_MAX = 64,      /* processes, by process_is_open */
    RECORDS_MAX = 1024, /* processes, with those that have exited */
    /* Output that has been delivered is kept in case that response was lost. */
    DELIVERED_BYTES_MAX = 16 << 20,
    UNREAD_BYTES_MAX = 64 << 20, /* of processes that have exited */
    BUSY_EVERY_MS = 1000,
    CHANNELS = 4, /* to the agent, to the skep of a builder, to skep-gvisor, and to servers */
    EXIT_USAGE = 2,
};

/* A request that waits. Its texts and data are gone. */
struct waiting_exec_call {
    uint64_t id;
    struct process *process; /* NULL: this place is free */
    struct exec_message request;
    uint64_t until_ms;
};

struct runner {
    struct channel channel;
    struct deployer deployer;
    struct memory_kills kills;
    struct visits visits;
    int guard_fd;              /* -1 in a cell */
    struct process *processes; /* oldest first */
    struct waiting_exec_call calls[CALLS_MAX];
    uint64_t busy_ms; /* when the agent was last told of a running process */
    bool stopping;
};

static volatile sig_atomic_t terminated;

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

static void on_signal(int number)
{
    terminated = terminated || number == SIGTERM;
}

/* ---- Responses ---- */

static void frame_send(struct runner *r, const struct runner_frame *frame)
{
    r->stopping = r->stopping || !status_is_ok(channel_send(&r->channel, frame));
}

static void refuse(struct runner *r, uint64_t id, enum status_code code, const char *text)
{
    frame_send(r, &(struct runner_frame){.type = RUNNER_RESULT,
                                         .status = (uint16_t)code,
                                         .id = id,
                                         .data = bytes_of(text, strlen(text))});
}

/* Closes `response`, which was made with that status. */
static void respond(struct runner *r, uint64_t id, struct status made, struct buffer *response)
{
    if (status_is_ok(made)) {
        frame_send(r, &(struct runner_frame){.type = RUNNER_RESULT,
                                             .id = id,
                                             .data = bytes_of(response->data, response->size)});
    } else {
        refuse(r, id, STATUS_NOMEM, "the sandbox is out of memory");
    }
    buffer_close(response);
}

/* Clients turn such a response into their language's error for that errno. */
static void respond_error(struct runner *r, uint64_t id, int error, const char *text)
{
    struct buffer response = {};
    const struct exec_message m = {.error = text, .error_name = strerrorname_np(error)};
    respond(r, id, exec_message_encode(&m, &response), &response);
}

static void call_finish(struct runner *r, struct waiting_exec_call *k)
{
    struct buffer response = {};
    respond(r, k->id, process_respond(k->process, &k->request, &response), &response);
    k->process = nullptr;
}

/* ---- Processes ---- */

static struct process *process_find(const struct runner *r, const char *key)
{
    struct process *p = r->processes;
    while (p != nullptr && strcmp(p->key, key) != 0) {
        p = p->next;
    }
    return p;
}

static bool output_may_go(const struct process *p)
{
    return p->delivered || (p->exited && p->drops);
}

/* Makes a place for another process. Returns why there is none, or NULL. */
static const char *records_trim(struct runner *r)
{
    size_t count = 0, open = 0, bytes = 0, unread = 0;
    struct process *p, *oldest = nullptr;
    DL_FOREACH(r->processes, p) {
        count++;
        open += process_is_open(p);
        *(output_may_go(p) ? &bytes : &unread) += p->exited ? process_memory_bytes(p) : 0;
        if (!process_is_open(p) && (oldest == nullptr || (p->delivered && !oldest->delivered))) {
            oldest = p;
        }
    }
    for (p = r->processes; p != nullptr && bytes > DELIVERED_BYTES_MAX; p = p->next) {
        if (output_may_go(p)) {
            bytes -= process_memory_bytes(p);
            process_drop_output(p);
        }
    }
    /* No call waits for a process that has exited. */
    if (count >= RECORDS_MAX && oldest != nullptr) {
        DL_DELETE(r->processes, oldest);
        process_free(oldest);
    }
    if (unread > UNREAD_BYTES_MAX) {
        return "the unread output of commands that have ended takes 64 MiB; read it first";
    }
    return open < OPEN_MAX ? nullptr : "64 commands are running in the sandbox already";
}

/* Killing commands frees none of their output, so a workstation keeps only so much of it. Returns
 * false if the rest is still too much. The newest delivered output may be asked for again. */
static bool output_trim(struct runner *r)
{
    const uint64_t most = workstation_output_bytes(r->kills.memory.limit_bytes);
    uint64_t bytes = 0;
    for (const struct process *p = r->processes; p != nullptr && most != 0; p = p->next) {
        bytes += process_memory_bytes(p);
    }
    for (struct process *p = r->processes; bytes > most && p != nullptr && p->next != nullptr;
         p = p->next) {
        if (p->delivered) {
            bytes -= process_memory_bytes(p);
            process_drop_output(p);
        }
    }
    return bytes <= most;
}

/* NULL: the request has been answered. */
static struct process *process_start(struct runner *r, uint64_t id, const struct exec_message *m)
{
    struct launch launch;
    if ((m->arg.count == 0 && !copier_serves(m)) || m->key[0] == '\0' ||
        strlen(m->key) > EXEC_KEY_BYTES_MAX) {
        refuse(r, id, STATUS_INVALID, "a start needs a command, and a key of 1 to 64 bytes");
        return nullptr;
    }
    const char *full = records_trim(r);
    if (full != nullptr) {
        respond_error(r, id, EAGAIN, full);
        return nullptr;
    }
    memory_kills_set_alone(&r->kills, false);
    const uint64_t kills = memory_kills_count(&r->kills);
    if (!(r->deployer.active ? deployer_start(&r->deployer, m, &launch)
                             : launch_start(m, -1, &r->kills, &launch))) {
        respond_error(r, id, launch.error, launch.why);
        return nullptr;
    }
    struct process *p = mem_must(process_new(m, &launch, now_ms()));
    p->kills_before = kills;
    DL_APPEND(r->processes, p);
    return p;
}

static void process_request(struct runner *r, uint64_t id, const struct exec_message *m)
{
    struct process *p = process_find(r, m->key);
    if (p == nullptr && strcmp(m->op, "io") == 0) {
        respond_error(r, id, ESRCH, "the sandbox does not know that process any more");
        return;
    }
    if (p == nullptr && (p = process_start(r, id, m)) == nullptr) {
        return;
    }
    if (!process_apply(p, m)) {
        refuse(r, id, STATUS_INVALID, "an offset is beyond the input or output so far");
        return;
    }
    const uint64_t wait_ms = m->wait_ms < EXEC_WAIT_MS_MAX ? m->wait_ms : EXEC_WAIT_MS_MAX;
    struct waiting_exec_call call = {
        .id = id, .process = p, .request = *m, .until_ms = now_ms() + wait_ms};
    struct waiting_exec_call *place = r->calls;
    while (place < r->calls + CALLS_MAX && place->process != nullptr) {
        place++;
    }
    if (wait_ms == 0 || process_has_news(p, m) || place == r->calls + CALLS_MAX) {
        call_finish(r, &call);
    } else {
        *place = call;
    }
}

static void reap(struct runner *r)
{
    int status = 0;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        struct process *p = r->processes;
        while (p != nullptr && (p->exited || p->pid != pid)) {
            p = p->next;
        }
        if (p == nullptr) {
            continue;
        }
        process_exited(p, status);
        if (!p->killed && memory_kills_explain(&r->kills, p->kills_before, p->code)) {
            memcpy(p->out_of_memory, r->kills.memory.reason, sizeof p->out_of_memory);
        }
    }
    memory_kills_set_alone(&r->kills, pid < 0);
}

/* ---- Frames ---- */

static void transfer_request(struct runner *r, uint64_t id, const struct exec_message *m)
{
    struct buffer response = {};
    const bool reads = strcmp(m->op, "read") == 0;
    const int error = reads ? transfer_read(m, &response) : transfer_write(m, &response);
    if (error == 0) {
        respond(r, id, status_ok(), &response);
        return;
    }
    char text[512];
    (void)snprintf(text, sizeof text, "cannot %s %.300s: %s", m->op, m->path,
                   error == EINVAL ? "not a regular file" : strerror(error));
    buffer_close(&response);
    respond_error(r, id, error, text);
}

static void on_invoke(struct runner *r, const struct runner_frame *frame)
{
    struct arena arena = {};
    struct exec_message m;
    struct errmsg msg = {};
    const struct status s = exec_message_decode(frame->data, &arena, &m, &msg);
    if (!status_is_ok(s)) {
        refuse(r, frame->id, s.code, msg.text);
    } else if (strcmp(m.op, "start") == 0 || strcmp(m.op, "io") == 0 ||
               (copier_serves(&m) && getenv(STEP_VARIABLE) != nullptr)) {
        process_request(r, frame->id, &m);
    } else if (r->deployer.active && !deployer_transfers(&m)) {
        respond_error(r, frame->id, EPERM, DEPLOYER_REFUSAL);
    } else if (strcmp(m.op, "read") == 0 || strcmp(m.op, "write") == 0) {
        transfer_request(r, frame->id, &m);
    } else {
        refuse(r, frame->id, STATUS_INVALID, "op must be start, io, read or write");
    }
    arena_close(&arena);
}

static void on_cancel(struct runner *r, uint64_t id)
{
    bool known = runner_frames_drop(&r->channel.frames, RUNNER_INVOKE, id);
    for (struct waiting_exec_call *k = r->calls; k < r->calls + CALLS_MAX; k++) {
        if (k->process != nullptr && k->id == id) {
            k->process = nullptr;
            known = true;
        }
    }
    if (known) {
        refuse(r, id, STATUS_CANCELED, "canceled");
    }
}

static void receive(struct runner *r)
{
    struct runner_frame frame;
    while (!r->stopping) {
        const enum channel_event event = channel_next(&r->channel, false, &frame);
        if (event == CHANNEL_IDLE) {
            return;
        }
        if (event == CHANNEL_END || frame.type == RUNNER_STOP) {
            r->stopping = true;
        } else if (visits_take(&r->visits, &frame, now_ms())) {
            continue;
        } else if (frame.type == RUNNER_INVOKE) {
            on_invoke(r, &frame);
        } else if (frame.type == RUNNER_CANCEL) {
            on_cancel(r, frame.id);
        } else if (frame.type == RUNNER_ANSWER) {
            deployer_answer(&r->deployer, &frame);
        }
    }
}

/* ---- The loop ---- */

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms < b_ms ? a_ms : b_ms;
}

/* The agent then ends the sandbox. Without memory for the output, a client ends it after
 * reading. */
static void entry_report(struct runner *r, struct process *p)
{
    struct buffer last = {};
    p->is_entry = false;
    if (status_is_ok(process_respond_last(p, RUNNER_FRAME_BYTES_MAX, &last))) {
        frame_send(r, &(struct runner_frame){.type = RUNNER_EXITED,
                                             .arg = p->code,
                                             .data = bytes_of(last.data, last.size)});
    }
    buffer_close(&last);
}

/* Answers the calls that need not wait longer, and enforces timeouts. Returns when to look again;
 * UINT64_MAX: only after an event. */
static uint64_t look(struct runner *r, uint64_t at_ms)
{
    uint64_t next_ms = visits_tick(&r->visits, at_ms);
    bool busy = false;
    const size_t output_max = output_trim(r) ? PROCESS_OUTPUT_BYTES_MAX : PROCESS_OUTPUT_BYTES_MIN;
    for (struct process *p = r->processes; p != nullptr; p = p->next) {
        p->output_bytes_max = output_max;
    }
    for (struct waiting_exec_call *k = r->calls; k < r->calls + CALLS_MAX; k++) {
        if (k->process != nullptr &&
            (at_ms >= k->until_ms || process_has_news(k->process, &k->request))) {
            call_finish(r, k);
        }
        next_ms = k->process != nullptr ? earlier(next_ms, k->until_ms) : next_ms;
    }
    for (struct process *p = r->processes; p != nullptr; p = p->next) {
        next_ms = earlier(next_ms, process_tick(p, at_ms));
        busy = busy || (!p->exited && !p->attached);
        if (p->exited && p->is_entry) {
            entry_report(r, p);
        }
    }
    if (busy && at_ms >= r->busy_ms + BUSY_EVERY_MS) {
        r->busy_ms = at_ms;
        frame_send(r, &(struct runner_frame){.type = RUNNER_BUSY});
    }
    return busy ? earlier(next_ms, r->busy_ms + BUSY_EVERY_MS) : next_ms;
}

static void serve(struct runner *r, const sigset_t *waiting)
{
    static struct pollfd fds[CHANNELS + OPEN_MAX * LAUNCH_FDS];
    static struct process *polled[OPEN_MAX];
    while (!r->stopping && !terminated) {
        const uint64_t at_ms = now_ms(), left_ms = earlier(look(r, at_ms) - at_ms, INT32_MAX);
        const struct timespec left = {(time_t)(left_ms / 1000), (long)(left_ms % 1000) * 1000000};
        size_t count = 0;
        fds[0] = (struct pollfd){.fd = r->channel.fd, .events = POLLIN};
        fds[1] = (struct pollfd){.fd = r->deployer.channel.fd, .events = POLLIN};
        fds[2] = (struct pollfd){.fd = r->guard_fd, .events = POLLIN};
        fds[3] = (struct pollfd){.fd = r->visits.relays.epoll_fd, .events = POLLIN};
        for (struct process *p = r->processes; p != nullptr; p = p->next) {
            if (process_is_open(p)) {
                process_poll(p, &fds[CHANNELS + count * LAUNCH_FDS]);
                polled[count++] = p;
            }
        }
        const int ready = ppoll(fds, CHANNELS + count * LAUNCH_FDS, &left, waiting);
        if (ready > 0 && fds[2].revents != 0) {
            memory_guard_serve(&r->guard_fd, &r->kills);
        }
        for (size_t i = 0; i < count && ready > 0; i++) {
            process_serve(polled[i], &fds[CHANNELS + i * LAUNCH_FDS]);
        }
        if (ready > 0 && fds[1].revents != 0) {
            deployer_serve(&r->deployer, &r->channel);
        }
        if (ready > 0 && fds[3].revents != 0) {
            visits_serve(&r->visits, now_ms());
        }
        if (ready > 0 && fds[0].revents != 0) {
            receive(r);
        }
        reap(r);
    }
}

static void signals_open(sigset_t *waiting)
{
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGCHLD);
    (void)sigaddset(&blocked, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &blocked, nullptr);
    (void)sigemptyset(waiting);
    const struct sigaction act = {.sa_handler = on_signal};
    (void)sigaction(SIGCHLD, &act, nullptr);
    (void)sigaction(SIGTERM, &act, nullptr);
    (void)signal(SIGPIPE, SIG_IGN);
}

int main(int argc, char **argv)
{
    (void)image_workdir_enter();
    static struct runner r;
    struct errmsg msg = {};
    sigset_t waiting;
    if (argc > 1 && strcmp(argv[1], WORKSTATION_OPTION) == 0 && !memory_kills_open(&r.kills)) {
        channel_log("skep-runner: cannot reach the supervisor: %s", strerror(errno));
        return EXIT_USAGE;
    }
    /* A step's command sets the variables itself, after those of its image. */
    if ((getenv(STEP_VARIABLE) == nullptr && !status_is_ok(variables_load(&msg))) ||
        !status_is_ok(channel_open(&r.channel, RUNNER_FD, &msg))) {
        channel_log("skep-runner: %s", msg.text);
        return EXIT_USAGE;
    }
    r.guard_fd = r.kills.supervised ? -1 : memory_guard_open(&r.kills);
    if (!visits_open(&r.visits, &r.channel, CALLS_MAX)) {
        channel_log("skep-runner: epoll: %s", strerror(errno));
        return EXIT_USAGE;
    }
    signals_open(&waiting);
    deployer_init(&r.deployer);
    frame_send(&r, &(struct runner_frame){.type = RUNNER_READY,
                                          .status = RUNNER_HAS_ITEMS | RUNNER_HAS_UPLOADS |
                                                    RUNNER_HAS_EXTRA,
                                          .id = RUNNER_VERSION,
                                          .arg = CALLS_MAX});
    serve(&r, &waiting);
    while (r.processes != nullptr) {
        struct process *p = r.processes;
        DL_DELETE(r.processes, p);
        if (!p->exited) {
            (void)kill(-p->pid, SIGKILL);
        }
        process_free(p);
    }
    visits_close(&r.visits);
    deployer_close(&r.deployer);
    channel_close(&r.channel);
    return 0;
}
