#include "cli/exercise/user_functions.h"

#include "cli/common/cli.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/user_traffic.h"
#include "cli/exercise/workload.h"
#include "common/hash.h"
#include "common/mem.h"
#include "proto/probe.h"
#include "proto/record.h"

enum {
    FUNCTIONS_MAX = 20000,
    FAILING_MS_MIN = 1000, /* of an outage before the first fault that excuses the function */
    FAILED_MS_MAX = 60000, /* since its last bad moment */
    DOWN_MS_MAX = 3000,    /* since the last bad moment of an outage that goes on */
};

struct user_function {
    struct name name;
    uint64_t term, successes, errors; /* the leader's counters, as last read */
    uint64_t ok, failed;              /* from the first fault on */
    uint64_t ok_early, failed_early;  /* in the run, before that */
    uint64_t outage_us;
    bool unproven; /* nothing has succeeded since its last failure */
    bool down;     /* and that was a moment ago */
    bool failed_before;
    UT_hash_handle hh;
};

static const char *excuse_of(const struct trial *t, const struct user_function *f)
{
    return exercise_excepts(t->exercise, f->name.text)          ? "excused by --except"
           : trial_has_target(t, TARGET_FUNCTION, f->name.text) ? "the target of the fault"
           : f->failed_before                                   ? "failed before the fault"
                                                                : NULL;
}

static bool fails_already(const struct trial *t, const struct user_function *f,
                          const struct record *row)
{
    const struct bound *limit = &t->exercise->abort.user_errors;
    const uint64_t share = user_errors_share(f->failed_early, f->failed_early + f->ok_early);
    return share > (limit->set ? limit->value : SHARE_WHOLE / 2) ||
           (record_is(row, "outage_open", "true") &&
            record_number(row, "outage_ms") >= FAILING_MS_MIN &&
            record_number(row, "outage_ago_ms") < FAILED_MS_MAX);
}

static uint64_t counter_take(uint64_t *last, uint64_t value)
{
    const uint64_t gained = value >= *last ? value - *last : value;
    *last = value;
    return gained;
}

/* Only the part of an outage after the first fault counts. */
static void outage_take(struct user_function *f, const struct trial *t, const struct record *row)
{
    const uint64_t since_us = trial_now_us(t) - t->during_us;
    const uint64_t ago_us = record_number(row, "outage_ago_ms") * 1000;
    const uint64_t most_us = since_us > ago_us ? since_us - ago_us : 0;
    uint64_t us = record_number(row, "outage_ms") * 1000;
    us = us < most_us ? us : most_us;
    f->outage_us = us > f->outage_us ? us : f->outage_us;
    f->unproven = record_is(row, "outage_open", "true") && most_us > 0;
    f->down = f->unproven && ago_us < DOWN_MS_MAX * UINT64_C(1000);
}

static void share_judge(struct trial *t, uint64_t share, const char *whose)
{
    const struct bound *limit = &t->exercise->abort.user_errors;
    char text[AMOUNT_TEXT_BYTES];
    if (limit->set && share > limit->value) {
        amount_format(AMOUNT_SHARE, share, text);
        trial_decide(t, VERDICT_ABORTED, "abort.user_errors: %s of the calls of %s fail", text,
                     whose);
    }
}

void user_functions_take(struct user_functions *u, struct trial *t, const struct record *row)
{
    const char *name = record_value(row, "name");
    struct user_function *f;
    HASH_FIND_STR(u->by_name, name, f);
    if (probe_is(name) || (f == NULL && HASH_COUNT(u->by_name) == FUNCTIONS_MAX)) {
        return;
    }
    if (f == NULL) {
        f = mem_must(mem_zalloc(1, sizeof *f));
        (void)snprintf(f->name.text, sizeof f->name.text, "%s", name);
        HASH_ADD_STR(u->by_name, name.text, f);
    }
    if (f->term != u->term) {
        f->term = u->term;
        f->successes = f->errors = 0;
    }
    const uint64_t ok = counter_take(&f->successes, record_number(row, "successes"));
    const uint64_t failed = counter_take(&f->errors, record_number(row, "errors"));
    if (t->during_us == 0) {
        f->ok_early += u->read_us != 0 ? ok : 0;
        f->failed_early += u->read_us != 0 ? failed : 0;
        f->failed_before = fails_already(t, f, row);
        return;
    }
    f->ok += ok;
    f->failed += failed;
    outage_take(f, t, row);
    /* The calls that were running when a fault began say nothing about the recovery. */
    const bool may_recover =
        trial_now_us(t) - t->during_us < t->exercise->criteria[CRITERION_RTO].value * 1000;
    if (excuse_of(t, f) == NULL && !may_recover) {
        share_judge(t, user_errors_share(f->failed, f->failed + f->ok + f->ok_early), name);
    }
}

struct reading {
    struct user_functions *functions;
    struct trial *trial;
};

static void row_take(void *data, const struct record *row)
{
    const struct reading *r = data;
    user_functions_take(r->functions, r->trial, row);
}

void user_functions_read(struct user_functions *u, struct trial *t, struct leader_link *link,
                         uint64_t term, uint32_t timeout_ms)
{
    if (u->term != 0 && u->term != term && u->by_name != NULL) {
        trial_note(t,
                   "The leader changed, so the functions were unseen from %.1fs to %.1fs. Only "
                   "checks and the probe cover that time.",
                   (double)u->read_us / 1e6, (double)trial_now_us(t) / 1e6);
    }
    u->term = term;
    const struct status s = leader_link_rows(link, (struct query){.what = "outages", .name = ""},
                                             timeout_ms, row_take, &(struct reading){u, t}, NULL);
    const struct bound *limit = &t->exercise->abort.user_errors;
    uint64_t share = 0;
    if (status_is_ok(s)) {
        u->read_us = trial_now_us(t);
    } else if (!leader_link_may_pass(s)) {
        u->leader_is_old = true;
        if (limit->set && status_is_ok(user_errors_read(link, t, timeout_ms, &share, NULL))) {
            share_judge(t, share, "all functions");
        }
    }
}

bool user_functions_may_recover(const struct user_functions *u, const struct trial *t)
{
    const struct bound limit = t->exercise->criteria[CRITERION_RTO];
    const struct user_function *f = limit.set ? u->by_name : NULL;
    while (f != NULL &&
           (!f->down || f->outage_us > limit.value * 1000 || excuse_of(t, f) != NULL)) {
        f = f->hh.next;
    }
    return f != NULL;
}

static int by_outage(const struct user_function *a, const struct user_function *b)
{
    return a->outage_us != b->outage_us ? (a->outage_us > b->outage_us ? -1 : 1)
                                        : strcmp(a->name.text, b->name.text);
}

void user_functions_finish(struct user_functions *u, struct trial *t)
{
    if (u->leader_is_old) {
        trial_note(t, "The leader is too old to report outages of functions.");
    }
    HASH_SORT(u->by_name, by_outage);
    struct user_function *f = u->by_name;
    HASH_CLEAR(hh, u->by_name);
    for (struct user_function *next; f != NULL; f = next) {
        next = f->hh.next;
        if (f->ok + f->failed + f->outage_us > 0) {
            struct subject *s = workload_add(t, SUBJECT_FUNCTION, f->name.text);
            s->excuse = excuse_of(t, f);
            s->limit = t->exercise->criteria[CRITERION_RTO];
            s->ok = f->ok;
            s->failed = f->failed;
            s->outage = (struct outage){.us = f->outage_us,
                                        .over = !f->down && (!f->unproven || f->ok > 0)};
        }
        mem_free(f);
    }
}
