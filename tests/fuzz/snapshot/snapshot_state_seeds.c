/* Seeds of snapshot_state_fuzz: the kinds of rows that the golden states of its corpus lack. */
#include "tests/lib/fuzz_seeds.h"
#include "tests/unit/snapshot/sample.h"

void seeds_make(void)
{
    struct buffer state = sample_state_with_connections();
    seed_put("connections", bytes_of(state.data, state.size));
    buffer_close(&state);
}
