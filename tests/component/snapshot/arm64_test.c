/* What only arm64 has: keys of pointer authentication, SVE and SME. A test is skipped on a machine
 * without its feature. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/snapshot/places.h"

#include "agent/snapshot/format/layout.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

enum { REFUSED = 1, POSTPONED = 3 }; /* exit codes of skep-checkpoint */

static const struct place *const at = &place_world;

static void require(unsigned long capabilities, unsigned long feature)
{
    if ((getauxval(capabilities) & feature) == 0) {
        skip();
    }
}

static void asked_says(void *process, const char *wanted)
{
    char answer[PLACE_PACKET_BYTES];
    place_ask(at, process, "?", answer);
    assert_string_equal(answer, wanted);
}

/* The first thread's row of the process with this index, and its offset in the state. */
static off_t vectors_read(int fd, off_t state_at, int process, struct snapshot_vectors *out)
{
    struct snapshot_header h = {.part_bytes = 0};
    off_t part = 0;
    for (int i = 0; i <= process; i++) {
        part += (off_t)h.part_bytes;
        assert_int_equal(pread(fd, &h, sizeof h, state_at + part), sizeof h);
    }
    const off_t offset = part + h.sections[SNAPSHOT_XSAVE].offset;
    assert_int_equal(pread(fd, out, sizeof *out, state_at + offset), sizeof *out);
    return offset;
}

static void a_signed_program_crashes_without_its_keys(void **)
{
    require(AT_HWCAP, HWCAP_PACA);
    struct world_image image;
    struct snapshot_vectors first;
    char answer[PLACE_PACKET_BYTES];
    void *original = place_start_guest(at, "signed");
    place_freeze(at, original, &image);
    void *clone = at->restore(&image);
    asked_says(clone, "a thread has the keys: 1, other keys: -1, the process has the keys: 1 1");
    at->stop(clone);

    const off_t offset = vectors_read(image.state_fd, 0, 0, &first);
    first.has_keys = 0;
    assert_int_equal(pwrite(image.state_fd, &first, sizeof first, offset), sizeof first);
    struct world keyless;
    world_restore(&keyless, &image);
    assert_int_equal(world_ask(&keyless, "?", answer, sizeof answer), -1);
    const int how = world_stop(&keyless);
    assert_true(WIFSIGNALED(how));
    assert_true(WTERMSIG(how) == SIGSEGV || WTERMSIG(how) == SIGILL); /* by the processor's age */
    at->stop(original);
    world_image_close(&image);
}

/* Neither its own keys nor its child's. */
static void a_restored_process_cannot_read_keys(void **)
{
    require(AT_HWCAP, HWCAP_PACA);
    static const struct snapshot_pointer_keys zeros;
    struct world_image image;
    char text[PLACE_PACKET_BYTES];
    void *original = place_start_guest(at, "processor");
    place_freeze(at, original, &image);
    void *clone = at->restore(&image);
    place_ask(at, clone, "?", text);
    (void)snprintf(text, sizeof text, "/proc/%d/mem", (int)at->pid(clone));
    AUTO_CLOSE int memory = open(text, O_RDONLY | O_CLOEXEC);
    for (int process = 0; process < 2; process++) {
        struct snapshot_vectors stored;
        struct snapshot_vectors mapped;
        (void)vectors_read(image.state_fd, 0, process, &stored);
        (void)vectors_read(memory, (off_t)SNAPSHOT_STATE_AT, process, &mapped);
        assert_memory_not_equal(&stored.keys, &zeros, sizeof zeros);
        assert_memory_equal(&mapped.keys, &zeros, sizeof zeros);
    }
    at->stop(clone);
    at->stop(original);
    world_image_close(&image);
}

static void checkpoint_fails(void *process, int exit_code, const char *reason)
{
    struct world_image image;
    world_checkpoint(at->pid(process), &image);
    assert_string_equal(image.said, reason);
    assert_int_equal(image.exit_code, exit_code);
    world_image_close(&image);
}

static void threads_with_different_keys_are_refused(void **)
{
    require(AT_HWCAP, HWCAP_PACA);
    void *process = place_start_guest(at, "rekeyed");
    checkpoint_fails(process, REFUSED, "threads with different keys of pointer authentication");
    asked_says(process, "? 1");
    at->stop(process);
}

/* The attempt leaves the thread's registers as they were. Earlier use of SVE prevents nothing. */
static void live_sve_registers_postpone_the_snapshot(void **)
{
    require(AT_HWCAP, HWCAP_SVE);
    struct world_image image;
    void *original = place_start_guest(at, "sve");
    checkpoint_fails(original, POSTPONED, "a thread that computes with SVE");
    asked_says(original, "7 lanes 1");
    place_freeze(at, original, &image);
    void *clone = at->restore(&image);
    asked_says(clone, "7 lanes 2");
    at->stop(clone);
    at->stop(original);
    world_image_close(&image);
}

static void sme_is_refused(void **)
{
    require(AT_HWCAP2, HWCAP2_SME);
    void *process = place_start_guest(at, "sme");
    checkpoint_fails(process, REFUSED, "a thread that uses the matrix extension (SME)");
    asked_says(process, "? 1");
    at->stop(process);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_signed_program_crashes_without_its_keys),
        cmocka_unit_test(a_restored_process_cannot_read_keys),
        cmocka_unit_test(threads_with_different_keys_are_refused),
        cmocka_unit_test(live_sve_registers_postpone_the_snapshot),
        cmocka_unit_test(sme_is_refused),
    };
    if (geteuid() != 0) {
        return 0; /* Namespaces and ptrace need root. */
    }
    return cmocka_run_group_tests_name("snapshot_arm64", tests, nullptr, nullptr);
}
