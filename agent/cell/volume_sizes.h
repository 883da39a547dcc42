/* Finds the largest shared volume, by walking all of them.
 *
 * Thread: any, blocking. */
#ifndef AGENT_CELL_VOLUME_SIZES_H
#define AGENT_CELL_VOLUME_SIZES_H

/* Writes a struct cell_volume_sizes to report_fd. Returns 0 or an errno. */
int volume_sizes_report(const char *root, int report_fd);

#endif
