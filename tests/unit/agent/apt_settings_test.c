/* What builders learn of the node's apt. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/apt_settings.h"
#include "common/file.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* An entry without a text is a directory. */
static const struct {
    const char *path, *text;
} entries[] = {
    {"apt.conf.d", nullptr},
    {"apt.conf.d/proxy", "Acquire::http::Proxy \"http://127.0.0.1:3142\";\n"
                         "// Acquire::http::Proxy \"http://127.0.0.1:1\";\n"},
    {"sources.list",
     "# deb http://127.0.0.1:1/debian bookworm main\n"
     "deb http://user:secret@127.0.0.1:2/debian bookworm main\n"
     "deb [arch=amd64] https://127.0.0.1:8443/debian-security bookworm-security main\n"
     "deb https://127.0.0.1:3/TOKEN/debian/ bookworm main\n"
     "deb https://127.0.0.1:3/TOKEN/debian/12 bookworm main\n"},
    {"sources.list.d", nullptr},
    {"sources.list.d/debian.sources", "Types: deb\nURIs: http://127.0.0.1/debian\n"},
    {"sources.list.d/vendor.list", "deb https://127.0.0.1:3/TOKEN/debian bookworm main\n"},
};
enum { ENTRIES = countof(entries) };

static void logins_comments_and_other_vendors_are_left_out(void **)
{
    char path[] = "/tmp/skep-apt.XXXXXX";
    struct apt_settings s;
    assert_non_null(mkdtemp(path));
    const int folder = open(path, O_PATH | O_CLOEXEC);
    for (size_t i = 0; i < ENTRIES; i++) {
        const char *text = entries[i].text;
        assert_true(text == nullptr ? mkdirat(folder, entries[i].path, 0700) == 0
                                    : file_write_path(folder, entries[i].path, O_CREAT, 0600,
                                                      bytes_of(text, strlen(text))));
    }
    apt_settings_read(path, &s);
    for (size_t i = ENTRIES; i-- > 0;) {
        assert_int_equal(
            unlinkat(folder, entries[i].path, entries[i].text == nullptr ? AT_REMOVEDIR : 0), 0);
    }
    assert_int_equal(close(folder), 0);
    assert_int_equal(rmdir(path), 0);
    assert_string_equal(s.mirrors,
                        "http://127.0.0.1/debian https://127.0.0.1:8443/debian-security ");
    assert_string_equal(s.proxy, "http://127.0.0.1:3142");
    apt_settings_read(path, &s);
    assert_string_equal(s.mirrors, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(logins_comments_and_other_vendors_are_left_out),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
