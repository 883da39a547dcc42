/* The names and tags of holds (proto/hold_labels.h). */
#include "scheduler/state/jobs/jobs_internal.h"

#include <string.h>

static bool has_name(const struct job_table *t, const struct job *j, const struct hold_labels *of)
{
    struct arena a = {};
    struct state_job content;
    jobs_content(t, j, &a, &content);
    const bool has = content.labels_count > 0 && strcmp(content.labels->name, of->name) == 0 &&
                     strcmp(content.labels->application, of->application) == 0;
    arena_close(&a);
    return has;
}

struct status jobs_name_check(const struct job_table *t, const struct command_spawn *s,
                              struct errmsg *msg)
{
    if (s->labels_count == 0 || s->labels->name[0] == '\0') {
        return status_ok();
    }
    struct name space;
    qname_namespace(s->function, &space);
    for (const struct job_function *f = t->functions; f != nullptr; f = jobs_function_next(f)) {
        if (f->hold == HOLD_NONE || strcmp(f->space->name.text, space.text) != 0) {
            continue;
        }
        for (const struct job *j = f->lists[JOB_LIST_QUEUED]; j != nullptr; j = j->list_next) {
            if (strcmp(j->tenant->name, s->tenant) == 0 && has_name(t, j, s->labels)) {
                return status_fail(msg, STATUS_CONFLICT,
                                   "you have an open sandbox named %s already", s->labels->name);
            }
        }
    }
    return status_ok();
}

struct status jobs_tags_set(struct job_table *t, const struct command_hold_tags *m,
                            struct errmsg *msg)
{
    struct job *j = jobs_find(t, m->invocation);
    if (j == nullptr) {
        return jobs_unknown(m->invocation, msg);
    }
    if (j->function->hold == HOLD_NONE) {
        return status_fail(msg, STATUS_INVALID, "the invocation is not a sandbox");
    }
    if (j->state != INVOCATION_QUEUED) {
        return status_fail(msg, STATUS_CONFLICT, "the sandbox has ended");
    }
    struct arena a = {};
    struct state_job content;
    jobs_content(t, j, &a, &content);
    struct hold_labels labels = {.application = "", .name = ""};
    if (content.labels_count > 0) {
        labels = *content.labels;
    }
    labels.tags = m->tags;
    content.labels = &labels;
    content.labels_count = 1;
    t->sum -= job_sum(j);
    slot_put(t, j, &content);
    t->sum += job_sum(j);
    arena_close(&a);
    return status_ok();
}
