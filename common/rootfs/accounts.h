/* Resolves an image's USER in its /etc/passwd and /etc/group, as container runtimes do. Neither
 * file is trusted, and malformed lines are skipped.
 *
 * Thread: any; no state. */
#ifndef COMMON_ROOTFS_ACCOUNTS_H
#define COMMON_ROOTFS_ACCOUNTS_H

#include "proto/image_run.h"

enum { ACCOUNTS_FILE_BYTES_MAX = 4 << 20 }; /* of /etc/passwd, and of /etc/group */

struct account {
    uint32_t uid, gid; /* narrowed by image_id_narrow, as are the groups */
    struct image_group groups[IMAGE_RUN_LIST_MAX];
    size_t groups_count;
    char home[IMAGE_RUN_TEXT_BYTES_MAX + 1]; /* an absolute path, or empty */
};

/* `user` is USER or USER:GROUP, each a name or a number; empty means root. A number needs no entry.
 * With a GROUP, there are no supplementary groups. NOT_FOUND for an unknown name, LIMIT. */
struct status accounts_resolve(const char *user, struct bytes passwd, struct bytes group,
                               struct account *out, struct errmsg *msg);
/* The same with the files of that root, which nobody changes meanwhile. Also IO, NOMEM. */
struct status accounts_find(int root, const char *user, struct account *out, struct errmsg *msg);

/* Reads /etc/passwd or /etc/group of that root into the empty buffer, with a line added if no entry
 * has the ID. The buffer stays empty if an entry has it. LIMIT, IO, NOMEM. */
struct status accounts_complete(int root, const char *path, uint32_t id, const char *line,
                                struct buffer *out, struct errmsg *msg);
/* Whether the text of either file has an entry with that ID. */
bool accounts_have_id(struct bytes file, uint32_t id);

#endif
