/* How long a node may be silent (docs/operate/distant-nodes.md). Its connections, the leader, the
 * gateways and its agent share these two limits. */
#ifndef COMMON_SILENCE_H
#define COMMON_SILENCE_H

enum {
    /* The node gets no new work. A closed connection has as long to be dialed again. */
    SILENCE_SHORT_MS = 3000,
    /* Its open work ends. TCP doubles its pause at each retransmission, so a gap of 10 s can cause
     * a silence of 22 s. An agent that has announced its exit has as long to return. */
    SILENCE_LONG_MS = 25000,
};

#endif
