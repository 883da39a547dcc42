#include "scheduler/backup/s3.h"

#include "common/base64.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/instance_role.h"
#include "scheduler/backup/s3_internal.h"
#include "scheduler/backup/s3_sign.h"

#include <errno.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

enum {
    CONNECT_S = 10,
    SLOW_S = 60, /* slower than SLOW_BYTES_S for so long: given up */
    SLOW_BYTES_S = 1024,
    HASH_BYTES = 1 << 20,
    HTTP_NOT_IMPLEMENTED = 501,
    HTTP_OK = 200,
    HTTP_PARTIAL_CONTENT = 206,
    HTTP_BAD_RANGE = 416,  /* For a range from 0, the object is empty. */
    LIST_PAGES_MAX = 5000, /* of 1,000 keys each */
    BUSY_TRIES_MAX = 5,    /* of a request that the bucket answers with 429 or 5xx */
    BROKEN_TRIES_MAX = 3, /* of a request whose connection fails, which can take SLOW_S each time */
    PAUSE_FIRST_MS = 250, /* It doubles with each try. */
    PAUSE_STEP_MS = 25,
    MD5_BYTES = 16,
};

/* The SHA-256 of no bytes. */
static const char nothing_digest[] =
    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/* What a PUT reads. */
struct body {
    int fd;
    uint64_t at, size;
};

static struct status credentials_load(struct s3 *s, const struct config_backup *config,
                                      struct errmsg *msg)
{
    s->uses_role = config->instance_role;
    if (s->uses_role) {
        return status_ok();
    }
    return config->credentials_text != nullptr
               ? s3_credentials_load(config->credentials_text, &s->credentials, msg)
               : s3_credentials_read(config->credentials, &s->credentials, msg);
}

struct status s3_open(struct s3 **out, const struct config_backup *config,
                      const atomic_bool *canceled, struct errmsg *msg)
{
    TRY(curl_lib_load(msg));
    struct s3 *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->canceled = canceled;
    s->ca = config->endpoint_ca;
    s->ca_text = config->endpoint_ca_text;
    const char *bucket = config->to + strlen(CONFIG_BACKUP_S3);
    const char *slash = strchr(bucket, '/');
    int bucket_size = slash == nullptr ? (int)strlen(bucket) : (int)(slash - bucket);
    const char *prefix = slash == nullptr ? "" : slash + 1;
    bool closed = prefix[0] == '\0' || prefix[strlen(prefix) - 1] == '/';
    (void)snprintf(s->prefix, sizeof s->prefix, "%s%s", prefix, closed ? "" : "/");
    if (config->endpoint != nullptr) {
        size_t size = strlen(config->endpoint);
        size -= size > 0 && config->endpoint[size - 1] == '/' ? 1 : 0;
        (void)snprintf(s->base, sizeof s->base, "%.*s/%.*s", (int)size, config->endpoint,
                       bucket_size, bucket);
    } else {
        (void)snprintf(s->base, sizeof s->base, "https://s3.%s.amazonaws.com/%.*s", config->region,
                       bucket_size, bucket);
    }
    (void)snprintf(s->region, sizeof s->region, "%s", config->region);
    struct status read = credentials_load(s, config, msg);
    s->curl = status_is_ok(read) ? curl_lib.easy_init() : nullptr;
    if (s->curl == nullptr) {
        s3_close(s);
        return status_is_ok(read) ? status_fail(msg, STATUS_NOMEM, "out of memory") : read;
    }
    *out = s;
    return status_ok();
}

void s3_close(struct s3 *s)
{
    if (s == nullptr) {
        return;
    }
    curl_lib.easy_cleanup(s->curl);
    if (s->ca_path[0] != '\0') {
        cleanup_close(&s->ca_fd);
    }
    buffer_close(&s->answer);
    mem_wipe(&s->credentials, sizeof s->credentials);
    mem_free(s);
}

/* ---- One request ---- */

static size_t on_answer(char *data, size_t, size_t size, void *arg)
{
    struct s3 *s = arg;
    if (size > S3_ANSWER_BYTES_MAX - s->answer.size ||
        !status_is_ok(buffer_append(&s->answer, data, size))) {
        s->answer_long = true;
        return 0;
    }
    return size;
}

static size_t on_body(char *into, size_t one, size_t size, void *arg)
{
    struct body *b = arg;
    uint64_t left = b->size - b->at;
    size_t want = one * size < left ? one * size : (size_t)left;
    ssize_t got = want == 0 ? 0 : pread(b->fd, into, want, (off_t)b->at);
    if (got < 0 || (got == 0 && want > 0)) {
        return CURL_READFUNC_ABORT;
    }
    b->at += (uint64_t)got;
    return (size_t)got;
}

/* curl sends again on a connection that was closed under it. */
static int on_seek(void *arg, curl_off_t offset, int origin)
{
    struct body *b = arg;
    if (origin != SEEK_SET || offset < 0 || (uint64_t)offset > b->size) {
        return CURL_SEEKFUNC_FAIL;
    }
    b->at = (uint64_t)offset;
    return CURL_SEEKFUNC_OK;
}

static int on_progress(void *arg, curl_off_t, curl_off_t, curl_off_t, curl_off_t)
{
    const struct s3 *s = arg;
    return atomic_load(s->canceled) ? 1 : 0;
}

void s3_prepare(struct s3 *s, const char *url)
{
    CURL *c = s->curl;
    curl_lib.easy_reset(c);
    s->method = "GET";
    (void)snprintf(s->url, sizeof s->url, "%s", url);
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, url);
    (void)curl_lib.easy_setopt(c, CURLOPT_PATH_AS_IS, 1L); /* It is signed as it is. */
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_lib.easy_setopt(c, CURLOPT_FOLLOWLOCATION, 0L);
    (void)curl_lib.easy_setopt(c, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_LOW_SPEED_LIMIT, (long)SLOW_BYTES_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_LOW_SPEED_TIME, (long)SLOW_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_ERRORBUFFER, s->error);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep/" SKEP_VERSION);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_answer);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, s);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOPROGRESS, 0L);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFOFUNCTION, on_progress);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFODATA, s);
    if (s->ca != nullptr) {
        (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO, s->ca);
    }
}

static enum status_code code_of(long http)
{
    return http == 403 || http == 401   ? STATUS_DENIED
           : http == 404                ? STATUS_NOT_FOUND
           : http >= 500 || http == 429 ? STATUS_UNAVAILABLE
                                        : STATUS_IO;
}

/* Takes the line into the list; when there is no memory the bucket refuses the request. */
static void header_add(struct curl_slist **headers, const char *line)
{
    struct curl_slist *longer = curl_lib.slist_append(*headers, line);
    *headers = longer == nullptr ? *headers : longer;
}

/* Completes the prepared request with its CA, method and signature. */
static struct status authenticate(struct s3 *s, const char *body_digest,
                                  struct curl_slist **headers, struct errmsg *msg)
{
    const struct s3_request r = {.method = s->method,
                                 .url = s->url,
                                 .region = s->region,
                                 .body_digest = body_digest,
                                 .unix_ms = clock_unix_ms(clock_real())};
    if (s->ca_text != nullptr) {
        TRY(s->ca_path[0] == '\0' ? curl_lib_ca_file(s->ca_text, &s->ca_fd, s->ca_path, msg)
                                  : status_ok());
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_CAINFO, s->ca_path);
    }
    if (s->uses_role) {
        TRY(instance_role_refresh(&s->role, r.unix_ms, &s->credentials, msg));
    }
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_CUSTOMREQUEST, s->method);
    return status_is_ok(s3_sign(&r, &s->credentials, headers))
               ? status_ok()
               : status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* Sends the prepared request once. Sets *tries_max if the failure may be temporary. */
static struct status try_once(struct s3 *s, const char *what, const char *body_digest,
                              const struct curl_slist *unsigned_headers, unsigned *tries_max,
                              struct errmsg *msg)
{
    struct curl_slist *headers = nullptr;
    for (const struct curl_slist *h = unsigned_headers; h != nullptr; h = h->next) {
        header_add(&headers, h->data);
    }
    s->answer.size = 0;
    s->answer_long = false;
    s->error[0] = '\0';
    if (s->position != nullptr) {
        *s->position = 0;
    }
    const struct status ready = authenticate(s, body_digest, &headers, msg);
    if (!status_is_ok(ready)) {
        curl_lib.slist_free_all(headers);
        return ready;
    }
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPHEADER, headers);
    CURLcode rc = curl_lib.easy_perform(s->curl);
    curl_lib.slist_free_all(headers);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPHEADER, nullptr);
    if (rc == CURLE_ABORTED_BY_CALLBACK && atomic_load(s->canceled)) {
        return status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
    }
    if (rc != CURLE_OK) {
        enum status_code code = rc == CURLE_OUT_OF_MEMORY ? STATUS_NOMEM
                                : s->answer_long          ? STATUS_CORRUPT
                                                          : STATUS_UNAVAILABLE;
        /* A write error means that the receiver has ended the download. */
        *tries_max = code == STATUS_UNAVAILABLE && rc != CURLE_WRITE_ERROR ? BROKEN_TRIES_MAX : 0;
        return status_fail(msg, code, "%s: %s", what,
                           s->error[0] != '\0' ? s->error : curl_lib.easy_strerror(rc));
    }
    long http = 0;
    (void)curl_lib.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &http);
    if (http >= 200 && http < 300) {
        return status_ok();
    }
    *tries_max =
        code_of(http) == STATUS_UNAVAILABLE && http != HTTP_NOT_IMPLEMENTED ? BUSY_TRIES_MAX : 0;
    char error[64], text[160];
    const struct bytes answer = bytes_of(s->answer.data, s->answer.size);
    s3_element(answer, "Code", error, sizeof error);
    s3_element(answer, "Message", text, sizeof text);
    return status_fail(msg, code_of(http), "%s: the bucket returned HTTP %ld %s %s", what, http,
                       error, text);
}

/* A random part keeps concurrent requests from returning together. */
static struct status pause_after(const struct s3 *s, unsigned tries, struct errmsg *msg)
{
    uint16_t random = 0;
    (void)RAND_bytes((unsigned char *)&random, sizeof random);
    const unsigned least_ms = (unsigned)PAUSE_FIRST_MS << (tries - 1);
    for (unsigned ms = 0; ms < least_ms + random % (least_ms / 2); ms += PAUSE_STEP_MS) {
        if (atomic_load(s->canceled)) {
            return status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
        }
        (void)usleep(PAUSE_STEP_MS * 1000);
    }
    return status_ok();
}

/* Sends the prepared request, and repeats it after temporary failures. Takes the headers. what: for
 * messages, "PUT NAME". body_digest: of what is sent; it is signed, and the bucket checks the body
 * against it. */
static struct status perform(struct s3 *s, const char *what, const char *body_digest,
                             struct curl_slist *headers, struct errmsg *msg)
{
    struct status st = status_ok();
    for (unsigned tries = 1; status_is_ok(st); tries++) {
        unsigned tries_max = 0;
        st = try_once(s, what, body_digest, headers, &tries_max, msg);
        if (tries >= tries_max) {
            break;
        }
        st = pause_after(s, tries, msg);
    }
    s->position = nullptr;
    curl_lib.slist_free_all(headers);
    return st;
}

struct status s3_send(struct s3 *s, const char *what, struct errmsg *msg)
{
    return perform(s, what, nothing_digest, nullptr, msg);
}

bool s3_is_refusal(const struct s3 *s, struct status st)
{
    long http = 0;
    (void)curl_lib.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &http);
    return http == HTTP_NOT_IMPLEMENTED || st.code == STATUS_DENIED ||
           st.code == STATUS_NOT_FOUND || st.code == STATUS_IO || st.code == STATUS_UNSUPPORTED;
}

/* ---- Verbs ---- */

void s3_unescape(char *text)
{
    static const struct {
        const char *entity;
        char c;
    } entities[] = {
        {"&amp;", '&'}, {"&lt;", '<'}, {"&gt;", '>'}, {"&quot;", '"'}, {"&apos;", '\''}};
    char *to = text;
    for (const char *at = text; *at != '\0';) {
        size_t skip = 1;
        char c = *at;
        for (size_t i = 0; i < countof(entities); i++) {
            if (strncmp(at, entities[i].entity, strlen(entities[i].entity)) == 0) {
                c = entities[i].c;
                skip = strlen(entities[i].entity);
            }
        }
        *to++ = c;
        at += skip;
    }
    *to = '\0';
}

/* Of keys that begin with `ours`. */
static struct status page_get(struct s3 *s, const char *ours, const char *token, struct errmsg *msg)
{
    char url[S3_URL_BYTES];
    char *next = curl_lib.easy_escape(s->curl, token, 0);
    char *prefix = curl_lib.easy_escape(s->curl, ours, 0);
    struct status st = status_fail(msg, STATUS_NOMEM, "out of memory");
    if (next != nullptr && prefix != nullptr) {
        /* In the order of their names, as they are signed. */
        (void)snprintf(url, sizeof url, "%s?%s%s%slist-type=2&prefix=%s", s->base,
                       token[0] != '\0' ? "continuation-token=" : "", next,
                       token[0] != '\0' ? "&" : "", prefix);
        s3_prepare(s, url);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPGET, 1L);
        st = s3_send(s, "list the bucket", msg);
    }
    curl_lib.free(next);
    curl_lib.free(prefix);
    return st;
}

struct status s3_list(struct s3 *s, const char *start, struct target_visitor v, struct errmsg *msg)
{
    char token[S3_TOKEN_BYTES_MAX] = "", ours[sizeof s->prefix + TARGET_PATH_BYTES];
    (void)snprintf(ours, sizeof ours, "%s%s", s->prefix, start);
    for (unsigned page = 0; page < LIST_PAGES_MAX; page++) {
        TRY(page_get(s, ours, token, msg));
        TRY(s3_list_parse(bytes_of(s->answer.data, s->answer.size), ours, v, token, msg));
        if (token[0] == '\0') {
            return status_ok();
        }
        s3_unescape(token);
    }
    return status_fail(msg, STATUS_LIMIT, "the bucket's list has over %d pages", LIST_PAGES_MAX);
}

/* out has the size of that kind of digest. */
static struct status body_digest(const struct s3 *s3, const struct body *b, const EVP_MD *kind,
                                 uint8_t *out, struct errmsg *msg)
{
    EVP_MD_CTX *sha = EVP_MD_CTX_new();
    uint8_t *piece = mem_alloc(HASH_BYTES);
    bool good = sha != nullptr && piece != nullptr && EVP_DigestInit_ex(sha, kind, nullptr) == 1;
    struct status s = good ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
    for (uint64_t at = 0; status_is_ok(s) && at < b->size;) {
        if (atomic_load(s3->canceled)) {
            s = status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
            break;
        }
        size_t want = b->size - at < HASH_BYTES ? (size_t)(b->size - at) : HASH_BYTES;
        ssize_t got = pread(b->fd, piece, want, (off_t)at);
        if (got <= 0 || EVP_DigestUpdate(sha, piece, (size_t)got) != 1) {
            s = status_fail(msg, STATUS_IO, "the backup cannot be read again");
        }
        at += got > 0 ? (uint64_t)got : 0;
    }
    if (status_is_ok(s) && EVP_DigestFinal_ex(sha, out, nullptr) != 1) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    EVP_MD_CTX_free(sha);
    mem_free(piece);
    return s;
}

static void prepare_put(struct s3 *s, const char *url, struct body *body)
{
    s3_prepare(s, url);
    s->method = "PUT";
    s->position = &body->at;
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_UPLOAD, 1L);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_INFILESIZE_LARGE, (curl_off_t)body->size);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_READFUNCTION, on_body);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_READDATA, body);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_SEEKFUNCTION, on_seek);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_SEEKDATA, body);
}

/* Object Lock requires a checksum besides the signed digest, and every service knows
 * Content-MD5. */
struct s3_checksums {
    char sha256[DIGEST_STRING_BYTES];
    char md5_header[64];
};

static struct status checksums_compute(const struct s3 *s, const struct body *body,
                                       struct s3_checksums *out, struct errmsg *msg)
{
    struct digest digest;
    uint8_t md5[MD5_BYTES];
    TRY(body_digest(s, body, EVP_sha256(), digest.v, msg));
    TRY(body_digest(s, body, EVP_md5(), md5, msg));
    digest_format(&digest, out->sha256);
    const int head = snprintf(out->md5_header, sizeof out->md5_header, "Content-MD5: ");
    (void)base64_format(bytes_of(md5, sizeof md5), BASE64_STANDARD, out->md5_header + head);
    return status_ok();
}

struct status s3_put(struct s3 *s, const char *name, int fd, uint64_t bytes, struct errmsg *msg)
{
    char url[S3_URL_BYTES], what[TARGET_PATH_BYTES + 16];
    struct body body = {.fd = fd, .size = bytes};
    struct s3_checksums sums;
    TRY(checksums_compute(s, &body, &sums, msg));
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    struct curl_slist *headers = nullptr;
    header_add(&headers, "Content-Type: application/octet-stream");
    header_add(&headers, sums.md5_header);
    prepare_put(s, url, &body);
    (void)snprintf(what, sizeof what, "PUT %s", name);
    return perform(s, what, sums.sha256, headers, msg);
}

/* ---- Multipart uploads ---- */

static size_t on_header(char *line, size_t, size_t size, void *arg)
{
    static const char key[] = "etag:";
    struct s3_upload *u = arg;
    size_t used = 0;
    if (size >= sizeof key && strncasecmp(line, key, sizeof key - 1) == 0) {
        for (size_t i = sizeof key - 1; i < size && used + 1 < sizeof u->etag; i++) {
            if (line[i] > ' ' && line[i] != '<' && line[i] != '&') {
                u->etag[used++] = line[i];
            }
        }
        u->etag[used] = '\0';
    }
    return size;
}

/* A bucket may answer with HTTP 200 and an error. */
static struct status post(struct s3 *s, const char *url, const char *what, struct bytes body,
                          struct errmsg *msg)
{
    char hex[DIGEST_STRING_BYTES], error[64];
    struct digest digest;
    struct curl_slist *headers = nullptr;
    TRY(digest_of(&body, 1, &digest));
    digest_format(&digest, hex);
    s3_prepare(s, url);
    s->method = "POST";
    header_add(&headers, body.size > 0 ? "Content-Type: application/xml"
                                       : "Content-Type: application/octet-stream");
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body.size);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_POSTFIELDS, body.data);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_LOW_SPEED_TIME, (long)SLOW_S * 30);
    TRY(perform(s, what, hex, headers, msg));
    s3_element(bytes_of(s->answer.data, s->answer.size), "Code", error, sizeof error);
    return error[0] == '\0'
               ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE, "%s: the bucket returned %s", what, error);
}

static struct status part_put(struct s3 *s, struct s3_upload *u, unsigned number, struct body *body,
                              struct errmsg *msg)
{
    char url[S3_URL_BYTES], what[TARGET_PATH_BYTES + 32], line[S3_ETAG_BYTES + 96];
    struct s3_checksums sums;
    TRY(checksums_compute(s, body, &sums, msg));
    (void)snprintf(url, sizeof url, "%s/%s%s?partNumber=%u&uploadId=%s", s->base, s->prefix,
                   u->name, number, u->id);
    (void)snprintf(what, sizeof what, "PUT %s, part %u", u->name, number);
    struct curl_slist *headers = nullptr;
    header_add(&headers, sums.md5_header);
    prepare_put(s, url, body);
    u->etag[0] = '\0';
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERFUNCTION, on_header);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERDATA, u);
    TRY(perform(s, what, sums.sha256, headers, msg));
    (void)snprintf(line, sizeof line, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>",
                   number, u->etag);
    return buffer_append(&u->listing, line, strlen(line));
}

static struct status upload_begin(struct s3 *s, struct s3_upload *u, struct errmsg *msg)
{
    static const char head[] = "<CompleteMultipartUpload>";
    char url[S3_URL_BYTES], id[S3_TOKEN_BYTES_MAX];
    (void)snprintf(url, sizeof url, "%s/%s%s?uploads=", s->base, s->prefix, u->name);
    TRY(post(s, url, "begin a multipart upload", bytes_of("", 0), msg));
    s3_element(bytes_of(s->answer.data, s->answer.size), "UploadId", id, sizeof id);
    s3_unescape(id);
    u->id = id[0] != '\0' ? curl_lib.easy_escape(s->curl, id, 0) : nullptr;
    if (u->id == nullptr) {
        return status_fail(msg, STATUS_CORRUPT, "the bucket gave the multipart upload no ID");
    }
    return buffer_append(&u->listing, head, sizeof head - 1);
}

struct status s3_upload_part(struct s3 *s, struct s3_upload *u, int fd, uint64_t bytes,
                             struct errmsg *msg)
{
    TRY(u->id == nullptr ? upload_begin(s, u, msg) : status_ok());
    return part_put(s, u, ++u->count, &(struct body){.fd = fd, .size = bytes}, msg);
}

struct status s3_upload_complete(struct s3 *s, struct s3_upload *u, struct errmsg *msg)
{
    static const char tail[] = "</CompleteMultipartUpload>";
    char url[S3_URL_BYTES];
    TRY(buffer_append(&u->listing, tail, sizeof tail - 1));
    (void)snprintf(url, sizeof url, "%s/%s%s?uploadId=%s", s->base, s->prefix, u->name, u->id);
    TRY(post(s, url, "complete a multipart upload", bytes_of(u->listing.data, u->listing.size),
             msg));
    curl_lib.free(u->id);
    u->id = nullptr;
    return status_ok();
}

void s3_upload_close(struct s3 *s, struct s3_upload *u)
{
    if (u->id != nullptr) {
        char url[S3_URL_BYTES];
        (void)snprintf(url, sizeof url, "%s/%s%s?uploadId=%s", s->base, s->prefix, u->name, u->id);
        s3_prepare(s, url);
        s->method = "DELETE";
        /* Also a scheduler that stops aborts the upload, since the bucket charges for the parts. */
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_NOPROGRESS, 1L);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_TIMEOUT, (long)CONNECT_S);
        (void)!status_is_ok(s3_send(s, "abort a multipart upload", nullptr));
    }
    curl_lib.free(u->id);
    u->id = nullptr;
    buffer_close(&u->listing);
}

/* Where a GET writes. */
struct download {
    struct s3 *s3;
    struct backup_sink sink;
    uint64_t at, passed;  /* A repeated request skips the bytes that the sink already has. */
    struct status status; /* of the sink, with msg */
    struct errmsg msg;
};

static size_t on_download(char *data, size_t one, size_t size, void *arg)
{
    struct download *d = arg;
    long http = 0;
    (void)curl_lib.easy_getinfo(d->s3->curl, CURLINFO_RESPONSE_CODE, &http);
    if (http != HTTP_OK && http != HTTP_PARTIAL_CONTENT) {
        return on_answer(data, one, size, d->s3);
    }
    d->at += size;
    if (d->at > d->passed) {
        const size_t fresh = (size_t)(d->at - d->passed);
        d->passed = d->at;
        d->status = d->sink.write(d->sink.data, bytes_of(data + size - fresh, fresh), &d->msg);
    }
    return status_is_ok(d->status) ? size : 0;
}

struct status s3_get(struct s3 *s, const char *name, size_t bytes, struct backup_sink sink,
                     struct errmsg *msg)
{
    char url[S3_URL_BYTES], what[TARGET_PATH_BYTES + 16];
    struct download d = {.s3 = s, .sink = sink};
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    (void)snprintf(what, sizeof what, "GET %s", name);
    s3_prepare(s, url);
    s->position = &d.at;
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_WRITEFUNCTION, on_download);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_WRITEDATA, &d);
    if (bytes > 0) {
        char range[32];
        (void)snprintf(range, sizeof range, "0-%zu", bytes - 1);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_RANGE, range);
    }
    struct status st = s3_send(s, what, msg);
    long http = 0;
    (void)curl_lib.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &http);
    if (http == HTTP_BAD_RANGE) {
        return status_ok();
    }
    return status_is_ok(d.status) ? st
                                  : status_fail(msg, d.status.code, "%s: %s", what, d.msg.text);
}

/* ---- The probe ---- */

/* Credentials that cannot delete still store backups, and backup_fails reports the deletions. */
struct status s3_probe(struct s3 *s, struct errmsg *msg)
{
    static const char text[] = "Skep checks that it can store backups here.\n";
    AUTO_CLOSE int fd = file_in_memory("probe", bytes_of(text, sizeof text - 1));
    if (fd < 0) {
        return status_fail(msg, STATUS_IO, "create an in-memory file: %s", strerror(errno));
    }
    TRY(s3_put(s, S3_PROBE_NAME, fd, sizeof text - 1, msg));
    char url[S3_URL_BYTES];
    (void)snprintf(url, sizeof url, "%s/%s" S3_PROBE_NAME, s->base, s->prefix);
    s3_prepare(s, url);
    const struct status read = s3_send(s, "GET " S3_PROBE_NAME, msg);
    (void)!status_is_ok(s3_remove(s, S3_PROBE_NAME, nullptr));
    return read.code == STATUS_NOT_FOUND ? status_ok() : read; /* Another probe has removed it. */
}
