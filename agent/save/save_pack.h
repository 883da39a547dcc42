/* The blocking part of a save: packs the frozen instance's files, and then describes the layer.
 *
 * Thread: any, blocking. Another thread may set `cancel`. */
#ifndef AGENT_SAVE_SAVE_PACK_H
#define AGENT_SAVE_SAVE_PACK_H

#include "agent/save/save_source.h"
#include "common/rootfs/accounts.h"
#include "common/store/image_map.h"

#include <stdatomic.h>

struct save_pack {
    const struct save_order *order;
    struct save_source source;
    const char *folder; /* of the image store */
    struct digest draft;
    uint64_t reserved_bytes; /* for the draft */
    atomic_bool cancel;

    /* The results. */
    struct status status;
    struct errmsg msg;
    uint64_t needed_bytes; /* If this exceeds reserved_bytes, the files did not fit. */
    int fd;                /* of the layer; the caller starts with -1 */
    struct image_map map;
    struct buffer inventory;
    struct image_spec image; /* as in save_report; borrows the members below */
    struct digest lists[IMAGE_CONTENT_LISTS_MAX];
    struct image_run run;
    struct account account;
    struct errmsg user_error;
};

/* Also closes the source. It may run again if the files did not fit. */
void save_pack_run(struct save_pack *p);
void save_pack_close(struct save_pack *p);

#endif
