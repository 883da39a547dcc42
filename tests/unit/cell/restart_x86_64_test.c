/* How the sentry finds the number of an interrupted call on x86-64. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/sentry/restart_x86_64.h"

/* As compilers write it; the last two bytes are the call. */
static void the_number_of_a_call_is_read_from_its_code(void **state)
{
    (void)state;
    static const struct {
        long number;
        const char *code;
        size_t size;
    } rows[] = {
#define CODE(number, text) {number, text, sizeof text - 1}
        CODE(0x106, "\xb8\x06\x01\x00\x00\x0f\x05"),      /* fstatat */
        CODE(15, "\x48\xc7\xc0\x0f\x00\x00\x00\x0f\x05"), /* a return from a handler */
        CODE(0x101, "\xb8\x01\x01\x00\x00\x48\x89\xfe\xbf\x9c\xff\xff\xff\x0f\x05"), /* opendir */
        CODE(2, "\xb8\x02\x00\x00\x00\x41\xb8\x07\x00\x00\x00\x31\xd2\x0f\x05"),
        CODE(2, "\xb8\x02\x00\x00\x00\x48\x8d\x74\x24\x10\x45\x31\xd2\x0f\x05"),
        CODE(2, "\xb8\x02\x00\x00\x00\x48\xc7\xc7\x9c\xff\xff\xff\x0f\x05"),
        /* sched_getaffinity: the smaller of two sizes */
        CODE(204, "\xb8\xcc\x00\x00\x00\x49\x39\xf0\x49\x0f\x46\xf0\x0f\x05"),
        CODE(-1, "\xb8\xcc\x00\x00\x00\x49\x39\xf0\x49\x0f\x46\xc0\x0f\x05"),
        CODE(-1, "\x31\xc0\x0f\x05"),                             /* read */
        CODE(-1, "\xb8\x02\x00\x00\x00\x31\xc0\x0f\x05"),         /* another number behind it */
        CODE(-1, "\xb8\x02\x00\x00\x00\x48\x89\xf8\x0f\x05"),     /* syscall(2) */
        CODE(-1, "\xb8\x02\x00\x00\x00\x0f\x05\x31\xff\x0f\x05"), /* of the call before */
        CODE(-1, "\x48\x8b\xb8\x06\x01\x00\x00\x31\xc0\x0f\x05"),
        CODE(-1, "\xb8\x02\x00\x00\x00\x90\x90"),
        CODE(-1, "\x05"),
        CODE(-1, ""),
#undef CODE
    };
    for (size_t i = 0; i < countof(rows); i++) {
        long number = restart_number((const uint8_t *)rows[i].code, rows[i].size);
        if (number != rows[i].number) {
            fail_msg("row %zu is %ld, not %ld", i, number, rows[i].number);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_number_of_a_call_is_read_from_its_code),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
