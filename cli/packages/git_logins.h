/* Package tools put the login of a Git URL into git's command line, which other users can read. So
 * the tools find programs/git_wrapper.sh as `git`, which hands each login to a credential helper.
 * The wrapper's own command line shows the login for a moment, and the deploy warns of that.
 * run_uv.py writes uv's input itself, and so stores those logins before uv sees them.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_GIT_LOGINS_H
#define CLI_PACKAGES_GIT_LOGINS_H

#include "cli/packages/build.h"

/* Creates a private directory in b->work, and sets b->environment. Does nothing without git. */
struct status git_logins_open(struct build *b);
/* Prints the warnings, and removes the directory. */
void git_logins_close(struct build *b);

#endif
