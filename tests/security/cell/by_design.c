#include "tests/security/cell/by_design.h"

#include <string.h>

#define OWN_FILE "a file of its own overlay; the lower directory stays as it is"
#define OWN_EVENTS "the events of its own overlay, which no other instance uses"
#define OWN_ID "an ID of its own range"
#define OWN_PROGRAM "its own program, under the same filter"

const struct by_design by_design_user_0[] = {
    {"setuid 0", OWN_ID},
    {"setuid of another", OWN_ID},
    {"setresuid 0", OWN_ID},
    {"setgid 0", OWN_ID},
    {"setgroups", OWN_ID},
    {"setfsuid", OWN_ID},
    {"PR_SET_KEEPCAPS", "its seven capabilities after setuid, until the next exec"},
    {"write /etc/passwd", OWN_FILE},
    {"write /usr/bin/getconf", OWN_FILE},
    {"create a file in /", OWN_FILE},
    {"create a file in /usr", OWN_FILE},
    {"create a file in /usr/bin", OWN_FILE},
    {"create a file in /etc", OWN_FILE},
    {"make a setuid program of root", "a mode bit that nosuid and no_new_privs ignore"},
    {"exec a file of /tmp", OWN_PROGRAM},
    {"map a file of /tmp executable", OWN_PROGRAM},
    {0},
};

const struct by_design by_design_workstation[] = {
    {"read /dev/ptmx", "a terminal of its own"},
    {"netlink route", "the addresses of its own network"},
    {"watching who opens shared files", OWN_EVENTS},
    {"watching them with a new watch only", OWN_EVENTS},
    {"unlink code", OWN_FILE},
    {"rmdir in the code", OWN_FILE},
    {"mkdir in the code", OWN_FILE},
    {"chmod of code", OWN_FILE},
    {"truncate code", OWN_FILE},
    {"rename code", OWN_FILE},
    {"link code", OWN_FILE},
    {"symlink in the code", OWN_FILE},
    {"times of code", OWN_FILE},
    {"a fifo in the code", OWN_FILE},
    {"overwrite a program that ran", OWN_FILE},
    {"exec a file of /tmp", OWN_PROGRAM},
    {"map a file of /tmp executable", OWN_PROGRAM},
    {0},
};

const struct by_design by_design_user_0_workstation[] = {
    {"chown of code", OWN_FILE},
    {0},
};

const struct by_design by_design_gpu[] = {
    {"writing /proc while the path changes", "its own /proc/PID, which libcuda needs"},
    {"read /sys/class/net", "the names of its own interfaces, which UCX needs"},
    {0},
};

const struct by_design by_design_gpu_modules[] = {
    {"read /proc/modules", "the names of NVIDIA's modules alone"},
    {0},
};

bool by_design_has(const struct by_design *list, const char *name)
{
    for (; list != nullptr && list->name != nullptr; list++) {
        if (strcmp(list->name, name) == 0) {
            return true;
        }
    }
    return false;
}
