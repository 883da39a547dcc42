/* The checks of `skep host check` that run cells and CUDA. `skep-agent check` performs them.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_HOST_TRIAL_H
#define CLI_HOST_HOST_TRIAL_H

#include "cli/host/host.h"

#include <jansson.h>

struct host_trial {
    const char *config;  /* an agent's configuration file; NULL: the defaults */
    uint32_t timeout_ms; /* of each check; 0: the default */
    bool quick;
};

/* Returns an object with `checks` and perhaps `gpu`, which the caller owns. Appends a text to
 * problems for each check that has failed. */
json_t *host_trial_run(const struct host *h, const struct host_trial *trial, json_t *problems);
/* Prints a line for each check, and its fix below it. */
void host_trial_print(const json_t *checks);

#endif
