#include "agent/runners/http/call_proxy.h"

#include "agent/cell/common/program_search.h"
#include "agent/runners/channel.h"
#include "agent/runners/http/api_urls.h"
#include "agent/runners/runner_args.h"
#include "common/clock.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
#include <utlist.h>

/* The upper bits of this process's ASK ids. A runner counts from 1. */
constexpr uint64_t OWN_IDS = UINT64_C(0xa5c3) << 48;

enum {
    EXIT_START = 2,
    EVENTS_MAX = 128,
    PACKETS_A_TURN = 64,
    WAITING_BYTES_MAX = 16 << 20, /* for a runner that does not read; then the agent queues */
};

struct waiting_packet {
    struct waiting_packet *prev, *next;
    size_t size;
    uint8_t data[];
};

struct call_proxy {
    struct channel agent; /* only for sending */
    struct runner_frames answers;
    struct api_socket api;
    int runner_fd;
    pid_t runner;
    int wait_status;
    bool runner_has_exited, runner_has_closed, agent_has_closed;
    struct waiting_packet *waiting;
    size_t waiting_bytes;
    uint8_t packet[RUNNER_PACKET_BYTES_MAX + 1];
};

static volatile sig_atomic_t terminated, has_zombies;

static void on_signal(int signal)
{
    *(signal == SIGTERM ? &terminated : &has_zombies) = 1;
}

/* An empty packet and the end of a channel look alike to recv. */
static bool has_ended(int fd, ssize_t received)
{
    struct pollfd p = {.fd = fd, .events = POLLRDHUP};
    return received < 0 ? errno != EAGAIN && errno != EINTR : received == 0 && poll(&p, 1, 0) == 1;
}

/* ---- To the runner ---- */

/* False: the runner takes no packet now. A runner that has shut its channel down loses it. */
static bool runner_send(const struct call_proxy *p, struct bytes packet)
{
    return send(p->runner_fd, packet.data, packet.size, MSG_NOSIGNAL | MSG_DONTWAIT) >= 0 ||
           (errno != EAGAIN && errno != EINTR && errno != ENOBUFS);
}

static void waiting_send(struct call_proxy *p)
{
    while (p->waiting != nullptr && runner_send(p, bytes_of(p->waiting->data, p->waiting->size))) {
        struct waiting_packet *sent = p->waiting;
        p->waiting_bytes -= sent->size;
        DL_DELETE(p->waiting, sent);
        mem_free(sent);
    }
    if (p->waiting == nullptr && p->agent_has_closed) {
        (void)shutdown(p->runner_fd, SHUT_WR);
    }
}

static void packet_take(struct call_proxy *p, struct bytes packet)
{
    struct runner_header h;
    struct bytes data;
    if (packet.data[0] == RUNNER_ANSWER &&
        status_is_ok(runner_packet_decode(packet, &h, &data, nullptr)) &&
        h.id >> 48 == OWN_IDS >> 48) {
        struct runner_frame frame;
        bool complete = false;
        if (status_is_ok(runner_frames_take(&p->answers, packet, &frame, &complete, nullptr)) &&
            complete) {
            api_calls_answer(&p->api.calls, &frame);
            runner_frames_rest(&p->answers);
        }
        return;
    }
    api_socket_park(&p->api, false);
    p->api.calls.for_snapshot = p->api.calls.for_snapshot && packet.data[0] != RUNNER_RESTORED;
    if (p->waiting != nullptr || !runner_send(p, packet)) {
        struct waiting_packet *w = mem_must(mem_alloc(sizeof *w + packet.size));
        w->size = packet.size;
        memcpy(w->data, packet.data, packet.size);
        p->waiting_bytes += packet.size;
        DL_APPEND(p->waiting, w);
    }
}

static void agent_read(struct call_proxy *p)
{
    for (int n = 0; n < PACKETS_A_TURN; n++) {
        const ssize_t size = recv(RUNNER_FD, p->packet, sizeof p->packet, MSG_DONTWAIT);
        if (size <= 0) {
            p->agent_has_closed = has_ended(RUNNER_FD, size);
            return;
        }
        packet_take(p, bytes_of(p->packet, (size_t)size));
    }
}

/* ---- To the agent ---- */

static void agent_send(struct bytes packet)
{
    while (send(RUNNER_FD, packet.data, packet.size, MSG_NOSIGNAL) < 0 &&
           (errno == EINTR || errno == EAGAIN)) {
        (void)poll(&(struct pollfd){.fd = RUNNER_FD, .events = POLLOUT}, 1, -1);
    }
}

/* The agent drops unfinished frames beyond a total size, so no ASK of this process may come between
 * the packets of a frame. Returns whether more packets may be waiting. */
static bool runner_read(struct call_proxy *p)
{
    bool is_mid_frame = false;
    for (int n = 0; n < PACKETS_A_TURN || is_mid_frame; n++) {
        const ssize_t size = recv(p->runner_fd, p->packet, sizeof p->packet, MSG_DONTWAIT);
        if (size > 0) {
            is_mid_frame = size > 1 && (p->packet[1] & RUNNER_FLAG_MORE) != 0;
            api_socket_park(&p->api, p->api.is_parked || p->packet[0] == RUNNER_PARK);
            agent_send(bytes_of(p->packet, (size_t)size));
            continue;
        }
        if (size < 0 && errno == ECONNRESET) { /* It precedes the runner's last packets. */
            continue;
        }
        p->runner_has_closed = has_ended(p->runner_fd, size);
        if (p->runner_has_closed) {
            (void)shutdown(RUNNER_FD, SHUT_RDWR);
        }
        if (!is_mid_frame || p->runner_has_closed ||
            poll(&(struct pollfd){.fd = p->runner_fd, .events = POLLIN}, 1, API_CHECK_MS) != 1) {
            return false;
        }
    }
    return true;
}

static void on_ask(void *data, const struct runner_frame *frame)
{
    struct call_proxy *p = data;
    p->agent_has_closed = p->agent_has_closed || !status_is_ok(channel_send(&p->agent, frame));
}

/* ---- The process ---- */

static void signals_take(struct call_proxy *p)
{
    if (terminated) {
        terminated = 0;
        (void)kill(p->runner, SIGTERM);
    }
    int wait_status;
    for (pid_t pid; has_zombies && (pid = waitpid(-1, &wait_status, WNOHANG)) > 0;) {
        p->wait_status = pid == p->runner ? wait_status : p->wait_status;
        p->runner_has_exited = p->runner_has_exited || pid == p->runner;
    }
    has_zombies = 0;
}

static void clients_serve(struct call_proxy *p)
{
    struct epoll_event events[EVENTS_MAX];
    const int count = epoll_wait(p->api.epoll_fd, events, EVENTS_MAX, 0);
    for (int i = 0; i < count; i++) {
        api_socket_on_event(&p->api, events[i].data.u32, events[i].events);
    }
}

/* In a sandbox that runsc has restored, an epoll set gets no more events from the channel, so this
 * waits in ppoll. Signals arrive only there. */
static void serve(struct call_proxy *p, const sigset_t *unblocked)
{
    for (int wait_ms = -1; !p->runner_has_exited; wait_ms = api_socket_advance(&p->api)) {
        const bool reads = !p->agent_has_closed && p->waiting_bytes < WAITING_BYTES_MAX;
        struct pollfd fds[] = {{.fd = reads ? RUNNER_FD : -1, .events = POLLIN},
                               {.fd = p->runner_has_closed ? -1 : p->runner_fd,
                                .events = p->waiting != nullptr ? POLLIN | POLLOUT : POLLIN},
                               {.fd = p->api.epoll_fd, .events = POLLIN}};
        const struct timespec wait = {wait_ms / 1000, (long)(wait_ms % 1000) * 1000000};
        (void)ppoll(fds, countof(fds), wait_ms < 0 ? nullptr : &wait, unblocked);
        api_socket_time(&p->api, clock_now_ms(clock_real()));
        if ((fds[1].revents & ~POLLOUT) != 0) {
            (void)runner_read(p);
        }
        if (fds[0].revents != 0) {
            agent_read(p);
        }
        waiting_send(p);
        if (fds[2].revents != 0) {
            clients_serve(p);
        }
        signals_take(p);
    }
    for (int n = 0; n < PACKETS_A_TURN && runner_read(p); n++) { /* its last results */
    }
}

/* Never returns. */
static void runner_become(int fd, char **argv, const sigset_t *unblocked)
{
    static char found[PATH_MAX];
    (void)sigprocmask(SIG_SETMASK, unblocked, nullptr);
    if (argv[0][0] != '/') { /* Python finds its library by the full path. */
        if (!program_search(argv[0], environ, found)) {
            channel_log("skep-runner: %.100s " PROGRAM_NOT_FOUND_TEXT, argv[0]);
            _exit(EXIT_START);
        }
        argv[0] = found;
    }
    if (dup2(fd, RUNNER_FD) == RUNNER_FD) {
        execv(argv[0], argv);
    }
    channel_log("skep-runner: start %.256s: %s", argv[0], strerror(errno));
    _exit(EXIT_START);
}

static struct status runner_start(struct call_proxy *p, char **argv, sigset_t *unblocked,
                                  struct errmsg *msg)
{
    int pair[2];
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGCHLD);
    (void)sigaddset(&blocked, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &blocked, unblocked);
    if (getpid() == 1) {
        (void)setenv(RUNNER_PROXIED_VARIABLE, "1", 1);
    }
    if (p->api.epoll_fd < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0 ||
        (p->runner = fork()) < 0) {
        return status_fail(msg, status_from_errno(errno), "start the runner: %s", strerror(errno));
    }
    if (p->runner == 0) {
        runner_become(pair[1], argv, unblocked);
    }
    (void)close(pair[1]);
    p->runner_fd = pair[0];
    const struct sigaction act = {.sa_handler = on_signal};
    (void)sigaction(SIGCHLD, &act, nullptr);
    (void)sigaction(SIGTERM, &act, nullptr);
    return status_ok();
}

int call_proxy_run(char **argv)
{
    static struct call_proxy p = {.agent.fd = RUNNER_FD};
    struct errmsg msg = {.text = ""};
    sigset_t unblocked;
    const char *snapshot = getenv("SKEP_SNAPSHOT");
    api_socket_init(&p.api, epoll_create1(EPOLL_CLOEXEC));
    p.api.calls.data = &p;
    p.api.calls.send = on_ask;
    p.api.calls.for_snapshot = snapshot != nullptr && strcmp(snapshot, "memory") == 0;
    p.api.calls.id_last = OWN_IDS;
    api_urls_open(&p.api, argv);
    if (!status_is_ok(runner_start(&p, argv, &unblocked, &msg))) {
        channel_log("skep-runner: %s", msg.text);
        return EXIT_START;
    }
    api_socket_raise_files_limit();
    serve(&p, &unblocked);
    if (WIFSIGNALED(p.wait_status)) {
        channel_log("skep-runner: the runner was killed by signal %d", WTERMSIG(p.wait_status));
        return 128 + WTERMSIG(p.wait_status);
    }
    return WEXITSTATUS(p.wait_status);
}
