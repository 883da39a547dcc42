#include "scheduler/web/proxy/port_listeners.h"

#include "common/log.h"

#include <stdcountof.h>
#include <string.h>

bool port_listeners_follow(struct port_listeners *l, struct http_server *http,
                           const struct port_set *wanted)
{
    uint8_t blocked[sizeof l->blocked];
    size_t size = 0;
    for (size_t word = 0; word < countof(l->open.words); word++) {
        uint64_t differing = l->open.words[word] ^ (wanted != nullptr ? wanted->words[word] : 0);
        for (; differing != 0; differing &= differing - 1) {
            const uint16_t port = (uint16_t)(word * 64 + (size_t)__builtin_ctzll(differing));
            if (port_set_has(&l->open, port)) {
                http_server_side_close(http, port);
                port_set_flip(&l->open, port);
            } else if (status_is_ok(http_server_side_open(http, port, &l->blocked_why))) {
                port_set_flip(&l->open, port);
            } else if (size < sizeof blocked) {
                blocked[size++] = (uint8_t)port;
                blocked[size++] = (uint8_t)(port >> 8);
            }
        }
    }
    if (size == l->blocked_size && memcmp(blocked, l->blocked, size) == 0) {
        return false;
    }
    if (size > 0) {
        LOG_WARN("ports of web functions cannot be opened", LOG_UINT("count", size / 2),
                 LOG_UINT("first", blocked[0] | (unsigned)blocked[1] << 8),
                 LOG_STR("why", l->blocked_why.text));
    }
    memcpy(l->blocked, blocked, size);
    l->blocked_size = size;
    return true;
}
