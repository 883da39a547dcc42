#include "common/net/resolver.h"

#include "common/check.h"
#include "common/mem.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

/* Belongs to the thread and to the owner; the last one frees it. */
struct lookup {
    char host[HOST_BYTES];
    host_source source;
    pthread_mutex_t lock;
    struct mailbox *box; /* NULL: nobody waits */
    struct letter *letter;
    bool answered;
    unsigned owners;
    int rv, system_error;
    struct host_addresses found;
};

static atomic_uint lookups; /* of the process */

/* Stands before libc's for the whole program. nng 1.5 asks with AI_ADDRCONFIG, by which 127.0.0.1
 * itself is not found on a machine whose only other addresses are of IPv6, nor ::1 on the usual
 * one. An IP address needs neither that nor a look at the machine's interfaces. */
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    host_source next = (host_source)dlsym(RTLD_NEXT, "getaddrinfo");
    struct addrinfo plain = {.ai_family = AF_UNSPEC};
    CHECK(next != nullptr);
    if (node != nullptr && hints != nullptr && host_numeric(node)) {
        plain = *hints;
        plain.ai_flags = (plain.ai_flags & ~AI_ADDRCONFIG) | AI_NUMERICHOST;
        hints = &plain;
    }
    return next(node, service, hints, out);
}

bool host_numeric(const char *host)
{
    uint8_t address[sizeof(struct in6_addr)];
    char inner[HOST_ADDRESS_BYTES];
    size_t size = strlen(host);
    if (size > 2 && size < sizeof inner && host[0] == '[' && host[size - 1] == ']') {
        (void)snprintf(inner, sizeof inner, "%.*s", (int)size - 2, host + 1);
        return inet_pton(AF_INET6, inner, address) == 1;
    }
    return inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1;
}

static void lookup_leave(struct lookup *l)
{
    CHECK(pthread_mutex_lock(&l->lock) == 0);
    bool last = --l->owners == 0;
    CHECK(pthread_mutex_unlock(&l->lock) == 0);
    if (last) {
        CHECK(pthread_mutex_destroy(&l->lock) == 0);
        mem_free(l);
    }
}

static void addresses_read(const struct addrinfo *list, struct host_addresses *out)
{
    for (const struct addrinfo *a = list; a != nullptr && out->count < HOST_ADDRESSES_MAX;
         a = a->ai_next) {
        char text[HOST_ADDRESS_BYTES - 2];
        bool v6 = a->ai_family == AF_INET6;
        if ((v6 || a->ai_family == AF_INET) &&
            getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
                0) {
            (void)snprintf(out->text[out->count++], HOST_ADDRESS_BYTES, v6 ? "[%s]" : "%s", text);
        }
    }
}

/* Families that the machine has no address of are asked for only when there is nothing else: some
 * name servers never answer such questions. */
static void *lookup_run(void *arg)
{
    struct lookup *l = arg;
    struct addrinfo *list = nullptr;
    struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
    int rv = l->source(l->host, nullptr, &hints, &list);
    if (rv != 0 && rv != EAI_AGAIN) {
        hints.ai_flags = 0;
        rv = l->source(l->host, nullptr, &hints, &list);
    }
    l->system_error = errno;
    l->rv = rv;
    if (rv == 0) {
        addresses_read(list, &l->found);
        freeaddrinfo(list);
    }
    (void)atomic_fetch_sub(&lookups, 1);
    /* The owner of the box takes the lock before the box goes. */
    CHECK(pthread_mutex_lock(&l->lock) == 0);
    l->answered = true;
    if (l->box != nullptr) {
        mailbox_put(l->box, l->letter);
    }
    CHECK(pthread_mutex_unlock(&l->lock) == 0);
    lookup_leave(l);
    return nullptr;
}

/* Signals are for the program's other threads. */
static int thread_start(struct lookup *l)
{
    sigset_t all, before;
    pthread_t thread;
    CHECK(sigfillset(&all) == 0 && pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    int rv = pthread_create(&thread, nullptr, lookup_run, l);
    CHECK(pthread_sigmask(SIG_SETMASK, &before, nullptr) == 0);
    if (rv == 0) {
        CHECK(pthread_detach(thread) == 0);
    }
    return rv;
}

struct status lookup_start(struct lookup **out, const char *host, host_source source,
                           struct mailbox *box, struct letter *letter)
{
    if (atomic_fetch_add(&lookups, 1) >= LOOKUPS_MAX) {
        (void)atomic_fetch_sub(&lookups, 1);
        return status_of(STATUS_LIMIT);
    }
    struct lookup *l = mem_zalloc(1, sizeof *l);
    if (l != nullptr) {
        (void)snprintf(l->host, sizeof l->host, "%s", host);
        l->source = source;
        l->box = box;
        l->letter = letter;
        l->owners = 2;
        CHECK(pthread_mutex_init(&l->lock, nullptr) == 0);
    }
    if (l == nullptr || thread_start(l) != 0) {
        (void)atomic_fetch_sub(&lookups, 1);
        mem_free(l);
        return status_of(STATUS_NOMEM);
    }
    *out = l;
    return status_ok();
}

struct status lookup_finish(struct lookup *l, struct host_addresses *out, struct errmsg *msg)
{
    CHECK(pthread_mutex_lock(&l->lock) == 0);
    CHECK(l->answered);
    CHECK(pthread_mutex_unlock(&l->lock) == 0);
    struct status s = status_ok();
    if (l->rv == 0 && l->found.count > 0) {
        *out = l->found;
    } else if (l->rv == EAI_MEMORY) {
        s = status_fail(msg, STATUS_NOMEM, "look up %s: out of memory", l->host);
    } else if (l->rv == EAI_AGAIN) {
        s = status_fail(msg, STATUS_UNAVAILABLE,
                        "no name server answers for %s now: see /etc/resolv.conf, or use an IP "
                        "address",
                        l->host);
    } else if (l->rv == EAI_SYSTEM || l->rv == EAI_FAIL) {
        s = status_fail(msg, STATUS_UNAVAILABLE, "the name server cannot look up %s: %s", l->host,
                        l->rv == EAI_SYSTEM ? strerror(l->system_error) : gai_strerror(l->rv));
    } else {
        s = status_fail(msg, STATUS_INVALID, "no such host or address");
    }
    lookup_leave(l);
    return s;
}

bool lookup_abandon(struct lookup *l)
{
    CHECK(pthread_mutex_lock(&l->lock) == 0);
    bool answered = l->answered;
    l->box = nullptr;
    CHECK(pthread_mutex_unlock(&l->lock) == 0);
    if (!answered) {
        lookup_leave(l);
    }
    return !answered;
}
