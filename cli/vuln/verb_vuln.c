/* skep vuln scan, list and show. */
#include "cli/common/cli.h"
#include "cli/common/target_architecture.h"
#include "cli/vuln/scanner.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum {
    SCANNER_MS = 15 * 60 * 1000,
    FAILURES_IN_A_ROW_MAX = 3, /* then the command itself is at fault */
    NAMED_MAX = 10,            /* subjects that a scan warns of */
};

/* ---- Scanning ---- */

struct vuln_scan_run {
    struct cli *cli;
    struct client *client;
    struct scanner scanner;
    const char *name; /* of the scanner, from its reports */
    unsigned scanned, failed, failed_in_a_row, uncovered;
    bool lossy; /* findings did not fit into the cluster */
};

static struct status ask(struct vuln_scan_run *s, const struct message *m, struct arena *a,
                         struct message *answer, struct errmsg *msg)
{
    const char *text, *leader;
    TRY(client_ask(s->client, m, CLIENT_REQUEST_MS, a, answer, msg));
    const struct status status = client_answer_status(answer, &text, &leader);
    return status_fail(msg, status.code, "%s", text);
}

static struct status result_send(struct vuln_scan_run *s, const struct digest *inventory,
                                 const struct scan_result *r, struct arena *a, struct errmsg *msg)
{
    /* Reading a large report may outlast the connection. A query connects again, whereas a report
     * would have an unknown outcome. */
    const struct message probe = {.type = MESSAGE_QUERY, .query = {.what = "whoami", .name = ""}};
    struct message answer;
    TRY(ask(s, &probe, a, &answer, msg));
    size_t at = 0;
    do {
        const size_t left = r->count - at;
        const size_t count = left < VULN_REPORT_MATCHES_MAX ? left : VULN_REPORT_MATCHES_MAX;
        const struct message m = {.type = MESSAGE_VULN_REPORT,
                                  .vuln_report = {.inventory = *inventory,
                                                  .matches = count == 0 ? nullptr : r->matches + at,
                                                  .matches_count = count,
                                                  .unfixed = r->unfixed,
                                                  .partial = count < left,
                                                  .offset = (uint32_t)at}};
        TRY(ask(s, &m, a, &answer, msg));
        if (msg->text[0] != '\0' && !s->lossy) {
            (void)cli_fail(status_of(STATUS_LIMIT), msg->text);
            s->lossy = true;
        }
        at += count;
    } while (at < r->count);
    return status_ok();
}

/* A scanner's failure is counted and printed. The status is that of the cluster's answers. */
static struct status inventory_scan(struct vuln_scan_run *s, const struct record *row,
                                    struct arena *a, struct errmsg *msg)
{
    const char *hex = record_value(row, "inventory");
    const struct message get = {.type = MESSAGE_QUERY, .query = {.what = "inventory", .name = hex}};
    struct message answer;
    struct digest digest;
    struct package_summary summary;
    TRY(digest_parse(hex, &digest, msg));
    TRY(ask(s, &get, a, &answer, msg));
    const char *text = answer.type == MESSAGE_RECORDS && answer.records.rows_count > 0
                           ? record_value(&answer.records.rows[0], "text")
                           : "";
    const struct bytes inventory = bytes_of(text, strlen(text));
    TRY(package_inventory_check(inventory, &summary, msg));
    struct scan_result result;
    struct status status = scanner_run(&s->scanner, inventory, &result, msg);
    if (!status_is_ok(status)) {
        (void)cli_fail(status_prefix(msg, status, "%s", record_value(row, "subject")), msg->text);
        s->failed++;
        s->failed_in_a_row++;
        return status_ok();
    }
    s->name = result.scanner;
    s->scanned++;
    s->failed_in_a_row = 0;
    status = result_send(s, &digest, &result, a, msg);
    scan_result_close(&result);
    return status;
}

static int by_inventory(const void *a, const void *b)
{
    return strcmp(record_value(a, "inventory"), record_value(b, "inventory"));
}

static void uncovered_warn(struct vuln_scan_run *s, const struct records *all)
{
    for (size_t i = 0; i < all->rows_count; i++) {
        const struct record *row = &all->rows[i];
        if (!record_is(row, "note", "") && s->uncovered++ < NAMED_MAX) {
            char text[ERRMSG_BYTES_MAX];
            (void)snprintf(
                text, sizeof text, "warning: %s has %s inventory: %s", record_value(row, "subject"),
                record_is(row, "inventory", "") ? "no" : "a partial", record_value(row, "note"));
            output_text(stderr, text);
            (void)fputc('\n', stderr);
        }
    }
    if (s->uncovered > NAMED_MAX) {
        (void)fprintf(stderr, "warning: so have %u more; see skep vuln inventory\n",
                      s->uncovered - NAMED_MAX);
    }
}

static int scan_end(struct vuln_scan_run *s, struct arena *a)
{
    const struct message end = {.type = MESSAGE_ADMIN,
                                .admin = {.action = "vuln.scan", .name = s->name}};
    struct message answer;
    struct records status;
    int code = CLI_DONE;
    if (!cli_ask(s->cli, s->client, &end, CLIENT_REQUEST_MS, a, &answer, &code)) {
        return code;
    }
    char closed[ERRMSG_BYTES_MAX] = ""; /* a copy, because the next answer replaces the arena */
    if (answer.type == MESSAGE_REPLY) {
        (void)snprintf(closed, sizeof closed, "%s", answer.reply.message);
    }
    if (!cli_records(s->cli, s->client, "vuln_status", "", a, &status, &code)) {
        return code;
    }
    const struct record *row = status.rows_count > 0 ? status.rows : &(struct record){};
    char scanned[16];
    (void)snprintf(scanned, sizeof scanned, "%u", s->scanned);
    struct pair fields[] = {
        {"scanner", s->name, 0},
        {"inventories", scanned, 1},
        {"open", record_value(row, "open"), 1},
        {"overdue", record_value(row, "overdue"), 1},
        {"closed", closed, 1}, /* The message begins with the number. */
        {"without_fix", record_value(row, "without_fix"), 1},
        {"without_inventory", record_value(row, "without_inventory"), 1},
    };
    code = output_done(s->cli, fields, countof(fields),
                       "scanned %u inventor%s; findings: %s open, %s overdue, %s", s->scanned,
                       s->scanned == 1 ? "y" : "ies", fields[2].value, fields[3].value, closed);
    return s->lossy ? CLI_FAILED : code;
}

static int scan_all(struct cli *cli, struct cli_answer *answer)
{
    struct vuln_scan_run s = {.cli = cli,
                              .client = answer->client,
                              .scanner = *(const struct scanner *)answer->data,
                              .name = "none"};
    s.scanner.client = s.client;
    s.scanner.architecture = target_architecture_ask(s.client);
    struct records *all = &answer->records;
    struct errmsg msg = {.text = ""};
    if (all->rows_count > 0) {
        qsort(all->rows, all->rows_count, sizeof all->rows[0], by_inventory);
    }
    for (size_t i = 0; i < all->rows_count && s.failed_in_a_row < FAILURES_IN_A_ROW_MAX; i++) {
        const struct record *row = &all->rows[i];
        if (record_is(row, "packages", "0") || (i > 0 && by_inventory(row - 1, row) == 0)) {
            continue;
        }
        struct arena a = {};
        const struct status status = inventory_scan(&s, row, &a, &msg);
        arena_close(&a);
        if (!status_is_ok(status) && status.code != STATUS_NOT_FOUND) { /* It has been replaced. */
            return cli_fail(status, msg.text);
        }
    }
    uncovered_warn(&s, all);
    if (s.failed > 0 && (s.scanned == 0 || s.failed_in_a_row >= FAILURES_IN_A_ROW_MAX)) {
        return cli_fail(status_of(STATUS_FAILED),
                        "the scan is incomplete, so no finding was closed");
    }
    /* One namespace's inventory must not keep the findings of other namespaces open. */
    const int code = scan_end(&s, &answer->arena);
    return s.failed == 0 ? code
                         : cli_fail(status_of(STATUS_FAILED),
                                    "the scan is incomplete; the findings of the inventories "
                                    "named above stay open");
}

static struct status exploited_read(const char *path, struct exploited_list *out,
                                    struct errmsg *msg)
{
    struct buffer json = {};
    struct status s = input_read(path, SCAN_RESULT_BYTES_MAX, &json, msg);
    if (status_is_ok(s)) {
        s = status_prefix(msg, exploited_list_parse(bytes_of(json.data, json.size), out, msg),
                          "--exploited %s", path);
    }
    buffer_close(&json);
    return s;
}

int verb_vuln_scan(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct scanner scanner = {.argv = cli->args};
    struct status s =
        duration_of("--timeout", cli->options.timeout, SCANNER_MS, &scanner.timeout_ms, &msg);
    if (status_is_ok(s) && cli->options.file != nullptr) {
        s = exploited_read(cli->options.file, &scanner.exploited, &msg);
    }
    const int code = status_is_ok(s) ? cli_query_then(cli, "inventories", "", scan_all, &scanner)
                                     : cli_fail(s, msg.text);
    exploited_list_close(&scanner.exploited);
    return code;
}

/* ---- Reading ---- */

/* Open findings come first, the most urgent at the top. */
static int by_urgency(const void *a, const void *b)
{
    const uint64_t x = strtoull(record_value(a, "due_ms"), nullptr, 10);
    const uint64_t y = strtoull(record_value(b, "due_ms"), nullptr, 10);
    const int order = record_is(b, "closed_ms", "0") - record_is(a, "closed_ms", "0");
    return order != 0 ? order
           : x != y   ? (x < y ? -1 : 1)
                      : strcmp(record_value(a, "finding"), record_value(b, "finding"));
}

static void findings_select(struct records *r, const char *in)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (in == nullptr ||
            record_is(&r->rows[i], "namespace", strcmp(in, "cluster") == 0 ? "" : in)) {
            r->rows[kept++] = r->rows[i];
        }
    }
    r->rows_count = kept;
}

static int list_print(struct cli *cli, struct cli_answer *answer)
{
    struct records *r = &answer->records;
    findings_select(r, cli->options.in);
    if (r->rows_count > 0) {
        qsort(r->rows, r->rows_count, sizeof r->rows[0], by_urgency);
    }
    return cli_listing_print(cli, &cli->request->listing, answer);
}

int verb_vuln_list(struct cli *cli)
{
    return cli_query_then(cli, "vulns", cli->options.all != 0 ? "all" : "", list_print, nullptr);
}

static int show_print(struct cli *cli, struct cli_answer *answer)
{
    struct errmsg msg = {.text = ""};
    findings_select(&answer->records, cli->options.in);
    if (cli->options.in != nullptr && answer->records.rows_count == 0) {
        const struct status s = status_fail(&msg, STATUS_NOT_FOUND, "%s has no finding in %s",
                                            cli->args[0], cli->options.in);
        return cli_fail(s, msg.text);
    }
    return cli_listing_print(cli, &cli->request->listing, answer);
}

int verb_vuln_show(struct cli *cli)
{
    return cli_query_then(cli, cli->request->query, cli->args[0], show_print, nullptr);
}
