/* The target of a request: a path with a query, or an absolute URL (RFC 9112, 3.2).
 *
 * Thread: any; no shared state. */
#ifndef COMMON_HTTP_TARGET_H
#define COMMON_HTTP_TARGET_H

struct http_target {
    const char *host;  /* of an absolute URL, with its port; else NULL */
    const char *path;  /* begins with '/'; only unreserved characters are percent-decoded */
    const char *query; /* not decoded; "" when there is none */
};

/* Splits the text in place. Returns NULL, or what is wrong with the target. */
const char *http_target_split(char *text, struct http_target *out);

#endif
