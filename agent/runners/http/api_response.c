#include "agent/runners/http/api_response.h"

#include "common/base64.h"
#include "common/json_buffer.h"

#define PROBLEM_TYPE "application/problem+json"

enum { MESSAGE_BYTES = 4096 + 1, STATE_QUEUED = 1, STATE_DONE = 2, STATE_CANCELED = 4 };

static unsigned http_status_of(enum status_code code)
{
    static const unsigned statuses[STATUS_CODE_MAX_] = {
        [STATUS_INVALID] = 400, [STATUS_DENIED] = 403,      [STATUS_NOT_FOUND] = 404,
        [STATUS_EXISTS] = 409,  [STATUS_CONFLICT] = 409,    [STATUS_CANCELED] = 409,
        [STATUS_LIMIT] = 429,   [STATUS_UNSUPPORTED] = 501, [STATUS_FAILED] = 502,
        [STATUS_CRASHED] = 502, [STATUS_UNAVAILABLE] = 503, [STATUS_NOT_LEADER] = 503,
        [STATUS_TIMEOUT] = 504, [STATUS_UNKNOWN] = 504};
    return statuses[code] != 0 ? statuses[code] : 500;
}

/* ---- JSON. Each function returns NULL when memory runs out. ---- */

/* Takes both arguments. */
static json_t *with(json_t *object, const char *key, json_t *value)
{
    if (json_object_set_new(object, key, value) != 0) {
        json_decref(object);
        return nullptr;
    }
    return object;
}

static json_t *id_json(struct id128 invocation)
{
    char text[ID_STRING_BYTES];
    id_format(invocation, INVOCATION_PREFIX, text);
    return json_string(text);
}

static json_t *message_json(struct bytes message)
{
    char text[MESSAGE_BYTES] = "";
    if (message.size > 0) {
        memcpy(text, message.data, message.size < sizeof text ? message.size : sizeof text - 1);
    }
    return json_text(text);
}

static json_t *base64_json(struct bytes data)
{
    struct buffer encoded = {};
    json_t *text = status_is_ok(base64_encode(data, &encoded))
                       ? json_stringn_nocheck((const char *)encoded.data, encoded.size)
                       : nullptr;
    buffer_close(&encoded);
    return text;
}

static json_t *with_failure_output(json_t *failure, const struct runner_answer *a)
{
    return a->failure_output.size > 0
               ? with(failure, "output_base64", base64_json(a->failure_output))
               : failure;
}

static json_t *error_json(const struct runner_answer *a, const char *text_key)
{
    json_t *error = with(json_object(), "code", json_string(status_name(a->code)));
    error = with(error, text_key,
                 a->data.size > 0 ? message_json(a->data) : json_string(status_text(a->code)));
    return a->retry_after_ms != 0 ? with(error, "retry_after_ms", json_integer(a->retry_after_ms))
                                  : error;
}

static json_t *with_output(json_t *outcome, const struct runner_answer *a)
{
    if ((a->flags & RUNNER_ANSWER_IN_PARTS) != 0) {
        struct reader r = reader_of(a->data);
        const json_int_t size = (uint32_t)reader_u64(&r);
        outcome = with(outcome, "output_bytes", json_integer(size));
        return with(outcome, "output_parts",
                    json_integer((size + RUNNER_FRAME_BYTES_MAX - 1) / RUNNER_FRAME_BYTES_MAX));
    }
    outcome = with(outcome, "output_bytes", json_integer((json_int_t)a->data.size));
    json_t *text = json_stringn(a->data.size > 0 ? (const char *)a->data.data : "", a->data.size);
    if (text != nullptr) {
        return with(outcome, "output", text);
    }
    return with(with(outcome, "output", json_null()), "output_base64", base64_json(a->data));
}

static json_t *outcome_json(struct id128 invocation, const struct runner_answer *a)
{
    const char *state = a->state == STATE_QUEUED     ? "queued"
                        : a->state == STATE_DONE     ? "done"
                        : a->state == STATE_CANCELED ? "canceled"
                                                     : "dead";
    json_t *outcome = with(json_object(), "invocation", id_json(invocation));
    outcome = with(outcome, "state", json_string(state));
    outcome = with(outcome, "code", json_string(status_name(status_from_wire(a->result_code))));
    return a->state == STATE_DONE
               ? with_output(outcome, a)
               : with_failure_output(with(outcome, "message", message_json(a->data)), a);
}

json_t *api_response_item(const struct runner_ask *ask, const struct runner_answer *a)
{
    if (a->code != STATUS_OK) {
        json_t *error = error_json(a, "message");
        return id_is_zero(ask->invocation) ? error
                                           : with(error, "invocation", id_json(ask->invocation));
    }
    if (ask->kind == RUNNER_ASK_RESULT) {
        return outcome_json(ask->invocation, a);
    }
    json_t *item = with(json_object(), "code", json_string("OK"));
    if (ask->kind != RUNNER_ASK_SPAWN) {
        return item;
    }
    item = with(item, "invocation", id_json(a->invocation));
    return with(item, "existing", json_boolean(a->flags & RUNNER_ANSWER_EXISTING));
}

/* ---- Responses ---- */

/* Takes the body. */
static void json_respond(struct http_request *r, unsigned status, json_t *body)
{
    static const char lost[] = "{\"code\":\"UNKNOWN\",\"detail\":\"the runner is out of memory\"}";
    struct buffer text = {};
    struct http_answer answer = {
        .status = 504, .type = PROBLEM_TYPE, .body = bytes_of(lost, sizeof lost - 1)};
    if (status_is_ok(buffer_append_json(&text, body, JSON_COMPACT))) {
        answer = (struct http_answer){.status = status,
                                      .type = status < 300 ? "application/json" : PROBLEM_TYPE,
                                      .body = bytes_of(text.data, text.size)};
    }
    json_decref(body);
    http_respond(r, &answer);
    buffer_close(&text);
}

static json_t *problem_json(unsigned status, const struct runner_answer *a)
{
    json_t *problem = with(error_json(a, "detail"), "title", json_string(status_text(a->code)));
    problem = with_failure_output(with(problem, "status", json_integer(status)), a);
    /* To the clients, LIMIT with an invocation means that the function has run. */
    const bool names = !id_is_zero(a->invocation) &&
                       (a->code != STATUS_LIMIT || (a->flags & RUNNER_ANSWER_RAN) != 0);
    return names ? with(problem, "invocation", id_json(a->invocation)) : problem;
}

void api_response_problem(struct http_request *r, const struct runner_answer *a)
{
    json_respond(r, http_status_of(a->code), problem_json(http_status_of(a->code), a));
}

struct status api_response_verdict(const struct runner_answer *a, struct buffer *out)
{
    json_t *verdict = a->code == STATUS_OK ? with(json_object(), "code", json_string("OK"))
                                           : problem_json(http_status_of(a->code), a);
    const struct status s = buffer_append_json(out, verdict, JSON_COMPACT);
    json_decref(verdict);
    return s;
}

void api_response_refuse(struct http_request *r, enum status_code code, const char *text)
{
    api_response_problem(
        r, &(struct runner_answer){.code = code, .data = bytes_of(text, strlen(text))});
}

void api_response_send(struct http_request *r, const struct api_request *q,
                       const struct runner_answer *a)
{
    if (a->code != STATUS_OK) {
        api_response_problem(r, a);
    } else if (q->route == API_CALL || q->route == API_OUTPUT) {
        char id[ID_STRING_BYTES];
        id_format(a->invocation, INVOCATION_PREFIX, id);
        http_respond(r,
                     &(struct http_answer){.status = 200,
                                           .type = "application/octet-stream",
                                           .headers = &(struct http_header){"skep-invocation", id},
                                           .headers_count = q->route == API_CALL,
                                           .body = a->data});
    } else {
        json_respond(r, q->route == API_SPAWN ? 202 : 200, api_response_item(q->asks, a));
    }
}

/* The list of the response that has the item; NULL: none. */
static const char *list_of(enum api_route route, const json_t *item)
{
    if (item == nullptr) {
        return "pending";
    }
    if (route == API_SPAWNS || json_object_get(item, "state") != nullptr) {
        return "items";
    }
    return json_object_get(item, "message") != nullptr ? "errors" : nullptr;
}

void api_response_batch(struct http_request *r, const struct api_request *q, json_t *const *items)
{
    json_t *body = q->route == API_OUTCOMES
                       ? json_pack("{s[]s[]s[]}", "items", "errors", "pending")
                       : json_pack("{s[]}", q->route == API_SPAWNS ? "items" : "errors");
    for (size_t i = 0; i < q->count && body != nullptr; i++) {
        const char *list = list_of(q->route, items[i]);
        if (list != nullptr &&
            json_array_append_new(json_object_get(body, list),
                                  items[i] != nullptr ? json_incref(items[i])
                                                      : id_json(q->asks[i].invocation)) != 0) {
            json_decref(body);
            body = nullptr;
        }
    }
    json_respond(r, 200, body);
}

const char *api_response_refusal_format(void *, const struct http_refusal *refusal,
                                        struct buffer *body)
{
    const struct runner_answer a = {.code = refusal->cause == HTTP_CAUSE_MEMORY ? STATUS_UNAVAILABLE
                                                                                : STATUS_INVALID,
                                    .data = bytes_of(refusal->text, strlen(refusal->text))};
    json_t *problem = problem_json(refusal->status, &a);
    const struct status s = buffer_append_json(body, problem, JSON_COMPACT);
    json_decref(problem);
    return status_is_ok(s) ? PROBLEM_TYPE : nullptr;
}
