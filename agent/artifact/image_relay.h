/* Serves chunks of this node's images to other agents on lanes, also while an image is still being
 * fetched. For a chunk that has yet to arrive, the relay waits. Meanwhile it sends UNAVAILABLE
 * every IMAGE_RELAY_PATIENCE_MS, which tells the peer that the real answer is still to come.
 *
 * Thread: image_relay_answer runs on lanes' threads, and the rest on the loop. */
#ifndef AGENT_ARTIFACT_IMAGE_RELAY_H
#define AGENT_ARTIFACT_IMAGE_RELAY_H

#include "agent/artifact/image_part.h"
#include "common/net/lane.h"

enum { IMAGE_RELAY_PATIENCE_MS = 500 };

struct image_relay {
    pthread_mutex_t lock;
    const char *folder; /* of the images; borrowed for the relay's life */
    struct image_part *parts;
};

void image_relay_init(struct image_relay *r, const char *folder);
/* Call it once no lane is served, and all parts are removed. */
void image_relay_close(struct image_relay *r);
void image_relay_move(struct image_relay *r, const char *folder);

/* Borrows the part of a fetch that begins, until image_relay_remove. */
void image_relay_add(struct image_relay *r, struct image_part *part);
void image_relay_remove(struct image_relay *r, struct image_part *part);

/* Answers a LANE_GET_IMAGE; with NOT_FOUND if the node neither has the image nor fetches it. Fails
 * only if the lane does. */
struct status image_relay_answer(struct image_relay *r, struct lane *l,
                                 const struct lane_request *request, struct buffer *scratch);

#endif
