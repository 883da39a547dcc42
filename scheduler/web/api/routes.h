/* The API as one table. The router and the OpenAPI document both read it, so a path, a parameter
 * or a header that one knows, the other knows too.
 *
 * Each path that begins with ROUTE_FUNCTIONS or ROUTE_APPLICATIONS also exists below
 * /api/v1/namespaces/{namespace}.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_ROUTES_H
#define SCHEDULER_WEB_API_ROUTES_H

#include "scheduler/web/api/shapes.h"
#include "scheduler/web/base/front.h"

#include <stddef.h>

#define ROUTE_APPLICATIONS ROUTE_ROOT "/applications"
#define ROUTE_FUNCTIONS ROUTE_ROOT "/functions"
#define ROUTE_NAMESPACES ROUTE_ROOT "/namespaces/"

struct exchange;

enum route_form {
    ROUTE_NOTHING,
    ROUTE_OBJECT, /* of the shape */
    ROUTE_LIST,   /* of objects of the shape */
    ROUTE_ARRAY,  /* the same without an enclosing object, for a foreign format */
    ROUTE_BYTES,
    ROUTE_OUTPUT, /* bytes, or a stream of the type that Accept asks for */
    ROUTE_TEXT,
    ROUTE_MESSAGE, /* as JSON (message_json.h), or frames (proto/frames.h) */
    ROUTE_EVENTS,  /* server-sent; the data of most has the shape */
};

struct route {
    const char *method;
    const char *path; /* with at most one variable besides {namespace}; router.c reads them */
    const char *id;
    const char *summary;
    void (*serve)(struct exchange *x); /* answers, now or later */
    const char *what;                  /* the question or action that it is */
    param_set params;
    enum route_form answer;
    enum shape shape;
    enum route_form body;
    enum shape body_shape;
    bool body_is_optional;
    unsigned status;     /* of a success; 0: 200 */
    const char *headers; /* of a success, as a list of names (shapes.h); may be NULL */
    bool open;           /* it needs no token */
    bool query_fields;   /* its parameters are the fields of a query, which it reads itself */
};

extern const struct route routes[];
extern const size_t routes_count;

bool route_is_of_applications(const struct route *r);
/* Whether the path also exists below a namespace. */
bool route_repeats_in_namespace(const struct route *r);

#endif
