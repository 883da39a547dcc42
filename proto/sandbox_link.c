#include "proto/sandbox_link.h"

#include "common/hex.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SIGNATURE_DIGITS = 2 * SANDBOX_SIGNATURE_BYTES };

void sandbox_link_format(const struct sandbox_link *l, char out[SANDBOX_LINK_BYTES])
{
    char hold[ID_STRING_BYTES], signature[SIGNATURE_DIGITS + 1];
    id_format(l->hold, INVOCATION_PREFIX, hold);
    hex_format(bytes_of(l->signature, sizeof l->signature), signature);
    (void)snprintf(out, SANDBOX_LINK_BYTES, "%u-%s.%" PRIu64 ".%s.%s", l->port, hold, l->until_ms,
                   signature, l->function.text);
    for (char *at = out; *at != '\0'; at++) { /* URL encoders would change a slash. */
        *at = (char)(*at == '/' ? '~' : tolower((unsigned char)*at));
    }
}

static size_t label_parse(const char *text, struct sandbox_link *out)
{
    const size_t digits = strspn(text, "0123456789"), size = digits + ID_STRING_BYTES;
    char hold[ID_STRING_BYTES] = "";
    if (digits == 0 || text[digits] != '-' || strcspn(text, ".") != size || text[size] != '.') {
        return 0;
    }
    for (size_t i = 0; i + 1 < sizeof hold; i++) {
        const unsigned char c = (unsigned char)text[digits + 1 + i];
        hold[i] = (char)(i == 0 ? c : toupper(c));
    }
    out->port = (uint16_t)strtoul(text, nullptr, 10);
    return status_is_ok(id_parse(hold, INVOCATION_PREFIX, &out->hold, nullptr)) ? size : 0;
}

size_t sandbox_link_label_size(const char *text)
{
    struct sandbox_link unused;
    return label_parse(text, &unused);
}

bool sandbox_link_parse(const char *text, struct sandbox_link *out)
{
    struct sandbox_link l = {};
    char copy[SANDBOX_LINK_BYTES], *at;
    (void)snprintf(copy, sizeof copy, "%s", text != nullptr ? text : "");
    const size_t label = label_parse(copy, &l);
    if (text == nullptr || label == 0) {
        return false;
    }
    l.until_ms = strtoull(copy + label + 1, &at, 10);
    if (*at != '.' || !hex_parse(at + 1, l.signature, sizeof l.signature, nullptr) ||
        at[1 + SIGNATURE_DIGITS] != '.') {
        return false;
    }
    char *function = at + SIGNATURE_DIGITS + 2, *slash = strchr(function, '~');
    if (slash != nullptr) {
        *slash = '/';
    }
    if (!status_is_ok(qname_parse("function", function, strlen(function), &l.function, nullptr))) {
        return false;
    }
    sandbox_link_format(&l, copy);
    if (l.port == 0 || strcmp(copy, text) != 0) {
        return false;
    }
    *out = l;
    return true;
}
