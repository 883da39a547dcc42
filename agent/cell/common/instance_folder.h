/* The folder of an instance as its supervisor sees it (cell.h): what is inherited is put in order,
 * the folder is entered and claimed, the specification read, the log made, cell.pid and exit.json
 * written.
 *
 * Thread: the only one of the supervisor. */
#ifndef AGENT_CELL_COMMON_INSTANCE_FOLDER_H
#define AGENT_CELL_COMMON_INSTANCE_FOLDER_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/fd_packet.h"

enum {
    SUPERVISOR_AGENT_FD = 3,
    SUPERVISOR_EXIT_RAN = 0,
    SUPERVISOR_EXIT_SETUP = 1,
    SUPERVISOR_EXIT_USAGE = 2
};

/* Puts the inherited descriptors in order: 0 to 2 are open, the agent's connection (if
 * agent_fd_text names one) is at SUPERVISOR_AGENT_FD, and nothing else is open. Returns the
 * connection's descriptor, -1 without one, -2 when the text names no SOCK_SEQPACKET socket. */
int instance_folder_descriptors(const char *agent_fd_text);

/* One of the agent's first packets: CELL_BEGIN or CELL_BLANK. */
struct instance_folder_packet {
    enum cell_packet kind;
    struct bytes text; /* a folder's path, or a specification */
    struct fd_packet with;
    uint8_t data[CELL_PACKET_BYTES_MAX];
};
/* Waits for the packet. NOT_FOUND when the connection has ended; INVALID for anything else. */
struct status instance_folder_receive(int agent_fd, struct instance_folder_packet *out,
                                      struct errmsg *msg);

/* Enters the folder of a CELL_BEGIN packet, which from now on is the working directory, and claims
 * it: the lock lives as long as *folder_fd, the caller's. DENIED when others may write there,
 * CONFLICT when another supervisor has it. */
struct status instance_folder_enter(struct instance_folder_packet *begin, int *folder_fd,
                                    struct errmsg *msg);

/* Puts the packet's text where LABEL (of strlen(label) bytes) was, as far as it fits. */
void instance_folder_label(char *label, const struct instance_folder_packet *begin);

/* Writes the file, whole or not at all. */
struct status instance_folder_put(const char *file, struct bytes data, struct errmsg *msg);

/* Writes cell.pid. */
struct status instance_folder_put_pid(struct errmsg *msg);

/* Reads the specification that came with the CELL_BEGIN packet, and closes its descriptor. What
 * remains in `with` is the folder's place and the snapshot. The message starts with
 * "step specification". */
struct status instance_folder_take_spec(struct instance_folder_packet *begin,
                                        struct cell_spec *spec, struct errmsg *msg);
/* Reads a specification from the file. The message starts in the same way. */
struct status instance_folder_read_spec(const char *file, struct cell_spec *spec,
                                        struct errmsg *msg);

/* Makes the log that the specification asks for. The message starts with "step log". */
struct status instance_folder_log(int folder_fd, const struct cell_spec *spec, struct logring *log,
                                  struct errmsg *msg);

/* Blocks SIGTERM, SIGINT and SIGHUP. *fd, which the caller owns, reads the first two. */
struct status instance_folder_signals(int *fd, struct errmsg *msg);

#endif
