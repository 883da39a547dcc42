#include "cli/deploy/release_wait.h"

#include "cli/common/builder_files.h"
#include "cli/common/cli.h"
#include "cli/deploy/start_wait.h"
#include "common/clock.h"

#include <stdlib.h>
#include <string.h>

enum {
    ASK_EVERY_MS = 50,
    ASK_EVERY_MS_MAX = 500,
    TELL_AGAIN_MS = 30000, /* some CI systems end a job that prints nothing */
    PROMOTING_MS_MAX = 60000,
    SILENCE_MS_MAX = 300000 /* without an answer of any leader */
};

struct followed {
    struct client *client;
    const char *function, *revision;
    uint64_t index; /* of the deploy */
    char told[32];  /* the state and the step that were printed last */
    uint64_t told_ms;
    struct release_failure *failure;
    bool staged;
    bool current; /* the revision has become the current one */
};

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

static void progress_tell(struct followed *f, const struct record *r)
{
    char state[sizeof f->told];
    if (f->staged) {
        f->told_ms = f->told_ms != 0 ? f->told_ms : now_ms();
        if (now_ms() - f->told_ms >= TELL_AGAIN_MS) {
            f->told_ms = now_ms();
            start_wait_tell(f->function, "waiting for %s", record_value(r, "waits_for"));
        }
        return;
    }
    (void)snprintf(state, sizeof state, "%s %s", record_value(r, "state"), record_value(r, "step"));
    if (strcmp(state, f->told) == 0 && now_ms() - f->told_ms < TELL_AGAIN_MS) {
        return;
    }
    memcpy(f->told, state, sizeof state);
    f->told_ms = now_ms();
    start_wait_tell(f->function, "canary revision %.12s gets %s of the invocations; waiting for %s",
                    f->revision, record_value(r, "share"), record_value(r, "waits_for"));
}

static void failure_note(const struct followed *f, const struct record *r)
{
    struct release_failure *failure = f->failure;
    const char *error = record_value(r, "error");
    if (failure->count++ > 0 && (failure->has_error || error[0] == '\0')) {
        return;
    }
    failure->has_error = error[0] != '\0';
    (void)snprintf(failure->function.text, sizeof failure->function.text, "%s", f->function);
    (void)snprintf(failure->instance, sizeof failure->instance, "%s",
                   record_value(r, "failed_instance"));
    (void)snprintf(failure->text, sizeof failure->text,
                   "revision %.12s %s: %s; revision %.12s stays current%s%s", f->revision,
                   failure->has_error ? "did not start" : "is not deployed",
                   record_value(r, "reason"), record_value(r, "current_revision"),
                   failure->has_error ? "; the last error was " : "", error);
}

void release_wait_failure_tell(struct client *client, const struct release_failure *failure)
{
    if (failure->count > 1) {
        (void)fprintf(stderr,
                      "skep: the deploy has failed, so %zu functions keep their revisions\n",
                      failure->count);
    }
    if (failure->count > 0) {
        start_wait_log_print(client, failure->function.text, failure->instance);
        start_wait_tell(failure->function.text, "%s", failure->text);
    }
}

static void end_tell(const struct followed *f, const struct record *r)
{
    const char *error = record_value(r, "error");
    start_wait_log_print(f->client, f->function, record_value(r, "failed_instance"));
    start_wait_tell(
        f->function, "canary revision %.12s was %s by %s: %s; revision %.12s is current%s%s",
        f->revision, record_is(r, "state", "superseded") ? "superseded" : "rolled back",
        record_value(r, "ended_by"), record_value(r, "reason"), record_value(r, "current_revision"),
        error[0] == '\0' ? "" : "; the last error of the canary revision was ", error);
}

static void promotion_tell(const struct followed *f, const struct record *r)
{
    if (record_is(r, "calls", "0")) {
        start_wait_tell(f->function, "canary revision %.12s is promoted; it had no invocations",
                        f->revision);
        return;
    }
    start_wait_tell(f->function,
                    "canary revision %.12s is promoted: %s of its %s invocations failed, and %s of "
                    "%s on the old revision",
                    f->revision, record_value(r, "failures"), record_value(r, "calls"),
                    record_value(r, "old_failures"), record_value(r, "old_calls"));
}

/* The functions of a release are followed one after the other, and share this wait. */
static bool promotion_is_awaited(const struct record *r)
{
    static char moved[32];
    static uint64_t since_ms;
    if (!record_is(r, "moved_ms", moved)) {
        (void)snprintf(moved, sizeof moved, "%s", record_value(r, "moved_ms"));
        since_ms = now_ms();
    }
    return now_ms() - since_ms < PROMOTING_MS_MAX;
}

static void promoting_tell(const char *function, const struct record *r)
{
    start_wait_tell(
        function,
        "canary revision %.12s gets all new invocations, and becomes current after a wait for %s",
        record_value(r, "revision"), record_value(r, "waits_for"));
}

/* r: the function's last release; NULL: it has had none. True: it is over, with that exit code. */
static bool is_over(struct followed *f, const struct record *r, int *code)
{
    const bool own = r != nullptr && record_is(r, "revision", f->revision);
    const bool promoted = own && record_is(r, "state", "promoted");
    f->current = r == nullptr || promoted || record_is(r, "current_revision", f->revision);
    *code = f->current ? CLI_DONE : CLI_FAILED;
    if (f->current) {
        /* A release's ID is the index of the deploy that began it. */
        if (promoted && !f->staged &&
            (f->told_ms != 0 || strtoull(record_value(r, "id"), nullptr, 10) == f->index)) {
            promotion_tell(f, r);
        }
    } else if (!own) {
        start_wait_tell(
            f->function, "%srevision %.12s was superseded by revision %.12s",
            f->staged ? "" : "canary ", f->revision,
            record_value(r, record_is(r, "open", "true") ? "revision" : "current_revision"));
    } else if (!record_is(r, "open", "true") || record_is(r, "state", "rolling_back")) {
        (f->staged ? failure_note : end_tell)(f, r);
    } else if (record_is(r, "state", "promoting")) {
        if (promotion_is_awaited(r)) {
            return false;
        }
        promoting_tell(f->function, r);
        *code = CLI_DONE;
    } else if (record_is(r, "state", "held")) {
        start_wait_tell(
            f->function,
            "canary revision %.12s is held at %s of the invocations; run skep release promote %s, "
            "or skep release abort %s",
            f->revision, record_value(r, "share"), f->function, f->function);
        *code = CLI_DONE;
    } else if (builder_own() != BUILDER_NONE && record_is(r, "awaits_builder", "true")) {
        start_wait_tell(f->function,
                        "a builder holds the capacity that a trial needs, so the trials run after "
                        "this command, and the new revisions become current only if they pass; see "
                        "skep release status %s, and add capacity or pass --no-trial",
                        f->function);
        *code = CLI_UNKNOWN;
    } else {
        progress_tell(f, r);
        return false;
    }
    return true;
}

/* Asks once. The status is the leader's answer, or says why there is none. */
static struct status ask(struct client *client, struct followed *f, bool *over, int *code,
                         struct errmsg *msg)
{
    struct arena a = {};
    struct records rows;
    const struct status s = cli_records_ask(client, "releases", f->function, &a, &rows, msg);
    *over = status_is_ok(s) && is_over(f, rows.rows_count == 0 ? nullptr : &rows.rows[0], code);
    arena_close(&a);
    return s;
}

int release_wait(const struct deployment *d, bool *current, struct release_failure *failure)
{
    struct client *client = d->client;
    const char *function = d->spec.name;
    struct followed f = {.client = client,
                         .function = function,
                         .revision = d->revision,
                         .index = d->index,
                         .failure = failure,
                         .staged = d->staged};
    uint64_t answered_ms = now_ms();
    for (uint32_t pause_ms = ASK_EVERY_MS;;
         pause_ms += pause_ms < ASK_EVERY_MS_MAX ? ASK_EVERY_MS : 0) {
        struct errmsg msg = {.text = ""};
        bool over;
        int code = CLI_DONE;
        const struct status s = ask(client, &f, &over, &code, &msg);
        if (over) {
            *current = f.current;
            return code;
        }
        if (s.code == STATUS_NOT_FOUND) {
            start_wait_tell(function, "the function was deleted during its release");
            return CLI_FAILED;
        }
        if (s.code == STATUS_DENIED && f.staged) { /* start_wait says so. */
            *current = true;
            return CLI_DONE;
        }
        answered_ms = status_is_ok(s) ? now_ms() : answered_ms;
        if (s.code == STATUS_DENIED || now_ms() - answered_ms > SILENCE_MS_MAX) {
            start_wait_tell(function, "the release goes on, but cannot be followed: %s", msg.text);
            return CLI_UNKNOWN;
        }
        client_pause(client, pause_ms);
    }
}

bool release_wait_for_promotion(struct client *client, const char *function)
{
    bool promoting = true, awaited = true;
    while (promoting && awaited) {
        struct arena a = {};
        struct records rows;
        struct errmsg ignored = {.text = ""};
        promoting =
            status_is_ok(cli_records_ask(client, "releases", function, &a, &rows, &ignored)) &&
            rows.rows_count == 1 && record_is(&rows.rows[0], "state", "promoting");
        awaited = promoting && promotion_is_awaited(&rows.rows[0]);
        if (awaited) {
            client_pause(client, 2 * ASK_EVERY_MS);
        } else if (promoting) {
            promoting_tell(function, &rows.rows[0]);
        }
        arena_close(&a);
    }
    return !promoting;
}
