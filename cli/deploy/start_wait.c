#include "cli/deploy/start_wait.h"

#include "cli/common/cli.h"
#include "common/clock.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { START_WAIT_MS = 60000, ASK_EVERY_MS = 50, ASK_EVERY_MS_MAX = 500, REVISION_SHOWN = 12 };

struct waited {
    const char *function;
    char revision[DIGEST_STRING_BYTES]; /* empty: not known yet */
    bool started;                       /* an instance is ready, and the rollout goes on */
    bool restart;
};

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

void start_wait_tell(const char *function, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    (void)fprintf(stderr, "skep: %s: ", function);
    output_text(stderr, text);
    (void)fputc('\n', stderr);
}

static int did_not_start(const struct waited *w, const struct record *f)
{
    const char *serves = record_value(f, "serving_revision");
    unsigned long count = strtoul(record_value(f, "serving"), NULL, 10);
    char then[128] = "no revision is serving";
    if (strcmp(record_value(f, "revision"), w->revision) != 0) {
        (void)snprintf(then, sizeof then, "back to revision %.*s, which served before",
                       REVISION_SHOWN, record_value(f, "revision"));
    } else if (count > 0) {
        (void)snprintf(then, sizeof then, "revision %.*s still serves (%lu instance%s)",
                       REVISION_SHOWN, serves, count, count == 1 ? "" : "s");
    }
    const char *tries = record_value(f, "failed_starts");
    start_wait_tell(w->function, "revision %.*s did not start: %s (%s tr%s); %s", REVISION_SHOWN,
                    w->revision, record_value(f, "failed_why"), tries,
                    strcmp(tries, "1") == 0 ? "y" : "ies", then);
    return CLI_FAILED;
}

/* True: it is over, with that exit code. */
static bool is_over(struct waited *w, const struct record *f, int *code)
{
    /* Both are empty if the scheduler is too old to report them. */
    const char *start = record_value(f, "start"), *rollout = record_value(f, "rollout");
    if (w->revision[0] == '\0') {
        (void)snprintf(w->revision, sizeof w->revision, "%s", record_value(f, "revision"));
    }
    bool mine = strcmp(record_value(f, "revision"), w->revision) == 0;
    *code = CLI_DONE;
    if ((mine && strcmp(start, "failed") == 0) ||
        (!mine && strcmp(record_value(f, "failed_revision"), w->revision) == 0)) {
        *code = did_not_start(w, f);
    } else if (!mine) {
        start_wait_tell(w->function, "revision %.*s has replaced %.*s", REVISION_SHOWN,
                        record_value(f, "revision"), REVISION_SHOWN, w->revision);
    } else if (strcmp(start, "waiting") == 0) {
        start_wait_tell(w->function,
                        "it is committed; an instance starts when a node has capacity: %s",
                        record_value(f, "start_why"));
    } else if (strcmp(start, "starting") == 0 || strcmp(rollout, "running") == 0) {
        w->started = strcmp(start, "ready") == 0;
        return false;
    } else if (strcmp(rollout, "waiting") == 0) {
        start_wait_tell(
            w->function,
            "the rollout is not finished, so the previous revision may still answer; see skep why "
            "%s",
            w->function);
    }
    return true;
}

/* The same for a restart. On a full cluster, it may finish before a new instance is ready. */
static bool restart_is_over(struct waited *w, const struct record *f, int *code)
{
    const bool failed = record_is(f, "restart", "failed") || record_is(f, "start", "failed");
    const unsigned long count = strtoul(record_value(f, "serving"), NULL, 10);
    const char *why = record_value(f, "restart_why");
    *code = failed ? CLI_FAILED : CLI_DONE;
    if (failed) {
        start_wait_tell(w->function, "new instances do not start: %s; %lu instance%s",
                        why[0] != '\0' ? why : record_value(f, "failed_why"), count,
                        count == 1 ? " still serves" : "s still serve");
    } else if (record_is(f, "restart", "waiting") || record_is(f, "start", "waiting")) {
        start_wait_tell(
            w->function,
            "the restart is committed; new instances start when a node has capacity: %s",
            record_value(f, "start_why"));
    } else {
        return !record_is(f, "restart", "running") && !record_is(f, "start", "starting");
    }
    return true;
}

/* Asks once. What goes wrong with the question is no failure of the revision. */
static bool ask(struct client *client, struct waited *w, uint32_t timeout_ms, int *code)
{
    struct arena a = {0};
    struct message answer;
    struct errmsg msg = {.text = ""};
    const struct message m = {.type = MESSAGE_QUERY,
                              .query = {.what = "function", .name = w->function}};
    struct status s = client_ask(client, &m, timeout_ms, &a, &answer, &msg);
    bool over = false;
    if (status_is_ok(s) && answer.type == MESSAGE_RECORDS) {
        bool found = answer.records.code == STATUS_OK && answer.records.rows_count == 1;
        over =
            found ? (w->restart ? restart_is_over : is_over)(w, &answer.records.rows[0], code)
                  : answer.records.code == STATUS_NOT_FOUND || answer.records.code == STATUS_DENIED;
    }
    arena_close(&a);
    return over;
}

static int poll_until_over(struct client *client, struct waited w)
{
    uint64_t end_ms = now_ms() + START_WAIT_MS;
    uint32_t pause_ms = ASK_EVERY_MS;
    int code = CLI_DONE;
    for (uint64_t now = now_ms(); now < end_ms; now = now_ms()) {
        if (ask(client, &w, (uint32_t)(end_ms - now), &code)) {
            return code;
        }
        client_pause(client, pause_ms);
        pause_ms = 2 * pause_ms < ASK_EVERY_MS_MAX ? 2 * pause_ms : ASK_EVERY_MS_MAX;
    }
    start_wait_tell(w.function, "it is committed, and %s yet; see skep why %s",
                    w.restart   ? "the restart is not finished"
                    : w.started ? "its rollout is not finished"
                                : "no instance of it is ready",
                    w.function);
    return CLI_DONE;
}

int start_wait(struct client *client, const char *function, const char *revision)
{
    struct waited w = {.function = function};
    (void)snprintf(w.revision, sizeof w.revision, "%s", revision);
    return poll_until_over(client, w);
}

int start_wait_for_restart(struct client *client, const char *function)
{
    return poll_until_over(client, (struct waited){.function = function, .restart = true});
}
