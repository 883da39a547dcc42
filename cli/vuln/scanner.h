/* Runs the user's scanner on one inventory.
 *
 * Thread: one, blocking. */
#ifndef CLI_VULN_SCANNER_H
#define CLI_VULN_SCANNER_H

#include "cli/client/client.h"
#include "cli/vuln/scan_result.h"

struct scanner {
    char *const *argv; /* {} stands for the archive, which is otherwise the last argument */
    uint64_t timeout_ms;
    const struct architecture *architecture; /* the cluster's */
    struct exploited_list exploited;
    struct client *client; /* is kept connected while the scanner runs */
};

/* FAILED, TIMEOUT, or what starting the scanner or reading its report fails with. *out is written
 * only on success. */
struct status scanner_run(const struct scanner *s, struct bytes inventory, struct scan_result *out,
                          struct errmsg *msg);

#endif
