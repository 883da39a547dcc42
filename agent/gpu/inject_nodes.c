/* The device nodes of a GPU cell. A cell binds the host's nodes, so the major and minor numbers in
 * a CDI file do not matter. The major number of nvidia-uvm may change at each boot. */
#include "agent/gpu/inject_internal.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define MODPROBE_COMMAND "nvidia-modprobe -u -c 0"

/* The minor numbers 254 and 255 are nvidia-modeset and nvidiactl. */
enum { NVIDIA_MAJOR = 195, NVIDIA_GPU_MINOR_MAX = 253 };

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

bool inject_node_minor(const char *path, unsigned *minor)
{
    const char *name = cdi_base_name(path);
    const char *number = starts_with(name, "nvidia") ? name + strlen("nvidia") : "";
    const size_t digits = strspn(number, "0123456789");
    if (digits == 0 || digits > 9 || number[digits] != '\0') {
        return false;
    }
    *minor = (unsigned)strtoul(number, nullptr, 10);
    return true;
}

static bool is_other_gpu(const struct cdi_path *node, unsigned own)
{
    struct stat st;
    unsigned named;
    if ((inject_node_minor(node->inside, &named) && named != own) ||
        (inject_node_minor(node->outside, &named) && named != own)) {
        return true;
    }
    return stat(node->outside, &st) == 0 && major(st.st_rdev) == NVIDIA_MAJOR &&
           minor(st.st_rdev) <= NVIDIA_GPU_MINOR_MAX && minor(st.st_rdev) != own;
}

const struct cdi_path *inject_nodes_find_other(const struct cdi_edits *edits, unsigned minor)
{
    for (size_t i = 0; i < edits->nodes_count; i++) {
        if (is_other_gpu(&edits->nodes[i], minor)) {
            return &edits->nodes[i];
        }
    }
    return nullptr;
}

/* These nodes serve displays and profilers, and are often missing after a boot. */
static bool is_optional(const char *inside)
{
    return starts_with(inside, "/dev/dri/") || strcmp(inside, "/dev/nvidia-modeset") == 0 ||
           strcmp(inside, "/dev/nvidia-uvm-tools") == 0;
}

/* Returns the access that CUDA needs. R_OK and W_OK equal the mode bits of other users. */
static int access_needed(const char *inside)
{
    unsigned minor;
    if (inject_node_minor(inside, &minor) || strcmp(inside, "/dev/nvidiactl") == 0 ||
        strcmp(inside, "/dev/nvidia-uvm") == 0) {
        return R_OK | W_OK;
    }
    return starts_with(inside, "/dev/nvidia-caps/") ? R_OK : F_OK;
}

static struct status node_check(const struct cdi_path *node, char real[static PATH_MAX],
                                struct errmsg *msg)
{
    struct stat st;
    if (realpath(node->outside, real) == nullptr || stat(real, &st) != 0) {
        return status_fail(msg, STATUS_NOT_FOUND, "%.180s: %s; fix: run %s", node->outside,
                           strerror(errno),
                           starts_with(node->inside, "/dev/nvidia-caps/")
                               ? "nvidia-smi -L as root, then " GPU_CDI_COMMAND
                               : MODPROBE_COMMAND);
    }
    if (!S_ISCHR(st.st_mode)) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "%.180s is not a character device; fix: run " MODPROBE_COMMAND,
                           node->outside);
    }
    /* The cells of an unprivileged agent run as the agent's user. */
    const int needed = access_needed(node->inside);
    if (geteuid() == 0 ? ((int)st.st_mode & needed) != needed : access(real, needed) != 0) {
        return status_fail(
            msg, STATUS_UNSUPPORTED,
            "%.150s has mode %04o, so a cell cannot open it; fix: run chmod %s %.150s", real,
            st.st_mode & 0777, needed == R_OK ? "0444" : "0666", real);
    }
    return status_ok();
}

struct status inject_nodes_place(struct gpu_edits *e, struct errmsg *msg)
{
    struct cdi_path *nodes = e->edits.nodes;
    size_t count = 0;
    for (size_t i = 0; i < e->edits.nodes_count; i++) {
        char real[PATH_MAX];
        if (!is_optional(nodes[i].inside) || access(nodes[i].outside, F_OK) == 0) {
            TRY(node_check(&nodes[i], real, msg));
            TRY(inject_path_add(&e->arena, nodes, &count,
                                (struct cdi_path){real, nodes[i].inside}));
        }
    }
    for (size_t i = 0; i < e->edits.links_count && count < CDI_NODES_MAX; i++) {
        const struct cdi_path *link = &e->edits.links[i];
        const struct cdi_path *target = inject_path_find(nodes, count, link->outside);
        if (target != nullptr && starts_with(link->inside, "/dev/") &&
            inject_path_find(nodes, count, link->inside) == nullptr) {
            nodes[count++] = (struct cdi_path){target->outside, link->inside};
        }
    }
    e->edits.nodes_count = count;
    return status_ok();
}
