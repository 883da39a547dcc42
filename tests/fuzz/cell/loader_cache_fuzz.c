/* An image's /etc/ld.so.cache: any bytes give a cache that has the added library and that can be
 * read again. */
#include "agent/cell/loader_cache.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char path[] = "/driver/libcuda.so.1";
    const char *const names[] = {"libcuda.so", "libnvidia-ml.so.1", "libcuda.so.1"};
    struct buffer first = {}, second = {};
    const struct status s = loader_cache_add(
        bytes_of(data, size), (struct loader_libraries){"/driver", names, 3}, &first);
    CHECK(status_is_ok(s) || s.code == STATUS_LIMIT);
    if (status_is_ok(s)) {
        CHECK(first.size <= LOADER_CACHE_BYTES_MAX &&
              memmem(first.data, first.size, path, sizeof path) != nullptr);
        CHECK(status_is_ok(loader_cache_add(bytes_of(first.data, first.size),
                                            (struct loader_libraries){"/driver", names, 0},
                                            &second)));
        CHECK(second.size == first.size && memcmp(first.data, second.data, first.size) == 0);
    }
    buffer_close(&first);
    buffer_close(&second);
    return 0;
}
