/* What `skep dead list` might show of a function that writes to the terminal. */
#include "common/check.h"
#include "proto/codec.h"
#include "tests/lib/fuzz_seeds.h"

void seeds_make(void)
{
    struct pair first[] = {{.key = "name", .value = "f"},
                           {.key = "revision", .value = "0123456789abcdef0123456789abcdef"},
                           {.key = "message", .value = "\x1b[31m\xc2\x9b caf\xc3\xa9\r\n\t\x7f"},
                           {.key = "attempts", .value = "3", .value_kind = 1},
                           {.key = "held", .value = "true", .value_kind = 2}};
    struct pair second[] = {{.key = "name", .value = "g"}, {.key = "state", .value = "dead"}};
    struct record rows[] = {{first, 5}, {second, 2}};
    const struct message m = {.type = MESSAGE_RECORDS,
                              .request = 1,
                              .records = {.message = "", .rows = rows, .rows_count = 2}};
    struct buffer out = {};
    CHECK(status_is_ok(message_encode(&m, &out)));
    seed_put("dead", bytes_of(out.data, out.size));
    buffer_close(&out);
}
