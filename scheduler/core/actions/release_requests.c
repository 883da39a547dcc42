/* The actions release.promote and release.abort. */
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_moves.h"

#include <string.h>

/* The argument revision, if given, must name the canary. */
static struct status member_find(const struct action *a, const struct function_state **out)
{
    const char *name = a->admin->name, *wanted = arg_find(a->admin, "revision");
    const struct catalog_function *k = catalog_function_find(&a->core->catalog, name);
    const struct function_state *f = function_state_find(a->core, name);
    if (k == nullptr || f == nullptr) {
        return function_unknown(a->core, name, "", a->msg);
    }
    if (f->canary == nullptr) {
        return status_fail(a->msg, STATUS_CONFLICT, "%s has no open release%s%s", name,
                           k->release == nullptr ? "" : "; see skep release status ",
                           k->release == nullptr ? "" : name);
    }
    if (!revision_is_named(&f->canary->id, wanted)) {
        return status_fail(a->msg, STATUS_CONFLICT,
                           "the canary revision of %s is not %.20s; see skep release status %s",
                           name, wanted, name);
    }
    *out = f;
    return status_ok();
}

static void move_make(const struct action *a, const struct function_state *f, uint32_t state,
                      struct command *out)
{
    out->type = COMMAND_RELEASE_MOVE;
    out->command_release_move =
        (struct command_release_move){.cause = RELEASE_CAUSE_USER, .reason = ""};
    release_moves_end(f, state, a->arena, &out->command_release_move);
}

/* With the argument step, only the next step begins. After the last step, that is the end. */
struct status make_release_promote(const struct action *a, struct command *out)
{
    const struct function_state *f;
    const char *step = arg_find(a->admin, "step");
    const bool one_step = step[0] != '\0' && strcmp(step, "false") != 0;
    TRY(member_find(a, &f));
    const struct state_release *r = release_group_record(f->release_group);
    if (one_step && r->state == RELEASE_STARTING) {
        return status_fail(
            a->msg, STATUS_CONFLICT,
            "the canary revision of %s has not reached its first step; see skep release "
            "status %s",
            a->admin->name, a->admin->name);
    }
    if (r->ending == RELEASE_BACK) {
        return status_fail(a->msg, STATUS_CONFLICT,
                           "the release of %s is being rolled back; deploy it again",
                           a->admin->name);
    }
    move_make(a, f, RELEASE_DONE, out);
    if (one_step && r->step + 1 < r->steps_count) {
        out->command_release_move.state = RELEASE_SHIFTING;
        out->command_release_move.step = r->step + 1;
        out->command_release_move.gradual = false;
    }
    return status_ok();
}

struct status make_release_abort(const struct action *a, struct command *out)
{
    const struct function_state *f;
    TRY(member_find(a, &f));
    move_make(a, f, RELEASE_BACK, out);
    out->command_release_move.reason = "the release was aborted";
    return status_ok();
}
