/* Models of the Hugging Face Hub, in the layout of its cache. model_lock.h describes the lock.
 *
 * The layers of a split model have its large files as blobs/SHA256, and its first layer links them
 * into snapshots/COMMIT. So a new commit keeps the layers whose weights have not changed.
 *
 * programs/hub_model.py chooses and downloads the files. A token reaches it only through the
 * environment, or through the files of the hub's client. */
#include "cli/common/programs.h"
#include "cli/packages/model_lock.h"
#include "cli/packages/parts.h"
#include "cli/packages/uv.h"
#include "cli/packages/weight_split.h"
#include "common/manifest/packages.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CLIENT "huggingface_hub>=0.34,<3"

static const char *text_before(struct build *b, const char *text, const char *ends)
{
    return build_text(b, "%.*s", (int)strcspn(text, ends), text);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static struct status models_inputs(struct build *b)
{
    struct words names = {};
    qsort(b->named.items, b->named.count, sizeof *b->named.items, by_text);
    for (size_t i = 0, size; i < b->named.count; i++) {
        const char *entry = b->named.items[i], *name = text_before(b, entry, "@ ");
        struct stat st;
        if (packages_model_folder(entry, &size) != nullptr) {
            continue;
        }
        if (words_have(&names, name)) {
            return status_fail(b->msg, STATUS_INVALID,
                               "%s is listed twice; write all its patterns in one entry", name);
        }
        if (strcmp(entry, name) == 0 && stat(build_path(b, name), &st) == 0 &&
            S_ISDIR(st.st_mode)) {
            return status_fail(b->msg, STATUS_INVALID,
                               "%s is also a directory; write ./%s for that, or %s@main for the "
                               "hub's model",
                               name, name, name);
        }
        words_add(b, &names, name);
        words_add(b, &b->wanted, entry);
        build_input(b, entry);
    }
    return status_ok();
}

static struct status models_lock_check(struct build *b)
{
    for (size_t i = 0; i < b->wanted.count; i++) {
        struct model_section section;
        if (!model_lock_find(b, b->lock, b->wanted.items[i], &section)) {
            return status_fail(b->msg, STATUS_INVALID, "%s does not pin %s; delete the file",
                               b->lock_name, b->wanted.items[i]);
        }
    }
    return status_ok();
}

/* ---- The hub's client ---- */

/* tree: NULL except for the step `fetch`. */
static struct status client_run(struct build *b, const char *step, const char *section,
                                const char *tree)
{
    const char *client = build_text(b, "%s/client", b->work);
    struct words command = {};
    char *error = nullptr;
    TRY(access(client, F_OK) == 0 ? status_ok()
                                  : status_prefix(b->msg, uv_install_tool(b, client, WORDS(CLIENT)),
                                                  "install the hub's client"));
    TRY(build_write(b, build_text(b, "%s/section", b->work), section));
    WORDS_ADD(b, &command, uv_host_python(b), "-I", "-S", "-X", "utf8", "-c", program_hub_model,
              client, step, tree);
    const struct status s = build_run(b, "the hub's client", b->work, &command);
    const char *reason = build_text(b, "%s/error", b->work);
    if (status_is_ok(s) || access(reason, F_OK) != 0) {
        return s;
    }
    TRY(build_read(b, reason, &error));
    return status_fail(b->msg, STATUS_FAILED, "%s", error);
}

/* A model keeps its commit and its digests when its patterns or other entries change. */
static const char *section_begin(struct build *b, const char *entry)
{
    const char *source = text_before(b, entry, " ");
    const char *commit = model_lock_commit(b, b->outdated, source);
    return commit == nullptr ? build_text(b, "%s\n", entry)
                             : build_text(b, "%s\n  commit %s\n%s", entry, commit,
                                          model_lock_contents(b, b->outdated, source));
}

/* Adds to the known lines what they lack. */
static struct status section_resolve(struct build *b, const char *entry, const char *known,
                                     struct model_section *out)
{
    char *text = nullptr;
    TRY(client_run(b, "resolve", known, nullptr));
    TRY(build_read(b, build_text(b, "%s/section", b->work), &text));
    if (!model_lock_find(b, text, entry, out) || !model_lock_is_complete(out)) {
        return status_fail(b->msg, STATUS_FAILED, "%s: the hub's list of files is invalid", entry);
    }
    return status_ok();
}

static struct status models_part_make(struct build *b, const char *recipe, const char *tree)
{
    return client_run(b, "fetch", recipe, tree);
}

/* ---- The layers ---- */

static void whole_add(struct build *b, const char *entry, const struct model_section *section)
{
    const char *recipe =
        build_text(b, "%s%s", text_before(b, entry, " "), strchr(section->text, '\n'));
    uint64_t bytes = 0;
    for (size_t i = 0; i < section->count; i++) {
        bytes += section->files[i].bytes;
    }
    build_part_add(b, text_before(b, entry, "@ "), recipe, recipe)->bytes = bytes;
}

/* Adds a line of that kind, and the file's `content` line. */
static void recipe_add(struct build *b, struct words *recipe, const char *kind,
                       const struct model_file *file)
{
    words_add(b, recipe,
              build_text(b, "  %s %s\n  content %" PRIu64 " %s %s", kind, file->path, file->bytes,
                         file->sha256, file->path));
}

/* An ONNX loader may refuse external data behind a link that leaves the graph's directory. */
static bool may_be_blob(const struct model_file *file)
{
    return strstr(file->path, ".onnx") == nullptr;
}

/* A layer with other files than blobs depends on the commit. */
static void layer_add(struct build *b, const char *entry, const struct model_section *section,
                      const struct weight_model *split, size_t layer)
{
    const char *name = text_before(b, entry, "@ ");
    struct words recipe = {}, blobs = {};
    bool has_only_blobs = layer > 0;
    uint64_t bytes = 0;
    words_add(b, &recipe,
              build_text(b, "%s\n  commit %s", text_before(b, entry, " "), section->commit));
    for (size_t i = 0; i < section->count; i++) {
        const struct model_file *file = &section->files[i];
        const bool is_blob = split->files[i].layer > 0 && may_be_blob(file);
        if (split->files[i].layer != layer) {
            if (is_blob && layer == 0) {
                recipe_add(b, &recipe, "link", file);
            }
        } else if (!is_blob) {
            recipe_add(b, &recipe, "file", file);
            bytes += file->bytes;
            has_only_blobs = false;
        } else if (!words_have(&blobs, file->sha256)) {
            recipe_add(b, &recipe, "blob", file);
            bytes += file->bytes;
            words_add(b, &blobs, file->sha256);
        }
    }
    const char *text = words_join(b, &recipe), *identity = text;
    if (has_only_blobs) {
        identity = build_text(b, "blobs of %s\n%s", name, words_join(b, &blobs));
    }
    build_part_add(b, name, identity, text)->bytes = bytes;
}

static void parts_add(struct build *b, const struct model_section *sections)
{
    struct arena *arena = &b->project->arena;
    struct weight_model *split = mem_must(arena_zalloc(arena, b->wanted.count + 1, sizeof *split));
    for (size_t i = 0; i < b->wanted.count; i++) {
        split[i].count = sections[i].count;
        split[i].files = mem_must(arena_zalloc(arena, split[i].count, sizeof *split[i].files));
        for (size_t k = 0; k < split[i].count; k++) {
            split[i].files[k].bytes = sections[i].files[k].bytes;
        }
    }
    weight_split(split, b->wanted.count, parts_max(b), weight_layer_bytes());
    for (size_t i = 0; i < b->wanted.count; i++) {
        if (split[i].layers == 1) {
            whole_add(b, b->wanted.items[i], &sections[i]);
            continue;
        }
        for (size_t layer = 0; layer < split[i].layers; layer++) {
            layer_add(b, b->wanted.items[i], &sections[i], &split[i], layer);
        }
    }
    weight_parts_merge(b, parts_max(b));
}

/* A lock of an earlier release gets its digests only when its layers are built, so that a deploy
 * whose layers exist needs no hub. Nothing is downloaded for a lock that cannot get them: the
 * hub's own digests would only show that the hub agrees with itself. */
static struct status section_get(struct build *b, const char *entry, struct model_section *out,
                                 bool *changed)
{
    if (!model_lock_find(b, b->lock != nullptr ? b->lock : b->outdated, entry, out)) {
        return section_resolve(b, entry, section_begin(b, entry), out);
    }
    if (model_lock_is_complete(out)) {
        return status_ok();
    }
    if (b->foreign || b->project->locked) {
        return status_fail(
            b->msg, STATUS_FAILED, "%s lacks digests of %s; %s", b->lock_name, entry,
            b->foreign ? "write the commit as NAME@COMMIT in packages.models, and delete the file"
                       : "deploy once with --rebuild, and without --locked, to add them");
    }
    *changed = true;
    return section_resolve(b, entry, out->text, out);
}

static struct status models_install(struct build *b)
{
    struct model_section *sections =
        mem_must(arena_zalloc(&b->project->arena, b->wanted.count + 1, sizeof *sections));
    const char *lock = "";
    bool changed = b->lock == nullptr;
    for (size_t i = 0; i < b->wanted.count; i++) {
        TRY(section_get(b, b->wanted.items[i], &sections[i], &changed));
        lock = build_text(b, "%s%s", lock, sections[i].text);
    }
    parts_add(b, sections);
    b->lock = changed ? lock : b->lock;
    return mkdir(b->tree, 0755) == 0 ? status_ok() : build_file_fail(b, b->tree);
}

const struct ecosystem ecosystem_models = {.name = "models",
                                           .tool = "huggingface_hub",
                                           .inputs = models_inputs,
                                           .lock_check = models_lock_check,
                                           .install = models_install,
                                           .part_make = models_part_make};
