/* Asks the leader, before a download, whether a namespace can store so many more bytes of images
 * and layers. Before an upload, frees a full quota: scheduler/core/cluster/image_space.h.
 *
 * Thread: the client's. */
#ifndef CLI_DEPLOY_SPACE_CHECK_H
#define CLI_DEPLOY_SPACE_CHECK_H

#include "cli/client/client.h"

struct deployment;

struct space_need {
    const char *function; /* that the layers are for, as in its spec; NULL for an imported image */
    const char *space;    /* of an imported image; NULL or empty: the image is shared */
    /* The total of the layers that the namespace lacks. If the size is not known, a lower bound. */
    uint64_t bytes;
    const char *what; /* for the message, such as "model example/large" */
    /* For an image of a registry, whose digest and size are known only after the download: the name
     * that it gets, without the namespace, and its probable size. */
    const char *image;
    uint64_t likely_bytes;
};

/* LIMIT if the bytes cannot be stored, even without the layers of the function's old revisions. The
 * message has the sizes, the limit, and how to raise that limit. Any other outcome, such as a
 * leader that does not answer, or a NULL client, is OK. Changes nothing in the cluster.
 *
 * Call it once, after looking up the layers that the namespace has. While the layers are uploaded,
 * old revisions lose their layers only if the rest of this total then fits.
 *
 * An image is not added to that total. It is accepted if a stored version may be the same image,
 * and draws a warning if only its probable size does not fit. */
struct status space_check(struct client *client, struct space_need need, struct errmsg *msg);

/* Notes a stored image that the deploy uses, and therefore must not drop. */
void space_keep(const struct digest *image);
/* Adds a layer that the namespace lacks to the function's announced total. */
void space_announce(const char *function, uint64_t bytes);
/* Replaces the announced totals by the exact size of the layers that the function still lacks. */
void space_expect(const char *function, uint64_t bytes);
/* Call it before a layer is put. If the quota is full, drops the layers of the function's oldest
 * revisions and says so on standard error. LIMIT as above, and then nothing is dropped. */
struct status space_make(const struct deployment *d, const struct digest *layer, uint64_t bytes,
                         struct errmsg *msg);
/* Ends the deploy. */
void space_forget(void);

#endif
