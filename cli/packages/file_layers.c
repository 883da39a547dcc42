#include "cli/packages/file_layers.h"

#include "cli/common/builder_files.h"
#include "cli/common/large_files.h"
#include "cli/deploy/code_split.h"
#include "cli/deploy/deploy_plan.h"
#include "cli/deploy/deployment_set.h"
#include "cli/image/beneath.h"
#include "cli/packages/ecosystems.h"
#include "cli/packages/layer_cache.h"
#include "cli/packages/layer_stack.h"
#include "common/cleanup.h"
#include "common/host_programs.h"
#include "common/manifest/packages.h"
#include "common/mem.h"
#include "common/store/digest.h"
#include "common/store/image_name.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

bool file_layers_are_used(const struct deployment *d)
{
    size_t folders;
    (void)package_set_list(&d->spec, SET_FILES, &folders);
    bool used = folders > 0;
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        used = used || code_split_is_large(d, e);
    }
    return used;
}

/* ---- The layers ---- */

static struct status entries_digest(struct build *b, const char *top, struct digester *all)
{
    const struct deployment *d = b->project->deployment;
    uint64_t bytes = 0;
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        char hex[DIGEST_STRING_BYTES] = "";
        if (!code_split_is_within(e->path, top, strlen(top))) {
            continue;
        }
        if ((bytes += e->size) > IMAGE_BYTES_MAX) {
            return package_fail(b->msg, STATUS_LIMIT, top, LARGE_FILE_REFUSAL);
        }
        if (S_ISREG(e->mode) && deployment_runs(d, e)) {
            return package_fail(b->msg, STATUS_INVALID, e->path,
                                "a handler cannot be in a directory of packages.models");
        }
        TRY(S_ISREG(e->mode) ? large_file_digest(&d->code->files, e, hex, b->msg) : status_ok());
        const char *text = build_text(b, "%s\n%o %d %s", e->path, e->mode & S_IFMT,
                                      (e->mode & 0111) != 0, e->target != NULL ? e->target : hex);
        TRY(digester_add(all, bytes_of(text, strlen(text) + 1)));
    }
    return status_ok();
}

/* b->wanted gets the path of each layer, and b->options its identity. */
static struct status top_add(struct build *b, const char *top)
{
    struct digester all = {0};
    struct digest digest;
    char hex[DIGEST_STRING_BYTES];
    struct status s = entries_digest(b, top, &all);
    s = status_is_ok(s) ? digester_finish(&all, &digest) : s;
    digester_close(&all);
    TRY(s);
    digest_format(&digest, hex);
    words_add(b, &b->wanted, build_text(b, "%s", top));
    words_add(b, &b->options, build_text(b, "%s", hex));
    build_input(b, hex);
    return status_ok();
}

static int by_size(const void *a, const void *b)
{
    const struct package_entry *x = a, *y = b;
    return x->size != y->size ? (x->size < y->size ? 1 : -1) : strcmp(x->path, y->path);
}

static struct status files_inputs(struct build *b)
{
    const struct deployment *d = b->project->deployment;
    AUTO_FREE struct package_entry *large =
        mem_must(mem_zalloc(d->code->files.count + 1, sizeof *large));
    size_t count = 0;
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        if (S_ISDIR(e->mode) && code_split_is_model_of(&d->spec, e->path) &&
            !code_split_is_model_of(&d->spec, build_home(b, e->path))) {
            TRY(top_add(b, e->path));
        } else if (code_split_is_large(d, e)) {
            large[count++] = *e;
        }
    }
    qsort(large, count, sizeof *large, by_size);
    for (size_t i = 0; i < count; i++) {
        TRY(top_add(b, large[i].path));
    }
    return status_ok();
}

static void parts_add(struct build *b)
{
    for (size_t i = 0; i < b->wanted.count; i++) {
        build_part_add(b, b->wanted.items[i], b->options.items[i], b->wanted.items[i]);
    }
}

static struct status files_install(struct build *b)
{
    parts_add(b);
    return mkdir(b->tree, 0755) == 0 ? status_ok() : build_file_fail(b, b->tree);
}

/* Returns whether any file of the layer is withheld. */
static bool top_need(const struct deployment *d, const char *top)
{
    bool lacks = false;
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        if (code_split_is_within(e->path, top, strlen(top)) && code_split_is_withheld(d, e)) {
            builder_result_need_file(e->path);
            lacks = true;
        }
    }
    return lacks;
}

static struct status entry_make(struct build *b, const struct package_entry *e, int tree)
{
    const char *name;
    AUTO_CLOSE int parent = beneath_parent(tree, e->path, true, &name);
    if (parent >= 0 && S_ISREG(e->mode)) {
        return layer_cache_borrow(b, e, parent, name);
    }
    return parent >= 0 && (e->target != NULL ? symlinkat(e->target, parent, name)
                                             : mkdirat(parent, name, 0755)) == 0
               ? status_ok()
               : build_file_fail(b, e->path);
}

static struct status files_part_make(struct build *b, const char *top, const char *tree)
{
    const struct deployment *d = b->project->deployment;
    if (top_need(d, top)) { /* Its layer was collected since the last run. */
        builder_rerun(NULL, BUILDER_BUILD);
    }
    AUTO_CLOSE int root = open(tree, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        TRY(code_split_is_within(e->path, top, strlen(top)) ? entry_make(b, e, root) : status_ok());
    }
    return status_ok();
}

const struct ecosystem ecosystem_files = {.name = "files",
                                          .tool = "mkfs.erofs",
                                          .runs_no_tool = true,
                                          .inputs = files_inputs,
                                          .install = files_install,
                                          .part_make = files_part_make};

/* ---- Before the builds ---- */

static struct status folder_check(const struct deployment *d, const char *entry, struct errmsg *msg)
{
    size_t size, files = 0;
    const char *folder = packages_model_folder(entry, &size);
    if (folder == NULL) {
        return status_ok();
    }
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        files += code_split_is_within(e->path, folder, size) && e->path[size] == '/' &&
                 !S_ISDIR(e->mode);
    }
    return files > 0 ? status_ok()
                     : status_fail(msg, STATUS_INVALID,
                                   "packages.models: %s is not a directory with files, or is a "
                                   "link, or " IGNORE_FILE " excludes it",
                                   entry);
}

static struct status machine_check(struct build *b, uint64_t bytes)
{
    char own[PATH_MAX];
    struct statvfs disk;
    const bool packs = deployment_cluster_is_older(b->project->deployment, IMAGE_NAME_VERSION);
    if (packs) {
        TRY(build_need_tool(b, host_mkfs_erofs(own), "Debian has it in erofs-utils"));
    }
    if (builder_own() != BUILDER_NONE) {
        return status_ok();
    }
    TRY(layer_cache_begin(b));
    const bool full =
        packs && statvfs(b->work, &disk) == 0 && disk.f_bavail * disk.f_frsize < 3 * bytes;
    layer_cache_end();
    return full ? status_fail(b->msg, STATUS_LIMIT, "the disk of your cache is nearly full")
                : status_ok();
}

/* bytes: of the large files; 0 if the code cannot hold them, so only the version counts. */
static struct status layers_check(const struct deployment *d, struct build *b, uint64_t bytes)
{
    if (deployment_cluster_is_older(d, LAYER_STACKS_VERSION)) {
        return status_fail(b->msg, STATUS_UNSUPPORTED, "their layers need cluster version %d",
                           LAYER_STACKS_VERSION);
    }
    for (size_t i = 0; i < d->functions_count && bytes > 0; i++) {
        TRY(deploy_plan_files_check(d, i == d->at ? &d->spec : &d->functions[i].spec, bytes,
                                    b->msg));
    }
    return bytes > 0 ? machine_check(b, bytes) : status_ok();
}

static struct status large_files_place(struct deployment *d, struct project *p, struct errmsg *msg)
{
    struct errmsg why = {.text = ""};
    uint64_t bytes = 0;
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        bytes += code_split_is_large(d, e) ? e->size : 0;
    }
    const bool fit = d->code->package.size + bytes <= PACKAGE_BYTES_MAX;
    struct build b = {.project = p, .ecosystem = &ecosystem_files, .msg = &why};
    if (bytes == 0 || status_is_ok(layers_check(d, &b, fit ? bytes : 0))) {
        return status_ok();
    }
    (void)fprintf(stderr, "note: large files are sent with the code: %s\n", why.text);
    if (builder_own() != BUILDER_NONE) {
        (void)builder_result_set("needs_one_archive", json_true());
        builder_rerun(NULL, BUILDER_DEPLOY);
    }
    d->keeps_large_files = true;
    return deployment_pack(d, msg);
}

/* A package tool may read any file outside the models, such as a wheel or a credential helper. */
static struct status needs_note(const struct deployment *d, struct project *p, struct errmsg *msg)
{
    const struct function_spec *f = &d->spec;
    const bool installs =
        f->packages_python_count + f->packages_conda_count + f->packages_npm_count > 0 ||
        f->image_source_count > 0;
    struct build b;
    ecosystem_begin(&b, p, SET_FILES, msg);
    const struct status s = ecosystem_read(&b);
    parts_add(&b);
    for (const struct build_part *part = b.parts; part != NULL && part < b.parts + b.parts_count;
         part++) {
        if ((installs && !code_split_is_model(d, part->recipe)) ||
            !layer_stack_has_part(d, &b, part)) {
            (void)top_need(d, part->recipe);
        }
    }
    ecosystem_end(&b);
    return s;
}

static struct status functions_prepare(struct deployment *d, struct project *p, struct errmsg *msg)
{
    for (size_t at = 0; at < d->functions_count; at++) {
        deployment_select(d, at);
        for (size_t i = 0; i < d->spec.packages_models_count; i++) {
            TRY(folder_check(d, d->spec.packages_models[i].text, msg));
        }
        TRY(builder_own() == BUILDER_DEPLOY ? needs_note(d, p, msg) : status_ok());
    }
    deployment_select(d, 0);
    return status_ok();
}

struct status file_layers_prepare(struct deployment *d, struct errmsg *msg)
{
    struct project p = {
        .arena = {.bytes_max = SIZE_MAX / 2}, .spec = &d->spec, .folder = ".", .deployment = d};
    struct status s = large_files_place(d, &p, msg);
    s = status_is_ok(s) ? functions_prepare(d, &p, msg) : s;
    arena_close(&p.arena);
    return s;
}
