/* The driver's layer on roots of several shapes. glibc's ldconfig reads the cache that it
 * writes. */
#include "agent/cell/driver_layer.h"
#include "agent/cell/filter/arch.h"
#include "agent/cell/root_scan.h"
#include "tests/unit/config/folder.h"

#include <spawn.h>
#include <stdcountof.h>
#include <sys/wait.h>

#define LIBCUDA CELL_DRIVER_FILES "/usr/lib/libcuda.so.580.1"

static struct folder folder;
static struct cell_spec spec;
static char layer[PATH_MAX];

static int setup(void **)
{
    static struct cell_mount links[] = {
        {.source = LIBCUDA, .target = CELL_DRIVER_LIBRARIES "/libcuda.so.1"},
        {.source = LIBCUDA, .target = CELL_DRIVER_LIBRARIES "/libcuda.so"},
        {.source = CELL_DRIVER_FILES "/smi", .target = CELL_DRIVER_PROGRAMS "/nvidia-smi"},
        {.source = CELL_DRIVER_FILES "/icd", .target = "/etc/vulkan/icd"},
    };
    folder_open(&folder);
    folder_put(&folder, "root");
    spec = (struct cell_spec){.driver_links = links, .driver_links_count = countof(links)};
    (void)folder_path(&folder, "root", spec.root);
    return chdir(folder.path);
}

static int teardown(void **)
{
    folder_close(&folder);
    return chdir("/");
}

/* Runs a script in the root, with $1 as the layer. */
static void shell(const char *script)
{
    char text[2048];
    pid_t pid;
    int code;
    (void)snprintf(text, sizeof text, "PATH=/usr/bin:/bin:/usr/sbin:/sbin; cd root; %s", script);
    char name[] = "/bin/sh", option[] = "-ec";
    assert_int_equal(posix_spawn(&pid, name, nullptr, nullptr,
                                 (char *[]){name, option, text, name, layer, nullptr}, nullptr),
                     0);
    assert_int_equal(waitpid(pid, &code, 0), pid);
    if (code != 0) {
        fail_msg("%s", script);
    }
}

static void layer_make(const char *root_script)
{
    struct errmsg msg = {""};
    shell(root_script);
    const struct status s = driver_layer_make(&spec, layer, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
}

/* Returns where the layer's link points, or "". */
static const char *link_at(const char *path)
{
    static char target[PATH_MAX];
    char whole[2 * PATH_MAX];
    (void)snprintf(whole, sizeof whole, "%s%s", layer, path);
    const ssize_t size = readlink(whole, target, sizeof target - 1);
    target[size > 0 ? size : 0] = '\0';
    return target;
}

static void the_libraries_go_where_the_root_has_its_own(void **)
{
    layer_make("");
    assert_string_equal(link_at(CELL_DRIVER_LIBRARIES "/libcuda.so.1"), LIBCUDA);
    assert_string_equal(link_at("/usr/lib/libcuda.so.1"), CELL_DRIVER_LIBRARIES "/libcuda.so.1");
    assert_string_equal(link_at("/usr/bin/nvidia-smi"), CELL_DRIVER_PROGRAMS "/nvidia-smi");
    layer_make("mkdir -p usr/lib64");
    assert_string_equal(link_at("/usr/lib64/libcuda.so"), CELL_DRIVER_LIBRARIES "/libcuda.so");
    layer_make("mkdir -p ." ARCH_LIBRARY_DIRECTORY);
    assert_string_equal(link_at(ARCH_LIBRARY_DIRECTORY "/libcuda.so"),
                        CELL_DRIVER_LIBRARIES "/libcuda.so");
    assert_string_equal(link_at("/usr/lib64/libcuda.so"), "");
}

static void an_images_links_are_followed_within_it(void **)
{
    layer_make("mkdir -p usr opt/bin opt/lib etc; ln -s /opt/bin usr/bin; ln -s "
               "../../../../opt/lib usr/lib64;"
               "mkdir ../outside; ln -s \"$PWD/../outside\" etc/vulkan; mkfifo etc/ld.so.cache");
    assert_string_equal(link_at("/opt/bin/nvidia-smi"), CELL_DRIVER_PROGRAMS "/nvidia-smi");
    assert_string_equal(link_at("/opt/lib/libcuda.so"), CELL_DRIVER_LIBRARIES "/libcuda.so");
    shell(
        "rmdir ../outside; [ ! -e $1/usr ]; ldconfig -p -C $1/etc/ld.so.cache | grep -q '^2 libs'");
}

static void a_dangling_link_of_the_image_stays(void **)
{
    layer_make("mkdir etc; ln -s ../run/vulkan etc/vulkan");
    shell("[ ! -e $1/etc/vulkan ]");
}

/* ldconfig lists the entries in the file's order, which the loader's bisection depends on. */
static void the_cache_keeps_the_images_entries_in_order(void **)
{
    layer_make("mkdir etc; ldconfig -X -i -c compat -C etc/ld.so.cache 2>/dev/null");
    shell("ldconfig -p -C etc/ld.so.cache | grep '=>' | grep -v 'hwcap\\|libcuda.so' >../old;"
          "ldconfig -p -C $1/etc/ld.so.cache | grep '=>' >../new;"
          "grep -v libcuda.so ../new | cmp - ../old;"
          "grep -o 'lib\\(c\\|cuda\\|dl\\)\\.so\\S* ' ../new | uniq | grep -v 'l.so $' | tr -d "
          "'\\n' |"
          "grep -q 'libdl.so.2 libcuda.so.1 libcuda.so libc.so.6';"
          "grep -q 'libcuda.so.1 .*=> " CELL_DRIVER_LIBRARIES "/libcuda.so.1' ../new");
}

static void only_a_later_libcuda_of_the_image_replaces_the_nodes(void **)
{
    spec.driver_branch = 580;
    layer_make("mkdir -p opt/compat usr/local; ln -s /opt usr/local/cuda;"
               "cd opt/compat; touch libcuda.so.1 libcuda.so.580.2 README");
    assert_string_equal(link_at(CELL_DRIVER_LIBRARIES "/libcuda.so.1"), LIBCUDA);
    layer_make("mv opt/compat/libcuda.so.580.2 opt/compat/libcuda.so.590.1");
    assert_string_equal(link_at(CELL_DRIVER_LIBRARIES "/libcuda.so.1"),
                        "/usr/local/cuda/compat/libcuda.so.1");
    assert_string_equal(link_at(CELL_DRIVER_LIBRARIES "/README"), "");
    spec.driver_branch = 0;
    layer_make("");
    assert_string_equal(link_at(CELL_DRIVER_LIBRARIES "/libcuda.so.1"), LIBCUDA);
}

static const struct root_entry *entry_at(const struct root_scan *scan, const char *path)
{
    for (size_t i = 0; i < scan->count; i++) {
        if (strcmp(scan->entries[i].path, path) == 0) {
            return &scan->entries[i];
        }
    }
    fail_msg("the root lacks %s", path);
    return nullptr;
}

static void only_the_directories_with_links_get_an_overlay(void **)
{
    struct root_scan scan;
    layer_make("mkdir -p usr/lib usr/share etc opt; touch etc/ld.so.cache");
    assert_true(status_is_ok(root_scan(&spec, layer, &scan, nullptr)));
    assert_non_null(entry_at(&scan, "/usr/lib")->layer);
    assert_null(entry_at(&scan, "/usr/share")->layer);
    assert_null(entry_at(&scan, "/opt")->layer);
    assert_int_equal(entry_at(&scan, "/usr/bin/nvidia-smi")->kind, ENTRY_LINK);
    root_scan_close(&scan);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_libraries_go_where_the_root_has_its_own),
        TEST(an_images_links_are_followed_within_it),
        TEST(a_dangling_link_of_the_image_stays),
        TEST(the_cache_keeps_the_images_entries_in_order),
        TEST(only_a_later_libcuda_of_the_image_replaces_the_nodes),
        TEST(only_the_directories_with_links_get_an_overlay),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
