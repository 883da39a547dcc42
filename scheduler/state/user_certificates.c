#include "scheduler/state/user_certificates.h"

#include "scheduler/state/access_internal.h"
#include "scheduler/state/values/state_hash.h"

#include <stdio.h>
#include <string.h>

static struct user_certificate *find(const struct access *a, const char *serial)
{
    struct user_certificate *k = nullptr;
    if (serial_has_family(serial)) {
        HASH_FIND(hh, a->certificates, serial, SERIAL_FAMILY_DIGITS, k);
    }
    return k;
}

const struct user_certificate *user_certificate_find(const struct access *a, const char *serial)
{
    return find(a, serial);
}

bool user_certificate_has_ended(const struct catalog *c, const struct user_certificate *k)
{
    const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_USER), k->user);
    const struct access_user *u = access_user_find(&c->access, k->user);
    return (r != nullptr && strcmp(r->kept, k->family) != 0) ||
           (u != nullptr && u->link != nullptr);
}

static bool is_revoked(const struct catalog *c, const char *serial)
{
    char family[SERIAL_FAMILY_DIGITS + 1] = "";
    const struct catalog_revoked *r = c->revoked;
    memcpy(family, serial, SERIAL_FAMILY_DIGITS);
    while (r != nullptr && !serial_is_of(r->what, family)) {
        r = r->hh.next;
    }
    return r != nullptr;
}

/* The revocation of a serial removes its family from the list, which saves most searches. */
bool user_certificate_is_revoked(const struct catalog *c, const struct identity *who)
{
    const struct catalog_revoked *serial,
        *name = catalog_revoked_find(c, role_name(ROLE_USER), who->name.text);
    HASH_FIND_STR(c->revoked, who->serial, serial);
    return serial != nullptr ||
           (name != nullptr && (name->kept[0] == '\0' || !serial_is_of(who->serial, name->kept))) ||
           (serial_has_family(who->serial) && find(&c->access, who->serial) == nullptr &&
            is_revoked(c, who->serial));
}

/* ---- Changes ---- */

static void drop(struct access *a, struct user_certificate *k)
{
    CHECK(a->certificates != nullptr);
    HASH_DEL(a->certificates, k);
    mem_free(k);
}

static void add(struct access *a, const struct state_certificate *from)
{
    struct user_certificate *k = mem_must(mem_zalloc(1, sizeof *k));
    memcpy(k->family, from->serial, SERIAL_FAMILY_DIGITS);
    (void)snprintf(k->user, sizeof k->user, "%s", from->user);
    (void)snprintf(k->serial, sizeof k->serial, "%s", from->serial);
    (void)snprintf(k->address, sizeof k->address, "%s", from->address);
    k->time_ms = from->time_ms;
    k->seen_ms = from->seen_ms;
    k->until_ms = from->until_ms;
    HASH_ADD(hh, a->certificates, family, SERIAL_FAMILY_DIGITS, k);
}

/* The table is in the order of the last uses. */
static void space_make(struct catalog *c, const char *user)
{
    struct access *a = &c->access;
    struct user_certificate *k, *next, *oldest = nullptr;
    unsigned own = 0;
    HASH_ITER(hh, a->certificates, k, next) {
        if (k->until_ms <= c->time_ms) {
            drop(a, k);
        } else if (strcmp(k->user, user) == 0 && own++ == 0) {
            oldest = k;
        }
    }
    if (own >= USER_CERTIFICATES_USER_MAX || HASH_COUNT(a->certificates) >= USER_CERTIFICATES_MAX) {
        drop(a, oldest != nullptr ? oldest : a->certificates);
    }
}

/* A copy of an older certificate may be used after its renewal, so the later expiry counts. */
void user_certificate_put(struct catalog *c, const struct state_certificate *k)
{
    struct user_certificate *before = find(&c->access, k->serial);
    if (!serial_has_family(k->serial) || (before == nullptr && is_revoked(c, k->serial))) {
        return;
    }
    struct state_certificate next = *k;
    if (before == nullptr) {
        space_make(c, k->user);
    } else {
        next.time_ms = before->time_ms;
        next.until_ms =
            before->seen_ms != 0 && before->until_ms > k->until_ms ? before->until_ms : k->until_ms;
        drop(&c->access, before);
    }
    add(&c->access, &next);
}

void user_certificates_revoke(struct access *a, const char *what)
{
    struct user_certificate *k = find(a, what);
    if (k != nullptr) {
        drop(a, k);
    }
}

/* ---- Snapshots ---- */

void user_certificates_close(struct access *a)
{
    while (a->certificates != nullptr) {
        drop(a, a->certificates);
    }
}

struct status user_certificates_export(const struct access *a, struct arena *arena,
                                       struct state *out)
{
    out->certificates = arena_zalloc(arena, HASH_COUNT(a->certificates), sizeof *out->certificates);
    if (out->certificates == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct user_certificate *k = a->certificates; k != nullptr; k = k->hh.next) {
        out->certificates[out->certificates_count++] = (struct state_certificate){
            k->user, k->serial, k->address, k->time_ms, k->seen_ms, k->until_ms};
    }
    return status_ok();
}

void user_certificates_import(struct access *a, const struct state *s)
{
    for (size_t i = 0; i < s->certificates_count; i++) {
        const struct state_certificate *k = &s->certificates[i];
        if (serial_has_family(k->serial) && find(a, k->serial) == nullptr &&
            HASH_COUNT(a->certificates) < USER_CERTIFICATES_MAX) {
            add(a, k);
        }
    }
}

uint64_t user_certificates_digest(uint64_t h, const struct access *a)
{
    for (const struct user_certificate *k = a->certificates; k != nullptr; k = k->hh.next) {
        const uint64_t times[] = {k->time_ms, k->seen_ms, k->until_ms};
        h = state_hash(state_hash(h, k->user, strlen(k->user) + 1), k->serial, strlen(k->serial));
        h = state_hash(state_hash(h, k->address, strlen(k->address) + 1), times, sizeof times);
    }
    return h;
}
