#include "agent/volume/directory_space.h"

#include "agent/artifact/loop_fs.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/config/config.h"
#include "common/file.h"
#include "common/store/disk_space.h"

#include <signal.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>

#define SCHEDULER_DATA "/var/lib/skep/scheduler"
constexpr uint64_t SHORT_BYTES_MAX = UINT64_C(4) << 30;

enum {
    SHORT_FRACTION = 20,
    SURVEY_PAUSE_MS_MIN = 10 * 1000,
    SURVEY_PAUSE_FACTOR = 20, /* times the duration of the last walk */
};

static uint64_t total_bytes_of(const char *path)
{
    struct statvfs disk;
    return statvfs(path, &disk) == 0 ? disk.f_blocks * disk.f_frsize : 0;
}

/* A directory with a project quota reports the quota as its size. */
static bool is_on_disk_of(const struct cell_directory *found, const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && st.st_dev == found->device &&
           total_bytes_of(path) == found->total_bytes;
}

bool directory_space_is_unbounded(const struct cell_directory *found, const char *data)
{
    return is_on_disk_of(found, data) || is_on_disk_of(found, SCHEDULER_DATA);
}

uint64_t directory_space_floor(const char *data)
{
    return disk_floor_bytes(total_bytes_of(data), CONFIG_FREE_BYTES_MIN_DEFAULT);
}

uint64_t directory_space_margin(const char *data)
{
    return disk_alert_bytes(total_bytes_of(data), directory_space_floor(data));
}

enum shared_shortage directory_space_shortage(const struct cell_directory *found,
                                              uint64_t margin_bytes)
{
    const uint64_t bound_bytes = found->bound_bytes;
    uint64_t short_bytes = (bound_bytes != 0 ? bound_bytes : found->total_bytes) / SHORT_FRACTION;
    if (short_bytes > SHORT_BYTES_MAX) {
        short_bytes = SHORT_BYTES_MAX;
    }
    if (margin_bytes != 0) {
        short_bytes = margin_bytes;
    }
    if (found->free_bytes < short_bytes) {
        const uint64_t inode_bytes = (found->files - found->free_files) * LOOP_FS_INODE_BYTES;
        const bool is_at_bound =
            bound_bytes != 0 && found->used_bytes + inode_bytes + 2 * short_bytes >= bound_bytes;
        return is_at_bound ? SHORTAGE_BOUND : SHORTAGE_DISK;
    }
    return found->free_files < found->files / SHORT_FRACTION ? SHORTAGE_FILES : SHORTAGE_NONE;
}

/* ---- The largest volume ---- */

static void survey_begin(struct volume_survey *s, const char *program, const char *root,
                         uint64_t now_ms)
{
    const char *const args[] = {program, CELL_MEASURE_VOLUMES, root, nullptr};
    char *const env[] = {nullptr};
    s->begun_ms = now_ms;
    s->due_ms = now_ms + SURVEY_PAUSE_MS_MIN;
    AUTO_CLOSE int report = file_in_memory("volumes", bytes_of("", 0));
    const struct child_options options = {.fds = {-1, report, -1}, .count = 3, .env = env};
    if (report >= 0 && status_is_ok(child_spawn(program, args, &options, &s->pid, nullptr))) {
        s->report_fd = fd_steal(&report);
    }
}

static void survey_collect(struct volume_survey *s, uint64_t now_ms)
{
    struct cell_volume_sizes sizes = {};
    if (file_read_at(s->report_fd, &sizes, sizeof sizes, 0) == (ssize_t)sizeof sizes) {
        s->sizes = sizes;
    }
    cleanup_close(&s->report_fd);
    s->pid = 0;
    s->is_known = true;
    const uint64_t pause_ms = (now_ms - s->begun_ms) * SURVEY_PAUSE_FACTOR;
    s->due_ms = now_ms + (pause_ms > SURVEY_PAUSE_MS_MIN ? pause_ms : SURVEY_PAUSE_MS_MIN);
}

void volume_survey_step(struct volume_survey *s, const char *program, const char *root,
                        uint64_t now_ms)
{
    if (s->is_killed) {
        volume_survey_close(s);
    } else if (s->pid == 0 && now_ms >= s->due_ms) {
        survey_begin(s, program, root, now_ms);
    } else if (s->pid != 0 && waitpid(s->pid, nullptr, WNOHANG) != 0) {
        survey_collect(s, now_ms);
    }
}

/* A process that waits for a busy disk ends late, and the loop must not wait for that. */
void volume_survey_close(struct volume_survey *s)
{
    if (s->pid != 0 && !s->is_killed) {
        (void)kill(s->pid, SIGKILL);
        cleanup_close(&s->report_fd);
    }
    const bool remains = s->pid != 0 && waitpid(s->pid, nullptr, WNOHANG) == 0;
    *s = (struct volume_survey){.pid = remains ? s->pid : 0, .is_killed = remains};
}
