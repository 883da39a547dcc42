/* What logs are sealed under: the cluster's secrets, or the node's own where the cluster has none.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/log_keys.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static char folder[64];
static struct log_keys *keys;
static struct errmsg msg;

static uint8_t texts[3][32] = {"the first data key's", "the second one's", "the third one's"};
static struct agent_secret secrets[] = {
    {.id = "cluster-3", .key = {texts[2], 32}},
    {.id = "cluster-2", .key = {texts[1], 32}},
    {.id = "cluster-1", .key = {texts[0], 32}},
};
/* As after the first data key, and after a rotation. */
static const struct agent_secrets first = {.secrets = &secrets[2], .secrets_count = 1};
static const struct agent_secrets rotated = {.secrets = &secrets[1], .secrets_count = 2};
static const struct agent_secrets forgotten = {.secrets = &secrets[0], .secrets_count = 1};
static const struct agent_secrets none = {.secrets_count = 0};

/* As after a restart of the agent. */
static void reopen(void)
{
    log_keys_close(keys);
    keys = nullptr;
    msg.text[0] = '\0';
    assert_true(status_is_ok(log_keys_open(&keys, folder, &msg)));
}

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/tmp/skep-log-keys-XXXXXX");
    assert_non_null(mkdtemp(folder));
    reopen();
    return 0;
}

static int teardown(void **)
{
    log_keys_close(keys);
    keys = nullptr;
    return !status_is_ok(package_remove(folder, nullptr));
}

/* A log that says its name, sealed under the newest secret. */
static void log_write(const char *name)
{
    struct logring_seal seal;
    struct logring ring;
    assert_true(status_is_ok(log_keys_make(keys, &seal, &msg)));
    int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(status_is_ok(logring_create(&ring, fd, name, LOGRING_BYTES_MIN, &seal, &msg)));
    logring_write(&ring, bytes_of(name, strlen(name)));
    logring_close(&ring);
    assert_int_equal(close(fd), 0);
}

static enum status_code log_read(const char *name)
{
    char path[128];
    struct logring ring;
    struct buffer text = {};
    uint64_t offset = 0;
    uint64_t missed = 0;
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    assert_true(status_is_ok(logring_open(&ring, path, &msg)));
    struct status s = log_keys_unlock(keys, &ring, &msg);
    if (status_is_ok(s)) {
        assert_true(status_is_ok(logring_read(&ring, &offset, 100, &text, &missed)));
        assert_int_equal(text.size, strlen(name));
        assert_memory_equal(text.data, name, text.size);
    }
    buffer_close(&text);
    logring_close(&ring);
    return s.code;
}

static void take(const struct agent_secrets *m)
{
    assert_true(status_is_ok(log_keys_take(keys, m, &msg)));
}

static void no_log_is_sealed_before_the_leader_was_heard(void **)
{
    struct logring_seal seal;
    assert_int_equal(log_keys_make(keys, &seal, &msg).code, STATUS_UNAVAILABLE);
    assert_non_null(strstr(msg.text, "no scheduler has sent"));
    take(&first);
    assert_true(status_is_ok(log_keys_make(keys, &seal, &msg)));
}

static void a_later_agent_reads_once_it_has_the_secret(void **)
{
    take(&first);
    log_write("kept");
    assert_int_equal(log_read("kept"), STATUS_OK);
    reopen();
    assert_int_equal(log_read("kept"), STATUS_UNAVAILABLE);
    assert_non_null(strstr(msg.text, "the log is encrypted"));
    take(&first);
    assert_int_equal(log_read("kept"), STATUS_OK);
}

static void logs_open_after_a_rotation(void **)
{
    take(&first);
    log_write("older");
    take(&rotated);
    log_write("newer");
    assert_int_equal(log_read("older"), STATUS_OK);
    assert_int_equal(log_read("newer"), STATUS_OK);
    take(&first); /* The newer one was not sealed under the old secret. */
    assert_int_equal(log_read("newer"), STATUS_NOT_FOUND);
    take(&forgotten);
    assert_int_equal(log_read("older"), STATUS_NOT_FOUND);
    assert_non_null(strstr(msg.text, "the cluster no longer has"));
}

static void without_a_cluster_key_the_node_has_its_own(void **)
{
    struct stat st;
    char path[128];
    take(&none);
    log_write("own");
    (void)snprintf(path, sizeof path, "%s/logs.key", folder);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    reopen();
    assert_int_equal(log_read("own"), STATUS_OK);
    take(&none);
    log_write("again");
    take(&first); /* The cluster has got a key since. */
    assert_int_equal(log_read("own"), STATUS_OK);
    log_write("clusters");
    reopen();
    assert_int_equal(log_read("again"), STATUS_OK);
    assert_int_equal(log_read("clusters"), STATUS_UNAVAILABLE);
}

static void a_note_that_was_changed_opens_nothing(void **)
{
    char path[128];
    take(&first);
    log_write("changed");
    (void)snprintf(path, sizeof path, "%s/changed", folder);
    int fd = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(pwrite(fd, "x", 1, 100), 1);
    assert_int_equal(close(fd), 0);
    assert_int_equal(log_read("changed"), STATUS_CORRUPT);
}

static void what_is_no_secret_changes_nothing(void **)
{
    struct agent_secret small = {.id = "cluster-1", .key = {texts[0], 31}};
    const struct agent_secrets bad = {.secrets = &small, .secrets_count = 1};
    char path[128];
    take(&first);
    log_write("kept");
    assert_int_equal(log_keys_take(keys, &bad, &msg).code, STATUS_INVALID);
    assert_int_equal(log_read("kept"), STATUS_OK);
    (void)snprintf(path, sizeof path, "%s/logs.key", folder);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(close(fd), 0);
    assert_int_equal(log_keys_take(keys, &none, &msg).code, STATUS_CORRUPT);
    assert_int_equal(log_read("kept"), STATUS_OK);
    assert_int_equal(chmod(path, 0644), 0);
    assert_int_equal(log_keys_take(keys, &none, &msg).code, STATUS_DENIED);
}

static void a_log_outlives_more_rotations_than_the_leader_sends_secrets(void **)
{
    enum { ROTATIONS = 20, SENT_MAX = 8 };
    static uint8_t bytes[ROTATIONS][32];
    struct agent_secret all[ROTATIONS];
    char path[128];
    (void)snprintf(path, sizeof path, "%s/kept", folder);
    for (size_t n = 1; n <= ROTATIONS; n++) {
        struct logring ring;
        bytes[n - 1][0] = (uint8_t)n;
        all[ROTATIONS - n] = (struct agent_secret){.id = "", .key = {bytes[n - 1], 32}};
        take(&(struct agent_secrets){&all[ROTATIONS - n], n < SENT_MAX ? n : SENT_MAX});
        if (n == 1) {
            log_write("kept");
        }
        assert_int_equal(log_keys_are_aging(keys), n > SENT_MAX / 2);
        assert_int_equal(logring_open(&ring, path, &msg).code, STATUS_OK);
        assert_int_equal(log_keys_rewrap(keys, &ring, path, &msg).code, STATUS_OK);
        logring_close(&ring);
        assert_int_equal(log_read("kept"), STATUS_OK);
    }
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(no_log_is_sealed_before_the_leader_was_heard),
        T(a_later_agent_reads_once_it_has_the_secret),
        T(logs_open_after_a_rotation),
        T(a_log_outlives_more_rotations_than_the_leader_sends_secrets),
        T(without_a_cluster_key_the_node_has_its_own),
        T(a_note_that_was_changed_opens_nothing),
        T(what_is_no_secret_changes_nothing),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
