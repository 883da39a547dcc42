/* What reaches skep login on its loopback port or its standard input. */
#include "cli/common/login_redirect.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char code[LOGIN_CODE_BYTES] = "";
    struct errmsg msg = {.text = ""};
    const struct status s = login_redirect_parse(bytes_of(data, size), "s1", code, &msg);
    const char *shown = status_is_ok(s) ? code : msg.text;
    CHECK(shown[0] != '\0');
    CHECK(s.code == STATUS_INVALID || memmem(data, size, "state=", strlen("state=")) != nullptr);
    for (; *shown != '\0'; shown++) {
        CHECK(*shown >= ' ' && *shown <= '~');
    }
    return 0;
}
