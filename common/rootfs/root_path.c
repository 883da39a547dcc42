#include "common/rootfs/root_path.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

enum { LINKS_MAX = 40 }; /* the kernel's limit, too */

struct root_path_walk {
    char rest[2 * ROOT_PATH_BYTES_MAX + 2]; /* what is still to be walked */
    char *out;
    size_t size; /* of out */
    unsigned depth, links;
};

/* Adds a part to out. False when it does not fit. */
static bool part_push(struct root_path_walk *w, const char *part, size_t size)
{
    size_t slash = w->size > 0 ? 1 : 0;
    if (w->size + slash + size > ROOT_PATH_BYTES_MAX || w->depth == ROOT_DEPTH_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    if (slash > 0) {
        w->out[w->size] = '/';
    }
    memcpy(w->out + w->size + slash, part, size);
    w->size += slash + size;
    w->out[w->size] = '\0';
    w->depth++;
    return true;
}

static void part_pop(struct root_path_walk *w)
{
    if (w->depth > 0) {
        const char *slash = strrchr(w->out, '/');
        w->size = slash == nullptr ? 0 : (size_t)(slash - w->out);
        w->out[w->size] = '\0';
        w->depth--;
    }
}

/* Walks on from a link, if out is one. False when there are too many, or it is too long. */
static bool link_follow(struct root_path_walk *w, int root)
{
    char target[ROOT_PATH_BYTES_MAX + 1];
    ssize_t size = readlinkat(root, w->out, target, sizeof target);
    if (size < 0) {
        return true; /* No link, or missing. */
    }
    size_t rest = strlen(w->rest);
    if (++w->links > LINKS_MAX || (size_t)size + 1 + rest >= sizeof w->rest) {
        errno = w->links > LINKS_MAX ? ELOOP : ENAMETOOLONG;
        return false;
    }
    memmove(w->rest + size + 1, w->rest, rest + 1);
    memcpy(w->rest, target, (size_t)size);
    w->rest[size] = '/';
    part_pop(w);
    while (target[0] == '/' && w->depth > 0) {
        part_pop(w);
    }
    return true;
}

bool beneath_resolve(int root, const char *path, bool last, char *out)
{
    struct root_path_walk w = {.out = out};
    if (strlen(path) > ROOT_PATH_BYTES_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    memcpy(w.rest, path, strlen(path) + 1);
    out[0] = '\0';
    for (size_t skip = strspn(w.rest, "/"); w.rest[skip] != '\0'; skip = strspn(w.rest, "/")) {
        char part[NAME_MAX + 1];
        size_t size = strcspn(w.rest + skip, "/");
        if (size > NAME_MAX) {
            errno = ENAMETOOLONG;
            return false;
        }
        memcpy(part, w.rest + skip, size);
        part[size] = '\0';
        memmove(w.rest, w.rest + skip + size, strlen(w.rest + skip + size) + 1);
        if (strcmp(part, "..") == 0) {
            part_pop(&w);
        } else if (strcmp(part, ".") != 0) {
            bool follow = last || w.rest[strspn(w.rest, "/")] != '\0';
            if (!part_push(&w, part, size) || (follow && !link_follow(&w, root))) {
                return false;
            }
        }
    }
    return true;
}
