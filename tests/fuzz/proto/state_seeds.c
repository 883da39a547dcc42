/* A state with all its fields. */
#include "common/check.h"
#include "proto/codec.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/unit/proto/values.h"

void seeds_make(void)
{
    struct arena a = {};
    struct buffer out = {};
    const struct state s = value_state(&a);
    CHECK(status_is_ok(state_encode(&s, &out)));
    seed_put("whole", bytes_of(out.data, out.size));
    buffer_close(&out);
    arena_close(&a);
}
