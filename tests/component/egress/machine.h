/* A machine of its own for a test of networks: a network namespace with a wire to another one, the
 * world, which answers at several addresses and ports. A connection is made when the kernel behind
 * a listening socket says so; nobody need accept it.
 *
 *     machine_open -> a test -> machine_close, which checks that nothing is left */
#ifndef TESTS_COMPONENT_EGRESS_MACHINE_H
#define TESTS_COMPONENT_EGRESS_MACHINE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/egress/egress_host.h"
#include "agent/egress/rtnl.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>

#define ID_A "i-01ARZ3NDEKTSV4RRFFQ69G5FAV"
#define ID_B "i-01ARZ3NDEKTSV4RRFFQ69G5FAW"
#define OWN "198.18.0.1"
#define WORLD "198.18.0.2"
#define WORLD6 "fd00:77::2"
#define OTHER "198.19.0.2" /* behind this machine, and no cell */
#define FORWARD "/proc/sys/net/ipv4/ip_forward"

enum {
    PORT = 4430,
    PORT_OTHER = 4431,
    DNS = 53,
    LISTENERS_MAX = 16,
    DEADLINE_MS = 20000,
    QUIET_MS = 300,
};

extern char folder[64];
extern int world_ns;
extern int listeners[LISTENERS_MAX];
extern struct config_network network;
extern struct egress_host *host;
extern struct pollfd changes; /* the host's */

#define OK(expression)                                                                             \
    do {                                                                                           \
        struct errmsg ok_msg_ = {};                                                                \
        struct errmsg *msg = &ok_msg_;                                                             \
        struct status ok_ = (expression);                                                          \
        if (!status_is_ok(ok_)) {                                                                  \
            fail_msg("%s: %s: %s", #expression, status_name(ok_.code), msg->text);                 \
        }                                                                                          \
    } while (0)

struct dial {
    int type;
    const char *address;
    uint16_t port;
    bool listens;
    int fd; /* out */
    int error;
};

#define REACHES(id, address, port) assert_int_equal(connects(id, address, port), 0)
#define REFUSED(id, address, port) assert_int_equal(connects(id, address, port), EHOSTUNREACH)
#define MACHINE_TEST(name) cmocka_unit_test_setup_teardown(name, machine_open, machine_close)

int machine_open(void **state);
int machine_close(void **state);
void host_open(void);
void assert_nothing_left(void);

/* Opens the socket in the calling thread's namespace; arg is a struct dial. */
struct status dial_run(void *arg, struct errmsg *msg);
socklen_t address_make(const struct dial *d, struct sockaddr_storage *out);
int cell_ns(const char *id);
/* From inside a cell; the descriptor stays open. */
struct dial dial_from(const char *id, int type, const char *address, uint16_t port);
/* 0, or the errno. */
int connects(const char *id, const char *address, uint16_t port);
/* -1: on this machine. */
int listen_in(int ns, int type, const char *address, uint16_t port);
/* Until something has come; the kernel may take its time. */
void await(int fd);
/* A question from a cell to where it is told to ask, and nowhere else. */
void asks(const char *id, const char *nameserver, int asked);

struct ip_range range(const char *text);
/* As ip_range_parse, but with the address inside its prefix. */
void address_add(struct rtnl *r, const char *link, const char *address, uint8_t bits);

void setting(const char *path, const char *value);
char setting_of(const char *path);
/* What comes from the world. */
char forwarding(void);
size_t links(void);
bool table_is_there(void);
unsigned long connections(void);

/* Makes the network of an instance with one rule. */
void cell_add(const char *id, const char *rule);
/* Another agent begins with this resolver. */
void resolver_set(const char *address);

#endif
