/* The manifest key that an error names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/remedy.h"

#include <string.h>

static const char *advice(const char *text, unsigned facts)
{
    const char *found = remedy_find(bytes_of(text, strlen(text)), facts);
    return found != nullptr ? found : "";
}

static void errors_of_several_runtimes_name_their_keys(void **)
{
    static const struct {
        const char *text, *key;
        unsigned facts;
    } rows[] = {
        {"gaierror: [Errno -3] Temporary failure in name resolution", "network.egress",
         REMEDY_NO_EGRESS},
        {"Error: getaddrinfo EAI_AGAIN db", "network.egress", REMEDY_NO_EGRESS},
        {"Failed to resolve 'huggingface.co'", "packages.models", REMEDY_NO_EGRESS},
        {"write /tmp/a: no space left on device", "resources.tmp", 0},
        {"No space left on device: '/dev/shm/a'", "resources.memory", 0},
        {"unable to write to file </torch_7_1_0>: No space left on device", "memory limit", 0},
        {"OSError: [Errno 28] No space left on device", "for /dev/shm, raise resources.memory", 0},
        {"No space left on device", "volume", REMEDY_HAS_VOLUMES},
        {"sh: 1: /tmp/a: Permission denied", "resources.tmp_exec", REMEDY_TMP_NOEXEC},
        {"mkdir() failed (30: Read-only file system)", "writable root", REMEDY_ROOT_FELL_BACK},
        {"OSError: /cache/a.so: failed to map segment from shared object", "exec: yes",
         REMEDY_HAS_VOLUMES},
        {"cannot run python: Permission denied", "root: writable", REMEDY_READ_ONLY_IMAGE},
        {"Read-only file system: '/workspace'", "root: writable", REMEDY_READ_ONLY_IMAGE},
        {"Read-only file system: '/opt/models/datasets--a--b'", "HF_HUB_OFFLINE", 0},
        {"The NVIDIA driver on your system is too old", "older CUDA", 0},
        {"Error 804: forward compatibility was attempted on non supported HW", "LD_LIBRARY_PATH",
         0},
        {"sudo: effective uid is not 0, is sudo installed setuid root?", "USER root", 0},
        {"s6-overlay-suexec: fatal: can only run as pid 1", "process 1", 0},
        {"uv_interface_addresses returned Unknown system error 97", "network.interfaces",
         REMEDY_NO_INTERFACES},
        {"RuntimeError: can't start new thread", "resources.processes", 0},
        {"OutOfMemoryError: unable to create native thread", "resources.processes", 0},
        {"OutOfMemoryError: CUDA out of memory", "resources.gpu.memory", 0},
        {"RuntimeError: Found no NVIDIA driver", "resources.gpu", REMEDY_NO_GPU},
        {"ImportError: cannot import name 'A' from 'b' (/usr/lib64/python3.12/site-packages/b.py)",
         "packages.isolated", REMEDY_MIXED_PACKAGES},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_non_null(strstr(advice(rows[i].text, rows[i].facts), rows[i].key));
        assert_true(rows[i].facts == 0 || strstr(advice(rows[i].text, 0), rows[i].key) == nullptr);
    }
    assert_string_equal(advice("KeyError: 'name'", ~0U), "");
}

static void advice_ends_the_first_line_once(void **)
{
    char text[REMEDY_END_BYTES] = "full\n  main.py:3";
    remedy_add(text, sizeof text, "raise it");
    remedy_add(text, sizeof text, "raise it");
    assert_string_equal(text, "full; raise it\n  main.py:3");
}

static void a_long_message_is_cut_between_characters(void **)
{
    char text[REMEDY_END_BYTES] = "";
    for (size_t i = 0; i < sizeof text - 2; i++) {
        text[i] = "\xc3\xa4"[i % 2];
    }
    remedy_add(text, sizeof text, "raise it");
    assert_string_equal(text + sizeof text - 14, "\xc3\xa4; raise it");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(errors_of_several_runtimes_name_their_keys),
        cmocka_unit_test(advice_ends_the_first_line_once),
        cmocka_unit_test(a_long_message_is_cut_between_characters),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
