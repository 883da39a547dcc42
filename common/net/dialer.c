#include "common/net/link_internal.h"

#include "common/check.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

/* On nng's threads. */
static void on_dialled(void *arg)
{
    struct dialer *d = arg;
    d->letter.kind = LETTER_DIALLED;
    mailbox_put(&d->hub->mailbox, &d->letter);
}

static void redial_plan(struct dialer *d)
{
    d->state = DIALER_WAITING;
    /* Half to all of the back-off, so that a crowd spreads out. */
    uint64_t half = d->backoff_ms / 2;
    d->redial_ms = hub_now(d->hub) + (int64_t)(half + hub_random(d->hub) % (half + 1));
    uint32_t max = d->hub->limits.redial_ms_max;
    d->backoff_ms = d->backoff_ms > max / 2 ? max : d->backoff_ms * 2;
    hub_timer_by(d->hub, d->redial_ms);
}

static void dial_failed(struct dialer *d, struct status why, const char *reason)
{
    struct link_hub *hub = d->hub;
    redial_plan(d);
    if (hub->events.on_dial_failed != nullptr) {
        hub->events.on_dial_failed(hub->events.data, d->address, why, reason);
    }
}

/* ---- One address ---- */

/* Tries the next address, with its part of the attempt's time. */
static int host_dial(struct dialer *d)
{
    char url[LINK_ADDRESS_BYTES + 16];
    nng_stream_dialer *nng = nullptr;
    (void)snprintf(url, sizeof url, "tcp://%s:%s", d->hosts.text[d->host % d->hosts.count],
                   d->port);
    int rv = nng_stream_dialer_alloc(&nng, url);
    if (rv == 0) {
        rv = nng_stream_dialer_set_bool(nng, NNG_OPT_TCP_NODELAY, true);
    }
    if (rv != 0) {
        if (nng != nullptr) {
            nng_stream_dialer_free(nng);
        }
        return rv;
    }
    int64_t now_ms = hub_now(d->hub);
    int64_t left_ms = d->deadline_ms > now_ms ? d->deadline_ms - now_ms : 0;
    int64_t part_ms = left_ms / (int64_t)(d->hosts.count - d->tried);
    d->tried++;
    if (d->tried < d->hosts.count && part_ms > HOST_MS_MAX) {
        part_ms = HOST_MS_MAX;
    }
    d->host_deadline_ms = now_ms + part_ms;
    d->nng = nng;
    d->state = DIALER_DIALLING;
    d->busy = true;
    d->timed_out = false;
    hub_timer_by(d->hub, d->host_deadline_ms);
    nng_stream_dialer_dial(nng, d->aio);
    return 0;
}

/* This address will not do: the next one, or the end of the attempt. */
static void host_failed(struct dialer *d, struct status why, const char *text)
{
    char reason[LINK_REASON_BYTES];
    const char *host = d->hosts.text[d->host % d->hosts.count];
    if (d->hosts.count == 1) {
        (void)snprintf(reason, sizeof reason, "%s", text);
    } else {
        (void)snprintf(reason, sizeof reason, "%s (%s, the last of %zu addresses)", text, host,
                       d->hosts.count);
    }
    d->host++;
    if (d->tried == d->hosts.count) {
        dial_failed(d, why, reason);
        return;
    }
    int rv = host_dial(d);
    if (rv != 0) {
        dial_failed(d, hub_nng_status(rv), hub_nng_text(rv));
    }
}

void dialer_letter_take(struct dialer *d)
{
    d->busy = false;
    int rv = nng_aio_result(d->aio);
    nng_stream *stream = rv == 0 ? nng_aio_get_output(d->aio, 0) : nullptr;
    nng_stream_dialer_free(d->nng);
    d->nng = nullptr;
    if (d->state == DIALER_STOPPED) {
        if (stream != nullptr) {
            nng_stream_close(stream);
            nng_stream_free(stream);
        }
        hub_timer_by(d->hub, hub_now(d->hub));
        return;
    }
    if (stream == nullptr) {
        bool late = d->timed_out || rv == NNG_ETIMEDOUT;
        host_failed(d, late ? status_of(STATUS_TIMEOUT) : hub_nng_status(rv),
                    late ? "no answer in time" : hub_nng_text(rv));
        return;
    }
    struct status why;
    char reason[LINK_REASON_BYTES];
    d->link = link_new(d->hub, stream, d, &why, reason);
    if (d->link == nullptr) {
        dial_failed(d, why, reason);
        return;
    }
    d->state = DIALER_LINKED;
}

/* ---- The host's addresses ---- */

static void hosts_dial(struct dialer *d)
{
    d->tried = 0;
    int rv = host_dial(d);
    if (rv != 0) {
        dial_failed(d, hub_nng_status(rv), hub_nng_text(rv));
    }
}

/* Without an answer, the addresses that the name had before are worth a try. */
static void hosts_unknown(struct dialer *d, struct status why, const char *reason)
{
    if (d->hosts.count > 0 && why.code != STATUS_INVALID) {
        d->deadline_ms = hub_now(d->hub) + d->hub->limits.handshake_ms;
        hosts_dial(d);
    } else {
        dial_failed(d, why, reason);
    }
}

void dialer_found_take(struct dialer *d)
{
    struct errmsg msg = {};
    struct host_addresses found;
    struct status s = lookup_finish(d->lookup, &found, &msg);
    d->lookup = nullptr;
    if (d->state == DIALER_STOPPED) {
        hub_timer_by(d->hub, hub_now(d->hub));
        return;
    }
    if (status_is_ok(s) && (d->state == DIALER_ASKING || d->state == DIALER_WAITING)) {
        d->hosts = found;
    }
    if (d->state == DIALER_ASKING && status_is_ok(s)) {
        d->deadline_ms = hub_now(d->hub) + d->hub->limits.handshake_ms;
        hosts_dial(d);
    } else if (d->state == DIALER_ASKING) {
        hosts_unknown(d, s, msg.text);
    }
}

/* ---- Attempts ---- */

static void dial_start(struct dialer *d)
{
    d->deadline_ms = hub_now(d->hub) + d->hub->limits.handshake_ms;
    if (!d->named) {
        hosts_dial(d);
        return;
    }
    /* The question of an earlier attempt may still be open. */
    if (d->lookup == nullptr) {
        char host[HOST_BYTES];
        (void)snprintf(host, sizeof host, "%.*s", (int)(d->port - 1 - d->address), d->address);
        struct status s =
            lookup_start(&d->lookup, host, d->hub->hosts, &d->hub->mailbox, &d->found_letter);
        if (!status_is_ok(s)) {
            hosts_unknown(d, s,
                          s.code == STATUS_LIMIT ? "too many names are being looked up"
                                                 : "out of memory");
            return;
        }
    }
    d->deadline_ms += HOST_MS_MAX; /* libc turns to the second name server after 5 s. */
    d->state = DIALER_ASKING;
    hub_timer_by(d->hub, d->deadline_ms);
}

static void asked_too_long(struct dialer *d)
{
    hosts_unknown(d, status_of(STATUS_TIMEOUT),
                  "no name server answers in time: see /etc/resolv.conf, or use an IP address");
}

int64_t dialer_tick(struct dialer *d, int64_t now_ms)
{
    if (d->state == DIALER_WAITING && now_ms >= d->redial_ms) {
        dial_start(d);
    }
    if (d->state == DIALER_ASKING && now_ms >= d->deadline_ms) {
        asked_too_long(d);
    }
    if (d->state == DIALER_DIALLING && !d->timed_out && now_ms >= d->host_deadline_ms) {
        d->timed_out = true;
        nng_stream_dialer_close(d->nng);
    }
    switch (d->state) {
    case DIALER_WAITING:
        return d->redial_ms;
    case DIALER_ASKING:
        return d->deadline_ms;
    case DIALER_DIALLING:
        return d->timed_out ? NEVER_MS : d->host_deadline_ms;
    case DIALER_LINKED:
    case DIALER_STOPPED:
        break;
    }
    return NEVER_MS;
}

void dialer_unlinked(struct dialer *d, int64_t lived_ms)
{
    CHECK(d->state == DIALER_LINKED);
    d->link = nullptr;
    d->host += lived_ms == 0; /* Somebody else may answer there. */
    if (lived_ms >= d->hub->limits.redial_ms_max) {
        d->backoff_ms = d->hub->limits.redial_ms_min;
    }
    redial_plan(d);
}

void dialer_unwelcome(struct dialer *d)
{
    d->backoff_ms = UNWELCOME_TIMES * d->hub->limits.redial_ms_max;
}

void dialer_stop(struct dialer *d)
{
    if (d->state == DIALER_STOPPED) {
        return;
    }
    d->state = DIALER_STOPPED;
    if (d->busy) {
        nng_stream_dialer_close(d->nng);
    }
    if (d->lookup != nullptr && lookup_abandon(d->lookup)) {
        d->lookup = nullptr;
    }
    if (d->link != nullptr) {
        d->link->dialer = nullptr;
        link_end(d->link, status_of(STATUS_CANCELED), "no longer needed");
        d->link = nullptr;
    }
    hub_timer_by(d->hub, hub_now(d->hub));
}

bool dialer_idle(const struct dialer *d)
{
    return d->state == DIALER_STOPPED && !d->busy && d->lookup == nullptr;
}

void dialer_free(struct dialer *d)
{
    nng_aio_free(d->aio);
    mem_free(d);
}

static void host_read(struct dialer *d)
{
    char host[HOST_BYTES];
    (void)snprintf(host, sizeof host, "%.*s", (int)(d->port - 1 - d->address), d->address);
    d->named = !host_numeric(host);
    d->found_letter.kind = LETTER_FOUND;
    if (!d->named) {
        d->hosts.count = 1;
        (void)snprintf(d->hosts.text[0], HOST_ADDRESS_BYTES, "%s", host);
    }
}

struct status link_hub_dial(struct link_hub *hub, const char *address,
                            const struct identity *expect, uint64_t tag, struct errmsg *msg)
{
    CHECK(!hub->closing);
    size_t size = strlen(address);
    const char *colon = strrchr(address, ':');
    if (colon == nullptr || colon == address || colon[1] == '\0') {
        return status_fail(msg, STATUS_INVALID, "dial %.300s: an address has the form HOST:PORT",
                           address);
    }
    if (size >= LINK_ADDRESS_BYTES || hub->dialers_count >= DIALERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "dial %.300s: %s", address,
                           size >= LINK_ADDRESS_BYTES ? "address too long" : "too many dialers");
    }
    struct dialer *d = mem_zalloc(1, sizeof *d);
    if (d == nullptr || nng_aio_alloc(&d->aio, on_dialled, d) != 0) {
        mem_free(d);
        return status_fail(msg, STATUS_NOMEM, "dial %s", address);
    }
    nng_aio_set_timeout(d->aio, NNG_DURATION_INFINITE);
    d->hub = hub;
    memcpy(d->address, address, size + 1);
    d->port = d->address + (colon - address) + 1;
    host_read(d);
    d->tag = tag;
    if (expect != nullptr) {
        d->expect = *expect;
    }
    d->backoff_ms = hub->limits.redial_ms_min;
    d->state = DIALER_WAITING;
    d->next = hub->dialers;
    hub->dialers = d;
    hub->dialers_count++;
    /* The loop's time is that of its last turn, which may be long ago. */
    uv_update_time(hub->loop);
    d->redial_ms = hub_now(hub);
    hub_timer_by(hub, d->redial_ms);
    return status_ok();
}

void link_hub_undial(struct link_hub *hub, const char *address, uint64_t tag)
{
    for (struct dialer *d = hub->dialers; d != nullptr; d = d->next) {
        if (d->tag == tag && strcmp(d->address, address) == 0) {
            dialer_stop(d);
        }
    }
}
