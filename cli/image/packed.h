/* A file as its content without the packing (gzip, zstd, xz, bzip2 or none), and the digest of that
 * content, which an image's configuration names for each layer.
 *
 * Thread: the owner's, blocking. archive_load comes first. */
#ifndef CLI_IMAGE_PACKED_H
#define CLI_IMAGE_PACKED_H

#include "common/ids.h"
#include "common/status.h"

#include <openssl/evp.h>
#include <stddef.h>
#include <stdint.h>

struct archive;

struct packed {
    struct archive *raw;
    EVP_MD_CTX *sha; /* NULL: no digest is wanted */
    uint64_t bytes;  /* read so far */
    bool ended;
    struct status failed;
    struct errmsg why; /* of failed */
};

/* Reads fd from its beginning, or from where it is if it has none (a pipe). CORRUPT, NOMEM. */
struct status packed_open(struct packed *p, int fd, bool digest, struct errmsg *msg);
void packed_close(struct packed *p);

/* The next piece, which stays until the next call; of size 0 at the end. CORRUPT, LIMIT (over
 * twice IMAGE_UNPACKED_BYTES_MAX), NOMEM: for good, with why. */
struct status packed_next(struct packed *p, const void **data, size_t *size);

/* Reads what is left, and gives the digest of everything if it was wanted. As packed_next. */
struct status packed_finish(struct packed *p, struct digest *out, struct errmsg *msg);

#endif
