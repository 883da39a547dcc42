/* A function's bytes into the response parser, behind one byte that says whether the request was
 * HEAD and how the bytes are cut.
 *
 * What must hold: the owner sees only what response.h promises, and the cuts change nothing. */
#include "common/check.h"
#include "common/hash.h"
#include "common/http/response.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t head_check(const struct http_response *p)
{
    uint64_t digest = HASH_FNV1A + p->status;
    CHECK(p->status == 101 || (p->status >= 200 && p->status <= 599));
    CHECK(p->headers_count <= HTTP_RESPONSE_HEADERS_MAX);
    for (const struct http_header *h = p->headers; h < p->headers + p->headers_count; h++) {
        size_t name = strlen(h->name), value = strlen(h->value);
        CHECK(name > 0 && strcspn(h->name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ: \t\r\n") == name);
        CHECK(strcspn(h->value, "\r\n") == value);
        digest = hash_fnv1a(digest, h->name, name + 1);
        digest = hash_fnv1a(digest, h->value, value + 1);
    }
    return digest;
}

/* A digest of the response; 0: it is refused. */
static uint64_t parse(struct bytes in, bool head_request, size_t cut)
{
    struct http_response p;
    struct buffer body = {};
    struct errmsg msg;
    struct status s = status_ok();
    uint64_t digest = 0;
    http_response_init(&p, head_request);
    for (size_t at = 0; at < in.size && status_is_ok(s); at += cut) {
        size_t size = in.size - at < cut ? in.size - at : cut;
        s = http_response_feed(&p, bytes_of(in.data + at, size), &body, &msg);
        if (status_is_ok(s) && p.state != HTTP_RESPONSE_HEAD && digest == 0) {
            digest = head_check(&p);
            http_response_head_drop(&p);
        }
        CHECK(p.status == 101 || p.length < 0 || body.size <= (uint64_t)p.length);
    }
    s = status_is_ok(s) ? http_response_finish(&p, &msg) : s;
    if (status_is_ok(s) && p.status != 101) {
        bool bodyless = head_request || p.status == 204 || p.status == 304;
        CHECK(bodyless ? body.size == 0 : p.length < 0 || body.size == (uint64_t)p.length);
    }
    digest = status_is_ok(s) ? hash_fnv1a(digest, body.data, body.size) | 1 : 0;
    buffer_close(&body);
    http_response_close(&p);
    return digest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 1) {
        const struct bytes in = bytes_of(data + 1, size - 1);
        bool head_request = (data[0] & 1) != 0;
        CHECK(parse(in, head_request, in.size) == parse(in, head_request, (data[0] >> 1) % 16 + 1));
    }
    return 0;
}
