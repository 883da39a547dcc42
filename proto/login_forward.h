/* A login through skep-web. The gateway forwards the two requests of
 * scheduler/server/members/logins.h with this credential, and the caller's address. */
#ifndef PROTO_LOGIN_FORWARD_H
#define PROTO_LOGIN_FORWARD_H

#define LOGIN_CREDENTIAL "login:"
/* As the name of both requests: the provider returns to the dashboard, and not to 127.0.0.1. */
#define LOGIN_TO_DASHBOARD "dashboard"

#endif
