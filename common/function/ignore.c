#include "common/function/ignore.h"

#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* History, environments of the machine where they were made, and what tools keep for themselves. */
static const char always[] = ".git\n.hg\n.svn\n.venv/\n__pycache__/\n.pytest_cache/\n.mypy_cache/\n"
                             ".ruff_cache/\n.tox/\n.nox/\n.DS_Store\n/" IGNORE_FILE "\n";

/* ---- Reading ---- */

/* Blanks at the end do not count, unless a backslash is before them. */
static size_t trimmed(const char *line, size_t size)
{
    size -= size > 0 && line[size - 1] == '\r';
    while (size > 0 && line[size - 1] == ' ' && (size < 2 || line[size - 2] != '\\')) {
        size--;
    }
    return size;
}

static struct status line_take(struct ignore *i, const char *line, size_t size, struct errmsg *msg)
{
    struct ignore_rule r = {0};
    size = trimmed(line, size);
    if (size == 0 || line[0] == '#') {
        return status_ok();
    }
    if (line[0] == '!') {
        r.back = true;
        line++;
        size--;
    }
    if (size > 0 && line[size - 1] == '/') {
        r.folders = true;
        size--;
    }
    r.whole = memchr(line, '/', size) != NULL;
    if (size > 0 && line[0] == '/') {
        line++;
        size--;
    }
    if (size == 0) {
        return status_ok();
    }
    if (size > IGNORE_RULE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: a rule has more than %d bytes", IGNORE_FILE,
                           IGNORE_RULE_BYTES_MAX);
    }
    if (i->count == IGNORE_RULES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: has more than %d rules", IGNORE_FILE,
                           IGNORE_RULES_MAX);
    }
    struct ignore_rule *grown = mem_realloc(i->rules, (i->count + 1) * sizeof *grown);
    if (grown == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->rules = grown;
    r.pattern = mem_alloc(size + 1);
    if (r.pattern == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    memcpy(r.pattern, line, size);
    r.pattern[size] = '\0';
    i->rules[i->count++] = r;
    return status_ok();
}

static struct status lines_take(struct ignore *i, const char *text, size_t size, struct errmsg *msg)
{
    if (size >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0) {
        text += 3;
        size -= 3;
    }
    while (size > 0) {
        const char *end = memchr(text, '\n', size);
        size_t line = end != NULL ? (size_t)(end - text) : size;
        if (memchr(text, '\0', line) != NULL) {
            return status_fail(msg, STATUS_INVALID, "%s: is not a text file; save it as UTF-8",
                               IGNORE_FILE);
        }
        TRY(line_take(i, text, line, msg));
        line += end != NULL;
        text += line;
        size -= line;
    }
    return status_ok();
}

struct status ignore_parse(struct ignore *out, struct bytes text, struct errmsg *msg)
{
    struct ignore i = {0};
    struct status s = text.size > IGNORE_BYTES_MAX
                          ? status_fail(msg, STATUS_LIMIT, "%s: has more than %d bytes",
                                        IGNORE_FILE, IGNORE_BYTES_MAX)
                          : lines_take(&i, always, sizeof always - 1, msg);
    if (status_is_ok(s)) {
        s = lines_take(&i, (const char *)text.data, text.size, msg);
    }
    if (!status_is_ok(s)) {
        ignore_close(&i);
        return s;
    }
    *out = i;
    return s;
}

struct status ignore_load(struct ignore *out, const char *folder, struct errmsg *msg)
{
    char path[PATH_MAX];
    int used = snprintf(path, sizeof path, "%s/%s", folder, IGNORE_FILE);
    if (used < 0 || (size_t)used >= sizeof path) {
        return status_fail(msg, STATUS_INVALID, "the path of the directory is too long");
    }
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        return errno == ENOENT
                   ? ignore_parse(out, bytes_of(NULL, 0), msg)
                   : status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    AUTO_FREE uint8_t *text = mem_alloc(IGNORE_BYTES_MAX + 1);
    if (text == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    size_t size = 0;
    ssize_t got;
    do {
        got = read(fd, text + size, IGNORE_BYTES_MAX + 1 - size);
        size += got > 0 ? (size_t)got : 0;
    } while (got > 0 || (got < 0 && errno == EINTR));
    return got < 0 ? status_fail(msg, STATUS_IO, "%s: %s", path, strerror(errno))
                   : ignore_parse(out, bytes_of(text, size), msg);
}

void ignore_close(struct ignore *i)
{
    for (size_t k = 0; k < i->count; k++) {
        mem_free(i->rules[k].pattern);
    }
    mem_free(i->rules);
    *i = (struct ignore){0};
}

/* ---- Matching ---- */

/* A part between slashes, of a pattern and of a path. */
static bool part_matches(const char *pattern, size_t pattern_size, const char *name, size_t size)
{
    char part[IGNORE_RULE_BYTES_MAX + 1], file[PATH_MAX];
    (void)snprintf(part, sizeof part, "%.*s", (int)pattern_size, pattern);
    (void)snprintf(file, sizeof file, "%.*s", (int)size, name);
    return fnmatch(part, file, 0) == 0;
}

static bool is_any(const char *part, size_t size)
{
    return size == 2 && part[0] == '*' && part[1] == '*';
}

static const char *behind(const char *part, size_t size)
{
    return part[size] == '/' ? part + size + 1 : part + size;
}

/* The whole path, part by part; ** stands for any number of parts, at the end for one at least. */
static bool path_matches(const char *pattern, const char *path)
{
    const char *any = NULL, *taken = NULL;
    while (*path != '\0') {
        size_t part = strcspn(pattern, "/"), name = strcspn(path, "/");
        if (is_any(pattern, part)) {
            if (pattern[part] == '\0') {
                return true;
            }
            any = pattern = behind(pattern, part);
            taken = path;
        } else if (part > 0 && part_matches(pattern, part, path, name)) {
            pattern = behind(pattern, part);
            path = behind(path, name);
        } else if (any != NULL) {
            pattern = any;
            path = taken = behind(taken, strcspn(taken, "/"));
        } else {
            return false;
        }
    }
    return *pattern == '\0';
}

bool ignore_has(const struct ignore *i, const char *path, bool folder)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    for (size_t k = i->count; k > 0; k--) {
        const struct ignore_rule *r = &i->rules[k - 1];
        if (r->folders && !folder) {
            continue;
        }
        if (r->whole ? path_matches(r->pattern, path) : fnmatch(r->pattern, name, 0) == 0) {
            return !r->back;
        }
    }
    return false;
}

bool ignore_has_file(const struct ignore *i, const char *path)
{
    char parent[PATH_MAX];
    for (const char *at = strchr(path, '/'); at != NULL; at = strchr(at + 1, '/')) {
        int used = snprintf(parent, sizeof parent, "%.*s", (int)(at - path), path);
        if (used > 0 && ignore_has(i, parent, true)) {
            return true;
        }
    }
    return ignore_has(i, path, false);
}
