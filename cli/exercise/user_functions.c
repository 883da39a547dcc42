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
    GAP_US = 4000000,      /* without counters, from which the functions are unseen */
};

struct user_function {
    struct name name;
    uint64_t term, successes, errors, unrouted; /* the leader's counters, as last read */
    uint64_t ok, failed;                        /* from the first fault on */
    uint64_t ok_early, failed_early;            /* in the run, before that */
    uint64_t ok_late, failed_late; /* of ok and failed, those outside a fault's grace */
    uint64_t outage_us;
    bool unproven; /* nothing has succeeded since its last failure */
    bool down;     /* and that was a moment ago */
    bool failed_before, fails_too_often;
    bool needs_leader; /* to be seen: some of its work has bypassed the gateways' reports */
    /* Sets of steps. While the fault lasted: */
    uint32_t placed;  /* it had an instance on a target, then or just before */
    uint32_t remains; /* it still ran on a drained node at the last read */
    uint32_t gained;  /* it has had a success */
    uint32_t lacks;   /* it was down at the last read */
    UT_hash_handle hh;
};

static bool has_traffic(const struct user_function *f)
{
    return f->ok + f->failed + f->outage_us + f->ok_early + f->failed_early > 0;
}

/* A check with a limit of its own gives that limit to the functions that it names. */
static struct bound limit_of(const struct exercise_trial *t, const char *function)
{
    const struct exercise *e = t->exercise;
    struct bound limit = {.set = false};
    for (size_t i = 0; i < e->checks_count; i++) {
        if (e->checks[i].rto.set && e->checks[i].rto.value >= limit.value &&
            trial_callees_have(&t->callees[i], function)) {
            limit = e->checks[i].rto;
        }
    }
    return limit.set ? limit : e->criteria[CRITERION_RTO];
}

/* Every function depends on the schedulers. Beside nodes, as in a zone, they prove too little. */
static uint32_t steps_on_schedulers(const struct exercise_trial *t)
{
    uint32_t steps = 0;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        const bool only_those =
            step_has_kind(s, TARGET_SCHEDULER) && !step_has_kind(s, TARGET_AGENT);
        steps |= only_those ? STEP_BIT(i) : 0;
    }
    return steps;
}

static uint32_t steps_that_hit(const struct exercise_trial *t, const struct user_function *f)
{
    uint32_t steps = steps_on_schedulers(t) | (f->placed & ~f->remains);
    for (size_t i = 0; i < t->steps_count; i++) {
        steps |= step_has_target(&t->steps[i], TARGET_FUNCTION, f->name.text) ? STEP_BIT(i) : 0;
    }
    return steps;
}

/* The leader cannot tell which gateways a function's users have, but a check's URL does. */
static uint32_t steps_that_hit_with_checks(const struct exercise_trial *t,
                                           const struct user_function *f)
{
    uint32_t steps = steps_that_hit(t, f);
    for (const struct trial_callees *k = t->callees; k < t->callees + t->exercise->checks_count;
         k++) {
        steps |= trial_callees_have(k, f->name.text) ? k->gateway_steps : 0;
    }
    return steps;
}

static const char *excuse_of(const struct exercise_trial *t, const struct user_function *f)
{
    return exercise_excepts(t->exercise, f->name.text)          ? "excused by --except"
           : trial_has_target(t, TARGET_FUNCTION, f->name.text) ? "the target of the fault"
           : f->failed_before                                   ? "failed before the fault"
                                                                : nullptr;
}

static bool fails_already(const struct exercise_trial *t, const struct user_function *f,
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
static void outage_take(struct user_function *f, const struct exercise_trial *t,
                        const struct record *row)
{
    const uint64_t since_us = trial_now_us(t) - t->during_us;
    const uint64_t ago_us = record_number(row, "outage_ago_ms") * 1000;
    const uint64_t most_us = since_us > ago_us ? since_us - ago_us : 0;
    uint64_t us = record_number(row, "outage_ms") * 1000;
    us = us < most_us ? us : most_us;
    f->outage_us = us > f->outage_us ? us : f->outage_us;
    f->unproven = record_is(row, "outage_open", "true") && most_us > 0;
    f->down =
        record_is(row, "down", "true") || (f->unproven && ago_us < DOWN_MS_MAX * UINT64_C(1000));
}

static uint32_t bit_set(uint32_t set, uint32_t bit, bool on)
{
    return on ? set | bit : set & ~bit;
}

/* A success counts for a fault only if it lies between two reads within that fault. The counters of
 * a new leader begin within it. */
static void faults_take(const struct user_functions *u, struct user_function *f,
                        const struct exercise_trial *t, bool succeeded, bool on_nodes)
{
    const uint64_t now_us = trial_now_us(t);
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        const uint32_t bit = STEP_BIT(i);
        const bool lasts = trial_step_lasts(s, now_us);
        const bool remained = (f->remains & bit) != 0;
        if (s == u->step && (lasts || !s->ordered)) {
            f->placed |= on_nodes ? bit : 0;
            f->remains = bit_set(f->remains, bit, on_nodes && s->step->fault == STEP_NODE_DRAIN);
        }
        if (lasts) {
            const bool within = u->is_new_term || u->read_us >= trial_step_span(s, now_us).from_us;
            f->gained |= succeeded && within && !remained ? bit : 0;
            f->lacks = bit_set(f->lacks, bit, f->down);
        }
    }
}

/* A function's errors say nothing until its limit has passed, and its checks have seen that. */
static bool is_in_grace(const struct exercise_trial *t, const char *function)
{
    const struct bound limit = limit_of(t, function);
    uint64_t fault_us = t->during_us;
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        fault_us = s->until_us != 0 && s->ordered_us > fault_us ? s->ordered_us : fault_us;
    }
    return limit.set && trial_now_us(t) - fault_us < (limit.value + DOWN_MS_MAX) * 1000;
}

/* A function that fails too often has not passed, so this limit of `abort` fails the run. */
static bool share_judge(struct exercise_trial *t, uint64_t share, const char *whose)
{
    const struct bound *limit = &t->exercise->abort.user_errors;
    char text[AMOUNT_TEXT_BYTES];
    if (!limit->set || share <= limit->value) {
        return false;
    }
    amount_format(AMOUNT_SHARE, share, text);
    trial_decide(t, VERDICT_FAILED, "abort.user_errors: %s of the calls of %s fail", text, whose);
    return true;
}

/* NULL: it is a probe function, or the table is full. */
static struct user_function *function_get(struct user_functions *u, const char *name)
{
    struct user_function *f;
    HASH_FIND_STR(u->by_name, name, f);
    if (f == nullptr && !probe_is(name) && HASH_COUNT(u->by_name) < FUNCTIONS_MAX) {
        f = mem_must(mem_zalloc(1, sizeof *f));
        (void)snprintf(f->name.text, sizeof f->name.text, "%s", name);
        HASH_ADD_STR(u->by_name, name.text, f);
    }
    return f;
}

void user_functions_take(struct user_functions *u, struct exercise_trial *t,
                         const struct record *row)
{
    const char *name = record_value(row, "name");
    struct user_function *f = function_get(u, name);
    if (f == nullptr) {
        return;
    }
    if (f->term != u->term) {
        f->term = u->term;
        f->successes = f->errors = f->unrouted = 0;
    }
    const uint64_t ok = counter_take(&f->successes, record_number(row, "successes"));
    const uint64_t failed = counter_take(&f->errors, record_number(row, "errors"));
    const bool on_nodes = record_number(row, "on_nodes") > 0;
    const uint64_t unrouted = counter_take(&f->unrouted, record_number(row, "unrouted"));
    f->needs_leader |=
        !record_is(row, "gateways_watch", "true") || (unrouted > 0 && u->read_us != 0);
    if (t->during_us == 0) {
        faults_take(u, f, t, false, on_nodes);
        f->ok_early += u->read_us != 0 ? ok : 0;
        f->failed_early += u->read_us != 0 ? failed : 0;
        f->failed_before = fails_already(t, f, row);
        return;
    }
    f->ok += ok;
    f->failed += failed;
    outage_take(f, t, row);
    faults_take(u, f, t, ok > 0, on_nodes);
    if (excuse_of(t, f) == nullptr && !is_in_grace(t, name)) {
        f->ok_late += ok;
        f->failed_late += failed;
        const uint64_t calls = f->failed_late + f->ok_late + f->ok_early;
        f->fails_too_often |= share_judge(t, user_errors_share(f->failed_late, calls), name);
    }
}

/* A leader that is cut off may answer for a while, although it no longer hears of any work. */
static uint64_t unseen_from(const struct user_functions *u, const struct exercise_trial *t)
{
    uint64_t from_us = u->read_us;
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        if (s->ordered && s->ordered_us > u->term_us && step_removes(s->step) &&
            step_has_kind(s, TARGET_SCHEDULER)) {
            from_us = s->ordered_us < u->read_us ? s->ordered_us : u->read_us;
        }
    }
    return from_us > t->during_us ? from_us : t->during_us;
}

void user_functions_taken(struct user_functions *u, struct exercise_trial *t)
{
    const uint64_t now_us = trial_now_us(t);
    if (t->during_us != 0 && u->by_name != nullptr &&
        (u->is_new_term || now_us - u->read_us > GAP_US)) {
        const uint64_t from_us = u->is_new_term ? unseen_from(u, t) : u->read_us;
        u->unseen_us = now_us - from_us > u->unseen_us ? now_us - from_us : u->unseen_us;
        trial_note(
            t,
            "No leader reported on the functions from %.1fs to %.1fs. Only the gateways, checks "
            "and the probe cover that time.",
            (double)from_us / 1e6, (double)now_us / 1e6);
    }
    for (size_t i = 0; i < t->steps_count; i++) {
        u->seen_us[i] = trial_step_lasts(&t->steps[i], now_us) ? now_us : u->seen_us[i];
    }
    u->term_us = u->is_new_term ? now_us : u->term_us;
    u->is_new_term = false;
    u->read_us = now_us;
}

struct user_functions_reading {
    struct user_functions *functions;
    struct exercise_trial *trial;
};

static void row_take(void *data, const struct record *row)
{
    const struct user_functions_reading *r = data;
    user_functions_take(r->functions, r->trial, row);
}

void user_functions_read(struct user_functions *u, struct exercise_trial *t,
                         struct leader_link *link, uint64_t term, uint32_t timeout_ms)
{
    struct buffer nodes = {};
    u->is_new_term = u->is_new_term || (u->term != 0 && u->term != term);
    u->term = term;
    const struct query q = {.what = "outages",
                            .name = "",
                            .node =
                                u->step != nullptr ? step_nodes_list(u->step, &nodes) : nullptr};
    const struct status s = leader_link_rows(link, q, timeout_ms, row_take,
                                             &(struct user_functions_reading){u, t}, nullptr);
    buffer_close(&nodes);
    if (status_is_ok(s)) {
        user_functions_taken(u, t);
    } else if (!leader_link_may_pass(s)) {
        u->was_refused = true;
    }
}

bool user_functions_may_recover(const struct user_functions *u, const struct exercise_trial *t,
                                size_t step)
{
    const struct span span = trial_step_span(&t->steps[step], trial_now_us(t));
    for (const struct user_function *f = u->by_name; f != nullptr; f = f->hh.next) {
        const struct bound limit = limit_of(t, f->name.text);
        if (!limit.set || !has_traffic(f) || excuse_of(t, f) != nullptr ||
            f->outage_us > limit.value * 1000) {
            continue;
        }
        const bool awaited =
            ((steps_that_hit(t, f) | f->remains) & ~f->gained & STEP_BIT(step)) != 0;
        if (f->down || (awaited && span.to_us - span.from_us <= limit.value * 1000)) {
            return true;
        }
    }
    return false;
}

/* A check calls the functions that it names. One that names none may call any with traffic. */
uint32_t user_functions_hit_check(const struct user_functions *u, struct exercise_trial *t,
                                  size_t check, const char **spared)
{
    struct {
        uint32_t steps;
        const struct user_function *any, *missed;
    } named = {UINT32_MAX, nullptr, nullptr}, all = named, *callees;
    for (const struct user_function *f = u->by_name; f != nullptr; f = f->hh.next) {
        if (has_traffic(f)) {
            const uint32_t steps = steps_that_hit(t, f);
            callees = trial_callees_have(&t->callees[check], f->name.text) ? &named : &all;
            callees->steps &= steps;
            callees->any = f;
            callees->missed = steps == 0 ? f : callees->missed;
        }
    }
    callees = named.any != nullptr ? &named : &all;
    *spared = callees->any == nullptr      ? "it reached no function"
              : callees->missed == nullptr ? nullptr
              : callees == &named ? trial_text(t, "no fault hit %s", callees->missed->name.text)
                                  : "no fault hit some functions that it may call; give --function";
    if (trial_has_kind(t, TARGET_GATEWAY) && !trial_has_kind(t, TARGET_AGENT)) {
        *spared = "its command has no URL of a gateway that a fault hit";
    }
    return steps_on_schedulers(t) | t->callees[check].gateway_steps |
           (callees->any != nullptr ? callees->steps : 0);
}

/* The faults whose end no leader has reported on. */
static uint32_t steps_unseen(const struct user_functions *u, const struct exercise_trial *t)
{
    uint32_t steps = 0;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        const bool is_kill = s->step->fault == STEP_PROCESS_KILL;
        const bool leaderless = step_removes(s->step) && !s->spares_quorum && !is_kill;
        const bool is_stale = !is_kill && u->seen_us[i] + GAP_US < s->until_us;
        steps |=
            s->until_us != 0 && (leaderless || is_stale || u->seen_us[i] == 0) ? STEP_BIT(i) : 0;
    }
    return steps;
}

static void subject_add(const struct user_functions *u, struct exercise_trial *t,
                        const struct user_function *f)
{
    struct subject *s = workload_add(t, SUBJECT_FUNCTION, f->name.text);
    s->excuse = excuse_of(t, f);
    s->limit = limit_of(t, s->name);
    s->is_named = exercise_names_function(t->exercise, s->name) &&
                  !trial_has_target(t, TARGET_FUNCTION, s->name);
    if (!has_traffic(f)) {
        s->spared = "it had no traffic; give --check";
        return;
    }
    s->ok = f->ok;
    s->failed = f->failed;
    s->outage =
        (struct outage){.us = f->outage_us, .over = !f->down && (!f->unproven || f->ok > 0)};
    s->hit = steps_that_hit_with_checks(t, f);
    s->served = f->gained & ~f->lacks;
    s->spared = f->remains != 0 ? "it still ran on a drained node" : nullptr;
    s->was_down = f->lacks != 0;
    s->is_blind = (s->hit & steps_unseen(u, t)) != 0;
    s->unseen_us = f->needs_leader || s->is_blind ? u->unseen_us : 0;
    s->fails_too_often = f->fails_too_often;
}

static int by_outage(const struct user_function *a, const struct user_function *b)
{
    return a->outage_us != b->outage_us ? (a->outage_us > b->outage_us ? -1 : 1)
                                        : strcmp(a->name.text, b->name.text);
}

void user_functions_finish(struct user_functions *u, struct exercise_trial *t)
{
    if (u->was_refused) {
        trial_note(t, "The leader has refused to report the outages of functions.");
    }
    for (size_t i = 0; i < t->steps_count; i++) {
        const char *named = t->steps[i].step->on.function;
        (void)(named != nullptr ? function_get(u, named) : nullptr);
    }
    HASH_SORT(u->by_name, by_outage);
    struct user_function *f = u->by_name;
    HASH_CLEAR(hh, u->by_name);
    for (struct user_function *next; f != nullptr; f = next) {
        next = f->hh.next;
        if (has_traffic(f) || exercise_names_function(t->exercise, f->name.text)) {
            subject_add(u, t, f);
        }
        mem_free(f);
    }
}
