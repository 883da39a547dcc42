#include "cli/packages/registry.h"

#include "cli/common/child.h"
#include "cli/deploy/space_check.h"
#include "cli/image/beneath.h"
#include "cli/image/meter.h"
#include "cli/image/work_folder.h"
#include "cli/packages/blob_cache.h"
#include "cli/packages/build.h"
#include "common/manifest/packages.h"
#include "common/mem.h"
#include "common/readable.h"
#include "common/store/digest.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#define ADVICE "on Debian: apt install skopeo"

/* Layers stay in the cache if the disk has so many times their size free. Otherwise their space is
 * needed for unpacking. */
enum { CACHING_FREE_TIMES = 8 };

/* As in Docker, a registry on this machine needs no TLS. NULL for any other registry. */
static const char *tls_option(struct build *b, const char *reference, const char *prefix)
{
    const char *host = reference + strlen(REGISTRY_SCHEME);
    const char *name = build_text(b, "%.*s", (int)strcspn(host, ":/"), host);
    const bool local = strcmp(name, "localhost") == 0 || strcmp(name, "127.0.0.1") == 0;
    return local && strchr(host, '/') != nullptr ? build_text(b, "--%stls-verify=false", prefix)
                                                 : nullptr;
}

/* Only an import may be for another architecture than this machine's. */
static const struct architecture *architecture_of(const struct build *b)
{
    return b->project->import_for != nullptr ? b->project->import_for : architecture_own();
}

/* skopeo refuses a tag beside a digest. */
static const char *repository_of(struct build *b, const char *reference)
{
    const char *last = strrchr(reference, '/');
    return build_text(b, "%.*s", (int)((size_t)(last - reference) + strcspn(last, ":@")),
                      reference);
}

/* ---- Manifests ---- */

static struct status manifest_fetch(struct build *b, const char *reference, struct bytes *out)
{
    struct child c = {};
    TRY(build_need_tool(b, "skopeo", ADVICE));
    const struct status s = child_run(&c,
                                      WORDS("skopeo", "inspect", "--raw", "--retry-times=2",
                                            reference, tls_option(b, reference, "")),
                                      -1, b->msg);
    if (status_is_ok(s)) {
        const char *copy =
            mem_must(arena_text(&b->project->arena, (const char *)c.text.data, c.text.size));
        *out = bytes_of(copy, c.text.size);
    }
    child_close(&c);
    return s;
}

static const char *reference_pin(struct build *b, const struct digest *digest)
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(digest, hex);
    return build_text(b, "%s@sha256:%s", repository_of(b, b->named.items[0]), hex);
}

/* The digest of an image is that of its manifest. */
static struct status tag_lock(struct build *b, struct bytes *manifest)
{
    struct digest digest;
    TRY(manifest_fetch(b, b->named.items[0], manifest));
    TRY(digest_of(manifest, 1, &digest));
    b->lock = build_text(b, "%s\n", reference_pin(b, &digest));
    return status_ok();
}

struct status registry_lock_make(struct build *b)
{
    const char *reference = b->named.items[0], *given = strchr(reference, '@');
    struct bytes manifest;
    if (given == nullptr) {
        return tag_lock(b, &manifest);
    }
    b->lock = build_text(b, "%s%s\n", repository_of(b, reference), given);
    return status_ok();
}

/* Gives the manifest or index that the lock names, and makes the lock if there is none. */
static struct status top_fetch(struct build *b, struct bytes *json)
{
    if (b->lock == nullptr && strchr(b->named.items[0], '@') == nullptr) {
        return tag_lock(b, json);
    }
    if (b->lock == nullptr) {
        TRY(registry_lock_make(b));
    }
    return manifest_fetch(b, build_lines(b, b->lock).items[0], json);
}

/* No layer deletes the files of the last layer. That layer is usually tiny, so half of the total
 * counts too: unpacking more than doubles ordinary files, which leaves a wide margin for
 * deletions. */
static uint64_t image_bytes_min(const struct oci_manifest *manifest)
{
    if (manifest->layers_count == 0) {
        return 0;
    }
    const uint64_t last = manifest->layers[manifest->layers_count - 1].bytes;
    const uint64_t half = manifest->layers_bytes / 2;
    return last > half ? last : half;
}

struct status registry_survey(struct build *b)
{
    struct arena *arena = &b->project->arena;
    struct bytes json = {};
    TRY(top_fetch(b, &json));
    for (int depth = 0; depth < OCI_INDEX_DEPTH_MAX && oci_json_kind(json) != OCI_JSON_MANIFEST;
         depth++) {
        struct oci_index index;
        TRY(oci_index_decode(json, architecture_of(b), arena, &index, b->msg));
        TRY(manifest_fetch(b, reference_pin(b, &index.targets[0].blob.digest), &json));
    }
    struct oci_manifest *manifest = mem_must(arena_alloc(arena, sizeof *manifest));
    TRY(oci_manifest_decode(json, arena, manifest, b->msg));
    b->own = manifest;
    b->image_bytes = manifest->layers_bytes;
    b->image_bytes_min = image_bytes_min(manifest);
    return status_ok();
}

/* ---- Copying ---- */

static uint64_t disk_free_bytes(const char *folder)
{
    struct statvfs disk;
    return statvfs(folder, &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : UINT64_MAX;
}

struct status registry_disk_check(struct build *b, const char *folder, uint64_t bytes)
{
    const uint64_t free_bytes = disk_free_bytes(folder);
    if (bytes <= free_bytes) {
        return status_ok();
    }
    char needed[READABLE_BYTES], available[READABLE_BYTES];
    readable_bytes(bytes, needed);
    readable_bytes(free_bytes, available);
    return status_fail(b->msg, STATUS_LIMIT,
                       "the image needs at least %s of disk, and %s has %s free", needed, folder,
                       available);
}

/* The tree becomes a directory of skopeo's own form, which it empties first. */
static struct status copy_whole(struct build *b, struct words *command)
{
    words_add(b, command, build_text(b, "dir:%s", b->tree));
    return build_run(b, "skopeo", b->work, command);
}

/* In an OCI layout, skopeo skips the layers that are there. The options keep it from converting the
 * image, and it still verifies the signatures that a layout cannot store. */
static struct status copy_missing(struct build *b, const struct oci_manifest *m,
                                  struct words *command)
{
    WORDS_ADD(b, command, "oci:tree", m->is_docker ? "--format=v2s2" : "--format=oci",
              "--dest-oci-accept-uncompressed-layers", "--remove-signatures");
    return build_run(b, "skopeo", b->work, command);
}

static struct status copy_with_cache(struct build *b, const struct oci_manifest *m,
                                     struct words *command)
{
    const char *blobs = build_text(b, "%s/blobs/sha256", b->tree);
    if (mkdir(b->tree, 0700) != 0 || mkdir(build_text(b, "%s/blobs", b->tree), 0700) != 0 ||
        mkdir(blobs, 0700) != 0) {
        return build_file_fail(b, b->tree);
    }
    const uint64_t missing = blob_cache_get(b, m, blobs);
    TRY(registry_disk_check(b, b->work, missing));
    struct status s;
    if (missing < m->layers_bytes) {
        s = copy_missing(b, m, command);
    } else {
        (void)beneath_remove(AT_FDCWD, b->tree);
        blobs = b->tree;
        s = copy_whole(b, command);
    }
    const bool disk_is_ample = disk_free_bytes(b->work) / CACHING_FREE_TIMES >= m->layers_bytes;
    if (disk_is_ample || !status_is_ok(s)) {
        blob_cache_put(b, m, blobs);
    } else {
        blob_cache_remove(b, m);
    }
    return s;
}

/* ---- The ecosystem ---- */

static struct status registry_inputs(struct build *b)
{
    build_input(b, b->named.items[0]);
    return status_ok();
}

/* A lock file can only add a digest to the reference. */
static struct status registry_lock_check(struct build *b)
{
    const struct words lines = build_lines(b, b->lock);
    const char *reference = b->named.items[0], *given = strchr(reference, '@');
    const char *head =
        build_text(b, "%s%s", repository_of(b, reference), given != nullptr ? given : "@");
    return lines.count == 1 && strncmp(lines.items[0], head, strlen(head)) == 0
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID, "%s does not pin %s; delete the file",
                             b->lock_name, reference);
}

static struct status registry_install(struct build *b)
{
    if (b->survey_only) {
        TRY(registry_survey(b));
        return mkdir(b->tree, 0700) == 0 ? status_ok() : build_file_fail(b, b->tree);
    }
    const struct oci_manifest *surveyed = b->own;
    struct words command = {};
    TRY(build_need_tool(b, "skopeo", ADVICE));
    TRY(b->lock == nullptr ? registry_lock_make(b) : status_ok());
    const char *pinned = build_lines(b, b->lock).items[0];
    b->lock = build_text(b, "%s\n", pinned);
    WORDS_ADD(b, &command, "skopeo", "--override-os=linux",
              build_text(b, "--override-arch=%s", architecture_of(b)->debian), "copy",
              "--retry-times=2", pinned, tls_option(b, pinned, "src-"));
    return surveyed != nullptr ? copy_with_cache(b, surveyed, &command) : copy_whole(b, &command);
}

const struct ecosystem ecosystem_registry = {.name = "image",
                                             .tool = "skopeo",
                                             .lock_is_whole = true,
                                             .is_image = true,
                                             .inputs = registry_inputs,
                                             .lock_check = registry_lock_check,
                                             .install = registry_install};

/* ---- Imports ---- */

static struct status import_pull(struct build *b, struct image_built *out)
{
    TRY(registry_install(b));
    (void)fprintf(stderr, "copied %s", b->lock);
    const struct image_recipe recipe = {.source = b->tree,
                                        .use = IMAGE_IMPORTED,
                                        .architecture = architecture_of(b),
                                        .folder = b->work,
                                        .removes_layers = true};
    meter_begin("image", "packing", 0);
    const struct status s = image_build_in(&recipe, out, b->msg);
    meter_end();
    return s;
}

static struct status import_run(struct build *b, struct client *client, const char *space,
                                const char *name, struct image_built *out)
{
    TRY(registry_survey(b));
    const struct space_need need = {.space = space,
                                    .bytes = b->image_bytes_min,
                                    .what = b->named.items[0],
                                    .image = name,
                                    .likely_bytes = b->image_bytes};
    TRY(space_check(client, need, b->msg));
    const char *tmp = getenv("TMPDIR");
    char *work =
        build_text(b, "%s/skep-image.XXXXXX", tmp != nullptr && tmp[0] == '/' ? tmp : "/tmp");
    if (!work_folder_make(work)) {
        return build_file_fail(b, work);
    }
    b->work = work;
    b->tree = build_text(b, "%s/tree", work);
    const struct status s = import_pull(b, out);
    (void)work_folder_remove();
    return s;
}

struct status registry_image_build(const char *reference, const struct image_upload *to,
                                   struct image_built *out, struct errmsg *msg)
{
    TRY(status_prefix(msg, registry_reference_check(reference, msg), "the source"));
    struct project p = {
        .arena = {.bytes_max = SIZE_MAX / 2}, .folder = ".", .import_for = to->architecture};
    struct build b = {.project = &p, .ecosystem = &ecosystem_registry, .msg = msg};
    words_add(&b, &b.named, reference);
    const struct status s = import_run(&b, to->client, to->space, to->name, out);
    arena_close(&p.arena);
    return s;
}
