/* Prints the rows of a query: selected by --in, sorted by --sort, as a table or as JSON. */
#include "cli/common/cli.h"

#include "common/readable.h"

#include <stdlib.h>
#include <string.h>

/* A secret's row may also name a function, which is in the same namespace. */
static bool row_is_in(const struct cli *cli, const struct record *row)
{
    const char *space = record_value(row, "namespace"), *name = record_value(row, "function");
    space = space[0] != '\0' ? space : record_value(row, "scope");
    if (space[0] != '\0') {
        const size_t size = strcspn(space, "/");
        return size == strlen(cli->options.in) && strncmp(space, cli->options.in, size) == 0;
    }
    struct name own;
    name = name[0] != '\0' ? name : record_value(row, "name");
    qname_namespace(name, &own);
    return name[0] != '\0' && strcmp(own.text, cli->options.in) == 0 &&
           (!cli->of_images || strchr(name, '/') != nullptr);
}

void cli_rows_select(const struct cli *cli, struct records *r)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (cli->options.in == nullptr || cli->has_name || row_is_in(cli, &r->rows[i])) {
            r->rows[kept++] = r->rows[i];
        }
    }
    r->rows_count = kept;
}

void cli_namespace_warn(const struct cli *cli, struct client *c, const struct records *r)
{
    const char *in = cli->options.in;
    if (in == nullptr || r->rows_count > 0 || strcmp(in, NAMESPACE_DEFAULT) == 0 ||
        strcmp(in, "cluster") == 0) {
        return;
    }
    struct arena a = {};
    struct records all;
    struct errmsg ignored = {.text = ""};
    char space[NAME_BYTES_MAX + 1];
    (void)snprintf(space, sizeof space, "%.*s", (int)strcspn(in, "/"), in);
    if (status_is_ok(cli_records_ask(c, "namespaces", "", &a, &all, &ignored)) &&
        strcmp(space, NAMESPACE_DEFAULT) != 0 &&
        records_find(&all, "namespace", space) == nullptr) {
        (void)fprintf(stderr, "warning: no namespace that you can see is named %s\n", space);
    }
    arena_close(&a);
}

/* Removes Skep's own functions, or the cached build steps among images. Returns the note that
 * counts them, which is empty if there were none. */
static struct errmsg internal_rows_hide(const struct cli *cli, struct records *r)
{
    size_t kept = 0;
    uint64_t bytes = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (record_is(&r->rows[i], "internal", "true")) {
            bytes += strtoull(record_value(&r->rows[i], "bytes"), nullptr, 10);
        } else {
            r->rows[kept++] = r->rows[i];
        }
    }
    const size_t hidden = r->rows_count - kept;
    const char *plural = hidden == 1 ? "" : "s";
    r->rows_count = kept;
    struct errmsg note = {.text = ""};
    if (hidden > 0 && cli->of_images) {
        char size[READABLE_BYTES];
        readable_bytes(bytes, size);
        (void)snprintf(note.text, sizeof note.text, "%zu cached build step%s (%s)", hidden, plural,
                       size);
    } else if (hidden > 0) {
        (void)snprintf(note.text, sizeof note.text, "%zu row%s of Skep's own functions", hidden,
                       plural);
    }
    return note;
}

int cli_listing_print(struct cli *cli, const struct cli_listing *l, struct cli_answer *answer)
{
    struct errmsg msg = {.text = ""};
    struct status s = records_sort(&answer->records, l->columns, cli->options.sort, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    cli_namespace_warn(cli, answer->client, &answer->records);
    const bool shows_all = cli->json || cli->options.all != 0 || cli->has_name;
    struct errmsg hidden = {.text = ""};
    if (!shows_all) {
        hidden = internal_rows_hide(cli, &answer->records);
    }
    if (l->order != nullptr && !cli->json && cli->options.sort == nullptr) {
        l->order(&answer->records, &answer->arena);
    }
    if (l->tell != nullptr && !cli->json) {
        l->tell(&answer->records, &answer->arena);
    }
    const int code = output_list(cli->json, &answer->records, l->columns, l->none);
    if (hidden.text[0] != '\0') {
        (void)fflush(stdout);
        (void)fprintf(stderr, "skep: not shown without --all: %s\n", hidden.text);
    }
    return code;
}

static int rows_print(struct cli *cli, struct cli_answer *answer)
{
    return cli_listing_print(cli, answer->data, answer);
}

int cli_query(struct cli *cli, const char *what, const char *name, const struct cli_listing *l)
{
    return cli_query_then(cli, what, name, rows_print, l);
}

static int selected_print(struct cli *cli, struct cli_answer *answer)
{
    cli_rows_select(cli, &answer->records);
    return cli_listing_print(cli, &cli->request->listing, answer);
}

int cli_forward(struct cli *cli)
{
    const struct cli_request *r = cli->request;
    return r->query != nullptr
               ? cli_query_then(cli, r->query, cli_first_arg(cli), selected_print, nullptr)
               : cli_admin(cli, r->action, cli_first_arg(cli), cli->sent, cli->sent_count, r->done);
}
