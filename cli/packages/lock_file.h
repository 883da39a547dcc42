/* Decides which lock file a build installs, and writes Skep's own.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_LOCK_FILE_H
#define CLI_PACKAGES_LOCK_FILE_H

#include "cli/packages/build.h"

/* Sets b->lock_name to the file for this machine's architecture. `usual` may be NULL. */
void lock_file_choose(struct build *b, const char *usual);
/* For a missing lock file that fits only one architecture: warns if the other architecture has a
 * file of that usual name. */
void lock_file_warn_of_other(struct build *b, const char *usual);
/* The first lines of a lock file that Skep writes, which have the digest of the inputs. */
struct status lock_file_header(struct build *b, struct bytes inputs, bool fits_one_architecture,
                               const char **out);
/* Whether Skep has written the lock file with this text. */
bool lock_file_is_own(const char *text);
/* After ecosystem.inputs. Sets b->lock if a file holds for the present inputs, and otherwise
 * b->outdated. Clears b->native unless the project's own lock file is used. */
struct status lock_file_read(struct build *b);
/* After ecosystem.inputs: whether b->lock_name would be installed as it is. Prints nothing. */
bool lock_file_holds(struct build *b);
/* Returns whether the file changed. A read-only directory gets only a warning. */
bool lock_file_write(struct build *b);

#endif
