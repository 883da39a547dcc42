/* The stored form of a cluster ID, as in a scheduler's and in an agent's data directory. */
#include "common/check.h"
#include "proto/cluster_id.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char line[CLUSTER_ID_LINE_BYTES] = "", text[CLUSTER_ID_TEXT_BYTES];
    if (size > 0) {
        memcpy(line, data, size < sizeof line ? size : sizeof line - 1);
    }
    for (size_t count = 1; count <= CLUSTER_ID_NUMBERS_MAX; count++) {
        struct cluster_id c;
        uint64_t numbers[CLUSTER_ID_NUMBERS_MAX];
        if (status_is_ok(cluster_id_line_read(line, &c, numbers, count))) {
            CHECK(c.kind < CLUSTER_ID_KINDS);
            cluster_id_describe(&c, text);
        }
    }
    return 0;
}
