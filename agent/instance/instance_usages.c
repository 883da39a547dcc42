#include "agent/instance/instance_usages.h"

enum { THREAD_READS_MAX = 1024 }; /* for each heartbeat, since they block the loop */

struct status instance_usages_init(struct instance_usages *u, wall_set walls_not_needed,
                                   struct errmsg *msg)
{
    *u = (struct instance_usages){.cgroups = (walls_not_needed & WALLS_CGROUP) != WALLS_CGROUP};
    return u->cgroups ? cgroup_mounts_find(&u->mounts, msg) : status_ok();
}

static void read_one(void *arg, struct id128 instance, const char *cgroup, size_t attempts)
{
    struct instance_usages *u = arg;
    struct cell_usage now;
    u->seen++;
    if (u->seen <= u->skip || u->count >= INSTANCE_USAGES_MAX || cgroup[0] == '\0' ||
        !status_is_ok(cell_usage_read(&u->mounts, cgroup, &now, nullptr))) {
        return;
    }
    u->list[u->count++] = (struct instance_usage){
        .instance = instance,
        .memory_bytes = now.memory_bytes,
        .memory_peak_bytes = now.memory_peak_bytes,
        .cpu_us = now.cpu_usage_us,
        .throttled_us = now.throttled_us,
        .cpu_wait_us =
            attempts > 1 ? cell_usage_cpu_wait_us(&u->mounts, cgroup, "/proc", &u->reads_left) : 0,
        .processes = now.pids,
    };
}

void instance_usages_read(struct instance_usages *u, struct instance_table *instances)
{
    u->count = 0;
    u->seen = 0;
    u->reads_left = THREAD_READS_MAX;
    if (!u->cgroups) {
        return;
    }
    instance_table_cells(instances, read_one, u);
    u->skip += INSTANCE_USAGES_MAX;
    if (u->skip >= u->seen) {
        u->skip = 0;
    }
}
