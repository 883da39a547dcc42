#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/remote/roll_mark.h"
#include "cli/remote/up_plan.h"
#include "cli/remote/upgrade_plan.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ROW(...)                                                                                   \
    {.fields = (struct pair[]){__VA_ARGS__},                                                       \
     .fields_count = sizeof((struct pair[]){__VA_ARGS__}) / sizeof(struct pair)}
#define F(k, v) {.key = (k), .value = (v)}
#define RECORDS(array) {.rows = (array), .rows_count = countof(array)}

enum { CA = 11, OTHER_CA = 12 };

static struct remote_hosts hosts;
static struct errmsg msg;
static struct package_set packages = {.version = "0.1.0+2", .architecture = "amd64", .present = 7};

static int hosts_free(void **)
{
    remote_hosts_close(&hosts);
    return 0;
}

static struct remote_host *host(const char *name)
{
    struct remote_host *h = remote_hosts_find(&hosts, name);
    assert_non_null(h);
    return h;
}

/* Examined hosts without Skep. */
static void hosts_add(const char *list, size_t role)
{
    assert_true(status_is_ok(remote_hosts_parse(&hosts, list, ROLE_BIT(role), nullptr, &msg)));
    for (size_t i = 0; i < hosts.count; i++) {
        struct remote_host *h = remote_host_of(hosts.items[i]);
        h->examined = h->facts.systemd = true;
        h->facts.free_kib = 1 << 20;
        (void)snprintf(h->facts.architecture, FACT_BYTES, "amd64");
        (void)snprintf(h->facts.identity, FACT_BYTES, "%s", h->name);
    }
}

static void configure(const char *name, size_t role, const char *version)
{
    struct host_facts *f = &host(name)->facts;
    f->roles[role] = (struct role_facts){.cluster = "prod", .ca = CA, .active = true};
    (void)snprintf(f->roles[role].name, FACT_BYTES, "%s", name);
    (void)snprintf(f->installed[PACKAGE_CLI], FACT_BYTES, "%s", version);
    (void)snprintf(f->installed[role == HOST_AGENT ? PACKAGE_AGENT : PACKAGE_SCHEDULER], FACT_BYTES,
                   "%s", version);
    f->has_log |= role == HOST_SCHEDULER;
}

static void refused(struct status s, const char *words)
{
    if (status_is_ok(s) || strstr(msg.text, words) == nullptr) {
        fail_msg("expected \"%s\", got %s: %s", words, status_name(s.code), msg.text);
    }
}

/* ---- ssh ---- */

static void a_script_gets_its_arguments_as_they_are(void **)
{
    const char *word = "a b'c\"d $(exit 1) `exit 1` \\ \\' * ;\n#~";
    struct buffer command = {}, line = {};
    struct child c = {.pid = 0};
    ssh_command("printf '[%s]' \"$@\"", (const char *[]){word, "", "-n", nullptr}, &command);
    /* The function stands for the outer shell, which would call sudo. */
    assert_true(status_is_ok(buffer_printf(&line, "sh() { shift 4; command sh \"$@\"; }; %s%c",
                                           (const char *)command.data, '\0')));
    assert_true(status_is_ok(
        child_run(&c, (const char *[]){"sh", "-c", (const char *)line.data, nullptr}, -1, &msg)));
    char expected[128];
    (void)snprintf(expected, sizeof expected, "[%s][][-n]", word);
    assert_string_equal((const char *)c.text.data, expected);
    child_close(&c);
    buffer_close(&command);
    buffer_close(&line);
}

static void a_child_that_writes_without_end_is_killed(void **)
{
    struct child c = {.pid = 0};
    refused(child_run(&c, (const char *[]){"yes", nullptr}, -1, &msg), "signal 9");
    assert_int_equal(c.text.size, CHILD_OUTPUT_BYTES_MAX);
    child_close(&c);
}

static void lists_give_names_and_destinations(void **)
{
    assert_true(status_is_ok(
        remote_hosts_parse(&hosts, "H1.Example,root@h2,s3=10.0.0.3,fd00::4", 1, "admin", &msg)));
    assert_string_equal(host("h1.example")->destination, "admin@H1.Example");
    assert_string_equal(host("h2")->destination, "root@h2");
    assert_string_equal(host("s3")->destination, "admin@10.0.0.3");
    assert_string_equal(host("fd00--4")->destination, "admin@fd00::4");
    assert_true(status_is_ok(remote_hosts_parse(&hosts, "s3", 2, nullptr, &msg)));
    assert_int_equal(host("s3")->roles, 3);
    refused(remote_hosts_parse(&hosts, "s3=h9", 4, nullptr, &msg), "is given as");
    refused(remote_hosts_parse(&hosts, "h9", 4, "-oX=y", &msg), "not an ssh destination");
    const char *const bad[] = {"", "-x", "a@-x", "@a", "a@", "a b", "a`b`", "a%h", "x=", "a\nb"};
    for (size_t i = 0; i < countof(bad); i++) {
        refused(remote_hosts_parse(&hosts, bad[i], 4, nullptr, &msg), "not an ssh destination");
    }
}

static void facts_count_only_when_whole(void **)
{
    struct host_facts f;
    refused(host_facts_parse("systemd=1\nskep=1.0\n", &f, &msg), "incomplete");
    assert_true(status_is_ok(host_facts_parse(
        "noise\nlistens=1CE8\nskep-agent=1.0\nagent.name=n1\nagent.ca=AB CD\nend=1\n", &f, &msg)));
    assert_true(f.roles[HOST_SCHEDULER].port_in_use && !f.roles[HOST_AGENT].port_in_use);
    assert_string_equal(f.installed[PACKAGE_AGENT], "1.0");
    assert_string_equal(f.installed[PACKAGE_CLI], "");
    assert_string_equal(f.roles[HOST_AGENT].name, "n1");
    assert_int_equal(f.roles[HOST_AGENT].ca, host_facts_ca("AB\nCD\n", 6));
}

/* ---- The rolling loop ---- */

static char trace[32];

/* b fails at once, and the others need a second call. */
static enum step_result step_trace(void *, struct rolling_item *item)
{
    trace[strlen(trace)] = item->name[0];
    enum step_result result = item->name[0] == 'b' ? STEP_FAILED
                              : item->started      ? STEP_DONE
                                                   : STEP_WAIT;
    item->started = true;
    return result;
}

static void a_failure_lets_its_batch_finish_and_begins_no_other(void **)
{
    const struct rolling_step steps[] = {{step_trace, STEP_NO_LIMIT}, {nullptr, 0}};
    hosts_add("a,b,c,d", HOST_AGENT);
    assert_false(rolling_run(&(struct rolling){.steps = steps, .batch = 3}, hosts.items, 4));
    assert_string_equal(trace, "abcac");
    assert_int_equal(host("c")->item.state, ROLLING_DONE);
    assert_int_equal(host("d")->item.state, ROLLING_NOT_BEGUN);
}

static void a_share_is_at_least_one_and_at_most_a_batch(void **)
{
    const struct {
        const char *text;
        size_t count, share;
    } good[] = {{"10%", 5, 1}, {"10%", 59, 5}, {"3", 1, 3}, {"100%", 257, ROLLING_BATCH_MAX}};
    size_t share = 0;
    for (size_t i = 0; i < countof(good); i++) {
        assert_true(
            status_is_ok(rolling_share_parse("--x", good[i].text, good[i].count, &share, &msg)));
        assert_int_equal(share, good[i].share);
    }
    const char *const bad[] = {"", "0", "0%", "101%", "-1", "1.5", "%", "1%%", "99999999999"};
    for (size_t i = 0; i < countof(bad); i++) {
        refused(rolling_share_parse("--x", bad[i], 10, &share, &msg), "--x");
    }
}

static void a_mark_keeps_the_hold_and_whole_characters(void **)
{
    struct roll_mark mark = {.roll = 0xbeef, .hold = ROLL_HOLD_DRAINED}, read;
    char reason[ROLL_REASON_BYTES];
    for (size_t i = 0; i + 2 < sizeof mark.text; i += 2) {
        memcpy(mark.text + i, "\xc3\xa4", 2);
    }
    roll_mark_format(&mark, reason);
    assert_true(roll_mark_parse(reason, &read));
    assert_true(read.roll == mark.roll && read.hold == mark.hold);
    assert_true(strlen(read.text) > 200 && strlen(read.text) % 2 == 0);
    assert_false(roll_mark_parse("node roll tomorrow: ask Bob", &read));
    mark = (struct roll_mark){.gpus = {.known = true, .healthy = 7, .usable = 49, .unhealthy = 1},
                              .text = " [x]"};
    roll_mark_format(&mark, reason);
    assert_true(roll_mark_parse(reason, &read));
    assert_true(read.gpus.known && read.gpus.healthy == 7 && read.gpus.usable == 49 &&
                read.gpus.unhealthy == 1);
    assert_string_equal(read.text, mark.text);
}

/* ---- up ---- */

static void up_bootstraps_only_without_any_trace_of_a_cluster(void **)
{
    struct up_known k = {.cluster = "prod", .recovery_path = "prod.recovery"};
    struct up_plan plan;
    hosts_add("h1,h2", HOST_SCHEDULER);
    hosts_add("n1", HOST_AGENT);
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_true(plan.start == UP_BOOTSTRAP && plan.first == host("h1"));
    k.context_ca = CA;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "the context prod exists");
    k.context_ca = 0;
    k.recovery_ca = CA;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "prod.recovery belongs to a cluster");
    k.recovery_ca = 0;
    configure("n1", HOST_AGENT, "1");
    refused(up_plan_start(&hosts, &k, &plan, &msg), "n1 has joined a cluster");
    k.restore = true;
    k.recovery_ca = k.context_ca = CA;
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_true(plan.start == UP_BOOTSTRAP && plan.ca == CA);
}

static void up_finds_the_cluster_behind_a_new_first_host(void **)
{
    struct up_known k = {.cluster = "prod", .recovery_path = "prod.recovery"};
    struct up_plan plan;
    hosts_add("new,h2", HOST_SCHEDULER);
    configure("h2", HOST_SCHEDULER, "1");
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_true(plan.start == UP_RECONNECT && plan.first == host("h2"));
    k.recovery_ca = OTHER_CA;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "another cluster");
    k.recovery_ca = k.context_ca = CA;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "no leader answers");
    k.restore = true;
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_int_equal(plan.start, UP_RECONNECT);
}

static void up_repeats_an_interrupted_bootstrap_on_its_host(void **)
{
    const struct up_known k = {.cluster = "prod", .recovery_path = "prod.recovery"};
    struct up_plan plan;
    hosts_add("h1,h2", HOST_SCHEDULER);
    configure("h2", HOST_SCHEDULER, "1");
    host("h2")->facts.has_log = false;
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_true(plan.start == UP_BOOTSTRAP && plan.first == host("h2"));
    configure("h1", HOST_SCHEDULER, "1");
    host("h1")->facts.has_log = false;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "--restore");
}

static void up_refuses_hosts_that_cannot_take_their_roles(void **)
{
    struct record members[] = {ROW(F("name", "h1"), F("role", "voter"), F("connected", "true")),
                               ROW(F("name", "h2"), F("role", "voter"), F("connected", "false"))};
    const struct records listed = RECORDS(members), none = {.rows_count = 0};
    const struct up_known k = {.cluster = "prod", .members = &listed, .nodes = &none};
    const struct up_plan plan = {.start = UP_EXISTS, .ca = CA};
    hosts_add("h1,h2,h3", HOST_SCHEDULER);
    configure("h1", HOST_SCHEDULER, "0.1.0+1");
    assert_true(status_is_ok(up_plan_host(host("h1"), &plan, &k, &packages, &msg)));
    assert_string_equal(host("h1")->action, "none (see skep cluster upgrade)");
    hosts_add("h1", HOST_AGENT);
    refused(up_plan_host(host("h1"), &plan, &k, &packages, &msg), "runs another build");
    configure("h1", HOST_SCHEDULER, packages.version);
    assert_int_equal(up_plan_packages(host("h1"), packages.version), PACKAGE_BIT(PACKAGE_AGENT));
    host("h1")->facts.roles[HOST_SCHEDULER].ca = OTHER_CA;
    refused(up_plan_host(host("h1"), &plan, &k, &packages, &msg), "another cluster");
    refused(up_plan_host(host("h2"), &plan, &k, &packages, &msg), "skep cluster remove h2");
    host("h3")->clock_ahead_s = -61;
    refused(up_plan_host(host("h3"), &plan, &k, &packages, &msg), "61 s behind");
    host("h3")->facts.systemd = false;
    refused(up_plan_host(host("h3"), &plan, &k, &packages, &msg), "systemd");
    host("h3")->facts.roles[HOST_SCHEDULER].port_in_use = true;
    refused(up_plan_host(host("h3"), &plan, &k, &packages, &msg), "port 7400");
}

static void a_host_takes_only_programs_of_its_architecture(void **)
{
    hosts_add("h1", HOST_AGENT);
    struct remote_host *h = host("h1");
    (void)snprintf(h->facts.architecture, FACT_BYTES, "arm64");
    (void)snprintf(h->facts.machine, FACT_BYTES, "aarch64");
    (void)snprintf(h->facts.libc, FACT_BYTES, "glibc 2.36");
    refused(remote_host_check(h, &packages, &msg), "is arm64, but the packages are for amd64");

    struct package_set archive = {.source = SOURCE_ARCHIVE, .architecture = "x86_64", .present = 7};
    refused(remote_host_check(h, &archive, &msg), "is aarch64, but the release is for x86_64");
    (void)snprintf(archive.architecture, FACT_BYTES, "aarch64");
    assert_true(status_is_ok(remote_host_check(h, &archive, &msg)));

    struct package_set kept;
    assert_true(status_is_ok(package_set_open(&kept, &(struct options){.version = "0.1.0"}, &msg)));
    h->facts.kept_reads = 1;
    assert_true(status_is_ok(remote_host_check(h, &kept, &msg)));
    package_set_close(&kept);
}

static void up_gets_a_new_context_only_if_the_context_is_at_fault(void **)
{
    const struct context context = {.schedulers = (char *[]){"10.0.0.1:7400"},
                                    .schedulers_count = 1};
    struct up_known k = {.cluster = "prod", .context = &context, .context_ca = CA};
    struct up_plan plan;
    hosts_add("h1", HOST_SCHEDULER);
    configure("h1", HOST_SCHEDULER, "1");
    struct role_facts *f = &host("h1")->facts.roles[HOST_SCHEDULER];
    (void)snprintf(f->advertise, sizeof f->advertise, "10.0.0.1:7400");
    refused(up_plan_start(&hosts, &k, &plan, &msg), "no leader answers");
    k.context_expired = true;
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    k.context_expired = false;
    (void)snprintf(f->advertise, sizeof f->advertise, "10.0.0.2:7400");
    assert_true(status_is_ok(up_plan_start(&hosts, &k, &plan, &msg)));
    assert_int_equal(plan.start, UP_RECONNECT);
    k.context_ca = OTHER_CA;
    refused(up_plan_start(&hosts, &k, &plan, &msg), "belongs to another cluster");
}

static void up_bars_what_an_operator_has_ended(void **)
{
    struct record revoked[] = {
        ROW(F("revoked", "agent/erased")),
        ROW(F("revoked", "agent/reused"), F("except_family", "4000000000000001")),
        ROW(F("revoked", "abc123"))};
    const struct records list = RECORDS(revoked), none = {.rows_count = 0};
    const struct up_known k = {
        .cluster = "prod", .context_ca = CA, .members = &none, .nodes = &none, .revoked = &list};
    hosts_add("erased,reused,serial", HOST_AGENT);
    hosts_add("s1,s2", HOST_SCHEDULER);
    assert_non_null(up_plan_bar(host("erased"), HOST_AGENT, &k));
    assert_null(up_plan_bar(host("erased"), HOST_WEB, &k));
    assert_null(up_plan_bar(host("reused"), HOST_AGENT, &k));
    configure("serial", HOST_AGENT, "1");
    assert_null(up_plan_bar(host("serial"), HOST_AGENT, &k));
    memcpy(host("serial")->facts.roles[HOST_AGENT].certificate.serial, "abc123", 7);
    assert_non_null(up_plan_bar(host("serial"), HOST_AGENT, &k));
    configure("s1", HOST_SCHEDULER, "1");
    assert_null(up_plan_bar(host("s1"), HOST_SCHEDULER, &k)); /* Its join was interrupted. */
    host("s1")->facts.has_ca_key = true;
    assert_non_null(up_plan_bar(host("s1"), HOST_SCHEDULER, &k));
    memcpy(host("s2")->facts.roles[HOST_SCHEDULER].left, "test", 5);
    assert_null(up_plan_bar(host("s2"), HOST_SCHEDULER, &k));
    memcpy(host("s2")->facts.roles[HOST_SCHEDULER].left, "prod", 5);
    assert_non_null(up_plan_bar(host("s2"), HOST_SCHEDULER, &k));
}

/* ---- upgrade ---- */

static void an_upgrade_begins_with_what_is_down_and_ends_with_gateways(void **)
{
    struct record members[] = {ROW(F("name", "s1"), F("answered", "true"), F("leader", "true")),
                               ROW(F("name", "s2"), F("answered", "true")), ROW(F("name", "s3"))};
    struct record nodes[] = {ROW(F("name", "a"), F("state", "ready")),
                             ROW(F("name", "n1"), F("state", "cordoned")),
                             ROW(F("name", "n2"), F("state", "ready"), F("build", "0.1.0+1")),
                             ROW(F("name", "n3"), F("state", "ready"), F("build", "0.1.0+2"))};
    hosts_add("a,n1,n2,n3", HOST_AGENT);
    hosts_add("a", HOST_WEB);
    hosts_add("s1,s2,s3", HOST_SCHEDULER);
    configure("n2", HOST_AGENT, packages.version); /* installed, but not restarted */
    configure("n3", HOST_AGENT, packages.version);
    upgrade_plan_make(&hosts, &(struct records)RECORDS(members), &(struct records)RECORDS(nodes),
                      packages.version);
    const char *const order[] = {"n3", "s3", "s2", "s1", "n2", "n1", "a"};
    for (size_t i = 0; i < hosts.count; i++) {
        assert_string_equal(hosts.items[i]->name, order[i]);
    }
    assert_int_equal(host("n3")->stage, STAGE_CURRENT);
    assert_int_equal(host("n2")->stage, STAGE_FIRST_NODE);
}

static void an_upgrade_tests_a_node_that_is_not_reserved(void **)
{
    struct record nodes[] = {ROW(F("name", "n1"), F("state", "ready"), F("reserved_for", "ml")),
                             ROW(F("name", "n2"), F("state", "ready"))};
    hosts_add("n1,n2", HOST_AGENT);
    upgrade_plan_make(&hosts, &(struct records){}, &(struct records)RECORDS(nodes),
                      packages.version);
    assert_int_equal(host("n2")->stage, STAGE_FIRST_NODE);
}

static void pools_replace_only_machines_of_another_build(void **)
{
    struct record nodes[] = {ROW(F("name", "new"), F("build", "0.1.0+2")),
                             ROW(F("name", "old"), F("build", "0.1.0"))};
    hosts_add("new,old", HOST_AGENT);
    host("new")->examined = host("old")->examined = false;
    host("new")->stage = host("old")->stage = STAGE_POOL;
    upgrade_plan_make(&hosts, &(struct records){}, &(struct records)RECORDS(nodes),
                      packages.version);
    assert_string_equal(host("new")->action, "up to date");
    assert_string_equal(host("old")->action, "left to its pool");
}

/* What a cluster of two schedulers and a node says. NULL: as with release 0.3.0, finalized. */
struct running {
    const char *version, *leader_speaks, *follower_speaks, *oldest_agent, *node_build, *web_builds;
};

static const char *or_else(const char *given, const char *usual)
{
    return given != nullptr ? given : usual;
}

/* reads: the cluster version of the packages. */
static struct status upgrade_check(struct running r, unsigned reads)
{
    struct record members[] = {
        ROW(F("name", "s1"), F("leader", "false"), F("build", "b"),
            F("protocol", or_else(r.follower_speaks, "1-21")),
            F("cluster_version", or_else(r.version, "21")),
            F("oldest_agent_version", or_else(r.oldest_agent, "21")),
            F("web_builds", or_else(r.web_builds, "w1=0.3.0+1"))),
        ROW(F("name", "s2"), F("leader", "true"), F("protocol", or_else(r.leader_speaks, "1-21")))};
    struct record nodes[] = {ROW(F("name", "lost")),
                             ROW(F("name", "n1"), F("build", or_else(r.node_build, "0.3.0")))};
    struct package_set p = {.version = "v", .cluster_version = reads};
    p.source = hosts.count > 0 ? SOURCE_HOSTS : SOURCE_ARCHIVE;
    return upgrade_plan_check(&hosts, &(struct records)RECORDS(members),
                              &(struct records)RECORDS(nodes), &p, &msg);
}

static void an_upgrade_takes_a_finalized_cluster_of_the_oldest_release(void **)
{
    const struct running cases[] = {
        {.version = "21"},
        {.follower_speaks = ""}, /* It is down. */
        {.follower_speaks = "21-22", .web_builds = "w1=0.3.0,w2=0.4.0+1,w3=0.10.0,w4=1.0.0"},
        {.leader_speaks = "21-22", .oldest_agent = "20"}, /* That is a pool's last machine. */
    };
    for (size_t i = 0; i < countof(cases); i++) {
        assert_int_equal(upgrade_check(cases[i], 22).code, STATUS_OK);
    }
}

static void an_upgrade_refuses_a_node_that_would_start_nothing(void **)
{
    struct record rows[] = {ROW(F("name", "n1"), F("encryption", "ephemeral")),
                            ROW(F("name", "n2"), F("encryption", "none"))};
    const struct records nodes = RECORDS(rows);
    const struct package_set next = {.cluster_version = 22}, previous = {.cluster_version = 21};
    hosts_add("n1,n2", HOST_AGENT);
    host("n1")->stage = host("n2")->stage = STAGE_NODE;
    assert_int_equal(upgrade_plan_check_encryption(&hosts, &nodes, &next, &msg).code,
                     STATUS_UNSUPPORTED);
    assert_non_null(strstr(msg.text, "node n2 cannot encrypt"));
    assert_non_null(strstr(msg.text, "allow_unencrypted: yes in its agent.yaml"));
    assert_int_equal(upgrade_plan_check_encryption(&hosts, &nodes, &previous, &msg).code,
                     STATUS_OK);
    host("n2")->facts.allows_unencrypted = true;
    assert_int_equal(upgrade_plan_check_encryption(&hosts, &nodes, &next, &msg).code, STATUS_OK);
}

static void an_upgrade_refuses_what_is_older_and_names_both_ways(void **)
{
    const struct {
        struct running running;
        const char *says;
    } cases[] = {
        {{.version = "20"},
         "has version 20, and this skep needs version 21: run skep cluster finalize"},
        {{.version = "20", .follower_speaks = "1-20"},
         "scheduler s1 (Skep b) is older than 0.3.0: upgrade the cluster to 0.3.0"},
        {{.oldest_agent = "20", .node_build = "0.2.0+1"},
         "node n1 (Skep 0.2.0+1) is older than 0.3.0: upgrade all nodes to 0.3.0"},
        {{.oldest_agent = "20"}, "or the last machine of a pool, is older than 0.3.0"},
        {{.web_builds = "w1=0.3.0,w2=0.2.0+1"},
         "gateway w2 (Skep 0.2.0+1) is older than 0.3.0: upgrade all gateways to 0.3.0"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        const struct status s = upgrade_check(cases[i].running, 22);
        assert_int_equal(s.code, STATUS_UNSUPPORTED);
        refused(s, cases[i].says);
        refused(s, "or stop all daemons and instances, copy the data directories, install the new "
                   "release, and start it");
    }
}

static void a_rollback_works_until_the_upgrade_is_finalized(void **)
{
    struct running r = {.leader_speaks = "21-22", .follower_speaks = "21-22"};
    assert_int_equal(upgrade_check(r, 21).code, STATUS_OK);
    refused(upgrade_check(r, 20), "cannot downgrade");
    refused(upgrade_check(r, 0), "cannot downgrade");
    /* Older daemons do not stand in the way of the release that serves them. */
    const struct running halfway = {.oldest_agent = "20", .web_builds = "w1=0.2.0"};
    assert_int_equal(upgrade_check(halfway, 21).code, STATUS_OK);
    hosts_add("s1", HOST_SCHEDULER); /* with --version */
    host("s1")->facts.kept_reads = 21;
    assert_int_equal(upgrade_check(r, 0).code, STATUS_OK);
    r.version = "22";
    refused(upgrade_check(r, 0), "finalized at cluster version 22, which that build does not read");
}

int main(void)
{
#define T(test) cmocka_unit_test_teardown(test, hosts_free)
    const struct CMUnitTest tests[] = {
        T(a_script_gets_its_arguments_as_they_are),
        T(a_child_that_writes_without_end_is_killed),
        T(lists_give_names_and_destinations),
        T(facts_count_only_when_whole),
        T(a_failure_lets_its_batch_finish_and_begins_no_other),
        T(a_share_is_at_least_one_and_at_most_a_batch),
        T(a_mark_keeps_the_hold_and_whole_characters),
        T(up_bootstraps_only_without_any_trace_of_a_cluster),
        T(up_finds_the_cluster_behind_a_new_first_host),
        T(up_repeats_an_interrupted_bootstrap_on_its_host),
        T(up_refuses_hosts_that_cannot_take_their_roles),
        T(a_host_takes_only_programs_of_its_architecture),
        T(up_gets_a_new_context_only_if_the_context_is_at_fault),
        T(up_bars_what_an_operator_has_ended),
        T(an_upgrade_begins_with_what_is_down_and_ends_with_gateways),
        T(an_upgrade_tests_a_node_that_is_not_reserved),
        T(pools_replace_only_machines_of_another_build),
        T(an_upgrade_takes_a_finalized_cluster_of_the_oldest_release),
        T(an_upgrade_refuses_a_node_that_would_start_nothing),
        T(an_upgrade_refuses_what_is_older_and_names_both_ways),
        T(a_rollback_works_until_the_upgrade_is_finalized),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
