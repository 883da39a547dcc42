/* What a survey reads: any file of a data folder, searched for commands and markers. */
#include "common/check.h"
#include "scheduler/replica/stored.h"

enum { COMMAND_BYTES_MAX = 512 };

static const char needle[] = "skep-marker-0102030405060708-";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A marker in a part is one in the whole. */
static void on_command(void *data, struct bytes command)
{
    const uint64_t *oldest_ms = data;
    CHECK(command.size > 0 && command.size <= COMMAND_BYTES_MAX);
    CHECK(marker_oldest(needle, command) >= *oldest_ms);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t oldest_ms = marker_oldest(needle, bytes_of(data, size));
    stored_commands(bytes_of(data, size), COMMAND_BYTES_MAX, on_command, &oldest_ms);
    return 0;
}
