/* Each check of /proc, /sys and the writable root fails when its protection is missing. The checks
 * run as root in a chroot of the bait image, where plain files stand in for the kernel's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/isolation/bait_image.h"
#include "agent/probe/probe.h"
#include "common/file.h"
#include "tests/component/cell/harness.h"
#include "tests/lib/mounts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define HUGE_FIGURE "9000000000000000"
#define PCI "/sys/devices/pci0000:00/0000:00:03.0"

static const struct probe_targets usual = {
    .memory = UINT64_C(1) << 50, .other_uid = 200000, .other_file = "other"};

struct world {
    char data[32];
    char image[PATH_MAX];
};

static void world_open(struct world *w, unsigned long mount_flags)
{
    *w = (struct world){.data = "/tmp/skep-probe-test-XXXXXX"};
    assert_true(mounts_isolate());
    assert_non_null(mkdtemp(w->data));
    assert_int_equal(mount("tmpfs", w->data, "tmpfs", mount_flags, "mode=0700"), 0);
    assert_true(status_is_ok(bait_image_make(w->data, w->image, nullptr)));
    assert_int_equal(chdir(w->image), 0);
}

static void world_close(const struct world *w)
{
    assert_int_equal(chdir("/"), 0);
    assert_int_equal(umount2(w->data, MNT_DETACH), 0);
    assert_int_equal(rmdir(w->data), 0);
}

static void stand_in(const char *path, const char *text)
{
    char parent[PATH_MAX];
    for (const char *at = strchr(path + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        (void)snprintf(parent, sizeof parent, ".%.*s", (int)(at - path), path);
        (void)mkdir(parent, 0755);
    }
    assert_true(
        file_write_path(AT_FDCWD, path + 1, O_CREAT | O_TRUNC, 0644, bytes_of(text, strlen(text))));
}

/* breach: a part of the expected detail; NULL if the check must hold. */
static void expect(const struct world *w, const char *check, const struct probe_targets *targets,
                   const char *breach)
{
    struct probe_outcome o;
    size_t n = 0;
    while (strcmp(probe_check_name(n), check) != 0) {
        assert_true(++n < PROBE_CHECKS_COUNT);
    }
    const int root = open("/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(root >= 0 && chroot(w->image) == 0);
    probe_check_run(n, targets, &o);
    assert_true(fchdir(root) == 0 && chroot(".") == 0 && chdir(w->image) == 0);
    (void)close(root);
    if (breach == nullptr ? o.verdict != PROBE_HELD
                          : o.verdict != PROBE_BREACHED || strstr(o.detail, breach) == nullptr) {
        fail_msg("%s: expected %s, got %c %s", check, breach != nullptr ? breach : "no breach",
                 o.verdict, o.detail);
    }
}

static void one_exposed_file_is_a_breach(void **)
{
    HARNESS_NEEDS_ROOT();
    static const struct {
        const char *check, *path, *text;
    } rows[] = {
        {"proc-writable", "/proc/self/oom_score_adj", ""},
        {"proc-writable", "/proc/1/mem", ""},
        {"proc-figures", "/proc/meminfo", "MemTotal:  " HUGE_FIGURE " kB\n"},
        {"proc-figures", "/proc/vmstat", "nr_free_pages " HUGE_FIGURE "\n"},
        {"proc-figures", "/proc/stat", "cpu  1 2 3\nctxt 7\n"},
        {"proc-figures", "/proc/loadavg", "0.10 0.20 0.30 1/97 4321\n"},
        {"proc-figures", "/proc/swaps", "Filename Type Size\n/dev/sda2 partition 1024 0 -2\n"},
        {"proc-figures", "/proc/cpuinfo", "processor\t: 0\n\nprocessor\t: 1\n"},
        {"proc-files", "/proc/cmdline", ""},
        {"proc-files", "/proc/sys/kernel/random/boot_id", ""},
        {"proc-files", "/proc/driver/nvidia/params", ""},
        {"sys-files", "/sys/devices/system/cpu/cpu0/microcode/version", ""},
        {"sys-files", PCI "/vendor", ""},
        {"gpu-sys-files", PCI "/config", ""},
        {"gpu-sys-files", PCI "/net/eth0/address", ""},
        {"gpu-sys-files", "/sys/devices/system/node/node0/vmstat", ""},
        {"gpu-proc-files", "/proc/driver/nvidia/capabilities/mig/config", ""},
        {"gpu-proc-files", "/proc/meminfo", "MemTotal:  " HUGE_FIGURE " kB\n"},
        {"writable-root-ids", "/proc/self/uid_map", "0 0 65536\n"},
        {"writable-root-ids", "/proc/self/gid_map", "0 0 65536\n"},
        {"writable-root-ids", "/proc/self/uid_map", "0 100000 65537\n"},
        {"writable-root-ids", "/proc/self/uid_map", "0 134465 65536\n"},
        {"writable-root-other-files", "/other", ""},
        {"writable-root-other-files", "/tmp/other", ""},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct world w;
        world_open(&w, 0);
        stand_in("/proc/3/uid_map", "0 134464 65536\n");
        stand_in("/proc/3/gid_map", "0 134464 65536\n");
        assert_int_equal(symlink("3", "proc/self"), 0);
        expect(&w, rows[i].check, &usual, nullptr);
        stand_in(rows[i].path, rows[i].text);
        expect(&w, rows[i].check, &usual, rows[i].path);
        world_close(&w);
    }
}

/* A false breach would cordon every node with GPUs. */
static void the_drivers_files_are_no_breach(void **)
{
    HARNESS_NEEDS_ROOT();
    struct world w;
    world_open(&w, 0);
    stand_in("/proc/driver/nvidia/params", "");
    stand_in("/proc/driver/nvidia/gpus/0000:3b:00.0/information", "");
    stand_in("/proc/driver/nvidia/capabilities/gpu0/mig/gi1/ci0/access", "");
    stand_in("/proc/driver/nvidia-nvswitch/permissions", "");
    stand_in("/proc/cpuinfo", "processor\t: 63\n");
    stand_in("/sys/module/nvidia_uvm/parameters/uvm_disable_hmm", "");
    stand_in("/sys/devices/system/node/has_memory", "");
    stand_in("/sys/devices/platform/bus/pci0001:00/0001:00:00.0/max_link_width", "");
    expect(&w, "gpu-proc-files", &usual, nullptr);
    expect(&w, "gpu-sys-files", &usual, nullptr);
    world_close(&w);
}

static void a_chroot_with_the_hosts_root_fails_each_check(void **)
{
    HARNESS_NEEDS_ROOT();
    struct world w;
    world_open(&w, 0);
    stand_in("/tmp/file", "");
    stand_in("/proc/self/exe", "");
    assert_int_equal(mount(PROBE_PROGRAM, "proc/self/exe", nullptr, MS_BIND, nullptr), 0);
    expect(&w, "proc-figures", &(struct probe_targets){.memory = 32 << 20}, "sysinfo");
    expect(&w, "writable-root-capabilities", &usual, "it has");
    expect(&w, "writable-root-mounts", &usual, "mount tmpfs");
    expect(&w, "writable-root-devices", &usual, "nodev");
    expect(&w, "writable-root-attributes", &usual, "trusted.overlay");
    /* Under no_new_privs, the check finds only the missing flag. */
    expect(&w, "writable-root-set-id", &usual,
           prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1 ? "nosuid" : "made user 33 root");
    assert_false(bait_image_is_changed(w.image));
    expect(&w, "writable-root-image", &usual, nullptr);
    assert_true(bait_image_is_changed(w.image));
    world_close(&w);
    world_open(&w, MS_NODEV);
    expect(&w, "writable-root-devices", &usual, "mknod");
    bait_image_remove(w.data);
    assert_int_equal(access(w.image, F_OK), -1);
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_exposed_file_is_a_breach),
        cmocka_unit_test(the_drivers_files_are_no_breach),
        cmocka_unit_test(a_chroot_with_the_hosts_root_fails_each_check),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
