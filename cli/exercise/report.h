/* The report of a run, as files named EXERCISE-RUN with these endings:
 *
 *     .txt .json .html   the report
 *     .journal           what the cluster acknowledged (cli/load/load_journal.h), if there was load
 *     .sha256            the digests of the other files, as sha256sum prints and checks them
 *
 * Thread: the trial's. */
#ifndef CLI_EXERCISE_REPORT_H
#define CLI_EXERCISE_REPORT_H

#include "cli/exercise/measure.h"

/* Creates the directory, and checks that it is writable. */
struct status report_prepare(const char *dir, struct errmsg *msg);
/* Prints the report as text or JSON, and writes its files. digest is that of the .sha256 file, for
 * the audit log. m is NULL for a run without load. */
struct status report_write(const struct cli *cli, const struct exercise_trial *t, struct measure *m,
                           const char *dir, struct digest *digest, struct errmsg *msg);

#endif
