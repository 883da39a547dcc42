/* The descriptors of the frozen processes, their working folders, and the files they have written.
 *
 *   descriptors.c  tells kinds apart, and does all that is no pipe or socket
 *   common.c       reads the lists, and finds what several processes share
 *   ends.c         pipes and pairs of sockets whose both ends are in the cell
 *   tcp.c          TCP listeners, and idle connections that leave the cell
 *   tcp_connections.c  TCP connections within the cell
 *   tmp.c          what is below /tmp, /dev/shm and /scratch
 *   root_files.c   the changes of a writable root
 *   volumes.c      files in volumes, layers and images, which stay where they are
 *   used_files.c   files in volumes that were used, and are no longer open
 *
 * Process 1 makes all of them again: its own under their numbers, those of its children above all
 * numbers (layout.h).
 *
 * Thread: the one that froze the process. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_DESCRIPTORS_H
#define AGENT_SNAPSHOT_CHECKPOINT_DESCRIPTORS_H

#include "agent/layer/host_ids.h"
#include "agent/snapshot/checkpoint/memory.h"
#include "agent/snapshot/checkpoint/tree.h"

#include <sys/stat.h>

enum { DESCRIPTOR_ENTRY_BYTES = 48, CLOSED_PEERS_BYTES = 128 };

struct descriptor {
    /* the number that process 1 has it under, or will make it under */
    uint32_t fd;
    uint32_t there;                    /* the number that its holder has it under */
    const struct tree_process *holder; /* the first process that has it */
    /* the number that children inherit it from; 0: no child has it */
    uint32_t common_fd;
    char entry[DESCRIPTOR_ENTRY_BYTES]; /* below /proc/PID, to open it by */
    uint32_t flags;                     /* O_* */
    uint64_t position;
    uint64_t inode;
    char link[SNAPSHOT_PATH_BYTES_MAX + 16]; /* what /proc/PID/fd/N shows */
    struct snapshot_descriptor row;
    bool done;  /* the row is complete */
    bool given; /* the new cell has it: there is no row */
};

struct descriptors {
    struct tree *tree;
    pid_t pid;                    /* of process 1 */
    struct snapshot_draft *draft; /* process 1's */
    struct memory *memory;
    int diag_fd; /* NETLINK_SOCK_DIAG in the cell's network namespace; -1: not open yet */
    struct descriptor *items; /* by number, also 0 to 3 */
    size_t count;
    size_t capacity;
    uint32_t common_next; /* the next free number for shared descriptors */
    char *const *volumes; /* the program's arguments VOLUME, ended by NULL; or NULL */
    uint32_t *expected;   /* volumes_expect's rows by the hash of their paths, from 1; or NULL */
    size_t expected_count;
    char closed_peers[CLOSED_PEERS_BYTES]; /* becomes header.closed_peers */
    bool root_is_writable;
    uint64_t root_mount; /* its ID, if it is writable */
};

/* Reads the lists of all processes, and adds the rows of children. UNSUPPORTED names a descriptor
 * that cannot be carried. Close it in every case. */
struct status descriptors_open(struct descriptors *all, struct tree *t, struct memory *to,
                               struct errmsg *msg);
void descriptors_close(struct descriptors *all);

/* Finds the host's IDs of a cell with a writable root, by its process 1. IO. */
struct status root_files_ids(pid_t pid, struct host_ids *out, struct errmsg *msg);
/* Packs the changes of a writable root into the empty memory, and marks the maps of its files.
 * UNSUPPORTED: the changes exceed a limit. */
struct status root_files_write(struct descriptors *all, struct host_ids ids, struct errmsg *msg);

/* Adds rows for maps of shared memory that other processes map too, or have a descriptor of, and
 * marks them as written. */
struct status descriptors_share(struct descriptors *all, struct errmsg *msg);

/* Adds the rows of process 1, and their content to the memory. UNSUPPORTED as above. */
struct status descriptors_write(struct descriptors *all, struct errmsg *msg);

/* Notes the caches, and the mapped files in volumes. Adds rows for the maps that can be made from
 * the file again, and marks them as written. */
struct status volumes_map(struct descriptors *all, struct errmsg *msg);

/* Notes what the cell has used of its watched volumes. UNSUPPORTED: too many files; CONFLICT: one
 * has changed since its use. */
struct status used_files_expect(struct descriptors *all, struct host_ids ids, struct errmsg *msg);

/* ---- Between the files ---- */

/* Refuses a descriptor. UNSUPPORTED: "WHAT (descriptor N)", with its process. */
struct status descriptor_refuse(const struct descriptor *d, const char *what, struct errmsg *msg);

/* Copies the process's descriptor into this program; the caller closes it. -1 and errno. */
int descriptor_borrow(const struct descriptor *d);

/* Whether the descriptor is open on this file. */
bool descriptor_leads_to(const struct descriptor *d, dev_t device, uint64_t inode);

/* Whether both are the same open file, with one position, under two numbers. */
bool descriptor_is_same(const struct descriptor *a, const struct descriptor *b);

/* Adds a descriptor that process 1 makes for other processes, like d but for the number. Moves all
 * items. UNSUPPORTED: too many; NOMEM. */
struct status descriptor_add_common(struct descriptors *all, const struct descriptor *d,
                                    struct descriptor **added, struct errmsg *msg);

/* Returns the number under which other processes can inherit this item; adds it if needed. Errors
 * as above. */
struct status descriptor_lend(struct descriptors *all, size_t index, uint32_t *common_fd,
                              struct errmsg *msg);

/* Whether the pipe's other end is open, but not in this cell. */
bool pipe_leads_outside(const struct descriptors *all, const struct descriptor *d);

/* Fill the descriptor's row, and the row of its other end. */
struct status pipe_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg);
struct status socket_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg);

/* Fills the rows of all TCP connections within the cell, and marks them as done. */
struct status tcp_connections_write(struct descriptors *all, struct errmsg *msg);
/* Fills the row of any other TCP socket; fd is borrowed from it. */
struct status tcp_write(struct descriptors *all, struct descriptor *d, int fd, struct errmsg *msg);

/* Fills in the buffer sizes and timeouts in which fd differs from a new socket of its kind. */
struct status socket_options_write(struct descriptor *d, int fd, int fresh, struct errmsg *msg);

/* Moves this program into the cell's network namespace. */
struct status descriptors_join_network(const struct descriptors *all, struct errmsg *msg);

/* Whether fd (or -1) is a file of a writable root, and not of a mount in it. */
bool root_files_have(const struct descriptors *all, int fd);

/* Whether the cell has a scratch disk; with a path, whether that lies on it. */
bool volumes_have_scratch(const struct descriptors *all, const char *path);
/* Whether the cell has a watched volume; with a path, whether that lies in one. */
bool volumes_are_watched(const struct descriptors *all, const char *path);
/* If the path lies in a cache or directory, adds the row by which a restore checks the file. */
struct status volumes_expect(struct descriptors *all, const char *path, const struct stat *file,
                             enum snapshot_expected expected, struct errmsg *msg);

/* The path of a file below /tmp or /dev/shm; false: it is not there. */
bool tmp_find(const struct descriptors *all, dev_t device, uint64_t inode, char *path, size_t size);

/* Adds rows for what lies below /tmp and /dev/shm. */
struct status tmp_write(struct descriptors *all, struct errmsg *msg);

#endif
