#include "agent/artifact/vault.h"

#include "agent/artifact/disk_encryption.h"
#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/loop_device.h"
#include "common/buffer.h"
#include "common/cleanup.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

/* Outside the data directory, so that a copy or backup of that directory gets no plaintext. */
#define VAULTS "/run/skep-vault"

/* Named by the data directory's inode, which stays the same when the directory is renamed. */
static void path_of(const char *data, char out[VAULT_PATH_BYTES])
{
    struct stat st = {.st_ino = 0};
    (void)stat(data, &st);
    (void)snprintf(out, VAULT_PATH_BYTES, VAULTS "/%llx-%llx", (unsigned long long)st.st_dev,
                   (unsigned long long)st.st_ino);
}

/* An operator may have put a cache on another disk. */
static const char *host_method_of(const char *data)
{
    static const char *const caches[] = {"chunks", "code", "images", "volumes"};
    for (size_t i = 0; i < countof(caches); i++) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", data, caches[i]);
        if (access(path, F_OK) == 0 && disk_encryption_of(path) == nullptr) {
            return nullptr;
        }
    }
    return disk_encryption_of(data);
}

void vault_init(struct vault *v, const char *data, bool stated)
{
    *v = (struct vault){.data = data, .prepared_fd = -1};
    path_of(data, v->path);
    (void)snprintf(v->directory, sizeof v->directory, "%s/" EPHEMERAL_FS_DIRECTORY, v->path);
    v->mounted = path_is_mounted(v->path);
    if (v->mounted) {
        return;
    }
    v->host_method = host_method_of(data);
    if (v->host_method == nullptr && stated) {
        v->host_method = "stated";
    }
    if (v->host_method == nullptr) {
        (void)!status_is_ok(ephemeral_fs_make(data, &v->prepared_fd, &v->why));
    }
}

void vault_close(struct vault *v)
{
    cleanup_close(&v->prepared_fd);
    v->prepared_fd = -1;
}

static struct status attach(int mount_fd, const char *path, struct errmsg *msg)
{
    if ((mkdir(VAULTS, 0700) == 0 || errno == EEXIST) &&
        (mkdir(path, 0700) == 0 || errno == EEXIST) &&
        move_mount(mount_fd, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) == 0) {
        return status_ok();
    }
    const struct status s = status_fail(msg, STATUS_IO, "mount %s: %s", path, strerror(errno));
    (void)rmdir(path);
    return s;
}

void vault_mount(struct vault *v)
{
    if (v->prepared_fd >= 0) {
        v->mounted = status_is_ok(attach(v->prepared_fd, v->path, &v->why));
        vault_close(v);
    }
}

bool vault_lacks_filesystem(const struct vault *v)
{
    return !v->mounted && v->host_method == nullptr && v->prepared_fd < 0;
}

/* A copy of a volume's mount, which keeps the volume and its key while the vault is replaced. */
struct carried_mount {
    int fd;
    char path[VAULT_PATH_BYTES + NAME_MAX + 16];
};

/* The names come from DATA/volumes, because the damaged vault may be unreadable. */
static void volumes_carry(const struct vault *v, struct buffer *out)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/volumes", v->data);
    DIR *dir = opendir(path);
    if (dir == nullptr) {
        return;
    }
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        struct carried_mount m = {.fd = -1};
        (void)snprintf(m.path, sizeof m.path, "%s/%s", v->directory, e->d_name);
        if (e->d_name[0] != '.' && path_is_mounted(m.path)) {
            m.fd = open_tree(AT_FDCWD, m.path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
        }
        if (m.fd >= 0 && !status_is_ok(buffer_append(out, &m, sizeof m))) {
            (void)close(m.fd);
        }
    }
    (void)closedir(dir);
}

/* A volume that cannot be carried over has no mount point, and so counts as damaged. */
static struct status replace(const struct vault *v, int mount_fd, struct errmsg *msg)
{
    struct buffer carried = {};
    struct carried_mount m;
    volumes_carry(v, &carried);
    struct status s = vault_discard(v->data, msg);
    s = status_is_ok(s) ? attach(mount_fd, v->path, msg) : s;
    for (size_t at = 0; at < carried.size; at += sizeof m) {
        memcpy(&m, carried.data + at, sizeof m);
        if (status_is_ok(s)) {
            (void)!status_is_ok(attach(m.fd, m.path, nullptr));
        }
        (void)close(m.fd);
    }
    buffer_close(&carried);
    return s;
}

struct status vault_take(struct vault *v, int mount_fd, struct errmsg *msg)
{
    vault_close(v);
    v->prepared_fd = mount_fd;
    v->why.text[0] = '\0';
    if (!v->mounted) {
        return status_ok();
    }
    const struct status s = replace(v, mount_fd, msg);
    vault_close(v);
    return s;
}

const char *vault_directory(const struct vault *v)
{
    return v->mounted ? v->directory : v->data;
}

struct status vault_discard(const char *data, struct errmsg *msg)
{
    char path[VAULT_PATH_BYTES];
    path_of(data, path);
    if (!path_is_mounted(path)) {
        return status_ok();
    }
    if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
        return status_fail(msg, status_from_errno(errno), "unmount %s: %s", path, strerror(errno));
    }
    (void)rmdir(path);
    return status_ok();
}
