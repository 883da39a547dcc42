#include "cli/common/invitation.h"

#include "common/base64.h"
#include "common/store/digest.h"

#include <string.h>

#define SCHEME "https://"
#define DAMAGED "the invitation is incomplete or damaged; copy all of it"

enum {
    FORMAT = 1,
    LIFETIME_BYTES = 6,
    CHECKSUM_BYTES = 4,
    SECRET_AT = 1,
    LIFETIME_AT = SECRET_AT + DIGEST_BYTES,
    CA_AT = LIFETIME_AT + LIFETIME_BYTES,
    URL_AT = CA_AT + DIGEST_BYTES,
};

static bool is_among(uint8_t c, const char *marks)
{
    return c != '\0' && strchr(marks, c) != nullptr;
}

static bool is_word_or(uint8_t c, const char *marks)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           is_among(c, marks);
}

struct status invitation_url_check(struct bytes url, struct errmsg *msg)
{
    const size_t host = strlen(SCHEME);
    bool good = url.size > host && url.size <= INVITATION_URL_BYTES_MAX &&
                memcmp(url.data, SCHEME, host) == 0 && url.data[host] != '/';
    for (size_t i = host; good && i < url.size; i++) {
        good = is_word_or(url.data[i], ".:/_~[]-");
    }
    return good ? status_ok()
                : status_fail(msg, STATUS_INVALID,
                              "not an address such as " SCHEME "HOST[:PORT][/PREFIX]");
}

struct status invitation_format(const struct invitation *v, struct buffer *out)
{
    uint8_t raw[URL_AT + INVITATION_URL_BYTES_MAX + CHECKSUM_BYTES] = {FORMAT};
    const struct bytes fields = bytes_of(raw, URL_AT + strlen(v->url));
    struct digest checksum;
    memcpy(raw + SECRET_AT, v->secret.v, DIGEST_BYTES);
    for (size_t i = 0; i < LIFETIME_BYTES; i++) {
        raw[CA_AT - 1 - i] = (uint8_t)(v->for_ms >> (8 * i));
    }
    memcpy(raw + CA_AT, v->ca.v, DIGEST_BYTES);
    memcpy(raw + URL_AT, v->url, fields.size - URL_AT);
    TRY(digest_of(&fields, 1, &checksum));
    memcpy(raw + fields.size, checksum.v, CHECKSUM_BYTES);
    TRY(buffer_append(out, INVITATION_PREFIX, strlen(INVITATION_PREFIX)));
    const struct bytes all = bytes_of(raw, fields.size + CHECKSUM_BYTES);
    TRY(buffer_reserve(out, BASE64_TEXT_BYTES(all.size)));
    out->size += base64_format(all, BASE64_URL, (char *)out->data + out->size) + 1;
    return status_ok();
}

static struct status fields_take(struct bytes raw, struct invitation *out, struct errmsg *msg)
{
    struct digest checksum;
    if (raw.size <= CHECKSUM_BYTES) {
        return status_fail(msg, STATUS_INVALID, DAMAGED);
    }
    raw.size -= CHECKSUM_BYTES;
    TRY(digest_of(&raw, 1, &checksum));
    if (memcmp(checksum.v, raw.data + raw.size, CHECKSUM_BYTES) != 0) {
        return status_fail(msg, STATUS_INVALID, DAMAGED);
    }
    if (raw.data[0] != FORMAT || raw.size < URL_AT) {
        return status_fail(msg, STATUS_INVALID, "the invitation needs a newer version of skep");
    }
    const struct bytes url = bytes_of(raw.data + URL_AT, raw.size - URL_AT);
    TRY(status_prefix(msg, invitation_url_check(url, msg), "the invitation's URL"));
    *out = (struct invitation){.for_ms = 0};
    memcpy(out->secret.v, raw.data + SECRET_AT, DIGEST_BYTES);
    for (size_t i = LIFETIME_AT; i < CA_AT; i++) {
        out->for_ms = out->for_ms << 8 | raw.data[i];
    }
    memcpy(out->ca.v, raw.data + CA_AT, DIGEST_BYTES);
    memcpy(out->url, url.data, url.size);
    return status_ok();
}

struct status invitation_parse(struct bytes text, struct invitation *out, struct errmsg *msg)
{
    const size_t prefix = strlen(INVITATION_PREFIX);
    uint8_t word[INVITATION_BYTES_MAX], raw[INVITATION_BYTES_MAX];
    size_t used = 0, size = 0;
    bool good = text.size <= INVITATION_BYTES_MAX;
    for (size_t i = 0; good && i < text.size; i++) {
        if (!is_among(text.data[i], " \t\r\n")) {
            word[used++] = text.data[i];
            good = is_word_or(text.data[i], "_-");
        }
    }
    if (!good || used < prefix || memcmp(word, INVITATION_PREFIX, prefix) != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "that is not an invitation, which is one word that begins "
                           "with " INVITATION_PREFIX);
    }
    return base64_decode(bytes_of(word + prefix, used - prefix), raw, &size)
               ? fields_take(bytes_of(raw, size), out, msg)
               : status_fail(msg, STATUS_INVALID, DAMAGED);
}
