/* skep node drain: begins a drain, and with --wait follows it to its end. An end of this program
 * ends the waiting, not the drain. */
#include "cli/common/cli.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    ASK_EVERY_MS = 250,
    LOST_POLLS = 20, /* a new leader calls each node lost until its agent has come */
    AGENT_POLLS = 8, /* so long an agent's next heartbeat is nothing to speak of */
    ROWS_SHOWN = 20,
    SHOWN_BYTES = 4096
};

/* What is waited for, without what changes all the time. */
static void outline(const struct records *r, char out[SHOWN_BYTES])
{
    size_t used = 0;
    for (size_t i = 0; i < r->rows_count && used < SHOWN_BYTES; i++) {
        used += (size_t)snprintf(
            out + used, SHOWN_BYTES - used, "%s %s %.12s\n", record_value(&r->rows[i], "instance"),
            record_value(&r->rows[i], "running"), record_value(&r->rows[i], "waits"));
    }
}

static void print_rest(const char *node, const struct records *r)
{
    (void)fprintf(stderr, "%s waits:\n", node);
    for (size_t i = 0; i < r->rows_count && i < ROWS_SHOWN; i++) {
        const struct record *row = &r->rows[i];
        const char *function = record_value(row, "function");
        (void)fputs("  ", stderr);
        if (function[0] != '\0') {
            output_text(stderr, function);
            (void)fprintf(stderr, "  %s  ", record_value(row, "instance"));
        }
        output_text(stderr, record_value(row, "waits"));
        (void)fputc('\n', stderr);
    }
    if (r->rows_count > ROWS_SHOWN) {
        (void)fprintf(stderr, "  and %zu more\n", r->rows_count - ROWS_SHOWN);
    }
}

/* True: the drain is over, one way or another. */
static bool is_over(const struct cli *cli, const struct record *node, int *code)
{
    const char *name = cli->args[0];
    const char *state = record_value(node, "state");
    unsigned long forced = strtoul(record_value(node, "instances_forced"), nullptr, 10);
    if (strcmp(record_value(node, "drained"), "true") == 0) {
        struct pair drained[] = {{.key = "name", .value = name},
                                 {.key = "state", .value = "drained"}};
        (void)output_done(cli, drained, 2,
                          "%s is drained: nothing runs there, and no result is held", name);
        if (forced > 0) {
            (void)fprintf(stderr, "skep: %lu instance%s killed before the work finished\n", forced,
                          forced == 1 ? " was" : "s were");
        }
        *code = forced > 0 ? CLI_FAILED : CLI_DONE;
        return true;
    }
    if (strcmp(state, "lost") == 0) {
        (void)fprintf(stderr,
                      "skep: %s was lost while it drained; its durable invocations are retried\n",
                      name);
        *code = CLI_UNKNOWN;
        return true;
    }
    if (strcmp(state, "ready") == 0 || strcmp(state, "cordoned") == 0) {
        (void)fprintf(stderr, "skep: the drain was canceled: %s is %s\n", name, state);
        *code = CLI_FAILED;
        return true;
    }
    return false;
}

/* What is waited for, and how often in a row it was the same. */
struct shown {
    char text[SHOWN_BYTES];
    uint32_t polls;
};

static void show(struct shown *before, const char *node, const struct records *r)
{
    struct shown now = {.polls = 1};
    outline(r, now.text);
    if (strcmp(now.text, before->text) == 0) {
        now.polls = before->polls + 1;
    }
    *before = now;
    bool instances = r->rows_count > 0 && record_value(&r->rows[0], "instance")[0] != '\0';
    if (r->rows_count > 0 && now.polls == (instances ? 1 : AGENT_POLLS)) {
        print_rest(node, r);
    }
}

static int wait_for_end(struct cli *cli, const char *name)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    struct shown shown = {.polls = 0};
    bool over = c == nullptr;
    unsigned lost = 0;
    while (!over) {
        struct arena a = {};
        struct records node, rest;
        over = !cli_records(cli, c, "node", name, &a, &node, &code);
        lost = !over && strcmp(record_value(&node.rows[0], "state"), "lost") == 0 ? lost + 1 : 0;
        bool away = lost > 0 && lost < LOST_POLLS;
        if (!over && !away) {
            over = is_over(cli, &node.rows[0], &code) ||
                   !cli_records(cli, c, "drain", name, &a, &rest, &code);
        }
        if (!over && !away) {
            show(&shown, name, &rest);
        }
        arena_close(&a);
        if (!over) {
            client_pause(c, ASK_EVERY_MS);
        }
    }
    client_close(c);
    return code;
}

int verb_node_drain(struct cli *cli)
{
    struct pair args[2];
    size_t count = 0;
    char ms[24];
    uint64_t deadline_ms;
    struct errmsg msg = {.text = ""};
    struct status s = duration_of("--deadline", cli->options.deadline, 0, &deadline_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (cli->options.deadline != nullptr) {
        (void)snprintf(ms, sizeof ms, "%" PRIu64, deadline_ms);
        args[count++] = (struct pair){.key = "deadline_ms", .value = ms};
    }
    if (cli->options.now != 0) {
        args[count++] = (struct pair){.key = "now", .value = "true"};
    }
    const bool last = cli->json && cli->options.wait != 0; /* The end alone is told. */
    int code = cli_admin(cli, "node.drain", cli->args[0], args, count, last ? nullptr : "draining");
    (void)fflush(stdout);
    return code == CLI_DONE && cli->options.wait != 0 ? wait_for_end(cli, cli->args[0]) : code;
}
