/* The secrets of the cluster, a part of the catalog: versions of a name, each with its value. A
 * version never changes. The current revision of each function finds every secret that it names:
 * whatever would break that is refused, a deploy as well as a deletion.
 *
 * Values lie here as they are. Log, state snapshots and backups are sealed as a whole, and a
 * scheduler without a cluster key takes no secret (scheduler/server/members/seals.h).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_SECRETS_H
#define SCHEDULER_STATE_SECRETS_H

#include "common/arena.h"
#include "common/hash.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    CATALOG_SECRETS_MAX = 10000,
    CATALOG_SECRET_VERSIONS_MAX = 10,    /* of one secret; the oldest that nothing pins goes */
    CATALOG_SECRET_BYTES_MAX = 64 << 20, /* of all values together */
    SECRET_ROTATION_BYTES = 8 << 20,     /* beyond a namespace's bound, for rotations only */
    SECRET_BY_BYTES = 2 * (NAME_BYTES_MAX + 1),
};

struct catalog;

struct secret_version {
    uint32_t number; /* from 1 */
    uint8_t *value;
    size_t size;
    uint64_t index;   /* of the command that made it, or restored it */
    uint64_t time_ms; /* Unix */
    char by[SECRET_BY_BYTES];
};

struct secret {
    char name[NAME_BYTES_MAX + 1];                               /* qualified */
    struct secret_version versions[CATALOG_SECRET_VERSIONS_MAX]; /* the oldest first */
    size_t count;                                                /* 1 or more */
    struct name lease; /* values/deploy_lease.h; empty: the secret is permanent */
    bool in_use;       /* scratch, for the leader's in_use_secrets_mark */
    UT_hash_handle hh;
};

struct secret_table {
    struct secret *secrets;
    uint64_t bytes; /* of all values; follows from them */
};

/* Wipes the values. */
void secrets_close(struct secret_table *t);
/* Finds a secret by its qualified name; NULL when there is none. */
const struct secret *secrets_find(const struct secret_table *t, const char *name);
/* Finds the secret that a function means by a name of its manifest; NULL when there is none. */
struct secret *secrets_find_for(const struct secret_table *t, const char *function,
                                const char *name);
/* Finds a version; number 0: the newest. NULL when it is not kept. */
const struct secret_version *secret_version_find(const struct secret *s, uint32_t number);
/* Whether the function names the secret by this entry of its manifest. */
bool secret_is_used_by(const struct secret *s, const char *function, const struct secret_use *use);
/* Returns the name of a secret of the namespace; NULL when it has none. */
const char *secrets_of_namespace(const struct secret_table *t, const char *space);

/* Fills one value for each secret that the function names; they borrow from the table and the spec,
 * and out has room for MANIFEST_SECRETS_MAX. NOT_FOUND (no such secret or version) and INVALID (no
 * variable can hold the value), with what to do about it. */
struct status secrets_resolve(const struct secret_table *t, const struct function_spec *spec,
                              struct secret_value *out, struct errmsg *msg);
/* The same for the status alone. */
struct status secrets_are_there(const struct secret_table *t, const struct function_spec *spec,
                                struct errmsg *msg);

/* INVALID if a function would get a reference such as ${NAME} as text: from a secret that it names,
 * or from the next value of a secret. Only the leader checks, so stored revisions keep running. The
 * message names variables, and no part of a value. */
struct status secrets_check_references(const struct secret_table *t,
                                       const struct function_spec *spec, struct errmsg *msg);
struct status secrets_check_next_references(const struct catalog *c, const char *name,
                                            struct bytes value, struct errmsg *msg);

/* Whether a secret can have this name and this value. INVALID, LIMIT. */
struct status secret_check(const char *name, struct bytes value, struct errmsg *msg);
/* Applies command_secret_put; on success msg holds the version's number. As secret_check; NOT_FOUND
 * for the namespace, LIMIT, and INVALID when a function could not have the value as a variable. */
struct status secrets_put(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* Applies command_secret_delete. NOT_FOUND; CONFLICT names a function that uses the secret. */
struct status secrets_delete(struct catalog *c, const struct command *cmd, struct errmsg *msg);

/* As catalog_export and catalog_import. */
struct status secrets_export(const struct secret_table *t, struct arena *a, struct state *out);
struct status secrets_import(struct secret_table *t, const struct state *s, struct errmsg *msg);
/* Goes on with catalog_digest. Values stay out of it, so that it helps nobody to guess one. */
uint64_t secrets_digest(const struct secret_table *t, uint64_t h);

#endif
