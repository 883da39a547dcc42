#include "cli/common/image_upload.h"

#include "cli/common/chunk_upload.h"
#include "common/store/chunks.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

enum { QUERY_CHUNKS = 1024 /* asked about at once */, PUT_MS = 30 * 60 * 1000 };

struct transfer {
    struct image_upload *to;
    const struct image_built *image;
    const char *owner; /* a name in the namespace that the chunks count against; may be empty */
    struct digest lists[IMAGE_LISTS_MAX];
    uint32_t next; /* where the search for a missing chunk goes on */
};

static bool put(struct transfer *im, const struct digest *digest, struct bytes data, int *code)
{
    struct arena a = {0};
    struct message answer;
    const struct message m = {
        .type = MESSAGE_CHUNK_PUT,
        .chunk_put = {.digest = *digest, .data = data, .function = im->owner}};
    bool ok = cli_ask(im->to->cli, im->to->client, &m, CLIENT_REQUEST_MS, &a, &answer, code);
    arena_close(&a);
    return ok;
}

static struct status chunk_read(void *data, const struct digest *digest, struct buffer *out,
                                struct errmsg *msg)
{
    struct transfer *im = data;
    /* The scheduler lists missing chunks in the order of the question. */
    for (; im->next < im->image->chunks_count; im->next++) {
        if (digest_compare(&im->image->chunks[im->next], digest) == 0) {
            return image_built_chunk(im->image, im->next++, out, msg);
        }
    }
    return status_fail(msg, STATUS_INTERNAL,
                       "the scheduler asked for a chunk that the image does not have");
}

static void chunk_stored(void *data, size_t count, size_t all)
{
    struct transfer *im = data;
    (void)count;
    (void)all;
    im->to->sent++;
    if (isatty(STDERR_FILENO) != 0) {
        (void)fprintf(stderr, "\rupload %" PRIu32 " of at most %" PRIu32 " chunks", im->to->sent,
                      im->image->chunks_count);
    }
}

/* Sends what the leader lacks of count chunks from first on. */
static bool put_some(struct transfer *im, uint32_t first, uint32_t count, int *code)
{
    struct arena a = {0};
    struct message answer;
    const struct digest *chunks = &im->image->chunks[first];
    const struct message ask = {
        .type = MESSAGE_CHUNK_QUERY,
        .chunk_query = {.digests = bytes_of(chunks, (size_t)count * DIGEST_BYTES)}};
    bool ok = cli_ask(im->to->cli, im->to->client, &ask, CLIENT_REQUEST_MS, &a, &answer, code);
    if (ok && answer.type == MESSAGE_CHUNK_MISSING) {
        const struct chunk_upload missing = {.digests = answer.chunk_missing.digests,
                                             .function = im->owner,
                                             .data = im,
                                             .read = chunk_read,
                                             .stored = chunk_stored};
        im->next = first;
        ok = chunk_upload_run(im->to->client, &missing, code);
    }
    arena_close(&a);
    return ok;
}

static bool upload(void *data, int *code)
{
    struct transfer *im = data;
    bool ok = true;
    for (uint32_t at = 0; at < im->image->chunks_count && ok; at += QUERY_CHUNKS) {
        uint32_t left = im->image->chunks_count - at;
        ok = put_some(im, at, left < QUERY_CHUNKS ? left : QUERY_CHUNKS, code);
    }
    if (im->to->sent > 0 && isatty(STDERR_FILENO) != 0) {
        (void)fputc('\n', stderr);
    }
    for (uint32_t i = 0; i < image_lists_count(im->image->bytes) && ok; i++) {
        ok = put(im, &im->lists[i], image_built_list(im->image, i), code);
    }
    return ok;
}

/* Sends the record ahead of the chunks, so that a lack of permission or quota shows before a long
 * upload. *done: the leader has all chunks already. */
static bool record_try(const struct transfer *im, const struct message *m, bool *done, int *code)
{
    struct arena a = {0};
    struct message answer;
    struct errmsg msg = {.text = ""};
    const char *text = msg.text, *leader;
    struct status s = client_ask(im->to->client, m, PUT_MS, &a, &answer, &msg);
    s = status_is_ok(s) ? client_answer_status(&answer, &text, &leader) : s;
    *done = status_is_ok(s);
    if (!*done && s.code != STATUS_CONFLICT) {
        *code = cli_fail(s, text);
    }
    arena_close(&a);
    return *done || s.code == STATUS_CONFLICT;
}

bool image_upload_run(struct image_upload *to, int *code)
{
    char owner[2 * NAME_BYTES_MAX + 2] = "";
    const bool owned = to->space[0] != '\0';
    if (owned) {
        (void)snprintf(owner, sizeof owner, "%s/i", to->space);
    }
    struct transfer im = {
        .to = to, .image = to->image, .owner = to->function != NULL ? to->function : owner};
    const uint32_t lists = image_lists_count(im.image->bytes);
    for (uint32_t i = 0; i < lists; i++) {
        const struct bytes list = image_built_list(im.image, i);
        const struct status s = digest_of(&list, 1, &im.lists[i]);
        if (!status_is_ok(s)) {
            *code = cli_fail(s, "out of memory");
            return false;
        }
    }
    const struct oci_config *c = &im.image->config;
    struct text env[IMAGE_ENV_MAX], entrypoint[IMAGE_WORDS_MAX];
    for (size_t i = 0; i < c->env_count; i++) {
        env[i].text = c->env[i];
    }
    for (size_t i = 0; i < c->entrypoint_count; i++) {
        entrypoint[i].text = c->entrypoint[i];
    }
    struct image_spec spec = {.name = to->name,
                              .space = to->space,
                              .digest = im.image->digest,
                              .bytes = im.image->bytes,
                              .lists = bytes_of(im.lists, (size_t)lists * DIGEST_BYTES),
                              .env = env,
                              .env_count = c->env_count,
                              .workdir = c->workdir,
                              .entrypoint = entrypoint,
                              .entrypoint_count = c->entrypoint_count};
    const struct message m = {
        .type = MESSAGE_IMAGE_PUT,
        .image_put = {.spec = &spec,
                      .function = to->function,
                      .inventory = bytes_of(to->image->inventory.data, to->image->inventory.size)}};
    bool done = false;
    if (owned && !record_try(&im, &m, &done, code)) {
        return false;
    }
    struct arena a = {0};
    struct message answer;
    done = done || cli_upload(to->client, upload, &im, &m, PUT_MS, &a, &answer, code);
    arena_close(&a);
    return done;
}
