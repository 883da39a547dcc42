/* Declarations that are private to egress_host.c and egress_network.c. */
#ifndef AGENT_EGRESS_EGRESS_HOST_INTERNAL_H
#define AGENT_EGRESS_EGRESS_HOST_INTERNAL_H

#include "agent/egress/egress_host.h"
#include "agent/egress/nameserver.h"

#include <pthread.h>

#define CELL_LINK "eth0"

struct egress_host {
    char folder[EGRESS_PATH_BYTES_MAX - ID_STRING_BYTES - 32];
    char table[EGRESS_TABLE_BYTES];
    const struct config_network *network;
    struct shield refused;
    struct nameservers asked;
    struct open_ports open;
    uint32_t next_slot;
    _Atomic bool has_table; /* or is to have one */
    bool forwards;          /* links were told so, while only_cells */
    /* Held while the table is changed, together with the files that it is made of. */
    pthread_mutex_t lock;
    _Atomic bool wrong;      /* the table is to be made (again) */
    _Atomic bool only_cells; /* as the table says it */
    struct nft_watch *watch; /* NULL: nobody listens */
    uint64_t changes;        /* our own, which the watch will tell */
    const char *leaving;     /* the instance whose network is being removed; or NULL */
};

/* ---- egress_host.c ---- */
void egress_path_of(const struct egress_host *h, const char *name, const char *suffix,
                    char out[EGRESS_PATH_BYTES_MAX]);
/* Installs the table if it is missing or outdated, and turns forwarding on. */
struct status egress_table_make(struct egress_host *h, struct errmsg *msg);
/* Stores an instance's rules in its file, and adds them to the table. */
struct status egress_rules_make(struct egress_host *h, const char *id,
                                const struct egress_cell *cell, struct errmsg *msg);
struct status egress_pair_rules_remove(struct egress_host *h, const struct egress_place *place,
                                       struct errmsg *msg);
/* Names the instance whose rules a rebuild of the table leaves out, or none with NULL. */
void egress_leaving_set(struct egress_host *h, const char *id);
void egress_connections_forget(const struct ip_range *cell);

/* ---- egress_network.c ---- */
/* Reads the cell's IPv4 address in the namespace at `path`. NOT_FOUND without a veth pair. */
struct status egress_address_find(const char *path, struct ip_range *out);
/* Reads an instance's addresses and rules, whatever the address ranges are now. A cell whose rules
 * cannot be read reaches nothing. Returns false when the instance has no network. */
bool egress_cell_find(const struct egress_host *h, const char *id, struct egress_cell *out);

#endif
