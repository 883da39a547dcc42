/* A network switch with delay, for distant.py. Not every kernel has netem.
 *
 *     delay_switch FD...
 *
 * Each descriptor is the TUN device of a host, and the first is host 1. An IPv4 packet goes to the
 * host that the last byte of its destination names. Each line of standard input is a command, which
 * is answered with an empty line once it applies. The program exits at the end of its input.
 *
 *     d HOST 0 US      the delay of the host's port, in each direction
 *     r HOST 0 MBIT    the rate of the host's port, in each direction; 0: no limit
 *     c FROM TO 1|0    drops the packets of one direction, or passes them again */
#include "common/check.h"

#include <linux/virtio_net.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    HOSTS_MAX = 16,
    IP_AT = sizeof(struct virtio_net_hdr),
    DESTINATION_AT = IP_AT + 19,
    PACKET_BYTES_MAX = IP_AT + 65536,
    QUEUE_US_MAX = 50000, /* A port with a rate drops what would wait longer. */
    READS_MAX = 256,      /* from one host in a row */
    DROPPED = -1,
};

struct packet {
    struct packet *next;
    int64_t due_us;
    size_t size;
    uint8_t data[];
};

struct path {
    struct packet *first, *last;
    bool cut;
};

struct port {
    int64_t delay_us, mbit;
    int64_t sends_until_us, receives_until_us;
};

static struct path paths[HOSTS_MAX + 1][HOSTS_MAX + 1];
static struct port ports[HOSTS_MAX + 1];
static struct pollfd fds[HOSTS_MAX + 1]; /* The first is standard input. */
static int hosts;

static int64_t now_us(void)
{
    struct timespec t;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &t) == 0);
    return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

/* Returns when a packet that arrives at at_us has passed the port. */
static int64_t port_pass(int64_t mbit, int64_t *busy_until_us, int64_t at_us, size_t size)
{
    if (at_us == DROPPED || mbit == 0) {
        return at_us;
    }
    if (*busy_until_us - at_us > QUEUE_US_MAX) {
        return DROPPED;
    }
    *busy_until_us = (*busy_until_us > at_us ? *busy_until_us : at_us) + (int64_t)size * 8 / mbit;
    return *busy_until_us;
}

static void packet_queue(int from, const uint8_t *data, size_t size)
{
    const int to = size > DESTINATION_AT && data[IP_AT] >> 4 == 4 ? data[DESTINATION_AT] : 0;
    if (to < 1 || to > hosts || paths[from][to].cut) {
        return;
    }
    struct port *a = &ports[from], *b = &ports[to];
    const int64_t sent_us = port_pass(a->mbit, &a->sends_until_us, now_us(), size);
    const int64_t passed_us = port_pass(b->mbit, &b->receives_until_us, sent_us, size);
    if (passed_us == DROPPED) {
        return;
    }
    struct packet *p = malloc(sizeof *p + size);
    CHECK(p != nullptr);
    *p = (struct packet){.due_us = passed_us + a->delay_us + b->delay_us, .size = size};
    memcpy(p->data, data, size);
    struct path *path = &paths[from][to];
    *(path->first != nullptr ? &path->last->next : &path->first) = p;
    path->last = p;
}

static void host_read(int host)
{
    static uint8_t data[PACKET_BYTES_MAX];
    ssize_t size;
    for (int k = 0; k < READS_MAX && (size = read(fds[host].fd, data, sizeof data)) > 0; k++) {
        packet_queue(host, data, (size_t)size);
    }
}

/* Delivers the packets that are due. Returns the time until the next, at most a second. */
static int64_t packets_deliver(void)
{
    const int64_t at_us = now_us();
    int64_t wait_us = 999999;
    for (int from = 1; from <= hosts; from++) {
        for (int to = 1; to <= hosts; to++) {
            struct packet *p;
            while ((p = paths[from][to].first) != nullptr && p->due_us <= at_us) {
                (void)!write(fds[to].fd, p->data, p->size);
                paths[from][to].first = p->next;
                free(p);
            }
            wait_us = p != nullptr && p->due_us - at_us < wait_us ? p->due_us - at_us : wait_us;
        }
    }
    return wait_us;
}

/* The sender waits for each answer, so no further line is buffered. False: the input has ended. */
static bool command_take(void)
{
    char line[64], *at = line + 1;
    if (fgets(line, sizeof line, stdin) == nullptr) {
        return false;
    }
    const long host = strtol(at, &at, 10);
    const long other = strtol(at, &at, 10);
    const long value = strtol(at, &at, 10);
    CHECK(host >= 1 && host <= hosts && other >= 0 && other <= hosts && value >= 0);
    if (line[0] == 'c') {
        paths[host][other].cut = value != 0;
    } else {
        *(line[0] == 'd' ? &ports[host].delay_us : &ports[host].mbit) = value;
    }
    return write(STDOUT_FILENO, "\n", 1) == 1;
}

int main(int argc, char **argv)
{
    hosts = argc - 1;
    CHECK(hosts <= HOSTS_MAX);
    for (int k = 0; k <= hosts; k++) {
        fds[k] = (struct pollfd){.fd = k == 0 ? STDIN_FILENO : atoi(argv[k]), .events = POLLIN};
    }
    do {
        const struct timespec wait = {.tv_nsec = packets_deliver() * 1000};
        (void)ppoll(fds, (nfds_t)hosts + 1, &wait, nullptr);
        for (int k = 1; k <= hosts; k++) {
            if (fds[k].revents != 0) {
                host_read(k);
            }
        }
    } while (fds[0].revents == 0 || command_take());
    return 0;
}
