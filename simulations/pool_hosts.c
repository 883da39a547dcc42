/* The provider's machines. Each boots, joins if its name's token is still good, and then runs a
 * real agent core over instances that do nothing for as long as their input says. */
#include "simulations/pool_world.h"

#include "common/mem.h"
#include "proto/version.h"

#include <string.h>

enum { START_US = 500000, BEAT_US = 1000000, LISTED_AFTER_END_S = 600 };

struct host *host_create(struct pool_world *w, const char *name, bool joins)
{
    struct host *h = mem_must(mem_zalloc(1, sizeof *h));
    const uint64_t boot_us = pool_world_between(w, POOL_S(w->boot_s) * 3 / 4, POOL_S(w->boot_s));
    h->world = w;
    (void)snprintf(h->name, sizeof h->name, "%s", name);
    h->created_us = w->now_us;
    h->boots_us = joins ? w->now_us + boot_us : UINT64_MAX;
    h->gpus = (struct gpu_inventory){.state = w->gpu_state, .why = "", .driver = "", .cuda = ""};
    DL_APPEND(w->hosts, h);
    pool_world_trace(w, "the provider starts %s%s", name, joins ? "" : ", which will never join");
    return h;
}

struct host *host_find(const struct pool_world *w, const char *name)
{
    struct host *h = w->hosts;
    while (h != NULL && strcmp(h->name, name) != 0) {
        h = h->next;
    }
    return h;
}

uint32_t hosts_count(const struct pool_world *w)
{
    uint32_t count;
    const struct host *h;
    DL_COUNT(w->hosts, h, count);
    return count;
}

uint64_t host_work(const struct host *h)
{
    const struct agent_core_stats s =
        h->agent == NULL ? (struct agent_core_stats){0} : agent_core_stats(h->agent);
    return s.attempts + s.results_kept + s.results_held;
}

/* ---- The agent's environment ---- */

static struct host_instance *instance_find(struct host *h, struct id128 id)
{
    for (struct host_instance *i = h->instances; i < h->instances + HOST_INSTANCES_MAX; i++) {
        if (i->used && id_compare(i->id, id) == 0) {
            return i;
        }
    }
    return NULL;
}

static bool on_send(void *data, uint64_t peer, const struct message *m)
{
    struct host *h = data;
    pool_world_send(h->world, h->world->leader, peer, m);
    return true;
}

static struct status on_start(void *data, const struct start *s, struct errmsg *msg)
{
    struct host *h = data;
    for (struct host_instance *i = h->instances; i < h->instances + HOST_INSTANCES_MAX; i++) {
        if (!i->used) {
            *i = (struct host_instance){
                .id = s->instance, .used = true, .due_us = h->world->now_us + START_US};
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_LIMIT, "too many instances");
}

static void on_stop(void *data, struct id128 instance, bool kill)
{
    (void)kill;
    struct host *h = data;
    struct host_instance *i = instance_find(h, instance);
    if (i != NULL && i->busy && !h->was_cut) {
        pool_world_fail(h->world, "an instance on %s was stopped with work on it", h->name);
    }
    if (i != NULL) {
        i->stopping = true;
    }
}

static struct status on_invoke(void *data, const struct invoke *m, struct errmsg *msg)
{
    (void)msg;
    struct host *h = data;
    struct host_instance *i = instance_find(h, m->instance);
    uint64_t length_s;
    CHECK(i != NULL && !i->busy && m->payload.size == sizeof length_s);
    memcpy(&length_s, m->payload.data, sizeof length_s);
    i->busy = true;
    i->due_us = h->world->now_us + POOL_S(length_s);
    i->result = (struct result){
        .invocation = m->invocation, .attempt = m->attempt, .instance = i->id, .message = ""};
    return status_ok();
}

static void on_cancel(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt)
{
    (void)attempt;
    struct host_instance *i = instance_find(data, instance);
    if (i != NULL && i->busy && id_compare(i->result.invocation, invocation) == 0) {
        i->result.code = STATUS_CANCELED;
        i->due_us = 0;
    }
}

static void on_lead(void *data, uint64_t peer, uint64_t term, const struct lead *l)
{
    (void)data;
    (void)peer;
    (void)term;
    (void)l;
}

/* ---- Life ---- */

void host_cut(struct host *h, uint64_t for_us)
{
    struct pool_world *w = h->world;
    if (h->peer != 0) {
        core_peer_close(w->leader->core, pool_world_time(w), h->peer);
        agent_core_peer_close(h->agent, w->now_us, h->peer);
        h->peer = 0;
    }
    h->was_cut = h->was_cut || for_us > POOL_S(1);
    h->cut_until_us = w->now_us + for_us > h->cut_until_us ? w->now_us + for_us : h->cut_until_us;
}

void host_agent_kill(struct host *h)
{
    host_cut(h, 0);
    agent_core_free(h->agent);
    h->agent = NULL;
    h->boots_us = UINT64_MAX;
}

void host_end(struct host *h)
{
    struct pool_world *w = h->world;
    host_agent_kill(h);
    h->ended_us = w->now_us;
    DL_DELETE(w->hosts, h);
    DL_APPEND(w->hosts_ended, h);
}

/* The tokens of a name serve one machine, and end when its record moves on. */
static bool token_is_good(const struct host *h)
{
    const struct catalog_machine *m = catalog_machine_find(pool_world_catalog(h->world), h->name);
    for (const struct host *other = h->world->hosts; other != NULL; other = other->next) {
        if (other->agent != NULL && strcmp(other->name, h->name) == 0) {
            return false;
        }
    }
    return m != NULL && (m->state == MACHINE_WANTED || m->state == MACHINE_BOOTING);
}

static void join(struct host *h)
{
    const struct agent_env env = {.data = h,
                                  .send = on_send,
                                  .start = on_start,
                                  .stop = on_stop,
                                  .invoke = on_invoke,
                                  .cancel = on_cancel,
                                  .lead = on_lead};
    const struct agent_core_config config = {.boot = h->boots_us,
                                             .cpu_millis = HOST_SLOTS * 1000,
                                             .memory_bytes = (uint64_t)HOST_SLOTS << 30};
    h->boots_us = UINT64_MAX;
    if (token_is_good(h)) {
        CHECK(status_is_ok(agent_core_new(&h->agent, &config, &env)));
        agent_core_gpus(h->agent, h->gpus.state != GPU_STATE_NONE ? &h->gpus : NULL);
    }
}

static void link_step(struct host *h)
{
    struct pool_world *w = h->world;
    const struct catalog_machine *m = catalog_machine_find(pool_world_catalog(w), h->name);
    if ((m == NULL || m->state == MACHINE_REMOVING) &&
        catalog_node_find(pool_world_catalog(w), h->name) == NULL) {
        host_cut(h, 0); /* Its certificate is revoked. */
    } else if (h->peer == 0 && w->now_us >= h->cut_until_us) {
        struct identity who = {.role = ROLE_AGENT};
        memcpy(who.name.text, h->name, sizeof who.name.text);
        h->peer = w->peers++;
        core_peer_open(w->leader->core, pool_world_time(w), h->peer, &who);
        core_agent_speaks(w->leader->core, h->peer, VERSION_LATEST);
        CHECK(status_is_ok(agent_core_peer_open(h->agent, w->now_us, h->peer)));
    }
}

static void instance_step(struct host *h, struct host_instance *i)
{
    const uint64_t now_us = h->world->now_us;
    if (i->stopping) {
        i->used = false;
        agent_core_instance_ended(h->agent, now_us, i->id, STATUS_OK, "");
    } else if (!i->ready && now_us >= i->due_us) {
        i->ready = true;
        agent_core_instance_ready(h->agent, now_us, i->id, 1, START_US, NULL);
    } else if (i->busy && now_us >= i->due_us) {
        i->busy = false;
        agent_core_result(h->agent, now_us, &i->result);
    }
}

static void agent_step(struct host *h)
{
    const uint64_t now_us = h->world->now_us;
    struct instance_usage usages[HOST_INSTANCES_MAX];
    struct heartbeat beat = {
        .instances = usages, .gpu = &h->gpus, .gpu_count = h->gpus.state != GPU_STATE_NONE};
    link_step(h);
    for (struct host_instance *i = h->instances; i < h->instances + HOST_INSTANCES_MAX; i++) {
        if (i->used) {
            instance_step(h, i);
        }
        if (i->used) {
            usages[beat.instances_count++] = (struct instance_usage){.instance = i->id};
        }
    }
    if (now_us >= agent_core_next_us(h->agent)) {
        agent_core_tick(h->agent, now_us);
    }
    if (now_us >= h->beat_us) {
        const struct agent_core_stats s = agent_core_stats(h->agent);
        beat.results_kept = (uint32_t)(1 + s.results_kept + s.results_held);
        h->beat_us = now_us + BEAT_US;
        agent_core_heartbeat(h->agent, now_us, &beat);
    }
}

void hosts_step(struct pool_world *w)
{
    for (struct host *h = w->hosts; h != NULL; h = h->next) {
        if (w->now_us >= h->boots_us) {
            join(h);
        }
        if (h->agent != NULL) {
            agent_step(h);
        }
    }
    struct host *oldest = w->hosts_ended;
    if (oldest != NULL && w->now_us > oldest->ended_us + POOL_S(LISTED_AFTER_END_S)) {
        DL_DELETE(w->hosts_ended, oldest);
        mem_free(oldest);
    }
}

void hosts_receive(struct pool_world *w, uint64_t peer, const struct message *m)
{
    for (struct host *h = w->hosts; h != NULL; h = h->next) {
        if (h->peer == peer) {
            agent_core_receive(h->agent, w->now_us, peer, m);
        }
    }
}

void hosts_close(struct pool_world *w)
{
    struct host *h, *next;
    DL_CONCAT(w->hosts, w->hosts_ended);
    DL_FOREACH_SAFE(w->hosts, h, next) {
        agent_core_free(h->agent);
        mem_free(h);
    }
}
