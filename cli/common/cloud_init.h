/* The user data of a new machine: a shell script, which cloud-init runs once as root. It installs
 * the archive or the packages with the tools for builds, unless the image has Skep, stores the join
 * token, and starts skep-join.service.
 *
 * Thread: any; no shared state. */
#ifndef CLI_COMMON_CLOUD_INIT_H
#define CLI_COMMON_CLOUD_INIT_H

#include "common/buffer.h"
#include "common/status.h"

struct cloud_init {
    const char *token;
    const char *archive_url;    /* of a release archive, or with a final slash of its directory */
    const char *archive_sha256; /* NULL or empty: the checksum is fetched from beside the archive */
    const char *apt_url;      /* of a flat repository; NULL or empty: the image has the packages */
    const char *apt_key;      /* the repository's public key, from cloud_init_key_read */
    const char *build;        /* the version of the packages; NULL or empty: the newest */
    const char *allow_faults; /* as --allow-faults takes them; NULL: none */
};

/* Reads a public OpenPGP key, armored or binary, as armored text with a NUL behind out->size.
 * INVALID, also for a private key; errors of input_read. */
struct status cloud_init_key_read(const char *path, struct buffer *out, struct errmsg *msg);
/* Checks all but the token, so that a mistake is found before a token is created. INVALID. */
struct status cloud_init_check(const struct cloud_init *c, struct errmsg *msg);
/* Appends the script, with a NUL behind out->size. It holds the token. INVALID, NOMEM. */
struct status cloud_init_format(const struct cloud_init *c, struct buffer *out, struct errmsg *msg);

#endif
