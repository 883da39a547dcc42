/* What a function may reach: one line of network.egress, and the ranges of addresses behind it.
 *
 *     RULE     = RANGE ":" PORT [ "-" PORT ] [ "/tcp" | "/udp" ]        tcp when not given
 *     RANGE    = IPv4 [ "/" BITS ] | "[" IPv6 "]" [ "/" BITS ]          one address when not given
 *
 *     10.0.0.0/8:443    192.0.2.7:5432-5433/tcp    [2001:db8::]/32:443/udp
 *
 * The canonical text has everything: 10.0.0.0/8:443/tcp. The rule "internet" stands for the TCP
 * ports 80 and 443 of all IPv4 addresses outside the private ranges. RANGE:80/public and
 * RANGE:443/public are its parts in one range, without DNS.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_EGRESS_RULE_H
#define COMMON_FUNCTION_EGRESS_RULE_H

#include "common/status.h"

#include <stdint.h>

enum {
    EGRESS_RULE_BYTES = 80, /* of a canonical text and its NUL, and of what is read */
    IP_RANGE_BYTES = 52,    /* of "[IPv6]/128" and its NUL */
    IP_V4_BITS = 32,
    IP_V6_BITS = 128,
};

#define EGRESS_INTERNET "internet"
/* In a manifest, in place of all rules. The deploy replaces it: scheduler/state/egress_ceiling.h */
#define EGRESS_DEFAULT "default"

/* Addresses that share their first bits; an IPv4 address has the first four bytes. */
struct ip_range {
    bool v6;
    uint8_t address[16];
    uint8_t bits;
};

struct egress_rule {
    struct ip_range to;
    uint16_t port_first, port_last;
    bool udp;
    bool internet; /* only public addresses; without a port, it is the rule "internet" */
};

/* Reads the whole of text, RANGE as above. INVALID, with what is wrong; bits of the address beyond
 * the range are wrong. */
struct status ip_range_parse(const char *text, struct ip_range *out, struct errmsg *msg);
/* "10.0.0.0/8", "2001:db8::/32": without brackets, as nft and people write it. */
void ip_range_format(const struct ip_range *r, char out[IP_RANGE_BYTES]);
bool ip_range_holds(const struct ip_range *outer, const struct ip_range *inner);

/* Reads the whole of text. INVALID with what is wrong, also for a rule whose addresses are always
 * refused. */
struct status egress_rule_parse(const char *text, struct egress_rule *out, struct errmsg *msg);
/* For new rules: INVALID for one that no node would open, since names are asked of the configured
 * resolver alone. What is deployed with such a rule goes on. */
struct status egress_rule_check_use(const struct egress_rule *r, struct errmsg *msg);
/* The canonical text, which egress_rule_parse reads back as the same rule. */
void egress_rule_format(const struct egress_rule *r, char out[EGRESS_RULE_BYTES]);

/* Whether the rule lets a connection begin; what is always refused apart. */
bool egress_rule_opens(const struct egress_rule *r, const struct ip_range *address, uint16_t port,
                       bool udp);

/* Whether outer opens all that inner opens. Only "internet" holds "internet", which includes
 * DNS. */
bool egress_rule_holds(const struct egress_rule *outer, const struct egress_rule *inner);

/* What the rule "internet" leaves closed: range i, or NULL behind the last. */
const char *egress_private_range_at(size_t i);

/* What no rule opens, on any node: row i, or NULL behind the last. */
struct egress_refusal {
    const char *range;
    const char *why;
};
const struct egress_refusal *egress_refusal_at(size_t i);

#endif
