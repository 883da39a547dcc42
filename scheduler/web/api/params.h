/* What a request says beside its path: parameters of the query, and some headers. One table says
 * what each may be, for the reader, for the items of JSON bodies and for the OpenAPI document.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_PARAMS_H
#define SCHEDULER_WEB_API_PARAMS_H

#include "common/arena.h"
#include "common/status.h"

#include <stdint.h>

enum { PARAM_LIMIT_DEFAULT = 200, PARAM_LIMIT_MAX = 1000, PARAM_TAIL_BYTES_DEFAULT = 64 << 10 };
enum { PARAM_PART_BYTES_MAX = 9 };

enum param {
    PARAM_LIMIT,
    PARAM_AFTER,
    PARAM_NEWEST,
    PARAM_STATE,
    PARAM_FUNCTION,
    PARAM_NODE,
    PARAM_SUBJECT,
    PARAM_NAMESPACE,
    PARAM_INVOCATION,
    PARAM_RANGE_MS,
    PARAM_USER,
    PARAM_ACTION,
    PARAM_OBJECT,
    PARAM_GREP,
    PARAM_ATTEMPT,
    PARAM_TOPICS,
    PARAM_PART,
    PARAM_REVISION,
    PARAM_ON_REVISION,
    PARAM_CANARY,
    PARAM_STEP,
    PARAM_APPLICATION,
    PARAM_REASON,
    PARAM_LAZY,
    PARAM_FORGET,
    PARAM_ONCE,
    PARAM_FORCE,
    PARAM_FOLLOW,
    PARAM_TAIL_BYTES,
    PARAM_TAIL_LINES,
    PARAM_SINCE_MS,
    PARAM_WAIT_MS,
    PARAM_TIMEOUT_MS,
    PARAM_PRIORITY,
    PARAM_DELAY_MS,
    PARAM_AT_MS,
    PARAM_DEADLINE_MS,
    PARAM_TTL_MS,
    PARAM_MIN,
    PARAM_MAX,
    PARAM_BUFFER,
    PARAM_FOR_MS,
    PARAM_ALL,
    PARAM_SEVERITY,
    PARAM_PACKAGE,
    PARAM_IN,
    PARAM_UPLOAD,
    PARAM_UPLOAD_BYTES,
    PARAM_NUMBER,
    PARAM_HANDLER,
    PARAM_SANDBOX,
    PARAM_INSTANCE,
    PARAM_SAVED,
    PARAM_SUBDIRECTORY,
    PARAM_PORTS,
    PARAM_SCHEDULE,
    PARAM_FROM,
    PARAM_TO,
    PARAM_MONTH,
    PARAM_BY,
    PARAM_TRACEPARENT, /* These two headers are never refused: request_trace.h reads them. */
    PARAM_TRACESTATE,
    PARAM_KEY, /* other headers from here on */
    PARAM_TAKES_PARTS,
    PARAM_IF_MATCH,
    PARAM_IF_NONE_MATCH,
    PARAMS_COUNT
};
typedef __uint128_t param_set; /* bits of enum param */
static_assert(PARAMS_COUNT <= 128, "a set of parameters has 128 bits");
#define PARAM_AT(param) ((param_set)1 << (param))
#define PARAM_BIT(name) PARAM_AT(PARAM_##name)
#define PARAMS_OF_SPAWN                                                                            \
    (PARAM_BIT(TIMEOUT_MS) | PARAM_BIT(PRIORITY) | PARAM_BIT(DELAY_MS) | PARAM_BIT(AT_MS) |        \
     PARAM_BIT(DEADLINE_MS) | PARAM_BIT(TTL_MS) | PARAM_BIT(KEY))
#define PARAMS_OF_TRACE (PARAM_BIT(TRACEPARENT) | PARAM_BIT(TRACESTATE))
#define PARAMS_OF_CONDITIONS (PARAM_BIT(IF_MATCH) | PARAM_BIT(IF_NONE_MATCH))

enum param_kind { PARAM_IS_TEXT, PARAM_IS_NUMBER, PARAM_IS_BOOL };

struct param_row {
    const char *name; /* in a query or a JSON body */
    enum param_kind kind;
    uint64_t min, max; /* of a text: its bytes */
    const char *help;
    const char *header; /* NULL: it stands in the query; else the header's name in lower case */
};
extern const struct param_row param_rows[PARAMS_COUNT];

struct params {
    param_set given;
    uint64_t numbers[PARAMS_COUNT]; /* 1 for true */
    const char *texts[PARAMS_COUNT];
};

/* Each checks a value and keeps it; a text is borrowed. INVALID names the parameter. */
struct status params_number_put(struct params *p, enum param which, uint64_t value,
                                struct errmsg *msg);
struct status params_text_put(struct params *p, enum param which, const char *text, size_t size,
                              struct errmsg *msg);
/* The one of that name among those whose bits are set; PARAMS_COUNT: none. */
enum param param_find(param_set allowed, const char *name);

/* Reads the query of an address; texts lie in the arena. INVALID for a parameter that is not
 * allowed, is given twice or is out of bounds; NOMEM. */
struct status params_read(struct params *p, param_set allowed, const char *query, struct arena *a,
                          struct errmsg *msg);
/* "" and `otherwise` for what is not given. */
const char *params_text(const struct params *p, enum param which);
uint64_t params_number(const struct params *p, enum param which, uint64_t otherwise);

#endif
