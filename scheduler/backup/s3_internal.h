/* What s3.c (requests, uploads and downloads) and s3_removal.c (deletions and versions) share.
 *
 *     s3_prepare -> (the method and further options) -> s3_send -> `answer`
 *
 * Thread: one at a time, blocking. */
#ifndef SCHEDULER_BACKUP_S3_INTERNAL_H
#define SCHEDULER_BACKUP_S3_INTERNAL_H

#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/instance_role.h"
#include "scheduler/backup/s3.h"

#define S3_PROBE_NAME ".skep-write-test"

enum { S3_URL_BYTES = CONFIG_PATH_BYTES_MAX + S3_TOKEN_BYTES_MAX * 3 + 512 };

struct s3 {
    CURL *curl;
    char base[CONFIG_PATH_BYTES_MAX + 1];   /* ENDPOINT/BUCKET */
    char prefix[CONFIG_PATH_BYTES_MAX + 1]; /* of keys; ends in a slash when not empty */
    char region[CONFIG_PATH_BYTES_MAX + 1];
    const char *method; /* of the prepared request */
    uint64_t *position; /* in its upload or download; each try resets it; may be NULL */
    char url[S3_URL_BYTES];
    const char *ca;      /* of the configuration */
    const char *ca_text; /* likewise */
    int ca_fd;           /* of its file, once ca_path is set */
    char ca_path[CURL_LIB_CA_PATH_BYTES];
    struct s3_credentials credentials;
    bool uses_role;
    struct instance_role role;
    const atomic_bool *canceled;
    struct buffer answer;
    bool answer_long;
    bool version_failure_logged;
    char error[CURL_ERROR_SIZE];
};

/* Begins a request, which is a GET unless the caller sets s->method. */
void s3_prepare(struct s3 *s, const char *url);
/* Sends the prepared request without a body, and repeats it after temporary failures. The answer
 * stays in s->answer until the next request. what: for messages, "DELETE NAME". */
struct status s3_send(struct s3 *s, const char *what, struct errmsg *msg);
/* Whether the last request failed because the service lacks the operation or the credentials lack
 * the permission. */
bool s3_is_refusal(const struct s3 *s, struct status st);
/* Replaces the five entities that XML has of its own in an element's text. */
void s3_unescape(char *text);

#endif
