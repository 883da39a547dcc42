/* Which files of /proc and /sys a cell can read and write, with and without GPUs, and how a
 * driver's files get into an image. The driver's files are stand-ins in the test's own mount
 * namespace. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/system_files.h"
#include "common/check.h"
#include "common/file.h"
#include "tests/component/cell/harness.h"

#include <errno.h>
#include <glob.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define DRIVER "/proc/driver/nvidia"
#define SCRATCH "/sys/module/scratch" /* in a tmpfs that ends with the test */
#define IMAGE SCRATCH "/image"

static const char *const stand_ins[] = {
    DRIVER "/params",
    DRIVER "/gpus/0000:3b:00.0/information",
    DRIVER "/capabilities/gpu0/mig/gi1/access",
    DRIVER "/capabilities/gpu0/mig/gi1/ci0/access",
    DRIVER "/capabilities/mig/config",
    DRIVER "/capabilities/mig/monitor",
    DRIVER "/capabilities/fabric-imex-mgmt",
    DRIVER "-nvlink/permissions",
    DRIVER "-nvlink/capabilities/fabric-mgmt",
    DRIVER "-nvswitch/permissions",
    "/proc/driver/other",
    "/sys/module/nvidia/initstate",
    "/sys/module/nvidia_uvm/initstate",
    "/sys/module/other/initstate",
    IMAGE "/etc/file",
    IMAGE "/usr/lib/file",
    IMAGE "/var/file",
};

/* Creates a file that everybody may write, and whose content is its path. */
static void file_create(const char *path)
{
    char parent[HARNESS_PATH_BYTES];
    for (const char *at = strchr(path + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)(at - path), path);
        assert_true(mkdir(parent, 0755) == 0 || errno == EEXIST);
    }
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    assert_true(fputs(path, f) >= 0);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(chmod(path, 0666), 0);
}

static int host_setup(void **)
{
    struct harness h;
    if (geteuid() != 0) {
        return 0;
    }
    harness_open(&h, "reach", nullptr); /* It enters a private mount namespace. */
    harness_close(&h);
    (void)umask(022);
    assert_int_equal(mount("tmpfs", "/proc/driver", "tmpfs", 0, nullptr), 0);
    assert_int_equal(mount("tmpfs", "/sys/module", "tmpfs", 0, nullptr), 0);
    for (size_t i = 0; i < countof(stand_ins); i++) {
        file_create(stand_ins[i]);
    }
    /* The kernel lets a cell mount /proc only while the host has one that nothing covers. */
    assert_int_equal(mkdir(SCRATCH "/proc", 0755), 0);
    return mount("proc", SCRATCH "/proc", "proc", 0, nullptr);
}

static void reach_open(struct harness *h, const char *path, bool gpu, const char *root)
{
    harness_open(h, "reach", path);
    h->spec.gpu = gpu;
    (void)snprintf(h->spec.root, sizeof h->spec.root, "%s", root);
}

static void expect(struct harness *h, const char *text)
{
    harness_run(h);
    if (!harness_log_has(h, text)) {
        fail_msg("%s: expected \"%s\": %s%s", h->args[2], text, h->end_event.message,
                 h->log.data != nullptr ? (const char *)h->log.data : "");
    }
    harness_close(h);
}

static void expect_reach(const char *path, bool gpu, const char *root, const char *text)
{
    struct harness h;
    reach_open(&h, path, gpu, root);
    expect(&h, text);
}

/* Tries the first match of each pattern that this host has. */
static void expect_with_gpus(const char *const *patterns, const char *text)
{
    for (; *patterns != nullptr; patterns++) {
        glob_t found = {};
        if (glob(*patterns, 0, nullptr, &found) == 0) {
            expect_reach(found.gl_pathv[0], true, "", text);
            expect_reach(found.gl_pathv[0], true, IMAGE, text);
            expect_reach(found.gl_pathv[0], false, "", "access --");
        }
        globfree(&found);
    }
}

static void only_a_gpu_cell_reads_the_drivers_files_and_it_writes_none(void **)
{
    HARNESS_NEEDS_ROOT();
    static const char *const patterns[] = {
        "/proc/devices",
        "/proc/sys/vm/mmap_min_addr",
        DRIVER "/params",
        DRIVER "/gpus/*/information",
        DRIVER "/capabilities/gpu0/mig/gi1/access",
        DRIVER "/capabilities/gpu0/mig/gi1/ci0/access",
        DRIVER "-nvlink/permissions",
        DRIVER "-nvswitch/permissions",
        "/sys/module/nvidia_uvm/initstate",
        "/sys/bus/pci/devices",
        "/sys/bus/pci/devices/*/numa_node",
        "/sys/class/pci_bus/*/../../*.0/class",
        "/sys/devices/system/node/node0/cpumap",
        "/sys/devices/system/memory/auto_online_blocks",
        nullptr,
    };
    expect_with_gpus(patterns, "access r-");
    expect_reach(DRIVER "/params", true, "", "access r-\n" DRIVER "/params");
    expect_reach(access("/proc/modules", F_OK) == 0 ? "/proc/modules" : "/sys/.skep/proc/modules",
                 true, "", "access r-\nnvidia 0 0 - Live 0x0000000000000000\nnvidia_uvm ");
    expect_reach("/proc/modules", false, "", "access --");
}

static void other_files_of_the_host_stay_unreachable(void **)
{
    HARNESS_NEEDS_ROOT();
    static const char *const patterns[] = {
        DRIVER "/capabilities/mig/config",
        DRIVER "/capabilities/mig/monitor",
        DRIVER "/capabilities/fabric-imex-mgmt",
        DRIVER "-nvlink/capabilities/fabric-mgmt",
        DRIVER "/../other",
        DRIVER "/gpus/../../other",
        "/proc/sys/fs/file-nr",
        "/proc/net/softnet_stat",
        "/proc/self/net/sockstat",
        "/proc/thread-self/net/stat/*",
        "/sys/module/nvidia/../other/initstate",
        "/sys/bus/pci/rescan",
        "/sys/bus/pci/devices/*/config",
        "/sys/bus/pci/devices/*/resource",
        "/sys/bus/pci/devices/*/*/net/*/address",
        "/sys/bus/pci/devices/*/*/block",
        "/sys/devices/system/node/node0/vmstat",
        "/sys/devices/system/memory/memory0/state",
        nullptr,
    };
    expect_with_gpus(patterns, "access --");
}

static void a_gpu_cell_has_a_boot_id_of_its_own(void **)
{
    HARNESS_NEEDS_ROOT();
    static const char path[] = "/proc/sys/kernel/random/boot_id";
    char hosts[64];
    struct harness h;
    assert_true(file_read_text(AT_FDCWD, path, 0, hosts, sizeof hosts));
    reach_open(&h, path, true, "");
    harness_run(&h);
    assert_true(harness_log_has(&h, "access r-\n"));
    assert_false(harness_log_has(&h, hosts));
    harness_close(&h);
    expect_reach(path, false, "", "access --");
}

/* hwloc needs these. */
static void each_cpu_is_a_core_of_one_socket(void **)
{
    HARNESS_NEEDS_ROOT();
    expect_reach("/sys/devices/system/cpu/cpu0/topology/thread_siblings", false, "",
                 "access r-\n00000001\n");
    expect_reach("/sys/devices/system/cpu/cpu0/topology/core_siblings", true, IMAGE, "access r-");
}

/* Entries whose covers are removed stand in for those of a newly loaded kernel module. */
static void an_entry_that_appears_before_the_start_is_covered(void **)
{
    HARNESS_NEEDS_ROOT();
    const pid_t child = fork();
    if (child == 0) {
        static const struct cell_spec spec;
        struct system_files f;
        CHECK(unshare(CLONE_NEWNS) == 0 &&
              mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);
        CHECK(system_files_open(&f, &spec) == 0 && system_files_mount_sys(&f, 0) == 0 &&
              system_files_mount_proc(&f, &spec) == 0);
        CHECK(umount2("/proc/cmdline", UMOUNT_NOFOLLOW) == 0 && umount2("/proc/tty", 0) == 0);
        CHECK(access("/proc/cmdline", F_OK) == 0 && access("/proc/tty/drivers", F_OK) == 0);
        f.listing_bytes--;
        CHECK(system_files_finish(&f, 1000, false) == 0);
        _exit(access("/proc/cmdline", F_OK) == 0 || access("/proc/tty/drivers", F_OK) == 0);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

/* Process 1 copies an image's /etc/hosts itself. */
static void etc_hosts_is_completed_and_its_link_reveals_no_hidden_file(void **)
{
    HARNESS_NEEDS_ROOT();
    expect_reach("/etc/hosts", false, IMAGE, "access r-\n" CELL_ETC_HOSTS "127.0.0.1 hive\n");
    assert_int_equal(symlink("/sys/devices/system/node/node0/vmstat", IMAGE "/etc/hosts"), 0);
    expect_reach("/etc/hosts", true, IMAGE, "access r-\n" CELL_ETC_HOSTS);
    assert_int_equal(unlink(IMAGE "/etc/hosts"), 0);
    assert_int_equal(symlink("file", IMAGE "/etc/hosts"), 0);
    expect_reach("/etc/hosts", false, IMAGE, IMAGE "/etc/file\n" CELL_ETC_HOSTS);
}

static void only_a_process_with_a_gpu_writes_in_proc(void **)
{
    HARNESS_NEEDS_ROOT();
    static const char *const names[] = {"/proc/self/comm", "/proc/thread-self/comm",
                                        "/proc/1/task/1/comm"};
    for (size_t i = 0; i < countof(names); i++) {
        struct harness h;
        harness_open(&h, "name", names[i]);
        *(i == 0 ? &h.spec.gpu : &h.spec.gpu_simulated) = 1;
        expect(&h, "child: -1\nname: renamed\n");
        expect_reach(names[i], false, "", "access r-");
    }
    assert_int_equal(symlink("/proc/1/oom_score_adj", IMAGE "/comm"), 0);
    expect_reach("/comm", false, IMAGE, "access r-");
    expect_reach("/proc/1/task/1/oom_score_adj", false, "", "access r-");
    expect_reach("/proc/1/task/1/mem", false, "", "access --");
    expect_reach("/proc/sys/kernel/hostname", true, "", "access r-");
    expect_reach("/proc/meminfo", true, "", "access r-");
    expect_reach("/proc/loadavg", true, "", "access r-");
}

/* Runs a Python program, in which read() returns a file's text, until its end. */
static void expect_python(const char *program, bool gpu)
{
    char text[2048];
    struct harness h;
    (void)snprintf(text, sizeof text,
                   "import os, time\ndef read(path):\n with open(path) as f: return "
                   "f.read()\n%s\nprint('passed')",
                   program);
    harness_open(&h, "-c", text);
    free(h.args[0]);
    h.args[0] = strdup("/usr/bin/python3");
    h.spec.cpu_millis = 1000;
    h.spec.gpu = gpu;
    expect(&h, "passed\n");
}

static void figures_follow_the_cell_also_in_an_open_file(void **)
{
    HARNESS_NEEDS_ROOT();
    expect_python("def available(): return int(read('/proc/meminfo').split()[7])\n"
                  "kept = os.open('/proc/meminfo', os.O_RDONLY)\n"
                  "text, before = os.pread(kept, 4096, 0), available()\n"
                  "memory = b'x' * (32 << 20)\n"
                  "while before - available() < 16 << 10: time.sleep(0.05)\n"
                  "assert os.pread(kept, 4096, 0) != text\n"
                  "for path in '/proc/uptime', '/proc/stat', '/proc/sys/kernel/random/uuid':\n"
                  " first = read(path)\n"
                  " while read(path) == first: time.sleep(0.05)",
                  false);
}

/* Each way has a new cell, since only a file's first open meets the lease. */
static void the_files_open_in_every_usual_way(void **)
{
    static const char *const ways[] = {
        "os.open(path, flags)",
        "os.open(path, os.O_NOFOLLOW)",
        "os.open(name, flags, dir_fd=proc)",
        "os.chdir('/proc/self') or os.open('../' + name, flags)",
        "os.open(f'/proc/self/fd/{os.open(path, os.O_PATH | flags)}', os.O_NONBLOCK)",
        /* open, or openat on arm64, which has no open */
        "call(*((2,) if os.uname().machine == 'x86_64' else (56, -100)), path.encode(), flags)",
        "call(437, proc, name.encode(), struct.pack('3Q', flags, 0, 4), 24)", /* NO_SYMLINKS */
    };
    for (size_t i = 0; i < countof(ways); i++) {
        char program[1024];
        (void)snprintf(program, sizeof program,
                       "import ctypes, stat, struct\n"
                       "call, proc = ctypes.CDLL(None).syscall, os.open('/proc', os.O_PATH)\n"
                       "flags = os.O_NONBLOCK | os.O_NOFOLLOW | os.O_NOCTTY | os.O_CLOEXEC\n"
                       "for name in 'cpuinfo', 'meminfo', 'stat', 'uptime', 'vmstat':\n"
                       " path = '/proc/' + name\n"
                       " assert os.lstat(path).st_mode == stat.S_IFREG | 0o444\n"
                       " assert os.read(%s, 1 << 20).endswith(b'\\n')",
                       ways[i]);
        expect_python(program, false);
    }
}

/* The second search opens its files long after the directory, since nobody reads its output. */
static void a_recursive_search_reads_the_files(void **)
{
    expect_python("import subprocess\n"
                  "grep = ['/bin/grep', '-rh', '--include=meminfo', 'MemTotal', '/proc']\n"
                  "assert b'MemTotal' in subprocess.run(grep, capture_output=True).stdout",
                  false);
    expect_python(
        "import fcntl, subprocess\n"
        "reader, writer = os.pipe()\n"
        "os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))\n"
        "grep = subprocess.Popen('/bin/grep -rc --line-buffered --exclude-dir=[0-9]* '\n"
        "  '--include=meminfo --include=uptime [0-9]'.split(), cwd='/proc', stdout=writer)\n"
        "os.close(writer)\n"
        "time.sleep(3)\n"
        "lines = open(reader).read().lstrip('\\0').split()\n"
        "assert {line.split(':')[0] for line in lines} >= {'meminfo', 'uptime'}, lines",
        false);
}

/* The time of the last write shows whether the sentry sleeps, and a stat does not wake it. */
static void unused_files_sleep_and_are_current_at_their_next_open(void **)
{
    expect_python(
        "kept = os.open('/proc/stat', os.O_RDONLY)\n"
        "def written(): return [os.stat(f'/proc/{name}').st_mtime_ns for name in ('stat', "
        "'uptime')]\n"
        "read('/proc/uptime')\n"
        "last = None\n"
        "while last != (last := written()): time.sleep(1.5)\n"
        "now = time.clock_gettime(time.CLOCK_BOOTTIME)\n"
        "assert float(os.read(os.open('/proc/uptime', os.O_NONBLOCK), 64).split()[0]) > now - 0.1\n"
        "text = os.pread(kept, 4096, 0)\n"
        "while os.pread(kept, 4096, 0) == text: time.sleep(0.05)",
        false);
}

static void concurrent_readers_get_whole_files(void **)
{
    expect_python("from concurrent.futures import ThreadPoolExecutor\n"
                  "paths = ['/proc/meminfo', '/proc/meminfo', '/proc/cpuinfo']\n"
                  "sizes = [len(read(path)) for path in paths]\n"
                  "texts = ThreadPoolExecutor(4).map(read, paths * 300)\n"
                  "assert all(sizes) and list(map(len, texts)) == sizes * 300",
                  false);
}

/* Python's own open would try again. */
static void a_signal_does_not_fail_an_open(void **)
{
    expect_python(
        "import ctypes, signal, struct\n"
        "libc = ctypes.CDLL(None)\n"
        "signal.signal(signal.SIGALRM, lambda *_: None)\n"
        "how, root = struct.pack('3Q', 0, 0, 0), os.open('/', os.O_PATH)\n"
        "ways = (lambda: libc.open(b'/proc/meminfo', 0),\n"
        " lambda: libc.open(b'/dev/null', os.O_NONBLOCK),\n"
        " lambda: libc.open(b'/tmp/lock', os.O_NONBLOCK | os.O_CREAT, 0o600),\n"
        " lambda: libc.openat(root, b'dev', os.O_NONBLOCK | os.O_PATH),\n"
        " lambda: libc.openat(root, b'dev', os.O_NONBLOCK | os.O_NOCTTY | os.O_DIRECTORY),\n"
        " lambda: libc.syscall(437, root, b'dev/null', how, ctypes.c_long(24)))\n"
        "for i in range(6000):\n"
        " signal.setitimer(signal.ITIMER_REAL, (1 + i // 6 % 50) / 1e6)\n"
        " os.close(ways[i % 6]())",
        false);
}

static void proc_net_lists_only_the_cells_sockets(void **)
{
    expect_python("import socket\n"
                  "server = socket.create_server(('127.0.0.1', 8123))\n"
                  "_, row = read('/proc/net/tcp').splitlines()\n"
                  "assert '0100007F:1FBB' in row",
                  false);
}

static void df_skips_the_covers(void **)
{
    expect_python("import subprocess\n"
                  "table = subprocess.check_output('df', stderr=subprocess.STDOUT, text=True)\n"
                  "assert '/tmp' in table and '/proc' not in table, table",
                  false);
}

static void dev_tty_needs_a_controlling_terminal(void **)
{
    expect_python("import errno\n"
                  "try: exit(os.open('/dev/tty', os.O_RDWR))\n"
                  "except OSError as error: assert error.errno == errno.ENXIO",
                  false);
}

/* libcuda compares the list with the CPUs of the NUMA nodes. */
static void a_gpu_cell_has_the_hosts_online_cpus(void **)
{
    char program[128];
    (void)snprintf(program, sizeof program,
                   "assert os.cpu_count() == %ld and len(os.sched_getaffinity(0)) == 1",
                   sysconf(_SC_NPROCESSORS_ONLN));
    expect_python(program, true);
    expect_python("assert os.cpu_count() == 1", false);
}

/* Gives a GPU cell the most mounts, and reads the last one, which is at the path. */
static void expect_mounted(const char *path, const char *root)
{
    static struct cell_mount mounts[CELL_MOUNTS_MAX];
    struct harness h;
    reach_open(&h, path, true, root);
    mounts[0] = h.mount;
    for (int i = 1; i < CELL_MOUNTS_MAX; i++) {
        mounts[i] = (struct cell_mount){.source = DRIVER "/params"};
        (void)snprintf(mounts[i].target, sizeof mounts[i].target, "/run/skep-gpu/lib/%d", i);
    }
    (void)snprintf(mounts[CELL_MOUNTS_MAX - 1].target, sizeof mounts[0].target, "%s", path);
    h.spec.mounts = mounts;
    h.spec.mounts_count = CELL_MOUNTS_MAX;
    expect(&h, "access r-\n" DRIVER "/params");
}

static void a_drivers_files_are_mounted_in_missing_and_in_large_directories(void **)
{
    HARNESS_NEEDS_ROOT();
    for (int i = 0; i < 500; i++) {
        char path[HARNESS_PATH_BYTES];
        (void)snprintf(path, sizeof path, IMAGE "/usr/share/%d/file", i);
        file_create(path);
    }
    expect_mounted("/usr/lib/firmware/nvidia/gsp.bin", IMAGE);
    expect_mounted("/usr/lib/firmware/nvidia/gsp.bin", "");
    expect_mounted("/var/run/nvidia-persistenced/socket", IMAGE);
    expect_mounted("/usr/share/vulkan/icd.d/nvidia_icd.json", IMAGE);
}

/* While the old root is attached, "/.." leads into it. */
static void a_link_in_an_image_creates_no_mount_point_on_the_host(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    assert_int_equal(mkdir(SCRATCH "/public", 0755), 0);
    assert_int_equal(chmod(SCRATCH "/public", 01777), 0);
    assert_int_equal(symlink("/.." SCRATCH "/public", IMAGE "/opt"), 0);
    reach_open(&h, "/etc/file", false, IMAGE);
    struct cell_mount mounts[] = {h.mount, {.source = IMAGE "/var", .target = "/opt/skep"}};
    h.spec.mounts = mounts;
    h.spec.mounts_count = 2;
    harness_run(&h);
    const bool refused = strstr(h.end_event.message, "/opt/skep") != nullptr;
    harness_close(&h);
    assert_int_equal(rmdir(SCRATCH "/public"), 0);
    assert_true(refused);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_gpu_cell_reads_the_drivers_files_and_it_writes_none),
        cmocka_unit_test(other_files_of_the_host_stay_unreachable),
        cmocka_unit_test(a_gpu_cell_has_a_boot_id_of_its_own),
        cmocka_unit_test(each_cpu_is_a_core_of_one_socket),
        cmocka_unit_test(an_entry_that_appears_before_the_start_is_covered),
        cmocka_unit_test(etc_hosts_is_completed_and_its_link_reveals_no_hidden_file),
        cmocka_unit_test(only_a_process_with_a_gpu_writes_in_proc),
        cmocka_unit_test(figures_follow_the_cell_also_in_an_open_file),
        cmocka_unit_test(the_files_open_in_every_usual_way),
        cmocka_unit_test(a_recursive_search_reads_the_files),
        cmocka_unit_test(unused_files_sleep_and_are_current_at_their_next_open),
        cmocka_unit_test(concurrent_readers_get_whole_files),
        cmocka_unit_test(a_signal_does_not_fail_an_open),
        cmocka_unit_test(proc_net_lists_only_the_cells_sockets),
        cmocka_unit_test(df_skips_the_covers),
        cmocka_unit_test(dev_tty_needs_a_controlling_terminal),
        cmocka_unit_test(a_gpu_cell_has_the_hosts_online_cpus),
        cmocka_unit_test(a_drivers_files_are_mounted_in_missing_and_in_large_directories),
        cmocka_unit_test(a_link_in_an_image_creates_no_mount_point_on_the_host),
    };
    return cmocka_run_group_tests(tests, host_setup, nullptr);
}
