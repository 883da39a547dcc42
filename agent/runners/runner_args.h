/* The argument vector of process 1 of a cell, from what the manifest says. Pure.
 *
 *     python    /usr/bin/python3 -I -B /opt/skep/skep_runner.py /app HANDLER
 *     c         /app/HANDLER
 *     command   /opt/skep/skep-command-runner -- COMMAND...
 *     server    /opt/skep/skep-server-runner DIRECTORY COMMAND...
 *
 * With `calls`, the first three follow /opt/skep/skep-server-runner --calls.
 *
 * The code is at RUNNER_APP_FOLDER (also the working folder) unless the recipe names another, the
 * runners are at RUNNER_FILES_FOLDER, both read-only. Python runs isolated (-I: no PYTHON*
 * variables, no user site, no implicit folder in sys.path; the runner itself adds /app, then what
 * PYTHONPATH names) and writes no byte code. A command's first word with a slash in it is relative
 * to /app; without one it is looked for in PATH.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_RUNNERS_RUNNER_ARGS_H
#define AGENT_RUNNERS_RUNNER_ARGS_H

#include "common/status.h"

#define RUNNER_APP_FOLDER "/app"
#define RUNNER_FILES_FOLDER "/opt/skep"
/* Where an instance's processes call functions. A memory snapshot can hold a listener in /tmp. */
#define RUNNER_API_VARIABLE "SKEP_API_SOCKET"
#define RUNNER_API_SOCKET "/tmp/.skep-api.sock"
#define RUNNER_CALLS_VARIABLE "SKEP_CALLS" /* the names in `calls`, with commas */
#define RUNNER_CALLS_OPTION "--calls"
#define RUNNER_HUB_CACHE_OPTION "--hub-cache" /* agent/runners/command/hub_cache.h */
/* Set for a runner whose parent is process 1 of the cell (agent/runners/http/call_proxy.h). */
#define RUNNER_PROXIED_VARIABLE "SKEP_PROXIED"
#define RUNNER_PYTHON "/usr/bin/python3"

/* As the cell's limits (agent/cell/common/cell.h): words, and bytes of one with its NUL. */
enum { RUNNER_ARGS_MAX = 64, RUNNER_ARG_BYTES_MAX = 4096 };

struct runner_args {
    char **items; /* a NULL follows the last */
    size_t count;
};

/* What a manifest says about how to start its code. */
struct runner_recipe {
    const char *runtime; /* "python", "c", "command" or "server" */
    const char *
        handler; /* python: FILE.py:FUNCTION; c: a path below the code; NULL or empty for command */
    const char *const *command; /* command, server: its words; NULL for the others */
    size_t command_count;
    const char *code;    /* NULL: RUNNER_APP_FOLDER */
    const char *workdir; /* of a server; NULL: the code's directory */
    const char *python;  /* the interpreter; NULL: RUNNER_PYTHON */
    bool has_calls;
};

/* Makes the argument vector. INVALID, naming the key, for an unknown runtime, a missing or
 * superfluous handler or command, a handler that is not FILE.py:FUNCTION (python), or a path that
 * is absolute or leaves the code by "..". LIMIT for too many or too long words. NOMEM. *out is
 * written only on success; runner_args_close frees it. */
struct status runner_args_make(const struct runner_recipe *recipe, struct runner_args *out,
                               struct errmsg *msg);
/* Frees the vector. Safe on zeroed memory and twice. */
void runner_args_close(struct runner_args *args);

#endif
