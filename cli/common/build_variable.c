#include "cli/common/build_variable.h"

#include "common/function/credential_file.h"
#include "common/manifest/keys.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define PYTHON_TOOLS "pip pip3 pipx uv uvx poetry pdm"
#define NODE_TOOLS "npm npx pnpm yarn"
#define CONDA_TOOLS "conda mamba micromamba"
#define HUB_TOOLS "hf huggingface-cli"

enum { NAME_BYTES = 256 };

/* Both columns are separated by blanks. */
static const struct {
    const char *variables, *tools;
} readers[] = {
    {"PIP_* UV_* POETRY_* PDM_* NETRC", PYTHON_TOOLS},
    {"NPM_* YARN_* NODE_AUTH_TOKEN NODE_EXTRA_CA_CERTS", NODE_TOOLS},
    {"CONDA_* MAMBA_*", CONDA_TOOLS},
    {"APT_* DEBIAN_*", "apt apt-get"},
    {"HF_*", HUB_TOOLS},
    {"GIT_*", "git " PYTHON_TOOLS " " NODE_TOOLS},
    {"*_PROXY SSL_CERT_* *_CA_BUNDLE",
     "apt apt-get curl wget git " PYTHON_TOOLS " " NODE_TOOLS " " CONDA_TOOLS " " HUB_TOOLS},
};

/* Without these, a script would silently install from a public index. */
static const char addresses[] =
    "*_PROXY *_INDEX_URL *_REGISTRY *_MIRROR UV_INDEX UV_DEFAULT_INDEX PIP_FIND_LINKS PIP_NO_INDEX "
    "PIP_TRUSTED_HOST HF_ENDPOINT GOPROXY CONDA_OVERRIDE_CUDA";

static void name_copy(const char *variable, char name[NAME_BYTES])
{
    (void)snprintf(name, NAME_BYTES, "%.*s", (int)strcspn(variable, "="), variable);
}

static const char *value_of(const char *variable)
{
    const char *equals = strchrnul(variable, '=');
    return equals + (*equals == '=');
}

static bool name_is_among(const char *variable, const char *patterns)
{
    char name[NAME_BYTES], pattern[NAME_BYTES];
    name_copy(variable, name);
    for (const char *at = patterns; *at != '\0'; at += strspn(at, " ")) {
        const size_t size = strcspn(at, " ");
        (void)snprintf(pattern, sizeof pattern, "%.*s", (int)size, at);
        if (fnmatch(pattern, name, FNM_CASEFOLD) == 0) {
            return true;
        }
        at += size;
    }
    return false;
}

static bool is_plain_address(const char *variable)
{
    const char *value = value_of(variable);
    size_t run = 0, size;
    for (const char *at = value; *at != '\0' && run < CREDENTIAL_TOKEN_BYTES_MIN; at++) {
        run = isalnum((unsigned char)*at) ? run + 1 : 0;
    }
    return run < CREDENTIAL_TOKEN_BYTES_MIN && strpbrk(value, "@?") == nullptr &&
           credential_token_find(value, &size) == nullptr && name_is_among(variable, addresses);
}

static bool is_in_word(char c)
{
    return isalnum((unsigned char)c) || c == '_';
}

static bool texts_have(struct exec_words texts, const char *word, size_t size)
{
    for (size_t i = 0; i < texts.count; i++) {
        const char *text = texts.items[i], *end = text + strlen(text);
        for (const char *at = text; (at = memmem(at, (size_t)(end - at), word, size)) != nullptr;
             at++) {
            if ((at == text || !is_in_word(at[-1])) && !is_in_word(at[size])) {
                return true;
            }
        }
    }
    return false;
}

static bool texts_have_any(struct exec_words texts, const char *words)
{
    for (const char *at = words; *at != '\0'; at += strspn(at, " ")) {
        const size_t size = strcspn(at, " ");
        if (texts_have(texts, at, size)) {
            return true;
        }
        at += size;
    }
    return false;
}

bool build_variable_reaches(const char *variable, struct exec_words texts)
{
    bool reaches =
        is_plain_address(variable) || texts_have(texts, variable, strcspn(variable, "="));
    for (size_t i = 0; i < countof(readers) && !reaches; i++) {
        reaches = name_is_among(variable, readers[i].variables) &&
                  texts_have_any(texts, readers[i].tools);
    }
    return reaches;
}

bool build_variable_is_index(const char *variable)
{
    return name_is_among(
        variable,
        "PIP_INDEX_URL UV_INDEX UV_DEFAULT_INDEX UV_*INDEX_URL NPM_CONFIG_REGISTRY YARN_REGISTRY");
}

/* A name without a password is a token, and so may be a long one, as in TOKEN:x-oauth-basic. Tools
 * print that name. */
static void login_hide(const char *start, const char *end, void (*hide)(struct bytes secret))
{
    const char *colon = memchr(start, ':', (size_t)(end - start));
    const size_t name_size = (size_t)((colon != nullptr ? colon : end) - start);
    const bool has_password = colon != nullptr && colon + 1 < end;
    if (!has_password || name_size >= CREDENTIAL_TOKEN_BYTES_MIN) {
        hide(bytes_of(start, name_size));
    }
    if (has_password) {
        hide(bytes_of(colon + 1, (size_t)(end - colon - 1)));
    }
}

void build_variable_secrets(const char *variable, void (*hide)(struct bytes secret))
{
    char name[NAME_BYTES];
    const char *value = value_of(variable);
    name_copy(variable, name);
    if (is_plain_address(variable) || (value[0] == '/' && !variable_sounds_secret(name))) {
        return;
    }
    hide(bytes_of(value, strlen(value)));
    for (const char *at = value; (at = strstr(at, "://")) != nullptr;) {
        at += strlen("://");
        const char *end = memrchr(at, '@', strcspn(at, "/ "));
        if (end != nullptr) {
            login_hide(at, end, hide);
        }
    }
    size_t size = 0;
    for (const char *at = value; (at = credential_token_find(at, &size)) != nullptr; at += size) {
        hide(bytes_of(at, size));
    }
}
