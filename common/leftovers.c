#include "common/leftovers.h"

#include "common/cleanup.h"
#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PIECE_BYTES = 256 << 10 };

/* ---- Findings ---- */

/* Of a long path the end says more. */
static void text_put(char out[FINDING_TEXT_BYTES], const char *text)
{
    size_t size = strlen(text);
    size_t kept = size < FINDING_TEXT_BYTES ? size : FINDING_TEXT_BYTES - 1;
    for (size_t i = 0; i < kept; i++) { /* A file's name may be any bytes. */
        char c = text[size - kept + i];
        out[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
    }
    out[kept] = '\0';
}

void finding_count(struct finding *f, const char *name, uint64_t time_ms, uint64_t now_ms)
{
    uint64_t age_ms = now_ms > time_ms ? now_ms - time_ms : 0;
    f->count++;
    if (f->oldest[0] == '\0' || age_ms > f->age_ms) {
        f->age_ms = age_ms;
        text_put(f->oldest, name);
    }
}

void finding_marker(struct finding *f, const char *where, uint64_t time_ms, uint64_t now_ms)
{
    if (f->marker[0] == '\0' && time_ms < now_ms && now_ms - time_ms > f->limit_ms) {
        text_put(f->marker, where);
    }
}

void finding_error(struct finding *f, const char *where, const char *why)
{
    char text[PATH_MAX + FINDING_TEXT_BYTES];
    if (f->error[0] == '\0') {
        (void)snprintf(text, sizeof text, "%s: %s", where, why);
        text_put(f->error, text);
    }
}

/* ---- The search ---- */

struct leftovers_search {
    const struct leftovers *l;
    struct finding *f;
    dev_t device;
    uint8_t *piece;
    char path[PATH_MAX];
    /* The folders that are being read, from the top, and the lengths of their paths. */
    DIR *folders[LEFTOVERS_DEPTH_MAX];
    size_t sizes[LEFTOVERS_DEPTH_MAX];
    size_t depth;
};

static void failed(struct leftovers_search *s)
{
    if (errno != ENOENT) {
        finding_error(s->f, s->path, strerror(errno));
    }
}

static void file_search(struct leftovers_search *s, int folder, const char *name)
{
    const struct leftovers *l = s->l;
    AUTO_CLOSE int fd = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0) {
        failed(s);
        return;
    }
    s->f->count++;
    ssize_t got = PIECE_BYTES;
    for (off_t at = 0; got == PIECE_BYTES && !atomic_load(l->canceled);
         at += PIECE_BYTES - LEFTOVERS_WHOLE_BYTES) {
        got = pread(fd, s->piece, PIECE_BYTES, at);
        if (got < 0) {
            failed(s);
            return;
        }
        const struct bytes piece = bytes_of(s->piece, (size_t)got);
        finding_marker(s->f, s->path, marker_oldest(l->needle, piece), l->now_ms);
        if (l->piece != nullptr) {
            finding_marker(s->f, s->path, l->piece(l->data, piece), l->now_ms);
        }
    }
    if (l->file != nullptr) {
        finding_marker(s->f, s->path, l->file(l->data, fd, s->path, s->f), l->now_ms);
    }
}

static void folder_enter(struct leftovers_search *s, DIR *folder)
{
    if (folder == nullptr) {
        failed(s);
        return;
    }
    s->sizes[s->depth] = strlen(s->path);
    s->folders[s->depth++] = folder;
}

static bool is_skipped(const struct leftovers_search *s, const char *name)
{
    bool skipped = strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
    for (const char *const *k = s->l->skip; s->depth == 1 && *k != nullptr; k++) {
        skipped = skipped || strcmp(name, *k) == 0;
    }
    return skipped;
}

/* A folder of the daemon's own may be a file system of its own; what is mounted deeper is not. */
static void entry_search(struct leftovers_search *s, const char *name)
{
    int folder = dirfd(s->folders[s->depth - 1]);
    size_t size = s->sizes[s->depth - 1];
    struct stat st;
    (void)snprintf(s->path + size, sizeof s->path - size, "/%s", name);
    if (fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        failed(s);
        return;
    }
    s->device = s->depth == 1 ? st.st_dev : s->device;
    if (S_ISREG(st.st_mode)) {
        file_search(s, folder, name);
    } else if (!S_ISDIR(st.st_mode) || st.st_dev != s->device) {
        return;
    } else if (s->depth == LEFTOVERS_DEPTH_MAX) {
        finding_error(s->f, s->path, "it is nested too deeply");
    } else {
        folder_enter(s, folders_list(folder, name));
    }
}

void leftovers_search(const struct leftovers *l, const char *folder, struct finding *f)
{
    struct leftovers_search s = {.l = l, .f = f, .piece = mem_alloc(PIECE_BYTES)};
    (void)snprintf(s.path, sizeof s.path, "%s", folder);
    if (s.piece == nullptr) {
        finding_error(f, folder, "out of memory");
        return;
    }
    folder_enter(&s, opendir(folder));
    while (s.depth > 0) {
        const struct dirent *d =
            atomic_load(l->canceled) ? nullptr : readdir(s.folders[s.depth - 1]);
        if (d == nullptr) {
            (void)closedir(s.folders[--s.depth]);
        } else if (!is_skipped(&s, d->d_name) && strcmp(d->d_name, "lost+found") != 0) {
            entry_search(&s, d->d_name);
        }
    }
    mem_free(s.piece);
}
