/* The functions that `skep exercise` deploys for its load. */
#ifndef PROTO_PROBE_H
#define PROTO_PROBE_H

#include <string.h>

#define PROBE_NAMESPACE "exercises"
#define PROBE_FUNCTION PROBE_NAMESPACE "/once"
#define PROBE_WEB PROBE_NAMESPACE "/web"
#define PROBE_WEB_LABEL "web--" PROBE_NAMESPACE /* of its default host */

/* The WebSocket of PROBE_WEB has one key (the example of RFC 6455), and one frame each way. */
#define PROBE_SOCKET_KEY "dGhlIHNhbXBsZSBub25jZQ=="
#define PROBE_SOCKET_ACCEPT "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
#define PROBE_FRAME "\x81\x81\x01\x01\x01\x01x"
#define PROBE_ECHO "\x81\x01y"

static inline bool probe_is(const char *function)
{
    return strcmp(function, PROBE_FUNCTION) == 0 || strcmp(function, PROBE_WEB) == 0;
}

#endif
