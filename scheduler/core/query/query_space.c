/* The query `image_space`: whether a deploy's layers fit, and which old layers must go first. */
#include "scheduler/core/cluster/image_space.h"
#include "scheduler/core/query/query_internal.h"

#include <stdio.h>
#include <string.h>

enum { KEPT_MAX = 1024 };

static struct status space_find(const struct core *c, const struct query *q, struct name *out,
                                struct errmsg *msg)
{
    *out = (struct name){.text = ""};
    if (query_has(q->name)) {
        qname_namespace(q->name, out);
    } else if (query_has(q->space)) {
        (void)snprintf(out->text, sizeof out->text, "%s", q->space);
    } else {
        return status_ok();
    }
    if (!access_has_namespace(&c->catalog.access, out->text) ||
        !gate_deploys_within(c, out->text)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %s; see skep namespace list", out->text);
    }
    return status_ok();
}

/* A version that is put again takes no more space. */
static bool may_be_stored(const struct core *c, const char *space, const char *name, uint64_t bytes)
{
    for (const struct catalog_image *i = c->catalog.images.images; i != nullptr; i = i->hh.next) {
        if (strcmp(i->spec.space, space) == 0 && strcmp(i->spec.name, name) == 0 &&
            i->spec.bytes >= bytes) {
            return true;
        }
    }
    return false;
}

/* name: the function. Without it, `space` is the namespace of an imported image, or empty.
 * object: the name of an image whose digest is not yet known, and that has at least `bytes`.
 * The answer is one row with a refusal, or a row for each layer to drop. */
struct status ask_image_space(const struct core *c, const struct query *q, struct table *t,
                              struct errmsg *msg)
{
    if (q->bytes > UINT64_MAX / 4 || q->next_bytes > q->bytes) {
        return status_fail(msg, STATUS_INVALID, "bytes: is too large, or less than next_bytes");
    }
    if (q->kept.size % DIGEST_BYTES != 0 || q->kept.size / DIGEST_BYTES > KEPT_MAX) {
        return status_fail(msg, STATUS_INVALID, "kept: is not at most %d digests", KEPT_MAX);
    }
    struct name space;
    TRY(space_find(c, q, &space, msg));
    if (query_has(q->object) && may_be_stored(c, space.text, q->object, q->bytes)) {
        return status_ok();
    }
    const struct space_request request = {.function = query_has(q->name) ? q->name : "",
                                          .space = space.text,
                                          .bytes = q->bytes,
                                          .next_bytes = q->next_bytes,
                                          .kept = q->kept};
    struct space_plan plan;
    struct errmsg refusal = {.text = ""};
    if (!status_is_ok(image_space_plan(c, t->now, &request, &plan, &refusal))) {
        row_begin(t);
        put(t, "refusal", VALUE_TEXT, refusal.text);
        return status_ok();
    }
    for (const struct dropped_layer *l = plan.layers; l < plan.layers + plan.count; l++) {
        row_begin(t);
        put(t, "image", VALUE_TEXT, l->image->ref);
        put_number(t, "bytes", l->image->spec.bytes);
        put_digest_or_none(t, "revision", &l->revision->id);
    }
    return status_ok();
}
