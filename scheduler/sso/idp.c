#include "scheduler/sso/idp.h"

#include "common/cleanup.h"
#include "common/units.h"
#include "scheduler/backup/curl_lib.h"

#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define AUTO_BUFFER __attribute__((cleanup(buffer_close)))

static const char *option(const struct idp *p, enum sso_option which)
{
    return sso_option_get(p->options, which);
}

/* ---- HTTP ---- */

struct idp_request {
    const char *url;
    const char *form;        /* NULL: GET */
    const char *credentials; /* USER:PASSWORD for basic authentication; may be NULL */
    const char *bearer;      /* an access token; may be NULL */
    long status;
    struct buffer answer;
};

static void request_close(struct idp_request *r)
{
    buffer_close(&r->answer);
}
#define AUTO_REQUEST __attribute__((cleanup(request_close)))

static size_t on_answer(char *data, size_t size, size_t count, void *arg)
{
    struct buffer *answer = arg;
    return size * count <= IDP_ANSWER_BYTES_MAX - answer->size &&
                   status_is_ok(buffer_append(answer, data, size * count))
               ? size * count
               : 0;
}

static int on_progress(void *arg, curl_off_t, curl_off_t, curl_off_t, curl_off_t)
{
    const struct idp *p = arg;
    return atomic_load(p->cancelled);
}

static void request_configure(const struct idp *p, struct idp_request *r, CURL *c)
{
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, r->url);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_lib.easy_setopt(c, CURLOPT_TIMEOUT, (long)IDP_REQUEST_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep");
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_answer);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, &r->answer);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOPROGRESS, 0L);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFOFUNCTION, on_progress);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFODATA, p);
    if (sso_url_is_loopback(r->url)) {
        (void)curl_lib.easy_setopt(c, CURLOPT_PROXY, ""); /* Plain HTTP stays on this machine. */
    }
    if (r->form != nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDS, r->form);
    }
    if (r->credentials != nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_USERPWD, r->credentials);
    }
    if (r->bearer != nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
        (void)curl_lib.easy_setopt(c, CURLOPT_XOAUTH2_BEARER, r->bearer);
    }
}

/* Succeeds with any HTTP status. Redirects are not followed. */
static struct status request_run(const struct idp *p, struct idp_request *r, struct errmsg *msg)
{
    char error[CURL_ERROR_SIZE] = "";
    TRY(curl_lib_load(msg));
    char ca_path[CURL_LIB_CA_PATH_BYTES];
    const char *ca = p->options->values[SSO_CA];
    AUTO_CLOSE int ca_fd = -1;
    TRY(ca != nullptr ? curl_lib_ca_file(ca, &ca_fd, ca_path, msg) : status_ok());
    CURL *c = curl_lib.easy_init();
    if (c == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    request_configure(p, r, c);
    if (ca != nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO, ca_path);
        (void)curl_lib.easy_setopt(c, CURLOPT_CAPATH, nullptr);
    }
    (void)curl_lib.easy_setopt(c, CURLOPT_ERRORBUFFER, error);
    const CURLcode code = curl_lib.easy_perform(c);
    (void)curl_lib.easy_getinfo(c, CURLINFO_RESPONSE_CODE, &r->status);
    curl_lib.easy_cleanup(c);
    if (code == CURLE_OK) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_UNAVAILABLE,
        "the leader cannot reach the identity provider at %.120s: %.200s; %s", r->url,
        code == CURLE_WRITE_ERROR ? "the answer is too long"
        : error[0] != '\0'        ? error
                                  : curl_lib.easy_strerror(code),
        code == CURLE_PEER_FAILED_VERIFICATION ? "for a private CA, see skep sso set --ca"
                                               : "break-glass users do not need the provider");
}

static json_t *answer_load(const struct idp_request *r)
{
    return r->answer.size == 0
               ? nullptr
               : json_loadb((const char *)r->answer.data, r->answer.size, 0, nullptr);
}

static struct status answer_fail(const struct idp_request *r, const char *expected,
                                 struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNAVAILABLE,
                       "the identity provider answered HTTP %ld without %s at %.200s", r->status,
                       expected, r->url);
}

/* Appends the prefix as it is, and the value percent-encoded. */
static struct status escaped_put(struct buffer *to, const char *prefix, const char *value)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
    TRY(buffer_printf(to, "%s", prefix));
    for (; *value != '\0'; value++) {
        TRY(strchr(plain, *value) != nullptr ? buffer_append(to, value, 1)
                                             : buffer_printf(to, "%%%02X", (unsigned char)*value));
    }
    return status_ok();
}

/* Appends a list that is separated by commas or spaces as the protocol's list. */
static struct status list_put(struct buffer *to, const char *prefix, const char *list)
{
    for (list += strspn(list, ", "); *list != '\0'; list += strspn(list, ", ")) {
        char word[SSO_TEXT_BYTES];
        const size_t size = strcspn(list, ", ");
        (void)snprintf(word, sizeof word, "%.*s", (int)size, list);
        TRY(escaped_put(to, prefix, word));
        prefix = "%20";
        list += size;
    }
    return status_ok();
}

/* ---- Discovery ---- */

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == nullptr ? "" : text;
}

static bool lists(const json_t *document, const char *key, const char *value)
{
    const json_t *list = json_object_get(document, key);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *text = json_string_value(json_array_get(list, i));
        if (text != nullptr && strcmp(text, value) == 0) {
            return true;
        }
    }
    return false;
}

/* A remote provider must not direct the leader to a plain HTTP service of the leader's machine. */
static bool is_usable(const char *url, const char *issuer)
{
    return sso_url_is_safe(url) && strlen(url) <= IDP_URL_BYTES_MAX &&
           (!sso_url_is_loopback(url) || sso_url_is_loopback(issuer));
}

static struct status endpoints_check(const json_t *document, const char *issuer, struct errmsg *msg)
{
    static const char *const keys[] = {"authorization_endpoint", "token_endpoint", "jwks_uri"};
    for (size_t i = 0; i < countof(keys); i++) {
        if (!is_usable(text_of(document, keys[i]), issuer)) {
            return status_fail(msg, STATUS_UNAVAILABLE,
                               "the identity provider's %s is missing or not an https URL",
                               keys[i]);
        }
    }
    return status_ok();
}

static struct status discover(const struct idp *p, json_t **out, struct errmsg *msg)
{
    const char *issuer = option(p, SSO_ISSUER);
    char url[2 * SSO_TEXT_BYTES], quoted[QUOTE_STRING_BYTES];
    (void)snprintf(url, sizeof url, "%s%s.well-known/openid-configuration", issuer,
                   issuer[strlen(issuer) - 1] == '/' ? "" : "/");
    AUTO_REQUEST struct idp_request r = {.url = url};
    TRY(request_run(p, &r, msg));
    json_auto_t *document = answer_load(&r);
    const char *named = text_of(document, "issuer");
    if (r.status != 200 || named[0] == '\0') {
        return answer_fail(&r, "a discovery document", msg);
    }
    if (strcmp(named, issuer) != 0) {
        text_quote(named, strlen(named), quoted);
        return status_fail(
            msg, STATUS_UNAVAILABLE,
            "the identity provider calls its issuer \"%s\", not %s; see skep sso set "
            "--issuer",
            quoted, issuer);
    }
    TRY(endpoints_check(document, issuer, msg));
    *out = json_incref(document);
    return status_ok();
}

/* ---- The authorization request ---- */

static struct status redirect_put(const struct idp *p, struct buffer *to)
{
    char redirect[SSO_REDIRECT_BYTES];
    sso_redirect_uri(p->options, p->to_dashboard, redirect);
    return escaped_put(to, "&redirect_uri=", redirect);
}

/* Some providers refuse a scope that they do not know. */
static struct status scopes_put(const struct idp *p, const json_t *document, struct buffer *to)
{
    static const char *const usual[] = {"profile", "email", "groups"};
    const char *scopes = option(p, SSO_SCOPES);
    if (scopes[0] != '\0') {
        return list_put(to, strstr(scopes, "openid") != nullptr ? "&scope=" : "&scope=openid%20",
                        scopes);
    }
    TRY(buffer_printf(to, "&scope=openid"));
    for (size_t i = 0; i < countof(usual); i++) {
        TRY(lists(document, "scopes_supported", usual[i]) ? escaped_put(to, "%20", usual[i])
                                                          : status_ok());
    }
    return status_ok();
}

static bool claim_want(json_t *wanted, const char *claim, const char *value, size_t size)
{
    json_t *request = value == nullptr
                          ? json_pack("{sb}", "essential", true)
                          : json_pack("{sbss%}", "essential", true, "value", value, size);
    return json_object_set_new(wanted, claim, request) == 0;
}

/* Some providers send a claim only on request. The request is a wish: only the token counts. */
static struct status demands_put(const struct idp *p, struct buffer *to)
{
    const char *claim = option(p, SSO_STRENGTH_CLAIM), *strong = option(p, SSO_STRONG);
    const bool by_acr = strcmp(claim, "acr") == 0;
    json_auto_t *wanted = json_object();
    bool made = wanted != nullptr;
    strong += strspn(strong, ", ");
    TRY(by_acr ? list_put(to, "&acr_values=", strong) : status_ok());
    /* The value of acrs selects a policy of Microsoft Entra ID. */
    if (!by_acr && strong[0] != '\0') {
        made = claim_want(wanted, claim, strcmp(claim, "acrs") == 0 ? strong : nullptr,
                          strcspn(strong, ", "));
    }
    if (option(p, SSO_MAX_AGE)[0] != '\0') {
        made = made && claim_want(wanted, "auth_time", nullptr, 0);
    }
    if (made && json_object_size(wanted) == 0) {
        return status_ok();
    }
    char claims[8 * SSO_TEXT_BYTES] = "";
    json_auto_t *all = made ? json_pack("{sO}", "id_token", wanted) : nullptr;
    const size_t size =
        all == nullptr ? 0 : json_dumpb(all, claims, sizeof claims - 1, JSON_COMPACT);
    return size == 0 || size >= sizeof claims ? status_of(STATUS_NOMEM)
                                              : escaped_put(to, "&claims=", claims);
}

struct status idp_authorization_url(const struct idp *p, struct buffer *out, struct errmsg *msg)
{
    json_auto_t *document = nullptr;
    TRY(discover(p, &document, msg));
    const char *endpoint = text_of(document, "authorization_endpoint");
    TRY(buffer_printf(out, "%s%cresponse_type=code&code_challenge_method=S256", endpoint,
                      strchr(endpoint, '?') == nullptr ? '?' : '&'));
    TRY(escaped_put(out, "&client_id=", option(p, SSO_CLIENT)));
    TRY(redirect_put(p, out));
    TRY(scopes_put(p, document, out));
    TRY(demands_put(p, out));
    const unsigned long long max_age_s = sso_option_ms(p->options, SSO_MAX_AGE) / 1000;
    TRY(max_age_s == 0 ? status_ok() : buffer_printf(out, "&max_age=%llu", max_age_s));
    return buffer_append(out, "", 1);
}

/* ---- The code exchange ---- */

/* credentials stays empty unless the secret goes into basic authentication, the default. */
static struct status form_make(const struct idp *p, const json_t *document,
                               const struct idp_code *code, struct buffer *form,
                               struct buffer *credentials)
{
    static const char methods[] = "token_endpoint_auth_methods_supported";
    const char *secret = option(p, SSO_CLIENT_SECRET);
    TRY(escaped_put(form, "grant_type=authorization_code&code=", code->code));
    TRY(escaped_put(form, "&code_verifier=", code->verifier));
    TRY(redirect_put(p, form));
    if (secret[0] != '\0' && lists(document, methods, "client_secret_post") &&
        !lists(document, methods, "client_secret_basic")) {
        TRY(escaped_put(form, "&client_secret=", secret));
    } else if (secret[0] != '\0') {
        TRY(escaped_put(credentials, "", option(p, SSO_CLIENT)));
        TRY(escaped_put(credentials, ":", secret));
        TRY(buffer_append(credentials, "", 1));
    }
    if (credentials->size == 0) { /* Okta refuses a request that names the client in both places. */
        TRY(escaped_put(form, "&client_id=", option(p, SSO_CLIENT)));
    }
    return buffer_append(form, "", 1);
}

static struct status exchange(const struct idp *p, const json_t *document,
                              const struct idp_code *code, json_t **out, struct errmsg *msg)
{
    AUTO_BUFFER struct buffer form = {};
    AUTO_BUFFER struct buffer credentials = {};
    TRY(form_make(p, document, code, &form, &credentials));
    AUTO_REQUEST struct idp_request r = {.url = text_of(document, "token_endpoint"),
                                         .form = (const char *)form.data,
                                         .credentials = (const char *)credentials.data};
    TRY(request_run(p, &r, msg));
    json_auto_t *answer = answer_load(&r);
    if (r.status >= 400 && r.status <= 403) {
        char error[QUOTE_STRING_BYTES], description[QUOTE_STRING_BYTES];
        const char *said = text_of(answer, "error"), *more = text_of(answer, "error_description");
        text_quote(said, strlen(said), error);
        text_quote(more, strlen(more), description);
        return status_fail(msg, STATUS_DENIED,
                           "the identity provider refused the code: HTTP %ld %s%s%s", r.status,
                           error, more[0] == '\0' ? "" : ": ", description);
    }
    if (r.status != 200 || text_of(answer, "id_token")[0] == '\0') {
        return answer_fail(&r, "an ID token", msg);
    }
    *out = json_incref(answer);
    return status_ok();
}

struct userinfo {
    const struct idp *idp;
    struct idp_request request;
};

static bool is_header_safe(const char *text)
{
    while (*text > ' ' && *text <= '~') {
        text++;
    }
    return *text == '\0';
}

static struct status userinfo_fetch(void *data, struct bytes *out, struct errmsg *msg)
{
    struct userinfo *u = data;
    struct idp_request *r = &u->request;
    if (!is_usable(r->url, option(u->idp, SSO_ISSUER)) || r->bearer[0] == '\0' ||
        !is_header_safe(r->bearer)) {
        return status_fail(msg, STATUS_NOT_FOUND, "the provider offers no UserInfo");
    }
    TRY(request_run(u->idp, r, msg));
    *out = bytes_of(r->answer.data, r->answer.size);
    return r->status == 200
               ? status_ok()
               : status_fail(
                     msg, r->status >= 500 || r->status == 429 ? STATUS_UNAVAILABLE : STATUS_DENIED,
                     "UserInfo answered HTTP %ld", r->status);
}

struct status idp_redeem(const struct idp *p, const struct idp_code *code, struct id_token *out,
                         struct errmsg *msg)
{
    json_auto_t *document = nullptr;
    json_auto_t *answer = nullptr;
    TRY(discover(p, &document, msg));
    TRY(exchange(p, document, code, &answer, msg));
    AUTO_REQUEST struct idp_request keys = {.url = text_of(document, "jwks_uri")};
    TRY(request_run(p, &keys, msg));
    if (keys.status != 200) {
        return answer_fail(&keys, "its keys", msg);
    }
    const char *token = text_of(answer, "id_token");
    struct userinfo userinfo = {.idp = p,
                                .request = {.url = text_of(document, "userinfo_endpoint"),
                                            .bearer = text_of(answer, "access_token")}};
    const struct id_token_rules rules = {.options = p->options,
                                         .keys = bytes_of(keys.answer.data, keys.answer.size),
                                         .nonce = code->nonce,
                                         .now_s = (int64_t)time(nullptr),
                                         .userinfo = userinfo_fetch,
                                         .data = &userinfo};
    const struct status s = id_token_verify(bytes_of(token, strlen(token)), &rules, out, msg);
    request_close(&userinfo.request);
    return s;
}
