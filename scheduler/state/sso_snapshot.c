/* Single sign-on in the state's snapshot, and in its digest. */
#include "scheduler/state/access_internal.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/state_hash.h"

#include <string.h>

static struct status export_user(const struct access_user *u, struct arena *arena,
                                 struct state_sso_user *out)
{
    const struct sso_link *l = u->link;
    *out =
        (struct state_sso_user){.name = u->name,
                                .issuer = l->issuer,
                                .subject = l->subject,
                                .groups = arena_zalloc(arena, l->groups_count, sizeof(struct text)),
                                .groups_count = l->groups_count,
                                .strength = l->strength,
                                .email = l->email,
                                .family = l->family,
                                .login_ms = l->login_ms,
                                .until_ms = l->until_ms,
                                .lapse_ms = l->lapse_ms};
    for (size_t i = 0; i < l->groups_count && out->groups != nullptr; i++) {
        out->groups[i].text = l->groups[i]->name;
    }
    return status_of(out->groups == nullptr ? STATUS_NOMEM : STATUS_OK);
}

struct status sso_export(const struct access *a, struct arena *arena, struct state *out)
{
    if (a->sso == nullptr) {
        return status_ok();
    }
    struct state_sso *s = arena_zalloc(arena, 1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->index = a->sso->index;
    s->options = arena_zalloc(arena, SSO_OPTION_COUNT_, sizeof s->options[0]);
    s->users = arena_zalloc(arena, HASH_COUNT(a->users), sizeof s->users[0]);
    s->nonces = arena_zalloc(arena, HASH_COUNT(a->sso->nonces), sizeof s->nonces[0]);
    if (s->options == nullptr || s->users == nullptr || s->nonces == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (enum sso_option i = 0; i < SSO_OPTION_COUNT_; i++) {
        if (a->sso->options.values[i] != nullptr) {
            s->options[s->options_count++] =
                (struct pair){.key = sso_option_key(i), .value = a->sso->options.values[i]};
        }
    }
    for (const struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        TRY(u->link == nullptr ? status_ok() : export_user(u, arena, &s->users[s->users_count++]));
    }
    for (const struct sso_nonce *n = a->sso->nonces; n != nullptr; n = n->hh.next) {
        s->nonces[s->nonces_count++] = (struct state_sso_nonce){n->nonce, n->until_ms};
    }
    out->sso = s;
    out->sso_count = 1;
    return status_ok();
}

static struct status import_user(struct access *a, const struct state_sso_user *from,
                                 struct errmsg *msg)
{
    struct access_user *u = access_user_find(a, from->name);
    if (u == nullptr || u->link != nullptr || u->members != 0 ||
        from->groups_count > SSO_GROUPS_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "the link of %.80s fits no user", from->name);
    }
    struct sso_link *l = sso_link_put(u);
    for (size_t i = 0; i < from->groups_count; i++) {
        struct access_user *group = access_user_find(a, from->groups[i].text);
        if (group == nullptr || group->link != nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "a group of %s is missing", u->name);
        }
        sso_link_group_add(l, group);
    }
    l->login_ms = from->login_ms;
    l->until_ms = from->until_ms;
    l->lapse_ms = from->lapse_ms;
    TRY(catalog_take_text("link's issuer", from->issuer, l->issuer, sizeof l->issuer, msg));
    TRY(catalog_take_text("link's subject", from->subject, l->subject, sizeof l->subject, msg));
    TRY(catalog_take_text("link's family", from->family, l->family, sizeof l->family, msg));
    TRY(catalog_take_text("link's email address", from->email == nullptr ? "" : from->email,
                          l->email, sizeof l->email, msg));
    return catalog_take_text("link's strength", from->strength, l->strength, sizeof l->strength,
                             msg);
}

struct status sso_import(struct access *a, const struct state *s, struct errmsg *msg)
{
    if (s->sso_count == 0) {
        return status_ok();
    }
    const struct state_sso *from = s->sso;
    struct sso *to = sso_put(a);
    to->index = from->index;
    for (size_t i = 0; i < from->options_count; i++) {
        TRY(sso_options_put(&to->options, from->options[i].key, from->options[i].value, msg));
    }
    for (size_t i = 0; i < from->users_count; i++) {
        TRY(import_user(a, &from->users[i], msg));
    }
    for (size_t i = 0; i < from->nonces_count; i++) {
        sso_nonce_put(to, &from->nonces[i].nonce, from->nonces[i].until_ms);
    }
    return status_ok();
}

static uint64_t text_hash(uint64_t h, const char *text)
{
    return state_hash(h, text, strlen(text) + 1);
}

uint64_t sso_digest(uint64_t h, const struct access *a)
{
    if (a->sso == nullptr) {
        return h;
    }
    h = state_hash(h, &a->sso->index, sizeof a->sso->index);
    for (enum sso_option i = 0; i < SSO_OPTION_COUNT_; i++) {
        /* Replicas of older builds compare their digests, and lack this option. */
        if (i != SSO_URL || a->sso->options.values[i] != nullptr) {
            h = text_hash(h, sso_option_get(&a->sso->options, i));
        }
    }
    for (const struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        const struct sso_link *l = u->link;
        if (l == nullptr) {
            continue;
        }
        const uint64_t numbers[] = {l->login_ms, l->until_ms, l->groups_count};
        h = text_hash(text_hash(text_hash(h, u->name), l->issuer), l->subject);
        h = state_hash(text_hash(text_hash(h, l->strength), l->family), numbers, sizeof numbers);
        h = l->email[0] != '\0' ? text_hash(h, l->email) : h;
        h = l->lapse_ms != 0 ? state_hash_word(h, l->lapse_ms) : h;
        for (size_t i = 0; i < l->groups_count; i++) {
            h = text_hash(h, l->groups[i]->name);
        }
    }
    for (const struct sso_nonce *n = a->sso->nonces; n != nullptr; n = n->hh.next) {
        h = state_hash(state_hash(h, &n->nonce, sizeof n->nonce), &n->until_ms, sizeof n->until_ms);
    }
    return h;
}
