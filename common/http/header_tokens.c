#include "common/http/header_tokens.h"

#include "common/base64.h"
#include "common/mem.h"
#include "common/pki/token_form.h"

#include <stdcountof.h>
#include <string.h>
#include <strings.h>

#define BLANKS " \t"
#define BASIC "basic"
#define COMMON_PREFIX "skep" /* of all forms */

enum {
    ENCODED_BYTES_MIN = 64,  /* behind the prefix of an invitation or a join token */
    BASIC_DIGITS_MAX = 1024, /* more than a login at the gateway may have */
};

struct form {
    const char *prefix, *alphabet;
    size_t bytes_min; /* behind the prefix */
};

static bool has_form(struct bytes text, const struct form *f)
{
    const uint8_t *at = text.data, *end = text.data + text.size;
    while ((at = memmem(at, (size_t)(end - at), f->prefix, strlen(f->prefix))) != nullptr) {
        at += strlen(f->prefix);
        size_t size = 0;
        while (size < f->bytes_min && at + size < end && at[size] != '\0' &&
               strchr(f->alphabet, at[size]) != nullptr) {
            size++;
        }
        if (size == f->bytes_min) {
            return true;
        }
    }
    return false;
}

static bool has_plain_token(struct bytes text)
{
    static const char base64url[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    static const struct form forms[] = {{TOKEN_PREFIX, "0123456789abcdef", TOKEN_DIGITS},
                                        {INVITATION_PREFIX, base64url, ENCODED_BYTES_MIN},
                                        {JOIN_TOKEN_V1_PREFIX, base64url, ENCODED_BYTES_MIN}};
    if (memmem(text.data, text.size, COMMON_PREFIX, strlen(COMMON_PREFIX)) == nullptr) {
        return false;
    }
    for (size_t i = 0; i < countof(forms); i++) {
        if (has_form(text, &forms[i])) {
            return true;
        }
    }
    return false;
}

/* Skips whatever is no digit of base64, as lenient servers do. */
static bool has_basic_token(struct bytes text)
{
    static const char digits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_";
    size_t at = strlen(BASIC);
    if (text.size <= at || strncasecmp((const char *)text.data, BASIC, at) != 0) {
        return false;
    }
    uint8_t encoded[BASIC_DIGITS_MAX], decoded[BASIC_DIGITS_MAX];
    size_t count = 0, size = 0;
    for (; at < text.size && count < BASIC_DIGITS_MAX; at++) {
        const uint8_t byte = text.data[at];
        if (byte == '=') { /* The gateway's login takes padding for zeros anywhere. */
            encoded[count++] = 'A';
        } else if (byte != '\0' && strchr(digits, byte) != nullptr) {
            encoded[count++] = byte;
        }
    }
    if (count % 4 == 1) { /* A single digit is no byte. */
        count--;
    }
    const bool found = base64_decode(bytes_of(encoded, count), decoded, &size) &&
                       has_plain_token(bytes_of(decoded, size));
    mem_wipe(encoded, count);
    mem_wipe(decoded, size);
    return found;
}

bool header_tokens_found(struct bytes text)
{
    return text.size >= TOKEN_DIGITS && (has_plain_token(text) || has_basic_token(text));
}

/* What separates the members of the header's list; "" for other headers. */
static const char *separator_of(const char *name)
{
    if (strcmp(name, "cookie") == 0) {
        return ";";
    }
    return strcmp(name, "sec-websocket-protocol") == 0 ? "," : "";
}

static struct status line_begin(const char *name, struct buffer *out)
{
    TRY(buffer_append(out, name, strlen(name)));
    return buffer_append(out, ": ", strlen(": "));
}

struct status header_tokens_write_without(const struct http_header *h, struct buffer *out)
{
    const char *separator = separator_of(h->name), *member = h->value;
    bool has_members = false;
    do {
        const size_t size = strcspn(member, separator);
        if (!header_tokens_found(bytes_of(member, size))) {
            const size_t blanks = has_members ? 0 : strspn(member, BLANKS);
            TRY(has_members ? buffer_append(out, separator, 1) : line_begin(h->name, out));
            TRY(buffer_append(out, member + blanks, size - blanks));
            has_members = true;
        }
        member += size;
    } while (*member++ != '\0');
    return has_members ? buffer_append(out, "\r\n", strlen("\r\n")) : status_ok();
}
