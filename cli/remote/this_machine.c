#include "cli/remote/this_machine.h"

#include "cli/host/host.h"
#include "cli/remote/ssh.h"
#include "common/child_spawn.h"
#include "common/mem.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

struct host_answer {
    char destination[SSH_DESTINATION_BYTES_MAX + 1];
    bool is_this;
    struct host_answer *next;
};

static struct host_answer *answers;

static bool remember(const char *destination, bool is_this)
{
    struct host_answer *a = mem_must(mem_zalloc(1, sizeof *a));
    (void)snprintf(a->destination, sizeof a->destination, "%s", destination);
    a->is_this = is_this;
    a->next = answers;
    answers = a;
    return is_this;
}

static bool address_is_own(const struct sockaddr *address, const struct ifaddrs *all)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;
    bool own = address->sa_family == AF_INET && ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    for (const struct ifaddrs *a = all; a != nullptr && !own; a = a->ifa_next) {
        const struct sockaddr_in *has4 = (const void *)a->ifa_addr;
        const struct sockaddr_in6 *has6 = (const void *)a->ifa_addr;
        own =
            a->ifa_addr != nullptr && a->ifa_addr->sa_family == address->sa_family &&
            (address->sa_family == AF_INET ? has4->sin_addr.s_addr == v4->sin_addr.s_addr
                                           : IN6_ARE_ADDR_EQUAL(&has6->sin6_addr, &v6->sin6_addr));
    }
    return own;
}

/* A machine need not resolve its own name. */
static bool name_is_own(const char *host)
{
    char own[NAME_BYTES_MAX + 1];
    struct addrinfo *found = nullptr;
    struct ifaddrs *all = nullptr;
    if (getaddrinfo(host, nullptr, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0) {
        host_short_name(own);
        return strcasecmp(host, own) == 0;
    }
    bool is_own = false;
    if (getifaddrs(&all) == 0) {
        for (const struct addrinfo *a = found; a != nullptr && !is_own; a = a->ai_next) {
            is_own = address_is_own(a->ai_addr, all);
        }
        freeifaddrs(all);
    }
    freeaddrinfo(found);
    return is_own;
}

static bool has_root(struct errmsg *msg)
{
    struct child c = {.pid = 0};
    bool has = geteuid() == 0;
    if (!has && status_is_ok(child_start_attached(
                    &c, (const char *[]){"sudo", "-n", "true", nullptr}, -1, msg))) {
        has = status_is_ok(child_finish(&c, msg));
    }
    child_close(&c);
    return has;
}

bool this_machine_is(const char *destination)
{
    for (const struct host_answer *a = answers; a != nullptr; a = a->next) {
        if (strcmp(a->destination, destination) == 0) {
            return a->is_this;
        }
    }
    /* A container that shares its host's network has that host's addresses, but no systemd. */
    if (access("/run/systemd/system", F_OK) != 0 || !name_is_own(ssh_host_of(destination))) {
        return remember(destination, false);
    }
    struct ssh_target target;
    ssh_target_find(destination, &target);
    const struct passwd *login = getpwuid(getuid());
    const bool as_self =
        target.user[0] == '\0' || (login != nullptr && strcmp(login->pw_name, target.user) == 0);
    return remember(destination,
                    target.is_direct && name_is_own(target.host) && (as_self || has_root(nullptr)));
}

void this_machine_claim(void)
{
    (void)remember(THIS_MACHINE, true);
}

struct status this_machine_sudo(struct errmsg *msg)
{
    static const char *const argv[] = {
        "sudo", "-v", "-p", "Skep needs root on this machine. Password of %p: ", nullptr};
    const struct child_options terminal = {.fds = {-1, STDERR_FILENO, STDERR_FILENO}, .count = 3};
    pid_t pid = 0;
    if (has_root(msg) ||
        (isatty(STDERR_FILENO) && status_is_ok(child_spawn(argv[0], argv, &terminal, &pid, msg)) &&
         child_wait(pid) == 0 && has_root(msg))) {
        return status_ok();
    }
    return status_prefix(msg, status_of(STATUS_DENIED),
                         "this machine needs root, or sudo at a terminal");
}
