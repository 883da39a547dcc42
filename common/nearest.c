#include "common/nearest.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

/* Letters to insert, leave out, replace or swap with the next one. */
static size_t distance(const char *a, const char *b)
{
    size_t d[NEAREST_BYTES_MAX + 1][NEAREST_BYTES_MAX + 1];
    size_t rows = strlen(a), columns = strlen(b);
    for (size_t i = 0; i <= rows; i++) {
        for (size_t k = 0; k <= columns; k++) {
            if (i == 0 || k == 0) {
                d[i][k] = i + k;
                continue;
            }
            size_t least = d[i - 1][k - 1] + (a[i - 1] != b[k - 1]);
            least = d[i - 1][k] + 1 < least ? d[i - 1][k] + 1 : least;
            least = d[i][k - 1] + 1 < least ? d[i][k - 1] + 1 : least;
            bool swapped = i > 1 && k > 1 && a[i - 1] == b[k - 2] && a[i - 2] == b[k - 1];
            d[i][k] = swapped && d[i - 2][k - 2] + 1 < least ? d[i - 2][k - 2] + 1 : least;
        }
    }
    return d[rows][columns];
}

static bool differs_in_numbers_only(const char *a, const char *b)
{
    for (;; a++, b++) {
        a += strspn(a, "0123456789");
        b += strspn(b, "0123456789");
        if (*a != *b || *a == '\0') {
            return *a == *b;
        }
    }
}

struct nearest nearest_to(const char *text)
{
    size_t size = strlen(text);
    return (struct nearest){.to = text, .distance = size > NEAREST_BYTES_MAX ? 0 : size / 3 + 1};
}

void nearest_offer(struct nearest *n, const char *name)
{
    if (n->distance == 0 || strlen(name) > NEAREST_BYTES_MAX ||
        differs_in_numbers_only(n->to, name)) {
        return;
    }
    size_t ours = strlen(n->to), theirs = strlen(name);
    if ((ours > theirs ? ours - theirs : theirs - ours) >= n->distance) {
        return; /* So many letters are to be inserted at least. */
    }
    size_t far = distance(n->to, name);
    if (far < n->distance) {
        n->distance = far;
        (void)snprintf(n->name, sizeof n->name, "%s", name);
    }
}
