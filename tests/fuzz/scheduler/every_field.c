/* Stands in for libFuzzer's main: runs core_restored_fuzz over every field of a restored state,
 * each with every value of state_twist.c. */
#include "common/check.h"
#include "tests/fuzz/scheduler/core_world.h"
#include "tests/fuzz/scheduler/state_twist.h"

#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { VALUES = 12, JOB_FRAMES = 128 };

int main(void)
{
    struct buffer example = {};
    unsigned runs = 0;
    core_world_example(&example);
    const struct bytes state = bytes_of(example.data, example.size);
    size_t frames = state_twist_frames(state);
    CHECK(frames > 2 && frames < JOB_FRAMES);
    for (size_t frame = 0; frame < frames; frame++) {
        unsigned fields = state_twist_fields(state, frame);
        for (unsigned input = 0; input < fields * VALUES; input++) {
            unsigned field = input / VALUES;
            const uint8_t twist[] = {(uint8_t)(frame == 0 ? 0 : JOB_FRAMES + frame), (uint8_t)field,
                                     (uint8_t)(field >> 8), (uint8_t)(input % VALUES)};
            (void)LLVMFuzzerTestOneInput(twist, sizeof twist);
            runs++;
        }
    }
    printf("%u states restored\n", runs);
    buffer_close(&example);
    return 0;
}
