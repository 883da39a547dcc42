#include "cli/remote/build_tools.h"

#include "cli/common/cli.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define MICROMAMBA " micromamba"

/* Builders look for programs only in these two directories. Prints a space and the package of each
 * tool that stays missing. Only downloads have a time limit, so that dpkg is never interrupted. */
static const char INSTALL_SCRIPT[] = HOST_LOCK
    "has() { [ -x /usr/bin/$1 ] || [ -x /usr/local/bin/$1 ]; }\n"
    "missing() {\n"
    "    PATH=/usr/local/bin:/usr/bin python3 -I -m pip --version >/dev/null 2>&1 ||\n"
    "        printf ' python3-pip'\n"
    "    for tool in npm skopeo micromamba; do has $tool || printf ' %s' $tool; done\n"
    "}\n"
    "export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1\n"
    "apt='apt-get -q -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=600'\n"
    "get() {\n"
    "    if command -v apt-get; then\n"
    "        timeout 120 apt-get -q update\n"
    "        [ $? != 124 ] || return\n"
    "        for package; do\n"
    "            timeout 600 $apt --download-only install $package && $apt install $package\n"
    "        done\n"
    "    elif timeout 120 dnf -q makecache; then\n"
    "        for package; do dnf -q -y --setopt=install_weak_deps=False install $package; done\n"
    "    fi\n"
    "}\n"
    "set -- $(missing)\n"
    "[ $# = 0 ] || get \"$@\" libarchive-tools </dev/null >/dev/null 2>&1 9>&-\n"
    "missing\n";

/* A program for another architecture, a wrapper and a partial copy fail the test run. */
static const char COPY_SCRIPT[] = HOST_LOCK "set -e\n"
                                            "file=/usr/local/bin/micromamba\n"
                                            "trap 'rm -f $file.new' EXIT\n"
                                            "cat >$file.new\n"
                                            "chmod 755 $file.new\n"
                                            "$file.new --version >/dev/null\n"
                                            "mv $file.new $file\n";

enum step_result build_tools_install(struct remote_host *h)
{
    if (!h->item.started) {
        rolling_say(h->name, "installing the tools for builds in the cluster");
    }
    const enum step_result result =
        remote_host_run(h, INSTALL_SCRIPT, (const char *[]){NULL}, bytes_of(NULL, 0));
    if (result == STEP_DONE) {
        const char *said = ssh_output(&h->item.child);
        (void)snprintf(h->missing_tools, sizeof h->missing_tools, "%.*s",
                       (int)strspn(said, " abcdefghijklmnopqrstuvwxyz3-"), said);
    }
    return result;
}

/* The installer of micromamba sets MAMBA_EXE, and may leave PATH alone. -1: there is none. */
static int micromamba_open(void)
{
    const char *named = getenv("MAMBA_EXE"), *at = getenv("PATH");
    int fd = named != NULL && strstr(named, "micromamba") != NULL
                 ? open(named, O_RDONLY | O_CLOEXEC)
                 : -1;
    for (; fd < 0 && at != NULL && *at != '\0'; at += strspn(at, ":")) {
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
    if (lacking != NULL && !item->started) {
        AUTO_CLOSE int program = micromamba_open();
        item->started =
            program >= 0 && status_is_ok(ssh_start(&item->child, h->destination, COPY_SCRIPT,
                                                   (const char *[]){NULL}, program, &item->why));
    }
    if (item->started && !child_has_ended(&item->child)) {
        return step_because(item, STEP_WAIT, "micromamba is being copied");
    }
    if (lacking != NULL && item->started &&
        status_is_ok(ssh_outcome(&item->child, h->destination, &item->why))) {
        *lacking = '\0';
    }
    if (h->missing_tools[0] != '\0') {
        rolling_say(h->name,
                    "warning: could not install%s; builds in the cluster that need a missing tool "
                    "fail on this node",
                    h->missing_tools);
    }
    return STEP_DONE;
}
