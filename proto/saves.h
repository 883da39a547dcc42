/* A save turns the files of a hold (holds.h) into an image: a build step or a saved sandbox.
 *
 *     owner --hold_save--> leader --save_order--> agent: freeze, pack, thaw
 *                          leader <--chunk_query, chunk_put, save_report-- agent
 *     owner <--the pin---- leader: verify, replicate, commit
 *
 * The owner repeats its request until it has the result, and each request repeats the order. The
 * agent keeps the last layer of each instance, so a new leader gets the same files.
 *
 * Thread: any; no state. */
#ifndef PROTO_SAVES_H
#define PROTO_SAVES_H

#include "common/ids.h"

#include <stdio.h>
#include <string.h>

enum {
    SAVE_VERSION = 20, /* of the cluster, and of the agents */
    SAVE_ID_BYTES_MAX = 64,
    SAVE_WAIT_MS_MAX = 20 * 1000,
    SAVE_ABANDONED_MS = 60 * 1000, /* without a request, a save is canceled */
    SAVE_STACK_MAX = 32,           /* images in a root; a save merges layers to stay within it */
};

/* Follows the name in ImageSpec.saved_from if the function had data_class phi. A save outlasts its
 * function, so it records the class itself. */
#define SAVED_FROM_PHI " (phi)"

static inline bool saved_from_is_phi(const char *saved_from)
{
    return strstr(saved_from, SAVED_FROM_PHI) != NULL;
}

static inline struct name saved_from_function(const char *saved_from)
{
    struct name name;
    (void)snprintf(name.text, sizeof name.text, "%.*s", (int)strcspn(saved_from, " "), saved_from);
    return name;
}

#endif
