#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/machine.h"

static void busy_ticks_leave_out_idle_iowait_and_guests(void **)
{
    uint64_t busy;
    assert_true(machine_parse_stat(
        "cpu  1 2 4 1000 2000 8 16 4000 8000 8000\ncpu0 9 9 9 9 9 9 9 9\n", &busy));
    assert_int_equal(busy, 1 + 2 + 4 + 8 + 16);
    assert_false(machine_parse_stat("cpu  1 2 3\n", &busy));
    assert_false(machine_parse_stat("", &busy));
}

static void meminfo_is_in_kib(void **)
{
    uint64_t total;
    uint64_t available;
    assert_true(machine_parse_meminfo(
        "MemTotal:       16 kB\nMemFree: 1 kB\nMemAvailable:   4 kB\n", &total, &available));
    assert_int_equal(total, 16 << 10);
    assert_int_equal(available, 4 << 10);
    assert_false(machine_parse_meminfo("MemTotal: 16 kB\n", &total, &available));
}

static void pressure_is_a_share_in_thousandths(void **)
{
    uint32_t milli;
    assert_true(machine_parse_psi(
        "some avg10=12.50 avg60=0.10 avg300=0.00 total=1\nfull avg10=9.00\n", &milli));
    assert_int_equal(milli, 125);
    assert_false(machine_parse_psi("full avg10=9.00\n", &milli));
}

static void load_is_in_thousandths(void **)
{
    uint32_t milli;
    assert_true(machine_parse_milli("1.25 0.50 0.10 1/100 999\n", &milli));
    assert_int_equal(milli, 1250);
    assert_false(machine_parse_milli("none", &milli));
}

static void a_group_has_what_its_limit_and_the_machine_leave(void **)
{
    struct machine_sample s;
    machine_memory(&s, 100, 40, UINT64_MAX, 0);
    assert_int_equal(s.memory_total_bytes, 100);
    assert_int_equal(s.memory_used_bytes, 60);
    machine_memory(&s, 100, 40, 30, 10); /* The machine's other programs use none of the 30. */
    assert_int_equal(s.memory_total_bytes, 30);
    assert_int_equal(s.memory_used_bytes, 10);
    machine_memory(&s, 100, 5, 30, 10);
    assert_int_equal(s.memory_used_bytes, 25);
    machine_memory(&s, 100, 40, 30, 31);
    assert_int_equal(s.memory_used_bytes, 30);
}

static void this_machine_can_be_read(void **)
{
    struct machine p;
    struct machine_sample s;
    machine_init(&p, "/tmp", "");
    machine_read(&p, 1000000, &s);
    assert_int_equal(s.cpu_used_millis, 0);
    assert_true(s.memory_total_bytes > 0);
    assert_true(s.disk_free_bytes > 0);
}

static void processors_in_use_come_from_two_samples(void **)
{
    struct machine p;
    struct machine_sample s;
    machine_init(&p, "/tmp", "");
    machine_read(&p, 1000000, &s);
    p.busy_ticks = 0; /* everything since the boot, within one second */
    machine_read(&p, 2000000, &s);
    assert_true(s.cpu_used_millis > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(busy_ticks_leave_out_idle_iowait_and_guests),
        cmocka_unit_test(meminfo_is_in_kib),
        cmocka_unit_test(pressure_is_a_share_in_thousandths),
        cmocka_unit_test(load_is_in_thousandths),
        cmocka_unit_test(a_group_has_what_its_limit_and_the_machine_leave),
        cmocka_unit_test(this_machine_can_be_read),
        cmocka_unit_test(processors_in_use_come_from_two_samples),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
