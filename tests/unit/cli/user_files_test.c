/* What the CLI says about files as people save them, and which changes skep run --watch notices. */
#include "cli/common/payload_lines.h"
#include "cli/common/secret_text.h"
#include "cli/deploy/deploy_warnings.h"
#include "cli/deploy/source_stamp.h"
#include "common/cleanup.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}

static char said[4096];

static FILE *listen_open(void)
{
    memset(said, 0, sizeof said);
    FILE *f = fmemopen(said, sizeof said - 1, "w");
    assert_non_null(f);
    return f;
}

/* An empty text means that nothing may be said. */
static void expect_said(FILE *f, const char *text)
{
    assert_int_equal(fclose(f), 0);
    if (text[0] == '\0' ? said[0] != '\0' : strstr(said, text) == nullptr) {
        fail_msg("\"%s\" lacks \"%s\"", said, text);
    }
}

static void additions_to_a_secret_are_named(void **)
{
    static const struct {
        struct bytes value;
        const char *says;
    } rows[] = {
        {BYTES("horse"), ""},
        {BYTES("a\nb\n"), ""},
        {BYTES("\x01\xff\0\x80"), ""},
        {BYTES("caf\xc3\xa9"), ""},
        {BYTES("horse\n"), "a newline"},
        {BYTES("KEY_2=horse\n"), ""},
        {BYTES("QQ==\n"), "a newline"},
        {BYTES("QUI=\n"), "a newline"},
        {BYTES("horse\n\n"), "2 newlines"},
        {BYTES("horse\r\n"), "carriage return"},
        {BYTES("a\r\nb"), "carriage return"},
        {BYTES("horse "), "ends with a space"},
        {BYTES("horse\t\n"), "ends with a space"},
        {BYTES(" horse"), "starts with a space"},
        {BYTES("\xef\xbb\xbfhorse"), "BOM"},
        {BYTES("\xff\xfeh\0o\0"), "UTF-16"},
        {BYTES("h\0o\0"), "UTF-16"},
        {BYTES("horse\xc2\xa0"), "no-break"},
        {BYTES("\"horse\"\n"), "quotes"},
        {BYTES("caf\xe9"), "not UTF-8"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        FILE *f = listen_open();
        secret_text_warn(f, rows[i].value);
        expect_said(f, rows[i].says);
        assert_null(strstr(said, "horse"));
    }
}

/* The input arrives byte by byte. Returns the payloads that were taken, each followed by |. */
static const char *payloads_of(const char *input, FILE *to)
{
    static char all[256];
    int fds[2];
    assert_int_equal(pipe2(fds, O_CLOEXEC), 0);
    struct payload_lines p = {.lines = {.fd = fds[0], .line_bytes_max = 100}};
    struct errmsg msg = {""};
    struct status failed = status_ok();
    struct bytes line;
    all[0] = '\0';
    for (enum lines_next next = LINES_LATER; next == LINES_LATER || next == LINES_LINE;) {
        next = payload_lines_take(&p, &line, &failed, &msg);
        if (next == LINES_LINE) {
            (void)snprintf(all + strlen(all), sizeof all - strlen(all), "%.*s|", (int)line.size,
                           (const char *)line.data);
        } else if (next == LINES_LATER) {
            assert_true(*input != '\0' ? write(fds[1], input++, 1) == 1
                                       : close(fd_steal(&fds[1])) == 0);
        }
    }
    (void)fputs(msg.text, to);
    payload_lines_warn(&p, to);
    lines_close(&p.lines);
    (void)close(fds[0]);
    if (fds[1] >= 0) {
        (void)close(fds[1]);
    }
    return all;
}

static void each_takes_one_payload_per_line_or_says_why_not(void **)
{
    static const char *const rows[][3] = {
        {"", "", ""},
        {"\xef\xbb\xbf[1,2]\r\n{\"a\":1}", "[1,2]|{\"a\":1}|", ""},
        {"a\nb\n\n \n", "a|b|| |", "line 3 and 1 more: a blank line"},
        {"[\n  {\n    \"a\": 1\n  }\n]\n", "", "JSON that spans several lines"},
        {"{\r\n\t\"a\": 1\r\n}", "", "JSON that spans several lines"},
        {"[{\"a\":1},\n{\"a\":2}]\n", "", "JSON that spans several lines"},
        {"[\n]\n", "[|]|", "line 1: looks like a part"},
        {"```\n#fff\n# note\n", "```|#fff|# note|", "line 1 and 1 more: a comment"},
        {"[{\"a\":\"\\\"}]\"},\n{}]\n", "", "JSON that spans several lines"},
        {"[info] a,\n[info] b\n", "[info] a,|[info] b|", "line 1: looks like a part"},
        {"a\rb\r", "", "CR alone"},
        {"a\rb\n", "a\rb|", "line 1: a carriage return"},
        {"a\ncaf\xe9\n", "a|caf\xe9|", "line 2: not UTF-8"},
        {"a\n\xef\xbb\xbfz\n", "a|\xef\xbb\xbfz|",
         "line 2: a carriage return, Ctrl-Z or byte-order mark"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        FILE *f = listen_open();
        assert_string_equal(payloads_of(rows[i][0], f), rows[i][1]);
        expect_said(f, rows[i][2]);
    }
}

static void expect_warning(const struct folder *f, const char *text)
{
    struct package_list list;
    const struct function_spec spec = {.runtime = "c"};
    assert_true(status_is_ok(package_list_open(&list, f->path, nullptr, nullptr)));
    FILE *to = listen_open();
    struct buffer told = {};
    deploy_warnings_print(to, &spec, &list, &told);
    deploy_warnings_of_credentials(to, &list, &told);
    buffer_close(&told);
    package_list_close(&list);
    expect_said(to, text);
}

static void a_deploy_under_gvisor_names_the_volumes_without_locks(void **)
{
    struct volume_use volumes[] = {
        {.path = "/read", .shared = "a"},
        {.path = "/cache", .cache = "b"},
        {.path = "/shared", .shared = "c", .write = true},
        {.path = "/host", .directory = "d", .write = true},
    };
    static const struct {
        const char *isolation;
        size_t count;
        const char *says;
    } rows[] = {{"gvisor", 4, "file locks in /cache, /shared, /host do not"},
                {"gvisor", 1, ""},
                {"cell", 4, ""}};
    for (size_t i = 0; i < countof(rows); i++) {
        const struct function_spec spec = {.runtime = "c",
                                           .isolation = rows[i].isolation,
                                           .volumes = volumes,
                                           .volumes_count = rows[i].count};
        FILE *to = listen_open();
        deploy_warnings_of_function(to, &spec, &(struct package_list){});
        expect_said(to, rows[i].says);
    }
}

static void a_deploy_names_the_credentials_that_it_leaves_out(void **)
{
    struct folder f;
    folder_open(&f);
    text_put(&f, ".env.example", "A=");
    text_put(&f, "ca.pem", "-----BEGIN CERTIFICATE-----\n");
    expect_warning(&f, "");
    folder_put(&f, "tls");
    text_put(&f, ".env", "A=1");
    text_put(&f, "tls/own.pem", "-----BEGIN PRIVATE KEY-----\n");
    expect_warning(&f, ".env, tls/own.pem may hold credentials, and are left out");
    text_put(&f, ".skepignore", "tls/\n!*nv\n");
    expect_warning(&f, "add the line !.env to .skepignore");
    text_put(&f, ".skepignore", "tls/\n!.env\n");
    expect_warning(&f, "");
    link_put(&f, "keys", "tls/");
    expect_warning(&f, "keys is a symbolic link to tls, which is left out");
    folder_close(&f);
}

static void a_deploy_says_that_a_rate_limits_no_web_request(void **)
{
    for (unsigned web = 0; web <= 1; web++) {
        const struct function_spec spec = {.runtime = "c", .web = web != 0, .rate_milli = 1000};
        FILE *to = listen_open();
        deploy_warnings_of_function(to, &spec, &(struct package_list){});
        expect_said(to, web != 0 ? "limits no web request" : "");
    }
}

static void watch_sees_uploaded_files_the_manifest_and_the_payload(void **)
{
    struct folder f;
    const struct source_scope unknown = {};
    char payload[PATH_BYTES], log[PATH_BYTES];
    folder_open(&f);
    folder_put(&f, "lib");
    text_put(&f, ".skepignore", "*.json\nskep.yaml\n");
    (void)folder_path(&f, "in.json", payload);
    static const char *const seen[] = {"lib/a.py", "skep.yaml", "in.json", "log"};
    uint64_t stamp = source_stamp(f.path, &unknown, payload);
    for (size_t i = 0; i < 2 * countof(seen); i++) {
        uint64_t before = stamp;
        text_put(&f, seen[i / 2], i % 2 == 0 ? "a" : "longer");
        stamp = source_stamp(f.path, &unknown, payload);
        assert_int_not_equal(stamp, before);
    }
    folder_put(&f, ".git");
    folder_put(&f, "lib/__pycache__");
    text_put(&f, "lib/out.json", "x");
    assert_int_equal(source_stamp(f.path, &unknown, payload), stamp);

    int saved = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    int own = open(folder_path(&f, "log", log), O_WRONLY | O_APPEND | O_CLOEXEC);
    assert_int_equal(dup2(own, STDOUT_FILENO), STDOUT_FILENO);
    stamp = source_stamp(f.path, &unknown, payload);
    bool same = write(own, "result", 6) == 6 && source_stamp(f.path, &unknown, payload) == stamp;
    assert_int_equal(dup2(saved, STDOUT_FILENO), STDOUT_FILENO);
    assert_true(same);
    (void)close(own);
    (void)close(saved);
    folder_close(&f);
}

static void watch_sees_only_what_a_dockerfile_reads(void **)
{
    struct folder f;
    folder_open(&f);
    folder_put(&f, "src");
    folder_put(&f, "src/node_modules");
    folder_put(&f, "unread");
    text_put(&f, "skep.yaml", "name: f\nimage: ./Dockerfile\nweb: {}\n");
    text_put(&f, "Dockerfile", "FROM scratch\nCOPY src /\n");
    text_put(&f, ".dockerignore", "**/node_modules\n");
    struct cli cli = {};
    struct deployment d;
    int code;
    assert_true(deployment_open(&d, &cli, f.path, (struct deployment_choice){}, &code));
    d.context_reads = json_pack("[s]", "src");
    struct source_scope scope;
    source_scope_take(&scope, &d);
    deployment_close(&d);

    uint64_t stamp = source_stamp(f.path, &scope, nullptr);
    char path[PATH_BYTES];
    assert_int_equal(mknod(folder_path(&f, "src/socket", path), S_IFSOCK | 0600, 0), 0);
    text_put(&f, "src/node_modules/a.js", "x");
    text_put(&f, "unread/a.js", "x");
    assert_int_equal(source_stamp(f.path, &scope, nullptr), stamp);
    static const char *const seen[] = {"src/a.js", "Dockerfile", ".dockerignore"};
    for (size_t i = 0; i < countof(seen); i++) {
        const uint64_t before = stamp;
        text_put(&f, seen[i], "edited");
        stamp = source_stamp(f.path, &scope, nullptr);
        assert_int_not_equal(stamp, before);
    }
    source_scope_close(&scope);
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(additions_to_a_secret_are_named),
        cmocka_unit_test(watch_sees_only_what_a_dockerfile_reads),
        cmocka_unit_test(each_takes_one_payload_per_line_or_says_why_not),
        cmocka_unit_test(a_deploy_under_gvisor_names_the_volumes_without_locks),
        cmocka_unit_test(a_deploy_names_the_credentials_that_it_leaves_out),
        cmocka_unit_test(a_deploy_says_that_a_rate_limits_no_web_request),
        cmocka_unit_test(watch_sees_uploaded_files_the_manifest_and_the_payload),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
