/* The names, wildcards and IP addresses of an HTTPS certificate, as a comma list. An IPv6 address
 * has no brackets.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_PKI_HOST_LIST_H
#define COMMON_PKI_HOST_LIST_H

enum { HOST_LIST_BYTES = 4096, HOST_LIST_ENTRY_BYTES = 256, HOST_LIST_INTERFACES_MAX = 32 };

/* All zeros is empty. */
struct host_list {
    char text[HOST_LIST_BYTES];
};

enum host_kind { HOST_NAME, HOST_LOOPBACK, HOST_PRIVATE_ADDRESS, HOST_PUBLIC_ADDRESS };

/* localhost counts as loopback, and a wildcard as a name. */
enum host_kind host_kind_of(const char *host);

/* Copies the entry at *at, and moves past it. Spaces separate entries too. False: none is left. */
bool host_list_next(const char **at, char out[HOST_LIST_ENTRY_BYTES]);
bool host_list_has(const char *list, const char *host);
/* Appends the host in its canonical form, unless it is empty, is listed, or does not fit. */
void host_list_add(struct host_list *l, const char *host);
/* Appends the host of "HOST", "HOST:PORT" or "[IPV6]:PORT". A path may follow. */
void host_list_add_authority(struct host_list *l, const char *authority);
/* Appends the first addresses of this machine's running interfaces, except loopback and link-local
 * addresses. */
void host_list_add_interfaces(struct host_list *l, bool with_ipv6);

#endif
