#include "cli/pool/pool_runner.h"

#include "cli/common/renewal.h"
#include "cli/pool/provider_process.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/hex.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/random.h>
#include <sys/signalfd.h>

enum {
    ORDERS_MAX = 4, /* that are carried out at once */
    POLL_MS = 1000,
    ASK_MS = 5000,
    REPORT_MS_MAX = 15000, /* after so long without contact, the leader has withdrawn the order */
    STOP_MS = 3000,        /* for running providers to finish after a signal */
    RENEWAL_CHECK_MS = 10 * 60 * 1000,
    ID_BYTES = 8,
};

/* FREE -> RUNNING -> DONE -> FREE. An order that cannot be started goes straight to DONE. */
enum order_state { ORDER_FREE, ORDER_RUNNING, ORDER_DONE };

struct order {
    enum order_state state;
    struct arena arena; /* of the texts and the answer */
    const char *id, *machine;
    enum provider_action action;
    struct provider_process process; /* while RUNNING */
    struct provider_answer answer;   /* once DONE */
    uint64_t done_ms;
};

struct pool_runner {
    struct cli *cli;
    const struct pool_runner_config *config;
    struct client *client; /* NULL after a failure */
    char id[2 * ID_BYTES + 1];
    struct order orders[ORDERS_MAX];
    bool accepted;         /* a leader has accepted a poll, at some time */
    struct errmsg problem; /* why the last poll failed; "": it did not */
    uint64_t poll_ms, renewal_ms;
    uint64_t stop_ms; /* 0: no signal has come */
};

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

static const char *text_keep(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

/* ---- Asking the leader ---- */

/* Reads the context again, which may have a renewed certificate or other schedulers by now. */
static struct status reconnect(struct pool_runner *r, struct errmsg *msg)
{
    const struct context *context = nullptr;
    TRY(contexts_load(&r->cli->contexts, msg));
    TRY(context_find(r->cli->contexts, r->cli->options.context, &context, msg));
    return client_open(&r->client, context, msg);
}

/* Returns the status of the exchange, or else the status in the answer. *answered tells which. */
static struct status ask(struct pool_runner *r, const struct message *m, struct arena *a,
                         struct message *answer, bool *answered, struct errmsg *msg)
{
    *answered = false;
    if (r->client == nullptr) {
        TRY(reconnect(r, msg));
    }
    struct status s = client_ask(r->client, m, ASK_MS, a, answer, msg);
    if (!status_is_ok(s)) {
        client_close(r->client);
        r->client = nullptr;
        return s;
    }
    const char *text, *leader;
    s = client_answer_status(answer, &text, &leader);
    *answered = true;
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "%s", text[0] != '\0' ? text : status_text(s.code));
    }
    return answer->type == (m->type == MESSAGE_QUERY ? MESSAGE_RECORDS : MESSAGE_REPLY)
               ? status_ok()
               : status_fail(msg, STATUS_INTERNAL, "unexpected response type");
}

/* ---- Orders ---- */

static void order_free(struct order *o)
{
    if (o->state == ORDER_RUNNING) {
        provider_process_close(&o->process);
    }
    arena_close(&o->arena);
    *o = (struct order){.state = ORDER_FREE};
}

/* Call it with the answer in place. */
static void order_done(struct order *o)
{
    const struct provider_answer *a = &o->answer;
    const char *action = provider_action_name(o->action);
    o->state = ORDER_DONE;
    o->done_ms = now_ms();
    if (a->error[0] != '\0') {
        LOG_WARN("order failed", LOG_STR("do", action), LOG_STR("machine", o->machine),
                 LOG_STR("error", a->error), LOG_STR("message", a->message));
    } else if (o->action != PROVIDER_LIST) {
        LOG_INFO("order done", LOG_STR("do", action), LOG_STR("machine", o->machine),
                 LOG_STR("id", a->id));
    }
    for (size_t i = 0; i < a->machines_count; i++) {
        const struct provider_machine *m = &a->machines[i];
        if (m->message[0] != '\0') {
            LOG_INFO("machine listed", LOG_STR("machine", m->name), LOG_STR("id", m->id),
                     LOG_STR("state", m->state), LOG_STR("message", m->message));
        }
    }
}

static void order_fail(struct order *o, const char *error, const char *message)
{
    o->answer = (struct provider_answer){
        .error = error, .message = text_keep(&o->arena, message), .id = ""};
    order_done(o);
}

/* Gets a join token for the machine and makes the user data. Both texts end with a NUL. */
static struct status credentials_make(struct pool_runner *r, const char *machine,
                                      struct buffer *token, struct buffer *user_data,
                                      struct errmsg *msg)
{
    struct pair args[] = {{.key = "role", .value = "agent"},
                          {.key = "pool", .value = r->config->pool}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "pool.token", .name = machine, .args = args, .args_count = 2}};
    struct arena a = {};
    struct message answer;
    bool answered;
    struct status s = ask(r, &m, &a, &answer, &answered, msg);
    if (status_is_ok(s)) {
        s = buffer_printf(token, "%.*s%c", (int)answer.reply.detail.size,
                          (const char *)answer.reply.detail.data, '\0');
    }
    if (status_is_ok(s)) {
        struct cloud_init script = r->config->script;
        script.token = (const char *)token->data;
        script.build = answer.reply.message;
        s = cloud_init_format(&script, user_data, msg);
    }
    arena_close(&a);
    return status_is_ok(s) ? s : status_prefix(msg, s, "no join token");
}

static struct status order_spawn(struct pool_runner *r, struct order *o, const struct record *row,
                                 struct errmsg *msg)
{
    struct buffer token = {}, user_data = {}, text = {};
    struct status s = r->client == nullptr ? reconnect(r, msg) : status_ok();
    if (status_is_ok(s) && o->action == PROVIDER_ADD) {
        s = credentials_make(r, o->machine, &token, &user_data, msg);
    }
    if (status_is_ok(s)) {
        const struct provider_request request = {.action = o->action,
                                                 .cluster = client_cluster(r->client),
                                                 .pool = r->config->pool,
                                                 .machine = o->machine,
                                                 .token = (const char *)token.data,
                                                 .user_data = (const char *)user_data.data,
                                                 .allow_faults = r->config->script.allow_faults,
                                                 .order = row};
        s = provider_request_encode(&request, &text);
    }
    if (status_is_ok(s)) {
        s = provider_process_start(&o->process, r->config->provider, bytes_of(text.data, text.size),
                                   now_ms(), msg);
    }
    buffer_close(&token);
    buffer_close(&user_data);
    buffer_close(&text);
    return s;
}

/* A new leader may give an order for a machine whose previous order still runs. */
static bool machine_is_busy(const struct pool_runner *r, const char *machine)
{
    for (const struct order *o = r->orders; machine[0] != '\0' && o < r->orders + ORDERS_MAX; o++) {
        if (o->state == ORDER_RUNNING && strcmp(o->machine, machine) == 0) {
            return true;
        }
    }
    return false;
}

static void order_start(struct pool_runner *r, struct order *o, const struct record *row)
{
    struct errmsg msg = {.text = "out of memory"};
    o->id = text_keep(&o->arena, record_value(row, "order"));
    o->machine = text_keep(&o->arena, record_value(row, "machine"));
    if (!provider_action_parse(record_value(row, "do"), &o->action)) {
        order_fail(o, "internal", "skep pool run does not know this order: upgrade it");
    } else if (machine_is_busy(r, o->machine)) {
        order_fail(o, "busy", "the provider still runs for an earlier order");
    } else if (!status_is_ok(order_spawn(r, o, row, &msg))) {
        order_fail(o, "internal", msg.text);
    } else {
        o->state = ORDER_RUNNING;
    }
}

static void order_collect(struct order *o)
{
    struct errmsg msg = {.text = "out of memory"};
    struct status s = provider_process_answer(&o->process, o->action, &o->arena, &o->answer, &msg);
    provider_process_close(&o->process);
    if (status_is_ok(s)) {
        order_done(o);
    } else {
        order_fail(o, "internal", msg.text);
    }
}

/* Returns false if no leader has answered. */
static bool order_report(struct pool_runner *r, const struct order *o)
{
    const struct provider_answer *result = &o->answer;
    struct arena texts = {}, a = {};
    char seconds[16];
    (void)snprintf(seconds, sizeof seconds, "%u", (unsigned)result->retry_after_s);
    const struct pair fixed[] = {
        {.key = "order", .value = o->id},
        {.key = "error", .value = result->error},
        {.key = "message", .value = result->message},
        {.key = "retry_after_s", .value = result->retry_after_s > 0 ? seconds : ""},
        {.key = "id", .value = result->id}};
    size_t count = 0, fixed_count = countof(fixed);
    struct pair *args =
        mem_must(arena_zalloc(&texts, fixed_count + result->machines_count, sizeof *args));
    for (size_t i = 0; i < fixed_count; i++) {
        if (fixed[i].value[0] != '\0') {
            args[count++] = fixed[i];
        }
    }
    for (size_t i = 0; i < result->machines_count; i++) {
        char line[NAME_BYTES_MAX + 16];
        (void)snprintf(line, sizeof line, "%s %s", result->machines[i].name,
                       result->machines[i].state);
        args[count++] = (struct pair){.key = "machine", .value = text_keep(&texts, line)};
    }
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {
            .action = "pool.report", .name = r->config->pool, .args = args, .args_count = count}};
    struct message answer;
    struct errmsg msg = {.text = ""};
    bool answered;
    if (!status_is_ok(ask(r, &m, &a, &answer, &answered, &msg)) && answered) {
        LOG_WARN("report refused", LOG_STR("machine", o->machine), LOG_STR("why", msg.text));
    }
    arena_close(&a);
    arena_close(&texts);
    return answered;
}

/* Collects the answers of providers that have ended, and reports them. */
static void orders_step(struct pool_runner *r)
{
    for (struct order *o = r->orders; o < r->orders + ORDERS_MAX; o++) {
        if (o->state == ORDER_RUNNING && provider_process_step(&o->process, now_ms())) {
            order_collect(o);
        }
        if (o->state != ORDER_DONE) {
            continue;
        }
        /* Without a connection, the next poll finds out when the leader is back. */
        if (now_ms() - o->done_ms > REPORT_MS_MAX || (r->client != nullptr && order_report(r, o))) {
            /* A failure does not hasten the poll, so that no order is repeated in a tight loop. */
            r->poll_ms = o->answer.error[0] == '\0' ? 0 : r->poll_ms;
            order_free(o);
        }
    }
}

static uint32_t orders_free_count(const struct pool_runner *r)
{
    uint32_t count = 0;
    for (size_t i = 0; i < ORDERS_MAX; i++) {
        count += r->orders[i].state == ORDER_FREE;
    }
    return count;
}

/* ---- The loop ---- */

/* Logs a problem when it begins, changes or ends. */
static void problem_set(struct pool_runner *r, const char *text)
{
    if (text[0] != '\0' && strcmp(text, r->problem.text) != 0) {
        LOG_WARN("cannot get orders; trying again", LOG_STR("why", text));
    } else if (text[0] == '\0' && (!r->accepted || r->problem.text[0] != '\0')) {
        LOG_INFO("taking orders", LOG_STR("pool", r->config->pool),
                 LOG_STR("leader", client_server(r->client)));
    }
    (void)snprintf(r->problem.text, sizeof r->problem.text, "%s", text);
}

/* Asks for orders and starts them. Fails only for what waiting cannot cure. */
static struct status orders_poll(struct pool_runner *r, struct errmsg *msg)
{
    const struct message m = {.type = MESSAGE_QUERY,
                              .query = {.what = "pool_orders",
                                        .name = r->config->pool,
                                        .state = r->id,
                                        .limit = orders_free_count(r)}};
    struct arena a = {};
    struct message answer;
    bool answered;
    struct status s = ask(r, &m, &a, &answer, &answered, msg);
    bool final = (answered && (s.code == STATUS_NOT_FOUND || s.code == STATUS_INVALID)) ||
                 (!r->accepted && s.code == STATUS_DENIED);
    if (status_is_ok(s)) {
        problem_set(r, "");
        r->accepted = true;
        size_t next = 0;
        for (size_t i = 0; i < ORDERS_MAX && next < answer.records.rows_count; i++) {
            if (r->orders[i].state == ORDER_FREE) {
                order_start(r, &r->orders[i], &answer.records.rows[next++]);
            }
        }
    } else if (!final) {
        problem_set(r, msg->text[0] != '\0' ? msg->text : status_text(s.code));
    }
    arena_close(&a);
    r->poll_ms = now_ms() + POLL_MS;
    return final ? s : status_ok();
}

/* Waits for output of a provider, a signal, or the time of the next poll. */
static void events_wait(struct pool_runner *r, int signals)
{
    struct pollfd fds[ORDERS_MAX + 1] = {[ORDERS_MAX] = {.fd = signals, .events = POLLIN}};
    for (size_t i = 0; i < ORDERS_MAX; i++) {
        const struct order *o = &r->orders[i];
        fds[i] =
            (struct pollfd){.fd = o->state == ORDER_RUNNING ? o->process.fd : -1, .events = POLLIN};
    }
    uint64_t now = now_ms(), until = r->stop_ms != 0 ? r->stop_ms : r->poll_ms;
    (void)poll(fds, ORDERS_MAX + 1, until > now ? (int)(until - now) : 0);
    struct signalfd_siginfo info;
    while (read(signals, &info, sizeof info) == sizeof info) {
        if (info.ssi_signo != SIGCHLD && r->stop_ms == 0) {
            LOG_INFO("stopping; machines keep running", LOG_UINT("signal", info.ssi_signo));
            r->stop_ms = now_ms() + STOP_MS;
        }
    }
}

static struct status loop(struct pool_runner *r, int signals, struct errmsg *msg)
{
    while (r->stop_ms == 0 || (now_ms() < r->stop_ms && orders_free_count(r) < ORDERS_MAX)) {
        if (r->stop_ms == 0 && now_ms() >= r->poll_ms) {
            TRY(orders_poll(r, msg));
        }
        if (r->stop_ms == 0 && r->client != nullptr && now_ms() >= r->renewal_ms) {
            renewal_after(r->cli);
            r->renewal_ms = now_ms() + RENEWAL_CHECK_MS;
        }
        events_wait(r, signals);
        orders_step(r);
    }
    return status_ok();
}

static int signals_open(void)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGCHLD);
    (void)sigprocmask(SIG_BLOCK, &set, nullptr);
    (void)signal(SIGCHLD, SIG_DFL); /* If our parent ignores it, exit codes would be lost. */
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

int pool_runner_run(struct cli *cli, const struct pool_runner_config *config)
{
    struct pool_runner r = {.cli = cli, .config = config};
    struct errmsg msg = {.text = ""};
    uint8_t id[ID_BYTES];
    AUTO_CLOSE int signals = signals_open();
    if (signals < 0 || getrandom(id, sizeof id, 0) != sizeof id) {
        return cli_fail(status_of(STATUS_IO), strerror(errno));
    }
    hex_format(bytes_of(id, sizeof id), r.id);
    log_open("skep-pool", LOG_LEVEL_INFO, LOG_FORMAT_KV, STDERR_FILENO);
    int code = CLI_DONE;
    r.client = cli_connect(cli, &code);
    if (r.client == nullptr) {
        return code;
    }
    client_on_wait(r.client, nullptr, nullptr); /* ASK_MS bounds the wait for a leader too. */
    struct status s = loop(&r, signals, &msg);
    for (size_t i = 0; i < ORDERS_MAX; i++) {
        order_free(&r.orders[i]);
    }
    client_close(r.client);
    if (s.code == STATUS_NOT_FOUND && r.accepted) {
        LOG_INFO("the pool was deleted", LOG_STR("pool", config->pool));
        return CLI_DONE;
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}
