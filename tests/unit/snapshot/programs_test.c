/* What counts of the machine's programs, and how. Two folders stand for two machines. */
#include "agent/snapshot/store/programs.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>
#include <time.h>

enum { PACKAGED_S = 1700000000 };

#define SITE "usr/local/lib/python3.11/dist-packages"

static void open_two(struct folder *f)
{
    folder_open(f);
    folder_put(f, "one");
    folder_put(f, "two");
}

/* Puts a file, with the folders above it, on one machine. */
static void program_put(const struct folder *f, const char *machine, const char *name,
                        const char *text)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/%s", machine, name);
    for (char *slash = strchr(path, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (!file_is(f, path)) {
            folder_put(f, path);
        }
        *slash = '/';
    }
    text_put(f, path, text);
}

/* As a package of the system unpacks it. */
static void packaged_put(const struct folder *f, const char *machine, const char *name,
                         const char *text, time_t packaged_s)
{
    char path[PATH_BYTES];
    const struct timespec times[] = {{.tv_sec = packaged_s}, {.tv_sec = packaged_s}};
    program_put(f, machine, name, text);
    (void)snprintf(path, sizeof path, "%s/%s/%s", f->path, machine, name);
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
}

static struct digest sum(const struct folder *f, const char *machine)
{
    char path[PATH_BYTES];
    struct digest out;
    struct errmsg msg = {""};
    struct status s = programs_sum(folder_path(f, machine, path), PROGRAMS_FILES_MAX, &out, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    return out;
}

static void expect_same(const struct folder *f, bool same)
{
    struct digest one = sum(f, "one");
    struct digest two = sum(f, "two");
    assert_int_equal(digest_compare(&one, &two) == 0, same);
}

/* The file of the second machine is then another one. */
static void expect_counts(const char *name, const char *before, const char *after)
{
    struct folder f;
    open_two(&f);
    program_put(&f, "one", name, before);
    program_put(&f, "two", name, before);
    expect_same(&f, true);
    program_put(&f, "two", name, after);
    expect_same(&f, false);
    folder_close(&f);
}

static void files_that_a_process_keeps_count(void **)
{
    static const char *const names[] = {
        "usr/bin/python3.11",
        "usr/lib/libold.so.1",
        "usr/lib/locale/C.utf8/LC_TIME",
        "usr/lib/python3.11/json/decoder.py",
        "usr/lib/python3/dist-packages/debpkg.py",
        "usr/lib/python3/dist-packages/debpkg-1.0.egg-info/PKG-INFO",
        "usr/local/lib/libown.so",
        "usr/share/zoneinfo/Europe/Paris",
        "etc/ld.so.cache",
        "etc/localtime",
        "etc/ssl/certs/ca-certificates.crt",
        "etc/ssl/openssl.cnf",
        "usr/lib/" LIBRARIES "/blas/libblas.so.3",
        "usr/lib/" LIBRARIES "/ossl-modules/legacy.so",
        SITE "/pippkg/core.py",
    };
    for (size_t i = 0; i < countof(names); i++) {
        expect_counts(names[i], "1.0-1", "1.0-2");
    }
}

/* What differs between equal machines, and what no instance sees. */
static void files_of_this_machine_alone_do_not_count(void **)
{
    struct folder f;
    open_two(&f);
    program_put(&f, "one", "usr/lib/python3/dist-packages/__pycache__/six.pyc", "one");
    program_put(&f, "one", "etc/hostname", "one");
    program_put(&f, "one", "etc/ssl/certs/ssl-cert-snakeoil.pem", "one");
    program_put(&f, "one", "usr/local/pgsql/data/base/1", "one");
    program_put(&f, "one", "var/lib/dpkg/status", "one");
    expect_same(&f, true);
    folder_close(&f);
}

static void links_count_by_where_they_lead(void **)
{
    struct folder f;
    open_two(&f);
    program_put(&f, "one", "etc/ld.so.cache", "");
    program_put(&f, "two", "etc/ld.so.cache", "");
    link_put(&f, "one/etc/localtime", "/usr/share/zoneinfo/Etc/UTC");
    link_put(&f, "two/etc/localtime", "/usr/share/zoneinfo/Asia/Tokyo");
    expect_same(&f, false);
    folder_close(&f);
}

/* A security revision may have the size of the one before. */
static void packages_of_the_system_count_by_their_time(void **)
{
    struct folder f;
    open_two(&f);
    packaged_put(&f, "one", "usr/lib/" LIBRARIES "/libssl.so.3", "library", PACKAGED_S);
    packaged_put(&f, "two", "usr/lib/" LIBRARIES "/libssl.so.3", "library", PACKAGED_S);
    expect_same(&f, true);
    packaged_put(&f, "two", "usr/lib/" LIBRARIES "/libssl.so.3", "LIBRARY", PACKAGED_S + 1);
    expect_same(&f, false);
    folder_close(&f);
}

/* Too large to be read: only the time and the record are left to tell. */
static void large_put(const struct folder *f, const char *machine, char c)
{
    char name[PATH_BYTES];
    size_t size = PROGRAMS_READ_BYTES_MAX + 1;
    char *text = malloc(size);
    assert_non_null(text);
    memset(text, c, size);
    program_put(f, machine, SITE "/large/core.so", "");
    (void)snprintf(name, sizeof name, "%s/" SITE "/large/core.so", machine);
    file_put(f, name, text, size, 0644);
    free(text);
}

static void pip_install(const struct folder *f, const char *machine, const char *sum)
{
    char record[PATH_BYTES];
    large_put(f, machine, 'a');
    (void)snprintf(record, sizeof record,
                   "../../../bin/large,sha256=x,1\nlarge/core.so,sha256=%s,4194305\n"
                   "large-1.0.dist-info/RECORD,,\n",
                   sum);
    program_put(f, machine, SITE "/large-1.0.dist-info/RECORD", record);
}

/* pip gives its files the time at which it ran. */
static void packages_of_pip_count_by_their_record(void **)
{
    struct folder f;
    open_two(&f);
    pip_install(&f, "one", "abc");
    pip_install(&f, "two", "abc");
    expect_same(&f, true);
    pip_install(&f, "two", "def");
    expect_same(&f, false);
    folder_close(&f);
}

/* When the inode was changed last, in nanoseconds. */
static int64_t changed_ns(const struct folder *f, const char *name)
{
    char path[PATH_BYTES];
    struct stat st;
    assert_int_equal(stat(folder_path(f, name, path), &st), 0);
    return (int64_t)st.st_ctim.tv_sec * 1000000000 + st.st_ctim.tv_nsec;
}

static void a_file_changed_after_its_record_counts_by_itself(void **)
{
    struct folder f;
    open_two(&f);
    pip_install(&f, "one", "abc");
    pip_install(&f, "two", "abc");
    int64_t recorded_ns = changed_ns(&f, "two/" SITE "/large-1.0.dist-info/RECORD");
    do { /* Several changes may fall into one tick of the kernel's clock. */
        large_put(&f, "two", 'b');
    } while (changed_ns(&f, "two/" SITE "/large/core.so") <= recorded_ns);
    expect_same(&f, false);
    folder_close(&f);
}

/* By their time, then, which two machines do not have in common. */
static void of_many_small_files_not_all_are_read(void **)
{
    enum { READ = PROGRAMS_READ_ALL_BYTES_MAX / PROGRAMS_READ_BYTES_MIN };
    struct folder f;
    char name[64];
    open_two(&f);
    for (int i = 0; i < READ; i++) {
        (void)snprintf(name, sizeof name, "usr/local/lib/%d.js", i);
        program_put(&f, "one", name, "1");
        program_put(&f, "two", name, "1");
    }
    expect_same(&f, true);
    program_put(&f, "one", "usr/local/lib/one-more.js", "1");
    packaged_put(&f, "two", "usr/local/lib/one-more.js", "1", time(nullptr) - 1);
    expect_same(&f, false);
    folder_close(&f);
}

static void more_files_than_allowed_are_refused(void **)
{
    static const struct digest none = {};
    struct folder f;
    char path[PATH_BYTES];
    struct digest out = none;
    struct errmsg msg = {""};
    open_two(&f);
    program_put(&f, "one", "usr/bin/a", "a");
    program_put(&f, "one", "usr/bin/b", "b");
    (void)folder_path(&f, "one", path);
    assert_int_equal(programs_sum(path, 1, &out, &msg).code, STATUS_LIMIT);
    assert_string_equal(msg.text, "scan the machine's programs: over 1 files");
    assert_int_equal(digest_compare(&out, &none), 0);
    assert_true(status_is_ok(programs_sum(path, 2, &out, &msg)));
    folder_close(&f);
}

/* Another sum would make all snapshots stale. */
static void without_memory_there_is_no_sum(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    struct digest out;
    struct errmsg msg = {""};
    unsigned delay = 0;
    unsigned faults = 1;
    open_two(&f);
    pip_install(&f, "one", "abc");
    program_put(&f, "one", "usr/bin/a", "a");
    link_put(&f, "one/usr/bin/b", "a");
    struct digest all = sum(&f, "one");
    (void)folder_path(&f, "one", path);
    for (; faults > 0; delay++) {
        mem_fault(delay, 1);
        struct status s = programs_sum(path, PROGRAMS_FILES_MAX, &out, &msg);
        faults = mem_fault_clear();
        assert_int_equal(s.code, faults > 0 ? STATUS_NOMEM : STATUS_OK);
    }
    assert_true(delay > 5);
    assert_int_equal(digest_compare(&out, &all), 0);
    folder_close(&f);
}

static void a_machine_without_any_has_a_sum(void **)
{
    struct folder f;
    open_two(&f);
    expect_same(&f, true);
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_that_a_process_keeps_count),
        cmocka_unit_test(files_of_this_machine_alone_do_not_count),
        cmocka_unit_test(links_count_by_where_they_lead),
        cmocka_unit_test(packages_of_the_system_count_by_their_time),
        cmocka_unit_test(packages_of_pip_count_by_their_record),
        cmocka_unit_test(a_file_changed_after_its_record_counts_by_itself),
        cmocka_unit_test(of_many_small_files_not_all_are_read),
        cmocka_unit_test(more_files_than_allowed_are_refused),
        cmocka_unit_test(without_memory_there_is_no_sum),
        cmocka_unit_test(a_machine_without_any_has_a_sum),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
