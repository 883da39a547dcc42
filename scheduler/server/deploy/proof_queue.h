/* Runs the proofs of uploaded images on a thread, one step at a time. Namespaces take turns, and so
 * do the images of a namespace: no number of uploads delays another namespace's image by more than
 * one step for each of its own steps.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_PROOF_QUEUE_H
#define SCHEDULER_SERVER_DEPLOY_PROOF_QUEUE_H

#include "common/ids.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/deploy/image_proof.h"

/* The owner's memory, from proof_queue_add until `done`. */
struct proof_entry {
    struct image_proof *proof; /* the queue frees it and sets NULL before `done` */
    const struct name *space;
    /* Gets the digests of the image's chunks, before the proof looks for those chunks. */
    void (*take_digests)(void *data, struct digests digests);
    /* CONFLICT: a chunk is missing or was damaged. Otherwise as image_proof_step. */
    void (*done)(void *data, struct status s, const char *message);
    void *data;
    struct proof_entry *prev, *next;
};

/* Zeros are an empty queue. */
struct proof_queue {
    uv_loop_t *loop;
    struct chunk_store *chunks;
    struct proof_entry *entries; /* the one that has waited longest first */
    struct proof_entry *running;
    struct name last; /* the namespace of the last step */
    struct offload offload;
    struct status status;
    struct errmsg msg;
    void (*stopped)(void *data);
    void *stopped_data;
};

/* `done` is called once, later; at once only when no thread can be started. */
void proof_queue_add(struct proof_queue *q, uv_loop_t *loop, struct chunk_store *chunks,
                     struct proof_entry *e);
/* Ends all proofs with UNAVAILABLE, and calls `stopped` once no thread runs. */
void proof_queue_stop(struct proof_queue *q, void (*stopped)(void *data), void *data);

#endif
