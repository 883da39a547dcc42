/* Asks the leader, other schedulers and other agents for chunks of code and images. The stores call
 * these functions (code_store.h, image_store.h), with struct chunk_sources as their data.
 *
 * Thread: the loop's. */
#ifndef AGENT_EXCHANGE_CHUNK_SOURCES_H
#define AGENT_EXCHANGE_CHUNK_SOURCES_H

#include "agent/artifact/code_store.h"
#include "agent/artifact/image_store.h"
#include "agent/core/agent_core.h"
#include "agent/link/uplink.h"

/* The caller owns the struct; everything in it is borrowed while the stores are open. The uplink
 * may close before the stores. */
struct chunk_sources {
    struct agent_core *core;
    struct uplink *uplink; /* NULL: no scheduler is asked */
    struct code_store *code;
    struct image_store *images;
    bool asks_agents;
};

/* The `ask` of code_store_env and of image_env. uplink_server explains `turn`. */
struct status chunk_sources_scheduler(void *data, const struct digest *digest, uint64_t ticket,
                                      uint32_t turn);
/* The `senders` of image_env. */
void chunk_sources_senders(void *data, struct image_senders *senders);

#endif
