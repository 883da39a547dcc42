#include "scheduler/core/releases/release_sides.h"

#include "proto/nested.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"

#include <endian.h>
#include <string.h>

struct bytes release_origin_write(struct release_tag tag, uint8_t out[RELEASE_ORIGIN_BYTES])
{
    const uint64_t release = htole64(tag.release);
    memcpy(out, &release, sizeof release);
    out[sizeof release] = tag.canary;
    return bytes_of(out, RELEASE_ORIGIN_BYTES);
}

struct release_tag release_origin_read(struct bytes origin)
{
    uint64_t release = 0;
    if (origin.size == RELEASE_ORIGIN_BYTES) {
        memcpy(&release, origin.data, sizeof release);
    }
    return (struct release_tag){le64toh(release), release != 0 && origin.data[sizeof release] == 1};
}

struct release_tag release_tag_below(const struct instance *i, struct release_tag own)
{
    const struct function_state *f = i->function;
    const struct release_group *g = f->release_group;
    if (i->side == f->held_canary && release_group_splits(f->base->release_group)) {
        return (struct release_tag){f->base->release_group->key, true};
    }
    /* An instance of a canary that was superseded keeps its tag, so that its children are
     * refused. */
    if (!release_group_splits(g) || (own.canary && f->canary != nullptr && !instance_is_live(i))) {
        return own;
    }
    if (f->canary != nullptr) {
        return (struct release_tag){g->key, i->side == f->canary};
    }
    return own.release == g->key || own.canary
               ? own
               : (struct release_tag){g->key, release_group_is_newcomer(f)};
}

static const struct catalog_revision *canary_of(const struct catalog_function *k,
                                                struct release_tag tag)
{
    const struct catalog_revision *r = tag.release == 0 ? nullptr : k->revisions;
    while (r != nullptr && release_key(r) != tag.release) {
        r = r->next;
    }
    return r;
}

bool release_tag_is_lost(const struct catalog_function *k, struct release_tag tag)
{
    const struct catalog_revision *r = tag.canary ? canary_of(k, tag) : nullptr;
    return r != nullptr && r != catalog_canary(k) && r != catalog_current(k) &&
           (r->rolled_back || r->order < catalog_current(k)->order);
}

/* NULL: one from before the release, which has been promoted since. */
static const struct catalog_revision *revision_of(const struct catalog_function *k,
                                                  struct release_tag tag)
{
    const struct catalog_revision *r = canary_of(k, tag), *current = catalog_current(k);
    return r == nullptr ? current : tag.canary ? r : r == current ? nullptr : current;
}

bool release_tags_differ(const struct catalog_function *k, struct release_tag a,
                         struct release_tag b)
{
    return revision_of(k, a) != revision_of(k, b);
}

bool release_tag_decides(const struct function_state *f, struct release_tag tag)
{
    return f->release_group != nullptr && f->release_group->key == tag.release;
}

bool release_trees_differ(const struct core *c, const struct catalog_function *k,
                          struct release_tag a, struct release_tag b)
{
    const struct function_state *f = function_state_find(c, k->name);
    return release_tags_differ(k, a, b) ||
           (f != nullptr && nested_may_call(&catalog_current(k)->spec) &&
            (a.canary && release_tag_decides(f, a)) != (b.canary && release_tag_decides(f, b)));
}

bool release_has_no_side(const struct function_state *f)
{
    return release_group_splits(f->release_group) && f->canary == nullptr &&
           !release_group_is_newcomer(f);
}

struct release_tag release_tag_of_child(const struct core *c, const struct function_state *f,
                                        const char *parent, bool alone, struct release_tag tag)
{
    if (f == nullptr || !release_group_splits(f->release_group) || release_tag_decides(f, tag)) {
        return tag;
    }
    const struct function_state *above = function_state_find(c, parent);
    return above != nullptr && above->release_group == f->release_group &&
                   !(alone && release_has_no_side(above))
               ? (struct release_tag){f->release_group->key, false}
               : tag;
}

struct release_tag release_tag_of_job(const struct core *c, const struct job *j)
{
    return j->child == nullptr
               ? (struct release_tag){}
               : release_tag_of_child(c, j->function->state, j->child->family->function.text,
                                      j->child->detached, j->child->tag);
}

struct release_tag release_tag_of_call(const struct core *c, const struct attempt *a)
{
    return a->wait == nullptr
               ? a->release.tag
               : release_tag_of_child(c, a->function, a->wait->parent->function.text,
                                      id_is_zero(a->wait->parent->key.invocation), a->release.tag);
}
