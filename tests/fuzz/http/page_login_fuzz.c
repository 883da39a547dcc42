/* A browser's login at a web function. The input is a Cookie header, a line end and a query. */
#include "common/check.h"
#include "common/mem.h"
#include "scheduler/web/base/page_login.h"

#include <string.h>

#define ORIGIN "https://f.test/"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = mem_must(mem_zalloc(1, size + 2)), credential[PAGE_CREDENTIAL_BYTES];
    if (size > 0) {
        memcpy(text, data, size);
    }
    const size_t line = strcspn(text, "\n");
    text[line] = '\0';
    const struct http_request r = {.path = "/",
                                   .query = text + line + 1,
                                   .host = "f.test",
                                   .headers = &(struct http_header){"cookie", text},
                                   .headers_count = 1};
    struct page_redirect to;
    if (page_credential_find(&r, "f.test", credential)) {
        CHECK(strcmp(credential + 2 * (size_t)LOGIN_HEX_DIGITS + 1, "@f.test") == 0);
    }
    if (status_is_ok(page_login_finish(&r, &to, nullptr))) {
        CHECK(strncmp(to.location, ORIGIN, strlen(ORIGIN)) == 0);
        CHECK(strstr(to.cookie, PAGE_COOKIE_ATTRIBUTES) != nullptr);
    }
    CHECK(status_is_ok(page_login_begin(&r, "f.test", "https://d.test", &to, nullptr)));
    CHECK(strstr(to.location, "https://d.test/#login=f.test,") == to.location);
    mem_free(text);
    return 0;
}
