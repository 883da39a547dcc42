#include "agent/check/host_image.h"

#include "agent/artifact/image_file.h"
#include "agent/check/program/check_program.h"
#include "common/folders.h"
#include "common/host_programs.h"

#include <dlfcn.h>
#include <gnu/lib-names.h>
#include <stdio.h>
#include <unistd.h>

static const struct digest image_name = {{0}};

/* Copies a file of the host to the same path below root. */
static struct status file_copy(const char *root, const char *path, struct errmsg *msg)
{
    char target[2 * PATH_MAX];
    uv_fs_t request;
    (void)snprintf(target, sizeof target, "%s%s", root, path);
    TRY(folders_make_above(target, msg));
    const int rc = uv_fs_copyfile(NULL, &request, path, target, 0, NULL);
    uv_fs_req_cleanup(&request);
    return rc == 0 ? status_ok()
                   : status_fail(msg, STATUS_IO, "copy %.200s to %.200s: %s", path, root,
                                 uv_strerror(rc));
}

static struct status root_fill(const char *root, struct errmsg *msg)
{
    /* What skep-check and NVIDIA's libraries are linked against. */
    static const char *const libraries[] = {LIBC_SO,  LIBM_SO,       LIBDL_SO,
                                            LIBRT_SO, LIBPTHREAD_SO, LIBGCC_S_SO};
    char directory[PATH_MAX];
    void *libc = dlopen(LIBC_SO, RTLD_LAZY | RTLD_NOLOAD);
    if (libc == NULL || dlinfo(libc, RTLD_DI_ORIGIN, directory) != 0) {
        return status_fail(msg, STATUS_NOT_FOUND, "cannot find " LIBC_SO);
    }
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        char path[PATH_MAX + 32];
        (void)snprintf(path, sizeof path, "%s/%s", directory, libraries[i]);
        TRY(access(path, F_OK) == 0 ? file_copy(root, path, msg) : status_ok());
    }
    return file_copy(root, "/lib64/" LD_SO, msg);
}

static void image_mount(struct host_rig *rig, struct check_result *r)
{
    char root[HOST_RIG_DIRECTORY_BYTES + 8], file[IMAGE_FILE_PATH_BYTES];
    struct errmsg msg = {""};
    (void)snprintf(root, sizeof root, "%s/root", rig->directory);
    image_file_path(rig->directory, &image_name, "erofs", file);
    if (!status_is_ok(root_fill(root, &msg))) {
        check_result_set(r, false, msg.text);
        check_result_suggest(r, "set TMPDIR to a directory with free space");
        return;
    }
    char own[PATH_MAX];
    host_rig_program(rig,
                     (const char *[]){host_mkfs_erofs(own), "--quiet", "-x-1", file, root, NULL},
                     NULL, NULL, r);
    check_result_suggest(r, "install erofs-utils");
    if (r->passed && (!status_is_ok(image_file_able(&msg)) ||
                      !status_is_ok(image_file_mount(rig->directory, &image_name, &msg)))) {
        check_result_set(r, false, msg.text);
        check_result_suggest(r, "run modprobe -a erofs loop; a container must be privileged");
    }
}

void host_image_check(struct host_rig *rig)
{
    struct check_result r = {.passed = false};
    char mounted[IMAGE_FILE_PATH_BYTES];
    image_file_path(rig->directory, &image_name, "mnt", mounted);
    image_mount(rig, &r);
    if (r.passed) {
        host_rig_cell(rig, (struct check_order){.steps = CHECK_STEPS_NONE, .own.root = mounted},
                      &r);
        check_result_suggest(&r, HOST_RIG_FIX_REPORT);
    }
    if (r.passed) {
        (void)snprintf(rig->image, sizeof rig->image, "%s", mounted);
    }
    host_rig_report(rig, "image", "", HOST_FAILED, &r);
}

void host_image_unmount(struct host_rig *rig)
{
    (void)!status_is_ok(image_file_unmount(rig->directory, &image_name, NULL));
    rig->image[0] = '\0';
}
