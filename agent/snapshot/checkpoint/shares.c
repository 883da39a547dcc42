/* Shared memory that can be reached in more than one way: it is mapped elsewhere too, it has a
 * descriptor, or a name. Each is a file, which process 1 makes once, and from which all map it.
 * What nobody else can reach is memory like any other (maps.c). */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/snapshot/checkpoint/proc.h"

#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* The memory file systems of the cell, its scratch disk, its writable root, and those of the
 * kernel. */
static bool is_memory(const struct descriptors *all, const struct map *m)
{
    static const char *const places[] = {"/dev/zero (deleted)", "/memfd:", "/dev/shm/", "/tmp/"};
    bool is = m->in_writable_root ||
              (volumes_have_scratch(all, m->path) && strstr(m->path, " (deleted)") == nullptr);
    for (size_t i = 0; i < countof(places); i++) {
        is |= strncmp(m->path, places[i], strlen(places[i])) == 0;
    }
    /* The window is the restorer's own. */
    return is && m->shared && m->inode != 0 &&
           (m->end <= SNAPSHOT_WINDOW_START || m->start >= SNAPSHOT_WINDOW_END);
}

static bool is_same_file(const struct map *a, const struct map *b)
{
    return a->shared && b->shared && a->inode == b->inode && a->device == b->device;
}

static bool overlap(const struct map *a, const struct map *b)
{
    return a->offset < b->offset + (b->end - b->start) &&
           b->offset < a->offset + (a->end - a->start);
}

/* By another process, or by this one at another address. */
static bool is_mapped_elsewhere(const struct tree *t, const struct tree_process *p,
                                const struct map *m)
{
    for (const struct tree_process *o = t->items; o < t->items + t->count; o++) {
        for (size_t i = 0; i < o->maps.count; i++) {
            const struct map *other = &o->maps.items[i];
            if (is_same_file(other, m) && (o != p || (other != m && overlap(other, m)))) {
                return true;
            }
        }
    }
    return false;
}

/* The descriptor from which the map can be made; count: there is none. *known: one leads there. */
static size_t find(const struct descriptors *all, const struct map *m, bool *known)
{
    *known = false;
    for (size_t i = 0; i < all->count; i++) {
        const struct descriptor *d = &all->items[i];
        uint32_t access = d->flags & O_ACCMODE;
        if (!descriptor_leads_to(d, m->device, m->inode)) {
            continue;
        }
        *known = true;
        if (access == O_RDWR || (access == O_RDONLY && !m->may_write)) {
            return i;
        }
    }
    return all->count;
}

/* Whether others can open the file by a name. The map may show another one that is gone:
 * sem_open(3) makes a semaphore under a name of its own first. */
static bool has_name(const struct tree_process *p, const struct map *m)
{
    char entry[DESCRIPTOR_ENTRY_BYTES];
    char path[64];
    struct stat file;
    map_entry(m, entry, sizeof entry);
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)p->pid, entry);
    return stat(path, &file) == 0 && file.st_nlink > 0;
}

static struct status add(struct descriptors *all, const struct tree_process *p, const struct map *m,
                         bool named, struct errmsg *msg)
{
    struct descriptor *added = nullptr;
    struct descriptor d = {
        .holder = p, .flags = m->may_write ? O_RDWR : O_RDONLY, .inode = m->inode};
    d.row.flags = d.flags;
    map_entry(m, d.entry, sizeof d.entry);
    (void)snprintf(d.link, sizeof d.link, "%s", m->path);
    if (m->in_writable_root) {
        TRY(proc_link(p->pid, d.entry, d.link, sizeof d.link, msg));
    } else if (named && !tmp_find(all, m->device, m->inode, d.link, sizeof d.link)) {
        return status_fail(msg, STATUS_UNSUPPORTED, "shared memory whose file is elsewhere (%s)",
                           m->path);
    }
    return descriptor_add_common(all, &d, &added, msg);
}

static struct status share_write(struct descriptors *all, struct tree_process *p, struct map *m,
                                 struct errmsg *msg)
{
    bool known = false;
    bool named = has_name(p, m);
    size_t index = find(all, m, &known);
    if (!known && !named && !m->in_writable_root && !is_mapped_elsewhere(all->tree, p, m)) {
        return status_ok();
    }
    struct snapshot_share row = {
        .start = m->start,
        .end = m->end,
        .offset = m->offset,
        .protection = m->protection,
        .flags = map_flags(m),
    };
    TRY(index == all->count ? add(all, p, m, named, msg) : status_ok());
    TRY(descriptor_lend(all, index, &row.fd, msg));
    m->is_written = true;
    return snapshot_draft_add(&p->draft, SNAPSHOT_SHARES, &row, sizeof row);
}

struct status descriptors_share(struct descriptors *all, struct errmsg *msg)
{
    for (size_t i = 0; i < all->tree->count; i++) {
        struct tree_process *p = &all->tree->items[i];
        for (size_t k = 0; k < p->maps.count; k++) {
            struct map *m = &p->maps.items[k];
            TRY(is_memory(all, m) ? tree_blame(p, share_write(all, p, m, msg), msg) : status_ok());
        }
    }
    return status_ok();
}
