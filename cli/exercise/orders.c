#include "cli/exercise/orders.h"

#include "cli/common/cli.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/verdict.h"
#include "cli/exercise/workload.h"
#include "common/mem.h"
#include "proto/drill.h"
#include "proto/refusal_texts.h"

#include <inttypes.h>
#include <string.h>

enum {
    ASK_MS = 5000,
    REPEAT_MS = 100,
    WITHIN_MS = 15000,
    STOP_MS = 3000,
    OTHER_ARGS_MAX = 11,
};

struct exercise_order_request {
    struct exercise_trial *trial;
    struct message message;
};

static struct exercise_order_request request_of(struct exercise_trial *t, const char *action,
                                                const char *name, size_t targets)
{
    struct pair *args = mem_must(arena_zalloc(&t->arena, targets + OTHER_ARGS_MAX, sizeof *args));
    return (struct exercise_order_request){
        .trial = t,
        .message = {.type = MESSAGE_ADMIN,
                    .admin = {.action = action, .name = name, .args = args}}};
}

/* A value that is NULL is left out. */
static void text_add(struct exercise_order_request *r, const char *key, const char *value)
{
    struct admin *a = &r->message.admin;
    if (value != nullptr) {
        a->args[a->args_count++] = (struct pair){.key = key, .value = value};
    }
}

/* 0 is left out. */
static void number_add(struct exercise_order_request *r, const char *key, uint64_t value)
{
    text_add(r, key, value == 0 ? nullptr : trial_text(r->trial, "%" PRIu64, value));
}

static struct status request_send(struct leader_link *link, const struct exercise_order_request *r,
                                  uint32_t within_ms, struct message *answer, struct errmsg *msg)
{
    const uint32_t ask_ms = within_ms < ASK_MS ? within_ms : ASK_MS;
    const struct leader_retry retry = {within_ms, ask_ms, ask_ms, REPEAT_MS};
    return leader_link_retry(link, &r->message, retry, answer, msg);
}

/* A lost zone's members still reach each other. */
static const char *zone_members(struct exercise_trial *t, const struct trial_step *s)
{
    enum { MEMBERS_MAX = 256, MEMBER_BYTES = sizeof TARGET_SCHEDULER + NAME_BYTES_MAX };
    char *list = mem_must(arena_zalloc(&t->arena, MEMBERS_MAX, MEMBER_BYTES + 1));
    size_t used = 0;
    for (size_t i = 0; i < s->targets_count && i < MEMBERS_MAX; i++) {
        used += (size_t)snprintf(list + used, MEMBER_BYTES + 1, "%s%s", i == 0 ? "" : ",",
                                 s->targets[i]);
    }
    return list;
}

static struct exercise_order_request step_request(struct exercise_trial *t, const char *action,
                                                  const char *run, size_t step)
{
    const struct trial_step *s = &t->steps[step];
    const struct exercise_step *e = s->step;
    const bool lost = step_loses(e);
    struct exercise_order_request r = request_of(t, action, run, s->targets_count);
    number_add(&r, "step", run[0] == '\0' ? 0 : step + 1);
    text_add(&r, "fault", step_fault_name(lost ? STEP_NET_CUT : e->fault));
    number_add(&r, "hold_ms", e->hold_ms);
    number_add(&r, "most_ms", s->most_ms);
    number_add(&r, "delay_ms", e->delay_ms);
    number_add(&r, "share_milli", e->share / (SHARE_WHOLE / 1000));
    /* Gateways would otherwise go on calling the instances of a lost node. */
    text_add(&r, "from", lost ? "schedulers,agents,web" : e->from);
    text_add(&r, "clients", lost && step_has_kind(s, TARGET_GATEWAY) ? "true" : nullptr);
    text_add(&r, "except", e->fault == STEP_ZONE_LOST ? zone_members(t, s) : nullptr);
    if (step_hits_function(e)) {
        text_add(&r, "function", exercise_function(t->exercise));
        return r;
    }
    for (size_t i = 0; i < s->targets_count; i++) {
        text_add(&r, "target", s->targets[i]);
    }
    return r;
}

/* The first row of the answer with this state, or with `other` with any other state. */
static const struct record *row_find(const struct message *answer, const char *state, bool other)
{
    for (size_t i = 0; answer->type == MESSAGE_RECORDS && i < answer->records.rows_count; i++) {
        if (record_is(&answer->records.rows[i], "state", state) != other) {
            return &answer->records.rows[i];
        }
    }
    return nullptr;
}

static struct status row_fail(const struct record *row, enum status_code code, struct errmsg *msg)
{
    const char *text = record_value(row, "message");
    return status_fail(msg, code, "%s: %s", record_value(row, "target"),
                       text[0] != '\0' ? text : record_value(row, "state"));
}

bool orders_is_refusal(struct status s, const struct errmsg *msg)
{
    return s.code == STATUS_CONFLICT ||
           (s.code == STATUS_DENIED && strstr(msg->text, REFUSED_EXERCISES) != nullptr);
}

struct status orders_check(struct leader_link *link, struct exercise_trial *t, size_t step,
                           struct errmsg *msg)
{
    const struct exercise_order_request r = step_request(t, "exercise.check", "", step);
    struct message answer;
    TRY(request_send(link, &r, WITHIN_MS, &answer, msg));
    const struct record *unable = row_find(&answer, "able", true);
    return unable == nullptr ? status_ok() : row_fail(unable, STATUS_CONFLICT, msg);
}

static bool is_earlier_target(const struct exercise_trial *t, size_t step, const char *target)
{
    for (size_t i = 0; i < step; i++) {
        if (step_has_target(&t->steps[i], "", target)) {
            return true;
        }
    }
    return false;
}

struct status orders_begin(struct leader_link *link, struct exercise_trial *t, struct errmsg *msg)
{
    size_t count = 0;
    for (size_t i = 0; i < t->steps_count; i++) {
        count += t->steps[i].targets_count;
    }
    struct exercise_order_request r = request_of(t, "exercise.begin", t->exercise->name, count);
    text_add(&r, "run", t->id);
    text_add(&r, "function", exercise_function(t->exercise));
    number_add(&r, "every_ms", t->exercise->every_ms);
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        for (size_t k = 0; k < s->targets_count && !step_hits_function(s->step); k++) {
            text_add(&r, "target",
                     is_earlier_target(t, i, s->targets[k]) ? nullptr : s->targets[k]);
        }
    }
    struct message answer;
    return request_send(link, &r, WITHIN_MS, &answer, msg);
}

struct status orders_step(struct leader_link *link, struct exercise_trial *t, size_t step,
                          struct errmsg *msg)
{
    const struct exercise_order_request r = step_request(t, "exercise.step", t->id, step);
    struct message answer;
    struct status s = request_send(link, &r, WITHIN_MS, &answer, msg);
    if (!status_is_ok(s)) {
        /* EXISTS: an earlier try was committed, and the fault took its answer away. */
        return s.code == STATUS_EXISTS ? status_ok() : s;
    }
    const struct record *refused = row_find(&answer, "refused", false);
    return refused == nullptr ? status_ok() : row_fail(refused, STATUS_FAILED, msg);
}

uint64_t orders_count(struct leader_link *link, struct exercise_trial *t, size_t step)
{
    const struct exercise_order_request r = step_request(t, "exercise.status", t->id, step);
    struct message answer;
    const bool told = status_is_ok(request_send(link, &r, ASK_MS, &answer, nullptr)) &&
                      answer.type == MESSAGE_RECORDS && answer.records.rows_count > 0;
    return told ? record_number(&answer.records.rows[0], "count") : 0;
}

struct status orders_release(struct leader_link *link, struct exercise_trial *t, size_t step,
                             struct errmsg *msg)
{
    struct exercise_order_request r = request_of(t, "exercise.release", t->id, 0);
    struct message answer;
    number_add(&r, "step", step + 1);
    return request_send(link, &r, WITHIN_MS, &answer, msg);
}

struct status orders_refuse(struct leader_link *link, struct exercise_trial *t, const char *why,
                            struct errmsg *msg)
{
    struct exercise_order_request r = request_of(t, "exercise.refuse", t->exercise->name, 0);
    struct message answer;
    text_add(&r, "run", t->id);
    text_add(&r, "function", exercise_function(t->exercise));
    text_add(&r, "why", why);
    text_add(&r, "unattended", t->unattended ? "true" : nullptr);
    const struct status s = request_send(link, &r, ASK_MS, &answer, msg);
    return s.code == STATUS_EXISTS ? status_ok() : s;
}

/* Checks run on this machine, so they are unreliable in a run that could not measure. */
static void subjects_add(struct exercise_order_request *r, enum verdict wanted)
{
    struct exercise_trial *t = r->trial;
    size_t count = 1;
    text_add(r, verdict_name(wanted),
             verdict_of_platform(t) == wanted ? EXERCISE_PLATFORM : nullptr);
    for (size_t i = 0; i < t->subjects_count && count < EXERCISE_SUBJECTS_MAX; i++) {
        const struct subject *s = &t->subjects[i];
        if (subject_verdict(s) == wanted && s->kind != SUBJECT_GATEWAY &&
            (s->kind != SUBJECT_CHECK || t->verdict != VERDICT_NOT_MEASURED)) {
            text_add(r, verdict_name(wanted), subject_key(t, s));
            count++;
        }
    }
}

struct status orders_end(struct leader_link *link, struct exercise_trial *t, enum verdict verdict,
                         const struct digest *report, uint32_t within_ms, struct errmsg *msg)
{
    char digest[DIGEST_STRING_BYTES];
    struct exercise_order_request r = request_of(t, "exercise.end", t->id, t->subjects_count + 2);
    text_add(&r, "verdict", verdict_name(verdict));
    text_add(&r, "why", t->why);
    text_add(&r, "unattended", t->unattended ? "true" : nullptr);
    if (t->ended_us != 0) {
        text_add(&r, "platform_only", workload_is_platform_only(t) ? "true" : nullptr);
        subjects_add(&r, VERDICT_FAILED);
        subjects_add(&r, VERDICT_PASSED);
    }
    if (report != nullptr) {
        digest_format(report, digest);
        text_add(&r, "report", digest);
    }
    struct message answer;
    TRY(request_send(link, &r, within_ms, &answer, msg));
    if (verdict == VERDICT_PASSED && answer.type == MESSAGE_REPLY &&
        strcmp(answer.reply.message, verdict_name(verdict)) != 0) {
        return status_fail(msg, STATUS_CONFLICT, "the run was %s", answer.reply.message);
    }
    return status_ok();
}

struct status orders_stop(const struct client *c, const char *run, size_t *taken, size_t *asked,
                          struct errmsg *msg)
{
    const struct tls_identity own = client_identity(c);
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "exercise.stop", .name = run}};
    struct fanout all = {.count = 0};
    for (size_t i = 0; client_address(c, i) != nullptr; i++) {
        fanout_add(&all, client_address(c, i));
    }
    struct status s = status_fail(msg, STATUS_UNAVAILABLE,
                                  "no scheduler can be reached; each fault ends by itself");
    *taken = 0;
    /* A follower names the leader to a user whose stop only the leader can judge. */
    for (*asked = 0; *asked < all.count;) {
        fanout_send(&all, &own, &m, STOP_MS);
        for (const size_t count = all.count; *asked < count; (*asked)++) {
            const struct fanout_scheduler *each = &all.each[*asked];
            if (!each->answered) {
                continue;
            }
            const enum status_code code = status_from_wire(each->records.code);
            if (each->records.leader[0] != '\0') {
                fanout_add(&all, each->records.leader);
            }
            if (*taken == 0 && code != STATUS_NOT_LEADER) {
                s = status_fail(msg, code, "%s", each->records.message);
            }
            *taken += code == STATUS_OK;
        }
    }
    fanout_close(&all);
    return s;
}
