#include "cli/common/builder_files.h"

#include "cli/common/builder_disk.h"
#include "cli/common/builder_preamble.h"
#include "common/file.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/readable.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

enum { PIECE_BYTES = 256 << 10, HEAD_BYTES_MAX = 64 << 20 };
/* How often the disk holds the archive's content, and a large file, during a build. */
enum { ARCHIVE_COPIES = 5, FILE_COPIES = 3 };
/* The files, and for each its headers and padding. */
#define ARCHIVE_BYTES_MAX ((uint64_t)PACKAGE_BYTES_MAX + (uint64_t)PACKAGE_FILES_MAX * 4096)

enum builder_kind builder_own(void)
{
    return builder_named(getenv(BUILDER_VARIABLE));
}

static struct status function_name(const char *space, enum builder_kind kind, unsigned step,
                                   struct name *out, struct errmsg *msg)
{
    char name[2 * NAME_BYTES_MAX];
    (void)snprintf(name, sizeof name, "%s/%s%s", space, builder_name(kind),
                   builder_step_suffix(kind != BUILDER_DEPLOY ? step : 0));
    const char *plain = qname_strip_default(name);
    return qname_parse("the builder's name", plain, strlen(plain), out, msg);
}

struct status builder_function(const char *space, enum builder_kind kind, struct name *out,
                               struct errmsg *msg)
{
    return function_name(space, kind, builder_disk_step(), out, msg);
}

/* ---- The directory ---- */

static json_t *line_read(FILE *from)
{
    char *line = mem_must(mem_alloc(HEAD_BYTES_MAX));
    json_t *value = fgets(line, HEAD_BYTES_MAX, from) != nullptr && strchr(line, '\n') != nullptr
                        ? json_loads(line, 0, nullptr)
                        : nullptr;
    mem_free(line);
    return value;
}

json_t *builder_head_read(FILE *from)
{
    json_t *head = line_read(from);
    if (builder_preamble_set(head)) {
        json_decref(head);
        head = line_read(from);
    }
    if (json_is_array(json_object_get(json_array_get(head, 0), "paths"))) {
        json_auto_t *line = head;
        head = json_incref(json_array_get(line, 0));
    }
    if (!json_is_object(head)) {
        json_decref(head);
        return nullptr;
    }
    return head;
}

struct builder_file_source {
    FILE *from;
    int copy;
    uint64_t bytes, end; /* read so far; of the archive */
};

static struct status piece_read(void *data, struct bytes *piece, struct errmsg *msg)
{
    static uint8_t bytes[PIECE_BYTES];
    struct builder_file_source *s = data;
    const uint64_t left = s->end - s->bytes;
    *piece = bytes_of(bytes, fread(bytes, 1, left < sizeof bytes ? left : sizeof bytes, s->from));
    s->bytes += piece->size;
    if (s->bytes > ARCHIVE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the archive is too large for %d MiB of files",
                           PACKAGE_BYTES_MAX >> 20);
    }
    return s->copy < 0 || file_write(s->copy, *piece) ? status_ok()
                                                      : file_error(msg, "keep", "the archive");
}

struct status builder_source_take(FILE *from, const char *folder, int copy, struct errmsg *msg)
{
    const uint64_t end = (uint64_t)json_integer_value(builder_preamble_get("archive_bytes"));
    struct builder_file_source source = {
        .from = from, .copy = copy, .end = end > 0 ? end : UINT64_MAX};
    TRY(package_remove(folder, msg));
    const struct status s = package_unpack(piece_read, &source, folder, msg);
    TRY(status_prefix(
        msg, s.code == STATUS_LIMIT || s.code == STATUS_CORRUPT ? status_of(STATUS_INVALID) : s,
        "the directory was refused"));
    for (struct bytes padding = {.size = end}; padding.size > 0;) {
        TRY(piece_read(&source, &padding, msg));
    }
    builder_disk_expect(ARCHIVE_COPIES * source.bytes +
                        FILE_COPIES * builder_preamble_sent_bytes(builder_preamble_get("files")));
    return chdir(folder) == 0 ? builder_preamble_receive(from, msg)
                              : file_error(msg, "prepare", folder);
}

/* clients/python/skep/_cli/archive.py has the same list. */
bool builder_reads_ignored(const char *name)
{
    static const char *const patterns[] = {".skepignore",
                                           "skep.yaml",
                                           "*.lock",
                                           "package-lock.json",
                                           "npm-shrinkwrap.json",
                                           "pnpm-lock.yaml",
                                           "pnpm-workspace.yaml",
                                           "package.json",
                                           "pyproject.toml",
                                           "pylock.toml",
                                           ".python-version",
                                           "requirements*.txt",
                                           "environment*.yml",
                                           "environment*.yaml",
                                           "constraints*.txt",
                                           "uv.toml",
                                           "poetry.toml",
                                           "pdm.toml",
                                           "bun.lockb",
                                           ".npmrc",
                                           ".yarnrc",
                                           ".yarnrc.yml",
                                           ".pnpmfile.cjs",
                                           ".gitignore",
                                           "*.dockerignore"};
    size_t i = 0;
    while (i < countof(patterns) && fnmatch(patterns[i], name, 0) != 0) {
        i++;
    }
    return i < countof(patterns);
}

/* ---- The result ---- */

static json_t *result(void)
{
    static json_t *all;
    all = all != nullptr ? all
                         : mem_must(json_pack("{s:{}, s:[], s:[], s:[]}", "files", "needs_files",
                                              "drops_files", "needs_paths"));
    return all;
}

/* The client may read the file right after a signal has ended this process. */
static bool result_write(void)
{
    return json_dump_file(result(), BUILDER_RESULT_FILE ".new", JSON_COMPACT) == 0 &&
           rename(BUILDER_RESULT_FILE ".new", BUILDER_RESULT_FILE) == 0;
}

bool builder_result_set(const char *key, json_t *value)
{
    errno = EILSEQ;
    return json_object_set_new(result(), key, value) == 0 && result_write();
}

void builder_result_add_file(const char *path, const char *text)
{
    if (builder_own() != BUILDER_NONE &&
        (json_object_set_new(json_object_get(result(), "files"), path, json_string(text)) != 0 ||
         !result_write())) {
        (void)fprintf(stderr, "warning: cannot hand %s back\n", path);
    }
}

void builder_result_need_file(const char *path)
{
    json_t *file = json_object_get(builder_preamble_get("files"), path);
    if (json_object_get(file, "needed") == nullptr) { /* Several functions may need one file. */
        (void)json_object_set_new(file, "needed", json_true());
        builder_disk_expect(FILE_COPIES *
                            (uint64_t)json_integer_value(json_object_get(file, "bytes")));
    }
    (void)json_array_append_new(json_object_get(result(), "needs_files"), json_string(path));
}

void builder_result_need_path(const char *pattern)
{
    (void)json_array_append_new(json_object_get(result(), "needs_paths"), json_string(pattern));
}

void builder_result_drop_file(const char *path)
{
    (void)json_array_append_new(json_object_get(result(), "drops_files"), json_string(path));
}

__attribute__((noreturn)) static void rerun(const char *space, enum builder_kind kind,
                                            unsigned step)
{
    const char *builder = getenv("SKEP_FUNCTION");
    struct name function, own;
    qname_namespace(builder != nullptr ? builder : "", &own);
    space = space != nullptr ? space : own.text;
    struct errmsg msg = {.text = "cannot write " BUILDER_RESULT_FILE};
    if (!status_is_ok(function_name(space, kind, step, &function, &msg)) ||
        !builder_result_set("rerun_in", json_string(function.text))) {
        (void)fprintf(stderr, "skep: %s\n", msg.text);
        _exit(EXIT_FAILURE);
    }
    _exit(EX_TEMPFAIL);
}

void builder_rerun(const char *space, enum builder_kind kind)
{
    rerun(space, kind, builder_disk_choose(builder_disk_step()));
}

void builder_rerun_larger(void)
{
    const unsigned step = builder_disk_choose(builder_disk_step() + 1);
    char small[READABLE_BYTES], large[READABLE_BYTES];
    readable_bytes(builder_disk_bytes(builder_disk_step()), small);
    readable_bytes(builder_disk_bytes(step), large);
    (void)fprintf(stderr,
                  "skep: a disk of %s is too small for this build; building again with %s\n", small,
                  large);
    rerun(nullptr, BUILDER_BUILD, step);
}

void builder_modules_require(const struct package_list *code)
{
    for (size_t i = 0; i < code->count; i++) {
        const char *path = code->entries[i].path, *slash = strrchr(path, '/');
        if (strcmp(slash != nullptr ? slash + 1 : path, "node_modules") == 0) {
            (void)builder_result_set("needs_modules", json_true());
            builder_rerun(nullptr, builder_own());
        }
    }
}
