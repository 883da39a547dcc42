/* A save turns the files of a hold (holds.h) into an image: a build step or a saved sandbox.
 *
 *     owner --hold_save--> leader --save_order--> agent: freeze, pack, thaw
 *                          leader <--chunk_query, chunk_put, save_report-- agent
 *     owner <--the pin---- leader: verify, replicate, commit
 *
 * The owner repeats its request until it has the result, and each request repeats the order. The
 * agent keeps the last layer of each instance, so a new leader gets the same files.
 *
 * Thread: any; constants only. */
#ifndef PROTO_SAVES_H
#define PROTO_SAVES_H

#include <stdint.h>

enum {
    SAVE_ID_BYTES_MAX = 64,
    SAVE_WAIT_MS_MAX = 20 * 1000,
    SAVE_ABANDONED_MS = 60 * 1000, /* without a request, a save is canceled */
    SAVE_STACK_MAX = 32,           /* images in a root; a save merges layers to stay within it */
};
constexpr uint64_t SAVE_FOR_MS_MAX = UINT64_C(365) * 24 * 3600 * 1000;

#endif
