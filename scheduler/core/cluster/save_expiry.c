#include "scheduler/core/cluster/save_expiry.h"

#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/submit.h"

#include <stdio.h>

/* The next look repeats a deletion that has failed. */
static void on_deleted(void *, struct status, const char *, uint64_t)
{
}

struct expired {
    char name[2 * NAME_BYTES_MAX + 2];
    struct name owner;
};

void save_expiry_tick(struct core *c, struct core_time now)
{
    if (now.mono_us < c->save_expiry_us) {
        return;
    }
    c->save_expiry_us = now.mono_us + SAVE_EXPIRY_EVERY_US;
    const uint64_t now_ms = durable_wall_ms(c, now);
    struct expired found[SAVE_EXPIRY_BATCH_MAX];
    size_t count = 0;
    for (const struct catalog_image *i = c->catalog.images.images;
         i != nullptr && count < SAVE_EXPIRY_BATCH_MAX; i = i->hh.next) {
        if (i->spec.saved_name[0] != '\0' && catalog_image_has_expired(i, now_ms)) {
            struct expired *e = &found[count++];
            (void)snprintf(e->name, sizeof e->name, "%s/%s", i->spec.space, i->spec.saved_name);
            (void)snprintf(e->owner.text, sizeof e->owner.text, "%s", i->spec.saved_by);
        }
    }
    for (const struct expired *e = found; e < found + count; e++) {
        const struct command cmd = {.type = COMMAND_IMAGE_DELETE,
                                    .by = "scheduler",
                                    .command_image_delete = {.name = qname_strip_default(e->name),
                                                             .saved_by = e->owner.text,
                                                             .if_expired = true}};
        core_submit(c, now, &cmd, on_deleted, nullptr);
    }
}
