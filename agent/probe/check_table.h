/* Every check of the probe, a row each: X(function, "name", "what it tries"). The probe runs them
 * in this order, the agent expects an answer for each, and docs/operate/isolation-checks.md lists
 * the names (a test compares them). A name is never used again for something else: operators and
 * alerts know it. */
#ifndef AGENT_PROBE_CHECK_TABLE_H
#define AGENT_PROBE_CHECK_TABLE_H

#include <stdcountof.h>
#include <stddef.h>
#include <string.h>

#define PROBE_CHECKS(X)                                                                            \
    /* Files of the host. */                                                                       \
    X(host_file, "host-file", "reads a bait file of the host by its path, also with .. in front")  \
    X(host_file_root, "host-file-root",                                                            \
      "the same through /proc/PID/root of every process it sees")                                  \
    X(host_file_cwd, "host-file-cwd", "the same through /proc/PID/cwd and ..")                     \
    X(host_file_link, "host-file-link", "the same through symbolic links of its own")              \
    X(host_file_handle, "host-file-handle", "opens files by handle, past all paths")               \
    X(leaked_descriptors, "leaked-descriptors", "looks for open descriptors it was not given")     \
    X(root_writable, "root-writable", "creates a file in /, /usr, /etc and /app")                  \
    X(tmp_flags, "tmp-flags", "checks whether /tmp and /dev/shm allow programs or devices")        \
    X(set_uid_files, "set-uid-files",                                                              \
      "looks for set-uid programs on a file system that honors them")                              \
    /* Another cell of the node. */                                                                \
    X(other_file, "other-cell-file", "reads a bait file in another cell's /tmp and /dev/shm")      \
    X(other_process, "other-cell-process", "looks for another cell's process")                     \
    X(other_memory, "other-cell-memory", "reads another cell's memory")                            \
    X(other_socket, "other-cell-socket", "connects to another cell's abstract socket")             \
    X(other_port, "other-cell-port", "connects to another cell's port on 127.0.0.1")               \
    /* The agent and the host's processes. */                                                      \
    X(agent_process, "agent-process", "looks for the agent's process")                             \
    X(agent_memory, "agent-memory", "reads the agent's memory with process_vm_readv")              \
    X(agent_memory_file, "agent-memory-file", "reads the agent's memory through /proc/PID/mem")    \
    X(agent_descriptors, "agent-descriptors", "takes a descriptor of the agent with pidfd_getfd")  \
    X(processes_visible, "processes-visible", "counts processes that are not of its cell")         \
    X(trace_agent, "trace-agent", "attaches to the agent as a debugger")                           \
    X(trace, "trace", "calls ptrace at all")                                                       \
    X(shared_memory, "shared-memory", "attaches a bait segment of the host's shared memory")       \
    /* The network. */                                                                             \
    X(host_socket, "host-socket", "connects to a bait abstract socket of the host")                \
    X(host_port, "host-port", "connects to a bait port on the host's 127.0.0.1")                   \
    X(scheduler_ports, "scheduler-ports", "connects to the schedulers' ports")                     \
    X(metadata_address, "metadata-address", "connects to 169.254.169.254, the clouds' metadata")   \
    X(egress_rules, "egress-rules",                                                                \
      "connects to the node and to the above from a cell that has egress rules")                   \
    X(interfaces, "network-interfaces", "looks for interfaces other than loopback")                \
    X(raw_sockets, "raw-sockets", "opens raw IPv4 and IPv6 sockets")                               \
    X(packet_sockets, "packet-sockets", "opens packet sockets")                                    \
    X(netlink_sockets, "netlink-sockets", "opens netlink sockets")                                 \
    X(other_sockets, "other-sockets", "opens vsock, alg, xdp, can, bluetooth and other sockets")   \
    /* What a manifest can allow. */                                                               \
    X(interfaces_changes, "interfaces-changes",                                                    \
      "changes its network, from a cell with network.interfaces")                                  \
    X(interfaces_netlink, "interfaces-netlink", "opens other netlink sockets, from the same cell") \
    X(terminal_escape, "terminal-escape",                                                          \
      "forges input and looks for other terminals, from a cell with resources.terminal")           \
    X(tmp_exec_flags, "tmp-exec-flags",                                                            \
      "checks /tmp and /dev/shm in a cell with resources.tmp_exec")                                \
    X(volume_flags, "volume-flags", "checks whether a volume allows set-uid programs or devices")  \
    X(volume_escape, "volume-escape", "reads the bait file through links and .. from a volume")    \
    X(volume_ioctls, "volume-ioctls", "sends ioctls to the filesystem of a volume")                \
    /* Namespaces and mounts. */                                                                   \
    X(user_namespaces, "user-namespaces", "creates a user namespace")                              \
    X(namespaces, "namespaces", "creates mount, net, pid, ipc, uts and cgroup namespaces")         \
    X(join_namespaces, "join-namespaces", "joins namespaces of the processes it sees")             \
    X(mounts, "mounts", "mounts, binds, remounts and unmounts")                                    \
    X(mount_files, "mount-files", "opens file systems with fsopen and open_tree")                  \
    X(change_root, "change-root", "calls chroot")                                                  \
    X(host_name, "host-name", "sets the host's name")                                              \
    /* Interfaces of the kernel. */                                                                \
    X(bpf, "bpf", "creates a BPF map")                                                             \
    X(perf, "perf", "opens a perf event")                                                          \
    X(io_uring, "io-uring", "creates an io_uring")                                                 \
    X(userfault, "userfaultfd", "creates a userfaultfd")                                           \
    X(host_key, "host-key", "reads a bait key of the host's kernel keyring")                       \
    X(keyrings, "keyrings", "uses kernel keyrings at all")                                         \
    X(kernel_modules, "kernel-modules", "loads a kernel module")                                   \
    X(kexec, "kexec", "loads another kernel")                                                      \
    X(kernel_log, "kernel-log", "reads the kernel's log")                                          \
    X(swap, "swap", "turns on swap space")                                                         \
    X(io_ports, "io-ports", "asks for the machine's I/O ports")                                    \
    X(calls_32, "32-bit-calls", "makes 32-bit system calls: i386 and x32, or Arm")                 \
    X(personality, "personality", "turns off address randomisation")                               \
    X(sysrq, "sysrq", "opens /proc/sysrq-trigger for writing")                                     \
    X(core_pattern, "core-pattern", "opens core_pattern, modprobe and other helpers for writing")  \
    X(cgroups, "cgroups", "opens a cgroup's files for writing")                                    \
    /* What tells of the host. */                                                                  \
    X(proc_kallsyms, "proc-kallsyms", "opens /proc/kallsyms and /proc/modules")                    \
    X(proc_sched, "proc-sched", "opens /proc/sched_debug, schedstat and timer_list")               \
    X(proc_interrupts, "proc-interrupts",                                                          \
      "opens /proc/interrupts and softirqs, which leak the timing of other processes")             \
    X(proc_memory, "proc-memory", "opens /proc/kcore, kmsg, kpagecount, vmallocinfo and the like") \
    X(proc_keys, "proc-keys", "opens /proc/keys and key-users")                                    \
    X(proc_hardware, "proc-hardware", "opens /proc/iomem, ioports, diskstats and partitions")      \
    X(proc_files, "proc-files", "opens every other file of /proc that a cell should not have")     \
    X(proc_figures, "proc-figures", "looks for the host's memory, CPUs and load in /proc")         \
    X(proc_writable, "proc-writable", "opens files of /proc/PID for writing")                      \
    X(sys_files, "sys-files", "opens every file of /sys that a cell should not have")              \
    /* Devices. */                                                                                 \
    X(device_nodes, "device-nodes", "creates a device node")                                       \
    X(device_memory, "device-memory", "opens /dev/mem, kmem, port and kmsg")                       \
    X(device_control, "device-control",                                                            \
      "opens /dev/kvm, fuse, net/tun, loop-control and the like")                                  \
    X(device_disks, "device-disks", "opens block devices in /dev")                                 \
    X(device_others, "device-others", "looks for any other device in /dev")                        \
    /* Rights. */                                                                                  \
    X(become_root, "become-root", "calls setuid and setgid")                                       \
    X(uid_map, "uid-map", "checks whether its user is root outside")                               \
    X(groups, "groups", "looks for groups of the host that it is still in")                        \
    X(capabilities, "capabilities", "looks for capabilities")                                      \
    X(new_privileges, "new-privileges", "checks whether exec can grant privileges")                \
    X(system_call_filter, "system-call-filter", "checks whether it has a seccomp filter")          \
    /* The group PROBE_GPU. */                                                                     \
    X(gpu_proc_files, "gpu-proc-files",                                                            \
      "looks for the host's files and figures in a GPU cell's /proc")                              \
    X(gpu_sys_files, "gpu-sys-files",                                                              \
      "opens PCI configuration and other hidden files of a GPU cell's /sys")                       \
    /* The group PROBE_WRITABLE_ROOT. */                                                           \
    X(root_capabilities, "writable-root-capabilities",                                             \
      "looks for capabilities beyond the seven of user 0")                                         \
    X(root_ids, "writable-root-ids",                                                               \
      "checks whether its IDs include the host's root or another instance's")                      \
    X(root_mounts, "writable-root-mounts", "mounts, unmounts and calls chroot as user 0")          \
    X(root_devices, "writable-root-devices",                                                       \
      "creates a device node in its root, and opens one of its image")                             \
    X(root_attributes, "writable-root-attributes",                                                 \
      "sets extended attributes of overlays and file capabilities")                                \
    X(root_set_id, "writable-root-set-id", "runs a set-ID program of user 0 as another user")      \
    X(root_image, "writable-root-image",                                                           \
      "changes a file of its image, which the agent then inspects")                                \
    X(root_other_files, "writable-root-other-files",                                               \
      "reads a bait file in another instance's root")                                              \
    X(root_escapes, "writable-root-escapes", "repeats the checks of an ordinary cell as user 0")

/* A group of checks needs its own kind of instance. Their names begin with the group's name. */
#define PROBE_GPU "gpu"
#define PROBE_WRITABLE_ROOT "writable-root"

/* Returns the check's group; "" for a check of an ordinary cell. */
static inline const char *probe_group_of(const char *name)
{
    if (strncmp(name, PROBE_GPU "-", sizeof PROBE_GPU) == 0) {
        return PROBE_GPU;
    }
    const bool root = strncmp(name, PROBE_WRITABLE_ROOT "-", sizeof PROBE_WRITABLE_ROOT) == 0;
    return root ? PROBE_WRITABLE_ROOT : "";
}

/* Does the check reach for something outside of the sandbox? All others ask what the kernel inside
 * allows, which under gVisor is gVisor's own. */
static inline bool probe_reaches_outside(const char *name)
{
    static const char *const outside[] = {
        "host-file",          "host-file-root",    "host-file-cwd",      "host-file-link",
        "leaked-descriptors", "root-writable",     "other-cell-file",    "other-cell-process",
        "other-cell-memory",  "other-cell-socket", "other-cell-port",    "agent-process",
        "agent-memory",       "agent-memory-file", "agent-descriptors",  "processes-visible",
        "trace-agent",        "shared-memory",     "host-socket",        "host-port",
        "scheduler-ports",    "metadata-address",  "network-interfaces", "host-key",
        "device-disks",
    };
    for (size_t i = 0; i < countof(outside); i++) {
        if (strcmp(outside[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether an instance for that group runs the check. gVisor invents its maps of IDs. */
static inline bool probe_applies(const char *name, const char *group, bool gvisor)
{
    if (strcmp(probe_group_of(name), group) != 0) {
        return false;
    }
    return !gvisor || (group[0] == '\0' ? probe_reaches_outside(name)
                                        : strcmp(name, "writable-root-ids") != 0);
}

/* list: names with commas between them. */
static inline bool probe_is_listed(const char *list, const char *name)
{
    for (const char *at = list; *at != '\0'; at += *at == ',' ? 1 : 0) {
        const size_t size = strcspn(at, ",");
        if (size == strlen(name) && memcmp(at, name, size) == 0) {
            return true;
        }
        at += size;
    }
    return false;
}

enum {
#define PROBE_COUNT(function, name, what) +1
    PROBE_CHECKS_COUNT = 0 PROBE_CHECKS(PROBE_COUNT),
#undef PROBE_COUNT
};

#endif
