/* skep saved list and skep saved delete. Those who deploy a whole namespace manage its quota, so
 * they may list and delete others' saved sandboxes, but cannot start them. */
#include "scheduler/core/access/image_rights.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/query/query_internal.h"

#include <stdio.h>
#include <string.h>

static bool is_managed(const struct core *c, const struct catalog_image *i)
{
    struct access_scope space;
    (void)snprintf(space.text, sizeof space.text, "%s", i->spec.space);
    return image_rights_owns(c, c->gate.asker, i) || gate_may(c, MAY(FUNCTION_DEPLOY), &space);
}

/* The size includes the earlier saves that it lies on. */
static void put_stack(const struct core *c, struct table *t, const struct catalog_image *top)
{
    const struct digests *lost = c->member_health.lost_revisions;
    struct catalog_image *stack[IMAGE_STACK_MAX];
    uint64_t bytes = 0;
    bool incomplete = false;
    for (size_t k = images_stack(&c->catalog.images, top, stack); k > 0; k--) {
        const struct image_spec *s = &stack[k - 1]->spec;
        bytes += image_is_saved(s) ? s->bytes : 0;
        incomplete = incomplete || (lost != nullptr && digests_find(lost, &s->digest) != nullptr);
    }
    put_number(t, "bytes", bytes);
    put_bool(t, "incomplete", incomplete);
    put(t, "base", VALUE_TEXT, top->spec.below_count > 0 ? top->spec.below[0].text : "");
}

struct status ask_saved(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *)
{
    for (const struct catalog_image *i = c->catalog.images.images; i != nullptr; i = i->hh.next) {
        if (i->spec.saved_name[0] == '\0' || !is_managed(c, i) ||
            catalog_image_has_expired(i, durable_wall_ms(c, c->gate.now)) ||
            (query_has(q->space) && strcmp(q->space, i->spec.space) != 0)) {
            continue;
        }
        row_begin(t);
        put(t, "name", VALUE_TEXT, i->spec.saved_name);
        put(t, "namespace", VALUE_TEXT, i->spec.space);
        put(t, "owner", VALUE_TEXT, i->spec.saved_by);
        put_bool(t, "own", image_rights_owns(c, c->gate.asker, i));
        put(t, "function", VALUE_TEXT, i->spec.saved_from);
        put_stack(c, t, i);
        put_number(t, "saved_ms", i->time_ms);
        put_number(t, "expires_ms", catalog_image_expires_ms(i));
    }
    return status_ok();
}

/* name: [NAMESPACE/]NAME. owner: by default the asker. */
struct status make_saved_delete(const struct action *a, struct command *out)
{
    const struct peer *asker = a->core->gate.asker;
    const char *owner = arg_find(a->admin, "owner");
    struct name space, name;
    TRY(images_saved_name_parse(a->admin->name, &space, &name, a->msg));
    owner = owner[0] == '\0' && asker != nullptr ? asker->who.name.text : owner;
    const struct image_spec key = {.space = space.text, .saved_by = owner, .saved_name = name.text};
    const struct catalog_image *i = images_find_saved(&a->core->catalog.images, &key);
    if (i == nullptr || !is_managed(a->core, i)) {
        return images_unknown_saved(&key, a->msg);
    }
    out->type = COMMAND_IMAGE_DELETE;
    out->command_image_delete = (struct command_image_delete){
        .name = qname_strip_default(a->admin->name), .saved_by = owner};
    return status_ok();
}
