/* As package_unpack_fuzz, with archives whose headers are right. */
#include "tests/fuzz/archives/archive_maker.h"
#include "tests/fuzz/archives/unpacked.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader in = reader_of(bytes_of(data, size));
    struct buffer archive = {};
    archive_make(&in, &archive);
    unpacked_package(bytes_of(archive.data, archive.size));
    buffer_close(&archive);
    return 0;
}
