/* The secrets of a cell, as its supervisor keeps them: files in CELL_SECRETS_FOLDER, variables of
 * process 1, and what the log hides.
 *
 * The cell sees the folder read-only; the supervisor has a second mount of it, which nobody else
 * sees. A value is hidden in the log before the cell can read it.
 *
 * Thread: the only one of the supervisor. */
#ifndef AGENT_CELL_CELL_SECRETS_H
#define AGENT_CELL_CELL_SECRETS_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/logmask.h"
#include "agent/cell/common/secret_set.h"

#include <sys/types.h>

/* All zeros: a cell without secrets. */
struct cell_secrets {
    bool has_folder;
    bool of_step; /* A build step keeps its first values. */
    mode_t mode;  /* of the files: whoever can list the folder can read them */
    int folder_fd;
    uid_t uid; /* the cell's user and group, outside */
    gid_t gid;
    struct secret_set first; /* what process 1 began with; borrows from first_text */
    struct buffer first_text;
    bool has_variables;      /* the cell has got RUNNER_VARIABLES_FILE */
    struct buffer variables; /* its content */
    struct logmask mask;
};

/* Takes the folder's writable mount; the files get the folder's owner. IO. */
struct status cell_secrets_folder(struct cell_secrets *s, int folder_fd, struct errmsg *msg);
/* Root keeps that owner as its saved user, so that it can make the files without any capability.
 * IO. */
struct status cell_secrets_keep_user(const struct cell_secrets *s, struct errmsg *msg);

/* Puts the first values, which the memory file holds, in place: the variables come into spec's env.
 * With spec's secrets_watched, watch_fd is a socket for secret_links.h or, under gVisor, an inotify
 * instance that gets the folder. IO, and errors of secret_set_read; the cell must not run then. */
struct status cell_secrets_begin(struct cell_secrets *s, int fd, int watch_fd,
                                 struct cell_spec *spec, struct errmsg *msg);

/* Replaces each file whose value has changed, at once. Returns the event that answers the agent. As
 * `secrets` of struct agent_channel; data: a struct cell_secrets. */
struct cell_event cell_secrets_update(void *data, int fd);

/* Wipes and frees. Safe on zeroed memory and twice. */
void cell_secrets_close(struct cell_secrets *s);

#endif
