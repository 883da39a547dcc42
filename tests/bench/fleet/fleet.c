/* Many simulated agents, to see how schedulers take a crowd and hold it:
 *
 *     fleet [--stay WORK_MS] CA_FOLDER CLUSTER PORT[,PORT...] COUNT SECONDS [SCHEDULER_PID SHARE]
 *
 * COUNT agents dial each PORT of 127.0.0.1 at once, over the project's TLS and frames, each with a
 * certificate of its own. They register, send heartbeats and dial again as real ones do, by the
 * agent's own core; chores.h plays their instances. Ends with 0 once all hold their lease at the
 * same time, with 1 after SECONDS. SCHEDULER_PID gets SHARE hundredths of one processor's time at
 * most.
 *
 * With --stay a few dial at a time, an invocation takes WORK_MS, and the agents stay until the
 * standard input ends, or for SECONDS. Each line there is answered with a line of counts.
 *
 * A link_hub has one identity and buffers of its own: too dear for thousands in one process. Dials,
 * waits and gives up as it does, by a clock that stands still while this program has more to do
 * than time: real agents have a machine each. CA_FOLDER holds ca.crt and ca.key.
 *
 *     WAITING -> DIALLING -> GREETING -> OPEN, and from each but WAITING -> CLOSING -> WAITING
 *
 * Thread: one. */
#include "agent/core/agent_core.h"
#include "common/check.h"
#include "common/mem.h"
#include "common/net/frame.h"
#include "common/net/tls_conn.h"
#include "common/pki/pki.h"
#include "common/pki/sign.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "tests/bench/fleet/chores.h"

#include <errno.h>
#include <openssl/pem.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

enum {
    COUNT_MAX = 20000,
    PORTS_MAX = 3,
    SECONDS_MAX = 3600,
    HANDSHAKE_MS = 5000, /* these four as in common/net */
    DEAD_MS = 3000,
    REDIAL_MS_MIN = 50,
    REDIAL_MS_MAX = 2000,
    HEARTBEAT_MS = 750, /* a quarter of the lease, as the agent has it */
    LOOK_MS = HEARTBEAT_MS / 2,
    TURN_MS_MAX = 50, /* of the agents' time in a turn of the loop */
    DIALS_TURN_MAX = 8,
    GREETINGS_MAX = 64, /* at once, of agents that stay */
    REPORT_MS = 1000,
    DUTY_MS = 5,         /* between two looks at the throttled one */
    DUTY_US_MAX = 25000, /* that it may save up */
    WIRE_BYTES = 64 << 10,
    WHY_BYTES = 256,
    DAY_S = 86400,
};

enum line_state {
    LINE_WAITING,
    LINE_DIALLING,
    LINE_GREETING,
    LINE_OPEN,
    LINE_CLOSING,
};

/* An agent's connection to one scheduler. */
struct line {
    enum line_state state;
    struct node *node;
    uint64_t peer; /* the place of its port, from 1 */
    uv_timer_t timer;
    uv_tcp_t tcp;
    uv_connect_t connect;
    struct tls_conn tls;
    struct frame_reader reader;
    uint64_t sequence;
    int64_t begun_ms, heard_ms;
    uint32_t backoff_ms;
    struct line *queue_next;
};

struct node {
    X509 *certificate;
    struct agent_core *core;
    int64_t beat_ms; /* real time: the scheduler has no patience with this program */
    struct line *lines;
};

/* What leaves in one piece. */
struct parcel {
    uv_write_t write;
    struct buffer bytes;
};

static struct fleet {
    uv_loop_t loop;
    uv_timer_t report, duty;
    uv_prepare_t turn;
    uv_idle_t dials_idle;            /* active while there is a queue */
    struct line *queue, **queue_end; /* who is to dial */
    int64_t agents_ms, turned_ms;    /* the agents' time; the real time of the last turn */
    uv_poll_t input;
    struct sockaddr_in to[PORTS_MAX];
    size_t ports;
    bool stays;
    size_t greetings; /* lines that are dialling or greeting */
    struct name cluster;
    SSL_CTX *tls;
    EVP_PKEY *key;
    struct node *nodes;
    size_t count;
    int64_t begun_ms, until_ms;
    pid_t throttled; /* 0: nobody */
    clockid_t throttled_clock;
    int64_t share, left_us, looked_us, used_us;
    bool stopped; /* the throttled one is */
    bool all_in;
    uint64_t dials, failed, lost;
    char why[WHY_BYTES]; /* of the last end */
    uint8_t wire[WIRE_BYTES], plain[WIRE_BYTES];
} fleet;

static int64_t now_ms(void)
{
    return fleet.agents_ms;
}

static uint64_t now_us(void)
{
    return (uint64_t)now_ms() * 1000;
}

static void on_turn(uv_prepare_t *prepare)
{
    int64_t real_ms = (int64_t)uv_now(prepare->loop), took_ms = real_ms - fleet.turned_ms;
    fleet.agents_ms += took_ms < TURN_MS_MAX ? took_ms : TURN_MS_MAX;
    fleet.turned_ms = real_ms;
    chores_do(now_us());
}

static void must(struct status s, const struct errmsg *msg)
{
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "fleet: %s: %s\n", status_text(s.code), msg->text);
        exit(1);
    }
}

static void on_look(uv_timer_t *timer);
static void on_dials(uv_idle_t *idle);

static void greeting_end(void)
{
    fleet.greetings--;
    CHECK(uv_idle_start(&fleet.dials_idle, on_dials) == 0);
}

static void line_look_in(struct line *l, int64_t ms)
{
    CHECK(uv_timer_start(&l->timer, on_look, (uint64_t)ms, 0) == 0);
}

/* ---- The end of a connection ---- */

static void on_closed(uv_handle_t *handle)
{
    struct line *l = handle->data;
    tls_conn_close(&l->tls);
    frame_reader_close(&l->reader);
    l->state = LINE_WAITING;
    uint32_t half = l->backoff_ms / 2;
    l->backoff_ms = 2 * l->backoff_ms > REDIAL_MS_MAX ? REDIAL_MS_MAX : 2 * l->backoff_ms;
    line_look_in(l, half + random() % (half + 1));
}

static void line_end(struct line *l, const char *why)
{
    if (l->state == LINE_WAITING || l->state == LINE_CLOSING) {
        return;
    }
    (void)snprintf(fleet.why, sizeof fleet.why, "%s", why);
    fleet.lost += l->state == LINE_OPEN;
    fleet.failed += l->state != LINE_OPEN;
    if (l->state == LINE_OPEN) {
        agent_core_peer_close(l->node->core, now_us(), l->peer);
    } else {
        greeting_end();
    }
    l->state = LINE_CLOSING;
    uv_close((uv_handle_t *)&l->tcp, on_closed);
}

/* ---- Sending ---- */

static void on_written(uv_write_t *write, int rv)
{
    (void)rv; /* The read tells. */
    struct parcel *p = (struct parcel *)(void *)write;
    buffer_close(&p->bytes);
    mem_free(p);
}

/* Sends what TLS has to say. */
static void line_flush(struct line *l)
{
    if (l->tls.out.size == 0 || l->state == LINE_CLOSING) {
        return;
    }
    struct parcel *p = mem_must(mem_zalloc(1, sizeof *p));
    p->bytes = l->tls.out;
    l->tls.out = (struct buffer){};
    const uv_buf_t part = uv_buf_init((char *)p->bytes.data, (unsigned)p->bytes.size);
    if (uv_write(&p->write, (uv_stream_t *)&l->tcp, &part, 1, on_written) != 0) {
        on_written(&p->write, 0);
    }
}

static void line_say(struct line *l, enum frame_kind kind, const struct message *m)
{
    struct buffer text = {};
    uint8_t header[FRAME_HEADER_BYTES];
    CHECK(m == nullptr || status_is_ok(message_encode(m, &text)));
    frame_header_encode(header, kind, (uint32_t)text.size, ++l->sequence);
    CHECK(status_is_ok(tls_conn_write(&l->tls, bytes_of(header, sizeof header))));
    CHECK(status_is_ok(tls_conn_write(&l->tls, bytes_of(text.data, text.size))));
    buffer_close(&text);
    line_flush(l);
}

/* ---- The core's environment ---- */

static bool env_send(void *data, uint64_t peer, const struct message *m)
{
    const struct node *n = data;
    struct line *l = &n->lines[peer - 1];
    if (l->state == LINE_OPEN) {
        line_say(l, FRAME_DATA, m);
    }
    return l->state == LINE_OPEN;
}

static struct status env_start(void *data, const struct start *s, struct errmsg *)
{
    const struct node *n = data;
    chores_start(n->core, s);
    return status_ok();
}

static struct status env_invoke(void *data, const struct invoke *i, struct errmsg *)
{
    const struct node *n = data;
    chores_invoke(n->core, i, now_us());
    return status_ok();
}

static void env_stop(void *data, struct id128 instance, bool)
{
    const struct node *n = data;
    chores_stop(n->core, instance);
}

static void env_cancel(void *, struct id128, struct id128, uint32_t)
{
}

static void env_lead(void *, uint64_t, uint64_t, const struct lead *)
{
}

/* ---- Receiving ---- */

static void line_message(struct line *l, struct bytes payload)
{
    struct arena arena = {};
    struct message m;
    struct errmsg msg = {};
    must(message_decode(payload, &arena, &m, &msg), &msg);
    if (m.type != MESSAGE_HELLO) {
        agent_core_receive(l->node->core, now_us(), l->peer, &m);
    } else {
        greeting_end();
        l->state = LINE_OPEN;
        l->backoff_ms = REDIAL_MS_MIN;
        CHECK(status_is_ok(agent_core_peer_open(l->node->core, now_us(), l->peer)));
    }
    arena_close(&arena);
}

static void line_frames(struct line *l, struct bytes plain)
{
    frame_reader_feed(&l->reader, plain);
    while (l->state != LINE_CLOSING) {
        struct frame f;
        bool got;
        struct errmsg msg = {};
        must(frame_reader_next(&l->reader, &f, &got, &msg), &msg);
        if (!got) {
            return;
        }
        if (f.kind == FRAME_DATA) {
            line_message(l, f.payload);
        } else if (f.kind == FRAME_BYE) {
            char why[WHY_BYTES];
            (void)snprintf(why, sizeof why, "%.*s", (int)f.payload.size, f.payload.data);
            line_end(l, why);
        }
    }
}

static void line_greet(struct line *l)
{
    const struct message hello = {.type = MESSAGE_HELLO,
                                  .hello = {.version_min = version_own.min,
                                            .version_max = version_own.max,
                                            .build = "fleet"}};
    line_say(l, FRAME_HEARTBEAT, nullptr);
    line_say(l, FRAME_DATA, &hello);
}

static void line_bytes(struct line *l, struct bytes wire)
{
    tls_conn_feed(&l->tls, wire);
    while (l->state != LINE_CLOSING) {
        size_t got;
        switch (tls_conn_step(&l->tls, fleet.plain, sizeof fleet.plain, &got)) {
        case TLS_WANTS:
            line_flush(l);
            return;
        case TLS_SECURED:
            line_greet(l);
            break;
        case TLS_DATA:
            line_frames(l, bytes_of(fleet.plain, got));
            break;
        case TLS_REFUSED:
            line_end(l, l->tls.check.reason);
            break;
        case TLS_ENDED:
            line_end(l, "the scheduler ended TLS");
            break;
        }
    }
}

static void on_room(uv_handle_t *, size_t, uv_buf_t *out)
{
    *out = uv_buf_init((char *)fleet.wire, sizeof fleet.wire);
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *buf)
{
    struct line *l = stream->data;
    if (count < 0) {
        line_end(l, uv_strerror((int)count));
    } else if (count > 0) {
        l->heard_ms = now_ms();
        line_bytes(l, bytes_of(buf->base, (size_t)count));
    }
}

/* ---- The beginning of a connection ---- */

static void on_connected(uv_connect_t *connect, int rv)
{
    struct line *l = connect->data;
    if (l->state != LINE_DIALLING) {
        return;
    }
    if (rv != 0) {
        line_end(l, uv_strerror(rv));
        return;
    }
    const struct tls_check check = {.cluster = fleet.cluster, .expect.role = ROLE_SCHEDULER};
    l->state = LINE_GREETING;
    CHECK(status_is_ok(tls_conn_open(&l->tls, fleet.tls, false, &check)));
    CHECK(SSL_use_certificate(l->tls.ssl, l->node->certificate) == 1);
    CHECK(SSL_use_PrivateKey(l->tls.ssl, fleet.key) == 1);
    CHECK(uv_read_start((uv_stream_t *)&l->tcp, on_room, on_read) == 0);
    line_bytes(l, bytes_of(nullptr, 0));
}

static void line_dial(struct line *l)
{
    fleet.dials++;
    fleet.greetings++;
    l->state = LINE_DIALLING;
    l->begun_ms = now_ms();
    l->heard_ms = l->begun_ms;
    l->sequence = 0;
    frame_reader_init(&l->reader, 6 << 20);
    CHECK(uv_tcp_init(&fleet.loop, &l->tcp) == 0);
    l->tcp.data = l;
    l->connect.data = l;
    int rv = uv_tcp_connect(&l->connect, &l->tcp, (const struct sockaddr *)&fleet.to[l->peer - 1],
                            on_connected);
    if (rv != 0) {
        line_end(l, uv_strerror(rv));
    }
}

static bool dial_due(void)
{
    return fleet.queue != nullptr && (!fleet.stays || fleet.greetings < GREETINGS_MAX);
}

/* No more than this program can greet at once: the scheduler's patience is with each connection. */
static void on_dials(uv_idle_t *idle)
{
    for (unsigned i = 0; i < DIALS_TURN_MAX && dial_due(); i++) {
        struct line *l = fleet.queue;
        fleet.queue = l->queue_next;
        line_dial(l);
        line_look_in(l, LOOK_MS);
    }
    if (fleet.queue == nullptr) {
        fleet.queue_end = &fleet.queue;
    }
    if (!dial_due()) {
        CHECK(uv_idle_stop(idle) == 0);
    }
}

static void line_queue(struct line *l)
{
    l->queue_next = nullptr;
    *fleet.queue_end = l;
    fleet.queue_end = &l->queue_next;
    CHECK(uv_idle_start(&fleet.dials_idle, on_dials) == 0);
}

static void line_beat(struct line *l)
{
    const struct heartbeat h = {.memory_total_bytes = UINT64_C(64) << 30};
    if (now_ms() - l->heard_ms > DEAD_MS) {
        line_end(l, "nothing heard from the scheduler");
    } else if (fleet.turned_ms - l->node->beat_ms >= HEARTBEAT_MS - LOOK_MS / 8) {
        l->node->beat_ms = fleet.turned_ms;
        agent_core_heartbeat(l->node->core, now_us(), &h);
    }
}

static void on_look(uv_timer_t *timer)
{
    struct line *l = timer->data;
    switch (l->state) {
    case LINE_WAITING:
        line_queue(l);
        return;
    case LINE_DIALLING:
    case LINE_GREETING:
        if (now_ms() - l->begun_ms > HANDSHAKE_MS) {
            line_end(l, "no handshake in time");
        }
        break;
    case LINE_OPEN:
        line_beat(l);
        break;
    case LINE_CLOSING:
        return;
    }
    agent_core_tick(l->node->core, now_us());
    line_look_in(l, LOOK_MS);
}

/* ---- All of them ---- */

static void lines_open(struct node *n)
{
    n->lines = mem_must(mem_zalloc(fleet.ports, sizeof *n->lines));
    for (size_t k = 0; k < fleet.ports; k++) {
        struct line *l = &n->lines[k];
        l->node = n;
        l->peer = k + 1;
        l->backoff_ms = REDIAL_MS_MIN;
        CHECK(uv_timer_init(&fleet.loop, &l->timer) == 0);
        l->timer.data = l;
        line_look_in(l, 0);
    }
}

static void nodes_open(const char *folder)
{
    struct errmsg msg = {};
    char path[4096];
    char *ca = nullptr, *ca_key = nullptr, *csr = nullptr, *key_pem = nullptr, *pem = nullptr;
    const int64_t now_s = time(nullptr);
    (void)snprintf(path, sizeof path, "%s/ca.crt", folder);
    must(pki_read(path, false, &ca, &msg), &msg);
    (void)snprintf(path, sizeof path, "%s/ca.key", folder);
    must(pki_read(path, true, &ca_key, &msg), &msg);
    struct signer signer = {};
    must(signer_open(&signer, ca, ca_key, now_s, &msg), &msg);
    must(key_make(&fleet.key, &msg), &msg);
    /* A context has a certificate of its own, which none of the connections shows. */
    struct identity id = {.cluster = fleet.cluster, .role = ROLE_AGENT};
    (void)snprintf(id.name.text, sizeof id.name.text, "fleet");
    must(pki_request_create(&csr, &key_pem, &msg), &msg);
    must(pki_sign(ca, ca_key, csr, &id, now_s, DAY_S, &pem, &msg), &msg);
    const struct tls_identity texts = {.ca_pem = ca, .cert_pem = pem, .key_pem = key_pem};
    must(tls_context_new(&texts, &fleet.tls, &id, &msg), &msg);
    for (size_t i = 0; i < fleet.count; i++) {
        struct node *n = &fleet.nodes[i];
        struct serial serial;
        const struct agent_env env = {.data = n,
                                      .send = env_send,
                                      .start = env_start,
                                      .stop = env_stop,
                                      .invoke = env_invoke,
                                      .cancel = env_cancel,
                                      .lead = env_lead};
        const struct agent_core_config config = {
            .boot = i + 1, .cpu_millis = 16000, .memory_bytes = UINT64_C(64) << 30};
        (void)snprintf(id.name.text, sizeof id.name.text, "f%05zu", i + 1);
        must(serial_make(&serial, &msg), &msg);
        must(signer_sign(&signer, fleet.key, &id, &serial, now_s, DAY_S, &n->certificate, &msg),
             &msg);
        CHECK(status_is_ok(agent_core_new(&n->core, &config, &env)));
        lines_open(n);
    }
    signer_close(&signer);
    mem_free(ca);
    pki_key_free(ca_key);
    mem_free(csr);
    pki_key_free(key_pem);
    mem_free(pem);
}

struct census {
    size_t open, leased; /* lines; agents */
};

static struct census census_take(void)
{
    struct census c = {};
    for (size_t i = 0; i < fleet.count; i++) {
        for (size_t k = 0; k < fleet.ports; k++) {
            c.open += fleet.nodes[i].lines[k].state == LINE_OPEN;
        }
        c.leased += agent_core_has_lease(fleet.nodes[i].core, now_us());
    }
    return c;
}

static void on_input(uv_poll_t *poll, int rv, int)
{
    char byte;
    if (rv != 0 || read(STDIN_FILENO, &byte, 1) != 1) {
        fleet.all_in = true;
        uv_stop(poll->loop);
    } else if (byte == '\n') {
        const struct census c = census_take();
        const struct chore_counts counts = chores_counts();
        (void)printf("open=%zu leased=%zu lost=%lu starts=%lu stops=%lu\n", c.open, c.leased,
                     fleet.lost, counts.starts, counts.stops);
        (void)fflush(stdout);
    }
}

static void on_end(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

static void on_report(uv_timer_t *timer)
{
    static int64_t reported_ms;
    const int64_t real_ms = (int64_t)uv_now(timer->loop);
    const struct census c = census_take();
    fleet.all_in = c.open == fleet.count * fleet.ports && c.leased == fleet.count;
    if (fleet.all_in || real_ms - reported_ms >= REPORT_MS) {
        reported_ms = real_ms;
        (void)printf("# %.1f s: %zu open, %zu leased, %lu dials, %lu failed, %lu lost; %s\n",
                     (double)(reported_ms - fleet.begun_ms) / 1000, c.open, c.leased, fleet.dials,
                     fleet.failed, fleet.lost, fleet.why);
        (void)fflush(stdout);
    }
    if (fleet.all_in || real_ms >= fleet.until_ms) {
        uv_stop(timer->loop);
    }
}

static int64_t clock_us(clockid_t clock)
{
    struct timespec t = {};
    (void)clock_gettime(clock, &t); /* A process that has ended uses no time. */
    return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

/* A bucket of processor time, which fills with real time. */
static void on_duty(uv_timer_t *)
{
    int64_t used_us = clock_us(fleet.throttled_clock), real_us = clock_us(CLOCK_MONOTONIC);
    fleet.left_us += (real_us - fleet.looked_us) * fleet.share / 100 - (used_us - fleet.used_us);
    fleet.left_us = fleet.left_us > DUTY_US_MAX ? DUTY_US_MAX : fleet.left_us;
    fleet.looked_us = real_us;
    fleet.used_us = used_us;
    if (fleet.stopped != (fleet.left_us < 0)) {
        fleet.stopped = !fleet.stopped;
        (void)kill(fleet.throttled, fleet.stopped ? SIGSTOP : SIGCONT);
    }
}

static void throttle(pid_t pid, int64_t share)
{
    fleet.throttled = pid;
    fleet.share = share;
    CHECK(clock_getcpuclockid(pid, &fleet.throttled_clock) == 0);
    fleet.looked_us = clock_us(CLOCK_MONOTONIC);
    fleet.used_us = clock_us(fleet.throttled_clock);
    CHECK(uv_timer_init(&fleet.loop, &fleet.duty) == 0);
    CHECK(uv_timer_start(&fleet.duty, on_duty, DUTY_MS, DUTY_MS) == 0);
}

/* Ends the program when the text is no number from 1 to max. */
static size_t number(const char *text, size_t max)
{
    char *end = nullptr;
    errno = 0;
    unsigned long value = strtoul(text, &end, 10);
    if (errno != 0 || end == text || *end != '\0' || value == 0 || value > max) {
        (void)fprintf(stderr, "fleet: %s is no number from 1 to %zu\n", text, max);
        exit(2);
    }
    return value;
}

static void files_raise(void)
{
    struct rlimit files;
    CHECK(getrlimit(RLIMIT_NOFILE, &files) == 0);
    files.rlim_cur = files.rlim_max;
    CHECK(setrlimit(RLIMIT_NOFILE, &files) == 0);
}

static void ports_read(char *list)
{
    for (const char *port = strsep(&list, ","); port != nullptr; port = strsep(&list, ",")) {
        if (fleet.ports == PORTS_MAX) {
            (void)fprintf(stderr, "fleet: more than %d ports\n", PORTS_MAX);
            exit(2);
        }
        CHECK(uv_ip4_addr("127.0.0.1", (int)number(port, UINT16_MAX), &fleet.to[fleet.ports++]) ==
              0);
    }
}

static void reports_begin(int64_t seconds)
{
    CHECK(uv_timer_init(&fleet.loop, &fleet.report) == 0);
    if (!fleet.stays) {
        CHECK(uv_timer_start(&fleet.report, on_report, 100, 100) == 0);
        return;
    }
    if (uv_poll_init(&fleet.loop, &fleet.input, STDIN_FILENO) != 0) {
        (void)fprintf(stderr, "fleet: the standard input is no pipe or terminal\n");
        exit(2);
    }
    CHECK(uv_poll_start(&fleet.input, UV_READABLE, on_input) == 0);
    CHECK(uv_timer_start(&fleet.report, on_end, (uint64_t)seconds * 1000, 0) == 0);
}

int main(int argc, char **argv)
{
    CHECK(uv_loop_init(&fleet.loop) == 0);
    fleet.stays = argc > 2 && strcmp(argv[1], "--stay") == 0;
    chores_init(&fleet.loop, fleet.stays ? number(argv[2], (size_t)SECONDS_MAX * 1000) : 1);
    argc -= fleet.stays ? 2 : 0;
    argv += fleet.stays ? 2 : 0;
    if (argc != 6 && argc != 8) {
        (void)fprintf(stderr,
                      "usage: fleet [--stay WORK_MS] CA_FOLDER CLUSTER PORT[,PORT...] COUNT "
                      "SECONDS [SCHEDULER_PID SHARE]\n");
        return 2;
    }
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    files_raise();
    (void)snprintf(fleet.cluster.text, sizeof fleet.cluster.text, "%s", argv[2]);
    ports_read(argv[3]);
    fleet.count = number(argv[4], COUNT_MAX);
    const int64_t seconds = (int64_t)number(argv[5], SECONDS_MAX);
    fleet.nodes = mem_must(mem_zalloc(fleet.count, sizeof *fleet.nodes));
    nodes_open(argv[1]);
    uv_update_time(&fleet.loop);
    fleet.queue_end = &fleet.queue;
    fleet.turned_ms = (int64_t)uv_now(&fleet.loop);
    fleet.begun_ms = fleet.turned_ms;
    CHECK(uv_idle_init(&fleet.loop, &fleet.dials_idle) == 0);
    CHECK(uv_prepare_init(&fleet.loop, &fleet.turn) == 0);
    CHECK(uv_prepare_start(&fleet.turn, on_turn) == 0);
    fleet.until_ms = fleet.begun_ms + seconds * 1000;
    reports_begin(seconds);
    if (argc == 8) {
        throttle((pid_t)number(argv[6], INT32_MAX), (int64_t)number(argv[7], 100));
    }
    CHECK(uv_run(&fleet.loop, UV_RUN_DEFAULT) != 0);
    if (fleet.stopped) {
        (void)kill(fleet.throttled, SIGCONT);
    }
    (void)printf("fleet_connect %.0f ms\nfleet_dials %lu dials\nfleet_lost %lu connections\n",
                 (double)((int64_t)uv_now(&fleet.loop) - fleet.begun_ms), fleet.dials, fleet.lost);
    return fleet.all_in ? 0 : 1;
}
