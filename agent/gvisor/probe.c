#include "agent/gvisor/probe.h"

#include "agent/gvisor/runsc.h"
#include "agent/gvisor/watch.h"
#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PROBE_MEMORY_BYTES = 64 << 20,
    PROBE_LOG_BYTES = 4 << 10,
    /* For a platform that another can stand in for; a start takes a third of a second. KVM within a
     * virtual machine may spin for ever instead of failing. */
    PROBE_CPU_S = 3,
    WHY_BYTES = 110, /* of one platform's reason, where others have one too */
};

static const struct {
    const char *name;
    const char *needs; /* a file without which it is not tried; NULL: none */
} platforms[] = {{"kvm", "/dev/kvm"}, {"systrap", nullptr}, {"ptrace", nullptr}};

static struct status try_run(const struct cell_spec *spec, bool brief, struct errmsg *msg)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return status_fail(msg, status_from_errno(errno), "socketpair: %s", strerror(errno));
    }
    AUTO_CLOSE int ours = pair[0];
    (void)ours; /* Kept open: the other end would see its end. */
    AUTO_CLOSE int theirs = pair[1];
    struct cgroup cgroup = {};
    struct logring ring = {};
    struct logmask none = {.count = 0};
    struct gvisor_watch w = {.spec = spec, .cgroup = &cgroup, .oom_fd = -1, .signal_fd = -1};
    TRY(logring_create(&ring, AT_FDCWD, "log", PROBE_LOG_BYTES, nullptr, msg));
    struct status s = sandbox_start(spec, theirs, -1, &cgroup, &w.sandbox, msg);
    if (status_is_ok(s) && brief) { /* before it has made the sandbox, which inherits it */
        const struct rlimit limit = {.rlim_cur = PROBE_CPU_S, .rlim_max = PROBE_CPU_S};
        (void)prlimit(w.sandbox.pid, RLIMIT_CPU, &limit, nullptr);
    }
    if (status_is_ok(s)) {
        w.born_us = watch_clock_us();
        logpump_init(&w.log, &ring, &none, w.sandbox.log_fd, w.born_us);
        watch_run(&w);
        bool works = w.event.startup_us != 0 && w.event.end == CELL_END_EXIT && w.event.detail == 0;
        s = works ? s : status_fail(msg, STATUS_UNSUPPORTED, "%s", w.event.message);
    }
    logring_close(&ring);
    return s;
}

static struct status try_one(const char *folder, const char *runsc, const char *platform,
                             const char *runners, const char *root, bool brief, struct errmsg *msg)
{
    static struct cell_mount mount; /* large, and the program has one thread */
    static struct cell_spec spec;
    spec = (struct cell_spec){.mounts = &mount,
                              .mounts_count = 1,
                              .memory_bytes = PROBE_MEMORY_BYTES,
                              .cpu_millis = 1000,
                              .pids_max = 16,
                              .tmp_bytes = 1 << 20};
    (void)snprintf(spec.instance, sizeof spec.instance, "probe");
    (void)snprintf(spec.root, sizeof spec.root, "%s", root);
    (void)snprintf(spec.runsc, sizeof spec.runsc, "%s", runsc);
    (void)snprintf(spec.platform, sizeof spec.platform, "%s", platform);
    (void)snprintf(mount.source, sizeof mount.source, "%s", runners);
    (void)snprintf(mount.target, sizeof mount.target, "/opt/skep");
    char own[CELL_STRING_BYTES_MAX];
    (void)snprintf(own, sizeof own, "%s/%s", folder, platform);
    if ((mkdir(folder, 0700) != 0 && errno != EEXIST) || mkdir(own, 0700) != 0 || chdir(own) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", own, strerror(errno));
    }
    return try_run(&spec, brief, msg);
}

struct status probe_platforms(const char *folder, const char *runsc, const char *platform,
                              const char *runners, const char *root, const char **found,
                              struct errmsg *msg)
{
    struct errmsg why = {.text = ""};
    bool any = strcmp(platform, "auto") == 0;
    enum { COUNT = countof(platforms) };
    for (size_t i = 0; i < COUNT; i++) {
        bool wanted = any ? platforms[i].needs == nullptr || access(platforms[i].needs, R_OK) == 0
                          : strcmp(platform, platforms[i].name) == 0;
        if (!wanted) {
            continue;
        }
        struct status s =
            try_one(folder, runsc, platforms[i].name, runners, root, any && i + 1 < COUNT, msg);
        if (status_is_ok(s)) {
            *found = platforms[i].name;
            return s;
        }
        struct errmsg before = why;
        (void)snprintf(why.text, sizeof why.text, "%s%s%s: %.*s", before.text,
                       before.text[0] != '\0' ? "; " : "", platforms[i].name,
                       any ? WHY_BYTES : (int)sizeof msg->text, msg->text);
    }
    return why.text[0] != '\0'
               ? status_fail(msg, STATUS_UNSUPPORTED, "%s", why.text)
               : status_fail(msg, STATUS_UNSUPPORTED, "%s: no such platform", platform);
}

struct status probe_version(const char *runsc, char *out, size_t size, struct errmsg *msg)
{
    static const char prefix[] = "runsc version ";
    const char *const args[] = {runsc, "--version", nullptr};
    static char said[RUNSC_SAID_BYTES]; /* large, and the program has one thread */
    TRY(runsc_ask(args, -1, said, msg));
    bool named = strncmp(said, prefix, strlen(prefix)) == 0;
    (void)snprintf(out, size, "%s", said + (named ? strlen(prefix) : 0));
    return status_ok();
}
