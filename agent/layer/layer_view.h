/* Looks up directories in a stack of layers as overlayfs does, without mounting the stack. It also
 * computes the marks that a directory needs if the top layers are merged into one.
 *
 * Needs root, to read the marks. Follows no link. Functions fail with false and errno.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_LAYER_LAYER_VIEW_H
#define AGENT_LAYER_LAYER_VIEW_H

#include "common/formats/layer_image.h"

#include <sys/stat.h>

enum {
    LAYER_VIEW_LAYERS_MAX = 40,
    /* Redirects can refer to each other, and so multiply the work. ELOOP beyond this. */
    LAYER_VIEW_LOOKUPS_MAX = 1 << 24,
};

/* One directory. */
struct layer_view {
    size_t count;                   /* of layers */
    int fds[LAYER_VIEW_LAYERS_MAX]; /* the top layer first; -1: that layer adds nothing */
    bool plain;                     /* an ordinary directory, which has no marks */
    bool opaque;
    char redirect[LAYER_REDIRECT_BYTES_MAX + 1];
};

struct layer_views {
    struct layer_view root; /* borrows its descriptors */
    size_t merged;          /* the number of top layers whose marks count */
    uint64_t lookups;
};

/* Both leave a view without descriptors if there is no such directory. The caller closes `out`,
 * also after a failure. */
[[nodiscard]] bool layer_view_child(struct layer_views *all, const struct layer_view *parent,
                                    const char *name, struct layer_view *out);
[[nodiscard]] bool layer_view_path(struct layer_views *all, const char *path,
                                   struct layer_view *out);
void layer_view_close(struct layer_view *v);
#define AUTO_VIEW __attribute__((cleanup(layer_view_close)))

/* Returns the descriptor of the top layer that has the name, also as a whiteout, or -1. */
int layer_view_find(const struct layer_view *v, const char *name, struct stat *out);

#endif
