/* The lines that the sentry adds to a cell's log. The agent skips them when it looks for the reason
 * of a failed start.
 *
 * Thread: any; constants only. */
#ifndef AGENT_CELL_COMMON_REFUSAL_LINE_H
#define AGENT_CELL_COMMON_REFUSAL_LINE_H

#define CELL_REFUSAL_PREFIX "skep refused the system call "
enum { CELL_REFUSALS_MAX = 128, CELL_REFUSAL_BYTES_MAX = 256 };

#endif
