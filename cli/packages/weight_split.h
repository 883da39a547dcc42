/* Divides models among layers, at whole files. The result depends only on the order and the sizes
 * of the files, so a changed file leaves the other layers as they are.
 *
 * Thread: any; no I/O. */
#ifndef CLI_PACKAGES_WEIGHT_SPLIT_H
#define CLI_PACKAGES_WEIGHT_SPLIT_H

#include "cli/packages/build.h"

constexpr uint64_t WEIGHT_LAYER_BYTES = UINT64_C(16) << 30;
/* Tests set this variable to a smaller size. --build-env refuses the prefix SKEP_. */
#define WEIGHT_LAYER_VARIABLE "SKEPTEST_LAYER_BYTES"

struct weight_file {
    uint64_t bytes;
    size_t layer; /* set by weight_split */
};

/* A model that fits has only layer 0. Otherwise, that layer has the small files, which change more
 * often than the weights, and the other layers have consecutive large files. */
struct weight_model {
    struct weight_file *files;
    size_t count;
    size_t layers; /* set by weight_split */
};

/* WEIGHT_LAYER_BYTES, except in tests. */
uint64_t weight_layer_bytes(void);
/* Layers grow by multiples of layer_bytes until there are at most layers_max. Many or huge models
 * can still have more, which weight_parts_merge corrects. */
void weight_split(struct weight_model *models, size_t count, size_t layers_max,
                  uint64_t layer_bytes);
/* Joins the two smallest parts, and their recipes, until at most `most` are left. */
void weight_parts_merge(struct build *b, size_t most);

#endif
