/* Uploads an image: the chunks that the leader lacks, then its record.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_IMAGE_UPLOAD_H
#define CLI_DEPLOY_IMAGE_UPLOAD_H

#include "cli/common/cli.h"
#include "cli/image/image.h"

struct image_upload {
    struct cli *cli;
    struct client *client;
    const struct image_built *image;
    const char *space, *name; /* space is empty for a shared image */
    const char *function;     /* that a layer is for; NULL for an imported image */
    struct digest key;        /* of a layer: image_spec.build_keys; zero: none */
    uint32_t sent, chunks;    /* set by image_upload_run: it sent so many of all chunks */
};

/* On failure it has printed the reason and set *code. */
bool image_upload_run(struct image_upload *im, int *code);

#endif
