#include "common/vuln/package_search.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/vuln/package_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>

enum { IMAGE_DEPTH_MAX = 64, NODE_DEPTH_MAX = 6 };

/* Debian installs these packages, and its fixes do not change their upstream versions. */
static const char *const of_distribution[] = {"usr/lib/python3/dist-packages", "usr/share/nodejs"};

struct package_search {
    const atomic_bool *cancel; /* may be NULL */
    bool is_node_modules;      /* the root holds what npm installed, as a layer does */
    struct package_inventory found;
    char path[PATH_MAX];
};

static void packages_read(int root, const char *path, enum package_file kind,
                          struct package_inventory *to)
{
    struct stat st;
    AUTO_CLOSE int fd = openat(root, path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        to->unreadable = to->unreadable || (errno != ENOENT && errno != ENOTDIR && errno != ELOOP);
        return;
    }
    if (!S_ISREG(st.st_mode)) {
        return;
    }
    const size_t size =
        kind == PACKAGE_FILE_RPM || kind == PACKAGE_FILE_JAVA ? 0 : (size_t)st.st_size;
    struct buffer content = {};
    if (size <= PACKAGE_FILE_BYTES_MAX && !status_is_ok(buffer_reserve(&content, size))) {
        to->out_of_memory = true;
    } else if (size > PACKAGE_FILE_BYTES_MAX ||
               file_read(fd, content.data, size) != (ssize_t)size) {
        to->unreadable = true;
    } else {
        package_file_read(kind, bytes_of(content.data, size), to);
    }
    buffer_close(&content);
}

void package_search_file(int root, const char *path, struct package_inventory *to)
{
    const enum package_file kind = package_file_of(path);
    if (kind != PACKAGE_FILE_NONE) {
        packages_read(root, path, kind, to);
    }
}

static void installed_read(struct package_search *s, int parent, const char *name)
{
    enum package_file kind = package_file_of(s->path);
    if (kind == PACKAGE_FILE_NONE && s->is_node_modules) {
        char below[sizeof "node_modules/" + PATH_MAX];
        (void)snprintf(below, sizeof below, "node_modules/%s", s->path);
        kind = package_file_of(below);
    }
    if (kind != PACKAGE_FILE_NONE && kind < PACKAGE_FILE_REQUIREMENTS) {
        packages_read(parent, name, kind, &s->found);
    }
}

static bool is_of_distribution(const char *path)
{
    for (size_t i = 0; i < countof(of_distribution); i++) {
        if (strcmp(path, of_distribution[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_canceled(const struct package_search *s)
{
    return s->cancel != nullptr && atomic_load(s->cancel);
}

/* Searches s->path, which is a file or a directory, and leaves it unchanged. It is opened as `name`
 * in `parent`, since a running instance could put a link into the path. */
static void tree_search(struct package_search *s, int parent, const char *name, unsigned depth)
{
    const size_t size = strlen(s->path);
    DIR *dir = folders_list(parent, name);
    if (dir == nullptr) {
        s->found.unreadable = s->found.unreadable || errno == EACCES || errno == EMFILE;
        installed_read(s, parent, name);
        return;
    }
    for (const struct dirent *d; !is_canceled(s) && (d = readdir(dir)) != nullptr;
         s->path[size] = '\0') {
        const int added = snprintf(s->path + size, sizeof s->path - size, "%s%s",
                                   size == 0 ? "" : "/", d->d_name);
        if (strcmp(d->d_name, ".") == 0 || strcmp(d->d_name, "..") == 0 ||
            (size_t)added >= sizeof s->path - size) {
            continue;
        }
        if (d->d_type == DT_REG) {
            installed_read(s, dirfd(dir), d->d_name);
        } else if ((d->d_type == DT_DIR || d->d_type == DT_UNKNOWN) && depth > 0 &&
                   !is_of_distribution(s->path)) {
            tree_search(s, dirfd(dir), d->d_name, depth - 1);
        }
    }
    (void)closedir(dir);
}

struct status package_search_image(int root, struct buffer *out)
{
    struct package_search s = {.is_node_modules =
                                   faccessat(root, ".package-lock.json", F_OK, 0) == 0};
    tree_search(&s, root, ".", IMAGE_DEPTH_MAX);
    return package_inventory_finish(&s.found, out);
}

struct status package_search_root(int root, const atomic_bool *cancel, struct buffer *out)
{
    struct package_search s = {.cancel = cancel};
    tree_search(&s, root, ".", IMAGE_DEPTH_MAX);
    TRY(package_inventory_finish(&s.found, out));
    return status_of(is_canceled(&s) ? STATUS_CANCELED : STATUS_OK);
}

struct status package_search_node(int root, const atomic_bool *cancel, struct buffer *out)
{
    static const char *const places[] = {"etc/os-release",       "usr/lib/os-release",
                                         "var/lib/dpkg/status",  "var/lib/rpm/rpmdb.sqlite",
                                         "lib/apk/db/installed", "usr/lib/node_modules",
                                         "usr/local/lib"};
    struct package_search s = {.cancel = cancel};
    for (size_t i = 0; i < countof(places) && !is_canceled(&s); i++) {
        (void)snprintf(s.path, sizeof s.path, "%s", places[i]);
        tree_search(&s, root, places[i], NODE_DEPTH_MAX);
    }
    TRY(package_inventory_finish(&s.found, out));
    return status_of(is_canceled(&s) ? STATUS_CANCELED : STATUS_OK);
}
