#include "cli/remote/roll_mark.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PREFIX "node roll "
#define GPUS(count) "[GPUs before: " count " healthy, " count " usable, " count " unhealthy]"
enum { HASH_DIGITS = 8 };

static const char *const holds[] = {[ROLL_HOLD_NONE] = ": ",
                                    [ROLL_HOLD_CORDONED] = " (was cordoned): ",
                                    [ROLL_HOLD_DRAINED] = " (was drained): "};

void roll_mark_format(const struct roll_mark *m, char out[ROLL_REASON_BYTES])
{
    size_t used =
        (size_t)snprintf(out, ROLL_REASON_BYTES, PREFIX "%08x%s", m->roll, holds[m->hold]);
    if (m->gpus.known) {
        used += (size_t)snprintf(out + used, ROLL_REASON_BYTES - used, GPUS("%zu") " ",
                                 m->gpus.healthy, m->gpus.usable, m->gpus.unhealthy);
    }
    size_t size = strnlen(m->text, ROLL_REASON_BYTES - 1 - used);
    while (size > 0 && ((unsigned char)m->text[size] & 0xc0) == 0x80) {
        size--;
    }
    memcpy(out + used, m->text, size);
    out[used + size] = '\0';
}

/* Returns the text after the counts, or all of it if it has none. */
static const char *gpus_parse(const char *text, struct node_proof *out)
{
    struct node_proof p = {.known = true};
    int end = 0;
    (void)sscanf(text, GPUS("%4zu") "%n", &p.healthy, &p.usable, &p.unhealthy, &end);
    if (end == 0) {
        return text;
    }
    *out = p;
    return text + end + (text[end] == ' ');
}

bool roll_mark_parse(const char *reason, struct roll_mark *out)
{
    if (strncmp(reason, PREFIX, strlen(PREFIX)) != 0) {
        return false;
    }
    const char *hash = reason + strlen(PREFIX);
    if (strspn(hash, "0123456789abcdef") != HASH_DIGITS) {
        return false;
    }
    for (enum roll_hold hold = ROLL_HOLD_NONE; hold <= ROLL_HOLD_DRAINED; hold++) {
        size_t size = strlen(holds[hold]);
        if (strncmp(hash + HASH_DIGITS, holds[hold], size) == 0) {
            *out = (struct roll_mark){.roll = (uint32_t)strtoul(hash, nullptr, 16), .hold = hold};
            (void)snprintf(out->text, sizeof out->text, "%s",
                           gpus_parse(hash + HASH_DIGITS + size, &out->gpus));
            return true;
        }
    }
    return false;
}
