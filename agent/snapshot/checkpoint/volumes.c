/* Files that a snapshot refers to, instead of copying them.
 *
 * Of a file in a cache or directory, it has the path, size and times, and is stale if these differ.
 * Of a file in a layer, an image or a writable root, it has only the path: the revision or the
 * snapshot determines the content, but times, devices and inode numbers can differ between cells
 * and nodes. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/cell/common/lookup_log.h"
#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"
#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* Smaller maps are copied: each file that is mapped again takes a descriptor during the restore. */
enum { MAP_BYTES_MIN = 256 << 10 };
/* Further files are copied too, since a cell begins with a limit of 1,024 descriptors. */
enum { LENT_FD_MAX = 1000 };
enum { EXPECTED_SLOTS = 2 * SNAPSHOT_EXPECTED_MAX };
/* Where a cell has files of the node, also with an image: the runners, the GPU driver, settings. */
static const char *const node_folders[] = {"/opt/skep", "/run", "/etc"};

static const char *immutable_folder(const char *argument)
{
    const size_t size = strlen(SNAPSHOT_IMMUTABLE_PREFIX);
    return strncmp(argument, SNAPSHOT_IMMUTABLE_PREFIX, size) == 0 ? argument + size : nullptr;
}

static bool in_immutable_folder(const struct descriptors *all, const char *path)
{
    for (size_t i = 0; i < countof(node_folders); i++) {
        if (path_is_within(path, node_folders[i])) {
            return false;
        }
    }
    for (char *const *v = all->volumes; v != nullptr && *v != nullptr; v++) {
        const char *folder = immutable_folder(*v);
        if (folder != nullptr && path_is_below(path, strcmp(folder, "/") == 0 ? "" : folder)) {
            return true;
        }
    }
    return false;
}

static const char *volume_of(const struct descriptors *all, const char *path)
{
    for (char *const *v = all->volumes; v != nullptr && *v != nullptr; v++) {
        const char *mount = *v + strcspn(*v, "/");
        if (immutable_folder(*v) == nullptr && path_is_within(path, mount)) {
            return mount;
        }
    }
    return nullptr;
}

bool volumes_have_scratch(const struct descriptors *all, const char *path)
{
    const char *volume = volume_of(all, path != nullptr ? path : SNAPSHOT_SCRATCH);
    return volume != nullptr && strcmp(volume, SNAPSHOT_SCRATCH) == 0;
}

static bool stays(const struct descriptors *all, const char *path)
{
    return volume_of(all, path) != nullptr && !volumes_have_scratch(all, path);
}

static const char *text_at(const struct descriptors *all, uint32_t offset)
{
    return (const char *)all->draft->sections[SNAPSHOT_TEXT].data + offset;
}

bool volumes_are_watched(const struct descriptors *all, const char *path)
{
    for (char *const *v = all->volumes; v != nullptr && *v != nullptr; v++) {
        const char *mount = strchrnul(*v, '/'), *mark = strstr(*v, SNAPSHOT_WATCHED_PREFIX);
        if (mark != nullptr && mark < mount && (path == nullptr || path_is_within(path, mount))) {
            return true;
        }
    }
    return false;
}

static uint64_t time_ns(struct timespec time)
{
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

/* Returns the slot of that path's row, or a free one. */
static uint32_t *expected_find(const struct descriptors *all, const char *path)
{
    const struct snapshot_file *rows = (const void *)all->draft->sections[SNAPSHOT_FILES].data;
    size_t at = lookup_hash(path) % EXPECTED_SLOTS;
    while (all->expected[at] != 0 &&
           strcmp(text_at(all, rows[all->expected[at] - 1].path), path) != 0) {
        at = (at + 1) % EXPECTED_SLOTS;
    }
    return &all->expected[at];
}

struct status volumes_expect(struct descriptors *all, const char *path, const struct stat *file,
                             enum snapshot_expected expected, struct errmsg *msg)
{
    if (!stays(all, path) || S_ISSOCK(file->st_mode) || S_ISCHR(file->st_mode) ||
        S_ISBLK(file->st_mode)) {
        return status_ok();
    }
    if (all->expected == nullptr &&
        (all->expected = mem_zalloc(EXPECTED_SLOTS, sizeof *all->expected)) == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    struct snapshot_file row = {
        .mode = expected == SNAPSHOT_EXPECTED_MISSING ? S_IFREG : file->st_mode,
        .expected = expected,
        .status_ns = time_ns(file->st_ctim),
        .bytes = (uint64_t)file->st_size,
        .changed_ns = time_ns(file->st_mtim),
    };
    const struct buffer *section = &all->draft->sections[SNAPSHOT_FILES];
    uint32_t *slot = expected_find(all, path);
    if (*slot != 0) {
        struct snapshot_file *known = (struct snapshot_file *)(void *)section->data + *slot - 1;
        row.path = known->path;
        *known = known->expected == SNAPSHOT_EXPECTED_TYPE ? row : *known;
        return status_ok();
    }
    if (all->expected_count == SNAPSHOT_EXPECTED_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the code uses more than %d files of volumes while it loads; put them "
                           "into an archive, or read them in after_restore",
                           SNAPSHOT_EXPECTED_MAX);
    }
    TRY(snapshot_draft_text(all->draft, path, &row.path));
    TRY(snapshot_draft_add(all->draft, SNAPSHOT_FILES, &row, sizeof row));
    *slot = (uint32_t)(section->size / sizeof row);
    all->expected_count++;
    return status_ok();
}

/* Returns the number under which process 1 opens the file for all maps of it, or 0. */
static struct status file_lend(struct descriptors *all, const char *path, uint32_t *fd,
                               struct errmsg *msg)
{
    for (const struct descriptor *d = all->items; d < all->items + all->count; d++) {
        if (d->done && d->row.kind == SNAPSHOT_FD_FILE && strcmp(d->link, path) == 0) {
            *fd = d->common_fd;
            return status_ok();
        }
    }
    if (all->common_next > LENT_FD_MAX) {
        *fd = 0;
        return status_ok();
    }
    struct descriptor *added = nullptr;
    struct descriptor d = {.holder = all->tree->items, .done = true};
    d.row = (struct snapshot_descriptor){.kind = SNAPSHOT_FD_FILE, .flags = O_RDONLY};
    (void)snprintf(d.link, sizeof d.link, "%s", path);
    TRY(snapshot_draft_text(all->draft, path, &d.row.text));
    TRY(descriptor_add_common(all, &d, &added, msg));
    *fd = added->common_fd;
    return status_ok();
}

/* Shares are stored by address, and those of shared memory have their rows already. */
static struct status share_insert(struct tree_process *p, const struct snapshot_share *row)
{
    struct buffer *section = &p->draft.sections[SNAPSHOT_SHARES];
    TRY(snapshot_draft_add(&p->draft, SNAPSHOT_SHARES, row, sizeof *row));
    struct snapshot_share *rows = (void *)section->data;
    size_t at = section->size / sizeof *rows - 1;
    for (; at > 0 && rows[at - 1].start > row->start; at--) {
        rows[at] = rows[at - 1];
    }
    rows[at] = *row;
    return status_ok();
}

/* Leaves out what is mounted into an image: writable directories, and single files of the node. */
static bool is_immutable(int fd)
{
    struct statvfs mount;
    struct statx file;
    return fstatvfs(fd, &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0 &&
           statx(fd, "", AT_EMPTY_PATH, STATX_MODE, &file) == 0 &&
           (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0;
}

/* Whether a restore finds the map's file at the path that fd was opened by. It cannot open a
 * program that the function may only execute. */
static bool is_found_again(const struct descriptors *all, const struct map *m, const char *path,
                           int fd, const struct stat *file)
{
    if (!m->in_writable_root && stays(all, path)) {
        return file->st_ino == m->inode;
    }
    if ((file->st_mode & (S_IROTH | S_IXOTH)) == S_IXOTH) {
        return false;
    }
    return m->in_writable_root ? file->st_ino == m->inode && file->st_dev == m->device
                               : is_immutable(fd);
}

static struct status part_write(struct descriptors *all, struct tree_process *p, struct map *m,
                                const char *path, struct errmsg *msg)
{
    const bool changes = m->shared ? (m->protection & PROT_WRITE) != 0 : m->has_own_pages;
    if (changes || m->foreign || m->watched || m->end - m->start < MAP_BYTES_MIN) {
        return status_ok();
    }
    struct snapshot_share row = {
        .start = m->start,
        .end = m->end,
        .offset = m->offset,
        .protection = m->protection,
        .flags = (uint16_t)(map_flags(m) | (m->shared ? 0 : SNAPSHOT_SHARE_PRIVATE)),
    };
    TRY(file_lend(all, path, &row.fd, msg));
    m->is_written = row.fd != 0;
    return m->is_written ? share_insert(p, &row) : status_ok();
}

/* What is left unwritten here is copied or refused like any other map: a file that is no longer at
 * its path, pages that the process has changed, a writable shared map.
 * The map becomes *parts maps. */
static struct status map_write(struct descriptors *all, struct tree_process *p, size_t index,
                               size_t *parts, struct errmsg *msg)
{
    const struct map *m = &p->maps.items[index];
    *parts = 1;
    if (m->inode == 0 || m->is_written ||
        !(m->in_writable_root || stays(all, m->path) || in_immutable_folder(all, m->path))) {
        return status_ok();
    }
    char entry[DESCRIPTOR_ENTRY_BYTES], path[SNAPSHOT_PATH_BYTES_MAX];
    struct stat file;
    map_entry(m, entry, sizeof entry);
    TRY(proc_link(p->pid, entry, path, sizeof path, msg));
    AUTO_CLOSE int fd = proc_open_inside(p->pid, path);
    if (fd < 0 || fstat(fd, &file) != 0 || !S_ISREG(file.st_mode) ||
        !is_found_again(all, m, path, fd, &file)) {
        return status_ok();
    }
    TRY(volumes_expect(all, path, &file, SNAPSHOT_EXPECTED_FILE, msg));
    if (!m->shared && m->has_own_pages && m->end - m->start > MAP_BYTES_MIN) {
        TRY(maps_split(&p->maps, index, p->pid, MAP_BYTES_MIN, parts, msg));
    }
    for (size_t i = index; i < index + *parts; i++) {
        TRY(part_write(all, p, &p->maps.items[i], path, msg));
    }
    return status_ok();
}

/* The process may rely on any file that it has put into a cache, so a new cache of that name makes
 * the snapshot stale. */
static struct status cache_expect(struct descriptors *all, const char *path, struct errmsg *msg)
{
    struct statx top;
    AUTO_CLOSE int fd = proc_open_inside(all->pid, path);
    if (fd < 0 || statx(fd, "", AT_EMPTY_PATH, STATX_BTIME, &top) != 0) {
        return status_fail(msg, STATUS_IO, "the cache at %s: %s", path, strerror(errno));
    }
    struct snapshot_file row = {
        .mode = S_IFDIR,
        .expected = SNAPSHOT_EXPECTED_CACHE,
        .changed_ns = (uint64_t)top.stx_btime.tv_sec * 1000000000 + top.stx_btime.tv_nsec,
    };
    TRY(snapshot_draft_text(all->draft, path, &row.path));
    return snapshot_draft_add(all->draft, SNAPSHOT_FILES, &row, sizeof row);
}

struct status volumes_map(struct descriptors *all, struct errmsg *msg)
{
    for (char *const *v = all->volumes; v != nullptr && *v != nullptr; v++) {
        if (strncmp(*v, SNAPSHOT_CACHE_PREFIX, strlen(SNAPSHOT_CACHE_PREFIX)) == 0) {
            TRY(cache_expect(all, strchrnul(*v, '/'), msg));
        }
    }
    for (struct tree_process *p = all->tree->items; p < all->tree->items + all->tree->count; p++) {
        for (size_t i = 0, parts = 1; i < p->maps.count; i += parts) {
            TRY(tree_blame(p, map_write(all, p, i, &parts, msg), msg));
        }
    }
    return status_ok();
}
