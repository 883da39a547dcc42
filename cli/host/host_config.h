/* What `skep host join` adds to the configuration that a daemon's own join has written.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_HOST_CONFIG_H
#define CLI_HOST_HOST_CONFIG_H

#include "cli/host/host_address.h"
#include "cli/host/host_join.h"
#include "common/config/config_edit.h"

/* Validates the value of --allow-faults, which may be NULL. INVALID. */
struct status host_config_check_faults(const char *text, struct errmsg *msg);
/* Writes that value as drill.allow. INVALID. */
struct status host_config_put_faults(struct config_edit *e, const char *text, struct errmsg *msg);

/* This host's scheduler, for its agent and its gateway. */
struct host_route {
    char advertised[CONFIG_ADDRESS_BYTES_MAX + 1], loopback[HOST_LOOPBACK_BYTES];
};

/* NULL: unchanged. */
struct host_places {
    const struct host_address *own;
    const struct host_route *scheduler; /* loopback replaces its address in `schedulers` */
};

/* Sets the addresses, and the wish's labels and faults. If that changes the file,
 * the unit is stopped first: an interrupted run then leaves no daemon running with the old file. */
struct status host_config_apply(const struct host *h, const struct host_role *r,
                                const struct host_places *addresses, const struct host_wish *wish,
                                bool *changed, struct errmsg *msg);

/* Whether scheduler.yaml says where the cluster key is, even if the file is incomplete. */
bool host_config_names_key(const struct host *h);

#endif
