/* How CDI files are compared with the driver, and how the driver's files are found and linked. */
#include "agent/gpu/cdi_command.h"
#include "agent/gpu/inject.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

#define HEAD "---\ncdiVersion: 0.5.0\nkind: nvidia.com/gpu\n"
#define DEVICE(name, node)                                                                         \
    "- {name: '" name "', containerEdits: {deviceNodes: [{path: /dev/" node                        \
    ", hostPath: /dev/null}]}}\n"
#define FIX "; fix: run " GPU_CDI_COMMAND

static struct folder folder;
static struct gpu_sources sources;
static struct gpu_wanted wanted;
static struct gpu_edits edits;
static struct errmsg skipped;

static int setup(void **)
{
    static const char *const folders[] = {folder.path};
    static char libraries[PATH_BYTES];
    folder_open(&folder);
    sources = (struct gpu_sources){.folders = folders,
                                   .folders_count = 1,
                                   .dev = folder.path,
                                   .driver = {folder_path(&folder, "lib64", libraries), "999.1"}};
    wanted = (struct gpu_wanted){.uuid = "GPU-a", .index = "0", .has_minor = true, .minor = 1};
    return 0;
}

static int teardown(void **)
{
    gpu_edits_close(&edits);
    folder_close(&folder);
    return 0;
}

/* `error` is a part of the message, or NULL for success. */
static void expect(const char *error)
{
    struct errmsg msg = {""};
    gpu_edits_close(&edits);
    const bool good = status_is_ok(gpu_inject(&sources, &wanted, 1, &edits, &skipped, &msg));
    if (error == nullptr ? !good : good || strstr(msg.text, error) == nullptr) {
        fail_msg("expected \"%s\", got \"%s\"", error != nullptr ? error : "", msg.text);
    }
}

/* Writes a file with the wanted GPU and these common edits. @ stands for the test's directory. */
static void common_put(const char *common)
{
    struct buffer b = {};
    assert_true(status_is_ok(
        buffer_printf(&b, HEAD "devices:\n" DEVICE("GPU-a", "nvidia1") "containerEdits:\n")));
    for (const char *at = common; *at != '\0'; at++) {
        assert_true(status_is_ok(*at == '@' ? buffer_printf(&b, "%s", folder.path)
                                            : buffer_append(&b, at, 1)));
    }
    file_put(&folder, "a.yaml", b.data, b.size, 0644);
    buffer_close(&b);
}

static void a_device_node_must_have_the_drivers_minor_number(void **)
{
    static const char *const rows[][2] = {
        {HEAD "devices:\n" DEVICE("0", "nvidia1"), nullptr},
        {HEAD "devices:\n" DEVICE("0", "nvidia1") DEVICE("GPU-b", "nvidia1"), nullptr},
        {HEAD "devices:\n" DEVICE("0", "nvidia0"),
         "a.yaml is stale: the driver has GPU 0 at /dev/nvidia1"},
        {HEAD "devices:\n" DEVICE("GPU-a", "nvidia10"), "/dev/nvidia10" FIX},
        {HEAD "devices:\n" DEVICE("GPU-a", "nvidiactl"), "lacks /dev/nvidia1" FIX},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        text_put(&folder, "a.yaml", rows[i][0]);
        expect(rows[i][1]);
    }
    common_put(" deviceNodes: [{path: /dev/extra, hostPath: @/nvidia0}]");
    expect("/nvidia0 to /dev/extra" FIX);
}

static void an_index_is_refused_where_the_minor_number_proves_nothing(void **)
{
    text_put(&folder, "a.yaml",
             HEAD "devices:\n" DEVICE("0", "nvidia1") DEVICE("GPU-b", "nvidia1")
                 DEVICE("0:0", "nvidia1"));
    wanted.has_minor = false;
    expect("does not list GPU-a" FIX);
    wanted = (struct gpu_wanted){
        .uuid = "MIG-a", .index = "0:0", .mig = true, .has_minor = true, .minor = 1};
    expect(nullptr);
    text_put(&folder, "a.yaml",
             HEAD "devices:\n" DEVICE("0:0", "nvidia1") DEVICE("MIG-b", "nvidia1"));
    expect("does not list MIG-a" FIX);
}

static void a_stale_file_does_not_hide_a_good_file(void **)
{
    common_put("");
    text_put(&folder, "z.yaml", HEAD "devices:\n" DEVICE("GPU-a", "nvidia0"));
    expect(nullptr);
    assert_string_equal(edits.edits.nodes[0].inside, "/dev/nvidia1");
}

/* Returns the name on the host of the file that the cell has at this path, or "". */
static const char *file_at(const char *inside)
{
    for (const struct cdi_path *link = edits.links; link < edits.links + edits.links_count;
         link++) {
        for (size_t i = 0; strcmp(link->inside, inside) == 0 && i < edits.edits.mounts_count; i++) {
            if (strcmp(edits.edits.mounts[i].inside, link->outside) == 0) {
                return cdi_base_name(edits.edits.mounts[i].outside);
            }
        }
    }
    return "";
}

/* As in /usr/local/nvidia, with a library that an earlier driver has left. */
static void driver_put(void)
{
    static const char *const directories[] = {"lib64", "bin", "OpenCL", "OpenCL/vendors"};
    static const char *const files[] = {
        "lib64/libcuda.so.999.1",   "lib64/libnvidia-nvvm70.so.4",   "lib64/libnvcuvid.so.998.1",
        "lib64/libother.so.1",      "lib64/libnvoptix.so.999.1.sig", "bin/nvidia-smi",
        "OpenCL/vendors/nvidia.icd"};
    for (size_t i = 0; i < countof(directories); i++) {
        folder_put(&folder, directories[i]);
    }
    for (size_t i = 0; i < countof(files); i++) {
        text_put(&folder, files[i], "");
    }
    link_put(&folder, "nvidiactl", "/dev/null");
    link_put(&folder, "nvidia-uvm", "/dev/null");
    link_put(&folder, "nvidia1", "/dev/zero");
}

static void without_a_cdi_file_the_drivers_files_are_found(void **)
{
    char path[PATH_BYTES];
    driver_put();
    expect(nullptr);
    assert_string_equal(skipped.text, "");
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libcuda.so"), "libcuda.so.999.1");
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libnvidia-nvvm70.so.4"),
                        "libnvidia-nvvm70.so.4");
    assert_string_equal(file_at(CELL_DRIVER_PROGRAMS "/nvidia-smi"), "nvidia-smi");
    assert_string_equal(file_at("/etc/OpenCL/vendors/nvidia.icd"), "nvidia.icd");
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libnvcuvid.so"), "");
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libother.so.1"), "");
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libnvoptix.so.999.1.sig"), "");
    assert_true(edits.edits.cuda_compat);

    const uint64_t installed = gpu_sources_stamp(&sources);
    assert_int_equal(unlink(folder_path(&folder, "lib64/libcuda.so.999.1", path)), 0);
    expect("lib64 has no libcuda.so.999.1; fix: install");
    assert_true(installed != gpu_sources_stamp(&sources));
}

static void a_cdi_file_overrides_the_search(void **)
{
    driver_put();
    const uint64_t without = gpu_sources_stamp(&sources);
    common_put("");
    expect(nullptr);
    assert_int_equal(edits.links_count, 0);
    assert_true(without != gpu_sources_stamp(&sources));
}

static void an_unreadable_file_is_named_and_passed_over(void **)
{
    text_put(&folder, "a.yaml", "kind: [");
    expect("a.yaml:");
    driver_put();
    expect(nullptr);
    assert_non_null(strstr(skipped.text, "a.yaml:"));
}

static void after_a_driver_upgrade_the_new_files_are_found(void **)
{
    common_put(
        " mounts: [{hostPath: /usr/lib/libcuda.so.0.1, containerPath: /lib/libcuda.so.0.1}]");
    expect("a.yaml is stale: the node lacks /usr/lib/libcuda.so.0.1" FIX);
    driver_put();
    expect(nullptr);
    assert_string_equal(file_at(CELL_DRIVER_LIBRARIES "/libcuda.so"), "libcuda.so.999.1");
    assert_non_null(strstr(skipped.text, "a.yaml is stale"));
}

static void only_the_nodes_that_cuda_needs_must_exist(void **)
{
    common_put(" deviceNodes: [{path: /dev/nvidia-modeset, hostPath: @/gone}]");
    expect(nullptr);
    common_put(" deviceNodes: [{path: /dev/nvidia-uvm, hostPath: @/gone}]");
    expect("; fix: run nvidia-modprobe -u -c 0");
}

static void a_node_that_a_cell_cannot_open_is_refused(void **)
{
    /* A new terminal is a character device whose mode any user can set. */
    const int terminal = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
    char name[PATH_BYTES];
    assert_int_equal(ptsname_r(terminal, name, sizeof name), 0);
    assert_int_equal(chmod(name, 0444), 0);
    link_put(&folder, "node", name);
    common_put(" deviceNodes: [{path: /dev/nvidiactl, hostPath: @/node}]");
    expect("has mode 0444, so a cell cannot open it; fix: run chmod 0666 ");
    common_put(" deviceNodes: [{path: /dev/nvidia-caps/nvidia-cap30, hostPath: @/node}]");
    expect(nullptr);
    assert_int_equal(close(terminal), 0);
}

static void links_are_followed_in_any_order_and_form(void **)
{
    static const char *const names[] = {"libcuda.so.5", "libcuda.so", "b.so", "libcuda.so.1"};
    text_put(&folder, "cuda", "");
    text_put(&folder, "cuda32", "\177ELF\001 has 32 bits");
    common_put(" mounts:\n"
               " - {hostPath: @/cuda32, containerPath: /lib32/libcuda.so.5}\n"
               " - {hostPath: @/cuda, containerPath: /lib/libcuda.so.5}\n"
               " - {hostPath: @/gone, containerPath: /run/fm.socket}\n"
               " hooks:\n"
               " - args: [nvidia-ctk, hook, create-symlinks, --link, '../libcuda.so.1::/l/b.so']\n"
               " - args: [x, create-symlinks, '--link=libcuda.so.5::/lib/libcuda.so.1',\n"
               "     --link, 'loop.so::/loop.so', --link, 'gone::/c.so', --link, odd, --link]\n"
               " - args: [x, chmod, --link, 'libcuda.so.5::/d.so']\n");
    expect(nullptr);
    assert_int_equal(edits.edits.mounts_count, 1);
    assert_int_equal(edits.links_count, 4);
    for (size_t i = 0; i < 4; i++) {
        assert_string_equal(edits.links[i].inside + sizeof CELL_DRIVER_LIBRARIES, names[i]);
        assert_string_equal(file_at(edits.links[i].inside), "cuda");
    }
    assert_string_equal(cdi_base_name(edits.libcuda), "cuda");
}

static void a_file_that_has_no_place_in_the_cell_is_left_out(void **)
{
    text_put(&folder, "a", "");
    common_put(" mounts:\n"
               " - {hostPath: @/a, containerPath: /tmp/nvidia-mps}\n"
               " - {hostPath: @/a, containerPath: /proc/a}\n"
               " - {hostPath: @/a, containerPath: /run}\n"
               " - {hostPath: @/a, containerPath: /etc/a}\n"
               " - {hostPath: @/a, containerPath: /etc/a/b}\n");
    expect(nullptr);
    assert_string_equal(file_at("/etc/a"), "a");
    assert_int_equal(edits.left_out, 4);
}

static void mig_device_write(FILE *f, const char *name, int first, int end)
{
    static const char rest[] = "\"hostPath\": \"/dev/null\", \"type\": \"c\", \"major\": 195, "
                               "\"minor\": 1, \"fileMode\": 438, \"permissions\": \"rwm\"";
    (void)fprintf(f, "{\"name\": \"%s\", \"containerEdits\": {\"deviceNodes\": [\n", name);
    for (int i = first; i < end; i++) {
        for (int cap = 2 * i; cap < 2 * i + 2; cap++) {
            (void)fprintf(f, "{\"path\": \"/dev/nvidia-caps/nvidia-cap%d\", %s},\n", cap, rest);
        }
        (void)fprintf(f, "{\"path\": \"/dev/nvidia%d\", %s}%s\n", i / 7, rest,
                      i + 1 < end ? "," : "]}}");
    }
}

static void a_file_for_56_mig_instances_loads(void **)
{
    for (int yaml = 0; yaml < 2; yaml++) {
        char path[PATH_BYTES], name[32];
        FILE *f = fopen(folder_path(&folder, yaml ? "a.yaml" : "a.json", path), "we");
        assert_non_null(f);
        (void)fputs("{\"cdiVersion\": \"0.5.0\", \"kind\": \"nvidia.com/gpu\", \"devices\": [", f);
        for (int i = 0; i < 2 * 56; i++) {
            (void)snprintf(name, sizeof name, i < 56 ? "%d:%d" : "MIG-%d-%d", i % 56 / 7, i % 7);
            mig_device_write(f, name, i % 56, i % 56 + 1);
            (void)fputc(',', f);
        }
        mig_device_write(f, "all", 0, 56);
        (void)fputs("]}", f);
        assert_int_equal(fclose(f), 0);
        wanted = (struct gpu_wanted){
            .uuid = "MIG-7-6", .index = "7:6", .mig = true, .has_minor = true, .minor = 7};
        expect(nullptr);
        assert_int_equal(edits.edits.nodes_count, 3);
        wanted = (struct gpu_wanted){.uuid = "all", .index = "0"};
        expect("more than 64 device nodes");
        assert_int_equal(unlink(path), 0);
    }
}

static void a_cdi_file_must_enable_forward_compatibility(void **)
{
    common_put("");
    expect(nullptr);
    assert_false(edits.edits.cuda_compat);
    common_put(" hooks: [{args: [nvidia-ctk, hook, enable-cuda-compat]}]");
    expect(nullptr);
    assert_true(edits.edits.cuda_compat);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_device_node_must_have_the_drivers_minor_number),
        TEST(an_index_is_refused_where_the_minor_number_proves_nothing),
        TEST(a_stale_file_does_not_hide_a_good_file),
        TEST(without_a_cdi_file_the_drivers_files_are_found),
        TEST(a_cdi_file_overrides_the_search),
        TEST(an_unreadable_file_is_named_and_passed_over),
        TEST(after_a_driver_upgrade_the_new_files_are_found),
        TEST(only_the_nodes_that_cuda_needs_must_exist),
        TEST(a_node_that_a_cell_cannot_open_is_refused),
        TEST(links_are_followed_in_any_order_and_form),
        TEST(a_file_that_has_no_place_in_the_cell_is_left_out),
        TEST(a_file_for_56_mig_instances_loads),
        TEST(a_cdi_file_must_enable_forward_compatibility),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
