/* The file of a layer that holds weights, or the changes of a writable root. It is an erofs image
 * that also contains its own listing:
 *
 *     header and superblock | zeros | contents of files | listing | inodes and directories | zeros
 *
 * Everything that the kernel parses is computed from the listing. So a node verifies an untrusted
 * layer by checking the listing, computing those parts again, and comparing them. The zeros keep a
 * function's bytes away from the places where udev looks for RAID signatures on a loop device.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FORMATS_LAYER_IMAGE_H
#define COMMON_FORMATS_LAYER_IMAGE_H

#include "common/buffer.h"

enum {
    LAYER_BLOCK_BYTES = 4096,
    /* Of the zeros, and the alignment of large files, so that their chunks can be deduplicated. */
    LAYER_STRIDE_BYTES = 256 << 10,
    LAYER_ENTRIES_MAX = 1 << 20,
    LAYER_TEXT_BYTES_MAX = 64 << 20,
    LAYER_REDIRECT_BYTES_MAX = 1024,
    LAYER_UUID_BYTES = 16,
};
constexpr uint64_t LAYER_CONTENT_BYTES_MAX = UINT64_C(1) << 40;

/* One name. A character device is a whiteout, which hides that name of lower layers. */
struct layer_entry {
    uint64_t bytes; /* of a regular file */
    int64_t seconds;
    uint32_t nanoseconds;
    uint32_t parent; /* the index of its directory */
    uint32_t name;   /* an offset in the text */
    /* An offset in the text: a symbolic link's target, or a renamed directory's former path. */
    uint32_t target;
    uint32_t first; /* of a hard link: the index of the file's first name; else 0 */
    uint32_t mode;
    uint16_t user, group;
    uint32_t opaque; /* 1: the directory hides the content that lower layers have there */
};

/* Entry 0 is the root. The entries of a directory are adjacent, sorted by name, and come after the
 * directory. The text has strings that end with a NUL, and the first is empty. */
struct layer_listing {
    struct buffer entries;
    struct buffer text;
    uint8_t uuid[LAYER_UUID_BYTES]; /* overlayfs tells its layers apart by this */
};

/* Returns the offset of a file's content, and moves *end behind it. Contents lie in the order of
 * the entries, and *end starts at LAYER_STRIDE_BYTES. */
uint64_t layer_image_place(uint64_t *end, uint64_t bytes);

/* Writes everything but the files' contents, and sets the size of the file. CORRUPT: the listing
 * breaks a rule; IO, NOMEM. */
struct status layer_image_write(int fd, const struct layer_listing *listing, struct errmsg *msg);

/* Checks that the file begins with an image that layer_image_write could have written, and returns
 * the size of that image. CORRUPT, IO, NOMEM. */
struct status layer_image_verify(int fd, uint64_t *bytes, struct errmsg *msg);
/* The same, and it fills an empty listing. The caller closes its buffers, also after a failure. */
struct status layer_image_read(int fd, struct layer_listing *listing, uint64_t *bytes,
                               struct errmsg *msg);
/* Whether the file begins with the header of such an image. */
bool layer_image_is(int fd);

#endif
