/* The same bytes as a segment, an export, a signed head, a file, and the text of a record. */
#include "common/audit/audit_verify.h"
#include "common/check.h"
#include "common/mem.h"
#include "common/seal/keyring.h"
#include "scheduler/server/archive/audit_shelf.h"

#include <jansson.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What is a segment is an export of its own head, too. */
static void as_export(struct bytes in)
{
    struct audit_span span = {.first = 1, .last = 1};
    bool segment = status_is_ok(audit_span_read(in, &span, nullptr));
    struct audit_head own = {.first = span.first, .number = span.last, .head = span.head};
    struct audit_head other = own;
    struct audit_verdict verdict;
    void *copy = mem_must(mem_dup(in.data, in.size));
    FILE *f = mem_must(fmemopen(copy, in.size, "r"));
    CHECK(status_is_ok(audit_verify(f, &own, &other, 1, &verdict, nullptr)) == segment);
    (void)fclose(f);
    mem_free(copy);
}

static void as_file(struct bytes in)
{
    static const struct seal_key key = {{1}};
    const struct audit_file file = {.first = 1, .last = 2, .last_ms = 2000};
    struct keyring *ring = mem_must(keyring_new());
    struct buffer lines = {};
    CHECK(status_is_ok(keyring_put(ring, KEYRING_FIRST, &key)));
    CHECK(audit_file_open(ring, &file, in, &lines, nullptr).code == STATUS_CORRUPT);
    buffer_close(&lines);
    keyring_free(ring);
}

static void as_text(struct bytes in)
{
    char text[2 * AUDIT_TEXT_BYTES_MAX] = "";
    memcpy(text, in.data, in.size < sizeof text ? in.size : sizeof text - 1);
    const struct audit_line line = {.number = 1, .who = text, .object = text, .detail = text};
    struct buffer out = {};
    struct digest head;
    struct audit_span span;
    CHECK(status_is_ok(audit_line_put(&line, &out, &head)));
    CHECK(status_is_ok(audit_span_read(bytes_of(out.data, out.size), &span, nullptr)));
    json_t *record = json_loadb((const char *)out.data, out.size, JSON_REJECT_DUPLICATES, nullptr);
    CHECK(json_object_size(record) == 12);
    json_decref(record);
    buffer_close(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes in = bytes_of(data, size);
    struct audit_head head;
    if (size > 0) {
        as_export(in);
        as_file(in);
        as_text(in);
        CHECK(!status_is_ok(audit_head_check(in, "", &head, nullptr)));
    }
    return 0;
}
