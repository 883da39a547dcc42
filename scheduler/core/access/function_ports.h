/* Gives web functions their ports (values/port_table.h) while the gateways have no domain.
 *
 *     a function lacks a port -> command_function_port -> the gateways open it -> it has a URL
 *                                        ^------ no gateway can ------+
 *
 * One function at a time is in this trial. After it, the function keeps its port, whatever the
 * gateways report. */
#ifndef SCHEDULER_CORE_ACCESS_FUNCTION_PORTS_H
#define SCHEDULER_CORE_ACCESS_FUNCTION_PORTS_H

#include "scheduler/core/base/parts.h"

struct gateway;

enum { PORT_TRIES_MAX = 16 }; /* in one trial */

/* Soft state. All zeros: nothing is known. */
struct function_ports {
    struct name trial; /* the function; empty: there is none */
    unsigned tries;
    uint64_t trial_index;  /* of the last try's command; 0: it is not committed yet */
    uint64_t until_us;     /* the end of that try; without a trial, the time of the next search */
    uint64_t routes_index; /* of the catalog at the last search */
    struct name lacking;   /* the first function for which that search has found no port */
    uint32_t lacking_count;
};

/* Proposes what is due. Call it after a gateway's message, and at each tick. */
void function_ports_step(struct core *c, struct core_time now);
/* Raises url_unavailable for ports that are exhausted, or that a gateway cannot open. */
void function_ports_alert(struct core *c, struct core_time now);

/* Whether any revision has data_class phi, or the namespace is private. */
bool function_is_confidential(const struct catalog *k, const struct catalog_function *f);
/* Returns the port on which gateways without a domain serve the function; 0: there is none. */
uint32_t function_port(const struct catalog *k, const struct catalog_function *f);
/* Whether the port lies in the range for web functions. */
bool function_ports_include(const struct catalog *k, uint32_t port);
bool function_port_is_on_trial(const struct core *c, const char *function);
/* For a function without a URL: OK if it is about to get a port. Otherwise msg has the reason and
 * the remedy. */
struct status function_port_check(const struct core *c, struct core_time now,
                                  const struct catalog_function *f, struct errmsg *msg);
/* Finds a gateway that cannot open the port. */
const struct gateway *function_port_blocker(const struct core *c, uint32_t port);

#endif
