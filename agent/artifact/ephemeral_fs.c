#include "agent/artifact/ephemeral_fs.h"

#include "agent/artifact/loop_device.h"
#include "agent/artifact/loop_fs.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "common/store/disk_space.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fscrypt.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define FEATURES                                                                                   \
    "none,encrypt,ext_attr,filetype,extent,dir_index,dir_nlink,flex_bg,sparse_super,"              \
    "sparse_super2,large_file,huge_file,extra_isize,metadata_csum,64bit"

static struct status fail(const char *step, int error, struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNSUPPORTED, "%s: %s", step, strerror(error));
}

static struct status file_make(const char *directory, int *fd, struct errmsg *msg)
{
    char path[PATH_MAX];
    struct statvfs disk;
    struct rlimit limit;
    (void)snprintf(path, sizeof path, "%s/vault.XXXXXX", directory);
    *fd = mkostemp(path, O_CLOEXEC);
    if (*fd < 0 || unlink(path) != 0 || fstatvfs(*fd, &disk) != 0 ||
        getrlimit(RLIMIT_FSIZE, &limit) != 0) {
        return fail("create its file", errno, msg);
    }
    uint64_t bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
    bytes = bytes < LOOP_FS_BYTES_MAX ? bytes : LOOP_FS_BYTES_MAX;
    bytes = bytes < limit.rlim_cur ? bytes : limit.rlim_cur;
    return ftruncate(*fd, (off_t)bytes) == 0 ? status_ok() : fail("size its file", errno, msg);
}

/* `discard` gives the blocks of deleted files back to the disk. */
static struct status mount_make(const char *device, int *mount_fd, struct errmsg *msg)
{
    static const char *const flags[] = {"discard", "nobarrier", "noinit_itable"};
    AUTO_CLOSE int fs = fsopen("ext4", FSOPEN_CLOEXEC);
    bool good = fs >= 0 && fsconfig(fs, FSCONFIG_SET_STRING, "source", device, 0) == 0 &&
                fsconfig(fs, FSCONFIG_SET_STRING, "errors", "remount-ro", 0) == 0;
    for (size_t i = 0; good && i < countof(flags); i++) {
        good = fsconfig(fs, FSCONFIG_SET_FLAG, flags[i], nullptr, 0) == 0;
    }
    if (good && fsconfig(fs, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) == 0) {
        *mount_fd =
            fsmount(fs, FSMOUNT_CLOEXEC, MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOATIME);
    }
    return *mount_fd >= 0 ? status_ok() : fail("mount ext4", errno, msg);
}

static struct status key_add(int directory, struct fscrypt_policy_v2 *policy, struct errmsg *msg)
{
    const size_t size = sizeof(struct fscrypt_add_key_arg) + FSCRYPT_MAX_KEY_SIZE;
    struct fscrypt_add_key_arg *key = mem_zalloc(1, size);
    if (key == nullptr) {
        return fail("add an fscrypt key", ENOMEM, msg);
    }
    key->key_spec.type = FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER;
    key->raw_size = FSCRYPT_MAX_KEY_SIZE;
    bool added = getrandom(key->raw, FSCRYPT_MAX_KEY_SIZE, 0) == FSCRYPT_MAX_KEY_SIZE &&
                 ioctl(directory, FS_IOC_ADD_ENCRYPTION_KEY, key) == 0;
    struct status s = added ? status_ok() : fail("add an fscrypt key", errno, msg);
    memcpy(policy->master_key_identifier, key->key_spec.u.identifier, FSCRYPT_KEY_IDENTIFIER_SIZE);
    mem_wipe(key, size);
    mem_free(key);
    return s;
}

struct status ephemeral_fs_encrypt(int mount_fd, struct errmsg *msg)
{
    struct fscrypt_policy_v2 policy = {.version = FSCRYPT_POLICY_V2,
                                       .contents_encryption_mode = FSCRYPT_MODE_AES_256_XTS,
                                       .filenames_encryption_mode = FSCRYPT_MODE_AES_256_CTS,
                                       .flags = FSCRYPT_POLICY_FLAGS_PAD_32};
    if (mkdirat(mount_fd, EPHEMERAL_FS_DIRECTORY, 0700) != 0) {
        return fail("create its directory", errno, msg);
    }
    AUTO_CLOSE int directory =
        openat(mount_fd, EPHEMERAL_FS_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    TRY(key_add(directory, &policy, msg));
    if (ioctl(directory, FS_IOC_SET_ENCRYPTION_POLICY, &policy) != 0) {
        return fail("set the fscrypt policy", errno, msg);
    }
    /* The kernel looks for the ciphers only when the first file is created. */
    AUTO_CLOSE int file = openat(directory, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    return file >= 0 ? status_ok() : fail("create an encrypted file", errno, msg);
}

struct status ephemeral_fs_make(const char *directory, int *mount_fd, struct errmsg *msg)
{
    char device[LOOP_DEVICE_PATH_BYTES];
    AUTO_CLOSE int file = -1;
    AUTO_CLOSE int made = -1;
    if (geteuid() != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, "the agent does not run as root");
    }
    TRY(file_make(directory, &file, msg));
    TRY(loop_fs_format(file, FEATURES, 0, msg));
    AUTO_CLOSE int loop = loop_device_attach(file, true, device);
    if (loop < 0) {
        return fail("attach a loop device", errno, msg);
    }
    TRY(mount_make(device, &made, msg));
    TRY(ephemeral_fs_encrypt(made, msg));
    *mount_fd = fd_steal(&made);
    return status_ok();
}

struct status ephemeral_fs_room(const char *directory, uint64_t bytes, struct errmsg *msg)
{
    struct statvfs disk;
    if (statvfs(directory, &disk) == 0 &&
        (uint64_t)disk.f_bavail * disk.f_frsize < bytes + DISK_RESERVE_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "%s: %s", directory, strerror(ENOSPC));
    }
    return status_ok();
}

struct status ephemeral_fs_reserve(const char *directory, uint64_t bytes, int *fd,
                                   struct errmsg *msg)
{
    *fd = -1;
    TRY(ephemeral_fs_room(directory, bytes, msg));
    AUTO_CLOSE int file = open(directory, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    if (file >= 0 && TEMP_FAILURE_RETRY(fallocate(file, 0, 0, (off_t)bytes)) == 0) {
        *fd = fd_steal(&file);
    } else if (errno == ENOSPC || errno == EDQUOT) {
        return status_fail(msg, STATUS_LIMIT, "%s: %s", directory, strerror(errno));
    }
    return status_ok();
}
