#include "scheduler/state/image_quota.h"

#include "common/store/image_map.h"
#include "proto/builders.h"
#include "proto/image_run.h"
#include "proto/stored_versions.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* The host's kernel parses an image, also one that runs under gVisor. A namespace that requires
 * gVisor does not trust its developers with that, unless an operator gives it a quota. */
static bool is_closed_by_default(const struct catalog *c, const char *space)
{
    const struct access_namespace *n = access_namespace_find(&c->access, space);
    return n != nullptr && n->gvisor && catalog_cluster_version(c) >= VERSION_19;
}

/* NULL: the namespace has no quota of its own. */
static const char *own_quota(const struct catalog *c, const char *space)
{
    char key[2 * NAME_BYTES_MAX];
    (void)snprintf(key, sizeof key, NAMESPACE_SETTINGS "%s.images", space);
    return catalog_setting_find(c, key, nullptr);
}

bool image_quota_needs_builder(const struct catalog *c, const char *space)
{
    return is_closed_by_default(c, space) && own_quota(c, space) == nullptr;
}

static uint64_t quota_bytes(const struct catalog *c, const char *space, uint64_t default_bytes)
{
    const char *own = own_quota(c, space);
    const char *value =
        own != nullptr ? own : catalog_setting_find(c, NAMESPACES_SETTINGS "images", "");
    uint64_t bytes;
    if (status_is_ok(unit_parse(UNIT_BYTES, value, strlen(value), &bytes, nullptr))) {
        return bytes;
    }
    if (default_bytes != 0) {
        return default_bytes;
    }
    return catalog_cluster_version(c) >= VERSION_10 ? IMAGE_QUOTA_BYTES_DEFAULT
                                                    : IMAGE_QUOTA_SMALL_BYTES_DEFAULT;
}

struct stored_use image_quota_use(const struct catalog *c, const char *space,
                                  uint64_t default_bytes)
{
    struct stored_use use = {.name = "image_bytes",
                             .noun = "bytes of images and layers",
                             .bound = quota_bytes(c, space, default_bytes)};
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        use.used += strcmp(i->spec.space, space) == 0 ? i->spec.bytes : 0;
    }
    return use;
}

static size_t text_bytes(const struct image_spec *s)
{
    size_t bytes = strlen(s->workdir) + (s->run_count > 0 ? image_run_text_bytes(s->run) : 0);
    for (size_t i = 0; i < s->env_count; i++) {
        bytes += strlen(s->env[i].text);
    }
    for (size_t i = 0; i < s->entrypoint_count; i++) {
        bytes += strlen(s->entrypoint[i].text);
    }
    return bytes;
}

/* What a namespace has after a put, and what must go for that. */
struct put_plan {
    struct stored_use bytes;
    struct share_use count;
    struct catalog_image *evicted; /* linked by evict_next */
};

/* The count has a limit that namespaces share, so the others' caches must also yield. */
static void plan_evict(struct put_plan *p, struct catalog_image **list, const char *space, bool own)
{
    while (*list != nullptr) {
        struct catalog_image *i = *list;
        const bool wanted = image_is_saved(&i->spec) || !share_fits(p->count, OWNED_IMAGES_MAX) ||
                            (own && p->bytes.used > p->bytes.bound);
        if (!wanted || (strcmp(i->spec.space, space) == 0) != own) {
            list = &i->evict_next;
            continue;
        }
        *list = i->evict_next;
        LL_PREPEND2(p->evicted, i, evict_next);
        p->bytes.used -= own ? i->spec.bytes : 0;
        p->count.own -= own;
        p->count.total--;
    }
}

static struct put_plan put_plan(const struct catalog *c, const struct image_spec *spec,
                                uint64_t default_bytes)
{
    struct put_plan p = {.bytes = image_quota_use(c, spec->space, default_bytes),
                         .count = {.own = 1, .total = 1}};
    p.bytes.used += spec->bytes;
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        p.count.own += strcmp(i->spec.space, spec->space) == 0;
        p.count.total += i->spec.space[0] != '\0';
    }
    if (catalog_cluster_version(c) >= VERSION_20 &&
        (image_is_saved(spec) || p.bytes.used > p.bytes.bound ||
         !share_fits(p.count, OWNED_IMAGES_MAX))) {
        struct catalog_image *list = image_uses_evictable(c, spec, c->time_ms);
        plan_evict(&p, &list, spec->space, true);
        plan_evict(&p, &list, spec->space, false);
    }
    return p;
}

void image_quota_evict(struct catalog *c, const struct image_spec *spec, uint64_t default_bytes)
{
    struct catalog_image *i =
        image_is_owned(spec) ? put_plan(c, spec, default_bytes).evicted : nullptr;
    for (struct catalog_image *next; i != nullptr; i = next) {
        next = i->evict_next;
        images_remove(c, i);
    }
}

struct saved_use {
    struct share_use bytes, count;
};

/* What the owner and the namespace have saved after the put. After image_uses_mark. */
static struct saved_use saved_use_of(const struct catalog *c, const struct image_spec *spec)
{
    struct share_use bytes = {spec->bytes, spec->bytes}, count = {1, 1};
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (image_is_saved(&i->spec) && i->needed_ms != IMAGE_NEEDED_NEVER &&
            strcmp(i->spec.space, spec->space) == 0) {
            const bool own = strcmp(i->spec.saved_by, spec->saved_by) == 0;
            bytes.own += own ? i->spec.bytes : 0;
            bytes.total += i->spec.bytes;
            count.own += own;
            count.total++;
        }
    }
    return (struct saved_use){bytes, count};
}

struct status image_quota_store_check(const struct catalog *c, const struct image_spec *spec,
                                      uint64_t store_bytes, struct errmsg *msg)
{
    char ref[CATALOG_IMAGE_REF_BYTES];
    image_spec_ref(spec, ref);
    if (!image_is_saved(spec) || images_find(&c->images, ref) != nullptr) {
        return status_ok();
    }
    image_uses_mark(c, spec);
    const struct share_use bytes = saved_use_of(c, spec).bytes;
    return share_fits_within(bytes, store_bytes / 2)
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "your saved sandboxes in namespace %s would have %" PRIu64
                             " bytes, and your share of the schedulers' storage is %" PRIu64
                             "; see skep saved list and skep saved delete",
                             spec->space, bytes.own, share_bound_within(bytes, store_bytes / 2));
}

/* Mere invokers save sandboxes, and must block neither deploys nor each other. So saved sandboxes
 * get half of the namespace's limits, and their owners share that half. After put_plan. */
static struct status saved_check(const struct catalog *c, const struct image_spec *spec,
                                 const struct put_plan *p, struct errmsg *msg)
{
    const struct saved_use use = saved_use_of(c, spec);
    const struct share_use bytes = use.bytes, count = use.count;
    if (!share_fits_within(bytes, p->bytes.bound / 2)) {
        return status_fail(
            msg, STATUS_LIMIT,
            "your saved sandboxes in namespace %s would have %" PRIu64
            " bytes, and your limit is %" PRIu64 "; see skep saved list and skep "
            "saved delete, or ask an operator to raise the setting " NAMESPACE_SETTINGS "%s.images",
            spec->space, bytes.own, share_bound_within(bytes, p->bytes.bound / 2), spec->space);
    }
    return share_fits_within(count, OWNED_IMAGES_MAX / 2)
               ? status_ok()
               : status_fail(
                     msg, STATUS_LIMIT,
                     "your saved sandboxes in namespace %s have %" PRIu64
                     " layers, which is your limit; see skep saved list and skep saved delete",
                     spec->space, count.own - 1);
}

struct status image_quota_size_check(const struct catalog *c, const struct image_spec *spec,
                                     struct errmsg *msg)
{
    if (spec->bytes <= IMAGE_SMALL_BYTES_MAX || catalog_cluster_version(c) >= VERSION_21) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_LIMIT,
        "the image has %" PRIu64
        " bytes, and more than 32 GiB needs cluster version %d; see skep cluster finalize",
        spec->bytes, VERSION_21);
}

struct status image_quota_check(const struct catalog *c, const struct image_spec *spec,
                                uint64_t default_bytes, struct errmsg *msg)
{
    char ref[CATALOG_IMAGE_REF_BYTES];
    if (!image_is_owned(spec)) {
        return status_ok();
    }
    if (!access_has_namespace(&c->access, spec->space)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %s; a root user can create it: skep namespace "
                           "create %s",
                           spec->space, spec->space);
    }
    if (text_bytes(spec) > OWNED_IMAGE_TEXT_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "the image's env, workdir and entrypoint have more than %d bytes",
                           OWNED_IMAGE_TEXT_BYTES_MAX);
    }
    image_spec_ref(spec, ref);
    if (images_find(&c->images, ref) != nullptr) {
        return status_ok();
    }
    const struct put_plan plan = put_plan(c, spec, default_bytes);
    const struct stored_use use = plan.bytes;
    if (image_quota_needs_builder(c, spec->space) && !spec->built) {
        return status_fail(
            msg, STATUS_LIMIT,
            "namespace %s requires gVisor, so it takes only images and package "
            "layers that the cluster has built: the host's kernel parses them. "
            "Deploy with --remote, or ask an operator for the setting " NAMESPACE_SETTINGS
            "%s.images",
            spec->space, spec->space);
    }
    if (use.bound == 0 && is_closed_by_default(c, spec->space)) {
        return status_fail(msg, STATUS_LIMIT,
                           "namespace %s requires gVisor, so its quota for images and package "
                           "layers is 0: the host's kernel would parse them. Use an image of the "
                           "cluster, or ask an operator to raise the setting " NAMESPACE_SETTINGS
                           "%s.images",
                           spec->space, spec->space);
    }
    TRY(image_is_saved(spec) ? saved_check(c, spec, &plan, msg) : status_ok());
    if (use.used > use.bound) {
        char quota[UNIT_STRING_BYTES];
        unit_format(UNIT_BYTES, use.bound, quota);
        return status_fail(msg, STATUS_LIMIT,
                           "namespace %s would have %" PRIu64 " %s, and its quota is %s; see skep "
                           "image list and skep image delete, or ask an operator to raise the "
                           "setting " NAMESPACE_SETTINGS "%s.images",
                           spec->space, use.used, use.noun, quota, spec->space);
    }
    return share_fits(plan.count, OWNED_IMAGES_MAX)
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "namespace %s has %" PRIu64 " images and layers, which is its limit; "
                             "see skep image list and skep image delete",
                             spec->space, plan.count.own - 1);
}

bool images_must_be_built(const struct catalog *c)
{
    return strcmp(catalog_setting_find(c, BUILT_IMAGES_SETTING, ""), "required") == 0;
}

const struct catalog_image *image_not_built(const struct catalog *c,
                                            const struct function_spec *spec)
{
    struct catalog_image *used[SPEC_IMAGES_MAX];
    for (size_t k = images_of_spec(&c->images, spec, used); k > 0; k--) {
        if (image_is_owned(&used[k - 1]->spec) && !used[k - 1]->spec.built) {
            return used[k - 1];
        }
    }
    return nullptr;
}
