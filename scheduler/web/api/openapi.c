#include "scheduler/web/api/openapi.h"

#include "common/http/item_format.h"
#include "common/manifest/keys.h"
#include "proto/frames.h"
#include "scheduler/web/api/exchange.h"
#include "scheduler/web/api/openapi_requests.h"

#include <stdio.h>
#include <string.h>

#define BINARY_SCHEMA "{\"type\":\"string\",\"format\":\"binary\"}"

enum { WORD_BYTES = 128 };

static void constant_write(struct json_out *o, const char *key, const char *json)
{
    json_out_raw(o, key, bytes_of(json, strlen(json)));
}

/* ---- Schemas ---- */

static void reference_write(struct json_out *o, const char *key, enum shape shape)
{
    char path[WORD_BYTES];
    (void)snprintf(path, sizeof path, "#/components/schemas/%s", shape_rows[shape].name);
    json_out_begin(o, key, '{');
    json_out_text(o, "$ref", path);
    json_out_end(o, '}');
}

static void list_write(struct json_out *o, const char *key, enum shape of)
{
    json_out_begin(o, key, '{');
    json_out_text(o, "type", "array");
    reference_write(o, "items", of);
    json_out_end(o, '}');
}

static void param_schema_write(struct json_out *o, const char *key, const struct param_row *row)
{
    static const char *const types[] = {
        [PARAM_IS_TEXT] = "string", [PARAM_IS_NUMBER] = "integer", [PARAM_IS_BOOL] = "boolean"};
    bool text = row->kind == PARAM_IS_TEXT;
    json_out_begin(o, key, '{');
    json_out_text(o, "type", types[row->kind]);
    if (row->kind == PARAM_IS_NUMBER) {
        json_out_text(o, "format", "int64");
    }
    json_out_text(o, "description", row->help);
    if (row->kind != PARAM_IS_BOOL) {
        json_out_number(o, text ? "minLength" : "minimum", row->min);
        json_out_number(o, text ? "maxLength" : "maximum", row->max);
    }
    json_out_end(o, '}');
}

/* Reads the next of a list of names (shapes.h). False at its end. */
static bool word_next(const char **at, char name[WORD_BYTES], bool *optional)
{
    if (*at == nullptr || **at == '\0') {
        return false;
    }
    size_t size = strcspn(*at, "? ");
    (void)snprintf(name, WORD_BYTES, "%.*s", (int)size, *at);
    *optional = (*at)[size] == '?';
    *at += size + strspn(*at + size, "? ");
    return true;
}

/* Each as a property of that schema, or, without one, the names of those that must be there. */
static void words_write(struct json_out *o, const char *words, const char *schema)
{
    char name[WORD_BYTES];
    for (bool optional; word_next(&words, name, &optional);) {
        if (schema != nullptr) {
            constant_write(o, name, schema);
        } else if (!optional) {
            json_out_text(o, nullptr, name);
        }
    }
}

/* The properties that are strings. `code` and `state` list their values. */
static void texts_write(struct json_out *o, const struct shape_row *s)
{
#define CODE_WORD(name, number, text) #name " "
    static const char codes[] = STATUS_CODES(CODE_WORD);
#undef CODE_WORD
    char name[WORD_BYTES];
    const char *at = s->fields[SHAPE_IS_TEXT];
    for (bool optional; word_next(&at, name, &optional);) {
        const char *values = strcmp(name, "code") == 0    ? codes
                             : strcmp(name, "state") == 0 ? s->states
                                                          : nullptr;
        json_out_begin(o, name, '{');
        json_out_text(o, "type", "string");
        if (values != nullptr) {
            json_out_begin(o, "enum", '[');
            words_write(o, values, nullptr);
            json_out_end(o, ']');
        }
        json_out_end(o, '}');
    }
}

static void fields_write(struct json_out *o, const struct shape_row *s, bool required)
{
    static const char *const schemas[SHAPE_TYPES_COUNT] = {
        [SHAPE_IS_TEXT] = "{\"type\":\"string\"}",
        [SHAPE_IS_NUMBER] = "{\"type\":\"integer\",\"format\":\"int64\",\"minimum\":0}",
        [SHAPE_IS_BOOL] = "{\"type\":\"boolean\"}",
        [SHAPE_IS_TEXT_OR_NULL] = "{\"type\":[\"string\",\"null\"]}",
        [SHAPE_IS_OBJECT] = "{\"type\":\"object\"}",
        [SHAPE_IS_TEXTS] = "{\"type\":\"array\",\"items\":{\"type\":\"string\"}}",
        [SHAPE_IS_OBJECTS] = "{\"type\":\"array\",\"items\":{\"type\":\"object\"}}"};
    for (size_t i = 0; i < SHAPE_TYPES_COUNT; i++) {
        if (i == SHAPE_IS_TEXT && !required) {
            texts_write(o, s);
        } else {
            words_write(o, s->fields[i], required ? nullptr : schemas[i]);
        }
    }
    for (const struct manifest_key *k = manifest_keys; s->manifest_keys && k->path != nullptr;
         k++) {
        if (!required || (k->shown_if == nullptr && (k->flags & KEY_FIELD_OPTIONAL) == 0)) {
            words_write(o, k->number_field, required ? nullptr : schemas[SHAPE_IS_NUMBER]);
            const size_t type = k->kind == MANIFEST_SWITCH ? SHAPE_IS_BOOL : SHAPE_IS_TEXT;
            words_write(o, k->text_field, required ? nullptr : schemas[type]);
        }
    }
    for (size_t i = 0; i < SHAPE_LISTS_MAX && s->lists[i].name != nullptr; i++) {
        if (required) {
            json_out_text(o, nullptr, s->lists[i].name);
        } else {
            list_write(o, s->lists[i].name, s->lists[i].of);
        }
    }
    for (unsigned i = 0; i < PARAMS_COUNT && !required; i++) {
        if ((s->params & PARAM_AT(i)) != 0) {
            param_schema_write(o, param_rows[i].name, &param_rows[i]);
        }
    }
}

static void shape_write(struct json_out *o, const struct shape_row *s)
{
    json_out_begin(o, s->name, '{');
    json_out_text(o, "type", "object");
    json_out_begin(o, "properties", '{');
    fields_write(o, &shape_rows[s->base], false);
    fields_write(o, s, false);
    json_out_end(o, '}');
    json_out_begin(o, "required", '[');
    fields_write(o, &shape_rows[s->base], true);
    fields_write(o, s, true);
    json_out_end(o, ']');
    json_out_end(o, '}');
}

/* ---- Operations ---- */

static void message_content_write(struct json_out *o, bool answer)
{
    json_out_begin(o, "content", '{');
    json_out_begin(o, "application/json", '{');
    openapi_message_write(o, answer);
    json_out_end(o, '}');
    constant_write(o, FRAMES_TYPE, "{\"schema\":" BINARY_SCHEMA "}");
    json_out_end(o, '}');
}

/* type: NULL for the form's own. */
static void content_write(struct json_out *o, const char *type, enum route_form form,
                          enum shape shape)
{
    static const char *const types[] = {
        [ROUTE_OBJECT] = "application/json",         [ROUTE_LIST] = "application/json",
        [ROUTE_ARRAY] = "application/json",          [ROUTE_BYTES] = "application/octet-stream",
        [ROUTE_OUTPUT] = "application/octet-stream", [ROUTE_TEXT] = "text/plain",
        [ROUTE_EVENTS] = "text/event-stream"};
    json_out_begin(o, "content", '{');
    json_out_begin(o, type != nullptr ? type : types[form], '{');
    if (form == ROUTE_OBJECT) {
        reference_write(o, "schema", shape);
    } else if (form == ROUTE_ARRAY) {
        list_write(o, "schema", shape);
    } else if (form == ROUTE_LIST) {
        json_out_begin(o, "schema", '{');
        json_out_text(o, "type", "object");
        json_out_begin(o, "properties", '{');
        list_write(o, "items", shape);
        constant_write(o, "next", "{\"type\":[\"string\",\"null\"]}");
        json_out_end(o, '}');
        constant_write(o, "required", "[\"items\",\"next\"]");
        json_out_end(o, '}');
    } else if (form == ROUTE_BYTES || form == ROUTE_OUTPUT) {
        constant_write(o, "schema", BINARY_SCHEMA);
    } else {
        constant_write(o, "schema", "{\"type\":\"string\"}");
    }
    if (form == ROUTE_EVENTS) {
        reference_write(o, "x-event-data", shape);
    }
    json_out_end(o, '}');
    for (enum item_format f = ITEM_FORMAT_NONE + 1; f < ITEM_FORMATS && form == ROUTE_OUTPUT; f++) {
        json_out_begin(o, item_format_type(f), '{');
        constant_write(o, "schema",
                       f == ITEM_FORMAT_EVENTS ? "{\"type\":\"string\"}" : BINARY_SCHEMA);
        json_out_end(o, '}');
    }
    json_out_end(o, '}');
}

static void params_write(struct json_out *o, const struct route *r, const char *path)
{
    json_out_begin(o, "parameters", '[');
    for (const char *at = strchr(path, '{'); at != nullptr; at = strchr(at + 1, '{')) {
        json_out_begin(o, nullptr, '{');
        json_out_string(o, "name", bytes_of(at + 1, strcspn(at + 1, "}")));
        json_out_text(o, "in", "path");
        json_out_bool(o, "required", true);
        openapi_variable_write(o, at);
        json_out_end(o, '}');
    }
    if (r->query_fields) {
        openapi_query_write(o);
    }
    for (unsigned i = 0; i < PARAMS_COUNT; i++) {
        const struct param_row *row = &param_rows[i];
        if ((r->params & PARAM_AT(i)) != 0) {
            json_out_begin(o, nullptr, '{');
            json_out_text(o, "name", row->header != nullptr ? row->header : row->name);
            json_out_text(o, "in", row->header != nullptr ? "header" : "query");
            param_schema_write(o, "schema", row);
            json_out_end(o, '}');
        }
    }
    json_out_end(o, ']');
}

static void headers_write(struct json_out *o, const char *names)
{
    char name[WORD_BYTES];
    json_out_begin(o, "headers", '{');
    for (bool optional; word_next(&names, name, &optional);) {
        json_out_begin(o, name, '{');
        json_out_bool(o, "required", !optional);
        constant_write(o, "schema", "{\"type\":\"string\"}");
        json_out_end(o, '}');
    }
    json_out_end(o, '}');
}

static void responses_write(struct json_out *o, const struct route *r)
{
    char status[16];
    (void)snprintf(status, sizeof status, "%u", r->status != 0 ? r->status : 200);
    json_out_begin(o, "responses", '{');
    json_out_begin(o, status, '{');
    json_out_text(o, "description", "Done.");
    if (r->headers != nullptr) {
        headers_write(o, r->headers);
    }
    if (r->answer == ROUTE_MESSAGE) {
        message_content_write(o, true);
    } else {
        content_write(o, nullptr, r->answer, r->shape);
    }
    json_out_end(o, '}');
    json_out_begin(o, "default", '{');
    json_out_text(o, "description", "An error. 429 and 503 have Retry-After.");
    content_write(o, PROBLEM_TYPE, ROUTE_OBJECT, SHAPE_PROBLEM);
    json_out_end(o, '}');
    json_out_end(o, '}');
}

static void operation_write(struct json_out *o, const struct route *r, const char *path,
                            bool spaced)
{
    char word[WORD_BYTES] = "";
    for (size_t i = 0; r->method[i] != '\0'; i++) {
        word[i] = (char)(r->method[i] - 'A' + 'a');
    }
    json_out_begin(o, word, '{');
    (void)snprintf(word, sizeof word, "%s%s", r->id, spaced ? "InNamespace" : "");
    json_out_text(o, "operationId", word);
    json_out_text(o, "summary", r->summary);
    if (r->open) {
        constant_write(o, "security", "[]");
    }
    params_write(o, r, path);
    if (r->body != ROUTE_NOTHING) {
        json_out_begin(o, "requestBody", '{');
        json_out_bool(o, "required", r->body != ROUTE_BYTES && !r->body_is_optional);
        if (r->body == ROUTE_MESSAGE) {
            message_content_write(o, false);
        } else {
            content_write(o, nullptr, r->body, r->body_shape);
        }
        json_out_end(o, '}');
    }
    responses_write(o, r);
    json_out_end(o, '}');
}

/* Returns the first route from `from` on that has the path, or routes_count. */
static size_t route_with_path(const char *path, size_t from)
{
    while (from < routes_count && strcmp(routes[from].path, path) != 0) {
        from++;
    }
    return from;
}

static void paths_write(struct json_out *o, bool spaced)
{
    for (size_t i = 0; i < routes_count; i++) {
        const char *own = routes[i].path;
        if (route_with_path(own, 0) != i) {
            continue;
        }
        if (spaced && !route_repeats_in_namespace(&routes[i])) {
            continue;
        }
        char path[WORD_BYTES];
        (void)snprintf(path, sizeof path, "%s%s", spaced ? ROUTE_NAMESPACES "{namespace}" : "",
                       spaced ? own + strlen(ROUTE_ROOT) : own);
        json_out_begin(o, path, '{');
        for (size_t k = i; k < routes_count; k = route_with_path(own, k + 1)) {
            operation_write(o, &routes[k], path, spaced);
        }
        json_out_end(o, '}');
    }
}

void openapi_write(struct json_out *o)
{
    json_out_begin(o, nullptr, '{');
    json_out_text(o, "openapi", "3.1.0");
    constant_write(o, "info", "{\"title\":\"Skep\",\"version\":\"" SKEP_VERSION "\"}");
    constant_write(o, "servers", "[{\"url\":\"/\"}]");
    constant_write(o, "security", "[{\"token\":[]}]");
    json_out_begin(o, "paths", '{');
    paths_write(o, false);
    paths_write(o, true);
    json_out_end(o, '}');
    json_out_begin(o, "components", '{');
    constant_write(o, "securitySchemes", "{\"token\":{\"type\":\"http\",\"scheme\":\"bearer\"}}");
    json_out_begin(o, "schemas", '{');
    for (size_t i = SHAPE_NONE + 1; i < SHAPES_COUNT; i++) {
        shape_write(o, &shape_rows[i]);
    }
    openapi_messages_write(o);
    json_out_end(o, '}');
    json_out_end(o, '}');
    json_out_end(o, '}');
}
