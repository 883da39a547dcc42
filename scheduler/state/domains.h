/* Custom domains, a part of the catalog, and the rules for the hosts of web functions.
 *
 * A domain is a host name, or a wildcard for one label, that belongs to one namespace. No two
 * namespaces have domains for the same host. A host in a function's web.hosts is served only while
 * a domain of the function's namespace covers it, so a deploy alone claims no name.
 *
 * Keys lie here as they are, like the values of secrets (secrets.h).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_DOMAINS_H
#define SCHEDULER_STATE_DOMAINS_H

#include "scheduler/state/catalog.h"

enum {
    DOMAINS_MAX = 1000,
    DOMAIN_CERTIFICATE_BYTES_MAX = 16 << 10,
    DOMAIN_KEY_BYTES_MAX = 8 << 10,
};

struct domain {
    /* In arena. certificate and key: PEM, or both empty. time_ms: of the last change. */
    struct state_domain record;
    struct arena arena;
    UT_hash_handle hh;
};

/* Wipes the keys. */
void domains_close(struct catalog *c);
/* Finds the domain of exactly that name. */
const struct domain *domains_find(const struct catalog *c, const char *name);
/* Finds the domain of the host itself, else the wildcard above it. */
const struct domain *domains_covering(const struct catalog *c, const char *host);
/* Whether a domain of the function's namespace covers the host. */
bool domains_grant(const struct catalog *c, const char *function, const char *host);

/* CONFLICT if the revision names a host of another namespace, or a host and path of another
 * function. */
struct status domains_check_routes(const struct catalog *c, const struct function_spec *spec,
                                   struct errmsg *msg);

/* Applies command_domain_put. Without a namespace, the command only replaces a certificate. Without
 * a certificate, it keeps the domain's. INVALID, NOT_FOUND, CONFLICT, LIMIT. */
struct status domains_apply_put(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status domains_apply_delete(struct catalog *c, const struct command *cmd,
                                   struct errmsg *msg);
/* Removes the domains of a namespace that was deleted. */
void domains_namespace_end(struct catalog *c, const char *space);
/* Follows a change of the setting functions.domain, which had the value `before`. */
void domains_follow_setting(struct catalog *c, const struct command *cmd, const char *before);

/* As catalog_export and catalog_import. */
struct status domains_export(const struct catalog *c, struct arena *a, struct state *out);
struct status domains_import(struct catalog *c, const struct state *s, struct errmsg *msg);
/* Adds a valid record, unless it overlaps a domain of the cluster or exceeds the limit. */
void domains_put_if_free(struct catalog *c, const struct state_domain *r);
/* Goes on with catalog_digest, without the keys. */
uint64_t domains_digest(const struct catalog *c, uint64_t h);
/* Tells private namespaces of a new sandboxes.domain, whose hosts get their links. */
void domains_follow_sandboxes(struct catalog *c, const struct command *cmd, const char *before);

#endif
