#include "cli/packages/git_logins.h"

#include "cli/common/builder_files.h"
#include "cli/common/programs.h"
#include "common/function/package.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define ALIAS_FORMAT "skep-login-%zu"
#define URL_ENDS " \t\r\n\"'\\"

static const char *folder_of(struct build *b)
{
    return build_text(b, "%s/git", b->work);
}

static void variable_put(struct build *b, const char *name, const char *value)
{
    const char *entry = build_text(b, "%s=%s", name, value);
    for (size_t i = 0; i < b->environment.count; i++) {
        if (strncmp(b->environment.items[i], entry, strlen(name) + 1) == 0) {
            b->environment.items[i] = entry;
            return;
        }
    }
    words_add(b, &b->environment, entry);
}

/* For a text between single quotes. */
static const char *escaped(struct build *b, const char *text)
{
    const char *done = "";
    for (const char *quote; (quote = strchr(text, '\'')) != nullptr; text = quote + 1) {
        done = build_text(b, "%s%.*s'\\''", done, (int)(quote - text), text);
    }
    return build_text(b, "%s%s", done, text);
}

/* npm chooses a program by its mode, and would fail on a noexec file system. */
static bool wrapper_runs(struct build *b)
{
    const char *folder = folder_of(b);
    return strchr(folder, ':') == nullptr && build_has_tool(b, build_text(b, "%s/git", folder));
}

static void environment_make(struct build *b, const char *folder)
{
    const char *path = getenv("PATH"), *given = getenv("GIT_CONFIG_PARAMETERS");
    const char *quoted = escaped(b, folder);
    words_add_all(b, &b->environment, (const char *const *)environ);
    variable_put(b, "SKEP_GIT_FOLDER", folder);
    /* As `git -c` sets it. Git before 2.31 does not read GIT_CONFIG_COUNT. */
    variable_put(b, "GIT_CONFIG_PARAMETERS",
                 build_text(b, "%s'include.path=%s/repositories' 'include.path=%s/servers'",
                            given != nullptr && given[0] != '\0' ? build_text(b, "%s ", given) : "",
                            quoted, quoted));
    if (wrapper_runs(b)) {
        variable_put(b, "PATH",
                     build_text(b, "%s:%s", folder, path != nullptr ? path : "/usr/bin:/bin"));
    } else {
        (void)fprintf(stderr,
                      "warning: the cache directory is noexec or has a colon in its path, so "
                      "logins in the Git URLs of dependencies may show in command lines; set "
                      "XDG_CACHE_HOME\n");
    }
}

struct status git_logins_open(struct build *b)
{
    const char *folder = folder_of(b), *wrapper = build_text(b, "%s/git", folder);
    if (b->ecosystem->runs_git && build_has_tool(b, "git")) {
        TRY(mkdir(folder, 0700) == 0 ? status_ok() : build_file_fail(b, folder));
        TRY(build_write(b, wrapper, program_git_wrapper));
        /* The wrapper skips the directories with this file when it looks for the real git. */
        TRY(build_write(b, build_text(b, "%s/skep-git-wrapper", folder), ""));
        (void)chmod(wrapper, 0700); /* environment_make checks the result. */
        environment_make(b, folder);
    }
    return status_ok();
}

/* ---- Aliases ---- */

static bool follows(const char *text, const char *at, const char *mark)
{
    const size_t size = strlen(mark);
    return (size_t)(at - text) >= size && strncmp(at - size, mark, size) == 0;
}

/* As package.json, pyproject.toml and the lock of pnpm write it. Any other URL is an index or an
 * archive, which a tool fetches itself. */
static bool is_repository(const char *text, const char *url)
{
    const char *path_end = url + strcspn(url, URL_ENDS "#?");
    return follows(text, url, "git+") || follows(text, url, "git = \"") ||
           follows(text, url, "repo: ") || follows(url, path_end, ".git");
}

/* Returns the first login in the URL of a repository at or after `from`, or NULL. */
static const char *login_find(const char *text, const char *from, size_t *size)
{
    for (const char *at = from; (at = strstr(at, "://")) != nullptr;) {
        const char *scheme = follows(text, at, "https") ? "https" : "http";
        const bool is_wanted =
            follows(text, at, scheme) && is_repository(text, at - strlen(scheme));
        at += strlen("://");
        const char *end = memrchr(at, '@', strcspn(at, URL_ENDS "/#?"));
        if (is_wanted && end != nullptr && end > at) {
            *size = (size_t)(end - at);
            return at;
        }
    }
    return nullptr;
}

bool git_logins_exist(const char *text)
{
    size_t size;
    return login_find(text, text, &size) != nullptr;
}

static struct status alias_get(struct build *b, const char *login, const char **alias)
{
    size_t i = 0;
    while (i < b->git_logins.count && strcmp(b->git_logins.items[i], login) != 0) {
        i++;
    }
    *alias = build_text(b, ALIAS_FORMAT, i);
    if (i < b->git_logins.count) {
        return status_ok();
    }
    if (!wrapper_runs(b)) {
        return status_fail(
            b->msg, STATUS_UNSUPPORTED,
            "a login in a Git URL needs git, and a cache directory that allows programs "
            "and has no colon in its path; install git, or set XDG_CACHE_HOME");
    }
    words_add(b, &b->git_logins, login);
    return build_write(b, build_text(b, "%s/alias.%s", folder_of(b), *alias),
                       build_text(b, "%s\n", login));
}

struct status git_logins_hide(struct build *b, const char *text, const char **out)
{
    const char *done = "", *rest = text;
    size_t size = 0;
    for (const char *login; (login = login_find(text, rest, &size)) != nullptr;
         rest = login + size) {
        const char *alias = "";
        TRY(alias_get(b, build_text(b, "%.*s", (int)size, login), &alias));
        done = build_text(b, "%s%.*s%s", done, (int)(login - rest), rest, alias);
    }
    *out = build_text(b, "%s%s", done, rest);
    return status_ok();
}

const char *git_logins_restore(struct build *b, const char *text)
{
    for (size_t i = 0; i < b->git_logins.count; i++) {
        const char *alias = build_text(b, "://" ALIAS_FORMAT "@", i), *done = "";
        for (const char *at; (at = strstr(text, alias)) != nullptr; text = at + strlen(alias)) {
            done =
                build_text(b, "%s%.*s://%s@", done, (int)(at - text), text, b->git_logins.items[i]);
        }
        text = build_text(b, "%s%s", done, text);
    }
    return text;
}

/* ---- Logins that have no alias ---- */

/* Returns the project's file that has the URL with a login. Tools may append ".git" to a URL. */
static const char *source_find(struct build *b, const char *url)
{
    const char *scheme_end = strstr(url, "://");
    char *mark = build_text(b, "@%s", scheme_end != nullptr ? scheme_end + strlen("://") : url);
    char *suffix = strrchr(mark, '.');
    if (suffix != nullptr && strcmp(suffix, ".git") == 0) {
        *suffix = '\0';
    }
    const char *const files[] = {b->file != nullptr ? b->file : "skep.yaml",
                                 build_text(b, "%spyproject.toml", build_home(b, b->lock_name)),
                                 b->lock_name};
    for (size_t i = 0; i < countof(files); i++) {
        char *text;
        if (status_is_ok(build_read(b, files[i], &text)) && strstr(text, mark) != nullptr) {
            return files[i];
        }
    }
    return build_text(b, "a dependency of %s", files[0]);
}

/* list: a file in which the wrapper has noted URLs. source NULL: the project's files name them. */
static void shown_warn(struct build *b, const char *list, const char *source, struct words *told)
{
    char *shown;
    if (!status_is_ok(build_read(b, build_text(b, "%s/%s", folder_of(b), list), &shown))) {
        return;
    }
    const struct words urls = build_lines(b, shown);
    for (size_t i = 0; i < urls.count; i++) {
        if (!words_have(told, urls.items[i])) {
            words_add(b, told, urls.items[i]);
            (void)fprintf(stderr,
                          "warning: %s has a login for %s, which other users of %s could read in "
                          "a command line; remove it from the URL, and use a Git "
                          "credential helper\n",
                          source != nullptr ? source : source_find(b, urls.items[i]), urls.items[i],
                          builder_own() != BUILDER_NONE ? "the node" : "this machine");
        }
    }
}

void git_logins_close(struct build *b)
{
    if (b->environment.count == 0) {
        return;
    }
    const struct errmsg why = *b->msg;
    struct words told = {};
    shown_warn(b, "shown", nullptr, &told);
    shown_warn(b, "shown-by-git", ".gitmodules or Git's configuration", &told);
    /* After a failure, the directory is removed with b->work. */
    (void)!status_is_ok(package_remove(folder_of(b), b->msg));
    b->environment = b->git_logins = (struct words){};
    *b->msg = why;
}
