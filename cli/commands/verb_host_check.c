/* skep host check: what this host is, and what keeps it from its roles. The
 * report is built as JSON, and the text is printed from that. */
#include "cli/dev/dev_walls.h"
#include "cli/host/asker.h"
#include "cli/host/host_address.h"
#include "cli/host/host_trial.h"
#include "cli/host/membership.h"

#include "common/build_version.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/store/disk_space.h"

#include <jansson.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/timex.h>
#include <sys/utsname.h>
#include <unistd.h>

enum { CHECK_LEADER_MS = 3000, OS_VALUE_BYTES = 64 };

struct host_check {
    struct host host;
    json_t *installed, *roles, *ports, *problems, *missing;
    bool isolation_checked;
    bool has_role, is_agent; /* the host has joined so, or is checked for it */
    struct host_trial trial;
    size_t problems_untried; /* how many problems are not those of the trial */
};

__attribute__((format(printf, 2, 3))) static void problem(struct host_check *c, const char *format,
                                                          ...)
{
    va_list args;
    va_start(args, format);
    json_t *text = json_vsprintf(format, args);
    va_end(args);
    (void)json_array_append_new(c->problems, text != nullptr ? text : json_string(format));
}

static void os_release_value(const char *key, char out[OS_VALUE_BYTES])
{
    char line[256];
    const size_t size = strlen(key);
    AUTO_FILE FILE *f = fopen("/etc/os-release", "re");
    out[0] = '\0';
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        if (strncmp(line, key, size) == 0 && line[size] == '=') {
            const char *value = line + size + 1 + (line[size + 1] == '"');
            (void)snprintf(out, OS_VALUE_BYTES, "%.*s", (int)strcspn(value, "\"\n"), value);
        }
    }
}

static json_t *system_describe(struct host_check *c)
{
    char os[OS_VALUE_BYTES], version[OS_VALUE_BYTES];
    struct utsname kernel = {.release = ""};
    os_release_value("ID", os);
    os_release_value("VERSION_ID", version);
    (void)uname(&kernel);
    if (c->has_role && !host_has_systemd(&c->host)) {
        problem(c, "systemd does not run on this host");
    }
    return json_pack("{s:s, s:s, s:s, s:s, s:b}", "os", os, "version", version, "kernel",
                     kernel.release, "arch", kernel.machine, "systemd", host_has_systemd(&c->host));
}

static json_t *clock_describe(void)
{
    struct timex kernel = {.modes = 0};
    int state = adjtimex(&kernel);
    return json_pack("{s:I, s:b}", "unix_ms", (json_int_t)clock_unix_ms(clock_real()),
                     "synchronized", state >= 0 && state != TIME_ERROR);
}

/* Layers that agent.yaml lists as not needed are missing, but no problem. */
static void isolation_check(struct host_check *c)
{
    const struct host_role *r = &host_roles[HOST_AGENT];
    struct dev_walls walls;
    struct agent_config *config = nullptr;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(dev_walls_find(host_program(&c->host, r).text, &walls, &msg))) {
        problem(c, "cannot check the isolation layers: %s", msg.text);
        return;
    }
    c->isolation_checked = true;
    bool configured = status_is_ok(agent_config_load_unjoined(c->trial.config, &config, nullptr));
    wall_set blocking = walls.missing & ~(configured ? config->walls_not_needed : 0);
    agent_config_close(config);
    for (unsigned i = 0; i < WALLS_COUNT_; i++) {
        if ((walls.missing & (UINT32_C(1) << i)) != 0) {
            (void)json_array_append_new(c->missing, json_string(wall_row((enum wall)i)->name));
        }
    }
    if (blocking != 0) {
        char names[WALLS_TEXT_BYTES];
        walls_format(blocking, names);
        problem(c, "isolation layers are missing: %s; see skep-agent walls", names);
    }
}

static void port_check(struct host_check *c, const struct host_role *r, const char *listen)
{
    const char *port = strrchr(listen, ':');
    if (port == nullptr) {
        return;
    }
    bool free = host_address_is_free(listen);
    (void)json_array_append_new(c->ports,
                                json_pack("{s:s, s:i, s:b}", "role", r->name, "port",
                                          (int)strtol(port + 1, nullptr, 10), "free", free));
    if (!free) {
        problem(c, "%s: another program listens on port %s", r->name, port + 1);
    }
}

/* What the leader says of this machine. The text lives as long as the asker. */
static const char *state_check(struct host_check *c, const struct host_role *r,
                               const struct membership *m, struct host_asker *a)
{
    static const char *const troubles[] = {"unknown", "absent", "outside", "standby", "joining"};
    struct errmsg msg = m->why;
    if (m->credentials.cert_pem == nullptr && !host_is_privileged(&c->host)) {
        return "unchecked";
    }
    struct status s =
        m->credentials.cert_pem == nullptr ? status_of(STATUS_DENIED) : asker_own(a, &msg);
    if (!status_is_ok(s)) {
        problem(c, "%s %s: %s", r->name, m->name.text, msg.text);
        return s.code == STATUS_DENIED ? "refused" : "unreachable";
    }
    if (strcmp(asker_field(a, "clone"), "true") == 0) {
        problem(c, "agent %s: another host is connected under this name", m->name.text);
    }
    for (size_t i = 0; i < countof(troubles); i++) {
        if (asker_state_is(a, troubles[i])) {
            problem(c, "%s %s: its state in the cluster is %s", r->name, m->name.text, troubles[i]);
        }
    }
    return asker_field(a, "state");
}

static void disk_check(struct host_check *c, const struct host_role *r, const struct membership *m)
{
    struct errmsg msg = {.text = ""};
    if (r->role != ROLE_WEB &&
        !status_is_ok(disk_floor_check(m->data, m->raft_free_min, 0, &msg))) {
        problem(c, "%s %s: %s", r->name, m->name.text, msg.text);
    }
}

static void member_check(struct host_check *c, const struct host_role *r,
                         const struct membership *m)
{
    const bool active = host_unit_is_active(&c->host, r->program);
    struct host_asker a = {.link.credentials = &m->credentials, .patience_ms = CHECK_LEADER_MS};
    char ca[DIGEST_STRING_BYTES] = "";
    if (m->credentials.ca_pem != nullptr) {
        struct digest digest;
        (void)SHA256((const uint8_t *)m->credentials.ca_pem, strlen(m->credentials.ca_pem),
                     digest.v);
        digest_format(&digest, ca);
    }
    if (!active) {
        problem(c, "%s does not run; see journalctl -u %s", r->program, r->program);
        port_check(c, r, m->listen);
    }
    json_t *role = json_pack("{s:s, s:s, s:s, s:s, s:s, s:b, s:s}", "role", r->name, "cluster",
                             m->cluster.text, "name", m->name.text, "address", m->address, "ca", ca,
                             "active", active, "state", state_check(c, r, m, &a));
    static const char *const keys[] = {"encryption", "encryption_why", "plaintext"};
    for (size_t i = 0; i < countof(keys) && r->role == ROLE_AGENT; i++) {
        (void)json_object_set_new(role, keys[i], json_string(asker_field(&a, keys[i])));
    }
    (void)json_array_append_new(c->roles, role);
    asker_close(&a);
}

static void role_check(struct host_check *c, const struct host_role *r, bool wanted)
{
    struct membership m;
    struct errmsg msg = {.text = ""};
    struct status s = membership_read(&m, &c->host, r, &msg);
    bool unjoined =
        s.code == STATUS_NOT_FOUND || (s.code == STATUS_INVALID && host_is_privileged(&c->host) &&
                                       !host_exists(host_data(&c->host, r, "pki/cert.pem")));
    if (status_is_ok(s)) {
        member_check(c, r, &m);
        disk_check(c, r, &m);
    } else if (!unjoined) {
        problem(c, "%s", msg.text);
    } else if (wanted) {
        char listen[32];
        (void)snprintf(listen, sizeof listen, "0.0.0.0:%u", r->port);
        port_check(c, r, listen);
    }
    membership_close(&m);
    wanted = wanted || !unjoined;
    c->has_role = c->has_role || wanted;
    c->is_agent = c->is_agent || (wanted && r->role == ROLE_AGENT);
    if (!status_is_ok(host_need_program(&c->host, r, &msg))) {
        if (wanted) {
            problem(c, "%s", msg.text);
        }
        return;
    }
    (void)json_array_append_new(c->installed, json_string(r->name));
}

/* A host without any role is checked as a future agent. Returns as host_trial_run. */
static json_t *agent_check(struct host_check *c, bool configured)
{
    const bool runs = (c->is_agent || !c->has_role || configured) && host_is_privileged(&c->host) &&
                      status_is_ok(host_need_program(&c->host, &host_roles[HOST_AGENT], nullptr));
    if (runs) {
        isolation_check(c);
    }
    c->problems_untried = json_array_size(c->problems);
    return runs && geteuid() == 0 ? host_trial_run(&c->host, &c->trial, c->problems)
                                  : mem_must(json_pack("{s[]}", "checks"));
}

/* ---- As text ---- */

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == nullptr ? "" : text;
}

static void print_encryption(const json_t *role)
{
    static const char *const parts[][2] = {
        {"encryption ", "encryption"}, {": ", "encryption_why"}, {"; unencrypted: ", "plaintext"}};
    if (text_of(role, "encryption")[0] == '\0') {
        return;
    }
    for (size_t i = 0; i < countof(parts); i++) {
        if (text_of(role, parts[i][1])[0] != '\0') {
            (void)fputs(parts[i][0], stdout);
            output_text(stdout, text_of(role, parts[i][1]));
        }
    }
    (void)putchar('\n');
}

static void print_report(const struct host_check *c, const json_t *report)
{
    const json_t *system = json_object_get(report, "system"), *item;
    size_t i;
    (void)printf("%-10s %s %s\n%-10s %s\n%-10s %s %s, Linux %s, %s%s\n%-10s %s\n", "host",
                 text_of(report, "hostname"), text_of(report, "address"), "build",
                 text_of(report, "build"), "system", text_of(system, "os"),
                 text_of(system, "version"), text_of(system, "kernel"), text_of(system, "arch"),
                 host_has_systemd(&c->host) ? "" : ", without systemd", "clock",
                 json_is_true(json_object_get(json_object_get(report, "clock"), "synchronized"))
                     ? "synchronized"
                     : "not synchronized");
    json_array_foreach(c->roles, i, item) {
        (void)printf("%-10s %s of cluster %s: %s, %s\n", text_of(item, "role"),
                     text_of(item, "name"), text_of(item, "cluster"),
                     json_is_true(json_object_get(item, "active")) ? "running" : "stopped",
                     text_of(item, "state"));
        print_encryption(item);
    }
    if (c->isolation_checked) {
        (void)printf("%-10s %zu layers missing\n", "isolation", json_array_size(c->missing));
    }
    host_trial_print(json_object_get(report, "checks"));
    for (i = 0; i < c->problems_untried; i++) {
        (void)fputs("problem: ", stdout);
        output_text(stdout, json_string_value(json_array_get(c->problems, i)));
        (void)putchar('\n');
    }
    const size_t failed = json_array_size(c->problems) - c->problems_untried;
    if (failed > 0) {
        (void)printf("problem: %zu check%s failed\n", failed, failed == 1 ? "" : "s");
    } else if (c->problems_untried == 0) {
        (void)puts(!host_is_privileged(&c->host)
                       ? "no problems; certificates, cells and GPUs are checked only with sudo"
                   : !c->has_role && !c->isolation_checked
                       ? "no problems; install skep-agent to check cells and GPUs"
                       : "no problems");
    }
}

int verb_host_check(struct cli *cli)
{
    struct host_check c = {.isolation_checked = false};
    bool wanted[HOST_ROLES] = {false};
    struct errmsg msg = {.text = ""};
    struct status s = host_open(&c.host, nullptr, CHECK_LEADER_MS, &msg);
    s = status_is_ok(s) ? host_roles_parse(cli->options.role, wanted, &msg) : s;
    s = status_is_ok(s) ? timeout_of(cli->options.timeout, &c.trial.timeout_ms, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    const struct host_path usual = host_config(&c.host, &host_roles[HOST_AGENT]);
    c.trial.config =
        cli->options.config == nullptr && host_exists(usual) ? usual.text : cli->options.config;
    c.trial.quick = cli->options.quick != 0;
    json_t **const lists[] = {&c.installed, &c.roles, &c.ports, &c.problems, &c.missing};
    for (size_t i = 0; i < countof(lists); i++) {
        *lists[i] = mem_must(json_array());
    }
    for (size_t i = 0; i < HOST_ROLES; i++) {
        role_check(&c, &host_roles[i], wanted[i]);
    }
    json_t *system = system_describe(&c);
    json_t *tried = agent_check(&c, cli->options.config != nullptr);
    char name[NAME_BYTES_MAX + 1];
    struct host_address address = {.host = ""};
    host_short_name(name);
    status_ignore(host_address_default(host_roles[HOST_SCHEDULER].port, &address, nullptr));
    const bool ok = json_array_size(c.problems) == 0;
    json_t *report = mem_must(json_pack(
        "{s:b, s:s, s:s, s:s, s:o?, s:o, s:o, s:{s:b, s:o}, s:o, s:o, s:o}", "ok", ok, "build",
        build_version, "hostname", name, "address", address.host, "system", system, "installed",
        c.installed, "roles", c.roles, "isolation", "checked", c.isolation_checked, "missing",
        c.missing, "ports", c.ports, "clock", clock_describe(), "problems", c.problems));
    (void)json_object_update_new(report, tried);
    int code = CLI_DONE;
    if (cli->json) {
        code = output_json(stdout, report, 0);
    } else {
        print_report(&c, report);
        json_decref(report);
    }
    host_close(&c.host);
    return ok ? code : CLI_FAILED;
}
