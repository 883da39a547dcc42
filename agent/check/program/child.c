#include "agent/check/program/child.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* An answer is a struct errmsg, whose text is empty after a success. */
static void answer_send(int fd, struct status s, struct errmsg *msg)
{
    if (status_is_ok(s)) {
        msg->text[0] = '\0';
    }
    (void)send(fd, msg, sizeof *msg, MSG_NOSIGNAL);
}

static struct status answer_await(const struct check_child *c, struct errmsg *msg)
{
    struct errmsg answer;
    ssize_t size;
    do {
        size = recv(c->fd, &answer, sizeof answer, 0);
    } while (size < 0 && errno == EINTR);
    if (size != (ssize_t)sizeof answer) {
        return status_fail(msg, STATUS_FAILED, "%s crashed", c->name);
    }
    if (answer.text[0] != '\0') {
        return status_fail(msg, STATUS_FAILED, "in %s: %.400s", c->name, answer.text);
    }
    return status_ok();
}

/* The process ends with its cell. */
static void serve(const struct check_child *c, struct steps *s, int fd)
{
    struct errmsg msg = {""};
    char question;
    ssize_t size;
    answer_send(fd, c->before(s, &msg), &msg);
    do {
        size = recv(fd, &question, sizeof question, 0);
    } while (size < 0 && errno == EINTR);
    if (size > 0) {
        answer_send(fd, c->after != nullptr ? c->after(s, &msg) : status_ok(), &msg);
    }
}

struct status child_start(struct check_child *c, struct steps *s, struct errmsg *msg)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return status_fail(msg, STATUS_FAILED, "socketpair: %s", strerror(errno));
    }
    const pid_t pid = fork();
    if (pid < 0) {
        return status_fail(msg, STATUS_FAILED, "start %s: %s", c->name, strerror(errno));
    }
    if (pid == 0) {
        (void)close(ends[0]);
        serve(c, s, ends[1]);
        _exit(0);
    }
    (void)close(ends[1]);
    c->fd = ends[0];
    return answer_await(c, msg);
}

struct status child_ask(const struct check_child *c, struct errmsg *msg)
{
    (void)send(c->fd, "?", 1, MSG_NOSIGNAL); /* The answer shows whether the child is there. */
    return answer_await(c, msg);
}
