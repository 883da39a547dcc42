#include "cli/support/redaction.h"

#include "cli/common/invitation.h"
#include "common/mem.h"
#include "common/pki/token_form.h"

#include <ctype.h>
#include <string.h>

#define PEM_BEGIN "-----BEGIN"
#define JOIN_TOKEN_PREFIX "skep-join-v" /* of any version; see common/pki/token.c */

static void put(struct buffer *out, struct bytes text)
{
    (void)mem_must(status_is_ok(buffer_append(out, text.data, text.size)) ? out : nullptr);
}

static struct bytes text_of(const char *text)
{
    return bytes_of(text, strlen(text));
}

static struct bytes after(struct bytes text, size_t count)
{
    return bytes_of(text.data + count, text.size - count);
}

static bool begins(struct bytes text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

/* Returns text.size if the text lacks the part. */
static size_t find(struct bytes text, const char *part)
{
    const uint8_t *at = memmem(text.data, text.size, part, strlen(part));
    return at == nullptr ? text.size : (size_t)(at - text.data);
}

/* Returns the offset of the first control character, or of the first byte of `stops`. */
static size_t span_until(struct bytes text, const char *stops)
{
    size_t at = 0;
    while (at < text.size && text.data[at] >= ' ' && strchr(stops, text.data[at]) == nullptr) {
        at++;
    }
    return at;
}

/* ---- Texts ---- */

/* Returns the size of the token or PEM block that begins the text, or 0. */
static size_t secret_size(struct bytes text)
{
    if (begins(text, PEM_BEGIN)) {
        const size_t end = find(text, "-----END ");
        return end + span_until(after(text, end), "\"\\");
    }
    size_t at = strlen(TOKEN_PREFIX);
    if (begins(text, TOKEN_PREFIX)) { /* The names of metrics have the same prefix. */
        while (at < text.size && isxdigit(text.data[at])) {
            at++;
        }
        return at - strlen(TOKEN_PREFIX) >= TOKEN_DIGITS / 4 ? at : 0;
    }
    return begins(text, INVITATION_PREFIX) || begins(text, JOIN_TOKEN_PREFIX)
               ? span_until(text, " \"'\\")
               : 0;
}

static bool has_secret(struct bytes text)
{
    while (text.size > 0 && secret_size(text) == 0) {
        text = after(text, 1);
    }
    return text.size > 0;
}

/* url: what follows "://". A path may be a secret too, as that of a webhook is. */
static void url_put(struct bytes url, struct buffer *out)
{
    const size_t path = span_until(url, "/?#");
    const uint8_t *at = memrchr(url.data, '@', url.size);
    const size_t host = at == nullptr ? 0 : (size_t)(at - url.data) + 1;
    /* The password may contain a slash. */
    if (host > path || has_secret(bytes_of(url.data + host, path - host))) {
        put(out, text_of(REDACTION_MARK));
        return;
    }
    put(out, text_of(host > 0 ? REDACTION_MARK "@" : ""));
    put(out, bytes_of(url.data + host, path - host));
    put(out, text_of(path + 1 < url.size ? "/" REDACTION_MARK : path < url.size ? "/" : ""));
}

/* The leader reports a pool provider's error as "add failed (KIND: MESSAGE)", or with "fails". */
static bool begins_provider_error(struct bytes text)
{
    return (begins(text, "add ") || begins(text, "remove ") || begins(text, "list ")) &&
           (begins(after(text, span_until(text, " ")), " failed (") ||
            begins(after(text, span_until(text, " ")), " fails ("));
}

void redaction_text(struct bytes text, struct buffer *out)
{
    bool in_error = false;
    while (text.size > 0) {
        const uint8_t c = text.data[0];
        size_t size = secret_size(text);
        in_error = (in_error && c != ')' && c != '\n') || begins_provider_error(text);
        if (size > 0) {
            put(out, text_of(REDACTION_MARK));
        } else if (in_error && begins(text, ": ")) { /* The message may contain parentheses. */
            put(out, text_of(": " REDACTION_MARK ")"));
            size = find(text, "\n");
        } else if (begins(text, "://")) {
            const struct bytes rest = after(text, strlen("://"));
            struct bytes url = bytes_of(rest.data, span_until(rest, " \"\\"));
            url.size = find(url, PEM_BEGIN);
            put(out, text_of("://"));
            url_put(url, out);
            size = strlen("://") + url.size;
        } else {
            put(out, iscntrl(c) && c != '\n' && c != '\t' ? text_of("?") : bytes_of(&c, 1));
            size = 1;
        }
        text = after(text, size);
    }
}

/* ---- Logs ---- */

/* Takes a key or a value, with its quotes. A line that was cut may lack the last quote. */
static struct bytes word_take(struct bytes *rest, const char *stops)
{
    size_t size = span_until(*rest, stops);
    if (begins(*rest, "\"")) {
        size = 1;
        while (size < rest->size && rest->data[size] != '"') {
            size += rest->data[size] == '\\' ? 2 : 1;
        }
        size = size < rest->size ? size + 1 : rest->size;
    }
    const struct bytes word = bytes_of(rest->data, size);
    *rest = after(*rest, size < rest->size ? size + 1 : size); /* with the separator */
    return word;
}

static bool word_is(struct bytes word, const char *name)
{
    const bool quoted = word.size >= 2 && word.data[0] == '"';
    return bytes_equal(quoted ? bytes_of(word.data + 1, word.size - 2) : word, text_of(name));
}

/* Returns the value with its quotes; empty if the line lacks the field. */
static struct bytes field_find(struct bytes line, const char *name)
{
    const bool json = begins(line, "{");
    struct bytes rest = after(line, json ? 1 : 0);
    while (rest.size > 0) {
        const struct bytes key = word_take(&rest, json ? ":" : "=");
        const struct bytes value = word_take(&rest, json ? ",}" : " ");
        if (word_is(key, name)) {
            return value;
        }
    }
    return bytes_of(line.data, 0);
}

/* Returns the part of the line that may quote a function or a pool provider; empty if there is
 * none. *mark replaces that part. */
static struct bytes quote_find(struct bytes line, const char **mark)
{
    const struct bytes message = field_find(line, "message"); /* of skep pool run */
    if (message.size > 0) {
        *mark = "\"" REDACTION_MARK "\"";
        return message;
    }
    *mark = ": " REDACTION_MARK "\"";
    const struct bytes detail = field_find(line, "detail"), why = field_find(line, "why");
    if (begins(detail, "\"the provider's ")) {
        return after(detail, find(detail, ": "));
    }
    const bool of_function =
        field_find(line, "instance").size > 0 || field_find(line, "function").size > 0;
    return after(why, of_function ? find(why, ": ") : why.size);
}

static bool is_failed_check(struct bytes line)
{
    return begins(after(line, span_until(line, " ")), " check failed: ");
}

void redaction_log(struct bytes lines, struct buffer *out)
{
    while (lines.size > 0) {
        const struct bytes line = bytes_of(lines.data, find(lines, "\n"));
        lines = after(lines, line.size < lines.size ? line.size + 1 : line.size);
        if (!begins(line, "time=") && !begins(line, "{\"time\":") && !is_failed_check(line)) {
            continue;
        }
        if (word_is(field_find(line, "event"), "request")) { /* a gateway's access log */
            continue;
        }
        const char *mark;
        const struct bytes quote = quote_find(line, &mark);
        const size_t start = (size_t)(quote.data - line.data);
        if (quote.size == 0) {
            redaction_text(line, out);
        } else {
            redaction_text(bytes_of(line.data, start), out);
            put(out, text_of(mark));
            redaction_text(after(line, start + quote.size), out);
        }
        put(out, text_of("\n"));
    }
}
