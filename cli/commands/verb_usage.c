/* skep usage: a month's usage. JSON has the leader's whole numbers; tables and CSV have hours. */
#include "cli/common/cli.h"

#include "common/dates.h"
#include "common/mem.h"

#include <stdlib.h>
#include <string.h>

enum { USAGE_VERSION = 20, HOUR_MS = 3600000, GIB_HOUR_MIB_S = 1024 * 3600, HOURS_BYTES = 32 };

static const struct amount {
    const char *key, *csv_heading;
    unsigned hour; /* in the key's unit */
} amounts[] = {
    {"gpu_reserved_ms", "gpu_reserved_hours", HOUR_MS},
    {"gpu_used_ms", "gpu_used_hours", HOUR_MS},
    {"cpu_reserved_ms", "cpu_reserved_hours", HOUR_MS},
    {"cpu_used_ms", "cpu_used_hours", HOUR_MS},
    {"memory_reserved_mib_seconds", "memory_reserved_gib_hours", GIB_HOUR_MIB_S},
    {"memory_used_mib_seconds", "memory_used_gib_hours", GIB_HOUR_MIB_S},
};
enum { AMOUNTS = sizeof amounts / sizeof amounts[0] };

static double hours_of(const struct record *r, const struct amount *a)
{
    return (double)strtoull(record_value(r, a->key), NULL, 10) / a->hour;
}

/* ---- Tables ---- */

static void text_set(struct pair *p, struct arena *a, const char *text)
{
    if (p != NULL) {
        *p = (struct pair){.key = p->key, .value = mem_must(arena_text(a, text, strlen(text)))};
    }
}

static void cells_of_usage(struct records *r, struct arena *a)
{
    for (struct record *row = r->rows; row < r->rows + r->rows_count; row++) {
        /* A column of plain zeros is hidden, but a GPU that is reserved and idle must show. */
        const bool has_gpu = !record_is(row, "gpu_reserved_ms", "0");
        for (const struct amount *k = amounts; k < amounts + AMOUNTS; k++) {
            const bool is_zero = !has_gpu && record_is(row, k->key, "0");
            char text[HOURS_BYTES];
            (void)snprintf(text, sizeof text, "%.*f", is_zero ? 0 : 3, hours_of(row, k));
            text_set(record_field(row, k->key), a, text);
        }
        text_set(record_field(row, "deleted"), a, record_is(row, "deleted", "true") ? "yes" : "");
    }
}

/* ---- CSV ---- */

/* A spreadsheet runs a cell that begins with a sign as a formula, even in quotes. */
static void csv_text(const char *text)
{
    (void)fputs(text[0] != '\0' && strchr("=+-@\t\r\n", text[0]) != NULL ? "\"'" : "\"", stdout);
    for (const char *at = text; *at != '\0'; at++) {
        if (*at == '"') {
            (void)putchar('"');
        }
        (void)putchar((unsigned char)*at < ' ' ? ' ' : *at);
    }
    (void)fputs("\",", stdout);
}

static void csv_row(const struct record *r, const char *const *texts)
{
    char created[DATE_STRING_BYTES] = "";
    const uint64_t created_ms = strtoull(record_value(r, "namespace_created_ms"), NULL, 10);
    if (created_ms != 0) {
        date_format(created_ms, created);
    }
    for (const char *const *key = texts; *key != NULL; key++) {
        csv_text(strcmp(*key, "namespace_created") == 0 ? created : record_value(r, *key));
    }
    (void)printf("%llu", strtoull(record_value(r, "calls"), NULL, 10));
    for (const struct amount *k = amounts; k < amounts + AMOUNTS; k++) {
        (void)printf(",%.6f", hours_of(r, k));
    }
    (void)putchar('\n');
}

/* The columns depend only on --by, so a month without rows has them too. */
static void csv_print(const struct records *r, const char *by)
{
    static const char *const of_month[] = {"month", NULL};
    static const char *const of_namespace[] = {"month", "namespace", "namespace_created", "deleted",
                                               NULL};
    static const char *const of_function[] = {"month",    "namespace", "namespace_created",
                                              "function", "deleted",   NULL};
    const char *const *texts = strcmp(by, "month") == 0      ? of_month
                               : strcmp(by, "function") == 0 ? of_function
                                                             : of_namespace;
    for (const char *const *key = texts; *key != NULL; key++) {
        (void)printf("%s,", *key);
    }
    (void)fputs("calls", stdout);
    for (const struct amount *k = amounts; k < amounts + AMOUNTS; k++) {
        (void)printf(",%s", k->csv_heading);
    }
    (void)putchar('\n');
    for (size_t i = 0; i < r->rows_count; i++) {
        csv_row(&r->rows[i], texts);
    }
}

/* ---- The command ---- */

static int usage_print(struct cli *cli, struct cli_answer *answer)
{
    const struct options *o = &cli->options;
    const struct query q = {
        .what = cli->request->query, .name = "", .space = o->in, .month = o->month, .by = o->by};
    struct errmsg msg = {.text = ""};
    struct status s = cli_records_query(answer->client, q, &answer->arena, &answer->records, &msg);
    const uint32_t reads = client_leader_reads(answer->client);
    if (s.code == STATUS_INVALID && reads != 0 && reads < USAGE_VERSION) {
        s = status_fail(&msg, STATUS_UNSUPPORTED,
                        "the leader is older than this skep; upgrade the schedulers first");
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    records_sort_first(&answer->records);
    struct cli_listing listing = cli->request->listing;
    listing.tell = cells_of_usage;
    if (o->output == NULL || strcmp(o->output, "csv") != 0) {
        return cli_listing_print(cli, &listing, answer);
    }
    s = records_sort(&answer->records, listing.columns, o->sort, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    cli_namespace_warn(cli, answer->client, &answer->records);
    csv_print(&answer->records, o->by != NULL ? o->by : "");
    return CLI_DONE;
}

int verb_usage(struct cli *cli)
{
    return cli_connect_then(cli, usage_print, NULL);
}
