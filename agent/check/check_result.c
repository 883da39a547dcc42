#include "agent/check/check_result.h"

#include "agent/check/program/check_program.h"

#include <stdio.h>
#include <string.h>

/* newline: what a newline becomes. */
static void printable(char *out, size_t out_size, struct bytes text, char newline)
{
    const size_t size = text.size < out_size ? text.size : out_size - 1;
    for (size_t i = 0; i < size; i++) {
        const uint8_t c = text.data[i];
        out[i] = c == '\n' ? newline : c >= ' ' && c <= '~' ? (char)c : '?';
    }
    out[size] = '\0';
}

void check_result_set(struct check_result *r, bool passed, const char *line)
{
    const char *mark = strstr(line, CHECK_FIX);
    const char *fix = mark != nullptr ? mark + strlen(CHECK_FIX) : "";
    r->passed = passed;
    printable(r->text, sizeof r->text,
              bytes_of(line, mark != nullptr ? (size_t)(mark - line) : strlen(line)), ' ');
    printable(r->fix, sizeof r->fix, bytes_of(fix, strlen(fix)), ' ');
}

void check_result_set_log(struct check_result *r, struct bytes output)
{
    while (output.size > 0 && output.data[output.size - 1] == '\n') {
        output.size--;
    }
    if (output.size >= sizeof r->log) {
        output = bytes_of(output.data + output.size - (sizeof r->log - 1), sizeof r->log - 1);
    }
    printable(r->log, sizeof r->log, output, '\n');
}

void check_result_from_log(struct check_result *r, bool passed)
{
    const char *newline = strrchr(r->log, '\n');
    check_result_set(r, passed, newline != nullptr ? newline + 1 : r->log);
}

void check_result_abort(struct check_result *r, const char *what)
{
    const char *call = nullptr;
    for (const char *at = r->log; (at = strstr(at, CHECK_CALLING)) != nullptr; at = call) {
        call = at + strlen(CHECK_CALLING);
    }
    check_result_set(r, false, what);
    if (call != nullptr) {
        char text[CHECK_TEXT_BYTES];
        (void)snprintf(text, sizeof text, "%.400s, at %.*s", r->text, (int)strcspn(call, "\n"),
                       call);
        memcpy(r->text, text, sizeof text);
    }
}

void check_result_suggest(struct check_result *r, const char *fix)
{
    if (!r->passed && r->fix[0] == '\0') {
        (void)snprintf(r->fix, sizeof r->fix, "%s", fix);
    }
}
