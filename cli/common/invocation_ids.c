/* Lists of invocation IDs, as standard input gives them. */
#include "cli/common/durable.h"

#include "cli/common/lines.h"
#include "common/clock.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { ID_LINE_BYTES_MAX = 256 };

struct status id_list_put(struct id_list *l, struct id128 id)
{
    if (l->count == IDS_MAX) {
        return status_of(STATUS_LIMIT);
    }
    if (l->count == l->capacity) {
        size_t capacity = l->capacity == 0 ? 256 : 2 * l->capacity;
        struct id128 *items = mem_realloc(l->items, capacity * sizeof *items);
        if (items == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        l->items = items;
        l->capacity = capacity;
    }
    l->items[l->count++] = id;
    return status_ok();
}

void id_list_close(struct id_list *l)
{
    mem_free(l->items);
    *l = (struct id_list){};
}

/* A line without the blanks around it. */
static void line_text(struct bytes line, char out[ID_LINE_BYTES_MAX + 1])
{
    while (line.size > 0 && (line.data[0] == ' ' || line.data[0] == '\t')) {
        line = bytes_of(line.data + 1, line.size - 1);
    }
    while (line.size > 0 && strchr(" \t\r", line.data[line.size - 1]) != nullptr &&
           line.data[line.size - 1] != '\0') {
        line.size--;
    }
    memcpy(out, line.data, line.size);
    out[line.size] = '\0';
}

bool ids_read(struct cli *cli, struct client *c, struct id_list *out, int *code)
{
    struct lines l = {.fd = STDIN_FILENO, .line_bytes_max = ID_LINE_BYTES_MAX};
    struct errmsg msg = {.text = ""};
    struct bytes line;
    struct status s = status_ok();
    enum lines_next next;
    while (status_is_ok(s) && (next = lines_take(&l, true, &line, &s, &msg)) != LINES_END &&
           next != LINES_FAILED) {
        char text[ID_LINE_BYTES_MAX + 1];
        struct id128 id;
        if (next == LINES_LATER) {
            continue;
        }
        line_text(line, text);
        if (text[0] == '\0') {
            continue;
        }
        if (!invocation_find(cli, c, text, &id, code)) {
            (void)fprintf(stderr, "skep: that is line %" PRIu64 " of standard input\n", l.number);
            lines_close(&l);
            return false;
        }
        s = id_list_put(out, id);
        if (!status_is_ok(s)) {
            s = status_fail(&msg, STATUS_INVALID, "at most %d ids are allowed", IDS_MAX);
        }
    }
    lines_close(&l);
    *code = status_is_ok(s) ? *code : cli_fail(s, msg.text);
    return status_is_ok(s);
}

struct status idempotency_key_make(char out[SPAWN_KEY_BYTES_MAX + 1], struct errmsg *msg)
{
    uint64_t random[2];
    if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random) {
        return status_fail(msg, STATUS_IO, "cannot get random bytes from the system");
    }
    char id[ID_STRING_BYTES];
    id_format(id_make(clock_unix_ms(clock_real()), random[0], random[1]), INVOCATION_PREFIX, id);
    (void)snprintf(out, SPAWN_KEY_BYTES_MAX + 1, "cli-%s", id + ID_PREFIX_BYTES);
    return status_ok();
}
