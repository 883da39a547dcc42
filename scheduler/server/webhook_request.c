#include "scheduler/server/webhook_request.h"

#include "common/cleanup.h"
#include "common/json_buffer.h"
#include "scheduler/backup/curl_lib.h"
#include "scheduler/state/values/sso_options.h"

#include <stdio.h>
#include <string.h>

#define AUTO_BUFFER __attribute__((cleanup(buffer_close)))

enum { CANCEL_CHECK_MS = 50 };

/* ---- The body ---- */

/* Slack's links and mentions begin with "<". Other chat servers also act on a plain "@channel",
 * which a zero-width space breaks. */
static struct status escaped_put(struct buffer *to, const char *text)
{
    for (; *text != '\0'; text++) {
        const char *escape = *text == '&'                 ? "&amp;"
                             : *text == '<'               ? "&lt;"
                             : *text == '>'               ? "&gt;"
                             : *text == '@'               ? "@\xe2\x80\x8b"
                             : (unsigned char)*text < ' ' ? " "
                                                          : nullptr;
        TRY(escape != nullptr ? buffer_printf(to, "%s", escape) : buffer_append(to, text, 1));
    }
    return status_ok();
}

static struct status line_put(struct buffer *to, const char *cluster, const struct alert_notice *n)
{
    char line[sizeof *n + NAME_BYTES_MAX + 64];
    if (n->ended) {
        (void)snprintf(line, sizeof line, "[%s] ended: %s", cluster, n->id);
    } else {
        (void)snprintf(line, sizeof line, "[%s] ALERT %s%s%s (%s)", cluster, n->id,
                       n->text[0] != '\0' ? ": " : "", n->text, n->command);
    }
    TRY(to->size > 0 ? buffer_append(to, "\n", 1) : status_ok());
    return escaped_put(to, line);
}

static json_t *notice_json(const struct alert_notice *n)
{
    const size_t kind = strcspn(n->id, "/");
    return json_pack("{ss so ss% so so sI so so}", "state", n->ended ? "ended" : "began", "alert",
                     json_text(n->id), "kind", n->id, kind, "object",
                     json_text(n->id + kind + (n->id[kind] == '/')), "namespace",
                     json_text(n->space.text), "since_ms", (json_int_t)n->since_ms, "text",
                     json_text(n->ended ? "" : n->text), "command",
                     json_text(n->ended ? "" : n->command));
}

struct status webhook_request_body(const struct webhook_post *post, const char *cluster,
                                   struct buffer *out)
{
    const char *event = post->test ? "test" : webhook_name(post->kind);
    AUTO_BUFFER struct buffer text = {};
    json_auto_t *alerts = json_array();
    for (const struct alert_notice *n = post->notices; n < post->notices + post->count; n++) {
        TRY(line_put(&text, cluster, n));
        if (json_array_append_new(alerts, notice_json(n)) != 0) {
            return status_of(STATUS_NOMEM);
        }
    }
    if (post->count == 0) {
        TRY(buffer_printf(&text, "[%s] %s from Skep", cluster, event));
    }
    TRY(buffer_append(&text, "", 1));
    /* The three switches keep Slack from formatting names, and from making links of them. */
    json_auto_t *body =
        json_pack("{so sb ss sb ss ss sO}", "text", json_text((const char *)text.data), "mrkdwn",
                  false, "parse", "none", "unfurl_links", false, "event", event, "cluster", cluster,
                  "alerts", alerts);
    return buffer_append_json(out, body, JSON_COMPACT);
}

/* ---- The request ---- */

/* Ends the transfer once the start of the body is known. */
static size_t on_answer(char *data, size_t size, size_t count, void *arg)
{
    return webhook_answer_add(arg, bytes_of(data, size * count)) ? size * count : 0;
}

static void request_configure(const struct webhook_request *r, CURL *c,
                              struct webhook_answer *answer)
{
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, r->url);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_TIMEOUT, (long)WEBHOOK_REQUEST_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_QUICK_EXIT, 1L); /* Do not wait for a silent resolver. */
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep");
    (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDSIZE, (long)r->body.size);
    (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDS, r->body.data);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_answer);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, answer);
    if (sso_url_is_loopback(r->url)) {
        (void)curl_lib.easy_setopt(c, CURLOPT_PROXY, "");
    }
}

/* As curl_easy_perform, which would notice a cancellation only after a second. */
static CURLcode request_perform(const struct webhook_request *r, CURL *c)
{
    CURLM *multi = curl_lib.multi_init();
    CURLcode code = CURLE_OUT_OF_MEMORY;
    if (multi != nullptr && curl_lib.multi_add_handle(multi, c) == CURLM_OK) {
        int count = 1;
        while (curl_lib.multi_perform(multi, &count) == CURLM_OK && count > 0 &&
               !atomic_load(&r->canceled)) {
            (void)curl_lib.multi_poll(multi, nullptr, 0, CANCEL_CHECK_MS, nullptr);
        }
        const CURLMsg *done = curl_lib.multi_info_read(multi, &count);
        code = done != nullptr ? done->data.result : CURLE_ABORTED_BY_CALLBACK;
        (void)curl_lib.multi_remove_handle(multi, c);
    }
    (void)curl_lib.multi_cleanup(multi);
    return code;
}

/* libcurl's error buffer names the host, so only its fixed texts are used. */
static struct status outcome_describe(CURLcode code, long status, const char *word,
                                      struct errmsg *msg)
{
    if (status >= 200) {
        (void)snprintf(msg->text, sizeof msg->text, "the receiver answered HTTP %ld%s%s%s", status,
                       word[0] != '\0' ? " " : "", word,
                       status / 100 == 3 ? ", and redirects are not followed" : "");
        return status / 100 == 2 ? status_ok() : status_of(STATUS_FAILED);
    }
    if (code == CURLE_OPERATION_TIMEDOUT) {
        return status_fail(msg, STATUS_FAILED, "the receiver did not answer within %d s",
                           WEBHOOK_REQUEST_S);
    }
    if (code == CURLE_PEER_FAILED_VERIFICATION) {
        return status_fail(msg, STATUS_FAILED,
                           "the receiver's certificate is not trusted, or is for another name (for "
                           "a private CA: skep webhook set --ca)");
    }
    return status_fail(msg, STATUS_FAILED, "the leader cannot reach the receiver: %s",
                       curl_lib.easy_strerror(code));
}

struct status webhook_request_run(const struct webhook_request *r, struct webhook_answer *answer,
                                  struct errmsg *msg)
{
    TRY(curl_lib_load(msg));
    char ca_path[CURL_LIB_CA_PATH_BYTES];
    AUTO_CLOSE int ca_fd = -1;
    TRY(r->ca[0] != '\0' ? curl_lib_ca_file(r->ca, &ca_fd, ca_path, msg) : status_ok());
    struct curl_slist *headers = curl_lib.slist_append(nullptr, "Content-Type: application/json");
    CURL *c = headers != nullptr ? curl_lib.easy_init() : nullptr;
    CURLcode code = CURLE_OUT_OF_MEMORY;
    long status = 0;
    if (c != nullptr) {
        request_configure(r, c, answer);
        (void)curl_lib.easy_setopt(c, CURLOPT_HTTPHEADER, headers);
        if (ca_fd >= 0) {
            (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO, ca_path);
            (void)curl_lib.easy_setopt(c, CURLOPT_CAPATH, nullptr);
        }
        code = request_perform(r, c);
        (void)curl_lib.easy_getinfo(c, CURLINFO_RESPONSE_CODE, &status);
        curl_lib.easy_cleanup(c);
    }
    curl_lib.slist_free_all(headers);
    return outcome_describe(code, status, webhook_answer_code(answer, r->url), msg);
}
