/* Which credentials of a thread prevent a snapshot. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/snapshot/checkpoint/credentials.h"

/* The first line with a key counts. */
#define ROOT                                                                                       \
    "Uid:\t500\t500\t500\t500\nGid:\t500\t500\t500\t500\nGroups:\t "                               \
    "\nCapInh:\t0\nCapPrm:\tfb\nCapEff:\tfb\nCapBnd:\tfb\n"
#define USER "Uid:\t533\t533\t533\t533\nGroups:\t504 507 \nCapPrm:\t0\nCapEff:\t0\n" ROOT

static const struct host_ids ids = {.first = 500};

static void the_first_credentials_pass(void **)
{
    assert_null(credentials_changed(ROOT, "0 0", ids));
    assert_null(credentials_changed(USER, "33 0 7 4 7", ids));
}

static void each_change_is_named(void **)
{
    static const char *const cases[][3] = {
        {USER, "0 0", "user"},
        {"", "0 0", "user"},
        {"Uid:\t500\t500\t500\t533\n" ROOT, "0 0", "user"},
        {"Gid:\t500\t501\t500\t500\n" ROOT, "0 0", "groups"},
        {ROOT, "0 0 4", "groups"},
        {USER, "33 0 4", "groups"},
        {"CapEff:\tfa\n" ROOT, "0 0", "capabilities"},
        {"CapInh:\t1\n" ROOT, "0 0", "capabilities"},
        {"CapPrm:\tfb\n" USER, "33 0 4 7", "capabilities"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        const char *what = credentials_changed(cases[i][0], cases[i][1], ids);
        assert_string_equal(what != nullptr ? what : "nothing", cases[i][2]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_credentials_pass),
        cmocka_unit_test(each_change_is_named),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
