/* Lines of logs go in time, whether their instance lives or not. */
#include "agent/cell/common/logring.h"
#include "agent/instance/instance_files.h"
#include "agent/instance/log_ages.h"
#include "common/clock.h"
#include "common/ids.h"
#include "tests/unit/config/folder.h"

#define HOUR_MS UINT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

struct fixture {
    struct folder f;
    struct log_ages ages;
    char path[PATH_BYTES];
    struct logring writer;
};

static int setup(void **state)
{
    static struct fixture x;
    x = (struct fixture){.ages = {.keep_ms = 7 * DAY_MS, .now_ms = clock_unix_ms(clock_real())}};
    folder_open(&x.f);
    folder_put(&x.f, "instances");
    folder_put(&x.f, "ended");
    x.ages.data = x.f.path;
    *state = &x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;
    logring_close(&x->writer);
    folder_close(&x->f);
    return 0;
}

static const struct logring_seal seal = {.key = "key", .note = "note"};

/* Of an instance that began 100 days ago. */
static void log_begin(struct fixture *x, bool ended, bool sealed)
{
    char id[ID_STRING_BYTES], name[64];
    id_format(id_make(x->ages.now_ms - 100 * DAY_MS, 1, sealed), INSTANCE_PREFIX, id);
    (void)snprintf(name, sizeof name, "instances/%s", id);
    if (!ended) {
        folder_put(&x->f, name);
    }
    (void)snprintf(name, sizeof name, "%s/%s%s", ended ? "ended" : "instances", id,
                   ended ? ".log" : "/log");
    logring_close(&x->writer);
    assert_true(status_is_ok(logring_create(&x->writer, AT_FDCWD, folder_path(&x->f, name, x->path),
                                            LOGRING_BYTES_MIN, sealed ? &seal : nullptr, nullptr)));
}

static void line_put(struct fixture *x, const char *line, uint64_t age_ms)
{
    const struct logring_mark mark = {x->writer.end, x->ages.now_ms - age_ms};
    x->writer.marked_ms = 0;
    logring_write(&x->writer, bytes_of(line, strlen(line)));
    off_t at = (off_t)((x->writer.marks - 1) * sizeof mark);
    assert_int_equal(pwrite(x->writer.times_fd, &mark, sizeof mark, at), sizeof mark);
}

static void expect_log(const struct fixture *x, const char *text, uint64_t missed_bytes)
{
    struct logring r;
    struct buffer out = {};
    uint64_t offset = 0, missed = 0;
    assert_true(status_is_ok(logring_open(&r, x->path, nullptr)));
    assert_true(!logring_is_locked(&r) || status_is_ok(logring_unlock(&r, seal.key)));
    assert_true(status_is_ok(logring_read(&r, &offset, LOGRING_BYTES_MIN, &out, &missed)));
    assert_true(status_is_ok(buffer_append(&out, "", 1)));
    assert_string_equal((const char *)out.data, text);
    assert_int_equal(missed, missed_bytes);
    buffer_close(&out);
    logring_close(&r);
}

static bool file_has(const struct fixture *x, const char *text)
{
    char all[2 * LOGRING_BYTES_MIN];
    ssize_t size = pread(x->writer.fd, all, sizeof all, 0);
    assert_true(size > 0);
    return memmem(all, (size_t)size, text, strlen(text)) != nullptr;
}

static struct finding survey(const struct fixture *x)
{
    struct finding f = {.kind = "logs"};
    log_ages_survey(&x->ages, &f);
    assert_string_equal(f.error, "");
    return f;
}

static void old_lines_go_while_the_instance_writes_on(void **state)
{
    struct fixture *x = *state;
    log_begin(x, false, false);
    line_put(x, "old\n", 166 * HOUR_MS + 1);
    line_put(x, "young\n", 166 * HOUR_MS);
    assert_int_equal(survey(x).age_ms, 166 * HOUR_MS + 1);
    log_ages_trim(&x->ages);
    assert_false(file_has(x, "old"));
    line_put(x, "new\n", 0);
    expect_log(x, "young\nnew\n", 4);
    const struct finding f = survey(x);
    assert_int_equal(f.age_ms, 166 * HOUR_MS);
    assert_string_equal(f.oldest, x->path);
}

static void erasing_goes_round_the_end_of_the_ring(void **state)
{
    struct fixture *x = *state;
    char filler[LOGRING_BYTES_MIN - 2] = "";
    memset(filler, '.', sizeof filler - 1);
    log_begin(x, false, false);
    line_put(x, filler, 9 * DAY_MS);
    line_put(x, "patient\n", 8 * DAY_MS);
    line_put(x, "young\n", 0);
    log_ages_trim(&x->ages);
    assert_false(file_has(x, "pat") || file_has(x, "ient") || file_has(x, ".."));
    expect_log(x, "young\n", sizeof filler - 1 + 8);
}

static void logs_keep_lengthens_plain_logs_unless_the_cluster_has_a_limit(void **state)
{
    struct fixture *x = *state;
    x->ages.keep_ms = 30 * DAY_MS;
    log_begin(x, true, true);
    line_put(x, "sealed\n", 8 * DAY_MS);
    log_ages_trim(&x->ages);
    expect_log(x, "", 7);
    log_begin(x, true, false);
    line_put(x, "plain\n", 8 * DAY_MS);
    log_ages_trim(&x->ages);
    expect_log(x, "plain\n", 0);
    assert_int_equal(survey(x).limit_ms, 30 * DAY_MS);
    x->ages.retention_ms = 7 * DAY_MS;
    log_ages_trim(&x->ages);
    expect_log(x, "", 6);
    assert_int_equal(survey(x).count, 0);
}

static void an_ended_log_keeps_the_time_of_its_end(void **state)
{
    struct fixture *x = *state;
    const time_t ended_s = (time_t)((x->ages.now_ms - DAY_MS) / 1000);
    const struct timespec ended[2] = {{.tv_sec = ended_s}, {.tv_sec = ended_s}};
    struct stat st;
    log_begin(x, true, false);
    line_put(x, "old\n", 8 * DAY_MS);
    assert_int_equal(futimens(x->writer.fd, ended), 0);
    log_ages_trim(&x->ages);
    assert_false(file_has(x, "old"));
    assert_int_equal(stat(x->path, &st), 0);
    assert_int_equal(st.st_mtim.tv_sec, ended_s);
}

static void lines_without_a_time_are_as_old_as_their_instance(void **state)
{
    struct fixture *x = *state;
    log_begin(x, false, false);
    line_put(x, "when?\n", 0);
    assert_int_equal(ftruncate(x->writer.times_fd, 0), 0);
    assert_int_equal(survey(x).age_ms, 100 * DAY_MS);
    log_ages_trim(&x->ages);
    expect_log(x, "", 6);
}

static void a_marker_is_a_log_and_goes_as_one(void **state)
{
    struct fixture *x = *state;
    assert_true(status_is_ok(log_ages_mark(&x->ages, "a marker", nullptr)));
    const struct finding f = survey(x);
    (void)snprintf(x->path, sizeof x->path, "%s", f.oldest);
    expect_log(x, "a marker\n", 0);
    x->ages.now_ms += 7 * DAY_MS;
    log_ages_trim(&x->ages);
    assert_int_equal(rmdir(folder_path(&x->f, "ended", x->path)), 0); /* it is empty */
}

static void the_log_of_a_check_cell_is_not_unencrypted_user_data(void **state)
{
    struct fixture *x = *state;
    struct instance_meta meta = {
        .instance = id_make(1, 0, 1), .function = {INSTANCE_CHECK_NAME}, .concurrency = 1};
    log_begin(x, false, false);
    assert_int_equal(log_ages_count_plain(x->f.path), 1);
    *strrchr(x->path, '/') = '\0';
    assert_true(status_is_ok(instance_meta_write(x->path, &meta, nullptr)));
    assert_int_equal(log_ages_count_plain(x->f.path), 0);
    memset(&meta.revision, 1, sizeof meta.revision); /* a user's function of the same name */
    assert_true(status_is_ok(instance_meta_write(x->path, &meta, nullptr)));
    assert_int_equal(log_ages_count_plain(x->f.path), 1);
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(old_lines_go_while_the_instance_writes_on),
        T(erasing_goes_round_the_end_of_the_ring),
        T(logs_keep_lengthens_plain_logs_unless_the_cluster_has_a_limit),
        T(an_ended_log_keeps_the_time_of_its_end),
        T(lines_without_a_time_are_as_old_as_their_instance),
        T(a_marker_is_a_log_and_goes_as_one),
        T(the_log_of_a_check_cell_is_not_unencrypted_user_data),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
