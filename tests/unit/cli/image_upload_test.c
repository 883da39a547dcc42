/* A slow upload of an image. The linker replaces the clock, and the leader with one that collects
 * every chunk an hour after its last use. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/deploy/chunk_upload.h"
#include "cli/deploy/image_upload.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <string.h>
#include <uv.h>

enum { CHUNKS = 20000, CHUNK_BYTES = 512, CHUNK_MS = 500, GRACE_MS = 3600 * 1000 };

static uint64_t now_ms = GRACE_MS, used_ms[CHUNKS];
static unsigned uploaded, leader_changes_at; /* A new leader has no chunks. */

static uint64_t *use_of(const uint8_t *digest)
{
    uint32_t number;
    memcpy(&number, digest, sizeof number);
    return &used_ms[number];
}

static struct bytes missing_of(struct bytes digests, struct arena *a)
{
    uint8_t *missing = arena_zalloc(a, digests.size, 1);
    size_t size = 0;
    for (size_t at = 0; at < digests.size; at += DIGEST_BYTES) {
        uint64_t *used = use_of(digests.data + at);
        if (now_ms - *used < GRACE_MS) {
            *used = now_ms;
        } else {
            memcpy(missing + size, digests.data + at, DIGEST_BYTES);
            size += DIGEST_BYTES;
        }
    }
    return bytes_of(missing, size);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(uv_hrtime) __wrap_uv_hrtime;
__typeof__(client_ask) __wrap_client_ask;
__typeof__(chunk_upload_run) __wrap_chunk_upload_run;

uint64_t __wrap_uv_hrtime(void)
{
    return now_ms * 1000000;
}

struct status __wrap_client_ask(struct client *, const struct message *m, uint32_t, struct arena *a,
                                struct message *answer, struct errmsg *)
{
    *answer = (struct message){.type = MESSAGE_REPLY, .reply = {.message = "", .leader = ""}};
    if (m->type == MESSAGE_CHUNK_QUERY) {
        *answer =
            (struct message){.type = MESSAGE_CHUNK_MISSING,
                             .chunk_missing = {.digests = missing_of(m->chunk_query.digests, a)}};
    }
    for (size_t i = 0; m->type == MESSAGE_IMAGE_PUT && i < CHUNKS; i++) {
        if (now_ms - used_ms[i] >= GRACE_MS) {
            answer->reply.code = STATUS_CONFLICT;
            answer->reply.message = "not all chunks of the image have been uploaded";
            answer->reply.detail = bytes_of("upload_incomplete", strlen("upload_incomplete"));
        }
    }
    return status_ok();
}

bool __wrap_chunk_upload_run(struct client *, const struct chunk_upload *upload, int *code)
{
    *code = CLI_DONE;
    for (size_t at = 0; at < upload->digests.size; at += DIGEST_BYTES, uploaded++) {
        struct digest digest;
        struct buffer data = {};
        memcpy(&digest, upload->digests.data + at, sizeof digest);
        assert_true(status_is_ok(upload->read(upload->data, &digest, &data, nullptr)));
        buffer_close(&data);
        if (uploaded == leader_changes_at) {
            memset(used_ms, 0, sizeof used_ms);
        }
        now_ms += CHUNK_MS;
        *use_of(upload->digests.data + at) = now_ms;
    }
    return true;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static struct image_upload_counts upload_run(unsigned change_at)
{
    AUTO_CLOSE int zeros = open("/dev/zero", O_RDONLY | O_CLOEXEC);
    now_ms += GRACE_MS;
    uploaded = 0;
    leader_changes_at = change_at;
    static struct image_chunk chunks[CHUNKS];
    for (uint32_t i = 0; i < CHUNKS; i++) {
        memcpy(chunks[i].digest.v, &i, sizeof i);
        chunks[i].size = CHUNK_BYTES;
    }
    const uint64_t bytes = (uint64_t)CHUNKS * CHUNK_BYTES;
    const struct image_built image = {
        .fd = zeros, .bytes = bytes, .content = {bytes, true, chunks, CHUNKS}};
    struct image_upload upload = {
        .image = &image, .architecture = architecture_own(), .space = "shop", .name = "model"};
    int code = CLI_DONE;
    assert_true(image_upload_run(&upload, &code));
    return upload.counts;
}

static void an_upload_of_hours_sends_each_chunk_once(void **)
{
    (void)upload_run(0);
    assert_int_equal(uploaded, CHUNKS);
}

static void a_chunk_that_a_new_leader_needs_again_counts_once(void **)
{
    const struct image_upload_counts counts = upload_run(CHUNKS - 1);
    assert_true(uploaded >= 2 * CHUNKS - 1);
    assert_int_equal(counts.sent, CHUNKS);
    assert_int_equal(counts.chunks, CHUNKS);
    assert_int_equal(counts.sent_bytes, CHUNKS * CHUNK_BYTES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_upload_of_hours_sends_each_chunk_once),
        cmocka_unit_test(a_chunk_that_a_new_leader_needs_again_counts_once),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
