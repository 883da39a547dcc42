#include "cli/remote/build_tools.h"

#include "cli/common/cli.h"
#include "cli/common/programs.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define MICROMAMBA " micromamba"
#define LOG_FILE "/var/log/skep-build-tools.log"

enum { COPY_MS = 15 * 60 * 1000 };

/* The argument is the script that the user data of pools runs too. */
static const char INSTALL_SCRIPT[] = HOST_LOCK "sh -c \"$1\" 9>&-";

/* A program for another architecture and a partial copy fail the test run. */
static const char COPY_SCRIPT[] = HOST_LOCK "set -e\n"
                                            "file=/usr/local/bin/micromamba\n"
                                            "trap 'rm -f $file.new' EXIT\n"
                                            "cat >$file.new\n"
                                            "chmod 755 $file.new\n"
                                            "[ -n \"$($file.new --version)\" ]\n"
                                            "mv $file.new $file\n";

enum step_result build_tools_install(struct remote_host *h)
{
    if (!h->item.started) {
        rolling_say(h->name, "installing the tools for builds in the cluster");
    }
    const enum step_result result = remote_host_run(
        h, INSTALL_SCRIPT, (const char *[]){program_build_tools, nullptr}, bytes_of(nullptr, 0));
    if (result == STEP_WAIT) {
        return result;
    }
    const char *said = result == STEP_DONE ? ssh_output(&h->item.child) : " the tools";
    (void)snprintf(h->missing_tools, sizeof h->missing_tools, "%.*s",
                   (int)strspn(said, " abcdefghijklmnopqrstuvwxyz3-"), said);
    return STEP_DONE;
}

/* The installer of micromamba sets MAMBA_EXE, and may leave PATH alone. -1: there is none. */
static int micromamba_open(void)
{
    const char *named = getenv("MAMBA_EXE"), *at = getenv("PATH");
    int fd = named != nullptr && strstr(named, "micromamba") != nullptr
                 ? open(named, O_RDONLY | O_CLOEXEC)
                 : -1;
    for (; fd < 0 && at != nullptr && *at != '\0'; at += strspn(at, ":")) {
        char path[PATH_MAX];
        const size_t size = strcspn(at, ":");
        (void)snprintf(path, sizeof path, "%.*s/micromamba", (int)size, at);
        fd = at[0] == '/' ? open(path, O_RDONLY | O_CLOEXEC) : -1;
        at += size;
    }
    return fd;
}

enum step_result build_tools_complete(struct remote_host *h)
{
    struct rolling_item *item = &h->item;
    char *lacking = strstr(h->missing_tools, MICROMAMBA);
    if (lacking != nullptr && !item->started) {
        AUTO_CLOSE int program = micromamba_open();
        item->started =
            program >= 0 && status_is_ok(ssh_start(&item->child, h->destination, COPY_SCRIPT,
                                                   (const char *[]){nullptr}, program, &item->why));
    }
    const bool ended = item->started && child_has_ended(&item->child);
    if (item->started && !ended && rolling_now_ms() - item->since_ms < COPY_MS) {
        return step_because(item, STEP_WAIT, "micromamba is being copied");
    }
    if (lacking != nullptr && ended &&
        status_is_ok(ssh_outcome(&item->child, h->destination, &item->why))) {
        *lacking = '\0';
    }
    if (h->missing_tools[0] != '\0') {
        rolling_say(h->name,
                    "warning: could not install%s; see " LOG_FILE
                    " there. Builds in the cluster fail until you install the tools that they need",
                    h->missing_tools);
    }
    return STEP_DONE;
}
