#include "cli/shell/sandbox.h"

#include "cli/common/durable.h"
#include "common/clock.h"
#include "proto/holds.h"

#include <pthread.h>
#include <string.h>
#include <unistd.h>

enum { AWAIT_MS = 2000, ANSWER_MS = 15000, PAUSE_MS = 50, END_MS = 5000 };
enum { CREATE_TRIES_MAX = 10, NOTICE_BYTES = 128, NOTICE_NEAR_MS = 10000 };

/* Another thread may end the sandbox while its hold is replaced. */
static pthread_mutex_t hold_lock = PTHREAD_MUTEX_INITIALIZER;

struct status sandbox_create(struct shell_sandbox *s, struct client *c, struct errmsg *msg)
{
    const bool has_options = hold_options_are_set(&s->options);
    char key[SPAWN_KEY_BYTES_MAX + 1];
    TRY(idempotency_key_make(key, msg));
    const struct message m = {.type = MESSAGE_SPAWN,
                              .spawn = {.function = s->function,
                                        .key = key,
                                        .timeout_ms = s->timeout_ms,
                                        .hold = HOLD_EXEC,
                                        .options = &s->options,
                                        .options_count = has_options}};
    struct arena a = {};
    struct message answer;
    const struct status status = client_request(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg);
    (void)pthread_mutex_lock(&hold_lock);
    s->hold = status_is_ok(status) ? answer.spawn_reply.invocation : s->hold;
    (void)pthread_mutex_unlock(&hold_lock);
    arena_close(&a);
    return status;
}

static void wait_tell(struct shell_sandbox *s, const struct outcome *o)
{
    const char *why = o->held[0] != '\0' ? o->held : o->result_message;
    if (why[0] != '\0' && !s->told) {
        s->told = true;
        (void)fprintf(stderr, "skep: waiting for an instance of %s: ", s->function);
        output_text(stderr, why);
        (void)fputc('\n', stderr);
    }
}

/* NOT_LEADER: a change of the leader has ended the hold. */
static struct status hold_await(struct shell_sandbox *s, struct client *c, struct errmsg *msg)
{
    const struct message m = {
        .type = MESSAGE_OUTCOME_QUERY,
        .outcome_query = {.invocation = s->hold, .wait_ms = AWAIT_MS, .until_held = true}};
    struct arena a = {};
    struct message answer;
    const struct outcome *o = &answer.outcome;
    struct status status;
    while (status_is_ok(status = client_request(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg)) &&
           o->state == INVOCATION_QUEUED && id_is_zero(o->instance)) {
        wait_tell(s, o);
        if (s->gives_up != nullptr && s->gives_up(s)) {
            status = status_fail(msg, STATUS_CANCELED, "%s got no instance", s->function);
            break;
        }
        client_pause(c, o->held[0] != '\0' ? AWAIT_MS : 0);
    }
    if (status_is_ok(status) && o->state != INVOCATION_QUEUED) {
        status = status_fail(
            msg, o->result_code == STATUS_UNAVAILABLE ? STATUS_NOT_LEADER : STATUS_FAILED,
            "the sandbox has ended: %s", o->result_message);
    } else if (status_is_ok(status)) {
        s->instance = o->instance;
        s->revision = o->revision;
        s->canary = o->canary;
    }
    arena_close(&a);
    return status;
}

struct status sandbox_await(struct shell_sandbox *s, struct client *c, struct errmsg *msg)
{
    struct status status = hold_await(s, c, msg);
    for (int tries = 1; status.code == STATUS_NOT_LEADER && tries < CREATE_TRIES_MAX; tries++) {
        TRY(sandbox_create(s, c, msg));
        status = hold_await(s, c, msg);
    }
    return status;
}

struct status sandbox_attach(struct shell_sandbox *s, struct client *c, struct name *function,
                             struct errmsg *msg)
{
    const struct message m = {.type = MESSAGE_OUTCOME_QUERY, .outcome_query.invocation = s->hold};
    struct arena a = {};
    struct message answer;
    struct status status = client_request(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg);
    if (status_is_ok(status) && answer.outcome.hold != HOLD_EXEC) {
        status = status_fail(
            msg, STATUS_NOT_FOUND,
            "the invocation is not a sandbox of yours that runs commands; %s created it",
            answer.outcome.tenant);
    } else if (status_is_ok(status)) {
        (void)snprintf(function->text, sizeof function->text, "%s", answer.outcome.function);
        s->function = function->text;
        status = hold_await(s, c, msg);
    }
    arena_close(&a);
    return status.code == STATUS_NOT_LEADER ? status_of(STATUS_FAILED) : status;
}

/* If the instance has ended, a later try gets NOT_FOUND with the reason. */
static bool may_pass(enum status_code code)
{
    return code == STATUS_UNAVAILABLE || code == STATUS_UNKNOWN || code == STATUS_CRASHED ||
           code == STATUS_TIMEOUT || code == STATUS_LIMIT || code == STATUS_CANCELED;
}

/* Prints a notice when it is new or withdrawn, and again when its end is near. A process calls one
 * sandbox at a time, from any thread. */
static void notice_tell(const struct call *call, const struct call_reply *r)
{
    static char told[NOTICE_BYTES];
    static bool told_near;
    const bool is_near = r->notice[0] != '\0' && r->ends_in_ms <= NOTICE_NEAR_MS;
    (void)pthread_mutex_lock(&hold_lock);
    const bool is_news = strncmp(told, r->notice, sizeof told - 1) != 0 || is_near > told_near;
    (void)snprintf(told, sizeof told, "%s", r->notice);
    told_near = is_near;
    (void)pthread_mutex_unlock(&hold_lock);
    if (!is_news) {
        return;
    }
    const bool is_terminal = isatty(STDERR_FILENO); /* It may be raw, and show a prompt. */
    (void)!write(STDERR_FILENO, "\r\n", is_terminal ? 2 : 0);
    (void)fprintf(stderr, "skep: your instance of %s ", call->function);
    if (r->notice[0] == '\0') {
        (void)fputs("continues for now; the notice may return", stderr);
    } else {
        (void)fprintf(stderr, "may end in %u s: ", r->ends_in_ms / 1000);
        output_text(stderr, r->notice);
    }
    (void)!write(STDERR_FILENO, "\r", is_terminal ? 1 : 0);
    (void)fputc('\n', stderr);
}

static struct status call_repeat(struct client *c, const struct message *m,
                                 struct sandbox_exchange *x, struct errmsg *msg)
{
    struct message answer;
    for (uint64_t until_ms = 0;; client_pause(c, PAUSE_MS)) {
        const struct status s =
            client_request(c, m, m->call.timeout_ms + ANSWER_MS, &x->arena, &answer, msg);
        if (status_is_ok(s)) {
            notice_tell(&m->call, &answer.call_reply);
            return exec_message_decode(answer.call_reply.output, &x->arena, &x->response, msg);
        }
        if (s.code == STATUS_DENIED) {
            return status_prefix(msg, s, "the sandbox ends, because your access has ended");
        }
        const uint64_t now_ms = clock_now_ms(clock_real());
        until_ms = until_ms != 0 ? until_ms : now_ms + x->patience_ms;
        if (!may_pass(s.code) || now_ms >= until_ms) {
            return may_pass(s.code) ? status_of(STATUS_UNAVAILABLE) : s;
        }
    }
}

struct status sandbox_ask(const struct shell_sandbox *s, struct client *c,
                          struct sandbox_exchange *x, struct errmsg *msg)
{
    struct buffer payload = {};
    struct status status = exec_message_encode(&x->request, &payload);
    const struct message m = {.type = MESSAGE_CALL,
                              .call = {.function = s->function,
                                       .payload = bytes_of(payload.data, payload.size),
                                       .timeout_ms = HOLD_EXEC_CALL_MS,
                                       .hold = s->hold,
                                       .instance = s->instance}};
    status = status_is_ok(status) ? call_repeat(c, &m, x, msg)
                                  : status_fail(msg, status.code, "out of memory");
    buffer_close(&payload);
    return status;
}

void sandbox_end(const struct shell_sandbox *s, struct client *c)
{
    char id[ID_STRING_BYTES];
    (void)pthread_mutex_lock(&hold_lock);
    id_format(s->hold, INVOCATION_PREFIX, id);
    (void)pthread_mutex_unlock(&hold_lock);
    struct pair reason = {.key = "reason", .value = "its owner closed it"};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "invocation.cancel", .name = id, .args = &reason, .args_count = 1}};
    struct arena a = {};
    struct message answer;
    struct errmsg ignored = {.text = ""};
    client_on_wait(c, nullptr, nullptr);
    if (client_request(c, &m, END_MS, &a, &answer, &ignored).code == STATUS_UNKNOWN) {
        (void)!status_is_ok(client_request(c, &m, END_MS, &a, &answer, &ignored));
    }
    arena_close(&a);
}
