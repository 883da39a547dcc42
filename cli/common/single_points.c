#include "cli/common/single_points.h"

#include "cli/client/health.h"
#include "cli/common/cli.h"

#include <string.h>

static void line_begin(FILE *out, const char *prefix)
{
    if (prefix != nullptr) {
        (void)fprintf(out, "%s: ", prefix);
    }
}

void single_points_print(FILE *out, struct client *c, const char *prefix)
{
    struct arena a = {};
    const struct records points = cli_rows(c, "single_points", "", HEALTH_ASK_MS, &a);
    const size_t count =
        records_find(&points, "kind", "everything") != nullptr ? 0 : points.rows_count;
    for (size_t i = 0; i < count; i++) {
        const struct record *r = &points.rows[i];
        line_begin(out, prefix);
        (void)fputs("only ", out);
        output_text(out, record_value(r, "machine"));
        (void)fputs(" has ", out);
        output_text(out, record_value(r, "what"));
        (void)fputs("; ", out);
        output_text(out, record_value(r, "remedy"));
        (void)fputc('\n', out);
    }
    if (count > 0) {
        line_begin(out, prefix);
        (void)fputs(SINGLE_POINTS_ADVICE "\n", out);
    }
    arena_close(&a);
}

bool single_points_is_everything(const struct record *member)
{
    return strncmp(record_value(member, "single_points"), "everything=", strlen("everything=")) ==
           0;
}
