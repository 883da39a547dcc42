/* A scheduler's answer to a question, as a table, as lines and as JSON: whatever functions have
 * written into it, a terminal gets nothing but text, and JSON can be read back. */
#include "cli/common/cli.h"
#include "common/check.h"
#include "proto/codec.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ANSWER_BYTES_MAX = 1 << 20 };

/* Neither control characters nor, as UTF-8, those of 8 bits. */
static void text_check(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        uint8_t c = (uint8_t)text[i], next = i + 1 < size ? (uint8_t)text[i + 1] : 0;
        CHECK((c >= ' ' || c == '\n') && c != 0x7F);
        CHECK(c != 0xC2 || next < 0x80 || next >= 0xA0);
    }
}

static void print(const struct records *r, bool json, const char *const *columns)
{
    char *text = nullptr;
    size_t size = 0;
    FILE *to = open_memstream(&text, &size);
    CHECK(to != nullptr);
    CHECK(output_records(to, json, r, columns) == CLI_DONE);
    CHECK(fclose(to) == 0);
    if (json) {
        json_t *back = json_loadb(text, size, 0, nullptr);
        CHECK(json_is_array(back) && json_array_size(back) == r->rows_count);
        json_decref(back);
    } else {
        text_check(text, size);
    }
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const columns[] = {"name", "revision", "state", "message", nullptr};
    struct arena a = {.bytes_max = ANSWER_BYTES_MAX};
    struct message m;
    if (status_is_ok(message_decode(bytes_of(data, size), &a, &m, nullptr)) &&
        m.type == MESSAGE_RECORDS) {
        print(&m.records, false, columns);
        print(&m.records, false, nullptr);
        print(&m.records, true, nullptr);
    }
    arena_close(&a);
    return 0;
}
