/* A file by which a server says that it is still starting, although its port may be open. Skep's
 * Python package uses it for a web_server (clients/python/skep/app/server_start.py).
 *
 * SKEP_START_FILE names the file. The server creates it before anything listens:
 *
 *     empty      the server is starting, and gets no probe
 *     not empty  the server waits for its memory snapshot, and need not listen
 *                "parked with a hook" says that it has its own after_restore
 *     removed    web.ready decides
 *
 * After a restore, the runner empties the file and sends SIGURG. The server then finishes its
 * start, and removes the file.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_START_FILE_H
#define AGENT_RUNNERS_HTTP_START_FILE_H

#include "common/status.h"

enum start_file_state { START_FILE_ABSENT, START_FILE_STARTING, START_FILE_PARKED };

/* Sets the variable, before the server starts. */
void start_file_offer(void);
enum start_file_state start_file_state(void);
bool start_file_has_hook(void);
/* Empties the file. IO. */
struct status start_file_restored(struct errmsg *msg);

#endif
