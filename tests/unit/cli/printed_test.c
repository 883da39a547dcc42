/* What skep run shows of its functions' logs. */
#include "cli/deploy/printed.h"
#include "tests/unit/config/folder.h"

#include <sys/mman.h>

static const char *const NAMES[] = {"callee", "unrelated", "parent"};
static const char *logs[3]; /* of each function's only instance; NULL: it is not deployed */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(cli_connect) __wrap_cli_connect;
__typeof__(client_close) __wrap_client_close;
__typeof__(client_follow_logs) __wrap_client_follow_logs;

struct client *__wrap_cli_connect(struct cli *cli, int *code)
{
    *code = CLI_DONE;
    return (struct client *)(void *)cli; /* It is only compared with NULL. */
}

void __wrap_client_close(struct client *)
{
}

struct status __wrap_client_follow_logs(struct client *, const struct logs *request,
                                        struct log_cursor *, client_each fn, void *data,
                                        struct errmsg *msg)
{
    for (uint8_t i = 0; i < 3; i++) {
        if (strcmp(request->selector, NAMES[i]) == 0 && logs[i] != nullptr) {
            struct message m = {.type = MESSAGE_LOG_DATA,
                                .log_data = {.data = bytes_of(logs[i], strlen(logs[i]))}};
            memset(&m.log_data.instance, i + 1, sizeof m.log_data.instance);
            (void)fn(data, &m);
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_NOT_FOUND, "no such function");
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void new_lines_of_a_function_and_its_callees_are_shown_once(void **)
{
    struct cli cli = {.argc = 0};
    struct function_spec specs[] = {{.name = NAMES[0]}, {.name = NAMES[1]}, {.name = NAMES[2]}};
    struct deployment_function chosen[] = {{.place = 0}, {.place = 2}};
    const struct deployment d = {.cli = &cli,
                                 .manifest = {.specs = specs, .count = 3},
                                 .functions = chosen,
                                 .functions_count = 2};
    const int saved = dup(STDERR_FILENO), shown = memfd_create("shown", MFD_CLOEXEC);
    assert_int_equal(dup2(shown, STDERR_FILENO), STDERR_FILENO);
    struct printed p;
    logs[2] = "old\n";
    printed_init(&p, &d);
    logs[1] = "unrelated\n";
    logs[2] = "old\nparent\n";
    (void)printed_show(&p);
    logs[0] = "callee";
    printed_finish(&p);
    printed_close(&p);
    assert_int_equal(dup2(saved, STDERR_FILENO), STDERR_FILENO);
    char text[64] = "";
    assert_true(pread(shown, text, sizeof text - 1, 0) > 0);
    assert_string_equal(text, "parent\ncallee\n");
    (void)close(shown);
    (void)close(saved);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(new_lines_of_a_function_and_its_callees_are_shown_once),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
