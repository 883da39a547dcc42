#include "scheduler/backup/s3.h"

#include "common/file.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "common/store/disk_space.h"
#include "scheduler/backup/curl_lib.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

enum {
    URL_BYTES = CONFIG_PATH_BYTES_MAX + S3_TOKEN_BYTES_MAX * 3 + 512,
    CONNECT_S = 10,
    SLOW_S = 60, /* slower than SLOW_BYTES_S for so long: given up */
    SLOW_BYTES_S = 1024,
    HASH_BYTES = 1 << 20,
    PAGES_MAX = 100,
    HTTP_NOT_IMPLEMENTED = 501,
    HTTP_OK = 200,
    FREE_CHECK_BYTES = 32 << 20,
    PART_BYTES = 512 << 20, /* S3 takes 10,000 parts. */
    PART_TRIES_MAX = 3,
    ETAG_BYTES = 128,
    MD5_BYTES = 16,
};

/* The SHA-256 of no bytes. */
static const char nothing_digest[] =
    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

struct s3 {
    CURL *curl;
    char base[CONFIG_PATH_BYTES_MAX + 1];   /* ENDPOINT/BUCKET */
    char prefix[CONFIG_PATH_BYTES_MAX + 1]; /* of keys; ends in a slash when not empty */
    char signing[CONFIG_PATH_BYTES_MAX + 32];
    const char *ca;           /* of the configuration */
    struct curl_blob ca_text; /* likewise */
    struct s3_credentials credentials;
    const atomic_bool *canceled;
    struct buffer answer;
    bool answer_long;
    bool no_checksum; /* the bucket does not know the header */
    char error[CURL_ERROR_SIZE];
};

/* What a PUT reads. */
struct body {
    int fd;
    uint64_t offset, at, size; /* at counts from offset */
};

struct status s3_open(struct s3 **out, const struct config_backup *config,
                      const atomic_bool *canceled, struct errmsg *msg)
{
    TRY(curl_lib_load(msg));
    struct s3 *s = mem_zalloc(1, sizeof *s);
    if (s == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->canceled = canceled;
    s->ca = config->endpoint_ca;
    if (config->endpoint_ca_text != NULL) {
        s->ca_text = (struct curl_blob){config->endpoint_ca_text, strlen(config->endpoint_ca_text),
                                        CURL_BLOB_NOCOPY};
    }
    const char *bucket = config->to + strlen(CONFIG_BACKUP_S3);
    const char *slash = strchr(bucket, '/');
    int bucket_size = slash == NULL ? (int)strlen(bucket) : (int)(slash - bucket);
    const char *prefix = slash == NULL ? "" : slash + 1;
    bool closed = prefix[0] == '\0' || prefix[strlen(prefix) - 1] == '/';
    (void)snprintf(s->prefix, sizeof s->prefix, "%s%s", prefix, closed ? "" : "/");
    if (config->endpoint != NULL) {
        size_t size = strlen(config->endpoint);
        size -= size > 0 && config->endpoint[size - 1] == '/' ? 1 : 0;
        (void)snprintf(s->base, sizeof s->base, "%.*s/%.*s", (int)size, config->endpoint,
                       bucket_size, bucket);
    } else {
        (void)snprintf(s->base, sizeof s->base, "https://s3.%s.amazonaws.com/%.*s", config->region,
                       bucket_size, bucket);
    }
    (void)snprintf(s->signing, sizeof s->signing, "aws:amz:%s:s3", config->region);
    const char *text = config->credentials_text;
    struct status read =
        text != NULL ? s3_credentials_parse("credentials", text, strlen(text), &s->credentials, msg)
                     : s3_credentials_read(config->credentials, &s->credentials, msg);
    s->curl = status_is_ok(read) ? curl_lib.easy_init() : NULL;
    if (s->curl == NULL) {
        s3_close(s);
        return status_is_ok(read) ? status_fail(msg, STATUS_NOMEM, "out of memory") : read;
    }
    *out = s;
    return status_ok();
}

void s3_close(struct s3 *s)
{
    if (s == NULL) {
        return;
    }
    curl_lib.easy_cleanup(s->curl);
    buffer_close(&s->answer);
    mem_wipe(&s->credentials, sizeof s->credentials);
    mem_free(s);
}

/* ---- One request ---- */

static size_t on_answer(char *data, size_t one, size_t size, void *arg)
{
    (void)one;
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
    ssize_t got = want == 0 ? 0 : pread(b->fd, into, want, (off_t)(b->offset + b->at));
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

static int on_progress(void *arg, curl_off_t a, curl_off_t b, curl_off_t c, curl_off_t d)
{
    (void)a;
    (void)b;
    (void)c;
    (void)d;
    const struct s3 *s = arg;
    return atomic_load(s->canceled) ? 1 : 0;
}

static void prepare(struct s3 *s, const char *url)
{
    CURL *c = s->curl;
    curl_lib.easy_reset(c);
    s->answer.size = 0;
    s->answer_long = false;
    s->error[0] = '\0';
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, url);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_lib.easy_setopt(c, CURLOPT_FOLLOWLOCATION, 0L);
    (void)curl_lib.easy_setopt(c, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_LOW_SPEED_LIMIT, (long)SLOW_BYTES_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_LOW_SPEED_TIME, (long)SLOW_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_ERRORBUFFER, s->error);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERAGENT, "skep/" SKEP_VERSION);
    (void)curl_lib.easy_setopt(c, CURLOPT_AWS_SIGV4, s->signing);
    (void)curl_lib.easy_setopt(c, CURLOPT_USERNAME, s->credentials.access_key);
    (void)curl_lib.easy_setopt(c, CURLOPT_PASSWORD, s->credentials.secret_key);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_answer);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, s);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOPROGRESS, 0L);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFOFUNCTION, on_progress);
    (void)curl_lib.easy_setopt(c, CURLOPT_XFERINFODATA, s);
    if (s->ca != NULL) {
        (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO, s->ca);
    } else if (s->ca_text.data != NULL) {
        (void)curl_lib.easy_setopt(c, CURLOPT_CAINFO_BLOB, &s->ca_text);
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
    *headers = longer == NULL ? *headers : longer;
}

/* what: for messages, "PUT NAME". body_digest: of what is sent; it is signed, and the bucket checks
 * the body against it. */
static struct status perform(struct s3 *s, const char *what, const char *body_digest,
                             struct curl_slist *headers, struct errmsg *msg)
{
    char digest_line[128];
    (void)snprintf(digest_line, sizeof digest_line, "x-amz-content-sha256: %s", body_digest);
    header_add(&headers, digest_line);
    if (s->credentials.session_token[0] != '\0') {
        char line[S3_SESSION_BYTES_MAX + 32];
        (void)snprintf(line, sizeof line, "x-amz-security-token: %s", s->credentials.session_token);
        header_add(&headers, line);
        mem_wipe(line, sizeof line);
    }
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPHEADER, headers);
    CURLcode rc = curl_lib.easy_perform(s->curl);
    curl_lib.slist_free_all(headers);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPHEADER, NULL);
    if (rc == CURLE_ABORTED_BY_CALLBACK && atomic_load(s->canceled)) {
        return status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
    }
    if (rc != CURLE_OK) {
        enum status_code code = rc == CURLE_OUT_OF_MEMORY ? STATUS_NOMEM
                                : s->answer_long          ? STATUS_CORRUPT
                                                          : STATUS_UNAVAILABLE;
        return status_fail(msg, code, "%s: %s", what,
                           s->error[0] != '\0' ? s->error : curl_lib.easy_strerror(rc));
    }
    long http = 0;
    (void)curl_lib.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &http);
    if (http >= 200 && http < 300) {
        return status_ok();
    }
    char error[64], text[160];
    const struct bytes answer = bytes_of(s->answer.data, s->answer.size);
    s3_element(answer, "Code", error, sizeof error);
    s3_element(answer, "Message", text, sizeof text);
    return status_fail(msg, code_of(http), "%s: the bucket returned HTTP %ld %s %s", what, http,
                       error, text);
}

/* ---- Verbs ---- */

/* An element's text with the five entities that XML has of its own. */
static void unescape(char *text)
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
        for (size_t i = 0; i < sizeof entities / sizeof entities[0]; i++) {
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

/* Of keys that begin with the cluster's name. */
static struct status page_get(struct s3 *s, const struct name *cluster, const char *token,
                              struct errmsg *msg)
{
    char url[URL_BYTES], ours[sizeof s->prefix + sizeof cluster->text + 1];
    (void)snprintf(ours, sizeof ours, "%s%s-", s->prefix, cluster->text);
    char *next = curl_lib.easy_escape(s->curl, token, 0);
    char *prefix = curl_lib.easy_escape(s->curl, ours, 0);
    struct status st = status_fail(msg, STATUS_NOMEM, "out of memory");
    if (next != NULL && prefix != NULL) {
        /* In the order of their names, as they are signed. */
        (void)snprintf(url, sizeof url, "%s?%s%s%slist-type=2&prefix=%s", s->base,
                       token[0] != '\0' ? "continuation-token=" : "", next,
                       token[0] != '\0' ? "&" : "", prefix);
        prepare(s, url);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_HTTPGET, 1L);
        st = perform(s, "list the bucket", nothing_digest, NULL, msg);
    }
    curl_lib.free(next);
    curl_lib.free(prefix);
    return st;
}

struct status s3_list(struct s3 *s, const struct name *cluster, struct target_list *out,
                      struct errmsg *msg)
{
    char token[S3_TOKEN_BYTES_MAX] = "";
    for (unsigned page = 0; page < PAGES_MAX; page++) {
        TRY(page_get(s, cluster, token, msg));
        TRY(s3_list_parse(bytes_of(s->answer.data, s->answer.size), s->prefix, cluster, out, token,
                          msg));
        if (token[0] == '\0') {
            return status_ok();
        }
        unescape(token);
    }
    return status_fail(msg, STATUS_LIMIT, "the bucket's list has over %d pages", PAGES_MAX);
}

/* out has the size of that kind of digest. */
static struct status body_digest(const struct s3 *s3, const struct body *b, const EVP_MD *kind,
                                 uint8_t *out, struct errmsg *msg)
{
    EVP_MD_CTX *sha = EVP_MD_CTX_new();
    uint8_t *piece = mem_alloc(HASH_BYTES);
    bool good = sha != NULL && piece != NULL && EVP_DigestInit_ex(sha, kind, NULL) == 1;
    struct status s = good ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
    for (uint64_t at = 0; status_is_ok(s) && at < b->size;) {
        if (atomic_load(s3->canceled)) {
            s = status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
            break;
        }
        size_t want = b->size - at < HASH_BYTES ? (size_t)(b->size - at) : HASH_BYTES;
        ssize_t got = pread(b->fd, piece, want, (off_t)(b->offset + at));
        if (got <= 0 || EVP_DigestUpdate(sha, piece, (size_t)got) != 1) {
            s = status_fail(msg, STATUS_IO, "the backup cannot be read again");
        }
        at += got > 0 ? (uint64_t)got : 0;
    }
    if (status_is_ok(s) && EVP_DigestFinal_ex(sha, out, NULL) != 1) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    EVP_MD_CTX_free(sha);
    mem_free(piece);
    return s;
}

static void prepare_put(struct s3 *s, const char *url, struct body *body)
{
    prepare(s, url);
    body->at = 0;
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_UPLOAD, 1L);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_INFILESIZE_LARGE, (curl_off_t)body->size);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_READFUNCTION, on_body);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_READDATA, body);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_SEEKFUNCTION, on_seek);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_SEEKDATA, body);
}

/* Buckets that keep objects for a time (Object Lock) take none without a checksum of its own,
 * though the signature covers the same digest; some others refuse that header. "Expect" is left to
 * libcurl: 7.88 signs a header that is switched off, and MinIO then refuses the signature. */
static struct status body_put(struct s3 *s, const char *name, int fd, uint64_t bytes,
                              const struct digest *digest, struct errmsg *msg)
{
    char url[URL_BYTES], hex[DIGEST_STRING_BYTES], what[TARGET_NAME_BYTES + 16];
    digest_format(digest, hex);
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    struct curl_slist *headers = NULL;
    header_add(&headers, "Content-Type: application/octet-stream");
    if (!s->no_checksum) {
        char line[64 + DIGEST_BYTES * 2];
        int head = snprintf(line, sizeof line, "x-amz-checksum-sha256: ");
        (void)EVP_EncodeBlock((unsigned char *)line + head, digest->v, DIGEST_BYTES);
        header_add(&headers, line);
    }
    struct body body = {.fd = fd, .size = bytes};
    prepare_put(s, url, &body);
    (void)snprintf(what, sizeof what, "PUT %s", name);
    return perform(s, what, hex, headers, msg);
}

/* ---- Multipart uploads ---- */

struct multipart {
    const char *name;
    char *id;              /* escaped for a URL; NULL: the upload has not begun */
    struct buffer listing; /* of the parts, for the request that completes the upload */
    char etag[ETAG_BYTES]; /* of the last part */
};

static size_t on_header(char *line, size_t one, size_t size, void *arg)
{
    static const char key[] = "etag:";
    struct multipart *u = arg;
    size_t used = 0;
    (void)one;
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
    struct curl_slist *headers = NULL;
    TRY(digest_of(&body, 1, &digest));
    digest_format(&digest, hex);
    prepare(s, url);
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

/* Object Lock requires a checksum of each part, and every bucket knows Content-MD5. */
static struct status part_put(struct s3 *s, struct multipart *u, unsigned number, struct body *body,
                              struct errmsg *msg)
{
    char url[URL_BYTES], hex[DIGEST_STRING_BYTES], what[TARGET_NAME_BYTES + 32];
    char line[ETAG_BYTES + 96] = "Content-MD5: ";
    struct digest digest;
    uint8_t md5[MD5_BYTES];
    TRY(body_digest(s, body, EVP_sha256(), digest.v, msg));
    TRY(body_digest(s, body, EVP_md5(), md5, msg));
    digest_format(&digest, hex);
    (void)EVP_EncodeBlock((unsigned char *)line + strlen(line), md5, sizeof md5);
    (void)snprintf(url, sizeof url, "%s/%s%s?partNumber=%u&uploadId=%s", s->base, s->prefix,
                   u->name, number, u->id);
    (void)snprintf(what, sizeof what, "PUT %s, part %u", u->name, number);
    struct status st = status_of(STATUS_UNAVAILABLE);
    for (unsigned tries = 0; st.code == STATUS_UNAVAILABLE && tries < PART_TRIES_MAX; tries++) {
        struct curl_slist *headers = NULL;
        header_add(&headers, line);
        prepare_put(s, url, body);
        u->etag[0] = '\0';
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERFUNCTION, on_header);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERDATA, u);
        st = perform(s, what, hex, headers, msg);
    }
    TRY(st);
    (void)snprintf(line, sizeof line, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>",
                   number, u->etag);
    return buffer_append(&u->listing, line, strlen(line));
}

static struct status parts_put(struct s3 *s, struct multipart *u, struct body all,
                               uint64_t part_bytes, struct errmsg *msg)
{
    static const char head[] = "<CompleteMultipartUpload>", tail[] = "</CompleteMultipartUpload>";
    char url[URL_BYTES], id[S3_TOKEN_BYTES_MAX];
    (void)snprintf(url, sizeof url, "%s/%s%s?uploads=", s->base, s->prefix, u->name);
    TRY(post(s, url, "begin a multipart upload", bytes_of("", 0), msg));
    s3_element(bytes_of(s->answer.data, s->answer.size), "UploadId", id, sizeof id);
    unescape(id);
    u->id = id[0] != '\0' ? curl_lib.easy_escape(s->curl, id, 0) : NULL;
    if (u->id == NULL) {
        return status_fail(msg, STATUS_CORRUPT, "the bucket gave the multipart upload no ID");
    }
    TRY(buffer_append(&u->listing, head, sizeof head - 1));
    for (uint64_t at = 0; at < all.size; at += part_bytes) {
        struct body part = {.fd = all.fd,
                            .offset = at,
                            .size = all.size - at < part_bytes ? all.size - at : part_bytes};
        TRY(part_put(s, u, (unsigned)(at / part_bytes) + 1, &part, msg));
    }
    TRY(buffer_append(&u->listing, tail, sizeof tail - 1));
    (void)snprintf(url, sizeof url, "%s/%s%s?uploadId=%s", s->base, s->prefix, u->name, u->id);
    return post(s, url, "complete a multipart upload", bytes_of(u->listing.data, u->listing.size),
                msg);
}

struct status s3_put_parts(struct s3 *s, const char *name, int fd, uint64_t bytes,
                           uint64_t part_bytes, struct errmsg *msg)
{
    struct multipart u = {.name = name};
    const struct status st =
        parts_put(s, &u, (struct body){.fd = fd, .size = bytes}, part_bytes, msg);
    if (!status_is_ok(st) && u.id != NULL) {
        char url[URL_BYTES];
        (void)snprintf(url, sizeof url, "%s/%s%s?uploadId=%s", s->base, s->prefix, name, u.id);
        prepare(s, url);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_CUSTOMREQUEST, "DELETE");
        /* Also a scheduler that stops aborts the upload, since the bucket charges for the parts. */
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_NOPROGRESS, 1L);
        (void)curl_lib.easy_setopt(s->curl, CURLOPT_TIMEOUT, (long)CONNECT_S);
        (void)!status_is_ok(perform(s, "abort a multipart upload", nothing_digest, NULL, NULL));
    }
    curl_lib.free(u.id);
    buffer_close(&u.listing);
    return st;
}

struct status s3_put(struct s3 *s, const char *name, int fd, uint64_t bytes, struct errmsg *msg)
{
    if (bytes > S3_OBJECT_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "the backup has %llu bytes; the limit of a bucket upload is %llu",
                           (unsigned long long)bytes, (unsigned long long)S3_OBJECT_BYTES_MAX);
    }
    if (bytes > S3_PUT_BYTES_MAX) {
        return s3_put_parts(s, name, fd, bytes, PART_BYTES, msg);
    }
    struct digest digest;
    TRY(body_digest(s, &(struct body){.fd = fd, .size = bytes}, EVP_sha256(), digest.v, msg));
    struct status st = body_put(s, name, fd, bytes, &digest, msg);
    long http = 0;
    (void)curl_lib.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &http);
    if (status_is_ok(st) || http != HTTP_NOT_IMPLEMENTED || s->no_checksum) {
        return st;
    }
    s->no_checksum = true;
    return body_put(s, name, fd, bytes, &digest, msg);
}

/* Where a GET writes. */
struct download {
    struct s3 *s3;
    int fd;
    uint64_t bytes, check_at;
    const char *failure; /* NULL: none */
};

static size_t on_download(char *data, size_t one, size_t size, void *arg)
{
    struct download *d = arg;
    struct disk_room room;
    long http = 0;
    (void)curl_lib.easy_getinfo(d->s3->curl, CURLINFO_RESPONSE_CODE, &http);
    if (http != HTTP_OK) {
        return on_answer(data, one, size, d->s3);
    }
    if (size > S3_OBJECT_BYTES_MAX - d->bytes) {
        d->failure = "the object is larger than any backup";
    } else if (d->bytes >= d->check_at) {
        d->check_at = d->bytes + FREE_CHECK_BYTES;
        d->failure = disk_is_short(d->fd, TARGET_FREE_BYTES_MIN, &room)
                         ? "the disk for temporary files is nearly full"
                         : NULL;
    }
    if (d->failure == NULL && !file_write(d->fd, bytes_of(data, size))) {
        d->failure = strerror(errno);
    }
    d->bytes += size;
    return d->failure == NULL ? size : 0;
}

struct status s3_get(struct s3 *s, const char *name, int fd, struct errmsg *msg)
{
    char url[URL_BYTES], what[TARGET_NAME_BYTES + 16];
    struct download d = {.s3 = s, .fd = fd};
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    (void)snprintf(what, sizeof what, "GET %s", name);
    prepare(s, url);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_WRITEFUNCTION, on_download);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_WRITEDATA, &d);
    struct status st = perform(s, what, nothing_digest, NULL, msg);
    return d.failure == NULL ? st : status_fail(msg, STATUS_IO, "%s: %s", what, d.failure);
}

struct status s3_remove(struct s3 *s, const char *name, struct errmsg *msg)
{
    char url[URL_BYTES], what[TARGET_NAME_BYTES + 16];
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    (void)snprintf(what, sizeof what, "DELETE %s", name);
    prepare(s, url);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_CUSTOMREQUEST, "DELETE");
    struct status st = perform(s, what, nothing_digest, NULL, msg);
    return st.code == STATUS_NOT_FOUND ? status_ok() : st;
}
