/* A report as plain text. */
#include "cli/exercise/report_forms.h"

#include "cli/common/cli.h"
#include "cli/exercise/workload.h"

#include <string.h>

enum { LINE_WIDTH = 100 };

/* Breaks the report's own sentences at spaces. */
static void paragraph_print(FILE *to, const char *text)
{
    while (*text != '\0') {
        size_t size = strlen(text);
        const char *space = size > LINE_WIDTH ? memrchr(text, ' ', LINE_WIDTH) : nullptr;
        size = space != nullptr ? (size_t)(space - text) : size;
        (void)fprintf(to, "  %.*s\n", (int)size, text);
        text += size + (space != nullptr);
    }
}

static void row_print(FILE *to, const char *const *cells, const size_t *widths)
{
    size_t pad = 0;
    for (size_t i = 0; i < REPORT_COLUMNS_MAX && cells[i] != nullptr; i++) {
        if (cells[i][0] != '\0') {
            (void)fprintf(to, "%*s", (int)pad + 2, "");
            output_text(to, cells[i]);
        }
        pad = cells[i][0] != '\0' ? widths[i] - strlen(cells[i]) : pad + widths[i] + 2;
    }
    (void)fputc('\n', to);
}

static void widths_fit(size_t *widths, const char *const *cells)
{
    for (size_t i = 0; i < REPORT_COLUMNS_MAX && cells[i] != nullptr; i++) {
        widths[i] = strlen(cells[i]) > widths[i] ? strlen(cells[i]) : widths[i];
    }
}

static void table_print(FILE *to, const struct report_table *t)
{
    size_t widths[REPORT_COLUMNS_MAX] = {};
    widths_fit(widths, t->headings);
    for (size_t i = 0; i < t->count; i++) {
        widths_fit(widths, t->rows[i].cells);
    }
    (void)fprintf(to, "\n%s\n", t->title);
    if (t->headings[0] != nullptr) {
        row_print(to, t->headings, widths);
    }
    for (size_t i = 0; i < t->count; i++) {
        row_print(to, t->rows[i].cells, widths);
    }
}

static void verdict_print(FILE *to, const struct exercise_trial *t)
{
    (void)fprintf(to, "%s: %s%s", t->exercise->name, workload_verdict_name(t),
                  t->why[0] != '\0' ? ": " : "");
    output_text(to, t->why);
    (void)fputc('\n', to);
}

void report_text(const struct report *r, FILE *to)
{
    verdict_print(to, r->trial);
    for (size_t i = 0; i < REPORT_PARTS; i++) {
        const struct report_table *t = &r->tables[i];
        if (t->count > 0) {
            table_print(to, t);
            paragraph_print(to, t->caption != nullptr ? t->caption : "");
        }
    }
}

void report_summary(const struct report *r, FILE *to)
{
    for (size_t i = REPORT_WORKLOAD; i <= REPORT_LIMITS; i++) {
        if (r->tables[i].count > 0) {
            table_print(to, &r->tables[i]);
        }
    }
    (void)fputc('\n', to);
    verdict_print(to, r->trial);
}
