/* A builder accepts only a preamble whose paths stay inside the directory. The input
 * also serves as the messages of a package tool. */
#include "cli/common/builder_disk.h"
#include "cli/common/builder_preamble.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    json_auto_t *line = json_loadb((const char *)data, size, 0, nullptr);
    const bool accepted = builder_preamble_set(line);
    const char *path;
    json_t *file;
    CHECK(accepted == (builder_preamble_get("archive_bytes") != nullptr));
    json_object_foreach(builder_preamble_get("files"), path, file) {
        CHECK(path[0] != '/' && strncmp(path, "../", 3) != 0 && strstr(path, "/../") == nullptr);
        CHECK(json_string_length(json_object_get(file, "sha256")) == 64);
    }
    (void)builder_preamble_set(nullptr);
    builder_disk_read(bytes_of(data, size));
    return 0;
}
