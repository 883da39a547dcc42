/* The user data of a new machine. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/cloud_init.h"
#include "cli/common/programs.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define KEY "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nmDME\n-----END PGP PUBLIC KEY BLOCK-----\n"

static const struct cloud_init good = {.token = "skep-join-v1.a_b",
                                       .apt_url = "https://apt.example.com/skep",
                                       .apt_key = KEY,
                                       .build = "0.1.0+2"};

static bool script_has(const struct cloud_init *c, const char *text)
{
    struct buffer b = {};
    assert_int_equal(cloud_init_format(c, &b, nullptr).code, STATUS_OK);
    assert_int_equal(strlen((const char *)b.data), b.size);
    const bool has = strstr((const char *)b.data, text) != nullptr;
    buffer_close(&b);
    return has;
}

static void the_script_installs_the_build_from_the_signed_repository(void **)
{
    assert_true(script_has(&(struct cloud_init){.token = "t", .allow_faults = "net.cut"},
                           "--allow-faults net.cut' >"));
    assert_true(script_has(&good, program_build_tools));
    assert_true(script_has(&good, "missing\nSKEP_END\nmkdir -p /etc/skep\n")); /* before the join */
    assert_false(script_has(&good, "--allow-faults"));
    assert_true(script_has(&good, "<<'SKEP_END'\n" KEY "SKEP_END\n"));
    assert_true(script_has(
        &good, "'deb [signed-by=/etc/apt/keyrings/skep.asc] https://apt.example.com/skep ./'"));
    assert_true(script_has(&good, " skep=0.1.0+2 skep-agent=0.1.0+2;"));
}

static void without_a_repository_the_script_only_joins(void **)
{
    const struct cloud_init plain = {.token = good.token, .build = good.build};
    assert_false(script_has(&plain, "apt"));
    assert_true(script_has(&plain, "install -m 0600 /dev/null /etc/skep/join.token.new\n"
                                   "echo 'skep-join-v1.a_b' > /etc/skep/join.token.new\n"));
    assert_true(script_has(&plain, "systemctl start --no-block skep-join.service\n"));
}

static void a_machine_takes_the_archive_of_its_architecture(void **)
{
    const struct cloud_init directory = {
        .token = good.token, .build = good.build, .archive_url = "https://example.com/"};
    assert_true(script_has(
        &directory, "url='https://example.com/skep-0.1.0%2B2-linux-'\"$(uname -m)\"'.tar.gz'\n"));
}

static void what_the_shell_would_interpret_is_refused(void **)
{
    struct cloud_init bad[] = {good, good, good, good, good, good, good};
    bad[0].token = "a'b";
    bad[1].apt_url = "https://example.com/a b";
    bad[2].apt_url = "https://example.com/'";
    bad[3].apt_url = "example.com";
    bad[4].apt_key = KEY "SKEP_END\n";
    bad[5].apt_key = nullptr;
    bad[6].build = "1;2";
    for (size_t i = 0; i < countof(bad); i++) {
        struct buffer b = {};
        assert_int_equal(cloud_init_format(&bad[i], &b, nullptr).code, STATUS_INVALID);
        assert_int_equal(b.size, 0);
    }
}

/* expected NULL: the file is refused. */
static void expect_key(const char *content, const char *expected)
{
    char path[] = "/tmp/skep-key-XXXXXX";
    const int fd = mkstemp(path);
    assert_int_equal(write(fd, content, strlen(content)), strlen(content));
    assert_int_equal(close(fd), 0);
    struct buffer b = {};
    const struct status s = cloud_init_key_read(path, &b, nullptr);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(s.code, expected != nullptr ? STATUS_OK : STATUS_INVALID);
    if (expected != nullptr) {
        assert_string_equal((const char *)b.data, expected);
    }
    buffer_close(&b);
}

static void only_a_public_key_is_read(void **)
{
    expect_key(KEY, KEY);
    expect_key("\x98\x33\x04", KEY);
    expect_key("\x94\x58\x04", nullptr);
    expect_key(KEY "-----BEGIN PGP PRIVATE KEY BLOCK-----\n", nullptr);
    expect_key("", nullptr);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_script_installs_the_build_from_the_signed_repository),
        cmocka_unit_test(without_a_repository_the_script_only_joins),
        cmocka_unit_test(a_machine_takes_the_archive_of_its_architecture),
        cmocka_unit_test(what_the_shell_would_interpret_is_refused),
        cmocka_unit_test(only_a_public_key_is_read),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
