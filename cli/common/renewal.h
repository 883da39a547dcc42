/* Renewing the certificate by which a person connects: by hand (skep ca renew), or by itself behind
 * a command. That happens once a day, so that a holiday locks nobody out; for a certificate of less
 * than a week, after two thirds of its life.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_RENEWAL_H
#define CLI_COMMON_RENEWAL_H

#include "cli/common/cli.h"

/* Has a scheduler that can sign make a new certificate, and replaces the context's files. Waits for
 * another skep that does the same. */
struct status renewal_run(const struct context *k, struct errmsg *msg);

/* Behind a command that has reached the cluster: renews its context's certificate if that is due,
 * and warns when it cannot. */
void renewal_after(struct cli *cli);

#endif
