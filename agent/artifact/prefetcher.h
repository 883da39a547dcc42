/* Carries out the leader's prefetch orders (proto/prefetch.h): gets a revision's images and code
 * from their stores, and holds them until the order's hold ends. A failed order holds nothing.
 *
 * The leader sends at most one order for each function, and only to a node that runs the function
 * or is a spare machine. The disk budget limits the images as it limits those of a start.
 *
 * Thread: the loop's. */
#ifndef AGENT_ARTIFACT_PREFETCHER_H
#define AGENT_ARTIFACT_PREFETCHER_H

#include "agent/artifact/code_store.h"
#include "agent/artifact/image_store.h"

enum { PREFETCHER_ORDERS_MAX = 4096 };

struct prefetcher;

struct prefetcher_config {
    struct code_store *code;
    struct image_store *images;
    struct disk_budget *budget; /* may be NULL */
    void *data;
    /* An order has begun or ended, so the leader should get the reports soon. */
    void (*changed)(void *data);
};

/* NOMEM. */
struct status prefetcher_open(struct prefetcher **out, const struct prefetcher_config *config);
/* Call it before the stores close. NULL is fine. */
void prefetcher_close(struct prefetcher *p);

/* Takes an order; the reports tell its outcome. fault: why the node cannot fetch now, or NULL. */
void prefetcher_take(struct prefetcher *p, uint64_t now_ms, const struct prefetch *m,
                     const char *fault);
/* Releases the orders that have failed or expired, and reports those that have not expired. The
 * reports are borrowed until the next call of any function here. */
struct prefetch_report *prefetcher_reports(struct prefetcher *p, uint64_t now_ms, size_t *count);
/* The stores have moved, and have forgotten all holds. The leader repeats its orders. */
void prefetcher_leave_behind(struct prefetcher *p);

#endif
