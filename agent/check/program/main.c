/* skep-check: see check_program.h. */
#include "agent/check/program/steps.h"
#include "agent/runners/c/skep_runner.h"

#include <errno.h>
#include <grp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

static int handle(struct skep_call *call)
{
    struct steps *s = call->context;
    struct errmsg msg = {""};
    char list[128] = "";
    if (call->input_size > 0) {
        (void)snprintf(list, sizeof list, "%.*s", (int)call->input_size, (const char *)call->input);
    }
    return status_is_ok(steps_run(s, list, &msg)) ? skep_printf(call, "%s", s->passed)
                                                  : skep_fail(call, "%s", msg.text);
}

static int before_snapshot(void *context)
{
    struct errmsg msg = {""};
    if (!status_is_ok(steps_before_snapshot(context, &msg))) {
        (void)fprintf(stderr, "%s\n", msg.text);
        _exit(1); /* The agent reports the last line of a program that exits before it is ready. */
    }
    return 0;
}

/* For root, the driver creates missing device nodes and ignores their modes. That would hide the
 * faults that a function meets. */
static struct status user_become(const char *text, struct errmsg *msg)
{
    char *end;
    const unsigned long id = strtoul(text, &end, 10);
    if (*end != '\0' || id == 0 || id >= UINT32_MAX) {
        return status_fail(msg, STATUS_INVALID, "%.40s is not an unprivileged user ID", text);
    }
    if (geteuid() == 0 &&
        (setgroups(0, nullptr) != 0 || setgid((gid_t)id) != 0 || setuid((uid_t)id) != 0)) {
        return status_fail(msg, STATUS_FAILED, "become user %lu: %s", id, strerror(errno));
    }
    /* The change of user resets both. The driver needs access to its own files in /proc. */
    (void)prctl(PR_SET_DUMPABLE, 1);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    return status_ok();
}

static struct status on_host(struct steps *s, char **argv, struct errmsg *msg)
{
    TRY(driver_load(&s->driver, argv[1], msg));
    TRY(user_become(argv[2], msg));
    return steps_run(s, argv[3], msg);
}

int main(int argc, char **argv)
{
    static struct steps steps;
    if (argc == 1) {
        return skep_run(&(struct skep_runner){.handler = handle,
                                              .before_snapshot = before_snapshot,
                                              .context = &steps,
                                              .concurrency_max = 1,
                                              .flags = SKEP_RUNNER_INLINE});
    }
    if (argc != 4) {
        (void)fputs("usage: skep-check [LIBRARY UID STEPS]; skep host check runs it\n", stderr);
        return 2;
    }
    struct errmsg msg = {""};
    const bool passed = status_is_ok(on_host(&steps, argv, &msg));
    (void)puts(passed ? steps.passed : msg.text);
    return passed ? 0 : 1;
}
