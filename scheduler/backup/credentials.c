#include "scheduler/backup/s3.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/hex.h"
#include "common/mem.h"
#include "common/store/digest.h"
#include "common/text_file.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define BLANKS " \t"

enum { FILE_BYTES_MAX = 64 << 10, COLUMNS_MAX = 16, NAME_BYTES = 64 };
enum field { ACCESS_KEY, SECRET_KEY, SESSION_TOKEN, FIELDS };

static const char *const field_names[FIELDS] = {"aws_access_key_id", "aws_secret_access_key",
                                                "aws_session_token"};

/* The texts point into the decoded file. */
struct profile {
    const char *name;
    const char *values[FIELDS];
    unsigned lines[FIELDS];
    unsigned conflict_line; /* gives a field a second value; 0: no line does */
};

struct credentials_parser {
    const char *wanted_name;
    struct profile unnamed, wanted, other; /* `other` collects all other profiles */
    struct profile *current;
    unsigned line, others;
    bool literal;      /* values have no quotes or comments */
    char separator[2]; /* empty until the header row of a CSV file */
    enum field columns[COLUMNS_MAX];
};

/* ---- Characters ---- */

/* Replaces what editors and web pages add: other line ends, invisible characters, curly quotes. */
static void characters_simplify(char *text)
{
    static const struct {
        const char *from;
        char to;
    } rows[] = {{"\r\n", '\n'},  {"\r", '\n'},     {"\ufeff", ' '},
                {"\u00a0", ' '}, {"\u200b", ' '},  {"\u201c", '"'},
                {"\u201d", '"'}, {"\u2018", '\''}, {"\u2019", '\''}};
    char *to = text;
    while (*text != '\0') {
        size_t size = 1;
        char c = *text;
        for (size_t i = 0; i < countof(rows); i++) {
            if (strncmp(text, rows[i].from, strlen(rows[i].from)) == 0) {
                size = strlen(rows[i].from);
                c = rows[i].to;
                break;
            }
        }
        *to++ = c;
        text += size;
    }
    *to = '\0';
}

static char *trim(char *text)
{
    text += strspn(text, BLANKS);
    for (size_t size = strlen(text); size > 0 && isblank((unsigned char)text[size - 1]); size--) {
        text[size - 1] = '\0';
    }
    return text;
}

static char *word_skip(char *text, const char *word)
{
    return strncasecmp(text, word, strlen(word)) == 0 ? text + strlen(word) : text;
}

/* Removes the quotes around a value and a comment after it. */
static char *value_clean(char *text)
{
    text = trim(text);
    char *close = text[0] == '"' || text[0] == '\'' ? strchr(text + 1, text[0]) : nullptr;
    if (close != nullptr && strchr(BLANKS ",;#", close[1]) != nullptr) {
        *close = '\0';
        return trim(text + 1);
    }
    for (char *at = text; *at != '\0'; at++) {
        if (isblank((unsigned char)at[0]) && (at[1] == '#' || at[1] == ';')) {
            *at = '\0';
            break;
        }
    }
    return trim(text);
}

/* ---- Lines ---- */

/* Only letters count, so AWS_ACCESS_KEY_ID equals "Access key ID". FIELDS: another name. */
static enum field field_find(const char *name, size_t size)
{
    static const char *const names[FIELDS] = {"accesskeyid", "secretaccesskey", "sessiontoken"};
    char letters[NAME_BYTES] = "";
    for (size_t i = 0, used = 0; i < size && used + 1 < sizeof letters; i++) {
        if (isalnum((unsigned char)name[i])) {
            letters[used++] = name[i];
        }
    }
    enum field f = ACCESS_KEY;
    while (f < FIELDS && strcasecmp(word_skip(letters, "aws"), names[f]) != 0) {
        f++;
    }
    return f;
}

static void value_put(struct credentials_parser *p, enum field f, char *text)
{
    struct profile *to = p->current;
    const char *value = p->literal ? trim(text) : value_clean(text);
    if (f == FIELDS || value[0] == '\0') {
        return;
    }
    if (to->values[f] != nullptr && strcmp(to->values[f], value) != 0 && to->conflict_line == 0) {
        to->conflict_line = p->line;
    }
    to->values[f] = value;
    to->lines[f] = p->line;
}

static void section_begin(struct credentials_parser *p, char *text)
{
    text[strcspn(text, "]")] = '\0';
    const char *name = value_clean(word_skip(trim(text), "profile "));
    p->current = strcmp(name, p->wanted_name) == 0 ? &p->wanted : &p->other;
    p->current->name = name;
    p->others += p->current == &p->other;
}

/* Notes the columns if the line is the header row of a CSV file. */
static bool header_parse(struct credentials_parser *p, const char *line)
{
    const char separator[2] = {line[strcspn(line, ",;\t")]};
    bool found[FIELDS + 1] = {false};
    for (size_t i = 0; i < COLUMNS_MAX; i++) {
        const size_t size = strcspn(line, separator);
        p->columns[i] = field_find(line, size);
        found[p->columns[i]] = true;
        line += size + (line[size] != '\0');
    }
    if (found[ACCESS_KEY] && found[SECRET_KEY]) {
        p->separator[0] = separator[0];
    }
    return p->separator[0] != '\0';
}

static void row_parse(struct credentials_parser *p, char *line)
{
    for (size_t i = 0; i < COLUMNS_MAX && line != nullptr; i++) {
        char *end = line;
        for (bool quoted = false; *end != '\0' && (quoted || *end != p->separator[0]); end++) {
            quoted = quoted != (*end == '"');
        }
        char *next = *end != '\0' ? end + 1 : nullptr;
        *end = '\0';
        value_put(p, p->columns[i], line);
        line = next;
    }
}

static void line_parse(struct credentials_parser *p, char *line)
{
    char *text = line + strspn(line, BLANKS);
    if (p->separator[0] != '\0' && text[0] != '#') {
        row_parse(p, line);
    } else if (text[0] == '[') {
        section_begin(p, text + 1);
    } else if (strchr("#;/", text[0]) == nullptr && !header_parse(p, line)) {
        text = word_skip(word_skip(word_skip(text, "export "), "set "), "$env:");
        const size_t size = strcspn(text, "=:");
        if (text[size] != '\0') {
            value_put(p, field_find(text, size), text + size + 1);
        }
    }
}

/* ---- Profiles ---- */

/* Messages never quote a value. Some services allow any password as the secret key. */
static struct status value_check(enum field f, const char *value, unsigned line, struct errmsg *msg)
{
    const size_t max = f == SESSION_TOKEN ? S3_SESSION_BYTES_MAX : S3_KEY_BYTES_MAX;
    if (strlen(value) > max) {
        return status_fail(msg, STATUS_LIMIT, "%s has %zu bytes, at most %zu are allowed",
                           field_names[f], strlen(value), max);
    }
    for (const char *at = value; *at != '\0'; at++) {
        if (iscntrl((unsigned char)*at) || (f != SECRET_KEY && strchr(" \"',;", *at) != nullptr)) {
            return status_fail(
                msg, STATUS_INVALID,
                "line %u: %s contains a space, a quote, a separator or a control character", line,
                field_names[f]);
        }
    }
    return status_ok();
}

static struct status profile_copy(const struct profile *from, struct s3_credentials *out,
                                  struct errmsg *msg)
{
    char *const fields[FIELDS] = {out->access_key, out->secret_key, out->session_token};
    const char *values[FIELDS];
    if (from->conflict_line != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "line %u gives a key a second value: keep only one set of keys",
                           from->conflict_line);
    }
    if (from->values[ACCESS_KEY] == nullptr || from->values[SECRET_KEY] == nullptr) {
        return status_fail(
            msg, STATUS_INVALID,
            "lines aws_access_key_id = ... and aws_secret_access_key = ... are needed%s%.64s",
            from->name != nullptr ? " in the profile " : "",
            from->name != nullptr ? from->name : "");
    }
    for (enum field f = ACCESS_KEY; f < FIELDS; f++) {
        values[f] = from->values[f] != nullptr ? from->values[f] : "";
        TRY(value_check(f, values[f], from->lines[f], msg));
    }
    for (enum field f = ACCESS_KEY; f < FIELDS; f++) {
        memcpy(fields[f], values[f], strlen(values[f]) + 1);
    }
    return status_ok();
}

static struct status text_parse(char *text, bool literal, struct s3_credentials *out,
                                struct errmsg *msg)
{
    const char *name = getenv("AWS_PROFILE");
    const bool named = name != nullptr && name[0] != '\0';
    struct credentials_parser p = {.wanted_name = named ? name : "default", .literal = literal};
    p.current = &p.unnamed;
    for (p.line = 1; text != nullptr; p.line++) {
        line_parse(&p, strsep(&text, "\n"));
    }
    if (p.wanted.name != nullptr || p.others == 0) {
        return profile_copy(p.wanted.name != nullptr ? &p.wanted : &p.unnamed, out, msg);
    }
    if (named) {
        return status_fail(msg, STATUS_INVALID,
                           "the file has no profile [%.64s], which AWS_PROFILE names", name);
    }
    if (p.others > 1 || p.unnamed.values[ACCESS_KEY] != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "the file has several profiles but no [default]: choose a profile, such "
                           "as AWS_PROFILE=%.64s",
                           p.other.name);
    }
    return profile_copy(&p.other, out, msg);
}

static struct status parse(struct bytes file, bool literal, struct s3_credentials *out,
                           struct errmsg *msg)
{
    if (file.size > FILE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "over %d bytes", FILE_BYTES_MAX);
    }
    /* Sized once, so that growing leaves no copy of the secret behind. */
    struct buffer decoded = {};
    if (!status_is_ok(buffer_reserve(&decoded, 2 * file.size + 1))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    /* A shell may have added a line end of one byte. */
    file.size -= text_file_is_utf16(file) ? file.size % 2 : 0;
    struct status s = text_file_decode(file, &decoded);
    if (status_is_ok(s)) {
        char *text = (char *)decoded.data;
        text[decoded.size] = '\0';
        if (!literal) {
            characters_simplify(text);
        }
        s = text_parse(text, literal, out, msg);
    } else {
        s = status_fail(msg, s.code,
                        "the file contains a NUL byte or malformed UTF-16: save it as UTF-8 text");
    }
    mem_wipe(decoded.data, decoded.size);
    buffer_close(&decoded);
    return s;
}

struct status s3_credentials_parse(const char *path, const char *text, size_t size,
                                   struct s3_credentials *out, struct errmsg *msg)
{
    return status_prefix(msg, parse(bytes_of(text, size), false, out, msg), "%s", path);
}

char *s3_credentials_format(const struct s3_credentials *c)
{
    const size_t size = sizeof *c + 128;
    char *text = mem_must(mem_alloc(size));
    (void)snprintf(text, size,
                   "aws_access_key_id = %s\naws_secret_access_key = %s\naws_session_token = %s\n",
                   c->access_key, c->secret_key, c->session_token);
    return text;
}

void s3_fingerprint(const char *text, char out[S3_FINGERPRINT_BYTES])
{
    const struct bytes content = bytes_of(text, strlen(text));
    struct digest digest;
    (void)mem_must(status_is_ok(digest_of(&content, 1, &digest)) ? out : nullptr);
    hex_format(bytes_of(digest.v, S3_FINGERPRINT_BYTES / 2), out);
}

struct status s3_credentials_load(const char *text, struct s3_credentials *out, struct errmsg *msg)
{
    const struct bytes file = bytes_of(text, strlen(text));
    /* A request to the API may carry a user's file instead. */
    if (strstr(text, "\naws_session_token = ") != nullptr &&
        status_is_ok(parse(file, true, out, nullptr))) {
        return status_ok();
    }
    return s3_credentials_parse("credentials", text, file.size, out, msg);
}

struct status s3_credentials_read(const char *path, struct s3_credentials *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    if ((st.st_mode & 077) != 0) {
        return status_fail(msg, STATUS_DENIED,
                           "%s: the credentials file is readable by other users; run chmod 0600",
                           path);
    }
    char text[FILE_BYTES_MAX];
    const ssize_t got = file_read(fd, text, sizeof text);
    struct status s = status_ok();
    if (got < 0) {
        s = status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    } else if (got == FILE_BYTES_MAX) {
        s = status_fail(msg, STATUS_LIMIT, "%s: over %d bytes", path, FILE_BYTES_MAX - 1);
    } else {
        s = s3_credentials_parse(path, text, (size_t)got, out, msg);
    }
    mem_wipe(text, sizeof text);
    return s;
}
