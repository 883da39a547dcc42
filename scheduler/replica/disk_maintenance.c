#include "scheduler/replica/disk_maintenance.h"

#include "common/check.h"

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
    folder_ballast_make(c->folder, c->ballast_bytes, c->keep_free);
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
