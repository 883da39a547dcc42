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
    output_text(stderr, strrchr(name, '/') != NULL ? strrchr(name, '/') + 1 : name);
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
        TRY(ask(
            c,
            (struct volume_request){
                .op = "write", .path = remote, .more = more, .data = bytes_of(piece, (size_t)size)},
            NULL));
        offset += (uint64_t)size;
        progress(c, remote, offset, S_ISREG(st->st_mode) ? (uint64_t)st->st_size : 0);
    }
    c->files++;
    c->bytes += offset;
    return status_ok();
}

static struct status file_put(struct volume_copy *c, int fd, const struct stat *st,
                              const char *remote)
{
    struct errmsg ignored;
    uint8_t *piece = mem_must(mem_alloc(VOLUME_PIECE_BYTES));
    const struct status s = pieces_put(c, fd, st, remote, piece);
    mem_free(piece);
    if (!status_is_ok(s) && c->tool->answered) {
        const struct volume_request abort = {.op = "abort",
                                             .cleans_up = true,
                                             .path = remote,
                                             .more = json_pack("{ss}", "upload", c->tool->id)};
        (void)!status_is_ok(volume_tool_ask(c->tool, abort, NULL, &ignored));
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
    if (first != NULL) {
        const struct volume_request link = {
            .op = "link",
            .path = remote,
            .more = json_pack("{sssO}", "upload", c->tool->id, "to", first)};
        if (status_is_ok(ask(c, link, NULL))) {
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
    struct dirent **names = NULL;
    const int count = scandir(local, &names, NULL, alphasort);
    struct status s = count < 0
                          ? file_error(c->msg, "list", local)
                          : ask(c, (struct volume_request){.op = "mkdir", .path = remote}, NULL);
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
    const struct status s = path_put(c, local, remote, 0);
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
        json_auto_t *piece = NULL;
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

static struct status file_get(struct volume_copy *c, const char *remote, const char *local,
                              bool executable)
{
    char fresh[PATH_MAX + 32];
    struct stat st;
    const bool exists = lstat(local, &st) == 0;
    if (exists && !S_ISREG(st.st_mode)) { /* A link, a device or a pipe is not replaced. */
        AUTO_CLOSE int fd = open(local, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
        return fd >= 0 ? pieces_get(c, remote, fd, local) : file_error(c->msg, "open", local);
    }
    const char *slash = strrchr(local, '/');
    (void)snprintf(fresh, sizeof fresh, "%.*s.skep-download-%s",
                   slash != NULL ? (int)(slash + 1 - local) : 0, local, c->tool->id);
    AUTO_DRAFT struct file_draft d = {0};
    if (!file_draft_open(&d, AT_FDCWD, local, fresh, executable ? 0777 : 0666) ||
        (exists && fchmod(d.fd, st.st_mode & 0777) != 0)) {
        return file_error(c->msg, "create", local);
    }
    TRY(pieces_get(c, remote, d.fd, local));
    return file_draft_commit(&d, bytes_of(NULL, 0), FILE_SYNCED)
               ? status_ok()
               : file_error(c->msg, "write", local);
}

static struct status path_get(struct volume_copy *c, const char *remote, const char *local,
                              const json_t *entry, unsigned depth);

/* A link becomes a copy of its file, so that nothing is ever written through a link. */
static struct status entry_get(struct volume_copy *c, const char *remote, const char *local,
                               const json_t *entry, unsigned depth)
{
    const char *name = volume_text(entry, "name"), *type = volume_text(entry, "type");
    char from[PATH_MAX], to[PATH_MAX];
    json_auto_t *target = NULL;
    if (strchr(name, '/') != NULL || strcmp(name, "..") == 0) {
        return status_fail(c->msg, STATUS_CORRUPT, "%s has an entry with an invalid name", remote);
    }
    TRY(join(c, from, remote, name));
    TRY(join(c, to, local, name));
    if (json_is_true(json_object_get(entry, "misnamed"))) {
        return leave_out(c, from, "its name is not valid UTF-8");
    }
    if (strcmp(type, "link") == 0) {
        const struct status s =
            ask(c, (struct volume_request){.op = "describe", .path = from}, &target);
        TRY(s.code == STATUS_NOT_FOUND || s.code == STATUS_CONFLICT ? status_ok() : s);
        entry = target;
    }
    if (strcmp(type, "directory") != 0 && strcmp(volume_text(entry, "type"), "file") != 0) {
        return leave_out(c, from, "it is not a file, or a link to a file in the volume");
    }
    return path_get(c, from, to, entry, depth + 1);
}

static struct status path_get(struct volume_copy *c, const char *remote, const char *local,
                              const json_t *entry, unsigned depth)
{
    json_auto_t *entries = NULL;
    if (strcmp(volume_text(entry, "type"), "directory") != 0) {
        return file_get(c, remote, local, json_is_true(json_object_get(entry, "executable")));
    }
    if (depth == DEPTH_MAX) {
        return status_fail(c->msg, STATUS_LIMIT, "%.200s: more than %d levels", remote, DEPTH_MAX);
    }
    if (mkdir(local, 0777) != 0 && errno != EEXIST) {
        return file_error(c->msg, "create", local);
    }
    TRY(status_prefix(c->msg, volume_tool_list(c->tool, remote, &entries, c->msg), "%s", remote));
    for (size_t i = 0; i < json_array_size(entries); i++) {
        TRY(entry_get(c, remote, local, json_array_get(entries, i), depth));
    }
    return status_ok();
}

struct status volume_copy_get(struct volume_copy *c, const char *remote, const char *local)
{
    json_auto_t *entry = NULL;
    if (strcmp(local, "-") == 0) {
        return finish(c, pieces_get(c, remote, STDOUT_FILENO, "standard output"));
    }
    TRY(ask(c, (struct volume_request){.op = "describe", .path = remote}, &entry));
    return finish(c, path_get(c, remote, local, entry, 0));
}
