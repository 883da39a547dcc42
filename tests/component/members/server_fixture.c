#include "tests/component/members/server_fixture.h"

#include "common/store/chunks.h"
#include "proto/cluster_id.h"
#include "proto/version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

constexpr uint64_t WAIT_NS = UINT64_C(20) * 1000 * 1000 * 1000;

void server_fixture_file(const struct server_fixture *f, const char *name, const char *text)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/%s", f->folder, name);
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    assert_int_equal(fchmod(fileno(file), 0600), 0);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void config_make(struct server_fixture *f, const char *section)
{
    char text[1024];
    int size =
        snprintf(text, sizeof text,
                 "cluster: test\nid: s2\nlisten: 127.0.0.1:0\nadvertise: 127.0.0.1:7402\n"
                 "data: %s/data\nca: %s/ca.pem\ncert: %s/cert.pem\nkey: %s/key.pem\n"
                 "ca_key: %s/%s\naccess: {mode: off}\n%s%s",
                 f->folder, f->folder, f->folder, f->folder, f->folder,
                 f->ca_key == nullptr ? "ca.key" : f->ca_key,
                 strstr(section, "seal:") == nullptr ? "seal: {cluster_key: none}\n" : "", section);
    struct errmsg msg = {.text = ""};
    struct status s =
        scheduler_config_parse("test", bytes_of(text, (size_t)size), &f->config, &msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

static void on_stopped(void *data)
{
    struct server_fixture *f = data;
    f->stopped = true;
}

static void on_fatal(void *, const char *why)
{
    fail_msg("%s", why);
}

void server_fixture_open(struct server_fixture *f, const char *section,
                         void (*before)(struct server_fixture *f))
{
    net_fixture_open(&f->net, nullptr);
    test_certificate_for(&f->certificate, &f->net.ca, "skep://test/scheduler/s2");
    (void)snprintf(f->folder, sizeof f->folder, "/tmp/skep-server.XXXXXX");
    assert_non_null(mkdtemp(f->folder));
    server_fixture_file(f, "ca.pem", f->net.ca.pem);
    server_fixture_file(f, "cert.pem", f->certificate.pem);
    server_fixture_file(f, "key.pem", f->certificate.key_pem);
    server_fixture_file(f, "ca.key", f->net.ca.key_pem);
    if (before != nullptr) {
        before(f);
    }
    config_make(f, section);
    const struct server_events events = {.data = f, .on_stopped = on_stopped, .on_fatal = on_fatal};
    struct errmsg msg = {.text = ""};
    struct status s = server_open(&f->server, &f->net.loop, f->config, &events, &msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

int server_fixture_close(struct server_fixture *f)
{
    char command[96];
    server_stop(f->server);
    RUN_UNTIL(&f->net, f->stopped);
    net_fixture_close(&f->net);
    arena_close(&f->arena);
    scheduler_config_close(f->config);
    test_certificate_close(&f->certificate);
    (void)snprintf(command, sizeof command, "rm -r %s", f->folder);
    return system(command);
}

void server_fixture_send(struct end *e, const struct message *m)
{
    struct buffer bytes = {};
    assert_true(status_is_ok(message_encode(m, &bytes)));
    end_send(e, bytes.data, bytes.size);
    buffer_close(&bytes);
}

const struct message *server_fixture_last(struct server_fixture *f, const struct end *e,
                                          enum message_type type, struct message *m)
{
    const struct buffer *b = &e->last_message;
    arena_reset(&f->arena);
    return b->size > 0 &&
                   status_is_ok(
                       message_decode(bytes_of(b->data, b->size), &f->arena, m, nullptr)) &&
                   m->type == type
               ? m
               : nullptr;
}

/* A member gets these all the time, so they would hide the message that a test awaits. */
static bool is_member_report(struct bytes message)
{
    struct arena a = {};
    struct message m;
    const bool report =
        status_is_ok(message_decode(message, &a, &m, nullptr)) && m.type == MESSAGE_MEMBER_REPORT;
    arena_close(&a);
    return report;
}

void server_fixture_hello(struct end *e, uint32_t version_max, const char *address)
{
    struct cluster_id cluster = {.id = {0, 1}, .kind = CLUSTER_ID_PROPOSED};
    server_fixture_send(e, &(struct message){.type = MESSAGE_HELLO,
                                             .hello = {.version_min = version_own.min,
                                                       .version_max = version_max,
                                                       .build = "test",
                                                       .address = address,
                                                       .cluster = &cluster,
                                                       .cluster_count = 1}});
}

void server_fixture_connect(struct server_fixture *f, struct end *e, const char *address)
{
    char to[32];
    const struct identity expect = {.role = ROLE_SCHEDULER};
    (void)snprintf(to, sizeof to, "127.0.0.1:%u", server_port(f->server));
    e->ignores = is_member_report;
    assert_true(status_is_ok(link_hub_dial(e->hub, to, &expect, 1, nullptr)));
    struct message m;
    RUN_UNTIL(&f->net, server_fixture_last(f, e, MESSAGE_HELLO, &m) != nullptr);
    server_fixture_hello(e, version_own.max, address);
}

void server_fixture_ask(struct server_fixture *f, struct message *m, enum message_type type,
                        struct message *answer)
{
    m->request = ++f->request;
    server_fixture_send(&f->net.client, m);
    RUN_UNTIL(&f->net, server_fixture_last(f, &f->net.client, type, answer) != nullptr &&
                           answer->request == m->request);
}

struct function_spec server_fixture_spec(const struct digest *chunk, uint64_t bytes)
{
    return (struct function_spec){.name = "f",
                                  .runtime = "python",
                                  .handler = "f.py:f",
                                  .chunks = bytes_of(chunk, sizeof *chunk),
                                  .package_bytes = bytes,
                                  .cpu_millis = 100,
                                  .memory_bytes = 64 << 20,
                                  .processes_max = 10,
                                  .scale_max = 1,
                                  .concurrency = 1,
                                  .queue_max = 1,
                                  .idle_ms = 1000,
                                  .timeout_ms = 1000,
                                  .startup_timeout_ms = 1000};
}

void server_fixture_deploy(struct server_fixture *f)
{
    struct message answer;
    const struct bytes code = bytes_of("code", 4);
    struct digest digest;
    assert_true(status_is_ok(digest_of(&code, 1, &digest)));
    struct function_spec spec = server_fixture_spec(&digest, code.size);
    struct message put = {.type = MESSAGE_CHUNK_PUT, .chunk_put = {.digest = digest, .data = code}};
    struct message m = {.type = MESSAGE_DEPLOY, .deploy = {.spec = &spec}};
    server_fixture_ask(f, &put, MESSAGE_REPLY, &answer);
    uint64_t begun = uv_hrtime();
    do {
        assert_true(uv_hrtime() - begun < WAIT_NS);
        server_fixture_ask(f, &m, MESSAGE_REPLY, &answer);
    } while (answer.reply.code == STATUS_NOT_LEADER);
    assert_string_equal(answer.reply.message, "");
}
