/* The owners and modes of an image's files. An import needs no privileges, so its temporary files
 * cannot carry them. The unpacker records them here by inode, and owners_write puts them into the
 * packed file.
 *
 * Thread: the owner's, blocking. */
#ifndef CLI_IMAGE_OWNERS_H
#define CLI_IMAGE_OWNERS_H

#include "common/status.h"

#include <stdint.h>
#include <sys/stat.h>

struct file_owner {
    uint64_t uid, gid; /* as the source has them; see image_id_narrow */
    mode_t permissions;
};

/* All zeros is an empty table. */
struct owners {
    struct owners_entry *entries;
    uint64_t narrowed; /* files in which owners_write has replaced an ID that is too large */
};

void owners_close(struct owners *o);

/* NULL if the file is not in the table. Valid until the next owners_put. */
const struct file_owner *owners_find(const struct owners *o, const struct stat *st);
/* Call this for every new file, since it may reuse the inode of a deleted file. IO, NOMEM. */
struct status owners_put(struct owners *o, int parent, const char *name, struct file_owner owner,
                         struct errmsg *msg);

/* `image` is the erofs file that was packed from the directory `root`. IO, NOMEM, and the errors
 * of common/formats/erofs.h. */
struct status owners_write(struct owners *o, int root, int image, struct errmsg *msg);

#endif
