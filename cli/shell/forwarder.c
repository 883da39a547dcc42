#include "cli/shell/forwarder.h"

#include "cli/common/cli.h"
#include "common/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    INPUT_BYTES = 512 << 10, /* Proxies allow bodies of 1 MiB by default. */
    PATIENCE_MS = 120000,    /* longer than the main thread's */
    WAIT_MS = 500,           /* for the command to read, before signals are looked at again */
    KEEP_ALIVE_MS = 2000,    /* while the main thread may be blocked by a full standard output */
    FAILURES_MIN = 10,       /* in case the machine has slept */
    INTERRUPTS_MS = 2000,
};

/* Besides the numbers of signals. */
enum { EVENT_ATTACH = NSIG, EVENT_STOP };

static int events[2] = {-1, -1};

/* What the thread has to send. */
struct backlog {
    struct sandbox_exchange exchange;
    uint8_t input[INPUT_BYTES];
    size_t size;
    uint64_t interrupted_ms, answered_ms;
    uint32_t failures;
    bool attached, stopped;
    bool due;    /* the request has more news than input */
    bool closed; /* no more input is read */
    bool ended;  /* standard input has ended */
};

static void event_send(int event)
{
    const int saved = errno;
    (void)!write(events[1], &(uint8_t){(uint8_t)event}, 1);
    errno = saved;
}

void forwarder_end(const struct forwarder *f, struct client *c)
{
    struct errmsg ignored = {.text = ""};
    struct sandbox_exchange x = {
        .request = {.op = "io", .key = f->key, .signal = SIGHUP, .signals = UINT32_MAX, .drop = 1}};
    if (f->visits) {
        (void)!status_is_ok(sandbox_ask(f->sandbox, c, &x, &ignored));
    } else {
        sandbox_end(f->sandbox, c);
    }
    arena_close(&x.arena);
}

void forwarder_size(struct exec_message *m)
{
    struct winsize size;
    if (ioctl(STDIN_FILENO, TIOCGWINSZ, &size) == 0) {
        m->rows = size.ws_row;
        m->cols = size.ws_col;
    }
}

static void terminal_restore(struct forwarder *f)
{
    if (f->is_raw) {
        (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &f->cooked);
    }
}

static void terminal_make_raw(struct forwarder *f)
{
    if (f->tty && tcgetattr(STDIN_FILENO, &f->cooked) == 0) {
        struct termios raw = f->cooked;
        cfmakeraw(&raw);
        f->is_raw = tcsetattr(STDIN_FILENO, TCSADRAIN, &raw) == 0;
    }
}

static void event_take(struct forwarder *f, struct backlog *b, int event)
{
    struct exec_message *m = &b->exchange.request;
    const uint64_t now_ms = clock_now_ms(clock_real());
    if (event == EVENT_ATTACH) {
        b->attached = true;
        b->answered_ms = now_ms;
        terminal_make_raw(f);
    } else if (event == EVENT_STOP) {
        b->stopped = true;
    } else if (event == SIGWINCH) {
        forwarder_size(m);
        b->due = f->tty;
    } else if (event == SIGINT && b->attached &&
               (m->signals == 0 || now_ms - b->interrupted_ms > INTERRUPTS_MS)) {
        m->signal = SIGINT;
        m->signals++;
        b->interrupted_ms = now_ms;
        b->due = true;
    } else {
        terminal_restore(f);
        forwarder_end(f, f->client);
        _exit(128 + event);
    }
}

static void stdin_read(struct backlog *b)
{
    struct pollfd more = {.fd = STDIN_FILENO, .events = POLLIN};
    do {
        const ssize_t n = read(STDIN_FILENO, b->input + b->size, sizeof b->input - b->size);
        if (n < 0 && (errno == EINTR || errno == EAGAIN)) {
            return;
        }
        b->size += n > 0 ? (size_t)n : 0;
        b->closed = n <= 0;
    } while (!b->closed && b->size < sizeof b->input && poll(&more, 1, 0) == 1);
    b->ended = b->closed;
    b->due = b->due || b->closed;
}

static void backlog_send(struct forwarder *f, struct backlog *b)
{
    struct exec_message *m = &b->exchange.request;
    const struct exec_message *r = &b->exchange.response;
    struct errmsg msg = {.text = "the sandbox does not know the command"};
    m->data = bytes_of(b->input, b->size);
    m->eof = b->ended && b->size == 0;
    m->wait_ms = b->size > 0 ? WAIT_MS : 0;
    const uint64_t asked_ms = clock_now_ms(clock_real());
    if (!status_is_ok(sandbox_ask(f->sandbox, f->client, &b->exchange, &msg)) || r->in < m->in) {
        /* The main thread reports a failure that its requests share. */
        if (++b->failures > FAILURES_MIN && asked_ms - b->answered_ms > PATIENCE_MS) {
            terminal_restore(f);
            const int code = cli_fail(status_of(STATUS_UNAVAILABLE), msg.text);
            forwarder_end(f, f->client);
            _exit(code);
        }
        client_pause(f->client, WAIT_MS);
        return;
    }
    b->answered_ms = asked_ms;
    b->failures = 0;
    const size_t taken =
        r->closed != 0 || r->in - m->in > b->size ? b->size : (size_t)(r->in - m->in);
    memmove(b->input, b->input + taken, b->size - taken);
    b->size -= taken;
    m->in = r->in;
    b->closed = b->closed || r->closed != 0;
    b->due = b->ended && m->eof == 0;
}

/* A signal ends the wait for a cluster that does not answer. */
static uint64_t wait_limit(void *, struct client *, uint64_t)
{
    return poll(&(struct pollfd){.fd = events[0], .events = POLLIN}, 1, 0) == 1;
}

static void *forward(void *data)
{
    static struct backlog b;
    struct forwarder *f = data;
    b.exchange.request = (struct exec_message){.op = "io", .key = f->key};
    while (!b.stopped) {
        const bool sends = b.attached && (b.due || b.size > 0);
        const bool reads = b.attached && !b.closed && b.size < sizeof b.input;
        struct pollfd fds[] = {{events[0], POLLIN, 0}, {reads ? STDIN_FILENO : -1, POLLIN, 0}};
        const int ready = poll(fds, 2, sends ? 0 : KEEP_ALIVE_MS);
        uint8_t event = 0;
        if (fds[0].revents != 0 && read(events[0], &event, 1) == 1) {
            event_take(f, &b, event);
            continue;
        }
        if (fds[1].revents != 0) {
            stdin_read(&b);
        }
        if (b.attached && ready >= 0) {
            backlog_send(f, &b);
        }
    }
    terminal_restore(f);
    arena_close(&b.exchange.arena);
    return nullptr;
}

struct status forwarder_start(struct forwarder *f, struct errmsg *msg)
{
    client_on_wait(f->client, wait_limit, nullptr);
    const int error = pthread_create(&f->thread, nullptr, forward, f);
    return error == 0 ? status_ok()
                      : status_fail(msg, status_from_errno(error), "cannot start a thread: %s",
                                    strerror(error));
}

struct status forwarder_catch(struct errmsg *msg)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGWINCH};
    if (pipe2(events, O_CLOEXEC | O_NONBLOCK) != 0) {
        return status_fail(msg, status_from_errno(errno), "cannot open a pipe: %s",
                           strerror(errno));
    }
    const struct sigaction action = {.sa_handler = event_send, .sa_flags = SA_RESTART};
    for (size_t i = 0; i < countof(signals); i++) {
        struct sigaction before;
        /* nohup */
        if (sigaction(signals[i], nullptr, &before) == 0 && before.sa_handler != SIG_IGN) {
            (void)sigaction(signals[i], &action, nullptr);
        }
    }
    return status_ok();
}

void forwarder_attach(void)
{
    event_send(EVENT_ATTACH);
}

void forwarder_stop(struct forwarder *f)
{
    event_send(EVENT_STOP);
    (void)pthread_join(f->thread, nullptr);
}
