/* Which logs may meet, and the stored form of an ID. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/cluster_id.h"

#include <string.h>

#define ID(n, k, recovered) {.id = {0, n}, .kind = CLUSTER_ID_##k, .recovered_ms = recovered}

static void only_logs_of_other_histories_conflict(void **)
{
    static const struct {
        struct cluster_id a, b;
        bool conflict;
    } rows[] = {
        {ID(1, BOOTSTRAPPED, 0), ID(1, BOOTSTRAPPED, 0), false},
        {ID(1, BOOTSTRAPPED, 0), ID(2, BOOTSTRAPPED, 0), true},
        {ID(1, BOOTSTRAPPED, 0), ID(1, BOOTSTRAPPED, 9), true},
        {ID(1, BOOTSTRAPPED, 0), ID(2, PROPOSED, 0), false},
        {ID(1, BOOTSTRAPPED, 0), ID(2, WAITING, 0), false},
        {ID(1, BOOTSTRAPPED, 0), ID(0, NONE, 0), true},
        {ID(1, BOOTSTRAPPED, 0), ID(2, UPGRADING, 0), true},
        {ID(1, UPGRADED, 0), ID(2, UPGRADED, 0), true},
        {ID(1, UPGRADED, 0), ID(2, UPGRADING, 0), false},
        {ID(1, UPGRADING, 0), ID(2, UPGRADING, 0), false},
        {ID(1, UPGRADING, 0), ID(0, NONE, 0), false},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(cluster_id_conflicts(&rows[i].a, &rows[i].b), rows[i].conflict);
        assert_int_equal(cluster_id_conflicts(&rows[i].b, &rows[i].a), rows[i].conflict);
    }
}

static void the_line_keeps_its_form(void **)
{
    static const char golden[] = "7 1200 c-00000000000000000000000001 5 9\n";
    const struct cluster_id c = ID(1, BOOTSTRAPPED, 9);
    struct cluster_id back;
    uint64_t numbers[2] = {};
    char line[CLUSTER_ID_LINE_BYTES];
    cluster_id_line_write(&c, (const uint64_t[]){7, 1200}, 2, line);
    assert_string_equal(line, golden);
    assert_true(status_is_ok(cluster_id_line_read(golden, &back, numbers, 2)));
    assert_true(cluster_id_equal(&c, &back));
    assert_int_equal(numbers[1], 1200);
    for (size_t size = 0; size < sizeof golden - 1; size++) {
        line[size] = '\0';
        assert_int_equal(cluster_id_line_read(line, &back, numbers, 2).code, STATUS_CORRUPT);
        line[size] = golden[size];
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_logs_of_other_histories_conflict),
        cmocka_unit_test(the_line_keeps_its_form),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
