/* Reads pip's requirements files, as far as Skep must know what they depend on. */
#include "cli/common/builder_files.h"
#include "cli/packages/python.h"

#include <fnmatch.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { INCLUDES_MAX = 64 };

struct requirements_scan {
    struct build *build;
    struct python_build *to;
    unsigned includes;
};

static struct status file_scan(struct requirements_scan *s, const char *file,
                               const struct words *lines, struct words *to);

/* Returns the value of an option that the line begins with; NULL for any other line. */
static const char *option_value(const char *line, const char *brief, const char *name)
{
    const size_t size = strncmp(line, name, strlen(name)) == 0     ? strlen(name)
                        : strncmp(line, brief, strlen(brief)) == 0 ? strlen(brief)
                                                                   : 0;
    return size == 0 ? nullptr : line + size + strspn(line + size, " \t=");
}

/* A path that a requirements file names relative to itself. */
static const char *path_beside(struct build *b, const char *file, const char *path)
{
    return path[0] == '/' ? path : build_text(b, "%s%s", build_home(b, file), path);
}

/* A requirement may be a file or a directory of this machine, whose content is an input too. */
static struct status local_note(struct build *b, const char *line)
{
    const char *url = strstr(line, "file:"), *digest = nullptr;
    const char *start = url != nullptr ? url + strlen("file:") : line;
    const char *path = build_text(b, "%.*s", (int)strcspn(start, " \t;[#"), start);
    if (path[0] == '.' || strchr(path, '/') != nullptr || strstr(path, ".whl") != nullptr) {
        TRY(build_local_note(b, path, &digest));
    }
    if (digest != nullptr) {
        build_input(b, digest);
    }
    return status_ok();
}

/* Joins the line at *at with the lines that continue it, and moves *at to the last of them. */
static const char *line_join(struct build *b, const struct words *lines, size_t *at)
{
    const char *line = lines->items[*at];
    while (line[strlen(line) - 1] == '\\' && *at + 1 < lines->count) {
        /* The lines have lost their indentation and comments. Only an option follows a hash. */
        const char *next = lines->items[*at + 1];
        const bool ends = next[0] != '-' && strstr(line, "--hash") != nullptr;
        line = build_text(b, "%.*s%s%s", (int)strlen(line) - 1, line, next[0] == '-' ? " " : "",
                          ends ? "" : next);
        *at += !ends;
    }
    return line;
}

struct words requirements_lines(struct build *b, const char *text)
{
    const struct words lines = build_lines(b, text);
    struct words joined = {};
    for (size_t i = 0; i < lines.count; i++) {
        words_add(b, &joined, line_join(b, &lines, &i));
    }
    return joined;
}

static struct status include(struct requirements_scan *s, const char *from, const char *path,
                             struct words *to)
{
    struct build *b = s->build;
    char *text;
    if (++s->includes > INCLUDES_MAX) {
        return status_fail(b->msg, STATUS_INVALID, "%s: more than %d files are included", from,
                           INCLUDES_MAX);
    }
    path = path_beside(b, from, path);
    TRY(build_read(b, path, &text));
    const struct words lines = build_lines(b, text);
    return file_scan(s, path, &lines, to);
}

/* An option's value may have quotes, and further options behind it. NULL for NULL. */
static const char *first_word(struct build *b, const char *text)
{
    if (text == nullptr) {
        return nullptr;
    }
    const bool quoted = text[0] == '"' || text[0] == '\'';
    return build_text(b, "%.*s", (int)strcspn(text + quoted, quoted ? "\"'" : " \t"),
                      text + quoted);
}

/* A directory of an index has a directory for each package. */
static bool has_packages(struct build *b, const char *folder)
{
    static const char *const patterns[] = {"*.whl", "*.tar*", "*.tgz", "*.zip", "*.html"};
    const struct words entries = build_list(b, folder);
    bool found = false;
    for (size_t i = 0; i < entries.count && !found; i++) {
        found = access(build_text(b, "%s/index.html", entries.items[i]), F_OK) == 0;
        for (size_t k = 0; k < countof(patterns); k++) {
            found = found || fnmatch(patterns[k], strrchr(entries.items[i], '/') + 1, 0) == 0;
        }
    }
    return found;
}

/* A missing source of packages is skipped, so those of the index would be installed instead. */
static struct status source_check(struct build *b, const char *source)
{
    if (source == nullptr || !builder_installs(builder_own())) {
        return status_ok();
    }
    const bool is_file_url = strncmp(source, "file://", strlen("file://")) == 0;
    const char *path = is_file_url ? source + strlen("file://") : source;
    struct stat st;
    const bool is_there = (path[0] == '/' || !build_is_outside(path)) &&
                          stat(build_path(b, path), &st) == 0 &&
                          (!S_ISDIR(st.st_mode) || has_packages(b, build_path(b, path)));
    return is_there || strstr(path, "://") != nullptr || strstr(path, "${") != nullptr
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID, "%s has no packages; " BUILD_NOT_SENT, source);
}

static struct status line_scan(struct requirements_scan *s, const char *file, const char *line,
                               struct words *to)
{
    struct build *b = s->build;
    const char *required = option_value(line, "-r", "--requirement");
    const char *value = required != nullptr ? required : option_value(line, "-c", "--constraint");
    if (value != nullptr && strstr(value, "://") == nullptr) {
        return include(s, file, value, required != nullptr ? to : &s->to->constraints);
    }
    if (value != nullptr) {
        words_add(b, to, line);
    } else if ((value = option_value(line, "-f", "--find-links")) != nullptr) {
        const char *beside = path_beside(b, file, value);
        const bool there = access(build_path(b, beside), F_OK) == 0;
        words_add(b, &s->to->options, build_text(b, "--find-links %s", there ? beside : value));
        TRY(source_check(b, there ? beside : first_word(b, value)));
    } else if ((value = option_value(line, "-e", "--editable")) != nullptr || line[0] != '-') {
        words_add(b, to, line);
        const bool bare = value != nullptr && value[strcspn(value, "./:")] == '\0';
        TRY(local_note(b, bare ? build_text(b, "./%s", value) : value != nullptr ? value : line));
    } else {
        words_add(b, &s->to->options, line);
        TRY(source_check(
            b, first_word(b, option_value(line, "--extra-index-url", "--extra-index-url"))));
    }
    return status_ok();
}

/* Existing lock files record the digest of the inputs in this order. */
static struct status file_scan(struct requirements_scan *s, const char *file,
                               const struct words *lines, struct words *to)
{
    for (size_t i = 0; i < lines->count; i++) {
        size_t first = i;
        build_input(s->build, lines->items[first]);
        TRY(line_scan(s, file, line_join(s->build, lines, &i), to));
        while (first < i) {
            build_input(s->build, lines->items[++first]);
        }
    }
    return status_ok();
}

struct status requirements_scan(struct build *b, const struct words *lines)
{
    struct requirements_scan s = {.build = b, .to = b->own};
    const struct words trimmed = build_lines(b, words_join(b, lines));
    return file_scan(&s, "skep.yaml", &trimmed, &s.to->requirements);
}
