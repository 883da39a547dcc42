/* The parts of an absolute URL, as libcurl reads them when it connects. It loads libcurl, so it is
 * for code that makes requests. What is stored has checks of its own, which must not depend on a
 * host's version of the library.
 *
 * Thread: any. */
#ifndef SCHEDULER_BACKUP_URL_PARTS_H
#define SCHEDULER_BACKUP_URL_PARTS_H

#include "common/status.h"

#include <stdint.h>

enum { URL_HOST_BYTES = 256, URL_PATH_BYTES = 8 << 10 };

/* A login, a query and a fragment are in none of the parts. */
struct url_parts {
    char scheme[16];                                  /* in lower case */
    char host[URL_HOST_BYTES];                        /* an IPv6 address has its brackets */
    char authority[URL_HOST_BYTES + sizeof ":65535"]; /* with the port, if the URL names one */
    uint16_t port;                                    /* the scheme's, if the URL names none */
    char path[URL_PATH_BYTES];                        /* not decoded; "" for the root */
};

/* INVALID; UNSUPPORTED without libcurl. *out is all zeros then. A message never quotes the URL,
 * which may have a password. */
struct status url_parts_read(const char *url, struct url_parts *out, struct errmsg *msg);

#endif
