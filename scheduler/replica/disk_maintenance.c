#include "scheduler/replica/disk_maintenance.h"

#include "common/check.h"
#include "common/log.h"

#include <stdio.h>

void disk_maintenance_init(struct disk_maintenance *c, const char *folder)
{
    *c = (struct disk_maintenance){.space = true};
    int length = snprintf(c->folder, sizeof c->folder, "%s", folder);
    CHECK(length >= 0);
    CHECK((size_t)length < sizeof c->folder);
}

static void look_at_space(struct disk_maintenance *c)
{
    if (c->mark > c->written && status_is_ok(folder_mark_write(c->folder, c->mark))) {
        c->written = c->mark;
    }
    if (!c->stalled) {
        folder_ballast_make(c->folder, c->ballast_bytes, c->keep_free);
    } else if (folder_ballast_drop(c->folder)) {
        LOG_WARN("disk full, the ballast was given up", LOG_STR("folder", c->folder));
    }
    c->found_space = status_is_ok(folder_space_read(c->folder, &c->found));
}

void disk_maintenance_run(struct disk_maintenance *c)
{
    uv_workarounds_finish(&c->ends);
    if (c->space) {
        look_at_space(c);
    }
    c->space = false;
}
