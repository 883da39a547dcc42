#include "scheduler/server/deploy/chunk_pull.h"

#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/image_chunks.h"

enum { LOOKUPS_MAX = 2048 }; /* in one turn of the loop */

static struct session *somebody_else(const struct server *s, uint64_t turn)
{
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        const struct outbound *o = &s->outbound[(i + turn) % OUTBOUND_MAX];
        if (o->used && o->sessions[1] != NULL && o->sessions[1]->hello) {
            return o->sessions[1];
        }
    }
    return NULL;
}

/* False when there is no other scheduler. */
static bool ask(struct server *s, const struct digest *d)
{
    struct session *to = somebody_else(s, s->pull_turn++);
    if (to != NULL) {
        const struct message get = {
            .type = MESSAGE_CHUNK_GET, .request = ++s->request_last, .chunk_get = {.digest = *d}};
        session_send(s, to, &get);
    }
    return to != NULL;
}

/* Returns whether all code that was deployed after that index is here. */
static bool code_pull(struct server *s, uint64_t after_index)
{
    struct digests code = {.count = 0};
    bool complete = status_is_ok(code_digests(core_catalog(s->core), after_index, &code));
    for (size_t i = 0, asked = 0; i < code.count && asked < PULL_CHUNKS_MAX; i++) {
        if (!chunk_store_has(s->chunks, &code.items[i])) {
            complete = false;
            asked += ask(s, &code.items[i]) ? 1 : PULL_CHUNKS_MAX;
        }
    }
    digests_close(&code);
    return complete;
}

void chunk_pull_close(struct chunk_pull *p)
{
    arena_close(&p->images.arena);
    digests_close(&p->chunks);
    *p = (struct chunk_pull){0};
}

static struct status pass_begin(struct server *s, uint64_t after_index)
{
    const struct catalog *c = core_catalog(s->core);
    struct chunk_pull *p = &s->pull;
    *p = (struct chunk_pull){
        .running = true, .index = c->chunks_index, .misses = chunk_store_misses(s->chunks)};
    return image_copies_make(&p->images, c, after_index);
}

/* An image whose lists are not all here has its other chunks looked at in the next pass. */
static void image_begin(struct server *s, struct chunk_pull *p)
{
    const struct image_spec *spec = &p->images.items[p->images.next++];
    p->chunks.count = p->chunk_next = 0;
    bool readable = status_is_ok(image_list_digests(spec, &p->chunks));
    for (size_t i = 0; i < p->chunks.count; i++) {
        readable = readable && chunk_store_has(s->chunks, &p->chunks.items[i]);
    }
    if (readable) {
        p->chunks.count = 0;
        readable = status_is_ok(image_digests(s->chunks, spec, &p->chunks, NULL));
    }
    p->lacking = p->lacking || !readable;
}

static bool window_is_full(const struct server *s)
{
    return s->pull.open >= PULL_CHUNKS_MAX ||
           chunk_queue_bytes(s) >= (uint64_t)PULL_CHUNKS_MAX * CHUNK_BYTES;
}

void chunk_pull_continue(struct server *s)
{
    struct chunk_pull *p = &s->pull;
    for (unsigned n = 0; p->running && !s->closing && n < LOOKUPS_MAX && !window_is_full(s); n++) {
        if (p->chunk_next < p->chunks.count) {
            const struct digest *d = &p->chunks.items[p->chunk_next++];
            if (!chunk_store_has(s->chunks, d)) {
                p->lacking = true;
                p->open += ask(s, d) ? 1 : PULL_CHUNKS_MAX;
            }
        } else if (p->images.next < p->images.count) {
            image_begin(s, p);
        } else {
            s->pulled_index = p->lacking ? s->pulled_index : p->index;
            s->pulled_misses = p->lacking ? s->pulled_misses : p->misses;
            chunk_pull_close(p);
        }
    }
}

void chunk_pull_answered(struct server *s)
{
    s->pull.open -= s->pull.open > 0;
    s->pull.answered = true;
    chunk_pull_continue(s);
}

/* Only current revisions and those that history keeps, and images: all that the catalog names.
 * What it named when all was there is looked at again only after a chunk was missed. */
void chunks_pull(struct server *s)
{
    struct chunk_pull *p = &s->pull;
    const bool missed = s->pulled_misses != chunk_store_misses(s->chunks);
    if (!p->running && s->pulled_index == core_catalog(s->core)->chunks_index && !missed) {
        return;
    }
    const uint64_t after_index = missed ? 0 : s->pulled_index;
    if (!p->running && !status_is_ok(pass_begin(s, after_index))) {
        chunk_pull_close(p);
        return;
    }
    p->lacking = !code_pull(s, after_index) || p->lacking;
    p->open = p->answered ? p->open : 0; /* The requests or their answers were lost. */
    p->answered = false;
    chunk_pull_continue(s);
}
