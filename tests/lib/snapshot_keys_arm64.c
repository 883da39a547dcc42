#include "tests/lib/snapshot_keys.h"

#include "agent/cell/common/fd_packet.h"
#include "agent/snapshot/format/layout.h"
#include "common/cleanup.h"
#include "tests/lib/snapshot_world.h"

#include <elf.h>
#include <poll.h>
#include <stdcountof.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/filter.h>
#include <linux/seccomp.h>

bool snapshot_keys_divert(int socket_fd)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_prctl, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PR_PAC_RESET_KEYS, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {.len = countof(code), .filter = code};
    /* The second flag keeps the request pending when the tracer interrupts its thread. */
    const unsigned long flags =
        SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    AUTO_CLOSE int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    return listener >= 0 && fd_packet_send(socket_fd, bytes_of("k", 1), &listener, 1) == 0;
}

static size_t requests_count(int state_fd)
{
    size_t count = 0;
    struct snapshot_header h;
    off_t at = 0;
    for (int i = 0; i < SNAPSHOT_PROCESSES_MAX && pread(state_fd, &h, sizeof h, at) == sizeof h;
         i++) {
        struct snapshot_vectors first = {};
        if (h.sections[SNAPSHOT_THREADS].count > 0) {
            (void)!pread(state_fd, &first, sizeof first, at + h.sections[SNAPSHOT_XSAVE].offset);
        }
        count += first.has_keys;
        at += (off_t)h.part_bytes;
    }
    return count;
}

static bool request_answer(int listener)
{
    struct seccomp_notif request = {};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) {
        return false;
    }
    const pid_t tid = (pid_t)request.pid;
    struct seccomp_notif_resp response = {.id = request.id};
    struct snapshot_pointer_keys keys;
    struct iovec here = {&keys, sizeof keys};
    struct iovec there = {(void *)(uintptr_t)request.data.args[1], sizeof keys};
    struct iovec address = {keys.address, sizeof keys.address};
    struct iovec generic = {keys.generic, sizeof keys.generic};
    return process_vm_readv(tid, &here, 1, &there, 1, 0) == sizeof keys &&
           ptrace(PTRACE_SEIZE, tid, 0, 0) == 0 && ptrace(PTRACE_INTERRUPT, tid, 0, 0) == 0 &&
           ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) == 0 &&
           waitpid(tid, nullptr, __WALL) == tid &&
           ptrace(PTRACE_SETREGSET, tid, NT_ARM_PACA_KEYS, &address) == 0 &&
           ptrace(PTRACE_SETREGSET, tid, NT_ARM_PACG_KEYS, &generic) == 0 &&
           ptrace(PTRACE_DETACH, tid, 0, 0) == 0;
}

bool snapshot_keys_serve(int socket_fd, int state_fd)
{
    char byte = 0;
    struct fd_packet packet;
    if (fd_packet_receive(socket_fd, &byte, 1, 0, &packet) != 1 || packet.fds_count != 1) {
        return false;
    }
    AUTO_CLOSE int listener = packet.fds[0];
    for (size_t left = requests_count(state_fd); left > 0; left--) {
        struct pollfd waits[] = {{.fd = listener, .events = POLLIN}, {.fd = socket_fd}};
        if (poll(waits, 2, WORLD_DEADLINE_MS) <= 0) {
            return false;
        }
        if ((waits[0].revents & POLLIN) == 0) {
            return true; /* The test then shows the log. */
        }
        if (!request_answer(listener)) {
            return false;
        }
    }
    return true;
}
