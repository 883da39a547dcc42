#include "agent/egress/link_guard.h"

#include "common/cleanup.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/pkt_cls.h>
#include <stdcountof.h>
#include <stddef.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Returns a descriptor with CLOEXEC, or -1 with errno. The action skbedit would do the same, but
 * small kernels lack it. */
static int program_load(void)
{
    const struct bpf_insn program[] = {
        /* if (packet->protocol != ARP) */
        {.code = BPF_LDX | BPF_MEM | BPF_W,
         .dst_reg = BPF_REG_2,
         .src_reg = BPF_REG_1,
         .off = offsetof(struct __sk_buff, protocol)},
        {.code = BPF_JMP | BPF_JEQ, .dst_reg = BPF_REG_2, .off = 2, .imm = htons(ETH_P_ARP)},
        /*     skb_change_type(packet, PACKET_OTHERHOST) */
        {.code = BPF_ALU64 | BPF_MOV, .dst_reg = BPF_REG_2, .imm = PACKET_OTHERHOST},
        {.code = BPF_JMP | BPF_CALL, .imm = BPF_FUNC_skb_change_type},
        /* return TC_ACT_OK */
        {.code = BPF_ALU64 | BPF_MOV, .dst_reg = BPF_REG_0, .imm = TC_ACT_OK},
        {.code = BPF_JMP | BPF_EXIT},
    };
    union bpf_attr load;
    memset(&load, 0, sizeof load); /* The kernel refuses stray bytes in the rest of the union. */
    load.prog_type = BPF_PROG_TYPE_SCHED_CLS;
    load.insns = (uintptr_t)program;
    load.insn_cnt = countof(program);
    load.license = (uintptr_t)"";
    return (int)TEMP_FAILURE_RETRY(syscall(SYS_bpf, BPF_PROG_LOAD, &load, sizeof load));
}

struct status link_guard_add(struct rtnl *r, const char *link, struct errmsg *msg)
{
    AUTO_CLOSE int program = program_load();
    if (program < 0) {
        return status_fail(msg, status_from_errno(errno), "load the BPF filter of a link: %s",
                           strerror(errno));
    }
    return rtnl_ingress_filter_add(r, link, program, msg);
}
