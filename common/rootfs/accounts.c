#include "common/rootfs/accounts.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/root_path.h"
#include "common/units.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

/* The columns of both files. */
enum { NAME = 0, ID = 2, USER_GROUP = 3, GROUP_MEMBERS = 3, USER_HOME = 5, COLUMNS = 6 };

struct account_row {
    struct bytes columns[COLUMNS];
    uint64_t id;
};

/* Takes the text before the separator, or all of it. */
static struct bytes piece_take(struct bytes *rest, char separator)
{
    const uint8_t *end = rest->size > 0 ? memchr(rest->data, separator, rest->size) : nullptr;
    const struct bytes piece = {rest->data,
                                end != nullptr ? (size_t)(end - rest->data) : rest->size};
    *rest = end != nullptr ? bytes_of(end + 1, rest->size - piece.size - 1) : bytes_of("", 0);
    return piece;
}

static bool number_parse(struct bytes text, uint64_t *out)
{
    uint64_t value = 0;
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '9' || value > UINT32_MAX) {
            return false;
        }
        value = value * 10 + (uint64_t)(text.data[i] - '0');
    }
    *out = value;
    return text.size > 0;
}

static bool row_take(struct bytes *file, struct account_row *row)
{
    while (file->size > 0) {
        struct bytes line = piece_take(file, '\n');
        line = piece_take(&line, '\r');
        for (size_t i = 0; i < COLUMNS; i++) {
            row->columns[i] = piece_take(&line, ':');
        }
        if (row->columns[NAME].size > 0 && row->columns[NAME].data[0] != '#' &&
            number_parse(row->columns[ID], &row->id)) {
            return true;
        }
    }
    return false;
}

/* Without an entry, a number or root gives a row with empty columns. */
static struct status row_find(struct bytes file, const char *path, struct bytes wanted,
                              struct account_row *row, struct errmsg *msg)
{
    uint64_t id = 0;
    const bool by_id = wanted.size == 0 || number_parse(wanted, &id);
    while (row_take(&file, row)) {
        if (by_id ? row->id == id : bytes_equal(row->columns[NAME], wanted)) {
            return status_ok();
        }
    }
    *row = (struct account_row){.id = id};
    if (by_id || bytes_equal(wanted, bytes_of("root", 4))) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote((const char *)wanted.data, wanted.size, quoted);
    return status_fail(msg, STATUS_NOT_FOUND, "USER names \"%s\", which is not in the image's %s",
                       quoted, path);
}

static bool is_member(struct bytes members, struct bytes name)
{
    bool found = false;
    while (members.size > 0 && !found) {
        found = bytes_equal(piece_take(&members, ','), name);
    }
    return found;
}

static struct status groups_add(struct account *a, struct bytes group, struct bytes name,
                                struct errmsg *msg)
{
    for (struct account_row row; name.size > 0 && row_take(&group, &row);) {
        if (!is_member(row.columns[GROUP_MEMBERS], name)) {
            continue;
        }
        if (a->groups_count == IMAGE_RUN_LIST_MAX) {
            return status_fail(msg, STATUS_LIMIT, "USER is in more than %d groups",
                               IMAGE_RUN_LIST_MAX);
        }
        a->groups[a->groups_count++].gid = image_id_narrow(row.id);
    }
    return status_ok();
}

struct status accounts_resolve(const char *user, struct bytes passwd, struct bytes group,
                               struct account *out, struct errmsg *msg)
{
    struct bytes rest = bytes_of(user, strlen(user));
    struct account_row own = {}, primary = {};
    TRY(row_find(passwd, "/etc/passwd", piece_take(&rest, ':'), &own, msg));
    struct account a = {.uid = image_id_narrow(own.id)};
    if (rest.size > 0) {
        TRY(row_find(group, "/etc/group", rest, &primary, msg));
    } else {
        (void)number_parse(own.columns[USER_GROUP], &primary.id);
        TRY(groups_add(&a, group, own.columns[NAME], msg));
    }
    a.gid = image_id_narrow(primary.id);
    const struct bytes home = own.columns[USER_HOME];
    if (home.size > 0 && home.size < sizeof a.home && home.data[0] == '/') {
        memcpy(a.home, home.data, home.size);
    }
    *out = a;
    return status_ok();
}

/* Anything but a regular file counts as empty. */
static struct status accounts_read(int root, const char *path, struct buffer *out,
                                   struct errmsg *msg)
{
    char real[ROOT_PATH_BYTES_MAX + 1];
    struct stat st;
    if (!beneath_resolve(root, path, true, real) ||
        fstatat(root, real, &st, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(st.st_mode)) {
        return status_ok();
    }
    AUTO_CLOSE int fd = openat(root, real, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 || file_read_all(fd, ACCOUNTS_FILE_BYTES_MAX, out)
               ? status_ok()
               : file_error(msg, "USER: read the image's", path);
}

struct status accounts_find(int root, const char *user, struct account *out, struct errmsg *msg)
{
    struct buffer passwd = {}, group = {};
    struct status s = accounts_read(root, "/etc/passwd", &passwd, msg);
    s = status_is_ok(s) ? accounts_read(root, "/etc/group", &group, msg) : s;
    if (status_is_ok(s)) {
        s = accounts_resolve(user, bytes_of(passwd.data, passwd.size),
                             bytes_of(group.data, group.size), out, msg);
    }
    buffer_close(&passwd);
    buffer_close(&group);
    return s;
}

bool accounts_have_id(struct bytes file, uint32_t id)
{
    for (struct account_row row; row_take(&file, &row);) {
        if (row.id == id) {
            return true;
        }
    }
    return false;
}

struct status accounts_complete(int root, const char *path, uint32_t id, const char *line,
                                struct buffer *out, struct errmsg *msg)
{
    CHECK(out->size == 0);
    TRY(accounts_read(root, path, out, msg));
    if (accounts_have_id(bytes_of(out->data, out->size), id)) {
        out->size = 0;
        return status_ok();
    }
    const bool lacks_newline = out->size > 0 && out->data[out->size - 1] != '\n';
    return buffer_printf(out, "%s%s", lacks_newline ? "\n" : "", line);
}
