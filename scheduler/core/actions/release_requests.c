/* The actions release.promote and release.abort. */
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/scaling/release_runs.h"

#include <string.h>

/* Fills what both actions share. The argument revision, if given, must name the canary. */
static struct status move_make(const struct action *a, struct command *out,
                               const struct state_release **record)
{
    const char *name = a->admin->name, *wanted = arg_find(a->admin, "revision");
    const struct catalog_function *k = catalog_function_find(&a->core->catalog, name);
    const struct function_state *f = function_state_find(a->core, name);
    if (k == NULL || f == NULL) {
        return function_unknown(a->core, name, "", a->msg);
    }
    if (f->canary == NULL) {
        return status_fail(a->msg, STATUS_CONFLICT, "%s has no open release%s%s", name,
                           k->release == NULL ? "" : "; see skep release status ",
                           k->release == NULL ? "" : name);
    }
    if (!revision_is_named(&f->canary->id, wanted)) {
        return status_fail(a->msg, STATUS_CONFLICT,
                           "the canary revision of %s is not %.20s; see skep release status %s",
                           name, wanted, name);
    }
    struct release_figures *figures =
        mem_must(arena_zalloc(a->arena, RELEASE_SIDES, sizeof *figures));
    release_run_figures(f->release, figures);
    *record = f->release->record;
    out->type = COMMAND_RELEASE_MOVE;
    out->command_release_move = (struct command_release_move){.name = name,
                                                              .id = (*record)->id,
                                                              .cause = RELEASE_CAUSE_USER,
                                                              .reason = "",
                                                              .figures = figures,
                                                              .figures_count = RELEASE_SIDES};
    return status_ok();
}

/* With the argument step, only the next step begins. After the last step, that is the end. */
struct status make_release_promote(const struct action *a, struct command *out)
{
    const struct state_release *r;
    const char *step = arg_find(a->admin, "step");
    const bool one_step = step[0] != '\0' && strcmp(step, "false") != 0;
    TRY(move_make(a, out, &r));
    if (one_step && r->state == RELEASE_STARTING) {
        return status_fail(
            a->msg, STATUS_CONFLICT,
            "the canary revision of %s has not reached its first step; see skep release "
            "status %s",
            a->admin->name, a->admin->name);
    }
    const bool ends = !one_step || r->step + 1 == r->steps_count;
    out->command_release_move.state = ends ? RELEASE_DONE : RELEASE_SHIFTING;
    out->command_release_move.step = ends ? 0 : r->step + 1;
    return status_ok();
}

struct status make_release_abort(const struct action *a, struct command *out)
{
    const struct state_release *r;
    TRY(move_make(a, out, &r));
    out->command_release_move.state = RELEASE_BACK;
    out->command_release_move.reason = "the release was aborted";
    return status_ok();
}
