/* Finds the rows of the access table. */
#include "scheduler/core/access_rows.h"

#include "scheduler/state/access.h"

#include <string.h>

#define PERMISSION_RIGHTS(upper, name) RIGHTS_##upper = MAY(upper),
enum {
    PERMISSIONS(PERMISSION_RIGHTS) RIGHTS_UPLOAD =
        MAY(FUNCTION_DEPLOY) | MAY(IMAGE_CHANGE) | MAY(BACKUP_RESTORE),
    RIGHTS_SOME = RIGHTS_ALL,
    RIGHTS_ANYBODY = 0,
};

#define ROW(name, permission, object, audit)                                                       \
    {name, RIGHTS_##permission, OBJECT_##object, AUDITED_##audit},
#define MESSAGE_ROW(upper, ...) [MESSAGE_##upper] = ROW(__VA_ARGS__)
#define QUESTION_ROW(upper, ...) [QUESTION_##upper] = ROW(__VA_ARGS__)
#define ACTION_ROW(upper, ...) [ACTION_##upper] = ROW(__VA_ARGS__)

static const struct access_row messages[MESSAGE_TYPE_COUNT_] = {USER_MESSAGES(MESSAGE_ROW)};
static const struct access_row questions[QUESTION_COUNT_] = {QUESTIONS(QUESTION_ROW)};
static const struct access_row actions[ACTION_COUNT_] = {ACTIONS(ACTION_ROW)};

/* 0: none. */
static size_t row_named(const struct access_row *rows, size_t count, const char *name)
{
    size_t i = count - 1;
    while (i > 0 && strcmp(rows[i].name, name) != 0) {
        i--;
    }
    return i;
}

enum question question_of(const struct query *q)
{
    return (enum question)row_named(questions, QUESTION_COUNT_, q->what);
}

enum action action_of(const struct admin *a)
{
    return (enum action)row_named(actions, ACTION_COUNT_, a->action);
}

const struct access_row *access_row_of(const struct message *m)
{
    const struct access_row *row = m->type == MESSAGE_QUERY   ? &questions[question_of(&m->query)]
                                   : m->type == MESSAGE_ADMIN ? &actions[action_of(&m->admin)]
                                                              : &messages[m->type];
    return row->name != NULL ? row : NULL;
}
