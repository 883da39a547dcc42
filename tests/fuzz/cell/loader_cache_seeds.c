/* A cache with a few libraries, alone and behind an empty table of the old format. */
#include "agent/cell/loader_cache.h"
#include "common/check.h"
#include "tests/lib/fuzz_seeds.h"

void seeds_make(void)
{
    static const char old_table[16] = "ld.so-1.7.0";
    const char *const names[] = {"libz.so.1", "libcuda.so.1", "libcuda.so.570.1", "libc.so.6"};
    struct buffer cache = {}, both = {};
    CHECK(status_is_ok(loader_cache_add(bytes_of(nullptr, 0),
                                        (struct loader_libraries){"/lib", names, 4}, &cache)));
    CHECK(status_is_ok(buffer_append(&both, old_table, sizeof old_table)));
    CHECK(status_is_ok(buffer_append(&both, cache.data, cache.size)));
    seed_put("new", bytes_of(cache.data, cache.size));
    seed_put("both", bytes_of(both.data, both.size));
    buffer_close(&cache);
    buffer_close(&both);
}
