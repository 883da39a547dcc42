#include "agent/layer/layer_pack.h"

#include "agent/layer/layer_image.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

struct packer {
    struct layer_packing how;
    struct errmsg *msg;
    struct layer_listing listing;
    uint64_t end; /* of the contents so far */
    void *linked; /* a tsearch(3) tree of struct linked */
};

/* A file with several names. */
struct linked {
    ino_t inode;
    uint32_t first;
};

/* Valid until the next entry is added. */
static struct layer_entry *entry_at(const struct packer *p, uint32_t index)
{
    return (struct layer_entry *)(void *)p->listing.entries.data + index;
}

static uint32_t entries_count(const struct packer *p)
{
    return (uint32_t)(p->listing.entries.size / sizeof(struct layer_entry));
}

static const char *name_of(const struct packer *p, uint32_t index)
{
    return (const char *)p->listing.text.data + entry_at(p, index)->name;
}

static struct status done(const struct packer *p, bool good)
{
    return good ? status_ok() : file_error(p->msg, "pack", "the root's files");
}

static struct status text_add(struct packer *p, const char *text, uint32_t *offset)
{
    if (p->listing.text.size + strlen(text) >= LAYER_TEXT_BYTES_MAX) {
        return status_fail(p->msg, STATUS_UNSUPPORTED, "more than %d MiB of file names in the root",
                           LAYER_TEXT_BYTES_MAX >> 20);
    }
    *offset = (uint32_t)p->listing.text.size;
    return buffer_append(&p->listing.text, text, strlen(text) + 1);
}

static struct status entry_add(struct packer *p, uint32_t parent, const char *name)
{
    struct layer_entry e = {.parent = parent};
    if (entries_count(p) == LAYER_ENTRIES_MAX) {
        return status_fail(p->msg, STATUS_UNSUPPORTED, "more than %d changed files in the root",
                           LAYER_ENTRIES_MAX);
    }
    TRY(text_add(p, name, &e.name));
    return buffer_append(&p->listing.entries, &e, sizeof e);
}

/* ---- One file ---- */

static int by_inode(const void *a, const void *b)
{
    const struct linked *x = a, *y = b;
    return x->inode < y->inode ? -1 : x->inode > y->inode;
}

static struct status first_name_find(struct packer *p, uint32_t index, ino_t inode)
{
    struct linked *own = mem_dup(&(struct linked){inode, index}, sizeof *own);
    struct linked **found = own != NULL ? tsearch(own, &p->linked, by_inode) : NULL;
    if (found != NULL && *found == own) {
        return status_ok();
    }
    mem_free(own);
    if (found == NULL) {
        return status_of(STATUS_NOMEM);
    }
    entry_at(p, index)->first = (*found)->first;
    return status_ok();
}

/* Holes stay holes. */
static bool data_copy(int from, off_t bytes, int to, off_t offset)
{
    for (off_t at = 0; at < bytes;) {
        at = lseek(from, at, SEEK_DATA);
        const off_t hole = at < 0 ? -1 : lseek(from, at, SEEK_HOLE);
        if (hole < 0) {
            return errno == ENXIO;
        }
        errno = EIO; /* for a file that has changed its size */
        if (hole > bytes || lseek(to, offset + at, SEEK_SET) < 0 ||
            sendfile(to, from, &at, (size_t)(hole - at)) <= 0) {
            return false;
        }
    }
    return true;
}

static struct status content_pack(struct packer *p, int directory, uint32_t index)
{
    const uint64_t bytes = entry_at(p, index)->bytes;
    const uint64_t at = layer_image_place(&p->end, bytes);
    if (p->end - LAYER_STRIDE_BYTES > p->how.bytes_max || p->end > LAYER_CONTENT_BYTES_MAX) {
        return status_fail(p->msg, STATUS_LIMIT, "more than %llu MiB of changed files in the root",
                           (unsigned long long)p->how.bytes_max >> 20);
    }
    AUTO_CLOSE int fd =
        openat(directory, name_of(p, index), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return done(p, fd >= 0 && data_copy(fd, (off_t)bytes, p->how.image, (off_t)at));
}

static uint16_t id_inside(const struct packer *p, uint32_t id)
{
    return id >= p->how.first_id && id - p->how.first_id <= UINT16_MAX
               ? (uint16_t)(id - p->how.first_id)
               : 0;
}

static struct status entry_pack(struct packer *p, int directory, uint32_t index)
{
    struct layer_entry *e = entry_at(p, index);
    struct stat st;
    const int flags = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;
    TRY(done(p, fstatat(directory, name_of(p, index), &st, flags) == 0));
    if (S_ISBLK(st.st_mode) || (S_ISCHR(st.st_mode) && st.st_rdev != 0)) {
        return status_fail(p->msg, STATUS_UNSUPPORTED, "a device file in the root");
    }
    e->mode = st.st_mode;
    e->user = id_inside(p, st.st_uid);
    e->group = id_inside(p, st.st_gid);
    e->seconds = st.st_mtim.tv_sec;
    e->nanoseconds = (uint32_t)st.st_mtim.tv_nsec;
    e->bytes = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    if (st.st_nlink > 1 && !S_ISDIR(st.st_mode)) {
        TRY(first_name_find(p, index, st.st_ino));
    }
    if (S_ISLNK(st.st_mode)) {
        char target[PATH_MAX] = "";
        TRY(done(p, readlinkat(directory, name_of(p, index), target, sizeof target - 1) > 0));
        return text_add(p, target, &e->target);
    }
    return e->bytes > 0 && e->first == 0 ? content_pack(p, directory, index) : status_ok();
}

/* ---- Directories ---- */

/* Reads how overlayfs has marked a replaced or renamed directory. */
static struct status marks_read(struct packer *p, int fd, uint32_t index)
{
    char opaque = '\0', path[LAYER_REDIRECT_BYTES_MAX + 1] = "";
    TRY(done(p, fgetxattr(fd, "trusted.overlay.opaque", &opaque, 1) >= 0 || errno == ENODATA));
    TRY(done(p, fgetxattr(fd, "trusted.overlay.redirect", path, sizeof path - 1) >= 0 ||
                    errno == ENODATA));
    entry_at(p, index)->opaque = opaque == 'y';
    return path[0] != '\0' ? text_add(p, path, &entry_at(p, index)->target) : status_ok();
}

static struct status names_read(struct packer *p, int fd, uint32_t index)
{
    DIR *directory = folders_list(fd, ".");
    if (directory == NULL) {
        return done(p, false);
    }
    struct status s = status_ok();
    while (status_is_ok(s)) {
        errno = 0;
        const struct dirent *e = readdir(directory);
        if (e == NULL) {
            s = done(p, errno == 0);
            break;
        }
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            s = entry_add(p, index, e->d_name);
        }
    }
    (void)closedir(directory);
    return s;
}

static int by_name(const void *a, const void *b, void *text)
{
    const struct layer_entry *x = a, *y = b;
    return strcmp((const char *)text + x->name, (const char *)text + y->name);
}

static struct status directory_pack(struct packer *p, int fd, uint32_t index, unsigned depth)
{
    if (depth > LAYER_DEPTH_MAX) {
        return status_fail(p->msg, STATUS_UNSUPPORTED,
                           "more than %d levels of directories in the root", LAYER_DEPTH_MAX);
    }
    const uint32_t first = entries_count(p);
    TRY(names_read(p, fd, index));
    const uint32_t end = entries_count(p);
    qsort_r(entry_at(p, first), end - first, sizeof(struct layer_entry), by_name,
            p->listing.text.data);
    for (uint32_t i = first; i < end; i++) {
        TRY(entry_pack(p, fd, i));
    }
    for (uint32_t i = first; i < end; i++) {
        if (S_ISDIR(entry_at(p, i)->mode)) {
            AUTO_CLOSE int child =
                openat(fd, name_of(p, i), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
            TRY(done(p, child >= 0));
            TRY(marks_read(p, child, i));
            TRY(directory_pack(p, child, i, depth + 1));
        }
    }
    return status_ok();
}

static struct status all_pack(struct packer *p)
{
    TRY(done(p, getrandom(p->listing.uuid, LAYER_UUID_BYTES, 0) == LAYER_UUID_BYTES));
    TRY(entry_add(p, 0, ""));
    TRY(entry_pack(p, p->how.upper, 0));
    TRY(directory_pack(p, p->how.upper, 0, 0));
    return layer_image_write(p->how.image, &p->listing, p->msg);
}

struct status layer_pack(const struct layer_packing *how, struct errmsg *msg)
{
    struct packer p = {.how = *how, .msg = msg, .end = LAYER_STRIDE_BYTES};
    const struct status s = all_pack(&p);
    tdestroy(p.linked, mem_free);
    buffer_close(&p.listing.entries);
    buffer_close(&p.listing.text);
    return s;
}
