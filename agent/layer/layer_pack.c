#include "agent/layer/layer_pack.h"

#include "agent/layer/layer_view.h"
#include "common/check.h"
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
#include <unistd.h>

#define APP_NAME "app"

enum {
    COPY_BYTES = 64 << 20, /* between two checks for a cancellation */
    METADATA_BYTES = 256,  /* an estimate for one entry, without its text */
};

struct layer_packer {
    struct layer_views views;
    struct layer_packing how;
    struct errmsg *msg;
    struct layer_listing listing;
    uint64_t end; /* of the contents so far */
    void *linked; /* a tsearch(3) tree of struct linked */
};

/* A file with several names. */
struct linked {
    dev_t device;
    ino_t inode;
    uint32_t first;
};

/* Valid until the next entry is added. */
static struct layer_entry *entry_at(const struct layer_packer *p, uint32_t index)
{
    return (struct layer_entry *)(void *)p->listing.entries.data + index;
}

static uint32_t entries_count(const struct layer_packer *p)
{
    return (uint32_t)(p->listing.entries.size / sizeof(struct layer_entry));
}

static const char *name_of(const struct layer_packer *p, uint32_t index)
{
    return (const char *)p->listing.text.data + entry_at(p, index)->name;
}

static struct status done(const struct layer_packer *p, bool good)
{
    return good ? status_ok() : file_error(p->msg, "pack", "the root's files");
}

static bool is_canceled(const struct layer_packer *p)
{
    return p->how.cancel != nullptr && atomic_load(p->how.cancel);
}

static struct status too_large(const struct layer_packer *p)
{
    return status_fail(p->msg, STATUS_LIMIT, "more than %llu MiB of changed files in the root",
                       (unsigned long long)p->how.bytes_max >> 20);
}

static struct status text_add(struct layer_packer *p, const char *text, uint32_t *offset)
{
    if (p->listing.text.size + strlen(text) >= LAYER_TEXT_BYTES_MAX) {
        return status_fail(p->msg, STATUS_UNSUPPORTED, "more than %d MiB of file names in the root",
                           LAYER_TEXT_BYTES_MAX >> 20);
    }
    *offset = (uint32_t)p->listing.text.size;
    return buffer_append(&p->listing.text, text, strlen(text) + 1);
}

static struct status entry_add(struct layer_packer *p, uint32_t parent, const char *name)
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
    if (x->device != y->device) {
        return x->device < y->device ? -1 : 1;
    }
    return x->inode < y->inode ? -1 : x->inode > y->inode;
}

static struct status first_name_find(struct layer_packer *p, uint32_t index, const struct stat *st)
{
    struct linked *own = mem_dup(&(struct linked){st->st_dev, st->st_ino, index}, sizeof *own);
    struct linked **found = own != nullptr ? tsearch(own, &p->linked, by_inode) : nullptr;
    if (found != nullptr && *found == own) {
        return status_ok();
    }
    mem_free(own);
    if (found == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    entry_at(p, index)->first = (*found)->first;
    return status_ok();
}

/* Holes stay holes. */
static bool data_copy(const struct layer_packer *p, int from, off_t bytes, off_t offset)
{
    const int to = p->how.image;
    for (off_t at = 0; at < bytes && !is_canceled(p);) {
        at = lseek(from, at, SEEK_DATA);
        const off_t hole = at < 0 ? -1 : lseek(from, at, SEEK_HOLE);
        if (hole < 0) {
            return errno == ENXIO;
        }
        errno = EIO; /* for a file that has changed its size */
        if (hole > bytes || lseek(to, offset + at, SEEK_SET) < 0 ||
            sendfile(to, from, &at, (size_t)(hole - at < COPY_BYTES ? hole - at : COPY_BYTES)) <=
                0) {
            return false;
        }
    }
    return true;
}

static struct status content_pack(struct layer_packer *p, int directory, uint32_t index)
{
    const uint64_t bytes = entry_at(p, index)->bytes;
    const uint64_t at = layer_image_place(&p->end, bytes);
    if (p->end > LAYER_CONTENT_BYTES_MAX) {
        if (p->how.needed_bytes != nullptr) {
            *p->how.needed_bytes = p->end;
        }
        return too_large(p);
    }
    if (p->end - LAYER_STRIDE_BYTES > p->how.bytes_max) {
        return p->how.needed_bytes != nullptr ? status_ok() : too_large(p);
    }
    AUTO_CLOSE int fd =
        openat(directory, name_of(p, index), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return done(p, fd >= 0 && data_copy(p, fd, (off_t)bytes, (off_t)at));
}

static bool is_app(const struct layer_packer *p, uint32_t parent, const char *name)
{
    return p->how.app != nullptr && parent == 0 && strcmp(name, APP_NAME) == 0;
}

static struct status entry_pack(struct layer_packer *p, const struct layer_view *in, uint32_t index)
{
    struct layer_entry *e = entry_at(p, index);
    struct stat st = {};
    const bool app = is_app(p, e->parent, name_of(p, index));
    const int directory = app ? in->fds[0] : layer_view_find(in, name_of(p, index), &st);
    const struct host_ids ids = directory == in->fds[0] ? p->how.ids : (struct host_ids){};
    TRY(done(p, app ? fstat(*p->how.app, &st) == 0 : directory >= 0));
    if (S_ISBLK(st.st_mode) || (S_ISCHR(st.st_mode) && st.st_rdev != 0)) {
        return status_fail(p->msg, STATUS_UNSUPPORTED, "a device file in the root");
    }
    e->mode = st.st_mode;
    e->user = (uint16_t)host_ids_inside_user(ids, st.st_uid);
    e->group = (uint16_t)host_ids_inside_group(ids, st.st_gid);
    e->seconds = st.st_mtim.tv_sec;
    e->nanoseconds = (uint32_t)st.st_mtim.tv_nsec;
    e->bytes = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    if (st.st_nlink > 1 && !S_ISDIR(st.st_mode)) {
        TRY(first_name_find(p, index, &st));
    }
    if (S_ISLNK(st.st_mode)) {
        char target[PATH_MAX] = "";
        TRY(done(p, readlinkat(directory, name_of(p, index), target, sizeof target - 1) > 0));
        return text_add(p, target, &e->target);
    }
    return e->bytes > 0 && e->first == 0 ? content_pack(p, directory, index) : status_ok();
}

/* ---- Directories ---- */

/* An ordinary directory may have volumes mounted in it. */
static bool plain_is_packed(const struct layer_packer *p, int directory, const char *name)
{
    struct statx file;
    if (statx(directory, name, AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_TYPE, &file) != 0) {
        return true; /* entry_pack reports the error. */
    }
    return (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0 &&
           (!p->how.plain || S_ISREG(file.stx_mode) || S_ISDIR(file.stx_mode) ||
            S_ISLNK(file.stx_mode));
}

/* Only the top layer's entry counts. A whiteout that hides nothing is dropped, since overlayfs
 * would list it in a directory that only one layer has. */
static bool name_is_packed(const struct layer_packer *p, const struct layer_view *in, size_t layer,
                           const char *name)
{
    struct stat st;
    if (in->count == 1) {
        return !in->plain || plain_is_packed(p, in->fds[0], name);
    }
    const int top = layer_view_find(in, name, &st);
    if (top != in->fds[layer]) {
        return top < 0;
    }
    bool needed = !S_ISCHR(st.st_mode);
    for (size_t k = p->views.merged; k < in->count && !needed; k++) {
        needed = in->fds[k] >= 0 &&
                 (fstatat(in->fds[k], name, &st, AT_SYMLINK_NOFOLLOW) == 0 || errno != ENOENT);
    }
    return needed;
}

static bool is_omitted(const struct layer_packer *p, uint32_t parent, int directory,
                       const char *name)
{
    if (p->how.omitted == nullptr || p->how.plain || strcmp(name, p->how.omitted) != 0) {
        return false;
    }
    const bool in_tmp =
        parent != 0 && entry_at(p, parent)->parent == 0 && strcmp(name_of(p, parent), "tmp") == 0;
    struct stat st;
    return in_tmp && fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode);
}

static struct status names_read(struct layer_packer *p, const struct layer_view *in, size_t layer,
                                uint32_t index)
{
    DIR *directory = folders_list(in->fds[layer], ".");
    if (directory == nullptr) {
        return done(p, false);
    }
    struct status s = status_ok();
    while (status_is_ok(s)) {
        errno = 0;
        const struct dirent *e = readdir(directory);
        if (e == nullptr) {
            s = done(p, errno == 0);
            break;
        }
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 &&
            !is_app(p, index, e->d_name) && name_is_packed(p, in, layer, e->d_name) &&
            !is_omitted(p, index, in->fds[layer], e->d_name)) {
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

/* Opens the entry's directory, and records whether it was replaced or renamed. */
static struct status child_open(struct layer_packer *p, const struct layer_view *in, uint32_t index,
                                struct layer_view *out)
{
    struct layer_entry *e = entry_at(p, index);
    if (is_app(p, e->parent, name_of(p, index))) {
        *out = (struct layer_view){.count = 1, .plain = true, .opaque = true};
        out->fds[0] = fcntl(*p->how.app, F_DUPFD_CLOEXEC, 0);
        TRY(done(p, out->fds[0] >= 0));
    } else {
        TRY(done(p, layer_view_child(&p->views, in, name_of(p, index), out)));
    }
    e->opaque = out->opaque;
    return out->redirect[0] != '\0' ? text_add(p, out->redirect, &e->target) : status_ok();
}

static struct status directory_pack(struct layer_packer *p, const struct layer_view *in,
                                    uint32_t index, unsigned depth)
{
    if (depth > LAYER_DEPTH_MAX) {
        return status_fail(p->msg, STATUS_UNSUPPORTED,
                           "more than %d levels of directories in the root", LAYER_DEPTH_MAX);
    }
    const uint32_t first = entries_count(p);
    for (size_t k = 0; k < p->views.merged && k < in->count; k++) {
        TRY(in->fds[k] >= 0 ? names_read(p, in, k, index) : status_ok());
    }
    TRY(is_app(p, index, APP_NAME) ? entry_add(p, index, APP_NAME) : status_ok());
    const uint32_t end = entries_count(p);
    qsort_r(entry_at(p, first), end - first, sizeof(struct layer_entry), by_name,
            p->listing.text.data);
    for (uint32_t i = first; i < end; i++) {
        TRY(entry_pack(p, in, i));
        TRY(is_canceled(p) ? status_fail(p->msg, STATUS_CANCELED, "canceled") : status_ok());
    }
    for (uint32_t i = first; i < end; i++) {
        if (S_ISDIR(entry_at(p, i)->mode)) {
            AUTO_VIEW struct layer_view child = {};
            TRY(child_open(p, in, i, &child));
            TRY(directory_pack(p, &child, i, depth + 1));
        }
    }
    return status_ok();
}

static struct status all_pack(struct layer_packer *p)
{
    TRY(done(p, getrandom(p->listing.uuid, LAYER_UUID_BYTES, 0) == LAYER_UUID_BYTES));
    TRY(entry_add(p, 0, ""));
    TRY(entry_pack(p, &p->views.root, 0));
    TRY(directory_pack(p, &p->views.root, 0, 0));
    if (p->how.needed_bytes != nullptr) {
        *p->how.needed_bytes = p->end + (uint64_t)entries_count(p) * METADATA_BYTES +
                               3 * p->listing.text.size + 2 * LAYER_STRIDE_BYTES;
        TRY(*p->how.needed_bytes > p->how.bytes_max ? too_large(p) : status_ok());
    }
    return layer_image_write(p->how.image, &p->listing, p->msg);
}

struct status layer_pack(const struct layer_packing *how, struct errmsg *msg)
{
    struct layer_packer p = {.how = *how, .msg = msg, .end = LAYER_STRIDE_BYTES};
    CHECK(how->merged <= how->lowers_count && how->lowers_count < LAYER_VIEW_LAYERS_MAX);
    p.views.merged = 1 + how->merged;
    p.views.root = (struct layer_view){.count = 1, .fds = {how->upper}, .plain = how->plain};
    for (size_t k = 0; how->merged > 0 && k < how->lowers_count; k++) {
        p.views.root.fds[p.views.root.count++] = how->lowers[k];
    }
    const struct status s = all_pack(&p);
    tdestroy(p.linked, mem_free);
    buffer_close(&p.listing.entries);
    buffer_close(&p.listing.text);
    return s;
}
