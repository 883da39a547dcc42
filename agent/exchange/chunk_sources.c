#include "agent/exchange/chunk_sources.h"

#include "common/mem.h"

/* Gets a chunk, or a status that says why there is none. chunk and message are borrowed for the
 * call. */
typedef void (*chunk_came)(void *data, uint64_t ticket, struct status s, struct bytes chunk,
                           const char *message);

/* A chunk that a scheduler has been asked for. */
struct asked {
    uint64_t ticket;
    chunk_came came;
    void *data;
};

static void on_answer(void *data, struct status s, const struct message *m)
{
    struct asked asked = *(struct asked *)data;
    mem_free(data);
    const char *message = "the scheduler does not answer";
    struct bytes chunk = {0};
    if (status_is_ok(s) && m->type == MESSAGE_CHUNK_DATA) {
        s = status_of(status_from_wire(m->chunk_data.code));
        message = "the scheduler is missing a chunk";
        chunk = m->chunk_data.data;
    } else if (status_is_ok(s)) {
        enum status_code code =
            m->type == MESSAGE_REPLY ? status_from_wire(m->reply.code) : STATUS_INVALID;
        s = status_of(code == STATUS_OK ? STATUS_INVALID : code);
        message = m->type == MESSAGE_REPLY ? m->reply.message : "unexpected answer";
    }
    asked.came(asked.data, asked.ticket, s, chunk, message);
}

/* Asks the peer for a chunk; `came` is called once, later. UNAVAILABLE (also for peer 0), LIMIT,
 * NOMEM: `came` is not called. */
static struct status chunk_ask(struct uplink *u, uint64_t peer, const struct digest *digest,
                               uint64_t ticket, chunk_came came, void *data)
{
    if (peer == 0) {
        return status_of(STATUS_UNAVAILABLE);
    }
    struct asked *asked = mem_alloc(sizeof *asked);
    if (asked == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *asked = (struct asked){ticket, came, data};
    struct message m = {.type = MESSAGE_CHUNK_GET, .chunk_get = {.digest = *digest}};
    struct status s = uplink_ask(u, peer, &m, on_answer, asked);
    if (!status_is_ok(s)) {
        mem_free(asked);
    }
    return s;
}

static void code_came(void *data, uint64_t ticket, struct status s, struct bytes chunk,
                      const char *message)
{
    const struct chunk_sources *from = data;
    code_store_chunk(from->code, ticket, s, chunk, message);
}

static void image_came(void *data, uint64_t ticket, struct status s, struct bytes chunk,
                       const char *message)
{
    const struct chunk_sources *from = data;
    image_store_chunk(from->images, ticket, s, chunk, message);
}

struct status chunk_sources_code(void *data, const struct digest *digest, uint64_t ticket)
{
    struct chunk_sources *from = data;
    if (from->uplink == NULL) {
        return status_of(STATUS_UNAVAILABLE);
    }
    return chunk_ask(from->uplink, agent_core_leader(from->core), digest, ticket, code_came, from);
}

struct status chunk_sources_image(void *data, const struct digest *digest, uint64_t ticket,
                                  uint32_t turn)
{
    struct chunk_sources *from = data;
    if (from->uplink == NULL) {
        return status_of(STATUS_UNAVAILABLE);
    }
    /* Whole windows fail at once at one that lacks the image: the leader is next for all of
     * them. */
    uint32_t step = turn > 0 && turn <= IMAGE_STORE_WINDOW ? 1 : turn;
    uint64_t peer = uplink_server(from->uplink, agent_core_leader(from->core),
                                  digest->v[DIGEST_BYTES - 1], step);
    return chunk_ask(from->uplink, peer, digest, ticket, image_came, from);
}

struct status chunk_sources_agent(void *data, const struct pair *source,
                                  const struct image_get *question, uint64_t ticket)
{
    const struct chunk_sources *from = data;
    return from->fetcher != NULL ? image_fetcher_ask(from->fetcher, source, question, ticket)
                                 : status_of(STATUS_UNAVAILABLE);
}
