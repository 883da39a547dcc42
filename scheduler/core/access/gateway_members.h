/* The gateways as members of the cluster. The catalog remembers their names, so that any later
 * leader misses a gateway that does not connect.
 *
 *     it asks for the routes -> command_gateway -> ready <-> away -> (gateway_lost) lost
 *
 * A member is forgotten when it leaves, is removed or is revoked. */
#ifndef SCHEDULER_CORE_ACCESS_GATEWAY_MEMBERS_H
#define SCHEDULER_CORE_ACCESS_GATEWAY_MEMBERS_H

#include "scheduler/core/base/parts.h"

/* Proposes the connected gateways that the catalog lacks. */
void gateway_members_tick(struct core *c, struct core_time now);
/* Raises gateway_lost. */
void gateway_members_alert(struct core *c, struct core_time now);
/* Calls fn with "ready", "away" or "lost" for each member, and for each connected gateway that the
 * catalog lacks, as it does before its version. Only the leader knows them. */
void gateway_members_each(const struct core *c, struct core_time now,
                          void (*fn)(void *data, const char *name, const char *state), void *data);
/* Returns how many members are connected. */
uint64_t gateway_members_ready(const struct core *c);

#endif
