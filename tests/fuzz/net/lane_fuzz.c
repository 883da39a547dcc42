/* The headers of a lane's requests and answers. What is accepted lies within the limits, and a
 * request encodes to the same bytes. */
#include "common/check.h"
#include "common/net/lane_wire.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lane_request request;
    if (status_is_ok(lane_request_decode(bytes_of(data, size), &request, nullptr))) {
        uint8_t again[LANE_REQUEST_BYTES];
        CHECK(request.kind >= LANE_GET_STORED && request.kind < LANE_KINDS_END_);
        CHECK(request.size <= LANE_CHUNK_BYTES_MAX);
        lane_request_encode(&request, again);
        CHECK(size == sizeof again && memcmp(again, data, size) == 0);
    }
    struct lane_answer answer;
    if (status_is_ok(lane_answer_decode(bytes_of(data, size), &answer, nullptr))) {
        CHECK(answer.code < STATUS_CODE_MAX_ && answer.wait < LANE_WAITS_END_);
        CHECK(answer.size <= LANE_CHUNK_BYTES_MAX);
        CHECK(answer.code == STATUS_OK || answer.size < ERRMSG_BYTES_MAX);
    }
    return 0;
}
