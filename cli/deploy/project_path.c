#include "cli/deploy/project_path.h"

#include "common/file.h"
#include "common/manifest/load.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Its argument is the Dockerfile's name. */
#define MANIFEST_ADVICE                                                                            \
    " needs a " MANIFEST_FILE                                                                      \
    " with the lines name: NAME, image: ./%.100s and, for a server, web: {}"

enum { HEAD_BYTES = 16 << 10 };

#define COMPOSE_NAMES "@(?(*-)compose|docker-stack)?([.-]*).y?(a)ml"
#define DOCKERFILE_NAMES "?(*.)@(dockerfile|containerfile)?([.-]*)"

static bool matches(const char *pattern, const char *name)
{
    return fnmatch(pattern, name, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

static bool has_file(const char *folder, const char *name)
{
    char path[2 * PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return access(path, F_OK) == 0;
}

/* The shortest name wins, since the others usually override that file. */
bool project_path_find_compose(const char *folder, char out[NAME_MAX + 1])
{
    out[0] = '\0';
    DIR *entries = opendir(folder);
    if (entries == nullptr) {
        return false;
    }
    for (const struct dirent *e; (e = readdir(entries)) != nullptr;) {
        const bool is_shorter = out[0] == '\0' || strlen(e->d_name) < strlen(out);
        if (is_shorter && matches(COMPOSE_NAMES, e->d_name)) {
            (void)snprintf(out, NAME_MAX + 1, "%s", e->d_name);
        }
    }
    (void)closedir(entries);
    return out[0] != '\0';
}

/* docker compose --file takes any name. */
static bool lists_services(const char *path)
{
    static const char key[] = "\nservices:";
    char head[HEAD_BYTES] = "\n";
    const ssize_t size = file_read_path(AT_FDCWD, path, O_NONBLOCK, head + 1, sizeof head - 1);
    return size > 0 && memmem(head, (size_t)size + 1, key, strlen(key)) != nullptr;
}

/* Returns the file's name; NULL: the path names a directory, or nothing. */
static const char *file_split(const char *path, char folder[PATH_MAX])
{
    struct stat st;
    if (stat(path, &st) != 0 || S_ISDIR(st.st_mode)) {
        return nullptr;
    }
    const char *slash = strrchr(path, '/');
    if (slash == nullptr) {
        (void)snprintf(folder, PATH_MAX, ".");
        return path;
    }
    (void)snprintf(folder, PATH_MAX, "%.*s", slash == path ? 1 : (int)(slash - path), path);
    return slash + 1;
}

const char *project_path_dockerfile(const char *path, char folder[PATH_MAX])
{
    const char *name = file_split(path, folder);
    return name != nullptr && matches(DOCKERFILE_NAMES, name) ? name : nullptr;
}

struct status project_path_check_file(const char *path, struct errmsg *msg)
{
    char folder[PATH_MAX];
    const char *name = file_split(path, folder);
    if (name == nullptr) {
        return status_ok();
    }
    if (matches(COMPOSE_NAMES, name) || (matches("*.y?(a)ml", name) && lists_services(path))) {
        return status_fail(msg, STATUS_INVALID, "%.200s: " COMPOSE_ADVICE, path);
    }
    if (matches("*.py", name) && strcmp(strrchr(name, '.'), ".py") != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "%.200s: the name of a Python file must end in .py, in lower case; "
                           "rename it",
                           path);
    }
    if (has_file(folder, MANIFEST_FILE)) {
        return status_fail(msg, STATUS_INVALID,
                           "%.200s is a file; name the directory of " MANIFEST_FILE
                           " instead: %.200s",
                           path, folder);
    }
    if (matches(DOCKERFILE_NAMES, name)) {
        return status_fail(msg, STATUS_INVALID,
                           "%.100s" MANIFEST_ADVICE "; then run skep deploy %.100s", path, name,
                           folder);
    }
    return status_fail(msg, STATUS_INVALID,
                       "%.200s is neither a directory nor a Python file; a manifest must be "
                       "named " MANIFEST_FILE,
                       path);
}

struct status project_path_check(const char *path, struct errmsg *msg)
{
    TRY(project_path_check_file(path, msg));
    if (has_file(path, MANIFEST_FILE)) {
        return status_ok();
    }
    if (has_file(path, "Dockerfile") || has_file(path, "Containerfile")) {
        char compose[NAME_MAX + 1];
        const bool has_compose = project_path_find_compose(path, compose);
        return status_fail(msg, STATUS_INVALID, "%.150s" MANIFEST_ADVICE "%s", path,
                           has_file(path, "Dockerfile") ? "Dockerfile" : "Containerfile",
                           has_compose ? "; Skep does not read Compose files" : "");
    }
    char compose[NAME_MAX + 1];
    if (project_path_find_compose(path, compose)) {
        return status_fail(msg, STATUS_INVALID, "%.100s/%.100s: " COMPOSE_ADVICE, path, compose);
    }
    return status_ok();
}
