/* What the files of scheduler/state share of the catalog. Nothing else includes this. */
#ifndef SCHEDULER_STATE_CATALOG_INTERNAL_H
#define SCHEDULER_STATE_CATALOG_INTERNAL_H

#include "scheduler/state/catalog.h"

/* Copies a text that must fit. LIMIT; `what` names it. */
struct status catalog_take_text(const char *what, const char *text, char *out, size_t out_size,
                                struct errmsg *msg);
/* Inserts or replaces, in a table of at most max. LIMIT; nothing is changed then. */
struct status catalog_texts_put(struct catalog_setting **table, unsigned max, const char *what,
                                const char *key, const char *value, struct errmsg *msg);
/* False: the table has no such key. */
bool catalog_texts_remove(struct catalog_setting **table, const char *key);
/* As catalog_setting_put, without the limits: a stored state must always load. */
struct status catalog_setting_load(struct catalog *c, const char *key, const char *value,
                                   struct errmsg *msg);
void catalog_version_put(struct catalog *c, uint32_t version);

/* catalog_functions.c */
/* Makes it the function's newest revision; the oldest of too many goes. */
void catalog_revision_put(struct catalog *c, struct catalog_function *f, const struct digest *id,
                          const struct function_spec *spec, uint64_t index, uint64_t time_ms);
/* The same for a deploy. beside: the revision becomes a canary. */
void catalog_revision_deploy(struct catalog *c, struct catalog_function *f,
                             const struct command_deploy *d, bool beside);
/* Makes a revision of f the one that calls go to. */
void catalog_revision_use(struct catalog *c, struct catalog_function *f,
                          struct catalog_revision *r);
/* Fails unless the cluster has what the spec needs, and allows what it asks for. */
struct status catalog_spec_usable(const struct catalog *c, const struct function_spec *spec,
                                  struct errmsg *msg);
void catalog_function_remove(struct catalog *c, struct catalog_function *f);
struct status catalog_apply_deploy(struct catalog *c, const struct command *cmd,
                                   struct errmsg *msg);
struct status catalog_apply_function_delete(struct catalog *c, const struct command *cmd,
                                            struct errmsg *msg);
struct status catalog_apply_function_port(struct catalog *c, const struct command *cmd,
                                          struct errmsg *msg);
struct status catalog_apply_function_rollback(struct catalog *c, const struct command *cmd,
                                              struct errmsg *msg);

/* catalog_access.c */
/* Whether a join made the revocation with that reason, and no user asked for it. */
bool catalog_revocation_is_automatic(const char *reason);
/* Revokes the certificates of that name, and deletes the node if there is one. LIMIT. */
struct status catalog_node_forget(struct catalog *c, const char *name, struct errmsg *msg);
struct status catalog_apply_node_remove(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg);
struct status catalog_apply_gateway(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg);
struct status catalog_apply_token_create(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg);
struct status catalog_apply_token_use(struct catalog *c, const struct command *cmd,
                                      struct errmsg *msg);
struct status catalog_apply_revoke(struct catalog *c, const struct command *cmd,
                                   struct errmsg *msg);
/* Revokes all certificates of a user, and the join tokens made by or for the user. LIMIT. */
struct status catalog_user_revoke(struct catalog *c, const char *name, const char *reason,
                                  struct errmsg *msg);
/* Revokes a certificate and its family by its serial, or all certificates of ROLE/NAME. LIMIT. */
struct status catalog_revocation_add(struct catalog *c, const char *what, const char *reason,
                                     struct errmsg *msg);
/* Of a user whose name has a revocation: accepts the certificates of that family, and no others. */
struct status catalog_user_keep_family(struct catalog *c, const char *name, const char *family,
                                       struct errmsg *msg);
/* Takes the certificates again that a scheduler's name had before it was given anew. */
void catalog_scheduler_left(struct catalog *c, const char *name);

/* A setting's value, or NULL. change: a setting that counts as applied, or NULL. */
const char *catalog_setting_after(const struct catalog *c, const char *key,
                                  const struct command_setting *change);
/* Gives a stored revision the egress of `from`, and keeps its ID. False: it has those rules. */
bool catalog_revision_egress_put(struct catalog *c, struct catalog_function *f,
                                 struct catalog_revision *r, const struct function_spec *from);

#endif
