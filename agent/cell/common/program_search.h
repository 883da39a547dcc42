/* Finds a program that a cell's specification names without a path, which only the Python
 * interpreter is. The search runs inside the sandbox, where the image and all layers are mounted.
 *
 * Thread: any. Needs libc only. */
#ifndef AGENT_CELL_COMMON_PROGRAM_SEARCH_H
#define AGENT_CELL_COMMON_PROGRAM_SEARCH_H

#include <limits.h>

/* Follows the program's name in the error. */
#define PROGRAM_NOT_FOUND_TEXT                                                                     \
    "is not on PATH; install it in the image, or set python: to the interpreter's path"

/* Searches the absolute directories of env's PATH, then /usr/bin. env ends with NULL. */
bool program_search(const char *name, char *const *env, char out[PATH_MAX]);

#endif
