#include "cli/image/tool_output.h"

#include "agent/cell/common/logmask.h"
#include "cli/image/meter.h"
#include "common/clock.h"
#include "common/mem.h"

#include <ctype.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static const char cut_note[] = "skep: the start of this output is left out; --verbose shows it";

struct hidden_value {
    struct hidden_value *next;
    size_t size;
    uint8_t data[];
};

/* A mask holds few values, so the output passes through a chain of masks. Longer values come first,
 * since a value is no longer found once a part of it is masked. */
struct mask_link {
    struct logmask mask;
    struct mask_link *next;
    struct tool_output *output;
};

static bool shows_all;
static struct hidden_value *hidden; /* the longest first */
static struct mask_link *masks;     /* made from `hidden` when a tool begins */

void tool_output_set_verbose(bool verbose)
{
    shows_all = verbose;
}

bool tool_output_is_verbose(void)
{
    return shows_all;
}

void tool_output_hide(struct bytes secret)
{
    secret.size = secret.size < LOGMASK_VALUE_BYTES_MAX ? secret.size : LOGMASK_VALUE_BYTES_MAX;
    if (secret.size < LOGMASK_VALUE_BYTES_MIN) {
        return;
    }
    struct hidden_value **at = &hidden;
    while (*at != nullptr && (*at)->size > secret.size) {
        at = &(*at)->next;
    }
    struct hidden_value *v = mem_must(mem_zalloc(1, sizeof *v + secret.size));
    v->next = *at;
    v->size = secret.size;
    memcpy(v->data, secret.data, secret.size);
    *at = v;
}

bool tool_output_is_unchanged(void)
{
    return shows_all && hidden == nullptr;
}

/* ---- Lines ---- */

static bool is_for_the_user(const char *line)
{
    static const char *const starts[] = {"warning: ", "note: ", "packages.", "skep: "};
    for (size_t i = 0; i < countof(starts); i++) {
        if (strncmp(line, starts[i], strlen(starts[i])) == 0) {
            return true;
        }
    }
    return false;
}

/* Gives the meter the line without its indentation, colors and other control sequences. An empty
 * line leaves the earlier line there. */
static void detail_set(const char *line)
{
    char plain[TOOL_OUTPUT_LINE_BYTES_MAX + 1];
    size_t size = 0;
    for (const char *at = line; *at != '\0'; at++) {
        if (at[0] == '\033' && at[1] == '[') {
            at += 2 + strspn(at + 2, "0123456789;?");
            at -= *at == '\0';
        } else if (*at == ' ' || *at == '\t') {
            plain[size] = ' ';
            size += size > 0;
        } else if (isascii(*at) && isprint((unsigned char)*at)) {
            plain[size++] = *at;
        }
    }
    plain[size] = '\0';
    if (size > 0) {
        meter_detail(plain);
    }
}

static void held_append(struct tool_output *o, struct bytes text)
{
    if (o->held.size + text.size > TOOL_OUTPUT_BYTES_MAX) {
        buffer_consume(&o->held, o->held.size / 2);
        o->is_cut = true;
    }
    if (!status_is_ok(buffer_append(&o->held, text.data, text.size))) {
        o->is_cut = true;
    }
}

/* end: the newline or carriage return, or nothing where a long line continues. */
static void line_finish(struct tool_output *o, struct bytes end)
{
    o->line[o->line_size] = '\0';
    if (o->kind == TOOL_OF_SKEP && end.size > 0 && is_for_the_user(o->line)) {
        meter_interject(o->line, o->line_size);
    } else {
        detail_set(o->line);
        held_append(o, bytes_of(o->line, o->line_size));
        held_append(o, end);
    }
    o->line_size = 0;
}

static void text_show(struct tool_output *o, struct bytes text)
{
    if (text.size > 0) {
        (void)fwrite(text.data, 1, text.size, stderr);
        o->line_open = text.data[text.size - 1] != '\n';
    }
}

/* A progress bar, which has only carriage returns, stays held until its line ends. */
static void slow_lines_show(struct tool_output *o)
{
    static const char slow_note[] = "skep: this step is slow, so its output follows";
    const uint8_t *last = o->held.size > 0 ? memrchr(o->held.data, '\n', o->held.size) : nullptr;
    if (last == nullptr) {
        return;
    }
    if (!o->is_slow) {
        meter_interject(slow_note, strlen(slow_note));
    }
    if (o->is_cut) {
        meter_interject(cut_note, strlen(cut_note));
    }
    o->is_slow = true;
    o->is_cut = false;
    const size_t size = (size_t)(last - o->held.data);
    meter_interject(o->held.data, size);
    buffer_consume(&o->held, size + 1);
}

/* ---- A tool ---- */

static void masks_make(struct tool_output *o)
{
    struct mask_link **at = &masks;
    for (const struct hidden_value *v = hidden; v != nullptr; v = v->next) {
        if (*at != nullptr && (*at)->mask.count == LOGMASK_VALUES_MAX) {
            at = &(*at)->next;
        }
        if (*at == nullptr) {
            *at = mem_must(mem_zalloc(1, sizeof **at));
            (*at)->output = o;
        }
        const struct status added = logmask_add(&(*at)->mask, bytes_of(v->data, v->size));
        (void)mem_must(status_is_ok(added) ? *at : nullptr);
    }
}

void tool_output_begin(struct tool_output *o, enum tool_kind kind, const char *subject,
                       const char *activity)
{
    const uint64_t slow_s = kind == TOOL_OF_USER ? TOOL_OF_USER_SLOW_S : TOOL_OF_SKEP_SLOW_S;
    *o = (struct tool_output){.kind = kind,
                              .slow_at_us = clock_now_us(clock_real()) + slow_s * 1000000};
    masks_make(o);
    if (!shows_all) {
        meter_begin(subject, activity, 0);
    }
}

static void masked_take(void *data, struct bytes text)
{
    struct tool_output *o = data;
    if (shows_all) {
        text_show(o, text);
        return;
    }
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '\n' || text.data[i] == '\r') {
            line_finish(o, bytes_of(&text.data[i], 1));
            continue;
        }
        if (o->line_size == TOOL_OUTPUT_LINE_BYTES_MAX) {
            line_finish(o, bytes_of("", 0));
        }
        o->line[o->line_size++] = (char)text.data[i];
    }
}

static void link_pass(void *data, struct bytes text)
{
    const struct mask_link *from = data;
    if (from->next != nullptr) {
        (void)logmask_write(&from->next->mask, text, link_pass, from->next);
    } else {
        masked_take(from->output, text);
    }
}

static void masks_end(void)
{
    while (masks != nullptr) {
        struct mask_link *first = masks;
        logmask_end(&first->mask, link_pass, first);
        masks = first->next;
        logmask_close(&first->mask);
        mem_free(first);
    }
}

void tool_output_write(struct tool_output *o, struct bytes text)
{
    link_pass(&(struct mask_link){.next = masks, .output = o}, text);
    if (shows_all) {
        return;
    }
    o->line[o->line_size] = '\0';
    detail_set(o->line); /* A tool that hangs may be asking a question. */
    if (clock_now_us(clock_real()) >= o->slow_at_us) {
        slow_lines_show(o);
    }
}

void tool_output_end(struct tool_output *o, bool failed)
{
    masks_end();
    meter_end();
    if (o->line_size > 0) {
        line_finish(o, bytes_of("\n", 1));
    }
    const bool shows = failed || o->is_slow;
    if (shows && o->is_cut) {
        (void)fprintf(stderr, "%s\n", cut_note);
    }
    if (shows) {
        text_show(o, bytes_of(o->held.data, o->held.size));
    }
    if (o->line_open) {
        (void)fputc('\n', stderr);
    }
    buffer_close(&o->held);
}
