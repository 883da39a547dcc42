#include "cli/packages/blob_cache.h"

#include "cli/image/layout.h"
#include "cli/packages/layer_cache.h"
#include "common/cleanup.h"
#include "common/store/digest.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#define ENTRY_PREFIX "blob-"

static const char *path_of(struct build *b, const char *folder, const char *prefix,
                           const struct oci_blob *blob)
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(&blob->digest, hex);
    return build_text(b, "%s/%s%s", folder, prefix, hex);
}

static bool is_intact(const char *path, const struct oci_blob *blob)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct digest actual;
    uint64_t bytes;
    return fd >= 0 && status_is_ok(layout_digest(fd, &actual, &bytes, nullptr)) &&
           digest_compare(&actual, &blob->digest) == 0;
}

static bool blob_get(const char *entry, const char *to, const struct oci_blob *blob)
{
    if (access(to, F_OK) == 0) { /* A manifest may list a layer twice. */
        return true;
    }
    if (link(entry, to) != 0) {
        return false;
    }
    if (!is_intact(to, blob)) {
        (void)unlink(entry);
        (void)unlink(to);
        return false;
    }
    (void)utimensat(AT_FDCWD, entry, nullptr, 0);
    return true;
}

uint64_t blob_cache_get(struct build *b, const struct oci_manifest *m, const char *folder)
{
    const char *root = nullptr;
    if (!status_is_ok(layer_cache_open(b, &root))) {
        return m->layers_bytes;
    }
    uint64_t missing = 0;
    for (const struct oci_blob *blob = m->layers; blob < m->layers + m->layers_count; blob++) {
        if (!blob_get(path_of(b, root, ENTRY_PREFIX, blob), path_of(b, folder, "", blob), blob)) {
            missing += blob->bytes;
        }
    }
    return missing;
}

void blob_cache_put(struct build *b, const struct oci_manifest *m, const char *folder)
{
    const char *root = nullptr;
    if (!status_is_ok(layer_cache_open(b, &root))) {
        return;
    }
    for (const struct oci_blob *blob = m->layers; blob < m->layers + m->layers_count; blob++) {
        (void)!link(path_of(b, folder, "", blob), path_of(b, root, ENTRY_PREFIX, blob));
    }
}

void blob_cache_remove(struct build *b, const struct oci_manifest *m)
{
    const char *root = nullptr;
    if (!status_is_ok(layer_cache_open(b, &root))) {
        return;
    }
    for (const struct oci_blob *blob = m->layers; blob < m->layers + m->layers_count; blob++) {
        (void)unlink(path_of(b, root, ENTRY_PREFIX, blob));
    }
}
