/* Whether the directories of agent.yaml and the root of shared volumes answer, and which mounts
 * they are on.
 *
 * A call on a mount whose server is gone may never return, and no signal ends it. So the agent
 * never touches a directory itself: a short-lived process does, at most one per directory.
 *
 * DATA/mounts/NAME records the mount point on which a directory was found. The directory is
 * unavailable while nothing is mounted there, also after a reboot.
 *
 * Thread: the loop's. */
#ifndef AGENT_VOLUME_DIRECTORY_WATCH_H
#define AGENT_VOLUME_DIRECTORY_WATCH_H

#include "common/config/config.h"
#include "proto/volumes.h"

#include <uv.h>

enum { DIRECTORY_CHECK_MS = 5000, DIRECTORY_ANSWER_MS = 5000 };

struct directory_watch;

/* config and program, which is skep-cell, are borrowed for the watch's life. NOMEM. */
struct status directory_watch_open(struct directory_watch **out, uv_loop_t *loop,
                                   const struct agent_config *config, const char *program);
/* Does not wait for processes that hang. `closed` may come from inside this call. */
void directory_watch_close(struct directory_watch *w, void (*closed)(void *data), void *data);

/* Sets the bound of shared volumes that have one (agent/cell/shared_disk.h); 0 is the default. */
void directory_watch_bound(struct directory_watch *w, uint64_t bytes);
/* Offers the root of shared volumes as SHARED_DIRECTORY, while its marker has the cluster's ID. An
 * empty root ends that. True: the root is new, and is being checked. */
bool directory_watch_share(struct directory_watch *w, const char *root, const char *cluster);
/* Empty if there is no such directory. */
const char *directory_watch_path(const struct directory_watch *w, const char *name);
/* Starts the checks that are due. Call it every second or so. */
void directory_watch_tick(struct directory_watch *w);
/* Whether a report has changed since the last call. */
bool directory_watch_changed(struct directory_watch *w);
/* Borrowed for the watch's life. */
struct directory_report *directory_watch_reports(struct directory_watch *w, size_t *count);
/* The mount_id (struct cell_directory) that the last answer gave. 0: there is no such directory, or
 * it has not answered yet. */
uint64_t directory_watch_mount(const struct directory_watch *w, const char *name);
/* Whether a function of that namespace can mount it now. UNAVAILABLE with the reason. */
struct status directory_watch_admit(const struct directory_watch *w, const struct volume_use *use,
                                    const char *space, struct errmsg *msg);

#endif
