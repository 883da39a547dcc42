/* Encryption at rest: everything on this scheduler's disk that holds payloads is sealed under a
 * data key, which the cluster key wraps (common/seal).
 *
 *     first leader: no data key yet -> proposes command_key_put -> applied everywhere: entries are
 *     sealed from there on; what was proposed meanwhile is held until then
 *     a command: encoded -> sealed -> Raft -> opened -> applied
 *     a snapshot: pinned with the wrapped keys -> encoded -> sealed part by part -> stored
 *     rotation: one more command_key_put; old keys stay while something may need them (keys.h)
 *
 * Failures: no cluster key, or another one than the state's -> the scheduler does not start (or
 * ends when it learns of it from the log), saying which one it needs.
 *
 * An entry in the log is the encoded command, or SEALED_ENTRY u8 | sealed text. command_key_put and
 * command_cluster_version are never sealed: they come before the first key. DATA/keys holds the
 * wrapped keys a second time, so that the log can be opened from its first entry on, whatever
 * wrapped them then; a scheduler that joins is given it.
 *
 * Thread: the loop's, but for seals_encode (any) and what seals_keyring returns (any). */
#ifndef SCHEDULER_SERVER_MEMBERS_SEALS_H
#define SCHEDULER_SERVER_MEMBERS_SEALS_H

#include "common/parts.h"
#include "common/seal/seal.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    SEALED_ENTRY = 0x07, /* field 0 of an unknown wire type: no protobuf text begins so */
    SEALS_HELD_MAX = 4096,
    SEALS_HELD_BYTES_MAX = 64 << 20,
};

struct keyring;
struct server;
struct session;

/* The scheduler's data keys; NULL when the configuration names no cluster key: nothing is sealed
 * then. Lives as long as the server. */
struct keyring *seals_keyring(struct server *s);

/* Opens the module, before the replica. NOT_FOUND, DENIED (no cluster key, or another one than the
 * state's), CORRUPT, and errors of cluster_key_open. */
struct status seals_open(struct server *s, struct errmsg *msg);
/* Closes the module. Call it after the core was freed. */
void seals_close(struct server *s);

/* Proposes an encoded command, sealed where the cluster has a key. reserved: by
 * replica_propose_reserved. */
struct status seals_propose(struct server *s, uint64_t ticket, enum command_type type,
                            struct bytes command, bool reserved);
/* The first data key is not there yet: what is proposed now is held until then. */
bool seals_wait(const struct server *s, enum command_type type);
/* Opens a committed entry and returns its command, borrowed until the next call. CORRUPT,
 * NOT_FOUND. */
struct status seals_open_entry(struct server *s, struct bytes entry, struct bytes *out,
                               struct errmsg *msg);
/* Opens entries on another thread than the loop's. The owner gives it the keyring and a sealer, and
 * wipes the key. */
struct seals_reader {
    struct keyring *ring;
    struct sealer *sealer;
    uint32_t id; /* of the key; 0: none */
    struct seal_key key;
};
/* Appends the command. sealed: what follows SEALED_ENTRY. CORRUPT, NOT_FOUND, NOMEM. */
struct status seals_reader_open(struct seals_reader *r, struct bytes sealed, struct buffer *out);
/* Called after each command was applied. */
void seals_applied(struct server *s, const struct command *cmd, struct status outcome);
/* seals_role is called after each change of role, seals_tick now and then. The leader makes the
 * first data key, and rotates. */
void seals_role(struct server *s);
void seals_tick(struct server *s);

/* Writes the wrapped data keys for a scheduler that joins, as its DATA/keys; nothing without data
 * keys. NOMEM. */
struct status seals_keys(const struct server *s, struct buffer *out);

/* Learns the keys that another scheduler wrote with seals_keys, and keeps them in DATA/keys: the
 * log can then be opened, whatever wrapped them before. As seals_open; UNSUPPORTED without a
 * cluster key. */
struct status seals_take_keys(struct server *s, struct bytes keys, struct errmsg *msg);

/* The snapshot functions of struct replica_events. */
void *seals_pin(struct server *s);
struct status seals_encode(struct server *s, const void *pin, struct parts *out);
void seals_unpin(struct server *s, void *pin);
/* Replaces the core's state by a stored snapshot. */
struct status seals_restore(struct server *s, struct bytes stored, struct errmsg *msg);

/* seals_agents.c: sends an agent the secrets that seal its memory snapshots; nothing while there is
 * no data key. Call it after each registration, before the agent is given any work. */
void seals_tell_agent(struct server *s, struct session *agent);
/* Sends the secrets to all agents. Call it after a new data key. */
void seals_tell_agents(struct server *s);

#endif
