/* The parsers for a bucket's listing and for its credentials. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/backup/s3.h"
#include "scheduler/backup/target.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const struct name cluster = {"prod"};

/* ---- S3's list ---- */

static struct status entry_add(void *list, const char *name, uint64_t bytes)
{
    struct target_entry e;
    const bool ours = target_name_parse(&cluster, name, strlen(name), &e);
    e.bytes = bytes;
    return ours ? target_list_add(list, &e) : status_ok();
}

static struct status parse(const char *text, struct target_list *out, char *token)
{
    return s3_list_parse(bytes_of(text, strlen(text)), "skep/",
                         (struct target_visitor){out, entry_add}, token, nullptr);
}

static void a_bucket_s_list_is_read(void **)
{
    static const char text[] =
        "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"x\"><Name>b</Name>"
        "<IsTruncated>false</IsTruncated>"
        "<Contents><Key>skep/prod-20270131T083005Z-7.skepbackup</Key><Size>123</Size></Contents>"
        "<Contents><Key>skep/other</Key><Size>1</Size></Contents>"
        "<Contents><Key>prod-20270131T083005Z-8.skepbackup</Key><Size>1</Size></Contents>"
        "<Contents><Size>5</Size><Key>skep/prod-20270131T083006Z-9.skepbackup</Key></Contents>"
        "</ListBucketResult>";
    struct target_list list = {.count = 0};
    char token[S3_TOKEN_BYTES_MAX];
    assert_int_equal(parse(text, &list, token).code, STATUS_OK);
    assert_int_equal(list.count, 2);
    assert_int_equal(list.items[0].bytes, 123);
    assert_int_equal(list.items[1].index, 9);
    assert_string_equal(token, "");
    target_list_close(&list);
}

static void a_truncated_list_names_its_next_page(void **)
{
    struct target_list list = {.count = 0};
    char token[S3_TOKEN_BYTES_MAX];
    assert_int_equal(parse("<ListBucketResult><IsTruncated>true</IsTruncated>"
                           "<NextContinuationToken>abc=</NextContinuationToken>",
                           &list, token)
                         .code,
                     STATUS_OK);
    assert_string_equal(token, "abc=");
    assert_int_equal(parse("<ListBucketResult><IsTruncated>true</IsTruncated>", &list, token).code,
                     STATUS_CORRUPT);
    assert_int_equal(parse("<html>no</html>", &list, token).code, STATUS_CORRUPT);
}

/* ---- Credentials ---- */

static struct status credentials(const char *text, struct s3_credentials *out)
{
    return s3_credentials_parse("f", text, strlen(text), out, nullptr);
}

static void credentials_are_read_as_aws_writes_them(void **)
{
    struct s3_credentials c;
    assert_int_equal(credentials("# ours\n[default]\n aws_access_key_id = AKIA1 \r\n"
                                 "aws_secret_access_key=a/b+c=\nregion = x\n[other]\n"
                                 "aws_access_key_id = AKIA2\n",
                                 &c)
                         .code,
                     STATUS_OK);
    assert_string_equal(c.access_key, "AKIA1");
    assert_string_equal(c.secret_key, "a/b+c=");
    assert_string_equal(c.session_token, "");
}

static void a_session_token_may_be_long(void **)
{
    struct s3_credentials c;
    struct errmsg msg;
    struct buffer text = {};
    for (int size = S3_SESSION_BYTES_MAX; size <= S3_SESSION_BYTES_MAX + 1; size++) {
        text.size = 0;
        assert_int_equal(buffer_printf(&text,
                                       "aws_access_key_id = a\naws_secret_access_key = b\n"
                                       "aws_session_token = %0*d\n",
                                       size, 0)
                             .code,
                         STATUS_OK);
        bool fits = size == S3_SESSION_BYTES_MAX;
        assert_int_equal(
            s3_credentials_parse("f", (const char *)text.data, text.size, &c, &msg).code,
            fits ? STATUS_OK : STATUS_LIMIT);
    }
    assert_int_equal(strlen(c.session_token), S3_SESSION_BYTES_MAX);
    assert_non_null(strstr(msg.text, "f: aws_session_token has 16385 bytes"));
    buffer_close(&text);
}

static void half_credentials_are_refused(void **)
{
    struct s3_credentials c;
    assert_int_equal(credentials("aws_access_key_id = AKIA1\n", &c).code, STATUS_INVALID);
    assert_int_equal(credentials("", &c).code, STATUS_INVALID);
}

static void credentials_that_others_may_read_are_refused(void **)
{
    struct s3_credentials c;
    char path[] = "/tmp/skep-credentials.XXXXXX";
    int fd = mkostemp(path, O_CLOEXEC);
    static const char text[] = "aws_access_key_id = a\naws_secret_access_key = b\n";
    assert_int_equal(write(fd, text, sizeof text - 1), sizeof text - 1);
    assert_int_equal(s3_credentials_read(path, &c, nullptr).code, STATUS_OK);
    assert_int_equal(fchmod(fd, 0644), 0);
    assert_int_equal(s3_credentials_read(path, &c, nullptr).code, STATUS_DENIED);
    (void)close(fd);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(s3_credentials_read(path, &c, nullptr).code, STATUS_NOT_FOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_bucket_s_list_is_read),
        cmocka_unit_test(a_truncated_list_names_its_next_page),
        cmocka_unit_test(credentials_are_read_as_aws_writes_them),
        cmocka_unit_test(a_session_token_may_be_long),
        cmocka_unit_test(half_credentials_are_refused),
        cmocka_unit_test(credentials_that_others_may_read_are_refused),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
