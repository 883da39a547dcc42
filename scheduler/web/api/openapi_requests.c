#include "scheduler/web/api/openapi_requests.h"

#include "common/check.h"
#include "scheduler/web/api/message_json.h"
#include "scheduler/web/api/request_table.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { WORD_BYTES = 128, SCHEMAS_MAX = 128 };

static const enum message_type answers[] = {
    MESSAGE_REPLY,   MESSAGE_RECORDS,       MESSAGE_CALL_REPLY,   MESSAGE_SPAWN_REPLY,
    MESSAGE_OUTCOME, MESSAGE_CHUNK_MISSING, MESSAGE_METRICS_TEXT, MESSAGE_AUDIT_DATA};

static bool is_offered(const struct request_row *row)
{
    return status_is_ok(request_check_token(row, nullptr));
}

static void names_write(struct json_out *o, enum request_kind kind)
{
    json_out_begin(o, "enum", '[');
    for (const struct request_row *row = request_rows(kind); row->name != nullptr; row++) {
        if (is_offered(row)) {
            json_out_text(o, nullptr, row->name);
        }
    }
    json_out_end(o, ']');
    if (kind != REQUEST_ACTION) {
        return;
    }
    json_out_begin(o, "x-arguments", '{');
    for (const struct request_row *row = request_rows(kind); row->name != nullptr; row++) {
        if (is_offered(row) && request_arguments(row->name) != nullptr) {
            json_out_text(o, row->name, request_arguments(row->name));
        }
    }
    json_out_end(o, '}');
}

void openapi_variable_write(struct json_out *o, const char *variable)
{
    const struct bytes name = bytes_of(variable + 1, strcspn(variable + 1, "}"));
    json_out_begin(o, "schema", '{');
    json_out_text(o, "type", "string");
    for (enum request_kind kind = 0; kind < REQUEST_KINDS; kind++) {
        if (bytes_equal(name, bytes_of(request_kind_name(kind), strlen(request_kind_name(kind))))) {
            names_write(o, kind);
        }
    }
    json_out_end(o, '}');
}

static void reference_write(struct json_out *o, const char *key, const struct message_fields *to)
{
    char path[WORD_BYTES];
    (void)snprintf(path, sizeof path, "#/components/schemas/Message%s", to->name);
    json_out_begin(o, key, '{');
    json_out_text(o, "$ref", path);
    json_out_end(o, '}');
}

static void field_write(struct json_out *o, const char *key, const struct message_field *f)
{
    if (f->kind == FIELD_NESTED) {
        reference_write(o, key, f->of());
        return;
    }
    const bool number = f->kind == FIELD_U32 || f->kind == FIELD_U64;
    json_out_begin(o, key, '{');
    json_out_text(o, "type",
                  number                  ? "integer"
                  : f->kind == FIELD_BOOL ? "boolean"
                  : f->kind == FIELD_LIST ? "array"
                                          : "string");
    if (number) {
        json_out_text(o, "format", "int64");
    } else if (f->kind == FIELD_LIST) {
        reference_write(o, "items", f->of());
    }
    json_out_end(o, '}');
}

void openapi_query_write(struct json_out *o)
{
    for (const struct message_field *f = message_fields_of(MESSAGE_QUERY)->each + 1;
         f->name != nullptr; f++) {
        json_out_begin(o, nullptr, '{');
        json_out_text(o, "name", f->name);
        json_out_text(o, "in", "query");
        field_write(o, "schema", f);
        json_out_end(o, '}');
    }
}

/* Message types, each once. */
struct schemas {
    const struct message_fields *each[SCHEMAS_MAX];
    size_t count;
};

static void schemas_add(struct schemas *s, const struct message_fields *fields)
{
    for (size_t i = 0; i < s->count; i++) {
        if (s->each[i] == fields) {
            return;
        }
    }
    CHECK(s->count < SCHEMAS_MAX);
    s->each[s->count++] = fields;
}

static void schemas_add_all(struct schemas *s, bool answer)
{
    for (size_t i = 0; answer && i < countof(answers); i++) {
        schemas_add(s, message_fields_of(answers[i]));
    }
    for (const struct request_row *row = request_rows(REQUEST_MESSAGE);
         !answer && row->name != nullptr; row++) {
        if (is_offered(row)) {
            schemas_add(s, message_fields_of(row->type));
        }
    }
}

void openapi_message_write(struct json_out *o, bool answer)
{
    struct schemas s = {.count = 0};
    schemas_add_all(&s, answer);
    json_out_begin(o, "schema", '{');
    json_out_begin(o, "anyOf", '[');
    for (size_t i = 0; i < s.count; i++) {
        reference_write(o, nullptr, s.each[i]);
    }
    json_out_end(o, ']');
    json_out_end(o, '}');
}

/* Adds the types that the fields refer to. */
static void properties_write(struct json_out *o, const struct message_field *f, struct schemas *s)
{
    json_out_begin(o, "properties", '{');
    for (; f->name != nullptr; f++) {
        char coded[WORD_BYTES];
        (void)snprintf(coded, sizeof coded, "%s" MESSAGE_JSON_BASE64, f->name);
        if (!message_json_omits(f)) {
            field_write(o, f->name, f);
        }
        if (f->kind == FIELD_BYTES) {
            field_write(o, coded, f);
        } else if (f->of != nullptr) {
            schemas_add(s, f->of());
        }
    }
    json_out_end(o, '}');
}

void openapi_messages_write(struct json_out *o)
{
    struct schemas s = {.count = 0};
    schemas_add_all(&s, false);
    schemas_add_all(&s, true);
    for (size_t i = 0; i < s.count; i++) {
        char name[WORD_BYTES];
        (void)snprintf(name, sizeof name, "Message%s", s.each[i]->name);
        json_out_begin(o, name, '{');
        json_out_text(o, "type", "object");
        properties_write(o, s.each[i]->each, &s);
        json_out_end(o, '}');
    }
}
