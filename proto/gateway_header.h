/* The header in which a gateway names all gateways, in each successful response to a token:
 *
 *     Skep-Gateways: 10.0.0.1:8443 [fd00::2]:8443 skep.example.com:8443 partial
 *
 * The addresses have no scheme, since they always take HTTPS. The last word is present while the
 * leader lacks a member's address, so a client then also keeps the addresses that it knows. */
#ifndef PROTO_GATEWAY_HEADER_H
#define PROTO_GATEWAY_HEADER_H

#define GATEWAY_HEADER "skep-gateways"
#define GATEWAY_HEADER_PARTIAL "partial"

/* Both count the NUL. */
enum { GATEWAY_HEADER_BYTES = 1024, GATEWAY_ADDRESS_BYTES = 264 };

#endif
