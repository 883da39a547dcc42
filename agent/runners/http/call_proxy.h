/* skep-server-runner --calls RUNNER...: process 1 of a cell whose function has `calls` and is no
 * server. It serves the instance's socket and base URLs (api_urls.h) for the function's own runner,
 * which may read its channel only between invocations, or be the user's own program.
 *
 *     agent -- descriptor 3 -- this process -- the runner's descriptor 3
 *
 * Packets pass unchanged, except the ANSWERs to this process's ASKs. SIGTERM goes on to the runner,
 * orphans are reaped, and the process exits as the runner has.
 *
 * Thread: the only one. */
#ifndef AGENT_RUNNERS_HTTP_CALL_PROXY_H
#define AGENT_RUNNERS_HTTP_CALL_PROXY_H

/* Returns the exit code. */
int call_proxy_run(char **argv);

#endif
