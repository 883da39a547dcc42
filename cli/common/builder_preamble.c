#include "cli/common/builder_preamble.h"

#include "cli/common/large_files.h"
#include "cli/image/beneath.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/package_path.h"
#include "common/ids.h"
#include "common/json_buffer.h"
#include "common/mem.h"
#include "common/store/image_map.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

enum { PIECE_BYTES = 256 << 10, INODE_KEY_BYTES = 48 };

static json_t *preamble;
static json_t *withheld; /* by inode, since links and relative paths give a file many names */

static uint64_t bytes_of_file(const json_t *file)
{
    return (uint64_t)json_integer_value(json_object_get(file, "bytes"));
}

static bool is_sent(const json_t *file)
{
    return json_is_true(json_object_get(file, "sent"));
}

/* ---- The sender ---- */

struct status builder_preamble_write(json_t *files, json_t *variables, int archive,
                                     struct buffer *out)
{
    struct stat st;
    if (json_object_size(files) + json_array_size(variables) == 0) {
        return status_ok();
    }
    if (fstat(archive, &st) != 0) {
        return status_of(STATUS_IO);
    }
    json_auto_t *line =
        mem_must(json_pack("[{s:I, s:O*, s:O*}]", "archive_bytes", (json_int_t)st.st_size, "files",
                           files, "variables", variables));
    TRY(buffer_append_json(out, line, JSON_COMPACT));
    return buffer_append(out, "\n", 1);
}

uint64_t builder_preamble_sent_bytes(json_t *files)
{
    uint64_t bytes = 0;
    const char *path;
    json_t *file;
    json_object_foreach(files, path, file) {
        bytes += is_sent(file) ? bytes_of_file(file) : 0;
    }
    return bytes;
}

struct status builder_preamble_read(json_t *files, const char *folder, uint64_t offset, void *out,
                                    size_t *size, struct errmsg *msg)
{
    const char *path;
    json_t *file;
    json_object_foreach(files, path, file) {
        const uint64_t bytes = is_sent(file) ? bytes_of_file(file) : 0;
        if (offset >= bytes) {
            offset -= bytes;
            continue;
        }
        char whole[2 * PATH_MAX];
        struct stat st;
        (void)snprintf(whole, sizeof whole, "%s/%s", folder, path);
        AUTO_CLOSE int fd = open(whole, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
        const ssize_t got = fd >= 0 ? file_read_at(fd, out, *size, offset) : -1;
        if (got < 0 || fstat(fd, &st) != 0) {
            return package_fail_errno(msg, path, errno);
        }
        *size = (size_t)got;
        return (uint64_t)st.st_size == bytes
                   ? status_ok()
                   : package_fail(msg, STATUS_CONFLICT, path, "changed while it was read");
    }
    *size = 0;
    return status_ok();
}

/* ---- The receiver ---- */

bool builder_preamble_set(json_t *line)
{
    json_t *all = json_array_get(line, 0), *files = json_object_get(all, "files"), *each;
    const char *path;
    size_t i;
    bool valid = json_integer_value(json_object_get(all, "archive_bytes")) > 0 &&
                 json_object_size(files) <= PACKAGE_FILES_MAX;
    json_object_foreach(files, path, each) {
        const char *hex = json_string_value(json_object_get(each, "sha256"));
        struct digest digest;
        valid = valid && package_path_ok(path, strlen(path)) && bytes_of_file(each) > 0 &&
                hex != nullptr && status_is_ok(digest_parse(hex, &digest, nullptr));
    }
    json_array_foreach(json_object_get(all, "variables"), i, each) {
        valid = valid && json_is_string(each);
    }
    json_decref(preamble);
    preamble = valid ? json_incref(all) : nullptr;
    return valid;
}

json_t *builder_preamble_get(const char *key)
{
    return json_object_get(preamble, key);
}

static const char *inode_key(const struct stat *st, char out[INODE_KEY_BYTES])
{
    (void)snprintf(out, INODE_KEY_BYTES, "%lu %lu", st->st_dev, st->st_ino);
    return out;
}

static struct status file_receive(FILE *from, int root, const char *path, json_t *file,
                                  struct errmsg *msg)
{
    static uint8_t piece[PIECE_BYTES];
    char key[INODE_KEY_BYTES];
    const char *name;
    struct stat st;
    AUTO_CLOSE int parent = beneath_parent(root, path, false, &name);
    AUTO_CLOSE int fd = parent >= 0 ? openat(parent, name, O_WRONLY | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (fd < 0 || fstat(fd, &st) != 0 || st.st_size != 0) {
        return package_fail(msg, STATUS_INVALID, path, "is not an empty file of the archive");
    }
    if (bytes_of_file(file) > IMAGE_BYTES_MAX) {
        return package_fail(msg, STATUS_INVALID, path, LARGE_FILE_REFUSAL);
    }
    if (!is_sent(file)) {
        return status_of(json_object_set(withheld, inode_key(&st, key), file) == 0 ? STATUS_OK
                                                                                   : STATUS_NOMEM);
    }
    for (uint64_t left = bytes_of_file(file); left > 0;) {
        const size_t size = fread(piece, 1, left < sizeof piece ? left : sizeof piece, from);
        if (size == 0) {
            return package_fail(msg, STATUS_INVALID, path, "the input ends within this file");
        }
        if (!file_write(fd, bytes_of(piece, size))) {
            return status_fail(msg, STATUS_IO, "%s: %s; see the setting builder.disk", path,
                               strerror(errno));
        }
        left -= size;
    }
    return status_ok();
}

struct status builder_preamble_receive(FILE *from, struct errmsg *msg)
{
    AUTO_CLOSE int root = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const char *path;
    json_t *file;
    json_decref(withheld);
    withheld = mem_must(json_object());
    json_object_foreach(builder_preamble_get("files"), path, file) {
        TRY(file_receive(from, root, path, file, msg));
    }
    return status_ok();
}

const char *builder_preamble_withheld(int dir, const char *path, uint64_t *bytes)
{
    char key[INODE_KEY_BYTES];
    struct stat st;
    const json_t *file = json_object_size(withheld) > 0 && fstatat(dir, path, &st, 0) == 0
                             ? json_object_get(withheld, inode_key(&st, key))
                             : nullptr;
    if (file != nullptr && bytes != nullptr) {
        *bytes = bytes_of_file(file);
    }
    return json_string_value(json_object_get(file, "sha256"));
}
