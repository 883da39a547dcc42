/* skep release status. */
#include "cli/common/cli.h"

#include <stdcountof.h>

static void line_print(const char *label, const struct record *r, const char *key)
{
    if (record_value(r, key)[0] != '\0') {
        (void)printf("%-10s ", label);
        output_text(stdout, record_value(r, key));
        (void)putchar('\n');
    }
}

static int sides_print(const struct record *r)
{
    static const char *const columns[] = {"side",       "revision",   "calls",     "failures",
                                          "p50=p50_us", "p99=p99_us", "instances", nullptr};
    static const char *const keys[] = {"revision", "calls",  "failures",
                                       "p50_us",   "p99_us", "instances"};
    enum { KEYS = countof(keys) };
    struct pair fields[2][KEYS + 1];
    struct record rows[2];
    for (size_t side = 0; side < 2; side++) {
        fields[side][KEYS] = (struct pair){.key = "side", .value = side == 0 ? "canary" : "old"};
        for (size_t k = 0; k < KEYS; k++) {
            char key[32];
            (void)snprintf(key, sizeof key, "%s%s", side == 0 ? "" : "old_", keys[k]);
            fields[side][k] =
                (struct pair){.key = keys[k], .value = record_value(r, key), .value_kind = k > 0};
        }
        rows[side] = (struct record){.fields = fields[side], .fields_count = KEYS + 1};
    }
    return output_records(stdout, false, &(struct records){.rows = rows, .rows_count = 2}, columns);
}

static int show(struct cli *cli, struct cli_answer *answer)
{
    if (cli->json || answer->records.rows_count != 1) {
        return output_list(cli->json, &answer->records, nullptr, nullptr);
    }
    const struct record *r = &answer->records.rows[0];
    line_print("function", r, "function");
    line_print("with", r, "released_with");
    line_print("state", r, "state");
    line_print("share", r, "share");
    line_print("steps", r, "steps");
    line_print("by", r, "by");
    line_print("waits for", r, "waits_for");
    line_print("ended by", r, "ended_by");
    line_print("reason", r, "reason");
    line_print("last error", r, "error");
    (void)putchar('\n');
    return sides_print(r);
}

int verb_release_status(struct cli *cli)
{
    return cli->argc == 0 ? cli_forward(cli)
                          : cli_query_then(cli, "release", cli->args[0], show, nullptr);
}
