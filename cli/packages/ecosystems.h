/* The steps of a build that are the same on the author's machine and in an installer.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_ECOSYSTEMS_H
#define CLI_PACKAGES_ECOSYSTEMS_H

#include "cli/packages/lock_names.h"

/* Starts the build of a set of the project's function. The caller then calls lock_file_choose. */
void ecosystem_begin(struct build *b, struct project *p, enum package_set set, struct errmsg *msg);
/* Reads the build's inputs and its lock file. */
struct status ecosystem_read(struct build *b);
/* UNSUPPORTED if the lock file is of a tool that this machine lacks. */
struct status ecosystem_tool_check(struct build *b);
/* Runs the tools, which make b->tree. b->work is set. */
struct status ecosystem_install(struct build *b);
void ecosystem_end(struct build *b);

#endif
