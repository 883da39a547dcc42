/* Who has which descriptor. Two numbers, in one process or in two, may stand for one open file,
 * with one position and one set of flags: it is made once. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <linux/kcmp.h>

/* ---- The lists ---- */

static uint64_t number_of(const char *text, const char *key, int base)
{
    const char *at = proc_find(text, key);
    return at != nullptr ? strtoull(at, nullptr, base) : 0;
}

/* A database is empty until its first write. Then its name gives it away, or the way in which
 * SQLite creates it. */
static bool is_new_database(const struct descriptor *d, const struct stat *file)
{
    const char *suffix = strrchr(d->link, '.');
    return ((d->flags & O_NOFOLLOW) != 0 && (file->st_mode & 0777) == 0644) ||
           (suffix != nullptr &&
            (strcmp(suffix, ".db") == 0 || strncmp(suffix, ".sqlite", 7) == 0));
}

/* SQLite does not write to a database whose inode number has changed, as it does in a restore. */
static bool is_writable_database(const struct descriptor *d)
{
    static const char magic[] = "SQLite format 3";
    char head[sizeof magic];
    struct stat file;
    if ((d->flags & O_ACCMODE) != O_RDWR) {
        return false;
    }
    AUTO_CLOSE int path = proc_open(d->holder->pid, d->entry, O_PATH);
    if (d->link[0] != '/' || path < 0 || fstat(path, &file) != 0 || !S_ISREG(file.st_mode) ||
        file.st_nlink == 0) {
        return false;
    }
    if (file.st_size == 0) {
        return is_new_database(d, &file);
    }
    AUTO_CLOSE int fd = descriptor_borrow(d);
    return fd >= 0 && pread(fd, head, sizeof head, 0) == sizeof head &&
           memcmp(head, magic, sizeof magic) == 0;
}

static struct status read_one(const struct tree_process *holder, uint32_t fd, struct descriptor *d,
                              struct errmsg *msg)
{
    char name[32];
    struct buffer text = {};
    *d = (struct descriptor){.fd = fd, .there = fd, .holder = holder};
    (void)snprintf(d->entry, sizeof d->entry, "fd/%u", fd);
    TRY(proc_link(holder->pid, d->entry, d->link, sizeof d->link, msg));
    (void)snprintf(name, sizeof name, "fdinfo/%u", fd);
    struct status s = proc_read(holder->pid, name, &text, msg);
    if (status_is_ok(s)) {
        const char *info = (const char *)text.data;
        uint32_t flags = (uint32_t)number_of(info, "flags", 8);
        if ((flags & O_TMPFILE) == O_TMPFILE) {
            flags &= ~(uint32_t)O_TMPFILE; /* It says how the file was made, for good. */
        }
        d->flags = flags & ~(uint32_t)O_CLOEXEC;
        d->position = number_of(info, "pos", 10);
        d->inode = number_of(info, "ino", 10);
        d->row = (struct snapshot_descriptor){
            .fd = fd, .flags = d->flags, .close_on_exec = (flags & O_CLOEXEC) != 0 ? 1 : 0};
        if (is_writable_database(d)) {
            s = tree_blame(
                holder,
                status_fail(msg, STATUS_UNSUPPORTED,
                            "a SQLite database open for writing, %.80s; close it in "
                            "before_snapshot and open it in after_restore, or open it with mode=ro",
                            d->link),
                msg);
        } else if (proc_find(info, "lock") != nullptr) {
            s = descriptor_refuse(d, "a locked file", msg);
        } else if ((flags & O_ASYNC) != 0) {
            s = descriptor_refuse(d, "a descriptor that sends signals", msg);
        }
    }
    buffer_close(&text);
    return s;
}

static int by_number(const void *a, const void *b)
{
    const struct descriptor *x = a;
    const struct descriptor *y = b;
    return x->fd < y->fd ? -1 : x->fd > y->fd;
}

/* Room for one more; NULL and a reason. */
static struct descriptor *grow(struct descriptors *all, struct status *s, struct errmsg *msg)
{
    if (all->count == SNAPSHOT_DESCRIPTORS_MAX) {
        *s = status_fail(msg, STATUS_UNSUPPORTED, "more than %d descriptors",
                         SNAPSHOT_DESCRIPTORS_MAX);
        return nullptr;
    }
    struct descriptor *grown = mem_grow(all->items, all->count, &all->capacity, sizeof *all->items);
    if (grown == nullptr) {
        *s = status_fail(msg, STATUS_NOMEM, "descriptors");
        return nullptr;
    }
    all->items = grown;
    return &grown[all->count++];
}

static struct status read_list(struct descriptors *all, const struct tree_process *holder,
                               struct errmsg *msg)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%d/fd", (int)holder->pid);
    DIR *folder = opendir(path);
    if (folder == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    struct status s = status_ok();
    for (struct dirent *e = readdir(folder); e != nullptr && status_is_ok(s); e = readdir(folder)) {
        if (e->d_name[0] < '0' || e->d_name[0] > '9') {
            continue;
        }
        struct descriptor *d = grow(all, &s, msg);
        if (d != nullptr) {
            s = read_one(holder, (uint32_t)strtoul(e->d_name, nullptr, 10), d, msg);
        }
    }
    (void)closedir(folder);
    if (all->count > 0) {
        qsort(all->items, all->count, sizeof *all->items, by_number);
    }
    return s;
}

/* ---- What is shared ---- */

bool descriptor_leads_to(const struct descriptor *d, dev_t device, uint64_t inode)
{
    char path[64];
    struct stat file;
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)d->holder->pid, d->entry);
    return d->inode == inode && stat(path, &file) == 0 && file.st_dev == device;
}

bool descriptor_is_same(const struct descriptor *a, const struct descriptor *b)
{
    return a->inode == b->inode && a->flags == b->flags && strcmp(a->link, b->link) == 0 &&
           syscall(SYS_kcmp, a->holder->pid, b->holder->pid, KCMP_FILE, (unsigned long)a->there,
                   (unsigned long)b->there) == 0;
}

struct status descriptor_add_common(struct descriptors *all, const struct descriptor *d,
                                    struct descriptor **added, struct errmsg *msg)
{
    struct status s = status_ok();
    struct descriptor *item = grow(all, &s, msg);
    if (item == nullptr) {
        return s;
    }
    if (all->common_next > SNAPSHOT_DESCRIPTOR_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a descriptor with a very high number");
    }
    *item = *d;
    item->fd = all->common_next++;
    if (all->draft->header.common_fd == 0) {
        all->draft->header.common_fd = item->fd; /* Process 1 is alone. */
    }
    item->common_fd = item->fd;
    item->row.fd = item->fd;
    item->row.close_on_exec = 1;
    *added = item;
    return status_ok();
}

struct status descriptor_lend(struct descriptors *all, size_t index, uint32_t *common_fd,
                              struct errmsg *msg)
{
    if (all->items[index].common_fd == 0) {
        const struct descriptor *own = &all->items[index];
        struct descriptor copy = {.holder = own->holder, .there = own->there, .done = true};
        struct descriptor *added = nullptr;
        copy.row.kind = SNAPSHOT_FD_COPY;
        copy.row.other = own->fd;
        TRY(descriptor_add_common(all, &copy, &added, msg));
        all->items[index].common_fd = added->fd;
    }
    *common_fd = all->items[index].common_fd;
    return status_ok();
}

/* Where a child takes its descriptor from: what somebody before it has too, or a new one. */
static struct status find_common(struct descriptors *all, const struct descriptor *d,
                                 uint32_t *common_fd, struct errmsg *msg)
{
    for (size_t i = 0; i < all->count; i++) {
        if (descriptor_is_same(&all->items[i], d)) {
            return descriptor_lend(all, i, common_fd, msg);
        }
    }
    struct descriptor *added = nullptr;
    TRY(descriptor_add_common(all, d, &added, msg));
    *common_fd = added->fd;
    return status_ok();
}

static struct status child_write(struct descriptors *all, struct tree_process *p,
                                 const struct descriptors *list, struct errmsg *msg)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct descriptor *d = &list->items[i];
        struct snapshot_descriptor row = {
            .fd = d->fd, .kind = SNAPSHOT_FD_COMMON, .close_on_exec = d->row.close_on_exec};
        TRY(find_common(all, d, &row.other, msg));
        TRY(snapshot_draft_add(&p->draft, SNAPSHOT_DESCRIPTORS, &row, sizeof row));
    }
    return status_ok();
}

static struct status read_all(struct descriptors *all, struct descriptors lists[],
                              struct errmsg *msg)
{
    struct tree *t = all->tree;
    uint32_t above = SNAPSHOT_DESCRIPTOR_FIRST;
    for (size_t i = 0; i < t->count; i++) {
        struct descriptors *list = i == 0 ? all : &lists[i];
        if (tree_has_ended(&t->items[i])) {
            continue;
        }
        TRY(read_list(list, &t->items[i], msg));
        if (list->count > 0 && list->items[list->count - 1].fd >= above) {
            above = list->items[list->count - 1].fd + 1;
        }
    }
    all->common_next = above;
    for (size_t i = 0; i < t->count; i++) {
        t->items[i].draft.header.common_fd = t->count > 1 ? above : 0;
        if (i > 0) {
            TRY(child_write(all, &t->items[i], &lists[i], msg));
        }
    }
    return status_ok();
}

struct status descriptors_open(struct descriptors *all, struct tree *t, struct memory *to,
                               struct errmsg *msg)
{
    *all = (struct descriptors){.tree = t,
                                .pid = t->items[0].pid,
                                .draft = &t->items[0].draft,
                                .memory = to,
                                .diag_fd = -1};
    struct descriptors *lists = mem_zalloc(t->count, sizeof *lists);
    if (lists == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "descriptors");
    }
    struct status s = read_all(all, lists, msg);
    for (size_t i = 0; i < t->count; i++) {
        mem_free(lists[i].items);
    }
    mem_free(lists);
    return s;
}

void descriptors_close(struct descriptors *all)
{
    cleanup_close(&all->diag_fd);
    mem_free(all->items);
    mem_free(all->expected);
    *all = (struct descriptors){.diag_fd = -1};
}
