/* The principal of requests without a token. skep-web forwards them with the credential
 * PUBLIC_CREDENTIAL followed by the function's namespace, so that each namespace has a session and
 * bounds of its own. The principal can only send HTTP requests to functions whose web.login is
 * none. */
#ifndef PROTO_PUBLIC_CALLER_H
#define PROTO_PUBLIC_CALLER_H

#define PUBLIC_CREDENTIAL "public:"
/* Its name in audit records. No user or token can have this name. */
#define PUBLIC_USER "(public)"

#endif
