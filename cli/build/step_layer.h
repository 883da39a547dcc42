/* The steps that make one layer, with their inputs resolved, and the layer's cache key.
 *
 * Thread: any; no state. */
#ifndef CLI_BUILD_STEP_LAYER_H
#define CLI_BUILD_STEP_LAYER_H

#include "cli/build/step_files.h"
#include "proto/hold_mounts.h"
#include "scheduler/state/images.h"

#define STEP_SOURCE_FOLDER "/.skep-source" /* where a copy has its source stage */

struct step_layer {
    const struct step *steps; /* any number of STEP_DIRECTORY, and then at most one other */
    size_t count;             /* 0: only the configuration changes, and `steps` is a label */
    size_t following;         /* further steps of the stage */
    const char *parent;       /* a pin, or empty */
    struct hold_mount mounts[HOLD_MOUNTS_MAX];
    /* For each mount, NULL or the digest of the files that the step reads from the mount's image */
    const char *contents[HOLD_MOUNTS_MAX];
    size_t mounts_count;
    struct step_files files;    /* of the last step */
    struct function_spec needs; /* common/manifest/step_needs.h */
    struct image_spec *config;  /* NULL: the parent's */
};

/* How many of the steps, of which there is at least one, make the next layer. */
size_t step_layer_span(const struct step *steps, size_t count);
/* The configuration counts only in a layer without steps, so that a new CMD repeats no step. */
struct digest step_layer_key(const struct step_layer *l);
/* The place and text of the last step, cut to fit; empty for a layer without steps. */
void step_layer_line(const struct step_layer *l, char out[IMAGE_STEP_BYTES_MAX + 1]);
/* Compares what a front end can set. */
bool step_layer_config_equals(const struct image_spec *a, const struct image_spec *b);

#endif
