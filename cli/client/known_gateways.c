#include "cli/client/known_gateways.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/pki/host_list.h"
#include "common/pki/pki.h"
#include "common/pki/sign.h"
#include "common/pki/x509.h"
#include "common/store/digest.h"

#include <ctype.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#define SCHEME "https://"
#define DIGITS "0123456789"

enum { FILE_BYTES_MAX = 64 << 10, PORT_DIGITS_MAX = 5, LAST_CONNECT_MS = 10 * 1000 };

/* ---- Addresses ---- */

/* Whether the text is HOST:PORT or [IPV6]:PORT. */
static bool address_is_valid(const char *text)
{
    const bool is_v6 = text[0] == '[';
    const char *host = text + is_v6;
    const size_t size =
        strspn(host, is_v6 ? DIGITS "abcdef:." : DIGITS "abcdefghijklmnopqrstuvwxyz._-");
    const char *separator = is_v6 ? "]:" : ":";
    if (size == 0 || strncmp(host + size, separator, strlen(separator)) != 0) {
        return false;
    }
    const char *port = host + size + strlen(separator);
    const size_t digits = strspn(port, DIGITS);
    return digits > 0 && digits <= PORT_DIGITS_MAX && port[digits] == '\0' && port[0] != '0' &&
           strtoul(port, nullptr, 10) <= UINT16_MAX;
}

static bool address_is_loopback(const struct gateway_address *a)
{
    struct host_list host = {""};
    host_list_add_authority(&host, a->text);
    return host_kind_of(host.text) == HOST_LOOPBACK;
}

static struct gateway_address address_of_url(const char *url)
{
    struct gateway_address a;
    const char *authority = url + strlen(SCHEME);
    const char *colon = strrchr(authority, ':');
    const bool has_port = colon != nullptr && strchr(colon, ']') == nullptr;
    (void)snprintf(a.text, sizeof a.text, "%s%s", authority, has_port ? "" : ":443");
    for (char *at = a.text; *at != '\0'; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
    return a;
}

/* Returns `count` if the address is not in the list. */
static size_t index_of(const struct gateway_address *list, size_t count, const char *text)
{
    size_t at = 0;
    while (at < count && strcmp(list[at].text, text) != 0) {
        at++;
    }
    return at;
}

static void put_first(struct known_gateways *k, size_t index)
{
    CHECK(index < k->count);
    const struct gateway_address first = k->order[index];
    memmove(&k->order[1], &k->order[0], index * sizeof k->order[0]);
    k->order[0] = first;
}

/* ---- Lists ---- */

struct gateway_listing {
    struct gateway_address addresses[KNOWN_GATEWAYS_MAX];
    size_t count;
    bool partial;
};

static void listing_add(struct gateway_listing *l, const struct gateway_address *a)
{
    if (l->count < KNOWN_GATEWAYS_MAX && index_of(l->addresses, l->count, a->text) == l->count) {
        l->addresses[l->count++] = *a;
    }
}

/* Returns whether the words have a usable address. The given address comes first in any case. */
static bool listing_parse(const struct known_gateways *k, const char *words,
                          struct gateway_listing *out)
{
    bool has_any = false;
    listing_add(out, &k->given);
    while (*(words += strspn(words, " ")) != '\0') {
        const size_t size = strcspn(words, " ");
        struct gateway_address a = {""};
        if (size < sizeof a.text) {
            memcpy(a.text, words, size);
        }
        words += size;
        out->partial = out->partial || strcmp(a.text, GATEWAY_HEADER_PARTIAL) == 0;
        const bool is_others_loopback = address_is_loopback(&a) && !address_is_loopback(&k->given);
        if (address_is_valid(a.text) && !is_others_loopback) {
            listing_add(out, &a);
            has_any = true;
        }
    }
    return has_any;
}

/* Known gateways keep their order. Returns whether the list has changed. */
static bool words_take(struct known_gateways *k, const char *words)
{
    struct gateway_listing wanted = {.count = 0}, next = {.count = 0};
    if (!listing_parse(k, words, &wanted)) {
        return false;
    }
    for (size_t i = 0; i < k->count; i++) {
        if (wanted.partial) {
            listing_add(&wanted, &k->order[i]);
        }
        if (index_of(wanted.addresses, wanted.count, k->order[i].text) < wanted.count) {
            listing_add(&next, &k->order[i]);
        }
    }
    const bool changed = next.count != k->count || next.count != wanted.count;
    for (size_t i = 0; i < wanted.count; i++) {
        listing_add(&next, &wanted.addresses[i]);
    }
    memcpy(k->order, next.addresses, sizeof k->order);
    k->count = next.count;
    return changed;
}

/* ---- The file ---- */

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != nullptr ? text : "";
}

void known_gateways_parse(struct known_gateways *k, struct bytes text, int64_t now_s)
{
    json_auto_t *saved =
        text.size > 0 ? json_loadb((const char *)text.data, text.size, 0, nullptr) : nullptr;
    if (k->url[0] == '\0' || strcmp(text_of(saved, "url"), k->url) != 0) {
        return;
    }
    (void)words_take(k, text_of(saved, "gateways"));
    const int64_t until_s = json_integer_value(json_object_get(saved, "preferred_until"));
    const size_t preferred = index_of(k->order, k->count, text_of(saved, "preferred"));
    if (preferred < k->count && until_s >= now_s) {
        k->preferred = k->order[preferred];
        k->preferred_until_s = until_s;
        put_first(k, preferred);
    }
}

static void directories_make(const char *path)
{
    char directory[PATH_MAX];
    (void)snprintf(directory, sizeof directory, "%s", path);
    for (char *at = strchr(directory + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(directory, 0700);
        *at = '/';
    }
}

static void file_save(const struct known_gateways *k)
{
    if (k->path[0] == '\0') {
        return;
    }
    char words[KNOWN_GATEWAYS_MAX * GATEWAY_ADDRESS_BYTES] = "";
    for (size_t i = 0, used = 0; i < k->count; i++) {
        if (strcmp(k->order[i].text, k->given.text) != 0) {
            used += (size_t)snprintf(words + used, sizeof words - used, "%s%s", used > 0 ? " " : "",
                                     k->order[i].text);
        }
    }
    json_auto_t *fields =
        json_pack("{sssssssI}", "url", k->url, "gateways", words, "preferred", k->preferred.text,
                  "preferred_until", (json_int_t)k->preferred_until_s);
    char *text = json_dumps(fields, JSON_PRESERVE_ORDER);
    if (text != nullptr) {
        directories_make(k->path);
        status_ignore(file_replace(k->path, 0600, bytes_of(text, strlen(text)), nullptr));
    }
    free(text);
}

static void path_find(struct known_gateways *k, const char *directory)
{
    const struct bytes url = bytes_of(k->url, strlen(k->url));
    struct digest digest;
    char name[DIGEST_STRING_BYTES];
    if (directory == nullptr || !status_is_ok(digest_of(&url, 1, &digest))) {
        return;
    }
    digest_format(&digest, name);
    if (snprintf(k->path, sizeof k->path, "%sgateways/%.16s.json", directory, name) >=
        (int)sizeof k->path) {
        k->path[0] = '\0';
    }
}

static bool has_only_cluster_cas(const char *path)
{
    char *pem = nullptr;
    AUTO_CERTS STACK_OF(X509) *cas = nullptr;
    if (path[0] == '\0' || !status_is_ok(pki_read(path, false, &pem, nullptr))) {
        return false;
    }
    bool has_only = status_is_ok(x509_read_all("CA certificate", pem, &cas, nullptr));
    mem_free(pem);
    for (int i = 0; has_only && i < sk_X509_num(cas); i++) {
        char name[sizeof SIGN_CA_NAME + 1] = "";
        (void)X509_NAME_get_text_by_NID(X509_get_subject_name(sk_X509_value(cas, i)),
                                        NID_commonName, name, sizeof name);
        has_only = strcmp(name, SIGN_CA_NAME) == 0;
    }
    return has_only;
}

void known_gateways_load(struct known_gateways *k, const struct https_target *target)
{
    *k = (struct known_gateways){.count = 1};
    const char *url = target->url;
    if (strncmp(url, SCHEME, strlen(SCHEME)) != 0 || strchr(url + strlen(SCHEME), '/') != nullptr) {
        return;
    }
    (void)snprintf(k->url, sizeof k->url, "%s", url);
    k->order[0] = k->preferred = k->given = address_of_url(url);
    k->has_cluster_ca = has_only_cluster_cas(target->ca);
    path_find(k, target->directory);
    struct buffer text = {};
    AUTO_CLOSE int fd = open(k->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0 && file_read_all(fd, FILE_BYTES_MAX, &text)) {
        known_gateways_parse(k, bytes_of(text.data, text.size), (int64_t)time(nullptr));
    }
    buffer_close(&text);
}

/* ---- Using the list ---- */

void known_gateways_learn(struct known_gateways *k, const char *header)
{
    if (k->url[0] == '\0' || header[0] == '\0' || strcmp(header, k->header) == 0) {
        return;
    }
    (void)snprintf(k->header, sizeof k->header, "%s", header);
    if (words_take(k, header)) {
        file_save(k);
    }
}

struct https_route known_gateways_route(const struct known_gateways *k,
                                        const struct gateway_search *s)
{
    const size_t index = s->tried;
    if (index >= k->count) {
        return (struct https_route){.connect_ms = LAST_CONNECT_MS};
    }
    struct https_route route = {.has_own_name = k->has_cluster_ca};
    if (strcmp(k->order[index].text, k->given.text) != 0) {
        memcpy(route.address, k->order[index].text, sizeof route.address);
    }
    route.connect_ms = k->count > 1 ? KNOWN_GATEWAYS_CONNECT_MS : 0;
    return route;
}

bool known_gateways_advance(const struct known_gateways *k, struct gateway_search *s,
                            const struct https_route *failed, bool timed_out)
{
    if (failed->address[0] == '\0') {
        s->is_url_slow = timed_out && failed->connect_ms == KNOWN_GATEWAYS_CONNECT_MS;
    }
    s->tried++;
    return s->tried < k->count || s->is_url_slow;
}

static const char *address_of_route(const struct known_gateways *k, const struct https_route *route)
{
    return route->address[0] != '\0' ? route->address : k->given.text;
}

void known_gateways_demote(struct known_gateways *k, const struct https_route *route)
{
    for (size_t i = index_of(k->order, k->count, address_of_route(k, route)); i + 1 < k->count;
         i++) {
        const struct gateway_address demoted = k->order[i];
        k->order[i] = k->order[i + 1];
        k->order[i + 1] = demoted;
    }
}

void known_gateways_prefer(struct known_gateways *k, const struct https_route *route)
{
    const char *address = address_of_route(k, route);
    const size_t index = index_of(k->order, k->count, address);
    if (index == k->count) {
        return;
    }
    put_first(k, index);
    if (strcmp(address, k->preferred.text) != 0) {
        k->preferred = k->order[0];
        k->preferred_until_s = (int64_t)time(nullptr) + KNOWN_GATEWAYS_PREFERENCE_S;
        file_save(k);
    }
}
