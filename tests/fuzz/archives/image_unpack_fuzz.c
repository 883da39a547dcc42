/* Two layers of an image, the same one twice, over each other: whatever they are, nothing appears
 * or changes beside the root, and nothing special in it. */
#include "common/check.h"
#include "tests/fuzz/archives/unpacked.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer layer = {};
    CHECK(status_is_ok(buffer_append(&layer, data, size)));
    const struct buffer both[] = {layer, layer};
    unpacked_layers(both, 2, false);
    buffer_close(&layer);
    return 0;
}
