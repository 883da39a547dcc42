/* How CDI files are compared with the driver, and how their files fit into a cell's root. */
#include "agent/gpu/cuda_compat.h"
#include "agent/gpu/inject.h"
#include "agent/gpu/inject_root.h"
#include "proto/message.h"
#include "tests/unit/config/folder.h"

#define HEAD "---\ncdiVersion: 0.5.0\nkind: nvidia.com/gpu\n"
#define DEVICE(name, node)                                                                         \
    "- {name: '" name "', containerEdits: {deviceNodes: [{path: /dev/" node                        \
    ", hostPath: /dev/null}]}}\n"
#define FIX "; fix: run " GPU_CDI_COMMAND

static struct folder folder;
static struct gpu_sources sources;
static struct gpu_wanted wanted;
static struct gpu_edits edits;
static struct cell_spec cell;

static int setup(void **state)
{
    (void)state;
    static const char *const folders[] = {folder.path};
    static struct cell_mount mounts[CELL_MOUNTS_MAX];
    folder_open(&folder);
    sources = (struct gpu_sources){.folders = folders, .folders_count = 1, .dev = folder.path};
    wanted = (struct gpu_wanted){.uuid = "GPU-a", .index = "0", .has_minor = true, .minor = 1};
    cell = (struct cell_spec){.mounts = mounts};
    memcpy(cell.root, folder.path, sizeof folder.path);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    gpu_edits_close(&edits);
    folder_close(&folder);
    return 0;
}

/* `error` is a part of the message, or NULL for success. */
static void expect(const char *error)
{
    struct errmsg broken, msg = {""};
    gpu_edits_close(&edits);
    const bool good = status_is_ok(gpu_inject(&sources, &wanted, 1, &edits, &broken, &msg));
    if (error == NULL ? !good : good || strstr(msg.text, error) == NULL) {
        fail_msg("expected \"%s\", got \"%s\"", error != NULL ? error : "", msg.text);
    }
}

/* Writes a file with the wanted GPU and these common edits. @ stands for the test's directory. */
static void common_put(const char *common)
{
    struct buffer b = {0};
    assert_true(status_is_ok(
        buffer_printf(&b, HEAD "devices:\n" DEVICE("GPU-a", "nvidia1") "containerEdits:\n")));
    for (const char *at = common; *at != '\0'; at++) {
        assert_true(status_is_ok(*at == '@' ? buffer_printf(&b, "%s", folder.path)
                                            : buffer_append(&b, at, 1)));
    }
    file_put(&folder, "a.yaml", b.data, b.size, 0644);
    buffer_close(&b);
}

static void a_device_node_must_have_the_drivers_minor_number(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {HEAD "devices:\n" DEVICE("0", "nvidia1"), NULL},
        {HEAD "devices:\n" DEVICE("0", "nvidia1") DEVICE("GPU-b", "nvidia1"), NULL},
        {HEAD "devices:\n" DEVICE("0", "nvidia0"),
         "a.yaml is stale: the driver has GPU 0 at /dev/nvidia1"},
        {HEAD "devices:\n" DEVICE("GPU-a", "nvidia10"), "/dev/nvidia10" FIX},
        {HEAD "devices:\n" DEVICE("GPU-a", "nvidiactl"), "lacks /dev/nvidia1" FIX},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        text_put(&folder, "a.yaml", rows[i][0]);
        expect(rows[i][1]);
    }
    common_put(" deviceNodes: [{path: /dev/extra, hostPath: @/nvidia0}]");
    expect("/nvidia0 to /dev/extra" FIX);
}

static void an_index_is_refused_where_the_minor_number_proves_nothing(void **state)
{
    (void)state;
    text_put(&folder, "a.yaml",
             HEAD "devices:\n" DEVICE("0", "nvidia1") DEVICE("GPU-b", "nvidia1")
                 DEVICE("0:0", "nvidia1"));
    wanted.has_minor = false;
    expect("does not list GPU-a" FIX);
    wanted = (struct gpu_wanted){
        .uuid = "MIG-a", .index = "0:0", .mig = true, .has_minor = true, .minor = 1};
    expect(NULL);
    assert_true(edits.mig_by_index);
    text_put(&folder, "a.yaml",
             HEAD "devices:\n" DEVICE("0:0", "nvidia1") DEVICE("MIG-b", "nvidia1"));
    expect("does not list MIG-a" FIX);
}

static void a_stale_file_does_not_hide_a_good_file(void **state)
{
    (void)state;
    common_put("");
    text_put(&folder, "z.yaml", HEAD "devices:\n" DEVICE("GPU-a", "nvidia0"));
    expect(NULL);
    assert_string_equal(edits.edits.nodes[0].inside, "/dev/nvidia1");
}

static void an_image_needs_a_readable_file(void **state)
{
    (void)state;
    const uint64_t empty = gpu_cdi_stamp(&sources);
    expect("with an image" FIX);
    text_put(&folder, "a.yaml", "kind: [");
    const uint64_t broken = gpu_cdi_stamp(&sources);
    expect("a.yaml:");
    assert_false(gpu_has_cdi(&sources));
    assert_true(broken != empty && broken == gpu_cdi_stamp(&sources));
    common_put("");
    assert_true(gpu_has_cdi(&sources) && broken != gpu_cdi_stamp(&sources));
}

static void after_a_driver_upgrade_only_the_nodes_own_root_works(void **state)
{
    (void)state;
    common_put(
        " mounts: [{hostPath: /usr/lib/libcuda.so.0.1, containerPath: /lib/libcuda.so.0.1}]");
    expect("a.yaml is stale: the node lacks /usr/lib/libcuda.so.0.1" FIX);
    assert_false(gpu_has_cdi(&sources));
    sources.host_root = true;
    expect(NULL);
    assert_false(edits.libcuda);
}

static void only_the_nodes_that_cuda_needs_must_exist(void **state)
{
    (void)state;
    common_put(" deviceNodes: [{path: /dev/nvidia-modeset, hostPath: @/gone}]");
    expect(NULL);
    common_put(" deviceNodes: [{path: /dev/nvidia-uvm, hostPath: @/gone}]");
    expect("; fix: run nvidia-modprobe -u -c 0");
}

static void a_node_that_a_cell_cannot_open_is_refused(void **state)
{
    (void)state;
    /* A new terminal is a character device whose mode any user can set. */
    const int terminal = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
    char name[PATH_BYTES];
    assert_int_equal(ptsname_r(terminal, name, sizeof name), 0);
    assert_int_equal(chmod(name, 0444), 0);
    link_put(&folder, "node", name);
    common_put(" deviceNodes: [{path: /dev/nvidiactl, hostPath: @/node}]");
    expect("has mode 0444, so a cell cannot open it; fix: run chmod 0666 ");
    common_put(" deviceNodes: [{path: /dev/nvidia-caps/nvidia-cap30, hostPath: @/node}]");
    expect(NULL);
    assert_int_equal(close(terminal), 0);
}

static void links_are_followed_in_any_order_and_form(void **state)
{
    (void)state;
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
    expect(NULL);
    assert_int_equal(edits.edits.mounts_count, 4);
    for (size_t i = 0; i < 4; i++) {
        assert_string_equal(edits.edits.mounts[i].inside + sizeof INJECT_LIBRARIES, names[i]);
        assert_string_equal(cdi_base_name(edits.edits.mounts[i].outside), "cuda");
    }
    assert_true(edits.libcuda);
}

static void links_stop_at_the_limit_of_mounts(void **state)
{
    (void)state;
    struct buffer b = {0};
    text_put(&folder, "a", "");
    assert_true(status_is_ok(
        buffer_printf(&b, " mounts: [{hostPath: @/a, containerPath: /a.so}]\n hooks:\n")));
    for (int i = 0; i < INJECT_MOUNTS_MAX; i++) {
        assert_true(status_is_ok(
            buffer_printf(&b, " - args: [x, create-symlinks, '--link=a.so::/%d.so']\n", i)));
    }
    assert_true(status_is_ok(buffer_append(&b, "", 1)));
    common_put((const char *)b.data);
    buffer_close(&b);
    expect(NULL);
    assert_int_equal(edits.edits.mounts_count, INJECT_MOUNTS_MAX);
    assert_int_equal(edits.left_out, 1);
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

static void a_file_for_56_mig_instances_loads(void **state)
{
    (void)state;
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
        expect(NULL);
        assert_int_equal(edits.edits.nodes_count, 3);
        wanted = (struct gpu_wanted){.uuid = "all", .index = "0"};
        expect("more than 64 device nodes");
        assert_int_equal(unlink(path), 0);
    }
}

/* Returns where the cell gets a file, or "". */
static const char *target_of(const char *inside)
{
    const size_t before = cell.mounts_count;
    inject_root_add(&cell, &(struct cdi_path){inside, inside}, 1);
    return cell.mounts_count > before ? cell.mounts[before].target : "";
}

static void links_in_an_image_are_resolved_within_it(void **state)
{
    (void)state;
    folder_put(&folder, "usr");
    text_put(&folder, "file", "");
    link_put(&folder, "lib", "usr/./lib/");
    link_put(&folder, "usr/absolute", "/lib");
    link_put(&folder, "up", "../../../bin");
    link_put(&folder, "loop", "loop");
    link_put(&folder, "reserved", "/proc");
    assert_string_equal(target_of("/lib/firmware/a"), "/usr/lib/firmware/a");
    assert_string_equal(target_of("/usr/absolute/a"), "/usr/lib/a");
    assert_string_equal(target_of("/up/a"), "/bin/a");
    static const char *const skipped[] = {
        "/loop/a",    "/file/a",      "/reserved/a", "/tmp/nvidia-mps",
        "/usr/lib/a", "/usr/lib/a/b", "/usr"};
    for (size_t i = 0; i < sizeof skipped / sizeof skipped[0]; i++) {
        assert_string_equal(target_of(skipped[i]), "");
    }
}

static void links_are_found_in_every_layer(void **state)
{
    (void)state;
    static struct cell_mount layer;
    folder_put(&folder, "layer");
    link_put(&folder, "lib", "usr/lib");
    link_put(&folder, "bin", "old");
    link_put(&folder, "layer/bin", "new");
    (void)snprintf(layer.source, sizeof layer.source, "%.1000s/layer", folder.path);
    cell.root_layers = &layer;
    cell.root_layers_count = 1;
    assert_string_equal(target_of("/lib/a"), "/usr/lib/a");
    assert_string_equal(target_of("/bin/a"), "/new/a");
    cell.root_layers_count = 0;
}

static void a_file_is_skipped_beyond_the_limit_of_entries(void **state)
{
    (void)state;
    folder_put(&folder, "etc");
    for (int i = 0; i < INJECT_ROOT_ENTRIES_MAX; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "etc/%d", i);
        text_put(&folder, name, "");
    }
    assert_string_equal(target_of("/etc/vulkan/a"), "/etc/vulkan/a");
    cell.mounts_count = 0;
    text_put(&folder, "etc/more", "");
    assert_string_equal(target_of("/etc/vulkan/a"), "");
}

static void the_compat_libcuda_is_found_behind_links_and_in_layers(void **state)
{
    (void)state;
    static struct cell_mount layer;
    static const char *const directories[] = {
        "usr", "usr/local", "opt", "opt/compat", "layer", "layer/opt", "layer/opt/compat"};
    for (size_t i = 0; i < sizeof directories / sizeof directories[0]; i++) {
        folder_put(&folder, directories[i]);
    }
    link_put(&folder, "usr/local/cuda", "/opt");
    text_put(&folder, "opt/compat/libcuda.so.1", "");
    assert_int_equal(inject_root_compat_branch(&cell), 0);
    text_put(&folder, "opt/compat/libcuda.so.570.124.06", "");
    assert_int_equal(inject_root_compat_branch(&cell), 570);
    text_put(&folder, "layer/opt/compat/libcuda.so.580.95.05", "");
    (void)snprintf(layer.source, sizeof layer.source, "%.1000s/layer", folder.path);
    cell.root_layers = &layer;
    cell.root_layers_count = 1;
    assert_int_equal(inject_root_compat_branch(&cell), 580);
}

static void forward_compatibility_needs_the_hook_a_card_and_a_branch(void **state)
{
    (void)state;
    common_put("");
    expect(NULL);
    assert_false(edits.edits.cuda_compat);
    common_put(" hooks: [{args: [nvidia-ctk, hook, enable-cuda-compat]}]");
    expect(NULL);
    assert_true(edits.edits.cuda_compat);
    assert_true(cuda_compat_card_accepts("NVIDIA A100-SXM4-80GB"));
    assert_false(cuda_compat_card_accepts("NVIDIA GeForce RTX 4090"));
    const struct text env = {"NVIDIA_REQUIRE_CUDA=cuda>=13.0 brand=tesla,driver>=535,driver<536"};
    assert_true(cuda_compat_image_accepts(&env, 1, 535) && cuda_compat_image_accepts(NULL, 0, 545));
    assert_false(cuda_compat_image_accepts(&env, 1, 545));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_device_node_must_have_the_drivers_minor_number),
        TEST(an_index_is_refused_where_the_minor_number_proves_nothing),
        TEST(a_stale_file_does_not_hide_a_good_file),
        TEST(an_image_needs_a_readable_file),
        TEST(after_a_driver_upgrade_only_the_nodes_own_root_works),
        TEST(only_the_nodes_that_cuda_needs_must_exist),
        TEST(a_node_that_a_cell_cannot_open_is_refused),
        TEST(links_are_followed_in_any_order_and_form),
        TEST(links_stop_at_the_limit_of_mounts),
        TEST(a_file_for_56_mig_instances_loads),
        TEST(links_in_an_image_are_resolved_within_it),
        TEST(links_are_found_in_every_layer),
        TEST(the_compat_libcuda_is_found_behind_links_and_in_layers),
        TEST(forward_compatibility_needs_the_hook_a_card_and_a_branch),
        TEST(a_file_is_skipped_beyond_the_limit_of_entries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
