/* The names by which users reach the gateways, as skep cluster up keeps them.
 *
 * The setting gateways.names belongs to the operator, and its first name is in all URLs. A name
 * that leads to one host goes into gateway.NAME.names, so URLs have it only while that gateway
 * serves. Only --advertise changes the URL of a gateway that has joined.
 *
 * Thread: one, blocking. Each failure is printed as a warning. */
#ifndef CLI_REMOTE_UP_NAMES_H
#define CLI_REMOTE_UP_NAMES_H

#include "cli/remote/up_steps.h"

/* Notes the URL of invitations, before a host is changed. */
void up_names_remember(struct up *u);
/* Stores the names that lead to gateways, and that the leader does not know. */
void up_names_certify(struct up *u);
/* Deletes the names of a host that is about to be removed. */
void up_names_forget(struct up *u, const struct remote_host *h);
/* Sets u->url to the URL of invitations. Says if that has changed, or if its name must lead to new
 * gateways. */
void up_names_tell(struct up *u);

#endif
