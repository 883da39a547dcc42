/* The objects of the API, field by field, for the OpenAPI document. Most are rows of questions of
 * scheduler/core; tests/integration/e2e/web_test.py fails over a field that is not described here.
 *
 * Thread: any; constants. */
#ifndef SCHEDULER_WEB_API_SHAPES_H
#define SCHEDULER_WEB_API_SHAPES_H

#include "scheduler/web/api/params.h"

#include <stdint.h>

enum shape {
    SHAPE_NONE,
    SHAPE_PROBLEM,
    SHAPE_CHANGE,
    SHAPE_RECORDS,
    SHAPE_ACTION,
    SHAPE_REPLY,
    SHAPE_HEALTH,
    SHAPE_DOCUMENT,
    SHAPE_PYTHON_PACKAGE,
    SHAPE_APPLICATION,
    SHAPE_APPLICATION_FUNCTION,
    SHAPE_APPLICATION_REVISION,
    SHAPE_FUNCTION,
    SHAPE_FUNCTION_WHOLE,
    SHAPE_REVISION,
    SHAPE_SETTING,
    SHAPE_DIFFERENCE,
    SHAPE_CANARY_RELEASE,
    SHAPE_INSTANCE,
    SHAPE_METRICS_TARGET,
    SHAPE_INVOCATION,
    SHAPE_SANDBOX,
    SHAPE_OUTCOME,
    SHAPE_SPAWNED,
    SHAPE_SANDBOX_LABELS,
    SHAPE_SAVE_STATE,
    SHAPE_SPAWN_ITEM,
    SHAPE_SPAWN_ITEM_ANSWER,
    SHAPE_SPAWNS,
    SHAPE_SPAWNS_ANSWER,
    SHAPE_OUTCOMES,
    SHAPE_OUTCOME_ERROR,
    SHAPE_OUTCOMES_ANSWER,
    SHAPE_RELEASES,
    SHAPE_RELEASES_ANSWER,
    SHAPE_NODE,
    SHAPE_NODE_WHOLE,
    SHAPE_CACHE,
    SHAPE_VOLUME_USE,
    SHAPE_LABELS,
    SHAPE_GPU,
    SHAPE_POOL,
    SHAPE_POOL_WHOLE,
    SHAPE_POOL_SETTINGS,
    SHAPE_MACHINE,
    SHAPE_EXERCISE,
    SHAPE_FINDING,
    SHAPE_INVENTORY,
    SHAPE_VULN_STATUS,
    SHAPE_ISOLATION,
    SHAPE_SCHEDULER,
    SHAPE_BACKUP,
    SHAPE_BACKUP_SCHEDULE,
    SHAPE_WHY,
    SHAPE_ALERT,
    SHAPE_GATEWAY,
    SHAPE_SINGLE_POINT,
    SHAPE_WEBHOOK,
    SHAPE_ENCRYPTION,
    SHAPE_DOMAIN,
    SHAPE_DOMAIN_SETTINGS,
    SHAPE_RECENT,
    SHAPE_RECENT_FUNCTION,
    SHAPE_FAILURE,
    SHAPE_ATTEMPT,
    SHAPE_FUNCTION_CHANGE,
    SHAPE_SCHEDULE,
    SHAPE_STATUS,
    SHAPE_WHOAMI,
    SHAPE_LOGIN_WISH,
    SHAPE_LOGIN,
    SHAPE_LOGIN_CODE,
    SHAPE_LOGIN_TOKEN,
    SHAPE_NAMESPACE,
    SHAPE_AUDIT,
    SHAPE_REVIEW,
    SHAPE_USAGE,
    SHAPE_MONTHLY_USAGE,
    SHAPE_LINE,
    SHAPE_EVENT,
    SHAPES_COUNT
};

enum shape_type {
    SHAPE_IS_TEXT,
    SHAPE_IS_NUMBER,
    SHAPE_IS_BOOL,
    SHAPE_IS_TEXT_OR_NULL,
    SHAPE_IS_OBJECT,
    SHAPE_IS_TEXTS,
    SHAPE_IS_OBJECTS,
    SHAPE_TYPES_COUNT
};

enum { SHAPE_LISTS_MAX = 2 };

struct shape_row {
    const char *name;
    enum shape base; /* whose fields it has too */
    /* The names of the fields of each type, with blanks between; one that may be missing ends in
     * '?'. May be NULL. */
    const char *fields[SHAPE_TYPES_COUNT];
    const char *states; /* the values of its field `state`, with blanks between */
    struct {
        const char *name;
        enum shape of;
    } lists[SHAPE_LISTS_MAX];
    param_set params;   /* further fields, which may be missing */
    bool manifest_keys; /* it also has the fields that common/manifest/keys.c names */
};
extern const struct shape_row shape_rows[SHAPES_COUNT];

#endif
