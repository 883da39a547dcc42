/* An HTTP request to a sandbox names its port in its first header, which skep-web writes as
 * "host: localhost:PORT". The leader compares that port with the link's, and the runner connects
 * to it.
 *
 * Thread: any; no state. */
#ifndef COMMON_RUNNER_VISIT_PORT_H
#define COMMON_RUNNER_VISIT_PORT_H

#include "common/runner/http_head.h"

/* 0: the request names no port. */
static inline uint16_t visit_port_of(struct bytes request)
{
    static const char prefix[] = "\nhost: localhost:";
    const char *line = request.size > 0 ? memchr(request.data, '\n', request.size) : nullptr;
    const size_t size =
        line != nullptr ? request.size - (size_t)(line - (const char *)request.data) : 0;
    uint32_t port = 0;
    if (line == nullptr || !http_head_line_has(line, size, prefix)) {
        return 0;
    }
    for (size_t i = strlen(prefix);
         i < size && line[i] >= '0' && line[i] <= '9' && port <= UINT16_MAX; i++) {
        port = port * 10 + (uint32_t)(line[i] - '0');
    }
    return port <= UINT16_MAX ? (uint16_t)port : 0;
}

#endif
