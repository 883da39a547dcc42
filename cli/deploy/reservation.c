#include "cli/deploy/reservation.h"

#include <string.h>
#include <sys/random.h>
#include <uv.h>

enum { END_MS = 2000 };

struct reservation reservation_make(struct cli *cli, struct client *client, const char *function)
{
    static uint64_t number;
    if (number == 0 && getrandom(&number, sizeof number, 0) != (ssize_t)sizeof number) {
        number = uv_hrtime();
    }
    return (struct reservation){
        .cli = cli, .client = client, .function = function, .upload = number | 1};
}

bool reservation_query(const struct reservation *r, struct chunk_query query, struct arena *a,
                       struct bytes *out, int *code)
{
    struct message answer;
    query.upload = r->upload;
    query.function = r->function;
    const struct message m = {.type = MESSAGE_CHUNK_QUERY, .chunk_query = query};
    if (!cli_ask(r->cli, r->client, &m, CLIENT_REQUEST_MS, a, &answer, code)) {
        return false;
    }
    *out =
        answer.type == MESSAGE_CHUNK_MISSING ? answer.chunk_missing.digests : bytes_of(nullptr, 0);
    return true;
}

bool reservation_set(const struct reservation *r, uint64_t bytes, int *code)
{
    struct arena a = {};
    struct bytes none;
    const bool ok = bytes == 0 || reservation_query(r, (struct chunk_query){.reserve_bytes = bytes},
                                                    &a, &none, code);
    arena_close(&a);
    return ok;
}

void reservation_end(const struct reservation *r)
{
    struct arena a = {};
    struct message answer;
    struct errmsg ignored = {.text = ""};
    const struct message m = {.type = MESSAGE_CHUNK_QUERY,
                              .chunk_query = {.upload = r->upload, .ends = true}};
    (void)!status_is_ok(client_ask(r->client, &m, END_MS, &a, &answer, &ignored));
    arena_close(&a);
}

void reservation_digests_add(struct digests *all, struct bytes digests)
{
    for (size_t i = 0; i < digests.size / DIGEST_BYTES; i++) {
        struct digest d;
        memcpy(d.v, digests.data + i * DIGEST_BYTES, DIGEST_BYTES);
        (void)mem_must(status_is_ok(digests_add(all, &d)) ? all : nullptr);
    }
}
