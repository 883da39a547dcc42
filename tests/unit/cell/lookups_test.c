/* The limits of the sentry's log of lookups. This process stands for the cell. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/lookup_log.h"
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/lookups.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { RECORD_BYTES_MIN = 1 + LOOKUP_STAMP_CHARS + 1, SHORT_BYTES = 40, LONG_BYTES = 4000 };

/* Asks for a missing path, whose record has that size. */
static void look_up(int log_fd, int number, int record_bytes)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "/none/%0*d", record_bytes - RECORD_BYTES_MIN - 6, number);
    const uint64_t arguments[6] = {(uint64_t)AT_FDCWD, (uintptr_t)path};
    const struct sentry_call call = {
        .guest = {.tid = getpid()}, .number = SYS_faccessat, .a = arguments};
    lookups_note(log_fd, &call);
}

static void one_path_too_many_empties_the_log(void **)
{
    AUTO_CLOSE int fd = lookups_open();
    for (int i = 0; i < LOOKUP_RECORDS_MAX; i++) {
        look_up(fd, i, SHORT_BYTES);
    }
    look_up(fd, 0, SHORT_BYTES);
    assert_int_equal(lseek(fd, 0, SEEK_END),
                     sizeof LOOKUP_LOG_NAME + (size_t)LOOKUP_RECORDS_MAX * SHORT_BYTES);
    for (int i = 0; i < 2; i++) {
        look_up(fd, LOOKUP_RECORDS_MAX + i, SHORT_BYTES);
        assert_int_equal(lseek(fd, 0, SEEK_END), 0);
    }
}

static void one_byte_too_many_empties_the_log(void **)
{
    for (int excess = 0; excess < 2; excess++) {
        AUTO_CLOSE int fd = lookups_open();
        int left = LOOKUP_LOG_BYTES_MAX - (int)sizeof LOOKUP_LOG_NAME;
        for (; left > LONG_BYTES + SHORT_BYTES; left -= LONG_BYTES) {
            look_up(fd, left, LONG_BYTES);
        }
        look_up(fd, 0, left + excess);
        assert_int_equal(lseek(fd, 0, SEEK_END), excess == 0 ? LOOKUP_LOG_BYTES_MAX : 0);
    }
}

int main()
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_path_too_many_empties_the_log),
        cmocka_unit_test(one_byte_too_many_empties_the_log),
    };
    return cmocka_run_group_tests_name("cell_lookups", tests, nullptr, nullptr);
}
