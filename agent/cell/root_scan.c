#include "agent/cell/root_scan.h"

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
#include <unistd.h>

struct scan {
    struct root_scan found;
    size_t capacity;
    const struct cell_spec *spec;
    const char *layer; /* "": none */
    struct errmsg *msg;
};

/* What of the machine the image `host` shows: programs and libraries, and of /etc only what they
 * need to start. Names that are links on the machine (/lib on most) stay links. */
struct host_entry {
    const char *path;
    bool optional;
};
static const struct host_entry host_entries[] = {
    {"/usr", false},
    {"/bin", true},
    {"/sbin", true},
    {"/lib", true},
    {"/lib32", true},
    {"/libx32", true},
    {"/lib64", true},
    {"/etc/alternatives", true},
    {"/etc/ld.so.cache", true},
    {"/etc/localtime", true},
    {"/etc/ssl/certs", true},
    {"/etc/ssl/openssl.cnf", true},
    {"/etc/pki/ca-trust/extracted", true},
    {"/etc/pki/tls/certs", true},
};

/* What installed programs read below /etc, and which holds no secrets: never accounts, keys or what
 * tells of the machine's services. A name that ends with "*" stands for all that begin so. The
 * cell's user reads there what everybody may read. docs/reference/runtime-environment.md lists
 * them. */
static const char *const host_etc[] = {
    "ImageMagick-*", "OpenCL",     "R",          "crypto-policies", "debian_version", "fonts",
    "ghostscript",   "gnucobol",   "gtk-*",      "host.conf",       "java*",          "libreoffice",
    "locale.alias",  "magic",      "magic.mime", "mailcap",         "mime.types",     "networks",
    "nsswitch.conf", "os-release", "perl",       "protocols",       "python3*",       "rpc",
    "services",      "terminfo",   "texmf",      "timezone",        "vulkan",         "xdg",
    "xml",
};

/* The cell brings its own. */
static bool name_is_ours(const char *path)
{
    static const char *const ours[] = {"/proc", "/dev", "/sys", "/tmp"};
    for (size_t i = 0; i < countof(ours); i++) {
        if (strcmp(path, ours[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool path_is_target(const struct cell_spec *spec, const char *path)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (strcmp(spec->mounts[i].target, path) == 0) {
            return true;
        }
    }
    return spec->secret_files != 0 && strcmp(path, CELL_SECRETS_FOLDER) == 0;
}

static bool is_above(const char *path, const char *target)
{
    size_t size = strlen(path);
    return strncmp(target, path, size) == 0 && target[size] == '/';
}

static bool path_is_above_target(const struct cell_spec *spec, const char *path)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (is_above(path, spec->mounts[i].target)) {
            return true;
        }
    }
    return spec->secret_files != 0 && is_above(path, CELL_SECRETS_FOLDER);
}

static struct status add(struct scan *s, enum entry_kind kind, const char *path, const char *source,
                         bool optional)
{
    if (s->found.count == PLAN_ENTRIES_MAX) {
        return status_fail(s->msg, STATUS_LIMIT, "the root has more than %d entries",
                           PLAN_ENTRIES_MAX);
    }
    struct root_entry *grown =
        mem_grow(s->found.entries, s->found.count, &s->capacity, sizeof *grown);
    if (grown == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->found.entries = grown;
    struct root_entry *e = &s->found.entries[s->found.count];
    *e = (struct root_entry){.kind = kind, .optional = optional};
    e->path = mem_strdup(path);
    e->source = source != nullptr ? mem_strdup(source) : nullptr;
    s->found.count++;
    if (e->path == nullptr || (source != nullptr && e->source == nullptr)) {
        return status_of(STATUS_NOMEM);
    }
    return status_ok();
}

static struct status scan_folder(struct scan *s, const char *source, const char *path);

/* Whether the directory is an /etc without a mount point for one of the files that the sandbox
 * completes (hosts_file.h). */
static bool lacks_mount_point(const struct scan *s, const char *source, const char *path)
{
    static const char *const names[] = {"passwd", "group", "hosts"};
    if (strcmp(path, "/etc") != 0) {
        return false;
    }
    const bool is_native = s->spec->runsc[0] == '\0';
    const size_t count = is_native ? 3 : 2; /* Under gVisor, an image keeps its hosts. */
    for (size_t i = 0; i < count; i++) {
        char file[CELL_STRING_BYTES_MAX + 512];
        struct stat st;
        (void)snprintf(file, sizeof file, "%s/%s", source, names[i]);
        if (lstat(file, &st) != 0) {
            return true;
        }
    }
    return false;
}

/* A layer covers only parts of /usr. The other parts then need no overlay, which would slow them,
 * and which fails where the host has mounts, as it often does in /usr/local. */
static bool is_split(const struct scan *s, const char *path)
{
    char above[PATH_MAX];
    if (s->layer[0] == '\0' || strcmp(path, "/usr") != 0) {
        return false;
    }
    (void)snprintf(above, sizeof above, "%s%s", s->layer, path);
    return access(above, F_OK) == 0;
}

/* source outside becomes path inside. */
static struct status scan_name(struct scan *s, const char *source, const char *path, bool optional)
{
    struct stat st;
    if (lstat(source, &st) != 0) {
        if (optional && errno == ENOENT) {
            return status_ok();
        }
        return status_fail(s->msg, status_from_errno(errno), "%s: %s", source, strerror(errno));
    }
    if (path_is_target(s->spec, path)) {
        return status_ok();
    }
    if (S_ISLNK(st.st_mode)) {
        char link[CELL_STRING_BYTES_MAX];
        ssize_t size = readlink(source, link, sizeof link);
        if (size < 0 || (size_t)size == sizeof link) {
            return status_fail(s->msg, STATUS_LIMIT, "readlink %s", source);
        }
        link[size] = '\0';
        return add(s, ENTRY_LINK, path, link, false);
    }
    if (S_ISDIR(st.st_mode) && (path_is_above_target(s->spec, path) ||
                                lacks_mount_point(s, source, path) || is_split(s, path))) {
        TRY(add(s, ENTRY_MADE_DIR, path, nullptr, false));
        return scan_folder(s, source, path);
    }
    if (S_ISDIR(st.st_mode)) {
        return add(s, ENTRY_DIR, path, source, optional);
    }
    /* Sockets, pipes and device nodes have no place in an image. */
    return S_ISREG(st.st_mode) ? add(s, ENTRY_FILE, path, source, optional) : status_ok();
}

static struct status scan_folder(struct scan *s, const char *source, const char *path)
{
    DIR *dir = opendir(source);
    if (dir == nullptr) {
        return status_fail(s->msg, status_from_errno(errno), "open %s: %s", source,
                           strerror(errno));
    }
    struct status status = status_ok();
    const struct dirent *entry = nullptr;
    while (status_is_ok(status) && (entry = readdir(dir)) != nullptr) {
        char from[CELL_STRING_BYTES_MAX + 256];
        char to[CELL_STRING_BYTES_MAX + 256];
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) {
            continue;
        }
        int from_size = snprintf(from, sizeof from, "%s/%s", source, entry->d_name);
        int to_size = snprintf(to, sizeof to, "%s/%s", path, entry->d_name);
        if ((size_t)from_size >= sizeof from || (size_t)to_size >= sizeof to) {
            status = status_fail(s->msg, STATUS_LIMIT, "%s: path too long", entry->d_name);
        } else if (!name_is_ours(to)) {
            status = scan_name(s, from, to, false);
        }
    }
    (void)closedir(dir);
    return status;
}

/* Whether the comma behind it ends a name of the list. */
static bool is_listed(const char *list, const char *name)
{
    size_t size = strlen(name);
    for (const char *at = list; *at != '\0'; at += strcspn(at, ",") + 1) {
        if (strncmp(at, name, size) == 0 && at[size] == ',') {
            return true;
        }
    }
    return false;
}

static bool etc_is_shown(const struct cell_spec *spec, const char *name)
{
    for (size_t i = 0; i < countof(host_etc); i++) {
        const char *shown = host_etc[i];
        size_t size = strcspn(shown, "*");
        if (strncmp(name, shown, size) == 0 && (shown[size] == '*' || name[size] == '\0')) {
            return true;
        }
    }
    return is_listed(spec->etc, name);
}

static struct status scan_etc(struct scan *s)
{
    DIR *dir = opendir("/etc");
    struct status status = status_ok();
    const struct dirent *entry = nullptr;
    while (dir != nullptr && status_is_ok(status) && (entry = readdir(dir)) != nullptr) {
        if (etc_is_shown(s->spec, entry->d_name)) {
            char path[sizeof "/etc/" + sizeof entry->d_name];
            (void)snprintf(path, sizeof path, "/etc/%s", entry->d_name);
            size_t before = s->found.count;
            status = scan_name(s, path, path, true);
            for (size_t i = before; i < s->found.count; i++) {
                s->found.entries[i].extra = true;
            }
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return status;
}

static struct status scan_host(struct scan *s)
{
    for (size_t i = 0; i < countof(host_entries); i++) {
        const struct host_entry *e = &host_entries[i];
        TRY(scan_name(s, e->path, e->path, e->optional));
    }
    return scan_etc(s);
}

bool root_scan_shows(const struct cell_spec *spec, const char *path)
{
    char name[NAME_MAX + 1];
    for (size_t i = 0; i < countof(host_entries); i++) {
        if (path_is_within(path, host_entries[i].path)) {
            return true;
        }
    }
    if (!path_is_below(path, "/etc")) {
        return false;
    }
    const char *rest = path + strlen("/etc/");
    (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(rest, "/"), rest);
    return etc_is_shown(spec, name);
}

/* ---- The layer above the root ---- */

static void entry_close(struct root_entry *e)
{
    mem_free(e->path);
    mem_free(e->source);
    mem_free(e->layer);
}

static struct root_entry *entry_find(const struct scan *s, const char *path)
{
    for (size_t i = 0; i < s->found.count; i++) {
        if (strcmp(s->found.entries[i].path, path) == 0) {
            return &s->found.entries[i];
        }
    }
    return nullptr;
}

/* Keeps the order of the other entries. */
static void entry_remove(struct scan *s, struct root_entry *e)
{
    entry_close(e);
    s->found.count--;
    memmove(e, e + 1, (size_t)(s->found.entries + s->found.count - e) * sizeof *e);
}

static struct status layer_folder_merge(struct scan *s, const char *path);

static struct status layer_name_merge(struct scan *s, const char *path)
{
    char source[PATH_MAX];
    struct stat st;
    (void)snprintf(source, sizeof source, "%s%s", s->layer, path);
    if (name_is_ours(path) || path_is_target(s->spec, path) || lstat(source, &st) != 0) {
        return status_ok();
    }
    struct root_entry *e = entry_find(s, path);
    if (e != nullptr && e->kind == ENTRY_DIR && S_ISDIR(st.st_mode)) {
        e->layer = mem_strdup(source);
        return status_of(e->layer != nullptr ? STATUS_OK : STATUS_NOMEM);
    }
    if (e != nullptr && e->kind == ENTRY_MADE_DIR) {
        return S_ISDIR(st.st_mode) ? layer_folder_merge(s, path) : status_ok();
    }
    if (e != nullptr) {
        entry_remove(s, e);
    }
    if (!S_ISDIR(st.st_mode)) {
        return scan_name(s, source, path, false);
    }
    TRY(add(s, ENTRY_MADE_DIR, path, nullptr, false));
    return layer_folder_merge(s, path);
}

static struct status layer_folder_merge(struct scan *s, const char *path)
{
    char source[PATH_MAX];
    (void)snprintf(source, sizeof source, "%s%s", s->layer, path);
    DIR *dir = folders_list(AT_FDCWD, source);
    if (dir == nullptr) {
        return status_fail(s->msg, status_from_errno(errno), "open %s: %s", source,
                           strerror(errno));
    }
    struct status status = status_ok();
    const struct dirent *entry = nullptr;
    while (status_is_ok(status) && (entry = readdir(dir)) != nullptr) {
        char below[PATH_MAX];
        const bool is_dot = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0;
        if (!is_dot && snprintf(below, sizeof below, "%s/%s", path, entry->d_name) < PATH_MAX) {
            status = layer_name_merge(s, below);
        }
    }
    (void)closedir(dir);
    return status;
}

/* ---- The whole root ---- */

static struct status scan_all(struct scan *s)
{
    if (s->spec->writable_root != 0) {
        return status_ok();
    }
    TRY(s->spec->root[0] != '\0' ? scan_folder(s, s->spec->root, "") : scan_host(s));
    return s->layer[0] != '\0' ? layer_folder_merge(s, "") : status_ok();
}

struct status root_scan(const struct cell_spec *spec, const char *layer, struct root_scan *out,
                        struct errmsg *msg)
{
    struct scan s = {.spec = spec, .layer = layer, .msg = msg};
    const struct status status = scan_all(&s);
    if (!status_is_ok(status)) {
        root_scan_close(&s.found);
        return status;
    }
    *out = s.found;
    return status_ok();
}

void root_scan_close(struct root_scan *s)
{
    for (size_t i = 0; i < s->count; i++) {
        entry_close(&s->entries[i]);
    }
    mem_free(s->entries);
    *s = (struct root_scan){};
}
