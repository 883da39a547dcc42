/* Bounds the bytes that one namespace's uploads have on the connection to the leader, which all
 * callers share. Further uploads of that namespace wait in order, with their bodies.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_UPSTREAM_UPLOAD_TURNS_H
#define SCHEDULER_WEB_UPSTREAM_UPLOAD_TURNS_H

#include <stddef.h>
#include <stdint.h>

enum {
    UPLOAD_TURNS_BYTES = 8 << 20, /* a turn begins while its lane has less than this */
    UPLOAD_LANES = 1024,          /* found by a hash, so few namespaces share a lane */
};

struct upload_lane {
    size_t bytes;
    struct upload_turn *waiting;
};

/* All zeros: no upload is under way. */
struct upload_turns {
    struct upload_lane lanes[UPLOAD_LANES];
};

/* Stored in its owner's memory. A zeroed turn is not under way. */
struct upload_turn {
    /* Set by the owner. begin comes from inside upload_turn_end, and must not end a turn. */
    size_t bytes;
    void (*begin)(void *data);
    void *data;

    struct upload_lane *lane;
    bool waits;
    struct upload_turn *prev, *next;
};

/* True: the turn has begun. False: `begin` follows. */
bool upload_turn_take(struct upload_turns *all, uint64_t holder, struct upload_turn *t);
/* Ends the turn or the wait for it. Safe on a turn that is not under way. */
void upload_turn_end(struct upload_turn *t);

#endif
