/* Follows the canary release or the staged deploy of a function, and prints its progress on stderr.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_RELEASE_WAIT_H
#define CLI_DEPLOY_RELEASE_WAIT_H

#include "cli/deploy/deployment.h"

/* The functions of a staged deploy fail together, so they are reported together. */
struct release_failure {
    size_t count;   /* of the functions that keep their revisions */
    bool has_error; /* the function below is one that did not start */
    struct name function;
    char instance[ID_STRING_BYTES], text[1024];
};

/* Returns the exit code: 0 once the revision is current, also if it needed no release, and then
 * sets
 * *current; 0 at a held step, and if the promotion takes long; 1 with the reason if the release
 * ended otherwise; 5 if the release cannot be read. A staged deploy adds its reason to *failure. */
int release_wait(const struct deployment *d, bool *current, struct release_failure *failure);
/* Prints the failure, if there is one, with its cause last. */
void release_wait_failure_tell(struct client *client, const struct release_failure *failure);
/* Waits for a while if the function's release is promoting. False: it still is. */
bool release_wait_for_promotion(struct client *client, const char *function);

#endif
