/* Which ID tokens are accepted, and the cause that each refusal names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/sso/id_token.h"
#include "tests/lib/id_token_signer.h"

#include <jansson.h>
#include <stdio.h>

enum { NOW_S = 100000 };

static const char good[] =
    "{'iss':'https://"
    "id.invalid','aud':'skep','sub':'7','preferred_username':'Ann@Shop','nonce':'n',"
    "'exp':100600,'iat':100000,'auth_time':99000,'acr':'phr','amr':['hwk','pin'],'groups':['sre']}";

static cjose_jwk_t *rsa, *ec;
static struct sso_options options;
static struct buffer text, keys;
static struct id_token token;
static struct errmsg said;
static const char *userinfo;

static void option(const char *key, const char *value)
{
    assert_true(status_is_ok(sso_options_put(&options, key, value, nullptr)));
}

static json_t *load(const char *quoted)
{
    char plain[1024];
    (void)snprintf(plain, sizeof plain, "%s", quoted);
    for (char *c = strchr(plain, '\''); c != nullptr; c = strchr(c, '\'')) {
        *c = '"';
    }
    json_t *value = json_loads(plain, 0, nullptr);
    assert_non_null(value);
    return value;
}

/* Signs the good claims with some changed; null removes a claim. Takes the changes. */
static void sign_with(const cjose_jwk_t *key, const char *alg, json_t *changes)
{
    json_t *claims = load(good), *value;
    const char *name;
    json_object_foreach(changes, name, value) {
        (void)(json_is_null(value) ? json_object_del(claims, name)
                                   : json_object_set(claims, name, value));
    }
    char *plain = json_dumps(claims, 0);
    text.size = keys.size = 0;
    signer_sign(key, alg, bytes_of(plain, strlen(plain)), &text);
    signer_keys(key, &keys);
    free(plain);
    json_decref(claims);
    json_decref(changes);
}

static struct status userinfo_fetch(void *, struct bytes *out, struct errmsg *msg)
{
    *out = bytes_of(userinfo, strlen(userinfo));
    return out->size > 0 ? status_ok() : status_fail(msg, STATUS_UNAVAILABLE, "no answer");
}

static enum status_code verify(void)
{
    const struct id_token_rules rules = {.options = &options,
                                         .keys = bytes_of(keys.data, keys.size),
                                         .nonce = "n",
                                         .now_s = NOW_S,
                                         .userinfo =
                                             userinfo != nullptr ? userinfo_fetch : nullptr};
    id_token_close(&token);
    return id_token_verify(bytes_of(text.data, text.size), &rules, &token, &said).code;
}

/* cause NULL: accepted. */
static void expect(const char *cause)
{
    const enum status_code code = verify();
    if (cause == nullptr ? code != STATUS_OK
                         : code != STATUS_DENIED || strstr(said.text, cause) == nullptr) {
        fail_msg("expected %s, got %s: %s", cause == nullptr ? "success" : cause, status_name(code),
                 said.text);
    }
}

static void expect_of(const char *changes, const char *cause)
{
    sign_with(ec, "ES256", load(changes));
    expect(cause);
}

static void rsa_and_ec_signatures_are_accepted(void **)
{
    static const char *const algs[] = {"RS256", "RS512", "PS256", "ES256"};
    for (size_t i = 0; i < countof(algs); i++) {
        sign_with(algs[i][0] == 'E' ? ec : rsa, algs[i], json_object());
        expect(nullptr);
        assert_string_equal(token.user.text, "ann_shop");
        assert_string_equal(token.subject, "7");
        assert_string_equal(token.strength, "acr:phr;amr:hwk,pin");
        assert_int_equal(token.groups_count, 1);
        assert_string_equal(token.groups[0].text, "group.sre");
    }
}

static void each_bad_claim_is_named(void **)
{
    static const char *const rows[][2] = {
        {"{'iss':'https://id.invalid/'}", "iss"},
        {"{'iss':null}", "iss"},
        {"{'aud':'skep2'}", "aud \"skep2\""},
        {"{'aud':[]}", "aud"},
        {"{'aud':['skep']}", nullptr},
        {"{'aud':['other','skep']}", "azp"},
        {"{'aud':['other','skep'],'azp':'skep'}", nullptr},
        {"{'azp':'other'}", "azp"},
        {"{'nonce':'m'}", "nonce"},
        {"{'nonce':null}", "nonce"},
        {"{'exp':99940}", nullptr},
        {"{'exp':99939}", "expired 61 s ago"},
        {"{'exp':'100600'}", "no time in exp"},
        {"{'iat':99700}", nullptr},
        {"{'iat':99699}", "301 s ago (iat)"},
        {"{'iat':100061}", "in the future"},
        {"{'iat':null}", "no time in iat"},
        {"{'nbf':100061}", "nbf"},
        {"{'auth_time':96340}", nullptr},
        {"{'auth_time':96339}", "maximum age is 1h"},
        {"{'auth_time':null}", "no time in auth_time"},
        {"{'acr':'phrh'}", nullptr},
        {"{'acr':['pwd','phr']}", nullptr},
        {"{'acr':'ph'}", "weaker than demanded"},
        {"{'acr':'phr,phrh'}", "weaker than demanded"},
        {"{'acr':null,'amr':['phr']}", "weaker than demanded"},
        {"{'acr':null,'amr':null}", "its strength is none"},
        {"{'sub':''}", "sub"},
        {"{'sub':7}", "sub"},
        {"{'preferred_username':null}", "--name-claim"},
        {"{'preferred_username':'a/b'}", nullptr},
        {"{'groups':'sre'}", nullptr},
        {"{'groups':null}", nullptr},
        {"{'groups':{}}", "neither a string nor an array"},
        {"{'groups':null,'_claim_names':{'groups':'src1'}}", "because of its size"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        expect_of(rows[i][0], rows[i][1]);
    }
}

static void other_claims_can_be_chosen(void **)
{
    option("name_claim", "email");
    option("groups_claim", "realm.roles");
    option("strength_claim", "acrs");
    option("strong", "c1");
    expect_of("{'email':'a@b.c','acrs':['c1'],'email_verified':false}", "not verified");
    expect_of("{'email':'a@b.c'}", "acrs must be one of c1");
    expect_of("{'email':'a@b.c','acrs':['c1'],'realm':{'roles':['x','y']}}", nullptr);
    assert_string_equal(token.user.text, "a_b.c");
    assert_int_equal(token.groups_count, 2);
}

static void userinfo_adds_the_claims_of_the_same_account(void **)
{
    userinfo =
        "{\"sub\":\"s\",\"preferred_username\":\"Ida\",\"groups\":[\"x\",\"y\"],\"acr\":\"phr\"}";
    expect_of("{'sub':'s','preferred_username':null,'groups':null}", nullptr);
    assert_string_equal(token.user.text, "ida");
    assert_int_equal(token.groups_count, 2);
    expect_of("{'sub':'t','preferred_username':null}", "another account");
    expect_of("{'sub':'s','groups':null,'acr':null}", "weaker than demanded");
    userinfo = "";
    expect_of("{'sub':'s','groups':null}", nullptr);
    assert_true(token.groups_unknown);
    expect_of("{'sub':'s'}", nullptr);
    assert_false(token.groups_unknown);
    userinfo = nullptr;
}

static void only_a_verified_address_is_kept(void **)
{
    expect_of("{'email':'a@b.c'}", nullptr);
    assert_string_equal(token.email, "");
    expect_of("{'email':'a+x@b.c','email_verified':true,'preferred_username':null}", nullptr);
    assert_string_equal(token.email, "a+x@b.c");
    assert_null(strchr(token.user.text, '+'));
}

static void unsigned_and_symmetric_tokens_are_refused(void **)
{
    cjose_jwk_t *secret = cjose_jwk_create_oct_random(256, nullptr);
    sign_with(secret, "HS256", json_object());
    expect("alg \"HS256\"");
    (void)cjose_jwk_release(secret);
    static const char *const rows[][2] = {{"eyJhbGciOiJub25lIn0.e30.", "alg \"none\""},
                                          {"eyJhbGciOiJSUzI1NiJ9.e30.", "wrong signature"},
                                          {"e30.e30.e30.e30.e30", "three parts"},
                                          {"e30.W10.", "malformed"},
                                          {"", "three parts"}};
    for (size_t i = 0; i < countof(rows); i++) {
        text.size = 0;
        assert_true(status_is_ok(buffer_printf(&text, "%s", rows[i][0])));
        expect(rows[i][1]);
    }
}

static void only_a_published_and_strong_key_counts(void **)
{
    cjose_jwk_t *other = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, nullptr);
    cjose_jwk_t *weak = cjose_jwk_create_RSA_random(1024, nullptr, 0, nullptr);
    sign_with(other, "ES256", json_object());
    keys.size = 0;
    signer_keys(ec, &keys);
    expect("wrong signature");
    assert_string_equal(token.user.text, "");
    assert_true(cjose_jwk_set_kid(other, "old", 3, nullptr));
    sign_with(other, "ES256", json_object());
    keys.size = 0;
    signer_keys(ec, &keys);
    expect("key \"old\", which the provider does not publish");
    sign_with(weak, "RS256", json_object());
    expect("fewer than 2048 bits");
    (void)cjose_jwk_release(other);
    (void)cjose_jwk_release(weak);
}

static void groups_and_bytes_are_bounded(void **)
{
    json_t *groups = json_array();
    while (json_array_size(groups) < ID_TOKEN_GROUPS_MAX) {
        (void)json_array_append_new(groups, json_string("g"));
    }
    sign_with(ec, "ES256", json_pack("{sO}", "groups", groups));
    expect(nullptr);
    (void)json_array_append_new(groups, json_string("g"));
    sign_with(ec, "ES256", json_pack("{so}", "groups", groups));
    expect("more than 2048 groups");
    assert_true(status_is_ok(buffer_printf(&text, "%*s", ID_TOKEN_BYTES_MAX, "")));
    expect("longer than");
}

static int setup(void **)
{
    option("issuer", "https://id.invalid");
    option("client", "skep");
    option("strong", "phr, phrh");
    option("max_age", "1h");
    return 0;
}

static int teardown(void **)
{
    sso_options_close(&options);
    buffer_close(&text);
    buffer_close(&keys);
    id_token_close(&token);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(rsa_and_ec_signatures_are_accepted),
        TEST(each_bad_claim_is_named),
        TEST(other_claims_can_be_chosen),
        TEST(userinfo_adds_the_claims_of_the_same_account),
        TEST(only_a_verified_address_is_kept),
        TEST(unsigned_and_symmetric_tokens_are_refused),
        TEST(only_a_published_and_strong_key_counts),
        TEST(groups_and_bytes_are_bounded),
    };
    rsa = cjose_jwk_create_RSA_random(2048, nullptr, 0, nullptr);
    ec = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, nullptr);
    CHECK(rsa != nullptr && ec != nullptr && cjose_jwk_set_kid(ec, "new", 3, nullptr));
    const int failed = cmocka_run_group_tests(tests, nullptr, nullptr);
    (void)cjose_jwk_release(rsa);
    (void)cjose_jwk_release(ec);
    return failed;
}
