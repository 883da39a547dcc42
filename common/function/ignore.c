#include "common/function/ignore.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/text_file.h"
#include "common/utf8.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* History, environments of the machine where they were made, and what tools keep for themselves. */
const char ignore_defaults[] =
    ".git\n.hg\n.svn\n.venv/\n__pycache__/\n.pytest_cache/\n.mypy_cache/\n"
    ".ruff_cache/\n.tox/\n.nox/\n.DS_Store\n" IGNORE_FILE "\n";

/* ---- Reading ---- */

/* The file that is being read. */
struct ignore_source {
    char name[PATH_MAX];
    size_t base;  /* as in struct ignore_rule */
    size_t first; /* the index of its first rule */
    size_t line;
    bool is_written; /* by a user, and so may have mistakes */
};

static struct ignore_source source_of(const struct ignore *i, const char *base)
{
    struct ignore_source s = {.base = base[0] == '\0' ? 0 : strlen(base) + 1, .first = i->count};
    (void)snprintf(s.name, sizeof s.name, "%s%s" IGNORE_FILE, base, s.base > 0 ? "/" : "");
    return s;
}

/* Blanks at the end do not count, unless a backslash escapes them. */
static size_t trimmed(const char *line, size_t size)
{
    size_t kept = 0;
    size -= size > 0 && line[size - 1] == '\r';
    for (size_t at = 0; at < size; at++) {
        bool escape = line[at] == '\\' && at + 1 < size;
        at += escape;
        kept = escape || line[at] != ' ' ? at + 1 : kept;
    }
    return kept;
}

/* Git reads these patterns literally, so they match nothing that their author meant. */
static const char *mistake_in(const char *pattern)
{
    size_t size = strlen(pattern);
    for (const char *at = pattern; *at != '\0'; at += utf8_size(at)) {
        if (utf8_size(at) == 0) {
            return "is not UTF-8; save the file as UTF-8";
        }
        if (at[0] == '\\' && (isalnum((unsigned char)at[1]) || at[1] == '.' || at[1] == '\0')) {
            return "has a backslash; separate directories with /";
        }
    }
    if (isblank((unsigned char)pattern[0]) || pattern[size - 1] == '\t') {
        return "starts with a blank or ends with a tab; remove it, or write ? for it";
    }
    if (strstr(pattern, "\xc2\xa0") != nullptr || strstr(pattern, TEXT_UTF8_MARK) != nullptr ||
        strstr(pattern, "\xe2\x80\x8b") != nullptr) {
        return "has a no-break space or an invisible character; remove it, or write * for it";
    }
    if (strncmp(pattern, "./", 2) == 0) {
        return "starts with ./ and matches nothing; start it with / instead";
    }
    if (size > 1 && strchr("\"'", pattern[0]) != nullptr && pattern[size - 1] == pattern[0]) {
        return "is in quotes, which would be part of the name; remove them";
    }
    return strstr(pattern, " #") != nullptr || strstr(pattern, "\t#") != nullptr
               ? "has a #; give a comment its own line, or write \\# in a name"
               : nullptr;
}

static struct status line_take(struct ignore *i, const struct ignore_source *from, const char *line,
                               size_t size, struct errmsg *msg)
{
    struct ignore_rule r = {.base = from->base};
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
    r.whole = memchr(line, '/', size) != nullptr;
    if (size > 0 && line[0] == '/') {
        line++;
        size--;
    }
    if (size == 0) {
        return status_ok();
    }
    if (size > IGNORE_RULE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: a rule has more than %d bytes", from->name,
                           IGNORE_RULE_BYTES_MAX);
    }
    if (i->count - from->first == IGNORE_RULES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: has more than %d rules", from->name,
                           IGNORE_RULES_MAX);
    }
    struct ignore_rule *grown = mem_realloc(i->rules, (i->count + 1) * sizeof *grown);
    if (grown == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->rules = grown;
    r.pattern = mem_alloc(size + 1);
    if (r.pattern == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    memcpy(r.pattern, line, size);
    r.pattern[size] = '\0';
    i->rules[i->count++] = r;
    const bool is_comment = r.pattern[strspn(r.pattern, " \t")] == '#';
    const char *mistake = from->is_written && !is_comment ? mistake_in(r.pattern) : nullptr;
    return mistake == nullptr ? status_ok()
                              : status_fail(msg, STATUS_INVALID, "%s:%zu: the rule %s", from->name,
                                            from->line, mistake);
}

/* A line ends with LF, or with CR alone. A CR before "]" or LF stays in the line: the usual rules
 * for the icon files of macOS are "Icon[\r]" and "Icon\r\r". */
static size_t line_size(const char *text, size_t size)
{
    size_t at = 0;
    while (at < size && text[at] != '\n') {
        size_t next = at;
        while (next < size && text[next] == '\r') {
            next++;
        }
        if (next > at && (next == size || (text[next] != '\n' && text[next] != ']'))) {
            break;
        }
        at = next > at ? next : at + 1;
    }
    return at;
}

static struct status lines_take(struct ignore *i, struct ignore_source *from, const char *text,
                                size_t size, struct errmsg *msg)
{
    if (text_file_mark(bytes_of(text, size)) == TEXT_MARK_UTF8) {
        text += TEXT_MARK_UTF8;
        size -= TEXT_MARK_UTF8;
    }
    while (size > 0) {
        size_t line = line_size(text, size);
        if (memchr(text, '\0', line) != nullptr) {
            return status_fail(msg, STATUS_INVALID,
                               "%s: is UTF-16 or not a text file; save it as UTF-8", from->name);
        }
        from->line++;
        TRY(line_take(i, from, text, line, msg));
        line += line < size;
        text += line;
        size -= line;
    }
    return status_ok();
}

static struct status text_take(struct ignore *i, const char *base, bool is_written,
                               struct bytes text, struct errmsg *msg)
{
    struct ignore_source from = source_of(i, base);
    from.is_written = is_written;
    struct status s = text.size > IGNORE_BYTES_MAX
                          ? status_fail(msg, STATUS_LIMIT, "%s: has more than %d bytes", from.name,
                                        IGNORE_BYTES_MAX)
                          : lines_take(i, &from, (const char *)text.data, text.size, msg);
    if (!status_is_ok(s)) {
        ignore_drop(i, from.first);
    }
    return s;
}

struct status ignore_parse(struct ignore *i, const char *base, struct bytes text,
                           struct errmsg *msg)
{
    return text_take(i, base, false, text, msg);
}

struct status ignore_open(struct ignore *out, struct errmsg *msg)
{
    struct ignore i = {};
    struct status s = ignore_parse(&i, "", bytes_of(ignore_defaults, strlen(ignore_defaults)), msg);
    if (status_is_ok(s)) {
        *out = i;
    } else {
        ignore_close(&i);
    }
    return s;
}

static struct status read_failed(const struct ignore *i, const char *base, int error,
                                 struct errmsg *msg)
{
    const struct ignore_source from = source_of(i, base);
    return error == ENOENT || error == EISDIR
               ? status_ok()
               : status_fail(msg, status_from_errno(error), "%s: %s", from.name, strerror(error));
}

struct status ignore_load(struct ignore *i, const char *base, int directory, struct errmsg *msg)
{
    /* Editors on Windows add that extension, and hide it. */
    if (base[0] == '\0' && faccessat(directory, IGNORE_FILE ".txt", F_OK, 0) == 0) {
        return status_fail(msg, STATUS_INVALID,
                           IGNORE_FILE ".txt is not read; rename it to " IGNORE_FILE);
    }
    AUTO_CLOSE int fd =
        openat(directory, IGNORE_FILE, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        return read_failed(i, base, errno, msg);
    }
    AUTO_FREE uint8_t *text = mem_alloc(IGNORE_BYTES_MAX + 1);
    if (text == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const ssize_t got = file_read(fd, text, IGNORE_BYTES_MAX + 1);
    return got < 0 ? read_failed(i, base, errno, msg)
                   : text_take(i, base, true, bytes_of(text, (size_t)got), msg);
}

void ignore_drop(struct ignore *i, size_t count)
{
    while (i->count > count) {
        mem_free(i->rules[--i->count].pattern);
    }
}

void ignore_close(struct ignore *i)
{
    ignore_drop(i, 0);
    mem_free(i->rules);
    *i = (struct ignore){};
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
    return size >= 2 && strspn(part, "*") == size;
}

static const char *behind(const char *part, size_t size)
{
    return part[size] == '/' ? part + size + 1 : part + size;
}

/* The whole path, part by part; ** stands for any number of parts, at the end for one at least. */
static bool path_matches(const char *pattern, const char *path)
{
    const char *any = nullptr, *taken = nullptr;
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
        } else if (any != nullptr) {
            pattern = any;
            path = taken = behind(taken, strcspn(taken, "/"));
        } else {
            return false;
        }
    }
    return *pattern == '\0';
}

/* The last rule that matches; NULL: none does. */
static const struct ignore_rule *rule_find(const struct ignore *i, const char *path, bool folder)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash != nullptr ? slash + 1 : path;
    for (size_t k = i->count; k > 0; k--) {
        const struct ignore_rule *r = &i->rules[k - 1];
        if ((folder || !r->folders) && (r->whole ? path_matches(r->pattern, path + r->base)
                                                 : fnmatch(r->pattern, name, 0) == 0)) {
            return r;
        }
    }
    return nullptr;
}

bool ignore_has(const struct ignore *i, const char *path, bool folder)
{
    const struct ignore_rule *r = rule_find(i, path, folder);
    return r != nullptr && !r->back;
}

bool ignore_names_default(const char *pattern, size_t size)
{
    if (strspn(pattern, "*") >= size) {
        return false;
    }
    for (const char *name = ignore_defaults; *name != '\0'; name = strchr(name, '\n') + 1) {
        if (part_matches(pattern, size, name, strcspn(name, "/\n"))) {
            return true;
        }
    }
    return false;
}

static bool names_one_file(const char *pattern)
{
    const char *slash = strrchr(pattern, '/');
    for (const char *at = slash != nullptr ? slash + 1 : pattern; *at != '\0'; at++) {
        if (strchr("*?[", *at) != nullptr) {
            return false;
        }
        at += at[0] == '\\' && at[1] != '\0';
    }
    return true;
}

bool ignore_keeps(const struct ignore *i, const char *path)
{
    const struct ignore_rule *r = rule_find(i, path, false);
    return r != nullptr && r->back && names_one_file(r->pattern);
}
