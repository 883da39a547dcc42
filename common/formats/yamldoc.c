/* The tree of a YAML document, and errors that name a place in it. */
#include "common/formats/yamldoc.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <yaml.h>

/* ---- Paths and errors ---- */

/* The child whose key is the longest one that path starts with, or the list entry that path names;
 * *rest is what follows. */
static const struct yamlnode *child_at(const struct yamlnode *n, const char *path,
                                       const char **rest)
{
    const struct yamlnode *best = nullptr;
    size_t best_size = 0;
    if (*path == '[') {
        unsigned index = 0;
        int used = 0;
        if (sscanf(path, "[%9u]%n", &index, &used) != 1 || used == 0) {
            return nullptr;
        }
        best = n->kind == YAMLNODE_LIST ? n->first : nullptr;
        while (best != nullptr && best->index != index) {
            best = best->next;
        }
        best_size = (size_t)used;
    } else if (n->kind == YAMLNODE_MAP) {
        for (const struct yamlnode *c = n->first; c != nullptr; c = c->next) {
            size_t size = strlen(c->key);
            if (size > best_size && strncmp(c->key, path, size) == 0 &&
                (path[size] == '\0' || path[size] == '.' || path[size] == '[')) {
                best = c;
                best_size = size;
            }
        }
    }
    *rest = path + best_size + (path[best_size] == '.' ? 1 : 0);
    return best;
}

/* The deepest node on the path that exists; *whole tells whether it is the path's end. */
static const struct yamlnode *deepest_at(const struct yamldoc *d, const char *path, bool *whole)
{
    const struct yamlnode *n = d->root;
    *whole = false;
    while (n != nullptr && *path != '\0') {
        const char *rest = path;
        const struct yamlnode *child = child_at(n, path, &rest);
        if (child == nullptr) {
            return n;
        }
        n = child;
        path = rest;
    }
    *whole = n != nullptr;
    return n;
}

const struct yamlnode *yamlnode_child(const struct yamlnode *map, const char *key)
{
    const struct yamlnode *n = map != nullptr && map->kind == YAMLNODE_MAP ? map->first : nullptr;
    while (n != nullptr && strcmp(n->key, key) != 0) {
        n = n->next;
    }
    return n;
}

const struct yamlnode *yamldoc_find(const struct yamldoc *d, const char *path)
{
    bool whole;
    const struct yamlnode *n = deepest_at(d, path, &whole);
    return whole ? n : nullptr;
}

struct status yamldoc_blame(const struct yamldoc *d, const char *path, struct status s,
                            struct errmsg *msg)
{
    bool whole;
    const struct yamlnode *n = deepest_at(d, path, &whole);
    return status_prefix(msg, s, "%s:%" PRIu32 "%s%s", d->name, n != nullptr ? n->line : 1,
                         *path != '\0' ? ": " : "", path);
}

struct status yamldoc_fail(const struct yamldoc *d, const char *path, enum status_code code,
                           struct errmsg *msg, const char *format, ...)
{
    struct errmsg what = {""};
    va_list args;
    va_start(args, format);
    (void)vsnprintf(what.text, sizeof what.text, format, args);
    va_end(args);
    struct status s = yamldoc_blame(d, path, status_of(code), &what);
    if (msg != nullptr) {
        *msg = what;
    }
    return s;
}

void yamlnode_path(const struct yamlnode *n, char path[YAMLDOC_PATH_BYTES])
{
    const struct yamlnode *chain[YAMLDOC_DEPTH_MAX + 1];
    size_t depth = 0;
    for (; n != nullptr && n->parent != nullptr && depth < YAMLDOC_DEPTH_MAX + 1; n = n->parent) {
        chain[depth++] = n;
    }
    size_t used = 0;
    path[0] = '\0';
    while (depth-- > 0 && used < YAMLDOC_PATH_BYTES - 1) {
        size_t room = YAMLDOC_PATH_BYTES - used;
        int wrote =
            chain[depth]->key != nullptr
                ? snprintf(path + used, room, "%s%s", used > 0 ? "." : "", chain[depth]->key)
                : snprintf(path + used, room, "[%" PRIu32 "]", chain[depth]->index);
        CHECK(wrote >= 0);
        used += (size_t)wrote;
    }
}

struct status yamldoc_blame_node(const struct yamldoc *d, const struct yamlnode *n, struct status s,
                                 struct errmsg *msg)
{
    char path[YAMLDOC_PATH_BYTES];
    yamlnode_path(n, path);
    return status_prefix(msg, s, "%s:%" PRIu32 "%s%s", d->name, n->line,
                         path[0] != '\0' ? ": " : "", path);
}

struct status yamldoc_fail_node(const struct yamldoc *d, const struct yamlnode *n,
                                enum status_code code, struct errmsg *msg, const char *format, ...)
{
    if (msg != nullptr) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(msg->text, sizeof msg->text, format, args);
        va_end(args);
    }
    return yamldoc_blame_node(d, n, status_of(code), msg);
}

struct status yamldoc_unknown_key(const struct yamldoc *d, const struct yamlnode *n,
                                  const char *nearest, struct errmsg *msg)
{
    bool digit = n->key[0] >= '0' && n->key[0] <= '9';
    const char *why =
        n->empty && strchr(n->key, ':') != nullptr ? "; put a space after the colon"
        : n->empty && digit
            ? "; a comma separates entries: use a decimal point, or put the value in quotes"
        : strchr(n->key, '.') != nullptr ? "; write a.b as a: {b: ...}"
                                         : "";
    if (why[0] == '\0' && nearest[0] != '\0') {
        return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "unknown key; did you mean %s?",
                                 nearest);
    }
    return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "unknown key%s", why);
}

static struct status fail_line(const struct yamldoc *d, size_t line, enum status_code code,
                               struct errmsg *msg, const char *text)
{
    return status_fail(msg, code, "%s:%zu: %s", d->name, line + 1, text);
}

/* ---- The tree ---- */

#define NO_BREAK_SPACE "a no-break space; replace it with a plain space"

static void yamlnode_free(struct yamlnode *root)
{
    struct yamlnode *n = root;
    while (n != nullptr) {
        if (n->first != nullptr) {
            struct yamlnode *child = n->first;
            n->first = child->next;
            n = child;
            continue;
        }
        struct yamlnode *parent = n->parent;
        mem_free(n->key);
        mem_free(n->text);
        mem_free(n);
        n = parent;
    }
}

struct yamldoc_builder {
    struct yamldoc *d;
    struct yamlnode *at; /* the open map or list; NULL at the top */
    size_t depth;
    char *key; /* read, its value not yet */
    uint32_t key_line;
    bool ended; /* the first document's end came */
};

static struct status key_take(struct yamldoc_builder *b, const yaml_event_t *e, struct errmsg *msg)
{
    const char *text = (const char *)e->data.scalar.value;
    size_t size = e->data.scalar.length;
    size_t line = e->start_mark.line;
    if (size == 0 || size > YAMLDOC_KEY_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s:%zu: a key has 1 to %d bytes, this has %zu",
                           b->d->name, line + 1, YAMLDOC_KEY_BYTES_MAX, size);
    }
    if (strstr(text, "\xc2\xa0") != nullptr) {
        return fail_line(b->d, line, STATUS_INVALID, msg, NO_BREAK_SPACE);
    }
    for (size_t i = 0; i < size; i++) {
        if (text[i] <= ' ' || text[i] >= 0x7F) {
            char quoted[QUOTE_STRING_BYTES];
            text_quote(text, size, quoted);
            return status_fail(
                msg, STATUS_INVALID,
                "%s:%zu: the key \"%s\" may hold only visible ASCII characters%s", b->d->name,
                line + 1, quoted,
                text[i] == ' ' && b->at->count > 0
                    ? "; if it is part of a value with a comma, put that value in quotes"
                    : "");
        }
    }
    b->key = mem_dup(text, size + 1); /* libyaml ends its texts with a NUL */
    b->key_line = (uint32_t)line + 1;
    if (b->key == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct yamlnode *c = b->at->first; c != nullptr; c = c->next) {
        if (strcmp(c->key, b->key) == 0) {
            char path[YAMLDOC_PATH_BYTES];
            yamlnode_path(c, path);
            return status_fail(msg, STATUS_INVALID,
                               "%s:%" PRIu32 ": %s: is given twice, first in line %" PRIu32,
                               b->d->name, b->key_line, path, c->line);
        }
    }
    return status_ok();
}

static struct status node_add(struct yamldoc_builder *b, enum yamlnode_kind kind, size_t line,
                              struct yamlnode **out, struct errmsg *msg)
{
    if (b->d->nodes_count == b->d->nodes_max) {
        return status_fail(msg, STATUS_LIMIT, "%s:%zu: holds more than %zu values", b->d->name,
                           line + 1, b->d->nodes_max);
    }
    struct yamlnode *n = mem_zalloc(1, sizeof *n);
    if (n == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    b->d->nodes_count++;
    n->kind = kind;
    n->line = b->key != nullptr ? b->key_line : (uint32_t)line + 1;
    n->key = PTR_STEAL(b->key);
    n->parent = b->at;
    if (b->at == nullptr) {
        b->d->root = n;
    } else {
        n->index = b->at->count++;
        *(b->at->last != nullptr ? &b->at->last->next : &b->at->first) = n;
        b->at->last = n;
    }
    *out = n;
    return status_ok();
}

static struct status container_start(struct yamldoc_builder *b, enum yamlnode_kind kind,
                                     size_t line, struct errmsg *msg)
{
    if (b->depth == YAMLDOC_DEPTH_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s:%zu: is nested deeper than %d levels", b->d->name,
                           line + 1, YAMLDOC_DEPTH_MAX);
    }
    struct yamlnode *n;
    TRY(node_add(b, kind, line, &n, msg));
    b->at = n;
    b->depth++;
    return status_ok();
}

static struct status scalar_add(struct yamldoc_builder *b, const yaml_event_t *e,
                                struct errmsg *msg)
{
    struct yamlnode *n;
    const char *text = (const char *)e->data.scalar.value;
    size_t size = e->data.scalar.length;
    TRY(node_add(b, YAMLNODE_SCALAR, e->start_mark.line, &n, msg));
    bool plain = e->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    n->empty = plain && (size == 0 || strcmp(text, "~") == 0 || strcmp(text, "null") == 0);
    if (n->empty && (n->parent == nullptr || n->parent->kind == YAMLNODE_LIST)) {
        return yamldoc_fail_node(b->d, n, STATUS_INVALID, msg, "has no value");
    }
    for (size_t i = 0; i < size; i++) {
        unsigned char c = (unsigned char)text[i];
        if ((c < ' ' && c != '\t' && c != '\n') || c == 0x7F) {
            return yamldoc_fail_node(b->d, n, STATUS_INVALID, msg,
                                     "holds the control character \\x%02x", c);
        }
    }
    n->text = mem_dup(text, size + 1);
    return n->text != nullptr ? status_ok() : status_of(STATUS_NOMEM);
}

static bool has_tag_or_anchor(const yaml_event_t *e)
{
    switch (e->type) {
    case YAML_SCALAR_EVENT:
        return e->data.scalar.anchor != nullptr || e->data.scalar.tag != nullptr;
    case YAML_SEQUENCE_START_EVENT:
        return e->data.sequence_start.anchor != nullptr || e->data.sequence_start.tag != nullptr;
    case YAML_MAPPING_START_EVENT:
        return e->data.mapping_start.anchor != nullptr || e->data.mapping_start.tag != nullptr;
    default:
        return e->type == YAML_ALIAS_EVENT;
    }
}

static struct status event_take(struct yamldoc_builder *b, const yaml_event_t *e,
                                struct errmsg *msg)
{
    size_t line = e->start_mark.line;
    if (has_tag_or_anchor(e)) {
        return fail_line(b->d, line, STATUS_INVALID, msg,
                         "aliases, anchors and tags are not allowed; put a value that starts with "
                         "*, & or ! in quotes");
    }
    bool key_due = b->at != nullptr && b->at->kind == YAMLNODE_MAP && b->key == nullptr;
    switch (e->type) {
    case YAML_DOCUMENT_START_EVENT:
        return b->ended ? fail_line(b->d, line, STATUS_INVALID, msg, "holds a second document")
                        : status_ok();
    case YAML_DOCUMENT_END_EVENT:
        b->ended = true;
        return status_ok();
    case YAML_SCALAR_EVENT:
        return key_due ? key_take(b, e, msg) : scalar_add(b, e, msg);
    case YAML_SEQUENCE_START_EVENT:
    case YAML_MAPPING_START_EVENT:
        if (key_due) {
            return fail_line(
                b->d, line, STATUS_INVALID, msg,
                "a key must be a string; put a value that starts with [ or { in quotes");
        }
        return container_start(
            b, e->type == YAML_MAPPING_START_EVENT ? YAMLNODE_MAP : YAMLNODE_LIST, line, msg);
    case YAML_SEQUENCE_END_EVENT:
    case YAML_MAPPING_END_EVENT:
        b->at = b->at->parent;
        b->depth--;
        return status_ok();
    default:
        return status_ok();
    }
}

/* The line's bytes without its newline; empty past the end. */
static struct bytes line_at(const struct yamldoc *d, size_t number)
{
    const uint8_t *line = d->bytes, *end = line + d->size;
    for (;; number--) {
        const uint8_t *stop = memchr(line, '\n', (size_t)(end - line));
        if (number == 0 || stop == nullptr) {
            return bytes_of(line, number > 0 ? 0 : (size_t)((stop != nullptr ? stop : end) - line));
        }
        line = stop + 1;
    }
}

/* The cause of a syntax error that is hard to see in the line, or NULL. */
static const char *line_explain(const struct yamldoc *d, const yaml_mark_t *at)
{
    const struct bytes whole = line_at(d, at->line);
    const uint8_t *line = whole.data;
    size_t size = whole.size, blanks = 0;
    while (blanks < size && (line[blanks] == ' ' || line[blanks] == '\t')) {
        blanks++;
    }
    if (memchr(line, '\t', blanks) != nullptr || (at->column < size && line[at->column] == '\t')) {
        return "a tab; YAML needs spaces";
    }
    if (memmem(line, size, "\xc2\xa0", 2) != nullptr) {
        return NO_BREAK_SPACE;
    }
    if (blanks < size && line[blanks] == '`') {
        return "a Markdown fence; remove the line";
    }
    for (size_t i = 0; i + 2 < size; i++) {
        if (line[i] == ']' && line[i + 1] == ':' && line[i + 2] >= '0' && line[i + 2] <= '9' &&
            memchr(line, '"', i) == nullptr && memchr(line, '\'', i) == nullptr) {
            return "an IPv6 address in brackets reads as a list; put it in quotes";
        }
    }
    return nullptr;
}

/* What to do about libyaml's errors. `says` is part of its problem or of its context. */
static const struct {
    const char *says, *advice;
    bool at_context; /* the cause is where the construct began */
} syntax_advice[] = {
    {"scanning an alias", "a value starts with *; put it in quotes", true},
    {"scanning an anchor", "a value starts with &; put it in quotes", true},
    {"a tag", "a value starts with !; put it in quotes", true},
    {"cannot start any token", "a value starts with @, % or `; put it in quotes", false},
    {"block scalar",
     "a value starts with > or |; put it in quotes, or continue it on the next line", true},
    {"escape",
     "an invalid escape in double quotes; write \\\\ for a backslash, or use single quotes", false},
    {"hexdecimal",
     "an invalid escape in double quotes; write \\\\ for a backslash, or use single quotes", false},
    {"quoted scalar", "a quote is not closed", true},
    {"mapping values are not allowed",
     "unexpected \": \"; check the indentation, or put a value that contains \": \" in quotes",
     false},
    {"sequence entries are not allowed",
     "unexpected \"- \"; start the list on the next line, or put the value in quotes", false},
    {"expected ':'", "expected KEY: VALUE, with a space after the colon", true},
};

/* A key without a plain space after its colon is read as a value that continues on the following
 * lines. Returns whether a line before the error has such a key. */
static bool colon_line_find(const struct yamldoc *d, size_t error_line, size_t *out)
{
    const uint8_t *found = memmem(d->bytes, d->size, ":\xc2\xa0", 3);
    *out = 0;
    for (const uint8_t *at = d->bytes; found != nullptr && at < found; at++) {
        *out += *at == '\n';
    }
    return found != nullptr && *out <= error_line;
}

static struct status syntax_error(const struct yamldoc *d, const yaml_parser_t *p,
                                  struct errmsg *msg)
{
    if (p->error == YAML_MEMORY_ERROR) {
        return status_of(STATUS_NOMEM);
    }
    const char *problem = p->problem != nullptr ? p->problem : "is not YAML";
    if (p->error == YAML_READER_ERROR) {
        size_t line = 0;
        for (size_t i = 0; i < d->size && i < p->problem_offset; i++) {
            line += d->bytes[i] == '\n';
        }
        return fail_line(d, line, STATUS_INVALID, msg,
                         strstr(problem, "UTF-8") != nullptr
                             ? "invalid UTF-8; save the file as UTF-8"
                             : problem);
    }
    /* Where a line was misread, the next one may be what does not fit. */
    const yaml_mark_t *marks[] = {&p->problem_mark, &p->context_mark};
    for (size_t i = 0; i < (p->context != nullptr ? 2 : 1); i++) {
        const char *why = line_explain(d, marks[i]);
        if (why != nullptr) {
            return fail_line(d, marks[i]->line, STATUS_INVALID, msg, why);
        }
    }
    size_t line;
    if (strstr(problem, "mapping values") != nullptr &&
        colon_line_find(d, p->problem_mark.line, &line)) {
        return fail_line(d, line, STATUS_INVALID, msg, NO_BREAK_SPACE);
    }
    for (size_t i = 0; i < countof(syntax_advice); i++) {
        const char *says = syntax_advice[i].says;
        if (strstr(problem, says) != nullptr ||
            (p->context != nullptr && strstr(p->context, says) != nullptr)) {
            return fail_line(d, marks[syntax_advice[i].at_context]->line, STATUS_INVALID, msg,
                             syntax_advice[i].advice);
        }
    }
    return fail_line(d, p->problem_mark.line, STATUS_INVALID, msg, problem);
}

/* Builds the tree from the document's bytes. What was built so far stays in d and is freed with it.
 * */
static struct status tree_build(struct yamldoc *d, struct errmsg *msg)
{
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser)) {
        return status_of(STATUS_NOMEM);
    }
    yaml_parser_set_input_string(&parser, d->bytes, d->size);
    struct yamldoc_builder b = {.d = d};
    struct status s = status_ok();
    for (bool more = true; more && status_is_ok(s);) {
        yaml_event_t event;
        if (!yaml_parser_parse(&parser, &event)) {
            s = syntax_error(d, &parser, msg);
            break;
        }
        more = event.type != YAML_STREAM_END_EVENT;
        s = event_take(&b, &event, msg);
        yaml_event_delete(&event);
    }
    mem_free(b.key);
    yaml_parser_delete(&parser);
    return s;
}

/* JSON writes characters beyond U+FFFF as two escapes, \ud83d\ude00, which YAML does not know: they
 * become one, \U0001f600. False: there are none. */
static bool surrogates_join(struct yamldoc *d)
{
    size_t to = 0;
    bool any = false;
    for (size_t from = 0; from < d->size;) {
        unsigned high, low;
        char pair[13] = "";
        if (d->bytes[from] == '\\' && d->size - from >= 12) {
            memcpy(pair, d->bytes + from, 12);
        }
        if (sscanf(pair, "\\u%4x\\u%4x", &high, &low) == 2 && (high & 0xFC00) == 0xD800 &&
            (low & 0xFC00) == 0xDC00) {
            char one[11];
            (void)snprintf(one, sizeof one, "\\U%08x",
                           0x10000 + ((high & 0x3FF) << 10 | (low & 0x3FF)));
            memcpy(d->bytes + to, one, 10);
            to += 10;
            from += 12;
            any = true;
            continue;
        }
        bool escape = d->bytes[from] == '\\' && from + 1 < d->size;
        d->bytes[to++] = d->bytes[from++];
        if (escape) {
            d->bytes[to++] = d->bytes[from++];
        }
    }
    d->size = to;
    return any;
}

/* ---- Opening ---- */

void yamldoc_close(struct yamldoc *d)
{
    if (d != nullptr) {
        yamlnode_free(d->root);
        mem_free(d->bytes);
        mem_free(d->name);
        mem_free(d);
    }
}

struct status yamldoc_parse(struct yamldoc **out, const char *name, struct bytes text,
                            struct errmsg *msg)
{
    const struct yamldoc_limits limits = {YAMLDOC_BYTES_MAX, YAMLDOC_NODES_MAX};
    return yamldoc_parse_within(out, name, text, limits, msg);
}

struct status yamldoc_parse_within(struct yamldoc **out, const char *name, struct bytes text,
                                   struct yamldoc_limits limits, struct errmsg *msg)
{
    if (text.size > limits.bytes_max) {
        return status_fail(msg, STATUS_LIMIT, "%s: has more than %zu bytes", name,
                           limits.bytes_max);
    }
    struct yamldoc *d = mem_zalloc(1, sizeof *d);
    struct status s = status_of(STATUS_NOMEM);
    if (d != nullptr) {
        d->name = mem_strdup(name);
        d->bytes = mem_dup(text.data, text.size);
        d->size = text.size;
        d->nodes_max = limits.nodes_max;
        if (d->name != nullptr && d->bytes != nullptr) {
            s = tree_build(d, msg);
        }
        if (s.code == STATUS_INVALID && surrogates_join(d)) {
            yamlnode_free(d->root);
            d->root = nullptr;
            d->nodes_count = 0;
            if (msg != nullptr) {
                msg->text[0] = '\0';
            }
            s = tree_build(d, msg);
        }
    }
    if (!status_is_ok(s)) {
        yamldoc_close(d);
        return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "%s: out of memory", name)
                                      : s;
    }
    *out = d;
    return status_ok();
}

struct status yamldoc_open(struct yamldoc **out, const char *path, struct errmsg *msg)
{
    /* O_NONBLOCK: a fifo must not hold us. */
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    if (!S_ISREG(st.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "%s: is not a regular file", path);
    }
    size_t room = YAMLDOC_BYTES_MAX + 1;
    uint8_t *bytes = mem_alloc(room);
    if (bytes == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", path);
    }
    const ssize_t got = file_read(fd, bytes, room);
    struct status s = got < 0 ? status_fail(msg, STATUS_IO, "%s: %s", path, strerror(errno))
                              : yamldoc_parse(out, path, bytes_of(bytes, (size_t)got), msg);
    mem_free(bytes);
    return s;
}

/* ---- Values ---- */

bool yamldoc_bool(const char *text, bool *out)
{
    static const char *const words[] = {"false", "true", "no", "yes", "off", "on"};
    for (size_t i = 0; i < countof(words); i++) {
        if (strcasecmp(text, words[i]) == 0) {
            *out = i % 2 == 1;
            return true;
        }
    }
    return false;
}

bool yamldoc_off(const char *text)
{
    bool on;
    return yamldoc_bool(text, &on) && !on;
}
