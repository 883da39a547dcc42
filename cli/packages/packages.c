#include "cli/packages/packages.h"

#include "cli/packages/layer_cache.h"
#include "cli/packages/lock_names.h"
#include "common/function/image_ref.h"
#include "common/manifest/packages.h"
#include "common/mem.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define LOCK_TITLE "# Written by skep deploy. Delete this file to resolve the packages again.\n"

struct job {
    const struct ecosystem *ecosystem;
    const struct text *list;
    size_t count;
    struct build build;
    const char *header;  /* of the lock file for the present inputs */
    const char *on_disk; /* the lock file; NULL: there is none */
    bool foreign;        /* another tool wrote the lock file, so it is used as it is */
};

/* ---- Lock files ---- */

static struct status lock_read(struct job *j)
{
    struct build *b = &j->build;
    struct digest digest;
    char hex[DIGEST_STRING_BYTES], *text = NULL;
    TRY(digest_of(&(struct bytes){b->inputs.data, b->inputs.size}, 1, &digest));
    digest_format(&digest, hex);
    j->header = j->ecosystem->tool_locks ? "" : build_text(b, LOCK_TITLE "# inputs: %s\n", hex);
    const struct status read = build_read(b, b->lock_name, &text);
    TRY(read.code == STATUS_NOT_FOUND ? status_ok() : read);
    j->on_disk = text;
    if (text != NULL && strncmp(text, j->header, strlen(j->header)) == 0) {
        const bool trusted = !b->unstable || b->project->locked || j->ecosystem->tool_locks;
        const char *lock = text + strlen(j->header);
        const bool stale =
            j->ecosystem->lock_is_stale != NULL && j->ecosystem->lock_is_stale(b, lock);
        b->lock = trusted && !stale ? lock : NULL;
    } else if (text != NULL && strstr(text, "Written by skep deploy") == NULL) {
        j->foreign = true;
        b->lock = text;
        (void)fprintf(stderr, "packages.%s: skep did not write %s, and installs it as it is\n",
                      j->ecosystem->name, b->lock_name);
    }
    return b->lock != NULL || !b->project->locked
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED, "%s is %s; deploy without --locked to write it",
                             b->lock_name, text == NULL ? "missing" : "out of date");
}

/* A read-only directory can still be deployed. Returns whether the file changed. */
static bool lock_write(struct job *j)
{
    struct build *b = &j->build;
    const char *text = build_text(b, "%s%s", j->header, b->lock);
    if (j->foreign || (j->on_disk != NULL && strcmp(text, j->on_disk) == 0)) {
        return false;
    }
    if (!status_is_ok(build_write(b, b->lock_name, text))) {
        (void)fprintf(stderr, "warning: cannot write %s\n", b->msg->text);
        return false;
    }
    (void)fprintf(stderr, "packages.%s: wrote %s\n", j->ecosystem->name, b->lock_name);
    return true;
}

/* ---- One layer ---- */

/* The tools create files by the umask, and the cell's user must be able to read them. */
static struct status install(struct job *j, const char **entry)
{
    struct build *b = &j->build;
    (void)fprintf(stderr, "packages.%s: %s with %s\n", j->ecosystem->name,
                  b->lock != NULL ? build_text(b, "installing %s", b->lock_name) : "resolving",
                  j->ecosystem->tool);
    const mode_t before = umask(022);
    const struct status installed = j->ecosystem->install(b);
    (void)umask(before);
    TRY(installed);
    (void)fprintf(stderr, "packages.%s: packing the layer\n", j->ecosystem->name);
    TRY(layer_cache_entry(b, j->ecosystem->name, entry));
    return layer_cache_put(b, *entry, j->ecosystem->keeps_tree);
}

static struct status layer_get(struct job *j, bool plan, struct deployment_layer *layer)
{
    struct build *b = &j->build;
    const char *entry = NULL;
    b->file = packages_file(j->list, j->count);
    for (size_t i = 0; b->file == NULL && i < j->count; i++) {
        words_add(b, &b->named, j->list[i].text);
    }
    TRY(j->ecosystem->inputs(b));
    TRY(lock_read(j));
    *layer = (struct deployment_layer){.kind = j->ecosystem->name,
                                       .tool = j->ecosystem->tool,
                                       .lock_name = b->lock_name,
                                       .locked = b->lock != NULL};
    TRY(b->lock != NULL ? layer_cache_entry(b, layer->kind, &entry) : status_ok());
    if ((entry == NULL || b->unstable || !layer_cache_find(b, entry, layer)) && !plan) {
        TRY(layer_cache_begin(b));
        const struct status built = install(j, &entry);
        layer_cache_end(b);
        TRY(built);
        if (!layer_cache_find(b, entry, layer)) {
            return status_fail(b->msg, STATUS_IO, "%s was removed during the build", entry);
        }
    }
    if (b->lock != NULL && j->ecosystem->announce != NULL) {
        j->ecosystem->announce(b, build_text(b, "%s/tree", entry));
    }
    return status_ok();
}

/* ---- All layers ---- */

/* The official Python images name their version. */
static void image_python_find(const struct deployment *d, struct build *b)
{
    static const char mark[] = "PYTHON_VERSION=";
    struct arena a = {0};
    const struct record *image = deployment_image_find(d, d->spec.image, &a);
    const char *found = image != NULL ? strstr(record_value(image, "env"), mark) : NULL;
    b->project->python_version =
        found != NULL ? build_python_version(b, found + strlen(mark)) : NULL;
    arena_close(&a);
}

static const char *text_keep(struct deployment *d, const char *text)
{
    return text == NULL ? NULL : mem_must(arena_text(&d->arena, text, strlen(text)));
}

static void layer_add(struct deployment *d, struct deployment_layer layer)
{
    char name[NAME_BYTES_MAX + 1], pin[IMAGE_REF_BYTES];
    (void)snprintf(name, sizeof name, LAYER_NAME_PREFIX "%s", layer.kind);
    image_ref_format(name, &layer.digest, pin);
    layer.name = text_keep(d, name);
    layer.pin = text_keep(d, pin);
    layer.folder = text_keep(d, layer.folder);
    layer.lock_name = text_keep(d, layer.lock_name);
    d->layers[d->layers_count++] = layer;
    if (layer_kind_find(layer.kind) == LAYER_KINDS) {
        d->spec.image = layer.pin;
    } else {
        d->spec.layers[d->spec.layers_count++] =
            (struct pair){.key = layer.kind, .value = layer.pin};
    }
}

/* Takes the layers of an earlier function with the same packages. False: there is none. */
static bool layers_share(struct deployment *d)
{
    const struct function_spec *specs = d->manifest.specs, *own = &specs[d->functions[d->at].place];
    for (const struct deployment_function *f = d->functions; f < d->functions + d->at; f++) {
        bool same = true;
        for (enum package_set set = 0; set < PACKAGE_SETS; set++) {
            same = same && package_set_equals(&specs[f->place], own, set);
        }
        for (size_t i = 0; same && i < f->layers_count; i++) {
            layer_add(d, f->layers[i]);
        }
        if (same) {
            return true;
        }
    }
    return false;
}

/* CUDA builds also run without a GPU, so functions with one environment still share its layer. */
static bool conda_serves_gpu(const struct deployment *d)
{
    const struct function_spec *specs = d->manifest.specs, *own = &specs[d->functions[d->at].place];
    for (size_t i = 0; i < d->manifest.count; i++) {
        if (specs[i].gpu_count > 0 && package_set_equals(&specs[i], own, SET_CONDA)) {
            return true;
        }
    }
    return false;
}

static struct status all_build(struct deployment *d, struct project *p, struct errmsg *msg)
{
    const struct function_spec *s = &d->spec;
    struct job jobs[PACKAGE_SETS] = {[SET_DEBIAN] = {.ecosystem = &ecosystem_debian},
                                     [SET_CONDA] = {.ecosystem = &ecosystem_conda},
                                     [SET_PIP] = {.ecosystem = &ecosystem_pip},
                                     [SET_NPM] = {.ecosystem = &ecosystem_npm}};
    _Static_assert((int)PACKAGE_SETS == (int)DEPLOYMENT_LAYERS_MAX, "each set is a layer");
    const bool plan = d->cli->options.plan != 0;
    bool written = false;
    if (s->image[0] != '\0') {
        image_python_find(d, &(struct build){.project = p});
    }
    d->spec.layers = mem_must(arena_zalloc(&d->arena, LAYER_KINDS, sizeof *d->spec.layers));
    if (layers_share(d)) {
        return status_ok();
    }
    for (struct job *j = jobs; j < jobs + DEPLOYMENT_LAYERS_MAX; j++) {
        struct deployment_layer layer = {0};
        const enum package_set set = (enum package_set)(j - jobs);
        j->list = package_set_list(s, set, &j->count);
        if (j->count == 0 && (j->ecosystem != &ecosystem_pip || p->conda_pip.count == 0)) {
            continue;
        }
        j->build = (struct build){.project = p, .msg = msg};
        j->build.lock_name = lock_name_of(&j->build, &d->manifest, d->functions[d->at].place, set);
        const struct status got = layer_get(j, plan, &layer);
        buffer_close(&j->build.inputs);
        TRY(status_prefix(msg, got, "packages.%s", j->ecosystem->name));
        layer_add(d, layer);
    }
    for (struct job *j = jobs; j < jobs + DEPLOYMENT_LAYERS_MAX && !plan; j++) {
        written = (j->build.lock != NULL && lock_write(j)) || written;
    }
    return written ? deployment_pack(d, msg) : status_ok();
}

bool packages_build(struct deployment *d, int *code)
{
    struct errmsg msg = {.text = ""};
    char folder[PATH_MAX];
    struct project p = {.arena = {.bytes_max = SIZE_MAX / 2},
                        .spec = &d->spec,
                        .folder = folder,
                        .conda_gpu = conda_serves_gpu(d),
                        .locked = d->cli->options.locked != 0};
    struct status s;
    if (!packages_are_named(&d->spec)) {
        return true;
    }
    if (deployment_cluster_is_older(d, LAYERS_VERSION)) {
        s = status_fail(&msg, STATUS_UNSUPPORTED,
                        "packages needs cluster version %d; see skep cluster finalize",
                        LAYERS_VERSION);
    } else if (realpath(d->folder, folder) == NULL) {
        s = status_fail(&msg, STATUS_IO, "%s: %s", d->folder, strerror(errno));
    } else {
        s = all_build(d, &p, &msg);
    }
    arena_close(&p.arena);
    if (!status_is_ok(s)) {
        s = d->manifest.several ? status_prefix(&msg, s, "functions.%s", d->spec.name) : s;
        *code = cli_fail(s, msg.text);
        *code = *code == CLI_DENIED ? CLI_FAILED : *code;
    }
    return status_is_ok(s);
}
