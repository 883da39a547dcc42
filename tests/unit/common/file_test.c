/* The linker redirects the calls that change a file, to record their order and make them fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "common/cleanup.h"
#include "common/config/config.h"
#include "common/config/config_edit.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <glob.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <cmocka.h>

#define TEXT(literal) bytes_of(literal, sizeof(literal) - 1)

static char top[] = "/tmp/file-test-XXXXXX";

/* The steps are w (write), f (sync a file), r (rename) and d (sync a directory). */
static struct {
    char steps[64], failing;
    int error;     /* of the failing step; 0: ENOSPC */
    bool stutters; /* every other write is interrupted, and the rest take one byte */
    mode_t mode_at_write;
    ino_t synced;
} disk;

static bool step(char name)
{
    const size_t count = strlen(disk.steps);
    if (count < sizeof disk.steps - 1) {
        disk.steps[count] = name;
    }
    errno = name != disk.failing ? errno : disk.error != 0 ? disk.error : ENOSPC;
    return name != disk.failing;
}

__typeof__(write) __real_write, __wrap_write;
__typeof__(fsync) __real_fsync, __wrap_fsync;
__typeof__(renameat) __real_renameat, __wrap_renameat;

ssize_t __wrap_write(int fd, const void *data, size_t size)
{
    struct stat st;
    if (fstat(fd, &st) != 0 || !step('w')) {
        return -1;
    }
    disk.mode_at_write = st.st_mode & 07777;
    if (disk.stutters && strlen(disk.steps) % 2 == 1) {
        errno = EINTR;
        return -1;
    }
    return __real_write(fd, data, disk.stutters ? 1 : size);
}

int __wrap_fsync(int fd)
{
    struct stat st;
    assert_int_equal(fstat(fd, &st), 0);
    disk.synced = st.st_ino;
    return step(S_ISDIR(st.st_mode) ? 'd' : 'f') ? __real_fsync(fd) : -1;
}

int __wrap_renameat(int from_dir, const char *from, int to_dir, const char *to)
{
    return step('r') ? __real_renameat(from_dir, from, to_dir, to) : -1;
}

static int enter(void **)
{
    return mkdtemp(top) == nullptr || chdir(top) != 0 ? -1 : mkdir("d", 0700);
}

static int leave(void **)
{
    memset(&disk, 0, sizeof disk);
    return unlink("d/a") | rmdir("d") | chdir("/") | rmdir(top);
}

static int reset(void **)
{
    memset(&disk, 0, sizeof disk);
    (void)unlink("d/a");
    const bool written = file_write_path(AT_FDCWD, "d/a", O_CREAT, 0600, TEXT("old"));
    memset(&disk, 0, sizeof disk);
    return written ? 0 : -1;
}

static void assert_only_file_has(const char *expected)
{
    char text[64];
    glob_t found;
    assert_true(file_read_text(AT_FDCWD, "d/a", 0, text, sizeof text));
    assert_string_equal(text, expected);
    assert_int_equal(glob("d/*", 0, nullptr, &found), 0);
    assert_int_equal(found.gl_pathc, 1);
    globfree(&found);
}

static void reads_stop_at_the_limit_or_the_end(void **)
{
    static const char *const expected[] = {"", "o", "ol", "old", "old"};
    for (size_t max = 0; max < 5; max++) {
        char text[8];
        struct buffer all = {};
        AUTO_CLOSE int fd = file_in_memory("test", TEXT("old"));
        assert_int_equal(file_read_at(fd, text, max, 0), strlen(expected[max]));
        assert_true(file_read_text(AT_FDCWD, "d/a", 0, text, max + 1));
        assert_string_equal(text, expected[max]);
        assert_true(file_read_all(fd, max, &all));
        assert_int_equal(all.size, strlen(expected[max]));
        assert_string_equal((const char *)all.data, expected[max]);
        buffer_close(&all);
    }
}

static void short_reads_are_continued(void **)
{
    int ends[2];
    char text[3] = "";
    struct buffer all = {};
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends), 0);
    AUTO_CLOSE int fd = ends[0];
    for (const char *at = "abcd"; *at != '\0'; at++) {
        assert_true(file_write(ends[1], bytes_of(at, 1)));
    }
    (void)close(ends[1]);
    assert_int_equal(file_read(fd, text, 2), 2);
    assert_true(status_is_ok(buffer_append(&all, text, 2)));
    assert_true(file_read_all(fd, SIZE_MAX, &all));
    assert_string_equal((const char *)all.data, "abcd");
    buffer_close(&all);
}

static void an_endless_file_ends_at_the_limit_or_without_memory(void **)
{
    enum { MAX = 200000 };
    AUTO_CLOSE int fd = open("/dev/zero", O_RDONLY | O_CLOEXEC);
    for (unsigned delay = 0, faults = 1; faults > 0; delay++) {
        struct buffer all = {};
        mem_fault(delay, 1);
        const int error = file_read_all(fd, MAX, &all) ? 0 : errno;
        faults = mem_fault_clear();
        assert_int_equal(error, faults > 0 ? ENOMEM : 0);
        assert_true(faults > 0 ? all.size < MAX : all.size == MAX);
        buffer_close(&all);
    }
}

static void a_regular_file_takes_one_allocation(void **)
{
    struct buffer all = {};
    AUTO_CLOSE int fd = file_in_memory("test", TEXT(""));
    assert_true(file_write_at(fd, TEXT("z"), (1 << 18) - 1));
    mem_fault(1, 1);
    assert_true(file_read_all(fd, SIZE_MAX, &all));
    assert_int_equal(mem_fault_clear(), 0);
    assert_int_equal(all.size, 1 << 18);
    buffer_close(&all);
}

static void a_range_is_whole_or_fails(void **)
{
    struct buffer part = {};
    AUTO_CLOSE int fd = file_in_memory("test", TEXT("old"));
    mem_fault(0, 1);
    assert_int_equal(file_range_read(fd, 1, 2, &part, "a", nullptr).code, STATUS_NOMEM);
    (void)mem_fault_clear();
    assert_int_equal(file_range_read(fd, 1, 2, &part, "a", nullptr).code, STATUS_OK);
    assert_true(bytes_equal(bytes_of(part.data, part.size), TEXT("ld")));
    assert_int_equal(file_range_read(fd, 1, 3, &part, "a", nullptr).code, STATUS_IO);
    buffer_close(&part);
}

static void a_symbolic_link_can_be_refused(void **)
{
    char text[8] = "x";
    struct file_draft d = {};
    assert_int_equal(symlink("a", "d/link"), 0);
    assert_false(file_read_text(AT_FDCWD, "d/link", O_NOFOLLOW, text, sizeof text));
    assert_int_equal(errno, ELOOP);
    assert_string_equal(text, "");
    assert_false(file_write_path(AT_FDCWD, "d/link", O_NOFOLLOW, 0, TEXT("new")));
    assert_false(file_draft_open(&d, AT_FDCWD, "d/b", "d/link", 0600));
    file_draft_close(&d);
    assert_int_equal(unlink("d/link"), 0);
    assert_only_file_has("old");
}

static void short_and_interrupted_writes_are_continued(void **)
{
    disk.stutters = true;
    assert_true(file_write_setting(AT_FDCWD, "d/a", "new"));
    assert_string_equal(disk.steps, "wwwwww");
    assert_only_file_has("new");
}

static void the_file_is_synced_before_the_rename_and_its_directory_after(void **)
{
    struct stat directory;
    assert_int_equal(file_replace("d/a", 0600, TEXT("new"), nullptr).code, STATUS_OK);
    assert_string_equal(disk.steps, "wfrd");
    assert_int_equal(stat("d", &directory), 0);
    assert_int_equal(disk.synced, directory.st_ino);
    assert_only_file_has("new");
}

static void the_mode_is_set_before_any_data(void **)
{
    const mode_t before = umask(0);
    assert_int_equal(file_replace("d/a", 0600, TEXT("new"), nullptr).code, STATUS_OK);
    assert_int_equal(disk.mode_at_write, 0600);
    (void)umask(077);
    assert_int_equal(file_replace("d/a", 0644, TEXT("new"), nullptr).code, STATUS_OK);
    assert_int_equal(disk.mode_at_write, 0644);
    (void)umask(before);
}

static void a_failed_step_leaves_one_whole_file(void **)
{
    for (const char *at = "wfrd"; *at != '\0'; at++) {
        struct errmsg msg;
        disk.failing = *at;
        assert_int_equal(file_replace("d/a", 0600, TEXT("new"), &msg).code, STATUS_LIMIT);
        assert_string_equal(msg.text, "write d/a: No space left on device");
        assert_only_file_has(*at == 'd' ? "new" : "old");
    }
}

static void only_a_directory_may_lack_support_for_syncs(void **)
{
    disk.error = EINVAL;
    disk.failing = 'f';
    assert_false(status_is_ok(file_replace("d/a", 0600, TEXT("new"), nullptr)));
    disk.failing = 'd';
    assert_int_equal(file_replace("d/a", 0600, TEXT("new"), nullptr).code, STATUS_OK);
    assert_only_file_has("new");
}

static void the_temporary_name_must_fit_in_a_path(void **)
{
    char path[PATH_MAX] = "d";
    const size_t longest = PATH_MAX - sizeof ".XXXXXX";
    memset(path + 1, '/', longest - 2);
    path[longest - 1] = 'a';
    assert_int_equal(file_replace(path, 0600, TEXT("new"), nullptr).code, STATUS_OK);
    path[longest] = 'a';
    assert_int_equal(file_replace(path, 0600, TEXT("new"), nullptr).code, STATUS_INVALID);
    assert_only_file_has("new");
}

static void an_unsynced_draft_only_writes_and_renames(void **)
{
    AUTO_CLOSE int dir = open("d", O_PATH | O_CLOEXEC);
    AUTO_DRAFT struct file_draft d = {};
    assert_true(file_draft_open(&d, dir, "a", "a.new", 0400));
    assert_int_equal(access("d/a.new", F_OK), 0);
    assert_true(file_draft_commit(&d, TEXT("new"), FILE_UNSYNCED));
    assert_string_equal(disk.steps, "wr");
    assert_int_equal(disk.mode_at_write, 0400);
    assert_only_file_has("new");
}

static void an_edited_configuration_is_synced_with_its_directory(void **)
{
    struct config_edit *edit = nullptr;
    struct errmsg msg = {""};
    assert_int_equal(unlink("d/a"), 0);
    assert_int_equal(config_edit_open(&edit, "d/a", &msg).code, STATUS_OK);
    assert_int_equal(config_edit_put(edit, "name", "x", &msg).code, STATUS_OK);
    assert_int_equal(config_edit_write(edit, &msg).code, STATUS_OK);
    config_edit_close(edit);
    assert_string_equal(disk.steps, "wfrd");
    assert_only_file_has("name: x\n");
}

static void saved_contexts_are_synced_with_their_directory(void **)
{
    const struct context_config none = {};
    assert_int_equal(context_config_save(&none, "d/a", nullptr).code, STATUS_OK);
    assert_string_equal(disk.steps, "wfrd");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(reads_stop_at_the_limit_or_the_end, reset),
        cmocka_unit_test_setup(short_reads_are_continued, reset),
        cmocka_unit_test_setup(an_endless_file_ends_at_the_limit_or_without_memory, reset),
        cmocka_unit_test_setup(a_regular_file_takes_one_allocation, reset),
        cmocka_unit_test_setup(a_range_is_whole_or_fails, reset),
        cmocka_unit_test_setup(a_symbolic_link_can_be_refused, reset),
        cmocka_unit_test_setup(short_and_interrupted_writes_are_continued, reset),
        cmocka_unit_test_setup(the_file_is_synced_before_the_rename_and_its_directory_after, reset),
        cmocka_unit_test_setup(the_mode_is_set_before_any_data, reset),
        cmocka_unit_test_setup(a_failed_step_leaves_one_whole_file, reset),
        cmocka_unit_test_setup(only_a_directory_may_lack_support_for_syncs, reset),
        cmocka_unit_test_setup(the_temporary_name_must_fit_in_a_path, reset),
        cmocka_unit_test_setup(an_unsynced_draft_only_writes_and_renames, reset),
        cmocka_unit_test_setup(an_edited_configuration_is_synced_with_its_directory, reset),
        cmocka_unit_test_setup(saved_contexts_are_synced_with_their_directory, reset),
    };
    return cmocka_run_group_tests(tests, enter, leave);
}
