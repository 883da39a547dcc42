/* Rules of .skepignore against a path, which stands on the first line. */
#include "common/check.h"
#include "common/function/ignore.h"

#include <stdint.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char path[256];
    struct errmsg msg = {""};
    struct ignore rules;
    const uint8_t *end = memchr(data, '\n', size);
    size_t used = end != nullptr ? (size_t)(end - data) : size;
    if (used >= sizeof path || end == nullptr) {
        return 0;
    }
    memcpy(path, data, used);
    path[used] = '\0';
    CHECK(status_is_ok(ignore_open(&rules, &msg)));
    if (!status_is_ok(ignore_parse(&rules, "", bytes_of(end + 1, size - used - 1), &msg))) {
        CHECK(msg.text[0] != '\0');
    }
    (void)ignore_has(&rules, path, true);
    CHECK(!ignore_has(&rules, path, false) || !ignore_keeps(&rules, path));
    ignore_close(&rules);
    return 0;
}
