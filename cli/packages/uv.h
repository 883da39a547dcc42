/* Runs uv, the installer of Python packages, with pip's settings for indexes and certificates.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_UV_H
#define CLI_PACKAGES_UV_H

#include "cli/packages/build.h"

/* The uv that came with this program, or else its name for a search of PATH. */
const char *uv_program(struct build *b);
/* The system's Python, or else python3 of PATH. */
const char *uv_host_python(struct build *b);

/* All of the following need b->work. */

/* Installs packages and their dependencies into a directory, for uv_host_python. */
struct status uv_install_tool(struct build *b, const char *target, const char *const *requirements);
/* Adds the words that start uv for a project's own lock file. The user's uv comes first, since the
 * project may require its version. */
struct status uv_project_words(struct build *b, struct words *command);
/* For packages.python: installs b->lock into b->work/parts. Without a lock, it resolves first. */
struct status uv_install_lock(struct build *b);
/* For packages.python: installs exactly these requirements into b->work/parts. */
struct status uv_install_only(struct build *b, const struct words *requirements);

#endif
