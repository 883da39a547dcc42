/* The web server of exercises. It answers one request on each connection: /events with an event
 * every 100 ms, /socket with a WebSocket that echoes, and any other path with status 204. Its only
 * client is cli/exercise/web_load.c. */
#include "cli/exercise/probe/probes.h"

#include "proto/probe.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { HEAD_BYTES_MAX = 16384, STACK_BYTES = 256 << 10, BACKLOG = 64, EVENT_US = 100000 };

static bool say(int fd, const char *text)
{
    return send(fd, text, strlen(text), MSG_NOSIGNAL) == (ssize_t)strlen(text);
}

static bool head_read(int fd, char head[HEAD_BYTES_MAX])
{
    for (size_t size = 0; strstr(head, "\r\n\r\n") == nullptr;) {
        const ssize_t got = recv(fd, head + size, HEAD_BYTES_MAX - 1 - size, 0);
        if (got <= 0) {
            return false;
        }
        size += (size_t)got;
    }
    return true;
}

static void *serve(void *data)
{
    const int fd = *(int *)data;
    char head[HEAD_BYTES_MAX] = "", frame[sizeof PROBE_FRAME - 1];
    free(data);
    bool goes_on = head_read(fd, head);
    if (goes_on && strncmp(head, "GET /events ", strlen("GET /events ")) == 0) {
        goes_on = say(
            fd, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n");
        while (goes_on) {
            goes_on = say(fd, "data: 1\n\n") && usleep(EVENT_US) == 0;
        }
    } else if (goes_on && strncmp(head, "GET /socket ", strlen("GET /socket ")) == 0) {
        goes_on = say(
            fd, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                "Sec-WebSocket-Accept: " PROBE_SOCKET_ACCEPT "\r\n\r\n");
        while (goes_on) {
            goes_on = recv(fd, frame, sizeof frame, MSG_WAITALL) == sizeof frame &&
                      frame[0] == PROBE_FRAME[0] && say(fd, PROBE_ECHO);
        }
    } else if (goes_on) {
        (void)say(fd, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
    }
    (void)close(fd);
    return nullptr;
}

int probe_serve_run(void)
{
    const char *path = getenv("SKEP_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    pthread_attr_t small;
    if (path == nullptr || strlen(path) >= sizeof address.sun_path) {
        return 1;
    }
    memcpy(address.sun_path, path, strlen(path) + 1);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 ||
        listen(listener, BACKLOG) != 0 || pthread_attr_init(&small) != 0 ||
        pthread_attr_setstacksize(&small, STACK_BYTES) != 0 ||
        pthread_attr_setdetachstate(&small, PTHREAD_CREATE_DETACHED) != 0) {
        return 1;
    }
    for (;;) {
        pthread_t thread;
        /* lint: allow malloc: the probe is a function, and links nothing of common/. */
        int *fd = malloc(sizeof *fd);
        if (fd == nullptr || (*fd = accept(listener, nullptr, nullptr)) < 0 ||
            pthread_create(&thread, &small, serve, fd) != 0) {
            free(fd);
            return 1;
        }
    }
}
