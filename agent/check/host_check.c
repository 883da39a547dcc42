#include "agent/check/host_check.h"

#include "agent/artifact/ephemeral_fs.h"
#include "agent/check/host_gpus.h"
#include "agent/check/host_image.h"
#include "agent/check/program/check_program.h"
#include "agent/check/root_support.h"
#include "agent/egress/firewall.h"
#include "agent/egress/nft.h"
#include "common/cleanup.h"
#include "common/host_programs.h"
#include "common/mem.h"

#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

static bool cell_check(struct host_rig *rig)
{
    struct check_result r;
    host_rig_cell(rig, (struct check_order){.steps = nullptr}, &r);
    check_result_suggest(&r, "run skep-agent walls, and check the section cells of agent.yaml");
    host_rig_report(rig, "cell", "", HOST_FAILED, &r);
    return r.passed;
}

static void root_check(struct host_rig *rig)
{
    struct errmsg why = {""};
    struct check_result r = {.passed = false};
    if (rig->image[0] == '\0') {
        host_rig_note(rig, "writable-root", "", HOST_SKIPPED, "no image works");
        return;
    }
    root_support_check(rig->options->config, rig->directory, &why);
    const bool offered = why.text[0] == '\0';
    if (offered) {
        const struct check_order order = {
            .steps = CHECK_STEPS_NONE, .own.root = rig->image, .writable_root = true};
        host_rig_cell(rig, order, &r);
        check_result_suggest(&r, "set cells.id_ranges.count to 0, so that roots are read-only");
    } else {
        char *fix = why.text;
        check_result_set(&r, false, strsep(&fix, ";"));
        check_result_suggest(&r, fix != nullptr ? fix + 1 : HOST_RIG_FIX_REPORT);
    }
    host_rig_report(rig, "writable-root", "", offered ? HOST_FAILED : HOST_WARNING, &r);
}

static bool snapshot_check(struct host_rig *rig)
{
    if (rig->options->checkpoint == nullptr || rig->options->config->snapshot_memory_max == 0) {
        host_rig_note(rig, "snapshot", "", HOST_SKIPPED,
                      rig->options->checkpoint == nullptr ? "skep-checkpoint is not installed"
                                                          : "limits.snapshot_memory is 0");
        return false;
    }
    struct check_result r;
    host_rig_snapshot(rig, (struct snapshot_check){.gpu = nullptr}, &r);
    if (strstr(r.text, "XSAVE") != nullptr) {
        check_result_suggest(&r, "give the virtual machine a CPU model with XSAVE, such as QEMU's "
                                 "-cpu host, and boot without noxsave");
    }
    check_result_suggest(
        &r, "use a kernel with CONFIG_CHECKPOINT_RESTORE, and a kernel.yama.ptrace_scope below 3");
    host_rig_report(rig, "snapshot", "", HOST_FAILED, &r);
    return r.passed;
}

static void python_check(struct host_rig *rig)
{
    char python[HOST_PYTHON_BYTES];
    const char *const argv[] = {
        host_python(python), "-ISc",
        "import sys; print('Python', sys.version.split()[0]); sys.exit(sys.version_info < (3, 10))",
        nullptr};
    struct check_result r;
    host_rig_program(rig, argv, nullptr, nullptr, &r);
    check_result_suggest(&r,
                         "install Python 3.10 or later as /usr/bin/python3 or /usr/bin/python3.N"
                         ", or give Python functions an image");
    host_rig_report(rig, "python", "", HOST_WARNING, &r);
}

static void fscrypt_check(struct host_rig *rig)
{
    struct errmsg msg = {""};
    struct check_result r = {.passed = false};
    AUTO_CLOSE int mount_fd = -1;
    const bool made = status_is_ok(ephemeral_fs_make(rig->directory, &mount_fd, &msg));
    check_result_set(&r, made, made ? "an agent can encrypt code and images" : msg.text);
    check_result_suggest(&r, "keep the agent's data directory on an encrypted disk, or set "
                             "allow_unencrypted: yes in agent.yaml; otherwise the node starts no "
                             "instance in a cluster with a key");
    host_rig_report(rig, "fscrypt", "", HOST_WARNING, &r);
}

static void firewall_check(struct host_rig *rig)
{
    struct firewall_block block;
    struct check_result r = {.passed = false};
    if (geteuid() != 0 || rig->options->config->network.off) {
        return;
    }
    struct errmsg msg = {.text = ""};
    if (nft_apply("list tables", &msg).code == STATUS_UNSUPPORTED) {
        host_rig_note(rig, "firewall", "", HOST_SKIPPED, msg.text);
        return;
    }
    firewall_look(&block);
    const bool passes = block.what[0] == '\0';
    check_result_set(&r, passes,
                     passes ? "no nftables chain drops the packets of cells" : block.what);
    check_result_suggest(&r, block.fix);
    host_rig_report(rig, "firewall", "", HOST_WARNING, &r);
}

static void checks_run(struct host_rig *rig, json_t *report)
{
    struct host_abilities can = {.cells = cell_check(rig)};
    if (rig->options->quick) {
        return;
    }
    if (can.cells) {
        host_image_check(rig);
        can.snapshots = snapshot_check(rig);
    } else {
        host_rig_note(rig, "image", "", HOST_SKIPPED, "no cell starts");
        host_rig_note(rig, "snapshot", "", HOST_SKIPPED, "no cell starts");
    }
    root_check(rig);
    python_check(rig);
    fscrypt_check(rig);
    firewall_check(rig);
    (void)json_object_set_new(report, "gpu", host_gpus_check(rig, can));
    host_image_unmount(rig);
}

json_t *host_check_run(const struct host_check_options *options)
{
    /* In a mount namespace of its own, even a killed check leaves no mount behind. */
    if (unshare(CLONE_NEWNS) == 0) {
        (void)mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr);
    }
    json_t *report = mem_must(json_pack("{s[]}", "checks"));
    struct host_rig rig;
    struct errmsg msg = {"out of memory"};
    if (status_is_ok(host_rig_open(&rig, options, json_object_get(report, "checks"), &msg))) {
        checks_run(&rig, report);
    } else {
        host_rig_note(&rig, "cell", "", HOST_FAILED, msg.text);
    }
    host_rig_close(&rig);
    if (rig.interrupted) {
        json_decref(report);
        return nullptr;
    }
    return report;
}
