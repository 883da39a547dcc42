#include "cli/client/https.h"

#include "common/check.h"
#include "common/mem.h"
#include "scheduler/backup/curl_lib.h"

#include <stdio.h>
#include <string.h>

enum {
    CONNECT_S = 10,
    GET_S = 60,
    /* Below the idle timeout of any proxy: a request into a connection that is just being closed
     * has an unknown outcome. */
    IDLE_S_MAX = 3,
    KEEPALIVE_S = 10,
    BUFFER_BYTES = 256 << 10,
};
static_assert(HTTPS_ERROR_BYTES >= CURL_ERROR_SIZE, "libcurl writes its error there");

struct https {
    uv_timer_t timer;
    CURLM *multi;
    struct curl_slist *headers;
    char *url, *token, *ca;
    void (*moved)(void *data);
    void *data;
};

/* ---- libcurl on the loop ---- */

struct https_watch {
    uv_poll_t poll; /* first: the callbacks get it */
    curl_socket_t fd;
};

static void post_end(struct https_post *p, CURLcode code)
{
    p->ended = true;
    p->timed_out = code == CURLE_OPERATION_TIMEDOUT;
    p->failure = code == CURLE_OK                         ? HTTPS_NO_FAILURE
                 : code == CURLE_PEER_FAILED_VERIFICATION ? HTTPS_UNTRUSTED
                 : code == CURLE_URL_MALFORMAT || code == CURLE_SSL_CACERT_BADFILE ? HTTPS_UNUSABLE
                                                                                   : HTTPS_BROKEN;
    if (code == CURLE_ABORTED_BY_CALLBACK || p->error[0] == '\0') {
        (void)snprintf(p->error, sizeof p->error, "%s",
                       code == CURLE_ABORTED_BY_CALLBACK ? "the connection was closed"
                                                         : curl_lib.easy_strerror(code));
    }
}

static void act(struct https *h, curl_socket_t fd, int events)
{
    int count;
    (void)curl_lib.multi_socket_action(h->multi, fd, events, &count);
    for (const CURLMsg *m; (m = curl_lib.multi_info_read(h->multi, &count)) != nullptr;) {
        char *post = nullptr;
        (void)curl_lib.easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &post);
        post_end((void *)post, m->data.result);
    }
    h->moved(h->data);
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    /* After an error, libcurl still reads what came before it, and then finds the error itself. */
    const bool in = status < 0 || (events & UV_READABLE) != 0;
    const bool out = status < 0 || (events & UV_WRITABLE) != 0;
    act(poll->data, ((struct https_watch *)poll)->fd,
        (in ? CURL_CSELECT_IN : 0) | (out ? CURL_CSELECT_OUT : 0));
}

static void on_timer(uv_timer_t *timer)
{
    act(timer->data, CURL_SOCKET_TIMEOUT, 0);
}

static void on_watch_closed(uv_handle_t *handle)
{
    mem_free(handle);
}

static int socket_watch(CURL *, curl_socket_t fd, int what, void *data, void *known)
{
    struct https *h = data;
    struct https_watch *w = known;
    if (what == CURL_POLL_REMOVE) {
        if (w != nullptr) {
            uv_close((uv_handle_t *)&w->poll, on_watch_closed);
        }
        return 0;
    }
    if (w == nullptr) {
        w = mem_must(mem_zalloc(1, sizeof *w));
        CHECK(uv_poll_init_socket(h->timer.loop, &w->poll, fd) == 0);
        w->poll.data = h;
        w->fd = fd;
        (void)curl_lib.multi_assign(h->multi, fd, w);
    }
    const int events = ((what & CURL_POLL_IN) != 0 ? UV_READABLE : 0) |
                       ((what & CURL_POLL_OUT) != 0 ? UV_WRITABLE : 0);
    CHECK(uv_poll_start(&w->poll, events, on_poll) == 0);
    return 0;
}

static int timer_set(CURLM *, long ms, void *data)
{
    struct https *h = data;
    CHECK((ms < 0 ? uv_timer_stop(&h->timer)
                  : uv_timer_start(&h->timer, on_timer, (uint64_t)ms, 0)) == 0);
    return 0;
}

/* ---- Posts ---- */

/* libcurl sends even a POST again when a connection that it reuses ends without a response. */
static int on_connected(void *data, char *, char *, int, int)
{
    struct https_post *p = data;
    if (p->sent && p->once) {
        return CURL_PREREQFUNC_ABORT;
    }
    p->sent = true;
    return CURL_PREREQFUNC_OK;
}

/* libcurl before 7.80 has no on_connected, and tells of a request only here. */
static int on_trace(CURL *, curl_infotype type, char *text, size_t size, void *data)
{
    struct https_post *p = data;
    p->sent = p->sent || (type == CURLINFO_HEADER_OUT && size > 4 && memcmp(text, "POST", 4) == 0);
    return 0;
}

/* Also called for the heads of a proxy's tunnel and of 100 Continue. */
static size_t on_header(char *line, size_t size, size_t count, void *data)
{
    struct https_post *p = data;
    long status = 0;
    if (p->sent && size * count > 0 && (line[0] == '\r' || line[0] == '\n')) {
        (void)curl_lib.easy_getinfo(p->easy, CURLINFO_RESPONSE_CODE, &status);
        p->status = status >= 200 ? (unsigned)status : 0;
        p->head.size = p->status != 0 ? p->head.size : 0;
    } else if (p->sent && p->status == 0) {
        size_t length = size * count;
        while (length > 0 && strchr("\r\n\t ", line[length - 1]) != nullptr) {
            length--;
        }
        return status_is_ok(buffer_printf(&p->head, "%.*s%c", (int)length, line, 0)) ? size * count
                                                                                     : 0;
    }
    return size * count;
}

static size_t on_body(char *piece, size_t size, size_t count, void *data)
{
    struct https_post *p = data;
    p->received_bytes += size * count;
    return status_is_ok(buffer_append(&p->received, piece, size * count)) ? size * count : 0;
}

void https_connection_configure(void *c, const char *ca)
{
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_PROTOCOLS_STR, "https");
    (void)curl_lib.easy_setopt(c, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_lib.easy_setopt(c, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    (void)curl_lib.easy_setopt(c, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_MAXAGE_CONN, (long)IDLE_S_MAX);
    (void)curl_lib.easy_setopt(c, CURLOPT_TCP_KEEPALIVE, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_TCP_KEEPIDLE, (long)KEEPALIVE_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_TCP_KEEPINTVL, (long)KEEPALIVE_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_UPLOAD_BUFFERSIZE, (long)BUFFER_BYTES);
    /* With a directory beside the file of CAs, libcurl reads that file for each connection. */
    (void)curl_lib.easy_setopt(c, CURLOPT_CAPATH, nullptr);
    if (ca[0] != '\0') {
        (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO, ca);
    }
}

void *https_route_configure(void *c, const char *url, const char *path,
                            const struct https_route *route)
{
    const bool is_other = route->address[0] != '\0';
    struct buffer whole = {};
    struct curl_slist *connect_to = nullptr;
    const struct status s = is_other && route->has_own_name
                                ? buffer_printf(&whole, "https://%s%s%c", route->address, path, 0)
                                : buffer_printf(&whole, "%s%s%c", url, path, 0);
    (void)mem_must(status_is_ok(s) ? &whole : nullptr);
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, (const char *)whole.data);
    buffer_close(&whole);
    if (is_other && !route->has_own_name) {
        char rule[sizeof route->address + 2];
        (void)snprintf(rule, sizeof rule, "::%s", route->address);
        connect_to = mem_must(curl_lib.slist_append(nullptr, rule));
        (void)curl_lib.easy_setopt(c, CURLOPT_CONNECT_TO, connect_to);
    }
    if (route->connect_ms != 0) {
        (void)curl_lib.easy_setopt(c, CURLOPT_CONNECTTIMEOUT_MS, (long)route->connect_ms);
        (void)curl_lib.easy_setopt(c, CURLOPT_FRESH_CONNECT, 1L);
    }
    return connect_to;
}

void https_post_start(struct https *h, struct https_post *p, const char *path)
{
    CURL *c = p->easy = mem_must(curl_lib.easy_init());
    https_connection_configure(c, h->ca);
    p->connect_to = https_route_configure(c, h->url, path, &p->route);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep");
    (void)curl_lib.easy_setopt(c, CURLOPT_HTTPHEADER, h->headers);
    if (h->token[0] != '\0') {
        (void)curl_lib.easy_setopt(c, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
        (void)curl_lib.easy_setopt(c, CURLOPT_XOAUTH2_BEARER, h->token);
    }
    (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)p->body.size);
    (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDS, (const char *)p->body.data);
    (void)curl_lib.easy_setopt(c, CURLOPT_PRIVATE, (void *)p);
    (void)curl_lib.easy_setopt(c, CURLOPT_ERRORBUFFER, p->error);
    if (curl_lib.easy_setopt(c, CURLOPT_PREREQFUNCTION, on_connected) != CURLE_OK) {
        /* libcurl repeats a request by itself only on a connection that it has used before. */
        (void)curl_lib.easy_setopt(c, CURLOPT_FRESH_CONNECT,
                                   (long)(p->once || p->route.connect_ms != 0));
        (void)curl_lib.easy_setopt(c, CURLOPT_DEBUGFUNCTION, on_trace);
        (void)curl_lib.easy_setopt(c, CURLOPT_DEBUGDATA, (void *)p);
        (void)curl_lib.easy_setopt(c, CURLOPT_VERBOSE, 1L);
    }
    (void)curl_lib.easy_setopt(c, CURLOPT_PREREQDATA, (void *)p);
    (void)curl_lib.easy_setopt(c, CURLOPT_HEADERFUNCTION, on_header);
    (void)curl_lib.easy_setopt(c, CURLOPT_HEADERDATA, (void *)p);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_body);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, (void *)p);
    (void)mem_must(curl_lib.multi_add_handle(h->multi, c) == CURLM_OK ? c : nullptr);
}

const char *https_post_header(const struct https_post *p, const char *name)
{
    const size_t size = strlen(name);
    for (size_t at = 0; p->status != 0 && at < p->head.size;) {
        const char *line = (const char *)p->head.data + at;
        if (strncasecmp(line, name, size) == 0 && line[size] == ':') {
            return line + size + 1 + strspn(line + size + 1, " \t");
        }
        at += strlen(line) + 1;
    }
    return "";
}

uint64_t https_post_progress(const struct https_post *p)
{
    curl_off_t sent = 0;
    (void)curl_lib.easy_getinfo(p->easy, CURLINFO_SIZE_UPLOAD_T, &sent);
    return (uint64_t)sent + p->received_bytes;
}

void https_post_close(struct https *h, struct https_post *p)
{
    if (p->easy != nullptr) {
        (void)curl_lib.multi_remove_handle(h->multi, p->easy);
        curl_lib.easy_cleanup(p->easy);
        curl_lib.slist_free_all(p->connect_to);
        p->easy = p->connect_to = nullptr;
    }
    if (p->once && p->body.data != nullptr) { /* It may hold a secret. */
        mem_wipe(p->body.data, p->body.size);
    }
    buffer_close(&p->body);
    buffer_close(&p->received);
    buffer_close(&p->head);
}

/* ---- Small files ---- */

static size_t on_file_piece(char *piece, size_t size, size_t count, void *data)
{
    const struct https_post *p = data;
    return p->received.size + size * count <= HTTPS_GET_BYTES_MAX
               ? on_body(piece, size, count, data)
               : 0;
}

static void get_run(const char *url, const char *ca, struct https_post *p)
{
    long status = 0;
    CURL *c = mem_must(curl_lib.easy_init());
    https_connection_configure(c, ca == nullptr ? "" : ca);
    if (ca == nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_SSL_VERIFYPEER, 0L);
        (void)curl_lib.easy_setopt(c, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, url);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep");
    (void)curl_lib.easy_setopt(c, CURLOPT_TIMEOUT, (long)GET_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_ERRORBUFFER, p->error);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_file_piece);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, (void *)p);
    post_end(p, curl_lib.easy_perform(c));
    (void)curl_lib.easy_getinfo(c, CURLINFO_RESPONSE_CODE, &status);
    p->status = (unsigned)status;
    curl_lib.easy_cleanup(c);
}

struct status https_get(const char *url, const char *path, const char *ca, struct buffer *out,
                        struct errmsg *msg)
{
    static const enum status_code codes[] = {[HTTPS_BROKEN] = STATUS_UNAVAILABLE,
                                             [HTTPS_UNTRUSTED] = STATUS_DENIED,
                                             [HTTPS_UNUSABLE] = STATUS_INVALID};
    struct https_post p = {.once = false};
    struct buffer whole = {};
    TRY(curl_lib_load(msg));
    TRY(buffer_printf(&whole, "%s%s%c", url, path, 0));
    get_run((const char *)whole.data, ca, &p);
    buffer_close(&whole);
    if (p.failure == HTTPS_NO_FAILURE && p.status == 200) {
        buffer_close(out);
        *out = p.received;
        return status_ok();
    }
    buffer_close(&p.received);
    return p.failure != HTTPS_NO_FAILURE
               ? status_fail(msg, codes[p.failure], "%s%s: %s", url, path, p.error)
               : status_fail(msg, p.status == 404 ? STATUS_UNSUPPORTED : STATUS_UNAVAILABLE,
                             "%s%s: HTTP %u; check the URL, or upgrade skep-web", url, path,
                             p.status);
}

/* ---- Opening and closing ---- */

struct status https_open(struct https **out, uv_loop_t *loop, const struct https_target *target,
                         const char *type, struct errmsg *msg)
{
    TRY(status_prefix(msg, curl_lib_load(msg), "SKEP_URL needs libcurl"));
    struct https *h = mem_must(mem_zalloc(1, sizeof *h));
    char header[128];
    (void)snprintf(header, sizeof header, "Content-Type: %s", type);
    h->headers = mem_must(curl_lib.slist_append(nullptr, header));
    h->url = mem_must(mem_strdup(target->url));
    h->token = mem_must(mem_strdup(target->token));
    h->ca = mem_must(mem_strdup(target->ca));
    CHECK(uv_timer_init(loop, &h->timer) == 0);
    h->timer.data = h;
    h->multi = mem_must(curl_lib.multi_init());
    (void)curl_lib.multi_setopt(h->multi, CURLMOPT_MAXCONNECTS, (long)HTTPS_CONNECTIONS_MAX);
    (void)curl_lib.multi_setopt(h->multi, CURLMOPT_SOCKETFUNCTION, socket_watch);
    (void)curl_lib.multi_setopt(h->multi, CURLMOPT_SOCKETDATA, (void *)h);
    (void)curl_lib.multi_setopt(h->multi, CURLMOPT_TIMERFUNCTION, timer_set);
    (void)curl_lib.multi_setopt(h->multi, CURLMOPT_TIMERDATA, (void *)h);
    *out = h;
    return status_ok();
}

void https_on_moved(struct https *h, void (*moved)(void *data), void *data)
{
    h->moved = moved;
    h->data = data;
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void https_close(struct https *h)
{
    (void)curl_lib.multi_cleanup(h->multi);
    curl_lib.slist_free_all(h->headers);
    mem_wipe(h->token, strlen(h->token));
    mem_free(h->token);
    mem_free(h->url);
    mem_free(h->ca);
    uv_close((uv_handle_t *)&h->timer, on_closed);
}
