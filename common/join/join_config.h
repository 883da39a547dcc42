/* What a join changes in the configuration of an agent or a scheduler: who it is, where its
 * certificates are, and where the schedulers are reached. All else that the file says stays.
 *
 *     config_edit_open, before the token is used up -> join_run -> join_result_write
 *     -> join_config_agent or join_config_scheduler -> config_edit_write -> config_edit_tell
 *
 * Thread: any; no shared state. */
#ifndef COMMON_JOIN_JOIN_CONFIG_H
#define COMMON_JOIN_JOIN_CONFIG_H

#include "common/config/config_edit.h"
#include "common/join/join.h"

/* data: the agent's data folder, in which join_result_write has made pki. Errors of
 * config_edit_put. */
struct status join_config_agent(struct config_edit *e, const char *data,
                                const struct join_result *r, struct errmsg *msg);
/* address: where the scheduler listens and is reached; cluster_key: NULL: as it is. */
struct status join_config_scheduler(struct config_edit *e, const char *data, const char *address,
                                    const char *cluster_key, const struct join_result *r,
                                    struct errmsg *msg);
/* Whether a scheduler's file says where the cluster key is, even if the file is incomplete. */
bool join_config_names_key(const struct config_edit *e);
/* Gives a key at the top a path or an address as its value, in quotes. */
struct status join_config_text(struct config_edit *e, const char *key, const char *text,
                               struct errmsg *msg);

#endif
