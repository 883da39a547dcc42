/* How an instance gets its secrets. They pass through the agent's memory to its supervisor, which
 * keeps them (agent/cell/cell_secrets.h):
 *
 *     a start:    with the specification; they are in place before process 1 runs
 *     a standby:  when a start takes it; its runner hears RESTORED once they are in place
 *     an update:  at any time; the supervisor's answer goes to the leader
 *
 * The instance that a snapshot is made of gets none. */
#include "agent/instance/instance.h"

#include "agent/cell/common/logmask.h"
#include "agent/cell/common/secret_set.h"
#include "common/cleanup.h"
#include "common/log.h"

#include <stdio.h>
#include <string.h>

static struct bytes bytes_of_text(const char *text)
{
    return bytes_of(text, strlen(text));
}

static struct status values_write(const struct secret_value *values, size_t count, uint64_t index,
                                  int *fd, struct errmsg *msg)
{
    struct secret_set set = {.index = index};
    for (size_t k = 0; k < count; k++) {
        const struct secret_value *v = &values[k];
        TRY(secret_set_add(&set, bytes_of_text(v->name), bytes_of_text(v->env), v->value, msg));
    }
    return secret_set_memory(&set, fd, msg);
}

static struct status start_write(const struct start *s, int *fd, struct errmsg *msg)
{
    if (s->secrets_count != s->spec->secrets_count) {
        return status_fail(msg, STATUS_INVALID, "the leader sent %zu of its %zu secrets",
                           s->secrets_count, s->spec->secrets_count);
    }
    return values_write(s->secrets, s->secrets_count, 0, fd, msg);
}

void instance_secrets_close(struct instance *i)
{
    cleanup_close(&i->secrets_fd);
    i->secrets_fd = -1;
}

struct status instance_secrets_write(struct instance *i, const struct start *s, struct errmsg *msg)
{
    instance_secrets_close(i);
    if (s->spec->secrets_count == 0 || i->park || i->standby) {
        return status_ok();
    }
    return start_write(s, &i->secrets_fd, msg);
}

static struct status send_to_cell(struct instance *i, int fd, struct errmsg *msg)
{
    return i->phase == PHASE_RUNNING && i->client.open
               ? cell_client_send_secrets(&i->client, fd, msg)
               : status_fail(msg, STATUS_UNAVAILABLE, "its cell is not connected");
}

static void on_late(uv_timer_t *timer)
{
    instance_restore_failed(timer->data, "its cell did not accept the secrets in time");
}

bool instance_secrets_wait(struct instance *i)
{
    if (i->start.spec->secrets_count == 0) {
        return false;
    }
    struct errmsg msg = {{0}};
    if (!status_is_ok(start_write(&i->start, &i->secrets_fd, &msg)) ||
        !status_is_ok(send_to_cell(i, i->secrets_fd, &msg))) {
        instance_restore_failed(i, msg.text);
        return true;
    }
    i->secrets_waiting = true;
    (void)uv_timer_start(&i->end_timer, on_late, instance_restore_ms(i, RESTORE_MS_MAX), 0);
    return true;
}

void instance_secrets_taken(struct instance *i, const struct cell_event *e)
{
    const struct instance_table_config *c = &i->table->config;
    bool waited = i->secrets_waiting && i->restoring && !i->end_asked;
    i->secrets_waiting = false;
    if (waited && e->detail == 0) {
        instance_take_up(i);
    } else if (waited) {
        instance_restore_failed(i, e->message);
    } else if (e->secrets_index != 0 && c->secrets_held != NULL) {
        if (e->detail != 0) {
            LOG_INFO("an instance keeps an old secret", LOG_STR("function", i->meta.function.text),
                     LOG_STR("why", e->message));
        }
        const struct secrets_held held = {
            .instance = i->id, .index = e->secrets_index, .outdated = e->detail != 0};
        c->secrets_held(c->secrets_data, &held);
    }
}

/* What does not fit is left out. */
static void words_add(void *out, struct bytes more)
{
    size_t used = strlen(out);
    (void)snprintf((char *)out + used, RUNNER_ERROR_BYTES_MAX + 1 - used, "%.*s", (int)more.size,
                   (const char *)more.data);
}

void instance_secrets_hide(const struct instance *i, char text[RUNNER_ERROR_BYTES_MAX + 1])
{
    if (i->secrets_fd < 0) {
        return;
    }
    char hidden[RUNNER_ERROR_BYTES_MAX + 1] = "";
    struct buffer values = {0};
    struct secret_set set = {.count = 0};
    struct logmask mask = {.count = 0};
    struct status s = secret_set_read(i->secrets_fd, &values, &set, NULL);
    for (size_t k = 0; k < set.count && status_is_ok(s); k++) {
        s = logmask_add(&mask, set.entries[k].value);
    }
    if (status_is_ok(s)) {
        logmask_write(&mask, bytes_of_text(text), words_add, hidden);
        logmask_end(&mask, words_add, hidden);
    }
    memcpy(text, hidden, sizeof hidden);
    logmask_close(&mask);
    secret_set_wipe(&values);
}

void instance_table_update_secrets(struct instance_table *t, const struct secrets_update *m)
{
    struct instance *i = instance_find(t, m->instance);
    if (i == NULL || i->own || i->restoring) {
        return;
    }
    struct errmsg msg = {{0}};
    AUTO_CLOSE int fd = -1;
    struct status s = values_write(m->secrets, m->secrets_count, m->index, &fd, &msg);
    if (!status_is_ok(s) || !status_is_ok(send_to_cell(i, fd, &msg))) {
        LOG_WARN("cannot update the secrets of an instance",
                 LOG_STR("function", i->meta.function.text), LOG_STR("why", msg.text));
    }
}
