/* What a colleague pastes into skep login. */
#include "cli/common/invitation.h"
#include "common/base64.h"
#include "common/check.h"
#include "common/store/digest.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void text_try(struct bytes text)
{
    struct invitation first, second;
    struct errmsg msg = {.text = ""};
    struct buffer again = {};
    if (!status_is_ok(invitation_parse(text, &first, &msg))) {
        CHECK(msg.text[0] != '\0');
        return;
    }
    CHECK(status_is_ok(invitation_url_check(bytes_of(first.url, strlen(first.url)), nullptr)));
    CHECK(status_is_ok(invitation_format(&first, &again)));
    CHECK(status_is_ok(invitation_parse(bytes_of(again.data, again.size - 1), &second, nullptr)));
    CHECK(digest_compare(&first.secret, &second.secret) == 0 && first.for_ms == second.for_ms);
    CHECK(digest_compare(&first.ca, &second.ca) == 0 && strcmp(first.url, second.url) == 0);
    buffer_close(&again);
}

/* A fuzzer finds no checksum, so the input also serves as the fields in front of a correct one. */
static void fields_try(struct bytes fields)
{
    struct buffer raw = {}, text = {};
    struct digest checksum;
    CHECK(status_is_ok(digest_of(&fields, 1, &checksum)));
    CHECK(status_is_ok(buffer_append(&raw, fields.data, fields.size)));
    CHECK(status_is_ok(buffer_append(&raw, checksum.v, 4)));
    CHECK(status_is_ok(buffer_append(&text, INVITATION_PREFIX, strlen(INVITATION_PREFIX))));
    CHECK(status_is_ok(base64_encode(bytes_of(raw.data, raw.size), &text)));
    for (uint8_t *at = text.data; at < text.data + text.size; at++) {
        *at = *at == '+' ? '-' : *at == '/' ? '_' : *at == '=' ? ' ' : *at;
    }
    text_try(bytes_of(text.data, text.size));
    buffer_close(&raw);
    buffer_close(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    text_try(bytes_of(data, size));
    fields_try(bytes_of(data, size));
    return 0;
}
