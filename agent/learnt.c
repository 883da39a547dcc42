#include "agent/learnt.h"

#include "common/cleanup.h"
#include "common/log.h"
#include "common/pki/pki.h"

#include <stdio.h>
#include <string.h>

enum { PATH_BYTES = CONFIG_PATH_BYTES_MAX + 16 };

static void path_of(const char *data, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/schedulers", data);
}

static void add(struct learnt *l, const char *address)
{
    struct errmsg msg = {.text = ""};
    if (l->count < CONFIG_SCHEDULERS_MAX && strlen(address) <= CONFIG_ADDRESS_BYTES_MAX &&
        status_is_ok(address_check(address, 1, &msg))) {
        (void)snprintf(l->addresses[l->count++], sizeof l->addresses[0], "%s", address);
    }
}

void learnt_read(struct learnt *l, const char *data)
{
    char path[PATH_BYTES], line[CONFIG_ADDRESS_BYTES_MAX + 2];
    l->count = 0;
    path_of(data, path);
    AUTO_FILE FILE *f = fopen(path, "re");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        line[strcspn(line, "\n")] = '\0';
        add(l, line);
    }
}

static bool same(const struct learnt *a, const struct learnt *b)
{
    bool equal = a->count == b->count;
    for (size_t i = 0; i < a->count && equal; i++) {
        equal = strcmp(a->addresses[i], b->addresses[i]) == 0;
    }
    return equal;
}

void learnt_take(struct learnt *l, const char *data, const struct pair *schedulers, size_t count)
{
    struct learnt now = {.count = 0};
    for (size_t i = 0; i < count; i++) {
        add(&now, schedulers[i].value);
    }
    if (now.count == 0 || same(&now, l)) {
        return;
    }
    *l = now;
    learnt_write(l, data);
}

void learnt_write(const struct learnt *l, const char *data)
{
    char path[PATH_BYTES], text[sizeof l->addresses + 1] = "";
    size_t used = 0;
    for (size_t i = 0; i < l->count; i++) {
        used += (size_t)snprintf(text + used, sizeof text - used, "%s\n", l->addresses[i]);
    }
    struct errmsg msg = {.text = ""};
    path_of(data, path);
    if (!status_is_ok(pki_write(path, false, text, &msg))) {
        LOG_WARN("cannot save the schedulers' addresses", LOG_STR("why", msg.text));
    }
}
