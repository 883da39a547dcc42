#include "agent/check/root_trial.h"

#include "agent/artifact/loop_device.h"
#include "agent/cell/id_map.h"
#include "agent/cell/image_overlay.h"
#include "agent/layer/layer_pack.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#define FILE_NAME "file"
#define FIX_CONTAINER "make the agent's container privileged, and restart the agent"
#define FIX_IMAGES                                                                                 \
    "run modprobe -a erofs loop, or make its container privileged, and restart the agent"
#define FIX_MODULE "run modprobe overlay, and restart the agent"
#define FIX_KERNEL "install Linux 5.19 or later"

enum { TRIAL_BYTES = 1 << 20, TRIAL_INODES = 64 };

struct root_trial {
    const char *directory;
    uint32_t first_id;
    struct errmsg *msg;
    struct status status;
};

static struct status step_fail(const struct root_trial *t, const char *step, const char *fix)
{
    return status_fail(t->msg, STATUS_UNSUPPORTED, "the agent cannot %s (%s); %s", step,
                       strerror(errno), fix);
}

static struct status image_write(const struct root_trial *t, int source, int image)
{
    const struct layer_packing how = {
        .upper = source, .image = image, .bytes_max = TRIAL_BYTES, .plain = true};
    return status_prefix(t->msg, layer_pack(&how, t->msg), "the agent cannot write a test image");
}

/* Mounts the files of `source` at "image". A full disk must not fail the trial, so the image is in
 * memory if a loop device is there. Since Linux 6.12, a file on a disk needs none. */
static struct status image_mount(const struct root_trial *t, int source, int disk)
{
    char device[LOOP_DEVICE_PATH_BYTES];
    AUTO_CLOSE int in_memory = open(".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (in_memory < 0) {
        return step_fail(t, "write to a tmpfs", FIX_CONTAINER);
    }
    TRY(image_write(t, source, in_memory));
    AUTO_CLOSE int loop = loop_device_attach(in_memory, false, device);
    AUTO_CLOSE int on_disk = -1;
    if (loop < 0) {
        on_disk = openat(disk, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
        if (on_disk < 0) {
            return step_fail(t, "mount images", FIX_IMAGES);
        }
        TRY(image_write(t, source, on_disk));
        (void)snprintf(device, sizeof device, "/proc/self/fd/%d", on_disk);
    }
    if (mount(device, "image", "erofs", MS_RDONLY | MS_NODEV | MS_NOSUID, nullptr) != 0) {
        return step_fail(t, "mount images", FIX_IMAGES);
    }
    return status_ok();
}

static struct status overlay_mount(const struct root_trial *t, int ids)
{
    struct image_overlay o = {.ids = ids, .owners = {.first = t->first_id}};
    if (!image_overlay_add(&o, "image")) {
        return step_fail(t, "map the owners of an image", FIX_KERNEL);
    }
    if (!image_overlay_mount(&o, "upper", false)) {
        return step_fail(t, "mount an overlay of an image",
                         errno == ENODEV ? FIX_MODULE : FIX_KERNEL);
    }
    return status_ok();
}

/* The overlay copies the file up, and must give the copy the mapped owner. */
static struct status file_change(const struct root_trial *t)
{
    struct stat copy;
    AUTO_CLOSE int fd = open(IMAGE_OVERLAY_POINT "/" FILE_NAME, O_WRONLY | O_CLOEXEC);
    if (fd < 0 || stat("upper/" FILE_NAME, &copy) != 0) {
        return step_fail(t, "change a file of an image", FIX_KERNEL);
    }
    if (copy.st_uid != t->first_id) {
        return status_fail(t->msg, STATUS_UNSUPPORTED,
                           "overlayfs ignores the mapped owners of an image; " FIX_KERNEL);
    }
    return status_ok();
}

static struct status steps_run(const struct root_trial *t)
{
    AUTO_CLOSE int disk = open(t->directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
        return step_fail(t, "create a mount namespace", FIX_CONTAINER);
    }
    /* Once the tmpfs covers "/", the kernel sees a chroot, and refuses user namespaces. */
    const struct id_map map = id_map_of_image(t->first_id, 0, 0);
    AUTO_CLOSE int ids = id_map_open(&map, &map);
    if (ids < 0) {
        return step_fail(t, "create a user namespace for cells.id_ranges", FIX_CONTAINER);
    }
    AUTO_CLOSE int memory = tmpfs_open(TRIAL_BYTES, TRIAL_INODES);
    if (!mount_staging_attach(memory)) {
        return step_fail(t, "mount a tmpfs", FIX_CONTAINER);
    }
    const bool is_filled = mkdir("image", 0700) == 0 && mkdir("source", 0755) == 0 &&
                           mknod("source/" FILE_NAME, S_IFREG | 0644, 0) == 0;
    AUTO_CLOSE int source = is_filled ? open("source", O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (source < 0) {
        return step_fail(t, "write to a tmpfs", FIX_CONTAINER);
    }
    TRY(image_mount(t, source, disk));
    TRY(overlay_mount(t, ids));
    return file_change(t);
}

static void thread_run(void *data)
{
    struct root_trial *t = data;
    t->status = steps_run(t);
}

struct status root_trial_run(const char *directory, uint32_t first_id, struct errmsg *msg)
{
    struct root_trial t = {.directory = directory, .first_id = first_id, .msg = msg};
    uv_thread_t thread;
    const int error = uv_thread_create(&thread, thread_run, &t);
    if (error != 0) {
        errno = -error;
        return step_fail(&t, "start a thread", "restart the agent");
    }
    (void)uv_thread_join(&thread);
    return t.status;
}
