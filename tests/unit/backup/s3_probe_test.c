/* The check that a bucket can store backups, and retries, against a server on loopback. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/check.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "scheduler/backup/s3.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

struct bucket {
    int listener;
    int get_status;
    const char *faults; /* one per request: b is busy, c cuts the body, and - is none */
    char methods[64];   /* of the requests so far */
};

/* The body of the probe's PUT is one line, so each request ends with a line feed. */
static bool is_complete(const char *request)
{
    const char *body = strstr(request, "\r\n\r\n");
    return body != nullptr &&
           (strncmp(request, "PUT", 3) != 0 || strchr(body + 4, '\n') != nullptr);
}

static void request_serve(struct bucket *b, int fd)
{
    char request[4096] = "";
    for (size_t used = 0; !is_complete(request);) {
        const ssize_t got = recv(fd, request + used, sizeof request - 1 - used, 0);
        CHECK(got > 0);
        used += (size_t)got;
    }
    const size_t at = strlen(b->methods);
    (void)snprintf(b->methods + at, sizeof b->methods - at, "%.*s ", (int)strcspn(request, " "),
                   request);
    const bool busy = b->faults[0] == 'b', cut = b->faults[0] == 'c';
    const int status = strncmp(request, "GET", 3) == 0 ? b->get_status : 200;
    b->faults += b->faults[0] != '\0';
    CHECK(dprintf(fd, "HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: 4\r\n\r\n%s",
                  busy ? 503 : status, cut ? "bo" : "body") > 0);
}

static void *bucket_run(void *data)
{
    struct bucket *b = data;
    for (;;) {
        AUTO_CLOSE int fd = accept4(b->listener, nullptr, nullptr, SOCK_CLOEXEC);
        if (fd < 0) {
            return nullptr;
        }
        request_serve(b, fd);
    }
}

/* Uses the bucket, and expects requests with those methods. */
static enum status_code run(struct bucket b, struct status (*use)(struct s3 *s, struct errmsg *msg),
                            const char *methods, struct errmsg *msg)
{
    AUTO_CLOSE int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    assert_int_equal(bind(listener, (struct sockaddr *)&address, size), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &size), 0);
    assert_int_equal(listen(listener, 1), 0);
    b.listener = listener;
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, nullptr, bucket_run, &b), 0);

    char endpoint[64];
    (void)snprintf(endpoint, sizeof endpoint, "http://127.0.0.1:%u", ntohs(address.sin_port));
    const struct config_backup config = {
        .to = (char[]){"s3://backups"},
        .endpoint = endpoint,
        .region = (char[]){S3_REGION_DEFAULT},
        .credentials_text =
            s3_credentials_format(&(struct s3_credentials){.access_key = "a", .secret_key = "b"})};
    const atomic_bool canceled = false;
    struct s3 *s = nullptr;
    struct status status = s3_open(&s, &config, &canceled, msg);
    status = status_is_ok(status) ? use(s, msg) : status;
    s3_close(s);
    mem_free(config.credentials_text);

    assert_int_equal(shutdown(listener, SHUT_RDWR), 0);
    assert_int_equal(pthread_join(thread, nullptr), 0);
    assert_string_equal(b.methods, methods);
    return status.code;
}

static enum status_code probe(int get_status, struct errmsg *msg)
{
    return run((struct bucket){.get_status = get_status, .faults = ""}, s3_probe, "PUT GET DELETE ",
               msg);
}

static void each_kind_of_request_to_a_busy_bucket_is_repeated(void **)
{
    const struct bucket b = {.get_status = 200, .faults = "b-b-b"};
    assert_int_equal(run(b, s3_probe, "PUT PUT GET GET DELETE DELETE ", nullptr), STATUS_OK);
    assert_int_equal(probe(501, nullptr), STATUS_UNAVAILABLE);
}

static struct status download(struct s3 *s, struct errmsg *msg)
{
    struct buffer got = {};
    const struct status status = s3_get(s, "name", 0, backup_sink_buffer(&got), msg);
    assert_true(
        bytes_equal(bytes_of(got.data, got.size), bytes_of("body", status_is_ok(status) ? 4 : 2)));
    buffer_close(&got);
    return status;
}

static void a_repeated_download_passes_each_byte_once(void **)
{
    struct bucket b = {.get_status = 200, .faults = "cb"};
    assert_int_equal(run(b, download, "GET GET GET ", nullptr), STATUS_OK);
    b.faults = "ccc";
    assert_int_equal(run(b, download, "GET GET GET ", nullptr), STATUS_UNAVAILABLE);
}

static void a_bucket_that_cannot_be_read_is_refused(void **)
{
    struct errmsg msg = {.text = ""};
    assert_int_equal(probe(200, &msg), STATUS_OK);
    assert_int_equal(probe(403, &msg), STATUS_DENIED);
    assert_non_null(strstr(msg.text, "GET .skep-write-test: the bucket returned HTTP 403"));
}

static void an_object_that_another_probe_has_deleted_is_no_failure(void **)
{
    struct errmsg msg = {.text = ""};
    assert_int_equal(probe(404, &msg), STATUS_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_of_request_to_a_busy_bucket_is_repeated),
        cmocka_unit_test(a_repeated_download_passes_each_byte_once),
        cmocka_unit_test(a_bucket_that_cannot_be_read_is_refused),
        cmocka_unit_test(an_object_that_another_probe_has_deleted_is_no_failure),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
