/* The skep-web processes that follow this leader: what each says of itself, and its requests for
 * the routes and the domains.
 *
 *     web_list_get -> (waits while the list has not changed) -> web_list, a page at a time
 *
 * All of this is soft state. Each skep-web asks a new leader at once. gateway_members.h
 * remembers the gateways that are not connected. */
#ifndef SCHEDULER_CORE_ACCESS_GATEWAYS_H
#define SCHEDULER_CORE_ACCESS_GATEWAYS_H

#include "common/arena.h"
#include "proto/gateway_header.h"
#include "scheduler/core/base/parts.h"

enum {
    GATEWAY_WAIT_MS = 20 * 1000,    /* below the time that skep-web waits for an answer */
    GATEWAY_PAGE_BYTES = 512 << 10, /* a page ends with the entry that exceeds this */
    GATEWAY_HOSTS_MAX = 64,
};

struct gateway_wait {
    uint64_t request; /* 0: none waits */
    uint64_t index, until_us;
};

struct gateway {
    uint64_t peer;
    struct name name;
    uint64_t revoked_index;  /* of the revocations that it has been sent */
    uint64_t routes_index;   /* the catalog's, of the routes that it serves */
    uint32_t bit;            /* in function_route.gateways; 0: it does not route */
    struct web_gateway said; /* in arena */
    struct arena arena;
    struct gateway_wait waits[2];    /* for the routes, and for the domains */
    uint64_t record_us;              /* when its domain may be proposed again */
    uint64_t admit_us;               /* the same for its membership */
    uint64_t settled_us;             /* when its connection has lasted; 0: not set yet */
    char told[GATEWAY_HEADER_BYTES]; /* the addresses that it was last sent */
    uint64_t tell_us;                /* of the first gateway: when all are compared again */
    struct gateway *prev, *next;
};

/* Takes a web_list_get or a web_report. */
void gateways_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Answers the requests whose list has changed, or whose wait is over, and records the domain of
 * a web.yaml for backups. A change of the gateways' addresses ends the wait for the routes. */
void gateways_tick(struct core *c, struct core_time now);
/* Answers requests after a command, for changes of the catalog alone. */
void gateways_applied(struct core *c, struct core_time now);
/* Raises disk_low for each skep-web that reports a nearly full disk. */
void gateways_alert(struct core *c, struct core_time now);
/* Forgets that peer; 0: all, which are told that this scheduler no longer leads. */
void gateways_forget(struct core *c, uint64_t peer);

/* NULL: the peer is no gateway. */
struct gateway *gateways_find(const struct core *c, uint64_t peer);
/* Fails with the remedy if the gateway serves a name that none of its certificates covers. */
struct status gateway_certificate_check(const struct core *c, const struct gateway *g,
                                        struct errmsg *msg);
/* Returns the domain of its web.yaml, or else the setting that it follows. May be empty. */
const char *gateway_domain(const struct core *c, const struct gateway *g);
/* Finds a skep-web that has the host as a name of the API, or below its functions.domain. */
const struct gateway *gateways_reserving(const struct core *c, const char *host);

#endif
