#include "cli/remote/build_tools.h"

#include "cli/common/cli.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define MICROMAMBA " micromamba"
#define LOG_FILE "/var/log/skep-build-tools.log"

enum { COPY_MS = 15 * 60 * 1000 };

/* Builders look for programs only in these two directories. Prints a space and the package of each
 * tool that stays missing. Only downloads have a time limit, so that no installation is cut off. */
static const char INSTALL_SCRIPT[] = HOST_LOCK
    "has() { [ -x /usr/bin/$1 ] || [ -x /usr/local/bin/$1 ]; }\n"
    "missing() {\n"
    "    for tool in npm skopeo micromamba; do has $tool || printf ' %s' $tool; done\n"
    "}\n"
    "export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1\n"
    "apt='apt-get -q -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=600'\n"
    "get() {\n"
    "    if command -v apt-get; then\n"
    "        for try in $(seq 20); do\n" /* On a new host, another apt may hold the lock. */
    "            said=$(LC_ALL=C timeout 120 apt-get -q update 2>&1)\n"
    "            [ $? != 124 ] || { echo 'apt-get update: no answer'; return; }\n"
    "            case $said in *'not get lock'*) sleep 6 ;; *) break ;; esac\n"
    "        done\n"
    "        echo \"$said\"\n"
    "        for package; do\n"
    "            timeout 600 $apt --download-only install $package && $apt install $package\n"
    "        done\n"
    "    elif timeout 120 dnf -q makecache; then\n"
    "        dnf='dnf -q -y --setopt=install_weak_deps=False install'\n"
    "        for package; do timeout 600 $dnf --downloadonly $package && $dnf $package; done\n"
    "    fi\n"
    "}\n"
    "set -- $(missing)\n"
    "[ $# = 0 ] || get \"$@\" libarchive-tools perl </dev/null >" LOG_FILE " 2>&1 9>&-\n"
    "missing\n";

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
    const enum step_result result =
        remote_host_run(h, INSTALL_SCRIPT, (const char *[]){NULL}, bytes_of(NULL, 0));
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
    const bool ended = item->started && child_has_ended(&item->child);
    if (item->started && !ended && rolling_now_ms() - item->since_ms < COPY_MS) {
        return step_because(item, STEP_WAIT, "micromamba is being copied");
    }
    if (lacking != NULL && ended &&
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
