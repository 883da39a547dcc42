#include "cli/packages/parts.h"

#include "cli/image/beneath.h"
#include "cli/image/meter.h"
#include "cli/image/parallel.h"
#include "cli/image/unpack.h"
#include "cli/packages/ecosystems.h"
#include "cli/packages/file_tree.h"
#include "cli/packages/large_packages.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/layer_kind.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum { PYTHON_MAX = 28, CONDA_MAX = 8, NPM_MAX = 3, MODELS_MAX = 12, FILES_MAX = 8 };
static_assert(LAYER_KINDS + PYTHON_MAX + CONDA_MAX + NPM_MAX + MODELS_MAX + FILES_MAX <= LAYERS_MAX,
              "a function can have all kinds");

size_t parts_max(const struct build *b)
{
    static const size_t most[LAYER_KINDS + 1] = {[LAYER_PYTHON] = PYTHON_MAX,
                                                 [LAYER_CONDA] = CONDA_MAX,
                                                 [LAYER_NPM] = NPM_MAX,
                                                 [LAYER_MODELS] = MODELS_MAX,
                                                 [LAYER_FILES] = FILES_MAX};
    return most[layer_kind_find(b->ecosystem->name)];
}

const char *parts_tree(struct build *b, size_t index)
{
    return build_text(b, "%s/part.%zu", b->work, index);
}

/* ---- Splitting a tree ---- */

static int folder_create(const char *path)
{
    return mkdir(path, 0755) == 0 ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
}

/* Makes b->tree a tree of hard links, so that the original stays whole. */
static struct status tree_clone(struct build *b)
{
    const char *original = b->tree;
    b->tree = build_text(b, "%s/rest", b->work);
    AUTO_CLOSE int clone = folder_create(b->tree);
    if (clone < 0) {
        return build_file_fail(b, b->tree);
    }
    struct image_unpack u;
    image_unpack_init(&u, clone);
    u.links = true;
    const struct status s = image_unpack_folder(&u, original, b->msg);
    image_unpack_close(&u);
    return s;
}

/* A package names its own paths. Whatever cannot be moved safely stays in the tree. */
static void path_move(int tree, int part, const char *path)
{
    char clean[IMAGE_PATH_BYTES_MAX + 1];
    const char *name;
    if (beneath_path_clean(path, clean, IMAGE_DEPTH_MAX) && clean[0] != '\0') {
        AUTO_CLOSE int from = beneath_parent(tree, clean, false, &name);
        const bool exists = from >= 0 && faccessat(from, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
        AUTO_CLOSE int to = exists ? beneath_parent(part, clean, true, &name) : -1;
        if (to >= 0) {
            (void)renameat(from, name, to, name);
        }
    }
}

static struct status package_move(struct build *b, const struct large_package *p, const char *to)
{
    AUTO_CLOSE int tree = open(b->tree, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    AUTO_CLOSE int part = tree >= 0 ? folder_create(to) : -1;
    if (part < 0) {
        return build_file_fail(b, to);
    }
    for (size_t i = 0; i < p->paths.count; i++) {
        path_move(tree, part, p->paths.items[i]);
    }
    return status_ok();
}

struct split {
    const char *name, *tree;
    struct digest content;
};

static struct status split_hash(void *data, size_t index, struct errmsg *msg)
{
    struct split *all = data;
    return file_tree_hash(all[index].tree, &all[index].content, msg);
}

/* A part is known by its files, since no tool verifies the hashes in a package's metadata. */
static struct status tree_split(struct build *b)
{
    struct split all[LAYERS_MAX];
    size_t count = 0;
    uint64_t bytes = 0;
    const struct large_package *p = large_packages_find(b);
    TRY(p != nullptr && b->ecosystem->keeps_tree ? tree_clone(b) : status_ok());
    for (; p != nullptr && count < parts_max(b); p = p->next, count++) {
        all[count] = (struct split){.name = p->name, .tree = parts_tree(b, count)};
        TRY(package_move(b, p, all[count].tree));
        bytes += p->bytes;
    }
    build_progress(b, "hashing large packages", bytes);
    const struct status s = parallel_run(count, parallel_cpus(), split_hash, all, b->msg);
    meter_end();
    const char *version = b->python != nullptr ? b->project->python_version : nullptr;
    for (size_t i = 0; i < count && status_is_ok(s); i++) {
        char hex[DIGEST_STRING_BYTES];
        digest_format(&all[i].content, hex);
        build_part_add(b, all[i].name,
                       build_text(b, "%s %s", hex, version != nullptr ? version : ""), nullptr);
    }
    return s;
}

/* ---- Finishing ---- */

static struct status trees_compile(struct build *b, const char *const *trees)
{
    return b->python == nullptr || trees == nullptr
               ? status_ok()
               : build_compile(b, b->python, trees,
                               layer_places[layer_kind_find(b->ecosystem->name)].folder);
}

static struct status rest_make(struct build *b)
{
    b->parts_count = 0;
    TRY(ecosystem_install(b));
    if (b->ecosystem->part_make == nullptr && parts_max(b) > 0) {
        TRY(tree_split(b));
    }
    CHECK(b->parts_count <= parts_max(b));
    return trees_compile(b, WORDS(b->tree));
}

static struct status missing_make(struct build *b)
{
    struct words trees = {};
    for (size_t i = 0; i < b->parts_count; i++) {
        const struct build_part *part = &b->parts[i];
        const char *tree = parts_tree(b, i);
        if (part->missing && part->recipe != nullptr && b->ecosystem->part_make != nullptr) {
            TRY(mkdir(tree, 0755) == 0 ? status_ok() : build_file_fail(b, tree));
            TRY(b->ecosystem->part_make(b, part->recipe, tree));
        }
        if (part->missing) {
            words_add(b, &trees, tree);
        }
    }
    return trees_compile(b, trees.items);
}

/* The cell's user must be able to read what a step creates. */
static struct status with_umask(struct status (*step)(struct build *b), struct build *b)
{
    const mode_t before = umask(022);
    const struct status s = step(b);
    (void)umask(before);
    return s;
}

struct status parts_install(struct build *b)
{
    return with_umask(rest_make, b);
}

struct status parts_make(struct build *b)
{
    return with_umask(missing_make, b);
}
