#include "cli/deploy/printed.h"

enum { LAST_LOOKS_MAX = 8 }; /* an instance may go on printing for ever */

static void write_new(struct printed *p, const struct log_data *d)
{
    if (d->missed > 0) {
        (void)fprintf(stderr, "%sskep: %llu bytes of the log are no longer available\n",
                      p->in_line ? "\n" : "", (unsigned long long)d->missed);
    }
    const struct bytes text = d->data;
    (void)fwrite(text.data, 1, text.size, stderr);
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
    if (log_cursor_take(&p->functions[p->at].cursor, &d) != nullptr && d.data.size > 0 &&
        !p->skips) {
        write_new(p, &d);
    }
    return !d.end;
}

bool printed_show(struct printed *p)
{
    int code = CLI_DONE;
    struct errmsg msg = {.text = ""};
    struct client *c = cli_connect(p->cli, &code);
    if (c == nullptr) {
        return false;
    }
    p->grew = false;
    for (p->at = 0; p->at < p->count; p->at++) {
        struct printed_function *f = &p->functions[p->at];
        /* The last byte tells where a log ends; 0 asks for all that is held. */
        const struct logs request = {.selector = f->name.text, .tail_bytes = p->skips ? 1 : 0};
        (void)!status_is_ok(client_follow_logs(c, &request, &f->cursor, on_data, p, &msg));
    }
    client_close(c);
    return p->grew;
}

void printed_init(struct printed *p, const struct deployment *d)
{
    *p = (struct printed){.cli = d->cli, .count = d->functions_count, .skips = true};
    for (size_t i = 0; i < p->count; i++) {
        (void)snprintf(p->functions[i].name.text, sizeof p->functions[i].name.text, "%s",
                       d->manifest.specs[d->functions[i].place].name);
    }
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
    for (size_t i = 0; i < p->count; i++) {
        log_cursor_close(&p->functions[i].cursor);
    }
}
