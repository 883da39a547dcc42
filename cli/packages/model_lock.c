#include "cli/packages/model_lock.h"

#include "common/mem.h"

#include <stdlib.h>
#include <string.h>

#define COMMIT_MARK "  commit "
#define FILE_MARK "  file "
#define CONTENT_MARK "  content "
#define HEX "0123456789abcdef"

enum {
    SHA1_DIGITS = 40,
    CONFLICT_MARKER_BYTES = 7,
    SHA256_DIGITS = 64,
    SIZE_DIGITS_MAX = 13, /* The sizes of all files of a lock then add up without an overflow. */
};

static const char *line_after(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

static bool begins_with(const char *line, const char *mark)
{
    return strncmp(line, mark, strlen(mark)) == 0;
}

/* The rest of a line that begins with the mark. */
static char *value_of(struct build *b, const char *line, const char *mark)
{
    line += strlen(mark);
    return build_text(b, "%.*s", (int)strcspn(line, "\n"), line);
}

static bool is_hex(const char *text, size_t digits)
{
    return strlen(text) == digits && strspn(text, HEX) == digits;
}

static bool content_read(struct build *b, const char *line, struct model_file *file)
{
    if (!begins_with(line, CONTENT_MARK)) {
        return false;
    }
    char *path = value_of(b, line, CONTENT_MARK);
    const char *size = strsep(&path, " "), *sha256 = strsep(&path, " ");
    if (path == nullptr || strcmp(path, file->path) != 0) {
        return false;
    }
    const size_t digits = strspn(size, "0123456789");
    if (digits == 0 || digits > SIZE_DIGITS_MAX || size[digits] != '\0') {
        return false;
    }
    file->bytes = strtoull(size, nullptr, 10);
    if (strcmp(sha256, "-") == 0) {
        return true;
    }
    file->sha256 = sha256;
    return is_hex(sha256, SHA256_DIGITS);
}

static bool is_conflict_marker(const char *line)
{
    return strspn(line, "<=>|") >= CONFLICT_MARKER_BYTES;
}

static const char *commit_read(struct build *b, const char *start)
{
    const char *line = line_after(start);
    if (!begins_with(line, COMMIT_MARK)) {
        return nullptr;
    }
    const char *commit = value_of(b, line, COMMIT_MARK);
    return is_hex(commit, SHA1_DIGITS) || is_hex(commit, SHA256_DIGITS) ? commit : nullptr;
}

static bool section_read(struct build *b, const char *start, struct model_section *out)
{
    struct model_section s = {.commit = commit_read(b, start)};
    const char *line = line_after(line_after(start));
    for (const char *at = line; begins_with(at, FILE_MARK); at = line_after(at)) {
        s.count++;
    }
    if (s.commit == nullptr || s.count == 0) {
        return false;
    }
    s.files = mem_must(arena_zalloc(&b->project->arena, s.count, sizeof *s.files));
    for (size_t i = 0; i < s.count; i++, line = line_after(line)) {
        s.files[i].path = value_of(b, line, FILE_MARK);
    }
    s.has_sizes = begins_with(line, CONTENT_MARK);
    for (size_t i = 0; i < s.count && s.has_sizes; i++, line = line_after(line)) {
        if (!content_read(b, line, &s.files[i])) {
            return false;
        }
    }
    if (begins_with(line, CONTENT_MARK)) {
        return false;
    }
    if (!s.has_sizes && is_conflict_marker(line)) {
        return false; /* Git may have cut the list of files. */
    }
    const size_t size = (size_t)(line - start) - (line[-1] == '\n');
    s.text = build_text(b, "%.*s\n", (int)size, start);
    *out = s;
    return true;
}

/* Finds the line that is `head` up to one of the characters `ends`. */
static const char *head_find(const char *lock, const char *head, const char *ends)
{
    for (const char *at = lock; at != nullptr && *at != '\0'; at = line_after(at)) {
        if (strcspn(at, ends) == strlen(head) && begins_with(at, head)) {
            return at;
        }
    }
    return nullptr;
}

bool model_lock_find(struct build *b, const char *lock, const char *entry,
                     struct model_section *out)
{
    const char *start = head_find(lock, entry, "\n");
    return start != nullptr && section_read(b, start, out);
}

bool model_lock_is_complete(const struct model_section *s)
{
    size_t i = 0;
    while (i < s->count && s->files[i].sha256 != nullptr) {
        i++;
    }
    return i == s->count;
}

const char *model_lock_contents(struct build *b, const char *lock, const char *source)
{
    const char *start = head_find(lock, source, " \n");
    struct model_section s;
    if (start == nullptr || !section_read(b, start, &s) || !s.has_sizes) {
        return "";
    }
    return strstr(s.text, "\n" CONTENT_MARK) + 1;
}

const char *model_lock_commit(struct build *b, const char *lock, const char *source)
{
    const char *start = head_find(lock, source, " \n");
    return start != nullptr ? commit_read(b, start) : nullptr;
}
