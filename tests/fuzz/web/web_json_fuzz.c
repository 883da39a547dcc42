/* What skep-web reads of a request, and what it writes of others' bytes. The input is taken as a
 * body, as a query, as a condition, and as a text to write. jansson is the second opinion on
 * JSON. */
#include "common/base64.h"
#include "common/check.h"
#include "common/mem.h"
#include "scheduler/web/api/etags.h"
#include "scheduler/web/api/log_event_id.h"
#include "scheduler/web/api/message_json.h"
#include "scheduler/web/api/params.h"
#include "scheduler/web/api/request_table.h"
#include "scheduler/web/base/json_in.h"
#include "scheduler/web/base/json_out.h"

#include <jansson.h>
#include <string.h>

static void event_id_read(const char *text)
{
    struct log_event_id id, again;
    char written[LOG_EVENT_ID_BYTES];
    if (status_is_ok(log_event_id_parse(text, &id, nullptr))) {
        log_event_id_format(&id, written);
        CHECK(status_is_ok(log_event_id_parse(written, &again, nullptr)));
        CHECK(again.since_ms == id.since_ms && again.count == id.count &&
              memcmp(again.positions, id.positions, id.count * sizeof id.positions[0]) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* NULL: it is no JSON to jansson. */
static json_t *second_read(struct bytes text)
{
    return json_loadb((const char *)text.data, text.size, JSON_DECODE_ANY | JSON_ALLOW_NUL,
                      nullptr);
}

static bool string_is(const json_t *value, struct bytes text)
{
    return json_is_string(value) &&
           bytes_equal(bytes_of(json_string_value(value), json_string_length(value)), text);
}

/* Both decoders stay within their room, and agree on what the strict one takes. */
static void base64_read(struct bytes text)
{
    const size_t room = text.size * 3 / 4;
    uint8_t *lenient = mem_must(mem_alloc(room > 0 ? room : 1));
    uint8_t *strict = mem_must(mem_alloc(room > 0 ? room : 1));
    size_t lenient_size = 0, strict_size = 0;
    const bool taken = base64_decode(text, lenient, &lenient_size);
    CHECK(lenient_size <= room);
    CHECK(!status_is_ok(base64_decode_strict(text, strict, &strict_size, nullptr)) ||
          (taken && bytes_equal(bytes_of(lenient, lenient_size), bytes_of(strict, strict_size))));
    mem_free(lenient);
    mem_free(strict);
}

static void body_read(struct bytes text, struct arena *a)
{
    struct errmsg msg = {.text = ""};
    const struct json_in *v = nullptr;
    size_t mark = text.size >= 3 && memcmp(text.data, "\xEF\xBB\xBF", 3) == 0 ? 3 : 0;
    json_t *second = second_read(bytes_of(text.data + mark, text.size - mark));
    if (!status_is_ok(json_in_parse(text, a, &v, &msg))) {
        /* jansson overlooks a NUL behind a number or a word. */
        CHECK(second == nullptr || strstr(msg.text, " too ") != nullptr ||
              memchr(text.data, 0, text.size) != nullptr);
    } else if (v->kind == JSON_IN_STRING) {
        struct bytes data;
        base64_read(v->text);
        CHECK(string_is(second, v->text) && v->text.data[v->text.size] == 0);
        CHECK(!status_is_ok(json_in_base64(v, a, &data, &msg)) || data.size <= v->text.size);
    } else if (second != nullptr) { /* It refuses large numbers, and NUL in keys. */
        CHECK(json_is_array(second) == (v->kind == JSON_IN_LIST));
        CHECK(v->kind != JSON_IN_LIST || json_array_size(second) == v->count);
        CHECK(v->kind != JSON_IN_WHOLE ||
              (json_is_integer(second) ? (uint64_t)json_integer_value(second) == v->number
                                       : json_real_value(second) == (double)v->number));
    }
    json_decref(second);
}

static void text_write(struct bytes text, struct arena *a)
{
    struct json_out o = {};
    json_out_string(&o, nullptr, text);
    json_t *second = second_read(json_out_bytes(&o));
    CHECK(json_is_string(second) && string_is(second, text) == json_is_text(text));
    json_decref(second);
    const struct json_in *v = nullptr;
    struct bytes back;
    json_out_reset(&o);
    json_out_base64(&o, nullptr, text);
    CHECK(status_is_ok(json_in_parse(json_out_bytes(&o), a, &v, nullptr)));
    CHECK(status_is_ok(json_in_base64(v, a, &back, nullptr)) && bytes_equal(back, text));
    json_out_close(&o);
}

static void query_read(const char *query, struct arena *a)
{
    struct params p = {};
    struct errmsg msg = {.text = ""};
    CHECK(status_is_ok(params_read(&p, ~(param_set)0, query, a, &msg)) || msg.text[0] != '\0');
    for (unsigned i = 0; i < PARAMS_COUNT; i++) {
        uint64_t value = p.texts[i] != nullptr ? strlen(p.texts[i]) : p.numbers[i];
        CHECK((p.given & PARAM_AT(i)) == 0 ||
              (value >= param_rows[i].min && value <= param_rows[i].max));
    }
}

/* What is read as a message can be written. */
static void requests_read(struct bytes text, const char *query, struct arena *a)
{
    const struct json_in *v = nullptr;
    struct message m;
    struct json_out o = {};
    struct errmsg msg = {.text = ""};
    CHECK(status_is_ok(message_json_read_query(query, "why", a, &m, &msg)) || msg.text[0] != '\0');
    if (!status_is_ok(json_in_parse(text, a, &v, nullptr)) || v->kind != JSON_IN_OBJECT) {
        return;
    }
    for (const struct request_row *row = request_rows(REQUEST_MESSAGE); row->name != nullptr;
         row++) {
        if (status_is_ok(message_json_read(v, row->type, a, &m, &msg))) {
            message_json_write(&o, &m);
        }
    }
    json_out_close(&o);
    const char *const arguments[] = {request_arguments("node.drain"), nullptr};
    for (size_t i = 0; i < 2; i++) {
        CHECK(!status_is_ok(message_json_read_action(v, arguments[i], a, &m.admin, &msg)) ||
              m.admin.args_count <= text.size);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {};
    const char *ended = arena_text(&a, size > 0 ? (const char *)data : "", size);
    const struct bytes text = bytes_of(size > 0 ? (const void *)data : "", size);
    CHECK(ended != nullptr);
    body_read(text, &a);
    text_write(text, &a);
    query_read(ended, &a);
    event_id_read(ended);
    requests_read(text, ended, &a);
    char index[ETAG_DIGITS_MAX + 1] = "17";
    bool single = etags_single(ended, index);
    CHECK(etags_match(ended, index) == ETAGS_MATCH || !single);
    arena_close(&a);
    return 0;
}
