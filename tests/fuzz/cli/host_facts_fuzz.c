/* What a host says of itself, and a node's reason: all texts end, and a mark survives its
 * format. */
#include "cli/remote/host_facts.h"
#include "cli/remote/roll_mark.h"
#include "common/check.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = calloc(1, size + 1), reason[ROLL_REASON_BYTES];
    CHECK(text != nullptr);
    if (size > 0) {
        memcpy(text, data, size);
    }
    struct host_facts f;
    struct errmsg msg = {.text = ""};
    if (status_is_ok(host_facts_parse(text, &f, &msg))) {
        CHECK(strnlen(f.identity, FACT_BYTES) < FACT_BYTES);
        CHECK(strnlen(f.roles[HOST_AGENT].name, FACT_BYTES) < FACT_BYTES);
        CHECK(strnlen(f.installed[PACKAGE_CLI], FACT_BYTES) < FACT_BYTES);
    } else {
        CHECK(msg.text[0] != '\0');
    }
    struct roll_mark mark, again;
    if (roll_mark_parse(text, &mark)) {
        roll_mark_format(&mark, reason);
        CHECK(roll_mark_parse(reason, &again) && again.roll == mark.roll &&
              again.hold == mark.hold);
    }
    free(text);
    return 0;
}
