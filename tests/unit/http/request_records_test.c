/* The counts of requests that skep-web reports to the leader. */
#include "scheduler/web/proxy/request_records.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

/* The requests in the last report. */
static uint64_t of_busy, of_quiet;

struct status upstream_request_start(struct upstream *, struct upstream_request *,
                                     const struct message *m, struct errmsg *)
{
    of_busy = of_quiet = 0;
    for (size_t i = 0; i < m->web_report.counts_count; i++) {
        const struct web_count *c = &m->web_report.counts[i];
        *(strcmp(c->function, "quiet/f") == 0 ? &of_quiet : &of_busy) += c->count;
    }
    return status_ok();
}

void upstream_request_cancel(struct upstream_request *)
{
}

static void a_namespace_at_its_limit_leaves_counts_to_the_others(void **)
{
    struct request_records r = {.counts = nullptr};
    for (unsigned report = 0; report < 2; report++) {
        for (unsigned i = 0; i < 2 * REQUEST_COUNTS_MAX; i++) {
            const struct function_report kind = {.function = i % 2 == 0 ? "busy/a" : "busy/b",
                                                 .status = 200 + i / 100,
                                                 .total_us = i % 100};
            request_records_add(&r, &kind);
        }
        request_records_add(&r, &(struct function_report){.function = "quiet/f", .status = 200});
        request_records_send(&r, nullptr);
        assert_int_equal(of_busy, REQUEST_COUNTS_MAX);
        assert_int_equal(of_quiet, 1);
    }
    request_records_close(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_namespace_at_its_limit_leaves_counts_to_the_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
