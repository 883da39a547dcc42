/* The log ring: what is written is read, what is gone is counted, what is no ring is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/logring.h"
#include "common/clock.h"
#include "common/mem.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

struct fixture {
    char folder[64];
    char path[96], times[112];
    int folder_fd;
    struct logring writer;
    struct logring reader;
    struct buffer out;
    uint64_t offset;
    uint64_t missed;
};

static struct fixture f;

static int setup(void **)
{
    struct errmsg msg = {""};
    memset(&f, 0, sizeof f);
    (void)snprintf(f.folder, sizeof f.folder, "/tmp/skep-logring-XXXXXX");
    assert_non_null(mkdtemp(f.folder));
    (void)snprintf(f.path, sizeof f.path, "%s/log", f.folder);
    (void)snprintf(f.times, sizeof f.times, "%s" LOGRING_TIMES_SUFFIX, f.path);
    f.folder_fd = open(f.folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, nullptr, &msg)));
    assert_true(status_is_ok(logring_open(&f.reader, f.path, &msg)));
    return 0;
}

static int teardown(void **)
{
    logring_close(&f.writer);
    logring_close(&f.writer);
    logring_close(&f.reader);
    buffer_close(&f.out);
    (void)close(f.folder_fd);
    (void)unlink(f.path);
    (void)unlink(f.times);
    assert_int_equal(rmdir(f.folder), 0);
    return 0;
}

static void put(const char *text)
{
    logring_write(&f.writer, bytes_of(text, strlen(text)));
}

static void get(size_t max)
{
    f.out.size = 0;
    assert_true(status_is_ok(logring_read(&f.reader, &f.offset, max, &f.out, &f.missed)));
}

/* The byte with offset o, so that any piece of a long log can be checked. */
static uint8_t byte_at(uint64_t o)
{
    return (uint8_t)(o * 31 + (o >> 8));
}

static void put_pattern(uint64_t from, size_t size)
{
    uint8_t *data = mem_must(mem_alloc(size));
    for (size_t i = 0; i < size; i++) {
        data[i] = byte_at(from + i);
    }
    logring_write(&f.writer, bytes_of(data, size));
    mem_free(data);
}

static void assert_pattern(uint64_t from)
{
    for (size_t i = 0; i < f.out.size; i++) {
        assert_int_equal(f.out.data[i], byte_at(from + i));
    }
}

static void a_reader_follows(void **)
{
    get(100);
    assert_int_equal(f.out.size, 0);
    put("one ");
    put("two");
    get(100);
    assert_int_equal(f.out.size, 7);
    assert_memory_equal(f.out.data, "one two", 7);
    put(" three");
    get(3);
    assert_memory_equal(f.out.data, " th", 3);
    get(100);
    assert_memory_equal(f.out.data, "ree", 3);
    assert_int_equal(f.offset, 13);
    assert_int_equal(f.missed, 0);
    assert_int_equal(logring_end(&f.reader), 13);
}

static void what_was_overwritten_is_counted(void **)
{
    put_pattern(0, 10);
    get(4);
    put_pattern(10, LOGRING_BYTES_MIN);
    get(1 << 20);
    assert_int_equal(f.missed, 6);
    assert_int_equal(f.out.size, LOGRING_BYTES_MIN);
    assert_pattern(10);
    assert_int_equal(f.offset, LOGRING_BYTES_MIN + 10);
}

static void a_ring_full_to_the_byte_misses_nothing(void **)
{
    put_pattern(0, LOGRING_BYTES_MIN);
    get(1 << 20);
    assert_int_equal(f.missed, 0);
    assert_int_equal(f.out.size, LOGRING_BYTES_MIN);
    assert_pattern(0);
}

static void a_write_over_the_ring_size_keeps_its_end(void **)
{
    put_pattern(0, 3 * LOGRING_BYTES_MIN + 5);
    get(1 << 20);
    assert_int_equal(f.missed, 2 * LOGRING_BYTES_MIN + 5);
    assert_int_equal(f.out.size, LOGRING_BYTES_MIN);
    assert_pattern(2 * LOGRING_BYTES_MIN + 5);
    assert_int_equal(logring_end(&f.reader), 3 * LOGRING_BYTES_MIN + 5);
}

static void an_offset_beyond_the_end_is_set_back(void **)
{
    put("abc");
    f.offset = 1000;
    get(100);
    assert_int_equal(f.out.size, 0);
    assert_int_equal(f.offset, 3);
}

static void a_later_writer_goes_on(void **)
{
    struct errmsg msg = {""};
    put("before ");
    logring_close(&f.writer);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, nullptr, &msg)));
    put("after");
    get(100);
    assert_memory_equal(f.out.data, "before after", 12);
}

static void another_size_starts_anew(void **)
{
    struct errmsg msg = {""};
    put("before");
    logring_close(&f.writer);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", 2 * LOGRING_BYTES_MIN, nullptr, &msg)));
    logring_close(&f.reader);
    assert_true(status_is_ok(logring_open(&f.reader, f.path, &msg)));
    assert_int_equal(logring_end(&f.reader), 0);
}

static void sizes_out_of_bounds_are_invalid(void **)
{
    static const uint64_t sizes[] = {
        0, 1, 4095, 5000, LOGRING_BYTES_MAX + 1, 2ULL * LOGRING_BYTES_MAX};
    struct logring r = {};
    struct errmsg msg = {""};
    for (size_t i = 0; i < countof(sizes); i++) {
        assert_int_equal(logring_create(&r, f.folder_fd, "other", sizes[i], nullptr, &msg).code,
                         STATUS_INVALID);
    }
    assert_int_not_equal(faccessat(f.folder_fd, "other", F_OK, 0), 0);
}

static void read_survives_oom_unchanged(void **)
{
    put("abc");
    mem_fault(0, 1);
    struct status s = logring_read(&f.reader, &f.offset, 100, &f.out, &f.missed);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(s.code, STATUS_NOMEM);
    assert_int_equal(f.offset, 0);
    assert_int_equal(f.missed, 0);
    assert_int_equal(f.out.size, 0);
}

static void a_file_cut_short_is_an_error_and_no_crash(void **)
{
    put("abc");
    assert_int_equal(truncate(f.path, 64), 0);
    assert_int_equal(logring_read(&f.reader, &f.offset, 100, &f.out, &f.missed).code, STATUS_IO);
    assert_int_equal(truncate(f.path, 3), 0);
    assert_int_equal(logring_read(&f.reader, &f.offset, 100, &f.out, &f.missed).code, STATUS_IO);
    assert_int_equal(logring_end(&f.reader), 0);
    assert_int_equal(f.out.size, 0);
}

static void a_header_that_lies_is_corrupt(void **)
{
    static const struct {
        size_t field;
        uint64_t value;
    } lies[] = {{1, 8192}, {1, 0}, {2, 0}, {2, UINT64_MAX}, {3, UINT64_MAX}, {3, 4}, {0, 1}};
    put("abc");
    for (size_t i = 0; i < countof(lies); i++) {
        uint64_t header[4];
        uint64_t good[4];
        int fd = open(f.path, O_RDWR | O_CLOEXEC);
        assert_int_equal(pread(fd, good, sizeof good, 0), sizeof good);
        memcpy(header, good, sizeof header);
        header[lies[i].field] = lies[i].value;
        assert_int_equal(pwrite(fd, header, sizeof header, 0), sizeof header);
        assert_int_equal(logring_read(&f.reader, &f.offset, 100, &f.out, &f.missed).code,
                         STATUS_CORRUPT);
        assert_int_equal(pwrite(fd, good, sizeof good, 0), sizeof good);
        (void)close(fd);
    }
}

static void what_is_no_ring_is_not_opened(void **)
{
    struct logring r = {};
    struct errmsg msg = {""};
    assert_int_equal(logring_open(&r, "/dev/null", &msg).code, STATUS_CORRUPT);
    assert_int_equal(logring_open(&r, f.folder, &msg).code, STATUS_CORRUPT);
    assert_int_equal(logring_open(&r, "/nonexistent/log", &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(truncate(f.path, 100), 0);
    assert_int_equal(logring_open(&r, f.path, &msg).code, STATUS_CORRUPT);
    assert_int_equal(r.ring_bytes, 0);
}

/* ---- Sealed rings ---- */

static struct logring_seal seal = {.note = "note"}; /* main() sets the key. */

/* The writer and a locked reader of a sealed ring, in place of the fixture's plain ones. */
static void seal_ring(void)
{
    struct errmsg msg = {""};
    logring_close(&f.writer);
    logring_close(&f.reader);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, &seal, &msg)));
    assert_true(status_is_ok(logring_open(&f.reader, f.path, &msg)));
}

static void seal_open(void)
{
    seal_ring();
    assert_true(status_is_ok(logring_unlock(&f.reader, seal.key)));
}

static bool file_has(const char *text)
{
    char data[3 * LOGRING_BYTES_MIN];
    int fd = open(f.path, O_RDONLY | O_CLOEXEC);
    ssize_t size = read(fd, data, sizeof data);
    assert_int_equal(close(fd), 0);
    assert_true(size > LOGRING_BYTES_MIN);
    return memmem(data, (size_t)size, text, strlen(text)) != nullptr;
}

static void a_sealed_ring_hides_its_text_from_the_first_byte(void **)
{
    put("secret");
    assert_true(file_has("secret")); /* The search finds what is plain. */
    seal_open();
    for (int i = 0; i < 50; i++) {
        put("secret");
        assert_false(file_has("sec"));
        get(100);
        assert_int_equal(f.out.size, 6);
        assert_memory_equal(f.out.data, "secret", 6);
    }
}

static void a_sealed_ring_is_read_from_any_offset(void **)
{
    seal_open();
    put_pattern(0, LOGRING_BYTES_MIN - 100);
    put_pattern(LOGRING_BYTES_MIN - 100, 333);
    for (uint64_t from = 233; from < 500; from += 13) {
        f.offset = from;
        get(70 + from);
        assert_int_equal(f.out.size, 70 + from);
        assert_pattern(from);
    }
    put_pattern(LOGRING_BYTES_MIN + 233, 2 * LOGRING_BYTES_MIN);
    f.offset = 0;
    f.missed = 0;
    get(1 << 20);
    assert_int_equal(f.missed, 2 * LOGRING_BYTES_MIN + 233);
    assert_pattern(f.missed);
}

static void only_its_key_opens_a_sealed_ring(void **)
{
    const uint8_t other[LOGRING_KEY_BYTES] = "the key of another ring........";
    seal_ring();
    put("secret");
    assert_memory_equal(f.reader.note, seal.note, sizeof seal.note);
    assert_true(logring_is_locked(&f.reader));
    assert_int_equal(logring_read(&f.reader, &f.offset, 100, &f.out, &f.missed).code,
                     STATUS_DENIED);
    assert_int_equal(logring_unlock(&f.reader, other).code, STATUS_CORRUPT);
    assert_true(logring_is_locked(&f.reader));
    assert_true(status_is_ok(logring_unlock(&f.reader, seal.key)));
    get(100);
    assert_memory_equal(f.out.data, "secret", 6);
}

/* No part of the stream covers two texts: what was written in part stays as a gap. */
static void a_failed_write_leaves_a_gap_in_a_sealed_ring(void **)
{
    struct rlimit old;
    seal_open();
    put("before ");
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
    const struct rlimit small = {.rlim_cur = 1000, .rlim_max = old.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &small), 0);
    put_pattern(7, 2000);
    put_pattern(2007, 10);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &old), 0);
    put("after");
    get(100);
    assert_int_equal(f.out.size, 7);
    assert_memory_equal(f.out.data, "before ", 7);
    get(100);
    assert_int_equal(f.out.size, 5);
    assert_memory_equal(f.out.data, "after", 5);
    assert_int_equal(f.missed, 2010);
    f.offset = 500;
    get(3);
    assert_memory_equal(f.out.data, "aft", 3);
}

static void a_later_writer_goes_on_behind_what_a_dead_one_began(void **)
{
    struct errmsg msg = {""};
    seal_open();
    put("before ");
    logring_close(&f.writer);
    const uint64_t reserved = 40;
    int fd = open(f.path, O_RDWR | O_CLOEXEC);
    assert_int_equal(pwrite(fd, &reserved, sizeof reserved, 16), sizeof reserved);
    assert_int_equal(close(fd), 0);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, &seal, &msg)));
    put("after");
    get(100);
    assert_int_equal(f.out.size, 7);
    get(100);
    assert_memory_equal(f.out.data, "after", 5);
    assert_int_equal(f.missed, 33);
}

static void another_seal_starts_anew(void **)
{
    struct errmsg msg = {""};
    struct logring_seal other = seal;
    other.key[0]++;
    const struct logring_seal *const seals[] = {&other, nullptr, &seal};
    put("plain");
    seal_ring();
    assert_int_equal(logring_end(&f.reader), 0);
    for (size_t i = 0; i < countof(seals); i++) {
        put("before");
        logring_close(&f.writer);
        assert_true(status_is_ok(
            logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, seals[i], &msg)));
        assert_int_equal(f.writer.end, 0);
    }
}

static void a_seal_is_a_text_and_back(void **)
{
    char text[LOGRING_SEAL_TEXT_BYTES + 1];
    struct logring_seal back;
    logring_seal_format(&seal, text);
    assert_true(status_is_ok(logring_seal_parse(text, &back)));
    assert_memory_equal(&back, &seal, sizeof seal);
    text[17] = 'g';
    assert_int_equal(logring_seal_parse(text, &back).code, STATUS_INVALID);
    text[17] = '\0';
    assert_int_equal(logring_seal_parse(text, &back).code, STATUS_INVALID);
    logring_seal_format(&seal, text);
    memcpy(text + LOGRING_SEAL_TEXT_BYTES - 1, "0", 2);
    assert_int_equal(logring_seal_parse(text, &back).code, STATUS_INVALID);
}

/* What this build writes, every later one reads: the bytes of a ring with the key and note above,
 * in which stands "golden". */
static void the_sealed_form_stays(void **)
{
    static const uint8_t golden[] = {0xbb, 0xa7, 0xbd, 0xaa, 0x30, 0x4c, 0xae, 0x1f,
                                     0xf1, 0x30, 0x1e, 0x3c, 0xcd, 0x4a, 0xd0, 0x86,
                                     0x7e, 0xbb, 0x22, 0xbb, 0xdf, 0xf2};
    static const uint8_t head[] = "skeplog2\0\x10\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x06";
    uint8_t data[256];
    seal_ring();
    put("golden");
    int fd = open(f.path, O_RDONLY | O_CLOEXEC);
    assert_int_equal(read(fd, data, sizeof data), sizeof data);
    assert_int_equal(close(fd), 0);
    assert_memory_equal(data, head, sizeof head - 1);
    assert_memory_equal(data + 64, "note", 5);
    assert_memory_equal(data + 48, golden, 16);
    assert_memory_equal(data + 128, golden + 16, 6);
}

/* A reader in another process never sees a byte that was not written at that offset. */
static void race(void)
{
    enum { CHUNK = 777, CHUNKS = 3000 };
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        for (uint64_t i = 0; i < CHUNKS; i++) {
            put_pattern(i * CHUNK, CHUNK);
        }
        _exit(0);
    }
    uint64_t seen = 0;
    while (f.offset < (uint64_t)CHUNK * CHUNKS) {
        get(1 << 20);
        assert_pattern(f.offset - f.out.size);
        seen += f.out.size;
    }
    assert_int_equal(seen + f.missed, (uint64_t)CHUNK * CHUNKS);
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

static void a_racing_reader_sees_only_what_was_written(void **)
{
    race();
}

static void a_racing_reader_of_a_sealed_ring_does_too(void **)
{
    seal_open();
    race();
}

#define RING_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* ---- Times ---- */

/* Writes a byte as if the last mark was made long ago. */
static void put_later(const char *text)
{
    f.writer.marked_ms = 0;
    put(text);
}

static void what_was_written_has_its_time(void **)
{
    struct logring_mark marks[4];
    uint64_t before_ms = clock_unix_ms(clock_real());
    put_later("one ");
    put_later("two ");
    put_later("three");
    uint64_t after_ms = clock_unix_ms(clock_real());
    assert_int_equal(logring_marks(&f.reader, 5, 9, marks, 4), 2);
    assert_int_equal(marks[0].offset, 4);
    assert_int_equal(marks[1].offset, 8);
    for (size_t i = 0; i < 2; i++) {
        assert_in_range(marks[i].unix_ms, before_ms, after_ms);
    }
    assert_int_equal(logring_marks(&f.reader, 0, 1, marks, 4), 1);
    assert_int_equal(marks[0].offset, 0);
}

static void the_last_marks_are_kept(void **)
{
    static struct logring_mark marks[LOGRING_MARKS_MAX + 8];
    for (size_t i = 0; i < LOGRING_MARKS_MAX + 3; i++) {
        put_later("x");
    }
    size_t count = logring_marks(&f.reader, 0, UINT64_MAX, marks, LOGRING_MARKS_MAX + 8);
    assert_int_equal(count, LOGRING_MARKS_MAX);
    assert_int_equal(marks[0].offset, 3);
    assert_int_equal(marks[count - 1].offset, LOGRING_MARKS_MAX + 2);
}

static void a_later_writer_goes_on_with_the_times(void **)
{
    struct logring_mark marks[4];
    struct errmsg msg = {""};
    put_later("one");
    logring_close(&f.writer);
    assert_true(status_is_ok(
        logring_create(&f.writer, f.folder_fd, "log", LOGRING_BYTES_MIN, nullptr, &msg)));
    put("two");
    assert_int_equal(logring_marks(&f.reader, 0, 6, marks, 4), 2);
    assert_int_equal(marks[1].offset, 3);
}

static void a_log_without_times_is_read(void **)
{
    struct logring_mark marks[4];
    struct errmsg msg = {""};
    put("old");
    logring_close(&f.reader);
    assert_int_equal(unlink(f.times), 0);
    assert_true(status_is_ok(logring_open(&f.reader, f.path, &msg)));
    assert_int_equal(logring_marks(&f.reader, 0, 3, marks, 4), 0);
    get(100);
    assert_memory_equal(f.out.data, "old", 3);
}

int main(void)
{
    memcpy(seal.key, "the key of this ring, 32 bytes..", sizeof seal.key);
    const struct CMUnitTest tests[] = {
        RING_TEST(a_reader_follows),
        RING_TEST(what_was_overwritten_is_counted),
        RING_TEST(a_ring_full_to_the_byte_misses_nothing),
        RING_TEST(a_write_over_the_ring_size_keeps_its_end),
        RING_TEST(an_offset_beyond_the_end_is_set_back),
        RING_TEST(a_later_writer_goes_on),
        RING_TEST(another_size_starts_anew),
        RING_TEST(sizes_out_of_bounds_are_invalid),
        RING_TEST(read_survives_oom_unchanged),
        RING_TEST(a_file_cut_short_is_an_error_and_no_crash),
        RING_TEST(a_header_that_lies_is_corrupt),
        RING_TEST(what_is_no_ring_is_not_opened),
        RING_TEST(a_racing_reader_sees_only_what_was_written),
        RING_TEST(a_sealed_ring_hides_its_text_from_the_first_byte),
        RING_TEST(a_sealed_ring_is_read_from_any_offset),
        RING_TEST(only_its_key_opens_a_sealed_ring),
        RING_TEST(a_failed_write_leaves_a_gap_in_a_sealed_ring),
        RING_TEST(a_later_writer_goes_on_behind_what_a_dead_one_began),
        RING_TEST(another_seal_starts_anew),
        RING_TEST(a_seal_is_a_text_and_back),
        RING_TEST(the_sealed_form_stays),
        RING_TEST(a_racing_reader_of_a_sealed_ring_does_too),
        RING_TEST(what_was_written_has_its_time),
        RING_TEST(the_last_marks_are_kept),
        RING_TEST(a_later_writer_goes_on_with_the_times),
        RING_TEST(a_log_without_times_is_read),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
