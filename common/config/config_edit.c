#include "common/config/config_edit.h"

#include "common/file.h"
#include "common/formats/yaml_write.h"
#include "common/formats/yamldoc.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MODE_NEW = 0644 };

struct config_edit {
    char path[PATH_MAX]; /* behind all links */
    struct yamldoc *doc; /* of the text as it is now */
    struct buffer changed;
    bool was_there;
    struct stat old;
};

/* Where a line begins, from 1; behind the last one the end. */
static size_t line_start(const struct yamldoc *d, uint32_t line)
{
    size_t at = 0;
    for (uint32_t i = 1; i < line && at < d->size; i++) {
        const uint8_t *end = memchr(d->bytes + at, '\n', d->size - at);
        at = end == nullptr ? d->size : (size_t)(end - d->bytes) + 1;
    }
    return at;
}

/* Is that line blank, or only a comment, however far it is indented? */
static bool says_nothing(const struct yamldoc *d, size_t at)
{
    while (at < d->size && (d->bytes[at] == ' ' || d->bytes[at] == '\t')) {
        at++;
    }
    return at == d->size || d->bytes[at] == '\n' || d->bytes[at] == '\r' || d->bytes[at] == '#';
}

static struct status check_lines(const struct yamldoc *d, struct errmsg *msg)
{
    const struct yamlnode *child = d->root == nullptr ? nullptr : d->root->first;
    uint32_t last = 0;
    for (; child != nullptr; child = child->next) {
        size_t at = line_start(d, child->line), size = strlen(child->key);
        at += at < d->size && (d->bytes[at] == '"' || d->bytes[at] == '\'') ? 1 : 0;
        if (child->line == last || d->size - at < size ||
            memcmp(d->bytes + at, child->key, size) != 0) {
            return yamldoc_fail(d, child->key, STATUS_INVALID, msg,
                                "does not start its own line, so this file cannot be updated; put "
                                "each key on its own line, or move the file away");
        }
        last = child->line;
    }
    return status_ok();
}

static struct status parse(struct config_edit *e, const char *path, struct bytes text,
                           struct errmsg *msg)
{
    struct yamldoc *doc = nullptr;
    TRY(yamldoc_parse(&doc, path, text, msg));
    struct status s = check_lines(doc, msg);
    if (status_is_ok(s) && doc->root != nullptr && doc->root->kind != YAMLNODE_MAP) {
        s = status_fail(msg, STATUS_INVALID, "%s: not a mapping of keys to values", path);
    }
    if (!status_is_ok(s)) {
        yamldoc_close(doc);
        return s;
    }
    yamldoc_close(e->doc);
    e->doc = doc;
    return status_ok();
}

static struct status open_file(struct config_edit *e, const char *path, struct errmsg *msg)
{
    if (realpath(path, e->path) == nullptr) {
        if (errno != ENOENT || strlen(path) >= sizeof e->path) {
            return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
        }
        (void)snprintf(e->path, sizeof e->path, "%s", path);
        return parse(e, path, bytes_of("", 0), msg);
    }
    struct yamldoc *read = nullptr;
    if (stat(e->path, &e->old) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    TRY(yamldoc_open(&read, path, msg));
    e->was_there = true;
    struct status s = parse(e, path, bytes_of(read->bytes, read->size), msg);
    yamldoc_close(read);
    return s;
}

/* ---- The file that takes its place ---- */

/* Gives the new file the owner and mode of the old one. */
static bool take_after(int fd, const struct config_edit *e)
{
    bool mine = !e->was_there || (e->old.st_uid == geteuid() && e->old.st_gid == getegid());
    return (mine || fchown(fd, e->old.st_uid, e->old.st_gid) == 0) &&
           fchmod(fd, e->was_there ? e->old.st_mode & 07777 : MODE_NEW) == 0;
}

/* keep false: only tries whether it could be done. */
static struct status write_file(const struct config_edit *e, bool keep, struct errmsg *msg)
{
    AUTO_DRAFT struct file_draft d = {};
    const bool able =
        file_draft_open(&d, AT_FDCWD, e->path, nullptr, 0600) && take_after(d.fd, e) &&
        (!keep || file_draft_commit(&d, bytes_of(e->doc->bytes, e->doc->size), FILE_SYNCED));
    return able ? status_ok() : file_error(msg, "write", e->path);
}

struct status config_edit_open(struct config_edit **out, const char *path, struct errmsg *msg)
{
    struct config_edit *e = mem_zalloc(1, sizeof *e);
    if (e == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", path);
    }
    struct status s = open_file(e, path, msg);
    if (status_is_ok(s)) {
        /* Whoever changes a file may have no second chance. */
        s = write_file(e, false, msg);
    }
    if (!status_is_ok(s)) {
        config_edit_close(e);
        return s;
    }
    *out = e;
    return status_ok();
}

struct status config_edit_parse(struct config_edit **out, const char *name, struct bytes text,
                                struct errmsg *msg)
{
    struct config_edit *e = mem_zalloc(1, sizeof *e);
    if (e == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", name);
    }
    (void)snprintf(e->path, sizeof e->path, "%s", name);
    const struct status s = parse(e, name, text, msg);
    if (!status_is_ok(s)) {
        config_edit_close(e);
        return s;
    }
    *out = e;
    return status_ok();
}

const struct yamldoc *config_edit_doc(const struct config_edit *e)
{
    return e->doc;
}

void config_edit_close(struct config_edit *e)
{
    if (e != nullptr) {
        yamldoc_close(e->doc);
        buffer_close(&e->changed);
        mem_free(e);
    }
}

const char *config_edit_get(const struct config_edit *e, const char *path)
{
    const struct yamlnode *n = yamldoc_find(e->doc, path);
    return n == nullptr || n->kind != YAMLNODE_SCALAR ? "" : n->text;
}

/* Do two values mean the same, in whatever order their parts are? Texts are at most a few dozen
 * parts long, and YAMLDOC_DEPTH_MAX deep. */
// NOLINTNEXTLINE(misc-no-recursion)
static bool same(const struct yamlnode *a, const struct yamlnode *b)
{
    if (a->kind != b->kind || a->count != b->count ||
        (a->key != nullptr && b->key != nullptr && strcmp(a->key, b->key) != 0)) {
        return false;
    }
    if (a->kind == YAMLNODE_SCALAR) {
        return strcmp(a->text, b->text) == 0;
    }
    for (const struct yamlnode *i = a->first; i != nullptr; i = i->next) {
        const struct yamlnode *k = b->first;
        while (k != nullptr && !same(i, k)) {
            k = k->next;
        }
        if (k == nullptr) {
            return false;
        }
    }
    return true;
}

/* The range that the key's lines take: without comments and blank lines before the next key. */
static void range_of(const struct yamldoc *d, const struct yamlnode *n, size_t *from, size_t *to)
{
    uint32_t end = n->next != nullptr ? n->next->line : n->line + 1;
    while (n->next == nullptr && line_start(d, end) < d->size) {
        end++;
    }
    while (end > n->line + 1 && says_nothing(d, line_start(d, end - 1))) {
        end--;
    }
    *from = line_start(d, n->line);
    *to = line_start(d, end);
}

static struct status replace(const struct yamldoc *d, const struct yamlnode *n, struct bytes line,
                             struct buffer *out)
{
    size_t from = d->size, to = d->size;
    if (n != nullptr) {
        range_of(d, n, &from, &to);
    }
    TRY(buffer_append(out, d->bytes, from));
    if (from > 0 && d->bytes[from - 1] != '\n') {
        TRY(buffer_append(out, "\n", 1));
    }
    TRY(buffer_append(out, line.data, line.size));
    return buffer_append(out, d->bytes + to, d->size - to);
}

static struct status put(struct config_edit *e, const char *key, struct bytes line,
                         struct errmsg *msg)
{
    struct yamldoc *wanted = nullptr;
    struct buffer text = {};
    TRY(yamldoc_parse(&wanted, key, line, msg));
    const struct yamlnode *now = yamldoc_find(e->doc, key);
    bool change = now == nullptr || wanted->root == nullptr || !same(now, wanted->root->first) ||
                  !same(wanted->root->first, now);
    yamldoc_close(wanted);
    if (!change) {
        return status_ok();
    }
    struct status s = replace(e->doc, now, line, &text);
    if (status_is_ok(s)) {
        s = buffer_printf(&e->changed, "%s%s", e->changed.size == 0 ? "" : ", ", key);
    }
    if (status_is_ok(s)) {
        s = parse(e, e->path, bytes_of(text.data, text.size), msg);
    }
    buffer_close(&text);
    return s;
}

struct status config_edit_put(struct config_edit *e, const char *key, const char *value,
                              struct errmsg *msg)
{
    struct buffer line = {};
    struct status s = buffer_printf(&line, "%s: %s\n", key, value);
    if (status_is_ok(s)) {
        s = put(e, key, bytes_of(line.data, line.size), msg);
    }
    buffer_close(&line);
    return s;
}

struct status config_edit_merge(struct config_edit *e, const struct yamlnode *map,
                                struct errmsg *msg)
{
    struct buffer value = {};
    struct status s = status_ok();
    for (const struct yamlnode *n = map->first; n != nullptr && status_is_ok(s); n = n->next) {
        value.size = 0;
        s = yaml_write_merged(&value, yamldoc_find(e->doc, n->key), n);
        s = status_is_ok(s) ? buffer_append(&value, "", 1) : s;
        s = status_is_ok(s) ? config_edit_put(e, n->key, (const char *)value.data, msg) : s;
    }
    buffer_close(&value);
    return s;
}

struct bytes config_edit_changed_keys(const struct config_edit *e)
{
    return bytes_of(e->changed.data, e->changed.size);
}

bool config_edit_changed(const struct config_edit *e)
{
    return e->changed.size > 0;
}

struct status config_edit_write(const struct config_edit *e, struct errmsg *msg)
{
    return e->changed.size == 0 ? status_ok() : write_file(e, true, msg);
}

void config_edit_tell(const struct config_edit *e)
{
    if (e->was_there && e->changed.size == 0) {
        (void)printf("kept %s as it is\n", e->path);
    } else if (e->was_there) {
        (void)printf("kept %s; changed: %.*s\n", e->path, (int)e->changed.size,
                     (const char *)e->changed.data);
    }
}
