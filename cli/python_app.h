/* skep run, serve and deploy of a Python file, and skep as-modal. The file imports the user's
 * packages, so the python3 on PATH runs it, with this installation's copy of the Python package
 * (clients/python/skep/_cli).
 *
 * Thread: one. */
#ifndef CLI_PYTHON_APP_H
#define CLI_PYTHON_APP_H

/* Whether the words are such a command. */
bool python_app_is_meant(int argc, char *const *argv);
/* Replaces this process. Returns only after a failure, with the exit code. */
int python_app_exec(int argc, char **argv);

#endif
