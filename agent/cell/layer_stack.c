#include "agent/cell/layer_stack.h"

#include "common/check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

/* With userxattr, the kernel follows no redirect that a layer contains. With xino, inode numbers
 * are unique in the stack and the same at each mount. The dynamic linker identifies libraries by
 * them, also after a restore. */
#define OPTIONS "userxattr,xino=on,lowerdir"

/* Before Linux 6.8, all directories must fit into the options of mount(2). Descriptors keep their
 * names short, and free of commas and colons. */
enum { OPTIONS_BYTES = 4096 };
static_assert(sizeof OPTIONS + (CELL_LAYERS_MAX + 1) * sizeof ":/proc/self/fd/2147483647" <=
                  OPTIONS_BYTES,
              "the options hold every layer");

struct stack {
    char options[OPTIONS_BYTES];
    int fds[CELL_LAYERS_MAX + 1];
    size_t count;
};

static bool stack_add(struct stack *s, const char *source)
{
    const int fd = open(source, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const size_t used = strlen(s->options);
    (void)snprintf(s->options + used, sizeof s->options - used, "%c/proc/self/fd/%d",
                   s->count == 0 ? '=' : ':', fd);
    s->fds[s->count++] = fd;
    return true;
}

/* good: every stack_add has succeeded. */
static int stack_finish(struct stack *s, bool good, const char *at)
{
    const unsigned long flags = MS_RDONLY | MS_NOSUID | MS_NODEV;
    const int error = good && mount("layers", at, "overlay", flags, s->options) == 0 ? 0 : errno;
    while (s->count > 0) {
        (void)close(s->fds[--s->count]);
    }
    return error;
}

bool layer_stack_is_needed(const struct cell_spec *spec, const struct cell_mount *top)
{
    for (size_t i = 0; i < spec->layers_count; i++) {
        if (strcmp(spec->layers[i].target, top->target) == 0) {
            return true;
        }
    }
    return false;
}

int layer_stack_mount(const struct cell_spec *spec, const struct cell_mount *top, const char *at)
{
    CHECK(spec->layers_count <= CELL_LAYERS_MAX);
    struct stack s = {.options = OPTIONS};
    bool good = stack_add(&s, top->source);
    for (size_t i = 0; good && i < spec->layers_count; i++) {
        const struct cell_mount *layer = &spec->layers[i];
        good = strcmp(layer->target, top->target) != 0 || stack_add(&s, layer->source);
    }
    return stack_finish(&s, good, at);
}

int layer_stack_cover(const char *top, const char *below)
{
    struct stack s = {.options = OPTIONS};
    const bool good = stack_add(&s, top) && stack_add(&s, below);
    return stack_finish(&s, good, top);
}
