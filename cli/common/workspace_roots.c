#include "cli/common/workspace_roots.h"

#include "cli/common/cli.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/text_file.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PNPM_WORKSPACE "pnpm-workspace.yaml"

enum { PROJECT_BYTES_MAX = 1 << 20 };

static const char *const projects[] = {"pyproject.toml", "package.json", PNPM_WORKSPACE, nullptr};
static const char *const locks[] = {
    "uv.lock",           "pylock.toml",         "poetry.lock", "pdm.lock",
    "package-lock.json", "pnpm-lock.yaml",      "yarn.lock",   "bun.lock",
    "bun.lockb",         "npm-shrinkwrap.json", nullptr};

/* ---- The client ---- */

/* NULL: the file is missing, too large or not text. */
static json_t *text_read(const char *path)
{
    struct buffer raw = {}, text = {};
    struct errmsg ignored;
    struct stat st;
    const bool read = stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
                      status_is_ok(input_read(path, PROJECT_BYTES_MAX, &raw, &ignored)) &&
                      status_is_ok(text_file_decode(bytes_of(raw.data, raw.size), &text));
    json_t *out =
        read ? json_stringn(text.size > 0 ? (const char *)text.data : "", text.size) : nullptr;
    buffer_close(&raw);
    buffer_close(&text);
    return out;
}

/* The files of the directory that is the first `size` bytes of the folder; none unless it may be a
 * root. */
static json_t *files_of(const char *folder, size_t size)
{
    char path[2 * PATH_MAX];
    json_t *files = mem_must(json_object());
    bool is_root = false;
    for (const char *const *name = projects; *name != nullptr; name++) {
        (void)snprintf(path, sizeof path, "%.*s/%s", (int)size, folder, *name);
        json_t *text = text_read(path);
        if (text != nullptr) {
            is_root = is_root || strcmp(*name, PNPM_WORKSPACE) == 0 ||
                      strstr(json_string_value(text), "workspace") != nullptr;
            (void)json_object_set_new(files, *name, text);
        }
    }
    for (const char *const *name = locks; *name != nullptr; name++) {
        (void)snprintf(path, sizeof path, "%.*s/%s", (int)size, folder, *name);
        if (access(path, F_OK) == 0) {
            (void)json_object_set_new(files, *name, json_string(""));
        }
    }
    if (!is_root) {
        (void)json_object_clear(files);
    }
    return files;
}

json_t *workspace_roots_collect(const char *folder)
{
    json_auto_t *roots = mem_must(json_array());
    for (const char *at = folder; at != nullptr && at[1] != '\0'; at = strchr(at + 1, '/')) {
        json_auto_t *files = files_of(folder, (size_t)(at - folder));
        if (json_array_size(roots) + json_object_size(files) > 0 &&
            json_array_append_new(roots, json_pack("{s:O, s:s%}", "files", files, "child", at + 1,
                                                   strcspn(at + 1, "/"))) != 0) {
            return nullptr;
        }
    }
    return json_incref(roots);
}

/* ---- The builder ---- */

static bool is_name(const char *name)
{
    return name != nullptr && name[0] != '\0' && strchr(name, '/') == nullptr &&
           strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

static struct status path_extend(char path[PATH_MAX], const char *name, struct errmsg *msg)
{
    const size_t used = strlen(path);
    if (!is_name(name) || used + 1 + strlen(name) >= PATH_MAX) {
        return status_fail(msg, STATUS_INVALID, "the workspace has an invalid or too long path");
    }
    (void)snprintf(path + used, PATH_MAX - used, "/%s", name);
    return status_ok();
}

struct status workspace_roots_create(json_t *roots, char folder[PATH_MAX], struct errmsg *msg)
{
    for (size_t i = 0; i < json_array_size(roots); i++) {
        json_t *root = json_array_get(roots, i), *text;
        const char *name;
        TRY(mkdir(folder, 0755) == 0 ? status_ok() : file_error(msg, "create", folder));
        json_object_foreach(json_object_get(root, "files"), name, text) {
            char path[PATH_MAX];
            (void)snprintf(path, sizeof path, "%s", folder);
            TRY(path_extend(path, name, msg));
            TRY(file_replace(path, 0644,
                             bytes_of(json_string_value(text), json_string_length(text)), msg));
        }
        TRY(path_extend(folder, json_string_value(json_object_get(root, "child")), msg));
    }
    return status_ok();
}
