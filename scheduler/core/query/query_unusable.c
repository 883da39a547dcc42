/* The rows of `skep why` about what does not work on a node: its cells, or its GPUs. */
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/nodes/node_disks.h"
#include "scheduler/core/query/query_internal.h"

static void say_gpu(struct line *l, const struct gpu_report *g)
{
    line_say(l, "GPU %s is %s: %s%s%s", g->uuid, gpu_health_name(g->health), g->why,
             g->fix[0] != '\0' ? "; fix: " : "", g->fix);
}

static bool say_gpus(struct line *l, const struct node *n)
{
    if (n->gpu.state == GPU_STATE_FAILING || n->gpu.state == GPU_STATE_SILENT) {
        line_say(l, "the GPU driver is %s: %s; fix: run sudo skep host check on the node",
                 gpu_state_name(n->gpu.state), n->gpu.why);
        return true;
    }
    size_t count = 0;
    for (size_t i = 0; i < n->gpu.gpus_count; i++) {
        if (n->gpu.gpus[i].health != GPU_HEALTH_OK && count++ == 0) {
            say_gpu(l, &n->gpu.gpus[i]);
        }
    }
    if (count > 1) {
        line_say(l, " (%zu more: skep node show %s)", count - 1, n->name);
    }
    return count > 0;
}

bool why_unusable(const struct node *n, bool gpus, const char *subject, struct table *t)
{
    struct line l = {.text = ""};
    if (n == nullptr || !node_ready(n)) {
        return false;
    }
    if (n->disk.full && n->no_cells[0] == '\0') {
        char warning[NODE_DISKS_WARNING_BYTES];
        node_disks_warning(n, warning);
        line_say(&l, "the disk of %s is full: %s", n->name, warning);
    } else if (n->no_cells[0] != '\0') {
        line_say(&l, "%s is not ready: %s", n->name, n->no_cells);
    } else {
        line_say(&l, "on %s, ", n->name);
        if (!gpus || !say_gpus(&l, n)) {
            return false;
        }
    }
    line_row(t, subject, "unusable", &l);
    put(t, "node", VALUE_TEXT, n->name);
    return true;
}
