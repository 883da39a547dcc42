#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include "common/mem.h"
#include "tests/unit/pki/pki_fixture.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

static char folder[] = "/tmp/pki-test-XXXXXX";
static char file[sizeof folder + 8];

static int setup(void **)
{
    if (mkdtemp(folder) == nullptr) {
        return -1;
    }
    (void)snprintf(file, sizeof file, "%s/file", folder);
    return 0;
}

static int remove_file(void **)
{
    (void)unlink(file);
    return 0;
}

static int teardown(void **)
{
    return rmdir(folder); /* fails when a test left a file behind */
}

static unsigned mode_of(const char *path)
{
    struct stat st;
    assert_int_equal(stat(path, &st), 0);
    return st.st_mode & 07777;
}

static void put_file(const void *data, size_t size, mode_t mode)
{
    FILE *f = fopen(file, "we");
    assert_non_null(f);
    assert_int_equal(fwrite(data, 1, size, f), size);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(chmod(file, mode), 0);
}

static void written_text_is_read_back(void **)
{
    struct errmsg msg = {""};
    char *text = nullptr;
    assert_ok(pki_write(file, true, "first", &msg), &msg);
    assert_ok(pki_write(file, true, "second", &msg), &msg);
    assert_ok(pki_read(file, true, &text, &msg), &msg);
    assert_string_equal(text, "second");
    pki_key_free(text);
}

/* Whatever the umask and the file before it. */
static void modes_are_0600_for_secrets_and_0644_otherwise(void **)
{
    struct errmsg msg = {""};
    mode_t before = umask(0);
    put_file("x", 1, 0666);
    assert_ok(pki_write(file, true, "secret", &msg), &msg);
    assert_int_equal(mode_of(file), 0600);
    umask(0077);
    assert_ok(pki_write(file, false, "public", &msg), &msg);
    assert_int_equal(mode_of(file), 0644);
    umask(before);
}

static void secret_open_to_others_is_refused(void **)
{
    static const mode_t modes[] = {0640, 0604, 0620, 0601, 0644};
    for (size_t i = 0; i < countof(modes); i++) {
        put_file("key", 3, modes[i]);
        struct errmsg msg = {""};
        char *text = nullptr;
        assert_fails(pki_read(file, true, &text, &msg), STATUS_DENIED, &msg, "run 'chmod 600 ");
        assert_null(text);
        assert_ok(pki_read(file, false, &text, &msg), &msg);
        mem_free(text);
    }
}

static void missing_file_and_folder_are_not_found(void **)
{
    struct errmsg msg = {""};
    char *text = nullptr;
    assert_fails(pki_read(file, false, &text, &msg), STATUS_NOT_FOUND, &msg, file);
    assert_int_equal(pki_write("/nonexistent/x/y", false, "x", &msg).code, STATUS_NOT_FOUND);
}

static void what_is_no_file_is_refused(void **)
{
    struct errmsg msg = {""};
    char *text = nullptr;
    assert_fails(pki_read(folder, false, &text, &msg), STATUS_INVALID, &msg, "not a file");
    assert_int_equal(mkfifo(file, 0600), 0);
    assert_fails(pki_read(file, true, &text, &msg), STATUS_INVALID, &msg, "not a file");
}

static void text_with_nul_is_refused(void **)
{
    put_file("a\0b", 3, 0600);
    struct errmsg msg = {""};
    char *text = nullptr;
    assert_fails(pki_read(file, true, &text, &msg), STATUS_INVALID, &msg, "not a PEM text");
}

static void size_limit_at_its_boundary(void **)
{
    char *big = calloc(1, PKI_PEM_BYTES_MAX + 2);
    assert_non_null(big);
    struct errmsg msg = {""};
    char *text = nullptr;
    memset(big, 'a', PKI_PEM_BYTES_MAX);
    assert_ok(pki_write(file, false, big, &msg), &msg);
    assert_ok(pki_read(file, false, &text, &msg), &msg);
    assert_string_equal(text, big);
    mem_free(text);
    text = nullptr;
    big[PKI_PEM_BYTES_MAX] = 'a';
    assert_fails(pki_write(file, false, big, &msg), STATUS_LIMIT, &msg, "over 16384 bytes");
    put_file(big, PKI_PEM_BYTES_MAX + 1, 0600);
    assert_fails(pki_read(file, false, &text, &msg), STATUS_LIMIT, &msg, "over 16384 bytes");
    assert_null(text);
    free(big);
}

static void path_too_long_is_refused(void **)
{
    char path[PATH_MAX + 10];
    memset(path, 'a', sizeof path);
    path[sizeof path - 1] = '\0';
    struct errmsg msg = {""};
    assert_int_equal(pki_write(path, false, "x", &msg).code, STATUS_INVALID);
}

/* A folder in the way makes the rename fail; teardown sees that no temporary file stayed. */
static void failed_write_leaves_nothing_behind(void **)
{
    assert_int_equal(mkdir(file, 0700), 0);
    struct errmsg msg = {""};
    assert_false(status_is_ok(pki_write(file, false, "x", &msg)));
    assert_int_equal(rmdir(file), 0);
    DIR *d = opendir(folder);
    assert_non_null(d);
    for (struct dirent *e = readdir(d); e != nullptr; e = readdir(d)) {
        assert_true(e->d_name[0] == '.');
    }
    (void)closedir(d);
}

static void out_of_memory_is_reported(void **)
{
    put_file("x", 1, 0600);
    struct errmsg msg = {""};
    char *text = nullptr;
    mem_fault(0, 1);
    struct status s = pki_read(file, true, &text, &msg);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(s.code, STATUS_NOMEM);
    assert_null(text);
}

/* ---- Pairs ---- */

struct pair_paths {
    char cert[sizeof folder + 16], key[sizeof folder + 16], new_key[sizeof folder + 16];
};

static struct pair_paths pair_paths(void)
{
    struct pair_paths p;
    (void)snprintf(p.cert, sizeof p.cert, "%s/cert", folder);
    (void)snprintf(p.key, sizeof p.key, "%s/key", folder);
    (void)snprintf(p.new_key, sizeof p.new_key, "%s/key.new", folder);
    return p;
}

static int remove_pair(void **)
{
    const struct pair_paths p = pair_paths();
    (void)unlink(p.cert);
    (void)unlink(p.key);
    (void)unlink(p.new_key);
    return 0;
}

static void assert_pair_reads(const struct pair_paths *paths, const struct pair *ca,
                              const struct pair *expected)
{
    struct errmsg msg = {""};
    struct pki_pair got = {.cert_path = paths->cert, .key_path = paths->key};
    assert_ok(pki_pair_read(&got, ca->cert, NOW_S, &msg), &msg);
    assert_string_equal(got.cert_pem, expected->cert);
    assert_string_equal(got.key_pem, expected->key);
    pki_pair_close(&got);
}

/* Whoever replaces a pair may end between any two of its three steps. */
static void one_pair_fits_wherever_a_replacement_ends(void **)
{
    const struct pair_paths paths = pair_paths();
    struct errmsg msg = {""};
    struct pair ca = pair_ca();
    struct pair first = pair_sign(&ca, ROLE_AGENT, "n1", NOW_S, DAY_S);
    struct pair second = pair_sign(&ca, ROLE_AGENT, "n1", NOW_S, DAY_S);
    const struct pki_pair whole = {.cert_path = paths.cert,
                                   .key_path = paths.key,
                                   .cert_pem = first.cert,
                                   .key_pem = first.key};
    assert_ok(pki_pair_write(&whole, &msg), &msg);
    assert_int_equal(mode_of(paths.key), 0600);
    assert_pair_reads(&paths, &ca, &first);
    assert_ok(pki_write(paths.new_key, true, second.key, &msg), &msg);
    assert_pair_reads(&paths, &ca, &first);
    assert_ok(pki_write(paths.cert, false, second.cert, &msg), &msg);
    assert_pair_reads(&paths, &ca, &second);
    assert_int_not_equal(access(paths.new_key, F_OK), 0);
    assert_pair_reads(&paths, &ca, &second);
    pair_free(&first);
    pair_free(&second);
    pair_free(&ca);
}

static void a_key_of_another_certificate_is_refused(void **)
{
    const struct pair_paths paths = pair_paths();
    struct errmsg msg = {""};
    struct pair ca = pair_ca();
    struct pair first = pair_sign(&ca, ROLE_AGENT, "n1", NOW_S, DAY_S);
    struct pair second = pair_sign(&ca, ROLE_AGENT, "n1", NOW_S, DAY_S);
    struct pki_pair mixed = {.cert_path = paths.cert,
                             .key_path = paths.key,
                             .cert_pem = first.cert,
                             .key_pem = second.key};
    assert_ok(pki_pair_write(&mixed, &msg), &msg);
    assert_int_equal(pki_pair_read(&mixed, ca.cert, NOW_S, &msg).code, STATUS_INVALID);
    assert_ptr_equal(mixed.cert_pem, first.cert); /* unchanged */
    pair_free(&first);
    pair_free(&second);
    pair_free(&ca);
}

/* Of another cluster: no certificate of before is worth anything under the new authority. */
static void an_identity_holds_until_the_next_one_is_whole(void **)
{
    const struct pair_paths paths = pair_paths();
    static char long_text[PKI_PEM_BYTES_MAX + 2];
    struct errmsg msg = {""};
    struct pair cas[2] = {pair_ca(), pair_ca()};
    struct pair first = pair_sign(&cas[0], ROLE_AGENT, "n1", NOW_S, DAY_S);
    struct pair second = pair_sign(&cas[1], ROLE_AGENT, "n1", NOW_S, DAY_S);
    struct pki_pair p = {.cert_path = paths.cert,
                         .key_path = paths.key,
                         .cert_pem = first.cert,
                         .key_pem = first.key};
    assert_ok(pki_identity_write(&p, file, cas[0].cert, &msg), &msg);
    memset(long_text, 'x', sizeof long_text - 1);
    p.cert_pem = long_text;
    p.key_pem = second.key;
    assert_int_equal(pki_identity_write(&p, file, cas[1].cert, &msg).code, STATUS_LIMIT);
    struct pair on_disk = {};
    assert_ok(pki_read(file, false, &on_disk.cert, &msg), &msg);
    assert_pair_reads(&paths, &on_disk, &first);
    pair_free(&on_disk);
    p.cert_pem = second.cert;
    assert_ok(pki_identity_write(&p, file, cas[1].cert, &msg), &msg);
    assert_ok(pki_read(file, false, &on_disk.cert, &msg), &msg);
    assert_string_equal(on_disk.cert, cas[1].cert);
    assert_pair_reads(&paths, &on_disk, &second);
    pair_free(&on_disk);
    pair_free(&first);
    pair_free(&second);
    pair_free(&cas[0]);
    pair_free(&cas[1]);
}

static int remove_identity(void **state)
{
    (void)unlink(file);
    return remove_pair(state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(written_text_is_read_back, remove_file),
        cmocka_unit_test_teardown(modes_are_0600_for_secrets_and_0644_otherwise, remove_file),
        cmocka_unit_test_teardown(secret_open_to_others_is_refused, remove_file),
        cmocka_unit_test(missing_file_and_folder_are_not_found),
        cmocka_unit_test_teardown(what_is_no_file_is_refused, remove_file),
        cmocka_unit_test_teardown(text_with_nul_is_refused, remove_file),
        cmocka_unit_test_teardown(size_limit_at_its_boundary, remove_file),
        cmocka_unit_test(path_too_long_is_refused),
        cmocka_unit_test_teardown(failed_write_leaves_nothing_behind, remove_file),
        cmocka_unit_test_teardown(out_of_memory_is_reported, remove_file),
        cmocka_unit_test_teardown(one_pair_fits_wherever_a_replacement_ends, remove_pair),
        cmocka_unit_test_teardown(a_key_of_another_certificate_is_refused, remove_pair),
        cmocka_unit_test_teardown(an_identity_holds_until_the_next_one_is_whole, remove_identity),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
