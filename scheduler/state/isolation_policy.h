/* The isolation that functions ask for, and the isolation that settings demand: of all functions by
 * isolation.required, of a tenant by tenant.NAME.isolation or tenant.default.isolation. Pure.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_STATE_ISOLATION_POLICY_H
#define SCHEDULER_STATE_ISOLATION_POLICY_H

#include "common/status.h"
#include "proto/message.h"

struct catalog;
struct catalog_revision;

#define ISOLATION_SETTING "isolation.required"

/* Whether the function runs only on nodes with gVisor. */
bool isolation_is_gvisor(const struct function_spec *spec);
/* Whether the revision may run where gVisor is required. */
bool isolation_meets_gvisor(const struct function_spec *spec);

/* Whether a setting demands gVisor of the tenant's deploys. change: a setting that counts as
 * applied, or NULL. */
bool isolation_is_demanded(const struct catalog *c, const char *tenant,
                           const struct command_setting *change);
/* Whether the revision asks for a cell, although gVisor is demanded of its deployer. */
bool isolation_forbids(const struct catalog *c, const struct catalog_revision *r,
                       const struct command_setting *change);

/* The part of isolation_allow that also holds for each start of an instance: the demands for gVisor
 * of the cluster and of the namespace, and the setting images.builder. DENIED. */
struct status isolation_start_check(const struct catalog *c, const struct function_spec *spec,
                                    struct errmsg *msg);
/* isolation_allow without the setting images.builder. */
struct status isolation_settings_check(const struct catalog *c, const struct function_spec *spec,
                                       const char *tenant, struct errmsg *msg);
/* Checks what the settings demand of the tenant, and the namespace of its functions. DENIED, naming
 * the setting or namespace, when they demand more than the spec asks for. */
struct status isolation_allow(const struct catalog *c, const struct function_spec *spec,
                              const char *tenant, struct errmsg *msg);

/* DENIED if the revision starts in a cell, although a tenant's setting demands gVisor of its
 * deployer. It may be older than version 22, or its deployer's exemption may have ended. Stopping
 * it would let the removal of a user stop a team's functions, so it is only reported. */
struct status isolation_deployer_check(const struct catalog *c, const struct catalog_revision *r,
                                       struct errmsg *msg);

/* Checks a value for these settings. INVALID; the message does not name the key. */
struct status isolation_value_check(const char *value, struct errmsg *msg);

#endif
