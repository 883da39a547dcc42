/* skep cluster status and finalize. */
#include "cli/client/health.h"
#include "cli/common/cli.h"
#include "cli/common/single_points.h"

#include "scheduler/state/cluster_architecture.h"
#include "scheduler/state/settings.h"

#include <string.h>
#include <uv.h>

static void print_version(const struct record *r)
{
    const char *version = record_value(r, "cluster_version"),
               *possible = record_value(r, "cluster_version_possible"),
               *why = record_value(r, "cluster_version_why");
    (void)printf("\ncluster version %s", version);
    if (strcmp(version, possible) != 0 && strcmp(record_value(r, "bootstrapping"), "true") != 0) {
        (void)printf(", %s is possible: ", possible);
        output_text(stdout, why);
    }
    (void)putchar('\n');
}

/* Prints the leader's ID, or without a leader the first that is known, and those of members of
 * another cluster. */
static void print_ids(const struct records *members)
{
    const char *id = "";
    for (size_t i = 0; i < members->rows_count; i++) {
        const struct record *r = &members->rows[i];
        if (strcmp(record_value(r, "log"), "member") == 0 &&
            (id[0] == '\0' || strcmp(record_value(r, "leader"), "true") == 0)) {
            id = record_value(r, "cluster_id");
        }
    }
    if (id[0] != '\0') {
        (void)fputs("cluster id ", stdout);
        output_text(stdout, id);
        (void)putchar('\n');
    }
    for (size_t i = 0; i < members->rows_count; i++) {
        const struct record *r = &members->rows[i];
        if (strcmp(record_value(r, "log"), "foreign") == 0) {
            const char *other = record_value(r, "cluster_id");
            output_text(stdout, record_value(r, "name"));
            (void)fputs(" is refused: its log has another history, with cluster id ", stdout);
            output_text(stdout, other[0] == '\0' ? "(none)" : other);
            (void)putchar('\n');
        }
    }
}

static void print_access(const struct record *r)
{
    const char *mode = record_value(r, "access_mode");
    if (strcmp(mode, "off") == 0) {
        (void)puts("access: off, every user may do everything; see skep access adopt");
    } else if (strcmp(mode, "report") == 0) {
        (void)puts(
            "access: report, every user may do everything and is warned about what no role allows");
    } else if (strcmp(mode, "enforce") == 0) {
        (void)puts("access: enforce");
    }
}

static void print_encryption(const struct record *r)
{
    if (strcmp(record_value(r, "encrypted"), "false") == 0) {
        (void)puts("encryption: off, the schedulers' data is not encrypted; set seal.cluster_key");
    }
}

/* The line is left out where both the cluster and this machine are x86-64. */
static void print_architecture(const struct record *r)
{
    const char *name = record_value(r, "architecture");
    if (cluster_architecture_named(name) != &ARCHITECTURE_X86_64 ||
        architecture_own() != &ARCHITECTURE_X86_64) {
        (void)fputs("architecture: ", stdout);
        output_text(stdout, name[0] != '\0' ? name : ARCHITECTURE_X86_64.name);
        (void)putchar('\n');
    }
}

static void print_web(const struct record *r)
{
    const char *builds = record_value(r, "web_builds");
    if (builds[0] != '\0') {
        (void)fputs("skep-web: ", stdout);
        output_text(stdout, builds);
        (void)putchar('\n');
    }
}

static void print_hold(const struct record *r)
{
    const char *why = record_value(r, "work_hold");
    if (why[0] != '\0') {
        (void)fputs("durable work and schedules are held (", stdout);
        output_text(stdout, why);
        (void)puts(") until " HOLD_FREE);
    }
}

enum {
    STATUS_LEADER_MS = 3000, /* an election is no outage */
    STATUS_WAIT_MS = 60 * 1000,
    STATUS_AGAIN_MS = 200,
    STATUS_FOLLOW_MS = 50,
    STATUS_SILENT_MS = 2000,
    STATUS_TRAILS_MS = 4000, /* Under load, a member gets so long to reach a commit index. */
};

/* Is that enough to answer with? */
static bool is_settled(const struct health *h, bool wait)
{
    return wait ? h->state == HEALTH_GOOD : h->state != HEALTH_NO_LEADER;
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* A follower learns of a commit with the next heartbeat. Only one that still lacks the leader's
 * entries when the time is up is reported as catching up. */
static void await_followers(struct client *c, uint64_t until_ms, struct health *h)
{
    const uint64_t commit = h->commit;
    while (h->trailing && now_ms() < until_ms) {
        health_close(h);
        client_pause(c, STATUS_FOLLOW_MS);
        health_look(h, c, commit);
    }
}

/* Looks again until the cluster is as it is waited for, or the time is up. Who follows has
 * everything that had been committed at a recent look. */
static void look(const struct cli *cli, struct client *c, uint64_t timeout_ms, struct health *h)
{
    bool wait = cli->options.wait != 0;
    uint64_t tell_ms = now_ms() + STATUS_SILENT_MS, until_ms = now_ms() + timeout_ms;
    char told[sizeof h->why] = "";
    health_look(h, c, 0);
    uint64_t commit = h->commit, commit_ms = now_ms();
    bool sure = !wait;
    /* A gateway needs a moment to find a new leader. */
    while (
        (!is_settled(h, wait) || !sure || records_find(&h->gateways, "state", "away") != nullptr) &&
        h->state != HEALTH_DENIED && now_ms() < until_ms) {
        if (wait && h->state != HEALTH_GOOD && now_ms() >= tell_ms && strcmp(told, h->why) != 0) {
            memcpy(told, h->why, sizeof told);
            (void)fputs("skep: waiting for a healthy cluster: ", stderr);
            output_text(stderr, told);
            (void)fputc('\n', stderr);
        }
        health_close(h);
        client_pause(c, STATUS_AGAIN_MS);
        health_look(h, c, wait ? commit : 0);
        if (!h->trailing || commit == 0 || now_ms() >= commit_ms + STATUS_TRAILS_MS) {
            commit = h->commit;
            commit_ms = now_ms();
        }
        sure = true;
    }
    if (!wait && (h->state >= HEALTH_DATA_LOST || h->checking)) {
        await_followers(c, until_ms, h);
    }
}

/* Addresses of the context that lead to no member any more. */
static void print_outsiders(const struct health *h)
{
    for (size_t i = 0; i < h->survey.count; i++) {
        const struct fanout_scheduler *s = &h->survey.each[i];
        if (s->answered && s->records.code == STATUS_NOT_LEADER) {
            (void)printf("%s: ", s->address);
            output_text(stdout, s->records.message);
            (void)putchar('\n');
        }
    }
}

/* On one machine, the verdict says it all. */
static void print_single_points(struct client *c, const struct record *r)
{
    if (!record_is(r, "single_points", "") && !single_points_is_everything(r)) {
        single_points_print(stdout, c, nullptr);
    }
}

static int print_status(struct cli *cli, struct client *c, const struct health *h)
{
    static const char *const columns[] = {"name",
                                          "address",
                                          "role",
                                          "leader",
                                          "link=connected",
                                          "answers=answered",
                                          "term",
                                          "commit=commit_index",
                                          "applied=applied_index",
                                          "storage",
                                          "build",
                                          nullptr};
    int code = output_records(stdout, cli->json, &h->rows, columns);
    if (!cli->json && h->gateways.rows_count > 0 && code == CLI_DONE) {
        (void)putchar('\n');
        code = output_records(stdout, false, &h->gateways,
                              (const char *const[]){"gateway=name", "state", nullptr});
    }
    if (!cli->json && h->rows.rows_count > 0) {
        print_version(&h->rows.rows[0]);
        print_ids(&h->rows);
        print_architecture(&h->rows.rows[0]);
        print_web(&h->rows.rows[0]);
        print_access(&h->rows.rows[0]);
        print_encryption(&h->rows.rows[0]);
        print_hold(&h->rows.rows[0]);
        print_single_points(c, &h->rows.rows[0]);
        (void)printf("%s: ", health_name(h->state));
        output_text(stdout, h->why);
        (void)putchar('\n');
        print_outsiders(h);
    }
    return code != CLI_DONE || is_settled(h, cli->options.wait != 0) ? code : CLI_FAILED;
}

/* Why nobody answers is told by asking in the way that all verbs do. */
static int status_refused(struct cli *cli, struct client *c)
{
    int code = CLI_UNREACHABLE;
    struct arena a = {};
    struct records r;
    if (cli_records(cli, c, "cluster", "", &a, &r, &code)) {
        code = output_records(stdout, cli->json, &r, nullptr);
    }
    arena_close(&a);
    return code;
}

int verb_cluster_status(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    uint64_t timeout_ms = 0;
    int code = CLI_DONE;
    struct status s =
        duration_of("--timeout", cli->options.timeout,
                    cli->options.wait != 0 ? STATUS_WAIT_MS : STATUS_LEADER_MS, &timeout_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct health h;
    look(cli, c, timeout_ms, &h);
    code = h.state == HEALTH_UNKNOWN   ? status_refused(cli, c)
           : h.state == HEALTH_DENIED  ? cli_fail(status_of(STATUS_DENIED), h.why)
           : h.state == HEALTH_OUTSIDE ? cli_fail(status_of(STATUS_NOT_LEADER), h.why)
                                       : print_status(cli, c, &h);
    health_close(&h);
    client_close(c);
    return code;
}

/* The answer's index is that of the change; 0: nothing was to do. Its detail is the version. */
static int print_finalized(const struct cli *cli, const struct reply *r)
{
    char version[16];
    (void)snprintf(version, sizeof version, "%.*s", (int)r->detail.size,
                   r->detail.size == 0 ? "" : (const char *)r->detail.data);
    struct pair fields[] = {
        {.key = "cluster_version", .value = version, .value_kind = 1},
        {.key = "raised", .value = r->index != 0 ? "true" : "false", .value_kind = 2}};
    struct record row = {.fields = fields, .fields_count = 2};
    if (cli->json) {
        return output_records(stdout, true, &(struct records){.rows = &row, .rows_count = 1},
                              nullptr);
    }
    (void)puts(r->message);
    return CLI_DONE;
}

int verb_cluster_finalize(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct message answer;
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "cluster.finalize", .name = ""}};
    if (cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_REPLY) {
        code = print_finalized(cli, &answer.reply);
    }
    arena_close(&a);
    client_close(c);
    return code;
}
