/* One of each message, with all its fields. */
#include "common/check.h"
#include "proto/codec.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/unit/proto/values.h"

void seeds_make(void)
{
    struct arena a = {};
    struct buffer out = {};
    for (int type = MESSAGE_NONE + 1; type < MESSAGE_TYPE_COUNT_; type++) {
        const struct message m = value_message(&a, (enum message_type)type);
        CHECK(status_is_ok(message_encode(&m, &out)));
        seed_put(message_type_name((enum message_type)type), bytes_of(out.data, out.size));
        out.size = 0;
        arena_reset(&a);
    }
    buffer_close(&out);
    arena_close(&a);
}
