/* Finds another program's nftables chain that drops forwarded packets. An accept in Skep's own
 * table cannot override that, and Skep does not edit other programs' rules.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_FIREWALL_H
#define AGENT_EGRESS_FIREWALL_H

struct firewall_block {
    char what[160]; /* empty: no chain blocks cells */
    char fix[200];  /* a command for the host */
};

/* Looks at the calling thread's network namespace. It finds nothing without root or libnftables. */
void firewall_look(struct firewall_block *out);

#endif
