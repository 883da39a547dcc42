/* The payloads of a scheduler that stay outside the log: the real scheduler/payloads over
 * payload_disk.h, wired to the core, the replica and the network as scheduler/server does it.
 *
 * Thread: one. */
#ifndef SIMULATIONS_STORES_H
#define SIMULATIONS_STORES_H

#include "simulations/schedulers.h"

struct store;

struct store *store_new(struct scheduler *s);
void store_free(struct store *st);
/* The scheduler's process starts, and ends. */
void store_start(struct store *st);
void store_stop(struct store *st);
void store_tick(struct store *st);

/* True: the message is for the payloads, or came from another scheduler; they hand it on. */
bool store_receive(struct store *st, uint64_t peer, const struct message *m);
/* True: the message leaves with its payload, later. */
bool store_send(struct store *st, uint64_t peer, const struct message *m);
/* A command was applied, with that outcome. */
void store_applied(struct store *st, const struct command *cmd, struct status applied);
/* The whole state was replaced. */
void store_restored(struct store *st);
void store_dropped(struct store *st, const struct digest *payload);
/* As payloads_lost. */
bool store_lost(struct store *st, const struct digest *payload);
/* As payloads_report. */
void store_report(const struct store *st, struct member_report *r);

/* Deletes all files of a scheduler that is down. */
void store_erase(struct store *st);
/* Whole on this scheduler's disk; NULL: anything else. */
const struct buffer *store_find(const struct store *st, const struct digest *payload);
/* Calls fn with what each file holds. */
void store_each(const struct store *st, void (*fn)(void *data, struct bytes payload), void *data);
/* Writes a file past the payloads, as a marker is written. */
void store_put(struct store *st, const struct digest *digest, struct bytes payload);
/* As payloads_pace. */
void store_pace(struct store *st, uint64_t step_ms);
void store_full(struct store *st, bool full);
/* Of a thousand files so many are lost, or damaged. */
void store_harm(struct store *st, uint32_t permille, bool damaged);

#endif
