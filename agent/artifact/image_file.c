#include "agent/artifact/image_file.h"

#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/erofs_unpack.h"
#include "agent/artifact/loop_device.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/image_ref.h"
#include "common/function/package.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

void image_file_path(const char *folder, const struct digest *image, const char *suffix,
                     char out[IMAGE_FILE_PATH_BYTES])
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(image, hex);
    int n = snprintf(out, IMAGE_FILE_PATH_BYTES, "%s/%s.%s", folder, hex, suffix);
    CHECK(n > 0 && n < IMAGE_FILE_PATH_BYTES);
}

static struct status fail(const char *path, const char *what, int error, struct errmsg *msg)
{
    enum status_code code =
        error == ENOSPC || error == EDQUOT ? STATUS_LIMIT : status_from_errno(error);
    return status_fail(msg, code, "%s %s: %s", what, path, strerror(error));
}

/* ---- The file ---- */

bool image_file_name_is(const char *name, const char *suffix, struct digest *image)
{
    char hex[DIGEST_STRING_BYTES];
    (void)snprintf(hex, sizeof hex, "%s", name);
    return strlen(name) > sizeof hex && name[sizeof hex - 1] == '.' &&
           strcmp(name + sizeof hex, suffix) == 0 &&
           status_is_ok(digest_parse(hex, image, nullptr));
}

static int file_open(const char *folder, const struct digest *image, const char *suffix, int flags)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, suffix, path);
    return open(path, flags | O_NOFOLLOW | O_CLOEXEC);
}

struct status image_file_prepare(const char *folder, const struct digest *image, uint64_t bytes,
                                 bool *resumed, struct errmsg *msg)
{
    char part[IMAGE_FILE_PATH_BYTES];
    char whole[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "part", part);
    image_file_path(folder, image, "erofs", whole);
    (void)rename(whole, part);
    AUTO_CLOSE int fd = open(part, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return fail(part, "open", errno, msg);
    }
    *resumed = (uint64_t)st.st_size == bytes;
    int error = !*resumed && ftruncate(fd, 0) != 0 ? errno : 0;
    error = !*resumed && error == 0 ? posix_fallocate(fd, 0, (off_t)bytes) : error;
    if (error != 0) {
        (void)unlink(part);
        return fail(part, "make", error, msg);
    }
    return status_ok();
}

uint64_t image_file_part_written(const char *folder, const struct digest *image)
{
    AUTO_CLOSE int fd = file_open(folder, image, "part", O_RDONLY);
    const off_t hole = fd < 0 ? 0 : lseek(fd, 0, SEEK_HOLE);
    return hole > 0 ? (uint64_t)hole : 0;
}

static struct status chunk_check(const struct image_chunk *chunk, struct bytes data)
{
    struct digest actual;
    TRY(digest_of(&data, 1, &actual));
    return status_of(data.size == chunk->size && digest_compare(&actual, &chunk->digest) == 0
                         ? STATUS_OK
                         : STATUS_CORRUPT);
}

bool image_file_part_has(const char *folder, const struct digest *image,
                         const struct image_chunk *chunk, struct buffer *scratch)
{
    AUTO_CLOSE int fd = file_open(folder, image, "part", O_RDONLY);
    return fd >= 0 &&
           status_is_ok(
               file_range_read(fd, chunk->offset, (size_t)chunk->size, scratch, "", nullptr)) &&
           status_is_ok(chunk_check(chunk, bytes_of(scratch->data, scratch->size)));
}

static struct status chunk_read(int fd, uint64_t offset, size_t size, struct buffer *out)
{
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_of(errno == ENOENT ? STATUS_NOT_FOUND : STATUS_IO);
    }
    if (offset >= (uint64_t)st.st_size || size > IMAGE_CHUNK_BYTES) {
        return status_of(size > IMAGE_CHUNK_BYTES ? STATUS_INVALID : STATUS_NOT_FOUND);
    }
    const uint64_t left = (uint64_t)st.st_size - offset;
    return file_range_read(fd, offset, left < size ? (size_t)left : size, out, "", nullptr);
}

struct status image_file_read(const char *folder, const struct digest *image, uint64_t offset,
                              size_t size, struct buffer *out)
{
    AUTO_CLOSE int fd = file_open(folder, image, "erofs", O_RDONLY);
    return chunk_read(fd, offset, size, out);
}

struct status image_file_part_read(const char *folder, const struct digest *image, uint64_t offset,
                                   size_t size, struct buffer *out)
{
    AUTO_CLOSE int fd = file_open(folder, image, "part", O_RDONLY);
    return chunk_read(fd, offset, size, out);
}

struct status image_file_put(const char *folder, const struct digest *image,
                             const struct image_chunk *chunk, struct bytes data, struct errmsg *msg)
{
    char part[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "part", part);
    const struct status checked = chunk_check(chunk, data);
    if (!status_is_ok(checked)) {
        return status_fail(msg, checked.code, "the image's chunk at %llu has the wrong digest",
                           (unsigned long long)chunk->offset);
    }
    AUTO_CLOSE int fd = open(part, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return fail(part, "open", errno, msg);
    }
    return file_write_at(fd, data, chunk->offset) ? status_ok() : fail(part, "write", errno, msg);
}

/* After a failed write the page cache holds what the disk lacks, and the next fetch would take the
 * file for good. */
static struct status part_lose(const char *part, int error, struct errmsg *msg)
{
    (void)unlink(part);
    return fail(part, "write", error, msg);
}

/* Waiting for the flush before keeps the unwritten data small: the last fsync is short, and a disk
 * that fills up is noticed early. */
struct status image_file_flush(const char *folder, const struct digest *image, struct errmsg *msg)
{
    char part[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "part", part);
    AUTO_CLOSE int fd = open(part, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return fail(part, "open", errno, msg);
    }
    const unsigned how = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE;
    if (sync_file_range(fd, 0, 0, how) != 0 && (errno == EIO || errno == ENOSPC)) {
        return part_lose(part, errno, msg);
    }
    return status_ok();
}

struct status image_file_finish(const char *folder, const struct digest *image, struct errmsg *msg)
{
    char part[IMAGE_FILE_PATH_BYTES];
    char whole[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "part", part);
    image_file_path(folder, image, "erofs", whole);
    AUTO_CLOSE int fd = open(part, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fsync(fd) != 0) {
        return part_lose(part, errno, msg);
    }
    if (rename(part, whole) != 0 || !file_sync_name(AT_FDCWD, whole)) {
        return fail(whole, "name", errno, msg);
    }
    return status_ok();
}

void image_file_evict(const char *folder, const struct digest *image)
{
    static const char *const suffixes[] = {"chunks", "erofs", "part"};
    for (size_t k = 0; k < countof(suffixes); k++) {
        char path[IMAGE_FILE_PATH_BYTES];
        image_file_path(folder, image, suffixes[k], path);
        (void)unlink(path);
    }
}

/* ---- The unpacked copy ---- */

struct copying {
    struct image_copy *copy;
    const char *disk;
    uint64_t bytes_max;
};

static struct status copy_admit(void *data, uint64_t bytes, struct errmsg *msg)
{
    const struct copying *c = data;
    if (c->copy->canceled) {
        return status_fail(msg, STATUS_CANCELED, "canceled");
    }
    if (c->copy->bytes + bytes > c->bytes_max) {
        return status_fail(
            msg, STATUS_UNSUPPORTED,
            "its many small files would take over %llu MiB; it needs an agent that mounts images",
            (unsigned long long)c->bytes_max >> 20);
    }
    c->copy->bytes += bytes;
    return ephemeral_fs_room(c->disk, bytes, msg);
}

static int directory_make(const char *path)
{
    return mkdir(path, 0700) == 0 ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
                                  : -1;
}

static struct status copy_make(const char *folder, const struct digest *image, struct copying *c,
                               struct errmsg *msg)
{
    char path[IMAGE_FILE_PATH_BYTES];
    struct stat st;
    AUTO_CLOSE int file = file_open(folder, image, "erofs", O_RDONLY);
    if (file < 0 || fstat(file, &st) != 0) {
        return fail("its file", "open", errno, msg);
    }
    c->bytes_max = (uint64_t)st.st_size * IMAGE_COPY_FACTOR_MAX + IMAGE_COPY_EXTRA_BYTES_MAX;
    image_file_path(folder, image, "mnt", path);
    AUTO_CLOSE int root = directory_make(path);
    image_file_path(folder, image, "links", path);
    AUTO_CLOSE int links = root < 0 ? -1 : directory_make(path);
    if (links < 0) {
        return fail(folder, "make a directory in", errno, msg);
    }
    TRY(erofs_unpack(&(struct erofs_unpacking){file, root, links, copy_admit, c}, msg));
    TRY(package_remove(path, msg));
    (void)posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    image_file_path(folder, image, "copied", path);
    return file_write_path(AT_FDCWD, path, O_CREAT | O_EXCL, 0600, bytes_of("", 0))
               ? status_ok()
               : fail(path, "make", errno, msg);
}

struct status image_file_unpack(const char *folder, const struct digest *image, const char *disk,
                                struct image_copy *copy, struct errmsg *msg)
{
    TRY(image_file_unmount(folder, image, msg));
    copy->bytes = 0;
    const struct status s =
        copy_make(folder, image, &(struct copying){.copy = copy, .disk = disk}, msg);
    if (!status_is_ok(s)) {
        (void)!status_is_ok(image_file_unmount(folder, image, nullptr));
        copy->bytes = 0;
    }
    return status_prefix(msg, s, "unpack");
}

bool image_file_unpacked(const char *folder, const struct digest *image)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "copied", path);
    return access(path, F_OK) == 0;
}

/* ---- The mount ---- */

bool image_file_mounted(const char *folder, const struct digest *image)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "mnt", path);
    return path_is_mounted(path) || (image_file_unpacked(folder, image) && access(path, F_OK) == 0);
}

static struct status fail_mount(const char *path, int error, struct errmsg *msg)
{
    if (error == EPERM || error == EACCES) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "mount an image: this agent may not mount; it must run as root");
    }
    if (error == ENODEV) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "mount an image: this node's kernel has no erofs");
    }
    return fail(path, "mount", error, msg);
}

static const unsigned long mount_flags = MS_RDONLY | MS_NODEV | MS_NOSUID;

struct status image_file_mount_loop(const char *file, const char *at, struct errmsg *msg)
{
    char device[LOOP_DEVICE_PATH_BYTES];
    AUTO_CLOSE int fd = open(file, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return fail(file, "open", errno, msg);
    }
    AUTO_CLOSE int loop = loop_device_attach(fd, false, device);
    if (loop < 0) {
        return status_fail(
            msg, STATUS_UNSUPPORTED,
            "mount an image: the kernel cannot mount a file, and no loop device is available: %s",
            strerror(errno));
    }
    return mount(device, at, "erofs", mount_flags, nullptr) == 0 ? status_ok()
                                                                 : fail_mount(at, errno, msg);
}

struct status image_file_able(struct errmsg *msg)
{
    AUTO_CLOSE int context = fsopen("erofs", FSOPEN_CLOEXEC);
    return context >= 0 ? status_ok() : fail_mount("erofs", errno, msg);
}

struct status image_file_mount(const char *folder, const struct digest *image, struct errmsg *msg)
{
    char file[IMAGE_FILE_PATH_BYTES];
    char at[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "erofs", file);
    image_file_path(folder, image, "mnt", at);
    if (mkdir(at, 0700) != 0 && errno != EEXIST) {
        return fail(at, "make", errno, msg);
    }
    if (path_is_mounted(at) || mount(file, at, "erofs", mount_flags, nullptr) == 0) {
        return status_ok();
    }
    struct status s =
        errno == ENOTBLK ? image_file_mount_loop(file, at, msg) : fail_mount(at, errno, msg);
    if (!status_is_ok(s)) {
        (void)rmdir(at);
    }
    return s;
}

static struct status unmount(const char *at, struct errmsg *msg)
{
    if (path_is_mounted(at) && umount2(at, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
        return fail(at, "unmount", errno, msg);
    }
    return package_remove(at, msg);
}

struct status image_file_unmount(const char *folder, const struct digest *image, struct errmsg *msg)
{
    char at[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "copied", at);
    (void)unlink(at);
    image_file_path(folder, image, "links", at);
    (void)!status_is_ok(package_remove(at, nullptr));
    image_file_path(folder, image, "mnt", at);
    return unmount(at, msg);
}

struct status image_files_unmount_all(const char *data, size_t *count, struct errmsg *msg)
{
    char folder[IMAGE_FILE_PATH_BYTES];
    struct status first = status_ok();
    (void)snprintf(folder, sizeof folder, "%s/images", data);
    *count = 0;
    DIR *dir = opendir(folder);
    if (dir == nullptr) {
        return errno == ENOENT ? status_ok() : fail(folder, "open", errno, msg);
    }
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        struct digest image;
        if (image_file_name_is(e->d_name, "mnt", &image)) {
            struct status s =
                image_file_unmount(folder, &image, status_is_ok(first) ? msg : nullptr);
            *count += status_is_ok(s);
            first = status_is_ok(first) ? s : first;
        }
    }
    (void)closedir(dir);
    return first;
}
