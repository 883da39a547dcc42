/* The schedulers that the leader has named, kept in DATA/schedulers for the agent's next start: by
 * then the leader may be one that the configuration does not know.
 *
 * Thread: the loop's; blocks on the disk for a moment. */
#ifndef AGENT_LEARNT_H
#define AGENT_LEARNT_H

#include "common/config/config.h"
#include "proto/message.h"

struct learnt {
    char addresses[CONFIG_SCHEDULERS_MAX][CONFIG_ADDRESS_BYTES_MAX + 1];
    size_t count;
};

/* Reads what is there; lines that are no address are passed over. */
void learnt_read(struct learnt *l, const char *data);
/* Takes the leader's list, and writes it down when it is another one. An empty list changes
 * nothing. */
void learnt_take(struct learnt *l, const char *data, const struct pair *schedulers, size_t count);
/* Writes the list, and logs a failure. */
void learnt_write(const struct learnt *l, const char *data);

#endif
