#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/cell/harness.h"

#include "agent/cell/common/logring.h"
#include "common/process_stat.h"
#include "tests/lib/cell_blank.h"
#include "tests/lib/mounts.h"

#include <dirent.h>
#include <fcntl.h>
#include <ftw.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static long now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static size_t mounts_count(void)
{
    FILE *f = fopen("/proc/self/mountinfo", "re");
    assert_non_null(f);
    const size_t lines = mounts_count_in(f);
    (void)fclose(f);
    return lines;
}

static size_t mounts_before;

/* A mount namespace of the test's own: what other tests mount meanwhile does not show, and what a
 * cell leaves does. */
static void own_mounts(void)
{
    static bool done;
    if (!done && geteuid() == 0) {
        assert_true(mounts_isolate());
    }
    done = true;
}

void harness_open(struct harness *h, const char *action, const char *argument)
{
    static unsigned serial;
    memset(h, 0, sizeof *h);
    h->channel_fd = -1;
    h->program = CELL_PROGRAM;
    h->deadline_ms = HARNESS_DEADLINE_MS;
    own_mounts();
    mounts_before = mounts_count();
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(h->folder, sizeof h->folder, "%s/skep-cell-test-XXXXXX",
                   tmp != nullptr ? tmp : "/tmp");
    assert_non_null(mkdtemp(h->folder));
    (void)snprintf(h->spec.instance, sizeof h->spec.instance, "i-test-%u", serial);
    (void)snprintf(h->spec.hostname, sizeof h->spec.hostname, "hive");
    h->args[0] = strdup("/guest");
    h->args[1] = strdup(action);
    h->args[2] = argument != nullptr ? strdup(argument) : nullptr;
    h->env[0] = strdup("GUEST=yes");
    h->spec.args = h->args;
    h->spec.args_count = argument != nullptr ? 3 : 2;
    h->spec.env = h->env;
    h->spec.env_count = 1;
    h->spec.mounts = &h->mount;
    h->spec.mounts_count = 1;
    (void)snprintf(h->mount.source, sizeof h->mount.source, "%s", CELL_GUEST);
    (void)snprintf(h->mount.target, sizeof h->mount.target, "/guest");
    h->spec.memory_bytes = 64 << 20;
    h->spec.cpu_millis = 1000;
    h->spec.pids_max = 16;
    h->spec.tmp_bytes = 8 << 20;
    if (geteuid() == 0) {
        struct errmsg msg = {""};
        assert_true(status_is_ok(cgroup_mounts_find(&h->mounts, &msg)));
        (void)snprintf(h->cgroup_parent, sizeof h->cgroup_parent, "skep-test-%d", (int)getpid());
        (void)snprintf(h->spec.cgroup, sizeof h->spec.cgroup, "%s/%u", h->cgroup_parent, serial);
    }
    serial++;
}

void harness_add_password(struct harness *h)
{
    free(h->env[0]);
    h->env[0] = strdup("PASSWORD=hunter2");
}

void harness_start(struct harness *h)
{
    if (h->seal != nullptr) {
        logring_seal_format(h->seal, h->spec.log_seal);
    }
    struct errmsg msg = {""};
    struct cell_order order = {
        .folder = h->folder, .restore = h->restore, .secrets_fd = h->secrets_fd};
    assert_true(status_is_ok(cell_spec_memory(&h->spec, &order.spec_fd, &msg)));
    struct status s =
        cell_blank_or_start(h->program, &order, &h->spec, &h->process, &h->client, &msg);
    assert_int_equal(close(order.spec_fd), 0);
    if (!status_is_ok(s) && !h->may_fail) {
        fail_msg("cell_start: %s", msg.text);
    }
    h->running = status_is_ok(s);
}

/* Takes what the connection has; false when it has ended. */
static bool take_messages(struct harness *h)
{
    for (;;) {
        struct cell_message m;
        struct errmsg msg = {""};
        if (!status_is_ok(cell_client_next(&h->client, &m, &msg))) {
            fail_msg("%s", msg.text);
        }
        switch (m.kind) {
        case CELL_MESSAGE_MASK:
        case CELL_MESSAGE_LOG:
            fail_msg("the cell sent its mask or its pipe unasked");
            break;
        case CELL_MESSAGE_NONE:
            return true;
        case CELL_MESSAGE_HELLO:
            assert_int_equal(h->channel_fd, -1);
            h->channel_fd = m.channel_fd;
            break;
        case CELL_MESSAGE_EVENT:
            if (m.event.kind == CELL_EVENT_STARTED) {
                h->started = true;
                h->start_event = m.event;
            } else {
                h->exited = true;
                h->end_event = m.event;
            }
            break;
        case CELL_MESSAGE_CLOSED:
            cell_client_close(&h->client);
            return false;
        }
    }
}

/* Waits for the connection; ends early when skep-cell has ended. */
static void wait_turn(struct harness *h, long until_ms)
{
    struct pollfd polls[] = {
        {.fd = h->client.open ? h->client.fd : -1, .events = POLLIN},
        {.fd = h->process.pidfd, .events = POLLIN},
    };
    long left = until_ms - now_ms();
    if (left <= 0) {
        fail_msg("no progress before the deadline");
    }
    assert_true(poll(polls, 2, (int)left) >= 0);
    if (h->client.open) {
        (void)take_messages(h);
    }
}

static bool has_ended(struct harness *h)
{
    siginfo_t info = {};
    if (h->running && waitid(P_PIDFD, (id_t)h->process.pidfd, &info, WEXITED | WNOHANG) == 0 &&
        info.si_pid != 0) {
        h->running = false;
        h->exit_code = info.si_code == CLD_EXITED ? info.si_status : -info.si_status;
    }
    return !h->running;
}

void harness_wait_started(struct harness *h)
{
    long until = now_ms() + h->deadline_ms;
    while (!h->started || h->channel_fd < 0) {
        if (h->exited) {
            fail_msg("the cell ended before it started: %s", h->end_event.message);
        }
        wait_turn(h, until);
    }
}

void harness_read_log(struct harness *h)
{
    char path[HARNESS_PATH_BYTES + 32];
    struct errmsg msg = {""};
    struct logring ring;
    (void)snprintf(path, sizeof path, "%s/log", h->folder);
    h->log.size = 0;
    if (!status_is_ok(logring_open(&ring, path, &msg))) {
        return; /* It ended before it had a log. */
    }
    assert_int_equal(logring_is_locked(&ring), h->seal != nullptr);
    assert_true(h->seal == nullptr || status_is_ok(logring_unlock(&ring, h->seal->key)));
    uint64_t offset = 0;
    uint64_t missed = 0;
    assert_true(status_is_ok(logring_read(&ring, &offset, 1 << 20, &h->log, &missed)));
    assert_true(status_is_ok(buffer_append(&h->log, "", 1)));
    logring_close(&ring);
}

void harness_wait_ended(struct harness *h)
{
    long until = now_ms() + h->deadline_ms;
    while (!has_ended(h)) {
        wait_turn(h, until);
    }
    if (h->client.open) {
        (void)take_messages(h);
    }
    struct cell_event report;
    struct errmsg msg = {""};
    if (!status_is_ok(cell_exit_read(h->folder, &report, &msg))) {
        /* A pre-warmed cell that fails before it reads its order has no directory for a report. */
        bool failed_early = h->may_fail && !h->started && h->exit_code == 1;
        /* Otherwise it was killed, or wrongly used. */
        assert_true(failed_early || (h->exit_code != 0 && h->exit_code != 1));
    } else if (h->exited) {
        assert_int_equal(report.end, h->end_event.end);
        assert_int_equal(report.detail, h->end_event.detail);
        assert_string_equal(report.message, h->end_event.message);
    } else {
        h->end_event = report;
    }
    harness_read_log(h);
}

void harness_run(struct harness *h)
{
    harness_start(h);
    if (h->running) {
        harness_wait_ended(h);
    }
}

bool harness_log_has(const struct harness *h, const char *text)
{
    return h->log.size > 0 && memmem(h->log.data, h->log.size, text, strlen(text)) != nullptr;
}

void harness_wait_log(struct harness *h, const char *text)
{
    long until = now_ms() + h->deadline_ms;
    for (;;) {
        harness_read_log(h);
        if (harness_log_has(h, text)) {
            return;
        }
        if (now_ms() > until || has_ended(h)) {
            fail_msg("the log never said: %s", text);
        }
        (void)poll(nullptr, 0, 5);
    }
}

static const char *wanted;

static int search_entry(const char *path, const struct stat *st, int type, struct FTW *)
{
    if (type != FTW_F || !S_ISREG(st->st_mode)) {
        return 0;
    }
    char *data = malloc((size_t)st->st_size + 1);
    FILE *f = fopen(path, "re");
    assert_non_null(data);
    assert_non_null(f);
    size_t size = fread(data, 1, (size_t)st->st_size, f);
    assert_int_equal(fclose(f), 0);
    bool found = memmem(data, size, wanted, strlen(wanted)) != nullptr;
    free(data);
    return found;
}

bool harness_disk_has(const struct harness *h, const char *text)
{
    wanted = text;
    return nftw(h->folder, search_entry, 16, FTW_PHYS) != 0;
}

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

static void assert_no_cgroup(const struct harness *h)
{
    for (size_t i = 0; h->cgroup_parent[0] != '\0' && i < CGROUP_CONTROLLERS_COUNT_; i++) {
        char path[CGROUP_MOUNT_BYTES_MAX + 128];
        (void)snprintf(path, sizeof path, "%s/%s", h->mounts.of[i].path, h->cgroup_parent);
        if (h->mounts.of[i].path[0] != '\0' && access(path, F_OK) == 0) {
            fail_msg("%s stays behind", path);
        }
    }
}

void harness_remove_group(const struct harness *h, const char *path)
{
    struct errmsg msg = {""};
    struct status s = cgroup_remove(&h->mounts, path, &msg);
    for (int ms = 0; s.code == STATUS_CONFLICT && ms < HARNESS_DEADLINE_MS; ms++) {
        (void)poll(nullptr, 0, 1);
        s = cgroup_remove(&h->mounts, path, &msg);
    }
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

void harness_close(struct harness *h)
{
    if (h->running) {
        (void)kill(h->process.pid, SIGTERM);
        harness_wait_ended(h);
    }
    cell_client_close(&h->client);
    if (h->process.pidfd > 0) {
        (void)close(h->process.pidfd);
    }
    if (h->channel_fd >= 0) {
        (void)close(h->channel_fd);
    }
    buffer_close(&h->log);
    for (size_t i = 0; i < HARNESS_ARGS_MAX; i++) {
        free(h->args[i]);
    }
    free(h->env[0]);
    assert_int_equal(nftw(h->folder, remove_entry, 16, FTW_DEPTH | FTW_PHYS), 0);
    uint64_t start_time = 0;
    if (h->start_event.pid != 0) { /* A zombie may wait for a slow init: it is not ours to reap. */
        struct status s = process_start_time((pid_t)h->start_event.pid, &start_time);
        assert_int_equal(s.code, STATUS_NOT_FOUND);
    }
    assert_no_cgroup(h);
    assert_int_equal(mounts_count(), mounts_before);
}
