#include "cli/commands/restore_advice.h"

#include "cli/common/leader_link.h"
#include "common/dates.h"
#include "scheduler/state/settings.h"

static void access_print(FILE *to, enum restore_kind kind, uint64_t made_ms)
{
    char made[DATE_STRING_BYTES];
    date_format(made_ms, made);
    if (kind == RESTORE_SAME_CA) {
        (void)fprintf(to,
                      "access is as of %s: rights that ended after the backup must be ended again "
                      "(see skep access list, skep token list, skep user list and skep ca list)\n",
                      made);
    } else {
        (void)fputs("not restored, because this cluster has another CA or name: revocations, "
                    "users, bindings, join tokens, API tokens and single sign-on; this cluster's "
                    "own apply (see skep access list)\n",
                    to);
    }
    (void)fputs("not restored: the audit log, function logs, statistics, and the hosts' "
                "configuration files\n"
                "to save the backup's audit log, run: skep audit export --backup BACKUP --to DIR\n",
                to);
}

static void schedule_print(FILE *to, const struct record *schedule)
{
    const bool active = record_is(schedule, "active", "true");
    char every[UNIT_STRING_BYTES];
    unit_format(UNIT_DURATION, record_number(schedule, "every_ms"), every);
    (void)fputs(active ? "backups continue: "
                       : "backups are stopped until you run, with a bucket's "
                         "options: skep backup schedule ",
                to);
    output_text(to, record_value(schedule, "to"));
    (void)fprintf(to, " --every %s --keep %u%s\n", every, (unsigned)record_number(schedule, "keep"),
                  record_is(schedule, "payloads", "no") ? " --no-payloads" : "");
}

static void protection_print(FILE *to, const struct records *settings, uint64_t made_ms)
{
    const struct record *since = records_find(settings, "key", BACKUP_SINCE_SETTING);
    uint64_t since_ms = 0;
    if (since != nullptr &&
        status_is_ok(date_parse(record_value(since, "value"), &since_ms, nullptr)) &&
        since_ms > made_ms) {
        (void)fputs("existing backups neither expire nor count toward --keep until you run: skep "
                    "setting set " BACKUP_SINCE_SETTING " \"\"\n",
                    to);
    }
}

/* Only web functions have the field `public`. */
static bool has_web_function(const struct records *functions)
{
    for (size_t i = 0; i < functions->rows_count; i++) {
        const struct record *f = &functions->rows[i];
        if (!record_is(f, "public", "")) {
            return true;
        }
    }
    return false;
}

void restore_advice_print(FILE *to, struct client *c, enum restore_kind kind, uint64_t made_ms)
{
    struct arena a = {}, settings_arena = {};
    const struct records schedule = cli_rows(c, "backup_schedule", "", CLIENT_REQUEST_MS, &a);
    const struct records settings = cli_rows(c, "settings", "", CLIENT_REQUEST_MS, &settings_arena);
    access_print(to, kind, made_ms);
    if (schedule.rows_count > 0) {
        schedule_print(to, &schedule.rows[0]);
        protection_print(to, &settings, made_ms);
    }
    const struct records pools = cli_rows(c, "pools", "", CLIENT_REQUEST_MS, &a);
    if (records_find(&pools, "state", "paused") != nullptr) {
        (void)fputs("node pools are paused until you run: skep pool resume NAME\n", to);
    }
    const struct records functions = cli_rows(c, "functions", "", CLIENT_REQUEST_MS, &a);
    if (has_web_function(&functions) &&
        records_find(&settings, "key", FUNCTIONS_DOMAIN_SETTING) == nullptr) {
        (void)fputs("unless web.yaml has a domain, each web function's URL has a port of its own; "
                    "for host names instead, run: skep setting set " FUNCTIONS_DOMAIN_SETTING
                    " DOMAIN\n",
                    to);
    }
    arena_close(&a);
    arena_close(&settings_arena);
}
