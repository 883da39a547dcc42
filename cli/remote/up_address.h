/* Chooses the addresses that hosts advertise, by trying them from this machine and from the other
 * hosts. A port that refuses a connection counts as reachable, since no daemon listens yet.
 *
 * A new host prefers its name, unless users know the cluster only by IP addresses. A host that has
 * joined moves only to an address that the operator gives, or when it has lost its IP address and
 * nothing reaches it there.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UP_ADDRESS_H
#define CLI_REMOTE_UP_ADDRESS_H

#include "cli/remote/up_steps.h"

enum { UP_ADDRESS_BYTES = SSH_DESTINATION_BYTES_MAX + 16 };

/* Sets address and moves of the examined hosts, and changes nothing there. Prints failures, and is
 * false then. */
bool up_address_choose(struct up *u);
/* The value of --address for the role. False: the host keeps or chooses its address. */
bool up_address_format(const struct remote_host *h, size_t role, char out[UP_ADDRESS_BYTES]);

#endif
