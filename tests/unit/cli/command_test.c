/* The built program, run without a cluster: usage errors, help, exit codes. SKEP_PROGRAM is its
 * path. Contexts come from an empty temporary folder, so nothing of the machine's own is read or
 * written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/cli.h"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { OUTPUT_BYTES = 64 << 10, ARGS_MAX = 12, RUN_MS_MAX = 30000 };

static char folder[64];
static char out_text[OUTPUT_BYTES], error_text[OUTPUT_BYTES];

static int make_folder(void **)
{
    (void)snprintf(folder, sizeof folder, "/tmp/skep-command-test-XXXXXX");
    return mkdtemp(folder) == nullptr ? -1 : 0;
}

static int remove_folder(void **)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/contexts.yaml", folder);
    (void)unlink(path);
    return rmdir(folder);
}

static void read_all(const int fds[2], char *const texts[2])
{
    struct pollfd wait[2] = {{.fd = fds[0], .events = POLLIN}, {.fd = fds[1], .events = POLLIN}};
    size_t sizes[2] = {0, 0};
    for (int open = 2; open > 0;) {
        assert_true(poll(wait, 2, RUN_MS_MAX) > 0);
        for (int k = 0; k < 2; k++) {
            if (wait[k].fd < 0 || wait[k].revents == 0) {
                continue;
            }
            assert_true(sizes[k] + 1 < OUTPUT_BYTES);
            ssize_t got = read(wait[k].fd, texts[k] + sizes[k], OUTPUT_BYTES - 1 - sizes[k]);
            assert_true(got >= 0);
            sizes[k] += (size_t)got;
            if (got == 0) {
                wait[k].fd = -1;
                open--;
            }
        }
    }
    texts[0][sizes[0]] = '\0';
    texts[1][sizes[1]] = '\0';
}

/* Runs a program with these words (ended by NULL), with nothing on standard input; fills out_text
 * and error_text, answers the exit code. */
static int run_program(const char *program, const char *first, ...)
{
    char *argv[ARGS_MAX + 2] = {(char *)(uintptr_t)program};
    int argc = 1;
    va_list args;
    va_start(args, first);
    for (const char *word = first; word != nullptr; word = va_arg(args, const char *)) {
        assert_true(argc <= ARGS_MAX);
        argv[argc++] = (char *)(uintptr_t)word;
    }
    va_end(args);
    int out[2], error[2];
    assert_int_equal(pipe2(out, O_CLOEXEC), 0);
    assert_int_equal(pipe2(error, O_CLOEXEC), 0);
    posix_spawn_file_actions_t actions;
    assert_int_equal(posix_spawn_file_actions_init(&actions), 0);
    assert_int_equal(
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0), 0);
    assert_int_equal(posix_spawn_file_actions_adddup2(&actions, out[1], STDOUT_FILENO), 0);
    assert_int_equal(posix_spawn_file_actions_adddup2(&actions, error[1], STDERR_FILENO), 0);
    char contexts[128];
    (void)snprintf(contexts, sizeof contexts, "SKEP_CONTEXTS=%s/contexts.yaml", folder);
    char *environment[] = {contexts, (char *)(uintptr_t)"PATH=/usr/bin:/bin", nullptr};
    pid_t pid;
    assert_int_equal(posix_spawn(&pid, program, &actions, nullptr, argv, environment), 0);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)close(out[1]);
    (void)close(error[1]);
    read_all((const int[]){out[0], error[0]}, (char *const[]){out_text, error_text});
    (void)close(out[0]);
    (void)close(error[0]);
    int status;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

#define run(...) run_program(SKEP_PROGRAM, __VA_ARGS__)

static void holds(const char *text, const char *part)
{
    if (strstr(text, part) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", text, part);
    }
}

/* One line on standard error, which holds the text, and nothing on standard output. */
static void one_line(const char *part)
{
    holds(error_text, part);
    assert_string_equal(out_text, "");
    assert_memory_equal(error_text, "skep: ", 6);
    const char *end = strchr(error_text, '\n');
    assert_true(end != nullptr && end[1] == '\0');
}

static void without_words_it_explains_itself_and_fails(void **)
{
    assert_int_equal(run(nullptr), CLI_USAGE);
    holds(error_text, "skep deploy DIR");
    assert_string_equal(out_text, "");
}

static void help_lists_commands_groups_and_the_exit_codes(void **)
{
    const char *const words[] = {"--help", "-h", "help"};
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(run(words[i], nullptr), CLI_DONE);
        holds(out_text, "skep call NAME [-]");
        holds(out_text, " node        List, label, drain nodes");
        holds(out_text, "Exit codes: 0 done");
        assert_string_equal(error_text, "");
    }
}

static void help_of_a_verb_lists_its_options_only(void **)
{
    assert_int_equal(run("call", "--help", nullptr), CLI_DONE);
    holds(out_text, "--timeout");
    holds(out_text, "NAME [-]");
    assert_null(strstr(out_text, "--check-index"));
    holds(out_text, "--data TEXT         The payload\n");
    assert_int_equal(run("dev", "--help", nullptr), CLI_DONE);
    holds(out_text, "--data DIR          Data directory");
    assert_int_equal(run("token", "end", "--help", nullptr), CLI_DONE);
    holds(out_text, "Usage: skep token revoke ");
    holds(out_text, "Alias: skep token end\n");
    assert_int_equal(run("node", "drain", "--help", nullptr), CLI_DONE);
    holds(out_text, "skep node drain");
}

static void the_version_is_one_line(void **)
{
    assert_int_equal(run("version", nullptr), CLI_DONE);
    assert_memory_equal(out_text, "skep " SKEP_VERSION, strlen("skep " SKEP_VERSION));
    assert_ptr_equal(strchr(out_text, '\n'), out_text + strlen(out_text) - 1);
    assert_int_equal(run("version", "-o", "json", nullptr), CLI_DONE);
    holds(out_text, "\"version\": \"" SKEP_VERSION "\"");
    holds(out_text, "\"build\": \"" SKEP_VERSION);
}

static void a_number_is_a_whole_one_in_its_range(void **)
{
    static const char *const rows[][4] = {
        {"deploy", "--check-index", "", "--check-index: \"\" is not a whole number"},
        {"deploy", "--check-index", "-1", "--check-index: \"-1\" is not a whole number"},
        {"spawn", "--priority", "", "--priority: \"\" is not a whole number"},
        {"spawn", "--priority", "010", "--priority: 010 is not between 1 and 9"},
        {"spawn", "--priority", "99999999999999999999", "--priority: "},
        {"dashboard", "--port", "65536", "--port: 65536 is not between 0 and 65535"},
        {"spawn", "--ttl", "0s", "--ttl: must be above 0"},
        {"spawn", "--deadline", "0", "--deadline: must be above 0"},
        {"call", "--timeout", "0s", "--timeout: must be above 0"},
        {"call", "--timeout", "90", "--timeout: \"90\" has no unit; write 90s, 90m or 90h"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(run(rows[i][0], "f", rows[i][1], rows[i][2], nullptr), CLI_USAGE);
        one_line(rows[i][3]);
    }
}

static void an_unknown_verb_is_usage(void **)
{
    assert_int_equal(run("fly", nullptr), CLI_USAGE);
    one_line("no such command: fly; see skep --help");
    assert_int_equal(run("node", nullptr), CLI_USAGE);
    holds(error_text, "skep node drain NAME");
    assert_string_equal(out_text, "");
    assert_int_equal(run("node", "fly", "n1", nullptr), CLI_USAGE);
    one_line("no such command: node fly; see skep node --help");
}

static void a_slip_is_told_what_was_meant(void **)
{
    assert_int_equal(run("depoly", "x", nullptr), CLI_USAGE);
    one_line("no such command: depoly; did you mean skep deploy?");
    assert_int_equal(run("node", "lsit", nullptr), CLI_USAGE);
    one_line("no such command: node lsit; did you mean skep node list?");
    assert_int_equal(run("call", "f", "--tiemout", "5s", nullptr), CLI_USAGE);
    one_line("--tiemout: unknown option; did you mean --timeout? See skep call --help");
    assert_int_equal(run("call", "f", "--tiemout=5s", nullptr), CLI_USAGE);
    one_line("--tiemout=5s: unknown option; did you mean --timeout? See skep call --help");
    assert_int_equal(run("dev", "staus", nullptr), CLI_USAGE);
    one_line("no such command: dev staus; did you mean skep dev status?");
    assert_int_equal(run("drain", "n1", nullptr), CLI_USAGE);
    one_line("no such command: drain; did you mean skep node drain?");
    assert_int_equal(run("list", nullptr), CLI_USAGE);
    one_line("no such command: list; see skep --help");
    assert_int_equal(run("help", "help", nullptr), CLI_DONE);
    holds(out_text, "Everyday commands");
}

static void options_may_stand_before_the_verb(void **)
{
    assert_int_equal(run("-o", "json", "context", "list", nullptr), CLI_DONE);
    assert_string_equal(out_text, "[]\n");
    assert_int_equal(run("context", "--output=json", "list", nullptr), CLI_DONE);
    assert_string_equal(out_text, "[]\n");
    assert_int_equal(run("-o", "json", nullptr), CLI_USAGE);
    one_line("-o needs a command");
}

static void help_of_a_noun_lists_its_verbs(void **)
{
    const char *const words[][2] = {{"node", "--help"}, {"help", "node"}, {"-h", "node"}};
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(run(words[i][0], words[i][1], nullptr), CLI_DONE);
        holds(out_text, "skep node drain NAME");
        assert_null(strstr(out_text, "skep call"));
    }
    assert_int_equal(run("help", "node", "drain", nullptr), CLI_DONE);
    holds(out_text, "--deadline");
}

static void what_cannot_be_written_is_told(void **)
{
    const char *const verbs[] = {"version", "--help", "completion bash", "call --help"};
    for (size_t i = 0; i < countof(verbs); i++) {
        char line[256];
        (void)snprintf(line, sizeof line, "exec " SKEP_PROGRAM " %s > /dev/full", verbs[i]);
        assert_int_equal(run_program("/bin/sh", "-c", line, nullptr), CLI_FAILED);
        one_line("standard output: no space left on device");
    }
    assert_int_equal(run_program("/bin/sh", "-c", "exec " SKEP_PROGRAM " version >&-", nullptr),
                     CLI_FAILED);
    one_line("standard output: bad file descriptor");
}

static void man_pages_are_made_of_the_same_rows(void **)
{
    char line[512];
    (void)snprintf(line, sizeof line,
                   "mkdir %s/man && " SKEP_PROGRAM " manual %s/man && cat %s/man/skep.1 "
                   "%s/man/skep-node.1; rm -r %s/man",
                   folder, folder, folder, folder, folder);
    assert_int_equal(run_program("/bin/sh", "-c", line, nullptr), CLI_DONE);
    assert_string_equal(error_text, "");
    holds(out_text, ".SH NAME\nskep \\- run functions on a cluster\n");
    holds(out_text, "\n.B skep node drain \\fR\\fINAME\\fR\n");
    holds(out_text, "\n\\fB\\-\\-deadline\\fR \\fITIME\\fR\n");
    assert_int_equal(run("manual", "/nowhere", nullptr), CLI_FAILED);
    one_line("/nowhere/skep.1: No such file or directory");
}

static void an_unknown_option_is_usage(void **)
{
    assert_int_equal(run("ps", "--fly", nullptr), CLI_USAGE);
    one_line("--fly: unknown option; see skep ps --help");
    assert_int_equal(run("node", "drain", "n1", "--fly", nullptr), CLI_USAGE);
    one_line("see skep node drain --help");
    assert_int_equal(run("ps", "--check-index", "5", nullptr), CLI_USAGE); /* Another verb's. */
    one_line("--check-index: unknown option");
}

static void a_bad_option_value_is_usage(void **)
{
    assert_int_equal(run("ps", "-o", "xml", nullptr), CLI_USAGE);
    one_line("-o xml: not table or json");
    assert_int_equal(run("deploy", "/nowhere", "--check-index", "many", nullptr), CLI_USAGE);
    one_line("--check-index: \"many\" is not a whole number");
    assert_int_equal(run("call", "f", "--timeout", "soon", nullptr), CLI_USAGE);
    one_line("--timeout");
    assert_int_equal(run("ps", "-o", nullptr), CLI_USAGE);
    one_line("-o");
}

static void too_few_or_too_many_words_are_usage(void **)
{
    assert_int_equal(run("call", nullptr), CLI_USAGE);
    one_line("usage: skep call NAME [-]");
    assert_int_equal(run("node", "show", nullptr), CLI_USAGE);
    one_line("usage: skep node show NAME");
    assert_int_equal(run("function", "show", "a", "b", nullptr), CLI_USAGE);
    one_line("usage: skep function show NAME");
    assert_int_equal(run("node", "list", "n1", nullptr), CLI_USAGE);
    one_line("usage: skep node list; see --help");
}

static void two_payloads_are_usage(void **)
{
    assert_int_equal(run("call", "f", "--data", "x", "--file", "y", nullptr), CLI_USAGE);
    one_line("give one of --data, --file and -");
    assert_int_equal(run("call", "f", "payload", nullptr), CLI_USAGE);
    one_line("unexpected \"payload\"");
}

static void a_payload_file_that_is_not_there_fails(void **)
{
    assert_int_equal(run("call", "f", "--file", "/nowhere/at/all", nullptr), CLI_FAILED);
    one_line("/nowhere/at/all: No such file or directory");
}

static void without_a_cluster_it_says_how_to_get_one(void **)
{
    assert_int_equal(run("ps", nullptr), CLI_UNREACHABLE);
    one_line("no cluster is configured; start one with skep dev --detach");
    assert_int_equal(run("call", "f", nullptr), CLI_UNREACHABLE);
    one_line("no cluster is configured");
    assert_int_equal(run("function", "delete", "f", "--yes", nullptr), CLI_UNREACHABLE);
    one_line("no cluster is configured");
    assert_int_equal(run("dashboard", "--port", "8080", nullptr), CLI_UNREACHABLE);
    one_line("no cluster is configured");
    assert_int_equal(run("metrics", nullptr), CLI_UNREACHABLE);
    one_line("no cluster is configured");
}

static void destructive_verbs_want_yes_without_a_terminal(void **)
{
    assert_int_equal(run("function", "delete", "f", nullptr), CLI_USAGE);
    one_line("this cannot be undone: give --yes");
    assert_int_equal(run("node", "remove", "n1", nullptr), CLI_USAGE);
    one_line("this cannot be undone: give --yes");
    assert_int_equal(run("cluster", "remove", "s1", nullptr), CLI_USAGE);
    one_line("this cannot be undone: give --yes");
}

static void an_empty_list_of_contexts_is_listed(void **)
{
    assert_int_equal(run("context", "list", nullptr), CLI_DONE);
    assert_string_equal(out_text, "name  scheduler  current\n");
    assert_string_equal(error_text, "");
    assert_int_equal(run("context", "list", "-o", "json", nullptr), CLI_DONE);
    assert_string_equal(error_text, "");
    assert_string_equal(out_text, "[]\n");
}

static void a_context_that_is_not_known_fails(void **)
{
    assert_int_equal(run("context", "use", "none", nullptr), CLI_FAILED);
    one_line("none");
    assert_int_equal(run("context", "remove", "none", nullptr), CLI_FAILED);
    one_line("no context is named none");
}

static void a_broken_contexts_file_is_named(void **)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/contexts.yaml", folder);
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    (void)fputs("nonsense: [\n", f);
    assert_int_equal(fclose(f), 0);
    int code = run("ps", nullptr);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(code, CLI_USAGE);
    one_line("contexts.yaml");
}

/* Makes the CA of a cluster in folder/dir, and a user's certificate in folder/dir/user. */
static void cluster_make(const char *dir, const char *cluster)
{
    char ca[128], user[160];
    (void)snprintf(ca, sizeof ca, "%s/%s", folder, dir);
    (void)snprintf(user, sizeof user, "%s/user", ca);
    assert_int_equal(run("ca", "init", "--cluster", cluster, "--dir", ca, nullptr), CLI_DONE);
    assert_int_equal(run("ca", "issue", "user", "bob", "--cluster", cluster, "--dir", ca, "--out",
                         user, nullptr),
                     CLI_DONE);
}

/* contexts: pairs of a name and a directory of cluster_make, then NULL. The first is current. */
static void contexts_write(const char *const *contexts)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/contexts.yaml", folder);
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    (void)fprintf(f, "current: %s\ncontexts:\n", contexts[0]);
    for (const char *const *k = contexts; *k != nullptr; k += 2) {
        (void)fprintf(f,
                      "- {name: %s, schedulers: ['127.0.0.1:7400'], ca: %s/%s/user/ca.crt,\n"
                      "   cert: %s/%s/user/cert.pem, key: /nonexistent}\n",
                      k[0], folder, k[1], folder, k[1]);
    }
    assert_int_equal(fclose(f), 0);
}

/* skep logout connects to nothing here: it refuses, and names the context. */
static void a_context_is_found_by_its_cluster(void **)
{
    static const struct {
        const char *contexts[7];
        const char *says;
    } cases[] = {
        {{"prod", "test", "bob", "prod"}, "context bob does not"},
        {{"otto", "prod", "prod", "prod"}, "context otto does not"},
        {{"test", "test", "otto", "prod", "prod", "prod"}, "context prod does not"},
        {{"test", "test", "prod", "logged-out"}, "context prod does not"},
        {{"prod", "test"}, "there is no context for cluster prod"},
        {{"test", "test", "otto", "prod", "dana", "prod"},
         "several contexts are for cluster prod; give --context one of: otto, dana"},
        {{"prod", "prod", "prod-sso", "twin"},
         "several clusters are named prod; give --context one of: prod, prod-sso"},
        {{"prod-sso", "twin", "prod", "logged-out"}, "several clusters are named prod"},
    };
    cluster_make("prod", "prod");
    cluster_make("twin", "prod");
    cluster_make("test", "test");
    for (size_t i = 0; i < countof(cases); i++) {
        contexts_write(cases[i].contexts);
        assert_int_not_equal(run("logout", "--context", "cluster:prod", nullptr), CLI_DONE);
        one_line(cases[i].says);
    }
    assert_int_equal(run_program("/usr/bin/find", folder, "-mindepth", "1", "-delete", nullptr), 0);
}

static void required_options_are_asked_for(void **)
{
    assert_int_equal(run("cluster", "add", "s2", nullptr), CLI_USAGE);
    one_line("--address HOST:PORT is required");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_words_it_explains_itself_and_fails),
        cmocka_unit_test(help_lists_commands_groups_and_the_exit_codes),
        cmocka_unit_test(help_of_a_verb_lists_its_options_only),
        cmocka_unit_test(the_version_is_one_line),
        cmocka_unit_test(a_number_is_a_whole_one_in_its_range),
        cmocka_unit_test(an_unknown_verb_is_usage),
        cmocka_unit_test(a_slip_is_told_what_was_meant),
        cmocka_unit_test(options_may_stand_before_the_verb),
        cmocka_unit_test(help_of_a_noun_lists_its_verbs),
        cmocka_unit_test(what_cannot_be_written_is_told),
        cmocka_unit_test(man_pages_are_made_of_the_same_rows),
        cmocka_unit_test(an_unknown_option_is_usage),
        cmocka_unit_test(a_bad_option_value_is_usage),
        cmocka_unit_test(too_few_or_too_many_words_are_usage),
        cmocka_unit_test(two_payloads_are_usage),
        cmocka_unit_test(a_payload_file_that_is_not_there_fails),
        cmocka_unit_test(without_a_cluster_it_says_how_to_get_one),
        cmocka_unit_test(destructive_verbs_want_yes_without_a_terminal),
        cmocka_unit_test(an_empty_list_of_contexts_is_listed),
        cmocka_unit_test(a_context_that_is_not_known_fails),
        cmocka_unit_test(a_broken_contexts_file_is_named),
        cmocka_unit_test(a_context_is_found_by_its_cluster),
        cmocka_unit_test(required_options_are_asked_for),
    };
    return cmocka_run_group_tests_name("skep without a cluster", tests, make_folder, remove_folder);
}
