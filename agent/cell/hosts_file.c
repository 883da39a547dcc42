#include "agent/cell/hosts_file.h"

#include "agent/cell/system_files.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/accounts.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TEXT_BYTES_MAX = 64 << 10, WRITE_FLAGS = O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW };

/* The original file, from hosts_file_open on. Most of its pages are never touched. */
static char text[TEXT_BYTES_MAX + 1];

static int regular_open(int dir, const char *path, int flags, int lowest_fd)
{
    struct stat st;
    AUTO_CLOSE int fd = openat(dir, path, flags | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0644);
    return fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode)
               ? fcntl(fd, F_DUPFD_CLOEXEC, lowest_fd)
               : -1;
}

static size_t text_read(int fd)
{
    const ssize_t size = fd >= 0 ? pread(fd, text, TEXT_BYTES_MAX, 0) : 0;
    text[size > 0 ? size : 0] = '\0';
    return strlen(text);
}

/* Whether a line of the text has the name as a word before its comment. */
static bool text_names(const char *name)
{
    for (const char *at = text; *at != '\0'; at += strspn(at, " \t\r\n")) {
        const size_t size = strcspn(at, *at == '#' ? "\n" : " \t\r\n#");
        if (size == strlen(name) && memcmp(at, name, size) == 0) {
            return true;
        }
        at += size;
    }
    return false;
}

static void append(int fd, const char *lines)
{
    (void)!file_write(fd, bytes_of(lines, strlen(lines)));
}

/* Mounts the copy that has the file's name in SYSTEM_FILES_SOURCES. */
static int copy_mount(const char *path)
{
    char copy[64];
    (void)snprintf(copy, sizeof copy, SYSTEM_FILES_SOURCES "%s", strrchr(path, '/'));
    AUTO_CLOSE int tree = open_tree(AT_FDCWD, copy, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    struct stat st;
    if (tree < 0) {
        return errno;
    }
    (void)mkdir("/etc", 0755);
    (void)mknod(path, S_IFREG | 0644, 0);
    if (lstat(path, &st) != 0 || S_ISDIR(st.st_mode)) {
        return 0;
    }
    return move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) == 0 ? 0 : errno;
}

/* A file that is too large for `text`, or that the cell cannot read, stays as it is. */
static int account_add(int sources_fd, const char *path, const char *line)
{
    AUTO_CLOSE int original = regular_open(AT_FDCWD, path, O_RDONLY, 0);
    if (original < 0 && access(path, F_OK) == 0) {
        return 0;
    }
    const size_t size = text_read(original);
    if (size == TEXT_BYTES_MAX || accounts_have_id(bytes_of(text, size), CELL_INSIDE_UID)) {
        return 0;
    }
    AUTO_CLOSE int copy = regular_open(sources_fd, strrchr(path, '/') + 1, WRITE_FLAGS, 0);
    if (copy < 0) {
        return errno;
    }
    append(copy, text);
    if (size > 0 && text[size - 1] != '\n') {
        append(copy, "\n");
    }
    append(copy, line);
    return copy_mount(path);
}

static int user_name_add(int sources_fd)
{
    const int error = account_add(sources_fd, "/etc/passwd", CELL_ETC_PASSWD);
    return error != 0 ? error : account_add(sources_fd, "/etc/group", CELL_ETC_GROUP);
}

/* Replaces a link or a named pipe by an empty file. */
static int in_root_open(const char *path, int flags, int lowest_fd)
{
    struct stat st;
    if (lstat(path, &st) == 0 && !S_ISREG(st.st_mode)) {
        (void)unlink(path);
    }
    return regular_open(AT_FDCWD, path, WRITE_FLAGS | flags, lowest_fd);
}

static bool is_step_mount(const struct cell_spec *spec)
{
    bool found = false;
    for (size_t i = 0; i < spec->step_mounts_count; i++) {
        const struct cell_mount *m = &spec->step_mounts[i];
        found = found || (m->step.kind == CELL_STEP_FILE && strcmp(m->target, HOSTS_FILE) == 0);
    }
    return found;
}

int hosts_file_open(struct hosts_file *h, const struct cell_spec *spec, int sources_fd,
                    int lowest_fd)
{
    const bool writable_root = spec->writable_root != 0;
    *h = (struct hosts_file){-1, -1};
    if (spec->build_step != 0 && !is_step_mount(spec)) {
        return 0;
    }
    if (!writable_root && spec->root[0] != '\0') {
        const int error = user_name_add(sources_fd);
        if (error != 0) {
            return error;
        }
    }
    AUTO_CLOSE int original = regular_open(AT_FDCWD, HOSTS_FILE, O_RDONLY, 0);
    const size_t size = text_read(original);
    if (writable_root) {
        (void)mkdir("/etc", 0755);
        h->fd = in_root_open(HOSTS_FILE, 0, lowest_fd);
        h->name_fd = in_root_open("/etc/hostname", O_TRUNC, lowest_fd);
    } else {
        h->fd = regular_open(sources_fd, "hosts", WRITE_FLAGS, lowest_fd);
    }
    if (h->fd < 0) {
        return writable_root ? 0 : errno;
    }
    if (lseek(h->fd, 0, SEEK_END) == 0) {
        append(h->fd, text);
    }
    if (size > 0 && text[size - 1] != '\n') {
        append(h->fd, "\n");
    }
    if (!text_names("localhost")) {
        append(h->fd, CELL_ETC_HOSTS);
    }
    return writable_root ? 0 : copy_mount(HOSTS_FILE);
}

void hosts_file_finish(const struct hosts_file *h, const char *name)
{
    static const char address[] = "127.0.0.1 ";
    char line[sizeof address + NAME_BYTES_MAX + 1];
    AUTO_CLOSE int fd = h->fd;
    AUTO_CLOSE int name_fd = h->name_fd;
    (void)snprintf(line, sizeof line, "%s%s\n", address, name);
    if (fd >= 0 && strstr(text, line) == nullptr) { /* A snapshot's layer may have the line. */
        append(fd, line);
    }
    if (name_fd >= 0) {
        append(name_fd, line + sizeof address - 1);
    }
}
