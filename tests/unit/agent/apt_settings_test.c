/* What builders learn of the node's apt. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/apt_settings.h"

static void logins_comments_and_other_vendors_are_left_out(void **state)
{
    (void)state;
    struct apt_settings s;
    apt_settings_read(APT_DIRECTORY, &s);
    assert_string_equal(
        s.mirrors, "http://mirror.example/debian https://mirror.example:8443/debian-security ");
    assert_string_equal(s.proxy, "http://proxy.example:3142");
    apt_settings_read(APT_DIRECTORY "/missing", &s);
    assert_string_equal(s.mirrors, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(logins_comments_and_other_vendors_are_left_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
