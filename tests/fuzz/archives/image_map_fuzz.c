/* A list of content-defined chunks: u32 size of the image | the list. A map that is accepted covers
 * the image without a gap, and writes the same list again. */
#include "common/check.h"
#include "common/store/image_map.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct digest any;
    struct reader in = reader_of(bytes_of(data, size));
    const uint64_t bytes = reader_u32(&in);
    const struct image_lists lists = {bytes, (uint32_t)(in.rest.size / IMAGE_CONTENT_ENTRY_BYTES),
                                      bytes_of(&any, sizeof any)};
    struct image_map m;
    if (!status_is_ok(image_map_open(&m, &lists))) {
        return 0;
    }
    if (status_is_ok(image_map_take_list(&m, 0, in.rest)) && status_is_ok(image_map_finish(&m))) {
        struct buffer again = {};
        uint64_t at = 0;
        for (uint32_t i = 0; i < m.count; at += m.chunks[i++].size) {
            CHECK(m.chunks[i].offset == at && image_map_find(&m, at) == i);
            CHECK(m.chunks[i].size <= IMAGE_CHUNK_BYTES);
        }
        CHECK(at == bytes && status_is_ok(image_map_list(&m, 0, &again)));
        CHECK(again.size == in.rest.size && memcmp(again.data, in.rest.data, again.size) == 0);
        buffer_close(&again);
    }
    image_map_close(&m);
    return 0;
}
