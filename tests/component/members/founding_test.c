/* How a scheduler begins: what the founder of a cluster writes first, and its certificate. */
#include "common/dates.h"
#include "common/log.h"
#include "common/seal/wrap.h"
#include "proto/version.h"
#include "scheduler/server/base/server_internal.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cmocka.h>

constexpr uint64_t WAIT_NS = UINT64_C(20) * 1000 * 1000 * 1000;
constexpr uint64_t ROOM = UINT64_C(1) << 40;

static struct server_fixture fixture;
static struct test_certificate user;
static uint64_t free_bytes = ROOM;
static FILE *log_file;
static char log_text[64 << 10];

/* In the place of libc's. */
int statvfs(const char *, struct statvfs *out)
{
    *out = (struct statvfs){.f_frsize = 1, .f_bavail = free_bytes, .f_blocks = ROOM};
    return 0;
}

static unsigned refusals_left, transfers;
static uint64_t voter_behind;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(replica_propose_reserved) __real_replica_propose_reserved, __wrap_replica_propose_reserved;
typeof(replica_transfer) __wrap_replica_transfer;
typeof(versions_voter_below) __wrap_versions_voter_below;

struct status __wrap_replica_propose_reserved(struct replica *r, uint64_t ticket,
                                              struct bytes command)
{
    if (refusals_left == 0) {
        return __real_replica_propose_reserved(r, ticket, command);
    }
    refusals_left--;
    return status_of(STATUS_LIMIT);
}

void __wrap_replica_transfer(struct replica *, uint64_t id, replica_change_cb cb, void *data)
{
    assert_int_equal(id, voter_behind);
    transfers++;
    cb(data, status_of(STATUS_TIMEOUT), "it did not take over");
}

uint64_t __wrap_versions_voter_below(struct server *, uint32_t)
{
    return voter_behind;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* The folder is there, and nothing of it is used. */
static void prepare(struct server_fixture *f)
{
    char path[128];
    log_file = tmpfile();
    assert_non_null(log_file);
    log_open("test", LOG_LEVEL_DEBUG, LOG_FORMAT_KV, fileno(log_file));
    (void)snprintf(path, sizeof path, "%s/cluster.key", f->folder);
    assert_true(status_is_ok(cluster_key_create(path, nullptr)));
    assert_int_equal(setenv("CREDENTIALS_DIRECTORY", f->folder, 1), 0);
}

#define FOUNDER                                                                                    \
    "raft: {ballast: 0B, free_min: 192Mi}\n"                                                       \
    "peers:\n  - {id: s2, address: \"127.0.0.1:7402\"}\n"
#define FOUNDER_WITH_KEY "seal: {cluster_key: \"credential:cluster.key\"}\n" FOUNDER

static void open_founder(const char *config, void (*before)(struct server_fixture *f))
{
    fixture = (struct server_fixture){.request = 0};
    server_fixture_open(&fixture, config, before);
    test_certificate_for(&user, &fixture.net.ca, "skep://test/user/u");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user, nullptr);
    server_fixture_connect(&fixture, &fixture.net.client, "");
}

/* Fills log_text with the log so far. */
static const char *log_read(void)
{
    ssize_t size = pread(fileno(log_file), log_text, sizeof log_text - 1, 0);
    assert_true(size >= 0);
    log_text[size] = '\0';
    return log_text;
}

/* log_text is what it has logged. */
static void close_founder(void)
{
    assert_int_equal(server_fixture_close(&fixture), 0);
    test_certificate_close(&user);
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    assert_string_not_equal(log_read(), "");
    (void)fclose(log_file);
}

/* The first line of the log that has this text. */
static const char *logged(const char *text)
{
    const char *at = strstr(log_text, text);
    assert_non_null(at);
    while (at > log_text && at[-1] != '\n') {
        at--;
    }
    return at;
}

/* A setting as the leader tells it; "" when there is none, or no leader. */
static const char *setting(const char *key)
{
    struct end *client = &fixture.net.client;
    const struct message query = {.type = MESSAGE_QUERY,
                                  .request = ++fixture.request,
                                  .query = {.what = "settings", .name = ""}};
    static struct message m;
    server_fixture_send(client, &query);
    RUN_UNTIL(&fixture.net, server_fixture_last(&fixture, client, MESSAGE_RECORDS, &m) != nullptr &&
                                m.request == fixture.request);
    for (size_t i = 0; i < m.records.rows_count; i++) {
        const struct record *row = &m.records.rows[i];
        if (strcmp(row->fields[0].value, key) == 0) {
            return row->fields[1].value;
        }
    }
    return "";
}

/* The same once it is there. */
static const char *setting_wait(const char *key)
{
    const char *value = setting(key);
    for (uint64_t begun = uv_hrtime(); value[0] == '\0'; value = setting(key)) {
        assert_true(uv_hrtime() - begun < WAIT_NS);
    }
    return value;
}

static void the_version_comes_before_the_first_data_key(void **)
{
    open_founder(FOUNDER_WITH_KEY, prepare);
    (void)setting_wait("backup.since");
    close_founder();
    assert_true(logged("command=cluster_version") < logged("command=key_put"));
}

static void the_core_leads_only_after_the_migration(void **)
{
    open_founder(FOUNDER, prepare);
    RUN_UNTIL(&fixture.net, core_cluster_version(fixture.server->core) == VERSION_LATEST);
    close_founder();
    assert_true(logged("command=cluster_version") < logged("leader=true"));
}

static void a_refused_migration_is_proposed_again(void **)
{
    refusals_left = 2;
    open_founder(FOUNDER_WITH_KEY, prepare);
    (void)setting_wait("backup.since");
    close_founder();
    assert_int_equal(refusals_left, 0);
    assert_true(logged("cannot migrate the state") < logged("command=cluster_version"));
    assert_true(logged("command=cluster_version") < logged("leader=true"));
}

static void a_voter_that_cannot_read_the_migration_is_offered_the_leadership(void **)
{
    voter_behind = member_id_of("s1");
    open_founder(FOUNDER, prepare);
    RUN_UNTIL(&fixture.net, transfers >= 2);
    assert_false(core_is_leader(fixture.server->core));
    assert_int_equal(core_catalog(fixture.server->core)->index, 0);
    voter_behind = 0;
    (void)setting_wait("backup.since");
    close_founder();
}

/* Names of backups tell whole seconds: one of the same second is older, too. */
static void backups_of_a_cluster_before_are_older_than_the_founding(void **)
{
    char date[64];
    uint64_t since_ms = 0, leads_ms = 0;
    open_founder(FOUNDER_WITH_KEY, prepare);
    assert_true(status_is_ok(date_parse(setting_wait("backup.since"), &since_ms, nullptr)));
    close_founder();
    assert_int_equal(sscanf(logged("leader=true"), "time=%63s", date), 1);
    assert_true(status_is_ok(date_parse(date, &leads_ms, nullptr)));
    assert_true(since_ms > leads_ms);
}

/* The disk gets free space once the scheduler has logged this refusal. */
static void found_on_a_full_disk(const char *config, const char *refusal)
{
    free_bytes = UINT64_C(100) << 20;
    open_founder(config, prepare);
    RUN_UNTIL(&fixture.net, strstr(log_read(), refusal) != nullptr);
    assert_string_equal(setting("backup.since"), "");
    free_bytes = ROOM;
    (void)setting_wait("backup.since");
    close_founder();
}

/* With a cluster key the record waits for the first data key. Without one it is refused, and the
 * leader has to retry it. */
static void the_founding_is_recorded_once_the_disk_has_room(void **)
{
    found_on_a_full_disk(FOUNDER_WITH_KEY, "no new data key");
    found_on_a_full_disk(FOUNDER, "cannot record a time of backups");
}

static void expire(struct server_fixture *f)
{
    char data[128];
    struct test_certificate old;
    const struct test_certificate_spec spec = {
        .uri = "skep://test/scheduler/s2", .not_before_s = -7200, .not_after_s = -3600};
    prepare(f);
    test_certificate_open(&old, &f->net.ca, &spec);
    server_fixture_file(f, "cert.pem", old.pem);
    server_fixture_file(f, "key.pem", old.key_pem);
    test_certificate_close(&old);
    (void)snprintf(data, sizeof data, "%s/data", f->folder);
    assert_int_equal(mkdir(data, 0700), 0);
}

/* All schedulers were off for longer than their certificates live. */
static void one_with_the_authority_s_key_starts_with_an_old_certificate(void **)
{
    open_founder(FOUNDER_WITH_KEY, expire);
    (void)setting_wait("backup.since");
    close_founder();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_version_comes_before_the_first_data_key),
        cmocka_unit_test(the_core_leads_only_after_the_migration),
        cmocka_unit_test(a_refused_migration_is_proposed_again),
        cmocka_unit_test(a_voter_that_cannot_read_the_migration_is_offered_the_leadership),
        cmocka_unit_test(backups_of_a_cluster_before_are_older_than_the_founding),
        cmocka_unit_test(the_founding_is_recorded_once_the_disk_has_room),
        cmocka_unit_test(one_with_the_authority_s_key_starts_with_an_old_certificate),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
