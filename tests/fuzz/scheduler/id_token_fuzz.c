/* An identity provider's answers. The input is tried as TOKEN, a line end and KEYS; and as claims
 * with a good signature, which a fuzzer cannot find by itself. It is also the answer of
 * UserInfo. */
#include "scheduler/sso/id_token.h"
#include "tests/lib/id_token_signer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes input;

static struct status userinfo_fetch(void *, struct bytes *out, struct errmsg *)
{
    *out = input;
    return status_ok();
}

static void verify(const struct sso_options *options, struct bytes text, struct bytes keys)
{
    const struct id_token_rules rules = {.options = options,
                                         .keys = keys,
                                         .nonce = "n",
                                         .now_s = 1700000000,
                                         .userinfo = userinfo_fetch};
    struct id_token token = {};
    struct errmsg msg = {.text = ""};
    struct name name;
    const struct status s = id_token_verify(text, &rules, &token, &msg);
    CHECK(status_is_ok(s) || (s.code == STATUS_DENIED && msg.text[0] != '\0'));
    if (status_is_ok(s)) {
        CHECK(
            status_is_ok(name_parse("", token.user.text, strlen(token.user.text), &name, nullptr)));
        CHECK(token.subject[0] != '\0' && strncmp(token.strength, "acr:", strlen("acr:")) == 0);
    }
    for (size_t i = 0; i < token.groups_count; i++) {
        const char *group = token.groups[i].text;
        CHECK(status_is_ok(name_parse("", group, strlen(group), &name, nullptr)));
    }
    id_token_close(&token);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct sso_options options;
    static struct buffer keys;
    static cjose_jwk_t *key;
    if (key == nullptr) {
        key = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, nullptr);
        signer_keys(key, &keys);
        CHECK(status_is_ok(sso_options_put(&options, "issuer", "https://id.invalid", nullptr)));
        CHECK(status_is_ok(sso_options_put(&options, "client", "skep", nullptr)));
        CHECK(status_is_ok(sso_options_put(&options, "strong", "phr", nullptr)));
        CHECK(status_is_ok(sso_options_put(&options, "max_age", "1h", nullptr)));
    }
    if (size == 0) {
        return 0;
    }
    input = bytes_of(data, size);
    const uint8_t *end = memchr(data, '\n', size);
    const size_t line = end == nullptr ? size : (size_t)(end - data);
    verify(&options, bytes_of(data, line), bytes_of(data + line, size - line));
    struct buffer token = {};
    signer_sign(key, "ES256", bytes_of(data, size), &token);
    verify(&options, bytes_of(token.data, token.size), bytes_of(keys.data, keys.size));
    buffer_close(&token);
    return 0;
}
