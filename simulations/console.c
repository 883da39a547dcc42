#include "simulations/console.h"

#include <string.h>

void console_send(struct scheduler *s, uint32_t user, const struct message *m,
                  struct console_listener listener)
{
    CHECK(user < CONSOLE_USERS);
    struct buffer bytes = {};
    s->world->schedulers->listeners[user] = listener;
    if (!s->consoles[user]) {
        const struct identity who = {.cluster = {"sim"}, .role = ROLE_USER, .name = {"operator"}};
        s->consoles[user] = true;
        core_peer_open(s->core, scheduler_time(s), CONSOLE_FIRST_PEER + user, &who);
    }
    CHECK(status_is_ok(message_encode(m, &bytes)));
    scheduler_receive(s, CONSOLE_FIRST_PEER + user, bytes_of(bytes.data, bytes.size));
    buffer_close(&bytes);
}

bool console_receive(struct scheduler *s, uint64_t peer, const struct message *m)
{
    if (peer < CONSOLE_FIRST_PEER) {
        return false;
    }
    const struct console_listener *l = &s->world->schedulers->listeners[peer - CONSOLE_FIRST_PEER];
    l->fn(l->data, m);
    return true;
}

static void rows_write(void *data, const struct message *m)
{
    struct buffer *text = data;
    for (size_t i = 0; m->type == MESSAGE_RECORDS && i < m->records.rows_count; i++) {
        const struct record *r = &m->records.rows[i];
        for (size_t k = 0; k < r->fields_count; k++) {
            CHECK(status_is_ok(buffer_printf(text, "%s=%s%c", r->fields[k].key, r->fields[k].value,
                                             k + 1 < r->fields_count ? ' ' : '\n')));
        }
    }
}

const char *console_query(struct scheduler *s, const char *what, const char *name)
{
    struct buffer *text = &s->world->schedulers->rows;
    const struct message m = {.type = MESSAGE_QUERY, .request = 1, .query = {what, name}};
    text->size = 0;
    console_send(s, 0, &m, (struct console_listener){rows_write, text});
    CHECK(status_is_ok(buffer_put_u8(text, 0)));
    return (const char *)text->data;
}

size_t console_args(char *text, struct pair out[static CONSOLE_ARGS_MAX])
{
    size_t count = 0;
    char *rest = nullptr;
    for (char *arg = strtok_r(text, " ", &rest); arg != nullptr;
         arg = strtok_r(nullptr, " ", &rest)) {
        char *equals = strchr(arg, '=');
        CHECK(equals != nullptr && count < CONSOLE_ARGS_MAX);
        *equals = '\0';
        out[count++] = (struct pair){.key = arg, .value = equals + 1};
    }
    return count;
}

const char *console_field(const struct record *r, const char *key)
{
    for (size_t i = 0; i < r->fields_count; i++) {
        if (strcmp(r->fields[i].key, key) == 0) {
            return r->fields[i].value;
        }
    }
    return "";
}
