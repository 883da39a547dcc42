#include "agent/cell/id_map.h"

#include "agent/cell/common/id_range.h"
#include "common/check.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Exchanges `count` IDs from a on with as many from b on. */
struct swap {
    uint32_t a, b, count;
};

/* Also shortens *run to the number of consecutive IDs that move together with this one. */
static uint32_t swap_apply(struct swap s, uint32_t id, uint32_t *run)
{
    const uint32_t edges[] = {s.a, s.a + s.count, s.b, s.b + s.count};
    for (size_t i = 0; i < countof(edges); i++) {
        if (edges[i] > id && edges[i] - id < *run) {
            *run = edges[i] - id;
        }
    }
    return id - s.a < s.count ? id - s.a + s.b : id - s.b < s.count ? id - s.b + s.a : id;
}

static void line_add(struct id_map *map, uint32_t id, uint32_t host, uint32_t count)
{
    const size_t used = strlen(map->text);
    CHECK(sizeof map->text - used > 3 * sizeof "4294967295");
    (void)snprintf(map->text + used, sizeof map->text - used, "%u %u %u\n", id, host, count);
}

/* Applies both swaps in order, and omits host IDs from `end` on. */
static struct id_map map_of_swaps(struct swap first, struct swap second, uint32_t end)
{
    struct id_map map = {""};
    for (uint32_t id = 0; id < UINT32_MAX;) {
        uint32_t run = UINT32_MAX - id;
        const uint32_t host = swap_apply(second, swap_apply(first, id, &run), &run);
        if (host < end) {
            line_add(&map, id, host, run);
        }
        id += run;
    }
    return map;
}

struct id_map id_map_share(struct id_map map, uint32_t host, uint32_t shared)
{
    const struct swap swap = {host, shared, 1};
    struct id_map out = {""};
    for (char *at = map.text; *at != '\0'; at++) {
        const uint32_t id = (uint32_t)strtoul(at, &at, 10), to = (uint32_t)strtoul(at, &at, 10);
        const uint32_t count = (uint32_t)strtoul(at, &at, 10);
        for (uint32_t done = 0, run = 0; done < count; done += run) {
            run = count - done;
            const uint32_t swapped = shared != 0 ? swap_apply(swap, to + done, &run) : to;
            line_add(&out, id + done, swapped, run);
        }
    }
    return out;
}

struct host_ids id_map_ids(const struct cell_spec *spec, uint32_t first_id)
{
    return (struct host_ids){first_id, spec->namespace_user, spec->user, spec->group};
}

struct id_map id_map_of_image(uint32_t first_id, uint32_t own, uint32_t shared)
{
    struct id_map map = {""};
    line_add(&map, 0, first_id, CELL_IDS);
    return id_map_share(map, first_id + own, shared);
}

struct id_map id_map_of_owner(uint32_t owner, uint32_t id)
{
    return map_of_swaps((struct swap){owner, id, 1}, (struct swap){}, UINT32_MAX);
}

struct id_map id_map_of_users(uint32_t owner, uint32_t first_id, uint32_t user)
{
    return map_of_swaps((struct swap){owner, ID_RANGE_STORED + user, 1},
                        (struct swap){ID_RANGE_STORED, first_id, CELL_IDS},
                        first_id == 0 ? CELL_IDS : UINT32_MAX);
}

static bool map_write(pid_t pid, const char *file, const struct id_map *map)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, file);
    return file_write_setting(AT_FDCWD, path, map->text);
}

/* Only a process can begin a user namespace; this one just waits. */
int id_map_open(const struct id_map *users, const struct id_map *groups)
{
    int ends[2];
    struct clone_args args = {.flags = CLONE_NEWUSER};
    char path[64];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return -1;
    }
    const pid_t pid = (pid_t)syscall(SYS_clone3, &args, sizeof args);
    if (pid == 0) {
        (void)close(ends[1]);
        (void)!read(ends[0], path, 1);
        (void)syscall(SYS_exit_group, 0);
    }
    (void)snprintf(path, sizeof path, "/proc/%d/ns/user", (int)pid);
    const bool mapped =
        pid > 0 && map_write(pid, "uid_map", users) && map_write(pid, "gid_map", groups);
    const int fd = mapped ? open(path, O_RDONLY | O_CLOEXEC) : -1, error = errno;
    (void)close(ends[0]);
    (void)close(ends[1]);
    if (pid > 0) {
        (void)TEMP_FAILURE_RETRY(waitpid(pid, nullptr, __WALL));
    }
    errno = error;
    return fd;
}

bool id_map_apply(int namespace_fd, int tree)
{
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_IDMAP,
                                    .userns_fd = (uint32_t)namespace_fd};
    return mount_setattr(tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0;
}
