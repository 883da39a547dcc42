/* The JSON of OCI image layouts and of docker's archives, bounded and checked: what is in it that
 * an import needs. Specification: github.com/opencontainers/image-spec, image-layout.md,
 * image-index.md, manifest.md, config.md.
 *
 * Thread: any; no shared state. */
#ifndef CLI_IMAGE_OCI_H
#define CLI_IMAGE_OCI_H

#include "common/architecture.h"
#include "common/arena.h"
#include "common/buffer.h"
#include "common/function/image_ref.h"
#include "common/ids.h"
#include "common/status.h"
#include "proto/image_run.h"

#include <stdint.h>

enum {
    OCI_JSON_BYTES_MAX = 4 << 20,
    OCI_LAYERS_MAX = 256,
    OCI_MANIFESTS_MAX = 256, /* of an index */
    OCI_INDEX_DEPTH_MAX = 3, /* indexes in indexes */
    OCI_PATH_BYTES_MAX = 512,
};

/* A blob: what its content must be. */
struct oci_blob {
    struct digest digest;
    uint64_t bytes;
};

/* What an index points to: one blob, which is an index again or a manifest. */
struct oci_target {
    struct oci_blob blob;
    bool is_index;
    const char *name; /* which image it is; "" when the index does not say */
};

/* What of an index may be an image for Linux on the architecture. Two tags of one image are
 * one target, and of two variants the one for more processors is taken. */
struct oci_index {
    struct oci_target *targets; /* in the arena */
    size_t count;
};

struct oci_manifest {
    struct oci_blob config;
    struct oci_blob *layers; /* lowest first; in the arena */
    size_t layers_count;
    uint64_t layers_bytes; /* their total, as they are stored; at most INT64_MAX */
    bool is_docker;        /* Docker's schema 2, and not OCI's */
};

/* docker's manifest.json: paths inside the archive, in the arena. */
struct docker_manifest {
    const char *config;
    const char **layers;
    size_t layers_count;
};

/* An image's configuration. Texts are in the arena. */
struct oci_config {
    const char *env[IMAGE_ENV_MANY_MAX];
    size_t env_count;
    const char *workdir; /* "" when there is none */
    const char *entrypoint[IMAGE_WORDS_MAX];
    size_t entrypoint_count; /* Entrypoint, then Cmd */
    struct image_run run;    /* without what run_derive.h takes from the image's files */
    const char *ignored;     /* NULL, or a setting that is wholly or partly left out of `run` */
    struct digest *diff_ids; /* of each layer's uncompressed archive */
    size_t diff_ids_count;
    struct bytes json; /* that it was decoded from */
};

/* Each: INVALID with what is wrong and where, UNSUPPORTED for what is right but not for us (another
 * architecture, another kind of layer), LIMIT, NOMEM. *out is written only on success. */

/* Entries without a platform count when none has one that fits. NOT_FOUND: there are no entries. */
struct status oci_index_decode(struct bytes json, const struct architecture *wanted,
                               struct arena *a, struct oci_index *out, struct errmsg *msg);
struct status oci_manifest_decode(struct bytes json, struct arena *a, struct oci_manifest *out,
                                  struct errmsg *msg);
struct status oci_config_decode(struct bytes json, const struct architecture *wanted,
                                struct arena *a, struct oci_config *out, struct errmsg *msg);
struct status docker_manifest_decode(struct bytes json, struct arena *a,
                                     struct docker_manifest *out, struct errmsg *msg);

/* What a file manifest.json is. */
enum oci_json {
    OCI_JSON_OTHER,
    OCI_JSON_DOCKER,   /* of `docker save` */
    OCI_JSON_MANIFEST, /* an image's own, as skopeo writes it into a folder */
};
enum oci_json oci_json_kind(struct bytes json);

#endif
