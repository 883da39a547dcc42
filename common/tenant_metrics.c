#include "common/tenant_metrics.h"

#include "common/utf8.h"

#include <stdcountof.h>
#include <string.h>

#define BLANKS " \t"
#define DIGITS "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* Each function below takes its part off the front of `rest`, which is what is left of a line. */

static struct bytes bytes_take(struct bytes *rest, size_t size)
{
    const struct bytes taken = bytes_of(rest->data, size);
    *rest = bytes_of(rest->data + size, rest->size - size);
    return taken;
}

static struct bytes span_take(struct bytes *rest, const char *characters)
{
    size_t size = 0;
    while (size < rest->size && strchr(characters, rest->data[size]) != nullptr) {
        size++;
    }
    return bytes_take(rest, size);
}

static bool begins(struct bytes text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static bool equals(struct bytes text, const char *word)
{
    return text.size == strlen(word) && begins(text, word);
}

/* Also takes the blanks before and after the sign. */
static bool sign_take(struct bytes *rest, const char *sign)
{
    (void)span_take(rest, BLANKS);
    if (!begins(*rest, sign)) {
        return false;
    }
    (void)bytes_take(rest, strlen(sign));
    (void)span_take(rest, BLANKS);
    return true;
}

/* Empty: no name stands there. */
static struct bytes name_take(struct bytes *rest, const char *characters)
{
    const bool begins_with_digit = rest->size > 0 && strchr(DIGITS, rest->data[0]) != nullptr;
    return span_take(rest, begins_with_digit ? "" : characters);
}

/* With its quotation marks. Empty: no such text stands there. */
static struct bytes quoted_take(struct bytes *rest)
{
    if (!begins(*rest, "\"")) {
        return bytes_take(rest, 0);
    }
    for (size_t at = 1; at < rest->size; at++) {
        if (rest->data[at] == '"') {
            return bytes_take(rest, at + 1);
        }
        if (rest->data[at] == '\\') {
            at++;
        }
    }
    return bytes_take(rest, 0);
}

/* ---- Names ---- */

static bool metric_is_reserved(struct bytes name)
{
    return begins(name, "skep_") || begins(name, "skep:") || begins(name, "scrape_") ||
           begins(name, "ALERTS") || equals(name, "up");
}

static bool label_identifies_target(struct bytes name)
{
    static const char *const labels[] = {"job",      "instance", "namespace",
                                         "function", "revision", "node"};
    for (size_t i = 0; i < countof(labels); i++) {
        if (equals(name, labels[i])) {
            return true;
        }
    }
    return false;
}

/* ---- Lines ---- */

/* From behind "{" to behind "}". */
static struct status labels_copy(struct bytes *rest, struct buffer *out, struct errmsg *msg)
{
    TRY(buffer_append(out, "{", 1));
    for (const char *separator = ""; !sign_take(rest, "}"); separator = ",") {
        const struct bytes name = name_take(rest, LETTERS DIGITS "_");
        if (name.size == 0 || !sign_take(rest, "=")) {
            return status_fail(msg, STATUS_INVALID, "a label's name and = are expected");
        }
        if (begins(name, "__")) {
            return status_fail(msg, STATUS_INVALID, "a label's name may not begin with __");
        }
        const struct bytes value = quoted_take(rest);
        if (value.size == 0) {
            return status_fail(msg, STATUS_INVALID, "a label's value must be in quotation marks");
        }
        if (!sign_take(rest, ",") && !begins(*rest, "}")) {
            return status_fail(msg, STATUS_INVALID, "a comma or } is expected after a label");
        }
        const char *prefix = label_identifies_target(name) ? "exported_" : "";
        TRY(buffer_printf(out, "%s%s%.*s=%.*s", separator, prefix, (int)name.size,
                          (const char *)name.data, (int)value.size, (const char *)value.data));
    }
    return buffer_append(out, "}", 1);
}

/* Prometheus judges the value and the timestamp, which name nothing. */
static struct status sample_copy(struct bytes rest, struct buffer *out, struct errmsg *msg)
{
    const struct bytes name = name_take(&rest, LETTERS DIGITS "_:");
    if (name.size == 0) {
        return status_fail(msg, STATUS_INVALID, "a metric's name is expected");
    }
    if (metric_is_reserved(name)) {
        return status_ok();
    }
    TRY(buffer_append(out, name.data, name.size));
    if (sign_take(&rest, "{")) {
        TRY(labels_copy(&rest, out, msg));
    }
    const struct bytes numbers = span_take(&rest, LETTERS DIGITS BLANKS "+-.");
    if (numbers.size == 0 || rest.size > 0) {
        return status_fail(msg, STATUS_INVALID, "a number is expected as the sample's value");
    }
    return buffer_printf(out, " %.*s\n", (int)numbers.size, (const char *)numbers.data);
}

/* From behind "#". */
static struct status comment_copy(struct bytes rest, struct buffer *out)
{
    const struct bytes line = rest;
    const struct bytes keyword = span_take(&rest, LETTERS);
    if (!equals(keyword, "HELP") && !equals(keyword, "TYPE")) {
        return status_ok();
    }
    (void)span_take(&rest, BLANKS);
    const struct bytes name = name_take(&rest, LETTERS DIGITS "_:");
    if (name.size == 0 || metric_is_reserved(name)) {
        return status_ok();
    }
    return buffer_printf(out, "# %.*s\n", (int)line.size, (const char *)line.data);
}

static struct status line_copy(struct bytes line, struct buffer *out, struct errmsg *msg)
{
    if (!utf8_is_valid(line.data, line.size)) {
        return status_fail(msg, STATUS_INVALID, "the text is not UTF-8");
    }
    if (sign_take(&line, "#")) {
        return comment_copy(line, out);
    }
    if (line.size == 0) {
        return status_ok();
    }
    return sample_copy(line, out, msg);
}

struct status tenant_metrics_filter(struct bytes text, struct buffer *out, struct errmsg *msg)
{
    for (size_t number = 1; text.size > 0; number++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        const size_t size = end != nullptr ? (size_t)(end - text.data) : text.size;
        const struct status s = line_copy(bytes_take(&text, size), out, msg);
        if (s.code == STATUS_INVALID) {
            return status_prefix(msg, s, "the server's metrics are not Prometheus text: line %zu",
                                 number);
        }
        TRY(s);
        if (end != nullptr) {
            (void)bytes_take(&text, 1);
        }
    }
    return status_ok();
}
