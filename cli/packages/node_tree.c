/* Makes an installed node_modules a layer: install scripts, and links to the project's own code. */
#include "cli/packages/node.h"

#include "cli/image/beneath.h"
#include "common/folders.h"
#include "common/manifest/root.h"

#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { NESTING_MAX = 32 };

static const char *real_path(struct build *b, const char *path)
{
    char real[PATH_MAX];
    return realpath(path, real) != nullptr ? build_text(b, "%s", real) : "";
}

static bool is_link(const char *path)
{
    struct stat st;
    return lstat(path, &st) == 0 && S_ISLNK(st.st_mode);
}

/* The names of the packages directly in a node_modules, with their scopes. */
static struct words names_in(struct build *b, const char *modules)
{
    const struct words entries = build_list(b, modules);
    struct words names = {};
    for (size_t i = 0; i < entries.count; i++) {
        const char *name = entries.items[i] + strlen(modules) + 1;
        const struct words scoped =
            name[0] == '@' ? build_list(b, entries.items[i]) : (struct words){};
        for (size_t k = 0; k < scoped.count; k++) {
            words_add(b, &names, scoped.items[k] + strlen(modules) + 1);
        }
        if (name[0] != '@' && name[0] != '.') {
            words_add(b, &names, name);
        }
    }
    return names;
}

/* ---- Install scripts ---- */

struct scripts {
    struct words allowed, skipped; /* names */
    struct words compiled;         /* directories of allowed packages that node-gyp builds */
};

static bool has_script(struct build *b, const char *folder)
{
    json_auto_t *manifest = json_load_file(build_text(b, "%s/package.json", folder), 0, nullptr);
    const json_t *scripts = json_object_get(manifest, "scripts");
    return json_object_get(scripts, "preinstall") != nullptr ||
           json_object_get(scripts, "install") != nullptr ||
           json_object_get(scripts, "postinstall") != nullptr;
}

static bool is_allowed(const struct function_spec *s, const char *name)
{
    size_t i = 0;
    while (i < s->packages_scripts_count && strcmp(s->packages_scripts[i].text, name) != 0) {
        i++;
    }
    return i < s->packages_scripts_count;
}

static void scripts_find(struct build *b, const char *modules, unsigned depth, struct scripts *out)
{
    const struct words names = names_in(b, modules);
    for (size_t i = 0; i < names.count && depth < NESTING_MAX; i++) {
        const char *name = names.items[i], *folder = build_text(b, "%s/%s", modules, name);
        const bool gyp = access(build_text(b, "%s/binding.gyp", folder), F_OK) == 0;
        const bool allowed = is_allowed(b->project->spec, name);
        struct words *to = allowed ? &out->allowed : &out->skipped;
        if (is_link(folder)) {
            continue;
        }
        if ((gyp || has_script(b, folder)) && !words_have(to, name)) {
            words_add(b, to, name);
        }
        if (gyp && allowed) {
            words_add(b, &out->compiled, folder);
        }
        scripts_find(b, build_text(b, "%s/node_modules", folder), depth + 1, out);
    }
}

/* node-gyp records npm's settings and this machine's paths beside what it builds. */
static void gyp_files_remove(struct build *b, const char *folder)
{
    static const char *const names[] = {"config.gypi", "Makefile", "binding.Makefile",
                                        "Release/.deps", "Release/obj.target"};
    const struct words entries = build_list(b, build_text(b, "%s/build", folder));
    for (size_t i = 0; i < entries.count; i++) {
        if (strstr(strrchr(entries.items[i], '/'), ".target.mk") != nullptr) {
            (void)unlink(entries.items[i]);
        }
    }
    for (size_t i = 0; i < countof(names); i++) {
        (void)beneath_remove(AT_FDCWD, build_text(b, "%s/build/%s", folder, names[i]));
    }
}

static struct status scripts_run(struct build *b, const char *copy)
{
    struct scripts found = {.allowed = {}};
    struct words command = {};
    scripts_find(b, b->tree, 0, &found);
    if (found.skipped.count > 0) {
        const char *names = found.skipped.items[0];
        for (size_t i = 1; i < found.skipped.count; i++) {
            names = build_text(b, "%s, %s", names, found.skipped.items[i]);
        }
        build_note(b, build_text(b,
                                 "the install scripts of %s did not run; to run those that you "
                                 "trust, list the packages in packages.scripts",
                                 names));
    }
    if (has_script(b, copy)) {
        build_note(b, "the project's own install script did not run; build before you deploy");
    }
    if (found.allowed.count == 0) {
        return status_ok();
    }
    TRY(build_need_tool(b, "npm", "on Debian: apt install npm"));
    WORDS_ADD(b, &command, "npm", "rebuild", "--ignore-scripts=false", "--foreground-scripts",
              "--no-update-notifier");
    words_add_all(b, &command, found.allowed.items);
    TRY(build_run(b, "an install script", copy, &command));
    for (size_t i = 0; i < found.compiled.count; i++) {
        gyp_files_remove(b, found.compiled.items[i]);
    }
    return status_ok();
}

/* ---- Links ---- */

/* The instance has only one node_modules, so what a member has in its own must be there too. */
static struct status member_hoist(struct build *b, const char *copy, const char *member)
{
    const char *modules = build_text(b, "%s/%s/node_modules", copy, member);
    const struct words names = names_in(b, modules);
    for (size_t i = 0; i < names.count; i++) {
        const char *own = build_text(b, "%s/%s", modules, names.items[i]);
        const char *top = build_text(b, "%s/%s", b->tree, names.items[i]);
        if (is_link(own)) {
            (void)mkdir(build_home(b, top), 0755);
            (void)!symlink(real_path(b, own), top);
        }
        if (strcmp(real_path(b, own), real_path(b, top)) != 0) {
            return status_fail(b->msg, STATUS_UNSUPPORTED,
                               "the workspace %s needs its own version of %s; use one version in "
                               "all workspaces, or remove packages.npm so that node_modules is "
                               "uploaded",
                               member, names.items[i]);
        }
    }
    return status_ok();
}

/* A link to the project's code must lead to where the instance has that code. */
static struct status links_retarget(struct build *b, const char *copy)
{
    const struct node_build *n = b->own;
    const struct words names = names_in(b, b->tree);
    const char *top = real_path(b, copy), *tree = real_path(b, b->tree);
    for (size_t i = 0; i < names.count; i++) {
        const char *link = build_text(b, "%s/%s", b->tree, names.items[i]);
        const char *real = real_path(b, link);
        if (!is_link(link) || path_is_within(real, tree)) {
            continue;
        }
        if (real[0] == '\0' || !path_is_within(real, top) || strstr(n->home, "..") != nullptr) {
            return status_fail(b->msg, STATUS_INVALID,
                               "%s is a link to code outside the function's directory",
                               names.items[i]);
        }
        const char *target = build_text(b, "%s/%s.%s", spec_code_folder(b->project->spec), n->home,
                                        real + strlen(top));
        if (unlink(link) != 0 || symlink(target, link) != 0) {
            return build_file_fail(b, link);
        }
    }
    return status_ok();
}

/* ---- The tree ---- */

struct status node_tree_finish(struct build *b, const char *copy)
{
    /* These have times and paths of this machine. */
    static const char *const states[] = {".modules.yaml",
                                         ".pnpm",
                                         ".pnpm-workspace-state.json",
                                         ".pnpm-workspace-state-v1.json",
                                         ".yarn-integrity",
                                         ".yarn-state.yml"};
    const struct node_build *n = b->own;
    b->tree = build_text(b, "%s/node_modules", copy);
    (void)mkdir(b->tree, 0755); /* npm creates none for an empty list. */
    for (size_t i = 0; i < n->members.count; i++) {
        TRY(member_hoist(b, copy, n->members.items[i]));
    }
    TRY(scripts_run(b, copy));
    TRY(links_retarget(b, copy));
    for (size_t i = 0; i < countof(states); i++) {
        (void)beneath_remove(AT_FDCWD, build_text(b, "%s/%s", b->tree, states[i]));
    }
    /* The inventory of packages recognizes a node_modules by this file. */
    return b->native.lock_name == nullptr
               ? status_ok()
               : build_write(b, build_text(b, "%s/.package-lock.json", b->tree), "{}\n");
}
