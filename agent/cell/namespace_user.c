#include "agent/cell/namespace_user.h"

#include "agent/cell/common/id_range.h"
#include "agent/cell/id_map.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/mount.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#define LINK_FORMAT ".skep-user-%u"

enum { NAME_BYTES = 32, DIRECTORY = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC };

/* Only the owner of the top directory may be able to write to it. */
struct top {
    int fd;
    uid_t owner;
    gid_t group;
};

static void act_as(uid_t user, gid_t group)
{
    const int error = errno;
    (void)setfsgid(group);
    (void)setfsuid(user);
    errno = error;
}

static void act_as_root(void)
{
    act_as(0, getegid());
}

void namespace_user_enter(uint32_t id)
{
    if (id != 0) {
        act_as(id, id);
    }
}

void namespace_user_leave(uint32_t id)
{
    if (id != 0) {
        act_as_root();
    }
}

/* Returns 0 if the directory has no user. */
static uint32_t id_of(const struct statx *st)
{
    if (st->stx_uid - ID_NAMESPACES_FIRST < ID_NAMESPACES_COUNT) {
        return st->stx_uid;
    }
    return st->stx_gid - ID_NAMESPACES_FIRST < ID_NAMESPACES_COUNT ? st->stx_gid : 0;
}

static bool has_mapped_mounts(int root)
{
    const struct id_map map = id_map_of_owner(ID_NOBODY, ID_NOBODY);
    AUTO_CLOSE int tree = open_tree(root, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    AUTO_CLOSE int ids = tree >= 0 ? id_map_open(&map, &map) : -1;
    return ids >= 0 && id_map_apply(ids, tree);
}

/* ---- A new user ---- */

/* Tries whether a file belongs to the user who has created it. Only root sees the true owner on
 * MooseFS. Returns 0, EPERM if the file has another owner, or another errno. */
static int owners_try(const struct top *top)
{
    char name[NAME_BYTES];
    uint64_t random = 0;
    struct stat st;
    (void)!getrandom(&random, sizeof random, 0);
    (void)snprintf(name, sizeof name, ".skep-trial-%016" PRIx64, random);
    act_as(top->owner, top->group);
    AUTO_CLOSE int fd = mkdirat(top->fd, name, 0700) == 0 ? openat(top->fd, name, DIRECTORY) : -1;
    bool made = fd >= 0 && fchmod(fd, 0777) == 0;
    act_as(ID_NAMESPACES_FIRST, ID_NAMESPACES_FIRST);
    made = made && mkdirat(fd, "owned", 0700) == 0;
    act_as_root();
    const int error = !made || fstatat(fd, "owned", &st, AT_SYMLINK_NOFOLLOW) != 0 ? errno
                      : st.st_uid == ID_NAMESPACES_FIRST                           ? 0
                                                                                   : EPERM;
    act_as(top->owner, top->group);
    (void)unlinkat(fd, "owned", AT_REMOVEDIR);
    (void)unlinkat(top->fd, name, AT_REMOVEDIR);
    act_as_root();
    return error;
}

/* Reserves the ID for the directory, unless it is reserved. Returns 0, EEXIST if another directory
 * has the ID, or another errno. */
static int id_reserve(const struct top *top, uint32_t id, const char *name)
{
    char link[NAME_BYTES], target[NAME_MAX + 1];
    (void)snprintf(link, sizeof link, LINK_FORMAT, id);
    ssize_t size = readlinkat(top->fd, link, target, sizeof target);
    if (size < 0 && errno == ENOENT) {
        act_as(top->owner, top->group);
        const bool exists = symlinkat(name, top->fd, link) == 0 || errno == EEXIST;
        act_as_root();
        size = exists ? readlinkat(top->fd, link, target, sizeof target) : -1;
    }
    if (size < 0) {
        return errno;
    }
    return (size_t)size == strlen(name) && memcmp(target, name, (size_t)size) == 0 ? 0 : EEXIST;
}

/* All nodes try the IDs in the same order, and so agree. Returns like id_reserve. */
static int id_choose(const struct top *top, const char *name, uint32_t *id)
{
    const uint64_t start = hash_fnv1a(HASH_FNV1A, name, strlen(name)) % ID_NAMESPACES_COUNT;
    int error = EEXIST;
    for (uint32_t n = 0; n < ID_NAMESPACES_COUNT && error == EEXIST; n++) {
        *id = ID_NAMESPACES_FIRST + (uint32_t)((start + n) % ID_NAMESPACES_COUNT);
        error = id_reserve(top, *id, name);
    }
    return error;
}

/* Does nothing where root is squashed. */
static void directory_give(int fd, uint32_t id)
{
    if (fchown(fd, id, id) == 0) {
        (void)fchmod(fd, 0700);
    }
}

/* Other nodes can use the directory from its creation on, by its group. It gets another group only
 * below a directory with the setgid bit. Returns 0 or an errno. */
static int directory_make(const struct top *top, const char *name, uint32_t id)
{
    const mode_t mask = umask(0);
    act_as(top->owner, id);
    const bool made = mkdirat(top->fd, name, 0770) == 0;
    AUTO_CLOSE int fd = made || errno == EEXIST ? openat(top->fd, name, DIRECTORY) : -1;
    const int error =
        fd >= 0 || errno == EACCES ? 0 : errno; /* Another node may have been first. */
    if (made && fd >= 0) {
        (void)!fchown(fd, (uid_t)-1, id);
        (void)fchmod(fd, 0770);
    }
    act_as_root();
    (void)umask(mask);
    if (fd >= 0) {
        directory_give(fd, id);
    }
    return error;
}

/* Succeeds without a change if the directory can have no user. A local directory of root or nobody
 * gets one, since its host may export it to the other nodes. */
static struct status user_make(const struct top *top, const char *name, struct errmsg *msg)
{
    uint32_t id = 0;
    if (top->owner != 0 && top->owner != ID_NOBODY && has_mapped_mounts(top->fd)) {
        return status_ok();
    }
    int error = owners_try(top);
    if (error == EPERM || error == EACCES || error == EROFS || error == ENOTSUP ||
        error == ENOSYS || error == EOVERFLOW) {
        return status_ok();
    }
    error = error != 0 ? error : id_choose(top, name, &id);
    if (error == EEXIST) {
        return status_fail(msg, STATUS_LIMIT,
                           "all %d users of namespaces are taken; remove the directories of "
                           "deleted namespaces, and their links .skep-user-ID",
                           ID_NAMESPACES_COUNT);
    }
    errno = error != 0 ? error : directory_make(top, name, id);
    return errno == 0 ? status_ok() : file_error(msg, "create", name);
}

/* ---- The user of a directory ---- */

/* Asks the server, so that an operator's chown applies at once. */
static bool directory_look(int root, const char *name, struct statx *out)
{
    const int flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_STATX_FORCE_SYNC;
    return statx(root, name, flags, STATX_TYPE | STATX_UID | STATX_GID, out) == 0 &&
           S_ISDIR(out->stx_mode);
}

/* An operator may have created the directory as root, to set its quota. Whoever opens the directory
 * next reports why it is missing. */
struct status namespace_user_find(int root, const char *name, uint32_t *out, struct errmsg *msg)
{
    struct statx st;
    if (!directory_look(root, "", &st)) {
        return file_error(msg, "open", "the shared filesystem");
    }
    const struct top top = {.fd = root, .owner = st.stx_uid, .group = st.stx_gid};
    bool exists = directory_look(root, name, &st);
    if (!exists || (st.stx_uid == 0 && id_of(&st) == 0)) {
        TRY(user_make(&top, name, msg));
        exists = directory_look(root, name, &st);
    }
    uint32_t id = exists ? id_of(&st) : 0;
    if (id != 0 && has_mapped_mounts(root)) {
        /* An ID-mapped mount goes by the owner, which a node behind NFS could not set. */
        if (st.stx_uid == top.owner) {
            (void)!fchownat(root, name, id, id, AT_SYMLINK_NOFOLLOW);
        }
        id = 0;
    }
    errno = id != 0 ? id_reserve(&top, id, name) : 0;
    if (errno == EEXIST) {
        return status_fail(msg, STATUS_CONFLICT,
                           "%.90s has the user of another namespace; remove the link " LINK_FORMAT
                           " beside it if that namespace is deleted",
                           name, id);
    }
    TRY(errno == 0 ? status_ok() : file_error(msg, "reserve the user of", name));
    *out = id;
    return status_ok();
}
