/* The search for a node's packages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/cleanup.h"
#include "common/vuln/package_search.h"

#include <fcntl.h>

static void a_canceled_search_reads_nothing(void **)
{
    AUTO_CLOSE int root = open("/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    atomic_bool cancel = true;
    struct buffer text = {};
    struct package_summary summary;
    assert_int_equal(package_search_node(root, &cancel, &text).code, STATUS_CANCELED);
    assert_true(
        status_is_ok(package_inventory_check(bytes_of(text.data, text.size), &summary, nullptr)));
    assert_int_equal(summary.packages, 0);
    buffer_close(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_canceled_search_reads_nothing)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
