/* The feature `gateways`: most clients call through gateways, which run the real router. Around it
 * is a small model of skep-web's connections to the schedulers. All calls show one API token.
 *
 * Thread: one. */
#ifndef SIMULATIONS_GATEWAYS_H
#define SIMULATIONS_GATEWAYS_H

#include "simulations/agents.h"

enum { GATEWAYS = 3 };

/* Set in the handle of the token's session, which shares the connection of its gateway. */
constexpr uint64_t GATEWAY_SESSION = UINT64_C(1) << 61;

/* NULL without the feature. */
struct gateways *gateways_new(struct world *w);
void gateways_free(struct gateways *all);
void gateways_start(struct world *w);
struct endpoint *gateways_endpoint(const struct gateways *all, uint32_t number);

/* A scheduler's side of a gateway's connection. */
void gateways_opened(struct scheduler *s, uint64_t handle);
void gateways_forward(struct scheduler *s, uint64_t handle, const struct message *m);

#endif
