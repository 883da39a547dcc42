#include "cli/volume/volume_copy.h"

#include "cli/common/standard_output.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/terminal_filter.h"
#include "common/units.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

enum {
    DEPTH_MAX = 64,
    LINKED_BYTES_MIN = 1 << 20,
    TERMINAL_EVERY_MS = 100,
    LOG_EVERY_MS = 10 * 1000
};

/* ---- Progress ---- */

/* all is 0 if the size is not known. */
static void progress(struct volume_copy *c, const char *name, uint64_t done, uint64_t all)
{
    const bool terminal = isatty(STDERR_FILENO) != 0;
    const uint64_t now_ms = uv_hrtime() / 1000000;
    c->shown_ms = c->shown_ms != 0 || terminal ? c->shown_ms : now_ms;
    if (now_ms - c->shown_ms < (terminal ? TERMINAL_EVERY_MS : LOG_EVERY_MS)) {
        return;
    }
    c->shown_ms = now_ms;
    c->line_open = terminal;
    terminal_filter_bypass(stderr, terminal ? "\r\033[K" : "");
    output_text(stderr, strrchr(name, '/') != nullptr ? strrchr(name, '/') + 1 : name);
    (void)fprintf(stderr, ": %" PRIu64 " MiB", done >> 20);
    if (all > 0) {
        (void)fprintf(stderr, " of %" PRIu64 " MiB (%" PRIu64 "%%)", all >> 20, done * 100 / all);
    }
    (void)fputs(terminal ? "" : "\n", stderr);
}

static struct status finish(struct volume_copy *c, struct status s)
{
    terminal_filter_bypass(stderr, c->line_open ? "\r\033[K" : "");
    return status_is_ok(s) && c->left_out > 0
               ? status_fail(c->msg, STATUS_FAILED,
                             "copied %" PRIu64 " files, and left out %" PRIu64, c->files,
                             c->left_out)
               : s;
}

static struct status leave_out(struct volume_copy *c, const char *path, const char *why)
{
    terminal_filter_bypass(stderr, c->line_open ? "\r\033[K" : "");
    (void)fputs("warning: ", stderr);
    output_text(stderr, path);
    (void)fprintf(stderr, " is left out: %s\n", why);
    c->left_out++;
    return status_ok();
}

static struct status ask(struct volume_copy *c, struct volume_request request, json_t **out)
{
    return status_prefix(c->msg, volume_tool_ask(c->tool, request, out, c->msg), "%s",
                         request.path);
}

static struct status join(struct volume_copy *c, char out[PATH_MAX], const char *folder,
                          const char *name)
{
    return snprintf(out, PATH_MAX, "%s/%s", folder, name) < PATH_MAX
               ? status_ok()
               : status_fail(c->msg, STATUS_LIMIT, "%.200s: the path is too long", folder);
}

/* ---- Into the volume ---- */

/* Removes the part of a file that has not got its name. */
static void upload_abort(struct volume_copy *c, const char *remote)
{
    struct errmsg ignored;
    if (c->tool->answered) {
        const struct volume_request abort = {.op = "abort",
                                             .cleans_up = true,
                                             .path = remote,
                                             .more = json_pack("{ss}", "upload", c->tool->id)};
        (void)!status_is_ok(volume_tool_ask(c->tool, abort, nullptr, &ignored));
    }
}

static struct status on_put(void *data, const json_t *request, const json_t *answer, struct bytes)
{
    struct volume_copy *c = data;
    const char *remote = volume_text(request, "path");
    TRY(status_prefix(c->msg, volume_answer_status(answer, c->msg), "%s", remote));
    if (json_is_true(json_object_get(request, "last")) && volume_number(request, "offset") == 0) {
        progress(c, remote, volume_number(request, "length"), 0);
    }
    return status_ok();
}

static struct status pieces_put(struct volume_copy *c, int fd, const struct stat *st,
                                const char *remote, uint8_t *piece)
{
    uint64_t offset = 0;
    for (bool last = false; !last;) {
        const ssize_t size = file_read(fd, piece, VOLUME_PIECE_BYTES);
        if (size < 0) {
            return file_error(c->msg, "read the source of", remote);
        }
        last = size < VOLUME_PIECE_BYTES;
        json_t *more =
            json_pack("{sssIsbsb}", "upload", c->tool->id, "offset", (json_int_t)offset, "last",
                      last, "executable", (st->st_mode & S_IXUSR) != 0 && S_ISREG(st->st_mode));
        const struct volume_request write = {
            .op = "write", .path = remote, .more = more, .data = bytes_of(piece, (size_t)size)};
        TRY(volume_batch_add(&c->batch, write, 0));
        offset += (uint64_t)size;
        /* A batch may be repeated, and the tool can repeat only the end of its latest file. */
        if (!last || offset > (uint64_t)size) {
            TRY(volume_batch_flush(&c->batch));
        }
        if (!last) {
            progress(c, remote, offset, S_ISREG(st->st_mode) ? (uint64_t)st->st_size : 0);
        }
    }
    c->files++;
    c->bytes += offset;
    return status_ok();
}

static struct status file_put(struct volume_copy *c, int fd, const struct stat *st,
                              const char *remote)
{
    uint8_t *piece = mem_must(mem_alloc(VOLUME_PIECE_BYTES));
    const struct status s = pieces_put(c, fd, st, remote, piece);
    mem_free(piece);
    if (!status_is_ok(s)) {
        upload_abort(c, remote);
    }
    return s;
}

/* A model hub's cache has each file under two names. A volume without hard links gets copies. */
static struct status file_put_once(struct volume_copy *c, int fd, const struct stat *st,
                                   const char *remote)
{
    char inode[48];
    (void)snprintf(inode, sizeof inode, "%lu %lu", st->st_dev, st->st_ino);
    json_t *first = json_object_get(c->stored, inode);
    if (first != nullptr) {
        TRY(volume_batch_flush(&c->batch));
        const struct volume_request link = {
            .op = "link",
            .path = remote,
            .more = json_pack("{sssO}", "upload", c->tool->id, "to", first)};
        if (status_is_ok(ask(c, link, nullptr))) {
            c->files++;
            return status_ok();
        }
    }
    if (st->st_size >= LINKED_BYTES_MIN) {
        (void)json_object_set_new(c->stored, inode, json_string(remote));
    }
    return file_put(c, fd, st, remote);
}

static struct status path_put(struct volume_copy *c, const char *local, const char *remote,
                              unsigned depth);

static struct status entry_put(struct volume_copy *c, const char *local, const char *remote,
                               const char *name, unsigned depth)
{
    char from[PATH_MAX], to[PATH_MAX];
    struct stat own, target;
    TRY(join(c, from, local, name));
    TRY(join(c, to, remote, name));
    if (lstat(from, &own) == 0 && !S_ISDIR(own.st_mode) &&
        (stat(from, &target) != 0 || !S_ISREG(target.st_mode))) {
        return leave_out(c, from, "it is not a file, or a link to a file");
    }
    return path_put(c, from, to, depth + 1);
}

static struct status path_put(struct volume_copy *c, const char *local, const char *remote,
                              unsigned depth)
{
    struct stat st;
    AUTO_CLOSE int fd = depth == 0 && strcmp(local, "-") == 0
                            ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                            : open(local, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return file_error(c->msg, "open", local);
    }
    if (!S_ISDIR(st.st_mode)) {
        return file_put_once(c, fd, &st, remote);
    }
    if (depth == DEPTH_MAX) {
        return status_fail(c->msg, STATUS_LIMIT, "%.200s: more than %d levels", local, DEPTH_MAX);
    }
    struct dirent **names = nullptr;
    const int count = scandir(local, &names, nullptr, alphasort);
    struct status s =
        count < 0 ? file_error(c->msg, "list", local)
                  : volume_batch_add(&c->batch,
                                     (struct volume_request){.op = "mkdir", .path = remote}, 0);
    for (int i = 0; i < count; i++) {
        const char *name = names[i]->d_name;
        if (status_is_ok(s) && strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            s = entry_put(c, local, remote, name, depth);
        }
        free(names[i]);
    }
    free(names);
    return s;
}

struct status volume_copy_put(struct volume_copy *c, const char *local, const char *remote)
{
    c->stored = mem_must(json_object());
    c->batch = (struct volume_batch){.tool = c->tool, .msg = c->msg, .answered = on_put, .data = c};
    struct status s = path_put(c, local, remote, 0);
    s = status_is_ok(s) ? volume_batch_flush(&c->batch) : s;
    const json_t *unanswered = json_array_get(c->batch.requests, 0);
    if (strcmp(volume_text(unanswered, "op"), "write") == 0) {
        upload_abort(c, volume_text(unanswered, "path"));
    }
    volume_batch_close(&c->batch);
    json_decrefp(&c->stored);
    return finish(c, s);
}

/* ---- Out of the volume ---- */

static struct status pieces_get(struct volume_copy *c, const char *remote, int fd,
                                const char *local)
{
    char version[64] = "";
    uint64_t offset = 0, size = 1;
    while (offset < size) {
        json_auto_t *piece = nullptr;
        json_t *more =
            json_pack("{sIsi}", "offset", (json_int_t)offset, "size", VOLUME_PIECE_BYTES);
        TRY(ask(c, (struct volume_request){.op = "read", .path = remote, .more = more}, &piece));
        size = volume_number(piece, "bytes");
        if ((offset > 0 && strcmp(version, volume_text(piece, "version")) != 0) ||
            (c->tool->data.size == 0 && offset < size)) {
            return status_fail(c->msg, STATUS_CONFLICT, "%s has changed during the copy", remote);
        }
        (void)snprintf(version, sizeof version, "%s", volume_text(piece, "version"));
        const struct bytes data = c->tool->data;
        if (fd == STDOUT_FILENO ? standard_output_write(data.data, data.size) != data.size
                                : !file_write(fd, data)) {
            return file_error(c->msg, "write", local);
        }
        offset += data.size;
        if (isatty(fd) == 0) { /* The progress line would erase the file's last line. */
            progress(c, remote, offset, size);
        }
    }
    c->files++;
    c->bytes += offset;
    return status_ok();
}

/* whole: the file's content, if a batch has brought it; or NULL. */
static struct status content_get(struct volume_copy *c, const char *remote, int fd,
                                 const char *local, const struct bytes *whole)
{
    if (whole == nullptr) {
        return pieces_get(c, remote, fd, local);
    }
    if (!file_write(fd, *whole)) {
        return file_error(c->msg, "write", local);
    }
    c->files++;
    c->bytes += whole->size;
    progress(c, remote, whole->size, 0);
    return status_ok();
}

static struct status file_get(struct volume_copy *c, const char *remote, const char *local,
                              const json_t *entry, const struct bytes *whole)
{
    const bool executable = json_is_true(json_object_get(entry, "executable"));
    char fresh[PATH_MAX + 32];
    struct stat st;
    const bool exists = lstat(local, &st) == 0;
    if (exists && !S_ISREG(st.st_mode)) { /* A link, a device or a pipe is not replaced. */
        AUTO_CLOSE int fd = open(local, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
        return fd >= 0 ? content_get(c, remote, fd, local, whole)
                       : file_error(c->msg, "open", local);
    }
    const char *slash = strrchr(local, '/');
    (void)snprintf(fresh, sizeof fresh, "%.*s.skep-download-%s",
                   slash != nullptr ? (int)(slash + 1 - local) : 0, local, c->tool->id);
    AUTO_DRAFT struct file_draft d = {};
    if (!file_draft_open(&d, AT_FDCWD, local, fresh, executable ? 0777 : 0666) ||
        (exists && fchmod(d.fd, st.st_mode & 0777) != 0)) {
        return file_error(c->msg, "create", local);
    }
    TRY(content_get(c, remote, d.fd, local, whole));
    return file_draft_commit(&d, bytes_of(nullptr, 0), FILE_SYNCED)
               ? status_ok()
               : file_error(c->msg, "write", local);
}

/* Gives the local path of a path in the directory that is being copied. */
static struct status local_find(struct volume_copy *c, const char *remote, char out[PATH_MAX])
{
    return snprintf(out, PATH_MAX, "%s%s", c->local, remote + strlen(c->remote)) < PATH_MAX
               ? status_ok()
               : status_fail(c->msg, STATUS_LIMIT, "%.200s: the path is too long", remote);
}

/* after: where a list goes on. bytes: of the file that a read expects. */
static struct status request_plan(struct volume_copy *c, const char *op, const char *remote,
                                  const char *after, uint64_t bytes)
{
    json_t *request = json_pack("{sssssssI}", "op", op, "path", remote, "after", after, "bytes",
                                (json_int_t)bytes);
    return json_array_append_new(c->waiting, request) == 0
               ? status_ok()
               : status_fail(c->msg, STATUS_NOMEM, "out of memory");
}

static struct status file_plan(struct volume_copy *c, const char *remote, const json_t *entry)
{
    char local[PATH_MAX];
    if (strcmp(volume_text(entry, "type"), "file") != 0) {
        return leave_out(c, remote, "it is not a file, or a link to a file in the volume");
    }
    if (volume_number(entry, "bytes") <= VOLUME_PIECE_BYTES) {
        return request_plan(c, "read", remote, "", volume_number(entry, "bytes"));
    }
    TRY(local_find(c, remote, local));
    return file_get(c, remote, local, entry, nullptr);
}

static struct status directory_plan(struct volume_copy *c, const char *remote)
{
    char local[PATH_MAX];
    unsigned depth = 0;
    for (const char *at = remote + strlen(c->remote); *at != '\0'; at++) {
        depth += *at == '/';
    }
    if (depth == DEPTH_MAX) {
        return status_fail(c->msg, STATUS_LIMIT, "%.200s: more than %d levels", remote, DEPTH_MAX);
    }
    TRY(local_find(c, remote, local));
    if (mkdir(local, 0777) != 0 && errno != EEXIST) {
        return file_error(c->msg, "create", local);
    }
    return request_plan(c, "list", remote, "", 0);
}

/* A link becomes a copy of its file, so that nothing is ever written through a link. */
static struct status entry_plan(struct volume_copy *c, const char *remote, const json_t *entry)
{
    const char *name = volume_text(entry, "name"), *type = volume_text(entry, "type");
    char path[PATH_MAX];
    if (strchr(name, '/') != nullptr || strcmp(name, "..") == 0) {
        return status_fail(c->msg, STATUS_CORRUPT, "%s has an entry with an invalid name", remote);
    }
    TRY(join(c, path, remote, name));
    if (json_is_true(json_object_get(entry, "misnamed"))) {
        return leave_out(c, path, "its name is not valid UTF-8");
    }
    return strcmp(type, "link") == 0        ? request_plan(c, "describe", path, "", 0)
           : strcmp(type, "directory") == 0 ? directory_plan(c, path)
                                            : file_plan(c, path, entry);
}

static struct status on_got(void *data, const json_t *request, const json_t *answer,
                            struct bytes piece)
{
    struct volume_copy *c = data;
    const char *op = volume_text(request, "op"), *remote = volume_text(request, "path");
    const struct status s =
        status_prefix(c->msg, volume_answer_status(answer, c->msg), "%s", remote);
    if (strcmp(op, "describe") == 0) {
        TRY(s.code == STATUS_NOT_FOUND || s.code == STATUS_CONFLICT ? status_ok() : s);
        return file_plan(c, remote, answer);
    }
    TRY(s);
    if (strcmp(op, "read") == 0) {
        char local[PATH_MAX];
        TRY(local_find(c, remote, local));
        return file_get(c, remote, local, answer,
                        volume_number(answer, "bytes") == piece.size ? &piece : nullptr);
    }
    const json_t *entries = json_object_get(answer, "entries");
    const char *after = volume_text(answer, "after");
    TRY(after[0] != '\0' ? request_plan(c, "list", remote, after, 0) : status_ok());
    for (size_t i = 0; i < json_array_size(entries); i++) {
        TRY(entry_plan(c, remote, json_array_get(entries, i)));
    }
    return status_ok();
}

/* Answers plan further requests. The latest go first, so that few wait in a large tree. */
static struct status directory_get(struct volume_copy *c)
{
    TRY(directory_plan(c, c->remote));
    while (json_array_size(c->waiting) > 0) {
        const size_t last = json_array_size(c->waiting) - 1;
        json_auto_t *next = json_incref(json_array_get(c->waiting, last));
        (void)json_array_remove(c->waiting, last);
        const struct volume_request request = {
            .op = volume_text(next, "op"),
            .path = volume_text(next, "path"),
            .more = json_pack("{sssisi}", "after", volume_text(next, "after"), "offset", 0, "size",
                              VOLUME_PIECE_BYTES)};
        TRY(volume_batch_add(&c->batch, request, volume_number(next, "bytes")));
        TRY(json_array_size(c->waiting) == 0 ? volume_batch_flush(&c->batch) : status_ok());
    }
    return status_ok();
}

struct status volume_copy_get(struct volume_copy *c, const char *remote, const char *local)
{
    json_auto_t *entry = nullptr;
    if (strcmp(local, "-") == 0) {
        return finish(c, pieces_get(c, remote, STDOUT_FILENO, "standard output"));
    }
    TRY(ask(c, (struct volume_request){.op = "describe", .path = remote}, &entry));
    if (strcmp(volume_text(entry, "type"), "directory") != 0) {
        return finish(c, file_get(c, remote, local, entry, nullptr));
    }
    c->remote = remote;
    c->local = local;
    c->waiting = mem_must(json_array());
    c->batch = (struct volume_batch){.tool = c->tool, .msg = c->msg, .answered = on_got, .data = c};
    const struct status s = directory_get(c);
    volume_batch_close(&c->batch);
    json_decrefp(&c->waiting);
    return finish(c, s);
}
