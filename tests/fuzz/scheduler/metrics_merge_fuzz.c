/* What a daemon gives the leader as its metrics. Whatever is taken speaks for that daemon alone. */
#include "common/check.h"
#include "common/metrics_merge.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char own[] = "{daemon=\"n1\",role=\"agent\"";
    static const char other[] = "{daemon=\"s1\",role=\"scheduler\"";
    struct metrics_merge m = {.bytes_max = 16 << 10};
    struct buffer out = {};
    struct errmsg msg = {.text = ""};
    for (int i = 0; i < 4; i++) {
        size_t before = m.bytes;
        struct status s = metrics_merge_add(&m, i < 2 ? "n1" : "s1", i < 2 ? "agent" : "scheduler",
                                            bytes_of(data, size), &msg);
        CHECK(status_is_ok(s) || m.bytes == before);
    }
    CHECK(status_is_ok(metrics_merge_print(&m, &out)));
    CHECK(out.size == m.bytes && m.bytes <= m.bytes_max);
    CHECK(status_is_ok(buffer_append(&out, "", 1)));
    for (const char *line = (const char *)out.data; *line != '\0'; line = strchr(line, '\n') + 1) {
        const char *labels = line + strcspn(line, "{ \n");
        CHECK(line[0] == '#' || strncmp(labels, own, strlen(own)) == 0 ||
              strncmp(labels, other, strlen(other)) == 0);
    }
    buffer_close(&out);
    metrics_merge_close(&m);
    return 0;
}
