/* Reads a Node.js project: its package.json, its workspaces, and whose lock file it has. */
#include "cli/packages/node.h"

#include "cli/common/builder_files.h"
#include "common/formats/yamldoc.h"
#include "common/manifest/root.h"
#include "common/mem.h"

#include <fnmatch.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PNPM_WORKSPACE "pnpm-workspace.yaml"

enum { MEMBER_DEPTH_MAX = 4 }; /* levels that ** stands for */

/* Each command fails if the lock file is out of date, or else npm.c notices the change. */
static const struct node_tool tools[] = {
    {"pnpm-lock.yaml", "pnpm",
     WORDS("CI=true", "pnpm", "install", "--frozen-lockfile", "--prod", "--ignore-scripts",
           "--config.node-linker=hoisted", "--package-import-method=copy"),
     nullptr},
    {"yarn.lock", "yarn",
     WORDS("yarn", "install", "--frozen-lockfile", "--production", "--ignore-scripts",
           "--non-interactive"),
     nullptr},
    {"bun.lock", "bun", nullptr, nullptr},
    {"bun.lockb", "bun", nullptr, nullptr},
    {"npm-shrinkwrap.json", "npm",
     WORDS("npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund",
           "--no-update-notifier"),
     nullptr},
};
enum { TOOLS = countof(tools) };

static const struct node_tool yarn_since_2 = {
    "yarn.lock", "yarn",
    WORDS("YARN_NODE_LINKER=node-modules", "YARN_NM_MODE=classic", "YARN_ENABLE_SCRIPTS=false",
          "YARN_ENABLE_TELEMETRY=false", "yarn", "workspaces", "focus", "--all", "--production"),
    WORDS("YARN_ENABLE_IMMUTABLE_INSTALLS=false", "YARN_ENABLE_TELEMETRY=false", "yarn", "install",
          "--mode=update-lockfile")};

static bool exists(struct build *b, const char *home, const char *name)
{
    return access(build_path(b, build_text(b, "%s%s", home, name)), F_OK) == 0;
}

struct status node_manifest_read(struct build *b, const char *path, json_t **out)
{
    json_error_t error;
    char *text;
    TRY(build_read(b, path, &text));
    *out = json_loads(text, 0, &error);
    return *out != nullptr
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID, "%s:%d: %s", path, error.line, error.text);
}

/* The package.json of a list of NAME or NAME@RANGE. */
static json_t *manifest_of_list(struct build *b)
{
    json_t *dependencies = mem_must(json_object());
    for (size_t i = 0; i < b->named.count; i++) {
        const char *name = b->named.items[i], *at = strchr(name + 1, '@');
        (void)json_object_set_new(
            dependencies, at != nullptr ? build_text(b, "%.*s", (int)(at - name), name) : name,
            json_string(at != nullptr ? at + 1 : "*"));
    }
    return mem_must(json_pack("{s:s, s:o}", "name", "function", "dependencies", dependencies));
}

/* ---- Workspaces ---- */

static struct status patterns_read(struct build *b, const char *home, const json_t *manifest,
                                   struct words *out)
{
    const json_t *listed = json_object_get(manifest, "workspaces");
    listed = json_is_object(listed) ? json_object_get(listed, "packages") : listed;
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const char *pattern = json_string_value(json_array_get(listed, i));
        words_add(b, out, build_text(b, "%s", pattern != nullptr ? pattern : "."));
    }
    if (exists(b, home, PNPM_WORKSPACE)) {
        struct yamldoc *d;
        TRY(yamldoc_open(&d, build_path(b, build_text(b, "%s" PNPM_WORKSPACE, home)), b->msg));
        const struct yamlnode *list = d->root != nullptr ? yamldoc_find(d, "packages") : nullptr;
        for (const struct yamlnode *n = list != nullptr ? list->first : nullptr; n != nullptr;
             n = n->next) {
            words_add(b, out, build_text(b, "%s", n->text != nullptr ? n->text : "."));
        }
        yamldoc_close(d);
    }
    return status_ok();
}

static const char *plain_pattern(const char *pattern)
{
    return strncmp(pattern, "./", 2) == 0 ? pattern + 2 : pattern;
}

/* A component ** stands for any number of directories. */
static bool path_matches(struct build *b, const char *pattern, const char *path)
{
    const size_t head = strcspn(pattern, "/"), name = strcspn(path, "/");
    const char *pattern_rest = pattern + head + (pattern[head] == '/'),
               *path_rest = path + name + (path[name] == '/');
    if (head == 2 && strncmp(pattern, "**", 2) == 0) {
        return path_matches(b, pattern_rest, path) ||
               (name > 0 && path_matches(b, pattern, path_rest));
    }
    return head == 0 || name == 0 ? head == name
                                  : fnmatch(build_text(b, "%.*s", (int)head, pattern),
                                            build_text(b, "%.*s", (int)name, path), 0) == 0 &&
                                        path_matches(b, pattern_rest, path_rest);
}

/* Expands {A,B}, from the last such list to the first. */
static bool pattern_matches(struct build *b, const char *pattern, const char *path)
{
    const char *open = strrchr(pattern, '{'),
               *close = open != nullptr ? strchr(open, '}') : nullptr;
    bool found = close == nullptr && path_matches(b, pattern, path);
    for (const char *at = open; close != nullptr && at < close && !found;
         at += 1 + strcspn(at + 1, ",}")) {
        found = pattern_matches(b,
                                build_text(b, "%.*s%.*s%s", (int)(open - pattern), pattern,
                                           (int)strcspn(at + 1, ",}"), at + 1, close + 1),
                                path);
    }
    return found;
}

static bool is_member(struct build *b, const struct words *patterns, const char *path)
{
    bool member = false;
    for (size_t i = 0; i < patterns->count; i++) {
        const bool negated = patterns->items[i][0] == '!';
        member = pattern_matches(b, plain_pattern(patterns->items[i] + negated), path) ? !negated
                                                                                       : member;
    }
    return member;
}

/* below: empty, or a directory with its slash. */
static void members_find(struct build *b, const struct words *patterns, const char *below,
                         unsigned depth)
{
    struct node_build *n = b->own;
    const struct words entries =
        build_list(b, build_path(b, build_text(b, "%s%s.", n->home, below)));
    for (size_t i = 0; i < entries.count; i++) {
        const char *name = strrchr(entries.items[i], '/') + 1;
        const char *path = build_text(b, "%s%s", below, name);
        if (name[0] == '.' || strcmp(name, "node_modules") == 0) {
            continue;
        }
        if (is_member(b, patterns, path) &&
            exists(b, n->home, build_text(b, "%s/package.json", path))) {
            words_add(b, &n->members, path);
        }
        if (depth < MEMBER_DEPTH_MAX) {
            members_find(b, patterns, build_text(b, "%s/", path), depth + 1);
        }
    }
}

static const char *lock_find(struct build *b, const char *home)
{
    for (size_t i = 0; i < TOOLS; i++) {
        if (exists(b, home, tools[i].lock_name)) {
            return tools[i].lock_name;
        }
    }
    return exists(b, home, "package-lock.json") ? "package-lock.json" : nullptr;
}

/* A member of a workspace has its versions in the lock file at the workspace's root. */
static void root_check(struct build *b)
{
    const struct node_build *n = b->own;
    char own[PATH_MAX];
    if (realpath(build_path(b, build_text(b, "%s.", n->home)), own) == nullptr) {
        return;
    }
    const char *shown = n->home; /* A builder's own paths would mean nothing to the author. */
    for (size_t size = strlen(own); size-- > 1 && b->objection == nullptr;) {
        const char *root = own[size] == '/' ? build_text(b, "%.*s", (int)size + 1, own) : nullptr;
        shown = root != nullptr ? build_text(b, "%s../", shown) : shown;
        const char *lock = root != nullptr ? lock_find(b, root) : nullptr;
        json_auto_t *manifest = nullptr;
        struct words patterns = {};
        if (lock != nullptr &&
            status_is_ok(node_manifest_read(b, build_text(b, "%spackage.json", root), &manifest)) &&
            status_is_ok(patterns_read(b, root, manifest, &patterns)) &&
            is_member(b, &patterns, own + size + 1)) {
            b->objection = build_text(b,
                                      "%s%s locks this workspace's packages; put skep.yaml beside "
                                      "that file, and name the package.json there",
                                      shown, lock);
        }
    }
}

/* ---- Dependencies on this machine ---- */

static const char *local_path(const char *range)
{
    static const char *const marks[] = {"file:", "link:", "portal:"};
    for (size_t i = 0; i < countof(marks); i++) {
        if (strncmp(range, marks[i], strlen(marks[i])) == 0) {
            return range + strlen(marks[i]);
        }
    }
    return range[0] == '.' ? range : nullptr;
}

/* The path relative to `home`; NULL if it leads elsewhere. Links are not resolved. */
static const char *path_inside(struct build *b, const char *member, const char *path)
{
    char *rest = build_text(b, "%s/%s", member, path), *plain = build_text(b, "%s", rest);
    size_t size = 0;
    for (const char *part; (part = strsep(&rest, "/")) != nullptr;) {
        if (strcmp(part, "..") == 0) {
            if (size == 0) {
                return nullptr;
            }
            while (plain[--size] != '/') {
            }
        } else if (part[0] != '\0' && strcmp(part, ".") != 0) {
            plain[size] = '/';
            memcpy(plain + size + 1, part, strlen(part));
            size += 1 + strlen(part);
        }
    }
    return path[0] == '/' || size == 0 ? nullptr : build_text(b, "%.*s", (int)size - 1, plain + 1);
}

static struct status local_add(struct build *b, const char *member, const char *path, bool needed)
{
    struct node_build *n = b->own;
    const char *inside = path_inside(b, member, path), *digest = nullptr;
    if (inside == nullptr || !exists(b, n->home, inside)) {
        return !needed ? status_ok()
                       : status_fail(b->msg, STATUS_INVALID, "the dependency %s %s", path,
                                     inside == nullptr ? "is outside the directory of package.json"
                                                       : "does not exist");
    }
    TRY(build_local_note(b, build_text(b, "%s%s", n->home, inside), &digest));
    build_input(b, digest != nullptr ? digest : "");
    words_add(b, &n->locals, inside);
    return status_ok();
}

static struct status locals_find(struct build *b, const char *member, const json_t *manifest)
{
    static const char *const sections[] = {"dependencies", "optionalDependencies",
                                           "devDependencies"};
    for (size_t i = 0; i < countof(sections); i++) {
        const char *name;
        json_t *range;
        json_object_foreach(json_object_get(manifest, sections[i]), name, range) {
            const char *path =
                json_is_string(range) ? local_path(json_string_value(range)) : nullptr;
            TRY(path != nullptr ? local_add(b, member, path, i == 0) : status_ok());
        }
    }
    return status_ok();
}

/* ---- The project ---- */

/* The npm package of pnpm or Yarn: in the version of `packageManager`, or else in a version that
 * reads the lock file. */
static const char *tool_package(struct build *b, const char *named, const char *lock)
{
    static const struct {
        const char *program, *mark, *version;
    } formats[] = {
        {"pnpm", "lockfileVersion: 5", "7"},
        {"pnpm", "lockfileVersion: '6", "8"},
        {"pnpm", "", "10"},
        {"yarn", "\n__metadata:\n  version: 6\n", "3"},
        {"yarn", "\n__metadata:\n  version: 8\n", "4.9"},
        {"yarn", "\n__metadata:", "4"},
        {"yarn", "", "1"},
    };
    const struct node_build *n = b->own;
    const char *program = n->tool->program, *at = named != nullptr ? strchr(named, '@') : nullptr;
    const char *version = at != nullptr && at[1] >= '0' && at[1] <= '9' ? at + 1 : nullptr;
    for (size_t i = 0; version == nullptr && i < countof(formats); i++) {
        if (strcmp(formats[i].program, program) == 0 && strstr(lock, formats[i].mark) != nullptr) {
            version = formats[i].version;
        }
    }
    version = version != nullptr ? version : "latest";
    const bool is_new_yarn = strcmp(program, "yarn") == 0 && strtol(version, nullptr, 10) > 1;
    return build_text(b, "%s@%.*s", is_new_yarn ? "@yarnpkg/cli-dist" : program,
                      (int)strspn(version, "0123456789.-abcdefghijklmnopqrstuvwxyz"), version);
}

/* The author has chosen the tools of a laptop, but not those of a node. A project that also has
 * npm's lock file needs no other tool. */
static bool tool_is_fetched(struct build *b, bool named)
{
    const struct node_build *n = b->own;
    return build_has_tool(b, n->tool->program)
               ? named && builder_own() != BUILDER_NONE && build_has_tool(b, "npm")
               : !exists(b, n->home, "package-lock.json");
}

/* `packageManager` decides between several lock files. */
static struct status tool_find(struct build *b, const json_t *manifest)
{
    struct node_build *n = b->own;
    const char *named = json_string_value(json_object_get(manifest, "packageManager"));
    for (const struct node_tool *t = tools; t < tools + TOOLS && n->tool == nullptr; t++) {
        const bool allowed =
            named == nullptr || strncmp(named, t->program, strlen(t->program)) == 0;
        n->tool = allowed && exists(b, n->home, t->lock_name) ? t : nullptr;
    }
    if (n->tool == nullptr) {
        return status_ok();
    }
    const char *path = build_text(b, "%s%s", n->home, n->tool->lock_name);
    if (strcmp(n->tool->program, "yarn") == 0 || strcmp(n->tool->program, "pnpm") == 0) {
        char *lock;
        TRY(build_read(b, path, &lock));
        n->tool = strstr(lock, "\n__metadata:") != nullptr ? &yarn_since_2 : n->tool;
        n->tool_package =
            tool_is_fetched(b, named != nullptr) ? tool_package(b, named, lock) : nullptr;
    }
    b->native = (struct native_lock){
        .lock_name = path,
        .tool = n->tool->program,
        .usable = n->tool_package != nullptr ||
                  (n->tool->install != nullptr && build_has_tool(b, n->tool->program)),
        .advice = n->tool->install != nullptr
                      ? build_text(b, "run `npm install --global %s`", n->tool->program)
                      : "run `bun install --production`, and remove packages.npm so that "
                        "node_modules is uploaded"};
    return status_ok();
}

static struct status members_read(struct build *b, const json_t *manifest)
{
    struct node_build *n = b->own;
    struct words patterns = {};
    TRY(patterns_read(b, n->home, manifest, &patterns));
    if (patterns.count > 0) {
        members_find(b, &patterns, "", 1);
    }
    for (size_t i = 0; i < n->members.count; i++) {
        json_auto_t *member = nullptr;
        const char *path = build_text(b, "%s%s", n->home, n->members.items[i]);
        TRY(node_manifest_read(b, build_text(b, "%s/package.json", path), &member));
        TRY(locals_find(b, n->members.items[i], member));
        build_input(b, path);
        build_input(b, build_json_text(b, member));
        words_add(b, &b->project->installed, path);
    }
    return status_ok();
}

struct status node_project_read(struct build *b)
{
    struct node_build *n = mem_must(arena_zalloc(&b->project->arena, 1, sizeof *n));
    json_auto_t *manifest = b->file == nullptr ? manifest_of_list(b) : nullptr;
    char *text = b->file == nullptr ? build_json_text(b, manifest) : nullptr;
    b->own = n;
    n->home = b->file != nullptr ? build_home(b, b->file) : "";
    if (b->file != nullptr) {
        TRY(node_manifest_read(b, b->file, &manifest));
        TRY(build_read(b, b->file, &text));
        TRY(members_read(b, manifest));
        TRY(tool_find(b, manifest));
        root_check(b);
    }
    n->manifest = text;
    build_input(b, text);
    if (spec_code_is_apart(b->project->spec)) { /* The layer has links to the code. */
        build_variant(b, b->project->spec->code);
    }
    return locals_find(b, "", manifest);
}
