#include "cli/common/printed.h"

#include <unistd.h>

enum { LAST_LOOKS_MAX = 8 }; /* an instance may go on printing for ever */

static struct printed_log *log_of(struct printed *p, struct id128 instance)
{
    for (size_t i = 0; i < p->count; i++) {
        if (id_compare(p->logs[i].instance, instance) == 0) {
            return &p->logs[i];
        }
    }
    if (p->count == PRINTED_INSTANCES_MAX) {
        return NULL;
    }
    p->logs[p->count] = (struct printed_log){.instance = instance};
    return &p->logs[p->count++];
}

static void write_new(struct printed *p, const struct log_data *d, uint64_t from)
{
    if (d->offset > from) {
        (void)fprintf(stderr, "%sskep: %llu bytes of the log are no longer available\n",
                      p->in_line ? "\n" : "", (unsigned long long)(d->offset - from));
    }
    size_t old = from > d->offset ? (size_t)(from - d->offset) : 0;
    const struct bytes text = bytes_of(d->data.data + old, d->data.size - old);
    if (isatty(STDERR_FILENO) != 0) {
        output_safe(stderr, text);
    } else {
        (void)fwrite(text.data, 1, text.size, stderr);
    }
    p->in_line = text.data[text.size - 1] != '\n';
    p->grew = true;
}

static bool on_data(void *data, const struct message *m)
{
    struct printed *p = data;
    if (m->type != MESSAGE_LOG_DATA) {
        return false;
    }
    const struct log_data *d = &m->log_data;
    struct printed_log *log = d->data.size == 0 ? NULL : log_of(p, d->instance);
    if (log != NULL && d->offset + d->data.size > log->offset) {
        if (!p->skips) {
            write_new(p, d, log->offset);
        }
        log->offset = d->offset + d->data.size;
    }
    return !d->end;
}

bool printed_show(struct printed *p)
{
    int code = CLI_DONE;
    struct errmsg msg = {.text = ""};
    struct client *c = cli_connect(p->cli, &code);
    if (c == NULL) {
        return false;
    }
    /* The last byte tells where a log ends; 0 asks for all that is held. */
    const struct message m = {.type = MESSAGE_LOGS,
                              .logs = {.selector = p->function, .tail_bytes = p->skips ? 1 : 0}};
    p->grew = false;
    struct status s = client_follow(c, &m, on_data, p, &msg);
    client_close(c);
    return status_is_ok(s) && p->grew;
}

void printed_init(struct printed *p, struct cli *cli, const char *function)
{
    *p = (struct printed){.cli = cli, .function = function, .skips = true};
    (void)printed_show(p);
    p->skips = false;
}

void printed_finish(struct printed *p)
{
    for (int i = 0; i < LAST_LOOKS_MAX && printed_show(p); i++) {
    }
    if (p->in_line) {
        (void)fputc('\n', stderr);
    }
    p->in_line = false;
}
