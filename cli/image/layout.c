#include "cli/image/layout.h"

#include "cli/image/beneath.h"
#include "cli/image/unpack.h"
#include "common/buffer.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/digest.h"
#include "common/units.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { READ_BYTES = 64 << 10 };

struct finder {
    int folder;
    enum layout_form form;
    const struct architecture *wanted;
    struct arena *arena;
    struct buffer json; /* the file that was read last */
    unsigned read;      /* blobs, of indexes in indexes too */
};

/* ---- Files ---- */

static struct status file_open(int folder, const char *path, int *out, struct errmsg *msg)
{
    char clean[IMAGE_PATH_BYTES_MAX + 1], real[IMAGE_PATH_BYTES_MAX + 1];
    const char *name;
    char quoted[QUOTE_STRING_BYTES];
    text_quote(path, strlen(path), quoted);
    if (!beneath_path_clean(path, clean, IMAGE_DEPTH_MAX) || clean[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not a path inside the image", quoted);
    }
    bool found = beneath_resolve(folder, clean, true, real);
    AUTO_CLOSE int parent = found ? beneath_parent(folder, real, false, &name) : -1;
    int fd = parent < 0 ? -1 : openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", quoted, strerror(errno));
    }
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        (void)close(fd);
        return status_fail(msg, STATUS_INVALID, "%s: is not a file", quoted);
    }
    *out = fd;
    return status_ok();
}

/* A small file, whole. */
static struct status document_read(int folder, const char *path, struct buffer *out,
                                   struct errmsg *msg)
{
    int opened = -1;
    TRY(file_open(folder, path, &opened, msg));
    AUTO_CLOSE int fd = opened;
    out->size = 0;
    /* The decoder refuses a file that is over the limit. */
    return file_read_all(fd, OCI_JSON_BYTES_MAX + 1, out)
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
}

enum { BLOB_PATH_BYTES = sizeof "blobs/sha256/" + DIGEST_STRING_BYTES };

static void blob_path(enum layout_form form, const struct digest *d, char out[BLOB_PATH_BYTES])
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(d, hex);
    (void)snprintf(out, BLOB_PATH_BYTES, "%s%s", form == LAYOUT_PLAIN ? "" : "blobs/sha256/", hex);
}

static struct status blob_read(struct finder *f, const struct oci_blob *blob, struct errmsg *msg)
{
    char path[BLOB_PATH_BYTES];
    struct digest actual;
    blob_path(f->form, &blob->digest, path);
    TRY(document_read(f->folder, path, &f->json, msg));
    const struct bytes part = bytes_of(f->json.data, f->json.size);
    TRY(digest_of(&part, 1, &actual));
    return digest_compare(&actual, &blob->digest) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "%s: has the wrong digest", path);
}

struct status layout_digest(int fd, struct digest *out, uint64_t *bytes, struct errmsg *msg)
{
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    uint8_t *data = mem_alloc(READ_BYTES);
    struct status s =
        ctx == nullptr || data == nullptr || EVP_DigestInit_ex(ctx, EVP_sha256(), nullptr) != 1
            ? status_fail(msg, STATUS_NOMEM, "out of memory")
            : status_ok();
    *bytes = 0;
    for (bool end = false; status_is_ok(s) && !end;) {
        ssize_t got = pread(fd, data, READ_BYTES, (off_t)*bytes);
        end = got == 0;
        if (got < 0) {
            s = status_fail(msg, status_from_errno(errno), "%s", strerror(errno));
        } else if (got > 0) {
            (void)EVP_DigestUpdate(ctx, data, (size_t)got);
            *bytes += (uint64_t)got;
        }
    }
    if (status_is_ok(s)) {
        (void)EVP_DigestFinal_ex(ctx, out->v, nullptr);
    }
    EVP_MD_CTX_free(ctx);
    mem_free(data);
    return s;
}

static struct status layer_check(const struct layout_layer *layer, int fd, struct errmsg *msg)
{
    struct stat st;
    struct digest actual;
    uint64_t bytes;
    if (fstat(fd, &st) != 0 || (uint64_t)st.st_size != layer->is->bytes) {
        return status_fail(msg, STATUS_CORRUPT, "has a different size than its descriptor says");
    }
    TRY(layout_digest(fd, &actual, &bytes, msg));
    return digest_compare(&actual, &layer->is->digest) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "has the wrong digest");
}

struct status layout_layer_open(int folder, const struct layout_layer *layer, int *out,
                                struct errmsg *msg)
{
    int opened = -1;
    TRY(file_open(folder, layer->path, &opened, msg));
    AUTO_CLOSE int fd = opened;
    if (layer->is != nullptr) {
        TRY(status_prefix(msg, layer_check(layer, fd, msg), "%s", layer->path));
    }
    *out = fd_steal(&fd);
    return status_ok();
}

void layout_layer_remove(int folder, const struct layout_image *image, size_t index)
{
    const char *path = image->layers[index].path, *name;
    for (size_t i = index + 1; i < image->layers_count; i++) {
        if (strcmp(image->layers[i].path, path) == 0) {
            return;
        }
    }
    char clean[IMAGE_PATH_BYTES_MAX + 1];
    if (!beneath_path_clean(path, clean, IMAGE_DEPTH_MAX)) {
        return;
    }
    AUTO_CLOSE int parent = beneath_parent(folder, clean, false, &name);
    if (parent >= 0) {
        (void)unlinkat(parent, name, 0);
    }
}

/* ---- The image ---- */

/* The configuration is what was read last. */
static struct status image_begin(struct finder *f, size_t layers, struct layout_image *out,
                                 struct errmsg *msg)
{
    TRY(oci_config_decode(bytes_of(f->json.data, f->json.size), f->wanted, f->arena, &out->config,
                          msg));
    if (out->config.diff_ids_count != layers) {
        return status_fail(msg, STATUS_INVALID,
                           "the manifest has %zu layers and the configuration %zu", layers,
                           out->config.diff_ids_count);
    }
    out->layers_count = layers;
    out->layers = arena_zalloc(f->arena, layers, sizeof out->layers[0]);
    for (size_t i = 0; i < layers && out->layers != nullptr; i++) {
        out->layers[i].content = out->config.diff_ids[i];
    }
    return out->layers == nullptr ? status_fail(msg, STATUS_NOMEM, "out of memory") : status_ok();
}

/* The manifest is what was read last. */
static struct status manifest_take(struct finder *f, struct layout_image *out, struct errmsg *msg)
{
    struct oci_manifest m;
    struct layout_image image = {.layers_count = 0};
    TRY(oci_manifest_decode(bytes_of(f->json.data, f->json.size), f->arena, &m, msg));
    TRY(blob_read(f, &m.config, msg));
    TRY(image_begin(f, m.layers_count, &image, msg));
    for (size_t i = 0; i < m.layers_count; i++) {
        char path[BLOB_PATH_BYTES];
        blob_path(f->form, &m.layers[i].digest, path);
        image.layers[i].path = arena_text(f->arena, path, strlen(path));
        image.layers[i].is = &m.layers[i];
        if (image.layers[i].path == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
    }
    *out = image;
    return status_ok();
}

static struct status index_take(struct finder *f, unsigned depth, struct layout_image *out,
                                struct errmsg *msg);

static struct status target_take(struct finder *f, const struct oci_target *t, unsigned depth,
                                 struct layout_image *out, struct errmsg *msg)
{
    if (++f->read > OCI_MANIFESTS_MAX || depth > OCI_INDEX_DEPTH_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "indexes are nested more than %d deep, or have over %d manifests",
                           OCI_INDEX_DEPTH_MAX, OCI_MANIFESTS_MAX);
    }
    TRY(blob_read(f, &t->blob, msg));
    return t->is_index ? index_take(f, depth, out, msg) : manifest_take(f, out, msg);
}

/* The index is what was read last. What it names may be no image (a signature, a list of contents)
 * or be left out of the archive: then the next one counts. */
static struct status index_take(struct finder *f, unsigned depth, struct layout_image *out,
                                struct errmsg *msg)
{
    struct oci_index index;
    TRY(oci_index_decode(bytes_of(f->json.data, f->json.size), f->wanted, f->arena, &index, msg));
    struct layout_image image;
    const struct oci_target *found = nullptr;
    struct status first = status_ok();
    for (size_t i = 0; i < index.count; i++) {
        struct errmsg why;
        const struct oci_target *t = &index.targets[i];
        struct status s = target_take(f, t, depth + 1, &image, &why);
        if (status_is_ok(s) && found != nullptr) {
            return status_fail(msg, STATUS_INVALID,
                               "index: holds several images for linux/%s (\"%s\", \"%s\"); save "
                               "and import each image separately",
                               f->wanted->debian, found->name, t->name);
        }
        if (status_is_ok(s)) {
            found = t;
            *out = image;
            if (depth > 0) {
                return s; /* All are the same image; the first that fits is to be taken. */
            }
        } else if (s.code != STATUS_UNSUPPORTED && s.code != STATUS_NOT_FOUND) {
            return status_fail(msg, s.code, "%s", why.text);
        } else if (status_is_ok(first)) {
            first = status_fail(msg, s.code, "%s", why.text);
        }
    }
    return found != nullptr ? status_ok() : first;
}

/* The configuration's file is mostly named by its digest: HEX.json, sha256:HEX, blobs/sha256/HEX.
 */
static struct status config_check(const char *path, const struct buffer *json, struct errmsg *msg)
{
    const char *name = strrchr(path, '/');
    char hex[DIGEST_STRING_BYTES];
    struct digest wanted, actual;
    name = name == nullptr ? path : name + 1;
    name += strncmp(name, "sha256:", 7) == 0 ? 7 : 0;
    (void)snprintf(hex, sizeof hex, "%s", name);
    if (!status_is_ok(digest_parse(hex, &wanted, nullptr))) {
        return status_ok();
    }
    const struct bytes part = bytes_of(json->data, json->size);
    TRY(digest_of(&part, 1, &actual));
    return digest_compare(&actual, &wanted) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "%s: has the wrong digest", hex);
}

static struct status docker_take(struct finder *f, struct layout_image *out, struct errmsg *msg)
{
    struct docker_manifest m;
    struct layout_image image = {.layers_count = 0};
    TRY(docker_manifest_decode(bytes_of(f->json.data, f->json.size), f->arena, &m, msg));
    TRY(document_read(f->folder, m.config, &f->json, msg));
    TRY(config_check(m.config, &f->json, msg));
    TRY(image_begin(f, m.layers_count, &image, msg));
    for (size_t i = 0; i < m.layers_count; i++) {
        image.layers[i].path = m.layers[i];
    }
    *out = image;
    return status_ok();
}

struct status layout_find(int folder, enum layout_form form, const struct architecture *wanted,
                          struct arena *a, struct layout_image *out, struct errmsg *msg)
{
    struct finder f = {.folder = folder, .form = form, .wanted = wanted, .arena = a};
    struct status s =
        document_read(folder, form == LAYOUT_OCI ? "index.json" : "manifest.json", &f.json, msg);
    if (status_is_ok(s)) {
        s = form == LAYOUT_OCI      ? index_take(&f, 0, out, msg)
            : form == LAYOUT_DOCKER ? docker_take(&f, out, msg)
                                    : manifest_take(&f, out, msg);
    }
    buffer_close(&f.json);
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}

/* ---- The form ---- */

static bool has(int folder, const char *name)
{
    return faccessat(folder, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

/* A root may have a manifest.json of its own. */
static enum layout_form manifest_form(int folder)
{
    struct buffer json = {};
    enum oci_json kind = OCI_JSON_OTHER;
    if (has(folder, "manifest.json") &&
        status_is_ok(document_read(folder, "manifest.json", &json, nullptr))) {
        kind = oci_json_kind(bytes_of(json.data, json.size));
    }
    buffer_close(&json);
    return kind == OCI_JSON_DOCKER     ? LAYOUT_DOCKER
           : kind == OCI_JSON_MANIFEST ? LAYOUT_PLAIN
                                       : LAYOUT_NONE;
}

enum layout_form layout_form(int folder, enum layout_form *second)
{
    enum layout_form other = manifest_form(folder);
    bool oci = has(folder, "index.json") && (has(folder, "oci-layout") || has(folder, "blobs"));
    *second = oci ? other : LAYOUT_NONE;
    return oci ? LAYOUT_OCI : other;
}
