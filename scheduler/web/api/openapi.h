/* The OpenAPI 3.1 document, made from the tables of routes, parameters and shapes.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_OPENAPI_H
#define SCHEDULER_WEB_API_OPENAPI_H

#include "scheduler/web/base/json_out.h"

void openapi_write(struct json_out *o);

#endif
