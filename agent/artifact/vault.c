#include "agent/artifact/vault.h"

#include "agent/artifact/disk_encryption.h"
#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/loop_device.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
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
    for (size_t i = 0; i < sizeof caches / sizeof caches[0]; i++) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", data, caches[i]);
        if (access(path, F_OK) == 0 && disk_encryption_of(path) == NULL) {
            return NULL;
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
    if (v->host_method == NULL && stated) {
        v->host_method = "stated";
    }
    if (v->host_method == NULL) {
        (void)!status_is_ok(ephemeral_fs_make(data, &v->prepared_fd, &v->why));
    }
}

void vault_close(struct vault *v)
{
    cleanup_close(&v->prepared_fd);
    v->prepared_fd = -1;
}

void vault_mount(struct vault *v)
{
    if (v->prepared_fd < 0) {
        return;
    }
    v->mounted = (mkdir(VAULTS, 0700) == 0 || errno == EEXIST) &&
                 (mkdir(v->path, 0700) == 0 || errno == EEXIST) &&
                 move_mount(v->prepared_fd, "", AT_FDCWD, v->path, MOVE_MOUNT_F_EMPTY_PATH) == 0;
    if (!v->mounted) {
        (void)status_fail(&v->why, STATUS_IO, "mount %s: %s", v->path, strerror(errno));
    }
    vault_close(v);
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
