/* skep node roll keeps no state but the reason of the nodes that it has taken out of service:
 *
 *     node roll 1a2b3c4d: TEXT                  TEXT says how far the roll is, or why it failed
 *     node roll 1a2b3c4d (was cordoned): TEXT   TEXT is the reason that an operator had given
 *
 * so a later roll knows where an equal one stopped, and which mode the node must get back. On a
 * node with GPUs, TEXT follows their counts from before the roll's command.
 *
 * Thread: any; no shared state. */
#ifndef CLI_REMOTE_ROLL_MARK_H
#define CLI_REMOTE_ROLL_MARK_H

#include "cli/remote/node_proof.h"

enum { ROLL_REASON_BYTES = 256 }; /* as the cluster keeps them, with the NUL */

enum roll_hold { ROLL_HOLD_NONE, ROLL_HOLD_CORDONED, ROLL_HOLD_DRAINED };

struct roll_mark {
    uint32_t roll;       /* a hash of the roll's command and selection */
    enum roll_hold hold; /* what an operator had done to the node */
    struct node_proof gpus;
    char text[ROLL_REASON_BYTES];
};

/* A text that is too long is cut between two characters. */
void roll_mark_format(const struct roll_mark *m, char out[ROLL_REASON_BYTES]);
/* False: the reason is not a roll's. */
bool roll_mark_parse(const char *reason, struct roll_mark *out);

#endif
