#include "cli/common/payload_lines.h"

#include "common/text_file.h"
#include "common/utf8.h"

#include <inttypes.h>
#include <string.h>

static struct bytes trimmed(struct bytes line)
{
    while (line.size > 0 && memchr(" \t\r", line.data[line.size - 1], 3) != nullptr) {
        line.size--;
    }
    while (line.size > 0 && memchr(" \t", line.data[0], 2) != nullptr) {
        line = bytes_of(line.data + 1, line.size - 1);
    }
    return line;
}

static bool starts_with_any(struct bytes line, const char *characters)
{
    return line.size > 0 && line.data[0] != 0 && strchr(characters, line.data[0]) != nullptr;
}

static bool leaves_bracket_open(struct bytes line)
{
    int64_t depth = 0;
    bool quoted = false;
    for (size_t i = 0; i < line.size; i++) {
        const uint8_t c = line.data[i];
        quoted = quoted != (c == '"');
        i += quoted && c == '\\';
        depth += quoted ? 0 : (c == '[' || c == '{') - (c == ']' || c == '}');
    }
    return depth > 0;
}

/* Does the line start like a JSON array or object, and end where more must follow? */
static bool opens_json(struct bytes line)
{
    line = trimmed(line);
    return starts_with_any(line, "[{") &&
           starts_with_any(bytes_of(line.data + line.size - 1, 1), "[{,");
}

static enum payload_doubt doubt_of(struct bytes line)
{
    const struct bytes text = trimmed(line);
    if (text.size == 0) {
        return DOUBT_BLANK;
    }
    if (!utf8_is_valid(line.data, line.size)) {
        return DOUBT_ENCODING;
    }
    if (memchr(line.data, '\r', line.size) != nullptr ||
        memchr(line.data, 0x1A, line.size) != nullptr ||
        memmem(line.data, line.size, TEXT_UTF8_MARK, TEXT_MARK_UTF8) != nullptr) {
        return DOUBT_INVISIBLE;
    }
    if ((text.size >= 2 && memcmp(text.data, "# ", 2) == 0) ||
        (text.size >= 3 &&
         (memcmp(text.data, "// ", 3) == 0 || memcmp(text.data, "```", 3) == 0))) {
        return DOUBT_COMMENT;
    }
    return opens_json(text) ? DOUBT_FRAGMENT : PAYLOAD_DOUBTS;
}

/* Judges the input by its first line, and by the second if the first opens JSON. Takes no line.
 * LINES_LINE: the input is fine. */
static enum lines_next start_check(struct lines *l, struct status *failed, struct errmsg *msg)
{
    struct bytes line;
    enum lines_next next = lines_peek(l, 0, &line, failed, msg);
    if (next != LINES_LINE) {
        return next;
    }
    /* In a line that ends with LF, a CR is data. */
    if (line.size > 0 && memchr(line.data, '\r', line.size - 1) != nullptr &&
        memchr(l->read.data, '\n', l->read.size) == nullptr) {
        *failed = status_fail(
            msg, STATUS_INVALID,
            "the lines of standard input end with CR alone; convert them with tr '\\r' '\\n'");
        return LINES_FAILED;
    }
    bool json = opens_json(line) && leaves_bracket_open(line);
    next = json ? lines_peek(l, 1, &line, failed, msg) : LINES_LINE;
    if (json && next == LINES_LINE && line.size > 1 && starts_with_any(line, " \t[{\"")) {
        *failed = status_fail(
            msg, STATUS_INVALID,
            "standard input is JSON that spans several lines, but --each takes one payload "
            "per line; convert an array with jq -c '.[]', and objects with jq -c .");
        return LINES_FAILED;
    }
    return next == LINES_END ? LINES_LINE : next;
}

enum lines_next payload_lines_take(struct payload_lines *p, struct bytes *line,
                                   struct status *failed, struct errmsg *msg)
{
    enum lines_next next = p->lines.number == 0 ? start_check(&p->lines, failed, msg) : LINES_LINE;
    next = next == LINES_LINE ? lines_take(&p->lines, false, line, failed, msg) : next;
    enum payload_doubt doubt = next == LINES_LINE ? doubt_of(*line) : PAYLOAD_DOUBTS;
    if (doubt != PAYLOAD_DOUBTS && p->doubts[doubt].count++ == 0) {
        p->doubts[doubt].first_line = p->lines.number;
    }
    return next;
}

void payload_lines_warn(const struct payload_lines *p, FILE *to)
{
    static const char *const texts[PAYLOAD_DOUBTS] = {
        [DOUBT_BLANK] = "a blank line is a payload, too; grep '[^[:space:]]' removes blank lines",
        [DOUBT_ENCODING] = "not UTF-8 text, and sent unchanged; iconv converts other encodings",
        [DOUBT_INVISIBLE] = "a carriage return, Ctrl-Z or byte-order mark is part of the payload",
        [DOUBT_FRAGMENT] =
            "looks like a part of a longer JSON value; jq -c writes one value per line",
        [DOUBT_COMMENT] = "a comment or a Markdown fence is a payload, too",
    };
    for (size_t i = 0; i < PAYLOAD_DOUBTS; i++) {
        if (p->doubts[i].count == 0) {
            continue;
        }
        (void)fprintf(to, "skep: line %" PRIu64, p->doubts[i].first_line);
        if (p->doubts[i].count > 1) {
            (void)fprintf(to, " and %" PRIu64 " more", p->doubts[i].count - 1);
        }
        (void)fprintf(to, ": %s\n", texts[i]);
    }
}
