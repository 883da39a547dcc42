/* Reads files of /proc/PID (proc(5)).
 *
 * Thread: any. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_PROC_H
#define AGENT_SNAPSHOT_CHECKPOINT_PROC_H

#include "common/buffer.h"

#include <sys/types.h>

/* Opens /proc/PID/NAME; -1 and errno. */
int proc_open(pid_t pid, const char *name, int flags);

/* Opens a path of the process's root with O_PATH; -1 and errno. Functions write symbolic links, so
 * links resolve inside that root, and a link at the end is not followed. */
int proc_open_inside(pid_t pid, const char *path);
/* Whether that path leads to this file. */
bool proc_path_leads_to(pid_t pid, const char *path, dev_t device, uint64_t inode);

/* Reads the whole file and puts a zero behind it, which size does not count. The buffer is emptied
 * first. */
struct status proc_read(pid_t pid, const char *name, struct buffer *text, struct errmsg *msg);

/* The line after "KEY:" and its blanks, or NULL. Borrowed from text; it ends at a line's end. */
const char *proc_find(const char *text, const char *key);

/* A field of /proc/PID/stat, counted from 1 (proc_pid_stat(5)), or NULL. Borrowed from text. */
const char *proc_stat_field(const char *text, int number);

/* The number inside the innermost pid namespace that /proc/PID/status shows under this key (NSpid
 * and its like); 0: it has none there. */
uint32_t proc_inner(const char *status, const char *key);

/* The number that a thread has inside its own pid namespace. */
struct status proc_inner_tid(pid_t pid, pid_t tid, uint32_t *inner, struct errmsg *msg);

/* The target of a link, for people and for comparisons; IO when it does not fit. */
struct status proc_link(pid_t pid, const char *name, char *path, size_t size, struct errmsg *msg);

#endif
