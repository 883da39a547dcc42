/* What joining again changes in a configuration that was edited since the first time. */
#include "common/join/join_config.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

static struct folder folder;
static char path[PATH_BYTES];

static int setup(void **)
{
    folder_open(&folder);
    (void)snprintf(path, sizeof path, "%s/c.yaml", folder.path);
    return 0;
}

static int teardown(void **)
{
    folder_close(&folder);
    return 0;
}

static void write_text(const char *mode, const char *text)
{
    FILE *f = fopen(path, mode);
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static void expect_file(const char *text)
{
    char found[2048] = "";
    FILE *f = fopen(path, "re");
    assert_non_null(f);
    assert_true(fread(found, 1, sizeof found - 1, f) > 0);
    assert_int_equal(fclose(f), 0);
    assert_string_equal(found, text);
}

/* The scheduler s1 or the agent n1, in a cluster of s1 at `first` and s2 at b:7400. */
static void join(enum role role, const char *first, const char *address, const char *cluster_key)
{
    struct errmsg msg = {""};
    struct config_edit *e = nullptr;
    char names[2][3] = {"s1", "s2"}, one[16], two[] = "b:7400";
    (void)snprintf(one, sizeof one, "%s", first);
    struct join_result r = {.identity = {.cluster = {"prod"}, .role = role},
                            .schedulers = {one, two},
                            .scheduler_names = {names[0], names[1]},
                            .schedulers_count = 2};
    (void)snprintf(r.identity.name.text, sizeof r.identity.name.text, "%s",
                   role == ROLE_AGENT ? "n1" : "s1");
    assert_int_equal(config_edit_open(&e, path, &msg).code, STATUS_OK);
    struct status s = role == ROLE_AGENT
                          ? join_config_agent(e, "/d", &r, &msg)
                          : join_config_scheduler(e, "/d", address, cluster_key, &r, &msg);
    assert_string_equal(msg.text, "");
    assert_int_equal(s.code, STATUS_OK);
    assert_int_equal(config_edit_write(e, &msg).code, STATUS_OK);
    config_edit_close(e);
}

#define FILES                                                                                      \
    "data: \"/d\"\nca: \"/d/pki/ca.pem\"\ncert: \"/d/pki/cert.pem\"\nkey: \"/d/pki/key.pem\"\n"

static void an_agent_keeps_what_was_added(void **)
{
    join(ROLE_AGENT, "a:7400", nullptr, nullptr);
    expect_file("cluster: prod\nname: n1\n" FILES "schedulers: [\"a:7400\", \"b:7400\"]\n");
    write_text("ae", "labels: {zone: a} # the first\ngpu: {discovery: off}\n");
    join(ROLE_AGENT, "c:7400", nullptr, nullptr);
    expect_file("cluster: prod\nname: n1\n" FILES "schedulers: [\"c:7400\", \"b:7400\"]\n"
                "labels: {zone: a} # the first\ngpu: {discovery: off}\n");
}

static void a_new_scheduler_does_not_found(void **)
{
    join(ROLE_SCHEDULER, "a:7400", "a:7400", "file:/k");
    expect_file("cluster: prod\nid: s1\n" FILES "listen: \"0.0.0.0:7400\"\nadvertise: \"a:7400\"\n"
                "ca_key: \"/d/pki/ca.key\"\nseal: {cluster_key: \"file:/k\"}\n"
                "peers: [{id: s2, address: \"b:7400\"}]\n");
}

static void a_founder_joins_as_others_do_and_listens_as_before(void **)
{
    write_text("we",
               "id: s1\ncluster: prod\nlisten: 0.0.0.0:7400\n"
               "seal: {cluster_key: \"file:/k\", pkcs11_module: /m.so}\n"
               "peers:\n  - {id: s2, address: \"b:7400\"}\n  - {id: s1, address: \"a:7400\"}\n"
               "backup: {every: 6h, to: \"file:/b\"}\nadvertise: a:7400\n" FILES
               "ca_key: /etc/ca.key\n");
    join(ROLE_SCHEDULER, "a:7400", "a:7400", "file:/k");
    expect_file("id: s1\ncluster: prod\nlisten: 0.0.0.0:7400\n"
                "seal: {cluster_key: \"file:/k\", pkcs11_module: /m.so}\n"
                "peers: [{id: s2, address: \"b:7400\"}]\n"
                "backup: {every: 6h, to: \"file:/b\"}\nadvertise: a:7400\n" FILES
                "ca_key: \"/d/pki/ca.key\"\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_agent_keeps_what_was_added, setup, teardown),
        cmocka_unit_test_setup_teardown(a_new_scheduler_does_not_found, setup, teardown),
        cmocka_unit_test_setup_teardown(a_founder_joins_as_others_do_and_listens_as_before, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
