/* Outcomes of durable invocations: of one, and of the first of many that end; and the release of
 * many. */
#include "proto/hold_ends.h"
#include "proto/holds.h"
#include "proto/part_list.h"
#include "scheduler/web/api/serve.h"

#include <string.h>

enum {
    GATHER_MS = 25,             /* from the first end, for others that end with it */
    ANSWER_BYTES_MAX = 8 << 20, /* beyond them, outcomes stay pending */
    SMALL_OUTPUT_BYTES = 1024,  /* such an output comes with the first answer */
};

/* An output that lies outside the log may be missing on a leader that is new. */
static struct verdict outcome_verdict(const struct exchange *x, const struct message *m)
{
    struct verdict v = verdict_of(m, MESSAGE_OUTCOME);
    if (v.code == STATUS_OK && payload_is_large(m->outcome.output_bytes)) {
        /* A client without Skep-Parts would take the outcome's null for an empty output. */
        if ((x->params.given & PARAM_BIT(TAKES_PARTS)) == 0) {
            v.code = STATUS_UNSUPPORTED;
            v.text =
                "the output is over 4 MiB: upgrade your client, or download it from " ROUTE_ROOT
                "/invocations/ID/output";
        }
    } else if (v.code == STATUS_OK && m->outcome.output.size == 0 && m->outcome.output_bytes > 0) {
        v.code = STATUS_UNAVAILABLE;
        v.text = "the scheduler that answered does not have the output; try again";
    }
    return v;
}

/* kind: empty or NULL if the invocation is not stalled. */
static void stall_write(struct json_out *o, const char *kind, const char *why)
{
    if (kind != nullptr && kind[0] != '\0') {
        json_out_text(o, "stalled", kind);
        json_out_text(o, "stalled_why", why);
    }
}

static void revision_write(struct json_out *o, const char *key, const struct digest *revision)
{
    char text[DIGEST_STRING_BYTES];
    if (!digest_is_zero(revision)) {
        digest_format(revision, text);
        json_out_text(o, key, text);
    }
}

static void outcome_write(struct json_out *o, const struct outcome *r)
{
    static const char *const states[] = {"unknown", "queued", "done", "dead", "canceled"};
    json_out_begin(o, nullptr, '{');
    json_out_id(o, "invocation", r->invocation, INVOCATION_PREFIX);
    json_out_text(o, "function", r->function);
    json_out_text(o, "tenant", r->tenant);
    json_out_text(o, "state", states[r->state <= INVOCATION_CANCELED ? r->state : 0]);
    json_out_text(o, "code", status_name(status_from_wire(r->result_code)));
    json_out_text(o, "message", r->result_message);
    json_out_number(o, "attempts", r->attempts);
    json_out_number(o, "crashes", r->crashes);
    json_out_number(o, "priority", r->priority);
    json_out_text(o, "key", r->key);
    json_out_number(o, "created_ms", r->created_ms);
    json_out_number(o, "not_before_ms", r->not_before_ms);
    json_out_number(o, "deadline_at_ms", r->deadline_at_ms);
    json_out_number(o, "ended_ms", r->ended_ms);
    json_out_number(o, "expires_ms", r->expires_ms);
    json_out_number(o, "run_us", r->run_us);
    json_out_text(o, "node", r->node);
    json_out_text(o, "held", r->held);
    if (r->hold != HOLD_NONE) {
        json_out_text(o, "sandbox", hold_kind_name(r->hold));
    }
    if (r->labels_count > 0) {
        json_out_text(o, "application", r->labels->application);
        json_out_text(o, "name", r->labels->name);
        json_out_text(o, "tags", r->labels->tags);
    }
    if (hold_end_name(r->hold_end)[0] != '\0') {
        json_out_text(o, "ended_by", hold_end_name(r->hold_end));
    }
    if (r->hold_end == HOLD_END_EXIT) {
        json_out_number(o, "exit_code", r->exit_code);
    }
    if (!id_is_zero(r->instance)) {
        json_out_id(o, "instance", r->instance, INSTANCE_PREFIX);
    }
    revision_write(o, "revision", &r->revision);
    revision_write(o, "canary", &r->canary);
    if (r->notice[0] != '\0') {
        json_out_text(o, "notice", r->notice);
        json_out_number(o, "ends_in_ms", r->ends_in_ms);
    }
    if (r->blocked[0] != '\0') {
        json_out_text(o, "blocked", r->blocked);
    }
    stall_write(o, r->stalled, r->stalled_why);
    if (payload_is_large(r->output_bytes)) {
        json_out_null(o, "output");
        json_out_number(o, "output_parts", payload_parts_count(r->output_bytes));
    } else if (r->output.size == 0 || (r->state != INVOCATION_DEAD && json_is_text(r->output))) {
        json_out_string(o, "output", r->output);
    } else {
        json_out_null(o, "output");
        json_out_base64(o, "output_base64", r->output);
    }
    json_out_number(o, "output_bytes", r->output.size > 0 ? r->output.size : r->output_bytes);
    json_out_end(o, '}');
}

/* ---- One ---- */

static void on_result(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    const struct problem p = {.verdict = outcome_verdict(x, m)};
    if (p.verdict.code != STATUS_OK) {
        exchange_problem(x, &p);
        return;
    }
    outcome_write(&x->json, &m->outcome);
    exchange_json(x, nullptr, 0);
}

static struct message question_of(struct id128 id, uint32_t wait_ms)
{
    return (struct message){
        .type = MESSAGE_OUTCOME_QUERY,
        .outcome_query = {.invocation = id, .wait_ms = wait_ms, .takes_parts = true}};
}

/* A stop calls it again. */
void serve_result(struct exchange *x)
{
    const struct message m = question_of(x->id, exchange_wait_ms(x, serve_result));
    upstream_request_cancel(&x->upstream_request);
    exchange_ask(x, &m, on_result);
}

void serve_sandbox_wait(struct exchange *x)
{
    struct message m = question_of(x->id, exchange_wait_ms(x, serve_sandbox_wait));
    m.outcome_query.until_held = true;
    upstream_request_cancel(&x->upstream_request);
    exchange_ask(x, &m, on_result);
}

/* ---- Many: a question for each. Those that are open at the answer are canceled, and the client
 * asks again. So the leader first tells only the size of an output, unless that is small. An output
 * is fetched only if it fits the answer, and the answer waits for it. ---- */

struct wanted_outcome {
    struct upstream_request upstream_request; /* its data is this */
    struct exchange *exchange;
    struct id128 id;
    uint64_t output_bytes; /* of an output that is still to be fetched; 0: none */
    bool fetching, told;
};

struct outcomes_gathering {
    size_t count, open, told;
    size_t fetching;         /* of those that are open */
    uint64_t fetching_bytes; /* that their outputs will take in the answer */
    bool due;                /* the answer waits only for those */
    uint32_t wait_ms;
    uint64_t until_ms;
    struct json_out errors; /* members of that list; x->json has those of `items` */
    struct verdict failure; /* the last one that may pass */
    const char *blocked;    /* why a pending invocation cannot finish; NULL: none is blocked */
    const char *stalled, *stalled_why; /* of a pending invocation; NULL: none is stalled */
    struct wanted_outcome wanted[];
};

static void gathering_answer(struct exchange *x)
{
    struct outcomes_gathering *g = x->part;
    json_out_end(&x->json, ']');
    json_out_begin(&x->json, "errors", '[');
    json_out_raw(&x->json, nullptr, json_out_bytes(&g->errors));
    json_out_end(&x->json, ']');
    json_out_begin(&x->json, "pending", '[');
    for (size_t i = 0; i < g->count; i++) {
        if (!g->wanted[i].told) {
            json_out_id(&x->json, nullptr, g->wanted[i].id, INVOCATION_PREFIX);
        }
    }
    json_out_end(&x->json, ']');
    if (g->blocked != nullptr) {
        json_out_text(&x->json, "blocked", g->blocked);
    }
    stall_write(&x->json, g->stalled, g->stalled_why);
    json_out_end(&x->json, '}');
    x->json.failed = x->json.failed || g->errors.failed;
    exchange_json(x, nullptr, 0);
}

/* Work that is held is answered at once as not ended: its caller still waits as long as he said. */
static void gathering_go_on(struct exchange *x)
{
    struct outcomes_gathering *g = x->part;
    uint64_t now_ms = uv_now(x->front->loop);
    if (g->due ? g->fetching > 0 : g->open > 0) {
        return;
    }
    if (g->told == 0 && g->failure.code != STATUS_OK) {
        exchange_problem(x, &(struct problem){.verdict = g->failure});
    } else if (g->told == 0 && g->count > 0 && now_ms < g->until_ms) {
        exchange_after(x, g->until_ms - now_ms, gathering_answer);
    } else {
        gathering_answer(x);
    }
}

static void failure_keep(struct exchange *x, struct verdict v)
{
    struct outcomes_gathering *g = x->part;
    const char *text = arena_text(&x->arena, v.text, strlen(v.text));
    g->failure = v;
    g->failure.text = text != nullptr ? text : "";
}

static void error_write(struct json_out *o, struct id128 id, struct verdict v)
{
    json_out_begin(o, nullptr, '{');
    json_out_id(o, "invocation", id, INVOCATION_PREFIX);
    json_out_text(o, "code", status_name(v.code));
    json_out_text(o, "message", v.text);
    json_out_end(o, '}');
}

static void gathering_due(struct exchange *x)
{
    struct outcomes_gathering *g = x->part;
    g->due = true;
    gathering_go_on(x);
}

static void on_wanted(struct upstream_request *e, const struct message *m);

static struct status wanted_ask(struct exchange *x, struct wanted_outcome *w,
                                const struct message *m, struct errmsg *msg)
{
    w->exchange = x;
    w->upstream_request = (struct upstream_request){.credential = exchange_credential(x),
                                                    .address = x->address,
                                                    .answered = on_wanted,
                                                    .data = w};
    return upstream_request_start(x->front->upstream, &w->upstream_request, m, msg);
}

static uint64_t base64_bytes(uint64_t bytes)
{
    return bytes / 3 * 4;
}

/* Fetches w's output, if the leader has left it out and the answer has space. */
static void output_fetch(struct exchange *x, struct wanted_outcome *w)
{
    struct outcomes_gathering *g = x->part;
    if (w->output_bytes == 0 || w->fetching || g->due ||
        x->json.text.size + g->fetching_bytes >= ANSWER_BYTES_MAX) {
        return;
    }
    struct errmsg msg;
    const struct message m = question_of(w->id, 0);
    struct status s = wanted_ask(x, w, &m, &msg);
    if (!status_is_ok(s)) {
        failure_keep(x, (struct verdict){.code = s.code, .text = msg.text});
        return;
    }
    w->fetching = true;
    g->open++;
    g->fetching++;
    g->fetching_bytes += base64_bytes(w->output_bytes);
}

static void wanted_take(struct exchange *x, struct wanted_outcome *w, const struct message *m)
{
    struct outcomes_gathering *g = x->part;
    struct verdict v = outcome_verdict(x, m);
    if (v.code == STATUS_UNAVAILABLE || v.code == STATUS_LIMIT) {
        failure_keep(x, v);
    } else if (v.code != STATUS_OK) {
        error_write(&g->errors, w->id, v);
        w->told = true;
    } else if (m->outcome.state != INVOCATION_QUEUED &&
               (w->fetching || x->json.text.size < ANSWER_BYTES_MAX)) {
        outcome_write(&x->json, &m->outcome);
        w->told = true;
    } else if (g->blocked == nullptr && m->outcome.blocked[0] != '\0') {
        g->blocked = arena_text(&x->arena, m->outcome.blocked, strlen(m->outcome.blocked));
    } else if (g->stalled == nullptr && m->outcome.stalled[0] != '\0') {
        const struct outcome *o = &m->outcome;
        g->stalled_why = arena_text(&x->arena, o->stalled_why, strlen(o->stalled_why));
        g->stalled = g->stalled_why == nullptr
                         ? nullptr
                         : arena_text(&x->arena, o->stalled, strlen(o->stalled));
    }
    g->told += w->told;
    if (w->told && g->told == 1 && g->wait_ms > 0) {
        exchange_after(x, GATHER_MS, gathering_due);
    }
}

/* An output that cannot be read leaves its space to the others. */
static void fetch_end(struct exchange *x, struct wanted_outcome *w)
{
    struct outcomes_gathering *g = x->part;
    g->fetching--;
    g->fetching_bytes -= base64_bytes(w->output_bytes);
    w->fetching = false;
    w->output_bytes = 0;
    for (size_t i = 0; i < g->count && !w->told; i++) {
        output_fetch(x, &g->wanted[i]);
    }
}

static void on_wanted(struct upstream_request *e, const struct message *m)
{
    struct wanted_outcome *w = e->data;
    struct exchange *x = w->exchange;
    struct outcomes_gathering *g = x->part;
    struct verdict v = verdict_of(m, MESSAGE_OUTCOME);
    g->open--;
    if (v.stranger) {
        exchange_problem(x, &(struct problem){.verdict = v});
        return;
    }
    if (w->fetching) {
        wanted_take(x, w, m);
        fetch_end(x, w);
    } else if (v.code == STATUS_OK && m->outcome.output.size == 0 && m->outcome.output_bytes > 0) {
        /* The outcome of a large output is fetched without the output. */
        w->output_bytes = payload_is_large(m->outcome.output_bytes) ? 1 : m->outcome.output_bytes;
        output_fetch(x, w);
    } else {
        wanted_take(x, w, m);
    }
    gathering_go_on(x);
}

static void gathering_close(struct exchange *x)
{
    struct outcomes_gathering *g = x->part;
    for (size_t i = 0; i < g->count; i++) {
        upstream_request_cancel(&g->wanted[i].upstream_request);
    }
    json_out_close(&g->errors);
}

/* waits: the body may have wait_ms. */
static struct status ids_find(struct exchange *x, bool waits, const struct json_in **out,
                              struct errmsg *msg)
{
    const struct json_in *body = nullptr, *ids = nullptr;
    TRY(exchange_body(x, &body, msg));
    for (const struct json_in *k = body->first; k != nullptr; k = k->next) {
        if (waits && json_in_is(k, "wait_ms")) {
            TRY(exchange_member_put(&x->params, PARAM_WAIT_MS, k, msg));
        } else if (ids == nullptr && json_in_is(k, "ids")) {
            ids = k;
        } else {
            return exchange_member_refuse(k, waits ? "ids, wait_ms" : "ids", msg);
        }
    }
    if (ids == nullptr || ids->kind != JSON_IN_LIST || ids->count > EXCHANGE_ITEMS_MAX) {
        return status_fail(msg, STATUS_INVALID, "ids: a list of at most %d is expected",
                           EXCHANGE_ITEMS_MAX);
    }
    *out = ids;
    return status_ok();
}

static struct status ids_read(struct outcomes_gathering *g, const struct json_in *ids,
                              struct errmsg *msg)
{
    for (const struct json_in *k = ids->first; k != nullptr; k = k->next, g->count++) {
        const char *text = (const char *)k->text.data;
        struct status s = k->kind == JSON_IN_STRING && strlen(text) == k->text.size
                              ? id_parse(text, INVOCATION_PREFIX, &g->wanted[g->count].id, msg)
                              : status_fail(msg, STATUS_INVALID, "an id is expected");
        TRY(status_prefix(msg, s, "ids[%zu]", g->count));
    }
    return status_ok();
}

static struct status questions_send(struct exchange *x, struct outcomes_gathering *g,
                                    struct errmsg *msg)
{
    for (; g->open < g->count; g->open++) {
        struct wanted_outcome *w = &g->wanted[g->open];
        struct message m = question_of(w->id, g->wait_ms);
        m.outcome_query.output_max = SMALL_OUTPUT_BYTES;
        TRY(wanted_ask(x, w, &m, msg));
    }
    return status_ok();
}

/* Reads the body's ids. NULL: the request has been answered. */
static struct outcomes_gathering *gathering_new(struct exchange *x, bool waits)
{
    struct errmsg msg;
    const struct json_in *ids = nullptr;
    struct status s = ids_find(x, waits, &ids, &msg);
    if (ids == nullptr) {
        exchange_fail(x, s, msg.text);
        return nullptr;
    }
    struct outcomes_gathering *g =
        exchange_part(x, sizeof *g + ids->count * sizeof g->wanted[0], gathering_close);
    s = g == nullptr ? s : ids_read(g, ids, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
        return nullptr;
    }
    return g;
}

void serve_outcomes(struct exchange *x)
{
    struct errmsg msg;
    struct outcomes_gathering *g = gathering_new(x, true);
    if (g == nullptr) {
        return;
    }
    g->wait_ms = exchange_wait_ms(x, gathering_answer);
    struct status s = questions_send(x, g, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
        return;
    }
    g->until_ms = uv_now(x->front->loop) + g->wait_ms;
    json_out_begin(&x->json, nullptr, '{');
    json_out_begin(&x->json, "items", '[');
    gathering_go_on(x);
}

/* ---- Releasing many: an action for each. A release can be repeated, so a failure that may pass
 * fails the whole request. ---- */

static void releases_answer(struct exchange *x)
{
    json_out_end(&x->json, ']');
    json_out_end(&x->json, '}');
    exchange_json(x, nullptr, 0);
}

static void on_released(struct upstream_request *e, const struct message *m)
{
    struct wanted_outcome *w = e->data;
    struct exchange *x = w->exchange;
    struct outcomes_gathering *g = x->part;
    struct verdict v = verdict_of(m, MESSAGE_REPLY);
    if (v.stranger || v.code == STATUS_UNAVAILABLE || v.code == STATUS_LIMIT ||
        v.code == STATUS_UNKNOWN || v.code == STATUS_UNSUPPORTED) {
        exchange_problem(x, &(struct problem){.verdict = v});
        return;
    }
    if (v.code != STATUS_OK) {
        error_write(&x->json, w->id, v);
    }
    if (--g->open == 0) {
        releases_answer(x);
    }
}

static struct status releases_send(struct exchange *x, struct outcomes_gathering *g,
                                   struct errmsg *msg)
{
    struct pair args[] = {
        {.key = "lazy", .value = x->params.numbers[PARAM_LAZY] != 0 ? "yes" : ""},
        {.key = "forget", .value = x->params.numbers[PARAM_FORGET] != 0 ? "yes" : ""}};
    for (; g->open < g->count; g->open++) {
        struct wanted_outcome *w = &g->wanted[g->open];
        char id[ID_STRING_BYTES];
        id_format(w->id, INVOCATION_PREFIX, id);
        const struct message m = {
            .type = MESSAGE_ADMIN,
            .admin = {.action = x->route->what, .name = id, .args = args, .args_count = 2}};
        w->exchange = x;
        w->upstream_request = (struct upstream_request){
            .credential = exchange_credential(x), .answered = on_released, .data = w};
        TRY(upstream_request_start(x->front->upstream, &w->upstream_request, &m, msg));
    }
    return status_ok();
}

void serve_releases(struct exchange *x)
{
    struct errmsg msg;
    struct outcomes_gathering *g = gathering_new(x, false);
    if (g == nullptr) {
        return;
    }
    struct status s = releases_send(x, g, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
        return;
    }
    json_out_begin(&x->json, nullptr, '{');
    json_out_begin(&x->json, "errors", '[');
    if (g->count == 0) {
        releases_answer(x);
    }
}
