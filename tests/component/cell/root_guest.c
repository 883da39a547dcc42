/* Runs in the cells of root_test.c: `guest ACTION`. It prints the first claim that fails. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <netinet/in.h>
#include <pty.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define CLAIM(what) claim(what, #what, __LINE__)

static void claim(bool holds, const char *text, int line)
{
    if (!holds) {
        dprintf(STDOUT_FILENO, "line %d: %s: %s\n", line, text, strerror(errno));
        _exit(1);
    }
}

static bool put(const char *path, const char *text)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    return fd >= 0 && write(fd, text, strlen(text)) >= 0 && close(fd) == 0;
}

static bool has(const char *path, const char *text)
{
    char found[64] = "";
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    return read(fd, found, sizeof found - 1) >= 0 && close(fd) == 0 && strcmp(found, text) == 0;
}

static struct stat stat_of(const char *path)
{
    struct stat st = {};
    claim(lstat(path, &st) == 0, path, __LINE__);
    return st;
}

static unsigned long capabilities(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2] = {};
    CLAIM(syscall(SYS_capget, &header, data) == 0);
    return (unsigned long)data[1].permitted << 32 | data[0].permitted;
}

static void become(uid_t id)
{
    CLAIM(setgroups(1, &id) == 0 && setgid(id) == 0 && setuid(id) == 0);
}

/* What a server does without root. */
static void serve(void)
{
    const struct sockaddr_in port = {.sin_family = AF_INET, .sin_port = htons(80)};
    const struct sockaddr_un local = {.sun_family = AF_UNIX, .sun_path = "/home/app/socket"};
    int master, slave;
    CLAIM(capabilities() == 0 && setuid(0) != 0);
    CLAIM(!put("/etc/motd", "x") && errno == EACCES);
    CLAIM(has("/home/app/model", "weights") && put("/tmp/f", "x") && put("/dev/shm/f", "x"));
    CLAIM(put("/dev/stdout", "out\n") && put("/dev/stderr", "err\n"));
    CLAIM(bind(socket(AF_INET, SOCK_STREAM, 0), (const void *)&port, sizeof port) == 0);
    CLAIM(bind(socket(AF_UNIX, SOCK_STREAM, 0), (const void *)&local, sizeof local) == 0);
    CLAIM(stat_of(local.sun_path).st_uid == 33);
    CLAIM(inotify_add_watch(inotify_init1(IN_CLOEXEC), "/home/app", IN_CREATE) >= 0);
    CLAIM(openpty(&master, &slave, nullptr, nullptr, nullptr) == 0);
}

static void drop(void)
{
    CLAIM(getuid() == 0 && capabilities() == 0xfb);
    become(33);
    serve();
}

static void user(void)
{
    gid_t groups[2];
    CLAIM(getuid() == 33 && getgid() == 34 && getgroups(2, groups) == 1 && groups[0] == 65535);
    serve();
}

static void change(void)
{
    CLAIM(stat_of("/").st_uid == 0 && stat_of("/home/app").st_uid == 33);
    CLAIM(put("/etc/motd", "!") && has("/etc/motd", "image!"));
    CLAIM(rename("/home/app", "/moved") == 0 && unlink("/moved/model") == 0);
    CLAIM(chown("/moved", 65535, 65535) == 0 && chown("/moved", 65536, 0) != 0);
    CLAIM(put("/script", "#!/guest nothing\n") && chmod("/script", 0755) == 0);
    CLAIM(!put("/dev/new", "") && errno == EROFS);
    CLAIM(execl("/script", "script", nullptr) == 0);
}

static void nothing(void)
{
}

static void stay(void)
{
    become(33);
    CLAIM(put("/dev/stdout", "staying\n"));
    pause();
}

static void timer(void)
{
    timer_t id;
    CLAIM(timer_create(CLOCK_MONOTONIC, nullptr, &id) == 0);
}

static void layered(void)
{
    CLAIM(has("/etc/motd", "layer") && has("/home/app/model", "weights"));
}

static void mounted(void)
{
    CLAIM(put("/dev/null", "") && put("/tmp/f", "") && access("/proc/self/status", R_OK) == 0);
    CLAIM(has("/opt/code/f", "code"));
}

static void gpu(void)
{
    CLAIM(put("/proc/self/comm", "cuda") && !put("/opt/code/f", "") && !put("/sys/new", ""));
    become(33);
    CLAIM(put("/dev/dri/card0", "x") && access("/sys/devices/system/cpu/online", R_OK) == 0);
    mounted();
}

static void fill(void)
{
    static const char block[1 << 16];
    const int fd = open("/full", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    while (write(fd, block, sizeof block) > 0) {
    }
    CLAIM(errno == ENOSPC && labs(stat_of("/full").st_size - (8 << 20)) < 1 << 20);
}

static void files(void)
{
    char name[32];
    int count = 0;
    do {
        snprintf(name, sizeof name, "/tmp/%d", count++);
    } while (mknod(name, S_IFREG, 0) == 0);
    CLAIM(errno == ENOSPC && count > 16000 && count <= 16384);
}

static void disk(void)
{
    const int fd = open("/large", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    CLAIM(posix_fallocate(fd, 0, 9 << 20) == 0);
    become(33);
    CLAIM(access("/scratch/f", F_OK) != 0 && put("/scratch/f", "x"));
}

/* As the entry point of a database. */
static void store(void)
{
    CLAIM(stat_of("/data").st_uid == 0 && put("/data/own", "0"));
    CLAIM(chown("/data", 999, 999) == 0 && chmod("/data", 0700) == 0);
    become(999);
    CLAIM(put("/data/rows", "1"));
}

static void load(void)
{
    CLAIM(stat_of("/data").st_uid == 999 && stat_of("/data/rows").st_gid == 999);
    CLAIM(has("/data/rows", "1") && (getuid() != 0 || stat_of("/data/own").st_uid == 0));
}

static void set_id(void)
{
    char name[32];
    CLAIM(put("/data/f", "") && put("/tmp/f", "") && chdir("/tmp") == 0);
    CLAIM(chmod("f", 04755) == 0 && stat_of("f").st_mode == (S_IFREG | 04755));
    CLAIM(fchmod(open("f", O_RDONLY | O_CLOEXEC), 02700) == 0);
    CLAIM(stat_of("f").st_mode == (S_IFREG | 02700));
    CLAIM(mkdir("d", 0700) == 0 && fchmodat(open("/", O_PATH | O_CLOEXEC), "tmp/d", 02770, 0) == 0);
    CLAIM(stat_of("d").st_mode == (S_IFDIR | 02770));
    CLAIM(chmod("missing", 04755) != 0 && errno == ENOENT);
    const int fd = open("/data/f", O_RDONLY | O_CLOEXEC);
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    CLAIM(symlink("/data/f", "link") == 0 && chmod("link", 04755) != 0 && errno == EPERM);
    CLAIM(chmod(name, 02755) != 0 && errno == EPERM && fchmod(fd, 04755) != 0 && errno == EPERM);
    CLAIM(open("/data/new", O_CREAT | O_CLOEXEC, 04755) < 0 && errno == EPERM);
    if (getuid() == 0) {
        CLAIM(chmod("/home/app/model", 06755) == 0);
        CLAIM(stat_of("/home/app/model").st_mode == (S_IFREG | 06755));
        become(33);
        CLAIM(chmod("/etc/motd", 04777) != 0 && errno == EPERM && chmod("/home/app", 02700) == 0);
    }
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } actions[] = {
        {"drop", drop},     {"user", user},       {"change", change},   {"nothing", nothing},
        {"stay", stay},     {"layered", layered}, {"mounted", mounted}, {"fill", fill},
        {"files", files},   {"disk", disk},       {"store", store},     {"load", load},
        {"set-id", set_id}, {"gpu", gpu},         {"timer", timer},
    };
    for (size_t i = 0; argc > 1 && i < countof(actions); i++) {
        if (strcmp(argv[1], actions[i].name) == 0) {
            actions[i].run();
            return 0;
        }
    }
    return 2;
}
