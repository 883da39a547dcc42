#include "cli/pool/provider.h"

#include "common/ids.h"
#include "common/json_buffer.h"

static const char *const actions[] = {
    [PROVIDER_ADD] = "add", [PROVIDER_REMOVE] = "remove", [PROVIDER_LIST] = "list", nullptr};

/* The element of the list that equals the text, or NULL. */
static const char *const *word_find(const char *const *words, const char *text)
{
    while (*words != nullptr && strcmp(*words, text) != 0) {
        words++;
    }
    return *words != nullptr ? words : nullptr;
}

bool provider_action_parse(const char *text, enum provider_action *out)
{
    const char *const *found = word_find(actions, text);
    if (found != nullptr) {
        *out = (enum provider_action)(found - actions);
    }
    return found != nullptr;
}

const char *provider_action_name(enum provider_action action)
{
    return actions[action];
}

/* ---- Requests ---- */

static bool text_put(json_t *object, const char *key, const char *text)
{
    return json_object_set_new(object, key, json_text(text)) == 0;
}

/* Puts an object with the fields whose keys begin with the prefix. */
static bool prefixed_put(json_t *request, const char *key, const struct record *order,
                         const char *prefix)
{
    json_t *object = json_object();
    size_t size = strlen(prefix);
    bool ok = json_object_set_new(request, key, object) == 0;
    for (size_t i = 0; ok && i < order->fields_count; i++) {
        const struct pair *p = &order->fields[i];
        ok = strncmp(p->key, prefix, size) != 0 || text_put(object, p->key + size, p->value);
    }
    return ok;
}

struct status provider_request_encode(const struct provider_request *r, struct buffer *out)
{
    json_t *o = json_object();
    bool ok = text_put(o, "do", actions[r->action]) && text_put(o, "cluster", r->cluster) &&
              text_put(o, "pool", r->pool) &&
              (r->action == PROVIDER_LIST || text_put(o, "machine", r->machine)) &&
              prefixed_put(o, "labels", r->order, "label.") &&
              prefixed_put(o, "options", r->order, "option.") &&
              (r->action != PROVIDER_ADD ||
               (text_put(o, "token", r->token) && text_put(o, "user_data", r->user_data) &&
                (r->allow_faults == nullptr || text_put(o, "allow_faults", r->allow_faults))));
    struct status s = buffer_append_json(out, ok ? o : nullptr, JSON_COMPACT);
    json_decref(o);
    return status_is_ok(s) ? buffer_append(out, "\n", 1) : s;
}

/* ---- Answers ---- */

/* A field that is absent or null reads as "". */
static struct status string_get(const json_t *object, const char *key, const char **out,
                                struct errmsg *msg)
{
    const json_t *value = json_object_get(object, key);
    if (value != nullptr && !json_is_null(value) && !json_is_string(value)) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not a string", key);
    }
    *out = json_is_string(value) ? json_string_value(value) : "";
    return status_ok();
}

/* Copies at most max bytes of UTF-8, whole characters only, with blanks for control characters. */
static struct status line_copy(const char *text, size_t max, struct arena *a, const char **out)
{
    size_t size = strnlen(text, max);
    while (size > 0 && ((unsigned char)text[size] & 0xC0) == 0x80) {
        size--;
    }
    char *line = arena_text(a, text, size);
    if (line == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < size; i++) {
        unsigned char c = (unsigned char)line[i];
        if (c == 0xC2 && (unsigned char)line[i + 1] < 0xA0) {
            line[i] = line[i + 1] = ' ';
        } else if (c < ' ' || c == 0x7F) {
            line[i] = ' ';
        }
    }
    *out = line;
    return status_ok();
}

/* The two optional fields that an answer and a listed machine share. */
static struct status details_decode(const json_t *object, struct arena *a, const char **id,
                                    const char **message, struct errmsg *msg)
{
    const char *text = "";
    TRY(string_get(object, "id", &text, msg));
    if (strlen(text) > PROVIDER_ID_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "\"id\" has more than %d bytes",
                           PROVIDER_ID_BYTES_MAX);
    }
    TRY(line_copy(text, PROVIDER_ID_BYTES_MAX, a, id));
    TRY(string_get(object, "message", &text, msg));
    return line_copy(text, PROVIDER_MESSAGE_BYTES_MAX, a, message);
}

static struct status machine_decode(const json_t *object, struct arena *a,
                                    struct provider_machine *out, struct errmsg *msg)
{
    static const char *const states[] = {"booting", "running", "stopped", nullptr};
    const char *text = "";
    struct name name;
    if (!json_is_object(object)) {
        return status_fail(msg, STATUS_INVALID, "not an object");
    }
    TRY(string_get(object, "machine", &text, msg));
    TRY(name_parse("\"machine\"", text, strlen(text), &name, msg));
    TRY(line_copy(name.text, NAME_BYTES_MAX, a, &out->name));
    TRY(string_get(object, "state", &text, msg));
    const char *const *state = word_find(states, text);
    if (state == nullptr) {
        return status_fail(msg, STATUS_INVALID, "\"state\" is not booting, running or stopped");
    }
    out->state = *state;
    return details_decode(object, a, &out->id, &out->message, msg);
}

/* One bad element fails the list: without it, the leader would take a machine for gone. */
static struct status machines_decode(const json_t *list, struct arena *a,
                                     struct provider_answer *out, struct errmsg *msg)
{
    if (!json_is_array(list)) {
        return status_fail(msg, STATUS_INVALID, "\"machines\" is missing or is not an array");
    }
    out->machines_count = json_array_size(list);
    if (out->machines_count > PROVIDER_MACHINES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "\"machines\" has more than %d elements",
                           PROVIDER_MACHINES_MAX);
    }
    out->machines = arena_zalloc(a, out->machines_count + 1, sizeof *out->machines);
    if (out->machines == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < out->machines_count; i++) {
        struct status s = machine_decode(json_array_get(list, i), a, &out->machines[i], msg);
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "machines[%zu]", i);
        }
    }
    return status_ok();
}

static struct status failure_decode(const json_t *object, struct provider_answer *out,
                                    struct errmsg *msg)
{
    static const char *const errors[] = {"quota", "capacity", "denied", "invalid", "busy", nullptr};
    const char *text = "";
    TRY(string_get(object, "error", &text, msg));
    const char *const *error = word_find(errors, text);
    out->error = error != nullptr ? *error : "internal";
    const json_t *retry = json_object_get(object, "retry_after_s");
    double seconds = json_number_value(retry);
    if (retry != nullptr && !json_is_null(retry) && (!json_is_number(retry) || seconds < 0)) {
        return status_fail(msg, STATUS_INVALID, "\"retry_after_s\" is not a number of seconds");
    }
    out->retry_after_s =
        seconds > PROVIDER_RETRY_AFTER_S_MAX ? PROVIDER_RETRY_AFTER_S_MAX : (uint32_t)seconds;
    return status_ok();
}

static struct status object_decode(const json_t *object, enum provider_action action,
                                   struct arena *a, struct provider_answer *out, struct errmsg *msg)
{
    const json_t *ok = json_object_get(object, "ok");
    if (!json_is_boolean(ok)) {
        return status_fail(msg, STATUS_INVALID, "\"ok\" is missing or is not true or false");
    }
    TRY(details_decode(object, a, &out->id, &out->message, msg));
    if (json_is_false(ok)) {
        return failure_decode(object, out, msg);
    }
    return action == PROVIDER_LIST
               ? machines_decode(json_object_get(object, "machines"), a, out, msg)
               : status_ok();
}

struct status provider_answer_decode(struct bytes text, enum provider_action action,
                                     struct arena *a, struct provider_answer *out,
                                     struct errmsg *msg)
{
    if (text.size == 0) {
        return status_fail(msg, STATUS_INVALID, "no output");
    }
    if (text.size > PROVIDER_ANSWER_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d bytes", PROVIDER_ANSWER_BYTES_MAX);
    }
    json_error_t error;
    json_t *root = json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, &error);
    if (root == nullptr) {
        /* jansson's message quotes the output, which may be the join token. */
        return status_fail(msg, STATUS_INVALID, "not one JSON object: error at line %d, column %d",
                           error.line, error.column);
    }
    struct provider_answer answer = {.error = ""};
    struct status s = object_decode(root, action, a, &answer, msg);
    json_decref(root);
    if (status_is_ok(s)) {
        *out = answer;
    }
    return s;
}
