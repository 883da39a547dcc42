#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/rootfs/accounts.h"

#include <string.h>

static const char passwd[] =
    "#app:x:5:5::/old\n\nbroken\napp:x:-1:1::/bad\nroot:x:0:0::/root:/bin/sh\n"
    "app:x:1001:100::/home/app\r\nbig:x:100001:65535::relative:/bin/sh";
static const char group[] = "users:x:100:\nvideo:x:44:other,app\naudio:x:29:apple,\n";

static struct bytes text(const char *s)
{
    return bytes_of(s, strlen(s));
}

static void each_form_of_user_is_resolved(void **)
{
    static const struct {
        const char *user, *home;
        uint32_t uid, gid, other;
    } cases[] = {
        {"", "/root", 0, 0, 0},
        {"app", "/home/app", 1001, 100, 44},
        {"1001", "/home/app", 1001, 100, 44},
        {"app:", "/home/app", 1001, 100, 44},
        {"app:audio", "/home/app", 1001, 29, 0},
        {":video", "/root", 0, 44, 0},
        {"5", "", 5, 0, 0},
        {"7:8", "", 7, 8, 0},
        {"7:root", "", 7, 0, 0},
        {"big", "", 65534, 65535, 0},
        {"65536:4294967296", "", 65534, 65534, 0},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct account a;
        assert_true(
            status_is_ok(accounts_resolve(cases[i].user, text(passwd), text(group), &a, nullptr)));
        assert_int_equal(a.uid, cases[i].uid);
        assert_int_equal(a.gid, cases[i].gid);
        assert_string_equal(a.home, cases[i].home);
        assert_int_equal(a.groups_count, cases[i].other != 0);
        assert_int_equal(a.groups[0].gid, cases[i].other);
    }
}

static void an_unknown_name_is_reported_with_its_file(void **)
{
    struct account a;
    struct errmsg msg;
    assert_int_equal(accounts_resolve("broken", text(passwd), text(group), &a, &msg).code,
                     STATUS_NOT_FOUND);
    assert_string_equal(msg.text, "USER names \"broken\", which is not in the image's /etc/passwd");
    assert_int_equal(accounts_resolve("1:app", text(passwd), (struct bytes){}, &a, &msg).code,
                     STATUS_NOT_FOUND);
    assert_non_null(strstr(msg.text, "/etc/group"));
}

static void groups_are_limited(void **)
{
    struct buffer groups = {};
    struct account a;
    for (int count = 1; count <= IMAGE_RUN_LIST_MAX + 1; count++) {
        assert_true(status_is_ok(buffer_printf(&groups, "g:x:%d:app\n", count)));
        assert_int_equal(
            accounts_resolve("app", text(passwd), bytes_of(groups.data, groups.size), &a, nullptr)
                .code,
            count <= IMAGE_RUN_LIST_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    buffer_close(&groups);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_form_of_user_is_resolved),
        cmocka_unit_test(an_unknown_name_is_reported_with_its_file),
        cmocka_unit_test(groups_are_limited),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
