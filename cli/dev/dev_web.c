#include "cli/dev/dev_web.h"

#include "common/mem.h"
#include "common/pki/pki.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr uint64_t TOKEN_FOR_MS = UINT64_C(30) * 24 * 3600 * 1000;
#define HEADER_START "Authorization: Bearer "
#define URL_FORMAT "https://127.0.0.1:%d"
#define CA_OF_DEV "/user/ca.crt"

static int port_read(const struct dev *d, const struct daemon *k, const char *file)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], *text = nullptr;
    dev_path(d, k->name, file, path);
    const int port =
        status_is_ok(pki_read(path, false, &text, nullptr)) ? (int)strtol(text, nullptr, 10) : 0;
    mem_free(text);
    return port;
}

bool dev_web_listens(const struct dev *d, struct daemon *k)
{
    k->port = port_read(d, k, "data/port");
    k->functions_port = port_read(d, k, "data/functions_port");
    return k->port != 0;
}

static bool paths_find(char path[CONFIG_PATH_BYTES_MAX + 1], char former[CONFIG_PATH_BYTES_MAX + 8])
{
    if (!status_is_ok(web_file_path(path, nullptr))) {
        return false;
    }
    (void)snprintf(former, CONFIG_PATH_BYTES_MAX + 8, "%s.former", path);
    return true;
}

/* The path of a file in the development cluster that would have this certificate of its CA. */
static bool dev_file_find(const char *ca, const char *file, char out[CONFIG_PATH_BYTES_MAX + 1])
{
    int size = (int)strlen(ca) - (int)strlen(CA_OF_DEV);
    return size > 0 && strcmp(ca + size, CA_OF_DEV) == 0 &&
           snprintf(out, CONFIG_PATH_BYTES_MAX + 1, "%.*s/%s", size, ca, file) <=
               CONFIG_PATH_BYTES_MAX;
}

bool dev_web_token_file(const struct context *k, char out[CONFIG_PATH_BYTES_MAX + 1])
{
    return dev_file_find(k->ca, "dev.state", out) && access(out, F_OK) == 0 &&
           dev_file_find(k->ca, "user/" DEV_HEADER_FILE, out) && access(out, R_OK) == 0;
}

bool dev_web_file_read(const struct context *k, struct web_file *out)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    return dev_web_token_file(k, path) && dev_file_find(k->ca, "user/" WEB_FILE, path) &&
           status_is_ok(web_file_read(path, out, nullptr));
}

/* Also of one whose folder was removed by hand. Other clusters' users have such folders too. */
static bool is_of_dev(const char *ca)
{
    char state[CONFIG_PATH_BYTES_MAX + 1];
    return dev_file_find(ca, "dev.state", state) &&
           (access(state, F_OK) == 0 || access(ca, F_OK) != 0);
}

/* The leader keeps only a token's hash: a token that is overwritten is lost. */
static void former_keep(void)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], former[CONFIG_PATH_BYTES_MAX + 8];
    struct web_file f = {.ca = ""};
    bool of_dev = status_is_ok(web_file_load(&f, nullptr)) && is_of_dev(f.ca);
    if (!of_dev && paths_find(path, former)) {
        (void)rename(path, former);
    }
    mem_wipe(f.token, sizeof f.token);
}

/* The file that curl takes the header from: no output and no command line shows the token. */
static struct status header_write(const struct dev *d, const char *token, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], line[sizeof HEADER_START + API_TOKEN_STRING_BYTES];
    dev_path(d, "user", DEV_HEADER_FILE, path);
    (void)snprintf(line, sizeof line, HEADER_START "%s\n", token);
    struct status s = pki_write(path, true, line, msg);
    mem_wipe(line, sizeof line);
    return s;
}

static struct status files_write(const struct dev *d, const struct web_file *f, struct errmsg *msg)
{
    char copy[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, "user", WEB_FILE, copy);
    TRY(header_write(d, f->token, msg));
    TRY(web_file_write(copy, f, msg));
    former_keep();
    return web_file_save(f, msg);
}

struct status dev_web_open(const struct dev *d, const struct daemon *k,
                           const struct context *context, struct errmsg *msg)
{
    const struct api_token_wish wish = {
        .name = DEV_NAME, .role = "root", .scope = "cluster", .for_ms = TOKEN_FOR_MS};
    struct web_file f = {.url = ""};
    (void)snprintf(f.url, sizeof f.url, URL_FORMAT, k->port);
    dev_path(d, "user", "ca.crt", f.ca);
    struct client *c = nullptr;
    TRY(client_open(&c, context, msg));
    struct status s = api_token_create(c, &wish, f.token, msg);
    client_close(c);
    if (status_is_ok(s)) {
        s = files_write(d, &f, msg);
    }
    mem_wipe(f.token, sizeof f.token);
    return s;
}

/* A file of the folder "user", as one word of a shell. */
static void path_print(const struct dev *d, const char *file)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, "user", file, path);
    (void)putchar('\'');
    for (const char *at = path; *at != '\0'; at++) {
        (void)(*at == '\'' ? fputs("'\\''", stdout) : putchar(*at));
    }
    (void)putchar('\'');
}

void dev_web_print(const struct dev *d, const struct daemon *k)
{
    (void)fputs("to call the function hello over HTTPS:\n  curl --cacert ", stdout);
    path_print(d, "ca.crt");
    (void)fputs(" -H @", stdout);
    path_print(d, DEV_HEADER_FILE);
    (void)printf(" -d world " URL_FORMAT "/api/v1/functions/hello/call\n"
                 "dashboard: skep dashboard, or " URL_FORMAT "/ with the token in that file\n",
                 k->port, k->port);
}

static bool is_own(const struct dev *d, const char *ca)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat ours, theirs;
    dev_path(d, "user", "ca.crt", path);
    return stat(path, &ours) == 0 && stat(ca, &theirs) == 0 && ours.st_dev == theirs.st_dev &&
           ours.st_ino == theirs.st_ino;
}

/* Writes the web.json of the last other development cluster among the contexts. */
static bool other_restore(const struct dev *d, const struct context_config *c)
{
    bool restored = false;
    for (size_t i = c->contexts_count; i > 0 && !restored; i--) {
        char copy[CONFIG_PATH_BYTES_MAX + 1];
        struct web_file f = {.ca = ""};
        const char *ca = c->contexts[i - 1].ca;
        restored = !is_own(d, ca) && is_of_dev(ca) && dev_file_find(ca, "user/" WEB_FILE, copy) &&
                   status_is_ok(web_file_read(copy, &f, nullptr)) &&
                   status_is_ok(web_file_save(&f, nullptr));
        mem_wipe(f.token, sizeof f.token);
    }
    return restored;
}

void dev_web_forget(const struct dev *d, const struct context_config *c)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], former[CONFIG_PATH_BYTES_MAX + 8];
    struct web_file f = {.ca = ""};
    struct status s = web_file_load(&f, nullptr);
    mem_wipe(f.token, sizeof f.token);
    if (!paths_find(path, former)) {
        return;
    }
    if (s.code == STATUS_NOT_FOUND) { /* Ours could not be written, or was removed. */
        (void)rename(former, path);
    } else if (status_is_ok(s) && is_own(d, f.ca) && !other_restore(d, c) &&
               rename(former, path) != 0) {
        (void)unlink(path);
    }
    if (status_is_ok(web_file_load(&f, nullptr)) && f.personal) {
        (void)fprintf(stderr, "skep: without a context, commands use your login at %s again\n",
                      f.url);
    }
    mem_wipe(f.token, sizeof f.token);
}
