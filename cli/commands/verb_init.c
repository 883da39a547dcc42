#include "cli/commands/verb_init.h"

#include "cli/deploy/project_path.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/manifest/load.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define HANDLER_FILE "handler.py"

static const char *const dockerfiles[] = {"Dockerfile", "Containerfile", "dockerfile",
                                          "docker/Dockerfile", nullptr};
/* A pyproject.toml beside a requirements file often has only the settings of tools. */
static const char *const package_files[] = {"uv.lock",          "poetry.lock",    "pdm.lock",
                                            "requirements.txt", "pyproject.toml", nullptr};

static const char *first_file(int folder, const char *const *names)
{
    struct stat st;
    while (*names != nullptr && (fstatat(folder, *names, &st, 0) != 0 || !S_ISREG(st.st_mode))) {
        names++;
    }
    return *names;
}

/* The directory's name, in the characters of a host name. */
static void name_derive(const char *folder, struct name *out)
{
    char path[PATH_MAX];
    size_t used = 0;
    const char *at = realpath(folder, path) != nullptr ? strrchr(path, '/') : "";
    for (; *at != '\0' && used < NAME_BYTES_MAX / 2; at++) {
        if (isalnum((unsigned char)*at)) {
            out->text[used++] = (char)tolower((unsigned char)*at);
        } else if (used > 0 && out->text[used - 1] != '-') {
            out->text[used++] = '-';
        }
    }
    used -= used > 0 && out->text[used - 1] == '-';
    (void)snprintf(out->text + used, sizeof out->text - used, "%s", used == 0 ? "app" : "");
}

static struct status file_create(int folder, const char *name, const char *text, struct errmsg *msg)
{
    if (!file_write_path(folder, name, O_CREAT | O_EXCL, 0666, bytes_of(text, strlen(text)))) {
        return errno == EEXIST ? status_fail(msg, STATUS_CONFLICT, "%s already exists", name)
                               : file_error(msg, "create", name);
    }
    (void)printf("created %s\n", name);
    return status_ok();
}

/* chosen: the Dockerfile that the command names, or NULL. */
static struct status files_create(int folder, const char *name, const char *chosen,
                                  struct errmsg *msg)
{
    char text[512 + NAME_MAX], python[64] = "";
    const char *dockerfile = chosen != nullptr ? chosen : first_file(folder, dockerfiles);
    const char *packages = first_file(folder, package_files);
    if (dockerfile != nullptr) {
        (void)snprintf(
            text, sizeof text,
            "name: \"%s\"\nimage: ./%s\n"
            "web: {} # The image's entry point serves HTTP. Without this line, it is a job.\n"
            "# network: {egress: [internet]}\n",
            name, dockerfile);
        return file_create(folder, MANIFEST_FILE, text, msg);
    }
    if (packages != nullptr) {
        (void)snprintf(python, sizeof python, "  python: %s\n", packages);
    }
    (void)snprintf(text, sizeof text,
                   "name: \"%s\"\nruntime: python\nhandler: " HANDLER_FILE ":handle\n"
                   "packages:\n%s  isolated: yes\n",
                   name, python);
    TRY(file_create(folder, MANIFEST_FILE, text, msg));
    const struct status s = file_create(folder, HANDLER_FILE,
                                        "def handle(name):\n    return f\"hello, {name}\"\n", msg);
    if (s.code == STATUS_CONFLICT) {
        (void)puts("kept " HANDLER_FILE "; " MANIFEST_FILE " names its function handle");
        return status_ok();
    }
    return s;
}

/* Beside a Compose file alone, a Python greeting is not what the author wants. */
static struct status compose_tell(int folder, const char *path, struct errmsg *msg)
{
    static const char *const own_files[] = {MANIFEST_FILE, HANDLER_FILE, nullptr};
    char compose[NAME_MAX + 1];
    if (!project_path_find_compose(path, compose)) {
        return status_ok();
    }
    if (first_file(folder, dockerfiles) == nullptr &&
        first_file(folder, package_files) == nullptr && first_file(folder, own_files) == nullptr) {
        return status_fail(msg, STATUS_INVALID, "%.100s/%.100s: " COMPOSE_ADVICE, path, compose);
    }
    (void)fputs("note: ", stderr);
    output_text(stderr, compose);
    (void)fputs(": " COMPOSE_ADVICE "\n", stderr);
    return status_ok();
}

static struct status folder_init(const char *path, const char *given, const char *dockerfile,
                                 struct errmsg *msg)
{
    struct name name;
    TRY(given != nullptr ? qname_parse("--name", given, strlen(given), &name, msg) : status_ok());
    TRY(project_path_check_file(path, msg));
    if (mkdir(path, 0777) != 0 && errno != EEXIST) {
        return file_error(msg, "create", path);
    }
    AUTO_CLOSE int folder = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        return file_error(msg, "open", path);
    }
    if (dockerfile == nullptr) {
        TRY(compose_tell(folder, path, msg));
    }
    if (given == nullptr) {
        name_derive(path, &name);
    }
    return files_create(folder, name.text, dockerfile, msg);
}

int verb_init(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const char *path = cli->argc > 0 ? cli->args[0] : ".";
    char folder[PATH_MAX];
    const char *dockerfile = project_path_dockerfile(path, folder);
    if (dockerfile != nullptr) {
        path = folder;
    }
    const struct status s = folder_init(path, cli->options.name, dockerfile, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)printf("to deploy the function, run: skep deploy %s\n", path);
    return CLI_DONE;
}
