#include "common/config/config.h"
#include "common/config/config_web.h"
#include "common/log.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>
#include <sys/statvfs.h>

static uint64_t disk_gib;

/* Only /disk exists. */
int __wrap_statvfs(const char *path, struct statvfs *out);
int __wrap_statvfs(const char *path, struct statvfs *out)
{
    *out = (struct statvfs){.f_frsize = 1 << 30, .f_blocks = disk_gib};
    return strcmp(path, "/disk/") == 0 ? 0 : -1;
}

static const char scheduler[] =
    "cluster: prod\nid: s1\nlisten: 0.0.0.0:7400\nadvertise: 10.0.0.1:7400\ndata: /var/lib/s\n"
    "ca: /etc/ca.pem\ncert: /etc/cert.pem\nkey: /etc/key.pem\nca_key: /etc/ca.key\n"
    "peers:\n- {id: s1, address: \"10.0.0.1:7400\"}\n- {id: s2, address: \"[fe80::2]:7400\"}\n"
    "raft: {election_timeout: 1s, heartbeat: 100ms, ballast: 32Mi, free_min: 96Mi,\n"
    "  snapshot_entries: 5000}\n"
    "limits: {connections: 100, send_queue: 8Mi, chunks: 1Gi, payloads: 1Gi}\n"
    "seal: {cluster_key: \"file:/etc/k\", cluster_key_old: credential:old, pkcs11_module: /m.so}\n"
    "log: {level: warn, format: json}\n";

static const char agent[] =
    "cluster: prod\nname: node-7\nschedulers: [\"10.0.0.1:7400\", \"s2.example:7400\"]\n"
    "listen: 0.0.0.0:7401\nadvertise: 10.0.0.7:7401\n"
    "data: /var/lib/a\nca: /etc/ca.pem\ncert: /etc/cert.pem\nkey: /etc/key.pem\n"
    "capacity: {cpu: 7.5, memory: 3Gi}\nlabels: {zone: eu-1, arch: x86}\n"
    "gvisor: {enabled: No, platform: ptrace, program: /opt/runsc}\n"
    "cells: {root: /srv/root, etc: [gitconfig, R], walls_not_needed: [landlock, cgroup_memory], "
    "io_bps: 1Mi, prewarmed: 7,\n"
    "  uids: {first: 100000, count: 500}}\nlimits: {chunks: 2Gi}\n"
    "gpu: {shared: yes,\n"
    "  discovery: off, cdi: [/a, /b], library: /opt/libnvidia-ml.so.1, simulate: [{model: "
    "H100, memory: "
    "80Gi,\n"
    "  count: 8}, {model: T4, memory: 16Gi}]}\n"
    "logs: {keep: 36h}\nlog: {level: debug}\n";

static struct scheduler_config *scheduler_of(const char *text)
{
    struct scheduler_config *c = nullptr;
    struct errmsg msg = {""};
    struct status s = scheduler_config_parse("s.yaml", bytes_of(text, strlen(text)), &c, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    return c;
}

static struct agent_config *agent_of(const char *text)
{
    struct agent_config *c = nullptr;
    struct errmsg msg = {""};
    struct status s = agent_config_parse("a.yaml", bytes_of(text, strlen(text)), &c, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    return c;
}

static void every_scheduler_key_is_read(void **)
{
    struct scheduler_config *c = scheduler_of(scheduler);
    assert_string_equal(c->cluster.text, "prod");
    assert_string_equal(c->id.text, "s1");
    assert_string_equal(c->listen, "0.0.0.0:7400");
    assert_string_equal(c->advertise, "10.0.0.1:7400");
    assert_string_equal(c->data, "/var/lib/s");
    assert_string_equal(c->identity.ca, "/etc/ca.pem");
    assert_string_equal(c->identity.cert, "/etc/cert.pem");
    assert_string_equal(c->identity.key, "/etc/key.pem");
    assert_string_equal(c->ca_key, "/etc/ca.key");
    assert_int_equal(c->peers_count, 2);
    assert_string_equal(c->peers[1].id.text, "s2");
    assert_string_equal(c->peers[1].address, "[fe80::2]:7400");
    assert_true(c->bootstrap);
    assert_int_equal(c->election_timeout_ms, 1000);
    assert_int_equal(c->heartbeat_ms, 100);
    assert_int_equal(c->ballast_bytes, 32 << 20);
    assert_int_equal(c->free_bytes_min, 96 << 20);
    assert_int_equal(c->snapshot_entries, 5000);
    assert_int_equal(c->connections_max, 100);
    assert_int_equal(c->send_queue_bytes, 8 << 20);
    assert_int_equal(c->chunk_bytes_max, 1 << 30);
    assert_int_equal(c->payload_bytes_max, 1 << 30);
    assert_string_equal(c->seal.cluster_key, "file:/etc/k");
    assert_string_equal(c->seal.cluster_key_old, "credential:old");
    assert_string_equal(c->seal.pkcs11_module, "/m.so");
    assert_int_equal(c->log.level, LOG_LEVEL_WARN);
    assert_int_equal(c->log.format, LOG_FORMAT_JSON);
    scheduler_config_close(c);
}

static void a_short_scheduler_file_gets_defaults(void **)
{
    struct scheduler_config *c = scheduler_of(
        "cluster: c\nid: s9\nlisten: 127.0.0.1:7400\ndata: /d\nca: /a\ncert: /b\nkey: /k\n"
        "peers: [{id: s1, address: \"127.0.0.1:1\"}]\n");
    assert_string_equal(c->advertise, "127.0.0.1:7400");
    assert_null(c->ca_key);
    assert_null(c->seal.cluster_key);
    assert_false(c->bootstrap);
    assert_int_equal(c->election_timeout_ms, 500);
    assert_int_equal(c->heartbeat_ms, 50);
    assert_int_equal(c->ballast_bytes, CONFIG_BALLAST_BYTES_DEFAULT);
    assert_int_equal(c->free_bytes_min, CONFIG_FREE_BYTES_MIN_DEFAULT);
    assert_int_equal(c->snapshot_entries, CONFIG_SNAPSHOT_ENTRIES_DEFAULT);
    assert_int_equal(c->connections_max, 16384);
    assert_int_equal(c->log.level, LOG_LEVEL_INFO);
    assert_int_equal(c->log.format, LOG_FORMAT_KV);
    scheduler_config_close(c);
}

/* The data directory does not exist yet. It will be on a disk of disk_gib. */
static void limits_follow_the_disk_between_the_old_default_and_the_maximum(void **)
{
    static const uint64_t cases[][2] = {{10, 64}, {1000, 800}, {1 << 20, 64 << 10}};
    for (size_t i = 0; i < countof(cases); i++) {
        disk_gib = cases[i][0];
        struct scheduler_config *s = scheduler_of(
            "cluster: c\nid: s9\nlisten: 127.0.0.1:7400\ndata: /disk/new/s\nca: /a\ncert: /b\n"
            "key: /k\npeers: [{id: s1, address: \"127.0.0.1:1\"}]\n");
        struct agent_config *a = agent_of("cluster: c\nname: n\nschedulers: [\"127.0.0.1:1\"]\n"
                                          "data: /disk/a\nca: /a\ncert: /b\nkey: /k\n");
        assert_int_equal(s->chunk_bytes_max, cases[i][1] << 30);
        assert_int_equal(a->image_bytes_max, cases[i][1] << 30);
        scheduler_config_close(s);
        agent_config_close(a);
    }
}

static void a_seal_has_a_cluster_key_of_a_known_form(void **)
{
    static const struct {
        const char *seal, *says;
    } cases[] = {
        {"{cluster_key_old: \"file:/k\"}", "s.yaml:9: seal: needs cluster_key"},
        {"{cluster_key: none, cluster_key_old: \"file:/k\"}", "s.yaml:9: seal: needs cluster_key"},
        {"{cluster_key: /k}",
         "s.yaml:9: seal.cluster_key: is not file:PATH, credential:NAME or pkcs11:URI"},
        {"{cluster_key: \"file:k\"}", "s.yaml:9: seal.cluster_key: file: takes an absolute path"},
        {"{cluster_key: \"file:/k\", cluster_key_old: credential:a/b}",
         "s.yaml:9: seal.cluster_key_old: credential: takes the name of a credential, not a path"},
        {"{cluster_key: \"file:/k\", pkcs11_module: m.so}",
         "s.yaml:9: seal.pkcs11_module: \"m.so\" is not an absolute path"},
        {"{cluster_key: \"file:/k\", clusterkey: x}",
         "s.yaml:9: seal.clusterkey: unknown key; did you mean cluster_key?"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        char text[1024];
        struct scheduler_config *c = nullptr;
        struct errmsg msg = {""};
        int size =
            snprintf(text, sizeof text,
                     "cluster: c\nid: s9\nlisten: 127.0.0.1:7400\ndata: /d\nca: /a\ncert: /b\n"
                     "key: /k\npeers: [{id: s1, address: \"127.0.0.1:1\"}]\nseal: %s\n",
                     cases[i].seal);
        struct status s = scheduler_config_parse("s.yaml", bytes_of(text, (size_t)size), &c, &msg);
        assert_string_equal(msg.text, cases[i].says);
        assert_int_equal(s.code, STATUS_INVALID);
    }
}

static void every_agent_key_is_read(void **)
{
    struct agent_config *c = agent_of(agent);
    assert_string_equal(c->cluster.text, "prod");
    assert_string_equal(c->name.text, "node-7");
    assert_int_equal(c->schedulers_count, 2);
    assert_string_equal(c->schedulers[1], "s2.example:7400");
    assert_string_equal(c->listen, "0.0.0.0:7401");
    assert_string_equal(c->advertise, "10.0.0.7:7401");
    assert_string_equal(c->data, "/var/lib/a");
    assert_string_equal(c->identity.key, "/etc/key.pem");
    assert_int_equal(c->cpu_millis, 7500);
    assert_true(c->memory_bytes == UINT64_C(3) << 30);
    assert_int_equal(c->labels_count, 2);
    assert_string_equal(c->labels[0].key, "arch");
    assert_string_equal(c->labels[1].value, "eu-1");
    assert_int_equal(c->walls_not_needed,
                     WALL_BIT(LANDLOCK) | WALL_BIT(CGROUP_MEMORY) | WALL_BIT(CGROUP_SWAP));
    assert_int_equal(c->cells_io_bps, 1 << 20);
    assert_int_equal(c->cells_prewarmed, 7);
    assert_int_equal(c->cells_uid_first, 100000);
    assert_int_equal(c->cells_uid_count, 500);
    assert_string_equal(c->cells_root, "/srv/root");
    assert_string_equal(c->cells_etc, "gitconfig,R,");
    assert_int_equal(c->gvisor_enabled, GVISOR_ENABLED_OFF);
    assert_string_equal(gvisor_choice_name(c->gvisor_platform), "ptrace");
    assert_string_equal(c->gvisor_program, "/opt/runsc");
    assert_int_equal(c->gpu_discovery, GPU_DISCOVERY_OFF);
    assert_true(c->gpu_shared);
    assert_string_equal(c->gpu_library, "/opt/libnvidia-ml.so.1");
    assert_int_equal(c->gpu_cdi_count, 2);
    assert_string_equal(c->gpu_cdi[1], "/b");
    assert_int_equal(c->gpu_simulate_count, 2);
    assert_string_equal(c->gpu_simulate[0].model, "H100");
    assert_true(c->gpu_simulate[0].memory_bytes == UINT64_C(80) << 30);
    assert_int_equal(c->gpu_simulate[0].count, 8);
    assert_string_equal(c->gpu_simulate[1].model, "T4");
    assert_int_equal(c->gpu_simulate[1].count, 1);
    assert_true(c->chunk_bytes_max == UINT64_C(2) << 30);
    assert_int_equal(c->logs_keep_ms, 36 * 3600 * 1000);
    assert_int_equal(c->log.level, LOG_LEVEL_DEBUG);
    agent_config_close(c);
}

static void an_agent_without_capacity_has_the_machines(void **)
{
    struct agent_config *c = agent_of(
        "cluster: c\nname: n\nschedulers: [\"h:1\"]\ndata: /d\nca: /a\ncert: /b\nkey: /k\n");
    assert_true(c->cpu_millis >= 1000);
    assert_int_equal(c->cpu_millis % 1000, 0);
    assert_true(c->memory_bytes > CONFIG_MEMORY_BYTES_MIN);
    assert_int_equal(c->walls_not_needed, 0);
    assert_int_equal(c->cells_uid_first, CONFIG_UID_FIRST_DEFAULT);
    assert_int_equal(c->cells_prewarmed, CONFIG_CELLS_PREWARMED_DEFAULT);
    assert_int_equal(c->cells_uid_count, CONFIG_UID_COUNT_DEFAULT);
    assert_int_equal(c->logs_keep_ms, 7 * 24 * 3600 * 1000);
    assert_null(c->cells_root);
    assert_false(c->gpu_shared);
    assert_false(c->allow_unencrypted);
    assert_null(c->cells_etc);
    assert_null(c->listen);
    agent_config_close(c);
}

#define SMALL_AGENT                                                                                \
    "cluster: c\nname: n\nschedulers: [\"h:1\"]\ndata: /d\nca: /a\ncert: /b\nkey: /k\n"

static void cgroup_off_names_the_walls_that_limit(void **)
{
    struct agent_config *c = agent_of(SMALL_AGENT "cells: {cgroup: off}\n");
    assert_int_equal(c->walls_not_needed, WALLS_CGROUP);
    agent_config_close(c);
    c = agent_of(SMALL_AGENT "cells: {cgroup: auto}\n");
    assert_int_equal(c->walls_not_needed, 0);
    agent_config_close(c);
}

static void an_alias_sets_what_its_key_sets(void **)
{
    static const char *const texts[] = {
        SMALL_AGENT "cells: {prewarmed: 9, probe: /p}\n"
                    "network: {range: 10.9.0.0/16, range6: \"[fd09::]/48\"}\n",
        SMALL_AGENT "cells: {pool: 9, canary: /p}\n"
                    "network: {pool: 10.9.0.0/16, pool6: \"[fd09::]/48\"}\n",
    };
    for (size_t i = 0; i < countof(texts); i++) {
        struct agent_config *c = agent_of(texts[i]);
        assert_int_equal(c->cells_prewarmed, 9);
        assert_string_equal(c->cells_probe, "/p");
        assert_memory_equal(c->network.range.address, "\x0a\x09", 2);
        assert_int_equal(c->network.range.bits, 16);
        assert_memory_equal(c->network.range6.address, "\xfd\x09", 2);
        assert_int_equal(c->network.range6.bits, 48);
        agent_config_close(c);
    }
}

static void nothing_needs_no_unit(void **)
{
    static const char start[] =
        "cluster: c\nid: s1\nlisten: 127.0.0.1:7400\ndata: /d\nca: /a\ncert: /b\nkey: /c\n"
        "peers: [{id: s1, address: \"127.0.0.1:7400\"}]\n";
    char text[512];
    (void)snprintf(text, sizeof text, "%sraft: {ballast: 0, free_min: 0}\n", start);
    struct scheduler_config *c = scheduler_of(text);
    assert_int_equal(c->ballast_bytes, 0);
    assert_int_equal(c->free_bytes_min, 0);
    scheduler_config_close(c);
    struct errmsg msg = {""};
    (void)snprintf(text, sizeof text, "%sraft: {heartbeat: 0}\n", start);
    assert_int_equal(scheduler_config_parse("s", bytes_of(text, strlen(text)), &c, &msg).code,
                     STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "raft.heartbeat: 0 is out of range"));
}

static void values_that_cannot_be_are_refused(void **)
{
    static const char *const rows[][2] = {
        {"cells: {walls_not_needed: [landlock, moat]}\n",
         "a:8: cells.walls_not_needed[1]: no isolation layer is named \"moat\"; optional layers: "
         "cgroup_namespace, landlock, cgroup_memory"},
        {"cells: {walls_not_needed: [seccomp]}\n",
         "a:8: cells.walls_not_needed[0]: the isolation layer seccomp is required"},
        {"cells: {etc: [gitconfig, shadow]}\n",
         "a:8: cells.etc[1]: functions never see /etc/shadow"},
        {"cells: {etc: [passwd-]}\n", "a:8: cells.etc[0]: functions never see /etc/passwd-"},
        {"cells: {etc: [ssl/private]}\n", "a:8: cells.etc[0]: \"ssl/private\" is not the name of a "
                                          "file or directory directly under /etc"},
        {"cells: {etc: [..]}\n", "a:8: cells.etc[0]: "},
        {"cells: {uids: {first: 4294967000, count: 1000}}\n", "a:8: cells.uids: ends above"},
        {"cells: {id_ranges: {count: 40000}}\n", "a:8: cells.id_ranges: ends above"},
        {"cells: {id_ranges: {first: 0}}\n", "a:8: cells.id_ranges.first: "},
        {"cells: {uids: {first: 0}}\n", "a:8: cells.uids.first: "},
        {"cells: {uids: {count: 0}}\n", "a:8: cells.uids.count: "},
        {"cells: {io_bps: 1}\n", "a:8: cells.io_bps: "},
        {"cells: {prewarmed: 1001}\n", "a:8: cells.prewarmed: "},
        {"cells: {pool: 1001}\n", "a:8: cells.pool: "},
        {"cells: {probe: relative}\n", "a:8: cells.probe: "},
        {"cells: {canary: relative}\n", "a:8: cells.canary: "},
        {"network: {range: 10.0.0.0/8}\n", "a:8: network.range: "},
        {"network: {pool: 10.0.0.0/8}\n", "a:8: network.pool: "},
        {"network: {range6: 10.0.0.0/16}\n", "a:8: network.range6: "},
        {"network: {pool6: 10.0.0.0/16}\n", "a:8: network.pool6: "},
        {"cells:\n  prewarmed: 1\n  pool: 1\n",
         "a:10: cells.pool: is an alias of cells.prewarmed, which is also set; remove one of the "
         "two keys"},
        {"cells: {canary: /a, probe: /b}\n", "a:8: cells.canary: is an alias of cells.probe,"},
        {"network: {range: 10.0.0.0/16, pool: 10.1.0.0/16}\n",
         "a:8: network.pool: is an alias of network.range,"},
        {"network: {range6: \"[fd00::]/64\", pool6: \"[fd01::]/64\"}\n",
         "a:8: network.pool6: is an alias of network.range6,"},
        {"logs: {keep: 999ms}\n", "a:8: logs.keep: "},
        {"logs: {keep: 8785h}\n", "a:8: logs.keep: "},
        {"cells: {io_bps: 1Mi, cgroup: off}\n",
         "a:8: cells.io_bps: needs the isolation layer cgroup_io"},
        {"listen: 0.0.0.0:7401\n",
         "a:1: advertise: is needed when listen names no address of the machine"},
        {"listen: \"[::]:0\"\n", "a:1: advertise: is needed when "},
        {"advertise: 10.0.0.7:7401\n", "a:8: advertise: needs the key listen"},
        {"listen: 10.0.0.7\n", "a:8: listen: "},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        char text[512];
        struct agent_config *c = nullptr;
        struct errmsg msg = {""};
        (void)snprintf(text, sizeof text, "%s%s", SMALL_AGENT, rows[i][0]);
        struct status s = agent_config_parse("a", bytes_of(text, strlen(text)), &c, &msg);
        assert_false(status_is_ok(s));
        if (strncmp(msg.text, rows[i][1], strlen(rows[i][1])) != 0) {
            fail_msg("%s", msg.text);
        }
    }
}

static void out_of_memory_in_a_daemon_file_leaks_nothing(void **)
{
    unsigned delivered = 1;
    for (unsigned delay = 0; delivered > 0; delay++) {
        struct scheduler_config *s = nullptr;
        struct agent_config *a = nullptr;
        struct errmsg msg = {""};
        mem_fault(delay, 1);
        struct status first =
            scheduler_config_parse("f", bytes_of(scheduler, strlen(scheduler)), &s, &msg);
        struct status second = agent_config_parse("f", bytes_of(agent, strlen(agent)), &a, &msg);
        delivered = mem_fault_clear();
        assert_int_equal(status_is_ok(first) && status_is_ok(second), delivered == 0);
        assert_string_equal(msg.text, delivered > 0 ? "f: out of memory" : "");
        scheduler_config_close(s);
        agent_config_close(a);
        assert_true(delay < 1000);
    }
}

static void addresses_are_host_and_port(void **)
{
    static const char *const good[] = {"h:1", "a-b.example:65535", "10.0.0.1:7400", "[::1]:80"};
    static const char *const bad[] = {"",
                                      ":1",
                                      "h",
                                      "h:",
                                      "h:0",
                                      "h:65536",
                                      "h:-1",
                                      "::1:80",
                                      "[::1:80",
                                      "h b:1",
                                      "h:1 ",
                                      "http://h:1",
                                      "h:99999999999999999999999"};
    struct errmsg msg;
    for (size_t i = 0; i < countof(good); i++) {
        assert_true(status_is_ok(address_check(good[i], 1, &msg)));
    }
    for (size_t i = 0; i < countof(bad); i++) {
        assert_false(status_is_ok(address_check(bad[i], 1, &msg)));
    }
    assert_true(status_is_ok(address_check("h:0", 0, &msg)));
}

/* ---- Contexts ---- */

static char address_a[] = "127.0.0.1:1";
static char address_b[] = "[::1]:2";
static char *addresses[] = {address_a, address_b};

static struct context context_of(char *name)
{
    static char ca[] = "/home/a b/ca: #1.pem";
    static char cert[] = "/c\"ert";
    static char key[] = "/k'ey";
    return (struct context){.name = name,
                            .schedulers = addresses,
                            .schedulers_count = 2,
                            .ca = ca,
                            .cert = cert,
                            .key = key};
}

static void saved_contexts_read_back(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    char a[] = "a";
    char b[] = "b";
    struct errmsg msg = {""};
    const struct context *found = nullptr;
    struct context first = context_of(a);
    struct context second = context_of(b);
    struct stat st;
    folder_open(&f);
    struct context_config *c = context_config_new();
    assert_non_null(c);
    assert_true(status_is_ok(context_put(c, &first, false, &msg)));
    assert_true(status_is_ok(context_put(c, &second, true, &msg)));
    assert_true(status_is_ok(context_config_save(c, folder_path(&f, "contexts.yaml", path), &msg)));
    context_config_close(c);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    assert_true(status_is_ok(context_config_load(path, &c, &msg)));
    assert_int_equal(c->contexts_count, 2);
    assert_true(status_is_ok(context_find(c, nullptr, &found, &msg)));
    assert_string_equal(found->name, "b");
    assert_true(status_is_ok(context_find(c, "a", &found, &msg)));
    assert_string_equal(found->ca, first.ca);
    assert_string_equal(found->cert, first.cert);
    assert_string_equal(found->key, first.key);
    assert_int_equal(found->schedulers_count, 2);
    assert_string_equal(found->schedulers[1], address_b);
    context_config_close(c);
    folder_close(&f);
}

static void an_empty_list_of_contexts_reads_back(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    struct errmsg msg = {""};
    folder_open(&f);
    struct context_config *c = context_config_new();
    assert_true(status_is_ok(context_config_save(c, folder_path(&f, "contexts.yaml", path), &msg)));
    context_config_close(c);
    assert_true(status_is_ok(context_config_load(path, &c, &msg)));
    assert_int_equal(c->contexts_count, 0);
    context_config_close(c);
    folder_close(&f);
}

static void putting_a_context_again_replaces_it(void **)
{
    char a[] = "a";
    struct errmsg msg = {""};
    struct context context = context_of(a);
    struct context_config *c = context_config_new();
    assert_true(status_is_ok(context_put(c, &context, true, &msg)));
    context.schedulers_count = 1;
    assert_true(status_is_ok(context_put(c, &context, true, &msg)));
    assert_int_equal(c->contexts_count, 1);
    assert_int_equal(c->contexts[0].schedulers_count, 1);
    context_config_close(c);
}

static void a_bad_context_is_not_put(void **)
{
    char a[] = "a";
    char relative[] = "key.pem";
    struct errmsg msg = {""};
    struct context context = context_of(a);
    context.key = relative;
    struct context_config *c = context_config_new();
    assert_int_equal(context_put(c, &context, true, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "key: \"key.pem\" is not an absolute path");
    assert_int_equal(c->contexts_count, 0);
    assert_null(c->current);
    context_config_close(c);
}

static void an_unknown_context_is_named_with_those_there_are(void **)
{
    char a[] = "a";
    char b[] = "b";
    struct errmsg msg = {""};
    const struct context *found = nullptr;
    struct context first = context_of(a);
    struct context second = context_of(b);
    struct context_config *c = context_config_new();
    assert_int_equal(context_find(c, nullptr, &found, &msg).code, STATUS_NOT_FOUND);
    assert_string_equal(msg.text, "no context is selected; available: none");
    assert_true(status_is_ok(context_put(c, &first, false, &msg)));
    assert_true(status_is_ok(context_find(c, nullptr, &found, &msg)));
    assert_true(status_is_ok(context_put(c, &second, false, &msg)));
    assert_int_equal(context_find(c, "x", &found, &msg).code, STATUS_NOT_FOUND);
    assert_string_equal(msg.text, "there is no context \"x\"; available: a, b");
    context_config_close(c);
}

static void a_removed_context_is_no_longer_current(void **)
{
    char a[] = "a";
    char b[] = "b";
    struct errmsg msg = {""};
    struct context first = context_of(a);
    struct context second = context_of(b);
    struct context_config *c = context_config_new();
    assert_true(status_is_ok(context_put(c, &first, true, &msg)));
    assert_true(status_is_ok(context_put(c, &second, false, &msg)));
    assert_true(status_is_ok(context_remove(c, "a")));
    assert_null(c->current);
    assert_int_equal(c->contexts_count, 1);
    assert_string_equal(c->contexts[0].name, "b");
    assert_int_equal(context_remove(c, "a").code, STATUS_NOT_FOUND);
    context_config_close(c);
}

static void contexts_have_a_limit(void **)
{
    struct errmsg msg = {""};
    struct context_config *c = context_config_new();
    for (int i = 0; i <= CONFIG_CONTEXTS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "c%d", i);
        struct context context = context_of(name);
        struct status s = context_put(c, &context, false, &msg);
        assert_int_equal(s.code, i < CONFIG_CONTEXTS_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    assert_int_equal(c->contexts_count, CONFIG_CONTEXTS_MAX);
    context_config_close(c);
}

static void out_of_memory_in_put_changes_nothing(void **)
{
    char a[] = "a";
    struct errmsg msg = {""};
    struct context context = context_of(a);
    unsigned delivered = 1;
    for (unsigned delay = 0; delivered > 0; delay++) {
        struct context_config *c = context_config_new();
        mem_fault(delay, 1);
        struct status s = context_put(c, &context, true, &msg);
        delivered = mem_fault_clear();
        assert_int_equal(s.code, delivered > 0 ? STATUS_NOMEM : STATUS_OK);
        assert_int_equal(c->contexts_count, delivered > 0 ? 0 : 1);
        context_config_close(c);
    }
}

static void access_has_no_root_without_its_section(void **)
{
    struct scheduler_config *c = scheduler_of(scheduler);
    assert_int_equal(c->access.mode, CONFIG_ACCESS_ENFORCE);
    assert_int_equal(c->access.roots_count, 0);
    assert_false(c->access.inherit);
    scheduler_config_close(c);
    char text[sizeof scheduler + 80];
    (void)snprintf(text, sizeof text, "%saccess: {root: [%s], inherit: yes}\n", scheduler,
                   "a, b, c, d, e, f, g, h");
    c = scheduler_of(text);
    assert_int_equal(c->access.mode, CONFIG_ACCESS_ENFORCE);
    assert_int_equal(c->access.roots_count, CONFIG_ROOTS_MAX);
    assert_string_equal(c->access.roots[CONFIG_ROOTS_MAX - 1].text, "h");
    assert_true(c->access.inherit);
    scheduler_config_close(c);
}

static void every_boolean_key_takes_every_spelling(void **)
{
    static const char *const words[] = {"no", "yes", "false", "true", "False", "True", "OFF", "ON"};
    for (size_t i = 0; i < countof(words); i++) {
        char text[2048];
        bool on = i % 2 == 1;
        (void)snprintf(text, sizeof text,
                       "%saccess: {mode: enforce, root: [a], inherit: %s}\n"
                       "backup: {to: file:/b, payloads: %s}\n",
                       scheduler, words[i], words[i]);
        struct scheduler_config *s = scheduler_of(text);
        assert_int_equal(s->access.inherit, on);
        assert_int_equal(s->backup.without_payloads, !on);
        scheduler_config_close(s);
        (void)snprintf(text, sizeof text, "%.*sgpu: {shared: %s}\n",
                       (int)(strstr(agent, "gpu: {") - agent), agent, words[i]);
        struct agent_config *a = agent_of(text);
        assert_int_equal(a->gpu_shared, on);
        agent_config_close(a);
    }
}

#define IDENTITY "cluster: c\nca: /a\ncert: /b\nkey: /k\n"

static void a_bootstrap_needs_roles_and_a_key_or_their_refusal(void **)
{
    static const struct {
        const char *sections;
        bool lacks_root, lacks_key;
    } rows[] = {
        {"", true, true},
        {"access:\nseal:\n", true, true},
        {"access: {}\nseal: {}\n", true, true},
        {"access: {root: [a]}\n", false, true},
        {"access: {mode: off}\n", false, true},
        {"seal: {cluster_key: \"file:/k\"}\n", true, false},
        {"seal: {cluster_key: none}\n", true, false},
        {"access: {root: [a]}\nseal: {cluster_key: \"file:/k\"}\n", false, false},
        {"access: {mode: report, root: [a]}\nseal: {cluster_key: none}\n", false, false},
        {"access: {mode: off}\nseal: {cluster_key: none}\n", false, false},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        char text[512];
        struct errmsg msg = {""};
        (void)snprintf(text, sizeof text,
                       IDENTITY
                       "id: s1\nlisten: h:1\ndata: /d\npeers: [{id: s1, address: h:1}]\n%s",
                       rows[i].sections);
        struct scheduler_config *c = scheduler_of(text);
        assert_int_equal(c->seal.cluster_key != nullptr, strstr(text, "file:") != nullptr);
        assert_int_equal(scheduler_config_check_bootstrap(c, &msg).code,
                         rows[i].lacks_root || rows[i].lacks_key ? STATUS_INVALID : STATUS_OK);
        assert_int_equal(strstr(msg.text, "access.root") != nullptr, rows[i].lacks_root);
        assert_int_equal(strstr(msg.text, "seal.cluster_key") != nullptr, rows[i].lacks_key);
        scheduler_config_close(c);
    }
}

static void empty_sections_and_harmless_keys_load_with_a_warning(void **)
{
    struct folder f;
    char path[PATH_BYTES], logged[4096] = "";
    struct scheduler_config *s = nullptr;
    struct agent_config *a = nullptr;
    struct web_config *w = nullptr;
    folder_open(&f);
    text_put(&f, "s",
             IDENTITY "id: s1\nlisten: h:1\ndata: /d\npeers: [{id: s1, address: \"h:1\"}]\n"
                      "seal:\naccess:\nbackup:\n#  to: file:/b\n");
    text_put(&f, "a",
             IDENTITY "name: n\ndata: /d\nschedulers: [\"h:1\"]\ncells:\n  root:\n  io_bps:\n"
                      "network:\n  egress:\n");
    text_put(&f, "w", IDENTITY "name: w\ndata: /d\nschedulers: [\"h:1\"]\nhttp:\n  listen:\n");
    int fd = open(folder_path(&f, "log", path), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    log_open("test", LOG_LEVEL_WARN, LOG_FORMAT_KV, fd);
    assert_int_equal(scheduler_config_load(folder_path(&f, "s", path), &s, nullptr).code,
                     STATUS_OK);
    assert_int_equal(agent_config_load(folder_path(&f, "a", path), &a, nullptr).code, STATUS_OK);
    assert_int_equal(web_config_load(folder_path(&f, "w", path), &w, nullptr).code, STATUS_OK);
    log_open("test", LOG_LEVEL_WARN, LOG_FORMAT_KV, STDERR_FILENO);
    assert_true(pread(fd, logged, sizeof logged - 1, 0) > 0);
    static const char *const warnings[] = {
        "line=9 key=seal\n",  "key=access\n",         "key=backup\n",     "key=cells.root\n",
        "key=cells.io_bps\n", "key=network.egress\n", "key=http.listen\n"};
    for (size_t i = 0; i < countof(warnings); i++) {
        assert_non_null(strstr(logged, warnings[i]));
    }
    scheduler_config_close(s);
    agent_config_close(a);
    web_config_close(w);
    (void)close(fd);
    folder_close(&f);
}

static void a_gateway_waits_up_to_an_hour_for_its_requests(void **)
{
    static const struct {
        const char *http;
        int64_t ms; /* -1: refused */
    } rows[] = {{"listen: \"h:1\"", 20000},
                {"shutdown_timeout: 0", 0},
                {"shutdown_timeout: 1h", 3600000},
                {"shutdown_timeout: 3600001ms", -1}};
    for (size_t i = 0; i < countof(rows); i++) {
        char text[512];
        struct web_config *w = nullptr;
        (void)snprintf(text, sizeof text,
                       IDENTITY "name: w\ndata: /d\nschedulers: [\"h:1\"]\nhttp: {%s}\n",
                       rows[i].http);
        struct status s = web_config_parse("w", bytes_of(text, strlen(text)), &w, nullptr);
        assert_int_equal(status_is_ok(s) ? (int64_t)w->http_shutdown_timeout_ms : -1, rows[i].ms);
        web_config_close(w);
    }
}

static void a_gateways_keys_for_functions_are_checked(void **)
{
    static const struct {
        const char *keys, *fault; /* NULL: accepted */
    } rows[] = {
        {"functions: {domain: fn.test, port: 443, access_log: yes}\nacme: {webroot: /w}\n"
         "http: {hosts: [api.test], proxies: [10.0.0.0/8], certificates: [{certificate: /c, key: "
         "/k}]}",
         nullptr},
        {"functions: {domain: \"https://fn.test\"}", "functions.domain"},
        {"functions: {port: 0}", "functions.port"},
        {"functions: {token_file: /t}", "functions.listen"},
        {"acme: {listen: \"h:80\"}", "acme.webroot"},
        {"http: {hosts: [a.test, B.test]}", "http.hosts[1]"},
        {"http: {proxies: [proxy]}", "http.proxies[0]"},
        {"http: {certificates: [{certificate: /c}]}", "key"}};
    for (size_t i = 0; i < countof(rows); i++) {
        char text[768];
        struct web_config *w = nullptr;
        struct errmsg msg = {.text = ""};
        (void)snprintf(text, sizeof text, IDENTITY "name: w\ndata: /d\nschedulers: [\"h:1\"]\n%s\n",
                       rows[i].keys);
        struct status s = web_config_parse("w", bytes_of(text, strlen(text)), &w, &msg);
        assert_int_equal(status_is_ok(s), rows[i].fault == nullptr);
        if (rows[i].fault == nullptr) {
            assert_string_equal(w->acme_listen, "0.0.0.0:80");
            assert_string_equal(w->http_certificates[0].key, "/k");
        } else {
            assert_non_null(strstr(msg.text, rows[i].fault));
        }
        web_config_close(w);
    }
}

static void an_unjoined_host_may_have_directories_without_data(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    struct agent_config *c = nullptr;
    folder_open(&f);
    text_put(&f, "a", "directories: {models: {path: /srv/models/, namespaces: [\"*\"]}}\n");
    assert_int_equal(agent_config_load_unjoined(folder_path(&f, "a", path), &c, nullptr).code,
                     STATUS_OK);
    assert_null(c->data);
    assert_string_equal(c->directories[0].name.text, "models");
    assert_string_equal(c->directories[0].path, "/srv/models");
    agent_config_close(c);
    folder_close(&f);
}

static void contexts_too_long_to_load_are_not_saved(void **)
{
    struct folder f;
    char path[PATH_BYTES], longest[CONFIG_PATH_BYTES_MAX + 1] = "";
    memset(longest, '/', CONFIG_PATH_BYTES_MAX);
    folder_open(&f);
    struct context_config *c = context_config_new();
    for (int i = 0; i < CONFIG_CONTEXTS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "c%d", i);
        struct context context = context_of(name);
        context.ca = context.cert = longest;
        assert_int_equal(context_put(c, &context, false, nullptr).code, STATUS_OK);
    }
    assert_int_equal(context_config_save(c, folder_path(&f, "c", path), nullptr).code,
                     STATUS_LIMIT);
    context_config_close(c);
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_boolean_key_takes_every_spelling),
        cmocka_unit_test(every_scheduler_key_is_read),
        cmocka_unit_test(a_short_scheduler_file_gets_defaults),
        cmocka_unit_test(limits_follow_the_disk_between_the_old_default_and_the_maximum),
        cmocka_unit_test(a_seal_has_a_cluster_key_of_a_known_form),
        cmocka_unit_test(every_agent_key_is_read),
        cmocka_unit_test(an_agent_without_capacity_has_the_machines),
        cmocka_unit_test(cgroup_off_names_the_walls_that_limit),
        cmocka_unit_test(an_alias_sets_what_its_key_sets),
        cmocka_unit_test(nothing_needs_no_unit),
        cmocka_unit_test(a_gateway_waits_up_to_an_hour_for_its_requests),
        cmocka_unit_test(a_gateways_keys_for_functions_are_checked),
        cmocka_unit_test(values_that_cannot_be_are_refused),
        cmocka_unit_test(out_of_memory_in_a_daemon_file_leaks_nothing),
        cmocka_unit_test(addresses_are_host_and_port),
        cmocka_unit_test(saved_contexts_read_back),
        cmocka_unit_test(an_empty_list_of_contexts_reads_back),
        cmocka_unit_test(putting_a_context_again_replaces_it),
        cmocka_unit_test(a_bad_context_is_not_put),
        cmocka_unit_test(an_unknown_context_is_named_with_those_there_are),
        cmocka_unit_test(a_removed_context_is_no_longer_current),
        cmocka_unit_test(contexts_have_a_limit),
        cmocka_unit_test(out_of_memory_in_put_changes_nothing),
        cmocka_unit_test(a_bootstrap_needs_roles_and_a_key_or_their_refusal),
        cmocka_unit_test(empty_sections_and_harmless_keys_load_with_a_warning),
        cmocka_unit_test(access_has_no_root_without_its_section),
        cmocka_unit_test(an_unjoined_host_may_have_directories_without_data),
        cmocka_unit_test(contexts_too_long_to_load_are_not_saved),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
