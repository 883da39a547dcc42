#include "cli/exercise/procedure.h"

void procedure_plan(struct cli *cli, struct client *c, struct trial *t)
{
    (void)cli;
    (void)c;
    trial_guard(t, "procedure", "available", "this build has no procedures", false);
}

void procedure_run(struct cli *cli, struct client *c, struct trial *t,
                   const atomic_bool *interrupted)
{
    (void)cli;
    (void)c;
    (void)interrupted;
    trial_decide(t, VERDICT_NOT_MEASURED, "this build has no procedures");
}
