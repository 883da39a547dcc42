#include "common/config/config_edit.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

static const char before[] = "# Made by hand.\n"
                             "cluster: prod\n"
                             "schedulers: [\"10.0.0.2:7400\", '10.0.0.1:7400']   # two\n"
                             "cert: /old/cert.pem\n"
                             "\n"
                             "# Where it stands.\n"
                             "labels: {zone: a,\n"
                             "  rack: 7}\n"
                             "peers:\n"
                             "- {id: s1, address: a}\n"
                             "- id: s2\n"
                             "  address: b\n"
                             "# A key of next year.\n"
                             "later: [1, 2]";

static struct folder folder;
static char path[PATH_BYTES];
static struct config_edit *edit;

static void open_text(const char *text)
{
    struct errmsg msg = {""};
    folder_open(&folder);
    (void)snprintf(path, sizeof path, "%s/c.yaml", folder.path);
    if (text != nullptr) {
        FILE *f = fopen(path, "we");
        assert_non_null(f);
        assert_true(fputs(text, f) >= 0);
        assert_int_equal(fclose(f), 0);
        assert_int_equal(chmod(path, 0640), 0);
    }
    edit = nullptr;
    struct status s = config_edit_open(&edit, path, &msg);
    assert_string_equal(msg.text, "");
    assert_int_equal(s.code, STATUS_OK);
}

static int teardown(void **)
{
    config_edit_close(edit);
    folder_close(&folder);
    return 0;
}

static void put(const char *key, const char *value)
{
    struct errmsg msg = {""};
    struct status s = config_edit_put(edit, key, value, &msg);
    assert_string_equal(msg.text, "");
    assert_int_equal(s.code, STATUS_OK);
}

static void expect_file(const char *text)
{
    char found[2048] = "";
    struct errmsg msg = {""};
    assert_int_equal(config_edit_write(edit, &msg).code, STATUS_OK);
    FILE *f = fopen(path, "re");
    assert_non_null(f);
    assert_true(fread(found, 1, sizeof found - 1, f) > 0);
    assert_int_equal(fclose(f), 0);
    assert_string_equal(found, text);
}

static void only_what_differs_changes(void **)
{
    struct stat st;
    open_text(before);
    put("cluster", "\"prod\"");
    put("schedulers", "[\"10.0.0.1:7400\", \"10.0.0.2:7400\"]");
    put("cert", "/new/cert.pem");
    put("peers", "[{address: b, id: s2}, {id: s1, address: c}]");
    put("data", "/var");
    expect_file("# Made by hand.\n"
                "cluster: prod\n"
                "schedulers: [\"10.0.0.2:7400\", '10.0.0.1:7400']   # two\n"
                "cert: /new/cert.pem\n"
                "\n"
                "# Where it stands.\n"
                "labels: {zone: a,\n"
                "  rack: 7}\n"
                "peers: [{address: b, id: s2}, {id: s1, address: c}]\n"
                "# A key of next year.\n"
                "later: [1, 2]\n"
                "data: /var\n");
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 07777, 0640);
}

static void the_same_values_leave_the_file_alone(void **)
{
    struct stat old, now;
    open_text(before);
    assert_int_equal(stat(path, &old), 0);
    put("peers", "[{address: b, id: s2}, {id: s1, address: a}]");
    expect_file(before);
    assert_int_equal(stat(path, &now), 0);
    assert_int_equal(now.st_ino, old.st_ino);
}

static void a_new_file_has_what_is_put(void **)
{
    open_text(nullptr);
    put("cluster", "prod");
    put("data", "\"/var/a b\"");
    expect_file("cluster: prod\ndata: \"/var/a b\"\n");
}

static void what_is_there_can_be_asked(void **)
{
    open_text(before);
    assert_string_equal(config_edit_get(edit, "labels.zone"), "a");
    assert_string_equal(config_edit_get(edit, "labels.place"), "");
    assert_string_equal(config_edit_get(edit, "labels"), "");
}

static void where_nothing_can_be_written_nothing_begins(void **)
{
    open_text(nullptr);
    struct config_edit *other = nullptr;
    struct errmsg msg = {""};
    (void)snprintf(path, sizeof path, "%s/none/c.yaml", folder.path);
    assert_int_equal(config_edit_open(&other, path, &msg).code, STATUS_NOT_FOUND);
    assert_non_null(strstr(msg.text, "write "));
}

static void keys_that_share_a_line_are_refused(void **)
{
    struct errmsg msg = {""};
    open_text("a: 1\n");
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    assert_true(fputs("{a: 1, b: 2}\n", f) >= 0);
    assert_int_equal(fclose(f), 0);
    struct config_edit *none = nullptr;
    assert_int_equal(config_edit_open(&none, path, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "c.yaml:1: a: does not start its own line"));
    assert_null(none);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(only_what_differs_changes, teardown),
        cmocka_unit_test_teardown(the_same_values_leave_the_file_alone, teardown),
        cmocka_unit_test_teardown(a_new_file_has_what_is_put, teardown),
        cmocka_unit_test_teardown(what_is_there_can_be_asked, teardown),
        cmocka_unit_test_teardown(where_nothing_can_be_written_nothing_begins, teardown),
        cmocka_unit_test_teardown(keys_that_share_a_line_are_refused, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
