/* The tables of single sign-on, and the checks that follow from them. */
#include "scheduler/state/sso.h"

#include "common/hex.h"
#include "common/store/digest.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_internal.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { GROUP_DIGEST_BYTES = 10, GROUP_READABLE_BYTES = 32 };

const struct sso_options *sso_options_find(const struct access *a)
{
    return a->sso != nullptr && a->sso->options.values[SSO_ISSUER] != nullptr ? &a->sso->options
                                                                              : nullptr;
}

struct access_user *sso_user_find(const struct access *a, const char *subject)
{
    const struct sso_options *o = sso_options_find(a);
    for (struct access_user *u = a->users; u != nullptr && o != nullptr; u = u->hh.next) {
        if (u->link != nullptr && strcmp(u->link->subject, subject) == 0 &&
            strcmp(u->link->issuer, sso_option_get(o, SSO_ISSUER)) == 0) {
            return u;
        }
    }
    return nullptr;
}

struct access_user *sso_email_find(const struct access *a, const char *email)
{
    const struct sso_options *o = sso_options_find(a);
    for (struct access_user *u = a->users; u != nullptr && o != nullptr; u = u->hh.next) {
        if (u->link != nullptr && u->link->subject[0] != '\0' &&
            strcasecmp(u->link->email, email) == 0 &&
            strcmp(u->link->issuer, sso_option_get(o, SSO_ISSUER)) == 0) {
            return u;
        }
    }
    return nullptr;
}

/* People may choose their names at the provider, so a name alone does not tell who that is. */
void sso_account_tell(const struct access_user *u, struct errmsg *msg)
{
    if (u != nullptr && u->link != nullptr && u->link->email[0] != '\0') {
        status_ignore(
            status_fail(msg, STATUS_OK, "%s is the account of %s", u->name, u->link->email));
    }
}

/* ---- Names ---- */

static struct name name_with_digest(const char *prefix, const char *text)
{
    char readable[GROUP_READABLE_BYTES + 1] = "", hex[2 * GROUP_DIGEST_BYTES + 1];
    for (size_t i = 0; i < GROUP_READABLE_BYTES && text[i] != '\0'; i++) {
        const int c = text[i] >= 'A' && text[i] <= 'Z' ? text[i] - 'A' + 'a' : text[i];
        readable[i] = (char)((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-');
    }
    struct digest digest;
    const struct bytes part = bytes_of(text, strlen(text));
    (void)mem_must(status_is_ok(digest_of(&part, 1, &digest)) ? &digest : nullptr);
    hex_format(bytes_of(digest.v, GROUP_DIGEST_BYTES), hex);
    struct name name = {};
    (void)snprintf(name.text, sizeof name.text, "%.6s%s--%s", prefix, readable, hex);
    return name;
}

/* Only names with a digest contain "--", so no text can imitate the name of another text. */
struct name sso_group_name(const char *text)
{
    struct name name;
    char whole[2 * NAME_BYTES_MAX];
    (void)snprintf(whole, sizeof whole, SSO_GROUP_PREFIX "%s", text);
    return strstr(text, "--") == nullptr &&
                   status_is_ok(name_parse("group", whole, strlen(whole), &name, nullptr))
               ? name
               : name_with_digest(SSO_GROUP_PREFIX, text);
}

struct name sso_user_name(const char *text)
{
    struct name name;
    char plain[SSO_TEXT_BYTES];
    (void)snprintf(plain, sizeof plain, "%s", text);
    for (char *c = plain; *c != '\0'; c++) {
        *c = (char)(*c == '@' ? '_' : *c >= 'A' && *c <= 'Z' ? *c - 'A' + 'a' : *c);
    }
    if (status_is_ok(name_parse("user name", plain, strlen(plain), &name, nullptr))) {
        return name;
    }
    return name_with_digest(plain[0] >= 'a' && plain[0] <= 'z' ? "" : "user-", plain);
}

/* ---- Groups ---- */

static bool has_group_prefix(const char *name)
{
    return strncmp(name, SSO_GROUP_PREFIX, strlen(SSO_GROUP_PREFIX)) == 0;
}

bool sso_is_group(const struct access *a, const struct access_user *u)
{
    return a->sso != nullptr && u != nullptr && has_group_prefix(u->name) && u->holder_ms == 0 &&
           !u->emergency;
}

const struct access_user *sso_user_or_group(const struct access_user *u, size_t i)
{
    if (u == nullptr || i == 0) {
        return u;
    }
    return u->link != nullptr && i <= u->link->groups_count ? u->link->groups[i - 1] : nullptr;
}

bool sso_binding_applies(const struct access_user *u, const struct access_binding *b)
{
    const struct access_user *part;
    for (size_t i = 0; (part = sso_user_or_group(u, i)) != nullptr; i++) {
        if (part == b->user) {
            return true;
        }
    }
    return false;
}

/* ---- Checks ---- */

struct status sso_certificate_check(const struct access_user *u, const struct identity *who,
                                    uint64_t unix_ms, struct errmsg *msg)
{
    if (u == nullptr || u->link == nullptr) {
        return status_ok();
    }
    /* The bound also refuses a renewal by a scheduler that did not know of the link yet. */
    if (u->link->family[0] == '\0' || !serial_is_of(who->serial, u->link->family) ||
        who->not_after_s > (int64_t)(u->link->until_ms / 1000)) {
        return status_fail(msg, STATUS_DENIED,
                           "this certificate is not from a current login of %s; run skep login",
                           u->name);
    }
    return who->not_after_s >= (int64_t)(unix_ms / 1000)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "your login has expired; run skep login");
}

const struct sso_link *sso_token_lapse_find(const struct access *a, const struct access_token *k)
{
    const struct access_user *creator = k != nullptr ? access_user_find(a, k->by) : nullptr;
    const struct sso_link *l = creator != nullptr ? creator->link : nullptr;
    return l != nullptr && l->lapse_ms != 0 && l->lapse_ms < k->until_ms ? l : nullptr;
}

struct status sso_token_check(const struct access *a, const struct access_token *k, uint64_t at_ms,
                              struct errmsg *msg)
{
    const struct sso_link *l = sso_token_lapse_find(a, k);
    if (l == nullptr || at_ms < l->lapse_ms) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "the token has lapsed: its creator %s has not logged in for %d days, and "
                       "must run skep login; for unattended work, use the token of a service "
                       "account (a user without single sign-on)",
                       k->by, SSO_LAPSE_DAYS);
}

void sso_lapse_tell(const struct access *a, const struct access_token *k, struct errmsg *msg)
{
    if (sso_token_lapse_find(a, k) != nullptr) {
        status_ignore(status_fail(msg, STATUS_OK,
                                  "this token stops working whenever you have not logged in for %d "
                                  "days; for unattended work, let a service account (a user "
                                  "without single sign-on) create or rotate it",
                                  SSO_LAPSE_DAYS));
    }
}

struct status sso_unlinked_check(const struct access *a, const char *name, struct errmsg *msg)
{
    const struct access_user *u = access_user_find(a, name);
    if (u != nullptr && u->link != nullptr) {
        return status_fail(msg, STATUS_DENIED,
                           "%s is linked to the identity provider and gets certificates only from "
                           "skep login; see skep sso unlink",
                           name);
    }
    if (u != nullptr ? sso_is_group(a, u) : a->sso != nullptr && has_group_prefix(name)) {
        return status_fail(msg, STATUS_DENIED,
                           "%s: names that begin with " SSO_GROUP_PREFIX
                           " are reserved for the identity provider's groups",
                           name);
    }
    return status_ok();
}

/* ---- Changing ---- */

struct sso *sso_put(struct access *a)
{
    a->sso = a->sso != nullptr ? a->sso : mem_must(mem_zalloc(1, sizeof *a->sso));
    return a->sso;
}

struct sso_link *sso_link_put(struct access_user *u)
{
    u->link = u->link != nullptr ? u->link : mem_must(mem_zalloc(1, sizeof *u->link));
    return u->link;
}

void sso_link_group_add(struct sso_link *l, struct access_user *group)
{
    for (size_t i = 0; i < l->groups_count; i++) {
        if (l->groups[i] == group) {
            return;
        }
    }
    CHECK(l->groups_count < SSO_GROUPS_MAX);
    l->groups[l->groups_count++] = group;
    group->members++;
}

void sso_link_groups_clear(struct access *a, struct sso_link *l)
{
    while (l->groups_count > 0) {
        struct access_user *group = l->groups[--l->groups_count];
        group->members--;
        access_user_tidy(a, group);
    }
}

void sso_lapse_defer(const struct catalog *c, struct sso_link *l, uint64_t from_ms, unsigned days)
{
    const uint64_t lapse_ms = from_ms + UINT64_C(24) * 3600 * 1000 * days;
    if (catalog_cluster_version(c) >= VERSION_22 && lapse_ms > l->lapse_ms) {
        l->lapse_ms = lapse_ms;
    }
}

void sso_lapses_begin(struct catalog *c)
{
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if (u->link != nullptr && u->link->lapse_ms == 0) {
            sso_lapse_defer(c, u->link, c->time_ms, SSO_GRACE_DAYS);
        }
    }
}

void sso_link_reset(struct access *a, struct access_user *u)
{
    if (u->link != nullptr) {
        sso_link_groups_clear(a, u->link);
        u->link->family[0] = '\0';
        u->link->until_ms = 0;
    }
}

void sso_nonce_put(struct sso *s, const struct digest *nonce, uint64_t until_ms)
{
    struct sso_nonce *n = mem_must(mem_zalloc(1, sizeof *n));
    *n = (struct sso_nonce){.nonce = *nonce, .until_ms = until_ms};
    HASH_ADD(hh, s->nonces, nonce, sizeof n->nonce, n);
}

void sso_close(struct access *a)
{
    if (a->sso == nullptr) {
        return;
    }
    for (struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        mem_free(u->link);
    }
    struct sso_nonce *n = a->sso->nonces;
    HASH_CLEAR(hh, a->sso->nonces);
    while (n != nullptr) {
        struct sso_nonce *next = n->hh.next;
        mem_free(n);
        n = next;
    }
    sso_options_close(&a->sso->options);
    mem_free(a->sso);
}
