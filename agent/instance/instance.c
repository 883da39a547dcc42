/* One instance's live side: the cell's connection and its process. */
#include "agent/instance/instance.h"

#include "agent/cell/common/cell_oom.h"
#include "agent/cell/common/cgroup.h"
#include "agent/cell/common/id_range.h"
#include "agent/cell/common/logring.h"
#include "agent/cell/common/program_search.h"
#include "agent/cell/common/refusal_line.h"
#include "agent/instance/log_class.h"
#include "agent/snapshot/format/layout.h"
#include "common/check.h"
#include "common/function/remedy.h"
#include "common/log.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { REMEDY_LOG_BYTES = 2048 }; /* Many runtimes print a stack trace after the error. */

/* ---- What the cell says ---- */

static void end_message(const struct cell_event *e, char *out, size_t size)
{
    char refused[80] = "";
    if (e->pids_limit_hits > 0) {
        (void)snprintf(refused, sizeof refused, " (%llu forks were refused by the processes limit)",
                       (unsigned long long)e->pids_limit_hits);
    }
    if (e->message[0] != '\0') {
        (void)snprintf(out, size, "%s%s", e->message, refused);
    } else if (e->end == CELL_END_EXIT) {
        (void)snprintf(out, size, "exit code %d%s", e->detail, refused);
    } else if (e->end == CELL_END_SIGNAL) {
        (void)snprintf(out, size, "signal %d%s", e->detail, refused);
    } else {
        (void)snprintf(out, size, "%s%s",
                       e->end < CELL_ENDS_COUNT_ ? cell_end_name((enum cell_end)e->end) : "ended",
                       refused);
    }
}

/* Returns the last line that is not blank, cut to its last LAST_WORDS_BYTES_MAX bytes. */
static struct bytes last_line(const uint8_t *text, size_t to)
{
    while (to > 0 && text[to - 1] <= ' ') {
        to--;
    }
    size_t from = to;
    while (from > 0 && text[from - 1] != '\n' && to - from < LAST_WORDS_BYTES_MAX) {
        from--;
    }
    return bytes_of(text + from, to - from);
}

/* Returns the program's last line. The sentry's refusals count only if there is nothing else. */
static struct bytes reason_line(const struct buffer *text)
{
    const size_t prefix = sizeof CELL_REFUSAL_PREFIX - 1;
    const struct bytes last = last_line(text->data, text->size);
    struct bytes line = last;
    while (line.size >= prefix && memcmp(line.data, CELL_REFUSAL_PREFIX, prefix) == 0) {
        line = last_line(text->data, (size_t)(line.data - text->data));
    }
    return line.size > 0 ? line : last;
}

/* Appends the last line of the instance's log, made safe to print: why a start failed is told
 * there. What the log of a phi function says must not reach the schedulers. Returns the remedy for
 * the log's last lines, or NULL. */
static const char *last_words(const struct agent_instance *i, char *out, size_t size)
{
    char path[INSTANCE_PATH_BYTES_MAX + 8];
    struct logring ring = {};
    struct buffer text = {};
    uint64_t missed = 0;
    (void)snprintf(path, sizeof path, "%s/log", i->folder);
    if (!status_is_ok(logring_open(&ring, path, nullptr))) {
        return nullptr;
    }
    if (log_class_is_phi(&ring, path) ||
        !status_is_ok(instance_table_unlock(i->table, &ring, nullptr))) {
        size_t used = strlen(out);
        (void)snprintf(out + used, size - used, "; its log may say more");
        logring_close(&ring);
        return nullptr;
    }
    uint64_t end = logring_end(&ring);
    const size_t most = LAST_WORDS_BYTES_MAX + (size_t)CELL_REFUSALS_MAX * CELL_REFUSAL_BYTES_MAX;
    uint64_t offset = end > most ? end - most : 0;
    if (status_is_ok(logring_read(&ring, &offset, most, &text, &missed)) && text.size > 0) {
        const struct bytes line = reason_line(&text);
        size_t used = strlen(out);
        for (size_t k = 0; k < line.size && used + 3 < size; k++) {
            if (k == 0) {
                used += (size_t)snprintf(out + used, size - used, ": ");
            }
            bool plain = line.data[k] >= ' ' && line.data[k] < 0x7F;
            out[used++] = plain ? (char)line.data[k] : '?';
            out[used] = '\0';
        }
    }
    const size_t tail = text.size < REMEDY_LOG_BYTES ? text.size : REMEDY_LOG_BYTES;
    const char *remedy =
        tail == 0 ? nullptr : instance_remedy_find(i, bytes_of(text.data + text.size - tail, tail));
    buffer_close(&text);
    logring_close(&ring);
    return remedy;
}

/* Whether the function's own text may reach the schedulers. */
static bool may_quote(const struct agent_instance *i)
{
    char path[INSTANCE_PATH_BYTES_MAX + 8];
    struct logring ring = {};
    (void)snprintf(path, sizeof path, "%s/log", i->folder);
    const bool may =
        status_is_ok(logring_open(&ring, path, nullptr)) && !log_class_is_phi(&ring, path);
    logring_close(&ring);
    return may;
}

/* Ends an instance that was killed while its runner waited for something. */
static void not_ready_tell(struct agent_instance *i)
{
    char text[INSTANCE_MESSAGE_BYTES_MAX];
    (void)snprintf(text, sizeof text, "killed before it was ready: %s", i->not_ready);
    if (i->phase != PHASE_ENDING) {
        i->end_quote_bytes = strlen(strchr(text, ':'));
    }
    instance_end_soon(i, STATUS_TIMEOUT, text);
}

/* What the channel still holds was done before the end: it counts. */
static void exit_tell(struct agent_instance *i, const struct cell_event *e)
{
    if (i->channel_open && !i->closing) {
        runner_channel_drain(&i->channel);
    }
    if (e->end == CELL_END_SETUP && !i->again &&
        (strncmp(e->message, CELL_DIRECTORY_LOST, strlen(CELL_DIRECTORY_LOST)) == 0 ||
         strcmp(e->message, ID_RANGES_FULL) == 0)) {
        /* Neither the function nor its snapshot is at fault, so the leader tries another node. */
        i->restoring = false;
        instance_end_soon(i, STATUS_UNAVAILABLE, e->message);
        return;
    }
    if (e->end == CELL_END_EXIT && e->detail == SNAPSHOT_EXIT_STALE && !i->gvisor) {
        instance_restore_stale(i);
    }
    if (i->restoring) {
        char why[INSTANCE_MESSAGE_BYTES_MAX];
        end_message(e, why, sizeof why);
        (void)last_words(i, why, sizeof why);
        instance_restore_failed(i, why);
    }
    if (i->again) {
        return;
    }
    bool orderly = e->end == CELL_END_STOPPED || (e->end == CELL_END_EXIT && e->detail == 0);
    char text[INSTANCE_MESSAGE_BYTES_MAX];
    end_message(e, text, sizeof text);
    uint32_t concurrency;
    uint64_t startup_us;
    size_t plain_bytes = strlen(text);
    const bool was_ready = attempt_file_ready(&i->attempts, &concurrency, &startup_us);
    if (!was_ready && i->stop_asked && i->kill_sent && i->not_ready[0] != '\0' && may_quote(i)) {
        not_ready_tell(i);
        return;
    }
    if (was_ready) {
        instance_waiting_hand_back(i);
    }
    if (!orderly) {
        const char *of_log = was_ready ? nullptr : last_words(i, text, sizeof text);
        const char *remedy = instance_remedy_find(i, bytes_of(text, strlen(text)));
        if (of_log == nullptr && !was_ready && i->root_fell_back) {
            of_log = REMEDY_WRITABLE_ROOT;
        }
        /* Any other failed setup is the node's error, which no key of the function cures. */
        const bool program_failed = strncmp(e->message, "step exec", strlen("step exec")) == 0 ||
                                    strstr(e->message, PROGRAM_NOT_FOUND_TEXT) != nullptr;
        if (e->end != CELL_END_SETUP) {
            remedy_add(text, REMEDY_END_BYTES, remedy != nullptr ? remedy : of_log);
        } else if (program_failed) {
            remedy_add(text, REMEDY_END_BYTES, remedy);
        }
    }
    if (i->phase != PHASE_ENDING && strlen(text) > plain_bytes && text[plain_bytes] == ':') {
        i->end_quote_bytes = strlen(text) - plain_bytes;
    }
    const bool of_node =
        was_ready && e->end == CELL_END_OOM && strstr(e->message, CELL_OOM_OF_NODE) != nullptr;
    instance_end_soon(i, orderly ? STATUS_OK : of_node ? STATUS_NOMEM : STATUS_CRASHED, text);
}

static void on_handle_closed(uv_handle_t *handle)
{
    struct agent_instance *i = handle->data;
    i->handles--;
    instance_settle(i);
}

/* The handle first: closing it touches the descriptor's number, which may be another's by then. */
static void client_stop(struct agent_instance *i)
{
    if (i->client_polled) {
        i->client_polled = false;
        uv_close((uv_handle_t *)&i->client_poll, on_handle_closed);
    }
    cell_client_close(&i->client);
}

static void hello_take(struct agent_instance *i, int fd)
{
    if (i->channel_open || i->closing) {
        (void)close(fd);
        return;
    }
    struct errmsg msg = {};
    instance_spans_open(i);
    if (!status_is_ok(instance_channel_open(i, fd, &msg))) {
        (void)close(fd);
        LOG_WARN("cannot use the runner's channel", LOG_STR("why", msg.text));
        instance_signal(i, true);
    } else if (i->standby) {
        instance_warm_ask(i);
    } else if (i->restoring && !instance_gpus_wait(i)) {
        instance_take_up(i);
    }
}

bool instance_cell_read(struct agent_instance *i)
{
    for (;;) {
        struct cell_message m;
        struct errmsg msg = {};
        struct status s = cell_client_next(&i->client, &m, &msg);
        if (!status_is_ok(s)) {
            LOG_WARN("invalid message from a cell", LOG_STR("why", msg.text));
            return false;
        }
        switch (m.kind) {
        case CELL_MESSAGE_NONE:
            return true;
        case CELL_MESSAGE_CLOSED:
            return false;
        case CELL_MESSAGE_HELLO:
            hello_take(i, m.channel_fd);
            break;
        case CELL_MESSAGE_MASK:
            instance_secrets_adopted(i, m.mask_fd);
            break;
        case CELL_MESSAGE_LOG:
            (void)!status_is_ok(loggauge_open(&i->gauge, m.pipe_fd, m.gauge_fd));
            break;
        case CELL_MESSAGE_EVENT:
            if (m.event.kind == CELL_EVENT_STARTED) {
                i->runner_pid = (int)m.event.pid;
                /* This may be read late, when a quick runner is ready already. */
                i->cell_us = m.event.startup_us > 0 ? m.event.startup_us
                                                    : instance_now_us() - i->launched_us;
                /* A cell can only set a quota that equals its request. */
                (void)(i->own && i->meta.cpu_limit_millis != 0 && instance_quota_set(i));
                instance_gpus_resume(i);
                if (i->parked) {
                    instance_parked_tell(i, "");
                }
            } else if (m.event.kind == CELL_EVENT_EXITED) {
                i->exit = m.event;
                i->exit_known = true;
                exit_tell(i, &i->exit);
            } else if (m.event.kind == CELL_EVENT_SECRETS) {
                instance_secrets_taken(i, &m.event);
            }
            break;
        }
    }
}

static void on_client(uv_poll_t *poll, int, int)
{
    struct agent_instance *i = poll->data;
    if (i->client.open && !instance_cell_read(i)) {
        client_stop(i);
    }
}

/* ---- The process ---- */

void instance_on_end_timer(uv_timer_t *timer)
{
    instance_signal(timer->data, true);
}

bool instance_cgroup_sweep(const char *cgroup, int ms_max)
{
    struct cgroup_mounts mounts;
    struct errmsg msg = {};
    if (cgroup[0] == '\0' || !status_is_ok(cgroup_mounts_find(&mounts, &msg))) {
        return true;
    }
    struct status s = cgroup_remove(&mounts, cgroup, &msg);
    if (s.code == STATUS_CONFLICT) {
        /* Process 1 loses its parent-death signal if it changes its user, and can clear it. */
        cgroup_kill(&mounts, cgroup);
    }
    /* The kernel is still ending the cell's processes. */
    for (int ms = 0; s.code == STATUS_CONFLICT && ms < ms_max; ms++) {
        (void)usleep(1000);
        s = cgroup_remove(&mounts, cgroup, &msg);
    }
    if (status_is_ok(s)) {
        cgroup_remove_empty(&mounts, cgroup); /* The parents go with the last that is in them. */
    } else if (s.code != STATUS_CONFLICT || ms_max > 0) {
        LOG_WARN("cannot remove a cgroup", LOG_STR("why", msg.text));
    }
    return s.code != STATUS_CONFLICT;
}

static void on_group(uv_timer_t *timer)
{
    struct agent_instance *i = timer->data;
    instance_group_end(i);
    instance_settle(i);
}

void instance_group_end(struct agent_instance *i)
{
    i->group_left = !instance_cgroup_sweep(i->meta.cgroup, 0);
    if (i->group_left) {
        (void)uv_timer_start(&i->end_timer, on_group, CGROUP_AGAIN_MS, 0);
    }
}

static void on_process(uv_poll_t *poll, int, int)
{
    struct agent_instance *i = poll->data;
    (void)uv_poll_stop(poll);
    if (i->client.open) {
        (void)instance_cell_read(i);
    }
    if (i->process.pid != 0) {
        siginfo_t info;
        (void)waitid(P_PIDFD, (id_t)i->pidfd, &info, WEXITED | WNOHANG);
    }
    i->process_gone = true;
    if (!i->exit_known) {
        struct errmsg msg = {};
        i->exit_known = status_is_ok(cell_exit_read(i->folder, &i->exit, &msg));
        if (i->exit_known) {
            exit_tell(i, &i->exit);
        } else {
            if (i->channel_open && !i->closing) {
                runner_channel_drain(&i->channel);
            }
            if (i->restoring) {
                instance_restore_failed(i, "its skep-cell was killed");
            }
            instance_group_end(i);
            if (!i->again) {
                instance_end_soon(i, STATUS_CRASHED, "its skep-cell was killed");
            }
        }
    }
    client_stop(i);
    instance_settle(i);
}

static struct status poll_open(struct agent_instance *i, uv_poll_t *poll, int fd, uv_poll_cb cb,
                               struct errmsg *msg)
{
    int rc = uv_poll_init(i->table->config.loop, poll, fd);
    if (rc != 0) {
        return status_fail(msg, STATUS_IO, "poll: %s", uv_strerror(rc));
    }
    i->handles++;
    poll->data = i;
    rc = uv_poll_start(poll, UV_READABLE, cb);
    CHECK(rc == 0);
    return status_ok();
}

void instance_timer_open(struct agent_instance *i)
{
    CHECK(uv_timer_init(i->table->config.loop, &i->end_timer) == 0);
    i->end_timer.data = i;
    i->timer_open = true;
    i->handles++;
}

/* Puts the cell's descriptors on the loop. */
static struct status watch(struct agent_instance *i, struct errmsg *msg)
{
    i->phase = PHASE_RUNNING;
    instance_timer_open(i);
    TRY(poll_open(i, &i->process_poll, i->pidfd, on_process, msg));
    i->process_polled = true;
    if (i->client.open) {
        TRY(poll_open(i, &i->client_poll, i->client.fd, on_client, msg));
        i->client_polled = true;
    }
    return status_ok();
}

/* By the pre-warmed cell, if there is one and it still lives; else by a new cell, which has the
 * same user and control group. */
static struct status cell_get(struct agent_instance *i, struct cell_process *process,
                              struct errmsg *msg)
{
    struct prewarmed_cell *blank = &i->blank;
    const struct cell_order order = {.folder = i->folder,
                                     .spec_fd = i->spec_fd,
                                     .restore = i->restoring ? &i->files : nullptr,
                                     .secrets_fd = i->secrets_fd >= 0 ? &i->secrets_fd : nullptr,
                                     .watch_fd =
                                         i->secrets_watch_fd >= 0 ? &i->secrets_watch_fd : nullptr};
    if (blank->process.pid != 0) {
        /* A snapshot may have arrived since the cell was taken, whose root lacks its layer. */
        const bool fits = !i->writable_root || !i->restoring;
        if (fits && status_is_ok(cell_become(&blank->client, &order, msg))) {
            *process = blank->process;
            i->client = blank->client;
            *blank = (struct prewarmed_cell){.uid = 0};
            return status_ok();
        }
        prewarmed_cell_end(blank);
    }
    return cell_start(i->program, &order, STDERR_FILENO, process, &i->client, msg);
}

struct status instance_launch(struct agent_instance *i, struct errmsg *msg)
{
    struct cell_process process;
    i->launched_us = instance_now_us();
    TRY(cell_get(i, &process, msg));
    instance_files_close(i); /* The cell has its own. */
    instance_spec_close(i);
    instance_secrets_close(i);
    i->process = process;
    i->pidfd = process.pidfd;
    struct errmsg why = {};
    if (!status_is_ok(watch(i, &why))) {
        /* The process is there: it is ended as any other, and its end is seen by whoever
         * settles. */
        LOG_ERROR("cannot watch a cell", LOG_STR("why", why.text));
        instance_signal(i, true);
        siginfo_t info;
        (void)waitid(P_PIDFD, (id_t)i->pidfd, &info, WEXITED);
        i->process_gone = true;
        instance_end_soon(i, STATUS_IO, why.text);
    }
    return status_ok();
}

enum { ATTACH_HELLO_MS = 500 };

struct status instance_attach(struct agent_instance *i, struct errmsg *msg)
{
    struct cell_pid pid;
    TRY(cell_pid_read(i->folder, &pid, msg));
    TRY(cell_pid_open(&pid, &i->pidfd, msg));
    struct status s = cell_client_connect(i->folder, &i->client, msg);
    if (!status_is_ok(s)) {
        LOG_WARN("a cell does not answer", LOG_STR("why", msg->text));
    }
    instance_secrets_adopt(i);
    s = watch(i, msg);
    if (!status_is_ok(s)) {
        return s;
    }
    if (!i->client.open) {
        instance_signal(i, true);
        return status_ok();
    }
    /* The channel comes with the cell's first packet: waiting a moment spares the first
     * invocations a refusal. The mask follows, and results that wait in the channel need it. */
    struct pollfd p = {.fd = i->client.fd, .events = POLLIN};
    while (poll(&p, 1, ATTACH_HELLO_MS) == 1) {
        on_client(&i->client_poll, 0, UV_READABLE);
        if (!i->mask_awaited || !i->client.open) {
            break;
        }
    }
    return status_ok();
}

/* Whether something runs in the instance that may want to tidy up. */
static bool serves(const struct agent_instance *i)
{
    uint32_t concurrency;
    uint64_t startup_us;
    return i->phase == PHASE_RUNNING && !i->own && !i->standby && !i->restoring && i->timer_open &&
           !i->closing && i->channel_open &&
           attempt_file_ready(&i->attempts, &concurrency, &startup_us);
}

/* What serves hears SIGTERM before it is killed. A kill that skep-cell does not carry out in time
 * is repeated, on skep-cell itself. */
void instance_signal(struct agent_instance *i, bool kill)
{
    if (i->pidfd < 0 || i->process_gone) {
        return;
    }
    const struct runner_frame stop = {.type = RUNNER_STOP};
    bool queued;
    if (kill && !i->end_asked && serves(i)) {
        i->end_asked = true;
        /* So that it ends once it has tidied up. */
        (void)!status_is_ok(runner_channel_send(&i->channel, &stop, &queued));
        (void)uv_timer_start(&i->end_timer, instance_on_end_timer,
                             i->meta.stop_grace_ms + STOP_MARGIN_MS, 0);
        if (!i->client.open || !status_is_ok(cell_client_send(&i->client, CELL_STOP, nullptr))) {
            (void)syscall(SYS_pidfd_send_signal, i->pidfd, SIGTERM, nullptr, 0);
        }
        return;
    }
    i->end_asked = true;
    if (!kill && i->channel_open) {
        (void)!status_is_ok(runner_channel_send(&i->channel, &stop, &queued));
    }
    bool again = i->kill_sent;
    i->kill_sent = i->kill_sent || kill;
    if (kill && !again && i->timer_open && !i->closing) {
        (void)uv_timer_start(&i->end_timer, instance_on_end_timer, KILL_GRACE_MS, 0);
    }
    if (!again && i->client.open &&
        status_is_ok(cell_client_send(&i->client, kill ? CELL_KILL : CELL_STOP, nullptr))) {
        return;
    }
    (void)syscall(SYS_pidfd_send_signal, i->pidfd, kill ? SIGKILL : SIGTERM, nullptr, 0);
}

static void on_channel_closed(void *data)
{
    struct agent_instance *i = data;
    i->handles--;
    instance_settle(i);
}

void instance_let_go(struct agent_instance *i)
{
    if (i->closing) {
        return;
    }
    i->closing = true;
    instance_gpus_forget(i);
    if (i->timer_open) {
        uv_close((uv_handle_t *)&i->end_timer, on_handle_closed);
    }
    if (i->process_polled) {
        uv_close((uv_handle_t *)&i->process_poll, on_handle_closed);
    }
    client_stop(i);
    if (i->channel_open) {
        runner_channel_close(&i->channel, on_channel_closed);
    }
    if (i->pidfd >= 0) {
        (void)close(i->pidfd);
        i->pidfd = -1;
    }
}

void instance_reset(struct agent_instance *i)
{
    static const char *const files[] = {"exit.json", "cell.pid", "cell.sock", "log",
                                        ("log" LOGRING_TIMES_SUFFIX)};
    CHECK(i->handles == 0 && i->pidfd < 0);
    for (size_t k = 0; k < countof(files); k++) {
        char path[INSTANCE_PATH_BYTES_MAX + 16];
        (void)snprintf(path, sizeof path, "%s/%s", i->folder, files[k]);
        (void)unlink(path);
    }
    i->process = (struct cell_process){.pid = 0};
    i->process_gone = i->end_asked = i->kill_sent = i->exit_known = i->closing = false;
    i->client_polled = i->process_polled = i->timer_open = i->channel_open = false;
    i->parked = i->secrets_waiting = false;
    i->not_ready[0] = '\0';
    i->runner_pid = 0;
    i->cell_us = 0;
}
