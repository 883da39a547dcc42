/* The state of a cluster that has worked for a while. */
#include "tests/fuzz/scheduler/core_world.h"
#include "tests/lib/fuzz_seeds.h"

void seeds_make(void)
{
    struct buffer state = {};
    core_world_example(&state);
    seed_put("worked", bytes_of(state.data, state.size));
    buffer_close(&state);
}
