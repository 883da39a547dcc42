#include "common/runner/exec_message.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum field_kind { FIELD_TEXT, FIELD_NUMBER, FIELD_WORDS };

#define FIELD(kind, name) {#name, FIELD_##kind, offsetof(struct exec_message, name)}

static const struct exec_message_field {
    const char *key;
    enum field_kind kind;
    size_t offset;
} fields[] = {
    FIELD(TEXT, op),           FIELD(TEXT, key),
    FIELD(WORDS, arg),         FIELD(WORDS, env),
    FIELD(TEXT, cwd),          FIELD(NUMBER, tty),
    FIELD(NUMBER, timeout_ms), FIELD(NUMBER, drop),
    FIELD(NUMBER, attached),   FIELD(NUMBER, in),
    FIELD(NUMBER, eof),        FIELD(NUMBER, output),
    FIELD(NUMBER, out),        FIELD(NUMBER, err),
    FIELD(NUMBER, signal),     FIELD(NUMBER, signals),
    FIELD(NUMBER, rows),       FIELD(NUMBER, cols),
    FIELD(NUMBER, wait_ms),    FIELD(NUMBER, until_exit),
    FIELD(TEXT, path),         FIELD(NUMBER, offset),
    FIELD(NUMBER, mode),       FIELD(NUMBER, out_size),
    FIELD(NUMBER, closed),     FIELD(NUMBER, exited),
    FIELD(NUMBER, code),       FIELD(NUMBER, timed_out),
    FIELD(NUMBER, size),       FIELD(TEXT, error),
    FIELD(TEXT, error_name),   FIELD(TEXT, out_of_memory),
    FIELD(TEXT, user),         FIELD(TEXT, from),
    FIELD(WORDS, exclude),     FIELD(NUMBER, has_mode),
    FIELD(NUMBER, single),     FIELD(NUMBER, seconds),
    FIELD(WORDS, secret),      FIELD(NUMBER, until_output),
    FIELD(NUMBER, entry),
};
enum { FIELDS_COUNT = countof(fields) };

/* ---- Decoding ---- */

/* At most 18 digits, so that the sum of two numbers is a valid file offset. */
static bool number_parse(const char *text, uint64_t *out)
{
    const size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > 18 || text[digits] != '\0') {
        return false;
    }
    for (*out = 0; *text != '\0'; text++) {
        *out = *out * 10 + (uint64_t)(*text - '0');
    }
    return true;
}

/* NULL: the field has another key. */
static const char *value_of(const char *field, const char *key)
{
    const size_t size = strlen(key);
    return strncmp(field, key, size) == 0 && field[size] == '=' ? field + size + 1 : nullptr;
}

static const char *field_next(const char *field)
{
    return field + strlen(field) + 1;
}

/* Returns the size of the fields with the empty one, or 0 if that is missing. */
static size_t head_size(struct bytes bytes)
{
    const size_t size = bytes.size < EXEC_HEAD_BYTES_MAX ? bytes.size : EXEC_HEAD_BYTES_MAX;
    for (size_t at = 0; at < size; at++) {
        if (bytes.data[at] == '\0' && (at == 0 || bytes.data[at - 1] == '\0')) {
            return at + 1;
        }
    }
    return 0;
}

static struct status words_decode(const char *head, const char *key, struct arena *arena,
                                  struct exec_words *out, struct errmsg *msg)
{
    size_t count = 0;
    for (const char *f = head; *f != '\0'; f = field_next(f)) {
        count += value_of(f, key) != nullptr;
    }
    const char **items = arena_zalloc(arena, count + 1, sizeof *items);
    if (items == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *out = (struct exec_words){items, count};
    for (const char *f = head; *f != '\0'; f = field_next(f)) {
        if (value_of(f, key) != nullptr) {
            *items++ = value_of(f, key);
        }
    }
    return status_ok();
}

static struct status field_decode(const char *head, const struct exec_message_field *field,
                                  struct arena *arena, void *out, struct errmsg *msg)
{
    if (field->kind == FIELD_WORDS) {
        return words_decode(head, field->key, arena, out, msg);
    }
    const char *value = nullptr;
    for (const char *f = head; *f != '\0' && value == nullptr; f = field_next(f)) {
        value = value_of(f, field->key);
    }
    if (field->kind == FIELD_TEXT) {
        *(const char **)out = value != nullptr ? value : "";
    } else if (value != nullptr && !number_parse(value, out)) {
        return status_fail(msg, STATUS_INVALID, "the field %s is not a number", field->key);
    }
    return status_ok();
}

struct status exec_message_decode(struct bytes bytes, struct arena *arena, struct exec_message *out,
                                  struct errmsg *msg)
{
    const size_t size = head_size(bytes);
    if (size == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "not a message of a sandbox: its fields do not end within %d bytes",
                           EXEC_HEAD_BYTES_MAX);
    }
    struct exec_message m = {.data = bytes_of(bytes.data + size, bytes.size - size)};
    for (const struct exec_message_field *f = fields; f < fields + FIELDS_COUNT; f++) {
        TRY(field_decode((const char *)bytes.data, f, arena, (char *)&m + f->offset, msg));
    }
    if (m.out_size > m.data.size) {
        return status_fail(msg, STATUS_INVALID, "the field out_size exceeds the data");
    }
    *out = m;
    return status_ok();
}

/* ---- Encoding ---- */

static struct status text_put(struct buffer *out, const char *key, const char *value)
{
    TRY(buffer_printf(out, "%s=", key));
    return buffer_append(out, value, strlen(value) + 1);
}

static struct status field_encode(const struct exec_message_field *field, const void *value,
                                  struct buffer *out)
{
    if (field->kind == FIELD_WORDS) {
        const struct exec_words *words = value;
        for (size_t i = 0; i < words->count; i++) {
            TRY(text_put(out, field->key, words->items[i]));
        }
    } else if (field->kind == FIELD_TEXT) {
        const char *text = *(const char *const *)value;
        TRY(text != nullptr && text[0] != '\0' ? text_put(out, field->key, text) : status_ok());
    } else if (*(const uint64_t *)value != 0) {
        TRY(buffer_printf(out, "%s=%" PRIu64, field->key, *(const uint64_t *)value));
        TRY(buffer_put_u8(out, 0));
    }
    return status_ok();
}

struct status exec_message_encode(const struct exec_message *m, struct buffer *out)
{
    for (const struct exec_message_field *f = fields; f < fields + FIELDS_COUNT; f++) {
        TRY(field_encode(f, (const char *)m + f->offset, out));
    }
    TRY(buffer_put_u8(out, 0));
    return buffer_append(out, m->data.data, m->data.size);
}
