#include "scheduler/web/proxy/acme.h"

#include "common/cleanup.h"
#include "common/function/web_address.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CHALLENGES "/.well-known/acme-challenge/"
#define BASE64URL "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
enum { CHALLENGE_BYTES_MAX = 1024, CONNECTIONS_MAX = 256, HTTPS_PORT = 443 };

static void text_respond(struct http_request *r, unsigned status, const char *text, size_t size)
{
    http_respond(r, &(struct http_answer){
                        .status = status, .type = "text/plain", .body = bytes_of(text, size)});
}

/* Follows no symbolic link, which could lead to skep-web's keys. Returns the size, or -1. */
static ssize_t challenge_read(const struct acme *a, const char *token,
                              char out[CHALLENGE_BYTES_MAX])
{
    if (token[0] == '\0' || token[strspn(token, BASE64URL)] != '\0') {
        return -1;
    }
    const int flags = O_PATH | O_DIRECTORY | O_CLOEXEC;
    AUTO_CLOSE int root = open(a->webroot, flags);
    AUTO_CLOSE int known = openat(root, ".well-known", flags | O_NOFOLLOW);
    AUTO_CLOSE int folder = openat(known, "acme-challenge", flags | O_NOFOLLOW);
    AUTO_CLOSE int fd = openat(folder, token, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    struct stat st;
    return fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) &&
                   st.st_size <= CHALLENGE_BYTES_MAX
               ? read(fd, out, CHALLENGE_BYTES_MAX)
               : -1;
}

static void redirect(const struct acme *a, struct http_request *r)
{
    static const char bad[] = "this port serves only ACME challenges; use HTTPS\n";
    char host[WEB_HOST_BYTES_MAX + 1], port[16] = "";
    struct buffer to = {};
    if (a->https_port != HTTPS_PORT) {
        (void)snprintf(port, sizeof port, ":%u", a->https_port);
    }
    if (web_host_of(r->host, host) && status_is_ok(web_base_check(host, nullptr)) &&
        status_is_ok(buffer_printf(&to, "https://%s%s%s%s%s%c", host, port, r->path,
                                   r->query[0] != '\0' ? "?" : "", r->query, '\0'))) {
        const struct http_header location = {"location", (const char *)to.data};
        http_respond(
            r, &(struct http_answer){.status = 308, .headers = &location, .headers_count = 1});
    } else {
        text_respond(r, 400, bad, strlen(bad));
    }
    buffer_close(&to);
}

/* It answers at the head, so no body is ever read. */
static void on_head(void *data, struct http_request *r)
{
    static const char none[] = "no such challenge\n";
    char text[CHALLENGE_BYTES_MAX];
    if (strncmp(r->path, CHALLENGES, strlen(CHALLENGES)) != 0) {
        redirect(data, r);
        return;
    }
    const ssize_t size = challenge_read(data, r->path + strlen(CHALLENGES), text);
    if (size >= 0) {
        text_respond(r, 200, text, (size_t)size);
    } else {
        text_respond(r, 404, none, strlen(none));
    }
}

struct status acme_start(struct acme *a, uv_loop_t *loop, const struct web_config *c,
                         unsigned https_port, struct errmsg *msg)
{
    if (c->acme_webroot == nullptr) {
        return status_ok();
    }
    const struct http_config config = {.limits = {.connections_max = CONNECTIONS_MAX,
                                                  .half_open_max = CONNECTIONS_MAX,
                                                  .stop_ms = 1},
                                       .data = a,
                                       .on_head = on_head,
                                       .on_request = on_head};
    a->webroot = c->acme_webroot;
    a->https_port = https_port;
    TRY(status_prefix(msg, http_server_new(loop, &config, &a->http), "acme.listen"));
    return status_prefix(
        msg, http_server_listen(a->http, c->acme_listen, HTTP_PLAIN_PUBLIC, nullptr, msg),
        "acme.listen");
}

void acme_stop(struct acme *a)
{
    if (a->http != nullptr) {
        http_server_stop(a->http, nullptr);
        a->http = nullptr;
    }
}
