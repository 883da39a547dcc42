/* skep cluster recover: runs `skep-scheduler recover` on this machine, or says how a cluster that
 * has lost its majority is brought back. No scheduler is asked: there is no leader who could
 * answer. */
#include "cli/common/cli.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int print_steps(void)
{
    (void)fputs(
        "To recover a cluster that has permanently lost quorum from one surviving scheduler:\n"
        "  1. Stop all its schedulers that still run (systemctl stop skep-scheduler).\n"
        "  2. On each survivor, inspect the Raft log; this changes nothing:\n"
        "       skep cluster recover --config /etc/skep/scheduler.yaml\n"
        "     Choose the survivor with the highest term, then the highest entry.\n"
        "  3. On that scheduler only:\n"
        "       skep cluster recover --config /etc/skep/scheduler.yaml --yes\n"
        "     and start it. It is now the only member and the leader.\n"
        "  4. On every other scheduler, survivor or new disk, before it starts again:\n"
        "       skep-scheduler wipe --config /etc/skep/scheduler.yaml --yes\n"
        "     Start it, and add it with: skep cluster add NAME --address HOST:PORT\n"
        "Data that was only on the lost disks is gone. Run this on the schedulers' machines.\n",
        stdout);
    return CLI_DONE;
}

/* The program beside this one. */
static struct status scheduler_path(char *out, size_t size, struct errmsg *msg)
{
    char own[PATH_MAX];
    ssize_t length = readlink("/proc/self/exe", own, sizeof own - 1);
    if (length < 0) {
        return status_fail(msg, STATUS_IO, "/proc/self/exe: %s", strerror(errno));
    }
    own[length] = '\0';
    char *slash = strrchr(own, '/');
    if (slash != nullptr) {
        *slash = '\0';
    }
    int written = snprintf(out, size, "%s/skep-scheduler", own);
    return written > 0 && (size_t)written < size
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "the path of this program is too long");
}

int verb_cluster_recover(struct cli *cli)
{
    if (cli->options.config == nullptr) {
        return cli->options.yes == 0
                   ? print_steps()
                   : cli_usage("--yes needs --config FILE, the scheduler's configuration");
    }
    char path[PATH_MAX];
    struct errmsg msg = {.text = ""};
    struct status s = scheduler_path(path, sizeof path, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    char recover[] = "recover", option[] = "--config", yes[] = "--yes";
    char *args[] = {
        path, recover, option, cli->options.config, cli->options.yes == 0 ? nullptr : yes, nullptr};
    (void)execv(path, args);
    status_ignore(status_fail(&msg, STATUS_IO, "%s: %s", path, strerror(errno)));
    return cli_fail(status_of(STATUS_IO), msg.text);
}
