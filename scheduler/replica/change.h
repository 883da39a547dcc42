/* Membership changes and transfers of leadership, one after the other.
 *
 * An add is up to three configuration entries (spare, standby, voter), each begun when the last
 * has been committed; while the library cannot change (after an election, until the first entry
 * of the term has been committed) it is tried again each tick, until CHANGE_TIMEOUT_MS have
 * passed. A change begins and ends in the loop turn, outside libraft.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_REPLICA_CHANGE_H
#define SCHEDULER_REPLICA_CHANGE_H

#include "scheduler/replica/contacts.h"
#include "scheduler/replica/guard.h"
#include "scheduler/replica/replica.h"

enum { CHANGE_TIMEOUT_MS = 60000 };

enum change_kind { CHANGE_ADD, CHANGE_REMOVE, CHANGE_TRANSFER };

/*
 *   WAITING -> RUNNING (libraft has it) -> WAITING (the next step) ... -> gone (answered)
 */
struct change {
    struct change *next;
    enum change_kind kind;
    struct replica_member member; /* only its id counts, except for CHANGE_ADD */
    replica_change_cb cb;
    void *data;
    bool careful; /* a removal that must leave a majority that answers */
    bool refused; /* too many were waiting: answered with LIMIT */
    bool running;
    bool stepped; /* libraft has answered, with step_code */
    int step_code;
    uint64_t deadline_ms;    /* 0 until the change is first looked at */
    uint64_t tried_tick;     /* guard tick of the last try plus one: one try a tick */
    uint64_t waits_until_ms; /* see changes_transfer_waits; 0: it has not waited */
    uint64_t target;         /* the member that takes over in a running transfer; 0 otherwise */
    struct raft_change req;
    struct raft_transfer *transfer; /* freed in the turn, never reused */
};

struct changes {
    struct change *first;
    struct change *last;
    size_t count;
    const struct contacts *contacts;
};

/* Queues a change and returns it. Ends the process when out of memory. */
struct change *changes_add(struct changes *c, enum change_kind kind,
                           const struct replica_member *member, replica_change_cb cb, void *data);
/* Moves the first change on; `ready` says whether this replica leads and has applied its
 * barrier. True when something happened, so that another round is due. */
bool changes_step(struct changes *c, struct raft *raft, struct guard *guard, bool ready);
/* Answers all waiting changes with `s`. libraft must be closed. */
void changes_refuse(struct changes *c, struct status s, const char *why);
/* Frees all waiting changes without an answer. libraft must be closed. */
void changes_drop(struct changes *c);

/* Translates one of libraft's codes. */
struct status status_from_raft(int code);

/* Whether the first change, which may be running, gives leadership away. */
bool changes_transfer_is_next(const struct changes *c, const struct raft *raft);
/* Whether the next change gives leadership away and may still wait for proposals in flight. Its
 * wait begins with the first such question. */
bool changes_transfer_waits(struct changes *c, const struct raft *raft, struct guard *guard);

#endif
