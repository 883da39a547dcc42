#include "agent/egress/egress.h"

#include "agent/egress/egress_rules.h"
#include "agent/egress/firewall.h"
#include "agent/egress/nameserver.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <utlist.h>

/* The digests of lists are odd, so the leader answers this value with its list. */
enum { DIGEST_OF_NO_LIST = 2 };

enum work_kind {
    WORK_ADD,
    WORK_REMOVE,
    WORK_ADOPT,
    WORK_SCHEDULERS,
    WORK_PORTS,
    WORK_LOOKUP, /* of schedulers' names, once more */
    WORK_LOOK,   /* whether somebody has changed the rules */
    WORK_WATCH,
    WORK_TIDY,  /* what a former agent has left */
    WORK_PROBE, /* again, after a failure */
    WORK_FIREWALL,
    WORK_END
};

struct egress_work {
    struct egress *egress;
    uv_work_t running;
    bool begun;
    enum work_kind kind;
    char id[ID_STRING_BYTES];
    int netns_fd; /* -1: none */
    struct name space;
    struct buffer ports;
    char **texts; /* rules, or addresses */
    size_t count;
    bool looked_up;
    struct shield_found found; /* then */
    const struct egress_wait *wait;
    uint64_t refused;
    bool restored;
    struct firewall_block block;
    struct status status;
    struct errmsg msg;
    struct egress_work *prev, *next;
};

struct egress {
    uv_loop_t *loop;
    char data[EGRESS_PATH_BYTES_MAX - ID_STRING_BYTES - 32];
    struct config_network network; /* with the machine's resolver, where that is asked for */
    struct egress_host *host;
    struct errmsg why_not;
    bool able;
    bool off;                  /* by configuration: instances of a former agent may have networks */
    struct egress_work *queue; /* in the order in which it was asked for; until it is done */
    struct egress_stats stats;
    uint64_t ports_digest; /* of the list that is in force, or queued */
    char **schedulers;     /* that cells are kept from */
    size_t schedulers_count;
    uint64_t again_ms;    /* between two looks at names that are not known; 0: all are */
    uint64_t again_at_ms; /* all are looked up again */
    bool has_table;       /* or had: to be looked after */
    bool watching, probing;
    uint64_t firewall_at_ms; /* of the next look; UINT64_MAX during a look */
    char firewall[sizeof(struct firewall_block) + 16];
    uv_poll_t changes; /* readable: somebody may have changed the rules */
    bool listens;      /* the above is open */
    void (*closed)(void *data);
    void *closed_data;
};

/* ---- Texts ---- */

static void texts_free(char **texts, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(texts[i]);
    }
    mem_free(texts);
}

static bool texts_equal(char *const *a, const char *const *b, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(a[i], b[i]) != 0) {
            return false;
        }
    }
    return true;
}

/* NULL when out of memory. */
static char **texts_copy(const char *const *from, size_t count)
{
    char **out = mem_zalloc(count + 1, sizeof *out);
    for (size_t i = 0; out != nullptr && i < count; i++) {
        out[i] = mem_strdup(from[i]);
        if (out[i] == nullptr) {
            texts_free(out, count);
            return nullptr;
        }
    }
    return out;
}

/* ---- The queue ---- */

static void work_free(struct egress_work *w)
{
    texts_free(w->texts, w->count);
    cleanup_close(&w->netns_fd);
    buffer_close(&w->ports);
    mem_free(w);
}

static struct egress_work *work_new(enum work_kind kind, const char *id)
{
    struct egress_work *w = mem_zalloc(1, sizeof *w);
    if (w != nullptr) {
        w->kind = kind;
        w->netns_fd = -1;
        (void)snprintf(w->id, sizeof w->id, "%s", id);
    }
    return w;
}

/* On the thread pool; nothing of the loop's is touched but this piece of work. */
static void on_work(uv_work_t *running)
{
    struct egress_work *w = running->data;
    struct egress *e = w->egress;
    switch (w->kind) {
    case WORK_ADD: {
        const struct egress_request request = {
            .netns_fd = w->netns_fd, .space = w->space, .rules = w->texts, .count = w->count};
        w->status = egress_host_add(e->host, w->id, &request, &w->msg);
        break;
    }
    case WORK_PORTS:
        w->status = egress_host_ports(e->host, bytes_of(w->ports.data, w->ports.size), &w->msg);
        break;
    case WORK_REMOVE:
        w->status = egress_host_remove(e->host, w->id, &w->msg);
        break;
    case WORK_ADOPT:
        w->status = egress_host_adopt(e->host, &w->msg);
        break;
    case WORK_SCHEDULERS:
        if (!w->looked_up) {
            shield_look_up(w->texts, w->count, &w->found);
        }
        w->status = egress_host_schedulers(e->host, w->texts, w->count, &w->found, &w->msg);
        break;
    case WORK_LOOKUP:
        shield_look_up(w->texts, w->count, &w->found);
        break;
    case WORK_LOOK:
        w->status = egress_host_look(e->host, &w->restored, &w->msg);
        break;
    case WORK_WATCH:
        w->status = egress_host_watch(e->host, &w->refused, &w->restored, &w->msg);
        break;
    case WORK_PROBE:
        w->status = egress_host_probe(e->host, &w->msg);
        break;
    case WORK_FIREWALL:
        firewall_look(&w->block);
        break;
    case WORK_TIDY:
    case WORK_END:
        egress_host_end(e->host);
        break;
    }
}

static bool schedulers_put(struct egress *e, enum work_kind kind, const struct shield_found *found);
static void changes_await(struct egress *e);

static void again_later(struct egress *e, bool all_known)
{
    uint64_t twice = e->again_ms < EGRESS_AGAIN_MS_MAX ? 2 * e->again_ms : e->again_ms;
    twice = twice != 0 ? twice : EGRESS_AGAIN_MS;
    e->again_ms = all_known ? 0 : twice;
    e->again_at_ms = uv_now(e->loop) + (all_known ? EGRESS_AGAIN_MS_MAX : twice);
}

/* Nothing comes behind the end; and when the list is another one now, it is looked up itself. */
static void found_take(struct egress *e, const struct egress_work *w)
{
    if (e->closed == nullptr && w->count == e->schedulers_count &&
        texts_equal(e->schedulers, (const char *const *)w->texts, w->count) &&
        !schedulers_put(e, WORK_SCHEDULERS, &w->found)) {
        again_later(e, e->again_ms == 0);
    }
}

/* The rules that protect the schedulers are queued before any cell's network can be. */
static void probe_take(struct egress *e, const struct egress_work *w)
{
    e->probing = false;
    if (!status_is_ok(w->status)) {
        e->why_not = w->msg;
    } else if (e->closed == nullptr && schedulers_put(e, WORK_SCHEDULERS, nullptr)) {
        e->able = true;
        e->stats.able = 1;
        LOG_INFO("network egress is available");
    }
}

static void firewall_take(struct egress *e, const struct firewall_block *block)
{
    enum { LOOK_EVERY_MS = 10000 };
    if (block->what[0] != '\0' && e->firewall[0] == '\0') {
        LOG_WARN("functions cannot reach the network", LOG_STR("why", block->what),
                 LOG_STR("fix", block->fix));
    }
    e->firewall[0] = '\0';
    if (block->what[0] != '\0') {
        (void)snprintf(e->firewall, sizeof e->firewall, "%s; fix: %s", block->what, block->fix);
    }
    e->firewall_at_ms = uv_now(e->loop) + LOOK_EVERY_MS;
}

static void work_tell(struct egress *e, const struct egress_work *w)
{
    bool good = status_is_ok(w->status);
    e->stats.restored += w->restored ? 1 : 0;
    if (w->kind == WORK_ADD) {
        e->stats.cells += good ? 1 : 0;
        e->stats.failed += good ? 0 : 1;
        if (w->wait != nullptr) {
            w->wait->done(w->wait->data, w->status, w->msg.text);
        }
    } else if (w->kind == WORK_REMOVE && good) {
        e->stats.cells -= e->stats.cells > 0 ? 1 : 0;
    } else if (w->kind == WORK_SCHEDULERS) {
        e->stats.open = good ? 0 : 1;
        again_later(e, good);
        if (w->looked_up && w->status.code == STATUS_UNAVAILABLE) {
            return; /* it was told the first time */
        }
    } else if (w->kind == WORK_PORTS && !good) {
        e->ports_digest = DIGEST_OF_NO_LIST;
    } else if (w->kind == WORK_PROBE) {
        probe_take(e, w);
        return;
    } else if (w->kind == WORK_FIREWALL) {
        firewall_take(e, &w->block);
    } else if (w->kind == WORK_LOOKUP) {
        found_take(e, w);
    } else if (w->kind == WORK_LOOK) {
        changes_await(e);
    } else if (w->kind == WORK_WATCH) {
        changes_await(e);
        e->watching = false;
        e->stats.refused = good ? w->refused : e->stats.refused;
    }
    if (!good && w->kind != WORK_ADD) {
        LOG_WARN("cannot maintain the networks of cells", LOG_STR("instance", w->id),
                 LOG_STR("why", w->msg.text));
    }
}

static void end_all(struct egress *e)
{
    void (*closed)(void *data) = e->closed;
    void *data = e->closed_data;
    egress_host_close(e->host);
    texts_free(e->schedulers, e->schedulers_count);
    mem_free(e);
    closed(data);
}

static void on_changes_closed(uv_handle_t *handle)
{
    end_all(handle->data);
}

static void end(struct egress *e)
{
    if (e->listens) {
        uv_close((uv_handle_t *)&e->changes, on_changes_closed);
    } else {
        end_all(e);
    }
}

static bool goes_beside(const struct egress_work *w, const struct egress_work *removal)
{
    if (removal->kind == WORK_LOOKUP || removal->kind == WORK_FIREWALL) {
        return w->kind != WORK_END;
    }
    return removal->kind == WORK_REMOVE &&
           (w->kind == WORK_ADD || w->kind == WORK_LOOK || w->kind == WORK_WATCH) &&
           strcmp(w->id, removal->id) != 0;
}

static bool may_begin(const struct egress *e, const struct egress_work *w)
{
    const struct egress_work *before = e->queue;
    while (before != w && (goes_beside(before, w) || goes_beside(w, before))) {
        before = before->next;
    }
    return before == w;
}

static void on_done(uv_work_t *running, int status);

static void begin(struct egress *e)
{
    struct egress_work *w;
    DL_FOREACH(e->queue, w) {
        if (!w->begun && may_begin(e, w)) {
            w->begun = true;
            w->running.data = w;
            int rc = uv_queue_work(e->loop, &w->running, on_work, on_done);
            CHECK(rc == 0);
        }
    }
}

static void on_done(uv_work_t *running, int status)
{
    struct egress_work *w = running->data;
    struct egress *e = w->egress;
    CHECK(status == 0);
    DL_DELETE(e->queue, w);
    bool over = w->kind == WORK_END;
    work_tell(e, w);
    work_free(w);
    if (over) {
        end(e);
    } else {
        begin(e);
    }
}

static void work_put(struct egress *e, struct egress_work *w)
{
    w->egress = e;
    DL_APPEND(e->queue, w);
    begin(e);
}

/* ---- Changes by others ---- */

/* Nothing more is waited for until somebody has looked: what can be read stays so until then. */
static void on_changes(uv_poll_t *poll, int, int)
{
    struct egress *e = poll->data;
    (void)uv_poll_stop(poll);
    struct egress_work *w = e->closed == nullptr ? work_new(WORK_LOOK, "") : nullptr;
    if (w != nullptr) {
        work_put(e, w); /* without memory, the next heartbeat looks */
    }
}

static void changes_await(struct egress *e)
{
    if (e->listens && e->closed == nullptr) {
        int rc = uv_poll_start(&e->changes, UV_READABLE, on_changes);
        CHECK(rc == 0);
    }
}

/* From now on there is a table. */
static void table_follow(struct egress *e)
{
    int fd;
    struct errmsg msg = {};
    e->has_table = true;
    if (e->listens) {
        return;
    }
    if (!status_is_ok(egress_host_listen(e->host, &fd, &msg))) {
        LOG_WARN("cannot watch for changes to the nftables rules of cells",
                 LOG_STR("why", msg.text));
        return;
    }
    int rc = uv_poll_init(e->loop, &e->changes, fd);
    CHECK(rc == 0);
    e->changes.data = e;
    uv_unref((uv_handle_t *)&e->changes);
    e->listens = true;
    changes_await(e);
}

/* ---- Opening and closing ---- */

struct status egress_open(struct egress **out, uv_loop_t *loop, const char *data, const char *node,
                          const struct config_network *network, struct errmsg *msg)
{
    struct egress *e = mem_zalloc(1, sizeof *e);
    if (e == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    e->loop = loop;
    e->again_at_ms = UINT64_MAX;
    e->network = *network;
    /* With systemd-resolved, the first file names only its stub on the loopback. */
    if (network->host_resolver != HOST_RESOLVER_NO &&
        !nameserver_adopt(&e->network, "/etc/resolv.conf")) {
        (void)nameserver_adopt(&e->network, "/run/systemd/resolve/resolv.conf");
    }
    (void)snprintf(e->data, sizeof e->data, "%s", data);
    struct status s = egress_host_open(&e->host, data, node, &e->network, msg);
    if (!status_is_ok(s)) {
        mem_free(e);
        return s;
    }
    e->ports_digest = egress_host_ports_load(e->host);
    e->off = network->off;
    if (network->off) {
        status_ignore(
            status_fail(&e->why_not, STATUS_UNSUPPORTED, "network.egress is off on this node"));
    } else {
        e->able = status_is_ok(egress_host_probe(e->host, &e->why_not));
    }
    e->stats.able = e->able ? 1 : 0;
    *out = e;
    return status_ok();
}

void egress_close(struct egress *e, void (*closed)(void *data), void *data)
{
    CHECK(e->closed == nullptr);
    e->closed = closed;
    e->closed_data = data;
    work_put(e, mem_must(work_new(WORK_END, "")));
}

void egress_retry(struct egress *e)
{
    struct egress_work *w = e->able || e->off || e->probing ? nullptr : work_new(WORK_PROBE, "");
    if (w != nullptr) {
        e->probing = true;
        work_put(e, w);
    }
}

const char *egress_firewall(const struct egress *e)
{
    return e->firewall;
}

bool egress_able(const struct egress *e, const char **why)
{
    *why = e->why_not.text;
    return e->able;
}

/* ---- Instances ---- */

/* Its own namespace and rules, for as long as the work takes. */
static struct status wish_copy(struct egress_work *w, const struct egress_wish *wish,
                               struct errmsg *msg)
{
    const char *texts[MANIFEST_EGRESS_MAX];
    for (size_t i = 0; i < wish->count; i++) {
        texts[i] = wish->rules[i].text;
    }
    w->texts = texts_copy(texts, wish->count);
    if (w->texts == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    w->count = wish->count;
    qname_namespace(wish->function, &w->space);
    if (wish->netns_fd >= 0) {
        w->netns_fd = fcntl(wish->netns_fd, F_DUPFD_CLOEXEC, 0);
        return w->netns_fd >= 0
                   ? status_ok()
                   : status_fail(msg, status_from_errno(errno), "dup: %s", strerror(errno));
    }
    return status_ok();
}

static bool has_internet(const struct text *rules, size_t count)
{
    size_t i = 0;
    while (i < count && strcmp(rules[i].text, EGRESS_INTERNET) != 0) {
        i++;
    }
    return i < count;
}

bool egress_has_names(const struct egress *e, const struct text *rules, size_t count)
{
    return egress_resolves(&e->network, has_internet(rules, count));
}

struct status egress_add(struct egress *e, struct id128 instance, const struct egress_wish *wish,
                         struct egress_wait *wait, struct errmsg *msg)
{
    if (!e->able) {
        return status_fail(msg, STATUS_UNSUPPORTED, "no network egress on this node: %s",
                           e->why_not.text);
    }
    if (e->network.host_resolver != HOST_RESOLVER_NO && !e->network.has_resolver &&
        has_internet(wish->rules, wish->count)) {
        return status_fail(msg, STATUS_UNAVAILABLE, /* The leader then tries another node. */
                           "egress: internet needs a resolver, and this node's /etc/resolv.conf "
                           "names no IPv4 server outside the loopback; set network.resolver in "
                           "agent.yaml");
    }
    if (wish->count > MANIFEST_EGRESS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "network.egress: more than %d rules",
                           MANIFEST_EGRESS_MAX);
    }
    char id[ID_STRING_BYTES];
    id_format(instance, INSTANCE_PREFIX, id);
    struct egress_work *w = work_new(WORK_ADD, id);
    if (w == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status s = wish_copy(w, wish, msg);
    if (!status_is_ok(s)) {
        work_free(w);
        return s;
    }
    w->wait = wait;
    table_follow(e);
    work_put(e, w);
    return status_ok();
}

void egress_forget(struct egress *e, const struct egress_wait *wait)
{
    struct egress_work *w;
    DL_FOREACH(e->queue, w) {
        if (w->wait == wait) {
            w->wait = nullptr;
        }
    }
}

static void remove_named(void *arg, const char *id)
{
    struct egress *e = arg;
    struct egress_work *w = work_new(WORK_REMOVE, id);
    if (w == nullptr) {
        LOG_WARN("out of memory: a cell's network remains until the agent restarts",
                 LOG_STR("instance", id));
        return;
    }
    work_put(e, w);
}

void egress_remove(struct egress *e, struct id128 instance)
{
    char id[ID_STRING_BYTES];
    id_format(instance, INSTANCE_PREFIX, id);
    remove_named(e, id);
}

struct sweep {
    struct egress *egress;
    bool any_alive;
    bool (*alive)(void *arg, struct id128 instance);
    void *arg;
};

static bool is_alive(const struct sweep *s, const char *text)
{
    struct id128 id;
    struct status parsed = id_parse(text, INSTANCE_PREFIX, &id, nullptr);
    CHECK(status_is_ok(parsed)); /* egress_host_each looks for ids */
    return s->alive(s->arg, id);
}

static void sweep_look(void *arg, const char *text)
{
    struct sweep *s = arg;
    s->any_alive = s->any_alive || is_alive(s, text);
}

static void sweep_one(void *arg, const char *text)
{
    const struct sweep *s = arg;
    s->egress->stats.cells++;
    if (!is_alive(s, text)) {
        LOG_INFO("removing a leftover cell network", LOG_STR("instance", text));
        remove_named(s->egress, text);
    }
}

void egress_sweep(struct egress *e, bool (*alive)(void *arg, struct id128 instance), void *arg)
{
    struct sweep sweep = {.egress = e, .alive = alive, .arg = arg};
    egress_host_each(e->host, sweep_look, &sweep);
    if (sweep.any_alive) {
        table_follow(e);
        work_put(e, mem_must(work_new(WORK_ADOPT, "")));
    }
    egress_host_each(e->host, sweep_one, &sweep);
    if (!sweep.any_alive) {
        work_put(e, mem_must(work_new(WORK_TIDY, "")));
    }
}

/* ---- The node ---- */

/* Those that are known to us; found is NULL when they are still to be looked up. False: out of
 * memory. */
static bool schedulers_put(struct egress *e, enum work_kind kind, const struct shield_found *found)
{
    char **copy = texts_copy((const char *const *)e->schedulers, e->schedulers_count);
    struct egress_work *w = work_new(kind, "");
    if (copy == nullptr || w == nullptr) {
        texts_free(copy, copy != nullptr ? e->schedulers_count : 0);
        mem_free(w);
        return false;
    }
    w->texts = copy;
    w->count = e->schedulers_count;
    if (found != nullptr) {
        w->looked_up = true;
        w->found = *found;
    }
    work_put(e, w);
    return true;
}

void egress_schedulers(struct egress *e, const char *const *addresses, size_t count)
{
    CHECK(count <= EGRESS_SCHEDULERS_MAX);
    if (count == e->schedulers_count && texts_equal(e->schedulers, addresses, count)) {
        return;
    }
    char **kept = texts_copy(addresses, count);
    if (kept == nullptr) {
        return; /* the next word of the leader tries again */
    }
    texts_free(e->schedulers, e->schedulers_count);
    e->schedulers = kept;
    e->schedulers_count = count;
    if ((e->able || e->off) && !schedulers_put(e, WORK_SCHEDULERS, nullptr)) {
        texts_free(e->schedulers, e->schedulers_count);
        e->schedulers = nullptr;
        e->schedulers_count = 0;
    }
}

void egress_ports_set(struct egress *e, struct bytes list)
{
    const uint64_t digest = open_ports_digest(list);
    if (digest == e->ports_digest || e->closed != nullptr) {
        return;
    }
    struct egress_work *w = work_new(WORK_PORTS, "");
    if (w == nullptr) {
        return; /* The leader answers the next heartbeat with the list again. */
    }
    if (!status_is_ok(buffer_append(&w->ports, list.data, list.size))) {
        work_free(w);
        return;
    }
    e->ports_digest = digest;
    work_put(e, w);
}

uint64_t egress_ports_digest(const struct egress *e)
{
    return e->ports_digest;
}

void egress_tick(struct egress *e, uint64_t now_ms)
{
    struct egress_work *look = e->able && e->closed == nullptr && now_ms >= e->firewall_at_ms
                                   ? work_new(WORK_FIREWALL, "")
                                   : nullptr;
    if (look != nullptr) {
        e->firewall_at_ms = UINT64_MAX;
        work_put(e, look);
    }
    if (now_ms >= e->again_at_ms && schedulers_put(e, WORK_LOOKUP, nullptr)) {
        e->again_at_ms = UINT64_MAX; /* until it is done */
    }
    if (e->watching || !e->has_table) {
        return;
    }
    struct egress_work *w = work_new(WORK_WATCH, "");
    if (w != nullptr) {
        e->watching = true;
        work_put(e, w);
    }
}

struct egress_stats egress_stats(const struct egress *e)
{
    return e->stats;
}

void egress_paths(const struct egress *e, struct id128 instance, char netns[EGRESS_PATH_BYTES_MAX],
                  char resolv[EGRESS_PATH_BYTES_MAX])
{
    char id[ID_STRING_BYTES];
    id_format(instance, INSTANCE_PREFIX, id);
    (void)snprintf(netns, EGRESS_PATH_BYTES_MAX, "%s/netns/%s", e->data, id);
    (void)snprintf(resolv, EGRESS_PATH_BYTES_MAX, "%s", "");
    if (e->network.has_resolver) {
        (void)snprintf(resolv, EGRESS_PATH_BYTES_MAX, "%s/netns/resolv.conf", e->data);
    }
}
