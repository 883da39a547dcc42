/* The files that a copy request reads from its input. Each entry is a size of four bytes, a message
 * of that size (exec_message.h), and the content of a regular file.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_COPY_STREAM_H
#define COMMON_RUNNER_COPY_STREAM_H

#include "common/buffer.h"

enum { COPY_HEAD_BYTES_MAX = 16 << 10 };

struct copy_entry {
    const char *name; /* relative to the destination */
    uint32_t mode;    /* with S_IFREG, S_IFDIR or S_IFLNK */
    uint64_t size;    /* of the content that follows */
    int64_t seconds;  /* the time of the last change */
    /* A symbolic link's target. For a regular file without content: the name of an earlier entry,
     * of which this is a hard link. Otherwise NULL or empty. */
    const char *link;
};

/* Appends all of the entry but its content. NOMEM. */
struct status copy_stream_put(struct buffer *out, const struct copy_entry *entry);
/* Reads the same from a descriptor. The texts of *out lie in `head`. NOT_FOUND at the end of the
 * stream; INVALID, NOMEM. */
struct status copy_stream_read(int fd, uint8_t head[static COPY_HEAD_BYTES_MAX],
                               struct copy_entry *out, struct errmsg *msg);

#endif
