/* What of a node a snapshot depends on. */
#include "agent/snapshot/store/node.h"
#include "common/architecture.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

enum { PACKAGED_S = 1700000000 };

/* A root with one library, as a package of that size brings it, whenever it was installed. */
static void root_put(const struct folder *f, const char *root, size_t size, time_t packaged_s)
{
    char libraries[64];
    (void)snprintf(libraries, sizeof libraries, "/usr/lib/%s", architecture_own()->libraries);
    const char *const folders[] = {"", "/usr", "/usr/lib", libraries};
    char name[PATH_BYTES];
    char path[PATH_BYTES];
    const struct timespec times[] = {{.tv_sec = packaged_s}, {.tv_sec = packaged_s}};
    for (size_t i = 0; i < countof(folders); i++) {
        (void)snprintf(name, sizeof name, "%s%s", root, folders[i]);
        folder_put(f, name);
    }
    (void)snprintf(name, sizeof name, "%s%s/libc.so.6", root, folders[3]);
    file_put(f, name, "library", size, 0644);
    assert_int_equal(utimensat(AT_FDCWD, folder_path(f, name, path), times, 0), 0);
    (void)snprintf(name, sizeof name, "%s%s/notes-%s", root, folders[2], root);
    text_put(f, name, "no library");
}

static struct snapshot_key key_at(const struct folder *f, const char *root,
                                  const struct digest *image)
{
    static const struct digest revision = {{1}};
    char runners[PATH_BYTES];
    char path[PATH_BYTES];
    struct snapshot_key node;
    struct snapshot_key key;
    struct errmsg msg = {""};
    struct status s = snapshot_node_key(folder_path(f, "runners", runners),
                                        folder_path(f, root, path), &node, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    snapshot_key_of(&node, &revision, image, &key);
    return key;
}

/* Equal packages are equal wherever they lie; a function with an image sees none of them. */
static void only_other_programs_make_another_key(void **)
{
    static const struct digest none = {};
    static const struct digest image = {{2}};
    struct folder f;
    struct errmsg msg = {""};
    folder_open(&f);
    folder_put(&f, "runners");
    text_put(&f, "runners/skep_runner.py", "a runner");
    folder_put(&f, "runners/clients");
    folder_put(&f, "runners/clients/skep");
    folder_put(&f, "runners/clients/skep/_caller");
    folder_put(&f, "runners/clients/skep/_runner");
    text_put(&f, "runners/clients/skep/__init__.py", "its package");
    text_put(&f, "runners/clients/skep/_runner/base.py", "a module");
    text_put(&f, "runners/skep-restore", "a restorer");
    text_put(&f, "runners/skep-server-runner", "for web functions");
    text_put(&f, "runners/skep_node_random.cjs", "for web functions");
    root_put(&f, "one", 7, PACKAGED_S);
    root_put(&f, "same", 7, PACKAGED_S);
    root_put(&f, "shorter", 6, PACKAGED_S);
    root_put(&f, "newer", 7, PACKAGED_S + 1);
    struct snapshot_key one = key_at(&f, "one", &none);
    struct snapshot_key same = key_at(&f, "same", &none);
    struct snapshot_key shorter = key_at(&f, "shorter", &none);
    struct snapshot_key newer = key_at(&f, "newer", &none);
    assert_false(snapshot_key_differs(&one, &same, &msg));
    assert_true(snapshot_key_differs(&one, &shorter, &msg));
    assert_true(snapshot_key_differs(&one, &newer, &msg));
    assert_non_null(strstr(msg.text, "image: it was created in the node's own programs, "));
    one = key_at(&f, "one", &image);
    newer = key_at(&f, "newer", &image);
    assert_false(snapshot_key_differs(&one, &newer, &msg));
    text_put(&f, "runners/clients/skep/_runner/more.py", "another module");
    newer = key_at(&f, "newer", &image);
    assert_true(snapshot_key_differs(&one, &newer, &msg));
    text_put(&f, "runners/clients/skep/_caller/map.py", "a module that the client shares");
    one = key_at(&f, "newer", &image);
    assert_true(snapshot_key_differs(&one, &newer, &msg));
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_other_programs_make_another_key)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
