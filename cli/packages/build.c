#include "cli/packages/build.h"

#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/common/child.h"
#include "cli/common/programs.h"
#include "cli/deploy/layer_upload.h"
#include "cli/image/layout.h"
#include "cli/image/meter.h"
#include "cli/image/parallel.h"
#include "cli/image/tool_output.h"
#include "cli/image/work_folder.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/json_buffer.h"
#include "common/mem.h"
#include "common/text_file.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PIPE_READS_MAX = 32, TOOL_POLL_MS = 10 * 1000 };

/* ---- Texts ---- */

char *build_text(struct build *b, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const size_t size = (size_t)vsnprintf(nullptr, 0, format, args) + 1;
    va_end(args);
    char *text = mem_must(arena_alloc(&b->project->arena, size));
    va_start(args, format);
    (void)vsnprintf(text, size, format, args);
    va_end(args);
    return text;
}

void words_add(struct build *b, struct words *w, const char *word)
{
    if (w->count + 1 >= w->capacity) {
        w->capacity = 2 * w->capacity + 16;
        const char **items = mem_must(arena_zalloc(&b->project->arena, w->capacity, sizeof *items));
        for (size_t i = 0; i < w->count; i++) {
            items[i] = w->items[i];
        }
        w->items = items;
    }
    w->items[w->count++] = word;
}

void words_add_all(struct build *b, struct words *w, const char *const *words)
{
    for (; words != nullptr && *words != nullptr; words++) {
        words_add(b, w, *words);
    }
}

bool words_have(const struct words *w, const char *word)
{
    size_t i = 0;
    while (i < w->count && strcmp(w->items[i], word) != 0) {
        i++;
    }
    return i < w->count;
}

char *words_join(struct build *b, const struct words *w)
{
    size_t size = 1;
    for (size_t i = 0; i < w->count; i++) {
        size += strlen(w->items[i]) + 1;
    }
    char *text = mem_must(arena_zalloc(&b->project->arena, size, 1));
    for (size_t i = 0, used = 0; i < w->count; i++) {
        used += (size_t)snprintf(text + used, size - used, "%s\n", w->items[i]);
    }
    return text;
}

struct words build_lines(struct build *b, const char *text)
{
    struct words lines = {};
    char *rest = build_text(b, "%s", text);
    for (char *line; (line = strsep(&rest, "\n")) != nullptr;) {
        line += strspn(line, " \t");
        size_t size = 0;
        while (line[size] != '\0' &&
               (line[size] != '#' || (size > 0 && strchr(" \t", line[size - 1]) == nullptr))) {
            size++;
        }
        while (size > 0 && strchr(" \t\r", line[size - 1]) != nullptr) {
            size--;
        }
        line[size] = '\0';
        if (size > 0) {
            words_add(b, &lines, line);
        }
    }
    return lines;
}

void build_input(struct build *b, const char *text)
{
    (void)mem_must(status_is_ok(buffer_append(&b->inputs, text, strlen(text) + 1)) ? b : nullptr);
}

void build_variant(struct build *b, const char *text)
{
    (void)mem_must(status_is_ok(buffer_append(&b->variant, text, strlen(text) + 1)) ? b : nullptr);
}

void build_note(struct build *b, const char *text)
{
    b->notes = build_text(b, "%swarning: packages.%s: %s\n", b->notes != nullptr ? b->notes : "",
                          b->ecosystem->name, text);
}

static bool has_part(const struct build *b, const char *name)
{
    size_t i = 0;
    while (i < b->parts_count && strcmp(b->parts[i].name, name) != 0) {
        i++;
    }
    return i < b->parts_count;
}

struct build_part *build_part_add(struct build *b, const char *label, const char *identity,
                                  const char *recipe)
{
    char stem[BUILD_PART_LABEL_BYTES_MAX + 1] = "";
    size_t size = 0;
    for (; *label != '\0' && size < BUILD_PART_LABEL_BYTES_MAX; label++) {
        if (isalnum((unsigned char)*label)) {
            stem[size++] = (char)tolower((unsigned char)*label);
        } else if (size > 0 && stem[size - 1] != '-') {
            stem[size++] = '-';
        }
    }
    size -= size > 0 && stem[size - 1] == '-';
    const char *first = size > 0 ? build_text(b, "%.*s", (int)size, stem) : "part", *name = first;
    for (unsigned n = 2; has_part(b, name); n++) {
        name = build_text(b, "%s-%u", first, n);
    }
    struct build_part *parts =
        mem_must(arena_zalloc(&b->project->arena, b->parts_count + 1, sizeof *parts));
    for (size_t i = 0; i < b->parts_count; i++) {
        parts[i] = b->parts[i];
    }
    parts[b->parts_count++] =
        (struct build_part){.name = name, .identity = identity, .recipe = recipe};
    b->parts = parts;
    return &parts[b->parts_count - 1];
}

char *build_json_text(struct build *b, const json_t *value)
{
    struct buffer json = {};
    const struct status s = buffer_append_json(&json, value, JSON_SORT_KEYS | JSON_ENCODE_ANY);
    (void)mem_must(status_is_ok(s) ? b : nullptr);
    char *text = build_text(b, "%.*s", (int)json.size, (const char *)json.data);
    buffer_close(&json);
    return text;
}

const char *build_python_version(struct build *b, const char *text)
{
    const size_t minor =
        text != nullptr && strncmp(text, "3.", 2) == 0 ? strspn(text + 2, "0123456789") : 0;
    return minor == 0 || minor > 2 ? nullptr : build_text(b, "%.*s", (int)minor + 2, text);
}

/* ---- Files ---- */

const char *build_path(struct build *b, const char *path)
{
    return path[0] == '/' ? path : build_text(b, "%s/%s", b->project->folder, path);
}

const char *build_home(struct build *b, const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == nullptr ? "" : build_text(b, "%.*s", (int)(slash + 1 - path), path);
}

bool build_is_outside(const char *path)
{
    int depth = path[0] == '/' ? -1 : 0;
    for (const char *at = path; depth >= 0 && *at != '\0'; at += strspn(at, "/")) {
        const size_t size = strcspn(at, "/");
        depth += size > 2 || strspn(at, ".") < size ? 1 : 1 - (int)size;
        at += size;
    }
    return depth < 0;
}

struct status build_file_fail(struct build *b, const char *path)
{
    const int error = errno;
    const bool maybe_unsent = error == ENOENT && path[0] != '/' && builder_own() != BUILDER_NONE;
    return status_fail(b->msg, status_from_errno(error), "%s: %s%s", path, strerror(error),
                       maybe_unsent ? "; " BUILD_NOT_SENT : "");
}

struct status build_read_raw(struct build *b, const char *path, struct bytes *out)
{
    struct stat st;
    AUTO_CLOSE int fd = open(build_path(b, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return build_file_fail(b, path);
    }
    if (!S_ISREG(st.st_mode) || st.st_size > BUILD_FILE_BYTES_MAX) {
        return status_fail(b->msg, STATUS_INVALID, "%s: is not a regular file of at most %d MiB",
                           path, BUILD_FILE_BYTES_MAX >> 20);
    }
    char *data = mem_must(arena_zalloc(&b->project->arena, (size_t)st.st_size + 1, 1));
    if (file_read(fd, data, (size_t)st.st_size) < 0) {
        return build_file_fail(b, path);
    }
    *out = bytes_of(data, (size_t)st.st_size);
    return status_ok();
}

struct status build_read(struct build *b, const char *path, char **text)
{
    struct bytes raw = {};
    struct buffer decoded = {};
    TRY(build_read_raw(b, path, &raw));
    const struct status s = text_file_decode(raw, &decoded);
    char *to = mem_must(arena_zalloc(&b->project->arena, decoded.size + 1, 1));
    for (size_t i = 0, size = 0; i < decoded.size; i++) {
        const bool lf_follows = i + 1 < decoded.size && decoded.data[i + 1] == '\n';
        if (decoded.data[i] != '\r') {
            to[size++] = (char)decoded.data[i];
        } else if (!lf_follows) {
            to[size++] = '\n';
        }
    }
    buffer_close(&decoded);
    if (!status_is_ok(s)) {
        return status_fail(b->msg, s.code, "%s: is not a text file in UTF-8 or UTF-16", path);
    }
    *text = to;
    return status_ok();
}

struct status build_local_note(struct build *b, const char *path, const char **digest)
{
    struct stat st;
    AUTO_CLOSE int fd = open(build_path(b, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_ok();
    }
    b->unstable = b->unstable || !S_ISREG(st.st_mode);
    const char *told = builder_preamble_withheld(AT_FDCWD, build_path(b, path), nullptr);
    if (told != nullptr) {
        *digest = told;
    } else if (S_ISREG(st.st_mode)) {
        struct digest content;
        uint64_t bytes;
        char hex[DIGEST_STRING_BYTES];
        TRY(layout_digest(fd, &content, &bytes, b->msg));
        digest_format(&content, hex);
        *digest = build_text(b, "%s", hex);
    }
    return status_ok();
}

/* Replaces the file in one step, and keeps its mode. */
struct status build_write(struct build *b, const char *path, const char *text)
{
    struct stat old;
    const char *to = build_path(b, path), *fresh = build_text(b, "%s.%d.tmp", to, (int)getpid());
    AUTO_DRAFT struct file_draft d = {};
    const bool written = file_draft_open(&d, AT_FDCWD, to, fresh, 0666) &&
                         (stat(to, &old) != 0 || fchmod(d.fd, old.st_mode & 0777) == 0) &&
                         file_draft_commit(&d, bytes_of(text, strlen(text)), FILE_UNSYNCED);
    return written ? status_ok() : build_file_fail(b, path);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

struct words build_list(struct build *b, const char *folder)
{
    struct words paths = {};
    DIR *dir = opendir(folder);
    for (const struct dirent *e; dir != nullptr && (e = readdir(dir)) != nullptr;) {
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            words_add(b, &paths, build_text(b, "%s/%s", folder, e->d_name));
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    if (paths.count > 0) {
        qsort(paths.items, paths.count, sizeof *paths.items, by_text);
    }
    return paths;
}

/* ---- Tools ---- */

bool build_has_tool(struct build *b, const char *program)
{
    if (strchr(program, '/') != nullptr) {
        return access(program, X_OK) == 0;
    }
    char *rest = build_text(b, "%s", getenv("PATH") != nullptr ? getenv("PATH") : "/usr/bin:/bin");
    for (const char *folder; (folder = strsep(&rest, ":")) != nullptr;) {
        if (access(build_text(b, "%s/%s", folder, program), X_OK) == 0) {
            return true;
        }
    }
    return false;
}

const char *build_tool_hint(void)
{
    return builder_own() == BUILDER_NONE
               ? ""
               : "; this build ran on a node of the cluster, and the setting builder.nodes can "
                 "keep builds on nodes with the tool";
}

struct status build_need_tool(struct build *b, const char *program, const char *advice)
{
    return build_has_tool(b, program)
               ? status_ok()
               : status_fail(b->msg, STATUS_UNSUPPORTED, "%s is not installed; %s%s", program,
                             advice, build_tool_hint());
}

/* Passes on what the pipe has, up to a limit. Returns what the last read returned. */
static ssize_t pipe_read(int from, struct tool_output *to)
{
    uint8_t piece[1 << 16];
    ssize_t size = 1;
    for (int reads = 0; size > 0 && reads < PIPE_READS_MAX; reads++) {
        size = read(from, piece, sizeof piece);
        tool_output_write(to, bytes_of(piece, size > 0 ? (size_t)size : 0));
    }
    return size;
}

/* The tool's exit ends the wait, since a daemon that it has started may keep the pipe open. A
 * download can take longer than the leader keeps the layers that the deploy has uploaded. */
static void tool_follow(const struct deployment *d, pid_t pid, int from, struct tool_output *to)
{
    AUTO_CLOSE int process = pidfd_open(pid, 0);
    struct pollfd events[] = {{.fd = process, .events = POLLIN}, {.fd = from, .events = POLLIN}};
    while (events[0].revents == 0 && (process >= 0 || events[1].fd >= 0)) {
        (void)poll(events, countof(events), TOOL_POLL_MS);
        if (pipe_read(from, to) == 0) {
            events[1].fd = -1;
        }
        if (d != nullptr) {
            layer_upload_renew(d);
        }
    }
}

struct status build_run(struct build *b, const char *tool, const char *folder,
                        const struct words *command)
{
    struct words argv = {};
    /* A package's own build script must not find the deployer's token. */
    WORDS_ADD(b, &argv, "/usr/bin/env", "--unset=SKEP_TOKEN", "--unset=SKEP_TOKEN_FILE", "--chdir",
              folder);
    words_add_all(b, &argv, command->items);
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return build_file_fail(b, tool);
    }
    AUTO_CLOSE int from = ends[0];
    (void)fcntl(from, F_SETFL, O_NONBLOCK);
    const int to = tool_output_is_unchanged() ? STDERR_FILENO : ends[1];
    const struct child_options files = {
        .fds = {-1, to, to}, .count = 3, .env = (char *const *)(uintptr_t)b->environment.items};
    pid_t pid;
    const struct status spawned = child_spawn(argv.items[0], argv.items, &files, &pid, b->msg);
    (void)close(ends[1]);
    TRY(spawned);
    work_folder_tool_add(pid);
    struct tool_output output;
    tool_output_begin(&output, TOOL_OF_SKEP, build_subject(b), build_text(b, "running %s", tool));
    tool_follow(b->project->deployment, pid, from, &output);
    const int outcome = work_folder_tool_wait(pid);
    const struct status waited = outcome < 0 ? build_file_fail(b, tool) : status_ok();
    tool_output_end(&output, outcome != 0);
    TRY(waited);
    return outcome == 0
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED, "%s failed; see its output above", tool);
}

char *build_ask(struct build *b, const char *const *argv)
{
    struct child c = {};
    struct errmsg ignored;
    char *text = status_is_ok(child_run(&c, argv, -1, &ignored))
                     ? build_text(b, "%s", (const char *)c.text.data)
                     : nullptr;
    child_close(&c);
    return text;
}

struct status build_python(struct build *b, const char *program, const char *const *words,
                           char **out)
{
    struct words argv = {};
    struct child c = {};
    /* Without -I, so that a pip in the user's own directory is found. */
    WORDS_ADD(b, &argv, "/usr/bin/env", "--chdir=/", "python3", "-E", "-B", "-X", "utf8", "-c",
              program);
    words_add_all(b, &argv, words);
    const struct status s = child_run(&c, argv.items, -1, b->msg);
    if (status_is_ok(s)) {
        *out = build_text(b, "%s", (const char *)c.text.data);
    }
    child_close(&c);
    return status_prefix(b->msg, s, "python3");
}

const char *build_subject(struct build *b)
{
    return build_text(b, "packages.%s", b->ecosystem->name);
}

void build_progress(struct build *b, const char *activity, uint64_t total_bytes)
{
    meter_begin(build_subject(b), activity, total_bytes);
}

static void compiler_follow(struct build *b, int taken)
{
    char line[32];
    FILE *lines = mem_must(fdopen(taken, "r"));
    if (fgets(line, sizeof line, lines) != nullptr) {
        build_progress(b, "compiling bytecode", strtoull(line, nullptr, 10));
        while (fgets(line, sizeof line, lines) != nullptr) {
            meter_add(strtoull(line, nullptr, 10));
        }
        meter_end();
    }
    (void)fclose(lines);
}

struct status build_compile(struct build *b, const char *python, const char *const *trees,
                            const char *target)
{
    struct words argv = {};
    /* Before Python 3.11, the bytecode of a set depends on the seed, which -I would ignore. */
    WORDS_ADD(b, &argv, "/usr/bin/env", "--chdir=/");
    for (char **v = environ; *v != nullptr; v++) {
        if (strncmp(*v, "PYTHON", strlen("PYTHON")) == 0) {
            words_add(b, &argv, build_text(b, "--unset=%.*s", (int)strcspn(*v, "="), *v));
        }
    }
    WORDS_ADD(b, &argv, "PYTHONHASHSEED=0", python, "-S", "-B", "-X", "utf8", "-W", "ignore", "-c",
              program_compile_trees, build_text(b, "%zu", parallel_cpus()), target);
    words_add_all(b, &argv, trees);
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return build_file_fail(b, python);
    }
    AUTO_CLOSE int output = ends[0];
    const struct child_options files = {.fds = {-1, ends[1], STDERR_FILENO}, .count = 3};
    pid_t pid;
    const struct status s = child_spawn(argv.items[0], argv.items, &files, &pid, b->msg);
    (void)close(ends[1]);
    TRY(s);
    work_folder_tool_add(pid);
    compiler_follow(b, fd_steal(&output));
    return work_folder_tool_wait(pid) == 0
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED,
                             "%s failed while it compiled bytecode; it may lack memory", python);
}

void build_bytecode(struct build *b, const char *python, const char *tree, const char *target)
{
    if (build_has_tool(b, python)) {
        (void)!status_is_ok(build_compile(b, python, WORDS(tree), target));
    }
}
