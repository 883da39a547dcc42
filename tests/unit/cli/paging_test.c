/* Lists that exceed one message. The linker replaces client_ask with a leader that has two pages of
 * functions and of unchecked grants, and no other rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/commands/restore_advice.h"
#include "cli/remote/cluster_view.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PAGES = 2, ASK_MS = 1234 };

static enum status_code last_page_code;
static uint32_t last_timeout_ms;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
struct status __wrap_client_ask(struct client *c, const struct message *m, uint32_t timeout_ms,
                                struct arena *a, struct message *answer, struct errmsg *msg);

struct status __wrap_client_ask(struct client *, const struct message *m, uint32_t timeout_ms,
                                struct arena *, struct message *answer, struct errmsg *)
{
    static struct pair fields[] = {
        {"name", "worker", 0}, {"name", "site", 0}, {"public", "true", 0}};
    static struct record rows[PAGES] = {{.fields = fields, .fields_count = 1},
                                        {.fields = fields + 1, .fields_count = 2}};
    last_timeout_ms = timeout_ms;
    *answer = (struct message){.type = MESSAGE_RECORDS, .records = {.message = "", .leader = ""}};
    if (m->query.pages == PAGES) {
        answer->records.code = m->query.page == PAGES - 1 ? last_page_code : STATUS_OK;
        answer->records.rows = &rows[m->query.page];
        answer->records.rows_count = 1;
    } else if (strcmp(m->query.what, "functions") == 0 ||
               strcmp(m->query.what, "access_unchecked") == 0) {
        answer->records.code = STATUS_LIMIT;
        answer->records.pages = PAGES;
    }
    return status_ok();
}

__typeof__(cli_connect) __wrap_cli_connect;
__typeof__(cli_leader_find) __wrap_cli_leader_find;
__typeof__(cli_forward) __wrap_cli_forward;
__typeof__(client_close) __wrap_client_close;

struct client *__wrap_cli_connect(struct cli *cli, int *code)
{
    *code = CLI_DONE;
    return (struct client *)(void *)cli; /* It is only compared with NULL. */
}

bool __wrap_cli_leader_find(struct client *, uint32_t, int *code)
{
    *code = CLI_DONE;
    return true;
}

int __wrap_cli_forward(struct cli *)
{
    return CLI_DONE;
}

void __wrap_client_close(struct client *)
{
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void the_advice_after_a_restore_sees_the_last_page(void **)
{
    char text[1024] = "";
    FILE *to = fmemopen(text, sizeof text, "w");
    assert_non_null(to);
    restore_advice_print(to, nullptr, RESTORE_SAME_CA, 0);
    assert_int_equal(fclose(to), 0);
    assert_non_null(strstr(text, "each web function's URL has a port of its own"));
}

static void the_view_of_a_cluster_has_all_pages(void **)
{
    struct cluster_view v = {.cli = nullptr};
    struct records r;
    assert_int_equal(cluster_view_ask(&v, "functions", "", &r, nullptr).code, STATUS_OK);
    assert_int_equal(r.rows_count, 2);
    assert_string_equal(record_value(&r.rows[0], "name"), "site");
    assert_string_equal(record_value(&r.rows[1], "name"), "worker");
    cluster_view_close(&v);
}

static void pages_get_the_timeout_of_the_caller(void **)
{
    struct arena a = {};
    assert_int_equal(cli_rows(nullptr, "functions", "", ASK_MS, &a).rows_count, 2);
    assert_int_equal(last_timeout_ms, ASK_MS);
    arena_close(&a);
}

static void a_refused_page_leaves_no_rows(void **)
{
    struct arena a = {};
    last_page_code = STATUS_DENIED;
    const struct records r = cli_rows(nullptr, "functions", "", ASK_MS, &a);
    last_page_code = STATUS_OK;
    assert_int_equal(r.code, STATUS_DENIED);
    assert_int_equal(r.rows_count, 0);
    arena_close(&a);
}

static void a_refused_page_of_unchecked_grants_is_reported(void **)
{
    char mode[] = "enforce", text[256] = "";
    struct cli cli = {.argc = 1, .args = (char *[]){mode}};
    const int saved = dup(STDERR_FILENO), shown = memfd_create("shown", MFD_CLOEXEC);
    assert_int_equal(dup2(shown, STDERR_FILENO), STDERR_FILENO);
    last_page_code = STATUS_DENIED;
    const int code = verb_access_mode(&cli);
    last_page_code = STATUS_OK;
    assert_int_equal(dup2(saved, STDERR_FILENO), STDERR_FILENO);
    assert_int_equal(code, CLI_DONE);
    assert_true(pread(shown, text, sizeof text - 1, 0) > 0);
    assert_non_null(strstr(text, "cannot list the unchecked grants"));
    (void)close(shown);
    (void)close(saved);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_advice_after_a_restore_sees_the_last_page),
        cmocka_unit_test(the_view_of_a_cluster_has_all_pages),
        cmocka_unit_test(pages_get_the_timeout_of_the_caller),
        cmocka_unit_test(a_refused_page_leaves_no_rows),
        cmocka_unit_test(a_refused_page_of_unchecked_grants_is_reported),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
