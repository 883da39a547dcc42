/* How an instance gets its secrets. They pass through the agent's memory to its supervisor, which
 * keeps them (agent/cell/cell_secrets.h):
 *
 *     a start:    with the specification; they are in place before process 1 runs
 *     a standby:  when a start takes it; its runner hears RESTORED once they are in place
 *     an update:  at any time; the supervisor's answer goes to the leader
 *
 * The instance that a snapshot is made of gets none. Its files are placeholders, which the
 * agent watches: what code concludes from a missing secret must not get into a snapshot.
 *
 * The supervisor hides the values in the log. Error messages and the outputs of failures do not
 * pass through the supervisor, so the agent has the same mask, in memory only. The next agent gets
 * the values from the supervisor. */
#include "agent/instance/instance.h"

#include "agent/cell/common/logmask.h"
#include "agent/cell/common/secret_links.h"
#include "agent/cell/common/secret_set.h"
#include "common/cleanup.h"
#include "common/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/socket.h>
#include <unistd.h>

/* An empty file in the instance's folder: the instance has secrets, and its supervisor answers
 * CELL_MASK. */
#define MASKED_FILE "masked"
#define WITHHELD_TEXT                                                                              \
    "the error message was withheld: the restarted agent could not mask secrets in it"
/* What runners put where they shorten a message. */
#define CUT_LINES "\n...\n"
#define CUT_END "..."

enum { CUT_SLACK_BYTES = 4 }; /* A runner cuts at the end of a character. */

static struct bytes bytes_of_text(const char *text)
{
    return bytes_of(text, strlen(text));
}

static struct status values_write(struct agent_instance *i, const struct secret_value *values,
                                  size_t count, uint64_t index, int *fd, struct errmsg *msg)
{
    struct secret_set set = {.index = index};
    for (size_t k = 0; k < count; k++) {
        const struct secret_value *v = &values[k];
        TRY(secret_set_add(&set, bytes_of_text(v->name), bytes_of_text(v->env), v->value, msg));
    }
    TRY(secret_set_hide(&set, &i->mask));
    return secret_set_memory(&set, fd, msg);
}

static struct status start_write(struct agent_instance *i, const struct start *s,
                                 struct errmsg *msg)
{
    if (s->secrets_count != s->spec->secrets_count) {
        return status_fail(msg, STATUS_INVALID, "the leader sent %zu of its %zu secrets",
                           s->secrets_count, s->spec->secrets_count);
    }
    return values_write(i, s->secrets, s->secrets_count, 0, &i->secrets_fd, msg);
}

static struct status placeholders_write(struct agent_instance *i, const struct function_spec *spec,
                                        struct errmsg *msg)
{
    struct secret_set set = {.index = 0};
    const struct bytes none = bytes_of_text("");
    for (size_t k = 0; k < spec->secrets_count; k++) {
        TRY(secret_set_add(&set, bytes_of_text(spec->secrets[k].name), none, none, msg));
    }
    /* The specification may be written again before the launch. */
    cleanup_close(&i->secrets_watch_fd);
    cleanup_close(&i->secrets_links_fd);
    int ends[2] = {-1, -1};
    if (i->gvisor) { /* runsc opens each file that it looks up. */
        ends[0] = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    } else if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        ends[0] = ends[1] = -1;
    }
    i->secrets_watch_fd = ends[0];
    i->secrets_links_fd = ends[1];
    if (i->secrets_watch_fd < 0) {
        return status_fail(msg, status_from_errno(errno), "watch secrets: %s", strerror(errno));
    }
    return secret_set_memory(&set, &i->secrets_fd, msg);
}

/* A sandbox's own setup opens the directory, so only a listing of the directory counts. */
static bool is_lookup(const struct inotify_event *e)
{
    return e->len > 0 || (e->mask & (IN_ACCESS | IN_Q_OVERFLOW)) != 0;
}

bool instance_table_secret_wanted(struct instance_table *t, struct id128 instance,
                                  char path[SNAPSHOT_TEXT_BYTES])
{
    const struct agent_instance *i = instance_find(t, instance);
    char events[4096];
    ssize_t size;
    if (i == nullptr || i->secrets_watch_fd < 0) {
        return false;
    }
    if (i->secrets_links_fd >= 0) {
        struct name name = {};
        const bool used = secret_links_used(i->secrets_links_fd, &name);
        (void)snprintf(path, SNAPSHOT_TEXT_BYTES, CELL_SECRETS_FOLDER "/%s", name.text);
        return used;
    }
    while ((size = read(i->secrets_watch_fd, events, sizeof events)) > 0) {
        struct inotify_event e;
        for (size_t at = 0; at < (size_t)size; at += sizeof e + e.len) {
            memcpy(&e, events + at, sizeof e);
            if (is_lookup(&e)) {
                (void)snprintf(path, SNAPSHOT_TEXT_BYTES, CELL_SECRETS_FOLDER "/%.*s", (int)e.len,
                               events + at + sizeof e);
                return true;
            }
        }
    }
    return false;
}

void instance_secrets_close(struct agent_instance *i)
{
    cleanup_close(&i->secrets_fd);
    i->secrets_fd = -1;
}

/* Opens MASKED_FILE. -1 and errno. */
static int masked_open(const struct agent_instance *i, int flags)
{
    char path[INSTANCE_PATH_BYTES_MAX + sizeof MASKED_FILE];
    (void)snprintf(path, sizeof path, "%s/" MASKED_FILE, i->folder);
    return open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
}

struct status instance_secrets_write(struct agent_instance *i, const struct start *s,
                                     struct errmsg *msg)
{
    instance_secrets_close(i);
    if (s->spec->secrets_count == 0) {
        return status_ok();
    }
    if (i->park) {
        return placeholders_write(i, s->spec, msg);
    }
    AUTO_CLOSE int fd = masked_open(i, O_WRONLY | O_CREAT);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "create %s/" MASKED_FILE ": %s",
                           i->folder, strerror(errno));
    }
    return i->standby ? status_ok() : start_write(i, s, msg);
}

static struct status send_to_cell(struct agent_instance *i, int fd, struct errmsg *msg)
{
    return i->phase == PHASE_RUNNING && i->client.open
               ? cell_client_send_secrets(&i->client, fd, msg)
               : status_fail(msg, STATUS_UNAVAILABLE, "its cell is not connected");
}

static void on_late(uv_timer_t *timer)
{
    instance_restore_failed(timer->data, "its cell did not accept the secrets in time");
}

bool instance_secrets_wait(struct agent_instance *i)
{
    if (i->start.spec->secrets_count == 0) {
        return false;
    }
    struct errmsg msg = {};
    if (!status_is_ok(start_write(i, &i->start, &msg)) ||
        !status_is_ok(send_to_cell(i, i->secrets_fd, &msg))) {
        instance_restore_failed(i, msg.text);
        return true;
    }
    instance_secrets_close(i);
    i->secrets_waiting = true;
    instance_restore_watch(i, on_late);
    return true;
}

void instance_secrets_taken(struct agent_instance *i, const struct cell_event *e)
{
    const struct instance_table_config *c = &i->table->config;
    bool waited = i->secrets_waiting && i->restoring && !i->end_asked;
    i->secrets_waiting = false;
    if (waited && e->detail == 0) {
        instance_take_up(i);
    } else if (waited) {
        instance_restore_failed(i, e->message);
    } else if (e->secrets_index != 0 && c->secrets_held != nullptr) {
        if (e->detail != 0) {
            LOG_INFO("an instance keeps an old secret", LOG_STR("function", i->meta.function.text),
                     LOG_STR("why", e->message));
        }
        const struct secrets_held held = {
            .instance = i->id, .index = e->secrets_index, .outdated = e->detail != 0};
        c->secrets_held(c->secrets_data, &held);
    }
}

void instance_secrets_adopt(struct agent_instance *i)
{
    AUTO_CLOSE int fd = masked_open(i, O_PATH);
    i->mask_awaited = fd >= 0 || errno != ENOENT;
    if (i->mask_awaited && i->client.open) {
        /* The cell has ended. */
        (void)!status_is_ok(cell_client_send(&i->client, CELL_MASK, nullptr));
    }
}

void instance_secrets_adopted(struct agent_instance *i, int fd)
{
    struct errmsg msg = {};
    struct status s = secret_mask_read(fd, &i->mask, &msg);
    (void)close(fd);
    if (status_is_ok(s)) {
        i->mask_awaited = false;
    } else {
        LOG_WARN("the error messages of an instance are withheld",
                 LOG_STR("function", i->meta.function.text),
                 LOG_STR("why", msg.text[0] != '\0' ? msg.text : status_text(s.code)));
    }
}

struct error_text {
    char *text;
    size_t size;
};

/* What does not fit is left out. */
static void error_add(void *data, struct bytes more)
{
    struct error_text *e = data;
    size_t left = RUNNER_ERROR_BYTES_MAX - e->size, size = more.size < left ? more.size : left;
    if (size > 0) {
        memcpy(e->text + e->size, more.data, size);
    }
    e->size += size;
    e->text[e->size] = '\0';
}

/* Adds the first `size` bytes of *rest, which may end within a secret, then the mark behind
 * them. */
static void cut_add(struct logmask *m, struct bytes *rest, size_t size, const char *mark,
                    struct error_text *e)
{
    logmask_write(m, bytes_of(rest->data, size), error_add, e);
    logmask_end(m, error_add, e);
    error_add(e, bytes_of_text(mark));
    *rest = bytes_of(rest->data + size + strlen(mark), rest->size - size - strlen(mark));
}

void instance_secrets_hide(struct agent_instance *i, struct bytes error,
                           char out[RUNNER_ERROR_BYTES_MAX + 1])
{
    struct error_text e = {.text = out};
    out[0] = '\0';
    if (error.size == 0) {
        return;
    }
    if (i->mask_awaited) {
        error_add(&e, bytes_of_text(WITHHELD_TEXT));
        return;
    }
    bool full = error.size + CUT_SLACK_BYTES >= RUNNER_ERROR_BYTES_MAX;
    error.size = error.size < RUNNER_ERROR_BYTES_MAX ? error.size : RUNNER_ERROR_BYTES_MAX;
    const uint8_t *gap = memmem(error.data, error.size, CUT_LINES, strlen(CUT_LINES));
    if (gap != nullptr) {
        cut_add(&i->mask, &error, (size_t)(gap - error.data), CUT_LINES, &e);
    }
    if (full) {
        size_t dots = strlen(CUT_END);
        bool marked =
            error.size >= dots && memcmp(error.data + error.size - dots, CUT_END, dots) == 0;
        cut_add(&i->mask, &error, error.size - (marked ? dots : 0), marked ? CUT_END : "", &e);
    }
    logmask_write(&i->mask, error, error_add, &e);
    logmask_flush(&i->mask, error_add, &e);
}

struct bytes instance_secrets_hide_in_output(struct agent_instance *i, struct bytes output,
                                             uint8_t out[RUNNER_FAILURE_OUTPUT_BYTES_MAX])
{
    if (output.size == 0 || output.size > RUNNER_FAILURE_OUTPUT_BYTES_MAX || i->mask_awaited) {
        return bytes_of(nullptr, 0);
    }
    memcpy(out, output.data, output.size);
    logmask_overwrite(&i->mask, out, output.size);
    return bytes_of(out, output.size);
}

void instance_table_update_secrets(struct instance_table *t, const struct secrets_update *m)
{
    struct agent_instance *i = instance_find(t, m->instance);
    if (i == nullptr || i->own || i->restoring) {
        return;
    }
    struct errmsg msg = {};
    AUTO_CLOSE int fd = -1;
    struct status s = values_write(i, m->secrets, m->secrets_count, m->index, &fd, &msg);
    if (!status_is_ok(s) || !status_is_ok(send_to_cell(i, fd, &msg))) {
        LOG_WARN("cannot update the secrets of an instance",
                 LOG_STR("function", i->meta.function.text), LOG_STR("why", msg.text));
    }
}
