/* One of each command of the log, with all its fields. */
#include "common/check.h"
#include "proto/codec.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/unit/proto/values.h"

void seeds_make(void)
{
    struct arena a = {};
    struct buffer out = {};
    for (int type = COMMAND_NONE + 1; type < COMMAND_TYPE_COUNT_; type++) {
        const struct command c = value_command(&a, (enum command_type)type);
        CHECK(status_is_ok(command_encode(&c, &out)));
        seed_put(command_type_name((enum command_type)type), bytes_of(out.data, out.size));
        out.size = 0;
        arena_reset(&a);
    }
    buffer_close(&out);
    arena_close(&a);
}
