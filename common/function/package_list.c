#include "common/function/package_list.h"

#include "common/function/credential_file.h"
#include "common/mem.h"
#include "common/units.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* ---- Links ---- */

/* The part of an absolute path that lies below the directory: empty for the directory itself, NULL
 * for a path outside. */
static const char *below(const struct package_list *list, const char *path)
{
    size_t size = list->path[1] == '\0' ? 0 : strlen(list->path);
    if (strncmp(path, list->path, size) != 0 || (path[size] != '/' && path[size] != '\0')) {
        return nullptr;
    }
    return path + size + (path[size] == '/');
}

/* Drops the parts of a path that have no effect: "./a//b/" becomes "a/b". */
static void path_tidy(char *path)
{
    char *to = path + (path[0] == '/');
    const char *const start = to;
    for (const char *at = start; *at != '\0'; at += *at == '/') {
        size_t part = strcspn(at, "/");
        if (part > 1 || (part == 1 && at[0] != '.')) {
            if (to > start) {
                *to++ = '/';
            }
            memmove(to, at, part);
            to += part;
        }
        at += part;
    }
    if (to == path) {
        *to++ = '.';
    }
    *to = '\0';
}

/* Writes the path that leads from the link's directory to `to`. Both are relative to the top. */
static bool path_between(const char *link, const char *to, char out[PATH_MAX])
{
    size_t used = 0, common = 0;
    for (size_t i = 0; link[i] != '\0' && link[i] == to[i]; i++) {
        common = link[i] == '/' ? i + 1 : common;
    }
    for (const char *at = link + common; *at != '\0'; at++) {
        used += *at == '/' ? (size_t)snprintf(out + used, PATH_MAX - used, "../") : 0;
    }
    if ((size_t)snprintf(out + used, PATH_MAX - used, "%s/", to + common) >= PATH_MAX - used) {
        return false;
    }
    if (used == 0 && to[common] == '\0') {
        out[0] = '.';
    }
    path_tidy(out);
    return true;
}

/* Rewrites a target that is absolute or has ".." behind a name. Only the file system knows where
 * such a target leads, because the names before may be links. The last name need not exist. */
static bool target_resolve(const struct package_list *list, const char *link, char target[PATH_MAX])
{
    char whole[3 * PATH_MAX], real[PATH_MAX];
    const char *slash = strrchr(link, '/');
    if (target[0] == '/') {
        (void)snprintf(whole, sizeof whole, "%s", target);
    } else {
        (void)snprintf(whole, sizeof whole, "%s/%.*s/%s", list->path,
                       slash != nullptr ? (int)(slash - link) : 0, link, target);
    }
    char *last = strrchr(whole, '/');
    const char *name = "";
    if (realpath(whole, real) == nullptr) {
        name = last + 1;
        *last = '\0';
        if (realpath(whole, real) == nullptr || strcmp(name, "..") == 0) {
            return false;
        }
    }
    const char *inside = below(list, real);
    char to[4 * PATH_MAX + 2];
    if (inside == nullptr) {
        return false;
    }
    (void)snprintf(to, sizeof to, "%s%s%s", inside, inside[0] != '\0' ? "/" : "", name);
    return path_between(link, to, target);
}

/* ---- The walk ---- */

struct walk {
    struct package_list list;
    size_t capacity;
    const char *without; /* of the folder itself, or NULL */
    struct package_omissions omissions;
    struct stat left_out;
    struct ignore ignored; /* the rules of the current directory and those above it */
};

/* Appends an entry with a copy of path. */
static struct status entry_add(struct walk *w, const char *path, const struct stat *st,
                               struct package_entry **out, struct errmsg *msg)
{
    if (w->list.count == PACKAGE_FILES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "%s: there are more than %d files and directories; " IGNORE_FILE
                           " can exclude some",
                           path, PACKAGE_FILES_MAX);
    }
    if (w->list.count == w->capacity) {
        size_t capacity = w->capacity == 0 ? 64 : 2 * w->capacity;
        struct package_entry *grown = mem_realloc(w->list.entries, capacity * sizeof *grown);
        if (grown == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        w->list.entries = grown;
        w->capacity = capacity;
    }
    struct package_entry e = {.path = mem_strdup(path),
                              .mode = st->st_mode,
                              .modified = st->st_mtim,
                              .device = st->st_dev,
                              .inode = st->st_ino};
    if (e.path == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    w->list.entries[w->list.count] = e;
    *out = &w->list.entries[w->list.count++];
    return status_ok();
}

static struct status link_add(const struct walk *w, struct package_entry *e, struct errmsg *msg)
{
    char target[PATH_MAX];
    ssize_t size = readlinkat(w->list.root, e->path, target, sizeof target - 1);
    if (size < 0) {
        return package_fail_errno(msg, e->path, errno);
    }
    target[size] = '\0';
    path_tidy(target);
    if (!package_link_ok(e->path, target) &&
        (!target_resolve(&w->list, e->path, target) || !package_link_ok(e->path, target))) {
        if (!w->omissions.any_links) {
            return package_fail(msg, STATUS_INVALID, e->path,
                                "a symbolic link that points outside the directory; " IGNORE_FILE
                                " can exclude it");
        }
        memcpy(target, ".", sizeof ".");
    }
    e->target = mem_strdup(target);
    return e->target != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* What a file that cannot travel is; NULL for what can. */
static const char *odd_kind(mode_t mode)
{
    switch (mode & S_IFMT) {
    case S_IFREG:
    case S_IFDIR:
    case S_IFLNK:
        return nullptr;
    case S_IFIFO:
        return "a fifo cannot be packed";
    case S_IFSOCK:
        return "a socket cannot be packed";
    default:
        return "a device cannot be packed";
    }
}

static bool is_left_out(const struct walk *w, const char *path, const struct stat *st)
{
    bool without = w->without != nullptr &&
                   (strcmp(path, w->without) == 0 ||
                    (st->st_dev == w->left_out.st_dev && st->st_ino == w->left_out.st_ino));
    const struct package_omissions *o = &w->omissions;
    return without || ignore_has(&w->ignored, path, S_ISDIR(st->st_mode)) ||
           (o->excludes != nullptr && o->excludes(o->data, path, st->st_mode));
}

static bool is_unnamed_credential(const struct walk *w, const char *path, const struct stat *st)
{
    return (S_ISREG(st->st_mode) || S_ISLNK(st->st_mode)) && st->st_size > 0 &&
           credential_file_is(w->list.root, path) && !ignore_keeps(&w->ignored, path);
}

static struct status credential_add(struct package_list *list, const char *path, struct errmsg *msg)
{
    if (list->credentials_count == PACKAGE_FILES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "%s: there are more than %d files with credentials; " IGNORE_FILE
                           " can exclude some",
                           path, PACKAGE_FILES_MAX);
    }
    char **grown = mem_realloc(list->credentials, (list->credentials_count + 1) * sizeof *grown);
    if (grown == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    list->credentials = grown;
    grown[list->credentials_count] = mem_strdup(path);
    if (grown[list->credentials_count] == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    list->credentials_count++;
    return status_ok();
}

/* Takes the folder's descriptor. path holds the folder's own path, of `used` bytes, and has room
 * for PACKAGE_PATH_BYTES_MAX. Recursion ends at PACKAGE_DEPTH_MAX, which package_path_ok checks. */
static struct status walk_folder(struct walk *w, int fd, char *path, size_t used,
                                 struct errmsg *msg);

static struct status walk_name(struct walk *w, int folder, const char *name, char *path,
                               size_t used, struct errmsg *msg)
{
    size_t size = strlen(name);
    size_t whole = used + (used > 0 ? 1 : 0) + size;
    if (whole > PACKAGE_PATH_BYTES_MAX) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(used > 0 ? path : name, used > 0 ? used : size, quoted);
        return status_fail(msg, STATUS_LIMIT,
                           "%s: a path below it has %zu bytes, at most %d are allowed", quoted,
                           whole, PACKAGE_PATH_BYTES_MAX);
    }
    if (used > 0) {
        path[used] = '/';
    }
    memcpy(path + whole - size, name, size + 1);
    struct stat st;
    struct package_entry *e = nullptr;
    if (fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        return package_fail_errno(msg, path, errno);
    }
    const bool is_rules = S_ISLNK(st.st_mode) && strcmp(name, IGNORE_FILE) == 0;
    const bool forced = w->omissions.forced != nullptr && (S_ISREG(st.st_mode) || is_rules) &&
                        w->omissions.forced(name);
    if (!forced && is_left_out(w, path, &st)) {
        return status_ok();
    }
    if (!package_path_ok(path, whole)) {
        return package_fail(msg, STATUS_INVALID, path,
                            "a path must be printable UTF-8 of at most 64 levels");
    }
    if (!forced && is_unnamed_credential(w, path, &st)) {
        return credential_add(&w->list, path, msg);
    }
    const char *odd = odd_kind(st.st_mode);
    if (odd != nullptr) {
        return package_fail(msg, STATUS_INVALID, path, odd);
    }
    TRY(entry_add(w, path, &st, &e, msg));
    if (S_ISLNK(st.st_mode)) {
        return link_add(w, e, msg);
    }
    if (S_ISREG(st.st_mode)) {
        e->size = (uint64_t)st.st_size;
        w->list.bytes += e->size;
        return status_ok();
    }
    int fd = openat(folder, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return fd >= 0 ? walk_folder(w, fd, path, whole, msg) : package_fail_errno(msg, path, errno);
}

static struct status walk_folder(struct walk *w, int fd, char *path, size_t used,
                                 struct errmsg *msg)
{
    DIR *dir = fdopendir(fd);
    if (dir == nullptr) {
        (void)close(fd);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const size_t rules_above = w->ignored.count;
    struct status s = ignore_load(&w->ignored, path, fd, msg);
    while (status_is_ok(s)) {
        errno = 0;
        struct dirent *d = readdir(dir);
        if (d == nullptr) {
            path[used] = '\0';
            s = errno == 0 ? status_ok() : package_fail_errno(msg, path, errno);
            break;
        }
        if (strcmp(d->d_name, ".") != 0 && strcmp(d->d_name, "..") != 0) {
            s = walk_name(w, fd, d->d_name, path, used, msg);
        }
    }
    ignore_drop(&w->ignored, rules_above);
    (void)closedir(dir);
    return s;
}

static int entry_compare(const void *a, const void *b)
{
    return strcmp(((const struct package_entry *)a)->path, ((const struct package_entry *)b)->path);
}

static int text_compare(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static struct status walk_top(struct walk *w, const char *folder, struct bytes rules,
                              struct errmsg *msg)
{
    char path[PACKAGE_PATH_BYTES_MAX + 1] = "";
    if (w->without != nullptr && fstatat(w->list.root, w->without, &w->left_out, 0) != 0) {
        w->without = nullptr; /* There is none to leave out. */
    }
    TRY(ignore_open(&w->ignored, msg));
    TRY(rules.size > 0 ? ignore_parse(&w->ignored, "", rules, msg) : status_ok());
    int fd = fcntl(w->list.root, F_DUPFD_CLOEXEC, 0);
    return fd >= 0 ? walk_folder(w, fd, path, 0, msg) : package_fail_errno(msg, folder, errno);
}

struct status package_list_open(struct package_list *out, const char *folder,
                                const struct package_omissions *without, struct errmsg *msg)
{
    struct walk w = {.without = without != nullptr ? without->file : nullptr,
                     .omissions = without != nullptr ? *without : (struct package_omissions){}};
    w.list.root = realpath(folder, w.list.path) != nullptr
                      ? open(w.list.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
                      : -1;
    if (w.list.root < 0) {
        return package_fail_errno(msg, folder, errno);
    }
    struct status s =
        walk_top(&w, folder, without != nullptr ? without->rules : bytes_of(nullptr, 0), msg);
    ignore_close(&w.ignored);
    if (!status_is_ok(s)) {
        package_list_close(&w.list);
        return s;
    }
    if (w.list.count > 0) {
        qsort(w.list.entries, w.list.count, sizeof w.list.entries[0], entry_compare);
    }
    if (w.list.credentials_count > 0) {
        qsort(w.list.credentials, w.list.credentials_count, sizeof(char *), text_compare);
    }
    *out = w.list;
    return s;
}

void package_list_close(struct package_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        mem_free(list->entries[i].path);
        mem_free(list->entries[i].target);
    }
    mem_free(list->entries);
    for (size_t i = 0; i < list->credentials_count; i++) {
        mem_free(list->credentials[i]);
    }
    mem_free(list->credentials);
    if (list->path[0] != '\0') {
        (void)close(list->root);
    }
    *list = (struct package_list){};
}

/* ---- Looking up ---- */

enum { LINKS_FOLLOWED_MAX = 40 }; /* as in the kernel */

static const struct package_entry *entry_find(const struct package_list *list, char *path)
{
    const struct package_entry key = {.path = path};
    return list->count == 0 ? nullptr
                            : bsearch(&key, list->entries, list->count, sizeof key, entry_compare);
}

/* Follows a path through the list as the kernel will on a node. at: the directory to start in,
 * empty at the top; afterwards, where the path has led. */
static bool path_follow(const struct package_list *list, char at[PATH_MAX], const char *path,
                        int *links)
{
    for (size_t part; *path != '\0'; path += part + (path[part] == '/')) {
        size_t used = strlen(at);
        part = strcspn(path, "/");
        if (part == 2 && strncmp(path, "..", 2) == 0) {
            char *slash = strrchr(at, '/');
            *(slash != nullptr ? slash : at) = '\0';
            continue;
        }
        if (part == 0 || (part == 1 && path[0] == '.')) {
            continue;
        }
        (void)snprintf(at + used, PATH_MAX - used, "%s%.*s", used > 0 ? "/" : "", (int)part, path);
        const struct package_entry *e = entry_find(list, at);
        if (e == nullptr) {
            return false;
        }
        if (e->target != nullptr) {
            at[used] = '\0';
            if (++*links > LINKS_FOLLOWED_MAX || !path_follow(list, at, e->target, links)) {
                return false;
            }
        }
    }
    return true;
}

bool package_list_omits(const struct package_list *list, const char *path)
{
    char at[PATH_MAX] = "";
    int links = 0;
    return !path_follow(list, at, path, &links) && faccessat(list->root, path, F_OK, 0) == 0;
}
