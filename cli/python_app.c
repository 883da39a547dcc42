#include "cli/python_app.h"

#include "cli/common/cli.h"
#include "cli/common/cluster_context.h"
#include "cli/common/gateway_settings.h"
#include "cli/deploy/project_path.h"
#include "cli/dev/dev_web.h"
#include "cli/dev/function_url.h"
#include "cli/parse.h"
#include "common/mem.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CONTEXT_OPTION "--context"
#define AS_MODAL "as-modal"
#define PACKAGE_FROM_BIN "../lib/skep/python/skep"

static bool is_command(const char *word)
{
    return strcmp(word, "run") == 0 || strcmp(word, "serve") == 0 || strcmp(word, "deploy") == 0;
}

/* How many words the option --context takes at this position; 0: it is another word. */
static int context_words(int argc, char *const *argv, int at)
{
    if (strncmp(argv[at], CONTEXT_OPTION "=", sizeof CONTEXT_OPTION) == 0) {
        return 1;
    }
    return strcmp(argv[at], CONTEXT_OPTION) == 0 && at + 1 < argc ? 2 : 0;
}

static bool names_python_file(const char *word)
{
    const char *end = strstr(word, "::");
    const size_t size = end == nullptr ? strlen(word) : (size_t)(end - word);
    struct stat st;
    return word[0] != '-' && size > 3 && strncmp(word + size - 3, ".py", 3) == 0 &&
           !(stat(word, &st) == 0 && S_ISDIR(st.st_mode));
}

static bool names_manifest(int argc, char *const *argv, int command)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    for (int i = command + 1; i < argc; i++) {
        (void)snprintf(path, sizeof path, "%s/skep.yaml", argv[i]);
        if (access(path, F_OK) == 0) {
            return true;
        }
    }
    return false;
}

/* The position of the program that as-modal runs; 0: there is none. */
static int program_find(int argc, char *const *argv, int command)
{
    int at = command + 1;
    while (at < argc && argv[at][0] == '-' && strcmp(argv[at], "--") != 0) {
        at += argv[at][1] != '\0' && parse_wants_next(argv[at]) ? 2 : 1;
    }
    at += at < argc && strcmp(argv[at], "--") == 0;
    return at < argc ? at : 0;
}

/* The position of the file, module or program; 0: there is none. *command is that of the command.
 */
static int target_find(int argc, char *const *argv, int *command)
{
    *command = parse_noun_find(argc, argv);
    if (*command != 0 && strcmp(argv[*command], AS_MODAL) == 0) {
        return program_find(argc, argv, *command);
    }
    if (*command == 0 || !is_command(argv[*command])) {
        return 0;
    }
    for (int i = *command + 1; i < argc; i++) {
        if (strcmp(argv[i - 1], "-m") == 0) {
            return i;
        }
        /* After an option, the word may be that option's value, as in --file x.py DIR. */
        if (names_python_file(argv[i]) &&
            (argv[i - 1][0] != '-' || !names_manifest(argc, argv, *command))) {
            return i;
        }
    }
    return 0;
}

bool python_app_is_meant(int argc, char *const *argv)
{
    int command = 0;
    return target_find(argc, argv, &command) != 0;
}

/* The cluster of skep dev has a gateway and a token. For any other context, the Python command
 * starts a skep-web on loopback, as skep dashboard does. */
static struct status context_pass(const char *given, struct errmsg *msg)
{
    static const char prefix[] = "cluster:";
    struct context_config *contexts = nullptr;
    const struct context *k = nullptr;
    struct web_file f = {.url = ""};
    TRY(contexts_load(&contexts, msg));
    struct status s = given != nullptr && strncmp(given, prefix, strlen(prefix)) == 0
                          ? context_of_cluster(contexts, given + strlen(prefix), &k, msg)
                          : context_find(contexts, given, &k, msg);
    if (status_is_ok(s)) {
        (void)unsetenv(GATEWAY_URL_VARIABLE);
        (void)setenv("SKEP_APP_CONTEXT", k->name, 1);
    }
    if (status_is_ok(s) && dev_web_file_read(k, &f)) {
        (void)setenv(GATEWAY_URL_VARIABLE, f.url, 1);
        (void)setenv(GATEWAY_TOKEN_VARIABLE, f.token, 1);
        (void)setenv("SKEP_CA", f.ca, 1);
    }
    char token_file[CONFIG_PATH_BYTES_MAX + 1];
    if (status_is_ok(s) && dev_web_token_file(k, token_file)) {
        (void)setenv(FUNCTION_URL_TOKEN_FILE_VARIABLE, token_file, 1);
    }
    mem_wipe(f.token, sizeof f.token);
    context_config_close(contexts);
    return s;
}

int python_app_exec(int argc, char **argv)
{
    int command = 0, count = 2;
    const int target = target_find(argc, argv, &command);
    const bool has_own_words =
        strcmp(argv[command], "run") == 0 || strcmp(argv[command], AS_MODAL) == 0;
    const int end = has_own_words ? target : argc; /* Later words belong to the program. */
    char launcher[CONFIG_PATH_BYTES_MAX + 1], program[CONFIG_PATH_BYTES_MAX + 1];
    const char **words = (const char **)mem_must(mem_zalloc((size_t)argc + 2, sizeof *words));
    struct cli cli = {.options = {.context = nullptr}};
    for (int i = 1; i < argc; i++) {
        const int taken = i < end ? context_words(argc, argv, i) : 0;
        if (taken == 0) {
            words[count++] = argv[i];
        } else {
            cli.options.context = taken == 1 ? argv[i] + sizeof CONTEXT_OPTION : argv[++i];
        }
    }
    struct dev d = {.count = 0};
    struct errmsg msg = {.text = ""};
    struct status s = dev_find_programs(&d, &msg);
    if (status_is_ok(s) && !gateway_is_chosen(&cli)) {
        s = context_pass(cli.options.context, &msg);
    }
    if (status_is_ok(s)) {
        (void)snprintf(program, sizeof program, "%s/skep", d.bin);
        (void)snprintf(launcher, sizeof launcher, "%s/" PACKAGE_FROM_BIN "/_cli/launch.py", d.bin);
        (void)setenv("SKEP_PROGRAM", program, 1);
        (void)signal(SIGPIPE, SIG_DFL);
        words[0] = "python3";
        words[1] = launcher;
        (void)execvp(words[0], (char *const *)(uintptr_t)words);
        s = status_fail(&msg, STATUS_FAILED, "%.200s needs python3 on PATH: %s", argv[target],
                        strerror(errno));
    }
    mem_free((void *)words);
    return cli_fail(s, msg.text);
}

int verb_as_modal(struct cli *)
{
    struct dev d = {.count = 0};
    struct errmsg msg = {.text = ""};
    const struct status s = dev_find_programs(&d, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)printf("%s/" PACKAGE_FROM_BIN "/_as_modal\n", d.bin);
    return 0;
}

int verb_serve(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const struct status s = project_path_check_file(cli_first_arg(cli), &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    return cli_usage(
        "%.200s is not a Python file; for a directory, use skep run DIR --port 0 --watch",
        cli_first_arg(cli));
}
