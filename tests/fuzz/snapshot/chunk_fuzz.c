/* The inside of a sealed chunk: its length (u32, little-endian), then method and bytes as they come
 * out of the cipher. Also the sealed form, on the whole input. */
#include "agent/snapshot/store/sealed.h"
#include "common/check.h"
#include "common/mem.h"

#include <openssl/err.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct chunk_name name = {.key = {{'f', 'u', 'z', 'z'}}};
    static struct chunk_sealer *c;
    c = c != nullptr ? c : mem_must(chunk_sealer_new()); /* Once: it costs more than a chunk. */
    struct reader r = reader_of(bytes_of(data, size));
    struct buffer sealed = {};
    size_t length = reader_u32(&r) % SNAPSHOT_CHUNK_BYTES + 1;
    uint8_t *content = mem_must(mem_zalloc(2, length)); /* of its size, so that asan sees the end */
    if (status_is_ok(chunk_unpack(c, r.rest, content, length))) {
        CHECK(status_is_ok(chunk_seal(c, &name, bytes_of(content, length), &sealed)));
        CHECK(status_is_ok(
            chunk_open(c, &name, bytes_of(sealed.data, sealed.size), content + length, length)));
        CHECK(memcmp(content, content + length, length) == 0);
    }
    CHECK(!status_is_ok(chunk_open(c, &name, bytes_of(data, size), content, length)));
    CHECK(ERR_peek_error() == 0);
    buffer_close(&sealed);
    mem_free(content);
    return 0;
}
