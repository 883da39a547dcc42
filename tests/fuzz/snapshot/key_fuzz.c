/* The key of a snapshot: any bytes decode or are refused with a message, and what decodes survives
 * the round trip. */
#include "agent/snapshot/store/key.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct snapshot_key key;
    static struct snapshot_key back;
    struct buffer json = {};
    struct errmsg msg = {""};
    if (!status_is_ok(snapshot_key_decode(bytes_of(data, size), &key, &msg))) {
        CHECK(msg.text[0] != '\0');
        return 0;
    }
    CHECK(status_is_ok(snapshot_key_encode(&key, &json, &msg)));
    CHECK(status_is_ok(snapshot_key_decode(bytes_of(json.data, json.size), &back, &msg)));
    CHECK(memcmp(&key, &back, sizeof key) == 0 && !snapshot_key_differs(&key, &back, &msg));
    buffer_close(&json);
    return 0;
}
