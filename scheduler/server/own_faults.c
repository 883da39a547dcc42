#include "scheduler/server/own_faults.h"

#include "proto/drill.h"

void own_faults_take(struct server *s, const struct drill *d, struct drill_state *out)
{
    (void)s;
    *out = (struct drill_state){.run = d->run,
                                .step = d->step,
                                .state = DRILL_REFUSED,
                                .message = "this scheduler allows no faults"};
}
