/* The files of images on a node, and their mounts.
 *
 *     DATA/images/DIGEST.part     being fetched, or to be checked before it is used again
 *     DATA/images/DIGEST.erofs    complete, and checked before it got this name
 *     DATA/images/DIGEST.chunks   see image_sharing.h
 *     DATA/images/DIGEST.mnt/     where it is mounted, read-only, nodev, nosuid; one mount an image
 *     DATA/images/DIGEST.copied   DIGEST.mnt is a complete unpacked copy, which serves as the mount
 *     DATA/images/DIGEST.links/   temporary names, while it is unpacked
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_IMAGE_FILE_H
#define AGENT_ARTIFACT_IMAGE_FILE_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"
#include "common/store/digest.h"
#include "common/store/image_map.h"

#include <stdatomic.h>
#include <stdint.h>

enum { IMAGE_FILE_PATH_BYTES = 4096 };

/* FOLDER/DIGEST.SUFFIX; the folder's path is short enough (checked when it is opened). */
void image_file_path(const char *folder, const struct digest *image, const char *suffix,
                     char out[IMAGE_FILE_PATH_BYTES]);

/* Whether a name in the folder is DIGEST.SUFFIX. */
bool image_file_name_is(const char *name, const char *suffix, struct digest *image);

/* Makes the part file of the given size, also out of a complete file.
 * *resumed: there was such a file, which may have chunks. IO, LIMIT (the disk is full). */
struct status image_file_prepare(const char *folder, const struct digest *image, uint64_t bytes,
                                 bool *resumed, struct errmsg *msg);
/* How many bytes from the part file's start on have been written. */
uint64_t image_file_part_written(const char *folder, const struct digest *image);
bool image_file_part_has(const char *folder, const struct digest *image,
                         const struct image_chunk *chunk, struct buffer *scratch);
/* Writes one chunk. CORRUPT when its bytes have another digest or size. */
struct status image_file_put(const char *folder, const struct digest *image,
                             const struct image_chunk *chunk, struct bytes data,
                             struct errmsg *msg);
/* Waits for the disk to write what the last flush gave it, and gives it the rest. IO, LIMIT (the
 * part file is removed). */
struct status image_file_flush(const char *folder, const struct digest *image, struct errmsg *msg);
/* Syncs the part file, and gives it its name. IO, LIMIT. */
struct status image_file_finish(const char *folder, const struct digest *image, struct errmsg *msg);

/* Replaces what out holds by up to size bytes of the complete file; fewer at its end. NOT_FOUND
 * (the file, or the offset), INVALID (more than a chunk), IO, NOMEM. */
struct status image_file_read(const char *folder, const struct digest *image, uint64_t offset,
                              size_t size, struct buffer *out);
/* The same of the part file. */
struct status image_file_part_read(const char *folder, const struct digest *image, uint64_t offset,
                                   size_t size, struct buffer *out);

/* Whether this process can mount images at all: UNSUPPORTED with the reason, which image_file_mount
 * would give too. Loads the kernel's erofs where that is a module. */
struct status image_file_able(struct errmsg *msg);
/* Mounts the complete file: as a file where the kernel can (Linux 6.12 with
 * CONFIG_EROFS_FS_BACKED_BY_FILE), else through a loop device. OK when it is mounted already.
 * UNSUPPORTED when this process may not mount, or the kernel has no erofs. */
struct status image_file_mount(const char *folder, const struct digest *image, struct errmsg *msg);

/* Small files take more space unpacked: at most this multiple of the image, and the extra. */
enum { IMAGE_COPY_FACTOR_MAX = 4, IMAGE_COPY_EXTRA_BYTES_MAX = 256 << 20 };

/* Another thread may watch and cancel an unpacking. */
struct image_copy {
    _Atomic uint64_t bytes; /* the disk space so far */
    atomic_bool canceled;
};
/* Unpacks the complete file where it would be mounted, and leaves the reserve free on the disk of
 * the directory `disk`. The copy is not synced: like a mount, it must not be used after a reboot.
 * CANCELED, and the errors of erofs_unpack; nothing is left then. */
struct status image_file_unpack(const char *folder, const struct digest *image, const char *disk,
                                struct image_copy *copy, struct errmsg *msg);
bool image_file_unpacked(const char *folder, const struct digest *image);

/* OK when it is not mounted. The folder of the mount, or the unpacked copy, is removed. */
struct status image_file_unmount(const char *folder, const struct digest *image,
                                 struct errmsg *msg);
/* Whether it is mounted or unpacked. */
bool image_file_mounted(const char *folder, const struct digest *image);
/* Removes the file, whole or part. */
void image_file_evict(const char *folder, const struct digest *image);

/* Unmounts all images below the data folder of an agent that has ended. IO for the first that could
 * not be. *count: how many. */
struct status image_files_unmount_all(const char *data, size_t *count, struct errmsg *msg);

/* For tests: mounts through a loop device, whatever the kernel can. */
struct status image_file_mount_loop(const char *file, const char *at, struct errmsg *msg);

#endif
