/* An error response, as application/problem+json.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_BASE_PROBLEM_H
#define SCHEDULER_WEB_BASE_PROBLEM_H

#include "common/http/http.h"
#include "scheduler/web/base/json_out.h"
#include "scheduler/web/upstream/verdict.h"

struct problem {
    struct verdict verdict;
    unsigned status;         /* 0: as the code says */
    struct id128 invocation; /* zero: none */
    struct bytes output;     /* of a failed call; may be empty */
    const char *key;         /* of a spawn; may be NULL */
    const char *allow;       /* the methods of the path, with 405 */
    bool of_function;        /* with 401, a browser is to ask for the token as a password */
    bool of_cookie;          /* with 401, the browser is to forget its login instead */
};
#define PROBLEM_TYPE "application/problem+json"
unsigned problem_status(const struct problem *p);
void problem_write(struct json_out *o, const struct problem *p);
void problem_respond(struct http_request *r, const struct problem *p);

#endif
