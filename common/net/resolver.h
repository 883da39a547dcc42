/* Addresses of host names. Each question has a thread of its own, since a name server that does not
 * answer holds it for half a minute; nobody else waits for that.
 *
 *     lookup_start -> letter in the mailbox -> lookup_finish
 *                  -> lookup_abandon: no letter comes any more
 *
 * An IP address needs no question: host_numeric.
 *
 * Thread: the loop's. */
#ifndef COMMON_NET_RESOLVER_H
#define COMMON_NET_RESOLVER_H

#include "common/net/mailbox.h"
#include "common/status.h"

#include <netdb.h>
#include <stddef.h>

enum {
    HOST_BYTES = 272,
    HOST_ADDRESS_BYTES = 64, /* an IP address with its brackets and interface */
    HOST_ADDRESSES_MAX = 8,
    LOOKUPS_MAX = 64, /* at once in a process */
};

/* As they are written in HOST:PORT, in the order in which they are to be tried. */
struct host_addresses {
    char text[HOST_ADDRESSES_MAX][HOST_ADDRESS_BYTES];
    size_t count;
};

struct lookup;

/* getaddrinfo, or what a test has in its place. Called on the question's thread. */
typedef int (*host_source)(const char *node, const char *service, const struct addrinfo *hints,
                           struct addrinfo **out);

/* Is the host (as in HOST:PORT, with brackets or without) an IP address? */
bool host_numeric(const char *host);

/* Begins to ask; *letter is put into the box once there is an answer. LIMIT, NOMEM. */
struct status lookup_start(struct lookup **out, const char *host, host_source source,
                           struct mailbox *box, struct letter *letter);

/* After the letter: the answer; frees the lookup. INVALID: there is no such name. UNAVAILABLE:
 * nobody can tell now. *out is written on success only. */
struct status lookup_finish(struct lookup *l, struct host_addresses *out, struct errmsg *msg);

/* No answer is wanted any more. False: the letter is on its way, and lookup_finish is still due. */
bool lookup_abandon(struct lookup *l);

#endif
