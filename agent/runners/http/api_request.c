#include "agent/runners/http/api_request.h"

#include "common/base64.h"
#include "common/check.h"
#include "common/dates.h"
#include "common/http/header_tokens.h"
#include "common/percent.h"
#include "common/runner/upload.h"
#include "common/trace_context.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define API_ROOT "/api/v1/"
constexpr uint64_t EXACT_MAX = (UINT64_C(1) << 53) - 1;

enum { DAY_MS = 24 * 3600 * 1000, WAIT_MS_MAX = 60 * 1000, SEGMENTS_MAX = 5 };

/* ---- Options: parameters of the query, and members of a batch ---- */

enum option {
    TIMEOUT_MS,
    PRIORITY,
    DELAY_MS,
    AT_MS,
    DEADLINE_MS,
    TTL_MS,
    WAIT_MS,
    NUMBER,
    UPLOAD_BYTES,
    KEY, /* texts from here on */
    REASON,
    UPLOAD,
    LAZY,
    ONCE,
    FORGET,
    OPTIONS_COUNT,
};

#define BIT(option) (1U << (option))
#define OF_SPAWN                                                                                   \
    (BIT(TIMEOUT_MS) | BIT(PRIORITY) | BIT(DELAY_MS) | BIT(AT_MS) | BIT(DEADLINE_MS) | BIT(TTL_MS))

static const struct {
    const char *name;
    uint64_t min, max; /* of a text: its bytes */
} option_rows[OPTIONS_COUNT] = {
    [TIMEOUT_MS] = {"timeout_ms", 1, DAY_MS},
    [PRIORITY] = {"priority", 1, 9},
    [DELAY_MS] = {"delay_ms", 0, EXACT_MAX},
    [AT_MS] = {"at_ms", 1, EXACT_MAX},
    [DEADLINE_MS] = {"deadline_ms", 1, EXACT_MAX},
    [TTL_MS] = {"ttl_ms", 1, EXACT_MAX},
    [WAIT_MS] = {"wait_ms", 0, WAIT_MS_MAX},
    [NUMBER] = {"number", 1, 256},
    [UPLOAD_BYTES] = {"upload_bytes", 1, EXACT_MAX},
    [KEY] = {"key", 1, 128},
    [REASON] = {"reason", 0, 200},
    [UPLOAD] = {"upload", 1, 128},
    [LAZY] = {"lazy", 4, 5}, /* Accepted for the clients' maps. An ASK releases at once. */
    [ONCE] = {"once", 4, 5},
    [FORGET] = {"forget", 4, 5},
};

struct api_request_options {
    unsigned given;
    uint64_t numbers[KEY];
    const char *texts[OPTIONS_COUNT]; /* borrowed */
};

static struct status option_find(unsigned allowed, const char *name, enum option *out,
                                 struct errmsg *msg)
{
    for (enum option o = 0; o < OPTIONS_COUNT; o++) {
        if ((allowed & BIT(o)) != 0 && strcmp(option_rows[o].name, name) == 0) {
            *out = o;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID, "this request takes no \"%.64s\" inside an instance",
                       name);
}

/* text: NULL for a number. */
static struct status option_put(struct api_request_options *all, enum option o, const char *text,
                                uint64_t number, struct errmsg *msg)
{
    const uint64_t value = text != nullptr ? strlen(text) : number;
    if ((all->given & BIT(o)) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s is given twice", option_rows[o].name);
    }
    if ((text != nullptr) != (o >= KEY) || value < option_rows[o].min ||
        value > option_rows[o].max) {
        return status_fail(msg, STATUS_INVALID, "%s: %s %" PRIu64 " to %" PRIu64 "%s is expected",
                           option_rows[o].name, o >= KEY ? "a string of" : "a whole number from",
                           option_rows[o].min, option_rows[o].max, o >= KEY ? " bytes" : "");
    }
    all->given |= BIT(o);
    if (o >= KEY) {
        all->texts[o] = text;
    } else {
        all->numbers[o] = number;
    }
    return status_ok();
}

static struct status query_read(char *query, unsigned allowed, struct api_request_options *out,
                                struct errmsg *msg)
{
    char *rest = nullptr;
    for (char *name = strtok_r(query, "&", &rest); name != nullptr;
         name = strtok_r(nullptr, "&", &rest)) {
        char *value = name + strcspn(name, "=");
        if (*value == '=') {
            *value++ = '\0';
        }
        enum option o = 0;
        TRY(option_find(allowed, name, &o, msg));
        size_t size;
        if (!percent_decode(value, &size) || strlen(value) != size) {
            return status_fail(msg, STATUS_INVALID, "%s: bad percent-encoding", name);
        }
        const bool is_number =
            o < KEY && value[0] != '\0' && value[strspn(value, "0123456789")] == '\0';
        TRY(option_put(out, o, is_number ? nullptr : value,
                       is_number ? strtoull(value, nullptr, 10) : 0, msg));
    }
    return status_ok();
}

static struct status member_read(const char *name, const json_t *value, unsigned allowed,
                                 struct api_request_options *out, struct errmsg *msg)
{
    enum option o = 0;
    if (json_is_null(value)) {
        return status_ok();
    }
    TRY(option_find(allowed, name, &o, msg));
    const char *text = json_string_value(value);
    const bool is_text = text != nullptr && strlen(text) == json_string_length(value);
    const double number = json_is_number(value) ? json_number_value(value) : -1;
    const bool is_whole =
        number >= 0 && number <= (double)EXACT_MAX && number <= (double)(uint64_t)number;
    return option_put(out, o, is_text ? text : nullptr, is_whole ? (uint64_t)number : UINT64_MAX,
                      msg);
}

static void text_fill(char out[RUNNER_ASK_TEXT_BYTES], const char *text)
{
    if (text != nullptr) {
        (void)snprintf(out, RUNNER_ASK_TEXT_BYTES, "%s", text);
    }
}

static struct status flag_fill(const struct api_request_options *all, enum option o, uint8_t flag,
                               struct runner_ask *ask, struct errmsg *msg)
{
    const char *text = all->texts[o];
    if (text == nullptr || strcmp(text, "false") == 0) {
        return status_ok();
    }
    if (strcmp(text, "true") != 0) {
        return status_fail(msg, STATUS_INVALID, "%s: true or false is expected",
                           option_rows[o].name);
    }
    ask->flags |= flag;
    return status_ok();
}

static struct status ask_fill(const struct api_request_options *o, struct runner_ask *ask,
                              struct errmsg *msg)
{
    if ((o->given & BIT(DELAY_MS)) != 0 && (o->given & BIT(AT_MS)) != 0) {
        return status_fail(msg, STATUS_INVALID, "give one of delay_ms and at_ms");
    }
    if ((o->given & BIT(AT_MS)) != 0) {
        TRY(status_prefix(msg, date_check_unit(o->numbers[AT_MS], msg), "at_ms"));
    }
    if (ask->kind == RUNNER_ASK_SPAWN &&
        (o->texts[UPLOAD] != nullptr) != (o->numbers[UPLOAD_BYTES] != 0)) {
        return status_fail(msg, STATUS_INVALID, "give both upload and upload_bytes");
    }
    if (ask->payload.size > RUNNER_FRAME_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "the payload is larger than 4 MiB");
    }
    TRY(flag_fill(o, ONCE, RUNNER_ASK_ONCE, ask, msg));
    TRY(flag_fill(o, FORGET, RUNNER_ASK_FORGET, ask, msg));
    /* No route takes more than one of these three. */
    ask->timeout_ms = (uint32_t)(o->numbers[TIMEOUT_MS] | o->numbers[WAIT_MS] | o->numbers[NUMBER]);
    ask->priority = (uint8_t)o->numbers[PRIORITY];
    ask->delay_ms = o->numbers[DELAY_MS];
    ask->at_ms = o->numbers[AT_MS];
    ask->deadline_ms = o->numbers[DEADLINE_MS];
    ask->ttl_ms = o->numbers[TTL_MS];
    ask->upload_bytes = o->numbers[UPLOAD_BYTES];
    text_fill(ask->text, o->texts[KEY]);
    text_fill(ask->text, o->texts[REASON]);
    text_fill(ask->kind == RUNNER_ASK_SPAWN ? ask->upload : ask->text, o->texts[UPLOAD]);
    return status_ok();
}

/* ---- Batches ---- */

/* An upper bound. jansson has no limit of its own, and takes far more memory than the text. */
static size_t values_count(struct bytes json)
{
    size_t count = 1;
    bool in_string = false;
    for (size_t i = 0; i < json.size; i++) {
        const uint8_t c = json.data[i];
        i += in_string && c == '\\';
        in_string ^= c == '"';
        count += !in_string && (c == ',' || c == '[' || c == '{');
    }
    return count;
}

static struct status payload_read(const json_t *string, bool is_base64, struct arena *arena,
                                  struct bytes *out, struct errmsg *msg)
{
    const struct bytes text = bytes_of(json_string_value(string), json_string_length(string));
    if (text.data == nullptr || out->data != nullptr) {
        return status_fail(msg, STATUS_INVALID, "give one string as payload or payload_base64");
    }
    uint8_t *data = arena_alloc(arena, text.size + 1);
    if (data == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    size_t size = text.size;
    if (!is_base64) {
        memcpy(data, text.data, size);
    } else if (!base64_decode(text, data, &size)) {
        return status_fail(msg, STATUS_INVALID, "payload_base64: not base64");
    }
    *out = bytes_of(data, size);
    return status_ok();
}

static struct status item_read(json_t *item, struct arena *arena, struct runner_ask *ask,
                               struct errmsg *msg)
{
    struct api_request_options options = {};
    const char *name;
    json_t *value;
    if (!json_is_object(item)) {
        return status_fail(msg, STATUS_INVALID, "an object is expected");
    }
    json_object_foreach(item, name, value) {
        const bool is_base64 = strcmp(name, "payload_base64") == 0;
        TRY(!json_is_null(value) && (is_base64 || strcmp(name, "payload") == 0)
                ? payload_read(value, is_base64, arena, &ask->payload, msg)
                : member_read(name, value, OF_SPAWN | BIT(KEY), &options, msg));
    }
    return ask_fill(&options, ask, msg);
}

static struct status id_read(const json_t *string, struct runner_ask *ask, struct errmsg *msg)
{
    const char *text = json_string_value(string);
    return text != nullptr && strlen(text) == json_string_length(string)
               ? id_parse(text, INVOCATION_PREFIX, &ask->invocation, msg)
               : status_fail(msg, STATUS_INVALID, "an invocation's id is expected");
}

/* Replaces the one ASK of *q, which is the pattern for those of the items. */
static struct status batch_read(json_t *body, struct arena *arena, struct api_request *q,
                                struct errmsg *msg)
{
    const char *list_name = q->route == API_SPAWNS ? "items" : "ids", *name;
    const json_t *list = json_object_get(body, list_name);
    if (!json_is_array(list) || json_array_size(list) > API_BATCH_ITEMS_MAX) {
        return status_fail(msg, STATUS_INVALID, "%s: a list of at most %d is expected", list_name,
                           API_BATCH_ITEMS_MAX);
    }
    struct api_request_options options = {};
    json_t *value;
    json_object_foreach(body, name, value) {
        if (value != list) {
            TRY(member_read(name, value, q->route == API_OUTCOMES ? BIT(WAIT_MS) : 0, &options,
                            msg));
        }
    }
    struct runner_ask *pattern = q->asks;
    TRY(ask_fill(&options, pattern, msg));
    q->count = json_array_size(list);
    q->asks = arena_alloc(arena, (q->count + 1) * sizeof *q->asks);
    if (q->asks == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < q->count; i++) {
        q->asks[i] = *pattern;
        value = json_array_get(list, i);
        const struct status s = q->route == API_SPAWNS ? item_read(value, arena, &q->asks[i], msg)
                                                       : id_read(value, &q->asks[i], msg);
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "%s[%zu]", list_name, i);
        }
    }
    return status_ok();
}

static struct status batch_decode(struct bytes text, struct arena *arena, struct api_request *q,
                                  struct errmsg *msg)
{
    if (text.size == 0 || values_count(text) > API_BATCH_VALUES_MAX) {
        return status_fail(msg, STATUS_INVALID, "the body must be JSON with at most %d values",
                           API_BATCH_VALUES_MAX);
    }
    json_error_t error;
    json_t *body = json_loadb((const char *)text.data, text.size,
                              JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    if (body == nullptr) {
        return status_fail(msg, STATUS_INVALID, "JSON: %s", error.text);
    }
    const struct status s = batch_read(body, arena, q, msg);
    json_decref(body);
    return s;
}

/* ---- Routes ---- */

static const struct route_row {
    const char *method, *collection;
    const char *leaf; /* behind a name; "": the name ends the path; NULL: the collection does */
    enum runner_ask_kind kind;
    unsigned allowed, needed;
} route_rows[] = {
    [API_CALL] = {"POST", "functions", "call", RUNNER_ASK_CALL, BIT(TIMEOUT_MS), 0},
    [API_SPAWN] = {"POST", "functions", "spawn", RUNNER_ASK_SPAWN,
                   OF_SPAWN | BIT(ONCE) | BIT(UPLOAD) | BIT(UPLOAD_BYTES), 0},
    [API_PART_PUT] = {"PUT", "functions", "parts", RUNNER_ASK_PART_PUT, BIT(UPLOAD) | BIT(NUMBER),
                      BIT(UPLOAD) | BIT(NUMBER)},
    [API_RESULT] = {"GET", "invocations", "result", RUNNER_ASK_RESULT, BIT(WAIT_MS), 0},
    [API_OUTPUT] = {"GET", "invocations", "output", RUNNER_ASK_PART_GET, BIT(NUMBER), BIT(NUMBER)},
    [API_CANCEL] = {"DELETE", "invocations", "", RUNNER_ASK_CANCEL, BIT(REASON), 0},
    [API_RELEASE] = {"DELETE", "invocations", "result", RUNNER_ASK_RELEASE, BIT(LAZY) | BIT(FORGET),
                     0},
    [API_SPAWNS] = {"POST", "functions", "spawns", RUNNER_ASK_SPAWN, 0, 0},
    [API_OUTCOMES] = {"POST", "outcomes", nullptr, RUNNER_ASK_RESULT, 0, 0},
    [API_RELEASES] = {"POST", "releases", nullptr, RUNNER_ASK_RELEASE, BIT(LAZY) | BIT(FORGET), 0},
};

struct path {
    const char *space;                    /* "": not given */
    const char *collection, *name, *leaf; /* as in a route's row */
};

/* Cuts the text in place. False: no route has such a path. */
static bool path_split(char *text, struct path *out)
{
    const char *segments[SEGMENTS_MAX] = {nullptr};
    size_t count = 0;
    if (strncmp(text, API_ROOT, strlen(API_ROOT)) != 0) {
        return false;
    }
    for (char *rest = text + strlen(API_ROOT); rest != nullptr; count++) {
        if (count == SEGMENTS_MAX || *rest == '/' || *rest == '\0') {
            return false;
        }
        segments[count] = strsep(&rest, "/");
    }
    const bool has_space = count == SEGMENTS_MAX && strcmp(segments[0], "namespaces") == 0 &&
                           strcmp(segments[2], "functions") == 0;
    const char **own = has_space ? segments + 2 : segments;
    *out = (struct path){has_space ? segments[1] : "", own[0], own[1], count == 2 ? "" : own[2]};
    return has_space || count <= 3;
}

static bool route_find(const char *method, const struct path *p, enum api_route *out)
{
    for (enum api_route route = 0; route < countof(route_rows); route++) {
        const struct route_row *row = &route_rows[route];
        if (strcmp(row->method, method) == 0 && strcmp(row->collection, p->collection) == 0 &&
            (row->leaf == nullptr || p->leaf == nullptr ? row->leaf == p->leaf
                                                        : strcmp(row->leaf, p->leaf) == 0)) {
            *out = route;
            return true;
        }
    }
    return false;
}

static struct status subject_read(const struct path *p, struct runner_ask *ask, struct errmsg *msg)
{
    if (strcmp(p->collection, "invocations") == 0) {
        return id_parse(p->name, INVOCATION_PREFIX, &ask->invocation, msg);
    }
    if (p->name != nullptr &&
        (size_t)snprintf(ask->function, sizeof ask->function, "%s%s%s", p->space,
                         p->space[0] != '\0' ? "/" : "", p->name) >= sizeof ask->function) {
        return status_fail(msg, STATUS_INVALID, "the function's name is too long");
    }
    return status_ok();
}

static struct bytes header_bytes(const struct http_request *r, const char *name)
{
    const char *value = http_header_find(r, name);
    return value != nullptr ? bytes_of(value, strlen(value)) : bytes_of("", 0);
}

static struct status options_read(const struct http_request *r, char *query, enum api_route route,
                                  struct runner_ask *ask, struct errmsg *msg)
{
    struct api_request_options options = {};
    const char *key = http_header_find(r, "idempotency-key");
    TRY(query_read(query, route_rows[route].allowed, &options, msg));
    if (key != nullptr) {
        TRY(route == API_SPAWN
                ? option_put(&options, KEY, key, 0, msg)
                : status_fail(msg, STATUS_INVALID, "only a spawn takes Idempotency-Key"));
    }
    for (enum option o = 0; o < OPTIONS_COUNT; o++) {
        if ((route_rows[route].needed & ~options.given & BIT(o)) != 0) {
            return status_fail(msg, STATUS_INVALID, "%s is missing", option_rows[o].name);
        }
    }
    return ask_fill(&options, ask, msg);
}

static struct bytes trace_read(const struct http_request *r, struct trace_context *out)
{
    const struct bytes state = header_bytes(r, "tracestate");
    return trace_context_parse(header_bytes(r, "traceparent"), &state, 1, out);
}

/* ---- Base URLs ---- */

bool api_request_upgrades(const struct http_request *r)
{
    const char *upgrade = http_header_find(r, "upgrade");
    return upgrade != nullptr && http_list_has(upgrade, "websocket") && !r->old && !r->upload &&
           strcmp(r->method, "GET") == 0;
}

/* Returns "/SECRET", or "" for a base URL without one. */
static const char *secret_path_of(const struct http_request *r)
{
    const struct api_callee *callee = r->listener;
    return callee != nullptr ? callee->secret_path : "";
}

/* Returns what follows the secret, which may be ""; NULL: the path lacks the secret. The time does
 * not depend on how much of a guess is right. */
static const char *callee_path_find(const struct http_request *r)
{
    const char *secret = secret_path_of(r);
    const size_t size = strlen(secret);
    if (strlen(r->path) < size) {
        return nullptr;
    }
    unsigned difference = 0;
    for (size_t i = 0; i < size; i++) {
        difference |= (unsigned char)(r->path[i] ^ secret[i]);
    }
    const char *rest = r->path + size;
    return difference == 0 && (rest[0] == '/' || rest[0] == '\0') ? rest : nullptr;
}

/* Returns the target of a Location from its first slash on; NULL: it is relative, or elsewhere. */
static const char *own_target_find(const struct http_request *r, const char *location)
{
    if (location[0] == '/') {
        return location[1] != '/' ? location : nullptr;
    }
    if (strncmp(location, "http://", strlen("http://")) != 0) {
        return nullptr;
    }
    const char *host = location + strlen("http://");
    const size_t size = strlen(r->host);
    return strncmp(host, r->host, size) == 0 && host[size] == '/' ? host + size : nullptr;
}

/* The new Location is relative where it can be, because a caller may pass it on to a browser. */
struct status api_request_redirect(const struct http_request *r, const char *location,
                                   struct buffer *out)
{
    const char *secret = secret_path_of(r), *path = callee_path_find(r);
    const char *target = own_target_find(r, location);
    CHECK(path != nullptr);
    if (secret[0] == '\0' || target == nullptr) {
        return status_ok();
    }
    if (path[0] == '\0') {
        return buffer_printf(out, "%s%s%c", secret, target, '\0');
    }
    TRY(buffer_printf(out, "."));
    for (const char *at = strchr(path + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        TRY(buffer_printf(out, "/.."));
    }
    return buffer_printf(out, "%s%c", target, '\0');
}

/* The callee's agent checks the request, and says who has sent it (proto/http_caller.h). */
static struct status head_write(const struct http_request *r, const char *path, struct buffer *out)
{
    TRY(buffer_printf(out, "%s %s%s%s HTTP/1.1\r\nhost: %s\r\n", r->method,
                      path[0] != '\0' ? path : "/", r->query[0] != '\0' ? "?" : "", r->query,
                      r->host[0] != '\0' ? r->host : "localhost"));
    for (const struct http_header *h = r->headers; h < r->headers + r->headers_count; h++) {
        if (!http_list_has(API_LOCAL_HEADERS ",expect,host", h->name)) {
            TRY(header_tokens_write_without(h, out));
        }
    }
    if (api_request_upgrades(r)) {
        TRY(buffer_printf(out, "connection: upgrade\r\nupgrade: websocket\r\n"));
    }
    if (r->upload && r->length < 0) {
        TRY(buffer_printf(out, UPLOAD_CHUNKED_HEADER));
    } else if (r->upload || r->body.size > 0 || r->method[0] == 'P') {
        TRY(buffer_printf(out, "content-length: %zu\r\n",
                          r->upload ? (size_t)r->length : r->body.size));
    }
    return buffer_printf(out, "\r\n");
}

static struct status url_decode(const struct http_request *r, struct arena *arena,
                                struct api_request *out, struct errmsg *msg)
{
    const struct api_callee *callee = r->listener;
    const char *path = callee_path_find(r);
    if (path == nullptr) {
        return status_fail(msg, STATUS_DENIED,
                           "the request lacks the secret path of this base URL; append your path "
                           "to the whole value of SKEP_URL_NAME");
    }
    struct buffer head = {};
    struct runner_ask *ask = arena_alloc(arena, sizeof *ask);
    struct trace_context *trace = arena_alloc(arena, sizeof *trace);
    uint8_t *request = status_is_ok(head_write(r, path, &head))
                           ? arena_alloc(arena, head.size + r->body.size)
                           : nullptr;
    const bool is_made = ask != nullptr && trace != nullptr && request != nullptr;
    if (is_made) {
        memcpy(request, head.data, head.size);
        if (r->body.size > 0) {
            memcpy(request + head.size, r->body.data, r->body.size);
        }
        *ask = (struct runner_ask){.kind = RUNNER_ASK_CALL,
                                   .flags = RUNNER_ASK_STREAM | RUNNER_ASK_HTTP |
                                            (r->upload ? RUNNER_ASK_UPLOAD : 0),
                                   .payload = bytes_of(request, head.size + r->body.size),
                                   .trace = trace_read(r, trace)};
        (void)snprintf(ask->function, sizeof ask->function, "%s", callee->function);
        *out = (struct api_request){.route = API_CALL, .asks = ask, .count = 1};
    }
    buffer_close(&head);
    return is_made ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

struct status api_request_decode(const struct http_request *r, struct arena *arena,
                                 struct api_request *out, struct errmsg *msg)
{
    if (api_request_is_for_url(r)) {
        return url_decode(r, arena, out, msg);
    }
    char *text = arena_text(arena, r->path, strlen(r->path));
    char *query = arena_text(arena, r->query, strlen(r->query));
    struct runner_ask *ask = arena_alloc(arena, sizeof *ask);
    struct trace_context *trace = arena_alloc(arena, sizeof *trace);
    if (text == nullptr || query == nullptr || ask == nullptr || trace == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct path path;
    struct api_request q = {
        .asks = ask, .count = 1, .takes_parts = http_header_find(r, "skep-parts") != nullptr};
    if (!path_split(text, &path) || !route_find(r->method, &path, &q.route)) {
        return status_fail(
            msg, STATUS_NOT_FOUND,
            "an instance's socket has no %s %.200s: it serves calls, spawns and their results",
            r->method, r->path);
    }
    *ask = (struct runner_ask){.kind = route_rows[q.route].kind};
    if (q.route == API_CALL || q.route == API_SPAWN || q.route == API_PART_PUT) {
        ask->payload = r->body;
    }
    if (ask->kind == RUNNER_ASK_CALL || ask->kind == RUNNER_ASK_SPAWN) {
        ask->trace = trace_read(r, trace);
    }
    if (q.route == API_CALL) {
        q.format = item_format_choose(r);
        ask->flags = q.format != ITEM_FORMAT_NONE ? RUNNER_ASK_STREAM : 0;
    } else if (q.route == API_OUTCOMES) {
        ask->flags = RUNNER_ASK_SMALL;
    } else if (q.route == API_RESULT && q.takes_parts) {
        ask->flags = RUNNER_ASK_IN_PARTS;
    }
    TRY(subject_read(&path, ask, msg));
    TRY(options_read(r, query, q.route, ask, msg));
    if (q.route >= API_SPAWNS) {
        TRY(batch_decode(r->body, arena, &q, msg));
    }
    *out = q;
    return status_ok();
}
