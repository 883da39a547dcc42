/* packages.npm: the project's tool installs a copy of the project, and the copy's node_modules
 * becomes the layer. */
#include "cli/packages/node.h"

#include "cli/common/builder_files.h"
#include "cli/deploy/deployment.h"
#include "cli/packages/git_logins.h"
#include "common/cleanup.h"
#include "common/function/credential_file.h"

#include <fcntl.h>
#include <fts.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define NPM_ADVICE "on Debian: apt install npm"

static struct status npm_inputs(struct build *b)
{
    const struct function_spec *s = b->project->spec;
    TRY(node_project_read(b));
    for (size_t i = 0; i < s->packages_scripts_count; i++) {
        build_input(b, s->packages_scripts[i].text);
    }
    if (s->packages_scripts_count > 0) { /* A script may compile for this Node.js. */
        const char *abi = build_ask(b, WORDS("node", "-p", "process.versions.modules"));
        build_input(b, abi != nullptr ? abi : "");
    }
    return status_ok();
}

/* ---- The copy ---- */

static bool project_has(struct build *b, const char *path)
{
    const struct node_build *n = b->own;
    return access(build_path(b, build_text(b, "%s%s", n->home, path)), F_OK) == 0;
}

static struct status input_write(struct build *b, const char *path, const char *text)
{
    TRY(git_logins_hide(b, text, &text));
    return build_write(b, path, text);
}

/* The tools read only UTF-8. */
static struct status text_copy(struct build *b, const char *path, const char *copy)
{
    const struct node_build *n = b->own;
    char *text;
    TRY(build_read(b, build_text(b, "%s%s", n->home, path), &text));
    return input_write(b, build_text(b, "%s/%s", copy, path), text);
}

/* npm packs a local package into the layer, whatever .skepignore says. A builder has only the
 * credentials that a rule names. */
static struct status credentials_remove(struct build *b, const char *copy, const char *local)
{
    const struct node_build *n = b->own;
    if (builder_own() != BUILDER_NONE) {
        return status_ok();
    }
    AUTO_CLOSE int root = open(copy, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0) {
        return build_file_fail(b, copy);
    }
    char *const roots[] = {build_text(b, "%s/%s", copy, local), nullptr};
    FTS *walk = mem_must(fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, nullptr));
    struct status s = status_ok();
    for (const FTSENT *e; status_is_ok(s) && (e = fts_read(walk)) != nullptr;) {
        const char *path = e->fts_path + strlen(copy) + 1;
        if (e->fts_info == FTS_F && e->fts_level > 0 && e->fts_statp->st_size > 0 &&
            credential_file_is(root, path) &&
            package_list_omits(&b->project->deployment->code->files,
                               build_text(b, "%s%s", n->home, path)) &&
            unlinkat(root, path, 0) != 0) {
            s = build_file_fail(b, path);
        }
    }
    (void)fts_close(walk);
    return s;
}

static struct status paths_copy(struct build *b, const char *copy)
{
    static const char *const used[] = {"patches",       ".pnpmfile.cjs", ".yarn/releases",
                                       ".yarn/plugins", ".yarn/patches", ".yarn/cache"};
    const struct node_build *n = b->own;
    struct words command = {};
    WORDS_ADD(b, &command, "cp", "--recursive", "--dereference", "--parents", "--force",
              "--target-directory", copy, "--");
    const size_t head = command.count;
    words_add_all(b, &command, n->locals.items);
    for (size_t i = 0; i < countof(used) && b->native.lock_name != nullptr; i++) {
        if (project_has(b, used[i])) {
            words_add(b, &command, used[i]);
        }
    }
    return command.count == head
               ? status_ok()
               : build_run(b, "cp", build_path(b, build_text(b, "%s.", n->home)), &command);
}

static struct status members_copy(struct build *b, const char *copy)
{
    const struct node_build *n = b->own;
    const char *archive = build_text(b, "%s/members.tar", b->work);
    struct words pack = {}, unpack = {};
    WORDS_ADD(b, &pack, "tar", "--create", "--dereference", "--ignore-failed-read",
              "--exclude=node_modules", "--exclude=.git", "--file", archive, "--");
    words_add_all(b, &pack, n->members.items);
    WORDS_ADD(b, &unpack, "tar", "--extract", "--no-same-owner", "--file", archive);
    TRY(build_run(b, "tar", build_path(b, build_text(b, "%s.", n->home)), &pack));
    TRY(build_run(b, "tar", copy, &unpack));
    for (size_t i = 0; i < n->members.count; i++) {
        TRY(text_copy(b, build_text(b, "%s/package.json", n->members.items[i]), copy));
    }
    return status_ok();
}

static struct status copy_make(struct build *b, const char *copy)
{
    static const char *const settings[] = {".npmrc", ".yarnrc", ".yarnrc.yml",
                                           "pnpm-workspace.yaml"};
    const struct node_build *n = b->own;
    if (mkdir(copy, 0700) != 0) {
        return build_file_fail(b, copy);
    }
    TRY(input_write(b, build_text(b, "%s/package.json", copy), n->manifest));
    for (size_t i = 0; i < countof(settings); i++) {
        TRY(project_has(b, settings[i]) ? text_copy(b, settings[i], copy) : status_ok());
    }
    TRY(paths_copy(b, copy));
    TRY(n->members.count > 0 ? members_copy(b, copy) : status_ok());
    for (size_t i = 0; i < n->locals.count; i++) {
        TRY(credentials_remove(b, copy, n->locals.items[i]));
    }
    return status_ok();
}

/* ---- Installing ---- */

/* Installs pnpm or Yarn beside the copy. *path is a variable that lets a command find the tool. */
static struct status tool_fetch(struct build *b, const char **path)
{
    const struct node_build *n = b->own;
    const char *folder = build_text(b, "%s/tool", b->work);
    struct words command = {};
    TRY(build_need_tool(b, "npm", NPM_ADVICE));
    TRY(mkdir(folder, 0700) == 0 ? status_ok() : build_file_fail(b, folder));
    TRY(project_has(b, ".npmrc") ? text_copy(b, ".npmrc", folder) : status_ok());
    (void)fprintf(stderr, "packages.npm: fetching %s\n", n->tool_package);
    WORDS_ADD(b, &command, "npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit",
              "--no-fund", "--no-update-notifier", n->tool_package);
    const struct status s = build_run(b, "npm", folder, &command);
    if (s.code == STATUS_FAILED && build_has_tool(b, n->tool->program)) {
        (void)fprintf(stderr, "warning: using the installed %s instead\n", n->tool->program);
        return status_ok(); /* A private registry may lack the tool. */
    }
    TRY(s);
    const char *inherited = getenv("PATH");
    for (size_t i = 0; i < b->environment.count; i++) {
        if (strncmp(b->environment.items[i], "PATH=", strlen("PATH=")) == 0) {
            inherited = b->environment.items[i] + strlen("PATH=");
        }
    }
    *path = build_text(b, "PATH=%s/node_modules/.bin:%s", folder,
                       inherited != nullptr ? inherited : "/usr/bin");
    return status_ok();
}

/* npm writes the registry's URL into the lock for each package. */
static bool registry_has_token(void)
{
    const char *const urls[] = {getenv("npm_config_registry"), getenv("NPM_CONFIG_REGISTRY")};
    bool found = false;
    for (size_t i = 0, size; i < countof(urls) && !found; i++) {
        found = urls[i] != nullptr && credential_token_find(urls[i], &size) != nullptr;
    }
    return found;
}

static struct status npm_install(struct build *b)
{
    const struct node_build *n = b->own;
    const struct node_tool *native = b->native.lock_name != nullptr ? n->tool : nullptr;
    const char *tool = native != nullptr ? native->program : "npm";
    const char *copy = build_text(b, "%s/function", b->work);
    const char *lock =
        build_text(b, "%s/%s", copy, native != nullptr ? native->lock_name : "package-lock.json");
    struct words command = {};
    char *text;
    const char *path = nullptr;
    TRY(native != nullptr && n->tool_package != nullptr ? tool_fetch(b, &path)
                                                        : build_need_tool(b, tool, NPM_ADVICE));
    WORDS_ADD(b, &command, path);
    TRY(copy_make(b, copy));
    TRY(b->lock != nullptr ? input_write(b, lock, b->lock) : status_ok());
    if (native != nullptr && native->relock != nullptr) {
        struct words first = {};
        WORDS_ADD(b, &first, path);
        words_add_all(b, &first, native->relock);
        TRY(build_run(b, tool, copy, &first));
    }
    words_add_all(b, &command,
                  native != nullptr
                      ? native->install
                      : WORDS("npm", b->project->locked ? "ci" : "install", "--omit=dev",
                              "--ignore-scripts", "--install-links", "--package-lock", "--no-audit",
                              "--no-fund", "--no-update-notifier"));
    if (native == nullptr && registry_has_token()) {
        words_add(b, &command, "--omit-lockfile-registry-resolved");
    }
    TRY(build_run(b, tool, copy, &command));
    TRY(build_read(b, lock, &text));
    const char *written = git_logins_restore(b, text);
    if (native != nullptr && b->lock != nullptr && strcmp(written, b->lock) != 0) {
        return status_fail(b->msg, STATUS_FAILED, "%s is out of date; run `%s install`",
                           b->lock_name, tool);
    }
    b->lock = written;
    return node_tree_finish(b, copy);
}

const struct ecosystem ecosystem_npm = {
    .name = "npm",
    .tool = "npm",
    .tool_locks = true,
    .runs_git = true,
    /* `npm run` sets the name in lower case, also without the file. */
    .settings = WORDS("NPM_CONFIG_USERCONFIG"),
    .inputs = npm_inputs,
    .install = npm_install};
