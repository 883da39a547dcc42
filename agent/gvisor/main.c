/* skep-gvisor: runs one instance under runsc, by the same contract as skep-cell (cell.h).
 *
 *     skep-gvisor FD LABEL              the instance whose folder comes on FD, to its exit report
 *     skep-gvisor probe FOLDER RUNSC PLATFORM RUNNERS [ROOT]
 *                                       "ok PLATFORM VERSION" or "no REASON" on standard output
 *     skep-gvisor checkpoint PID STATE_FD MEMORY_FD MIB
 *                                       writes the sandbox and ends it, as checkpoint.h says; one
 *                                       line on standard output says why not
 *
 * Single-threaded from start to end. */
#include "agent/cell/agent_channel.h"
#include "agent/cell/cell_secrets.h"
#include "agent/cell/common/instance_folder.h"
#include "agent/gvisor/checkpoint.h"
#include "agent/gvisor/identity.h"
#include "agent/gvisor/probe.h"
#include "agent/gvisor/watch.h"
#include "common/cleanup.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PROBE_ARGS_MIN = 6,
    PROBE_ARGS_MAX = 7,
    PROBE_NICE = 10,
    CHECKPOINT_ARGS = 6,
    CHECKPOINT_EXIT_REFUSED = 1, /* as skep-checkpoint's */
    CHECKPOINT_EXIT_FAILED = 3,
    RESTORE_FDS = 3,
};

static int usage(void)
{
    (void)fprintf(stderr,
                  "usage: skep-gvisor FD LABEL\n       skep-gvisor probe DIR RUNSC PLATFORM "
                  "RUNNERS [ROOT]\n       skep-gvisor checkpoint PID STATE_FD MEMORY_FD MIB\n");
    return SUPERVISOR_EXIT_USAGE;
}

struct gvisor_instance {
    uint64_t born_us;
    struct cell_spec spec;
    struct agent_channel agent;
    struct logring log;
    struct cell_secrets secrets;
    struct cgroup cgroup;
    struct cell_event event;
    int image_fd; /* of one that is restored; else -1 */
    bool port_open;
};

/* Both ends of the runner channel: *runner_fd is the sandbox's, and the module agent_channel hands
 * the agent the other. */
static struct status channel_open(struct gvisor_instance *i, int agent_fd, int *runner_fd,
                                  struct errmsg *msg)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return status_fail(msg, status_from_errno(errno), "socketpair: %s", strerror(errno));
    }
    agent_channel_open(&i->agent, agent_fd, pair[0]);
    i->port_open = true;
    *runner_fd = pair[1];
    return agent_channel_listen(&i->agent, msg);
}

/* Of folder, state and memory, the memory: the state is known (runsc_image.h). -1: none came. */
static int image_take(struct fd_packet *with)
{
    int fd = -1;
    if (with->fds_count == RESTORE_FDS) {
        fd = fd_steal(&with->fds[RESTORE_FDS - 1]);
    }
    fd_packet_close(with);
    return fd;
}

static struct status secrets_begin(struct gvisor_instance *i, struct errmsg *msg)
{
    AUTO_CLOSE int fd = -1;
    i->agent.secrets = cell_secrets_update;
    i->agent.secrets_data = &i->secrets;
    i->agent.mask = &i->secrets.mask;
    if (i->spec.secret_files != 0) {
        int folder_fd;
        TRY(sandbox_secrets_folder(&i->spec, &folder_fd, msg));
        TRY(cell_secrets_folder(&i->secrets, folder_fd, msg));
    }
    if (i->spec.secrets_follow == 0) {
        return status_ok();
    }
    AUTO_CLOSE int watch_fd = -1;
    TRY(agent_channel_await_secrets(&i->agent, &fd, &watch_fd, msg));
    return cell_secrets_begin(&i->secrets, fd, watch_fd, &i->spec, msg);
}

static struct status instance_run(struct gvisor_instance *i, struct instance_folder_packet *begin,
                                  int folder_fd, int agent_fd, struct errmsg *msg)
{
    AUTO_CLOSE int runner_fd = -1;
    AUTO_CLOSE int signal_fd = -1;
    TRY(channel_open(i, agent_fd, &runner_fd, msg));
    TRY(instance_folder_take_spec(begin, &i->spec, msg));
    i->image_fd = image_take(&begin->with);
    TRY(instance_folder_signals(&signal_fd, msg));
    TRY(instance_folder_log(folder_fd, &i->spec, &i->log, msg));
    TRY(identity_restrict(&i->spec, &i->log, msg));
    TRY(status_prefix(msg, secrets_begin(i, msg), "step secrets"));
    if (i->spec.restore != 0 && i->image_fd < 0) {
        return status_fail(msg, STATUS_INVALID, "step restore: the agent sent no snapshot");
    }
    if (i->spec.restore != 0) {
        TRY(status_prefix(msg, checkpoint_link(msg), "step restore"));
    }
    struct gvisor_watch w = {
        .spec = &i->spec,
        .agent = &i->agent,
        .cgroup = &i->cgroup,
        .oom_fd = -1,
        .signal_fd = signal_fd,
        .born_us = i->born_us,
    };
    TRY(sandbox_start(&i->spec, runner_fd, i->image_fd, &i->cgroup, &w.sandbox, msg));
    /* The agent must see the end of the channel when the sandbox ends. */
    (void)close(fd_steal(&runner_fd));
    cleanup_close(&i->image_fd);
    logpump_init(&w.log, &i->log, &i->secrets.mask, w.sandbox.log_fd, watch_clock_us());
    w.log.gauge = &i->agent.gauge;
    i->agent.log_fd = &w.log.fd;
    struct status watched = cgroup_watch_oom(&i->cgroup, &w.oom_fd, &w.oom_events, msg);
    if (!status_is_ok(watched)) {
        (void)kill(w.sandbox.pid, SIGKILL); /* Not yet reaped: the number is its own. */
    }
    watch_run(&w);
    i->agent.log_fd = nullptr;
    i->event = w.event;
    return watched;
}

static void setup_failed(struct gvisor_instance *i, struct status s, const struct errmsg *msg)
{
    i->event.end = CELL_END_SETUP;
    i->event.detail = 0;
    (void)snprintf(i->event.message, sizeof i->event.message, "%.255s",
                   msg->text[0] != '\0' ? msg->text : status_text(s.code));
}

/* The group goes first, then the report is put in place, then the agent is told. */
static void instance_end(struct gvisor_instance *i)
{
    struct errmsg msg = {""};
    struct buffer json = {};
    i->event.kind = CELL_EVENT_EXITED;
    if (!cgroup_close(&i->cgroup)) {
        (void)fprintf(stderr, "skep-gvisor: cannot remove the cgroup\n");
    }
    struct status s = cell_exit_encode(&i->event, &json);
    if (status_is_ok(s)) {
        s = instance_folder_put("exit.json", bytes_of(json.data, json.size), &msg);
    }
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "skep-gvisor: exit report: %s\n", msg.text);
    }
    if (i->port_open) {
        /* Who connected in the last instant hears of the end too. */
        agent_channel_accept(&i->agent);
        agent_channel_tell(&i->agent, &i->event);
        agent_channel_close(&i->agent);
    }
    buffer_close(&json);
    logring_close(&i->log);
    cell_secrets_close(&i->secrets);
    cell_spec_close(&i->spec);
}

static int main_run(const char *agent_fd_text, char *label)
{
    static struct gvisor_instance instance;
    static struct instance_folder_packet begin;
    instance.born_us = watch_clock_us();
    instance.image_fd = -1;
    int agent_fd = instance_folder_descriptors(agent_fd_text);
    if (agent_fd < 0) {
        (void)fprintf(stderr, "skep-gvisor: %s: not a SOCK_SEQPACKET descriptor\n", agent_fd_text);
        return SUPERVISOR_EXIT_USAGE;
    }
    struct errmsg msg = {""};
    AUTO_CLOSE int folder_fd = -1;
    struct status s = instance_folder_receive(agent_fd, &begin, &msg);
    if (status_is_ok(s) && begin.kind != CELL_BEGIN) {
        s = status_fail(&msg, STATUS_UNSUPPORTED, "gVisor does not support pre-warmed cells");
    }
    if (status_is_ok(s)) {
        s = instance_folder_enter(&begin, &folder_fd, &msg);
    }
    if (status_is_ok(s)) {
        instance_folder_label(label, &begin);
        s = instance_folder_put_pid(&msg);
    }
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "skep-gvisor: %s\n", msg.text);
        return SUPERVISOR_EXIT_USAGE;
    }
    s = instance_run(&instance, &begin, folder_fd, agent_fd, &msg);
    if (!status_is_ok(s)) {
        setup_failed(&instance, s, &msg);
    }
    int code = instance.event.end == CELL_END_SETUP ? SUPERVISOR_EXIT_SETUP : SUPERVISOR_EXIT_RAN;
    instance_end(&instance);
    return code;
}

/* What follows from the answer is the agent's matter: it is no failure of ours. */
static int main_probe(int argc, char **argv)
{
    struct errmsg msg = {""};
    const char *found = "";
    char version[64] = "";
    (void)instance_folder_descriptors(nullptr);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)setpriority(PRIO_PROCESS, 0, PROBE_NICE); /* Nobody waits for it. */
    struct status s = probe_platforms(argv[2], argv[3], argv[4], argv[5],
                                      argc == PROBE_ARGS_MAX ? argv[6] : "", &found, &msg);
    if (status_is_ok(s)) {
        s = probe_version(argv[3], version, sizeof version, &msg);
    }
    if (status_is_ok(s)) {
        (void)printf("ok %s %s\n", found, version);
    } else {
        (void)printf("no %s\n", msg.text);
    }
    return SUPERVISOR_EXIT_RAN;
}

static int main_checkpoint(char **argv)
{
    enum { COUNT = 4 };
    long numbers[COUNT];
    struct errmsg msg = {""};
    for (size_t i = 0; i < COUNT; i++) {
        char *end = nullptr;
        numbers[i] = strtol(argv[2 + i], &end, 10);
        if (end == argv[2 + i] || *end != '\0' || numbers[i] <= 0 || numbers[i] > INT32_MAX) {
            return usage();
        }
    }
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    struct status s = checkpoint_write((pid_t)numbers[0], (int)numbers[1], (int)numbers[2],
                                       (uint64_t)numbers[3] << 20, &msg);
    if (status_is_ok(s)) {
        _exit(SUPERVISOR_EXIT_RAN); /* In the sandbox's namespaces a sanitizer's last look fails. */
    }
    (void)printf("%s\n", msg.text);
    (void)fflush(stdout);
    _exit(s.code == STATUS_UNSUPPORTED ? CHECKPOINT_EXIT_REFUSED : CHECKPOINT_EXIT_FAILED);
}

int main(int argc, char **argv)
{
    (void)umask(022); /* The sandbox's user looks at the modes of what we make. */
    if (argc >= PROBE_ARGS_MIN && argc <= PROBE_ARGS_MAX && strcmp(argv[1], "probe") == 0) {
        return main_probe(argc, argv);
    }
    if (argc == CHECKPOINT_ARGS && strcmp(argv[1], "checkpoint") == 0) {
        return main_checkpoint(argv);
    }
    return argc == 3 ? main_run(argv[1], argv[2]) : usage();
}
