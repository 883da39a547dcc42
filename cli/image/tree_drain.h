/* Deletes each large file of an unpacked image as soon as mkfs.erofs has copied it, so that the
 * tree and the erofs file together take little more space than either. The kernel reports when
 * mkfs.erofs closes a file. If another process reads a file first, the image lacks it and is
 * refused, so the tree is drained only on a disk that cannot hold the image twice.
 *
 *     tree_drain_start -> mkfs.erofs runs -> tree_drain_finish
 *
 * Thread: the owner's, blocking; a thread of its own deletes the files. */
#ifndef CLI_IMAGE_TREE_DRAIN_H
#define CLI_IMAGE_TREE_DRAIN_H

#include "cli/image/owners.h"

struct tree_drain;

/* NULL: the disk has enough space, or the files cannot be watched. `owners` has the owners of the
 * tree's files, and is borrowed until tree_drain_finish. A layer of packages has no owners, and is
 * not drained, since its files have other names. */
struct tree_drain *tree_drain_start(const char *tree, struct owners *owners);
/* Puts an empty file with the same owner in the place of each deleted file, for owners_write, and
 * frees the drain, which may be NULL. `image` is the path of the erofs file, or NULL if mkfs.erofs
 * has failed. CONFLICT if the image lacks a file; IO, NOMEM. */
struct status tree_drain_finish(struct tree_drain *d, const char *image, struct errmsg *msg);

#endif
