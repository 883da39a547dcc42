#include "scheduler/core/access/image_rights.h"

#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

static struct status stack_check(const struct core *c, const struct catalog_image *top,
                                 struct errmsg *msg)
{
    struct catalog_image *stack[IMAGE_STACK_MAX];
    const struct digests *lost = c->member_health.lost_revisions;
    for (size_t k = images_stack(&c->catalog.images, top, stack); k > 0; k--) {
        const struct image_spec *s = &stack[k - 1]->spec;
        if (image_is_owned(s) && !s->built && images_must_be_built(&c->catalog)) {
            return status_fail(msg, STATUS_DENIED, "%s: " IMAGE_NOT_BUILT_TEXT, s->name);
        }
        if (lost != nullptr && digests_find(lost, &s->digest) != nullptr) {
            return status_fail(msg, STATUS_NOT_FOUND, "no scheduler has all chunks of image %s",
                               stack[k - 1]->ref);
        }
    }
    return status_ok();
}

static struct status saved_layers_check(const struct core *c, const struct catalog_image *saved,
                                        struct errmsg *msg)
{
    for (size_t k = 0; k < saved->spec.saved_layers_count; k++) {
        const char *pin = saved->spec.saved_layers[k].value;
        const struct catalog_image *layer =
            images_find_pinned(&c->catalog.images, saved->spec.saved_from, pin);
        if (layer == nullptr) {
            return status_fail(msg, STATUS_NOT_FOUND, "%s needs the layer %.150s, which is gone",
                               saved->spec.saved_name, pin);
        }
        TRY(stack_check(c, layer, msg));
    }
    return status_ok();
}

bool image_rights_owns(const struct core *c, const struct peer *p, const struct catalog_image *i)
{
    return p != nullptr && strcmp(i->spec.saved_by, p->who.name.text) == 0 &&
           image_has_owner(&c->catalog, i);
}

struct status image_rights_saved(const struct core *c, const struct peer *p, const char *function,
                                 const char *name, const struct catalog_image **out,
                                 struct errmsg *msg)
{
    struct name space, plain;
    qname_namespace(function, &space);
    TRY(name_parse("the name of the saved sandbox", name, strlen(name), &plain, msg));
    const struct image_spec key = {
        .space = space.text, .saved_by = p->who.name.text, .saved_name = plain.text};
    const struct catalog_image *i = images_find_saved(&c->catalog.images, &key);
    if (i == nullptr || !image_rights_owns(c, p, i) ||
        catalog_image_has_expired(i, durable_wall_ms(c, c->gate.now))) {
        return images_unknown_saved(&key, msg);
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    if (i->spec.saved_phi && (f == nullptr || !spec_is_sensitive(&catalog_current(f)->spec))) {
        return status_fail(msg, STATUS_DENIED,
                           "%s was saved from a function with data_class: phi, so it starts only "
                           "in such functions; add data_class: phi to %s",
                           name, function);
    }
    TRY(stack_check(c, i, msg));
    TRY(saved_layers_check(c, i, msg));
    *out = i;
    return status_ok();
}

struct status image_rights_check(const struct core *c, const struct catalog_image *i,
                                 struct errmsg *msg)
{
    struct access_scope space;
    (void)snprintf(space.text, sizeof space.text, "%s", i->spec.space);
    if (i->spec.with_secrets && !gate_may(c, MAY(SECRET_WRITE), &space)) {
        return status_fail(msg, STATUS_DENIED,
                           "image %s was built with secrets, so you need the permission "
                           "secret.write in namespace %s",
                           i->pin, space.text);
    }
    return stack_check(c, i, msg);
}

struct status image_rights_resolve(const struct core *c, const struct peer *p, const char *function,
                                   const char *text, const struct catalog_image **out,
                                   struct errmsg *msg)
{
    const struct catalog_image *i;
    if (p != c->gate.asker) { /* Without an asker, gate_may allows everything. */
        return status_fail(msg, STATUS_DENIED, "only a user can choose an image");
    }
    TRY(images_resolve_for(&c->catalog.images, function, text, &i, msg));
    TRY(image_rights_check(c, i, msg));
    *out = i;
    return status_ok();
}
