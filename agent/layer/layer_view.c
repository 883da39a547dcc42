#include "agent/layer/layer_view.h"

#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

void layer_view_close(struct layer_view *v)
{
    const int error = errno;
    for (size_t k = 0; k < v->count; k++) {
        cleanup_close(&v->fds[k]);
    }
    v->count = 0;
    errno = error;
}

int layer_view_find(const struct layer_view *v, const char *name, struct stat *out)
{
    errno = ENOENT;
    for (size_t k = 0; k < v->count && errno == ENOENT; k++) {
        if (v->fds[k] >= 0 &&
            fstatat(v->fds[k], name, out, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH) == 0) {
            return v->fds[k];
        }
    }
    return -1;
}

static void view_init(struct layer_view *v, const struct layer_view *parent)
{
    *v = (struct layer_view){.count = parent->count, .plain = parent->plain};
    memset(v->fds, -1, sizeof v->fds);
}

static bool mark_read(int fd, const char *name, char *out, size_t size)
{
    const ssize_t got = fgetxattr(fd, name, out, size - 1);
    out[got > 0 ? got : 0] = '\0';
    return got >= 0 || errno == ENODATA || errno == ENOTSUP;
}

static bool path_follow(struct layer_views *all, const char *path, size_t from,
                        struct layer_view *out);

/* Looks in the layers from `from` on. */
static bool name_follow(struct layer_views *all, const struct layer_view *parent, const char *name,
                        size_t from, struct layer_view *out)
{
    char opaque[2], redirect[sizeof out->redirect], renamed[sizeof redirect];
    view_init(out, parent);
    for (size_t k = from; k < parent->count; k++) {
        if (parent->fds[k] < 0) {
            continue;
        }
        /* An imported image could have a redirect that leaves the layer. */
        if (++all->lookups > LAYER_VIEW_LOOKUPS_MAX || strcmp(name, "..") == 0 ||
            strchr(name, '/') != nullptr) {
            errno = ELOOP;
            return false;
        }
        const int fd = out->fds[k] =
            openat(parent->fds[k], name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        if (fd < 0 && errno != ENOENT) {
            out->opaque = k < all->merged;
            return errno == ENOTDIR || errno == ELOOP;
        }
        if (fd < 0 || parent->plain) {
            continue;
        }
        if (!mark_read(fd, "trusted.overlay.opaque", opaque, sizeof opaque) ||
            !mark_read(fd, "trusted.overlay.redirect", redirect, sizeof redirect)) {
            return false;
        }
        if (opaque[0] == 'y') {
            out->opaque = k < all->merged;
            return true;
        }
        if (redirect[0] == '/') {
            return path_follow(all, redirect, k + 1, out);
        }
        if (redirect[0] != '\0') {
            name = memcpy(renamed, redirect, sizeof renamed);
        }
        if (redirect[0] != '\0' && k < all->merged) {
            memcpy(out->redirect, redirect, sizeof redirect);
        }
    }
    return true;
}

/* Extends the path that a directory has below the merged layers by its child `name`. */
static bool marks_extend(struct layer_view *marks, const struct layer_view *child, const char *name)
{
    const bool restarts = child->redirect[0] == '/';
    const size_t used = restarts ? 0 : strlen(marks->redirect),
                 left = sizeof marks->redirect - used;
    marks->opaque = child->opaque || (marks->opaque && !restarts);
    const int size = snprintf(marks->redirect + used, left, "%s%s", restarts ? "" : "/",
                              child->redirect[0] != '\0' ? child->redirect : name);
    errno = ENAMETOOLONG;
    return (size_t)size < left;
}

/* Fills the layers of `out` from `from` on. */
static bool path_follow(struct layer_views *all, const char *path, size_t from,
                        struct layer_view *out)
{
    AUTO_VIEW struct layer_view at = {};
    const bool has_marks = from <= all->merged;
    if (has_marks) {
        out->redirect[0] = '\0';
    }
    for (size_t size; *(path += strspn(path, "/")) != '\0'; path += size) {
        char name[NAME_MAX + 2];
        struct layer_view next;
        size = strcspn(path, "/");
        (void)snprintf(name, sizeof name, "%.*s", (int)size, path);
        const bool found = name_follow(all, at.count > 0 ? &at : &all->root, name, from, &next);
        layer_view_close(&at);
        at = next;
        if (!found || (has_marks && !marks_extend(out, &at, name))) {
            return false;
        }
    }
    for (size_t k = from; k < at.count; k++) {
        out->fds[k] = fd_steal(&at.fds[k]);
    }
    return true;
}

bool layer_view_child(struct layer_views *all, const struct layer_view *parent, const char *name,
                      struct layer_view *out)
{
    return name_follow(all, parent, name, 0, out);
}

bool layer_view_path(struct layer_views *all, const char *path, struct layer_view *out)
{
    view_init(out, &all->root);
    return path_follow(all, path, 0, out);
}
