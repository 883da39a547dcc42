#include "cli/dev_web.h"

#include "common/mem.h"
#include "common/pki/pki.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define TOKEN_FOR_MS (UINT64_C(30) * 24 * 3600 * 1000)
#define CA_OF_DEV "/user/ca.crt"

bool dev_web_listens(const struct dev *d, struct daemon *k)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], *text = NULL;
    dev_path(d, k->name, "data/port", path);
    if (status_is_ok(pki_read(path, false, &text, NULL))) {
        k->port = (int)strtol(text, NULL, 10);
        mem_free(text);
    }
    return k->port != 0;
}

static bool paths_find(char path[CONFIG_PATH_BYTES_MAX + 1], char former[CONFIG_PATH_BYTES_MAX + 8])
{
    if (!status_is_ok(web_file_path(path, NULL))) {
        return false;
    }
    (void)snprintf(former, CONFIG_PATH_BYTES_MAX + 8, "%s.former", path);
    return true;
}

/* The leader keeps only a token's hash: a token that is overwritten is lost. */
static void former_keep(void)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], former[CONFIG_PATH_BYTES_MAX + 8];
    struct web_file f = {.ca = ""};
    size_t size = status_is_ok(web_file_load(&f, NULL)) ? strlen(f.ca) : 0;
    bool of_dev =
        size > strlen(CA_OF_DEV) && strcmp(f.ca + size - strlen(CA_OF_DEV), CA_OF_DEV) == 0;
    if (!of_dev && paths_find(path, former)) {
        (void)rename(path, former);
    }
    mem_wipe(f.token, sizeof f.token);
}

struct status dev_web_open(const struct dev *d, const struct daemon *k,
                           const struct context *context, struct web_file *out, struct errmsg *msg)
{
    const struct api_token_wish wish = {
        .name = DEV_NAME, .role = "root", .scope = "cluster", .for_ms = TOKEN_FOR_MS};
    struct client *c = NULL;
    TRY(client_open(&c, context, msg));
    struct status s = api_token_create(c, &wish, out->token, msg);
    client_close(c);
    TRY(s);
    (void)snprintf(out->url, sizeof out->url, "https://127.0.0.1:%d", k->port);
    dev_path(d, "user", "ca.crt", out->ca);
    former_keep();
    return web_file_save(out, msg);
}

void dev_web_print(const struct web_file *f)
{
    (void)fputs("to call the function hello over HTTPS:\n  curl --cacert '", stdout);
    for (const char *at = f->ca; *at != '\0'; at++) {
        (void)(*at == '\'' ? fputs("'\\''", stdout) : putchar(*at));
    }
    (void)printf("' -H 'Authorization: Bearer %s' -d world %s/api/v1/functions/hello/call\n"
                 "the page: skep dashboard, or %s/#token=%s\n",
                 f->token, f->url, f->url, f->token);
}

void dev_web_forget(const struct dev *d)
{
    char ca[CONFIG_PATH_BYTES_MAX + 1], path[CONFIG_PATH_BYTES_MAX + 1],
        former[CONFIG_PATH_BYTES_MAX + 8];
    struct web_file f = {.ca = ""};
    struct stat ours, theirs;
    dev_path(d, "user", "ca.crt", ca);
    bool own = status_is_ok(web_file_load(&f, NULL)) && stat(ca, &ours) == 0 &&
               stat(f.ca, &theirs) == 0 && ours.st_dev == theirs.st_dev &&
               ours.st_ino == theirs.st_ino;
    mem_wipe(f.token, sizeof f.token);
    if (own && paths_find(path, former) && rename(former, path) != 0) {
        (void)unlink(path);
    }
}
