#include "cli/common/gateway_settings.h"

#include "common/mem.h"
#include "common/pki/token_form.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define WHITE_SPACE " \t\r\n"
#define SCHEME "https://"

enum { TOKEN_FILE_BYTES_MAX = 4096 };

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != nullptr ? value : "";
}

static bool has_contexts(void)
{
    struct context_config *all = nullptr;
    const bool has = !status_is_ok(contexts_load(&all, nullptr)) || all->contexts_count > 0;
    context_config_close(all);
    return has;
}

/* A login that has ended counts too, so that `skep login` alone repeats it. */
static bool file_is_chosen(void)
{
    struct web_file saved = {.url = ""};
    const bool usable = status_is_ok(web_file_load(&saved, nullptr)) &&
                        strncmp(saved.url, SCHEME, strlen(SCHEME)) == 0 &&
                        (saved.personal || saved.invited);
    mem_wipe(saved.token, sizeof saved.token);
    return usable && !has_contexts();
}

bool gateway_is_chosen(const struct cli *cli)
{
    return cli->options.context == nullptr &&
           (variable(GATEWAY_URL_VARIABLE)[0] != '\0' || file_is_chosen());
}

static struct bytes trimmed(const void *data, size_t size, const char *ends)
{
    const char *text = data;
    for (; size > 0 && text[0] != '\0' && strchr(WHITE_SPACE, text[0]) != nullptr; size--) {
        text++;
    }
    while (size > 0 && text[size - 1] != '\0' && strchr(ends, text[size - 1]) != nullptr) {
        size--;
    }
    return bytes_of(text, size);
}

static struct bytes url_trimmed(const char *text)
{
    return trimmed(text, strlen(text), WHITE_SPACE "/");
}

/* given: from the command line; may be NULL. */
static struct status url_take(const char *given, const struct web_file *saved, struct web_file *out,
                              struct errmsg *msg)
{
    const char *set = variable(GATEWAY_URL_VARIABLE),
               *source = given != nullptr ? "URL" : GATEWAY_URL_VARIABLE;
    const struct bytes url = url_trimmed(given != nullptr ? given
                                         : set[0] != '\0' ? set
                                                          : saved->url);
    (void)snprintf(out->url, sizeof out->url, "%.*s", (int)url.size, (const char *)url.data);
    if (strncmp(out->url, "http://", strlen("http://")) == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: skep sends a token only over " SCHEME ", never over http://",
                           source);
    }
    if (url.size >= sizeof out->url || !status_is_ok(web_url_check(out->url, nullptr)) ||
        strpbrk(out->url, "@?#") != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: " SCHEME "HOST[:PORT][/PREFIX] is expected, without a user, "
                           "a query or a fragment",
                           source);
    }
    return status_ok();
}

static struct status token_take(const char *source, struct bytes text, struct web_file *out,
                                struct errmsg *msg)
{
    const struct bytes token = trimmed(text.data, text.size, WHITE_SPACE);
    if (token.size == sizeof out->token - 1) {
        memcpy(out->token, token.data, token.size);
    }
    return token_form_matches(out->token)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "%s does not hold an API token, which is " TOKEN_PREFIX
                             " and 64 hexadecimal digits; see skep token create",
                             source);
}

static struct status token_file_take(const char *path, struct web_file *out, struct errmsg *msg)
{
    if (token_form_find(path) != nullptr && access(path, F_OK) != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "SKEP_TOKEN_FILE names no file; a token itself goes into SKEP_TOKEN");
    }
    static char last[sizeof out->token]; /* A pipe is empty for the second connection. */
    struct buffer text = {};
    struct status s = input_read(path, TOKEN_FILE_BYTES_MAX, &text, msg);
    const struct bytes token =
        text.size > 0 ? bytes_of(text.data, text.size) : bytes_of(last, strlen(last));
    s = status_is_ok(s) ? token_take("SKEP_TOKEN_FILE", token, out, msg)
                        : status_prefix(msg, status_of(STATUS_INVALID), "SKEP_TOKEN_FILE");
    memcpy(last, out->token, sizeof last);
    if (text.data != nullptr) {
        mem_wipe(text.data, text.size);
    }
    buffer_close(&text);
    return s;
}

/* A relative path starts at the directory of web.json, or else at the working directory. */
static void saved_ca_take(const char *ca, struct web_file *out)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    if (ca[0] != '\0' && ca[0] != '/' && status_is_ok(web_file_path(path, nullptr))) {
        (void)snprintf(out->ca, sizeof out->ca, "%.*s%s", (int)(strlen(path) - strlen(WEB_FILE)),
                       path, ca);
    }
    if (access(out->ca, F_OK) != 0) {
        (void)snprintf(out->ca, sizeof out->ca, "%s", ca);
    }
}

static bool is_own(const struct web_file *saved, const struct web_file *f)
{
    return bytes_equal(url_trimmed(saved->url), url_trimmed(f->url));
}

static struct status ca_take(const char *given, const struct web_file *saved, struct web_file *out,
                             struct errmsg *msg)
{
    const char *ca = given != nullptr ? given : variable("SKEP_CA");
    if (ca[0] == '\0') {
        saved_ca_take(given == nullptr && is_own(saved, out) ? saved->ca : "", out);
        return status_ok();
    }
    (void)snprintf(out->ca, sizeof out->ca, "%s", ca);
    return access(ca, R_OK) == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "%s must name a file with CA certificates in PEM: %s",
                             given != nullptr ? "--ca" : "SKEP_CA", strerror(errno));
}

static struct status settings_take(const struct web_file *saved, struct web_file *out,
                                   struct errmsg *msg)
{
    const char *token = variable(GATEWAY_TOKEN_VARIABLE), *file = variable("SKEP_TOKEN_FILE");
    TRY(url_take(nullptr, saved, out, msg));
    if (token[0] != '\0') {
        TRY(token_take(GATEWAY_TOKEN_VARIABLE, bytes_of(token, strlen(token)), out, msg));
    } else if (file[0] != '\0') {
        TRY(token_file_take(file, out, msg));
    } else if (is_own(saved, out) && saved->token[0] != '\0') {
        TRY(token_take(WEB_FILE, bytes_of(saved->token, strlen(saved->token)), out, msg));
        out->personal = saved->personal;
        out->invited = saved->invited;
    } else if (is_own(saved, out) && saved->personal) {
        return status_fail(msg, STATUS_DENIED, "you are logged out; run skep login");
    } else if (is_own(saved, out) && saved->invited) {
        return status_fail(msg, STATUS_DENIED, "you are logged out; ask for a new invitation");
    } else {
        return status_fail(msg, STATUS_INVALID,
                           "SKEP_URL is set, but neither SKEP_TOKEN nor SKEP_TOKEN_FILE; run skep "
                           "login, or to use a "
                           "context instead, unset SKEP_URL or give --context");
    }
    return ca_take(nullptr, saved, out, msg);
}

struct status gateway_settings_read(struct web_file *out, struct errmsg *msg)
{
    struct web_file saved = {.url = ""};
    (void)!status_is_ok(web_file_load(&saved, nullptr));
    *out = (struct web_file){.url = ""};
    const struct status s = settings_take(&saved, out, msg);
    mem_wipe(saved.token, sizeof saved.token);
    return s;
}

struct status gateway_target_read(const char *url, const char *ca, struct web_file *out,
                                  struct errmsg *msg)
{
    struct web_file saved = {.url = ""};
    (void)!status_is_ok(web_file_load(&saved, nullptr));
    mem_wipe(saved.token, sizeof saved.token);
    *out = (struct web_file){.personal = true};
    TRY(url_take(url, &saved, out, msg));
    TRY(ca_take(ca, &saved, out, msg));
    /* Clients run anywhere. */
    char *whole = out->ca[0] == '\0' ? nullptr : realpath(out->ca, nullptr);
    if (whole != nullptr) {
        (void)snprintf(out->ca, sizeof out->ca, "%s", whole);
    }
    free(whole);
    return status_ok();
}

struct https_target gateway_target_of(const struct web_file *f, const char *token)
{
    static char directory[CONFIG_PATH_BYTES_MAX + 1];
    struct https_target target = {.url = f->url, .token = token, .ca = f->ca};
    if (status_is_ok(web_file_path(directory, nullptr))) {
        directory[strlen(directory) - strlen(WEB_FILE)] = '\0';
        target.directory = directory;
    }
    return target;
}

bool gateway_has_login(void)
{
    struct web_file f;
    const bool is_login =
        status_is_ok(gateway_settings_read(&f, nullptr)) && (f.personal || f.invited);
    mem_wipe(f.token, sizeof f.token);
    return is_login;
}

bool gateway_takes_logins(const struct cli *cli)
{
    struct web_file saved = {.url = ""}, chosen = {.url = ""};
    const bool has_login =
        status_is_ok(web_file_load(&saved, nullptr)) && (saved.personal || saved.invited) &&
        status_is_ok(url_take(nullptr, &saved, &chosen, nullptr)) && is_own(&saved, &chosen);
    mem_wipe(saved.token, sizeof saved.token);
    return gateway_is_chosen(cli) && (has_login || !has_contexts());
}

const char *gateway_advice(const char *url)
{
    const char *set = variable(GATEWAY_URL_VARIABLE);
    if (variable(GATEWAY_TOKEN_VARIABLE)[0] != '\0' || variable("SKEP_TOKEN_FILE")[0] != '\0') {
        return "to use this login, unset SKEP_TOKEN and SKEP_TOKEN_FILE, and";
    }
    return (set[0] == '\0' ? has_contexts() : !bytes_equal(url_trimmed(set), url_trimmed(url)))
               ? "to use this login instead of your current cluster,"
               : nullptr;
}
