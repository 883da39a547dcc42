/* The addresses of a link's two ends, as text. */
#include "common/net/link_internal.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

static void address_read(nng_stream *stream, const char *option, char out[LINK_ADDRESS_BYTES])
{
    nng_sockaddr sa;
    char host[INET6_ADDRSTRLEN];
    (void)snprintf(out, LINK_ADDRESS_BYTES, "unknown:0");
    if (nng_stream_get_addr(stream, option, &sa) != 0) {
        return;
    }
    if (sa.s_family == NNG_AF_INET) {
        (void)inet_ntop(AF_INET, &sa.s_in.sa_addr, host, sizeof host);
        (void)snprintf(out, LINK_ADDRESS_BYTES, "%s:%u", host, ntohs(sa.s_in.sa_port));
    } else if (sa.s_family == NNG_AF_INET6) {
        (void)inet_ntop(AF_INET6, sa.s_in6.sa_addr, host, sizeof host);
        (void)snprintf(out, LINK_ADDRESS_BYTES, "[%s]:%u", host, ntohs(sa.s_in6.sa_port));
    }
}

void link_address_read(nng_stream *stream, char out[LINK_ADDRESS_BYTES])
{
    address_read(stream, NNG_OPT_REMADDR, out);
}

void link_own_host(const struct link *l, char out[LINK_HOST_BYTES])
{
    char address[LINK_ADDRESS_BYTES];
    address_read(l->stream, NNG_OPT_LOCADDR, address);
    (void)snprintf(out, LINK_HOST_BYTES, "%.*s", (int)(strrchr(address, ':') - address), address);
}
