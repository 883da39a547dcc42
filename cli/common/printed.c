#include "cli/common/printed.h"

#include <unistd.h>

enum { LAST_LOOKS_MAX = 8 }; /* an instance may go on printing for ever */

static void write_new(struct printed *p, const struct log_data *d)
{
    if (d->missed > 0) {
        (void)fprintf(stderr, "%sskep: %llu bytes of the log are no longer available\n",
                      p->in_line ? "\n" : "", (unsigned long long)d->missed);
    }
    const struct bytes text = d->data;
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
    struct log_data d = m->log_data;
    if (log_cursor_take(&p->cursor, &d) != NULL && d.data.size > 0 && !p->skips) {
        write_new(p, &d);
    }
    return !d.end;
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
    const struct logs request = {.selector = p->function, .tail_bytes = p->skips ? 1 : 0};
    p->grew = false;
    struct status s = client_follow_logs(c, &request, &p->cursor, on_data, p, &msg);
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

void printed_close(struct printed *p)
{
    log_cursor_close(&p->cursor);
}
