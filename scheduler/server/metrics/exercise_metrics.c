/* The metrics of exercises. Every scheduler has them, so that they outlast the loss of the leader,
 * which many exercises cause. Names of exercises and functions need no escapes. */
#include "scheduler/server/base/server_internal.h"
#include "scheduler/state/exercises.h"

#include <inttypes.h>

enum { RUNNING, LAST_RUN };
static const struct exercise_metric_family {
    const char *name, *help, *type;
} families[] = {
    {"skep_exercise_running", "Exercises that are running." /* by scope (cluster, function) */,
     "gauge"},
    {"skep_exercise_last_time_seconds",
     "When an exercise's last run ended." /* by name, function, verdict */, "gauge"},
};

static struct status print_head(const struct exercise_metric_family *f, struct buffer *out)
{
    return buffer_printf(out, "# HELP %s %s\n# TYPE %s %s\n", f->name, f->help, f->name, f->type);
}

struct status exercise_metrics_print(const struct core *c, struct buffer *out)
{
    unsigned of_cluster = 0, of_functions = 0, ended = 0;
    for (const struct catalog_exercise *x = core_catalog(c)->exercises; x != nullptr; x = x->next) {
        const struct state_exercise *e = &x->record;
        if (e->verdict == EXERCISE_RUNNING) {
            of_cluster += exercise_is_of_cluster(e);
            of_functions += !exercise_is_of_cluster(e);
            continue;
        }
        TRY(ended++ == 0 ? print_head(&families[LAST_RUN], out) : status_ok());
        TRY(buffer_printf(out, "%s{name=\"%s\",function=\"%s\",verdict=\"%s\"} %" PRIu64 "\n",
                          families[LAST_RUN].name, e->name, e->function, exercise_standing_name(e),
                          e->ended_ms / 1000));
    }
    const char *running = families[RUNNING].name;
    TRY(print_head(&families[RUNNING], out));
    return buffer_printf(out, "%s{scope=\"cluster\"} %u\n%s{scope=\"function\"} %u\n", running,
                         of_cluster, running, of_functions);
}
