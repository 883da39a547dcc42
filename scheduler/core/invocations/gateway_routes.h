/* What the leader tells gateways and agents so that calls can pass it by (proto/routed.h).
 *
 * A gateway gets the route of each function for which it has a permit. The route lists the
 * instances that take work. It is open while a call would get a free slot at once anyway; otherwise
 * the gateway asks, so that the queue's order and all policy hold. */
#ifndef SCHEDULER_CORE_INVOCATIONS_GATEWAY_ROUTES_H
#define SCHEDULER_CORE_INVOCATIONS_GATEWAY_ROUTES_H

#include "scheduler/core/base/parts.h"

struct gateway;

/* A function's part. All zeros: no gateway follows it. */
struct function_route {
    uint32_t gateways, unsent; /* by gateway.bit */
    uint64_t hash;             /* of what was sent */
    uint64_t waited_us;        /* when work last waited, until the route opens again; else 0 */
    /* The lost node whose instances the gateways still list, and what these run; else empty. */
    struct name stranded_on;
    struct digest stranded_revision;
    uint64_t stranded_restart_ms;
};

struct gateway;

/* Sends the gateway the function's route from now on. False: the gateway must relay its calls. */
bool gateway_routes_subscribe(struct core *c, const struct gateway *g, struct function_state *f);
/* The instance is about to be lost with its silent node, which gateways may still reach. They keep
 * its route until another instance is ready. */
void gateway_routes_strand(const struct instance *i);
/* Answers a permits_get. */
void gateway_routes_permit(struct core *c, struct core_time now, uint64_t peer,
                           const struct message *m);
/* A round sends the route of an awake function, if it has changed. */
void gateway_routes_look(struct core *c, struct core_time now, struct function_state *f);
/* Whether a later round must look again. */
bool gateway_routes_are_due(const struct function_state *f);
/* Tells each gateway that this scheduler still leads. */
void gateway_routes_tick(struct core *c, struct core_time now);
/* Tells the node's agent of the gateways, after a heartbeat or a registration. */
void gateway_routes_tell_node(struct core *c, struct core_time now, struct node *n);
/* A gateway that the node should be connected to, and is not. NULL: none. */
const struct gateway *gateway_routes_missing(const struct core *c, const struct node *n);

#endif
