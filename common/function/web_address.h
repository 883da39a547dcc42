/* Host names and path prefixes of web functions: their forms, and what they match. The manifest,
 * the leader and skep-web all follow these rules.
 *
 * Thread: any. */
#ifndef COMMON_FUNCTION_WEB_ADDRESS_H
#define COMMON_FUNCTION_WEB_ADDRESS_H

#include "common/status.h"

enum {
    WEB_HOST_BYTES_MAX = 253,
    WEB_LABEL_BYTES_MAX = 63,
    WEB_PATH_BYTES_MAX = 255,
};

/* A DNS name in lower case, of two or more labels, that is no IP address. INVALID. */
struct status web_host_check(const char *text, struct errmsg *msg);
/* The same, but one label is enough: for the name above the default hosts. */
struct status web_base_check(const char *text, struct errmsg *msg);
/* As web_base_check, and the longest label of a function must fit in front of the name. */
struct status web_parent_check(const char *text, struct errmsg *msg);
/* A host name, or "*." and a host name. INVALID. */
struct status web_domain_check(const char *text, struct errmsg *msg);
/* Whether the domain is the host, or a wildcard for the host's first label. */
bool web_domain_covers(const char *domain, const char *host);
/* Writes the wildcard domain that covers the host; "" for a host of one label. */
void web_wildcard_of(const char *host, char out[WEB_HOST_BYTES_MAX + 2]);
/* Whether the host is the base, or any name below it. */
bool web_host_is_within(const char *host, const char *base);
/* Writes the name in a Host header: in lower case, without the port and a final dot. An IPv6
 * address keeps its brackets. False: it is too long. */
bool web_host_of(const char *authority, char out[WEB_HOST_BYTES_MAX + 1]);

/* A path prefix in the form that requests have after normalization. INVALID. */
struct status web_path_check(const char *text, struct errmsg *msg);
/* The length of a prefix without its final slash, which makes no difference. */
size_t web_path_size(const char *prefix);
bool web_paths_equal(const char *a, const char *b);
/* Prefixes match whole segments: /api matches /api and /api/users, but not /apis. */
bool web_path_matches(const char *prefix, const char *path);
/* Whether a server could take a part of the path for a ".." segment. */
bool web_path_climbs(const char *path);

#endif
