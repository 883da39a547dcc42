/* packages.npm: npm installs a copy of package.json, and its node_modules becomes the layer. */
#include "cli/packages/build.h"

#include "common/json_buffer.h"
#include "common/mem.h"

#include <errno.h>
#include <jansson.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define LOCAL_MARK "file:"

/* The directory of package.json with its slash, relative to the function's; empty for a list. */
static const char *home_of(struct build *b)
{
    const char *slash = b->file != NULL ? strrchr(b->file, '/') : NULL;
    return slash == NULL ? "" : build_text(b, "%.*s", (int)(slash + 1 - b->file), b->file);
}

/* The package.json of a list of NAME or NAME@RANGE. */
static char *manifest_of_list(struct build *b)
{
    json_t *dependencies = mem_must(json_object());
    for (size_t i = 0; i < b->named.count; i++) {
        const char *name = b->named.items[i], *at = strchr(name + 1, '@');
        (void)json_object_set_new(dependencies,
                                  at != NULL ? build_text(b, "%.*s", (int)(at - name), name) : name,
                                  json_string(at != NULL ? at + 1 : "*"));
    }
    struct buffer json = {0};
    json_t *root =
        mem_must(json_pack("{s:s, s:o}", "name", "function", "dependencies", dependencies));
    (void)mem_must(status_is_ok(buffer_append_json(&json, root, JSON_SORT_KEYS)) ? b : NULL);
    char *text = build_text(b, "%.*s", (int)json.size, (const char *)json.data);
    buffer_close(&json);
    json_decref(root);
    return text;
}

/* b->wanted gets the text of package.json, b->options the local paths among its dependencies. */
static struct status npm_inputs(struct build *b)
{
    char *text = b->file == NULL ? manifest_of_list(b) : NULL;
    TRY(b->file != NULL ? build_read(b, b->file, &text) : status_ok());
    json_error_t error;
    json_t *root = json_loads(text, 0, &error), *range;
    if (root == NULL) {
        return status_fail(b->msg, STATUS_INVALID, "%s:%d: %s", b->file, error.line, error.text);
    }
    const char *name;
    json_object_foreach(json_object_get(root, "dependencies"), name, range) {
        const char *path = json_is_string(range) ? json_string_value(range) : "";
        const bool marked = strncmp(path, LOCAL_MARK, strlen(LOCAL_MARK)) == 0;
        if (marked || path[0] == '.') {
            words_add(b, &b->options,
                      build_text(b, "%s", marked ? path + strlen(LOCAL_MARK) : path));
        }
    }
    json_decref(root);
    b->unstable = b->options.count > 0;
    words_add(b, &b->wanted, text);
    build_input(b, text);
    return status_ok();
}

/* Copies a file or directory beside package.json to the same place beside its copy. */
static struct status beside_copy(struct build *b, const char *path, const char *to)
{
    struct words command = {0};
    if (path[0] == '/' || strstr(path, "..") != NULL) {
        return status_fail(b->msg, STATUS_INVALID,
                           "the dependency %s is outside the directory of package.json", path);
    }
    WORDS_ADD(b, &command, "cp", "--recursive", "--dereference", "--parents", "--", path, to);
    return build_run(b, "cp", build_path(b, home_of(b)), &command);
}

static struct status npm_install(struct build *b)
{
    struct words command = {0};
    const char *copy = build_text(b, "%s/function", b->work);
    const char *lock = build_text(b, "%s/package-lock.json", copy);
    char *text;
    TRY(build_need_tool(b, "npm", "on Debian: apt install npm"));
    if (mkdir(copy, 0700) != 0) {
        return status_fail(b->msg, status_from_errno(errno), "%s: %s", copy, strerror(errno));
    }
    TRY(build_write(b, build_text(b, "%s/package.json", copy), b->wanted.items[0]));
    TRY(b->lock != NULL ? build_write(b, lock, b->lock) : status_ok());
    if (access(build_path(b, build_text(b, "%s.npmrc", home_of(b))), F_OK) == 0) {
        TRY(beside_copy(b, ".npmrc", copy));
    }
    for (size_t i = 0; i < b->options.count; i++) {
        TRY(beside_copy(b, b->options.items[i], copy));
    }
    WORDS_ADD(b, &command, "npm", b->project->locked ? "ci" : "install", "--omit=dev",
              "--ignore-scripts", "--install-links", "--package-lock", "--no-audit", "--no-fund",
              "--no-update-notifier");
    TRY(build_run(b, "npm", copy, &command));
    TRY(build_read(b, lock, &text));
    b->lock = text;
    b->tree = build_text(b, "%s/node_modules", copy);
    (void)mkdir(b->tree, 0755); /* npm creates none for an empty list. */
    return status_ok();
}

const struct ecosystem ecosystem_npm = {
    .name = "npm", .tool = "npm", .tool_locks = true, .inputs = npm_inputs, .install = npm_install};
