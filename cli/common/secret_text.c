#include "cli/common/secret_text.h"

#include "common/function/variable_set.h"
#include "common/text_file.h"
#include "common/utf8.h"

#include <ctype.h>
#include <string.h>

static bool strip_start(struct bytes *value, const char *text)
{
    size_t size = strlen(text);
    bool found = value->size >= size && memcmp(value->data, text, size) == 0;
    *value = found ? bytes_of(value->data + size, value->size - size) : *value;
    return found;
}

static bool strip_end(struct bytes *value, const char *text)
{
    size_t size = strlen(text);
    bool found = value->size >= size && memcmp(value->data + value->size - size, text, size) == 0;
    value->size -= found ? size : 0;
    return found;
}

static bool has(struct bytes value, const char *text)
{
    return value.size > 0 && memmem(value.data, value.size, text, strlen(text)) != nullptr;
}

/* Such as API_KEY=abc. In base64, an equals sign is followed only by another. */
static bool is_variable(struct bytes value)
{
    size_t at = 0;
    while (at < value.size && (isupper(value.data[at]) != 0 || value.data[at] == '_' ||
                               (at > 0 && isdigit(value.data[at]) != 0))) {
        at++;
    }
    return at > 0 && at + 1 < value.size && value.data[at] == '=' && value.data[at + 1] != '=';
}

/* With a byte-order mark, or ASCII with a NUL beside every character. */
static bool is_utf16(struct bytes value)
{
    size_t zeros[2] = {0, 0};
    for (size_t i = 0; i < value.size; i++) {
        zeros[i % 2] += value.data[i] == 0;
    }
    return value.size >= 4 && value.size % 2 == 0 &&
           (text_file_mark(value) == TEXT_MARK_UTF16 ||
            (zeros[0] + zeros[1] == value.size / 2 && (zeros[0] == 0 || zeros[1] == 0)));
}

static bool is_binary(struct bytes value)
{
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] < ' ' && memchr("\t\n\r", value.data[i], 3) == nullptr) {
            return true;
        }
    }
    return false;
}

static void warn_of_ends(FILE *to, struct bytes value)
{
    size_t newlines = 0, returns = 0, blanks = 0;
    for (size_t before = 0; before != value.size;) {
        before = value.size;
        newlines += strip_end(&value, "\n");
        returns += strip_end(&value, "\r");
        blanks += strip_end(&value, " ") || strip_end(&value, "\t");
    }
    if (newlines > 1) {
        (void)fprintf(to, "the value ends with %zu newlines, which are kept\n", newlines);
    } else if (newlines == 1 && !has(value, "\n") && !is_variable(value)) {
        /* A file of several lines, or of variables, ends with a newline. */
        (void)fputs("the value ends with a newline, which is kept; printf %s writes none\n", to);
    }
    if (returns > 0 || has(value, "\r\n")) {
        (void)fputs("the value has a carriage return (a Windows line ending), which is kept\n", to);
    }
    if (blanks > 0) {
        (void)fputs("the value ends with a space or a tab, which is kept\n", to);
    }
    if (value.size > 0 && memchr(" \t\r\n", value.data[0], 4) != nullptr) {
        (void)fputs("the value starts with a space, a tab or an empty line, which is kept\n", to);
    }
    if (value.size > 1 && memchr("\"'", value.data[0], 2) != nullptr &&
        value.data[value.size - 1] == value.data[0]) {
        (void)fputs("the value is in quotes, which are kept\n", to);
    }
}

void secret_text_warn(FILE *to, struct bytes value)
{
    if (is_utf16(value)) {
        (void)fputs(
            "the value looks like UTF-16, which is kept; iconv -f UTF-16 -t UTF-8 converts it\n",
            to);
        return;
    }
    if (strip_start(&value, TEXT_UTF8_MARK)) {
        (void)fputs("the value starts with a byte-order mark (BOM), which is kept; save the file "
                    "as UTF-8 without BOM\n",
                    to);
    }
    if (has(value, "\xc2\xa0") || has(value, "\xe2\x80\x8b") || has(value, TEXT_UTF8_MARK)) {
        (void)fputs("the value has a no-break space or an invisible character, which is kept\n",
                    to);
    }
    if (!is_binary(value) && !utf8_is_valid(value.data, value.size)) {
        (void)fputs("the value is not UTF-8; its bytes are kept\n", to);
    }
    char names[VARIABLE_SET_NAMES_BYTES];
    if (variable_set_find_references(value, names)) {
        (void)fprintf(to, VARIABLE_SET_REFERENCE_TEXT "\n", names);
    }
    warn_of_ends(to, value);
}
