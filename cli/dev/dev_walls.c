#include "cli/dev/dev_walls.h"

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/wait.h>

enum { TABLE_BYTES_MAX = 16 << 10 };

/* ---- The table ---- */

void dev_walls_read(const char *table, struct dev_walls *out)
{
    *out = (struct dev_walls){};
    for (const char *line = table; *line != '\0'; line += strspn(line, "\n")) {
        char name[32];
        char state[16];
        int why_at = 0;
        int size = (int)strcspn(line, "\n");
        bool missing = sscanf(line, "%31s %15s %n", name, state, &why_at) == 2 &&
                       strcmp(state, "missing") == 0;
        for (unsigned i = 0; missing && i < WALLS_COUNT_; i++) {
            const struct wall_row *row = wall_row((enum wall)i);
            if (strcmp(row->name, name) != 0) {
                continue;
            }
            if (!row->excusable && out->needed == 0 && why_at > 0 && why_at <= size) {
                (void)snprintf(out->why, sizeof out->why, "%.*s", size - why_at, line + why_at);
            }
            out->missing |= UINT32_C(1) << i;
            out->needed |= row->excusable ? 0 : UINT32_C(1) << i;
        }
        line += size;
    }
}

struct status dev_walls_find(const char *agent, struct dev_walls *out, struct errmsg *msg)
{
    char table[TABLE_BYTES_MAX];
    int ends[2];
    pid_t pid = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return status_fail(msg, status_from_errno(errno), "pipe: %s", strerror(errno));
    }
    AUTO_CLOSE int from = ends[0];
    AUTO_CLOSE int to = ends[1];
    const struct child_options options = {
        .fds = {CHILD_FD_INHERIT, to}, .count = 2, .keep_mask = true, .reset = CHILD_RESET_NONE};
    TRY(child_spawn(agent, (const char *const[]){agent, "walls", nullptr}, &options, &pid, msg));
    cleanup_close(&to);
    to = -1;
    const ssize_t size = file_read(from, table, sizeof table - 1);
    (void)waitpid(pid, nullptr, 0);
    if (size <= 0) {
        return status_fail(msg, STATUS_IO, "%s walls: no output", agent);
    }
    table[size] = '\0';
    dev_walls_read(table, out);
    return status_ok();
}

/* ---- In words ---- */

/* True where the user's own systemd has memory to limit. */
static bool has_groups(const char *groups)
{
    char path[PATH_MAX];
    char controllers[256] = "";
    unsigned user = geteuid();
    (void)snprintf(path, sizeof path,
                   "%s/user.slice/user-%u.slice/user@%u.service/cgroup.controllers", groups, user,
                   user);
    return file_read_text(AT_FDCWD, path, 0, controllers, sizeof controllers) &&
           strstr(controllers, "memory") != nullptr;
}

void dev_walls_weaker(wall_set missing, const char *groups, char out[DEV_WALLS_TEXT_BYTES])
{
    /* The others of the control groups' walls have a stand-in (RLIMIT_NPROC), or limit nothing here
     * (cells.io_bps is not set). Swap is a part of memory. */
    static const struct {
        wall_set wall;
        wall_set unless;
        const char *text;
    } rows[] = {
        {WALL_BIT(CGROUP_MEMORY), 0, "memory is limited only per process"},
        {WALL_BIT(CGROUP_SWAP), WALL_BIT(CGROUP_MEMORY), "swap is not limited"},
        {WALL_BIT(CGROUP_CPU), 0, "CPU time is not limited"},
    };
    wall_set others = missing & ~WALLS_CGROUP;
    char names[WALLS_TEXT_BYTES];
    size_t used = 0;
    out[0] = '\0';
    for (size_t i = 0; i < countof(rows); i++) {
        if ((missing & rows[i].wall) != 0 && (missing & rows[i].unless) == 0) {
            used += (size_t)snprintf(out + used, DEV_WALLS_TEXT_BYTES - used, "%s%s",
                                     used == 0 ? "resource limits are weaker here: " : ", ",
                                     rows[i].text);
        }
    }
    if (used > 0 && groups == nullptr) {
        used += (size_t)snprintf(out + used, DEV_WALLS_TEXT_BYTES - used,
                                 "; full limits need writable cgroups, which a container has when "
                                 "it is started with --privileged");
    } else if (used > 0) {
        used += (size_t)snprintf(
            out + used, DEV_WALLS_TEXT_BYTES - used,
            "; for full limits, egress and writable roots run skep dev --sudo%s",
            has_groups(groups)
                ? ", or for limits alone: systemd-run --user --scope -p Delegate=yes skep dev"
                : "");
    }
    if (others != 0) {
        walls_format(others, names);
        (void)snprintf(out + used, DEV_WALLS_TEXT_BYTES - used,
                       "%sthis machine's kernel lacks isolation layers: %s", used > 0 ? "; " : "",
                       names);
    }
}

/* True when the setting is there and has this value. */
static bool setting_is(const char *settings, const char *name, int value)
{
    char path[PATH_MAX];
    int found = 0;
    (void)snprintf(path, sizeof path, "%s/%s", settings, name);
    AUTO_FILE FILE *f = fopen(path, "re");
    return f != nullptr && fscanf(f, "%d", &found) == 1 && found == value;
}

void dev_walls_forbidden(const struct dev_walls *w, const char *settings, bool root,
                         const char *bin, char out[DEV_WALLS_TEXT_BYTES])
{
    static const struct {
        const char *path;
        int value;
        bool root; /* it holds for root too */
        const char *cause;
        const char *cure;
    } rows[] = {
        {"user/max_user_namespaces", 0, true, "the machine allows no user namespaces",
         "user.max_user_namespaces=10000"},
        {"kernel/unprivileged_userns_clone", 0, false,
         "the machine allows user namespaces only for root", "kernel.unprivileged_userns_clone=1"},
    };
    char names[WALLS_TEXT_BYTES];
    for (size_t i = 0; i < countof(rows); i++) {
        if ((!root || rows[i].root) && setting_is(settings, rows[i].path, rows[i].value)) {
            (void)snprintf(out, DEV_WALLS_TEXT_BYTES,
                           "no function can run here: %s; to allow them: sudo sysctl -w %s",
                           rows[i].cause, rows[i].cure);
            return;
        }
    }
    if (!root && setting_is(settings, "kernel/apparmor_restrict_unprivileged_userns", 1)) {
        (void)snprintf(
            out, DEV_WALLS_TEXT_BYTES,
            "AppArmor allows user namespaces only for root; use --sudo, or run: echo "
            "'abi <abi/4.0>, profile skep \"%.150s/skep*\" flags=(unconfined) { userns, }' "
            "| sudo tee /etc/apparmor.d/skep && sudo apparmor_parser -r /etc/apparmor.d/skep",
            bin);
        return;
    }
    walls_format(w->needed, names);
    (void)snprintf(out, DEV_WALLS_TEXT_BYTES,
                   "no function can run here: required isolation layers are unavailable: %s (%s); "
                   "a container has them when it is started with --privileged",
                   names, w->why);
}
