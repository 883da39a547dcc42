#include "cli/build/step_images.h"

#include "cli/build/base_image.h"
#include "cli/deploy/layer_upload.h"
#include "cli/deploy/space_check.h"
#include "cli/packages/base_pull.h"
#include "common/clock.h"
#include "common/function/image_ref.h"
#include "common/manifest/packages.h"
#include "common/mem.h"

#include <string.h>

enum { KEEP_MS = 2 * 60 * 1000 }; /* The cluster keeps an unused layer for 10 minutes. */

struct found_layer {
    char name[NAME_BYTES_MAX + 1 + IMAGE_REF_BYTES];
    uint64_t asked_ms;
    struct found_layer *next;
};

const struct image_spec step_image_planned = {.name = LAYER_STEP_NAME, .workdir = "", .space = ""};

const char *step_image_pin(struct arena *a, const struct image_spec *image)
{
    char *pin = mem_must(arena_zalloc(a, 1, IMAGE_REF_BYTES));
    if (image != nullptr) {
        image_ref_format(image->name, &image->digest, pin);
    }
    return pin;
}

static struct status row_decode(struct step_planning *p, const struct record *row,
                                const struct image_spec **out)
{
    const struct image_spec *image = deployment_image_decode(row, p->arena);
    if (image == nullptr) {
        return status_fail(p->msg, STATUS_UNSUPPORTED,
                           "cannot decode the configuration of the image %s",
                           record_value(row, "name"));
    }
    *out = image;
    return status_ok();
}

static struct status image_ask(struct step_planning *p, const char *name,
                               const struct image_spec **out)
{
    const struct query q = {.what = "image", .name = name, .after = "spec"};
    struct arena a = {};
    struct records r;
    struct status s = cli_records_query(p->deployment->client, q, &a, &r, p->msg);
    if (status_is_ok(s)) {
        s = r.rows_count > 0 && !record_is(r.rows, "incomplete", "true")
                ? row_decode(p, r.rows, out)
                : status_fail(p->msg, STATUS_CORRUPT,
                              "the cluster has lost data of image %s; import it again", name);
    }
    arena_close(&a);
    return s;
}

struct status step_image_find(struct step_planning *p, const char *name,
                              const struct image_spec **out)
{
    char own[NAME_BYTES_MAX + 1 + IMAGE_REF_BYTES];
    struct name space;
    qname_namespace(p->deployment->spec.name, &space);
    (void)snprintf(own, sizeof own, "%s/%s", space.text, name);
    const struct status s = image_ask(p, own, out);
    if (status_is_ok(s) && layer_name_is(name)) {
        struct deployment *d = p->deployment;
        struct found_layer *l = mem_must(arena_alloc(&d->arena, sizeof *l));
        *l = (struct found_layer){.asked_ms = clock_now_ms(clock_real()), .next = d->found};
        (void)snprintf(l->name, sizeof l->name, "%s/%s", space.text,
                       step_image_pin(p->arena, *out));
        d->found = l;
        space_keep(&(*out)->digest);
    }
    return s.code == STATUS_CORRUPT && layer_name_is(name) ? status_of(STATUS_NOT_FOUND) : s;
}

void step_images_keep(struct deployment *d)
{
    const uint64_t now_ms = clock_now_ms(clock_real());
    bool answers = true;
    for (struct found_layer *l = d->found; l != nullptr && answers; l = l->next) {
        if (now_ms >= l->asked_ms + KEEP_MS) {
            const struct query q = {.what = "image", .name = l->name};
            struct arena a = {};
            struct records r;
            struct errmsg ignored;
            answers = status_is_ok(cli_records_query(d->client, q, &a, &r, &ignored));
            l->asked_ms = now_ms;
            arena_close(&a);
        }
    }
}

/* The name of an image has no colon, so python:3.12 finds the image python-3.12. */
static struct status imported_find(struct step_planning *p, const char *reference,
                                   const struct image_spec **out)
{
    char *name = mem_must(arena_text(p->arena, reference, strlen(reference)));
    char *tag = name + strcspn(name, ":@");
    struct image_ref ref;
    struct name space;
    if (*tag == ':') {
        *tag = strcmp(tag, ":latest") == 0 ? '\0' : '-';
    }
    qname_namespace(p->deployment->spec.name, &space);
    if (!status_is_ok(image_ref_parse(name, &ref, nullptr)) ||
        (ref.space.text[0] != '\0' && strcmp(ref.space.text, space.text) != 0)) {
        return status_fail(p->msg, STATUS_NOT_FOUND, "namespace %s has no image %s", space.text,
                           reference);
    }
    const bool plain = ref.space.text[0] == '\0';
    const struct status s = plain ? step_image_find(p, name, out) : status_of(STATUS_NOT_FOUND);
    return s.code == STATUS_NOT_FOUND ? image_ask(p, name, out) : s;
}

static struct status layer_provide(struct step_planning *p, const struct deployment_layer *layer,
                                   const struct image_spec **out)
{
    const bool plans = p->deployment->cli->options.plan != 0;
    int code;
    if (!plans && !layer_upload_one(p->deployment, layer, &code)) {
        return status_fail(p->msg, STATUS_FAILED, "cannot upload the base image");
    }
    *out = &step_image_planned;
    const struct status s = step_image_find(p, layer->pin, out);
    return plans && s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

struct status step_image_resolve(struct step_planning *p, const char *reference,
                                 const struct image_spec **out)
{
    struct deployment *d = p->deployment;
    if (strncmp(reference, "skep:", strlen("skep:")) == 0) {
        return base_image_get(p, reference, out);
    }
    for (size_t i = 0; i < d->layers_count; i++) {
        if (strcmp(d->layers[i].pin, reference) == 0) {
            return layer_provide(p, &d->layers[i], out);
        }
    }
    if (!registry_reference_is(reference)) {
        const struct status s = imported_find(p, reference, out);
        if (s.code != STATUS_NOT_FOUND || strcmp(reference, d->spec.image) == 0) {
            return s; /* The key `image` names a registry only with docker://. */
        }
    }
    struct deployment_layer layer;
    TRY(status_prefix(p->msg, base_pull_run(d, reference, &layer, p->msg),
                      "%.160s is not among the cluster's images, and cannot be pulled", reference));
    return layer_provide(p, &layer, out);
}
