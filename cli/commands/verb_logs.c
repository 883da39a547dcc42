/* skep logs: what instances write, with the instance in front of each line, and when it was written
 * if that is asked for. A line is told with the time of its first byte; what was written before
 * agents kept times has none. */
#include "cli/common/cli.h"

#include "common/dates.h"
#include "common/mem.h"
#include "common/utf8.h"

#include <jansson.h>
#include <string.h>
#include <unistd.h>

enum {
    INSTANCES_MAX = 16,
    TAIL_BYTES_DEFAULT = 64 << 10,
    LINE_BYTES_MAX = 64 << 10, /* of a record; the rest of a longer line is the next record */
};

/* Where an instance's text stands, so that a prefix goes in front of lines and not of pieces. */
struct source {
    struct id128 instance;
    bool in_line, left_out;
    uint64_t time_ms;   /* of the line's beginning; 0: not known */
    struct buffer line; /* for JSON, until it is whole */
    char node[NAME_BYTES_MAX + 1];
};

struct log_view {
    const struct cli *cli;
    struct source sources[INSTANCES_MAX];
    size_t count;
    bool terminal; /* standard output is one: nothing an instance writes may rule it */
    uint64_t since_ms;
    bool untimed; /* lines were left out because nobody knows how old they are */
    int code;
};

static struct source *source_of(struct log_view *l, struct id128 id)
{
    for (size_t i = 0; i < l->count; i++) {
        if (id_compare(l->sources[i].instance, id) == 0) {
            return &l->sources[i];
        }
    }
    size_t at = l->count < INSTANCES_MAX ? l->count++ : INSTANCES_MAX - 1;
    buffer_close(&l->sources[at].line);
    l->sources[at] = (struct source){.instance = id};
    return &l->sources[at];
}

/* 2027-01-31T08:30:00.123Z, or "-". */
static void format_time(uint64_t time_ms, char out[DATE_STRING_BYTES + 4])
{
    char date[DATE_STRING_BYTES];
    date_format(time_ms, date);
    (void)snprintf(out, DATE_STRING_BYTES + 4, time_ms == 0 ? "-" : "%.19s.%03uZ", date,
                   (unsigned)(time_ms % 1000));
}

/* ---- Lines as records ---- */

/* Bytes that are no UTF-8 have no place in JSON: each is a replacement character. */
static json_t *json_text(const struct buffer *line)
{
    struct buffer clean = {0};
    size_t size;
    for (const char *at = (const char *)line->data; *at != '\0'; at += size) {
        size = utf8_size(at);
        struct status s =
            size > 0 ? buffer_append(&clean, at, size) : buffer_append(&clean, "\xEF\xBF\xBD", 3);
        (void)mem_must(status_is_ok(s) ? &clean : NULL);
        size = size > 0 ? size : 1;
    }
    json_t *text = json_stringn((const char *)clean.data, clean.size);
    buffer_close(&clean);
    return text == NULL ? json_string("") : text;
}

static void record_end(struct source *s)
{
    char id[ID_STRING_BYTES], time[DATE_STRING_BYTES + 4];
    id_format(s->instance, INSTANCE_PREFIX, id);
    format_time(s->time_ms, time);
    (void)mem_must(status_is_ok(buffer_append(&s->line, "", 1)) ? s : NULL);
    json_t *o =
        json_pack("{s:o, s:s, s:s, s:o}", "time", s->time_ms == 0 ? json_null() : json_string(time),
                  "instance", id, "node", s->node, "text", json_text(&s->line));
    (void)output_json(stdout, o, JSON_COMPACT);
    s->line.size = 0;
}

/* NULs would end the text; a record has them as the replacement character, too. */
static void record_add(struct source *s, struct bytes piece, bool ends)
{
    for (size_t i = 0; i < piece.size - ends; i++) {
        const uint8_t c = piece.data[i] == 0 ? 0xFF : piece.data[i];
        if (s->line.size == LINE_BYTES_MAX) {
            record_end(s);
        }
        (void)mem_must(status_is_ok(buffer_append(&s->line, &c, 1)) ? s : NULL);
    }
    if (ends) {
        record_end(s);
    }
}

/* ---- Lines as text ---- */

static void text_add(const struct log_view *l, const struct source *s, struct bytes piece)
{
    if (!s->in_line && l->cli->options.times != 0) {
        char time[DATE_STRING_BYTES + 4];
        format_time(s->time_ms, time);
        (void)printf("%s ", time);
    }
    if (!s->in_line) {
        char name[ID_STRING_BYTES];
        id_format(s->instance, INSTANCE_PREFIX, name);
        (void)printf("%s ", name);
    }
    if (l->terminal) {
        output_safe(stdout, piece);
    } else {
        (void)fwrite(piece.data, 1, piece.size, stdout);
    }
}

/* ---- What comes ---- */

/* Marks are sorted. */
static uint64_t time_of(const struct log_data *d, uint64_t offset)
{
    uint64_t time_ms = 0;
    for (size_t i = 0; i < d->marks_count && d->marks[i].offset <= offset; i++) {
        time_ms = d->marks[i].time_ms;
    }
    return time_ms;
}

static void print_data(struct log_view *l, const struct log_data *d)
{
    struct source *s = source_of(l, d->instance);
    (void)snprintf(s->node, sizeof s->node, "%s", d->node);
    for (size_t at = 0; at < d->data.size;) {
        const uint8_t *end = memchr(d->data.data + at, '\n', d->data.size - at);
        size_t size = end == NULL ? d->data.size - at : (size_t)(end - (d->data.data + at)) + 1;
        struct bytes piece = bytes_of(d->data.data + at, size);
        if (!s->in_line) {
            s->time_ms = time_of(d, d->offset + at);
            s->left_out = s->time_ms < l->since_ms;
            l->untimed = l->untimed || (s->left_out && s->time_ms == 0);
        }
        if (!s->left_out && l->cli->json) {
            record_add(s, piece, end != NULL);
        } else if (!s->left_out) {
            text_add(l, s, piece);
        }
        s->in_line = end == NULL;
        at += size;
    }
    (void)fflush(stdout);
}

static bool on_data(void *data, const struct message *m)
{
    struct log_view *l = data;
    if (m->type != MESSAGE_LOG_DATA) {
        const char *leader, *text;
        struct status s = client_answer_status(m, &text, &leader);
        l->code = cli_fail(status_is_ok(s) ? status_of(STATUS_INTERNAL) : s, text);
        return false;
    }
    if (m->log_data.code != STATUS_OK) {
        l->code = cli_fail(status_of(status_from_wire(m->log_data.code)), m->log_data.message);
    }
    if (m->log_data.missed > 0) {
        (void)fprintf(stderr, "skep: %llu bytes of the log are no longer available\n",
                      (unsigned long long)m->log_data.missed);
    }
    print_data(l, &m->log_data);
    return !m->log_data.end && ferror(stdout) == 0;
}

/* Lines that nobody has ended. */
static void view_end(struct log_view *l)
{
    for (size_t i = 0; i < l->count; i++) {
        if (l->sources[i].line.size > 0) {
            record_end(&l->sources[i]);
        }
        buffer_close(&l->sources[i].line);
    }
    if (l->untimed) {
        (void)fputs("skep: lines whose time is not known are left out; see them without --since\n",
                    stderr);
    }
}

int verb_logs(struct cli *cli)
{
    struct log_view l = {
        .cli = cli, .code = CLI_DONE, .terminal = isatty(STDOUT_FILENO) != 0 && !cli->json};
    struct errmsg msg = {.text = ""};
    struct status s = when_parse("--since", cli->options.since, &l.since_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct client *c = cli_connect(cli, &l.code);
    if (c == NULL) {
        return l.code;
    }
    /* 0: all that is held */
    uint64_t tail_bytes = cli->options.since != NULL ? 0 : TAIL_BYTES_DEFAULT;
    const struct message m = {
        .type = MESSAGE_LOGS,
        .logs = {.selector = cli->args[0],
                 .follow = cli->options.follow != 0,
                 .tail_bytes = cli->options.tail > 0 ? (uint64_t)cli->options.tail : tail_bytes}};
    s = client_follow(c, &m, on_data, &l, &msg);
    if (!status_is_ok(s)) {
        l.code = cli_fail(s, msg.text);
    }
    view_end(&l);
    client_close(c);
    return l.code;
}
