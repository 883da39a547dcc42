#include "cli/volume/volume_batch.h"

#include "common/mem.h"

#include <string.h>

enum {
    BATCH_BYTES_MAX = VOLUME_PIECE_BYTES + (256 << 10),
    BATCH_REQUESTS_MAX = 1000,
    FIELDS_BYTES = 256, /* of a request, without its path */
    ESCAPE_BYTES = 6,   /* that JSON takes for a byte of a path, at most */
};

struct status volume_batch_add(struct volume_batch *b, struct volume_request request,
                               size_t expected)
{
    json_auto_t *more = request.more;
    json_auto_t *fields = json_pack("{sssssI}", "op", request.op, "path", request.path, "length",
                                    (json_int_t)request.data.size);
    const size_t bytes =
        FIELDS_BYTES + ESCAPE_BYTES * strlen(request.path) + request.data.size + expected;
    if (fields == nullptr || (more != nullptr && json_object_update(fields, more) != 0)) {
        return status_fail(b->msg, STATUS_INVALID, "%s: the name is not valid UTF-8", request.path);
    }
    if (b->bytes + bytes > BATCH_BYTES_MAX || json_array_size(b->requests) == BATCH_REQUESTS_MAX) {
        TRY(volume_batch_flush(b));
    }
    b->requests = b->requests != nullptr ? b->requests : mem_must(json_array());
    if (!status_is_ok(buffer_append(&b->pieces, request.data.data, request.data.size)) ||
        json_array_append(b->requests, fields) != 0) {
        return status_fail(b->msg, STATUS_NOMEM, "out of memory");
    }
    b->bytes += bytes;
    return status_ok();
}

static struct status malformed(const struct volume_batch *b)
{
    return status_fail(b->msg, STATUS_CORRUPT, "%s gave a malformed answer",
                       b->tool->function.text);
}

/* Takes the answered requests out of the batch. */
static struct status answers_take(struct volume_batch *b, const json_t *answers, struct bytes data)
{
    struct reader pieces = reader_of(data);
    size_t sent = 0;
    if (json_array_size(answers) == 0 || json_array_size(answers) > json_array_size(b->requests)) {
        return malformed(b);
    }
    for (size_t i = 0; i < json_array_size(answers); i++) {
        const json_t *request = json_array_get(b->requests, 0),
                     *answer = json_array_get(answers, i);
        const struct bytes piece = reader_bytes(&pieces, volume_number(answer, "length"));
        TRY(pieces.failed ? malformed(b) : b->answered(b->data, request, answer, piece));
        sent += volume_number(request, "length");
        (void)json_array_remove(b->requests, 0);
    }
    buffer_consume(&b->pieces, sent);
    return status_ok();
}

struct status volume_batch_flush(struct volume_batch *b)
{
    while (json_array_size(b->requests) > 0) {
        json_auto_t *answer = nullptr;
        const struct volume_request all = {.op = "batch",
                                           .path = "",
                                           .more = json_pack("{sO}", "requests", b->requests),
                                           .data = bytes_of(b->pieces.data, b->pieces.size)};
        TRY(status_prefix(b->msg, volume_tool_ask(b->tool, all, &answer, b->msg), "%s",
                          volume_text(json_array_get(b->requests, 0), "path")));
        /* The tool's next call overwrites its data. */
        const size_t size = b->tool->data.size;
        uint8_t *data = mem_must(mem_dup(b->tool->data.data, size));
        const struct status s =
            answers_take(b, json_object_get(answer, "answers"), bytes_of(data, size));
        mem_free(data);
        TRY(s);
    }
    b->bytes = 0;
    return status_ok();
}

void volume_batch_close(struct volume_batch *b)
{
    json_decrefp(&b->requests);
    buffer_close(&b->pieces);
    b->bytes = 0;
}
