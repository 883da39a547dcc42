/* AWS Signature Version 4 for S3. libcurl's own signing ignores the digest of an upload in older
 * releases.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_BACKUP_S3_SIGN_H
#define SCHEDULER_BACKUP_S3_SIGN_H

#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/s3.h"

struct s3_request {
    const char *method;
    const char *url; /* percent-encoded, with NAME=VALUE parameters sorted by name */
    const char *region;
    const char *body_digest; /* SHA-256, in hexadecimal */
    uint64_t unix_ms;
};

/* Signs the request with its headers, each "Name: value", and appends Host, the x-amz- headers and
 * Authorization. The caller frees the list, also after NOMEM. */
struct status s3_sign(const struct s3_request *r, const struct s3_credentials *c,
                      struct curl_slist **headers);

#endif
