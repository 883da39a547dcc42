/* skep login on the leader. A guest, a peer without a certificate, may connect while single sign-on
 * is set up, and may send two requests:
 *
 *     query "login":  discovery on a thread -> the authorization URL
 *     action "login": code exchange and verification on a thread -> command_sso_login is committed
 *                     -> the certificate is signed
 *
 * skep-web forwards the same requests (proto/login_forward.h). Its action names the hash of a
 * personal token instead of a certificate request.
 *
 * The leader redeems the code, so the client secret stays in the cluster, and only tokens from the
 * provider reach the decoder.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_MEMBERS_LOGINS_H
#define SCHEDULER_SERVER_MEMBERS_LOGINS_H

#include "scheduler/server/base/server_internal.h"

enum {
    LOGINS_RUNNING_MAX = 32,     /* requests that wait for the provider or for the log */
    LOGINS_HOST_RUNNING_MAX = 8, /* of those, from one address: a host cannot take all */
    LOGINS_GUEST_MS = 60 * 1000,
    LOGINS_GUEST_QUEUE_BYTES_MAX = 64 << 10,
};

/* For link_events. */
bool logins_allow_guests(void *server);
/* Takes any message of a guest. */
void logins_receive(struct server *s, struct session *from, const struct message *m);
/* Takes a forward with LOGIN_CREDENTIAL. */
void logins_receive_forward(struct server *s, struct session *from, const struct message *m);
/* Closes the connections of old guests, and of logins that have expired or ended. */
void logins_tick(struct server *s, struct core_time now);
/* Aborts the requests to the provider. Calls next when their threads have ended. */
void logins_stop(struct server *s, void (*next)(struct server *s));

#endif
