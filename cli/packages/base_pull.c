#include "cli/packages/base_pull.h"

#include "cli/packages/ecosystems.h"
#include "cli/packages/layer_stack.h"
#include "cli/packages/lock_file.h"
#include "cli/packages/registry.h"
#include "common/function/image_ref.h"
#include "common/manifest/packages.h"
#include "common/mem.h"

#include <string.h>

static const char *lock_name_make(struct build *b, const char *reference)
{
    char *name = build_text(b, "image.%.200s.lock", reference + strlen(REGISTRY_SCHEME));
    for (char *at; (at = strpbrk(name, "/:")) != NULL;) {
        *at = *at == '/' ? '_' : '-';
    }
    return name;
}

static struct status layer_get(struct deployment *d, struct build *b, const char *reference,
                               struct deployment_layer *layer)
{
    const bool pinned = strchr(reference, '@') != NULL;
    TRY(status_prefix(b->msg, registry_reference_check(reference, b->msg), "the reference"));
    b->lock_name = lock_name_make(b, reference);
    b->project->locked = d->cli->options.locked != 0 && !pinned;
    TRY(ecosystem_read(b));
    TRY(pinned ? registry_lock_make(b) : status_ok());
    TRY(b->lock != NULL ? layer_stack_find(d, b, layer) : status_ok());
    if (d->cli->options.plan != 0) {
        return status_ok();
    }
    TRY(digest_is_zero(&layer->digest) ? layer_stack_build(d, b, SET_IMAGE, layer) : status_ok());
    return !pinned && lock_file_write(b) ? deployment_pack(d, b->msg) : status_ok();
}

struct status base_pull_run(struct deployment *d, const char *reference,
                            struct deployment_layer *out, struct errmsg *msg)
{
    struct text source;
    const struct function_spec spec = {.image_source = &source, .image_source_count = 1};
    struct project p = {.spec = &spec, .deployment = d};
    struct build b = {.project = &p};
    p.folder = build_text(&b, "%s", d->code->files.path);
    source.text =
        build_text(&b, "%s%s", registry_reference_is(reference) ? "" : REGISTRY_SCHEME, reference);
    ecosystem_begin(&b, &p, SET_IMAGE, msg);
    *out = (struct deployment_layer){
        .kind = b.ecosystem->name, .tool = b.ecosystem->tool, .name = PACKAGES_REGISTRY_IMAGE};
    const struct status s = layer_get(d, &b, source.text, out);
    char *pin = mem_must(arena_alloc(&d->arena, IMAGE_REF_BYTES));
    image_ref_format(out->name, &out->digest, pin);
    out->pin = pin;
    if (out->folder != NULL) {
        out->folder = mem_must(arena_text(&d->arena, out->folder, strlen(out->folder)));
    }
    ecosystem_end(&b);
    arena_close(&p.arena);
    return s;
}
