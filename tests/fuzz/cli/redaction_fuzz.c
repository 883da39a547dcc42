/* What a host sends for a support bundle: no invitation and no PEM block survives. */
#include "cli/support/redaction.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool has(const struct buffer *text, const char *part)
{
    return text->size > 0 && memmem(text->data, text->size, part, strlen(part)) != nullptr;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer out = {};
    redaction_log(bytes_of(data, size), &out);
    redaction_text(bytes_of(data, size), &out);
    CHECK(!has(&out, "skepinv_") && !has(&out, "-----BEGIN ") && !has(&out, "\033"));
    buffer_close(&out);
    return 0;
}
