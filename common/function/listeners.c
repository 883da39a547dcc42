#include "common/function/listeners.h"

#include "common/check.h"

#include <stdio.h>

static size_t number_put(uint8_t *out, size_t at, uint16_t number)
{
    out[at] = (uint8_t)number;
    out[at + 1] = (uint8_t)(number >> 8);
    return at + 2;
}

struct bytes listeners_encode(const struct listeners *l, uint8_t out[LISTENERS_BYTES_MAX])
{
    CHECK(l->count <= LISTENERS_MAX);
    if (l->count == 0) {
        return bytes_of(nullptr, 0);
    }
    size_t size = number_put(out, 0, l->key);
    size = number_put(out, size, l->expected);
    size = number_put(out, size, l->likeliest);
    for (size_t i = 0; i < l->count; i++) {
        size = number_put(out, size, l->ports[i]);
    }
    return bytes_of(out, size);
}

struct listeners listeners_decode(struct bytes data)
{
    struct listeners l = {.count = 0};
    if (data.size > LISTENERS_BYTES_MAX || data.size % 2 != 0) {
        return l;
    }
    struct reader r = reader_of(data);
    l.key = reader_u16(&r);
    l.expected = reader_u16(&r);
    l.likeliest = reader_u16(&r);
    while (!r.failed && r.rest.size > 0) {
        l.ports[l.count++] = reader_u16(&r);
    }
    return l.count > 0 && l.key < LISTENERS_KEYS ? l : (struct listeners){.count = 0};
}

void listeners_list(const struct listeners *l, char out[LISTENERS_TEXT_BYTES])
{
    size_t used = 0;
    out[0] = '\0';
    for (size_t i = 0; i < l->count; i++) {
        used += (size_t)snprintf(out + used, LISTENERS_TEXT_BYTES - used, "%s%u", i > 0 ? ", " : "",
                                 l->ports[i]);
    }
}

void listeners_describe(const struct listeners *l, char out[LISTENERS_TEXT_BYTES])
{
    static const struct {
        const char *name, *before, *after;
    } keys[LISTENERS_KEYS] = {
        [LISTENERS_ENV] = {"$PORT", "set env: {PORT: \"", "\"}"},
        [LISTENERS_WEB_PORT] = {"web.port", "set web: {port: ", "}"},
        [LISTENERS_DECORATOR] = {"the declared port", "write web_server(", ")"},
    };
    CHECK(l->count > 0);
    CHECK(l->key < LISTENERS_KEYS);
    if (l->likeliest == l->expected) {
        (void)snprintf(out, LISTENERS_TEXT_BYTES,
                       "the server listens on port %u, but not on loopback; make it listen on "
                       "0.0.0.0 or 127.0.0.1",
                       l->expected);
        return;
    }
    char ports[LISTENERS_TEXT_BYTES];
    listeners_list(l, ports);
    const int used = snprintf(out, LISTENERS_TEXT_BYTES,
                              "the server listens on port%s %.56s, but not yet on %s (%u)",
                              l->count > 1 ? "s" : "", ports, keys[l->key].name, l->expected);
    if (l->likeliest != 0) {
        (void)snprintf(out + used, LISTENERS_TEXT_BYTES - (size_t)used,
                       "; if %u is its HTTP port, %s%u%s", l->likeliest, keys[l->key].before,
                       l->likeliest, keys[l->key].after);
    }
}
