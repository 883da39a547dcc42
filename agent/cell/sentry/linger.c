/* The socket option SO_LINGER. */
#include "agent/cell/sentry/calls.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

/* Whoever lets go of a socket last would wait for its peer, at most as long as SO_LINGER says: that
 * may be the agent, to which the cell has passed it, and all cells of the node would wait along. It
 * is off here whatever the program wants, so that closing goes on behind its back; that a
 * connection is cut at once (a time of 0) stays possible. */
struct answer call_setsockopt(struct sentry *, const struct sentry_call *c)
{
    struct linger l;
    if ((int)c->a[1] != SOL_SOCKET || (int)c->a[2] != SO_LINGER) {
        return answer_go_on();
    }
    if ((int)c->a[4] < (int)sizeof l) {
        return answer(-EINVAL);
    }
    int error = guest_read(&c->guest, c->a[3], &l, sizeof l);
    int fd = error < 0 ? error : guest_take_fd(&c->guest, (int)c->a[0]);
    if (fd < 0) {
        return answer(fd);
    }
    l.l_onoff = l.l_onoff != 0 && l.l_linger == 0;
    error = setsockopt(fd, SOL_SOCKET, SO_LINGER, &l, sizeof l) == 0 ? 0 : -errno;
    (void)close(fd);
    return answer(error);
}
