#include "cli/image/unpack.h"

#include "cli/image/beneath.h"
#include "cli/image/packed.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/archive_lib.h"
#include "common/mem.h"
#include "common/units.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>

static const char whiteout_prefix[] = ".wh.";
static const char whiteout_opaque[] = ".wh..wh..opq";
enum { WHITEOUT_PREFIX = sizeof whiteout_prefix - 1 };

struct unpack_made {
    UT_hash_handle hh;
    const char *first; /* if the key is an inode of a folder: the path of its first name */
    char path[];
};

struct unpack_entry {
    struct image_unpack *u;
    struct archive *a;
    struct archive_entry *e;
    struct packed *from;    /* what the archive is read from; NULL: a folder */
    const struct stat *top; /* of that folder */
    bool whiteouts;
    bool last;                           /* the archive ends right behind this file's data */
    char path[IMAGE_PATH_BYTES_MAX + 1]; /* clean, relative */
    const char *name;                    /* its last part */
    int parent;
};

static struct status fail_path(struct errmsg *msg, enum status_code code, const char *path,
                               const char *what)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(path, strlen(path), quoted);
    return status_fail(msg, code, "entry \"%s\": %s", quoted, what);
}

static struct status fail_errno(struct errmsg *msg, const char *path, int error)
{
    enum status_code code =
        error == ENOSPC || error == EDQUOT ? STATUS_LIMIT : status_from_errno(error);
    return fail_path(msg, code, path, strerror(error));
}

/* ---- What the layer has made ---- */

static bool is_made(const struct image_unpack *u, const char *path)
{
    struct unpack_made *m;
    HASH_FIND_STR(u->made, path, m);
    return m != nullptr;
}

/* Finds or adds the path. NULL: out of memory. */
static struct unpack_made *made_one(struct unpack_made **set, const char *path, size_t size)
{
    struct unpack_made *m;
    HASH_FIND(hh, *set, path, size, m);
    if (m != nullptr) {
        return m;
    }
    m = mem_alloc(sizeof *m + size + 1);
    if (m == nullptr) {
        return nullptr;
    }
    memset(m, 0, sizeof *m);
    memcpy(m->path, path, size);
    m->path[size] = '\0';
    HASH_ADD_KEYPTR(hh, *set, m->path, size, m);
    if (m->hh.tbl == nullptr) {
        mem_free(m);
        return nullptr;
    }
    return m;
}

/* The path and the folders above it. */
static struct status made_add(struct image_unpack *u, const char *path)
{
    for (const char *slash = strchr(path, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
        if (!made_one(&u->made, path, (size_t)(slash - path))) {
            return status_of(STATUS_NOMEM);
        }
    }
    return made_one(&u->made, path, strlen(path)) ? status_ok() : status_of(STATUS_NOMEM);
}

static void set_clear(struct unpack_made **set)
{
    struct unpack_made *m;
    struct unpack_made *next;
    HASH_ITER(hh, *set, m, next) {
        HASH_DEL(*set, m);
        mem_free(m);
    }
}

static void made_clear(struct image_unpack *u)
{
    set_clear(&u->made);
    set_clear(&u->pruned);
}

void image_unpack_init(struct image_unpack *u, int root)
{
    *u = (struct image_unpack){.root = root, .bytes_max = IMAGE_UNPACKED_BYTES_MAX};
}

void image_unpack_close(struct image_unpack *u)
{
    made_clear(u);
}

/* ---- Whiteouts ---- */

static bool made_keeps(void *data, const char *path)
{
    return is_made(data, path);
}

/* The folder, or one above it. */
static bool is_pruned(const struct image_unpack *u, const char *path)
{
    struct unpack_made *m;
    HASH_FIND(hh, u->pruned, path, 0, m);
    for (const char *at = path; m == nullptr && *at != '\0';) {
        at += strcspn(at + 1, "/") + 1;
        HASH_FIND(hh, u->pruned, path, (size_t)(at - path), m);
    }
    return m != nullptr;
}

/* Removes what earlier layers have left in the folder: once, for the layer itself brings nothing of
 * theirs back. -1 with errno. */
static int prune(struct image_unpack *u, const char *path)
{
    if (is_pruned(u, path)) {
        return 0;
    }
    if (beneath_prune(u->root, path, made_keeps, u) != 0) {
        return -1;
    }
    errno = ENOMEM;
    return made_one(&u->pruned, path, strlen(path)) ? 0 : -1;
}

static struct status whiteout_apply(struct unpack_entry *x, struct errmsg *msg)
{
    struct image_unpack *u = x->u;
    if (strcmp(x->name, whiteout_opaque) == 0) {
        size_t size = x->name == x->path ? 0 : (size_t)(x->name - x->path) - 1;
        x->path[size] = '\0';
        return prune(u, x->path) == 0 ? status_ok() : fail_errno(msg, x->path, errno);
    }
    const char *name = x->name + WHITEOUT_PREFIX;
    if (strncmp(name, whiteout_prefix, WHITEOUT_PREFIX) == 0) {
        return status_ok(); /* aufs's own bookkeeping */
    }
    if (name[0] == '\0' || strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
        return fail_path(msg, STATUS_INVALID, x->path, "is a whiteout without a name");
    }
    size_t at = (size_t)(x->name - x->path);
    memmove(x->path + at, name, strlen(name) + 1);
    int failed = is_made(u, x->path) ? prune(u, x->path) : beneath_remove(x->parent, x->path + at);
    if (failed != 0 && errno == ENOTDIR) {
        return status_ok(); /* A file that this layer has brought. */
    }
    return failed == 0 || errno == ENOENT ? status_ok() : fail_errno(msg, x->path, errno);
}

/* ---- Making ---- */

static mode_t mode_of(const struct unpack_entry *x, mode_t owner)
{
    const mode_t mode = (archive_entry_perm(x->e) & 01777) | owner;
    return !x->u->plain_modes ? mode : (mode & S_IXUSR) != 0 ? 0755 : 0644;
}

/* Clears the place, unless a folder is to stand where one is. */
static struct status place_clear(struct unpack_entry *x, bool folder, bool *there,
                                 struct errmsg *msg)
{
    struct stat st;
    *there = false;
    if (fstatat(x->parent, x->name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno == ENOENT ? status_ok() : fail_errno(msg, x->path, errno);
    }
    if (folder && S_ISDIR(st.st_mode)) {
        *there = true;
        return status_ok();
    }
    return beneath_remove(x->parent, x->name) == 0 ? status_ok() : fail_errno(msg, x->path, errno);
}

static struct status folder_make(struct unpack_entry *x, struct errmsg *msg)
{
    bool there;
    TRY(place_clear(x, true, &there, msg));
    if (!there && mkdirat(x->parent, x->name, 0700) != 0) {
        return fail_errno(msg, x->path, errno);
    }
    AUTO_CLOSE int fd = openat(x->parent, x->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fchmod(fd, mode_of(x, 0700)) != 0) {
        return fail_errno(msg, x->path, errno);
    }
    return status_ok();
}

static struct status fail_archive(struct archive *a, struct errmsg *msg)
{
    if (archive_errno(a) == ENOMEM) {
        return status_of(STATUS_NOMEM);
    }
    const char *why = archive_error_string(a);
    char quoted[QUOTE_STRING_BYTES]; /* it may repeat the archive's bytes */
    text_quote(why != nullptr ? why : "damaged", why != nullptr ? strlen(why) : 7, quoted);
    return status_fail(msg, STATUS_CORRUPT, "the archive cannot be read: %s", quoted);
}

/* Some tools leave out what fills the last block; those who read such archives take that for their
 * end. */
static bool is_cut_behind(const struct unpack_entry *x, int64_t done, int64_t size)
{
    return done == size && x->from != nullptr && x->from->ended && status_is_ok(x->from->failed);
}

static struct status file_fill(struct unpack_entry *x, int fd, int64_t size, struct errmsg *msg)
{
    for (int64_t done = 0;;) {
        const void *data;
        size_t piece;
        int64_t offset;
        int got = archive_read_data_block(x->a, &data, &piece, &offset);
        if (got == ARCHIVE_EOF) {
            return ftruncate(fd, size) == 0 ? status_ok() : fail_errno(msg, x->path, errno);
        }
        if (got != ARCHIVE_OK) {
            x->last = is_cut_behind(x, done, size);
            return x->last ? status_ok() : fail_archive(x->a, msg);
        }
        if (offset < 0 || offset > size || piece > (uint64_t)(size - offset)) {
            return fail_path(msg, STATUS_CORRUPT, x->path, "holds more than its size says");
        }
        if (!file_write_at(fd, bytes_of(data, piece), (uint64_t)offset)) {
            return fail_errno(msg, x->path, errno);
        }
        done = offset + (int64_t)piece;
    }
}

/* A file with other names may be in a tool's cache. It is copied if its mode or, as bytecode, its
 * date may change. So is a second name in the folder, which would make the image depend on how the
 * tool has linked. */
static bool file_link(struct unpack_entry *x)
{
    const char *from = archive_entry_pathname(x->e), *extension = strrchr(x->name, '.');
    const mode_t mode = mode_of(x, 0400);
    struct stat st;
    char inode[32];
    if (lstat(from, &st) != 0 || !S_ISREG(st.st_mode)) {
        return false;
    }
    const bool same_mode = (st.st_mode & 07777) == mode;
    (void)snprintf(inode, sizeof inode, "/%llu", (unsigned long long)st.st_ino);
    if (st.st_nlink > 1 &&
        (!same_mode || (extension != nullptr && strcmp(extension, ".pyc") == 0) ||
         is_made(x->u, inode) || !made_one(&x->u->made, inode, strlen(inode)))) {
        return false;
    }
    return (same_mode || chmod(from, mode) == 0) &&
           linkat(AT_FDCWD, from, x->parent, x->name, 0) == 0;
}

static struct status file_make(struct unpack_entry *x, struct errmsg *msg)
{
    struct image_unpack *u = x->u;
    int64_t size = archive_entry_size_is_set(x->e) ? archive_entry_size(x->e) : -1;
    if (size < 0 || (uint64_t)size > u->bytes_max - u->bytes) {
        return fail_path(msg, size < 0 ? STATUS_CORRUPT : STATUS_LIMIT, x->path,
                         size < 0 ? "has no size"
                                  : "makes the image too large: the limit is 512 GiB unpacked");
    }
    u->bytes += (uint64_t)size;
    bool there;
    TRY(place_clear(x, false, &there, msg));
    if (u->links && x->from == nullptr && file_link(x)) {
        return status_ok();
    }
    AUTO_CLOSE int fd =
        openat(x->parent, x->name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail_errno(msg, x->path, errno);
    }
    TRY(file_fill(x, fd, size, msg));
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     {.tv_sec = archive_entry_mtime(x->e)}};
    return futimens(fd, times) == 0 && fchmod(fd, mode_of(x, 0400)) == 0
               ? status_ok()
               : fail_errno(msg, x->path, errno);
}

static struct status link_make(struct unpack_entry *x, struct errmsg *msg)
{
    const char *text = archive_entry_symlink(x->e);
    if (text == nullptr || text[0] == '\0' || strlen(text) > IMAGE_PATH_BYTES_MAX) {
        return fail_path(msg, STATUS_INVALID, x->path,
                         "is a link with an empty or overlong target");
    }
    bool there;
    TRY(place_clear(x, false, &there, msg));
    return symlinkat(text, x->parent, x->name) == 0 ? status_ok() : fail_errno(msg, x->path, errno);
}

/* Opens the folder of the path's last part. A path that leads through links becomes the one where
 * they end. -1 with errno. */
static int parent_open(int root, char path[IMAGE_PATH_BYTES_MAX + 1], bool make, const char **name)
{
    int fd = beneath_parent(root, path, make, name);
    if (fd >= 0 || errno != ELOOP) {
        return fd;
    }
    char real[IMAGE_PATH_BYTES_MAX + 1];
    if (!beneath_resolve(root, path, false, real)) {
        return -1;
    }
    memcpy(path, real, strlen(real) + 1);
    return beneath_parent(root, path, make, name);
}

struct status image_unpack_directory(struct image_unpack *u, const char *path,
                                     struct file_owner owner, struct errmsg *msg)
{
    char real[IMAGE_PATH_BYTES_MAX + 1];
    if (strlen(path) > IMAGE_PATH_BYTES_MAX || !beneath_resolve(u->root, path, true, real)) {
        return fail_path(msg, STATUS_INVALID, path, "is not a path inside the image");
    }
    for (char *end = real; *end != '\0';) {
        end = strchrnul(end + 1, '/');
        const char separator = *end, *name;
        *end = '\0';
        AUTO_CLOSE int parent = beneath_parent(u->root, real, false, &name);
        if (parent < 0) {
            return fail_path(msg, STATUS_INVALID, path, "is not in a directory of the image");
        }
        if (mkdirat(parent, name, 0755) == 0) {
            TRY(owners_put(u->owners, parent, name, owner, msg));
        } else if (errno != EEXIST) {
            return fail_errno(msg, path, errno);
        }
        *end = separator;
    }
    return status_ok();
}

/* Directories that the archive does not list belong to root. */
static struct status entry_parent_open(struct unpack_entry *x, struct errmsg *msg)
{
    struct image_unpack *u = x->u;
    x->parent = parent_open(u->root, x->path, u->owners == nullptr, &x->name);
    char *slash = strrchr(x->path, '/');
    if (x->parent < 0 && errno == ENOENT && u->owners != nullptr && slash != nullptr) {
        *slash = '\0';
        TRY(image_unpack_directory(u, x->path, (struct file_owner){.permissions = 0755}, msg));
        *slash = '/';
        x->parent = parent_open(u->root, x->path, false, &x->name);
    }
    return x->parent >= 0
               ? status_ok()
               : fail_path(msg, STATUS_INVALID, x->path, "is not in a directory of the image");
}

static struct status owner_record(const struct unpack_entry *x, struct errmsg *msg)
{
    const uint64_t uid = (uint64_t)archive_entry_uid(x->e), gid = (uint64_t)archive_entry_gid(x->e);
    const bool is_link = archive_entry_filetype(x->e) == AE_IFLNK;
    const struct file_owner owner = {.uid = x->top != nullptr && uid == x->top->st_uid ? 0 : uid,
                                     .gid = x->top != nullptr && gid == x->top->st_gid ? 0 : gid,
                                     .permissions =
                                         is_link ? 0777 : archive_entry_perm(x->e) & ALLPERMS};
    return owners_put(x->u->owners, x->parent, x->name, owner, msg);
}

/* Sets *first if an earlier entry of the folder is the same file. */
static struct status first_name_find(struct unpack_entry *x, const char **first)
{
    struct stat st;
    char key[48];
    struct unpack_made *inode, *name;
    if (lstat(archive_entry_pathname(x->e), &st) != 0 || S_ISDIR(st.st_mode) || st.st_nlink < 2) {
        return status_ok();
    }
    (void)snprintf(key, sizeof key, "/%llu/%llu", (unsigned long long)st.st_dev,
                   (unsigned long long)st.st_ino);
    inode = made_one(&x->u->made, key, strlen(key));
    name = made_one(&x->u->made, x->path, strlen(x->path));
    if (inode == nullptr || name == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *first = inode->first;
    inode->first = *first != nullptr ? *first : name->path;
    return status_ok();
}

static struct status hard_link_make(struct unpack_entry *x, const char *first, struct errmsg *msg)
{
    char target[IMAGE_PATH_BYTES_MAX + 1];
    const char *name;
    if (!beneath_path_clean(first, target, IMAGE_DEPTH_MAX) || target[0] == '\0') {
        return fail_path(msg, STATUS_INVALID, x->path, "is a hard link to outside the image");
    }
    AUTO_CLOSE int from = parent_open(x->u->root, target, false, &name);
    struct stat st;
    if (from < 0 || fstatat(from, name, &st, AT_SYMLINK_NOFOLLOW) != 0 || S_ISDIR(st.st_mode)) {
        return fail_path(msg, STATUS_INVALID, x->path, "is a hard link to a missing file");
    }
    if (strcmp(target, x->path) == 0) {
        return status_ok();
    }
    bool there;
    TRY(place_clear(x, false, &there, msg));
    return linkat(from, name, x->parent, x->name, 0) == 0 ? status_ok()
                                                          : fail_errno(msg, x->path, errno);
}

static bool entry_is_skipped(const struct unpack_entry *x)
{
    unsigned type = archive_entry_filetype(x->e);
    return archive_entry_hardlink(x->e) == nullptr && type != AE_IFREG && type != AE_IFDIR &&
           type != AE_IFLNK;
}

static struct status entry_make(struct unpack_entry *x, struct errmsg *msg)
{
    if (x->whiteouts && strncmp(x->name, whiteout_prefix, WHITEOUT_PREFIX) == 0) {
        return whiteout_apply(x, msg);
    }
    if (entry_is_skipped(x)) {
        x->u->skipped++;
        return status_ok();
    }
    unsigned type = archive_entry_filetype(x->e);
    const char *first = archive_entry_hardlink(x->e);
    TRY(x->u->owners != nullptr && x->from == nullptr ? first_name_find(x, &first) : status_ok());
    if (first != nullptr) {
        TRY(hard_link_make(x, first, msg));
    } else if (type == AE_IFDIR) {
        TRY(folder_make(x, msg));
    } else if (type == AE_IFLNK) {
        TRY(link_make(x, msg));
    } else {
        TRY(file_make(x, msg));
    }
    TRY(x->u->owners != nullptr && first == nullptr ? owner_record(x, msg) : status_ok());
    return x->whiteouts ? made_add(x->u, x->path) : status_ok();
}

/* path: of the entry, as the archive has it. */
static struct status entry_take(struct unpack_entry *x, const char *path, struct errmsg *msg)
{
    if (!beneath_path_clean(path, x->path, IMAGE_DEPTH_MAX)) {
        return fail_path(msg, STATUS_INVALID, path != nullptr ? path : "",
                         "is not a path inside the image");
    }
    if (x->path[0] == '\0') {
        return status_ok(); /* The root itself. */
    }
    if (++x->u->entries > IMAGE_ENTRIES_MAX) {
        return fail_path(msg, STATUS_LIMIT, x->path, "exceeds the limit on the number of entries");
    }
    TRY(entry_parent_open(x, msg));
    struct status s = entry_make(x, msg);
    (void)close(x->parent);
    return s;
}

/* ---- An archive ---- */

static ssize_t on_read(struct archive *a, void *data, const void **out)
{
    struct packed *from = data;
    size_t size;
    struct status s = packed_next(from, out, &size);
    if (!status_is_ok(s)) {
        archive_set_error(a, s.code == STATUS_NOMEM ? ENOMEM : EIO, "%s", from->why.text);
        return -1;
    }
    return (ssize_t)size;
}

static struct status entries_take(struct image_unpack *u, struct archive *a, struct packed *from,
                                  bool whiteouts, struct errmsg *msg)
{
    if (archive_read_support_filter_none(a) != ARCHIVE_OK ||
        archive_read_support_format_tar(a) != ARCHIVE_OK ||
        archive_read_support_format_empty(a) != ARCHIVE_OK ||
        archive_read_open(a, from, nullptr, on_read, nullptr) != ARCHIVE_OK) {
        return fail_archive(a, msg);
    }
    struct unpack_entry *x = mem_zalloc(1, sizeof *x);
    struct status s = status_of(x == nullptr ? STATUS_NOMEM : STATUS_OK);
    while (status_is_ok(s) && !x->last) {
        *x = (struct unpack_entry){.u = u, .a = a, .from = from, .whiteouts = whiteouts};
        int got = archive_read_next_header(a, &x->e);
        if (got == ARCHIVE_EOF) {
            break;
        }
        s = got == ARCHIVE_OK || got == ARCHIVE_WARN
                ? entry_take(x, archive_entry_pathname(x->e), msg)
                : fail_archive(a, msg);
    }
    mem_free(x);
    return s;
}

/* Another digest than the wanted one says more than what is wrong inside. */
static struct status digest_check(struct packed *from, const struct digest *wanted,
                                  struct errmsg *msg)
{
    struct digest actual;
    TRY(packed_finish(from, &actual, msg));
    return digest_compare(&actual, wanted) == 0
               ? status_ok()
               : status_fail(
                     msg, STATUS_CORRUPT,
                     "its content has the wrong digest according to the image configuration");
}

static struct status unpack_fd(struct image_unpack *u, int fd, const struct digest *wanted,
                               bool whiteouts, struct errmsg *msg)
{
    struct packed from;
    TRY(archive_load(msg));
    TRY(packed_open(&from, fd, wanted != nullptr, msg));
    made_clear(u);
    struct archive *a = archive_read_new();
    struct status s =
        a == nullptr ? status_of(STATUS_NOMEM) : entries_take(u, a, &from, whiteouts, msg);
    if (wanted != nullptr && (status_is_ok(s) || s.code == STATUS_CORRUPT)) {
        struct status checked = digest_check(&from, wanted, msg);
        s = status_is_ok(checked) ? s : checked;
    }
    if (a != nullptr) {
        (void)archive_read_free(a);
    }
    packed_close(&from);
    made_clear(u);
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}

struct status image_unpack_layer(struct image_unpack *u, int fd, const struct digest *wanted,
                                 struct errmsg *msg)
{
    return unpack_fd(u, fd, wanted, true, msg);
}

struct status image_unpack_outer(struct image_unpack *u, int fd, struct errmsg *msg)
{
    return unpack_fd(u, fd, nullptr, false, msg);
}

/* ---- A folder ---- */

static struct status folder_read(struct image_unpack *u, struct archive *a, const char *folder,
                                 struct errmsg *msg)
{
    size_t skip = strlen(folder);
    struct stat top = {};
    (void)stat(folder, &top); /* libarchive reports a failure. */
    if (archive_read_disk_set_symlink_physical(a) != ARCHIVE_OK ||
        archive_read_disk_set_behavior(a, ARCHIVE_READDISK_NO_XATTR | ARCHIVE_READDISK_NO_ACL |
                                              ARCHIVE_READDISK_NO_FFLAGS) != ARCHIVE_OK ||
        archive_read_disk_open(a, folder) != ARCHIVE_OK) {
        return fail_archive(a, msg);
    }
    struct archive_entry *e = archive_entry_new();
    struct unpack_entry *x = mem_zalloc(1, sizeof *x);
    struct status s = status_of(x == nullptr || e == nullptr ? STATUS_NOMEM : STATUS_OK);
    while (status_is_ok(s)) {
        int got = archive_read_next_header2(a, e);
        if (got == ARCHIVE_EOF) {
            break;
        }
        if (got != ARCHIVE_OK && got != ARCHIVE_WARN) {
            s = fail_archive(a, msg);
            break;
        }
        *x = (struct unpack_entry){.u = u, .a = a, .e = e, .top = &top};
        const char *path = archive_entry_pathname(e);
        CHECK(path != nullptr && strlen(path) >= skip);
        s = entry_take(x, path + skip + (path[skip] == '/'), msg);
        if (status_is_ok(s) && archive_read_disk_can_descend(a) != 0 &&
            archive_read_disk_descend(a) < ARCHIVE_WARN) {
            s = fail_archive(a, msg);
        }
    }
    mem_free(x);
    archive_entry_free(e);
    return s;
}

struct status image_unpack_folder(struct image_unpack *u, const char *folder, struct errmsg *msg)
{
    TRY(archive_load(msg));
    struct archive *a = archive_read_disk_new();
    struct status s = a == nullptr ? status_of(STATUS_NOMEM) : folder_read(u, a, folder, msg);
    if (a != nullptr) {
        (void)archive_read_free(a);
    }
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}
