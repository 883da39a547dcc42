/* The causes of a hold's end that its status code does not tell. Clients read them from the
 * outcome, so that none depends on the wording of a message.
 *
 * Thread: any; constants only. */
#ifndef PROTO_HOLD_ENDS_H
#define PROTO_HOLD_ENDS_H

/* The numbers are stored and sent. */
enum hold_end {
    HOLD_END_OTHER,   /* also any end that was recorded before cluster version 21 */
    HOLD_END_TIMEOUT, /* with the status TIMEOUT */
    HOLD_END_IDLE,    /* with the status TIMEOUT */
    HOLD_END_EXIT,    /* of the entry point, which its runner or a client has seen */
};

enum { HOLD_EXIT_CODE_MAX = 255 };

/* Empty for HOLD_END_OTHER, and for a cause of a later version. */
static inline const char *hold_end_name(unsigned end)
{
    switch (end) {
    case HOLD_END_TIMEOUT:
        return "timeout";
    case HOLD_END_IDLE:
        return "idle";
    case HOLD_END_EXIT:
        return "exit";
    default:
        return "";
    }
}

#endif
