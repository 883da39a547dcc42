#include "cli/deploy/chunk_upload.h"

#include "cli/common/cli.h"

#include <string.h>

struct run {
    const struct chunk_upload *upload;
    size_t all, sent, stored;
    struct buffer chunks[CHUNK_UPLOAD_WINDOW];
    struct status status;
    struct errmsg msg;
};

static enum client_fill fill(void *data, uint32_t place, struct message *m)
{
    struct run *r = data;
    const struct chunk_upload *u = r->upload;
    struct buffer *chunk = &r->chunks[place];
    if (r->sent == r->all || !status_is_ok(r->status)) {
        return CLIENT_NO_MORE;
    }
    *m = (struct message){.type = MESSAGE_CHUNK_PUT,
                          .chunk_put = {.function = u->function, .upload = u->upload}};
    memcpy(m->chunk_put.digest.v, u->digests.data + r->sent++ * DIGEST_BYTES, DIGEST_BYTES);
    r->status = u->read(u->data, &m->chunk_put.digest, chunk, &r->msg);
    m->chunk_put.data = bytes_of(chunk->data, chunk->size);
    return status_is_ok(r->status) ? CLIENT_FILLED : CLIENT_NO_MORE;
}

static void done(void *data, uint32_t place, const struct message *answer, uint64_t took_us)
{
    struct run *r = data;
    const char *text, *leader;
    const struct status s = client_answer_status(answer, &text, &leader);
    (void)place;
    (void)took_us;
    if (status_is_ok(s)) {
        r->stored++;
        if (r->upload->stored != NULL) {
            r->upload->stored(r->upload->data, r->stored, r->all);
        }
    } else if (status_is_ok(r->status)) {
        r->status = status_fail(&r->msg, s.code, "%s", text);
    }
}

bool chunk_upload_run(struct client *c, const struct chunk_upload *upload, int *code)
{
    struct run r = {.upload = upload, .all = upload->digests.size / DIGEST_BYTES};
    const struct client_load load = {.data = &r,
                                     .outstanding = CHUNK_UPLOAD_WINDOW,
                                     .give_up_ms = CLIENT_REQUEST_MS,
                                     .until_us = UINT64_MAX,
                                     .fill = fill,
                                     .done = done};
    struct errmsg msg = {.text = ""};
    const struct status s = r.all == 0 ? status_ok() : client_load_run(c, &load, &msg);
    for (size_t i = 0; i < CHUNK_UPLOAD_WINDOW; i++) {
        buffer_close(&r.chunks[i]);
    }
    if (!status_is_ok(r.status)) {
        *code = cli_fail(r.status, r.msg.text);
    } else if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
    }
    return status_is_ok(r.status) && status_is_ok(s);
}
