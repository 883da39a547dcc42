/* What the cells of a development cluster can have on this machine, in plain words. skep-agent
 * tries each wall (common/wall.h) and prints a table; this reads it.
 *
 * Thread: one. */
#ifndef CLI_DEV_DEV_WALLS_H
#define CLI_DEV_DEV_WALLS_H

#include "common/wall.h"

enum { DEV_WALLS_TEXT_BYTES = 400, DEV_WALLS_WHY_BYTES = 160 };

struct dev_walls {
    wall_set missing;
    wall_set needed;               /* those of them without which no cell runs */
    char why[DEV_WALLS_WHY_BYTES]; /* of the first needed one, as the kernel says it */
};

/* Asks `AGENT walls`, where agent is the program's path. What starting it gives; IO. */
struct status dev_walls_find(const char *agent, struct dev_walls *out, struct errmsg *msg);

/* Reads the table. Lines that name no wall are skipped. */
void dev_walls_read(const char *table, struct dev_walls *out);

/* One line: what is weaker without the walls, and what brings it back. "": nothing that a function
 * or its neighbours would notice. groups: where control groups are; systemd hands some of them over
 * to a user who asks for it. NULL for root, whom neither sudo nor systemd can help. */
void dev_walls_weaker(wall_set missing, const char *groups, char out[DEV_WALLS_TEXT_BYTES]);

/* One line for a machine on which no cell runs: the cause, and the command that cures it. settings
 * is /proc/sys, or a test's own; root: some settings are for others alone; bin: the directory of
 * Skep's programs. */
void dev_walls_forbidden(const struct dev_walls *w, const char *settings, bool root,
                         const char *bin, char out[DEV_WALLS_TEXT_BYTES]);

#endif
