/* The metrics of a function's server: what passes the filter names no series of Skep, and passes
 * it again unchanged. */
#include "common/check.h"
#include "common/tenant_metrics.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer once = {}, twice = {};
    struct errmsg msg = {.text = ""};
    if (status_is_ok(tenant_metrics_filter(bytes_of(data, size), &once, &msg)) && once.size > 0) {
        const struct bytes text = bytes_of(once.data, once.size);
        CHECK(text.size < 5 || memcmp(text.data, "skep_", 5) != 0);
        CHECK(memmem(text.data, text.size, "\nskep_", 6) == nullptr);
        CHECK(status_is_ok(tenant_metrics_filter(text, &twice, &msg)));
        CHECK(bytes_equal(text, bytes_of(twice.data, twice.size)));
    }
    buffer_close(&once);
    buffer_close(&twice);
    return 0;
}
