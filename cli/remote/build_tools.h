/* The steps by which skep cluster up gives a new node the tools for builds in the cluster:
 * npm, skopeo and micromamba. A node is of use without them, so a failure is only a warning.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_BUILD_TOOLS_H
#define CLI_REMOTE_BUILD_TOOLS_H

#include "cli/remote/remote_host.h"

/* Installs the missing tools from the host's package repositories, and sets h->missing_tools. */
enum step_result build_tools_install(struct remote_host *h);
/* Few distributions have micromamba, so this copies the program that is on this machine's PATH.
 * Then warns of the tools that are still missing. */
enum step_result build_tools_complete(struct remote_host *h);

#endif
