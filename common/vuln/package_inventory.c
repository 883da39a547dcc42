#include "common/vuln/package_inventory.h"

#include "common/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HEADER "skep-inventory 1\n"
enum { HEADER_BYTES = sizeof HEADER - 1, GAPS_BYTES = 128, WORDS = 5 };

const char *package_kind_name(enum package_kind kind)
{
    static const char *const names[PACKAGE_KINDS] = {"gap", "os",  "apk", "conda",
                                                     "deb", "npm", "pypi"};
    return names[kind];
}

void package_name_normalize(char *name)
{
    char *to = name;
    for (const char *from = name; *from != '\0'; from++) {
        if (strchr("-_.", *from) == nullptr) {
            *to++ = (char)(*from >= 'A' && *from <= 'Z' ? *from - 'A' + 'a' : *from);
        } else if (to == name || to[-1] != '-') {
            *to++ = '-';
        }
    }
    *to = '\0';
}

/* These characters need no escapes in any file that a scanner reads. */
static bool word_is_valid(const char *word)
{
    return word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                             "0123456789@/._+~:!-")] == '\0' &&
           strcmp(word, "-") != 0;
}

static bool line_is_valid(const struct package_line *l)
{
    return l->name[0] != '\0' && (l->version[0] != '\0' || l->kind == PACKAGE_GAP) &&
           word_is_valid(l->name) && word_is_valid(l->version) && word_is_valid(l->source) &&
           word_is_valid(l->source_version);
}

/* ---- Collecting ---- */

static const char *written(const char *word)
{
    return word[0] == '\0' ? "-" : word;
}

void package_inventory_add(struct package_inventory *p, const struct package_line *line)
{
    if (!line_is_valid(line)) {
        return;
    }
    if (p->count >= PACKAGE_INVENTORY_LINES_MAX) {
        p->too_many = true;
        return;
    }
    char text[WORDS * PACKAGE_WORD_BYTES];
    const int size =
        snprintf(text, sizeof text, "%s %s %s %s %s\n", package_kind_name(line->kind), line->name,
                 written(line->version), written(line->source), written(line->source_version));
    const char *copy = arena_text(&p->arena, text, (size_t)size);
    const char **lines =
        copy == nullptr ? nullptr : mem_grow(p->lines, p->count, &p->capacity, sizeof *lines);
    if (lines == nullptr) {
        p->out_of_memory = true;
        return;
    }
    p->lines = lines;
    p->lines[p->count++] = copy;
    p->has_release = p->has_release || line->kind == PACKAGE_OS;
    p->needs_release = p->needs_release || line->kind == PACKAGE_DEB || line->kind == PACKAGE_APK;
}

/* The release comes first, so that an inventory that is cut keeps it. */
static int by_text(const void *a, const void *b)
{
    const char *x = *(const char *const *)a, *y = *(const char *const *)b;
    const int order = (strncmp(y, "os ", 3) == 0) - (strncmp(x, "os ", 3) == 0);
    return order != 0 ? order : strcmp(x, y);
}

static struct status gap_write(bool wanted, const char *name, struct buffer *out)
{
    return wanted ? buffer_printf(out, "gap %s - - -\n", name) : status_ok();
}

static struct status text_write(struct package_inventory *p, struct buffer *out)
{
    const size_t end = out->size + PACKAGE_INVENTORY_BYTES_MAX - GAPS_BYTES;
    if (p->count > 0) {
        qsort(p->lines, p->count, sizeof p->lines[0], by_text);
    }
    TRY(buffer_append(out, HEADER, HEADER_BYTES));
    for (size_t i = 0; i < p->count; i++) {
        if (i > 0 && strcmp(p->lines[i - 1], p->lines[i]) == 0) {
            continue;
        }
        if (out->size + strlen(p->lines[i]) > end) {
            p->too_many = true;
            break;
        }
        TRY(buffer_append(out, p->lines[i], strlen(p->lines[i])));
    }
    TRY(gap_write(p->too_many, PACKAGE_GAP_TOO_MANY, out));
    TRY(gap_write(p->unreadable, PACKAGE_GAP_UNREADABLE, out));
    return gap_write(p->needs_release && !p->has_release, PACKAGE_GAP_NO_RELEASE, out);
}

struct status package_inventory_finish(struct package_inventory *p, struct buffer *out)
{
    const size_t before = out->size;
    const struct status s = p->out_of_memory ? status_of(STATUS_NOMEM) : text_write(p, out);
    out->size = status_is_ok(s) ? out->size : before;
    mem_free(p->lines);
    arena_close(&p->arena);
    *p = (struct package_inventory){.count = 0};
    return s;
}

/* ---- Reading ---- */

static bool word_read(struct bytes *rest, char end, char out[PACKAGE_WORD_BYTES])
{
    const size_t most = rest->size < PACKAGE_WORD_BYTES ? rest->size : PACKAGE_WORD_BYTES;
    const uint8_t *at = most == 0 ? nullptr : memchr(rest->data, end, most);
    if (at == nullptr || at == rest->data) {
        return false;
    }
    const size_t size = (size_t)(at - rest->data);
    memcpy(out, rest->data, size);
    out[size] = '\0';
    *rest = bytes_of(at + 1, rest->size - size - 1);
    if (strlen(out) != size) {
        return false;
    }
    out[strcmp(out, "-") == 0 ? 0 : size] = '\0';
    return true;
}

static bool line_read(struct bytes *rest, struct package_line *out)
{
    char kind[PACKAGE_WORD_BYTES];
    if (!word_read(rest, ' ', kind) || !word_read(rest, ' ', out->name) ||
        !word_read(rest, ' ', out->version) || !word_read(rest, ' ', out->source) ||
        !word_read(rest, '\n', out->source_version)) {
        return false;
    }
    for (out->kind = 0; out->kind < PACKAGE_KINDS; out->kind++) {
        if (strcmp(kind, package_kind_name(out->kind)) == 0) {
            return line_is_valid(out);
        }
    }
    return false;
}

static bool header_skip(struct bytes *rest)
{
    if (rest->size < HEADER_BYTES || memcmp(rest->data, HEADER, HEADER_BYTES) != 0) {
        return false;
    }
    *rest = bytes_of(rest->data + HEADER_BYTES, rest->size - HEADER_BYTES);
    return true;
}

bool package_inventory_next(struct bytes *rest, struct package_line *out)
{
    (void)header_skip(rest);
    return line_read(rest, out);
}

struct status package_inventory_check(struct bytes text, struct package_summary *out,
                                      struct errmsg *msg)
{
    struct package_summary all = {.packages = 0};
    struct package_line l;
    if (text.size > PACKAGE_INVENTORY_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "inventory: %zu bytes, at most %d are allowed",
                           text.size, PACKAGE_INVENTORY_BYTES_MAX);
    }
    if (!header_skip(&text)) {
        return status_fail(msg, STATUS_INVALID, "inventory: line 1 names no known format");
    }
    for (size_t number = 2; text.size > 0; number++) {
        if (!line_read(&text, &l)) {
            return status_fail(msg, STATUS_INVALID, "inventory: line %zu is malformed", number);
        }
        all.packages += l.kind > PACKAGE_OS;
        all.has_conda = all.has_conda || l.kind == PACKAGE_CONDA;
        if (l.kind == PACKAGE_GAP) {
            const size_t used = strlen(all.gaps);
            (void)snprintf(all.gaps + used, sizeof all.gaps - used, "%s%.24s", used == 0 ? "" : " ",
                           l.name);
            all.incomplete = all.incomplete || strcmp(l.name, PACKAGE_GAP_TOO_MANY) == 0 ||
                             strcmp(l.name, PACKAGE_GAP_UNREADABLE) == 0;
        }
    }
    *out = all;
    return status_ok();
}
