/* Carries out the leader's orders to save held instances (proto/saves.h). The layer stays in the
 * node's image store, so the next build step fetches nothing.
 *
 * Thread: the loop's. Each packing has a thread, since it may take minutes. */
#ifndef AGENT_SAVE_SAVER_H
#define AGENT_SAVE_SAVER_H

#include "agent/artifact/image_store.h"
#include "agent/instance/instance_table.h"

enum {
    SAVER_PACKS_MAX = 2,   /* at a time, divided between namespaces as common/share.h says */
    SAVER_THREADS_MAX = 8, /* Up to this total, a namespace's first packing does not wait. */
};

struct saver;

struct saver_config {
    uv_loop_t *loop;
    struct instance_table *instances;
    struct image_store *images;
    void *data;
    bool (*send)(void *data, uint64_t peer, const struct message *m); /* false: not now */
};

/* NOMEM. */
struct status saver_open(struct saver **out, const struct saver_config *config);
/* Cancels all saves. The image store must stay open until `closed`, which comes from the loop. */
void saver_close(struct saver *s, void (*closed)(void *data), void *data);

/* An order may be ignored for a time; the leader repeats it. */
void saver_order(struct saver *s, uint64_t peer, const struct save_order *order);
/* False if the message answers no request of the saver. */
bool saver_answer(struct saver *s, uint64_t peer, const struct message *m);

#endif
