/* Replication of opaque commands by Raft. Nothing else in Skep includes raft.h; a second backend
 * (Debian 13's cowsql/raft) must be possible.
 *
 * The replica owns the Raft state and its files; messages to other members leave through
 * replica_events.send and arrive through replica_receive, as opaque bytes.
 *
 *     replica_open -> (on_apply, on_role, restore)* -> replica_close(cb)
 *
 * Thread: the loop's. Callbacks are never made from inside the call that started the operation,
 * but for restore, which replica_open calls when there is a snapshot. Writes wait while the disk
 * is full (space_waits.h). Other disk errors are fail-stop: on_fatal, after which nothing is sent,
 * applied or accepted; the process must end (replica_close is possible).
 *
 * A member that has lost its disk has forgotten what it voted and acknowledged. The replica does
 * not guard against that: log_origin.h does. */
#ifndef SCHEDULER_REPLICA_REPLICA_H
#define SCHEDULER_REPLICA_REPLICA_H

#include "common/parts.h"
#include "common/status.h"

#include <stdint.h>

struct uv_loop_s;
struct replica;

enum {
    REPLICA_MEMBERS_MAX = 9,
    REPLICA_ADDRESS_BYTES_MAX = 255,
    REPLICA_COMMAND_BYTES_MAX = 1 << 20,
    REPLICA_PROPOSALS_MAX = 65536,         /* outstanding; over it replica_propose answers LIMIT */
    REPLICA_PROPOSAL_BYTES_MAX = 64 << 20, /* outstanding; likewise */
    REPLICA_CHANGES_MAX = 16,              /* membership changes waiting; over it LIMIT */
    REPLICA_RESERVE_BYTES = 16 << 20,      /* of replica_propose_reserved */
    REPLICA_MESSAGE_BYTES_MAX = 64 << 20,
    REPLICA_SNAPSHOT_BYTES_MAX = 2000 << 20, /* raft_uv reads no larger file */
};

enum replica_member_role { REPLICA_STANDBY, REPLICA_VOTER, REPLICA_SPARE };

struct replica_member {
    uint64_t id;                                 /* never 0 */
    char address[REPLICA_ADDRESS_BYTES_MAX + 1]; /* HOST:PORT */
    enum replica_member_role role;
};

struct replica_status {
    bool leader;
    uint64_t term;
    uint64_t leader_id; /* 0: none known */
    char leader_address[REPLICA_ADDRESS_BYTES_MAX + 1];
    uint64_t commit_index;
    uint64_t applied_index;
    uint64_t last_index;
    uint64_t snapshot_index;
    uint64_t snapshot_bytes; /* of the last one that was made here; 0: none */
    uint64_t snapshot_ms;    /* the time that it took, from the pinned state to the disk */
    uint64_t proposals;
    uint64_t unwritten_bytes; /* of entries on their way to the disk */
    uint64_t disk_free_bytes; /* UINT64_MAX: not known */
    bool disk_low;            /* proposals are refused for lack of space */
};

struct replica_config {
    const char *folder;
    uint64_t id;
    const char *address;
    uint32_t election_timeout_ms; /* 0: 500 */
    uint32_t heartbeat_ms;        /* 0: 50 */
    uint32_t snapshot_threshold;  /* entries; 0: 65536; up to half as many more, by id */
    uint32_t snapshot_trailing;   /* 0: 8192 */
    uint64_t snapshot_age_ms;     /* of the last one, before another is taken; 0: an hour; up to a
                                     quarter less, by id */
    uint64_t ballast_bytes;       /* of a file that is given up when the disk is full; 0: none */
    uint64_t free_bytes_min;      /* below it replica_propose refuses; 0: no mark */
    uint64_t random_seed;
    uint64_t catch_up_index; /* replica_catch_up */
};

struct replica_events {
    void *data;
    /* Sends one opaque message to a member; bulk ones (snapshots) should travel on a connection
     * of their own. Fire and forget. */
    void (*send)(void *data, uint64_t member_id, const char *address, bool bulk,
                 struct bytes message);
    /* A committed command, in order, exactly once per process life (after on_restore, from there
     * on). */
    void (*on_apply)(void *data, uint64_t index, uint64_t term, struct bytes command);
    /* Called after each batch of applies (once a loop turn), so that the owner can send what the
     * applies caused. May be NULL. */
    void (*on_applied)(void *data, uint64_t index);
    /* The answer to a proposal, on the loop, exactly once. OK: committed and applied here at
     * index. UNKNOWN: leadership was lost while it was in flight, it may or may not apply.
     * NOT_LEADER: certainly not applied. */
    void (*on_proposed)(void *data, uint64_t ticket, struct status s, uint64_t index);
    /* Leadership or term changed. As leader, called only once the no-op barrier of this term has
     * been applied: all older commands are in the state. */
    void (*on_role)(void *data, const struct replica_status *st);
    /* Pins the state of the last applied command, quickly: called on the loop. NULL: out of memory,
     * tried again later. At most one pin is held at a time. */
    void *(*snapshot_pin)(void *data);
    /* Encodes a pinned state; on any thread, while the loop goes on applying. Parts written so far
     * are freed by the replica also on failure. */
    struct status (*snapshot_encode)(void *data, const void *pin, struct parts *out);
    /* On the loop, once the encoding has ended. */
    void (*snapshot_unpin)(void *data, void *pin);
    /* Replaces the whole state. CORRUPT stops the replica (on_fatal), and so does UNSUPPORTED: a
     * later version wrote it, and nothing is damaged. */
    struct status (*restore)(void *data, struct bytes state);
    void (*on_fatal)(void *data, const char *why);
};

/* Loads the state and starts. The folder must exist. On failure the loop has to run some more
 * turns before it can be closed. INVALID for wrong settings, CORRUPT for damaged files, IO,
 * NOMEM, LIMIT. */
struct status replica_open(struct replica **out, struct uv_loop_s *loop,
                           const struct replica_config *config, const struct replica_events *events,
                           struct errmsg *msg);
/* Whether the folder holds no Raft state yet: bootstrap, or wait to be added. Call it before
 * replica_open. */
bool replica_folder_empty(const char *folder);
/* Whether replica_wipe has emptied the folder. The member then waits to be added, and must not be
 * bootstrapped: it has forgotten its votes and acknowledgements, and would vote again. */
bool replica_folder_waits(const char *folder);
/* Empties the folder of a stopped member that has been removed from its cluster. CONFLICT for one
 * in use, IO. */
struct status replica_wipe(const char *folder, struct errmsg *msg);
/* First start of a new cluster: writes the first configuration, the same on every first member.
 * Before replica_open. */
struct status replica_bootstrap(const struct replica_config *config,
                                const struct replica_member *members, size_t count,
                                struct errmsg *msg);
/* The last entry in the folder of a stopped member. Of several survivors the one with the highest
 * term, then the highest index, has everything that was acknowledged and survived. NOT_FOUND for an
 * empty folder, CONFLICT for one in use, CORRUPT, IO. */
struct status replica_folder_last(const char *folder, uint64_t *term, uint64_t *index,
                                  struct errmsg *msg);
/* After the majority has been lost for good: makes `member`, which is config's own, the only one,
 * with the log and state in its folder. It must be stopped. All other members must be wiped before
 * they are added again. As replica_folder_last. */
struct status replica_recover(const struct replica_config *config,
                              const struct replica_member *member, struct errmsg *msg);
/* Finishes writes on their way, answers open proposals (UNKNOWN, or CANCELED when they never left),
 * then calls cb; the replica is freed by then. No messages leave after the call. Call it once. */
void replica_close(struct replica *r, void (*cb)(void *data), void *data);

/* Proposes commands that were queued in one loop turn as one batch; on_proposed answers each
 * ticket. Bytes are copied. NOT_LEADER, LIMIT and NOMEM answer at once and on_proposed
 * is not called. A new leader accepts nothing before on_role has told it so; nothing is accepted
 * while leadership is being transferred (on_proposed then says NOT_LEADER). */
struct status replica_propose(struct replica *r, uint64_t ticket, struct bytes command);
/* The same, but also when the disk is nearly full. The caller limits such commands to
 * REPLICA_RESERVE_BYTES per snapshot. */
struct status replica_propose_reserved(struct replica *r, uint64_t ticket, struct bytes command);
/* Returns why replica_propose answers or may answer LIMIT at this moment, for people: the disk is
 * nearly full or too slow, or too much is outstanding. NULL: proposals are taken. Borrowed until
 * the next call. */
const char *replica_refusal(struct replica *r);

/* Handles a message from a member that the transport has authenticated as from_id. from_address is
 * where the sender says that it is reached; it counts only while Raft's configuration does not name
 * the sender. INVALID for malformed messages, and for senders without any known address; nothing
 * has changed then. */
struct status replica_receive(struct replica *r, uint64_t from_id, const char *from_address,
                              struct bytes message);

/* Reports that the peer or the network has closed the last connection to that member. If the member
 * is the leader, an election begins at once (early_election.h), and the result is true. */
bool replica_member_closed(struct replica *r, uint64_t id);

/* Makes a leader forget which entries that member has acknowledged, and send them again. */
void replica_member_emptied(struct replica *r, uint64_t id);

/* Sets snapshot_age_ms of the configuration anew. */
void replica_snapshot_age(struct replica *r, uint64_t age_ms);

/* Returns the status. `leader` means that this member leads and has applied the barrier of its
 * term. */
struct replica_status replica_status(const struct replica *r);
size_t replica_members(const struct replica *r, struct replica_member out[REPLICA_MEMBERS_MAX]);
/* Where Raft's newest configuration lies in the log; 0: there is none. */
uint64_t replica_members_index(const struct replica *r);
/* The same of the newest committed one, when it does not have that member; 0 when it has. Who finds
 * himself in an older configuration learns by this that he was removed: nobody sends him the entry
 * that says so. */
uint64_t replica_outside_index(const struct replica *r, uint64_t id);

/* What this replica has heard of another member; while it leads, that is what it knows of him. */
struct replica_contact {
    bool answers;        /* within the last two seconds */
    uint64_t last_index; /* the last entry that the member said to have; 0: not known */
};
struct replica_contact replica_contact(const struct replica *r, uint64_t id);

/* Membership, one change after the other; each answers by cb exactly once, with a line for
 * people. Add joins as spare, becomes standby and, when it has caught up, takes the role asked
 * for; adding again continues, EXISTS says that the id has another address or the address
 * another id, UNAVAILABLE that it does not catch up. Removing the leader transfers leadership
 * first and answers NOT_LEADER with the new leader's name: repeat it there. UNKNOWN: leadership
 * was lost meanwhile. */
typedef void (*replica_change_cb)(void *data, struct status s, const char *message);
void replica_add(struct replica *r, const struct replica_member *m, replica_change_cb cb,
                 void *data);
void replica_remove(struct replica *r, uint64_t id, replica_change_cb cb, void *data);
/* The same; FAILED when no majority of the voters that would remain answers. */
void replica_remove_carefully(struct replica *r, uint64_t id, replica_change_cb cb, void *data);
/* Hands leadership to that member; id 0: the library picks one. Earlier proposals get an election
 * timeout to commit first. TIMEOUT: the member did not take over. */
void replica_transfer(struct replica *r, uint64_t id, replica_change_cb cb, void *data);
/* Whether a transfer of leadership is about to begin or is running, so that a new proposal would
 * probably end with NOT_LEADER. */
bool replica_is_transferring(const struct replica *r);

/* A member that has joined does not lead as the only voter until its log has reached that index,
 * which the leader had at the join. 0: it has no such entry to wait for. */
void replica_catch_up(struct replica *r, uint64_t index);

#endif
