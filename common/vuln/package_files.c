#include "common/vuln/package_files.h"

#include <fnmatch.h>
#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { LINE_BYTES = 2 * PACKAGE_WORD_BYTES + 32 };

/* A pattern that begins with a slash matches from the top, others match the path's end. */
static const struct {
    const char *pattern;
    enum package_file kind;
} patterns[] = {
    {"/etc/os-release", PACKAGE_FILE_OS_RELEASE},
    {"/usr/lib/os-release", PACKAGE_FILE_OS_RELEASE},
    {"/var/lib/dpkg/status", PACKAGE_FILE_DPKG},
    {"/var/lib/dpkg/status.d/*", PACKAGE_FILE_DPKG},
    {"/lib/apk/db/installed", PACKAGE_FILE_APK},
    {"/usr/lib/apk/db/installed", PACKAGE_FILE_APK},
    {"/var/lib/rpm/rpmdb.sqlite", PACKAGE_FILE_RPM},
    {"/var/lib/rpm/Packages", PACKAGE_FILE_RPM},
    {"/usr/lib/sysimage/rpm/*", PACKAGE_FILE_RPM},
    {"*.[jwe]ar", PACKAGE_FILE_JAVA},
    {"*.dist-info/METADATA", PACKAGE_FILE_PYTHON},
    {"*.egg-info/PKG-INFO", PACKAGE_FILE_PYTHON},
    {"*.egg-info", PACKAGE_FILE_PYTHON},
    {"node_modules/*/package.json", PACKAGE_FILE_NPM},
    {"node_modules/@*/*/package.json", PACKAGE_FILE_NPM},
    {"conda-meta/*.json", PACKAGE_FILE_CONDA},
    {"requirements*.txt", PACKAGE_FILE_REQUIREMENTS},
    {"poetry.lock", PACKAGE_FILE_PYTHON_LOCK},
    {"uv.lock", PACKAGE_FILE_PYTHON_LOCK},
    {"package-lock.json", PACKAGE_FILE_NPM_LOCK},
};

static bool path_matches(const char *pattern, const char *path)
{
    if (pattern[0] == '/') {
        return fnmatch(pattern + 1, path, FNM_PATHNAME) == 0;
    }
    size_t slashes = 0;
    for (const char *at = pattern; *at != '\0'; at++) {
        slashes += *at == '/';
    }
    const char *tail = path + strlen(path);
    while (tail > path && (tail[-1] != '/' || slashes-- > 0)) {
        tail--;
    }
    return fnmatch(pattern, tail, FNM_PATHNAME) == 0;
}

enum package_file package_file_of(const char *path)
{
    for (size_t i = 0; i < countof(patterns); i++) {
        if (path_matches(patterns[i].pattern, path)) {
            return patterns[i].kind;
        }
    }
    return PACKAGE_FILE_NONE;
}

/* ---- Files of lines ---- */

/* A long line is cut. */
static bool line_next(struct bytes *rest, char out[LINE_BYTES])
{
    if (rest->size == 0) {
        return false;
    }
    const uint8_t *end = memchr(rest->data, '\n', rest->size);
    const size_t size = end == nullptr ? rest->size : (size_t)(end - rest->data);
    size_t kept = size < LINE_BYTES ? size : LINE_BYTES - 1;
    memcpy(out, rest->data, kept);
    kept -= kept > 0 && out[kept - 1] == '\r';
    out[kept] = '\0';
    *rest = bytes_of(rest->data + size + (end != nullptr), rest->size - size - (end != nullptr));
    return true;
}

/* Copies the first word, without quotes or parentheses, and returns what follows it. A word that
 * is too long becomes empty. */
static const char *word_take(const char *text, char out[PACKAGE_WORD_BYTES])
{
    text += strspn(text, " \t\"'(");
    const size_t size = strcspn(text, " \t\"');#\\,");
    (void)snprintf(out, PACKAGE_WORD_BYTES, "%.*s", size < PACKAGE_WORD_BYTES ? (int)size : 0,
                   text);
    return text + size;
}

/* NULL: the line has another key. */
static const char *field_take(const char *line, const char *key, char out[PACKAGE_WORD_BYTES])
{
    return strncmp(line, key, strlen(key)) == 0 ? word_take(line + strlen(key), out) : nullptr;
}

static void os_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line os = {.kind = PACKAGE_OS};
    char line[LINE_BYTES];
    while (line_next(&rest, line)) {
        (void)field_take(line, "ID=", os.name);
        (void)field_take(line, "VERSION_ID=", os.version);
        (void)field_take(line, "VERSION_CODENAME=", os.source);
    }
    package_inventory_add(to, &os);
}

static void dpkg_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line p = {.kind = PACKAGE_DEB};
    char line[LINE_BYTES];
    bool removed = false;
    for (bool more = true; more;) {
        more = line_next(&rest, line);
        if (!more || line[0] == '\0') {
            if (!removed) {
                package_inventory_add(to, &p);
            }
            p = (struct package_line){.kind = PACKAGE_DEB};
            removed = false;
            continue;
        }
        (void)field_take(line, "Package:", p.name);
        (void)field_take(line, "Version:", p.version);
        const char *after = field_take(line, "Source:", p.source);
        if (after != nullptr) {
            (void)word_take(after, p.source_version);
        }
        if (strncmp(line, "Status:", strlen("Status:")) == 0) {
            removed =
                strstr(line, "config-files") != nullptr || strstr(line, "not-installed") != nullptr;
        }
    }
}

static void apk_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line p = {.kind = PACKAGE_APK};
    char line[LINE_BYTES];
    while (line_next(&rest, line)) {
        if (line[0] == '\0') {
            package_inventory_add(to, &p);
            p = (struct package_line){.kind = PACKAGE_APK};
        }
        (void)field_take(line, "P:", p.name);
        (void)field_take(line, "V:", p.version);
        (void)field_take(line, "o:", p.source);
    }
    package_inventory_add(to, &p);
}

static void python_add(struct package_line *p, struct package_inventory *to)
{
    package_name_normalize(p->name);
    package_inventory_add(to, p);
    *p = (struct package_line){.kind = PACKAGE_PYPI};
}

static void python_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line p = {.kind = PACKAGE_PYPI};
    char line[LINE_BYTES];
    while (line_next(&rest, line) && line[0] != '\0') {
        (void)field_take(line, "Name:", p.name);
        (void)field_take(line, "Version:", p.version);
    }
    python_add(&p, to);
}

/* Only NAME==VERSION names a version. */
static void requirements_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line p = {.kind = PACKAGE_PYPI};
    char line[LINE_BYTES];
    while (line_next(&rest, line)) {
        line[strcspn(line, "#;")] = '\0';
        const char *pin = strstr(line, "==");
        if (pin != nullptr && line[strspn(line, " \t")] != '-') {
            (void)word_take(pin + strspn(pin, "="), p.version);
            line[strcspn(line, "[=<>!~")] = '\0';
            (void)word_take(line, p.name);
            python_add(&p, to);
        }
    }
}

static void python_lock_read(struct bytes rest, struct package_inventory *to)
{
    struct package_line p = {.kind = PACKAGE_PYPI};
    char line[LINE_BYTES];
    bool in_package = false;
    while (line_next(&rest, line)) {
        if (line[0] == '[') {
            python_add(&p, to);
            in_package = strcmp(line, "[[package]]") == 0;
        } else if (in_package) {
            (void)field_take(line, "name =", p.name);
            (void)field_take(line, "version =", p.version);
        }
    }
    python_add(&p, to);
}

/* ---- JSON ---- */

static void json_add(enum package_kind kind, const char *name, const json_t *entry,
                     struct package_inventory *to)
{
    struct package_line p = {.kind = kind};
    const char *own = json_string_value(json_object_get(entry, "name"));
    const char *version = json_string_value(json_object_get(entry, "version"));
    (void)word_take(own != nullptr ? own : name, p.name);
    (void)word_take(version != nullptr ? version : "", p.version);
    package_inventory_add(to, &p);
}

/* Lock files of version 1 nest their dependencies. The JSON parser bounds the depth. */
static void npm_tree_read(json_t *parent, struct package_inventory *to)
{
    json_t *all = json_object_get(parent, "dependencies");
    for (void *at = json_object_iter(all); at != nullptr; at = json_object_iter_next(all, at)) {
        json_add(PACKAGE_NPM, json_object_iter_key(at), json_object_iter_value(at), to);
        npm_tree_read(json_object_iter_value(at), to);
    }
}

static void npm_lock_read(json_t *root, struct package_inventory *to)
{
    static const char modules[] = "node_modules/";
    json_t *all = json_object_get(root, "packages");
    if (all == nullptr) {
        npm_tree_read(root, to);
    }
    for (void *at = json_object_iter(all); at != nullptr; at = json_object_iter_next(all, at)) {
        const char *name = nullptr, *found = json_object_iter_key(at);
        while ((found = strstr(found, modules)) != nullptr) {
            found += strlen(modules);
            name = found;
        }
        const json_t *entry = json_object_iter_value(at);
        if (name != nullptr && !json_is_true(json_object_get(entry, "dev"))) {
            json_add(PACKAGE_NPM, name, entry, to);
        }
    }
}

static void json_read(enum package_file kind, struct bytes content, struct package_inventory *to)
{
    json_t *root = content.size == 0
                       ? nullptr
                       : json_loadb((const char *)content.data, content.size, 0, nullptr);
    if (kind == PACKAGE_FILE_NPM_LOCK) {
        to->unreadable = to->unreadable || root == nullptr;
        npm_lock_read(root, to);
    } else {
        json_add(kind == PACKAGE_FILE_NPM ? PACKAGE_NPM : PACKAGE_CONDA, "", root, to);
    }
    json_decref(root);
}

void package_file_read(enum package_file kind, struct bytes content, struct package_inventory *to)
{
    static void (*const readers[PACKAGE_FILES])(struct bytes, struct package_inventory *) = {
        [PACKAGE_FILE_OS_RELEASE] = os_read,
        [PACKAGE_FILE_DPKG] = dpkg_read,
        [PACKAGE_FILE_APK] = apk_read,
        [PACKAGE_FILE_PYTHON] = python_read,
        [PACKAGE_FILE_REQUIREMENTS] = requirements_read,
        [PACKAGE_FILE_PYTHON_LOCK] = python_lock_read,
    };
    if (readers[kind] != nullptr) {
        readers[kind](content, to);
    } else if (kind == PACKAGE_FILE_JAVA) {
        package_inventory_add(to, &(struct package_line){.name = PACKAGE_GAP_JAVA});
    } else if (kind == PACKAGE_FILE_RPM) {
        package_inventory_add(to, &(struct package_line){.name = PACKAGE_GAP_RPM});
    } else if (kind != PACKAGE_FILE_NONE) {
        json_read(kind, content, to);
    }
}
