/* A function's code as one archive: a deterministic tar (pax restricted) of a folder, and its safe
 * unpacking.
 *
 * The same folder gives the same bytes on every machine: entries sorted by path, times 0, owner 0,
 * modes 0644 or 0755. Only files, folders and symbolic links that stay inside travel. Unpacking
 * trusts nothing: an archive comes from a peer.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FUNCTION_PACKAGE_H
#define COMMON_FUNCTION_PACKAGE_H

#include "common/buffer.h"
#include "common/function/package_list.h"
#include "common/status.h"

#include <stdint.h>

/* The archive, in an unnamed memory file. */
struct package {
    int fd; /* read with pread from 0 */
    uint64_t size;
    size_t entries_count;
};

/* Gets the path, mode and content of each entry while it is packed, to make a digest of them. */
struct package_tap {
    const char *except; /* the path of an entry that it does not get */
    struct status (*take)(void *data, struct bytes part); /* fails only with NOMEM */
    void *data;
};

/* Packs the listed files. tap may be NULL. CONFLICT for a file whose size has changed, LIMIT,
 * NOT_FOUND, DENIED, IO, NOMEM; the message names the path. *out is written only on success. */
struct status package_pack(struct package *out, const struct package_list *list,
                           const struct package_tap *tap, struct errmsg *msg);
/* Lists the folder and packs it. */
struct status package_open(struct package *out, const char *folder, struct errmsg *msg);
void package_close(struct package *p);

/* Hands out the next piece of an archive; size 0 at its end. The bytes stay until the next call. */
typedef struct status (*package_read_fn)(void *data, struct bytes *piece, struct errmsg *msg);

/* Unpacks into folder, which is made by this call and complete when it appears: the work happens in
 * a sibling "FOLDER.XXXXXX". Files get mode 0644 or 0755, folders 0755, all owned by the caller,
 * and are on disk before the folder has its name. CORRUPT for what is no archive of ours or is cut,
 * INVALID for what may not travel, LIMIT, EXISTS for a folder that holds something, IO, NOMEM, or
 * what read fails with. Nothing is left after a failure, but after a crash a sibling may be. */
struct status package_unpack(package_read_fn read, void *data, const char *folder,
                             struct errmsg *msg);
struct status package_unpack_bytes(struct bytes archive, const char *folder, struct errmsg *msg);

/* Removes a folder and all in it, read-only folders too. A folder that is not there is fine. Links
 * are not followed. */
struct status package_remove(const char *folder, struct errmsg *msg);

#endif
