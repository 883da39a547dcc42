#include "agent/exchange/chunk_sources.h"

#include "common/mem.h"

/* A chunk that a scheduler has been asked for. */
struct asked {
    uint64_t ticket;
    const struct chunk_sources *from;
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
    if ((asked.ticket & CODE_STORE_TICKET) != 0) {
        code_store_chunk(asked.from->code, asked.ticket, s, chunk, message);
    } else {
        image_store_chunk(asked.from->images, asked.ticket, s, chunk, message);
    }
}

struct status chunk_sources_scheduler(void *data, const struct digest *digest, uint64_t ticket,
                                      uint32_t turn)
{
    const struct chunk_sources *from = data;
    if (from->uplink == NULL) {
        return status_of(STATUS_UNAVAILABLE);
    }
    const uint64_t peer = uplink_server(from->uplink, agent_core_leader(from->core),
                                        digest->v[DIGEST_BYTES - 1], turn);
    if (peer == 0) {
        return status_of(STATUS_UNAVAILABLE);
    }
    struct asked *asked = mem_alloc(sizeof *asked);
    if (asked == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *asked = (struct asked){ticket, from};
    struct message m = {.type = MESSAGE_CHUNK_GET, .chunk_get = {.digest = *digest}};
    struct status s = uplink_ask(from->uplink, peer, &m, on_answer, asked);
    if (!status_is_ok(s)) {
        mem_free(asked);
    }
    return s;
}

struct status chunk_sources_agent(void *data, const struct pair *source,
                                  const struct image_get *question, uint64_t ticket)
{
    const struct chunk_sources *from = data;
    return from->fetcher != NULL ? image_fetcher_ask(from->fetcher, source, question, ticket)
                                 : status_of(STATUS_UNAVAILABLE);
}
