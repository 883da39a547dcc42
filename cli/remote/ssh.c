#include "cli/remote/ssh.h"

#include "cli/remote/this_machine.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define MARK "skep-output-begins"

static const char AS_ROOT[] =
    "echo " MARK "; [ \"$(id -u)\" = 0 ] || "
    "set -- sudo -n -- env \"SSH_CONNECTION=$SSH_CONNECTION\" \"$@\"; exec \"$@\"";

/* Enterprise Linux's sudo leaves out the directory of the archive's programs. */
static const char WITH_PATH[] = "PATH=$PATH:/usr/local/bin exec \"$@\"";

/* The programs are those that a login would find, and not those of the unpacked archive. */
static const char AS_LOGIN[] =
    "echo " MARK "; cd / && exec env -i HOME=/root "
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \"$@\"";

const char *ssh_host_of(const char *destination)
{
    const char *at = strrchr(destination, '@');
    return at == nullptr ? destination : at + 1;
}

struct status ssh_destination_check(const char *destination, struct errmsg *msg)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-@:";
    const char *host = ssh_host_of(destination), *colon = strchr(host, ':');
    size_t size = strlen(destination);
    if (size > SSH_DESTINATION_BYTES_MAX || strspn(destination, allowed) != size ||
        host[0] == '\0' || host[0] == '-' || destination[0] == '-' || destination[0] == '@') {
        return status_fail(msg, STATUS_INVALID, "\"%.80s\" is not an ssh destination: [USER@]HOST",
                           destination);
    }
    if (colon != nullptr && strchr(colon + 1, ':') == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%.80s\" has a port: set Port in your ssh configuration", destination);
    }
    return status_ok();
}

void ssh_target_find(const char *destination, struct ssh_target *out)
{
    struct child c = {.pid = 0};
    *out = (struct ssh_target){.is_direct = true};
    (void)snprintf(out->host, sizeof out->host, "%s", ssh_host_of(destination));
    const bool told = status_is_ok(
        child_run(&c, (const char *[]){"ssh", "-G", "--", destination, nullptr}, -1, nullptr));
    for (char *rest = told ? (char *)c.text.data : nullptr; rest != nullptr;) {
        char *value = strsep(&rest, "\n");
        const char *key = strsep(&value, " ");
        if (value != nullptr && strcmp(key, "hostname") == 0 &&
            status_is_ok(ssh_destination_check(value, nullptr))) {
            (void)snprintf(out->host, sizeof out->host, "%s", value);
        } else if (value != nullptr && strcmp(key, "user") == 0) {
            (void)snprintf(out->user, sizeof out->user, "%s", value);
        } else if (value != nullptr &&
                   (strcmp(key, "proxyjump") == 0 || strcmp(key, "proxycommand") == 0 ||
                    (strcmp(key, "port") == 0 && strcmp(value, "22") != 0))) {
            out->is_direct = false;
        }
    }
    child_close(&c);
}

static void put(struct buffer *out, const char *text, size_t size)
{
    (void)mem_must(status_is_ok(buffer_append(out, text, size)) ? out : nullptr);
}

/* Backslashes stand outside the quotes too, because fish interprets them inside. */
static void word_put(struct buffer *out, const char *word)
{
    put(out, " '", 2);
    for (const char *at = word; *at != '\0'; at++) {
        if (*at == '\'' || *at == '\\') {
            put(out, (const char[]){'\'', '\\', *at, '\''}, 4);
        } else {
            put(out, at, 1);
        }
    }
    put(out, "'", 1);
}

void ssh_command(const char *script, const char *const *args, struct buffer *out)
{
    const char *const words[] = {"-c", AS_ROOT, "sh", "sh",   "-c", WITH_PATH,
                                 "sh", "sh",    "-c", script, "sh"};
    put(out, "sh", 2);
    for (size_t i = 0; i < countof(words); i++) {
        word_put(out, words[i]);
    }
    for (size_t i = 0; args[i] != nullptr; i++) {
        word_put(out, args[i]);
    }
    put(out, "", 1);
}

/* The script has a session of its own, so Ctrl-C interrupts it as little as one on another host. */
static struct status start_here(struct child *c, const char *script, const char *const *args,
                                int input, struct errmsg *msg)
{
    enum { SUDO_WORDS = 5 };
    const char *const words[] = {"sudo",   "-n", "--", "setsid", "-w",   "sh", "-c",
                                 AS_LOGIN, "sh", "sh", "-c",     script, "sh"};
    const size_t fixed = countof(words);
    size_t count = 0;
    TRY(this_machine_sudo(msg));
    while (args[count] != nullptr) {
        count++;
    }
    const char **argv = mem_must(mem_zalloc(fixed + count + 1, sizeof *argv));
    memcpy(argv, words, sizeof words);
    memcpy(argv + fixed, args, count * sizeof *argv);
    const struct status s = geteuid() == 0 ? child_start(c, argv + SUDO_WORDS, input, msg)
                                           : child_start_attached(c, argv, input, msg);
    mem_free(argv);
    return s;
}

struct status ssh_start(struct child *c, const char *destination, const char *script,
                        const char *const *args, int input, struct errmsg *msg)
{
    TRY(ssh_destination_check(destination, msg));
    if (this_machine_is(destination)) {
        return start_here(c, script, args, input, msg);
    }
    struct buffer command = {};
    ssh_command(script, args, &command);
    const char *const argv[] = {"ssh",
                                "-T",
                                "-oBatchMode=yes",
                                "-oConnectTimeout=20",
                                "-oServerAliveInterval=15",
                                "-oRemoteCommand=none",
                                "--",
                                destination,
                                (const char *)command.data,
                                nullptr};
    struct status s = child_start(c, argv, input, msg);
    buffer_close(&command);
    return s;
}

const char *ssh_output(const struct child *c)
{
    const char *mark =
        c->text.data == nullptr ? nullptr : strstr((const char *)c->text.data, MARK "\n");
    return mark == nullptr ? "" : mark + strlen(MARK "\n");
}

struct status ssh_outcome(const struct child *c, const char *destination, struct errmsg *msg)
{
    if (c->code == SSH_UNREACHABLE) {
        return status_fail(msg, STATUS_UNAVAILABLE, "ssh %s failed: %s", destination, c->said.text);
    }
    if (c->code != 0 && strstr(c->said.text, "sudo: ") != nullptr && ssh_output(c)[0] == '\0') {
        return status_fail(msg, STATUS_FAILED,
                           "%s; log in as root, or allow sudo without a password", c->said.text);
    }
    return c->code == 0 ? status_ok() : status_fail(msg, STATUS_FAILED, "%s", c->said.text);
}
