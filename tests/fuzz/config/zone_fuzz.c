/* A time zone's file, and the text of its exceptions. */
#include "common/check.h"
#include "common/function/zone_file.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct zone_texts texts = {.rule = "CET-1CEST,M3.5.0,M10.5.0/3"};
    struct zone z;
    struct cron c;
    bool file = status_is_ok(zone_decode(bytes_of(data, size), &texts, nullptr));
    if (!file && size > 0 && size < sizeof texts.exceptions) {
        memcpy(texts.exceptions, data, size);
    }
    CHECK(status_is_ok(zone_parse(texts.rule, &z, nullptr)));
    if (!status_is_ok(zone_parse_exceptions(texts.exceptions, &z, nullptr))) {
        CHECK(!file);
        return 0;
    }
    CHECK(status_is_ok(cron_parse(size % 2 == 0 ? "30 2 * * *" : "30 * * * *", &c, nullptr)));
    for (size_t i = 0; i < z.exceptions_count; i++) {
        uint64_t after_ms = z.exceptions[i].from_s * 1000, next_ms = zone_next(&c, &z, after_ms);
        CHECK(next_ms == 0 || next_ms > after_ms);
    }
    return 0;
}
