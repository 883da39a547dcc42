/* Output of commands: records as tables or JSON, and failures with their exit codes. */
#include "cli/common/cli.h"

#include "common/clock.h"
#include "common/json_buffer.h"
#include "common/mem.h"
#include "common/readable.h"
#include "common/terminal_filter.h"

#include <errno.h>
#include <jansson.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    COLUMNS_MAX = 24,
    DIGEST_SHOWN = 12,
    CELL_SHOWN_MAX = 80,
    HEADING_BYTES = 32,
    KEY_WIDTH = 22
};

static json_t *json_of(const struct records *r)
{
    json_t *list = json_array();
    for (size_t i = 0; i < r->rows_count; i++) {
        json_t *object = json_object();
        for (size_t k = 0; k < r->rows[i].fields_count; k++) {
            const struct pair *p = &r->rows[i].fields[k];
            json_t *value = p->value_kind == 1
                                ? json_integer((json_int_t)strtoull(p->value, nullptr, 10))
                            : p->value_kind == 2 ? json_boolean(strcmp(p->value, "true") == 0)
                                                 : json_text(p->value);
            (void)json_object_set_new(object, p->key, value == nullptr ? json_string("?") : value);
        }
        (void)json_array_append_new(list, object);
    }
    return list;
}

int output_json(FILE *to, json_t *value, size_t flags)
{
    int failed = json_dumpf(value, to, flags | JSON_PRESERVE_ORDER);
    (void)fputc('\n', to);
    json_decref(value);
    return failed == 0 ? CLI_DONE : CLI_FAILED;
}

/* ---- Texts of others ---- */

/* Messages and tables are for people, so they are filtered in files and pipes too. */
static void put_safe(FILE *to, struct bytes text, bool whole_lines)
{
    struct terminal_filter filter = {.one_line = !whole_lines};
    char safe[TERMINAL_FILTER_BYTES];
    while (text.size > 0) {
        (void)fwrite(safe, 1, terminal_filter_take(&filter, &text, safe), to);
    }
    (void)fputs(terminal_filter_end(&filter), to);
}

void output_safe(FILE *to, struct bytes text)
{
    put_safe(to, text, true);
}

void output_text(FILE *to, const char *text)
{
    put_safe(to, bytes_of(text, strlen(text)), false);
}

/* ---- Cells ---- */

/* What a table shows under a heading. A column is named by its key, or as "HEADING=KEY"; one that
 * begins with '?' is left out where it has nothing to say. */
struct column {
    const char *key;
    char heading[HEADING_BYTES];
    int width;
    bool shown;
};

struct output_cell {
    const char *text; /* of the record, or made */
    char made[READABLE_BYTES];
    int size;
};

static uint64_t now_ms(void)
{
    return clock_unix_ms(clock_real());
}

/* Whole digests help nobody in a table. */
static void cell_fill(struct output_cell *c, const struct pair *p, uint64_t now, bool short_digest)
{
    c->text = p == nullptr ? "" : p->value;
    if (p != nullptr && p->value_kind == 1 &&
        readable_field(p->key, strtoull(p->value, nullptr, 10), now, c->made)) {
        c->text = c->made;
    }
    c->size = (int)strlen(c->text);
    if (short_digest && c->size > DIGEST_SHOWN &&
        (strcmp(p->key, "revision") == 0 || strcmp(p->key, "digest") == 0)) {
        c->size = DIGEST_SHOWN;
    }
}

/* ---- Colours: what is well, what passes, what needs somebody ---- */

enum colour { COLOUR_NONE, COLOUR_GOOD, COLOUR_PASSING, COLOUR_BAD };

static bool has_colours(FILE *to)
{
    const char *none = getenv("NO_COLOR"), *term = getenv("TERM");
    return to == stdout && isatty(STDOUT_FILENO) != 0 && (none == nullptr || none[0] == '\0') &&
           term != nullptr && strcmp(term, "dumb") != 0;
}

static enum colour colour_of(const char *key, const char *value)
{
    static const struct {
        const char *value;
        enum colour colour;
    } words[] = {
        {"ready", COLOUR_GOOD},       {"healthy", COLOUR_GOOD},     {"held", COLOUR_GOOD},
        {"done", COLOUR_GOOD},        {"offered", COLOUR_GOOD},     {"starting", COLOUR_PASSING},
        {"stopping", COLOUR_PASSING}, {"joining", COLOUR_PASSING},  {"suspect", COLOUR_PASSING},
        {"cordoned", COLOUR_PASSING}, {"draining", COLOUR_PASSING}, {"lost", COLOUR_BAD},
        {"dead", COLOUR_BAD},         {"breached", COLOUR_BAD},     {"failed", COLOUR_BAD},
        {"too_old", COLOUR_BAD},      {"marker", COLOUR_BAD},
    };
    bool tells = strcmp(key, "state") == 0 || strcmp(key, "checks") == 0 ||
                 strcmp(key, "health") == 0 || strcmp(key, "verdict") == 0;
    for (size_t i = 0; tells && i < countof(words); i++) {
        if (strcmp(words[i].value, value) == 0) {
            return words[i].colour;
        }
    }
    return COLOUR_NONE;
}

static void put_cell(FILE *to, const char *key, const struct output_cell *c, bool colours)
{
    static const char *const begin[] = {"", "\033[32m", "\033[33m", "\033[31m"};
    enum colour colour = colours ? colour_of(key, c->text) : COLOUR_NONE;
    terminal_filter_bypass(to, begin[colour]);
    put_safe(to, bytes_of(c->text, (size_t)c->size), false);
    terminal_filter_bypass(to, colour == COLOUR_NONE ? "" : "\033[0m");
}

/* ---- Lines and tables ---- */

/* How much of the key is its label: all but the unit, unless that is the key of another field. */
static size_t label_width(const struct record *r, const struct pair *p)
{
    const size_t width = p->value_kind == 1 ? readable_key(p->key) : strlen(p->key);
    for (const struct pair *other = r->fields; other < r->fields + r->fields_count; other++) {
        if (strlen(other->key) == width && memcmp(other->key, p->key, width) == 0) {
            return strlen(p->key);
        }
    }
    return width;
}

static void output_lines(FILE *to, const struct record *r)
{
    bool colours = has_colours(to);
    uint64_t now = now_ms();
    for (size_t i = 0; i < r->fields_count; i++) {
        const struct pair *p = &r->fields[i];
        size_t width = label_width(r, p);
        struct output_cell c;
        cell_fill(&c, p, now, false);
        put_safe(to, bytes_of(p->key, width), false);
        (void)fprintf(to, "%*s ", width < KEY_WIDTH ? (int)(KEY_WIDTH - width) : 0, "");
        put_cell(to, p->key, &c, colours);
        (void)fputc('\n', to);
    }
}

static struct column column_of(const char *name, const struct records *r, uint64_t now)
{
    bool optional = name[0] == '?';
    const char *heading = name + optional, *equals = strchr(heading, '=');
    struct column k = {.key = equals == nullptr ? heading : equals + 1, .shown = !optional};
    (void)snprintf(k.heading, sizeof k.heading, "%.*s",
                   (int)(equals == nullptr ? strlen(heading) : (size_t)(equals - heading)),
                   heading);
    k.width = (int)strlen(k.heading);
    for (size_t i = 0; i < r->rows_count; i++) {
        struct output_cell c;
        cell_fill(&c, record_field(&r->rows[i], k.key), now, true);
        k.width = c.size > k.width && c.size <= CELL_SHOWN_MAX ? c.size : k.width;
        k.shown = k.shown || (c.size > 0 && strcmp(c.text, "0") != 0 && strcmp(c.text, "0B") != 0);
    }
    return k;
}

static void output_table(FILE *to, const struct records *r, const char *const *names)
{
    struct column columns[COLUMNS_MAX];
    size_t count = 0;
    uint64_t now = now_ms();
    bool colours = has_colours(to);
    for (size_t i = 0; names[i] != nullptr && count < COLUMNS_MAX; i++) {
        columns[count] = column_of(names[i], r, now);
        count += columns[count].shown;
    }
    terminal_filter_bypass(to, colours ? "\033[1m" : "");
    for (size_t k = 0; k + 1 < count; k++) {
        (void)fprintf(to, "%-*s  ", columns[k].width, columns[k].heading);
    }
    (void)fputs(columns[count - 1].heading, to);
    terminal_filter_bypass(to, colours ? "\033[0m" : "");
    (void)fputc('\n', to);
    for (size_t i = 0; i < r->rows_count; i++) {
        for (size_t k = 0; k < count; k++) {
            struct output_cell c;
            cell_fill(&c, record_field(&r->rows[i], columns[k].key), now, true);
            put_cell(to, columns[k].key, &c, colours);
            int rest = k + 1 < count && columns[k].width > c.size ? columns[k].width - c.size : 0;
            (void)fprintf(to, "%*s%s", rest, "", k + 1 < count ? "  " : "\n");
        }
    }
}

/* ---- Sorting ---- */

struct sort_order {
    const char *key;
    bool backwards;
};

static int compare(const void *a, const void *b, void *arg)
{
    const struct sort_order *o = arg;
    const struct pair *x = record_field(a, o->key), *y = record_field(b, o->key);
    int result;
    if (x == nullptr || y == nullptr) {
        result = (x != nullptr) - (y != nullptr);
    } else if (x->value_kind == 1 && y->value_kind == 1) {
        unsigned long long m = strtoull(x->value, nullptr, 10), n = strtoull(y->value, nullptr, 10);
        result = (m > n) - (m < n);
    } else {
        result = strcmp(x->value, y->value);
    }
    return o->backwards ? -result : result;
}

/* The key that somebody means by the name of a column: with its unit, without, or its heading. */
static const char *key_meant(const struct records *r, const char *const *columns, const char *name)
{
    for (size_t i = 0; columns != nullptr && columns[i] != nullptr; i++) {
        struct column k = column_of(columns[i], r, 0);
        if (strcmp(k.heading, name) == 0 || strcmp(k.key, name) == 0) {
            return k.key;
        }
    }
    for (size_t i = 0; i < r->rows[0].fields_count; i++) {
        const char *key = r->rows[0].fields[i].key;
        size_t size = readable_key(key);
        if (strcmp(key, name) == 0 || (strlen(name) == size && memcmp(key, name, size) == 0)) {
            return key;
        }
    }
    return nullptr;
}

struct status records_sort(struct records *r, const char *const *columns, const char *by,
                           struct errmsg *msg)
{
    if (by == nullptr || r->rows_count == 0) {
        return status_ok();
    }
    struct sort_order o = {.backwards = by[0] == '-'};
    o.key = key_meant(r, columns, by + o.backwards);
    if (o.key == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--sort %.40s: there is no such column; -o json shows all", by);
    }
    qsort_r(r->rows, r->rows_count, sizeof *r->rows, compare, &o);
    return status_ok();
}

void records_sort_first(struct records *r)
{
    if (r->rows_count > 0 && r->rows[0].fields_count > 0) {
        struct sort_order o = {.key = r->rows[0].fields[0].key};
        qsort_r(r->rows, r->rows_count, sizeof *r->rows, compare, &o);
    }
}

/* ---- Printing ---- */

int output_records(FILE *to, bool json, const struct records *r, const char *const *columns)
{
    if (json) {
        return output_json(to, json_of(r), JSON_INDENT(2));
    }
    if (columns == nullptr) {
        for (size_t i = 0; i < r->rows_count; i++) {
            output_lines(to, &r->rows[i]);
        }
    } else {
        output_table(to, r, columns);
    }
    return CLI_DONE;
}

int output_list(bool json, const struct records *r, const char *const *columns, const char *none)
{
    if (json || columns == nullptr || r->rows_count > 0 || isatty(STDOUT_FILENO) == 0) {
        return output_records(stdout, json, r, columns);
    }
    (void)puts(none);
    return CLI_DONE;
}

int output_whole(FILE *to, bool json, const struct records *whole, const char *key,
                 const struct records *parts, const char *const *columns)
{
    if (json) {
        json_t *list = json_of(whole);
        (void)json_object_set_new(json_array_get(list, 0), key, json_of(parts));
        return output_json(to, list, JSON_INDENT(2));
    }
    (void)output_records(to, false, whole, nullptr);
    if (parts->rows_count > 0) {
        (void)fputc('\n', to);
        output_table(to, parts, columns);
    }
    return CLI_DONE;
}

bool record_is(const struct record *r, const char *key, const char *value)
{
    return strcmp(record_value(r, key), value) == 0;
}

const struct record *records_find(const struct records *r, const char *key, const char *value)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        if (record_is(&r->rows[i], key, value)) {
            return &r->rows[i];
        }
    }
    return nullptr;
}

int output_done(const struct cli *cli, struct pair *fields, size_t count, const char *format, ...)
{
    if (cli->json) {
        struct record row = {.fields = fields, .fields_count = count};
        return output_records(stdout, true, &(struct records){.rows = &row, .rows_count = 1},
                              nullptr);
    }
    char *text = nullptr;
    va_list args;
    va_start(args, format);
    int size = vasprintf(&text, format, args);
    va_end(args);
    if (size >= 0) {
        output_text(stdout, text);
        (void)fputc('\n', stdout);
        free(text);
    }
    return size >= 0 ? CLI_DONE : CLI_FAILED;
}

/* A token lets its reader in. The shell made the file of "> FILE", and others may often read it. */
void output_keep_private(void)
{
    const int fd = STDOUT_FILENO;
    struct stat st;
    const mode_t others = S_IRWXG | S_IRWXO;
    if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && (st.st_mode & others) != 0 &&
        fchmod(fd, st.st_mode & ~others & 07777) != 0) {
        (void)fprintf(stderr, "skep: the token's output file is readable by other users: %s\n",
                      strerror(errno));
    }
}

/* ---- Failing ---- */

enum exit_code cli_exit_code(enum status_code code)
{
    switch (code) {
    case STATUS_OK:
        return CLI_DONE;
    case STATUS_INVALID:
    case STATUS_UNSUPPORTED:
        return CLI_USAGE;
    case STATUS_UNAVAILABLE:
    case STATUS_NOT_LEADER:
        return CLI_UNREACHABLE;
    case STATUS_DENIED:
        return CLI_DENIED;
    case STATUS_UNKNOWN:
        return CLI_UNKNOWN;
    default:
        return CLI_FAILED;
    }
}

int cli_fail(struct status s, const char *message)
{
    const char *text = message[0] != '\0' ? message : status_text(s.code);
    (void)fputs("skep: ", stderr);
    output_safe(stderr, bytes_of(text, strlen(text)));
    (void)fputc('\n', stderr);
    return (int)cli_exit_code(s.code);
}

int cli_usage(const char *format, ...)
{
    (void)fputs("skep: ", stderr);
    va_list args;
    va_start(args, format);
    (void)vfprintf(stderr, format, args);
    va_end(args);
    (void)fputc('\n', stderr);
    return CLI_USAGE;
}
