/* Uploads an image: the chunks that the leader lacks, then its record.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_IMAGE_UPLOAD_H
#define CLI_DEPLOY_IMAGE_UPLOAD_H

#include "cli/common/cli.h"
#include "cli/image/image.h"

struct image_upload_counts {
    uint32_t sent, chunks; /* so many of all chunks were sent */
    uint64_t sent_bytes;
};

struct image_upload {
    struct cli *cli;
    struct client *client;
    const struct image_built *image;
    const struct architecture *architecture; /* that the image is for */
    const char *space, *name;                /* space is empty for a shared image */
    const char *function;                    /* that a layer is for; NULL for an imported image */
    struct digest key;                       /* of a layer: image_spec.build_keys; zero: none */
    bool (*renew)(void *data, int *code);    /* between batches of chunks; may be NULL */
    void *data;
    struct image_upload_counts counts; /* image_upload_run adds to them */
    bool damaged; /* set by a failure: the file does not match its chunk list */
};

/* Adds to the progress. On failure it has printed the reason and set *code. */
bool image_upload_run(struct image_upload *im, int *code);

#endif
