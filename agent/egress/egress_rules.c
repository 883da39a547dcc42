#include "agent/egress/egress_rules.h"

#include "common/check.h"
#include "common/hash.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* ---- Places ---- */

uint32_t egress_slots(const struct config_network *n)
{
    CHECK(n->range.bits >= CONFIG_RANGE_BITS_MIN && n->range.bits <= CONFIG_RANGE_BITS_MAX);
    return UINT32_C(1) << (IP_V4_BITS - n->range.bits - 1);
}

static uint32_t last_word(const struct ip_range *r)
{
    const uint8_t *at = r->address + (r->v6 ? 12 : 0);
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

/* The range's address with this last word, alone with its neighbour. */
static struct ip_range with_word(const struct ip_range *range, uint32_t word)
{
    struct ip_range r = *range;
    uint8_t *at = r.address + (r.v6 ? 12 : 0);
    at[0] = (uint8_t)(word >> 24);
    at[1] = (uint8_t)(word >> 16);
    at[2] = (uint8_t)(word >> 8);
    at[3] = (uint8_t)word;
    r.bits = r.v6 ? IP_V6_BITS - 1 : IP_V4_BITS - 1;
    return r;
}

void egress_link_of(const struct ip_range *cell4, char out[EGRESS_LINK_BYTES])
{
    (void)snprintf(out, EGRESS_LINK_BYTES, EGRESS_LINK_PREFIX "%08x", last_word(cell4) & ~1U);
}

void egress_place_of(const struct config_network *n, uint32_t slot, struct egress_place *out)
{
    CHECK(slot < egress_slots(n));
    uint32_t host = last_word(&n->range) + slot * 2;
    *out = (struct egress_place){
        .host4 = with_word(&n->range, host),
        .cell4 = with_word(&n->range, host + 1),
        .host6 = with_word(&n->range6, host),
        .cell6 = with_word(&n->range6, host + 1),
    };
    egress_link_of(&out->cell4, out->link);
}

/* No cell addresses a link-local one: clouds have more behind such an address than names. */
static bool is_asked_by_another_address(const struct config_network *n)
{
    struct ip_range link_local;
    struct status s = ip_range_parse("169.254.0.0/16", &link_local, nullptr);
    CHECK(status_is_ok(s));
    return n->has_resolver && ip_range_holds(&link_local, &n->resolver);
}

void egress_nameserver(const struct config_network *n, struct ip_range *out)
{
    CHECK(n->has_resolver);
    *out = n->resolver;
    if (is_asked_by_another_address(n)) {
        *out = with_word(&n->range, last_word(&n->range));
        out->bits = IP_V4_BITS;
    }
}

bool egress_resolves(const struct config_network *n, bool internet)
{
    return n->has_resolver && (internet || n->host_resolver != HOST_RESOLVER_INTERNET);
}

static bool has_internet(const struct egress_rule *rules, size_t count)
{
    size_t i = 0;
    while (i < count && !(rules[i].internet && rules[i].port_first == 0)) {
        i++;
    }
    return i < count;
}

void egress_table_name(const char *node, const char *data, char out[EGRESS_TABLE_BYTES])
{
    (void)snprintf(out, EGRESS_TABLE_BYTES, "skep_%s_%08x", node,
                   (unsigned)(hash_fnv1a(HASH_FNV1A, data, strlen(data)) & UINT32_MAX));
}

/* ---- Texts ---- */

/* Formatted lines, each behind its table's name; the first failure stays. */
struct egress_rules_writer {
    struct buffer *out;
    const char *table;
    struct status status;
};

#define PUT(w, format, ...)                                                                        \
    do {                                                                                           \
        if (status_is_ok((w)->status)) {                                                           \
            (w)->status = buffer_printf((w)->out, format "\n", __VA_ARGS__);                       \
        }                                                                                          \
    } while (0)

static void put_address(char out[IP_RANGE_BYTES], const struct ip_range *r)
{
    ip_range_format(r, out);
    out[strcspn(out, "/")] = '\0';
}

static const char *family_of(const struct ip_range *r)
{
    return r->v6 ? "ip6" : "ip";
}

/* The fixed ranges, those of the cells, then the table's. False: i is past the last. */
static bool refused_at(const struct egress_table *t, size_t i, struct ip_range *out)
{
    size_t fixed = 0;
    while (egress_refusal_at(fixed) != nullptr) {
        fixed++;
    }
    if (i < fixed) {
        struct status s = ip_range_parse(egress_refusal_at(i)->range, out, nullptr);
        CHECK(status_is_ok(s));
    } else if (i < fixed + 2) {
        *out = i == fixed ? t->network->range : t->network->range6;
    } else if (i < fixed + 2 + t->refused_count) {
        *out = t->refused[i - fixed - 2];
    }
    return i < fixed + 2 + t->refused_count;
}

/* nftables 0.9.8 refuses a range that lies in another, even with auto-merge. */
static void put_refused(struct egress_rules_writer *w, const struct egress_table *t)
{
    struct ip_range r, other;
    for (size_t i = 0; refused_at(t, i, &r); i++) {
        bool is_covered = false;
        for (size_t k = 0; !is_covered && refused_at(t, k, &other); k++) {
            is_covered = ip_range_holds(&other, &r) &&
                         (other.bits < r.bits || (other.bits == r.bits && k < i));
        }
        char range[IP_RANGE_BYTES];
        ip_range_format(&r, range);
        if (!is_covered) {
            PUT(w, "add element inet %s refused%c { %s }", w->table, r.v6 ? '6' : '4', range);
        }
    }
}

static void put_sets(struct egress_rules_writer *w, const struct egress_table *t)
{
    static const char *const families[][2] = {{"4", "ipv4_addr"}, {"6", "ipv6_addr"}};
    for (size_t i = 0; i < 2; i++) {
        const char *n = families[i][0];
        PUT(w, "add set inet %s cells%s { type %s; }", w->table, n, families[i][1]);
        PUT(w, "add set inet %s refused%s { type %s; flags interval; auto-merge; }", w->table, n,
            families[i][1]);
        PUT(w, "flush set inet %s refused%s", w->table, n);
    }
    PUT(w, "add set inet %s links { type ifname; }", w->table);
    PUT(w, "add map inet %s from_cells { type ifname : verdict; }", w->table);
    PUT(w, "add map inet %s to_cells { type ifname : verdict; }", w->table);
    PUT(w, "add map inet %s to_node { type ifname : verdict; }", w->table);
    put_refused(w, t);
}

static void put_chain(struct egress_rules_writer *w, const char *chain, const char *hook)
{
    PUT(w, "add chain inet %s %s%s", w->table, chain, hook);
    PUT(w, "flush chain inet %s %s", w->table, chain);
}

/* From where cells ask for names to where the resolver is, if that is another address. */
static void put_redirection(struct egress_rules_writer *w, const struct ip_range *asked,
                            const struct ip_range *resolver)
{
    char from[IP_RANGE_BYTES];
    char to[IP_RANGE_BYTES];
    put_address(from, asked);
    put_address(to, resolver);
    if (asked->v6 == resolver->v6 && strcmp(from, to) != 0) {
        const char *family = family_of(resolver);
        PUT(w,
            "add rule inet %s pre iifname @links %s daddr %s meta l4proto { tcp, udp } th dport 53 "
            "dnat %s to %s",
            w->table, family, from, family, to);
    }
}

static void put_redirections(struct egress_rules_writer *w, const struct egress_table *t)
{
    if (!t->network->has_resolver) {
        return;
    }
    struct ip_range nameserver;
    egress_nameserver(t->network, &nameserver);
    put_redirection(w, &nameserver, &t->network->resolver);
    for (size_t i = 0; i < t->asked_count; i++) {
        put_redirection(w, &t->asked[i], &t->network->resolver);
    }
}

#define FIT_SEGMENTS "tcp flags syn tcp option maxseg size set rt mtu"
#define NEIGHBOURS "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"

static void put_chains(struct egress_rules_writer *w, const struct egress_table *t)
{
    put_chain(w, "refuse", "");
    PUT(w, "add rule inet %s refuse counter name refused", w->table);
    /* gVisor's TCP understands no other answers than these two; Linux's takes them alike. */
    PUT(w,
        "add rule inet %s refuse meta nfproto ipv4 meta l4proto tcp reject with icmp type "
        "host-unreachable",
        w->table);
    PUT(w,
        "add rule inet %s refuse meta nfproto ipv6 meta l4proto tcp reject with icmpv6 type "
        "no-route",
        w->table);
    PUT(w, "add rule inet %s refuse reject with icmpx type admin-prohibited", w->table);
    put_chain(w, "forward", " { type filter hook forward priority 0; policy accept; }");
    /* Under a smaller MTU, gVisor's segments would leave as fragments, which many networks drop. */
    PUT(w, "add rule inet %s forward iifname @links " FIT_SEGMENTS, w->table);
    PUT(w, "add rule inet %s forward oifname @links " FIT_SEGMENTS, w->table);
    /* Not by address: a cell can be older than the address range. */
    PUT(w, "add rule inet %s forward iifname @links oifname @links goto refuse", w->table);
    PUT(w, "add rule inet %s forward iifname vmap @from_cells", w->table);
    PUT(w, "add rule inet %s forward oifname vmap @to_cells", w->table);
    if (t->only_cells) {
        PUT(w,
            "add rule inet %s forward iifname != \"" EGRESS_LINK_PREFIX
            "*\" oifname != \"" EGRESS_LINK_PREFIX "*\" meta nfproto ipv4 drop",
            w->table);
    }
    put_chain(w, "input", " { type filter hook input priority 0; policy accept; }");
    PUT(w, "add rule inet %s input iifname @links " NEIGHBOURS, w->table);
    /* gVisor writes whole frames: from another's address, a question to a resolver here would have
     * its answer sent anywhere. */
    PUT(w, "add rule inet %s input iifname @links fib saddr . iif oif missing drop", w->table);
    if (t->network->has_resolver) {
        char resolver[IP_RANGE_BYTES];
        put_address(resolver, &t->network->resolver);
        /* Where not all cells may ask, the cell's own chain decides. */
        PUT(w,
            "add rule inet %s input iifname @links %s daddr %s meta l4proto { tcp, udp } th dport "
            "53 %s",
            w->table, family_of(&t->network->resolver), resolver,
            egress_resolves(t->network, false) ? "accept" : "iifname vmap @from_cells");
    }
    PUT(w, "add rule inet %s input iifname vmap @to_node", w->table);
    PUT(w, "add rule inet %s input iifname @links goto refuse", w->table);
    put_chain(w, "output", " { type filter hook output priority 0; policy accept; }");
    PUT(w, "add rule inet %s output oifname @links " NEIGHBOURS, w->table);
    PUT(w, "add rule inet %s output oifname @links ct state established,related accept", w->table);
    PUT(w, "add rule inet %s output oifname @links drop", w->table);
    put_chain(w, "pre", " { type nat hook prerouting priority dstnat; policy accept; }");
    put_redirections(w, t);
    put_chain(w, "post", " { type nat hook postrouting priority srcnat; policy accept; }");
    PUT(w, "add rule inet %s post ip saddr @cells4 masquerade", w->table);
    PUT(w, "add rule inet %s post ip6 saddr @cells6 masquerade", w->table);
}

struct status egress_table_text(const struct egress_table *t, struct buffer *out)
{
    struct egress_rules_writer w = {.out = out, .table = t->name, .status = status_ok()};
    PUT(&w, "add table inet %s", t->name);
    PUT(&w, "add table netdev %s", t->name);
    PUT(&w, "add counter inet %s refused", t->name);
    PUT(&w, "add counter inet %s limited", t->name);
    put_sets(&w, t);
    put_chains(&w, t);
    return w.status;
}

struct status egress_table_remove_text(const char *table, struct buffer *out)
{
    static const char *const families[] = {"inet", "netdev"};
    struct egress_rules_writer w = {.out = out, .table = table, .status = status_ok()};
    for (size_t i = 0; i < countof(families); i++) {
        PUT(&w, "add table %s %s", families[i], table);
        PUT(&w, "delete table %s %s", families[i], table);
    }
    return w.status;
}

void egress_shut_text(const char *table, char out[EGRESS_SHUT_BYTES])
{
    static const char *const hooks[] = {"forward", "input"};
    int size = snprintf(out, EGRESS_SHUT_BYTES, "add table inet %s\n", table);
    for (size_t i = 0; i < countof(hooks); i++) {
        size += snprintf(out + size, EGRESS_SHUT_BYTES - (size_t)size,
                         "add chain inet %s shut_%s { type filter hook %s priority -1; }\n"
                         "add rule inet %s shut_%s iifname \"" EGRESS_LINK_PREFIX "*\" drop\n",
                         table, hooks[i], hooks[i], table, hooks[i]);
        CHECK(size > 0 && size < EGRESS_SHUT_BYTES);
    }
}

static uint64_t burst_of(uint64_t bandwidth)
{
    uint64_t burst = bandwidth / 10;
    burst = burst < EGRESS_BURST_BYTES_MIN ? EGRESS_BURST_BYTES_MIN : burst;
    return burst > UINT32_MAX / 2 ? UINT32_MAX / 2 : burst;
}

static void put_limit(struct egress_rules_writer *w, const struct config_network *n, char chain,
                      const char *link)
{
    PUT(w,
        "add rule inet %s %c_%s limit rate over %" PRIu64 " bytes/second burst %" PRIu64
        " bytes counter name limited drop",
        w->table, chain, link, n->bandwidth, burst_of(n->bandwidth));
}

#define INTERNET_START "ip daddr != {"

/* With a port, the rule is RANGE:PORT/public. */
static void put_internet(struct egress_rules_writer *w, const char *link,
                         const struct egress_rule *r)
{
    char ranges[160] = "";
    for (size_t i = 0, used = 0; egress_private_range_at(i) != nullptr; i++) {
        used += (size_t)snprintf(ranges + used, sizeof ranges - used, "%s %s", i == 0 ? "" : ",",
                                 egress_private_range_at(i));
        CHECK(used < sizeof ranges);
    }
    char range[IP_RANGE_BYTES];
    char match[IP_RANGE_BYTES + sizeof "ip daddr  tcp dport 65535"] = "tcp dport { 80, 443 }";
    ip_range_format(&r->to, range);
    if (r->to.bits != 0) {
        (void)snprintf(match, sizeof match, "ip daddr %s tcp dport %u", range, r->port_first);
    } else if (r->port_first != 0) {
        (void)snprintf(match, sizeof match, "tcp dport %u", r->port_first);
    }
    PUT(w, "add rule inet %s c_%s " INTERNET_START "%s } %s goto n_%s", w->table, link, ranges,
        match, link);
}

static void put_rule(struct egress_rules_writer *w, const char *link, const struct egress_rule *r)
{
    char range[IP_RANGE_BYTES];
    char ports[16];
    if (r->internet) {
        put_internet(w, link, r);
        return;
    }
    ip_range_format(&r->to, range);
    (void)snprintf(ports, sizeof ports, "%u", r->port_first);
    if (r->port_last != r->port_first) {
        (void)snprintf(ports, sizeof ports, "%u-%u", r->port_first, r->port_last);
    }
    /* nft takes a range of all addresses for a mistake. */
    if (r->to.bits == 0) {
        PUT(w, "add rule inet %s c_%s meta nfproto %s %s dport %s goto n_%s", w->table, link,
            r->to.v6 ? "ipv6" : "ipv4", r->udp ? "udp" : "tcp", ports, link);
    } else {
        PUT(w, "add rule inet %s c_%s %s daddr %s %s dport %s goto n_%s", w->table, link,
            family_of(&r->to), range, r->udp ? "udp" : "tcp", ports, link);
    }
}

#define NAMES "%s daddr %s meta l4proto { tcp, udp } th dport 53"

/* Wherever it wanted to go: it gets to the resolver's port for names. A question is none of the
 * cell's connections: the kernel remembers it long after its answer, and takes the longer to count
 * the more there are. */
static void put_names(struct egress_rules_writer *w, const struct config_network *n,
                      const char *link, bool internet)
{
    if (egress_resolves(n, internet)) {
        char resolver[IP_RANGE_BYTES];
        const char *family = family_of(&n->resolver);
        put_address(resolver, &n->resolver);
        PUT(w,
            "add rule inet %s c_%s " NAMES
            " limit rate over %d/second burst %d packets counter name limited drop",
            w->table, link, family, resolver, EGRESS_QUESTIONS_PER_S_MAX, EGRESS_QUESTIONS_BURST);
        PUT(w, "add rule inet %s c_%s " NAMES " accept", w->table, link, family, resolver);
    }
}

static void put_new(struct egress_rules_writer *w, const char *link,
                    const struct egress_rule *rules, size_t count)
{
    PUT(w, "add rule inet %s c_%s meta l4proto { tcp, udp } th dport 53 goto refuse", w->table,
        link);
    PUT(w, "add rule inet %s c_%s ip daddr @refused4 goto refuse", w->table, link);
    PUT(w, "add rule inet %s c_%s ip6 daddr @refused6 goto refuse", w->table, link);
    for (size_t i = 0; i < count; i++) {
        put_rule(w, link, &rules[i]);
    }
    PUT(w, "add rule inet %s c_%s goto refuse", w->table, link);
}

/* Adds, or takes away what was added before. */
static void put_elements(struct egress_rules_writer *w, const char *verb,
                         const struct egress_place *p)
{
    char cell4[IP_RANGE_BYTES];
    char cell6[IP_RANGE_BYTES];
    put_address(cell4, &p->cell4);
    put_address(cell6, &p->cell6);
    PUT(w, "%s element inet %s from_cells { \"%s\" : goto c_%s }", verb, w->table, p->link,
        p->link);
    PUT(w, "%s element inet %s to_cells { \"%s\" : goto r_%s }", verb, w->table, p->link, p->link);
    PUT(w, "%s element inet %s links { \"%s\" }", verb, w->table, p->link);
    PUT(w, "%s element inet %s cells4 { %s }", verb, w->table, cell4);
    PUT(w, "%s element inet %s cells6 { %s }", verb, w->table, cell6);
}

static void put_cell_chains(struct egress_rules_writer *w, const char *link)
{
    static const char kinds[] = {'c', 'n', 'r'};
    for (size_t i = 0; i < sizeof kinds; i++) {
        PUT(w, "add chain inet %s %c_%s", w->table, kinds[i], link);
        PUT(w, "flush chain inet %s %c_%s", w->table, kinds[i], link);
    }
}

/* Both the operator and the function's own rules must allow the port. */
static bool is_open_to(const struct open_port *port, const struct egress_cell *cell)
{
    if (strcmp(port->space.text, cell->space.text) != 0) {
        return false;
    }
    for (size_t i = 0; i < cell->count; i++) {
        if (egress_rule_opens(&cell->rules[i], &port->rule.to, port->rule.port_first,
                              port->rule.udp)) {
            return true;
        }
    }
    return false;
}

/* The chain i_LINK passes packets for this machine on to the cell's chain, which has the limits. */
static void put_input_chain(struct egress_rules_writer *w, const char *link)
{
    PUT(w, "add chain inet %s i_%s", w->table, link);
    PUT(w, "flush chain inet %s i_%s", w->table, link);
    PUT(w, "add element inet %s to_node { \"%s\" : jump i_%s }", w->table, link, link);
}

/* The original destination counts, since the host may redirect the port to a container. */
static void put_open_ports(struct egress_rules_writer *w, const struct open_ports *open,
                           const struct egress_cell *cell)
{
    const char *link = cell->place.link;
    bool has_input_chain = false;
    for (size_t i = 0; i < open->count; i++) {
        if (!is_open_to(&open->all[i], cell)) {
            continue;
        }
        if (!has_input_chain) {
            put_input_chain(w, link);
            has_input_chain = true;
        }
        const struct egress_rule *r = &open->all[i].rule;
        const char *protocol = r->udp ? "udp" : "tcp";
        char address[IP_RANGE_BYTES];
        put_address(address, &r->to);
        PUT(w, "add rule inet %s i_%s %s daddr %s %s dport %u goto c_%s", w->table, link,
            family_of(&r->to), address, protocol, r->port_first, link);
        PUT(w,
            "add rule inet %s c_%s ct original %s daddr %s meta l4proto %s ct original proto-dst "
            "%u goto n_%s",
            w->table, link, family_of(&r->to), address, protocol, r->port_first, link);
    }
}

/* Undoes the link's guard (link_guard.h). The chain is not in the inet table, because an agent of
 * the previous release rebuilds that table without it, and would cut off the cells it adopts. */
static void put_admission(struct egress_rules_writer *w, const char *link)
{
    PUT(w, "add chain netdev %s %s { type filter hook ingress device \"%s\" priority 0; }",
        w->table, link, link);
    PUT(w, "flush chain netdev %s %s", w->table, link);
    PUT(w, "add rule netdev %s %s meta pkttype set host", w->table, link);
}

#define SPACE_START "# namespace "

struct status egress_cell_text(const struct egress_table *t, const struct egress_cell *cell,
                               struct buffer *out)
{
    const char *table = t->name;
    const struct config_network *network = t->network;
    const struct egress_place *place = &cell->place;
    struct egress_rules_writer w = {.out = out, .table = table, .status = status_ok()};
    const char *link = place->link;
    char cell4[IP_RANGE_BYTES];
    char cell6[IP_RANGE_BYTES];
    put_address(cell4, &place->cell4);
    put_address(cell6, &place->cell6);
    PUT(&w, SPACE_START "%s", cell->space.text);
    put_cell_chains(&w, link);
    PUT(&w, "add rule inet %s n_%s ct count over %u goto refuse", table, link,
        network->connections);
    PUT(&w, "add rule inet %s n_%s accept", table, link);
    PUT(&w, "add rule inet %s c_%s ip saddr != %s drop", table, link, cell4);
    PUT(&w, "add rule inet %s c_%s ip6 saddr != %s drop", table, link, cell6);
    put_limit(&w, network, 'c', link);
    PUT(&w, "add rule inet %s c_%s ct state established,related accept", table, link);
    PUT(&w, "add rule inet %s c_%s ct state != new drop", table, link);
    put_names(&w, network, link, has_internet(cell->rules, cell->count));
    put_open_ports(&w, &t->open, cell);
    /* Somebody else's rule has sent it elsewhere than where the cell wanted. */
    PUT(&w, "add rule inet %s c_%s ct status dnat goto refuse", table, link);
    put_new(&w, link, cell->rules, cell->count);
    put_limit(&w, network, 'r', link);
    PUT(&w, "add rule inet %s r_%s ct state established,related accept", table, link);
    PUT(&w, "add rule inet %s r_%s drop", table, link);
    put_elements(&w, "add", place);
    put_admission(&w, link);
    return w.status;
}

struct status egress_cell_remove_text(const char *table, const struct egress_place *place,
                                      struct buffer *out)
{
    static const char kinds[] = {'i', 'c', 'n', 'r'};
    struct egress_rules_writer w = {.out = out, .table = table, .status = status_ok()};
    /* Added first, so that what is not there is no error. */
    put_cell_chains(&w, place->link);
    put_elements(&w, "add", place);
    put_elements(&w, "delete", place);
    put_input_chain(&w, place->link);
    PUT(&w, "delete element inet %s to_node { \"%s\" }", table, place->link);
    for (size_t i = 0; i < sizeof kinds; i++) {
        PUT(&w, "delete chain inet %s %c_%s", table, kinds[i], place->link);
    }
    PUT(&w, "add chain netdev %s %s", table, place->link);
    PUT(&w, "delete chain netdev %s %s", table, place->link);
    return w.status;
}

/* ---- Reading ---- */

enum { LINE_BYTES = 384, WORD_BYTES = 64 };

/* "ip saddr != 100.64.128.1 drop": the cell's own address. */
static bool read_own(const char *text, struct egress_place *out)
{
    char family[4];
    char address[WORD_BYTES];
    char range[WORD_BYTES + 2];
    if (sscanf(text, "%3s saddr != %63s drop", family, address) != 2) {
        return false;
    }
    bool v6 = strcmp(family, "ip6") == 0;
    (void)snprintf(range, sizeof range, v6 ? "[%s]" : "%s", address);
    struct ip_range own;
    if (!status_is_ok(ip_range_parse(range, &own, nullptr)) || own.v6 != v6) {
        return false;
    }
    *(v6 ? &out->cell6 : &out->cell4) = own;
    return true;
}

/* What put_internet writes behind the private ranges. */
static bool read_internet(const char *text, struct egress_rule *out)
{
    char range[WORD_BYTES] = "0.0.0.0/0";
    char port[8];
    char rule[2 * WORD_BYTES] = EGRESS_INTERNET;
    if (sscanf(text, "} tcp dport %7[0-9]", port) == 1 ||
        sscanf(text, "} ip daddr %63s tcp dport %7[0-9]", range, port) == 2) {
        (void)snprintf(rule, sizeof rule, "%s:%s/public", range, port);
    }
    return status_is_ok(egress_rule_parse(rule, out, nullptr));
}

/* "ip daddr 10.0.0.0/8 tcp dport 443 goto n_...", as put_rule writes it. */
static bool read_rule(const char *text, struct egress_rule *out)
{
    char family[5];
    char range[WORD_BYTES];
    char protocol[4];
    char ports[16];
    char rule[2 * WORD_BYTES + 32];
    int end = 0;
    if (strncmp(text, INTERNET_START, strlen(INTERNET_START)) == 0) {
        return read_internet(text + strcspn(text, "}"), out);
    }
    if (sscanf(text, "meta nfproto %4s %3s dport %15s goto n_%n", family, protocol, ports, &end) ==
        3) {
        (void)snprintf(range, sizeof range, "%s",
                       strcmp(family, "ipv6") == 0 ? "::/0" : "0.0.0.0/0");
    } else if (sscanf(text, "%4s daddr %63s %3s dport %15s goto n_%n", family, range, protocol,
                      ports, &end) != 4) {
        return false;
    }
    char *bits = strchr(range, '/');
    if (end == 0 || bits == nullptr) {
        return false;
    }
    *bits++ = '\0';
    (void)snprintf(rule, sizeof rule,
                   strchr(range, ':') != nullptr ? "[%s]/%s:%s/%s" : "%s/%s:%s/%s", range, bits,
                   ports, protocol);
    return status_is_ok(egress_rule_parse(rule, out, nullptr));
}

/* Of the chain with what the cell may reach; all else follows from it. */
static void read_line(const char *line, struct egress_cell *out)
{
    char link[EGRESS_LINK_BYTES];
    int at = 0;
    if (strncmp(line, SPACE_START, strlen(SPACE_START)) == 0) {
        const char *space = line + strlen(SPACE_START);
        if (!status_is_ok(
                name_parse("the namespace", space, strlen(space), &out->space, nullptr))) {
            out->space = (struct name){};
        }
        return;
    }
    if (sscanf(line, "add rule inet %*s c_%15s %n", link, &at) != 1 || at == 0 ||
        read_own(line + at, &out->place)) {
        return;
    }
    if (out->count < MANIFEST_EGRESS_MAX && read_rule(line + at, &out->rules[out->count])) {
        out->count++;
    }
}

struct status egress_cell_read(struct bytes text, struct egress_cell *out, struct errmsg *msg)
{
    struct egress_cell cell = {.place = {.cell6 = {.v6 = true}}};
    while (text.size > 0) {
        char line[LINE_BYTES];
        const uint8_t *end = memchr(text.data, '\n', text.size);
        size_t size = end == nullptr ? text.size : (size_t)(end - text.data);
        if (size < sizeof line) {
            memcpy(line, text.data, size);
            line[size] = '\0';
            read_line(line, &cell);
        }
        size += end != nullptr;
        text = bytes_of(text.data + size, text.size - size);
    }
    if (cell.place.cell4.bits == 0) {
        return status_fail(msg, STATUS_INVALID, "rules of a cell: no line contains its address");
    }
    egress_link_of(&cell.place.cell4, cell.place.link);
    *out = cell;
    return status_ok();
}

/* ---- What the texts mean ---- */

static bool is_among(const struct ip_range *ranges, size_t count, const struct ip_range *address)
{
    size_t i = 0;
    while (i < count && !ip_range_holds(&ranges[i], address)) {
        i++;
    }
    return i < count;
}

static bool is_refused(const struct egress_table *t, const struct ip_range *address)
{
    const struct egress_refusal *refusal;
    for (size_t i = 0; (refusal = egress_refusal_at(i)) != nullptr; i++) {
        struct ip_range r;
        struct status s = ip_range_parse(refusal->range, &r, nullptr);
        CHECK(status_is_ok(s));
        if (ip_range_holds(&r, address)) {
            return true;
        }
    }
    return is_among(&t->network->range, 1, address) || is_among(&t->network->range6, 1, address) ||
           is_among(t->refused, t->refused_count, address);
}

static bool is_asked(const struct egress_table *t, const struct ip_range *address)
{
    struct ip_range nameserver;
    if (!t->network->has_resolver) {
        return false;
    }
    egress_nameserver(t->network, &nameserver);
    return is_among(&nameserver, 1, address) || is_among(&t->network->resolver, 1, address) ||
           is_among(t->asked, t->asked_count, address);
}

bool egress_allows(const struct egress_table *t, const struct egress_cell *cell,
                   const struct egress_target *target)
{
    if (target->port == 53) {
        return egress_resolves(t->network, has_internet(cell->rules, cell->count)) &&
               is_asked(t, &target->to);
    }
    for (size_t i = 0; i < t->open.count; i++) {
        const struct open_port *port = &t->open.all[i];
        if (is_open_to(port, cell) &&
            egress_rule_opens(&port->rule, &target->to, target->port, target->udp)) {
            return true;
        }
    }
    if (target->redirected || is_refused(t, &target->to)) {
        return false;
    }
    for (size_t i = 0; i < cell->count; i++) {
        if (egress_rule_opens(&cell->rules[i], &target->to, target->port, target->udp)) {
            return true;
        }
    }
    return false;
}
