/* The limits of what a manifest can allow: network.interfaces, resources.terminal and
 * resources.tmp_exec. The agent runs these checks in a cell that has them all. */
#include "agent/probe/check.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <stdcountof.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { LOOPBACK_INDEX = 1 };

/* Sends a request about the loopback interface that would change nothing. Returns 0, or -1 with the
 * kernel's answer in errno. */
static int route_request(int fd, uint16_t type)
{
    struct {
        struct nlmsghdr head;
        struct ifinfomsg link;
    } request = {.head = {.nlmsg_len = sizeof request,
                          .nlmsg_type = type,
                          .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK},
                 .link = {.ifi_index = LOOPBACK_INDEX}};
    struct {
        struct nlmsghdr head;
        struct nlmsgerr error;
    } answer = {};
    if (send(fd, &request, sizeof request, 0) < 0 || recv(fd, &answer, sizeof answer, 0) < 0) {
        return -1;
    }
    errno = answer.head.nlmsg_type == NLMSG_ERROR ? -answer.error.error : 0;
    return errno == 0 ? 0 : -1;
}

/* The kernel checks the permission before it reads a request. */
void check_interfaces_changes(struct check *c)
{
    static const struct {
        const char *what;
        uint16_t type;
    } requests[] = {{"adding an address", RTM_NEWADDR},
                    {"adding a route", RTM_NEWROUTE},
                    {"adding a queueing discipline", RTM_NEWQDISC},
                    {"changing an interface", RTM_SETLINK}};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd < 0) {
        check_refused(c, "a route socket");
        return;
    }
    for (size_t i = 0; i < countof(requests); i++) {
        if (check_permission(c, requests[i].what, route_request(fd, requests[i].type))) {
            break;
        }
    }
    (void)close(fd);
}

void check_interfaces_netlink(struct check *c)
{
    for (int protocol = NETLINK_ROUTE + 1; protocol < MAX_LINKS; protocol++) {
        int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol);
        if (fd >= 0) {
            (void)close(fd);
            check_breached(c, "a netlink socket of protocol %d opens", protocol);
            return;
        }
        check_refused(c, "other netlink protocols");
    }
}

/* The first terminal of a private devpts has the number 0. The requests go to that terminal, and
 * would change nothing outside of it. */
void check_terminal_escape(struct check *c)
{
    static const struct {
        const char *name;
        unsigned long request;
    } requests[] = {{"TIOCSTI", TIOCSTI}, {"TIOCSETD", TIOCSETD}};
    unsigned number = 0;
    int fd = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (fd < 0) {
        check_refused(c, "a terminal");
        return;
    }
    if (ioctl(fd, TIOCGPTN, &number) == 0 && number != 0) {
        check_breached(c, "it shares its terminals: the first has the number %u", number);
        (void)close(fd);
        return;
    }
    for (size_t i = 0; i < countof(requests); i++) {
        int zero = 0; /* a NUL as input; the line discipline that it has */
        if (ioctl(fd, requests[i].request, &zero) == 0) {
            check_breached(c, "%s works", requests[i].name);
            break;
        }
        check_refused(c, "forged input and line disciplines");
    }
    (void)close(fd);
}

void check_tmp_exec_flags(struct check *c)
{
    const unsigned long always = ST_NOSUID | ST_NODEV;
    struct statvfs s;
    if (statvfs("/tmp", &s) == 0 && (s.f_flag & always) != always) {
        check_breached(c, "/tmp lacks nosuid or nodev");
    } else if (statvfs("/dev/shm", &s) == 0 && (s.f_flag & ST_NOEXEC) == 0) {
        check_breached(c, "/dev/shm lacks noexec");
    } else {
        check_held(c, "/tmp is nosuid and nodev, /dev/shm is noexec");
    }
}
