#include "cli/dev/dev_sudo.h"

#include "cli/dev/dev_volumes.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/package.h"

#include <errno.h>
#include <glob.h>
#include <inttypes.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

/* ---- What root runs ---- */

/* $1 is d->root. sudo may pass on the user's environment, umask and working directory. */
#define SCRIPT_BEGIN "umask 022; cd /; export HOME=\"$1\"; "
#define SYSTEM_PATH "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

/* The user's group, $2, may read the state and the logs. The other arguments are options. */
static const char start_script[] =
    SCRIPT_BEGIN "mkdir -p " DEV_ROOTS "; mkdir -m 700 \"$1\"; "
                 "tar -xf - -C \"$1\" --no-same-owner --no-same-permissions --no-overwrite-dir; "
                 "chmod go= \"$1\"/n*/key.pem \"$1\"/n*/data; chgrp \"$2\" \"$1\"; "
                 "chmod 750 \"$1\"; shift 2; "
                 "exec \"$HOME/bin/skep\" dev agents --data \"$HOME\" \"$@\"";

/* Without dev.state nothing runs, and the programs may be incomplete. */
static const char stop_script[] =
    SCRIPT_BEGIN "if [ -e \"$1/dev.state\" ]; then \"$1/bin/skep\" dev stop --data \"$1\"; fi; "
                 "rm -rf --one-file-system \"$1\"; rmdir " DEV_ROOTS " 2>/dev/null || true";

#define AS_ROOT(script) "sudo", "/usr/bin/env", "-i", SYSTEM_PATH, "/bin/sh", "-ec", (script), "sh"

/* The program keeps our terminal and stderr, for its prompts and errors. */
static struct status run(const char *const *argv, int in, int out, struct errmsg *msg)
{
    const struct child_options options = {
        .fds = {in, out, CHILD_FD_INHERIT}, .count = 3, .only = true};
    pid_t pid = 0;
    TRY(child_spawn(argv[0], argv, &options, &pid, msg));
    return child_wait(pid) == 0 ? status_ok()
                                : status_fail(msg, STATUS_FAILED, "%s failed", argv[0]);
}

/* ---- The content of root's directory, staged in DATA/DEV_STAGE ---- */

/* Links the files that match a pattern below d->bin into a staged directory. The first of a name
 * wins. */
static struct status stage_matches(const struct dev *d, const char *pattern, const char *to,
                                   struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 1], path[2 * CONFIG_PATH_BYTES_MAX];
    dev_path(d, DEV_STAGE, to, folder);
    TRY(dev_make_folder(folder, msg));
    size_t used = 0;
    for (const char *at = d->bin; *at != '\0'; at++) {
        if (strchr("\\*?[]{},", *at) != nullptr) {
            path[used++] = '\\';
        }
        path[used++] = *at;
    }
    (void)snprintf(path + used, sizeof path - used, "/%s", pattern);
    glob_t found = {};
    struct status s = glob(path, GLOB_BRACE, nullptr, &found) == 0
                          ? status_ok()
                          : status_fail(msg, STATUS_FAILED, "%s: not found", path);
    for (size_t i = 0; i < found.gl_pathc && status_is_ok(s); i++) {
        (void)snprintf(path, sizeof path, "%s%s", folder, strrchr(found.gl_pathv[i], '/'));
        if (symlink(found.gl_pathv[i], path) != 0 && errno != EEXIST) {
            s = file_error(msg, "create", path);
        }
    }
    globfree(&found);
    return s;
}

/* Moves the agent's files to the stage. Only a link to its log stays in DATA/NAME. */
static struct status stage_agent(const struct dev *d, const char *name, struct errmsg *msg)
{
    char own[CONFIG_PATH_BYTES_MAX + 1], log[CONFIG_PATH_BYTES_MAX + 1];
    char to[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, name, "", own);
    dev_path(d, name, "log", log);
    dev_path(d, DEV_STAGE, name, to);
    TRY(file_replace(log, 0644, bytes_of("", 0), msg)); /* Root would create it unreadable. */
    if (rename(own, to) != 0) {
        return file_error(msg, "move", own);
    }
    TRY(dev_make_folder(own, msg));
    (void)snprintf(to, sizeof to, "%s/%s/log", d->root, name);
    return symlink(to, log) == 0 ? status_ok() : file_error(msg, "create", log);
}

/* The patterns follow the search of agent/main.c. The libraries are those of a release archive. */
static struct status stage_all(const struct dev *d, struct errmsg *msg)
{
    TRY(stage_matches(d, "{.,../libexec/skep}/skep{,-agent,-cell,-checkpoint,-gpu,-gvisor}", "bin",
                      msg));
    TRY(stage_matches(d, "../{lib/skep/{runners,canary,mkfs.erofs,uv,*.so*,*.whl},runners,canary}",
                      "lib/skep", msg));
    for (int i = 0; i < d->agents; i++) {
        TRY(stage_agent(d, d->daemons[d->schedulers + i].name, msg));
    }
    return dev_volumes_stage(d, msg);
}

/* The archive has no links, and its modes do not depend on the user's umask. */
static struct status pack(const struct dev *d, int archive, struct errmsg *msg)
{
    char stage[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, DEV_STAGE, "", stage);
    TRY(stage_all(d, msg));
    const char *argv[] = {"tar", "-chf", "-", "--mode=u=rwX,go=rX", "-C", stage, ".", nullptr};
    TRY(run(argv, -1, archive, msg));
    return lseek(archive, 0, SEEK_SET) == 0 ? package_remove(stage, msg)
                                            : file_error(msg, "rewind", "the agents' archive");
}

/* ---- Starting and stopping ---- */

struct status dev_sudo_plan(struct dev *d, struct errmsg *msg)
{
    uint64_t id = 0;
    if (d->pool != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--sudo cannot start the agents of --pool; omit one of the two options, "
                           "or run the whole cluster as root");
    }
    if (d->agents == 0) {
        return status_fail(msg, STATUS_INVALID, "--sudo needs at least one agent");
    }
    if (getrandom(&id, sizeof id, 0) != (ssize_t)sizeof id) {
        return file_error(msg, "read", "random bytes");
    }
    (void)snprintf(d->root, sizeof d->root, DEV_ROOTS "/%016" PRIx64, id);
    return status_ok();
}

struct status dev_sudo_start(struct dev *d, bool restart_all, struct errmsg *msg)
{
    char link[CONFIG_PATH_BYTES_MAX + 1], group[16], agents[16], walls[WALLS_TEXT_BYTES];
    AUTO_CLOSE int archive = file_in_memory("agents", bytes_of("", 0));
    if (archive < 0) {
        return file_error(msg, "create", "the agents' archive");
    }
    TRY(pack(d, archive, msg));
    /* Before the directory exists, so that skep dev stop finds it if this process is killed. */
    dev_path(d, DEV_ROOT_LINK, "", link);
    if (symlink(d->root, link) != 0) {
        return file_error(msg, "create", link);
    }
    (void)snprintf(group, sizeof group, "+%u", getgid());
    (void)snprintf(agents, sizeof agents, "%d", d->agents);
    walls_format(d->walls_not_needed, walls);
    const char *argv[] = {AS_ROOT(start_script),
                          d->root,
                          group,
                          "--agents",
                          agents,
                          "--walls-not-needed",
                          walls,
                          restart_all ? "--restart" : nullptr,
                          nullptr};
    if (!status_is_ok(run(argv, archive, -1, msg))) {
        return status_prefix(msg, status_of(STATUS_FAILED), "cannot start the agents as root");
    }
    TRY(dev_state_read(d, msg));
    return dev_state_write(d, msg);
}

struct status dev_sudo_stop(const struct dev *d, struct errmsg *msg)
{
    if (d->root[0] == '\0' || (access(d->root, F_OK) != 0 && errno == ENOENT)) {
        return status_ok();
    }
    const char *argv[] = {AS_ROOT(stop_script), d->root, nullptr};
    struct errmsg why = {.text = ""};
    return status_is_ok(run(argv, -1, -1, &why))
               ? status_ok()
               : status_fail(msg, STATUS_FAILED,
                             "cannot stop the agents that run as root: %s; to try again, run in a "
                             "terminal: skep dev stop --data %s",
                             why.text, d->data);
}
