/* The two functions that skep exercise deploys. Each returns the exit code of its process.
 *
 * Thread: the main thread of the probe's program. */
#ifndef CLI_EXERCISE_PROBE_PROBES_H
#define CLI_EXERCISE_PROBE_PROBES_H

int probe_once_run(void);
int probe_serve_run(void);

#endif
