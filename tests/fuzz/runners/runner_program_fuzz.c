/* The first bytes of a program that could not be executed, and the words of one that failed. */
#include "agent/runners/command/ends.h"
#include "agent/runners/command/program.h"

#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes head = bytes_of(data, size < PROGRAM_HEAD_BYTES ? size : PROGRAM_HEAD_BYTES);
    struct bytes name;
    if (program_interpreter(head, &name)) {
        CHECK(name.size > 0);
        CHECK(name.data >= data);
        CHECK(name.data + name.size <= data + head.size);
    }
    struct ends ends = {.size = 0};
    char text[1024];
    for (size_t at = 0; at < size;) {
        size_t step = 1 + data[at];
        step = step < size - at ? step : size - at;
        ends_add(&ends, bytes_of(data + at, step));
        at += step;
    }
    ends_text(&ends, text, sizeof text);
    CHECK(memchr(text, '\0', sizeof text) != nullptr);
    CHECK_IMPLIES(ends_are_blank(&ends) && size <= ENDS_BYTES, text[0] == '\0');
    return 0;
}
