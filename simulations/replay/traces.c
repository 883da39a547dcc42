#include "simulations/replay/traces.h"

#include "common/dates.h"

#include <ctype.h>
#include <math.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { NAMED_MAX = 9, HASH_PREFIX_BYTES = 12, STAMP_BYTES = 48 };
#define TIME_S_MAX 1e10
#define LENGTH_S_MAX (WORKLOAD_LENGTH_MS_MAX / 1000.0)
/* The LLM trace has no durations, so the time per token is assumed. */
constexpr double TOKEN_READ_S = 0.0002;
constexpr double TOKEN_WRITTEN_S = 0.03;
#define TOKENS_MAX 1e6

struct format;

struct trace {
    struct workload *workload;
    struct workload_lines *lines;
    const struct format *format;
    char separator;
    bool quoted; /* the line has ended within quotes */
    char *cells[TRACE_COLUMNS_MAX];
    size_t cells_count, columns_count;
    size_t columns[NAMED_MAX]; /* where the format's columns are */
    size_t first_function;     /* the first one that this file added */
    double first_s, last_s;
};

struct format {
    const char *columns[NAMED_MAX + 1];
    struct status (*row)(struct trace *t, struct errmsg *msg);
    double memory, gpus, slots, start; /* of its functions */
};

/* Cuts a cell off *rest, without its quotes and the blanks around it. *rest is NULL after the last
 * cell. */
static char *cell_take(struct trace *t, char **rest)
{
    const char separator = t->separator;
    char *cell = *rest + strspn(*rest, separator == '\t' ? " " : " \t"), *in = cell, *out = cell;
    const bool may_quote = *in == '"';
    for (t->quoted = false; *in != '\0' && (t->quoted || *in != separator); in++) {
        if (*in == '"' && may_quote) {
            t->quoted = !t->quoted;
        } else {
            /* Where a semicolon separates cells, a comma is the decimal mark. */
            *out++ = separator == ';' && *in == ',' ? '.' : *in;
        }
    }
    *rest = *in == '\0' ? nullptr : in + 1;
    while (out > cell && (out[-1] == ' ' || out[-1] == '\t')) {
        out--;
    }
    *out = '\0';
    return cell;
}

static struct status cells_split(struct trace *t, struct errmsg *msg)
{
    t->cells_count = 0;
    for (char *rest = t->lines->text; rest != nullptr;) {
        if (t->cells_count == TRACE_COLUMNS_MAX) {
            return status_fail(msg, STATUS_LIMIT, "more than %d columns", TRACE_COLUMNS_MAX);
        }
        t->cells[t->cells_count++] = cell_take(t, &rest);
    }
    return status_ok();
}

static const char *cell(const struct trace *t, size_t column)
{
    return t->cells[t->columns[column]];
}

static struct status number(const struct trace *t, size_t column, double max, double *out,
                            struct errmsg *msg)
{
    return workload_number(t->format->columns[column], cell(t, column), 0, max, out, msg);
}

/* A time without a zone is UTC. */
static struct status stamp(const struct trace *t, size_t column, double *out_s, struct errmsg *msg)
{
    char text[STAMP_BYTES];
    uint64_t ms;
    (void)snprintf(text, sizeof text, "%sZ", cell(t, column));
    text[strcspn(text, " T")] = strpbrk(text, " T") == nullptr ? '\0' : 'T';
    if (!status_is_ok(date_parse(text, &ms, nullptr))) {
        struct status s = date_parse(cell(t, column), &ms, msg);
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "%s", t->format->columns[column]);
        }
    }
    *out_s = (double)ms / 1000;
    return status_ok();
}

static void lower(char *text)
{
    for (; *text != '\0'; text++) {
        *text = (char)tolower((unsigned char)*text);
    }
}

/* Joins an application and its function. Azure names both by hashes, which are too long. */
static void name_join(const char *app, const char *function, char out[NAME_BYTES_MAX + 1])
{
    int part = strlen(app) + strlen(function) < NAME_BYTES_MAX ? NAME_BYTES_MAX : HASH_PREFIX_BYTES;
    (void)snprintf(out, NAME_BYTES_MAX + 1, "%.*s%s%.*s", part, app, app[0] == '\0' ? "" : "-",
                   part, function);
    lower(out);
}

/* Makes a function's name of any text but an empty one. If more than its case must change, a hash
 * (FNV-1a) keeps it apart from similar texts. */
static void name_make(const char *text, char out[NAME_BYTES_MAX + 1])
{
    enum { STEM_BYTES_MAX = NAME_BYTES_MAX - sizeof "-01234567" };
    struct name valid;
    text = qname_strip_default(text);
    (void)snprintf(out, NAME_BYTES_MAX + 1, "%s", text);
    lower(out);
    const char *name = qname_strip_default(out);
    if (strlen(out) == strlen(text) &&
        (text[0] == '\0' || status_is_ok(qname_parse("", name, strlen(name), &valid, nullptr)))) {
        return;
    }
    uint32_t hash = 2166136261U;
    size_t size = 0;
    for (const char *at = text; *at != '\0'; at++) {
        const int c = tolower((unsigned char)*at);
        hash = (hash ^ (uint32_t)c) * 16777619U;
        if (size < STEM_BYTES_MAX && (isalnum(c) || (size > 0 && out[size - 1] != '-'))) {
            out[size++] = (char)(isalnum(c) ? c : '-');
        }
    }
    (void)snprintf(out + size, NAME_BYTES_MAX + 1 - size, "%s%08x",
                   size > 0 && out[size - 1] != '-' ? "-" : "", hash);
}

/* A trace records what was served, so no limit of the manifest refuses a call. */
static struct status function_add(struct trace *t, const char *name, struct workload_function **out,
                                  struct errmsg *msg)
{
    TRY(workload_function_add(t->workload, name, t->lines->place, out, msg));
    struct function_keys *k = &(*out)->keys;
    memcpy(k->idle, "auto", sizeof "auto");
    k->cpu = 500;
    k->max = 10000;
    k->queue = 100000;
    k->timeout = WORKLOAD_LENGTH_MS_MAX;
    k->memory = t->format->memory;
    k->gpus = t->format->gpus;
    k->slots = t->format->slots;
    k->start = t->format->start;
    return status_ok();
}

static struct status call_add(struct trace *t, const char *name, struct traced_call call,
                              struct errmsg *msg)
{
    struct workload_function *f = workload_function_find(t->workload, qname_strip_default(name));
    if (f == nullptr || f->index < t->first_function) {
        TRY(function_add(t, name, &f, msg));
    }
    if (t->workload->traced_count++ == TRACE_CALLS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d invocations", TRACE_CALLS_MAX);
    }
    f->traced =
        mem_must(mem_grow(f->traced, f->traced_count, &f->traced_capacity, sizeof *f->traced));
    f->traced[f->traced_count++] = call;
    t->first_s = fmin(t->first_s, call.at_s);
    t->last_s = fmax(t->last_s, call.at_s + call.length_s);
    if (t->last_s - t->first_s > WORKLOAD_SECONDS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the trace spans more than %d days",
                           WORKLOAD_SECONDS_MAX / (24 * 3600));
    }
    return status_ok();
}

static struct status row_plain(struct trace *t, struct errmsg *msg)
{
    char name[NAME_BYTES_MAX + 1];
    struct traced_call call = {};
    if (strcmp(cell(t, 0), "Total") == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "delete the row of totals, or write total if that is a function");
    }
    TRY(strchr(cell(t, 1), ':') != nullptr ? stamp(t, 1, &call.at_s, msg)
                                           : number(t, 1, TIME_S_MAX, &call.at_s, msg));
    TRY(number(t, 2, LENGTH_S_MAX, &call.length_s, msg));
    name_make(cell(t, 0), name);
    return call_add(t, name, call, msg);
}

static struct status row_azure_2021(struct trace *t, struct errmsg *msg)
{
    char name[NAME_BYTES_MAX + 1];
    double end_s, length_s;
    TRY(number(t, 2, TIME_S_MAX, &end_s, msg));
    TRY(number(t, 3, LENGTH_S_MAX, &length_s, msg));
    name_join(cell(t, 0), cell(t, 1), name);
    return call_add(t, name, (struct traced_call){end_s - length_s, length_s}, msg);
}

static struct status row_azure_llm(struct trace *t, struct errmsg *msg)
{
    double at_s = 0, read, written;
    TRY(stamp(t, 0, &at_s, msg));
    TRY(number(t, 1, TOKENS_MAX, &read, msg));
    TRY(number(t, 2, TOKENS_MAX, &written, msg));
    return call_add(
        t, "llm", (struct traced_call){at_s, read * TOKEN_READ_S + written * TOKEN_WRITTEN_S}, msg);
}

/* Each base model is a function. A request that never reached a model is skipped. */
static struct status row_alibaba(struct trace *t, struct errmsg *msg)
{
    char name[NAME_BYTES_MAX + 1];
    struct traced_call call = {};
    if (cell(t, 1)[0] == '\0' || cell(t, 2)[0] == '\0') {
        return status_ok();
    }
    TRY(stamp(t, 0, &call.at_s, msg));
    TRY(number(t, 1, LENGTH_S_MAX, &call.length_s, msg));
    name_join("", cell(t, 2), name);
    return call_add(t, name, call, msg);
}

/* The minutes follow the column Trigger. A function has a row for each of its triggers. */
static struct status row_azure_minutes(struct trace *t, struct errmsg *msg)
{
    char name[NAME_BYTES_MAX + 1];
    size_t first = t->columns[2] + 1;
    if (first == t->columns_count) {
        return status_fail(msg, STATUS_INVALID, "no column of minutes follows Trigger");
    }
    name_join(cell(t, 0), cell(t, 1), name);
    struct workload_function *f = workload_function_find(t->workload, qname_strip_default(name));
    if (f == nullptr || f->index < t->first_function) {
        TRY(function_add(t, name, &f, msg));
        f->timer = true;
        f->minutes_count = t->columns_count - first;
        f->minutes = mem_must(mem_zalloc(f->minutes_count, sizeof *f->minutes));
    }
    f->timer = f->timer && strcasecmp(cell(t, 2), "timer") == 0;
    for (size_t i = 0; i < f->minutes_count; i++) {
        double count;
        TRY(workload_number("invocations in a minute", t->cells[first + i], 0,
                            TRACE_CALLS_PER_MINUTE_MAX - f->minutes[i], &count, msg));
        f->minutes[i] += (uint32_t)count;
    }
    t->workload->traced_seconds = fmax(t->workload->traced_seconds, 60 * (double)f->minutes_count);
    return status_ok();
}

/* Finds the function that a row of durations or memory describes; NULL: it is not played. */
static struct status described(const struct trace *t, struct workload_function **out,
                               struct errmsg *msg)
{
    char name[NAME_BYTES_MAX + 1];
    name_join(cell(t, 0), cell(t, 1), name);
    *out = workload_function_find(t->workload, name);
    if (t->workload->traced_seconds == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "this file only describes functions: name the trace's "
                           "invocations.csv first");
    }
    return status_ok();
}

static struct status row_azure_durations(struct trace *t, struct errmsg *msg)
{
    struct workload_function *f;
    TRY(described(t, &f, msg));
    for (size_t i = 0; f != nullptr && i < WORKLOAD_PERCENTILES; i++) {
        TRY(number(t, 2 + i, WORKLOAD_LENGTH_MS_MAX, &f->percentiles_ms[i], msg));
        f->has_percentiles = true;
    }
    return status_ok();
}

static struct status row_azure_memory(struct trace *t, struct errmsg *msg)
{
    enum { MIB_MIN = 4, MIB_MAX = 1 << 24 };
    struct workload_function *f;
    double mib;
    TRY(described(t, &f, msg));
    if (f != nullptr) {
        TRY(number(t, 2, MIB_MAX, &mib, msg));
        f->keys.memory = fmax(MIB_MIN, round(mib));
    }
    return status_ok();
}

#define SMALL .memory = 256, .slots = 1, .start = 500
#define MODEL .memory = 16384, .gpus = 1, .start = 20000
static const struct format formats[] = {
    {{"function", "time", "duration"}, row_plain, SMALL},
    {{"app", "func", "end_timestamp", "duration"}, row_azure_2021, SMALL},
    {{"TIMESTAMP", "ContextTokens", "GeneratedTokens"}, row_azure_llm, MODEL, .slots = 32},
    {{"gmt_create", "exec_time_seconds", "checkpoint_model_version_id"},
     row_alibaba,
     MODEL,
     .slots = 1},
    {{"HashApp", "HashFunction", "Trigger"}, row_azure_minutes, SMALL},
    {{"HashApp", "HashFunction", "percentile_Average_0", "percentile_Average_1",
      "percentile_Average_25", "percentile_Average_50", "percentile_Average_75",
      "percentile_Average_99", "percentile_Average_100"},
     row_azure_durations,
     SMALL},
    {{"HashApp", "HashFunction", "AverageAllocatedMb"}, row_azure_memory, SMALL},
};

static bool columns_find(struct trace *t, const struct format *format)
{
    for (size_t i = 0; format->columns[i] != nullptr; i++) {
        size_t at = 0;
        while (at < t->cells_count && strcasecmp(t->cells[at], format->columns[i]) != 0) {
            at++;
        }
        if (at == t->cells_count) {
            return false;
        }
        t->columns[i] = at;
    }
    return true;
}

/* The comma or semicolon that follows the line's first word, or NUL. */
static char separator_after_word(const char *line)
{
    line += strspn(line, " \t");
    line += strcspn(line, " \t,;");
    line += strspn(line, " \t");
    return (char)(*line == ',' || *line == ';' ? *line : '\0');
}

static bool is_column(const char *text, size_t size)
{
    for (size_t i = 0; i < countof(formats); i++) {
        for (const char *const *column = formats[i].columns; *column != nullptr; column++) {
            if (strlen(*column) == size && strncasecmp(text, *column, size) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* A workload file may have tabs too, but its lines do not name two columns. */
bool traces_is_header(const char *line)
{
    static const char between[] = " \t,;\"";
    size_t columns = 0;
    for (const char *at = line; *at != '\0' && *at != '#'; at += strspn(at, between)) {
        const size_t size = strcspn(at, " \t,;\"#");
        columns += is_column(at, size);
        at += size;
    }
    return columns >= 2 || separator_after_word(line) != '\0';
}

static struct status header_read(struct trace *t, struct errmsg *msg)
{
    /* Exports for Excel may name their separator in a line of its own. */
    if (strcmp(t->lines->text, "sep=;") == 0 || strcmp(t->lines->text, "sep=,") == 0) {
        TRY(workload_lines_next(t->lines, msg));
    }
    const char *line = t->lines->text;
    if (line == nullptr) {
        return status_fail(msg, STATUS_INVALID, "the trace has no header");
    }
    t->separator = separator_after_word(line);
    if (t->separator == '\0') {
        t->separator = line[strcspn(line, ",;\t")];
    }
    TRY(cells_split(t, msg));
    t->columns_count = t->cells_count;
    for (size_t i = 0; i < countof(formats); i++) {
        if (columns_find(t, &formats[i])) {
            t->format = &formats[i];
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID,
                       "not the header of an invocation trace; a trace of your own needs the "
                       "columns function,time,duration, between commas, semicolons or tabs");
}

/* The replay begins with the file's first invocation. */
static void times_shift(const struct trace *t)
{
    enum { TAIL_S = 60 }; /* for the last invocation's start and wait */
    struct workload *w = t->workload;
    for (size_t i = t->first_function; i < w->functions_count; i++) {
        for (size_t k = 0; k < w->functions[i]->traced_count; k++) {
            w->functions[i]->traced[k].at_s -= t->first_s;
        }
    }
    if (t->first_s <= t->last_s) {
        w->traced_seconds = fmax(w->traced_seconds, t->last_s - t->first_s + TAIL_S);
    }
}

struct status traces_read(struct workload *w, struct workload_lines *lines, struct errmsg *msg)
{
    struct trace t = {.workload = w,
                      .lines = lines,
                      .first_function = w->functions_count,
                      .first_s = INFINITY,
                      .last_s = -INFINITY};
    TRY(header_read(&t, msg));
    TRY(workload_lines_next(lines, msg));
    if (lines->text == nullptr) {
        return status_fail(msg, STATUS_INVALID, "the trace has a header and no rows");
    }
    while (lines->text != nullptr) {
        TRY(cells_split(&t, msg));
        if (t.cells_count != t.columns_count || t.quoted) {
            return status_fail(msg, STATUS_INVALID, "the row has %zu columns, and the header %zu%s",
                               t.cells_count, t.columns_count,
                               t.quoted ? "; a quoted cell must end on its line" : "");
        }
        TRY(t.format->row(&t, msg));
        TRY(workload_lines_next(lines, msg));
    }
    times_shift(&t);
    return status_ok();
}
