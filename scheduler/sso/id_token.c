#include "scheduler/sso/id_token.h"

#include "common/base64.h"
#include "common/mem.h"
#include "common/units.h"

#include <cjose/cjose.h>
#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { RSA_BITS_MIN = 2048, KEY_PART_BYTES_MAX = 1400 /* 8192 bits in base64 */ };

#define REFUSE(...) status_fail(msg, STATUS_DENIED, "the ID token " __VA_ARGS__)

/* "" for a member that is missing or not a string. */
static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == nullptr ? "" : text;
}

struct quote {
    char text[QUOTE_STRING_BYTES];
};

static struct quote quote_of(const char *text)
{
    struct quote q;
    text_quote(text, strlen(text), q.text);
    return q;
}

/* A claim is one string or an array of strings. Returns NULL after the last. */
static const char *value_at(const json_t *claim, size_t i)
{
    if (!json_is_array(claim)) {
        return i == 0 ? json_string_value(claim) : nullptr;
    }
    const json_t *item = json_array_get(claim, i);
    return item == nullptr ? nullptr : json_is_string(item) ? json_string_value(item) : "";
}

static bool has_value(const json_t *claim, const char *text, size_t size)
{
    const char *value;
    for (size_t i = 0; (value = value_at(claim, i)) != nullptr; i++) {
        if (strlen(value) == size && memcmp(value, text, size) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- The signature ---- */

/* Only asymmetric algorithms: with HS256, the public key would serve as the secret. */
static const struct algorithm {
    const char *name, *type, *curve;
    size_t signature_chars; /* 0: it depends on the key */
} algorithms[] = {
    {"RS256", "RSA", "", 0},      {"RS384", "RSA", "", 0},       {"RS512", "RSA", "", 0},
    {"PS256", "RSA", "", 0},      {"PS384", "RSA", "", 0},       {"PS512", "RSA", "", 0},
    {"ES256", "EC", "P-256", 86}, {"ES384", "EC", "P-384", 128}, {"ES512", "EC", "P-521", 176},
};

static const struct algorithm *algorithm_find(const char *name)
{
    for (size_t i = 0; i < countof(algorithms); i++) {
        if (strcmp(algorithms[i].name, name) == 0) {
            return &algorithms[i];
        }
    }
    return nullptr;
}

static bool is_base64url(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '-' || c == '_')) {
            return false;
        }
    }
    return text.size % 4 != 1;
}

/* Splits the text into header, payload and signature. */
static bool parts_split(struct bytes text, struct bytes parts[3])
{
    for (size_t i = 0; i < 2; i++) {
        const uint8_t *dot = text.size == 0 ? nullptr : memchr(text.data, '.', text.size);
        if (dot == nullptr) {
            return false;
        }
        parts[i] = bytes_of(text.data, (size_t)(dot - text.data));
        text = bytes_of(dot + 1, text.size - parts[i].size - 1);
    }
    parts[2] = text;
    return is_base64url(parts[0]) && is_base64url(parts[1]) && is_base64url(parts[2]);
}

/* Returns NULL unless the part is a JSON object without repeated keys. */
static json_t *part_load(struct bytes part)
{
    uint8_t *plain = part.size > 0 ? mem_alloc(part.size) : nullptr;
    size_t size = 0;
    json_auto_t *value =
        plain != nullptr && base64_decode(part, plain, &size)
            ? json_loadb((const char *)plain, size, JSON_REJECT_DUPLICATES, nullptr)
            : nullptr;
    mem_free(plain);
    return json_is_object(value) ? json_incref(value) : nullptr;
}

static bool is_unset_or(const json_t *key, const char *member, const char *value)
{
    return json_object_get(key, member) == nullptr || strcmp(text_of(key, member), value) == 0;
}

static bool key_fits(const json_t *key, const struct algorithm *a, const char *id)
{
    return strcmp(text_of(key, "kty"), a->type) == 0 &&
           strcmp(text_of(key, "crv"), a->curve) == 0 && is_unset_or(key, "use", "sig") &&
           is_unset_or(key, "alg", a->name) && (id[0] == '\0' || is_unset_or(key, "kid", id));
}

/* cjose gets only the public members of the key, each of a bounded size. */
static cjose_jwk_t *key_import(const json_t *key, const struct algorithm *a)
{
    const bool rsa = a->curve[0] == '\0';
    const char *const members[] = {rsa ? "n" : "x", rsa ? "e" : "y"};
    json_auto_t *clean = json_pack("{ssss}", "kty", a->type, "crv", a->curve);
    for (size_t i = 0; i < 2; i++) {
        const char *value = text_of(key, members[i]);
        const size_t size = strcspn(value, "=");
        if (size == 0 || size > KEY_PART_BYTES_MAX || !is_base64url(bytes_of(value, size)) ||
            json_object_set_new(clean, members[i], json_stringn(value, size)) != 0) {
            return nullptr;
        }
    }
    return cjose_jwk_import_json(clean, nullptr);
}

static struct status key_verify(const json_t *key, const struct algorithm *a, struct bytes text,
                                struct errmsg *msg)
{
    cjose_jwk_t *jwk = key_import(key, a);
    if (jwk == nullptr) {
        return REFUSE("names a key that the provider publishes in an invalid form");
    }
    const bool weak = a->curve[0] == '\0' && cjose_jwk_get_keysize(jwk, nullptr) < RSA_BITS_MIN;
    cjose_jws_t *jws =
        weak ? nullptr : cjose_jws_import((const char *)text.data, text.size, nullptr);
    const bool good = jws != nullptr && cjose_jws_verify(jws, jwk, nullptr);
    cjose_jws_release(jws);
    (void)cjose_jwk_release(jwk);
    return good   ? status_ok()
           : weak ? REFUSE("is signed with an RSA key of fewer than %d bits", RSA_BITS_MIN)
                  : REFUSE("has a wrong signature");
}

static struct status signature_check(struct bytes text, const struct bytes parts[3],
                                     struct bytes keys_text, struct errmsg *msg)
{
    json_auto_t *header = part_load(parts[0]);
    if (header == nullptr || json_object_get(header, "crit") != nullptr) {
        return REFUSE("has a header that is malformed or lists critical extensions");
    }
    const struct algorithm *a = algorithm_find(text_of(header, "alg"));
    if (a == nullptr) {
        return REFUSE("has alg \"%s\"; only RSA and ECDSA signatures are accepted",
                      quote_of(text_of(header, "alg")).text);
    }
    if (parts[2].size == 0 || (a->signature_chars != 0 && parts[2].size != a->signature_chars)) {
        return REFUSE("has a wrong signature");
    }
    json_auto_t *set = keys_text.size == 0 || keys_text.size > ID_TOKEN_KEYS_BYTES_MAX
                           ? nullptr
                           : json_loadb((const char *)keys_text.data, keys_text.size, 0, nullptr);
    const json_t *keys = json_object_get(set, "keys");
    const char *id = text_of(header, "kid");
    struct status s =
        REFUSE("is signed with the %s key \"%s\", which the provider does not publish", a->name,
               quote_of(id).text);
    for (size_t i = 0, tried = 0;
         i < json_array_size(keys) && tried < ID_TOKEN_KEYS_TRIED_MAX && !status_is_ok(s); i++) {
        if (key_fits(json_array_get(keys, i), a, id)) {
            tried++;
            s = key_verify(json_array_get(keys, i), a, text, msg);
        }
    }
    return s;
}

/* ---- The claims ---- */

/* Finds a claim by its name, or else by a path such as realm_access.roles. */
static const json_t *claim_find(const json_t *claims, const char *name)
{
    const char *dot;
    while (claims != nullptr && json_object_get(claims, name) == nullptr &&
           (dot = strchr(name, '.')) != nullptr) {
        claims = json_object_getn(claims, name, (size_t)(dot - name));
        name = dot + 1;
    }
    return json_object_get(claims, name);
}

static struct status parties_check(const json_t *claims, const struct sso_options *o,
                                   struct errmsg *msg)
{
    const char *issuer = sso_option_get(o, SSO_ISSUER), *client = sso_option_get(o, SSO_CLIENT);
    const json_t *audience = json_object_get(claims, "aud");
    if (strcmp(text_of(claims, "iss"), issuer) != 0) {
        return REFUSE("has iss \"%s\", not %s", quote_of(text_of(claims, "iss")).text, issuer);
    }
    if (!has_value(audience, client, strlen(client))) {
        const char *first = value_at(audience, 0);
        return REFUSE("has aud \"%s\", not the client %s",
                      quote_of(first == nullptr ? "" : first).text, client);
    }
    if ((json_array_size(audience) > 1 || json_object_get(claims, "azp") != nullptr) &&
        strcmp(text_of(claims, "azp"), client) != 0) {
        return REFUSE("has azp \"%s\", not the client %s", quote_of(text_of(claims, "azp")).text,
                      client);
    }
    return status_ok();
}

/* Sets how many seconds ago the claim's time was. */
static struct status age_of(const json_t *claims, const char *key, int64_t now_s, double *out,
                            struct errmsg *msg)
{
    const json_t *value = json_object_get(claims, key);
    *out = (double)now_s - json_number_value(value);
    return json_is_number(value) ? status_ok() : REFUSE("has no time in %s", key);
}

static struct status times_check(const json_t *claims, const struct id_token_rules *r,
                                 struct errmsg *msg)
{
    static const char clocks[] = "check the clocks of the provider and the schedulers";
    double age_s;
    TRY(age_of(claims, "exp", r->now_s, &age_s, msg));
    if (age_s > ID_TOKEN_SKEW_S) {
        return REFUSE("expired %.10g s ago (exp); %s", age_s, clocks);
    }
    TRY(age_of(claims, "iat", r->now_s, &age_s, msg));
    if (age_s > ID_TOKEN_AGE_S_MAX || age_s < -ID_TOKEN_SKEW_S) {
        return REFUSE("was issued %.10g s %s (iat); %s", age_s < 0 ? -age_s : age_s,
                      age_s < 0 ? "in the future" : "ago", clocks);
    }
    if (json_object_get(claims, "nbf") != nullptr) {
        TRY(age_of(claims, "nbf", r->now_s, &age_s, msg));
        TRY(age_s < -ID_TOKEN_SKEW_S ? REFUSE("is not valid yet (nbf); %s", clocks) : status_ok());
    }
    const uint64_t max_age_s = sso_option_ms(r->options, SSO_MAX_AGE) / 1000;
    if (max_age_s == 0) {
        return status_ok();
    }
    TRY(age_of(claims, "auth_time", r->now_s, &age_s, msg));
    return age_s <= (double)(max_age_s + ID_TOKEN_SKEW_S)
               ? status_ok()
               : REFUSE("is from an authentication %.10g s ago (auth_time), but the maximum age is "
                        "%s; sign in at the provider again",
                        age_s, sso_option_get(r->options, SSO_MAX_AGE));
}

static bool is_word(const json_t *claim, const char *word)
{
    return has_value(claim, word, strlen(word));
}

/* Microsoft Entra ID has the claim xms_edov instead of email_verified. */
static void email_take(const json_t *claims, char out[SSO_TEXT_BYTES])
{
    const char *email = text_of(claims, "email");
    const json_t *verified = json_object_get(claims, "email_verified");
    verified = verified != nullptr ? verified : json_object_get(claims, "xms_edov");
    size_t size = 0;
    while (email[size] > ' ' && email[size] <= '~') {
        size++;
    }
    if ((json_is_true(verified) || is_word(verified, "true")) && email[size] == '\0' &&
        size < SSO_TEXT_BYTES && strchr(email, '@') != nullptr) {
        memcpy(out, email, size + 1);
    }
}

/* The claims of the ID token, and those of UserInfo; NULL if it was not needed or not available. */
struct sources {
    const json_t *token, *userinfo;
};

static const json_t *source_of(const struct sources *s, const char *claim)
{
    return claim_find(s->token, claim) != nullptr || claim_find(s->userinfo, claim) == nullptr
               ? s->token
               : s->userinfo;
}

/* Google has no preferred_username, so the address serves by default. */
static struct status user_take(const struct sources *s, const struct sso_options *o,
                               struct name *out, struct errmsg *msg)
{
    const char *wanted = sso_option_get(o, SSO_NAME_CLAIM);
    const bool falls_back =
        o->values[SSO_NAME_CLAIM] == nullptr && claim_find(source_of(s, wanted), wanted) == nullptr;
    const char *claim = falls_back ? "email" : wanted;
    const json_t *claims = source_of(s, claim);
    const char *text = json_string_value(claim_find(claims, claim));
    const json_t *verified = json_object_get(claims, "email_verified");
    if (text == nullptr || text[0] == '\0') {
        return REFUSE("has no claim %s to name the user; see skep sso set --name-claim", wanted);
    }
    if (strcmp(claim, "email") == 0 && (json_is_false(verified) || is_word(verified, "false"))) {
        return REFUSE("says that the email address is not verified");
    }
    *out = sso_user_name(text);
    return status_ok();
}

/* OpenID Connect Core 5.4 lets a provider return a scope's claims only from UserInfo. A token that
 * names the user is enough if UserInfo cannot be read. */
static struct status userinfo_load(const json_t *claims, const struct id_token_rules *r,
                                   json_t **out, bool *groups_unknown, struct errmsg *msg)
{
    struct bytes text = {};
    const bool has_groups =
        claim_find(claims, sso_option_get(r->options, SSO_GROUPS_CLAIM)) != nullptr;
    const bool has_name = claim_find(claims, sso_option_get(r->options, SSO_NAME_CLAIM)) != nullptr;
    if (r->userinfo == nullptr ||
        (has_name && has_groups && claim_find(claims, "email") != nullptr)) {
        return status_ok();
    }
    const struct status s = r->userinfo(r->data, &text, msg);
    if (!status_is_ok(s)) {
        *groups_unknown = s.code == STATUS_UNAVAILABLE && !has_groups;
        return s.code == STATUS_UNAVAILABLE && !has_name ? s : status_ok();
    }
    json_auto_t *loaded =
        text.size == 0 || text.size > ID_TOKEN_KEYS_BYTES_MAX
            ? nullptr
            : json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, nullptr);
    if (!json_is_object(loaded)) {
        return status_ok();
    }
    if (strcmp(text_of(loaded, "sub"), text_of(claims, "sub")) != 0) {
        return REFUSE("is for another account than UserInfo (sub)");
    }
    *out = json_incref(loaded);
    return status_ok();
}

static struct status subject_take(const json_t *claims, char out[SSO_TEXT_BYTES],
                                  struct errmsg *msg)
{
    const char *subject = text_of(claims, "sub");
    size_t size = 0;
    while (subject[size] >= ' ' && subject[size] <= '~') {
        size++;
    }
    if (size == 0 || size >= SSO_TEXT_BYTES || subject[size] != '\0') {
        return REFUSE("has no sub of 1 to %d ASCII characters", SSO_TEXT_BYTES - 1);
    }
    memcpy(out, subject, size + 1);
    return status_ok();
}

static void strength_append(const json_t *claims, const char *claim, char out[SSO_STRENGTH_BYTES])
{
    const json_t *values = claim_find(claims, claim);
    const char *value;
    for (size_t i = 0; (value = value_at(values, i)) != nullptr; i++) {
        const size_t used = strlen(out);
        (void)snprintf(out + used, SSO_STRENGTH_BYTES - used, "%s%s%s%s",
                       i > 0 || used == 0 ? "" : ";", i > 0 ? "" : claim, i > 0 ? "," : ":", value);
    }
}

/* The demanded claim comes first, because the text is cut. */
static struct status strength_take(const json_t *claims, const struct sso_options *o,
                                   char out[SSO_STRENGTH_BYTES], struct errmsg *msg)
{
    static const char *const usual[] = {"acr", "amr", "acrs"};
    const char *claim = sso_option_get(o, SSO_STRENGTH_CLAIM),
               *strong = sso_option_get(o, SSO_STRONG);
    strength_append(claims, claim, out);
    for (size_t i = 0; i < countof(usual); i++) {
        if (strcmp(usual[i], claim) != 0) {
            strength_append(claims, usual[i], out);
        }
    }
    for (char *c = out; *c != '\0'; c++) {
        *c = (char)(*c > ' ' && *c <= '~' ? *c : '?');
    }
    if (out[0] == '\0') {
        (void)snprintf(out, SSO_STRENGTH_BYTES, "none");
    }
    bool met = strong[0] == '\0';
    for (const char *at = strong + strspn(strong, ", "); *at != '\0'; at += strspn(at, ", ")) {
        met = met || has_value(claim_find(claims, claim), at, strcspn(at, ", "));
        at += strcspn(at, ", ");
    }
    return met ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "the login is weaker than demanded: its strength is %s, but %s must "
                             "be one of %s; sign in with a stronger method, such as a security key",
                             out, claim, strong);
}

static struct status groups_take(const json_t *claims, const char *claim, struct id_token *out,
                                 struct errmsg *msg)
{
    const json_t *groups = claim_find(claims, claim);
    /* Microsoft Entra ID replaces more than 200 groups by a reference. */
    if (groups == nullptr &&
        (json_object_get(json_object_get(claims, "_claim_names"), claim) != nullptr ||
         json_is_true(json_object_get(claims, "hasgroups")))) {
        return REFUSE("omits the claim %s because of its size; have the provider send only the "
                      "groups that are assigned to this application",
                      claim);
    }
    if (groups != nullptr && !json_is_null(groups) && !json_is_string(groups) &&
        !json_is_array(groups)) {
        return REFUSE("has a claim %s that is neither a string nor an array", claim);
    }
    if (json_array_size(groups) > ID_TOKEN_GROUPS_MAX) {
        return REFUSE("has more than %d groups", ID_TOKEN_GROUPS_MAX);
    }
    out->groups = mem_zalloc(json_array_size(groups) + 1, sizeof out->groups[0]);
    if (out->groups == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const char *value;
    for (size_t i = 0; (value = value_at(groups, i)) != nullptr; i++) {
        if (value[0] != '\0') {
            out->groups[out->groups_count++] = sso_group_name(value);
        }
    }
    return status_ok();
}

struct status id_token_verify(struct bytes text, const struct id_token_rules *rules,
                              struct id_token *out, struct errmsg *msg)
{
    const struct sso_options *o = rules->options;
    struct bytes parts[3];
    if (text.size > ID_TOKEN_BYTES_MAX) {
        return REFUSE("is longer than %d bytes", ID_TOKEN_BYTES_MAX);
    }
    if (!parts_split(text, parts)) {
        return REFUSE("is not a signed JWT of three parts; encrypted tokens are not supported");
    }
    json_auto_t *claims = part_load(parts[1]);
    if (claims == nullptr) {
        return REFUSE("has malformed or repeated claims");
    }
    TRY(signature_check(text, parts, rules->keys, msg));
    TRY(parties_check(claims, o, msg));
    TRY(subject_take(claims, out->subject, msg));
    json_auto_t *userinfo = nullptr;
    TRY(userinfo_load(claims, rules, &userinfo, &out->groups_unknown, msg));
    const struct sources sources = {.token = claims, .userinfo = userinfo};
    const char *groups = sso_option_get(o, SSO_GROUPS_CLAIM);
    TRY(user_take(&sources, o, &out->user, msg));
    email_take(source_of(&sources, "email"), out->email);
    TRY(times_check(claims, rules, msg));
    if (strcmp(text_of(claims, "nonce"), rules->nonce) != 0) {
        return REFUSE("has a wrong nonce: it was issued for another login, or replayed");
    }
    TRY(strength_take(claims, o, out->strength, msg));
    return groups_take(source_of(&sources, groups), groups, out, msg);
}

void id_token_close(struct id_token *t)
{
    mem_free(t->groups);
    *t = (struct id_token){};
}
