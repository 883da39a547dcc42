/* What the leader learns about the space of a directory: whether functions can fill a daemon's disk
 * through it, and whether shared volumes are nearly full. During a shortage on a local filesystem,
 * a short-lived process finds the largest volume.
 *
 * Thread: the loop's. */
#ifndef AGENT_VOLUME_DIRECTORY_SPACE_H
#define AGENT_VOLUME_DIRECTORY_SPACE_H

#include "agent/cell/common/cell.h"
#include "proto/volumes.h"

#include <sys/types.h>

/* Whether the directory has the filesystem of the agent's data, or of an installed scheduler's,
 * without a bound or a quota. */
bool directory_space_is_unbounded(const struct cell_directory *found, const char *data);
/* The free space below which a scheduler on the disk of `data` refuses code, by default. */
uint64_t directory_space_floor(const char *data);
/* The free space that shared volumes leave on that disk: below it, the alert disk_low fires. */
uint64_t directory_space_margin(const char *data);
/* margin_bytes: as above for an unbounded directory, else 0. Pure. */
enum shared_shortage directory_space_shortage(const struct cell_directory *found,
                                              uint64_t margin_bytes);

/* All zeros: nothing has been measured. */
struct volume_survey {
    pid_t pid; /* 0: no process runs */
    int report_fd;
    uint64_t begun_ms, due_ms;
    bool is_known;
    bool is_killed; /* the process is still to be reaped */
    struct cell_volume_sizes sizes;
};

/* Collects the process's result, and starts the next process when that is due. program is
 * skep-cell. */
void volume_survey_step(struct volume_survey *s, const char *program, const char *root,
                        uint64_t now_ms);
/* Kills the process, and forgets the result. A later call of either function reaps the process. */
void volume_survey_close(struct volume_survey *s);

#endif
