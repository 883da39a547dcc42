#include "agent/cell/mount_point.h"

#include "agent/cell/common/cell.h"
#include "common/cleanup.h"
#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Makes the last component of the path a file of that type. Its parent exists. */
static bool entry_make(int root_fd, char *path, mode_t type, uint64_t flags,
                       const struct host_ids *ids)
{
    struct stat st;
    AUTO_CLOSE int found = root_open_path(root_fd, path, flags, 0);
    if (found >= 0 && fstat(found, &st) == 0 && (st.st_mode & S_IFMT) == type) {
        return true;
    }
    if (found < 0 && errno != ENOENT && errno != ENOTDIR && errno != ELOOP) {
        return false;
    }
    char *slash = strrchr(path, '/');
    const char *name = slash + 1;
    *slash = '\0';
    AUTO_CLOSE int parent = root_open_path(root_fd, slash == path ? "/" : path, O_DIRECTORY, 0);
    *slash = '/';
    return parent >= 0 &&
           (unlinkat(parent, name, 0) == 0 || errno == ENOENT ||
            (errno == EISDIR && unlinkat(parent, name, AT_REMOVEDIR) == 0)) &&
           (type == S_IFDIR ? mkdirat(parent, name, 0755)
                            : mknodat(parent, name, S_IFREG | 0644, 0)) == 0 &&
           (ids == nullptr || fchownat(parent, name, host_ids_user(*ids, 0),
                                       host_ids_group(*ids, 0), AT_SYMLINK_NOFOLLOW) == 0);
}

bool mount_point_make(int root_fd, const char *path, bool is_file, uint64_t flags,
                      const struct host_ids *ids)
{
    char part[CELL_STRING_BYTES_MAX];
    bool good = true;
    (void)snprintf(part, sizeof part, "%s", path);
    for (char *at = strchr(part + 1, '/'); good && at != nullptr; at = strchr(at + 1, '/')) {
        *at = '\0';
        good = entry_make(root_fd, part, S_IFDIR, 0, ids);
        *at = '/';
    }
    return good && entry_make(root_fd, part, is_file ? S_IFREG : S_IFDIR, flags, ids);
}
