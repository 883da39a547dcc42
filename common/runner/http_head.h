/* What the agent and the leader need to know of an HTTP exchange that they relay. The gateway
 * parses it in full.
 *
 * Thread: any; no state. */
#ifndef COMMON_RUNNER_HTTP_HEAD_H
#define COMMON_RUNNER_HTTP_HEAD_H

#include "common/buffer.h"

#include <string.h>
#include <strings.h>

/* A WebSocket's handshake is a GET too. */
static inline bool http_head_is_get(struct bytes request)
{
    return request.size > strlen("GET ") && memcmp(request.data, "GET ", strlen("GET ")) == 0;
}

static inline bool http_head_line_has(const char *line, size_t size, const char *prefix)
{
    return size >= strlen(prefix) && strncasecmp(line, prefix, strlen(prefix)) == 0;
}

/* Whether the response to a GET begins a WebSocket or an event stream, to which the function's
 * timeout does not apply. `response` is its first item. */
static inline bool http_head_lasts(struct bytes response)
{
    const char *at = (const char *)response.data, *end;
    size_t left = response.size;
    if (http_head_line_has(at, left, "HTTP/1.1 101") ||
        http_head_line_has(at, left, "HTTP/1.0 101")) {
        return true;
    }
    for (; left > 0 && (end = memchr(at, '\n', left)) != nullptr && end - at > 1; at = end + 1) {
        const size_t size = (size_t)(end - at);
        if (http_head_line_has(at, size, "content-type:")) {
            size_t k = strlen("content-type:");
            while (k < size && (at[k] == ' ' || at[k] == '\t')) {
                k++;
            }
            return http_head_line_has(at + k, size - k, "text/event-stream");
        }
        left -= size + 1;
    }
    return false;
}

/* The status of the HTTP response that begins with these bytes; 0: they do not tell. */
static inline uint32_t http_head_status(struct bytes response)
{
    enum { STATUS_AT = sizeof "HTTP/1.1", LINE_MIN = STATUS_AT + 3 };
    const uint8_t *at = response.data;
    for (size_t left = response.size;
         left >= LINE_MIN && memcmp(at, "HTTP/1.", strlen("HTTP/1.")) == 0;) {
        uint32_t status = 0;
        for (size_t k = STATUS_AT; k < LINE_MIN && at[k] >= '0' && at[k] <= '9'; k++) {
            status = status * 10 + (uint32_t)(at[k] - '0');
        }
        if (status < 100 || status == 101 || status >= 200) {
            return status < 100 ? 0 : status;
        }
        const uint8_t *end = memmem(at, left, "\r\n\r\n", 4); /* of an interim response */
        left = end == nullptr ? 0 : left - (size_t)(end + 4 - at);
        at = end == nullptr ? at : end + 4;
    }
    return 0;
}

/* Whether the first item of a response ends with its head, and a body may follow. */
static inline bool http_head_is_alone(struct bytes response)
{
    const uint8_t *at = response.data;
    for (size_t left = response.size; left > 0;) {
        const uint8_t *end = memmem(at, left, "\r\n\r\n", 4);
        const size_t size = end != nullptr ? (size_t)(end + 4 - at) : left;
        if (http_head_status(bytes_of(at, size)) != 0) { /* It is no interim response. */
            return size == left && http_head_status(response) != 101;
        }
        at += size;
        left -= size;
    }
    return false;
}

#endif
