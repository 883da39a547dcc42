#include "common/function/variable_set.h"

#include "common/check.h"
#include "common/function/manifest_limits.h"
#include "common/text_file.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { END = -1 };
enum { SEARCHES_MAX = 64 }; /* for $NAME, since each reads the text again */

#define RESERVED_PREFIX "SKEP_"
#define NAME_MISTAKE "a name has up to 127 letters, digits, '_', '.' and '-'"
#define OPEN_QUOTE_MISTAKE "a quote is not closed"
static_assert(MANIFEST_ENV_KEY_BYTES_MAX == 127, "as NAME_MISTAKE says");

struct variable_parser {
    struct bytes text;
    size_t at;
    uint8_t *out;
    size_t size, count;
    const char *mistake; /* the first; or NULL */
    size_t mistake_at;
    char *referrers;   /* as variable_set_find_references writes them; NULL: not wanted */
    struct bytes name; /* of the current variable; empty once it is among the referrers */
    unsigned searches;
};

static int peek(const struct variable_parser *p)
{
    return p->at < p->text.size ? p->text.data[p->at] : END;
}

static bool next_is_among(const struct variable_parser *p, const char *bytes)
{
    return peek(p) > 0 && strchr(bytes, peek(p)) != nullptr;
}

static bool looks_at(const struct variable_parser *p, const char *word)
{
    const size_t size = strlen(word);
    return size <= p->text.size - p->at && memcmp(p->text.data + p->at, word, size) == 0;
}

static bool take(struct variable_parser *p, const char *word)
{
    const bool there = looks_at(p, word);
    p->at += there ? strlen(word) : 0;
    return there;
}

static void skip(struct variable_parser *p, const char *bytes)
{
    while (next_is_among(p, bytes)) {
        p->at++;
    }
}

static bool at_line_end(const struct variable_parser *p)
{
    return peek(p) == END || next_is_among(p, "\r\n");
}

static void put(struct variable_parser *p, int byte)
{
    CHECK(p->size <= p->text.size);
    if (p->out != nullptr) {
        p->out[p->size] = (uint8_t)byte;
    }
    p->size++;
}

/* Returns false. */
static bool fail(struct variable_parser *p, size_t at, const char *mistake)
{
    if (p->mistake == nullptr) {
        p->mistake = mistake;
        p->mistake_at = at;
    }
    return false;
}

static bool name_read(struct variable_parser *p)
{
    const size_t from = p->at;
    if (looks_at(p, RESERVED_PREFIX)) {
        (void)fail(p, from, "names that start with " RESERVED_PREFIX " are set by the agent");
    }
    if (++p->count > VARIABLE_SET_MAX) {
        static_assert(VARIABLE_SET_MAX == 512, "as the message says");
        (void)fail(p, from, "a secret has at most 512 variables");
    }
    while ((peek(p) > 0 && peek(p) < 0x80 && isalnum(peek(p)) != 0) || next_is_among(p, "_.-")) {
        put(p, p->text.data[p->at++]);
    }
    p->name = bytes_of(p->text.data + from, p->at - from);
    return (p->at > from && p->at - from <= MANIFEST_ENV_KEY_BYTES_MAX) ||
           fail(p, from, NAME_MISTAKE);
}

/* Reads the letter behind a backslash, if it is one of these. */
static bool escape_read(struct variable_parser *p, const char *letters)
{
    static const char controls[] = "b\bf\fn\nr\rt\t";
    if (!next_is_among(p, letters)) {
        return false;
    }
    const int letter = p->text.data[p->at++];
    const char *control = strchr(controls, letter);
    put(p, control != nullptr ? control[1] : letter);
    return true;
}

/* ---- References ---- */

static bool is_name_byte(uint8_t byte)
{
    return byte == '_' || (byte < 0x80 && isalnum(byte) != 0);
}

static bool is_assigned_earlier(struct variable_parser *p, struct bytes name)
{
    if (p->searches == SEARCHES_MAX) {
        return false;
    }
    p->searches++;
    const uint8_t *text = p->text.data;
    for (size_t end = name.size; end < p->at; end++) {
        const size_t from = end - name.size;
        if (text[end] == '=' && (from == 0 || !is_name_byte(text[from - 1])) &&
            memcmp(text + from, name.data, name.size) == 0) {
            return true;
        }
    }
    return false;
}

/* Call it behind a $. Passwords often have that sign, so without a brace the name must be known. */
static bool reference_follows(struct variable_parser *p)
{
    const bool has_brace = peek(p) == '{';
    const size_t from = p->at + has_brace;
    size_t size = 0;
    while (from + size < p->text.size && size <= MANIFEST_ENV_KEY_BYTES_MAX &&
           is_name_byte(p->text.data[from + size])) {
        size++;
    }
    return size > 0 && (has_brace || is_assigned_earlier(p, bytes_of(p->text.data + from, size)));
}

static void reference_note(struct variable_parser *p)
{
    static const char more[] = ", ...";
    if (p->referrers == nullptr || p->name.size == 0 || !reference_follows(p)) {
        return;
    }
    const size_t used = strlen(p->referrers), left = VARIABLE_SET_NAMES_BYTES - used;
    if (strlen(", ") + p->name.size + sizeof more <= left) {
        (void)snprintf(p->referrers + used, left, "%s%.*s", used > 0 ? ", " : "", (int)p->name.size,
                       (const char *)p->name.data);
    } else {
        (void)snprintf(p->referrers + used, left, "%s", more);
        p->referrers = nullptr;
    }
    p->name.size = 0;
}

/* ---- .env ---- */

static bool quoted_read(struct variable_parser *p)
{
    const size_t from = p->at;
    const int quote = p->text.data[p->at++];
    while (peek(p) != quote) {
        if (peek(p) == END) {
            p->at = from;
            return fail(p, from, OPEN_QUOTE_MISTAKE);
        }
        p->at += looks_at(p, "\r\n");
        const int byte = p->text.data[p->at++];
        if (byte == '$' && quote == '"') {
            reference_note(p);
        }
        if (byte != '\\' || quote != '"' || !escape_read(p, "nrt\"\\$")) {
            put(p, byte);
        }
    }
    p->at++;
    skip(p, " \t");
    return at_line_end(p) || peek(p) == '#' || fail(p, p->at, "text follows the closing quote");
}

/* A # begins a comment only after a blank. */
static void unquoted_read(struct variable_parser *p)
{
    size_t end = p->size;
    while (!at_line_end(p) && (peek(p) != '#' || isblank(p->text.data[p->at - 1]) == 0)) {
        const int byte = p->text.data[p->at++];
        if (byte == '$') {
            reference_note(p);
        }
        put(p, byte);
        end = isblank(byte) != 0 ? end : p->size;
    }
    p->size = end;
}

static bool assignment_read(struct variable_parser *p)
{
    const size_t from = p->at;
    if (take(p, "export ") || take(p, "export\t")) {
        skip(p, " \t");
    }
    if (!name_read(p)) {
        return false;
    }
    skip(p, " \t");
    if (!take(p, "=")) {
        return fail(p, from, "expected NAME=VALUE; " NAME_MISTAKE);
    }
    put(p, '=');
    skip(p, " \t");
    if (next_is_among(p, "\"'")) {
        return quoted_read(p);
    }
    unquoted_read(p);
    return true;
}

static void lines_read(struct variable_parser *p)
{
    while (peek(p) != END) {
        const size_t size = p->size;
        if (peek(p) != '#' && assignment_read(p)) {
            put(p, '\0');
        } else {
            p->size = size;
        }
        while (!at_line_end(p)) {
            p->at++;
        }
        skip(p, " \t\r\n");
    }
}

/* ---- JSON ---- */

/* Reads uXXXX. 0: it is not there. */
static uint32_t code_unit_read(struct variable_parser *p)
{
    uint32_t unit = 0;
    bool valid = take(p, "u");
    for (int i = 0; i < 4 && valid; i++) {
        valid = next_is_among(p, "0123456789abcdefABCDEF");
        const int digit = valid ? tolower(p->text.data[p->at++]) : '0';
        unit = unit * 16 + (uint32_t)(digit <= '9' ? digit - '0' : digit - 'a' + 10);
    }
    return valid ? unit : 0;
}

/* Reads an escaped character as UTF-8. */
static bool character_read(struct variable_parser *p)
{
    uint32_t code = code_unit_read(p);
    if (code >> 10 == 0xD800 >> 10 && take(p, "\\")) {
        const uint32_t low = code_unit_read(p);
        code = low >> 10 == 0xDC00 >> 10 ? 0x10000 + ((code & 0x3FF) << 10 | (low & 0x3FF)) : 0;
    }
    if (code == 0 || code >> 11 == 0xD800 >> 11) {
        return fail(p, p->at, "an escape is invalid, or stands for NUL");
    }
    static const uint8_t leads[] = {0x00, 0xC0, 0xE0, 0xF0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    put(p, (int)(leads[more] | code >> (6 * more)));
    while (more-- > 0) {
        put(p, (int)(0x80 | (code >> (6 * more) & 0x3F)));
    }
    return true;
}

static bool string_read(struct variable_parser *p)
{
    while (!take(p, "\"")) {
        if (at_line_end(p)) {
            return fail(p, p->at, OPEN_QUOTE_MISTAKE);
        }
        const int byte = p->text.data[p->at++];
        if (byte != '\\') {
            put(p, byte);
        } else if (!escape_read(p, "bfnrt\"\\/") && !character_read(p)) {
            return false;
        }
    }
    return true;
}

/* A number, true or false becomes its text. */
static bool json_value_read(struct variable_parser *p)
{
    const size_t from = p->at;
    if (take(p, "\"")) {
        return string_read(p);
    }
    if (!take(p, "true") && !take(p, "false") && next_is_among(p, "-0123456789")) {
        skip(p, "+-.0123456789eE");
    }
    for (size_t i = from; i < p->at; i++) {
        put(p, p->text.data[i]);
    }
    return p->at > from || fail(p, from, "a value is not a string, a number, true or false");
}

static bool token_read(struct variable_parser *p, const char *token, const char *mistake)
{
    skip(p, " \t\r\n");
    return take(p, token) || fail(p, p->at, mistake);
}

static bool member_read(struct variable_parser *p)
{
    if (!token_read(p, "\"", "expected a name in double quotes") || !name_read(p) ||
        !(take(p, "\"") || fail(p, p->at, NAME_MISTAKE)) || !token_read(p, ":", "expected ':'")) {
        return false;
    }
    put(p, '=');
    skip(p, " \t\r\n");
    return json_value_read(p);
}

static void object_read(struct variable_parser *p)
{
    skip(p, " \t\r\n");
    for (bool more = peek(p) != '}'; more; more = take(p, ",")) {
        const size_t size = p->size;
        if (!member_read(p)) {
            p->size = size;
            return;
        }
        put(p, '\0');
        skip(p, " \t\r\n");
    }
    if (token_read(p, "}", "expected ',' or '}'")) {
        skip(p, " \t\r\n");
        (void)(peek(p) == END || fail(p, p->at, "text follows the JSON object"));
    }
}

/* ---- Both ---- */

static void text_read(struct variable_parser *p)
{
    const uint8_t *nul = p->text.size > 0 ? memchr(p->text.data, '\0', p->text.size) : nullptr;
    (void)take(p, TEXT_UTF8_MARK);
    skip(p, " \t\r\n");
    if (nul != nullptr) {
        (void)fail(p, (size_t)(nul - p->text.data), "it has a NUL byte; save the file as UTF-8");
    } else if (take(p, "{")) {
        object_read(p);
    } else {
        lines_read(p);
    }
}

bool variable_set_find_references(struct bytes text, char out[VARIABLE_SET_NAMES_BYTES])
{
    out[0] = '\0';
    struct variable_parser p = {.text = text, .referrers = out};
    text_read(&p);
    return p.mistake == nullptr && out[0] != '\0';
}

struct status variable_set_parse(struct bytes text, uint8_t *out, size_t *size, struct errmsg *msg)
{
    struct variable_parser p = {.text = text};
    p.out = out;
    text_read(&p);
    *size = p.size;
    size_t line = 1;
    for (size_t i = 0; i < p.mistake_at; i++) {
        const bool lf_follows = i + 1 < text.size && text.data[i + 1] == '\n';
        line += text.data[i] == '\n' || (text.data[i] == '\r' && !lf_follows);
    }
    return p.mistake == nullptr ? status_ok()
                                : status_fail(msg, STATUS_INVALID, "line %zu: %s", line, p.mistake);
}
