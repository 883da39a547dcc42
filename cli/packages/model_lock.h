/* Reads models.lock, which has a section for each model of the hub:
 *
 *     OWNER/NAME[@REVISION] [PATTERN...]
 *       commit HASH
 *       file PATH
 *       content BYTES SHA256 PATH
 *
 * HASH has 40 or 64 digits. The `content` lines follow all `file` lines, in the same order. Locks
 * of release 0.2.0 lack them, and those of 0.3.0 have "-" as the SHA256 of some large files.
 *
 * Thread: any; no I/O. Everything is in the project's arena. */
#ifndef CLI_PACKAGES_MODEL_LOCK_H
#define CLI_PACKAGES_MODEL_LOCK_H

#include "cli/packages/build.h"

struct model_file {
    const char *path;
    uint64_t bytes;     /* 0 without `content` lines */
    const char *sha256; /* NULL: not known */
};

struct model_section {
    const char *text; /* all lines */
    const char *commit;
    struct model_file *files;
    size_t count;
    bool has_sizes;
};

/* Finds the section whose first line is `entry`. The lock may be NULL. False: there is no such
 * section, or it is damaged. */
bool model_lock_find(struct build *b, const char *lock, const char *entry,
                     struct model_section *out);
/* The commit of OWNER/NAME[@REVISION], whatever its patterns and files are. NULL: there is none. */
const char *model_lock_commit(struct build *b, const char *lock, const char *source);
/* Likewise its `content` lines, or an empty text. */
const char *model_lock_contents(struct build *b, const char *lock, const char *source);
/* Whether each file has a digest. */
bool model_lock_is_complete(const struct model_section *s);

#endif
