#include "cli/common/login_wait.h"

#include "common/child_spawn.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

enum { READ_BYTES = 4096, POLL_MS = 1000 };

/* Returns the errno of a port that is not available, or 0. */
static int listener_open(struct login_wait *w, uint16_t port)
{
    *w = (struct login_wait){.browser = -1};
    for (size_t i = 0; i < LOGIN_READERS_MAX; i++) {
        w->readers[i].fd = i == 0 ? STDIN_FILENO : -1;
    }
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int yes = 1;
    w->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (w->listener >= 0 &&
        setsockopt(w->listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
        bind(w->listener, (const struct sockaddr *)&address, sizeof address) == 0 &&
        listen(w->listener, LOGIN_READERS_MAX) == 0) {
        return 0;
    }
    const int error = errno;
    if (w->listener >= 0) {
        (void)close(w->listener);
    }
    w->listener = -1;
    return error;
}

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != nullptr && value[0] != '\0' ? value : nullptr;
}

/* The URL holds no secret: the code is useless without the verifier. */
static void browser_open(const char *url)
{
    const bool display = variable("DISPLAY") != nullptr || variable("WAYLAND_DISPLAY") != nullptr;
    const char *program = variable("BROWSER") != nullptr ? variable("BROWSER") : "xdg-open";
    const struct child_options files = {
        .fds = {-1, -1, -1}, .count = 3, .only = true, .detached = true};
    pid_t pid;
    if (display || variable("BROWSER") != nullptr) {
        status_ignore(child_spawn(program, (const char *const[]){program, url, nullptr}, &files,
                                  &pid, nullptr));
    }
}

void login_wait_begin(struct login_wait *w, uint16_t port, const char *url, bool browser)
{
    const int error = listener_open(w, port);
    if (error != 0) {
        (void)fprintf(stderr, "skep: cannot listen on 127.0.0.1:%u: %s\n", port, strerror(error));
    }
    (void)fprintf(
        stderr,
        "Sign in at this address:\n\n%s\n\nIf the browser cannot load the last page, paste "
        "that page's address here.\n",
        url);
    if (browser) {
        browser_open(url);
    }
}

static void reader_close(struct login_reader *r)
{
    if (r->fd >= 0 && r->fd != STDIN_FILENO) {
        (void)close(r->fd);
    }
    r->fd = -1;
    buffer_close(&r->text);
}

static void respond(int fd, const char *status, const char *text)
{
    char response[2 * ERRMSG_BYTES_MAX], unread[READ_BYTES];
    (void)snprintf(response, sizeof response,
                   "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\n"
                   "X-Content-Type-Options: nosniff\r\nCache-Control: no-store\r\n"
                   "Content-Length: %zu\r\nConnection: close\r\n\r\n%.*s",
                   status, strnlen(text, ERRMSG_BYTES_MAX), ERRMSG_BYTES_MAX, text);
    /* Closing with unread headers would reset the connection. */
    for (int i = 0; i < 64 && recv(fd, unread, sizeof unread, MSG_DONTWAIT) > 0; i++) {
    }
    (void)send(fd, response, strlen(response), MSG_NOSIGNAL | MSG_DONTWAIT);
}

static void connection_accept(struct login_wait *w)
{
    const int fd = accept4(w->listener, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd >= 0) {
        struct login_reader *r = &w->readers[1 + w->turn++ % (LOGIN_READERS_MAX - 1)];
        reader_close(r);
        r->fd = fd;
    }
}

/* Returns whether the text has a whole line now. *ended: nothing more will come. */
static bool reader_fill(struct login_reader *r, bool *ended)
{
    /* Standard input is read by the byte, so that later lines stay for the next turn. */
    char piece[READ_BYTES];
    const ssize_t got = read(r->fd, piece, r->fd == STDIN_FILENO ? 1 : sizeof piece);
    if (got < 0 && (errno == EINTR || errno == EAGAIN)) {
        return false;
    }
    *ended = got <= 0 || r->text.size > LOGIN_LINE_BYTES_MAX ||
             !status_is_ok(buffer_append(&r->text, piece, (size_t)got));
    return *ended || memchr(piece, '\n', (size_t)got) != nullptr;
}

/* INVALID: keep waiting. */
static struct status reader_step(struct login_wait *w, struct login_reader *r, const char *state,
                                 char code[LOGIN_CODE_BYTES], struct errmsg *msg)
{
    bool ended = false;
    if (!reader_fill(r, &ended)) {
        return status_of(STATUS_INVALID);
    }
    const uint8_t *end = r->text.size == 0 ? nullptr : memchr(r->text.data, '\n', r->text.size);
    const struct bytes line =
        bytes_of(r->text.data, end == nullptr ? r->text.size : (size_t)(end - r->text.data));
    const struct status s = login_redirect_parse(line, state, code, msg);
    const bool pasted = r->fd == STDIN_FILENO;
    if (s.code != STATUS_INVALID && !pasted) {
        w->browser = r->fd;
        r->fd = -1;
    } else if (s.code == STATUS_INVALID && !pasted) {
        respond(r->fd, "404 Not Found", msg->text);
    } else if (s.code == STATUS_INVALID && line.size > 0) {
        (void)fprintf(stderr, "skep: %s\n", msg->text);
    }
    r->text.size = 0;
    if (ended || !pasted) {
        reader_close(r);
    }
    return s;
}

struct status login_wait_run(struct login_wait *w, const char *state, uint64_t timeout_ms,
                             char code[LOGIN_CODE_BYTES], struct errmsg *msg)
{
    const uint64_t begun_ns = uv_hrtime();
    while ((uv_hrtime() - begun_ns) / 1000000 < timeout_ms) {
        if (w->listener < 0 && w->readers[0].fd < 0) {
            return status_fail(msg, STATUS_INVALID, "standard input ended without the address");
        }
        struct pollfd fds[LOGIN_READERS_MAX + 1];
        for (size_t i = 0; i <= LOGIN_READERS_MAX; i++) {
            fds[i] = (struct pollfd){.fd = i < LOGIN_READERS_MAX ? w->readers[i].fd : w->listener,
                                     .events = POLLIN};
        }
        (void)poll(fds, LOGIN_READERS_MAX + 1, POLL_MS);
        for (size_t i = 0; i < LOGIN_READERS_MAX; i++) {
            const struct status s = fds[i].revents == 0
                                        ? status_of(STATUS_INVALID)
                                        : reader_step(w, &w->readers[i], state, code, msg);
            if (s.code != STATUS_INVALID) {
                return s;
            }
        }
        if (fds[LOGIN_READERS_MAX].revents != 0) {
            connection_accept(w);
        }
    }
    return status_fail(msg, STATUS_TIMEOUT, "the login was not completed in time; see --timeout");
}

void login_wait_close(struct login_wait *w, const char *outcome)
{
    if (w->browser >= 0) {
        respond(w->browser, "200 OK", outcome);
        (void)close(w->browser);
    }
    if (w->listener >= 0) {
        (void)close(w->listener);
    }
    for (size_t i = 0; i < LOGIN_READERS_MAX; i++) {
        reader_close(&w->readers[i]);
    }
    w->browser = w->listener = -1;
}
