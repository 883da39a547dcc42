#include "simulations/replay/sheet.h"

#include "common/check.h"
#include "common/mem.h"

#include <stdarg.h>
#include <string.h>

void sheet_add(struct sheet *s, const char *format, ...)
{
    char text[SHEET_CELL_BYTES];
    va_list values;
    va_start(values, format);
    (void)vsnprintf(text, sizeof text, format, values);
    va_end(values);
    s->cells = mem_must(mem_grow(s->cells, s->cells_count, &s->cells_capacity, sizeof *s->cells));
    s->cells[s->cells_count++] = mem_must(mem_strdup(text));
}

void sheet_header(struct sheet *s, size_t names_count, const char *columns)
{
    while (*columns != '\0') {
        size_t size = strcspn(columns, " ");
        sheet_add(s, "%.*s", (int)size, columns);
        columns += size + (columns[size] == ' ');
    }
    s->columns_count = s->cells_count;
    s->names_count = names_count;
}

void sheet_close(struct sheet *s)
{
    for (size_t i = 0; i < s->cells_count; i++) {
        mem_free(s->cells[i]);
    }
    mem_free(s->cells);
    *s = (struct sheet){};
}

void sheet_write_text(const struct sheet *s, FILE *out)
{
    int widths[SHEET_COLUMNS_MAX] = {};
    CHECK(s->columns_count <= SHEET_COLUMNS_MAX);
    for (size_t i = 0; i < s->cells_count; i++) {
        int *width = &widths[i % s->columns_count], size = (int)strlen(s->cells[i]);
        *width = size > *width ? size : *width;
    }
    for (size_t i = 0; i < s->cells_count; i++) {
        size_t column = i % s->columns_count;
        (void)fprintf(out, "%*s%s", column < s->names_count ? -widths[column] : widths[column],
                      s->cells[i], column + 1 == s->columns_count ? "\n" : "  ");
    }
}

void sheet_write_csv(const struct sheet *s, FILE *out)
{
    for (size_t i = 0; i < s->cells_count; i++) {
        (void)fprintf(out, "%s%c", strcmp(s->cells[i], "-") == 0 ? "" : s->cells[i],
                      (i + 1) % s->columns_count == 0 ? '\n' : ',');
    }
}

void sheet_write_html(const struct sheet *s, FILE *out)
{
    (void)fputs("<div class=table><table>\n", out);
    for (size_t i = 0; i < s->cells_count; i++) {
        size_t column = i % s->columns_count;
        const char *tag = i < s->columns_count ? "th" : "td";
        const char *style = column < s->names_count              ? " class=name"
                            : strcmp(s->cells[i], "MISSED") == 0 ? " class=missed"
                                                                 : "";
        (void)fprintf(out, "%s<%s%s>%s</%s>%s", column == 0 ? "<tr>" : "", tag, style, s->cells[i],
                      tag, column + 1 == s->columns_count ? "</tr>\n" : "");
    }
    (void)fputs("</table></div>\n", out);
}
