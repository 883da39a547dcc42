#include "cli/image/tree_drain.h"

#include "common/arena.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/erofs.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { FILE_BYTES_MIN = 256 << 10, SPARE_PART = 8 };

struct drained_file {
    struct drained_file *next;
    const char *path;
    struct file_owner owner;
    int watch;
    bool deleted;
};

struct tree_drain {
    struct arena arena;
    struct owners *owners;
    struct drained_file *files; /* the large files that have one name */
    uint64_t packed_bytes;      /* an estimate for the whole tree */
    size_t large_names;         /* the names of all large files */
    int events, stop;
    pthread_t thread;
};

static void drain_free(struct tree_drain *d)
{
    cleanup_close(&d->events);
    cleanup_close(&d->stop);
    arena_close(&d->arena);
    mem_free(d);
}

static void file_add(struct tree_drain *d, const FTSENT *e)
{
    const struct file_owner *owner = owners_find(d->owners, e->fts_statp);
    if (owner == nullptr) {
        return;
    }
    struct drained_file *f = mem_must(arena_alloc(&d->arena, sizeof *f));
    *f = (struct drained_file){.next = d->files,
                               .path = mem_must(arena_text(&d->arena, e->fts_path, e->fts_pathlen)),
                               .owner = *owner};
    d->files = f;
}

static void files_collect(struct tree_drain *d, const char *tree)
{
    char *const roots[] = {(char *)(uintptr_t)tree, nullptr};
    FTS *walk = mem_must(fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, nullptr));
    for (const FTSENT *e; (e = fts_read(walk)) != nullptr;) {
        if (e->fts_info != FTS_F) {
            continue;
        }
        const struct stat *st = e->fts_statp;
        d->packed_bytes += (uint64_t)st->st_size / st->st_nlink + EROFS_BLOCK_BYTES;
        d->large_names += st->st_size >= FILE_BYTES_MIN;
        if (st->st_size >= FILE_BYTES_MIN && st->st_nlink == 1) {
            file_add(d, e);
        }
    }
    (void)fts_close(walk);
}

static bool disk_is_short(const char *tree, uint64_t bytes)
{
    struct statvfs disk;
    return statvfs(tree, &disk) == 0 &&
           (uint64_t)disk.f_bavail * disk.f_frsize < bytes + bytes / SPARE_PART;
}

static void file_delete(struct tree_drain *d, int watch)
{
    for (struct drained_file *f = d->files; f != nullptr; f = f->next) {
        if (f->watch == watch) {
            f->deleted = unlink(f->path) == 0;
            return;
        }
    }
}

/* The event of a watched file has no name, so all events have one size. */
static void *drain_run(void *data)
{
    struct tree_drain *d = data;
    struct pollfd waited[] = {{.fd = d->events, .events = POLLIN},
                              {.fd = d->stop, .events = POLLIN}};
    while (waited[1].revents == 0 && (poll(waited, 2, -1) >= 0 || errno == EINTR)) {
        struct inotify_event event;
        while (read(d->events, &event, sizeof event) == sizeof event) {
            if ((event.mask & IN_CLOSE_NOWRITE) != 0) {
                file_delete(d, event.wd);
            }
        }
    }
    return nullptr;
}

/* A file beyond the user's limit of watches stays. */
static bool watching_start(struct tree_drain *d)
{
    d->events = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    d->stop = eventfd(0, EFD_CLOEXEC);
    if (d->events < 0 || d->stop < 0) {
        return false;
    }
    for (struct drained_file *f = d->files; f != nullptr; f = f->next) {
        f->watch = inotify_add_watch(d->events, f->path, IN_CLOSE_NOWRITE | IN_ONESHOT);
    }
    return pthread_create(&d->thread, nullptr, drain_run, d) == 0;
}

struct tree_drain *tree_drain_start(const char *tree, struct owners *owners)
{
    if (owners == nullptr) {
        return nullptr;
    }
    struct tree_drain *d = mem_zalloc(1, sizeof *d);
    if (d == nullptr) {
        return nullptr;
    }
    *d = (struct tree_drain){
        .arena = {.bytes_max = SIZE_MAX / 2}, .owners = owners, .events = -1, .stop = -1};
    files_collect(d, tree);
    if (!disk_is_short(tree, d->packed_bytes) || !watching_start(d)) {
        drain_free(d);
        return nullptr;
    }
    return d;
}

static struct status deleted_replace(const struct tree_drain *d, struct errmsg *msg)
{
    for (const struct drained_file *f = d->files; f != nullptr; f = f->next) {
        if (!f->deleted) {
            continue;
        }
        AUTO_CLOSE int fd = open(f->path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (fd < 0) {
            return file_error(msg, "create", "a temporary file");
        }
        TRY(owners_put(d->owners, AT_FDCWD, f->path, f->owner, msg));
    }
    return status_ok();
}

struct tree_census {
    struct erofs image;
    size_t large_names;
};

/* The unpacker has bounded the depth. */
static struct status entry_count(void *data, const char *, const struct erofs_inode *n)
{
    struct tree_census *c = data;
    c->large_names += S_ISREG(n->mode) && n->bytes >= FILE_BYTES_MIN;
    return S_ISDIR(n->mode) ? erofs_list(&c->image, n, entry_count, c) : status_ok();
}

/* mkfs.erofs cannot notice a file that was deleted before it listed the directory. */
static struct status image_check(const struct tree_drain *d, const char *image, struct errmsg *msg)
{
    struct tree_census c = {.large_names = 0};
    struct erofs_inode root = {};
    AUTO_CLOSE int fd = open(image, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return file_error(msg, "open", image);
    }
    TRY(erofs_open(&c.image, fd, &root, msg));
    TRY(erofs_list(&c.image, &root, entry_count, &c));
    if (c.large_names != d->large_names) {
        return status_fail(msg, STATUS_CONFLICT,
                           "another program, such as a virus scanner, read the unpacked image "
                           "while it was packed; try again, or free as much disk space as the "
                           "image's size");
    }
    return status_ok();
}

static struct status packed_finish(const struct tree_drain *d, const char *image,
                                   struct errmsg *msg)
{
    TRY(image_check(d, image, msg));
    return deleted_replace(d, msg);
}

struct status tree_drain_finish(struct tree_drain *d, const char *image, struct errmsg *msg)
{
    if (d == nullptr) {
        return status_ok();
    }
    CHECK(eventfd_write(d->stop, 1) == 0);
    CHECK(pthread_join(d->thread, nullptr) == 0);
    const struct status s = image != nullptr ? packed_finish(d, image, msg) : status_ok();
    drain_free(d);
    return s;
}
