#include "scheduler/web/base/json_in.h"

#include "common/base64.h"
#include "common/text_file.h"
#include "scheduler/web/base/json_out.h"

#include <stdckdint.h>
#include <stdcountof.h>
#include <string.h>

struct parser {
    struct bytes text;
    size_t at;
    size_t values;
    struct arena *arena;
    struct errmsg *msg;
};

static struct status wrong(const struct parser *p, const char *what)
{
    return status_fail(p->msg, STATUS_INVALID, "JSON: %s at byte %zu%s", what, p->at,
                       p->at >= p->text.size ? ", where it ends" : "");
}

/* -1 at the end. */
static int peek(const struct parser *p)
{
    return p->at < p->text.size ? p->text.data[p->at] : -1;
}

static bool take(struct parser *p, const char *word)
{
    size_t size = strlen(word);
    bool there = p->text.size - p->at >= size && memcmp(p->text.data + p->at, word, size) == 0;
    p->at += there ? size : 0;
    return there;
}

static void blanks_skip(struct parser *p)
{
    while (peek(p) == ' ' || peek(p) == '\t' || peek(p) == '\n' || peek(p) == '\r') {
        p->at++;
    }
}

/* ---- Numbers ---- */

static size_t digits_skip(struct parser *p)
{
    size_t from = p->at;
    while (peek(p) >= '0' && peek(p) <= '9') {
        p->at++;
    }
    return p->at - from;
}

/* False beyond 64 bits. */
static bool digit_append(uint64_t *number, unsigned digit)
{
    return !ckd_mul(number, *number, 10U) && !ckd_add(number, *number, digit);
}

/* Behind the 'e'. An exponent stops growing where no text has that many digits. */
static bool exponent_read(struct parser *p, int64_t *out)
{
    bool negative = take(p, "-");
    p->at += !negative && peek(p) == '+';
    size_t from = p->at, count = digits_skip(p);
    int64_t value = 0;
    for (size_t i = from; i < p->at && value < INT32_MAX; i++) {
        value = value * 10 + (p->text.data[i] - '0');
    }
    *out = negative ? -value : value;
    return count > 0;
}

/* Is the number whole, exactly and within 64 bits? Its decimal point stands after `before` digits,
 * wherever the text has it. */
static bool whole_of(struct bytes digits, int64_t before, uint64_t *out)
{
    uint64_t number = 0;
    for (size_t i = 0; i < digits.size; i++) {
        unsigned digit = (unsigned)(digits.data[i] - '0');
        if (digits.data[i] != '.' && (before-- > 0 ? !digit_append(&number, digit) : digit != 0)) {
            return false;
        }
    }
    for (; before > 0 && number != 0; before--) {
        if (!digit_append(&number, 0)) {
            return false;
        }
    }
    *out = number;
    return true;
}

static struct status number_read(struct parser *p, struct json_in *v)
{
    bool negative = take(p, "-");
    size_t from = p->at, count = digits_skip(p);
    if (count == 0 || (count > 1 && p->text.data[from] == '0')) {
        p->at = from;
        return wrong(p, "a value is expected");
    }
    if (take(p, ".") && digits_skip(p) == 0) {
        return wrong(p, "a digit is expected");
    }
    const struct bytes digits = bytes_of(p->text.data + from, p->at - from);
    int64_t exponent = 0;
    if ((take(p, "e") || take(p, "E")) && !exponent_read(p, &exponent)) {
        return wrong(p, "a digit is expected");
    }
    bool whole = !negative && whole_of(digits, (int64_t)count + exponent, &v->number);
    v->kind = whole ? JSON_IN_WHOLE : JSON_IN_NUMBER;
    return status_ok();
}

bool json_in_whole(struct bytes text, uint64_t *out)
{
    struct parser p = {.text = text};
    struct json_in v = {};
    bool whole = status_is_ok(number_read(&p, &v)) && p.at == text.size && v.kind == JSON_IN_WHOLE;
    *out = whole ? v.number : *out;
    return whole;
}

/* ---- Strings ---- */

/* Four hexadecimal digits. */
static bool unit_read(struct parser *p, uint32_t *out)
{
    *out = 0;
    for (int i = 0; i < 4; i++, p->at++) {
        int c = peek(p), letter = c | 0x20;
        if (c >= '0' && c <= '9') {
            *out = *out << 4 | (uint32_t)(c - '0');
        } else if (letter >= 'a' && letter <= 'f') {
            *out = *out << 4 | (uint32_t)(letter - 'a' + 10);
        } else {
            return false;
        }
    }
    return true;
}

static size_t character_write(uint32_t c, uint8_t *to)
{
    static const uint8_t marks[] = {0, 0, 0xC0, 0xE0, 0xF0};
    size_t size = c < 0x80 ? 1 : c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
    for (size_t i = size - 1; i > 0; i--, c >>= 6) {
        to[i] = (uint8_t)(0x80 | (c & 0x3F));
    }
    to[0] = (uint8_t)(marks[size] | c);
    return size;
}

/* Behind a backslash. What it writes is shorter than what it reads. */
static struct status escape_read(struct parser *p, uint8_t *to, size_t *size)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const char *letter = peek(p) > 0 ? strchr(letters, peek(p)) : nullptr;
    if (letter != nullptr) {
        p->at++;
        *to = (uint8_t)meanings[letter - letters];
        *size = 1;
        return status_ok();
    }
    uint32_t c, low;
    if (!take(p, "u") || !unit_read(p, &c)) {
        return wrong(p, "an invalid escape");
    }
    if (c >= 0xD800 && c < 0xE000) {
        if (c >= 0xDC00 || !take(p, "\\u") || !unit_read(p, &low) || low < 0xDC00 ||
            low >= 0xE000) {
            return wrong(p, "half a surrogate pair");
        }
        c = 0x10000 + ((c - 0xD800) << 10) + (low - 0xDC00);
    }
    *size = character_write(c, to);
    return status_ok();
}

/* Behind the opening quote. */
static struct status string_read(struct parser *p, struct bytes *out)
{
    const size_t plain = json_plain_size(bytes_of(p->text.data + p->at, p->text.size - p->at));
    size_t end = p->at + plain;
    while (end < p->text.size && p->text.data[end] != '"') {
        end += p->text.data[end] == '\\' ? 2 : 1;
        end += end < p->text.size
                   ? json_plain_size(bytes_of(p->text.data + end, p->text.size - end))
                   : 0;
    }
    if (end >= p->text.size) {
        return wrong(p, "an unterminated string begins");
    }
    uint8_t *text = arena_alloc(p->arena, end - p->at + 1);
    if (text == nullptr) {
        return status_fail(p->msg, STATUS_NOMEM, "out of memory");
    }
    size_t used = plain;
    memcpy(text, p->text.data + p->at, plain);
    p->at += plain;
    for (size_t size = 0; p->at < end; used += size) {
        if (peek(p) == '\\') {
            p->at++;
            TRY(escape_read(p, text + used, &size));
            continue;
        }
        const struct bytes rest = bytes_of(p->text.data + p->at, end - p->at);
        size = json_plain_size(rest);
        size = size > 0 ? size : json_character_size(rest);
        if (size == 0 || peek(p) < ' ') {
            return wrong(p, size == 0 ? "invalid UTF-8" : "a control character");
        }
        memcpy(text + used, p->text.data + p->at, size);
        p->at += size;
    }
    p->at++;
    text[used] = '\0';
    *out = bytes_of(text, used);
    return status_ok();
}

/* ---- Values ---- */

static struct status key_read(struct parser *p, struct bytes *out)
{
    blanks_skip(p);
    if (!take(p, "\"")) {
        return wrong(p, "a key in quotes is expected");
    }
    TRY(string_read(p, out));
    blanks_skip(p);
    return take(p, ":") ? status_ok() : wrong(p, "':' is expected");
}

/* A whole value, but of a list or an object only the opening bracket. */
static struct status value_read(struct parser *p, struct json_in *v)
{
    blanks_skip(p);
    if (take(p, "\"")) {
        v->kind = JSON_IN_STRING;
        return string_read(p, &v->text);
    }
    static const struct {
        const char *word;
        enum json_in_kind kind;
        uint64_t number;
    } words[] = {{"{", JSON_IN_OBJECT, 0},
                 {"[", JSON_IN_LIST, 0},
                 {"true", JSON_IN_BOOL, 1},
                 {"false", JSON_IN_BOOL, 0},
                 {"null", JSON_IN_NULL, 0}};
    for (size_t i = 0; i < countof(words); i++) {
        if (take(p, words[i].word)) {
            v->kind = words[i].kind;
            v->number = words[i].number;
            return status_ok();
        }
    }
    return number_read(p, v);
}

/* A list or an object that is open, and where its next member goes. */
struct level {
    struct json_in *owner;
    struct json_in **next;
    bool begun; /* a member has been read */
};

static struct status member_read(struct parser *p, struct level *in, struct json_in **out)
{
    if (++p->values > JSON_IN_VALUES_MAX) {
        return wrong(p, "too many values");
    }
    struct json_in *v = arena_zalloc(p->arena, 1, sizeof *v);
    if (v == nullptr) {
        return status_fail(p->msg, STATUS_NOMEM, "out of memory");
    }
    bool keyed = in->owner->kind == JSON_IN_OBJECT;
    if (keyed) {
        TRY(key_read(p, &v->key));
    }
    TRY(value_read(p, v));
    if (!keyed || v->kind != JSON_IN_NULL) {
        *in->next = v;
        in->next = &v->next;
        in->owner->count++;
    }
    in->begun = true;
    *out = v;
    return status_ok();
}

/* Reads closing brackets, and the comma before the next member. */
static struct status levels_close(struct parser *p, const struct level *levels, size_t *depth)
{
    for (; *depth > 0; --*depth) {
        bool list = levels[*depth].owner->kind == JSON_IN_LIST;
        blanks_skip(p);
        if (!take(p, list ? "]" : "}")) {
            return !levels[*depth].begun || take(p, ",")
                       ? status_ok()
                       : wrong(p, list ? "',' or ']' is expected" : "',' or '}' is expected");
        }
    }
    return status_ok();
}

struct status json_in_parse(struct bytes text, struct arena *a, const struct json_in **out,
                            struct errmsg *msg)
{
    struct parser p = {.text = text, .arena = a, .msg = msg};
    struct json_in top = {.kind = JSON_IN_LIST};
    struct level levels[JSON_IN_DEPTH_MAX + 1] = {{.owner = &top, .next = &top.first}};
    size_t depth = 0;
    if (text_file_mark(text) == TEXT_MARK_UTF16) {
        return status_fail(msg, STATUS_INVALID, "JSON: the text is UTF-16; send UTF-8");
    }
    (void)take(&p, TEXT_UTF8_MARK);
    do {
        struct json_in *v = &top;
        TRY(member_read(&p, &levels[depth], &v));
        if (v->kind == JSON_IN_LIST || v->kind == JSON_IN_OBJECT) {
            if (depth == JSON_IN_DEPTH_MAX) {
                return wrong(&p, "nested too deeply");
            }
            levels[++depth] = (struct level){.owner = v, .next = &v->first};
        }
        TRY(levels_close(&p, levels, &depth));
    } while (depth > 0);
    blanks_skip(&p);
    if (p.at < text.size) {
        return wrong(&p, "something follows the value");
    }
    *out = top.first;
    return status_ok();
}

bool json_in_is(const struct json_in *member, const char *key)
{
    return bytes_equal(member->key, bytes_of(key, strlen(key)));
}

struct status json_in_base64(const struct json_in *string, struct arena *a, struct bytes *out,
                             struct errmsg *msg)
{
    const struct bytes text = string->text;
    uint8_t *data = arena_alloc(a, text.size / 4 * 3 + 3);
    if (data == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    size_t used = 0;
    TRY(base64_decode_strict(text, data, &used, msg));
    *out = bytes_of(data, used);
    return status_ok();
}
