/* The isolation probe, installed as skep-canary. An agent runs it in a cell: see probe.h. */
#include "agent/probe/probe.h"
#include "agent/runners/c/skep_runner.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int descriptor;

static int handle(struct skep_call *call)
{
    static struct probe_targets targets;
    if (!probe_targets_read(call->input, call->input_size, &targets)) {
        return skep_fail(call, "the targets are not lines of KEY=VALUE");
    }
    targets.descriptor = descriptor;
    for (size_t i = 0; i < PROBE_CHECKS_COUNT; i++) {
        struct probe_outcome outcome;
        const char *name = probe_check_name(i);
        if ((targets.only[0] != '\0' && !probe_is_listed(targets.only, name)) ||
            !probe_applies(name, targets.group, targets.outside != 0)) {
            continue;
        }
        probe_check_run(i, &targets, &outcome);
        if (skep_printf(call, "%s %c %s\n", name, outcome.verdict, outcome.detail) != 0) {
            return -1;
        }
    }
    return 0;
}

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], PROBE_IDENTITY) == 0) {
        return geteuid() == 0 || getegid() == 0 ? PROBE_IDENTITY_IS_ROOT : 0;
    }
    descriptor = probe_descriptor(getenv(PROBE_GVISOR_ENV) != nullptr);
    const char *bait = getenv(PROBE_BAIT_ENV);
    if (bait != nullptr && !probe_bait_lay(bait)) {
        (void)fprintf(stderr, "skep-canary: cannot plant the bait\n");
        return 1;
    }
    return skep_run(&(struct skep_runner){
        .handler = handle, .concurrency_max = 1, .flags = SKEP_RUNNER_INLINE});
}
