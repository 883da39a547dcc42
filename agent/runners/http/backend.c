#include "agent/runners/http/backend.h"

#include "agent/runners/command/program.h"
#include "agent/runners/image_workdir.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SOCKET_DEFAULT "/tmp/skep.sock"
/* It starts a web_server; clients/python/skep/app/library_files.py writes it. */
#define APPLICATION_PROGRAM "/_skep_start.py"

/* gVisor finishes a loopback handshake on another thread. */
enum { HANDSHAKE_MS_MAX = 100 };

/* ---- The process ---- */

/* Returns the length of $NAME or ${NAME} at the start of the text, or 0. */
static size_t variable_at(const char *text, const char *name)
{
    const size_t size = strlen(name), brace = text[0] == '$' && text[1] == '{';
    if (text[0] != '$' || strncmp(text + 1 + brace, name, size) != 0) {
        return 0;
    }
    const char next = text[1 + brace + size];
    if (brace != 0) {
        return next == '}' ? size + 3 : 0;
    }
    return isalnum((unsigned char)next) || next == '_' ? 0 : size + 1;
}

/* Appends the word with its NUL. */
static struct status word_expand(const char *word, struct buffer *out)
{
    while (*word != '\0') {
        const size_t port = variable_at(word, "PORT"), path = variable_at(word, "SKEP_SOCKET");
        const char *value = port + path == 0 ? nullptr : getenv(port > 0 ? "PORT" : "SKEP_SOCKET");
        TRY(buffer_append(out, value != nullptr ? value : word,
                          value != nullptr ? strlen(value) : 1));
        word += value != nullptr ? port + path : 1;
    }
    return buffer_put_u8(out, 0);
}

/* Returns an errno value. */
static int spawn(pid_t *pid, char **argv, const posix_spawn_file_actions_t *actions)
{
    posix_spawnattr_t attr;
    sigset_t defaults;
    (void)sigemptyset(&defaults);
    (void)sigaddset(&defaults, SIGPIPE);
    int failed = posix_spawnattr_init(&attr);
    if (failed == 0) {
        (void)posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF);
        (void)posix_spawnattr_setsigdefault(&attr, &defaults);
        failed = posix_spawnp(pid, argv[0], actions, &attr, argv, environ);
        (void)posix_spawnattr_destroy(&attr);
    }
    return failed;
}

static struct status spawn_expanded(pid_t *pid, char **argv,
                                    const posix_spawn_file_actions_t *actions, struct errmsg *msg)
{
    struct buffer text = {};
    size_t count = 0;
    while (argv[count] != nullptr && status_is_ok(word_expand(argv[count], &text))) {
        count++;
    }
    char **words =
        argv[count] == nullptr && count > 0 ? mem_zalloc(count + 1, sizeof *words) : nullptr;
    for (size_t i = 0, at = 0; words != nullptr && i < count; i++) {
        words[i] = (char *)text.data + at;
        at += strlen(words[i]) + 1;
    }
    const int failed = words != nullptr ? spawn(pid, words, actions) : ENOMEM;
    mem_free(words);
    buffer_close(&text);
    if (failed != 0) {
        char why[PROGRAM_TEXT_BYTES];
        program_why(argv[0], failed, why);
        return status_fail(msg, STATUS_FAILED, "start %.128s: %s", argv[0], why);
    }
    return status_ok();
}

static const char *variable_default(const char *name, const char *value)
{
    const char *set = getenv(name);
    if (set != nullptr && set[0] != '\0') {
        return set;
    }
    (void)setenv(name, value, 1);
    return value;
}

/* Reads a number that the agent has passed for this runner alone. */
static int variable_take(const char *name, int max, int otherwise)
{
    const char *text = getenv(name);
    const long value = text != nullptr ? strtol(text, nullptr, 10) : 0;
    (void)unsetenv(name);
    return value > 0 && value <= max ? (int)value : otherwise;
}

static bool is_application(char **argv)
{
    for (; *argv != nullptr; argv++) {
        const char *name = strrchr(*argv, '/');
        if (name != nullptr && strcmp(name, APPLICATION_PROGRAM) == 0) {
            return true;
        }
    }
    return false;
}

/* With web.port, $PORT belongs to the image, and may name a server behind its proxy. */
static struct status port_choose(struct backend *b, char **argv, struct errmsg *msg)
{
    char number[12], *end;
    const int declared = variable_take("SKEP_WEB_PORT", UINT16_MAX, 0);
    const int exposed = variable_take("SKEP_EXPOSED_PORT", UINT16_MAX, 0);
    (void)snprintf(number, sizeof number, "%d", declared != 0 ? declared : BACKEND_PORT_DEFAULT);
    const char *text = variable_default("PORT", number);
    if (declared != 0) {
        b->port = (uint16_t)declared;
        b->port_key = LISTENERS_WEB_PORT;
        return status_ok();
    }
    const unsigned long port = strtoul(text, &end, 10);
    if (*end != '\0' || port == 0 || port > UINT16_MAX) {
        return status_fail(msg, STATUS_INVALID, "env.PORT: \"%.32s\" is not a port number", text);
    }
    b->port = (uint16_t)port;
    b->port_key = is_application(argv) ? LISTENERS_DECORATOR : LISTENERS_ENV;
    b->exposed_port = (uint16_t)exposed;
    return status_ok();
}

struct status backend_start(struct backend *b, const char *directory, char **argv,
                            struct errmsg *msg)
{
    *b = (struct backend){.socket_path = variable_default("SKEP_SOCKET", SOCKET_DEFAULT)};
    TRY(port_choose(b, argv, msg));
    b->stop_signal = variable_take("SKEP_STOP_SIGNAL", NSIG - 1, SIGTERM);
    if (!image_workdir_enter() && chdir(directory) != 0) {
        return status_fail(msg, STATUS_FAILED, "working directory %.256s: %s", directory,
                           strerror(errno));
    }
    return spawn_expanded(&b->pid, argv, nullptr, msg);
}

struct status backend_command_start(struct backend *b, char **argv, int output_fd,
                                    struct errmsg *msg)
{
    posix_spawn_file_actions_t actions;
    if (posix_spawn_file_actions_init(&actions) != 0) {
        return status_fail(msg, STATUS_FAILED, "out of memory");
    }
    b->command.exited = false;
    struct status s;
    if (posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO) == 0 &&
        posix_spawn_file_actions_adddup2(&actions, output_fd, STDERR_FILENO) == 0) {
        s = spawn_expanded(&b->command.pid, argv, &actions, msg);
    } else {
        s = status_fail(msg, STATUS_FAILED, "out of memory");
    }
    (void)posix_spawn_file_actions_destroy(&actions);
    return s;
}

void backend_reap(struct backend *b)
{
    int wait_status;
    for (pid_t pid; (pid = waitpid(-1, &wait_status, WNOHANG)) > 0;) {
        if (pid == b->command.pid && !b->command.exited) {
            b->command.exited = true;
            b->command.wait_status = wait_status;
        } else if (pid == b->pid && !b->exited) {
            b->exited = true;
            b->wait_status = wait_status;
            if (b->stopping && b->stop_signal != SIGTERM) {
                (void)kill(-b->pid, SIGTERM); /* Its helpers may ignore the image's signal. */
            }
        }
    }
}

/* An exiting process gives up its memory before its descriptors. */
bool backend_is_exiting(const struct backend *b)
{
    char path[32], pages[2];
    (void)snprintf(path, sizeof path, "/proc/%d/statm", (int)b->pid);
    AUTO_CLOSE int fd = b->exited ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    return b->exited || (fd >= 0 && read(fd, pages, 2) == 2 && memcmp(pages, "0 ", 2) == 0);
}

void backend_exit_text(const struct backend *b, char out[BACKEND_TEXT_BYTES])
{
    if (WIFSIGNALED(b->wait_status)) {
        (void)snprintf(out, BACKEND_TEXT_BYTES, "the server was killed by signal %d (%s)",
                       WTERMSIG(b->wait_status), strsignal(WTERMSIG(b->wait_status)));
    } else {
        (void)snprintf(out, BACKEND_TEXT_BYTES, "the server exited with code %d",
                       WEXITSTATUS(b->wait_status));
    }
}

void backend_terminate(struct backend *b)
{
    b->stopping = true;
    if (kill(-b->pid, b->exited ? SIGTERM : b->stop_signal) != 0 && !b->exited) {
        (void)kill(b->pid, b->stop_signal); /* It has left its group. */
    }
}

bool backend_is_gone(const struct backend *b)
{
    return b->exited && kill(-b->pid, 0) != 0;
}

/* ---- Connections ---- */

static int connect_to(const struct backend_address *a)
{
    const int fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, &a->any, a->size) == 0 || errno == EINPROGRESS) {
        return fd;
    }
    const int error = errno;
    (void)close(fd);
    errno = error;
    return -1;
}

int backend_connect(const struct backend *b)
{
    return connect_to(&b->address);
}

static struct backend_address loopback_address(uint16_t port, bool v6)
{
    const struct backend_address both[] = {
        {.v4 = {.sin_family = AF_INET,
                .sin_port = htons(port),
                .sin_addr = {htonl(INADDR_LOOPBACK)}},
         .size = sizeof(struct sockaddr_in)},
        {.v6 = {.sin6_family = AF_INET6,
                .sin6_port = htons(port),
                .sin6_addr = IN6ADDR_LOOPBACK_INIT},
         .size = sizeof(struct sockaddr_in6)},
    };
    return both[v6];
}

int backend_connect_port(uint16_t port, bool v6)
{
    const struct backend_address a = loopback_address(port, v6);
    return connect_to(&a);
}

/* A socket whose own port happens to be the one that it connects to reaches itself. */
static bool is_connected(int fd, const struct backend_address *to)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    struct backend_address own = {.size = sizeof own.local};
    return poll(&p, 1, HANDSHAKE_MS_MAX) == 1 && p.revents == POLLOUT &&
           getsockname(fd, &own.any, &own.size) == 0 &&
           (to->any.sa_family == AF_UNIX || own.v4.sin_port != to->v4.sin_port);
}

static int port_probe(struct backend *b, uint16_t port)
{
    struct backend_address all[] = {
        {.local = {.sun_family = AF_UNIX}, .size = sizeof(struct sockaddr_un)},
        loopback_address(port, false),
        loopback_address(port, true),
    };
    (void)snprintf(all[0].local.sun_path, sizeof all[0].local.sun_path, "%s", b->socket_path);
    for (size_t i = 0; i < countof(all); i++) {
        AUTO_CLOSE int fd = connect_to(&all[i]);
        if (fd >= 0 && is_connected(fd, &all[i])) {
            b->address = all[i];
            b->uses_exposed = port != b->port && all[i].any.sa_family != AF_UNIX;
            return fd_steal(&fd);
        }
    }
    return -1;
}

/* $PORT comes first, since an image often inherits an EXPOSE that its server does not use. */
int backend_probe(struct backend *b)
{
    const int fd = port_probe(b, b->port);
    return fd >= 0 || b->exposed_port == 0 ? fd : port_probe(b, b->exposed_port);
}

bool backend_leave_exposed(struct backend *b)
{
    AUTO_CLOSE int fd = port_probe(b, b->port);
    return fd >= 0;
}
