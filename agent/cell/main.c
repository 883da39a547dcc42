/* skep-cell FD LABEL: runs one cell, whose folder comes on FD, to its exit report; or makes a blank
 * one first and waits. See cell.h.
 *
 *     begin:  folder, specification -> processes -> limits -> go -> pid, socket, log -> supervise
 *     blank:  processes -> wait -> folder, specification -> limits -> go -> ...
 *
 * Process 1 is what somebody waits for, so that everything it does not need is done once it runs.
 *
 * Single-threaded from start to end. */
#include "agent/cell/agent_channel.h"
#include "agent/cell/cell_secrets.h"
#include "agent/cell/common/instance_folder.h"
#include "agent/cell/confine.h"
#include "agent/cell/launch.h"
#include "agent/cell/supervisor.h"
#include "agent/cell/volume_sizes.h"
#include "agent/cell/volume_tree.h"
#include "common/cleanup.h"

#include <errno.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SO_PASSRIGHTS
#define SO_PASSRIGHTS 83
#endif

enum {
    EXEC_MS_MAX = 20, /* how long process 1 goes first */
    PROGRAM_MS = 2,
    FAILED_BLANK_MS = 1000,
};

struct cell {
    uint64_t born_us;
    struct instance_folder_packet packet;
    struct cell_spec blank; /* what it was made for, if that was not spec */
    bool was_blank;
    struct cell_spec spec;
    struct agent_channel agent;
    int runner_fd; /* the runner's end of its channel, until process 1 has it */
    int signal_fd;
    int folder_fd;
    struct launched launched;
    struct logring log;
    struct cell_secrets secrets;
    struct cgroup cgroup;
    struct cell_event event;
    uint64_t kept; /* capabilities that sleep until the control group goes */
};

/* Both ends of the runner channel: the module agent_channel hands the agent its end. */
static struct status channel_open(struct cell *c, int agent_fd, struct errmsg *msg)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        (void)close(agent_fd);
        return status_fail(msg, status_from_errno(errno), "socketpair: %s", strerror(errno));
    }
    /* Linux 6.16: the cell cannot pass descriptors, which the agent would have to close. */
    const int none = 0;
    (void)setsockopt(pair[0], SOL_SOCKET, SO_PASSRIGHTS, &none, sizeof none);
    agent_channel_open(&c->agent, agent_fd, pair[0]);
    c->runner_fd = pair[1];
    return status_ok();
}

/* ---- A blank cell ---- */

/* Waits for what the cell is to be, for ever or that long. False when that will not come: the agent
 * has gone, we are asked to end, or one of the processes has ended. */
static bool blank_wait(struct cell *c, int timeout_ms, struct errmsg *msg)
{
    const struct launched *l = &c->launched;
    struct errmsg why = {""};
    struct pollfd polls[] = {
        {.fd = c->agent.agent_fd, .events = POLLIN},
        {.fd = c->signal_fd, .events = POLLIN},
        {.fd = l->pid != 0 ? l->pidfd : -1, .events = POLLIN},
        {.fd = l->pid != 0 ? l->sentry_pidfd : -1, .events = POLLIN},
    };
    if (c->agent.agent_fd < 0) {
        return false; /* It went before it could be greeted. */
    }
    int n = 0;
    do {
        n = poll(polls, countof(polls), timeout_ms);
    } while (n < 0 && errno == EINTR);
    if (polls[0].revents == 0) {
        if (polls[2].revents != 0) {
            launch_why(l, msg);
        }
        return false;
    }
    struct status s = instance_folder_receive(c->agent.agent_fd, &c->packet, &why);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        *msg = why;
    }
    return status_is_ok(s) && c->packet.kind == CELL_BEGIN;
}

/* Made ahead, all but what depends on the program. */
static struct status blank_make(struct cell *c, struct errmsg *msg)
{
    struct bytes json = c->packet.text;
    TRY(status_prefix(msg, cell_spec_decode(json, &c->blank, msg), "step specification"));
    TRY(launch(&c->blank, c->runner_fd, -1, &c->cgroup, &c->launched, msg));
    c->was_blank = true;
    TRY(launch_limit(&c->blank, &c->cgroup, msg));
    /* Memory that was written to before the other processes came is copied at the next write: now,
     * not when somebody waits. */
    TRY(cell_spec_decode(json, &c->spec, msg));
    cell_spec_close(&c->spec);
    return status_ok();
}

/* ---- A cell with its folder ---- */

/* What a later agent finds the cell by. One that went before it was there takes the cell for dead,
 * so that it must be. */
static struct status folder_settle(struct cell *c, struct errmsg *msg)
{
    char byte = 0;
    TRY(instance_folder_put_pid(msg));
    TRY(agent_channel_listen(&c->agent, msg));
    ssize_t n = c->agent.agent_fd < 0
                    ? 0
                    : recv(c->agent.agent_fd, &byte, sizeof byte, MSG_PEEK | MSG_DONTWAIT);
    if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
        return status_fail(msg, STATUS_CANCELED,
                           "the agent disconnected while the cell was starting");
    }
    return instance_folder_log(c->folder_fd, &c->spec, &c->log, msg);
}

static struct status watch_begin(struct cell *c, struct supervisor *s, struct errmsg *msg)
{
    launch_spare_sentry(&s->cell);
    if (c->spec.workstation == 0) { /* Any kill ends the cell. */
        TRY(cgroup_watch_oom(&c->cgroup, &s->oom_fd, &s->oom_events, msg));
    }
    bool needed = geteuid() == 0 && cgroup_close_needs_override(&c->cgroup);
    c->kept = needed ? 1ULL << CAP_DAC_OVERRIDE : 0;
    int secrets_fd = c->secrets.has_folder ? c->secrets.folder_fd : -1;
    return confine(c->folder_fd, secrets_fd, &c->cgroup, c->kept, s->cell.owner, msg);
}

/* While process 1 waits to become the program: the sentry has its memory by then, and never has the
 * values in it. */
static struct status secrets_begin(struct cell *c, struct errmsg *msg)
{
    c->agent.secrets = cell_secrets_update;
    c->agent.secrets_data = &c->secrets;
    c->agent.mask = &c->secrets.mask;
    if (c->spec.secret_files != 0 && !c->was_blank) {
        int folder_fd;
        TRY(launch_secrets_folder(&c->launched, &folder_fd, msg));
        TRY(status_prefix(msg, cell_secrets_folder(&c->secrets, folder_fd, msg), "step secrets"));
        TRY(status_prefix(msg, cell_secrets_keep_user(&c->secrets, msg), "step secrets"));
    }
    if (c->spec.secrets_follow == 0) {
        return status_ok();
    }
    AUTO_CLOSE int fd = -1;
    AUTO_CLOSE int watch_fd = -1;
    struct status s = agent_channel_await_secrets(&c->agent, &fd, &watch_fd, msg);
    s = status_is_ok(s) ? cell_secrets_begin(&c->secrets, fd, watch_fd, &c->spec, msg) : s;
    return status_prefix(msg, s, "step secrets");
}

static struct status cell_go(struct cell *c, struct errmsg *msg)
{
    const struct launch_order order = {
        .spec = &c->spec,
        .blank = c->was_blank ? &c->blank : nullptr,
        .snapshot = c->packet.with.fds + 1,
    };
    TRY(launch_go(&c->launched, &order, &c->cgroup, msg));
    fd_packet_close(&c->packet.with);
    /* Until it has become the program, which closes its end; then the program's own start, for
     * which the sentry is needed too, has the processors for a moment. */
    struct pollfd report = {.fd = c->launched.report_fd, .events = 0};
    (void)poll(&report, 1, EXEC_MS_MAX);
    struct pollfd ended = {.fd = c->launched.pidfd, .events = POLLIN};
    (void)poll(&ended, 1, PROGRAM_MS);
    return status_ok();
}

static struct status cell_run(struct cell *c, struct errmsg *msg)
{
    TRY(instance_folder_take_spec(&c->packet, &c->spec, msg));
    if (c->spec.restore != 0 && c->packet.with.fds_count != 3) {
        return status_fail(msg, STATUS_INVALID, "step restore: the agent sent no snapshot");
    }
    if (!c->was_blank) {
        const int memory_fd = c->spec.restore != 0 ? c->packet.with.fds[2] : -1;
        TRY(volume_user_find(&c->spec, msg));
        TRY(launch(&c->spec, c->runner_fd, memory_fd, &c->cgroup, &c->launched, msg));
    }
    /* The agent must see the end of the channel when the runner ends. */
    cleanup_close(&c->runner_fd);
    c->runner_fd = -1;
    TRY(secrets_begin(c, msg));
    TRY(cell_go(c, msg));
    TRY(folder_settle(c, msg));
    struct supervisor s = {
        .spec = &c->spec,
        .agent = &c->agent,
        .log = &c->log,
        .mask = &c->secrets.mask,
        .cgroup = &c->cgroup,
        .cell = c->launched,
        .oom_fd = -1,
        .signal_fd = c->signal_fd,
        .born_us = c->born_us,
    };
    struct status watched = watch_begin(c, &s, msg);
    if (!status_is_ok(watched)) {
        (void)syscall(SYS_pidfd_send_signal, s.cell.pidfd, SIGKILL, nullptr, 0);
    }
    c->launched = (struct launched){}; /* The supervisor's. */
    supervisor_run(&s);
    c->event = s.event;
    return watched;
}

static void setup_failed(struct cell *c, struct status s, const struct errmsg *msg)
{
    c->event.end = CELL_END_SETUP;
    c->event.detail = 0;
    (void)snprintf(c->event.message, sizeof c->event.message, "%.255s",
                   msg->text[0] != '\0' ? msg->text : status_text(s.code));
}

/* The group goes first, then the report is put in place, then the agent is told. */
static void cell_end(struct cell *c)
{
    struct errmsg msg = {""};
    struct buffer json = {};
    c->event.kind = CELL_EVENT_EXITED;
    launch_end(&c->launched);
    confine_wake(c->kept);
    if (!cgroup_close(&c->cgroup)) {
        (void)fprintf(stderr, "skep-cell: cannot remove the cgroup\n");
    }
    struct status s = cell_exit_encode(&c->event, &json);
    if (status_is_ok(s)) {
        s = instance_folder_put("exit.json", bytes_of(json.data, json.size), &msg);
    }
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "skep-cell: exit report: %s\n", msg.text);
    }
    agent_channel_accept(&c->agent); /* Who connected in the last instant hears of the end too. */
    agent_channel_tell(&c->agent, &c->event);
    agent_channel_close(&c->agent);
    buffer_close(&json);
    logring_close(&c->log);
    cell_secrets_close(&c->secrets);
}

/* A blank cell that will not be one: what was made for it goes. */
static int blank_end(struct cell *c, const struct errmsg *msg)
{
    launch_end(&c->launched);
    if (!cgroup_close(&c->cgroup)) {
        (void)fprintf(stderr, "skep-cell: cannot remove the cgroup\n");
    }
    struct cgroup_mounts mounts;
    if (c->blank.cgroup[0] != '\0' && status_is_ok(cgroup_mounts_find(&mounts, nullptr))) {
        /* The groups above go with the last, whoever made them: the agent may have been killed. */
        cgroup_remove_empty(&mounts, c->blank.cgroup);
    }
    if (msg->text[0] == '\0') {
        return SUPERVISOR_EXIT_RAN;
    }
    (void)fprintf(stderr, "skep-cell: %s%s\n", c->was_blank ? "pre-warmed cell: " : "", msg->text);
    return SUPERVISOR_EXIT_SETUP;
}

static int usage(const struct errmsg *msg)
{
    (void)fprintf(stderr, "skep-cell: %s\n", msg->text);
    return SUPERVISOR_EXIT_USAGE;
}

static int cell_main(struct cell *c, int agent_fd, char *label)
{
    struct errmsg msg = {""};
    struct status s = instance_folder_receive(agent_fd, &c->packet, &msg);
    if (status_is_ok(s)) {
        s = instance_folder_signals(&c->signal_fd, &msg);
    }
    if (status_is_ok(s)) {
        s = channel_open(c, agent_fd, &msg);
    }
    if (!status_is_ok(s)) {
        return usage(&msg);
    }
    if (c->packet.kind == CELL_BLANK) {
        s = blank_make(c, &msg);
        /* What went wrong is told to a start that is under way already. */
        if (!blank_wait(c, status_is_ok(s) ? -1 : FAILED_BLANK_MS, &msg)) {
            return blank_end(c, &msg);
        }
    }
    c->born_us = c->was_blank ? clock_us() : c->born_us;
    struct errmsg why = {""};
    if (!status_is_ok(instance_folder_enter(&c->packet, &c->folder_fd, &why))) {
        (void)blank_end(c, &why);
        return SUPERVISOR_EXIT_USAGE;
    }
    instance_folder_label(label, &c->packet);
    s = status_is_ok(s) ? cell_run(c, &msg) : s;
    if (!status_is_ok(s)) {
        setup_failed(c, s, &msg);
    }
    int code = c->event.end == CELL_END_SETUP ? SUPERVISOR_EXIT_SETUP : SUPERVISOR_EXIT_RAN;
    cell_end(c);
    return code;
}

int main(int argc, char **argv)
{
    static struct cell cell; /* Zeros: its pages come with the first write. */
    cell.born_us = clock_us();
    cell.runner_fd = -1;
    cell.signal_fd = -1;
    cell.folder_fd = -1;
    if (argc != 3) {
        (void)fprintf(stderr, "usage: skep-cell FD LABEL\n");
        return SUPERVISOR_EXIT_USAGE;
    }
    if (strcmp(argv[1], CELL_CHECK_DIRECTORY) == 0) {
        _exit(volume_directory_check(argv[2], STDOUT_FILENO));
    }
    if (strcmp(argv[1], CELL_MEASURE_VOLUMES) == 0) {
        _exit(volume_sizes_report(argv[2], STDOUT_FILENO));
    }
    int agent_fd = instance_folder_descriptors(argv[1]);
    if (agent_fd < 0) {
        (void)fprintf(stderr, "skep-cell: %s: not a SOCK_SEQPACKET descriptor\n", argv[1]);
        return SUPERVISOR_EXIT_USAGE;
    }
    /* Nothing is buffered; a sanitizer's own end would want files that are out of reach by now. */
    _exit(cell_main(&cell, agent_fd, argv[2]));
}
