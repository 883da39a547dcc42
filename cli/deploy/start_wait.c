#include "cli/deploy/start_wait.h"

#include "cli/common/builder_files.h"
#include "cli/common/cli.h"
#include "cli/deploy/deployment.h"
#include "cli/deploy/start_report.h"
#include "common/clock.h"
#include "common/function/listeners.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum {
    START_WAIT_MS = 60000,
    ASK_EVERY_MS = 50,
    ASK_EVERY_MS_MAX = 500,
    TELL_AGAIN_MS = 30000, /* Some CI systems end a job that prints nothing. */
    PORTS_TELL_MS = 3000,  /* A server may open an internal port shortly before its own. */
    FETCH_TELL_FIRST_MS = 2000,
    FETCH_TELL_AGAIN_MS = 10000,
    REVISION_SHOWN = 12,
    LOG_LINES = 40,
    LOG_BYTES_MAX = 8 << 10,
    TRIAL_REQUESTS_MAX = 5,  /* one for each new leader */
    ADOPTION_WAIT_MS = 5000, /* for a new leader to learn of an instance that is starting */
};

struct waited {
    struct client *client;
    const char *function;
    char revision[DIGEST_STRING_BYTES]; /* empty: not known yet */
    bool started;                       /* an instance is ready, and the rollout goes on */
    bool restart;
    bool saw_release;                /* during a restart, which then has no trial */
    bool evicted;                    /* for the revision, which a new leader may not know */
    bool saw_starting;               /* so an eviction is not that of an earlier command */
    const struct deployment *deploy; /* NULL for a rollback or a restart */
    unsigned trial_requests;
    uint64_t end_ms, told_ms;
    uint64_t forgotten_ms; /* since when a new leader has shown no start after the eviction */
    bool fetch_told;
    char ports_told[LISTENERS_TEXT_BYTES];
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

/* ---- A revision that does not start ---- */

struct start_log_tail {
    struct log_cursor cursor;
    struct buffer text;
};

static bool on_log_data(void *data, const struct message *m)
{
    struct start_log_tail *tail = data;
    if (m->type != MESSAGE_LOG_DATA) {
        return false;
    }
    struct log_data d = m->log_data;
    const bool is_new = log_cursor_take(&tail->cursor, &d) != nullptr && d.data.size > 0;
    return (!is_new || status_is_ok(buffer_append(&tail->text, d.data.data, d.data.size))) &&
           !d.end && tail->text.size <= LOG_BYTES_MAX;
}

void start_wait_log_print(struct client *client, const char *function, const char *instance)
{
    struct start_log_tail tail = {};
    struct errmsg ignored = {.text = ""};
    const struct logs request = {
        .selector = instance, .tail_lines = LOG_LINES, .tail_bytes = LOG_BYTES_MAX};
    if (instance[0] != '\0') {
        (void)!status_is_ok(
            client_follow_logs(client, &request, &tail.cursor, on_log_data, &tail, &ignored));
    }
    if (tail.text.size > 0) {
        start_wait_tell(function, "the log of instance %s ends with:", instance);
    }
    for (size_t at = 0, size; at < tail.text.size; at += size + 1) {
        const uint8_t *line = tail.text.data + at, *end = memchr(line, '\n', tail.text.size - at);
        size = end == nullptr ? tail.text.size - at : (size_t)(end - line);
        (void)fputs("  ", stderr);
        output_safe(stderr, bytes_of(line, size));
        (void)fputc('\n', stderr);
    }
    log_cursor_close(&tail.cursor);
    buffer_close(&tail.text);
}

/* Only the history remembers the starts under an earlier leader. */
static bool history_says(const struct waited *w, const char *key, const char *value)
{
    struct arena a = {};
    struct records history;
    struct errmsg ignored = {.text = ""};
    bool found = false;
    if (status_is_ok(cli_records_ask(w->client, "history", w->function, &a, &history, &ignored))) {
        for (const struct record *r = history.rows; r < history.rows + history.rows_count; r++) {
            found = found || (record_is(r, "revision", w->revision) && record_is(r, key, value));
        }
    }
    arena_close(&a);
    return found;
}

/* Whether the command may succeed only with a ready instance. */
static bool needs_instance(const struct waited *w)
{
    return w->restart || (w->deploy != nullptr && w->deploy->trial);
}

static int did_not_start(const struct waited *w, const struct record *f)
{
    const char *serves = record_value(f, "serving_revision");
    unsigned long count = strtoul(record_value(f, "serving"), nullptr, 10);
    char then[128] = "no revision is serving";
    if (strcmp(record_value(f, "revision"), w->revision) != 0) {
        (void)snprintf(then, sizeof then, "back to revision %.*s", REVISION_SHOWN,
                       record_value(f, "revision"));
    } else if (count > 0) {
        (void)snprintf(then, sizeof then, "revision %.*s still serves (%lu instance%s)",
                       REVISION_SHOWN, serves, count, count == 1 ? "" : "s");
    }
    start_wait_log_print(w->client, w->function, record_value(f, "failed_instance"));
    const unsigned long tries = strtoul(record_value(f, "failed_starts"), nullptr, 10);
    if (tries == 0) {
        start_wait_tell(w->function,
                        "revision %.*s did not start, because no node takes it: %s; %s; to deploy "
                        "it before its node exists, pass --no-trial",
                        REVISION_SHOWN, w->revision, record_value(f, "failed_why"), then);
    } else {
        start_wait_tell(w->function, "revision %.*s did not start: %s (%lu tr%s); %s",
                        REVISION_SHOWN, w->revision, record_value(f, "failed_why"), tries,
                        tries == 1 ? "y" : "ies", then);
    }
    return CLI_FAILED;
}

/* Another revision has become current. */
static int was_replaced(const struct waited *w, const struct record *f)
{
    const char *current = record_value(f, "revision");
    if (record_is(f, "failed_revision", w->revision)) {
        return did_not_start(w, f);
    }
    /* A revision that has served at an earlier time keeps that state when its trial fails. */
    const bool has_failed = history_says(w, "state", "failed");
    if (has_failed ||
        (needs_instance(w) && !w->started &&
         (!history_says(w, "state", "served") || history_says(w, "rolled_back", "true")))) {
        start_wait_tell(
            w->function, "revision %.*s %s; revision %.*s is current", REVISION_SHOWN, w->revision,
            has_failed                               ? "did not start"
            : history_says(w, "rolled_back", "true") ? "was rolled back"
                                                     : "was replaced before it was ready",
            REVISION_SHOWN, current);
        return CLI_FAILED;
    }
    start_wait_tell(w->function, "revision %.*s has replaced %.*s", REVISION_SHOWN, current,
                    REVISION_SHOWN, w->revision);
    return CLI_DONE;
}

static void untested_tell(const struct waited *w, const struct record *f)
{
    start_wait_tell(
        w->function,
        "it is committed but untested, because there is no capacity for an instance: %s",
        record_value(f, "trial_why"));
}

/* The deploy has stopped instances, and nothing takes their place. */
static int lost_capacity(const struct waited *w, const char *why)
{
    start_wait_tell(w->function,
                    "revision %.*s did not start: an instance was evicted for it, but no node has "
                    "capacity now: %s; the revision stays current, see skep why %s",
                    REVISION_SHOWN, w->revision, why, w->function);
    return CLI_FAILED;
}

/* The same, because the leader that was to start an instance is gone. */
static int lost_leader(const struct waited *w)
{
    start_wait_tell(w->function,
                    "revision %.*s did not start: an instance was evicted for it, and the leader "
                    "was lost; the revision stays current, and starts with its next invocation",
                    REVISION_SHOWN, w->revision);
    return CLI_FAILED;
}

/* ---- Waiting ---- */

/* The wait goes on for as long as the revision's first start does, or an eviction for it.
 * startup_timeout bounds each try, and the leader the number of tries and the eviction. */
static void starting_note(struct waited *w, const struct record *f)
{
    w->saw_starting = true;
    w->forgotten_ms = 0;
    const char *why = record_value(f, "start_why");
    const bool is_first_start =
        (needs_instance(w) || !record_is(f, "trial", "passed")) && !record_is(f, "starting", "0");
    if (is_first_start || record_is(f, "start_evicted", "true")) {
        w->end_ms = now_ms() + START_WAIT_MS;
    }
    const char *ports = record_value(f, "start_ports");
    const bool has_new_ports = ports[0] != '\0' && strcmp(ports, w->ports_told) != 0;
    if (now_ms() - w->told_ms >= (has_new_ports ? PORTS_TELL_MS : TELL_AGAIN_MS)) {
        w->told_ms = now_ms();
        (void)snprintf(w->ports_told, sizeof w->ports_told, "%s", ports);
        start_wait_tell(w->function, "waiting for an instance to become ready; %s%s",
                        why[0] == '\0' ? "see skep logs " : why, why[0] == '\0' ? w->function : "");
    }
}

/* The wait goes on for as long as a fetch does. The leader ends a fetch that has stalled. */
static void fetch_note(struct waited *w, const struct record *f)
{
    w->end_ms = now_ms() + START_WAIT_MS;
    const uint64_t pause_ms = w->fetch_told ? FETCH_TELL_AGAIN_MS : FETCH_TELL_FIRST_MS;
    if (now_ms() - w->told_ms >= pause_ms) {
        w->fetch_told = true;
        w->told_ms = now_ms();
        start_wait_tell(w->function, "%s", record_value(f, "start_why"));
    }
}

/* The leader ends each trial, and a failed one only after its rollback. */
static bool trial_goes_on(struct waited *w, const struct record *f)
{
    if (!record_is(f, "trial", "running")) {
        return false;
    }
    w->started = false;
    w->end_ms = now_ms() + START_WAIT_MS;
    (record_is(f, "fetch_node", "") ? starting_note : fetch_note)(w, f);
    return true;
}

/* This process cannot wait for a trial that needs the capacity of its builder. */
static bool blocks_trial(const struct waited *w, const struct record *f)
{
    if (builder_own() == BUILDER_NONE || !record_is(f, "trial", "running") ||
        record_is(f, "trial_why", "")) {
        return false;
    }
    start_wait_tell(w->function,
                    "it is committed, but %s, so the trial runs after this command, and undoes the "
                    "deploy if it fails; see skep function show %s, and add capacity or pass "
                    "--no-trial",
                    record_value(f, "trial_why"), w->function);
    return true;
}

/* Whether this leader knows of no trial, although an earlier one may have begun it. */
static bool trial_is_forgotten(const struct record *f)
{
    return record_is(f, "trial", "none") || record_is(f, "trial_inherited", "true");
}

static bool has_requested_trial(const struct waited *w)
{
    return w->deploy != nullptr && (w->deploy->trial || w->trial_requests > 0);
}

/* Whether this command has evicted an instance, and no instance has been ready since. */
static bool has_evicted(const struct waited *w)
{
    return w->evicted && w->saw_starting;
}

/* Only the leader that has evicted reports start_evicted. */
static bool eviction_is_unknown(const struct waited *w, const struct record *f)
{
    return has_evicted(w) && !record_is(f, "start_evicted", "true");
}

/* Whether the leader has changed, and the new leader has yet to learn that an instance must start.
 * A request for a trial also tells it of an eviction. */
static bool trial_is_unknown(const struct waited *w, const struct record *f)
{
    if (w->deploy == nullptr || w->trial_requests == TRIAL_REQUESTS_MAX) {
        return false;
    }
    if (record_is(f, "start", "ready")) {
        return false;
    }
    if (record_is(f, "start", "failed")) { /* Only a trial leads to the rollback at once. */
        return has_requested_trial(w) && record_is(f, "trial_inherited", "true");
    }
    if (eviction_is_unknown(w, f)) {
        return record_is(f, "trial", "none") || record_is(f, "trial", "passed");
    }
    return has_requested_trial(w) && trial_is_forgotten(f);
}

/* Whether the nodes have had the time to report their instances to a new leader. */
static bool adoption_is_over(struct waited *w)
{
    if (w->forgotten_ms == 0) {
        w->forgotten_ms = now_ms();
    }
    return now_ms() - w->forgotten_ms >= ADOPTION_WAIT_MS;
}

/* True: it is over, with that exit code. */
static bool is_over(struct waited *w, const struct record *f, int *code)
{
    const char *start = record_value(f, "start"), *rollout = record_value(f, "rollout");
    if (w->revision[0] == '\0') {
        (void)snprintf(w->revision, sizeof w->revision, "%s", record_value(f, "revision"));
    }
    if (!record_is(f, "revision", w->revision)) {
        *code = was_replaced(w, f);
        return true;
    }
    *code = CLI_DONE;
    if (record_is(f, "start_evicted", "true")) {
        w->evicted = true;
    } else if (strcmp(start, "ready") == 0 || record_is(f, "start_evicted", "false")) {
        w->evicted = false;
    }
    if (blocks_trial(w, f)) {
        *code = CLI_UNKNOWN;
        return true;
    }
    if (trial_goes_on(w, f)) {
        return false;
    }
    if (trial_is_unknown(w, f)) {
        w->trial_requests++;
        deployment_trial_request(w->deploy);
        return false;
    }
    if (strcmp(start, "failed") == 0 || record_is(f, "trial", "failed")) {
        *code = did_not_start(w, f);
    } else if (w->evicted && strcmp(start, "waiting") == 0) {
        *code = lost_capacity(w, record_value(f, "start_why"));
    } else if (has_requested_trial(w) && !w->evicted && record_is(f, "trial", "skipped")) {
        untested_tell(w, f);
    } else if (needs_instance(w) && w->trial_requests == TRIAL_REQUESTS_MAX &&
               trial_is_forgotten(f) && strcmp(start, "starting") != 0 &&
               strcmp(start, "ready") != 0) {
        start_wait_tell(w->function, "it is committed, but the new leader has not accepted the "
                                     "request for a trial instance; deploy it again");
        *code = CLI_UNKNOWN;
    } else if (strcmp(start, "waiting") == 0) {
        start_wait_tell(w->function,
                        "it is committed; an instance starts when a node has capacity: %s",
                        record_value(f, "start_why"));
    } else if (strcmp(start, "starting") == 0 || strcmp(rollout, "running") == 0) {
        w->started = strcmp(start, "ready") == 0;
        if (!record_is(f, "fetch_node", "")) {
            fetch_note(w, f);
        } else if (strcmp(start, "starting") == 0) {
            starting_note(w, f);
        }
        return false;
    } else if (has_evicted(w) && strcmp(start, "idle") == 0 &&
               record_is(f, "start_evicted", "true")) {
        *code = lost_capacity(w, "the freed capacity is gone"); /* No trial keeps the reason. */
    } else if (eviction_is_unknown(w, f) && strcmp(start, "idle") == 0) {
        if (!adoption_is_over(w)) {
            return false;
        }
        *code = lost_leader(w);
    } else if (strcmp(rollout, "waiting") == 0) {
        start_wait_tell(
            w->function,
            "the rollout is not finished, so the previous revision may still answer; see skep why "
            "%s",
            w->function);
    }
    return true;
}

/* During a release, only a finished restart shows that an instance is a new one. */
static bool release_has_restarted(struct waited *w, const struct record *f)
{
    w->saw_release = true;
    w->started = record_is(f, "restart", "finished");
    if (record_is(f, "restart", "running")) {
        w->end_ms = now_ms() + START_WAIT_MS;
    }
    return w->started;
}

/* The same as is_over, for a restart. */
static bool restart_is_over(struct waited *w, const struct record *f, int *code)
{
    if (trial_goes_on(w, f)) {
        return false;
    }
    const bool failed = record_is(f, "restart", "failed") || record_is(f, "start", "failed") ||
                        record_is(f, "trial", "failed");
    const unsigned long count = strtoul(record_value(f, "serving"), nullptr, 10);
    const char *why = record_value(f, "restart_why");
    *code = failed ? CLI_FAILED : CLI_DONE;
    w->started = record_is(f, "start", "ready");
    if (failed) {
        start_wait_tell(w->function, "new instances do not start: %s; %lu instance%s",
                        why[0] != '\0' ? why : record_value(f, "failed_why"), count,
                        count == 1 ? " still serves" : "s still serve");
    } else if (!record_is(f, "canary_revision", "")) {
        return release_has_restarted(w, f);
    } else if (record_is(f, "trial", "skipped")) {
        untested_tell(w, f);
    } else if ((w->saw_release || record_is(f, "trial_inherited", "true")) && !w->started) {
        if (record_is(f, "start", "starting")) {
            starting_note(w, f);
            return false;
        }
        if (!adoption_is_over(w)) {
            return false;
        }
        start_wait_tell(w->function,
                        "the restart is committed, but the leader changed or a release "
                        "ended before a new instance was ready; restart it again");
        *code = CLI_UNKNOWN;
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

/* The function is gone, or the user may not read it. */
static int cannot_follow(const struct waited *w, const struct records *answer)
{
    if (!needs_instance(w) || w->started) {
        return CLI_DONE;
    }
    const bool is_denied = answer->code == STATUS_DENIED;
    start_wait_tell(w->function, "%s",
                    is_denied ? "it is committed, but waiting for its instance "
                                "requires function.read; get that permission, or pass --no-wait"
                              : "the function was deleted before an instance was ready");
    return is_denied ? CLI_UNKNOWN : CLI_FAILED;
}

/* Asks once. A question without an answer is no failure of the revision. */
static bool ask(struct waited *w, uint32_t timeout_ms, int *code)
{
    struct arena a = {};
    struct message answer;
    struct errmsg msg = {.text = ""};
    const struct message m = {.type = MESSAGE_QUERY,
                              .query = {.what = "function", .name = w->function}};
    struct status s = client_ask(w->client, &m, timeout_ms, &a, &answer, &msg);
    bool over = false;
    if (status_is_ok(s) && answer.type == MESSAGE_RECORDS) {
        const struct records *r = &answer.records;
        if (r->code == STATUS_OK && r->rows_count == 1) {
            over = (w->restart ? restart_is_over : is_over)(w, &r->rows[0], code);
        } else if (r->code == STATUS_NOT_FOUND || r->code == STATUS_DENIED) {
            *code = cannot_follow(w, r);
            over = true;
        }
    }
    arena_close(&a);
    return over;
}

static int poll_until_over(struct waited w)
{
    w.told_ms = now_ms();
    w.end_ms = w.told_ms + START_WAIT_MS;
    uint32_t pause_ms = ASK_EVERY_MS;
    int code = CLI_DONE;
    for (uint64_t now = now_ms(); now < w.end_ms; now = now_ms()) {
        if (ask(&w, (uint32_t)(w.end_ms - now), &code)) {
            return code;
        }
        client_pause(w.client, pause_ms);
        pause_ms = 2 * pause_ms < ASK_EVERY_MS_MAX ? 2 * pause_ms : ASK_EVERY_MS_MAX;
    }
    start_wait_tell(w.function, "it is committed, and %s yet; see skep why %s",
                    w.restart   ? "the restart is not finished"
                    : w.started ? "its rollout is not finished"
                                : "no instance of it is ready",
                    w.function);
    return has_evicted(&w) ? CLI_FAILED : needs_instance(&w) && !w.started ? CLI_UNKNOWN : CLI_DONE;
}

int start_wait(struct client *client, const char *function, const char *revision)
{
    struct waited w = {.client = client, .function = function};
    (void)snprintf(w.revision, sizeof w.revision, "%s", revision);
    return poll_until_over(w);
}

int start_wait_for_deploy(const struct deployment *d)
{
    struct waited w = {.client = d->client, .function = d->spec.name, .deploy = d};
    memcpy(w.revision, d->revision, sizeof w.revision);
    const int code = poll_until_over(w);
    if (code == CLI_DONE && d->trial) {
        start_report(d);
    }
    return code;
}

int start_wait_for_restart(struct client *client, const char *function)
{
    return poll_until_over(
        (struct waited){.client = client, .function = function, .restart = true});
}
