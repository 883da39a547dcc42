#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/folders.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <linux/kcmp.h>

struct status descriptor_refuse(const struct descriptor *d, const char *what, struct errmsg *msg)
{
    return tree_blame(
        d->holder, status_fail(msg, STATUS_UNSUPPORTED, "%s (descriptor %u)", what, d->there), msg);
}

int descriptor_borrow(const struct descriptor *d)
{
    AUTO_CLOSE int process = (int)syscall(SYS_pidfd_open, d->holder->pid, 0U);
    return process < 0 ? -1 : (int)syscall(SYS_pidfd_getfd, process, (int)d->there, 0U);
}

static uint64_t number_of(const char *text, const char *key, int base)
{
    const char *at = proc_find(text, key);
    return at != nullptr ? strtoull(at, nullptr, base) : 0;
}

/* ---- Files ---- */

/* A restored process opens the path again: it must lead to the same file. */
static struct status check_path(const struct descriptors *all, const struct descriptor *d,
                                const struct stat *file, struct errmsg *msg)
{
    if (!proc_path_leads_to(all->pid, d->link, file->st_dev, file->st_ino)) {
        char what[ERRMSG_BYTES_MAX];
        (void)snprintf(what, sizeof what, "a file that is no longer at its path, %s", d->link);
        return descriptor_refuse(d, what, msg);
    }
    return status_ok();
}

static struct status content_write(struct descriptors *all, struct descriptor *d, uint64_t bytes,
                                   struct errmsg *msg)
{
    /* Opened anew: the process's own descriptor may not allow reading. */
    AUTO_CLOSE int fd = proc_open(d->holder->pid, d->entry, O_RDONLY);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    d->row.bytes = bytes;
    d->row.offset = memory_reserve(all->memory, bytes);
    return memory_copy(all->memory, fd, 0, bytes, d->row.offset, msg);
}

/* The first descriptor of the same file; d itself when there is none before it. */
static const struct descriptor *first_of_file(const struct descriptors *all,
                                              const struct descriptor *d, const struct stat *file)
{
    const struct descriptor *o = all->items;
    while (o < d && !descriptor_leads_to(o, file->st_dev, file->st_ino)) {
        o++;
    }
    return o;
}

/* What may no longer be done with a memfd (fcntl(2), F_GET_SEALS). */
static uint32_t seals_of(const struct descriptor *d)
{
    AUTO_CLOSE int fd = proc_open(d->holder->pid, d->entry, O_RDONLY);
    int seals = fd >= 0 ? fcntl(fd, F_GET_SEALS) : -1;
    return seals > 0 ? (uint32_t)seals : 0;
}

static struct status unnamed_write(struct descriptors *all, struct descriptor *d,
                                   const struct stat *file, bool in_root, struct errmsg *msg)
{
    static const char memfd[] = "/memfd:";
    char name[sizeof d->link] = "shared";
    bool named = !in_root && strncmp(d->link, memfd, sizeof memfd - 1) == 0;
    const struct descriptor *first = first_of_file(all, d, file);
    d->row.position = d->position;
    d->row.mode = file->st_mode & 07777;
    if (first != d) {
        (void)snprintf(name, sizeof name, "/proc/self/fd/%u", first->fd);
        d->row.kind = SNAPSHOT_FD_FILE;
        d->row.mode = 0;
        d->row.flags &= ~(uint32_t)O_NOFOLLOW;
        return snapshot_draft_text(all->draft, name, &d->row.text);
    }
    if (named) {
        (void)snprintf(name, sizeof name, "%.*s",
                       (int)(strlen(d->link) - strlen(memfd) - strlen(" (deleted)")),
                       d->link + strlen(memfd));
    }
    /* The others are memory that is shared without a file. */
    if (named || strncmp(d->link, "/dev/zero", 9) == 0) {
        d->row.kind = SNAPSHOT_FD_MEMFD;
        d->row.seals = seals_of(d);
        TRY(snapshot_draft_text(all->draft, name, &d->row.text));
    } else if (in_root || path_is_below(d->link, "/tmp") || path_is_below(d->link, "/dev/shm")) {
        d->row.kind = SNAPSHOT_FD_TMPFILE;
    } else {
        return descriptor_refuse(d, "a deleted file", msg);
    }
    return content_write(all, d, (uint64_t)file->st_size, msg);
}

static struct status file_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg)
{
    struct stat file;
    char what[ERRMSG_BYTES_MAX];
    AUTO_CLOSE int fd = proc_open(d->holder->pid, d->entry, O_PATH);
    if (fd < 0 || fstat(fd, &file) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    const bool in_root = root_files_have(all, fd), writes = (d->flags & O_ACCMODE) != O_RDONLY;
    /* A deleted file of the image keeps its links there. */
    const bool hidden =
        in_root && !writes && !proc_path_leads_to(all->pid, d->link, file.st_dev, file.st_ino);
    if (S_ISREG(file.st_mode) && (file.st_nlink == 0 || hidden)) {
        return unnamed_write(all, d, &file, in_root, msg);
    }
    /* NVML and forked children keep these open after the device memory is parked. Their state
     * cannot be restored, but their numbers must stay taken. maps.c refuses a map of one. */
    if (S_ISCHR(file.st_mode) && path_is_gpu_device(d->link)) {
        d->row.kind = SNAPSHOT_FD_FILE;
        return snapshot_draft_text(all->draft, "/dev/null", &d->row.text);
    }
    static const char *const devices[] = {"/dev/null", "/dev/zero", "/dev/full", "/dev/random",
                                          "/dev/urandom"};
    bool known = S_ISREG(file.st_mode) || S_ISDIR(file.st_mode);
    for (size_t i = 0; i < countof(devices); i++) {
        known |= S_ISCHR(file.st_mode) && strcmp(d->link, devices[i]) == 0;
    }
    if (!known) {
        (void)snprintf(what, sizeof what, "a device or special file, %s", d->link);
        return descriptor_refuse(d, what, msg);
    }
    if (writes && !in_root && S_ISREG(file.st_mode) && !path_is_below(d->link, "/tmp") &&
        !path_is_below(d->link, "/dev/shm") && !volumes_have_scratch(all, d->link)) {
        (void)snprintf(what, sizeof what, "a file open for writing, %s", d->link);
        return descriptor_refuse(d, what, msg);
    }
    TRY(check_path(all, d, &file, msg));
    TRY(volumes_expect(all, d->link, &file,
                       S_ISDIR(file.st_mode) ? SNAPSHOT_EXPECTED_TYPE : SNAPSHOT_EXPECTED_FILE,
                       msg));
    d->row.kind = SNAPSHOT_FD_FILE;
    d->row.position = S_ISREG(file.st_mode) || S_ISDIR(file.st_mode) ? d->position : 0;
    return snapshot_draft_text(all->draft, d->link, &d->row.text);
}

/* ---- The kernel's own files ---- */

/* Whether reads take one at a time (EFD_SEMAPHORE). Linux 6.1 tells it nowhere: the count is made
 * two at least, something is taken, and the count put back, which nobody sees while all holders are
 * stopped. None of it waits: the count is never too large, nor zero when it is read. */
static struct status event_is_semaphore(const struct descriptor *d, uint64_t count, bool *is,
                                        struct errmsg *msg)
{
    AUTO_CLOSE int fd = descriptor_borrow(d);
    uint64_t more = count < 2 ? 2 : 0;
    uint64_t got = 0;
    bool ok = fd >= 0 && (more == 0 || write(fd, &more, sizeof more) == sizeof more) &&
              read(fd, &got, sizeof got) == sizeof got;
    uint64_t left = count + more - got;
    uint64_t lacks = count - left;
    if (ok && left > count) {
        ok = read(fd, &got, sizeof got) == sizeof got;
    } else if (ok && lacks > 0) {
        ok = write(fd, &lacks, sizeof lacks) == sizeof lacks;
    }
    *is = left > 0;
    return ok ? status_ok()
              : status_fail(msg, status_from_errno(errno), "the count of an eventfd: %s",
                            strerror(errno));
}

static struct status event_write(struct descriptor *d, struct errmsg *msg)
{
    char name[32];
    struct buffer text = {};
    (void)snprintf(name, sizeof name, "fdinfo/%u", d->there);
    struct status s = proc_read(d->holder->pid, name, &text, msg);
    if (status_is_ok(s)) {
        bool semaphore = false;
        d->row.kind = SNAPSHOT_FD_EVENT;
        d->row.position = number_of((const char *)text.data, "eventfd-count", 16);
        s = event_is_semaphore(d, d->row.position, &semaphore, msg);
        d->row.type = semaphore ? 1 : 0; /* EFD_SEMAPHORE is 1 (linux/eventfd.h) */
    }
    buffer_close(&text);
    return s;
}

/* What a process has the descriptor as; false: it has not. */
static bool number_in(const struct descriptors *all, const struct tree_process *p,
                      const struct descriptor *d, uint32_t *fd)
{
    const struct buffer *section = &p->draft.sections[SNAPSHOT_DESCRIPTORS];
    const struct snapshot_descriptor *rows = (const void *)section->data;
    if (p == all->tree->items) {
        *fd = d->fd;
        return d->holder == p;
    }
    for (size_t i = 0; i < section->size / sizeof *rows && d->common_fd != 0; i++) {
        if (rows[i].other == d->common_fd) {
            *fd = rows[i].fd;
            return true;
        }
    }
    return false;
}

/* What an epoll set looks at is known by a number and a file. So the row goes to a process that has
 * both; `nth` counts the files that the set knows by this number. */
static struct status watch_write(struct descriptors *all, const struct descriptor *d,
                                 struct snapshot_watch *w, uint32_t nth, struct errmsg *msg)
{
    for (size_t i = 0; i < all->tree->count; i++) {
        struct tree_process *p = &all->tree->items[i];
        if (!number_in(all, p, d, &w->epoll_fd)) {
            continue;
        }
        const struct kcmp_epoll_slot slot = {.efd = w->epoll_fd, .tfd = w->fd, .toff = nth};
        if (syscall(SYS_kcmp, p->pid, p->pid, KCMP_EPOLL_TFD, (unsigned long)w->fd, &slot) == 0) {
            return snapshot_draft_add(&p->draft, SNAPSHOT_WATCHES, w, sizeof *w);
        }
    }
    return descriptor_refuse(d, "an epoll set with a file that has no descriptor", msg);
}

/* How many of the lines before this one have the same number. */
static uint32_t count_before(const char *text, const char *line, uint32_t fd)
{
    uint32_t count = 0;
    uint32_t other = 0;
    for (const char *at = strstr(text, "tfd:"); at != line; at = strstr(at + 1, "tfd:")) {
        count += sscanf(at, "tfd: %u", &other) == 1 && other == fd ? 1 : 0;
    }
    return count;
}

/* Lines "tfd: N events: HEX data: HEX pos:N ino:HEX sdev:HEX" (proc_pid_fdinfo(5)). */
static struct status epoll_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg)
{
    char name[32];
    struct buffer text = {};
    (void)snprintf(name, sizeof name, "fdinfo/%u", d->there);
    struct status s = proc_read(d->holder->pid, name, &text, msg);
    const char *line = status_is_ok(s) ? strstr((const char *)text.data, "tfd:") : nullptr;
    for (; line != nullptr && status_is_ok(s); line = strstr(line + 1, "tfd:")) {
        struct snapshot_watch w = {};
        unsigned long long data = 0;
        if (sscanf(line, "tfd: %u events: %x data: %llx", &w.fd, &w.events, &data) != 3) {
            s = status_fail(msg, STATUS_IO, "fdinfo of descriptor %u", d->there);
            break;
        }
        w.data = data;
        s = watch_write(all, d, &w, count_before((const char *)text.data, line, w.fd), msg);
    }
    d->row.kind = SNAPSHOT_FD_EPOLL;
    buffer_close(&text);
    return s;
}

static struct status refuse_kind(const struct descriptor *d, struct errmsg *msg)
{
    static const struct {
        const char *link;
        const char *what;
    } kinds[] = {
        {"anon_inode:[timerfd]", "a timerfd"},         {"anon_inode:inotify", "an inotify watch"},
        {"anon_inode:[signalfd]", "a signalfd"},       {"anon_inode:[io_uring]", "an io_uring"},
        {"anon_inode:[userfaultfd]", "a userfaultfd"}, {"anon_inode:[pidfd]", "a pidfd"},
    };
    for (size_t i = 0; i < countof(kinds); i++) {
        if (strcmp(d->link, kinds[i].link) == 0) {
            return descriptor_refuse(d, kinds[i].what, msg);
        }
    }
    char what[ERRMSG_BYTES_MAX];
    (void)snprintf(what, sizeof what, "%s", d->link);
    return descriptor_refuse(d, what, msg);
}

/* A dup of a lower descriptor shares its position and flags. */
static bool copy_write(const struct descriptors *all, struct descriptor *d)
{
    for (const struct descriptor *o = all->items; o < d; o++) {
        if (descriptor_is_same(o, d)) {
            d->row = (struct snapshot_descriptor){.fd = d->fd,
                                                  .kind = SNAPSHOT_FD_COPY,
                                                  .other = o->fd,
                                                  .close_on_exec = d->row.close_on_exec};
            return true;
        }
    }
    return false;
}

/* Process 1 may have put something else in the place of its input and output. */
static bool is_given(const struct descriptors *all, const struct descriptor *d)
{
    switch (d->fd) {
    case STDIN_FILENO:
        return strcmp(d->link, "/dev/null") == 0 && (d->flags & O_ACCMODE) == O_RDONLY;
    case STDOUT_FILENO:
    case STDERR_FILENO:
        return strncmp(d->link, "pipe:", 5) == 0 && (d->flags & O_ACCMODE) == O_WRONLY &&
               pipe_leads_outside(all, d);
    default:
        return d->fd == SNAPSHOT_DESCRIPTOR_CHANNEL;
    }
}

static struct status write_one(struct descriptors *all, struct descriptor *d, struct errmsg *msg)
{
    if (d->done || d->given) {
        return status_ok();
    }
    d->done = true;
    if (copy_write(all, d)) {
        return status_ok();
    }
    if (strncmp(d->link, "pipe:", 5) == 0) {
        return pipe_write(all, d, msg);
    }
    if (strncmp(d->link, "socket:", 7) == 0) {
        return socket_write(all, d, msg);
    }
    if (strcmp(d->link, "anon_inode:[eventfd]") == 0) {
        return event_write(d, msg);
    }
    if (strcmp(d->link, "anon_inode:[eventpoll]") == 0) {
        return epoll_write(all, d, msg);
    }
    return d->link[0] == '/' ? file_write(all, d, msg) : refuse_kind(d, msg);
}

static struct status folder_write(struct tree_process *p, struct errmsg *msg)
{
    char path[SNAPSHOT_PATH_BYTES_MAX];
    TRY(proc_link(p->pid, "cwd", path, sizeof path, msg));
    if (path[0] != '/' || strstr(path, " (deleted)") != nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a deleted working directory");
    }
    return snapshot_draft_text(&p->draft, path, &p->draft.header.cwd);
}

struct status descriptors_write(struct descriptors *all, struct errmsg *msg)
{
    for (size_t i = 0; i < all->tree->count; i++) {
        struct tree_process *p = &all->tree->items[i];
        TRY(tree_has_ended(p) ? status_ok() : tree_blame(p, folder_write(p, msg), msg));
    }
    for (size_t i = 0; i < all->count; i++) {
        all->items[i].given = is_given(all, &all->items[i]);
    }
    TRY(tcp_connections_write(all, msg));
    for (size_t i = 0; i < all->count; i++) {
        TRY(write_one(all, &all->items[i], msg));
    }
    for (size_t i = 0; i < all->count; i++) {
        const struct descriptor *d = &all->items[i];
        if (!d->given) {
            TRY(snapshot_draft_add(all->draft, SNAPSHOT_DESCRIPTORS, &d->row, sizeof d->row));
        }
    }
    if (all->closed_peers[0] != '\0') {
        TRY(snapshot_draft_text(all->draft, all->closed_peers, &all->draft->header.closed_peers));
    }
    return tmp_write(all, msg);
}
