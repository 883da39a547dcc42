/* Decides runsc's chmod calls with a set-ID bit, in a sandbox that can write to an operator's
 * directory (agent/cell/filter/filter_set_id.c). Only the sandbox's own overlays get these bits.
 *
 * Thread: the supervisor's only one. */
#ifndef AGENT_GVISOR_SET_ID_GATE_H
#define AGENT_GVISOR_SET_ID_GATE_H

#include "agent/gvisor/overlays.h"

#include <sys/types.h>

enum { SET_ID_GATE_DEVICES_MAX = 3 };

struct set_id_gate {
    int fd; /* to poll: the socket at first, then the filter's listener; -1: none */
    bool listens;
    dev_t devices[SET_ID_GATE_DEVICES_MAX];
    size_t devices_count;
};

/* Installs the filter in the process that becomes runsc, and sends its listener. False with
 * errno. */
bool set_id_gate_install(int socket_fd);

/* Takes the socket's other end. The caller closes g->fd in the end. */
void set_id_gate_init(struct set_id_gate *g, int socket_fd, const struct overlays *o);
/* Handles the events that poll has reported for g->fd. */
void set_id_gate_serve(struct set_id_gate *g, short events);

#endif
