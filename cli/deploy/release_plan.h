/* How a deploy releases its revision: the manifest's section `release`, as the options change it.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_RELEASE_PLAN_H
#define CLI_DEPLOY_RELEASE_PLAN_H

#include "cli/deploy/deployment.h"

struct json_t;

/* Applies --canary, --hold and --at-once to the selected function's spec. False: they are wrong,
 * which was printed, with *code set. */
bool release_plan_take(struct deployment *d, int *code);
/* For --plan: says how the revision would be released, on stdout, or as the field `release` of
 * `json` if that is not NULL. current: the function's row; NULL: it is new. */
void release_plan_tell(const struct deployment *d, const struct record *current,
                       const char *revision, struct json_t *json);

#endif
