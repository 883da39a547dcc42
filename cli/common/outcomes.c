/* Waits for the outcomes of durable invocations, and prints them. An output goes to standard output
 * unchanged, and the reason for a missing one to standard error. */
#include "cli/common/durable.h"

#include "cli/common/large_payload.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdcountof.h>
#include <string.h>
#include <uv.h>

enum {
    WINDOW = 64,                 /* questions in flight for many ids */
    WINDOW_BYTES_MAX = 64 << 20, /* of outputs that wait for their turn */
    AGAIN_MS = 100,              /* an answer that came early is asked for again after this */
};

static uint64_t now_us(void)
{
    return uv_hrtime() / 1000;
}

/* ---- Printing ---- */

static const char *state_name(uint32_t state)
{
    return state == INVOCATION_QUEUED     ? "queued"
           : state == INVOCATION_DONE     ? "done"
           : state == INVOCATION_DEAD     ? "dead"
           : state == INVOCATION_CANCELED ? "canceled"
                                          : "unknown";
}

static void put_number(json_t *o, const char *key, uint64_t value)
{
    (void)json_object_set_new(o, key, json_integer((json_int_t)value));
}

static void put_text(json_t *o, const char *key, const char *text)
{
    json_t *t = json_text(text);
    (void)json_object_set_new(o, key, t == nullptr ? json_string("?") : t);
}

static void print_json(const struct outcome *r, size_t flags)
{
    char id[ID_STRING_BYTES];
    id_format(r->invocation, INVOCATION_PREFIX, id);
    json_t *o = json_object();
    put_text(o, "invocation", id);
    put_text(o, "function", r->function);
    put_text(o, "tenant", r->tenant);
    put_text(o, "state", state_name(r->state));
    put_text(o, "code", status_name(status_from_wire(r->result_code)));
    put_text(o, "message", r->result_message);
    put_number(o, "attempts", r->attempts);
    put_number(o, "crashes", r->crashes);
    put_number(o, "priority", r->priority);
    put_text(o, "key", r->key);
    put_number(o, "created_ms", r->created_ms);
    put_number(o, "not_before_ms", r->not_before_ms);
    put_number(o, "deadline_at_ms", r->deadline_at_ms);
    put_number(o, "ended_ms", r->ended_ms);
    put_number(o, "expires_ms", r->expires_ms);
    put_number(o, "run_us", r->run_us);
    put_text(o, "node", r->node);
    put_text(o, "held", r->held);
    const bool large = payload_is_large(r->output_bytes);
    json_t *text = large ? nullptr : json_stringn((const char *)r->output.data, r->output.size);
    /* A large output, and bytes that are no UTF-8 text, have no place in JSON; their number tells
     * that they were there. */
    (void)json_object_set_new(o, "output", text == nullptr ? json_null() : text);
    put_number(o, "output_bytes", large ? r->output_bytes : r->output.size);
    (void)output_json(stdout, o, flags);
}

/* Why there is no output. */
static void explain(const struct outcome *r)
{
    char id[ID_STRING_BYTES];
    id_format(r->invocation, INVOCATION_PREFIX, id);
    const char *why = r->result_message[0] != '\0' ? r->result_message
                                                   : status_text(status_from_wire(r->result_code));
    if (r->state == INVOCATION_QUEUED && r->held[0] != '\0') {
        (void)fprintf(stderr, "skep: %s has not started: ", id);
        output_safe(stderr, bytes_of(r->held, strlen(r->held)));
        (void)fputc('\n', stderr);
        return;
    }
    if (r->state == INVOCATION_QUEUED) {
        (void)fprintf(stderr, "skep: %s has not finished; %" PRIu32 " attempt%s so far\n", id,
                      r->attempts, r->attempts == 1 ? "" : "s");
        return;
    }
    (void)fprintf(stderr, "skep: %s is %s after %" PRIu32 " attempt%s: ", id,
                  r->state == INVOCATION_DEAD ? "a dead letter" : state_name(r->state), r->attempts,
                  r->attempts == 1 ? "" : "s");
    output_safe(stderr, bytes_of(why, strlen(why)));
    (void)fputc('\n', stderr);
}

static int outcome_code(const struct outcome *r)
{
    return r->state == INVOCATION_DONE     ? CLI_DONE
           : r->state == INVOCATION_QUEUED ? CLI_UNKNOWN
                                           : CLI_FAILED;
}

/* An output on one line: without its last line end, and as a JSON string when it has others. */
static int output_line(const struct outcome *r)
{
    if (payload_is_large(r->output_bytes)) {
        char id[ID_STRING_BYTES];
        id_format(r->invocation, INVOCATION_PREFIX, id);
        (void)fprintf(stderr, "skep: %s has an output over 4 MiB: skep result %s\n", id, id);
        (void)fputs("-\n", stdout);
        return CLI_FAILED;
    }
    const char *text = (const char *)r->output.data;
    size_t size = r->output.size;
    size -= size > 0 && text[size - 1] == '\n';
    size -= size > 0 && size < r->output.size && text[size - 1] == '\r';
    if (size == 0 || memchr(text, '\n', size) == nullptr) {
        (void)fwrite(size > 0 ? text : "", 1, size, stdout);
        (void)fputc('\n', stdout);
        return CLI_DONE;
    }
    json_t *string = json_stringn(text, size);
    if (string == nullptr) {
        char id[ID_STRING_BYTES];
        id_format(r->invocation, INVOCATION_PREFIX, id);
        (void)fprintf(
            stderr, "skep: %s has several lines that are not UTF-8 text: skep result %s\n", id, id);
    }
    (void)(string == nullptr ? fputc('-', stdout) : json_dumpf(string, stdout, JSON_ENCODE_ANY));
    (void)fputc('\n', stdout);
    json_decref(string);
    return string == nullptr ? CLI_FAILED : CLI_DONE;
}

static int outcome_show(const struct cli *cli, const struct outcome *r, bool many)
{
    if (cli->json) {
        print_json(r, many ? JSON_COMPACT : JSON_INDENT(2));
        return outcome_code(r);
    }
    if (r->state != INVOCATION_DONE) {
        explain(r);
        (void)fputs(many ? "-\n" : "", stdout);
        return outcome_code(r);
    }
    if (many) {
        return output_line(r);
    }
    if (r->output.size > 0) {
        (void)fwrite(r->output.data, 1, r->output.size, stdout);
    }
    return CLI_DONE;
}

/* Whether an answer holds an outcome; *s and *text otherwise say why not. */
static bool outcome_of(const struct message *answer, struct status *s, const char **text)
{
    const char *leader;
    *s = client_answer_status(answer, text, &leader);
    if (status_is_ok(*s) && answer->type != MESSAGE_OUTCOME) {
        *s = status_of(STATUS_INTERNAL);
        *text = "unexpected response type";
    }
    if (status_is_ok(*s) && answer->outcome.output.size == 0 && answer->outcome.output_bytes > 0 &&
        !payload_is_large(answer->outcome.output_bytes)) {
        *s = status_of(STATUS_UNAVAILABLE);
        *text = "the scheduler that answered does not have the output; try again";
    }
    return status_is_ok(*s);
}

/* What outcome_of made of an answer passes: who waits asks again. */
static bool outcome_passes(const struct message *answer, struct status s)
{
    if (status_is_ok(s)) {
        return answer->outcome.state == INVOCATION_QUEUED && answer->outcome.held[0] == '\0';
    }
    /* A call_reply is the client's own: nobody answered. */
    return answer->type != MESSAGE_CALL_REPLY &&
           (s.code == STATUS_UNAVAILABLE || s.code == STATUS_LIMIT);
}

/* ---- One ---- */

static uint32_t wait_part(uint64_t until_us)
{
    uint64_t now = now_us();
    uint64_t rest_ms = until_us > now ? (until_us - now) / 1000 : 0;
    return rest_ms > OUTCOME_WAIT_MS ? OUTCOME_WAIT_MS : (uint32_t)rest_ms;
}

/* Lets a full store evict the output. The command does not depend on it, so a failure is
 * ignored. */
static void release_lazily(struct client *c, struct id128 id)
{
    char name[ID_STRING_BYTES];
    struct arena a = {};
    struct message answer;
    struct errmsg msg;
    struct pair lazy = {.key = "lazy", .value = "yes"};
    id_format(id, INVOCATION_PREFIX, name);
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "invocation.release", .name = name, .args = &lazy, .args_count = 1}};
    const struct status ignored = client_ask(c, &m, CLIENT_REQUEST_MS, &a, &answer, &msg);
    (void)ignored;
    arena_close(&a);
}

int outcome_print(struct cli *cli, struct client *c, struct id128 id, uint64_t wait_ms,
                  bool releases, bool *told)
{
    int code = CLI_DONE;
    uint64_t until_us = now_us() + wait_ms * 1000;
    bool told_blocked = false;
    for (bool last = false; !last;) {
        struct arena a = {};
        struct message answer;
        struct errmsg msg = {.text = ""};
        const uint32_t part_ms = wait_ms == 0 ? 0 : wait_part(until_us);
        const struct message m = {
            .type = MESSAGE_OUTCOME_QUERY,
            .outcome_query = {.invocation = id, .wait_ms = part_ms, .takes_parts = true}};
        uint64_t asked_us = now_us();
        struct status s = client_ask(c, &m, part_ms + CLIENT_REQUEST_MS, &a, &answer, &msg);
        const char *text = msg.text;
        bool answered = status_is_ok(s);
        *told = answered && outcome_of(&answer, &s, &text);
        last = !answered || wait_ms == 0 || now_us() >= until_us || !outcome_passes(&answer, s);
        if (*told && !cli->json && payload_is_large(answer.outcome.output_bytes)) {
            s = large_payload_write(c, &answer.outcome, false, stdout, &msg);
            *told = status_is_ok(s);
            code = *told ? CLI_DONE : cli_fail(s, msg.text);
        } else if (last) {
            code = *told ? outcome_show(cli, &answer.outcome, false) : cli_fail(s, text);
        } else if (*told && !told_blocked && answer.outcome.blocked[0] != '\0') {
            told_blocked = true;
            (void)fputs("skep: still waiting: ", stderr);
            output_text(stderr, answer.outcome.blocked);
            (void)fputc('\n', stderr);
        }
        if (releases && last && code == CLI_DONE &&
            answer.outcome.output_bytes > SPAWN_INLINE_BYTES_MAX && fflush(stdout) == 0) {
            release_lazily(c, id);
        }
        arena_close(&a);
        if (!last && now_us() - asked_us < (uint64_t)AGAIN_MS * 1000) {
            client_pause(c, AGAIN_MS);
        }
    }
    return fflush(stdout) == 0 ? code : CLI_FAILED;
}

/* ---- Many ---- */

struct outcome_slot {
    bool asked, done;
    uint64_t asked_us, again_us;
    struct id128 id;
    struct outcome outcome; /* its texts and output lie in the arena */
    struct arena arena;
    size_t bytes;
    struct status status;
    char text[ERRMSG_BYTES_MAX];
};

struct outcomes {
    struct cli *cli;
    const struct id_list *ids;
    uint64_t until_us;
    bool wait;
    size_t next, printed;
    struct outcome_slot window[WINDOW];
    uint32_t slot_of[WINDOW]; /* by the client's place */
    size_t bytes;
    /* A leader holds answers back for a slow reader, but a gateway keeps them in its memory. */
    bool gateway;
    size_t asking, largest_bytes; /* questions in flight; of the outputs so far, 0 before any */
    int code;
    bool stopped; /* nobody answers: no more is asked */
    struct status failed;
    struct errmsg why;
    struct progress progress;
};

static enum client_fill slot_ask(struct outcomes *o, uint32_t at, uint32_t place, struct message *m)
{
    struct outcome_slot *s = &o->window[at];
    s->asked = true;
    o->asking++;
    s->asked_us = now_us();
    o->slot_of[place] = at;
    *m = (struct message){.type = MESSAGE_OUTCOME_QUERY,
                          .outcome_query = {.invocation = s->id,
                                            .wait_ms = o->wait ? wait_part(o->until_us) : 0,
                                            .takes_parts = true}};
    return CLIENT_FILLED;
}

static void outcomes_print_next(struct outcomes *o);

static enum client_fill outcomes_fill(void *data, uint32_t place, struct message *m)
{
    struct outcomes *o = data;
    if (o->stopped || ferror(stdout) != 0) {
        return CLIENT_NO_MORE;
    }
    const size_t expected_bytes = o->largest_bytes > 0 ? o->largest_bytes : PAYLOAD_BYTES_MAX;
    if (o->gateway && o->asking * expected_bytes >= WINDOW_BYTES_MAX) {
        return CLIENT_LATER;
    }
    /* The oldest first: with too much held, nobody else. */
    for (size_t n = o->printed; n < o->next; n++) {
        struct outcome_slot *s = &o->window[n % WINDOW];
        if (!s->asked && !s->done && now_us() >= s->again_us) {
            return slot_ask(o, (uint32_t)(n % WINDOW), place, m);
        }
        if (o->bytes >= WINDOW_BYTES_MAX) {
            return CLIENT_LATER;
        }
    }
    for (; o->next < o->ids->count && o->next - o->printed < WINDOW;) {
        uint32_t at = (uint32_t)(o->next % WINDOW);
        struct outcome_slot *s = &o->window[at];
        *s = (struct outcome_slot){.id = o->ids->items[o->next++]};
        if (!id_is_zero(s->id)) {
            return slot_ask(o, at, place, m);
        }
        s->done = true; /* a line of the batch that was refused */
        s->status = status_of(STATUS_FAILED);
        outcomes_print_next(o);
    }
    return o->next == o->ids->count && o->printed == o->next ? CLIENT_NO_MORE : CLIENT_LATER;
}

static void slot_print(struct outcomes *o, struct outcome_slot *s)
{
    int code = CLI_FAILED;
    if (status_is_ok(s->status)) {
        code = outcome_show(o->cli, &s->outcome, true);
    } else {
        (void)fputs(o->cli->json ? "null\n" : "-\n", stdout);
        if (s->text[0] != '\0') {
            char id[ID_STRING_BYTES];
            id_format(s->id, INVOCATION_PREFIX, id);
            (void)fprintf(stderr, "skep: %s: ", id);
            output_safe(stderr, bytes_of(s->text, strlen(s->text)));
            (void)fputc('\n', stderr);
        }
    }
    /* A failure says more than a wait that ended. */
    o->code = o->code == CLI_DONE || code == CLI_FAILED ? code : o->code;
}

static void outcomes_print_next(struct outcomes *o)
{
    while (o->printed < o->next && o->window[o->printed % WINDOW].done) {
        struct outcome_slot *s = &o->window[o->printed % WINDOW];
        progress_end(&o->progress);
        slot_print(o, s);
        o->bytes -= s->bytes;
        arena_close(&s->arena);
        o->printed++;
    }
    progress_show(&o->progress, o->printed, o->ids->count, "finished");
}

/* Copies what is printed of an outcome. */
static void slot_keep(struct outcomes *o, struct outcome_slot *s, const struct outcome *from)
{
    const struct {
        const char *from;
        const char **to;
    } texts[] = {{from->function, &s->outcome.function},
                 {from->tenant, &s->outcome.tenant},
                 {from->result_message, &s->outcome.result_message},
                 {from->key, &s->outcome.key},
                 {from->node, &s->outcome.node}};
    s->outcome = *from;
    for (size_t i = 0; i < countof(texts); i++) {
        *texts[i].to = mem_must(arena_text(&s->arena, texts[i].from, strlen(texts[i].from)));
    }
    s->outcome.output = bytes_of(
        mem_must(arena_text(&s->arena, from->output.size > 0 ? (const char *)from->output.data : "",
                            from->output.size)),
        from->output.size);
    s->bytes = from->output.size;
    o->bytes += s->bytes;
    o->largest_bytes = s->bytes >= o->largest_bytes ? s->bytes + 1 : o->largest_bytes;
}

static void outcomes_done(void *data, uint32_t place, const struct message *answer, uint64_t)
{
    struct outcomes *o = data;
    struct outcome_slot *s = &o->window[o->slot_of[place]];
    const char *text = "";
    s->asked = false;
    o->asking--;
    bool got = outcome_of(answer, &s->status, &text);
    if (o->wait && now_us() < o->until_us && outcome_passes(answer, s->status)) {
        s->again_us = s->asked_us + (uint64_t)AGAIN_MS * 1000;
        return;
    }
    s->done = true;
    if (got) {
        slot_keep(o, s, &answer->outcome);
    } else {
        (void)snprintf(s->text, sizeof s->text, "%s",
                       text[0] != '\0' ? text : status_text(s->status.code));
    }
    if (!got && !o->stopped && answer->type == MESSAGE_CALL_REPLY) {
        o->stopped = true; /* Nobody answered: nor will the next. */
        o->failed = s->status;
        (void)snprintf(o->why.text, sizeof o->why.text, "%s", s->text);
    }
    outcomes_print_next(o);
}

/* Those that were to be asked again when it stopped. */
static void outcomes_rest(struct outcomes *o)
{
    for (size_t n = o->printed; n < o->next; n++) {
        struct outcome_slot *s = &o->window[n % WINDOW];
        if (!s->done) {
            s->done = true;
            s->status = o->failed;
            (void)snprintf(s->text, sizeof s->text, "%s", o->why.text);
        }
    }
    outcomes_print_next(o);
}

int outcomes_print(struct cli *cli, struct client *c, const struct id_list *ids, uint64_t wait_ms,
                   bool *told)
{
    struct outcomes *o = mem_must(mem_zalloc(1, sizeof *o));
    o->cli = cli;
    o->ids = ids;
    o->gateway = client_has_gateway(c);
    o->wait = wait_ms > 0;
    o->until_us = now_us() + wait_ms * 1000;
    const struct client_load load = {.data = o,
                                     .outstanding = WINDOW,
                                     .give_up_ms = OUTCOME_WAIT_MS + CLIENT_REQUEST_MS,
                                     .until_us = UINT64_MAX,
                                     .fill = outcomes_fill,
                                     .done = outcomes_done};
    struct errmsg msg = {.text = ""};
    struct status s = client_load_run(c, &load, &msg);
    if (o->stopped) {
        outcomes_rest(o);
        s = o->failed;
        msg = o->why;
    }
    progress_end(&o->progress);
    for (size_t i = 0; i < WINDOW; i++) {
        arena_close(&o->window[i].arena);
    }
    int code = o->code;
    mem_free(o);
    *told = status_is_ok(s);
    if (fflush(stdout) != 0) {
        return CLI_FAILED;
    }
    return *told ? code : cli_fail(s, msg.text);
}
