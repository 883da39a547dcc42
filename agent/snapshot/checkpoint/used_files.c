/* Makes a snapshot depend on what its processes have learned of their volumes while they loaded:
 * the files that they read, the directories that they listed, the links that they followed, and the
 * names that they missed. The cell's sentry has the paths (agent/cell/common/lookup_log.h). */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/cell/common/lookup_log.h"
#include "agent/snapshot/checkpoint/proc.h"
#include "agent/snapshot/checkpoint/search_rights.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { LINKS_MAX = 40 }; /* as in the kernel */
enum { SENTRY_FDS_MAX = 256, HEAD_CHARS = 1 + LOOKUP_STAMP_CHARS };

/* ---- The log ---- */

static int log_open_in(pid_t pid)
{
    for (int fd = 0; fd < SENTRY_FDS_MAX; fd++) {
        char entry[DESCRIPTOR_ENTRY_BYTES], link[64];
        (void)snprintf(entry, sizeof entry, "fd/%d", fd);
        if (status_is_ok(proc_link(pid, entry, link, sizeof link, &(struct errmsg){})) &&
            strcmp(link, "/memfd:" LOOKUP_LOG_NAME " (deleted)") == 0) {
            return proc_open(pid, entry, O_RDONLY);
        }
    }
    return -1;
}

/* The sentry has the same parent as process 1. */
static struct status log_read(pid_t pid, struct buffer *log, struct errmsg *msg)
{
    char children[64];
    TRY(proc_read(pid, "status", log, msg));
    const char *field = proc_find((const char *)log->data, "PPid");
    const pid_t parent = field != nullptr ? (pid_t)strtol(field, nullptr, 10) : 0;
    (void)snprintf(children, sizeof children, "task/%d/children", (int)parent);
    TRY(proc_read(parent, children, log, msg));
    AUTO_CLOSE int fd = -1;
    char *at = (char *)log->data;
    for (pid_t child; fd < 0 && (child = (pid_t)strtol(at, &at, 10)) > 0;) {
        fd = child != pid ? log_open_in(child) : -1;
    }
    log->size = 0;
    if (fd < 0 || !file_read_all(fd, LOOKUP_LOG_BYTES_MAX + 1, log)) {
        return status_fail(msg, STATUS_IO, "cannot read which files the code has used");
    }
    if (log->size > LOOKUP_LOG_BYTES_MAX ||
        strcmp(log->size > 0 ? (const char *)log->data : "", LOOKUP_LOG_NAME) != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "cannot tell which files of its volumes the code uses while it loads, "
                           "since it uses over %d paths or %d MiB of them, or forbids tracing; do "
                           "that work in after_restore",
                           LOOKUP_RECORDS_MAX, LOOKUP_LOG_BYTES_MAX >> 20);
    }
    return status_ok();
}

/* ---- Paths ---- */

struct path_walk {
    struct descriptors *all;
    struct search_rights rights;
    char path[SNAPSHOT_PATH_BYTES_MAX];      /* without links; it ends at a missing name */
    struct stat file;                        /* the mode is 0 if there is none */
    bool is_whole;                           /* no part of the given path is left over */
    bool is_closed;                          /* it is a directory that may not be entered */
    char rest[2 * SNAPSHOT_PATH_BYTES_MAX];  /* what is still to be walked */
    char directory[SNAPSHOT_PATH_BYTES_MAX]; /* of an earlier walk, to save lookups */
};

/* Replaces the last name of the path by the link's target. False: that is too long. */
static bool link_follow(struct path_walk *w, int fd, const char *after)
{
    char target[sizeof w->rest];
    const ssize_t size = readlinkat(fd, "", target, SNAPSHOT_PATH_BYTES_MAX);
    if (size <= 0 || (size_t)size + strlen(after) >= sizeof target) {
        return false;
    }
    memcpy(target + size, after, strlen(after) + 1);
    memcpy(w->rest, target, sizeof target);
    *(target[0] == '/' ? w->path : strrchr(w->path, '/')) = '\0';
    return true;
}

/* Takes one name. Returns whether the path has a new last name, which must be looked up. */
static bool name_take(struct path_walk *w, const char *name, size_t size, bool is_last)
{
    const size_t used = strlen(w->path);
    if (size <= 2 && strspn(name, ".") >= size) {
        *(size == 2 && used > 0 ? strrchr(w->path, '/') : w->path + used) = '\0';
        return is_last;
    }
    (void)snprintf(w->path + used, sizeof w->path - used, "/%.*s", (int)size, name);
    return is_last || !path_is_within(w->directory, w->path);
}

/* Resolves the path as the cell's kernel would. With `expects`, a restore checks each link. */
static struct status path_walk(struct path_walk *w, const char *given, bool expects,
                               struct errmsg *msg)
{
    w->path[0] = '\0';
    (void)snprintf(w->rest, sizeof w->rest, "%s", given);
    const char *at = w->rest;
    for (int links = 0;;) {
        const char *name = at + strspn(at, "/");
        at = strchrnul(name, '/');
        w->is_whole = at[strspn(at, "/")] == '\0';
        if (!name_take(w, name, (size_t)(at - name), w->is_whole)) {
            continue;
        }
        AUTO_CLOSE int fd = proc_open_inside(w->all->pid, w->path[0] != '\0' ? w->path : "/");
        if (fd < 0 || fstat(fd, &w->file) != 0) {
            w->file = (struct stat){};
        }
        w->is_closed = S_ISDIR(w->file.st_mode) && volumes_are_watched(w->all, w->path) &&
                       !search_rights_allow(&w->rights, fd, &w->file);
        if (S_ISLNK(w->file.st_mode)) {
            if (expects && volumes_are_watched(w->all, w->path)) {
                TRY(volumes_expect(w->all, w->path, &w->file, SNAPSHOT_EXPECTED_FILE, msg));
            }
            if (++links > LINKS_MAX || !link_follow(w, fd, at)) {
                w->is_whole = false;
                return status_ok();
            }
            at = w->rest;
        } else if (w->is_whole || w->is_closed || !S_ISDIR(w->file.st_mode)) {
            return status_ok();
        } else {
            memcpy(w->directory, w->path, strlen(w->path) + 1);
        }
    }
}

/* ---- Records ---- */

/* Whether the cell has written to the path. With `around`, also to one above or below it. */
static bool was_written(const struct buffer *written, const char *path, bool around)
{
    for (size_t at = 0; at < written->size;) {
        const char *other = (const char *)written->data + at;
        if (strcmp(other, path) == 0 ||
            (around && (path_is_below(path, other) || path_is_below(other, path)))) {
            return true;
        }
        at += strlen(other) + 1;
    }
    return false;
}

static struct status write_take(struct path_walk *w, const char *record, struct buffer *written,
                                struct errmsg *msg)
{
    TRY(path_walk(w, record + HEAD_CHARS, false, msg));
    if (w->is_closed || !volumes_are_watched(w->all, w->path)) {
        return status_ok();
    }
    return buffer_append(written, w->path, strlen(w->path) + 1);
}

/* The lookup of "." fails for as long as the directory stays closed. */
static struct status closed_expect(struct path_walk *w, struct errmsg *msg)
{
    char inside[sizeof w->path + sizeof "/."];
    (void)snprintf(inside, sizeof inside, "%s/.", w->path);
    return volumes_expect(w->all, inside, &(struct stat){}, SNAPSHOT_EXPECTED_MISSING, msg);
}

static struct status read_take(struct path_walk *w, const char *record,
                               const struct buffer *written, struct errmsg *msg)
{
    const enum lookup_kind kind = (enum lookup_kind)record[0];
    TRY(path_walk(w, record + HEAD_CHARS, true, msg));
    if (!volumes_are_watched(w->all, w->path)) {
        return status_ok();
    }
    const uint64_t now = lookup_stamp(kind, w->is_whole ? &w->file : &(struct stat){});
    const bool sentry_saw_more =
        w->is_closed && !w->is_whole && search_rights_is_of_cell(&w->rights, &w->file);
    if (strtoull(record + 1, nullptr, 16) != now && !sentry_saw_more &&
        !was_written(written, w->path, true)) {
        return status_fail(msg, STATUS_CONFLICT, "a volume changed while the code loaded: %.160s",
                           w->path);
    }
    if (w->is_closed) {
        TRY(closed_expect(w, msg));
    }
    /* Each load changes a file that it only appends to, such as a log. */
    const bool has_content = w->is_whole && lookup_sees_content(kind, w->file.st_mode) &&
                             (kind == LOOKUP_READ || !was_written(written, w->path, false));
    return volumes_expect(w->all, w->path, &w->file,
                          w->file.st_mode == 0 ? SNAPSHOT_EXPECTED_MISSING
                          : has_content        ? SNAPSHOT_EXPECTED_FILE
                                               : SNAPSHOT_EXPECTED_TYPE,
                          msg);
}

/* Takes either the writes or all other records. */
static struct status records_take(struct path_walk *w, const struct buffer *log, bool writes,
                                  struct buffer *written, struct errmsg *msg)
{
    for (size_t at = sizeof LOOKUP_LOG_NAME; at < log->size;) {
        const char *record = (const char *)log->data + at;
        const size_t size = strlen(record);
        if (size > HEAD_CHARS && (record[0] == LOOKUP_WRITE) == writes) {
            TRY(writes ? write_take(w, record, written, msg) : read_take(w, record, written, msg));
        }
        at += size + 1;
    }
    return status_ok();
}

struct status used_files_expect(struct descriptors *all, struct host_ids ids, struct errmsg *msg)
{
    if (!volumes_are_watched(all, nullptr)) {
        return status_ok();
    }
    struct path_walk walk = {.all = all};
    TRY(search_rights_read(&walk.rights, all->pid, ids, msg));
    struct buffer log = {}, written = {};
    struct status s = log_read(all->pid, &log, msg);
    if (status_is_ok(s)) {
        s = records_take(&walk, &log, true, &written, msg);
    }
    if (status_is_ok(s)) {
        s = records_take(&walk, &log, false, &written, msg);
    }
    buffer_close(&written);
    buffer_close(&log);
    return s;
}
