/* The files of a writable root. Its changes become a layer at the start of the memory, and the rows
 * refer to its files by path. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/cell/common/cell.h"
#include "agent/layer/layer_pack.h"
#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/sysmacros.h>

static bool file_look(int fd, struct statx *file)
{
    return fd >= 0 &&
           statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO | STATX_MNT_ID, file) == 0;
}

bool root_files_have(const struct descriptors *all, int fd)
{
    struct statx file;
    return all->root_is_writable && file_look(fd, &file) && file.stx_mnt_id == all->root_mount;
}

/* For a file of an overlay, /proc/PID/smaps may show another device and inode than stat(2). */
static void maps_mark(const struct descriptors *all, struct tree_process *p)
{
    for (size_t i = 0; i < p->maps.count; i++) {
        struct map *m = &p->maps.items[i];
        char entry[DESCRIPTOR_ENTRY_BYTES];
        struct statx file;
        map_entry(m, entry, sizeof entry);
        AUTO_CLOSE int fd = m->inode != 0 ? proc_open(p->pid, entry, O_PATH) : -1;
        if (file_look(fd, &file) && file.stx_mnt_id == all->root_mount) {
            m->in_writable_root = true;
            m->device = makedev(file.stx_dev_major, file.stx_dev_minor);
            m->inode = file.stx_ino;
        }
    }
}

/* The parent of process 1 is the supervisor. */
static struct status upper_open(pid_t pid, int *fd, struct errmsg *msg)
{
    struct buffer text = {};
    char entry[DESCRIPTOR_ENTRY_BYTES];
    struct status s = proc_read(pid, "status", &text, msg);
    const char *parent = status_is_ok(s) ? proc_find((const char *)text.data, "PPid") : nullptr;
    if (parent != nullptr) {
        (void)snprintf(entry, sizeof entry, "fd/%d", CELL_UPPER_FD);
        *fd = proc_open((pid_t)strtol(parent, nullptr, 10), entry, O_RDONLY | O_DIRECTORY);
        s = *fd >= 0 ? s : file_error(msg, "open", "the root's upper directory");
    }
    buffer_close(&text);
    return s;
}

struct status root_files_ids(pid_t pid, struct host_ids *out, struct errmsg *msg)
{
    struct buffer text = {};
    struct host_ids ids = {};
    AUTO_CLOSE int upper = -1;
    struct status s = proc_read(pid, "uid_map", &text, msg);
    if (status_is_ok(s) && sscanf((const char *)text.data, " 0 %u", &ids.first) != 1) {
        s = status_fail(msg, STATUS_IO, "the cell has no user 0");
    }
    buffer_close(&text);
    TRY(s);
    TRY(upper_open(pid, &upper, msg));
    TRY(host_ids_recall(upper, &ids) ? status_ok() : file_error(msg, "read", "the root's users"));
    *out = ids;
    return status_ok();
}

struct status root_files_write(struct descriptors *all, struct host_ids ids, struct errmsg *msg)
{
    struct statx top;
    AUTO_CLOSE int root = proc_open(all->pid, "root", O_PATH);
    if (!file_look(root, &top)) {
        return file_error(msg, "open", "the root");
    }
    all->root_is_writable = true;
    all->root_mount = top.stx_mnt_id;
    for (size_t i = 0; i < all->tree->count; i++) {
        maps_mark(all, &all->tree->items[i]);
    }
    AUTO_CLOSE int upper = -1;
    TRY(upper_open(all->pid, &upper, msg));
    const struct layer_packing how = {
        .upper = upper, .image = all->memory->fd, .ids = ids, .bytes_max = all->memory->left};
    const struct status s = layer_pack(&how, msg);
    if (s.code == STATUS_LIMIT) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "more than %llu MiB of changed files in the root; put large files into "
                           "the image or a volume",
                           (unsigned long long)how.bytes_max >> 20);
    }
    return status_is_ok(s) ? memory_adopt(all->memory, msg) : s;
}
