/* The body of a webhook's response: its quote is printable UTF-8 without the URL's secret. */
#include "common/check.h"
#include "common/utf8.h"
#include "scheduler/server/webhook_answer.h"

#include <string.h>

#define SECRET "t0ken-in-the-path"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct webhook_answer answer = {.size = 0};
    char quote[WEBHOOK_ANSWER_BYTES_MAX + 1];
    CHECK(webhook_answer_add(&answer, bytes_of(data, size)) == (size <= WEBHOOK_ANSWER_BYTES_MAX));
    webhook_answer_quote(&answer, "https://hooks.example/" SECRET, quote);
    CHECK(utf8_is_valid(quote, strlen(quote)));
    CHECK(strstr(quote, SECRET) == nullptr);
    for (const char *at = quote; *at != '\0'; at++) {
        CHECK((uint8_t)*at >= ' ');
    }
    return 0;
}
