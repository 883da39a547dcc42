/* Users that sit beside a scheduler: their requests are encoded and authorized like all others,
 * but take no time and draw no random number. So a check can ask without changing the run.
 *
 * Thread: one. */
#ifndef SIMULATIONS_CONSOLE_H
#define SIMULATIONS_CONSOLE_H

#include "simulations/schedulers.h"

constexpr uint64_t CONSOLE_FIRST_PEER = UINT64_C(1) << 62; /* above the handles of the network */

enum { CONSOLE_ARGS_MAX = 16 };

/* Sends the request as one of CONSOLE_USERS users. The listener gets all answers to that user from
 * now on: those to a query at once, and those to an action after its commit. */
void console_send(struct scheduler *s, uint32_t user, const struct message *m,
                  struct console_listener listener);
/* The core sends a message. Returns whether the peer is one of these users. */
bool console_receive(struct scheduler *s, uint64_t peer, const struct message *m);
/* Asks as user 0. Returns the rows as "key=value key=value\n", borrowed until the next query. */
const char *console_query(struct scheduler *s, const char *what, const char *name);

/* Splits "KEY=VALUE KEY=VALUE" in place. Returns the number of pairs. */
size_t console_args(char *text, struct pair out[static CONSOLE_ARGS_MAX]);
/* The value of a row's field; empty if there is none. */
const char *console_field(const struct record *r, const char *key);

#endif
