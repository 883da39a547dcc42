#include "scheduler/core/scaling/start_order.h"

#include "common/manifest/web.h"
#include "proto/prefetch.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/hold_options.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/log_owners.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/egress_ceiling.h"
#include "scheduler/state/log_export.h"

/* The agent needs the function's own settings, not those that holds are scheduled by. */
static struct function_spec spec_to_start(const struct instance *i)
{
    const struct function_state *f = i->function;
    const struct revision_state *side =
        f->base != nullptr ? revision_state_find(f->base, &i->side->id) : i->side;
    struct function_spec spec = side->revision->spec;
    if (f->hold == HOLD_EXEC) {
        spec.concurrency = HOLD_EXEC_CALLS;
        spec.timeout_ms = HOLD_EXEC_CALL_MS;
        spec.web_connections = spec.batch_max = 0;
        spec.batch_wait_ms = 0;
        spec.snapshot = "";
        spec.terminal = true;
    }
    if (spec.egress_optional && !i->node->egress) {
        spec.egress_count = 0;
    }
    return spec;
}

/* The ceiling may have been lowered since the deploy. */
static void egress_limit(const struct core *c, struct arena *a, struct function_spec *spec)
{
    if (spec->egress_count == 0) {
        return;
    }
    struct setting_egress *granted = mem_must(arena_alloc(a, sizeof *granted));
    egress_ceiling_grant(&c->catalog, spec, nullptr, granted);
    spec->egress = mem_must(arena_zalloc(a, granted->count + 1, sizeof *spec->egress));
    spec->egress_count = granted->count;
    spec->egress_optional = spec->egress_optional && granted->count > 0;
    for (size_t k = 0; k < granted->count; k++) {
        spec->egress[k].text = granted->rules[k];
    }
}

/* What an agent needs to fetch and mount the image. */
static struct image_spec file_of(const struct catalog_image *image)
{
    const struct image_spec *s = &image->spec;
    return (struct image_spec){.name = s->name,
                               .digest = s->digest,
                               .bytes = s->bytes,
                               .lists = s->lists,
                               .content_lists = s->content_lists,
                               .content_chunks = s->content_chunks,
                               .run = s->run,
                               .run_count = s->run_count};
}

static void below_add(struct core *c, const struct instance *i, const struct catalog_image *top,
                      struct arena *a, struct start *s)
{
    struct catalog_image *stack[IMAGE_STACK_MAX];
    const size_t count = images_stack(&c->catalog.images, top, stack);
    s->image_below = mem_must(arena_zalloc(a, count, sizeof *s->image_below));
    s->image_below_sources = mem_must(arena_zalloc(a, count, sizeof *s->image_below_sources));
    s->image_below_count = s->image_below_sources_count = count - 1;
    for (size_t k = 0; k < count - 1; k++) {
        s->image_below[k] = file_of(stack[k]);
        /* A node that has the top has the whole stack. */
        (void)node_image_source(c, i->node, s->spec->image, i->id.low + k,
                                &s->image_below_sources[k]);
    }
}

/* Finds the image in s->mount_images, or appends it. */
static struct image_spec *mount_image_get(struct start *s, const struct catalog_image *image)
{
    size_t at = 0;
    while (at < s->mount_images_count &&
           digest_compare(&s->mount_images[at].digest, &image->spec.digest) != 0) {
        at++;
    }
    if (at == s->mount_images_count) {
        s->mount_images[s->mount_images_count++] = file_of(image);
    }
    return &s->mount_images[at];
}

static void mount_images_add(const struct core *c, struct arena *a, struct start *s)
{
    s->mount_images =
        mem_must(arena_zalloc(a, s->mounts_count * IMAGE_STACK_MAX, sizeof *s->mount_images));
    for (size_t n = 0; n < s->mounts_count; n++) {
        struct catalog_image *stack[IMAGE_STACK_MAX];
        const struct catalog_image *top =
            images_find_pinned(&c->catalog.images, s->spec->name, s->mounts[n].image);
        if (top == nullptr) {
            continue;
        }
        for (size_t k = images_stack(&c->catalog.images, top, stack); k > 0; k--) {
            (void)mount_image_get(s, stack[k - 1]);
        }
        struct image_spec *sent = mount_image_get(s, top);
        sent->below = top->spec.below;
        sent->below_count = top->spec.below_count;
    }
}

void start_order_send(struct core *c, struct instance *i, struct text *gpus)
{
    const struct catalog_revision *r = i->side->revision;
    struct function_spec spec = spec_to_start(i);
    struct arena a = {};
    const struct hold_choice choice = hold_choice_of(c, i->dedicated, &a);
    hold_choice_apply(&choice, &a, &spec);
    egress_limit(c, &a, &spec);
    struct image_spec workdir =
        choice.workdir != nullptr ? choice.workdir->spec : (struct image_spec){};
    struct pair sources[SNAPSHOT_SOURCES_MAX], image_source;
    struct secret_value secrets[MANIFEST_SECRETS_MAX];
    const struct catalog_image *image =
        images_find_pinned(&c->catalog.images, spec.name, spec.image);
    struct image_spec layers[LAYERS_MAX] = {};
    struct pair layer_sources[LAYERS_MAX] = {};
    const size_t layers_count = spec.layers_count < LAYERS_MAX ? spec.layers_count : LAYERS_MAX;
    for (size_t k = 0; k < layers_count; k++) {
        const char *pin = spec.layers[k].value;
        const struct catalog_image *layer = images_find_pinned(&c->catalog.images, spec.name, pin);
        layers[k] = layer == nullptr ? layers[k] : layer->spec;
        (void)node_image_source(c, i->node, node_layer_pin(&spec, k), i->id.low, &layer_sources[k]);
    }
    const bool runs_image = image != nullptr && spec_runs_entrypoint(&spec);
    struct message m = {
        .type = MESSAGE_START,
        .term = c->term,
        .start = {.instance = i->id,
                  .revision = r->id,
                  .spec = &spec,
                  .hold = i->function->hold,
                  .dedicated = choice.owner != nullptr,
                  .mounts = choice.options.mounts,
                  .mounts_count = choice.options.mounts_count,
                  .saved_workdir = &workdir,
                  .saved_workdir_count = choice.workdir != nullptr,
                  .namespace_ms = namespace_created_ms(c, spec.name),
                  .journal = log_export_applies(&c->catalog, &spec),
                  .disk_shared = namespaces_are_shared(c),
                  .restarted_ms = i->restarted_ms,
                  .image_lists = image == nullptr ? (struct bytes){} : image->spec.lists,
                  .image_bytes = image == nullptr ? 0 : image->spec.bytes,
                  .image_content_lists =
                      image == nullptr ? (struct bytes){} : image->spec.content_lists,
                  .image_content_chunks = image == nullptr ? 0 : image->spec.content_chunks,
                  .image_env = image == nullptr ? nullptr : image->spec.env,
                  .image_env_count = image == nullptr ? 0 : image->spec.env_count,
                  .image_run = image == nullptr ? nullptr : image->spec.run,
                  .image_run_count = image == nullptr ? 0 : image->spec.run_count,
                  .image_workdir = image == nullptr ? "" : image->spec.workdir,
                  .image_entrypoint = runs_image ? image->spec.entrypoint : nullptr,
                  .image_entrypoint_count = runs_image ? image->spec.entrypoint_count : 0,
                  .layers = layers,
                  .layers_count = layers_count,
                  .layer_sources = layer_sources,
                  .layer_sources_count = layers_count,
                  .secrets = secrets,
                  .secrets_count = secret_updates_start(c, i, secrets),
                  .gpus = gpus,
                  .gpus_count = spec.gpu_count,
                  .sources = sources,
                  .sources_count = node_snapshot_sources(c, i->node, r, i->id.low, sources),
                  .image_sources = &image_source,
                  .image_sources_count =
                      node_image_source(c, i->node, spec.image, i->id.low, &image_source)}};
    if (image != nullptr && image->spec.below_count > 0) {
        below_add(c, i, image, &a, &m.start);
    }
    if (m.start.mounts_count > 0) {
        mount_images_add(c, &a, &m.start);
    }
    c->env.send(c->env.data, i->node->peer, &m);
    arena_close(&a);
}

void start_order_prefetch(struct core *c, struct node *n, const struct catalog_revision *r,
                          uint64_t turn)
{
    const struct function_spec *spec = &r->spec;
    struct image_spec files[SPEC_IMAGES_MAX];
    struct pair sources[SPEC_IMAGES_MAX] = {};
    size_t count = 0;
    const struct catalog_image *root =
        images_find_pinned(&c->catalog.images, spec->name, spec->image);
    if (root != nullptr) {
        struct catalog_image *stack[IMAGE_STACK_MAX];
        for (const size_t depth = images_stack(&c->catalog.images, root, stack); count < depth;
             count++) {
            files[count] = file_of(stack[count]);
            (void)node_image_source(c, n, spec->image, turn, &sources[count]);
        }
    }
    for (size_t k = 0; k < spec->layers_count && k < LAYERS_MAX; k++) {
        const struct catalog_image *layer =
            images_find_pinned(&c->catalog.images, spec->name, spec->layers[k].value);
        if (layer != nullptr) {
            files[count] = file_of(layer);
            (void)node_image_source(c, n, node_layer_pin(spec, k), turn, &sources[count]);
            count++;
        }
    }
    const struct message m = {.type = MESSAGE_PREFETCH,
                              .term = c->term,
                              .prefetch = {.revision = r->id,
                                           .function = spec->name,
                                           .hold_ms = PREFETCH_HOLD_MS_MAX,
                                           .images = files,
                                           .images_count = count,
                                           .sources = sources,
                                           .sources_count = count,
                                           .chunks = spec->chunks,
                                           .disk_shared = namespaces_are_shared(c)}};
    c->env.send(c->env.data, n->peer, &m);
}
