/* The text of the nftables rules of one agent and of its cells: decided here, applied elsewhere.
 *
 *     forward   from a cell's link -> its chain: limits, established, refused ranges, its rules;
 *               to a cell's link -> established only
 *     input     nothing from cells but questions to a resolver on this machine, and connections
 *               to the ports that are open to a cell's namespace
 *     output    nothing to cells but answers
 *     pre       questions to a resolver at a link-local address get there
 *     post      their addresses are masqueraded
 *
 * A table of the family netdev has the same name, and a chain for each link. Without that chain,
 * nothing leaves the cell (link_guard.h).
 *
 * Every text may be applied again: what is there already is replaced.
 *
 * Thread: any; no shared state, no I/O. */
#ifndef AGENT_EGRESS_EGRESS_RULES_H
#define AGENT_EGRESS_EGRESS_RULES_H

#include "common/buffer.h"
#include "common/config/config.h"
#include "common/function/egress_rule.h"
#include "common/function/manifest_limits.h"
#include "common/function/open_ports.h"

enum {
    EGRESS_LINK_BYTES = 16,
    EGRESS_TABLE_BYTES = 96,
    EGRESS_SHUT_BYTES = 1024,
    EGRESS_BURST_BYTES_MIN = 128 << 10,
    /* Packets of a cell with new questions for the resolver. The kernel remembers each question for
     * half a minute: these make 16,000 entries at most, of some 262,144 for the whole node. */
    EGRESS_QUESTIONS_PER_S_MAX = 400,
    EGRESS_QUESTIONS_BURST = 4000,
};

/* Names of links begin so, on every agent. */
#define EGRESS_LINK_PREFIX "skep"

/* The two ends of slot's pair: host and cell, /31 and /127. The IPv6 addresses end with the IPv4
 * ones, so that they are nobody else's, whatever address range was there before. */
struct egress_place {
    /* made of the host's IPv4 address, so both are taken at the same time */
    char link[EGRESS_LINK_BYTES];
    struct ip_range host4, cell4, host6, cell6;
};

/* Returns how many pairs fit into an address range. */
uint32_t egress_slots(const struct config_network *n);
/* Computes the names and addresses of a slot's pair. slot is less than egress_slots. */
void egress_place_of(const struct config_network *n, uint32_t slot, struct egress_place *out);
/* Writes the name of the link that leads to a cell with this IPv4 address. */
void egress_link_of(const struct ip_range *cell4, char out[EGRESS_LINK_BYTES]);

/* Returns the address at which cells ask the network's resolver. The network has one. A link-local
 * resolver is asked through the first address of the address range. */
void egress_nameserver(const struct config_network *n, struct ip_range *out);

/* Whether a cell may ask the resolver. internet: the cell has that rule. */
bool egress_resolves(const struct config_network *n, bool internet);

/* "skep_NODE_HASH": agents of one name on one machine have different data folders. */
void egress_table_name(const char *node, const char *data, char out[EGRESS_TABLE_BYTES]);

struct egress_table {
    const char *name;
    const struct config_network *network;
    const struct ip_range *refused; /* schedulers; besides the ranges that are refused everywhere */
    size_t refused_count;
    const struct ip_range *asked; /* where running cells ask for names: the resolver is there now */
    size_t asked_count;
    bool only_cells; /* this machine forwards for cells alone */
    struct open_ports open;
};
/* Writes the text of the table. NOMEM. */
struct status egress_table_text(const struct egress_table *t, struct buffer *out);
struct status egress_table_remove_text(const char *table, struct buffer *out);
/* Writes a short text after which nothing leaves any cell of this machine, until the table is
 * removed: all rules of many cells take the kernel a second. */
void egress_shut_text(const char *table, char out[EGRESS_SHUT_BYTES]);

/* What a cell's text is made of. */
struct egress_cell {
    struct egress_place place; /* egress_cell_read leaves out the host's addresses */
    struct name space;         /* empty if an older agent has started the cell */
    struct egress_rule rules[MANIFEST_EGRESS_MAX];
    size_t count;
};

/* Writes the text of one cell's chain: what the cell may reach. The text applies only while the
 * cell's link exists. NOMEM. */
struct status egress_cell_text(const struct egress_table *t, const struct egress_cell *cell,
                               struct buffer *out);
struct status egress_cell_remove_text(const char *table, const struct egress_place *place,
                                      struct buffer *out);

/* Reads what egress_cell_text wrote, now or in an older version. INVALID when the text does not
 * say whose it is; a rule that is none is left out, and so opens nothing. */
struct status egress_cell_read(struct bytes text, struct egress_cell *out, struct errmsg *msg);

/* Where a connection leads, as its cell sees it. */
struct egress_target {
    struct ip_range to; /* one address */
    uint16_t port;
    bool udp;        /* or TCP */
    bool redirected; /* to somewhere else */
};
/* Do the texts of the table and the cell let the cell begin this connection? Limits apart. */
bool egress_allows(const struct egress_table *t, const struct egress_cell *cell,
                   const struct egress_target *target);

#endif
