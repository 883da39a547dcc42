#include "agent/runners/exec/copier.h"

#include "agent/runners/exec/copy_digest.h"
#include "agent/runners/exec/copy_target.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/function/ignore.h"
#include "common/mem.h"
#include "common/rootfs/accounts.h"
#include "common/rootfs/root_path.h"
#include "common/runner/copy_stream.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PATH_BYTES = ROOT_PATH_BYTES_MAX + 1, MATCHES_MAX = 1 << 20 };

/* The owner frees the items, whose texts are in an arena. */
struct names {
    const char **items;
    size_t count, capacity;
};

struct copier {
    const struct exec_message *m;
    struct errmsg *msg;
    struct copy_target target;
    struct sha256_ctx *hash; /* if it is set, it gets the files instead of the target */
    int from;                /* the root of the sources */
    struct ignore excludes;
    struct arena arena;
    struct names matches;
    void *linked; /* a tsearch(3) tree of struct copied_hard_link, for one source */
};

/* A file with several names. */
struct copied_hard_link {
    uint64_t identity[2];
    char first[]; /* its first copy */
};

static struct status done(const struct copier *c, bool good, const char *what, const char *path)
{
    return good ? status_ok()
                : status_fail(c->msg, status_from_errno(errno), "cannot %s %.160s: %s", what, path,
                              strerror(errno));
}

static struct status join(const struct copier *c, const char *directory, const char *name,
                          char out[static PATH_BYTES])
{
    const bool has_slash = basename(directory)[0] == '\0' || name[0] == '\0';
    const int size = snprintf(out, PATH_BYTES, "%s%s%s", directory, has_slash ? "" : "/", name);
    errno = ENAMETOOLONG;
    return done(c, size < PATH_BYTES, "copy", name);
}

/* Follows all links inside the root. */
static bool path_look(int root, const char *path, char real[static PATH_BYTES], struct stat *st)
{
    return beneath_resolve(root, path, true, real) &&
           fstatat(root, real, st, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) == 0;
}

/* Whether a single file gets the destination as its name. */
static bool destination_is_name(const struct copier *c)
{
    char real[PATH_BYTES];
    struct stat st;
    const char *last = basename(c->m->path);
    return last[0] != '\0' && strcmp(last, ".") != 0 &&
           !(path_look(c->target.root, c->m->path, real, &st) && S_ISDIR(st.st_mode));
}

static struct status destination_make(const struct copier *c)
{
    return done(c, copy_target_directory(&c->target, c->m->path), "create", c->m->path);
}

/* ---- From a stream ---- */

static struct status stream_copy(struct copier *c, int input)
{
    uint8_t head[COPY_HEAD_BYTES_MAX];
    char path[PATH_BYTES], first[PATH_BYTES];
    const bool renames = c->m->single != 0 && destination_is_name(c);
    struct copy_entry e;
    struct status s;
    TRY(renames ? status_ok() : destination_make(c));
    while (status_is_ok(s = copy_stream_read(input, head, &e, c->msg))) {
        const bool is_hard_link = S_ISREG(e.mode) && e.link[0] != '\0';
        const struct copy_file f = {
            .st = {.st_mode = e.mode, .st_size = (off_t)e.size, .st_mtim.tv_sec = e.seconds},
            .content = input,
            .link = is_hard_link ? first : e.link};
        TRY(is_hard_link ? join(c, c->m->path, e.link, first) : status_ok());
        TRY(join(c, c->m->path, renames ? "" : e.name, path));
        TRY(done(c, copy_target_put(&c->target, path, &f), "write", path));
    }
    return s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

/* ---- From a directory ---- */

/* Returns the next name but "." and "..". After the last one, errno is 0. */
static const char *name_next(DIR *directory)
{
    const struct dirent *e;
    do {
        errno = 0;
        e = readdir(directory);
    } while (e != nullptr && (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0));
    return e != nullptr ? e->d_name : nullptr;
}

static int by_identity(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct copied_hard_link));
}

static struct status first_name_find(struct copier *c, const char *path, struct copy_file *f)
{
    struct copied_hard_link *own = mem_alloc(sizeof *own + strlen(path) + 1);
    if (own == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    own->identity[0] = f->st.st_dev;
    own->identity[1] = f->st.st_ino;
    memcpy(own->first, path, strlen(path) + 1);
    struct copied_hard_link **found = tsearch(own, &c->linked, by_identity);
    if (found == nullptr || *found != own) {
        f->link = found != nullptr ? (*found)->first : "";
        mem_free(own);
    }
    return status_of(found != nullptr ? STATUS_OK : STATUS_NOMEM);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static struct status name_add(struct names *to, struct arena *arena, const char *name)
{
    const char *copy = arena_text(arena, name, strlen(name));
    if (copy == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const char **grown = mem_grow(to->items, to->count, &to->capacity, sizeof *grown);
    if (grown == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    to->items = grown;
    to->items[to->count++] = copy;
    return status_ok();
}

/* Sorted, since the order of a directory depends on the layers that it is made of. */
static struct status names_read(const struct copier *c, const char *source, struct arena *arena,
                                struct names *out)
{
    DIR *directory = folders_list(c->from, source[0] != '\0' ? source : ".");
    if (directory == nullptr) {
        return done(c, false, "read", source);
    }
    struct status s = status_ok();
    for (const char *name; status_is_ok(s) && (name = name_next(directory)) != nullptr;) {
        s = name_add(out, arena, name);
    }
    if (status_is_ok(s)) {
        s = done(c, errno == 0, "read", source);
    }
    (void)closedir(directory);
    if (out->count > 0) {
        qsort(out->items, out->count, sizeof *out->items, by_text);
    }
    return s;
}

static struct status file_put(struct copier *c, const char *path, const struct copy_file *f)
{
    if (c->hash != nullptr) {
        return done(c, copy_digest_add(c->hash, path, f), "read", path);
    }
    return done(c, copy_target_put(&c->target, path, f), "write", path);
}

static struct status contents_copy(struct copier *c, const char *source, const char *name);

/* `source` has no links among its parents, and `name` is relative to the destination. Sockets and
 * devices are skipped. */
static struct status entry_copy(struct copier *c, const char *source, const char *name)
{
    char path[PATH_BYTES], link[PATH_BYTES] = "";
    struct copy_file f = {.link = link};
    TRY(done(c, fstatat(c->from, source, &f.st, AT_SYMLINK_NOFOLLOW) == 0, "read", source));
    const mode_t mode = f.st.st_mode;
    if (S_ISSOCK(mode) || S_ISCHR(mode) || S_ISBLK(mode)) {
        return status_ok();
    }
    TRY(join(c, c->m->path, name, path));
    AUTO_CLOSE int content = S_ISREG(mode) ? openat(c->from, source, O_RDONLY | O_CLOEXEC) : -1;
    f.content = content;
    const bool is_read = S_ISLNK(mode) ? readlinkat(c->from, source, link, sizeof link - 1) > 0
                                       : !S_ISREG(mode) || content >= 0;
    TRY(done(c, is_read, "read", source));
    TRY(S_ISREG(mode) && f.st.st_nlink > 1 ? first_name_find(c, path, &f) : status_ok());
    TRY(file_put(c, path, &f));
    return S_ISDIR(mode) ? contents_copy(c, source, name) : status_ok();
}

static struct status children_copy(struct copier *c, const struct names *children,
                                   const char *source, const char *name)
{
    char child_source[PATH_BYTES], child_name[PATH_BYTES];
    for (size_t i = 0; i < children->count; i++) {
        const char *child = children->items[i];
        TRY(join(c, source, child, child_source));
        TRY(join(c, name, child, child_name));
        if (!ignore_has(&c->excludes, child_name, true)) {
            TRY(entry_copy(c, child_source, child_name));
        }
    }
    return status_ok();
}

/* Neither an image nor the target has more than ROOT_DEPTH_MAX levels, which bounds the
 * recursion. */
static struct status contents_copy(struct copier *c, const char *source, const char *name)
{
    struct arena arena = {};
    struct names children = {};
    struct status s = names_read(c, source, &arena, &children);
    if (status_is_ok(s)) {
        s = children_copy(c, &children, source, name);
    }
    mem_free(children.items);
    arena_close(&arena);
    return s;
}

static struct status match_copy(struct copier *c, const char *match)
{
    char real[PATH_BYTES];
    struct stat st;
    if (!path_look(c->from, match, real, &st)) {
        return done(c, false, "copy", match);
    }
    tdestroy(c->linked, mem_free); /* This source may replace the first names. */
    c->linked = nullptr;
    if (S_ISDIR(st.st_mode)) {
        /* A bind mount also shows the directory's own mode and owner. */
        TRY(c->hash != nullptr ? file_put(c, match, &(struct copy_file){.st = st, .link = ""})
                               : destination_make(c));
        return contents_copy(c, real, "");
    }
    const bool renames = c->hash == nullptr && c->matches.count == 1 && destination_is_name(c);
    return ignore_has(&c->excludes, basename(match), true)
               ? status_ok()
               : entry_copy(c, real, renames ? "" : basename(match));
}

/* ---- Wildcards ---- */

static struct status match_add(struct copier *c, const char *path)
{
    errno = E2BIG;
    TRY(done(c, c->matches.count < MATCHES_MAX, "copy", path));
    return name_add(&c->matches, &c->arena, path);
}

/* Adds what matches the rest of a pattern below the path. */
static struct status pattern_expand(struct copier *c, const char *path, const char *rest,
                                    unsigned depth)
{
    char real[PATH_BYTES], part[PATH_BYTES], next[PATH_BYTES];
    struct stat st;
    rest += strspn(rest, "/");
    if (depth > ROOT_DEPTH_MAX || !path_look(c->from, path, real, &st) ||
        (rest[0] != '\0' && !S_ISDIR(st.st_mode))) {
        return status_ok();
    }
    if (rest[0] == '\0') {
        return match_add(c, path);
    }
    (void)snprintf(part, sizeof part, "%.*s", (int)strcspn(rest, "/"), rest);
    rest += strcspn(rest, "/");
    if (strpbrk(part, "*?[\\") == nullptr) {
        TRY(join(c, path, part, next));
        return pattern_expand(c, next, rest, depth + 1);
    }
    DIR *directory = folders_list(c->from, real[0] != '\0' ? real : ".");
    if (directory == nullptr) {
        return done(c, false, "read", path);
    }
    struct status s = status_ok();
    for (const char *name; status_is_ok(s) && (name = name_next(directory)) != nullptr;) {
        if (fnmatch(part, name, 0) == 0 && status_is_ok(s = join(c, path, name, next))) {
            s = pattern_expand(c, next, rest, depth + 1);
        }
    }
    s = status_is_ok(s) ? done(c, errno == 0, "read", path) : s;
    (void)closedir(directory);
    return s;
}

/* As in a .dockerignore, a pattern without a slash also begins at the top. */
static struct status exclude_add(struct copier *c, const char *pattern)
{
    char rule[PATH_BYTES];
    const bool back = pattern[0] == '!';
    pattern += back;
    pattern += strncmp(pattern, "./", 2) == 0;
    TRY(join(c, back ? "!/" : "/", pattern + strspn(pattern, "/"), rule));
    return ignore_parse(&c->excludes, "", bytes_of(rule, strlen(rule)), c->msg);
}

static struct status sources_copy(struct copier *c)
{
    AUTO_CLOSE int from = open(c->m->from, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    TRY(done(c, from >= 0, "read", c->m->from));
    c->from = from;
    for (size_t i = 0; i < c->m->exclude.count; i++) {
        TRY(exclude_add(c, c->m->exclude.items[i]));
    }
    for (size_t i = 0; i < c->m->arg.count; i++) {
        const char *pattern = c->m->arg.items[i];
        const size_t first = c->matches.count;
        TRY(strpbrk(pattern, "*?[") != nullptr ? pattern_expand(c, "/", pattern, 0)
                                               : match_add(c, pattern));
        if (c->matches.count > first) {
            qsort(c->matches.items + first, c->matches.count - first, sizeof *c->matches.items,
                  by_text);
        }
    }
    if (c->hash != nullptr) {
        /* A second match makes the destination a directory, even if that match is excluded. */
        const uint8_t is_single = c->matches.count == 1;
        sha256_update(c->hash, sizeof is_single, &is_single);
    }
    for (size_t i = 0; i < c->matches.count; i++) {
        TRY(match_copy(c, c->matches.items[i]));
    }
    return status_ok();
}

/* ---- Requests ---- */

/* A number alone is also the group. */
static struct status owner_find(struct copy_target *t, const char *user, struct errmsg *msg)
{
    struct account account;
    TRY(accounts_find(t->root, user, &account, msg));
    t->has_owner = true;
    t->uid = account.uid;
    t->gid = user[strspn(user, "0123456789")] == '\0' ? account.uid : account.gid;
    return status_ok();
}

bool copier_serves(const struct exec_message *m)
{
    return m->op != nullptr && (strcmp(m->op, "copy") == 0 || strcmp(m->op, "mkdir") == 0 ||
                                strcmp(m->op, "digest") == 0);
}

static struct status copier_end(struct copier *c, struct status s)
{
    tdestroy(c->linked, mem_free);
    mem_free(c->matches.items);
    arena_close(&c->arena);
    ignore_close(&c->excludes);
    return s.code == STATUS_NOMEM ? status_fail(c->msg, s.code, "out of memory") : s;
}

struct status copier_digest(const struct exec_message *m, int output, struct errmsg *msg)
{
    struct sha256_ctx hash;
    sha256_init(&hash);
    struct copier c = {.m = m, .msg = msg, .hash = &hash};
    TRY(copier_end(&c, sources_copy(&c)));
    return done(&c, copy_digest_write(&hash, output), "write", "the digest");
}

struct status copier_run(const struct exec_message *m, int root, int input, struct errmsg *msg)
{
    struct copier c = {
        .m = m,
        .msg = msg,
        .target = {.root = root, .has_mode = m->has_mode != 0, .mode = (mode_t)m->mode}};
    if (m->user[0] != '\0') {
        TRY(status_prefix(msg, owner_find(&c.target, m->user, msg), "the owner of the files"));
    }
    const struct status s = strcmp(m->op, "mkdir") == 0 ? destination_make(&c)
                            : m->from[0] != '\0'        ? sources_copy(&c)
                                                        : stream_copy(&c, input);
    copy_target_finish(&c.target);
    return copier_end(&c, s);
}
