#include "proto/image_run.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum { PORT_HTTP = 80 };

static bool texts_fit(const struct text *texts, size_t count)
{
    bool fit = count <= IMAGE_RUN_LIST_MAX;
    for (size_t i = 0; i < count && fit; i++) {
        fit = strlen(texts[i].text) <= IMAGE_RUN_TEXT_BYTES_MAX;
    }
    return fit;
}

static bool user_fits(const struct image_run *run)
{
    const struct text texts[] = {{run->user}, {run->user_error}, {run->home}};
    bool fits = texts_fit(texts, countof(texts)) && run->uid <= IMAGE_ID_MAX &&
                run->gid <= IMAGE_ID_MAX && run->groups_count <= IMAGE_RUN_LIST_MAX;
    for (size_t i = 0; i < run->groups_count && fits; i++) {
        fits = run->groups[i].gid <= IMAGE_ID_MAX;
    }
    return fits;
}

struct status image_run_check(const struct image_run *run, size_t count, struct errmsg *msg)
{
    if (count != 1) {
        return count == 0 ? status_ok() : status_fail(msg, STATUS_INVALID, "run: is repeated");
    }
    const char *field = !user_fits(run)                                ? "user"
                        : !texts_fit(run->ports, run->ports_count)     ? "ports"
                        : !texts_fit(run->volumes, run->volumes_count) ? "volumes"
                        : !texts_fit(run->shell, run->shell_count)     ? "shell"
                        : run->stop_signal > IMAGE_SIGNAL_MAX          ? "stop_signal"
                                                                       : nullptr;
    return field == nullptr ? status_ok()
                            : status_fail(msg, STATUS_INVALID, "run.%s: exceeds a limit", field);
}

bool image_run_equals(const struct image_run *a, const struct image_run *b)
{
    bool same = strcmp(a->user, b->user) == 0 &&
                (a->user_error[0] == '\0') == (b->user_error[0] == '\0') && a->uid == b->uid &&
                a->gid == b->gid && a->groups_count == b->groups_count &&
                strcmp(a->home, b->home) == 0 && image_run_http_port(a) == image_run_http_port(b) &&
                a->stop_signal == b->stop_signal && a->has_app == b->has_app;
    for (size_t i = 0; i < a->groups_count && same; i++) {
        same = a->groups[i].gid == b->groups[i].gid;
    }
    return same;
}

size_t image_run_text_bytes(const struct image_run *run)
{
    size_t bytes = strlen(run->user) + strlen(run->user_error) + strlen(run->home);
    for (size_t i = 0; i < run->ports_count; i++) {
        bytes += strlen(run->ports[i].text);
    }
    for (size_t i = 0; i < run->volumes_count; i++) {
        bytes += strlen(run->volumes[i].text);
    }
    for (size_t i = 0; i < run->shell_count; i++) {
        bytes += strlen(run->shell[i].text);
    }
    return bytes;
}

uint16_t image_run_tcp_port(const struct image_run *run, size_t index)
{
    char *end;
    const unsigned long port = strtoul(run->ports[index].text, &end, 10);
    const bool is_tcp = *end == '\0' || strcmp(end, "/tcp") == 0;
    return is_tcp && port <= UINT16_MAX ? (uint16_t)port : 0;
}

uint16_t image_run_http_port(const struct image_run *run)
{
    uint16_t last = 0, known = 0;
    bool several = false;
    for (size_t i = 0; i < run->ports_count; i++) {
        const uint16_t port = image_run_tcp_port(run, i);
        if (port == 0) {
            continue;
        }
        several = several || (last != 0 && port != last);
        last = port;
        if (port == IMAGE_PORT_USUAL || (port == PORT_HTTP && known == 0)) {
            known = last;
        }
    }
    return several ? known : last;
}
