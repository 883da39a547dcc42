/* Finds a request's row in the table. The handlers are in scheduler/core/handlers.c. */
#include "scheduler/core/access/access_rows.h"

#include "scheduler/state/access.h"

#include <string.h>

#define PERMISSION_RIGHTS(upper, name) RIGHTS_##upper = MAY(upper),
enum {
    PERMISSIONS(PERMISSION_RIGHTS) RIGHTS_UPLOAD =
        MAY(FUNCTION_DEPLOY) | MAY(IMAGE_CHANGE) | MAY(BACKUP_RESTORE),
    RIGHTS_EXERCISES = MAY(EXERCISE_RUN) | MAY(FUNCTION_DEPLOY),
    RIGHTS_AUDITS = MAY(ACCESS_READ) | MAY(AUDIT_READ),
    RIGHTS_SCRAPES = MAY(FUNCTION_READ) | MAY(METRICS_READ),
    RIGHTS_SOME = RIGHTS_ALL,
    RIGHTS_ANYBODY = 0,
};

#define ROW(name, permission, object, audit, handler)                                              \
    {name, RIGHTS_##permission, OBJECT_##object, AUDITED_##audit},
#define MESSAGE_ROW(upper, ...) [MESSAGE_##upper] = ROW(__VA_ARGS__, LOCAL(none))

static const struct access_row messages[MESSAGE_TYPE_COUNT_] = {USER_MESSAGES(MESSAGE_ROW)};
static const struct access_row queries[] = {QUERIES(ROW){}};
static const struct access_row actions[] = {ACTIONS(ROW){}};
static const struct access_row scrape = {"instance_metrics", RIGHTS_SCRAPES, OBJECT_SCRAPE,
                                         AUDITED_COUNTED};

/* Not inlined: every call passes access_row_of, and would save the registers of this loop. */
__attribute__((noinline)) static const struct access_row *row_named(const struct message *m)
{
    bool query = m->type == MESSAGE_QUERY;
    for (const struct access_row *row = query ? queries : actions; row->name != nullptr; row++) {
        if (strcmp(row->name, query ? m->query.what : m->admin.action) == 0) {
            return row;
        }
    }
    return nullptr;
}

const struct access_row *access_row_of(const struct message *m)
{
    if (m->type == MESSAGE_QUERY || m->type == MESSAGE_ADMIN) {
        return row_named(m);
    }
    if (message_is_scrape(m)) {
        return &scrape;
    }
    return messages[m->type].name != nullptr ? &messages[m->type] : nullptr;
}
