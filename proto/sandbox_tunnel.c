#include "proto/sandbox_tunnel.h"

#include "common/hex.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS "0123456789"

enum { SECRET_DIGITS = 2 * SANDBOX_TUNNEL_SECRET_BYTES, PORT_DIGITS_MAX = 5 };

/* Returns the number of digits, or 0 if the text does not begin with a port. */
static size_t port_parse(const char *text, uint16_t *out)
{
    const size_t digits = strspn(text, DIGITS);
    if (digits == 0 || digits > PORT_DIGITS_MAX || text[0] == '0') {
        return 0;
    }
    const unsigned long port = strtoul(text, nullptr, 10);
    if (port > UINT16_MAX) {
        return 0;
    }
    *out = (uint16_t)port;
    return digits;
}

/* ---- Declared ports ---- */

bool sandbox_ports_has(const struct sandbox_ports *ports, uint16_t port)
{
    for (size_t i = 0; i < ports->count; i++) {
        if (ports->items[i] == port) {
            return true;
        }
    }
    return false;
}

struct status sandbox_ports_parse(const char *text, struct sandbox_ports *out, struct errmsg *msg)
{
    struct sandbox_ports ports = {.count = 0};
    bool has_more = text != nullptr && text[0] != '\0';
    while (has_more) {
        uint16_t port = 0;
        const size_t digits = port_parse(text, &port);
        has_more = text[digits] == ',';
        if (digits == 0 || (!has_more && text[digits] != '\0')) {
            return status_fail(msg, STATUS_INVALID,
                               "ports: give numbers from 1 to 65535, such as 8000,8080");
        }
        if (sandbox_ports_has(&ports, port)) {
            return status_fail(msg, STATUS_INVALID, "ports: %u is given twice", port);
        }
        if (ports.count == SANDBOX_PORTS_MAX) {
            return status_fail(msg, STATUS_INVALID, "ports: give at most %d", SANDBOX_PORTS_MAX);
        }
        ports.items[ports.count++] = port;
        text += digits + 1;
    }
    *out = ports;
    return status_ok();
}

/* ---- Labels ---- */

static void text_lower(char *text)
{
    for (; *text != '\0'; text++) {
        *text = (char)tolower((unsigned char)*text);
    }
}

void sandbox_tunnel_format(const struct sandbox_tunnel *t, char out[SANDBOX_TUNNEL_BYTES])
{
    char hold[ID_STRING_BYTES], secret[SECRET_DIGITS + 1];
    id_format(t->hold, INVOCATION_PREFIX, hold);
    hex_format(bytes_of(t->secret, sizeof t->secret), secret);
    (void)snprintf(out, SANDBOX_TUNNEL_BYTES, "%u-%s-%s", t->port, hold, secret);
    text_lower(out);
}

bool sandbox_tunnel_parse(const char *text, struct sandbox_tunnel *out)
{
    struct sandbox_tunnel t = {};
    char hold[ID_STRING_BYTES] = "", written[SANDBOX_TUNNEL_BYTES];
    const size_t digits = port_parse(text, &t.port);
    const size_t size = strcspn(text, ".");
    if (digits == 0 || size != digits + ID_STRING_BYTES + 1 + SECRET_DIGITS) {
        return false;
    }
    for (size_t i = 0; i + 1 < sizeof hold; i++) {
        const unsigned char c = (unsigned char)text[digits + 1 + i];
        hold[i] = (char)(i == 0 ? c : toupper(c));
    }
    if (!status_is_ok(id_parse(hold, INVOCATION_PREFIX, &t.hold, nullptr)) ||
        !hex_parse(text + size - SECRET_DIGITS, t.secret, sizeof t.secret, nullptr)) {
        return false;
    }
    sandbox_tunnel_format(&t, written);
    if (strncmp(written, text, size) != 0) {
        return false;
    }
    *out = t;
    return true;
}

void sandbox_tunnel_mask(char *text)
{
    struct sandbox_tunnel unused;
    char label[SANDBOX_TUNNEL_BYTES];
    (void)snprintf(label, sizeof label, "%.*s", (int)strcspn(text, ".:"), text);
    text_lower(label);
    if (sandbox_tunnel_parse(label, &unused)) {
        memset(text + strlen(label) - SECRET_DIGITS, '*', SECRET_DIGITS);
    }
}
