#include "scheduler/web/proxy/route_follower.h"

#include "common/log.h"
#include "common/manifest/web.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <string.h>

struct followed_domain {
    char host[WEB_HOST_BYTES_MAX + 1];
    struct digest digest; /* of the chain */
    /* PEM, until the first handshake for the domain: parsing all of them would stall the loop for
     * seconds. */
    char *chain, *key;
    struct http_certificate *certificate; /* may be NULL */
    uint64_t pass;                        /* the last pass that listed the domain */
    UT_hash_handle hh;
};

/* ---- Domains ---- */

static struct followed_domain *domain_find(const struct route_follower *f, const char *host)
{
    struct followed_domain *d;
    HASH_FIND_STR(f->domains, host, d);
    return d;
}

static void texts_drop(struct followed_domain *d)
{
    mem_free(d->chain);
    pki_key_free(d->key);
    d->chain = d->key = nullptr;
}

static struct status domain_take(struct route_follower *f, const struct state_domain *r)
{
    const struct bytes pem = bytes_of(r->certificate, strlen(r->certificate));
    struct digest chain;
    TRY(digest_of(&pem, 1, &chain));
    struct followed_domain *d = domain_find(f, r->host);
    if (d == nullptr) {
        if ((d = mem_zalloc(1, sizeof *d)) == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        (void)snprintf(d->host, sizeof d->host, "%s", r->host);
        HASH_ADD_STR(f->domains, host, d);
    }
    d->pass = f->domain_pass;
    if (digest_compare(&chain, &d->digest) == 0) {
        return status_ok();
    }
    texts_drop(d);
    http_certificate_free(d->certificate);
    d->certificate = nullptr;
    d->digest = (struct digest){};
    if (pem.size > 0 && ((d->chain = mem_strdup(r->certificate)) == nullptr ||
                         (d->key = mem_strdup(r->key)) == nullptr)) {
        texts_drop(d);
        return status_of(STATUS_NOMEM);
    }
    d->digest = chain;
    return status_ok();
}

/* d may be NULL. */
static const struct http_certificate *certificate_of(struct followed_domain *d)
{
    if (d != nullptr && d->chain != nullptr) {
        struct errmsg msg = {.text = ""};
        const struct status s = http_certificate_new(d->chain, d->key, &d->certificate, &msg);
        if (!status_is_ok(s)) {
            LOG_ERROR("a domain's certificate cannot be used", LOG_STR("domain", d->host),
                      LOG_STR("why", msg.text));
        }
        if (s.code != STATUS_NOMEM) {
            texts_drop(d);
        }
    }
    return d != nullptr ? d->certificate : nullptr;
}

/* Removes the domains that the current pass has not listed. */
static void domains_sweep(struct route_follower *f)
{
    struct followed_domain *d, *next;
    HASH_ITER(hh, f->domains, d, next) {
        if (d->pass != f->domain_pass) {
            HASH_DEL(f->domains, d);
            texts_drop(d);
            http_certificate_free(d->certificate);
            mem_free(d);
        }
    }
}

bool route_follower_knows(const struct route_follower *f, const char *host)
{
    char wildcard[WEB_HOST_BYTES_MAX + 2];
    web_wildcard_of(host, wildcard);
    return wildcard[0] != '\0' &&
           (route_table_has_host(&f->routes, host) || domain_find(f, host) != nullptr ||
            domain_find(f, wildcard) != nullptr);
}

const struct http_certificate *route_follower_certificate(const struct route_follower *f,
                                                          const char *host)
{
    char wildcard[WEB_HOST_BYTES_MAX + 2];
    web_wildcard_of(host, wildcard);
    const struct http_certificate *own = certificate_of(domain_find(f, host));
    return own != nullptr ? own : certificate_of(domain_find(f, wildcard));
}

void route_follower_bare_domains(const struct route_follower *f,
                                 void (*fn)(void *data, const char *domain), void *data)
{
    for (const struct followed_domain *d = f->domains; d != nullptr; d = d->hh.next) {
        if (d->chain == nullptr && d->certificate == nullptr) {
            fn(data, d->host);
        }
    }
}

/* ---- Following ---- */

static void on_page(struct upstream_request *r, const struct message *m);

/* After a failure, route_follower_ask begins again. */
static void page_ask(struct route_follower *f, struct followed_list *l, const char *after)
{
    const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                              .web_list_get = {.domains = l == &f->domain_list,
                                               .index = l->index,
                                               .after = after,
                                               .gateway = f->gateway}};
    l->pass_index = after[0] != '\0' ? l->pass_index : 0;
    l->request = (struct upstream_request){.answered = on_page, .data = f};
    status_ignore(upstream_request_start(f->upstream, &l->request, &m, nullptr));
}

static struct status page_take(struct route_follower *f, const struct web_list *page,
                               const char **last)
{
    for (size_t i = 0; i < page->domains_count; i++) {
        TRY(domain_take(f, &page->domains[i]));
        *last = page->domains[i].host;
    }
    for (size_t i = 0; i < page->routes_count; i++) {
        TRY(route_table_add(&f->arriving, &page->routes[i]));
        *last = page->routes[i].function;
        if (page->routes[i].is_public) {
            upstream_expect(f->upstream, *last);
        }
    }
    return status_ok();
}

/* A list that changed between its pages has the index of the first page, so the next request gets
 * the list again at once. */
static void on_page(struct upstream_request *r, const struct message *m)
{
    struct route_follower *f = r->data;
    const bool domains = r == &f->domain_list.request;
    struct followed_list *l = domains ? &f->domain_list : &f->route_list;
    const char *last = "";
    if (m->type != MESSAGE_WEB_LIST) {
        return;
    }
    if (!domains && m->web_list.gateways != nullptr) {
        (void)snprintf(f->gateways, sizeof f->gateways, "%s", m->web_list.gateways);
    }
    if (m->web_list.unchanged) {
        page_ask(f, l, "");
        return;
    }
    if (l->pass_index == 0 && domains) {
        f->domain_pass++;
    } else if (l->pass_index == 0) {
        route_table_close(&f->arriving);
    }
    l->pass_index = l->pass_index != 0 ? l->pass_index : m->web_list.index;
    if (!status_is_ok(page_take(f, &m->web_list, &last))) {
        LOG_ERROR("routes not updated: out of memory");
        return;
    }
    if (m->web_list.more) {
        page_ask(f, l, last);
        return;
    }
    if (domains) {
        domains_sweep(f);
    } else {
        route_table_close(&f->routes);
        f->routes = f->arriving;
        f->arriving = (struct route_table){.hosts = nullptr};
        (void)snprintf(f->functions_domain, sizeof f->functions_domain, "%s",
                       m->web_list.functions_domain);
        (void)snprintf(f->sandboxes_domain, sizeof f->sandboxes_domain, "%s",
                       m->web_list.sandboxes_domain);
        (void)snprintf(f->login_url, sizeof f->login_url, "%s", m->web_list.login_url);
    }
    l->index = l->pass_index;
    if (f->on_list != nullptr) {
        f->on_list(f->data, domains);
    }
    page_ask(f, l, "");
}

void route_follower_ask(struct route_follower *f)
{
    if (f->domain_list.request.upstream == nullptr) {
        page_ask(f, &f->domain_list, "");
    }
    if (f->route_list.request.upstream == nullptr) {
        page_ask(f, &f->route_list, "");
    }
}

void route_follower_announce(struct route_follower *f)
{
    upstream_request_cancel(&f->domain_list.request);
    upstream_request_cancel(&f->route_list.request);
    route_follower_ask(f);
}

bool route_follower_is_ready(const struct route_follower *f)
{
    return f->route_list.index != 0 && f->domain_list.index != 0;
}

void route_follower_close(struct route_follower *f)
{
    upstream_request_cancel(&f->domain_list.request);
    upstream_request_cancel(&f->route_list.request);
    route_table_close(&f->routes);
    route_table_close(&f->arriving);
    f->domain_pass++;
    domains_sweep(f);
}
