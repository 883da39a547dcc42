#include "agent/runners/http/port_survey.h"

#include <netinet/tcp.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_BYTES = 256, EPHEMERAL_PORT_MIN = 32768 };

/* How likely a port is to serve the function's requests; the likeliest comes first. */
enum rank { RANK_EXPECTED, RANK_PUBLIC, RANK_LOCAL, RANK_TLS, RANK_EPHEMERAL, RANK_NOT_HTTP };

struct socket_row {
    uint16_t port;
    bool is_wildcard, is_loopback;
};

struct port_survey {
    const struct backend *backend;
    const struct api_socket *api;
    bool is_reachable; /* The server has begun to listen on an expected port. */
    size_t count;
    uint32_t best[LISTENERS_MAX]; /* rank << 16 | port, ascending */
};

/* Reads a listening socket from a line such as "0: 0100007F:1F90 00000000:0000 0A". */
static bool row_parse(char *line, struct socket_row *out)
{
    char *rest = nullptr;
    (void)strtok_r(line, " ", &rest);
    const char *address = strtok_r(nullptr, ":", &rest);
    const char *port = strtok_r(nullptr, " ", &rest);
    (void)strtok_r(nullptr, " ", &rest);
    const char *state = strtok_r(nullptr, " ", &rest);
    if (state == nullptr || strtoul(state, nullptr, 16) != TCP_LISTEN) {
        return false;
    }
    address += strspn(address, " ");
    const char *digits = address + strspn(address, "0");
    *out = (struct socket_row){
        .port = (uint16_t)strtoul(port, nullptr, 16),
        .is_wildcard = strcmp(digits, "") == 0 || strcmp(digits, "FFFF000000000000") == 0,
        /* 127.0.0.1, ::1 and ::ffff:127.0.0.1, in words of the machine's byte order */
        .is_loopback = strcmp(address, "0100007F") == 0 ||
                       strcmp(address, "00000000000000000000000001000000") == 0 ||
                       strcmp(address, "0000000000000000FFFF00000100007F") == 0};
    return true;
}

static bool is_own(const struct api_socket *api, uint16_t port)
{
    for (unsigned i = 0; i < api->listeners_count; i++) {
        struct backend_address own = {.size = sizeof own.local};
        if (getsockname(api->listeners[i].fd, &own.any, &own.size) == 0 &&
            own.any.sa_family == AF_INET && ntohs(own.v4.sin_port) == port) {
            return true;
        }
    }
    return false;
}

static enum rank rank_of(const struct socket_row *row)
{
    /* SSH, databases, and the debuggers of Go, Java, Python, Chrome and Node.js */
    static const uint16_t not_http[] = {22,   3306, 5432, 6379, 11211, 27017,
                                        2345, 5005, 5678, 9222, 9229};
    for (size_t i = 0; i < countof(not_http); i++) {
        if (row->port == not_http[i]) {
            return RANK_NOT_HTTP;
        }
    }
    if (row->port >= EPHEMERAL_PORT_MIN) {
        return RANK_EPHEMERAL;
    }
    if (row->port == 443 || row->port == 8443) {
        return RANK_TLS;
    }
    return row->is_wildcard ? RANK_PUBLIC : RANK_LOCAL;
}

/* A port may have a socket of each address family. */
static void port_keep(struct port_survey *s, uint16_t port, enum rank rank)
{
    uint32_t entry = (uint32_t)rank << 16 | port;
    for (size_t i = 0; i < s->count; i++) {
        if ((uint16_t)s->best[i] == port) {
            return;
        }
    }
    for (size_t i = 0; i < s->count; i++) {
        if (entry < s->best[i]) {
            const uint32_t displaced = s->best[i];
            s->best[i] = entry;
            entry = displaced;
        }
    }
    if (s->count < LISTENERS_MAX) {
        s->best[s->count++] = entry;
    }
}

static void table_read(struct port_survey *s, const char *path)
{
    FILE *table = fopen(path, "re");
    if (table == nullptr) {
        return;
    }
    char line[LINE_BYTES];
    while (fgets(line, sizeof line, table) != nullptr) {
        struct socket_row row;
        if (!row_parse(line, &row) || row.port == 0 || is_own(s->api, row.port)) {
            continue;
        }
        if (row.port != s->backend->port && row.port != s->backend->exposed_port) {
            port_keep(s, row.port, rank_of(&row));
        } else if (row.is_wildcard || row.is_loopback) {
            s->is_reachable = true;
        } else {
            port_keep(s, row.port, RANK_EXPECTED);
        }
    }
    (void)fclose(table);
}

struct listeners port_survey(const struct backend *b, const struct api_socket *api)
{
    struct port_survey s = {.backend = b, .api = api};
    table_read(&s, "/proc/net/tcp");
    table_read(&s, "/proc/net/tcp6");
    struct listeners found = {.key = (uint16_t)b->port_key, .expected = b->port};
    if (s.is_reachable || s.count == 0) {
        return found;
    }
    for (size_t i = 0; i < s.count; i++) {
        found.ports[found.count++] = (uint16_t)s.best[i];
    }
    const enum rank first = (enum rank)(s.best[0] >> 16);
    if (first != RANK_NOT_HTTP) {
        found.likeliest = found.ports[0];
    }
    if (first == RANK_EXPECTED) {
        found.expected = found.ports[0];
    }
    return found;
}
