/* As image_unpack_fuzz, with archives whose headers are right: up to three different layers, each
 * behind a u8 that says how it is packed. The first u8 says whether they are layers or an archive
 * that holds a layout. */
#include "tests/fuzz/archives/archive_maker.h"
#include "tests/fuzz/archives/unpacked.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { LAYERS_MAX = 3, OUTER = 3 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader in = reader_of(bytes_of(data, size));
    struct buffer layers[LAYERS_MAX] = {}, archive = {};
    bool outer = reader_u8(&in) % (OUTER + 1) == OUTER;
    size_t count = 0;
    for (; count < LAYERS_MAX && in.rest.size > 0; count++) {
        enum archive_packing how = reader_u8(&in) % PACKING_COUNT_;
        archive.size = 0;
        archive_make(&in, &archive);
        archive_pack(how, bytes_of(archive.data, archive.size), &layers[count]);
    }
    unpacked_layers(layers, count, outer);
    for (size_t i = 0; i < count; i++) {
        buffer_close(&layers[i]);
    }
    buffer_close(&archive);
    return 0;
}
