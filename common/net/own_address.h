/* The address that a daemon advertises, which follows its machine when DHCP gives that another.
 *
 * While the configured IPv4 address is on an interface, DATA/interface records which. Once the
 * address is gone, the daemon advertises that interface's present address instead. Names, and
 * addresses that were never on this machine (translated ones), stay as they are configured.
 *
 * Thread: the owner's; reads and writes a small file, and resolves no name. */
#ifndef COMMON_NET_OWN_ADDRESS_H
#define COMMON_NET_OWN_ADDRESS_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>

enum { OWN_ADDRESS_BYTES = 256, OWN_INTERFACE_BYTES = 16, OWN_ADDRESS_CHECK_MS = 2000 };

struct own_address {
    char text[OWN_ADDRESS_BYTES]; /* HOST:PORT, to advertise */
    char configured[OWN_ADDRESS_BYTES];
    char interface[OWN_INTERFACE_BYTES]; /* empty: not known */
    char path[PATH_MAX];                 /* empty: the address never changes */
    bool saved;
    uint64_t check_ms;
};

/* Sets a->text, and writes nothing. Only a daemon that listens on all interfaces follows. */
void own_address_init(struct own_address *a, const char *listen, const char *advertise,
                      const char *data);
/* Looks again, at most every OWN_ADDRESS_CHECK_MS, and saves the file. True: a->text changed. */
bool own_address_refresh(struct own_address *a, uint64_t now_ms);

/* These take HOST:PORT. */
/* The bytes of HOST, for "%.*s". */
int address_host_size(const char *address);
bool address_is_loopback(const char *address);
/* Whether HOST is an IP address of this machine. False for a name. */
bool address_is_local(const char *address);
/* Whether HOST is neither loopback nor all interfaces, so that other machines may connect to it. */
bool address_is_for_others(const char *address);

#endif
