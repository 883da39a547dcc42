/* skep invocation list, show, attempts and input, and their counterparts for dead letters. The
 * leader gives a list in pages, in the order of the spawns. */
#include "cli/common/cli.h"

#include "cli/common/id_lookup.h"
#include "cli/common/large_payload.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <string.h>

enum { PAGE_ROWS = 1000, ROWS_DEFAULT = 1000 };

struct pages {
    struct cli *cli;
    struct cli_answer answer; /* its records are `rows` */
    struct buffer rows;       /* of struct record */
    size_t limit;             /* SIZE_MAX: none */
    bool ordered;             /* The pages come in the order that is wanted. */
    bool cut;
};

static bool is_state(const char *text)
{
    static const char *const states[] = {"queued", "delayed", "running", "ending",
                                         "done",   "dead",    "canceled"};
    size_t i = 0;
    while (i < countof(states) && strcmp(states[i], text) != 0) {
        i++;
    }
    return i < countof(states);
}

static void rows_add(struct pages *p, const struct records *more)
{
    records_keep(more, &p->answer.arena, &p->rows);
    p->answer.records.rows = (struct record *)(void *)p->rows.data;
    p->answer.records.rows_count = p->rows.size / sizeof(struct record);
}

/* Keeps the rows that come first, and frees the others. */
static struct status rows_trim(struct pages *p, struct errmsg *msg)
{
    struct records kept = p->answer.records;
    if (kept.rows_count <= p->limit) {
        return status_ok();
    }
    TRY(records_sort(&kept, p->cli->request->listing.columns, p->cli->options.sort, msg));
    struct arena former_arena = p->answer.arena;
    struct buffer former_rows = p->rows;
    kept.rows_count = p->limit;
    p->cut = true;
    p->answer.arena = (struct arena){.bytes_max = SIZE_MAX / 2};
    p->rows = (struct buffer){};
    rows_add(p, &kept);
    arena_close(&former_arena);
    buffer_close(&former_rows);
    return status_ok();
}

/* after: the ID before the page, which becomes the page's last ID; empty after the last page. */
static struct status page_read(struct pages *p, struct query q, char after[ID_STRING_BYTES],
                               struct errmsg *msg)
{
    struct arena a = {};
    struct records page = {.rows_count = 0};
    q.after = after;
    struct status s = cli_records_query(p->answer.client, q, &a, &page, msg);
    if (status_is_ok(s) && page.pages > 0 && q.newest) {
        s = records_sort(&page, nullptr, "-invocation", msg);
    }
    const bool full = status_is_ok(s) && page.rows_count >= q.limit;
    const char *last = full ? record_value(&page.rows[page.rows_count - 1], "invocation") : "";
    (void)snprintf(after, ID_STRING_BYTES, "%s", last);
    if (status_is_ok(s)) {
        cli_rows_select(p->cli, &page);
        rows_add(p, &page);
    }
    arena_close(&a);
    return s;
}

static struct status pages_read(struct pages *p, struct errmsg *msg)
{
    const struct options *o = &p->cli->options;
    const bool descends = o->sort != nullptr && o->sort[0] == '-';
    const char *column = o->sort != nullptr ? o->sort + descends : "created";
    p->ordered = strcmp(column, "created") == 0 || strcmp(column, "created_ms") == 0;
    const struct query q = {.what = p->cli->request->query,
                            .name = cli_first_arg(p->cli),
                            .space = p->cli->argc == 0 ? o->in : nullptr,
                            .state = o->state,
                            .newest = p->ordered && descends,
                            .limit = p->ordered && p->limit < PAGE_ROWS ? (uint32_t)p->limit + 1
                                                                        : PAGE_ROWS};
    char after[ID_STRING_BYTES] = "";
    do {
        TRY(page_read(p, q, after, msg));
        TRY(p->ordered || p->answer.records.rows_count / 2 > p->limit ? rows_trim(p, msg)
                                                                      : status_ok());
    } while (after[0] != '\0' && !(p->ordered && p->cut));
    return rows_trim(p, msg);
}

int verb_invocation_list(struct cli *cli)
{
    const struct options *o = &cli->options;
    if (o->state != nullptr && !is_state(o->state)) {
        return cli_usage("--state %.40s: not queued, delayed, running, done, dead or canceled",
                         o->state);
    }
    if (o->all != 0 && o->limit != 0) {
        return cli_usage("give --all or --limit, not both");
    }
    int code = CLI_DONE;
    struct errmsg msg = {.text = ""};
    struct pages p = {
        .cli = cli,
        .answer = {.client = cli_connect(cli, &code), .arena = {.bytes_max = SIZE_MAX / 2}},
        .limit = o->limit != 0 ? (size_t)o->limit : ROWS_DEFAULT};
    p.limit = o->all != 0 ? SIZE_MAX : p.limit;
    if (p.answer.client != nullptr) {
        const struct status s = pages_read(&p, &msg);
        code = status_is_ok(s) ? cli_listing_print(cli, &cli->request->listing, &p.answer)
                               : cli_fail(s, msg.text);
    }
    if (code == CLI_DONE && p.cut) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "skep: the list is cut after %zu rows; give --limit N or --all%s\n",
                      p.limit, o->sort == nullptr ? ", or --sort -created for the newest" : "");
    }
    buffer_close(&p.rows);
    arena_close(&p.answer.arena);
    client_close(p.answer.client);
    return code;
}

static int shown_print(struct cli *cli, struct cli_answer *answer)
{
    enum { MATCHES_MAX = 10 }; /* of the leader */
    char whole[ID_STRING_BYTES];
    const char *name = cli->args[0];
    int code = CLI_DONE;
    if (cli->options.in != nullptr) {
        struct id128 id;
        if (!invocation_find(cli, answer->client, name, &id, &code)) {
            return code;
        }
        id_format(id, INVOCATION_PREFIX, whole);
        name = whole;
    }
    if (!cli_records(cli, answer->client, cli->request->query, name, &answer->arena,
                     &answer->records, &code)) {
        return code;
    }
    if (cli->request->listing.columns == nullptr && answer->records.rows_count >= MATCHES_MAX) {
        (void)fputs("skep: more invocations may match; give more of the ID\n", stderr);
    }
    return cli_listing_print(cli, &cli->request->listing, answer);
}

int verb_invocation_show(struct cli *cli)
{
    return cli_connect_then(cli, shown_print, nullptr);
}

/* The leader sends an input in place of the output. */
static int input_print(struct client *c, const struct message *answer)
{
    const struct outcome *o = &answer->outcome;
    struct errmsg msg = {.text = ""};
    struct status s = status_ok();
    if (answer->type != MESSAGE_OUTCOME) {
        s = status_fail(&msg, STATUS_INTERNAL, "unexpected response type");
    } else if (payload_is_large(o->output_bytes)) {
        s = large_payload_write(c, o, true, stdout, &msg);
    } else if (o->output.size > 0) {
        (void)fwrite(o->output.data, 1, o->output.size, stdout);
    } else if (o->output_bytes > 0) {
        s = status_fail(&msg, STATUS_UNAVAILABLE,
                        "the scheduler that answered does not have the input; try again");
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    return fflush(stdout) == 0 && ferror(stdout) == 0 ? CLI_DONE : CLI_FAILED;
}

int verb_invocation_input(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct message answer,
        m = {.type = MESSAGE_OUTCOME_QUERY, .outcome_query = {.takes_parts = true, .input = true}};
    if (invocation_find(cli, c, cli->args[0], &m.outcome_query.invocation, &code) &&
        cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code)) {
        code = input_print(c, &answer);
    }
    arena_close(&a);
    client_close(c);
    return code;
}
