#include "scheduler/state/images.h"

#include "common/check.h"
#include "proto/builders.h"
#include "proto/image_run.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/image_forms.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/image_uses.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static struct status check_texts(const char *field, const struct text *texts, size_t count,
                                 size_t max, struct errmsg *msg)
{
    if (count > max) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu entries, at most %zu are allowed", field,
                           count, max);
    }
    for (size_t i = 0; i < count; i++) {
        if (strlen(texts[i].text) > IMAGE_TEXT_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "%s: an entry of more than %d bytes", field,
                               IMAGE_TEXT_BYTES_MAX);
        }
    }
    return status_ok();
}

bool image_is_owned(const struct image_spec *spec)
{
    return spec->space != nullptr && spec->space[0] != '\0';
}

bool image_is_saved(const struct image_spec *spec)
{
    return spec->saved_by != nullptr && spec->saved_by[0] != '\0';
}

uint64_t catalog_image_expires_ms(const struct catalog_image *image)
{
    return image->spec.saved_for_ms == 0 ? 0 : image->time_ms + image->spec.saved_for_ms;
}

bool catalog_image_has_expired(const struct catalog_image *image, uint64_t now_ms)
{
    return image->spec.saved_for_ms != 0 && now_ms >= catalog_image_expires_ms(image);
}

bool catalog_image_is_layer(const struct catalog_image *image)
{
    return image_is_owned(&image->spec) && layer_name_is(image->spec.name);
}

bool catalog_image_is_step(const struct catalog_image *image)
{
    return image_is_owned(&image->spec) && strcmp(image->spec.name, LAYER_STEP_NAME) == 0;
}

uint64_t catalog_image_used_ms(const struct catalog_image *image)
{
    return image->used_ms > image->time_ms ? image->used_ms : image->time_ms;
}

bool image_has_owner(const struct catalog *c, const struct catalog_image *image)
{
    const struct access_token *k = access_token_find(&c->access, image->spec.saved_by);
    const struct access_user *u = access_user_find(&c->access, image->spec.saved_by);
    return (k == nullptr || image->time_ms >= k->since_ms) &&
           (u == nullptr || catalog_image_used_ms(image) >= u->since_ms);
}

void image_spec_ref(const struct image_spec *spec, char out[CATALOG_IMAGE_REF_BYTES])
{
    const int head = image_is_owned(spec)
                         ? snprintf(out, NAME_BYTES_MAX + 2, "%.*s/", NAME_BYTES_MAX, spec->space)
                         : 0;
    image_ref_format(spec->name, &spec->digest, out + head);
}

/* Refuses a text that begins with a namespace. */
static struct status plain_name_check(const char *text, struct errmsg *msg)
{
    struct name name;
    return name_parse("the image's name", text, strcspn(text, "@"), &name, msg);
}

static struct status forms_check(const struct image_spec *s, struct errmsg *msg)
{
    const struct image_lists stored = image_spec_stored(s), fixed = image_spec_fixed(s);
    TRY(image_lists_check(&stored, msg));
    if (image_spec_has_both_forms(s)) {
        return image_lists_check(&fixed, msg);
    }
    return (s->content_chunks > 0 ? s->lists : s->content_lists).size == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "lists: of a form that the image does not have");
}

static struct status kind_check(const struct image_spec *s, struct errmsg *msg)
{
    struct name name;
    const bool named = s->saved_name != nullptr && s->saved_name[0] != '\0';
    if (s->below_count >= IMAGE_STACK_MAX) {
        return status_fail(msg, STATUS_LIMIT, "below: an image can have at most %d layers",
                           IMAGE_STACK_MAX);
    }
    if (!image_is_saved(s)) {
        const bool step = image_is_owned(s) && strcmp(s->name, LAYER_STEP_NAME) == 0;
        const bool from = (s->saved_from != nullptr && s->saved_from[0] != '\0') ||
                          s->saved_for_ms != 0 || s->saved_layers_count > 0;
        return named || from || (!step && (s->below_count > 0 || s->with_secrets))
                   ? status_fail(msg, STATUS_INVALID,
                                 "image %s has fields of a build step or a saved sandbox", s->name)
                   : status_ok();
    }
    if (!image_is_owned(s) || strcmp(s->name, LAYER_SAVED_NAME) != 0 || s->build_keys.size > 0) {
        return status_fail(msg, STATUS_INVALID,
                           "saved_by: needs a namespace, the name " LAYER_SAVED_NAME
                           ", and no build key");
    }
    if (s->saved_layers_count > LAYERS_MAX) {
        return status_fail(msg, STATUS_INVALID, "saved_layers: at most %d are allowed", LAYERS_MAX);
    }
    return named ? name_parse("the name of the saved sandbox", s->saved_name, strlen(s->saved_name),
                              &name, msg)
                 : status_ok();
}

struct status image_spec_check(const struct image_spec *s, struct errmsg *msg)
{
    struct image_ref ref;
    TRY(plain_name_check(s->name, msg));
    TRY(image_ref_parse(s->name, &ref, msg));
    if (image_is_owned(s)) {
        TRY(name_parse("the image's namespace", s->space, strlen(s->space), &ref.space, msg));
    }
    if (ref.pinned) {
        return status_fail(msg, STATUS_INVALID, "name: holds a digest");
    }
    TRY(forms_check(s, msg));
    TRY(kind_check(s, msg));
    const size_t keys_max = image_is_owned(s) && layer_name_is(s->name) ? BUILD_KEYS_MAX : 0;
    if (s->build_keys.size % DIGEST_BYTES != 0 || s->build_keys.size > keys_max * DIGEST_BYTES) {
        return status_fail(msg, STATUS_INVALID, "build_keys: is not at most %zu digests", keys_max);
    }
    if (s->step != nullptr && strlen(s->step) > IMAGE_STEP_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "step: has more than %d bytes",
                           IMAGE_STEP_BYTES_MAX);
    }
    TRY(image_run_check(s->run, s->run_count, msg));
    const struct text workdir = {.text = s->workdir};
    TRY(check_texts("workdir", &workdir, 1, 1, msg));
    TRY(check_texts("env", s->env, s->env_count, IMAGE_ENV_MANY_MAX, msg));
    return check_texts("entrypoint", s->entrypoint, s->entrypoint_count, IMAGE_WORDS_MAX, msg);
}

static void image_remove(struct image_table *t, struct catalog_image *i)
{
    HASH_DEL(t->images, i);
    arena_close(&i->arena);
    mem_free(i);
}

void images_remove(struct catalog *c, struct catalog_image *i)
{
    c->images.removed_index = c->index;
    image_remove(&c->images, i);
}

void images_close(struct image_table *t)
{
    while (t->images != nullptr) {
        image_remove(t, t->images);
    }
    *t = (struct image_table){};
}

struct catalog_image *images_find(const struct image_table *t, const char *ref)
{
    struct catalog_image *i;
    HASH_FIND_STR(t->images, ref, i);
    return i;
}

static bool is_newest(const struct catalog_image *image)
{
    for (const struct catalog_image *i = image->hh.next; i != nullptr; i = i->hh.next) {
        if (strcmp(i->spec.name, image->spec.name) == 0 &&
            strcmp(i->spec.space, image->spec.space) == 0) {
            return false;
        }
    }
    return true;
}

bool image_matches(const struct catalog_image *i, const struct image_ref *ref)
{
    return !image_is_saved(&i->spec) && strcmp(i->spec.name, ref->name.text) == 0 &&
           strcmp(i->spec.space, ref->space.text) == 0 &&
           (!ref->pinned || digest_compare(&i->spec.digest, &ref->digest) == 0);
}

static const struct catalog_image *newest_find(const struct image_table *t,
                                               const struct image_ref *ref)
{
    const struct catalog_image *found = nullptr;
    for (const struct catalog_image *i = t->images; i != nullptr; i = i->hh.next) {
        found = image_matches(i, ref) ? i : found;
    }
    return found;
}

static bool has_key(struct bytes keys, const uint8_t *key)
{
    size_t at = 0;
    while (at < keys.size && memcmp(keys.data + at, key, DIGEST_BYTES) != 0) {
        at += DIGEST_BYTES;
    }
    return at < keys.size;
}

const struct catalog_image *images_find_built(const struct image_table *t, const char *name,
                                              const struct digest *key)
{
    const struct catalog_image *found = nullptr;
    for (const struct catalog_image *i = t->images; i != nullptr; i = i->hh.next) {
        const bool named = strncmp(i->ref, name, strlen(name)) == 0 && i->ref[strlen(name)] == '@';
        found = named && has_key(i->spec.build_keys, key->v) ? i : found;
    }
    return found;
}

static bool texts_equal(const struct text *a, size_t count, const struct text *b, size_t other)
{
    bool same = count == other;
    for (size_t i = 0; i < count && same; i++) {
        same = strcmp(a[i].text, b[i].text) == 0;
    }
    return same;
}

struct status images_layer_check(const struct image_table *t, const struct image_spec *s,
                                 struct errmsg *msg)
{
    char ref[CATALOG_IMAGE_REF_BYTES];
    image_spec_ref(s, ref);
    const struct catalog_image *i = images_find(t, ref);
    return i == nullptr || !catalog_image_is_layer(i) ||
                   (strcmp(i->spec.workdir, s->workdir) == 0 &&
                    (i->spec.run_count == 0 || s->run_count == 0 ||
                     image_run_equals(i->spec.run, s->run)) &&
                    texts_equal(i->spec.env, i->spec.env_count, s->env, s->env_count) &&
                    texts_equal(i->spec.entrypoint, i->spec.entrypoint_count, s->entrypoint,
                                s->entrypoint_count))
               ? status_ok()
               : status_fail(msg, STATUS_EXISTS,
                             "%s exists with another configuration; see skep image show", ref);
}

struct status images_unknown(const char *text, struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOT_FOUND, "no image is named %.150s", text);
}

struct status images_resolve(const struct image_table *t, const char *text,
                             const struct catalog_image **out, struct errmsg *msg)
{
    struct image_ref ref;
    TRY(image_ref_parse(text, &ref, msg));
    const struct catalog_image *found = newest_find(t, &ref);
    if (found == nullptr) {
        return images_unknown(text, msg);
    }
    *out = found;
    return status_ok();
}

/* The newest version of such a name may hold the code of any function in the namespace. */
static bool needs_digest(const struct catalog_image *i)
{
    return catalog_image_is_step(i) ||
           (catalog_image_is_layer(i) &&
            layer_kind_find(i->spec.name + strlen(LAYER_NAME_PREFIX)) != LAYER_KINDS);
}

struct status images_resolve_for(const struct image_table *t, const char *function,
                                 const char *text, const struct catalog_image **out,
                                 struct errmsg *msg)
{
    struct image_ref ref;
    TRY(image_ref_parse(text, &ref, msg));
    struct image_ref own = ref;
    qname_namespace(function, &own.space);
    if (ref.space.text[0] != '\0' && strcmp(ref.space.text, own.space.text) != 0) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no image is named %.150s in namespace %s; a function can use the "
                           "images of its own namespace and the shared images",
                           text, own.space.text);
    }
    const struct catalog_image *found = newest_find(t, &own);
    if (found == nullptr) {
        return images_resolve(t, text, out, msg);
    }
    if (!ref.pinned && needs_digest(found)) {
        return status_fail(msg, STATUS_INVALID,
                           "image %s has the layers of many builds; choose one with @sha256:DIGEST",
                           ref.name.text);
    }
    *out = found;
    return status_ok();
}

static struct catalog_image *pin_find(const struct image_table *t, const char *space,
                                      const char *pin)
{
    char ref[CATALOG_IMAGE_REF_BYTES];
    if (pin == nullptr || pin[0] == '\0' || strchr(pin, '/') != nullptr) {
        return nullptr;
    }
    (void)snprintf(ref, sizeof ref, "%s/%s", space, pin);
    struct catalog_image *own = images_find(t, ref);
    return own != nullptr ? own : images_find(t, pin);
}

struct catalog_image *images_find_pinned(const struct image_table *t, const char *function,
                                         const char *pin)
{
    struct name space;
    if (pin == nullptr || pin[0] == '\0') {
        return nullptr;
    }
    qname_namespace(function, &space);
    return pin_find(t, space.text, pin);
}

struct catalog_image *images_parent(const struct image_table *t, const struct image_spec *spec)
{
    return spec->below_count == 0
               ? nullptr
               : pin_find(t, spec->space, spec->below[spec->below_count - 1].text);
}

size_t images_stack(const struct image_table *t, const struct catalog_image *top,
                    struct catalog_image *out[IMAGE_STACK_MAX])
{
    size_t count = 0;
    for (size_t k = 0; k < top->spec.below_count; k++) {
        out[count] = pin_find(t, top->spec.space, top->spec.below[k].text);
        count += out[count] != nullptr;
    }
    out[count] = images_find(t, top->ref);
    return count + 1;
}

static bool keeps_layer(const struct image_table *t, const struct image_spec *saved,
                        const struct catalog_image *layer)
{
    for (size_t k = 0; k < saved->saved_layers_count; k++) {
        if (pin_find(t, saved->space, saved->saved_layers[k].value) == layer) {
            return true;
        }
    }
    return false;
}

/* An image has the same position in every stack. */
bool image_needs(const struct image_table *t, const struct catalog_image *top,
                 const struct catalog_image *image)
{
    const size_t at = image->spec.below_count;
    return top == image || keeps_layer(t, &top->spec, image) ||
           (at < top->spec.below_count && strcmp(top->spec.below[at].text, image->pin) == 0 &&
            pin_find(t, top->spec.space, image->pin) == image);
}

struct catalog_image *images_find_saved(const struct image_table *t, const struct image_spec *key)
{
    const bool named =
        image_is_saved(key) && key->saved_name != nullptr && key->saved_name[0] != '\0';
    struct catalog_image *i = named ? t->images : nullptr;
    while (i != nullptr && (strcmp(i->spec.saved_name, key->saved_name) != 0 ||
                            strcmp(i->spec.saved_by, key->saved_by) != 0 ||
                            strcmp(i->spec.space, key->space) != 0)) {
        i = i->hh.next;
    }
    return i;
}

struct status images_unknown_saved(const struct image_spec *key, struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOT_FOUND,
                       "no saved sandbox of %.80s is named %s in namespace %s; see skep saved list",
                       key->saved_by, key->saved_name, key->space);
}

struct status images_saved_name_parse(const char *text, struct name *space, struct name *name,
                                      struct errmsg *msg)
{
    const char *slash = strchr(text, '/'), *plain = slash != nullptr ? slash + 1 : text;
    *space = (struct name){.text = NAMESPACE_DEFAULT};
    if (slash != nullptr) {
        TRY(name_parse("the namespace", text, (size_t)(slash - text), space, msg));
    }
    return name_parse("the name of the saved sandbox", plain, strlen(plain), name, msg);
}

/* The layers, then the root image; NULL behind the last. */
static const char *pin_at(const struct function_spec *spec, size_t at)
{
    if (at < spec->layers_count) {
        return spec->layers[at].value;
    }
    return at == spec->layers_count && spec->image != nullptr && spec->image[0] != '\0'
               ? spec->image
               : nullptr;
}

size_t images_of_spec(const struct image_table *t, const struct function_spec *spec,
                      struct catalog_image *out[SPEC_IMAGES_MAX])
{
    size_t count = 0;
    for (size_t at = 0; at < LAYERS_MAX && at < spec->layers_count; at++) {
        out[count] = images_find_pinned(t, spec->name, spec->layers[at].value);
        count += out[count] != nullptr;
    }
    const struct catalog_image *root = images_find_pinned(t, spec->name, spec->image);
    return root == nullptr ? count : count + images_stack(t, root, out + count);
}

struct status images_are_there(const struct image_table *t, const struct function_spec *spec,
                               struct errmsg *msg)
{
    for (size_t at = 0; pin_at(spec, at) != nullptr; at++) {
        const struct catalog_image *i = images_find_pinned(t, spec->name, pin_at(spec, at));
        if (i == nullptr || image_is_saved(&i->spec) ||
            (at < spec->layers_count && (i->spec.below_count > 0 || i->spec.with_secrets))) {
            return status_fail(msg, STATUS_NOT_FOUND, "there is no image %.150s", pin_at(spec, at));
        }
    }
    return status_ok();
}

bool image_is_in_spec(const struct image_table *t, const struct function_spec *spec,
                      const struct catalog_image *image)
{
    const struct catalog_image *root =
        layer_pin_is_step(spec->image) ? images_find_pinned(t, spec->name, spec->image) : nullptr;
    if (root != nullptr && image_needs(t, root, image)) {
        return true;
    }
    for (size_t at = 0; pin_at(spec, at) != nullptr; at++) {
        if (strcmp(pin_at(spec, at), image->pin) == 0 &&
            images_find_pinned(t, spec->name, image->pin) == image) {
            return true;
        }
    }
    return false;
}

const char *images_user(const struct catalog *c, const struct catalog_image *image, bool kept)
{
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct catalog_revision *r;
        DL_FOREACH(f->revisions, r) {
            bool counts =
                kept || digest_compare(&r->id, &f->current) == 0 || r == catalog_canary(f);
            if (counts && r->spec.builder != BUILDER_STEP &&
                image_is_in_spec(&c->images, &r->spec, image)) {
                return f->name;
            }
        }
    }
    return nullptr;
}

/* Shared images and those of namespaces are counted apart, so that neither crowds out the other. */
static struct status count_check(const struct image_table *t, bool owned, struct errmsg *msg)
{
    const unsigned max = owned ? 2 * OWNED_IMAGES_MAX : CATALOG_IMAGES_MAX;
    unsigned count = 0;
    for (const struct catalog_image *i = HASH_COUNT(t->images) < max ? nullptr : t->images;
         i != nullptr; i = i->hh.next) {
        count += image_is_owned(&i->spec) == owned;
    }
    return count < max ? status_ok()
                       : status_fail(msg, STATUS_LIMIT,
                                     "the cluster has %u versions of images, which is the limit; "
                                     "skep image gc removes unused versions",
                                     max);
}

/* A version that an earlier release stored in fixed-size chunks takes the newer form, which
 * its successors can share chunks with. */
static void form_renew(struct catalog_image *i, const struct image_spec *spec)
{
    if (i->spec.content_chunks == 0 && spec->content_chunks > 0 && i->spec.bytes == spec->bytes) {
        const struct bytes lists = spec->content_lists;
        i->spec.content_lists = bytes_of(
            mem_must(arena_text(&i->arena, (const char *)lists.data, lists.size)), lists.size);
        i->spec.content_chunks = spec->content_chunks;
    }
}

/* A version that was imported before cluster version 20 lacks its run settings. For a layer,
 * they need the rights of a build key, since they affect the namespace's other functions. */
static void run_adopt(struct catalog_image *i, const struct image_spec *spec)
{
    if (i->spec.run_count == 0 && spec->run_count > 0 &&
        (!catalog_image_is_layer(i) || spec->build_keys.size > 0)) {
        struct image_spec copy = {};
        (void)mem_must(status_is_ok(image_spec_copy(&i->arena, spec, &copy)) ? i : nullptr);
        i->spec.run = copy.run;
        i->spec.run_count = copy.run_count;
    }
}

/* A key names only the layer that was last built from it. Putting an older layer again, which needs
 * fewer rights, then cannot bring that layer back. */
static void keys_move(struct image_table *t, struct catalog_image *to, struct bytes keys)
{
    for (struct catalog_image *i = t->images; i != nullptr && keys.size > 0; i = i->hh.next) {
        if (i != to &&
            (strcmp(i->spec.space, to->spec.space) != 0 || i->spec.build_keys.size == 0)) {
            continue;
        }
        uint8_t kept[sizeof i->keys];
        const struct bytes old = i->spec.build_keys;
        size_t size = i == to ? keys.size : 0;
        memcpy(kept, keys.data, size);
        for (size_t at = 0; at < old.size && size < sizeof kept; at += DIGEST_BYTES) {
            if (!has_key(keys, old.data + at)) {
                memcpy(kept + size, old.data + at, DIGEST_BYTES);
                size += DIGEST_BYTES;
            }
        }
        memcpy(i->keys, kept, size);
        i->spec.build_keys = bytes_of(i->keys, size);
    }
}

static struct status image_add(struct image_table *t, const struct state_image *from,
                               struct errmsg *msg)
{
    const struct image_spec *spec = from->spec;
    char ref[CATALOG_IMAGE_REF_BYTES] = "";
    TRY(image_spec_check(spec, msg));
    image_spec_ref(spec, ref);
    struct catalog_image *i;
    HASH_FIND_STR(t->images, ref, i);
    TRY(i == nullptr ? count_check(t, image_is_owned(spec), msg) : status_ok());
    if (i != nullptr) {
        HASH_DEL(t->images, i); /* Put again: it becomes the newest. */
        form_renew(i, spec);
        run_adopt(i, spec);
        i->spec.built = i->spec.built || spec->built; /* The digest proves that it is that file. */
    } else {
        i = mem_must(mem_zalloc(1, sizeof *i));
        memcpy(i->ref, ref, sizeof i->ref);
        i->pin = i->ref + (image_is_owned(spec) ? strlen(spec->space) + 1 : 0);
        struct status copied = image_spec_copy(&i->arena, spec, &i->spec);
        (void)mem_must(status_is_ok(copied) ? i : nullptr);
    }
    HASH_ADD_STR(t->images, ref, i);
    i->index = from->index;
    i->time_ms = from->time_ms;
    i->used_ms = from->used_ms;
    return status_ok();
}

static struct status parent_check(const struct image_table *t, const struct image_spec *s,
                                  struct errmsg *msg)
{
    const struct catalog_image *parent = images_parent(t, s);
    if (parent == nullptr ||
        (image_is_saved(&parent->spec) &&
         (!image_is_saved(s) || strcmp(s->saved_by, parent->spec.saved_by) != 0))) {
        return status_fail(msg, STATUS_NOT_FOUND, "below: there is no image %.150s",
                           s->below[s->below_count - 1].text);
    }
    return texts_equal(s->below, s->below_count - 1, parent->spec.below, parent->spec.below_count)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "below: differs from the layers of %s",
                             parent->pin);
}

bool images_need_fixed_lists(const struct catalog *c, const struct image_spec *spec)
{
    const bool is_layer = image_is_owned(spec) && layer_name_is(spec->name);
    const uint32_t optional_since = is_layer ? VERSION_20 : VERSION_21;
    return image_spec_omits_fixed(spec) && catalog_cluster_version(c) < optional_since;
}

struct status images_put_check(const struct catalog *c, const struct command_image_put *put,
                               struct errmsg *msg)
{
    const struct image_spec *spec = put->spec;
    char ref[CATALOG_IMAGE_REF_BYTES];
    TRY(image_spec_check(spec, msg));
    TRY(image_quota_size_check(c, spec, msg));
    if (catalog_cluster_version(c) < VERSION_20) {
        TRY(check_texts("env", spec->env, spec->env_count, IMAGE_ENV_MAX, msg));
    }
    if (images_need_fixed_lists(c, spec)) {
        const struct image_lists fixed = image_spec_fixed(spec);
        TRY(image_lists_check(&fixed, msg));
    }
    TRY(spec->below_count > 0 ? parent_check(&c->images, spec, msg) : status_ok());
    image_spec_ref(spec, ref);
    const struct catalog_image *known = images_find(&c->images, ref);
    if (known != nullptr &&
        (strcmp(known->spec.saved_by, image_is_saved(spec) ? spec->saved_by : "") != 0 ||
         !texts_equal(known->spec.below, known->spec.below_count, spec->below,
                      spec->below_count))) {
        return status_fail(msg, STATUS_EXISTS, "%s exists with another owner or other layers", ref);
    }
    return image_quota_check(c, spec, put->default_quota_bytes, msg);
}

struct status images_put(struct catalog *c, const struct command_image_put *put, struct errmsg *msg)
{
    const struct image_spec *spec = put->spec;
    char ref[CATALOG_IMAGE_REF_BYTES];
    TRY(images_put_check(c, put, msg));
    image_spec_ref(spec, ref);
    if (images_find(&c->images, ref) == nullptr) {
        image_quota_evict(c, spec, put->default_quota_bytes);
    } else if (image_is_saved(spec)) {
        return status_ok(); /* A repeated request must not undo a later save. */
    }
    struct catalog_image *replaced = images_find_saved(&c->images, spec);
    const struct catalog_image *parent = images_parent(&c->images, spec);
    struct image_spec stored = *spec;
    stored.with_secrets = spec->with_secrets || (parent != nullptr && parent->spec.with_secrets);
    const struct state_image record = {.spec = &stored, .index = c->index, .time_ms = c->time_ms};
    TRY(image_add(&c->images, &record, msg));
    keys_move(&c->images, images_find(&c->images, ref), spec->build_keys);
    if (replaced != nullptr) {
        replaced->spec.saved_name = "";
    }
    return status_ok();
}

static struct status saved_delete(struct catalog *c, const struct command_image_delete *m,
                                  struct errmsg *msg)
{
    struct name space, name;
    TRY(images_saved_name_parse(m->name, &space, &name, msg));
    const struct image_spec key = {
        .space = space.text, .saved_by = m->saved_by, .saved_name = name.text};
    struct catalog_image *i = images_find_saved(&c->images, &key);
    if (i == nullptr) {
        return images_unknown_saved(&key, msg);
    }
    if (m->if_expired && !catalog_image_has_expired(i, c->time_ms)) {
        return status_fail(msg, STATUS_CONFLICT, "the saved sandbox has not expired");
    }
    i->spec.saved_name = "";
    (void)image_uses_evict(c, "", 0);
    return status_ok();
}

static struct status unused_check(const struct catalog *c, const struct catalog_image *image,
                                  struct errmsg *msg)
{
    const char *user = images_user(c, image, false);
    if (user != nullptr) {
        return status_fail(msg, STATUS_CONFLICT,
                           "function %s uses image %s; first deploy the function with another "
                           "image, or delete it",
                           user, image->ref);
    }
    const struct job *hold = image_uses_hold(c, image);
    if (hold != nullptr) {
        return status_fail(msg, STATUS_CONFLICT,
                           "a sandbox or build step uses image %s; wait for it, or cancel it: skep "
                           "cancel --function %s",
                           image->ref, hold->function->name);
    }
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (i->spec.saved_name[0] != '\0' && image_needs(&c->images, i, image)) {
            return status_fail(
                msg, STATUS_CONFLICT,
                "a saved sandbox of function %s uses image %s; see skep saved list --in %s",
                i->spec.saved_from, image->ref, i->spec.space);
        }
    }
    return status_ok();
}

void images_remove_orphans(struct catalog *c)
{
    struct catalog_image *i, *next, *stack[IMAGE_STACK_MAX];
    HASH_ITER(hh, c->images.images, i, next) {
        if (images_stack(&c->images, i, stack) <= i->spec.below_count) {
            images_remove(c, i);
        }
    }
}

struct status images_delete(struct catalog *c, const struct command_image_delete *m,
                            struct errmsg *msg)
{
    struct image_ref ref;
    const struct catalog_image *any;
    if (m->saved_by != nullptr && m->saved_by[0] != '\0') {
        return saved_delete(c, m, msg);
    }
    TRY(catalog_cluster_version(c) < VERSION_10 ? plain_name_check(m->name, msg) : status_ok());
    TRY(images_resolve(&c->images, m->name, &any, msg));
    TRY(image_ref_parse(m->name, &ref, msg));
    struct catalog_image *i, *next;
    image_uses_mark(c, nullptr);
    for (i = c->images.images; i != nullptr; i = i->hh.next) {
        if (image_matches(i, &ref) && i->needed_ms == IMAGE_NEEDED_NOW) {
            TRY(unused_check(c, i, msg));
        }
    }
    HASH_ITER(hh, c->images.images, i, next) {
        if (image_matches(i, &ref)) {
            images_remove(c, i);
        }
    }
    images_remove_orphans(c);
    return status_ok();
}

static void unused_remove(struct catalog *c, const struct command_image_gc *gc)
{
    struct catalog_image *i, *next;
    image_uses_mark(c, nullptr);
    if (gc->grace_ms > 0 && catalog_cluster_version(c) >= VERSION_20) {
        image_uses_mark_recent_steps(c);
    }
    HASH_ITER(hh, c->images.images, i, next) {
        if (i->needed_ms != IMAGE_NEEDED_NOW && (catalog_image_is_layer(i) || !is_newest(i))) {
            images_remove(c, i);
        }
    }
}

struct status images_collect(struct catalog *c, const struct command_image_gc *gc)
{
    if (gc->chunks_only) {
        const bool caches = catalog_cluster_version(c) >= VERSION_20;
        (void)image_uses_evict(c, gc->evict_space != nullptr ? gc->evict_space : "",
                               caches ? gc->evict_bytes : UINT64_MAX);
    } else {
        unused_remove(c, gc);
    }
    c->images.collect_index = c->index;
    c->images.collect_before_ms = c->time_ms > gc->grace_ms ? c->time_ms - gc->grace_ms : 0;
    return status_ok();
}

void images_namespace_end(struct catalog *c, const char *space)
{
    struct catalog_image *i, *next;
    HASH_ITER(hh, c->images.images, i, next) {
        if (strcmp(i->spec.space, space) == 0) {
            image_remove(&c->images, i);
        }
    }
}

struct status images_export(const struct image_table *t, struct arena *a, struct state *out)
{
    out->collect_index = t->collect_index;
    out->collect_before_ms = t->collect_before_ms;
    out->images = arena_zalloc(a, HASH_COUNT(t->images), sizeof out->images[0]);
    if (out->images == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (struct catalog_image *i = t->images; i != nullptr; i = i->hh.next) {
        out->images[out->images_count++] = (struct state_image){
            .spec = &i->spec, .index = i->index, .time_ms = i->time_ms, .used_ms = i->used_ms};
    }
    return status_ok();
}

struct status images_import(struct image_table *t, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->images_count; i++) {
        TRY(image_add(t, &s->images[i], msg));
    }
    t->collect_index = s->collect_index;
    t->collect_before_ms = s->collect_before_ms;
    return status_ok();
}
