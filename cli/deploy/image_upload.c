#include "cli/deploy/image_upload.h"

#include "cli/deploy/chunk_upload.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "proto/upload_refusal.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

enum {
    QUERY_CHUNKS = 1024, /* asked about at once */
    /* For the leader to verify and replicate the image. It gives up itself without progress. */
    PUT_MS = 30 * 60 * 1000,
    PUT_MIB_MS = 500,
    TRIES_MAX = 4, /* each change of leader may take one */
    /* Schedulers may collect the chunks that no record names an hour after the last query. */
    RENEW_MS = 20 * 60 * 1000,
};

struct transfer {
    struct image_upload *to;
    const struct image_built *image;
    const char *owner; /* a name in the namespace that the chunks count against; may be empty */
    const struct image_map *stored; /* the form that the cluster gets */
    struct digest fixed_lists[IMAGE_LISTS_MAX], content_lists[IMAGE_CONTENT_LISTS_MAX];
    uint32_t next;   /* where the search for a missing chunk goes on */
    bool incomplete; /* the last answer to the record said that the leader lacks chunks */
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
    for (; im->next < im->stored->count; im->next++) {
        if (digest_compare(&im->stored->chunks[im->next].digest, digest) == 0) {
            return image_built_chunk(im->image, &im->stored->chunks[im->next++], out, msg);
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
                      im->stored->count);
    }
}

/* Sends what the leader lacks of count chunks from first on. */
static bool put_some(struct transfer *im, uint32_t first, uint32_t count, int *code)
{
    struct arena a = {0};
    struct message answer;
    struct digest chunks[QUERY_CHUNKS];
    for (uint32_t i = 0; i < count; i++) {
        chunks[i] = im->stored->chunks[first + i].digest;
    }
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

static struct bytes lists_digest(const struct image_map *m, struct digest *out)
{
    struct buffer list = {0};
    for (uint32_t i = 0; i < image_map_lists(m); i++) {
        const bool good =
            status_is_ok(image_map_list(m, i, &list)) &&
            status_is_ok(digest_of(&(struct bytes){list.data, list.size}, 1, &out[i]));
        (void)mem_must(good ? out : NULL);
    }
    buffer_close(&list);
    return bytes_of(out, (size_t)image_map_lists(m) * DIGEST_BYTES);
}

static bool lists_put(struct transfer *im, const struct image_map *m, const struct digest *digests,
                      int *code)
{
    struct buffer list = {0};
    bool ok = true;
    for (uint32_t i = 0; i < image_map_lists(m) && ok; i++) {
        (void)mem_must(status_is_ok(image_map_list(m, i, &list)) ? &list : NULL);
        ok = put(im, &digests[i], bytes_of(list.data, list.size), code);
    }
    buffer_close(&list);
    return ok;
}

static bool upload(struct transfer *im, int *code)
{
    bool ok = true;
    uint64_t renewed_ns = uv_hrtime();
    for (uint32_t at = 0; at < im->stored->count && ok; at += QUERY_CHUNKS) {
        if (uv_hrtime() - renewed_ns >= RENEW_MS * UINT64_C(1000000)) {
            for (uint32_t sent = 0; sent < at && ok; sent += QUERY_CHUNKS) {
                ok = put_some(im, sent, QUERY_CHUNKS, code);
            }
            renewed_ns = uv_hrtime();
        }
        uint32_t left = im->stored->count - at;
        ok = ok && put_some(im, at, left < QUERY_CHUNKS ? left : QUERY_CHUNKS, code);
    }
    if (im->to->sent > 0 && isatty(STDERR_FILENO) != 0) {
        (void)fputs("\nthe schedulers verify and replicate the image\n", stderr);
    }
    return ok && lists_put(im, &im->image->fixed, im->fixed_lists, code) &&
           (!im->stored->by_content || lists_put(im, im->stored, im->content_lists, code));
}

/* Sends the image's record. CONFLICT: the leader lacks chunks. The leader may answer only after
 * minutes, and a record that is put twice does no harm, so a lost connection is no failure. */
static struct status record_try(struct transfer *im, const struct message *m, struct errmsg *msg)
{
    const uint32_t timeout_ms = PUT_MS + (uint32_t)(im->image->bytes >> 20) * PUT_MIB_MS;
    struct arena a = {0};
    struct message answer;
    const char *text, *leader;
    struct status s = status_of(STATUS_UNKNOWN);
    for (unsigned tries = 0; s.code == STATUS_UNKNOWN && tries < TRIES_MAX; tries++) {
        s = client_ask(im->to->client, m, timeout_ms, &a, &answer, msg);
    }
    im->incomplete = status_is_ok(s) && upload_is_incomplete(&answer);
    if (status_is_ok(s)) {
        s = client_answer_status(&answer, &text, &leader);
        (void)snprintf(msg->text, sizeof msg->text, "%s", status_is_ok(s) ? "" : text);
    }
    arena_close(&a);
    return s;
}

/* Sends the record ahead of the chunks, so that a lack of permission, quota or cluster version
 * shows before a long upload, in the form that the cluster can store. A leader of an earlier build
 * would overlook the content-defined lists. */
static struct status form_choose(struct transfer *im, const struct message *m, struct errmsg *msg)
{
    struct image_spec *spec = m->image_put.spec;
    spec->lists = lists_digest(&im->image->fixed, im->fixed_lists);
    if (client_leader_reads(im->to->client) >= IMAGE_CONTENT_VERSION) {
        im->stored = &im->image->content;
        spec->content_lists = lists_digest(im->stored, im->content_lists);
        spec->content_chunks = im->stored->count;
        const struct status s = record_try(im, m, msg);
        if (s.code != STATUS_UNSUPPORTED) {
            return s;
        }
    }
    im->stored = &im->image->fixed;
    spec->content_lists = bytes_of(NULL, 0);
    spec->content_chunks = 0;
    return im->image->bytes <= IMAGE_FIXED_BYTES_MAX
               ? record_try(im, m, msg)
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "the image has %" PRIu64 " bytes, and more than 4 GiB needs cluster "
                             "version %d; see skep cluster finalize",
                             im->image->bytes, IMAGE_CONTENT_VERSION);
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
    struct errmsg msg = {.text = ""};
    struct status s = form_choose(&im, &m, &msg);
    to->chunks = im.stored->count;
    for (unsigned tries = 0; im.incomplete && tries < TRIES_MAX; tries++) {
        if (!upload(&im, code)) {
            return false;
        }
        s = record_try(&im, &m, &msg);
    }
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
    }
    return status_is_ok(s);
}
