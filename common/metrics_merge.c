#include "common/metrics_merge.h"

#include "common/hash.h"
#include "common/ids.h"
#include "common/mem.h"
#include "common/metrics.h"
#include "common/utf8.h"

#include <math.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_BYTES_MAX = 4096, LABELS_BYTES = 2 * NAME_BYTES_MAX + 32 };

#define DIGITS "0123456789"

struct merged_family {
    char name[METRICS_NAME_BYTES_MAX + 1];
    struct buffer text;
    UT_hash_handle hh;
};

/* One pass over a text. The first only judges and measures, the second writes. */
struct pass {
    struct metrics_merge *merge;
    bool writes;
    bool agent;
    char labels[LABELS_BYTES];
    size_t labels_size;
    size_t bytes;                          /* that the merge grows by */
    char name[METRICS_NAME_BYTES_MAX + 1]; /* of the family that is being read */
    bool typed, histogram;
    bool dropped;                 /* the role may not tell it */
    bool first;                   /* no text before had this family */
    struct merged_family *family; /* while writing */
};

/* ---- Whose a family is ---- */

/* By the beginning of the name; the first row that fits counts. */
static const struct {
    const char *begin;
    bool agent, scheduler;
} owners[] = {
    {"skep_agent_", true, false},        {"skep_node_", true, false},
    {"skep_gpu_", true, false},          {"skep_link_dialled_", true, false},
    {"skep_link_frames_", true, false},  {"skep_link_accepted_", false, true},
    {"skep_link_refused_", false, true}, {"skep_link_", true, true},
    {"skep_metrics_", true, true},       {"skep_certificate_", true, true},
    {"skep_build_info", true, true},     {"", false, true},
};

static bool may_tell(bool agent, const char *name)
{
    size_t i = 0;
    while (strncmp(name, owners[i].begin, strlen(owners[i].begin)) != 0) {
        i++;
    }
    return agent ? owners[i].agent : owners[i].scheduler;
}

/* ---- The grammar ---- */

static bool skip(const char **at, const char *word)
{
    size_t size = strlen(word);
    bool found = strncmp(*at, word, size) == 0;
    *at += found ? size : 0;
    return found;
}

static size_t word_size(const char *at)
{
    size_t size = 0;
    while ((at[size] >= 'a' && at[size] <= 'z') || (at[size] >= 'A' && at[size] <= 'Z') ||
           at[size] == '_' || (size > 0 && at[size] >= '0' && at[size] <= '9')) {
        size++;
    }
    return size;
}

/* Goes over UTF-8 with escapes, up to `end`: a quotation mark, or NUL for a help text. */
static bool skip_text(const char **text, char end)
{
    const char *at = *text;
    while (*at != end) {
        size_t size = (unsigned char)*at < 0x80 ? *at != '\0' : utf8_size(at);
        if (*at == '\\') {
            size = at[1] == '\\' || at[1] == 'n' || (at[1] == '"' && end == '"') ? 2 : 0;
        }
        if (size == 0) {
            return false;
        }
        at += size;
    }
    *text = at;
    return true;
}

static bool number_valid(const char *at, size_t size)
{
    if (size > 0 && size <= 20 && strspn(at, DIGITS) == size) {
        return true;
    }
    if (size > 0 && strspn(at, DIGITS "+-.e") == size) {
        char *end;
        return isfinite(strtod(at, &end)) && end == at + size;
    }
    const struct bytes word = bytes_of(at, size);
    return bytes_equal(word, bytes_of("NaN", 3)) || bytes_equal(word, bytes_of("+Inf", 4)) ||
           bytes_equal(word, bytes_of("-Inf", 4));
}

/* From behind "{" to behind "}". No name stands twice, nor is one of those that the merge adds. */
static bool skip_labels(const char **at)
{
    struct bytes names[2 + METRICS_LABELS_MAX + 1] = {bytes_of("daemon", 6), bytes_of("role", 4)};
    size_t count = 2;
    do {
        const struct bytes name = bytes_of(*at, word_size(*at));
        bool known = count == countof(names);
        for (size_t i = 0; i < count; i++) {
            known = known || bytes_equal(names[i], name);
        }
        if (known || name.size == 0 || strncmp(*at, "__", 2) == 0) {
            return false;
        }
        names[count++] = name;
        *at += name.size;
        if (!skip(at, "=\"")) {
            return false;
        }
        const char *value = *at;
        if (!skip_text(at, '"') ||
            (bytes_equal(name, bytes_of("le", 2)) && !number_valid(value, (size_t)(*at - value)))) {
            return false;
        }
        ++*at;
    } while (skip(at, ","));
    return skip(at, "}");
}

/* ---- Lines ---- */

static void emit(struct pass *p, const char *text, size_t size)
{
    if (p->dropped) {
        return;
    }
    p->bytes += size;
    if (p->writes && !p->merge->broken) {
        p->merge->broken = !status_is_ok(buffer_append(&p->family->text, text, size));
    }
}

static void emit_rest(struct pass *p, const char *text)
{
    emit(p, text, strlen(text));
    emit(p, "\n", 1);
}

static void family_begin(struct pass *p)
{
    HASH_FIND_STR(p->merge->families, p->name, p->family);
    p->first = p->family == nullptr;
    p->typed = false;
    p->dropped = !may_tell(p->agent, p->name);
    if (!p->first || !p->writes || p->dropped) {
        return;
    }
    p->family = mem_zalloc(1, sizeof *p->family);
    if (p->family == nullptr) {
        p->merge->broken = true;
        return;
    }
    memcpy(p->family->name, p->name, sizeof p->name);
    HASH_ADD_STR(p->merge->families, name, p->family);
}

/* Each of these returns what is wrong with the line, or NULL. */
static const char *read_help(struct pass *p, const char *line, const char *at)
{
    size_t size = word_size(at);
    if (p->name[0] != '\0' && !p->typed) {
        return "TYPE is missing before it";
    }
    /* The leader and skep-web add families of their own to the result. */
    const char *name = at;
    if (size > METRICS_NAME_BYTES_MAX || !skip(&name, "skep_") || skip(&name, "daemon") ||
        skip(&name, "web_")) {
        return "no daemon has a metric of this name";
    }
    memcpy(p->name, at, size);
    p->name[size] = '\0';
    at += size;
    if (!skip(&at, " ") || !skip_text(&at, '\0')) {
        return "the help is not valid text";
    }
    family_begin(p);
    if (p->first) {
        emit_rest(p, line);
    }
    return nullptr;
}

static const char *read_type(struct pass *p, const char *line, const char *at)
{
    if (p->name[0] == '\0' || p->typed || !skip(&at, p->name) || !skip(&at, " ")) {
        return "TYPE does not follow its HELP";
    }
    p->histogram = strcmp(at, "histogram") == 0;
    if (!p->histogram && strcmp(at, "counter") != 0 && strcmp(at, "gauge") != 0) {
        return "no such type";
    }
    p->typed = true;
    if (p->first) {
        emit_rest(p, line);
    }
    return nullptr;
}

static const char *read_sample(struct pass *p, const char *line)
{
    const char *at = line;
    if (!p->typed || !skip(&at, p->name) ||
        (p->histogram && !skip(&at, "_bucket") && !skip(&at, "_sum") && !skip(&at, "_count"))) {
        return "it is not of the family above it";
    }
    const char *name_end = at;
    bool labelled = skip(&at, "{");
    if (labelled && !skip_labels(&at)) {
        return "its labels are invalid";
    }
    if (!skip(&at, " ") || !number_valid(at, strlen(at))) {
        return "it does not end in a number";
    }
    emit(p, line, (size_t)(name_end - line));
    emit(p, p->labels, p->labels_size);
    emit(p, labelled ? "," : "}", 1);
    emit_rest(p, name_end + labelled);
    return nullptr;
}

static const char *read_line(struct pass *p, const uint8_t *data, size_t size)
{
    char line[LINE_BYTES_MAX + 1];
    if (size > LINE_BYTES_MAX || memchr(data, '\0', size) != nullptr) {
        return "it is too long, or not valid text";
    }
    memcpy(line, data, size);
    line[size] = '\0';
    const char *at = line;
    return skip(&at, "# HELP ")   ? read_help(p, line, at)
           : skip(&at, "# TYPE ") ? read_type(p, line, at)
                                  : read_sample(p, line);
}

static struct status pass_run(struct pass *p, struct bytes text, struct errmsg *msg)
{
    for (size_t at = 0, number = 1; at < text.size; number++) {
        const uint8_t *end = memchr(text.data + at, '\n', text.size - at);
        size_t size = end == nullptr ? 0 : (size_t)(end - text.data) - at;
        const char *wrong =
            end == nullptr ? "it has no final newline" : read_line(p, text.data + at, size);
        if (wrong != nullptr) {
            return status_fail(msg, STATUS_INVALID, "line %zu: %s", number, wrong);
        }
        at += size + 1;
    }
    return p->name[0] == '\0' || p->typed
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the last family has no TYPE");
}

/* ---- The whole ---- */

struct status metrics_merge_add(struct metrics_merge *m, const char *daemon, const char *role,
                                struct bytes text, struct errmsg *msg)
{
    struct pass judging = {.merge = m, .agent = strcmp(role, "scheduler") != 0};
    (void)snprintf(judging.labels, sizeof judging.labels, "{daemon=\"%s\",role=\"%s\"", daemon,
                   role);
    judging.labels_size = strlen(judging.labels);
    struct pass writing = judging;
    writing.writes = true;
    TRY(pass_run(&judging, text, msg));
    if (judging.bytes > m->bytes_max - m->bytes) {
        return status_fail(msg, STATUS_LIMIT, "all texts together are over %zu bytes",
                           m->bytes_max);
    }
    TRY(pass_run(&writing, text, msg));
    m->bytes += writing.bytes;
    return m->broken ? status_fail(msg, STATUS_NOMEM, "out of memory") : status_ok();
}

struct status metrics_merge_print(const struct metrics_merge *m, struct buffer *out)
{
    if (m->broken) {
        return status_of(STATUS_NOMEM);
    }
    TRY(buffer_reserve(out, m->bytes));
    for (const struct merged_family *f = m->families; f != nullptr; f = f->hh.next) {
        TRY(buffer_append(out, f->text.data, f->text.size));
    }
    return status_ok();
}

void metrics_merge_close(struct metrics_merge *m)
{
    struct merged_family *f = m->families;
    HASH_CLEAR(hh, m->families);
    while (f != nullptr) {
        struct merged_family *next = f->hh.next;
        buffer_close(&f->text);
        mem_free(f);
        f = next;
    }
    *m = (struct metrics_merge){.bytes_max = m->bytes_max};
}
