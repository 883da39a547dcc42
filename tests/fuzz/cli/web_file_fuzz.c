/* web.json: what is taken has an address and texts that end, and a refusal says why. */
#include "cli/common/api_token.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct web_file f;
    struct errmsg msg = {.text = ""};
    memset(&f, 'x', sizeof f);
    struct status s = web_file_parse(bytes_of(data, size), &f, &msg);
    if (!status_is_ok(s)) {
        CHECK(s.code == STATUS_INVALID && msg.text[0] != '\0' && f.url[0] == 'x');
        return 0;
    }
    CHECK(memchr(f.url, '\0', sizeof f.url) != nullptr &&
          status_is_ok(web_url_check(f.url, nullptr)));
    CHECK(memchr(f.token, '\0', sizeof f.token) != nullptr &&
          memchr(f.ca, '\0', sizeof f.ca) != nullptr);
    return 0;
}
