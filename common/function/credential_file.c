#include "common/function/credential_file.h"

#include "common/file.h"
#include "common/percent.h"

#include <ctype.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define TOKEN_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"

enum { TOKEN_CHANGES_MIN = 4 };

struct file_start {
    char text[CREDENTIAL_FILE_BYTES_READ + 1];
    size_t size;
};

static bool has(const struct file_start *s, const char *mark)
{
    return memmem(s->text, s->size, mark, strlen(mark)) != nullptr;
}

static bool has_private_key(const struct file_start *s)
{
    return has(s, "PRIVATE KEY-----") || has(s, "PRIVATE KEY BLOCK-----");
}

/* Source code may have the mark too, but does not begin with it. */
static bool is_private_key(const struct file_start *s)
{
    return strncmp(s->text, "-----BEGIN ", strlen("-----BEGIN ")) == 0 && has_private_key(s);
}

static bool is_service_account(const struct file_start *s)
{
    return has(s, "\"private_key\"") && has_private_key(s);
}

/* A larger file of such a name is a presentation. */
static bool is_secret_key(const struct file_start *s)
{
    return has_private_key(s) || (s->size < CREDENTIAL_FILE_BYTES_READ && !has(s, "PUBLIC KEY") &&
                                  !has(s, "CERTIFICATE"));
}

static bool has_url_with_password(const char *line)
{
    for (const char *at = line; (at = strstr(at, "://")) != nullptr;) {
        at += strlen("://");
        const size_t login = strcspn(at, "@/ ");
        if (at[login] == '@' && memchr(at, ':', login) != nullptr) {
            return true;
        }
    }
    return false;
}

/* A name seldom changes between letters and digits, or from lower to upper case. */
static bool is_random(const char *word, size_t size)
{
    size_t changes = 0;
    for (size_t i = 1; i < size; i++) {
        const int before = (unsigned char)word[i - 1], after = (unsigned char)word[i];
        if ((isdigit(before) && isalpha(after)) || (isalpha(before) && isdigit(after)) ||
            (islower(before) && isupper(after))) {
            changes++;
        }
    }
    return size >= CREDENTIAL_TOKEN_BYTES_MIN && changes >= TOKEN_CHANGES_MIN;
}

const char *credential_token_find(const char *text, size_t *size)
{
    for (const char *at = text; (at = strstr(at, "://")) != nullptr;) {
        at += strlen("://");
        const char *end = at + strcspn(at, " \t\r\n?#");
        for (at += strcspn(at, "/ \t\r\n?#"); at < end;) {
            const size_t word = strspn(at, TOKEN_CHARACTERS);
            if (is_random(at, word)) {
                *size = word;
                return at;
            }
            at += word > 0 ? word : 1;
        }
    }
    return nullptr;
}

/* Most such files have only settings, or take their token from a variable. */
static bool has_registry_login(const struct file_start *s)
{
    for (const char *at = s->text; *at != '\0'; at += strspn(at, "\r\n")) {
        char line[CREDENTIAL_FILE_BYTES_READ + 1];
        const size_t size = strcspn(at, "\r\n");
        size_t token_size;
        (void)snprintf(line, sizeof line, "%.*s", (int)size, at);
        if (strstr(line, "${") == nullptr &&
            (strstr(line, "_auth") != nullptr || strstr(line, "_password") != nullptr ||
             strstr(line, "npmAuth") != nullptr || has_url_with_password(line) ||
             credential_token_find(line, &token_size) != nullptr)) {
            return true;
        }
        at += size;
    }
    return false;
}

/* Patterns are separated by blanks. One with a slash is for the end of the path. */
static const struct credential_kind {
    const char *patterns;                         /* NULL: names without a dot */
    bool (*confirms)(const struct file_start *s); /* NULL: the name suffices */
} kinds[] = {
    {"*.env .env.* .env-* .env_* *.env~ *.env.bak *.env.local .envrc .dev.vars .secrets .secrets.* "
     ".netrc _netrc .pgpass .pypirc .git-credentials .s3cfg .htpasswd .vault-token .dockercfg "
     ".docker/config.json .kube/config kubeconfig credentials credentials.json "
     "application_default_credentials.json client_secret*.json secrets.json secrets.toml "
     "secrets.yaml secrets.yml *.p12 *.pfx *.ppk *.jks *.keystore *.tfstate *.tfstate.backup "
     "*.tfvars *.tfvars.json",
     nullptr},
    {".npmrc .yarnrc .yarnrc.yml pip.conf pip.ini .condarc", has_registry_login},
    {"*.key", is_secret_key},
    {"*.pem *.p8 *.asc *.crt *key*.json *service*account*.json", has_private_key},
    {"*.json", is_service_account},
    {"id_* *key* *.pem?*", is_private_key},
    {nullptr, is_private_key},
};

static const char *name_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != nullptr ? slash + 1 : path;
}

static const char *with_parent(const char *path)
{
    const char *name = name_of(path);
    const char *slash = name > path ? memrchr(path, '/', (size_t)(name - path - 1)) : nullptr;
    return slash != nullptr ? slash + 1 : path;
}

static bool is_among(const char *path, const char *patterns)
{
    for (const char *at = patterns; *at != '\0'; at += strspn(at, " ")) {
        char pattern[64];
        const size_t size = strcspn(at, " ");
        *(char *)mempcpy(pattern, at, size) = '\0';
        const char *end = strchr(pattern, '/') != nullptr ? with_parent(path) : name_of(path);
        if (fnmatch(pattern, end, FNM_CASEFOLD) == 0) {
            return true;
        }
        at += size;
    }
    return false;
}

static bool kind_fits(const struct credential_kind *k, const char *path)
{
    return k->patterns != nullptr ? is_among(path, k->patterns)
                                  : strchr(name_of(path), '.') == nullptr;
}

static bool is_below(const char *path, const char *folder)
{
    for (const char *at = path; (at = strstr(at, folder)) != nullptr; at++) {
        if (at == path || at[-1] == '/') {
            return true;
        }
    }
    return false;
}

/* Installed libraries are published with their files, and may need them. A trust store has only
 * certificates. */
static bool is_public(const char *path)
{
    return is_below(path, "node_modules/") || is_below(path, "site-packages/") ||
           is_below(path, "dist-packages/") ||
           is_among(path, "*.example *.sample *.template *.tmpl *.dist .env[-_]example "
                          ".env[-_]sample .env[-_]template example.env sample.env template.env "
                          "*truststore*.jks *truststore*.p12 cacerts.jks cacerts.p12");
}

bool credential_file_may_be(const char *path)
{
    bool fits = false;
    for (size_t i = 0; i < countof(kinds) && !fits; i++) {
        fits = kind_fits(&kinds[i], path);
    }
    return fits && !is_public(path);
}

static bool start_read(struct file_start *s, int root, const char *path)
{
    const ssize_t size =
        file_read_path(root, path, O_NONBLOCK | O_NOFOLLOW, s->text, CREDENTIAL_FILE_BYTES_READ);
    s->size = size > 0 ? (size_t)size : 0;
    s->text[s->size] = '\0';
    return size > 0;
}

bool credential_file_is(int root, const char *path)
{
    struct file_start start;
    start.size = 0;
    if (is_public(path)) {
        return false;
    }
    for (const struct credential_kind *k = kinds; k < kinds + countof(kinds); k++) {
        if (!kind_fits(k, path)) {
            continue;
        }
        if (k->confirms == nullptr ||
            ((start.size > 0 || start_read(&start, root, path)) && k->confirms(&start))) {
            return true;
        }
    }
    return false;
}

/* The usual names of the files that a deploy recognizes by their content. */
static const char usual_names[] =
    "id_rsa id_dsa id_ecdsa id_ed25519 deploy_key deploy.key key.pem priv*.pem priv*.key "
    "server.key tls.key service*account*.json .npmrc .yarnrc .yarnrc.yml .condarc";

/* A name such as "credentials" is an ordinary route of an app, except in a folder such as .aws. */
static bool name_suffices(const char *path)
{
    bool fits = is_among(path, usual_names);
    if (!fits && strchr(name_of(path), '.') == nullptr && with_parent(path)[0] != '.') {
        return false;
    }
    for (size_t i = 0; i < countof(kinds) && !fits; i++) {
        fits = kinds[i].confirms == nullptr && kind_fits(&kinds[i], path);
    }
    return fits && !is_public(path);
}

/* Decodes once, and drops empty segments, "." and each ";parameter". Servers pass over a stray '%',
 * which percent_decode refuses. out: as large as url_path. Returns whether a segment is "..". */
static bool url_path_clean(const char *url_path, char *out)
{
    char *to = out, *rest = nullptr;
    for (const char *at = url_path; *at != '\0'; to++) {
        const int byte = percent_escape_read(at);
        *to = (char)(byte > 0 ? byte : *at);
        at += byte > 0 ? PERCENT_ESCAPE_BYTES : 1;
    }
    *to = '\0';
    to = out;
    bool climbs = false;
    for (char *s = strtok_r(out, "/\\", &rest); s != nullptr; s = strtok_r(nullptr, "/\\", &rest)) {
        const size_t size = strcspn(s, ";");
        climbs |= size == 2 && s[0] == '.' && s[1] == '.';
        if (size > 1 || (size == 1 && s[0] != '.')) {
            if (to > out) {
                *to++ = '/';
            }
            to = (char *)memmove(to, s, size) + size;
        }
    }
    *to = '\0';
    return climbs;
}

bool credential_file_is_requested(const char *url_path)
{
    char path[CREDENTIAL_URL_BYTES_MAX + 1], *rest = nullptr;
    if (strlen(url_path) > CREDENTIAL_URL_BYTES_MAX) {
        return true;
    }
    if (!url_path_clean(url_path, path)) {
        return name_suffices(path);
    }
    /* Servers differ in what a ".." removes, so any segment may be the file or its folder. */
    size_t count = 0;
    for (char *s = strtok_r(path, "/", &rest); s != nullptr; s = strtok_r(nullptr, "/", &rest)) {
        if (++count > CREDENTIAL_URL_SEGMENTS_MAX || (s[0] == '.' && strcmp(s, "..") != 0) ||
            name_suffices(s)) {
            return true;
        }
    }
    return false;
}
