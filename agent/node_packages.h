/* Keeps the cluster's inventory of this node current.
 *
 *     the packages are searched -> the digest goes to the leader, again and again -> the leader
 *     asks for the text, or confirms the digest
 *
 * A search runs at the start, soon after dpkg's database has changed, and every ten minutes.
 *
 * Thread: the loop's; searches run in libuv's pool. */
#ifndef AGENT_NODE_PACKAGES_H
#define AGENT_NODE_PACKAGES_H

#include "proto/message.h"

#include <uv.h>

struct node_packages;

struct node_packages_config {
    uv_loop_t *loop;
    const char *root; /* of the node's file system; borrowed */
    void *data;
    bool (*send)(void *data, uint64_t peer, const struct message *m);
};

/* NOMEM. */
struct status node_packages_open(struct node_packages **out,
                                 const struct node_packages_config *config);
/* closed is called once no search runs, which may be at once. */
void node_packages_close(struct node_packages *p, void (*closed)(void *data), void *data);
/* Call it about once a second. leader: a connection that takes inventories; 0: there is none. */
void node_packages_tick(struct node_packages *p, uint64_t now_us, uint64_t leader);
void node_packages_held(struct node_packages *p, uint64_t leader, const struct inventory_held *m);

#endif
