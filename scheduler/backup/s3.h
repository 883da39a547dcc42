/* An S3 client on libcurl. Addresses are ENDPOINT/BUCKET/PREFIX/NAME, which every implementation
 * understands.
 *
 * Thread: one at a time, blocking. */
#ifndef SCHEDULER_BACKUP_S3_H
#define SCHEDULER_BACKUP_S3_H

#include "common/buffer.h"
#include "scheduler/backup/target.h"

#define S3_REGION_DEFAULT "us-east-1"
enum { S3_ANSWER_BYTES_MAX = 8 << 20, S3_TOKEN_BYTES_MAX = 2048, S3_ETAG_BYTES = 128 };

struct s3;

/* A multipart upload. It begins as zeros, with a borrowed name. */
struct s3_upload {
    const char *name;
    /* escaped for a URL; NULL: the upload has not begun, or is complete */
    char *id;
    unsigned count;           /* of parts */
    struct buffer listing;    /* of the parts, for the request that completes the upload */
    char etag[S3_ETAG_BYTES]; /* of the last part */
};

struct status s3_open(struct s3 **out, const struct config_backup *config,
                      const atomic_bool *canceled, struct errmsg *msg);
void s3_close(struct s3 *s); /* NULL is fine */
struct status s3_list(struct s3 *s, const char *start, struct target_visitor v, struct errmsg *msg);
struct status s3_put(struct s3 *s, const char *name, int fd, uint64_t bytes, struct errmsg *msg);
/* Uploads the first bytes of the file as the next part. */
struct status s3_upload_part(struct s3 *s, struct s3_upload *u, int fd, uint64_t bytes,
                             struct errmsg *msg);
struct status s3_upload_complete(struct s3 *s, struct s3_upload *u, struct errmsg *msg);
/* Aborts the upload unless it is complete. */
void s3_upload_close(struct s3 *s, struct s3_upload *u);
/* As target_get_start; with 0 bytes, as target_get. */
struct status s3_get(struct s3 *s, const char *name, size_t bytes, struct backup_sink sink,
                     struct errmsg *msg);
/* With versioning, also deletes the file's versions, as far as the bucket allows that. A
 * version that stays is no failure: the first such reason since s3_open is logged. */
struct status s3_remove(struct s3 *s, const char *name, struct errmsg *msg);
/* Checks that the credentials can write and read under the prefix, with a small object that is then
 * deleted. */
struct status s3_probe(struct s3 *s, struct errmsg *msg);
/* Sets *ms as s3_versions_expiry_ms does, unless the bucket has no rules or refuses to show
 * them. */
struct status s3_expiry_ms(struct s3 *s, const char *start, uint64_t *ms, struct errmsg *msg);
/* Finds the old versions of deleted backups. The caller sets the inputs of v (s3_versions.h). */
struct s3_versions;
struct status s3_versions_find(const struct config_backup *config, const atomic_bool *canceled,
                               struct s3_versions *v, struct errmsg *msg);

/* s3_list.c: the part of ListObjectsV2's answer that we need; a bounded decoder of outside bytes.
 * prefix: v gets the rest of each key that begins with it. token is empty on the last
 * page. CORRUPT, LIMIT, NOMEM. */
struct status s3_list_parse(struct bytes answer, const char *prefix, struct target_visitor v,
                            char token[S3_TOKEN_BYTES_MAX], struct errmsg *msg);
/* Finds the text between the first <name> and </name>. */
bool s3_element_find(struct bytes in, const char *name, struct bytes *out);
/* The text of the answer's first element of that name; empty when there is none. For messages. */
void s3_element(struct bytes answer, const char *element, char *out, size_t out_size);

/* credentials.c: an AWS credentials file, shell variables, or the CSV file of the AWS console. Of
 * several profiles, AWS_PROFILE or else [default] applies. A file must have mode 0600. */
enum {
    S3_KEY_BYTES_MAX = 2048,
    S3_SESSION_BYTES_MAX = 16 << 10, /* it holds the policies of who asked for it */
};
struct s3_credentials {
    char access_key[S3_KEY_BYTES_MAX + 1];
    char secret_key[S3_KEY_BYTES_MAX + 1];
    char session_token[S3_SESSION_BYTES_MAX + 1]; /* empty: none */
};
/* INVALID, LIMIT, and for a file DENIED, NOT_FOUND, IO. */
struct status s3_credentials_read(const char *path, struct s3_credentials *out, struct errmsg *msg);
struct status s3_credentials_parse(const char *path, const char *text, size_t size,
                                   struct s3_credentials *out, struct errmsg *msg);
/* Returns the text that a schedule stores, which the caller wipes and frees. */
char *s3_credentials_format(const struct s3_credentials *c);
/* Reads the text of a schedule. In a result of s3_credentials_format, quotes and # belong to the
 * keys. */
struct status s3_credentials_load(const char *text, struct s3_credentials *out, struct errmsg *msg);

/* Identifies formatted credentials or a CA's text, so that a client can ask whether the cluster has
 * the same text without sending it. */
enum { S3_FINGERPRINT_BYTES = 33 };
void s3_fingerprint(const char *text, char out[S3_FINGERPRINT_BYTES]);

#endif
