#include "agent/runners/exec/keyboard.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

enum { INPUT, MASTER, SLAVE, FDS }; /* the helper's descriptors */

bool keyboard_is_needed(int master, int slave)
{
    struct termios modes;
    if (tcgetattr(slave, &modes) != 0) {
        return false;
    }
    struct termios silent = modes;
    char line[] = {(char)modes.c_cc[VINTR], '\n'};
    silent.c_lflag &= ~(tcflag_t)ECHO;
    const bool is_passed = tcsetattr(slave, TCSANOW, &silent) == 0 &&
                           write(master, line, sizeof line) == sizeof line &&
                           read(slave, line, sizeof line) == sizeof line;
    (void)tcsetattr(slave, TCSANOW, &modes);
    return is_passed;
}

/* 0: the key is ordinary input. */
static int signal_of(const struct termios *modes, cc_t key)
{
    if ((modes->c_lflag & ISIG) == 0 || key == _POSIX_VDISABLE) {
        return 0;
    }
    if (key == modes->c_cc[VINTR]) {
        return SIGINT;
    }
    return key == modes->c_cc[VQUIT] ? SIGQUIT : key == modes->c_cc[VSUSP] ? SIGTSTP : 0;
}

static void keys_write(const cc_t *keys, size_t count)
{
    struct pollfd fds[] = {{MASTER, POLLOUT, 0}, {INPUT, 0, 0}};
    while (count > 0) {
        const ssize_t n = write(MASTER, keys, count);
        if (n > 0) {
            keys += n;
            count -= (size_t)n;
        } else if (errno != EAGAIN || poll(fds, 2, -1) < 0 || fds[1].revents != 0) {
            _exit(0);
        }
    }
}

static void keys_copy(void)
{
    cc_t keys[4096];
    struct termios modes;
    ssize_t count;
    while ((count = read(INPUT, keys, sizeof keys)) > 0 && tcgetattr(SLAVE, &modes) == 0) {
        size_t written = 0;
        for (size_t i = 0; i < (size_t)count; i++) {
            const int number = signal_of(&modes, keys[i]);
            const pid_t group = number != 0 ? tcgetpgrp(SLAVE) : 0;
            if (group > 1) {
                keys_write(keys + written, i - written);
                written = i + 1;
                (void)kill(-group, number);
            }
        }
        keys_write(keys + written, (size_t)count - written);
    }
}

void keyboard_start(int input, int master, int slave)
{
    const pid_t parent = fork();
    if (parent == 0 && fork() == 0) {
        (void)setpgid(0, 0);
        (void)dup2(input, INPUT);
        (void)dup2(master, MASTER);
        (void)dup2(slave, SLAVE);
        closefrom(FDS);
        keys_copy();
    }
    if (parent == 0) {
        _exit(0);
    }
    (void)waitpid(parent, nullptr, 0);
}
