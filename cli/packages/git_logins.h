/* Package tools put the login of a Git URL into git's command line, which other users can read. So
 * the tools find programs/git_wrapper.sh as `git`, which hands each login to a credential helper.
 * The wrapper's own command line would show the login for a moment. So the tools get copies of the
 * project's files with an alias for each login, which the wrapper resolves, and run_uv.py stores
 * the logins of requirements before uv sees them. The deploy warns of any other login.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_GIT_LOGINS_H
#define CLI_PACKAGES_GIT_LOGINS_H

#include "cli/packages/build.h"

/* Creates a private directory in b->work, and sets b->environment. Does nothing without git. */
struct status git_logins_open(struct build *b);
/* Whether the text has a login in the URL of a Git repository. */
bool git_logins_exist(const char *text);
/* Replaces those logins by aliases. UNSUPPORTED if the wrapper cannot run, IO. */
struct status git_logins_hide(struct build *b, const char *text, const char **out);
/* Puts the logins back into a text that a tool has written. */
const char *git_logins_restore(struct build *b, const char *text);
/* Prints the warnings, and removes the directory. */
void git_logins_close(struct build *b);

#endif
