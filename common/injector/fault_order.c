#include "common/injector/fault_order.h"

#include "common/units.h"
#include "proto/drill.h"

#include <stdcountof.h>
#include <string.h>

static const struct peer_word {
    const char *text; /* a name follows a text that ends with a slash */
    enum role role;
} peer_words[] = {
    {"schedulers", ROLE_SCHEDULER}, {"agents", ROLE_AGENT}, {"web", ROLE_WEB},
    {"scheduler/", ROLE_SCHEDULER}, {"agent/", ROLE_AGENT}, {"gateway/", ROLE_WEB},
};

static struct status peer_parse(const char *text, size_t size, struct fault_peer *out,
                                struct errmsg *msg)
{
    for (size_t i = 0; i < countof(peer_words); i++) {
        const struct peer_word *w = &peer_words[i];
        size_t length = strlen(w->text);
        bool named = w->text[length - 1] == '/';
        if ((named ? size >= length : size == length) && memcmp(text, w->text, length) == 0) {
            out->role = w->role;
            return named ? name_parse("the name", text + length, size - length, &out->name, msg)
                         : status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not schedulers, agents, web, scheduler/NAME or agent/NAME",
                       quoted);
}

static struct status peers_add(struct fault_order *o, const char *list, bool except,
                               struct errmsg *msg)
{
    for (bool more = true; more;) {
        list += strspn(list, " ");
        size_t size = strcspn(list, ",");
        if (o->peers_count == FAULT_PEERS_MAX) {
            return status_fail(msg, STATUS_LIMIT, "a fault names at most %d peers",
                               FAULT_PEERS_MAX);
        }
        struct fault_peer *p = &o->peers[o->peers_count++];
        *p = (struct fault_peer){.except = except};
        TRY(peer_parse(list, size, p, msg));
        more = list[size] == ',';
        list += size + 1;
    }
    return status_ok();
}

static bool takes_peers(enum fault_kind kind)
{
    return kind == FAULT_NET_CUT || kind == FAULT_NET_SLOW;
}

static bool takes_delay(enum fault_kind kind)
{
    return kind == FAULT_NET_SLOW || kind == FAULT_DISK_SLOW;
}

static struct status argument_take(struct fault_order *o, const struct pair *arg,
                                   struct errmsg *msg)
{
    bool except = strcmp(arg->key, "except") == 0;
    if (takes_peers(o->kind) && (except || strcmp(arg->key, "from") == 0)) {
        return peers_add(o, arg->value, except, msg);
    }
    if (o->kind == FAULT_NET_CUT && strcmp(arg->key, "clients") == 0) {
        o->cuts_clients = strcmp(arg->value, "true") == 0;
        return status_ok();
    }
    if (!takes_delay(o->kind) || strcmp(arg->key, "delay_ms") != 0) {
        return status_fail(msg, STATUS_INVALID, "%s has no such argument",
                           fault_kind_name(o->kind));
    }
    uint64_t delay_ms = 0;
    TRY(unit_parse(UNIT_COUNT, arg->value, strlen(arg->value), &delay_ms, msg));
    o->delay_ms = delay_ms > FAULT_DELAY_MS_MAX ? 0 : (uint32_t)delay_ms;
    return status_ok();
}

struct status fault_order_parse(const struct drill *d, struct fault_order *out, struct errmsg *msg)
{
    TRY(fault_kind_find(d->fault, strlen(d->fault), &out->kind, msg));
    out->hold_ms = d->hold_ms;
    out->delay_ms = 0;
    out->peers_count = 0;
    out->cuts_clients = false;
    bool from = false;
    for (size_t i = 0; i < d->args_count; i++) {
        char key[QUOTE_STRING_BYTES];
        text_quote(d->args[i].key, strlen(d->args[i].key), key);
        TRY(status_prefix(msg, argument_take(out, &d->args[i], msg), "%s", key));
        from = from || strcmp(d->args[i].key, "from") == 0;
    }
    if (takes_peers(out->kind) && !from) {
        TRY(peers_add(out, "schedulers,agents", false, msg));
    }
    if (takes_delay(out->kind) && out->delay_ms == 0) {
        return status_fail(msg, STATUS_INVALID, "%s needs a delay between 1ms and %ds", d->fault,
                           FAULT_DELAY_MS_MAX / 1000);
    }
    uint32_t max = out->kind == FAULT_PROCESS_PAUSE ? FAULT_PAUSE_MS_MAX : DRILL_HELD_MS_MAX;
    if (out->kind != FAULT_PROCESS_KILL && (d->hold_ms == 0 || d->hold_ms > max)) {
        return status_fail(msg, STATUS_INVALID, "%s lasts between 1ms and %us", d->fault,
                           max / 1000);
    }
    return status_ok();
}

bool fault_order_affects(const struct fault_order *o, const struct identity *peer)
{
    bool named = false;
    for (size_t i = 0; i < o->peers_count; i++) {
        const struct fault_peer *p = &o->peers[i];
        if (p->role == peer->role &&
            (p->name.text[0] == '\0' || strcmp(p->name.text, peer->name.text) == 0)) {
            if (p->except) {
                return false;
            }
            named = true;
        }
    }
    return named;
}
