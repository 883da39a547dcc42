/* Snapshots that are encoded while the loop goes on. */
#include "common/cleanup.h"
#include "common/log.h"
#include "scheduler/replica/replica_internal.h"
#include "tests/component/replica/cluster.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

/* Commands numbered enough that a snapshot is due; the first entries of a log are libraft's. */
enum { THRESHOLD = 64, TRAILING = 16, DUE = 2 * THRESHOLD };

static struct cluster *start(size_t count, struct gate *gate)
{
    struct cluster *c = malloc(sizeof *c);
    assert_non_null(c);
    cluster_open(c, count, count);
    c->config.snapshot_threshold = THRESHOLD;
    c->config.snapshot_trailing = TRAILING;
    for (size_t i = 0; i < count; i++) {
        c->nodes[i].gate = gate;
        node_start(&c->nodes[i]);
    }
    return c;
}

static void end(struct cluster *c, struct gate *gate)
{
    cluster_close(c);
    free(c);
    gate_close(gate);
}

static void commands_commit_while_a_snapshot_is_being_encoded(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(3, &gate);
    cluster_commit(c, DUE, 64, 8);
    struct node *leader = cluster_wait_leader(c);
    WAIT(c, is_pinned, leader->id);
    uint64_t pinned = leader->pinned_count;
    cluster_commit(c, 500, 64, 8);
    WAIT(c, all_agree, DUE + 500);
    assert_int_equal(gate_passed(&gate), 0); /* none has been encoded meanwhile */
    assert_int_equal(replica_status(leader->replica).snapshot_index, 0);
    assert_true(leader->applied_count >= pinned + 500);
    assert_int_equal(replica_status(leader->replica).snapshot_bytes, 0);
    gate_open(&gate, false);
    WAIT(c, has_snapshot, leader->id);
    assert_true(replica_status(leader->replica).snapshot_bytes > 0);
    end(c, &gate);
}

static void a_restart_from_such_a_snapshot_loses_nothing(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, is_pinned, 1);
    cluster_commit(c, 20, 64, 8);
    struct node *n = &c->nodes[0];
    gate_open(&gate, false);
    WAIT(c, has_snapshot, 1);
    uint64_t hash = n->applied_hash;
    node_stop(n);
    node_start(n);
    WAIT(c, all_agree, DUE + 20);
    assert_int_equal(n->applied_hash, hash);
    assert_int_equal(n->restores, 1);
    end(c, &gate);
}

static void closing_waits_for_a_snapshot_that_is_being_encoded(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, is_pinned, 1);
    node_stop(&c->nodes[0]);
    assert_int_equal(gate_passed(&gate), 1);
    assert_false(c->nodes[0].pinned);
    node_start(&c->nodes[0]);
    WAIT(c, all_agree, DUE);
    end(c, &gate);
}

static bool passed_at_least(struct cluster *c, uint64_t count)
{
    return gate_passed(c->nodes[0].gate) >= count && !c->nodes[0].pinned;
}

static bool commit_until_snapshot(struct cluster *c, uint64_t id)
{
    cluster_commit(c, 1, 64, 1);
    return has_snapshot(c, id);
}

static void a_snapshot_that_fails_is_taken_again(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    gate_open(&gate, true);
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, passed_at_least, 1);
    assert_int_equal(replica_status(c->nodes[0].replica).snapshot_index, 0);
    assert_false(c->nodes[0].fatal);
    gate_open(&gate, false);
    WAIT(c, commit_until_snapshot, 1);
    end(c, &gate);
}

static void repeated_failures_to_pin_are_logged_once(void **)
{
    static const char event[] = "cannot pin the state";
    char logged[8192] = "";
    AUTO_CLOSE int fd = memfd_create("log", MFD_CLOEXEC);
    log_open("test", LOG_LEVEL_WARN, LOG_FORMAT_JSON, fd);
    struct gate gate;
    gate_init(&gate);
    gate_open(&gate, false);
    struct cluster *c = start(1, &gate);
    c->nodes[0].pins_to_refuse = 2;
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, commit_until_snapshot, 1);
    end(c, &gate);
    log_open("test", LOG_LEVEL_INFO, LOG_FORMAT_JSON, STDERR_FILENO);
    assert_true(pread(fd, logged, sizeof logged - 1, 0) >= 0);
    const char *first = strstr(logged, event);
    assert_true(first != nullptr && strstr(first + 1, event) == nullptr);
}

static bool commit_until_passed(struct cluster *c, uint64_t count)
{
    cluster_commit(c, 1, 64, 1);
    return passed_at_least(c, count);
}

static bool commit_until_stored(struct cluster *c, uint64_t id)
{
    cluster_commit(c, 1, 64, 1);
    return replica_status(c->nodes[id - 1].replica).snapshot_index > 0;
}

static void one_for_its_age_that_fails_is_taken_again(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    struct replica *r = c->nodes[0].replica;
    r->pressure.threshold = UINT32_MAX; /* The number of entries is no reason. */
    r->pressure.age_ms_max = UINT32_MAX;
    raft_set_snapshot_threshold(&r->raft, UINT32_MAX);
    gate_open(&gate, true);
    r->pressure.due_ms = 0;
    WAIT(c, commit_until_passed, 1);
    assert_int_equal(replica_status(r).snapshot_index, 0);
    gate_open(&gate, false);
    WAIT(c, commit_until_stored, 1);
    end(c, &gate);
}

static bool takes_proposals(struct cluster *c, uint64_t id)
{
    return replica_refusal(c->nodes[id - 1].replica) == nullptr;
}

static bool is_fatal(struct cluster *c, uint64_t id)
{
    return c->nodes[id - 1].fatal;
}

/* Memory checkers see whether what was encoded is freed. */
static void what_encodes_when_the_replica_fails_is_dropped(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, is_pinned, 1);
    struct node *n = &c->nodes[0];
    guard_fail(&n->replica->guard, "write log", RAFT_IOERR);
    WAIT(c, is_fatal, 1);
    gate_open(&gate, false);
    WAIT(c, passed_at_least, 1);
    assert_int_equal(replica_status(n->replica).snapshot_index, 0);
    node_stop(n);
    n->fatal = false;
    node_start(n);
    WAIT(c, all_agree, DUE);
    end(c, &gate);
}

/* Nothing begins the next snapshot but another apply. */
static void a_log_too_long_is_refused_only_while_a_snapshot_is_under_way(void **)
{
    struct gate gate;
    gate_init(&gate);
    struct cluster *c = start(1, &gate);
    cluster_commit(c, DUE, 64, 8);
    WAIT(c, is_pinned, 1);
    struct node *n = &c->nodes[0];
    uint64_t ticket;
    pressure_applied(&n->replica->pressure, &n->replica->raft, PRESSURE_LOG_BYTES_MAX + 1);
    assert_int_equal(node_propose(n, DUE, 64, &ticket).code, STATUS_LIMIT);
    assert_non_null(replica_refusal(n->replica));
    gate_open(&gate, false);
    WAIT(c, has_snapshot, 1);
    WAIT(c, takes_proposals, 1);
    cluster_commit(c, 1, 64, 1);
    assert_true(n->replica->pressure.log_bytes < PRESSURE_LOG_BYTES_MAX); /* the next has begun */
    end(c, &gate);
}

/* ---- Age ---- */

/* A number that is in no file but for the command that carries it. */
#define MARKER UINT64_C(0x7e57ab1e0ddba11f)
enum { AGE_MS = 200 };

static bool file_holds_marker(int folder, const char *name)
{
    const uint64_t marker = MARKER;
    struct stat st;
    int fd = openat(folder, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false; /* removed or renamed meanwhile: the next look finds it */
    }
    assert_int_equal(fstat(fd, &st), 0);
    char *data = malloc((size_t)st.st_size + 1);
    assert_non_null(data);
    ssize_t size = S_ISREG(st.st_mode) ? read(fd, data, (size_t)st.st_size) : 0;
    assert_true(size >= 0);
    bool found = memmem(data, (size_t)size, &marker, sizeof marker) != nullptr;
    free(data);
    (void)close(fd);
    return found;
}

static bool log_holds_marker(const struct node *n)
{
    DIR *d = opendir(n->folder);
    assert_non_null(d);
    bool found = false;
    for (struct dirent *e = readdir(d); e != nullptr && !found; e = readdir(d)) {
        bool segment = strchr("0o", e->d_name[0]) != nullptr; /* NUMBER-NUMBER, open-NUMBER */
        found = segment && file_holds_marker(dirfd(d), e->d_name);
    }
    (void)closedir(d);
    return found;
}

static bool have_encoded(struct cluster *c, uint64_t count)
{
    for (size_t i = 0; i < c->count; i++) {
        if (c->nodes[i].snapshots < count) {
            return false;
        }
    }
    return true;
}

static struct cluster *start_quiet(size_t count)
{
    struct cluster *c = malloc(sizeof *c);
    assert_non_null(c);
    cluster_open(c, count, count);
    c->config.snapshot_age_ms = AGE_MS;
    for (size_t i = 0; i < count; i++) {
        node_start(&c->nodes[i]);
    }
    return c;
}

static uint64_t most_snapshots(const struct cluster *c)
{
    uint64_t most = 0;
    for (size_t i = 0; i < c->count; i++) {
        most = c->nodes[i].snapshots > most ? c->nodes[i].snapshots : most;
    }
    return most;
}

/* One snapshot may be under way when the command comes; the next closes the command's segment, and
 * the two after it may keep and must remove that. The last one counted need not be stored yet. */
static void an_entry_leaves_all_disks_though_nothing_follows(void **)
{
    struct cluster *c = start_quiet(3);
    uint64_t ticket;
    struct node *leader = cluster_wait_leader(c);
    uint64_t at_proposal[3];
    for (size_t i = 0; i < c->count; i++) {
        at_proposal[i] = c->nodes[i].snapshots;
    }
    assert_true(status_is_ok(node_propose(leader, MARKER, 64, &ticket)));
    WAIT(c, all_agree, 1);
    for (size_t i = 0; i < c->count; i++) {
        /* While one replica lags, the snapshots of the others may already remove the entry. */
        assert_true(log_holds_marker(&c->nodes[i]) || c->nodes[i].snapshots >= at_proposal[i] + 2);
    }
    const uint64_t before = most_snapshots(c);
    WAIT(c, have_encoded, before + 5);
    for (size_t i = 0; i < c->count; i++) {
        assert_false(log_holds_marker(&c->nodes[i]));
    }
    for (size_t i = 0; i < c->count; i++) {
        node_stop(&c->nodes[i]);
    }
    for (size_t i = 0; i < c->count; i++) {
        node_start(&c->nodes[i]);
    }
    WAIT(c, all_agree, 1);
    cluster_end(c);
}

static void make_old(const struct node *n)
{
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT},
                                      {.tv_sec = time(nullptr) - 2 * 3600}};
    char segment[2 * CLUSTER_PATH_BYTES_MAX];
    node_find_file(n, "0", segment);
    assert_int_equal(utimensat(AT_FDCWD, segment, times, 0), 0);
}

static void a_restart_makes_the_log_no_younger(void **)
{
    struct cluster *c = cluster_begin(1, 1);
    struct node *n = &c->nodes[0];
    cluster_commit(c, 2, 64, 1);
    node_stop(n);
    node_start(n);
    cluster_commit(c, 1, 64, 1);
    assert_int_equal(n->snapshots, 0);
    assert_false(n->pinned);
    node_stop(n);
    make_old(n);
    node_start(n);
    WAIT(c, has_snapshot, 1);
    cluster_end(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commands_commit_while_a_snapshot_is_being_encoded),
        cmocka_unit_test(a_restart_from_such_a_snapshot_loses_nothing),
        cmocka_unit_test(closing_waits_for_a_snapshot_that_is_being_encoded),
        cmocka_unit_test(a_snapshot_that_fails_is_taken_again),
        cmocka_unit_test(repeated_failures_to_pin_are_logged_once),
        cmocka_unit_test(one_for_its_age_that_fails_is_taken_again),
        cmocka_unit_test(a_log_too_long_is_refused_only_while_a_snapshot_is_under_way),
        cmocka_unit_test(what_encodes_when_the_replica_fails_is_dropped),
        cmocka_unit_test(an_entry_leaves_all_disks_though_nothing_follows),
        cmocka_unit_test(a_restart_makes_the_log_no_younger),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
