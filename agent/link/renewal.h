/* Has the agent's certificate renewed by a scheduler, over the live connections.
 *
 *     renewal_tick: the certificate is due -> RENEW to a scheduler -> the answer -> the new
 *         certificate is on the disk and in use -> env.renewed
 *     the scheduler does not sign, or does not answer -> the next tick asks another one; after all
 *         of them the leader is asked again, RENEWAL_RETRY_S after the last request
 *
 * Thread: the loop's. */
#ifndef AGENT_LINK_RENEWAL_H
#define AGENT_LINK_RENEWAL_H

#include "agent/link/uplink.h"
#include "common/join/certificate.h"

enum { RENEWAL_RETRY_S = 60 };

struct renewal_env {
    void *data;
    /* Brings the new certificate into use beside the uplink; own is borrowed for the call. */
    struct status (*renewed)(void *data, const struct tls_identity *own, struct errmsg *msg);
};

/* The certificate and the uplink are borrowed. The uplink's close ends a request; nothing else is
 * to be closed. */
struct renewal {
    struct certificate *certificate;
    struct uplink *uplink;
    struct renewal_env env;
    char *key; /* of the request under way; NULL: there is none */
    int64_t next_s;
    uint32_t turn; /* schedulers that have not renewed it, one after the other */
};

/* Asks for a new certificate when the present one is due. leader: its connection, or 0. To be
 * called about once a second. */
void renewal_tick(struct renewal *r, uint64_t leader);

#endif
