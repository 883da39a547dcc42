/* What a deploy uploads of a directory: its files, directories and symbolic links, without those
 * that the .skepignore files leave out, and without the credentials (credential_file.h) that none
 * of their rules names.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FUNCTION_PACKAGE_LIST_H
#define COMMON_FUNCTION_PACKAGE_LIST_H

#include "common/function/ignore.h"
#include "common/function/package_path.h"

#include <limits.h>
#include <sys/stat.h>

struct package_entry {
    char *path;   /* relative to the directory */
    char *target; /* of a link, in the form that package_link_ok accepts; otherwise NULL */
    mode_t mode;
    uint64_t size; /* of a file; otherwise 0 */
    struct timespec modified;
    dev_t device;
    ino_t inode;
    const uint8_t *content; /* borrowed: `size` bytes that are packed instead of the file's */
};

struct package_list {
    int root;
    char path[PATH_MAX];           /* of the directory: absolute, without links */
    struct package_entry *entries; /* sorted by path */
    size_t count;
    uint64_t bytes;     /* of the files */
    char **credentials; /* the sorted paths that are left out only because they are credentials */
    size_t credentials_count;
};

struct package_omissions {
    /* NULL, or a name that is left out with every other name of the same file */
    const char *file;
    struct bytes rules; /* as in .skepignore, whose own rules come later */
    /* Says which regular files are listed whatever the rules say, by their names. May be NULL. */
    bool (*forced)(const char *name);
    /* Leaves out more paths, whatever the rules say. May be NULL. */
    bool (*excludes)(const void *data, const char *path, mode_t mode);
    const void *data;
    bool any_links; /* A link that leaves the directory is listed, with the target ".". */
};

/* Lists the directory. without may be NULL. INVALID for what cannot be uploaded (outward links,
 * devices, sockets, fifos, names that are not printable UTF-8), LIMIT, NOT_FOUND, DENIED, IO,
 * NOMEM; the message names the path. *out is written only on success. */
struct status package_list_open(struct package_list *out, const char *folder,
                                const struct package_omissions *without, struct errmsg *msg);
/* Safe on zeros and twice. */
void package_list_close(struct package_list *list);

/* True if the relative path exists in the directory, but the list lacks it or a link that it leads
 * through. */
bool package_list_omits(const struct package_list *list, const char *path);

#endif
